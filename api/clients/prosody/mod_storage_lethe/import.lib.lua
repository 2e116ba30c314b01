-- SPDX-License-Identifier: Apache-2.0
-- Copies archives into Lethe, for command.lib.lua. An import can be resumed until it is complete. After that, or after
-- a deletion, it is refused: each side may then have messages that were deleted in the other.
local base64 = require "util.encodings".base64.encode
local configmanager = require "core.configmanager"
local datamanager = require "util.datamanager"
local hmac_sha256 = require "util.hashes".hmac_sha256
local jid = require "util.jid"
local now = require "util.time".now
local storagemanager = require "core.storagemanager"
local usermanager = require "core.usermanager"

local Authors = module:require "authors"
local Cluster = module:require "cluster"
local Items = module:require "items"
local Names = module:require "names"
local Stores = module:require "stores"

local BATCH_MESSAGES = 1000
local BATCH_BYTES = 1024 * 1024
local MAX_UNREADABLE = 1000 -- items in a row; then the source itself has failed
local OCCUPANT_ID = "{urn:xmpp:occupant-id:0}occupant-id@id"
local PUBLIC_JID = "{http://jabber.org/protocol/muc#user}x/item@jid"

local Import = {}
Import.__index = Import

local function refuse_if_closed()
    if Stores.is_import_closed() then
        Cluster.fail("refused", "after a deletion or an export, an import could bring deleted messages back")
    end
end

-- hosts: a list that is filled before the first store is copied.
function Import.new(report, from, hosts)
    local source_name = ("the storage module '%s'"):format(from)
    local self = setmetatable({ report = report, from = from, hosts = hosts, source_name = source_name }, Import)
    self.rooms, self.people, self.whole_stores = {}, {}, {}
    return self
end

function Import:begin()
    refuse_if_closed()
    local is_complete = true
    for _, host in ipairs(self.hosts) do
        for _, store in ipairs(host.stores) do
            local is_here, channels = Stores.is_imported(host.others, store, self.from)
            if channels and not is_here then
                Cluster.fail("refused", ("%s is already imported, into %s"):format(self.source_name, channels))
            end
            is_complete = is_complete and is_here
        end
    end
    if is_complete then
        Cluster.fail("refused", self.source_name .. " is already imported")
    end
end

---- Authors -----------------------------------------------------------------------------------------------------------

function Import:note_rooms(host)
    local configurations = storagemanager.open(host, "config")
    for name in configurations:users() do
        local room = configurations:get(name) or {}
        self.rooms[jid.join(name, host)] = { salt = room._data and room._data.occupant_id_salt }
        for member, affiliation in pairs(room._affiliations or room) do
            if type(affiliation) == "string" and jid.node(member) then
                self.people[member] = true
            end
        end
    end
end

function Import:note_accounts(host)
    usermanager.initialize_host(host)
    local can_list, iterator, state, first = pcall(usermanager.users, host)
    if not can_list or not iterator then
        print(("%s: cannot list the accounts, so their messages in rooms may get no author"):format(host))
        return
    end
    for username in iterator, state, first do
        self.people[jid.join(username, host)] = true
    end
end

-- Looks at a host before any archive is copied, also at one that has no store in Lethe.
function Import:study(host)
    local component = configmanager.get(host, "component_module")
    if component == "muc" then
        self:note_rooms(host)
    elseif not component then
        self:note_accounts(host)
    end

    for _, store in ipairs(Stores.elsewhere(host)) do
        self.report:omit("%s. Until then, no erasure gets its certificate", store)
    end
end

-- A room that hides JIDs stores an occupant id: a hash of the JID with a secret of the room.
function Import:real_jid(nickname, stanza)
    local room = self.rooms[jid.bare(nickname)]
    if not room then
        return nil
    end

    if room ~= self.hashed_room then
        self.hashed_room, self.jid_of_id = room, {}
        for person in pairs(room.salt and self.people or {}) do
            self.jid_of_id[base64(hmac_sha256(person, room.salt))] = person
        end
    end
    local found = self.jid_of_id[stanza:find(OCCUPANT_ID)] or jid.bare(stanza:find(PUBLIC_JID))
    if not found then
        self.counts.anonymous = self.counts.anonymous + 1
    end
    return found
