/* SPDX-License-Identifier: Apache-2.0 */
/* The settings of RocksDB. Settings that reliability depends on are in an option string, because some have no setter
 * in the C API. A test compares that string with the OPTIONS file of an open store. Sizes and objects (cache,
 * filter) use setters.
 *
 * The reasons for the less obvious settings:
 *
 * wal_recovery_mode: when RocksDB finds a damaged record in its write-ahead log, it drops this record and all later
 * ones, because a power cut can damage the unsynced end. The store then checks what was lost (rocks_wal.c).
 *
 * track_and_verify_wals_in_manifest is off: before version 7.9, a new MANIFEST can list a log that was removed, and
 * then the database cannot be opened.
 *
 * atomic_flush is off: it can lose data in version 7.8, and the write-ahead log already keeps batches whole.
 *
 * max_open_files is unlimited: if version 7.8 cannot open a table during a scan, it skips the rest of that level
 * without an error, and deleted rows would be back. rocks_levels.c limits the number of tables instead.
 *
 * allow_fallocate is off, or each new file would take up to 35 MiB at once, even on a nearly full disk.
 *
 * delete_obsolete_files_period_micros is 0, or the tables of an aborted compaction would stay for six hours.
 *
 * avoid_unnecessary_blocking_io is on, or the thread that closes the last iterator over old tables would delete their
 * files. After a purge that is often an event loop.
 *
 * max_manifest_file_size is 1, so that each flush and compaction begins a new MANIFEST (about 150 bytes per table).
 * A MANIFEST keeps the first and last key of every table that it has ever listed, and keys contain names that a
 * purge must erase.
 *
 * paranoid_file_checks is off, or RocksDB would read each new table through the block cache and evict everything
 * else. That read is served from memory, so it could not find a disk error. Rows have their own checksums.
 *
 * bytes_per_sync and wal_bytes_per_sync write files to the disk while they grow. Otherwise the sync of a new table
 * would write all of it at once, and syncs of the Raft log would have to wait.
 *
 * info_log_level: RocksDB's own log stays empty. Debian's version 7.8 aborts the process if a write to it finds the
 * disk full. Errors reach the store as results.
 *
 * avoid_flush_during_shutdown is on, or the empty writes of rocks_failure.c would make the close flush.
 *
 * periodic_compaction_seconds is a week for the delete log, whose removed records no purge looks for. For `default`,
 * it and ttl are off: they would rewrite the whole store again and again, and purges remove all that must go.
 *
 * db_host_id is empty, or each table would contain the host name. */
#include "store/forgotten.h"
#include "store/rocks_options.h"

/* clang-format off */
static const char all_options[] =
    "wal_recovery_mode=kPointInTimeRecovery;"
    "track_and_verify_wals_in_manifest=false;"
    "recycle_log_file_num=0;"
    "WAL_ttl_seconds=0;"
    "WAL_size_limit_MB=0;"
    "wal_bytes_per_sync=262144;"
    "bytes_per_sync=262144;"
    "atomic_flush=false;"
    "max_bgerror_resume_count=0;"
    "avoid_flush_during_shutdown=true;"
    "paranoid_checks=true;"
    "max_open_files=-1;"
    "allow_fallocate=false;"
    "delete_obsolete_files_period_micros=0;"
    "avoid_unnecessary_blocking_io=true;"
    "allow_mmap_reads=false;"
    "allow_mmap_writes=false;"
    "use_direct_reads=false;"
    "use_direct_io_for_flush_and_compaction=false;"
    "skip_stats_update_on_db_open=true;"
    "db_host_id=;"
    "stats_dump_period_sec=0;"
    "stats_persist_period_sec=0;"
    "info_log_level=HEADER_LEVEL;"
    "keep_log_file_num=2;"
    "max_manifest_file_size=1;"
    "paranoid_file_checks=false;"
    "force_consistency_checks=true;"
    "memtable_protection_bytes_per_key=8;"
    "memtable_prefix_bloom_size_ratio=0.02;"
    "periodic_compaction_seconds=604800;"
    "level_compaction_dynamic_level_bytes=true;"
    "max_write_buffer_number=3;";
/* clang-format on */

const char *const rocks_column_family_names[ROCKS_COLUMN_FAMILIES] = {
    [ROCKS_DEFAULT] = "default", [ROCKS_DELETE_LOG] = "delete_log"};

enum { BLOOM_BITS = 16, BLOCK_BYTES = 8192 };

