/* SPDX-License-Identifier: Apache-2.0 */
/* Implements url.h: parses and formats server addresses, and percent-encodes paths and queries. */
#include "client/url.h"

#include "text/number.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* If *text begins with prefix, advances *text past it and returns true. */
static bool skip_prefix(const char **text, const char *prefix)
{
    size_t len = strlen(prefix);
    if (strncmp(*text, prefix, len) != 0)
        return false;
    *text += len;
    return true;
}

/* Unlike isalnum(3), this does not depend on the locale. */
static bool is_letter_or_digit(int c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');
}

/* Returns whether text can be a host name or an IP address, and fits into struct client_server. */
static bool is_host(const char *text, size_t len, bool is_v6)
{
    for (size_t i = 0; i < len; i++) {
        char c = text[i];
        bool is_good = is_letter_or_digit(c) || c == '.' || c == '-' || c == '_' || (is_v6 && (c == ':' || c == '%'));
        if (!is_good)
            return false;
    }
    return len > 0 && len < sizeof(((struct client_server *)0)->host);
}

/* Parses what follows the host in an address: ":PORT", or nothing for the default port. Returns 0 if it is invalid. */
static uint16_t parse_port_suffix(const char *suffix, size_t len)
{
    if (len == 0)
        return CLIENT_URL_PORT;

    uint64_t port = 0;
    if (suffix[0] != ':' || !number_parse(bytes_of(suffix + 1, len - 1), UINT16_MAX, &port))
        return 0;
    return (uint16_t)port;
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

    /* `at` now points to "host" or "[host]", which ":port" may follow. host_end is the offset just after the host and
     * its brackets. If "]" is missing, the host already reaches the end, so host_end lies beyond the end. */
    bool is_v6 = at[0] == '[';
    const char *host = is_v6 ? at + 1 : at;
    size_t host_len = strcspn(host, is_v6 ? "]/" : ":/");
    size_t host_end = is_v6 ? host_len + strlen("[]") : host_len;
    bool lacks_closing_bracket = host_end > host_port_len;
    if (!is_host(host, host_len, is_v6) || lacks_closing_bracket)
        return why_set(why, ERR_BAD_PARAMETER, "server '%.100s' is not host:port", text);

    server.port = parse_port_suffix(at + host_end, host_port_len - host_end);
    if (server.port == 0)
        return why_set(why, ERR_BAD_PARAMETER, "the port of server '%.100s' is not a number from 1 to 65535", text);

    memcpy(server.host, host, host_len); /* is_host has checked that it fits */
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