end

---- Sending -----------------------------------------------------------------------------------------------------------

function Import:omit_message(channel, message, why)
    self.report:omit("the message %q of %s: %s", message.payload.key or "", channel.id, why)
end

-- Returns the messages that Lethe has refused only because of an invalid one before them.
function Import:count_results(channel, messages, results)
    local counts, again = self.counts, {}
    for at, result in ipairs(results) do
        if result.code == "batch_failed" and #again < at - 1 then
            again[#again + 1] = messages[at]
        elseif result.duplicate or result.is_deleted or result.code == "user_blocked" then
            counts.known = counts.known + 1
        elseif result.status == 201 then
            counts.stored = counts.stored + 1
            self.host.floors:note_write(channel, self.floor, result.message_seq)
            self.floor = 0 -- the first message decides
            counts.late = result.timestamp > messages[at].timestamp and counts.late + 1 or counts.late
        elseif result.status >= 500 then
            self.host.cluster.fail("unavailable", ("%s: %s"):format(channel.id, result.detail))
        elseif result.status == 400 or result.status == 413 then
            self:omit_message(channel, messages[at], result.detail)
        else
            self.host.cluster.fail(tostring(result.code), tostring(result.detail), result.status)
        end
    end
    return again
end

function Import:send(channel, messages)
    local cluster = self.host.cluster
    while #messages > 0 do
        local ok, reply = cluster.try(cluster.call, cluster, "POST", channel.path .. "/messages:batch",
            { messages = messages })
        if ok then
            messages = self:count_results(channel, messages, reply.results)
        elseif reply.status ~= 400 and reply.status ~= 413 then
            error(reply)
        elseif #messages == 1 then
            return self:omit_message(channel, messages[1], reply.detail)
        else
            -- One message has spoilt the whole request. Halves find it.
            local half = #messages // 2
            self:send(channel, table.move(messages, 1, half, 1, {}))
            messages = table.move(messages, half + 1, #messages, 1, {})
        end
    end
end

-- Whether a message that an archive lacks can still be added. It must be after the import position. A repair of the
-- source can move a message there, so the archive must not have lost any.
local function can_add(view, state, message)
    local reached, its = state.import_position, message.import_position
    if not reached then
        return true
    elseif state.deleted_count > 0 or view.floor > 0 then
        return false
    end
    return its.timestamp > reached.timestamp or its.timestamp == reached.timestamp and its.count > reached.count
end

-- state: that of the channel before this run. Returns the number of messages that cannot be added.
function Import:send_batch(channel, state, messages)
    refuse_if_closed() -- Prosody may be running
    self.report:count(#messages, channel)

    local view, keys, is_stored = self.host.floors:view(channel, self.store), {}, {}
    for _, message in ipairs(messages) do
        keys[#keys + 1] = message.payload.key
    end
    for _, item in ipairs(state.last_seq > 0 and view:look_up(keys) or {}) do
        is_stored[item.key] = true
    end

    local wanted, refused = {}, 0
    for _, message in ipairs(messages) do
        if is_stored[message.payload.key] then
            self.counts.known = self.counts.known + 1
        elseif can_add(view, state, message) then
            wanted[#wanted + 1] = message
        else
            refused = refused + 1
        end
    end
    self.floor = self.host.floors:prepare_write(channel)
    self:send(channel, wanted)
    return refused
end

---- Reading -----------------------------------------------------------------------------------------------------------

-- Returns an iterator over the key, value, time and contact of the items that the source can read.
function Import:source_items(channel, owner)
    local next_item, err = self.source:find(owner)
    if not next_item and err then
        error("cannot read the source: " .. tostring(err), 0)
    end

    -- Prosody 13 would pass over the damaged parts of a file in silence.
    if self.from == "internal" and select(2, datamanager.list_load(owner, self.host.name, self.store)) then
        error("its file is damaged", 0)
    end

    local position = 0
    return function()
        for _ = 1, next_item and MAX_UNREADABLE or 0 do
            position = position + 1
            local ok, key, value, when, with = pcall(next_item)
            if ok and (key == nil or value ~= nil and type(when) == "number") then
                return key, value, when, with
            end
            self.report:omit("the item number %d of %s, which the source cannot read", position, channel.id)
        end
        return next_item and error("the source fails again and again", 0)
    end
end

function Import:message_for(channel, position, key, value, when, with)
    local author = Authors.of(value, function(nickname, stanza)
        return self:real_jid(nickname, stanza)
    end)
    local sender, payload = Names.sender(author or self.host.name), Items.payload(channel, key, value, when, with)
    -- The payload has the item's own time, so nothing is lost if the message gets a later one.
    return {
        from_uid = sender,
        timestamp = position.timestamp,
        adjust_timestamp = true,
        import_position = position,
        payload = payload,
    }
end

function Import:copy_archive(channel, owner)
    local state = self.host.cluster:call("GET", channel.path)
    local refused = 0

    -- The timestamps of a channel never fall, so an item that is out of order gets that of the one before.
    local messages, bytes, latest, count = {}, 0, Items.timestamp(0), 0
    for key, value, when, with in self:source_items(channel, owner) do
        if Items.timestamp(when) > latest and when <= now() then
            latest, count = Items.timestamp(when), 0
        end
        count = count + 1

        local message = self:message_for(channel, { timestamp = latest, count = count }, key, value, when, with)
        messages[#messages + 1] = message
        bytes = bytes + #(message.payload.xml or message.payload.json)
        if #messages == BATCH_MESSAGES or bytes >= BATCH_BYTES then
            refused = refused + self:send_batch(channel, state, messages)
            messages, bytes = {}, 0
        end
    end
    if #messages > 0 then
        refused = refused + self:send_batch(channel, state, messages)
    end

    if refused > 0 then
        self.report:omit("%d messages of %s, which an earlier import has missed, or which were deleted since",
            refused, channel.id)
    end
end

-- Returns the set of the owners whose archives are copied; "" is the host itself.
function Import:begin_store(host, store, source)
    self.host, self.store, self.source = host, store, source
    self.counts = { stored = 0, known = 0, anonymous = 0, late = 0 }

    local owners = { [""] = true }
    for owner in source:users() do
        owners[owner] = true
    end
    return owners
end

-- is_whole: each archive was read to its end.
function Import:end_store(is_whole)
    local counts, host = self.counts, self.host.name
    if is_whole then
        table.insert(self.whole_stores, { others = self.host.others, store = self.store })
    end
    if counts.stored + counts.known == 0 then
        return
    end

    print(("%s, %s: %d messages copied, %d copied or erased before")
        :format(host, self.store, counts.stored, counts.known))
    if self.from == "internal" then
        print("    old copies: " .. datamanager.getpath("owner", host, self.store):match("^(.*)/"))
    end
    if counts.late > 0 then
        print(("    %d come after newer messages, which Lethe had before this import, and expire only with these")
            :format(counts.late))
    end
    if counts.anonymous > 0 then
        print(("    %d have a nickname whose JID is unknown; deleting an account will not erase them")
            :format(counts.anonymous))
    end
end

function Import:finish()
    -- An empty source is probably the wrong one, and must not use up the import.
    for _, whole in ipairs(self.report.messages > 0 and self.whole_stores or {}) do
        assert(Stores.note_import(whole.others, whole.store, self.from, true))
    end

    -- The hosts may have had different storage modules.
    for _, host in ipairs(self.hosts) do
        for _, text in ipairs(Stores.not_imported(host.name, host.others)) do
            self.report:omit("%s", text)
        end
    end
end

return Import
