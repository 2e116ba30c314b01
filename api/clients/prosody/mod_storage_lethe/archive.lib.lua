-- SPDX-License-Identifier: Apache-2.0
-- Prosody's interface for a store of the type "archive". Its methods return nil and a code if they fail.
local array = require "util.array" -- an empty one is a list in JSON too
local async = require "util.async"
local new_id = require "util.id".medium
local timers = require "util.timer"
local urlencode = require "util.http".urlencode

local Authors = module:require "authors"
local Deletions = module:require "deletions"
local Items = module:require "items"

local MAX_PAGE = 1000
local SEQS_PER_READ = 200
local SEQS_PER_DELETE = 10000
local CLOCK_MARGIN = 60 -- seconds by which Prosody's clock may be ahead of the cluster's
local IS_NO_FAULT = { ["item-not-found"] = true, ["quota-limit"] = true, ["author-deleted"] = true }

local function milliseconds(seconds)
    return math.max(math.floor(seconds * 1000), 1)
end

local function has_filter(query)
    return query.with or query.start or query["end"] or query.key or query.ids
end

local function iterate(list)
    local at = 0
    return function()
        at = at + 1
        return list[at]
    end
end

local Archive = {}
Archive.__index = Archive

-- item_limit: the most items in one archive, or nil.
function Archive.new(store, cluster, names, indexes, item_limit)
    local caps = { total = true, truncate = true, full_id_range = true, ids = true, wildcard_delete = true }
    caps.quota = item_limit
    return setmetatable({ store = store, cluster = cluster, names = names, indexes = indexes, caps = caps, turns = {} },
        Archive)
end

-- Prosody's modules log some errors only for debugging, and ignore others.
function Archive:report(method, problem)
    if problem.code == "held" then
        module:log("error", "A legal hold in Lethe has prevented '%s' in the store %s: %s", method,
            self.store, problem.detail)
    elseif not IS_NO_FAULT[problem.code] then
        module:log("error", "Could not complete '%s' in the store %s: %s", method, self.store, tostring(problem))
    end
end

-- Defines a method of Prosody's interface. The action gets the owner's channel, and can raise problems.
local function define(method, action)
    Archive[method] = function(self, owner, ...)
        local results = table.pack(self.cluster.try(action, self, self.names:channel(owner, self.store), ...))
        if not results[1] then
            self:report(method, results[2])
            return nil, results[2].code
        end
        return table.unpack(results, 2, results.n)
    end
end

---- Reading -----------------------------------------------------------------------------------------------------------

function Archive:count(channel)
    return math.tointeger(self.cluster:call("GET", channel.path).message_count)
end

