/* SPDX-License-Identifier: Apache-2.0 */
/* Many delete jobs in one slot: backpressure, lists in pages, blocks, and what the slot has proven. */
#include <stdio.h>

#include "msg/apply/users.h"
#include "msg/jobs.h"
#include "rig.h"
#include "unit.h"

Suite *suite_jobs(void);

static struct rig rig;

static struct bytes name_of(const char *kind, int number)
{
    char text[32];
    (void)snprintf(text, sizeof(text), "%s-%04d", kind, number);
    return arena_copy(&rig.arena, bytes_of_string(text));
}

static struct msg_job_result apply(uint32_t slot, struct command_delete_job job)
{
    struct msg_result *result = rig_apply(&rig, slot, &(struct command){.kind = COMMAND_DELETE_JOB, .delete_job = job});
    struct msg_job_result ret = result->job;
    msg_result_free(result);
    return ret;
}

/* Job N belongs to the operator "op-0" or "op-1", by its last bit, and begins at the time N + 1. */
static struct msg_job_result begin(uint32_t slot, int number, struct bytes users, bool blocks)
{
    return apply(slot, (struct command_delete_job){.step = DELETE_JOB_BEGIN,
                                                   .job = name_of("job", number),
                                                   .selection.from_uid = users,
                                                   .origin.operator_name = name_of("op", number % 2),
                                                   .blocks = blocks,
                                                   .began_ms = (uint64_t)number + 1});
}

static void step(uint32_t slot, enum delete_job_step what, int number)
{
    apply(slot, (struct command_delete_job){.step = (uint8_t)what, .job = name_of("job", number)});
}

static void prove(uint32_t slot, uint64_t applied, uint64_t purged)
{
    msg_result_free(
        rig_apply(&rig, slot, &(struct command){.kind = COMMAND_PROOF, .proof = {applied, purged, purged}}));
}

/* Counts the jobs on all pages of a list, and checks that they descend. */
static uint32_t count_listed(struct msg_jobs_query query)
{
    struct msg_delete_jobs page;
    struct msg_job_sort_key previous = query.below = (struct msg_job_sort_key){UINT64_MAX, UINT64_MAX};
    uint32_t count = 0;
    rig_flush(&rig);
    do {
        ck_assert_ok(msg_list_delete_jobs(rig.msg, &query, &rig.arena, &page, why));
        for (uint32_t i = 0; i < page.count; i++, count++) {
            ck_assert(msg_job_sort_key_is_below(msg_job_sort_key_of(query.list, &page.items[i]), previous));
            previous = msg_job_sort_key_of(query.list, &page.items[i]);
        }
        query.below = page.last;
    } while (page.more);
    return count;
}

START_TEST(only_running_jobs_take_a_place)
{
    rig_open_memory(&rig);
    for (int i = 0; i < RUNNING_JOBS_MAX; i++)
        ck_assert(!begin(0, i, name_of("user", i), false).is_busy);
    ck_assert(begin(0, RUNNING_JOBS_MAX, BYTES_NONE, false).is_busy);
    ck_assert_uint_eq(begin(0, 7, BYTES_NONE, false).began_ms, 8); /* a retry */
    step(0, DELETE_JOB_END, 0);
    rig_flush(&rig);
    rig_reopen(&rig);
    ck_assert(!begin(0, RUNNING_JOBS_MAX, BYTES_NONE, false).is_busy);
    ck_assert(begin(0, RUNNING_JOBS_MAX + 1, BYTES_NONE, false).is_busy);
    (void)rig_check(&rig, 0);
    rig_close(&rig);
}
END_TEST

