/* SPDX-License-Identifier: Apache-2.0 */
/* A block of a RocksDB table is damaged: which slots need it, when it can be removed, and what a
 * compaction does. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "fixture.h"
#include "store/internal.h"
#include "store/rocks.h"
#include "sys/file.h"

enum { SLOTS = 3, MESSAGES = 600 };

static struct rocks_damage *damage_of(struct fixture *f)
{
    return &rocks_of(f->store->engine)->damage;
}

/* These tests repair tables with any version of RocksDB: they show whether it may be called tested. */
static void open_for_repair(struct fixture *f)
{
    fixture_open(f, ON_ROCKS);
    damage_of(f)->is_untested = false;
}

static void reopen_for_repair(struct fixture *f)
{
    fixture_reopen(f);
    damage_of(f)->is_untested = false;
}

/* Writes a table with the messages of slots 1 to SLOTS. */
static void write_table(struct fixture *f, uint64_t from)
{
    for (uint32_t slot = 1; slot <= SLOTS; slot++) {
        struct row_channel row = {.last_seq = from + MESSAGES - 1};
        store_put_channel(f->batch, slot, channel_of(2, "c"), &row);
        store_put_applied(f->batch, slot, &(struct row_applied){from, 1, {0, 0}});
        put_messages(f, slot, channel_of(2, "c"), from, from + MESSAGES - 1);
    }
    assert_ok(store_flush(f->store, &f->why));
}

/* Flips a bit in the n-th occurrence of this text in all tables. */
static void flip_text(struct fixture *f, const char *text, unsigned n)
{
    struct file_names names;
    char path[700];
    snprintf(path, sizeof(path), "%s/db", f->dir);
    assert_ok(file_list(path, &names, NULL));
    bool done = false;
    for (size_t i = 0; i < names.count && !done; i++) {
        struct buf file = BUF_INIT;
        if (strstr(names.items[i], ".sst") == NULL)
            continue;
        snprintf(path, sizeof(path), "%s/db/%s", f->dir, names.items[i]);
        assert_ok(file_read(path, 64 << 20, &file, NULL));
        uint8_t *at = file.data, *end = file.data + file.len;
        while (!done && (at = memmem(at, (size_t)(end - at), text, strlen(text))) != NULL) {
            if (n-- == 0) {
                int fd = open(path, O_RDWR);
                *at ^= 4;
                ck_assert_int_eq(pwrite(fd, at, 1, at - file.data), 1);
                close(fd);
                done = true;
            }
            at++;
        }
        buf_done(&file);
    }
    file_names_done(&names);
    ck_assert(done);
    store_forget_cached(f->store);
}

static const char *read_slot(struct fixture *f, uint32_t slot, uint64_t from, uint64_t to)
{
    return seqs_of(store_iter_messages(f->store, NULL, slot, channel_of(2, "c"), from, to, false));
}

static void assert_needed_by(struct fixture *f, const struct store_damage *damage, uint32_t slot)
{
    bool slots[64] = {false};
    assert_ok(store_damaged_slots(f->store, damage, slots));
    for (uint32_t i = 0; i < 64; i++)
        ck_assert_msg(slots[i] == (i == slot), "slot %u", i);
}

static void replace_slot(struct fixture *f, uint32_t slot)
{
    struct row_channel row = {.last_seq = MESSAGES};
    store_remove_slot_state(f->batch, slot);
    store_put_channel(f->batch, slot, channel_of(2, "c"), &row);
    fixture_write(f, false);
    put_messages(f, slot, channel_of(2, "c"), 1, MESSAGES);
}

