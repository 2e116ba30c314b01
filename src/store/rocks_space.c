/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps compactions and flushes from filling the disk. RocksDB refuses all writes after one of them has failed.
 *
 * A compaction writes its new tables before it removes the old ones, and their size is not known in advance: they
 * are empty if all rows were deleted. So a thread watches the free space during a manual compaction, and aborts it
 * when only the reserve that store_keep_free has set is left. RocksDB then removes the unfinished tables.
 *
 * Automatic compactions cannot be aborted. They are switched off while the free space may be too small for one. */
#include <stdio.h>
#include <string.h>

#include "store/internal.h"
#include "store/rocks.h"
#include "sys/file.h"

enum {
    WATCH_MS = 5,  /* interval between checks of the free space during a manual compaction */
    IDLE_MS = 500, /* interval between checks at other times */
    RESERVE_LEAST_BYTES = 8 << 20,
    FLUSH_SPARE_BYTES = 2 << 20,
    SWITCH_BYTES = 1 << 20 /* free space needed to change an option, because RocksDB then writes to two files */
};

/* Returns the free space on the disk of the data directory. If that is unknown, it returns UINT64_MAX, so nothing
 * stops. */
static uint64_t free_bytes(const struct rocks *rocks)
{
    struct file_disk disk;
    bool is_known = file_disk_of(rocks->dir, &disk, NULL) == OK && disk.total_bytes > 0;
    return is_known ? disk.free_bytes : UINT64_MAX;
}

bool rocks_has_space(struct rocks *rocks, uint64_t bytes)
{
    uint64_t reserve = atomic_load(&rocks->engine.reserve_bytes);
    reserve = MAX(reserve, RESERVE_LEAST_BYTES);
    return free_bytes(rocks) >= reserve + bytes;
}

uint64_t rocks_flush_bytes(struct rocks *rocks)
{
    return rocks_property_sum(rocks, "rocksdb.cur-size-all-mem-tables");
}

bool rocks_may_flush(struct rocks *rocks)
{
    return free_bytes(rocks) >= rocks_flush_bytes(rocks) + FLUSH_SPARE_BYTES;
}

/* ---- compactions that RocksDB starts ---------------------------------------------------------- */

/* Returns the size of level 0 plus that of the next level that has tables, or UINT64_MAX if it is unknown. */
static uint64_t top_levels_bytes(struct rocks *rocks, enum rocks_column_family cf)
{
    /* The property is a text with one line for each level: its number, its files, and its size in whole MiB. One MiB
     * is added to each size, because it is rounded. */
    char *table = rocksdb_property_value_cf(rocks->db, rocks->handles[cf], "rocksdb.levelstats");
    uint64_t bytes = UINT64_MAX;
    for (const char *line = table; line != NULL; line = strchr(line + 1, '\n')) {
        unsigned level, files, mib;
        if (sscanf(line, "%u %u %u", &level, &files, &mib) != 3)
            continue; /* the heading */
        uint64_t level_bytes = (mib + UINT64_C(1)) << 20;
        if (level == 0)
            bytes = level_bytes;
        else
            bytes += level_bytes;
        if (level > 0 && files > 0)
            break;
    }

    rocksdb_free(table);
    return bytes;
}

/* Returns the disk space that the automatic compactions of a column family can need: for the largest one, which merges
 * level 0 with the next level, and for smaller ones that run beside it. Level 0 grows while compactions are off. */
static uint64_t compaction_bytes(struct rocks *rocks, enum rocks_column_family cf)
{
    uint64_t tables_bytes = rocks_property_of(rocks, cf, "rocksdb.live-sst-files-size");
    uint64_t most = 2 * rocks->options.levels.base_bytes;
    uint64_t top_bytes = top_levels_bytes(rocks, cf);
    most = MAX(top_bytes, most);
    return MIN(tables_bytes, most);
}

static uint64_t all_compaction_bytes(struct rocks *rocks)
{
    return compaction_bytes(rocks, ROCKS_DEFAULT) + compaction_bytes(rocks, ROCKS_DELETE_LOG);
}

/* Returns whether automatic compactions are safe. */
static bool may_compact(struct rocks *rocks)
{
    /* A compaction that meets a damaged block stops all writes. */
    if (atomic_load(&rocks->is_damaged))
        return false;
    /* A compaction would remove the garbage that the test of the purge has to find. */
    if (rocks->is_scratch)
        return false;
    return rocks_has_space(rocks, all_compaction_bytes(rocks));
}

bool rocks_set_options(struct rocks *rocks, enum rocks_column_family cf, size_t count, const char *const *names,
                       const char *const *values)
{
    char *error = NULL;
    if (free_bytes(rocks) < SWITCH_BYTES)
        return false;

    rocksdb_set_options_cf(rocks->db, rocks->handles[cf], (int)count, names, values, &error);
    if (error != NULL) { /* the next write to the database will fail too, and report the cause */
        atomic_store(&rocks->damage_failed, true);
        rocksdb_free(error);
    }
    return true;
}

