/* SPDX-License-Identifier: Apache-2.0 */
/* Tests that need RocksDB: stored settings, kill -9, range tombstones, and
 * statistics. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "planted.h"
#include "store/internal.h"
#include "store/rocks.h"
#include "sys/clock.h"
#include "sys/file.h"

/* ---- settings ------------------------------------------------------------------------------------ */
/* The newest OPTIONS file. */
static void read_options(struct fixture *f, struct buf *ret)
{
    char path[700];
    struct file_names names;
    snprintf(path, sizeof(path), "%s/db", f->dir);
    assert_ok(file_list(path, &names, NULL));
    const char *newest = NULL;
    for (size_t i = 0; i < names.count; i++)
        if (strncmp(names.items[i], "OPTIONS-", 8) == 0)
            newest = names.items[i];
    ck_assert_ptr_nonnull(newest);
    snprintf(path, sizeof(path), "%s/db/%s", f->dir, newest);
    assert_ok(file_read(path, 1 << 20, ret, NULL));
    file_names_done(&names);
}

/* Returns the part of the file from this section header to the next. */
static char *section_of(const char *file, const char *head)
{
    const char *start = strstr(file, head);
    ck_assert_msg(start != NULL, "no section %s", head);
    const char *end = strstr(start + strlen(head), "\n[");
    return strndup(start, end != NULL ? (size_t)(end - start) : strlen(start));
}

static void assert_lines(const char *section, const char *const *lines, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        char line[200];
        snprintf(line, sizeof(line), "\n  %s\n", lines[i]);
        ck_assert_msg(strstr(section, line) != NULL, "'%s' is not in\n%s", lines[i], section);
    }
}

START_TEST(all_settings_are_in_force)
{
    static const char *const of_database[] = {
        "wal_recovery_mode=kPointInTimeRecovery",
        "track_and_verify_wals_in_manifest=false",
        "max_manifest_file_size=1",
        "avoid_unnecessary_blocking_io=true",
        "bytes_per_sync=262144",
        "recycle_log_file_num=0",
        "WAL_ttl_seconds=0",
        "WAL_size_limit_MB=0",
        "manual_wal_flush=false",
        "atomic_flush=false",
        "max_bgerror_resume_count=0",
        "paranoid_checks=true",
        "max_open_files=-1",
        "max_background_flushes=1",
        "max_background_compactions=1",
        "max_total_wal_size=67108864",
        "use_direct_reads=false",
        "use_direct_io_for_flush_and_compaction=false",
        "allow_fallocate=false",
        "allow_mmap_reads=false",
        "allow_mmap_writes=false",
        "info_log_level=HEADER_LEVEL",
        "keep_log_file_num=2",
        "db_write_buffer_size=134217728",
    };
    static const char *const of_family[] = {
        "paranoid_file_checks=false",
        "force_consistency_checks=true",
        "memtable_protection_bytes_per_key=8",
        "periodic_compaction_seconds=0",
        "ttl=0",
        "memtable_insert_with_hint_prefix_extractor=nullptr",
        "merge_operator=nullptr",
        "compaction_style=kCompactionStyleLevel",
        "disable_auto_compactions=false",
        "write_buffer_size=33554432",
        "compression=kLZ4Compression",
        "compression_per_level=kNoCompression:kLZ4Compression:kLZ4Compression:kLZ4Compression:"
        "kLZ4Compression:kLZ4Compression:kLZ4Compression",
        "level0_file_num_compaction_trigger=8",
        "max_bytes_for_level_base=268435456",
        "prefix_extractor=lethe.lookups.3",
    };
    static const char *const of_table[] = {"checksum=kXXH3", "format_version=5", "whole_key_filtering=false",
                                           "partition_filters=true"};
    static const char *const of_delete_log[] = {"disable_auto_compactions=false", "max_bytes_for_level_base=4194304",
                                                "memtable_protection_bytes_per_key=8",
                                                "periodic_compaction_seconds=604800"};
    const struct {
        const char *head;
        const char *const *lines;
        size_t count;
    } sections[] = {{"[DBOptions]", of_database, ARRAY_LEN(of_database)},
                    {"[CFOptions \"default\"]", of_family, ARRAY_LEN(of_family)},
                    {"[TableOptions/BlockBasedTable \"default\"]", of_table, ARRAY_LEN(of_table)},
                    {"[CFOptions \"delete_log\"]", of_delete_log, ARRAY_LEN(of_delete_log)},
                    {"[TableOptions/BlockBasedTable \"delete_log\"]", of_table, ARRAY_LEN(of_table)}};
    struct fixture f;
    struct buf file = BUF_INIT;
    fixture_open(&f, ON_ROCKS);
    read_options(&f, &file);
    for (size_t i = 0; i < ARRAY_LEN(sections); i++) {
        char *section = section_of(buf_string(&file), sections[i].head);
        assert_lines(section, sections[i].lines, sections[i].count);
        free(section);
    }
    buf_done(&file);
    fixture_done(&f);
}
END_TEST

