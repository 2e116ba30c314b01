/* SPDX-License-Identifier: Apache-2.0 */
/* A binary heap of deadlines, earliest first; equal ones in the order of heap_push. Nodes are members of
 * the caller's structs. Not thread-safe. */
#ifndef BASE_HEAP_H
#define BASE_HEAP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct heap_node {
    uint64_t key, order; /* the deadline, and a counter that breaks ties; only the heap may change them */
    size_t position;     /* 1-based position in the heap's array; 0: not in a heap */
};

struct heap {
    struct heap_node **nodes; /* owned array of borrowed nodes */
    uint32_t count, capacity;
    uint64_t next_order;
};

void heap_init(struct heap *heap);
void heap_done(struct heap *heap); /* frees the array, not the nodes */
/* Adds a node with the deadline `key`. The heap borrows the node until heap_remove. */
void heap_push(struct heap *heap, struct heap_node *node, uint64_t key);
struct heap_node *heap_peek(const struct heap *heap);        /* NULL when empty */
void heap_remove(struct heap *heap, struct heap_node *node); /* does nothing if node is not in a heap */

#endif