void rocks_switch_compactions(struct rocks *rocks)
{
    struct rocks_space *space = &rocks->space;
    mutex_lock(&space->switching);
    bool is_on = may_compact(rocks);

    const char *const name = "disable_auto_compactions", *const value = is_on ? "false" : "true";
    for (enum rocks_column_family cf = 0; cf < ROCKS_COLUMN_FAMILIES; cf++)
        if (is_on != space->compacts[cf] && rocks_set_options(rocks, cf, 1, &name, &value))
            space->compacts[cf] = is_on;
    mutex_unlock(&space->switching);
}

bool rocks_has_space_for_rows(struct engine *engine, uint64_t bytes)
{
    struct rocks *rocks = rocks_of(engine);
    uint64_t needed = rocks_flush_bytes(rocks) + 2 * bytes; /* rows are written to a log and a table */
    if (rocks_has_space(rocks, needed + all_compaction_bytes(rocks)))
        return true;

    /* The rows and an automatic compaction must not both count on the same free space. An install fills the disk
     * faster than the watching thread checks it. So decide at once whether a compaction may still begin, and leave
     * the space to one that is running. */
    rocks_switch_compactions(rocks);
    bool is_compacting = rocks_property(rocks, "rocksdb.num-running-compactions") > 0;
    return !is_compacting && rocks_has_space(rocks, needed);
}

/* ---- compactions that Lethe asks for ---------------------------------------------------------- */

/* The thread that checks the free space. It aborts a manual compaction at the reserve, and switches automatic
 * compactions on and off. */
static void watch(void *arg)
{
    struct rocks *rocks = arg;
    struct rocks_space *space = &rocks->space;
    mutex_lock(&space->lock);
    for (unsigned checks = 1; !space->must_end; checks++) {
        bool is_compacting = space->is_watching && !space->has_stopped;
        if (is_compacting && !rocks_has_space(rocks, 0)) {
            space->has_stopped = true;
            rocksdb_disable_manual_compaction(rocks->db); /* waits until the compaction has ended */
        }

        /* Do this about every IDLE_MS, although the thread wakes more often during a manual compaction. */
        if (!space->is_watching || checks % (IDLE_MS / WATCH_MS) == 0) {
            rocks_switch_compactions(rocks);
            rocks_levels_follow_writes(rocks);
        }

        cond_wait_for(&space->changed, &space->lock, space->is_watching ? WATCH_MS : IDLE_MS);
    }
    mutex_unlock(&space->lock);
}

/* A value of RocksDB's bottommost_level_compaction: also rewrite the tables of the last level, except those that were
 * created since this compaction began. */
enum { BOTTOMMOST_FORCE_OPTIMIZED = 3 };

static void compact(struct rocks *rocks, enum rocks_column_family cf, struct bytes start, struct bytes end)
{
    rocksdb_compactoptions_t *options = rocksdb_compactoptions_create();
    rocksdb_compactoptions_set_exclusive_manual_compaction(options, 0);
    rocksdb_compactoptions_set_bottommost_level_compaction(options, BOTTOMMOST_FORCE_OPTIMIZED);
    rocksdb_compact_range_cf_opt(rocks->db, rocks->handles[cf], options, (const char *)start.data, start.len,
                                 (const char *)end.data, end.len);
    rocksdb_compactoptions_destroy(options);
}

enum err rocks_no_space(struct why *why)
{
    return why_set(why, ERR_DISK_FULL, "the disk has too little free space: free some");
}

enum err rocks_compact_keys(struct rocks *rocks, enum rocks_column_family cf, struct bytes start, struct bytes end,
                            struct why *why)
{
    struct rocks_space *space = &rocks->space;
    if (!rocks_has_space(rocks, 0))
        return rocks_no_space(why);

    /* Have the thread `watch` check the free space while the compaction runs. */
    mutex_lock(&space->lock);
    space->is_watching = true;
    cond_signal(&space->changed);
    mutex_unlock(&space->lock);

    compact(rocks, cf, start, end);

    mutex_lock(&space->lock);
    bool was_stopped = space->has_stopped;
    if (was_stopped) /* RocksDB counts disables and enables, so this does not undo store_stop_compacting */
        rocksdb_enable_manual_compaction(rocks->db);
    space->is_watching = space->has_stopped = false;
    mutex_unlock(&space->lock);
    return was_stopped ? rocks_no_space(why) : OK;
}

enum err rocks_flush_if_space(struct rocks *rocks, struct why *why)
{
    if (!rocks_has_space(rocks, rocks_flush_bytes(rocks)))
        return rocks_no_space(why);
    return rocks_flush(&rocks->engine, true, why);
}

/* ---- open and close --------------------------------------------------------------------------- */

void rocks_space_init(struct rocks_space *space)
{
    mutex_init(&space->lock);
    mutex_init(&space->switching);
    cond_init(&space->changed);
}

enum err rocks_space_start(struct rocks *rocks, struct why *why)
{
    rocks_switch_compactions(rocks);
    enum err err = thread_start(&rocks->space.thread, "lethe-space", watch, rocks);
    return err == OK ? OK : why_set(why, err, "cannot start a thread");
}

void rocks_space_stop(struct rocks_space *space)
{
    mutex_lock(&space->lock);
    space->must_end = true;
    cond_signal(&space->changed);
    mutex_unlock(&space->lock);
    thread_join(&space->thread);

    cond_done(&space->changed);
    mutex_done(&space->switching);
    mutex_done(&space->lock);
}