START_TEST(a_damaged_block_is_cut_when_its_slot_was_replaced)
{
    struct fixture f;
    struct store_damage damage;
    bool is_repairable;
    open_for_repair(&f);
    write_table(&f, 1);
    flip_text(&f, "payload 300", 1); /* of slot 2 */
    ck_assert(!store_find_damage(f.store, &damage, &is_repairable));
    ck_assert_str_eq(read_slot(&f, 2, 300, 301), " corrupt");
    ck_assert(store_find_damage(f.store, &damage, &is_repairable));
    ck_assert_uint_eq(damage.met_slot, 2);
    assert_needed_by(&f, &damage, 2);
    ck_assert(!store_is_replaced_since(f.store, &damage, 2));
    replace_slot(&f, 2);
    ck_assert(store_is_replaced_since(f.store, &damage, 2));
    ck_assert(!store_is_replaced_since(f.store, &damage, 1));
    assert_needed_by(&f, &damage, STORE_ALL_SLOTS);
    assert_ok(store_cut_damage(f.store, &damage, &f.why));
    ck_assert(!store_find_damage(f.store, &damage, &is_repairable));
    for (int i = 0; i < 2; i++) {
        for (uint32_t slot = 1; slot <= SLOTS; slot++) {
            ck_assert_str_eq(read_slot(&f, slot, 299, 301), "299,300,301");
            ck_assert(strstr(read_slot(&f, slot, 1, 900), "corrupt") == NULL);
        }
        bool is_cut_short;
        assert_ok(store_compact(f.store, STORE_MESSAGES, &is_cut_short, &f.why));
        reopen_for_repair(&f);
    }
    fixture_done(&f);
}
END_TEST

/* The blocks of the index are before the short list of them, which is before the properties of the table. */
static void flip_last_index_block(struct fixture *f)
{
    struct buf path = BUF_INIT, file = BUF_INIT;
    static const char property[] = "rocksdb.block.based.table.index.type";
    buf_printf(&path, "%s/db/%06llu.sst", f->dir, (unsigned long long)rocks_newest_table(f->store->engine));
    assert_ok(file_read(buf_string(&path), 64 << 20, &file, NULL));
    uint8_t *at = memmem(file.data, file.len, property, strlen(property));
    ck_assert_ptr_nonnull(at);
    at[-200] ^= 4;
    assert_ok(file_write_atomic(buf_string(&path), buf_bytes(&file), 0600, NULL));
    buf_done(&path);
    buf_done(&file);
}

START_TEST(a_damaged_block_of_an_index_is_repaired)
{
    struct fixture f;
    struct store_damage damage;
    bool is_repairable, is_cut_short, slots[64] = {false};
    open_for_repair(&f);
    write_table(&f, 1);
    put_messages(&f, 2, channel_of(2, "long"), 1, 45000);
    assert_ok(store_compact(f.store, STORE_MESSAGES, &is_cut_short, &f.why));
    flip_last_index_block(&f);
    reopen_for_repair(&f);
    ck_assert_str_eq(read_slot(&f, 1, 299, 301), "299,300,301");
    ck_assert_str_eq(read_slot(&f, 3, 299, 301), " corrupt");
    ck_assert(store_find_damage(f.store, &damage, &is_repairable));
    ck_assert(is_repairable);
    assert_ok(store_damaged_slots(f.store, &damage, slots));
    for (uint32_t slot = 1; slot <= SLOTS; slot++) {
        ck_assert(slots[slot]); /* the block also lists the rows of the channels */
        replace_slot(&f, slot);
    }
    assert_ok(store_cut_damage(f.store, &damage, &f.why));
    for (int i = 0; i < 2; i++) {
        reopen_for_repair(&f);
        for (uint32_t slot = 1; slot <= SLOTS; slot++)
            ck_assert_str_eq(read_slot(&f, slot, 299, 301), "299,300,301");
        assert_ok(store_compact(f.store, STORE_MESSAGES, &is_cut_short, &f.why));
    }
    ck_assert(!store_has_damage(f.store));
    fixture_done(&f);
}
END_TEST

