/* SPDX-License-Identifier: Apache-2.0 */
/* Brings a replica up to date when the leader's log no longer has the entries that it needs. The leader
 * (sender.c) sends rows of its store in chunks: a delta of what has changed, or the full state. The replica
 * (receiver.c) replaces its rows by them. This is called an install. Thread: loop, unless a comment says
 * otherwise. */
#ifndef NODE_CATCHUP_H
#define NODE_CATCHUP_H

#include "node/node.h"
#include "raft/raft.h"
#include "wire/chunk.h"

struct catchup;
struct group;
struct marker;

/* on_offer: an install of the slot was offered to peer. */
struct catchup *catchup_new(uint32_t slots, void (*on_offer)(struct group *group, node_id peer));
void catchup_free(struct node *node); /* no work may be with another thread */
void catchup_run(struct node *node);  /* each turn */
void catchup_tick(struct node *node);
/* An INSTALL frame of a peer. body contains the chunk, and is borrowed. */
void catchup_receive(struct node *node, node_id from, const struct chunk *chunk, struct bytes body);

/* ---- the leader ------------------------------------------------------------------------------ */
/* The core reports that a peer needs an install. */
void sender_need(struct group *group, const struct raft_need *need);
/* After each update of the core: ends the sessions that it has dropped. After a quarantine: ends all. */
void sender_check(struct group *group);
void sender_lost(struct node *node, node_id peer); /* the link broke */
/* Orders a full install for a member of the slot, whatever state it has. Errors: as raft_order_install */
enum err sender_order(struct group *group, node_id peer, enum node_catchup_reason reason);
void full_sync_call(struct group *group, struct node_call *call); /* NODE_CALL_FULL_SYNC */
/* Entries after this index must stay in the log. UINT64_MAX: none is needed. */
raft_index sender_pin(const struct group *group);
/* Ends all sessions of the slot, so that its log can be compacted. */
void sender_unpin(struct group *group, const char *text);
void sender_get_progress(const struct group *group, struct node_replica *ret); /* transfer_* */

/* ---- the replica that is brought up to date -------------------------------------------------- */
/* The store has a marker, read at the start. */
void receiver_boot(struct group *group, const struct marker *marker);
/* The core accepted an install that leader `from` offers in `term`. */
void receiver_begin(struct group *group, const struct raft_install *install, node_id from, raft_term term);
/* The core has set its log to the install's target: adds the last rows to the next job of the disk thread. */
void receiver_installed(struct group *group, const struct raft_update *update);
void receiver_wrote_last(struct group *group); /* these rows are written, not synced */
void receiver_is_durable(struct group *group, struct raft_pos target);
/* Removes the slot's state from this node and leaves `marker`. on_removed is called when that is
 * written, or has failed. */
typedef void receiver_removed(struct group *group, enum err err, const char *text);
void receiver_remove(struct group *group, const struct marker *marker, receiver_removed *on_removed);
/* No more entries can be applied: ends the calls that wait for them. */
void receiver_halt(struct group *group);
bool receiver_is_idle(const struct group *group); /* it has no work with the disk thread */
void receiver_get_progress(const struct group *group, uint64_t *ret_bytes, uint64_t *ret_rows);

#endif
