/* SPDX-License-Identifier: Apache-2.0 */
/* Implements engine.h with the C API of RocksDB.
 *
 * RocksDB returns errors as text, which is converted to codes:
 * - `Corruption` while opening becomes ERR_LOG_TOO_SHORT: the node has lost data.
 * - `Corruption` in a read becomes ERR_CORRUPT.
 * - rocks_failure.c has the errors of writes.
 *
 * These features must not be used: DeleteFilesInRange (deleted keys can return), WriteBatchWithIndex (ignores range
 * deletes), merge, ingestion, insert hints.
 *
 * The static rocks_* functions implement the members of struct engine_ops with the same names. */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/alloc.h"
#include "store/internal.h"
#include "store/rocks.h"
#include "store/rocks_manifest.h"
#include "sys/clock.h"
#include "sys/failpoint.h"
#include "sys/file.h"
#include "sys/process.h"

struct rocks_iter {
    struct engine_iter iter;
    struct rocks *rocks;
    struct rocks_key lower, upper;
    rocksdb_iterator_t *raw;
    rocksdb_readoptions_t *options;
    /* A second iterator that reads only the block cache; NULL if this thread may read files. It makes each move
     * first, to test whether `raw` can make the move without waiting. Its own rows are not used: before RocksDB
     * 8.5.2, an iterator can lose the error of one table, and continue without the rows of that table. */
    rocksdb_iterator_t *cache_probe;
    rocksdb_readoptions_t *cache_probe_options;
    enum err err;             /* the first error; saved here because a seek resets RocksDB's status */
    size_t bytes_since_check; /* see watch_for_slow_moves */
};

static const char *chars_of_bytes(struct bytes bytes)
{
    return (const char *)bytes.data;
}

/* The hit rate of the block cache is estimated from one in this many lookups. */
enum { SAMPLE_EVERY = 61 };

/* Disables RocksDB's performance counters for this thread; there is no global setting. The counters cost an eighth
 * to a fifth of the time of adding a row. */
static void disable_perf_counters_once(void)
{
    static _Thread_local bool is_disabled;
    if (!is_disabled) {
        rocksdb_set_perf_level(ROCKS_PERF_DISABLE);
        is_disabled = true;
    }
}

/* The measurement of one read, from begin_counting_blocks to end_counting_blocks. */
struct sample {
    rocksdb_perfcontext_t *counters; /* NULL: this read is not counted */
    bool is_sampled, is_timed;
    uint64_t began_us; /* of a lookup for store_take_file_reads; 0: this read is none */
};

/* Starts counting the blocks that the next read takes from the cache and from files. Call end_counting_blocks after the
 * read. Counting is slow, so it is done only in these cases:
 * - is_sampled: one lookup in SAMPLE_EVERY serves to estimate the hit rate of the cache, and the speed of the disk.
 * - is_timed: reads have been slow, and rocks_wait.c wants to know whether files are the cause.
 * - A lookup may wait for a disk that has been slow. Such a disk manages too few lookups for a sample.
 * is_lookup is true for a get or a seek, and false for a step to an adjacent row. */
static struct sample begin_counting_blocks(const struct rocks *rocks, bool is_lookup)
{
    static _Thread_local unsigned lookups;
    struct sample sample = {.is_timed = rocks_begin_timed_read()};
    if (is_lookup) {
        sample.is_sampled = lookups % SAMPLE_EVERY == 0;
        lookups++;
        if (sample.is_sampled || rocks_may_wait_for_slow_disk(rocks))
            sample.began_us = clock_mono_us();
    }

    if (sample.began_us != 0 || sample.is_timed) {
        sample.counters = rocksdb_perfcontext_create();
        rocksdb_perfcontext_reset(sample.counters);
        rocksdb_set_perf_level(ROCKS_PERF_COUNT);
    }
    return sample;
}

/* Ends what begin_counting_blocks has begun: disables the counters, and reports the blocks that the read took from
 * files and from the cache. A sampled read stands for SAMPLE_EVERY reads. */
static void end_counting_blocks(struct rocks *rocks, struct sample sample)
{
    if (sample.counters == NULL)
        return;

    rocksdb_set_perf_level(ROCKS_PERF_DISABLE);
    uint64_t file_blocks = rocksdb_perfcontext_metric(sample.counters, rocksdb_block_read_count);

    if (sample.is_timed)
        rocks_end_timed_read(rocks, file_blocks);
    if (sample.began_us != 0 && file_blocks > 0) {
        atomic_fetch_add(&rocks->engine.file_reads_us, clock_mono_us() - sample.began_us);
        atomic_fetch_add(&rocks->engine.file_reads, file_blocks);
    }
    if (sample.is_sampled) {
        atomic_fetch_add(&rocks->block_hits,
                         SAMPLE_EVERY * rocksdb_perfcontext_metric(sample.counters, rocksdb_block_cache_hit_count));
        atomic_fetch_add(&rocks->block_misses, SAMPLE_EVERY * file_blocks);
    }

    rocksdb_perfcontext_destroy(sample.counters);
}

void rocks_key(struct rocks_key *ret, enum store_family family, struct bytes key)
{
    assert(key.len <= KEY_MAX_BYTES);
    ret->data[0] = (uint8_t)family;
    if (key.len > 0)
        memcpy(ret->data + 1, key.data, key.len);
    ret->len = 1 + key.len;
}

static const char *chars_of_key(const struct rocks_key *key)
{
    return (const char *)key->data;
}

static rocksdb_column_family_handle_t *handle_of(struct engine *engine, enum store_family family)
{
    return rocks_of(engine)->handles[rocks_column_family_of(family)];
}

/* ---- errors ------------------------------------------------------------------------------------- */
static bool begins_with(const char *error, const char *prefix)
{
    return strncmp(error, prefix, strlen(prefix)) == 0;
}

static bool is_corruption(const char *error)
{
    return begins_with(error, "Corruption");
}

