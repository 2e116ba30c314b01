/* SPDX-License-Identifier: Apache-2.0 */
/* Writes rows in memory to tables (flush.c), and removes what a slot need not keep:
 *
 *   log_retention.c          entries of the Raft log
 *   delete_log_collection.c  old records of the delete log
 *   expiry.c                 messages beyond their ttl or the limits of their channel
 *   dedup_generation.c       old records of client_msg_no
 *
 * consumer_lag.c measures the lag of consumers. rule_copies.c gives the retention rules to all slots.
 * Thread: loop. */
#ifndef NODE_UPKEEP_H
#define NODE_UPKEEP_H

#include "node/node.h"

struct group;
struct store_batch;
struct upkeep;

struct upkeep *upkeep_new(uint32_t slots, uint64_t now_ms);
void upkeep_free(struct upkeep *upkeep); /* no background work may be open */
void upkeep_second(struct node *node);
void upkeep_get_overdue(const struct node *node, struct node_metrics *ret);

/* Reads the rows that a delete needs, if this node is the only voter of the slot: once it is logged, a damaged row would
 * stop the slot. Errors: ERR_CORRUPT, ERR_DISK_FAILED. Thread: any */
MUST_USE enum err upkeep_check_delete(const struct group *group, struct channel channel, const struct range *ranges,
                                      uint32_t ranges_count, struct why *why);
struct command;
/* Likewise for any command. */
MUST_USE enum err upkeep_check_command(const struct group *group, const struct command *command, struct why *why);

/* ---- rows of applied entries ------------------------------------------------------------------ */
void flush_want(struct node *node); /* make everything durable that is applied */
void flush_tick(struct node *node);

/* ---- the Raft log of this replica ------------------------------------------------------------ */
void raft_log_compact(struct group *group, struct node_call *call); /* NODE_CALL_COMPACT */
void raft_log_appended(struct group *group, uint64_t bytes);        /* one entry */
/* The batch that removed the entries through `to` is written. */
void raft_log_compacted(struct group *group, raft_index to);
/* Something became durable, or an install began: open compact calls may continue. */
void raft_log_continue(struct group *group);
/* Stores the commit index with the next batch, unless that was done. */
void raft_log_save_commit(struct group *group);
/* The log was replaced: forgets the ages and sizes of its entries. */
void raft_log_reset(struct group *group);
/* Adds to batch the removal of all entries that are durably applied. Call raft_log_reset after it. */
void raft_log_remove_applied(struct group *group, struct store_batch *batch);
/* Removes the entries up to this one, which must be applied. is_patient: first waits for members that are up and have
 * not received them. Returns NULL when they are removed, else what this waits for (static string): call it again. */
const char *raft_log_shorten(struct group *group, raft_index to, bool is_patient);
/* This applied entry cannot be read. It is removed with all before it, so that peers that need it get an install. */
void raft_log_damaged(struct group *group, raft_index index);
bool raft_log_has_damaged(const struct group *group);
bool raft_log_is_compacting(const struct group *group);
uint64_t raft_log_bytes(const struct group *group);

/* ---- the delete log -------------------------------------------------------------------------- */
void delete_log_collect(struct group *group, struct node_call *call); /* NODE_CALL_COLLECT */

/* ---- expiry ---------------------------------------------------------------------------------- */
void expiry_turn(struct node *node);

#endif
