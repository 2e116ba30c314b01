/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps track of the HTTP requests that wait for new data, and wakes them when their data changes.
 *
 * A reader waits for topics: a channel, or any entry of a slot. When the node has applied entries, its thread looks
 * up their channels here, and wakes the event loop only if a reader waits for one of them. So idle readers add only
 * this lookup to the cost of a send. If the node does not know which channels changed, all readers of the slot are
 * woken. */
#include "http/server/watch.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "http/request/access.h"

enum {
    /* minimum time between wake-ups, so that readers of a busy channel get several messages at once */
    CHANGES_EVERY_MS = 2,
    DEADLINES_EVERY_MS = 20 /* timeouts are handled in batches, at most this often */
};

enum { WHOLE_SLOT = 0 }; /* in place of a channel's hash: the topic that every entry of the slot changes */

/* A channel, or a whole slot, with the readers that wait for it. */
struct topic {
    uint64_t key;
    struct list link; /* in watch->topics_by_slot */
    struct list waiters;
};

/* Links a waiting reader to one topic. */
struct waiter {
    struct list link;
    struct topic *topic;
    struct exchange *ex; /* ex->waiters[i] belongs to ex->interests[i] */
};

/* The argument of mark_channel_readers. */
struct watch_lookup {
    struct watch *watch;
    uint32_t slot;
};

/* Returns the key of a topic in watch->topics. hash is a channel_hash, or WHOLE_SLOT. */
static uint64_t key_of(uint32_t slot, uint64_t hash)
{
    return hash * SLOTS_MAX + slot;
}

void watch_init(struct watch *watch, struct http_shared *http)
{
    uint32_t slot_count = node_slot_count(http_node(http));
    watch->http = http;
    list_init(&watch->readers);
    heap_init(&watch->deadlines);
    mutex_init(&watch->lock);

    watch->topics = map_new();
    watch->topics_by_slot = alloc_array(slot_count, sizeof(*watch->topics_by_slot));
    for (uint32_t i = 0; i < slot_count; i++)
        list_init(&watch->topics_by_slot[i]);
    list_init(&watch->due);
}

void watch_done(struct watch *watch)
{
    assert(watch_is_empty(watch));
    heap_done(&watch->deadlines);
    mutex_done(&watch->lock);
    map_free(watch->topics, NULL);
    free(watch->topics_by_slot);
}

bool watch_is_empty(const struct watch *watch)
{
    return list_is_empty(&watch->readers);
}

/* ---- functions that need the lock held ------------------------------------------------------- */

static void mark_due(struct watch *watch, struct exchange *ex)
{
    if (list_is_empty(&ex->due_link))
        list_append(&watch->due, &ex->due_link);
    atomic_store(&watch->has_due, true);
}

/* Marks the readers of a topic that changed at this log index, except those that have already read that far. topic
 * may be NULL. */
static void mark_topic_readers(struct watch *watch, struct topic *topic, uint64_t changed_index)
{
    if (topic == NULL)
        return;
    LIST_EACH (item, &topic->waiters) {
        struct waiter *waiter = CONTAINER_OF(item, struct waiter, link);
        const struct request_interest *interest = &waiter->ex->interests[waiter - waiter->ex->waiters];
        if (interest->index < changed_index)
            mark_due(watch, waiter->ex);
    }
}

/* Marks the readers of a channel that changed at this log index. Also the callback for node_visit_changed. arg is a
 * struct watch_lookup, and hash a channel_hash or WHOLE_SLOT. */
static void mark_channel_readers(void *arg, uint64_t hash, uint64_t index)
{
    struct watch_lookup *lookup = arg;
    mark_topic_readers(lookup->watch, map_find_u64(lookup->watch->topics, key_of(lookup->slot, hash)), index);
}

/* Marks the readers that the newly applied entries of one slot concern. notification.through is the log index of the
 * last of these entries. */
static void mark_slot_readers(struct watch *watch, struct node_notification notification)
{
    struct watch_lookup lookup = {watch, notification.slot};
    if (list_is_empty(&watch->topics_by_slot[notification.slot]))
        return;

    /* Mark the readers of the whole slot, and then those of each channel that has changed. */
    mark_channel_readers(&lookup, WHOLE_SLOT, notification.through);
    if (node_visit_changed(http_node(watch->http), notification, mark_channel_readers, &lookup))
        return;

    /* The node does not remember which channels have changed, so any of them may have. */
    LIST_EACH (item, &watch->topics_by_slot[notification.slot])
        mark_topic_readers(watch, CONTAINER_OF(item, struct topic, link), notification.through);
}

/* Adds waiter to the topic of an interest. The first waiter creates the topic, and its request is charged for the
 * memory. */
static void add_waiter(struct watch *watch, struct waiter *waiter, const struct request_interest *interest)
{
    uint64_t key = key_of(interest->slot, interest->channel);
    struct topic *topic = map_find_u64(watch->topics, key);
    if (topic == NULL) {
        topic = alloc(sizeof(*topic));
        topic->key = key;
        list_init(&topic->waiters);
        list_append(&watch->topics_by_slot[interest->slot], &topic->link);
        map_put_u64(watch->topics, key, topic);
    }

    waiter->topic = topic;
    list_append(&topic->waiters, &waiter->link);
}

/* Removes waiter from its topic. The last waiter frees the topic. */
static void remove_waiter(struct watch *watch, struct waiter *waiter)
{
    struct topic *topic = waiter->topic;
    list_remove(&waiter->link);
    if (!list_is_empty(&topic->waiters))
        return;

    list_remove(&topic->link);
    map_remove_u64(watch->topics, topic->key);
    free(topic);
}

/* ---- functions that take the lock themselves ------------------------------------------------- */

