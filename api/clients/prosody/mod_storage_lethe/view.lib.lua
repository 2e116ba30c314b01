-- SPDX-License-Identifier: Apache-2.0
-- What Prosody sees of one archive: the messages of its channel, without those that Prosody has deleted and Lethe still
-- has. All reads go through a view, and a view serves one call. Its functions raise problems.
--
-- A *filter* selects items: { with, start, end, seqs (ascending), after_seq, before_seq }, all optional.
local urlencode = require "util.http".urlencode

local Deletions = module:require "deletions"
local Items = module:require "items"

local MAX_PAGE = 1000
local FIRST_SEARCH_PAGE = 100
local SEQS_PER_READ = 200
local MAX_WASTED_READS = 1000 -- messages that a query may read and not return; beyond that, an index pays
local CLOCK_MARGIN = 60 -- seconds by which the times of Prosody may be out of order

local function iterate(list)
    local at = 0
    return function()
        at = at + 1
        return list[at]
    end
end

local function matches(item, filter)
    local is_in_range = item.seq > (filter.after_seq or 0) and item.seq < (filter.before_seq or math.huge)
    return is_in_range and item.with == (filter.with or item.with) and Items.is_in_period(item.when, filter)
end

local function without_cursors(filter)
    return { with = filter.with, start = filter.start, ["end"] = filter["end"], seqs = filter.seqs }
end

local View = { iterate = iterate, DELETED = "deleted" }
View.__index = View

-- floor: all seqs up to this one are deleted. changes: for a later seq, as a string, DELETED or a new payload.
function View.new(cluster, indexes, channel, floor, changes)
    return setmetatable({ cluster = cluster, indexes = indexes, channel = channel, floor = floor, changes = changes },
        View)
end

---- Messages, as Lethe has them ---------------------------------------------------------------------------------------

function View:state()
    return self.cluster:call("GET", self.channel.path)
end

function View:page(parameters)
    local page = self.cluster:call("GET", self.channel.path .. "/messages?" .. parameters)
    self.last_page = page
    return page
end

-- Returns the messages with these seqs that exist, by seq.
function View:messages(seqs)
    local first_page = "seqs=" .. table.concat(seqs, ",")
    local by_seq, parameters = {}, first_page
    while parameters do
        local page = self:page(parameters)
        for _, message in ipairs(page.messages) do
            by_seq[message.message_seq] = message
        end
        parameters = page.more and first_page .. "&cursor=" .. urlencode(page.next_cursor)
    end
    return by_seq
end

-- Returns the last message whose timestamp is not after this time in seconds, or nil.
function View:last_message_until(time)
    if time < Items.EARLIEST_TIME then
        return nil
    end
    return self:page("order=desc&limit=1&until=" .. Items.timestamp(time)).messages[1]
end

-- Returns an iterator over the messages between two seqs. It reads `size` of them first, and then more and more.
function View:scan(after_seq, before_seq, is_reverse, size)
    local next_message, has_more = iterate({}), true
    return function()
        local message = next_message()
        while not message and has_more and after_seq + 1 < (before_seq or math.huge) do
            local page = self:page(("limit=%d&order=%s&after_seq=%d%s"):format(math.min(size, MAX_PAGE),
                is_reverse and "desc" or "asc", after_seq, before_seq and "&before_seq=" .. before_seq or ""))
            next_message, has_more, size = iterate(page.messages), page.more, 4 * math.min(size, MAX_PAGE)
            message = next_message()
        end

        if message and is_reverse then
            before_seq = math.tointeger(message.message_seq)
        elseif message then
            after_seq = math.tointeger(message.message_seq)
        end
        return message
    end
end

---- Items, as Prosody sees them ---------------------------------------------------------------------------------------

-- Returns nil if Prosody has deleted the message or its author, or if another program has sent it.
function View:item_of(message)
    local change = self.changes[("%d"):format(message.message_seq)]
    if message.message_seq <= self.floor or change == View.DELETED then
        return nil
    end

    local item = Items.from_message(message, change)
    return item and not Deletions.covers(Items.mark(item)) and item or nil
end

