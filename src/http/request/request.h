/* SPDX-License-Identifier: Apache-2.0 */
/* One HTTP request, from its first line to its reply. It is part of its connection and is reused for the next
 * request, with its arena and buffers, so that a request needs no allocation of its own.
 *
 * A handler runs on the connection's event loop, or on a worker thread. It either sets a reply (reply.h), or calls one of
 * the request_wait functions, which name the next function to run, and returns. Thread: the
 * connection's. */
#ifndef HTTP_REQUEST_H
#define HTTP_REQUEST_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/origin.h"
#include "http/request/path.h"
#include "http/request/query.h"
#include "http/request/shared.h"

struct token_grant;
struct request;
struct route;

typedef void request_handler(struct request *req);
/* Starts the calls of several streams, linked by `together`. */
typedef void request_starter(struct request *first);

/* Result of a stream's `more` function. */
enum stream_next {
    STREAM_WROTE, /* req->out has data */
    STREAM_AGAIN, /* nothing was written, but there is more to read */
    STREAM_WAITS, /* no data now; request_wait_changes or request_wait_calls was called */
    STREAM_ENDS,
    STREAM_BREAKS /* cuts the connection, so that the client notices missing data */
};
typedef enum stream_next request_stream_more(struct request *req);

enum { REQUEST_EXTRA_HEADERS_MAX = 8 };

/* Media types of replies. A route offers some of them; the Accept header chooses one. */
enum media {
    MEDIA_NONE,
    MEDIA_JSON,
    MEDIA_NDJSON,
    MEDIA_TEXT,
    MEDIA_CSV,
    MEDIA_RAW,
    MEDIA_EVENTS,
    MEDIA_HTML,
    MEDIA_CSS,
    MEDIA_SCRIPT,
    MEDIA_SVG,
    MEDIA_METRICS,
    MEDIA_PROBLEM
};

/* Form of the request's body. */
enum body_form { BODY_IS_EMPTY, BODY_IS_JSON, BODY_IS_NDJSON, BODY_IS_RAW };

struct request_headers {
    /* borrowed; NULL if absent */
    const char *content_type, *content_encoding, *accept, *request_id, *if_match, *if_none_match;
    const char *last_event_id, *authorization, *traceparent, *origin, *host, *fetch_site;
    uint32_t hosts_count;
    uint64_t content_length;
    bool has_content_length, has_bad_length, is_chunked, expects_continue;
    bool has_other_coding; /* Transfer-Encoding is not only `chunked` */
    bool has_two_types;    /* Content-Type was repeated */
    bool has_two_authorizations, has_two_traceparents, has_two_origins;
    bool asks_upgrade; /* `Connection` has `upgrade` */
    bool takes_lines;  /* `Upgrade` has HTTP_LINES_PROTOCOL */
    bool asks_method;  /* has Access-Control-Request-Method, as browsers' preflight requests do */
};

struct request {
    /* the request */
    uint64_t started_us;
    struct bytes target;       /* in arena; undecoded, and without an authority once the head is read */
    const struct route *route; /* NULL: none found */
    struct path path;
    struct query query;
    struct request_headers headers; /* its strings are valid until the reply is complete */
    char id[ORIGIN_ID_MAX_BYTES + 1];
    char trace[ORIGIN_TRACE_BYTES + 1]; /* the valid traceparent of the request, or "" */
    bool wants_redirect;
    enum media accepts; /* chosen from the route's offers */
    enum body_form body_form;
    bool body_is_text; /* RAW: the Content-Type is a text type */
    struct bytes body; /* complete body; borrowed */
    enum err early;    /* why the server refuses the request, or ends its stream */
    struct why early_why;

    /* the caller, set by access.h */
    struct {
        const char *name; /* name of the token, in arena; NULL: no token was needed */
        const struct token_grant *grants;
        uint32_t grants_count;
    } caller;

    /* names in the path, as far as the route has them */
    struct channel channel;
    uint32_t slot;
    uint64_t number; /* {message_seq} or {node_id} */
    struct bytes name;

    /* what READ calls will read, in case another node has to do it; NULL: nothing */
    const struct msg_query *queries;
    uint32_t queries_count;

    /* waiting */
    struct node_call call;   /* used by handlers that need a single call */
    struct node_call *calls; /* borrowed: &call, or an array in arena */
    uint32_t calls_count;
    bool is_long;   /* set by a handler: the next ones may work for long, and leave the event loop */
    bool is_reader; /* counted as a long poll or a stream */
    /* `http.request_timeout` counts from here: the end of the body or of a wait */
    uint64_t timed_from_ms;
    void *state, *stream_state;        /* defined by the handler, in arena; see request_stream */
    request_handler *on_end;           /* frees what `state` owns, however the request ends; NULL: nothing */
    struct delete_parts *delete_parts; /* borrowed; see delete_parts.h */
    struct request *together;          /* the next stream of this turn; see request_wait_together */
    char job[NODE_JOB_ID_BYTES];       /* the job that the request began, for the audit log; or "" */
    uint64_t certificate_until_ms;     /* monotonic time until which it waits for a certificate; 0: not known yet */
    const char *salt;                  /* of the job that deletes a selection; in the arena */

