-- SPDX-License-Identifier: Apache-2.0
-- Makes the rooms of a component read their history from the archive.
--
-- A room keeps its last messages in memory, shows them to those who join, and saves one with its state. Neither an
-- erasure nor a moderator reaches these copies, so no room may have any.
local jid = require "util.jid"

local Sends = module:require "sends"

local MUC = "http://jabber.org/protocol/muc"

local function keep_no_copy()
    return true
end

-- Removes the copies that rooms have made before this module was loaded.
local function remove_old_copies()
    local muc = prosody.hosts[module.host].modules.muc
    if not muc then
        return
    end
    for room in muc.live_rooms() do
        room._history = nil
    end
    local states, rooms = module:open_store("state"), {}
    for room in states:users() do
        rooms[#rooms + 1] = room
    end
    for _, room in ipairs(rooms) do
        local state = states:get(room)
        if state and state._last_message then
            state._last_message, state._last_message_at = nil, nil
            local ok, err = states:set(room, state)
            if not ok then
                module:log("error", "Could not remove the last message from the state of the room %s: %s", room, err)
            end
        end
    end
end

local Rooms = {}

-- archive: the store "muc_log".
function Rooms.add_hooks(archive)
    module:hook("muc-add-history", keep_no_copy, -0.5) -- after mod_muc_mam (0), before the room (-1)
    module:add_timer(0, remove_old_copies) -- when the host has all its modules

    -- A join takes a turn, as a message does. Otherwise the new occupant would get messages while the history is read,
    -- and then get them again with it.
    module:wrap_event("presence/full", function(handlers, name, event)
        local stanza = event.stanza
        if stanza.attr.type or not stanza:get_child("x", MUC) then
            return handlers(name, event)
        end
        local channel = archive.names:channel(jid.node(stanza.attr.to), archive.store)
        local is_client = event.origin.type == "c2s" -- Prosody empties a session when it ends
        return Sends.in_turn(archive.cluster, channel, function()
            local has_left = is_client and event.origin.destroyed
            return has_left or handlers(name, event)
        end)
    end)
end

return Rooms
