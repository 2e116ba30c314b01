/* SPDX-License-Identifier: Apache-2.0 */
/* The write-ahead log keeps a delete and its record together, although they are in two column families. These tests
 * damage that log. A store that is closed without a flush has the same files as after a kill. */
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/rng.h"
#include "fixture.h"
#include "store/internal.h"
#include "store/rocks.h"
#include "sys/file.h"

enum { SLOT = 1, DELETES = 12 };
#define ROOM channel_of(2, "room")

static size_t wal_bytes(const struct fixture *f)
{
    return rocks_wal_bytes(rocks_of(f->store->engine));
}

/* Opens a store that has the messages 1 to DELETES in a table, and an empty write-ahead log. */
static void open_with_messages(struct fixture *f, int engine)
{
    fixture_open(f, engine);
    put_messages(f, SLOT, ROOM, 1, DELETES);
    assert_ok(store_flush(f->store, &f->why));
    if (engine == ON_ROCKS)
        unit_wait_for(wal_bytes(f) == 0); /* RocksDB deletes the old file in the background */
}

/* Applies log entry n, which deletes message n. */
static void apply_delete(struct fixture *f, uint64_t n, bool sync)
{
    const struct row_delete_record record = {
        .log_index = n, .channel = ROOM, .ranges = &(struct range){n, n}, .ranges_count = 1, .deleted_count = 1};
    store_remove_messages(f->batch, SLOT, ROOM, n, n);
    store_put_delete_record(f->batch, SLOT, &record);
    store_put_applied(f->batch, SLOT, &(struct row_applied){.index = n, .term = 1});
    fixture_write(f, sync);
}

/* Checks that exactly the applied deletes have removed their message and have a record. Returns their number. */
static uint64_t count_whole_deletes(struct fixture *f)
{
    struct row_applied applied;
    struct store_value value;
    store_last_applied(f->store, SLOT, &applied);
    store_value_init(&value);
    for (uint64_t n = 1; n <= DELETES; n++) {
        struct row_message message;
        struct row_delete_record record;
        bool is_applied = n <= applied.index;
        assert_err(store_get_message(f->store, NULL, SLOT, ROOM, n, &value, &message), is_applied ? ERR_NOT_FOUND : OK);
        assert_err(store_get_delete_record(f->store, NULL, SLOT, n, &value, &record), is_applied ? OK : ERR_NOT_FOUND);
    }
    store_value_done(&value);
    return applied.index;
}

/* As RocksDB does when one memtable is full. It also begins a new file of the write-ahead log. */
static void flush_only(struct fixture *f, enum rocks_column_family cf)
{
    struct rocks *rocks = rocks_of(f->store->engine);
    rocksdb_flushoptions_t *options = rocksdb_flushoptions_create();
    char *error = NULL;
    rocksdb_flush_cf(rocks->db, options, rocks->handles[cf], &error);
    ck_assert_msg(error == NULL, "%s", error);
    rocksdb_flushoptions_destroy(options);
}

/* The files of the write-ahead log of a closed store, oldest first, with their contents before any damage. */
struct wal {
    uint32_t count;
    char *paths[DELETES + 2];
    struct buf contents[DELETES + 2];
};

static void close_and_read_wal(struct fixture *f, struct wal *ret)
{
    struct file_names names;
    char *dir = store_path_in(f->dir, "db");
    fixture_close(f);
    *ret = (struct wal){0};
    assert_ok(file_list(dir, &names, NULL));
    for (size_t i = 0; i < names.count; i++) {
        if (strstr(names.items[i], ".log") == NULL)
            continue;
        ret->paths[ret->count] = store_path_in(dir, names.items[i]);
        assert_ok(file_read(ret->paths[ret->count], 1 << 20, &ret->contents[ret->count], NULL));
        ret->count++;
    }
    file_names_done(&names);
    free(dir);
}

static void wal_done(struct wal *wal)
{
    for (uint32_t i = 0; i < wal->count; i++) {
        free(wal->paths[i]);
        buf_done(&wal->contents[i]);
    }
}

/* Returns the size of the files of the log as they are now. */
static uint64_t bytes_on_disk(const struct wal *wal)
{
    uint64_t sum = 0, bytes;
    for (uint32_t i = 0; i < wal->count; i++)
        if (file_size(wal->paths[i], &bytes, NULL) == OK)
            sum += bytes;
    return sum;
}

