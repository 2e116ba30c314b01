/* SPDX-License-Identifier: Apache-2.0 */
/* Implements url.h: parses and formats server addresses, and percent-encodes paths and queries. */
#include "client/url.h"

#include "base/address.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* If *text begins with prefix, in any case, advances *text past it and returns true. */
static bool skip_prefix(const char **text, const char *prefix)
{
    size_t len = strlen(prefix);
    if (strncasecmp(*text, prefix, len) != 0)
        return false;
    *text += len;
    return true;
}

/* Unlike isalnum(3), this does not depend on the locale. */
static bool is_letter_or_digit(int c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');
}

/* Returns whether the host can be a name or an IP address, and fits into struct client_server. */
static bool is_host(struct host_port address)
{
    bool is_v6 = address.written_host.len > address.host.len;
    size_t len = address.host.len;
    for (size_t i = 0; i < len; i++) {
        uint8_t c = address.host.data[i];
        bool is_good = is_letter_or_digit(c) || c == '.' || c == '-' || c == '_' || (is_v6 && (c == ':' || c == '%'));
        if (!is_good)
            return false;
    }
    return len < sizeof(((struct client_server *)0)->host);
}

enum err client_url_parse_server(const char *text, struct client_server *ret_server, struct why *why)
{
    struct client_server server = {.port = 0};
    const char *at = text;
    if (!skip_prefix(&at, "http://"))
        server.is_tls = skip_prefix(&at, "https://");

    size_t host_port_len = strcspn(at, "/");
    if (at[host_port_len] == '/' && at[host_port_len + 1] != '\0')
        return why_set(why, ERR_BAD_PARAMETER, "server '%.100s' must not have a path", text);

    struct host_port address;
    if (address_parse(bytes_of(at, host_port_len), ADDRESS_NO_PORT, &address, why) != OK) {
        why_wrap(why, "server");
        return ERR_BAD_PARAMETER;
    }
    if (!is_host(address))
        return why_set(why, ERR_BAD_PARAMETER, "server '%.100s' is not host:port", text);

    server.port = address.port != 0 ? address.port : CLIENT_URL_PORT;
    memcpy(server.host, address.host.data, address.host.len); /* is_host has checked that it fits */
    *ret_server = server;
    return OK;
}

void client_url_print_server(const struct client_server *server, char ret_text[CLIENT_URL_SERVER_MAX_BYTES])
{
    bool is_v6 = strchr(server->host, ':') != NULL;
    snprintf(ret_text, CLIENT_URL_SERVER_MAX_BYTES, "%s://%s%s%s:%u", server->is_tls ? "https" : "http",
             is_v6 ? "[" : "", server->host, is_v6 ? "]" : "", server->port);
}

void client_url_append_encoded(struct buf *buf, struct bytes text)
{
    static const char hex[] = "0123456789ABCDEF";
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        bool is_plain = is_letter_or_digit(c) || c == '-' || c == '_' || c == '~' || c == '.';
        if (is_plain) {
            buf_put_u8(buf, c);
        } else {
            const char escape[3] = {'%', hex[c >> 4], hex[c & 15]};
            buf_append(buf, escape, sizeof(escape));
        }
    }
}

void client_url_append_query(struct buf *path, const char *name, const char *value)
{
    bool has_query = path->len > 0 && memchr(path->data, '?', path->len) != NULL;
    buf_printf(path, "%c%s=", has_query ? '&' : '?', name);
    client_url_append_encoded(path, bytes_of_string(value));
}

void client_url_append_query_u64(struct buf *path, const char *name, uint64_t value)
{
    char text[32];
    snprintf(text, sizeof(text), "%" PRIu64, value);
    client_url_append_query(path, name, text);
}
