/* SPDX-License-Identifier: Apache-2.0 */
/* The Raft group of one slot, and what the node keeps for it. Private to the module. Thread: loop,
 * unless a comment says otherwise. */
#ifndef NODE_GROUP_H
#define NODE_GROUP_H

#include <stdatomic.h>

#include "base/list.h"
#include "node/engine/log_tail.h"
#include "raft/raft.h"
#include "wire/members.h"

struct group_calls;

struct held {
    struct list link;
    struct raft_packet packet;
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
    uint8_t role; /* enum raft_role */
    node_id leader;
    uint64_t leader_since_ms;
    raft_term term;
    node_id vote;
    raft_index commit;
    /* After a start, the log is applied again. Local reads wait for readable_from, or deleted messages would return.
     * The node is ready after last_at_start. Both decrease if the end of the log is replaced. */
    raft_index readable_from, last_at_start;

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
    /* A damaged row stops the slot: nothing is applied until an install has replaced it */
    bool is_halted;

    /* By the table of nodes, written by members/: who votes in the slot, and who leads it if this
     * node has no replica */
    struct members_place place;
    node_id reported_leader;

    /* disk.c: the last arguments of raft_may_lead */
    bool may_lead;
    uint32_t free_mb;
    /* space.c: the first append that was refused for lack of space; 0: none */
    raft_index refused;
    uint64_t refused_ms, needed_until_ms;

    /* Whether the replica may be read, and its alarms. Thread: any reads */
    /* This node has a part in the slot, by the table of nodes and the configuration */
    atomic_bool holds;
    atomic_bool leads;    /* this node leads the slot, which it may do longer than it holds it */
    atomic_bool is_alone; /* this node is the only member */
    atomic_bool is_only_voter; /* likewise, but there may be learners */
    atomic_bool has_only_copy; /* likewise, and none of the learners is complete */
    atomic_bool is_replacing;  /* an install replaces the rows: they are not one state */
    atomic_bool is_unfit;      /* in amnesia or quarantined */
    atomic_bool is_diverged;   /* a majority has another digest than this replica */
    /* Leader: the replicas differ and no state has a majority; appends are refused */
    atomic_bool is_undecided;
    atomic_bool is_damaged; /* a read met a damaged row; checks/ reacts */
    bool
        is_uncopyable; /* damaged rows of the only copy prevent an install of others. Thread: loop */
    bool is_installing; /* an install is being received; written by catchup/. Thread: loop */

    struct group_calls *calls; /* owned by node->calls */
};

void group_init(struct group *group, struct node *node, slot_id slot);
void group_done(struct group *group);
/* Call it after every event given to the core: its update is taken in this turn. */
void group_dirty(struct group *group);
/* Sets is_alone and is_only_voter, from the configuration in force. */
void group_set_voters(struct group *group, const struct raft_config *config);
/* The state of the group has changed: it is published again. */
void group_touch(struct group *group);
/* Keeps a reference to a payload until group_release_payloads: the core has it and may list it in
 * its next update. */
void group_keep_payload(struct group *group, struct blob *payload);
void group_release_payloads(struct group *group);
/* Until its ticket is durable */
void group_hold(struct group *group, const struct raft_packet *packet);
void group_add_config_row(struct group *group, raft_index index);

#endif
