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

local function takes_messages(session)
    local is_connected = prosody.full_sessions[session.full_jid] == session and not session.destroyed
    return is_connected and session.presence and session.lethe_takes_offline_messages
end

-- Returns whether the session has taken the item.
local function send_with_delay(session, item)
    if not st.is_stanza(item.value) then
        return true
    end
    local delay = { xmlns = "urn:xmpp:delay", from = module.host, stamp = datetime.datetime(item.when // 1) }
    return session.send(item.value:reset():tag("delay", delay):up())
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
    if not takes_messages(session) then
        return false
    end

    local delivered = 0
    while items[delivered + 1] and send_with_delay(session, items[delivered + 1]) do
        delivered = delivered + 1
    end
    if delivered > 0 then
        archive.floors:delete_up_to(view.channel, items[delivered].seq)
    end
    return delivered == BATCH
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
        while not is_delivered and takes_messages(session) do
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
        if takes_messages(session) and (session.priority or 0) >= 0 then
            return self:deliver(session)
        end
    end
end

-- For a caller that must not wait. The sender gets the error later.
function Offline:store_in_background(username, stanza)
    in_background(function()
        local key, code = self.archive:append(username, nil, stanza, os.time(), "")
        if not key and code ~= "archive-deleted" and code ~= "author-deleted" then
            module:send(st.error_reply(stanza, "cancel", "recipient-unavailable"))
        end
    end)
end

-- Returns true if it has taken the message. Otherwise mod_offline stores it, and its sender waits for that.
function Offline:on_message(username, origin, stanza)
    -- When a session ends, mod_smacks hands back all that the client has not acknowledged. The session must not get it
    -- again.
    local is_recipient = origin.username == username and origin.host == module.host
    local is_handed_back = is_recipient and stanza.attr.from ~= origin.full_jid
    if is_handed_back then
        origin.lethe_takes_offline_messages = nil
    end

    if is_handed_back or not self.archive.cluster.can_suspend() then
        self:store_in_background(username, stanza)
        return true
    end
end

function Offline:add_hooks()
    -- Both hooks come after those that hold messages back, such as that of mod_mam (0), and before mod_offline (-1).
    module:hook("message/offline/broadcast", function(event)
        self:deliver_at_login(event.origin)
        return true
    end, -0.5)
    module:hook("message/offline/handle", function(event)
        return self:on_message(event.username, event.origin, event.stanza)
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