/* Checks that the store refuses to open, and that this changes nothing: it opens when the log is put back. */
static void expect_refusal(struct fixture *f, const struct wal *wal, const char *reason)
{
    uint64_t bytes_before = bytes_on_disk(wal);
    for (int attempt = 0; attempt < 2; attempt++) {
        f->options.accept_short_log = attempt == 1;
        assert_err(fixture_try(f), ERR_LOG_TOO_SHORT);
        ck_assert_msg(strstr(f->why.text, reason) != NULL, "%s", f->why.text);
        ck_assert_msg(strstr(f->why.text, STORE_RESYNC_TEXT) != NULL, "%s", f->why.text);
    }
    ck_assert_uint_eq(bytes_on_disk(wal), bytes_before);

    for (uint32_t i = 0; i < wal->count; i++)
        assert_ok(file_write_atomic(wal->paths[i], buf_bytes(&wal->contents[i]), 0600, NULL));
    assert_ok(fixture_try(f));
}

struct row_counts {
    int of_delete_log, others;
};

/* Does not count the rows of STORE_DEFAULT. */
static struct row_counts count_rows_in(struct fixture *f, enum rocks_column_family cf)
{
    struct row_counts ret = {0};
    struct rocks *rocks = rocks_of(f->store->engine);
    rocksdb_readoptions_t *options = rocks_scan_options_new(NULL);
    rocksdb_iterator_t *rows = rocksdb_create_iterator_cf(rocks->db, options, rocks->handles[cf]);
    for (rocksdb_iter_seek_to_first(rows); rocksdb_iter_valid(rows); rocksdb_iter_next(rows)) {
        char family = rocksdb_iter_key(rows, &(size_t){0})[0];
        ret.of_delete_log += family == STORE_DELETE_LOG;
        ret.others += family != STORE_DELETE_LOG && family != STORE_DEFAULT;
    }
    rocksdb_iter_destroy(rows);
    rocksdb_readoptions_destroy(options);
    return ret;
}

START_TEST(only_the_delete_log_is_in_its_column_family)
{
    enum { ROWS_OF_A_DELETE = 3 }; /* the record, and a row in each index */
    struct fixture f;
    open_with_messages(&f, ON_ROCKS);

    store_put_edit(f.batch, SLOT, ROOM, /* seq */ 2, &(struct row_edit){.log_index = 1});
    apply_delete(&f, 1, /* sync */ false);

    for (enum rocks_column_family cf = 0; cf < ROCKS_COLUMN_FAMILIES; cf++) {
        struct row_counts rows = count_rows_in(&f, cf);
        ck_assert_int_eq(rows.of_delete_log, cf == ROCKS_DELETE_LOG ? ROWS_OF_A_DELETE : 0);
        ck_assert_int_eq(rows.others > 0, cf == ROCKS_DEFAULT);
    }
    fixture_done(&f);
}
END_TEST

START_TEST(a_lost_synced_batch_is_noticed)
{
    for (uint32_t keep = 0; keep <= 3; keep++) {
        struct fixture f;
        open_with_messages(&f, ON_MEMORY);
        apply_delete(&f, 1, false);
        apply_delete(&f, 2, true);
        apply_delete(&f, 3, false);
        fixture_close(&f);

        memdisk_cut_wal(f.disk, keep);
        assert_err(fixture_try(&f), keep < 2 ? ERR_LOG_TOO_SHORT : OK);
        if (keep >= 2)
            ck_assert_uint_eq(count_whole_deletes(&f), keep);
        fixture_done(&f);
    }
}
END_TEST

/* _i is the column family that has the delete in a table. Nothing is synced, so the promise file cannot tell. */
START_TEST(half_of_a_delete_is_noticed)
{
    struct fixture f;
    struct wal wal;
    open_with_messages(&f, ON_ROCKS);
    apply_delete(&f, 1, false);
    flush_only(&f, _i);
    close_and_read_wal(&f, &wal);

    assert_ok(file_remove_tree(wal.paths[0], NULL));
    expect_refusal(&f, &wal, "the delete log at");
    ck_assert_uint_eq(count_whole_deletes(&f), 1);
    wal_done(&wal);
    fixture_done(&f);
}
END_TEST

/* The newer file brings both column families to the same last batch. */
START_TEST(a_lost_older_file_is_noticed)
{
    struct fixture f;
    struct wal wal;
    open_with_messages(&f, ON_ROCKS);
    apply_delete(&f, 1, false);
    flush_only(&f, _i);
    apply_delete(&f, 2, true);
    close_and_read_wal(&f, &wal);

    assert_ok(file_remove_tree(wal.paths[0], NULL));
    expect_refusal(&f, &wal, "the delete log at");
    ck_assert_uint_eq(count_whole_deletes(&f), 2);
    wal_done(&wal);
    fixture_done(&f);
}
END_TEST

