/* SPDX-License-Identifier: Apache-2.0 */
/* The Raft log: its bounds, and removal at both ends, with both engines. */
#include <stdio.h>

#include "fixture.h"

static void put_entries(struct fixture *f, uint32_t slot, uint64_t from, uint64_t to, uint64_t term)
{
    for (uint64_t index = from; index <= to; index++) {
        char text[32];
        snprintf(text, sizeof(text), "e%llu", (unsigned long long)index);
        struct raftlog_entry row = entry_of(index, term, text);
        store_put_entry(f->batch, slot, &row);
    }
}

static void assert_bounds(struct fixture *f, uint32_t slot, uint64_t base, uint64_t term, uint64_t last)
{
    uint64_t base_index, base_term, last_index;
    assert_ok(store_log_bounds(f->store, slot, &base_index, &base_term, &last_index));
    ck_assert_uint_eq(base_index, base);
    ck_assert_uint_eq(base_term, term);
    ck_assert_uint_eq(last_index, last);
}

START_TEST(hard_state_is_not_an_entry)
{
    struct fixture f;
    struct raftlog_state got = {1, 2, 3};
    fixture_open(&f, _i);
    assert_err(store_get_hard_state(f.store, 4, &got), ERR_NOT_FOUND);
    ck_assert_uint_eq(got.commit, 3); /* unchanged */
    store_put_hard_state(f.batch, 4, &(struct raftlog_state){7, 2, 1000});
    store_put_hard_state(f.batch, 5, &(struct raftlog_state){8, 3, 0});
    fixture_write(&f, true);
    assert_ok(store_get_hard_state(f.store, 4, &got));
    ck_assert_uint_eq(got.term, 7);
    ck_assert_uint_eq(got.vote, 2);
    ck_assert_uint_eq(got.commit, 1000);
    assert_bounds(&f, 4, 0, 0, 0); /* the base is not an entry */
    fixture_done(&f);
}
END_TEST

START_TEST(the_log_reports_its_entries_and_bounds)
{
    struct fixture f;
    struct store_value value;
    struct raftlog_entry got;
    fixture_open(&f, _i);
    store_value_init(&value);
    assert_bounds(&f, 4, 0, 0, 0);
    put_entries(&f, 3, 1, 500, 1);
    put_entries(&f, 4, 1, 256, 2);
    put_entries(&f, 5, 1, 700, 3);
    fixture_write(&f, true);
    assert_bounds(&f, 4, 0, 0, 256);
    assert_ok(store_get_entry(f.store, 4, 255, &value, &got));
    ck_assert_uint_eq(got.index, 255);
    ck_assert_uint_eq(got.term, 2);
    ck_assert_uint_eq(got.kind, 1);
    assert_bytes(got.payload, TEXT("e255"));
    assert_err(store_get_entry(f.store, 4, 257, &value, &got), ERR_NOT_FOUND);
    ck_assert_str_eq(seqs_of(store_iter_entries(f.store, 4, 254, 999)), "254,255,256");
    ck_assert_str_eq(seqs_of(store_iter_entries(f.store, 4, 3, 5)), "3,4,5");
    ck_assert_str_eq(seqs_of(store_iter_entries(f.store, 4, 257, UINT64_MAX)), "");
    struct store_iter *iter = store_iter_entries(f.store, 4, 9, 9);
    ck_assert(store_iter_next(iter));
    assert_bytes(store_iter_entry(iter)->payload, TEXT("e9"));
    assert_ok(store_iter_done(iter));
    store_value_done(&value);
    fixture_done(&f);
}
END_TEST

START_TEST(truncate_suffix_overwrites)
{
    struct fixture f;
    fixture_open(&f, _i);
    put_entries(&f, 4, 1, 300, 1);
    put_entries(&f, 5, 1, 3, 1);
    fixture_write(&f, true);
    /* R9: removes the old entries and writes the new ones in one batch. */
    store_truncate_suffix(f.batch, 4, 101);
    put_entries(&f, 4, 101, 102, 2);
    fixture_write(&f, true);
    assert_bounds(&f, 4, 0, 0, 102);
    store_truncate_suffix(f.batch, 4, 99);
    put_entries(&f, 4, 99, 100, 3);
    fixture_write(&f, true);
    assert_bounds(&f, 4, 0, 0, 100);
    struct store_iter *iter = store_iter_entries(f.store, 4, 98, 200);
    const uint64_t terms[] = {1, 3, 3};
    for (int i = 0; i < 3; i++) {
        ck_assert(store_iter_next(iter));
        ck_assert_uint_eq(store_iter_entry(iter)->term, terms[i]);
    }
    ck_assert(!store_iter_next(iter));
    assert_ok(store_iter_done(iter));
    assert_bounds(&f, 5, 0, 0, 3);
    fixture_done(&f);
}
END_TEST

