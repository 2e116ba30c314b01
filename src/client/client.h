/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP client of the command line tools, with persistent connections, time limits, and fail-over to the next
 * server. If no reply arrives, the error code says whether the request may have been applied.
 * Thread: a client must be used by one thread only. */
#ifndef CLIENT_CLIENT_H
#define CLIENT_CLIENT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/why.h"

struct client;

enum { CLIENT_SERVERS_MAX = 64 };
#define CLIENT_NO_LIMIT UINT32_MAX

struct client_options {
    const char *const *servers; /* borrowed for the call; "http://host:port", at least one */
    size_t servers_count;
    /* The last announced_count servers are addresses that nodes have announced. Outside their network, such an address
     * can lead to a stranger. So it gets no request, and no token, until a node of the cluster has answered there. */
    size_t announced_count;
    const char *cluster_id;      /* borrowed for the call; needed only with announced_count */
    uint32_t connect_timeout_ms; /* 0 means 3 s */
    uint32_t timeout_ms;         /* time limit of each request; 0 means 30 s */
    const char *token;           /* borrowed for the call; sent as Bearer; may be NULL */
    const char *ca_file;         /* borrowed for the call; path of CA certificates (PEM); NULL: the system's */
    bool is_insecure;            /* do not verify server certificates */
};

enum client_method { CLIENT_GET, CLIENT_POST, CLIENT_PUT, CLIENT_DELETE };

struct client_request {
    enum client_method method;
    const char *path;         /* encoded, with the query: "/v1/channels/2/a%2Fb" */
    const char *content_type; /* NULL: no body */
    struct bytes body;
    const char *accept;        /* NULL: application/json */
    const char *last_event_id; /* NULL: not sent */
    bool begins_export;        /* sends Lethe-Export, so that the server writes an audit line */
    bool may_repeat;           /* true if sending the request twice is harmless */
    bool only_one_server;      /* no fail-over */
    size_t server;             /* with only_one_server: its index in options.servers */
    uint32_t timeout_ms;       /* 0: use the client's limit. CLIENT_NO_LIMIT: fail only after 45 s without data */
    /* If not NULL, receives the body of a 2xx reply in pieces, as they arrive. Returning false ends the transfer. */
    bool (*on_data)(struct bytes data, void *arg);
    void *arg;
};

/* The result of a request. One reply can be used for many requests: client_call clears it first. */
struct client_reply {
    int status;
    struct buf body;
    struct buf next;           /* value of the header Location, or else of Lethe-Next-Cursor; empty if absent */
    struct buf faults;         /* one line for each server that could not be reached or replied 503 */
    bool is_stopped_by_caller; /* on_data ended the transfer */
    const char *server;        /* URL of the server that answered; borrowed from the client */
};

/* True if text is printable ASCII without spaces, and so can be the value of a header. */
bool client_is_header_safe(const char *text);
/* Creates a client, which the caller frees with client_free. It connects only when it sends a request. */
struct client *client_new(const struct client_options *options);
void client_free(struct client *client); /* may be NULL */
void client_reply_init(struct client_reply *reply);
void client_reply_done(struct client_reply *reply); /* frees the buffers; the reply can be used again */

/* Appends an error reply as text: "422 end_beyond_last: the range ends ..." */
void client_print_problem(int status, struct bytes body, struct buf *out);

/* Sends a request and waits for the reply. Returns OK also for an error status; the status is 503 only if no server
 * gave another reply. A proxy's 502 counts as no reply, and so does any error that leaves a write in doubt.
 * Errors: ERR_IO               no server could be reached; the request was not sent
 *         ERR_OUTCOME_UNKNOWN  a write was sent, but no reply says what became of it
 *         ERR_TIMEOUT          a GET got no complete reply, or a stream (on_data) broke
 *         ERR_TOO_LARGE        the reply exceeds 256 MiB */
MUST_USE enum err client_call(struct client *client, const struct client_request *request, struct client_reply *reply,
                              struct why *why);
/* Makes the next request start at the server after the one that answered last. */
void client_skip_server(struct client *client);
/* False if the server is degraded or silent, so that client_call would try it last. May ask it, for up to 1 s. */
bool client_is_server_well(struct client *client, size_t index);
size_t client_servers_count(const struct client *client);
const char *client_server(const struct client *client, size_t index); /* its URL; borrowed from the client */

#endif
