/* SPDX-License-Identifier: Apache-2.0 */
/* Drives one request through the callbacks of libmicrohttpd, from its first line to the end of the reply.
 *
 * After an error, the stage DISCARD takes the place of BODY: the body is still read, so that the client sees the
 * reply. */
#include <inttypes.h>
#include <string.h>

#include "http/request/reply.h"
#include "http/request/slow_log.h"
#include "http/server/browser.h"
#include "http/server/header_block.h"
#include "http/request/internal/inflight.h"
#include "http/server/library.h"
#include "http/server/server.h"
#include "sys/clock.h"
#include "sys/log.h"

enum {
    BODY_RESERVE_AFTER_BYTES = 256 * 1024,
    BODY_PAUSE_EVERY_BYTES = 256 * 1024, /* see pause_body_if_due */
    BODY_PAUSE_MS = 4
};

static struct connection *connection_of_handle(struct MHD_Connection *handle)
{
    const union MHD_ConnectionInfo *info = MHD_get_connection_info(handle, MHD_CONNECTION_INFO_SOCKET_CONTEXT);
    struct connection *connection;
    CAST_OBJ(connection, info->socket_context, CONNECTION_MAGIC);
    return connection;
}

void *exchange_on_target(void *cls, const char *target, struct MHD_Connection *handle)
{
    struct loop *loop = cls;
    struct connection *connection = connection_of_handle(handle);
    uint64_t header_end_ms = loop->now_ms + loop->http->shared.options.header_timeout_ms;

    atomic_fetch_add_explicit(&loop->requests, 1, memory_order_relaxed);
    exchange_begin(&connection->exchange, target);

    /* The connection had its idle timeout so far. From here on, the headers must arrive within their own limit. */
    if (connection->deadline_ms > header_end_ms)
        connection->deadline_ms = header_end_ms;
    return &connection->exchange;
}

size_t exchange_leave_escapes(void *cls, struct MHD_Connection *handle, char *text)
{
    (void)cls;
    (void)handle;
    return strlen(text);
}

/* Adds a finished request to the metrics of its loop. */
static void count_request(struct loop *loop, const struct request *req)
{
    if (req->status == 0)
        return; /* the client disconnected before the reply */

    struct http_stats *stats = loop->stats;

    /* Count the request by route and by class of status (1xx, 2xx, ...). */
    uint8_t route_index = req->route == NULL ? STATS_ROUTES_MAX - 1 : loop->http->stats_of_route[req->route - routes];
    stats_add(&stats->routes[route_index].by_class[req->status / 100 - 1], 1);
    if (req->status >= 500)
        stats_add(&stats->failed[reply_public_error(req->err)], 1);
    stats_add(&stats->unauthorized, req->status == 401);
    stats_add(&stats->forbidden, req->status == 403);
    stats_observe(&stats->routes[route_index].latency, timing_total_us(&req->timing));
    for (enum timing_step step = 0; step < TIMING_STEPS; step++)
        stats_add(&stats->steps_us[step], req->timing.spent_us[step]);
}

/* Returns whether the library has closed the connection of a waiting change that has certainly had no effect. No
 * handler runs then, so none replies with the refusal. */
static bool is_dropped_change(const struct exchange *ex)
{
    const struct request *req = &ex->req;
    if (ex->stage != REQUEST_WAITING || req->calls_count == 0 || req->is_reader ||
        strcmp(req->route->method, "GET") == 0)
        return false;
    return !ex->has_written || ex->abandoned_calls == req->calls_count;
}

static bool asks_to_wait(const struct request *req)
{
    return query_has(&req->query, "wait") || query_has(&req->query, "wait_for");
}

/* Ends the timing of a wait. After one that the client has asked for, the timing begins anew. The calls of a wait run
 * side by side, so only the slowest one has delayed the request. */
