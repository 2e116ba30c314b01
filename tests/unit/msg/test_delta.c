/* SPDX-License-Identifier: Apache-2.0 */
/* Catch-ups with random histories. After a delta or a full copy, every stored row of the slot
 * equals the leader's, whatever the follower missed and however often the catch-up was
 * interrupted. Afterwards both continue equally. */
#include "transfer.h"

#include <stdio.h>
#include <stdlib.h>

#include "unit.h"

Suite *suite_delta(void);

struct met {
    uint32_t deltas, refused, crashes, repeated, restarted, behind;
};

static uint64_t floor_of(struct rig *rig, uint32_t slot)
{
    struct msg_slot_state state;
    rig_flush(rig);
    ck_assert_ok(msg_get_slot_state(rig->msg, slot, &state, why));
    return state.floor;
}

/* Repeats the last chunk, and sends one in the wrong order. */
static void disturb(struct transfer *transfer, const struct chunk *written)
{
    struct why why = {0};
    ck_assert_int_eq(msg_sink_rows(transfer->sink, &written->rows, &why), OK);
    struct chunk_rows late = written->rows;
    late.number += 2;
    ck_assert_int_eq(msg_sink_rows(transfer->sink, &late, &why), ERR_IGNORED);
}

static void run_disturbed(struct transfer *transfer, struct rng *rng, bool crashes, struct met *met)
{
    while (!transfer->done) {
        struct chunk chunk;
        transfer_make(transfer, &chunk);
        ck_assert_ok(msg_sink_rows(transfer->sink, &chunk.rows, why));
        if (rng_below(rng, 4) == 0) {
            disturb(transfer, &chunk);
            met->repeated++;
        }
        if (crashes && rng_below(rng, 6) == 0) {
            if (rng_below(rng, 2) == 0)
                rig_sync(transfer->to);
            uint32_t unsynced = memdisk_unsynced_batches(transfer->to->disk);
            transfer_crash(transfer, (int64_t)rng_below(rng, unsynced + 1));
            met->crashes++;
        }
    }
}

static void random_delta(struct pair *pair, uint32_t slot, struct rng *rng, struct met *met)
{
    uint64_t floor = floor_of(&pair->leader, slot), applied = pair->follower.index[slot];
    uint32_t max_rows = (uint32_t)rng_between(rng, 1, 12);
    if (floor > applied) {
        struct msg_install_sender *sender;
        struct why why = {0};
        ck_assert_int_eq(msg_install_sender_open(pair->leader.msg, slot, &sender, &why), OK);
        ck_assert_int_eq(msg_install_sender_start(sender, MSG_INSTALL_DELTA, applied, &why), ERR_CONFLICT);
        msg_install_sender_close(sender);
        pair_transfer(pair, slot, MSG_INSTALL_FULL, 0, max_rows);
        met->refused++;
        return;
    }
    uint64_t base = rng_below(rng, 3) == 0 ? rng_between(rng, floor, applied) : applied;
    met->behind += base < applied;
    struct transfer transfer;
    transfer_begin(&transfer, pair, slot, MSG_INSTALL_DELTA, base, max_rows);
    while (rng_below(rng, 3) != 0 && !transfer.done) {
        /* The session ends early. The next one has another snapshot and starts from the
         * beginning. */
        uint64_t steps = rng_below(rng, 40);
        while (steps-- > 0 && !transfer.done)
            transfer_step(&transfer);
        transfer_drop(&transfer);
        pair_run(pair, (uint32_t)rng_below(rng, 60), false);
        if (floor_of(&pair->leader, slot) > base) {
            pair_transfer(pair, slot, MSG_INSTALL_FULL, 0, max_rows);
            met->refused++;
            return;
        }
        transfer_begin(&transfer, pair, slot, MSG_INSTALL_DELTA, base, max_rows);
        met->restarted++;
    }
    run_disturbed(&transfer, rng, !pair->rocks, met);
    transfer_finish(&transfer);
    pair_compare(pair, slot);
    met->deltas++;
}

