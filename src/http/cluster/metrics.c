/* SPDX-License-Identifier: Apache-2.0 */
/* GET /metrics: the metrics of the node and of the HTTP server. Counters exist from the start, with the value 0. A
 * gauge whose value is unknown is left out. No label contains the name of a channel.
 *
 * `prefix` is the configured beginning of the metrics' names. */
#include "http/cluster/metrics.h"

#include <inttypes.h>

#include "http/cluster/handlers.h"
#include "http/request/reply.h"
#include "http/request/stats.h"
#include "sys/log.h"
#include "sys/process.h"

enum { FIRST_BUCKET_US = 16 }; /* the upper bound of bucket 0 of a struct node_histogram */

void metrics_head(struct buf *buf, const char *prefix, const char *name, const char *type, const char *help)
{
    buf_printf(buf, "# HELP %s%s %s\n# TYPE %s%s %s\n", prefix, name, help, prefix, name, type);
}

void metrics_write(struct buf *buf, const char *prefix, const char *name, const char *type, const char *help,
                   uint64_t value)
{
    metrics_head(buf, prefix, name, type, help);
    buf_printf(buf, "%s%s %" PRIu64 "\n", prefix, name, value);
}

/* Writes a histogram of durations, in seconds. */
static void write_histogram(struct buf *buf, const char *prefix, const char *name, const char *help,
                            const struct node_histogram *histogram)
{
    uint64_t count = 0;
    metrics_head(buf, prefix, name, "histogram", help);

    /* The upper bound doubles from each bucket to the next, and the last bucket has none. */
    for (int i = 0; i < NODE_HISTOGRAM_BUCKETS - 1; i++) {
        count += histogram->buckets[i];
        buf_printf(buf, "%s%s_bucket{le=\"%g\"} %" PRIu64 "\n", prefix, name,
                   (double)((uint64_t)FIRST_BUCKET_US << i) / 1e6, count);
    }

    count += histogram->buckets[NODE_HISTOGRAM_BUCKETS - 1];
    buf_printf(buf, "%s%s_bucket{le=\"+Inf\"} %" PRIu64 "\n%s%s_sum %.6f\n%s%s_count %" PRIu64 "\n", prefix, name,
               count, prefix, name, (double)histogram->sum_us / 1e6, prefix, name, count);
}

/* Writes the counters, gauges and histograms that the tables of node/metrics.h list. */
static void write_node_metrics(struct buf *out, const char *prefix, const struct node_metrics *metrics)
{
#define X(field, name, help) metrics_write(out, prefix, name, "counter", help, metrics->field);
    NODE_COUNTERS(X)
    NODE_LINK_COUNTERS(X)
    NODE_CACHE_COUNTERS(X)
#undef X
#define X(field, name, help)                                                                                           \
    if (metrics->field != NODE_UNKNOWN)                                                                                \
        metrics_write(out, prefix, name, "gauge", help, metrics->field);
    NODE_GAUGES(X)
    NODE_STORE_GAUGES(X)
#undef X
#define X(field, name, help) write_histogram(out, prefix, name, help, &metrics->field);
    NODE_HISTOGRAMS(X)
#undef X
    metrics_write_overdue(out, prefix, metrics);
}

/* Writes how often this node, as a leader, has brought a replica up to date: by the way in which it did so, and by
 * the reason why that was needed. */
static void write_replica_catchups(struct buf *out, const char *prefix, const struct node_metrics *metrics)
{
    metrics_head(out, prefix, "catchup_total", "counter",
                 "Catch-ups completed by this node as leader. The mode says what it sent: log (entries), "
                 "delta (the changed data) or full (all data of the slot).");
    for (int mode = 0; mode < NODE_CATCHUP_MODES; mode++)
        for (int reason = 0; reason < NODE_CATCHUP_REASONS; reason++)
            buf_printf(out, "%scatchup_total{mode=\"%s\",reason=\"%s\"} %" PRIu64 "\n", prefix,
                       node_catchup_mode_slug((enum node_catchup_mode)mode),
                       node_catchup_reason_slug((enum node_catchup_reason)reason), metrics->catchups[mode][reason]);
}

/* Writes why this node is degraded, with the two delays that were compared. */
static void write_verdict(struct buf *out, const char *prefix, const struct node_verdict *verdict)
{
    metrics_head(out, prefix, "degraded_seconds", "gauge",
                 "The delay for which this node is degraded or slower than the others, by its cause. Otherwise 0.");
    for (enum node_cause cause = NODE_WELL + 1; cause < NODE_CAUSES; cause++)
        buf_printf(out, "%sdegraded_seconds{cause=\"%s\"} %g\n", prefix, node_cause_slug(cause),
                   cause == verdict->cause ? verdict->own_ms / 1e3 : 0);

    metrics_head(out, prefix, "degraded_others_seconds", "gauge",
                 "The delay of the other nodes with which degraded_seconds was compared. Otherwise 0.");
    buf_printf(out, "%sdegraded_others_seconds %g\n", prefix, verdict->others_ms / 1e3);
}

