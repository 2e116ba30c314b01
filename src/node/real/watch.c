/* SPDX-License-Identifier: Apache-2.0 */
/* The loop watches the disk (disk_watch), but it also reads tables itself while they seem fast (store_forbid_waiting). If
 * such a read hangs, only another thread can notice it. The disk thread cannot: it may hang, too.
 *
 * The loop counts its steps, and makes some in each second even if it is idle. So it does not matter where it hangs. */
#include "node/real/real.h"

/* It counts its looks, so that time does not pass while the process is paused. */
static void watch_run(void *arg)
{
    struct real_watch *watch = arg;
    uint64_t before = 0, looks = 0;
    mutex_lock(&watch->lock);
    while (!watch->is_stopped) {
        uint64_t steps = atomic_load(&watch->steps);
        looks = steps != 0 && steps == before ? looks + 1 : 0;
        before = steps;
        if (looks == NODE_DISK_STUCK_MS / REAL_WATCH_MS)
            real_fatal(CONTAINER_OF(watch, struct real, watch), ERR_DISK_FAILED,
                       "the node has made no progress for 30 s: a read from the disk may hang");
        cond_wait_for(&watch->stopped, &watch->lock, watch->look_ms);
    }
    mutex_unlock(&watch->lock);
}

enum err real_watch_start(struct real_watch *watch, struct why *why)
{
    mutex_init(&watch->lock);
    cond_init(&watch->stopped);
    watch->look_ms = REAL_WATCH_MS;
    if (thread_start(&watch->thread, "lethe-watch", watch_run, watch) != OK)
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
