/* SPDX-License-Identifier: Apache-2.0 */
/* store_purge: no file of the database has removed messages any more. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/rng.h"
#include "planted.h"
#include "store/internal.h"
#include "store/jobs.h"
#include "store/rocks.h"
#include "store/ttl.h"
#include "sys/file.h"

/* Whether RocksDB has no flush or compaction of messages to do. */
static bool is_idle(struct fixture *f)
{
    struct rocks *rocks = rocks_of(f->store->engine);
    return rocks_property_of(rocks, ROCKS_DEFAULT, "rocksdb.compaction-pending") == 0 &&
           rocks_property(rocks, "rocksdb.num-running-flushes") == 0 &&
           rocks_property(rocks, "rocksdb.num-running-compactions") == 0;
}

/* Whether a purge only waits for RocksDB to delete files, which it does in the background. */
static bool waits_for_deletion(struct fixture *f, const char *kept)
{
    if (strcmp(kept, "iterator") == 0) /* an old table that no reader uses */
        return rocks_property_sum(rocks_of(f->store->engine), "rocksdb.num-live-versions") == ROCKS_COLUMN_FAMILIES;
    return strcmp(kept, "write_ahead_log") == 0 || strcmp(kept, "manifest") == 0;
}

/* RocksDB removes old files a moment after a flush or compaction has ended, so this waits for that. */
static const char *purge(struct fixture *f, struct store_purge *purge)
{
    const char *kept;
    for (int i = 0; i < 3000; i++) {
        assert_ok(store_purge(f->store, purge, &kept, &f->why));
        if (kept == NULL || !waits_for_deletion(f, kept))
            break;
        usleep(10000);
    }
    return kept == NULL ? "nothing" : kept;
}

/* Removes `count` further ranges of `length` seqs. Returns how many range tombstones that has taken. */
static uint64_t remove_and_flush(struct fixture *f, uint32_t count, uint64_t length)
{
    static uint64_t seq = 1;
    struct store_stats stats;
    for (uint32_t i = 0; i < count; i++, seq += length + 1)
        store_remove_messages(f->batch, 1, channel_of(2, "c"), seq, seq + length - 1);
    fixture_write(f, false);
    store_stats(f->store, &stats);
    for (int i = 0; i < 2; i++) /* a flush counts the tables of the earlier ones */
        assert_ok(store_flush(f->store, &f->why));
    return stats.range_tombstones_in_memtables;
}

START_TEST(range_tombstones_have_a_budget)
{
    enum { BUDGET = 1000, SHORT = 100, LONG = 10000 };
    struct fixture f;
    fixture_prepare(&f, ON_ROCKS);
    f.options.block_cache_bytes = 1 << 20;
    assert_ok(fixture_try(&f));

    /* Above half of the budget, only long ranges get a tombstone. */
    ck_assert_uint_eq(remove_and_flush(&f, BUDGET / 2 + 1, SHORT), BUDGET / 2 + 1);
    ck_assert_uint_eq(remove_and_flush(&f, 1, LONG - 1), 0);
    ck_assert(!store_has_too_many_tombstones(f.store));
    ck_assert_uint_eq(remove_and_flush(&f, BUDGET / 2, LONG), BUDGET / 2);
    ck_assert(store_has_too_many_tombstones(f.store));

    fixture_reopen(&f);
    ck_assert(store_has_too_many_tombstones(f.store));

    struct store_purge of_slot = {0};
    store_purge_add_slot(&of_slot, 1);
    ck_assert_str_eq(purge(&f, &of_slot), "nothing");
    store_purge_done(&of_slot);
    ck_assert(!store_has_too_many_tombstones(f.store));
    ck_assert_uint_eq(remove_and_flush(&f, 1, SHORT), 1);
    fixture_done(&f);
}
END_TEST

START_TEST(purged_messages_are_in_no_file)
{
    struct fixture f;
    struct planted gone, stays;
    open_without_compactions(&f);
    plant(&f, &gone, 3);
    plant(&f, &stays, 5);
    if (_i == 1) /* in tables, with the deletes in another one */
        assert_ok(store_flush(f.store, &f.why));
    ck_assert_int_eq(count_left(&f, &gone), MESSAGES);
    remove_all(&f, 3);
    if (_i == 1)
        assert_ok(store_flush(f.store, &f.why));
    ck_assert_int_eq(count_left(&f, &gone), MESSAGES);
    struct store_purge of_slot = {0};
    store_purge_add_slot(&of_slot, 3);
    ck_assert_str_eq(purge(&f, &of_slot), "nothing");
    ck_assert_int_eq(count_left(&f, &gone), 0);
    ck_assert_int_eq(count_left(&f, &stays), MESSAGES);
    store_purge_done(&of_slot);
    fixture_done(&f);
}
END_TEST

/* A compaction can leave the rows: it may only move their table, or an automatic one may have moved them away. */
START_TEST(a_purge_searches_again_after_a_compaction)
{
    struct fixture f;
    struct planted gone;
    struct store_purge of_room = {0};
    assert_ok(rocks_test_purge(open_without_compactions(&f), &f.why)); /* so that it does not meet the skip */
    plant(&f, &gone, 3);
    assert_ok(store_flush(f.store, &f.why));
    remove_all(&f, 3);
    store_purge_add_messages(&of_room, 3, channel_of(2, "a"), (struct range){1, MESSAGES});

    skips_next_compaction = true;
    ck_assert_str_eq(purge(&f, &of_room), "nothing");

    ck_assert(!skips_next_compaction);
    ck_assert_int_eq(count_left(&f, &gone), 0);
    store_purge_done(&of_room);
    fixture_done(&f);
}
END_TEST

START_TEST(several_ranges_are_purged_from_a_common_table)
{
    struct fixture f;
    struct planted gone[3], stays;
    open_without_compactions(&f);
    for (uint32_t i = 0; i < 3; i++)
        plant(&f, &gone[i], 10 * i);
    plant(&f, &stays, 15);
    assert_ok(store_flush(f.store, &f.why));
    for (uint32_t i = 0; i < 3; i++)
        remove_all(&f, 10 * i);
    struct store_purge of_slots = {0};
    for (uint32_t i = 3; i-- > 0;)
        store_purge_add_messages(&of_slots, 10 * i, channel_of(2, "a"), (struct range){1, MESSAGES});
    ck_assert_str_eq(purge(&f, &of_slots), "nothing");
    for (uint32_t i = 0; i < 3; i++)
        ck_assert_int_eq(count_left(&f, &gone[i]), 0);
    ck_assert_int_eq(count_left(&f, &stays), MESSAGES);
    store_purge_done(&of_slots);
    fixture_done(&f);
}
END_TEST

