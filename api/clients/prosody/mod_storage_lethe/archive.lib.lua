-- SPDX-License-Identifier: Apache-2.0
-- Prosody's interface for a store of the type "archive". Its methods return nil and a code if they fail.
local now = require "util.time".now

local Authors = module:require "authors"
local Deletions = module:require "deletions"
local Items = module:require "items"
local Sends = module:require "sends"
local Stores = module:require "stores"
local View = module:require "view"

local READ_AHEAD = 1000 -- items, for a query without a limit
local ROOM_MESSAGE = "message<groupchat" -- the contact that mod_muc_mam gives to each message
local IS_NO_FAULT = {
    ["item-not-found"] = true,
    ["quota-limit"] = true,
    ["author-deleted"] = true,
    ["archive-deleted"] = true,
}

local Archive = {}
Archive.__index = Archive

-- host: see host.lib.lua.
function Archive.new(host, store)
    local caps = { total = true, truncate = true, full_id_range = true, ids = true, wildcard_delete = true }
    caps.quota = host.settings.item_limit
    return setmetatable({
        store = store,
        caps = caps,
        host = host.name,
        cluster = host.cluster,
        names = host.names,
        indexes = host.indexes,
        floors = host.floors,
        has_only_room_messages = store == "muc_log" and not host.settings.logs_presences,
    }, Archive)
end

-- Runs an action that can raise problems, and returns as Prosody's interface does. It also logs the problem, because
-- Prosody's modules log some errors only for debugging, and ignore others.
function Archive:call(method, action, ...)
    local results = table.pack(self.cluster.try(action, self, ...))
    if results[1] then
        return table.unpack(results, 2, results.n)
    end

    local problem = results[2]
    if not IS_NO_FAULT[problem.code] then
        module:log("error", "Could not complete '%s' in the store %s: %s", method, self.store, tostring(problem))
    end
    return nil, problem.code
end

-- Defines a method of Prosody's interface. The action gets a view of the owner's archive.
local function define_with_view(method, action)
    Archive[method] = function(self, owner, ...)
        return self:call(method, function(_, ...)
            return action(self, self:view(owner), ...)
        end, ...)
    end
end

function Archive:view(owner)
    return self.floors:view(self.names:channel(owner, self.store), self.store)
end

---- Reading -----------------------------------------------------------------------------------------------------------

-- Returns an iterator over the items of a filter, each with its `value`. It skips an item that is not valid before the
-- caller counts it: a client takes a short page for the last one.
function Archive.valid_items(view, filter, is_reverse, size)
    local next_item = view:select(filter, is_reverse, size)
    return function()
        for item in next_item do
            local err
            item.value, err = Items.value(item)
            if item.value ~= nil then
                return item
            end
            module:log("error", "Skipping the message %d of %s, which is not valid: %s", item.seq, view.channel.id, err)
        end
    end
end

-- items: the first ones of the query. is_complete: there are no others.
function Archive:total(view, filter, query, items, is_complete)
    if is_complete and not filter.after_seq and not filter.before_seq then
        return #items
    elseif self.has_only_room_messages and filter.with == ROOM_MESSAGE then
        filter = { start = filter.start, ["end"] = filter["end"], seqs = filter.seqs }
    end

    -- If a client asks only for the count, mod_mam gives the limit 0, and mod_muc_mam the limit 1.
    return view:total(filter, (query.limit or 0) <= 1)
end

