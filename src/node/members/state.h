/* SPDX-License-Identifier: Apache-2.0 */
/* The state of this folder; no other folder includes it. Thread: loop. */
#ifndef NODE_MEMBERS_STATE_H
#define NODE_MEMBERS_STATE_H

#include "node/engine/engine.h"
#include "node/engine/reads.h"
#include "node/engine/overdue.h"
#include "node/members/members.h"
#include "node/members/placement.h"
#include "wire/identity.h"

/* The last answer of a node to an announcement (announce.c). */
struct report {
    node_id node;
    uint64_t revision; /* of the member table that it has; 0: unknown */
    uint64_t heard_ms; /* 0: it has not answered yet */
    bool is_pending;   /* an announcement waits for its answer */
    uint8_t *slots;    /* owned, by slot: REPORT_ bits */
};
enum { REPORT_LEADS = 1, REPORT_SETTLED = 2 };

/* The steps before the removal of a replica whose slot has moved to other nodes (remove_replica.c). */
enum removal {
    REMOVAL_NONE,
    REMOVAL_CONFIRMED, /* the slot's leader has confirmed once that the replica is not needed */
    REMOVAL_DUE        /* it has confirmed that again after leave_delay_ms */
};

struct slot_membership {
    raft_index applied[3]; /* now, a second ago and two seconds ago; 0: unknown */
    uint64_t settled;      /* revision of the table at which the slot was last as the table wants it */

    uint8_t removal; /* enum removal */
    bool is_asking;  /* the leader was asked, and has not answered yet */
    uint64_t confirmed_ms, asked_ms;
    struct owed stale;      /* the replica is to be removed, and no leader keeps it up to date */
    struct raft_pos commit; /* REMOVAL_DUE: the last entry that the leader had committed */

    node_id handed_to; /* balance.c handed leadership to this node; 0: the result is known */
};

/* Of one peer: notes of this folder beside struct peer. */
struct peer_notes {
    bool needs_table;        /* it may not have the newest member table */
    bool is_blank;           /* its data directory belongs to no cluster yet */
    bool rejects_folder;     /* it knows this node with another data directory */
    bool was_refused;        /* a handshake has failed since replace.c last asked who is at its address */
    bool has_new_directory;  /* this node has refused it, because it has met it with another data directory */
    uint64_t failed_ms;      /* last time that it did not win a leadership handed to it; 0: never */
    uint64_t failed_wait_ms; /* until the next one is handed to it */
};

/* What a cluster that has accepted this blank node has sent. */
struct offer {
    struct cluster_identity identity; /* none: there is no offer */
    node_id id;                       /* of this node */
    struct members first, table;      /* owned; first: see struct membership */
};

/* The questions of a cluster of one node to the other nodes of 'cluster.members' (grow.c). */
struct growth {
    uint64_t number;          /* of the open question; 0: none */
    uint32_t at;              /* options.members[at] was asked */
    bool is_ready;            /* all that were asked since the first one can be added */
    bool has_asked;           /* all were asked once since the start */
    bool is_sure;             /* the wait after the start is over */
    char stranger[NAME_SIZE]; /* has data of another cluster; "": none, or not met since the start */
    node_id relative;         /* belongs to this cluster, but is not in the table; 0: none */
    /* Has called while the data directory was blank, or soon after, and is not in the table; "": none */
    char caller[NAME_SIZE];
    struct cluster_identity caller_identity;
    bool was_blank; /* at the start */
};

struct membership {
    struct cluster_identity identity;    /* none: the data directory is blank */
    struct cluster_identity predecessor; /* the data was restored or recovered from this cluster; none: it was not */
    /* With which several blank nodes began the cluster; without rows: it began otherwise, or this node was added */
    struct members first;
    struct offer offer;
    struct growth growth;
    struct members table; /* revision 0: from the options */
    raft_index looked_at; /* applied index of slot 0 when its table was read last */
    bool has_looked;
    struct reads_gate table_gate;
    struct raft_pos proposed; /* of the last table that this node proposed */

    bool is_removed;                          /* this node was removed from the cluster */
    bool has_old_directory;                   /* its data directory is an old copy */
    char rejected_for[NODE_NOTICE_MAX_BYTES]; /* what the last peer with rejects_folder has said */

    bool is_up_to_date, has_arrived; /* readiness.c: at the last tick; at some tick since the start */
    bool is_superseded;              /* readiness.c: the notice says that another member has this node's name */

    struct peer_notes notes[NODE_MEMBERS_MAX]; /* notes[i] is of node->peers[i] */
    struct slot_membership *slots;             /* owned */
    struct report *reports;                    /* owned */
    uint32_t reports_count;

    /* replace.c asks who is at the address of this member. */
    node_id suspect;
    uint64_t suspect_probe; /* number of the open question; 0: none */
    uint32_t suspect_turn;

    struct owed operation; /* on the leader of slot 0: since the number of settled slots last changed, */
    uint32_t settled;      /* and this number */

    uint64_t started_ms;
    uint64_t probes;    /* sent since the start */
    uint32_t questions; /* of remove_replica.c that are open */
};

static inline struct slot_membership *membership_of(const struct group *group)
{
    return &group->node->membership->slots[group->slot];
}

static inline struct peer_notes *notes_of(const struct node *node, const struct peer *peer)
{
    return &node->membership->notes[peer - node->peers];
}