/* RocksDB does not compact a table whose first and last keys are around the range, if it has no key within. */
START_TEST(a_table_around_the_slot_does_not_block_a_purge)
{
    struct fixture f;
    struct planted before, after;
    open_without_compactions(&f);
    plant(&f, &before, 3);
    plant(&f, &after, 5);
    assert_ok(store_flush(f.store, &f.why));
    struct store_purge of_slot = {0};
    store_purge_add_slot(&of_slot, 4);
    const char *kept = purge(&f, &of_slot);
    for (int i = 0; i < 3 && strcmp(kept, "compaction") == 0; i++)
        kept = purge(&f, &of_slot);
    ck_assert_str_eq(kept, "nothing");
    store_purge_done(&of_slot);
    fixture_done(&f);
}
END_TEST

START_TEST(a_snapshot_keeps_removed_messages)
{
    struct fixture f;
    struct planted gone;
    open_without_compactions(&f);
    plant(&f, &gone, 3);
    struct store_snapshot *snapshot = store_snapshot_new(f.store);
    remove_all(&f, 3);
    struct store_purge of_slot = {0};
    store_purge_add_slot(&of_slot, 3);
    ck_assert_str_eq(purge(&f, &of_slot), "snapshot");
    store_snapshot_free(f.store, snapshot);
    put_messages(&f, 3, channel_of(2, "b"), 1, MESSAGES);
    snapshot = store_snapshot_new(f.store); /* a newer one does not matter, nor do the rows that it keeps */
    store_remove_messages(f.batch, 3, channel_of(2, "b"), 1, 1);
    store_remove_messages(f.batch, 3, channel_of(2, "b"), 2, MESSAGES);
    fixture_write(&f, true);
    ck_assert_str_eq(purge(&f, &of_slot), "nothing");
    ck_assert_int_eq(count_left(&f, &gone), 0);
    store_snapshot_free(f.store, snapshot);
    store_purge_done(&of_slot);
    fixture_done(&f);
}
END_TEST

START_TEST(an_iterator_keeps_removed_messages)
{
    struct fixture f;
    struct planted gone;
    open_without_compactions(&f);
    plant(&f, &gone, 3);
    assert_ok(store_flush(f.store, &f.why));
    struct store_iter *iter = store_iter_slot_messages(f.store, NULL, 3);
    ck_assert(store_iter_next(iter));
    remove_all(&f, 3);
    struct store_purge of_slot = {0};
    store_purge_add_slot(&of_slot, 3);
    ck_assert_str_eq(purge(&f, &of_slot), "iterator");
    ck_assert_int_eq(count_left(&f, &gone), MESSAGES);
    assert_ok(store_iter_done(iter));
    unit_wait_for(count_left(&f, &gone) == 0); /* a background thread removes the table */
    fixture_syncs = 0;
    unit_wait_for(strcmp(purge(&f, &of_slot), "nothing") == 0);
    ck_assert_msg(fixture_syncs > 0, "the removal of the table is not durable");
    ck_assert_int_eq(count_left(&f, &gone), 0);
    store_purge_done(&of_slot);
    fixture_done(&f);
}
END_TEST

static uint64_t newest_table(struct fixture *f)
{
    const rocksdb_livefiles_t *files = rocksdb_livefiles(rocks_of(f->store->engine)->db);
    uint64_t newest = 0;
    for (int i = 0; i < rocksdb_livefiles_count(files); i++) {
        uint64_t number = rocks_table_number(rocksdb_livefiles_name(files, i));
        newest = MAX(number, newest);
    }
    rocksdb_livefiles_destroy(files);
    return newest;
}

/* RocksDB leaves the file if a lookup has read it last. No test can pause a lookup, so this one puts the file back.
 * _i is 1: as a copy that an automatic compaction has made during the purge. */
START_TEST(an_old_table_that_nothing_reads_is_removed)
{
    struct fixture f;
    struct planted gone;
    struct file_names names;
    char path[700], kept[700];
    open_without_compactions(&f);
    plant(&f, &gone, 3);
    assert_ok(store_flush(f.store, &f.why));
    snprintf(path, sizeof(path), "%s/db", f.dir);
    assert_ok(file_list(path, &names, NULL));
    for (size_t i = 0; i < names.count; i++)
        if (strstr(names.items[i], ".sst") != NULL)
            snprintf(path, sizeof(path), "%s/db/%s", f.dir, names.items[i]);
    file_names_done(&names);
    snprintf(kept, sizeof(kept), "%s/kept", f.dir);
    ck_assert_int_eq(link(path, kept), 0);
    remove_all(&f, 3);
    struct store_purge of_slot = {0};
    store_purge_add_slot(&of_slot, 3);
    ck_assert_str_eq(purge(&f, &of_slot), "nothing");
    if (_i == 1)
        snprintf(path, sizeof(path), "%s/db/%06u.sst", f.dir, (unsigned)of_slot.last_old_manifest);

    /* RocksDB looks for unused files at the end of each flush and compaction, so the table returns after the last one.
     * A deletion that it has queued can still take the table, and then the loop repeats. */
    struct rocks *rocks = rocks_of(f.store->engine);
    unit_wait_for(rocks_property(rocks, "rocksdb.num-running-flushes") == 0 && waits_for_deletion(&f, "iterator"));
    uint64_t newest = newest_table(&f);
    of_slot.unused_file_sightings = 0;
    const char *obstacle;
    do {
        ck_assert_int_eq(count_left(&f, &gone), 0);
        ck_assert_int_eq(link(kept, path), 0);
        assert_ok(store_purge(f.store, &of_slot, &obstacle, &f.why));
    } while (obstacle == NULL);
    ck_assert_uint_gt(newest_table(&f), newest); /* the purge has flushed, so that RocksDB looks again */
    unit_wait_for(strcmp(purge(&f, &of_slot), "nothing") == 0);
    ck_assert_int_eq(count_left(&f, &gone), 0);
    store_purge_done(&of_slot);
    fixture_done(&f);
}
END_TEST

