/* SPDX-License-Identifier: Apache-2.0 */
/* A set of uint64, stored as ranges. Not thread-safe. */
#ifndef BASE_RANGES_H
#define BASE_RANGES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"

/* The most ranges that one delete can have. The limit is the same in HTTP requests, log entries and delete records. */
enum { DELETE_RANGES_MAX = 10000 };

struct range {
    uint64_t start, end; /* both inclusive; start <= end */
};

/* Returns the number of values that are in both ranges. */
static inline uint64_t range_overlap(struct range a, struct range b)
{
    uint64_t start = MAX(a.start, b.start), end = MIN(a.end, b.end);
    return start > end ? 0 : end - start + 1;
}

struct ranges {
    struct range *items; /* owned; ascending, with gaps between them */
    size_t count, capacity;
};

void ranges_init(struct ranges *ranges);
void ranges_done(struct ranges *ranges);
/* Adds the integers from start to end, both included. For example, adding 4-6 to {1-3, 9-9} gives {1-6, 9-9}. */
void ranges_add(struct ranges *ranges, uint64_t start, uint64_t end);
bool ranges_has(const struct ranges *ranges, uint64_t value);
/* Returns the position of the first item with end >= value, or ranges->count if there is none. */
size_t ranges_first_ending_from(const struct ranges *ranges, uint64_t value);

#endif
