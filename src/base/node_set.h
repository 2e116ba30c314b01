/* SPDX-License-Identifier: Apache-2.0 */
/* A small set of node ids, such as the replicas of a slot. Thread: any. */
#ifndef BASE_NODE_SET_H
#define BASE_NODE_SET_H

#include "base/codec.h"

enum { NODE_SET_MAX = 14 }; /* the most replicas of a slot, while its members change */

/* All zeros is the empty set. */
struct node_set {
    uint32_t count;
    uint32_t ids[NODE_SET_MAX]; /* ascending */
};

/* Adds a node. Does nothing if the set has it, or is full. */
void node_set_add(struct node_set *set, uint32_t id);
bool node_set_is_equal(const struct node_set *a, const struct node_set *b);
/* Writes or reads the set. Reading fails if the ids are not ascending. */
void node_set_codec(struct codec *codec, struct node_set *set);

#endif
