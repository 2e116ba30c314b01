/* SPDX-License-Identifier: Apache-2.0 */
/* Private declarations of the RocksDB engine, shared by rocks*.c and leftovers.c. The rest of the store uses the
 * engine through engine.h. */
#ifndef STORE_ROCKS_H
#define STORE_ROCKS_H

#include "store/engine.h"
#include "store/layout.h"
#include "store/rocks_options.h"
#include "sys/thread.h"

/* State of the thread that keeps compactions from filling the disk (rocks_space.c). */
struct rocks_space {
    struct thread thread; /* checks the free disk space periodically */
    struct mutex lock;
    struct cond changed;
    /* Guarded by `lock`. must_end: the thread must exit. is_watching: a manual compaction is running, which the thread
     * aborts if space runs out. has_stopped: the thread has aborted that compaction. */
    bool must_end, is_watching, has_stopped;
    struct mutex switching; /* if both mutexes are needed, take `lock` first */
    bool compacts;          /* automatic compactions are on; guarded by `switching` */
};

struct rocks {
    struct engine engine;
    struct rocks_options options;
    rocksdb_t *db;
    rocksdb_writeoptions_t *writes[ENGINE_WRITES]; /* owned */
    rocksdb_readoptions_t *newest;                 /* for reads without a snapshot */
    uint64_t cache_bytes;
    atomic_uint_fast64_t block_hits, block_misses;
    char *dir, *path; /* owned; path of the database */
    char *promise;    /* owned; path of the promise file */
    int promise_fd;   /* owned; -1 until open_promise, or if read-only */
    bool is_read_only;
    /* A table is damaged, so nothing is compacted. The file `damage` preserves this flag across restarts. */
    atomic_bool is_damaged;
    bool was_damaged; /* the value of is_damaged when the database was opened */
    struct mutex damage_lock;
    bool has_damage_file; /* guarded by damage_lock */
    struct rocks_space space;
    struct rocks_levels levels;         /* the sizes in use; guarded by space.switching */
    _Atomic uint64_t bytes_since_purge; /* the size of the batches written since a purge last began */
    atomic_bool damage_failed;          /* writing the file `damage`, or changing a RocksDB option, has failed */
    /* The monotonic time at which the debt for slow reads is paid off; 0: there is none. While it is far ahead, threads
     * that must not wait (store_forbid_waiting) read only the block cache. See rocks_wait.c. */
    _Atomic uint64_t slow_reads_paid_us;
};

static inline struct rocks *rocks_of(struct engine *engine)
{
    return CONTAINER_OF(engine, struct rocks, engine);
}

/* A key as RocksDB stores it: one byte for the enum store_family, then the key. All families share one RocksDB
 * column family. With several, a crash could leave half of a batch that was written without the write-ahead log. */
struct rocks_key {
    size_t len;
    uint8_t data[1 + KEY_MAX_BYTES];
};
void rocks_key(struct rocks_key *ret, enum store_family family, struct bytes key);

/* Returns the value of an integer property of RocksDB, or 0 if the property is unavailable. */
uint64_t rocks_property(struct rocks *rocks, const char *name);
uint64_t rocks_background_errors(struct rocks *rocks); /* counts failed flushes and compactions */
uint64_t rocks_table_number(const char *name);         /* returns 123 for "/000123.sst" */
/* Returns the number of the newest table. Tables written later have higher numbers. */
uint64_t rocks_newest_table(struct engine *engine);
/* Estimates how many bytes the keys in [start, end) occupy in tables. */
uint64_t rocks_bytes_between(struct rocks *rocks, struct bytes start, struct bytes end);
/* Returns ERR_CORRUPT if a table is known to be damaged. Call it before a compaction, which must not run then. */
MUST_USE enum err rocks_check_damage(struct rocks *rocks, struct why *why);
/* Returns true if a row exists. In doubt, returns false. The key begins with its family. */
bool rocks_has_row(struct rocks *rocks, struct bytes key);
/* Returns true if a row exists, and no table has a version of it. In doubt, returns false. The key begins with its
 * family, and must be one that is never written again after its removal. */
