/* SPDX-License-Identifier: Apache-2.0 */
/* The marks of erasures: what they cover, how they travel, and imports that an erasure overtakes. */
#include "transfer.h"

#include <stdio.h>
#include <string.h>

#include "msg/jobs.h"
#include "msg/marks.h"
#include "unit.h"

Suite *suite_marks(void);

enum { NOW = 1000000, EARLIER = NOW - 1000 };

static struct selection of_users(const char *users)
{
    return (struct selection){.from_uid = bytes_of_string(users)};
}

static struct command begin_of(struct rig *rig, struct selection selection, uint64_t began_ms)
{
    char *id = arena_alloc(&rig->arena, 32);
    (void)snprintf(id, 32, "delete-%u", (unsigned)rig->index[0]);
    return (struct command){
        COMMAND_DELETE_JOB, COMMAND_MARKED,
        .delete_job = {DELETE_JOB_BEGIN, bytes_of_string(id), selection, .erases = true, .began_ms = began_ms}};
}

static void erase_at(struct rig *rig, struct selection selection, uint64_t began_ms)
{
    rig_run(rig, 0, begin_of(rig, selection, began_ms));
}

static enum msg_erased verdict_of(struct rig *rig, struct msg_written message)
{
    struct msg_answer answer;
    rig_flush(rig);
    ck_assert_ok(msg_ask(rig->msg, &(struct msg_query){MSG_QUERY_ERASED, .erased = {&message, .count = 1}}, &rig->arena,
                         &answer, why));
    ck_assert_uint_eq(answer.applied_index, rig->index[0]);
    return answer.erased.data[0];
}

static enum msg_erased verdict(struct rig *rig, const char *channel, const char *user, uint64_t time_ms)
{
    return verdict_of(rig, (struct msg_written){channel_of(channel), bytes_of_string(user), .time_ms = time_ms});
}

static struct marks all_marks(struct rig *rig)
{
    struct marks marks;
    rig_flush(rig);
    ck_assert_ok(msg_list_marks(rig->msg, (struct hash128){0}, &rig->arena, &marks, why));
    return marks;
}

static struct msg_delete_result add_marks(struct rig *rig, struct marks marks)
{
    struct msg_result *result = rig_apply(rig, 0, &(struct command){COMMAND_MARKS, .marks = marks});
    struct msg_delete_result ret = result->deleted;
    msg_result_free(result);
    return ret;
}

static void open_rig(struct rig *rig)
{
    *rig = (struct rig){0};
    rig_open_memory(rig);
    rig->time_ms = NOW;
}

START_TEST(a_mark_covers_what_its_user_wrote_before)
{
    struct rig rig;
    open_rig(&rig);
    ck_assert_int_eq(verdict(&rig, "room", "ann", EARLIER), MSG_NOT_ERASED);
    erase_at(&rig, of_users("ann\nbob"), NOW);

    ck_assert_int_eq(verdict(&rig, "room", "ann", NOW), MSG_ERASED_SENDER);
    ck_assert_int_eq(verdict(&rig, "renamed", "bob", 1), MSG_ERASED_SENDER);
    ck_assert_int_eq(verdict(&rig, "room", "ann", /* unknown */ 0), MSG_ERASED_SENDER);
    ck_assert_int_eq(verdict(&rig, "room", "ann", NOW + 1), MSG_NOT_ERASED);
    ck_assert_int_eq(verdict(&rig, "room", "anna", EARLIER), MSG_NOT_ERASED);
    ck_assert_int_eq(verdict(&rig, "room", "", EARLIER), MSG_NOT_ERASED);
    rig_check(&rig, 0);
    rig_close(&rig);
}
END_TEST

START_TEST(an_erasure_without_names_leaves_no_mark)
{
    struct rig rig;
    open_rig(&rig);
    erase_at(&rig, (struct selection){.before_ms = NOW, .channel_type = type_filter_of(2)}, NOW);
    ck_assert_uint_eq(all_marks(&rig).count, 0);
    rig_close(&rig);
}
END_TEST

