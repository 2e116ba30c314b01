/* SPDX-License-Identifier: Apache-2.0 */
/* The way back from RocksDB 9 to 7.8. These tests give each table the first key that only 9 can write and read. */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "fixture.h"
#include "store/internal.h"
#include "store/rocks.h"
#include "store/rocks_manifest.h"
#include "store/rocks_records.h"
#include "sys/file.h"

enum { SLOT = 1, TABLES = 3, TYPE_OF_9 = 26, MAX_BYTES = 1 << 20 };
#define ROOM channel_of(2, "room")

struct site {
    struct fixture f;
    struct buf first_key; /* of a table, with the length that the MANIFEST has before it */
    char *path;           /* of the MANIFEST */
};

static void find_manifest(struct site *site)
{
    struct buf current = BUF_INIT;
    char *db = store_path_in(site->f.dir, "db"), *current_path = store_path_in(db, "CURRENT");
    assert_ok(file_read(current_path, MAX_BYTES, &current, NULL));
    current.len--; /* the line end */
    free(site->path);
    site->path = store_path_in(db, buf_string(&current));
    buf_done(&current);
    free(current_path);
    free(db);
}

static void open_with_tables(struct site *site)
{
    *site = (struct site){0};
    fixture_open(&site->f, ON_ROCKS);
    for (uint64_t seq = 1; seq <= TABLES; seq++) {
        put_messages(&site->f, SLOT, ROOM, seq, seq);
        assert_ok(store_flush(site->f.store, NULL));
    }

    const rocksdb_livefiles_t *tables = rocksdb_livefiles(rocks_of(site->f.store->engine)->db);
    struct bytes key = rocks_table_first_key(tables, 0);
    buf_put_varint(&site->first_key, key.len + 8);
    buf_append_bytes(&site->first_key, key);
    rocksdb_livefiles_destroy(tables);
}

/* Returns how many first keys have TYPE_OF_9. With `plants`, it gives them that type first. */
static int count_keys_of_9(struct site *site, bool plants)
{
    int count = 0;
    struct buf file = BUF_INIT;
    struct rocks_records reader = {0};
    find_manifest(site);
    assert_ok(file_read(site->path, MAX_BYTES, &file, NULL));
    assert_ok(file_open(site->path, O_RDWR, 0, &reader.fd, NULL));
    for (uint64_t offset = 0; rocks_records_read(&reader, NULL) == OK; offset = reader.offset) {
        uint8_t *key = memmem(reader.record.data, reader.record.len, site->first_key.data, site->first_key.len);
        if (key != NULL && plants) {
            key[site->first_key.len] = TYPE_OF_9;
            rocks_records_replace(&file, offset, buf_bytes(&reader.record));
        }
        count += key != NULL && key[site->first_key.len] == TYPE_OF_9;
    }
    assert_ok(file_pwrite(reader.fd, buf_bytes(&file), 0, NULL));
    close(reader.fd);
    buf_done(&reader.record);
    buf_done(&file);
    return count;
}

static void check_and_close(struct site *site)
{
    fixture_reopen(&site->f);
    ck_assert_str_eq(seqs_of(store_iter_slot_messages(site->f.store, NULL, SLOT)), "1,2,3");
    fixture_done(&site->f);
    buf_done(&site->first_key);
    free(site->path);
}

START_TEST(a_close_leaves_no_key_that_7_8_refuses)
{
    struct site site;
    open_with_tables(&site);
    ck_assert_int_gt(count_keys_of_9(&site, /* plants */ true), 0);
    fixture_close(&site.f);
    ck_assert_int_eq(count_keys_of_9(&site, /* plants */ false), 0);
    check_and_close(&site);
}
END_TEST

