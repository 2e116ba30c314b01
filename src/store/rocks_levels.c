/* SPDX-License-Identifier: Apache-2.0 */
/* Tunes RocksDB either for cheap writes or for cheap purges. The tuning decides what a purge costs, but not whether it
 * is complete.
 *
 * A flushed table spans all keys. So each purge merges level 0 with the whole level below it, the base level, and then
 * rewrites the tables with the purged keys in each further level. There are two sets of sizes:
 *
 *   for writes   A large base level, and few levels. New rows are rewritten least often.
 *   for purges   A base level of a few megabytes, and therefore more levels. A table that a compaction writes may
 *                overlap only overlap_bytes of the next level. A purge rewrites little, but a bulk load would write
 *                twice as much.
 *
 * The sizes for purges are in use while purges follow each other with few writes between them.
 *
 * A purge that takes steps compacts long ranges of keys, and pauses after each part. RocksDB splits a long range into
 * compactions of about overlap_bytes, and writes the table between two compactions twice. So such a purge gets a larger
 * overlap_bytes, which means fewer splits.
 *
 * Only the column family `default` is tuned. The column family of the delete log always has a small base level. */
#include <inttypes.h>
#include <stdio.h>

#include "store/rocks.h"

enum {
    /* With more writes than this between two purges, merging the new rows costs more than small levels save. */
    MANY_WRITES_BYTES = 32 << 20,
    PURGE_BASE_BYTES = 2 << 20,
    PURGE_TABLE_LEAST_BYTES = 1 << 20,
    /* Small tables are cheap to rewrite, but each compaction also writes a MANIFEST that lists all tables. The sum of
     * both is lowest if the size of a table is about the square root of this number times the size of all tables. */
    MANIFEST_WEIGHT = 1024,
    /* In a purge that takes steps: the tables of one step, and of one compaction. A compaction writes one table twice,
     * and a step writes those of about one compaction twice. Longer steps would waste less, but erasures wait for
     * them. */
    STEP_TABLES = 128,
    STEP_OVERLAP_TABLES = 8
};

uint64_t rocks_levels_table_bytes(uint64_t all_bytes)
{
    /* The best size is the square root of MANIFEST_WEIGHT * all_bytes; for example, 8 MiB for 64 GiB. Find the
     * nearest power of two: double while table_bytes * sqrt(2) is below the best size. The condition has both sides
     * squared. */
    uint64_t table_bytes = PURGE_TABLE_LEAST_BYTES;
    while (2 * table_bytes * table_bytes < MANIFEST_WEIGHT * all_bytes)
        table_bytes *= 2;

    /* Keep the number of tables within its limit. RocksDB ends many tables early, at a border of the next level, so
     * on average they are just over half full. */
    while (all_bytes / (table_bytes / 2) > ROCKS_TABLES_MAX)
        table_bytes *= 2;
    return table_bytes;
}

static uint64_t table_bytes_for_purges(struct rocks *rocks)
{
    return rocks_levels_table_bytes(rocks_property_of(rocks, ROCKS_DEFAULT, "rocksdb.live-sst-files-size"));
}

/* Returns the sizes for purges. With these, the tables of all levels below level 0 have the same size. */
static struct rocks_levels levels_for_purges(struct rocks *rocks, bool takes_steps)
{
    uint64_t table_bytes = table_bytes_for_purges(rocks);
    return (struct rocks_levels){.base_bytes = PURGE_BASE_BYTES,
                                 .table_bytes = table_bytes,
                                 .table_factor = 1,
                                 .overlap_bytes = table_bytes * (takes_steps ? STEP_OVERLAP_TABLES : 1)};
}

uint64_t rocks_levels_step_bytes(struct rocks *rocks)
{
    return STEP_TABLES * table_bytes_for_purges(rocks);
}

/* Switches the running database to the sizes in `levels`. If the disk is too full to change options, the old sizes
 * stay. The caller holds the mutex rocks->space.options_lock. */
static void set_levels(struct rocks *rocks, struct rocks_levels levels)
{
    static const char *const names[] = {"max_bytes_for_level_base", "target_file_size_base",
                                        "target_file_size_multiplier", "max_compaction_bytes"};
    const uint64_t numbers[] = {levels.base_bytes, levels.table_bytes, levels.table_factor, levels.overlap_bytes};
    char digits[ARRAY_LEN(names)][24]; /* enough for any 64-bit number */
    const char *values[ARRAY_LEN(names)];

    /* Do nothing if these sizes are in use. table_factor need not be compared: it differs only between the sizes
     * for writes and those for purges, and so does base_bytes. */
    if (levels.base_bytes == rocks->levels.base_bytes && levels.table_bytes == rocks->levels.table_bytes &&
        levels.overlap_bytes == rocks->levels.overlap_bytes)
        return;

    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        (void)snprintf(digits[i], sizeof(digits[i]), "%" PRIu64, numbers[i]);
        values[i] = digits[i];
    }
    if (rocks_set_options(rocks, ROCKS_DEFAULT, ARRAY_LEN(names), names, values))
        rocks->levels = levels;
}

/* Returns whether so much was written since the last purge that the sizes for writes are the better choice. */
static bool has_many_writes(const struct rocks *rocks)
{
    return atomic_load(&rocks->bytes_since_purge) >= MANY_WRITES_BYTES;
}

void rocks_levels_init(struct rocks *rocks)
{
    rocks->levels = rocks->options.levels_for_writes;

    /* The small sizes pay off only if level 0 has few rows, and the last run may have left many there. So begin as if
     * much had been written. */
    atomic_store(&rocks->bytes_since_purge, MANY_WRITES_BYTES);
}

void rocks_levels_begin_purge(struct rocks *rocks, bool takes_steps)
{
    mutex_lock(&rocks->space.options_lock);
    set_levels(rocks,
               has_many_writes(rocks) ? rocks->options.levels_for_writes : levels_for_purges(rocks, takes_steps));
    atomic_store(&rocks->bytes_since_purge, 0);
    mutex_unlock(&rocks->space.options_lock);
}

void rocks_levels_revert_if_many_writes(struct rocks *rocks)
{
    mutex_lock(&rocks->space.options_lock);
    if (has_many_writes(rocks))
        set_levels(rocks, rocks->options.levels_for_writes);
    mutex_unlock(&rocks->space.options_lock);
}
