/* SPDX-License-Identifier: Apache-2.0 */
/* The ids of the dedup rows of a generation, in memory. Nearly all sends are no retries, and each would search all
 * generations in all levels of the store. With these sets it reads nothing.
 *
 * A set has a print of each id, 32 bits of a hash, in a table with linear probing. It exists only if it has all ids of
 * its generation. So it begins with the first row, and a generation from before a start or an install has none.
 *
 * The sets count as a part of the cache of heads. They take at most a quarter of it, because a missing head costs more
 * reads than a missing id. A table that cannot grow becomes a Bloom filter of the same size. The filter takes any number of
 * ids: with ten times those of the table, one send in seven reads the store. */
#include <stdlib.h>

#include "msg/apply/state.h"

enum { PLACES_LEAST = 16, FILTER_PROBES = 3 };

struct dedup_ids {
    uint64_t count, places_count; /* places_count is a power of two */
    bool is_filter;
    uint32_t places[]; /* of a table: prints, 0 is free; of a filter: its bits */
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

/* A bit of the filter. In one of half the size it is the same, without the highest bit of its number. */
static uint64_t bit_of(const struct dedup_ids *ids, uint32_t print, uint64_t probe)
{
    return ((print * UINT64_C(0x9e3779b97f4a7c15) >> 32) + probe * print) & (32 * ids->places_count - 1);
}

static void ids_put(struct dedup_ids *ids, uint32_t print)
{
    ids->count++;
    if (!ids->is_filter)
        *place_of(ids, print) = print;
    for (uint64_t probe = 0; ids->is_filter && probe < FILTER_PROBES; probe++) {
        uint64_t bit = bit_of(ids, print, probe);
        ids->places[bit / 32] |= UINT32_C(1) << bit % 32;
    }
}

static bool ids_lack(struct dedup_ids *ids, uint32_t print)
{
    if (!ids->is_filter)
        return *place_of(ids, print) == 0;
    for (uint64_t probe = 0; probe < FILTER_PROBES; probe++) {
        uint64_t bit = bit_of(ids, print, probe);
        if ((ids->places[bit / 32] >> bit % 32 & 1) == 0)
            return true;
    }
    return false;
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

static struct dedup_ids *ids_new(struct msg *msg, uint64_t places_count, bool is_filter)
{
    uint64_t bytes = bytes_for(places_count);
    struct dedup_ids *ids = alloc_zero(bytes);
    ids->places_count = places_count;
    ids->is_filter = is_filter;
    msg->ids_bytes += bytes;
    atomic_fetch_add(&msg->heads_bytes, bytes);
    return ids;
}

/* Replaces a set. A filter can only become a smaller filter. */
static struct dedup_ids *ids_rebuild(struct msg *msg, struct dedup_ids *old, uint64_t places_count, bool is_filter)
{
    assert(!old->is_filter || (is_filter && places_count < old->places_count));
    struct dedup_ids *ids = ids_new(msg, places_count, is_filter);
    for (uint64_t i = 0; i < (MUTANT(dedup_ids_cut_off) ? MIN(places_count, old->places_count) : old->places_count);
         i++) {
        if (old->is_filter)
            ids->places[i & (places_count - 1)] |= old->places[i];
        else if (old->places[i] != 0)
            ids_put(ids, old->places[i]);
    }
    ids_free(msg, old);
    return ids;
}

static bool has_room(const struct msg *msg, uint64_t bytes)
{
    return msg->ids_bytes + bytes <= msg->heads_max_bytes / 4;
}

/* Whether the newest set of the slot can get this size, for which it needs more_bytes. The largest set gives up half of its
 * memory for that, unless it would become the smaller one. Otherwise the oldest generation would keep all memory. */
static bool make_room(struct msg *msg, struct slot *slot, uint64_t places_count, uint64_t more_bytes)
{
    if (has_room(msg, more_bytes))
        return true;
    struct dedup_ids **largest = NULL;
    for (struct dedup_ids **at = slot->ids; at < slot->ids + slot->state.generations_count; at++)
        if (*at != NULL && (largest == NULL || (*at)->places_count > (*largest)->places_count))
            largest = at;
    if (largest != NULL && (*largest)->places_count / 2 >= places_count)
        *largest = ids_rebuild(msg, *largest, (*largest)->places_count / 2, true);
    return has_room(msg, more_bytes);
}

void dedup_ids_add(struct msg *msg, struct slot *slot, struct hash128 id)
{
    uint32_t newest = slot->state.generations_count - 1;
    struct dedup_ids *ids = slot->ids[newest];
    if (ids == NULL) {
        bool is_first = slot->state.generations[newest].rows == 0 || MUTANT(dedup_ids_in_part);
        if (!is_first || !make_room(msg, slot, PLACES_LEAST, bytes_for(PLACES_LEAST)))
            return;
        ids = ids_new(msg, PLACES_LEAST, false);
    } else if (!ids->is_filter && ids->count >= ids->places_count / 4 * 3) {
        uint64_t places_count = ids->places_count;
        if (make_room(msg, slot, 2 * places_count, places_count * sizeof(uint32_t)))
            ids = ids_rebuild(msg, ids, 2 * places_count, false);
        else
            ids = ids_rebuild(msg, ids, places_count, true);
    }
    slot->ids[newest] = ids;
    ids_put(ids, print_of(msg, id));
}

bool dedup_ids_lack(const struct msg *msg, const struct slot *slot, uint32_t generation, struct hash128 id)
{
    return slot->ids[generation] != NULL && ids_lack(slot->ids[generation], print_of(msg, id));
}

void dedup_ids_drop(struct msg *msg, struct slot *slot, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        ids_free(msg, slot->ids[i]);
    for (uint32_t i = 0; i < MSG_GENERATIONS_MAX; i++)
        slot->ids[i] = i + count < MSG_GENERATIONS_MAX ? slot->ids[i + count] : NULL;
}
