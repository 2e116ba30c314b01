/* SPDX-License-Identifier: Apache-2.0 */
/* DROP_SENDERS, and the sweep that plans it. The simulator has the leader's part. */
#include "transfer.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "msg/apply/senders.h"
#include "msg/sweep.h"
#include "unit.h"

Suite *suite_senders(void);

static const char room[] = "room";

enum row_state { NONE, ACTIVE, IDLE };
enum { ANNS_SEQ = 1, BOBS_SEQ = 2, LAST_SEQ = BOBS_SEQ }; /* after begin */
enum { WINDOW = 10 };                                     /* of a sweep; more user rows than most tests have */

static uint32_t room_slot(void)
{
    return rig_slot(channel_of(room));
}

static void apply(struct rig *rig, struct command command)
{
    rig_run(rig, room_slot(), command);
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
    if (err != ERR_NOT_FOUND)
        ck_assert_int_eq(err, OK);
    return row;
}

/* Asserts that Ann's row is still the one that was `old`. Only its mark may differ. */
static void assert_is_anns_row(struct rig *rig, struct row_user_channel old)
{
    struct row_user_channel row = row_of(rig, room, "ann");
    ck_assert_uint_eq(row.log_index, old.log_index);
    ck_assert_uint_eq(row.first_seq, old.first_seq);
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
    apply(rig, (struct command){COMMAND_DROP_SENDERS,
                                .drop_senders = {channel_of(room), through_seq, twice, ARRAY_LEN(twice)}});
}

static void raise_floor(struct rig *rig, uint64_t floor)
{
    apply(rig, (struct command){COMMAND_RAISE_FLOOR, .raise_floor = {floor}});
}

static void prove(struct rig *rig, uint64_t purged)
{
    apply(rig, (struct command){COMMAND_PROOF, .proof = {.applied = purged, .erased = purged, .purged = purged}});
}

static void purge_all(struct rig *rig)
{
    prove(rig, rig->index[room_slot()]);
}

enum hold_is { LIFTED, PLACED };

static void set_hold(struct rig *rig, uint64_t revision, enum hold_is state)
{
    const struct hold hold = {.name = bytes_of_string("case"), .reason = bytes_of_string("lawsuit"), .revision = 1};
    const struct retention_rules rules = {.revision = revision, .holds = {&hold, .count = state == PLACED ? 1 : 0}};
    apply(rig, (struct command){COMMAND_RULES, .rules = {rules, .is_copy = true}});
}

struct swept {
    uint32_t steps, names;
    bool has_damage;
};

/* Runs a sweep to its end. It begins with *rest, and replaces that. */
static struct swept sweep_on(struct rig *rig, uint32_t window, struct msg_sweep_rest **rest, bool loses_commands)
{
    struct msg_sweep *steps = msg_sweep_new(rig->msg, room_slot(), window, *rest);
    struct swept ret = {0};
    for (struct msg_swept step = {0}; !step.is_done; ret.steps++) {
        rig_flush(rig);
        ck_assert_ok(msg_sweep_step(steps, &step, why));
        ret.has_damage |= step.has_damage;
        ret.names += step.command.users_count;
        if (step.command.users_count > 0 && !loses_commands)
            apply(rig, (struct command){COMMAND_DROP_SENDERS, .drop_senders = step.command});
        msg_sweep_confirm(steps);
    }
    free(*rest);
    *rest = msg_sweep_copy_rest(steps);
    msg_sweep_free(steps);
    return ret;
}

/* Runs a sweep of all channels, and applies its commands. */
static struct swept sweep(struct rig *rig, uint32_t window)
{
    struct msg_sweep_rest *rest = NULL;
    struct swept ret = sweep_on(rig, window, &rest, /* loses_commands */ false);
    free(rest);
    return ret;
}

/* Ann and Bob send one message each, and Ann's is deleted. Returns the log index of the delete. */
static uint64_t begin(struct rig *rig)
{
    rig_open_memory(rig);
    send_as(rig, "ann");
    send_as(rig, "bob");
    ck_assert_uint_eq(rig_delete(rig, room, ANNS_SEQ, ANNS_SEQ).deleted_count, 1);
    return rig->index[room_slot()];
}

