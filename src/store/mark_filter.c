/* SPDX-License-Identifier: Apache-2.0 */
/* A Bloom filter of the hashes of marks, with three bits in one word (store_may_have_mark). A hash is added before its
 * row is written, and is never removed. So the filter has all marks of every snapshot. */
#include "store/internal.h"
#include "store/marks.h"

static uint64_t filter_bits_of(uint64_t hash)
{
    return 1ull << (hash >> 32 & 63) | 1ull << (hash >> 40 & 63) | 1ull << (hash >> 48 & 63);
}

void store_filter_mark(struct store *store, uint64_t hash)
{
    atomic_fetch_or(&store->mark_filter[hash % MARK_FILTER_WORDS], filter_bits_of(hash));
}

void store_note_put(struct store *store, enum store_family family, struct bytes key)
{
    struct hash128 id;
    if (family == STORE_USERS && key_mark_parse(key, &id))
        store_filter_mark(store, id.high);
}

bool store_may_have_mark(const struct store *store, uint64_t hash)
{
    uint64_t bits = filter_bits_of(hash);
    return !atomic_load(&store->has_mark_filter) ||
           (atomic_load(&store->mark_filter[hash % MARK_FILTER_WORDS]) & bits) == bits;
}
