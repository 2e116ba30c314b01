/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster time with wrong clocks, and with machines that start or were frozen. */
#include <stdlib.h>
#include <string.h>

#include "helpers.h"
#include "node/state/clock.h"

Suite *suite_time(void);

#define HOUR_MS INT64_C(3600000)
#define DAY_MS (24 * HOUR_MS)

static struct world *time_world(uint32_t nodes)
{
    struct world_options options;
    world_options_init(&options, nodes, 1);
    options.has_handshakes = true;
    options.node.replica_count = 3;
    struct world *world = test_world_of(&options, NULL);
    world_run(world, 10000);
    return world;
}

static void shift_all(struct world *world, int64_t shift_ms)
{
    for (node_id id = 1; id <= world->nodes; id++)
        world->machines[id].wall_shift_ms = shift_ms;
}

static void expect_true_time(struct world *world, node_id id)
{
    ck_assert_int_lt(llabs((int64_t)(node_time_ms(world_node(world, id)) - world_true_ms(world))), 5000);
}

static void expect_alarm(struct world *world, node_id id, enum node_alarm_kind kind, const char *text)
{
    struct node_alarm alarm;
    ck_assert(test_alarm(world, id, kind, &alarm));
    ck_assert_msg(strstr(alarm.detail, text) != NULL, "%s", alarm.detail);
    ck_assert_uint_eq(alarm.count, 1);
}

static void expect_lag(struct world *world, bool lags)
{
    struct node_alarm alarm;
    for (node_id id = 1; id <= world->nodes; id++) {
        ck_assert(time_is_known(world_node(world, id)));
        ck_assert_int_eq(node_hiding(world_node(world, id)).deletes_lag, lags);
        ck_assert_int_eq(test_alarm(world, id, NODE_ALARM_CLOCK_JUMPED, &alarm), lags);
    }
}

/* Returns how far the expiry time of a node is ahead of the true time. */
static int64_t expiry_error_ms(struct world *world, node_id id)
{
    return (int64_t)(node_ago_ms(world_node(world, id), 0) - world_true_ms(world));
}

/* Lets time pass in a few long steps. */
static void elapse(struct world *world, int64_t ms)
{
    for (int i = 0; i < 4; i++) {
        world_advance(world, (uint64_t)ms * 250);
        world_run(world, 2500);
    }
}

START_TEST(a_node_has_no_time_until_a_majority_agrees)
{
    static struct node_cluster cluster;
    struct world *world = time_world(3);
    world->machines[2].wall_shift_ms = -75 * DAY_MS;
    world_stop(world, 1);
    world_stop(world, 3);
    test_start(world, 1);
    world_run(world, 30000);
    node_get_cluster(world_node(world, 1), &cluster);
    ck_assert(!test_is_ready(&cluster) && strstr(cluster.notice, "clocks") != NULL);
    expect_alarm(world, 1, NODE_ALARM_CLOCK_UNCONFIRMED,
                 "writes are refused and nothing is deleted by age until the clocks of 2");
    expect_alarm(world, 2, NODE_ALARM_CLOCK_UNCONFIRMED, "2 can be reached: correct their clocks");
    expect_alarm(world, 2, NODE_ALARM_CLOCK_WRONG, "behind");
    ck_assert(time_is_known(world_node(world, 2)));
    test_start(world, 3);
    world_run(world, 6000);
    expect_lag(world, false);
    for (node_id id = 1; id <= 3; id++)
        expect_true_time(world, id);
    world_free(world);
}
END_TEST

/* With three replicas, two nodes of five can lead a slot, and delete in it. */
START_TEST(two_wrong_clocks_of_five_move_no_time)
{
    struct world *world = time_world(5);
    for (node_id id = 3; id <= 5; id++)
        world_stop(world, id);
    shift_all(world, 23 * HOUR_MS);
    world_run(world, 30000);
    expect_true_time(world, 1);
    expect_alarm(world, 1, NODE_ALARM_CLOCK_UNCONFIRMED, "start or reconnect the others");
    world_free(world);
}
END_TEST

/* The boot clock of a frozen virtual machine stands still, too. */
START_TEST(a_frozen_machine_proposes_nothing_with_its_old_time)
{
    struct world *world = time_world(3);
    struct machine *machine = &world->machines[3];
    machine->is_paused = true;
    machine->rate_percent = 0;
    world_run(world, 15000);
    world_advance(world, 30 * DAY_MS * 1000);
    world_run(world, 15000);
    machine->is_paused = false;
    machine->rate_percent = 100;
    machine->wall_shift_ms = -(int64_t)(world_true_ms(world) - node_time_ms(machine->node));
    world_run(world, 2500);
    ck_assert(!time_is_known(machine->node));
    expect_alarm(world, 3, NODE_ALARM_CLOCK_UNCONFIRMED, "writes are refused");
    world_run(world, 11000);
    expect_true_time(world, 3);
    expect_lag(world, false);
    world_free(world);
}
END_TEST