static void end(struct rig *rig)
{
    (void)rig_check(rig, room_slot());
    rig_close(rig);
}

/* Sends a message and deletes it. Returns its seq. */
static uint64_t send_and_delete(struct rig *rig, const char *user)
{
    uint64_t seq = send_as(rig, user);
    rig_delete(rig, room, seq, seq);
    return seq;
}

/* ---- the command ------------------------------------------------------------------------------ */

START_TEST(a_row_is_marked_and_then_removed)
{
    struct rig rig = {0};
    begin(&rig);
    struct row_user_channel first = row_of(&rig, room, "ann");
    purge_all(&rig);

    ck_assert_uint_eq(sweep(&rig, WINDOW).names, 1);
    ck_assert_int_eq(state_of(&rig, "ann"), IDLE);
    assert_is_anns_row(&rig, first);

    ck_assert_uint_eq(sweep(&rig, WINDOW).names, 1);
    ck_assert_int_eq(state_of(&rig, "ann"), NONE);
    ck_assert_int_eq(state_of(&rig, "bob"), ACTIVE);
    ck_assert(rig_requested_purge(&rig, room_slot(), STORE_SLOT_NAMES_REMOVED));

    /* A command that finds no row has still brought the name into the Raft log. */
    drop(&rig, "ann", LAST_SEQ);
    ck_assert(rig_requested_purge(&rig, room_slot(), STORE_SLOT_REMAINS));
    end(&rig);
}
END_TEST

START_TEST(a_row_waits_until_its_deletes_are_purged)
{
    struct rig rig = {0};
    uint64_t deleted = begin(&rig);
    drop(&rig, "ann", LAST_SEQ);
    uint64_t marked = rig.index[room_slot()];

    prove(&rig, deleted - 1);
    drop(&rig, "ann", LAST_SEQ);
    ck_assert_uint_eq(row_of(&rig, room, "ann").idle_index, marked);
    ck_assert_uint_eq(sweep(&rig, WINDOW).names, 0);

    /* The record may stay in the delete log. A later delete does not matter, so a room that always has new ones loses
     * its old senders too. */
    send_and_delete(&rig, "bob");
    prove(&rig, deleted);
    drop(&rig, "ann", LAST_SEQ);
    ck_assert_int_eq(state_of(&rig, "ann"), NONE);
    end(&rig);
}
END_TEST

START_TEST(a_row_waits_for_the_purge_of_a_dropped_record)
{
    struct rig rig = {0};
    uint64_t deleted = begin(&rig);
    drop(&rig, "ann", LAST_SEQ);

    /* The record has left the delete log, but some node may still have the bytes. */
    raise_floor(&rig, deleted);
    prove(&rig, deleted - 1);
    drop(&rig, "ann", LAST_SEQ);
    ck_assert_int_eq(state_of(&rig, "ann"), IDLE);

    /* A proof up to the delete is enough, because nothing makes a quiet slot purge up to the mark. */
    prove(&rig, deleted);
    drop(&rig, "ann", LAST_SEQ);
    ck_assert_int_eq(state_of(&rig, "ann"), NONE);
    end(&rig);
}
END_TEST

START_TEST(a_row_waits_for_records_without_a_name)
{
    struct rig rig = {0};
    begin(&rig);
    rig_delete(&rig, room, BOBS_SEQ, BOBS_SEQ);
    drop(&rig, "ann", LAST_SEQ);

    /* An unfinished FORGET takes the name from the records, so a search by the name no longer finds them. */
    apply(&rig, (struct command){COMMAND_FORGET,
                                 .forget = {channel_of(room), .planned_at = UINT64_MAX, .has_more_users = true}});
    drop(&rig, "ann", LAST_SEQ);
    ck_assert_int_eq(state_of(&rig, "ann"), IDLE);

    purge_all(&rig);
    drop(&rig, "ann", LAST_SEQ);
    ck_assert_int_eq(state_of(&rig, "ann"), NONE);
    end(&rig);
}
END_TEST