bool watch_notify(struct watch *watch, const struct node_notification *notifications, uint32_t count)
{
    mutex_lock(&watch->lock);
    bool had_due = atomic_load(&watch->has_due);
    for (uint32_t i = 0; i < count; i++)
        mark_slot_readers(watch, notifications[i]);

    /* Marking a reader sets has_due. If readers were already due, the loop knows that and needs no second wake-up. */
    bool must_wake = !had_due && atomic_load(&watch->has_due);
    mutex_unlock(&watch->lock);
    return must_wake;
}

void watch_mark_due(struct watch *watch, struct exchange *ex)
{
    mutex_lock(&watch->lock);
    mark_due(watch, ex);
    mutex_unlock(&watch->lock);
}

void watch_add(struct watch *watch, struct exchange *ex)
{
    list_append(&watch->readers, &ex->wake_link);
    heap_push(&watch->deadlines, &ex->deadline, ex->wake_ms);

    /* Register one waiter for each interest. The request has paid HTTP_INTEREST_BYTES for each. */
    ex->waiters = ex->interests_count == 0 ? NULL : alloc_array(ex->interests_count, sizeof(*ex->waiters));

    mutex_lock(&watch->lock);
    list_init(&ex->due_link);
    for (uint32_t i = 0; i < ex->interests_count; i++) {
        ex->waiters[i].ex = ex;
        add_waiter(watch, &ex->waiters[i], &ex->interests[i]);
    }
    mutex_unlock(&watch->lock);

    /* From here on, every change wakes the reader. But it may have missed one since its last read (at the log index
     * interest->index): new data, or a reload of the access tokens. If so, end the wait at once. */
    bool is_due = access_is_outdated(&ex->req);
    struct node *node = http_node(watch->http);
    for (uint32_t i = 0; i < ex->interests_count && !is_due; i++) {
        const struct request_interest *interest = &ex->interests[i];

        /* Make sure that this node hears of changes in the slot until the wait ends. If it has no readable copy of the
         * slot, it asks another node to report them. */
        node_subscribe(node, interest->slot, ex->wake_ms);

        is_due = node_has_changed(node, interest->slot, interest->channel, interest->index);
    }
    if (is_due)
        watch_mark_due(watch, ex);
}

/* Ends the wait of the reader `ex`: removes the reader from its topics, from the lists of the watch and from the heap
 * of deadlines. Then calls on_due, which lets the request continue. */
static void end_wait(struct watch *watch, struct exchange *ex, void (*on_due)(struct exchange *ex))
{
    mutex_lock(&watch->lock);
    list_remove(&ex->due_link);
    for (uint32_t i = 0; i < ex->interests_count; i++)
        remove_waiter(watch, &ex->waiters[i]);
    mutex_unlock(&watch->lock);

    free(ex->waiters);
    ex->waiters = NULL;

    list_remove(&ex->wake_link);
    heap_remove(&watch->deadlines, &ex->deadline);
    on_due(ex);
}

/* Returns the first reader in `due`, or NULL. If there is none, clears has_due, so that watch_notify wakes the loop
 * for the next one. */
static struct exchange *first_due(struct watch *watch)
{
    mutex_lock(&watch->lock);
    struct list *first = list_first(&watch->due);
    atomic_store(&watch->has_due, first != NULL);
    mutex_unlock(&watch->lock);
    return first == NULL ? NULL : CONTAINER_OF(first, struct exchange, due_link);
}

/* Returns when watch_end_due_waits next has work to do, or 0 if no reader waits (each reader has a deadline). The time
 * is at least a few milliseconds after the previous check, so that one check handles several readers. */
static uint64_t next_check_ms(struct watch *watch)
{
    const struct heap_node *earliest_deadline = heap_peek(&watch->deadlines);
    if (earliest_deadline == NULL)
        return 0;
    if (atomic_load(&watch->has_due))
        return watch->checked_ms + CHANGES_EVERY_MS;
    return MAX(earliest_deadline->key, watch->checked_ms + DEADLINES_EVERY_MS);
}

uint64_t watch_next_ms(struct watch *watch, uint64_t next_ms)
{
    uint64_t check_ms = next_check_ms(watch);
    if (check_ms == 0)
        return next_ms;
    if (next_ms == 0)
        return check_ms;
    return MIN(check_ms, next_ms);
}

void watch_end_due_waits(struct watch *watch, uint64_t now_ms, void (*on_due)(struct exchange *ex))
{
    unsigned tokens_version = atomic_load(&watch->http->access->version);
    bool is_stopping = http_is_stopping(watch->http);

    /* A shutdown ends all waits. A reload of the access tokens may have revoked a reader's token, so it ends the wait
     * of each reader whose token was checked before the reload. */
    if (is_stopping || tokens_version != watch->tokens_version) {
        watch->tokens_version = tokens_version;
        LIST_EACH (item, &watch->readers) {
            struct exchange *ex = CONTAINER_OF(item, struct exchange, wake_link);
            if (is_stopping || access_is_outdated(&ex->req))
                end_wait(watch, ex, on_due);
        }
    }

    if (watch_is_empty(watch) || now_ms < next_check_ms(watch))
        return;
    watch->checked_ms = now_ms;

    /* End the waits whose time is up, and then those whose data has changed. end_wait removes the reader from the heap
     * and from the list `due`, so both loops advance. */
    struct heap_node *earliest_deadline = heap_peek(&watch->deadlines);
    while (earliest_deadline != NULL && earliest_deadline->key <= now_ms) {
        end_wait(watch, CONTAINER_OF(earliest_deadline, struct exchange, deadline), on_due);
        earliest_deadline = heap_peek(&watch->deadlines);
    }
    for (struct exchange *ex = first_due(watch); ex != NULL; ex = first_due(watch))
        end_wait(watch, ex, on_due);
}