/* ---- kills ---------------------------------------------------------------------------------------- */
/* Writes synced batches of four rows and reports each one, until it is killed. */
static void write_until_killed(const struct store_options *options, int out)
{
    struct fixture f = {.options = *options};
    if (fixture_try(&f) != OK)
        _exit(1);
    for (uint32_t i = 1;; i++) {
        put_messages(&f, 1, channel_of(2, "c"), 2 * i + 1, 2 * i + 2); /* not synced */
        struct raftlog_entry row = entry_of(i, 1, "e");
        store_put_entry(f.batch, 1, &row);
        store_put_applied(f.batch, 1, &(struct row_applied){i, 1, {0, 0}});
        fixture_write(&f, true);
        promise_set(store_promise(f.store), 1, &(struct promise_row){0, 0, i, 1});
        if (promise_write(store_promise(f.store), NULL) != OK || write(out, &i, sizeof(i)) != sizeof(i))
            _exit(2);
    }
}

static uint32_t kill_while_writing(const struct store_options *options, unsigned after_us)
{
    int ends[2];
    ck_assert_int_eq(pipe(ends), 0);
    pid_t child = fork();
    ck_assert_int_ge(child, 0);
    if (child == 0) {
        close(ends[0]);
        write_until_killed(options, ends[1]);
    }
    close(ends[1]);
    uint32_t acknowledged = 0, got;
    while (acknowledged < 20 && read(ends[0], &got, sizeof(got)) == sizeof(got))
        acknowledged = got;
    usleep(after_us);
    kill(child, SIGKILL);
    while (read(ends[0], &got, sizeof(got)) == sizeof(got))
        acknowledged = got;
    close(ends[0]);
    int status;
    ck_assert_int_eq(waitpid(child, &status, 0), child);
    ck_assert(WIFSIGNALED(status));
    return acknowledged;
}

START_TEST(killed_writer_loses_nothing_acknowledged)
{
    struct fixture f;
    fixture_prepare(&f, ON_ROCKS);
    uint32_t acknowledged = kill_while_writing(&f.options, 1000 + (unsigned)_i * 7000);
    ck_assert_uint_ge(acknowledged, 20);
    enum err err = fixture_try(&f);
    ck_assert_msg(err == OK, "%s", f.why.text);
    uint64_t base, term, last;
    struct row_applied applied;
    struct promise_row row;
    assert_ok(store_log_bounds(f.store, 1, &base, &term, &last));
    assert_ok(store_get_applied(f.store, NULL, 1, &applied));
    promise_get(store_promise(f.store), 1, &row);
    ck_assert_uint_ge(last, acknowledged);
    ck_assert_uint_le(last, acknowledged + 1);
    ck_assert_uint_eq(applied.index, last); /* all rows of the batch */
    ck_assert_uint_ge(row.last_index, acknowledged);
    struct store_iter *iter = store_iter_slot_messages(f.store, NULL, 1);
    uint64_t seq = 3;
    while (store_iter_next(iter))
        ck_assert_uint_eq(store_iter_number(iter), seq++);
    assert_ok(store_iter_done(iter));
    ck_assert_uint_ge(seq, 2 * last + 3);
    fixture_done(&f);
}
END_TEST

