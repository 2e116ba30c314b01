/* SPDX-License-Identifier: Apache-2.0 */
/* A histogram like HdrHistogram's: exact below 2048, above that with 11 bits of precision (an error below 0.1 %), in
 * constant memory. Here the values are microseconds. Not thread-safe. */
#ifndef LOAD_HISTOGRAM_H
#define LOAD_HISTOGRAM_H

#include <stdint.h>

enum {
    HISTOGRAM_BITS = 11,
    HISTOGRAM_HALF = 1 << (HISTOGRAM_BITS - 1),
    HISTOGRAM_SHIFTS = 32, /* values up to 2^42 */
    HISTOGRAM_SLOTS = (HISTOGRAM_SHIFTS + 1) * HISTOGRAM_HALF
};

/* All zero: empty. */
struct histogram {
    uint64_t count, sum, min, max;
    uint64_t slots[HISTOGRAM_SLOTS];
};

void histogram_add(struct histogram *histogram, uint64_t value);
void histogram_merge(struct histogram *into, const struct histogram *from);
/* Returns the value that `percent` of all values do not exceed, rounded up to the end of its bucket; 0 if empty. */
uint64_t histogram_percentile(const struct histogram *histogram, double percent);
double histogram_mean(const struct histogram *histogram);

#endif
