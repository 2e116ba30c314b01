-- SPDX-License-Identifier: Apache-2.0
-- Converts between the items of an archive and the messages of a channel. A payload is a JSON object with these
-- members:
--
--   xml or json   the value: a stanza, or anything else as JSON text
--   time_us       Prosody's time, in microseconds since 1970. The timestamp of the message is only close to it: Lethe
--                 has its own clock, and its timestamps never fall.
--   with          the contact; in a room, the kind of stanza
--   key           only if the caller chose it. Other keys are SEQ.CLIENT_MSG_NO: easy to find, and not predictable.
--   owner         only if the id of the channel has a hash of the owner
local json = require "util.json"
local st = require "util.stanza"
local xml = require "util.xml"

local Deletions = module:require "deletions"

local Items = {}

function Items.payload(channel, key, value, when, with)
    local payload = {
        key = key,
        time_us = math.floor(when * 1e6 + 0.5),
        with = with or "",
        owner = channel.hidden_owner,
    }
    if st.is_stanza(value) then
        payload.xml = tostring(value)
    else
        payload.json = json.encode(value)
    end
    return payload
end

function Items.generated_key(seq, client_msg_no)
    return ("%d.%s"):format(seq, client_msg_no)
end

-- The seq that a generated key has, or nil. A caller can choose a key of the same form.
function Items.seq_in(key)
    local digits = key:match("^([1-9]%d*)%.")
    return digits and #digits <= 15 and tonumber(digits) or nil
end

-- Returns { seq, version, sender, key, when, with, payload }, or nil if another program has sent the message.
function Items.from_message(message)
    local payload = message.payload
    if type(payload) ~= "table" or type(payload.time_us) ~= "number" or type(payload.with) ~= "string" then
        return nil
    end
    local seq, when = math.tointeger(message.message_seq), payload.time_us / 1e6
    return {
        seq = seq,
        version = math.tointeger(message.version or 1),
        sender = message.from_uid,
        key = type(payload.key) == "string" and payload.key or Items.generated_key(seq, message.client_msg_no),
        when = math.tointeger(when) or when,
        with = payload.with,
        payload = payload,
    }
end

-- Returns the value of an item, or nil and a text.
function Items.value(item)
    if type(item.payload.xml) == "string" then
        local stanza, err = xml.parse(item.payload.xml)
        if stanza then
            Deletions.mark(stanza, item.sender, item.when)
        end
        return stanza, err
    elseif type(item.payload.json) == "string" then
        return json.decode(item.payload.json)
    end
    return nil, "the payload has no value"
end

function Items.is_in_period(when, query)
    return when >= (query.start or -math.huge) and when <= (query["end"] or math.huge)
end

return Items
