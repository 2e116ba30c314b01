/* SPDX-License-Identifier: Apache-2.0 */
/* Passes finished replies to libmicrohttpd, with their headers. A small reply is passed as one buffer; large replies
 * and streams are passed through callbacks, as fast as the client reads. */
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "http/request/reply.h"
#include "http/request/slow_log.h"
#include "http/request/internal/inflight.h"
#include "http/server/library.h"
#include "http/server/router.h"
#include "http/server/server.h"
#include "sys/clock.h"
#include "sys/log.h"
#include "text/jvalue.h"
#include "text/jwrite.h"

enum { STREAM_BLOCK_BYTES = 16 * 1024, REPLY_BLOCK_BYTES = 64 * 1024, REPLY_AT_ONCE_BYTES = 256 * 1024 };

bool request_is_always_served(const struct request *req)
{
    return req->route != NULL && req->route->is_always_served;
}

bool request_is_health_check(const struct request *req)
{
    /* /readyz?maintenance=1 does not count: it may wait, to find out whether the node is safe to stop. */
    return request_is_always_served(req) && !query_has(&req->query, "maintenance");
}

/* Adds a header, unless value is NULL. Returns false if the library fails, which it does only without memory, or for
 * a line break in the value. */
static bool add_header(struct MHD_Response *response, const char *name, const char *value)
{
    if (value == NULL || MHD_add_response_header(response, name, value) == MHD_YES)
        return true;
    log_every(1000, LOG_LEVEL_WARN, "http", "cannot add a reply header; closing the connection", "name=%s", name);
    return false;
}

/* Adds all headers of the reply, except those whose value is NULL. Returns false if one could not be added. */
static bool add_headers(struct exchange *ex, struct MHD_Response *response)
{
    char number[DIGITS_SIZE], cluster[NODE_IDENTITY_SIZE];
    bool ok = add_header(response, MHD_HTTP_HEADER_CONTENT_TYPE, reply_media_type(ex->req.media));
    ok &= add_header(response, "X-Request-Id", ex->req.id);
    ok &= add_header(response, "X-Content-Type-Options", "nosniff"); /* a browser must not run a payload as a page */
    ok &= add_header(response, MHD_HTTP_HEADER_CACHE_CONTROL, "no-store"); /* no delete would reach a cache */

    ok &= add_header(response, "Lethe-Node", digits_of(node_self(http_node(ex->req.http)), number));
    if (node_is_avoided(http_node(ex->req.http)))
        ok &= add_header(response, "Lethe-Degraded", "true");
    if (ex->req.leader != 0) {
        ok &= add_header(response, "Lethe-Leader", digits_of(ex->req.leader, number));
        ok &= add_header(response, "Lethe-Slot-Count", digits_of(node_slot_count(http_node(ex->req.http)), number));
    }
    if (ex->req.leader != 0 || ex->req.err == ERR_NOT_LEADER)
        ok &= add_header(response, "Lethe-Cluster", request_cluster_id(&ex->req, cluster));
    if (ex->req.has_applied_index)
        ok &= add_header(response, "Lethe-Applied-Index", digits_of(ex->req.applied_index, number));

    ok &= add_header(response, MHD_HTTP_HEADER_LOCATION, ex->req.location);
    if (ex->req.etag[0] != '\0')
        ok &= add_header(response, MHD_HTTP_HEADER_ETAG, ex->req.etag);
    ok &= add_header(response, MHD_HTTP_HEADER_RETRY_AFTER, ex->req.retry_after);
    if (ex->req.status == 401 && ex->wants_token)
        ok &= add_header(response, MHD_HTTP_HEADER_WWW_AUTHENTICATE,
                         ex->has_bad_token ? "Bearer realm=\"lethe\", error=\"invalid_token\""
                                           : "Bearer realm=\"lethe\"");
    if (ex->req.status == 405 || ex->req.status == 204) /* 204 is the reply to OPTIONS */
        ok &= add_header(response, MHD_HTTP_HEADER_ALLOW, ex->allow);

    for (uint32_t i = 0; i < ex->req.extra_headers_count; i++)
        ok &= add_header(response, ex->req.extra_headers[i].name, ex->req.extra_headers[i].value);
    struct cors_header cors[CORS_HEADERS_MAX];
    uint32_t cors_count = cors_headers(&loop_of(ex)->http->cors, &ex->req, cors);
    for (uint32_t i = 0; i < cors_count; i++)
        ok &= add_header(response, cors[i].name, cors[i].value);

    if (ex->must_close || http_is_stopping(ex->req.http))
        ok &= add_header(response, MHD_HTTP_HEADER_CONNECTION, "close");
    return ok;
}

