/* SPDX-License-Identifier: Apache-2.0 */
/* Collects what the verdict (verdict.h) needs, exchanges it with the peers, and says what follows from the verdict.
 * Private to the module. Thread: loop. */
#ifndef NODE_HEALTH_H
#define NODE_HEALTH_H

#include "node/state/group.h"
#include "node/state/peers.h"
#include "wire/frame.h"

void health_new(struct node *node);
void health_free(struct node *node);

/* ---- observations ---------------------------------------------------------------------------- */
/* Records that writing `bytes` to the Raft log took took_us, with the sync. */
void health_note_sync(struct node *node, uint64_t took_us, uint64_t bytes);
/* Records the age of the running disk batch, or of a read that hangs; 0: there is neither. Returns whether
 * health_may_lead may have changed. */
bool health_note_wait(struct node *node, uint64_t waited_ms);
/* Returns when a turn is due: with the next tick, or earlier. Call health_note_turn at each, to record if it is late. */
uint64_t health_next_turn_ms(const struct node *node, uint64_t next_tick_ms);
void health_note_turn(struct node *node, uint64_t next_tick_ms);
/* Records whether this node is ready, apart from the verdict. */
void health_note_ready(struct node *node, bool is_ready);

/* The CLOCK frames are the pings, and carry the reports. health_send fills in clock->health. Call it for each frame
 * that is about to be sent, and health_receive for each that has arrived from a member. */
void health_send(struct node *node, node_id to, struct frame_clock *clock);
void health_receive(struct node *node, node_id from, const struct frame_clock *clock);

/* Ends the samples of this second, and renews the verdict. Returns whether health_may_lead may have changed. */
bool health_each_second(struct node *node);

/* ---- what follows ---------------------------------------------------------------------------- */
/* Returns what to tell the core of a group that has other members (raft_may_lead). */
enum raft_may_lead health_may_lead(const struct group *group);
/* Returns whether the member, which may be this node, is well and willing to lead. */
bool health_is_well(const struct node *node, node_id id);
/* Returns whether this node and the peer sync fast enough to end a transfer of leadership in time. */
bool health_can_transfer(const struct node *node, const struct peer *peer);
/* Returns whether the member, which may be this node, gives up all its leaderships, however its peers are. A peer
 * counts as unwilling unless it reports otherwise: one that refuses all requests is connected, but reports nothing. */
bool health_is_unwilling(const struct node *node, node_id id);
/* Returns the verdict in force. It outlasts its cause, because trust returns slowly. */
struct node_verdict health_verdict(const struct node *node);

#endif
