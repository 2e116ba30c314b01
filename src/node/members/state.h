/* SPDX-License-Identifier: Apache-2.0 */
/* Private state and functions of src/node/members. "Row" stands for a struct members_row in this directory.
 *
 * Thread: loop. */
#ifndef NODE_MEMBERS_STATE_H
#define NODE_MEMBERS_STATE_H

#include "node/disk/reads.h"
#include "node/health/overdue.h"
#include "node/members/members.h"
#include "node/members/placement.h"
#include "node/state/node_state.h"
#include "wire/identity.h"

/* The last answer of a node to an announcement (announce.c). */
struct report {
    node_id node;
    uint64_t revision; /* revision of the node's member table; 0: unknown */
    uint64_t heard_ms; /* time of the answer; 0: no answer yet */
    bool is_pending;   /* an announcement waits for its answer */
    uint8_t *slots;    /* owned, by slot: REPORT_ bits */
};
enum {
    REPORT_LEADS = 1,
    REPORT_SETTLED = 2,
    REPORT_PURGED = 4 /* the node is leaving, and its files have nothing of the slot. Nodes of level 1 never set it */
};

/* The steps before the removal of a replica whose slot has moved to other nodes (remove_replica.c). */
enum removal {
    REMOVAL_NONE,
    REMOVAL_CONFIRMED, /* the slot's leader has confirmed once that the replica is not needed */
    REMOVAL_DUE        /* the leader has confirmed it again, at least leave_delay_ms later */
};

struct slot_membership {
    raft_index applied_seconds_ago[3]; /* the applied index now, 1 s ago and 2 s ago; 0: unknown */
    uint64_t settled_revision;         /* the latest table revision at which the slot was settled */

    enum removal removal;
    bool is_asking; /* the leader was asked, and has not answered yet */
    uint64_t confirmed_ms, asked_ms;
    struct owed stale; /* for the metrics: since when the replica has awaited removal without a leader updating it */
    struct raft_pos leader_commit; /* REMOVAL_DUE: the last entry that the leader had committed */

    uint64_t leader_known_ms; /* readiness.c: when this node last knew a leader; 0: never */
    node_id handed_to;        /* target of a leadership transfer whose result is not known yet; 0: none */
};

/* Membership state for one peer, in addition to struct peer. */
struct peer_notes {
    bool needs_table;             /* the peer may lack the newest member table */
    bool is_blank;                /* the peer's data directory belongs to no cluster yet */
    struct cluster_part part;     /* what a restore has written into that directory */
    bool refuses_our_directory;   /* the peer refuses this node, which it knows with another data directory */
    bool needs_probe;             /* a handshake has failed since replace.c last probed the peer's address */
    uint64_t transfer_failed_ms;  /* when a leadership transfer to the peer last failed; 0: never */
    uint64_t transfer_backoff_ms; /* delay from then to the next transfer; 0 again once one succeeds */
};

/* The identity and tables that a cluster has sent to this blank node. */
struct offer {
    struct cluster_identity identity; /* none: there is no offer */
    node_id id;                       /* this node's id in that cluster */
    struct members first, table;      /* owned: the table with which the cluster began, and its current table */
};

/* State of grow.c, with which a cluster of one node probes the other nodes of 'cluster.members'. */
struct growth {
    uint64_t probe_number; /* number of the pending probe; 0: none */
    uint32_t probed_index; /* index of the probed node in options.members */
    bool are_all_addable;  /* every node probed so far in this pass over the list can be added */
    char zones[NODE_MEMBERS_MAX][NODE_ZONE_MAX_BYTES + 1]; /* of the nodes that were found addable, by that index */
    bool has_probed_all;                  /* every listed node has been probed at least once since startup */
    char obstacle[NODE_NOTICE_MAX_BYTES]; /* why a listed node could not be added lately; "": unknown */
    bool is_startup_wait_over;            /* until then, the node refuses requests with ERR_STARTING */
    char disputed_name[NAME_SIZE];        /* name of a node found with another cluster's data; "": none */
    uint64_t other_cluster_met_ms; /* when a node with another cluster's data was last probed, or connected here */
    /* A node with data of this cluster that the member table lacks. */
    struct unknown_member {
        node_id id;     /* 0: none */
        bool is_probed; /* it has answered at an address of 'cluster.members'; otherwise it has only connected here */
        uint64_t met_ms;
    } unknown_member;
    bool seems_old_directory; /* slot 0 has applied its log or is halted, and the table lacks unknown_member */
    /* Name of a node that is not in the table, and connected while this node was blank or soon after; "": none. */
    char inbound_name[NAME_SIZE];
    struct cluster_identity inbound_identity;
    bool was_blank; /* this node was blank at startup */
};

