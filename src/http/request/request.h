/* SPDX-License-Identifier: Apache-2.0 */
/* One HTTP request as its handler sees it, from its first line to its reply. The struct is part of its connection
 * and is reused for the next request, with its arena and buffers, so that a request needs no allocation of its own.
 *
 * Before a handler returns, it either sets a reply (reply.h), or uses one of the request_wait functions, which name the
 * next handler to run. Most handlers wait for calls, such as a READ or a COMMAND (node/node.h).
 *
 * Thread: one at a time: the connection's event loop, or the thread of a pool that runs the current handler. */
#ifndef HTTP_REQUEST_H
#define HTTP_REQUEST_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/origin.h"
#include "http/request/path.h"
#include "http/request/query.h"
#include "http/request/shared.h"

struct token_grant;
struct command;
struct request;
struct route;

typedef void request_handler(struct request *req);

/* Result of the function `more`, which writes the next part of a streamed reply (request_stream). */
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
    const char *last_event_id, *authorization, *traceparent, *origin, *host, *fetch_site, *idempotency_key, *cluster;
    uint32_t hosts_count;
    uint64_t content_length;
    bool has_content_length, has_bad_length, has_transfer_encoding, expects_continue;
    bool has_if_unmodified_since;
    bool begins_export;    /* has Lethe-Export */
    bool has_other_coding; /* Transfer-Encoding is not only `chunked` */
    bool has_two_types;    /* Content-Type was repeated */
    bool has_two_authorizations, has_two_traceparents, has_two_origins;
    bool has_preflight_method; /* has Access-Control-Request-Method, as browsers' preflight requests do */
};

/* What is left of a request's slowest call, for the log. A call that has failed counts as slower than all others. */
struct request_call_note {
    bool is_set;
    uint32_t slot;
    node_id leader; /* the node that it has waited for; 0: none was known */
    enum err err;   /* one with a status of 500 or above, or OK */
    uint64_t took_us;
};

struct request {
    /* the request */
    uint64_t started_us;
    struct bytes target; /* in arena; not percent-decoded. request_read_header_block removes a leading "http://host" */
    const struct route *route; /* NULL: none found */
    struct path path;
    struct query query;
    struct request_headers headers; /* its strings are valid until the reply is complete */
    char id[ORIGIN_ID_MAX_BYTES + 1];
    char trace[ORIGIN_TRACE_BYTES + 1]; /* the valid traceparent of the request, or "" */
    enum media accepts;                 /* chosen from the route's offers */
    enum body_form body_form;
    struct bytes body; /* complete body; borrowed */
    enum err refusal;  /* set by the server, not by a handler: why it refuses the request or ends its stream */
    struct why refusal_why;

    /* the caller, set by access.h */
    struct {
        const char *name; /* name of the token, in arena; NULL: no token was needed */
        const struct token_grant *grants;
        uint32_t grants_count;
    } caller;

    /* values of the placeholders in the route's path */
    struct channel channel;
    uint32_t slot;
    bool has_channel_in_path;
    uint64_t number;   /* {message_seq} or {node_id} */
    struct bytes name; /* any other placeholder, such as {job_id} */

    /* The queries that request_ask has added; NULL: none. Each READ call carries them, because another node may have to
     * answer them. */
    const struct msg_query *queries;
    uint32_t queries_count;

    /* waiting */
    struct node_call call;   /* used by handlers that need a single call */
    struct node_call *calls; /* borrowed: &call, or an array in arena */
    uint32_t calls_count;
    bool is_long;   /* set by a handler: the following handlers may take long, and run on a disk-read thread */
    bool is_reader; /* counts towards the limit on long polls and streams (request_admit_reader) */
    /* When the body was complete, or the last wait ended. `http.request_timeout` counts from this time. */
    uint64_t timeout_start_ms;
    void *state, *stream_state;        /* defined by the handler, in arena; stream_state is set by request_stream */
    request_handler *on_end;           /* frees what `state` owns, however the request ends; NULL: nothing */
    struct delete_parts *delete_parts; /* borrowed; see delete_parts.h */
    /* A write of several commands has taken effect in part. Each later refusal is sent as ERR_OUTCOME_UNKNOWN, and
     * later calls start even if the client has hung up. */
    bool is_partly_applied;
    char job[NODE_JOB_ID_BYTES]; /* the job that the request began, for the audit log; or "" */
    const char *audit_fields;    /* in arena; more " key=value" for the audit log; NULL: none */

    /* Set by the server. The timing runs from the end of the body, or from the last wait that the client has asked for,
     * until the reply is ready. */
    struct timing timing;
    struct request_call_note slowest_call;

    /* the reply, set by reply.h */
    int status;        /* 0: not set yet */
    enum err err;      /* the error, if the reply is a problem */
    enum err item_err; /* see reply_note_item_error */
    enum media media;
    const char *location, *retry_after; /* header values, borrowed or in arena; NULL: no such header */
    bool has_applied_index;
    uint64_t applied_index;
    node_id leader; /* set by the server: who leads the slot of the channel in the path; 0: unknown */
    char etag[40];  /* including quotes; "" if there is none */
    struct {
        const char *name, *value;
    } extra_headers[REQUEST_EXTRA_HEADERS_MAX];
    uint32_t extra_headers_count;
    /* For a route with its own error format: the length of `out` after route->write_problem. reply_problem_end cuts
     * `out` back to it, because that format has no place for further JSON members. */
    size_t own_format_len;

    /* the following fields are kept for the next request of the connection */
    struct arena arena;
    struct buf out;
    struct http_shared *http; /* borrowed */
};

