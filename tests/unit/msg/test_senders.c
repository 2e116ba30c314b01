/* SPDX-License-Identifier: Apache-2.0 */
/* DROP_SENDERS, and the sweep that plans it. The simulator has the leader's part. */
#include "transfer.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "msg/apply/senders.h"
#include "msg/sweep.h"
#include "unit.h"

Suite *suite_senders(void);

static const char room[] = "room";

enum row_state { NONE, ACTIVE, IDLE };

static uint32_t room_slot(void)
{
    return rig_slot(channel_of(room));
}

static void apply(struct rig *rig, struct command command)
{
    msg_result_free(rig_apply(rig, room_slot(), &command));
}

static uint64_t send_as(struct rig *rig, const char *user)
{
    return rig_append(rig, room, message_from("text", user, NULL)).seq;
}

static struct row_user_channel row_of(struct rig *rig, const char *channel, const char *user)
{
    struct row_user_channel row = {0};
    rig_flush(rig);
    enum err err = store_get_user_channel(rig->store, NULL, rig_slot(channel_of(channel)), bytes_of_string(user),
                                          channel_of(channel), &row);
    ck_assert(err == OK || err == ERR_NOT_FOUND);
    return row;
}

static uint64_t id_of(struct rig *rig, const char *user)
{
    struct row_user_channel row = row_of(rig, room, user);
    return user_row_id(&row);
}

static enum row_state state_in(struct rig *rig, const char *channel, const char *user)
{
    struct row_user_channel row = row_of(rig, channel, user);
    if (row.log_index == 0)
        return NONE;
    return row.is_idle ? IDLE : ACTIVE;
}

static enum row_state state_of(struct rig *rig, const char *user)
{
    return state_in(rig, room, user);
}

/* Applies a command that no sweep has planned, so that only the conditions of apply protect the row. */
static void drop(struct rig *rig, const char *user, uint64_t through_seq)
{
    const struct bytes twice[] = {bytes_of_string(user), bytes_of_string(user)};
    apply(rig, (struct command){COMMAND_DROP_SENDERS, .drop_senders = {channel_of(room), through_seq, twice, 2}});
}

static void raise_floor(struct rig *rig, uint64_t floor, uint64_t keeps_from)
{
    apply(rig, (struct command){COMMAND_RAISE_FLOOR, .raise_floor = {floor, keeps_from}});
}

static void prove(struct rig *rig, uint64_t purged)
{
    apply(rig, (struct command){COMMAND_PROOF, .proof = {.applied = purged, .erased = purged, .purged = purged}});
}

static void drop_and_purge_records(struct rig *rig)
{
    uint64_t last = rig->index[room_slot()];
    raise_floor(rig, last, 0);
    prove(rig, last);
}

static void set_hold(struct rig *rig, uint64_t revision, bool is_held)
{
    const struct hold hold = {.name = bytes_of_string("case"), .reason = bytes_of_string("lawsuit"), .revision = 1};
    apply(rig, (struct command){COMMAND_RULES,
                                .rules = {{.revision = revision, .holds = {&hold, is_held}}, .is_copy = true}});
}

struct swept {
    uint32_t steps, names;
    bool has_damage;
};

/* Runs a sweep to its end, and applies its commands. */
static struct swept sweep(struct rig *rig, uint32_t window)
{
    struct msg_sweep *steps = msg_sweep_new(rig->msg, room_slot(), window);
    struct swept ret = {0};
    for (struct msg_swept step = {0}; !step.is_done; ret.steps++) {
        rig_flush(rig);
        ck_assert_ok(msg_sweep_step(steps, &step, why));
        ret.has_damage |= step.has_damage;
        ret.names += step.command.users_count;
        if (step.command.users_count > 0) {
            apply(rig, (struct command){COMMAND_DROP_SENDERS, .drop_senders = step.command});
            msg_sweep_confirm(steps);
        }
    }
    msg_sweep_free(steps);
    return ret;
}