/* State of restored.c. */
struct restored {
    bool is_stopped;       /* this node has stopped for a relative of its cluster, and serves nothing */
    uint64_t rival_met_ms; /* when a relative for which this node must stop last answered */
    /* The first and the last tick of the latest period in which this node served with a majority. */
    uint64_t served_since_ms, served_until_ms;
};

struct membership {
    struct cluster_identity identity; /* none: the data directory is blank */
    struct cluster_part part;         /* what a restore has written into the data directory */
    struct members first;             /* the table with which the cluster began; empty if this node was added later */
    struct offer offer;
    struct growth growth;
    struct restored restored;
    struct members table;        /* the current table; revision 0 is the initial one */
    raft_index table_read_index; /* applied index of slot 0 when its table was read last */
    bool has_read_table;
    struct reads_gate table_gate;
    struct raft_pos proposed;  /* log position of the last table that this node proposed */
    uint64_t planned_revision; /* the last revision of the table in which a new plan would have moved no slot */

    bool is_removed;           /* this node was removed from the cluster */
    bool is_removal_confirmed; /* a member or the table has said so since the start */
    bool has_logged_purge;     /* remove_replica.c: that the files of this removed node are purged */
    bool has_old_directory;    /* this node's data directory is an old copy */
    char directory_refusal_text[NODE_NOTICE_MAX_BYTES]; /* why a peer last refused this node's data directory */

    /* readiness.c: whether the replicas were up to date at the last tick, and at any tick since the start */
    bool is_up_to_date, has_ever_caught_up;
    bool has_superseded_notice; /* readiness.c: node->notice says that another member has this node's name */

    struct peer_notes notes[NODE_MEMBERS_MAX]; /* notes[i] belongs to node->peers[i] */
    struct slot_membership *slots;             /* owned */
    struct report *reports;                    /* owned */
    uint32_t reports_count;
    uint64_t followed_ms;  /* when this node last found that it does not lead slot 0 */
    uint64_t settled_ms;   /* when this node last found that a further slot is settled */
    uint64_t announced_ms; /* when this node last learned the leaders of all slots (group->reported_leader) */

    /* The member whose address replace.c is probing, because it may have lost its disk. */
    node_id suspect;
    uint64_t suspect_probe_number; /* number of the pending probe; 0: none */
    uint32_t suspect_turn;         /* round-robin counter that chooses the next peer to probe */

    struct owed stuck_operation;     /* on slot 0's leader: since when the number of settled slots has not changed */
    uint32_t previous_settled_count; /* the number of settled slots at the last check */

    uint64_t started_ms;
    uint64_t probes_count;         /* number of probes sent since startup */
    uint32_t open_questions_count; /* number of pending NODE_CALL_GONE calls (remove_replica.c) */
};

static inline struct slot_membership *membership_of(const struct group *group)
{
    return &group->node->membership->slots[group->slot];
}

static inline struct peer_notes *notes_of(const struct node *node, const struct peer *peer)
{
    assert((size_t)(peer - node->peers) < node->peers_count);
    return &node->membership->notes[peer - node->peers];
}

/* ---- member_table.c -------------------------------------------------------------------------- */
/* Loads the newest table among slot 0's state, this node's stored copy, and the cluster's first table.
 * Errors: ERR_CORRUPT, ERR_WRONG_IDENTITY, ERR_WRONG_FORMAT, and those of reading the store */
