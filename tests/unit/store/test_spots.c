/* SPDX-License-Identifier: Apache-2.0 */
/* The purge of spots (store_purge_add_spot): what it removes, and how little it rewrites. */
#include <stdio.h>
#include <string.h>

#include "planted.h"
#include "store/internal.h"
#include "store/rocks.h"

enum { LAST_LEVEL = 6, SLOT = 3, ROW_BYTES = 1024 };

static const char *try_purge(struct fixture *f, struct store_purge *purge)
{
    const char *kept;
    assert_ok(store_purge(f->store, purge, &kept, &f->why));
    return kept == NULL ? "nothing" : kept;
}

static void purge_and_free(struct fixture *f, struct store_purge *purge)
{
    unit_wait_for(strcmp(try_purge(f, purge), "nothing") == 0);
    store_purge_done(purge);
}

static struct channel room_of(uint32_t number, char name[static 16])
{
    snprintf(name, 16, "room-%04u", number);
    return channel_of(2, name);
}

static void put_random_message(struct fixture *f, struct rng *rng, uint32_t room, uint64_t seq)
{
    uint64_t payload[ROW_BYTES / sizeof(uint64_t)];
    char name[16];
    for (size_t i = 0; i < ARRAY_LEN(payload); i++)
        payload[i] = rng_next(rng);
    const struct row_message row = {.body.payload = bytes_of(payload, sizeof(payload))};
    store_put_message(f->batch, SLOT, room_of(room, name), seq, &row);
}

/* Opens a store whose last level has so many rooms, each with about 64 KiB of messages. */
static void open_with_rooms(struct fixture *f, struct rng *rng, uint32_t rooms_count)
{
    open_without_compactions(f);
    assert_ok(rocks_test_purge(rocks_of(f->store->engine), &f->why)); /* so that its compactions are not counted */
    for (uint32_t room = 0; room < rooms_count; room++)
        for (uint64_t seq = 1; seq <= 64; seq++)
            put_random_message(f, rng, room, seq);
    fixture_write(f, false);
    for (int i = 0; i < 2; i++) /* the first one can move the table as it is */
        assert_ok(store_compact(f->store, STORE_MESSAGES, &(bool){false}, &f->why));
    atomic_store(&rocks_of(f->store->engine)->bytes_since_purge, 0);
}

static void remove_as_spot(struct fixture *f, uint32_t room, uint64_t seq, struct store_purge *purge)
{
    char name[16];
    store_remove_messages(f->batch, SLOT, room_of(room, name), seq, seq);
    store_purge_add_spot(purge, SLOT, room_of(room, name), (struct range){seq, seq});
}

enum { BY_TOMBSTONE, BY_EDIT, BY_RANGE_TOMBSTONE, REMOVALS };

START_TEST(a_spot_is_in_no_file)
{
    struct fixture f;
    struct planted planted;
    struct store_purge purge = {0};
    const struct channel room = channel_of(2, "a");
    open_without_compactions(&f);
    plant(&f, &planted, SLOT);
    assert_ok(store_compact(f.store, STORE_MESSAGES, &(bool){false}, &f.why));
    ck_assert_int_eq(count_some_left(&f, &planted, MESSAGES), 1);

    if (_i == BY_EDIT)
        put_messages(&f, SLOT, room, 1, 1);
    else
        store_remove_messages(f.batch, SLOT, room, 1, _i == BY_TOMBSTONE ? 1 : MESSAGES);
    fixture_write(&f, false);
    store_purge_add_spot(&purge, SLOT, room, (struct range){1, 1});
    purge_and_free(&f, &purge);
    ck_assert_int_eq(count_some_left(&f, &planted, MESSAGES), 0);
    fixture_done(&f);
}
END_TEST

/* The messages never reach a table, so only their tombstones are left. */
START_TEST(a_tombstone_stays_after_its_spot_but_not_after_its_slot)
{
    struct fixture f;
    struct planted name;
    struct rng rng = rng_of(1);
    struct store_purge purge = {0};
    open_with_rooms(&f, &rng, 32);
    for (int i = 0; i < PAYLOAD_BYTES; i++)
        name.payloads[0][i] = (uint8_t)(rng_next(&rng) | 1);
    const struct channel room = {2, bytes_of(name.payloads[0], PAYLOAD_BYTES)};
    put_messages(&f, SLOT, room, 1, 2);
    store_remove_messages(f.batch, SLOT, room, 1, 2);
    fixture_write(&f, false);

    unsigned compactions = atomic_load(&manual_compactions);
    store_purge_add_spot(&purge, SLOT, room, (struct range){1, 2});
    purge_and_free(&f, &purge);
    ck_assert_uint_eq(atomic_load(&manual_compactions), compactions);
    ck_assert_int_eq(count_some_left(&f, &name, MESSAGES), 1);

    store_purge_add_spot(&purge, SLOT, room, (struct range){1, 2});
    store_purge_add_slot(&purge, SLOT);
    purge_and_free(&f, &purge);
    ck_assert_int_eq(count_some_left(&f, &name, MESSAGES), 0);
    fixture_done(&f);
}
END_TEST

