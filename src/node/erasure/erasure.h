/* SPDX-License-Identifier: Apache-2.0 */
/* Erases messages, and proves it:
 *
 *   user_deletion.c  deletes the messages that a selector matches
 *   purge.c          removes the bytes of deleted messages from all files; purge_keys.c finds their keys
 *   purge_times.c    remembers when
 *   attest.c         signs that this is done; attest_codec.c has the format of the answer
 *
 * Thread: loop. */
#ifndef NODE_ERASURE_H
#define NODE_ERASURE_H

#include "node/erasure/purge_times.h"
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
/* A replica at the time when a call came that asks what is purged. The call may then wait for rows.
 *
 * Only the entries up to log_end are searched for retries. The rows of later ones have not been read, and with steady
 * sends there are always such entries. They are like those that come just after the answer, provided that no purge is
 * reported that ended after the call came: it may have left one of them in the log. */
struct purge_asked {
    raft_index log_end, purged;
};
/* For `count` slots from `first` on. The caller frees the array. */
struct purge_asked *purge_ask(struct node *node, slot_id first, uint32_t count);
/* The payloads that the Raft log has got since the last purge, and that were not stored. In ascending order. */
enum purge_unstored {
    PURGE_CLEAN,   /* there is none */
    PURGE_EXCUSED, /* all have come after a recent call of purge_want_refused */
    PURGE_REFUSED, /* any of them may be a deleted text: call purge_want_refused, and sign nothing */
    PURGE_RETRY    /* one is a retry of a deleted text: sign nothing */
};
/* Also looks at the entries that are not applied, up to the index `last`. One whose rows are not in memory counts as a
 * retry. If a retry is applied, this begins a purge, and keeps further retries out of the log. */
enum purge_unstored purge_find_unstored(struct group *group, raft_index last);
/* Purges the entries that the log has now. Refused payloads in later ones are then excused for NODE_EXCUSE_MS. */
void purge_want_refused(struct group *group);
void purge_end_excuse(struct group *group); /* the node has signed without needing it */
/* Deletes up to this log index are purged from all files of this node; 0: none. *ret_blocked_by: what the
 * purge of later deletes waits for (static string), or NULL. */
raft_index purge_get(const struct group *group, const char **ret_blocked_by);
/* How often that index has gone back to 0. It counts before the store gets older rows. Thread: any */
unsigned purge_count_resets(const struct group *group);
/* When the deletes up to this log index were purged, if purge_get says that they are. */
struct purge_time purge_get_time(const struct group *group, raft_index index);
/* Whether rows of a replica that was removed from this node may still be in its files. */
bool purge_has_removed_rows(const struct group *group);
void purge_load(struct group *group); /* reads what is purged, if the slot has not been looked at yet */
/* Signs that the delete is purged here, if that is so. item has the answers of the two functions for it. */
void purge_attest(struct group *group, raft_index delete_index, struct node_admin_item *item);
/* Reads the rows that purge_find_unstored needs, and unless delete_index is 0, those of purge_attest. Thread: any */
void purge_read_for_status(struct node *node, slot_id slot, uint64_t delete_index);
/* Reads the rows that purge_attest_job needs in all slots, as a reads_function. Thread: any */
void purge_read_for_job(struct node *node, slot_id slot, uint64_t job_hash);
uint64_t purge_hash_job(struct bytes job);
/* Signs that this node has purged everything that a job deleted (NODE_JOB_ASK_ATTEST), and appends what
 * node_attested_decode reads.
 * Errors: ERR_NOT_FOUND  no slot knows the job
 *         ERR_CONFLICT   not yet; why has the reason */
MUST_USE enum err purge_attest_job(struct node *node, struct bytes job, const struct purge_asked *asked,
                                   struct buf *out, struct why *why);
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
