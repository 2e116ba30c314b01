-- SPDX-License-Identifier: Apache-2.0
-- Sends requests to the nodes, and repeats them at the next node. All requests of this module are safe to repeat.
--
-- Prosody has one thread, and its modules expect storage to answer at once. So a request blocks, but only for a moment.
-- Then it suspends the session that made it, and the server continues. A timer of another module cannot be suspended,
-- so its request fails instead. Only prosodyctl blocks until the request ends.
--
-- A request that fails raises a *problem*: { code, detail, status }. The code is one of Lethe, or of this module.
local async = require "util.async"
local cjson = require "cjson.safe" -- decodes a page many times faster than util.json
local json = require "util.json" -- encodes large integers exactly
local now = require "util.time".monotonic
local socket = require "socket"
local timers = require "util.timer"

local Connection = module:require "connection"

-- In seconds:
local BLOCKING = 0.25 -- how long requests block the server before it can do something else
local SLOW = 0.05
local BLOCKING_IN_STALL = 0.005 -- the same, for a second after a request was slow
local TIMERS_BLOCK, TIMERS_PERIOD = 1, 10 -- how long all slow requests of timers together block it in each period
local POLL_INTERVAL = 0.01
local FIRST_ATTEMPT = 1 -- the time for one node; it doubles when all nodes were silent
local RETRY_PAUSE = 0.1
local GIVE_UP_AFTER = 15
local QUICK_ATTEMPTS_FOR = 2 -- after a full attempt has found a cluster silent that was down already

local MAX_IDLE_CONNECTIONS = 4 -- for each node
local RETRIED = { [429] = true, [500] = true, [502] = true, [503] = true, [504] = true }

-- Only the main loop of the server resumes a session. Timers run in that loop.
local is_loop_running = false
if prosody.process_type == "prosody" then
    timers.add_task(0, function()
        is_loop_running = true
    end)
end

-- One for all hosts, and for each file that loads this one.
local shared = module:shared("/*/storage_lethe/blocking")
shared.must_go_on = shared.must_go_on or setmetatable({}, { __mode = "k" }) -- the threads that must not be suspended

local function can_suspend()
    return is_loop_running and async.ready() and not shared.must_go_on[coroutine.running()]
end

-- When requests began to block this turn of the main loop. Many fast ones stop the server as a slow one does.
local function blocking_since()
    if not is_loop_running then
        return now()
    elseif not shared.blocking_since then
        shared.blocking_since = now()
        timers.add_task(0, function()
            shared.blocking_since = nil
        end)
    end
    return shared.blocking_since
end

local function sleep(seconds)
    if not can_suspend() then
        return socket.sleep(seconds)
    end
    local wait, done = async.waiter()
    timers.add_task(seconds, function()
        done()
    end)
    wait()
end

local Problem = {}

function Problem:__tostring()
    return ("%s (%s)"):format(self.detail, self.code)
end

-- The timer of one request; see connection.lib.lua.
local Timer = {}
Timer.__index = Timer

function Timer.new(cluster)
    local begun, blocking = now(), cluster.blocking
    if begun < cluster.stalls_until then
        blocking = math.min(blocking, BLOCKING_IN_STALL)
    end
    local blocks_until = math.min(begun + blocking, blocking_since() + BLOCKING)
    return setmetatable({ cluster = cluster, begun = begun, blocks_until = blocks_until, deadline = begun }, Timer)
end

function Timer:blocking_time()
    local limit = can_suspend() and math.min(self.blocks_until, self.deadline) or self.deadline
    return math.max(limit - now(), 0)
end

function Timer:note_stall()
    if now() >= self.begun + SLOW then
        self.cluster.stalls_until = now() + FIRST_ATTEMPT
    end
end

function Timer:pause(seconds)
    self:note_stall()
    sleep(seconds)
end

function Timer:wait()
    if now() >= self.deadline then
        return false
    end
    self:pause(POLL_INTERVAL)
    return true