START_TEST(a_message_after_the_plan_prevents_the_mark)
{
    struct rig rig = {0};
    begin(&rig);

    send_as(&rig, "ann");
    drop(&rig, "ann", LAST_SEQ);

    ck_assert_int_eq(state_of(&rig, "ann"), ACTIVE);
    end(&rig);
}
END_TEST

START_TEST(too_many_messages_after_the_plan_prevent_the_mark)
{
    /* Another user sends one message more than a command reads. */
    struct rig rig = {0};
    begin(&rig);
    uint64_t planned_seq = send_and_delete(&rig, "ann");
    rig_fill(&rig, room, SENDERS_TAIL_MAX + 1);

    drop(&rig, "ann", planned_seq);
    ck_assert_int_eq(state_of(&rig, "ann"), ACTIVE);

    drop(&rig, "ann", planned_seq + 1);
    ck_assert_int_eq(state_of(&rig, "ann"), IDLE);
    end(&rig);
}
END_TEST

START_TEST(a_message_clears_the_mark)
{
    /* Each of these changes what the caches have, so all combinations are tried. */
    enum { BOB_SENDS_LAST = 1, FLUSH_AFTER_MARK = 2, REFUSED_SEND = 4, FLUSH_BEFORE_SEND = 8, COMBINATIONS = 16 };
    enum { WRONG_SEQ = 7 };

    for (unsigned with = 0; with < COMBINATIONS; with++) {
        struct rig rig = {0};
        rig_open_memory(&rig);
        ck_assert_uint_eq(rig_append(&rig, room, message_from("text", "ann", "first")).seq, 1);
        struct row_user_channel first = row_of(&rig, room, "ann");
        uint64_t last_seq = send_as(&rig, with & BOB_SENDS_LAST ? "bob" : "ann");
        rig_delete(&rig, room, 1, last_seq);
        drop(&rig, "ann", last_seq);
        if (with & FLUSH_AFTER_MARK)
            rig_flush(&rig);

        /* A refused message looks the row up, and leaves it idle. */
        if (with & REFUSED_SEND)
            ck_assert_int_eq(rig_append_expecting(&rig, room, message_from("text", "ann", NULL), WRONG_SEQ).err,
                             ERR_SEQ_MISMATCH);
        if (with & FLUSH_BEFORE_SEND)
            rig_flush(&rig);

        send_as(&rig, "ann");

        ck_assert_int_eq(state_of(&rig, "ann"), ACTIVE);
        assert_is_anns_row(&rig, first);
        end(&rig);
    }
}
END_TEST

START_TEST(a_message_after_the_removal_writes_a_new_row)
{
    struct rig rig = {0};
    begin(&rig);
    drop(&rig, "ann", LAST_SEQ);
    purge_all(&rig);
    drop(&rig, "ann", LAST_SEQ);

    ck_assert_uint_eq(send_as(&rig, "ann"), LAST_SEQ + 1);

    ck_assert_uint_eq(row_of(&rig, room, "ann").first_seq, LAST_SEQ + 1);
    end(&rig);
}
END_TEST

START_TEST(a_hold_keeps_the_row)
{
    struct rig rig = {0};
    uint64_t revision = 0;
    begin(&rig);
    purge_all(&rig);

    /* A hold prevents the mark: the sweep plans none, and a command has no effect. */
    set_hold(&rig, ++revision, PLACED);
    ck_assert_uint_eq(sweep(&rig, WINDOW).names, 0);
    drop(&rig, "ann", LAST_SEQ);
    ck_assert_int_eq(state_of(&rig, "ann"), ACTIVE);

    set_hold(&rig, ++revision, LIFTED);
    ck_assert_uint_eq(sweep(&rig, WINDOW).names, 1);

    /* In the same way, it prevents the removal of a marked row. */
    set_hold(&rig, ++revision, PLACED);
    ck_assert_uint_eq(sweep(&rig, WINDOW).names, 0);
    drop(&rig, "ann", LAST_SEQ);
    ck_assert_int_eq(state_of(&rig, "ann"), IDLE);

    set_hold(&rig, ++revision, LIFTED);
    ck_assert_uint_eq(sweep(&rig, WINDOW).names, 1);
    ck_assert_int_eq(state_of(&rig, "ann"), NONE);
    end(&rig);
}
END_TEST

