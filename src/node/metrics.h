/* SPDX-License-Identifier: Apache-2.0 */
/* The metrics of a node. Each row of the tables below has a field of struct node_metrics, its name at /metrics, and
 * its help text. Part of node.h. */
#ifndef NODE_METRICS_H
#define NODE_METRICS_H

#include "node/node.h"

/* clang-format off */
/* Counters that STAT_ADD increases. */
#define NODE_COUNTERS(X) \
    X(deletes_total, "message_delete_total", \
      "Delete operations, including expiries, that this node applied from its Raft log.") \
    X(range_deletes_total, "message_delete_range_total", \
      "Delete operations in message_delete_total that covered more than one message.") \
    X(deleted_messages_total, "messages_deleted_total", "Messages deleted on this node.") \
    X(appended_messages_total, "messages_appended_total", "New messages stored by this node as leader.") \
    X(duplicates_total, "duplicates_total", \
      "Retried messages that were recognized, and not stored twice.") \
    X(proposals_refused_total, "proposals_refused_total", "Writes refused before they reached the Raft log.") \
    X(outcome_unknown_total, "outcome_unknown_total", "Writes that timed out before their outcome was known.") \
    X(reads_total, "reads_total", "Reads started on this node.") \
    X(reads_forwarded_total, "reads_forwarded_total", "Reads that another node carried out for this one.") \
    X(reads_for_others_total, "reads_for_others_total", "Reads that this node carried out for other nodes.") \
    X(apply_pauses_total, "apply_pauses_total", \
      "Writes that made their slot wait for a disk read. The other slots continued.") \
    X(apply_stalls_total, "apply_stalls_total", \
      "Writes that made all slots of this node wait for a disk read.") \
    X(packets_dropped_total, "packets_dropped_total", \
      "Raft packets not sent to other nodes: a connection was down, a queue was full, or entries could not be read.") \
    X(leader_changes_total, "leader_changes_total", "Leader changes seen by this node.") \
    X(catchup_failed_total, "catchup_failed_total", "Catch-ups that this node started as leader and that failed.") \
    X(client_received_bytes, "http_received_bytes_total", "Received bytes of request bodies.") \
    X(client_sent_bytes, "http_sent_bytes_total", "Sent bytes of reply bodies.") \
    X(catchup_sent_bytes_total, "catchup_sent_bytes_total", "Bytes sent in catch-ups.") \
    X(catchup_received_bytes_total, "catchup_received_bytes_total", "Bytes received in catch-ups.") \
    X(refused_chunks_total, "refused_chunks_total", "Pieces of catch-up data that were refused.") \
    X(full_syncs_total, "replica_full_sync_total", "Full copies of a slot received by this node.") \
    X(recoveries_total, "replica_recovery_total", \
      "Catch-ups in which this node received the changed data of a slot, or a full copy.") \
    X(purges_total, "erasure_purges_total", \
      "Passes that removed the bytes of deleted messages from the files of this node.")

/* Counters that STAT_ADD increases, and that /metrics shows as label values of one metric (http/cluster/metrics.c). */
#define NODE_COUNTER_PARTS(X) \
    X(digests_equal_total) X(digests_different_total) X(digests_unknown_total) \
    X(checks_ok_total) X(checks_diverged_total) X(checks_unchecked_total)

/* Counters of the connections to other nodes, from struct node_link_stats. */
#define NODE_LINK_COUNTERS(X) \
    X(peer_bytes_sent_total, "peer_sent_bytes_total", "Bytes sent to other nodes.") \
    X(peer_bytes_received_total, "peer_received_bytes_total", "Bytes received from other nodes.") \
    X(peer_garbage_total, "peer_garbage_total", "Invalid frames received from other nodes.") \
    X(peer_refused_total, "peer_refused_total", "Connections from other nodes that were refused.") \
    X(peer_certificate_refused_total, "peer_certificate_refused_total", \
      "Connections from other nodes refused because of a missing, invalid or wrong certificate.")

/* Counters of the caches, which stats.c collects. */
#define NODE_CACHE_COUNTERS(X) \
    X(block_hits_total, "rocksdb_block_cache_hits_total", \
      "Blocks that lookups found in the block cache, estimated from a sample.") \
    X(block_misses_total, "rocksdb_block_cache_misses_total", \
      "Blocks that lookups read from files, estimated from a sample.") \
    X(channel_hits_total, "channel_cache_hits_total", "Writes that found their channel in the cache.") \
    X(channel_misses_total, "channel_cache_misses_total", "Writes that had to read their channel from RocksDB.") \
    X(page_hits_total, "message_cache_hits_total", "Pages that the cache of the newest messages has served.") \
    X(page_misses_total, "message_cache_misses_total", "Pages that were read from RocksDB, such as those of old history.")

