-- SPDX-License-Identifier: Apache-2.0
-- A storage module for Prosody 0.12 and 13 that keeps archives in Lethe. See ../README.md.
local Settings = module:require "settings"

-- prosodyctl loads a module without a host to run its command.
if module.host == "*" then
    module:set_global()
    module.command = module:require "import"
    return
end

local Archive = module:require "archive"
local Cluster = module:require "cluster"
local Deletions = module:require "deletions"
local Erasures = module:require "erasures"
local Indexes = module:require "indexes"
local Names = module:require "names"

local settings = Settings.read(module)
local names = Names.new(settings, module.host)
local erasures = Erasures.new(settings, names)

-- Hosts with the same nodes and token share their connections, and what they know about silent nodes.
local clusters = module:shared("/*/storage_lethe/clusters")
clusters[settings.identity] = clusters[settings.identity] or Cluster.new(settings)
local cluster = clusters[settings.identity]
local indexes = Indexes.new(cluster)

-- A room keeps its last messages in memory, shows them to those who join, and saves one with its state. Neither an
-- erasure nor a moderator reaches these copies, so no room may have any. It then reads its history from the archive.
local function keep_no_copy()
    return true
end

-- Removes the copies that rooms have made before this module was loaded.
local function remove_old_copies()
    local muc = prosody.hosts[module.host].modules.muc
    if not muc then
        return
    end
    for room in muc.live_rooms() do
        room._history = nil
    end
    local states, rooms = module:open_store("state"), {}
    for room in states:users() do
        rooms[#rooms + 1] = room
    end
    for _, room in ipairs(rooms) do
        local state = states:get(room)
        if state and state._last_message then
            state._last_message, state._last_message_at = nil, nil
            local ok, err = states:set(room, state)
            if not ok then
                module:log("error", "Could not remove the last message from the state of the room %s: %s", room, err)
            end
        end
    end
end

local has_rooms = false

local function prevent_copies_in_rooms()
    has_rooms = true
    module:hook("muc-add-history", keep_no_copy, -0.5) -- after mod_muc_mam (0), before the room (-1)
    module:add_timer(0, remove_old_copies) -- when the host has all its modules
end

-- A reload removes the hook, and mod_muc_mam does not open its store again.
function module.save()
    return { has_rooms = has_rooms }
end

function module.restore(saved)
    if saved.has_rooms then
        prevent_copies_in_rooms()
    end
end

local driver = {}

function driver.open(_, store, kind)
    if kind ~= "archive" then
        return nil, "unsupported-store"
    end
    if store == "muc_log" then
        prevent_copies_in_rooms()
    end
    return Archive.new(store, cluster, names, indexes, settings.item_limit)
end

-- Prosody calls this when it deletes an account.
function driver.purge(_, username)
    return erasures:begin(username)
end

module:provides("storage", driver)

if prosody.process_type == "prosody" then
    local is_ready, problem = Cluster.try(cluster.prepare, cluster)
    if not is_ready then
        module:log("error", "Nothing is archived until you correct this: %s", tostring(problem))
    end
    Deletions.filter_sessions()
    erasures:continue_in_background()
end