/* Applies entries without end, each with two messages and a channel. Says when rows are in a table. */
static void apply_until_killed(const struct store_options *options, int out)
{
    struct fixture f = {.options = *options};
    if (fixture_try(&f) != OK)
        _exit(1);
    for (uint64_t i = 1;; i++) {
        struct row_channel row = {.last_seq = 2 * i};
        store_put_channel(f.batch, 1, channel_of(2, "c"), &row);
        for (uint64_t seq = 2 * i - 1; seq <= 2 * i; seq++) {
            char text[64];
            struct row_message message = message_of(seq, text);
            store_put_message(f.batch, 1, channel_of(2, "c"), seq, &message);
        }
        store_put_applied(f.batch, 1, &(struct row_applied){i, 1, {0, 0}});
        if (store_write(f.store, f.batch, false, NULL) != OK)
            _exit(2);
        if (i % 1000 == 0 && (store_flush(f.store, NULL) != OK || write(out, &i, 1) != 1))
            _exit(3);
    }
}

/* Its rows are from whole batches, at least up to the last flush. */
START_TEST(a_kill_removes_whole_batches)
{
    struct fixture f;
    int ends[2];
    uint8_t byte;
    fixture_prepare(&f, ON_ROCKS);
    ck_assert_int_eq(pipe(ends), 0);
    pid_t child = fork();
    ck_assert_int_ge(child, 0);
    if (child == 0)
        apply_until_killed(&f.options, ends[1]);
    for (int i = 0; i <= _i; i++)
        ck_assert_int_eq(read(ends[0], &byte, 1), 1);
    usleep(500 * (unsigned)_i);
    kill(child, SIGKILL);
    ck_assert_int_eq(waitpid(child, NULL, 0), child);
    close(ends[0]);
    close(ends[1]);
    for (int round = 0; round < 2; round++) {
        struct row_applied applied;
        struct row_channel channel;
        struct store_value value;
        uint64_t seq = 0;
        assert_ok(fixture_try(&f));
        store_value_init(&value);
        assert_ok(store_get_applied(f.store, NULL, 1, &applied));
        ck_assert_uint_ge(applied.index, 1000 * ((uint64_t)_i + 1));
        assert_ok(store_get_channel(f.store, NULL, 1, channel_of(2, "c"), &value, &channel));
        ck_assert_uint_eq(channel.last_seq, 2 * applied.index);
        struct store_iter *iter = store_iter_slot_messages(f.store, NULL, 1);
        while (store_iter_next(iter))
            ck_assert_uint_eq(store_iter_number(iter), ++seq);
        assert_ok(store_iter_done(iter));
        ck_assert_uint_eq(seq, 2 * applied.index + (uint64_t)round);
        store_value_done(&value);
        /* A close loses no row. */
        char text[64];
        struct row_message message = message_of(seq + 1, text);
        store_put_message(f.batch, 1, channel_of(2, "c"), seq + 1, &message);
        assert_ok(store_write(f.store, f.batch, false, &f.why));
        fixture_close(&f);
    }
    fixture_done(&f);
}
END_TEST

/* ---- others ---------------------------------------------------------------------------------------- */
START_TEST(rows_are_flushed_near_a_thousand_range_tombstones)
{
    struct fixture f;
    struct store_stats stats;
    fixture_open(&f, ON_ROCKS);
    put_messages(&f, 1, channel_of(2, "c"), 1, 1000);
    store_stats(f.store, &stats);
    ck_assert_uint_eq(stats.live_sst_bytes, 0);
    for (uint64_t i = 0; i < 999; i++) {
        store_remove_messages(f.batch, 1, channel_of(2, "c"), 1000 * (i + 1), 1000 * (i + 1) + 200);
        fixture_write(&f, false);
    }
    store_stats(f.store, &stats);
    ck_assert_uint_eq(stats.range_tombstones_in_memtables, 999);
    store_remove_messages(f.batch, 1, channel_of(2, "c"), 900, 999);
    fixture_write(&f, false);
    store_stats(f.store, &stats);
    ck_assert_uint_eq(stats.range_tombstones_in_memtables, 0);
    for (int wait = 0; stats.live_sst_bytes == 0 && wait < 6000; wait++) {
        usleep(10000);
        store_stats(f.store, &stats);
    }
    ck_assert_uint_gt(stats.live_sst_bytes, 0);
    struct store_iter *iter = store_iter_messages(f.store, NULL, 1, channel_of(2, "c"), 890, 2000, false);
    ck_assert_str_eq(seqs_of(iter), "890,891,892,893,894,895,896,897,898,899");
    fixture_done(&f);
}
END_TEST

