-- SPDX-License-Identifier: Apache-2.0
-- Keeps the messages of a deleted account from leaving Prosody's memory, where modules such as mod_smacks queue them.
--
-- A message gets a *mark*, its sender and a time, where it enters: from a client, or from Lethe. It is checked where it
-- leaves: to a session, or to Lethe. So it does not matter which module has kept it, or under which name it travels.
local filters = require "util.filters"
local now = require "util.time".now
local st = require "util.stanza"

local Names = module:require "names"

local FIRST = math.huge -- the priority of a filter that runs before all others

-- One for all hosts. The filters refer to it and are never removed, so it outlives a reload of the module.
local shared = module:shared("/*/storage_lethe/deletions")
shared.deleted_at = shared.deleted_at or {} -- for each sender
shared.before_later_owner = shared.before_later_owner or {} -- for each sender, an action for each erasure

local Deletions = {}

-- sender: a from_uid. when: in seconds since 1970. A later owner of the name is not affected.
function Deletions.record(sender, when)
    shared.deleted_at[sender] = math.max(shared.deleted_at[sender] or when, when)
end

function Deletions.has_had_owner(sender)
    return shared.deleted_at[sender] ~= nil
end

-- Has an action run once, before the next message of a sender or for that person is stored. It can raise a problem.
function Deletions.before_later_owner(sender, erasure, action)
    shared.before_later_owner[sender] = shared.before_later_owner[sender] or {}
    shared.before_later_owner[sender][erasure] = action
end

-- Call this before a message of a sender or for that person is stored.
function Deletions.admit(sender)
    local actions = shared.before_later_owner[sender] or {}
    while next(actions) do
        local erasure, action = next(actions)
        action()
        actions[erasure] = nil
    end
end

-- Prosody copies the table `namespaces` with a stanza, but never sends it. So no client can see or forge a mark.
function Deletions.mark(stanza, mark)
    stanza.namespaces = stanza.namespaces or {}
    stanza.namespaces.lethe_mark = mark
end

-- Returns the mark of a stanza, or of one inside it, as in a carbon or a result from an archive. Otherwise returns nil.
function Deletions.mark_of(value)
    if not st.is_stanza(value) then
        return nil
    end
    local mark = value.namespaces and value.namespaces.lethe_mark
    for _, child in ipairs(value.tags) do
        mark = mark or Deletions.mark_of(child)
    end
    return mark
end

-- Whether the account was deleted after it wrote the message. mark: can be nil.
function Deletions.covers(mark)
    local deleted_at = mark and shared.deleted_at[mark.sender]
    return deleted_at ~= nil and mark.when <= deleted_at
end

local function mark_incoming(stanza, session)
    if stanza.name == "message" and session.username then
        Deletions.mark(stanza, { sender = Names.sender(session.username .. "@" .. session.host), when = now() })
    end
    return stanza
end

-- An empty message takes the place of the original, because mod_smacks and the client must count the same stanzas.
local function empty_if_deleted(stanza)
    if stanza.name ~= "message" or not Deletions.covers(Deletions.mark_of(stanza)) then
        return stanza
    end
    local attr = stanza.attr
    return st.message({ xmlns = attr.xmlns, from = attr.from, to = attr.to, type = attr.type })
end

local function add_filters(session)
    filters.add_filter(session, "stanzas/in", mark_incoming, FIRST)
    filters.add_filter(session, "stanzas/out", empty_if_deleted, FIRST)
end

-- Covers the clients that are connected, and all later sessions. Only the first call has an effect.
function Deletions.filter_sessions()
    if shared.has_filters then
        return
    end
    shared.has_filters = true
    filters.add_filter_hook(add_filters)
    for _, session in pairs(prosody.full_sessions) do
        add_filters(session)
    end
end

return Deletions