static struct bytes body_of(const struct exchange *ex)
{
    return ex->static_body.len > 0 ? ex->static_body : buf_bytes(&ex->req.out);
}

/* Indents a JSON reply, if the client has asked for that with `?pretty`. That needs a copy, so a huge reply stays as
 * it is. */
static void indent_reply(struct exchange *ex)
{
    enum { INDENTATION_USUAL_BYTES = 1024 };
    struct buf indented = {.budget = &ex->budget};
    bool is_json = ex->req.media == MEDIA_JSON || ex->req.media == MEDIA_PROBLEM;
    if (!ex->is_pretty || !is_json || body_of(ex).len > 4 * HTTP_REPLY_MAX_BYTES)
        return;
    if (!buf_try_reserve(&indented, body_of(ex).len + INDENTATION_USUAL_BYTES))
        return;

    jvalue_append_pretty(&indented, body_of(ex));
    ex->static_body = BYTES_NONE; /* it would be sent in place of req.out */
    buf_done(&ex->req.out);
    ex->req.out = indented;
}

/* Drops the calls, the stream or the reply that a handler has prepared, and replies with an error instead. */
static void refuse_instead(struct exchange *ex, const struct why *why)
{
    for (uint32_t i = 0; ex->wants_to_wait && i < ex->req.calls_count; i++)
        blob_unref(ex->req.calls[i].command);
    ex->req.calls_count = 0;
    exchange_end_wait(ex);

    ex->stream_more = NULL;
    ex->static_body = BYTES_NONE;
    ex->req.retry_after = NULL;
    reply_instead(&ex->req, why->err, why);
}

void response_run_handler(struct exchange *ex, request_handler *handler)
{
    exchange_end_wait(ex);
    handler(&ex->req);
    ex->cached_answers = NULL; /* the next handler must not mistake them for the answers to its own queries */

    if (!ex->wants_to_wait && ex->stream_more == NULL)
        indent_reply(ex);
    if (ex->req.media == MEDIA_NDJSON)
        jwrite_escape_line_ends(&ex->req.out, /* start */ 0);
    if (budget_has_refused(&ex->budget))
        refuse_instead(ex, &ex->budget.refusal);

    struct why why;
    if (ex->has_written && ex->wants_to_wait && inflight_cover_wait(ex, &why) != OK)
        refuse_instead(ex, &why);
}

/* Records that len more bytes were passed to the library, and gives the client more time for them. */
static void count_sent(struct exchange *ex, size_t len)
{
    ex->streamed += len;
    connection_extend_deadline(ex, len, ex->req.http->options.reply_timeout_ms);
    node_count_traffic(http_node(ex->req.http), len, 0);
    ex->sent_bytes += len;
}

/* Copies the next bytes of ex->req.out for the library. A client that reads nothing, or too slowly, is
 * disconnected at its deadline. */
static ssize_t copy_to_library(struct exchange *ex, char *to, size_t max)
{
    size_t len = MIN(ex->req.out.len - ex->streamed, max);
    memcpy(to, ex->req.out.data + ex->streamed, len);
    count_sent(ex, len);
    return (ssize_t)len;
}

/* Callback that returns the next bytes of a large reply when the client can take some. */
static ssize_t read_reply(void *cls, uint64_t offset, char *to, size_t max)
{
    struct exchange *ex;
    CAST_OBJ(ex, cls, EXCHANGE_MAGIC);
    assert(offset == ex->streamed);
    return copy_to_library(ex, to, max);
}

/* Lets a stream write its next part. If the last part lacked memory, the stream first pauses until it gets as much. */
static enum stream_next write_part_or_pause(struct exchange *ex)
{
    /* What calls have answered or confirmed must be used at once, because messages could be deleted meanwhile. At
     * shutdown, the stream must be able to end. */
    bool has_called = ex->wants_to_wait && ex->wake_ms == 0;
    bool may_pause = !has_called && !http_is_stopping(ex->req.http);
    exchange_end_wait(ex);