-- Returns the items with these seqs that exist, in the same order.
function Archive:read(channel, seqs)
    local first_page = channel.path .. "/messages?seqs=" .. table.concat(seqs, ",")
    local by_seq, path = {}, first_page
    while path do
        local page = self.cluster:call("GET", path)
        for _, message in ipairs(page.messages) do
            by_seq[message.message_seq] = Items.from_message(message)
        end
        path = page.more and first_page .. "&cursor=" .. urlencode(page.next_cursor)
    end
    local items = {}
    for _, seq in ipairs(seqs) do
        items[#items + 1] = by_seq[seq]
    end
    return items
end

-- Returns an iterator over the items of at most `limit` seqs. It reads the first ones now, and the others as needed.
function Archive:read_lazily(channel, next_seq, limit)
    local remaining = limit or math.huge
    local function read_more()
        local items = {}
        repeat
            local seqs = {}
            for _ = 1, math.min(remaining, SEQS_PER_READ) do
                seqs[#seqs + 1] = next_seq()
            end
            items = #seqs > 0 and self:read(channel, seqs) or items
        until #seqs == 0 or #items > 0 -- they may have been deleted meanwhile
        remaining = remaining - #items
        return iterate(items)
    end
    local next_item = read_more()
    return function()
        local item = next_item()
        if not item then
            next_item = read_more()
            item = next_item()
        end
        return item
    end
end

-- Returns the items with these keys that exist, in the order of the archive.
function Archive:look_up(channel, keys)
    local missing, items = {}, {}
    local function search(seq_of)
        local seqs, is_listed = {}, {}
        for key in pairs(missing) do
            local seq = seq_of(key)
            if seq and not is_listed[seq] then
                seqs[#seqs + 1], is_listed[seq] = seq, true
            end
        end
        for item in self:read_lazily(channel, iterate(seqs)) do
            if missing[item.key] then
                items[#items + 1], missing[item.key] = item, nil
            end
        end
    end
    for _, key in ipairs(keys) do
        missing[key] = true
    end
    search(Items.seq_in)
    if next(missing) then
        local index = self.indexes:get(channel)
        search(function(key)
            return index.seq_of[key]
        end)
    end
    table.sort(items, function(a, b)
        return a.seq < b.seq
    end)
    return items
end

function Archive:item(channel, key)
    return self:look_up(channel, { key })[1] or self.cluster.fail("item-not-found", "no item has this key")
end

-- Replaces the keys in a query by seqs. Returns a filter for an index.
function Archive:filter_of(channel, query)
    local filter = { with = query.with, start = query.start, ["end"] = query["end"] }
    filter.after_seq = query.after and self:item(channel, query.after).seq
    filter.before_seq = query.before and self:item(channel, query.before).seq
    if query.key or query.ids then
        filter.seqs = {}
        for _, item in ipairs(self:look_up(channel, query.ids or { query.key })) do
            if item.key == (query.key or item.key) then
                table.insert(filter.seqs, item.seq)
            end
        end
    end
    return filter
end

-- Tries to answer a query from one page, without an index. Returns an iterator over the items, or nil.
function Archive:read_page(channel, filter, limit, is_reverse)
    local size = limit or MAX_PAGE
    if limit and has_filter(filter) then
        size = 2 * limit
    end
    local path = ("%s/messages?limit=%d&order=%s&after_seq=%d")
        :format(channel.path, math.min(size, MAX_PAGE), is_reverse and "desc" or "asc", filter.after_seq or 0)
    if filter.before_seq then
        path = path .. "&before_seq=" .. filter.before_seq
    end
    if filter.start then
        path = path .. "&since=" .. milliseconds(math.min(filter.start, os.time()) - CLOCK_MARGIN)
    end
    local page, items = self.cluster:call("GET", path), {}
    for _, message in ipairs(page.messages) do
        local item = Items.from_message(message)
        local matches = item and item.with == (filter.with or item.with) and Items.is_in_period(item.when, filter)
        if matches and #items ~= limit then
            items[#items + 1] = item
        end
    end
    return (#items == limit or not page.more) and iterate(items) or nil
end

-- Returns an iterator over the items of a query, and their total if the query asks for it.
function Archive:select(channel, query)
    local limit = query.limit and math.max(math.floor(query.limit), 0)
    local filter = self:filter_of(channel, query)
    local is_range_empty = (filter.before_seq or math.huge) <= (filter.after_seq or 0) + 1
    local prefers_index = has_filter(query) and (query.total or self.indexes:has(channel))
    if not prefers_index then
        local next_item
        if limit == 0 or is_range_empty then
            next_item = iterate({})
        elseif not filter.seqs then
            next_item = self:read_page(channel, filter, limit, query.reverse)
        end
        if next_item then
            return next_item, query.total and self:count(channel) or nil
        end
    end
    local index = self.indexes:get(channel)
    local total = query.total and index:count(filter) or nil
    return self:read_lazily(channel, index:select(filter, query.reverse), limit), total
end

-- The iterator raises an error if Lethe fails after the first 200 items.
define("find", function(self, channel, query)
    local next_item, total = self:select(channel, query or {})
    return function()
        for item in next_item do
            local value, err = Items.value(item)
            if value ~= nil then
                return item.key, value, item.when, item.with
            end
            module:log("error", "Skipping the message %d of %s, which is not valid: %s", item.seq, channel.id, err)
        end
    end, total
end)

define("get", function(self, channel, key)
    local item = self:item(channel, key)
    local value, err = Items.value(item)
    if value == nil then
        self.cluster.fail("bad-item", ("the message %d of %s is not valid: %s"):format(item.seq, channel.id, err))
    end
    return value, item.when, item.with
end)

define("summary", function(self, channel, query)
    local filter, index = self:filter_of(channel, query or {}), self.indexes:get(channel)
    local counts, earliest, latest = {}, {}, {}
    for with in pairs(filter.with and { [filter.with] = true } or index.seqs_with) do
        filter.with = with
        for seq in index:select(filter) do
            local when = index.time_of[seq]
            counts[with] = (counts[with] or 0) + 1
            earliest[with], latest[with] = math.min(earliest[with] or when, when), math.max(latest[with] or when, when)
        end
    end
    return { counts = counts, earliest = earliest, latest = latest }
end)

-- Returns the days that have items, as YYYY-MM-DD in ascending order.
define("dates", function(self, channel)
    local is_listed, dates = {}, {}
    for _, when in pairs(self.indexes:get(channel).time_of) do
        local day = math.floor(when / 86400)
        if not is_listed[day] then
            is_listed[day], dates[#dates + 1] = true, os.date("!%Y-%m-%d", day * 86400)
        end
    end
    table.sort(dates)
    return dates
end)

-- Returns an iterator over the owners that have items. Raises an error if Lethe fails, as the SQL module does.
function Archive:users()
    local owners = {}
    for _, channel in ipairs(self.names:list(self.cluster, self.store)) do
        local owner = channel.owner
        if not owner then
            local item = self:select(channel, { limit = 1 })()
            owner = item and item.payload.owner
        end
        owners[#owners + 1] = owner ~= "" and owner or nil
    end
    return iterate(owners)
end

---- Deleting ----------------------------------------------------------------------------------------------------------

function Archive:delete_messages(channel, selection)
    selection.operator = "prosody"
    return math.tointeger(self.cluster:call("POST", channel.path .. "/deletes", selection).deleted_count)
end

-- Returns how many items were deleted.
function Archive:delete_from(channel, query)
    if not has_filter(query) and not query.after and not query.before and not query.truncate then
        -- The range makes the request safe to repeat. `keep` says that it means all, also what is gone already,
        -- so that no undo brings that back.
        local state = self.cluster:call("GET", channel.path)
        local ranges = array()
        if state.message_count > 0 then
            ranges[1] = { start_seq = math.tointeger(state.first_seq), end_seq = math.tointeger(state.last_seq) }
        end
        return self:delete_messages(channel, { keep = 0, ranges = ranges })
    end
    local filter, seqs, kept = self:filter_of(channel, query), {}, 0
    for seq in self.indexes:get(channel):select(filter, not query.reverse) do
        if kept < (query.truncate or 0) then
            kept = kept + 1
        else
            seqs[#seqs + 1] = seq
        end
    end
    for first = 1, #seqs, SEQS_PER_DELETE do
        self:delete_messages(channel, { seqs = table.move(seqs, first, first + SEQS_PER_DELETE - 1, 1, {}) })
    end
    return #seqs
end

-- Prosody's daily expiry. It uses the timestamps of Lethe, so it reads no messages.
function Archive:expire(channel, query)
    return self:delete_messages(channel, { before = ("%d"):format(milliseconds(query["end"]) + 1), reason = "expiry" })
end

-- Deletes from the archives of all owners. It continues after one that is held, and then fails.
function Archive:delete_from_all(query)
    local is_expiry = next(query) == "end" and next(query, "end") == nil
    local deleted, held = 0, 0
    for _, channel in ipairs(self.names:list(self.cluster, self.store)) do
        local ok, result = self.cluster.try(is_expiry and self.expire or self.delete_from, self, channel, query)
        if ok then
            deleted = deleted + result
        elseif result.code == "held" then
            held = held + 1
        else
            error(result)
        end
        self.cluster.yield()
    end
    if held > 0 then
        self.cluster.fail("held", ("held archives: %d; items deleted from the others: %d"):format(held, deleted))
    end
    return deleted
end

-- owner: true for all owners.
function Archive:delete(owner, query)
    local ok, result
    if owner == true then
        ok, result = self.cluster.try(self.delete_from_all, self, query or {})
    else
        ok, result = self.cluster.try(self.delete_from, self, self.names:channel(owner, self.store), query or {})
    end
    if not ok then
        self:report("delete", result)
        return nil, result.code
    end
    return result
end

---- Writing -----------------------------------------------------------------------------------------------------------

-- Runs an action after those of the same channel that suspended sessions have begun. A room sends a message when it has
-- stored it, so its occupants and its archive get the same order.
function Archive:in_turn(channel, action)
    if not self.cluster.can_suspend() then
        return action()
    end
    local waiting = self.turns[channel.id]
    if waiting then
        local wait, done = async.waiter()
        table.insert(waiting, done)
        wait()
    else
        waiting = {}
        self.turns[channel.id] = waiting
    end
    local ok, result = pcall(action)
    local wake_next = table.remove(waiting, 1)
    if wake_next then
        timers.add_task(0, function()
            wake_next()
        end)
    else
        self.turns[channel.id] = nil
    end
    return ok and result or error(result, 0)
end

-- An old item gets its own time as the timestamp, so that it expires in time. Returns the seq.
--
-- If the author is deleted meanwhile, the remaining attempts have no text. They continue, because a slow node may still
-- have an earlier one: Lethe refuses that when it knows the client_msg_no.
function Archive:send(channel, message, when, mark)
    local function current_message()
        if Deletions.covers(mark) then
            message.payload = "deleted"
        end
        return message
    end
    local function send()
        return self.cluster:call("POST", channel.path .. "/messages", current_message).message_seq
    end
    message.timestamp = when < os.time() - CLOCK_MARGIN and milliseconds(when) or nil
    local ok, result = self.cluster.try(send)
    if not ok and result.code == "timestamp_too_early" then
        message.timestamp = math.tointeger(self.cluster:call("GET", channel.path).last_timestamp)
        return send()
    end
    return ok and result or error(result)
end

-- Like send, but leaves nothing of an author who is deleted before it returns.
function Archive:send_unless_deleted(channel, message, when, mark)
    if not Deletions.covers(mark) then
        local ok, result = self.cluster.try(self.send, self, channel, message, when, mark)
        if not Deletions.covers(mark) then
            return ok and result or error(result)
        end
        -- An attempt may have arrived after the erasure. A later owner of the name still waits for a turn.
        self.cluster:call("POST", "/v1/messages:delete", {
            channel_type = channel.type,
            channel_id = channel.id,
            from_uid = message.from_uid,
            erase = true,
            operator = "prosody",
            reason = "account deleted",
        })
    end
    self.cluster.fail("author-deleted", "the account of the author was deleted")
end

define("append", function(self, channel, key, value, when, with)
    when = when or os.time()
    local mark = Deletions.mark_of(value)
    local message = {
        from_uid = mark and mark.sender or self.names.sender(Authors.of(value, Authors.occupant) or module.host),
        client_msg_no = new_id(),
        payload = Items.payload(channel, key, value, when, with),
    }
    return self:in_turn(channel, function()
        local replaced = key and self:look_up(channel, { key })[1]
        if replaced then
            self:delete_messages(channel, { seqs = { replaced.seq } })
        end
        if self.caps.quota and self:count(channel) >= self.caps.quota then
            self.cluster.fail("quota-limit", "the archive is full")
        end
        local seq = self:send_unless_deleted(channel, message, when, mark)
        return key or Items.generated_key(seq, message.client_msg_no)
    end)
end)

-- A moderator's retraction replaces a message in this way, so the old value is erased from the files at once.
define("set", function(self, channel, key, value, when, with)
    local item = self:item(channel, key)
    if value == nil then
        value = Items.value(item)
    end
    self.cluster:call("PUT", ("%s/messages/%d"):format(channel.path, item.seq), {
        payload = Items.payload(channel, item.payload.key, value, when or item.when, with or item.with),
        expected_version = item.version,
        erase = true,
        operator = "prosody",
    })
    return true
end)

return Archive