START_TEST(compact_prefix_moves_the_base)
{
    struct fixture f;
    fixture_open(&f, _i);
    put_entries(&f, 4, 1, 300, 6);
    put_entries(&f, 5, 1, 3, 1);
    fixture_write(&f, true);
    store_compact_prefix(f.batch, 4, 50, 6);
    fixture_write(&f, true);
    assert_bounds(&f, 4, 50, 6, 300);
    ck_assert_str_eq(seqs_of(store_iter_entries(f.store, 4, 0, 53)), "51,52,53");
    store_compact_prefix(f.batch, 4, 298, 6);
    fixture_write(&f, true);
    assert_bounds(&f, 4, 298, 6, 300);
    ck_assert_str_eq(seqs_of(store_iter_entries(f.store, 4, 0, 999)), "299,300");
    /* Removes all entries. The last index is that of the base. */
    store_compact_prefix(f.batch, 4, 300, 6);
    fixture_write(&f, true);
    assert_bounds(&f, 4, 300, 6, 300);
    /* An install sets a base beyond the empty log. */
    store_reset_log(f.batch, 4, 1000, 9);
    fixture_write(&f, true);
    fixture_reopen(&f);
    assert_bounds(&f, 4, 1000, 9, 1000);
    put_entries(&f, 4, 1001, 1001, 9);
    fixture_write(&f, true);
    assert_bounds(&f, 4, 1000, 9, 1001);
    assert_bounds(&f, 5, 0, 0, 3);
    fixture_done(&f);
}
END_TEST

static void power_cut(struct fixture *f)
{
    fixture_close(f);
    memdisk_crash(f->disk, 0);
}

/* The last rows of an install and the new base of the log, not synced. A power cut may keep the log and lose the rows,
 * or the reverse: the log must not begin after the applied position. */
START_TEST(rows_are_durable_before_the_log_that_needs_them)
{
    for (uint64_t other = 0; other < 6; other++) {
        struct fixture f;
        struct row_applied applied;
        uint64_t base, term, last;
        fixture_open(&f, ON_MEMORY);
        put_entries(&f, 4, 1, 9, 1);
        put_messages(&f, 4, channel_of(2, "c"), 1, 1 + other);
        fixture_write(&f, true);
        store_put_applied(f.batch, 4, &(struct row_applied){100, 5, {0, 0}});
        store_reset_log(f.batch, 4, 100, 5);
        fixture_write(&f, false);
        power_cut(&f);
        assert_ok(fixture_try(&f));
        assert_ok(store_get_applied(f.store, NULL, 4, &applied));
        assert_ok(store_log_bounds(f.store, 4, &base, &term, &last));
        ck_assert_uint_le(base, applied.index);
        ck_assert_uint_ge(last, applied.index);
        fixture_done(&f);
    }
}
END_TEST

START_TEST(files_stay_until_the_new_base_is_durable)
{
    for (uint64_t other = 0; other < 6; other++) {
        struct fixture f;
        fixture_open(&f, ON_MEMORY);
        put_messages(&f, 4, channel_of(2, "c"), 1, 1 + other);
        for (uint64_t i = 1; i <= 900; i++) {
            put_entries(&f, 4, i, i, 1);
            fixture_write(&f, true);
        }
        store_compact_prefix(f.batch, 4, 899, 1);
        fixture_write(&f, false);
        power_cut(&f);
        assert_ok(fixture_try(&f));
        ck_assert(strstr(seqs_of(store_iter_entries(f.store, 4, 899, 900)), "900") != NULL);
        fixture_done(&f);
    }
}
END_TEST

