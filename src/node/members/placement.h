/* SPDX-License-Identifier: Apache-2.0 */
/* Computations on member tables: placing slots on nodes, encoding changes and plans, and recording operations. The
 * functions use no state of the node. Thread: any. */
#ifndef NODE_PLACEMENT_H
#define NODE_PLACEMENT_H

#include "node/node.h"
#include "wire/members.h"

/* ---- placement.c: which nodes hold which slot ------------------------------------------------ */
/* Assigns slot_count slots to nodes in the table, moving as few of the existing replicas as possible. Each slot gets
 * replica_count nodes, or all nodes if there are fewer. Returns false if no node can hold slots. */
bool placement_plan(struct members *table, uint32_t slot_count);
/* The members that are down. */
struct placement_down {
    uint32_t count;
    node_id ids[NODE_MEMBERS_MAX];
};
bool placement_is_down(const struct placement_down *down, node_id id);
/* Assigns slot_count slots to nodes in the table, moving as few replicas as possible. The nodes in `down` are the first
 * to lose a replica, and the last to get one. Returns false if no node can hold slots. */
bool placement_plan_around(struct members *table, uint32_t slot_count, const struct placement_down *down);
/* Returns whether the active members have zones, and these allow a placement that survives the loss of any one.
 * placement_plan then finds such a placement. */
bool placement_can_span_zones(const struct members *table);
/* Returns a zone that has several of the replicas, and without which the others are no majority; NULL: there is none.
 * The text belongs to the table. */
const char *placement_fatal_zone(const struct members *table, const struct members_replica_set *replica_set);
/* Gives all slots of node `from` to node `to`, which must have no slots yet. */
void placement_substitute(struct members *table, node_id from, node_id to);
bool placement_is_equal(const struct members_replica_set *a, const struct members_replica_set *b);

/* ---- placement_codec.c: the bodies of membership calls --------------------------------------- */
/* Decodes the output of node_member_encode. Returns false if the bytes are invalid. */
bool placement_read_change(struct bytes bytes, struct node_member_change *ret);
/* Progress of a membership change. `settled` counts all settled slots, and moves_settled only those that the last
 * operation moves. */
struct placement_progress {
    uint32_t slots, settled, moves_settled;
    uint32_t replicas_up; /* the voters that are up now, in the slot that has the fewest */
    struct placement_down down;
    const struct members *present; /* borrowed; its replica sets are the present voters. NULL: those of `from` */
};
/* Encodes the moves that lead from the member table `from` to the table `to`, for node_placement_decode. If they are
 * the same table, encodes the progress of the last operation instead. `progress` is required in both cases: it has the
 * number of slots and the nodes that are down. The caller owns one reference to the result. */
struct blob *placement_encode(const struct members *from, const struct members *to,
                              const struct placement_progress *progress);

/* ---- operation.c: the last operation, which the table records -------------------------------- */
/* Starts an operation in next, and records how next differs from `from`, so that the operation can be cancelled.
 * `change` is the operator's request, and wall_ms the current time. */
void operation_start(const struct members *from, struct members *next, const struct node_member_change *change,
                     uint64_t wall_ms);
/* Marks all running operations as done. Returns false if none was running. */
bool operation_end(struct members *next, uint64_t wall_ms);
/* Whether a running operation adds this member. */
bool operation_is_adding(const struct members *table, node_id id);
/* Whether the member has joined for good: its addition is neither running nor cancelled. */
bool operation_has_joined(const struct members *table, const struct members_row *row);
/* Cancels each running operation that added a member with this name, if that member is now leaving. */
void operation_cancel_additions(struct members *next, const char *name, uint64_t wall_ms);
/* Cancels the operation that began with `revision`: restores the members, the placement of slots and the replica_count
 * that it changed.
 * Errors: ERR_NOT_FOUND or ERR_CONFLICT if the operation cannot be cancelled. next is then invalid. */
enum err operation_cancel(struct members *next, uint64_t revision, uint64_t wall_ms, struct why *why);
/* Returns the operation that began with `revision`, among those before the last one. Returns NULL if there is none. */
const struct members_operation *operation_find_earlier(const struct members *table, uint64_t revision);

#endif