START_TEST(what_a_crash_of_9_leaves_is_no_damage)
{
    struct site site;
    open_with_tables(&site);
    fixture_close(&site.f);
    int planted = count_keys_of_9(&site, /* plants */ true);
    ck_assert_int_gt(planted, 0);

    site.f.options.read_only = true;
    enum err err = fixture_try(&site.f);
    if (strncmp(LETHE_ROCKSDB_VERSION, "7.", 2) == 0) {
        assert_err(err, ERR_WRONG_FORMAT);
        ck_assert_msg(!strstr(site.f.why.text, "restore") && !strstr(site.f.why.text, "orrupt"), "%s", site.f.why.text);
    } else {
        assert_ok(err);
    }
    fixture_close(&site.f);
    ck_assert_int_eq(count_keys_of_9(&site, /* plants */ false), planted);

    site.f.options.read_only = false;
    check_and_close(&site);
}
END_TEST

START_TEST(a_damaged_manifest_stays_damaged)
{
    struct site site;
    struct buf file = BUF_INIT;
    open_with_tables(&site);
    fixture_close(&site.f);
    find_manifest(&site);
    assert_ok(file_read(site.path, MAX_BYTES, &file, NULL));
    uint8_t *key = memmem(file.data, file.len, site.first_key.data, site.first_key.len);
    ck_assert_ptr_nonnull(key);

    uint8_t type = key[site.first_key.len];
    key[site.first_key.len] = TYPE_OF_9; /* without its checksum */
    assert_ok(file_write_atomic(site.path, buf_bytes(&file), 0600, NULL));
    assert_err(fixture_try(&site.f), ERR_LOG_TOO_SHORT);

    key[site.first_key.len] = type;
    assert_ok(file_write_atomic(site.path, buf_bytes(&file), 0600, NULL));
    buf_done(&file);
    check_and_close(&site);
}
END_TEST

START_TEST(what_a_crash_leaves_of_the_replacement_is_removed)
{
    struct site site;
    open_with_tables(&site);
    fixture_close(&site.f);
    char *leftover = store_path_in(site.f.dir, "db/" ROCKS_MANIFEST_TEMPORARY);
    assert_ok(file_write_atomic(leftover, TEXT("room"), 0600, NULL));
    fixture_reopen(&site.f);
    ck_assert(!file_is_there(leftover));
    free(leftover);
    check_and_close(&site);
}
END_TEST

/* A compaction of many tables has a long record. A batch in the write-ahead log has the same format. */
START_TEST(a_record_of_several_blocks_is_replaced)
{
    static const uint8_t value[3 * RECORDS_BLOCK_BYTES];
    struct fixture f;
    struct buf file = BUF_INIT, record = BUF_INIT;
    struct rocks_records reader = {0};
    uint64_t bytes, offset = 0;
    fixture_open(&f, ON_ROCKS);
    fixture_put_raw(&f, STORE_MESSAGES, TEXT("key"), bytes_of(value, sizeof(value)));
    assert_ok(rocks_wal_preallocate(f.store->engine, 1, &bytes, NULL)); /* it finds the file */
    const char *path = rocks_of(f.store->engine)->wal.path;
    assert_ok(file_read(path, MAX_BYTES, &file, NULL));
    assert_ok(file_open(path, O_RDWR, 0, &reader.fd, NULL));
    while (reader.record.len < sizeof(value)) {
        offset = reader.offset;
        enum err err = rocks_records_read(&reader, NULL);
        assert_ok(err);
    }

    for (size_t i = 0; i < reader.record.len; i++)
        buf_put_u8(&record, (uint8_t)(i % 251));
    rocks_records_replace(&file, offset, buf_bytes(&record));
    assert_ok(file_pwrite(reader.fd, buf_bytes(&file), 0, NULL));
    reader.offset = offset;
    assert_ok(rocks_records_read(&reader, NULL));
    assert_bytes(buf_bytes(&reader.record), buf_bytes(&record));

    close(reader.fd);
    buf_done(&reader.record);
    buf_done(&record);
    buf_done(&file);
    fixture_done(&f);
}
END_TEST

Suite *suite_manifest(void)
{
    return UNIT_SUITE("manifest", 60, a_close_leaves_no_key_that_7_8_refuses, what_a_crash_of_9_leaves_is_no_damage,
                      a_damaged_manifest_stays_damaged, what_a_crash_leaves_of_the_replacement_is_removed,
                      a_record_of_several_blocks_is_replaced);
}
