/* SPDX-License-Identifier: Apache-2.0 */
/* Defines struct group: the Raft core of one slot, and all other state that the node has for that slot. Private to the
 * module.
 *
 * Thread: loop, unless a comment says otherwise. */
#ifndef NODE_GROUP_H
#define NODE_GROUP_H

#include <stdatomic.h>

#include "base/list.h"
#include "node/replica_state.h"
#include "node/state/log_tail.h"
#include "raft/raft.h"
#include "wire/members.h"

struct group_calls;

/* A packet that must wait until a write is durable. */
struct held {
    struct list link;
    struct raft_packet packet;
};

/* How much the slot depends on this node, by the current Raft configuration. ALONE implies ONLY_COPY, which implies
 * ONLY_VOTER. */
enum reliance {
    RELIANCE_ALONE,      /* this node is the only member */
    RELIANCE_ONLY_COPY,  /* there are learners, but none of them has a complete copy */
    RELIANCE_ONLY_VOTER, /* no other node votes, but a learner has a complete copy */
    RELIANCE_SHARED      /* other nodes vote */
};

struct group {
    struct node *node;
    slot_id slot;
    struct raft *raft;       /* owned */
    struct list dirty;       /* in node->dirty: the core may have an update */
    struct list stats_stale; /* in node->stats_stale: changed since stats.c last copied it for other threads */
    /* In node->commits_due: this leader must send the commit index to its followers at commit_due_ms at the latest */
    struct list commit_due;
    uint64_t commit_due_ms;

    /* Copied from the last update of the Raft core */
    _Atomic enum raft_role role; /* Any thread may read it */
    node_id leader;              /* 0: none is known */
    uint64_t leader_changed_ms;  /* when `leader` last changed, also to 0; 0: never */
    /* When the previous leader handed over its leadership; 0: that leader failed instead. On a node without a replica,
     * members/ sets this field */
    uint64_t handover_ms;
    raft_term term;
    node_id vote;
    raft_index commit;
    /* The last index of the log when the node started; it decreases if the end of that log is replaced. The node
     * reports that it is ready only when it has applied this index. */
    raft_index last_at_start;
    /* Valid on a leader that sweeps the slot (upkeep/sender_sweep.c): no entry after this log index is a DELETE_JOB
     * or a FORGET, which remove names. */
    raft_index last_name_removal;

    /* The log, including what the disk thread has not written yet */
    struct raft_pos base, last; /* base: the entry before the first one */
    struct group_log_tail tail;
    raft_index *config_rows; /* owned: indexes of the configurations on disk, ascending */
    uint32_t config_rows_count, config_rows_capacity;
    struct blob **payloads; /* owned: payloads given to the core, kept until its next update is processed */
    uint32_t payloads_count, payloads_capacity;
    uint64_t durable_seq; /* the writes with tickets up to this number are durable (struct disk_ticket) */
    struct list held;     /* struct held: packets that must not be sent until a later ticket is durable */
    uint32_t held_count;

    raft_index applying;                    /* the last entry that was queued for the disk thread to apply */
    raft_index applied;                     /* the last entry that the disk thread has applied */
    atomic_uint_fast64_t published_applied; /* a copy of `applied` for other threads */
    /* The replica counts as up to date (calls/read.c) before this time of world.boot_ms; 0: it never was. Any thread
     * may read it */
    atomic_uint_fast64_t current_until_ms;

    /* Set by members/. The replica set has the voters that the member table assigns to the slot. A node without a
     * replica knows the slot's present voters and its leader only from announcements. reported_voters stays when the
     * slot loses its leader, and is empty while the voters are unknown. */
    struct members_replica_set replica_set, reported_voters;
    node_id reported_leader;

    /* What disk_report last passed to raft_may_lead: whether this node may lead, and its free disk space */
    enum raft_may_lead may_lead;
    uint32_t free_mb;
    /* For a follower with a full disk (is_needed_for_commit in space.c). refused_index: log index of the last entry
     * that it has refused; 0: none. refused_ms: when it did. accept_anyway_until_ms: until then it accepts entries
     * after all. */
    raft_index refused_index;
    uint64_t refused_ms, accept_anyway_until_ms;