static const char *const users[] = {"", "ann", "bob", "an"}, *const ids[] = {"a",   "a/", "a/1",  "a/12",
                                                                             "b/1", "ab", "a/1-", "a/1-2"};

static struct selection draw_selection(struct rng *rng)
{
    struct selection ret = of_users(users[rng_below(rng, ARRAY_LEN(users))]);
    uint64_t kind = rng_below(rng, ret.from_uid.len > 0 ? 3 : 2);
    if (kind < 2)
        *(kind == 0 ? &ret.channel_id : &ret.channel_prefix) = bytes_of_string(ids[rng_below(rng, ARRAY_LEN(ids))]);
    bool may_be_own = ret.from_uid.len > 0 || !selection_is_in_word(ret.channel_prefix, ret.channel_prefix.len - 1);
    ret.case_id = bytes_of_string(may_be_own && rng_below(rng, 2) ? "case" : "");
    ret.channel_type = type_filter_of((int)rng_below(rng, 3) - 1);
    ret.since_ms = rng_below(rng, 2) * rng_below(rng, 20);
    ret.before_ms = rng_below(rng, 2) * rng_below(rng, 20);
    return ret;
}

/* The marks must cover exactly what the selections of persons select, here and in a cluster that has imported them. */
START_TEST(marks_equal_their_selections)
{
    enum { ERASURES = 6 };
    for (uint64_t seed = 1; seed <= 40; seed++) {
        struct rng rng = rng_of(seed);
        struct rig rig, copy;
        struct selection selections[ERASURES];
        uint64_t began_ms[ERASURES];
        open_rig(&rig);
        open_rig(&copy);
        erase_at(&copy, of_users("someone"), NOW - seed); /* so it has a key of its own */
        for (uint32_t i = 0; i < ERASURES; i++)
            erase_at(&rig, selections[i] = draw_selection(&rng), began_ms[i] = rng_between(&rng, 1, 20));
        ck_assert_int_eq(add_marks(&copy, all_marks(&rig)).err, OK);
        ck_assert(!add_marks(&copy, all_marks(&rig)).logged);

        for (uint32_t round = 0; round < 200; round++) {
            const struct msg_written message = {
                {(uint8_t)rng_below(&rng, 3), bytes_of_string(ids[rng_below(&rng, ARRAY_LEN(ids))])},
                bytes_of_string(users[rng_below(&rng, ARRAY_LEN(users))]),
                rng_between(&rng, 1, 21),
                .was_here = round % 2};
            bool is_selected = false;
            for (const struct selection *one = selections; one < selections + ERASURES; one++)
                is_selected |= (message.was_here || one->from_uid.len > 0 || one->case_id.len > 0) &&
                               selection_has_channel(one, message.channel) && message.time_ms >= one->since_ms &&
                               (one->from_uid.len == 0 || bytes_is_equal(one->from_uid, message.from_uid)) &&
                               (one->before_ms == 0 || message.time_ms < one->before_ms) &&
                               message.time_ms <= began_ms[one - selections];
            ck_assert_int_eq(verdict_of(&rig, message) != MSG_NOT_ERASED, is_selected);
            ck_assert_int_eq(verdict_of(&copy, message) != MSG_NOT_ERASED, is_selected);
        }
        ck_assert_int_eq(verdict(&copy, "room", "someone", 1), MSG_ERASED_SENDER);
        rig_check(&rig, 0);
        rig_check(&copy, 0);
        rig_close(&rig);
        rig_close(&copy);
    }
}
END_TEST