START_TEST(spots_in_every_table_share_their_compactions)
{
    enum { ROOMS = 256 };
    struct fixture f;
    struct rng rng = rng_of(1);
    struct store_purge purge = {0};
    open_with_rooms(&f, &rng, ROOMS);
    for (uint32_t room = 0; room < ROOMS; room++) {
        remove_as_spot(&f, room, 1, &purge);
        put_random_message(&f, &rng, room, 65);
    }
    write_noise(&f, &rng, 4 << 10); /* with so many new rows, level 0 is not merged into the last level at once */

    unsigned compactions = atomic_load(&manual_compactions);
    purge_and_free(&f, &purge);
    ck_assert_uint_le(atomic_load(&manual_compactions) - compactions, 4);
    fixture_done(&f);
}
END_TEST

/* Each purge adds a few rows to the same two full tables, and so makes two slivers. */
START_TEST(purges_of_spots_leave_few_slivers)
{
    enum { ROOMS = 128, PURGES = 20 };
    struct fixture f;
    struct rng rng = rng_of(1);
    open_with_rooms(&f, &rng, ROOMS);
    int tables_before = count_tables(&f, LAST_LEVEL);

    for (uint64_t i = 1; i <= PURGES; i++) {
        struct store_purge purge = {0};
        for (uint32_t room = 4; room < ROOMS; room += ROOMS / 2) {
            for (uint64_t k = 0; k < 12; k++)
                put_random_message(&f, &rng, room, 100 * i + k);
            remove_as_spot(&f, room, i, &purge);
        }
        fixture_write(&f, false);
        purge_and_free(&f, &purge);
    }
    ck_assert_int_le(count_tables(&f, LAST_LEVEL), tables_before + PURGES / 2);
    fixture_done(&f);
}
END_TEST

static bool has_ended_without_waiting_for_a_snapshot(struct fixture *f, struct store_purge *purge)
{
    const char *kept = try_purge(f, purge);
    ck_assert_str_ne(kept, "snapshot");
    return strcmp(kept, "nothing") == 0;
}

/* The search of so many spots takes two steps. _i: whether the purge keeps its snapshot. */
START_TEST(a_purge_that_keeps_its_snapshot_waits_for_no_later_one)
{
    enum { SPOTS = 40000 };
    struct fixture f;
    struct planted planted;
    struct store_purge purge = {.takes_steps = true, .keeps_snapshot = _i == 1};
    const struct channel room = channel_of(2, "a");
    open_without_compactions(&f);
    plant(&f, &planted, SLOT);
    assert_ok(store_flush(f.store, &f.why));
    store_remove_messages(f.batch, SLOT, room, 1, 1);
    fixture_write(&f, false);
    for (uint64_t seq = 1; seq <= SPOTS; seq++)
        store_purge_add_spot(&purge, SLOT - 1, room, (struct range){seq, seq});
    store_purge_add_spot(&purge, SLOT, room, (struct range){1, 2});
    ck_assert_str_eq(try_purge(&f, &purge), STORE_PURGE_PAUSED);

    /* The backup keeps a later delete in the same spot, which is no concern of this purge. */
    struct store_snapshot *backup = store_snapshot_new(f.store);
    store_remove_messages(f.batch, SLOT, room, 2, 2);
    fixture_write(&f, false);
    if (purge.keeps_snapshot) {
        unit_wait_for(has_ended_without_waiting_for_a_snapshot(&f, &purge));
        ck_assert_int_eq(count_some_left(&f, &planted, MESSAGES), 0);
    } else {
        ck_assert_str_eq(try_purge(&f, &purge), "snapshot");
    }
    store_snapshot_free(f.store, backup);
    store_purge_done(&purge);
    fixture_done(&f);
}
END_TEST

/* The spots lie before, in, across the end of, and after the ranges. */
START_TEST(only_spots_within_another_range_are_left_to_it)
{
    struct fixture f;
    struct store_purge purge = {0};
    const struct channel room = channel_of(2, "a");
    const struct range spots[] = {{1, 1}, {9, 10}, {12, 12}, {20, 20}, {30, 31}, {40, 40}};
    open_without_compactions(&f);
    for (size_t i = 0; i < ARRAY_LEN(spots); i++)
        store_purge_add_spot(&purge, SLOT, room, spots[i]);
    store_purge_add_messages(&purge, SLOT, room, (struct range){10, 30});
    store_purge_add_family(&purge, SLOT, STORE_DELETE_LOG);

    unit_wait_for(strcmp(try_purge(&f, &purge), "nothing") == 0);
    ck_assert_uint_eq(purge.ranges_count, 2 + ARRAY_LEN(spots) - 2);
    store_purge_done(&purge);
    fixture_done(&f);
}
END_TEST

Suite *suite_spots(void)
{
    Suite *suite = suite_create("spots");
    TCase *tests = tcase_create("spots");
    tcase_add_loop_test(tests, a_spot_is_in_no_file, 0, REMOVALS);
    tcase_add_test(tests, a_tombstone_stays_after_its_spot_but_not_after_its_slot);
    tcase_add_test(tests, spots_in_every_table_share_their_compactions);
    tcase_add_test(tests, purges_of_spots_leave_few_slivers);
    tcase_add_loop_test(tests, a_purge_that_keeps_its_snapshot_waits_for_no_later_one, 0, 2);
    tcase_add_test(tests, only_spots_within_another_range_are_left_to_it);
    tcase_set_timeout(tests, 120);
    suite_add_tcase(suite, tests);
    return suite;
}
