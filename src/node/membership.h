/* SPDX-License-Identifier: Apache-2.0 */
/* Changes of the nodes of the cluster, and the placement of slots, as calls carry them. Part of
 * node.h. Thread: any. */
#ifndef NODE_MEMBERSHIP_H
#define NODE_MEMBERSHIP_H

#include "base/blob.h"
#include "base/name.h"
#include "raft/types.h"

enum {
    NODE_MEMBERS_MAX = 64,
    NODE_ADDRESS_MAX_BYTES = 256,
    NODE_ZONE_MAX_BYTES = 64,
    NODE_NOTICE_MAX_BYTES = 256,
    NODE_OPERATIONS_EARLIER_MAX = 8
};

enum node_member_what {
    /* Adds the node with name, address and zone. id 0: the cluster chooses it. learner: it does not vote until it is
     * promoted. replaces: this node is removed in the same step. If it has the same name, the new one takes its slots,
     * zone and state */
    NODE_MEMBER_ADD,
    NODE_MEMBER_PROMOTE, /* gives a learner votes in the slots that it holds */
    NODE_MEMBER_DRAIN,   /* moves its leaderships, and its replicas if possible, to other nodes */
    NODE_MEMBER_UNDRAIN, /* allows it to hold leaders and replicas again */
    NODE_MEMBER_REMOVE,  /* permanently, after its replicas have moved to other nodes */
    NODE_MEMBER_PLAN,    /* places the slots again, for example after a change of zones */
    NODE_MEMBER_CANCEL,  /* cancels the operation with this revision, if it is running */
    /* After an upgrade: raises the feature level of the cluster, which then refuses older builds */
    NODE_MEMBER_FINALIZE,
    NODE_MEMBER_WHATS
};

struct node_member_change {
    enum node_member_what what;
    node_id id, replaces;
    uint64_t revision;     /* CANCEL */
    bool learner, dry_run; /* dry_run: only check and plan */
    char name[NAME_SIZE];
    char address[NODE_ADDRESS_MAX_BYTES];
    char zone[NODE_ZONE_MAX_BYTES + 1];
};
/* One reference, for node_call.command */
struct blob *node_member_encode(const struct node_member_change *change);

/* As in wire/members.h. */
enum node_placed_state { NODE_PLACED_ACTIVE = 1, NODE_PLACED_DRAINING, NODE_PLACED_LEAVING };
struct node_placed {
    node_id id;
    char name[NAME_SIZE];
    uint8_t state; /* enum node_placed_state */
    bool learner;
    char zone[NODE_ZONE_MAX_BYTES + 1];
    uint32_t slots_before, slots_after; /* in which it votes, before and after the change */
};
struct node_move {
    uint32_t slot;
    uint8_t from_count, to_count;
    node_id from[RAFT_MEMBERS_MAX], to[RAFT_MEMBERS_MAX];
};
enum node_operation_state {
    NODE_OPERATION_NONE,
    NODE_OPERATION_RUNNING,
    NODE_OPERATION_DONE,
    NODE_OPERATION_CANCELLED
};
/* A change of the nodes that an operator requested: the job "members-<revision>". */
struct node_operation {
    uint8_t state; /* enum node_operation_state */
    uint8_t what;  /* enum node_member_what */
    uint64_t revision;
    node_id node, replaced;
    uint64_t started_ms, ended_ms; /* Unix time; ended_ms 0: it is running */
    uint32_t moves, moves_settled; /* slots to move; slots that have moved */
};

struct node_placement {
    uint64_t revision; /* of the member table; 0: it never changed */
    uint8_t replica_count;
    uint32_t slots, settled; /* all slots; slots whose replicas are on the nodes that the table names */
    uint32_t feature_level;  /* of the cluster */
    struct node_operation operation;
    struct node_operation earlier[NODE_OPERATIONS_EARLIER_MAX]; /* the operations before it, oldest first */
    uint32_t earlier_count;
    uint32_t nodes_count, moves_count;
    struct node_placed nodes[NODE_MEMBERS_MAX];
    struct node_move moves[]; /* NODE_CALL_MEMBER: the slots that the change moves */
};
/* Returns the caller's, free(). NULL: malformed. */
struct node_placement *node_placement_decode(struct bytes answer);

#endif
