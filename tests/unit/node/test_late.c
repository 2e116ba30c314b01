/* SPDX-License-Identifier: Apache-2.0 */
/* A request that arrives after its client has gone on deletes nothing, and replaces no newer setting. */
#include <stdlib.h>

#include "helpers.h"
#include "node/state/node_state.h"

Suite *suite_late(void);

enum { NODES = 3, SETTLE_MS = 3000, DAY_MS = 86400000 };

/* Sets the age limit of channel "c" as a request that has read it at read_index; 0 days removes it. */
static enum err set_days(struct world *world, uint64_t days, raft_index read_index)
{
    const struct command command = {
        .kind = COMMAND_SET_RETENTION,
        .flags = COMMAND_ORDERED,
        .set_retention = {test_channel("c"), .limits.own.max_age_ms = days * DAY_MS, .read_index = read_index}};
    struct test_call call;
    node_id follower = node_after(world_leader(world, 0), NODES);
    ck_assert_int_eq(test_call_command(world, follower, &call, 0, command_encode(&command), TEST_CALL_MS), OK);
    test_wait_ok(world, &call, TEST_CALL_MS);
    enum err ret = call.call.result->deleted.err;
    test_call_done(&call);
    return ret;
}

static raft_index applied(struct world *world)
{
    return test_state(world, world_leader(world, 0)).applied_index;
}

static uint64_t days_in_force(struct world *world)
{
    struct arena arena;
    struct msg_answer answer;
    const struct msg_query query = {.kind = MSG_QUERY_CHANNEL, .channel = test_channel("c")};
    arena_init(&arena);
    ck_assert_int_eq(node_ask(world_node(world, world_leader(world, 0)), &query, &arena, &answer, NULL), OK);
    arena_done(&arena);
    return answer.channel.limits.own.max_age_ms / DAY_MS;
}

/* The newer request sets another limit, sets the same one again, removes it, or removes none. */
START_TEST(a_late_limit_does_not_replace_a_newer_one)
{
    static const struct {
        uint64_t before, newer;
    } cases[] = {{60, 90}, {90, 90}, {60, 0}, {0, 0}};
    node_id leader;
    struct world *world = test_world(NODES, &leader);
    test_send(world, leader, "x");
    ck_assert_int_eq(set_days(world, cases[_i].before, applied(world)), OK);

    raft_index read_index = applied(world);
    ck_assert_int_eq(set_days(world, cases[_i].newer, read_index), OK);
    ck_assert_int_eq(set_days(world, 7, read_index), OK);
    ck_assert_uint_eq(days_in_force(world), cases[_i].newer);

    /* Sends and deletes do not stop a limit. */
    read_index = applied(world);
    test_commit(world, leader, 0, test_delete("c", 1, test_send(world, leader, "y")));
    ck_assert_int_eq(set_days(world, 7, read_index), OK);
    ck_assert_uint_eq(days_in_force(world), 7);
    world_free(world);
}
END_TEST

START_TEST(a_late_limit_does_not_outlast_its_removal_from_an_unused_channel)
{
    node_id leader;
    struct world *world = test_world(NODES, &leader);
    world_run(world, SETTLE_MS);
    raft_index read_index = applied(world);
    ck_assert_int_eq(set_days(world, 0, read_index), OK);
    ck_assert_uint_eq(test_state(world, leader).channels_count, 0);

    ck_assert_int_eq(set_days(world, 7, read_index), ERR_BUSY);
    test_send(world, leader, "x");
    ck_assert_int_eq(set_days(world, 7, read_index), ERR_BUSY);
    ck_assert_uint_eq(days_in_force(world), 0);
    world_free(world);
}
END_TEST

static bool has_hung_up;

static bool is_abandoned(void *arg)
{
    (void)arg;
    return has_hung_up;
}

/* A job for channel "c" is on a link that stalls, and a message is sent meanwhile. 0: the job's client has given up.
 * 1: it still waits. The sender's clock is wrong in both cases. */
