-- SPDX-License-Identifier: Apache-2.0
-- Erases deleted accounts, and saves the certificates.
--
-- An account needs two jobs of Lethe: "sent" erases the person's messages in all archives, and "archives" the person's
-- own archives. A job can wait for days for a node, and the process that deletes an account can be prosodyctl. So each
-- job is first written to a file, NAME.pending. The server works through these files, and replaces each by NAME.json
-- and NAME.json.salt. Every step is safe to repeat.
local async = require "util.async"
local hex = require "util.hex"
local json = require "util.json"
local lfs = require "lfs"
local now = require "util.time".now
local random = require "util.random"
local urlencode = require "util.http".urlencode

local Cluster = module:require "cluster"
local Deletions = module:require "deletions"

-- In seconds:
local POLL_INTERVAL = 2
local NEW_JOB_AFTER = 3600 -- after a job has ended without a certificate
local CLOCK_MARGIN = 60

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

-- The content of a pending file: { jid, deleted_at, selector, salt }, then also `job`, or `retry_at` for the next job.
local function read_pending(path)
    local file, err = io.open(path)
    if not file then
        Cluster.fail("file-error", err)
    end
    local pending = json.decode(file:read("a") or "")
    file:close()
    if type(pending) ~= "table" or type(pending.selector) ~= "table" or type(pending.deleted_at) ~= "number" then
        Cluster.fail("file-error", "the file is damaged")
    end
    return pending
end

local Erasures = {}
Erasures.__index = Erasures

function Erasures.new(settings, names)
    return setmetatable({
        settings = settings,
        names = names,
        cluster = Cluster.new(settings, true),
        folder = settings.erasures_folder .. "/" .. module.host,
        last_logged = {}, -- for each name, so that a lasting obstacle is logged once
    }, Erasures)
end

function Erasures:path(name, suffix)
    return self.folder .. "/" .. name .. suffix
end

function Erasures:save(name, pending)
    write_file(self:path(name, ".pending"), json.encode(pending))
end

-- jid: nil if the file cannot be read.
function Erasures:log_once(level, name, jid, text)
    if self.last_logged[name] ~= text then
        self.last_logged[name] = text
        module:log(level, "Erasure of %s is not complete: %s. Its file is %s", jid or "an account", text,
            self:path(name, ".pending"))
    end
end

local function record_deletion(pending)
    if pending.selector.from_uid then
        Deletions.record(pending.selector.from_uid, pending.deleted_at)
    end
end

function Erasures:request_job(pending)
    local request = { salt = pending.salt, erase = true, operator = "prosody", reason = "account deleted" }
    for member, value in pairs(pending.selector) do
        request[member] = value
    end
    if os.time() > pending.deleted_at + CLOCK_MARGIN then -- someone else may have this JID by now
        request.before = ("%d"):format(math.floor(pending.deleted_at + CLOCK_MARGIN) * 1000)
    end
    return self.cluster:call("POST", "/v1/messages:delete", request).id
end

function Erasures:start_job(name, pending)
    pending.job = self:request_job(pending)
    self:save(name, pending)
end

function Erasures:retry_later(name, pending, why)
    module:log("error", "Erasure of %s is NOT complete, and there is no certificate: the job %s %s. It is repeated " ..
        "every hour, and when Prosody starts. To give up, remove %s", pending.jid, pending.job, why,
        self:path(name, ".pending"))
    pending.job, pending.salt, pending.retry_at = nil, random_digits(32), os.time() + NEW_JOB_AFTER
    self:save(name, pending)
end

function Erasures:save_certificate(name, pending)
    local _, certificate = self.cluster:call("GET", "/v1/jobs/" .. urlencode(pending.job) .. "/certificate")
    write_file(self:path(name, ".json.salt"), pending.salt .. "\n")
    write_file(self:path(name, ".json"), certificate)
    local removed, err = os.remove(self:path(name, ".pending"))
    if not removed then
        Cluster.fail("file-error", err)
    end
    self.last_logged[name] = nil
    module:log("info", "Erasure of %s: saved the certificate %s", pending.jid, self:path(name, ".json"))
end

function Erasures:advance(name, pending, is_first_pass)
    if not pending.job then
        if is_first_pass or os.time() >= (pending.retry_at or 0) then
            self:start_job(name, pending)
        end
        return
    end
    local ok, job = Cluster.try(self.cluster.call, self.cluster, "GET", "/v1/jobs/" .. urlencode(pending.job))
    if not ok and job.status == 404 then
        self:retry_later(name, pending, "is unknown to Lethe")
    elseif not ok then
        error(job)
    elseif job.state == "held" then
        self:retry_later(name, pending, "had to leave messages that are under a legal hold")
    elseif job.state == "failed" or job.state == "cancelled" then
        self:retry_later(name, pending, "has the state " .. job.state)
    else
        self:save_certificate(name, pending) -- until it is ready, the problem says what the job waits for
    end
end

function Erasures:advance_all(is_first_pass)
    local names = {}
    if lfs.attributes(self.folder, "mode") == "directory" then
        for file in lfs.dir(self.folder) do
            names[#names + 1] = file:match("^(.*)%.pending$")
        end
    end
    for _, name in ipairs(names) do
        local jid
        local ok, problem = Cluster.try(function()
            local pending = read_pending(self:path(name, ".pending"))
            jid = pending.jid
            record_deletion(pending) -- another process may have deleted the account
            self:advance(name, pending, is_first_pass)
        end)
        if not ok then
            local waits_for_purge = problem.status == 409
            self:log_once(waits_for_purge and "info" or "error", name, jid, tostring(problem))
        end
    end
end

function Erasures:continue_in_background()
    local is_first_pass = true
    local runner = async.runner(function()
        self:advance_all(is_first_pass)
        is_first_pass = false
    end)
    module:add_timer(0, function()
        if runner.state == "ready" then
            runner:run(true)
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

-- Returns true when the erasure is recorded, even if Lethe cannot be reached now. Otherwise returns nil and a code.
function Erasures:begin(username)
    local jid, channel_type = username .. "@" .. module.host, self.settings.channel_type
    local selectors = {
        archives = {
            channel_type = channel_type,
            channel_prefix = self.names:owner_prefix(username),
            forget_channels = true,
        },
    }
    if self.settings.erases_everywhere then
        selectors.sent = {
            channel_type = channel_type,
            channel_prefix = self.settings.prefix,
            from_uid = self.names.sender(jid),
        }
    end
    lfs.mkdir(self.settings.erasures_folder) -- if that fails, so does writing the file
    lfs.mkdir(self.folder)

    -- The files stay after the erasure, so their names do not have that of the person.
    local stem, jobs, file_problems = os.date("!%Y%m%dT%H%M%SZ-") .. random_digits(8), {}, {}
    for part, selector in pairs(selectors) do
        local name = stem .. "-" .. part
        jobs[name] = { jid = jid, deleted_at = now(), selector = selector, salt = random_digits(32) }
        record_deletion(jobs[name])
        local ok, problem = Cluster.try(self.save, self, name, jobs[name])
        file_problems[name] = not ok and problem or nil
    end
    local is_recorded = next(file_problems) == nil
    if is_recorded then
        module:log("info", "Erasure of %s has begun: %s", jid, self:path(stem, "-*"))
    end
    for name, pending in pairs(jobs) do
        if file_problems[name] then
            self:start_without_file(pending, file_problems[name])
        else
            local ok, problem = Cluster.try(self.start_job, self, name, pending)
            if not ok then
                self:log_once("error", name, jid, tostring(problem))
            end
        end
    end
    if not is_recorded then
        return nil, "file-error"
    end
    return true
end

return Erasures