/* ---- preparing calls, and reading their answers ---------------------------------------------- */
/* Initialises call with the request's deadline. */
void request_prepare_call(struct request *req, struct node_call *call, enum node_call_kind kind, uint32_t slot);
/* Initialises call as a READ with the queries of the request (request_ask). */
void request_prepare_read(struct request *req, struct node_call *call, uint32_t slot,
                          enum node_consistency consistency);
/* Adds a query to the request's READ calls, so that another node can run it if necessary. The query is about the
 * channel and slot in the path; the caller fills in its other fields. All queries of a request are sent together. */
struct msg_query *request_ask(struct request *req, enum msg_query_kind kind);
/* Gets the answer to query number `at` of a call that ended with OK, from this node's store or from the node that
 * ran the call. The answer is valid until request_free_answers, or until the reply begins. Returns ret->err.
 *
 * This may read from the disk, which an event loop must not wait for. The handler that directly follows the call is
 * moved to another thread when necessary. To use this function in a later handler, set is_long first. */
MUST_USE enum err request_answer(struct request *req, const struct node_call *call, uint32_t at, struct msg_answer *ret,
                                 struct why *why);
/* Frees all answers so far. A request that reads again and again must call this. */
void request_free_answers(struct request *req);
/* Returns whether a READ call has no answer because those of the other calls of its wait were too large together
 * (HTTP_ANSWER_BYTES_AT_ONCE). Start it again when they are dealt with. The first call of a wait is never postponed. */
bool request_is_postponed(const struct node_call *call);
/* Initialises call as a COMMAND. Takes ownership of command. */
void request_prepare_command(struct request *req, struct node_call *call, uint32_t slot, struct blob *command);
/* Adds to an APPEND the time from which its messages expire if their timestamps turn out to be in the future. */
void request_date_append(const struct request *req, struct command *append);

/* ---- waiting: use one of these, then return from the handler --------------------------------- */
/* Runs next when all calls have ended. `calls` must be &req->call, or an array in the request's arena. */
void request_wait_calls(struct request *req, struct node_call *calls, uint32_t count, request_handler *next);
/* Runs next in the event loop's next iteration, so that other requests can run first. Split long work into steps, and
 * yield between two steps if request_should_yield. Earlier answers stay valid, but req->calls_count becomes 0. */
void request_yield(struct request *req, request_handler *next);
/* Runs next at or shortly after wake_ms, a time of the monotonic clock. */
void request_wait_until(struct request *req, uint64_t wake_ms, request_handler *next);

/* Polls for a change that was made on another node and is not visible on this node yet. Runs next after a short delay,
 * so that it can check again, and returns true. Returns false, without waiting, if the server stops or the request has
 * already polled for two seconds. */
bool request_poll_again(struct request *req, request_handler *next);

/* An *interest*: a channel or slot whose next change a reader waits for. */
struct request_interest {
    uint32_t slot;
    uint64_t channel; /* channel_hash; 0: any entry of the slot */
    uint64_t index;   /* the reader knows the slot up to this log index */
};
/* Runs next as soon as one of the interests changes (by a message, a delete, or the removal of the channel), wake_ms
 * is reached, or the server stops. Spurious wake-ups are possible. interests must stay valid until then. In a
 * stream, next is NULL, and its `more` function is called again. Call request_admit_reader first. */
void request_wait_changes(struct request *req, const struct request_interest *interests, uint32_t count,
                          uint64_t wake_ms, request_handler *next);
/* request_wait_changes for req->channel alone, which the reader knows up to log index `index`. */
void request_wait_applied(struct request *req, uint64_t index, uint64_t wake_ms, request_handler *next);

/* ---- memory, limits and streams -------------------------------------------------------------- */
/* Returns a second arena, which can be freed early with arena_done. Streams must not use it, because the server frees
 * it after each call of `more`. */
struct arena *request_scratch(struct request *req);
/* Returns an empty arena that charges the request's budget. Free it before the handler returns. */
struct arena request_new_arena(struct request *req);
/* Reserves room for `bytes` more in the budget, until the reply. Use it before encoding large commands.
 * Errors: ERR_TOO_LARGE, ERR_BUSY  as in internal/inflight.h */
MUST_USE enum err request_reserve(struct request *req, uint64_t bytes, struct why *why);
/* Returns whether the budget has refused memory, so that what the handler has read or written may be incomplete. The
 * server then drops whatever the handler has prepared, and replies with the refusal; the handler may simply return.
 *
 * A stream must stay at its position. Its function `more` is called again when there is memory. */
bool request_lacks_memory(const struct request *req);
/* Returns the bytes of `http.max_inflight_bytes` that other requests have. */
uint64_t request_memory_of_others(const struct request *req);
/* Frees the body, so that a request that waits for a long time does not hold its memory. */
void request_free_body(struct request *req);
/* Counts the request as a reader until it ends. Errors: ERR_BUSY the limit on readers is reached */
MUST_USE enum err request_admit_reader(struct request *req, struct why *why);
/* Finishes a handler with a reply of unknown length. `more` is called whenever the client can take
 * more data; it writes into req->out, which is then empty. state is in the request's arena. */
void request_stream(struct request *req, enum media media, request_stream_more *more, void *state);
/* Completes the lines of JSON that a stream has written to req->out from the offset `start` on, by escaping Unicode
 * line ends. If the request lacks memory, removes these lines instead, and returns false. */
MUST_USE bool request_finish_lines(struct request *req, size_t start);

/* Returns whether long work should yield now: the event loop has worked for HTTP_TURN_MS in this iteration, or a pool's
 * thread for HTTP_WORKER_YIELD_MS in this handler. */
bool request_should_yield(const struct request *req);

#endif
