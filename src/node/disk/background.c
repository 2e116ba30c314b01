/* SPDX-License-Identifier: Apache-2.0 */
/* Queues background tasks, and passes them to the workers. Also measures how long reads of the store take, so that
 * disk_watch can detect a slow disk.
 *
 * A *watched thread* is a thread of another module whose reads are timed too (node_watch_read_thread). */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/disk/background.h"
#include "node/state/node_state.h"

struct background {
    struct list waiting[NODE_BACKGROUND_READ + 1];                 /* queued tasks, by worker; see queue_of */
    struct node_background_task *running[NODE_BACKGROUND_WORKERS]; /* NULL: none */
    bool is_stopped;                                               /* no task starts any more */
    uint64_t tick;                                                 /* number of calls of background_tick_reads */
    struct read_progress {
        atomic_uint reads;           /* incremented by the thread when a read of the store begins and when it ends */
        unsigned seen_reads;         /* `reads` at the last tick */
        uint64_t last_progress_tick; /* when the worker's task began, or its last read ended */
    } workers[NODE_READ_WORKERS];
    struct watched_thread {
        struct read_progress progress;
        atomic_uint works_begun;   /* number of calls of node_watch_read_thread */
        unsigned seen_works_begun; /* works_begun at the last tick */
        uint64_t work_began_tick;  /* when the thread began its current work, or was last seen outside a read */
    } read_threads[NODE_READ_THREADS_MAX];
};

void background_new(struct node *node)
{
    node->background = alloc_zero(sizeof(*node->background));
    for (unsigned worker = 0; worker <= NODE_BACKGROUND_READ; worker++)
        list_init(&node->background->waiting[worker]);
}

bool background_is_idle(const struct node *node)
{
    for (unsigned worker = 0; worker < NODE_BACKGROUND_WORKERS; worker++)
        if (node->background->running[worker] != NULL)
            return false;
    return true;
}

static struct read_progress *progress_of_worker(const struct node *node, unsigned worker)
{
    return &node->background->workers[worker - NODE_BACKGROUND_READ];
}

void node_watch_read_thread(struct node *node, uint32_t number)
{
    assert(number < NODE_READ_THREADS_MAX);
    struct watched_thread *thread = &node->background->read_threads[number];
    atomic_fetch_add_explicit(&thread->works_begun, 1, memory_order_relaxed);
    store_count_reads(&thread->progress.reads);
}

/* Measures how long a watched thread has been waiting for the disk. The thread calls node_watch_read_thread before each
 * piece of work, which may need many reads. Raises two maxima in *ret: hung_ms to the duration of the current read, and
 * oldest_ms to the duration of the current piece of work. The first reveals one stuck read, and the second a series of
 * slow reads.
 *
 * The thread also does other things, such as sending a backup. That time must not be blamed on the disk, so both
 * durations restart whenever the thread is seen outside a read. */
static void measure_watched_thread(struct watched_thread *thread, uint64_t tick, uint64_t tick_ms,
                                   struct background_reads *ret)
{
    unsigned reads = atomic_load_explicit(&thread->progress.reads, memory_order_relaxed);
    unsigned works_begun = atomic_load_explicit(&thread->works_begun, memory_order_relaxed);

    /* The store increments the count before and after each read, so the count is odd while the thread is inside one. */
    bool is_reading = reads % 2 == 1;
    if (!is_reading || reads != thread->progress.seen_reads)
        thread->progress.last_progress_tick = tick;
    if (!is_reading || works_begun != thread->seen_works_begun)
        thread->work_began_tick = tick;

    thread->progress.seen_reads = reads;
    thread->seen_works_begun = works_begun;

    ret->hung_ms = MAX((tick - thread->progress.last_progress_tick) * tick_ms, ret->hung_ms);
    ret->oldest_ms = MAX((tick - thread->work_began_tick) * tick_ms, ret->oldest_ms);
}

struct background_reads background_tick_reads(struct node *node)
{
    struct background_reads ret = {0};
    uint64_t tick = ++node->background->tick, tick_ms = node->options.tick_ms;

