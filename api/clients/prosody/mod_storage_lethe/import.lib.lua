-- SPDX-License-Identifier: Apache-2.0
-- The command `prosodyctl mod_storage_lethe import FROM`. It copies the archives of all hosts from another storage
-- module.
--
-- prosody-migrator cannot do this well: that of 0.12 passes no options to a module, it sends one item at a time, and it
-- does not know who is behind a nickname. Each message has an import position, so a repeated import adds only what is
-- new, and brings back nothing that was deleted.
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
local Settings = module:require "settings"

local BATCH_MESSAGES = 1000
local BATCH_BYTES = 1024 * 1024
local PROGRESS_MESSAGES = 50000
local OCCUPANT_ID = "{urn:xmpp:occupant-id:0}occupant-id@id"
local PUBLIC_JID = "{http://jabber.org/protocol/muc#user}x/item@jid"

local function sorted_keys(map)
    local keys = {}
    for key in pairs(map) do
        keys[#keys + 1] = key
    end
    table.sort(keys)
    return keys
end

local Import = {}
Import.__index = Import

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

-- In prosodyctl, a storage module that one host loads replaces that of the hosts before. So this gets all that is
-- needed from a host before the next one is opened.
function Import:open_host(host, from)
    local context, stores = module:context(host), {}
    local storage, component = context:get_option("storage"), configmanager.get(host, "component_module")
    for store, driver in pairs(type(storage) == "table" and storage or {}) do
        stores[store] = driver == "lethe" or nil
    end
    storagemanager.initialize_host(host)
    if component == "muc" then
        self:note_rooms(host)
    elseif not component then
        self:note_accounts(host)
    end
    if not next(stores) then
        print(("%s: not moved, because its option 'storage' assigns no store to Lethe"):format(host))
        return nil
    end
    local source = storagemanager.load_driver(host, from)
    if not source then
        Cluster.fail("bad-source", ("cannot load the storage module '%s' for %s"):format(from, host))
    end
    local settings = Settings.read(context)
    return { name = host, stores = sorted_keys(stores), source = source, cluster = Cluster.new(settings),
        names = Names.new(settings, host) }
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

function Import:send(host, channel, messages)
    local counts = self.counts
    local reply = host.cluster:call("POST", channel.path .. "/messages:batch", { messages = messages })
    for at, result in ipairs(reply.results) do
        local was_erased = result.deleted or result.code == "seq_skipped"
        if result.duplicate or was_erased then
            counts.known = counts.known + 1
        elseif result.status == 201 then
            counts.stored = counts.stored + 1
            if result.timestamp > messages[at].timestamp then
                counts.late = counts.late + 1
            end
        else
            Cluster.fail(tostring(result.code), ("%s: %s"):format(channel.id, result.detail))
        end
        if (counts.stored + counts.known) % PROGRESS_MESSAGES == 0 then
            print(("%d messages so far, now in %s"):format(counts.stored + counts.known, channel.id))
        end
    end
end

function Import:copy_archive(host, source, store, owner)
    local channel = host.names:channel(owner, store)
    local items, err = source:find(owner)
    if not items and err then
        Cluster.fail("bad-source", ("cannot read the source of %s: %s"):format(channel.id, err))
    end
    local function real_jid(nickname, stanza)
        return self:real_jid(nickname, stanza)
    end
    local messages, bytes, latest, count = {}, 0, 1, 0
    for key, value, when, with in items or function() end do
        local milliseconds = math.floor(when * 1000)
        if milliseconds > latest and when <= now() then
            latest, count = milliseconds, 0
        end
        count = count + 1
        local payload = Items.payload(channel, key, value, when, with)
        messages[#messages + 1] = {
            from_uid = Names.sender(Authors.of(value, real_jid) or host.name),
            timestamp = latest,
            import_position = { timestamp = latest, count = count },
            payload = payload,
        }
        bytes = bytes + #(payload.xml or payload.json)
        if #messages == BATCH_MESSAGES or bytes >= BATCH_BYTES then
            self:send(host, channel, messages)
            messages, bytes = {}, 0
        end
    end
    if #messages > 0 then
        self:send(host, channel, messages)
    end
end

function Import:copy_store(host, store, from)
    local source, err = host.source:open(store, "archive")
    if not source or not source.users then
        Cluster.fail("bad-source",
            ("cannot list the archives of the store %s: %s"):format(store, err or "not supported"))
    end
    local owners = { [""] = true }
    for owner in source:users() do
        owners[owner] = true
    end
    self.counts = { stored = 0, known = 0, anonymous = 0, late = 0 }
    for _, owner in ipairs(sorted_keys(owners)) do
        self:copy_archive(host, source, store, owner ~= "" and owner or nil)
    end
    local counts = self.counts
    if counts.stored + counts.known == 0 then
        return
    end
    self.has_found_messages = true
    print(("%s, %s: %d messages copied, %d copied or erased before")
        :format(host.name, store, counts.stored, counts.known))
    if from == "internal" then
        print("    old copies: " .. datamanager.getpath("owner", host.name, store):match("^(.*)/"))
    end
    if counts.late > 0 then
        print(("    %d come after newer messages, which Prosody stored in Lethe before this import")
            :format(counts.late))
    end
    if counts.anonymous > 0 then
        print(("    %d have a nickname whose JID is unknown; deleting an account will not erase them")
            :format(counts.anonymous))
    end
end

function Import:run(from)
    local hosts = {}
    for _, name in ipairs(sorted_keys(configmanager.getconfig())) do
        if name ~= "*" and configmanager.get(name, "enabled") ~= false then
            hosts[#hosts + 1] = self:open_host(name, from)
        end
    end
    if #hosts == 0 then
        Cluster.fail("bad-option",
            'no host keeps a store in Lethe; set storage = { archive = "lethe", muc_log = "lethe" }')
    end
    for _, host in ipairs(hosts) do
        for _, store in ipairs(host.stores) do
            self:copy_store(host, store, from)
        end
    end
    if not self.has_found_messages then
        print(("The storage module '%s' has no messages. Does another one have them?"):format(from))
    end
end

-- Returns the exit code.
return function(arguments)
    if arguments[1] ~= "import" or #arguments ~= 2 or arguments[2] == "lethe" then
        print("Usage: prosodyctl mod_storage_lethe import FROM")
        print("Copies the archives that 'storage' assigns to Lethe from the storage module FROM,")
        print("such as internal or sql.")
        return 2
    end
    local ok, fault = pcall(Import.run, setmetatable({ rooms = {}, people = {} }, Import), arguments[2])
    print(ok and "The import is complete." or ("The import has failed, and can be repeated: %s"):format(fault))
    return ok and 0 or 1
end