static void restart_all(struct world *world)
{
    for (node_id id = 1; id <= world->nodes; id++)
        world_crash(world, id, 0);
    for (node_id id = 1; id <= world->nodes; id++)
        test_start(world, id);
    world_run(world, 30000);
}

/* _i: a single node, or three. */
START_TEST(a_wrong_hour_gains_ten_hours_however_often_nodes_restart)
{
    struct world *world = time_world(_i == 0 ? 1 : 3);
    for (int round = 1; round <= 4; round++) {
        shift_all(world, round * 6 * DAY_MS);
        restart_all(world);
        elapse(world, HOUR_MS / 4 - 40000);
        expect_lag(world, true);
    }
    expect_alarm(world, 1, NODE_ALARM_CLOCK_JUMPED, "deleted 24 days late");
    ck_assert_int_gt(expiry_error_ms(world, 1), 8 * HOUR_MS);
    ck_assert_int_le(expiry_error_ms(world, 1), 9 * HOUR_MS);

    shift_all(world, 0);
    world_run(world, 15000);
    expect_lag(world, false);
    expect_true_time(world, 1);
    world_free(world);
}
END_TEST

START_TEST(a_long_suspension_gains_no_more_than_an_hour_does)
{
    struct world *world = time_world(1);
    world_advance(world, 3 * DAY_MS * 1000);
    shift_all(world, 365 * DAY_MS);
    world_run(world, 15000);
    ck_assert_int_gt(expiry_error_ms(world, 1), 0);
    ck_assert_int_lt(expiry_error_ms(world, 1), 10 * HOUR_MS);
    world_free(world);
}
END_TEST

/* All machines stand still with their boot clocks, so the replies that each has of the others look fresh. */
START_TEST(a_night_is_hidden_at_once_and_deleted_within_an_hour)
{
    struct world *world = time_world(_i == 0 ? 1 : 3);
    struct node *node = world_node(world, 1);
    shift_all(world, 8 * HOUR_MS);
    for (int i = 0; i < 60; i++) {
        uint64_t now_ms = world_true_ms(world) + 8 * HOUR_MS;
        ck_assert_uint_gt(node_hiding(node).now_ms + 1000, now_ms);
        ck_assert(i == 0 || !time_is_known(node) || node_time_ms(node) + 1000 > now_ms);
        world_run(world, 250);
    }
    expect_lag(world, true);
    expect_alarm(world, 1, NODE_ALARM_CLOCK_JUMPED, "deleted 8 hours late");
    elapse(world, HOUR_MS - 30000);
    expect_lag(world, false);
    world_free(world);
}
END_TEST

START_TEST(a_node_that_was_down_takes_over_the_expiry_time)
{
    struct world *world = time_world(3);
    world_crash(world, 3, 0);
    elapse(world, 3 * DAY_MS);
    test_start(world, 3);
    world_run(world, 5000);
    expect_lag(world, false);
    world_free(world);
}
END_TEST

/* Messages with the earlier time would expire at the correction. _i: 0: a single node; 2: node 3 was down for days. */
START_TEST(clocks_that_are_behind_do_not_take_the_time_back)
{
    struct world *world = time_world(_i == 0 ? 1 : 3);
    if (_i == 2) {
        world_crash(world, 3, 0);
        elapse(world, 5 * DAY_MS);
    }
    shift_all(world, -3 * DAY_MS);
    if (_i == 2)
        test_start(world, 3);
    world_run(world, 15000);
    restart_all(world);
    expect_lag(world, true);
    expect_alarm(world, 1, NODE_ALARM_CLOCK_JUMPED, "jumped back");
    for (node_id id = 1; id <= world->nodes; id++)
        ck_assert_uint_gt(node_time_ms(world_node(world, id)) + 20000, world_true_ms(world));

    shift_all(world, 0);
    world_run(world, 15000);
    expect_lag(world, false);
    expect_true_time(world, 1);
    world_free(world);
}
END_TEST

