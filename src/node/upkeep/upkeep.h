/* SPDX-License-Identifier: Apache-2.0 */
/* Periodic maintenance. Most of it removes what a slot no longer needs.
 *
 * The loop calls a function *_turn in each turn, *_tick at each tick, and *_each_second once a second. Thread: loop. */
#ifndef NODE_UPKEEP_H
#define NODE_UPKEEP_H

#include "node/node.h"

struct group;
struct store_batch;
struct upkeep;

struct upkeep *upkeep_new(uint32_t slots_count);
void upkeep_free(struct upkeep *upkeep); /* all its background tasks must have ended */
void upkeep_each_second(struct node *node);
/* Reports the maintenance that is late to *ret, which keeps the most overdue item of each kind (health/overdue.h). */
void upkeep_get_overdue(const struct node *node, struct node_metrics *ret);

/* As upkeep_check_command, for a delete.
 * Errors: ERR_CORRUPT, ERR_DISK_FAILED. Thread: any */
MUST_USE enum err upkeep_check_delete(const struct group *group, struct channel channel, const struct range *ranges,
                                      uint32_t ranges_count, struct why *why);
struct command;
/* Checks that a maintenance command needs no damaged row. Call it before proposing the command. It checks only if this
 * node is the slot's only voter, because otherwise another replica can repair the damage.
 * Errors: ERR_CORRUPT, ERR_DISK_FAILED. Thread: any */
MUST_USE enum err upkeep_check_command(const struct group *group, const struct command *command, struct why *why);

/* ---- rows in memory --------------------------------------------------------------------------- */
void flush_tick(struct node *node); /* starts a flush in the background if one is due */

/* ---- the Raft log of this replica ------------------------------------------------------------ */
/* Carries out an operator's NODE_CALL_COMPACT: every member of the slot removes applied entries from its Raft log. This
 * function first gets the operator's call, and sends a part of it to each member. It is then called on each member with
 * that part. */
void group_log_compact(struct group *group, struct node_call *call);
void group_log_appended(struct group *group, uint64_t bytes); /* adds a new entry's payload to the size of the log */
/* Finishes a compaction: drops the entries through `to` from memory. Call it when their removal has been written. */
void group_log_compacted(struct group *group, raft_index to);
/* Works on the operators' requests to shorten this slot's Raft log (NODE_CALL_COMPACT), one at a time. A request ends
 * when its entries are removed, or when the remaining ones must stay. Call this function when a removal of entries has
 * been written, or an install has begun. */
void group_log_run_compact_calls(struct group *group);
/* Adds the commit index to the next disk batch, if it has advanced. */
void group_log_save_commit(struct group *group);
/* Discards what is known about the ages and sizes of the entries. Call it when the log was replaced. */
void group_log_reset(struct group *group);
/* Removes the applied entries of a replica that is being removed, with the Raft configurations that only they need.
 * batch must be the node's disk_write_batch. Call group_log_reset afterwards, to empty the rest of the log. */
void group_log_remove_applied(struct group *group, struct store_batch *batch);
/* Starts to remove the entries through `to`, which must be applied, so that deleted messages in them can leave the
 * disk. With waits_for_members, first waits until the members that are up have received them. Returns NULL once the
 * entries are removed. Otherwise returns a static string that names the obstacle, and must be called again later.
 * The string "raft_log" means that a removal waits for the disk. */
const char *group_log_shorten(struct group *group, raft_index to, bool waits_for_members);
/* Reports that the applied entry at `index` cannot be read. The log will be compacted through that entry, so that
 * peers that need it get an install. */
void group_log_damaged(struct group *group, raft_index index);
bool group_log_has_damaged(const struct group *group);   /* whether such an entry is still in the log */
bool group_log_is_compacting(const struct group *group); /* whether a removal of entries waits for the disk */
uint64_t group_log_bytes(const struct group *group);     /* the estimated size of the entries in the log */

/* ---- the delete log -------------------------------------------------------------------------- */
/* Carries out an operator's NODE_CALL_COLLECT: the leader proposes to remove the old records now. */
void delete_log_collect(struct group *group, struct node_call *call);
/* Call it when the command of such a call is applied. Ends the call, or proposes its next command. */
void delete_log_collected(struct group *group, struct node_call *call, const struct msg_result *result);
/* Makes the next delete_log_each_second check the slot, without waiting for its interval. */
void delete_log_check_soon(struct group *group);

/* ---- expiry ---------------------------------------------------------------------------------- */
/* Updates the schedules of the slots that this node leads, and starts the next search for expired messages. */
void expiry_turn(struct node *node);

/* ---- the names of senders -------------------------------------------------------------------- */
/* Starts the next step of the running search for senders without messages, if there is one. */
void sender_sweep_turn(struct node *node);

#endif