enum err rocks_save_damage(struct rocks *rocks)
{
    struct why why;
    enum err err = OK;
    mutex_lock(&rocks->damage_lock);
    if (rocks->damage.err != OK && !rocks->has_damage_file) {
        char *path = store_path_in(rocks->dir, "damage");
        err = file_write_atomic(path, bytes_of_string(rocks->damage.text), 0600, &why);
        rocks->has_damage_file = err == OK;
        free(path);
    }
    mutex_unlock(&rocks->damage_lock);

    if (err != OK && err != ERR_DISK_FULL)
        rocks_fail(rocks, ERR_DISK_FAILED, why.text);
    return err;
}

/* Records that a table is damaged. Unless the database is read-only, also saves RocksDB's text `error` in the file
 * `damage`. Errors: as rocks_save_damage */
static enum err mark_damaged(struct rocks *rocks, const char *error)
{
    bool is_first_damage = !atomic_exchange(&rocks->is_damaged, true);
    if (rocks->is_read_only)
        return OK;

    mutex_lock(&rocks->damage_lock);
    (void)why_set(&rocks->damage, ERR_CORRUPT, "%s", error);
    mutex_unlock(&rocks->damage_lock);
    enum err err = rocks_save_damage(rocks);

    /* A compaction that meets the damage would stop all writes. Now that is_damaged is set, this call switches
     * automatic compactions off. */
    if (is_first_damage)
        rocks_update_auto_compactions(rocks);
    return err;
}

enum err rocks_record_damage(struct rocks *rocks, const char *error)
{
    rocks_note_error(rocks, error);
    (void)mark_damaged(rocks, error); /* rocks_poll tries again, or reports the failure */
    return ERR_CORRUPT;
}

enum err rocks_convert_read_error(struct rocks *rocks, char *error)
{
    /* These two errors mean that a read which was restricted to the block cache (restrict_to_cache) would need a
     * file. */
    if (begins_with(error, "Result incomplete") || begins_with(error, "Operation timed out")) {
        rocksdb_free(error);
        return engine_would_wait();
    }

    rocks_note_error(rocks, error);
    enum err err = is_corruption(error) ? rocks_record_damage(rocks, error) : ERR_DISK_FAILED;
    rocksdb_free(error);
    return err;
}

enum err rocks_prepare_reopen(struct rocks *rocks, const char *error)
{
    if (!is_corruption(error) || rocks->was_damaged_at_open)
        return ERR_DISK_FAILED;

    enum err err = mark_damaged(rocks, error);
    if (err == OK)
        return ERR_REOPEN;
    return err == ERR_DISK_FULL ? err : ERR_DISK_FAILED;
}

/* Converts and frees the error of opening the database at `path`. RocksDB gives only a text, so this searches it. */
static enum err convert_open_error(char *error, const char *path, struct why *why)
{
    enum err err = ERR_DISK_FAILED;
    if (strstr(error, "lock hold by current process") != NULL || strstr(error, "While lock file") != NULL)
        err = why_set(why, ERR_LOCKED, "another process uses '%s': stop it first", path);
    else if (strstr(error, "Column families not opened") != NULL)
        err = why_set(why, ERR_WRONG_FORMAT,
                      "'%s' has column families that this version does not know: run the version "
                      "that wrote it",
                      path);
    else if (strstr(error, "VersionEdit: ") != NULL) /* the record has passed its checksum */
        err = why_set(why, ERR_WRONG_FORMAT,
                      "a newer RocksDB has written the data, which is intact: start and stop the newest lethed "
                      "there once, and try again (%.28s)",
                      strstr(error, "VersionEdit: "));
    else if (strstr(error, "SST file is ahead of WALs") != NULL)
        err = why_set(why, ERR_LOG_TOO_SHORT, STORE_LOST_WAL_TEXT "it ends before the tables do; " STORE_RESYNC_TEXT);
    else if (rocks_is_lack_of_space(error))
        err = why_set(why, ERR_DISK_FULL, "the disk is full: free some space and start again: %s", error);
    else if (strstr(error, "Too many open files") != NULL)
        err =
            why_set(why, ERR_IO, "Too many open files: raise the hard limit (ulimit -Hn) for the tables in '%s'", path);
    else if (is_corruption(error) || strstr(error, "Column family not found") != NULL)
        err = why_set(why, ERR_LOG_TOO_SHORT, "the database is damaged: %.100s; " STORE_RESYNC_TEXT, error);
    else
        err = why_set(why, ERR_DISK_FAILED, "%s", error);

    rocksdb_free(error);
    return err;
}

/* ---- batches ------------------------------------------------------------------------------------ */
/* An engine_batch is RocksDB's write batch under another type name. */
static rocksdb_writebatch_t *writebatch_of(struct engine_batch *batch)
{
    return (rocksdb_writebatch_t *)(void *)batch;
}

static struct engine_batch *rocks_batch_new(struct engine *engine)
{
    (void)engine;
    return (struct engine_batch *)(void *)rocksdb_writebatch_create();
}

static void rocks_batch_free(struct engine_batch *batch)
{
    rocksdb_writebatch_destroy(writebatch_of(batch));
}

static void rocks_batch_clear(struct engine_batch *batch)
{
    rocksdb_writebatch_clear(writebatch_of(batch));
}

static void rocks_batch_put(struct engine *engine, struct engine_batch *batch, enum store_family family,
                            struct bytes key, struct bytes value)
{
    struct rocks_key full_key;
    rocks_key(&full_key, family, key);
    rocksdb_writebatch_put_cf(writebatch_of(batch), handle_of(engine, family), chars_of_key(&full_key), full_key.len,
                              chars_of_bytes(value), value.len);
}

static void rocks_batch_delete(struct engine *engine, struct engine_batch *batch, enum store_family family,
                               struct bytes key)
{
    struct rocks_key full_key;
    rocks_key(&full_key, family, key);
    rocksdb_writebatch_delete_cf(writebatch_of(batch), handle_of(engine, family), chars_of_key(&full_key),
                                 full_key.len);
}

static void rocks_batch_delete_range(struct engine *engine, struct engine_batch *batch, enum store_family family,
                                     struct bytes start, struct bytes end)
{
    struct rocks_key from, to;
    rocks_key(&from, family, start);
    rocks_key(&to, family, end);
    rocksdb_writebatch_delete_range_cf(writebatch_of(batch), handle_of(engine, family), chars_of_key(&from), from.len,
                                       chars_of_key(&to), to.len);
}

