/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster time: the time that all decisions of a node use. One wrong wall clock does not change it. node.h has
 * the functions that read it. Private to the module. Thread: loop, unless a comment says otherwise. */
#ifndef NODE_CLUSTER_TIME_H
#define NODE_CLUSTER_TIME_H

#include "base/err.h"
#include "node/node.h"

struct frame_clock;

void time_new(struct node *node);
/* Compares the clock with the stored time at which this node last ran.
 * Errors: ERR_CORRUPT, ERR_DISK_FAILED  the stored time cannot be read */
MUST_USE enum err time_boot(struct node *node, struct why *why);
void time_free(struct node *node);
/* Call it in each turn, before calls are taken. True: the time was not known before, and is now. */
bool time_turn(struct node *node);
/* A CLOCK frame has arrived from a member. */
void time_receive(struct node *node, node_id from, const struct frame_clock *clock);
/* False soon after a start, until the nodes that are up have reported their clocks. Until then, no command can be
 * proposed, because it needs a time. */
bool time_is_known(const struct node *node);
/* The time is not known until a majority of the clocks agrees: the cluster is new, or the machine has started and the
 * clocks that it hears differ. Thread: any */
bool time_awaits_majority(const struct node *node);
/* What node_ago_ms computes with. Thread: any */
struct ages time_ages(const struct node *node);
/* Whether the time has not jumped for an hour, and the clocks of a majority agree with it. */
bool time_is_steady(const struct node *node);

#endif
