/* SPDX-License-Identifier: Apache-2.0 */
/* Finds out whether a request from another node has spent too long on its way. The sender dates it by its wall clock,
 * whose offset the receiver measures, so the two clocks need not agree. Private to the module. Thread: loop. */
#ifndef NODE_LATE_H
#define NODE_LATE_H

#include "node/node.h"

/* Returns the date for a request that is sent now. */
uint64_t late_send_time(const struct node *node);
/* Whether the node `from` has dated a request more than NODE_LATE_MS ago. False if sent_ms is 0. */
bool late_has_expired(const struct node *node, node_id from, uint64_t sent_ms);

#endif