/* The delete log has no table yet, so no older marker is left over. */
START_TEST(a_lost_first_file_is_noticed)
{
    struct fixture f;
    struct wal wal;
    fixture_open(&f, ON_ROCKS);
    apply_delete(&f, 1, false);
    flush_only(&f, ROCKS_DEFAULT);
    apply_delete(&f, 2, true);
    close_and_read_wal(&f, &wal);

    assert_ok(file_remove_tree(wal.paths[0], NULL));
    expect_refusal(&f, &wal, "the delete log at 0");
    wal_done(&wal);
    fixture_done(&f);
}
END_TEST

START_TEST(a_gap_in_the_tables_is_noticed)
{
    struct fixture f;
    open_with_messages(&f, ON_ROCKS);
    rocks_of(f.store->engine)->last_batch++;
    apply_delete(&f, 1, true);
    assert_ok(store_flush(f.store, &f.why));
    fixture_close(&f);

    assert_err(fixture_try(&f), ERR_LOG_TOO_SHORT);
    ck_assert_msg(strstr(f.why.text, "has a gap") != NULL, "%s", f.why.text);
    fixture_done(&f);
}
END_TEST

/* A power cut tears the last batch. Either column family may have been flushed before. */
START_TEST(the_unsynced_end_may_be_lost)
{
    struct fixture f;
    struct wal wal;
    open_with_messages(&f, ON_ROCKS);
    apply_delete(&f, 1, false);
    flush_only(&f, _i);
    apply_delete(&f, 2, true);
    apply_delete(&f, 3, false);
    close_and_read_wal(&f, &wal);

    const struct buf *newest = &wal.contents[wal.count - 1];
    assert_ok(file_write_atomic(wal.paths[wal.count - 1], bytes_of(newest->data, newest->len - 1), 0600, NULL));
    assert_ok(fixture_try(&f));
    ck_assert(store_has_damaged_wal(f.store));
    ck_assert_uint_eq(count_whole_deletes(&f), 2);

    apply_delete(&f, 3, false);
    fixture_reopen(&f);
    ck_assert_uint_eq(count_whole_deletes(&f), 3);
    wal_done(&wal);
    fixture_done(&f);
}
END_TEST

/* Moves the records of the newest file from `at` on to a new file. A flush begins such a file, and the old one stays
 * until the table is written. */
static void split_file(struct wal *wal, size_t at)
{
    uint32_t old = wal->count - 1, new = wal->count++;
    struct buf path = BUF_INIT;
    buf_printf(&path, "%.*s%06u.log", (int)(strlen(wal->paths[0]) - strlen("000000.log")), wal->paths[0], 900 + new);
    wal->paths[new] = alloc_string(buf_string(&path));
    buf_done(&path);

    buf_append(&wal->contents[new], wal->contents[old].data + at, wal->contents[old].len - at);
    wal->contents[old].len = at;
    assert_ok(file_write_atomic(wal->paths[old], buf_bytes(&wal->contents[old]), 0600, NULL));
    assert_ok(file_write_atomic(wal->paths[new], buf_bytes(&wal->contents[new]), 0600, NULL));
}

/* Applies all deletes. Batch n, that of the n-th delete, ends at ret_ends[n] in the write-ahead log. */
static void apply_all_deletes(struct fixture *f, uint64_t synced, size_t ret_ends[DELETES + 1])
{
    ret_ends[0] = 0;
    for (uint64_t n = 1; n <= DELETES; n++) {
        apply_delete(f, n, n == synced);
        ret_ends[n] = wal_bytes(f);
    }
}