/* Marks the batch with the next number, and writes it. After a failure, the batch is as before, and its number is
 * unused. The caller holds write_lock. */
static enum err write_next_batch(struct rocks *rocks, rocksdb_writebatch_t *rows, bool sync, struct why *why)
{
    char *error = NULL;
    rocksdb_writebatch_set_save_point(rows);
    rocks_mark_batch(rocks, rows, rocks->last_batch + 1);
    rocksdb_writeoptions_set_sync(rocks->write_options, sync);
    rocksdb_write(rocks->db, rocks->write_options, rows, &error);

    if (error != NULL) {
        char *rollback_error = NULL;
        rocksdb_writebatch_rollback_to_save_point(rows, &rollback_error);
        assert(rollback_error == NULL); /* it fails only without a save point */
        return rocks_convert_write_error(rocks, error, why);
    }

    rocks->last_batch++;
    if (sync)
        atomic_store(&rocks->engine.synced_batch, rocks->last_batch);
    return OK;
}

static enum err rocks_write(struct engine *engine, struct engine_batch *batch, bool sync, struct why *why)
{
    struct rocks *rocks = rocks_of(engine);
    disable_perf_counters_once();

    mutex_lock(&rocks->write_lock);
    if (atomic_load(&rocks->wal.flushes) > 0)
        rocks_wal_follow_flush(rocks);
    enum err err = rocks_check_failure(rocks, why);
    size_t bytes;
    (void)rocksdb_writebatch_data(writebatch_of(batch), &bytes);
    if (err == OK)
        err = rocks_wal_claim(rocks, bytes, why);
    if (err == OK)
        err = write_next_batch(rocks, writebatch_of(batch), sync, why);
    mutex_unlock(&rocks->write_lock);
    return err;
}

/* ---- reads -------------------------------------------------------------------------------------- */
static struct engine_snapshot *rocks_snapshot_new(struct engine *engine)
{
    const rocksdb_snapshot_t *snapshot = rocksdb_create_snapshot(rocks_of(engine)->db);
    return (struct engine_snapshot *)(uintptr_t)snapshot;
}

/* An engine_snapshot is RocksDB's snapshot under another type name. */
static const rocksdb_snapshot_t *snapshot_of(const struct engine_snapshot *snapshot)
{
    return (const rocksdb_snapshot_t *)(const void *)snapshot;
}

static void rocks_snapshot_free(struct engine *engine, struct engine_snapshot *snapshot)
{
    rocksdb_release_snapshot(rocks_of(engine)->db, snapshot_of(snapshot));
}

static rocksdb_readoptions_t *read_options_new(const struct engine_snapshot *snapshot)
{
    rocksdb_readoptions_t *options = rocksdb_readoptions_create();
    rocksdb_readoptions_set_verify_checksums(options, 1);
    if (snapshot != NULL)
        rocksdb_readoptions_set_snapshot(options, snapshot_of(snapshot));
    return options;
}

rocksdb_readoptions_t *rocks_scan_options_new(const struct engine_snapshot *snapshot)
{
    rocksdb_readoptions_t *options = read_options_new(snapshot);
    rocksdb_readoptions_set_total_order_seek(options, 1); /* the bloom filters work only for lookups of whole keys */
    return options;
}

/* Restricts reads with these options to the block cache. The read tier alone is not enough: before version 9.4,
 * RocksDB ignores it for index blocks. RocksDB does obey the deadline for them, so a deadline in the past prevents
 * those reads. */
static rocksdb_readoptions_t *restrict_to_cache(rocksdb_readoptions_t *options)
{
    enum { BLOCK_CACHE_TIER = 1, LONG_AGO_US = 1 };
    rocksdb_readoptions_set_read_tier(options, BLOCK_CACHE_TIER);
    rocksdb_readoptions_set_deadline(options, LONG_AGO_US);
    return options;
}

/* While the disk is slow, a thread that must not wait reads only the block cache, and gets ERR_WOULD_WAIT if that is
 * not enough. */
static enum err rocks_get(struct engine *engine, const struct engine_snapshot *snapshot, enum store_family family,
                          struct bytes key, struct buf *ret)
{
    struct rocks *rocks = rocks_of(engine);

    /* Most reads use the default options. A read from a snapshot, or only from the cache, needs options of its own. */
    rocksdb_readoptions_t *special_options = NULL;
    if (rocks_must_use_cache_only(rocks))
        special_options = restrict_to_cache(read_options_new(snapshot));
    else if (snapshot != NULL || engine_spares_cache(family))
        special_options = read_options_new(snapshot);
    if (engine_spares_cache(family))
        rocksdb_readoptions_set_fill_cache(special_options, 0);

    struct rocks_key full_key;
    char *error = NULL;
    disable_perf_counters_once();
    rocks_key(&full_key, family, key);

    struct sample sample = begin_counting_blocks(rocks, /* is_lookup */ true);
    engine_begin_read();
    rocksdb_pinnableslice_t *found =
        rocksdb_get_pinned_cf(rocks->db, special_options != NULL ? special_options : rocks->default_read_options,
                              handle_of(engine, family), chars_of_key(&full_key), full_key.len, &error);
    end_counting_blocks(rocks, sample);
    engine_end_read();
    rocks_check_for_slow_reads();

    if (special_options != NULL)
        rocksdb_readoptions_destroy(special_options);
    if (error != NULL)
        return rocks_convert_read_error(rocks, error);
    if (found == NULL)
        return ERR_NOT_FOUND;

    size_t len;
    const char *data = rocksdb_pinnableslice_value(found, &len);
    buf_clear(ret);
    buf_append(ret, data, len);
    rocksdb_pinnableslice_destroy(found);
    return OK;
}

static struct rocks_iter *iter_of(struct engine_iter *iter)
{
    return CONTAINER_OF(iter, struct rocks_iter, iter);
}