    uint64_t lacking_bytes = ex->refused_bytes - MIN(ex->refused_bytes, ex->budget.used_bytes);
    if (may_pause && !budget_reserve(&ex->budget, lacking_bytes)) {
        /* Streams have no plain sleep, so wait for changes in an empty list of channels. */
        request_wait_changes(&ex->req, NULL, 0, clock_mono_ms() + HTTP_MEMORY_PAUSE_MS, /* next */ NULL);
        return STREAM_WAITS;
    }

    if (!budget_has_refused(&ex->budget))
        ex->refused_bytes = 0;
    return ex->stream_more(&ex->req);
}

enum stream_next response_write_part(struct exchange *ex)
{
    struct why why;
    buf_clear(&ex->req.out);
    ex->streamed = 0;

    /* The operator may have revoked the client's access token since the last part. Then the stream ends. A download of
     * raw bytes ends with a broken connection, so that the client does not take it for complete. */
    if (access_check_again(&ex->req, &why) != OK)
        return ex->req.media == MEDIA_RAW ? STREAM_BREAKS : STREAM_ENDS;

    enum stream_next ret = write_part_or_pause(ex);
    if (ex->budget.refusal.err == ERR_TOO_LARGE) { /* no pause would help */
        log_every(1000, LOG_LEVEL_WARN, "http", "a stream needs more memory than one request may use",
                  "hint=\"raise http.max_inflight_bytes\" " ORIGIN_FIELDS, ORIGIN_ARGS(ex->req.id, ex->req.trace));
        ret = STREAM_BREAKS;
    }

    /* Keep only the part, because the client may take long to read it. */
    exchange_end_part(ex);
    if (ex->req.out.capacity > 2 * ex->req.out.len + HTTP_KEPT_BYTES / 4)
        buf_shrink(&ex->req.out);
    inflight_settle(ex);
    return ret;
}

/* Suspends a stream until the next iteration of its event loop. The client has no deadline meanwhile. */
static void suspend_until_next_turn(struct exchange *ex)
{
    ex->wake_ms = 1; /* a time in the past */
    connection_set_deadline(ex, 0);
    MHD_suspend_connection(connection_of(ex)->handle);
    list_append(&loop_of(ex)->sleepers, &ex->wake_link);
}

/* Starts the wait that a stream has asked for: for calls, or for changes. The client has no deadline meanwhile. */
static void suspend_stream(struct exchange *ex)
{
    /* Only a wait for changes has an end time. */
    bool waits_for_calls = ex->wake_ms == 0;
    assert(ex->wants_to_wait && (waits_for_calls || ex->wakes_on_change));
    connection_set_deadline(ex, 0);
    MHD_suspend_connection(connection_of(ex)->handle);
    if (waits_for_calls)
        suspend_for_calls(ex);
    else
        suspend_for_changes(ex);
}

/* The library calls this when the client can take more of a stream. Copies up to max bytes of the current part,
 * ex->req.out, to `to`, and returns their number. If no data is ready, suspends the connection and returns 0; the
 * library calls again once the connection is resumed. */
static ssize_t read_stream(void *cls, uint64_t offset, char *to, size_t max)
{
    struct exchange *ex;
    (void)offset;
    CAST_OBJ(ex, cls, EXCHANGE_MAGIC);
    if (connection_of(ex)->is_closing)
        return MHD_CONTENT_READER_END_WITH_ERROR;

    /* Once all of the current part is copied, get the next one. */
    while (ex->streamed == ex->req.out.len) {
        /* Producing a part on this thread would block other requests if it takes long or reads the disk. So a pool's
         * thread calls response_write_part instead, stores the return value in part_next, and sets has_part. */
        if ((ex->req.is_long || ex->needs_disk) && !ex->has_part) {
            suspend_for_worker(ex);
            return 0;
        }

        if (!ex->has_part && request_should_yield(&ex->req)) {
            suspend_until_next_turn(ex);
            return 0;
        }

        /* If has_part is set, that thread's part has no bytes left to copy, and part_next says how the stream goes on.
         * Otherwise produce the next part here. */
        enum stream_next next = ex->has_part ? ex->part_next : response_write_part(ex);
        ex->has_part = false;
        switch (next) {
        case STREAM_WROTE:
        case STREAM_AGAIN: /* the part is empty, so the loop gets another */
            break;
        case STREAM_WAITS:
            /* The stream needs data from the disk: the next iteration passes it to a disk-read thread. */
            if (ex->needs_disk)
                break;
            /* Otherwise it waits for a call or for new messages. */
            suspend_stream(ex);
            return 0;
        case STREAM_ENDS:
            /* The connection's timeout is switched off when a stream waits. Make sure that it is on, because the client
             * may never read the last chunk. */
            connection_extend_deadline(ex, /* bytes */ 0, ex->req.http->options.reply_timeout_ms);
            return MHD_CONTENT_READER_END_OF_STREAM;
        case STREAM_BREAKS:
            return MHD_CONTENT_READER_END_WITH_ERROR;
        }
    }

    return copy_to_library(ex, to, max);
}

