/* SPDX-License-Identifier: Apache-2.0 */
/* Declarations shared by the files of this module. */
#ifndef STORE_INTERNAL_H
#define STORE_INTERNAL_H

#include <stdatomic.h>

#include "raftlog/raftlog.h"
#include "store/engine.h"
#include "store/layout.h"
#include "store/record.h"
#include "sys/thread.h"

/* Advice in the errors of a store that has lost acknowledged data. */
#define STORE_RESYNC                                                                                                   \
    "empty the data directory and start again, but only if the other nodes serve; otherwise use 'lethed restore'"

enum {
    POINT_DELETES_MAX = 100, /* longer ranges are removed with a range tombstone */
    TOMBSTONES_MAX = 1000    /* range tombstones in memory before they are written to a table */
};

enum { PAGE_SLOTS = 16 }; /* slots of a page of the promise file */

struct store {
    struct engine *engine;   /* owned */
    struct promise *promise; /* owned */
    struct raftlog *log;     /* owned; NULL: a read-only store without one */
    struct store_identity identity;
    bool read_only;
    bool is_suspect; /* as STORE_SLOT_SUSPECT in all slots, found by this open */

    struct mutex applied_lock;
    struct row_applied *applied; /* owned; by slot; guarded by applied_lock */

    atomic_uint_fast64_t writes, synced_writes, written_bytes;
    atomic_uint_fast64_t flushed_bytes; /* written_bytes when the last flush began */
    uint64_t flush_bytes;               /* store_is_flush_due: after so many */
    atomic_uint_fast32_t tombstones;    /* ranges since the last flush */
    atomic_bool is_compacting_over;     /* store_stop_compacting was called */
    atomic_bool flush_failed;           /* a flush requested by store_write */
    atomic_int open_iters, open_snapshots;
};

struct applied {
    uint32_t slot;
    struct row_applied row;
};

struct store_batch {
    struct store *store;       /* borrowed */
    struct engine_batch *rows; /* owned */
    struct raftlog_batch log;  /* owned */
    struct buf value;          /* the row being encoded */
    size_t bytes;
    uint32_t count, tombstones;
    struct applied *applied; /* owned: positions in this batch */
    uint32_t applied_count, applied_capacity;
};

static inline const struct engine_snapshot *store_engine_snapshot(const struct store_snapshot *snapshot)
{
    return (const struct engine_snapshot *)(const void *)snapshot;
}

char *store_path_in(const char *dir, const char *name); /* dir/name; the caller frees it */
/* Puts batch->value, filled by a record_x_encode function. */
void store_batch_put(struct store_batch *batch, enum store_family family, const struct store_key *key);
void store_batch_remove(struct store_batch *batch, enum store_family family, const struct store_key *key);
/* Keys in [start, end): a range tombstone. */
void store_batch_remove_range(struct store_batch *batch, enum store_family family, const struct store_key *start,
                              const struct store_key *end);
/* Position of the last entry, else the base, else (0, 0). */
MUST_USE enum err store_log_last(struct store *store, uint32_t slot, uint64_t *ret_index, uint64_t *ret_term);

/* Opens the log, and makes it fit the applied positions (log.c). Errors: as store_open */
MUST_USE enum err store_open_log(struct store *store, const struct store_options *options, struct why *why);

/* ---- promise.c -------------------------------------------------------------------------------- */
/* Creates or replaces the promise file, without promises. */
MUST_USE enum err promise_create(struct engine *engine, const struct store_identity *identity, struct why *why);
/* The engine must live until promise_close. identity NULL: accepts the file of any data directory.
 * Errors: ERR_WRONG_IDENTITY  it belongs to another data directory
 *         ERR_LOG_TOO_SHORT   it is damaged */
MUST_USE enum err promise_open(struct engine *engine, const struct store_identity *identity,
                               struct promise **ret_promise, struct why *why);
/* What the file is known to have after a restart of the machine. All zero: nothing. */
struct promise_cover {
    uint64_t boot_id; /* until the machine restarts, the file has all promises */
    uint64_t place;   /* the promises of the log up to this place are synced; UINT64_MAX: all */
    bool was_behind;  /* at the start, the log of a slot was behind its promise */
};
struct promise_cover promise_get_cover(const struct promise *promise);
/* Writes it without a sync. Thread: one at a time */
MUST_USE enum err promise_write_cover(struct promise *promise, struct promise_cover cover, struct why *why);
bool promise_is_empty(const struct promise *promise); /* it has no promise */
void promise_close(struct promise *promise);          /* NULL is allowed */
#endif