/* Returns read options with the iterator's bounds. The options point into `it`, so they must not outlive it. */
static rocksdb_readoptions_t *iter_options_new(const struct rocks_iter *it, const struct engine_snapshot *snapshot,
                                               bool is_scan)
{
    rocksdb_readoptions_t *options = rocks_scan_options_new(snapshot);
    rocksdb_readoptions_set_fill_cache(options, !is_scan);
    rocksdb_readoptions_set_iterate_lower_bound(options, chars_of_key(&it->lower), it->lower.len);
    rocksdb_readoptions_set_iterate_upper_bound(options, chars_of_key(&it->upper), it->upper.len);
    return options;
}

static struct engine_iter *rocks_iter_new(struct engine *engine, const struct engine_snapshot *snapshot,
                                          enum store_family family, struct bytes lower, struct bytes upper,
                                          bool is_scan)
{
    struct rocks *rocks = rocks_of(engine);
    struct rocks_iter *it = alloc(sizeof(*it));
    disable_perf_counters_once();

    it->iter = (struct engine_iter){0};
    it->err = OK;
    it->bytes_since_check = 0;
    it->rocks = rocks;
    is_scan |= engine_spares_cache(family);

    rocks_key(&it->lower, family, lower);
    rocks_key(&it->upper, family, upper);
    it->options = iter_options_new(it, snapshot, is_scan);
    it->raw = rocksdb_create_iterator_cf(rocks->db, it->options, handle_of(engine, family));

    it->cache_probe = NULL;
    if (rocks_must_use_cache_only(rocks)) {
        it->cache_probe_options = restrict_to_cache(iter_options_new(it, snapshot, is_scan));
        it->cache_probe = rocksdb_create_iterator_cf(rocks->db, it->cache_probe_options, handle_of(engine, family));
    }
    return &it->iter;
}

/* Returns the status of `rows`, which is one of the two RocksDB iterators of `it`. */
static enum err iter_error(const struct rocks_iter *it, rocksdb_iterator_t *rows)
{
    char *error = NULL;
    rocksdb_iter_get_error(rows, &error);
    return error == NULL ? OK : rocks_convert_read_error(it->rocks, error);
}

/* Copies the key and value at RocksDB's iterator to it->iter. If there is no row, it fetches the status, because an
 * error looks like the end of the rows. */
static void load_row_or_error(struct rocks_iter *it)
{
    it->iter.valid = it->err == OK && rocksdb_iter_valid(it->raw);
    if (it->iter.valid) {
        size_t len;
        const char *data = rocksdb_iter_key(it->raw, &len);
        it->iter.key = bytes_of(data + 1, len - 1); /* without the byte of the family */
        data = rocksdb_iter_value(it->raw, &len);
        it->iter.value = bytes_of(data, len);
    } else if (it->err == OK) {
        it->err = iter_error(it, it->raw);
    }
}

enum move { MOVE_SEEK, MOVE_SEEK_BEFORE, MOVE_FIRST, MOVE_LAST, MOVE_NEXT, MOVE_PREV };

/* Returns whether a move goes to an adjacent row. All other moves are seeks. */
static bool is_step(enum move move)
{
    return move == MOVE_NEXT || move == MOVE_PREV;
}

/* Makes one move of a RocksDB iterator. seek_key is the key of MOVE_SEEK and MOVE_SEEK_BEFORE. */
static void move_raw_iter(rocksdb_iterator_t *raw, enum move move, const struct rocks_key *seek_key)
{
    if (move == MOVE_SEEK)
        rocksdb_iter_seek(raw, chars_of_key(seek_key), seek_key->len);
    else if (move == MOVE_SEEK_BEFORE)
        rocksdb_iter_seek_for_prev(raw, chars_of_key(seek_key), seek_key->len);
    else if (move == MOVE_FIRST)
        rocksdb_iter_seek_to_first(raw);
    else if (move == MOVE_LAST)
        rocksdb_iter_seek_to_last(raw);
    else if (!rocksdb_iter_valid(raw))
        return; /* RocksDB allows no step from an iterator that has ended */
    else if (move == MOVE_NEXT)
        rocksdb_iter_next(raw);
    else
        rocksdb_iter_prev(raw);
}

/* Called after each move of an iterator, to notice a slow disk. rocks_check_for_slow_reads does that by reading the
 * clock, which would make a scan a tenth slower if it ran for every row. So it runs after each seek, but for steps only
 * once per CHECK_EVERY_BYTES. That is half a block of a table, so it rarely spans more than one file read. */
static void watch_for_slow_moves(struct rocks_iter *it, enum move move)
{
    enum { CHECK_EVERY_BYTES = 4096, ROW_BYTES = 128 }; /* ROW_BYTES: counted for each row, besides its value */
    if (is_step(move) && it->iter.valid)
        it->bytes_since_check += it->iter.value.len + ROW_BYTES;
    else
        it->bytes_since_check += CHECK_EVERY_BYTES; /* a seek, or the end of the rows, is checked at once */

    if (it->bytes_since_check >= CHECK_EVERY_BYTES) {
        it->bytes_since_check = 0;
        rocks_check_for_slow_reads();
    }
}

/* Moves the iterator. On a thread that must not wait, a move that needs a slow file ends the iteration with
 * ERR_WOULD_WAIT instead. */
static void iter_move(struct engine_iter *iter, enum move move, const struct rocks_key *seek_key)
{
    struct rocks_iter *it = iter_of(iter);

    /* Find out whether the move would wait for a slow disk. If the disk was already slow when the iterator was opened,
     * there is a cache_probe. A move that succeeds on it needs no file. If the disk has become slow since then, there
     * is no probe, so assume that the move would wait. */
    if (it->err == OK && it->cache_probe != NULL) {
        move_raw_iter(it->cache_probe, move, seek_key);
        it->err = iter_error(it, it->cache_probe);
    } else if (it->err == OK && rocks_must_use_cache_only(it->rocks)) {
        it->err = engine_would_wait();
    }

    /* Make the real move. */
    if (it->err == OK) {
        struct sample sample = begin_counting_blocks(it->rocks, /* is_lookup */ !is_step(move));
        engine_begin_read();
        move_raw_iter(it->raw, move, seek_key);
        end_counting_blocks(it->rocks, sample);
        engine_end_read();
    }

    load_row_or_error(it);
    watch_for_slow_moves(it, move);
}