START_TEST(the_names_of_running_jobs_are_limited)
{
    struct bytes names[SELECTION_USERS_MAX];
    int begun = 0;
    rig_open_memory(&rig);
    for (int i = 0; i < SELECTION_USERS_MAX; i++)
        names[i] = name_of("user", i);
    struct bytes users = selection_join_users(names, SELECTION_USERS_MAX, &rig.arena);
    while (begun < 100 && !begin(0, begun, users, false).is_busy)
        begun++;
    ck_assert_int_eq(begun, 15);
    ck_assert(!begin(0, 100, name_of("user", 0), false).is_busy); /* an ordinary erasure */
    step(0, DELETE_JOB_CANCEL, 3);
    ck_assert(!begin(0, begun, users, false).is_busy);
    rig_close(&rig);
}
END_TEST

START_TEST(more_slots_allow_fewer_jobs)
{
    int begun = 0;
    rig_open_memory(&rig);
    msg_free(rig.msg);
    rig.msg = msg_new(&(struct msg_options){.store = rig.store, .slot_count = 1024});
    while (begun < RUNNING_JOBS_MAX && !begin(0, begun, name_of("user", begun), false).is_busy)
        begun++;
    ck_assert_int_eq(begun, 62);
    rig_close(&rig);
}
END_TEST

/* Returns 1,000 users that only this job has. */
static struct bytes users_of(int job)
{
    struct bytes names[SELECTION_USERS_MAX];
    char kind[24];
    (void)snprintf(kind, sizeof(kind), "user-of-the-job-%d", job);
    for (int i = 0; i < SELECTION_USERS_MAX; i++)
        names[i] = name_of(kind, i);
    return selection_join_users(names, SELECTION_USERS_MAX, &rig.arena);
}

START_TEST(slots_share_the_users_of_a_job)
{
    rig_open_memory(&rig);
    struct bytes users = users_of(0);
    begin(0, 0, users, false);
    begin(1, 0, users, false);
    ck_assert_uint_eq(rig.msg->job_users.bytes, users.len);

    rig_flush(&rig);
    rig_reopen(&rig);
    step(0, DELETE_JOB_SPREAD, 0); /* a command loads its slot */
    step(1, DELETE_JOB_SPREAD, 0);
    ck_assert_uint_eq(rig.msg->job_users.bytes, users.len);

    step(0, DELETE_JOB_END, 0);
    ck_assert_uint_eq(rig.msg->job_users.bytes, users.len);
    step(1, DELETE_JOB_CANCEL, 0);
    ck_assert_uint_eq(rig.msg->job_users.bytes, 0);
    rig_close(&rig);
}
END_TEST

START_TEST(slots_share_their_rules)
{
    const struct retention_rule rule = {.name = bytes_of_string("week"), .limits.max_messages = 7};
    struct command copy = {.kind = COMMAND_RULES, .rules = {{.items = &rule, .count = 1}, .is_copy = true}};
    rig_open_memory(&rig);
    for (copy.rules.rules.revision = 1; copy.rules.rules.revision <= 2; copy.rules.rules.revision++) {
        msg_result_free(rig_apply(&rig, 0, &copy));
        msg_result_free(rig_apply(&rig, 1, &copy));
        ck_assert_ptr_eq(rig.msg->slots[0]->rules.items, rig.msg->slots[1]->rules.items);
        ck_assert_uint_eq(map_count(rig.msg->rule_sets.by_bytes), 1);
    }
    (void)rig_check(&rig, 1);
    rig_close(&rig);
}
END_TEST

static bool lacks_memory_for(struct command_delete_job job)
{
    job.job = name_of("job", 0);
    struct blob *encoded = command_encode(&(struct command){.kind = COMMAND_DELETE_JOB, .delete_job = job});
    bool ret = msg_lacks_memory_for(rig.msg, blob_bytes(encoded));
    blob_unref(encoded);
    return ret;
}

