/* SPDX-License-Identifier: Apache-2.0 */
/* The state of this node's replica of a slot (node/replica_state.h), and what it allows. Thread: any, unless a comment
 * says otherwise. */
#ifndef NODE_REPLICA_H
#define NODE_REPLICA_H

#include "node/state/group.h"

/* REPLICA_WITNESS: to answer the search of a job (jobs/witness.h). Unlike a client, the leader knows that the replica
 * still gets entries, so one that is to move away may do that too. */
enum replica_right { REPLICA_READ = 1, REPLICA_VOTE = 2, REPLICA_LEAD = 4, REPLICA_WITNESS = 8 };

/* Changes the state. The table in replica.c must allow the transition. Thread: loop */
void replica_enter(struct group *group, enum replica_state next);

/* Returns whether the replica may be read, vote or lead. The Raft core enforces REPLICA_VOTE and REPLICA_LEAD. A
 * leader that loses REPLICA_LEAD keeps its role until it has transferred leadership, at most for an election
 * timeout. Meanwhile it proposes nothing. */
bool replica_may(const struct group *group, enum replica_right right);

/* Returns whether this node neither holds nor leads the slot. It then has no rows of the slot, or only outdated
 * ones. */
static inline bool replica_is_absent(const struct group *group)
{
    return !group->holds && group->role != RAFT_LEADER;
}

/* Returns whether the replica is complete (../README.md, "The states of a replica"). */
bool replica_is_complete(const struct group *group);
/* Returns whether applying has stopped because a committed entry needs a damaged row. */
bool replica_is_halted(const struct group *group);
/* Returns whether the replica has never had data: it has no log entry and has applied nothing. False for a removed
 * replica and for an unfinished install. */
bool replica_is_blank(const struct group *group);
/* Returns whether the rows are removed or being removed. */
bool replica_is_removed(const struct group *group);

#endif
