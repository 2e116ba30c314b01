-- SPDX-License-Identifier: Apache-2.0
-- Erases deleted accounts, and saves the certificates.
--
-- An account needs two jobs of Lethe: "sent" erases the person's messages in all archives, and "archives" the person's
-- own archives. A job can wait for days for a node, and the process that deletes an account can be prosodyctl. So each
-- job is first written to a file, NAME.pending. The server repeats the request of each file until Lethe gives its
-- verdict, and replaces the file by NAME.json and NAME.json.salt. Every step is safe to repeat.
local async = require "util.async"
local hex = require "util.hex"
local jid_node = require "util.jid".node
local json = require "util.json"
local lfs = require "lfs"
local now = require "util.time".now
local random = require "util.random"
local sha256 = require "util.hashes".sha256
local urlencode = require "util.http".urlencode

local Cluster = module:require "cluster"
local Deletions = module:require "deletions"
local Sends = module:require "sends"
local Stores = module:require "stores"

-- In seconds:
local POLL_INTERVAL = 2
local LONGEST_PAUSE = 60 -- between two requests for one erasure; each is a line in Lethe's audit log
local SCAN_TIME = 60 -- for which a node may be silent while it checks what is left
local NEW_JOB_AFTER = 3600 -- after a job has ended without a certificate

