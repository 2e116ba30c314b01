/* SPDX-License-Identifier: Apache-2.0 */
/* An arena takes memory from the heap in large blocks (chunks). An allocation advances an offset in the newest
 * chunk. */
#include "base/arena.h"

#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/check.h"

struct arena_chunk {
    struct arena_chunk *next; /* the next older chunk */
    size_t used, capacity;
    _Alignas(16) uint8_t data[];
};

enum {
    ARENA_ALIGN = 16,
    ARENA_CHUNK_MIN = 4096,
    ARENA_CHUNK_MAX = 256 * 1024,
    /* A larger allocation that does not fit into the newest chunk gets a chunk of its own. So little space is wasted at
     * the ends of chunks. */
    ARENA_SHARED_MAX = ARENA_CHUNK_MAX / 16
};

void arena_init(struct arena *arena)
{
    *arena = (struct arena){0};
}

static void free_chunks(struct arena *arena, struct arena_chunk *chunk)
{
    while (chunk != NULL) {
        struct arena_chunk *next = chunk->next;
        budget_refund(arena->budget, chunk->capacity);
        free(chunk);
        chunk = next;
    }
}

void arena_done(struct arena *arena)
{
    free_chunks(arena, arena->chunks);
    *arena = (struct arena){.budget = arena->budget};
}

void arena_clear(struct arena *arena)
{
    struct arena_chunk *newest = arena->chunks;

    /* One very large allocation must not keep its memory. */
    if (newest == NULL || newest->capacity > ARENA_CHUNK_MAX) {
        arena_done(arena);
        return;
    }

    /* Keep the newest chunk for the next allocations. */
    free_chunks(arena, newest->next);
    newest->next = NULL;
    newest->used = arena->used = 0;
}

/* Rounds a size up to a multiple of ARENA_ALIGN. An allocation of 0 bytes takes space too, so that each result is a
 * valid pointer of its own. */
static size_t aligned(size_t size)
{
    assert(size < (size_t)1 << 48); /* far above any real size; keeps sums from overflowing */
    return size == 0 ? ARENA_ALIGN : (size + ARENA_ALIGN - 1) & ~(size_t)(ARENA_ALIGN - 1);
}

static bool fits_newest_chunk(const struct arena *arena, size_t size)
{
    return arena->chunks != NULL && arena->chunks->capacity - arena->chunks->used >= size;
}

/* Returns the capacity of a new chunk for `size` bytes. Each shared chunk is twice as large as the last, up to
 * ARENA_CHUNK_MAX. */
static size_t next_capacity(const struct arena *arena, size_t size)
{
    if (size > ARENA_SHARED_MAX)
        return size;
    size_t doubled = arena->chunks == NULL ? ARENA_CHUNK_MIN : 2 * arena->chunks->capacity;
    return MAX(size, MIN(doubled, (size_t)ARENA_CHUNK_MAX));
}

static struct arena_chunk *add_chunk(struct arena *arena, size_t size)
{
    size_t capacity = next_capacity(arena, size);
    budget_charge(arena->budget, capacity);
    struct arena_chunk *chunk = alloc(sizeof(*chunk) + capacity);

    /* A chunk for one allocation goes behind the newest, whose free space thus stays in use. */
    bool goes_behind = size > ARENA_SHARED_MAX && arena->chunks != NULL;
    struct arena_chunk **link = goes_behind ? &arena->chunks->next : &arena->chunks;
    *chunk = (struct arena_chunk){.next = *link, .capacity = capacity};
    *link = chunk;
    return chunk;
}

bool arena_reserve(struct arena *arena, size_t size)
{
    if (fits_newest_chunk(arena, size))
        return !budget_has_refused(arena->budget);
    return budget_reserve(arena->budget, next_capacity(arena, aligned(size)));
}

void *arena_alloc(struct arena *arena, size_t size)
{
    size = aligned(size);
    struct arena_chunk *chunk = fits_newest_chunk(arena, size) ? arena->chunks : add_chunk(arena, size);
    void *ret = chunk->data + chunk->used;
    chunk->used += size;
    arena->used += size;
    return ret;
}

void *arena_zero(struct arena *arena, size_t size)
{
    return memset(arena_alloc(arena, size), 0, size);
}

struct bytes arena_copy(struct arena *arena, struct bytes bytes)
{
    uint8_t *ret = arena_alloc(arena, bytes.len);
    if (bytes.len > 0)
        memcpy(ret, bytes.data, bytes.len);
    return bytes_of(ret, bytes.len);
}

char *arena_string(struct arena *arena, struct bytes bytes)
{
    char *ret = arena_alloc(arena, bytes.len + 1);
    if (bytes.len > 0)
        memcpy(ret, bytes.data, bytes.len);
    ret[bytes.len] = '\0';
    return ret;
}

void *arena_grow(struct arena *arena, void *old, uint32_t count, uint32_t *capacity, size_t size)
{
    *capacity = *capacity == 0 ? 4 : *capacity * 2;
    void *array = arena_alloc(arena, *capacity * size);
    if (count != 0)
        memcpy(array, old, count * size);
    return array;
}
