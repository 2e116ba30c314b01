/* SPDX-License-Identifier: Apache-2.0 */
/* Says where the time of a request has gone (docs/guides/slow.md). A request is in one *step* at a time. Times are in
 * microseconds of a monotonic clock. Thread: the one that owns the request or call. */
#ifndef BASE_TIMING_H
#define BASE_TIMING_H

#include <stdint.h>

/* The numbers are sent between nodes. */
enum timing_step {
    TIMING_QUEUE,       /* it waits for a thread */
    TIMING_LEADER,      /* it waits for an election, or for a node that was asked and is silent */
    TIMING_NETWORK,     /* the round trips between nodes, as their pings measure them */
    TIMING_REPLICATION, /* it waits for the followers, beyond the round trip */
    TIMING_DISK_WRITE,  /* it waits until the log is synced or applied */
    TIMING_DISK_READ,   /* it waits for rows from the disk */
    TIMING_PROCESSING,  /* a handler runs */
    TIMING_STEPS
};

struct timing {
    uint64_t spent_us[TIMING_STEPS]; /* up to since_us */
    uint64_t since_us;
    enum timing_step step; /* the current one */
};

/* Returns a timing that begins now. */
static inline struct timing timing_begin(enum timing_step step, uint64_t now_us)
{
    return (struct timing){.since_us = now_us, .step = step};
}

/* Counts up to `us` of the current step's time for another step, because it is known to have gone there. */
static inline void timing_reassign(struct timing *timing, enum timing_step step, uint64_t us, uint64_t now_us)
{
    uint64_t elapsed_us = now_us > timing->since_us ? now_us - timing->since_us : 0;
    us = us < elapsed_us ? us : elapsed_us;
    timing->spent_us[step] += us;
    timing->since_us += us;
}

/* Ends the current step, and begins the next. */
static inline void timing_enter(struct timing *timing, enum timing_step step, uint64_t now_us)
{
    timing_reassign(timing, timing->step, UINT64_MAX, now_us);
    timing->step = step;
}

/* Reassigns the time of the current step as spent_us says, which is the result of the work that it has waited for. That
 * may come from another node: no more is counted than has passed here. */
void timing_merge(struct timing *timing, const uint64_t spent_us[TIMING_STEPS], uint64_t now_us);
uint64_t timing_total_us(const struct timing *timing);
enum timing_step timing_longest(const struct timing *timing);
const char *timing_step_name(enum timing_step step); /* for logs and metrics; static */

#endif