end

local Cluster = { can_suspend = can_suspend, sleep = sleep }
Cluster.__index = Cluster

-- Raises a problem.
function Cluster.fail(code, detail, status)
    error(setmetatable({ code = code, detail = detail, status = status, is_problem = true }, Problem))
end

local function results_or_problem(ok, ...)
    local fault = ...
    if ok or type(fault) == "table" and fault.is_problem then
        return ok, ...
    end
    error(fault, 0)
end

-- Runs an action whose requests are treated as those of a timer. Returns its first result.
function Cluster.without_suspending(action, ...)
    local thread = coroutine.running()
    local before = shared.must_go_on[thread]
    shared.must_go_on[thread] = true
    local ok, result = xpcall(action, debug.traceback, ...)
    shared.must_go_on[thread] = before
    if not ok then
        error(result, 0)
    end
    return result
end

-- Like pcall, but catches only problems.
function Cluster.try(action, ...)
    return results_or_problem(pcall(action, ...))
end

-- Like try, but also turns any other error into a problem. For background work, where one item must not stop the rest.
function Cluster.survive(action, ...)
    local ok, result = pcall(action, ...)
    if not ok and not (type(result) == "table" and result.is_problem) then
        return Cluster.try(Cluster.fail, "internal-error", tostring(result))
    end
    return ok, result
end

-- is_background: no user waits for the requests, so they never block the server, and get more time.
function Cluster.new(settings, is_background)
    local self = setmetatable({
        settings = settings,
        blocking = is_background and 0 or BLOCKING,
        first_attempt = is_background and 3 * FIRST_ATTEMPT or FIRST_ATTEMPT,
        current = 1, -- the node that answered last
        idle = {},
        stalls_until = 0,
        timers_period_ends = 0,
        timers_may_block = 0, -- in this period
        quick_attempts_until = 0,
        is_down = false, -- the last request gave up
    }, Cluster)
    for _, server in ipairs(settings.servers) do
        self.idle[server] = {}
    end
    return self
end

-- Returns whether the token has changed.
function Cluster:read_token()
    local path = self.settings.token_file
    if not path then
        return false
    end
    local file, err = io.open(path)
    if not file then
        Cluster.fail("bad-option", "lethe_token_file: " .. err)
    end
    local token = (file:read("a") or ""):match("^%s*(%g+)%s*$")
    file:close()
    if not token then
        Cluster.fail("bad-option", ("lethe_token_file: %s must have one token and nothing else"):format(path))
    end
    local has_changed = token ~= self.token
    self.token = token
    return has_changed
end

-- Raises a problem if the options allow no request.
function Cluster:prepare()
    if self.settings.mistake then
        Cluster.fail("bad-option", self.settings.mistake)
    end
    if not self.token then
        self:read_token()
    end
end

-- Lets the server do other work. Call it between the steps of a long task.
function Cluster.yield()
    if can_suspend() then
        sleep(0)
    end
end

