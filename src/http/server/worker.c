/* SPDX-License-Identifier: Apache-2.0 */
/* The thread pools for slow handlers (worker.h). */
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

/* Returns true if fewer than runnable_max of the pool's threads are runnable. A thread counts only during the first
 * WORKER_TURN_MS of a handler, so that long handlers cannot block the queue. The caller holds the lock. */
static bool may_begin_handler(const struct worker_pool *pool)
{
    uint64_t now_ms = clock_mono_ms();

    /* Count the handlers that began less than WORKER_TURN_MS ago. */
    uint32_t threads_count = atomic_load(&pool->started_count), maybe_runnable_count = 0;
    for (uint32_t i = 0; i < threads_count; i++)
        maybe_runnable_count += pool->turns[i].ends_ms > now_ms;

    /* Some of them may be blocked, for example on the disk. Only the kernel knows which, and asking it is slow. The
     * true number lies between runnable_count and maybe_runnable_count, and each answer narrows that range. Stop when
     * both are on the same side of the limit. */
    uint32_t runnable_count = 0;
    for (uint32_t i = 0; i < threads_count; i++) {
        bool is_decided = maybe_runnable_count < pool->runnable_max || runnable_count >= pool->runnable_max;
        if (is_decided)
            break;
        if (pool->turns[i].ends_ms <= now_ms)
            continue;
        if (thread_is_runnable(pool->turns[i].thread_id))
            runnable_count++;
        else
            maybe_runnable_count--;
    }
    return maybe_runnable_count < pool->runnable_max;
}

/* Waits until the first request may begin, and returns it. Returns NULL when the thread must end. The caller holds the
 * lock. */
static struct list *wait_for_first(struct worker_pool *pool)
{
    for (;;) {
        struct list *first = list_first(&pool->requests);
        if (first == NULL && pool->must_end)
            return NULL;
        if (first != NULL && may_begin_handler(pool))
            return first;

        /* If the queue is empty, sleep until a new request is signalled. Otherwise too many threads are runnable. That
         * can change without a signal, for example when one of them blocks on the disk. So one waiting thread checks
         * again every POLL_MS, while the others sleep until they are signalled. */
        if (first == NULL || pool->has_polling_thread) {
            cond_wait(&pool->changed, &pool->lock);
        } else {
            pool->has_polling_thread = true;
            cond_wait_for(&pool->changed, &pool->lock, POLL_MS);
            pool->has_polling_thread = false;
        }
    }
}

/* A thread of the pool calls this to get its next request. Waits until the first one in the queue may begin, and
 * removes it. Returns NULL when the pool stops. */
static struct exchange *take_next_request(struct worker_pool *pool, uint32_t thread_index, int kernel_thread_id)
{
    mutex_lock(&pool->lock);
    /* The thread's previous handler has ended. */
    pool->turns[thread_index].ends_ms = 0;
    struct list *first = wait_for_first(pool);
    if (first != NULL) {
        list_remove(first);
        pool->turns[thread_index] =
            (struct worker_turn){.thread_id = kernel_thread_id, .ends_ms = clock_mono_ms() + WORKER_TURN_MS};
    }

    /* This thread is about to be busy, so an idle thread must take the remaining requests. Wake one, unless a thread
     * is polling in wait_for_first and so wakes by itself. If the pool is stopping and the queue is empty, wake a
     * thread so that it can exit. */
    bool has_requests = !list_is_empty(&pool->requests);
    bool needs_thread = has_requests && !pool->has_polling_thread;
    bool is_finished = !has_requests && pool->must_end;
    if (needs_thread || is_finished)
        cond_signal(&pool->changed);
    mutex_unlock(&pool->lock);
    return first == NULL ? NULL : request_at(first);
}

/* A thread of the pool: runs queued requests until the pool stops. */
static void thread_main(void *arg)
{
    struct worker_pool *pool = arg;
    struct exchange *ex;
    uint32_t thread_index = atomic_fetch_add(&pool->started_count, 1);
    int kernel_thread_id = thread_id();

    /* When this thread wakes up, it must not take the processor from an event loop, which serves short requests. */
    thread_never_preempt();
    while ((ex = take_next_request(pool, thread_index, kernel_thread_id)) != NULL)
        pool->run(ex, thread_index);
}

void worker_init(struct worker_pool *pool, worker_function *run, uint32_t runnable_max)
{
    assert(runnable_max > 0);
    mutex_init(&pool->lock);
    cond_init(&pool->changed);
    list_init(&pool->requests);
    pool->run = run;
    pool->runnable_max = runnable_max;
}

enum err worker_start(struct worker_pool *pool, const char *kind, uint32_t count)
{
    assert(count <= WORKER_THREADS_MAX);
    enum err err = OK;
    for (uint32_t i = 0; err == OK && i < count; i++) {
        char name[THREAD_NAME_SIZE];
        snprintf(name, sizeof(name), "%s-%u", kind, i);
        err = thread_start(&pool->threads[i], name, thread_main, pool);
    }
    return err;
}

void worker_stop(struct worker_pool *pool)
{
    mutex_lock(&pool->lock);
    pool->must_end = true;
    cond_broadcast(&pool->changed);
    mutex_unlock(&pool->lock);

    for (uint32_t i = 0; i < ARRAY_LEN(pool->threads); i++)
        thread_join(&pool->threads[i]); /* skips a thread that was never started */
    assert(list_is_empty(&pool->requests));
    cond_done(&pool->changed);
    mutex_done(&pool->lock);
}

/* Returns whether ex, which is being queued, may go before a request that is already in the queue. */
static bool may_overtake(const struct exchange *ex, const struct exchange *queued)
{
    /* ex is being queued at this moment, so its worker_since_ms is the current time. */
    uint64_t waited_ms = ex->worker_since_ms - queued->worker_since_ms;
    return sort_key(queued) > sort_key(ex) && waited_ms < OVERTAKE_MAX_MS;
}

void worker_push(struct worker_pool *pool, struct exchange *ex)
{
    mutex_lock(&pool->lock);
    ex->worker_since_ms = clock_mono_ms();

    /* Small requests go first, so ex moves forward from the end of the queue, past each request that it may
     * overtake. */
    struct list *predecessor = pool->requests.previous;
    while (predecessor != &pool->requests && may_overtake(ex, request_at(predecessor)))
        predecessor = predecessor->previous;

    /* Insert ex after predecessor: list_append inserts in front of its first argument. */
    list_append(predecessor->next, &ex->wake_link);

    cond_signal(&pool->changed);
    mutex_unlock(&pool->lock);
}

void worker_remove_overdue(struct worker_pool *pool, uint64_t max_wait_ms, struct list *ret)
{
    list_init(ret);
    mutex_lock(&pool->lock);
    uint64_t now_ms = clock_mono_ms();
    LIST_EACH (item, &pool->requests) {
        const struct exchange *ex = request_at(item);

        /* A 503 promises that nothing was done, so skip a request for which an earlier handler has started a write.
         * Skip a stream too: it has already sent its status. All queued requests except streams have the stage
         * REQUEST_ON_WORKER. */
        bool is_stream = ex->stage != REQUEST_ON_WORKER;
        if (!is_stream && !ex->has_written && now_ms >= ex->worker_since_ms + max_wait_ms) {
            list_remove(item);
            list_append(ret, item);
        }
    }
    mutex_unlock(&pool->lock);
}