static void run_seed(uint64_t seed, bool rocks, struct met *met)
{
    struct pair pair;
    struct rng rng = rng_of(seed * 31 + 5);
    pair_open(&pair, seed, rocks);
    pair_run(&pair, (uint32_t)rng_between(&rng, 0, 400), true);
    for (int round = 0; round < 2; round++) {
        rig_sync(&pair.follower);
        pair_run(&pair, (uint32_t)rng_between(&rng, 1, 150), false);
        for (uint32_t slot = 0; slot < RIG_SLOTS; slot++)
            random_delta(&pair, slot, &rng, met);
        /* While a delta was restarted, the leader has continued beyond the state of the other
         * slot. */
        for (uint32_t slot = 0; slot < RIG_SLOTS; slot++)
            pair_transfer(&pair, slot, MSG_INSTALL_FULL, 0, 0);
        /* The caches include the copied data: the same commands still have the same results. */
        pair_run(&pair, 60, true);
        pair_compare(&pair, 0);
        pair_compare(&pair, 1);
    }
    pair_close(&pair);
}

START_TEST(delta_makes_equal_in_memory)
{
    struct met met = {0};
    uint64_t seeds = unit_rounds(60);
    for (uint64_t seed = 1; seed <= seeds; seed++)
        run_seed(seed, false, &met);
    printf("delta: %u deltas, %u went full, %u crashes, %u restarted, %u from behind\n", met.deltas, met.refused,
           met.crashes, met.restarted, met.behind);
    ck_assert_uint_gt(met.deltas, seeds);
    ck_assert_uint_gt(met.refused, seeds / 8);
    ck_assert_uint_gt(met.crashes, seeds * 4);
    ck_assert_uint_gt(met.restarted, seeds);
    ck_assert_uint_gt(met.repeated, seeds * 4);
    ck_assert_uint_gt(met.behind, seeds / 4);
}
END_TEST

START_TEST(delta_makes_equal_on_rocksdb)
{
    struct met met = {0};
    uint64_t seeds = unit_rounds(4);
    for (uint64_t seed = 101; seed <= 100 + seeds; seed++)
        run_seed(seed, true, &met);
    ck_assert_uint_ge(met.deltas, seeds);
}
END_TEST

static void assert_seqs(struct rig *rig, const char *name, uint64_t first, uint64_t last)
{
    struct msg_channel found;
    rig_flush(rig);
    ck_assert_ok(msg_get_channel(rig->msg, channel_of(name), &rig->arena, &found, why));
    ck_assert_uint_eq(found.first_seq, first);
    ck_assert_uint_eq(found.last_seq, last);
    ck_assert_uint_eq(found.message_count, last - first + 1);
    ck_assert_uint_eq(found.deleted_count, first - 1001);
}

/* Channels begin while the follower is away. No delete record has the seqs that they skip. */
START_TEST(channels_begin_above_the_seq_base)
{
    struct pair pair;
    pair_open(&pair, 1, false);
    uint64_t bases[RIG_SLOTS];
    for (uint32_t slot = 0; slot < RIG_SLOTS; slot++) {
        rig_set_seq_base(&pair.leader, slot, 1000);
        rig_flush(&pair.leader);
        pair_transfer(&pair, slot, MSG_INSTALL_FULL, 0, 0);
        bases[slot] = pair.leader.index[slot];
    }
    struct command limits = {.kind = COMMAND_SET_RETENTION,
                             .set_retention = {.channel = channel_of("limited"), .max_messages = 9}};
    pair_apply(&pair, rig_slot(channel_of("limited")), &limits, false);
    pair_fill(&pair, "limited", 2, false);
    pair_fill(&pair, "cut", 3, false);
    pair_delete_one(&pair, "cut", 2, 1001, false);
    struct message_body message = message_of("first", NULL);
    struct command_part part = {.channel = channel_of("if-empty"),
                                .messages = &message,
                                .messages_count = 1,
                                .has_expected_last_seq = true,
                                .expected_last_seq = 0};
    pair_apply(&pair, rig_slot(part.channel), &(struct command){.kind = COMMAND_APPEND, .append = {&part, 1}}, false);
    rig_flush(&pair.leader);
    for (uint32_t slot = 0; slot < RIG_SLOTS; slot++)
        pair_transfer(&pair, slot, MSG_INSTALL_DELTA, bases[slot], 1);
    pair_fill(&pair, "later", 1, true);
    assert_seqs(&pair.follower, "limited", 1001, 1002);
    assert_seqs(&pair.follower, "cut", 1002, 1003);
    assert_seqs(&pair.follower, "if-empty", 1001, 1001);
    assert_seqs(&pair.follower, "later", 1001, 1001);
    pair_close(&pair);
}
END_TEST

