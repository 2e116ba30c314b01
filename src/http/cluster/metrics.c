/* SPDX-License-Identifier: Apache-2.0 */
/* GET /metrics: the metrics of the node and of the HTTP server. Counters exist from the start, with the
 * value 0. A gauge whose value is unknown is left out. No label has a channel. */
#include "http/cluster/metrics.h"

#include "http/cluster/handlers.h"
#include "http/http.h"
#include "http/request/reply.h"
#include "http/request/stats.h"
#include "sys/log.h"
#include "sys/process.h"

void metrics_head(struct buf *buf, const char *prefix, const char *name, const char *type,
                  const char *help)
{
    buf_printf(buf, "# HELP %s%s %s\n# TYPE %s%s %s\n", prefix, name, help, prefix, name, type);
}

void metrics_value(struct buf *buf, const char *prefix, const char *name, uint64_t value)
{
    buf_printf(buf, "%s%s %llu\n", prefix, name, (unsigned long long)value);
}

#define NODE(field) offsetof(struct node_metrics, field)

static const struct metrics_row node_rows[] = {
    {"message_delete_total", "counter", "Delete operations applied on this node.",
     NODE(deletes_total)},
    {"message_delete_range_total", "counter",
     "Delete operations applied on this node that covered more than one message.",
     NODE(range_deletes_total)},
    {"messages_deleted_total", "counter", "Messages deleted on this node.",
     NODE(deleted_messages_total)},
    {"messages_appended_total", "counter", "Messages appended by this node as leader.",
     NODE(appended_messages_total)},
    {"appended_bytes_total", "counter",
     "Size of the messages appended by this node as leader, with metadata.",
     NODE(appended_bytes_total)},
    {"duplicates_total", "counter",
     "Sends that were answered with an earlier message, because the client_msg_no was the same.",
     NODE(duplicates_total)},
    {"proposals_total", "counter", "Commands proposed to the log.", NODE(proposals_total)},
    {"proposals_refused_total", "counter", "Commands refused before they were written.",
     NODE(proposals_refused_total)},
    {"outcome_unknown_total", "counter", "Commands that timed out before their outcome was known.",
     NODE(outcome_unknown_total)},
    {"reads_total", "counter", "Reads started on this node.", NODE(reads_total)},
    {"reads_forwarded_total", "counter", "Reads that another node carried out for this one.",
     NODE(reads_forwarded_total)},
    {"reads_for_others_total", "counter", "Reads that this node carried out for other nodes.",
     NODE(reads_for_others_total)},
    {"entries_written_total", "counter", "Log entries written.", NODE(entries_written_total)},
    {"write_batches_total", "counter", "Synced write batches.", NODE(batches_total)},
    {"write_batches_on_loop_total", "counter",
     "Write batches that the node's event loop synced itself, instead of the disk thread.",
     NODE(loop_batches_total)},
    {"applied_entries_total", "counter", "Log entries applied.", NODE(applied_entries_total)},
    {"packets_sent_total", "counter", "Packets sent to other nodes.", NODE(packets_sent_total)},
    {"packets_received_total", "counter", "Packets received from other nodes.",
     NODE(packets_received_total)},
    {"packets_dropped_total", "counter", "Packets dropped because a send queue was full.",
     NODE(packets_dropped_total)},
    {"peer_sent_bytes_total", "counter", "Bytes sent to other nodes.", NODE(peer_bytes_sent_total)},
    {"peer_received_bytes_total", "counter", "Bytes received from other nodes.",
     NODE(peer_bytes_received_total)},
    {"peer_garbage_total", "counter", "Invalid frames received from other nodes.",
     NODE(peer_garbage_total)},
    {"peer_refused_total", "counter", "Connections from other nodes that were refused.",
     NODE(peer_refused_total)},
    {"peer_certificate_refused_total", "counter",
     "Connections from other nodes refused because of a missing, invalid or wrong certificate.",
     NODE(peer_certificate_refused_total)},
    {"elections_total", "counter", "Elections started by this node.", NODE(elections_total)},
    {"leader_changes_total", "counter", "Leader changes seen by this node.",
     NODE(leader_changes_total)},
    {"catchup_failed_total", "counter",
     "Catch-ups that this node started as leader and that failed.", NODE(catchup_failed_total)},
    {"catchup_sent_bytes_total", "counter", "Bytes sent in catch-ups.",
     NODE(catchup_sent_bytes_total)},
    {"catchup_received_bytes_total", "counter", "Bytes received in catch-ups.",
     NODE(catchup_received_bytes_total)},
    {"refused_chunks_total", "counter", "Catch-up chunks that were refused.",
     NODE(refused_chunks_total)},
    {"replica_full_sync_total", "counter", "Full copies of a slot received by this node.",
     NODE(full_syncs_total)},
    {"replica_recovery_total", "counter", "Catch-ups received by this node, in any mode.",
     NODE(recoveries_total)},
    {"replicas_left_total", "counter",
     "Replicas removed from this node because their slot moved to another one.",
     NODE(replicas_left_total)},
    {"check_read_bytes_total", "counter", "Bytes read by consistency checks.",
     NODE(check_bytes_total)},
    {"delete_log_floor_raises_total", "counter",
     "Times this node, as leader, collected old entries of a delete log.",
     NODE(floor_raises_total)},
    {"erasure_purges_total", "counter",
     "Passes that removed the bytes of deleted messages from the files of this node.",
     NODE(purges_total)},
    {"erasure_purge_failures_total", "counter", "Such passes that failed. They are tried again.",
     NODE(purges_failed_total)},
    {"erasure_deadline_seconds", "gauge", "The option erasure.deadline.", NODE(erase_deadline_s)},
    {"submit_queue_depth", "gauge", "Calls waiting for the node's event loop.",
     NODE(submit_queue_depth)},
    {"submit_queue_bytes", "gauge", "Size of the calls waiting for the node's event loop.",
     NODE(submit_queue_bytes)},
    {"open_calls", "gauge", "Calls in progress.", NODE(open_calls)},
    {"open_proposal_bytes", "gauge", "Size of the proposals in progress.", NODE(open_bytes)},
    {"raft_tail_bytes", "gauge", "Size of the log entries kept in memory.", NODE(tail_bytes)},
    {"peer_queued_bytes", "gauge", "Bytes waiting to be sent to other nodes.",
     NODE(peer_queued_bytes)},
    {"catchups_running", "gauge", "Catch-ups that this node is sending.", NODE(catchups_running)},
    {"catchups_waiting", "gauge", "Replicas waiting for a catch-up from this node.",
     NODE(catchups_waiting)},
    {"unapplied_entries", "gauge", "Committed log entries that are not applied yet.",
     NODE(unapplied_entries)},
    {"rocksdb_memtable_bytes", "gauge", "Memory used by memtables.", NODE(memtable_bytes)},
    {"rocksdb_block_cache_bytes", "gauge", "Memory used by the block cache.",
     NODE(block_cache_bytes)},
    {"rocksdb_table_readers_bytes", "gauge", "Memory used by open SST files.",
     NODE(table_readers_bytes)},
    {"rocksdb_live_sst_bytes", "gauge", "Size of the live SST files.", NODE(live_sst_bytes)},
    {"raft_log_files_bytes", "gauge", "Size of the files of the Raft log.", NODE(raft_log_bytes)},
    {"rocksdb_wal_bytes", "gauge", "Size of the write-ahead logs.", NODE(wal_bytes)},
    {"rocksdb_pending_compaction_bytes", "gauge", "Estimated number of bytes to be compacted.",
     NODE(pending_compaction_bytes)},
    {"rocksdb_background_errors", "gauge", "Background errors of RocksDB.",
     NODE(background_errors)},
    {"rocksdb_snapshots", "gauge", "Open snapshots.", NODE(store_snapshots)},
    {"rocksdb_live_versions", "gauge", "Versions of the SST file set that are still in use.",
     NODE(live_versions)},
    {"rocksdb_immutable_memtables", "gauge", "Memtables waiting to be flushed.",
     NODE(immutable_memtables)},
    {"rocksdb_level0_files", "gauge", "SST files in level 0.", NODE(level0_files)},
    {"rocksdb_running_compactions", "gauge", "Running compactions.", NODE(running_compactions)},
    {"rocksdb_running_flushes", "gauge", "Running flushes.", NODE(running_flushes)},
    {"rocksdb_writes_stopped", "gauge", "1 while RocksDB has stopped all writes.",
     NODE(writes_stopped)},
    {"rocksdb_delayed_write_bytes_per_second", "gauge",
     "Rate to which RocksDB slows writes down; 0 if writes are not slowed down.",
     NODE(delayed_writes_bytes_per_s)},
    {"rocksdb_range_tombstones", "gauge", "Range tombstones in the memtables.",
     NODE(range_tombstones)},
    {"slots_full", "gauge",
     "Slots led by this node that refuse appends because its disk, or those of a majority, are "
     "full.",
     NODE(slots_full)},
    {"backup_failures_total", "counter", "Backups and verifications of backups that failed.",
     NODE(backups_failed_total)},
};