/* While other slots are written to, their rows keep the write-ahead log for longer. */
START_TEST(writes_during_a_purge_do_not_keep_it_open)
{
    struct fixture f;
    struct planted gone;
    open_without_compactions(&f);
    plant(&f, &gone, 3);
    remove_all(&f, 3);
    struct store_purge of_slot = {0};
    store_purge_add_slot(&of_slot, 3);
    const char *kept = "";
    for (int i = 0; i < 10 && strcmp(kept, "nothing") != 0; i++) {
        kept = purge(&f, &of_slot);
        store_put_slot_value(f.batch, 7, STORE_SLOT_STATE, TEXT("x"));
        put_messages(&f, 7, channel_of(2, "b"), (uint64_t)i * 10 + 1, (uint64_t)i * 10 + 10);
    }
    ck_assert_str_eq(kept, "nothing");
    ck_assert_int_eq(count_left(&f, &gone), 0);
    store_purge_done(&of_slot);
    fixture_done(&f);
}
END_TEST

START_TEST(a_purge_waits_until_the_write_ahead_log_is_gone)
{
    struct fixture f;
    struct planted gone;
    char *error = NULL;
    const char *kept;
    open_without_compactions(&f);
    plant(&f, &gone, 3);
    remove_all(&f, 3);
    struct rocks *rocks = rocks_of(f.store->engine);
    rocksdb_disable_file_deletions(rocks->db, &error);
    ck_assert_ptr_null(error);

    /* Old MANIFESTs stay too, but their names sort after that of the log. */
    struct store_purge without_keys = {0};
    assert_ok(store_purge(f.store, &without_keys, &kept, &f.why));
    ck_assert_int_eq(count_left(&f, &gone), MESSAGES);
    ck_assert_pstr_eq(kept, "write_ahead_log");
    store_purge_done(&without_keys);
    fixture_done(&f);
}
END_TEST

START_TEST(a_rotated_copy_of_the_write_ahead_log_blocks_a_purge)
{
    struct fixture f;
    struct store_purge without_keys = {0};
    const char *kept;
    open_without_compactions(&f);
    char *copy = store_path_in(f.dir, "db/000004.log.1.gz");
    assert_ok(file_write_atomic(copy, TEXT("payloads"), 0600, NULL));

    for (int attempt = 0; attempt < 3; attempt++) {
        assert_ok(store_purge(f.store, &without_keys, &kept, &f.why));
        ck_assert_pstr_eq(kept, "write_ahead_log");
    }
    ck_assert(file_is_there(copy)); /* Lethe has not made this file, so it must not remove it */

    store_purge_done(&without_keys);
    free(copy);
    fixture_done(&f);
}
END_TEST

/* The keys of the delete log sort between those of other families, but are in other tables. */
START_TEST(removed_delete_records_are_in_no_file)
{
    enum { RECORDS_SLOT = 3 };
    bool removes_only_the_record = _i == 0;
    struct fixture f;
    struct planted reasons;
    open_without_compactions(&f);
    plant(&f, &reasons, RECORDS_SLOT);

    /* One planted text is also the reason of a delete. So it survives the purge of the messages. */
    struct row_delete_record record = {
        .log_index = 1, .channel = channel_of(2, "a"), .ranges = &(struct range){1, 1}, .ranges_count = 1};
    record.origin.reason = bytes_of(reasons.payloads[0], PAYLOAD_BYTES);
    store_put_delete_record(f.batch, RECORDS_SLOT, &record);
    remove_all(&f, RECORDS_SLOT);
    struct store_purge of_slot = {0};
    store_purge_add_slot(&of_slot, RECORDS_SLOT);
    ck_assert_str_eq(purge(&f, &of_slot), "nothing");
    ck_assert_int_eq(count_left(&f, &reasons), 1);
    store_purge_done(&of_slot);

    if (removes_only_the_record)
        store_remove_delete_record(f.batch, RECORDS_SLOT, &record);
    else
        store_remove_slot_state(f.batch, RECORDS_SLOT);
    fixture_write(&f, /* sync */ false);

    store_purge_add_slot(&of_slot, RECORDS_SLOT);
    ck_assert_str_eq(purge(&f, &of_slot), "nothing");
    ck_assert_int_eq(count_left(&f, &reasons), 0);
    store_purge_done(&of_slot);
    fixture_done(&f);
}
END_TEST

/* The keys of a table are also in the MANIFEST. */
START_TEST(names_in_keys_are_in_no_file)
{
    struct fixture f;
    struct planted names;
    struct rng rng = rng_of(1);
    open_without_compactions(&f);
    for (int m = 0; m < MESSAGES; m++)
        for (int i = 0; i < PAYLOAD_BYTES; i++)
            names.payloads[m][i] = (uint8_t)rng_next(&rng);
    struct bytes name = bytes_of(names.payloads[0], PAYLOAD_BYTES);
    store_put_user_channel(f.batch, 3, name, channel_of(2, "a"),
                           &(struct row_user_channel){.log_index = 1, .first_seq = 1});
    fixture_write(&f, true);
    assert_ok(store_flush(f.store, &f.why));
    store_remove_user_channel(f.batch, 3, name, channel_of(2, "a"));
    fixture_write(&f, true);
    ck_assert_int_eq(count_left(&f, &names), 1);
    struct store_purge of_slot = {0};
    store_purge_add_family(&of_slot, 3, STORE_USERS);
    ck_assert_str_eq(purge(&f, &of_slot), "nothing");
    ck_assert_int_eq(count_left(&f, &names), 0);
    store_purge_done(&of_slot);
    fixture_done(&f);
}
END_TEST

