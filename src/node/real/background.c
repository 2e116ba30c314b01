/* SPDX-License-Identifier: Apache-2.0 */
/* The thread of one worker (driver.h). It runs one task at a time, and wakes the loop when the task is done.
 *
 * The thread has normal priority, because it takes RocksDB's mutex. With a low priority, a busy machine could starve
 * it while it holds that mutex, and the loop would have to wait. */
#include "node/real/real.h"

/* Waits for the next task. Returns NULL when the thread must end. */
static struct node_background_task *wait_for_task(struct real_background *background)
{
    mutex_lock(&background->lock);
    while (background->task == NULL && !background->is_stopped)
        cond_wait(&background->has_task, &background->lock);

    struct node_background_task *task = background->task;
    background->task = NULL;
    mutex_unlock(&background->lock);
    return task;
}

static void background_thread_main(void *arg)
{
    struct real_background *background = arg;
    for (struct node_background_task *task = wait_for_task(background); task != NULL;
         task = wait_for_task(background)) {
        node_background_run(task);
        atomic_store(&background->is_done, true);
        background->on_done(background->arg);
    }
}

enum err real_background_start(struct real_background *background, const char *name, void (*on_done)(void *arg),
                               void *arg)
{
    mutex_init(&background->lock);
    cond_init(&background->has_task);
    background->on_done = on_done;
    background->arg = arg;
    return thread_start(&background->thread, name, background_thread_main, background);
}

void real_background_submit(struct real_background *background, struct node_background_task *task)
{
    mutex_lock(&background->lock);
    assert(background->task == NULL);
    background->task = task;
    mutex_unlock(&background->lock);
    cond_signal(&background->has_task);
}

bool real_background_take_done(struct real_background *background)
{
    /* Load first, because that is cheaper than an exchange, and the loop asks every worker in each turn. */
    return atomic_load(&background->is_done) && atomic_exchange(&background->is_done, false);
}

void real_background_stop(struct real_background *background)
{
    if (!background->thread.is_started)
        return;

    mutex_lock(&background->lock);
    background->is_stopped = true;
    mutex_unlock(&background->lock);
    cond_signal(&background->has_task);

    thread_join(&background->thread);
    mutex_done(&background->lock);
    cond_done(&background->has_task);
}
