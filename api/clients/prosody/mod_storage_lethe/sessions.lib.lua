-- SPDX-License-Identifier: Apache-2.0
-- Prosody's own storage answers at once, and Prosody relies on that where a session ends. With Lethe, a session can be
-- suspended in the middle of a stanza, while more wait in its queue. Three rules keep the two apart:
--
-- 1. A session ends only when it has handled what its client has sent. Prosody would drop the queue.
-- 2. The end of a session or an account is never suspended. Others would meet a session that has half ended, or take
--    the name of an account whose messages are not deleted yet.
-- 3. After a suspension, the connection is read again, also if no more data arrives.
local filters = require "util.filters"
local now = require "util.time".monotonic
local resourceprep = require "util.encodings".stringprep.resourceprep
local sessionmanager = require "core.sessionmanager"
local timers = require "util.timer"

local Cluster = module:require "cluster"
local Sends = module:require "sends"

-- In seconds:
local POLL_INTERVAL = 0.02
local SHUTDOWN_WAITS = 30 -- for all hosts together; twice as long as a request tries

local shared = module:shared("/*/storage_lethe/sessions")

local function is_suspended(session)
    return session ~= nil and session.thread ~= nil and session.thread.state == "waiting"
end

local function wait_while(condition)
    while Cluster.can_suspend() and condition() do
        Cluster.sleep(POLL_INTERVAL)
    end
end

local function delay_shutdown_while(condition)
    shared.stops_at = shared.stops_at or now() + SHUTDOWN_WAITS
    wait_while(function()
        return condition() and now() < shared.stops_at
    end)
end

local function end_later(session, reason)
    -- The connection is gone, so Prosody must store the user's messages. But a room must not learn of it yet: it would
    -- remove the user, and refuse the messages that wait.
    function session.send(stanza)
        return stanza.attr ~= nil and stanza.attr.type == "groupchat"
    end

    timers.add_task(POLL_INTERVAL, function()
        if is_suspended(session) and not session.destroyed then
            return POLL_INTERVAL
        end
        sessionmanager.destroy_session(session, reason)
    end)
end

local function on_end(handlers, name, event)
    -- A session that the server closes must end now. One that can be resumed does not end with its connection.
    local session = event.session
    if is_suspended(session) and not session.lethe_is_closed and not session.resumption_token then
        end_later(session, event.error)
        return true
    end
    return Cluster.without_suspending(handlers, name, event)
end

-- A client that reconnects with the same resource makes the server close its old session. The wait ends, because
-- a suspended session reads no more, and each of its requests ends.
local function before_login(event)
    local session, resource = event.session, event.resource and resourceprep(event.resource)
    local address = resource and ("%s@%s/%s"):format(session.username, session.host, resource)
    wait_while(function()
        return is_suspended(prosody.full_sessions[address])
    end)
end

local function has_suspended_session()
    for _, session in pairs(prosody.hosts[module.host].sessions or {}) do
        for _, of_device in pairs(session.sessions) do
            if is_suspended(of_device) then
                return true
            end
        end
    end
    return false
end

-- Prosody reads a few kilobytes at a time. It forgets the rest in the buffer of the socket if the session is suspended
-- in between.
local function read_rest_later(data, session)
    local conn = session.conn
    local socket = conn and conn.pausefor and conn:socket()
    if socket and socket:dirty() then
        local was_suspended = false
        timers.add_task(0, function()
            if is_suspended(session) then
                was_suspended = true
                return POLL_INTERVAL
            elseif was_suspended and session.conn == conn and not session.destroyed then
                conn:pausefor(0) -- unlike the end of a suspension, the end of a pause reads the buffer
            end
        end)
    end
    return data
end

-- For the sessions of all hosts, also those of other servers. A filter outlives a reload of the module.
local function watch_connections()
    local function add_filter(session)
        filters.add_filter(session, "bytes/in", read_rest_later)
    end
    if not shared.add_filter then
        shared.add_filter = add_filter
        filters.add_filter_hook(add_filter)
    end
end

local Sessions = {}

function Sessions.add_hooks()
    watch_connections()
    module:hook("pre-session-close", function(event)
        event.session.lethe_is_closed = true
    end, math.huge)
    module:wrap_event("pre-resource-unbind", on_end)
    module:wrap_event("resource-unbind", Cluster.without_suspending)
    module:wrap_object_event(prosody.events, "user-deleted", Cluster.without_suspending)
    module:hook("pre-resource-bind", before_login, -math.huge)

    -- A shutdown closes all sessions between these two. They can leave offline messages behind.
    module:hook_global("server-stopping", function()
        delay_shutdown_while(has_suspended_session)
    end, math.huge)
    module:hook_global("server-stopping", function()
        delay_shutdown_while(Sends.are_under_way)
    end, -math.huge)
end

return Sessions
