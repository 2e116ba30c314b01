-- SPDX-License-Identifier: Apache-2.0
-- Names the channels of a host. Each archive is one channel, with the id PREFIX HOST/OWNER/STORE. The owner is a user
-- or a room, and is empty for an archive of the host itself. So one prefix selects all archives of a user.
local sha256 = require "util.hashes".sha256
local urlencode = require "util.http".urlencode

local MAX_PART_BYTES = 64
local MAX_SENDER_BYTES = 255

-- XMPP allows longer names than Lethe. They are replaced by a hash, which begins with a character that no JID begins
-- with.
local function fit(name, max_bytes)
    if #name <= max_bytes and not name:find("^@") and not name:find("%c") then
        return name
    end
    return "@" .. sha256(name, true):sub(1, 32)
end

local Names = {}
Names.__index = Names

-- The from_uid for a bare JID.
function Names.sender(jid)
    return fit(jid, MAX_SENDER_BYTES)
end

function Names.new(settings, host)
    local host_prefix = settings.prefix .. fit(host, MAX_PART_BYTES) .. "/"
    return setmetatable({ type = settings.channel_type, host = host, host_prefix = host_prefix }, Names)
end

function Names:owner_prefix(owner)
    return self.host_prefix .. fit(owner or "", MAX_PART_BYTES) .. "/"
end

function Names.channel_of(channel_type, id)
    return { type = channel_type, id = id, path = ("/v1/channels/%d/%s"):format(channel_type, urlencode(id)) }
end

-- Returns { type, id, path, account }, and `hidden_owner` if the id has only a hash of the owner. `account` is the
-- owner as a sender.
function Names:channel(owner, store)
    local channel = Names.channel_of(self.type, self:owner_prefix(owner) .. fit(store, MAX_PART_BYTES))
    channel.account = Names.sender(owner and owner .. "@" .. self.host or self.host)
    if owner and fit(owner, MAX_PART_BYTES) ~= owner then
        channel.hidden_owner = owner
    end
    return channel
end

-- Returns the channels of a store that have messages. Each also has its `owner`, unless that is a hash.
function Names:list(cluster, store)
    local first_page = ("/v1/channels?channel_type=%d&channel_prefix=%s&include_empty=false&limit=1000")
        :format(self.type, urlencode(self.host_prefix))
    local channels, path = {}, first_page
    while path do
        local page = cluster:call("GET", path)
        for _, listed in ipairs(page.channels) do
            local owner, its_store = listed.channel_id:match("^([^/]*)/(.*)$", #self.host_prefix + 1)
            if its_store == fit(store, MAX_PART_BYTES) then
                local channel = Names.channel_of(self.type, listed.channel_id)
                channel.owner = not owner:find("^@") and owner or nil
                channels[#channels + 1] = channel
            end
        end
        path = page.more and first_page .. "&cursor=" .. urlencode(page.next_cursor)
        cluster.yield()
    end
    return channels
end

return Names
