/* SPDX-License-Identifier: Apache-2.0 */
/* Jobs that delete the messages of a selection, on three nodes. The simulator draws them with all faults. */
#include <stdio.h>

#include "helpers.h"
#include "node/calls/calls.h"
#include "node/limits.h"
#include "node/state/node_state.h"
#include "node/upkeep/upkeep.h"

Suite *suite_delete_job(void);

enum {
    NODES = 3,
    MINUTE_MS = 60 * NODE_SECOND_MS,
    HOUR_MS = 60 * MINUTE_MS,
    JOB_MS = 10 * NODE_SECOND_MS /* a small job has ended, and all nodes that are up have purged it */
};

static enum err send_as(struct world *world, node_id id, const char *user, const char *channel)
{
    struct message_body message = {
        .from_uid = bytes_of_string(user), .payload = bytes_of_string("text"), .payload_encoding = PAYLOAD_UTF8};
    struct command_part part = {.channel = test_channel(channel), .messages = &message, .messages_count = 1};
    struct command command = {.kind = COMMAND_APPEND, .append = {.parts = &part, .parts_count = 1}};
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, id, &call, 0, command_encode(&command), 2000), OK);
    test_wait(world, &call, 2000);
    enum err err = call.call.err == OK ? call.call.result->appends[0].err : call.call.err;
    test_call_done(&call);
    return err;
}

static void step(struct world *world, node_id id, const struct command_delete_job *deletion)
{
    struct command command = {.kind = COMMAND_DELETE_JOB, .delete_job = *deletion};
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, id, &call, 0, command_encode(&command), 2000), OK);
    test_wait(world, &call, 2000);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
}

static void begin(struct world *world, node_id id, const char *user, bool blocks)
{
    const struct command_delete_job deletion = {.step = DELETE_JOB_BEGIN,
                                                .job = bytes_of_string("job-1"),
                                                .selection.from_uid = bytes_of_string(user),
                                                .blocks = blocks,
                                                .erases = true,
                                                .origin.operator_name = bytes_of_string("ann")};
    step(world, id, &deletion);
}

/* Messages of the user, in this node's own store. */
static uint64_t count_of(struct world *world, node_id id, const char *user)
{
    struct msg_query query = {.kind = MSG_QUERY_SELECTED, .selected = {.selection.from_uid = bytes_of_string(user)}};
    struct msg_answer answer;
    struct arena arena;
    uint64_t count = 0;
    arena_init(&arena);
    do {
        ck_assert_int_eq(node_ask(world_node(world, id), &query, &arena, &answer, NULL), OK);
        for (uint32_t i = 0; i < answer.selected.channels_count; i++)
            count += answer.selected.channels[i].count;
        query.selected.next = answer.selected.next;
        query.selected.next_seq = answer.selected.next_seq;
    } while (answer.selected.more);
    arena_done(&arena);
    return count;
}

/* The job as this node knows it; its texts are in arena. */
static struct msg_delete_job job_of(struct world *world, node_id id, struct arena *arena)
{
    const struct bytes name = bytes_of_string("job-1");
    struct msg_query query = {.kind = MSG_QUERY_DELETE_JOBS, .jobs = {.ids = &name, .ids_count = 1}};
    struct msg_answer answer;
    ck_assert_int_eq(node_ask(world_node(world, id), &query, arena, &answer, NULL), OK);
    ck_assert_uint_eq(answer.delete_jobs.count, 1);
    return answer.delete_jobs.items[0];
}

enum { MESSAGES_OF_BOB = 105, MESSAGES_OF_ANN = 15 };

static void fill(struct world *world, node_id id)
{
    static const char *const channels[] = {"a", "b", "c"};
    for (int i = 0; i < 60; i++) {
        ck_assert_int_eq(send_as(world, id, "bob", channels[i % 3]), OK);
        ck_assert_int_eq(send_as(world, id, i % 4 == 0 ? "ann" : "bob", channels[i % 3]), OK);
    }
    ck_assert_uint_eq(count_of(world, id, "bob"), MESSAGES_OF_BOB);
}