static void trim_idly(struct pair *pair, const char *reason, uint64_t before_hour, bool both)
{
    const struct delete_origin origin = {.request_id = bytes_of_string("request"),
                                         .reason = bytes_of_string(reason),
                                         .demand = {1, before_hour * 3600 * 1000}};
    const struct command trim = {COMMAND_DELETE, .delete_ = {channel_of("room"), .origin = origin}};
    pair_apply(pair, rig_slot(channel_of("room")), &trim, both);
}

START_TEST(idle_trims_do_not_fill_the_delete_log)
{
    struct pair pair;
    uint32_t slot = rig_slot(channel_of("room"));
    pair_open(&pair, 1, false);
    pair_fill(&pair, "room", 30, false);

    /* Each hour has a delete, a trim by number, two by time, and one with another reason. */
    for (uint64_t hour = 1; hour <= 24; hour++) {
        pair_delete_one(&pair, "room", hour, hour, false);
        trim_idly(&pair, "trim", 0, false);
        trim_idly(&pair, "trim", 100 + hour, false);
        trim_idly(&pair, "trim", hour, false);
        trim_idly(&pair, "other", hour, false);

        struct msg_check check;
        (void)rig_check(&pair.leader, slot);
        ck_assert_ok(msg_recompute(pair.leader.msg, slot, &check, why));
        ck_assert_uint_eq(check.delete_records, hour + 4);
    }
    pair_close(&pair);
}
END_TEST

/* The follower misses random trims, and a rise of the floor that may keep or remove its notes. */
START_TEST(a_delta_drops_replaced_notes)
{
    uint32_t slot = rig_slot(channel_of("room"));
    for (uint64_t seed = 1; seed <= unit_rounds(100); seed++) {
        struct pair pair;
        struct rng rng = rng_of(seed);
        pair_open(&pair, seed, /* rocks */ seed == 1);
        pair_fill(&pair, "room", 2, true);
        pair_delete_one(&pair, "room", 1, 1, true);
        for (uint64_t hour = 40; hour > 20; hour--)
            trim_idly(&pair, "trim", hour + rng_below(&rng, 3), true);

        uint64_t base = pair.leader.index[slot], floor = 1 + rng_below(&rng, base), raised_at = rng_below(&rng, 12);
        const struct command raise = {COMMAND_RAISE_FLOOR, .raise_floor = {floor, rng_below(&rng, floor)}};
        for (uint64_t step = 0; step < 10; step++) {
            if (step == raised_at)
                pair_apply(&pair, slot, &raise, false);
            trim_idly(&pair, "trim", rng_below(&rng, 60), false);
        }
        (void)rig_check(&pair.leader, slot);
        rig_flush(&pair.follower);
        pair_transfer(&pair, slot, MSG_INSTALL_DELTA, base, /* max_rows */ seed % 2);
        pair_close(&pair);
    }
}
END_TEST

Suite *suite_delta(void)
{
    return UNIT_SUITE("delta", 600, delta_makes_equal_in_memory, delta_makes_equal_on_rocksdb,
                      channels_begin_above_the_seq_base, idle_trims_do_not_fill_the_delete_log,
                      a_delta_drops_replaced_notes);
}