/* If this is known. */
static const struct metrics_row unpurged_since_rows[] = {
    {"erasure_oldest_pending_timestamp_seconds", "gauge",
     "Time of the oldest delete whose messages may still be in files of this node; 0: none.",
     NODE(unpurged_since_s)},
};

/* If the delete records from before the start are counted. */
static const struct metrics_row unpurged_rows[] = {
    {"erasure_pending_deletes", "gauge",
     "Deletes whose messages may still be in files of this node.", NODE(unpurged_deletes)},
    {"erasure_pending_messages", "gauge",
     "Deleted messages that may still be in files of this node.", NODE(unpurged_messages)},
};

/* If the messages deleted before the start are purged. */
static const struct metrics_row unpurged_bytes_rows[] = {
    {"erasure_pending_bytes", "gauge",
     "Size of the deleted messages that may still be in files of this node, before compression. "
     "Unknown while some of them were deleted before the start of the process.",
     NODE(unpurged_bytes)},
};

/* If the size of the disk is known. */
static const struct metrics_row disk_rows[] = {
    {"disk_free_bytes", "gauge", "Free space on the disk of the data directory.",
     NODE(disk_free_bytes)},
    {"disk_soft_free_bytes", "gauge", "Free space below which appends are refused.",
     NODE(disk_soft_free_bytes)},
    {"disk_total_bytes", "gauge", "Size of the disk of the data directory.",
     NODE(disk_total_bytes)},
};