/* Current values, which stats.c collects. /metrics leaves out those that are NODE_UNKNOWN. */
#define NODE_GAUGES(X) \
    X(channel_cache_bytes, "channel_cache_bytes", "Memory used by the cache of channels.") \
    X(channel_cache_limit_bytes, "channel_cache_limit_bytes", \
      "The part of storage.memory_bytes for the cache of channels.") \
    X(message_cache_bytes, "message_cache_bytes", "Memory used by the cache of the newest messages of channels.") \
    X(message_cache_limit_bytes, "message_cache_limit_bytes", \
      "The part of storage.memory_bytes for the cache of the newest messages.") \
    X(submit_queue_depth, "submit_queue_depth", "Operations waiting for the node's event loop.") \
    X(open_calls, "open_calls", "Reads, writes and other operations in progress in the node.") \
    X(log_max_bytes, "raft_log_limit_bytes", \
      "Size above which the Raft log of a slot drops its oldest entries: cluster.raft_log_retention.max_bytes.") \
    X(tail_bytes, "raft_tail_bytes", "Size of the log entries kept in memory.") \
    X(peer_queued_bytes, "peer_queued_bytes", "Bytes waiting to be sent to other nodes.") \
    X(unapplied_entries, "unapplied_entries", "Entries in the Raft logs of this node that it has not applied yet.") \
    X(slots_full, "slots_full", \
      "Slots led by this node that refuse new messages, because this node or too many replicas lack disk space.") \
    X(unpurged_since_s, "erasure_oldest_pending_timestamp_seconds", \
      "When the oldest data that awaits a purge on this node was deleted, in seconds since 1970; 0 if there is none.") \
    X(unpurged_deletes, "erasure_pending_deletes", "Deletes whose messages may still be in files of this node.") \
    X(unpurged_messages, "erasure_pending_messages", "Deleted messages that may still be in files of this node.") \
    X(unpurged_bytes, "erasure_pending_bytes", \
      "Size of the deleted messages that may still be in files of this node, before compression. Unknown if any of them was deleted before the node last started.") \
    X(consumer_lag_s, "consumer_lag_seconds", \
      "Age of the oldest delete that a consumer has not confirmed, in the slots that this node leads.") \
    X(last_backup_s, "last_backup_timestamp_seconds", \
      "Time at which the last backup (full or differential) ended, in seconds since 1970; 0: there was none.") \
    X(last_full_backup_s, "last_full_backup_timestamp_seconds", \
      "Time at which the last full backup of the cluster ended, in seconds since 1970; 0: there was none.") \
    X(schedule_changed_s, "backup_schedule_timestamp_seconds", \
      "Time at which the schedule last saved a backup, or else began, in seconds since 1970; 0: there is no schedule.") \
    X(has_old_data, "old_data_remains", "1 while the old data of a restore is not known to be erased.") \
    X(disk_soft_free_bytes, "disk_soft_free_bytes", "Free space below which new messages are refused.")

/* Gauges that are copied from the fields of the same name in struct store_stats. */
#define NODE_STORE_GAUGES(X) \
    X(memtable_bytes, "rocksdb_memtable_bytes", "Memory used by memtables.") \
    X(block_cache_bytes, "rocksdb_block_cache_bytes", "Memory used by the block cache, with indexes and filters.") \
    X(block_cache_limit_bytes, "rocksdb_block_cache_limit_bytes", \
      "The part of storage.memory_bytes for the block cache, open SST files and the index of the Raft log.") \
    X(table_readers_bytes, "rocksdb_table_readers_bytes", "Memory used by open SST files.") \
    X(live_sst_bytes, "rocksdb_live_sst_bytes", "Size of the live SST files.") \
    X(raft_log_bytes, "raft_log_files_bytes", "Size of the files of the Raft log.") \
    X(wal_bytes, "rocksdb_wal_bytes", "Size of the write-ahead logs.") \
    X(pending_compaction_bytes, "rocksdb_pending_compaction_bytes", "Estimated number of bytes to be compacted.") \
    X(background_errors, "rocksdb_background_errors", "Background errors of RocksDB.") \
    X(snapshots, "rocksdb_snapshots", "Open snapshots.") \
    X(immutable_memtables, "rocksdb_immutable_memtables", "Memtables waiting to be flushed.") \
    X(running_compactions, "rocksdb_running_compactions", "Running compactions.") \
    X(writes_stopped, "rocksdb_writes_stopped", "1 while RocksDB has stopped all writes.") \
    X(delayed_writes_bytes_per_s, "rocksdb_delayed_write_bytes_per_second", \
      "Rate to which RocksDB slows writes down; 0 if writes are not slowed down.") \
    X(range_tombstones_in_memtables, "rocksdb_range_tombstones", "Range tombstones in the memtables.") \
    X(disk_free_bytes, "disk_free_bytes", "Free space on the disk of the data directory.") \
    X(disk_total_bytes, "disk_total_bytes", "Size of the disk of the data directory.") \
    X(oldest_snapshot_s, "rocksdb_oldest_snapshot_timestamp_seconds", \
      "Creation time of the oldest open snapshot, in seconds since 1970.")

/* Histograms of durations, filled by stat_observe. */
#define NODE_HISTOGRAMS(X) \
    X(fsync, "fsync_seconds", "Duration of writes to the disk, including their fsync.") \
    X(commit, "commit_seconds", "Time until a majority of the replicas has a new write on disk.")
/* clang-format on */

enum { NODE_HISTOGRAM_BUCKETS = 24 };
/* Bucket i counts durations up to 2^i * 16 microseconds, the last one all longer ones. */
struct node_histogram {
    uint64_t count, sum_us, buckets[NODE_HISTOGRAM_BUCKETS];
};

struct node_metrics {
#define X(field, ...) uint64_t field;
    NODE_COUNTERS(X)
    NODE_COUNTER_PARTS(X)
    NODE_LINK_COUNTERS(X)
    NODE_CACHE_COUNTERS(X)
    NODE_GAUGES(X)
    NODE_STORE_GAUGES(X)
#undef X
#define X(field, ...) struct node_histogram field;
    NODE_HISTOGRAMS(X)
#undef X
    /* replicas brought up to date by this node, by mode and reason */
    uint64_t catchups[NODE_CATCHUP_MODES][NODE_CATCHUP_REASONS];
    uint64_t peer_certificate_expiry_s; /* Unix time; 0: no TLS */
    struct node_overdue overdue[NODE_WORKS];
    struct node_verdict verdict;
};

void node_get_metrics(struct node *node, struct node_metrics *ret);

#endif
