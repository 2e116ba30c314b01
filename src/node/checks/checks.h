/* SPDX-License-Identifier: Apache-2.0 */
/* Verifies that all replicas of a slot hold the same rows, and that the rows are intact.
 *
 * Thread: loop, unless a comment says otherwise. */
#ifndef NODE_CHECKS_H
#define NODE_CHECKS_H

#include "node/node.h"
#include "wire/digest.h"

struct checks;
struct group;
struct row_applied;
struct store_snapshot;

struct checks *checks_new(uint32_t slots);
void checks_free(struct node *node); /* no node_call or background task may be pending */
void checks_each_second(struct node *node);
/* Adds to the metrics in *ret how long replicas have waited for a repair. */
void checks_get_overdue(const struct node *node, struct node_metrics *ret);
void checks_end(struct node *node); /* at shutdown: asks running checks to end */
/* Discards all digests and check results of the replica. Call it when the slot's rows have been replaced. */
void checks_on_rows_replaced(struct group *group);

/* ---- digests --------------------------------------------------------------------------------- */
/* Records the index and digest that this replica has reached by applying entries. Answers a question of the leader that
 * has waited for this index. */
void digest_on_applied(struct group *group, const struct row_applied *state);
/* Given the log entries [from, to] that are ready to be applied, returns the last one to apply in one batch. The
 * batch ends early at an index whose digest is needed for a comparison, so that digest_on_applied sees it. */
raft_index digest_choose_batch_end(const struct group *group, raft_index from, raft_index to);
/* Handles the questions, answers and verdicts in a DIGESTS frame from a peer. */
void digest_receive(struct node *node, node_id from, const struct wire_digest *digests, uint32_t count);
/* Called when the leader has offered an install to the peer. The peer's answer to the current digest comparison is then
 * ignored, and its catch-up is not counted as one from the log alone. */
void digest_on_install_offered(struct group *group, node_id peer);
/* On the leader: returns the last result of comparing the member's digest, and sets *ret_index to its log index. */
enum node_checked digest_last_result(const struct group *group, node_id peer, raft_index *ret_index);

/* ---- checks ---------------------------------------------------------------------------------- */
/* Handles NODE_CALL_CHECK: a request to check the slot, or the leader's request for this replica's digest. */
void check_slot(struct group *group, struct node_call *call);
/* Takes ownership of the snapshot from which a check will compute this replica's digest. Call it when the CHECK entry
 * with this index and term has been applied. snapshot is the state after that entry. */
void check_adopt_snapshot(struct group *group, raft_index index, raft_term term, struct store_snapshot *snapshot);

/* ---- damaged rows ---------------------------------------------------------------------------- */
/* Starts a check of the slots in which a read has found a damaged row. Call it in each turn of the loop. */
void damage_run(struct node *node);
/* Stops the replica because a committed entry needs a damaged row; text names the row. The replica applies nothing
 * more until an install has replaced its rows. */
void damage_stops_apply(struct group *group, const char *text);

#endif
