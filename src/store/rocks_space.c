/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps RocksDB's compactions and flushes from filling the disk, so that deletes can go on. Another program can take
 * the space after any of these checks; rocks_failure.c says what happens then.
 *
 * A compaction writes its new tables before it removes the old ones, and their size is not known in advance: they
 * are empty if all rows were deleted. So a thread watches the free space during a manual compaction, and aborts it
 * when only the reserve that store_keep_free has set is left. RocksDB then removes the unfinished tables.
 *
 * Automatic compactions cannot be aborted. A flush, which is what makes one due, first switches them off if the free
 * space may be too small for one. Otherwise level 0 would grow while they fail, until RocksDB blocks all writes. */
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
    OPTION_CHANGE_BYTES = 1 << 20 /* free space needed to change an option, because RocksDB then writes to two files */
};

/* Returns the free space on the disk of the data directory. If that is unknown, it returns UINT64_MAX, so nothing
 * stops. */
uint64_t rocks_free_bytes(const struct rocks *rocks)
{
    struct file_disk disk;
    bool is_known = file_disk_of(rocks->dir, &disk, NULL) == OK && disk.total_bytes > 0;
    return is_known ? disk.free_bytes : UINT64_MAX;
}

bool rocks_has_space(struct rocks *rocks, uint64_t bytes)
{
    uint64_t reserve = atomic_load(&rocks->engine.reserve_bytes);
    reserve = MAX(reserve, RESERVE_LEAST_BYTES);
    return rocks_free_bytes(rocks) >= reserve + bytes;
}

uint64_t rocks_flush_bytes(struct rocks *rocks)
{
    return rocks_property_sum(rocks, "rocksdb.cur-size-all-mem-tables");
}

bool rocks_has_space_for_flush(struct rocks *rocks)
{
    return rocks_free_bytes(rocks) >= rocks_flush_bytes(rocks) + FLUSH_SPARE_BYTES;
}

/* ---- compactions that RocksDB starts ---------------------------------------------------------- */

/* Estimates how much a compaction of level 0 rewrites: the size of level 0 plus that of the next level that has tables.
 * Returns UINT64_MAX if RocksDB does not report the sizes. */
static uint64_t top_levels_bytes(struct rocks *rocks, enum rocks_column_family cf)
{
    /* RocksDB returns a text with a heading, and then one line for each level: the level, its number of files, and its
     * size in whole MiB. */
    char *level_stats = rocksdb_property_value_cf(rocks->db, rocks->handles[cf], "rocksdb.levelstats");
    uint64_t bytes = UINT64_MAX;
    for (const char *line = level_stats; line != NULL; line = strchr(line + 1, '\n')) {
        unsigned level, files, mib;
        if (sscanf(line, "%u %u %u", &level, &files, &mib) != 3)
            continue; /* the heading */

        /* Add 1, because mib may be rounded down. */
        uint64_t level_bytes = (mib + UINT64_C(1)) << 20;
        if (level == 0) /* always listed first */
            bytes = level_bytes;
        else
            bytes += level_bytes;
        if (level > 0 && files > 0)
            break;
    }

    rocksdb_free(level_stats);
    return bytes;
}

/* Returns the disk space that the automatic compactions of a column family can need: for the largest one, which merges
 * level 0 with the next level, and for smaller ones that run beside it. Level 0 grows while compactions are off. */
static uint64_t compaction_space_needed(struct rocks *rocks, enum rocks_column_family cf)
{
    uint64_t all_tables_bytes = rocks_property_of(rocks, cf, "rocksdb.live-sst-files-size");

    /* The largest compaction writes a new copy of the two top levels. They can grow until it starts, so assume at
     * least base_bytes for each: the highest size limit that is ever set for them. */
    uint64_t full_top_bytes = 2 * rocks->options.levels_for_writes.base_bytes;
    uint64_t top_bytes = top_levels_bytes(rocks, cf);
    uint64_t estimate = MAX(top_bytes, full_top_bytes);

    /* In a small database that is too much: compactions write no more than all tables contain. */
    return MIN(all_tables_bytes, estimate);
}

uint64_t rocks_compaction_bytes(struct rocks *rocks)
{
    return compaction_space_needed(rocks, ROCKS_DEFAULT) + compaction_space_needed(rocks, ROCKS_DELETE_LOG);
}

static bool may_compact(struct rocks *rocks)
{
    /* A compaction that meets a damaged block stops all writes. */
    if (atomic_load(&rocks->is_damaged))
        return false;
    /* The self-test (rocks_selftest.c) plants removed rows in a scratch database. They must stay until it looks. */
    if (rocks->is_scratch)
        return false;
    return rocks_has_space(rocks, rocks_compaction_bytes(rocks));
}

