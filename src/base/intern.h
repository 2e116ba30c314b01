/* SPDX-License-Identifier: Apache-2.0 */
/* A pool that keeps one copy of equal byte strings. It is for values that every slot has, which would otherwise take
 * their memory once for each slot. Not thread-safe. */
#ifndef BASE_INTERN_H
#define BASE_INTERN_H

#include "base/arena.h"

/* Zeroed: empty. An empty pool owns no memory. */
struct intern_pool {
    struct map *by_bytes; /* owned, with its values; NULL: empty */
    uint64_t bytes;       /* the total length of the strings. They take twice that, because the map has copies */
};

struct interned {
    struct bytes bytes; /* follows this struct in the same allocation */
    uint32_t references;
    /* For the holders of references: data that is derived from the bytes, such as their decoded form, and memory for
     * it. At first, `derived` is NULL and the arena is empty. */
    void *derived;
    struct arena arena;
};

/* Returns the pool's copy of `bytes`, which is made if there is none yet. The caller releases it with intern_drop. */
struct interned *intern_add(struct intern_pool *pool, struct bytes bytes);
/* Drops a reference. The last one frees the copy and its arena. interned may be NULL. */
void intern_drop(struct intern_pool *pool, struct interned *interned);

#endif
