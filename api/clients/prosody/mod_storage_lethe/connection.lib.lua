-- SPDX-License-Identifier: Apache-2.0
-- One HTTP/1.1 connection to a node, for many requests. Neither the client of LuaSocket nor that of Prosody 0.12 keeps
-- a connection open, and a TLS handshake costs more than storing a message.
--
-- Functions return nil and a text if they fail; then close the connection. They take a `timer`, which decides how to
-- wait: timer:blocking_time() is how long a socket may block now, and timer:wait() returns false when the time is over.
local ip = require "util.ip"
local socket = require "socket"
local ssl = require "ssl"
local x509 = require "util.x509"

local SYSTEM_CERTIFICATES = "/etc/ssl/certs"
local SUBJECT_ALT_NAME = "2.5.29.17"
local MAX_BODY_BYTES = 64 * 1024 * 1024
local NOT_READY = { timeout = true, wantread = true, wantwrite = true, ["Operation already in progress"] = true }

local Connection = {}
Connection.__index = Connection

-- Repeats a step, which returns the result and error of a socket operation, until the socket is ready for it.
function Connection:complete(timer, step)
    repeat
        self.socket:settimeout(timer:blocking_time())
        local result, err = step()
        if result then
            return result
        elseif not NOT_READY[err] then
            return nil, err or "closed" -- LuaSec gives no reason for some ends of a handshake
        end
    until not timer:wait()
    return nil, "no reply in time"
end

function Connection:connect(timer)
    local addresses, err = socket.dns.getaddrinfo(self.server.host)
    for _, address in ipairs(addresses or {}) do
        self.socket, err = socket.tcp()
        if not self.socket then
            break
        end
        local connected
        connected, err = self:complete(timer, function()
            return self.socket:connect(address.addr, self.server.port)
        end)
        if connected or err == "already connected" then
            self.socket:setoption("tcp-nodelay", true)
            return true
        end
        self:close()
    end
    return nil, err
end

local function is_certificate_of(host, certificate)
    local address = ip.new_ip(host)
    if not address then
        return x509.verify_identity(host, false, certificate)
    end
    local alternatives = certificate:extensions()[SUBJECT_ALT_NAME] or {}
    for _, listed in ipairs(alternatives.iPAddress or {}) do
        if ip.new_ip(listed) == address then
            return true
        end
    end
    return false
end

function Connection:start_tls(timer, ca_file)
    local secured, err = ssl.wrap(self.socket, {
        mode = "client",
        protocol = "any",
        options = { "no_tlsv1", "no_tlsv1_1" },
        verify = "peer",
        cafile = ca_file,
        capath = not ca_file and SYSTEM_CERTIFICATES or nil,
    })
    if not secured then
        return nil, err or "cannot begin TLS"
    end
    self.socket = secured
    if not ip.new_ip(self.server.host) then
        secured:sni(self.server.host)
    end
    local done, why = self:complete(timer, function()
        return secured:dohandshake()
    end)
    if not done then
        return nil, why, why == "certificate verify failed"
    end
    if not is_certificate_of(self.server.host, secured:getpeercertificate()) then
        return nil, "the certificate is not for " .. self.server.host, true
    end
    return true
end

-- server: one of the settings. Returns a connection; or nil, a text, and whether the node's certificate was refused.
function Connection.open(timer, server, ca_file)
    local self = setmetatable({ server = server }, Connection)
    local ok, err = self:connect(timer)
    local is_untrusted = false
    if ok and server.uses_tls then
        ok, err, is_untrusted = self:start_tls(timer, ca_file)
    end
    if not ok then
        self:close()
        return nil, err, is_untrusted
    end
    return self
end

function Connection:close()
    if self.socket then
        self.socket:close()
        self.socket = nil
    end
end

function Connection:send(timer, text)
    local sent = 0
    return self:complete(timer, function()
        local last, err, last_so_far = self.socket:send(text, sent + 1)
        sent = last_so_far or sent
        return last, err
    end)
end

-- wanted: a number of bytes, or "*l" for a line.
function Connection:receive(timer, wanted)
    local received = ""
    return self:complete(timer, function()
        local text, err, so_far = self.socket:receive(wanted, received)
        received = so_far or received
        return text, err
    end)
end

-- Reads up to an empty line. Returns the headers, with names in lower case.
function Connection:receive_headers(timer)
    local headers = {}
    while true do
        local line, err = self:receive(timer, "*l")
        if not line then
            return nil, err
        elseif line == "" then
            return headers
        end
        local name, value = line:match("^([^:]+):%s*(.*)$")
        if not name then
            return nil, "the reply has an invalid header"
        end
        headers[name:lower()] = value
    end
end

function Connection:receive_bytes(timer, count, room)
    if not count or count < 0 or count > room then
        return nil, "the reply has an invalid length"
    end
    if count == 0 then
        return ""
    end
    return self:receive(timer, count)
end

function Connection:receive_chunks(timer)
    local chunks, room = {}, MAX_BODY_BYTES
    repeat
        local line, err = self:receive(timer, "*l")
        if not line then
            return nil, err
        end
        local chunk, why = self:receive_bytes(timer, tonumber(line:match("^%x*"), 16), room)
        if not chunk then
            return nil, why
        end
        local ended, why_not = self:receive_headers(timer) -- an empty line follows each chunk
        if not ended then
            return nil, why_not
        end
        chunks[#chunks + 1], room = chunk, room - #chunk
    until chunk == ""
    return table.concat(chunks)
end

-- request: { method, path, body (JSON text or nil) }. Returns { status, body, keeps_open }.
function Connection:exchange(timer, request, token)
    local lines = { ("%s %s HTTP/1.1"):format(request.method, request.path), "Host: " .. self.server.authority }
    if token then
        lines[#lines + 1] = "Authorization: Bearer " .. token
    end
    if request.body then
        lines[#lines + 1] = "Content-Type: application/json\r\nContent-Length: " .. #request.body
    end
    local sent, err = self:send(timer, table.concat(lines, "\r\n") .. "\r\n\r\n" .. (request.body or ""))
    if not sent then
        return nil, err
    end

    local line, headers, body
    line, err = self:receive(timer, "*l")
    local status = line and tonumber(line:match("^HTTP/1%.%d (%d%d%d)"))
    if not status then
        return nil, err or "the reply is not HTTP"
    end
    headers, err = self:receive_headers(timer)
    if not headers then
        return nil, err
    end
    if headers["transfer-encoding"] then
        body, err = self:receive_chunks(timer)
    else
        body, err = self:receive_bytes(timer, tonumber(headers["content-length"] or "", 10), MAX_BODY_BYTES)
    end
    if not body then
        return nil, err
    end
    return { status = status, body = body, keeps_open = (headers.connection or ""):lower() ~= "close" }
end

return Connection