/* Every slot has the row of a blocked user, also one without channels. */
START_TEST(a_slot_without_channels_can_need_a_block)
{
    struct fixture f;
    struct store_damage damage;
    struct row_user_deletion row = {.job = TEXT("job"), .selection.from_uid = TEXT("ann"), .blocks = true};
    char reason[32];
    bool is_repairable;
    fixture_open(&f, ON_ROCKS);
    write_table(&f, 1);
    store_put_applied(f.batch, 9, &(struct row_applied){2000, 1, {0, 0}});
    for (row.log_index = 1; row.log_index < 2000; row.log_index++) {
        snprintf(reason, sizeof(reason), "reason %u.", (unsigned)row.log_index);
        row.changed_index = row.log_index;
        row.origin.reason = bytes_of_string(reason);
        store_put_user_deletion(f.batch, 9, &row);
    }
    fixture_write(&f, true);
    assert_ok(store_flush(f.store, &f.why));
    flip_text(&f, "reason 1000.", 0);
    struct store_iter *iter = store_iter_user_deletions(f.store, NULL, 9);
    while (store_iter_next(iter))
        continue;
    assert_err(store_iter_done(iter), ERR_CORRUPT);
    ck_assert(store_find_damage(f.store, &damage, &is_repairable));
    assert_needed_by(&f, &damage, 9);
    fixture_done(&f);
}
END_TEST

/* rocksdb_get crashes when it reads a block without rows. */
START_TEST(rows_of_a_cut_block_are_not_found)
{
    struct fixture f;
    struct store_damage damage;
    bool is_repairable;
    struct store_value value;
    struct row_message row;
    open_for_repair(&f);
    write_table(&f, 1);
    flip_text(&f, "payload 300", 1); /* of slot 2 */
    ck_assert_str_eq(read_slot(&f, 2, 300, 301), " corrupt");
    ck_assert(store_find_damage(f.store, &damage, &is_repairable));
    assert_ok(store_cut_damage(f.store, &damage, &f.why));
    store_value_init(&value);
    for (int i = 0; i < 2; i++) {
        assert_err(store_get_message(f.store, NULL, 2, channel_of(2, "c"), 300, &value, &row), ERR_NOT_FOUND);
        assert_ok(store_get_message(f.store, NULL, 1, channel_of(2, "c"), 300, &value, &row));
        reopen_for_repair(&f);
    }
    store_value_done(&value);
    fixture_done(&f);
}
END_TEST

/* A compaction that reads the block stops all writes. The next open does not compact. */
START_TEST(a_compaction_that_meets_damage_asks_for_another_open)
{
    struct fixture f;
    struct store_damage damage;
    bool is_repairable;
    bool is_cut_short;
    open_for_repair(&f);
    write_table(&f, 1);
    write_table(&f, MESSAGES + 1);
    flip_text(&f, "payload 300", 2);
    assert_err(store_compact(f.store, STORE_MESSAGES, &is_cut_short, &f.why), ERR_REOPEN);
    assert_err(store_poll(f.store, &f.why), ERR_REOPEN);
    assert_err(store_write(f.store, f.batch, true, &f.why), ERR_REOPEN);
    for (int i = 0; i < 2; i++) {
        reopen_for_repair(&f);
        ck_assert(store_find_damage(f.store, &damage, &is_repairable));
        ck_assert_uint_eq(damage.met_slot, STORE_ALL_SLOTS);
        assert_needed_by(&f, &damage, 3);
        assert_err(store_compact(f.store, STORE_MESSAGES, &is_cut_short, &f.why), ERR_CORRUPT);
        for (int k = 0; k < 12; k++) /* more tables than necessary for a compaction */
            write_table(&f, 1 + (uint64_t)(k + 2) * MESSAGES);
        assert_ok(store_poll(f.store, &f.why));
    }
    replace_slot(&f, 3);
    assert_ok(store_cut_damage(f.store, &damage, &f.why));
    assert_ok(store_compact(f.store, STORE_MESSAGES, &is_cut_short, &f.why));
    ck_assert_str_eq(read_slot(&f, 3, 599, 601), "599,600");
    ck_assert_str_eq(read_slot(&f, 1, 599, 601), "599,600,601");
    fixture_done(&f);
}
END_TEST

