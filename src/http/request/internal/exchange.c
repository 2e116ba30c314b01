/* SPDX-License-Identifier: Apache-2.0 */
/* Sets up the server's state for an HTTP request, and frees it when the request ends. */
#include "http/request/internal/exchange.h"

#include <string.h>

#include "http/request/internal/inflight.h"
#include "http/request/limits.h"
#include "sys/clock.h"

void exchange_init(struct exchange *ex, struct http_shared *http)
{
    ex->magic = EXCHANGE_MAGIC;
    ex->req.http = http;
    ex->budget = (struct budget){.granted_bytes = HTTP_KEPT_BYTES, .extend = inflight_extend};
    ex->req.arena = ex->scratch = ex->answers = (struct arena){.budget = &ex->budget};
    ex->body_buf = ex->req.out = (struct buf){.budget = &ex->budget};
}

static void free_kept_memory(struct exchange *ex)
{
    arena_done(&ex->req.arena);
    buf_done(&ex->body_buf);
    buf_done(&ex->req.out);
    assert_in_tests(ex->budget.used_bytes == 0);
}

void exchange_done(struct exchange *ex)
{
    free_kept_memory(ex);
    ex->magic = 0;
}

void exchange_begin(struct exchange *ex, const char *target)
{
    assert(ex->open_calls == 0); /* a call of the previous request would still write to this memory */

    /* Reset all fields before req.arena. The arena and the buffers keep their memory for this request. */
    memset(ex, 0, offsetof(struct exchange, req.arena));
    list_init(&ex->wake_link);
    ex->req.started_us = clock_mono_us();

    arena_clear(&ex->req.arena);
    buf_clear(&ex->body_buf);
    buf_clear(&ex->req.out);
    ex->req.target = arena_copy(&ex->req.arena, bytes_of_string(target));
}

/* An item in the list of answers that other nodes have sent for a request. */
struct remote_answer {
    struct remote_answer *next;
    struct blob *blob; /* owned */
};

void exchange_charge_wait(struct exchange *ex, uint64_t bytes)
{
    budget_charge(&ex->budget, bytes);
    ex->wait_bytes += bytes;
}

void exchange_end_wait(struct exchange *ex)
{
    budget_refund(&ex->budget, ex->wait_bytes);
    ex->wait_bytes = ex->new_answers_bytes = 0;
    ex->wants_to_wait = false;
}

void exchange_charge_answer(struct exchange *ex, struct node_call *call)
{
    if (call->kind == NODE_CALL_QUESTION && call->answer != NULL)
        exchange_charge_wait(ex, call->answer->len);
    if (call->kind != NODE_CALL_READ || call->answer == NULL)
        return;

    uint32_t bytes = call->answer->len;
    if (ex->new_answers_bytes >= HTTP_ANSWER_BYTES_AT_ONCE && call != &ex->req.calls[0])
        call->err = why_set(&call->why, ERR_WOULD_WAIT, "the answer for slot %u is postponed", call->slot);
    else if (!budget_reserve(&ex->budget, bytes))
        call->err = budget_check(&ex->budget, &call->why);
    if (call->err != OK) {
        blob_unref(call->answer);
        call->answer = NULL;
        return;
    }

    budget_charge(&ex->budget, bytes);
    ex->remote_answers_bytes += bytes;
    ex->new_answers_bytes += bytes;
}

void exchange_keep_remote_answers(struct exchange *ex)
{
    for (uint32_t i = 0; i < ex->req.calls_count; i++) {
        if (ex->req.calls[i].kind != NODE_CALL_READ || ex->req.calls[i].answer == NULL)
            continue;
        struct remote_answer *kept = arena_alloc(&ex->answers, sizeof(*kept));
        *kept = (struct remote_answer){.next = ex->remote_answers, .blob = ex->req.calls[i].answer};
        ex->remote_answers = kept;
    }
}

void exchange_free_answer(struct exchange *ex, struct node_call *call)
{
    if (call->answer == NULL)
        return;

    /* Remove the answer from the list that exchange_keep_remote_answers has built. */
    struct remote_answer **link = &ex->remote_answers;
    while (*link != NULL && (*link)->blob != call->answer)
        link = &(*link)->next;
    assert(*link != NULL);
    *link = (*link)->next;

    ex->remote_answers_bytes -= call->answer->len;
    budget_refund(&ex->budget, call->answer->len);
    blob_unref(call->answer);
    call->answer = NULL;
}

/* Returns whether the call is a successful READ whose queries must still be run on this node's store, because no
 * other node has answered them. */
static bool must_read_local_store(const struct node_call *call)
{
    return call->kind == NODE_CALL_READ && call->err == OK && call->answer == NULL && call->read.queries_count > 0;
}