START_TEST(many_periods_stay_apart)
{
    enum { PERIODS = 30 };
    struct rig rig;
    open_rig(&rig);
    for (uint64_t i = 1; i <= PERIODS; i++)
        erase_at(&rig, (struct selection){bytes_of_string("ann"), 100 * i * i, .before_ms = 100 * i * i + 10}, NOW);
    for (uint64_t i = 1; i <= PERIODS; i++) {
        ck_assert_int_eq(verdict(&rig, "room", "ann", 100 * i * i + 9), MSG_ERASED_SENDER);
        ck_assert_int_eq(verdict(&rig, "room", "ann", 100 * i * i + 10), MSG_NOT_ERASED);
    }
    rig_check(&rig, 0);
    rig_close(&rig);
}
END_TEST

START_TEST(a_job_that_has_spared_messages_voids_only_its_own_marks)
{
    static const uint8_t steps[] = {DELETE_JOB_END, DELETE_JOB_END_HELD, DELETE_JOB_CANCEL};
    for (size_t i = 0; i < ARRAY_LEN(steps); i++) {
        struct rig rig, copy;
        struct marks voids;
        uint64_t after = 0;
        open_rig(&rig);
        open_rig(&copy);
        erase_at(&rig, of_users("ann"), EARLIER);
        struct command begin = begin_of(&rig, of_users("ann"), NOW);
        rig_run(&rig, 0, begin);
        rig_run(&rig, 1, begin);
        rig_run(&rig, 1, (struct command){COMMAND_DELETE_JOB, .delete_job = {steps[i], .job = begin.delete_job.job}});
        rig_check(&rig, 1);

        ck_assert_int_eq(msg_list_voids(rig.msg, 1, &after, &rig.arena, &voids), OK);
        ck_assert_int_eq(add_marks(&rig, voids).err, OK);
        ck_assert_int_eq(add_marks(&copy, all_marks(&rig)).err, OK);
        for (struct rig *one = &rig; one != NULL; one = one == &rig ? &copy : NULL) {
            ck_assert_int_eq(verdict(one, "room", "ann", NOW) != MSG_NOT_ERASED, steps[i] == DELETE_JOB_END);
            ck_assert_int_eq(verdict(one, "room", "ann", EARLIER), MSG_ERASED_SENDER);
        }
        ck_assert_int_eq(msg_list_voids(rig.msg, 1, &after, &rig.arena, &voids), OK);
        ck_assert_uint_eq(voids.count, 0);
        rig_check(&rig, 0);
        rig_close(&rig);
        rig_close(&copy);
    }
}
END_TEST

START_TEST(imported_marks_have_limits)
{
    struct rig rig;
    struct mark keys[MARK_KEYS_MAX + 1] = {0};
    open_rig(&rig);
    for (uint32_t i = 0; i < ARRAY_LEN(keys); i++)
        keys[i].id.low = i + 1;
    ck_assert_int_eq(add_marks(&rig, (struct marks){keys, MARK_KEYS_MAX + 1}).err, ERR_CONFLICT);
    ck_assert_uint_eq(all_marks(&rig).count, 0);
    ck_assert_int_eq(add_marks(&rig, (struct marks){keys, MARK_KEYS_MAX}).err, OK);

    /* The clock of the other cluster was ahead. */
    const struct row_delete_job ann = {.selection = of_users("ann"), .began_ms = (uint64_t)2 * NOW};
    ck_assert(add_marks(&rig, marks_of_erasure(&ann, MARK_KEYS_MAX, &rig.arena)).logged);
    ck_assert_int_eq(verdict(&rig, "room", "ann", EARLIER), MSG_ERASED_SENDER);
    ck_assert_int_eq(verdict(&rig, "room", "ann", NOW + NOW / 2), MSG_NOT_ERASED);
    rig_close(&rig);
}
END_TEST

/* As `verdict`, but also after an install, of which the rig's index does not know. */
static enum msg_erased verdict_at(struct rig *rig, const char *user, uint64_t time_ms)
{
    const struct msg_written message = {channel_of("room"), bytes_of_string(user), .time_ms = time_ms};
    struct msg_answer answer;
    ck_assert_ok(msg_ask(rig->msg, &(struct msg_query){MSG_QUERY_ERASED, .erased = {&message, .count = 1}}, &rig->arena,
                         &answer, why));
    return answer.erased.data[0];
}

