/* SPDX-License-Identifier: Apache-2.0 */
/* The table of all options. Other modules can include it without linking src/config.
 *
 * A row begins with the module that reads the option:
 *   NODE     a field of struct node_options. Outside the loop, read a RELOAD option with TUNED
 *   HTTP     a field of struct http_options. Read a RELOAD option with HTTP_TUNED
 *   MAIN     only src/config and cmd/lethed read it
 *
 *   type     TEXT    a string of min to max bytes
 *            CHOICE  one of the words in `unit`
 *            NUMBER  an integer from min to max
 *            SIZE    bytes: 8MiB, 64KiB, 1GiB or a plain number
 *            TIME    stored in milliseconds: 250ms, 10s, 5m, 2h, 7d
 *            DAYS    a number of days, as 30 or 30d, stored in milliseconds
 *            BOOL    true or false
 *            LIST    at most max strings; comma-separated in the environment and in flags
 *   default  in the stored unit (bytes, milliseconds), as are min and max
 *   change   RELOAD: applied by SIGHUP; RESTART: applied by a restart; CREATION: fixed when the node or
 *            the cluster is created
 *   help     one or more sentences: what the option is, and what happens at its limit
 *
 * The order is that of the printed file, so options of a section must be adjacent. */
#ifndef CONFIG_OPTIONS_H
#define CONFIG_OPTIONS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct config_list {
    char **items;
    size_t count;
};

/* clang-format off */
#define CONFIG_KIB 1024ull
#define CONFIG_MIB (1024ull * 1024)
#define CONFIG_GIB (1024ull * 1024 * 1024)
#define CONFIG_MEMORY_MIN_BYTES (8 * CONFIG_MIB)
#define CONFIG_HOUR_MS (3600ull * 1000)
#define CONFIG_DAY_MS (24 * CONFIG_HOUR_MS)