START_TEST(the_store_reports_metrics)
{
    struct fixture f;
    struct store_stats stats;
    fixture_open(&f, ON_ROCKS);
    put_messages(&f, 1, channel_of(2, "c"), 1, 1000);
    fixture_write(&f, true);
    struct store_snapshot *snapshot = store_snapshot_new(f.store);
    store_stats(f.store, &stats);
    ck_assert_uint_eq(stats.writes, 3); /* including the one that opened the store */
    ck_assert_uint_eq(stats.synced_writes, 2);
    ck_assert_uint_gt(stats.written_bytes, 70000);
    ck_assert_uint_gt(stats.wal_bytes, 70000);
    ck_assert_uint_gt(stats.memtable_bytes, 70000);
    ck_assert_uint_eq(stats.snapshots, 1);
    ck_assert_uint_gt(stats.disk_total_bytes, stats.disk_free_bytes);
    ck_assert_uint_gt(stats.disk_free_bytes, 0);
    ck_assert_uint_ge(stats.estimated_keys, 1000);
    /* An empty batch with sync still writes a record to the log, which is then synced. */
    uint64_t before = stats.wal_bytes;
    fixture_write(&f, true);
    store_stats(f.store, &stats);
    ck_assert_uint_gt(stats.wal_bytes, before);
    store_snapshot_free(f.store, snapshot);
    assert_ok(store_flush(f.store, &f.why));
    assert_ok(store_poll(f.store, &f.why));
    store_stats(f.store, &stats);
    ck_assert_uint_gt(stats.live_sst_bytes, 10000);
    ck_assert_str_eq(seqs_of(store_iter_messages(f.store, NULL, 1, channel_of(2, "c"), 998, 9999, false)),
                     "998,999,1000");
    fixture_done(&f);
}
END_TEST

START_TEST(foreign_database_is_refused)
{
    struct fixture f;
    struct store_key key;
    fixture_open(&f, ON_ROCKS);
    key_identity(&key);
    store_batch_remove(f.batch, STORE_DEFAULT, &key);
    fixture_write(&f, true);
    fixture_close(&f);
    assert_err(fixture_try(&f), ERR_WRONG_FORMAT);
    ck_assert_msg(strstr(f.why.text, "not created by Lethe") != NULL, "%s", f.why.text);
    fixture_done(&f);
}
END_TEST

START_TEST(an_interrupted_restore_cannot_be_opened)
{
    struct fixture f;
    fixture_open(&f, ON_ROCKS);
    fixture_close(&f);
    char *path = store_path_in(f.options.dir, STORE_UNFINISHED);
    ck_assert_int_eq(mkdir(path, 0700), 0);
    assert_err(fixture_try(&f), ERR_BAD_CONFIG);
    ck_assert_msg(strstr(f.why.text, "has not ended") != NULL, "%s", f.why.text);
    free(path);
    fixture_done(&f);
}
END_TEST

static enum err get_message(struct fixture *f, struct channel channel, uint64_t seq)
{
    struct store_value value;
    struct row_message row;
    store_value_init(&value);
    enum err err = store_get_message(f->store, NULL, 0, channel, seq, &value, &row);
    store_value_done(&value);
    return err;
}

START_TEST(a_thread_that_must_not_wait_reads_only_what_is_in_memory)
{
    struct fixture f;
    struct channel old = channel_of(1, "old"), fresh = channel_of(1, "fresh");
    fixture_open(&f, ON_ROCKS);
    put_messages(&f, 0, old, 1, 2000);
    fixture_write(&f, false);
    assert_ok(store_flush(f.store, NULL));
    put_messages(&f, 0, fresh, 1, 1);
    fixture_write(&f, false);
    store_forget_cached(f.store);
    atomic_store(&rocks_of(f.store->engine)->debt_paid_off_at_us, UINT64_MAX);

    ck_assert(!store_forbid_waiting(true));
    assert_ok(get_message(&f, fresh, 1));
    ck_assert(!store_would_have_waited());
    assert_err(get_message(&f, old, 1), ERR_WOULD_WAIT);
    ck_assert(store_would_have_waited());
    ck_assert_ptr_nonnull(strstr(seqs_of(store_iter_messages(f.store, NULL, 0, old, 1, 2, false)), "would_wait"));
    ck_assert(store_forbid_waiting(false));
    ck_assert_str_eq(seqs_of(store_iter_messages(f.store, NULL, 0, old, 1, 2, false)), "1,2");

    store_forbid_waiting(true);
    assert_ok(get_message(&f, old, 1));
    ck_assert_str_eq(seqs_of(store_iter_messages(f.store, NULL, 0, old, 1, 2, false)), "1,2");
    struct store_iter *iter = store_iter_messages(f.store, NULL, 0, old, 1, 2000, false);
    uint64_t count = 0;
    while (store_iter_next(iter))
        ck_assert_uint_eq(store_iter_number(iter), ++count);
    assert_err(store_iter_done(iter), ERR_WOULD_WAIT);
    ck_assert(count >= 2 && count < 2000);

    atomic_store(&rocks_of(f.store->engine)->debt_paid_off_at_us, 1); /* long ago */
    assert_ok(get_message(&f, old, 2000));
    store_forbid_waiting(false);
    fixture_done(&f);
}
END_TEST

