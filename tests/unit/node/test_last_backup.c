/* SPDX-License-Identifier: Apache-2.0 */
/* The time of the last backup. */
#include "helpers.h"

Suite *suite_last_backup(void);

enum { NODES = 4, YEAR_S = 365 * 86400 };

/* With four nodes, one has no replica of slot 0. */
static struct world *backup_world(uint32_t nodes)
{
    struct world_options options;
    world_options_init(&options, nodes, 1);
    options.has_handshakes = true;
    options.node.replica_count = 3;
    struct world *world = test_world_of(&options, NULL);
    world_run(world, 5000);
    return world;
}

static uint64_t back_up(struct world *world, node_id id)
{
    uint64_t ret = node_record_backup(world_node(world, id), NODE_BACKUP_FULL, UINT64_MAX);
    world_run(world, 200);
    return ret;
}

static void expect_of_kind(struct world *world, enum node_backup_kind kind, uint64_t ended_ms)
{
    for (node_id id = 1; id <= world->nodes; id++)
        if (world_node(world, id) != NULL)
            ck_assert_uint_eq(node_last_backup_ms(world_node(world, id), kind), ended_ms);
}

static void expect_everywhere(struct world *world, uint64_t ended_ms)
{
    expect_of_kind(world, NODE_BACKUP_ANY, ended_ms);
    expect_of_kind(world, NODE_BACKUP_FULL, ended_ms);
}

START_TEST(a_differential_backup_does_not_count_as_a_full_one)
{
    struct world *world = backup_world(NODES);
    uint64_t full_ms = back_up(world, 1);
    uint64_t differential_ms = node_record_backup(world_node(world, 2), NODE_BACKUP_ANY, UINT64_MAX);
    world_run(world, 200);
    ck_assert_uint_gt(differential_ms, full_ms);

    world_crash(world, 3, 0);
    test_start(world, 3);
    expect_of_kind(world, NODE_BACKUP_ANY, differential_ms);
    expect_of_kind(world, NODE_BACKUP_FULL, full_ms);
    world_free(world);
}
END_TEST

START_TEST(an_old_backup_does_not_count_as_a_new_one)
{
    struct world *world = backup_world(NODES);
    struct node *node = world_node(world, 1);
    uint64_t ended_ms = node_time_ms(node) - 100;
    node_record_backup(node, NODE_BACKUP_FULL, ended_ms);
    node_record_backup(node, NODE_BACKUP_FULL, ended_ms - 100);
    world_run(world, 200);
    expect_everywhere(world, ended_ms);
    world_free(world);
}
END_TEST

START_TEST(each_node_knows_the_last_backup_after_a_power_cut)
{
    struct world *world = backup_world(NODES);
    expect_everywhere(world, 0);
    uint64_t ended_ms = back_up(world, (node_id)_i);
    expect_everywhere(world, ended_ms);
    for (node_id id = 1; id <= NODES; id++)
        world_crash(world, id, 0);
    for (node_id id = 1; id <= NODES; id++) {
        test_start(world, id);
        expect_everywhere(world, ended_ms);
        world_crash(world, id, 0);
    }
    world_free(world);
}
END_TEST

START_TEST(a_node_that_returns_learns_of_the_last_backup)
{
    struct world *world = backup_world(NODES);
    (void)back_up(world, 1);
    world_crash(world, 1, 0);
    uint64_t ended_ms = back_up(world, 2);
    world_crash(world, 2, 0);
    test_start(world, 1);
    world_run(world, 3000);
    expect_everywhere(world, ended_ms);
    world_free(world);
}
END_TEST

START_TEST(a_backup_in_the_future_hides_no_later_one)
{
    struct world *world = backup_world(1);
    world->machines[1].wall_shift_ms = YEAR_S * INT64_C(1000);
    world_run(world, 30000);
    ck_assert_uint_gt(back_up(world, 1), world_true_ms(world) + 3600000);
    world->machines[1].wall_shift_ms = 0;
    world_run(world, 30000);
    expect_everywhere(world, 0);
    expect_everywhere(world, back_up(world, 1));
    world_free(world);
}
END_TEST

Suite *suite_last_backup(void)
{
    Suite *suite = suite_create("last_backup");
    TCase *tcase = tcase_create("last_backup");
    tcase_set_timeout(tcase, 60);
    tcase_add_test(tcase, an_old_backup_does_not_count_as_a_new_one);
    tcase_add_loop_test(tcase, each_node_knows_the_last_backup_after_a_power_cut, 1, NODES + 1);
    tcase_add_test(tcase, a_differential_backup_does_not_count_as_a_full_one);
    tcase_add_test(tcase, a_node_that_returns_learns_of_the_last_backup);
    tcase_add_test(tcase, a_backup_in_the_future_hides_no_later_one);
    suite_add_tcase(suite, tcase);
    return suite;
}
