/* SPDX-License-Identifier: Apache-2.0 */
#include "suites.h"

#include "base/ranges.h"
#include "base/rng.h"

enum { WIDTH = 300 };

static uint64_t size_of(const struct ranges *ranges)
{
    uint64_t ret = 0;
    for (size_t i = 0; i < ranges->count; i++)
        ret += ranges->items[i].end - ranges->items[i].start + 1;
    return ret;
}

/* Asserts that ranges are sorted, have gaps between them and contain the numbers of the bitmap, plus base. */
static void compare(const struct ranges *ranges, const bool *bitmap, uint64_t base)
{
    uint64_t size = 0;
    size_t same = 0;
    for (size_t i = 0; i < WIDTH; i++) {
        same += ranges_has(ranges, base + i) == bitmap[i];
        size += bitmap[i];
    }
    ck_assert_uint_eq(same, WIDTH);
    ck_assert_uint_eq(size_of(ranges), size);
    for (size_t i = 0; i < ranges->count; i++) {
        ck_assert_uint_le(ranges->items[i].start, ranges->items[i].end);
        if (i > 0)
            ck_assert_uint_gt(ranges->items[i].start - ranges->items[i - 1].end, 1);
    }
}

static void try_at(uint64_t base, uint64_t seed)
{
    struct rng rng = rng_of(seed);
    struct ranges ranges;
    ranges_init(&ranges);
    for (int round = 0; round < 60; round++) {
        bool bitmap[WIDTH] = {false};
        ranges.count = 0;
        uint64_t longest = rng_between(&rng, 1, 40);
        for (int step = 0; step < 40; step++) {
            uint64_t start = rng_below(&rng, WIDTH);
            uint64_t end = start + rng_below(&rng, longest);
            if (end >= WIDTH)
                end = WIDTH - 1;
            for (uint64_t i = start; i <= end; i++)
                bitmap[i] = true;
            ranges_add(&ranges, base + start, base + end);
            compare(&ranges, bitmap, base);
        }
    }
    ranges_done(&ranges);
}

START_TEST(behaves_like_a_bitmap)
{
    try_at(0, 1);
    try_at(1000, 2);
    try_at(UINT64_MAX - WIDTH + 1, 3); /* ends at the largest number */
}
END_TEST

START_TEST(neighbours_are_merged)
{
    struct ranges ranges;
    ranges_init(&ranges);
    ranges_add(&ranges, 10, 19);
    ranges_add(&ranges, 30, 39);
    ck_assert_uint_eq(ranges.count, 2);
    ranges_add(&ranges, 20, 29);
    ck_assert_uint_eq(ranges.count, 1);
    ck_assert_uint_eq(ranges.items[0].start, 10);
    ck_assert_uint_eq(ranges.items[0].end, 39);
    ranges_add(&ranges, 12, 13); /* inside: nothing changes */
    ck_assert_uint_eq(size_of(&ranges), 30);
    ranges_add(&ranges, 5, 100);
    ck_assert_uint_eq(ranges.count, 1);
    ck_assert_uint_eq(size_of(&ranges), 96);
    ranges_done(&ranges);
}
END_TEST

START_TEST(smallest_and_largest_numbers)
{
    struct ranges ranges;
    ranges_init(&ranges);
    ck_assert(!ranges_has(&ranges, 0));
    ranges_add(&ranges, UINT64_MAX, UINT64_MAX);
    ranges_add(&ranges, 0, 0);
    ck_assert_uint_eq(ranges.count, 2);
    ck_assert(ranges_has(&ranges, UINT64_MAX));
    ck_assert(!ranges_has(&ranges, UINT64_MAX - 1));
    ranges_add(&ranges, 1, UINT64_MAX - 2);
    ck_assert_uint_eq(size_of(&ranges), UINT64_MAX);
    ranges_add(&ranges, UINT64_MAX - 1, UINT64_MAX - 1);
    ck_assert_uint_eq(ranges.count, 1);
    ck_assert(ranges.items[0].start == 0 && ranges.items[0].end == UINT64_MAX);
    ranges_done(&ranges);
}
END_TEST

Suite *suite_ranges(void)
{
    return UNIT_SUITE("ranges", 60, behaves_like_a_bitmap, neighbours_are_merged, smallest_and_largest_numbers);
}
