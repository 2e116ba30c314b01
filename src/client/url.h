/* SPDX-License-Identifier: Apache-2.0 */
/* Server addresses, and encoding of paths and queries. Thread: any. */
#ifndef CLIENT_URL_H
#define CLIENT_URL_H

#include "base/buf.h"
#include "base/why.h"

enum { CLIENT_URL_PORT = 5001 /* the default */, CLIENT_URL_SERVER_MAX_BYTES = 300 };

struct client_server {
    char host[256]; /* without brackets */
    uint16_t port;
    bool is_tls;
};

/* Parses the address of a server as the user gives it: "host", "host:port" or "[IPv6]:port". It may begin with
 * "http://" (the default) or "https://", and end with a slash. The default port is CLIENT_URL_PORT. */
MUST_USE enum err client_url_parse_server(const char *text, struct client_server *ret_server, struct why *why);
/* Formats the server as "http://host:port" or "https://host:port". */
void client_url_print_server(const struct client_server *server, char ret_text[CLIENT_URL_SERVER_MAX_BYTES]);

/* Appends text with everything percent-encoded except letters, digits and "-_~.". */
void client_url_append_encoded(struct buf *buf, struct bytes text);
/* Appends "?name=value", or "&name=value" if the path has a query. */
void client_url_append_query(struct buf *path, const char *name, const char *value);
void client_url_append_query_u64(struct buf *path, const char *name, uint64_t value);

#endif
