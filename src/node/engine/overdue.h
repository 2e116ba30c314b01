/* SPDX-License-Identifier: Apache-2.0 */
/* How background work reports that it is late. At each tick, every kind offers its items, and the node publishes the one
 * that is most overdue. Private to the module. Thread: loop, except overdue_offer. */
#ifndef NODE_OVERDUE_H
#define NODE_OVERDUE_H

#include <stdint.h>

#include "node/node.h"

/* An item that is due and not done. */
struct owed {
    const char *blocked_by; /* static string; NULL: there is no such item */
    int64_t since_ms;       /* monotonic time; negative: before the machine started */
};

/* blocked_by NULL: the item is done. Otherwise it is owed since the first of these calls. */
void owed_set(struct owed *owed, uint64_t now_ms, const char *blocked_by);
/* Offers an item that has been due for due_ms. It is overdue when that is more than the time allowed for its kind.
 * slot -1: it belongs to no slot. blocked_by: static string; NULL: nothing, the work is under way. */
void overdue_offer(struct node_metrics *ret, enum node_work work, int32_t slot, int64_t due_ms, const char *blocked_by);
void overdue_offer_owed(struct node_metrics *ret, enum node_work work, int32_t slot, const struct owed *owed,
                        uint64_t now_ms);

#endif