START_TEST(a_job_is_proven_when_every_member_has_deleted)
{
    struct arena arena;
    arena_init(&arena);
    node_id leader;
    struct world *world = test_world(NODES, &leader);
    node_id down = node_after(leader, NODES);
    fill(world, leader);
    world_run(world, NODE_LAZY_SYNC_MS);

    /* A job erases bob while a member is down. A message that he sends later stays. */
    world_crash(world, down, MEMDISK_KEEP_ALL);
    begin(world, leader, "bob", /* blocks */ false);
    ck_assert_int_eq(send_as(world, leader, "bob", "a"), OK);
    world_run(world, JOB_MS);

    /* On the others, the messages and the name are gone, and the purge is due. But the job is not proven. */
    ck_assert_uint_eq(count_of(world, leader, "bob"), 1);
    ck_assert_uint_eq(count_of(world, leader, "ann"), MESSAGES_OF_ANN);
    ck_assert_uint_gt(test_state(world, leader).erase, 0);
    struct msg_delete_job job = job_of(world, leader, &arena);
    ck_assert_int_eq(job.state, DELETE_JOB_DONE);
    ck_assert_uint_eq(job.messages, MESSAGES_OF_BOB);
    ck_assert_uint_eq(job.selection.from_uid.len, 0);
    ck_assert(!job.is_applied_everywhere);
    ck_assert(!job.is_purged_everywhere);

    test_start(world, down);
    world_run(world, JOB_MS);

    for (node_id id = 1; id <= NODES; id++) {
        ck_assert_uint_eq(count_of(world, id, "bob"), 1);
        job = job_of(world, id, &arena);
        ck_assert_int_eq(job.state, DELETE_JOB_DONE);
        ck_assert_uint_eq(job.messages, MESSAGES_OF_BOB);
        ck_assert_uint_eq(job.selection.from_uid.len, 0);
        ck_assert(job.is_applied_everywhere);
        ck_assert(job.is_purged_everywhere);
    }
    arena_done(&arena);
    world_free(world);
}
END_TEST

START_TEST(a_job_deletes_only_what_it_selects)
{
    struct arena arena;
    arena_init(&arena);
    struct world *world = test_world(1, NULL);
    fill(world, 1);
    ck_assert_int_eq(send_as(world, 1, "eve", "a"), OK);
    ck_assert_int_eq(send_as(world, 1, "eve", "ab"), OK);
    ck_assert_int_eq(send_as(world, 1, "ann", "ab"), OK);
    struct command_delete_job deletion = {
        .step = DELETE_JOB_BEGIN,
        .job = bytes_of_string("job-1"),
        .selection = {.from_uid = bytes_of_string("ann\neve"), .channel_id = bytes_of_string("a")}};
    step(world, 1, &deletion);
    world_run(world, 3000);
    struct msg_delete_job job = job_of(world, 1, &arena);
    ck_assert_uint_eq(job.messages, 6);
    ck_assert_uint_eq(job.selection.from_uid.len + job.selection.channel_id.len, 0);
    ck_assert_uint_eq(job.selection.withheld, SELECTION_FROM_UID | SELECTION_CHANNEL_ID);
    ck_assert_uint_eq(count_of(world, 1, "ann\neve"), 12);

    ck_assert_int_eq(send_as(world, 1, "eve", "a"), OK);
    step(world, 1, &deletion); /* a repeated command begins nothing */
    deletion.job = bytes_of_string("job-2");
    deletion.selection = (struct selection){.channel_prefix = bytes_of_string("b")};
    step(world, 1, &deletion);
    world_run(world, 3000);
    ck_assert_uint_eq(count_of(world, 1, "eve"), 2);
    ck_assert_uint_eq(count_of(world, 1, ""), 120 + 4 - 6 - 40);
    arena_done(&arena);
    world_free(world);
}
END_TEST

