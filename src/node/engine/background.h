/* SPDX-License-Identifier: Apache-2.0 */
/* Slow work next to the loop: reads of the store, in several lanes. Each lane runs one job at a
 * time, in the order they were submitted. Private to the module. Thread: loop, unless a comment
 * says otherwise. */
#ifndef NODE_BACKGROUND_H
#define NODE_BACKGROUND_H

#include "base/list.h"
#include "node/driver.h"

/* The owner embeds this struct in its own, and sets lane and the functions. */
struct node_background_job {
    struct node *node;
    struct list link;
    uint64_t submitted_tick;
    uint8_t lane;                                    /* enum node_background_lane */
    void (*run)(struct node_background_job *job);    /* Thread: background */
    void (*done)(struct node_background_job *job);   /* it has run; may free job */
    void (*forget)(struct node_background_job *job); /* the node ends before it has run */
};

void background_new(struct node *node);
void background_free(struct node *node); /* forgets the jobs that wait */
void background_submit(struct node *node, struct node_background_job *job);
/* Takes back a job that has not begun; none of its functions is called. Returns false if it has begun. */
bool background_cancel(struct node_background_job *job);
bool background_is_idle(const struct node *node);

/* How the read threads, and those of node_watch_reader, get on. Time in which the loop did not tick is left out. */
struct background_reads {
    uint64_t hung_ms;   /* the longest time for which a running job has not ended a read */
    uint64_t oldest_ms; /* since the oldest job that has not ended was submitted */
};
struct background_reads background_tick_reads(struct node *node); /* call it at each tick */

#endif