/* LEVEL0_FILES: number of flushed memtables that are merged into the next level together. Every slot writes to all
 * families, so each merge reads and writes nearly the whole next level. With RocksDB's default of 4 this used more CPU
 * time than the commands. But each file in level 0 slows reads.
 *
 * LEVEL0_EXTRA_FILES_TO_SLOW, LEVEL0_EXTRA_FILES_TO_STOP: number of additional files at which writes are slowed and
 * stopped. */
enum { LEVEL0_FILES = 8, LEVEL0_EXTRA_FILES_TO_SLOW = 16, LEVEL0_EXTRA_FILES_TO_STOP = 32, LEVELS = 7 };

/* The lowest size limit for the level below level 0. RocksDB also merges level 0 when it is larger than that limit,
 * even with few files. So the limit must be larger than a level 0 of full memtables. */
enum { LEVEL_BASE_LEAST_BYTES = 256 << 20 };

/* The sizes for the delete log. Each flush adds a table to level 0, often with only a few records, so merging these
 * tables into the next level must be cheap. The overlap is RocksDB's default. */
static const struct rocks_levels delete_log_levels = {
    .base_bytes = 4 << 20, .table_bytes = 2 << 20, .overlap_bytes = 50 << 20};
/* From its third level on, each level of the delete log has tables that are this many times larger. */
enum { DELETE_LOG_TABLE_FACTOR = 4 };

/* Flushes must not overlap. If one fails after a later one has ended, RocksDB 7.8 removes the table of the later one
 * too, fails to resume for lack of it, and then removes its only MANIFEST. */
enum { FLUSH_THREADS = 1 };

/* ---- filters -------------------------------------------------------------------------------------- */
/* Returns whether a key of the family `deleted` has a pseudonym (forgotten.h). The key is: u8 family, be16 slot, u8
 * channel type, channel id, and more. */
static bool has_pseudonym(const char *key, size_t len)
{
    enum { TYPE_AT = 3, ID_AT = 4 };
    return len > ID_AT &&
           channel_is_pseudonym((struct channel){(uint8_t)key[TYPE_AT], bytes_of(key + ID_AT, len - ID_AT)});
}

/* Called by RocksDB to ask whether this key goes into the bloom filters. A filter does not help a scan, so this leaves
 * out the families that are mostly scanned: the delete log, the indexes, and the deleted ranges. The rows of forgotten
 * channels are stored among the deleted ranges, but are looked up singly, and so are included. */
static unsigned char is_in_bloom_filter(void *state, const char *key, size_t len)
{
    (void)state;
    if (len > 0 && key[0] == STORE_DELETED)
        return has_pseudonym(key, len);
    return len > 0 && key[0] != STORE_DELETE_LOG && key[0] != STORE_INDEXES;
}

/* Called by RocksDB to get the prefix of a key, which goes into the bloom filter. That prefix is the whole key. */
static char *whole_key(void *state, const char *key, size_t len, size_t *ret_len)
{
    (void)state;
    *ret_len = len;
    return (char *)(uintptr_t)key;
}

/* Returns the name of the prefix extractor. RocksDB ignores the filter of a table that was written with another
 * name. So change the name whenever is_in_bloom_filter changes. */
static const char *filter_name(void *state)
{
    (void)state;
    return "lethe.lookups.3";
}

static void free_nothing(void *state)
{
    (void)state;
}

/* Keeps indexes and filters in the block cache, so that their memory does not grow with the data. They are
 * partitioned, so that a cache miss reads a few kilobytes instead of a table's whole index. The cache evicts data
 * blocks first. It never evicts the top-level indexes, nor the indexes and filters of level 0, which every lookup
 * needs. */
static void set_indexes(rocksdb_block_based_table_options_t *table)
{
    rocksdb_block_based_options_set_index_type(table, rocksdb_block_based_table_index_type_two_level_index_search);
    rocksdb_block_based_options_set_partition_filters(table, 1);
    rocksdb_block_based_options_set_cache_index_and_filter_blocks(table, 1);
    rocksdb_block_based_options_set_cache_index_and_filter_blocks_with_high_priority(table, 1);
    rocksdb_block_based_options_set_pin_top_level_index_and_filter(table, 1);
    rocksdb_block_based_options_set_pin_l0_filter_and_index_blocks_in_cache(table, 1);
}