/* The list contains a block that is intact: the disk error was temporary, or the list is wrong. */
START_TEST(an_intact_block_is_not_cut)
{
    struct fixture f;
    struct store_damage damage;
    bool is_repairable;
    struct buf file = BUF_INIT;
    char path[700];
    open_for_repair(&f);
    write_table(&f, 1);
    flip_text(&f, "payload 300", 0);
    ck_assert_str_eq(read_slot(&f, 1, 300, 301), " corrupt");
    snprintf(path, sizeof(path), "%s/damage", f.dir);
    assert_ok(file_read(path, 1000, &file, NULL));
    ck_assert(store_find_damage(f.store, &damage, &is_repairable));
    flip_text(&f, "tayload 300", 0); /* undoes it: 'p' ^ 4 is 't' */
    assert_ok(store_cut_damage(f.store, &damage, &f.why));
    ck_assert(!file_is_there(path));
    ck_assert_str_eq(read_slot(&f, 1, 299, 301), "299,300,301");
    buf_append_string(&file, "nonsense");
    assert_ok(file_write_atomic(path, buf_bytes(&file), 0600, NULL));
    reopen_for_repair(&f);
    ck_assert(store_find_damage(f.store, &damage, &is_repairable));
    assert_needed_by(&f, &damage, 1);
    assert_ok(store_cut_damage(f.store, &damage, &f.why));
    ck_assert_str_eq(read_slot(&f, 1, 299, 301), "299,300,301");
    buf_done(&file);
    fixture_done(&f);
}
END_TEST

/* A small table has rows of all families in one block. */
START_TEST(rows_that_no_install_replaces_cannot_be_repaired)
{
    struct fixture f;
    struct store_damage damage;
    bool is_repairable;
    open_for_repair(&f);
    put_messages(&f, 1, channel_of(2, "c"), 1, 3);
    assert_ok(store_flush(f.store, &f.why));
    flip_text(&f, "payload 2", 0);
    ck_assert_str_eq(read_slot(&f, 1, 1, 3), " corrupt");
    ck_assert(store_find_damage(f.store, &damage, &is_repairable));
    ck_assert(!is_repairable);
    fixture_done(&f);
}
END_TEST

START_TEST(an_untested_rocksdb_repairs_nothing)
{
    static const struct {
        const char *options;
        bool is_tested;
    } cases[] = {{"[Version]\n  rocksdb_version=7.8.3\n", true},   {"[Version]\n  rocksdb_version=9.1.0\n", false},
                 {"[Version]\n  rocksdb_version=9.10.0\n", true},  {"[Version]\n  rocksdb_version=9.100.0\n", false},
                 {"[Version]\n  rocksdb_version=17.8.0\n", false}, {"", false}};
    struct fixture f;
    char path[700];
    fixture_open(&f, ON_ROCKS);
    write_table(&f, 1);
    flip_text(&f, "payload 300", 1);
    ck_assert_str_eq(read_slot(&f, 2, 300, 301), " corrupt");
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct store_damage damage;
        bool is_repairable;
        snprintf(path, sizeof(path), "%s/db/OPTIONS-%zu", f.dir, 999998 + i);
        assert_ok(file_write_atomic(path, bytes_of_string(cases[i].options), 0600, NULL));
        rocks_damage_check_version(damage_of(&f));
        ck_assert(store_find_damage(f.store, &damage, &is_repairable));
        ck_assert_msg(is_repairable == cases[i].is_tested, "%s", cases[i].options);
        ck_assert(damage.is_untested == !cases[i].is_tested);
    }
    fixture_done(&f);
}
END_TEST

Suite *suite_damage(void)
{
    return UNIT_SUITE("damage", 60, a_damaged_block_is_cut_when_its_slot_was_replaced,
                      a_damaged_block_of_an_index_is_repaired, rows_of_a_cut_block_are_not_found,
                      a_slot_without_channels_can_need_a_block, a_compaction_that_meets_damage_asks_for_another_open,
                      an_intact_block_is_not_cut, rows_that_no_install_replaces_cannot_be_repaired,
                      an_untested_rocksdb_repairs_nothing);
}