/* Also if its messages were being searched when it was cancelled. */
START_TEST(the_backlog_of_one_operator_does_not_hold_up_another)
{
    enum { BACKLOG = 30 };
    struct test_call calls[BACKLOG];
    char names[BACKLOG][16];
    struct arena arena;
    node_id leader;
    struct world *world = test_world(3, &leader);
    arena_init(&arena);
    ck_assert_int_eq(send_as(world, leader, "bob", "a"), OK);
    for (int i = 0; i < BACKLOG; i++) {
        snprintf(names[i], sizeof(names[i]), "user-%d", i);
        ck_assert_int_eq(send_as(world, leader, names[i], "a"), OK);
    }
    for (int i = 0; i < BACKLOG; i++) {
        const struct command command = {.kind = COMMAND_DELETE_JOB,
                                        .delete_job = {.step = DELETE_JOB_BEGIN,
                                                       .job = bytes_of_string(names[i]),
                                                       .selection.from_uid = bytes_of_string(names[i]),
                                                       .origin.operator_name = bytes_of_string("busy")}};
        ck_assert_int_eq(test_call_command(world, leader, &calls[i], 0, command_encode(&command), 2000), OK);
    }
    begin(world, leader, "bob", false);
    world_run(world, 10000);
    struct msg_delete_job job = job_of(world, leader, &arena);
    ck_assert_uint_eq(job.messages, 1);
    ck_assert_uint_lt(job.last_index - job.log_index, BACKLOG / 3);
    for (int i = 0; i < BACKLOG; i++)
        test_call_done(&calls[i]);
    arena_done(&arena);
    world_free(world);
}
END_TEST

START_TEST(a_cancelled_job_deletes_nothing_more)
{
    struct world *world = test_world(1, NULL);
    struct machine *machine = &world->machines[1];
    fill(world, 1);
    machine->is_background_stalled = true;
    begin(world, 1, "bob", false);
    world_run(world, 1000);
    ck_assert(machine_background(machine)); /* lists the jobs */
    world_run(world, 1000);
    step(world, 1, &(struct command_delete_job){.step = DELETE_JOB_CANCEL, .job = bytes_of_string("job-1")});
    ck_assert_uint_eq(count_of(world, 1, "bob"), 105);
    machine->is_background_stalled = false;
    world_run(world, 5000);
    ck_assert_uint_eq(count_of(world, 1, "bob"), 105);
    world_free(world);
}
END_TEST

/* After a kill, the cancellation is only in the Raft log. The node leads again before it has applied it. */
START_TEST(a_restart_does_not_continue_a_cancelled_job)
{
    struct world *world = test_world(1, NULL);
    struct machine *machine = &world->machines[1];
    struct raft_status status = {0};
    fill(world, 1);
    machine->is_background_stalled = true;
    begin(world, 1, "bob", false);
    ck_assert_int_eq(store_flush(machine->store, NULL), OK);
    step(world, 1, &(struct command_delete_job){.step = DELETE_JOB_CANCEL, .job = bytes_of_string("job-1")});
    world_crash(world, 1, 0);
    machine->is_background_stalled = false;
    test_start(world, 1);
    machine->is_disk_stalled = true;
    for (int i = 0; i < 200 && (status.role != RAFT_LEADER || status.commit < status.last.index); i++) {
        (void)machine_disk(machine, false);
        world_run(world, 20);
        ck_assert(node_group_status(world_node(world, 1), 0, &status));
    }
    ck_assert_uint_lt(status.applied, status.commit);
    world_run(world, 3000);
    machine->is_disk_stalled = false;
    world_run(world, 10000);
    ck_assert_uint_eq(count_of(world, 1, "bob"), 105);
    world_free(world);
}
END_TEST

START_TEST(a_blocked_user_cannot_send)
{
    struct arena arena;
    arena_init(&arena);
    struct world *world = test_world(1, NULL);
    fill(world, 1);
    begin(world, 1, "bob", true);
    ck_assert_int_eq(send_as(world, 1, "bob", "a"), ERR_USER_BLOCKED);
    world_run(world, 5000);
    ck_assert_uint_eq(count_of(world, 1, "bob"), 0);
    ck_assert_uint_eq(job_of(world, 1, &arena).state, 1);
    ck_assert_uint_eq(job_of(world, 1, &arena).selection.from_uid.len, 3); /* as long as the block */
    ck_assert_int_eq(send_as(world, 1, "bob", "a"), ERR_USER_BLOCKED);
    ck_assert_int_eq(send_as(world, 1, "ann", "a"), OK);
    step(world, 1,
         &(struct command_delete_job){.step = DELETE_JOB_UNBLOCK, .selection.from_uid = bytes_of_string("bob")});
    ck_assert_int_eq(send_as(world, 1, "bob", "a"), OK);
    ck_assert_uint_eq(job_of(world, 1, &arena).selection.from_uid.len, 0);
    arena_done(&arena);
    world_free(world);
}
END_TEST

static struct node_overdue overdue_of(struct world *world, node_id id, enum node_work work)
{
    struct node_metrics metrics;
    node_get_metrics(world_node(world, id), &metrics);
    return metrics.overdue[work];
}

