/* SPDX-License-Identifier: Apache-2.0 */
/* A pool that keeps one copy of equal byte strings, with a reference count for each copy. */
#include "base/intern.h"

#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/check.h"
#include "base/map.h"

struct interned *intern_add(struct intern_pool *pool, struct bytes bytes)
{
    if (pool->by_bytes == NULL)
        pool->by_bytes = map_new();

    struct interned *interned = map_find(pool->by_bytes, bytes);
    if (interned == NULL) {
        interned = alloc(sizeof(*interned) + bytes.len);

        *interned = (struct interned){.bytes = bytes_of(interned + 1, bytes.len)};
        arena_init(&interned->arena);
        if (bytes.len > 0)
            memcpy(interned + 1, bytes.data, bytes.len);

        map_put(pool->by_bytes, bytes, interned);
        pool->bytes += bytes.len;
    }

    interned->references++;
    return interned;
}

void intern_drop(struct intern_pool *pool, struct interned *interned)
{
    if (interned == NULL || --interned->references > 0)
        return;

    const struct interned *removed = map_remove(pool->by_bytes, interned->bytes);
    assert(removed == interned);
    pool->bytes -= interned->bytes.len;
    arena_done(&interned->arena);
    free(interned);

    /* An empty pool owns no memory, so it needs no function that frees it. */
    if (map_count(pool->by_bytes) == 0) {
        map_free(pool->by_bytes, NULL);
        pool->by_bytes = NULL;
    }
}
