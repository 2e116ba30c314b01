/* SPDX-License-Identifier: Apache-2.0 */
/* The database of a node: rows and Raft logs of all slots, written in atomic batches, and the promise
 * file, which records what the node has acknowledged.
 * Thread: any, except store_open and store_close, which run while no other thread uses the store.
 * A batch, an iterator and a store_value belong to one thread at a time. Only the thread that
 * applies entries calls store_put_applied. */
#ifndef STORE_STORE_H
#define STORE_STORE_H

#include <stdatomic.h>

#include "base/buf.h"
#include "base/why.h"
#include "raftlog/raftlog.h"
#include "store/rows.h"

struct store;
struct store_batch;
struct store_snapshot;
struct store_iter;

enum store_family {
    STORE_DEFAULT, /* identity, number of starts, starts of other nodes, times of purges */
    STORE_SLOTS,   /* applied positions, Raft configurations, values of enum store_slot_key */
    STORE_MESSAGES,
    STORE_CHANNELS,
    STORE_DELETED,
    STORE_DELETE_LOG, /* records of deletes by log index; indexes of them by channel, of edits, and of ttls (ttl.h) */
    STORE_DEDUP,
    STORE_USERS, /* the channels in which each user has written, and jobs that delete a user's messages */
    STORE_FAMILIES
};

enum { STORE_FORMAT = 1 };         /* version of keys and rows; store_open refuses others */
#define STORE_ALL_SLOTS UINT32_MAX /* for store_iter_slot_messages, store_iter_slot_deleted */

enum { STORE_STARTS_MAX = 64, STORE_NONCE_BYTES = 16 };

/* The defaults of store_options_init. */
enum { STORE_BLOCK_CACHE_BYTES = 32 << 20, STORE_MEMTABLE_BYTES = 128 << 20 };

struct store_options {
    const char *dir;        /* the data directory; RocksDB uses dir/db, the Raft log dir/log */
    bool create;            /* create a database if there is none */
    bool read_only;         /* for tools: changes nothing, not even the number of starts */
    const char *cluster_id; /* 1-64 bytes; NULL with read_only: any */
    uint64_t node_id;       /* of a new data directory, 1..65535 */
    uint32_t slot_count;
    uint64_t new_incarnation;                   /* random number of a new data directory */
    uint8_t start_nonce[STORE_NONCE_BYTES];     /* of this start; all zero: random */
    uint64_t block_cache_bytes, memtable_bytes; /* total; the first includes all indexes, filters, open tables */
    uint32_t max_background_jobs;
    /* Other nodes have the data, too: open even if the log has lost entries, and set STORE_SLOT_SUSPECT if needed.
     * With read_only, a damaged promise file counts as a missing one. */
    bool accept_short_log;
    /* If set, its result replaces accept_short_log, which it gets as `otherwise`. It may read only values of slots. */
    bool (*has_peers)(struct store *store, bool otherwise);
    uint64_t boot_id; /* of this start of the machine; 0: unknown */
};

struct store_identity {
    uint32_t format;
    char cluster_id[65];
    uint64_t node_id, incarnation;
    uint64_t boot; /* number of starts */
    uint32_t slot_count;
    bool created; /* by this open */
    /* Nonces of the last starts, newest first. They differ if a copy of the data directory was started. */
    uint8_t starts[STORE_STARTS_MAX][STORE_NONCE_BYTES];
    uint32_t starts_count;
};

/* A restore builds in this folder of the data directory, moves the files up, and removes it. */
#define STORE_UNFINISHED "unfinished-lethe-restore"