START_TEST(a_node_refuses_large_jobs_if_its_slots_have_too_many_names)
{
    rig_open_memory(&rig);
    const struct command_delete_job large = {.step = DELETE_JOB_BEGIN, .selection.from_uid = users_of(0)};

    /* It stands for many slots, each with other jobs. */
    struct slot others = {0};
    for (int i = 0; rig.msg->job_users.bytes < MSG_JOB_USERS_MAX_BYTES; i++) {
        ck_assert(!lacks_memory_for(large));
        users_begin_job(rig.msg, &others, &(struct row_delete_job){.log_index = i, .selection.from_uid = users_of(i)});
    }
    ck_assert(lacks_memory_for(large));

    const struct command_delete_job small = {.step = DELETE_JOB_BEGIN, .selection.from_uid = name_of("user", 0)};
    ck_assert(!lacks_memory_for(small));
    ck_assert(!lacks_memory_for((struct command_delete_job){.step = DELETE_JOB_CANCEL}));

    users_free_jobs(rig.msg, &others);
    ck_assert(!lacks_memory_for(large));
    rig_close(&rig);
}
END_TEST

/* Every subset of names of which some are prefixes of others. */
START_TEST(each_user_of_a_job_is_found)
{
    static const char *const all[] = {"a", "aa", "aab", "b", "bbbbbbbbbbbbbbbbbbbb", "c", "ca", "d"};
    struct arena arena;
    arena_init(&arena);
    for (unsigned subset = 1; subset < 1u << ARRAY_LEN(all); subset++) {
        struct bytes names[ARRAY_LEN(all)];
        uint32_t count = 0;
        for (size_t i = 0; i < ARRAY_LEN(all); i++)
            if (subset >> i & 1)
                names[count++] = bytes_of_string(all[i]);

        struct bytes users = selection_join_users(names, count, &arena);
        for (size_t i = 0; i < ARRAY_LEN(all); i++)
            ck_assert_int_eq(selection_has_user(users, bytes_of_string(all[i])), subset >> i & 1);
    }
    arena_done(&arena);
}
END_TEST

/* Job 0 keeps running, and job 1 has not reached all slots. */
START_TEST(lists_have_the_unfinished_jobs)
{
    enum { JOBS = 250 };
    uint64_t ended[JOBS];
    rig_open_memory(&rig);
    for (int i = 0; i < JOBS; i++) {
        begin(0, i, name_of("user", i), false);
        if (i != 1)
            step(0, DELETE_JOB_SPREAD, i);
        if (i != 0)
            step(0, DELETE_JOB_END, i);
        ended[i] = rig.index[0];
    }
    ck_assert_uint_eq(count_listed((struct msg_jobs_query){.list = MSG_JOBS_OPEN}), JOBS);
    prove(0, ended[239], ended[129]);
    prove(0, ended[10], ended[5]);    /* a proof never goes back */
    prove(0, UINT64_MAX, UINT64_MAX); /* and never beyond the log */
    ck_assert_uint_eq(count_listed((struct msg_jobs_query){.list = MSG_JOBS_NEWEST}), JOBS);
    ck_assert_uint_eq(count_listed((struct msg_jobs_query){.list = MSG_JOBS_PARTIAL}), 1);
    ck_assert_uint_eq(count_listed((struct msg_jobs_query){.list = MSG_JOBS_UNAPPLIED}), 10 + 1);
    ck_assert_uint_eq(count_listed((struct msg_jobs_query){.list = MSG_JOBS_OPEN}), 120 + 2);
    ck_assert_uint_eq(count_listed((struct msg_jobs_query){.list = MSG_JOBS_OPEN, .operator_name = name_of("op", 0)}),
                      60 + 1);
    const struct consumer_progress late = {.confirmed = ended[99]};
    ck_assert_uint_eq(
        count_listed((struct msg_jobs_query){.list = MSG_JOBS_OPEN, .consumers = &late, .consumers_count = 1}),
        150 + 2);
    struct msg_unproven unproven;
    ck_assert_int_eq(msg_find_unproven(rig.msg, 0, &unproven), OK);
    ck_assert(unproven.unapplied == ended[240] && unproven.unpurged == ended[130] &&
              unproven.job_waiting_since_ms == 241);
    (void)rig_check(&rig, 0);
    rig_close(&rig);
}
END_TEST

