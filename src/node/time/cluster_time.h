/* SPDX-License-Identifier: Apache-2.0 */
/* Sets node->clock from the clocks of the members. Private to the module. Thread: loop. */
#ifndef NODE_CLUSTER_TIME_H
#define NODE_CLUSTER_TIME_H

#include "base/err.h"
#include "node/node.h"

struct frame_clock;

void time_new(struct node *node);
/* Reads the stored expiry time and floor. Errors: ERR_CORRUPT, ERR_DISK_FAILED */
MUST_USE enum err time_boot(struct node *node, struct why *why);
void time_free(struct node *node);
/* Exchanges clocks when that is due, and updates the time. Call it in each turn, before starting calls. Returns true if
 * the node has just become able to timestamp writes (time_is_known). */
bool time_turn(struct node *node);
void time_exchange_soon(struct node *node); /* makes the next turn send a CLOCK frame to all members */
/* Processes a CLOCK frame from a member, and answers it if it asks for this node's clock. */
void time_receive(struct node *node, node_id from, const struct frame_clock *clock);

#endif