/* In "c", the delete of bob's message would need damaged rows, and stop the slot. In "d", a damaged message of someone
 * else comes before his second one. */
START_TEST(a_job_that_meets_damage_does_not_stop_others)
{
    struct world *world = test_world(1, NULL);
    static const char *const sends[][2] = {{"eve", "c"}, {"eve", "c"}, {"bob", "c"}, {"eve", "c"}, {"eve", "c"},
                                           {"eve", "c"}, {"bob", "d"}, {"eve", "d"}, {"eve", "d"}, {"eve", "d"},
                                           {"bob", "d"}, {"eve", "d"}, {"bob", "e"}, {"ann", "f"}};
    for (size_t i = 0; i < ARRAY_LEN(sends); i++)
        ck_assert_int_eq(send_as(world, 1, sends[i][0], sends[i][1]), OK);
    world_run(world, 2000);
    ck_assert(memdisk_spoil(world->machines[1].disk, STORE_MESSAGES, 1, 2));
    ck_assert(memdisk_flip(world->machines[1].disk, STORE_MESSAGES, 8, 12));
    begin(world, 1, "bob", false);
    step(world, 1,
         &(struct command_delete_job){
             .step = DELETE_JOB_BEGIN, .job = bytes_of_string("job-2"), .selection.from_uid = bytes_of_string("ann")});
    world_run(world, 10000);
    ck_assert_uint_eq(count_of(world, 1, "ann"), 0);
    struct arena arena;
    arena_init(&arena);
    ck_assert_uint_eq(job_of(world, 1, &arena).messages, 3);
    arena_done(&arena);
    world_run(world, 3600000);
    ck_assert_str_eq(overdue_of(world, 1, NODE_WORK_JOB).blocked_by, "damaged");
    world_free(world);
}
END_TEST

START_TEST(a_job_that_waits_for_a_member_becomes_overdue)
{
    enum { ALLOWED_MS = HOUR_MS, MARGIN_MS = 10 * NODE_SECOND_MS };
    node_id leader;
    struct world *world = test_world(NODES, &leader);
    node_id stopped_follower = node_after(leader, NODES);
    ck_assert_int_eq(send_as(world, leader, "bob", "c"), OK);

    /* The job cannot be proven without the follower. */
    world_stop(world, stopped_follower);
    begin(world, leader, "bob", /* blocks */ false);
    world_run(world, ALLOWED_MS - MARGIN_MS);
    for (int work = 0; work < NODE_WORKS; work++)
        ck_assert_uint_eq(overdue_of(world, leader, (enum node_work)work).ms, 0);

    /* Now it is late by about the margin. */
    world_run(world, 2 * MARGIN_MS);
    struct node_overdue late = overdue_of(world, leader, NODE_WORK_JOB);
    ck_assert_uint_gt(late.ms, MARGIN_MS / 2);
    ck_assert_uint_lt(late.ms, MARGIN_MS + MARGIN_MS / 2);
    ck_assert_int_eq(late.slot, 0);
    ck_assert_str_eq(late.blocked_by, "replica_behind");

    test_start(world, stopped_follower);
    world_run(world, 2 * JOB_MS);
    ck_assert_uint_eq(overdue_of(world, leader, NODE_WORK_JOB).ms, 0);
    world_free(world);
}
END_TEST

START_TEST(a_job_without_progress_becomes_overdue)
{
    struct world *world = test_world(1, NULL);
    char id[NODE_JOB_ID_BYTES];
    world->machines[1].is_background_stalled = true;
    ck_assert_int_eq(node_start_check(world_node(world, 1), -1, id, NULL), OK);
    world_run(world, 3590000);
    ck_assert_uint_eq(overdue_of(world, 1, NODE_WORK_JOB).ms, 0);
    world_run(world, 20000);
    ck_assert_str_eq(overdue_of(world, 1, NODE_WORK_JOB).blocked_by, "no_progress");
    world->machines[1].is_background_stalled = false;
    world_run(world, 20000);
    ck_assert_uint_eq(overdue_of(world, 1, NODE_WORK_JOB).ms, 0);
    world_free(world);
}
END_TEST

