/* SPDX-License-Identifier: Apache-2.0 */
/* The Raft group of one slot, and what the node keeps for it. Private to the module. Thread: loop,
 * unless a comment says otherwise. */
#ifndef NODE_GROUP_H
#define NODE_GROUP_H

#include <stdatomic.h>

#include "base/list.h"
#include "node/engine/log_tail.h"
#include "node/replica_state.h"
#include "raft/raft.h"
#include "wire/members.h"

struct group_calls;

struct held {
    struct list link;
    struct raft_packet packet;
};

/* How far the slot depends on this node, by the configuration in force. Each value implies the next one, up to ONLY_VOTER. */
enum reliance {
    RELIANCE_ALONE,     /* this node is the only member */
    RELIANCE_ONLY_COPY, /* there are learners, but none of them is complete */
    RELIANCE_ONLY_VOTER,
    RELIANCE_SHARED /* other nodes vote */
};

struct group {
    struct node *node;
    slot_id slot;
    struct raft *raft;     /* owned */
    struct list dirty;     /* in node->dirty: the core may have an update */
    struct list touched;   /* in node->touched: changed since it was last published */
    struct list undurable; /* in node->undurable: durable_applied < applied */
    /* In node->commits_due: followers get the commit index by commit_due_ms */
    struct list commit_due;
    uint64_t commit_due_ms;

    /* As of the last update of the core */
    _Atomic uint8_t role; /* enum raft_role. Thread: any reads */
    node_id leader;
    uint64_t leader_since_ms;
    /* When the last leader made way for a successor; 0: it was lost. Without a replica here, written by members/ */
    uint64_t handover_ms;
    raft_term term;
    node_id vote;
    raft_index commit;
    /* After a start, the log is applied again. Local reads wait for readable_from, or deleted messages would return.
     * The node is ready after last_at_start. Both decrease if the end of the log is replaced. */
    raft_index readable_from, last_at_start;
    bool is_restored; /* STORE_SLOT_RESTORED: reads wait until upkeep/expiry.c has deleted what is due */

    /* The log, including what the disk thread has not written yet */
    struct raft_pos base, last; /* base: the entry before the first one */
    struct tail tail;
    raft_index *config_rows; /* owned: indexes of the configurations on disk, ascending */
    uint32_t config_rows_count, config_rows_capacity;
    struct blob **payloads; /* owned: given to the core, and not listed in an update yet */
    uint32_t payloads_count, payloads_capacity;
    uint64_t durable_seq; /* the disk has completed the tickets up to this one */
    struct list held;     /* struct held: packets that wait for a later ticket */
    uint32_t held_count;

    /* Entries handed to the disk thread, applied, and durably applied */
    raft_index applying, applied, durable_applied;
    atomic_uint_fast64_t applied_shown; /* applied, for other threads */

    /* By the member table, written by members/: who votes in the slot, and who leads it if this
     * node has no replica */
    struct members_place place;
    node_id reported_leader;

    /* disk.c: the last arguments of raft_may_lead */
    enum raft_may_lead may_lead;
    uint32_t free_mb;
    /* space.c: the first append that was refused for lack of space; 0: none */
    raft_index refused;
    uint64_t refused_ms, needed_until_ms;

    /* The replica. Thread: any reads */
    _Atomic enum replica_state state; /* of its rows; changed by replica_enter */
    /* These are independent of the state, because each is about something other than the rows. */
    atomic_bool has_amnesia; /* its log has lost entries: copied from the core, which decides it */
    atomic_bool holds;       /* the member table and the configuration give this node a part in the slot */
    _Atomic enum reliance reliance;
    /* Keeps the alarm active, from the discovery of wrong rows through all states until their repair is durable */
    atomic_bool is_diverged;
    /* A message from any thread to checks/: a read met a damaged row. Only a check can change the state */
    atomic_bool is_damaged;

    /* What a leader knows about the whole slot */
    atomic_bool
        is_undecided;   /* the replicas differ and no digest has a majority; appends are refused. Thread: any reads */
    bool is_uncopyable; /* damaged rows of the only copy prevent an install of others */

    struct group_calls *calls; /* owned by node->calls */
};

static inline bool group_is_alone(const struct group *group)
{
    return group->reliance == RELIANCE_ALONE;
}

static inline bool group_has_only_copy(const struct group *group)
{
    return group->reliance <= RELIANCE_ONLY_COPY;
}

static inline bool group_is_only_voter(const struct group *group)
{
    return group->reliance <= RELIANCE_ONLY_VOTER;
}

void group_init(struct group *group, struct node *node, slot_id slot);
void group_done(struct group *group);
/* Call it after every event given to the core: its update is taken in this turn. */
void group_dirty(struct group *group);
/* Sets reliance, from the configuration in force. */
void group_set_voters(struct group *group, const struct raft_config *config);
/* Sets handover_ms. Call it with what the core says, before that is copied to the group. */
void group_note_leader(struct group *group, node_id leader, raft_term term);
/* Whether the core is quarantined. Unlike the state, this lasts during an install. */
bool group_is_quarantined(const struct group *group);
/* The state of the group has changed: it is published again. */
void group_touch(struct group *group);
/* Keeps a reference to a payload until group_release_payloads: the core has it and may list it in
 * its next update. */
void group_keep_payload(struct group *group, struct blob *payload);
void group_release_payloads(struct group *group);
/* Until its ticket is durable */
void group_hold(struct group *group, const struct raft_packet *packet);
void group_add_config_row(struct group *group, raft_index index);
/* What the leader knows about another member; NULL if there is none with this id. Borrowed from status. */
const struct raft_progress_status *group_find_progress(const struct raft_status *status, node_id id);

#endif
