/* SPDX-License-Identifier: Apache-2.0 */
/* An arena: allocations that are released together. Not thread-safe. */
#ifndef BASE_ARENA_H
#define BASE_ARENA_H

#include "base/budget.h"
#include "base/bytes.h"

struct arena_chunk;
struct arena {
    struct arena_chunk *chunks; /* owned, newest first */
    size_t used;                /* bytes allocated */
    struct budget *budget;      /* borrowed; is charged for the chunks; NULL: none */
};

void arena_init(struct arena *arena);
void arena_done(struct arena *arena);                /* the arena is empty and usable again, with the same budget */
void arena_clear(struct arena *arena);               /* releases all allocations, keeps at most one chunk */
void *arena_alloc(struct arena *arena, size_t size); /* aligned to 16; not zeroed */
/* Returns whether the budget allows an allocation of this size. */
MUST_USE bool arena_reserve(struct arena *arena, size_t size);
void *arena_zero(struct arena *arena, size_t size);
struct bytes arena_copy(struct arena *arena, struct bytes bytes);
char *arena_string(struct arena *arena, struct bytes bytes); /* copy with a NUL */
/* Replaces the array `old`, which has `count` items of `size` bytes, by a copy with twice the capacity, or with a
 * capacity of 4 at first. Updates *capacity, and returns the copy. The old array stays in the arena. */
void *arena_grow(struct arena *arena, void *old, uint32_t count, uint32_t *capacity, size_t size);

#endif