/* Ann's only message, seq 1, is deleted. Bob has seq 2. Returns the log index of the delete. */
static uint64_t begin(struct rig *rig)
{
    rig_open_memory(rig);
    send_as(rig, "ann");
    send_as(rig, "bob");
    ck_assert_uint_eq(rig_delete(rig, room, 1, 1).deleted_count, 1);
    return rig->index[room_slot()];
}

static void end(struct rig *rig)
{
    (void)rig_check(rig, room_slot());
    rig_close(rig);
}

static uint64_t marker_of(struct rig *rig, enum store_slot_key kind)
{
    struct row_purge_marker marker;
    rig_flush(rig);
    ck_assert_int_eq(store_get_purge_marker(rig->store, room_slot(), kind, &marker), OK);
    return marker.log_index;
}

/* ---- the command ------------------------------------------------------------------------------ */

START_TEST(a_row_is_marked_and_then_removed)
{
    struct rig rig = {0};
    begin(&rig);
    uint64_t id = id_of(&rig, "ann");
    drop_and_purge_records(&rig);

    ck_assert_uint_eq(sweep(&rig, 10).names, 1);
    ck_assert_int_eq(state_of(&rig, "ann"), IDLE);
    ck_assert_uint_eq(id_of(&rig, "ann"), id);

    ck_assert_uint_eq(sweep(&rig, 10).names, 1);
    ck_assert_int_eq(state_of(&rig, "ann"), NONE);
    ck_assert_int_eq(state_of(&rig, "bob"), ACTIVE);
    ck_assert_uint_eq(marker_of(&rig, STORE_SLOT_NAMES_REMOVED), rig.index[room_slot()]);

    /* A command that finds no row has still brought the name into the Raft log. */
    drop(&rig, "ann", 2);
    ck_assert_uint_eq(marker_of(&rig, STORE_SLOT_REMAINS), rig.index[room_slot()]);
    end(&rig);
}
END_TEST

START_TEST(a_row_waits_until_its_deletes_are_dropped)
{
    struct rig rig = {0};
    uint64_t deleted = begin(&rig);
    drop(&rig, "ann", 2);
    uint64_t marked = rig.index[room_slot()];
    prove(&rig, marked);

    /* The record of a requested delete can stay below the floor. */
    raise_floor(&rig, marked, deleted);
    drop(&rig, "ann", 2);
    ck_assert_uint_eq(row_of(&rig, room, "ann").idle_index, marked);
    ck_assert_uint_eq(sweep(&rig, 10).names, 0);

    /* A later delete does not matter, so a room that always has new ones loses its old senders too. */
    rig_delete(&rig, room, send_as(&rig, "bob"), 3);
    raise_floor(&rig, marked, 0);
    drop(&rig, "ann", 2);
    ck_assert_int_eq(state_of(&rig, "ann"), NONE);
    end(&rig);
}
END_TEST

START_TEST(a_row_waits_until_its_deletes_are_purged)
{
    struct rig rig = {0};
    uint64_t deleted = begin(&rig);
    drop(&rig, "ann", 2);
    raise_floor(&rig, deleted, 0);
    prove(&rig, deleted - 1);
    drop(&rig, "ann", 2);
    ck_assert_int_eq(state_of(&rig, "ann"), IDLE);

    prove(&rig, deleted); /* nothing makes a quiet slot purge up to the mark */
    drop(&rig, "ann", 2);
    ck_assert_int_eq(state_of(&rig, "ann"), NONE);
    end(&rig);
}
END_TEST

START_TEST(a_row_waits_for_records_without_a_name)
{
    struct rig rig = {0};
    begin(&rig);
    rig_delete(&rig, room, 2, 2);
    drop(&rig, "ann", 2);
    apply(&rig, (struct command){COMMAND_FORGET, .forget = {channel_of(room), UINT64_MAX, .has_more_users = true}});
    drop(&rig, "ann", 2);
    ck_assert_int_eq(state_of(&rig, "ann"), IDLE);

    drop_and_purge_records(&rig);
    drop(&rig, "ann", 2);
    ck_assert_int_eq(state_of(&rig, "ann"), NONE);
    end(&rig);
}
END_TEST