static void set_table_options(rocksdb_options_t *options, rocksdb_cache_t *cache)
{
    rocksdb_block_based_table_options_t *table = rocksdb_block_based_options_create();
    rocksdb_block_based_options_set_checksum(table, ROCKS_XXH3_CHECKSUM);
    rocksdb_block_based_options_set_format_version(table, ROCKS_TABLE_FORMAT);
    rocksdb_block_based_options_set_block_size(table, BLOCK_BYTES);

    rocksdb_block_based_options_set_block_cache(table, cache);
    set_indexes(table);

    /* RocksDB can leave keys out of the bloom filter only if it filters by prefix. So filter by prefix, with a prefix
     * extractor that returns the whole key, and that accepts only the keys chosen by is_in_bloom_filter. */
    rocksdb_block_based_options_set_whole_key_filtering(table, 0);
    rocksdb_block_based_options_set_filter_policy(
        table, rocksdb_filterpolicy_create_bloom_full(BLOOM_BITS)); /* `table` takes ownership */
    /* `options` takes ownership of the extractor. is_in_bloom_filter serves as both of RocksDB's callbacks in_domain
     * and in_range. */
    rocksdb_options_set_prefix_extractor(options, rocksdb_slicetransform_create(/* state */ NULL, free_nothing,
                                                                                whole_key, is_in_bloom_filter,
                                                                                is_in_bloom_filter, filter_name));

    rocksdb_options_set_block_based_table_factory(options, table);
    rocksdb_block_based_options_destroy(table);
}

/* Replaces *options with a copy that also has the settings in `string`, and frees the old one. On failure, *options is
 * unchanged. */
static enum err add_options(const char *string, rocksdb_options_t **options, struct why *why)
{
    rocksdb_options_t *extended = rocksdb_options_create();
    char *error = NULL;
    rocksdb_get_options_from_string(*options, string, extended, &error);

    if (error != NULL) {
        (void)why_set(why, ERR_DISK_FAILED, "RocksDB refuses its options: %s", error);
        rocksdb_free(error);
        rocksdb_options_destroy(extended);
        return ERR_DISK_FAILED;
    }

    rocksdb_options_destroy(*options);
    *options = extended;
    return OK;
}

static void set_levels(rocksdb_options_t *options, struct rocks_levels sizes)
{
    /* Level 0 is not compressed: compactions soon rewrite its tables. */
    int compressions[LEVELS];
    for (int i = 0; i < LEVELS; i++)
        compressions[i] = i > 0 ? rocksdb_lz4_compression : rocksdb_no_compression;

    rocksdb_options_set_num_levels(options, LEVELS);
    rocksdb_options_set_compression_per_level(options, compressions, LEVELS);
    /* This default applies to no level, because each has its own setting. It is set because RocksDB reports it as
     * the compression of the database. */
    rocksdb_options_set_compression(options, compressions[LEVELS - 1]);

    rocksdb_options_set_max_bytes_for_level_base(options, sizes.base_bytes);
    rocksdb_options_set_level0_file_num_compaction_trigger(options, LEVEL0_FILES);
    rocksdb_options_set_level0_slowdown_writes_trigger(options, LEVEL0_FILES + LEVEL0_EXTRA_FILES_TO_SLOW);
    rocksdb_options_set_level0_stop_writes_trigger(options, LEVEL0_FILES + LEVEL0_EXTRA_FILES_TO_STOP);
    rocksdb_options_set_target_file_size_base(options, sizes.table_bytes);
    rocksdb_options_set_max_compaction_bytes(options, sizes.overlap_bytes);
}

/* Returns the options of a column family, with automatic compactions off. The caller owns them. */
static rocksdb_options_t *column_family_new(const struct rocks_options *shared, uint64_t write_buffer_bytes,
                                            struct rocks_levels levels)
{
    rocksdb_options_t *options = rocksdb_options_create_copy(shared->db);
    rocksdb_options_set_write_buffer_size(options, write_buffer_bytes);
    rocksdb_options_set_disable_auto_compactions(options, 1);
    set_levels(options, levels);
    set_table_options(options, shared->cache);
    return options;
}

enum err rocks_options_init(struct rocks_options *ret, const struct store_options *options, struct why *why)
{
    ret->cache = rocksdb_cache_create_lru(options->block_cache_bytes);
    ret->db = rocksdb_options_create();
    enum err err = add_options(all_options, &ret->db, why);
    if (err != OK)
        return err;

    /* Compactions get the remaining ones of the max_background_jobs, but at least one. */
    rocksdb_options_set_max_background_flushes(ret->db, FLUSH_THREADS);
    rocksdb_options_set_max_background_compactions(ret->db, MAX((int)options->max_background_jobs - FLUSH_THREADS, 1));

