/* SPDX-License-Identifier: Apache-2.0 */
/* Functions on member tables. Pure. Thread: any. */
#ifndef NODE_PLACEMENT_H
#define NODE_PLACEMENT_H

#include "node/node.h"
#include "wire/members.h"

/* ---- placement.c: which nodes hold which slot ------------------------------------------------ */
/* Sets table->places for `slots` slots, starting from those it has, with as few moves as possible. Each slot
 * gets replica_count nodes, or all nodes if there are fewer. Returns false if no node can hold slots. */
bool placement_plan(struct members *table, uint32_t slots);
/* Gives all slots of one node to another one, which has none. */
void placement_substitute(struct members *table, node_id from, node_id to);
bool placement_is_equal(const struct members_place *a, const struct members_place *b);

/* ---- placement_codec.c: what calls between nodes carry --------------------------------------- */
/* Decodes what node_member_encode has made. Returns false if the bytes are invalid. */
bool placement_read_change(struct bytes bytes, struct node_member_change *ret);
/* Slots that are as the table wants them: of all, of those that the last operation moves. */
struct placement_progress {
    uint32_t slots, settled, moves_settled;
};
/* Encodes what node_placement_decode reads: the changes between two tables, or, if both are the same table,
 * how far they are. Returns one reference. */
struct blob *placement_encode(const struct members *from, const struct members *to,
                              const struct placement_progress *progress);

/* ---- operation.c: the last operation, which the table records -------------------------------- */
/* Records in next the operation that leads from `from` to next, with what it changed. */
void operation_start(const struct members *from, struct members *next, const struct node_member_change *change,
                     uint64_t wall_ms);
/* Marks all running operations as done. Returns false if none was running. */
bool operation_end(struct members *next, uint64_t wall_ms);
/* Whether a running operation adds this member. */
bool operation_is_adding(const struct members *table, node_id id);
/* Marks the running operations as cancelled that have added a member with this name, which is leaving now. */
void operation_cancel_additions(struct members *next, const char *name, uint64_t wall_ms);
/* Restores rows and places as they were before the operation that began with that revision.
 * Errors: ERR_NOT_FOUND, ERR_CONFLICT  it cannot be cancelled; next is invalid then */
enum err operation_cancel(struct members *next, uint64_t revision, uint64_t wall_ms, struct why *why);
const struct members_operation *operation_find_earlier(const struct members *table,
                                                       uint64_t revision); /* NULL: there is none */

#endif
