-- SPDX-License-Identifier: Apache-2.0
-- A storage module for Prosody 0.12 and 13 that keeps archives in Lethe. See ../README.md.
local Settings = module:require "settings"

-- prosodyctl loads a module without a host to run its command.
if module.host == "*" then
    module:set_global()
    module.command = module:require "import"
    return
end

local Archive = module:require "archive"
local Cluster = module:require "cluster"
local Erasures = module:require "erasures"
local Indexes = module:require "indexes"
local Names = module:require "names"

local settings = Settings.read(module)
local names = Names.new(settings, module.host)
local erasures = Erasures.new(settings, names)

-- Hosts with the same nodes and token share their connections, and what they know about silent nodes.
local clusters = module:shared("/*/storage_lethe/clusters")
clusters[settings.identity] = clusters[settings.identity] or Cluster.new(settings)
local cluster = clusters[settings.identity]
local indexes = Indexes.new(cluster)

-- A room keeps its last messages in memory, shows them to those who join, and saves one when Prosody stops. Neither
-- an erasure nor a moderator reaches these copies. Without them, the room reads its history from the archive.
local function keep_no_copy(event)
    for id in event.stanza:childtags("stanza-id", "urn:xmpp:sid:0") do
        if id.attr.by == event.room.jid then
            event.room._history = nil
            return true
        end
    end
end

local driver = {}

function driver.open(_, store, kind)
    if kind ~= "archive" then
        return nil, "unsupported-store"
    end
    if store == "muc_log" then
        module:hook("muc-add-history", keep_no_copy, -0.5) -- after mod_muc_mam (0), before the room (-1)
    end
    return Archive.new(store, cluster, names, indexes, settings.item_limit)
end

-- Prosody calls this when it deletes an account.
function driver.purge(_, username)
    return erasures:begin(username)
end

module:provides("storage", driver)

if prosody.process_type == "prosody" then
    erasures:continue_in_background()
end
