/* SPDX-License-Identifier: Apache-2.0 */
/* Runs slow work, mostly reads of the store, outside the loop. A piece of such work is a *background task*. Each worker
 * (driver.h) runs one task at a time, in the order of submission. Private to the module.
 *
 * Thread: loop, unless a comment says otherwise. */
#ifndef NODE_BACKGROUND_H
#define NODE_BACKGROUND_H

#include "base/list.h"
#include "node/driver.h"

/* The owner embeds this struct in its own, and sets worker and the functions. */
struct node_background_task {
    struct node *node;
    struct list link;
    uint64_t submitted_tick;
    enum node_background_worker worker;
    void (*run)(struct node_background_task *task);    /* Thread: background */
    void (*done)(struct node_background_task *task);   /* called after run; may free the task */
    void (*forget)(struct node_background_task *task); /* called instead of done if the node stops first */
};

void background_new(struct node *node);
void background_stop(struct node *node); /* from now on, tasks stay queued */
void background_free(struct node *node); /* calls `forget` for each queued task */
uint32_t background_read_workers(const struct node *node);
/* Queues the task for its worker, and starts it if the worker is free. The task must stay allocated until task->done is
 * called, or task->forget if the node stops first. */
void background_submit(struct node *node, struct node_background_task *task);
/* Removes a task from its queue without calling any of its functions. Returns false if the task has already started. */
bool background_cancel(struct node_background_task *task);
bool background_is_idle(const struct node *node);

/* How long the read threads, and the threads of node_watch_read_thread, have been waiting for the disk. The times are
 * counted in ticks, so they exclude pauses of the loop. */
struct background_reads {
    uint64_t hung_ms;   /* the longest time since a busy thread last finished a read */
    uint64_t oldest_ms; /* time since the oldest unfinished task was submitted */
};
/* Call it exactly once per tick, because it keeps time by counting its calls. */
struct background_reads background_tick_reads(struct node *node);

#endif