static struct consumer_state consumer_of(const char *prefix, uint64_t cluster, uint64_t since_index)
{
    return (struct consumer_state){{.channel_prefix = bytes_of_string(prefix), .cluster = cluster},
                                   .since_index = since_index};
}

/* Whether the slot's part of the only job waits for a consumer that has confirmed nothing. */
static bool waits_for(uint32_t slot, struct consumer_state consumer)
{
    const struct consumer_progress progress = consumer_progress_in(&consumer, consumer.stated.cluster, slot);
    return count_listed((struct msg_jobs_query){
               .slot = slot, .list = MSG_JOBS_OPEN, .consumers = &progress, .consumers_count = 1}) > 0;
}

static void begin_in_room(uint32_t slot, struct consumers consumers)
{
    struct selection room = selection_of_channel(channel_of("room-7"));
    room.foreign_consumers = consumers_list_foreign(&consumers, &room, &rig.arena);
    apply(slot, (struct command_delete_job){.step = DELETE_JOB_BEGIN, .job = name_of("job", 0), .selection = room});
    step(slot, DELETE_JOB_SPREAD, 0);
}

static void end_and_prove(uint32_t slot, uint64_t deletes)
{
    apply(slot, (struct command_delete_job){.step = DELETE_JOB_END,
                                            .job = name_of("job", 0),
                                            .deletes = deletes,
                                            .last_index = deletes > 0 ? rig.index[slot] : 0});
    prove(slot, rig.index[slot], rig.index[slot]);
}

START_TEST(a_job_without_its_channel_id_knows_foreign_consumers)
{
    struct consumer_state known[] = {consumer_of("room-", 1, 10), consumer_of("room-70", 1, 11)};
    uint32_t home = rig_slot(channel_of("room-7")), other = (home + 1) % RIG_SLOTS;
    rig_open_memory(&rig);
    for (uint32_t slot = 0; slot < RIG_SLOTS; slot++) {
        begin_in_room(slot, (struct consumers){known, .count = ARRAY_LEN(known)});
        end_and_prove(slot, 0);
    }

    ck_assert(waits_for(home, known[0]));
    ck_assert(!waits_for(home, known[1]));
    ck_assert(!waits_for(other, known[0]));

    /* Neither a later consumer nor one of a restored cluster is taken for the foreign one. */
    ck_assert(waits_for(home, consumer_of("room-", 1, 12)));
    ck_assert(waits_for(home, consumer_of("room-", 2, 11)));
    rig_close(&rig);
}
END_TEST

static void delete_first(struct channel channel, struct bytes request_id)
{
    const struct command command = {
        .kind = COMMAND_DELETE,
        .delete_ = {
            .channel = channel, .ranges = &(struct range){1, 1}, .ranges_count = 1, .origin.request_id = request_id}};
    msg_result_free(rig_apply(&rig, rig_slot(channel), &command));
}

START_TEST(a_job_finds_its_channel_id_in_its_own_records)
{
    uint32_t home = rig_slot(channel_of("room-7"));
    char hall[32] = "";
    for (int i = 0; i == 0 || rig_slot(channel_of(hall)) != home; i++)
        (void)snprintf(hall, sizeof(hall), "hall-%d", i);
    rig_open_memory(&rig);
    rig_fill(&rig, hall, 1);
    rig_fill(&rig, "room-7", 1);

    begin_in_room(home, (struct consumers){0});
    delete_first(channel_of(hall), bytes_of_string("another request"));
    delete_first(channel_of("room-7"), name_of("job", 0));
    end_and_prove(home, 1);

    ck_assert(waits_for(home, consumer_of("room-", 1, 10)));
    ck_assert(!waits_for(home, consumer_of("hall-", 1, 11)));
    rig_close(&rig);
}
END_TEST

