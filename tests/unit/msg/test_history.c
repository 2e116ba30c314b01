/* SPDX-License-Identifier: Apache-2.0 */
/* Random histories, compared with the model, in memory and on RocksDB; the same commands in
 * different batches; crashes at random points. A failed run prints its seed. */
#include "model.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "msg/install.h"
#include "msg/query/view.h"
#include "unit.h"

Suite *suite_history(void);

/* Counts the cases that a history reached, to notice when the generator no longer reaches some. */
struct coverage {
    uint32_t stored, duplicates, deleted_duplicates, reused, mismatches, failed_batches;
    uint32_t deletes, repeated, refused, empty, generations_dropped, records_collected;
    uint32_t blocked, jobs_done;
};

struct run {
    struct coverage coverage;
    struct rig rig;
    struct model model;
    struct history history;
};

static void run_open(struct run *run, uint64_t seed, bool rocks)
{
    *run = (struct run){0};
    run->rig.cache_channels = 3; /* a small cache, so that channels are often dropped and read
                                  * again */
    if (rocks)
        rig_open_rocks(&run->rig);
    else
        rig_open_memory(&run->rig);
    model_init(&run->model);
    run->history = (struct history){.rng = rng_of(seed), .time_ms = 100000};
    arena_init(&run->history.arena);
}

static void run_close(struct run *run)
{
    rig_close(&run->rig);
    model_done(&run->model);
    arena_done(&run->history.arena);
}

static void count(struct coverage *coverage, const struct msg_result *result)
{
    for (uint32_t i = 0; i < result->appends_count; i++) {
        const struct msg_append_result *append = &result->appends[i];
        coverage->stored += append->err == OK && !append->duplicate;
        coverage->duplicates += append->duplicate;
        coverage->deleted_duplicates += append->deleted;
        coverage->reused += append->err == ERR_CLIENT_MSG_NO_REUSED;
        coverage->mismatches += append->err == ERR_SEQ_MISMATCH;
        coverage->failed_batches += append->err == ERR_BATCH_FAILED;
        coverage->blocked += append->err == ERR_USER_BLOCKED;
    }
    if (result->kind == COMMAND_DELETE) {
        const struct msg_delete_result *deleted = &result->deleted;
        coverage->deletes += deleted->logged;
        coverage->repeated += deleted->already_deleted > 0;
        coverage->refused += deleted->err == ERR_END_BEYOND_LAST;
        coverage->empty += deleted->err == OK && !deleted->logged;
    }
    coverage->generations_dropped += result->kind == COMMAND_DEDUP_GENERATION && result->removed > 0;
    coverage->records_collected += result->kind == COMMAND_RAISE_FLOOR && result->removed > 0;
}

static void assert_covered(const struct coverage *coverage)
{
    ck_assert_uint_gt(coverage->stored, 500);
    ck_assert_uint_gt(coverage->duplicates, 200);
    ck_assert_uint_gt(coverage->deleted_duplicates, 100);
    ck_assert_uint_gt(coverage->reused, 10);
    ck_assert_uint_gt(coverage->mismatches, 20);
    ck_assert_uint_gt(coverage->failed_batches, 10);
    ck_assert_uint_gt(coverage->deletes, 400);
    ck_assert_uint_gt(coverage->repeated, 100);
    ck_assert_uint_gt(coverage->refused, 50);
    ck_assert_uint_gt(coverage->empty, 3);
    ck_assert_uint_gt(coverage->generations_dropped, 5);
    ck_assert_uint_gt(coverage->records_collected, 5);
    ck_assert_uint_gt(coverage->blocked, 20);
    ck_assert_uint_gt(coverage->jobs_done, 10);
}

/* Applies a random command, and sometimes writes the open batch. */
static void apply_next(struct run *run)
{
    uint32_t slot;
    struct command command = history_next(&run->history, &run->model, &slot);
    run->rig.time_ms = command.time_ms;
    struct msg_result *result = rig_apply(&run->rig, slot, &command);
    model_apply(&run->model, slot, run->rig.index[slot], &command, result);
    count(&run->coverage, result);
    run->coverage.jobs_done += command.kind == COMMAND_DELETE_JOB && command.delete_job.step == DELETE_JOB_END;
    msg_result_free(result);
    if (rng_below(&run->history.rng, 10) == 0)
        rig_flush(&run->rig);
}

