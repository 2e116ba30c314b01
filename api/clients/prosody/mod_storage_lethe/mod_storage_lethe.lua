-- SPDX-License-Identifier: Apache-2.0
-- A storage module for Prosody 0.12 and 13 that keeps archives in Lethe. See ../README.md.

-- prosodyctl loads a module without a host to run its command.
if module.host == "*" then
    module:set_global()
    module.command = module:require "command"
    return
end

local Archive = module:require "archive"
local Deletions = module:require "deletions"
local Host = module:require "host"
local Offline = module:require "offline"
local Stores = module:require "stores"

local host = Host.new(module)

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

local offline = Offline.new()
local opened = {} -- the last archive of each store

local function add_hooks(archive)
    if archive.store == "muc_log" and not opened.muc_log then
        module:hook("muc-add-history", keep_no_copy, -0.5) -- after mod_muc_mam (0), before the room (-1)
        module:add_timer(0, remove_old_copies) -- when the host has all its modules
    elseif archive.store == "offline" then
        offline:take_over(archive)
    end
    opened[archive.store] = archive
end

-- A reload removes the hooks, and other modules do not open their stores again.
function module.save()
    return { opened = opened }
end

function module.restore(saved)
    for _, archive in pairs(saved.opened) do
        add_hooks(archive)
    end
end

local driver = {}

function driver.open(_, store, kind)
    if kind ~= "archive" then
        return nil, "unsupported-store"
    end

    local archive = Archive.new(host, store)
    Stores.note_open(module.host, store, host.settings)
    add_hooks(archive)
    return archive
end

-- Prosody calls this when it deletes an account.
function driver.purge(_, username)
    return host.erasures:begin(username)
end

module:provides("storage", driver)

if prosody.process_type == "prosody" then
    local is_ready, problem = host.cluster.try(host.cluster.prepare, host.cluster)
    if not is_ready then
        module:log("error", "Nothing is archived until you correct this: %s", tostring(problem))
    end
    Deletions.filter_sessions()
    host.floors:continue_in_background()
    host.erasures:continue_in_background()
end
