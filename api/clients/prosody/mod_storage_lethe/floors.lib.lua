-- SPDX-License-Identifier: Apache-2.0
-- Makes the deletes of Prosody final, whatever Lethe answers. Prosody's modules do not expect a delete to fail: when a
-- room has ended, they give its name to the next person. But Lethe can be down, or a legal hold can forbid the delete.
--
-- So a delete is first saved in Prosody's own storage, and every read obeys it from then on. The server then repeats it
-- until Lethe has done it. An archive has a *record* for that time:
--
--   channel      { type, id }
--   requests     deletes whose messages are not known yet, the oldest first. They are *resolved* into the next two
--                members before any read or write. So none of them covers a message that was stored after it.
--   floor        all seqs up to this one are deleted
--   changes      for a later seq, as a string: "deleted", or a payload that replaces its own
--   is_erased    the erasure of an account deletes the messages up to the floor, so that its certificate counts them
--   ended        the floor at which a room or an account has last ended
--   stamp        new with each update
--
-- Then only { ended, done_at, stamp } stays, which has no name. A restore of Lethe can bring these messages back, and
-- the next owner of the name must not read them.
--
-- The daily expiry of a store has a record too, until it has reached each archive: { store, expired_until, stamp }.
local async = require "util.async"
local new_id = require "util.id".medium
local sha256 = require "util.hashes".sha256

local Items = module:require "items"
local Sends = module:require "sends"
local View = module:require "view"

local SEQS_PER_DELETE = 10000
local KEEP_ENDED = 90 * 86400 -- seconds; longer than backups are usually kept
local QUERY_MEMBERS = { "with", "start", "end", "key", "ids", "after", "before", "truncate", "reverse" }

-- The pause between two attempts doubles. In seconds:
local FIRST_PAUSE = 1
local MAX_PAUSE_AFTER_FAILURE = 10
local MAX_PAUSE = 3600 -- while Lethe works, but the record must stay

-- Prosody removes all data under the name of a deleted user, so a key begins with a character that no name has.
local function key_of(id)
    return "@" .. sha256(id, true):sub(1, 32)
end

local function key_of_channel(channel)
    return key_of(("%d/%s"):format(channel.type, channel.id))
end

local function copy(value)
    if type(value) ~= "table" then
        return value
    end
    local new = {}
    for name, member in pairs(value) do
        new[name] = copy(member)
    end
    return new
end

local function floor_of(record)
    return record and math.max(record.floor, record.ended or 0) or 0
end

local function raise_floor(record, seq)
    if seq <= record.floor then
        return
    end

    record.floor, record.is_erased = seq, nil
    for changed in pairs(record.changes) do
        if tonumber(changed) <= seq then
            record.changes[changed] = nil
        end
    end
end

local Floors = {}
Floors.__index = Floors

-- storage: a store of the type "keyval". memory: a table that outlives a reload of the module.
function Floors.new(cluster, names, indexes, storage, memory)
    memory.unsaved = memory.unsaved or {} -- the records that the storage has refused
    memory.expired_until = memory.expired_until or {} -- for each store with a record
    return setmetatable({ cluster = cluster, names = names, indexes = indexes, storage = storage, memory = memory },
        Floors)
end

---- Records -----------------------------------------------------------------------------------------------------------

-- Each use reads the record again, because prosodyctl can delete an account while the server runs.
function Floors:read(key)
    local record, err = copy(self.memory.unsaved[key]), nil
    if not record then
        record, err = self.storage:get(key)
    end
    if err then
        self.cluster.fail("floor-error", ("cannot read %s of Prosody's store lethe_floors: %s"):format(key, err))
    end

    if record then
        record.requests, record.floor, record.changes = record.requests or {}, record.floor or 0, record.changes or {}
    end
    return record or nil
end

function Floors:write(key, record)
    if record then
        record.stamp = new_id()
    end
    local is_saved, err = self.storage:set(key, record)
    if not is_saved and record and not self.memory.unsaved[key] then
        module:log("error", "Could not write to the store lethe_floors: %s. If Prosody stops before Lethe has done " ..
            "this delete, its messages return", err)
    end
    self.memory.unsaved[key] = not is_saved and copy(record) or nil
end