START_TEST(a_name_in_the_channel_id_keeps_the_row)
{
    /* The name "oo" is a part of "room". */
    struct rig rig = {0};
    rig_open_memory(&rig);
    uint64_t seq = send_and_delete(&rig, "oo");

    ck_assert_uint_eq(sweep(&rig, WINDOW).names, 0);
    drop(&rig, "oo", seq);

    ck_assert_int_eq(state_of(&rig, "oo"), ACTIVE);
    end(&rig);
}
END_TEST

/* ---- deltas ----------------------------------------------------------------------------------- */

/* Brings the follower up to date, and compares all rows. */
static void send_delta(struct pair *pair, uint64_t base)
{
    rig_flush(&pair->leader);
    pair_transfer(pair, room_slot(), MSG_INSTALL_DELTA, base, /* max_rows */ 2);
}

START_TEST(a_delta_has_marks_and_removals)
{
    /* Both replicas have four senders, of whom Ann and Bob have no message left. */
    static const char *const users[] = {"ann", "bob", "cay", "dan"};
    struct pair pair;
    struct rig *leader = &pair.leader;
    pair_open(&pair, /* seed */ 1, /* rocks */ false);
    for (size_t i = 0; i < ARRAY_LEN(users); i++)
        pair_append(&pair, room, message_from("text", users[i], NULL), /* both */ true);
    pair_delete_one(&pair, room, ANNS_SEQ, BOBS_SEQ, /* both */ true);
    rig_flush(&pair.follower);

    /* Each delta has one kind of change, so that no other one hides it. First both rows are marked. */
    uint64_t base = leader->index[room_slot()];
    ck_assert_uint_eq(sweep(leader, WINDOW).names, 2);
    send_delta(&pair, base);

    /* Bob returns. */
    base = leader->index[room_slot()];
    send_as(leader, "bob");
    prove(leader, base);
    send_delta(&pair, base);

    /* Ann's row is removed. */
    base = leader->index[room_slot()];
    ck_assert_uint_eq(sweep(leader, WINDOW).names, 1);
    send_delta(&pair, base);

    ck_assert_int_eq(state_of(&pair.follower, "ann"), NONE);
    ck_assert_int_eq(state_of(&pair.follower, "bob"), ACTIVE);
    pair_close(&pair);
}
END_TEST

/* ---- the sweep -------------------------------------------------------------------------------- */

static void erase(struct rig *rig, const char *user)
{
    struct command job = {COMMAND_DELETE_JOB, .delete_job = {DELETE_JOB_BEGIN, .job = bytes_of_string("job"),
                                                             .selection.from_uid = bytes_of_string(user)}};
    apply(rig, job);
    job.delete_job.step = DELETE_JOB_END;
    apply(rig, job);
}

START_TEST(a_repeated_step_leaves_out_who_is_erased_or_back)
{
    struct rig rig = {0};
    begin(&rig);
    uint64_t cays_seq = send_as(&rig, "cay");
    rig_delete(&rig, room, BOBS_SEQ, cays_seq);
    rig_flush(&rig);

    /* A step names Ann, Bob and Cay. Its command is lost. */
    struct msg_sweep *steps = msg_sweep_new(rig.msg, room_slot(), WINDOW, /* rest */ NULL);
    struct msg_swept step = {0};
    while (step.command.users_count == 0)
        ck_assert_ok(msg_sweep_step(steps, &step, why));
    ck_assert_uint_eq(step.command.users_count, 3);

    erase(&rig, "ann");
    uint64_t last_seq = send_as(&rig, "bob");
    rig_flush(&rig);
    ck_assert_ok(msg_sweep_step(steps, &step, why));

    ck_assert_uint_eq(step.command.users_count, 1);
    ck_assert_str_eq(rig_text(&rig, step.command.users[0]), "cay");
    ck_assert_uint_eq(step.command.through_seq, last_seq);
    ck_assert_uint_eq(step.applied_index, rig.index[room_slot()]);
    msg_sweep_free(steps);
    end(&rig);
}
END_TEST