/* A lifted hold, or the progress of an install, can have the name of a channel of any slot. */
START_TEST(a_purge_of_a_slot_removes_its_former_values)
{
    struct fixture f;
    struct planted names;
    struct rng rng = rng_of(1);
    open_without_compactions(&f);
    for (int m = 0; m < MESSAGES; m++)
        for (int i = 0; i < PAYLOAD_BYTES; i++)
            names.payloads[m][i] = (uint8_t)rng_next(&rng);

    store_put_slot_value(f.batch, 3, STORE_SLOT_SINK, bytes_of(names.payloads[0], PAYLOAD_BYTES));
    store_put_slot_value(f.batch, 5, STORE_SLOT_RULES, bytes_of(names.payloads[1], PAYLOAD_BYTES));
    fixture_write(&f, true);
    assert_ok(store_flush(f.store, &f.why));
    store_put_slot_value(f.batch, 3, STORE_SLOT_SINK, BYTES_NONE);
    store_put_slot_value(f.batch, 5, STORE_SLOT_RULES, bytes_of_string("later"));
    fixture_write(&f, true);
    ck_assert_int_eq(count_left(&f, &names), 2);

    struct store_purge of_slot = {0};
    store_purge_add_slot(&of_slot, 3);
    ck_assert_str_eq(purge(&f, &of_slot), "nothing");
    ck_assert_int_eq(count_left(&f, &names), 0);
    store_purge_done(&of_slot);
    fixture_done(&f);
}
END_TEST

/* The slot has 150 MiB, which is more than one step takes. */
START_TEST(another_purge_can_run_in_the_pause_of_a_purge)
{
    enum { CHANNELS = 50, URGENT_SLOT = 3 };
    static uint8_t filler[3 << 20];
    struct fixture f;
    struct planted gone, urgent;
    struct rng rng = rng_of(1);
    open_without_compactions(&f);
    plant(&f, &urgent, URGENT_SLOT);
    memset(&gone, 0, sizeof(gone));

    for (uint32_t i = 0; i < CHANNELS; i++) {
        uint8_t *secret = gone.payloads[i * (MESSAGES / CHANNELS)];
        for (size_t at = 0; at < sizeof(filler); at++)
            filler[at] = (uint8_t)rng_next(&rng);
        memcpy(secret, filler, PAYLOAD_BYTES);
        const struct row_message deleted = {.body.payload = bytes_of(secret, PAYLOAD_BYTES)};
        const struct row_message stays = {.body.payload =
                                              bytes_of(filler + PAYLOAD_BYTES, sizeof(filler) - PAYLOAD_BYTES)};
        store_put_message(f.batch, 0, channel_of((uint8_t)i, "a"), 1, &deleted);
        store_put_message(f.batch, 0, channel_of((uint8_t)i, "b"), 1, &stays);
        fixture_write(&f, false);
    }
    assert_ok(store_compact(f.store, STORE_MESSAGES, &(bool){false}, &f.why));

    struct store_purge routine = {.takes_steps = true}, other = {0};
    for (uint32_t i = 0; i < CHANNELS; i++) {
        store_remove_messages(f.batch, 0, channel_of((uint8_t)i, "a"), 1, 1);
        fixture_write(&f, false);
    }
    store_purge_add_family(&routine, 0, STORE_MESSAGES);
    atomic_store(&rocks_of(f.store->engine)->bytes_since_purge, 0); /* or one compaction would merge all tables */
    ck_assert_str_eq(purge(&f, &routine), STORE_PURGE_PAUSED);

    remove_all(&f, URGENT_SLOT);
    store_purge_add_family(&other, URGENT_SLOT, STORE_MESSAGES);
    unit_wait_for(strcmp(purge(&f, &other), "nothing") == 0);
    ck_assert_int_eq(count_some_left(&f, &urgent, 100), 0);

    unit_wait_for(strcmp(purge(&f, &routine), "nothing") == 0);
    ck_assert_int_eq(count_some_left(&f, &gone, MESSAGES / CHANNELS), 0);
    store_purge_done(&routine);
    store_purge_done(&other);
    fixture_done(&f);
}
END_TEST

/* Returns the size of the tables with a number above `newest`. */
static uint64_t bytes_of_tables_after(struct fixture *f, uint64_t newest)
{
    const rocksdb_livefiles_t *files = rocksdb_livefiles(rocks_of(f->store->engine)->db);
    uint64_t bytes = 0;
    for (int i = 0; i < rocksdb_livefiles_count(files); i++)
        bytes += rocks_table_number(rocksdb_livefiles_name(files, i)) > newest ? rocksdb_livefiles_size(files, i) : 0;
    rocksdb_livefiles_destroy(files);
    return bytes;
}

/* The row of a job has the name of its user only while the job runs. _i: where that version is when the job ends. */
enum { NAME_IN_MEMORY, NAME_IN_TABLE, NAME_UNDER_TOMBSTONE, NAME_PLACES };

START_TEST(a_replaced_row_is_compacted_only_if_a_table_has_it)
{
    struct fixture f;
    struct planted names;
    struct rng rng = rng_of(1);
    struct store_purge of_job = {0};
    open_without_compactions(&f);
    for (int m = 0; m < MESSAGES; m++)
        for (int i = 0; i < PAYLOAD_BYTES; i++)
            names.payloads[m][i] = (uint8_t)rng_between(&rng, 'a', 'z');
    const struct row_delete_job running = {.log_index = 5,
                                           .changed_index = 5,
                                           .job = TEXT("job"),
                                           .selection.from_uid = bytes_of(names.payloads[0], PAYLOAD_BYTES)};
    const struct row_delete_job ended = {
        .log_index = 5, .changed_index = 6, .ended_index = 6, .state = DELETE_JOB_DONE, .job = TEXT("job")};
    if (_i != NAME_IN_MEMORY)
        store_put_delete_job(f.batch, 3, NULL, &running);
    store_put_user_channel(f.batch, 4, TEXT("ann"), channel_of(2, "a"),
                           &(struct row_user_channel){.log_index = 1, .first_seq = 1});
    write_noise(&f, &rng, 1000);
    bool is_cut_short;
    assert_ok(store_compact(f.store, STORE_MESSAGES, &is_cut_short, &f.why));
    ck_assert_int_eq(count_left(&f, &names), _i != NAME_IN_MEMORY);

    store_put_delete_job(f.batch, 3, NULL, &running);
    store_put_delete_job(f.batch, 3, &running, &ended);
    assert_ok(store_write(f.store, f.batch, false, &f.why));
    assert_ok(store_purge_add_jobs(f.store, &of_job, 3, 0));
    if (_i == NAME_UNDER_TOMBSTONE) {
        store_remove_delete_job(f.batch, 3, &ended);
        assert_ok(store_write(f.store, f.batch, false, &f.why));
        assert_ok(store_flush(f.store, &f.why));
    }
    uint64_t newest = newest_table(&f);
    ck_assert_str_eq(purge(&f, &of_job), "nothing");
    ck_assert_int_eq(count_left(&f, &names), 0);
    ck_assert_int_eq(bytes_of_tables_after(&f, newest) < 100000, _i == NAME_IN_MEMORY);
    store_purge_done(&of_job);
    fixture_done(&f);
}
END_TEST