void exchange_try_cache(struct exchange *ex)
{
    struct request *req = &ex->req;
    for (uint32_t i = 0; i < req->calls_count; i++)
        ex->needs_disk |= must_read_local_store(&req->calls[i]);
    if (!ex->needs_disk)
        return;

    /* Try the cache only if that is quick. */
    uint32_t count = req->call.read.queries_count;
    bool is_single_call = req->calls == &req->call;
    if (req->is_long || !is_single_call || count > EXCHANGE_ANSWERS_MAX)
        return;

    /* If a query needs the disk, give up: needs_disk stays set, and a disk-read thread runs all queries. Any other
     * error is saved for the handler, like an answer. */
    struct local_answer *answers = arena_alloc(&ex->answers, count * sizeof(*answers));
    req->timing.step = TIMING_DISK_READ; /* the store may read a file before it notices that the disk is slow */
    for (uint32_t i = 0; i < count; i++) {
        answers[i].why.err = OK;
        answers[i].err = node_try_ask(http_node(req->http), &req->call.read.queries[i], &ex->answers,
                                      &answers[i].answer, &answers[i].why);
        if (answers[i].err == ERR_WOULD_WAIT)
            return;
    }

    timing_enter(&req->timing, TIMING_PROCESSING, clock_mono_us());
    ex->cached_answers = answers;
    ex->needs_disk = false;
}

void exchange_free_answers(struct exchange *ex)
{
    for (; ex->remote_answers != NULL; ex->remote_answers = ex->remote_answers->next)
        blob_unref(ex->remote_answers->blob);
    budget_refund(&ex->budget, ex->remote_answers_bytes);
    ex->remote_answers_bytes = 0;
    ex->cached_answers = NULL;
    arena_done(&ex->answers);
}

void exchange_end_part(struct exchange *ex)
{
    arena_done(&ex->scratch);
    blob_unref(ex->part_answer);
    ex->part_answer = NULL;
    exchange_free_answers(ex);
}

/* Lets the handler free what its state owns. That state is in the arena, so call this before the arena is freed. */
static void run_handler_cleanup(struct exchange *ex)
{
    if (ex->req.on_end != NULL)
        ex->req.on_end(&ex->req);
    ex->req.on_end = NULL;
}

void exchange_free_all_but_reply(struct exchange *ex)
{
    run_handler_cleanup(ex);
    if (ex->body_buf.capacity > HTTP_KEPT_BYTES)
        buf_done(&ex->body_buf);
    arena_done(&ex->scratch);
    exchange_free_answers(ex);
    ex->reserved_bytes = 0;                    /* ends the reservation of request_reserve */
    if (ex->req.arena.used <= HTTP_KEPT_BYTES) /* a small arena is kept for the next request */
        return;

    /* The arena is large. Replace it by a new one that has only the strings for the access log and the audit log. */
    struct arena old_arena = ex->req.arena;
    ex->req.arena = (struct arena){.budget = &ex->budget};
    ex->req.target = arena_copy(&ex->req.arena, ex->req.target);
    ex->req.name = arena_copy(&ex->req.arena, ex->req.name);
    if (ex->req.caller.name != NULL)
        ex->req.caller.name = arena_string(&ex->req.arena, bytes_of_string(ex->req.caller.name));
    if (ex->req.audit_fields != NULL)
        ex->req.audit_fields = arena_string(&ex->req.arena, bytes_of_string(ex->req.audit_fields));
    arena_done(&old_arena);
}

static void uncount_reader(struct exchange *ex)
{
    atomic_fetch_sub(&ex->req.http->readers_count, 1);
    atomic_fetch_sub(&ex->address->readers, 1);
}

bool exchange_count_reader(struct exchange *ex)
{
    uint32_t limit = atomic_load(&ex->req.http->connection_limit);
    uint32_t max = limit - MIN(limit / 2, HTTP_OTHER_CONNECTIONS);

    /* Count first and undo it on failure, so that two threads cannot both be admitted as the last. */
    bool is_below_limit = atomic_fetch_add(&ex->req.http->readers_count, 1) < max;
    bool is_below_share = atomic_fetch_add(&ex->address->readers, 1) < address_share(max);
    if (is_below_limit && is_below_share)
        return true;
    uncount_reader(ex);
    return false;
}

void exchange_end(struct exchange *ex)
{
    run_handler_cleanup(ex);

    exchange_end_wait(ex);
    exchange_end_part(ex);
    if (ex->budget.used_bytes > HTTP_KEPT_BYTES)
        free_kept_memory(ex);
    ex->reserved_bytes = 0;
    inflight_settle(ex);

    ex->stage = REQUEST_NEW;
    if (ex->req.is_reader)
        uncount_reader(ex);
    ex->req.is_reader = false;
}

void exchange_give_back(struct exchange *ex, uint32_t kind)
{
    struct mailbox *mailbox = ex->mailbox;
    ex->mail.kind = kind;
    mailbox_add(mailbox, &ex->mail);

    /* Adding an item does not wake the event loop. A worker wakes it here. For MAIL_ANSWERED, the node does so later:
     * it ends many calls in a row, and then wakes each loop once (on_notification in server/http.c). */
    if (kind != MAIL_ANSWERED)
        mailbox_wake_if_needed(mailbox);

    /* This must come last: a stopping loop may free its mailbox as soon as it expects no more requests back. */
    atomic_fetch_sub(&mailbox->expected_count, 1);
}
