/* SPDX-License-Identifier: Apache-2.0 */
/* Saves disk reads in the check whether a sent message is a retry. That check searches the store for a dedup row
 * with the message's id, and rarely finds one. So this file keeps the ids of the dedup rows in memory, in one set
 * for each generation. If an id is not in the set, the generation need not be searched.
 *
 * A set is a hash table of 32-bit fingerprints with linear probing. It is only useful if it has all ids of its
 * generation, so it is created with the generation's first row. A generation from before a restart or an install has no
 * set.
 *
 * The sets share their memory with the cache of channel heads (head.c). They take at most a quarter, because a
 * missing head costs more reads than a missing id. A table that cannot grow becomes a Bloom filter of the same size,
 * which holds any number of ids: with ten times as many ids as the table could hold, one send in seven reads the
 * store. */
#include <stdlib.h>

#include "msg/apply/state.h"

enum { CELLS_MIN = 16, CELL_BITS = 32, FILTER_PROBES = 3 };
#define HASH_MULTIPLIER UINT64_C(0x9e3779b97f4a7c15) /* 2^64 divided by the golden ratio */

struct dedup_ids {
    uint64_t count, cells_count; /* cells_count is a power of two */
    bool is_filter;
    uint32_t cells[]; /* a table: fingerprints, 0 is free. A Bloom filter: its bits */
};

/* Returns a fingerprint that is not 0. The hash key is secret, so that a client cannot choose ids that collide. */
static uint32_t fingerprint_of(const struct msg *msg, struct hash128 id)
{
    return (uint32_t)hash64_of(bytes_of(&id, sizeof(id)), msg->ids_key) | 1;
}

/* Returns the cell that holds the fingerprint, or else the free cell where it belongs. */
static uint32_t *cell_of(struct dedup_ids *ids, uint32_t fingerprint)
{
    uint64_t mask = ids->cells_count - 1;
    uint64_t at = (fingerprint >> 1) & mask; /* the lowest bit is always 1 */
    while (ids->cells[at] != 0 && ids->cells[at] != fingerprint)
        at = (at + 1) & mask;
    return &ids->cells[at];
}

/* Returns which bit of the Bloom filter the given probe tests for this fingerprint. This is double hashing: the
 * probes start at a hash of the fingerprint, and advance by the fingerprint, modulo the number of bits. */
static uint64_t bit_of(const struct dedup_ids *ids, uint32_t fingerprint, uint64_t probe)
{
    uint64_t first = (fingerprint * HASH_MULTIPLIER) >> 32;
    return (first + probe * fingerprint) & (CELL_BITS * ids->cells_count - 1);
}

/* Adds a fingerprint to a set. A table must have a free cell. */
static void ids_put(struct dedup_ids *ids, uint32_t fingerprint)
{
    ids->count++;
    if (!ids->is_filter) {
        *cell_of(ids, fingerprint) = fingerprint;
        return;
    }

    for (uint64_t probe = 0; probe < FILTER_PROBES; probe++) {
        uint64_t bit = bit_of(ids, fingerprint, probe);
        ids->cells[bit / CELL_BITS] |= UINT32_C(1) << (bit % CELL_BITS);
    }
}

static bool ids_lack(struct dedup_ids *ids, uint32_t fingerprint)
{
    if (!ids->is_filter)
        return *cell_of(ids, fingerprint) == 0;

    for (uint64_t probe = 0; probe < FILTER_PROBES; probe++) {
        uint64_t bit = bit_of(ids, fingerprint, probe);
        if ((ids->cells[bit / CELL_BITS] >> bit % CELL_BITS & 1) == 0)
            return true;
    }
    return false;
}

/* Whether `ids` has every fingerprint of `old`. Only assertions use it. */
static bool ids_has_all(struct dedup_ids *ids, const struct dedup_ids *old)
{
    for (uint64_t i = 0; i < old->cells_count; i++) {
        uint32_t cell = old->cells[i];
        if (old->is_filter) {
            /* `ids` is a smaller filter, in which the cell numbers wrap around. It must have each bit of this cell. */
            uint32_t lost_bits = cell & ~ids->cells[i % ids->cells_count];
            if (lost_bits != 0)
                return false;
        } else if (cell != 0 && ids_lack(ids, cell)) { /* a used cell of a table is one fingerprint */
            return false;
        }
    }
    return true;
}

static uint64_t size_of_set(uint64_t cells_count)
{
    return sizeof(struct dedup_ids) + cells_count * sizeof(uint32_t);
}

/* Frees a set, and takes its memory out of the totals. NULL is allowed. */
static void ids_free(struct msg *msg, struct dedup_ids *ids)
{
    if (ids == NULL)
        return;
    msg->ids_bytes -= size_of_set(ids->cells_count);
    atomic_fetch_sub(&msg->heads_bytes, size_of_set(ids->cells_count));
    free(ids);
}