-- Returns an iterator over the items that exist among the seqs from another iterator. It reads `size` of them first.
function View:read(next_seq, size)
    local next_item = iterate({})
    return function()
        local item = next_item()
        while not item do
            local seqs, items = {}, {}
            for _ = 1, math.min(size, SEQS_PER_READ) do
                seqs[#seqs + 1] = next_seq()
            end
            if #seqs == 0 then
                return nil
            end

            local messages = self:messages(seqs)
            for _, seq in ipairs(seqs) do
                items[#items + 1] = messages[seq] and self:item_of(messages[seq])
            end
            next_item, size = iterate(items), SEQS_PER_READ
            item = next_item()
        end
        return item
    end
end

function View:has_index()
    return next(self.changes) == nil and self.indexes:has(self.channel)
end

-- The index can have seqs up to the floor, so bound each use of it with `above_floor`.
function View:index()
    if next(self.changes) == nil then
        return self.indexes:get(self.channel)
    end

    -- The shared index follows Lethe, which does not know the changes yet.
    local index = self.indexes.empty()
    for message in self:scan(self.floor, nil, false, MAX_PAGE) do
        local item = self:item_of(message)
        if item then
            index:add(item)
        end
    end
    return index
end

function View:above_floor(filter)
    local bounded = without_cursors(filter)
    bounded.after_seq, bounded.before_seq = math.max(filter.after_seq or 0, self.floor), filter.before_seq
    return bounded
end

-- Returns a seq up to which no item has a time from `start` on. Lethe searches by its own clock, so this checks the
-- answer against Prosody's time in the payload, and goes further back if Prosody's clock was ahead.
function View:seq_before(start)
    local time = math.min(start, os.time()) - CLOCK_MARGIN
    while true do
        local message = self:last_message_until(time)
        if not message then
            return 0
        end

        local item = Items.from_message(message)
        if item and item.when < start then
            return item.seq
        end
        time = message.timestamp / 1000 - (item and item.when - start + CLOCK_MARGIN or 1)
    end
end

-- Returns the seq after which a scan finds all items of a filter.
function View:scan_start(filter)
    if filter.start and self.start ~= filter.start then
        self.start, self.start_seq = filter.start, self:seq_before(filter.start)
    end
    return math.max(filter.after_seq or 0, self.floor, filter.start and self.start_seq or 0)
end

function View:select_by_index(filter, is_reverse, size)
    return self:read(self:index():select(self:above_floor(filter), is_reverse), size)
end

-- Returns an iterator over the items of a filter. size: how many the caller expects to take.
function View:select(filter, is_reverse, size)
    if filter.seqs then
        local items = {}
        for item in self:read(iterate(filter.seqs), SEQS_PER_READ) do
            if matches(item, filter) then
                table.insert(items, is_reverse and 1 or #items + 1, item)
            end
        end
        return iterate(items)
    elseif filter.with and self:has_index() then
        return self:select_by_index(filter, is_reverse, size)
    end

    -- Most queries want the newest messages. A scan finds these without the whole archive, which an index needs.
    local next_message = self:scan(self:scan_start(filter), filter.before_seq, is_reverse, size)
    local wasted, from_index = 0, nil
    return function()
        while not from_index do
            local message = next_message()
            if not message then
                return nil
            end
            local item = self:item_of(message)
            if item and matches(item, filter) then
                return item
            end

            wasted = wasted + 1
            if wasted == MAX_WASTED_READS then
                local rest = self:above_floor(filter)
                rest[is_reverse and "before_seq" or "after_seq"] = math.tointeger(message.message_seq)
                from_index = self:select_by_index(rest, is_reverse, size)
            end
        end
        return from_index()
    end
end

---- Counting ----------------------------------------------------------------------------------------------------------

-- The number of all items. It reads none, so it includes the held messages of deleted authors.
function View:count()
    local channel, count = self.channel, 0
    if self.floor == 0 then
        count = self:state().message_count
    else
        local request = { channel_type = channel.type, channel_id = channel.id, read_seq = self.floor }
        local reply = self.cluster:call("POST", "/v1/channels:sync", { newest = 1, channels = { request } })
        local synced = reply.channels[1]
        if synced and synced.status ~= 200 then
            self.cluster.fail(tostring(synced.code), tostring(synced.detail), synced.status)
        end
        count = synced and synced.unread_count or count
    end

    for _, change in pairs(self.changes) do
        count = change == View.DELETED and count - 1 or count
    end
    return math.tointeger(math.max(count, 0))
end

-- At most this many messages come after a seq.
function View:messages_after(seq)
    local known = self.last_page or self:state()
    return known.last_seq - math.max(seq, known.first_seq - 1)
end

-- The number of the items of a filter, whatever its cursors are. Unless the total is required, this returns nil if
-- it would have to read much of a large archive: RSM makes the count optional (XEP-0059, section 2.2).
function View:total(filter, is_required)
    filter = without_cursors(filter)
    if next(filter) == nil then
        return self:count()
    end

    local is_indexed = self:has_index()
    local is_cheap = filter.seqs or is_indexed or self:messages_after(self:scan_start(filter)) <= MAX_WASTED_READS
    if not is_cheap and not is_required then
        return nil
    elseif filter.seqs or filter.start and is_cheap and not is_indexed then
        local count = 0
        for _ in self:select(filter, false, MAX_PAGE) do
            count = count + 1
        end
        return count
    end
    return self:index():count(self:above_floor(filter))
end

---- Keys --------------------------------------------------------------------------------------------------------------

-- Adds the items after a seq that have one of the `missing` keys to `found`, and removes their keys from `missing`.
function View:search(missing, found, after_seq)
    local function take(item)
        if item and missing[item.key] then
            found[#found + 1], missing[item.key] = item, nil
            self.indexes:note_seq(self.channel, item)
        end
    end

    -- A client that catches up names one of the newest messages.
    if not self:has_index() then
        local next_message = self:scan(math.max(after_seq, self.floor), nil, true, FIRST_SEARCH_PAGE)
        for _ = 1, MAX_WASTED_READS do
            local message = next(missing) and next_message()
            if not message then
                return
            end
            take(self:item_of(message))
        end
    end

    local index, seqs = self:index(), {}
    for key in pairs(missing) do
        seqs[#seqs + 1] = index.seq_of[key]
    end
    for item in self:read(iterate(seqs), SEQS_PER_READ) do
        take(item)
    end
end

-- Returns the items that are where their keys say, or where they were last seen; and the set of the other keys.
function View:look_where_expected(keys)
    local missing, seqs, is_listed = {}, {}, {}
    for _, key in ipairs(keys) do
        local seq = self.indexes:noted_seq(self.channel, key) or Items.seq_in(key)
        missing[key] = true
        if seq and not is_listed[seq] then
            seqs[#seqs + 1], is_listed[seq] = seq, true
        end
    end

    local found = {}
    for item in self:read(iterate(seqs), SEQS_PER_READ) do
        if missing[item.key] then
            found[#found + 1], missing[item.key] = item, nil
        end
    end
    return found, missing
end

-- Returns the items with these keys that exist, in the order of the archive.
function View:look_up(keys)
    local found, missing = self:look_where_expected(keys)
    if next(missing) then
        self:search(missing, found, 0)
    end

    table.sort(found, function(a, b)
        return a.seq < b.seq
    end)
    return found
end

function View:item(key)
    return self:look_up({ key })[1] or self.cluster.fail("item-not-found", "no item has this key")
end

function View:exact_bound(key)
    return self:item(key).seq
end

-- The key of a deleted item still has its seq. Returns nil if it may have been generated for another channel.
function View:seq_of_gone_item(key, state)
    local seq, is_own = Items.seq_in(key, self.channel)
    if not seq or seq > state.last_seq or state.import_position and not is_own then
        return nil
    end
    local message = self:messages({ seq })[seq]
    return not (message and self:item_of(message)) and seq or nil
end

-- Returns the seq from which a client continues, or nil for no bound. The client's last message may be gone, for
-- example with its author. It must get the later ones all the same.
function View:cursor_bound(key)
    local found, missing = self:look_where_expected({ key })
    if found[1] then
        return found[1].seq
    end

    local state = self:state()
    local seq = self:seq_of_gone_item(key, state)

    -- A caller or an import can give any key to an item, but only after the message that had it first.
    self:search(missing, found, seq or 0)
    if found[1] then
        return found[1].seq
    elseif seq or state.import_position then
        return seq -- nothing says where an imported message was, so the client gets some messages again
    end
    self.cluster.fail("item-not-found", "no item has this key")
end

-- Returns the filter for a query of Prosody. bound: the method that turns the keys `after` and `before` into seqs.
function View:filter_of(query, bound)
    local filter = { with = query.with, start = query.start, ["end"] = query["end"] }
    filter.after_seq = query.after and bound(self, query.after)
    filter.before_seq = query.before and bound(self, query.before)

    if query.key or query.ids then
        filter.seqs = {}
        for _, item in ipairs(self:look_up(query.ids or { query.key })) do
            if item.key == (query.key or item.key) then
                table.insert(filter.seqs, item.seq)
            end
        end
    end
    return filter
end

return View