enum err table_boot(struct node *node, struct why *why);
/* Called at each tick. Adopts the table in slot 0's state if it is newer, without blocking on the disk if possible. */
void table_tick(struct node *node);
/* Builds the table that the options describe. The caller frees it. */
void table_from_options(const struct node *node, struct members *ret);
/* Rereads the member table from slot 0's state, if entries were applied since the last read. Makes it the current table
 * if it is newer. */
void table_refresh(struct node *node);
/* Makes `table` the current table and stores it, if it is newer and valid. Stops the node if the table needs a newer
 * build. Always takes ownership of the table's content. */
void table_adopt(struct node *node, struct members *table);
/* Makes `table` the current table without storing it. Takes ownership of its content. */
void table_set(struct node *node, struct members *table);
/* Adds this node's own copy of the table to the batch. */
void table_put(struct store_batch *batch, const struct members *table);
/* Rebuilds node->peers from the member table, keeping the state of known peers. Also updates the copies of the table's
 * values that other threads read. */
void table_update_peers(struct node *node);
/* Whether a member has or had this name. */
bool table_knows_name(const struct members *table, const char *name);
/* Whether 'cluster.members' has this name. */
bool options_have_name(const struct node *node, const char *name);
/* Returns the member that replaces the leaving member `row` under the same name, or NULL. row may be NULL. */
const struct members_row *table_find_successor(const struct members *table, const struct members_row *row);
/* Counts the members that are not removed. */
uint32_t table_count_live(const struct members *table);
/* Whether the member may lead slots: it is active. Also true for a node that the table lacks. */
bool table_may_lead(const struct node *node, node_id id);

/* ---- holders.c ------------------------------------------------------------------------------- */
/* Whether the slot's Raft configuration matches the member table. This node must lead the slot. */
bool table_slot_is_settled(const struct group *group);

/* ---- rejection.c ----------------------------------------------------------------------------- */
/* Reads whether an earlier run has found that this node must refuse all requests. */
enum err rejection_boot(struct node *node);
/* Records that the cluster says that this node was removed. It then refuses all requests, also after a restart, and
 * removes its replicas. */
void rejection_set_removed(struct node *node, const char *detail);
/* Recomputes the error with which this node refuses all requests (node_rejection). */
void rejection_update(struct node *node);
/* Records that the data directory is an old copy. The node then refuses all requests, also after a restart. */
void rejection_set_old_directory(struct node *node, const char *detail);
/* Sets the reason why this node is not ready, for /readyz; "": it is ready. */
void members_set_notice(struct node *node, const char *text);

/* ---- announce.c ------------------------------------------------------------------------------ */
/* Invites blank peers, and sends the announcements. Called once a second. */
void announce_each_second(struct node *node);
void announce_free(struct membership *membership);
/* Called when peer has connected. Schedules sending the member table to it. */
void announce_peer_up(struct node *node, const struct peer *peer);
/* Returns the slot's leader according to recent reports, or else according to the local replica; 0 if unknown. */
node_id announce_find_leader(const struct node *node, slot_id slot);
/* Whether the announced leaders of the slots (group->reported_leader) are at most a few seconds old. */
bool announce_is_fresh(const struct node *node);
/* Counts the settled slots. Valid on slot 0's leader. */
uint32_t announce_count_settled(const struct node *node);
/* Whether the leaving member `row` has reported that its files have no messages. Valid on the leader of slot 0. */
bool announce_has_purged(const struct node *node, const struct members_row *row);
/* Whether a member is leaving, still answers, and has time left to purge its files. Valid on the leader of slot 0. */
bool announce_awaits_purge(const struct node *node);
/* Returns how many moves of the last operation are settled. Valid only on the leader of slot 0. */
uint32_t announce_count_settled_moves(const struct node *node);

/* ---- change.c -------------------------------------------------------------------------------- */
/* On the leader of slot 0, proposes a new table if something has happened that it must record. Called once a second. */
void change_each_second(struct node *node);
/* Updates the row with the member's incarnation, feature level, HTTP address and zone, as far as this node knows
 * them. Returns whether the row changed. */
