/* SPDX-License-Identifier: Apache-2.0 */
/* A watchdog thread that ends the process if the loop makes no progress for NODE_DISK_STUCK_MS.
 *
 * The loop does some disk reads itself. If such a read hangs, only another thread can notice. So the loop increments a
 * counter (`steps`) at least once a second, even when it is idle, and the watchdog checks that the counter keeps
 * changing. */
#include "node/real/real.h"

/* The watchdog's main function: compares the counter with its previous value every REAL_WATCH_MS. It counts these
 * checks instead of reading a clock, so that the time for which the process is suspended does not count. */
static void watch_thread_main(void *arg)
{
    struct real_watch *watch = arg;
    uint64_t previous_steps = 0, stalled_checks = 0;

    mutex_lock(&watch->lock);
    while (!watch->is_stopped) {
        /* The counter is 0 until the loop has begun. That time does not count. */
        uint64_t steps = atomic_load(&watch->steps);
        bool is_stalled = steps != 0 && steps == previous_steps;
        stalled_checks = is_stalled ? stalled_checks + 1 : 0;
        previous_steps = steps;
        if (stalled_checks == NODE_DISK_STUCK_MS / REAL_WATCH_MS)
            real_fatal(CONTAINER_OF(watch, struct real, watch), ERR_DISK_FAILED,
                       "the node has made no progress for 30 s: a read from the disk may hang");
        cond_wait_for(&watch->stopped, &watch->lock, watch->interval_ms);
    }
    mutex_unlock(&watch->lock);
}

enum err real_watch_start(struct real_watch *watch, struct why *why)
{
    mutex_init(&watch->lock);
    cond_init(&watch->stopped);
    watch->interval_ms = REAL_WATCH_MS;
    if (thread_start(&watch->thread, "lethe-watch", watch_thread_main, watch) != OK)
        return why_set(why, ERR_INTERNAL, "cannot start the thread 'lethe-watch'");
    return OK;
}

void real_watch_stop(struct real_watch *watch)
{
    if (!watch->thread.is_started)
        return;

    mutex_lock(&watch->lock);
    watch->is_stopped = true;
    mutex_unlock(&watch->lock);
    cond_signal(&watch->stopped);

    thread_join(&watch->thread);
    mutex_done(&watch->lock);
    cond_done(&watch->stopped);
}
