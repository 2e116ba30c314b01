/* SPDX-License-Identifier: Apache-2.0 */
/* The two sides of an install (../README.md, "How a replica catches up"). A *session* is the leader's state for one
 * install; Raft knows only its id. Thread: loop, unless a comment says otherwise. */
#ifndef NODE_CATCHUP_H
#define NODE_CATCHUP_H

#include "node/node.h"
#include "raft/raft.h"
#include "wire/chunk.h"

struct catchup;
struct group;
struct marker;

/* on_offer is called whenever this node offers an install of a slot to a peer. */
struct catchup *catchup_new(uint32_t slots, void (*on_offer)(struct group *group, node_id peer));
/* Frees the catch-up state of all slots. No background or disk work may be pending. */
void catchup_free(struct node *node);
/* Starts the installs that have waited for a free session. Call it in each turn of the loop. */
void catchup_run(struct node *node);
/* Ends sessions that have timed out, and repeats requests that got no answer. Call it at each tick of the Raft
 * timers. */
void catchup_tick(struct node *node);
/* Handles an INSTALL frame from a peer. body is the encoded chunk, and is borrowed. */
void catchup_receive(struct node *node, node_id from, const struct chunk *chunk, struct bytes body);

/* ---- the leader ------------------------------------------------------------------------------ */
/* Starts or queues a session for a peer that, according to the Raft core, needs an install. */
void sender_start_or_queue(struct group *group, const struct raft_need *need);
/* Ends the sessions whose install the Raft core has completed or given up. Ends all sessions of the slot if this
 * replica is no longer the leader, or has damaged rows, which must not be copied. Call it whenever the core's output
 * has been processed, and when such damage is found. */
void sender_end_obsolete_sessions(struct group *group);
/* Called when the connection to peer has broken. Its sessions then send their chunks again at its next request. */
void sender_on_link_broken(struct node *node, node_id peer);
/* Forces a full install on a member of the slot, even if it is up to date. Errors: as raft_order_install */
enum err sender_order_install(struct group *group, node_id peer, enum node_catchup_reason reason);
/* Handles NODE_CALL_FULL_SYNC: has the leader send a full copy of the slot to the node call->full_sync.node. */
void full_sync_call(struct group *group, struct node_call *call);
/* Returns the index after which the log must be kept for installs, or UINT64_MAX if installs need no entries. */
raft_index sender_pinned_index(const struct group *group);
/* Gives up the installs that keep the log from being compacted through `to`. `text` is the reason, for the log
 * message. */
void sender_unpin(struct group *group, raft_index to, const char *text);
/* Sets ret->transfer_* to the progress of the slot's install on the node ret->node, if one is running. */
void sender_get_progress(const struct group *group, struct node_replica *ret);

/* ---- the replica that is brought up to date -------------------------------------------------- */
/* Restores the receiver's state from an install marker that was found in the store at startup. */
void receiver_boot(struct group *group, const struct marker *marker);
/* Starts receiving an install that the Raft core has accepted from leader `from` in `term`. */
void receiver_begin(struct group *group, const struct raft_install *install, node_id from, raft_term term);
/* Completes an install. Call it when all rows are verified, and the Raft core has made its log continue after the
 * install's target. Adds the core's new state (`update`) to the final batch, and queues that batch for the disk
 * thread. */
void receiver_queue_final_batch(struct group *group, const struct raft_update *update);
/* Called when the install's final batch is written, but not yet synced. Puts the replica back into service. */
void receiver_on_final_batch_written(struct group *group);
/* Called when the final batch of the install at `target` is synced. Counts and logs the success. */
void receiver_on_durable(struct group *group, struct raft_pos target);
/* Called when the removal of receiver_remove is written, or has failed. */
typedef void receiver_removed(struct group *group, enum err err, const char *text);
/* Deletes this node's replica of the slot. That works like the beginning of a full install: the disk thread removes all
 * rows, and stores an install marker. Here `marker` is the special one that says "removed", and no rows follow. Calls
 * on_removed afterwards. */
void receiver_remove(struct group *group, const struct marker *marker, receiver_removed *on_removed);
/* Drops the committed entries that are queued to be applied. Redirects the waiting reads, and ends the waiting writes
 * with an unknown outcome. Call it when the replica can apply no more entries. */
void receiver_drop_applies_and_calls(struct group *group);
bool receiver_is_idle(const struct group *group); /* whether no disk work of an install is pending */
/* Returns how many bytes and rows of the current or last install are written. */
void receiver_get_progress(const struct group *group, uint64_t *ret_bytes, uint64_t *ret_rows);

#endif
