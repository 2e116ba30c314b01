/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster time with wrong clocks, and with machines that start or were frozen. */
#include <stdlib.h>
#include <string.h>

#include "helpers.h"
#include "node/engine/cluster_time.h"
#include "node/engine/engine.h"

Suite *suite_time(void);

#define HOUR_MS UINT64_C(3600000)
#define FROZEN_MS (2 * HOUR_MS)

/* Seeds with which the start of a node is, or is not, also one of its machine. */
enum seed { KEEPS_MACHINES = 1, RESTARTS_MACHINES = 4 };

static struct world *time_world(uint32_t nodes, enum seed seed)
{
    struct world_options options;
    world_options_init(&options, nodes, seed);
    options.has_handshakes = true;
    options.node.replica_count = 3;
    options.node.slot_count = 8;
    struct world *world = test_world_of(&options, NULL);
    ck_assert(world_restarts_machines(world) == (seed == RESTARTS_MACHINES));
    world_run(world, 10000);
    return world;
}

/* Freezes a virtual machine for FROZEN_MS. Its boot clock stands still, too. */
static void freeze(struct world *world, node_id id)
{
    world->machines[id].is_paused = true;
    world->machines[id].rate_percent = 0;
    world_run(world, 15000);
    world_advance(world, FROZEN_MS * 1000);
    world_run(world, 15000);
}

static void resume(struct world *world, node_id id)
{
    struct machine *machine = &world->machines[id];
    machine->is_paused = false;
    machine->rate_percent = 100;
    machine->wall_shift_ms = -(int64_t)(world_true_ms(world) - node_time_ms(machine->node));
    ck_assert_uint_lt(node_time_ms(machine->node), world_true_ms(world) - FROZEN_MS);
}

static void expect_true_time(struct world *world, node_id id)
{
    ck_assert_int_lt(llabs((int64_t)(node_time_ms(world_node(world, id)) - world_true_ms(world))), 5000);
    ck_assert_uint_eq(node_skipped_ms(world_node(world, id)), 0);
}

START_TEST(a_new_cluster_has_no_time_until_a_majority_agrees)
{
    struct world_options options;
    static struct node_cluster cluster;
    world_options_init(&options, 3, 64);
    options.has_handshakes = true;
    struct world *world = world_new(&options);
    world->machines[2].wall_shift_ms = -75 * 86400000ll;
    test_start(world, 2);
    test_start(world, 3);
    world_run(world, 12000);
    test_start(world, 1);
    ck_assert_uint_ne(world_elect(world, 0), 0);
    for (node_id id = 1; id <= 3; id++)
        ck_assert_int_lt(llabs((int64_t)(node_time_ms(world_node(world, id)) - world_true_ms(world))), 5000);
    world_free(world);
    /* Of two nodes, none can be preferred. */
    options.nodes = 2;
    world = world_new(&options);
    world->machines[2].wall_shift_ms = -75 * 86400000ll;
    test_start(world, 1);
    test_start(world, 2);
    world_run(world, 12000);
    node_get_cluster(world_node(world, 1), &cluster);
    ck_assert(!cluster.serving && strstr(cluster.notice, "clocks") != NULL);
    world->machines[2].wall_shift_ms = 0;
    world_run(world, 3000);
    node_get_cluster(world_node(world, 1), &cluster);
    ck_assert(cluster.serving);
    world_free(world);
}
END_TEST

/* With three replicas, two nodes of five can lead a slot, and delete in it. */
START_TEST(two_wrong_clocks_of_five_do_not_move_a_starting_node)
{
    struct world *world = time_world(5, _i == 0 ? KEEPS_MACHINES : RESTARTS_MACHINES);
    for (node_id id = 3; id <= 5; id++)
        world_stop(world, id);
    world->machines[1].wall_shift_ms = world->machines[2].wall_shift_ms = 23 * INT64_C(3600000);
    world_stop(world, 1);
    test_start(world, 1);
    world_run(world, 20000);
    expect_true_time(world, 1);
    world_free(world);
}
END_TEST

START_TEST(a_frozen_machine_takes_the_time_of_the_others_at_once)
{
    struct world *world = time_world(3, KEEPS_MACHINES);
    freeze(world, 3);
    resume(world, 3);
    world_run(world, 2500);
    expect_true_time(world, 3);
    world_free(world);
}
END_TEST

