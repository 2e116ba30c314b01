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
local Rooms = module:require "rooms"
local Sessions = module:require "sessions"
local Stores = module:require "stores"

local host = Host.new(module)
local offline = Offline.new()
local opened = {} -- the last archive of each store

local function add_hooks(archive)
    if archive.store == "muc_log" and not opened.muc_log then
        Rooms.add_hooks(archive)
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
    Sessions.add_hooks()
    host.floors:continue_in_background()
    host.erasures:continue_in_background()
end
