-- SPDX-License-Identifier: Apache-2.0
-- Converts between the items of an archive and the messages of a channel. A payload is a JSON object with these
-- members:
--
--   xml or json   the value: a stanza, or anything else as JSON text
--   time_us       Prosody's time, in microseconds since 1970. The timestamp of the message is only close to it: Lethe
--                 has its own clock, and its timestamps never fall.
--   with          the contact; in a room, the kind of stanza
--   key           only if the caller chose it. Other keys are SEQ.CLIENT_MSG_NO: easy to find, and not predictable.
--   written_us    only if an earlier account had the sender's name: when the message reached Prosody. So no clock is
--                 needed to tell the messages of a deleted account, which lack it, from those of the next one.
--   owner         only if the id of the channel has a hash of the owner
local json = require "util.json"
local sha256 = require "util.hashes".sha256
local st = require "util.stanza"
local xml = require "util.xml"

local Deletions = module:require "deletions"

local RANDOM_BYTES = 12
local TAG_DIGITS = 6
local LATEST_TIME = 253402300799 -- the end of the year 9999
local LARGE_XML_BYTES = 64 * 1024
local NEEDLESS_ESCAPES = { ["&apos;"] = "'", ["&quot;"] = '"', ["&gt;"] = ">" }

local random_id = require "util.id".custom(RANDOM_BYTES)

local Items = {
    EARLIEST_TIME = 100000000, -- Lethe takes no timestamp before this second, which is in 1973
    PLACEHOLDER = "deleted", -- a payload that is no item
}

-- The timestamp of Lethe that is closest to a time in seconds.
function Items.timestamp(time)
    return math.floor(math.min(math.max(time, Items.EARLIEST_TIME), LATEST_TIME) * 1000)
end

function Items.microseconds(time)
    return math.floor(time * 1e6 + 0.5)
end

-- Prosody escapes more characters than XML demands. That can make a text six times as long, and too long for Lethe.
local function serialize(stanza)
    local text = tostring(stanza)
    if #text < LARGE_XML_BYTES then
        return text
    end
    return (text:gsub(">[^<]+", function(between_tags)
        return (between_tags:gsub("&%l+;", NEEDLESS_ESCAPES):gsub("%]%]>", "]]&gt;"))
    end))
end

function Items.payload(channel, key, value, when, with)
    local payload = { key = key, time_us = Items.microseconds(when), with = with or "", owner = channel.hidden_owner }
    if st.is_stanza(value) then
        payload.xml = serialize(value)
    else
        payload.json = json.encode(value)
    end
    return payload
end

function Items.generated_key(seq, client_msg_no)
    return ("%d.%s"):format(seq, client_msg_no)
end

local function tag_of(channel)
    return sha256(channel.path, true):sub(1, TAG_DIGITS)
end

-- It begins with a hash of the channel. An export and an import can take a key to another one, where its seq is wrong.
function Items.new_client_msg_no(channel)
    return tag_of(channel) .. random_id()
end

-- Returns the seq that a generated key has, or nil; and whether the key was generated for this channel. A caller can
-- choose a key of the same form.
function Items.seq_in(key, channel)
    local digits, client_msg_no = key:match("^([1-9]%d*)%.(.*)$")
    if not digits or #digits > 15 then
        return nil
    end
    return tonumber(digits), channel ~= nil and client_msg_no:sub(1, TAG_DIGITS) == tag_of(channel)
end

-- Returns { seq, version, sender, key, when, with, payload, is_changed }, or nil if another program has sent the
-- message. new_payload: if given, it replaces that of the message.
function Items.from_message(message, new_payload)
    local payload = new_payload or message.payload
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
        is_changed = new_payload ~= nil,
    }
end

-- Notes in a new payload that its sender is a later owner of a name. when: the time at which it was written.
function Items.note_later_owner(payload, sender, when)
    payload.written_us = Deletions.has_had_owner(sender) and Items.microseconds(when) or nil
end

-- The mark of an item; see deletions.lib.lua.
function Items.mark(item)
    local written_us = item.payload.written_us
    return { sender = item.sender, when = type(written_us) == "number" and written_us / 1e6 or -math.huge }
end

-- Returns the value of an item, or nil and a text.
function Items.value(item)
    if type(item.payload.xml) == "string" then
        local ok, stanza, err = pcall(xml.parse, item.payload.xml) -- it raises errors for characters that Prosody bans
        if not ok or not stanza then
            return nil, ok and err or stanza
        end
        Deletions.mark(stanza, Items.mark(item))
        return stanza
    elseif type(item.payload.json) == "string" then
        return json.decode(item.payload.json)
    end
    return nil, "the payload has no value"
end

function Items.is_in_period(when, query)
    return when >= (query.start or -math.huge) and when <= (query["end"] or math.huge)
end

return Items