START_TEST(blocked_work_is_reported_until_it_is_done)
{
    node_id leader;
    struct world_options options;
    world_options_init(&options, 3, 1);
    options.node.erase_deadline_ms = 60000;
    options.node.delete_log_retention_ms = 60000;
    struct world *world = test_world_of(&options, &leader);
    ck_assert_int_eq(send_as(world, leader, "bob", "c"), OK);
    node_id stopped_follower = node_after(leader, 3);
    world_stop(world, stopped_follower);
    world->machines[leader].is_background_stalled = true;
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, leader, &call, 0, test_delete("c", 1, 1), 2000), OK);
    test_wait(world, &call, 2000);
    test_call_done(&call);
    world_run(world, 3700000);
    ck_assert_uint_gt(overdue_of(world, leader, NODE_WORK_PURGE).ms, 3600000);
    ck_assert_uint_gt(overdue_of(world, leader, NODE_WORK_EXPIRY).ms, 3000000);
    ck_assert_str_eq(overdue_of(world, leader, NODE_WORK_DELETE_LOG).blocked_by, "replica_behind");
    world->machines[leader].is_background_stalled = false;
    test_start(world, stopped_follower);
    world_run(world, 60000);
    for (int work = 0; work < NODE_WORKS; work++)
        ck_assert_uint_eq(overdue_of(world, leader, (enum node_work)work).ms, 0);
    world_free(world);
}
END_TEST

static uint32_t count_jobs(struct world *world, node_id id)
{
    struct msg_answer answer;
    struct arena arena;
    arena_init(&arena);
    const struct msg_query all = {.kind = MSG_QUERY_DELETE_JOBS,
                                  .jobs = {.list = MSG_JOBS_NEWEST, .below = {UINT64_MAX, 0}}};
    ck_assert_int_eq(node_ask(world_node(world, id), &all, &arena, &answer, NULL), OK);
    arena_done(&arena);
    return answer.delete_jobs.count;
}

START_TEST(an_old_job_is_removed_from_a_slot_without_deletes)
{
    enum { RETENTION_MS = MINUTE_MS };
    node_id leader;
    struct world_options options;
    world_options_init(&options, NODES, /* seed */ 1);
    options.node.delete_log_retention_ms = RETENTION_MS;
    struct world *world = test_world_of(&options, &leader);

    /* The job finds no message, and no delete follows it. */
    begin(world, leader, "bob", /* blocks */ false);
    world_run(world, RETENTION_MS - NODE_COLLECT_INTERVAL_MS);
    ck_assert_uint_eq(count_jobs(world, leader), 1);

    /* After a restart, only its row tells the nodes that there is something to remove. */
    for (node_id id = 1; id <= NODES; id++)
        world_stop(world, id);
    for (node_id id = 1; id <= NODES; id++)
        test_start(world, id);
    world_run(world, RETENTION_MS);

    for (node_id id = 1; id <= NODES; id++)
        ck_assert_uint_eq(count_jobs(world, id), 0);
    world_free(world);
}
END_TEST

static void run_command(struct world *world, struct blob *command)
{
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, 1, &call, 0, command, 2000), OK);
    test_wait(world, &call, 2000);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
}

static void confirm_all(struct world *world, const char *name, const char *prefix)
{
    struct node_slot slot;
    world_run(world, 200); /* until the node shows its applied index */
    ck_assert(node_get_slot(world_node(world, 1), 0, &slot));
    ck_assert_uint_gt(slot.applied_index, 0);
    struct command command = {.kind = COMMAND_CONSUMER,
                              .consumer.stated = {.name = bytes_of_string(name),
                                                  .channel_prefix = bytes_of_string(prefix),
                                                  .cluster = node_history(world_node(world, 1)),
                                                  .indexes = &slot.applied_index,
                                                  .slots_count = 1}};
    command.consumer.action = CONSUMER_REMOVE; /* so that it begins at this cursor */
    run_command(world, command_encode(&command));
    command.consumer.action = CONSUMER_CREATE;
    run_command(world, command_encode(&command));
}

