-- SPDX-License-Identifier: Apache-2.0
-- Copies archives out of Lethe, for command.lib.lua. It copies what users can read, with its ids and times.
--
-- The destination may still have the old copies from an import, and in them messages that were erased since. So the
-- export continues an archive only if that is the beginning of the one in Lethe. It reports any other, and leaves it
-- alone.
local datamanager = require "util.datamanager"
local st = require "util.stanza"

local Archive = module:require "archive"
local Items = module:require "items"
local Stores = module:require "stores"

local PAGE = 1000
local INTERNAL_ITEM_LIMIT = 10000 -- the default of storage_archive_item_limit in the internal storage

local Export = {}
Export.__index = Export

function Export.new(report, to)
    return setmetatable({ report = report, to = to, source_name = "Lethe" }, Export)
end

function Export.study() end

function Export.begin()
    Stores.close_import()
end

function Export.finish() end

-- Returns the set of the owners whose archives are copied or compared; "" is the host itself.
function Export:begin_store(host, store, destination)
    self.host, self.archive, self.destination = host, Archive.new(host, store), destination
    self.counts = { stored = 0, known = 0, overfull = 0 }

    -- Should the server stay with Lethe, no erasure may get a certificate while these copies exist.
    assert(Stores.note_import(host.others, store, self.to, false))

    local owners = { [""] = true }
    for _, archive in ipairs({ self.archive, destination }) do
        for owner in archive:users() do
            owners[owner] = true
        end
    end
    return owners
end

-- Returns an iterator over the valid items of an archive, each with its `value`.
function Export:items(channel, owner)
    local next_item = self.archive:view(owner):select({}, false, PAGE)
    return function()
        for item in next_item do
            self.report:count(1, channel)
            item.value = Items.value(item)
            if item.value ~= nil then
                return item
            end
            self.report:omit("the message %d of %s: it is not valid", item.seq, channel.id)
        end
    end
end

-- Takes the items that the destination has already from an iterator, and returns those that `is_kept` selects.
function Export:take_known(owner, next_item, is_kept)
    local next_key, err = self.destination:find(owner)
    if not next_key and err then
        error("cannot read the destination: " .. tostring(err), 0)
    end

    local known, kept = 0, {}
    for key in next_key or function() end do
        local item = next_item()
        if not item or item.key ~= key then
            error("the destination has other messages, which Lethe may have erased. Remove them, and repeat", 0)
        end
        known = known + 1
        kept[#kept + 1] = is_kept(item) and item or nil
    end
    self.counts.known = self.counts.known + known
    return kept
end

-- The internal storage writes the whole file for each item that has a key. So this writes the file once, in its format.
function Export:write_internal(channel, owner, next_item)
    local items = self:take_known(owner, next_item, function()
        return true
    end)
    local known, list = #items, {}
    for item in next_item do
        items[#items + 1] = item
    end

    for _, item in ipairs(items) do
        if st.is_stanza(item.value) then
            local entry = st.preserialize(item.value)
            entry.key, entry.when, entry.with = item.key, item.when, item.with
            list[#list + 1] = entry
        else
            self.report:omit("the message %d of %s: the internal storage takes only stanzas", item.seq, channel.id)
        end
    end
    if #list > 0 and not datamanager.list_store(owner, self.host.name, self.archive.store, list) then
        error("cannot write the file of the archive", 0)
    end

    self.counts.stored = self.counts.stored + #list - known
    if #list >= (self.host.settings.item_limit or INTERNAL_ITEM_LIMIT) then
        self.counts.overfull = math.max(self.counts.overfull, #list)
    end
end

function Export:append_all(owner, next_item)
    local destination = self.destination
    local function check(is_done, err)
        return is_done or error("cannot write to the destination: " .. tostring(err), 0)
    end

    -- A moderator may have retracted a message since the destination got it.
    local edited = self:take_known(owner, next_item, function(item)
        return item.version > 1 or item.is_changed
    end)
    for _, item in ipairs(edited) do
        check(destination:set(owner, item.key, item.value, item.when, item.with))
    end

    for item in next_item do
        check(destination:append(owner, item.key, item.value, item.when, item.with))
        self.counts.stored = self.counts.stored + 1
    end
end

function Export:copy_archive(channel, owner)
    if self.to == "internal" then
        self:write_internal(channel, owner, self:items(channel, owner))
    else
        self:append_all(owner, self:items(channel, owner))
    end
end

function Export:end_store()
    local counts = self.counts
    if counts.stored + counts.known > 0 then
        print(("%s, %s: %d messages copied, %d copied before")
            :format(self.host.name, self.archive.store, counts.stored, counts.known))
    end
    if counts.overfull > 0 then
        print(("    the largest archive has %d messages. Set storage_archive_item_limit above that, or Prosody " ..
            "deletes the oldest"):format(counts.overfull))
    end
end

return Export
