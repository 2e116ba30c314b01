/* SPDX-License-Identifier: Apache-2.0 */
/* Do all replicas of a slot hold the same rows, and are they intact? Three mechanisms answer this:
 *
 *   digest.c      compares the replicas' digests every second, without reading rows
 *   check_slot.c  a check reads all rows back from disk on every replica; check_job.c runs it over many slots
 *   damage.c      reacts to a row that failed its checksum when it was read
 *   repair.c      removes damaged blocks from the store's tables
 *
 * A replica that is found to be wrong is quarantined: it serves nothing until a full install has replaced its
 * rows. Thread: loop, unless a comment says otherwise. */
#ifndef NODE_CHECKS_H
#define NODE_CHECKS_H

#include "node/node.h"
#include "wire/digest.h"

struct checks;
struct group;
struct row_applied;
struct store_snapshot;

struct checks *checks_new(uint32_t slots);
void checks_free(struct node *node); /* no call and no background work may be open */
void checks_run(struct node *node);  /* each turn */
void checks_second(struct node *node);
void checks_get_overdue(const struct node *node, struct node_metrics *ret);
void checks_end(struct node *node); /* the node stops: ends running checks soon */
/* The slot's rows were replaced: forgets what was found out about the old ones. */
void checks_forget(struct group *group);

/* ---- digests --------------------------------------------------------------------------------- */
/* This replica has applied entries up to this state. */
void digest_applied(struct group *group, const struct row_applied *state);
/* Entries [from, to] are about to be applied. Returns the index at which the apply must pause so that
 * digest_applied sees that state, or `to`. */
raft_index digest_pause(const struct group *group, raft_index from, raft_index to);
/* A DIGESTS frame of a peer. */
void digest_receive(struct node *node, node_id from, const struct wire_digest *digests, uint32_t count);
/* The peer is being brought up to date by an install. */
void digest_note_install(struct group *group, node_id peer);
/* The last result of comparing that member's state, on the leader, and the index it was compared at. */
enum node_checked digest_checked(const struct group *group, node_id peer, raft_index *ret_index);

/* ---- checks ---------------------------------------------------------------------------------- */
void check_slot(struct group *group, struct node_call *call); /* NODE_CALL_CHECK */
/* A CHECK entry was applied. Takes the snapshot of the state after it. */
void check_snapshot(struct group *group, raft_index index, raft_term term, struct store_snapshot *snapshot);

/* ---- damaged rows ---------------------------------------------------------------------------- */
/* An entry cannot be applied because a row that it needs is damaged; text names the row. The slot applies
 * nothing more until an install has replaced its rows. */
void damage_stops_apply(struct group *group, const char *text);

#endif