    /* the reply, set by reply.h */
    int status;   /* 0: not set yet */
    enum err err; /* of a problem */
    enum media media;
    const char *location, *retry_after; /* borrowed or in arena; NULL */
    bool has_applied_index;
    uint64_t applied_index;
    char etag[40]; /* including quotes; "" if there is none */
    struct {
        const char *name, *value;
    } extra[REQUEST_EXTRA_HEADERS_MAX];
    uint32_t extra_count;
    size_t envelope_len; /* length of an error in the route's own format, without its end */

    /* these stay for the next request of the connection */
    struct arena arena;
    struct buf out;
    struct http_shared *http; /* borrowed */
};

/* ---- waiting: call one of these, then return from the handler -------------------------------- */
/* Initialises call with the request's deadline. A request that wants a redirect is never forwarded. */
void request_prepare_call(struct request *req, struct node_call *call, enum node_call_kind kind, uint32_t slot);
/* The same for a READ, with the queries of the request. */
void request_prepare_read(struct request *req, struct node_call *call, uint32_t slot,
                          enum node_consistency consistency);
/* Adds a query to the request's READ calls, so that another node can run it if necessary. The
 * caller fills in the remaining fields. All queries of a request are sent together. */
struct msg_query *request_ask(struct request *req, enum msg_query_kind kind);
/* Reads the answer to query number `at` of a call that ended with OK, from this node's store or
 * from the node that ran the call. It is valid as long as the request. Returns ret->err. An event loop must not wait
 * for the disk: call this in the handler that follows the call, or else set is_long. */
MUST_USE enum err request_answer(struct request *req, const struct node_call *call, uint32_t at, struct msg_answer *ret,
                                 struct why *why);
/* Initialises call as a COMMAND. Takes ownership of command. */
void request_prepare_command(struct request *req, struct node_call *call, uint32_t slot, struct blob *command);
/* Runs next when all calls have ended. calls must be in arena or &req->call. */
void request_wait_calls(struct request *req, struct node_call *calls, uint32_t count, request_handler *next);
/* Runs next in the next turn of the event loop, so that other requests run before. Long work is done in pieces, and
 * calls this before a piece if request_is_late. Answers of earlier calls stay valid, but req->calls_count is 0. */
void request_yield(struct request *req, request_handler *next);
/* Runs next at or shortly after wake_ms, a time of the monotonic clock. */
void request_wait_until(struct request *req, uint64_t wake_ms, request_handler *next);

/* For a change that another node has made, and that this node does not show yet: runs next again
 * shortly. Returns false after two seconds, or if the server stops; then the handler continues. */
bool request_wait_seen(struct request *req, request_handler *next);

/* Something that a reader waits for. */
struct request_interest {
    uint32_t slot;
    uint64_t channel; /* channel_hash; 0: any entry of the slot */
    uint64_t index;   /* the reader knows the slot up to this log index */
};
/* Runs next when this node has applied a message or a delete of one of the channels, or has forgotten it, at wake_ms,
 * or when the server stops, whichever is first. It can also run without a change. interests must stay valid until
 * then. In a stream next is NULL: its `more` function is called again. */
void request_wait_changes(struct request *req, const struct request_interest *interests, uint32_t count,
                          uint64_t wake_ms, request_handler *next);
/* The same for req->channel alone. */
void request_wait_applied(struct request *req, uint64_t index, uint64_t wake_ms, request_handler *next);
/* Memory of a request that is no stream. It counts like req->arena, but can be freed early with arena_done. */
struct arena *request_scratch(struct request *req);
/* Frees the body, for a request that waits for long. */
void request_free_body(struct request *req);
/* Counts the request as a long poll or stream until it ends. Errors: ERR_BUSY  there are too many
 */
MUST_USE enum err request_become_reader(struct request *req, struct why *why);
/* Finishes a handler with a reply of unknown length. `more` is called whenever the client can take
 * more data; it writes into req->out, which is then empty. state is in the request's arena. */
void request_stream(struct request *req, enum media media, request_stream_more *more, void *state);

/* Finishes a handler with 101. The connection then carries lines in both directions (server/upgraded.c).
 * on_lines runs with complete lines in req->body, and may call request_wait_together. It or `next` writes the
 * answers into req->out. Memory from req->arena is then released; req->state stays. At the end, on_lines
 * runs once without lines, and writes the last one. req->early is the reason if the server ends the stream.
 * Errors: ERR_UPGRADE_REQUIRED  the client has not asked for it
 *         ERR_BUSY              there are too many streams */
MUST_USE enum err request_upgrade(struct request *req, request_handler *on_lines, request_starter *start_together,
                                  struct why *why);
/* Runs next when the calls of this stream have ended. start_together runs at the end of the turn, for all streams that
 * wait. It calls request_begin_calls for each of them, and request_end_call whenever a call has ended. */
void request_wait_together(struct request *req, request_handler *next);
/* count calls begin, which can end at any time from now on. count > 0 */
void request_begin_calls(struct request *req, uint32_t count);
/* After the last one, the request can continue and end at any time.
 * Thread: the request's loop, or the node's in on_done. Another thread would not wake the loop. */
void request_end_call(struct request *req);
/* Whether the event loop has worked for HTTP_TURN_MS in this turn, or a worker for HTTP_AWAY_MS on this handler. */
bool request_is_late(const struct request *req);

#endif
