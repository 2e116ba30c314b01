/* SPDX-License-Identifier: Apache-2.0 */
/* A binary min-heap of deadlines in an array. The position of a node is counted from 1; 0 means that it is in no heap.
 * The node at position p is nodes[p - 1]. Its parent has the position p / 2, and its children 2p and 2p + 1. */
#include "base/heap.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/check.h"

void heap_init(struct heap *heap)
{
    *heap = (struct heap){NULL, 0, 0, 0};
}

void heap_done(struct heap *heap)
{
    for (size_t i = 0; i < heap->count; i++)
        heap->nodes[i]->position = 0;
    free(heap->nodes);
    heap_init(heap);
}

/* Whether node a leaves the heap before b: it has an earlier deadline, or the same one and was pushed earlier. */
static bool is_before(const struct heap_node *a, const struct heap_node *b)
{
    return a->key != b->key ? a->key < b->key : a->order < b->order;
}

static struct heap_node *node_at(const struct heap *heap, size_t position)
{
    return heap->nodes[position - 1];
}

static void set_position(struct heap *heap, struct heap_node *node, size_t position)
{
    heap->nodes[position - 1] = node;
    node->position = position;
}

/* Moves a node towards the root until its parent is not later. */
static void sift_up(struct heap *heap, struct heap_node *node)
{
    size_t position = node->position;
    while (position > 1 && is_before(node, node_at(heap, position / 2))) {
        set_position(heap, node_at(heap, position / 2), position);
        position /= 2;
    }
    set_position(heap, node, position);
}

/* Moves a node towards the leaves until no child is earlier. */
static void sift_down(struct heap *heap, struct heap_node *node)
{
    size_t position = node->position;
    while (position * 2 <= heap->count) {
        size_t left = position * 2, right = left + 1;
        bool is_right_earlier = right <= heap->count && is_before(node_at(heap, right), node_at(heap, left));
        size_t child = is_right_earlier ? right : left;

        if (!is_before(node_at(heap, child), node))
            break;
        set_position(heap, node_at(heap, child), position);
        position = child;
    }
    set_position(heap, node, position);
}

void heap_push(struct heap *heap, struct heap_node *node, uint64_t key)
{
    assert(node->position == 0); /* it is in no heap yet */
    heap->nodes = alloc_grow(heap->nodes, heap->count, &heap->capacity, sizeof(struct heap_node *));
    node->key = key;
    node->order = heap->next_order++;

    heap->count++;
    set_position(heap, node, heap->count);
    sift_up(heap, node);
}

struct heap_node *heap_peek(const struct heap *heap)
{
    return heap->count == 0 ? NULL : heap->nodes[0];
}

void heap_remove(struct heap *heap, struct heap_node *node)
{
    if (node->position == 0)
        return;

    size_t position = node->position;
    assert(position <= heap->count && heap->nodes[position - 1] == node);
    struct heap_node *last = heap->nodes[heap->count - 1];
    heap->count--;
    node->position = 0;
    if (last == node)
        return;

    /* The last node fills the gap. It may belong above or below that position. */
    set_position(heap, last, position);
    sift_up(heap, last);
    sift_down(heap, last);
}
