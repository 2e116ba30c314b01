/* SPDX-License-Identifier: Apache-2.0 */
/* Lets an HTTP request wait without blocking its event loop. A request can wait for calls, for a change in a channel,
 * for a timer, or for a thread of a pool. Its libmicrohttpd connection is suspended meanwhile. Other threads hand a
 * request back through the loop's mailbox. */
#include <string.h>

#include "http/request/reply.h"
#include "http/request/internal/inflight.h"
#include "http/server/library.h"
#include "http/server/server.h"
#include "sys/clock.h"

/* Counts one call as ended. After the last one, the request returns to its loop and may be freed at any time. */
static void count_call_ended(struct exchange *ex)
{
    if (atomic_fetch_sub(&ex->open_calls, 1) == 1)
        exchange_give_back(ex, MAIL_ANSWERED);
}

/* Callback of the node, on one of its threads, when a call has ended. */
static void on_call_done(struct node_call *call, void *arg)
{
    struct exchange *ex;
    CAST_OBJ(ex, arg, EXCHANGE_MAGIC);
    exchange_charge_answer(ex, call);
    count_call_ended(ex);
}

/* Returns whether the call may change something. An admin call, such as one about a job, counts as a write unless
 * the HTTP method is GET. */
static bool may_write(const struct request *req, const struct node_call *call)
{
    if (call->kind == NODE_CALL_COMMAND)
        return true;
    if (call->kind == NODE_CALL_READ)
        return false;
    return strcmp(req->route->method, "GET") != 0;
}

/* Returns whether the call must not start after its client has hung up. The client may have repeated the request at
 * another node and gone on, so that this attempt would destroy what came later. A late send destroys nothing. */
static bool needs_client(const struct request *req, const struct node_call *call)
{
    return (req->route->access & ROLE_WRITE) == 0 && !req->is_partly_applied && may_write(req, call);
}

/* Callback of the node, on its loop. The connection is suspended, so its socket stays open. */
static bool is_call_abandoned(void *arg)
{
    struct exchange *ex;
    CAST_OBJ(ex, arg, EXCHANGE_MAGIC);
    bool is_abandoned = connection_is_abandoned(connection_of(ex));
    ex->abandoned_calls += is_abandoned;
    return is_abandoned;
}

/* Starts all calls of a request. The request returns to its loop when the last one has ended. */
static void start_calls(struct exchange *ex)
{
    ex->abandoned_calls = 0;

    /* Once a write may have begun, an error reply must no longer claim that nothing was done. */
    for (uint32_t i = 0; i < ex->req.calls_count; i++)
        ex->has_written |= may_write(&ex->req, &ex->req.calls[i]);

    /* Count one call too many until the count_call_ended below, so that the request cannot return to its loop before
     * all its calls are started. */
    atomic_store(&ex->open_calls, ex->req.calls_count + 1);
    atomic_fetch_add(&ex->mailbox->expected_count, 1);

    for (uint32_t i = 0; i < ex->req.calls_count; i++) {
        struct node_call *call = &ex->req.calls[i];
        call->on_done = on_call_done;
        call->is_abandoned = needs_client(&ex->req, call) ? is_call_abandoned : NULL;
        call->arg = ex;
        enum err err = node_call_start(ex->req.http->node, call, &call->why);

        /* The node does not call on_done for a call that did not start. */
        if (err != OK) {
            call->err = err;
            atomic_fetch_sub(&ex->open_calls, 1);
        }
    }

    count_call_ended(ex);
}

void suspend_start_calls(struct loop *loop)
{
    /* Take all requests that suspend_for_calls has queued. */
    struct mailbox_item *next = loop->start_queue;
    loop->start_queue = NULL;
    loop->start_queue_tail = &loop->start_queue;
    loop->start_queue_count = 0;

    while (next != NULL) {
        struct exchange *ex = CONTAINER_OF(next, struct exchange, mail);

        /* Read the link to the next request first. Once the calls have started, another thread may put ex into the
         * mailbox, which overwrites this link. */
        next = next->next;
        start_calls(ex);
    }
}

void suspend_for_calls(struct exchange *ex)
{
    struct loop *loop = loop_of(ex);
    struct mailbox_item *item = &ex->mail;

    /* ex->mail can serve as the list item, because the request is not put into a mailbox before its calls have
     * started. */
    item->next = NULL;
    *loop->start_queue_tail = item;
    loop->start_queue_tail = &item->next;
    /* A full batch starts at once. loop_run starts the rest at the end of its iteration. */
    if (++loop->start_queue_count == HTTP_STARTED_TOGETHER)
        suspend_start_calls(loop);
}

void suspend_for_changes(struct exchange *ex)
{
    /* Take the connection off the list that connection_close_late checks: this wait has its own time limit. */
    list_remove(&connection_of(ex)->link);
    watch_add(&loop_of(ex)->watch, ex);
    connection_watch_client(connection_of(ex));
}

void suspend_wait(struct exchange *ex)
{
    assert(ex->req.status == 0); /* the handler has set no reply */

    if (!ex->has_written)
        inflight_settle(ex);
    ex->stage = REQUEST_WAITING;

    /* A pause precedes the next attempt at a node that has refused a call. */
    bool is_pause = ex->wake_ms > loop_of(ex)->now_ms;
    timing_enter(&ex->req.timing, is_pause ? TIMING_LEADER : TIMING_QUEUE, clock_mono_us());

    bool waits_for_calls = ex->wake_ms == 0; /* the other two waits always have an end time */
    if (waits_for_calls)
        suspend_for_calls(ex);
    else if (ex->wakes_on_change)
        suspend_for_changes(ex);
    else
        list_append(&loop_of(ex)->sleepers, &ex->wake_link);
}