    /* The state of the replica. Any thread may read these fields */
    _Atomic enum replica_state state; /* the state of the rows; changed by replica_enter */
    /* The next five fields are not part of `state`: each can change while `state` stays the same. */
    atomic_bool has_amnesia; /* the log has lost acknowledged entries; copied from the Raft core */
    /* This node holds a replica: it is in the slot's Raft configuration, the member table (if there is one yet) makes
     * it a voter or learner of the slot, and the removal of the replica has not begun */
    atomic_bool holds;
    _Atomic enum reliance reliance;
    /* Set from the discovery of wrong rows until their repair is durable, whatever the state. Keeps the alarm
     * `diverged` active */
    atomic_bool is_diverged;
    /* Set by any thread that reads a damaged row, and makes checks/ check the slot. Only that check changes `state` */
    atomic_bool is_damaged;
    _Atomic uint64_t damage_reports; /* counts those reads, and the checks that have found damage */
    uint64_t last_check_ms;          /* start of the last check of this replica; 0: none since startup. Thread: loop */

    /* What a leader knows about the whole slot */
    /* The replicas differ and no digest has a majority, so appends are refused. Any thread may read it */
    atomic_bool is_undecided;
    /* The highest log indexes at which a majority of the voters, and all members, had this node's digest */
    raft_index majority_equal_index, all_equal_index;
    bool is_uncopyable; /* this node has the only copy, and cannot send it to others because rows are damaged */

    struct group_calls *calls; /* owned by node->calls */
};

static inline bool group_is_alone(const struct group *group)
{
    return group->reliance == RELIANCE_ALONE;
}

/* Whether no other node has a complete copy of the slot. That includes RELIANCE_ALONE. */
static inline bool group_has_only_copy(const struct group *group)
{
    return group->reliance <= RELIANCE_ONLY_COPY;
}

/* Whether no other node votes in the slot. That includes RELIANCE_ALONE and RELIANCE_ONLY_COPY. */
static inline bool group_is_only_voter(const struct group *group)
{
    return group->reliance <= RELIANCE_ONLY_VOTER;
}

void group_init(struct group *group, struct node *node, slot_id slot);
void group_done(struct group *group); /* frees what the group owns, but not the struct itself */
/* Schedules the core's update, if it has one, for ready_run. Call it after every event that was passed to the core. */
void group_mark_dirty(struct group *group);
/* Sets group->reliance from the current Raft configuration. */
void group_update_reliance(struct group *group, const struct raft_config *config);
/* Records in handover_ms whether a change of leader was orderly. Call it with the core's leader and term before they
 * are copied to the group. */
void group_detect_handover(struct group *group, node_id leader, raft_term term);
/* Returns whether the Raft core is quarantined. Unlike the state REPLICA_QUARANTINED, the result stays true during an
 * install. */
bool group_is_quarantined(const struct group *group);
/* Marks the group as changed, so that stats.c copies its state for other threads again. Also updates group->has_amnesia
 * from the Raft core, at once. */
void group_mark_stats_stale(struct group *group);
/* Returns whether the node has memory for `bytes` of new entries in this group. The core limits only the backlog of one
 * slot. While that of all slots is large, each may have a small share, so that slow slots do not stop the others. */
bool group_has_room_for(const struct group *group, uint64_t bytes);
/* Keeps a reference to a payload that was passed to the Raft core, which may return it in its next update.
 * group_release_payloads drops the references. */
void group_keep_payload(struct group *group, struct blob *payload);
void group_release_payloads(struct group *group);
/* Queues a copy of a Raft packet that must not be sent before disk write number packet->wait_seq is durable. Drops the
 * packet if the queue is full. */
void group_hold(struct group *group, const struct raft_packet *packet);

/* Appends to config_rows the log index of a configuration that is stored on disk. */
void group_add_config_row(struct group *group, raft_index index);
/* Returns the leader's replication progress for a member, or NULL if there is no such member. Points into status. */
const struct raft_progress_status *group_find_progress(const struct raft_status *status, node_id id);

enum { GROUP_NODES_MAX = 2 * RAFT_MEMBERS_MAX };
/* Writes the ids of all nodes in the slot's Raft configuration to ret, without duplicates, and returns their number.
 * While the configuration changes, this includes both the old and the new members. */
uint8_t group_list_nodes(const struct group *group, node_id ret[GROUP_NODES_MAX]);

#endif