/* If a snapshot is open. */
static const struct metrics_row snapshot_rows[] = {
    {"rocksdb_oldest_snapshot_timestamp_seconds", "gauge",
     "Creation time of the oldest open snapshot, in seconds since 1970.", NODE(oldest_snapshot_s)},
};

/* If there is an intact backup. */
static const struct metrics_row backup_rows[] = {
    {"backup_last_success_timestamp_seconds", "gauge",
     "Creation time of the newest intact backup of this node, in seconds since 1970.",
     NODE(backup_last_s)},
    {"backup_last_success_size_bytes", "gauge", "Size of the newest intact backup of this node.",
     NODE(backup_last_bytes)},
};

static const struct {
    const char *name, *help;
    size_t offset; /* offset of a struct node_histogram */
} histograms[] = {
    {"fsync_seconds", "Duration of synced writes.", NODE(fsync)},
    {"apply_seconds", "Time to apply a batch of log entries.", NODE(apply)},
    {"commit_seconds", "Time from a proposal to its commit.", NODE(commit)},
    {"append_seconds", "Time to append messages on the leader, until the reply.", NODE(append)},
    {"loop_turn_seconds", "Duration of the turns of the node's event loop.", NODE(loop_turn)},
};

uint64_t metrics_field(const void *base, size_t offset)
{
    uint64_t value;
    memcpy(&value, (const char *)base + offset, sizeof(value));
    return value;
}

static void write_rows(struct buf *out, const char *prefix, const struct node_metrics *metrics,
                       const struct metrics_row *rows, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        metrics_head(out, prefix, rows[i].name, rows[i].type, rows[i].help);
        metrics_value(out, prefix, rows[i].name, metrics_field(metrics, rows[i].offset));
    }
}