/* 0: the third node was down before. 1: it fails during the freeze, so its last answer looks fresh. 2: two of five are up. */
START_TEST(a_frozen_machine_needs_only_one_node_that_kept_running)
{
    struct world *world = time_world(_i == 2 ? 5 : 3, KEEPS_MACHINES);
    if (_i == 1)
        freeze(world, 1);
    for (node_id id = 3; id <= (_i == 2 ? 5 : 3); id++)
        world_crash(world, id, MEMDISK_KEEP_ALL);
    world_run(world, 15000);
    if (_i != 1)
        freeze(world, 1);
    resume(world, 1);
    for (int i = 0; i < 6; i++) {
        world_run(world, 5000);
        expect_true_time(world, 1);
        expect_true_time(world, 2);
    }
    world_free(world);
}
END_TEST

START_TEST(a_process_that_starts_does_not_take_a_frozen_time)
{
    struct world *world = time_world(3, KEEPS_MACHINES);
    world_stop(world, 3);
    freeze(world, 1);
    world_stop(world, 2);
    resume(world, 1);
    test_start(world, 2);
    world_run(world, 10000);
    expect_true_time(world, 1);
    expect_true_time(world, 2);
    world_free(world);
}
END_TEST

/* All machines are off for this long, and the first two start. */
static void start_two_after(struct world *world, uint64_t off_ms)
{
    for (node_id id = 1; id <= world->nodes; id++)
        world_stop(world, id);
    world_advance(world, off_ms * 1000);
    test_start(world, 1);
    test_start(world, 2);
    world_run(world, 30000);
}

START_TEST(machines_that_start_refuse_writes_until_a_majority_agrees)
{
    static struct node_cluster cluster;
    struct world *world = time_world(3, RESTARTS_MACHINES);
    world->machines[1].wall_shift_ms = -5 * (int64_t)HOUR_MS;
    start_two_after(world, 10 * HOUR_MS);
    for (node_id id = 1; id <= 2; id++) {
        ck_assert(!time_is_known(world_node(world, id)));
        node_get_cluster(world_node(world, id), &cluster);
        ck_assert_ptr_nonnull(strstr(cluster.notice, "clocks"));
    }
    test_start(world, 3);
    world_run(world, 5000);
    for (node_id id = 1; id <= 3; id++) {
        ck_assert(time_is_known(world_node(world, id)));
        expect_true_time(world, id);
    }
    world_free(world);
}
END_TEST

/* Two of five nodes are the majority of a slot. They were off for ten hours, or for two days. */
START_TEST(a_minority_that_starts_takes_its_clocks_only_for_new_messages)
{
    struct world *world = time_world(5, RESTARTS_MACHINES);
    uint64_t stopped_ms = world_true_ms(world);
    start_two_after(world, (_i == 0 ? 10 : 48) * HOUR_MS);
    for (node_id id = 1; id <= 2; id++) {
        ck_assert(time_is_known(world_node(world, id)));
        expect_true_time(world, id);
        ck_assert_uint_lt(node_ago_ms(world_node(world, id), HOUR_MS), stopped_ms);
    }
    world_free(world);
}
END_TEST

/* All clocks jump ahead. Two are corrected while node 3 is cut off, and node 1 is down when it is back.
 * 1: node 2 is starting then. 2: both are. */
START_TEST(a_missed_step_back_makes_nothing_old)
{
    struct world *world = test_world(3, NULL);
    world_run(world, 15000);
    uint64_t sent_ms = world_true_ms(world);
    for (node_id id = 1; id <= 3; id++)
        world->machines[id].wall_shift_ms = 1000 * INT64_C(3600000);
    world_run(world, 30000);
    world_cut(world, 3, 0, true);
    world_cut(world, 0, 3, true);
    world->machines[1].wall_shift_ms = world->machines[2].wall_shift_ms = 0;
    world_run(world, 30000);
    world_stop(world, 1);
    for (int i = 0; i < _i; i++)
        world_stop(world, 2 + (node_id)i);
    world_cut(world, 3, 0, false);
    world_cut(world, 0, 3, false);
    for (int i = 0; i < _i; i++)
        test_start(world, 2 + (node_id)i);
    for (int i = 0; i < 200; i++) {
        world_run(world, 100);
        for (node_id id = 2; id <= 3; id++)
            ck_assert_uint_lt(node_ago_ms(world_node(world, id), 3600000), sent_ms);
    }
    world_free(world);
}
END_TEST