/* The clock of the slot with the late message is ahead of that of slot 0. */
START_TEST(an_extension_prolongs_the_marks_of_its_job)
{
    struct rig rig, copy;
    open_rig(&rig);
    open_rig(&copy);
    copy.time_ms = 2 * NOW;
    const struct command begin = begin_of(&rig, of_users("ann"), NOW);
    rig_run(&rig, 0, begin);
    erase_at(&rig, of_users("bob"), NOW);

    const struct mark extension =
        msg_extend_marks(&(struct msg_delete_job){.job = begin.delete_job.job, .began_ms = NOW}, NOW + 5000);
    rig_run(&rig, 0, (struct command){COMMAND_MARKS, COMMAND_EXTENDS, .marks = {&extension, 1}});
    ck_assert_int_eq(add_marks(&copy, all_marks(&rig)).err, OK);
    for (struct rig *one = &rig; one != NULL; one = one == &rig ? &copy : NULL) {
        ck_assert_int_eq(verdict(one, "room", "ann", NOW + 5000), MSG_ERASED_SENDER);
        ck_assert_int_eq(verdict(one, "room", "ann", NOW + 5001), MSG_NOT_ERASED);
        ck_assert_int_eq(verdict(one, "room", "bob", NOW + 1), MSG_NOT_ERASED);
        rig_check(one, 0);
        rig_close(one);
    }
}
END_TEST

START_TEST(installs_bring_new_and_changed_marks)
{
    static const enum msg_install_kind kinds[] = {MSG_INSTALL_DELTA, MSG_INSTALL_FULL};
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++) {
        struct pair pair;
        pair_open(&pair, /* seed */ 1, STORES_IN_MEMORY);
        struct command first = begin_of(&pair.leader, of_users("ann"), 5);
        pair_apply(&pair, 0, &first, TO_BOTH);
        rig_flush(&pair.follower);

        ck_assert_int_eq(verdict_at(&pair.follower, "bob", 9), MSG_NOT_ERASED); /* loads its filter */

        uint64_t base = pair.leader.index[0];
        erase_at(&pair.leader, of_users("ann\nbob"), 9);
        rig_flush(&pair.leader);
        pair_transfer(&pair, 0, kinds[i], kinds[i] == MSG_INSTALL_DELTA ? base : WITHOUT_BASE, /* max_rows */ 1);
        ck_assert_uint_eq(all_marks(&pair.follower).count, /* the key, two roots and three marks */ 6);
        ck_assert_int_eq(verdict_at(&pair.follower, "bob", 9), MSG_ERASED_SENDER);
        pair_close(&pair);
    }
}
END_TEST

/* Applies an import of one message of Ann as the leader would log it. */
static enum err import(struct rig *rig, uint32_t slot, uint64_t marks_index, bool *ret_has_text)
{
    const struct message_body message = message_from("her text", "ann", NULL);
    const struct command_part part = {channel_of(rig_next_channel(rig, slot, "room", &(uint32_t){0})),
                                      .messages = &message, .messages_count = 1,
                                      .originals = &(struct command_original){.timestamp_ms = EARLIER}};
    struct command command = {COMMAND_APPEND, marks_index != 0 ? COMMAND_MARKED : 0, .append = {&part, 1, marks_index}};

    rig_flush(rig);
    struct blob *encoded = command_encode(&command), *withheld = msg_withhold(rig->msg, slot, blob_bytes(encoded));
    struct bytes logged = blob_bytes(withheld != NULL ? withheld : encoded);
    *ret_has_text =
        memmem(logged.data, logged.len, "her text", 8) != NULL || memmem(logged.data, logged.len, "ann", 3) != NULL;
    blob_unref(withheld);
    blob_unref(encoded);