static void time_wait(struct exchange *ex)
{
    struct request *req = &ex->req;
    uint64_t now_us = clock_mono_us();
    bool has_called = ex->wake_ms == 0;
    if (!has_called && (ex->wakes_on_change || asks_to_wait(req))) {
        req->timing = timing_begin(TIMING_PROCESSING, now_us);
        memset(&req->slowest_call, 0, sizeof(req->slowest_call));
        return;
    }

    const struct timing *slowest = NULL;
    for (const struct node_call *call = req->calls; call < req->calls + req->calls_count && has_called; call++) {
        uint64_t took_us = timing_total_us(&call->timing);
        if (slowest == NULL || took_us > timing_total_us(slowest))
            slowest = &call->timing;

        enum err err = call->err != OK && reply_status_of(call->err) >= 500 ? call->err : OK;
        bool has_failed = err != OK, had_failed = req->slowest_call.err != OK;
        if (has_failed != had_failed ? has_failed : took_us >= req->slowest_call.took_us) {
            node_id leader = call->priv.forwarded_to != 0 ? call->priv.forwarded_to : call->leader;
            req->slowest_call = (struct request_call_note){true, call->slot, leader, err, took_us};
        }
    }

    if (slowest != NULL)
        timing_merge(&req->timing, slowest->spent_us, now_us);
    timing_enter(&req->timing, TIMING_PROCESSING, now_us);
}

/* Logs a request whose connection has ended while the server worked on it. The slowest requests end like this, because
 * their clients give up. */
static void log_if_unanswered(struct exchange *ex)
{
    if (ex->stage == REQUEST_WAITING)
        time_wait(ex);
    if (ex->stage == REQUEST_WAITING || ex->stage == REQUEST_ON_WORKER)
        slow_log_request(&ex->req, clock_mono_us());
}

void exchange_on_end(void *cls, struct MHD_Connection *handle, void **request_context,
                     enum MHD_RequestTerminationCode how)
{
    struct loop *loop = cls;
    struct exchange *ex;
    (void)handle;
    if (*request_context == NULL)
        return;
    CAST_OBJ(ex, *request_context, EXCHANGE_MAGIC);
    *request_context = NULL;
    log_if_unanswered(ex);
    bool is_cut_stream =
        ex->stage == REQUEST_REPLIED && ex->stream_more != NULL && how != MHD_REQUEST_TERMINATED_COMPLETED_OK;
    if (is_cut_stream && http_is_stopping(ex->req.http))
        slow_log_stopped_stream(&ex->req, clock_mono_us());

    /* Normally the handler that follows a wait frees the results of the calls. If the connection has broken during a
     * wait or a stream (stream_more is set), that handler never runs, so free them here. */
    if (ex->stage == REQUEST_WAITING || ex->stream_more != NULL)
        for (uint32_t i = 0; i < ex->req.calls_count; i++)
            node_call_free_result(&ex->req.calls[i]);

    if (is_dropped_change(ex)) {
        ex->req.err = ERR_BAD_REQUEST;
        ex->req.status = reply_status_of(ex->req.err);
    }

    const char *remote = connection_of(ex)->remote;
    access_audit(&ex->req, remote);
    access_log(&ex->req, remote);

    count_request(loop, &ex->req);
    exchange_end(ex);

    /* Keep the connection for the client's next request. */
    if (!connection_of(ex)->is_closing) {
        connection_set_deadline(ex, loop->http->shared.options.idle_timeout_ms);
        connection_become_idle(connection_of(ex));
    }
    atomic_fetch_sub_explicit(&loop->requests, 1, memory_order_relaxed);
}

/* Remembers which leader the finished calls have found for the channel in the path. The reply names it, so that the
 * client can send its next request there. */
static void note_leader_for_reply(struct request *req)
{
    for (uint32_t i = 0; req->has_channel_in_path && i < req->calls_count; i++)
        if (req->calls[i].slot == req->slot)
            req->leader = req->calls[i].leader;
}

/* Runs a handler on this event loop, and then queues its reply, or suspends the connection for the wait that the
 * handler has asked for. A slow handler is passed to a pool instead. */
static enum MHD_Result run_handler(struct exchange *ex, request_handler *handler)
{
    connection_set_deadline(ex, 0); /* the client has no deadline while the server works */

    if (ex->req.is_long || ex->needs_disk || ex->req.body.len > HTTP_LONG_BODY_BYTES) {
        ex->next_handler = handler;
        ex->stage = REQUEST_ON_WORKER;
        suspend_for_worker(ex);
        return MHD_YES;
    }

    response_run_handler(ex, handler);
    if (!ex->wants_to_wait)
        return response_queue(ex);

    MHD_suspend_connection(connection_of(ex)->handle);
    suspend_wait(ex);
    return MHD_YES;
}

/* Replies to OPTIONS. For a channel, the reply names the leader that this node knows, without asking another node. So
 * a client that waits for a silent leader can find out at once whether it has been replaced. */
