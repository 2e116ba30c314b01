/* SPDX-License-Identifier: Apache-2.0 */
/* Which nodes belong to the cluster, and which node holds a replica of which slot.
 *
 *   The member table (wire/members.h) says which nodes should hold which slot. It is a value of slot 0's state machine
 *   and changes only by commands there (change.c, on operators' requests). The leader of slot 0
 *   announces it to all nodes (announce.c).
 *   The Raft configuration of a slot says which nodes hold it now. The slot's leader changes it step by step until it
 *   agrees with the table (reconfigure.c).
 *   A node removes its replica of a slot that has moved to other nodes (remove_replica.c).
 *   A node that returns with an empty data directory becomes a new member under its old name (replace.c).
 *
 * The next step is always computed from the table and the configuration, so any leader can continue after a crash.
 * Thread: loop, unless a comment says otherwise. */
#ifndef NODE_MEMBERS_H
#define NODE_MEMBERS_H

#include "node/node.h"
#include "raft/raft.h"
#include "wire/members.h"

struct group;
struct membership;
struct msg_result;
struct peer;

/* Reads the member table, before the groups are booted. Errors: as why says */
MUST_USE enum err members_boot(struct node *node, struct why *why);
void members_start(struct node *node); /* after the groups are booted */
void members_free(struct node *node);
void members_tick(struct node *node);
void members_second(struct node *node);
void members_get_overdue(const struct node *node, struct node_metrics *ret);

/* Whether the data directory belongs to no cluster yet. If so, this node must not vote, store entries or answer reads. */
bool members_is_blank(const struct node *node);
/* The configuration of a slot that this node starts for the first time. */
void members_first_config(const struct node *node, slot_id slot, struct raft_config *ret);
bool members_is_single(const struct node *node); /* the cluster has one node */
/* Whether the member may have rows of the slot, and can get the slot back with them: its removal or replacement is not
 * done, or was cancelled. */
bool members_may_return(const struct group *group, node_id id);
/* Call it at each tick: the result depends on the previous ones. */
struct node_readiness members_readiness(struct node *node);
/* The learners of every slot, ascending; at most RAFT_MEMBERS_MAX. */
uint8_t table_learners(const struct node *node, node_id *ids);

/* ---- events ---------------------------------------------------------------------------------- */
/* The connections to and from peer are open. */
void members_peer_up(struct node *node, struct peer *peer, bool is_blank);
/* A handshake has failed. is_by_peer: the peer refuses this node, because of ERR_REMOVED, ERR_NEW_DIRECTORY, ERR_OLD_DIRECTORY or another error. */
void members_peer_refused(struct node *node, struct peer *peer, bool is_by_peer, enum err err, const char *text);
/* The slot's Raft configuration has changed: updates group->holds and group->place. */
void members_config_changed(struct group *group);

/* ---- a replica whose slot has moved to other nodes ------------------------------------------- */
/* The slot returns to this node: it receives an install. */
void replica_returns(struct group *group);
/* The slot's leader has confirmed that the replica is not needed, and it is not removed yet. */
bool replica_is_leaving(const struct group *group);

/* ---- packets --------------------------------------------------------------------------------- */
/* Returns false if the Raft core may not see the packet. */
bool members_accept(const struct group *group, const struct raft_packet *packet);
/* False: the time of the group passes without timeouts (raft_slept). */
bool members_may_tick(const struct group *group);

/* ---- calls ----------------------------------------------------------------------------------- */
void member_change(struct group *group, struct node_call *call); /* NODE_CALL_MEMBER */
/* The command of a member_change is applied. result: NULL if it was applied before the last restart. */
void member_change_applied(struct node *node, struct node_call *call, const struct msg_result *result);
void member_placement(struct group *group, struct node_call *call);    /* NODE_CALL_PLACEMENT */
void member_announcement(struct group *group, struct node_call *call); /* NODE_CALL_TELL */
void replica_has_left(struct group *group, struct node_call *call);    /* NODE_CALL_GONE */

#endif
