/* SPDX-License-Identifier: Apache-2.0 */
/* The storage below a store: a database of sorted rows, and the promise file. lethed uses RocksDB in a
 * data directory (rocks.c). Tests pass another engine to store_open_on.
 * Thread: any; a batch and an iterator belong to one thread at a time. */
#ifndef STORE_ENGINE_H
#define STORE_ENGINE_H

#include <stdatomic.h>

#include "store/store.h"

struct engine_batch;    /* defined by each engine */
struct engine_snapshot; /* likewise */

/* The first member of an engine's iterator. key and value are valid until the iterator moves. */
struct engine_iter {
    bool valid;
    struct bytes key, value;
};

struct engine {
    const struct engine_ops *ops;
    const char *name;                   /* the data directory, for error messages; owned by the engine */
    atomic_uint_fast64_t reserve_bytes; /* store_keep_free */
    atomic_uint_fast64_t index_bytes;   /* memory of the Raft log, which a flush takes from the block cache */
};

/* What a crash keeps of a write. In any case it keeps the whole batch or nothing. */
enum engine_write {
    ENGINE_UNLOGGED, /* it survives if a later flush has ended, or if a later unlogged write survives */
    ENGINE_LOGGED,   /* also if a later synced write has ended */
    ENGINE_SYNCED,   /* it survives */
    ENGINE_WRITES
};

struct engine_ops {
    bool (*has_database)(struct engine *engine);
    /* create: creates the database. Errors: as store_open */
    enum err (*open)(struct engine *engine, const struct store_options *options, bool create, struct why *why);
    void (*close)(struct engine *engine); /* frees it, open or not */

    struct engine_batch *(*batch_new)(struct engine *engine);
    void (*batch_free)(struct engine_batch *batch);
    void (*batch_clear)(struct engine_batch *batch);
    void (*batch_put)(struct engine *engine, struct engine_batch *batch, enum store_family family, struct bytes key,
                      struct bytes value);
    void (*batch_delete)(struct engine *engine, struct engine_batch *batch, enum store_family family, struct bytes key);
    /* Keys in [start, end). */
    void (*batch_delete_range)(struct engine *engine, struct engine_batch *batch, enum store_family family,
                               struct bytes start, struct bytes end);
    /* Atomic. Does not change the batch. Errors: as store_write */
    enum err (*write)(struct engine *engine, struct engine_batch *batch, enum engine_write how, struct why *why);

    struct engine_snapshot *(*snapshot_new)(struct engine *engine);
    void (*snapshot_free)(struct engine *engine, struct engine_snapshot *snapshot);
    /* Replaces the contents of ret. Errors: ERR_NOT_FOUND, ERR_CORRUPT, ERR_DISK_FAILED, ERR_WOULD_WAIT */
    enum err (*get)(struct engine *engine, const struct engine_snapshot *snapshot, enum store_family family,
                    struct bytes key, struct buf *ret);
    /* Returns keys in [lower, upper); both must stay valid until iter_close. Call a seek function first.
     * is_scan: does not put the blocks that it reads into the cache. */
    struct engine_iter *(*iter_new)(struct engine *engine, const struct engine_snapshot *snapshot,
                                    enum store_family family, struct bytes lower, struct bytes upper, bool is_scan);
    void (*iter_seek)(struct engine_iter *iter, struct bytes key);        /* first at or after */
    void (*iter_seek_before)(struct engine_iter *iter, struct bytes key); /* last at or before */
    void (*iter_first)(struct engine_iter *iter);
    void (*iter_last)(struct engine_iter *iter);
    void (*iter_next)(struct engine_iter *iter);
    void (*iter_prev)(struct engine_iter *iter);
    enum err (*iter_close)(struct engine_iter *iter); /* frees it; returns errors of earlier reads */

    /* Writes the rows in memory to a table. With wait, all rows that were written before are durable then.
     * ERR_DISK_FULL: the table may not fit, and nothing was written. */
    enum err (*flush)(struct engine *engine, bool wait, struct why *why);
    bool (*has_room)(struct engine *engine, uint64_t bytes); /* store_has_room */
    /* As store_family_bytes. */
    uint64_t (*family_bytes)(struct engine *engine, enum store_family family);
    /* As store_compact. */
    enum err (*compact)(struct engine *engine, enum store_family family, struct why *why);
    void (*stop_compacting)(struct engine *engine); /* as store_stop_compacting */
    enum err (*purge)(struct engine *engine, struct store_purge *purge, const char **ret_kept,
                      struct why *why);        /* as store_purge */
    bool (*has_damage)(struct engine *engine); /* as store_has_damage */
    /* Tables written from now on have higher numbers. */
    uint64_t (*newest_table)(struct engine *engine);
    /* Empties the block cache. */
    void (*forget_cached)(struct engine *engine);
    void (*stats)(struct engine *engine, struct store_stats *ret); /* adds the metrics of the engine */

    /* The files of the Raft log. The caller owns them. */
    struct log_files *(*log_files)(struct engine *engine);

    /* The promise file can be used whether or not the database is open. */
    bool (*has_promise)(struct engine *engine);
    /* Creates or replaces the file atomically. */
    enum err (*replace_promise)(struct engine *engine, struct bytes bytes, struct why *why);
    /* Appends the contents to ret. Needed before write_promise and sync_promise.
     * Errors: ERR_TOO_LARGE  above max_bytes */
    enum err (*open_promise)(struct engine *engine, size_t max_bytes, struct buf *ret, struct why *why);
    enum err (*write_promise)(struct engine *engine, struct bytes bytes, uint64_t offset, struct why *why);
    enum err (*sync_promise)(struct engine *engine, struct why *why);
};

/* Returns an engine that is not open. The caller owns it. */
struct engine *rocks_new(const char *dir);

/* Like store_open, with this engine instead of RocksDB in options->dir. Takes ownership of the engine; on
 * failure the engine is closed. */
MUST_USE enum err store_open_on(struct engine *engine, const struct store_options *options, struct store **ret_store,
                                struct why *why);

/* 0 if this thread may wait for the disk. Otherwise a number that changes with each store_forbid_waiting. */
uint64_t engine_no_wait_section(void);
enum err engine_would_wait(void); /* notes it for store_would_have_waited, and returns ERR_WOULD_WAIT */
void engine_begin_read(void);     /* a get or a move of an iterator begins: see store_count_reads */
void engine_note_read(void);      /* it has ended */

extern const char *const engine_family_names[STORE_FAMILIES];

#endif