local function random_digits(count)
    return hex.encode(random.bytes(count // 2))
end

-- A reader sees the whole text or none of it.
local function write_file(path, text)
    local temporary = ("%s.%s"):format(path, random_digits(8))
    local file, err = io.open(temporary, "w")
    local ok = file ~= nil
    if file then
        local written, why = file:write(text)
        local closed, why_not = file:close()
        ok, err = written and closed, why or why_not
    end
    if ok then
        ok, err = os.rename(temporary, path)
    end
    if not ok then
        os.remove(temporary)
        Cluster.fail("file-error", ("cannot write %s: %s"):format(path, err))
    end
end

-- A pending file has { jid, deleted_at, selector, salt }, and later also:
--
--   job               the job that has begun
--   token_hash        of the token that has begun it
--   retry_at          in its place, after a job has ended without a certificate: when the next one is due
--   began_ms          when the first job began
--   has_later_owner   a later owner of the name has stored messages since then, which the next job must spare
local function read_pending(path)
    local file, err = io.open(path)
    if not file then
        Cluster.fail("file-error", err)
    end
    local pending = json.decode(file:read("a") or "")
    file:close()
    local has_subject = type(pending) == "table" and type(pending.jid) == "string" and type(pending.selector) == "table"
    if not has_subject or type(pending.deleted_at) ~= "number" then
        Cluster.fail("file-error", "the file is damaged")
    end
    return pending
end

local Erasures = {}
Erasures.__index = Erasures

-- host: see host.lib.lua.
function Erasures.new(host)
    return setmetatable({
        host = host.name,
        settings = host.settings,
        names = host.names,
        floors = host.floors,
        cluster = Cluster.new(host.settings, true),
        folder = host.settings.erasures_folder .. "/" .. host.name,
        next_request = {}, -- for each name, when it is due
        last_logged = {}, -- for each name, so that a lasting obstacle is logged once
    }, Erasures)
end

function Erasures:path(name, suffix)
    return self.folder .. "/" .. name .. suffix
end

function Erasures:save(name, pending)
    write_file(self:path(name, ".pending"), json.encode(pending))
end

-- Calls `change` with the present content of a pending file, and saves it. Another session may have ended the erasure.
function Erasures:update(name, change)
    local is_pending, pending = Cluster.try(read_pending, self:path(name, ".pending"))
    if is_pending then
        change(pending)
        self:save(name, pending)
    end
end

-- jid: nil if the file cannot be read.
function Erasures:log_once(level, name, jid, text)
    if self.last_logged[name] ~= text then
        self.last_logged[name] = text
        module:log(level, "Erasure of %s is not complete: %s. Its file is %s", jid or "an account", text,
            self:path(name, ".pending"))
    end
end

function Erasures:own_channels(username)
    local channels = {}
    for _, store in ipairs(Stores.in_lethe(self.host)) do
        channels[#channels + 1] = self.names:channel(username, store)
    end
    return channels
end

local function request_of(pending)
    local request = { salt = pending.salt, erase = true, operator = "prosody", reason = "account deleted" }
    for member, value in pairs(pending.selector) do
        request[member] = value
    end
    return request
end

function Erasures:token_hash(pending)
    return sha256(pending.salt .. (self.cluster.token or ""), true)
end

-- This route replies only when all slots have begun the job. From then on, a later owner may store messages.
function Erasures:request_job(pending)
    -- A message that is still on its way would arrive after the job.
    if pending.selector.from_uid then
        Sends.settle(self.cluster, Sends.cancel(function(send)
            return Deletions.covers(send.mark)
        end))
    else
        for _, channel in ipairs(self:own_channels(jid_node(pending.jid))) do
            self.floors:resolve(channel)
        end
    end
    return self.cluster:call("POST", "/v1/messages:delete", request_of(pending)).id
end

local function waits_to_begin(pending)
    return not pending.job and not pending.retry_at
end

-- Two sessions can do this at once. They have the same salt, so they get the same job.
function Erasures:start_job(name, pending)
    local job = self:request_job(pending)
    self:update(name, function(current)
        if current.salt == pending.salt then
            current.job, current.token_hash = job, self:token_hash(pending)
        end
    end)
end

-- A job covers what Lethe has when it begins. So it must begin before a later owner of the name stores a message.
function Erasures:admit_later_owner(name)
    local is_pending, pending = Cluster.try(read_pending, self:path(name, ".pending"))
    if is_pending and waits_to_begin(pending) then
        self:start_job(name, pending)
    end
    self:update(name, function(current)
        current.has_later_owner = true
    end)
end

-- Tells the server which messages it must no longer serve or store.
function Erasures:announce(name, pending)
    if pending.selector.from_uid then
        Deletions.record(pending.selector.from_uid, pending.deleted_at)
    end
    if not pending.has_later_owner then
        Deletions.before_later_owner(self.names.sender(pending.jid), name, function()
            self:admit_later_owner(name)
        end)
    end
end

function Erasures:retry_later(name, pending, why)
    module:log("error", "Erasure of %s is NOT complete, and there is no certificate: the job %s %s. It is repeated " ..
        "every hour, and when Prosody starts. To give up, remove %s", pending.jid, pending.job, why,
        self:path(name, ".pending"))
    self:update(name, function(current)
        current.job, current.salt, current.retry_at = nil, random_digits(32), os.time() + NEW_JOB_AFTER
        current.began_ms = pending.began_ms
    end)
end

function Erasures:start_next_job(name, pending)
    if pending.has_later_owner then
        pending.selector.before = ("%d"):format((pending.began_ms or math.floor(pending.deleted_at * 1000)) + 1)
    end
    pending.retry_at = nil
    self:save(name, pending)
    self:start_job(name, pending)
end

function Erasures:save_certificate(name, pending)
    local path = "/v1/erasures/" .. urlencode(pending.job) .. "/certificate"
    local _, certificate = self.cluster:call("GET", path, nil, SCAN_TIME)
    write_file(self:path(name, ".json.salt"), pending.salt .. "\n")
    write_file(self:path(name, ".json"), certificate)
end

function Erasures:finish(name, pending)
    local removed, err = os.remove(self:path(name, ".pending"))
    if not removed then
        Cluster.fail("file-error", err)
    end
    self.last_logged[name], self.next_request[name] = nil, nil
    module:log("info", "Erasure of %s: saved the certificate %s", pending.jid, self:path(name, ".json"))
end

-- Returns a text if Prosody keeps messages where this erasure does not look, or nil.
function Erasures:store_elsewhere(pending)
    for name in pairs(pending.selector.from_uid and prosody.hosts or { [self.host] = true }) do
        local store = Stores.out_of_reach(name, self.settings)[1]
        if store then
            return store
        end
    end
end

-- Whether the request would find its erasure again. If it began a new one, that would erase a later owner of the name.
function Erasures:is_known(pending)
    local ok, job = Cluster.try(self.cluster.call, self.cluster, "GET", "/v1/jobs/" .. urlencode(pending.job))
    if not ok and job.status ~= 404 then
        error(job)
    end
    pending.began_ms = pending.began_ms or ok and math.tointeger(job.created_at) or nil
    return ok and (not pending.token_hash or pending.token_hash == self:token_hash(pending))
end

function Erasures:follow_job(name, pending)
    if now() < (self.next_request[name] or 0) then
        return
    end
    self.next_request[name] = now() + math.min((now() - pending.deleted_at) / 30, LONGEST_PAUSE)
    if pending.has_later_owner and not pending.selector.before and not self:is_known(pending) then
        return self:retry_later(name, pending, "is unknown to Lethe, or was begun with another token")
    end

    local erasure = self.cluster:call("POST", "/v1/erasures?resume=true", request_of(pending), SCAN_TIME)
    local elsewhere = self:store_elsewhere(pending)
    pending.job, pending.began_ms = erasure.id, pending.began_ms or math.tointeger(erasure.started_at)
    if erasure.state == "held" then
        return self:retry_later(name, pending, "had to leave messages that are under a legal hold")
    elseif erasure.state ~= "open" and erasure.state ~= "closed" then
        return self:retry_later(name, pending, "has the state " .. tostring(erasure.state))
    elseif elsewhere then
        return self:retry_later(name, pending, "does not reach " .. elsewhere)
    end

    if erasure.certificate then
        self:save_certificate(name, pending)
    end
    if erasure.state == "closed" then
        self:finish(name, pending)
    else
        self:log_once("info", name, pending.jid, erasure.summary)
    end
end

function Erasures:advance(name, pending, is_first_pass)
    if pending.job then
        self:follow_job(name, pending)
    elseif waits_to_begin(pending) then
        self:start_job(name, pending)
    elseif is_first_pass or os.time() >= pending.retry_at then
        self:start_next_job(name, pending)
    end
end

-- Calls an action with the name and the content of each pending file. One that fails does not stop the others.
function Erasures:for_each(action)
    local names = {}
    if lfs.attributes(self.folder, "mode") == "directory" then
        for file in lfs.dir(self.folder) do
            names[#names + 1] = file:match("^(.*)%.pending$")
        end
    end

    for _, name in ipairs(names) do
        local jid
        local ok, problem = Cluster.survive(function()
            local pending = read_pending(self:path(name, ".pending"))
            jid = pending.jid
            action(name, pending)
        end)
        if not ok then
            self:log_once("error", name, jid, tostring(problem))
        end
    end
end

-- Learns of the accounts that another process has deleted. It does not wait for Lethe.
function Erasures:announce_all()
    self:for_each(function(name, pending)
        self:announce(name, pending)
    end)
end

function Erasures:continue_in_background()
    local is_first_pass = true
    self.runner = async.runner(function()
        self:for_each(function(name, pending)
            self:advance(name, pending, is_first_pass)
        end)
        is_first_pass = false
    end)

    self:announce_all()
    module:add_timer(0, function()
        self:announce_all()
        if self.runner.state == "ready" then
            self.runner:run(true)
        end
        return POLL_INTERVAL
    end)
end

-- Without a file, a job is requested only once, and no certificate is saved.
function Erasures:start_without_file(pending, why)
    local ok, result = Cluster.try(self.request_job, self, pending)
    if ok then
        module:log("error",
            "Erasure of %s runs as the job %s, but Prosody cannot follow it or save its certificate: %s",
            pending.jid, result, tostring(why))
    else
        module:log("error", "Erasure of %s has NOT begun; use 'lethectl erase': %s; %s", pending.jid, tostring(why),
            tostring(result))
    end
end

function Erasures:selectors(username)
    local channel_type = self.settings.channel_type
    local archives = {
        channel_type = channel_type,
        channel_prefix = self.names:owner_prefix(username),
        forget_channels = true,
    }
    local sent = {
        channel_type = channel_type,
        channel_prefix = self.settings.prefix,
        from_uid = self.names.sender(username .. "@" .. self.host),
    }
    return { archives = archives, sent = self.settings.erases_everywhere and sent or nil }
end

-- jobs: the content of the pending files, by name. file_problems: for those that could not be written.
function Erasures:start_jobs(jobs, file_problems)
    for name, pending in pairs(jobs) do
        if file_problems[name] then
            self:start_without_file(pending, file_problems[name])
        else
            local ok, problem = Cluster.try(self.start_job, self, name, pending)
            if not ok then
                self:log_once("error", name, pending.jid, tostring(problem))
            end
        end
    end
end

-- Returns true when the erasure is recorded, even if Lethe cannot be reached now. Otherwise returns nil and a code.
function Erasures:begin(username)
    Stores.close_import()
    local jid = username .. "@" .. self.host
    for _, channel in ipairs(self:own_channels(username)) do
        local ok, problem = Cluster.try(self.floors.clear, self.floors, channel, true)
        if not ok then
            module:log("error", "Could not hide %s from the next owner of the name: %s", channel.id, tostring(problem))
        end
    end

    -- The files stay after the erasure, so their names do not have that of the person.
    lfs.mkdir(self.settings.erasures_folder) -- if that fails, so does writing the file
    lfs.mkdir(self.folder)
    local stem, jobs, file_problems = os.date("!%Y%m%dT%H%M%SZ-") .. random_digits(8), {}, {}
    for part, selector in pairs(self:selectors(username)) do
        local name = stem .. "-" .. part
        jobs[name] = { jid = jid, deleted_at = now(), selector = selector, salt = random_digits(32) }
        local ok, problem = Cluster.try(self.save, self, name, jobs[name])
        file_problems[name] = not ok and problem or nil
        self:announce(name, jobs[name])
    end
    local is_recorded = next(file_problems) == nil
    if is_recorded then
        module:log("info", "Erasure of %s has begun: %s", jid, self:path(stem, "-*"))
    end

    -- The server does not wait for Lethe. Prosody removes the rest of the account after this call, and by then someone
    -- else could have the name.
    if self.runner then
        async.runner():run(function()
            self:start_jobs(jobs, file_problems)
        end)
    else
        self:start_jobs(jobs, file_problems)
    end
    if not is_recorded then
        return nil, "file-error"
    end
    return true
end

return Erasures