static void rocks_iter_seek(struct engine_iter *iter, struct bytes key)
{
    struct rocks_key full_key;

    /* RocksDB's key begins with the family. Take it from the first byte of the iterator's lower bound. */
    rocks_key(&full_key, (enum store_family)iter_of(iter)->lower.data[0], key);
    iter_move(iter, MOVE_SEEK, &full_key);
}

static void rocks_iter_seek_before(struct engine_iter *iter, struct bytes key)
{
    struct rocks_key full_key;

    /* RocksDB's key begins with the family. Take it from the first byte of the iterator's lower bound. */
    rocks_key(&full_key, (enum store_family)iter_of(iter)->lower.data[0], key);
    iter_move(iter, MOVE_SEEK_BEFORE, &full_key);
}

static void rocks_iter_first(struct engine_iter *iter)
{
    iter_move(iter, MOVE_FIRST, NULL);
}

static void rocks_iter_last(struct engine_iter *iter)
{
    iter_move(iter, MOVE_LAST, NULL);
}

static void rocks_iter_next(struct engine_iter *iter)
{
    iter_move(iter, MOVE_NEXT, NULL);
}

static void rocks_iter_prev(struct engine_iter *iter)
{
    iter_move(iter, MOVE_PREV, NULL);
}

static enum err rocks_iter_close(struct engine_iter *iter)
{
    struct rocks_iter *it = iter_of(iter);

    load_row_or_error(it); /* only the error is needed */
    enum err err = it->err;

    /* While the iterator advances, it checks for a slow disk only every few rows. If it has read rows since the last
     * check, check once more. Otherwise the slow reads of a short iteration would go unnoticed. */
    if (it->bytes_since_check > 0)
        rocks_check_for_slow_reads();

    if (it->cache_probe != NULL) {
        rocksdb_iter_destroy(it->cache_probe);
        rocksdb_readoptions_destroy(it->cache_probe_options);
    }
    rocksdb_iter_destroy(it->raw);
    rocksdb_readoptions_destroy(it->options);
    free(it);
    return err;
}

/* ---- maintenance -------------------------------------------------------------------------------- */
/* Sets the capacity of the block cache. The configured cache_bytes also have to cover the memory of open tables and of
 * the Raft log's index. The cache gets the rest, but at least half. */
static void set_cache_capacity(struct rocks *rocks)
{
    uint64_t other_bytes =
        rocks_property_sum(rocks, "rocksdb.estimate-table-readers-mem") + atomic_load(&rocks->engine.index_bytes);
    rocksdb_cache_set_capacity(rocks->options.cache, rocks->cache_bytes - MIN(other_bytes, rocks->cache_bytes / 2));
}

void rocks_count_tombstones(struct rocks *rocks)
{
    static const char label[] = "# range deletions=";
    char *sums = rocksdb_property_value(rocks->db, "rocksdb.aggregated-table-properties");
    const char *found = sums != NULL ? strstr(sums, label) : NULL;
    if (found != NULL) /* a damaged table can fail the query; the last count is then the best one */
        atomic_store(&rocks->engine.table_tombstones, strtoull(found + strlen(label), NULL, 10));
    rocksdb_free(sums);
}

static enum err flush_column_family(struct rocks *rocks, enum rocks_column_family cf, bool wait, struct why *why)
{
    char *error = NULL;
    rocksdb_flushoptions_t *options = rocksdb_flushoptions_create();
    rocksdb_flushoptions_set_wait(options, wait);

    rocksdb_flush_cf(rocks->db, options, rocks->handles[cf], &error);
    rocksdb_flushoptions_destroy(options);
    return error == NULL ? OK : rocks_convert_write_error(rocks, error, why);
}

enum err rocks_flush(struct engine *engine, bool wait, struct why *why)
{
    struct rocks *rocks = rocks_of(engine);
    enum err err = rocks_check_failure(rocks, why);
    if (err != OK)
        return err;
    if (!rocks_has_space_for_flush(rocks))
        return rocks_fail_no_space(why);

    /* A flush adds a table, and can trigger a compaction. So first bring three settings up to date. Allow compactions
     * only if the disk has room. If a purge has selected small tables and much was written since, return to the normal
     * size. Adjust the block cache to the memory that the open tables use. */
    rocks_update_auto_compactions(rocks);
    rocks_levels_update(rocks);
    set_cache_capacity(rocks);
    rocks_count_tombstones(rocks);

    /* RocksDB can delete a file of the write-ahead log only when both column families have flushed their rows in it.
     * Rows that arrive between the starts of the two flushes can therefore keep a file on disk. The delete log is quick
     * to flush, so it goes first, which keeps this gap short.
     *
     * Skip the FAILPOINT in the scratch database of the self-test, because the tests aim at the real database. */
    if (!rocks->is_scratch)
        FAILPOINT("store.flush");
    atomic_fetch_add(&rocks->wal.flushes, 1);
    err = flush_column_family(rocks, ROCKS_DELETE_LOG, wait, why);
    if (!rocks->is_scratch)
        FAILPOINT("store.half_flushed");
    if (err == OK)
        err = flush_column_family(rocks, ROCKS_DEFAULT, wait, why);

    mutex_lock(&rocks->write_lock);
    rocks_wal_follow_flush(rocks);
    atomic_fetch_sub(&rocks->wal.flushes, 1);
    mutex_unlock(&rocks->write_lock);
    return err;
}

uint64_t rocks_property_of(struct rocks *rocks, enum rocks_column_family cf, const char *name)
{
    uint64_t value = 0;
    if (rocksdb_property_int_cf(rocks->db, rocks->handles[cf], name, &value) != 0)
        return 0; /* an unavailable property is not an error */
    return value;
}

uint64_t rocks_property(struct rocks *rocks, const char *name)
{
    return rocks_property_of(rocks, ROCKS_DEFAULT, name);
}

uint64_t rocks_property_sum(struct rocks *rocks, const char *name)
{
    return rocks_property_of(rocks, ROCKS_DEFAULT, name) + rocks_property_of(rocks, ROCKS_DELETE_LOG, name);
}