bool rocks_is_only_in_memory(struct rocks *rocks, struct bytes key);
MUST_USE enum err rocks_flush(struct engine *engine, bool wait, struct why *why);

/* rocks_space.c. The database is opened without compactions; rocks_space_start switches them on. */
void rocks_space_init(struct rocks_space *space);
MUST_USE enum err rocks_space_start(struct rocks *rocks, struct why *why);
void rocks_space_stop(struct rocks_space *space); /* before the database is closed */
/* Changes options of the open database. Returns false and changes nothing if the disk is too full for that. The caller
 * holds space.switching. */
bool rocks_set_options(struct rocks *rocks, size_t count, const char *const *names, const char *const *values);
/* Switches automatic compactions on if no table is damaged and the disk has enough space, and off otherwise. */
void rocks_switch_compactions(struct rocks *rocks);
/* Returns whether `bytes` are free in addition to the reserve: the disk space that store_keep_free protects. */
bool rocks_has_space(struct rocks *rocks, uint64_t bytes);
enum err rocks_no_space(struct why *why); /* sets why, and returns ERR_DISK_FULL */
/* Like rocks_has_space, for new rows of this size. Also counts their second copy (log and table), and a flush. */
bool rocks_has_space_for_rows(struct engine *engine, uint64_t bytes);
/* Returns whether the disk has space for a flush. A flush may use the reserve, because it lets the Raft log shrink. */
bool rocks_may_flush(struct rocks *rocks);
uint64_t rocks_flush_bytes(struct rocks *rocks); /* returns the most bytes that a flush would write now */
/* Flushes and waits, but only if the reserve stays free. Errors: ERR_DISK_FULL, and as rocks_flush */
MUST_USE enum err rocks_flush_if_space(struct rocks *rocks, struct why *why);
/* Which tables of the last level a compaction rewrites at its end. These are values of RocksDB's
 * bottommost_level_compaction. */
enum rocks_rewrite {
    ROCKS_REWRITE_ALL = 2,
    ROCKS_REWRITE_OLD = 3 /* not those that any compaction has created since this one began */
};
/* Rewrites all tables with keys in [start, end) into the last level. Thread: one at a time.
 * Errors: ERR_DISK_FULL  the compaction was aborted, because the free space fell to the reserve */
MUST_USE enum err rocks_compact_keys(struct rocks *rocks, struct bytes start, struct bytes end,
                                     enum rocks_rewrite rewrite, struct why *why);

/* rocks_levels.c. Chooses the sizes of levels and tables. */
void rocks_levels_init(struct rocks *rocks);
void rocks_levels_begin_purge(struct rocks *rocks); /* call it before a purge flushes */
void rocks_levels_follow_writes(
    struct rocks *rocks); /* call it regularly; ends the sizes for purges after many writes */

/* rocks_wait.c. Returns true if this thread's next read must use only the block cache. Otherwise a timer runs: call
 * rocks_time_reads after one or a few reads, to detect a slow disk. */
bool rocks_avoids_files(struct rocks *rocks);
void rocks_time_reads(void);
/* Once rocks_time_reads has seen slow reads, single reads are timed, to tell whether files are the cause. Call
 * rocks_begin_timed_read just before each read. If it returns true, count the blocks that the read takes from files,
 * and pass the count to rocks_end_timed_read. */
bool rocks_begin_timed_read(void);
void rocks_end_timed_read(struct rocks *rocks, uint64_t file_blocks);
void rocks_add_slow_read(struct rocks *rocks, uint64_t took_us,
                         uint64_t now_us); /* a thread has slept in a file read */

/* rocks_purge.c. Implements the function store_purge (store.h), which erases the bytes of removed rows from the
 * files. *ret_kept names the reason why old files still exist, or is NULL when none does. */
MUST_USE enum err rocks_purge(struct engine *engine, struct store_purge *purge, const char **ret_kept, struct why *why);

#endif