START_TEST(a_late_command_runs_only_if_its_client_still_waits)
{
    node_id leader;
    struct world *world = test_world(NODES, &leader);
    node_id follower = node_after(leader, NODES);
    bool knows_clock = _i < 2; /* otherwise the link has stalled before the first exchange of clocks */
    if (knows_clock)
        world->machines[follower].wall_shift_ms = _i == 0 ? DAY_MS : -DAY_MS;
    world_run(world, SETTLE_MS);

    const struct command job = {.kind = COMMAND_DELETE_JOB,
                                .delete_job = {.step = DELETE_JOB_BEGIN,
                                               .job = bytes_of_string("delete-1"),
                                               .selection.channel_id = bytes_of_string("c")}};
    struct test_call call = {
        .call = {.kind = NODE_CALL_COMMAND, .command = command_encode(&job), .is_abandoned = is_abandoned}};
    has_hung_up = false;
    world->delay_ms[follower][leader] = NODE_LATE_MS + 500;
    ck_assert_int_eq(test_call_start(world, follower, &call, 2 * TEST_CALL_MS), OK);
    world_run(world, 100);
    world->delay_ms[follower][leader] = 0;

    has_hung_up = _i != 1;
    test_send(world, leader, "newer");
    if (!knows_clock)
        node_find_peer(world->machines[leader].node, follower)->clock_heard_ms = 0;
    test_wait(world, &call, 2 * TEST_CALL_MS);
    world_run(world, SETTLE_MS);
    ck_assert_int_eq(call.call.err, has_hung_up ? ERR_BAD_REQUEST : OK);
    ck_assert_uint_eq(test_count(world, leader), has_hung_up);
    test_call_done(&call);
    world_free(world);
}
END_TEST

static uint8_t replica_count(struct world *world, node_id id)
{
    struct test_call call;
    const struct node_member_change question = {.what = NODE_MEMBER_CHANGE_KINDS};
    ck_assert_int_eq(test_call_member(world, id, &call, &question, TEST_CALL_MS), OK);
    test_wait_ok(world, &call, TEST_CALL_MS);
    struct node_placement *placement = node_placement_decode(blob_bytes(call.call.answer));
    uint8_t ret = placement->replica_count;
    free(placement);
    test_call_done(&call);
    return ret;
}

/* The same for a change of the cluster. */
START_TEST(a_late_admin_call_runs_only_if_its_client_still_waits)
{
    node_id leader;
    struct world *world = test_world(NODES, &leader);
    node_id follower = node_after(leader, NODES);
    world_run(world, SETTLE_MS);

    uint8_t before = replica_count(world, leader);
    const struct node_member_change change = {.what = NODE_MEMBER_PLAN, .id = leader, .replica_count = 1};
    struct test_call call = {
        .call = {.kind = NODE_CALL_MEMBER, .command = node_member_encode(&change), .is_abandoned = is_abandoned}};
    has_hung_up = false;
    world->delay_ms[follower][leader] = NODE_LATE_MS + 500;
    ck_assert_int_eq(test_call_start(world, follower, &call, 2 * TEST_CALL_MS), OK);
    world_run(world, 100);
    world->delay_ms[follower][leader] = 0;

    has_hung_up = _i == 0;
    test_wait(world, &call, 2 * TEST_CALL_MS);
    ck_assert_int_eq(call.call.err, has_hung_up ? ERR_BAD_REQUEST : OK);
    ck_assert_uint_eq(replica_count(world, leader), has_hung_up ? before : 1);
    test_call_done(&call);
    world_free(world);
}
END_TEST

Suite *suite_late(void)
{
    Suite *suite = suite_create("late");
    TCase *tcase = tcase_create("late");
    tcase_set_timeout(tcase, 120);
    tcase_add_loop_test(tcase, a_late_limit_does_not_replace_a_newer_one, 0, 4);
    tcase_add_test(tcase, a_late_limit_does_not_outlast_its_removal_from_an_unused_channel);
    tcase_add_loop_test(tcase, a_late_command_runs_only_if_its_client_still_waits, 0, 3);
    tcase_add_loop_test(tcase, a_late_admin_call_runs_only_if_its_client_still_waits, 0, 2);
    suite_add_tcase(suite, tcase);
    return suite;
}