START_TEST(a_sleep_between_reads_is_no_slow_disk)
{
    struct fixture f;
    struct channel room = channel_of(1, "room");
    fixture_open(&f, ON_ROCKS);
    put_messages(&f, 0, room, 1, 1);
    fixture_write(&f, false);
    store_forbid_waiting(true);
    for (int i = 0; i < 3; i++) {
        assert_ok(get_message(&f, room, 1));
        usleep(1000); /* as for a lock */
    }
    store_forbid_waiting(false);
    ck_assert_uint_eq(atomic_load(&rocks_of(f.store->engine)->debt_paid_off_at_us), 0);
    fixture_done(&f);
}
END_TEST

START_TEST(files_are_avoided_only_while_slow_reads_take_much_of_the_time)
{
    struct fixture f;
    fixture_open(&f, ON_ROCKS);
    struct rocks *rocks = rocks_of(f.store->engine);
    unit_clock_stop();
    store_forbid_waiting(true);
    for (int i = 0; i < 100; i++) { /* 5 ms in each second */
        rocks_add_slow_read(rocks, 5000, clock_mono_us());
        ck_assert(!rocks_must_use_cache_only(rocks));
        unit_clock_add(1000);
    }
    for (int i = 0; i < 25; i++)
        rocks_add_slow_read(rocks, 1000, clock_mono_us());
    ck_assert(rocks_must_use_cache_only(rocks));
    unit_clock_add(1000);
    ck_assert(!rocks_must_use_cache_only(rocks));
    rocks_add_slow_read(rocks, 60000000, clock_mono_us()); /* a disk that has hung */
    unit_clock_add(9000);
    ck_assert(rocks_must_use_cache_only(rocks));
    unit_clock_add(2000);
    ck_assert(!rocks_must_use_cache_only(rocks));
    store_forbid_waiting(false);
    fixture_done(&f);
}
END_TEST

/* A block that RocksDB reads from a file goes into the cache. The indexes of level 0 never leave it. */
START_TEST(a_thread_that_must_not_wait_reads_no_index)
{
    struct fixture f;
    struct channel old = channel_of(1, "old");
    fixture_open(&f, ON_ROCKS);
    struct rocks *rocks = rocks_of(f.store->engine);
    for (int i = 0; i < 2; i++) { /* a single table would only be moved, and stay open */
        put_messages(&f, 0, old, 1, 2000);
        fixture_write(&f, false);
        assert_ok(store_flush(f.store, NULL));
    }
    rocksdb_compact_range(rocks->db, NULL, 0, NULL, 0);
    store_forget_cached(f.store);
    atomic_store(&rocks->debt_paid_off_at_us, UINT64_MAX);
    size_t cached = rocksdb_cache_get_usage(rocks->options.cache);

    store_forbid_waiting(true);
    assert_err(get_message(&f, old, 1000), ERR_WOULD_WAIT);
    for (int is_back = 0; is_back < 2; is_back++)
        ck_assert(strstr(seqs_of(store_iter_messages(f.store, NULL, 0, old, 1, 2, is_back)), "would_wait") != NULL);
    store_forbid_waiting(false);
    ck_assert_uint_le(rocksdb_cache_get_usage(rocks->options.cache), cached);

    assert_ok(get_message(&f, old, 1000));
    store_forbid_waiting(true);
    assert_ok(get_message(&f, old, 1000));
    ck_assert_str_eq(seqs_of(store_iter_messages(f.store, NULL, 0, old, 1000, 1000, false)), "1000");
    store_forbid_waiting(false);
    fixture_done(&f);
}
END_TEST