START_TEST(a_purge_rewrites_only_the_tables_with_garbage)
{
    enum { STORE_KIB = 12 << 10 };
    struct fixture f;
    struct planted gone;
    struct rng rng = rng_of(1);
    struct store_purge of_slots = {0};
    open_without_compactions(&f);
    plant(&f, &gone, 3);
    write_noise(&f, &rng, STORE_KIB);
    bool is_cut_short;
    assert_ok(store_compact(f.store, STORE_MESSAGES, &is_cut_short, &f.why));
    uint64_t newest = newest_table(&f);
    remove_all(&f, 3);
    for (uint32_t slot = 0; slot < 16; slot++)
        store_purge_add_family(&of_slots, slot, STORE_MESSAGES);
    ck_assert_str_eq(purge(&f, &of_slots), "nothing");
    ck_assert_int_eq(count_some_left(&f, &gone, 100), 0);
    ck_assert_uint_lt(bytes_of_tables_after(&f, newest) >> 10, STORE_KIB * 3 / 4);
    store_purge_done(&of_slots);
    fixture_done(&f);
}
END_TEST

/* _i: the file is cut short, or a bit is wrong in its footer or in the name of the block with the range tombstones. */
enum { CUT_SHORT, BIT_IN_FOOTER, BIT_IN_NAME, DAMAGES };

START_TEST(a_table_with_unreadable_range_tombstones_is_not_taken_for_clean)
{
    struct fixture f;
    struct buf table = BUF_INIT;
    struct store_purge of_room = {0};
    char path[700];
    const char *kept;
    open_without_compactions(&f);
    store_remove_messages(f.batch, 3, channel_of(2, "a"), 1, MESSAGES);
    fixture_write(&f, true);
    assert_ok(store_flush(f.store, &f.why));
    snprintf(path, sizeof(path), "%s/db/%06u.sst", f.dir, (unsigned)newest_table(&f));
    assert_ok(file_read(path, 1 << 20, &table, NULL));
    uint8_t *name = memmem(table.data, table.len, "range_del", strlen("range_del"));
    ck_assert_ptr_nonnull(name);
    if (_i == CUT_SHORT)
        table.len--;
    else
        *(_i == BIT_IN_NAME ? name : &table.data[table.len - 1]) ^= 1;
    assert_ok(file_write_atomic(path, buf_bytes(&table), 0600, NULL));
    store_purge_add_messages(&of_room, 3, channel_of(2, "a"), (struct range){1, MESSAGES});
    assert_err(store_purge(f.store, &of_room, &kept, &f.why), ERR_CORRUPT);
    ck_assert(store_has_damage(f.store));
    buf_done(&table);
    store_purge_done(&of_room);
    fixture_done(&f);
}
END_TEST

/* With the sizes for writes, this store would have one level below level 0, and each purge would rewrite all of it. */
/* sizing.md has these numbers. */
START_TEST(tables_for_purges_grow_with_the_store)
{
    const uint64_t gb = 1000 * 1000 * 1000;
    ck_assert_uint_eq(rocks_levels_table_bytes(0, ROCKS_TABLES_MAX), 1 << 20);
    ck_assert_uint_eq(rocks_levels_table_bytes(9 * gb, ROCKS_TABLES_MAX), 4 << 20);
    ck_assert_uint_eq(rocks_levels_table_bytes(100 * gb, ROCKS_TABLES_MAX), 8 << 20);
    ck_assert_uint_eq(rocks_levels_table_bytes(1000 * gb, ROCKS_TABLES_MAX), 64 << 20);
    for (uint64_t bytes = gb; bytes < 100000 * gb; bytes += bytes / 4)
        ck_assert_uint_le(2 * bytes / rocks_levels_table_bytes(bytes, ROCKS_TABLES_MAX), ROCKS_TABLES_MAX);
}
END_TEST

START_TEST(purges_beside_few_writes_rewrite_little)
{
    enum { PURGES = 5, STORE_KIB = 48 << 10 };
    struct fixture f;
    struct planted gone[PURGES];
    struct rng rng = rng_of(1);
    struct rocks *rocks = open_without_compactions(&f);
    for (uint32_t i = 0; i < PURGES; i++)
        plant(&f, &gone[i], 3 * i);
    write_noise(&f, &rng, STORE_KIB);
    for (uint32_t i = 0; i < PURGES; i++) {
        struct store_purge of_room = {0};
        uint64_t newest = newest_table(&f);
        write_noise(&f, &rng, 200);
        remove_all(&f, 3 * i);
        store_purge_add_messages(&of_room, 3 * i, channel_of(2, "a"), (struct range){1, MESSAGES});
        unit_wait_for(strcmp(purge(&f, &of_room), "nothing") == 0);
        ck_assert_int_eq(count_some_left(&f, &gone[i], 100), 0);
        if (i > 0)
            ck_assert_uint_lt(bytes_of_tables_after(&f, newest) >> 10, STORE_KIB / 3);
        store_purge_done(&of_room);
    }
    write_noise(&f, &rng, 33 << 10);
    assert_ok(store_flush(f.store, &f.why));
    ck_assert_uint_eq(rocks->levels.base_bytes, rocks->options.levels_for_writes.base_bytes);
    fixture_done(&f);
}
END_TEST

/* Moves the new rows into one table of the level below level 0. The size limit of that level decides which one it is. */
static void flush_to_level(struct fixture *f, int level, const char *limit_bytes)
{
    set_option(f, "max_bytes_for_level_base", limit_bytes);
    set_option(f, "target_file_size_base", "100000000");
    set_option(f, "max_compaction_bytes", "100000000");
    set_option(f, "level0_file_num_compaction_trigger", "1");
    assert_ok(store_flush(f->store, &f->why));
    set_option(f, "disable_auto_compactions", "false");
    unit_wait_for(count_tables(f, 0) == 0 && is_idle(f));
    set_option(f, "disable_auto_compactions", "true");
    set_option(f, "level0_file_num_compaction_trigger", "8");
    ck_assert_int_eq(count_tables(f, level), 1);
}

