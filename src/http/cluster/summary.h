/* SPDX-License-Identifier: Apache-2.0 */
/* Decides whether the cluster is healthy, and says in one sentence whether it serves. `lethectl status`, `lethectl
 * health --wait` and the status page all show this result, and have no rule of their own. Private to this directory.
 * Thread: any. */
#ifndef HTTP_SUMMARY_H
#define HTTP_SUMMARY_H

#include "http/cluster/reports.h"

/* The number of slots in each condition. All zeros is the count of no slots. */
struct slot_census {
    uint32_t total, leaderless;
    uint32_t silent;           /* the slot has a leader, but that or a majority of the voters has not answered */
    uint32_t refusing;         /* its leader refuses sends */
    uint32_t stuck;            /* sends wait in vain: no majority can store them, or earlier entries wait */
    uint32_t under_replicated; /* it has a leader, but a replica is missing, down or behind */
    /* For each node, the under-replicated slots that would lose their majority with it */
    struct node_need {
        node_id node;
        uint32_t slots;
    } needs[NODE_MEMBERS_MAX];
    uint32_t needs_count;
};

/* Counts one slot. is_leader_view: `slot` is the view of its leader, and not only that of this node. */
void summary_count_slot(struct slot_census *census, const struct reports *reports, const struct node_slot *slot,
                        bool is_leader_view);

/* Returns {"serving", "healthy", "summary"}, the member `health` of GET /v1/cluster. The cluster is healthy only if
 * all nodes and all leaders have answered. The caller owns the result. */
json_t *summary_of_cluster(const struct slot_census *slots, const struct reports *reports);

#endif