static void reply_to_options(struct request *req)
{
    struct node_slot slot;
    if (req->has_channel_in_path && node_get_slot_without_counts(http_node(req->http), req->slot, &slot))
        req->leader = slot.leader;

    reply_send(req, 204, MEDIA_NONE);
}

/* The handler of a request that the server refuses; req->refusal says why. */
static void reply_with_refusal(struct request *req)
{
    reply_problem(req, req->refusal, &req->refusal_why);
}

/* Returns whether the request comes from an operator, an ordinary client, or an anonymous caller. That decides which
 * limits apply: operators have a small reserve of connections and memory, so that they can reach an overloaded node. */
static enum caller_kind classify_caller(struct request *req)
{
    const unsigned operator_roles = ROLE_ADMIN | ROLE_METRICS;
    unsigned roles = 0;
    if (req->http->access->has_tokens) {
        /* A caller without a valid token gets no roles. */
        roles = access_token_roles(req);
    } else if (req->route != NULL && access_is_open_to(req)) {
        /* Without tokens, the node cannot tell its callers apart. Assume that the caller has the roles that the
         * route requires. But a request that asks to wait counts as a client's, because it would occupy the operators'
         * reserve for long. */
        roles = req->route->access & ROLES_ALL;
        if (asks_to_wait(req))
            return CALLER_CLIENT;
    }

    if (roles == 0)
        return CALLER_ANONYMOUS;
    return (roles & operator_roles) != 0 ? CALLER_OPERATOR : CALLER_CLIENT;
}

/* Reads the header block, finds the route, and checks the request against it. Errors are described in
 * req.refusal_why. */
static enum err check_header_block(struct exchange *ex, const char *method, const char *version)
{
    struct request *req = &ex->req;
    enum err err = header_block_read(ex, method, version, &req->refusal_why);
    request_set_id(req); /* the reply to a malformed header block needs an id too */
    if (err != OK) {
        ex->must_close = true; /* it is unknown where the next request begins */
        /* Some routes have their own format for errors, so try to find the route all the same. */
        request_find_route(req, method, /* why */ NULL);
        return err;
    }

    /* The header block is valid HTTP. Now apply the rules of the API: find the route, check access, and parse the path
     * and the query. */
    err = request_read_header_block(req, method, &req->refusal_why);
    if (err != OK)
        return err;
    return browser_check(loop_of(ex)->http, req, &req->refusal_why);
}

/* Checks that the server can take a valid request now. This comes before the body is read, while a refusal is still
 * cheap. Errors are described in req.refusal_why. */
static enum err admit(struct exchange *ex)
{
    struct request *req = &ex->req;
    if (connection_of(ex)->capacity.kind == CAPACITY_LOBBY) {
        enum err err = connection_leave_lobby(connection_of(ex), &req->refusal_why);
        if (err != OK)
            return err;
    }

    if (http_is_stopping(req->http) && !request_is_always_served(req))
        return why_set(&req->refusal_why, ERR_STOPPING, "the server is stopping");
    if (req->route != NULL && req->route->needs_queue_space && node_refuses_command(req->http->node))
        return why_set(&req->refusal_why, ERR_QUEUE_FULL, "too many writes in progress on this node, retry later");

    /* Now that the caller is known, the budget can be asked for the memory that the header block has taken. */
    budget_reserve(&ex->budget, 0);
    return budget_check(&ex->budget, &req->refusal_why);
}

/* Returns whether a refused request gets its reply at once. Otherwise its body is read and discarded first, so that the
 * client sees the reply and can use the connection again. */
static bool must_refuse_at_once(const struct exchange *ex)
{
    const struct request_headers *headers = &ex->req.headers;
    if (ex->must_close)
        return true;

    bool has_body = headers->has_transfer_encoding || headers->content_length > 0;
    if (!has_body)
        return false;

    /* A client that waits for "100 Continue" has not sent its body yet. */
    return headers->expects_continue || headers->content_length > ex->max_discarded_bytes;
}

/* Checks a request whose headers have arrived, and decides whether its body is collected or discarded. */
static enum MHD_Result on_header_block(struct exchange *ex, const char *method, const char *version)
{
    struct connection *connection = connection_of(ex);
    if (connection->is_closing)
        return MHD_NO; /* the client could not receive the reply */
    connection_end_idle(connection);