/* The purge makes the levels small. So RocksDB moves the messages to the last level, just as their deletes come down. */
START_TEST(an_automatic_compaction_does_not_carry_rows_away_from_a_purge)
{
    struct fixture f;
    struct planted gone;
    struct rng rng = rng_of(1);
    struct store_purge of_room = {0};
    open_without_compactions(&f);
    write_noise(&f, &rng, 12 << 10);
    flush_to_level(&f, 6, "8000000");
    plant(&f, &gone, 3);
    write_noise(&f, &rng, 3 << 10);
    flush_to_level(&f, 5, "8000000");
    set_option(&f, "disable_auto_compactions", "false");
    remove_all(&f, 3);
    store_purge_add_messages(&of_room, 3, channel_of(2, "a"), (struct range){1, MESSAGES});
    set_option(&f, "target_file_size_base", "1048576");
    atomic_store(&rocks_of(f.store->engine)->bytes_since_purge, 0);
    unit_wait_for(strcmp(purge(&f, &of_room), "nothing") == 0);
    ck_assert_int_eq(count_some_left(&f, &gone, 100), 0);
    store_purge_done(&of_room);
    fixture_done(&f);
}
END_TEST

/* A tombstone has the key of its row. RocksDB keeps it while a table of a lower level has keys on both sides of it.
 * _i is 1: the nearest key of the last level is the end of a range delete, which is not a part of its table. */
START_TEST(the_key_of_a_removed_row_does_not_stay_in_an_upper_level)
{
    struct fixture f;
    struct planted name;
    struct rng rng = rng_of(1);
    struct store_purge of_names = {0};
    const struct row_user_channel row = {.log_index = 1, .first_seq = 1};
    open_without_compactions(&f);
    for (int i = 0; i < PAYLOAD_BYTES; i++)
        name.payloads[0][i] = (uint8_t)rng_next(&rng);
    write_noise(&f, &rng, 2000);
    struct store_snapshot *snapshot = store_snapshot_new(f.store); /* keeps the range delete */
    if (_i == 1)
        store_remove_messages(f.batch, 15, channel_of(3, "z"), 1, MESSAGES);
    fixture_write(&f, true);
    flush_to_level(&f, 6, "1000000");
    store_snapshot_free(f.store, snapshot);
    store_put_user_channel(f.batch, 4, TEXT("bob"), channel_of(2, "a"), &row);
    write_noise(&f, &rng, 10);
    flush_to_level(&f, 5, "1000000");
    store_put_user_channel(f.batch, 3, bytes_of(name.payloads[0], PAYLOAD_BYTES), channel_of(2, "a"), &row);
    fixture_write(&f, true);
    flush_to_level(&f, 4, "100000");
    ck_assert_int_eq(count_some_left(&f, &name, MESSAGES), 1);

    store_remove_user_channel(f.batch, 3, bytes_of(name.payloads[0], PAYLOAD_BYTES), channel_of(2, "a"));
    fixture_write(&f, true);
    store_purge_add_names(&of_names, 3);
    unit_wait_for(strcmp(purge(&f, &of_names), "nothing") == 0);
    ck_assert_int_eq(count_some_left(&f, &name, MESSAGES), 0);
    store_purge_done(&of_names);
    fixture_done(&f);
}
END_TEST

static bool is_in_a_file(const struct fixture *f, struct bytes name)
{
    char path[700];
    struct file_names names;
    bool ret = false;
    snprintf(path, sizeof(path), "%s/db", f->dir);
    assert_ok(file_list(path, &names, NULL));
    for (size_t i = 0; i < names.count; i++) {
        struct buf file = BUF_INIT;
        snprintf(path, sizeof(path), "%s/db/%s", f->dir, names.items[i]);
        if (file_read(path, 1 << 27, &file, NULL) == OK && file.len > 0)
            ret |= memmem(file.data, file.len, name.data, name.len) != NULL;
        buf_done(&file);
    }
    file_names_done(&names);
    return ret;
}

/* A flush drops a row that was removed in the same memtable, and writes only its tombstone. */
START_TEST(a_tombstone_without_its_row_is_purged)
{
    struct fixture f;
    struct rng rng = rng_of(1);
    struct store_purge of_names = {0};
    const struct bytes name = TEXT("Zq7#xW2!pK");
    open_without_compactions(&f);
    write_noise(&f, &rng, 2000);
    store_put_user_channel(f.batch, 4, TEXT("bob"), channel_of(2, "a"),
                           &(struct row_user_channel){.log_index = 1, .first_seq = 1});
    fixture_write(&f, true);
    flush_to_level(&f, 6, "256000000");
    store_put_user_channel(f.batch, 3, name, channel_of(2, "a"),
                           &(struct row_user_channel){.log_index = 1, .first_seq = 1});
    store_remove_user_channel(f.batch, 3, name, channel_of(2, "a"));
    write_noise(&f, &rng, 1);
    store_purge_add_names(&of_names, 3);
    unit_wait_for(strcmp(purge(&f, &of_names), "nothing") == 0);
    ck_assert(!is_in_a_file(&f, name));
    store_purge_done(&of_names);
    fixture_done(&f);
}
END_TEST

/* A compaction keeps the rows of the snapshots that existed when it began. Its tables are newer than the purge. */
START_TEST(a_running_compaction_does_not_keep_rows_for_a_released_snapshot)
{
    struct fixture f;
    struct planted gone;
    struct rng rng = rng_of(1);
    struct store_purge of_room = {0};
    struct rocks *rocks = open_without_compactions(&f);
    plant(&f, &gone, 15);
    write_noise(&f, &rng, 2);
    flush_to_level(&f, 6, "256000000");
    set_option(&f, "disable_auto_compactions", "false");
    set_option(&f, "target_file_size_base", "1000000");
    write_noise(&f, &rng, 24 << 10);
    struct store_snapshot *snapshot = store_snapshot_new(f.store);
    store_remove_messages(f.batch, 15, channel_of(2, "a"), 1, 1);
    fixture_write(&f, true);
    assert_ok(store_flush(f.store, &f.why));
    store_purge_add_messages(&of_room, 15, channel_of(2, "a"), (struct range){1, 1});
    ck_assert_str_eq(purge(&f, &of_room), "snapshot");

    set_option(&f, "level0_file_num_compaction_trigger", "1");
    while (rocks_property(rocks, "rocksdb.num-running-compactions") == 0 && count_tables(&f, 0) > 0)
        usleep(100);
    usleep(2000); /* until it has read the list of snapshots */
    store_snapshot_free(f.store, snapshot);
    unit_wait_for(strcmp(purge(&f, &of_room), "nothing") == 0);
    ck_assert_int_eq(count_some_left(&f, &gone, MESSAGES), 0);
    store_purge_done(&of_room);
    fixture_done(&f);
}
END_TEST

