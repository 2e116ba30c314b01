-- SPDX-License-Identifier: Apache-2.0
-- `prosodyctl mod_compare SEED STEPS` makes the same random calls to an archive in Lethe and to one in Prosody's SQL
-- module, and fails at the first result that differs. The results must be the same under a legal hold.
module:set_global()

local serialize = require "util.serialization".new({ preset = "oneline", freeze = true })
local st = require "util.stanza"
local storagemanager = require "core.storagemanager"

local HOST = "localhost"
local OWNERS = { "ann", "annabel", "zoë%?#", ("long"):rep(100), false } -- false: the host itself
local CONTACTS = {
    "bob@localhost", "bob@localhost", "bob@localhost", "cy@example.org", ("e"):rep(400) .. "@example.org", "",
}
local TEXTS = { "hi", "<&\"'>\\ \n\t", "日本語 🙂", " " }
local BEGIN = 1700000000

local function pick(list)
    return list[math.random(#list)]
end

local function maybe(percent, value)
    return math.random(100) <= percent and value or nil
end

local function are_equal(a, b)
    if type(a) ~= "table" or type(b) ~= "table" then
        return a == b
    end
    for _, one in ipairs({ a, b }) do
        for key in pairs(one) do
            if not are_equal(a[key], b[key]) then
                return false
            end
        end
    end
    return true
end

local function show(value)
    return (serialize(value):gsub(("%w"):rep(40) .. "+", "..."):sub(1, 1200))
end

local function random_value()
    if maybe(10, true) then
        return { size = math.random(1 << 30), name = pick(TEXTS) }
    end
    return st.message({ from = "x" .. pick(CONTACTS) .. "/phone", type = "chat" }, pick(TEXTS) .. math.random(1000))
end

local function plain(value)
    return st.is_stanza(value) and st.preserialize(value) or value
end

local function found(iterator, total)
    if not iterator then
        return { error = total }
    end
    local items = { total = total }
    for key, value, when, with in iterator do
        items[#items + 1] = { key, plain(value), when, with }
    end
    return items
end

local function sorted(...)
    local list = {}
    for name in ... do
        list[#list + 1] = name ~= "" and name or nil
    end
    table.sort(list)
    return list
end

local Comparison = {}
Comparison.__index = Comparison

-- call(archive) returns a result.
function Comparison:agree(what, arguments, call)
    local ours, theirs = call(self.lethe), call(self.sql)
    if not are_equal(ours, theirs) then
        error(("%s %s\nLethe: %s\nSQL:   %s"):format(what, show(arguments), show(ours), show(theirs)), 0)
    end
    return ours
end

-- A key that the owner has or had, or one that no one has.
function Comparison:key(owner)
    local keys = self.keys[owner or ""]
    local recent = keys[1] and maybe(90, keys[math.random(math.max(#keys - 40, 1), #keys)])
    return recent or pick({ "unknown", "1.unknown", "0.", "9e99." })
end

-- Like key, but not one that begins with a seq and has no item. With those Lethe differs on purpose, which history.py
-- and reads.py test.
function Comparison:cursor(owner)
    local key = self:key(owner)
    return (not key:find("^[1-9]%d*%.") or self.sql:get(owner, key)) and key or nil
end

function Comparison:time()
    return math.random(BEGIN, self.clock + 10)
end

function Comparison:query(owner)
    return {
        with = maybe(30, pick(CONTACTS)),
        start = maybe(25, self:time()),
        ["end"] = maybe(15, self:time()),
        key = maybe(5, self:key(owner)),
        ids = maybe(8, { self:key(owner), self:key(owner), self:key(owner) }),
        after = maybe(25, self:cursor(owner)),
        before = maybe(20, self:cursor(owner)),
        reverse = maybe(50, true),
    }
end

function Comparison:append(owner, value, when)
    local chosen = maybe(15, pick({ "current", "2.chosen", self:key(owner), "id-" .. math.random(1000) }))
    local with = pick(CONTACTS)
    local key = assert(self.lethe:append(owner, chosen, value, when, with))
    assert(key == (chosen or key))
    assert(self.sql:append(owner, key, value, when, with))
    table.insert(self.keys[owner or ""], key)
end

function Comparison:find(owner, query)
    self:agree("find", { owner, query }, function(archive)
        local result = found(archive:find(owner, query))
        if archive == self.sql and not result.error then -- its own total can be an old one from a cache
            local unbounded = {
                with = query.with, start = query.start, ["end"] = query["end"], key = query.key, ids = query.ids,
            }
            result.total = query.total and #found(archive:find(owner, unbounded))
        end
        return result
    end)
end

function Comparison:delete(owner, query)
    local deleted = assert(self.lethe:delete(owner, query))
    self:agree("delete", { owner, query }, function(archive)
        local count = archive == self.sql and assert(archive:delete(owner, query)) or deleted
        return deleted == true or count -- true: Lethe deletes them later
    end)
end

function Comparison:step()
    local owner, choice = pick(OWNERS) or nil, math.random(100)
    local query, key = self:query(owner), self:key(owner)
    if choice <= 35 then
        self.clock = self.clock + math.random(0, 100)
        self:append(owner, random_value(), maybe(10, self:time()) or self.clock)
    elseif choice <= 80 then
        query.limit, query.total = maybe(80, math.random(1, 12)), maybe(30, true)
        self.lethe.indexes.cache:set(maybe(50, self.lethe.names:channel(owner, "archive").id) or "", nil)
        self:find(owner, query)
    elseif choice <= 83 then
        self:find(owner, { with = query.with, start = query.start, limit = 0, total = true })
    elseif choice <= 88 then
        self:agree("get", { owner, key }, function(archive)
            local value, when, with = archive:get(owner, key)
            return { plain(value), when, with }
        end)
    elseif choice <= 93 then
        local value, when, with = random_value(), maybe(20, BEGIN), maybe(20, pick(CONTACTS))
        self:agree("set", { owner, key }, function(archive)
            return archive:set(owner, key, value, when, with) or false
        end)
    elseif choice <= 96 then
        query.after, query.before = nil, nil
        self:agree("summary", { owner, query }, function(archive)
            return archive:summary(owner, query)
        end)
    else
        query.after, query.before, query.truncate = nil, nil, maybe(70, math.random(0, 20))
        self:delete(owner, query)
    end
end

function Comparison:whole_archives()
    for _, owner in ipairs(OWNERS) do
        self:find(owner or nil, { total = true })
    end
    self:agree("users", {}, function(archive)
        return sorted(archive:users())
    end)
end

-- More than a reply of Lethe can have.
function Comparison:large_items()
    for _ = 1, 7 do
        self:append("ann", st.message({}, ("x"):rep(250000)), self.clock)
    end
    self:find("ann", { limit = 10, reverse = true })
    self:find("ann", { start = self.clock })
end

function Comparison:expiry()
    self:delete(true, {})
    self.keys = { ann = {}, annabel = {} }
    for day = 1, 4 do
        self:append(pick({ "ann", "annabel" }), random_value(), self.clock + day * 86400)
    end
    local dates = #self.lethe:dates("ann") + #self.lethe:dates("annabel")
    assert(dates == #found(self.sql:find("ann")) + #found(self.sql:find("annabel")))
    self:delete(true, { ["end"] = self.clock + 2 * 86400 })
    self:delete("annabel")
end

function module.command(arguments)
    math.randomseed(tonumber(arguments[1]))
    storagemanager.initialize_host(HOST)
    local self = setmetatable({ keys = {}, clock = BEGIN }, Comparison)
    for _, owner in ipairs(OWNERS) do
        self.keys[owner or ""] = {}
    end
    local ok, fault = xpcall(function()
        self.sql = storagemanager.load_driver(HOST, "sql"):open("archive", "archive")
        self.lethe = storagemanager.load_driver(HOST, "lethe"):open("archive", "archive")
        for _ = 1, tonumber(arguments[2]) do
            self:step()
        end
        self:large_items()
        self:whole_archives()
        self:expiry()
        self:whole_archives()
    end, debug.traceback)
    print(ok and "no difference" or tostring(fault))
    return ok and 0 or 1
end
