/* SPDX-License-Identifier: Apache-2.0 */
/* Every table stays open, so the tables of a store must fit into the process's limit of open files. */
#include <sys/resource.h>

#include "planted.h"
#include "store/internal.h"
#include "store/raw.h"
#include "store/rocks.h"

enum { LEVELS = 7 };

static int count_all_tables(struct fixture *f)
{
    int count = 0;
    for (int level = 0; level < LEVELS; level++)
        count += count_tables(f, level);
    return count;
}

/* Writes rows in the order of their keys, as a restore or an install does. */
static void copy_rows(struct fixture *f, struct rng *rng, uint8_t mib)
{
    static uint64_t value[(256 << 10) / sizeof(uint64_t)];
    for (uint8_t i = 0; i < mib; i++) {
        for (uint8_t quarter = 0; quarter < 4; quarter++) {
            const uint8_t key[] = {0, 0, i, quarter};
            for (size_t k = 0; k < ARRAY_LEN(value); k++)
                value[k] = rng_next(rng);
            store_batch_put_raw(f->batch, STORE_MESSAGES, bytes_of(key, sizeof(key)), bytes_of(value, sizeof(value)));
        }
        fixture_write(f, false);
    }
}

/* Returns the number of tables after RocksDB has compacted level 0 by itself. */
static int count_compacted_tables(struct fixture *f)
{
    assert_ok(store_flush(f->store, &f->why));
    set_option(f, "level0_file_num_compaction_trigger", "1");
    unit_wait_for(count_tables(f, 0) == 0);
    return count_all_tables(f);
}

/* Writes 80 tables that no compaction merges. */
static void write_many_tables(struct fixture *f)
{
    struct rng rng = rng_of(1);
    write_noise(f, &rng, 80 * 20);
    set_option(f, "target_file_size_base", "8000");
    ck_assert_int_ge(count_compacted_tables(f), 80);
}

START_TEST(a_copy_leaves_large_tables_and_later_writes_small_ones)
{
    struct fixture f;
    struct rng rng = rng_of(1);
    fixture_open(&f, ON_ROCKS);
    struct rocks *rocks = rocks_of(f.store->engine);
    copy_rows(&f, &rng, 36);
    ck_assert_int_le(count_compacted_tables(&f), 6);

    write_noise(&f, &rng, 33 << 10);
    rocks_levels_update(rocks);
    ck_assert_uint_eq(rocks->levels.table_bytes, rocks->options.levels_for_writes.table_bytes);
    fixture_done(&f);
}
END_TEST

/* The tables that a copy has written keep their size while the store grows. */
START_TEST(the_tables_of_a_copy_take_at_most_half_of_the_descriptors)
{
    const struct {
        uint64_t tables_max, bytes;
    } cases[] = {{1024 / 2, UINT64_C(32) << 30}, {ROCKS_TABLES_MAX, UINT64_C(2) << 40}};
    uint64_t count = 0;
    for (uint64_t bytes = 0; bytes < cases[_i].bytes; count++)
        bytes += rocks_levels_copy_table_bytes(bytes, cases[_i].tables_max);
    ck_assert_uint_le(count, cases[_i].tables_max);
}
END_TEST

START_TEST(a_store_with_its_share_of_descriptors_makes_larger_tables)
{
    struct fixture f;
    fixture_open(&f, ON_ROCKS);
    struct rocks *rocks = rocks_of(f.store->engine);
    write_many_tables(&f);

    mutex_lock(&rocks->space.options_lock);
    rocks->tables_max = 80;
    mutex_unlock(&rocks->space.options_lock);
    rocks_levels_update(rocks);
    ck_assert_uint_gt(rocks->levels.table_bytes, rocks->options.levels_for_writes.table_bytes);
    fixture_done(&f);
}
END_TEST

START_TEST(a_store_opens_with_more_tables_than_the_soft_limit_allows)
{
    struct fixture f;
    struct rlimit limit;
    fixture_open(&f, ON_ROCKS);
    write_many_tables(&f);
    fixture_close(&f);

    ck_assert_int_eq(getrlimit(RLIMIT_NOFILE, &limit), 0);
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &(struct rlimit){64, limit.rlim_max}), 0);
    f.options.read_only = _i == 1;
    assert_ok(fixture_try(&f));
    fixture_done(&f);
}
END_TEST

Suite *suite_tables(void)
{
    Suite *suite = suite_create("tables");
    TCase *tests = tcase_create("tables");
    tcase_add_test(tests, a_copy_leaves_large_tables_and_later_writes_small_ones);
    tcase_add_loop_test(tests, the_tables_of_a_copy_take_at_most_half_of_the_descriptors, 0, 2);
    tcase_add_test(tests, a_store_with_its_share_of_descriptors_makes_larger_tables);
    tcase_add_loop_test(tests, a_store_opens_with_more_tables_than_the_soft_limit_allows, 0, 2);
    tcase_set_timeout(tests, 120);
    suite_add_tcase(suite, tests);
    return suite;
}
