/* SPDX-License-Identifier: Apache-2.0 */
/* Purges deleted messages from the files, and proves it.
 *
 * Thread: loop. */
#ifndef NODE_ERASURE_H
#define NODE_ERASURE_H

#include "node/node.h"

struct buf;
struct group;

/* ---- deleted messages in the files of this node ----------------------------------------------- */
struct purge *purge_new(uint32_t slots);
void purge_free(struct purge *purge); /* no background work may be open */
/* Finds once a second what must be purged, and runs the current state of the working pass. */
void purge_tick(struct node *node);
/* Makes the next periodic scan read the slot's delete log and purge marker again, to find what must be purged. */
void purge_request_reread(struct group *group);
/* Call it when a delete was applied. It purges nothing itself: it notes that a purge is needed, and counts the delete
 * for the metrics. */
void purge_on_delete(struct group *group, const struct msg_delete_result *deleted);
/* Notes that the whole slot must be purged again. Call it when the next disk batch removes the replica's rows. */
void purge_on_replica_dropped(struct group *group);
/* Purges the dropped replicas now, and does not wait for more of them. */
void purge_hasten_dropped(struct node *node);
/* Notes what must be purged because of an install. Call it when the install begins. The new rows are the slot's state
 * at log index `index`. is_full says that the install replaces all rows, and not only the changed ones. */
void purge_on_install(struct group *group, raft_index index, bool is_full);
/* Notes that a purge is needed for discarded log entries, whose payloads stay in the log's files. Call it when the next
 * disk batch discards entries that were never applied, beginning at log index `from`. */
void purge_on_entries_discarded(struct group *group, raft_index from);
/* Returns the log index up to which the deletes of this scope are purged from all files of this node; 0 if none is. */
raft_index purge_done_through(struct group *group, enum purge_scope scope);

/* Returns a static string that tells the operator what holds up the slot's purge. Returns NULL if nothing does, or if
 * the slot has nothing to purge. */
const char *purge_blocked_by(const struct group *group);
/* For a slot that this node does not hold: returns why its files may still have rows of the slot (static), or NULL. */
const char *purge_find_leftover(struct group *group);

/* Fills in the metrics on deletes that are not purged yet: how many there are, the time of the oldest, and whether
 * their purge is overdue. */
void purge_get_metrics(const struct node *node, struct node_metrics *ret);

/* ---- what all nodes have applied and purged --------------------------------------------------- */
struct proofs *proofs_new(uint32_t slots);
void proofs_free(struct proofs *proofs); /* no call and no background work may be open */
void proofs_each_second(struct node *node);
void proof_request_reread(struct group *group);                    /* the slot may have something new to prove */
void proof_applied(struct group *group, struct msg_proven proven); /* a PROOF command was applied, with this result */
/* Ends a NODE_CALL_REPLICAS call, with which the leader has asked all nodes how far they have applied and purged the
 * slot. The answers are in call->admin. If they prove something new, this proposes a PROOF command, and the call ends
 * only when that is applied. Nothing is proposed if the Raft term has changed since the call began: another leader may
 * have changed the slot's members meanwhile. */
void proof_finish_call(struct group *group, struct node_call *call);
/* For a slot that this node leads: reports to *ret, as overdue work, a delete job whose last change is not yet
 * proven to be applied by every replica, and a purge whose proof waits only for digests. */
void proof_get_overdue(const struct group *group, struct node_metrics *ret);

/* ---- attest.c, attest_codec.c ----------------------------------------------------------------- */
/* Returns whether the rows that attest needs for this id are in memory. If not, another thread reads them, and
 * `call` is started again afterwards. */
bool attest_ensure_rows(struct group *group, struct node_call *call, struct bytes id);
/* Appends this node's signed statement to `out`, for the node that assembles a certificate of erasure. id names a
 * delete ("<slot>-<log index>") or a delete job.
 *
 * The statement lists the slots in which, by this node's records, all nodes have purged the deleted messages. If there
 * is no such slot, the statement is empty and not signed.
 *
 * Errors: ERR_NOT_SUPPORTED if the node has no signing key, and those of reading the store. */
MUST_USE enum err attest(struct node *node, struct bytes id, struct buf *out, struct why *why);
/* Appends a statement and its signature to buf, for node_attested_decode. */
void attested_encode(struct buf *buf, const struct certificate_part *part);
/* Returns the number of voters that this node states for the slot. A certificate needs the statements of more than half
 * of them. Returns 0 if this node may not sign for the slot. */
uint32_t attest_count_voters(const struct group *group);

#endif