START_TEST(a_message_after_the_plan_prevents_the_mark)
{
    struct rig rig = {0};
    begin(&rig);
    send_as(&rig, "ann");
    drop(&rig, "ann", 2);
    ck_assert_int_eq(state_of(&rig, "ann"), ACTIVE);

    /* So do more messages than a command reads, whoever has sent them. */
    rig_delete(&rig, room, 3, 3);
    rig_fill(&rig, room, SENDERS_TAIL_MAX + 1);
    drop(&rig, "ann", 3);
    ck_assert_int_eq(state_of(&rig, "ann"), ACTIVE);
    drop(&rig, "ann", 4);
    ck_assert_int_eq(state_of(&rig, "ann"), IDLE);
    end(&rig);
}
END_TEST

/* The bits of a round say after which steps the open batch is written, which decides what the caches have. */
START_TEST(a_message_clears_the_mark)
{
    for (unsigned round = 0; round < 16; round++) {
        struct rig rig = {0};
        rig_open_memory(&rig);
        ck_assert_uint_eq(rig_append(&rig, room, message_from("text", "ann", "first")).seq, 1);
        uint64_t id = id_of(&rig, "ann");
        send_as(&rig, round & 1 ? "bob" : "ann");
        rig_delete(&rig, room, 1, 2);
        drop(&rig, "ann", 2);
        if (round & 2)
            rig_flush(&rig);

        /* A refused message looks the row up, and leaves it idle. */
        if (round & 4)
            ck_assert(rig_append_expecting(&rig, room, message_from("text", "ann", NULL), 7).err != OK);
        if (round & 8)
            rig_flush(&rig);

        send_as(&rig, "ann");
        ck_assert_int_eq(state_of(&rig, "ann"), ACTIVE);
        ck_assert_uint_eq(id_of(&rig, "ann"), id);
        end(&rig);
    }
}
END_TEST

START_TEST(a_message_after_the_removal_writes_a_new_row)
{
    struct rig rig = {0};
    begin(&rig);
    drop(&rig, "ann", 2);
    drop_and_purge_records(&rig);
    drop(&rig, "ann", 2);
    ck_assert_uint_eq(send_as(&rig, "ann"), 3);
    ck_assert_uint_eq(row_of(&rig, room, "ann").first_seq, 3);
    end(&rig);
}
END_TEST

START_TEST(a_hold_keeps_the_row)
{
    struct rig rig = {0};
    begin(&rig);
    drop_and_purge_records(&rig);
    for (uint64_t round = 0; round < 2; round++) {
        set_hold(&rig, 2 * round + 1, true);
        ck_assert_uint_eq(sweep(&rig, 10).names, 0);
        drop(&rig, "ann", 2);
        ck_assert_int_eq(state_of(&rig, "ann"), round == 0 ? ACTIVE : IDLE);

        set_hold(&rig, 2 * round + 2, false);
        ck_assert_uint_eq(sweep(&rig, 10).names, 1);
    }
    ck_assert_int_eq(state_of(&rig, "ann"), NONE);
    end(&rig);
}
END_TEST

START_TEST(a_name_in_the_channel_id_keeps_the_row)
{
    struct rig rig = {0};
    rig_open_memory(&rig);
    rig_delete(&rig, room, send_as(&rig, "oo"), 1);
    ck_assert_uint_eq(sweep(&rig, 10).names, 0);
    drop(&rig, "oo", 1);
    ck_assert_int_eq(state_of(&rig, "oo"), ACTIVE);
    end(&rig);
}
END_TEST

/* ---- deltas ----------------------------------------------------------------------------------- */

