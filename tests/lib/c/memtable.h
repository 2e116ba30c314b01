/* SPDX-License-Identifier: Apache-2.0 */
/* A sorted table of versioned rows in memory: a skip list of keys, each with its versions,
 * newest first. A reader at sequence number s sees the newest version of each key at or below s.
 * Deterministic: node heights come from its own random generator. Not thread-safe; the disk has
 * a lock. */
#ifndef TESTS_LIB_MEMTABLE_H
#define TESTS_LIB_MEMTABLE_H

#include "base/bytes.h"
#include "base/rng.h"

enum { MEMTABLE_HEIGHT_MAX = 14 };

struct version {
    struct version *older; /* owned */
    uint64_t seq;
    uint32_t len;
    bool is_delete;
    uint8_t data[];
};

struct memtable_node {
    struct version *newest; /* owned; never NULL while the node is in a table */
    struct memtable_node *previous;
    uint8_t *key; /* after `next`, in the same allocation */
    uint32_t key_len, height;
    struct memtable_node *next[];
};

struct memtable {
    struct memtable_node *head[MEMTABLE_HEIGHT_MAX]; /* first node of each level */
    struct memtable_node *last;
    uint64_t nodes, bytes; /* of keys and values, all versions */
    uint32_t height;
    struct rng rng;
};

void memtable_init(struct memtable *table, uint64_t seed);
void memtable_done(struct memtable *table);

static inline struct bytes memtable_key(const struct memtable_node *node)
{
    return bytes_of(node->key, node->key_len);
}

/* The first node at or after key, and the last node at or before it, or NULL. */
struct memtable_node *memtable_find(const struct memtable *table, struct bytes key);
struct memtable_node *memtable_find_before(const struct memtable *table, struct bytes key);
/* The version that a reader at seq sees, or NULL. */
const struct version *memtable_visible(const struct memtable_node *node, uint64_t seq);
/* Adds a version, which must be newer than all others of the key. Returns its node. */
struct memtable_node *memtable_put(struct memtable *table, struct bytes key, uint64_t seq, struct bytes value,
                                   bool is_delete);
/* Removes the newest version, and the node if it has no other. */
void memtable_undo(struct memtable *table, struct memtable_node *node);
/* Removes versions that no reader at seq or later sees, and the node if none is left. */
void memtable_prune(struct memtable *table, struct memtable_node *node, uint64_t seq);

#endif