/* The parts of a stream are not timed: they follow the pace of the client. */
static void time_step(struct exchange *ex, enum timing_step step)
{
    if (ex->stage != REQUEST_REPLIED)
        timing_enter(&ex->req.timing, step, clock_mono_us());
}

void suspend_for_worker(struct exchange *ex)
{
    struct connection *connection = connection_of(ex);

    /* The client has a deadline for reading a stream, and the worker's time must not count against it. Save the time
     * that is left and clear the deadline. The loop restores it when the request returns. */
    uint64_t now_ms = connection->loop->now_ms, deadline_ms = connection->deadline_ms;
    uint64_t left_ms = deadline_ms > now_ms ? deadline_ms - now_ms : 1; /* not 0, which means no deadline */
    connection->paused_timeout_ms = deadline_ms == 0 ? 0 : left_ms;
    connection->deadline_ms = 0;

    MHD_suspend_connection(connection_of(ex)->handle);
    atomic_fetch_add(&ex->mailbox->expected_count, 1);
    struct http *http = connection->loop->http;
    bool may_wait_for_disk = ex->req.is_long || ex->needs_disk;
    time_step(ex, may_wait_for_disk ? TIMING_DISK_READ : TIMING_QUEUE);
    worker_push(may_wait_for_disk ? &http->read_threads : &http->cpu_workers, ex);
}

/* Does a worker's task for one request: runs its next handler, or writes the next part of its stream. Then returns the
 * request to its event loop. */
static void run_next_step(struct exchange *ex)
{
    ex->worker_since_ms = clock_mono_ms();
    ex->is_on_worker = true;
    ex->needs_disk = false; /* the flag applies to one step only */

    /* Only a stream has work left after its reply has begun. The loop will send the part that is written here. */
    if (ex->stage == REQUEST_REPLIED) {
        ex->part_next = response_write_part(ex);
        ex->has_part = true;
    } else {
        response_run_handler(ex, ex->next_handler);
    }

    time_step(ex, TIMING_QUEUE);
    ex->is_on_worker = false;
    exchange_give_back(ex, MAIL_WORKED);
}

void suspend_run_on_worker(struct exchange *ex, uint32_t thread)
{
    (void)thread;
    time_step(ex, TIMING_PROCESSING);
    run_next_step(ex);
}

void suspend_run_on_read_thread(struct exchange *ex, uint32_t thread)
{
    _Static_assert((int)WORKER_THREADS_MAX <= (int)NODE_READ_THREADS_MAX, "the node watches each read thread");
    node_watch_read_thread(ex->req.http->node, thread);
    run_next_step(ex);
}

/* The handler of a request that has waited too long for a disk-read thread. It replies with 503, in place of the
 * handler that was to run there. */
static void refuse_overdue(struct request *req)
{
    struct why why;

    /* The request may have made calls before it was queued. The replaced handler would have freed their results, so do
     * that here. The results of READ calls are freed with the request. */
    for (uint32_t i = 0; i < req->calls_count; i++)
        if (req->calls[i].kind != NODE_CALL_READ)
            node_call_free_result(&req->calls[i]);
    enum err err = why_set(&why, ERR_BUSY, "all threads that read from the disk were busy until the timeout");
    reply_instead(req, err, &why);
}

void suspend_refuse_overdue(struct loop *loop)
{
    struct list overdue;
    worker_remove_overdue(&loop->http->read_threads, HTTP_TUNED(&loop->http->shared, request_timeout_ms), &overdue);
    for (struct list *item = list_first(&overdue); item != NULL; item = list_first(&overdue)) {
        struct exchange *ex = CONTAINER_OF(item, struct exchange, wake_link);
        list_remove(item);

        /* Do the worker's task here, with a handler that only sets the error and so cannot block. The request may
         * belong to another event loop; run_next_step returns it to that one. */
        ex->next_handler = refuse_overdue;
        run_next_step(ex);
    }
}

void suspend_resume(struct exchange *ex)
{
    /* If the wait was for changes, suspend_for_changes has taken the connection off the loop's list. Put it back. */
    if (list_is_empty(&connection_of(ex)->link))
        list_append(&loop_of(ex)->connections, &connection_of(ex)->link);

    MHD_resume_connection(connection_of(ex)->handle);
    daemon_schedule(connection_of(ex)->daemon);
}

void suspend_wake_sleepers(struct loop *loop)
{
    /* `item` advances before its sleeper is removed from the list. */
    struct list *item = loop->sleepers.next, *last = loop->sleepers.previous;
    bool is_done = item == &loop->sleepers; /* the list is empty */
    while (!is_done) {
        struct exchange *ex = CONTAINER_OF(item, struct exchange, wake_link);
        is_done = item == last;
        item = item->next;
        if (ex->wake_ms <= loop->now_ms || http_is_stopping(&loop->http->shared)) {
            list_remove(&ex->wake_link);
            suspend_resume(ex);
        }
    }
}

uint64_t suspend_next_ms(const struct loop *loop)
{
    /* The periodic check of deadlines is needed only if the loop has connections. Those that wait for a change in a
     * channel are in loop->watch; all others are in loop->connections. */
    bool has_no_connections = list_is_empty(&loop->connections) && watch_is_empty(&loop->watch);
    uint64_t ret_ms = has_no_connections ? 0 : loop->next_timeout_check_ms;

    for (struct list *item = loop->sleepers.next; item != &loop->sleepers; item = item->next) {
        struct exchange *ex = CONTAINER_OF(item, struct exchange, wake_link);
        if (ret_ms == 0 || ex->wake_ms < ret_ms)
            ret_ms = ex->wake_ms;
    }
    return ret_ms;
}