/* The old file loses its unsynced end, or has zeros there, but the new file is complete. RocksDB reads on. */
START_TEST(a_power_cut_may_keep_the_newer_of_two_files)
{
    enum { SYNCED = 2, KEPT = 4, IN_OLD_FILE = 7 };
    bool has_zeros = _i == 1;
    struct fixture f;
    struct wal wal;
    size_t ends[DELETES + 1];
    open_with_messages(&f, ON_ROCKS);
    apply_all_deletes(&f, SYNCED, ends);
    close_and_read_wal(&f, &wal);

    split_file(&wal, ends[IN_OLD_FILE]);
    struct buf *old = &wal.contents[0];
    memset(old->data + ends[KEPT], 0, old->len - ends[KEPT]);
    assert_ok(file_write_atomic(wal.paths[0], bytes_of(old->data, has_zeros ? old->len : ends[KEPT]), 0600, NULL));

    /* A restore sees the same rows as a start, and changes no file. */
    uint64_t bytes_before = bytes_on_disk(&wal);
    f.options.read_only = true;
    assert_ok(fixture_try(&f));
    ck_assert_uint_eq(count_whole_deletes(&f), KEPT);
    fixture_close(&f);
    ck_assert_uint_eq(bytes_on_disk(&wal), bytes_before);

    f.options.read_only = false;
    assert_ok(fixture_try(&f));
    ck_assert(store_has_damaged_wal(f.store));
    ck_assert_uint_eq(count_whole_deletes(&f), KEPT);

    apply_delete(&f, KEPT + 1, false);
    fixture_reopen(&f);
    ck_assert(!store_has_damaged_wal(f.store));
    ck_assert_uint_eq(count_whole_deletes(&f), KEPT + 1);
    wal_done(&wal);
    fixture_done(&f);
}
END_TEST

/* The record still has the right number. RocksDB would drop it, but only in the open that removes the log. */
START_TEST(a_damaged_record_is_a_hole)
{
    enum { DAMAGED = 3, SYNCED = 5, INTO_ROWS = 30 };
    struct fixture f;
    struct wal wal;
    size_t ends[DELETES + 1];
    open_with_messages(&f, ON_ROCKS);
    apply_all_deletes(&f, SYNCED, ends);
    close_and_read_wal(&f, &wal);

    uint8_t *byte = &wal.contents[0].data[ends[DAMAGED - 1] + INTO_ROWS];
    *byte ^= 1;
    assert_ok(file_write_atomic(wal.paths[0], buf_bytes(&wal.contents[0]), 0600, NULL));
    *byte ^= 1;

    expect_refusal(&f, &wal, "was synced");
    ck_assert_uint_eq(count_whole_deletes(&f), DELETES);
    wal_done(&wal);
    fixture_done(&f);
}
END_TEST

/* Writes a batch that makes the write-ahead log end exactly with a block. */
static void fill_block(struct fixture *f)
{
    enum { BLOCK_BYTES = 32768, FIRST_BYTES = 20000 };
    static const uint8_t filler[BLOCK_BYTES];

    /* The first batch shows how many bytes a batch has besides its value. */
    size_t before = wal_bytes(f);
    fixture_put_raw(f, STORE_DEFAULT, TEXT("filler"), bytes_of(filler, 200));
    size_t overhead = wal_bytes(f) - before - 200;

    while (wal_bytes(f) % BLOCK_BYTES < FIRST_BYTES)
        fixture_put_raw(f, STORE_DEFAULT, TEXT("filler"), bytes_of(filler, 4000));
    size_t left = BLOCK_BYTES - wal_bytes(f) % BLOCK_BYTES;
    fixture_put_raw(f, STORE_DEFAULT, TEXT("filler"), bytes_of(filler, left - overhead));
    ck_assert_uint_eq(wal_bytes(f) % BLOCK_BYTES, 0);
}

/* A lost page keeps what it had at the last sync, and then zeros. RocksDB skips from zeros to the next block, and
 * notices nothing if a record begins there. So in this log, every second delete begins a block. */
START_TEST(a_power_cut_may_leave_any_unsynced_page)
{
    enum { PAGE_BYTES = 4096 };
    struct fixture f;
    struct wal wal;
    struct rng rng = rng_of((uint64_t)_i);
    uint64_t synced = rng_between(&rng, 1, DELETES / 2);
    size_t synced_bytes = 0;
    open_with_messages(&f, ON_ROCKS);
    for (uint64_t n = 1; n <= DELETES; n++) {
        if (n % 2 == 0)
            fill_block(&f);
        apply_delete(&f, n, n == synced);
        if (n == synced)
            synced_bytes = wal_bytes(&f);
    }
    close_and_read_wal(&f, &wal);

    struct buf *file = &wal.contents[0];
    for (size_t at = synced_bytes; at < file->len;) {
        size_t page_end = MIN((at / PAGE_BYTES + 1) * PAGE_BYTES, file->len);
        if (rng_between(&rng, 1, 3) == 1)
            memset(file->data + at, 0, page_end - at);
        at = page_end;
    }
    assert_ok(file_write_atomic(wal.paths[0], buf_bytes(file), 0600, NULL));

    assert_ok(fixture_try(&f));
    ck_assert_uint_ge(count_whole_deletes(&f), synced);
    wal_done(&wal);
    fixture_done(&f);
}
END_TEST

