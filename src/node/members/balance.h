/* SPDX-License-Identifier: Apache-2.0 */
/* Plans which slots should change their leader, so that all nodes lead about the same number of slots. The functions
 * have no side effects. The automatic balancing (balance.c) and node_plan_leaders both use them. */
#ifndef NODE_BALANCE_H
#define NODE_BALANCE_H

#include "node/node.h"

enum { BALANCE_NO_NODE = UINT8_MAX };

/* A slot as the planner sees it. Each node is given as an index into node_leader_plan.nodes. */
struct balance_slot {
    raft_term term; /* of equally good moves, that of the slot with the fewest elections comes first */
    uint8_t leader; /* BALANCE_NO_NODE: the slot has no known leader */
    uint8_t candidates_count;
    uint8_t candidates[RAFT_MEMBERS_MAX]; /* nodes that could lead the slot */
};

/* Fills *slot, which the caller has zeroed, from `view`, the slot's current status. All voters become candidates,
 * even the leader. Adds 1 to the leader's `before` and `after` counts in `plan`, which must already list all nodes. */
void balance_add_slot(struct balance_slot *slot, const struct node_slot *view, struct node_leader_plan *plan);

/* Chooses changes of leader (moves), one per slot at most, and appends them to `plan` until it has moves_max.
 * Updates each node's `after`: how many slots it will then lead. On entry, `plan` must list all nodes with the number
 * of slots that they lead, and have memory for the moves. capacity[i] is the number of additional slots that node i
 * may lead. Modifies slots and capacity. */
void balance_plan(struct balance_slot *slots, uint32_t slots_count, uint32_t *capacity, uint32_t moves_max,
                  struct node_leader_plan *plan);

#endif
