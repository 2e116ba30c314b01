/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster time: the time that all decisions of a node use. It follows the clocks of a majority of the members. node.h has
 * the functions that read it. Private to the module. Thread: loop, unless a comment says otherwise. */
#ifndef NODE_CLUSTER_TIME_H
#define NODE_CLUSTER_TIME_H

#include "base/err.h"
#include "node/node.h"

struct frame_clock;

void time_new(struct node *node);
/* Reads the stored trusted time. Errors: ERR_CORRUPT, ERR_DISK_FAILED */
MUST_USE enum err time_boot(struct node *node, struct why *why);
void time_free(struct node *node);
/* Call it in each turn, before calls are taken. True: the time was not known before, and is now. */
bool time_turn(struct node *node);
/* A CLOCK frame has arrived from a member. */
void time_receive(struct node *node, node_id from, const struct frame_clock *clock);
/* Whether this node may give a time to a command. False until a majority of the clocks has agreed after the start, and
 * while a step ahead does not count yet. Thread: any */
bool time_is_known(const struct node *node);
/* Whether things may expire: a majority confirms the time now, and the brake is off. Thread: any */
bool time_is_trusted(const struct node *node);

#endif