/* rocksdb_enable_file_deletions has lost its parameter `force` in version 9. The C API has no macro for the version, so
 * enable_file_deletions chooses by the type of the function. */
typedef void enable_with_force(rocksdb_t *db, unsigned char force, char **error);
typedef void enable_without_force(rocksdb_t *db, char **error);

static void call_with_force(enable_with_force *enable, rocksdb_t *db, char **error)
{
    enable(db, /* force */ 0, error);
}

static void call_without_force(enable_without_force *enable, rocksdb_t *db, char **error)
{
    enable(db, error);
}

/* Undoes one rocksdb_disable_file_deletions. After the last one, it deletes the files that have become obsolete. */
static void enable_file_deletions(rocksdb_t *db, char **error)
{
    _Generic(&rocksdb_enable_file_deletions,
        enable_with_force *: call_with_force,
        enable_without_force *: call_without_force)(rocksdb_enable_file_deletions, db, error);
}

bool rocks_set_options(struct rocks *rocks, enum rocks_column_family cf, size_t count, const char *const *names,
                       const char *const *values)
{
    char *error = NULL;
    if (rocks_free_bytes(rocks) < OPTION_CHANGE_BYTES || atomic_load(&rocks->failure.is_stopped))
        return false;

    /* The change begins a new MANIFEST. If that fails, RocksDB can take the old one for obsolete although CURRENT still
     * names it, and deleting it would lose the database. After a failed flush or compaction RocksDB itself stops
     * deleting files, but not after this call. So files may be deleted again only when a change has succeeded. */
    rocks->space.deletion_holds++;
    rocksdb_disable_file_deletions(rocks->db, &error);
    if (error == NULL)
        rocksdb_set_options_cf(rocks->db, rocks->handles[cf], (int)count, names, values, &error);
    for (; error == NULL && rocks->space.deletion_holds > 0; rocks->space.deletion_holds--)
        enable_file_deletions(rocks->db, &error);

    if (error != NULL && rocks_is_lack_of_space(error))
        rocks_note_error(rocks, error);
    else if (error != NULL)
        rocks_fail(rocks, ERR_DISK_FAILED, error);
    rocksdb_free(error);
    return true;
}

void rocks_update_auto_compactions(struct rocks *rocks)
{
    struct rocks_space *space = &rocks->space;
    mutex_lock(&space->options_lock);
    bool should_compact = may_compact(rocks);

    /* RocksDB saves each change of options in a file, so rocks_set_options refuses if the disk is nearly full.
     * is_auto_compaction_on[cf] then keeps its old value, and the next call tries again. After a change that has lacked
     * space, any change will do to let RocksDB delete files again. */
    const char *const name = "disable_auto_compactions", *const value = should_compact ? "false" : "true";
    bool repeats = space->deletion_holds > 0 && !atomic_load(&rocks->failure.is_final);
    for (enum rocks_column_family cf = 0; cf < ROCKS_COLUMN_FAMILIES; cf++)
        if ((repeats || should_compact != space->is_auto_compaction_on[cf]) &&
            rocks_set_options(rocks, cf, /* count */ 1, &name, &value))
            space->is_auto_compaction_on[cf] = should_compact;
    mutex_unlock(&space->options_lock);
}

/* Whether the options are saved, and allow compactions where that is right. Only a flush need look at them then, so
 * that an idle store writes nothing when its disk fills up. */
static bool has_settled_options(struct rocks *rocks)
{
    struct rocks_space *space = &rocks->space;
    mutex_lock(&space->options_lock);
    bool are_on = space->is_auto_compaction_on[ROCKS_DEFAULT] && space->is_auto_compaction_on[ROCKS_DELETE_LOG];
    bool ret = are_on && space->deletion_holds == 0 && !atomic_load(&rocks->is_damaged);
    mutex_unlock(&space->options_lock);
    return ret;
}

bool rocks_has_space_for_rows(struct engine *engine, uint64_t bytes)
{
    struct rocks *rocks = rocks_of(engine);
    uint64_t needed_bytes = rocks_flush_bytes(rocks) + 2 * bytes; /* rows are written to a log and a table */
    if (rocks_has_space(rocks, needed_bytes + rocks_compaction_bytes(rocks)))
        return true;

    /* The rows and an automatic compaction do not both fit. The rows alone may, but only if no compaction runs. So
     * before rows are written, switch automatic compactions off if they no longer fit. */
    if (bytes > 0)
        rocks_update_auto_compactions(rocks);
    bool is_compacting = rocks_property(rocks, "rocksdb.num-running-compactions") > 0;
    return !is_compacting && rocks_has_space(rocks, needed_bytes);
}

/* ---- compactions that Lethe asks for ---------------------------------------------------------- */