/* An entry that is missing in the middle matters only if it is not applied. */
START_TEST(a_missing_entry_is_refused_unless_it_is_applied)
{
    for (uint64_t applied = 0; applied <= 5; applied += 5) {
        struct fixture f;
        uint64_t base, term, last, file_offset = 0;
        fixture_open(&f, ON_MEMORY);
        for (uint64_t i = 1; i <= 9; i++) {
            put_entries(&f, 4, i, i, 1);
            fixture_write(&f, true);
            file_offset = i == 3 ? memdisk_log_end(f.disk) : file_offset;
        }
        if (applied > 0)
            store_put_applied(f.batch, 4, &(struct row_applied){applied, 1, {0, 0}});
        fixture_write(&f, true);
        fixture_close(&f);
        /* Before the end are the checksum of the write, and the payload of the third entry. */
        ck_assert(memdisk_flip_log(f.disk, memdisk_log_end(f.disk) - file_offset + 32, 1));
        if (applied == 0) {
            assert_err(fixture_try(&f), ERR_LOG_TOO_SHORT);
            f.options.accept_short_log = true;
        }
        assert_ok(fixture_try(&f));
        assert_ok(store_log_bounds(f.store, 4, &base, &term, &last));
        ck_assert_uint_eq(base, applied);
        ck_assert_uint_eq(last, applied == 0 ? 2 : 9);
        ck_assert_uint_eq(store_log_end(f.store, 4), 9);
        fixture_done(&f);
    }
}
END_TEST

/* Damage after a restart of the machine. Other slots are suspect only if the promise file may lack promises. */
START_TEST(only_damage_that_the_promise_file_does_not_cover_is_suspect)
{
    for (int is_covered = 0; is_covered <= 1; is_covered++) {
        struct fixture f;
        uint64_t file_offset = 0;
        bool is_suspect, is_lost;
        fixture_open(&f, ON_MEMORY);
        store_put_slot_value(f.batch, 5, STORE_SLOT_SUSPECT, bytes_of(&(uint8_t){STORE_SUSPECT_ALL}, 1));
        for (uint64_t i = 1; i <= 9; i++) {
            put_entries(&f, 4, i, i, 1);
            fixture_write(&f, true);
            file_offset = i == 3 ? memdisk_log_end(f.disk) : file_offset;
        }
        if (is_covered)
            assert_ok(store_sync_promises(f.store, false, &f.why));
        fixture_close(&f);
        ck_assert(memdisk_flip_log(f.disk, memdisk_log_end(f.disk) - file_offset + 32, 1));
        f.options.accept_short_log = true;
        f.options.boot_id++;
        for (int start = 0; start < 2; start++) {
            assert_ok(fixture_try(&f));
            assert_ok(store_get_suspect(f.store, 3, &is_suspect));
            ck_assert(is_suspect == !is_covered);
            for (uint32_t slot = 4; slot <= 5; slot++) { /* the mark of a missing promise file is not replaced */
                assert_ok(store_get_promises_lost(f.store, slot, &is_lost));
                ck_assert(is_lost == (slot == 5));
            }
            assert_ok(store_check_promise(f.store, 3, NULL));
            assert_err(store_check_promise(f.store, 4, &f.why), ERR_LOG_TOO_SHORT);
            fixture_close(&f);
        }
        fixture_done(&f);
    }
}
END_TEST

/* As after an install whose log was not reset yet: the rows are those of another leader. */
START_TEST(another_branch_ends_at_the_applied_position)
{
    struct fixture f;
    uint64_t base, term, last;
    fixture_open(&f, ON_MEMORY);
    put_entries(&f, 4, 1, 9, 1);
    fixture_write(&f, true);
    store_put_applied(f.batch, 4, &(struct row_applied){5, 2, {0, 0}});
    fixture_write(&f, true);
    f.options.read_only = true; /* as a restore reads it */
    for (int i = 0; i < 2; i++) {
        fixture_reopen(&f);
        assert_ok(store_log_bounds(f.store, 4, &base, &term, &last));
        ck_assert_uint_eq(base, 5);
        ck_assert_uint_eq(term, 2);
        ck_assert_uint_eq(last, 5);
        f.options.read_only = false;
    }
    fixture_done(&f);
}
END_TEST

Suite *suite_raftlog(void)
{
    Suite *suite = BOTH_SUITE("raftlog", hard_state_is_not_an_entry, the_log_reports_its_entries_and_bounds,
                              truncate_suffix_overwrites, compact_prefix_moves_the_base);
    TCase *tcase = tcase_create("power cuts");
    tcase_add_test(tcase, rows_are_durable_before_the_log_that_needs_them);
    tcase_add_test(tcase, a_missing_entry_is_refused_unless_it_is_applied);
    tcase_add_test(tcase, only_damage_that_the_promise_file_does_not_cover_is_suspect);
    tcase_add_test(tcase, another_branch_ends_at_the_applied_position);
    tcase_add_test(tcase, files_stay_until_the_new_base_is_durable);
    suite_add_tcase(suite, tcase);
    return suite;
}
