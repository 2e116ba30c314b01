/* SPDX-License-Identifier: Apache-2.0 */
/* The part of GET /metrics about HTTP requests: counts and latencies, summed over all event loops. */
#include <inttypes.h>

#include "http/cluster/metrics.h"
#include "http/request/reply.h"

/* Reads an atomic counter. The casts only drop the const. */
static uint64_t load_counter(const atomic_uint_fast64_t *value)
{
    return atomic_load_explicit((atomic_uint_fast64_t *)(uintptr_t)value, memory_order_relaxed);
}

static const char *const operation_names[STATS_OPERATIONS] = {
    [STATS_OTHER] = "other", [STATS_SEND] = "send", [STATS_READ] = "read", [STATS_DELETE] = "delete"};

/* Writes the request counts of one route, one series for each class of status (1xx to 5xx). */
static void write_route(const struct stats_route *route, struct stats_labels labels, const char *prefix,
                        struct buf *buf)
{
    for (int digit = 1; digit <= STATS_CLASSES; digit++) {
        uint64_t count = load_counter(&route->by_class[digit - 1]);
        /* The rare classes 1xx and 3xx appear only once they have occurred. The others are written even with 0, because
         * rate() in Prometheus misses the first value of a series. */
        if (count == 0 && (digit == 1 || digit == 3))
            continue;
        buf_printf(buf, "%shttp_requests_total{operation=\"%s\",route=\"%s\",code=\"%dxx\"} %" PRIu64 "\n", prefix,
                   operation_names[labels.operation], labels.route, digit, count);
    }
}

/* Writes the series of the latency histogram for one operation, in seconds. The caller has written the HELP and TYPE
 * lines. */
static void write_latency(const struct stats_latency *latency, const char *operation, const char *prefix,
                          struct buf *buf)
{
    uint64_t count = 0;

    /* Prometheus buckets are cumulative. There are STATS_BUCKETS with an upper bound, and one more without. */
    for (int i = 0; i < STATS_BUCKETS; i++) {
        count += load_counter(&latency->buckets[i]);
        buf_printf(buf, "%shttp_request_seconds_bucket{operation=\"%s\",le=\"%g\"} %" PRIu64 "\n", prefix, operation,
                   stats_bounds_us[i] / 1e6, count);
    }

    count += load_counter(&latency->buckets[STATS_BUCKETS]);
    buf_printf(buf, "%shttp_request_seconds_bucket{operation=\"%s\",le=\"+Inf\"} %" PRIu64 "\n", prefix, operation,
               count);
    buf_printf(buf, "%shttp_request_seconds_sum{operation=\"%s\"} %.6f\n", prefix, operation,
               (double)load_counter(&latency->sum_us) / 1e6);
    buf_printf(buf, "%shttp_request_seconds_count{operation=\"%s\"} %" PRIu64 "\n", prefix, operation, count);
}

/* Writes one series for each error that clients can get with a status of 500 or above. Errors that clients see only
 * as ERR_INTERNAL (reply_public_error) are counted under that one. */
static void write_errors(const struct http_stats *stats, const char *prefix, struct buf *buf)
{
    metrics_head(buf, prefix, "http_errors_total", "counter", "Replies with a status of 500 or above, by error code.");
    for (enum err err = OK + 1; err < ERR_COUNT; err++)
        if (reply_status_of(err) >= 500 && reply_public_error(err) == err)
            buf_printf(buf, "%shttp_errors_total{error=\"%s\"} %" PRIu64 "\n", prefix, err_slug(err),
                       load_counter(&stats->failed[err]));
}

void metrics_write_requests(struct request *req, const char *prefix)
{
    struct buf *buf = &req->out;
    struct http_stats *stats = arena_zero(&req->arena, sizeof(*stats));

    for (uint32_t i = 0; i < req->http->options.threads; i++)
        stats_sum(stats, &req->http->stats[i]);

    metrics_head(
        buf, prefix, "http_requests_total", "counter",
        "HTTP requests by route and class of status. The operation of a route is send, read, delete or other.");
    for (uint32_t i = 0; i < STATS_ROUTES_MAX; i++)
        if (req->http->labels[i].route != NULL) /* the entry is in use */
            write_route(&stats->routes[i], req->http->labels[i], prefix, buf);
    write_errors(stats, prefix, buf);

    metrics_head(buf, prefix, "http_request_seconds", "histogram",
                 "Duration of sends, reads and deletes, until the client has read the reply. Long polls are left out.");
    for (int i = STATS_SEND; i < STATS_OPERATIONS; i++) /* STATS_OTHER is not measured */
        write_latency(&stats->latencies[i], operation_names[i], prefix, buf);

/* The counters without labels. */
#define X(field, name, help) metrics_write(buf, prefix, name, "counter", help, load_counter(&stats->field));
    HTTP_COUNTERS(X)
#undef X
}
