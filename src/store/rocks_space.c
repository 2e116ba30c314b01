/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps compactions and flushes from filling the disk. RocksDB refuses all writes after one of them has failed.
 *
 * A compaction writes its new tables before it removes the old ones. The size of the
 * new tables is unknown: they are empty if all rows were deleted. So a compaction that Lethe asks for is watched, and
 * stopped when the free space reaches the reserve (store_keep_free). RocksDB then removes the unfinished tables.
 *
 * The compactions that RocksDB starts itself cannot be stopped. They are switched off while the free space may be too small
 * for one. */
#include <stdio.h>
#include <string.h>

#include "store/internal.h"
#include "store/rocks.h"
#include "sys/file.h"

enum {
    WATCH_MS = 5,  /* between looks at the free space during a compaction */
    IDLE_MS = 500, /* and otherwise */
    RESERVE_LEAST_BYTES = 8 << 20,
    FLUSH_SPARE_BYTES = 2 << 20,
    SWITCH_BYTES = 1 << 20 /* RocksDB writes to two files when an option changes */
};

static uint64_t free_bytes(const struct rocks *rocks)
{
    struct file_disk disk;
    bool is_known = file_disk_of(rocks->dir, &disk, NULL) == OK && disk.total_bytes > 0;
    return is_known ? disk.free_bytes : UINT64_MAX;
}

bool rocks_has_room(struct rocks *rocks, uint64_t bytes)
{
    uint64_t reserve = atomic_load(&rocks->engine.reserve_bytes);
    reserve = MAX(reserve, RESERVE_LEAST_BYTES);
    return free_bytes(rocks) >= reserve + bytes || MUTANT(compaction_fills_disk);
}

uint64_t rocks_flush_bytes(struct rocks *rocks)
{
    return rocks_property(rocks, "rocksdb.cur-size-all-mem-tables");
}

bool rocks_has_room_for_rows(struct engine *engine, uint64_t bytes)
{
    struct rocks *rocks = rocks_of(engine);
    return rocks_has_room(rocks, rocks_flush_bytes(rocks) + 2 * bytes); /* in the log and in a table */
}

bool rocks_may_flush(struct rocks *rocks)
{
    return free_bytes(rocks) >= rocks_flush_bytes(rocks) + FLUSH_SPARE_BYTES || MUTANT(flush_fills_disk);
}

/* ---- compactions that RocksDB starts ---------------------------------------------------------- */

/* The size of level 0 and of the next level that has tables; UINT64_MAX: unknown. */
static uint64_t top_levels_bytes(struct rocks *rocks)
{
    char *table = rocksdb_property_value(rocks->db, "rocksdb.levelstats");
    uint64_t bytes = UINT64_MAX;
    for (const char *line = table; line != NULL; line = strchr(line + 1, '\n')) {
        unsigned level, files, mib;
        if (sscanf(line, "%u %u %u", &level, &files, &mib) != 3)
            continue; /* the heading */
        bytes = (level == 0 ? 0 : bytes) + ((mib + UINT64_C(1)) << 20);
        if (level > 0 && files > 0)
            break;
    }
    rocksdb_free(table);
    return bytes;
}

/* The largest one merges level 0, which grows while they are off, with the next level. Smaller ones may run beside it.
 * A compaction that meets a damaged block stops all writes. */
static bool may_compact(struct rocks *rocks)
{
    uint64_t tables_bytes = rocks_property(rocks, "rocksdb.live-sst-files-size");
    uint64_t most = 2 * rocksdb_options_get_max_bytes_for_level_base(rocks->options.db);
    uint64_t top_bytes = MUTANT(level0_is_small) ? 0 : top_levels_bytes(rocks);
    most = MAX(top_bytes, most);
    return !atomic_load(&rocks->is_damaged) && rocks_has_room(rocks, MIN(tables_bytes, most));
}

void rocks_switch_compactions(struct rocks *rocks)
{
    struct rocks_space *space = &rocks->space;
    mutex_lock(&space->switching);
    bool is_on = may_compact(rocks);
    if (is_on != space->compacts && free_bytes(rocks) >= SWITCH_BYTES) {
        const char *const name = "disable_auto_compactions", *const value = is_on ? "false" : "true";
        char *error = NULL;
        rocksdb_set_options(rocks->db, 1, &name, &value, &error);
        space->compacts = is_on;
        if (error != NULL) { /* the next write fails as well */
            atomic_store(&rocks->damage_failed, true);
            rocksdb_free(error);
        }
    }
    mutex_unlock(&space->switching);
}

/* ---- compactions that Lethe asks for ---------------------------------------------------------- */

/* The thread has the normal priority. The one that waits for the compaction may have a low one. */
static void watch(void *arg)
{
    struct rocks *rocks = arg;
    struct rocks_space *space = &rocks->space;
    mutex_lock(&space->lock);
    for (unsigned looks = 1; !space->must_end; looks++) {
        if (space->is_watching && !space->has_stopped && !rocks_has_room(rocks, 0)) {
            space->has_stopped = true;
            rocksdb_disable_manual_compaction(rocks->db); /* waits until it has ended */
        }
        if (!space->is_watching || looks % (IDLE_MS / WATCH_MS) == 0)
            rocks_switch_compactions(rocks);
        cond_wait_for(&space->changed, &space->lock, space->is_watching ? WATCH_MS : IDLE_MS);
    }
    mutex_unlock(&space->lock);
}

/* Compacts all tables of the last level, except those written by this compaction. */
enum { BOTTOMMOST_FORCE_OPTIMIZED = 3 };

static void compact(struct rocks *rocks, struct bytes start, struct bytes end)
{
    rocksdb_compactoptions_t *options = rocksdb_compactoptions_create();
    rocksdb_compactoptions_set_exclusive_manual_compaction(options, 0);
    rocksdb_compactoptions_set_bottommost_level_compaction(options, BOTTOMMOST_FORCE_OPTIMIZED);
    rocksdb_compact_range_opt(rocks->db, options, (const char *)start.data, start.len, (const char *)end.data, end.len);
    rocksdb_compactoptions_destroy(options);
}

enum err rocks_no_room(struct why *why)
{
    return why_set(why, ERR_DISK_FULL, "the disk has too little free space: free some");
}

enum err rocks_compact_keys(struct rocks *rocks, struct bytes start, struct bytes end, struct why *why)
{
    struct rocks_space *space = &rocks->space;
    if (!rocks_has_room(rocks, 0))
        return rocks_no_room(why);
    mutex_lock(&space->lock);
    space->is_watching = true;
    cond_signal(&space->changed);
    mutex_unlock(&space->lock);
    compact(rocks, start, end);
    mutex_lock(&space->lock);
    bool was_stopped = space->has_stopped;
    if (was_stopped) /* the calls are counted, so store_stop_compacting stays in force */
        rocksdb_enable_manual_compaction(rocks->db);
    space->is_watching = space->has_stopped = false;
    mutex_unlock(&space->lock);
    return was_stopped ? rocks_no_room(why) : OK;
}

enum err rocks_flush_if_room(struct rocks *rocks, struct why *why)
{
    return rocks_has_room(rocks, rocks_flush_bytes(rocks)) ? rocks_flush(&rocks->engine, true, why)
                                                           : rocks_no_room(why);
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
