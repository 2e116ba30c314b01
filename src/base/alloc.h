/* SPDX-License-Identifier: Apache-2.0 */
/* Memory allocation that aborts on failure, so callers need no check. Limit sizes that come from outside
 * the process before you pass them. Release memory with free(). Thread: any. */
#ifndef BASE_ALLOC_H
#define BASE_ALLOC_H

#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

void *alloc(size_t size);                     /* never NULL, also for 0; not zeroed */
void *alloc_zero(size_t size);                /* zeroed */
void *alloc_array(size_t count, size_t size); /* zeroed; aborts on overflow */
/* For a cache that all threads fill and evict. jemalloc would otherwise keep room for all of it in each of its arenas. */
void *alloc_for_cache(size_t size);
void free_for_cache(void *ptr); /* not free(), which a tool such as valgrind replaces */
/* Changes the size of an array; aborts on overflow. */
void *alloc_resize(void *ptr, size_t count, size_t size);
/* Ensures that an array with `count` elements has capacity for one more, by doubling *capacity if necessary. Returns
 * the array, which may have moved. */
void *alloc_grow(void *array, uint32_t count, uint32_t *capacity, size_t size);
char *alloc_string(const char *text);                 /* copy of a string */
char *alloc_string_len(const char *text, size_t len); /* copy of len bytes, NUL added */
void *alloc_copy(const void *from, size_t len);       /* copy of len bytes */

#endif