START_TEST(a_damaged_message_keeps_all_senders_of_its_channel)
{
    /* Ann has a message again, in the row after Bob's. Only that message shows that she is still there. */
    enum { ANNS_ROW = 1, ANY_BIT = 13, LATER_MESSAGES = 3 };
    struct rig rig = {0};
    begin(&rig);
    uint64_t last_seq = send_as(&rig, "ann") + LATER_MESSAGES;
    rig_fill(&rig, room, LATER_MESSAGES);
    rig_delete(&rig, room, last_seq, last_seq);
    rig_sync(&rig);
    ck_assert(memdisk_flip(rig.disk, STORE_MESSAGES, ANNS_ROW, ANY_BIT));

    struct swept swept = sweep(&rig, WINDOW);

    ck_assert(swept.has_damage);
    ck_assert_uint_eq(swept.names, 0);
    rig_close(&rig);
}
END_TEST

START_TEST(a_lost_message_keeps_all_senders_of_its_channel)
{
    for (int later_messages = 0; later_messages <= 1; later_messages++) {
        /* Ann's second message disappears from this replica, and no checksum shows it. */
        struct rig rig = {0};
        begin(&rig);
        uint64_t lost_seq = send_as(&rig, "ann");
        send_and_delete(&rig, "bob");
        for (int i = 0; i < later_messages; i++)
            send_as(&rig, "bob");
        rig_flush(&rig);

        struct store_batch *batch = store_batch_new(rig.store);
        store_remove_messages(batch, room_slot(), channel_of(room), lost_seq, lost_seq);
        ck_assert_ok(store_write(rig.store, batch, /* sync */ false, why));
        store_batch_free(batch);

        struct swept swept = sweep(&rig, WINDOW);

        ck_assert(swept.has_damage);
        ck_assert_uint_eq(swept.names, 0);
        rig_close(&rig);
    }
}
END_TEST

enum { CHANNELS = 7, USERS = 30 };

struct crowd {
    const char *channels[CHANNELS];
    bool has_sent[CHANNELS][USERS], has_message[CHANNELS][USERS];
};

/* Random users write in random channels. The higher the number of a channel, the more of its messages are deleted. */
static struct crowd send_at_random(struct rig *rig, uint64_t seed)
{
    enum { SENDS = 400 };
    struct crowd crowd = {0};
    struct rng rng = rng_of(seed);
    for (uint32_t c = 0, number = 0; c < CHANNELS; c++)
        crowd.channels[c] = rig_next_channel(rig, room_slot(), "c", &number);

    for (int i = 0; i < SENDS; i++) {
        uint64_t c = rng_below(&rng, CHANNELS), u = rng_below(&rng, USERS);
        char user[16];
        (void)snprintf(user, sizeof(user), "u%u", (unsigned)u);
        uint64_t seq = rig_append(rig, crowd.channels[c], message_from("text", user, NULL)).seq;
        crowd.has_sent[c][u] = true;

        if (rng_below(&rng, CHANNELS - 1) < c)
            rig_delete(rig, crowd.channels[c], seq, seq);
        else
            crowd.has_message[c][u] = true;
    }
    return crowd;
}

/* Checks the row of each user in each channel. Those whose messages are all deleted must have the state `departed`. */
static void assert_departed_are(struct rig *rig, const struct crowd *crowd, enum row_state departed)
{
    for (uint32_t c = 0; c < CHANNELS; c++) {
        for (uint32_t u = 0; u < USERS; u++) {
            char user[16];
            (void)snprintf(user, sizeof(user), "u%u", u);
            enum row_state expected = crowd->has_sent[c][u] ? departed : NONE;
            if (crowd->has_message[c][u])
                expected = ACTIVE;
            ck_assert_int_eq(state_in(rig, crowd->channels[c], user), expected);
        }
    }
}