/* Appends the contents of the first file in db/ whose name has `part`. */
static void read_db_file(const struct fixture *f, const char *part, struct buf *ret)
{
    struct file_names names;
    char *dir = store_path_in(f->dir, "db");
    assert_ok(file_list(dir, &names, NULL));
    for (size_t i = 0; i < names.count && ret->len == 0; i++) {
        char *path = store_path_in(dir, names.items[i]);
        if (strstr(names.items[i], part) != NULL)
            assert_ok(file_read(path, 1 << 20, ret, NULL));
        free(path);
    }
    ck_assert_uint_gt(ret->len, 0);
    file_names_done(&names);
    free(dir);
}

enum stale_place { AFTER_ZEROS, AFTER_LAST_BATCH, AT_START_OF_FILE, STALE_PLACES };

/* Some file systems show such a block in place of an unsynced one. A MANIFEST and an older log both have intact
 * records. The old log would bring the deleted messages back. */
START_TEST(a_block_of_a_removed_file_is_ignored)
{
    enum { BLOCK_BYTES = 32768, FLUSHED = 2 };
    enum stale_place place = _i % STALE_PLACES;
    uint64_t kept = place == AT_START_OF_FILE ? FLUSHED : FLUSHED + 1;
    struct fixture f;
    struct wal wal;
    struct buf stale = BUF_INIT;
    fixture_open(&f, ON_ROCKS);
    put_messages(&f, SLOT, ROOM, 1, DELETES);
    apply_delete(&f, 1, true);
    read_db_file(&f, _i < STALE_PLACES ? ".log" : "MANIFEST", &stale);
    apply_delete(&f, FLUSHED, true);
    assert_ok(store_flush(f.store, &f.why));
    if (kept > FLUSHED)
        apply_delete(&f, kept, true);
    close_and_read_wal(&f, &wal);

    struct buf *newest = &wal.contents[wal.count - 1];
    while (place == AFTER_ZEROS && newest->len < BLOCK_BYTES)
        buf_put_u8(newest, 0);
    buf_append_bytes(newest, buf_bytes(&stale));
    assert_ok(file_write_atomic(wal.paths[wal.count - 1], buf_bytes(newest), 0600, NULL));

    /* First as in a restore, and then as at a start. */
    for (int attempt = 0; attempt < 2; attempt++) {
        f.options.read_only = attempt == 0;
        assert_ok(fixture_try(&f));
        ck_assert_uint_eq(count_whole_deletes(&f), kept);
        ck_assert(f.options.read_only || store_has_damaged_wal(f.store));
        fixture_close(&f);
    }
    buf_done(&stale);
    wal_done(&wal);
    fixture_done(&f);
}
END_TEST

/* A crash can come between a flush and the removal of the files that it has made needless. */
START_TEST(a_file_whose_rows_are_in_tables_is_no_hole)
{
    struct fixture f;
    struct wal old;
    open_with_messages(&f, ON_ROCKS);
    apply_delete(&f, 1, true);
    close_and_read_wal(&f, &old);
    assert_ok(fixture_try(&f));
    apply_delete(&f, 2, true);
    assert_ok(store_flush(f.store, &f.why));
    apply_delete(&f, 3, false);
    fixture_close(&f);

    assert_ok(file_write_atomic(old.paths[0], buf_bytes(&old.contents[0]), 0600, NULL));
    assert_ok(fixture_try(&f));
    ck_assert(!store_has_damaged_wal(f.store));
    ck_assert_uint_eq(count_whole_deletes(&f), 3);
    wal_done(&old);
    fixture_done(&f);
}
END_TEST

START_TEST(a_gap_before_a_synced_batch_is_not_cut)
{
    enum { KEPT = 4, IN_OLD_FILE = 7, SYNCED = 9 };
    struct fixture f;
    struct wal wal;
    size_t ends[DELETES + 1];
    open_with_messages(&f, ON_ROCKS);
    apply_all_deletes(&f, SYNCED, ends);
    close_and_read_wal(&f, &wal);

    split_file(&wal, ends[IN_OLD_FILE]);
    assert_ok(file_write_atomic(wal.paths[0], bytes_of(wal.contents[0].data, ends[KEPT]), 0600, NULL));
    expect_refusal(&f, &wal, "was synced");
    ck_assert_uint_eq(count_whole_deletes(&f), DELETES);
    wal_done(&wal);
    fixture_done(&f);
}
END_TEST