/* _i: the step back heals by itself, or an operator confirms it on one node after the other. */
START_TEST(the_time_follows_a_step_back_in_the_end)
{
    struct world *world = time_world(3);
    shift_all(world, -HOUR_MS / 6);
    world_run(world, 15000);
    expect_lag(world, true);
    for (int i = 0; _i == 0 && i < 5; i++)
        elapse(world, HOUR_MS / 3);
    for (node_id id = 1; _i == 1 && id <= world->nodes; id++) {
        ck_assert_int_eq(node_clear_alarm(world_node(world, id), NODE_ALARM_CLOCK_JUMPED, NULL), OK);
        world_run(world, 3000);
    }
    expect_lag(world, false);
    ck_assert_uint_lt(node_time_ms(world_node(world, 1)), world_true_ms(world) - HOUR_MS / 6 + 5000);
    world_free(world);
}
END_TEST

START_TEST(an_operator_confirms_no_time_that_has_just_been_corrected)
{
    struct world *world = time_world(3);
    shift_all(world, 365 * DAY_MS);
    world_run(world, 15000);
    shift_all(world, 0);
    ck_assert_int_eq(node_clear_alarm(world_node(world, 1), NODE_ALARM_CLOCK_JUMPED, NULL), OK);
    world_run(world, 15000);
    expect_lag(world, false);
    expect_true_time(world, 1);
    world_free(world);
}
END_TEST

START_TEST(a_clock_that_was_ahead_at_the_start_is_corrected_without_an_operator)
{
    struct world *world = time_world(3);
    shift_all(world, 8 * HOUR_MS);
    restart_all(world);
    shift_all(world, 0);
    world_run(world, 15000);
    expect_lag(world, false);
    expect_true_time(world, 1);
    world_free(world);
}
END_TEST

/* Sends a message with this client_msg_no. Returns whether it is a retry. */
static bool is_retry(struct world *world, const char *client_msg_no)
{
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, 1, &call, 0, test_append("c", "x", client_msg_no), 1000), OK);
    test_wait(world, &call, 1000);
    ck_assert_int_eq(call.call.err, OK);
    bool ret = call.call.result->appends[0].duplicate;
    test_call_done(&call);
    return ret;
}

/* A generation begins while the clock is 100 hours ahead. */
START_TEST(retries_are_forgotten_after_a_step_back)
{
    struct world_options options;
    world_options_init(&options, 1, 5);
    options.node.dedup_window_ms = 8000;
    struct world *world = test_world_of(&options, NULL);
    shift_all(world, 100 * HOUR_MS);
    world_run(world, 15000);
    ck_assert_int_eq(node_clear_alarm(world_node(world, 1), NODE_ALARM_CLOCK_JUMPED, NULL), OK);
    world_run(world, 2000);
    ck_assert(!is_retry(world, "no-1"));
    world_run(world, 3000);
    shift_all(world, 0);
    world_run(world, 15000);
    ck_assert_int_eq(node_clear_alarm(world_node(world, 1), NODE_ALARM_CLOCK_JUMPED, NULL), OK);
    world_run(world, 2000);
    expect_true_time(world, 1);
    ck_assert(!is_retry(world, "no-2"));
    /* For a while, it could also be this node whose time is wrong. */
    world_run(world, 30000);
    ck_assert_uint_gt(test_state(world, 1).dedup_started_ms, world_true_ms(world) + HOUR_MS);
    ck_assert(is_retry(world, "no-2"));
    world_run(world, 60000);
    ck_assert_uint_eq(test_state(world, 1).dedup_rows, 0);
    world_free(world);
}
END_TEST

Suite *suite_time(void)
{
    Suite *suite = suite_create("time");
    TCase *tcase = tcase_create("time");
    tcase_set_timeout(tcase, 120);
    tcase_add_test(tcase, a_node_has_no_time_until_a_majority_agrees);
    tcase_add_test(tcase, two_wrong_clocks_of_five_move_no_time);
    tcase_add_test(tcase, a_frozen_machine_proposes_nothing_with_its_old_time);
    tcase_add_loop_test(tcase, a_wrong_hour_gains_ten_hours_however_often_nodes_restart, 0, 2);
    tcase_add_test(tcase, a_long_suspension_gains_no_more_than_an_hour_does);
    tcase_add_loop_test(tcase, a_night_is_hidden_at_once_and_deleted_within_an_hour, 0, 2);
    tcase_add_test(tcase, a_node_that_was_down_takes_over_the_expiry_time);
    tcase_add_loop_test(tcase, clocks_that_are_behind_do_not_take_the_time_back, 0, 3);
    tcase_add_loop_test(tcase, the_time_follows_a_step_back_in_the_end, 0, 2);
    tcase_add_test(tcase, an_operator_confirms_no_time_that_has_just_been_corrected);
    tcase_add_test(tcase, a_clock_that_was_ahead_at_the_start_is_corrected_without_an_operator);
    tcase_add_test(tcase, retries_are_forgotten_after_a_step_back);
    suite_add_tcase(suite, tcase);
    return suite;
}
