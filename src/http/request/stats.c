/* SPDX-License-Identifier: Apache-2.0 */
/* Updates and sums the request counters that /metrics shows (stats.h). */
#include "http/request/stats.h"

#include "base/check.h"

const uint32_t stats_bounds_us[STATS_BUCKETS] = {100,   250,   500,    1000,   2500,   5000,    10000,
                                                 25000, 50000, 100000, 250000, 500000, 1000000, 5000000};

/* Only one thread writes a counter, so a load and a store are enough, and cheaper than an atomic addition. */
void stats_add(atomic_uint_fast64_t *counter, uint64_t value)
{
    uint64_t before = atomic_load_explicit(counter, memory_order_relaxed);
    atomic_store_explicit(counter, before + value, memory_order_relaxed);
}

void stats_observe(struct stats_latency *latency, uint64_t took_us)
{
    uint32_t bucket = 0;
    while (bucket < STATS_BUCKETS && took_us > stats_bounds_us[bucket])
        bucket++;
    stats_add(&latency->buckets[bucket], 1);
    stats_add(&latency->sum_us, took_us);
}

/* Treats the struct as an array of counters. */
void stats_sum(struct http_stats *sum, const struct http_stats *stats)
{
    static_assert(sizeof(*sum) % sizeof(atomic_uint_fast64_t) == 0, "counters only");
    atomic_uint_fast64_t *to = (atomic_uint_fast64_t *)sum;
    atomic_uint_fast64_t *from = (atomic_uint_fast64_t *)(uintptr_t)stats;
    for (size_t i = 0; i < sizeof(*sum) / sizeof(*to); i++)
        stats_add(&to[i], atomic_load_explicit(&from[i], memory_order_relaxed));
}