START_TEST(a_delta_has_marks_and_removals)
{
    struct pair pair;
    struct rig *leader = &pair.leader;
    uint32_t slot = room_slot();
    pair_open(&pair, 1, false);
    static const char *const users[] = {"ann", "bob", "cay", "dan"};
    for (size_t i = 0; i < ARRAY_LEN(users); i++)
        pair_append(&pair, room, message_from("text", users[i], NULL), true);
    pair_delete_one(&pair, room, 1, 2, true);
    rig_flush(&pair.follower);

    /* Each round makes one kind of change, so that no other one hides it. */
    for (int round = 0; round < 3; round++) {
        uint64_t base = leader->index[slot];
        if (round == 0) {
            ck_assert_uint_eq(sweep(leader, 10).names, 2);
        } else if (round == 1) {
            send_as(leader, "bob");
            raise_floor(leader, base, 0);
            prove(leader, base);
        } else {
            ck_assert_uint_eq(sweep(leader, 10).names, 1);
        }
        rig_flush(leader);
        pair_transfer(&pair, slot, MSG_INSTALL_DELTA, base, 2);
    }
    ck_assert_int_eq(state_of(&pair.follower, "ann"), NONE);
    ck_assert_int_eq(state_of(&pair.follower, "bob"), ACTIVE);
    pair_close(&pair);
}
END_TEST

/* ---- the sweep -------------------------------------------------------------------------------- */

START_TEST(a_repeated_step_leaves_out_who_is_erased_or_back)
{
    struct rig rig = {0};
    begin(&rig);
    send_as(&rig, "cay");
    rig_delete(&rig, room, 2, 3);
    rig_flush(&rig);

    struct msg_sweep *steps = msg_sweep_new(rig.msg, room_slot(), 10);
    struct msg_swept step = {0};
    while (step.command.users_count == 0)
        ck_assert_ok(msg_sweep_step(steps, &step, why));
    ck_assert_uint_eq(step.command.users_count, 3);

    struct command job = {COMMAND_DELETE_JOB, .delete_job = {DELETE_JOB_BEGIN, bytes_of_string("job"),
                                                             .selection.from_uid = bytes_of_string("ann")}};
    apply(&rig, job);
    job.delete_job.step = DELETE_JOB_END;
    apply(&rig, job);
    send_as(&rig, "bob");
    rig_flush(&rig);

    ck_assert_ok(msg_sweep_step(steps, &step, why));
    ck_assert_uint_eq(step.command.users_count, 1);
    ck_assert(bytes_is_equal(step.command.users[0], bytes_of_string("cay")));
    ck_assert_uint_eq(step.command.through_seq, 4);
    ck_assert_uint_eq(step.applied_index, rig.index[room_slot()]);
    msg_sweep_free(steps);
    end(&rig);
}
END_TEST

START_TEST(a_damaged_message_keeps_all_senders_of_its_channel)
{
    struct rig rig = {0};
    begin(&rig);
    send_as(&rig, "ann");
    rig_fill(&rig, room, 3);
    rig_delete(&rig, room, 6, 6);
    rig_sync(&rig);

    ck_assert(memdisk_flip(rig.disk, STORE_MESSAGES, 1, 13)); /* ann's second message */
    struct swept swept = sweep(&rig, 10);
    ck_assert(swept.has_damage);
    ck_assert_uint_eq(swept.names, 0);
    rig_close(&rig);
}
END_TEST

/* Writes the name of the next channel that is in the slot of `room`. */
static void next_channel(uint32_t *number, char ret[static 16])
{
    do
        (void)snprintf(ret, 16, "c%u", (*number)++);
    while (rig_slot(channel_of(ret)) != room_slot());
}