/* Allocates an empty set. Its memory also counts in msg->heads_bytes, so that fewer heads are cached in return. */
static struct dedup_ids *ids_new(struct msg *msg, uint64_t cells_count, bool is_filter)
{
    assert((cells_count & (cells_count - 1)) == 0); /* a power of two */
    uint64_t bytes = size_of_set(cells_count);
    struct dedup_ids *ids = alloc_zero(bytes);
    ids->cells_count = cells_count;
    ids->is_filter = is_filter;

    msg->ids_bytes += bytes;
    atomic_fetch_add(&msg->heads_bytes, bytes);
    return ids;
}

/* Copies a set into a new one of the given size and kind, and frees the old one.
 *
 * The fingerprints of a table are inserted again. A filter no longer has them, so it can only be folded into a smaller
 * filter: from 32 cells to 16, the cells 3 and 19 are ORed into cell 3. Lookups still find their bits, because they
 * take bit numbers modulo the filter's size. */
static struct dedup_ids *ids_rebuild(struct msg *msg, struct dedup_ids *old, uint64_t cells_count, bool is_filter)
{
    assert(!old->is_filter || is_filter);
    assert(!old->is_filter || cells_count < old->cells_count);

    struct dedup_ids *ids = ids_new(msg, cells_count, is_filter);
    for (uint64_t i = 0; i < old->cells_count; i++)
        if (old->is_filter)
            ids->cells[i & (cells_count - 1)] |= old->cells[i];
        else if (old->cells[i] != 0)
            ids_put(ids, old->cells[i]);

    assert_in_tests(ids_has_all(ids, old));
    ids_free(msg, old);
    return ids;
}

/* Whether the sets may take `bytes` more, and still stay within a quarter of the memory for heads. */
static bool has_memory(const struct msg *msg, uint64_t bytes)
{
    return msg->ids_bytes + bytes <= msg->heads_max_bytes / 4;
}

/* The slot's newest set needs more_bytes to grow to grown_cells cells. Returns whether that memory is available. If it
 * is short, first tries to shrink another set, so that old generations cannot keep all memory. */
static bool try_make_room(struct msg *msg, struct slot *slot, uint64_t grown_cells, uint64_t more_bytes)
{
    if (has_memory(msg, more_bytes))
        return true;

    struct dedup_ids **largest = NULL;
    for (struct dedup_ids **at = slot->ids; at < slot->ids + slot->state.generations_count; at++) {
        if (*at == NULL)
            continue;
        if (largest == NULL || (*at)->cells_count > (*largest)->cells_count)
            largest = at;
    }

    /* Turn the largest set into a Bloom filter of half its size, unless that leaves it smaller than the growing set. */
    if (largest != NULL && (*largest)->cells_count / 2 >= grown_cells)
        *largest = ids_rebuild(msg, *largest, (*largest)->cells_count / 2, /* is_filter */ true);
    return has_memory(msg, more_bytes);
}

void dedup_ids_add(struct msg *msg, struct slot *slot, struct hash128 id)
{
    uint32_t newest = slot->state.generations_count - 1;
    struct dedup_ids *ids = slot->ids[newest];
    if (ids == NULL) {
        /* Create the set only with the generation's first row. A set that is created later would lack the earlier ids,
         * so retries of those sends would be stored as new messages. Having no set is safe: lookups then read the
         * store. */
        bool is_first = slot->state.generations[newest].rows == 0;
        if (!is_first || !try_make_room(msg, slot, CELLS_MIN, size_of_set(CELLS_MIN)))
            return;
        ids = ids_new(msg, CELLS_MIN, /* is_filter */ false);
    } else if (!ids->is_filter && ids->count >= ids->cells_count / 4 * 3) {
        /* The table is three quarters full. Double it or, without the memory for that, turn it into a filter. */
        uint64_t cells_count = ids->cells_count;
        if (try_make_room(msg, slot, 2 * cells_count, /* more_bytes */ cells_count * sizeof(uint32_t)))
            ids = ids_rebuild(msg, ids, 2 * cells_count, /* is_filter */ false);
        else
            ids = ids_rebuild(msg, ids, cells_count, /* is_filter */ true);
    }

    slot->ids[newest] = ids;
    ids_put(ids, fingerprint_of(msg, id));
}

bool dedup_ids_lack(const struct msg *msg, const struct slot *slot, uint32_t generation, struct hash128 id)
{
    assert(generation < slot->state.generations_count);
    return slot->ids[generation] != NULL && ids_lack(slot->ids[generation], fingerprint_of(msg, id));
}

void dedup_ids_drop(struct msg *msg, struct slot *slot, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        ids_free(msg, slot->ids[i]);

    /* The other sets move down with their generations. */
    for (uint32_t i = 0; i < MSG_GENERATIONS_MAX; i++)
        slot->ids[i] = i + count < MSG_GENERATIONS_MAX ? slot->ids[i + count] : NULL;
}
