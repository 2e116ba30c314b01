-- SPDX-License-Identifier: Apache-2.0
-- Finds the author of a value. Its bare JID is the sender of the message in Lethe, so that one erasure reaches the
-- person's messages in all archives.
local jid = require "util.jid"
local st = require "util.stanza"

local INVITER = "{http://jabber.org/protocol/muc#user}x/invite@from"

local Authors = {}

-- Returns a bare JID, or nil. A room replaces the author by a nickname; real_jid(nickname, stanza) returns the JID
-- behind it, or nil if it is not that of a room of this server.
function Authors.of(value, real_jid)
    local from = st.is_stanza(value) and value.attr.from
    if not from then
        return nil
    end
    if not jid.resource(from) then
        from = value:find(INVITER) or from -- a room passes an invitation on under its own name
    end
    return jid.resource(from) and real_jid(from, value) or jid.bare(from)
end

-- A real_jid for the running server.
function Authors.occupant(nickname)
    local host = prosody.hosts[jid.host(nickname)]
    local rooms = host and host.modules.muc
    local room = rooms and rooms.get_room_from_jid(jid.bare(nickname))
    local occupant = room and room:get_occupant_by_nick(nickname)
    return occupant and occupant.bare_jid or nil
end

return Authors