uint64_t rocks_background_errors(struct rocks *rocks)
{
    return rocks_property(rocks, "rocksdb.background-errors");
}

uint64_t rocks_table_number(const char *name)
{
    return strtoull(name + 1, NULL, 10);
}

bool rocks_table_is_in(const rocksdb_livefiles_t *files, int i, enum rocks_column_family cf)
{
    return strcmp(rocksdb_livefiles_column_family_name(files, i), rocks_column_family_names[cf]) == 0;
}

struct bytes rocks_table_first_key(const rocksdb_livefiles_t *files, int i)
{
    size_t len;
    const char *key = rocksdb_livefiles_smallestkey(files, i, &len);
    return bytes_of(key, len);
}

struct bytes rocks_table_last_key(const rocksdb_livefiles_t *files, int i)
{
    size_t len;
    const char *key = rocksdb_livefiles_largestkey(files, i, &len);
    return bytes_of(key, len);
}

/* Returns the bounds [start, end) of all keys of a family. */
static void family_keys(enum store_family family, struct rocks_key *ret_start, struct rocks_key *ret_end)
{
    rocks_key(ret_start, family, BYTES_NONE);
    rocks_key(ret_end, family + 1, BYTES_NONE);
}

uint64_t rocks_bytes_between(struct rocks *rocks, enum rocks_column_family cf, struct bytes start, struct bytes end)
{
    const char *const from = chars_of_bytes(start), *const to = chars_of_bytes(end);
    uint64_t bytes = 0;
    char *error = NULL;
    rocksdb_approximate_sizes_cf(rocks->db, rocks->handles[cf], 1, &from, &start.len, &to, &end.len, &bytes, &error);
    if (error != NULL) /* the estimate stays 0, meaning unknown */
        rocks_note_error(rocks, error);
    rocksdb_free(error);
    return bytes;
}

static uint64_t rocks_family_bytes(struct engine *engine, enum store_family family)
{
    struct rocks_key start, end;
    family_keys(family, &start, &end);
    return rocks_bytes_between(rocks_of(engine), rocks_column_family_of(family), bytes_of(start.data, start.len),
                               bytes_of(end.data, end.len));
}

/* ---- damage ------------------------------------------------------------------------------------ */
static bool rocks_has_damage(struct engine *engine)
{
    return atomic_load(&rocks_of(engine)->is_damaged);
}

enum err rocks_check_damage(struct rocks *rocks, struct why *why)
{
    if (rocks_has_damage(&rocks->engine))
        return why_set(why, ERR_CORRUPT, "a table is damaged, so nothing is compacted");
    return OK;
}

/* Compacts all rows of a family, after flushing those in memory. */
static enum err rocks_compact(struct engine *engine, enum store_family family, struct why *why)
{
    struct rocks *rocks = rocks_of(engine);
    struct rocks_key start, end;
    uint64_t errors_before = rocks_background_errors(rocks);
    enum err err = rocks_check_damage(rocks, why);
    if (err == OK)
        err = rocks_flush_keeping_reserve(rocks, why);
    if (err != OK)
        return err;

    family_keys(family, &start, &end);
    err = rocks_compact_keys(rocks, rocks_column_family_of(family), bytes_of(start.data, start.len),
                             bytes_of(end.data, end.len), why);
    return err == OK ? rocks_check_compactions(rocks, errors_before, why) : err;
}

static void rocks_stop_compacting(struct engine *engine)
{
    atomic_store(&rocks_of(engine)->is_compacting_over, true);
    rocksdb_disable_manual_compaction(rocks_of(engine)->db);
}

/* Sets the size of the cache to 0 for a moment, which removes all blocks that are not in use. */
static void rocks_forget_cached(struct engine *engine)
{
    struct rocks *rocks = rocks_of(engine);
    rocksdb_cache_set_capacity(rocks->options.cache, 0);
    set_cache_capacity(rocks);
}

/* RocksDB's properties for stalled writes would not do: a flush already waits if its table would cause a stall. */
static bool rocks_is_backlogged(struct engine *engine)
{
    struct rocks *rocks = rocks_of(engine);
    bool has_many_files = false;
    for (enum rocks_column_family cf = 0; cf < ROCKS_COLUMN_FAMILIES; cf++) {
        int trigger = rocksdb_options_get_level0_file_num_compaction_trigger(rocks->options.column_families[cf]);
        char *files = rocksdb_property_value_cf(rocks->db, rocks->handles[cf], "rocksdb.num-files-at-level0");
        has_many_files |= files != NULL && strtol(files, NULL, 10) > trigger;
        rocksdb_free(files);
    }
    return has_many_files && rocks_property(rocks, "rocksdb.num-running-compactions") > 0;
}

static void rocks_stats(struct engine *engine, bool visits_files, struct store_stats *ret)
{
    struct rocks *rocks = rocks_of(engine);
    ret->memtable_bytes = rocks_property_sum(rocks, "rocksdb.cur-size-all-mem-tables");
    ret->live_sst_bytes = rocks_property_sum(rocks, "rocksdb.live-sst-files-size");
    ret->pending_compaction_bytes = rocks_property_sum(rocks, "rocksdb.estimate-pending-compaction-bytes");
    ret->estimated_keys = rocks_property_sum(rocks, "rocksdb.estimate-num-keys");
    ret->immutable_memtables = rocks_property_sum(rocks, "rocksdb.num-immutable-mem-table");
    ret->running_compactions = rocks_property(rocks, "rocksdb.num-running-compactions");
    ret->oldest_snapshot_s = rocks_property(rocks, "rocksdb.oldest-snapshot-time");
    ret->writes_stopped = rocks_property(rocks, "rocksdb.is-write-stopped");
    ret->delayed_writes_bytes_per_s = rocks_property(rocks, "rocksdb.actual-delayed-write-rate");
    ret->background_errors = rocks_background_errors(rocks);

    ret->block_cache_bytes = rocksdb_cache_get_usage(rocks->options.cache);
    ret->block_cache_limit_bytes = rocks->cache_bytes;
    ret->block_hits = atomic_load(&rocks->block_hits);
    ret->block_misses = atomic_load(&rocks->block_misses);

    if (visits_files) {
        ret->table_readers_bytes = rocks_property_sum(rocks, "rocksdb.estimate-table-readers-mem");
        ret->wal_bytes = rocks_wal_bytes(rocks);
    }

    struct file_disk disk;
    if (file_disk_of(rocks->dir, &disk, /* why */ NULL) == OK) {
        ret->disk_free_bytes = disk.free_bytes;
        ret->disk_total_bytes = disk.total_bytes;
    }
}

