-- SPDX-License-Identifier: Apache-2.0
-- Knows where each host keeps its messages. A certificate must not be saved while some are where no erasure looks.
local configmanager = require "core.configmanager"
local modulemanager = require "core.modulemanager"

-- For each host and store that a module has opened in Lethe, the `reach` of its settings.
local opened = module:shared("/*/storage_lethe/opened")

local function driver_of(host, store)
    local storage = configmanager.get(host, "storage")
    local driver = type(storage) == "table" and storage[store] or type(storage) == "string" and storage
    return driver or configmanager.get(host, "default_storage") or "internal"
end

local function is_enabled(host, name)
    local running = prosody.hosts[host] and prosody.hosts[host].modules
    return modulemanager.get_modules_for_host(host):contains(name) or running ~= nil and running[name] ~= nil
end

-- The stores in which Prosody's own modules keep messages.
local function message_stores(host)
    local stores = {}
    if is_enabled(host, "mam") then
        stores[#stores + 1] = configmanager.get(host, "archive_store") or "archive"
    end
    if is_enabled(host, "offline") then
        stores[#stores + 1] = "offline"
    end
    if configmanager.get(host, "component_module") == "muc" then
        stores[#stores + 1] = "muc_log"
    end
    return stores
end

-- Returns a text if the configuration keeps the messages of a store outside Lethe, or nil.
local function misplacement(host, store)
    if store == "muc_log" and not is_enabled(host, "muc_mam") then
        return ("the rooms of %s, which keep their history themselves; enable muc_mam"):format(host)
    elseif driver_of(host, store) ~= "lethe" then
        return ("the store '%s' of %s, which is in '%s'; add %s = \"lethe\" to the option 'storage'")
            :format(store, host, driver_of(host, store), store)
    end
end

local Stores = {}

function Stores.note_open(host, store, settings)
    opened[host] = opened[host] or {}
    opened[host][store] = settings.reach
end

-- The names of the stores of a host that are in Lethe, in order.
function Stores.in_lethe(host)
    local storage, is_candidate = configmanager.get(host, "storage"), {}
    for store in pairs(type(storage) == "table" and storage or {}) do
        is_candidate[store] = true
    end
    for _, store in ipairs(message_stores(host)) do
        is_candidate[store] = true
    end
    for store in pairs(opened[host] or {}) do
        is_candidate[store] = true
    end

    local stores = {}
    for store in pairs(is_candidate) do
        stores[#stores + 1] = driver_of(host, store) == "lethe" and store or nil
    end
    table.sort(stores)
    return stores
end

-- Describes each store of messages that the configuration of a host does not assign to Lethe.
function Stores.elsewhere(host)
    local texts = {}
    for _, store in ipairs(message_stores(host)) do
        texts[#texts + 1] = misplacement(host, store)
    end
    return texts
end

-- Describes each store of messages of a running host that an erasure with these settings does not reach. The
-- configuration is no proof, because a module keeps its old store until it is loaded again.
function Stores.out_of_reach(host, settings)
    local texts = Stores.elsewhere(host)
    for _, store in ipairs(#texts == 0 and message_stores(host) or {}) do
        local reach = opened[host] and opened[host][store]
        if not reach then
            texts[#texts + 1] = ("the store '%s' of %s, which is not open in Lethe; restart Prosody")
                :format(store, host)
        elseif reach ~= settings.reach then
            texts[#texts + 1] = ("the store '%s' of %s, which has other lethe_servers or lethe_channels")
                :format(store, host)
        end
    end
    return texts
end

return Stores