/* An incomplete copy of a data directory can lack both files. */
START_TEST(a_gap_is_not_cut_without_the_promise_file)
{
    enum { IN_OLD_FILE = 7, SYNCED = 9 };
    struct fixture f;
    struct wal wal;
    size_t ends[DELETES + 1];
    open_with_messages(&f, ON_ROCKS);
    apply_all_deletes(&f, SYNCED, ends);
    close_and_read_wal(&f, &wal);

    char *promise = store_path_in(f.dir, "promise");
    split_file(&wal, ends[IN_OLD_FILE]);
    assert_ok(file_remove_tree(wal.paths[0], NULL));
    assert_ok(file_remove_tree(promise, NULL));
    expect_refusal(&f, &wal, "the promise file is missing");
    ck_assert_uint_eq(count_whole_deletes(&f), DELETES);

    free(promise);
    wal_done(&wal);
    fixture_done(&f);
}
END_TEST

/* A kill or a full disk can interrupt a write: in a header, in a fragment, or between two fragments. */
START_TEST(an_unfinished_last_record_is_no_hole)
{
    enum { BLOCK_BYTES = 32768 };
    static const uint8_t value[3 * BLOCK_BYTES];
    static const size_t written_bytes[] = {BLOCK_BYTES + 3, BLOCK_BYTES + 4096, 2 * BLOCK_BYTES};
    struct fixture f;
    struct wal wal;
    open_with_messages(&f, ON_ROCKS);
    apply_delete(&f, 1, true);
    fixture_put_raw(&f, STORE_DEFAULT, TEXT("filler"), bytes_of(value, sizeof(value)));
    close_and_read_wal(&f, &wal);

    char *promise = store_path_in(f.dir, "promise");
    ck_assert_int_eq(truncate(wal.paths[wal.count - 1], (off_t)written_bytes[_i]), 0);
    assert_ok(file_remove_tree(promise, NULL));
    f.options.accept_short_log = true;

    /* First as in a restore, and then as at a start. */
    for (int attempt = 0; attempt < 2; attempt++) {
        f.options.read_only = attempt == 0;
        assert_ok(fixture_try(&f));
        ck_assert_uint_eq(count_whole_deletes(&f), 1);
        fixture_close(&f);
    }
    free(promise);
    wal_done(&wal);
    fixture_done(&f);
}
END_TEST

/* Both column families have a gap, but one has more batches before it, from a table. No cut can make them equal. */
START_TEST(a_gap_that_a_table_has_passed_is_not_cut)
{
    struct fixture f;
    struct wal wal;
    open_with_messages(&f, ON_ROCKS);
    apply_delete(&f, 1, false);
    flush_only(&f, _i);
    size_t first_file_bytes = wal_bytes(&f);
    apply_delete(&f, 2, false);
    size_t second_delete_bytes = wal_bytes(&f) - first_file_bytes;
    apply_delete(&f, 3, false);
    close_and_read_wal(&f, &wal);

    const struct buf *newest = &wal.contents[1];
    struct bytes third_delete = bytes_of(newest->data + second_delete_bytes, newest->len - second_delete_bytes);
    assert_ok(file_remove_tree(wal.paths[0], NULL));
    assert_ok(file_write_atomic(wal.paths[1], third_delete, 0600, NULL));
    expect_refusal(&f, &wal, "the delete log at");
    ck_assert_uint_eq(count_whole_deletes(&f), 3);
    wal_done(&wal);
    fixture_done(&f);
}
END_TEST

/* Nothing is lost that a power cut could not lose, so the store opens. */
START_TEST(a_missing_log_without_synced_batches_is_reported)
{
    struct fixture f;
    struct wal wal;
    open_with_messages(&f, ON_ROCKS);
    apply_delete(&f, 1, false);
    close_and_read_wal(&f, &wal);

    assert_ok(file_remove_tree(wal.paths[0], NULL));
    assert_ok(fixture_try(&f));
    ck_assert(store_has_damaged_wal(f.store));
    ck_assert_uint_eq(count_whole_deletes(&f), 0);
    wal_done(&wal);
    fixture_done(&f);
}
END_TEST