void store_options_init(struct store_options *options);
/* Opens the database, or creates it if options->create is set. Unless read_only is set, it stores the
 * next number of starts and the nonce of this start. On success the caller owns *ret_store.
 * Errors: ERR_NOT_FOUND       there is no database, and create is false
 *         ERR_WRONG_IDENTITY  it belongs to another cluster; nothing was changed
 *         ERR_WRONG_FORMAT    it has another format
 *         ERR_LOG_TOO_SHORT   the write-ahead log is damaged; the Raft log is behind the promise file
 *                             (unless accept_short_log); or only one of database and promise file exists
 *         ERR_BAD_CONFIG      an option is out of range, or the directory has STORE_UNFINISHED
 *         ERR_LOCKED          another process has opened it
 *         ERR_DISK_FAILED     why has the error of the disk */
MUST_USE enum err store_open(const struct store_options *options, struct store **ret_store, struct why *why);
void store_close(struct store *store); /* NULL is allowed. Asserts that no iterator is open. */
const struct store_identity *store_identity(const struct store *store);

/* ---- batches ------------------------------------------------------------------------------ */
struct store_batch *store_batch_new(struct store *store);
void store_batch_free(struct store_batch *batch);
void store_batch_clear(struct store_batch *batch);
size_t store_batch_bytes(const struct store_batch *batch);   /* approximate size on disk */
uint32_t store_batch_count(const struct store_batch *batch); /* number of operations */
/* Writes the batch, and empties it, also on failure. With sync, this write and all earlier calls of store_write are
 * durable when it returns. To sync only earlier writes, pass an empty batch with sync.
 * Rows are one atomic write, and what belongs to the Raft log is another one. If the batch has both, the rows are
 * durable before the log is written (README.md).
 * Errors: ERR_DISK_FAILED  the result is unknown: the process must stop and not write again
 *         ERR_REOPEN       a compaction met a damaged table: all writes fail until the store is opened again */
MUST_USE enum err store_write(struct store *store, struct store_batch *batch, bool sync, struct why *why);
/* Writes rows that entries of the Raft log have changed. This is faster than store_write, because the rows are not
 * written to a log of their own: a crash removes them, unless a later store_flush has ended. So the entries must stay
 * in the Raft log until then, and the caller applies them again. Errors: as store_write */
MUST_USE enum err store_write_applied(struct store *store, struct store_batch *batch, struct why *why);
/* Writes a batch that has no rows, and syncs the Raft log. Does not sync rows that were written earlier. */
MUST_USE enum err store_write_log(struct store *store, struct store_batch *batch, struct why *why);
bool store_batch_has_rows(const struct store_batch *batch);

/* ---- the Raft log ------------------------------------------------------------------------- */
void store_put_hard_state(struct store_batch *batch, uint32_t slot, const struct raftlog_state *row);
void store_put_entry(struct store_batch *batch, uint32_t slot, const struct raftlog_entry *row);
/* Removes the entries from this one on, which conflict with those of a newer leader. */
void store_truncate_suffix(struct store_batch *batch, uint32_t slot, uint64_t from);
/* Removes the entries up to this one, which becomes the base of the log. */
void store_compact_prefix(struct store_batch *batch, uint32_t slot, uint64_t through, uint64_t through_term);
/* Removes all entries. The log continues after this position. */
void store_reset_log(struct store_batch *batch, uint32_t slot, uint64_t index, uint64_t term);
/* Returns the last entry that must be removed before the log can delete its oldest file; see raftlog_oldest. */
uint64_t store_log_oldest(struct store *store, uint32_t slot, uint64_t entries_bytes);
/* As raftlog_move, for a slot whose entries cannot be removed yet. */
MUST_USE enum err store_move_log(struct store *store, uint32_t slot, struct why *why);
/* As raftlog_renew if `begins`, else as raftlog_continue_renewal. ret_has_more: the renewal has paused. */
MUST_USE enum err store_renew_log(struct store *store, bool begins, bool *ret_has_more, struct why *why);
/* As raftlog_get_files. */
void store_get_log_files(struct store *store, uint32_t *ret_oldest, uint32_t *ret_newest);
/* Returns the last entry of the log, also if store_log_bounds ends before it. store_get_entry reads such entries. */
uint64_t store_log_end(struct store *store, uint32_t slot);
/* Whether store_open found a damaged part of the log. */
bool store_has_damaged_log(const struct store *store);
/* A Raft configuration, encoded by src/wire, and the index of its entry. Truncation and compaction do not
 * remove these rows: call store_remove_config. */