START_TEST(a_sweep_finds_exactly_the_departed_with_any_window)
{
    static const uint32_t windows[] = {1, 2, CHANNELS, USERS, 1000};
    for (size_t i = 0; i < ARRAY_LEN(windows); i++) {
        struct rig rig = {0};
        rig_open_memory(&rig);
        const struct crowd crowd = send_at_random(&rig, /* seed */ i);
        purge_all(&rig);

        sweep(&rig, windows[i]);
        assert_departed_are(&rig, &crowd, IDLE);

        sweep(&rig, windows[i]);
        assert_departed_are(&rig, &crowd, NONE);

        ck_assert_uint_eq(sweep(&rig, windows[i]).names, 0);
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
        msg_result_free(rig_append_batch(rig, channel, messages, batch, /* flags */ 0));
    }
}

START_TEST(a_large_slot_is_swept_in_steps)
{
    enum { REGULARS = 100, ROWS_PER_DEPARTED = 10 };
    const uint32_t departed = 2000, rows = ROWS_PER_DEPARTED * departed;
    struct rig rig = {0};
    rig_open_rocks(&rig);

    /* Many users write once in the room, and a few regulars very often. The first message of each is deleted. */
    fill_from(&rig, room, departed, /* first */ 0, /* users */ departed);
    fill_from(&rig, room, rows, /* first */ departed, REGULARS);
    rig_delete(&rig, room, 1, departed + REGULARS);

    /* The other user rows are in small channels without deletes. */
    for (uint32_t i = 0, number = 0; i < (rows - departed) / REGULARS; i++)
        fill_from(&rig, rig_next_channel(&rig, room_slot(), "c", &number), REGULARS, /* first */ i, REGULARS);
    purge_all(&rig);

    /* The first sweep marks the rows, and the second removes them. */
    for (int round = 0; round < 2; round++) {
        struct swept swept = sweep(&rig, /* window */ departed / 2);
        ck_assert_uint_eq(swept.names, departed);
    }
    ck_assert_int_eq(state_of(&rig, "user-0"), NONE);
    end(&rig);
}
END_TEST

START_TEST(a_later_sweep_finds_what_one_of_all_channels_finds)
{
    enum { ROUNDS = 1500 };
    static const char *const users[] = {"ann", "bob", "cay", "dee"};
    struct rig rig = {0};
    struct rng rng = rng_of(147);
    struct msg_sweep_rest *rest = NULL;
    char channels[CHANNELS][32];
    uint64_t last_seqs[CHANNELS] = {0}, revision = 0, names = 0;
    uint32_t number = 0;
    rig_open_memory(&rig);
    for (uint32_t i = 0; i < CHANNELS; i++)
        snprintf(channels[i], sizeof(channels[i]), "%s", rig_next_channel(&rig, room_slot(), "c", &number));

    for (uint32_t round = 0; round < ROUNDS; round++) {
        uint64_t at = rng_below(&rng, CHANNELS), kind = rng_below(&rng, 20);
        if (kind < 8 || last_seqs[at] == 0) {
            last_seqs[at] = rig_append(&rig, channels[at], message_from("x", users[rng_below(&rng, 4)], NULL)).seq;
        } else if (kind < 12) {
            rig_delete(&rig, channels[at], 1, 1 + rng_below(&rng, last_seqs[at]));
        } else if (kind == 12) {
            purge_all(&rig);
        } else if (kind == 13) {
            raise_floor(&rig, rig.index[room_slot()]);
        } else if (kind == 14 || (kind == 15 && revision % 2 == 1)) {
            revision++;
            set_hold(&rig, revision, revision % 2 == 1 ? PLACED : LIFTED);
        } else {
            struct msg_sweep_rest *none = NULL;
            uint32_t wanted = sweep_on(&rig, WINDOW, &none, /* loses_commands */ true).names;
            ck_assert_uint_eq(sweep_on(&rig, WINDOW, &rest, rng_below(&rng, 4) == 0).names, wanted);
            names += wanted;
            free(none);
        }
    }
    ck_assert_uint_gt(names, 50);
    free(rest);
    end(&rig);
}
END_TEST