static void damage_file(const char *path, struct bytes contents, struct rng *rng)
{
    enum { REMOVE, EMPTY, CUT, FLIP };
    uint64_t kind = contents.len == 0 ? REMOVE : rng_between(rng, REMOVE, FLIP);
    if (kind == REMOVE) {
        assert_ok(file_remove_tree(path, NULL));
        return;
    }

    uint8_t *copy = alloc_copy(contents.data, contents.len);
    size_t at = kind == EMPTY ? 0 : rng_between(rng, 0, contents.len - 1);
    copy[at] ^= 0x10;
    assert_ok(file_write_atomic(path, bytes_of(copy, kind == FLIP ? contents.len : at), 0600, NULL));
    free(copy);
}

START_TEST(random_damage_splits_no_delete_and_loses_no_synced_one)
{
    struct fixture f;
    struct wal wal;
    struct rng rng = rng_of((uint64_t)_i);
    uint64_t synced = rng_between(&rng, 0, DELETES);
    open_with_messages(&f, ON_ROCKS);
    for (uint64_t n = 1; n <= DELETES; n++) {
        apply_delete(&f, n, n == synced);
        if (rng_between(&rng, 1, 4) == 1)
            flush_only(&f, rng_between(&rng, ROCKS_DEFAULT, ROCKS_DELETE_LOG));
    }
    close_and_read_wal(&f, &wal);

    uint64_t file = rng_between(&rng, 0, wal.count - 1);
    damage_file(wal.paths[file], buf_bytes(&wal.contents[file]), &rng);
    if (fixture_try(&f) == OK) {
        ck_assert_uint_ge(count_whole_deletes(&f), synced);
    } else {
        expect_refusal(&f, &wal, "write-ahead log");
        ck_assert_uint_eq(count_whole_deletes(&f), DELETES);
    }
    wal_done(&wal);
    fixture_done(&f);
}
END_TEST

START_TEST(markers_do_not_accumulate_in_tables)
{
    struct fixture f;
    fixture_open(&f, ON_ROCKS);
    for (uint64_t seq = 1; seq <= 1000; seq++)
        put_messages(&f, SLOT, ROOM, seq, seq);
    assert_ok(store_flush(f.store, &f.why));

    uint64_t rows = 0;
    const rocksdb_livefiles_t *files = rocksdb_livefiles(rocks_of(f.store->engine)->db);
    for (int i = 0; i < rocksdb_livefiles_count(files); i++)
        if (rocks_table_is_in(files, i, ROCKS_DELETE_LOG))
            rows += rocksdb_livefiles_entries(files, i);
    rocksdb_livefiles_destroy(files);
    ck_assert_uint_eq(rows, 2);
    fixture_done(&f);
}
END_TEST

START_TEST(a_dropped_delete_log_is_noticed)
{
    struct fixture f;
    char *error = NULL;
    open_with_messages(&f, ON_ROCKS);

    struct rocks *rocks = rocks_of(f.store->engine);
    rocksdb_drop_column_family(rocks->db, rocks->handles[ROCKS_DELETE_LOG], &error);
    ck_assert_msg(error == NULL, "%s", error);
    fixture_close(&f);

    assert_err(fixture_try(&f), ERR_LOG_TOO_SHORT);
    ck_assert_msg(strstr(f.why.text, "delete_log") != NULL, "%s", f.why.text);
    fixture_done(&f);
}
END_TEST

static int count_tables(struct fixture *f)
{
    struct file_names names;
    char *dir = store_path_in(f->dir, "db");
    int count = 0;
    assert_ok(file_list(dir, &names, NULL));
    for (size_t i = 0; i < names.count; i++)
        count += strstr(names.items[i], ".sst") != NULL;
    file_names_done(&names);
    free(dir);
    return count;
}

/* A node starts on a nearly full disk, and with less memory, so its log exceeds each limit at which RocksDB flushes. */
START_TEST(a_start_without_space_writes_no_table)
{
    enum { MIB = 1 << 20, WAL_MIB = 6 };
    static const uint8_t value[MIB];
    struct fixture f;
    fixture_open(&f, ON_ROCKS);
    for (uint8_t key = 0; key < WAL_MIB; key++)
        fixture_put_raw(&f, STORE_MESSAGES, bytes_of(&key, 1), bytes_of(value, sizeof(value)));
    fixture_close(&f);
    ck_assert_int_eq(count_tables(&f), 0);

    struct engine *engine = rocks_new(f.dir);
    atomic_store(&engine->reserve_bytes, UINT64_MAX / 2);
    f.options.memtable_bytes = 4 * MIB;
    struct store *store;
    assert_ok(store_open_on(engine, &f.options, &store, &f.why));
    struct store_stats stats;
    store_stats(store, &stats);
    ck_assert_uint_eq(stats.immutable_memtables, 0); /* no flush has begun */
    store_close(store);
    ck_assert_int_eq(count_tables(&f), 0);
    fixture_done(&f);
}
END_TEST

