/* SPDX-License-Identifier: Apache-2.0 */
/* The storage engine on RocksDB: what its files share. */
#ifndef STORE_ROCKS_H
#define STORE_ROCKS_H

#include "store/engine.h"
#include "store/layout.h"
#include "sys/thread.h"
#include "store/rocks_options.h"
#include "sys/thread.h"

struct rocks_space {
    struct thread thread; /* looks at the free space */
    struct mutex lock;
    struct cond changed;
    bool must_end, is_watching, has_stopped; /* under lock */
    struct mutex switching;                  /* after lock */
    bool compacts;                           /* under switching: RocksDB starts compactions */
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
    /* A table is damaged, so nothing is compacted. The file `damage` keeps this over restarts. */
    atomic_bool is_damaged;
    bool was_damaged; /* when the database was opened */
    struct mutex damage_lock;
    bool has_damage_file; /* under damage_lock */
    struct rocks_space space;
    atomic_bool damage_failed;              /* the file `damage` or an option could not be written */
    _Atomic uint64_t avoids_files_until_us; /* rocks_wait.c; 0: files are fast */
};

static inline struct rocks *rocks_of(struct engine *engine)
{
    return CONTAINER_OF(engine, struct rocks, engine);
}

/* All families are in one column family of RocksDB, because only then a crash keeps a batch as a whole that is not in the
 * write-ahead log. The first byte of a key is its family. */
struct rocks_key {
    size_t len;
    uint8_t data[1 + KEY_MAX_BYTES];
};
void rocks_key(struct rocks_key *ret, enum store_family family, struct bytes key);

/* The value of a property; 0: it is unknown. */
uint64_t rocks_property(struct rocks *rocks, const char *name);
uint64_t rocks_background_errors(struct rocks *rocks); /* also those of compactions */
uint64_t rocks_table_number(const char *name);         /* of a name like "/000123.sst" */
uint64_t rocks_newest_table(struct engine *engine);
/* Estimates the size of [start, end) in tables. */
uint64_t rocks_bytes_between(struct rocks *rocks, struct bytes start, struct bytes end);
/* Errors: ERR_CORRUPT  a table has a damaged block, so nothing is compacted */
MUST_USE enum err rocks_check_damage(struct rocks *rocks, struct why *why);
MUST_USE enum err rocks_flush(struct engine *engine, bool wait, struct why *why);

/* rocks_space.c. The database is opened without compactions; rocks_space_start switches them on. */
void rocks_space_init(struct rocks_space *space);
MUST_USE enum err rocks_space_start(struct rocks *rocks, struct why *why);
void rocks_space_stop(struct rocks_space *space); /* before the database is closed */
/* Lets RocksDB start compactions if no block is damaged and the disk has room; otherwise forbids it. */
void rocks_switch_compactions(struct rocks *rocks);
bool rocks_has_room(struct rocks *rocks, uint64_t bytes); /* besides the reserve */
enum err rocks_no_room(struct why *why);                  /* returns ERR_DISK_FULL */
bool rocks_has_room_for_rows(struct engine *engine, uint64_t bytes);
/* A flush may use a part of the reserve, because the Raft log can shrink after it. */
bool rocks_may_flush(struct rocks *rocks);
uint64_t rocks_flush_bytes(struct rocks *rocks); /* that a flush writes at most */
/* Errors: ERR_DISK_FULL, and as rocks_flush */
MUST_USE enum err rocks_flush_if_room(struct rocks *rocks, struct why *why);
/* Rewrites all tables with keys in [start, end) into the last level. Thread: one at a time.
 * Errors: ERR_DISK_FULL  it was stopped, because the free space reached the reserve */
MUST_USE enum err rocks_compact_keys(struct rocks *rocks, struct bytes start, struct bytes end, struct why *why);

/* rocks_wait.c. Whether the next read of this thread may use only the block cache. If not, call rocks_time_reads after
 * it, or after a few. */
bool rocks_avoids_files(struct rocks *rocks);
void rocks_time_reads(struct rocks *rocks);

/* rocks_purge.c: as store_purge */
MUST_USE enum err rocks_purge(struct engine *engine, struct store_purge *purge, const char **ret_kept, struct why *why);

#endif
