/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster membership: which nodes belong to the cluster, and which nodes hold a replica of each slot (ARCHITECTURE.md,
 * "Nodes come and go").
 *
 * Thread: loop, unless a comment says otherwise. */
#ifndef NODE_MEMBERS_H
#define NODE_MEMBERS_H

#include "node/node.h"
#include "raft/raft.h"
#include "wire/members.h"

struct group;
struct membership;
struct msg_result;
struct node_peer_hello;
struct peer;

/* Reads the cluster identity and the member table from the store. Call it before the groups are booted. */
MUST_USE enum err members_boot(struct node *node, struct why *why);
/* Derives the peers, and the slots that this node holds, from the member table, and decides whether the node may serve
 * requests yet. Call it after the groups are booted. */
void members_start(struct node *node);
void members_free(struct node *node);
void members_tick(struct node *node);
void members_each_second(struct node *node);
/* Adds to the metrics in *ret the work that is late: a stuck change of the members, and the removal of replicas. */
void members_get_overdue(const struct node *node, struct node_metrics *ret);

/* Whether this node is blank. A blank node must not vote, store entries or answer reads. */
bool members_is_blank(const struct node *node);
/* Sets *ret to the initial Raft configuration of a slot that this node starts for the first time. */
void members_first_config(const struct node *node, slot_id slot, struct raft_config *ret);
/* Whether the cluster has never had more than one node. */
bool members_is_single(const struct node *node);
/* Whether this node is being removed from the cluster. */
bool members_is_leaving(const struct node *node);
/* Whether node `id` may have held the slot, and has given it up for good. False if no slot has ever moved. */
bool members_may_be_former_replica(const struct group *group, node_id id);
/* Whether member `id` may still have data of the slot, and could become a replica again with that data. This is so
 * while its removal or replacement is unfinished, and after a change of the members was cancelled. */
bool members_may_return(const struct group *group, node_id id);
/* Returns what keeps this node from being ready: unknown leaders, replicas that are behind, or an unfinished join. Call
 * it at each tick: the result depends on earlier results. */
struct node_readiness members_readiness(struct node *node);

/* ---- events ---------------------------------------------------------------------------------- */
/* Called when the connections to and from peer are both open. Forgets earlier refusals, and schedules sending the
 * member table. */
void members_peer_up(struct node *node, struct peer *peer, const struct node_peer_hello *hello);
/* Called when a handshake has failed. is_by_peer is true if the peer refused this node, and false if this node
 * refused the peer. err is the reason, for example ERR_REMOVED, ERR_NEW_DIRECTORY or ERR_OLD_DIRECTORY. */
void members_peer_refused(struct node *node, struct peer *peer, bool is_by_peer, enum err err, const char *text);
/* Updates group->holds and the group's replica set. Call it when the slot's Raft configuration or the member table has
 * changed. */
void members_config_changed(struct group *group);
/* Returns the present voters of a slot, which may differ from its replica set. The result is empty if they are
 * unknown. */
struct members_replica_set members_voters(const struct group *group);

/* ---- a replica whose slot has moved to other nodes ------------------------------------------- */
/* Cancels the removal of the replica. Called when the slot moves back to this node and an install arrives. */
void replica_returns(struct group *group);
/* Whether the slot's leader has confirmed that this replica is not needed, and the removal has not finished yet. */
bool replica_is_leaving(const struct group *group);

/* ---- packets --------------------------------------------------------------------------------- */
/* Whether a packet from another node may be passed to the slot's Raft algorithm. */
bool members_accept(const struct group *group, const struct raft_packet *packet);
/* Whether the group's Raft timeouts may fire. If not, the caller reports the elapsed time with raft_slept. */
bool members_may_tick(const struct group *group);

/* ---- calls ----------------------------------------------------------------------------------- */
/* Handles NODE_CALL_MEMBER: an operator's request to change the members. */
void member_change(struct group *group, struct node_call *call);
/* Finishes the call of a member_change whose command has been applied. result is NULL if the command was applied
 * before the last restart. */
void member_change_applied(struct node *node, struct node_call *call, const struct msg_result *result);
/* Handles NODE_CALL_PLACEMENT: answers with the members, their numbers of slots, and the progress of the last
 * change. */
void member_placement(struct group *group, struct node_call *call);
/* Handles NODE_CALL_ANNOUNCE: another node sends the member table and the slots' leaders. Answers with this node's
 * report. */
void member_handle_announcement(struct group *group, struct node_call *call);
/* Handles NODE_CALL_GONE: another node asks the slot's leader whether it may remove its replica. */
void replica_answer_has_left(struct group *group, struct node_call *call);

#endif
