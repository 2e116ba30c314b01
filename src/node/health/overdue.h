/* SPDX-License-Identifier: Apache-2.0 */
/* Finds late background work for the metrics. At each tick, every kind of work (a purge, a repair, ...) reports its
 * pending items with overdue_offer, and the node publishes the most overdue item of each kind. Private to the module.
 * Thread: loop, except overdue_offer. */
#ifndef NODE_OVERDUE_H
#define NODE_OVERDUE_H

#include <stdint.h>

#include "node/node.h"

/* Tracks since when an item of work has been due. The work is *owed* from then until it is done. */
struct owed {
    const char *blocked_by; /* what the item waits for, a static string; NULL: nothing is due */
    int64_t since_ms;       /* monotonic time; negative: before the machine started */
};

/* Records that the item is due and waits for blocked_by, or that it is done (NULL). since_ms keeps the time of the
 * first call with a reason. */
void owed_set(struct owed *owed, uint64_t now_ms, const char *blocked_by);
/* Reports an item that became due due_for_ms ago. Each kind of work is allowed some time; *ret keeps the item that
 * exceeds this time the most. slot -1: the item belongs to no slot. blocked_by: a static string; NULL: the work is
 * running. */
void overdue_offer(struct node_metrics *ret, enum node_work work, int32_t slot, int64_t due_for_ms,
                   const char *blocked_by);

/* Like overdue_offer, for an item that is tracked in *owed. Does nothing if it is not due. */
void overdue_offer_owed(struct node_metrics *ret, enum node_work work, int32_t slot, const struct owed *owed,
                        uint64_t now_ms);

#endif