/* Writes a batch while no file may grow. The write to the write-ahead log fails with EFBIG. */
static enum err write_without_space(struct fixture *f)
{
    struct rlimit before;
    ck_assert_int_eq(getrlimit(RLIMIT_FSIZE, &before), 0);
    (void)signal(SIGXFSZ, SIG_IGN);

    int limited = setrlimit(RLIMIT_FSIZE, &(struct rlimit){0, before.rlim_max});
    enum err err = store_write(f->store, f->batch, true, &f->why);
    int restored = setrlimit(RLIMIT_FSIZE, &before);

    ck_assert(limited == 0 && restored == 0);
    return err;
}

/* Ends its process without closing the store, as a node does after a failed write. */
static void fail_a_write_and_exit(struct fixture *f)
{
    assert_ok(fixture_try(f));
    put_messages(f, SLOT, ROOM, 1, DELETES);
    apply_delete(f, 1, true);
    assert_err(write_without_space(f), ERR_DISK_FAILED);

    assert_err(store_poll(f->store, &f->why), ERR_DISK_FAILED);
    ck_assert_msg(strstr(f->why.text, ".log") != NULL, "%s", f->why.text);
    assert_err(store_write(f->store, f->batch, true, &f->why), ERR_DISK_FAILED);
    assert_err(store_flush(f->store, &f->why), ERR_DISK_FAILED);
    _exit(0);
}

/* A purge writes on a background thread, which cannot stop the node. The node learns of the failure from store_poll. */
START_TEST(nothing_is_written_after_a_failed_write)
{
    struct fixture f;
    int status;
    fixture_prepare(&f, ON_ROCKS);
    pid_t child = fork();
    if (child == 0)
        fail_a_write_and_exit(&f);
    ck_assert_int_eq(waitpid(child, &status, 0), child);
    ck_assert_int_eq(status, 0);

    assert_ok(fixture_try(&f));
    ck_assert_uint_eq(count_whole_deletes(&f), 1);
    fixture_done(&f);
}
END_TEST

Suite *suite_wal(void)
{
    Suite *suite =
        UNIT_SUITE("wal", 60, only_the_delete_log_is_in_its_column_family, a_lost_synced_batch_is_noticed,
                   a_damaged_record_is_a_hole, a_gap_is_not_cut_without_the_promise_file,
                   a_gap_before_a_synced_batch_is_not_cut, a_missing_log_without_synced_batches_is_reported,
                   a_start_without_space_writes_no_table, nothing_is_written_after_a_failed_write,
                   a_gap_in_the_tables_is_noticed, a_file_whose_rows_are_in_tables_is_no_hole,
                   a_lost_first_file_is_noticed, markers_do_not_accumulate_in_tables, a_dropped_delete_log_is_noticed);
    TCase *loops = tcase_create("wal, loops");
    tcase_set_timeout(loops, 60);
    tcase_add_loop_test(loops, half_of_a_delete_is_noticed, 0, ROCKS_COLUMN_FAMILIES);
    tcase_add_loop_test(loops, a_lost_older_file_is_noticed, 0, ROCKS_COLUMN_FAMILIES);
    tcase_add_loop_test(loops, the_unsynced_end_may_be_lost, 0, ROCKS_COLUMN_FAMILIES);
    tcase_add_loop_test(loops, a_power_cut_may_keep_the_newer_of_two_files, 0, 2);
    tcase_add_loop_test(loops, a_power_cut_may_leave_any_unsynced_page, 0, 20);
    tcase_add_loop_test(loops, a_block_of_a_removed_file_is_ignored, 0, 2 * STALE_PLACES);
    tcase_add_loop_test(loops, an_unfinished_last_record_is_no_hole, 0, 3);
    tcase_add_loop_test(loops, a_gap_that_a_table_has_passed_is_not_cut, 0, ROCKS_COLUMN_FAMILIES);
    tcase_add_loop_test(loops, random_damage_splits_no_delete_and_loses_no_synced_one, 0, (int)unit_rounds(200));
    suite_add_tcase(suite, loops);
    return suite;
}