/* RocksDB moves a table that overlaps none of the last level without rewriting it, so its range deletes stay. */
START_TEST(the_key_of_a_range_delete_is_not_moved_to_the_last_level)
{
    struct fixture f;
    struct planted name;
    struct rng rng = rng_of(1);
    struct store_purge of_room = {0};
    uint64_t payload[128];
    char text[64];
    struct row_message row = message_of(1, text);
    row.body.payload = bytes_of(payload, sizeof(payload));
    open_without_compactions(&f);
    for (int i = 0; i < PAYLOAD_BYTES; i++)
        name.payloads[0][i] = (uint8_t)(rng_next(&rng) | 1);
    const struct channel room = {4, bytes_of(name.payloads[0], PAYLOAD_BYTES)};
    write_noise(&f, &rng, 12 << 10);
    flush_to_level(&f, 6, "256000000");
    for (uint64_t seq = 1; seq <= 1500; seq++) { /* a whole table between the last level's keys and the room */
        for (size_t k = 0; k < ARRAY_LEN(payload); k++)
            payload[k] = rng_next(&rng);
        store_put_message(f.batch, 15, channel_of(3, "a"), seq, &row);
    }
    store_put_message(f.batch, 15, room, 1, &row);
    store_remove_messages(f.batch, 15, room, 1, MESSAGES);
    write_noise(&f, &rng, 10);
    store_purge_add_messages(&of_room, 15, room, (struct range){1, MESSAGES});
    set_option(&f, "target_file_size_base", "1048576");
    atomic_store(&rocks_of(f.store->engine)->bytes_since_purge, 0);
    unit_wait_for(strcmp(purge(&f, &of_room), "nothing") == 0);
    ck_assert_int_eq(count_some_left(&f, &name, MESSAGES), 0);
    store_purge_done(&of_room);
    fixture_done(&f);
}
END_TEST

/* RocksDB cuts a range delete where a table ends, and where another range delete begins. The pieces then have that key as
 * a bound. _i: the range delete that follows the start of the purge. The removal of a slot needs a new purge. */
enum { REMOVES_GENERATION, REMOVES_SLOT, LATER_REMOVALS };

START_TEST(a_later_range_delete_does_not_keep_a_removed_key)
{
    struct fixture f;
    struct planted name;
    struct rng rng = rng_of(1);
    struct store_purge of_slot = {0};
    bool is_cut_short;
    open_without_compactions(&f);
    set_option(&f, "target_file_size_base", "16000");
    for (int i = 0; i < PAYLOAD_BYTES; i++)
        name.payloads[0][i] = (uint8_t)(rng_next(&rng) | 1);
    const struct channel room = {2, bytes_of(name.payloads[0], PAYLOAD_BYTES)};
    struct hash128 ids[2000];
    for (size_t i = 0; i < ARRAY_LEN(ids); i++) {
        ids[i] = (struct hash128){.low = rng_next(&rng), .high = rng_next(&rng)};
        store_put_dedup(f.batch, 3, 1, room, ids[i], &(struct row_dedup){.seq = i + 1, .log_index = 1});
    }
    fixture_write(&f, true);
    struct store_snapshot *backup = store_snapshot_new(f.store);
    for (size_t i = 0; i < ARRAY_LEN(ids); i++)
        store_remove_dedup(f.batch, 3, 1, room, ids[i]);
    store_remove_messages(f.batch, 3, room, 1, MESSAGES);
    fixture_write(&f, true);
    store_purge_add_slot(&of_slot, 3);
    ck_assert_str_eq(purge(&f, &of_slot), "snapshot");

    if (_i == REMOVES_GENERATION)
        store_remove_dedup_generation(f.batch, 3, 1);
    else
        store_remove_slot_state(f.batch, 3);
    fixture_write(&f, true);
    for (int i = 0; _i == REMOVES_GENERATION && i < 2; i++) /* the first one can move the table as it is */
        assert_ok(store_compact(f.store, STORE_DEDUP, &is_cut_short, &f.why));
    store_snapshot_free(f.store, backup);
    if (_i == REMOVES_SLOT) {
        store_purge_done(&of_slot);
        store_purge_add_slot(&of_slot, 3);
    }
    unit_wait_for(strcmp(purge(&f, &of_slot), "nothing") == 0);
    ck_assert_int_eq(count_some_left(&f, &name, MESSAGES), 0);
    store_purge_done(&of_slot);
    fixture_done(&f);
}
END_TEST

/* A delta removes the whole index of users with a range delete. */
START_TEST(a_later_range_delete_does_not_keep_a_removed_user)
{
    enum { ROWS = 3000 };
    struct fixture f;
    struct store_purge of_names = {0};
    const struct bytes name = TEXT("Zq7#xW2!pK");
    char id[8];
    bool is_cut_short;
    open_without_compactions(&f);
    set_option(&f, "target_file_size_base", "16000");
    for (unsigned i = 1; i <= ROWS; i++) {
        snprintf(id, sizeof(id), "%04u", i);
        store_put_user_channel(f.batch, 3, name, channel_of(2, id),
                               &(struct row_user_channel){.log_index = i, .first_seq = i});
    }
    fixture_write(&f, true);
    struct store_snapshot *backup = store_snapshot_new(f.store);
    for (unsigned i = 1; i <= ROWS; i++) {
        snprintf(id, sizeof(id), "%04u", i);
        store_remove_user_channel(f.batch, 3, name, channel_of(2, id));
    }
    fixture_write(&f, true);
    store_purge_add_names(&of_names, 3);
    ck_assert_str_eq(purge(&f, &of_names), "snapshot");

    store_remove_user_channels(f.batch, 3);
    fixture_write(&f, true);
    for (int i = 0; i < 2; i++)
        assert_ok(store_compact(f.store, STORE_USERS, &is_cut_short, &f.why));
    store_snapshot_free(f.store, backup);
    unit_wait_for(strcmp(purge(&f, &of_names), "nothing") == 0);
    ck_assert(!is_in_a_file(&f, name));
    store_purge_done(&of_names);
    fixture_done(&f);
}
END_TEST

