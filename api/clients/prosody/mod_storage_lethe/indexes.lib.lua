-- SPDX-License-Identifier: Apache-2.0
-- Lethe finds messages by seq and time, but Prosody also asks by contact and key, and counts the results. An index
-- answers such queries for one archive, when its newest messages do not. It is in memory, and has no texts. The first
-- use reads the whole archive. Each later one syncs the index first, so it also sees what others have stored or
-- deleted.
local cache = require "util.cache"

local Items = module:require "items"

local MAX_INDEXES = 1000
local MAX_ITEMS = 1000000 -- in all indexes of a host; the one in use can have more
local MAX_NOTED = 30000 -- keys

-- The position of the first seq in an ascending list that is not below `seq`.
local function lower_bound(seqs, seq)
    local low, high = 1, #seqs + 1
    while low < high do
        local middle = (low + high) // 2
        if seqs[middle] < seq then
            low = middle + 1
        else
            high = middle
        end
    end
    return low
end

local function contains(seqs, seq)
    return seqs[lower_bound(seqs, seq)] == seq
end

local Index = {}
Index.__index = Index

-- A list of seqs only grows, or is replaced. So a selection stays valid while its session is suspended.
function Index:clear()
    self.position = nil -- of the last sync
    self.seqs = {}
    self.seqs_with = {} -- for each contact
    self.time_of = {} -- for each seq
    self.seq_of = {} -- for each key that a caller chose
end

function Index:add(item)
    local of_contact = self.seqs_with[item.with] or {}
    self.seqs_with[item.with] = of_contact
    of_contact[#of_contact + 1] = item.seq
    self.seqs[#self.seqs + 1] = item.seq
    self.time_of[item.seq] = item.when
    if item.payload.key then
        self.seq_of[item.key] = item.seq
    end
end

function Index:remaining(seqs)
    local kept = {}
    for _, seq in ipairs(seqs) do
        if self.time_of[seq] then
            kept[#kept + 1] = seq
        end
    end
    return kept
end

function Index:remove(ranges)
    local has_changed = false
    for _, range in ipairs(ranges) do
        for at = lower_bound(self.seqs, range.start_seq), lower_bound(self.seqs, range.end_seq + 1) - 1 do
            self.time_of[self.seqs[at]], has_changed = nil, true
        end
    end
    if not has_changed then
        return
    end
    self.seqs = self:remaining(self.seqs)
    for with, seqs in pairs(self.seqs_with) do
        local kept = self:remaining(seqs)
        self.seqs_with[with] = kept[1] and kept
    end
    for key, seq in pairs(self.seq_of) do
        self.seq_of[key] = self.time_of[seq] and seq
    end
end

-- Applies the changes from a sync. Returns false if the index must be built again.
function Index:apply(changes)
    self:remove(changes.deleted or {})
    for _, message in ipairs(changes.edited or {}) do
        local item = Items.from_message(message)
        if not item or not contains(self.seqs_with[item.with] or {}, item.seq) then
            return false -- the contact has changed
        end
        self.time_of[item.seq] = item.when
    end
    for _, message in ipairs(changes.messages or {}) do
        local item = Items.from_message(message)
        if item then
            self:add(item)
        end
    end
    self.position = changes.position
    return true
end

-- Sends one request. Returns whether the index is now up to date.
function Index:sync_once(cluster, channel)
    local position = self.position
    local reply = cluster:call("POST", "/v1/channels:sync",
        { channels = { { channel_type = channel.type, channel_id = channel.id, position = position } } })
    local changes = reply.channels[1]
    if not changes then
        return not reply.more
    elseif self.position ~= position then
        return false -- another session has synced meanwhile
    elseif changes.status == 200 and self:apply(changes) then
        return not reply.more
    elseif changes.status == 200 or changes.code == "unknown_history" then
        self:clear()
        return false
    end
    cluster.fail(tostring(changes.code), tostring(changes.detail), changes.status)
end

-- filter: { with, start, end, seqs (ascending), after_seq, before_seq }, all optional. Returns an iterator over the
-- seqs that match.
function Index:select(filter, is_reverse)
    local of_contact = filter.with and (self.seqs_with[filter.with] or {})
    local seqs, time_of = filter.seqs or of_contact or self.seqs, self.time_of
    local first = lower_bound(seqs, (filter.after_seq or 0) + 1)
    local last = lower_bound(seqs, filter.before_seq or math.maxinteger) - 1
    local at, step = first, 1
    if is_reverse then
        at, step = last, -1
    end
    return function()
        while at >= first and at <= last do
            local seq = seqs[at]
            at = at + step
            local has_contact = not of_contact or seqs == of_contact or contains(of_contact, seq)
            if has_contact and time_of[seq] and Items.is_in_period(time_of[seq], filter) then
                return seq
            end
        end
    end
end

function Index:count(filter)
    if not filter.start and not filter["end"] and not filter.seqs then
        local seqs = filter.with and (self.seqs_with[filter.with] or {}) or self.seqs
        local first, after_last = lower_bound(seqs, (filter.after_seq or 0) + 1), #seqs + 1
        return math.max((filter.before_seq and lower_bound(seqs, filter.before_seq) or after_last) - first, 0)
    end

    local count = 0
    for _ in self:select(filter) do
        count = count + 1
    end
    return count
end

local Indexes = {}
Indexes.__index = Indexes

function Indexes.new(cluster)
    return setmetatable({ cluster = cluster, cache = cache.new(MAX_INDEXES), noted = cache.new(MAX_NOTED) }, Indexes)
end

function Indexes.empty()
    local index = setmetatable({}, Index)
    index:clear()
    return index
end

-- A key that a caller chose does not have its seq. This notes the seq of an item that a client will probably name.
function Indexes:note_seq(channel, item)
    if item and item.payload.key then
        self.noted:set(channel.id .. "\n" .. item.key, item.seq)
    end
end

-- Only a hint, or nil.
function Indexes:noted_seq(channel, key)
    return self.noted:get(channel.id .. "\n" .. key)
end

function Indexes:has(channel)
    return self.cache:get(channel.id) ~= nil
end

-- Removes the indexes that were not used for the longest time.
function Indexes:shrink()
    local total = 0
    for index in self.cache:values() do
        total = total + #index.seqs
    end
    while total > MAX_ITEMS and self.cache:count() > 1 do
        local id, index = self.cache:tail()
        total = total - #index.seqs
        self.cache:set(id, nil)
    end
end

-- Returns the index of a channel, with everything that was acknowledged before this call.
function Indexes:get(channel)
    local index = self.cache:get(channel.id) or Indexes.empty()
    self.cache:set(channel.id, index)
    while not index:sync_once(self.cluster, channel) do
        self.cluster.yield()
    end
    self:shrink()
    return index
end

return Indexes