void store_put_config(struct store_batch *batch, uint32_t slot, uint64_t index, uint64_t term, struct bytes config);
void store_remove_config(struct store_batch *batch, uint32_t slot, uint64_t index);
/* Small values of a slot, which the store does not interpret. Putting an empty value removes it. */
enum store_slot_key {
    STORE_SLOT_FLOOR = 1, /* records of deletes up to this index were removed */
    /* An install is not complete. If STORE_SLOT_SINK is missing, the slot's data was removed from this node */
    STORE_SLOT_INSTALLING,
    /* Slot 0: why this node may not take part: it was removed, or its data directory is an old copy */
    STORE_SLOT_TOMBSTONE,
    /* Dedup generations: groups of client_msg_no records that expire together */
    STORE_SLOT_GENERATIONS,
    STORE_SLOT_STATE,         /* of src/msg */
    STORE_SLOT_SINK,          /* progress of an unfinished install */
    STORE_SLOT_QUARANTINE,    /* this replica has wrong rows, and serves no reads */
    STORE_SLOT_MEMBERS,       /* slot 0: the member table */
    STORE_SLOT_KNOWN_MEMBERS, /* slot 0: the newest member table that this node received */
    STORE_SLOT_TIME,          /* slot 0: the trusted time, as le64; see node/engine/cluster_time.c */
    STORE_SLOT_CLUSTER,       /* slot 0: the cluster that the data directory belongs to */
    STORE_SLOT_ERASE,         /* deletes up to this log index are to be purged now */
    STORE_SLOT_SEQ_BASE,      /* the first message of a channel gets the seq after this one */
    STORE_SLOT_FORGOTTEN,     /* log index of the last command that removed the name of a channel from rows */
    STORE_SLOT_REMAINS,       /* the last mark; see store_put_mark */
    STORE_SLOT_EXPIRED,       /* mark: dedup rows were removed */
    STORE_SLOT_REPLACED,      /* mark: rows of any family were removed */
    STORE_SLOT_PURGED,        /* see store_put_purged */
    STORE_SLOT_SUSPECT,       /* the log may have lost promises that the promise file lacks, too */
    STORE_SLOT_PREDECESSOR,   /* slot 0: the cluster that a restore has replaced, as STORE_SLOT_CLUSTER */
    STORE_SLOT_CONSUMERS,     /* slot 0: the named readers of the feed; see msg/apply/consumers.c */
    STORE_SLOT_RULES,         /* the retention rules; see msg/apply/expiry.c */
    STORE_SLOT_CURRENT,       /* when this replica was last known to be up to date: struct row_current */
    STORE_SLOT_RESTORED,      /* this restored replica has not yet deleted what is due, and serves no reads */
};
void store_put_current(struct store_batch *batch, uint32_t slot, struct row_current row);
void store_put_slot_value(struct store_batch *batch, uint32_t slot, enum store_slot_key key, struct bytes value);
/* A mark says that files of this node have bytes that must be purged, and that no delete record leads to. They are gone
 * when the slot is purged up to the log index. Marks are not replicated. kind is STORE_SLOT_REMAINS for bytes in the
 * Raft log. STORE_SLOT_EXPIRED and STORE_SLOT_REPLACED are for bytes in tables, and write STORE_SLOT_REMAINS as well. */
void store_put_mark(struct store_batch *batch, uint32_t slot, enum store_slot_key kind, struct row_mark mark);
/* Stores that this node had purged the slot up to a log index at a time. store_get_mark reads the last one with
 * STORE_SLOT_PURGED. Each one with an index also stays until store_remove_purge_times. Not replicated. */