#define CONFIG_TABLE(NODE, HTTP, MAIN) \
    /* field, key, type, default, min, max, unit, change, help */ \
    NODE(name, "node.name", TEXT, "", 0, 63, "", RESTART, \
      "Name of this node in cluster.members. If empty, it is the host name up to the first dot. In a cluster of one node, the name is optional and can be changed.") \
    NODE(data_dir, "node.data_dir", TEXT, "lethe-data", 1, 4096, "", RESTART, \
      "Data directory of this node. It is created if it does not exist.") \
    NODE(zone, "node.zone", TEXT, "", 0, 64, "", RESTART, \
      "Failure domain of this node, such as a rack. Replicas of a slot are placed in different zones if possible.") \
    NODE(submit_max_commands, "node.queue_max_commands", NUMBER, 1024, 1, 1048576, "requests", RELOAD, \
      "Maximum number of client writes in progress. Further writes get 503 queue_full. While writes are slow, the node uses a lower limit.") \
    NODE(submit_max_bytes, "node.queue_max_bytes", SIZE, 64 * CONFIG_MIB, 8 * CONFIG_MIB, 64 * CONFIG_GIB, "", RELOAD, \
      "Maximum total size of client writes in progress.") \
    MAIN(node_stop_timeout_ms, "node.stop_timeout", TIME, 10000, 0, CONFIG_HOUR_MS, "", RELOAD, \
      "How long a stopping node waits for requests in progress. If it still runs 15 s after that, for example because a disk hangs, it exits anyway.") \
    HTTP(listen, "http.listen", TEXT, "127.0.0.1:5001", 1, 255, "", RESTART, \
      "Address and port for clients. Use [::1]:5001 for IPv6, and 0.0.0.0:5001 for all interfaces.") \
    HTTP(admin_listen, "http.admin_listen", TEXT, "", 0, 255, "", RESTART, \
      "Separate address and port for administrative requests: those that need an access token with the role admin. If it is set, http.listen refuses these requests.") \
    MAIN(http_advertise, "http.advertise", TEXT, "", 0, 255, "", RESTART, \
      "Host and port at which clients reach this node. Tools that connect to each node use it, such as 'lethectl backup'. If empty, it is http.listen, with 0.0.0.0 or [::] replaced by the host of this node in cluster.members.") \
    HTTP(threads, "http.threads", NUMBER, 2, 1, 128, "threads", RESTART, \
      "Number of threads that serve client connections. On a large machine, the default is raised to half the number of processors, but to at most 32, and at most one for each 256 MiB of memory.") \
    HTTP(max_connections, "http.max_connections", NUMBER, 16000, 1, 64000, "connections", RELOAD, \
      "Maximum number of client connections. At the limit, a new connection closes the one that was idle for the longest time. If none is idle, the new one gets 503 busy. On a small machine or container, the default is lowered to 4 for each MiB of memory.") \
    HTTP(max_connections_per_address, "http.max_connections_per_address", NUMBER, 0, 0, 64000, "connections", RELOAD, \
      "Maximum number of connections from one address (IPv6: from one /64 network). At the limit, a new connection closes an idle one of that address, or else gets 503 busy. 0 means three quarters of http.max_connections, which is also the most that an address can get.") \
    HTTP(max_inflight_bytes, "http.max_inflight_bytes", SIZE, 512 * CONFIG_MIB, 8 * CONFIG_MIB, 1024 * CONFIG_GIB, "", RELOAD, \
      "Maximum memory for all requests, until clients have read their replies. Further requests get 503 busy. It should be at least 32 times http.max_message_bytes. On a small machine or container, the default is lowered to an eighth of the memory.") \
    HTTP(max_body_bytes, "http.max_body_bytes", SIZE, 8 * CONFIG_MIB, CONFIG_KIB, 8 * CONFIG_MIB, "", RELOAD, \
      "Maximum size of a request body. Larger requests get 413.") \
    HTTP(max_message_bytes, "http.max_message_bytes", SIZE, CONFIG_MIB, 1, 4 * CONFIG_MIB, "", RELOAD, \
      "Maximum size of a message payload. Larger messages get 413.") \
    HTTP(request_timeout_ms, "http.request_timeout", TIME, 10000, 10, CONFIG_HOUR_MS, "", RELOAD, \
      "Time limit for processing a request.") \
    HTTP(cors_origins, "http.cors_origins", LIST, {0}, 0, 16, "", RESTART, \
      "Origins whose web pages may send requests, such as https://app.example.org; * allows all. If the node has no access tokens and clients reach it by a domain name, also list the node's own URL: such a node refuses other domain names in the Host header, to prevent DNS rebinding.") \
    HTTP(tls_certificate, "http.tls.certificate", TEXT, "", 0, 4096, "", RESTART, \
      "PEM file with the certificate of this node and its chain. It is read again when it changes. Empty: HTTP without TLS.") \
    HTTP(tls_key, "http.tls.key", TEXT, "", 0, 4096, "", RESTART, \
      "PEM file with the private key of the certificate, without a passphrase.") \
    NODE(cluster_id, "cluster.name", TEXT, "lethe", 1, 64, "", CREATION, \
      "Name of the cluster, the same on all nodes.") \
    MAIN(cluster_listen, "cluster.listen", TEXT, "", 0, 255, "", RESTART, \
      "Address and port at which this node listens for the other nodes. If empty, the node uses its address in cluster.members. If that is a host name and not an IP address, the node listens on all interfaces, at the port of that address.") \
    MAIN(cluster_allow_insecure, "cluster.allow_insecure", BOOL, false, 0, 1, "", RESTART, \
      "Like auth.allow_insecure, but only for the connections between nodes: clients still need tokens. Only if nothing but the nodes can reach cluster.listen.") \
    MAIN(cluster_advertise, "cluster.advertise", TEXT, "", 0, 255, "", RESTART, \
      "Host and port at which the other nodes reach this node. Empty: its address in cluster.members.") \
    MAIN(cluster_members, "cluster.members", LIST, {0}, 0, 64, "", RESTART, \
      "This node and the other nodes of the cluster, as [NAME@]HOST:PORT. NAME defaults to HOST up to the first dot. All nodes can have the same list. A cluster of one node grows when you list more nodes here. To change the nodes of a larger cluster, use 'lethectl node'. Empty: a cluster of one node.") \
    NODE(auto_replace, "cluster.auto_replace", BOOL, true, 0, 1, "", RELOAD, \
      "Let a node that has lost its data directory rejoin automatically, as a new member that copies its data from the others. For that, a majority of the replicas of each slot must be up. Set the same value on all nodes, because any of them may make this decision.") \
    NODE(replica_count, "cluster.replica_count", NUMBER, 3, 1, 7, "replicas", CREATION, \
      "Number of replicas of each slot with which a new or restored cluster begins. To change it later, use 'lethectl replica set-count'. A cluster with fewer nodes has one replica per node.") \
    NODE(slot_count, "cluster.slot_count", NUMBER, 64, 1, 4096, "slots", CREATION, \
      "Number of slots (shards) into which the channels are divided.") \
    NODE(tick_ms, "cluster.tick", TIME, 100, 10, 10000, "", RESTART, \
      "Unit of time for detecting a failed leader. A leader sends a heartbeat every 3 ticks. After 15 to 29 ticks without a heartbeat, the other replicas elect a new leader. Raise it on a slow network.") \
    NODE(replica_lag_threshold, "cluster.replica_lag_threshold", NUMBER, 1000, 1, 1000000000, "entries", RELOAD, \
      "Number of Raft log entries by which a replica may be behind its leader before the metric replica_lag_count counts it.") \
    NODE(balance, "cluster.balance", BOOL, true, 0, 1, "", RELOAD, \
      "Move leaders automatically, so that each node leads about the same number of slots.") \
    NODE(catchup_bytes_per_s, "cluster.catchup_bytes_per_second", SIZE, 0, 0, 1024 * CONFIG_GIB, "", RELOAD, \
      "Maximum rate at which this node copies slots to replicas that are new, or too far behind to catch up from the Raft log. " \
      "With 0, the rate grows with the amount of stored data, and is at least 32 MiB per second.") \
    NODE(check_interval_ms, "cluster.check_interval", TIME, 24 * CONFIG_HOUR_MS, 0, 87600 * CONFIG_HOUR_MS, "", RELOAD, \
      "How often the slots that this node leads are checked. A check reads all data of each replica, to find one that is damaged or differs. 0s: no checks.") \
    NODE(cluster_tls_authority, "cluster.tls.authority", TEXT, "", 0, 4096, "", RESTART, \
      "PEM file with the CA certificates that sign the certificates of the nodes.") \
    NODE(cluster_tls_certificate, "cluster.tls.certificate", TEXT, "", 0, 4096, "", RESTART, \
      "PEM file with the certificate of this node. It must contain the URI lethe://CLUSTER/NAME (cluster.name and node.name). It is read again when it changes. Empty: no TLS between nodes.") \
    NODE(cluster_tls_key, "cluster.tls.key", TEXT, "", 0, 4096, "", RESTART, \
      "PEM file with the private key of the certificate, without a passphrase.") \
    NODE(cluster_tls_revoked, "cluster.tls.revoked", TEXT, "", 0, 4096, "", RESTART, \
      "PEM file with certificate revocation lists. It is read again when it changes, and connections to revoked nodes are closed. Empty: none.") \
    NODE(log_keep_applied, "cluster.raft_log_retention.keep_applied_logs", NUMBER, 100000, 0, 1000000000, "entries", RELOAD, \
      "Minimum number of entries to keep after they are applied.") \
    NODE(log_keep_hours, "cluster.raft_log_retention.keep_hours", NUMBER, 48, 0, 87600, "hours", RELOAD, \
      "Minimum time to keep entries.") \
    NODE(log_min_keep, "cluster.raft_log_retention.min_keep_logs", NUMBER, 10000, 0, 1000000000, "entries", RELOAD, \
      "Minimum number of entries to keep in total, counting also those that are not applied yet.") \
    NODE(log_max_bytes, "cluster.raft_log_retention.max_bytes", SIZE, 64 * CONFIG_MIB, CONFIG_MIB, 1024 * CONFIG_GIB, "", RELOAD, \
      "Size above which the log of a slot drops its oldest entries, in spite of the minimums. It keeps those that a replica needs after a running copy.") \
    NODE(delete_log_retention_ms, "delete_log.retention_days", DAYS, 30 * CONFIG_DAY_MS, 0, 36500 * CONFIG_DAY_MS, "days", RELOAD, \
      "How long a record is kept. It stays longer while a replica has not carried out its delete.") \
    NODE(delete_log_max_records, "delete_log.max_records", NUMBER, 1000000, 1, 1000000000, "records", RELOAD, \
      "Number of records in a slot above which the oldest records of expiries and edits are removed early. The records of deletes that clients have requested stay. A replica that has missed a removed record needs a full copy of the slot.") \
    NODE(erase_deadline_ms, "erasure.deadline", TIME, 24 * CONFIG_HOUR_MS, 1000, 87600 * CONFIG_HOUR_MS, "", RELOAD, \
      "Maximum time from a delete to the end of its purge. The purge starts after 50 to 70 % of this time: the longer the last one took, the earlier. A shorter time causes more disk writes.") \
    NODE(dedup_window_ms, "dedup.window", TIME, 24 * CONFIG_HOUR_MS, CONFIG_HOUR_MS, 365 * CONFIG_DAY_MS, "", RELOAD, \
      "How long a client_msg_no is remembered. Within this time, a retry gets the result of the first send. A later retry stores the message again.") \
    NODE(memory_bytes, "storage.memory_bytes", SIZE, 0, 0, 1024 * CONFIG_GIB, "", RESTART, \
      "Total memory for the caches and write buffers of this node. It does not include the memory for connections and requests. 0 means a quarter of the memory of the machine or container. Any other value must be at least 8MiB.") \
    NODE(disk_batches, "storage.disk_batches", CHOICE, "auto", 0, 0, "auto|loop|thread", RESTART, \
      "Which thread does small writes to a fast disk. With 'loop', the node's event loop does them, which saves waking another thread. With 'thread', a separate thread does them, so that the event loop can work meanwhile. 'auto' chooses 'loop' on machines with up to four processors.") \
    NODE(disk_soft_free_bytes, "storage.soft_free_bytes", SIZE, 512 * CONFIG_MIB, 0, 1024 * CONFIG_GIB, "", RELOAD, \
      "If the free disk space falls below this size, new messages are refused with 507. Reads and deletes continue.") \
    NODE(disk_hard_free_bytes, "storage.hard_free_bytes", SIZE, 64 * CONFIG_MIB, 0, 1024 * CONFIG_GIB, "", RELOAD, \
      "If the free disk space falls below this size, the node also refuses the new messages that other nodes replicate to it. It releases its reserved space (ballast_bytes), so that deletes still work. At most half of soft_free_bytes.") \
    NODE(disk_ballast_bytes, "storage.ballast_bytes", SIZE, 64 * CONFIG_MIB, 0, 64 * CONFIG_GIB, "", RESTART, \
      "Size of a file that only reserves disk space. The node removes it when the disk is full, because deleting messages needs space too. 0: none.") \
    HTTP(tokens_file, "auth.tokens_file", TEXT, "", 0, 4096, "", RESTART, \
      "File with access tokens, one per line, as made by 'lethed token'. It is read again when it changes. Empty: a node on loopback serves only its own account and root, and any other takes the variable LETHE_TOKEN as its only token.") \
    MAIN(auth_allow_insecure, "auth.allow_insecure", BOOL, false, 0, 1, "", RESTART, \
      "Allow other accounts and other machines to connect as clients without access tokens, and as nodes without TLS. Only for trusted networks.") \
    MAIN(log_level, "log.level", CHOICE, "info", 0, 0, "error|warn|info|debug", RELOAD, \
      "Lowest level that is logged. It does not apply to audit messages, which record who did what; only log.modules sets their level.") \
    MAIN(log_modules, "log.modules", LIST, {0}, 0, 16, "", RELOAD, \
      "Levels of single modules as MODULE=LEVEL, such as net=debug.") \
    MAIN(log_format, "log.format", CHOICE, "text", 0, 0, "text|json", RELOAD, \
      "Format of log messages.") \
    HTTP(log_access, "log.access", BOOL, false, 0, 1, "", RELOAD, \
      "Log each request with its path, status, size, duration and the name of its token. At most 1,000 requests per second are logged.") \
    HTTP(audit_reads, "log.audit_reads", BOOL, false, 0, 1, "", RELOAD, \
      "Also write audit messages for admin requests that change nothing. Changes and refused requests always have one.") \
    HTTP(metrics_prefix, "metrics.prefix", TEXT, "lethe_", 1, 63, "", RESTART, \
      "Prefix of the metric names at /metrics.")

