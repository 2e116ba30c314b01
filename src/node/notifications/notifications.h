/* SPDX-License-Identifier: Apache-2.0 */
/* Notifies other threads how far each slot has applied, and that calls have ended (node_set_listener in node.h).
 * Private to the module. Thread: loop. */
#ifndef NODE_NOTIFICATIONS_H
#define NODE_NOTIFICATIONS_H

#include "node/node.h"

struct group;

void notifications_new(struct node *node);
void notifications_free(struct node *node);
void notifications_applied(struct group *group); /* publishes group->applied, and queues a notification */
/* Queues a notification. Its range of log indexes must continue that of the earlier notifications with the same slot
 * and the same is_remote. */
void notifications_add(struct node *node, struct node_notification notification);
void notifications_call_ended(struct node *node);

#endif
