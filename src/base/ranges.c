/* SPDX-License-Identifier: Apache-2.0 */
/* A set of integers, kept as a sorted array of ranges that neither overlap nor touch. */
#include "base/ranges.h"

#include "base/alloc.h"
#include "base/check.h"

#include <stdlib.h>
#include <string.h>

void ranges_init(struct ranges *ranges)
{
    *ranges = (struct ranges){NULL, 0, 0};
}

void ranges_done(struct ranges *ranges)
{
    free(ranges->items);
    ranges_init(ranges);
}

size_t ranges_first_ending_from(const struct ranges *ranges, uint64_t value)
{
    size_t low = 0, high = ranges->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (ranges->items[middle].end < value)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Replaces replaced_count items, from position `at` on, with one item. A count of 0 inserts the item. */
static void splice_one(struct ranges *ranges, size_t at, size_t replaced_count, struct range item)
{
    if (replaced_count == 0 && ranges->count == ranges->capacity) {
        ranges->capacity = ranges->capacity == 0 ? 8 : ranges->capacity * 2;
        ranges->items = alloc_resize(ranges->items, ranges->capacity, sizeof(struct range));
    }

    size_t items_after = ranges->count - at - replaced_count;
    if (replaced_count != 1 && items_after > 0)
        memmove(&ranges->items[at + 1], &ranges->items[at + replaced_count], items_after * sizeof(struct range));

    ranges->items[at] = item;
    ranges->count = ranges->count + 1 - replaced_count;
}

void ranges_add(struct ranges *ranges, uint64_t start, uint64_t end)
{
    assert(start <= end);
    /* Find the items that overlap or touch the new range, and replace them with their union. These are the items
     * that reach into [start - 1, end + 1]; the tests for 0 and UINT64_MAX keep those bounds from wrapping around. */
    size_t first_merged = ranges_first_ending_from(ranges, start == 0 ? 0 : start - 1);
    size_t past_merged = first_merged;
    struct range merged = {start, end};
    while (past_merged < ranges->count && (end == UINT64_MAX || ranges->items[past_merged].start <= end + 1)) {
        merged.start = MIN(merged.start, ranges->items[past_merged].start);
        merged.end = MAX(merged.end, ranges->items[past_merged].end);
        past_merged++;
    }
    splice_one(ranges, first_merged, past_merged - first_merged, merged);
}

bool ranges_has(const struct ranges *ranges, uint64_t value)
{
    size_t at = ranges_first_ending_from(ranges, value);
    return at < ranges->count && ranges->items[at].start <= value;
}