static struct hash128 id_of(uint64_t number)
{
    return hash128_of(bytes_of(&number, sizeof(number)), 0);
}

/* The filter of these rows alone is larger than the cache. */
START_TEST(indexes_and_filters_are_inside_the_cache)
{
    enum { ROWS = 60000, CACHE_BYTES = 96 << 10 };
    struct fixture f;
    struct row_dedup row = {.seq = 1};
    struct store_stats before, stats;
    bool is_cut_short;
    fixture_prepare(&f, ON_ROCKS);
    f.options.block_cache_bytes = CACHE_BYTES;
    assert_ok(fixture_try(&f));
    for (uint64_t i = 0; i < ROWS; i++)
        store_put_dedup(f.batch, 1, 0, channel_of(2, "c"), id_of(i), &row);
    fixture_write(&f, false);
    assert_ok(store_compact(f.store, STORE_DEDUP, &is_cut_short, &f.why));
    store_stats(f.store, &before);
    for (uint64_t i = ROWS - 1000; i < ROWS + 3000; i++)
        ck_assert_int_eq(store_get_dedup(f.store, NULL, 1, 0, channel_of(2, "c"), id_of(i), &row),
                         i < ROWS ? OK : ERR_NOT_FOUND);
    store_stats(f.store, &stats);
    ck_assert_uint_le(stats.block_cache_bytes + stats.table_readers_bytes, CACHE_BYTES + CACHE_BYTES / 8);
    ck_assert_uint_gt(stats.block_hits, before.block_hits);
    ck_assert_uint_gt(stats.block_misses, before.block_misses);
    for (uint64_t i = 1; i <= CACHE_BYTES / 8; i++) /* their index is as large as the cache */
        store_put_entry(f.batch, 1, &(struct raftlog_entry){i, 1, 0, BYTES_NONE});
    fixture_write(&f, false);
    assert_ok(store_flush(f.store, &f.why));
    store_stats(f.store, &stats);
    ck_assert_uint_le(stats.block_cache_bytes, CACHE_BYTES / 2 + CACHE_BYTES / 8);
    fixture_done(&f);
}
END_TEST

/* RocksDB switches to a new MANIFEST by writing NUMBER.dbtmp, and renaming it to CURRENT. Directories with these names
 * make that fail. */
static void block_manifest_switch(const struct fixture *f, bool is_blocked)
{
    for (int number = 1; number <= 200; number++) {
        char path[700];
        snprintf(path, sizeof(path), "%s/db/%06d.dbtmp", f->dir, number);
        ck_assert_int_eq(is_blocked ? mkdir(path, 0700) : rmdir(path), 0);
    }
}

/* Lets RocksDB delete the files that it takes for obsolete, as it does after a compaction that has failed. Version 9
 * has no parameter `force`. */
static void delete_obsolete_files(struct rocks *rocks)
{
    typedef void with_force(rocksdb_t * db, unsigned char force, char **error);
    typedef void without_force(rocksdb_t * db, char **error);
    void (*const enable)(void) = (void (*)(void))rocksdb_enable_file_deletions;
    char *error = NULL;
    rocksdb_disable_file_deletions(rocks->db, &error);
    if (_Generic(&rocksdb_enable_file_deletions, with_force *: true, without_force *: false))
        ((with_force *)enable)(rocks->db, /* force */ 0, &error);
    else
        ((without_force *)enable)(rocks->db, &error);
    ck_assert_pstr_eq(error, NULL);
}

/* As in a start that runs out of file descriptors: the switch to a new MANIFEST fails. */
START_TEST(a_failed_change_of_options_keeps_the_manifest)
{
    struct fixture f;
    struct rocks *rocks = open_without_compactions(&f);
    put_messages(&f, 1, channel_of(2, "room"), 1, 3);
    assert_ok(store_flush(f.store, &f.why));

    block_manifest_switch(&f, true);
    set_option(&f, "disable_auto_compactions", "false");
    assert_err(store_poll(f.store, &f.why), ERR_DISK_FAILED);
    ck_assert_msg(strstr(f.why.text, ".dbtmp") != NULL, "%s", f.why.text);
    delete_obsolete_files(rocks);
    bool deletes_files = rocks_property(rocks, "rocksdb.is-file-deletions-enabled") == 1;
    fixture_close(&f);

    block_manifest_switch(&f, false);
    ck_assert_msg(fixture_try(&f) == OK, "%s", f.why.text);
    ck_assert_str_eq(seqs_of(store_iter_messages(f.store, NULL, 1, channel_of(2, "room"), 1, 9, false)), "1,2,3");
    ck_assert(!deletes_files);
    fixture_done(&f);
}
END_TEST

