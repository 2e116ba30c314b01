/* SPDX-License-Identifier: Apache-2.0 */
/* Counters and histograms of what the node does: relaxed atomics. Private to the module.
 * Thread: any. */
#ifndef NODE_COUNTERS_H
#define NODE_COUNTERS_H

#include <stdatomic.h>

#include "msg/msg.h"
#include "node/node.h"

struct stat_histogram {
    atomic_uint_fast64_t count, sum_us, buckets[NODE_HISTOGRAM_BUCKETS];
};

struct stats {
#define X(field, ...) atomic_uint_fast64_t field;
    NODE_COUNTERS(X)
    NODE_COUNTER_PARTS(X)
#undef X
#define X(field, ...) struct stat_histogram field;
    NODE_HISTOGRAMS(X)
#undef X
    atomic_uint_fast64_t catchups[NODE_CATCHUP_MODES][NODE_CATCHUP_REASONS];
};

/* What the process has used since its start. The traffic is that with clients and peers. */
struct stats_usage {
    uint64_t cpu_us, disk_bytes, sent_bytes, received_bytes;
};
struct stats_usage stats_get_usage(struct node *node); /* Thread: loop */

#define STAT_ADD(node, name, n) atomic_fetch_add_explicit(&(node)->stats.name, (uint64_t)(n), memory_order_relaxed)
void stat_observe(struct stat_histogram *histogram, uint64_t us);
/* These functions count the effects of an applied command. Appended messages count only on the leader, so once per
 * cluster. Deletes count on every node. */
void stats_appends(struct node *node, const struct msg_result *result);
void stats_deletes(struct node *node, const struct msg_result *result);

#endif
