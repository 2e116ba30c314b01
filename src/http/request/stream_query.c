/* SPDX-License-Identifier: Apache-2.0 */
/* Chooses between this node's store and a READ call, for each part of a stream. */
#include "http/request/stream_query.h"

#include "http/request/internal/exchange.h"
#include "sys/clock.h"

/* Returns the consistency for the stream's READ calls. */
static enum node_consistency consistency_of(const struct stream_query *reads)
{
    if (!reads->may_forward)
        return NODE_LOCAL;
    return reads->is_linearizable ? NODE_LINEARIZABLE : NODE_LEADER;
}

/* Starts a READ call with the stream's queries. It needs no next handler, because the stream's `more` runs again. */
static void start_call(struct request *req, struct stream_query *reads)
{
    struct node_call *call = &req->call;
    request_prepare_read(req, call, req->slot, consistency_of(reads));
    call->read.queries = reads->queries;
    call->read.queries_count = reads->queries_count;
    call->deadline_ms = clock_mono_ms() + HTTP_TUNED(req->http, request_timeout_ms);

    request_wait_calls(req, call, 1, /* next */ NULL);
    reads->is_calling = true;
}

/* Runs the queries on this node's store. On an event loop, fails with ERR_WOULD_WAIT instead of waiting for the
 * disk. */
static enum err read_local_store(struct request *req, struct stream_query *reads, struct why *why)
{
    struct exchange *ex = exchange_of(req);
    struct node *node = http_node(req->http);
    enum err err = OK;
    for (uint32_t i = 0; err == OK && i < reads->queries_count; i++)
        if (ex->is_on_worker)
            err = node_ask(node, &reads->queries[i], &ex->scratch, &reads->answers[i], why);
        else
            err = node_try_ask(node, &reads->queries[i], &ex->scratch, &reads->answers[i], why);
    return err;
}

/* Decodes the answers that another node has sent for req->call into reads->answers. */
static enum err decode_answers(struct request *req, struct stream_query *reads, struct why *why)
{
    enum err err = OK;
    for (uint32_t i = 0; err == OK && i < reads->queries_count; i++)
        err = node_answer(http_node(req->http), &req->call, i, &exchange_of(req)->scratch, &reads->answers[i], why);
    return err;
}

/* Gets the answers after the READ call has ended. Either another node has sent them, or the call has only confirmed
 * that this node may read its own store. */
static enum err finish_call(struct request *req, struct stream_query *reads, struct why *why)
{
    struct exchange *ex = exchange_of(req);
    struct node_call *call = &req->call;
    reads->is_calling = false;
    if (call->err != OK)
        return why_set(why, call->err, "%s", call->why.text);

    bool is_remote = call->answer != NULL;

    /* The decoded answers point into the other node's reply, call->answer. So move that reply to ex->part_answer, which
     * the server frees when this part of the stream is written. Clear call->answer only after decode_answers has read
     * it. */
    ex->part_answer = call->answer;
    enum err err = is_remote ? decode_answers(req, reads, why) : read_local_store(req, reads, why);
    call->answer = NULL; /* ex->part_answer owns it now */

    reads->served_by = call->served_by;
    reads->needs_read_call = is_remote; /* after a local answer, the next part needs no call */
    return err;
}

/* Returns whether reads->answers may contain payloads of messages. If in doubt, returns true: only a query for the
 * changes of a channel is examined, and has no payloads if it found no new or edited message. */
static bool may_have_payloads(const struct stream_query *reads)
{
    if (reads->queries[0].kind != MSG_QUERY_CHANGES)
        return true;
    const struct msg_change *change = &reads->answers[0].changes.items[0];
    return change->messages_count > 0 || change->edited_count > 0;
}

/* The fast way to read a part: runs the queries on this node's store, without a READ call. If the replica turns out to
 * be missing or out of date, sets reads->needs_read_call. The caller must then ignore the result, and make a READ
 * call. */
static enum err read_without_call(struct request *req, struct stream_query *reads, struct why *why)
{
    struct node *node = http_node(req->http);

    /* The replica must be current before the read, or the read may see old data. Check again afterwards, because the
     * replica can fall behind during a slow read. */
    bool was_current = node_is_current(node, req->slot);
    enum err err = read_local_store(req, reads, why);
    bool is_current = was_current && node_is_current(node, req->slot);
    reads->served_by = node_self(node);

    /* A call is needed in two cases:
     * - The answers may contain messages, and the replica is not current. It may have missed a delete, and deleted
     *   messages must not be sent.
     * - This node has no usable replica (ERR_UNREADY), and the stream allows another node to answer (may_forward). */
    bool may_be_deleted = err == OK && !is_current && may_have_payloads(reads);
    reads->needs_read_call = may_be_deleted || (err == ERR_UNREADY && reads->may_forward);
    return err;
}

enum err stream_query_read(struct request *req, struct stream_query *reads, bool *ret_waits, struct why *why)
{
    enum err err = OK;
    *ret_waits = false;

    if (reads->is_calling) {
        /* The stream has waited for a READ call, which has now ended. */
        err = finish_call(req, reads, why);
    } else {
        /* Normally, read this node's store directly. If the replica is missing or out of date, read_without_call sets
         * needs_read_call. That flag stays set as long as other nodes answer the calls. */
        if (!reads->needs_read_call)
            err = read_without_call(req, reads, why);
        if (reads->needs_read_call)
            start_call(req, reads);
    }

    exchange_of(req)->needs_disk = err == ERR_WOULD_WAIT;
    *ret_waits = reads->is_calling || err == ERR_WOULD_WAIT;
    return *ret_waits ? OK : err;
}