-- Calls `change` with the record of a channel, and saves it. It does not suspend, so no other update comes between.
function Floors:update(channel, change)
    local key = key_of_channel(channel)
    local record = self:read(key) or { requests = {}, floor = 0, changes = {} }
    record.channel, record.done_at = { type = channel.type, id = channel.id }, nil
    change(record)
    self:write(key, record)
    self:schedule(key)
end

-- Call this when Lethe has done what a record says. Returns false if the record has changed since it was read.
function Floors:finish(key, record)
    local current = self:read(key)
    if current and current.stamp ~= record.stamp then
        return false
    end
    self:write(key, record.ended and { ended = record.ended, done_at = os.time() })
    return true
end

---- Deleting, without a request to Lethe ------------------------------------------------------------------------------

function Floors:add_request(channel, request)
    request.id = new_id()
    self:update(channel, function(record)
        table.insert(record.requests, request)
    end)
end

-- Deletes all items, also those that are still on their way. is_erased: see above.
function Floors:clear(channel, is_erased)
    local sends = Sends.cancel(function(send)
        return send.path == channel.path
    end)
    self:add_request(channel, { is_clear = true, is_erased = is_erased, sends = sends })
end

-- Deletes the items of a query of Prosody.
function Floors:delete(channel, query)
    local saved = {}
    for _, member in ipairs(QUERY_MEMBERS) do
        saved[member] = copy(query[member]) or nil
    end
    saved.reverse = saved.truncate and saved.reverse

    if next(saved) == nil then
        self:clear(channel)
    else
        self:add_request(channel, { query = saved })
    end
end

function Floors:delete_up_to(channel, seq)
    self:update(channel, function(record)
        raise_floor(record, seq)
    end)
end

-- change: View.DELETED or a payload.
function Floors:change(channel, seq, change)
    self:update(channel, function(record)
        local name = ("%d"):format(seq)
        if seq > record.floor and record.changes[name] ~= View.DELETED then
            record.changes[name] = change
        end
    end)
end

---- Resolving ---------------------------------------------------------------------------------------------------------

local function last_expired_seq(view, time)
    local message = view:last_message_until(time)
    return message and math.tointeger(message.message_seq) or 0
end

