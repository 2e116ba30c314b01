-- SPDX-License-Identifier: Apache-2.0
-- Copies archives into Lethe, for command.lib.lua. Either side may have deleted messages since an earlier import, so
-- a repeated import compares the two sides, and reports each difference that it cannot safely remove:
--
-- - A message that Lethe lacks could be a deleted one. So the import continues only archives that have had no delete.
-- - An imported message that the source lacks, or has changed, is *outdated*. The import does not delete it, because
--   the source may have lost it, or the administrator may have removed the old copies.
local base64 = require "util.encodings".base64.encode
local configmanager = require "core.configmanager"
local datamanager = require "util.datamanager"
local hmac_sha256 = require "util.hashes".hmac_sha256
local jid = require "util.jid"
local now = require "util.time".now
local storagemanager = require "core.storagemanager"
local usermanager = require "core.usermanager"

local Authors = module:require "authors"
local Deletions = module:require "deletions"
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

-- hosts: a list that is filled before the first store is copied.
function Import.new(report, from, hosts)
    local source_name = ("the storage module '%s'"):format(from)
    local self = setmetatable({ report = report, from = from, hosts = hosts, source_name = source_name }, Import)
    self.rooms, self.people, self.erasures = {}, {}, {}
    return self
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
        for sender in Deletions.senders() do -- their accounts are gone, but their erasures still wait
            self.people[sender] = true
        end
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

-- Returns the last erasure of a local account, or false.
function Import:erasure_of(sender)
    if self.erasures[sender] == nil then
        local erasure
        for _, host in ipairs(self.hosts) do
            local may_be_local = jid.host(sender) == host.name or sender:find("^@") -- a hash hides the host
            erasure = erasure or may_be_local and Stores.erasure_of(host.others, sender)
        end
        self.erasures[sender] = erasure or false
    end
    return self.erasures[sender]
end

-- Whether an item of this time was in the archive when its owner was erased.
function Import:is_of_erased_owner(channel, when)
    local erasure = self:erasure_of(channel.account)
    return erasure and when <= erasure.deleted_at
end

function Import:is_of_erased_author(sender, when)
    local erasure = self:erasure_of(sender)
    return erasure and erasure.is_everywhere and when <= erasure.deleted_at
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
        elseif result.code == "seq_skipped" then
            counts.forgotten = counts.forgotten + 1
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

-- Whether an earlier import has passed the position of a message. Lethe then no longer accepts the message.
local function is_passed(state, message)
    local reached, its = state.import_position, message.import_position
    if not reached then
        return false
    end
    return its.timestamp < reached.timestamp or its.timestamp == reached.timestamp and its.count <= reached.count
end

-- Whether an archive may have lost messages that an earlier import has copied. Import positions cannot tell these from
-- new ones, because the position of a message changes with the storage, and with a repair of the messages before it.
local function may_have_lost_imports(view, state)
    local has_deletes = state.deleted_count > 0 or view.floor > 0 or next(view.changes) ~= nil
    return state.import_position ~= nil and has_deletes
end