static struct raftlog_files *rocks_log_files(struct engine *engine)
{
    char *path = store_path_in(rocks_of(engine)->dir, "log");
    struct raftlog_files *files = raftlog_dir_new(path);
    free(path);
    return files;
}

/* ---- the promise file --------------------------------------------------------------------------- */
static bool rocks_has_promise(struct engine *engine)
{
    return file_is_there(rocks_of(engine)->promise_path);
}

static enum err rocks_replace_promise(struct engine *engine, struct bytes bytes, struct why *why)
{
    return file_write_atomic(rocks_of(engine)->promise_path, bytes, 0600, why);
}

static void close_promise(struct rocks *rocks)
{
    if (rocks->promise_fd >= 0)
        close(rocks->promise_fd);
    rocks->promise_fd = -1;
}

static enum err rocks_open_promise(struct engine *engine, size_t max_bytes, struct buf *ret, struct why *why)
{
    struct rocks *rocks = rocks_of(engine);
    close_promise(rocks);
    enum err err = file_read(rocks->promise_path, max_bytes, ret, why);
    if (err != OK || rocks->is_read_only)
        return err;
    return file_open(rocks->promise_path, O_RDWR, 0, &rocks->promise_fd, why);
}

static enum err rocks_write_promise(struct engine *engine, struct bytes bytes, uint64_t offset, struct why *why)
{
    return file_pwrite(rocks_of(engine)->promise_fd, bytes, offset, why);
}

static enum err rocks_sync_promise(struct engine *engine, struct why *why)
{
    const struct rocks *rocks = rocks_of(engine);
    return rocks->is_read_only ? OK : file_sync_data(rocks->promise_fd, why);
}

/* ---- open and close ----------------------------------------------------------------------------- */
/* Tests for the file CURRENT, which RocksDB writes last when it creates a database. */
static bool rocks_has_database(struct engine *engine)
{
    char *current = store_path_in(rocks_of(engine)->db_dir, "CURRENT");
    bool is_there = file_is_there(current);
    free(current);
    return is_there;
}

static enum err open_db(struct rocks *rocks, bool read_only, struct why *why)
{
    char *error = NULL;
    const rocksdb_options_t *const *cf_options = (const rocksdb_options_t *const *)rocks->options.column_families;

    if (read_only)
        rocks->db = rocksdb_open_for_read_only_column_families(rocks->options.db, rocks->db_dir, ROCKS_COLUMN_FAMILIES,
                                                               rocks_column_family_names, cf_options, rocks->handles,
                                                               /* error_if_wal_file_exists */ 0, &error);
    else
        rocks->db = rocksdb_open_column_families(rocks->options.db, rocks->db_dir, ROCKS_COLUMN_FAMILIES,
                                                 rocks_column_family_names, cf_options, rocks->handles, &error);

    if (error == NULL)
        return OK;
    rocks->db = NULL;
    return convert_open_error(error, rocks->db_dir, why);
}

static void close_db(struct rocks *rocks)
{
    if (rocks->db == NULL)
        return;
    for (enum rocks_column_family cf = 0; cf < ROCKS_COLUMN_FAMILIES; cf++)
        rocksdb_column_family_handle_destroy(rocks->handles[cf]);
    rocksdb_close(rocks->db);
    rocks->db = NULL;
}

/* Opens the database read-only, with the files of the write-ahead log that are in wal_dir. */
static enum err open_with_wal_in(struct rocks *rocks, const char *wal_dir, struct why *why)
{
    close_db(rocks);
    rocksdb_options_set_wal_dir(rocks->options.db, wal_dir);
    return open_db(rocks, /* read_only */ true, why);
}

/* The open reads the whole log into memory, so the preview is not needed afterwards. */
static enum err open_as_if_cut(struct rocks *rocks, const struct rocks_wal_cut *cut, struct why *why)
{
    struct rocks_wal_preview preview;
    enum err err = rocks_preview_cut(cut, &preview, why);
    if (err == OK)
        err = open_with_wal_in(rocks, preview.dir, why);
    enum err cleanup_err = rocks_wal_preview_done(&preview, err == OK ? why : NULL);
    if (err == ERR_IO || err == ERR_DISK_FAILED)
        (void)why_wrap(why,
                       "cannot read the write-ahead log up to its hole, which needs /proc and a writable /dev/shm");
    return err == OK ? cleanup_err : err;
}

/* Opens the tables, and then adds the write-ahead log up to its first hole, unless rocks->ignores_wal. No file
 * changes. */
static enum err open_read_only(struct rocks *rocks, struct why *why)
{
    /* RocksDB cannot be told to ignore the log. So name a directory that always exists, and has no such files. */
    enum err err = open_with_wal_in(rocks, "/dev", why);
    if (err != OK || rocks->ignores_wal)
        return err;

    /* Damaged tables cannot tell where the log must continue. A restore then reads all of it. */
    struct rocks_wal_cut cut;
    err = rocks_plan_cut(rocks, &cut, why);
    if (err == OK && cut.has_hole)
        err = open_as_if_cut(rocks, &cut, why);
    else if (err == OK || err == ERR_LOG_TOO_SHORT)
        err = open_with_wal_in(rocks, rocks->db_dir, why);
    rocks_wal_cut_done(&cut);
    return err;
}

/* Runs the self-test of the purge (rocks_selftest.c). Call it before compactions are switched on: the test would
 * wait for them, because all databases of a process share their threads. On a full disk the test is left to the
 * first purge, because the node must still start. */
static enum err test_purge_at_start(struct rocks *rocks, struct why *why)
{
    enum err err = rocks_test_purge(rocks, why);
    return err == ERR_DISK_FULL ? OK : err;
}