/* Descriptions of sections in the printed file. */
#define CONFIG_SECTIONS(X) \
    X("node", "This node and its data.") \
    X("http", "Connections of clients.") \
    X("http.tls", "TLS for clients (1.2 and 1.3).") \
    X("cluster", "The other nodes, and the distribution of data.") \
    X("cluster.tls", "Mutual TLS between nodes. Needs authority, certificate and key, on all nodes.") \
    X("cluster.raft_log_retention", "The Raft log of each slot keeps old entries, so that a node that was down can catch up from them. An entry stays while any of the three minimums below requires it. It is removed earlier if the log grows too large, or if deleted messages must be removed from the log's files.") \
    X("delete_log", "The delete log has a record of each delete, expiry and edit. It is the audit trail, and tells a replica that was down which deletes it has missed.") \
    X("erasure", "A deleted message is unreadable at once, but its bytes stay on the disk until the node rewrites the files that contain them. That is called a purge.") \
    X("dedup", "A sender can give a message an id, the client_msg_no, so that a retry does not store the message twice.") \
    X("storage", "Memory and disk space.") \
    X("auth", "Access control.") \
    X("log", "Log messages on stderr.") \
    X("metrics", "Metrics for Prometheus.")

/* ---- arguments for CONFIG_TABLE: macros that expand one row ------------------------------------- */

