/* SPDX-License-Identifier: Apache-2.0 */
/* A thread pool for handlers that must not run on an event loop (worker.h). Its queue is sorted by body size.
 *
 * Terms: An exchange is a request together with the server's state for it. A handler is one step of a request: it
 * sets the reply, or names the next handler and what to wait for. A stream is a reply of unknown length, which is
 * written one part at a time. A thread is runnable if it is running or waits for a processor. Its turn is the first
 * WORKER_TURN_MS of a handler, during which it counts towards the limit on runnable threads. */
#include "http/server/worker.h"

#include <stdio.h>

#include "sys/clock.h"

enum {
    POLL_MS = 2, /* no event tells that a handler has begun to wait for the disk, so one thread checks this often */
    OVERTAKE_MAX_MS = 200 /* a request that has been queued for this long is not overtaken any more */
};

static struct exchange *request_at(struct list *item)
{
    return CONTAINER_OF(item, struct exchange, wake_link);
}

/* Returns the value by which the queue is sorted: the size of the body. Parts of streams come last. */
static uint64_t sort_key(const struct exchange *ex)
{
    return ex->stream_more != NULL ? UINT64_MAX : ex->req.body.len;
}

/* Keeps the pool from taking all processors. Returns true if fewer than runnable_max of its threads are runnable. A
 * thread counts only during its turn, so that long handlers cannot block the queue. The caller holds the lock. */
static bool may_begin_handler(const struct worker_pool *worker)
{
    uint64_t now_ms = clock_mono_ms();

    /* Count the handlers that began less than WORKER_TURN_MS ago. */
    uint32_t threads_count = atomic_load(&worker->started), maybe_runnable_count = 0;
    for (uint32_t i = 0; i < threads_count; i++)
        maybe_runnable_count += worker->turns[i].ends_ms > now_ms;

    /* Some of them may be blocked, for example on the disk. Only the kernel knows which, and asking it is slow. The
     * true number lies between runnable_count and maybe_runnable_count, and each answer narrows that range. Stop when
     * both are on the same side of the limit. */
    uint32_t runnable_count = 0;
    for (uint32_t i = 0; i < threads_count; i++) {
        bool is_decided = maybe_runnable_count < worker->runnable_max || runnable_count >= worker->runnable_max;
        if (is_decided)
            break;
        if (worker->turns[i].ends_ms <= now_ms)
            continue;
        if (thread_is_runnable(worker->turns[i].thread_id))
            runnable_count++;
        else
            maybe_runnable_count--;
    }
    return maybe_runnable_count < worker->runnable_max;
}

/* Waits until the first request may begin, and returns it. Returns NULL when the thread must end. The caller holds the
 * lock. */
static struct list *wait_for_first(struct worker_pool *worker)
{
    for (;;) {
        struct list *first = list_first(&worker->requests);
        if (first == NULL && worker->must_end)
            return NULL;
        if (first != NULL && may_begin_handler(worker))
            return first;

        /* The queue is empty, or too many handlers are runnable. A new request is signalled, but nothing signals that a
         * handler has begun to wait for the disk. So in the second case, one thread checks again every POLL_MS. The
         * others sleep until they are signalled. */
        if (first == NULL || worker->is_polled) {
            cond_wait(&worker->changed, &worker->lock);
        } else {
            worker->is_polled = true;
            cond_wait_for(&worker->changed, &worker->lock, POLL_MS);
            worker->is_polled = false;
        }
    }
}

/* A thread of the pool calls this to get its next request. Waits until the first one in the queue may begin, and
 * removes it. Returns NULL when the pool stops. number is the thread's index in the pool, and id its thread id in the
 * kernel. */
static struct exchange *take_next_request(struct worker_pool *worker, uint32_t number, int id)
{
    mutex_lock(&worker->lock);
    /* The thread's previous turn is over. A new one begins when it gets a request. */
    worker->turns[number].ends_ms = 0;
    struct list *first = wait_for_first(worker);
    if (first != NULL) {
        list_remove(first);
        worker->turns[number] = (struct worker_turn){id, clock_mono_ms() + WORKER_TURN_MS};
    }

