/* SPDX-License-Identifier: Apache-2.0 */
/* Periodic maintenance. flush.c writes rows from memory to SST files. These files remove what a slot no longer needs:
 *
 *   log_retention.c          entries of the Raft log
 *   delete_log_collection.c  old records of the delete log
 *   expiry.c                 messages beyond their ttl or the limits of their channel
 *   dedup_generation.c       old records of client_msg_no
 *   sender_sweep.c           the names of senders who have no message left in a channel
 *
 * consumer_lag.c measures the lag of consumers. rule_copies.c copies the retention rules to all slots. current.c
 * records when each replica was last up to date. Thread: loop. */
#ifndef NODE_UPKEEP_H
#define NODE_UPKEEP_H

#include "node/node.h"

struct group;
struct store_batch;
struct upkeep;

struct upkeep *upkeep_new(uint32_t slots);
void upkeep_free(struct upkeep *upkeep); /* no background work may be open */
void upkeep_second(struct node *node);
void upkeep_get_overdue(const struct node *node, struct node_metrics *ret);

/* Checks that the rows that a delete needs are readable, before the delete is proposed. Does nothing unless this
 * node is the slot's only voter: if a command in the log needed a damaged row, such a slot would halt, because no other
 * replica could repair it.
 * Errors: ERR_CORRUPT, ERR_DISK_FAILED. Thread: any */
MUST_USE enum err upkeep_check_delete(const struct group *group, struct channel channel, const struct range *ranges,
                                      uint32_t ranges_count, struct why *why);
struct command;
/* Like upkeep_check_delete, for any command. */
MUST_USE enum err upkeep_check_command(const struct group *group, const struct command *command, struct why *why);

/* ---- rows in memory --------------------------------------------------------------------------- */
void flush_tick(struct node *node);

/* ---- the Raft log of this replica ------------------------------------------------------------ */
void raft_log_compact(struct group *group, struct node_call *call); /* NODE_CALL_COMPACT */
void raft_log_appended(struct group *group, uint64_t bytes);        /* counts one appended entry */
/* Called when the batch that removes the entries through `to` has been written. */
void raft_log_compacted(struct group *group, raft_index to);
/* Resumes waiting NODE_CALL_COMPACT calls. Call it when more entries have become durable, or an install has begun. */
void raft_log_continue(struct group *group);
/* Adds the commit index to the next disk batch, if it has advanced. */
void raft_log_save_commit(struct group *group);
/* The log was replaced: forgets the ages and sizes of its entries. */
void raft_log_reset(struct group *group);
/* Adds to batch the removal of all applied entries. Call raft_log_reset after it. */
void raft_log_remove_applied(struct group *group, struct store_batch *batch);
/* Starts to remove the entries through `to`, which must be applied. With waits_for_members, first waits until the
 * members that are up have received them. Returns NULL once the entries are removed. Otherwise returns a static
 * string that names the obstacle, and must be called again later. */
const char *raft_log_shorten(struct group *group, raft_index to, bool waits_for_members);
/* Reports that the applied entry at `index` cannot be read. The log will be compacted through that entry, so that
 * peers that need it get an install. */
void raft_log_damaged(struct group *group, raft_index index);
bool raft_log_has_damaged(const struct group *group);
bool raft_log_is_compacting(const struct group *group);
uint64_t raft_log_bytes(const struct group *group);

/* ---- the delete log -------------------------------------------------------------------------- */
void delete_log_collect(struct group *group, struct node_call *call); /* NODE_CALL_COLLECT */

/* ---- expiry ---------------------------------------------------------------------------------- */
void expiry_turn(struct node *node);

/* ---- the names of senders -------------------------------------------------------------------- */
void sender_sweep_turn(struct node *node);

#endif
