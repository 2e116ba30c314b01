-- SPDX-License-Identifier: Apache-2.0
-- Delivers offline messages in place of mod_offline. That module reads the store and then empties it, which is right
-- only if nothing happens between the two. While a session waits for Lethe, new messages arrive, and the client can
-- leave. This deletes only the messages that it has given to a session.
local async = require "util.async"
local datetime = require "util.datetime"
local st = require "util.stanza"
local timers = require "util.timer"

local Archive = module:require "archive"
local Sends = module:require "sends"

local BATCH = 100 -- messages
-- In seconds:
local LOGIN_WAITS = 3 -- after that the user is online, and the offline messages follow
local RETRY_PAUSE = 2

local function in_background(action)
    async.runner():run(action)
end

local function is_connected(session)
    return prosody.full_sessions[session.full_jid] == session and not session.destroyed
end

local Offline = {}
Offline.__index = Offline

function Offline.new()
    return setmetatable({}, Offline)
end

-- Returns whether more messages may wait.
function Offline:deliver_batch(session)
    local archive, items = self.archive, {}
    local view = archive:view(session.username)
    for item in Archive.valid_items(view, {}, false, BATCH) do
        items[#items + 1] = item
        if #items == BATCH then
            break
        end
    end
    if #items == 0 or not is_connected(session) or not session.presence then
        return false
    end

    for _, item in ipairs(items) do
        if st.is_stanza(item.value) then
            local delay = { xmlns = "urn:xmpp:delay", from = module.host, stamp = datetime.datetime(item.when // 1) }
            session.send(item.value:reset():tag("delay", delay):up())
        end
    end
    archive.floors:delete_up_to(view.channel, items[#items].seq)
    return #items == BATCH
end

-- Tries until the messages are delivered, or the session has ended. Then it calls `done`, if that is given.
function Offline:deliver(session, done)
    local archive = self.archive
    local function deliver_all()
        -- In its turn, it sees the messages that are on their way, and a second device finds them deleted.
        return Sends.in_turn(archive.cluster, archive.names:channel(session.username, archive.store), function()
            repeat until not self:deliver_batch(session)
            return true
        end)
    end

    in_background(function()
        local is_delivered = archive:call("find", deliver_all)
        if done then
            done()
        end
        while not is_delivered and is_connected(session) do
            archive.cluster.sleep(RETRY_PAUSE)
            is_delivered = archive.cluster.try(deliver_all)
        end
    end)
end

function Offline:deliver_at_login(session)
    session.lethe_takes_offline_messages = true
    if not self.archive.cluster.can_suspend() then
        return self:deliver(session)
    end

    -- Prosody has noted the presence, but not yet its priority, and fails if it meets such a session. With a negative
    -- one, new messages are stored until the session continues, so they keep their order.
    session.priority = session.priority or -1
    local wait, done = async.waiter(1, true)
    self:deliver(session, done)
    timers.add_task(LOGIN_WAITS, function()
        done()
    end)
    wait()
end

-- The user may have logged in while the message waited for its turn.
function Offline:deliver_if_online(username)
    local user = prosody.bare_sessions[username .. "@" .. module.host]
    for _, session in pairs(user and user.sessions or {}) do
        if session.lethe_takes_offline_messages and session.presence and (session.priority or 0) >= 0 then
            return self:deliver(session)
        end
    end
end

-- A timer of mod_smacks hands over all messages that a lost client has not acknowledged. A timer cannot be suspended,
-- so they are stored in the background, and a sender gets the error later.
function Offline:store_later(username, stanza)
    in_background(function()
        if not self.archive:append(username, nil, stanza, os.time(), "") then
            module:send(st.error_reply(stanza, "cancel", "recipient-unavailable"))
        end
    end)
end

function Offline:add_hooks()
    module:hook_global("server-stopping", function()
        self.is_stopping = true -- work in the background may never end now
    end, math.huge)

    -- Both hooks come after those that hold messages back, such as that of mod_mam (0), and before mod_offline (-1).
    module:hook("message/offline/broadcast", function(event)
        self:deliver_at_login(event.origin)
        return true
    end, -0.5)
    module:hook("message/offline/handle", function(event)
        if not self.archive.cluster.can_suspend() and not self.is_stopping then
            self:store_later(event.username, event.stanza)
            return true
        end
    end, -0.5)
end

-- archive: the store "offline", each time that a module opens it.
function Offline:take_over(archive)
    if not self.archive then
        self:add_hooks()
    end

    self.archive = archive
    function archive.after_append(username)
        timers.add_task(0, function()
            self:deliver_if_online(username)
        end)
    end
end

return Offline
