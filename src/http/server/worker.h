/* SPDX-License-Identifier: Apache-2.0 */
/* A pool of threads that run the slow handlers of all event loops, so that other connections need not wait. In its
 * queue, requests with small bodies come first, and parts of streams last. After 200 ms in the queue, a request is no
 * longer overtaken.
 *
 * A pool can have many threads, so that many reads can wait for the disk. But if all of them computed at once, they
 * would take the processors from the event loops and the node loop. So a thread begins a request only while few others
 * are runnable, that is, running or waiting for a processor. A lower priority cannot replace this limit: a busy machine
 * would starve the threads, and with them their clients and every thread that waits for a mutex that they hold. */
#ifndef HTTP_WORKER_H
#define HTTP_WORKER_H

#include "http/request/limits.h"
#include "http/request/internal/exchange.h"
#include "sys/thread.h"

enum {
    WORKER_THREADS_MAX = HTTP_MAX_THREADS / 2,
    WORKER_TURN_MS = 100 /* a handler that has run for this long no longer keeps other requests from beginning */
};

/* Does the work of a request. Called on a thread of the pool, with that thread's number. */
typedef void worker_function(struct exchange *ex, uint32_t thread);

/* What a thread of the pool is doing. */
struct worker_turn {
    int thread_id;
    uint64_t ends_ms; /* monotonic: WORKER_TURN_MS after its handler began; 0: it runs none */
};

struct worker_pool {
    struct mutex lock;   /* protects the next five */
    struct cond changed; /* signalled when requests or must_end change */
    struct list requests;
    bool must_end;
    bool has_polling_thread; /* a thread will soon check again whether the first request may begin */
    struct worker_turn turns[WORKER_THREADS_MAX];
    uint32_t runnable_max;
    worker_function *run;
    atomic_uint started_count; /* of threads; gives each thread its number */
    struct thread threads[WORKER_THREADS_MAX];
};

/* No request begins while the handlers of runnable_max others are running or wait for a processor. */
void worker_init(struct worker_pool *pool, worker_function *run, uint32_t runnable_max);
/* Starts `count` threads, named "KIND-0" and so on. Returns ERR_IO if the system refuses a thread. The caller must call
 * worker_stop even then. */
MUST_USE enum err worker_start(struct worker_pool *pool, const char *kind, uint32_t count);
/* Tells the threads to end, and waits for them. No request may be left. */
void worker_stop(struct worker_pool *pool);
/* Queues the request for pool->run. The caller must not use ex until the pool returns it to its event loop.
 * Thread: any */
void worker_push(struct worker_pool *pool, struct exchange *ex);
/* Moves the requests that have waited for at least max_wait_ms to the list *ret, so that the caller can refuse them
 * with 503. Streams, and requests that may have changed data, stay queued. The list is linked by wake_link.
 * Thread: any */
void worker_remove_overdue(struct worker_pool *pool, uint64_t max_wait_ms, struct list *ret);

#endif
