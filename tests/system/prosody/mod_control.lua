-- SPDX-License-Identifier: Apache-2.0
-- Lets a test act as the administrator, through an IQ to the host: <control xmlns="test" action="..." value="..."/>.
--
-- With the option `is_reference`, the server has Prosody's SQL module, and is the reference of history.py. This module
-- then adds the two intended differences that the README lists for the content of archives, and nothing else.
local jid = require "util.jid"
local st = require "util.stanza"
local storagemanager = require "core.storagemanager"
local usermanager = require "core.usermanager"

local ROOMS = "rooms." .. module.host
local is_reference = module:get_option_boolean("is_reference")

local function archive_of(host, store)
    return storagemanager.open(host, store, "archive")
end

-- history.py begins the id of each message with the name of its author. An error repeats that id.
local function author_of(stanza)
    return stanza.attr.type == "error" and jid.node(stanza.attr.from) or stanza.attr.id:match("^(%l+)%-%d+$")
end

local function delete_messages_of(author, archive)
    local doomed = {}
    for owner in archive:users() do
        for key, stanza in archive:find(owner) do
            doomed[#doomed + 1] = author_of(stanza) == author and { owner = owner, key = key } or nil
        end
    end
    for _, item in ipairs(doomed) do
        assert(archive:delete(item.owner, { key = item.key }))
    end
end

local actions = {}

function actions.register(name)
    assert(usermanager.create_user(name, "secret", module.host))
end

function actions.delete(name)
    assert(usermanager.delete_user(name, module.host))
    if is_reference then
        for _, store in ipairs({ "archive", "offline" }) do
            assert(archive_of(module.host, store):delete(name)) -- the SQL module would keep its old count in a cache
            delete_messages_of(name, archive_of(module.host, store))
        end
        delete_messages_of(name, archive_of(ROOMS, "muc_log"))
    end
end

-- What the daily tasks of mod_mam and mod_muc_mam do.
function actions.expire(time)
    archive_of(module.host, "archive"):delete(true, { ["end"] = tonumber(time) })
    archive_of(ROOMS, "muc_log"):delete(true, { ["end"] = tonumber(time) })
end

-- As a module that works in a timer, which cannot be suspended.
function actions.append_from_timer(count)
    local archive = archive_of(module.host, "archive")
    module:add_timer(0, function()
        for _ = 1, tonumber(count) do
            archive:append("bob", nil, st.message({}, "from a timer"), os.time(), "")
        end
        module:log("info", "The timer has ended")
    end)
end

module:hook("iq-set/host/test:control", function(event)
    local request = event.stanza.tags[1].attr
    actions[request.action](request.value)
    event.origin.send(st.reply(event.stanza))
    return true
end)

if is_reference then
    module:add_timer(0, function()
        prosody.hosts[ROOMS].events.add_handler("muc-add-history", function()
            return true -- a room reads its history from the archive
        end, -0.5)
    end)
end
