/* SPDX-License-Identifier: Apache-2.0 */
/* Prepares calls of the node for handlers, and records in the exchange what a handler waits for (request.h). The
 * waiting itself is done by server/suspend.c. */
#include "http/request/request.h"

#include <string.h>

#include "http/request/internal/exchange.h"
#include "http/request/limits.h"
#include "http/request/reply.h"
#include "sys/clock.h"
#include "text/jwrite.h"
#include "wire/command.h"
#include "wire/level.h"

void request_prepare_call(struct request *req, struct node_call *call, enum node_call_kind kind, uint32_t slot)
{
    memset(call, 0, sizeof(*call));
    call->kind = kind;
    call->slot = slot;
    call->request_id = req->id;
    call->trace_id = req->trace;
    call->deadline_ms = req->timeout_start_ms + HTTP_TUNED(req->http, request_timeout_ms);
}

void request_prepare_read(struct request *req, struct node_call *call, uint32_t slot, enum node_consistency consistency)
{
    request_prepare_call(req, call, NODE_CALL_READ, slot);
    call->read.consistency = consistency;
    call->read.queries = req->queries;
    call->read.queries_count = req->queries_count;
}

struct msg_query *request_ask(struct request *req, enum msg_query_kind kind)
{
    /* Memory in an arena cannot grow, so copy the queries into a larger array. */
    struct msg_query *queries = arena_zero(&req->arena, (req->queries_count + 1) * sizeof(*queries));
    if (req->queries_count > 0)
        memcpy(queries, req->queries, req->queries_count * sizeof(*queries));
    req->queries = queries;

    struct msg_query *query = &queries[req->queries_count++];
    *query = (struct msg_query){.kind = (uint8_t)kind, .channel = req->channel, .slot = req->slot};
    return query;
}

enum err request_answer(struct request *req, const struct node_call *call, uint32_t at, struct msg_answer *ret,
                        struct why *why)
{
    const struct local_answer *cached = exchange_of(req)->cached_answers;
    if (cached == NULL || call != &req->call)
        return node_answer(http_node(req->http), call, at, &exchange_of(req)->answers, ret, why);

    assert(at < call->read.queries_count);
    *ret = cached[at].answer;
    return cached[at].err == OK ? OK : why_set(why, cached[at].err, "%s", cached[at].why.text);
}

void request_free_answers(struct request *req)
{
    exchange_free_answers(exchange_of(req));
}

bool request_is_postponed(const struct node_call *call)
{
    return call->err == ERR_WOULD_WAIT;
}

void request_prepare_command(struct request *req, struct node_call *call, uint32_t slot, struct blob *command)
{
    request_prepare_call(req, call, NODE_CALL_COMMAND, slot);
    call->command = command;
    exchange_charge_wait(exchange_of(req), command->len);
}

void request_date_append(const struct request *req, struct command *append)
{
    const struct node *node = http_node(req->http);
    if (!node_level_is_reached(node, WIRE_LEVEL_3))
        return;
    append->flags |= COMMAND_DATED;
    append->append.sent_ms = node_trusted_ms(node);
}

void request_wait_calls(struct request *req, struct node_call *calls, uint32_t count, request_handler *next)
{
    struct exchange *ex = exchange_of(req);
    assert(count > 0 && !ex->wants_to_wait); /* a handler can ask for only one wait */
    ex->wants_to_wait = true;
    ex->wake_ms = 0; /* no timer: only the end of the calls ends this wait */
    req->calls = calls;
    req->calls_count = count;
    ex->next_handler = next;
}

void request_wait_until(struct request *req, uint64_t wake_ms, request_handler *next)
{
    struct exchange *ex = exchange_of(req);
    assert(wake_ms > 0 && !ex->wants_to_wait); /* 0 would mean a wait for calls; a handler can ask for only one wait */
    ex->wants_to_wait = true;
    req->calls_count = 0;
    ex->wake_ms = wake_ms;
    ex->wakes_on_change = false;
    ex->next_handler = next;
}