/* Finds out whether an earlier run has found a damaged table, so that compactions stay off after a restart. */
static void load_damage_flag(struct rocks *rocks)
{
    char *damage_path = store_path_in(rocks->dir, "damage");
    rocks->has_damage_file = rocks->was_damaged_at_open = file_is_there(damage_path);
    atomic_store(&rocks->is_damaged, rocks->was_damaged_at_open);
    free(damage_path);
}

/* Opens or creates the database. For a writable one, it also starts the thread that watches the free space. After an
 * error, the caller must still call rocks_close. */
static enum err rocks_open(struct engine *engine, const struct store_options *options, bool create, struct why *why)
{
    struct rocks *rocks = rocks_of(engine);
    uint64_t file_limit = process_raise_file_limit(); /* every table stays open */
    rocks->cache_bytes = options->block_cache_bytes;
    rocks->is_read_only = options->read_only;

    /* The scratch database of the self-test gets the same sizes as this one. */
    rocks->scratch_options = (struct store_options){.block_cache_bytes = options->block_cache_bytes,
                                                    .memtable_bytes = options->memtable_bytes,
                                                    .max_background_jobs = options->max_background_jobs};

    load_damage_flag(rocks);

    enum err err = create ? file_make_dirs(rocks->dir, 0700, why) : file_check_dir(rocks->db_dir, why);
    if (err == OK)
        err = rocks_options_init(&rocks->options, options, why);
    if (err == OK && !create && !options->read_only)
        err = rocks_prepare_recovery(rocks, why);
    if (err != OK)
        return err;

    /* The promise file is created after the database. If it is absent, a crash may have interrupted the creation, so
     * let RocksDB add a missing column family. If it exists, a missing column family means lost data: the open
     * fails. */
    rocksdb_options_set_create_if_missing(rocks->options.db, create);
    rocksdb_options_set_create_missing_column_families(rocks->options.db, !rocks_has_promise(engine));
    err = options->read_only ? open_read_only(rocks, why) : open_db(rocks, /* read_only */ false, why);
    if (err != OK)
        return err;

    set_cache_capacity(rocks);
    rocks_levels_init(rocks, file_limit);
    rocks->default_read_options = read_options_new(/* snapshot */ NULL);
    if (options->read_only)
        return OK;

    rocks_count_tombstones(rocks);
    rocks->write_options = rocksdb_writeoptions_create();
    err = rocks_read_last_batch(engine, &rocks->last_batch, why);
    if (err == OK && options->test_purge)
        err = test_purge_at_start(rocks, why);
    return err == OK ? rocks_space_start(rocks, why) : err;
}

static void rocks_close(struct engine *engine)
{
    struct rocks *rocks = rocks_of(engine);
    bool has_written = rocks->db != NULL && !rocks->is_read_only && !rocks->is_scratch;
    rocks_space_stop(&rocks->space);
    close_db(rocks);
    if (has_written)
        rocks_make_manifest_portable(rocks->dir);
    free(rocks->wal.path);

    if (rocks->write_options != NULL)
        rocksdb_writeoptions_destroy(rocks->write_options);
    if (rocks->default_read_options != NULL)
        rocksdb_readoptions_destroy(rocks->default_read_options);
    rocks_options_done(&rocks->options);

    close_promise(rocks);
    mutex_done(&rocks->failure.lock);
    mutex_done(&rocks->damage_lock);
    mutex_done(&rocks->write_lock);

    free(rocks->promise_path);
    free(rocks->db_dir);
    free(rocks->dir);
    free(rocks);
}

static const struct engine_ops rocks_ops = {
    .has_database = rocks_has_database,
    .open = rocks_open,
    .close = rocks_close,
    .batch_new = rocks_batch_new,
    .batch_free = rocks_batch_free,
    .batch_clear = rocks_batch_clear,
    .batch_put = rocks_batch_put,
    .batch_delete = rocks_batch_delete,
    .batch_delete_range = rocks_batch_delete_range,
    .write = rocks_write,
    .count_write = rocks_levels_count_write,
    .read_last_batch = rocks_read_last_batch,
    .snapshot_new = rocks_snapshot_new,
    .snapshot_free = rocks_snapshot_free,
    .get = rocks_get,
    .iter_new = rocks_iter_new,
    .iter_seek = rocks_iter_seek,
    .iter_seek_before = rocks_iter_seek_before,
    .iter_first = rocks_iter_first,
    .iter_last = rocks_iter_last,
    .iter_next = rocks_iter_next,
    .iter_prev = rocks_iter_prev,
    .iter_close = rocks_iter_close,
    .flush = rocks_flush,
    .poll = rocks_poll,
    .check_wait = rocks_check_wait,
    .take_error = rocks_take_error,
    .has_space = rocks_has_space_for_rows,
    .preallocate = rocks_wal_preallocate,
    .family_bytes = rocks_family_bytes,
    .compact = rocks_compact,
    .stop_compacting = rocks_stop_compacting,
    .purge = rocks_purge,
    .has_damage = rocks_has_damage,
    .is_backlogged = rocks_is_backlogged,
    .forget_cached = rocks_forget_cached,
    .stats = rocks_stats,
    .log_files = rocks_log_files,
    .has_promise = rocks_has_promise,
    .replace_promise = rocks_replace_promise,
    .open_promise = rocks_open_promise,
    .write_promise = rocks_write_promise,
    .sync_promise = rocks_sync_promise,
};

struct engine *rocks_new(const char *dir)
{
    struct rocks *rocks = alloc_zero(sizeof(*rocks));
    rocks->dir = alloc_string(dir);
    rocks->db_dir = store_path_in(dir, "db");
    rocks->promise_path = store_path_in(dir, "promise");
    rocks->promise_fd = -1;

    mutex_init(&rocks->failure.lock);
    mutex_init(&rocks->damage_lock);
    mutex_init(&rocks->write_lock);
    rocks_space_init(&rocks->space);
    rocks->engine = (struct engine){.ops = &rocks_ops, .name = rocks->dir};
    return &rocks->engine;
}