bool change_update_row(const struct node *node, struct members_row *row);
/* Returns the highest feature level that all nodes support; 0 if it is unknown. */
uint32_t highest_common_level(const struct members *table);
/* Whether this node cannot propose a table now: it does not lead slot 0, its replica is halted, or an earlier change is
 * not applied yet. */
bool change_must_wait(const struct node *node);
bool change_has_majority_up(const struct node *node, const struct members_replica_set *replica_set);
/* Returns `wanted` if no member has ever had that id, else the lowest unused id. wanted may be 0. */
node_id change_choose_id(const struct members *table, node_id wanted);
/* Validates the change and builds the resulting table in *next. Sets change->id for a new node, whose zone is
 * `zone`. The caller frees *next, also after an error. */
enum err change_make_table(const struct node *node, struct node_member_change *change, const char *zone,
                           struct members *next, struct why *why);
/* Handles a NODE_CALL_MEMBER. zone: that of the node to be added, from its probe; NULL: there has been no probe. */
void change_continue(struct group *group, struct node_call *call, const char *zone);
/* Builds the table that undoes a replacement. The member `row` seemed to have lost its disk, and was being replaced
 * by a successor with its name, but is now back with its data. It gets its slots back, and the successor leaves
 * instead. The caller frees *next. */
void change_undo_replacement(const struct node *node, const struct members_row *row, struct members *next);
/* Proposes next as the new table. Returns ERR_CONFIG_PENDING if change_must_wait. */
enum err change_propose(struct node *node, const struct members *next);
/* Grows a cluster of one node: proposes a member table that adds the missing nodes of 'cluster.members'. */
enum err change_add_configured(struct node *node, struct why *why);

/* ---- probe.c --------------------------------------------------------------------------------- */
/* Starts a probe of the node to be added, and returns true. When the answer arrives, the call continues in
 * change_continue. Returns false if no probe can be sent. */
bool probe_start(struct node *node, struct node_call *call, const struct node_member_change *change);
/* Checks that the probed node, `found`, can be added with this name and address.
 * Errors: ERR_CONFLICT; why says what to correct. */
enum err probe_check(const struct node *node, const char *name, const char *address, const struct node_found *found,
                     struct why *why);

/* ---- bootstrap.c ----------------------------------------------------------------------------- */
/* The advice to a restored node that finds a cluster, with the name of a node of that cluster. */
#define RESTORED_BESIDE_CLUSTER                                                                                        \
    "node %.24s is in a cluster. To join that one, move the restored directory aside, and start empty. To replace "    \
    "it, stop its nodes, and move their directories aside"
/* Reads the stored cluster identity and first member table. Returns ERR_NOT_FOUND if the data directory is blank. */
enum err bootstrap_read(struct store *store, struct cluster_identity *ret, struct members *ret_first, struct why *why);
/* Loads the cluster identity. A node that is alone in 'cluster.members' creates the identity at its first start. */
enum err bootstrap_boot(struct node *node, struct why *why);
/* Called at each tick. A blank node accepts an offer, creates the cluster, or reports what it waits for. */
void bootstrap_tick(struct node *node);
/* Saves a cluster's invitation to this blank node, which joins at the next tick. encoded_identity has the
 * cluster's identity and first member table (wire/identity.h). `table` is its current member table, or has revision 0
 * if none was sent. This function may move the content out of *table; the caller frees what remains.
 * Errors: ERR_BAD_FORMAT; ERR_NEW_DIRECTORY if the table has no member with this node's name and data directory. */
enum err offer_save(struct node *node, struct bytes encoded_identity, struct members *table);
/* Frees the offer's tables, and leaves it empty. */
void offer_clear(struct offer *offer);

/* ---- parts.c --------------------------------------------------------------------------------- */
/* Reads what a restore has written into the data directory. */
enum err parts_boot(struct node *node, struct why *why);
/* Checks that the nodes of 'cluster.members' bring no part, or each part of one restore exactly once. They must all be
 * connected and blank.
 * Errors: ERR_CONFLICT; why names the nodes or the parts. */
