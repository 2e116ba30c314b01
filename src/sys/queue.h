/* SPDX-License-Identifier: Apache-2.0 */
/* A bounded queue of pointers between threads: many threads push, one takes all items at once, in the order
 * of the pushes. A full queue returns an error; it never blocks. */
#ifndef SYS_QUEUE_H
#define SYS_QUEUE_H

#include "base/check.h"
#include "base/err.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct queue;

struct queue_options {
    size_t max_items; /* at least 1 */
    size_t max_bytes; /* limit of the items' total size; an empty queue accepts one item of any size */
    /* Called by queue_push if the queue was empty, and by queue_close, without a lock held, to wake the thread
     * that takes the items. Must not block. May be NULL. */
    void (*on_wake)(void *arg);
    void *arg; /* borrowed */
};

/* Receives the items of queue_pop_all. Zero it before the first use, and reuse it: the queue then needs no
 * allocations. */
struct queue_batch {
    void **items; /* owned array of the items */
    uint32_t count, capacity;
};

struct queue *queue_new(const struct queue_options *options);
/* The queue must be empty (asserts), and no thread may use it. queue may be NULL. */
void queue_free(struct queue *queue);

/* Appends an item, whose size `bytes` counts towards max_bytes. On failure the item still belongs to the caller.
 * Thread: any. Errors: ERR_QUEUE_FULL if max_items or max_bytes is reached; ERR_CLOSED after queue_close. */
MUST_USE enum err queue_push(struct queue *queue, void *item, size_t bytes);

/* Moves all items of the queue to batch, in place of the items that batch had. Returns whether there were any.
 * Thread: always the same one. */
bool queue_pop_all(struct queue *queue, struct queue_batch *batch);
void queue_batch_done(struct queue_batch *batch); /* frees the array, not the items */

/* Changes the limit for later pushes. Items in the queue stay. Thread: any. */
void queue_set_max_bytes(struct queue *queue, size_t max_bytes);

/* Makes all later pushes fail. Thread: any */
void queue_close(struct queue *queue);
/* Thread: any */
void queue_get_size(struct queue *queue, size_t *ret_count, size_t *ret_bytes);

#endif
