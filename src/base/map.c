/* SPDX-License-Identifier: Apache-2.0 */
/* A hash map from byte strings to pointers.
 *
 * The keys and values are in an array of entries. A separate hash table, with linear probing, finds the entry of a key.
 * Each bucket holds TABLE_EMPTY, TABLE_REMOVED, or the index of an entry plus 1. A removed entry keeps its space in the
 * array and in the table until map_put rebuilds both. Keys of up to 16 bytes are stored in the entry; longer keys are
 * allocated separately. */
#include "base/map.h"

#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/check.h"
#include "base/hash.h"

enum { INLINE_KEY_MAX_BYTES = 16, TABLE_SIZE_MIN = 16 };
static const uint32_t TABLE_EMPTY = 0, TABLE_REMOVED = UINT32_MAX;
static const uint64_t MAP_HASH_KEY = 0x6c657468656d6170ull;

struct map_entry {
    union {
        uint8_t inline_bytes[INLINE_KEY_MAX_BYTES];
        uint8_t *allocated; /* owned, when key_len > INLINE_KEY_MAX_BYTES */
    } key;
    uint32_t key_len;
    uint32_t hash;
    void *value; /* borrowed; NULL: removed */
};

struct map {
    struct map_entry *entries;     /* owned */
    size_t entries_used, capacity; /* with removed entries; capacity is 3/4 of the table */
    size_t live_count;             /* without removed entries */
    uint32_t *table;               /* owned: TABLE_EMPTY, TABLE_REMOVED or entry number + 1 */
    size_t mask;                   /* size of the table - 1; the size is a power of two */
};

struct map *map_new(void)
{
    return alloc_zero(sizeof(struct map));
}

static struct bytes entry_key(const struct map_entry *entry)
{
    bool is_inline = entry->key_len <= INLINE_KEY_MAX_BYTES;
    return bytes_of(is_inline ? entry->key.inline_bytes : entry->key.allocated, entry->key_len);
}

/* Frees the entry's key, and marks the entry as removed: its value becomes NULL. */
static void entry_done(struct map_entry *entry)
{
    if (entry->key_len > INLINE_KEY_MAX_BYTES)
        free(entry->key.allocated);
    *entry = (struct map_entry){.value = NULL};
}

void map_free(struct map *map, void (*free_value)(void *value))
{
    if (map == NULL)
        return;

    for (size_t i = 0; i < map->entries_used; i++) {
        void *value = map->entries[i].value; /* NULL for a removed entry */
        entry_done(&map->entries[i]);
        if (value != NULL && free_value != NULL)
            free_value(value);
    }

    free(map->entries);
    free(map->table);
    free(map);
}

size_t map_count(const struct map *map)
{
    return map->live_count;
}

static uint32_t hash_of(struct bytes key)
{
    return (uint32_t)hash64_of(key, MAP_HASH_KEY);
}

/* Returns the key's bucket, or NULL. */
static uint32_t *find_bucket(const struct map *map, struct bytes key, uint32_t hash)
{
    if (map->live_count == 0)
        return NULL;

    /* A search goes on past removed buckets, because the key may have been stored behind them. */
    for (size_t at = hash & map->mask; map->table[at] != TABLE_EMPTY; at = (at + 1) & map->mask) {
        if (map->table[at] == TABLE_REMOVED)
            continue;
        const struct map_entry *entry = &map->entries[map->table[at] - 1];
        if (entry->hash == hash && bytes_is_equal(entry_key(entry), key))
            return &map->table[at];
    }
    return NULL;
}

/* Enters entry `entry_index` at the first empty bucket from its hash on. The table always has one. */
static void table_add(struct map *map, uint32_t hash, size_t entry_index)
{
    size_t at = hash & map->mask;
    while (map->table[at] != TABLE_EMPTY)
        at = (at + 1) & map->mask;
    map->table[at] = (uint32_t)entry_index + 1;
}

/* Drops removed entries, and resizes the map. map_put calls it when the array of entries is full. */
static void rebuild(struct map *map)
{
    /* The table may become 3/4 full before the next rebuild. To leave room for growth, start at half of that: choose a
     * size at which the present entries and the new one fill at most 3/8 of the table. */
    size_t table_size = TABLE_SIZE_MIN;
    while (table_size / 8 * 3 < map->live_count + 1)
        table_size *= 2;
    assert(table_size <= (size_t)1 << 31); /* entry numbers have 32 bits */

    /* Close the gaps of removed entries. That changes the entry numbers, so the table is built anew. */
    size_t kept_count = 0;
    for (size_t i = 0; i < map->entries_used; i++)
        if (map->entries[i].value != NULL)
            map->entries[kept_count++] = map->entries[i];
    map->entries_used = kept_count;

    map->capacity = table_size / 4 * 3;
    map->entries = alloc_resize(map->entries, map->capacity, sizeof(struct map_entry));

    free(map->table);
    map->table = alloc_array(table_size, sizeof(uint32_t)); /* zeroed: all buckets are TABLE_EMPTY */
    map->mask = table_size - 1;
    for (size_t i = 0; i < map->entries_used; i++)
        table_add(map, map->entries[i].hash, i);
}

void *map_find(const struct map *map, struct bytes key)
{
    const uint32_t *bucket = find_bucket(map, key, hash_of(key));
    return bucket == NULL ? NULL : map->entries[*bucket - 1].value;
}

void *map_put(struct map *map, struct bytes key, void *value)
{
    assert(value != NULL);
    assert(key.len < UINT32_MAX);

    uint32_t hash = hash_of(key);
    const uint32_t *bucket = find_bucket(map, key, hash);
    if (bucket != NULL) {
        void *old_value = map->entries[*bucket - 1].value;
        map->entries[*bucket - 1].value = value;
        return old_value;
    }

    if (map->entries_used == map->capacity)
        rebuild(map);

    struct map_entry *entry = &map->entries[map->entries_used];
    *entry = (struct map_entry){.key_len = (uint32_t)key.len, .hash = hash, .value = value};
    if (key.len > INLINE_KEY_MAX_BYTES)
        entry->key.allocated = alloc_copy(key.data, key.len);
    else if (key.len > 0)
        memcpy(entry->key.inline_bytes, key.data, key.len);

    table_add(map, hash, map->entries_used);
    map->entries_used++;
    map->live_count++;
    return NULL;
}

void *map_remove(struct map *map, struct bytes key)
{
    uint32_t *bucket = find_bucket(map, key, hash_of(key));
    if (bucket == NULL)
        return NULL;

    struct map_entry *entry = &map->entries[*bucket - 1];
    void *ret = entry->value;
    entry_done(entry);
    *bucket = TABLE_REMOVED;
    map->live_count--;
    return ret;
}

static struct bytes key_of_u64(const uint64_t *key)
{
    return bytes_of(key, sizeof(*key));
}

void *map_find_u64(const struct map *map, uint64_t key)
{
    return map_find(map, key_of_u64(&key));
}

void *map_put_u64(struct map *map, uint64_t key, void *value)
{
    return map_put(map, key_of_u64(&key), value);
}

void *map_remove_u64(struct map *map, uint64_t key)
{
    return map_remove(map, key_of_u64(&key));
}