/* Ann's last message goes after a first sweep. The record of that delete is hard to find. */
START_TEST(a_later_sweep_misses_no_delete)
{
    enum { WITHOUT_NAME, AFTER_MANY, DAMAGED, CASES, MORE_THAN_A_STEP = 4100, ANY_BIT = 13 };
    for (int kind = 0; kind < CASES; kind++) {
        struct rig rig = {0};
        struct msg_sweep_rest *rest = NULL;
        char other[32];
        rig_open_memory(&rig);
        snprintf(other, sizeof(other), "%s", rig_next_channel(&rig, room_slot(), "c", &(uint32_t){0}));
        send_as(&rig, "ann");
        sweep_on(&rig, WINDOW, &rest, /* loses_commands */ false);

        for (uint64_t seq = 1; kind == AFTER_MANY && seq <= MORE_THAN_A_STEP; seq++) {
            rig_append(&rig, other, message_from("x", "", NULL));
            rig_delete(&rig, other, seq, seq);
        }
        rig_delete(&rig, room, ANNS_SEQ, ANNS_SEQ);
        if (kind == WITHOUT_NAME)
            apply(&rig, (struct command){COMMAND_FORGET, .forget = {channel_of(room), .planned_at = UINT64_MAX,
                                                                    .has_more_users = true}});
        rig_sync(&rig);
        if (kind == DAMAGED)
            ck_assert(memdisk_flip(rig.disk, STORE_DELETE_LOG, /* row */ 0, ANY_BIT));

        struct swept swept = sweep_on(&rig, WINDOW, &rest, /* loses_commands */ true);
        ck_assert_uint_eq(swept.names, 1);
        ck_assert(swept.has_damage == (kind == DAMAGED));
        free(rest);
        rig_close(&rig);
    }
}
END_TEST

START_TEST(a_sweep_reads_no_user_row_if_no_message_is_lost)
{
    struct rig rig = {0};
    struct msg_sweep_rest *rest = NULL;
    begin(&rig);
    purge_all(&rig);
    for (int i = 0; i < 3; i++) /* marks Ann's row, removes it, and sees that it is gone */
        sweep_on(&rig, WINDOW, &rest, /* loses_commands */ false);
    ck_assert_int_eq(state_of(&rig, "ann"), NONE);

    send_as(&rig, "cay");
    ck_assert_uint_eq(sweep_on(&rig, WINDOW, &rest, /* loses_commands */ false).steps, 1);
    free(rest);
    end(&rig);
}
END_TEST

Suite *suite_senders(void)
{
    return UNIT_SUITE(
        "senders", 300, a_row_is_marked_and_then_removed, a_row_waits_for_the_purge_of_a_dropped_record,
        a_row_waits_until_its_deletes_are_purged, a_row_waits_for_records_without_a_name,
        a_message_after_the_plan_prevents_the_mark, too_many_messages_after_the_plan_prevent_the_mark,
        a_message_clears_the_mark, a_message_after_the_removal_writes_a_new_row, a_hold_keeps_the_row,
        a_name_in_the_channel_id_keeps_the_row, a_delta_has_marks_and_removals,
        a_repeated_step_leaves_out_who_is_erased_or_back, a_damaged_message_keeps_all_senders_of_its_channel,
        a_lost_message_keeps_all_senders_of_its_channel, a_later_sweep_finds_what_one_of_all_channels_finds,
        a_later_sweep_misses_no_delete, a_sweep_reads_no_user_row_if_no_message_is_lost,
        a_sweep_finds_exactly_the_departed_with_any_window, a_large_slot_is_swept_in_steps);
}