/* The main function of the thread that checks the free space, until rocks_space_stop. It aborts a manual compaction
 * when only the reserve is left, switches automatic compactions on again, and lets rocks_levels.c adjust the sizes
 * of levels. */
static void watch_free_space(void *arg)
{
    struct rocks *rocks = arg;
    struct rocks_space *space = &rocks->space;
    mutex_lock(&space->lock);
    for (unsigned checks = 1; !space->must_end; checks++) {
        bool is_compacting = space->has_manual_compaction && !space->has_aborted;
        if (is_compacting && !rocks_has_space(rocks, /* beyond the reserve */ 0)) {
            space->has_aborted = true;
            rocksdb_disable_manual_compaction(rocks->db); /* waits until the compaction has ended */
        }

        /* The loop runs every IDLE_MS, but every WATCH_MS during a manual compaction. The next two calls are needed
         * only every IDLE_MS, so most of the fast rounds skip them. */
        if (!space->has_manual_compaction || checks % (IDLE_MS / WATCH_MS) == 0) {
            if (!has_settled_options(rocks))
                rocks_update_auto_compactions(rocks);
            rocks_levels_update(rocks);
        }

        cond_wait_for(&space->changed, &space->lock, space->has_manual_compaction ? WATCH_MS : IDLE_MS);
    }
    mutex_unlock(&space->lock);
}

/* A value of RocksDB's bottommost_level_compaction: also rewrite the tables of the last level, except those that were
 * created since this compaction began. */
enum { BOTTOMMOST_FORCE_OPTIMIZED = 3 };

/* Compacts the tables with keys from start to end, in all levels, and waits until that is done or aborted. Automatic
 * compactions may run beside it. */
static void run_manual_compaction(struct rocks *rocks, enum rocks_column_family cf, struct bytes start,
                                  struct bytes end)
{
    rocksdb_compactoptions_t *options = rocksdb_compactoptions_create();
    rocksdb_compactoptions_set_exclusive_manual_compaction(options, 0);
    rocksdb_compactoptions_set_bottommost_level_compaction(options, BOTTOMMOST_FORCE_OPTIMIZED);
    rocksdb_compact_range_cf_opt(rocks->db, rocks->handles[cf], options, (const char *)start.data, start.len,
                                 (const char *)end.data, end.len);
    rocksdb_compactoptions_destroy(options);
}

enum err rocks_fail_no_space(struct why *why)
{
    return why_set(why, ERR_DISK_FULL, "the disk has too little free space: free some");
}

enum err rocks_compact_keys(struct rocks *rocks, enum rocks_column_family cf, struct bytes start, struct bytes end,
                            struct why *why)
{
    struct rocks_space *space = &rocks->space;
    if (!rocks_has_space(rocks, /* beyond the reserve */ 0))
        return rocks_fail_no_space(why);

    if (cf == ROCKS_DEFAULT)
        rocks_levels_fit_compaction(rocks, rocks_bytes_between(rocks, cf, start, end));

    /* Have the watching thread check the free space while the compaction runs. */
    mutex_lock(&space->lock);
    space->has_manual_compaction = true;
    cond_signal(&space->changed);
    mutex_unlock(&space->lock);

    run_manual_compaction(rocks, cf, start, end);

    /* The watching thread aborts a compaction by disabling all manual compactions, so enable them again. RocksDB counts
     * these calls: if store_stop_compacting has disabled them too, they stay disabled. */
    mutex_lock(&space->lock);
    bool was_aborted = space->has_aborted;
    if (was_aborted)
        rocksdb_enable_manual_compaction(rocks->db);
    space->has_manual_compaction = space->has_aborted = false;
    mutex_unlock(&space->lock);

    rocks_levels_fit_compaction(rocks, /* bytes */ 0);
    return was_aborted ? rocks_fail_no_space(why) : OK;
}

enum err rocks_flush_keeping_reserve(struct rocks *rocks, struct why *why)
{
    if (!rocks_has_space(rocks, rocks_flush_bytes(rocks)))
        return rocks_fail_no_space(why);
    return rocks_flush(&rocks->engine, /* wait */ true, why);
}

/* ---- open and close --------------------------------------------------------------------------- */

void rocks_space_init(struct rocks_space *space)
{
    mutex_init(&space->lock);
    mutex_init(&space->options_lock);
    cond_init(&space->changed);
}

enum err rocks_space_start(struct rocks *rocks, struct why *why)
{
    rocks_levels_update(rocks); /* the first compactions of a large store must not write the smallest tables */
    rocks_update_auto_compactions(rocks);
    enum err err = thread_start(&rocks->space.thread, "lethe-space", watch_free_space, rocks);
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
    mutex_done(&space->options_lock);
    mutex_done(&space->lock);
}
