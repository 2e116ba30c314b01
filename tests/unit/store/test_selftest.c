/* SPDX-License-Identifier: Apache-2.0 */
/* The test of the purge (rocks_selftest.c) refuses a RocksDB with which a purge does not work. The linker sends some
 * calls of the store to the functions here, which imitate such libraries. */
#include <stdlib.h>
#include <string.h>

#include "planted.h"
#include "store/internal.h"
#include "store/rocks.h"
#include "sys/file.h"

enum flaw {
    NO_COUNTERS,
    NO_DELETE_COUNTER,
    NO_RANGE_TOMBSTONES,
    NO_COVERED_ROWS,
    NO_COMPACTIONS,
    ONE_MANIFEST,
    FLAWS,
    NO_FLAW
};

static const char *const complaints[FLAWS] = {[NO_COUNTERS] = "performance counters",
                                              [NO_DELETE_COUNTER] = "does not find a tombstone",
                                              [NO_RANGE_TOMBSTONES] = "does not find a range tombstone",
                                              [NO_COVERED_ROWS] = "does not find a range tombstone",
                                              [NO_COMPACTIONS] = "compactions keep deleted rows",
                                              [ONE_MANIFEST] = "in the file MANIFEST-"};

static _Atomic enum flaw flaw = NO_FLAW;
atomic_uint manual_compactions;
atomic_bool skips_next_compaction;

#define WRAPPED(name) __typeof__(name) __real_##name, __wrap_##name
WRAPPED(rocksdb_perfcontext_metric);
WRAPPED(rocks_visit_range_tombstones);
WRAPPED(rocksdb_readoptions_set_ignore_range_deletions);
WRAPPED(rocksdb_compact_range_cf_opt);
WRAPPED(rocksdb_get_options_from_string);

uint64_t __wrap_rocksdb_perfcontext_metric(rocksdb_perfcontext_t *counters, int metric)
{
    if (flaw == NO_COUNTERS || (flaw == NO_DELETE_COUNTER && metric == rocksdb_internal_delete_skipped_count))
        return 0;
    return __real_rocksdb_perfcontext_metric(counters, metric);
}

enum err __wrap_rocks_visit_range_tombstones(const char *path, uint64_t bytes, rocks_tombstone_visitor *visit,
                                             void *arg, struct why *why)
{
    return flaw == NO_RANGE_TOMBSTONES ? OK : __real_rocks_visit_range_tombstones(path, bytes, visit, arg, why);
}

/* Only the search of a spot relies on a scan that obeys range tombstones. */
void __wrap_rocksdb_readoptions_set_ignore_range_deletions(rocksdb_readoptions_t *options, unsigned char ignores)
{
    __real_rocksdb_readoptions_set_ignore_range_deletions(options, ignores || flaw == NO_COVERED_ROWS);
}

void __wrap_rocksdb_compact_range_cf_opt(rocksdb_t *db, rocksdb_column_family_handle_t *handle,
                                         rocksdb_compactoptions_t *options, const char *start, size_t start_len,
                                         const char *end, size_t end_len)
{
    atomic_fetch_add(&manual_compactions, 1);
    if (flaw != NO_COMPACTIONS && !atomic_exchange(&skips_next_compaction, false))
        __real_rocksdb_compact_range_cf_opt(db, handle, options, start, start_len, end, end_len);
}

void __wrap_rocksdb_get_options_from_string(const rocksdb_options_t *base, const char *string, rocksdb_options_t *ret,
                                            char **ret_error)
{
    __real_rocksdb_get_options_from_string(base, string, ret, ret_error);
    if (flaw == ONE_MANIFEST)
        rocksdb_options_set_max_manifest_file_size(ret, 1 << 30);
}

static bool has_scratch(const struct fixture *f)
{
    char *path = store_path_in(f->dir, STORE_PURGE_TEST);
    bool is_there = file_is_there(path);
    free(path);
    return is_there;
}

/* Leaves a scratch database that RocksDB cannot open. */
static void leave_scratch(const struct fixture *f)
{
    char *db = store_path_in(f->dir, STORE_PURGE_TEST "/db"), *current = store_path_in(db, "CURRENT");
    assert_ok(file_make_dirs(db, 0700, NULL));
    assert_ok(file_write_atomic(current, TEXT("torn"), 0600, NULL));
    free(current);
    free(db);
}

static enum err purge_once(struct fixture *f)
{
    struct store_purge purge = {0};
    const char *kept;
    store_purge_add_slot(&purge, 3);
    enum err err = store_purge(f->store, &purge, &kept, &f->why);
    store_purge_done(&purge);
    return err;
}

START_TEST(a_store_does_not_open_with_a_flawed_library)
{
    struct fixture f;
    fixture_prepare(&f, ON_ROCKS);
    f.options.test_purge = true;

    flaw = _i;
    assert_err(fixture_try(&f), ERR_NOT_SUPPORTED);
    ck_assert_msg(strstr(f.why.text, complaints[_i]) != NULL, "%s", f.why.text);
    ck_assert(!has_scratch(&f));

    flaw = NO_FLAW;
    assert_ok(fixture_try(&f));
    ck_assert(!has_scratch(&f));
    fixture_done(&f);
}
END_TEST

/* This is how a restore opens its store. */
START_TEST(the_first_purge_runs_the_test_if_the_start_has_not)
{
    struct fixture f;
    fixture_open(&f, ON_ROCKS);

    flaw = NO_COUNTERS;
    for (int i = 0; i < 2; i++)
        assert_err(purge_once(&f), ERR_NOT_SUPPORTED);

    flaw = NO_FLAW;
    assert_ok(purge_once(&f));
    fixture_done(&f);
}
END_TEST

START_TEST(on_a_full_disk_the_store_opens_and_owes_the_test)
{
    struct fixture f;
    fixture_open(&f, ON_ROCKS);
    f.options.test_purge = true;
    leave_scratch(&f);

    flaw = NO_COUNTERS;
    fixture_free_bytes = STORE_START_FREE_BYTES;
    fixture_reopen(&f);
    ck_assert(!has_scratch(&f));
    assert_err(purge_once(&f), ERR_DISK_FULL);

    fixture_free_bytes = 0;
    assert_err(purge_once(&f), ERR_NOT_SUPPORTED);
    flaw = NO_FLAW;
    fixture_done(&f);
}
END_TEST

START_TEST(the_scratch_database_of_a_crash_is_replaced)
{
    struct fixture f;
    fixture_open(&f, ON_ROCKS);
    f.options.test_purge = true;
    leave_scratch(&f);

    fixture_reopen(&f);
    ck_assert(rocks_of(f.store->engine)->has_tested_purge);
    ck_assert(!has_scratch(&f));
    fixture_done(&f);
}
END_TEST

Suite *suite_selftest(void)
{
    Suite *suite = suite_create("selftest");
    TCase *tcase = tcase_create("selftest");
    tcase_set_timeout(tcase, 120);
    tcase_add_loop_test(tcase, a_store_does_not_open_with_a_flawed_library, 0, FLAWS);
    tcase_add_test(tcase, the_first_purge_runs_the_test_if_the_start_has_not);
    tcase_add_test(tcase, on_a_full_disk_the_store_opens_and_owes_the_test);
    tcase_add_test(tcase, the_scratch_database_of_a_crash_is_replaced);
    suite_add_tcase(suite, tcase);
    return suite;
}