-- Sends a request to one node. Returns its reply; or nil, a text, and whether the node's certificate was refused.
function Cluster:attempt(timer, server, request)
    local idle = self.idle[server]
    local connection = table.remove(idle)
    local was_idle = connection ~= nil
    if not connection then
        local err, is_untrusted
        connection, err, is_untrusted = Connection.open(timer, server, self.settings.ca_file)
        if not connection then
            return nil, err, is_untrusted
        end
    end
    request.body = request.current_body and json.encode(request.current_body()) or request.body
    local reply, why = connection:exchange(timer, request, self.token)
    if reply and reply.keeps_open and #idle < MAX_IDLE_CONNECTIONS then
        idle[#idle + 1] = connection
    else
        connection:close()
    end
    if not reply and was_idle and now() < timer.deadline then -- nodes close idle connections
        return self:attempt(timer, server, request)
    end
    return reply, why
end

-- Tries one node after the other, each for `seconds`. Returns the first reply that is final; or nil and a text, once
-- the time `gives_up` has passed.
function Cluster:try_nodes(timer, request, seconds, gives_up)
    local servers = self.settings.servers
    local at, timeouts, untrusted = self.current, 0, 0
    while true do
        timer.deadline = now() + seconds
        local reply, err, is_untrusted = self:attempt(timer, servers[at], request)
        if reply and not RETRIED[reply.status] then
            timer:note_stall()
            self.current, self.is_down = at, false
            return reply
        end

        local failure = ("%s: %s"):format(servers[at].address, err or "status " .. reply.status)
        module:log("debug", "Request failed at %s", failure)
        local following = at % #servers + 1
        if self.current == at then
            self.current = following
        end
        untrusted = is_untrusted and untrusted + 1 or 0
        if now() >= gives_up or untrusted == #servers then
            return nil, "no node of Lethe answers; the last was " .. failure
        end

        if now() >= timer.deadline then
            timeouts = timeouts + 1
            seconds = timeouts % #servers == 0 and 2 * seconds or seconds
        end
        at = following
        timer:pause(RETRY_PAUSE)
    end
end

-- For a timer, which stops the whole server while it waits. It can make hundreds of requests, so they share their time.
function Cluster:try_briefly(timer, request)
    if now() >= self.timers_period_ends then
        self.timers_period_ends, self.timers_may_block = now() + TIMERS_PERIOD, TIMERS_BLOCK
    end
    if self.timers_may_block <= 0 then
        return nil, "Lethe is slow or silent, and this caller cannot wait"
    end

    local reply, failure = self:try_nodes(timer, request, BLOCKING, timer.begun + self.timers_may_block - BLOCKING)
    local blocked = now() - timer.begun
    if not reply or blocked > SLOW then
        self.timers_may_block = reply and self.timers_may_block - blocked or 0
    end
    return reply, failure
end

-- While the cluster is down, a request gets one attempt. Otherwise each message would wait for GIVE_UP_AFTER. If the
-- nodes are silent, most attempts are also short, so that a queue of messages moves.
function Cluster:try_once(timer, request)
    local is_quick = timer.begun < self.quick_attempts_until
    local reply, failure = self:try_nodes(timer, request, is_quick and SLOW or request.seconds, timer.begun)
    if not reply and not is_quick and now() >= timer.deadline then
        self.quick_attempts_until = now() + QUICK_ATTEMPTS_FOR
    end
    return reply, failure
end

-- Returns the first reply that is final.
function Cluster:insist(request)
    local timer = Timer.new(self)
    local reply, failure
    if is_loop_running and not can_suspend() then
        reply, failure = self:try_briefly(timer, request)
    elseif self.is_down then
        reply, failure = self:try_once(timer, request)
    else
        reply, failure = self:try_nodes(timer, request, request.seconds, timer.begun + GIVE_UP_AFTER)
        self.is_down = not reply
    end
    return reply or Cluster.fail("unavailable", failure)
end

-- body: a table, nil, or a function that returns the table for each attempt. Returns the decoded reply, whose numbers
-- are floats, and its text. silence: the seconds that a node may take in addition to the usual time.
function Cluster:call(method, path, body, silence)
    self:prepare()
    local request = { method = method, path = path, seconds = self.first_attempt + (silence or 0) }
    if type(body) == "function" then
        request.current_body = body
    elseif body then
        request.body = json.encode(body)
    end
    local reply = self:insist(request)
    if reply.status == 401 and self:read_token() then -- the token was rotated
        reply = self:insist(request)
    end
    local decoded = cjson.decode(reply.body)
    if type(decoded) ~= "table" then
        Cluster.fail("bad-reply", ("a reply with status %d is not from Lethe"):format(reply.status), reply.status)
    end
    if reply.status >= 300 then
        Cluster.fail(tostring(decoded.code), tostring(decoded.detail), reply.status)
    end
    return decoded, reply.body
end

return Cluster
