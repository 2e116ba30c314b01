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
/* Like notifications_applied, after an install. It reports all entries again, because the old rows may have been wrong,
 * and so may the changes that were reported for them. */
void notifications_installed(struct group *group);
/* Queues a notification. Its range of log indexes must leave no gap after that of the earlier notifications with the
 * same slot and the same is_remote. */
void notifications_add(struct node *node, struct node_notification notification);
void notifications_call_ended(struct node *node); /* has the listener called, even if no notification is queued */

#endif
