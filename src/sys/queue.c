/* SPDX-License-Identifier: Apache-2.0 */
/* A bounded queue between threads. queue_push appends to the queue's array, and queue_pop_all swaps that array with
 * the caller's. So the lock is held only briefly. */
#include "sys/queue.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "sys/thread.h"

struct queue {
    struct queue_options options;
    struct mutex mutex;
    /* The mutex protects all members below. */
    struct queue_batch queued;
    size_t bytes; /* sum of the sizes given to queue_push */
    bool is_closed;
};

struct queue *queue_new(const struct queue_options *options)
{
    assert(options->max_items > 0);
    struct queue *queue = alloc_zero(sizeof(*queue));
    queue->options = *options;
    mutex_init(&queue->mutex);
    return queue;
}

void queue_free(struct queue *queue)
{
    if (queue == NULL)
        return;
    assert(queue->queued.count == 0);
    queue_batch_done(&queue->queued);
    mutex_done(&queue->mutex);
    free(queue);
}

/* Returns OK if the queue has room for an item of this size. An empty queue takes any item, because one above
 * max_bytes would otherwise never fit. The caller holds the mutex. */
static enum err check_room(const struct queue *queue, size_t bytes)
{
    if (queue->is_closed)
        return ERR_CLOSED;
    if (queue->queued.count == 0)
        return OK;
    if (queue->queued.count >= queue->options.max_items)
        return ERR_QUEUE_FULL;
    if (queue->bytes >= queue->options.max_bytes || bytes > queue->options.max_bytes - queue->bytes)
        return ERR_QUEUE_FULL;
    return OK;
}

/* The caller holds the mutex. */
static void append_item(struct queue *queue, void *item, size_t bytes)
{
    struct queue_batch *queued = &queue->queued;
    queued->items = alloc_grow(queued->items, queued->count, &queued->capacity, sizeof(void *));
    queued->items[queued->count++] = item;
    queue->bytes += bytes;
}

enum err queue_push(struct queue *queue, void *item, size_t bytes)
{
    assert(item != NULL);
    mutex_lock(&queue->mutex);
    enum err err = check_room(queue, bytes);
    bool was_empty = queue->queued.count == 0;
    if (err == OK)
        append_item(queue, item, bytes);

    /* Copy the callback while the lock is held: once the other thread has taken the item, it may free the queue. */
    void (*on_wake)(void *arg) = queue->options.on_wake;
    void *arg = queue->options.arg;
    mutex_unlock(&queue->mutex);

    /* Wake the thread that takes the items. If the queue was not empty, an earlier push takes care of that. */
    if (err == OK && was_empty && on_wake != NULL)
        on_wake(arg);
    return err;
}

bool queue_pop_all(struct queue *queue, struct queue_batch *batch)
{
    mutex_lock(&queue->mutex);

    struct queue_batch full = queue->queued;
    queue->queued = (struct queue_batch){.items = batch->items, .count = 0, .capacity = batch->capacity};
    queue->bytes = 0;
    mutex_unlock(&queue->mutex);

    *batch = full;
    return full.count > 0;
}

void queue_batch_done(struct queue_batch *batch)
{
    free(batch->items);
    *batch = (struct queue_batch){NULL, 0, 0};
}

void queue_set_max_bytes(struct queue *queue, size_t max_bytes)
{
    mutex_lock(&queue->mutex);
    queue->options.max_bytes = max_bytes;
    mutex_unlock(&queue->mutex);
}

void queue_close(struct queue *queue)
{
    mutex_lock(&queue->mutex);
    queue->is_closed = true;

    /* Copy the callback while the lock is held: after that, another thread may free the queue. */
    void (*on_wake)(void *arg) = queue->options.on_wake;
    void *arg = queue->options.arg;
    mutex_unlock(&queue->mutex);

    if (on_wake != NULL)
        on_wake(arg);
}

void queue_get_size(struct queue *queue, size_t *ret_count, size_t *ret_bytes)
{
    mutex_lock(&queue->mutex);
    *ret_count = queue->queued.count;
    *ret_bytes = queue->bytes;
    mutex_unlock(&queue->mutex);
}
