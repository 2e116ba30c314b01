/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the queries for the next part of a stream, on this node's store or through another node (stream_query.h). */
#include "http/request/stream_query.h"

#include "http/request/internal/exchange.h"
#include "sys/clock.h"

static void ask(struct request *req, struct stream_query *reader)
{
    struct node_call *call = &req->call;
    /* NODE_LEADER reads at the leader, without confirming with a majority that it still leads. That is enough for a
     * stream that began with a linearizable read: it only has to avoid sending data that the leader has not applied. */
    request_prepare_read(req, call, req->slot, reader->confirms ? NODE_LINEARIZABLE : NODE_LEADER);
    call->read.queries = reader->queries;
    call->read.queries_count = reader->queries_count;
    call->deadline_ms = clock_mono_ms() + HTTP_TUNED(req->http, request_timeout_ms);
    request_wait_calls(req, call, 1, NULL);
    reader->is_asked = true;
}

/* Runs the queries on this node's store. On an event loop, fails with ERR_WOULD_WAIT instead of waiting for the
 * disk. */
static enum err read_here(struct request *req, struct stream_query *reader, struct why *why)
{
    struct exchange *ex = exchange_of(req);
    struct node *node = http_node(req->http);
    enum err err = OK;
    for (uint32_t i = 0; err == OK && i < reader->queries_count; i++)
        err = (ex->is_away ? node_ask : node_try_ask)(node, &reader->queries[i], &ex->part, &reader->answers[i], why);
    return err;
}

static enum err take(struct request *req, struct stream_query *reader, struct why *why)
{
    struct exchange *ex = exchange_of(req);
    struct node_call *call = &req->call;
    reader->is_asked = false;
    if (call->err != OK)
        return why_set(why, call->err, "%s", call->why.text);
    ex->part_answer = call->answer;
    enum err err = call->answer == NULL ? read_here(req, reader, why) : OK;
    for (uint32_t i = 0; err == OK && call->answer != NULL && i < reader->queries_count; i++)
        err = node_answer(http_node(req->http), call, i, &ex->part, &reader->answers[i], why);
    call->answer = NULL;
    reader->served_by = call->served_by;
    reader->by_call = ex->part_answer != NULL; /* after a local answer, the next part needs no call */
    return err;
}

enum err stream_query_read(struct request *req, struct stream_query *reader, bool *ret_waits, struct why *why)
{
    enum err err = OK;
    *ret_waits = false;
    if (reader->is_asked) {
        err = take(req, reader, why);
    } else {
        if (!reader->by_call) {
            err = read_here(req, reader, why);
            reader->served_by = node_self(http_node(req->http));
            reader->by_call = err == ERR_UNREADY && reader->may_forward;
        }
        if (reader->by_call)
            ask(req, reader);
    }
    exchange_of(req)->needs_disk = err == ERR_WOULD_WAIT;
    *ret_waits = reader->is_asked || err == ERR_WOULD_WAIT;
    return *ret_waits ? OK : err;
}