enum err parts_check(const struct node *node, struct why *why);
/* Returns a part that some node of 'cluster.members' brings, or NULL if none does. */
const struct cluster_part *parts_find_any(const struct node *node);
/* Gives each slot of a new cluster's first table to the node that brings it. parts_check must have passed. */
void parts_place(const struct node *node, struct members *first);
/* Adds to batch the first Raft configuration of each slot that this node brings. It is the only voter. */
void parts_put_configs(const struct node *node, struct store_batch *batch);

/* ---- grow.c ---------------------------------------------------------------------------------- */
/* Called at each tick. Updates whether this node must refuse writes or all requests, and ends the wait after
 * startup. */
void grow_tick(struct node *node);
/* Updates the alarm missing_nodes, and starts a round of probes. Called once a second. */
void grow_each_second(struct node *node);
/* Returns ERR_OLD_DIRECTORY if this node's real cluster seems to run elsewhere, ERR_STARTING while that is not known
 * yet, and otherwise OK. */
enum err grow_rejection(const struct node *node);
/* Handles the answer to a probe. Returns false if grow.c did not send that probe. */
bool grow_handle_probe(struct node *node, uint64_t number, const struct node_found *found);
/* Counts the nodes of 'cluster.members' that the cluster has never had. */
uint32_t grow_count_missing(const struct node *node);

/* ---- restored.c ------------------------------------------------------------------------------ */
/* At startup, stops this node again if it had stopped for a relative. */
enum err restored_boot(struct node *node, struct why *why);
/* Called at each tick. Updates this node's standing, and ends a stop if an operator says so. */
void restored_tick(struct node *node);
/* Whether this node was restored, and is the only node of its member table. It may still be blank. */
bool restored_is_alone(const struct node *node);
/* Called when this node has connected to `member`, which it has from its member table or its configuration, and a
 * relative of its cluster has answered with its `identity` and `standing`. This node may then stop serving. */
void restored_found_relative(struct node *node, const struct node_member *member,
                             const struct cluster_identity *identity, struct cluster_standing standing);
/* Called when `name`, a node of the cluster from which this node was restored, or of a relative, connects to this node
 * as to a member. This node may then stop serving. */
void restored_inbound_relative(struct node *node, const char *name, struct cluster_standing standing);

/* ---- replace.c ------------------------------------------------------------------------------- */
/* On the leader of slot 0, reverses a replacement whose old member is back, and probes a member that may have lost
 * its disk. Called once a second. */
void replace_each_second(struct node *node);
/* Handles the answer to a probe, and proposes to replace the member if it has lost its disk. Returns false if
 * replace.c did not send that probe. */
bool replace_handle_probe(struct node *node, uint64_t probe_number, const struct node_found *found);
/* Raises the alarm node_replaced if this node is replacing an earlier member with its name. */
void replace_alarm_if_replacing(struct node *node);

/* ---- reconfigure.c --------------------------------------------------------------------------- */
/* Brings the Raft configuration of each slot that this node leads one step closer to the table. Called once a
 * second. */
void reconfigure_each_second(struct node *node);

/* ---- remove_replica.c and balance.c ---------------------------------------------------------- */
/* Advances the removal of each replica whose slot has moved to other nodes. Called once a second. */
void removal_each_second(struct node *node);
/* Whether the group may receive Raft packets. False once the removal of its replica is due. */
bool removal_accepts_packets(const struct group *group);
/* Whether the group's Raft timeouts may fire. False from the first confirmation on, so that it does not campaign. */
bool removal_may_tick(const struct group *group);
/* Transfers a few leaderships if this node leads more slots than another one. Called once a second. */
void balance_each_second(struct node *node);
/* Whether leadership may be transferred to node `id`. False for a while after a transfer to it has failed. */
bool balance_may_hand_over_to(const struct node *node, node_id id);
/* Starts a leadership transfer to node `to`. Returns false if the transfer cannot start now. */
bool balance_hand_over(struct group *group, node_id to);

#endif
