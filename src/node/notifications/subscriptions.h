/* SPDX-License-Identifier: Apache-2.0 */
/* Gets change notifications from other nodes for the slots that this node does not follow, so that its waiting readers
 * can be woken. Private to the module. Thread: loop, unless a comment says otherwise. */
#ifndef NODE_SUBSCRIPTIONS_H
#define NODE_SUBSCRIPTIONS_H

#include "node/node.h"

void subscriptions_new(struct node *node);
void subscriptions_free(struct node *node);
/* Renews this node's subscriptions, and notifies the nodes that have subscribed here of newly applied entries. Call it
 * in each turn. has_ticked: a tick has run in this turn. */
void subscriptions_turn(struct node *node, bool has_ticked);
/* Processes the body of a NOTIFICATION frame: a subscription or a notification. Errors: ERR_BAD_FORMAT */
MUST_USE enum err subscriptions_receive(struct node *node, node_id from, struct bytes body, struct why *why);
/* Returns the log index up to which another node has reported the slot's changes, or 0. Thread: any */
raft_index subscriptions_heard_index(struct node *node, slot_id slot);
/* Calls on_changed for each channel that another node has reported as changed by the slot's log entries in
 * (notification.after, notification.through]. Returns false if these changes are no longer known; any channel may then
 * have changed. Thread: any */
bool subscriptions_visit(struct node *node, struct node_notification notification, msg_on_changed *on_changed,
                         void *arg);

#endif