-- All items within a limit are read before this returns. Without a limit, the iterator raises an error if Lethe fails.
define_with_view("find", function(self, view, query)
    query = query or {}
    local filter = view:filter_of(query, view.cursor_bound)
    local wanted = query.limit and math.max(math.floor(query.limit), 0) or READ_AHEAD

    local items, next_item, is_complete = {}, nil, false
    while #items < wanted and not is_complete do
        next_item = next_item or Archive.valid_items(view, filter, query.reverse, wanted)
        local item = next_item()
        items[#items + 1], is_complete = item, item == nil
    end
    local total = query.total and self:total(view, filter, query, items, is_complete) or nil

    -- A client continues from an end of its page. Prosody may ask for one item more than it sends.
    for _, at in ipairs({ 1, #items - 1, #items }) do
        self.indexes:note_seq(view.channel, items[at])
    end

    local next_read_item = View.iterate(items)
    return function()
        local item = next_read_item() or not query.limit and not is_complete and next_item()
        if item then
            return item.key, item.value, item.when, item.with
        end
    end, total
end)

define_with_view("get", function(self, view, key)
    local item = view:item(key)
    local value, err = Items.value(item)
    if value == nil then
        self.cluster.fail("bad-item", ("the message %d of %s is not valid: %s"):format(item.seq, view.channel.id, err))
    end
    return value, item.when, item.with
end)

define_with_view("summary", function(_, view, query)
    local filter, index = view:above_floor(view:filter_of(query or {}, view.cursor_bound)), view:index()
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
define_with_view("dates", function(_, view)
    local index, is_listed, dates = view:index(), {}, {}
    for seq in index:select(view:above_floor({})) do
        local day = math.floor(index.time_of[seq] / 86400)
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
        local item = self.floors:view(channel, self.store):select({}, false, 1)()
        local owner = item and (channel.owner or item.payload.owner)
        owners[#owners + 1] = owner ~= "" and owner or nil
    end
    return View.iterate(owners)
end

---- Deleting ----------------------------------------------------------------------------------------------------------

-- Call this after a delete is saved. Returns the number of deleted items, or true if Lethe deletes them later.
function Archive:hand_over(channel)
    -- The server does not wait for Lethe. While it waited, someone could join a room that has half ended.
    if prosody.process_type == "prosody" then
        return true
    end
    local ok, deleted = self.cluster.try(self.floors.carry_out, self.floors, channel)
    return ok and deleted or true
end

local function is_expiry(query)
    return next(query) == "end" and next(query, "end") == nil
end

function Archive:delete_from(channel, query)
    if not is_expiry(query) then -- what has expired would expire again
        Stores.close_import()
    end
    self.floors:delete(channel, query)
    return self:hand_over(channel)
end

function Archive:delete_from_all(query)
    if is_expiry(query) then
        local deleted, refused = self.floors:expire(self.store, query["end"])
        return refused == 0 and deleted or true
    end

    local sum = 0
    for _, channel in ipairs(self.names:list(self.cluster, self.store)) do
        local deleted = self:delete_from(channel, query)
        sum = (sum == true or deleted == true) or sum + deleted
        self.cluster.yield()
    end
    return sum
end

-- owner: true for all owners.
function Archive:delete(owner, query)
    if owner == true then
        return self:call("delete", self.delete_from_all, query or {})
    end
    return self:call("delete", self.delete_from, self.names:channel(owner, self.store), query or {})
end

---- Writing -----------------------------------------------------------------------------------------------------------

function Archive:add_item(owner, key, value, when, with)
    local channel, mark = self.names:channel(owner, self.store), Deletions.mark_of(value)
    local message = {
        from_uid = mark and mark.sender or self.names.sender(Authors.of(value, Authors.occupant) or self.host),
        client_msg_no = Items.new_client_msg_no(channel),
        payload = Items.payload(channel, key, value, when, with),
    }
    Items.note_later_owner(message.payload, message.from_uid, mark and mark.when or now())

    local floor, replaced
    local seq = Sends.send(self.cluster, channel, message, when, mark, function()
        -- The erasure of an earlier owner of either name must not find this message.
        Deletions.admit(message.from_uid)
        Deletions.admit(channel.account)
        floor = self.floors:prepare_write(channel)

        local view = (key or self.caps.quota) and self:view(owner)
        if self.caps.quota and view:count() >= self.caps.quota then
            self.cluster.fail("quota-limit", "the archive is full")
        end
        replaced = key and view:look_up({ key })[1]
    end)

    self.floors:note_write(channel, floor, seq)
    if replaced then
        self.floors:change(channel, replaced.seq, View.DELETED)
        self:hand_over(channel)
    end
    if self.after_append and owner then
        self.after_append(owner)
    end
    return key or Items.generated_key(seq, message.client_msg_no)
end

function Archive:append(owner, key, value, when, with)
    return self:call("append", self.add_item, owner, key, value, when or os.time(), with)
end

define_with_view("set", function(self, view, key, value, when, with)
    local channel, item = view.channel, view:item(key)
    if value == nil then
        value = Items.value(item)
    end
    local payload = Items.payload(channel, item.payload.key, value, when or item.when, with or item.with)
    payload.written_us = item.payload.written_us
    Stores.close_import()

    -- Like a delete, a retraction holds whatever Lethe answers. It must not overtake an earlier one that still waits.
    if not item.is_changed then
        local ok, problem = self.cluster.try(self.floors.replace_in_lethe, self.floors, channel, item.seq, item.version,
            payload)
        if ok then
            return true
        elseif problem.code ~= "held" and problem.code ~= "unavailable" then
            error(problem)
        end
    end
    self.floors:change(channel, item.seq, payload)
    return true
end)

return Archive