void store_put_purged(struct store_batch *batch, uint32_t slot, struct row_mark purged);
void store_remove_purge_times(struct store_batch *batch, uint32_t slot, uint64_t through_index);
/* Finds the first purge that has reached the log index. Errors: ERR_NOT_FOUND, ERR_CORRUPT, ERR_DISK_FAILED */
MUST_USE enum err store_find_purge_time(struct store *store, uint32_t slot, uint64_t index, struct row_mark *ret);

/* ---- other nodes ---------------------------------------------------------------------------- */
/* Changes the id of this data directory, in store_identity at once. Only before it has voted or stored an entry. */
void store_put_node_id(struct store_batch *batch, struct store *store, uint64_t node_id);
/* One row per node. node_id: 1..65535. */
void store_put_peer(struct store_batch *batch, uint64_t node_id, const struct row_peer *row);

/* ---- the applied state -------------------------------------------------------------------- */
void store_put_applied(struct store_batch *batch, uint32_t slot, const struct row_applied *row);
void store_put_message(struct store_batch *batch, uint32_t slot, struct channel channel, uint64_t seq,
                       const struct row_message *row);
/* Removes rows [start, end]. */
void store_remove_messages(struct store_batch *batch, uint32_t slot, struct channel channel, uint64_t start,
                           uint64_t end);
/* The index of edited messages. Whoever writes or removes a message with an edit does the same here, in that batch. */
void store_put_edit(struct store_batch *batch, uint32_t slot, struct channel channel, uint64_t seq,
                    const struct row_edit *row);
void store_remove_edit(struct store_batch *batch, uint32_t slot, struct channel channel, uint64_t seq);
void store_put_channel(struct store_batch *batch, uint32_t slot, struct channel channel, const struct row_channel *row);
void store_remove_channel(struct store_batch *batch, uint32_t slot, struct channel channel); /* only this row */
void store_put_deleted(struct store_batch *batch, uint32_t slot, struct channel channel, const struct row_deleted *row);
/* Removes the intervals with these starts, which ascend. There must be no others between them. */
void store_remove_deleted(struct store_batch *batch, uint32_t slot, struct channel channel, const uint64_t *starts,
                          size_t count);
void store_put_delete_record(struct store_batch *batch, uint32_t slot,
                             const struct row_delete_record *row); /* and its index by channel */
void store_remove_delete_record(struct store_batch *batch, uint32_t slot, const struct row_delete_record *row);
void store_put_dedup(struct store_batch *batch, uint32_t slot, uint64_t generation, struct channel channel,
                     struct hash128 id, const struct row_dedup *row);
void store_remove_dedup(struct store_batch *batch, uint32_t slot, uint64_t generation, struct channel channel,
                        struct hash128 id);
void store_remove_dedup_generation(struct store_batch *batch, uint32_t slot, uint64_t generation);
void store_put_user_channel(struct store_batch *batch, uint32_t slot, struct bytes from_uid, struct channel channel,
                            const struct row_user_channel *row);
void store_remove_user_channel(struct store_batch *batch, uint32_t slot, struct bytes from_uid, struct channel channel);
void store_put_user_deletion(struct store_batch *batch, uint32_t slot, const struct row_user_deletion *row);
void store_remove_user_deletion(struct store_batch *batch, uint32_t slot, uint64_t log_index);
/* Removes the applied state of a slot before a full install: messages, channels, deleted intervals,
 * delete log, dedup, users, and the slot values FLOOR, GENERATIONS, STATE, MEMBERS and ERASE. It keeps the Raft log, the
 * configurations, the other values and the applied position, which the caller sets in the same batch. */
void store_remove_slot_state(struct store_batch *batch, uint32_t slot);

/* ---- reads: snapshot NULL reads the newest state ------------------------------------------- */
struct store_snapshot *store_snapshot_new(struct store *store);
void store_snapshot_free(struct store *store, struct store_snapshot *snapshot); /* NULL is allowed */

