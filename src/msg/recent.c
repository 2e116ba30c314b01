/* SPDX-License-Identifier: Apache-2.0 */
/* The latest changes of each slot.
 *
 * Each slot has a ring buffer, in which a new change replaces the oldest. The changes are also linked in chains by the
 * hash of their channel, so that recent_forget finds a channel's changes without reading the whole ring. */
#include "msg/recent.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/check.h"

enum { RING_MIN = 4 };

struct change_ring {
    pthread_mutex_t lock;
    struct recent_change *changes; /* owned, including their channel ids; NULL: none was added yet */
    uint64_t *chain_heads;         /* owned; for each hash chain, the number of its newest change, plus 1; 0: empty */
    uint64_t first, end;  /* the ring holds the changes numbered first to end - 1; change n is at n % capacity */
    uint64_t after_index; /* the ring has all changes of the entries in (after_index, through_index] */
    atomic_uint_fast64_t through_index;
};

struct recent {
    uint32_t slot_count, ring_capacity; /* ring_capacity: the number of changes in one ring */
    struct change_ring rings[];
};

static struct change_ring *lock_ring(struct recent *recent, uint32_t slot)
{
    assert(slot < recent->slot_count);
    int error = pthread_mutex_lock(&recent->rings[slot].lock);
    assert(error == 0);
    return &recent->rings[slot];
}

static void unlock_ring(struct change_ring *ring)
{
    int error = pthread_mutex_unlock(&ring->lock);
    assert(error == 0);
}

/* Changes are numbered in the order in which they were added. */
static struct recent_change *change_at(const struct recent *recent, const struct change_ring *ring, uint64_t n)
{
    return &ring->changes[n % recent->ring_capacity];
}

static void erase_channel_id(struct recent_change *change)
{
    free((void *)change->channel.id.data);
    change->channel.id = BYTES_NONE;
}

/* Removes the oldest change, and records that the ring no longer reaches back to its entry. */
static void remove_oldest(struct recent *recent, struct change_ring *ring)
{
    struct recent_change *oldest = change_at(recent, ring, ring->first++);

    /* Other changes of the same entry may remain, but the ring is now complete only for later entries. */
    ring->after_index = oldest->index;
    erase_channel_id(oldest);
}

struct recent *recent_new(uint32_t slot_count, uint32_t capacity)
{
    struct recent *recent = alloc_zero(sizeof(*recent) + slot_count * sizeof(struct change_ring));
    recent->slot_count = slot_count;
    recent->ring_capacity = MAX(capacity / slot_count, RING_MIN);

    for (uint32_t i = 0; i < slot_count; i++) {
        int error = pthread_mutex_init(&recent->rings[i].lock, NULL);
        assert(error == 0);
    }
    return recent;
}

void recent_free(struct recent *recent)
{
    for (uint32_t i = 0; i < recent->slot_count; i++) {
        recent_reset(recent, i, /* applied_index */ 0); /* frees the channel ids of the changes */
        free(recent->rings[i].changes);
        free(recent->rings[i].chain_heads);
        pthread_mutex_destroy(&recent->rings[i].lock);
    }
    free(recent);
}

void recent_reset(struct recent *recent, uint32_t slot, uint64_t applied_index)
{
    struct change_ring *ring = lock_ring(recent, slot);
    while (ring->first < ring->end)
        remove_oldest(recent, ring);

    ring->after_index = applied_index;
    atomic_store(&ring->through_index, applied_index);
    unlock_ring(ring);
}

/* Adds a change with a copy of its channel id. The caller holds the ring's lock. */
static void add_change(struct recent *recent, struct change_ring *ring, struct recent_change change)
{
    if (ring->changes == NULL) {
        ring->changes = alloc_array(recent->ring_capacity, sizeof(*ring->changes));
        ring->chain_heads = alloc_array(recent->ring_capacity, sizeof(*ring->chain_heads));
    }

    if (ring->end - ring->first == recent->ring_capacity)
        remove_oldest(recent, ring);

    change.hash = channel_hash(change.channel);
    change.channel.id.data = alloc_copy(change.channel.id.data, change.channel.id.len);

    /* The change becomes the first of its hash chain. */
    uint64_t *chain = &ring->chain_heads[change.hash % recent->ring_capacity];
    change.previous = *chain;
    *change_at(recent, ring, ring->end++) = change;
    *chain = ring->end; /* the new change has the number end - 1 */
}