    struct msg_result *result = rig_apply(rig, slot, &command);
    enum err ret = result->appends[0].err;
    msg_result_free(result);
    return ret;
}

START_TEST(an_erasure_refuses_imports_that_have_not_seen_it)
{
    struct rig rig;
    bool has_text;
    open_rig(&rig);
    rig_generation(&rig, 0, /* window_ms */ 1000);
    struct command begin = begin_of(&rig, of_users("ann"), NOW);
    rig_run(&rig, 0, begin);
    uint64_t marked = begin.delete_job.marks_index = rig.index[0];
    rig_run(&rig, 1, begin);

    for (uint32_t slot = 0; slot < RIG_SLOTS; slot++) {
        ck_assert_int_eq(import(&rig, slot, marked - 1, &has_text), ERR_BUSY);
        ck_assert(!has_text);
        ck_assert_int_eq(import(&rig, slot, /* not read at all */ 0, &has_text), ERR_BUSY);
        ck_assert_int_eq(import(&rig, slot, marked, &has_text), OK);
        ck_assert(has_text);
        ck_assert_int_eq(
            rig_append(&rig, rig_next_channel(&rig, slot, "new", &(uint32_t){0}), message_from("new", "ann", NULL)).err,
            OK);
        rig_check(&rig, slot);
    }
    rig_close(&rig);
}
END_TEST

START_TEST(the_hole_of_an_erased_message_leaves_a_held_one)
{
    struct rig rig;
    open_rig(&rig);
    rig_fill(&rig, "room", 1);
    for (uint64_t seq = 1; seq <= 2; seq++) {
        const struct command_part part = {
            channel_of("room"), .messages = &(struct message_body){0}, .messages_count = 1,
            .originals = &(struct command_original){.seq = seq, .end_seq = seq, .is_erased = true}};
        struct msg_append_result result = rig_append_part(&rig, &part);
        ck_assert_int_eq(result.err, OK);
        ck_assert_int_eq(result.duplicate, seq == 1);
        ck_assert_uint_eq(result.last_seq, seq);
    }
    rig_flush(&rig);
    ck_assert_uint_eq(rig_page(&rig, "room", 1, 2, 10, false).messages_count, 1);
    rig_close(&rig);
}
END_TEST

START_TEST(the_largest_erasure_keeps_its_bound)
{
    struct rig rig;
    struct bytes names[SELECTION_USERS_MAX];
    uint32_t number = 0;
    open_rig(&rig);
    for (uint32_t i = 0; i < SELECTION_USERS_MAX; i++)
        names[i] = bytes_of_string(rig_next_channel(&rig, 0, "user", &number));
    erase_at(&rig,
             (struct selection){selection_join_users(names, SELECTION_USERS_MAX, &rig.arena),
                                .channel_prefix = bytes_of_string("tenant/")},
             NOW);
    ck_assert_uint_ge(msg_work_peak(rig.msg, COMMAND_DELETE_JOB).rows_written, 3 * SELECTION_USERS_MAX);
    ck_assert_int_eq(add_marks(&rig, all_marks(&rig)).err, OK);
    ck_assert_ok(msg_check_work(rig.msg, why));
    rig_close(&rig);
}
END_TEST

Suite *suite_marks(void)
{
    return UNIT_SUITE("marks", 300, a_mark_covers_what_its_user_wrote_before, an_erasure_without_names_leaves_no_mark,
                      marks_equal_their_selections, many_periods_stay_apart,
                      a_job_that_has_spared_messages_voids_only_its_own_marks, imported_marks_have_limits,
                      an_extension_prolongs_the_marks_of_its_job, installs_bring_new_and_changed_marks,
                      an_erasure_refuses_imports_that_have_not_seen_it, the_hole_of_an_erased_message_leaves_a_held_one,
                      the_largest_erasure_keeps_its_bound);
}