    /* Make RocksDB flush when the write-ahead log, or all memtables together, grow too large. A log file can be deleted
     * only when all its rows are flushed. Without a limit on the log, a memtable that fills slowly would keep many log
     * files on the disk. */
    rocksdb_options_set_max_total_wal_size(ret->db, options->memtable_bytes / 2);
    rocksdb_options_set_db_write_buffer_size(ret->db, options->memtable_bytes);

    /* Each of the two column families has up to three memtables. One memtable of `default` gets 1/4 of the memory, and
     * one of the delete log 1/12, so that all six add up to the whole. */
    uint64_t write_buffer_bytes = options->memtable_bytes / 4;

    /* Give the level below level 0 room for the LEVEL0_FILES tables that are compacted into it, each as large as a
     * memtable. */
    ret->levels_for_writes =
        (struct rocks_levels){.base_bytes = MAX(LEVEL0_FILES * write_buffer_bytes, LEVEL_BASE_LEAST_BYTES),
                              .table_bytes = ROCKS_TABLE_LEAST_BYTES,
                              .overlap_bytes = ROCKS_WRITE_OVERLAP_TABLES * ROCKS_TABLE_LEAST_BYTES};
    ret->column_families[ROCKS_DEFAULT] = column_family_new(ret, write_buffer_bytes, ret->levels_for_writes);

    /* An iterator holds a block of each file in level 0, and with the largest messages a block has a megabyte. If those
     * would overflow the cache, allow fewer files. */
    enum { FEW_FILES_TO_SLOW = LEVEL0_FILES + 3, FEW_FILES_TO_STOP = LEVEL0_FILES + 6 };
    if (options->block_cache_bytes >> 20 < LEVEL0_FILES + LEVEL0_EXTRA_FILES_TO_STOP) {
        rocksdb_options_set_level0_slowdown_writes_trigger(ret->column_families[ROCKS_DEFAULT], FEW_FILES_TO_SLOW);
        rocksdb_options_set_level0_stop_writes_trigger(ret->column_families[ROCKS_DEFAULT], FEW_FILES_TO_STOP);
    }

    ret->column_families[ROCKS_DELETE_LOG] = column_family_new(ret, options->memtable_bytes / 12, delete_log_levels);
    rocksdb_options_set_target_file_size_multiplier(ret->column_families[ROCKS_DELETE_LOG], DELETE_LOG_TABLE_FACTOR);
    return add_options("periodic_compaction_seconds=0;ttl=0;", &ret->column_families[ROCKS_DEFAULT], why);
}

enum err rocks_options_keep_wal(struct rocks_options *options, uint64_t wal_bytes, struct why *why)
{
    /* The disk has no space for new tables, so the open must leave the rows of the write-ahead log in memtables.
     * avoid_flush_during_recovery asks for that. But RocksDB still flushes at three size limits: that of the log, that
     * of all memtables, and that of one memtable.
     *
     * So raise the first limit by the size of the existing log, and the other two by the memory that its rows can need.
     * The worst case is the smallest rows, which take four times as much in a memtable as in the log. */
    uint64_t memtable_bytes = 4 * wal_bytes;
    rocksdb_options_t *db = options->db;
    rocksdb_options_set_max_total_wal_size(db, rocksdb_options_get_max_total_wal_size(db) + wal_bytes);
    rocksdb_options_set_db_write_buffer_size(db, rocksdb_options_get_db_write_buffer_size(db) + memtable_bytes);
    for (enum rocks_column_family cf = 0; cf < ROCKS_COLUMN_FAMILIES; cf++) {
        rocksdb_options_t *cf_options = options->column_families[cf];
        rocksdb_options_set_write_buffer_size(cf_options,
                                              rocksdb_options_get_write_buffer_size(cf_options) + memtable_bytes);
    }

    return add_options("avoid_flush_during_recovery=true;", &options->db, why);
}

void rocks_options_done(struct rocks_options *options)
{
    for (enum rocks_column_family cf = 0; cf < ROCKS_COLUMN_FAMILIES; cf++)
        if (options->column_families[cf] != NULL)
            rocksdb_options_destroy(options->column_families[cf]);
    if (options->db != NULL)
        rocksdb_options_destroy(options->db);
    if (options->cache != NULL)
        rocksdb_cache_destroy(options->cache);
}