/* Whether a message is the next one of the run in `change`, both in its entry and in its channel. */
static bool continues_run(const struct recent_change *change, uint64_t index, uint16_t position, struct channel channel,
                          uint64_t seq)
{
    bool is_next_in_entry = change->index == index && change->position + change->count == position;
    return is_next_in_entry && change->seq + change->count == seq && channel_is_equal(change->channel, channel);
}

void recent_add_message(struct recent *recent, uint64_t message_id, struct channel channel, uint64_t seq)
{
    uint64_t index = message_id_log_index(message_id);
    uint16_t position = (uint16_t)(message_id % ENTRY_MESSAGES_MAX);
    struct change_ring *ring = lock_ring(recent, message_id_slot(message_id));

    struct recent_change *last = ring->first < ring->end ? change_at(recent, ring, ring->end - 1) : NULL;
    if (last != NULL && continues_run(last, index, position, channel, seq))
        last->count++;
    else
        add_change(
            recent, ring,
            (struct recent_change){.index = index, .channel = channel, .seq = seq, .position = position, .count = 1});
    unlock_ring(ring);
}

void recent_add_delete(struct recent *recent, uint32_t slot, uint64_t index, struct channel channel)
{
    struct change_ring *ring = lock_ring(recent, slot);
    add_change(recent, ring, (struct recent_change){.index = index, .channel = channel});
    unlock_ring(ring);
}

void recent_add_growth(struct recent *recent, uint32_t slot, uint64_t index, struct channel channel, uint64_t seq,
                       bool closes)
{
    struct change_ring *ring = lock_ring(recent, slot);
    add_change(recent, ring, (struct recent_change){.index = index, .channel = channel, .seq = seq, .closes = closes});
    unlock_ring(ring);
}

void recent_forget(struct recent *recent, uint32_t slot, uint64_t index, struct channel channel)
{
    uint64_t hash = channel_hash(channel);
    struct change_ring *ring = lock_ring(recent, slot);

    /* Record the removal of the channel as a change. The loop below erases the name from this change too. */
    add_change(recent, ring, (struct recent_change){.index = index, .channel = channel});

    /* Walk the channel's hash chain, from the change just added to the oldest. The walk also stops at a change that has
     * left the ring. */
    for (uint64_t link = ring->end; link > ring->first;) {
        struct recent_change *change = change_at(recent, ring, link - 1);
        if (change->hash == hash && channel_is_equal(change->channel, channel))
            erase_channel_id(change);
        link = change->previous;
    }
    unlock_ring(ring);
}

void recent_end_entry(struct recent *recent, uint32_t slot, uint64_t index)
{
    atomic_store_explicit(&recent->rings[slot].through_index, index, memory_order_release);
}

/* Returns the number of the first change whose log index is above `index`, or ring->end if there is none. */
static uint64_t find_first_above(const struct recent *recent, const struct change_ring *ring, uint64_t index)
{
    uint64_t low = ring->first, high = ring->end;
    while (low < high) {
        uint64_t middle = low + (high - low) / 2;
        if (change_at(recent, ring, middle)->index > index)
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

bool recent_visit(struct recent *recent, uint32_t slot, uint64_t after_index, uint64_t through_index,
                  recent_visitor *visit, void *arg)
{
    if (after_index >= through_index)
        return true;

    struct change_ring *ring = lock_ring(recent, slot);
    bool has_all_changes = ring->after_index <= after_index && through_index <= atomic_load(&ring->through_index);
    for (uint64_t n = find_first_above(recent, ring, after_index); has_all_changes && n < ring->end; n++) {
        const struct recent_change *change = change_at(recent, ring, n);
        if (change->index > through_index || !visit(arg, change))
            break;
    }
    unlock_ring(ring);

    return has_all_changes;
}
