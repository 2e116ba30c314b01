-- SPDX-License-Identifier: Apache-2.0
-- Connects the parts of the module for one host.
local storagemanager = require "core.storagemanager"

local Cluster = module:require "cluster"
local Erasures = module:require "erasures"
local Floors = module:require "floors"
local Indexes = module:require "indexes"
local Names = module:require "names"
local Settings = module:require "settings"

local Host = {}

-- context: the module API of the host. Returns { name, settings, names, cluster, indexes, floors, erasures }.
function Host.new(context)
    local settings = Settings.read(context)
    local host = { name = context.host, settings = settings, names = Names.new(settings, context.host) }

    -- Hosts with the same nodes and token share their connections, and what they know about silent nodes.
    local clusters = module:shared("/*/storage_lethe/clusters")
    clusters[settings.identity] = clusters[settings.identity] or Cluster.new(settings)
    host.cluster = clusters[settings.identity]

    local storage = storagemanager.open(host.name, "lethe_floors")
    local memory = module:shared(("/%s/storage_lethe/floors"):format(host.name))
    host.indexes = Indexes.new(host.cluster)
    host.floors = Floors.new(host.cluster, host.names, host.indexes, storage, memory)
    host.erasures = Erasures.new(host)
    return host
end

return Host
