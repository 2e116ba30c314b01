/* SPDX-License-Identifier: Apache-2.0 */
/* Wrappers of malloc, calloc and realloc that abort the process when memory runs out. */
#include "base/alloc.h"

#include <assert.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

static void *or_abort(void *ptr)
{
    assert(ptr != NULL && "out of memory");
    return ptr;
}

void *alloc(size_t size)
{
    /* For a size of 0, malloc may return NULL, which would look like a failure. So the size is at least 1. */
    return or_abort(malloc(size == 0 ? 1 : size));
}

extern void *mallocx(size_t size, int flags) __attribute__((weak));
extern void dallocx(void *ptr, int flags) __attribute__((weak));
enum { FIRST_ARENA = 1 << 20, NO_THREAD_CACHE = 1 << 8 }; /* MALLOCX_ARENA(0), MALLOCX_TCACHE_NONE */

void *alloc_for_cache(size_t size)
{
    if (mallocx == NULL)
        return alloc(size);
    return or_abort(mallocx(size == 0 ? 1 : size, FIRST_ARENA | NO_THREAD_CACHE));
}

void free_for_cache(void *ptr)
{
    if (mallocx == NULL)
        free(ptr);
    else
        dallocx(ptr, NO_THREAD_CACHE);
}

void *alloc_zero(size_t size)
{
    return or_abort(calloc(1, size == 0 ? 1 : size));
}

void *alloc_array(size_t count, size_t size)
{
    return or_abort(calloc(count == 0 ? 1 : count, size == 0 ? 1 : size));
}

void *alloc_resize(void *ptr, size_t count, size_t size)
{
    size_t bytes;
    bool overflows = __builtin_mul_overflow(count, size, &bytes);
    assert(!overflows);
    return or_abort(realloc(ptr, bytes == 0 ? 1 : bytes));
}

void *alloc_grow(void *array, uint32_t count, uint32_t *capacity, size_t size)
{
    if (count < *capacity)
        return array;
    *capacity = *capacity == 0 ? 8 : *capacity * 2;
    return alloc_resize(array, *capacity, size);
}

char *alloc_string(const char *text)
{
    return alloc_copy(text, strlen(text) + 1);
}

char *alloc_string_len(const char *text, size_t len)
{
    char *ret = alloc(len + 1);
    if (len > 0)
        memcpy(ret, text, len);
    ret[len] = '\0';
    return ret;
}

void *alloc_copy(const void *from, size_t len)
{
    void *ret = alloc(len);
    if (len > 0)
        memcpy(ret, from, len);
    return ret;
}