/* For threads that others depend on. While it is set, a read of this thread that would wait for a table fails with
 * ERR_WOULD_WAIT, and an iterator ends with it. Repeat the read on a thread that may wait: that brings its blocks into
 * the cache, except for scans of a whole slot. They can leave it again at any time. One read in a while still waits, to
 * find out whether files are slow (rocks_wait.c). Reads of the Raft log are not affected. Returns the earlier setting;
 * restore it before the thread does other work, and close iterators before. */
bool store_forbid_waiting(bool is_forbidden);
/* Whether a read has failed so since this thread's last store_forbid_waiting. If so, discard what was concluded from all
 * these reads, also another error: rows that an iterator did not return can seem to be lost. */
bool store_would_have_waited(void);
/* Each lookup and each step of an iterator that this thread makes changes *count, which is odd during it. So another
 * thread can tell slow work from a read that hangs. NULL ends that. */
void store_count_reads(atomic_uint *count);

/* Memory that the pointers in a returned row refer to. Valid until the next read with the same value. */
struct store_value {
    struct buf raw;   /* owned */
    struct buf extra; /* owned */
};
void store_value_init(struct store_value *value);
void store_value_done(struct store_value *value);

/* Errors of all reads: ERR_NOT_FOUND, ERR_CORRUPT (wrong checksum), ERR_DISK_FAILED, ERR_WOULD_WAIT */
MUST_USE enum err store_get_peer(struct store *store, uint64_t node_id, struct row_peer *ret);
MUST_USE enum err store_get_hard_state(struct store *store, uint32_t slot, struct raftlog_state *ret);
MUST_USE enum err store_get_entry(struct store *store, uint32_t slot, uint64_t index, struct store_value *value,
                                  struct raftlog_entry *ret);
/* The base is the position before the first entry, (0,0) if the log was never compacted. If the log is empty,
 * last equals base. If an entry is lost that is not applied, the log ends before it. */
MUST_USE enum err store_log_bounds(struct store *store, uint32_t slot, uint64_t *ret_base_index,
                                   uint64_t *ret_base_term, uint64_t *ret_last);
MUST_USE enum err store_get_slot_value(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                       enum store_slot_key key, struct store_value *value, struct bytes *ret);
MUST_USE enum err store_get_mark(struct store *store, uint32_t slot, enum store_slot_key kind,
                                 struct row_mark *ret);                                           /* zeros if none */
MUST_USE enum err store_get_current(struct store *store, uint32_t slot, struct row_current *ret); /* zeros if none */
MUST_USE enum err store_get_applied(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                    struct row_applied *ret); /* zeros if none */
/* The applied position after the last write, from memory. */
void store_last_applied(struct store *store, uint32_t slot, struct row_applied *ret);
MUST_USE enum err store_get_message(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                    struct channel channel, uint64_t seq, struct store_value *value,
                                    struct row_message *ret);
MUST_USE enum err store_get_channel(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                    struct channel channel, struct store_value *value, struct row_channel *ret);
MUST_USE enum err store_get_delete_record(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                          uint64_t log_index, struct store_value *value, struct row_delete_record *ret);
MUST_USE enum err store_get_dedup(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                  uint64_t generation, struct channel channel, struct hash128 id,
                                  struct row_dedup *ret);
MUST_USE enum err store_get_user_channel(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                         struct bytes from_uid, struct channel channel, struct row_user_channel *ret);
MUST_USE enum err store_get_user_deletion(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                          uint64_t log_index, struct store_value *value, struct row_user_deletion *ret);
/* The message row with the highest seq <= seq. */
MUST_USE enum err store_find_message_before(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                            struct channel channel, uint64_t seq, struct store_value *value,
                                            uint64_t *ret_seq, struct row_message *ret);
/* The deleted interval with the highest start <= seq. */
MUST_USE enum err store_find_deleted_before(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                            struct channel channel, uint64_t seq, struct row_deleted *ret);

