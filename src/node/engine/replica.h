/* SPDX-License-Identifier: Apache-2.0 */
/* The state of this node's replica of a slot (node/replica_state.h), and what it allows. Thread: any, unless a comment says
 * otherwise. */
#ifndef NODE_REPLICA_H
#define NODE_REPLICA_H

#include "node/engine/group.h"

enum replica_right { REPLICA_READ = 1, REPLICA_VOTE = 2, REPLICA_LEAD = 4 };

/* Makes a transition, which must be in the table of replica.c. Thread: loop */
void replica_enter(struct group *group, enum replica_state next);

/* The Raft core enforces REPLICA_VOTE and REPLICA_LEAD. A leader that loses REPLICA_LEAD keeps its role until it has handed
 * the slot over, at most for an election timeout. Meanwhile it proposes nothing. */
bool replica_may(const struct group *group, enum replica_right right);

/* This node has no part in the slot: it has no rows, or old ones. */
static inline bool replica_is_absent(const struct group *group)
{
    return !group->holds && group->role != RAFT_LEADER;
}

/* The rows are those of one log index. Otherwise an install or a removal has left none, or some of them. */
bool replica_is_complete(const struct group *group);
/* Committed entries are not applied, because one of them needs a damaged row. */
bool replica_is_halted(const struct group *group);
/* It has no row and no log entry, and was not removed either. An unfinished copy has rows, and has applied nothing. */
bool replica_is_blank(const struct group *group);
/* The rows are removed, or being removed. */
bool replica_is_removed(const struct group *group);

#endif