#define CONFIG_SKIP(...)

/* Declares the option as a field of a struct. */
#define CONFIG_FIELD(field, key, type, ...) CONFIG_TYPE_##type field;
#define CONFIG_TYPE_TEXT const char *
#define CONFIG_TYPE_CHOICE const char *
#define CONFIG_TYPE_NUMBER uint64_t
#define CONFIG_TYPE_SIZE uint64_t
#define CONFIG_TYPE_TIME uint64_t
#define CONFIG_TYPE_DAYS uint64_t
#define CONFIG_TYPE_BOOL bool
#define CONFIG_TYPE_LIST struct config_list

/* Initializes that field with the option's default. */
#define CONFIG_INIT(field, key, type, default_, ...) .field = default_,

/* Expands to a statement that copies a RELOAD option from `from` to `to` atomically, because other threads read
 * `to`. It deliberately does not compile for strings and lists, because a reload frees their old values. */
#define CONFIG_TUNE(field, key, type, default_, min, max, unit, change, help) CONFIG_TUNE_##change(field)
#define CONFIG_TUNE_RELOAD(field) \
    __atomic_store_n(&to->field, _Generic(from->field, uint64_t: from->field, bool: from->field), __ATOMIC_RELAXED);
#define CONFIG_TUNE_RESTART(field)
#define CONFIG_TUNE_CREATION(field)
/* clang-format on */

#endif
