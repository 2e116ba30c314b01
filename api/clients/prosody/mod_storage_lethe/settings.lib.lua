-- SPDX-License-Identifier: Apache-2.0
-- Reads and checks the options of a host.
local url = require "socket.url"

local MAX_PREFIX_BYTES = 60 -- the rest of a channel id has up to 194 of its 255 bytes

-- Returns nil if the address is not valid.
local function read_server(address)
    local parts = type(address) == "string" and url.parse(address) or {}
    local has_scheme = parts.scheme == "http" or parts.scheme == "https"
    local has_path = parts.path ~= nil and parts.path ~= "/"
    if not has_scheme or not parts.host or not tonumber(parts.port) or has_path then
        return nil
    end
    return {
        address = address,
        authority = parts.authority,
        host = parts.host,
        port = tonumber(parts.port),
        uses_tls = parts.scheme == "https",
    }
end

local Settings = {}

-- context: the module API of the host. If the module fails to load, Prosody runs without it, and deletes accounts
-- without a trace. So this raises an error only if the channels are unknown. Another wrong option is described in
-- `mistake`.
function Settings.read(context)
    local addresses = context:get_option_array("lethe_servers", { "http://127.0.0.1:5001" })
    local settings = {
        servers = {},
        token_file = context:get_option_path("lethe_token_file", nil, "config"),
        ca_file = context:get_option_path("lethe_ca_file", nil, "config"),
        erases_everywhere = context:get_option_boolean("lethe_erase_everywhere", true),
        erasures_folder = context:get_option_path("lethe_erasures_folder", "lethe-erasures", "data"),
        item_limit = context:get_option_number("storage_archive_item_limit"),
        logs_presences = context:get_option_boolean("muc_log_presences", false),
    }
    if #addresses == 0 then
        settings.mistake = "lethe_servers must have at least one address"
    end
    for _, address in ipairs(addresses) do
        local server = read_server(address)
        if server then
            table.insert(settings.servers, server)
        else
            settings.mistake = ("lethe_servers: '%s' must look like https://db1.example.org:5001"):format(address)
        end
    end
    for _, server in ipairs(settings.servers) do
        if server.uses_tls ~= settings.servers[1].uses_tls then
            settings.mistake = "lethe_servers: if one server has https://, all must have it"
        end
    end

    local channel_type, prefix = context:get_option_string("lethe_channels", "7/xmpp/"):match("^(%d%d?%d?)/(.+)$")
    if not channel_type or tonumber(channel_type) > 255 or #prefix > MAX_PREFIX_BYTES then
        error(("lethe_channels must look like 7/xmpp/: a type up to 255, and a prefix of 1 to %d bytes")
            :format(MAX_PREFIX_BYTES), 0)
    end
    settings.channel_type, settings.prefix = tonumber(channel_type), prefix

    settings.identity = ("%s\n%s\n%s"):format(settings.token_file, settings.ca_file, addresses)
    settings.reach = ("%s\n%s/%s"):format(addresses, channel_type, prefix) -- where an erasure looks
    return settings
end

return Settings