static void write_node(struct buf *out, const char *prefix, const struct node_metrics *metrics)
{
    write_rows(out, prefix, metrics, node_rows, ARRAY_LEN(node_rows));
    if (metrics->has_unpurged_since)
        write_rows(out, prefix, metrics, unpurged_since_rows, ARRAY_LEN(unpurged_since_rows));
    if (metrics->has_unpurged_deletes)
        write_rows(out, prefix, metrics, unpurged_rows, ARRAY_LEN(unpurged_rows));
    if (metrics->has_unpurged_bytes)
        write_rows(out, prefix, metrics, unpurged_bytes_rows, ARRAY_LEN(unpurged_bytes_rows));
    if (metrics->purge_blocked_by != NULL) {
        metrics_head(out, prefix, "erasure_blocked", "gauge",
                     "What the running purge waits for. The value is always 1.");
        buf_printf(out, "%serasure_blocked{reason=\"%s\"} 1\n", prefix, metrics->purge_blocked_by);
    }
    if (metrics->disk_total_bytes != 0)
        write_rows(out, prefix, metrics, disk_rows, ARRAY_LEN(disk_rows));
    if (metrics->oldest_snapshot_s != 0)
        write_rows(out, prefix, metrics, snapshot_rows, ARRAY_LEN(snapshot_rows));
    if (metrics->backup_last_s != 0)
        write_rows(out, prefix, metrics, backup_rows, ARRAY_LEN(backup_rows));
}

static void write_histogram(struct buf *buf, const char *prefix, const char *name, const char *help,
                            const struct node_histogram *histogram)
{
    uint64_t sum = 0;
    metrics_head(buf, prefix, name, "histogram", help);
    for (int i = 0; i < NODE_HISTOGRAM_BUCKETS - 1; i++) {
        sum += histogram->buckets[i];
        buf_printf(buf, "%s%s_bucket{le=\"%g\"} %llu\n", prefix, name,
                   (double)((uint64_t)16 << i) / 1e6, (unsigned long long)sum);
    }
    sum += histogram->buckets[NODE_HISTOGRAM_BUCKETS - 1];
    buf_printf(buf, "%s%s_bucket{le=\"+Inf\"} %llu\n%s%s_sum %.6f\n%s%s_count %llu\n", prefix, name,
               (unsigned long long)sum, prefix, name, (double)histogram->sum_us / 1e6, prefix, name,
               (unsigned long long)sum);
}

static void write_catchups(struct buf *out, const char *prefix, const struct node_metrics *metrics)
{
    metrics_head(out, prefix, "catchup_total", "counter",
                 "Catch-ups completed by this node as leader, by mode and reason.");
    for (int mode = 0; mode < NODE_CATCHUP_MODES; mode++) {
        for (int reason = 0; reason < NODE_CATCHUP_REASONS; reason++)
            buf_printf(out, "%scatchup_total{mode=\"%s\",reason=\"%s\"} %llu\n", prefix,
                       node_catchup_mode_slug((enum node_catchup_mode)mode),
                       node_catchup_reason_slug((enum node_catchup_reason)reason),
                       (unsigned long long)metrics->catchups[mode][reason]);
    }
    metrics_head(out, prefix, "catchup_seconds_total", "counter",
                 "Total duration of the catch-ups completed by this node as leader.");
    buf_printf(out, "%scatchup_seconds_total %llu.%03llu\n", prefix,
               (unsigned long long)(metrics->catchup_ms_total / 1000),
               (unsigned long long)(metrics->catchup_ms_total % 1000));
}

/* These have the names that all Prometheus clients use, without a prefix. */
static void write_process(struct buf *out)
{
    struct process_metrics process;
    process_get_metrics(&process);
    const struct {
        const char *name, *help;
        uint64_t value; /* 0: unknown */
    } gauges[] = {
        {"process_resident_memory_bytes", "Resident memory of the process.",
         process.resident_bytes},
        {"process_virtual_memory_bytes", "Virtual memory of the process.", process.virtual_bytes},
        {"process_open_fds", "Open files and sockets.", process.open_fds},
        {"process_max_fds", "Maximum number of open files and sockets.", process.max_fds},
        {"process_threads", "Threads of the process.", process.threads},
        {"process_start_time_seconds", "Start time of the process, in seconds since 1970.",
         process.started_ms / 1000},
    };
    for (size_t i = 0; i < ARRAY_LEN(gauges); i++) {
        if (gauges[i].value == 0)
            continue;
        metrics_head(out, "", gauges[i].name, "gauge", gauges[i].help);
        metrics_value(out, "", gauges[i].name, gauges[i].value);
    }
    metrics_head(out, "", "process_cpu_seconds_total", "counter", "CPU time of all threads.");
    buf_printf(out, "process_cpu_seconds_total %llu.%06llu\n",
               (unsigned long long)(process.cpu_us / 1000000),
               (unsigned long long)(process.cpu_us % 1000000));
}