static bool is_refused(int user)
{
    struct message_body message = message_from("text", "", "");
    message.from_uid = name_of("user", user);
    return rig_append(&rig, "room", message).err == ERR_USER_BLOCKED;
}

START_TEST(a_block_ends_with_the_last_job_that_has_it)
{
    uint32_t slot = rig_slot(channel_of("room"));
    struct msg_blocks page;
    rig_open_memory(&rig);
    for (int i = 0; i < 4; i++)
        begin(slot, i, name_of("user", MAX(i, 1)), true);
    rig_flush(&rig);
    ck_assert_ok(msg_list_blocks(rig.msg, slot, BYTES_NONE, 2, &rig.arena, &page, why));
    ck_assert(page.count == 2 && page.more && bytes_is_equal(page.users[1], name_of("user", 2)));
    ck_assert_ok(msg_list_blocks(rig.msg, slot, page.users[1], 2, &rig.arena, &page, why));
    ck_assert(page.count == 1 && !page.more && bytes_is_equal(page.users[0], name_of("user", 3)));
    step(slot, DELETE_JOB_CANCEL, 0);
    ck_assert(is_refused(1));
    step(slot, DELETE_JOB_CANCEL, 1);
    ck_assert(!is_refused(1));
    rig_flush(&rig);
    rig_reopen(&rig);
    ck_assert(!is_refused(1) && is_refused(2));
    (void)rig_check(&rig, slot);
    rig_close(&rig);
}
END_TEST

static void raise_floor(uint32_t slot)
{
    const struct command command = {.kind = COMMAND_RAISE_FLOOR, .raise_floor.floor = rig.index[slot]};
    msg_result_free(rig_apply(&rig, slot, &command));
}

/* Both jobs have ended as held in this slot. Job 1 is then cancelled, because it still runs in another. */
START_TEST(a_cancelled_job_is_not_renewed)
{
    rig_open_memory(&rig);
    for (int i = 0; i < 2; i++) {
        begin(0, i, name_of("user", i), false);
        step(0, DELETE_JOB_SPREAD, i);
        step(0, DELETE_JOB_END_HELD, i);
    }
    step(0, DELETE_JOB_CANCEL, 1);
    prove(0, rig.index[0], rig.index[0]);
    ck_assert_uint_eq(count_listed((struct msg_jobs_query){.list = MSG_JOBS_HELD}), 2);

    rig.time_ms += 1000000;
    uint64_t renewed_ms = rig.time_ms;
    raise_floor(0);
    ck_assert_uint_eq(count_listed((struct msg_jobs_query){.list = MSG_JOBS_HELD}), 1);
    ck_assert(bytes_is_equal(all_jobs(rig.msg, 0, &rig.arena).items[0].job, name_of("job", 0)));

    /* No alarm may say that the job has waited since it began. */
    struct msg_unproven unproven;
    ck_assert_int_eq(msg_find_unproven(rig.msg, 0, &unproven), OK);
    ck_assert_uint_eq(unproven.job_waiting_since_ms, renewed_ms);
    (void)rig_check(&rig, 0);
    rig_close(&rig);
}
END_TEST

Suite *suite_jobs(void)
{
    return UNIT_SUITE("jobs", 60, only_running_jobs_take_a_place, the_names_of_running_jobs_are_limited,
                      more_slots_allow_fewer_jobs, slots_share_the_users_of_a_job, slots_share_their_rules,
                      a_node_refuses_large_jobs_if_its_slots_have_too_many_names, each_user_of_a_job_is_found,
                      lists_have_the_unfinished_jobs, a_block_ends_with_the_last_job_that_has_it,
                      a_cancelled_job_is_not_renewed, a_job_without_its_channel_id_knows_foreign_consumers,
                      a_job_finds_its_channel_id_in_its_own_records);
}
