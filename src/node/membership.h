/* SPDX-License-Identifier: Apache-2.0 */
/* Requests and results of the calls that change the nodes of the cluster, or report the placement of slots
 * (NODE_CALL_MEMBER, NODE_CALL_PLACEMENT). Part of node.h. Thread: any. */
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
    /* Adds the node with this name and address. id 0: the cluster chooses the id. replaces: the id of a node to
     * remove in the same change. If both nodes have the same name, the new node inherits the old one's slots, zone
     * and state */
    NODE_MEMBER_ADD,
    NODE_MEMBER_DRAIN,   /* moves a node's leaderships, and if possible its replicas, to other nodes */
    NODE_MEMBER_UNDRAIN, /* allows a drained node to hold leaders and replicas again */
    NODE_MEMBER_REMOVE,  /* removes a node permanently, after its replicas have moved to other nodes */
    NODE_MEMBER_PLAN,    /* places the slots again, possibly with another replica_count */
    NODE_MEMBER_CANCEL,  /* cancels the operation with this revision, if it is running */
    /* After an upgrade: raises the feature level of the cluster, which then refuses older builds */
    NODE_MEMBER_FINALIZE,
    NODE_MEMBER_CHANGE_KINDS
};

struct node_member_change {
    enum node_member_what what;
    node_id id, replaces;
    uint64_t revision;     /* CANCEL: the operation to cancel */
    uint8_t replica_count; /* PLAN: the new number of replicas; 0: unchanged */
    bool dry_run;          /* only check and plan */
    char name[NAME_SIZE];
    char address[NODE_ADDRESS_MAX_BYTES];
};
/* Encodes the change for node_call.command. The caller owns the returned reference. */
struct blob *node_member_encode(const struct node_member_change *change);

/* The same values as enum members_state in wire/members.h. */
enum node_placed_state { NODE_PLACED_ACTIVE = 1, NODE_PLACED_DRAINING, NODE_PLACED_LEAVING };
struct node_placed {
    node_id id;
    char name[NAME_SIZE];
    uint8_t state; /* enum node_placed_state */
    char zone[NODE_ZONE_MAX_BYTES + 1];
    uint32_t slots_before, slots_after; /* number of slots in which the node votes, before and after the change */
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
    uint32_t moves, moves_settled; /* number of slots to move, and how many of them have moved */
};

struct node_placement {
    uint64_t revision; /* revision of the member table; 0: the table has never changed */
    uint8_t replica_count;
    uint8_t replicas_up;     /* after the change: replicas on nodes that are up, in the slot that has the fewest */
    uint32_t slots, settled; /* number of slots, and how many of them have their replicas where the member table says */
    uint32_t feature_level;  /* the level that the cluster uses */
    struct node_operation operation;
    struct node_operation earlier[NODE_OPERATIONS_EARLIER_MAX]; /* the operations before it, oldest first */
    uint32_t earlier_count;
    uint32_t nodes_count, moves_count;
    struct node_placed nodes[NODE_MEMBERS_MAX];
    struct node_move moves[]; /* NODE_CALL_MEMBER: the slots that the change moves */
};
/* Decodes the answer of a MEMBER or PLACEMENT call. Returns NULL if it is malformed. The caller frees the result. */
struct node_placement *node_placement_decode(struct bytes answer);

#endif