static void write_results(struct buf *out, const char *prefix, const char *name, const char *help,
                          uint64_t ok, uint64_t diverged, uint64_t unchecked)
{
    metrics_head(out, prefix, name, "counter", help);
    buf_printf(out, "%s%s{result=\"ok\"} %llu\n", prefix, name, (unsigned long long)ok);
    buf_printf(out, "%s%s{result=\"diverged\"} %llu\n", prefix, name, (unsigned long long)diverged);
    buf_printf(out, "%s%s{result=\"unchecked\"} %llu\n", prefix, name,
               (unsigned long long)unchecked);
}

static void write_checks(struct buf *out, const char *prefix, const struct node_metrics *metrics)
{
    write_results(out, prefix, "replica_comparisons_total",
                  "Comparisons of a replica's digest with that of this node.",
                  metrics->digests_equal_total, metrics->digests_different_total,
                  metrics->digests_unknown_total);
    write_results(out, prefix, "slot_checks_total",
                  "Consistency checks of slots led by this node, in which all rows are read.",
                  metrics->checks_ok_total, metrics->checks_diverged_total,
                  metrics->checks_unchecked_total);
}

/* Writes the expiry of the certificates that are configured. */
static void write_certificates(struct request *req, const char *prefix, uint64_t peers_s)
{
    static const char name[] = "certificate_expiry_timestamp_seconds";
    uint64_t http_s = http_certificate_expiry_s(req->http);
    if (http_s == 0 && peers_s == 0)
        return;
    metrics_head(&req->out, prefix, name, "gauge",
                 "Expiry time of the certificate, in seconds since 1970.");
    if (http_s != 0)
        buf_printf(&req->out, "%s%s{use=\"http\"} %llu\n", prefix, name,
                   (unsigned long long)http_s);
    if (peers_s != 0)
        buf_printf(&req->out, "%s%s{use=\"peers\"} %llu\n", prefix, name,
                   (unsigned long long)peers_s);
}

void metrics_run(struct request *req)
{
    const char *prefix = http_options_of(req->http)->metrics_prefix;
    struct node_metrics *metrics = arena_zero(&req->arena, sizeof(*metrics));
    struct buf *out = &req->out;
    node_get_metrics(http_node(req->http), metrics);
    metrics_head(out, prefix, "build_info", "gauge",
                 "Version of the server. The value is always 1.");
    buf_printf(out, "%sbuild_info{version=\"%s\"} 1\n", prefix, LETHE_VERSION);
    write_node(out, prefix, metrics);
    for (size_t i = 0; i < ARRAY_LEN(histograms); i++)
        write_histogram(out, prefix, histograms[i].name, histograms[i].help,
                        (const struct node_histogram *)(const void *)((const char *)metrics +
                                                                      histograms[i].offset));
    metrics_write_slots(req, prefix);
    metrics_write_alarms(req, prefix);
    write_catchups(out, prefix, metrics);
    write_checks(out, prefix, metrics);
    metrics_head(out, prefix, "http_connections", "gauge", "Open client connections.");
    metrics_value(out, prefix, "http_connections", http_connections(req->http));
    metrics_head(out, prefix, "http_inflight_bytes", "gauge",
                 "Size of the request bodies and replies in memory.");
    metrics_value(out, prefix, "http_inflight_bytes", http_inflight_bytes(req->http));
    metrics_head(out, prefix, "http_connections_refused_total", "counter",
                 "Connections closed because their address had too many.");
    metrics_value(out, prefix, "http_connections_refused_total",
                  http_refused_connections(req->http));
    struct http_stats *stats = arena_alloc(&req->arena, sizeof(*stats));
    http_sum_stats(req->http, stats);
    metrics_write_requests(stats, prefix, out);
    write_certificates(req, prefix, metrics->peer_certificate_expiry_s);
    metrics_head(out, prefix, "log_lines_dropped_total", "counter",
                 "Log lines that could not be written to stderr.");
    metrics_value(out, prefix, "log_lines_dropped_total", log_dropped());
    write_process(out);
    reply_send(req, 200, MEDIA_METRICS);
}