    /* Classify the caller even if the header block is refused: the memory of the error reply counts against the limit
     * for that kind of caller. */
    enum err err = check_header_block(ex, method, version);
    ex->caller_kind = classify_caller(&ex->req);
    ex->stage = REQUEST_BODY;
    if (err == OK)
        err = admit(ex);
    /* A connection above the normal limit uses spare capacity: the lobby, or that for operators. Close it after this
     * one request, to free that for others. */
    ex->must_close |= connection->capacity.kind != CAPACITY_CLIENT;

    ex->req.refusal = err;
    if (err != OK)
        ex->stage = REQUEST_DISCARD;
    connection_set_deadline(ex, ex->req.http->options.body_timeout_ms);
    /* The body of a refused request is read only up to a limit, which is small for a caller without a valid token. */
    ex->max_discarded_bytes = err == ERR_UNAUTHORIZED ? HTTP_MAX_ANONYMOUS_BYTES : HTTP_MAX_DISCARDED_BYTES;

    /* An error is normally sent after the body was discarded. If it must be sent now, the body stays unread, so the
     * connection cannot be used again. */
    if (err != OK && must_refuse_at_once(ex)) {
        ex->must_close = true;
        ex->req.timing = timing_begin(TIMING_PROCESSING, clock_mono_us());
        return run_handler(ex, reply_with_refusal);
    }
    return MHD_YES;
}

/* Refuses the request with err while its body arrives. Frees what was collected; the rest will be discarded. */
static void refuse_during_body(struct exchange *ex, enum err err)
{
    ex->req.refusal = err;
    ex->stage = REQUEST_DISCARD;
    buf_done(&ex->body_buf);
    inflight_settle(ex);
}

/* Makes room for len more bytes of the body. Returns false if the budget refuses that.
 *
 * A large request asks at once for all that it will need: for its body, its commands, and half as much for what is
 * parsed. Otherwise many uploads could each get a part of the memory, and none of them enough. It first has to send
 * BODY_RESERVE_AFTER_BYTES, so that a client cannot claim memory for nothing. */
static bool reserve_body(struct exchange *ex, size_t len)
{
    struct buf *body = &ex->body_buf;
    if (ex->received_bytes <= BODY_RESERVE_AFTER_BYTES)
        return buf_try_reserve(body, len);

    uint64_t announced_bytes = MIN(ex->req.headers.content_length, HTTP_TUNED(ex->req.http, max_body_bytes));
    uint64_t body_bytes = MAX(announced_bytes, ex->received_bytes);
    uint64_t total_bytes = MIN(2 * body_bytes + body_bytes / 2, inflight_request_max(ex));
    return budget_reserve(&ex->budget, total_bytes - MIN(total_bytes, ex->budget.used_bytes)) &&
           buf_try_reserve(body, body_bytes - body->len);
}

/* Call this after len more bytes of a body have arrived. Suspends the connection briefly after each
 * BODY_PAUSE_EVERY_BYTES. Otherwise a client that keeps sending large bodies would occupy this event loop and slow
 * down all other clients. */
static void pause_body_if_due(struct exchange *ex, size_t len)
{
    uint64_t steps_before = (ex->received_bytes - len) / BODY_PAUSE_EVERY_BYTES;
    uint64_t steps_now = ex->received_bytes / BODY_PAUSE_EVERY_BYTES;
    bool has_passed_step = steps_now != steps_before;
    bool is_complete = ex->received_bytes == ex->req.headers.content_length;
    if (!has_passed_step || is_complete)
        return;

    MHD_suspend_connection(connection_of(ex)->handle);
    ex->wake_ms = clock_mono_ms() + BODY_PAUSE_MS; /* loop->now_ms may be so old that the pause would already be over */
    list_append(&loop_of(ex)->sleepers, &ex->wake_link); /* the loop resumes it at wake_ms */
}

/* Appends len bytes to the body, if the limits on its size and on memory allow that. ex->received_bytes already
 * includes them. Errors are described in req.refusal_why. */
static enum err collect_body(struct exchange *ex, const char *data, size_t len)
{
    uint64_t max = HTTP_TUNED(ex->req.http, max_body_bytes);
    if (ex->received_bytes > max)
        return why_set(&ex->req.refusal_why, ERR_TOO_LARGE, "the body is too large: 'http.max_body_bytes' is %" PRIu64,
                       max);
    if (!reserve_body(ex, len))
        return budget_check(&ex->budget, &ex->req.refusal_why);
    buf_append(&ex->body_buf, data, len);
    return OK;
}

