-- SPDX-License-Identifier: Apache-2.0
-- The command `prosodyctl mod_storage_lethe import FROM` or `... export TO`. It copies the archives of all hosts
-- between Lethe and another storage module. An archive or an item that cannot be copied stops no other one.
--
-- prosody-migrator cannot do this well: that of 0.12 passes no options to a module, it sends one item at a time, and it
-- does not know who is behind a nickname.
local configmanager = require "core.configmanager"
local storagemanager = require "core.storagemanager"

local Cluster = module:require "cluster"
local Export = module:require "export"
local Host = module:require "host"
local Import = module:require "import"
local Stores = module:require "stores"

local DIRECTIONS = { import = Import, export = Export }
local PROGRESS_INTERVAL = 10 -- seconds
local USAGE = [[
Usage: prosodyctl mod_storage_lethe import FROM
       prosodyctl mod_storage_lethe export TO
Copies the archives that the option 'storage' assigns to Lethe from or to another storage module, such as internal
or sql. Stop Prosody first. After a failure, repeat the command: it copies only what is missing.]]

local function sorted_keys(map)
    local keys = {}
    for key in pairs(map) do
        keys[#keys + 1] = key
    end
    table.sort(keys)
    return keys
end

-- Tells the administrator how a copy goes.
local Report = {}
Report.__index = Report

function Report.new()
    return setmetatable({ omissions = 0, messages = 0, next_progress = os.time() + PROGRESS_INTERVAL }, Report)
end

-- Something was not copied. Never pass the text of a message: no erasure reaches this output.
function Report:omit(format, ...)
    self.omissions = self.omissions + 1
    print("LEFT OUT: " .. format:format(...))
end

function Report:count(messages, channel)
    self.messages = self.messages + messages
    if os.time() >= self.next_progress then
        self.next_progress = os.time() + PROGRESS_INTERVAL
        print(("%d messages so far, now in %s"):format(self.messages, channel.id))
    end
end

-- In prosodyctl, a storage module that one host loads replaces that of the hosts before. So this gets all that is
-- needed from a host before the next one is opened. Returns nil if the host has no store in Lethe.
local function open_host(name, copier, other)
    storagemanager.initialize_host(name)
    copier:study(name)
    local stores = Stores.in_lethe(name)
    if #stores == 0 then
        return nil
    end

    local host = Host.new(module:context(name))
    host.stores, host.others = stores, Stores.open_others(name, host.settings)
    host.other = host.others.drivers[other] or storagemanager.load_driver(name, other)
    if not host.other then
        Cluster.fail("bad-option", ("cannot load the storage module '%s' for %s"):format(other, name))
    end

    -- An export must not copy what is deleted and still waits for Lethe.
    host.floors:load()
    host.erasures:announce_all()
    return host
end

-- Whether all other archives would fail too.
local function ends_copy(fault)
    return type(fault) == "table" and (fault.code == "unavailable" or fault.code == "refused" or fault.status == 401)
end

local function copy_store(copier, report, host, store)
    local other, err = host.other:open(store, "archive")
    if not other or not other.users then
        return report:omit("the store '%s' of %s: cannot list its archives: %s", store, host.name,
            err or "not supported")
    end

    local is_whole = true
    for _, owner in ipairs(sorted_keys(copier:begin_store(host, store, other))) do
        local channel = host.names:channel(owner, store)
        local ok, fault = pcall(copier.copy_archive, copier, channel, owner ~= "" and owner or nil)
        if not ok and ends_copy(fault) then
            error(fault)
        elseif not ok then
            report:omit("the rest of %s: %s", channel.id, fault)
            is_whole = false
        end
    end
    copier:end_store(is_whole)
end

local function copy_all(direction, report, other)
    local hosts = {}
    local copier = direction.new(report, other, hosts)
    for _, name in ipairs(sorted_keys(configmanager.getconfig())) do
        if name ~= "*" and configmanager.get(name, "enabled") ~= false then
            hosts[#hosts + 1] = open_host(name, copier, other)
        end
    end
    if #hosts == 0 then
        Cluster.fail("bad-option", "the option 'storage' of no host assigns a store to Lethe")
    end

    copier:begin()
    for _, host in ipairs(hosts) do
        host.cluster:prepare()
        for _, store in ipairs(host.stores) do
            copy_store(copier, report, host, store)
        end
    end

    copier:finish()

    -- A wrong name or option must not look like a success.
    if report.messages == 0 then
        report:omit("everything: %s has no messages. Are they somewhere else?", copier.source_name)
    end
end

-- Returns the exit code.
return function(arguments)
    local action, other = arguments[1], arguments[2]
    if not DIRECTIONS[action] or #arguments ~= 2 or other == "lethe" then
        print(USAGE)
        return 2
    end

    local report = Report.new()
    local ok, fault = pcall(copy_all, DIRECTIONS[action], report, other)
    if not ok then
        print(("The %s has failed: %s"):format(action, fault))
    elseif report.omissions > 0 then
        print(("The %s has copied everything but what the %d lines 'LEFT OUT' name."):format(action, report.omissions))
    else
        print(("The %s is complete."):format(action))
    end
    return ok and report.omissions == 0 and 0 or 1
end
