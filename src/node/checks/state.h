/* SPDX-License-Identifier: Apache-2.0 */
/* Private state and functions of src/node/checks. Thread: loop, unless a comment says otherwise. */
#ifndef NODE_CHECKS_STATE_H
#define NODE_CHECKS_STATE_H

#include "node/checks/checks.h"
#include "node/health/overdue.h"
#include "node/state/node_state.h"

struct slot_checks {
    struct comparison *comparison; /* owned, digest.c; NULL: not needed yet */
    struct replica_check *check;   /* owned, check_slot.c; NULL: not needed yet */
    /* earliest time at which a leader with a damaged row tries again to transfer its leadership (damage.c) */
    uint64_t next_transfer_ms;
    bool has_reported_lost_log;        /* the alarm about a lost log was raised since startup */
    uint64_t damage_check_ms;          /* when a damaged row last started a check; 0: not since the last install */
    uint64_t recheck_delay_ms;         /* minimum time between two such checks */
    uint64_t hide_quarantine_until_ms; /* with a damaged SST file: the replica asks for no full copy before this time */
    struct owed repair;                /* since when the replica has needed a repair, for the metrics */
};

struct checks {
    struct slot_checks *slots; /* owned */

    uint64_t proposed_count;   /* number of CHECK commands proposed since startup */
    uint64_t cache_cleared_us; /* when a check last emptied the store's cache. Thread: background, worker CHECK */
    uint32_t next_digest_slot; /* slot whose digest is compared next */
};

static inline struct slot_checks *checks_of(const struct group *group)
{
    return &group->node->checks->slots[group->slot];
}

/* Cleans up after checks of the slot that cannot finish. Called once a second. A check on this replica needs both a
 * snapshot of the rows and a call in which the leader asks for their digest. Either can come first. This function gives
 * up a snapshot whose call is missing, and answers "unchecked" to a call whose snapshot does not come. */
void check_slot_each_second(struct group *group);
/* Discards the result of the replica's last check, because the slot's rows have been replaced. */
void check_slot_discard_result(struct group *group);
void check_slot_free(struct group *group);
/* Whether this replica's last check was at `index`, and found damaged rows or a digest other than `digest`. */
bool check_disagrees(const struct group *group, raft_index index, struct hash128 digest);

/* Looks for damage and lost log entries in all slots, and starts what can repair them. Called once a second. */
void damage_each_second(struct node *node);

/* Called once a second. Visits the next NODE_DIGEST_GROUPS slots, and begins a comparison of the replicas in each slot
 * that this node leads. */
void digest_each_second(struct node *node);
/* Discards the replica's recorded digests and the leader's open question, because the slot's rows have been
 * replaced. */
void digest_discard_states(struct group *group);
/* Quarantines a member that a check has found wrong, so that it gets a full install. right_digest is the majority's
 * digest at `index`. */
void digest_quarantine_member(struct group *group, node_id member, raft_index index, struct hash128 right_digest);
/* Quarantines this replica because some of its rows are damaged. */
void digest_quarantine_damaged(struct group *group, const char *detail);

#endif
