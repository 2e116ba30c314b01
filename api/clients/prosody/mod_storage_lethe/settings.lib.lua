-- SPDX-License-Identifier: Apache-2.0
-- Reads and checks the options of a host.
local url = require "socket.url"

local MAX_PREFIX_BYTES = 60 -- the rest of a channel id has up to 194 of its 255 bytes

local function read_server(address)
    local parts = type(address) == "string" and url.parse(address) or {}
    local has_scheme = parts.scheme == "http" or parts.scheme == "https"
    local has_path = parts.path ~= nil and parts.path ~= "/"
    if not has_scheme or not parts.host or not tonumber(parts.port) or has_path then
        error(("lethe_servers: '%s' must look like https://db1.example.org:5001"):format(address), 0)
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

-- context: the module API of the host. Raises an error if an option is wrong.
function Settings.read(context)
    local addresses = context:get_option_array("lethe_servers", { "http://127.0.0.1:5001" })
    local settings = {
        servers = {},
        token_file = context:get_option_path("lethe_token_file", nil, "config"),
        ca_file = context:get_option_path("lethe_ca_file", nil, "config"),
        erases_everywhere = context:get_option_boolean("lethe_erase_everywhere", true),
        erasures_folder = context:get_option_path("lethe_erasures_folder", "lethe-erasures", "data"),
        item_limit = context:get_option_number("storage_archive_item_limit"),
    }
    if #addresses == 0 then
        error("lethe_servers must have at least one address", 0)
    end
    for at, address in ipairs(addresses) do
        settings.servers[at] = read_server(address)
    end

    local channel_type, prefix = context:get_option_string("lethe_channels", "7/xmpp/"):match("^(%d%d?%d?)/(.+)$")
    if not channel_type or tonumber(channel_type) > 255 or #prefix > MAX_PREFIX_BYTES then
        error(("lethe_channels must look like 7/xmpp/: a type up to 255, and a prefix of 1 to %d bytes")
            :format(MAX_PREFIX_BYTES), 0)
    end
    settings.channel_type, settings.prefix = tonumber(channel_type), prefix

    settings.identity = table.concat({ settings.token_file or "", settings.ca_file or "", table.unpack(addresses) }, "\n")
    return settings
end

return Settings