/* Creates the library's response: with a callback for a stream or a large reply, and from one buffer otherwise.
 * The callbacks count the sent bytes themselves. */
static struct MHD_Response *new_response(struct exchange *ex)
{
    if (ex->stream_more != NULL)
        return MHD_create_response_from_callback(MHD_SIZE_UNKNOWN, STREAM_BLOCK_BYTES, read_stream, ex, NULL);
    if (ex->req.out.len > REPLY_AT_ONCE_BYTES)
        return MHD_create_response_from_callback(ex->req.out.len, REPLY_BLOCK_BYTES, read_reply, ex, NULL);

    struct bytes body = body_of(ex);
    node_count_traffic(http_node(ex->req.http), body.len, 0);
    ex->sent_bytes = body.len;
    /* The body outlives the response, so it needs no copy. */
    const void *data = body.len == 0 ? (const void *)"" : body.data;
    return MHD_create_response_from_buffer(body.len, (void *)(uintptr_t)data, MHD_RESPMEM_PERSISTENT);
}

/* Ends a JSON reply with a newline, so that a shell prompt after it begins on its own line. */
static void end_json_with_newline(struct request *req)
{
    bool is_json = req->media == MEDIA_JSON || req->media == MEDIA_PROBLEM;
    if (is_json && req->out.len > 0 && req->out.data[req->out.len - 1] != '\n')
        buf_put_u8(&req->out, '\n');
}

/* Turns a 503 or 504 for a browser's EventSource into an empty stream. A browser never reconnects after a status other
 * than 200, but it does after an empty stream. */
static void make_event_source_retry(struct exchange *ex)
{
    bool is_temporary = ex->req.status == 503 || ex->req.status == 504;
    if (!is_temporary || ex->req.accepts != MEDIA_EVENTS)
        return;

    /* An EventSource lists only this type in Accept. Other clients that accept events get the error. */
    const char *accept = ex->req.headers.accept;
    if (accept == NULL || strcasecmp(accept, "text/event-stream") != 0)
        return;

    buf_clear(&ex->req.out);
    buf_printf(&ex->req.out, ": %s\nretry: 1000\n\n", err_slug(ex->req.err));
    ex->req.status = 200;
    ex->req.media = MEDIA_EVENTS;

    /* Drop the headers that belonged to the error. */
    ex->req.retry_after = NULL;
    ex->req.has_applied_index = false;
    ex->req.extra_headers_count = 0;
}

enum MHD_Result response_queue(struct exchange *ex)
{
    assert(ex->req.status != 0);

    slow_log_request(&ex->req, clock_mono_us());
    if (ex->stream_more == NULL) {
        make_event_source_retry(ex);
        end_json_with_newline(&ex->req);
    }

    struct MHD_Response *response = new_response(ex);
    assert(response != NULL && "out of memory");
    bool has_all_headers = add_headers(ex, response);

    /* The client may read slowly, so keep only the reply in memory. This must follow add_headers, because header
     * values can be in the request's arena. */
    if (ex->stream_more == NULL)
        exchange_free_all_but_reply(ex);
    inflight_settle(ex);

    ex->stage = REQUEST_REPLIED;
    connection_set_deadline(ex, ex->req.http->options.reply_timeout_ms);

    /* If a header could not be added, close the connection instead of replying. For example, without Lethe-Next-Cursor
     * a list would seem complete. */
    enum MHD_Result ret =
        has_all_headers ? MHD_queue_response(connection_of(ex)->handle, (unsigned)ex->req.status, response) : MHD_NO;
    MHD_destroy_response(response); /* the library keeps its own reference to a queued response */
    return ret;
}
