/* SPDX-License-Identifier: Apache-2.0 */
/* The ids of the dedup rows of a generation, in memory. Nearly all sends are no retries, and each would search all
 * generations in all levels of the store. With these sets it reads nothing.
 *
 * A set has 32 bits of a hash of each id, in a table with linear probing. It exists only if it has all ids of its
 * generation. So it begins with the first row, and a generation from before a start or an install has none. A set that
 * cannot grow is dropped. The sets count as a part of the cache of heads, and take at most half of it. */
#include <stdlib.h>

#include "msg/apply/state.h"

enum { PLACES_LEAST = 16 };

struct dedup_ids {
    uint64_t count, places_count; /* places_count is a power of two */
    uint32_t places[];            /* 0: free */
};

/* The key is secret, so that a client cannot choose ids that share a place. */
static uint32_t print_of(const struct msg *msg, struct hash128 id)
{
    return (uint32_t)hash64_of(bytes_of(&id, sizeof(id)), msg->ids_key) | 1;
}

/* The place that has the print, or else the free one for it. */
static uint32_t *place_of(struct dedup_ids *ids, uint32_t print)
{
    uint64_t mask = ids->places_count - 1, at = print >> 1 & mask;
    while (ids->places[at] != 0 && ids->places[at] != print)
        at = (at + 1) & mask;
    return &ids->places[at];
}

static uint64_t bytes_for(uint64_t places_count)
{
    return sizeof(struct dedup_ids) + places_count * sizeof(uint32_t);
}

static void ids_free(struct msg *msg, struct dedup_ids *ids)
{
    if (ids == NULL)
        return;
    msg->ids_bytes -= bytes_for(ids->places_count);
    atomic_fetch_sub(&msg->heads_bytes, bytes_for(ids->places_count));
    free(ids);
}

/* NULL: there is no memory for it. */
static struct dedup_ids *ids_new(struct msg *msg, uint64_t places_count)
{
    uint64_t bytes = bytes_for(places_count);
    if (msg->ids_bytes + bytes > msg->heads_max_bytes / 2)
        return NULL;
    struct dedup_ids *ids = alloc_zero(bytes);
    ids->places_count = places_count;
    msg->ids_bytes += bytes;
    atomic_fetch_add(&msg->heads_bytes, bytes);
    return ids;
}

static struct dedup_ids *ids_grow(struct msg *msg, struct dedup_ids *old)
{
    struct dedup_ids *ids = ids_new(msg, 2 * old->places_count);
    if (ids != NULL) {
        ids->count = old->count;
        for (uint64_t i = 0; i < old->places_count; i++)
            if (old->places[i] != 0)
                *place_of(ids, old->places[i]) = old->places[i];
    }
    ids_free(msg, old);
    return ids;
}

void dedup_ids_add(struct msg *msg, struct slot *slot, struct hash128 id)
{
    uint32_t newest = slot->state.generations_count - 1, print = print_of(msg, id);
    struct dedup_ids *ids = slot->ids[newest];
    if (ids == NULL && (slot->state.generations[newest].rows == 0 || MUTANT(dedup_ids_in_part)))
        ids = ids_new(msg, PLACES_LEAST);
    else if (ids != NULL && ids->count >= ids->places_count / 4 * 3)
        ids = ids_grow(msg, ids);
    slot->ids[newest] = ids;
    if (ids != NULL) {
        *place_of(ids, print) = print;
        ids->count++;
    }
}

bool dedup_ids_lack(const struct msg *msg, const struct slot *slot, uint32_t generation, struct hash128 id)
{
    return slot->ids[generation] != NULL && *place_of(slot->ids[generation], print_of(msg, id)) == 0;
}

void dedup_ids_drop(struct msg *msg, struct slot *slot, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        ids_free(msg, slot->ids[i]);
    for (uint32_t i = 0; i < MSG_GENERATIONS_MAX; i++)
        slot->ids[i] = i + count < MSG_GENERATIONS_MAX ? slot->ids[i + count] : NULL;
}