/* ---- iterators ------------------------------------------------------------------------------
 *     while (store_iter_next(it)) { ... use store_iter_x(it) ... }   err = store_iter_done(it);
 * Returned rows are valid until the next call of store_iter_next. */
struct store_iter *store_iter_entries(struct store *store, uint32_t slot, uint64_t from, uint64_t to);
struct store_iter *store_iter_configs(struct store *store, uint32_t slot);
struct store_iter *store_iter_messages(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                       struct channel channel, uint64_t from, uint64_t to, bool descending);
/* All message rows of a slot, or of all slots (STORE_ALL_SLOTS). */
struct store_iter *store_iter_slot_messages(struct store *store, const struct store_snapshot *snapshot, uint32_t slot);
/* Channels whose ids begin with prefix, ordered by type and id, starting after the channel after (empty id:
 * from the beginning). type -1: all types. */
struct store_iter *store_iter_channels(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                       int type, struct bytes prefix, struct channel after);
/* Deleted intervals that overlap [from, to]. */
struct store_iter *store_iter_deleted(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                      struct channel channel, uint64_t from, uint64_t to, bool descending);
/* All deleted intervals of a slot, or of all slots (STORE_ALL_SLOTS). */
struct store_iter *store_iter_slot_deleted(struct store *store, const struct store_snapshot *snapshot, uint32_t slot);
/* Delete records with log index in [from, to]. channel NULL: of all channels. */
struct store_iter *store_iter_delete_log(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                         const struct channel *channel, uint64_t from, uint64_t to);
/* All delete records of the slot, through the index by channel. snapshot must not be NULL. */
struct store_iter *store_iter_delete_index(struct store *store, const struct store_snapshot *snapshot, uint32_t slot);
/* The index of edited messages, for the seqs in [from, to]. */
struct store_iter *store_iter_edits(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                    struct channel channel, uint64_t from, uint64_t to);
/* Likewise for all channels of the slot. It does not tell the channels. */
struct store_iter *store_iter_slot_edits(struct store *store, const struct store_snapshot *snapshot, uint32_t slot);
struct store_iter *store_iter_dedup(struct store *store, const struct store_snapshot *snapshot,
                                    uint32_t slot); /* all generations */
/* The channels in which a user has written, after the channel after (empty id: from the beginning). from_uid empty: of all
 * users, and after must be empty. */
struct store_iter *store_iter_user_channels(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                            struct bytes from_uid, struct channel after);
/* In the order in which they began. */
struct store_iter *store_iter_user_deletions(struct store *store, const struct store_snapshot *snapshot, uint32_t slot);
void store_iter_newest_first(struct store_iter *iter); /* reverses that order; before the first step */

bool store_iter_next(struct store_iter *iter);
/* The next call of store_iter_next continues at seq. Only for messages and deleted intervals of a channel. */
void store_iter_seek(struct store_iter *iter, uint64_t seq);
/* Call it before the first store_iter_next of a descending iterator if rows of the channel may have been removed. It
 * looks whether any are left. Without it, RocksDB searches for the next row through the removed rows of all channels
 * before this one, which can take seconds. */
void store_iter_expect_removed(struct store_iter *iter);
/* Makes an iterator of messages, channels or a user's channels continue after a row with a wrong checksum.
 * store_iter_done still returns ERR_CORRUPT. A damaged block of a table ends the iteration all the same. */
void store_iter_skip_damaged(struct store_iter *iter);
uint64_t store_iter_seq(const struct store_iter *iter); /* seq, start, log or entry index */
struct channel store_iter_channel(const struct store_iter *iter);
const struct row_message *store_iter_message(struct store_iter *iter);
const struct row_edit *store_iter_edit(struct store_iter *iter);
const struct row_channel *store_iter_channel_row(struct store_iter *iter);
const struct row_deleted *store_iter_deleted_row(struct store_iter *iter);
const struct row_delete_record *store_iter_delete_record(struct store_iter *iter);
const struct raftlog_entry *store_iter_entry(struct store_iter *iter);
/* A Raft configuration. store_iter_seq returns its index. */
struct bytes store_iter_config(struct store_iter *iter, uint64_t *ret_term);
const struct row_dedup *store_iter_dedup_row(struct store_iter *iter, uint64_t *ret_generation, struct hash128 *ret_id);
const struct row_user_channel *store_iter_user_channel_row(struct store_iter *iter, struct bytes *ret_from_uid);
const struct row_user_deletion *store_iter_user_deletion(struct store_iter *iter);
/* Frees the iterator. NULL is allowed.
 * Errors: ERR_CORRUPT, ERR_DISK_FAILED, ERR_WOULD_WAIT  the iterator has not returned all rows */