START_TEST(a_consumer_that_does_not_confirm_becomes_overdue)
{
    struct world *world = test_world(1, NULL);
    struct node_metrics metrics;
    ck_assert_int_eq(send_as(world, 1, "bob", "c"), OK);
    confirm_all(world, "search", "");
    confirm_all(world, "unconcerned", "d");
    world_run(world, 60000);
    run_command(world, test_delete("c", 1, 1));
    world_run(world, 3590000);
    node_get_metrics(world_node(world, 1), &metrics);
    ck_assert(metrics.consumer_lag_s >= 3585 && metrics.consumer_lag_s <= 3595);
    ck_assert_uint_eq(metrics.overdue[NODE_WORK_CONSUMER].ms, 0);
    world_run(world, 20000);
    ck_assert_pstr_eq(overdue_of(world, 1, NODE_WORK_CONSUMER).blocked_by, "unconfirmed");
    confirm_all(world, "search", "");
    world_run(world, 20000);
    node_get_metrics(world_node(world, 1), &metrics);
    ck_assert_uint_eq(metrics.consumer_lag_s + metrics.overdue[NODE_WORK_CONSUMER].ms, 0);
    world_free(world);
}
END_TEST

/* Sends must not wait behind the ENDs of all jobs. A single node has no witness, which would space them out. */
START_TEST(a_backlog_ends_in_steps)
{
    enum { JOBS = 600 };
    char name[32];
    node_id leader;
    struct world *world = test_world(1, &leader);
    world->machines[leader].is_background_stalled = true;
    for (int i = 0; i < JOBS; i++) {
        snprintf(name, sizeof(name), "job-%d", i);
        step(world, leader,
             &(struct command_delete_job){
                 .step = DELETE_JOB_BEGIN, .job = bytes_of_string(name), .selection.from_uid = bytes_of_string(name)});
    }
    world_run(world, 5000);
    const struct group *group = &world_node(world, leader)->groups[0];
    raft_index before = group->applied;
    world->machines[leader].slow_ms = 20;
    world->machines[leader].is_background_stalled = false;
    for (int ms = 0; ms < 10000 && group->applied < before + JOBS; ms++) {
        world_run(world, 1);
        ck_assert_uint_lt(group->last.index - group->applied, JOBS / 2);
    }
    ck_assert_uint_ge(group->applied, before + JOBS);
    world_free(world);
}
END_TEST

/* Jobs and retention take the names for their commands from stored rows, which an install may have brought. */
START_TEST(a_command_with_an_invalid_stored_name_is_not_proposed)
{
    struct world *world = test_world(1, NULL);
    (void)test_send(world, 1, "text");
    struct group *group = &world_node(world, 1)->groups[0];
    const struct command command = {
        .kind = COMMAND_DELETE,
        .delete_ = {.channel = test_channel("\xff"), .ranges = &(struct range){1, 1}, .ranges_count = 1}};
    ck_assert_int_eq(upkeep_check_command(group, &command, NULL), ERR_CORRUPT);
    ck_assert_int_eq(route_propose_own(group, &command, &(struct raft_pos){0}), ERR_BAD_CHANNEL);
    world_free(world);
}
END_TEST

START_TEST(the_leader_ends_a_large_job_in_parts)
{
    static struct message_body messages[SELECTION_USERS_MAX];
    static char texts[SELECTION_USERS_MAX][16];
    struct bytes names[SELECTION_USERS_MAX];
    struct arena arena;
    arena_init(&arena);
    struct world *world = test_world(1, NULL);
    for (int i = 0; i < SELECTION_USERS_MAX; i++) {
        (void)snprintf(texts[i], sizeof(texts[i]), "u%d", i);
        messages[i].from_uid = names[i] = bytes_of_string(texts[i]);
    }
    for (char id[] = "a"; id[0] <= 'z'; id[0]++) {
        const struct command_part part = {test_channel(id), .messages = messages,
                                          .messages_count = SELECTION_USERS_MAX};
        struct blob *command = command_encode(&(struct command){COMMAND_APPEND, .append = {&part, 1}});
        struct test_call call;
        ck_assert_int_eq(test_call_command(world, 1, &call, 0, command, 2000), OK);
        test_wait(world, &call, 2000);
        test_call_done(&call);
    }

    /* Most rows of these users stay, so each END must begin where the previous one has stopped. */
    const struct selection selection = {.from_uid = selection_join_users(names, SELECTION_USERS_MAX, &arena),
                                        .channel_id = bytes_of_string("m")};
    step(world, 1, &(struct command_delete_job){DELETE_JOB_BEGIN, bytes_of_string("job-1"), .selection = selection});
    world_run(world, 5000);
    struct msg_delete_job job = job_of(world, 1, &arena);
    ck_assert(job.state == DELETE_JOB_DONE && job.messages == SELECTION_USERS_MAX);
    ck_assert_uint_eq(count_of(world, 1, "u999"), 25);
    arena_done(&arena);
    world_free(world);
}
END_TEST

