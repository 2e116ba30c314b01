/* SPDX-License-Identifier: Apache-2.0 */
/* The part of GET /metrics about HTTP requests: counts and latencies, summed over all event loops. */
#include <inttypes.h>
#include <stdio.h>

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

/* Writes the latency histogram of one route, in seconds. A histogram has many series, so the routes that do not send,
 * read or delete get theirs only when they are used. */
static void write_latency(const struct stats_latency *latency, struct stats_labels labels, const char *prefix,
                          struct buf *buf)
{
    char names[128];
    uint64_t counts[STATS_BUCKETS + 1], total = 0; /* Prometheus buckets are cumulative */
    for (int i = 0; i <= STATS_BUCKETS; i++)
        counts[i] = total += load_counter(&latency->buckets[i]);
    if (total == 0 && labels.operation == STATS_OTHER)
        return;

    (void)snprintf(names, sizeof(names), "operation=\"%s\",route=\"%s\"", operation_names[labels.operation],
                   labels.route);
    for (int i = 0; i < STATS_BUCKETS; i++)
        buf_printf(buf, "%shttp_request_seconds_bucket{%s,le=\"%g\"} %" PRIu64 "\n", prefix, names,
                   stats_bounds_us[i] / 1e6, counts[i]);
    buf_printf(buf, "%shttp_request_seconds_bucket{%s,le=\"+Inf\"} %" PRIu64 "\n", prefix, names, total);
    buf_printf(buf, "%shttp_request_seconds_sum{%s} %.6f\n", prefix, names,
               (double)load_counter(&latency->sum_us) / 1e6);
    buf_printf(buf, "%shttp_request_seconds_count{%s} %" PRIu64 "\n", prefix, names, total);
}

static void write_steps(const struct http_stats *stats, const char *prefix, struct buf *buf)
{
    metrics_head(buf, prefix, "http_step_seconds_total", "counter",
                 "Time that requests have spent in each step, as in the log line of a slow request.");
    for (enum timing_step step = 0; step < TIMING_STEPS; step++)
        buf_printf(buf, "%shttp_step_seconds_total{step=\"%s\"} %.6f\n", prefix, timing_step_name(step),
                   (double)load_counter(&stats->steps_us[step]) / 1e6);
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
                 "Time from a complete request until its reply or stream begins. Waits that the client has asked for "
                 "are left out.");
    for (uint32_t i = 0; i < STATS_ROUTES_MAX; i++)
        if (req->http->labels[i].route != NULL)
            write_latency(&stats->routes[i].latency, req->http->labels[i], prefix, buf);
    write_steps(stats, prefix, buf);

/* The counters without labels. */
#define X(field, name, help) metrics_write(buf, prefix, name, "counter", help, load_counter(&stats->field));
    HTTP_COUNTERS(X)
#undef X
}
