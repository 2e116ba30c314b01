/* SPDX-License-Identifier: Apache-2.0 */
/* Erases messages, and proves it:
 *
 *   user_deletion.c  deletes the messages that a selector matches
 *   purge.c          removes the bytes of deleted messages from all files. purge_due.c decides when, purge_keys.c finds
 *                    their keys, and purge_counts.c counts them for the metrics
 *   attest.c         signs that this is done; attest_codec.c has the format of the answer
 *
 * Thread: loop. */
#ifndef NODE_ERASURE_H
#define NODE_ERASURE_H

#include "node/node.h"

struct buf;
struct group;
struct msg;
struct store;
struct store_purge;

/* ---- deleted messages in the files of this node ----------------------------------------------- */
struct purge *purge_new(uint32_t slots);
void purge_free(struct purge *purge); /* no background work may be open */
void purge_tick(struct node *node);
void purge_look(struct group *group); /* there may be something new to purge */
void purge_deleted(struct group *group, const struct msg_delete_result *deleted); /* was applied */
void purge_dropped(struct group *group); /* the disk's batch removes the rows of the replica */
/* An install begins: the rows will be those of this log index. A replica that lost its log can get older rows than it
 * had, with messages whose bytes were purged here. */
void purge_replaced(struct group *group, raft_index index, bool is_full);
/* The disk's batch removes entries from the log that were not applied. Their payloads stay in its files
 * until a purge has reached the log index `from`. */
void purge_discarded(struct group *group, raft_index from);
/* Deletes up to this log index are purged from all files of this node; 0: none. */
raft_index purge_get(struct group *group);
/* When this node first had the deletes up to this log index purged, in ms since 1970; 0: it has not. The answer stays
 * the same until the floor of the delete log passes the index. Reads a row: see purge_read_for_status. */
uint64_t purge_get_time(struct group *group, raft_index index);
const char *purge_blocked_by(const struct group *group); /* what the slot's next purge waits for (static), or NULL */
/* Whether rows of a replica that was removed from this node may still be in its files. */
bool purge_has_removed_rows(struct group *group);
/* Signs that the delete is purged here, if that is so. item has the answers of purge_get and purge_get_time. */
void purge_attest(struct group *group, raft_index delete_index, struct node_admin_item *item);
/* Reads the rows that purge_get_time and purge_attest need, as a reads_function. Thread: any */
void purge_read_for_status(struct node *node, slot_id slot, uint64_t delete_index);
/* Reads the rows that purge_attest_job needs in all slots, as a reads_function. Thread: any */
void purge_read_for_job(struct node *node, slot_id slot, uint64_t job_hash);
uint64_t purge_hash_job(struct bytes job);
/* Signs that this node has purged everything that a job deleted (NODE_JOB_ASK_ATTEST), and appends what
 * node_attested_decode reads.
 * Errors: ERR_NOT_FOUND  no slot knows the job
 *         ERR_CONFLICT   not yet; why has the reason */
MUST_USE enum err purge_attest_job(struct node *node, struct bytes job, struct buf *out, struct why *why);
/* Appends what node_attested_decode reads: the node's statement about a job, and its signature. */
void attested_encode(struct buf *buf, const struct certificate_part *part);
void purge_get_metrics(const struct node *node, struct node_metrics *ret);

/* A slot in a pass: the deletes in (purged, target]. */
struct purge_part {
    slot_id slot;
    raft_index purged, target;
    bool is_dropped; /* it has rows of a removed replica */
};
/* Adds the keys of the part to files; all keys of the slot if it has about `max` ranges or more. Thread: any */
void purge_add_keys(struct store *store, struct msg *msg, const struct purge_part *part, uint32_t max,
                    struct store_purge *files);

/* ---- jobs that delete the messages of one user ------------------------------------------------ */
struct user_deletions_work *user_deletions_new(uint32_t slots);
void user_deletions_free(struct user_deletions_work *work, uint32_t slots); /* no background work may be open */
void user_deletions_second(struct node *node);
void user_deletions_get_overdue(const struct group *group,
                                struct node_metrics *ret); /* of a slot that this node leads */
void user_deletions_turn(struct node *node);
/* A USER_DELETION command was applied. encoded is NULL if the loop does not have it. */
void user_deletion_changed(struct group *group, raft_index index, const struct blob *encoded);

#endif