START_TEST(a_forced_collection_continues_until_it_is_done)
{
    enum { JOBS = WORK_FLOOR_JOBS + 2 }; /* more than one command removes */
    enum { ENTRIES_PER_JOB = 2 };        /* its begin and its end */
    struct world *world = test_world(/* nodes */ 1, NULL);
    for (int i = 0; i < JOBS; i++) {
        char id[16];
        (void)snprintf(id, sizeof(id), "job-%d", i);
        step(world, 1,
             &(struct command_delete_job){.step = DELETE_JOB_BEGIN, .job = bytes_of_string(id), .erases = true});
    }
    world_run(world, 2 * JOB_MS);

    struct test_call call = {.call = {.kind = NODE_CALL_COLLECT, .collect.force_floor = true}};
    ck_assert_int_eq(test_call_start(world, 1, &call, TEST_CALL_MS), OK);
    test_wait_ok(world, &call, TEST_CALL_MS);

    ck_assert_uint_gt(call.call.admin->floor_after, ENTRIES_PER_JOB * WORK_FLOOR_JOBS);
    ck_assert_uint_eq(call.call.admin->floor_after, test_state(world, 1).requested_floor);
    test_call_done(&call);
    world_free(world);
}
END_TEST

/* Removes all that an operator can remove from the delete log. Returns whether the job is left. */
static bool has_job_after_forced_collection(struct world *world, node_id id)
{
    struct test_call call = {.call = {.kind = NODE_CALL_COLLECT, .collect.force_floor = true}};
    ck_assert_int_eq(test_call_start(world, id, &call, TEST_CALL_MS), OK);
    test_wait_ok(world, &call, TEST_CALL_MS);
    test_call_done(&call);

    const struct bytes name = bytes_of_string("job-1");
    struct msg_query query = {.kind = MSG_QUERY_DELETE_JOBS, .jobs = {.ids = &name, .ids_count = 1}};
    struct msg_answer answer;
    struct arena arena;
    arena_init(&arena);
    ck_assert_int_eq(node_ask(world_node(world, id), &query, &arena, &answer, NULL), OK);
    arena_done(&arena);
    return answer.delete_jobs.count == 1;
}

START_TEST(a_forced_collection_keeps_a_job_until_all_have_purged_it)
{
    node_id leader;
    struct world *world = test_world(NODES, &leader);
    node_id down = node_after(leader, NODES);
    ck_assert_int_eq(send_as(world, leader, "bob", "a"), OK);
    world_run(world, NODE_LAZY_SYNC_MS);

    world_crash(world, down, MEMDISK_KEEP_ALL);
    begin(world, leader, "bob", /* blocks */ false);
    world_run(world, JOB_MS);
    ck_assert_uint_eq(count_of(world, leader, "bob"), 0);
    ck_assert(has_job_after_forced_collection(world, leader));

    test_start(world, down);
    world_run(world, 2 * JOB_MS);
    ck_assert(!has_job_after_forced_collection(world, leader));
    world_free(world);
}
END_TEST

Suite *suite_delete_job(void)
{
    return UNIT_SUITE("delete_job", 60, a_job_is_proven_when_every_member_has_deleted,
                      a_job_deletes_only_what_it_selects, the_backlog_of_one_operator_does_not_hold_up_another,
                      a_cancelled_job_deletes_nothing_more, a_restart_does_not_continue_a_cancelled_job,
                      a_blocked_user_cannot_send, a_job_that_meets_damage_does_not_stop_others,
                      a_job_that_waits_for_a_member_becomes_overdue, a_job_without_progress_becomes_overdue,
                      blocked_work_is_reported_until_it_is_done, an_old_job_is_removed_from_a_slot_without_deletes,
                      a_consumer_that_does_not_confirm_becomes_overdue, a_backlog_ends_in_steps,
                      a_command_with_an_invalid_stored_name_is_not_proposed, the_leader_ends_a_large_job_in_parts,
                      a_forced_collection_continues_until_it_is_done,
                      a_forced_collection_keeps_a_job_until_all_have_purged_it);
}
