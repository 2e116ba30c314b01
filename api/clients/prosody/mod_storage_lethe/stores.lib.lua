-- SPDX-License-Identifier: Apache-2.0
-- Knows where each host keeps its messages. A certificate must not be saved while some are where no erasure looks.
local configmanager = require "core.configmanager"
local lfs = require "lfs"
local modulemanager = require "core.modulemanager"
local storagemanager = require "core.storagemanager"

local IMPORT_CLOSED = prosody.paths.data .. "/lethe-import-closed"
local NOT_IMPORTED = "the messages that '%s' has in the store '%s' of %s; import or remove them"
local NOT_LOADED = "the messages that '%s' may have in the store '%s' of %s; that module does not load. Repair it, " ..
    "or remove its options and any file prosody.sqlite"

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
        return ("the store '%s' of %s, which is in '%s'; add %s = \"lethe\" to the option 'storage', and import")
            :format(store, host, driver_of(host, store), store)
    end
end

local Stores = {}

---- Other storage modules ---------------------------------------------------------------------------------------------

-- Without the option `sql`, the SQL module keeps its database in Prosody's data directory.
local function has_sql(host)
    local is_configured = configmanager.get(host, "sql") or configmanager.get(host, "default_storage") == "sql"
    return is_configured or lfs.attributes(prosody.paths.data .. "/prosody.sqlite") ~= nil
end

-- Opens the storage modules that a host can have used before Lethe, and the notes of imports from them.
function Stores.open_others(host, settings)
    local others = { drivers = {}, imports = storagemanager.open(host, "lethe_imports"), settings = settings }
    for _, name in ipairs({ "internal", has_sql(host) and "sql" or nil }) do
        others.drivers[name] = storagemanager.load_driver(host, name) or false
    end
    return others
end

local function channels_of(others)
    return ("%d/%s"):format(others.settings.channel_type, others.settings.prefix)
end

-- is_imported: whether Lethe has got all that a storage module has in a store.
function Stores.note_import(others, store, driver, is_imported)
    local imports = others.imports:get(nil) or {}
    imports[driver .. "/" .. store] = is_imported and channels_of(others) or nil
    return others.imports:set(nil, imports)
end

-- Returns whether a store was imported into the present lethe_channels, the only ones that an erasure reaches. The
-- second result is the lethe_channels of its import, or nil if there was none.
function Stores.is_imported(others, store, driver)
    local channels = (others.imports:get(nil) or {})[driver .. "/" .. store]
    return channels == channels_of(others), channels
end

function Stores.is_import_closed()
    return lfs.attributes(IMPORT_CLOSED) ~= nil
end

-- Call this before a deletion or an export. One empty file holds for all hosts, storages and lethe_channels.
function Stores.close_import()
    if Stores.is_import_closed() then
        return
    end
    local file, err = io.open(IMPORT_CLOSED, "w")
    if not file then
        return module:log("error", "Could not note a deletion, which an import would undo: %s", err)
    end
    file:close()
end

local function may_have_messages(driver, store)
    local ok, has_owner = pcall(function()
        local next_owner, state, first = driver:open(store, "archive"):users()
        return next_owner(state, first) ~= nil
    end)
    return not ok or has_owner
end

-- Describes each store of a host that is in Lethe, while another storage module has messages that were not imported.
function Stores.not_imported(host, others)
    local texts = {}
    for _, store in ipairs(message_stores(host)) do
        for name, driver in pairs(driver_of(host, store) == "lethe" and others.drivers or {}) do
            if not Stores.is_imported(others, store, name) and may_have_messages(driver, store) then
                texts[#texts + 1] = (driver and NOT_IMPORTED or NOT_LOADED):format(name, store, host)
            end
        end
    end
    return texts
end

---- The configuration -------------------------------------------------------------------------------------------------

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
    if #texts > 0 then
        return texts
    end

    for _, store in ipairs(message_stores(host)) do
        local reach = opened[host] and opened[host][store]
        if not reach then
            texts[#texts + 1] = ("the store '%s' of %s, which is not open in Lethe; restart Prosody")
                :format(store, host)
        elseif reach ~= settings.reach then
            texts[#texts + 1] = ("the store '%s' of %s, which has other lethe_servers or lethe_channels")
                :format(store, host)
        end
    end
    return #texts > 0 and texts or Stores.not_imported(host, Stores.open_others(host, settings))
end

return Stores
