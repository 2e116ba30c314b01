/* SPDX-License-Identifier: Apache-2.0 */
/* An arena is an allocator for objects that are all freed together, such as those of one request. It takes memory from
 * the heap in large blocks (chunks). An allocation advances an offset in the newest chunk. */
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

enum { ARENA_ALIGN = 16, ARENA_CHUNK_MIN = 4096, ARENA_CHUNK_MAX = 256 * 1024 };

void arena_init(struct arena *arena)
{
    *arena = (struct arena){NULL, 0};
}

static void free_chunks(struct arena_chunk *chunk)
{
    while (chunk != NULL) {
        struct arena_chunk *next = chunk->next;
        free(chunk);
        chunk = next;
    }
}

void arena_done(struct arena *arena)
{
    free_chunks(arena->chunks);
    arena_init(arena);
}

void arena_clear(struct arena *arena)
{
    struct arena_chunk *newest = arena->chunks;
    arena->used = 0;
    if (newest == NULL)
        return;

    /* Keep the newest chunk for the next allocations. */
    free_chunks(newest->next);
    newest->next = NULL;
    newest->used = 0;

    /* Free an oversized chunk too, so that one very large request does not keep its memory. */
    if (newest->capacity > ARENA_CHUNK_MAX) {
        free(newest);
        arena->chunks = NULL;
    }
}

/* Adds a chunk of at least `size` bytes. Each chunk is twice as large as the last, up to ARENA_CHUNK_MAX. */
static void add_chunk(struct arena *arena, size_t size)
{
    size_t capacity = ARENA_CHUNK_MIN;
    const struct arena_chunk *newest = arena->chunks;
    if (newest != NULL)
        capacity = newest->capacity < ARENA_CHUNK_MAX ? newest->capacity * 2 : ARENA_CHUNK_MAX;
    if (capacity < size)
        capacity = size;

    struct arena_chunk *chunk = alloc(sizeof(*chunk) + capacity);
    chunk->next = arena->chunks;
    chunk->used = 0;
    chunk->capacity = capacity;
    arena->chunks = chunk;
}

void *arena_alloc(struct arena *arena, size_t size)
{
    assert(size < (size_t)1 << 48); /* far above any real size; keeps the sums below from overflowing */

    /* Round the size up to a multiple of ARENA_ALIGN. An allocation of 0 bytes takes space too, so that each result is
     * a valid pointer of its own. */
    size_t aligned_size = (size + ARENA_ALIGN - 1) & ~(size_t)(ARENA_ALIGN - 1);
    if (aligned_size == 0)
        aligned_size = ARENA_ALIGN;

    if (arena->chunks == NULL || arena->chunks->capacity - arena->chunks->used < aligned_size)
        add_chunk(arena, aligned_size);
    void *ret = arena->chunks->data + arena->chunks->used;
    arena->chunks->used += aligned_size;
    arena->used += aligned_size;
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
    *capacity = *capacity == 0 ? 64 : *capacity * 2;
    void *array = arena_alloc(arena, *capacity * size);
    if (count != 0)
        memcpy(array, old, count * size);
    return array;
}
