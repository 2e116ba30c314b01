-- SPDX-License-Identifier: Apache-2.0
-- Sends messages to Lethe, and keeps track of those whose fate is open.
--
-- A frozen node can store a message long after its sender has given up. If a room or an account has ended meanwhile,
-- the message would come after the delete, and the next owner of the name would read it. So a delete first *settles*
-- the open sends: it sends a placeholder with the same client_msg_no. Lethe then has the message, or will never take
-- it.
local async = require "util.async"
local hex = require "util.hex"
local random = require "util.random"
local timers = require "util.timer"

local Deletions = module:require "deletions"
local Items = module:require "items"

local CLOCK_MARGIN = 60 -- seconds; an item that is older has not just arrived
local OPEN_AFTER_FAILURE = 86400 -- seconds

-- One for all hosts. It outlives a reload of the module, because the open stores refer to it.
local shared = module:shared("/*/storage_lethe/sends")
shared.open = shared.open or {} -- for each client_msg_no: { path, from_uid, mark, was_attempted, is_cancelled }
shared.turns = shared.turns or {} -- for each busy channel: the sessions that wait, and the `thread` that has the turn

local Sends = {}

-- Runs an action after those of the same channel that suspended sessions have begun. A room sends a message when it has
-- stored it, so its occupants and its archive get the same order.
function Sends.in_turn(cluster, channel, action)
    local waiting = shared.turns[channel.path]
    if not cluster.can_suspend() or waiting and waiting.thread == coroutine.running() then
        return action()
    end

    if waiting then
        local wait, done = async.waiter()
        table.insert(waiting, done)
        wait()
    else
        waiting = {}
        shared.turns[channel.path] = waiting
    end

    waiting.thread = coroutine.running()
    local ok, result = pcall(action)
    waiting.thread = nil
    local wake_next = table.remove(waiting, 1)
    if wake_next then
        timers.add_task(0, function()
            wake_next()
        end)
    else
        shared.turns[channel.path] = nil
    end
    if not ok then
        error(result, 0)
    end
    return result
end

function Sends.are_under_way()
    return next(shared.turns) ~= nil
end

-- Stops the open sends that a function selects. Returns a list of those that may still arrive, which can be saved.
function Sends.cancel(is_selected)
    local unsettled = {}
    for client_msg_no, send in pairs(shared.open) do
        if is_selected(send) then
            send.is_cancelled = true
            if send.was_attempted then
                table.insert(unsettled, { path = send.path, from_uid = send.from_uid, client_msg_no = client_msg_no })
            end
        end
    end
    return unsettled
end

-- When this returns, Lethe stores no more of the sends that `cancel` has listed.
function Sends.settle(cluster, unsettled)
    for _, send in ipairs(unsettled) do
        local message = { from_uid = send.from_uid, client_msg_no = send.client_msg_no, payload = Items.PLACEHOLDER }
        local ok, problem = cluster.try(cluster.call, cluster, "POST", send.path .. "/messages", message)
        if not ok and problem.code ~= "client_msg_no_reused" and problem.code ~= "user_blocked" then
            error(problem)
        end
        shared.open[send.client_msg_no] = nil
    end
end

local function fail_if_deleted(cluster, send)
    if Deletions.covers(send.mark) then
        cluster.fail("author-deleted", "the account of the author was deleted")
    elseif send.is_cancelled then
        cluster.fail("archive-deleted", "the archive was deleted")
    end
end

-- An old item gets its own time as the timestamp, so that it expires in time. Returns the seq.
local function post(cluster, send, message, when)
    -- After a delete, the remaining attempts have no text. They continue, because they settle the earlier ones.
    local function current_message()
        if not send.was_attempted then
            fail_if_deleted(cluster, send)
        elseif send.is_cancelled or Deletions.covers(send.mark) then
            message.payload = Items.PLACEHOLDER
        end
        send.was_attempted = true
        return message
    end
    local function request()
        return math.tointeger(cluster:call("POST", send.path .. "/messages", current_message).message_seq)
    end

    message.timestamp = when < os.time() - CLOCK_MARGIN and Items.timestamp(when) or nil
    local ok, result = cluster.try(request)
    if ok then
        return result
    elseif result.code == "timestamp_too_early" then
        message.timestamp = math.tointeger(cluster:call("GET", send.path).last_timestamp)
        return request()
    elseif result.code == "timestamp_in_future" then -- Prosody's clock is ahead
        message.timestamp = nil
        return request()
    end
    error(result)
end

-- Like post, but leaves nothing of an author who is deleted before it returns.
local function post_unless_deleted(cluster, channel, send, message, when)
    local ok, result = cluster.try(post, cluster, send, message, when)

    -- Another process may have begun the erasure before the message arrived. A later owner of the name still waits for
    -- a turn.
    if send.was_attempted and Deletions.covers(send.mark) then
        cluster:call("POST", "/v1/messages:delete", {
            channel_type = channel.type,
            channel_id = channel.id,
            from_uid = message.from_uid,
            salt = hex.encode(random.bytes(16)), -- so that a late attempt finds this job, and begins no other
            erase = true,
            operator = "prosody",
            reason = "account deleted",
        })
    end

    fail_if_deleted(cluster, send)
    return ok and result or error(result)
end

-- Stores a message in its turn, and returns its seq. mark: that of the stanza, or nil. prepare: runs first in that
-- turn, and can raise a problem.
function Sends.send(cluster, channel, message, when, mark, prepare)
    local send = { path = channel.path, from_uid = message.from_uid, mark = mark }
    local function close()
        shared.open[message.client_msg_no] = nil
    end

    shared.open[message.client_msg_no] = send
    local ok, result = pcall(Sends.in_turn, cluster, channel, function()
        fail_if_deleted(cluster, send)
        prepare()
        return post_unless_deleted(cluster, channel, send, message, when)
    end)

    if not ok and send.was_attempted and result.code == "unavailable" then
        timers.add_task(OPEN_AFTER_FAILURE, close)
    else
        close()
    end
    return ok and result or error(result, 0)
end

return Sends