MUST_USE enum err store_iter_done(struct store_iter *iter);

/* ---- the promise file (promise.c) ----------------------------------------------------------- */
struct promise_row {
    uint64_t term, vote;
    uint64_t last_index, last_term; /* highest log position acknowledged to another node */
};
struct promise;
/* Opened by store_open, owned by the store. */
struct promise *store_promise(struct store *store);
/* Compares the log and hard state of the slot with its promise, as store_open does for all slots.
 * Errors: ERR_LOG_TOO_SHORT  they are behind the promise
 *         as the reads */
MUST_USE enum err store_check_promise(struct store *store, uint32_t slot, struct why *why);
/* The value of STORE_SLOT_SUSPECT, one byte: the promise file may have lacked its last second, or it was missing. */
enum { STORE_SUSPECT_END = 1, STORE_SUSPECT_ALL = 2 };
/* Whether the slot has STORE_SUSPECT_ALL. Errors: as the reads */
MUST_USE enum err store_get_promises_lost(struct store *store, uint32_t slot, bool *ret);
/* Whether the slot has STORE_SLOT_SUSPECT, or would get it if the store were not read-only. Errors: as the reads */
MUST_USE enum err store_get_suspect(struct store *store, uint32_t slot, bool *ret);
void promise_get(const struct promise *promise, uint32_t slot, struct promise_row *ret);
void promise_set(struct promise *promise, uint32_t slot, const struct promise_row *row); /* in memory only */
bool promise_is_dirty(const struct promise *promise);
/* Writes changed rows without a sync. Call it before an acknowledgement is sent. */
MUST_USE enum err promise_write(struct promise *promise, struct why *why);
/* As promise_sync, and records how much of the log the file covers (README.md). Call it when the promises of all writes
 * are written. is_last: nothing more is written before store_close. */
MUST_USE enum err store_sync_promises(struct store *store, bool is_last, struct why *why);
MUST_USE enum err promise_sync(struct promise *promise, struct why *why); /* fdatasync */

/* ---- metrics and maintenance ---------------------------------------------------------------- */
struct store_stats {
    uint64_t memtable_bytes, block_cache_bytes, table_readers_bytes, live_sst_bytes, wal_bytes;
    uint64_t block_cache_limit_bytes;
    uint64_t block_hits, block_misses; /* of gets and seeks; estimated from a sample */
    uint64_t raft_log_bytes;           /* of its files */
    uint64_t pending_compaction_bytes, running_compactions, background_errors;
    uint64_t snapshots, estimated_keys, disk_free_bytes, disk_total_bytes;
    uint64_t writes, synced_writes, written_bytes, range_tombstones_in_memtables;
    uint64_t live_versions, oldest_snapshot_s; /* Unix time; 0: none is open */
    uint64_t immutable_memtables, level0_files;
    uint64_t writes_stopped, delayed_writes_bytes_per_s; /* writes_stopped 1: all writes wait; rate 0: no delay */
};
void store_stats(struct store *store, struct store_stats *ret);
/* Compactions and purges leave this many bytes of the disk free, and at least 8 MiB. */
void store_keep_free(struct store *store, uint64_t bytes);
/* Whether that much stays free if rows of this size are written, and all rows in memory go to a table. */
bool store_has_room(struct store *store, uint64_t bytes);
/* Removes unfinished tables of a store that is not open. It needs no free space. Errors: as store_open */
MUST_USE enum err store_remove_leftovers(const char *dir, struct why *why);
/* Empties the block cache, so that the next reads use the files. */
void store_forget_cached(struct store *store);
/* Writes all rows in memory to files. Rows that were written before it began are durable when it returns. It can take
 * a second; other threads can write meanwhile.
 * Errors: ERR_DISK_FULL  the table may not fit, and nothing was written; otherwise as store_write */