-- Returns the items of an archive that have the keys of these messages, by key. The import position does not show which
-- these are: it may come from another storage, or from before a repair of this one.
local function stored_copies(view, messages)
    local keys = {}
    for _, message in ipairs(messages) do
        keys[#keys + 1] = message.payload.key
    end

    local by_key = {}
    for _, item in ipairs(view:look_up(keys)) do
        by_key[item.key] = item
    end
    return by_key
end

-- Whether a message was first stored in this channel, then exported, and then deleted in Lethe.
local function is_deleted_export(view, state, message)
    local _, is_own = Items.seq_in(message.payload.key, view.channel)
    return is_own and view:seq_of_gone_item(message.payload.key, state) ~= nil
end

-- state: that of the channel before this import. outdated: a set of seqs, which this updates for the imported copies
-- of these messages. Returns the number of messages that the archive lacks, but that cannot be added.
function Import:send_batch(channel, state, messages, outdated)
    local floors, counts = self.host.floors, self.counts
    self.report:count(#messages, channel)
    self.floor = floors:prepare_write(channel)

    local view = floors:view(channel, self.store)
    local copies = state.last_seq > 0 and stored_copies(view, messages) or {}
    local is_closed = may_have_lost_imports(view, state)

    local wanted, refused, last = {}, 0, messages[#messages]
    for _, message in ipairs(messages) do
        local copy = copies[message.payload.key]
        if copy and copy.payload.source then
            outdated[copy.seq] = not Items.have_same_value(copy.payload, message.payload) or nil
        end

        if message.payload == Items.PLACEHOLDER or copy then
            counts.known = counts.known + 1
        elseif is_closed or is_passed(state, message) or is_deleted_export(view, state, message) then
            refused = refused + 1
        else
            wanted[#wanted + 1] = message
        end
    end
    self:send(channel, wanted)

    -- The import position must pass what was withheld. A later import may no longer know that it was erased.
    if wanted[#wanted] ~= last and not is_closed and not is_passed(state, last) then
        last.from_uid, last.payload, last.ttl = Names.sender(self.host.name), Items.PLACEHOLDER, 1
        local reply = self.host.cluster:call("POST", channel.path .. "/messages:batch", { messages = { last } })
        local result = reply.results[1]
        if result.status >= 300 and result.code ~= "seq_skipped" then
            self.host.cluster.fail(tostring(result.code), tostring(result.detail), result.status)
        end
    end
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

-- Returns the message for an item. It has a placeholder if the author was erased.
function Import:message_for(channel, position, key, value, when, with)
    local author = Authors.of(value, function(nickname, stanza)
        return self:real_jid(nickname, stanza)
    end)
    local sender, payload = Names.sender(author or self.host.name), Items.PLACEHOLDER
    if not self:is_of_erased_author(sender, when) then
        Deletions.admit(sender)
        Deletions.admit(channel.account)
        payload = Items.payload(channel, key, value, when, with)
        payload.source = self.from
        Items.note_later_owner(payload, sender, when)
    end
    return { from_uid = sender, timestamp = position.timestamp, import_position = position, payload = payload }
end

-- Returns the set of the seqs that earlier imports from this source have given to an archive, and that users can read.
function Import:imported_seqs(channel, state)
    local seqs = {}
    if state.import_position then
        for item in self.host.floors:view(channel, self.store):select({}, false, BATCH_MESSAGES) do
            seqs[item.seq] = item.payload.source == self.from or nil
        end
    end
    return seqs
end

function Import:count_outdated(seqs)
    for _ in pairs(seqs) do
        self.counts.outdated = self.counts.outdated + 1
    end
end

function Import:copy_archive(channel, owner)
    self.is_in_source[channel.id] = true
    local state = self.host.cluster:call("GET", channel.path)
    local outdated = self:imported_seqs(channel, state) -- until the source shows that it still has them
    local refused = 0

    -- The timestamps of a channel never fall, so an item that is out of order gets that of the one before.
    local messages, bytes, latest, count = {}, 0, Items.timestamp(0), 0
    for key, value, when, with in self:source_items(channel, owner) do
        if Items.timestamp(when) > latest and when <= now() then
            latest, count = Items.timestamp(when), 0
        end
        count = count + 1

        -- Even a placeholder would bring back the name of an erased owner, which is in that of the channel.
        if self:is_of_erased_owner(channel, when) then
            self.counts.known = self.counts.known + 1
            self.report:count(1, channel)
        else
            local message = self:message_for(channel, { timestamp = latest, count = count }, key, value, when, with)
            messages[#messages + 1] = message
            if message.payload ~= Items.PLACEHOLDER then
                bytes = bytes + #(message.payload.xml or message.payload.json)
            end
        end

        if #messages == BATCH_MESSAGES or bytes >= BATCH_BYTES then
            refused = refused + self:send_batch(channel, state, messages, outdated)
            messages, bytes = {}, 0
        end
    end
    if #messages > 0 then
        refused = refused + self:send_batch(channel, state, messages, outdated)
    end

    self:count_outdated(outdated)
    if refused > 0 then
        self.counts.refused = self.counts.refused + refused
        self.report:omit("%d messages of %s, which an earlier import has missed, or which were deleted since",
            refused, channel.id)
    end
end

-- Returns the set of the owners whose archives are copied; "" is the host itself.
function Import:begin_store(host, store, source)
    self.host, self.store, self.source = host, store, source
    self.counts = { stored = 0, known = 0, refused = 0, forgotten = 0, anonymous = 0, late = 0, outdated = 0 }
    self.is_in_source = {} -- for each channel id

    local owners = { [""] = true }
    for owner in source:users() do
        owners[owner] = true
    end
    return owners
end

-- Call this after the last archive of a store, because it adds the archives that the source no longer has.
function Import:report_outdated()
    local host = self.host
    for _, channel in ipairs(host.names:list(host.cluster, self.store)) do
        if not self.is_in_source[channel.id] then
            self:count_outdated(self:imported_seqs(channel, host.cluster:call("GET", channel.path)))
        end
    end

    if self.counts.outdated > 0 then
        self.report:omit("changes to %d messages in the store '%s' of %s. '%s' has deleted or changed them since an " ..
            "earlier import, but Lethe still has them", self.counts.outdated, self.store, host.name, self.from)
    end
end

-- is_whole: each archive was read to its end.
function Import:end_store(is_whole)
    local counts, host = self.counts, self.host.name
    self:report_outdated()
    assert(Stores.note_import(self.host.others, self.store, self.from, is_whole))
    if counts.stored + counts.known + counts.refused + counts.forgotten == 0 then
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
    if counts.forgotten > 0 then
        self.report:omit("%d messages, because Lethe has erased the accounts of their owners. If later accounts " ..
            "have these names, import into other lethe_channels", counts.forgotten)
    end
end

-- The hosts may have had different storage modules.
function Import:finish()
    for _, host in ipairs(self.hosts) do
        for _, text in ipairs(Stores.not_imported(host.name, host.others)) do
            self.report:omit("%s", text)
        end
    end
end

return Import
