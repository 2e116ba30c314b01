/* SPDX-License-Identifier: Apache-2.0 */
/* Reports a failure of the node, or of the rows of a slot. Private to the module. Thread: loop, unless a comment says
 * otherwise. */
#ifndef NODE_FAIL_H
#define NODE_FAIL_H

#include "node/node.h"

/* Ends a node that cannot continue: it sends and writes nothing more, and world.fatal is called. */
void node_fail(struct node *node, enum err err, const char *text);
/* Reports that a read has found a damaged row in the slot. Raises the alarm, and makes checks/ check the slot.
 * Thread: any */
void damage_found(struct node *node, slot_id slot);

#endif