/* A channel is used and forgotten again and again. Each time, a reader delays the purge. */
START_TEST(later_removals_of_ttls_do_not_prolong_a_purge)
{
    struct fixture f;
    struct store_purge of_slot = {0};
    const struct channel room = channel_of(2, "a");
    const char *kept = "";
    char text[64];
    bool is_cut_short;
    struct row_message row = message_of(1, text);
    row.body.expire_s = 60;
    open_without_compactions(&f);
    store_purge_add_slot(&of_slot, 3);
    for (int round = 0; round < 10 && strcmp(kept, "nothing") != 0; round++) {
        struct store_snapshot *reader = store_snapshot_new(f.store);
        for (uint64_t seq = 1; seq <= 3000; seq++)
            store_put_ttl(f.batch, 3, room, seq, &row);
        fixture_write(&f, true);
        kept = purge(&f, &of_slot);
        store_remove_ttls(f.batch, 3, room);
        fixture_write(&f, true);
        set_option(&f, "target_file_size_base", "16000");
        for (int i = 0; i < 2; i++)
            assert_ok(store_compact(f.store, STORE_DELETE_LOG, &is_cut_short, &f.why));
        store_snapshot_free(f.store, reader);
        kept = purge(&f, &of_slot);
    }
    ck_assert_str_eq(kept, "nothing");
    store_purge_done(&of_slot);
    fixture_done(&f);
}
END_TEST

/* After 8 versions of a key, RocksDB's iterator seeks instead of stepping. Snapshots keep all later versions. */
START_TEST(later_writes_to_the_same_keys_neither_hide_garbage_nor_block_a_purge)
{
    struct fixture f;
    struct planted gone;
    struct store_purge of_room = {0};
    struct store_snapshot *later[20];
    const struct channel room = channel_of(2, "a");
    open_without_compactions(&f);
    plant(&f, &gone, 3);
    assert_ok(store_flush(f.store, &f.why));
    struct store_snapshot *older = store_snapshot_new(f.store);
    put_messages(&f, 3, room, 1, MESSAGES);
    store_purge_add_slot(&of_room, 3);
    ck_assert_str_eq(purge(&f, &of_room), "snapshot");
    for (size_t i = 0; i < ARRAY_LEN(later); i++) {
        put_messages(&f, 3, room, 1, MESSAGES + i);
        later[i] = store_snapshot_new(f.store);
        store_remove_messages(f.batch, 3, room, i + 1, i + 1);
        store_remove_messages(f.batch, 3, room, i + 2, MESSAGES - i);
    }
    fixture_write(&f, true);
    store_snapshot_free(f.store, older);
    unit_wait_for(strcmp(purge(&f, &of_room), "nothing") == 0);
    ck_assert_int_eq(count_left(&f, &gone), 0);
    for (size_t i = 0; i < ARRAY_LEN(later); i++)
        store_snapshot_free(f.store, later[i]);
    store_purge_done(&of_room);
    fixture_done(&f);
}
END_TEST

Suite *suite_purge(void)
{
    Suite *suite = suite_create("purge");
    TCase *tests = tcase_create("purge");
    tcase_add_loop_test(tests, purged_messages_are_in_no_file, 0, 2);
    tcase_add_test(tests, range_tombstones_have_a_budget);
    tcase_add_loop_test(tests, removed_delete_records_are_in_no_file, 0, 2);
    tcase_add_test(tests, a_purge_searches_again_after_a_compaction);
    tcase_add_test(tests, several_ranges_are_purged_from_a_common_table);
    tcase_add_test(tests, a_table_around_the_slot_does_not_block_a_purge);
    tcase_add_test(tests, a_snapshot_keeps_removed_messages);
    tcase_add_test(tests, an_iterator_keeps_removed_messages);
    tcase_add_loop_test(tests, an_old_table_that_nothing_reads_is_removed, 0, 2);
    tcase_add_test(tests, writes_during_a_purge_do_not_keep_it_open);
    tcase_add_test(tests, a_purge_waits_until_the_write_ahead_log_is_gone);
    tcase_add_test(tests, a_rotated_copy_of_the_write_ahead_log_blocks_a_purge);
    tcase_add_test(tests, names_in_keys_are_in_no_file);
    tcase_add_test(tests, a_purge_of_a_slot_removes_its_former_values);
    tcase_add_test(tests, another_purge_can_run_in_the_pause_of_a_purge);
    tcase_add_loop_test(tests, a_replaced_row_is_compacted_only_if_a_table_has_it, 0, NAME_PLACES);
    tcase_add_test(tests, a_purge_rewrites_only_the_tables_with_garbage);
    tcase_add_loop_test(tests, a_table_with_unreadable_range_tombstones_is_not_taken_for_clean, 0, DAMAGES);
    tcase_add_test(tests, tables_for_purges_grow_with_the_store);
    tcase_add_test(tests, purges_beside_few_writes_rewrite_little);
    tcase_add_test(tests, an_automatic_compaction_does_not_carry_rows_away_from_a_purge);
    tcase_add_loop_test(tests, the_key_of_a_removed_row_does_not_stay_in_an_upper_level, 0, 2);
    tcase_add_test(tests, a_tombstone_without_its_row_is_purged);
    tcase_add_test(tests, the_key_of_a_range_delete_is_not_moved_to_the_last_level);
    tcase_add_test(tests, a_running_compaction_does_not_keep_rows_for_a_released_snapshot);
    tcase_add_loop_test(tests, a_later_range_delete_does_not_keep_a_removed_key, 0, LATER_REMOVALS);
    tcase_add_test(tests, a_later_range_delete_does_not_keep_a_removed_user);
    tcase_add_test(tests, later_removals_of_ttls_do_not_prolong_a_purge);
    tcase_add_test(tests, later_writes_to_the_same_keys_neither_hide_garbage_nor_block_a_purge);
    tcase_set_timeout(tests, 120);
    suite_add_tcase(suite, tests);
    return suite;
}
