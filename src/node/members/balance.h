/* SPDX-License-Identifier: Apache-2.0 */
/* Plans which slots should change their leader, so that all nodes lead about the same number of slots. Pure. */
#ifndef NODE_BALANCE_H
#define NODE_BALANCE_H

#include "node/node.h"

enum { BALANCE_NO_NODE = UINT8_MAX };

/* Nodes are indexes into the plan's nodes. */
struct balance_slot {
    uint8_t leader; /* BALANCE_NO_NODE: the slot has none, or it is not known */
    uint8_t candidates_count;
    uint8_t candidates[RAFT_MEMBERS_MAX]; /* nodes that could lead the slot instead */
};

/* Fills a zeroed slot, with all voters as candidates, and counts it for its leader. plan must have all nodes. */
void balance_add_slot(struct balance_slot *slot, const struct node_slot *view, struct node_leader_plan *plan);

/* Adds at most `most` moves to plan, one per slot, and changes `after` of its nodes. On entry plan has all
 * nodes, with the slots that they lead, and memory for the moves. room: how many more slots each node may
 * lead. Uses up slots and room. */
void balance_plan(struct balance_slot *slots, uint32_t slots_count, uint32_t *room, uint32_t most,
                  struct node_leader_plan *plan);

#endif