    /* This thread no longer watches the queue. If requests remain, wake another thread to take over, unless one already
     * checks the queue periodically (is_polled). If the pool stops and the queue is empty, wake another thread so that
     * it ends too. */
    bool has_requests = !list_is_empty(&worker->requests);
    bool needs_thread = has_requests && !worker->is_polled;
    bool is_finished = !has_requests && worker->must_end;
    if (needs_thread || is_finished)
        cond_signal(&worker->changed);
    mutex_unlock(&worker->lock);
    return first == NULL ? NULL : request_at(first);
}

/* A thread of the pool: runs queued requests until the pool stops. */
static void thread_main(void *arg)
{
    struct worker_pool *worker = arg;
    struct exchange *ex;
    uint32_t number = atomic_fetch_add(&worker->started, 1);
    int id = thread_id();

    /* When this thread wakes up, it must not take the processor from an event loop, which serves short requests. */
    thread_never_preempt();
    while ((ex = take_next_request(worker, number, id)) != NULL)
        worker->run(ex, number);
}

void worker_init(struct worker_pool *worker, worker_function *run, uint32_t runnable_max)
{
    assert(runnable_max > 0);
    mutex_init(&worker->lock);
    cond_init(&worker->changed);
    list_init(&worker->requests);
    worker->run = run;
    worker->runnable_max = runnable_max;
}

enum err worker_start(struct worker_pool *worker, const char *kind, uint32_t count)
{
    assert(count <= WORKER_THREADS_MAX);
    enum err err = OK;
    for (uint32_t i = 0; err == OK && i < count; i++) {
        char name[THREAD_NAME_SIZE];
        snprintf(name, sizeof(name), "%s-%u", kind, i);
        err = thread_start(&worker->threads[i], name, thread_main, worker);
    }
    return err;
}

void worker_stop(struct worker_pool *worker)
{
    mutex_lock(&worker->lock);
    worker->must_end = true;
    cond_broadcast(&worker->changed);
    mutex_unlock(&worker->lock);

    for (uint32_t i = 0; i < ARRAY_LEN(worker->threads); i++)
        thread_join(&worker->threads[i]);
    assert(list_is_empty(&worker->requests));
    cond_done(&worker->changed);
    mutex_done(&worker->lock);
}

/* Returns whether ex, which is being queued, may go before a request that is already in the queue. */
static bool may_overtake(const struct exchange *ex, const struct exchange *queued)
{
    /* ex is being queued at this moment, so its worker_since_ms is the current time. */
    uint64_t waited_ms = ex->worker_since_ms - queued->worker_since_ms;
    return sort_key(queued) > sort_key(ex) && waited_ms < OVERTAKE_MAX_MS;
}

void worker_push(struct worker_pool *worker, struct exchange *ex)
{
    mutex_lock(&worker->lock);
    ex->worker_since_ms = clock_mono_ms();

    /* Small requests go first, so ex moves forward from the end of the queue, past each request that it may
     * overtake. */
    struct list *before = worker->requests.previous;
    while (before != &worker->requests && may_overtake(ex, request_at(before)))
        before = before->previous;

    /* Appending to a link of a circular list inserts in front of it, so this puts ex right after `before`. */
    list_append(before->next, &ex->wake_link);

    cond_signal(&worker->changed);
    mutex_unlock(&worker->lock);
}

void worker_take_late(struct worker_pool *worker, uint64_t ms, struct list *ret)
{
    list_init(ret);
    mutex_lock(&worker->lock);
    uint64_t now_ms = clock_mono_ms();
    LIST_EACH (item, &worker->requests) {
        const struct exchange *ex = request_at(item);

        /* A 503 promises that nothing was done, so skip a request that may have written. Skip a stream too: it has
         * already sent its status. In this queue, only streams have another stage than REQUEST_ON_WORKER. */
        bool is_stream = ex->stage != REQUEST_ON_WORKER;
        if (!is_stream && !ex->has_written && now_ms >= ex->worker_since_ms + ms) {
            list_remove(item);
            list_append(ret, item);
        }
    }
    mutex_unlock(&worker->lock);
}
