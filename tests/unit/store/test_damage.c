/* SPDX-License-Identifier: Apache-2.0 */
/* A table of RocksDB is damaged: the store remembers that, stays usable, and does not change the table. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "fixture.h"
#include "sys/file.h"

enum { SLOTS = 3, MESSAGES = 600 };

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

START_TEST(a_read_finds_a_damaged_table)
{
    struct fixture f;
    bool is_cut_short;
    fixture_open(&f, ON_ROCKS);
    write_table(&f, 1);
    flip_text(&f, "payload 300", 1); /* of slot 2 */
    ck_assert(!store_has_damage(f.store));
    for (int i = 0; i < 2; i++) {
        ck_assert_str_eq(read_slot(&f, 2, 300, 301), " corrupt");
        ck_assert_str_eq(read_slot(&f, 1, 299, 301), "299,300,301");
        ck_assert(store_has_damage(f.store));
        assert_err(store_compact(f.store, STORE_MESSAGES, &is_cut_short, &f.why), ERR_CORRUPT);
        fixture_reopen(&f);
    }
    flip_text(&f, "tayload 300", 0); /* undoes it: 'p' ^ 4 is 't' */
    ck_assert_str_eq(read_slot(&f, 2, 299, 301), "299,300,301");
    fixture_done(&f);
}
END_TEST

/* A compaction that reads the block stops all writes. The next open does not compact. */
START_TEST(a_compaction_that_meets_damage_asks_for_another_open)
{
    struct fixture f;
    bool is_cut_short;
    fixture_open(&f, ON_ROCKS);
    write_table(&f, 1);
    write_table(&f, MESSAGES + 1);
    flip_text(&f, "payload 300", 2);
    assert_err(store_compact(f.store, STORE_MESSAGES, &is_cut_short, &f.why), ERR_REOPEN);
    assert_err(store_poll(f.store, &f.why), ERR_REOPEN);
    assert_err(store_write(f.store, f.batch, true, &f.why), ERR_REOPEN);
    for (int i = 0; i < 2; i++) {
        fixture_reopen(&f);
        ck_assert(store_has_damage(f.store));
        assert_err(store_compact(f.store, STORE_MESSAGES, &is_cut_short, &f.why), ERR_CORRUPT);
        for (int k = 0; k < 12; k++) /* more tables than necessary for a compaction */
            write_table(&f, 1 + (uint64_t)(k + 2) * MESSAGES);
        assert_ok(store_poll(f.store, &f.why));
    }
    ck_assert_str_eq(read_slot(&f, 1, 599, 601), "599,600,601");
    fixture_done(&f);
}
END_TEST

/* Lets every write of the file `damage` lack space, or ends that. */
static void set_disk_full(const struct fixture *f, bool is_full)
{
    char path[700];
    snprintf(path, sizeof(path), "%s/damage", f->dir);
    ck_assert_int_eq(is_full ? symlink("/dev/full", path) : unlink(path), 0);
}

START_TEST(damage_is_saved_when_space_returns)
{
    struct fixture f;
    fixture_open(&f, ON_ROCKS);
    write_table(&f, 1);
    flip_text(&f, "payload 300", 1);
    set_disk_full(&f, true);
    ck_assert_str_eq(read_slot(&f, 2, 300, 301), " corrupt");
    assert_ok(store_poll(f.store, &f.why));

    set_disk_full(&f, false);
    assert_ok(store_poll(f.store, &f.why));
    fixture_reopen(&f);
    ck_assert(store_has_damage(f.store));
    fixture_done(&f);
}
END_TEST

START_TEST(a_compaction_that_meets_damage_waits_for_space)
{
    struct fixture f;
    bool is_cut_short;
    fixture_open(&f, ON_ROCKS);
    write_table(&f, 1);
    write_table(&f, MESSAGES + 1);
    flip_text(&f, "payload 300", 2);
    set_disk_full(&f, true);
    assert_err(store_compact(f.store, STORE_MESSAGES, &is_cut_short, &f.why), ERR_DISK_FULL);
    assert_err(store_write(f.store, f.batch, true, &f.why), ERR_DISK_FULL);

    set_disk_full(&f, false);
    assert_err(store_poll(f.store, &f.why), ERR_REOPEN);
    fixture_reopen(&f);
    ck_assert(store_has_damage(f.store));
    fixture_done(&f);
}
END_TEST

Suite *suite_damage(void)
{
    return UNIT_SUITE("damage", 60, a_read_finds_a_damaged_table, a_compaction_that_meets_damage_asks_for_another_open,
                      damage_is_saved_when_space_returns, a_compaction_that_meets_damage_waits_for_space);
}