    /* Find the longest time without progress (hung_ms) and the age of the oldest task (oldest_ms) in the read threads.
     * Queued tasks can be skipped: they are newer than the running ones. */
    for (unsigned worker = NODE_BACKGROUND_READ; worker < NODE_BACKGROUND_WORKERS; worker++) {
        const struct node_background_task *task = node->background->running[worker];
        if (task == NULL)
            continue;

        /* If the count has changed since the last tick, the worker does not hang. */
        struct read_progress *state = progress_of_worker(node, worker);
        unsigned reads = atomic_load_explicit(&state->reads, memory_order_relaxed);
        if (reads != state->seen_reads)
            state->last_progress_tick = tick;
        state->seen_reads = reads;

        ret.hung_ms = MAX((tick - state->last_progress_tick) * tick_ms, ret.hung_ms);
        ret.oldest_ms = MAX((tick - task->submitted_tick) * tick_ms, ret.oldest_ms);
    }

    for (unsigned i = 0; i < NODE_READ_THREADS_MAX; i++)
        measure_watched_thread(&node->background->read_threads[i], tick, tick_ms, &ret);
    return ret;
}

static struct list *queue_of(struct node *node, enum node_background_worker worker)
{
    return &node->background->waiting[MIN(worker, (enum node_background_worker)NODE_BACKGROUND_READ)];
}

static void start_next_task(struct node *node, enum node_background_worker worker)
{
    struct list *item = list_first(queue_of(node, worker));
    if (node->background->is_stopped || node->background->running[worker] != NULL || item == NULL)
        return;

    list_remove(item);
    struct node_background_task *task = CONTAINER_OF(item, struct node_background_task, link);

    /* Any read thread can take a task from the shared queue, so record which one did. */
    task->worker = worker;
    node->background->running[worker] = task;
    if (worker >= NODE_BACKGROUND_READ)
        progress_of_worker(node, worker)->last_progress_tick = node->background->tick; /* a hang is timed from now */

    node->world.background_submit(node->world.arg, task);
}

enum node_background_worker node_background_worker(const struct node_background_task *task)
{
    return task->worker;
}

uint32_t background_read_workers(const struct node *node)
{
    return MIN(node->options.read_threads_max, (uint32_t)NODE_READ_WORKERS);
}

void background_submit(struct node *node, struct node_background_task *task)
{
    assert(task->worker < NODE_BACKGROUND_WORKERS);
    assert(task->run != NULL && task->done != NULL && task->forget != NULL);
    assert(task != node->background->running[task->worker]);

    task->node = node;
    task->submitted_tick = node->background->tick;
    list_init(&task->link);
    list_append(queue_of(node, task->worker), &task->link);

    /* The read threads share one queue. So for a read, search all of them for a free one, no matter which of them
     * task->worker names. If all are busy, start_next_task does nothing, and the task stays queued. */
    enum node_background_worker worker = MIN(task->worker, (enum node_background_worker)NODE_BACKGROUND_READ);
    if (worker == NODE_BACKGROUND_READ)
        while (worker + 1 < NODE_BACKGROUND_READ + background_read_workers(node) &&
               node->background->running[worker] != NULL)
            worker++;
    start_next_task(node, worker);
}

bool background_cancel(struct node_background_task *task)
{
    /* A task leaves its queue when it starts, and its link is then empty. */
    bool is_waiting = !list_is_empty(&task->link);
    list_remove(&task->link);
    return is_waiting;
}

void background_stop(struct node *node)
{
    node->background->is_stopped = true;
}

void background_free(struct node *node)
{
    for (unsigned worker = 0; worker <= NODE_BACKGROUND_READ; worker++) {
        struct list *list = &node->background->waiting[worker];
        for (struct list *item = list_first(list); item != NULL; item = list_first(list)) {
            list_remove(item);
            struct node_background_task *task = CONTAINER_OF(item, struct node_background_task, link);
            task->forget(task);
        }
    }
    free(node->background);
}

void node_background_run(struct node_background_task *task)
{
    store_count_reads(task->worker >= NODE_BACKGROUND_READ ? &progress_of_worker(task->node, task->worker)->reads
                                                           : NULL);
    task->run(task);
    store_count_reads(NULL);
}

void node_background_done(struct node *node, struct node_background_task *task)
{
    ASSERT_THREAD(&node->loop);
    enum node_background_worker worker = task->worker;
    assert(task == node->background->running[worker]);
    node->background->running[worker] = NULL;

    /* now_ms is the loop's cached time. Refresh it for `done`, because the loop may have been waiting. */
    node->now_ms = node_now_us(node) / 1000;
    task->done(task);
    start_next_task(node, worker);
}

void node_background_abandon(struct node *node, struct node_background_task *task)
{
    assert(task == node->background->running[task->worker]);
    node->background->running[task->worker] = NULL;
    node->is_failed = true;
    task->forget(task);
}
