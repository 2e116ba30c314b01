/* SPDX-License-Identifier: Apache-2.0 */
/* Implements histogram.h, in which lethe-bench records latencies. */
#include "load/histogram.h"

/* Returns the index of the bucket for a value. Below 2^11 each value has its own bucket; above, there are 2^10
 * buckets for each power of two. */
static uint32_t slot_of(uint64_t value)
{
    if (value < 2 * HISTOGRAM_HALF)
        return (uint32_t)value;
    uint32_t shift = 63 - (uint32_t)__builtin_clzll(value) - (HISTOGRAM_BITS - 1);
    if (shift >= HISTOGRAM_SHIFTS)
        return HISTOGRAM_SLOTS - 1;
    return shift * HISTOGRAM_HALF + (uint32_t)(value >> shift);
}

/* Returns the largest value that falls into a bucket. */
static uint64_t highest_of(uint32_t slot)
{
    if (slot < 2 * HISTOGRAM_HALF)
        return slot;
    uint32_t shift = slot / HISTOGRAM_HALF - 1;
    uint64_t low = (uint64_t)(slot % HISTOGRAM_HALF + HISTOGRAM_HALF) << shift;
    return low + ((uint64_t)1 << shift) - 1;
}

void histogram_add(struct histogram *histogram, uint64_t value)
{
    if (histogram->count == 0 || value < histogram->min)
        histogram->min = value;
    if (value > histogram->max)
        histogram->max = value;
    histogram->count++;
    histogram->sum += value;
    histogram->slots[slot_of(value)]++;
}

void histogram_merge(struct histogram *into, const struct histogram *from)
{
    if (from->count == 0)
        return;
    if (into->count == 0 || from->min < into->min)
        into->min = from->min;
    if (from->max > into->max)
        into->max = from->max;
    into->count += from->count;
    into->sum += from->sum;
    for (uint32_t i = 0; i < HISTOGRAM_SLOTS; i++)
        into->slots[i] += from->slots[i];
}

uint64_t histogram_percentile(const struct histogram *histogram, double percent)
{
    if (histogram->count == 0)
        return 0;
    /* Subtract a little, so that floating-point error does not round 99.9 % of 1000 up to 1000. */
    double exact = percent / 100 * (double)histogram->count - 1e-6;
    uint64_t wanted = exact > 0 ? (uint64_t)exact : 0;
    if ((double)wanted < exact || wanted == 0)
        wanted++;
    uint64_t seen = 0;
    for (uint32_t i = 0; i < HISTOGRAM_SLOTS; i++) {
        seen += histogram->slots[i];
        if (seen >= wanted)
            return highest_of(i) < histogram->max ? highest_of(i) : histogram->max;
    }
    return histogram->max;
}

double histogram_mean(const struct histogram *histogram)
{
    return histogram->count == 0 ? 0 : (double)histogram->sum / (double)histogram->count;
}
