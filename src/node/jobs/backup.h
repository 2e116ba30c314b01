/* SPDX-License-Identifier: Apache-2.0 */
/* The jobs that make, verify and expire backups of this node's store. store/backup.h has the format, node.h
 * the functions that start these jobs. Thread: loop. */
#ifndef NODE_BACKUP_H
#define NODE_BACKUP_H

#include "node/node.h"

struct backup_slot;
struct backups;
struct group;
struct store;

struct backups *backups_new(const struct node_options *options, struct store *store);
/* Reads the catalog. Errors: ERR_CORRUPT, ERR_DISK_FAILED */
MUST_USE enum err backups_boot(struct node *node, struct why *why);
void backups_follow_id(struct node *node); /* once: the data directory has got its id, which is in the folder's name */
/* A removed member had the name of this node. Its backups count as those of this node from now on. May be repeated. */
void backups_inherit(struct node *node, node_id id, uint64_t incarnation);
void backups_free(struct backups *backups);
void backups_run(struct node *node);    /* each turn: starts a queued job */
void backups_second(struct node *node); /* each second: removes expired backups when that is due */
void backups_end(struct node *node);    /* the node stops: ends the running job soon */
/* As `purged` of a record of the catalog, for a copy that begins after this call. */
uint64_t backups_purged_now(const struct group *group);
/* Whether a copy that has ended has nothing of a slot of which this node had nothing when it began. logged: the last log
 * index of the slot at that time. In doubt: false. Thread: any */
bool backups_copy_is_empty(struct node *node, uint32_t slot, const struct backup_slot *copy, uint64_t logged);
/* Whether the Raft log of a copy that has ended may have got a payload that was not stored, after the purge up to the log
 * index `purged`. In doubt: true. Thread: any */
bool backups_copy_has_unstored(struct node *node, uint32_t slot, const struct backup_slot *copy, uint64_t purged);
/* Whether a copy that has ended may have messages that were purged when it began. purged, resets: backups_purged_now and
 * purge_count_resets at that time. Thread: any */
bool backups_copy_went_back(const struct group *group, const struct backup_slot *copy, uint64_t purged,
                            unsigned resets);
void backups_append_catalog(struct node *node, struct buf *out);       /* answers NODE_JOB_ASK_CATALOG */
void backups_get_metrics(struct node *node, struct node_metrics *ret); /* Thread: any */

#endif