MUST_USE enum err store_flush(struct store *store, struct why *why);
/* For rows that nothing could rebuild: as store_flush, because the loss of RocksDB's write-ahead log is not noticed, unlike
 * that of a table. On a full disk they stay in that log, and this returns OK. */
MUST_USE enum err store_secure(struct store *store, struct why *why);
/* Whether the rows in memory are enough for a table of their own. */
bool store_is_flush_due(const struct store *store);
const char *store_family_name(enum store_family family); /* static string */
/* Size of the rows of a family in tables, estimated. */
uint64_t store_family_bytes(struct store *store, enum store_family family);
/* Rewrites all files with rows of a family, without removed rows. It can take minutes. Reads and writes continue
 * meanwhile. *ret_is_cut_short: store_stop_compacting stopped it. Thread: one at a time.
 * Errors: ERR_CORRUPT    a table has a damaged block; nothing was done
 *         ERR_DISK_FULL  it was stopped, see store_keep_free
 *         as store_write */
MUST_USE enum err store_compact(struct store *store, enum store_family family, bool *ret_is_cut_short, struct why *why);
/* The keys that a purge covers. Zero it, add keys in any order, call store_purge, and free it with store_purge_done. */
struct store_purge_range {
    struct bytes start, end; /* owned; [start, end). The first byte is the family */
    uint64_t table;          /* set by store_purge: the newest table before the range was rewritten */
};
struct store_purge {
    struct store_purge_range *ranges; /* owned */
    uint32_t ranges_count, ranges_capacity;
    bool is_rewritten;
    uint64_t change, log; /* the newest ones when it began */
    uint64_t manifest;    /* the newest one that may name keys of the old tables */
    uint64_t unused_seen; /* calls that found an old table that nothing reads */
};
void store_purge_add_messages(struct store_purge *purge, uint32_t slot, struct channel channel, struct range seqs);
/* All rows of the slot in one family, from STORE_MESSAGES on. */
void store_purge_add_family(struct store_purge *purge, uint32_t slot, enum store_family family);
void store_purge_add_slot(struct store_purge *purge, uint32_t slot); /* in all these families */
void store_purge_done(struct store_purge *purge);                    /* it is zero again */
/* Removes rows with these keys from the files of the database for good: those that were removed or replaced before the
 * first call with this struct. Tables with such keys are rewritten, which can take minutes. Call it again until
 * *ret_kept is NULL. Until then it names what keeps old files: "snapshot", "iterator", "compaction", "manifest" or
 * "write_ahead_log". Thread: one at a time.
 * Errors: ERR_CORRUPT    a table has a damaged block
 *         ERR_DISK_FULL  it was stopped, see store_keep_free
 *         as store_write */
MUST_USE enum err store_purge(struct store *store, struct store_purge *purge, const char **ret_kept, struct why *why);
/* Ends a running store_compact or store_purge, and prevents further ones. Call it before store_close. */
void store_stop_compacting(struct store *store);
/* Returns an error if a flush or compaction has failed since the database was opened.
 * Errors: ERR_DISK_FAILED
 *         ERR_REOPEN  as store_write */
MUST_USE enum err store_poll(struct store *store, struct why *why);

/* Whether a read or a compaction has met a damaged table, also before a restart. Reads that need its damaged part return
 * ERR_CORRUPT, even after an install has replaced the slot. The database is never compacted or purged again. */
bool store_has_damage(struct store *store);

#endif