/* ---- member_table.c -------------------------------------------------------------------------- */
/* The table that the options describe. The caller frees it. */
void table_from_options(const struct node *node, struct members *ret);
/* Reads slot 0's table again if entries were applied there. */
void table_look(struct node *node);
/* Replaces the current table if this one is newer. Takes its content. */
void table_adopt(struct node *node, struct members *table);
/* Replaces the current table, but does not store the new one. Takes its content. */
void table_set(struct node *node, struct members *table);
void table_put(struct store_batch *batch, const struct members *table); /* stores it */
/* Sets node_rejection anew. */
void table_update_rejection(struct node *node);
/* The data directory is an old copy: the node refuses all requests, also after a restart. */
void table_is_outdated(struct node *node, const char *detail);
/* Sets the reason why this node is not ready, for /readyz; "": it is ready. */
void members_notice(struct node *node, const char *text);
/* Whether a member has or had this name. */
bool table_knows_name(const struct members *table, const char *name);
/* Whether 'cluster.members' has this name. */
bool options_have_name(const struct node *node, const char *name);
/* The member that stays in place of a leaving one with the same name; NULL: there is none. row may be NULL. */
const struct members_row *table_find_successor(const struct members *table, const struct members_row *row);
uint32_t table_count_live(const struct members *table);
bool table_may_lead(const struct node *node, node_id id);
/* The slot, which this node leads, is as the table wants it. */
bool table_is_settled(const struct group *group);

/* ---- announce.c ------------------------------------------------------------------------------ */
void announce_second(struct node *node);
void announce_free(struct membership *membership);
/* The link to peer is new: it may need the table. */
void announce_peer_up(struct node *node, const struct peer *peer);
/* Returns the node that reports that it leads the slot, else the leader that this replica knows; 0: unknown. */
node_id announce_find_leader(const struct node *node, slot_id slot);
/* On slot 0's leader: slots that are as the table wants them; of those that the last operation moves. */
uint32_t announce_count_settled(const struct node *node);
uint32_t announce_count_settled_moves(const struct node *node);

/* ---- change.c -------------------------------------------------------------------------------- */
void change_second(struct node *node);
/* Records in the row what this node knows about the node. Returns false if nothing is new. */
bool change_update_row(const struct node *node, struct members_row *row);
/* Another change is being written, or this node does not lead slot 0. */
bool change_must_wait(const struct node *node);
/* Returns `wanted` if no member has ever had that id, else the lowest such id. wanted may be 0. */
node_id change_choose_id(const struct members *table, node_id wanted);
/* Makes the next table, and sets change->id of a new node. The caller frees *next, also after an error. */
enum err change_make_table(const struct node *node, struct node_member_change *change, struct members *next,
                           struct why *why);
/* Makes the table in which a leaving member has the places of its successor again, and that one leaves. The caller frees
 * *next. */
void change_make_return(const struct node *node, const struct members_row *row, struct members *next);
/* Proposes the next table, unless change_must_wait. */
enum err change_propose(struct node *node, const struct members *next);
/* Adds all nodes of 'cluster.members' that the table does not have, in one step. */
enum err change_add_configured(struct node *node, struct why *why);

/* ---- probe.c --------------------------------------------------------------------------------- */
/* Finds out which node listens at the address of the node to add. Returns false if this was done already, or is not
 * possible. True: call continues with member_change. */
bool probe_start(struct node *node, struct node_call *call, const struct node_member_change *change);
/* Whether a node can be added that should have this name and address.
 * Errors: ERR_CONFLICT  why says what to correct */
enum err probe_check(const struct node *node, const char *name, const char *address, const struct node_found *found,
                     struct why *why);

/* ---- bootstrap.c ----------------------------------------------------------------------------- */
/* Reads the stored identity and first table. Errors: ERR_NOT_FOUND  the data directory is blank */
enum err bootstrap_read(struct store *store, struct cluster_identity *ret, struct members *ret_first, struct why *why);
/* Reads the identity. A node that is alone in 'cluster.members' makes one at its first start. */
enum err bootstrap_boot(struct node *node, struct why *why);
void bootstrap_tick(struct node *node);
/* A cluster has accepted this blank node, which joins it at the next tick. cluster: the stored row of the other node
 * (wire/identity.h). Takes the content of table. Errors: ERR_BAD_FORMAT; ERR_NEW_DIRECTORY if it is not this member */
enum err offer_take(struct node *node, struct bytes cluster, struct members *table);
void offer_clear(struct offer *offer);

/* ---- grow.c ---------------------------------------------------------------------------------- */
void grow_tick(struct node *node);
void grow_second(struct node *node);
/* Whether this node must not serve yet, because it could do so beside its real cluster. */
bool grow_is_unsure(const struct node *node);
/* Returns false if the answer is not for this file. */
bool grow_found(struct node *node, uint64_t number, const struct node_found *found);

/* ---- replace.c ------------------------------------------------------------------------------- */
void replace_second(struct node *node);
/* Returns false if the answer is not for this file. */
bool replace_found(struct node *node, uint64_t number, const struct node_found *found);
/* Raises the alarm node_replaced if this node is replacing an earlier member with its name. */
void replace_raise_alarm(struct node *node);

/* ---- reconfigure.c --------------------------------------------------------------------------- */
void reconfigure_second(struct node *node);
/* Whether the peer is up and near the end of the log. status: of the group, which this node leads */
bool peer_is_complete(const struct group *group, const struct raft_status *status,
                      const struct raft_progress_status *peer);

/* ---- the others ------------------------------------------------------------------------------ */
void removal_second(struct node *node);
bool removal_accepts_packets(const struct group *group);
bool removal_may_tick(const struct group *group);
void balance_second(struct node *node);
/* Whether a slot may be offered to the node. After a failed transfer it must wait. */
bool balance_may_take(const struct node *node, node_id id);
/* Returns false if the transfer cannot start now. */
bool balance_hand_over(struct group *group, node_id to);

#endif