START_TEST(a_sweep_finds_exactly_the_departed_with_any_window)
{
    enum { CHANNELS = 7, USERS = 30, SENDS = 400 };
    static const uint32_t windows[] = {1, 2, 7, 30, 1000};
    for (size_t w = 0; w < ARRAY_LEN(windows); w++) {
        struct rig rig = {0};
        struct rng rng = rng_of(w);
        char channels[CHANNELS][16], user[16];
        enum row_state want[CHANNELS][USERS] = {0};
        rig_open_memory(&rig);
        for (uint32_t c = 0, number = 0; c < CHANNELS; c++)
            next_channel(&number, channels[c]);

        /* The higher the number of a channel, the more of its messages are deleted. */
        for (int i = 0; i < SENDS; i++) {
            uint64_t c = rng_below(&rng, CHANNELS), u = rng_below(&rng, USERS);
            (void)snprintf(user, sizeof(user), "u%u", (unsigned)u);
            uint64_t seq = rig_append(&rig, channels[c], message_from("text", user, NULL)).seq;
            bool is_deleted = rng_below(&rng, CHANNELS - 1) < c;
            if (is_deleted)
                rig_delete(&rig, channels[c], seq, seq);
            want[c][u] = is_deleted && want[c][u] != ACTIVE ? IDLE : ACTIVE;
        }

        drop_and_purge_records(&rig);
        for (int round = 0; round < 2; round++) {
            sweep(&rig, windows[w]);
            for (uint32_t i = 0; i < CHANNELS * USERS; i++) {
                enum row_state state = want[i / USERS][i % USERS];
                (void)snprintf(user, sizeof(user), "u%u", i % USERS);
                ck_assert_int_eq(state_in(&rig, channels[i / USERS], user), state == IDLE && round > 0 ? NONE : state);
            }
        }
        ck_assert_uint_eq(sweep(&rig, windows[w]).names, 0);
        end(&rig);
    }
}
END_TEST

/* Appends `count` messages, of the users from `first` on. After `users` of them, it begins again. */
static void fill_from(struct rig *rig, const char *channel, uint32_t count, uint32_t first, uint32_t users)
{
    enum { BATCH = 500 };
    static char names[BATCH][16];
    struct message_body messages[BATCH];
    for (uint32_t done = 0; done < count; done += BATCH) {
        uint32_t batch = MIN(count - done, (uint32_t)BATCH);
        for (uint32_t i = 0; i < batch; i++) {
            (void)snprintf(names[i], sizeof(names[i]), "user-%u", first + (done + i) % users);
            messages[i] = message_from("text", names[i], NULL);
        }
        msg_result_free(rig_append_batch(rig, channel, messages, batch, 0));
    }
}

/* SWEEP_SENDERS=100000 gives a slot with a million user rows, and a room with a million messages. */
START_TEST(a_large_slot_is_swept_in_steps)
{
    const char *wanted = getenv("SWEEP_SENDERS");
    const uint32_t departed = wanted == NULL ? 2000 : (uint32_t)strtoul(wanted, NULL, 10);
    struct rig rig = {0};
    rig_open_rocks(&rig);
    fill_from(&rig, room, departed, 0, departed);
    fill_from(&rig, room, 10 * departed, departed, 100);
    rig_delete(&rig, room, 1, departed + 100);
    for (uint32_t i = 0, number = 0; i < 9 * departed / 100; i++) {
        char channel[16];
        next_channel(&number, channel);
        fill_from(&rig, channel, 100, i, 100);
    }
    drop_and_purge_records(&rig);

    for (int round = 0; round < 2; round++) {
        clock_t began = clock();
        struct swept swept = sweep(&rig, departed / 2);
        printf("a sweep of %u user rows: %u steps, %.2f s of processor time\n", 10 * departed, swept.steps,
               (double)(clock() - began) / CLOCKS_PER_SEC);
        ck_assert_uint_eq(swept.names, departed);
    }
    ck_assert_int_eq(state_of(&rig, "user-0"), NONE);
    end(&rig);
}
END_TEST

Suite *suite_senders(void)
{
    return UNIT_SUITE("senders", 300, a_row_is_marked_and_then_removed, a_row_waits_until_its_deletes_are_dropped,
                      a_row_waits_until_its_deletes_are_purged, a_row_waits_for_records_without_a_name,
                      a_message_after_the_plan_prevents_the_mark, a_message_clears_the_mark,
                      a_message_after_the_removal_writes_a_new_row, a_hold_keeps_the_row,
                      a_name_in_the_channel_id_keeps_the_row, a_delta_has_marks_and_removals,
                      a_repeated_step_leaves_out_who_is_erased_or_back,
                      a_damaged_message_keeps_all_senders_of_its_channel,
                      a_sweep_finds_exactly_the_departed_with_any_window, a_large_slot_is_swept_in_steps);
}