/* Two clocks jump ahead while node 3 is cut off, and are corrected. 1: their processes restart for that. 2: their machines. */
START_TEST(a_step_back_counts_although_a_member_has_missed_both_steps)
{
    struct world *world = time_world(3, _i == 2 ? RESTARTS_MACHINES : KEEPS_MACHINES);
    uint64_t sent_ms = world_true_ms(world);
    world_cut(world, 3, 0, true);
    world_cut(world, 0, 3, true);
    world->machines[1].wall_shift_ms = world->machines[2].wall_shift_ms = 1000 * (int64_t)HOUR_MS;
    world_run(world, 30000);
    for (node_id id = 1; _i > 0 && id <= 2; id++)
        world_stop(world, id);
    world->machines[1].wall_shift_ms = world->machines[2].wall_shift_ms = 0;
    world_cut(world, 3, 0, false);
    world_cut(world, 0, 3, false);
    for (node_id id = 1; _i > 0 && id <= 2; id++)
        test_start(world, id);
    for (int i = 0; i < 300; i++) {
        world_run(world, 100);
        for (node_id id = 1; id <= 3; id++)
            ck_assert_uint_lt(node_ago_ms(world_node(world, id), HOUR_MS), sent_ms);
    }
    for (node_id id = 1; id <= 3; id++)
        ck_assert_uint_gt(node_ago_ms(world_node(world, id), 10000), sent_ms);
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

static void pass_an_hour(struct world *world)
{
    world_run(world, 3000);
    world_advance(world, HOUR_MS * 1000);
    world_run(world, 3000);
}

/* A generation begins while the clock is 1,000 hours ahead. */
START_TEST(retries_are_forgotten_after_a_step_back)
{
    struct world_options options;
    world_options_init(&options, 1, 5);
    options.node.dedup_window_ms = 8000;
    struct world *world = test_world_of(&options, NULL);
    world->machines[1].wall_shift_ms = 1000 * (int64_t)HOUR_MS;
    world_run(world, 3000);
    ck_assert(!is_retry(world, "no-1"));
    pass_an_hour(world);
    world->machines[1].wall_shift_ms = 0;
    world_run(world, 3000);
    ck_assert(!is_retry(world, "no-2"));
    pass_an_hour(world);
    /* For a while, it could also be this node whose time is wrong. */
    world_run(world, 30000);
    ck_assert_uint_gt(test_state(world, 1).dedup_started_ms, world_true_ms(world) + HOUR_MS);
    ck_assert(is_retry(world, "no-2"));
    world_run(world, 60000);
    ck_assert_uint_eq(test_state(world, 1).dedup_rows, 0);
    world_free(world);
}
END_TEST

static uint64_t running_ms;

static uint64_t running_clock(void *arg)
{
    (void)arg;
    return ++running_ms;
}

/* The simulated clocks stand still during a turn. Real ones do not. */
START_TEST(a_clock_that_runs_during_a_turn_is_not_doubted)
{
    struct world *world = time_world(3, KEEPS_MACHINES);
    struct node *node = world_node(world, 1);
    struct node_world simulated = node->world;
    running_ms = simulated.boot_ms(simulated.arg) + 1000;
    node->world.boot_ms = running_clock;
    (void)time_turn(node);
    ck_assert(time_is_steady(node));
    node->world = simulated;
    world_free(world);
}
END_TEST

Suite *suite_time(void)
{
    Suite *suite = suite_create("time");
    TCase *tcase = tcase_create("time");
    tcase_set_timeout(tcase, 120);
    tcase_add_test(tcase, a_new_cluster_has_no_time_until_a_majority_agrees);
    tcase_add_loop_test(tcase, two_wrong_clocks_of_five_do_not_move_a_starting_node, 0, 2);
    tcase_add_test(tcase, a_frozen_machine_takes_the_time_of_the_others_at_once);
    tcase_add_loop_test(tcase, a_missed_step_back_makes_nothing_old, 0, 3);
    tcase_add_loop_test(tcase, a_frozen_machine_needs_only_one_node_that_kept_running, 0, 3);
    tcase_add_test(tcase, a_process_that_starts_does_not_take_a_frozen_time);
    tcase_add_test(tcase, machines_that_start_refuse_writes_until_a_majority_agrees);
    tcase_add_loop_test(tcase, a_minority_that_starts_takes_its_clocks_only_for_new_messages, 0, 2);
    tcase_add_loop_test(tcase, a_step_back_counts_although_a_member_has_missed_both_steps, 0, 3);
    tcase_add_test(tcase, retries_are_forgotten_after_a_step_back);
    tcase_add_test(tcase, a_clock_that_runs_during_a_turn_is_not_doubted);
    suite_add_tcase(suite, tcase);
    return suite;
}