/* A compaction filter that keeps every row, and stops its compaction while is_gate_closed is set. */
static rocksdb_compactionfilter_t *gate;
static atomic_bool is_gate_closed, has_reached_gate;

static unsigned char wait_at_gate(void *arg, int level, const char *key, size_t key_len, const char *value,
                                  size_t value_len, char **ret_value, size_t *ret_len, unsigned char *ret_is_changed)
{
    (void)arg, (void)level, (void)key, (void)key_len, (void)value, (void)value_len, (void)ret_value, (void)ret_len;
    has_reached_gate = true;
    while (is_gate_closed)
        usleep(1000);
    *ret_is_changed = false;
    return false;
}

static const char *name_of_gate(void *arg)
{
    (void)arg;
    return "gate";
}

/* The linker sends calls of this function here. The store calls it for the options of each column family. */
__typeof__(rocksdb_options_set_disable_auto_compactions) __real_rocksdb_options_set_disable_auto_compactions,
    __wrap_rocksdb_options_set_disable_auto_compactions;

void __wrap_rocksdb_options_set_disable_auto_compactions(rocksdb_options_t *options, int disables)
{
    __real_rocksdb_options_set_disable_auto_compactions(options, disables);
    if (gate != NULL)
        rocksdb_options_set_compaction_filter(options, gate);
}

/* The rows fit on the disk, and so does the compaction, but not both. */
START_TEST(rows_leave_the_space_of_a_running_compaction)
{
    enum { RESERVE_BYTES = 8 << 20, ROWS_BYTES = 100 << 20, SPARE_BYTES = 64 << 10 };
    struct fixture f;
    gate = rocksdb_compactionfilter_create(/* arg */ NULL, /* destructor */ free, wait_at_gate, name_of_gate);
    struct rocks *rocks = open_without_compactions(&f);
    for (int i = 0; i < 2; i++) { /* a single table would only be moved */
        put_messages(&f, 1, channel_of(2, "room"), 1, 5000);
        assert_ok(store_flush(f.store, &f.why));
    }
    fixture_free_bytes = RESERVE_BYTES + rocks_flush_bytes(rocks) + 2 * ROWS_BYTES + SPARE_BYTES;
    ck_assert(store_has_space(f.store, ROWS_BYTES));

    is_gate_closed = true;
    set_option(&f, "level0_file_num_compaction_trigger", "2");
    set_option(&f, "disable_auto_compactions", "false");
    unit_wait_for(has_reached_gate);
    bool has_space = store_has_space(f.store, ROWS_BYTES);
    is_gate_closed = false;
    ck_assert(!has_space);

    unit_wait_for(store_has_space(f.store, ROWS_BYTES)); /* the compaction has ended */
    fixture_free_bytes = 0;
    fixture_done(&f);
    rocksdb_compactionfilter_destroy(gate);
    gate = NULL;
}
END_TEST

Suite *suite_rocks(void)
{
    Suite *suite =
        UNIT_SUITE("rocks", 60, all_settings_are_in_force, rows_are_flushed_near_a_thousand_range_tombstones,
                   the_store_reports_metrics, indexes_and_filters_are_inside_the_cache, foreign_database_is_refused,
                   an_interrupted_restore_cannot_be_opened, a_thread_that_must_not_wait_reads_only_what_is_in_memory,
                   a_sleep_between_reads_is_no_slow_disk, files_are_avoided_only_while_slow_reads_take_much_of_the_time,
                   a_thread_that_must_not_wait_reads_no_index, a_failed_change_of_options_keeps_the_manifest,
                   rows_leave_the_space_of_a_running_compaction);
    TCase *forking = tcase_create("rocks, forking");
    tcase_set_timeout(forking, 60);
    tcase_add_loop_test(forking, killed_writer_loses_nothing_acknowledged, 0, 5);
    tcase_add_loop_test(forking, a_kill_removes_whole_batches, 0, 4);
    suite_add_tcase(suite, forking);
    return suite;
}