void request_yield(struct request *req, request_handler *next)
{
    request_wait_until(req, 1, next); /* a time that has passed */
}

enum { POLL_INTERVAL_MS = 20, POLL_MAX_MS = 2000 };

bool request_poll_again(struct request *req, request_handler *next)
{
    struct exchange *ex = exchange_of(req);
    uint64_t now_ms = clock_mono_ms();
    if (ex->first_poll_ms == 0)
        ex->first_poll_ms = now_ms;

    if (now_ms - ex->first_poll_ms >= POLL_MAX_MS || http_is_stopping(req->http))
        return false;
    request_wait_until(req, now_ms + POLL_INTERVAL_MS, next);
    return true;
}

void request_wait_changes(struct request *req, const struct request_interest *interests, uint32_t count,
                          uint64_t wake_ms, request_handler *next)
{
    struct exchange *ex = exchange_of(req);
    assert(req->is_reader);
    request_wait_until(req, wake_ms, next);
    ex->wakes_on_change = true;
    ex->interests = interests;
    ex->interests_count = count;
    exchange_charge_wait(ex, (uint64_t)count * HTTP_INTEREST_BYTES);
}

void request_wait_applied(struct request *req, uint64_t index, uint64_t wake_ms, request_handler *next)
{
    struct request_interest *interest = &exchange_of(req)->own_interest;
    *interest = (struct request_interest){req->slot, channel_hash(req->channel), index};
    request_wait_changes(req, interest, 1, wake_ms, next);
}

struct arena *request_scratch(struct request *req)
{
    return &exchange_of(req)->scratch;
}

struct arena request_new_arena(struct request *req)
{
    return (struct arena){.budget = &exchange_of(req)->budget};
}

enum err request_reserve(struct request *req, uint64_t bytes, struct why *why)
{
    struct exchange *ex = exchange_of(req);
    if (budget_reserve(&ex->budget, bytes))
        ex->reserved_bytes = MAX(ex->reserved_bytes, ex->budget.used_bytes + bytes);
    return budget_check(&ex->budget, why);
}

bool request_lacks_memory(const struct request *req)
{
    return budget_has_refused(&exchange_of(req)->budget);
}

uint64_t request_memory_of_others(const struct request *req)
{
    uint64_t all_bytes = atomic_load(&req->http->inflight_bytes);
    return all_bytes - MIN(all_bytes, exchange_of(req)->budget.granted_bytes - HTTP_KEPT_BYTES);
}

void request_free_body(struct request *req)
{
    req->body = BYTES_NONE;
    buf_done(&exchange_of(req)->body_buf);
}

enum err request_admit_reader(struct request *req, struct why *why)
{
    if (!exchange_count_reader(exchange_of(req)))
        return why_set(why, ERR_BUSY, "too many waiting syncs and streams: %u are open, retry later",
                       atomic_load(&req->http->readers_count));
    req->is_reader = true;
    return OK;
}

void request_stream(struct request *req, enum media media, request_stream_more *more, void *state)
{
    reply_send(req, 200, media);

    /* HEAD gets no stream. Otherwise libmicrohttpd would send the final chunk of a chunked body, although HEAD has no
     * body. */
    if (exchange_of(req)->is_head)
        return;

    req->calls_count = 0; /* so that the server does not take the earlier calls for calls of the stream */
    req->is_long = true;  /* `more` runs on a disk-read thread until the stream clears this */
    exchange_of(req)->stream_more = more;
    req->stream_state = state;
}

bool request_finish_lines(struct request *req, size_t start)
{
    jwrite_escape_line_ends(&req->out, start);
    if (!request_lacks_memory(req))
        return true;
    req->out.len = start;
    return false;
}

bool request_should_yield(const struct request *req)
{
    const struct exchange *ex = exchange_of(req);
    if (ex->is_on_worker)
        return clock_mono_ms() - ex->worker_since_ms >= HTTP_WORKER_YIELD_MS;
    return clock_mono_ms() - *ex->turn_ms >= HTTP_TURN_MS;
}
