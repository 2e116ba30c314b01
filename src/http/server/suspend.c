/* SPDX-License-Identifier: Apache-2.0 */
/* Requests that wait: for calls of the node, for a time, or for a worker. The library's connection is suspended
 * meanwhile. Answers arrive through the mailbox of the loop. */
#include "http/server/inflight.h"
#include "http/server/library.h"
#include "http/server/server.h"
#include "sys/clock.h"

/* Returns a request to its loop. After that, it may end at any time. The loop exists as long as `waiting` is not
 * 0. Thread: a worker's, or as request_end_call */
static void give_back(struct request *req, uint32_t kind)
{
    struct loop *loop = loop_of(req);
    connection_with(req)->done.kind = kind;
    mailbox_add(&loop->mailbox, &connection_with(req)->done);
    if (kind != MAIL_ANSWERED) /* on_news in http.c delivers the answers of the node together */
        mailbox_deliver(&loop->mailbox);
    atomic_fetch_sub(&loop->waiting, 1);
}

void request_end_call(struct request *req)
{
    if (atomic_fetch_sub(&req->open_calls, 1) == 1)
        give_back(req, MAIL_ANSWERED);
}

static void on_call_done(struct node_call *call, void *arg)
{
    struct request *req;
    (void)call;
    CAST_OBJ(req, arg, REQUEST_MAGIC);
    request_end_call(req);
}

void request_begin_calls(struct request *req, uint32_t count)
{
    connection_with(req)->done = (struct mailbox_item){.kind = MAIL_ANSWERED};
    atomic_store(&req->open_calls, count);
    atomic_fetch_add(&loop_of(req)->waiting, 1);
}

static void start_calls(struct request *req)
{
    request_begin_calls(req, req->calls_count + 1);
    for (uint32_t i = 0; i < req->calls_count; i++) {
        struct node_call *call = &req->calls[i];
        call->on_done = on_call_done;
        call->arg = req;
        enum err err = node_call_start(req->http->node, call, &call->why);
        if (err != OK) {
            call->err = err;
            atomic_fetch_sub(&req->open_calls, 1);
        }
    }
    request_end_call(req);
}

void suspend_start_calls(struct loop *loop)
{
    struct mailbox_item *next = loop->to_start;
    loop->to_start = NULL;
    loop->to_start_end = &loop->to_start;
    loop->to_start_count = 0;
    while (next != NULL) {
        struct connection *connection = CONTAINER_OF(next, struct connection, done);
        next = next->next;
        start_calls(&connection->request);
    }
}

void suspend_start_streams(struct loop *loop)
{
    struct request *first = loop->streams;
    loop->streams = NULL;
    if (first != NULL)
        first->start_together(first);
}

void suspend_for_calls(struct request *req)
{
    struct loop *loop = loop_of(req);
    struct mailbox_item *item = &connection_with(req)->done;
    item->next = NULL;
    *loop->to_start_end = item;
    loop->to_start_end = &item->next;
    if (++loop->to_start_count == HTTP_STARTED_TOGETHER)
        suspend_start_calls(loop);
}

void suspend_wait(struct request *req)
{
    assert(req->status == 0);
    inflight_set(req, request_memory(req));
    req->stage = REQUEST_WAITING;
    if (req->wake_ms != 0 && req->watches)
        watch_add(&loop_of(req)->watch, req);
    else if (req->wake_ms != 0)
        list_append(&loop_of(req)->sleepers, &req->wake_link);
    else
        suspend_for_calls(req);
}

void suspend_for_worker(struct request *req)
{
    struct connection *connection = connection_with(req);
    uint64_t now_ms = connection->loop->now_ms, deadline_ms = connection->deadline_ms;
    connection->left_ms = deadline_ms == 0 ? 0 : deadline_ms > now_ms ? deadline_ms - now_ms : 1;
    connection->deadline_ms = 0;
    MHD_suspend_connection(req->connection);
    atomic_fetch_add(&loop_of(req)->waiting, 1);
    worker_push(&req->http->worker, req);
}

void suspend_work(struct request *req)
{
    req->away_ms = clock_mono_ms();
    if (req->stage == REQUEST_REPLIED) {
        req->part_next = response_write_part(req);
        req->has_part = true;
    } else {
        req->next(req);
        if (!req->waits && req->stream_more == NULL)
            response_indent(req);
    }
    give_back(req, MAIL_WORKED);
}

void suspend_end(struct request *req)
{
    if (connection_with(req)->upgraded.stage != UPGRADED_NONE)
        upgraded_resume(connection_with(req));
    else
        MHD_resume_connection(req->connection);
}

/* Resumes the requests whose time has come. A stream may then sleep again, until the next turn. */
void suspend_wake(struct loop *loop)
{
    struct list *item = loop->sleepers.next, *last = loop->sleepers.previous;
    bool is_last = item == &loop->sleepers;
    while (!is_last) {
        struct request *req = CONTAINER_OF(item, struct request, wake_link);
        is_last = item == last;
        item = item->next;
        if (req->wake_ms <= loop->now_ms || http_is_stopping(loop->http)) {
            list_remove(&req->wake_link);
            suspend_end(req);
        }
    }
}

uint64_t suspend_next_ms(const struct loop *loop)
{
    bool is_empty = loop->connections.next == &loop->connections;
    uint64_t ret_ms = is_empty ? 0 : loop->next_sweep_ms;
    for (struct list *item = loop->sleepers.next; item != &loop->sleepers; item = item->next) {
        struct request *req = CONTAINER_OF(item, struct request, wake_link);
        if (ret_ms == 0 || req->wake_ms < ret_ms)
            ret_ms = req->wake_ms;
    }
    return ret_ms;
}