static void step(struct run *run)
{
    apply_next(run);
    if (rng_below(&run->history.rng, 300) == 0) {
        rig_flush(&run->rig);
        rig_reopen(&run->rig);
    }
}

static void run_history(uint64_t seed, uint32_t operations, uint32_t compare_every, bool rocks)
{
    struct run run;
    run_open(&run, seed, rocks);
    if (operations > 100) {
        printf("history seed %lu, %u operations\n", seed, operations);
        fflush(stdout);
    }
    for (uint32_t i = 1; i <= operations; i++) {
        step(&run);
        if (i % compare_every == 0) {
            uint32_t channel = (uint32_t)rng_below(&run.history.rng, MODEL_CHANNELS);
            model_compare_channel(&run.model, &run.rig, channel, &run.history.rng);
        }
        if (i % (compare_every * 10) == 0)
            model_compare_slot(&run.model, &run.rig, (i / compare_every) % RIG_SLOTS);
    }
    for (uint32_t slot = 0; slot < RIG_SLOTS; slot++)
        model_compare_slot(&run.model, &run.rig, slot);
    for (uint32_t channel = 0; channel < MODEL_CHANNELS; channel++)
        model_compare_channel(&run.model, &run.rig, channel, &run.history.rng);
    if (operations >= 3000 && seed <= 5) /* the counts are random: of many seeds, one falls short */
        assert_covered(&run.coverage);
    run_close(&run);
}

START_TEST(histories_in_memory_fit_the_model)
{
    for (uint64_t seed = 1; seed <= unit_rounds(5); seed++)
        run_history(seed, 7000, 25, false);
}
END_TEST

/* Short histories find faults that only occur in new channels. */
START_TEST(many_short_histories_fit_the_model)
{
    for (uint64_t seed = 100; seed < 100 + unit_rounds(60); seed++)
        run_history(seed, 60, 3, false);
}
END_TEST

START_TEST(histories_on_rocksdb_fit_the_model)
{
    for (uint64_t seed = 1; seed <= unit_rounds(2); seed++)
        run_history(seed, 3000, 20, true);
}
END_TEST

/* ---- pages from the cache of heads ----------------------------------------------------------------- */
static void assert_same_page(struct view *cached, struct view *stored, struct arena *arena)
{
    const struct msg_page_query query = {.limit = 20, .newest = true};
    struct msg_page fast, slow;
    ck_assert_ok(view_get_page(cached, &query, arena, &fast, why));
    ck_assert_ok(view_get_page(stored, &query, arena, &slow, why));
    ck_assert(fast.first_seq == slow.first_seq && fast.last_seq == slow.last_seq && fast.more == slow.more);
    ck_assert(fast.messages_count == slow.messages_count && fast.deleted_count == slow.deleted_count);
    for (uint32_t i = 0; i < fast.messages_count; i++)
        ck_assert_uint_eq(fast.messages[i].message_id, slow.messages[i].message_id);
    for (uint32_t i = 0; i < fast.deleted_count; i++)
        ck_assert(fast.deleted[i].start == slow.deleted[i].start && fast.deleted[i].end == slow.deleted[i].end);
}

/* Reads a channel in both ways, in the snapshot of `stored`. Returns whether the cache has answered. */
static bool compare_ways(struct rig *rig, struct view *stored, struct channel channel)
{
    struct view cached = *stored;
    store_value_init(&cached.value);
    store_value_init(&cached.scratch);
    bool is_cached = view_move_cached(&cached, rig->msg, channel);
    if (is_cached) {
        ck_assert_ok(view_move_to_channel(stored, channel, why));
        ck_assert_ok(view_load_bounds(stored, why));
        ck_assert(stored->exists);
        ck_assert(hash128_is_equal(row_channel_hash(cached.slot, channel, &cached.row),
                                   row_channel_hash(stored->slot, channel, &stored->row)));
        ck_assert_uint_eq(cached.last_timestamp_ms, stored->last_timestamp_ms);
        ck_assert(cached.totals.bytes == stored->totals.bytes &&
                  hash128_is_equal(cached.totals.digest, stored->totals.digest));
        assert_same_page(&cached, stored, &rig->arena);
    }
    store_value_done(&cached.value);
    store_value_done(&cached.scratch);
    return is_cached;
}

