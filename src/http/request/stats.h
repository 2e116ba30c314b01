/* SPDX-License-Identifier: Apache-2.0 */
/* Counters of requests and of their latency, by route. Each event loop has its own, so that counting
 * needs no shared memory. Thread: one thread adds; any thread may read or sum meanwhile. */
#ifndef HTTP_STATS_H
#define HTTP_STATS_H

#include <stdatomic.h>
#include <stdint.h>

#include "base/err.h"
#include "base/timing.h"

enum { STATS_ROUTES_MAX = 96, STATS_CLASSES = 5, STATS_BUCKETS = 14 };

/* Upper bounds of the latency buckets, in microseconds. */
extern const uint32_t stats_bounds_us[STATS_BUCKETS];

/* What a route does with messages. */
enum stats_operation { STATS_OTHER, STATS_SEND, STATS_READ, STATS_DELETE, STATS_OPERATIONS };

struct stats_labels {
    const char *route;
    enum stats_operation operation;
};

struct stats_latency {
    atomic_uint_fast64_t buckets[STATS_BUCKETS + 1]; /* the last one has the requests above all bounds */
    atomic_uint_fast64_t sum_us;
};

struct stats_route {
    atomic_uint_fast64_t by_class[STATS_CLASSES]; /* 1xx to 5xx */
    struct stats_latency latency;
};

/* Counters without labels: field, and name and help text at /metrics. */
/* clang-format off */
#define HTTP_COUNTERS(X) \
    X(timeouts, "http_timeouts_total", "Connections closed because the client was too slow or idle for too long.") \
    X(unauthorized, "http_unauthorized_total", "Requests refused for lack of a valid token.") \
    X(forbidden, "http_forbidden_total", "Requests refused because the token does not allow them.")
/* clang-format on */

struct http_stats {
    /* Indexed like the route table. Routes with the same name use the entry of the first of them. The last entry
     * counts requests without a route. */
    struct stats_route routes[STATS_ROUTES_MAX];
    atomic_uint_fast64_t steps_us[TIMING_STEPS];
#define X(field, name, help) atomic_uint_fast64_t field;
    HTTP_COUNTERS(X)
#undef X
    atomic_uint_fast64_t
        failed[ERR_COUNT]; /* replies with 5xx, by the error that the client saw (reply_public_error) */
};

/* Adds value to a counter that no other thread writes. */
void stats_add(atomic_uint_fast64_t *counter, uint64_t value);
/* Adds the duration of one request to a histogram. */
void stats_observe(struct stats_latency *latency, uint64_t took_us);
/* Adds all counters of stats to sum, which no other thread may use. */
void stats_sum(struct http_stats *sum, const struct http_stats *stats);

#endif
