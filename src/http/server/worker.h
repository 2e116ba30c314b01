/* SPDX-License-Identifier: Apache-2.0 */
/* Threads that do the long work of all event loops, so that other connections need not wait. Requests with small bodies
 * come first, and parts of streams last. After 200 ms in the queue, a request is no longer overtaken. The threads
 * have a lower priority, so that short requests run first. */
#ifndef HTTP_WORKER_H
#define HTTP_WORKER_H

#include "http/request/limits.h"
#include "http/request/internal/exchange.h"
#include "sys/thread.h"

enum { WORKER_THREADS_MAX = HTTP_MAX_THREADS / 2 };

/* Called on one of the threads, with its number. */
typedef void worker_function(struct exchange *ex, uint32_t thread);

struct worker {
    struct mutex lock;   /* protects the next three */
    struct cond changed; /* signalled after a change */
    struct list requests;
    bool must_end;
    worker_function *run;
    atomic_uint started; /* threads that have taken their number */
    struct thread threads[WORKER_THREADS_MAX];
};

void worker_init(struct worker *worker, worker_function *run);
/* Starts count threads, named after kind. Errors: ERR_IO  as thread_start; call worker_stop */
MUST_USE enum err worker_start(struct worker *worker, const char *kind, uint32_t count);
/* Waits until the threads have ended. No request may be left. */
void worker_stop(struct worker *worker);
/* Runs worker->run(ex) soon. Until then, ex belongs to the worker. Thread: any */
void worker_push(struct worker *worker, struct exchange *ex);
/* Moves the requests that were pushed at least ms ago to *ret, except parts of streams and those that have written.
 * They are linked by wake_link, and belong to the caller. Thread: any */
void worker_take_late(struct worker *worker, uint64_t ms, struct list *ret);

#endif