-- Returns a floor, and a list of later seqs.
local function seqs_of_query(view, query)
    local ok, filter = view.cluster.try(view.filter_of, view, query, view.exact_bound)
    if not ok and filter.code == "item-not-found" then
        return 0, {} -- as in SQL, a delete from an unknown key deletes nothing
    elseif not ok then
        error(filter)
    end

    local index, is_deleted, kept = view:index(), {}, 0
    for seq in index:select(view:above_floor(filter), not query.reverse) do
        if kept < (query.truncate or 0) then
            kept = kept + 1
        else
            is_deleted[seq] = true
        end
    end

    -- A full archive loses its oldest items again and again. A floor keeps its record small during a long hold.
    local floor, seqs = 0, {}
    for seq in index:select(view:above_floor({})) do
        if not is_deleted[seq] or not query.truncate then
            break
        end
        floor, is_deleted[seq] = seq, nil
    end
    for seq in pairs(is_deleted) do
        seqs[#seqs + 1] = seq
    end
    return floor, seqs
end

-- Returns a floor, and a list of later seqs.
function Floors:seqs_of(view, request)
    if request.is_clear then
        Sends.settle(self.cluster, request.sends or {})
        return math.tointeger(view:state().last_seq), {}
    elseif request.expired_until then
        return last_expired_seq(view, request.expired_until), {}
    end
    return seqs_of_query(view, request.query)
end

function Floors:view_of(channel, record)
    return View.new(self.cluster, self.indexes, channel, floor_of(record), record and record.changes or {})
end

-- Returns the record of a channel when it has no more requests, or nil if there is none.
function Floors:resolve(channel)
    local key = key_of_channel(channel)
    local record = self:read(key)
    while record and record.requests[1] do
        local request = record.requests[1]
        local floor, seqs = self:seqs_of(self:view_of(channel, record), request)

        -- Another session may have been faster, and stored a message since. Only the first answer is right.
        record = self:read(key)
        if record and record.requests[1] and record.requests[1].id == request.id then
            table.remove(record.requests, 1)
            raise_floor(record, floor)
            record.ended = request.is_clear and floor > 0 and floor or record.ended
            record.is_erased = request.is_erased or record.is_erased
            for _, seq in ipairs(seqs) do
                record.changes[("%d"):format(seq)] = seq > record.floor and View.DELETED or nil
            end
            self:write(key, record)
        end
    end

    if record and not record.done_at then
        self:schedule(key) -- another process may have written it
    end
    return record
end

-- Returns a view that obeys all deletes so far.
function Floors:view(channel, store)
    local expired_until = self.memory.expired_until[store]
    local expired = expired_until and last_expired_seq(self:view_of(channel), expired_until)
    local view = self:view_of(channel, self:resolve(channel))
    view.floor = math.max(view.floor, expired or 0)
    return view
end

-- Call this before a message is stored. Returns the floor, for `note_write`.
function Floors:prepare_write(channel)
    return floor_of(self:resolve(channel))
end

-- A cluster never uses a seq twice. So a new message below the floor shows that the floor is of another cluster.
function Floors:note_write(channel, floor, seq)
    if seq <= floor then
        self:update(channel, function(record)
            record.floor, record.ended, record.changes = 0, nil, {}
        end)
    end
end

---- Deleting in Lethe -------------------------------------------------------------------------------------------------

function Floors:delete_in_lethe(channel, selection)
    selection.operator = "prosody"
    return math.tointeger(self.cluster:call("POST", channel.path .. "/deletes", selection).deleted_count)
end

-- A moderator's retraction replaces a message in this way, so the old payload is erased from the files at once.
function Floors:replace_in_lethe(channel, seq, version, payload)
    self.cluster:call("PUT", ("%s/messages/%d"):format(channel.path, seq),
        { payload = payload, expected_version = version, erase = true, operator = "prosody" })
end

-- Returns the number of deleted messages.
function Floors:apply_changes(view)
    local seqs, deleted = {}, 0
    for name, change in pairs(view.changes) do
        local seq = tonumber(name)
        if change == View.DELETED then
            seqs[#seqs + 1] = seq
        else
            local message = view:messages({ seq })[seq]
            if message then
                self:replace_in_lethe(view.channel, seq, math.tointeger(message.version or 1), change)
            end
        end
    end

    for first = 1, #seqs, SEQS_PER_DELETE do
        local part = table.move(seqs, first, first + SEQS_PER_DELETE - 1, 1, {})
        deleted = deleted + self:delete_in_lethe(view.channel, { seqs = part, clamp = true })
    end
    return deleted
end

-- Has Lethe do what the record of a channel says, and removes the record. Returns the number of deleted messages.
function Floors:carry_out(channel)
    local record, deleted = self:resolve(channel), 0
    while record and not record.done_at do
        local view = self:view_of(channel, record)
        local state = view:state()
        if state.held and (record.floor > 0 or next(record.changes)) then
            self.cluster.fail("held", "a legal hold covers the channel")
        end
        deleted = deleted + self:apply_changes(view)

        if record.is_erased then
            if state.message_count > 0 and state.first_seq <= record.floor then
                self.cluster.fail("waiting", "the erasure of the account has not ended")
            end
        elseif state.last_seq < record.floor then
            self.cluster.fail("waiting", "Lethe does not know these messages; a restore may bring them back")
        elseif record.floor > 0 then
            deleted = deleted + self:delete_in_lethe(channel, { start_seq = 1, end_seq = record.floor })
        end
        record = not self:finish(key_of_channel(channel), record) and self:resolve(channel) or nil
    end
    return deleted
end

-- Deletes by the timestamps of Lethe, so it reads no messages. An archive that refuses gets a record of its own.
-- Returns the number of deleted messages, and of such archives.
function Floors:expire_archives(key, record)
    local selection = { before = ("%d"):format(Items.timestamp(record.expired_until) + 1), reason = "expiry" }
    local deleted, refused = 0, 0
    for _, channel in ipairs(self.names:list(self.cluster, record.store)) do
        local ok, result = self.cluster.try(self.delete_in_lethe, self, channel, selection)
        if ok then
            deleted = deleted + result
        elseif result.code == "unavailable" then
            error(result)
        elseif result.code ~= "held" or last_expired_seq(self:view_of(channel), record.expired_until) > 0 then
            self:add_request(channel, { expired_until = record.expired_until })
            refused = refused + 1
        end
        self.cluster.yield()
    end

    if self:finish(key, record) then
        self.memory.expired_until[record.store] = nil
    end
    return deleted, refused
end

-- Prosody's daily expiry: deletes the items of all archives up to a time. Returns like `expire_archives`. If it raises
-- a problem, the items are hidden all the same, and the server tries again.
function Floors:expire(store, time)
    if time < Items.EARLIEST_TIME then
        return 0, 0
    end
    local key = key_of(self.names.host_prefix .. store)
    local record = { store = store, expired_until = math.max(time, self.memory.expired_until[store] or time) }
    self.memory.expired_until[store] = record.expired_until
    self:write(key, record)

    local ok, deleted, refused = self.cluster.try(self.expire_archives, self, key, record)
    if not ok then
        self:schedule(key)
        error(deleted)
    end
    return deleted, refused
end

---- Repeating in the background ---------------------------------------------------------------------------------------

function Floors:attempt(key)
    local record = self:read(key)
    if record and record.store then
        self:expire_archives(key, record)
    elseif record and not record.done_at then
        self:carry_out(self.names.channel_of(record.channel.type, record.channel.id))
    end
end

function Floors:log_delay(key, problem)
    local ok, record = self.cluster.survive(self.read, self, key)
    local subject = ok and record and (record.store or record.channel and record.channel.id) or key
    if problem.code == "held" then
        module:log("warn", "A legal hold in Lethe keeps what Prosody has deleted from %s. No user can read it, and " ..
            "it is deleted after the hold", subject)
    elseif problem.code ~= "waiting" then
        module:log("error", "Lethe has not yet deleted from %s: %s. No user can read the messages, and the delete " ..
            "is repeated", subject, tostring(problem))
    end
end

function Floors:work_on(key)
    local retry = self.retries[key]
    local ok, problem = self.cluster.survive(self.attempt, self, key)
    if ok then
        self.retries[key] = nil
        return
    end

    if retry.code ~= problem.code then
        self:log_delay(key, problem)
        retry.code, retry.pause = problem.code, FIRST_PAUSE
    end
    local must_wait = problem.code == "held" or problem.code == "waiting"
    module:add_timer(retry.pause, function()
        self:enqueue(key)
    end)
    retry.pause = math.min(2 * retry.pause, must_wait and MAX_PAUSE or MAX_PAUSE_AFTER_FAILURE)
end

-- One record at a time, in the order in which they became due.
function Floors:work_on_queue()
    while self.due[1] do
        local keys = self.due
        self.due = {}
        for _, key in ipairs(keys) do
            self:work_on(key)
            self.cluster.yield()
        end
    end
end

function Floors:enqueue(key)
    table.insert(self.due, key)
    if #self.due == 1 then
        module:add_timer(0, function()
            self.runner:run(true)
        end)
    end
end

-- Only the server works in the background. After a reload, stores that are open still have the old object.
function Floors:schedule(key)
    local worker = self.memory.worker
    if worker and not worker.retries[key] then
        worker.retries[key] = {}
        worker:enqueue(key)
    end
end

-- Reads the records that an earlier process has left. Returns the keys of those that wait for Lethe.
function Floors:load()
    local keys, next_key, state, first = {}, self.storage:users()
    for key in next_key or View.iterate({}), state, first do
        keys[#keys + 1] = key
    end
    for key in pairs(self.memory.unsaved) do
        keys[#keys + 1] = key
    end

    local unfinished = {}
    for _, key in ipairs(keys) do
        local record = self.storage:get(key) or {} -- one that is damaged stops only its own archive
        if record.store then
            self.memory.expired_until[record.store] = record.expired_until
        end
        if not record.done_at or self.memory.unsaved[key] then
            unfinished[#unfinished + 1] = key
        elseif record.done_at < os.time() - KEEP_ENDED then
            self:write(key, nil)
        end
    end
    return unfinished
end

function Floors:continue_in_background()
    self.retries, self.due, self.memory.worker = {}, {}, self
    self.runner = async.runner(function()
        self:work_on_queue()
    end)
    for _, key in ipairs(self:load()) do
        self:schedule(key)
    end
end

return Floors
