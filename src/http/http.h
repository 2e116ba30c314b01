/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP API of a node. It owns the listening sockets, the connections and their threads, and
 * turns requests into calls of the node. Thread: main, for all functions here. */
#ifndef HTTP_H
#define HTTP_H

#include "config/options.h"
#include "node/node.h"

struct http;

/* An option in the reply of GET /v1/admin/config. Secret values must already be hidden. */
struct http_config_value {
    const char *key, *value, *source; /* source: default, file, env, flag */
    bool is_reloadable;
    const char *after_restart; /* value after a restart, if it has changed; otherwise NULL */
};

struct http_options {
    /* One field for each HTTP option of config/options.h. Port 0 in an address selects a free port. */
    CONFIG_TABLE(CONFIG_SKIP, CONFIG_FIELD, CONFIG_SKIP)
    const char *only_token;     /* without tokens_file: the secret of one token with all roles, or NULL */
    bool trusts_network;        /* without tokens, serve everyone, and not only the own account and root */
    uint32_t read_threads_max;  /* limit on the disk-read threads; at least 1 */
    uint32_t header_timeout_ms; /* limit from the first byte of a request to its last header */
    /* How long a client may send nothing of a body, or read nothing of a reply. See
     * HTTP_MIN_BYTES_PER_S. */
    uint32_t body_timeout_ms, reply_timeout_ms;
    uint32_t idle_timeout_ms; /* limit from the end of a reply to the next request */
    /* The options that GET /v1/admin/config shows. Borrowed until http_stop or http_set_shown_config. If NULL, that
     * route returns 501. */
    const struct http_config_value *config;
    uint32_t config_count;
};

/* Sets the defaults, which are those of lethed. */
void http_options_init(struct http_options *options);

/* Starts the server. options and its strings are borrowed for the call, node and options->config until
 * http_stop. The values must be in the ranges of config/options.h.
 * Errors: ERR_BAD_CONFIG  an address or TLS certificate is invalid, or the tokens cannot be read (why has file:line)
 *         ERR_IO          cannot listen on the address; why has the system's reason */
MUST_USE enum err http_start(const struct http_options *options, struct node *node, struct http **ret_http,
                             struct why *why);
/* Stops accepting connections, replies to new requests with 503, and waits until all open calls of
 * the node have ended, which they do by their deadline. Then waits at most timeout_ms until clients
 * have read their replies, closes connections that were idle for 200 ms, and frees http. Call this before
 * node_stop. http may be NULL. */
void http_stop(struct http *http, uint32_t timeout_ms);
/* These read the tokens file, or the TLS certificate and its key, again. After an error, the old ones stay in use.
 * Errors: as tokens_load and tls_open */
MUST_USE enum err http_reload_tokens(struct http *http, struct why *why);
MUST_USE enum err http_reload_certificate(struct http *http, struct why *why);
/* Applies the options that are marked RELOAD in config/options.h to new requests. Open connections stay open. The other
 * options are not applied. */
void http_tune(struct http *http, const struct http_options *options);
/* Sets the reply of GET /v1/admin/config. values is borrowed until http_stop or the next call; the
 * previous values are no longer used. */
void http_set_shown_config(struct http *http, const struct http_config_value *values, uint32_t count);
/* A request for /readyz?maintenance=1 asks whether this node can be stopped. It waits until the main thread has
 * checked that the node could start again. http_begin_restart_check returns whether any request waits for that. If
 * so, make the check, and pass its result to http_end_restart_check; result->err is OK if the node could start. */
bool http_begin_restart_check(struct http *http);
void http_end_restart_check(struct http *http, const struct why *result);
/* Returns the address in use, like "127.0.0.1:5001". Valid as long as http. */
const char *http_address(const struct http *http);
const char *http_admin_address(const struct http *http); /* "" if there is no admin listener */

#endif
