/* SPDX-License-Identifier: Apache-2.0 */
#include "node/erasure/purge_times.h"

#include <string.h>

/* The clock may have gone back. */
static double distance_ms(uint64_t from_ms, uint64_t to_ms)
{
    return to_ms > from_ms ? (double)(to_ms - from_ms) : 0;
}

/* Merges the two purges that cover the shortest time in proportion to their age. So the error grows with the age. */
static void merge_two(struct purge_times *times, uint64_t now_ms)
{
    struct purge_time *items = times->items;
    uint32_t best = 0;
    double least = 0;
    for (uint32_t i = 1; i < times->count - PURGE_TIMES_LATEST; i++) {
        /* A bound reaches back to the purge before it. */
        uint64_t from_ms = !items[i - 1].is_bound ? items[i - 1].time_ms : i > 1 ? items[i - 2].time_ms : 0;
        double share = distance_ms(from_ms, items[i].time_ms) / (1 + distance_ms(items[i].time_ms, now_ms));
        if (best == 0 || share < least) {
            best = i;
            least = share;
        }
    }
    items[best].time_ms = MAX(items[best].time_ms, items[best - 1].time_ms);
    items[best].is_bound = !MUTANT(merged_time_is_exact);
    memmove(&items[best - 1], &items[best], (times->count - best) * sizeof(*items));
    times->count--;
}

void purge_times_add(struct purge_times *times, uint64_t index, uint64_t time_ms)
{
    if (index <= (times->count == 0 ? 0 : times->items[times->count - 1].index))
        return;
    if (times->count == PURGE_TIMES_MAX)
        merge_two(times, time_ms);
    times->items[times->count++] = (struct purge_time){.index = index, .time_ms = time_ms};
}

struct purge_time purge_times_find(const struct purge_times *times, uint64_t index)
{
    for (uint32_t i = 0; i < times->count; i++)
        if (times->items[i].index >= index)
            return times->items[i];
    return (struct purge_time){.index = 0};
}

void purge_times_codec(struct codec *codec, struct purge_times *times)
{
    codec_count(codec, &times->count, PURGE_TIMES_MAX);
    for (uint32_t i = 0; i < times->count; i++) {
        CODEC_NUMBERS(codec, &times->items[i].index, &times->items[i].time_ms);
        codec_bool(codec, &times->items[i].is_bound);
    }
}
