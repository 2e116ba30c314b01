/* SPDX-License-Identifier: Apache-2.0 */
/* The part of GET /metrics about HTTP requests: counts and latencies per route, summed over all event loops. */
#include "http/cluster/metrics.h"
#include "http/request/reply.h"

static uint64_t get(const atomic_uint_fast64_t *value)
{
    return atomic_load_explicit((atomic_uint_fast64_t *)(uintptr_t)value, memory_order_relaxed);
}

/* Calls write once for each name in the route table. */
static void each_route(const struct http_shared *http, struct http_stats *stats, struct buf *buf,
                       void (*write)(const struct stats_route *route, const char *name, const char *prefix,
                                     struct buf *buf))
{
    for (uint32_t i = 0; i < STATS_ROUTES_MAX; i++)
        if (http->route_names[i] != NULL)
            write(&stats->routes[i], http->route_names[i], http->options.metrics_prefix, buf);
}

static void write_classes(const struct stats_route *route, const char *name, const char *prefix, struct buf *buf)
{
    for (int i = 0; i < STATS_CLASSES; i++) {
        uint64_t count = get(&route->by_class[i]);
        if (i > 0 || count > 0) /* omit 1xx unless it has occurred */
            buf_printf(buf, "%shttp_requests_total{route=\"%s\",code=\"%dxx\"} %llu\n", prefix, name, i + 1,
                       (unsigned long long)count);
    }
}

static void write_latency(const struct stats_route *route, const char *name, const char *prefix, struct buf *buf)
{
    uint64_t sum = 0, count = 0;
    for (int i = 0; i < STATS_CLASSES; i++)
        count += get(&route->by_class[i]);
    for (int i = 0; i < STATS_BUCKETS; i++) {
        sum += get(&route->buckets[i]);
        if (sum > count) /* requests finished meanwhile; a bucket must not be above the count */
            count = sum;
        buf_printf(buf, "%shttp_request_seconds_bucket{route=\"%s\",le=\"%g\"} %llu\n", prefix, name,
                   stats_bounds_us[i] / 1e6, (unsigned long long)sum);
    }
    buf_printf(buf, "%shttp_request_seconds_bucket{route=\"%s\",le=\"+Inf\"} %llu\n", prefix, name,
               (unsigned long long)count);
    buf_printf(buf, "%shttp_request_seconds_sum{route=\"%s\"} %.6f\n", prefix, name, (double)get(&route->sum_us) / 1e6);
    buf_printf(buf, "%shttp_request_seconds_count{route=\"%s\"} %llu\n", prefix, name, (unsigned long long)count);
}

static void write_errors(const struct http_stats *stats, const char *prefix, struct buf *buf)
{
    metrics_head(buf, prefix, "http_errors_total", "counter", "Replies with a status of 500 or above, by error code.");
    for (enum err err = OK + 1; err < ERR_COUNT; err++)
        if (reply_status_of(err) >= 500 && reply_public_error(err) == err)
            buf_printf(buf, "%shttp_errors_total{error=\"%s\"} %llu\n", prefix, err_slug(err),
                       (unsigned long long)get(&stats->failed[err]));
}

void metrics_write_requests(struct request *req, const char *prefix)
{
    struct buf *buf = &req->out;
    struct http_stats *stats = arena_zero(&req->arena, sizeof(*stats));
    for (uint32_t i = 0; i < req->http->options.threads; i++)
        stats_sum(stats, &req->http->stats[i]);
    metrics_head(buf, prefix, "http_requests_total", "counter", "HTTP requests by route and class of status.");
    each_route(req->http, stats, buf, write_classes);
    write_errors(stats, prefix, buf);
    metrics_head(buf, prefix, "http_request_seconds", "histogram",
                 "Duration of HTTP requests, until the client has read the reply, by route.");
    each_route(req->http, stats, buf, write_latency);
#define X(field, name, help) metrics_write(buf, prefix, name, "counter", help, get(&stats->field));
    HTTP_COUNTERS(X)
#undef X
}