/* Each snapshot is compared after each of the next commands, with and without an open batch. */
START_TEST(a_page_from_a_head_equals_one_from_the_rows)
{
    enum { SNAPSHOTS = 600, COMMANDS = 5 };
    uint32_t hits = 0, misses = 0;
    struct run run;
    run_open(&run, 11, false);
    run.rig.cache_channels = MODEL_CHANNELS;
    rig_reopen(&run.rig);
    for (uint32_t i = 0; i < SNAPSHOTS; i++) {
        struct channel channel = channel_of(run.model.channels[i % MODEL_CHANNELS].name);
        struct view view;
        ck_assert_ok(view_open_slot(run.rig.msg, rig_slot(channel), &view, why));
        for (uint32_t k = 0; k < COMMANDS; k++) {
            ++*(compare_ways(&run.rig, &view, channel) ? &hits : &misses);
            apply_next(&run);
        }
        view_close(&view);
        rig_clear(&run.rig);
    }
    ck_assert_uint_gt(hits, 200);
    ck_assert_uint_gt(misses, 200);
    run_close(&run);
}
END_TEST

/* After a replica was removed, or replaced by an older copy, the same log indexes have other heads. */
START_TEST(a_head_of_a_new_replica_does_not_answer_for_the_old_one)
{
    struct rig rig = {0};
    struct channel room = channel_of("room");
    struct view view;
    rig_open_memory(&rig);
    for (int i = 0; i < 5; i++)
        rig_fill(&rig, "room", 2);
    rig_flush(&rig);
    ck_assert_ok(view_open_slot(rig.msg, rig_slot(room), &view, why));
    ck_assert(compare_ways(&rig, &view, room));

    struct store_batch *batch = store_batch_new(rig.store);
    ck_assert_ok(msg_drop(rig.msg, rig_slot(room), bytes_of_string("removed"), batch, why));
    ck_assert_ok(store_write(rig.store, batch, true, why));
    store_batch_free(batch);
    rig.index[rig_slot(room)] = 0;
    rig_fill(&rig, "room", 1);
    ck_assert(!compare_ways(&rig, &view, room));
    view_close(&view);
    rig_close(&rig);
}
END_TEST

/* ---- repeated commands --------------------------------------------------------------------------- */
struct recorded {
    uint32_t slot;
    uint64_t index;
    struct blob *blob;
};

static struct recorded *record(uint64_t seed, uint32_t operations)
{
    struct run run;
    run_open(&run, seed, false);
    struct recorded *log = alloc_array(operations, sizeof(*log));
    for (uint32_t i = 0; i < operations; i++) {
        struct command command = history_next(&run.history, &run.model, &log[i].slot);
        run.rig.time_ms = command.time_ms;
        log[i].blob = command_encode(&command);
        struct msg_result *result = rig_apply(&run.rig, log[i].slot, &command);
        log[i].index = run.rig.index[log[i].slot];
        model_apply(&run.model, log[i].slot, log[i].index, &command, result);
        msg_result_free(result);
    }
    run_close(&run);
    return log;
}

static void record_free(struct recorded *log, uint32_t operations)
{
    for (uint32_t i = 0; i < operations; i++)
        blob_unref(log[i].blob);
    free(log);
}

static void replay_one(struct rig *rig, const struct recorded *entry)
{
    ck_assert_ok(msg_apply(rig->msg, entry->slot, entry->index, 1, blob_bytes(entry->blob), NULL, why));
    rig->index[entry->slot] = entry->index;
}