/* Handles the next len bytes of the body. Returns MHD_NO, which closes the connection, if there is too much to
 * discard. */
static enum MHD_Result on_body(struct exchange *ex, const char *data, size_t len)
{
    ex->received_bytes += len;
    node_count_traffic(http_node(ex->req.http), 0, len);

    /* Each byte earns the client more time, so only a slow or silent client times out. */
    connection_extend_deadline(ex, len, ex->req.http->options.body_timeout_ms);

    if (ex->stage == REQUEST_BODY) {
        enum err err = collect_body(ex, data, len);
        if (err != OK)
            refuse_during_body(ex, err);
    }

    /* Give up on a refused request whose body goes on for too long. An accepted body never gets this large, because
     * collect_body refuses it earlier. */
    if (ex->received_bytes > ex->max_discarded_bytes)
        return MHD_NO;

    pause_body_if_due(ex, len);
    return MHD_YES;
}

/* Returns whether a lack of memory must not replace the reply: for a health check, and for an operator's action, which
 * can take effect without a call. Both have small replies. */
static bool is_exempt_from_budget(const struct exchange *ex)
{
    const struct route *route = ex->req.route;
    bool is_action =
        ex->caller_kind == CALLER_OPERATOR && (route->access & ROLE_ADMIN) != 0 && strcmp(route->method, "GET") != 0;
    return is_action || request_is_health_check(&ex->req);
}

/* Runs the first handler of a request whose body is complete. */
static enum MHD_Result on_body_end(struct exchange *ex)
{
    /* The body had arrived when this turn of the event loop began. */
    uint64_t now_us = clock_mono_us();
    ex->req.timing = timing_begin(TIMING_QUEUE, MIN((loop_of(ex)->now_ms + 1) * 1000, now_us));
    timing_enter(&ex->req.timing, TIMING_PROCESSING, now_us);

    ex->req.timeout_start_ms = loop_of(ex)->now_ms;
    if (ex->stage == REQUEST_DISCARD)
        return run_handler(ex, reply_with_refusal);

    /* Only OPTIONS passes the checks of the header block without a route. */
    if (ex->req.route == NULL)
        return run_handler(ex, reply_to_options);

    ex->is_exempt = is_exempt_from_budget(ex);
    ex->req.refusal = request_read_body(&ex->req, &ex->req.refusal_why);
    return run_handler(ex, ex->req.refusal == OK ? ex->req.route->run : reply_with_refusal);
}

/* The library calls this when the header block has arrived, for each piece of the body, at the end of the body, and
 * each time that the connection is resumed. Setting *data_len to 0 tells it that the piece was consumed. Returning
 * MHD_NO closes the connection. */
enum MHD_Result exchange_on_request(void *cls, struct MHD_Connection *handle, const char *url, const char *method,
                                    const char *version, const char *data, size_t *data_len, void **request_context)
{
    struct exchange *ex;
    (void)cls;
    (void)handle;
    (void)url;
    CAST_OBJ(ex, *request_context, EXCHANGE_MAGIC);

    switch (ex->stage) {
    case REQUEST_NEW:
        return on_header_block(ex, method, version);
    case REQUEST_BODY:
    case REQUEST_DISCARD:
        if (*data_len > 0) {
            enum MHD_Result ret = on_body(ex, data, *data_len);
            *data_len = 0;
            return ret;
        }
        return on_body_end(ex);
    case REQUEST_WAITING:
        /* The wait that a handler has asked for is over. A reader's client may have disconnected meanwhile. */
        if (ex->req.is_reader && connection_of(ex)->is_closing)
            return MHD_NO;

        /* Save what the finished calls have brought: the answers of other nodes, and the slot's leader. */
        time_wait(ex);
        exchange_keep_remote_answers(ex);
        note_leader_for_reply(&ex->req);
        /* A reader can wait for long, so its token may have been revoked meanwhile. */
        if (ex->req.is_reader)
            ex->req.refusal = access_check_again(&ex->req, &ex->req.refusal_why);
        if (ex->req.refusal != OK)
            return run_handler(ex, reply_with_refusal);

        exchange_try_cache(ex);
        return run_handler(ex, ex->next_handler);
    case REQUEST_ON_WORKER: /* a worker has run the last handler, so the reply is ready */
        return response_queue(ex);
    case REQUEST_REPLIED:
        break;
    }
    /* The client sends a body although the request was already refused. */
    *data_len = 0;
    return MHD_YES;
}