/* Writes the metrics of the process, under the names that all Prometheus clients use and without our prefix. */
static void write_process(struct buf *out)
{
    struct process_metrics process;
    process_get_metrics(&process);
    const struct {
        const char *name, *help;
        uint64_t value; /* 0: unknown */
    } gauges[] = {
        {"process_resident_memory_bytes", "Resident memory of the process.", process.resident_bytes},
        {"process_virtual_memory_bytes", "Virtual memory of the process.", process.virtual_bytes},
        {"process_open_fds", "Open files and sockets.", process.open_fds},
        {"process_max_fds", "Maximum number of open files and sockets.", process.max_fds},
        {"process_threads", "Threads of the process.", process.threads},
        {"process_start_time_seconds", "Start time of the process, in seconds since 1970.", process.started_ms / 1000},
    };

    for (size_t i = 0; i < ARRAY_LEN(gauges); i++) {
        if (gauges[i].value == 0)
            continue;
        metrics_write(out, /* prefix */ "", gauges[i].name, "gauge", gauges[i].help, gauges[i].value);
    }

    metrics_head(out, /* prefix */ "", "process_cpu_seconds_total", "counter", "CPU time of all threads.");
    buf_printf(out, "process_cpu_seconds_total %" PRIu64 ".%06" PRIu64 "\n", process.cpu_us / 1000000,
               process.cpu_us % 1000000);
}

/* Writes a counter of comparisons between replicas, with one series for each result: equal, different, or not
 * compared. */
static void write_comparison_counter(struct buf *out, const char *prefix, const char *name, const char *help,
                                     uint64_t ok, uint64_t diverged, uint64_t unchecked)
{
    metrics_head(out, prefix, name, "counter", help);
    buf_printf(out, "%s%s{result=\"ok\"} %" PRIu64 "\n", prefix, name, ok);
    buf_printf(out, "%s%s{result=\"diverged\"} %" PRIu64 "\n", prefix, name, diverged);
    buf_printf(out, "%s%s{result=\"unchecked\"} %" PRIu64 "\n", prefix, name, unchecked);
}

/* Writes the results of both ways in which replicas are compared: by their current digests, and by checks that read
 * all rows. */
static void write_replica_comparisons(struct buf *out, const char *prefix, const struct node_metrics *metrics)
{
    write_comparison_counter(out, prefix, "replica_comparisons_total",
                             "Comparisons of a replica's digest with that of this node.", metrics->digests_equal_total,
                             metrics->digests_different_total, metrics->digests_unknown_total);
    write_comparison_counter(out, prefix, "slot_checks_total",
                             "Consistency checks of slots led by this node, in which all rows are read.",
                             metrics->checks_ok_total, metrics->checks_diverged_total, metrics->checks_unchecked_total);
}

/* Writes when the TLS certificates expire. peers_expiry_s is that time for the connections between nodes; 0: they have
 * no TLS. */
static void write_certificates(struct request *req, const char *prefix, uint64_t peers_expiry_s)
{
    static const char name[] = "certificate_expiry_timestamp_seconds";
    uint64_t http_expiry_s = req->http->certificate_expiry_s;
    if (http_expiry_s == 0 && peers_expiry_s == 0)
        return;

    metrics_head(&req->out, prefix, name, "gauge",
                 "When the TLS certificate for clients (http) or nodes (peers) expires, in seconds since 1970.");
    if (http_expiry_s != 0)
        buf_printf(&req->out, "%s%s{use=\"http\"} %" PRIu64 "\n", prefix, name, http_expiry_s);
    if (peers_expiry_s != 0)
        buf_printf(&req->out, "%s%s{use=\"peers\"} %" PRIu64 "\n", prefix, name, peers_expiry_s);
}

/* Handles GET /metrics. It normally runs on the event loop, so that it answers even while a slow disk blocks all
 * disk-read threads. */
void metrics_run(struct request *req)
{
    const char *prefix = req->http->options.metrics_prefix;
    struct node_metrics *metrics = arena_zero(&req->arena, sizeof(*metrics));
    struct buf *out = &req->out;
    node_get_metrics(http_node(req->http), metrics);

    metrics_head(out, prefix, "build_info", "gauge", "Version of the server. The value is always 1.");
    buf_printf(out, "%sbuild_info{version=\"%s\"} 1\n", prefix, LETHE_VERSION);
    write_node_metrics(out, prefix, metrics);

    /* Start over on a disk-read thread if a value is not in memory. */
    if (!metrics_write_slots(req, prefix)) {
        buf_clear(out);
        req->is_long = true;
        request_yield(req, metrics_run);
        return;
    }

    metrics_write_alarms(req, prefix);
    write_verdict(out, prefix, &metrics->verdict);
    write_replica_catchups(out, prefix, metrics);
    write_replica_comparisons(out, prefix, metrics);

    metrics_write(out, prefix, "http_connections", "gauge", "Open client connections.", req->http->connections_count);
    metrics_write(out, prefix, "http_readers", "gauge", "Requests that wait for changes, or stream them.",
                  req->http->readers_count);
    metrics_write(out, prefix, "http_inflight_bytes", "gauge",
                  "Memory of requests that counts towards http.max_inflight_bytes.", request_memory_of_others(req));
    metrics_write(out, prefix, "http_connections_refused_total", "counter",
                  "Connections that got 503 or were closed, because the node or their address had too many.",
                  req->http->refused_connections);

    metrics_write_requests(req, prefix);
    write_certificates(req, prefix, metrics->peer_certificate_expiry_s);
    metrics_write(out, prefix, "log_lines_dropped_total", "counter", "Log lines that could not be written to stderr.",
                  log_dropped());
    write_process(out);
    reply_send(req, 200, MEDIA_METRICS);
}