START_TEST(batch_splits_do_not_matter)
{
    enum { OPERATIONS = 3000, SPLITS = 4 };
    struct recorded *log = record(7, OPERATIONS);
    struct buf dumps[SPLITS][RIG_SLOTS] = {0};
    for (int split = 0; split < SPLITS; split++) {
        struct rig rig = {.cache_channels = split == 1 ? 1 : 1000, .batch_max_bytes = split == 2 ? 2000 : 0};
        if (split == 3)
            rig_open_rocks(&rig);
        else
            rig_open_memory(&rig);
        for (uint32_t i = 0; i < OPERATIONS; i++) {
            replay_one(&rig, &log[i]);
            if (split == 0)
                rig_flush(&rig); /* the others flush only when they have to */
        }
        for (uint32_t slot = 0; slot < RIG_SLOTS; slot++) {
            rig_check(&rig, slot);
            rig_dump(&rig, slot, &dumps[split][slot]);
        }
        rig_close(&rig);
    }
    for (int split = 1; split < SPLITS; split++) {
        for (uint32_t slot = 0; slot < RIG_SLOTS; slot++) {
            ck_assert_uint_gt(dumps[0][slot].len, 1000);
            ck_assert_str_eq(buf_string(&dumps[0][slot]), buf_string(&dumps[split][slot]));
        }
    }
    for (int split = 0; split < SPLITS; split++) {
        buf_done(&dumps[split][0]);
        buf_done(&dumps[split][1]);
    }
    record_free(log, OPERATIONS);
}
END_TEST

static void sync_disk(struct rig *rig)
{
    struct store_batch *batch = store_batch_new(rig->store);
    store_put_hard_state(batch, 0, &(struct raftlog_state){.term = 1});
    ck_assert_ok(store_write(rig->store, batch, true, why));
    store_batch_free(batch);
}

/* Applies the log with crashes in between. Each crash loses a random number of unsynced batches,
 * and entries after the recovered applied index are applied again. Fails with
 * LETHE_MUTANT=split_batch. */
static void run_crashes(uint64_t seed, const struct recorded *log, uint32_t operations, struct buf *ret_dumps)
{
    struct rng rng = rng_of(seed);
    struct rig rig = {.cache_channels = 3};
    rig_open_memory(&rig);
    uint32_t crashes = 0, at = 0;
    while (at < operations) {
        if (log[at].index > rig.index[log[at].slot])
            replay_one(&rig, &log[at]);
        at++;
        if (rng_below(&rng, 4) == 0)
            rig_flush(&rig);
        if (rng_below(&rng, 40) == 0)
            sync_disk(&rig);
        if (rng_below(&rng, 60) == 0 && crashes < 200) {
            crashes++;
            rig_crash(&rig, (int64_t)rng_below(&rng, memdisk_unsynced_batches(rig.disk) + 1));
            for (uint32_t slot = 0; slot < RIG_SLOTS; slot++)
                rig_check(&rig, slot);
            at = 0; /* entries up to the applied index are skipped */
        }
    }
    ck_assert_uint_gt(crashes, 10);
    for (uint32_t slot = 0; slot < RIG_SLOTS; slot++) {
        rig_check(&rig, slot);
        rig_dump(&rig, slot, &ret_dumps[slot]);
    }
    rig_close(&rig);
}

START_TEST(crashes_lose_a_suffix_and_replay_gives_the_same)
{
    enum { OPERATIONS = 1500 };
    struct recorded *log = record(9, OPERATIONS);
    struct buf clean[RIG_SLOTS] = {0};
    struct rig rig = {0};
    rig_open_memory(&rig);
    for (uint32_t i = 0; i < OPERATIONS; i++)
        replay_one(&rig, &log[i]);
    for (uint32_t slot = 0; slot < RIG_SLOTS; slot++)
        rig_dump(&rig, slot, &clean[slot]);
    rig_close(&rig);
    for (uint64_t seed = 1; seed <= unit_rounds(6); seed++) {
        struct buf dumps[RIG_SLOTS] = {0};
        run_crashes(seed, log, OPERATIONS, dumps);
        for (uint32_t slot = 0; slot < RIG_SLOTS; slot++) {
            ck_assert_str_eq(buf_string(&clean[slot]), buf_string(&dumps[slot]));
            buf_done(&dumps[slot]);
        }
    }
    buf_done(&clean[0]);
    buf_done(&clean[1]);
    record_free(log, OPERATIONS);
}
END_TEST

Suite *suite_history(void)
{
    return UNIT_SUITE("history", 600, many_short_histories_fit_the_model, histories_in_memory_fit_the_model,
                      batch_splits_do_not_matter, crashes_lose_a_suffix_and_replay_gives_the_same,
                      histories_on_rocksdb_fit_the_model, a_page_from_a_head_equals_one_from_the_rows,
                      a_head_of_a_new_replica_does_not_answer_for_the_old_one);
}
