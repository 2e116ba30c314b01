/* SPDX-License-Identifier: Apache-2.0 */
/* A hash map from a byte string or uint64 to a pointer. The map copies keys and borrows values.
 * Not thread-safe. */
#ifndef BASE_MAP_H
#define BASE_MAP_H

#include "base/bytes.h"

struct map;

struct map *map_new(void);
/* Frees the map. If free_value is not NULL, it is called for each value. map may be NULL. */
void map_free(struct map *map, void (*free_value)(void *value));
size_t map_count(const struct map *map);
void *map_find(const struct map *map, struct bytes key); /* NULL if absent */
/* Stores value, which must not be NULL, and returns the previous value, or NULL. */
void *map_put(struct map *map, struct bytes key, void *value);
void *map_remove(struct map *map, struct bytes key); /* the removed value, or NULL */
/* The same three functions, with the eight bytes of a number as the key. */
void *map_find_u64(const struct map *map, uint64_t key);
void *map_put_u64(struct map *map, uint64_t key, void *value);
void *map_remove_u64(struct map *map, uint64_t key);

#endif
