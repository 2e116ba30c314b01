/* SPDX-License-Identifier: Apache-2.0 */
/* Options that change while the node runs. Each kind must change what the node does. */
#include "helpers.h"
#include "node/limits.h"

Suite *suite_tune(void);

static struct world *one(uint64_t seed, struct world_options *options)
{
    world_options_init(options, 1, seed);
    struct world *world = world_new(options);
    test_start(world, 1);
    ck_assert_uint_eq(world_elect(world, 0), 1);
    world_settle(world, NULL);
    return world;
}

static void tune(struct world *world, node_id id, const struct world_options *options)
{
    struct why why = {0};
    ck_assert_int_eq(node_tune(world_node(world, id), &options->node, &why), OK);
    world_run(world, 1200); /* includes a check of the free disk space */
}

/* Starts `count` commands while the disk is stalled. Returns how many were accepted. All of
 * these succeed. */
static int taken_of(struct world *world, int count, const char *payload)
{
    struct test_call calls[16];
    int taken = 0;
    ck_assert_int_le(count, 16);
    world->machines[1].is_disk_stalled = true;
    for (int i = 0; i < count; i++) {
        enum err err = test_call_command(world, 1, &calls[taken], 0, test_append("c", payload, NULL), 60000);
        ck_assert(err == OK || err == ERR_QUEUE_FULL);
        taken += err == OK;
    }
    world->machines[1].is_disk_stalled = false;
    world_settle(world, NULL);
    for (int i = 0; i < taken; i++) {
        ck_assert_int_eq(calls[i].call.err, OK);
        test_call_done(&calls[i]);
    }
    return taken;
}

START_TEST(the_queue_limit_changes_at_runtime)
{
    struct world_options options;
    struct world *world = one(1, &options);
    char heavy[1001];
    memset(heavy, 'x', 1000);
    heavy[1000] = 0;
    ck_assert_int_eq(taken_of(world, 12, "x"), 12);
    options.node.submit_max_commands = 4;
    tune(world, 1, &options);
    ck_assert_int_eq(taken_of(world, 12, "x"), 4);
    options.node.submit_max_commands = 9;
    tune(world, 1, &options);
    ck_assert_int_eq(taken_of(world, 12, "x"), 9);
    options.node.submit_max_bytes = 5000; /* commands wait for a turn, which does not happen */
    tune(world, 1, &options);
    ck_assert_int_lt(taken_of(world, 9, heavy), 6);
    options.node.submit_max_bytes = 64 << 20;
    tune(world, 1, &options);
    ck_assert_int_eq(taken_of(world, 9, heavy), 9);

    struct why why = {0};
    options.node.submit_max_commands = 0;
    ck_assert_int_eq(node_tune(world_node(world, 1), &options.node, &why), ERR_BAD_CONFIG);
    world_run(world, 1200);
    ck_assert_int_eq(taken_of(world, 12, "x"), 9); /* no option was changed */
    world_free(world);
}
END_TEST

static uint64_t log_of(struct world *world)
{
    struct node_slot view;
    world_run(world, 3000);
    ck_assert(node_get_slot(world_node(world, 1), 0, &view));
    return view.log_count;
}

START_TEST(log_retention_changes_at_runtime)
{
    struct world_options options;
    struct world *world = one(2, &options);
    for (int i = 0; i < 3000; i++)
        (void)test_send(world, 1, "payload");
    ck_assert_uint_gt(log_of(world), 3000);
    options.node.log_keep_applied = 2000;
    options.node.log_min_keep = 10;
    options.node.log_keep_hours = 0;
    tune(world, 1, &options);
    uint64_t kept = log_of(world);
    ck_assert(kept >= 1900 && kept < 2200);
    options.node.log_keep_applied = 20;
    tune(world, 1, &options);
    ck_assert_uint_lt(log_of(world), 100);
    ck_assert_uint_eq(test_count(world, 1), 3000);
    world_free(world);
}
END_TEST

static void send_and_delete(struct world *world)
{
    uint64_t seq = test_send(world, 1, "payload");
    (void)test_commit(world, 1, /* slot */ 0, test_delete("c", seq, seq));
}

START_TEST(delete_log_retention_changes_at_runtime)
{
    struct world_options options;
    struct world *world = one(/* seed */ 3, &options);
    send_and_delete(world);
    world_run(world, 6 * NODE_COLLECT_INTERVAL_MS);
    ck_assert_uint_eq(test_state(world, 1).delete_log_count, 1);

    options.node.delete_log_retention_ms = NODE_SECOND_MS;
    tune(world, 1, &options);
    world_run(world, 3 * NODE_COLLECT_INTERVAL_MS);

    ck_assert_uint_eq(test_state(world, 1).delete_log_count, 0);
    world_free(world);
}
END_TEST

START_TEST(a_delete_record_from_the_future_expires_with_a_later_one)
{
    enum { FUTURE_RECORDS = 5, RETENTION_MS = 120 * NODE_SECOND_MS, ADOPT_CLOCK_MS = 15 * NODE_SECOND_MS };
    const int64_t year_ms = 365 * 86400000ll;
    struct world_options options;
    struct world *world = one(/* seed */ 3, &options);
    options.node.delete_log_retention_ms = RETENTION_MS;
    tune(world, 1, &options);

    /* Some deletes happen while the clock is a year ahead. */
    world->machines[1].wall_shift_ms += year_ms;
    world_run(world, ADOPT_CLOCK_MS);
    for (int i = 0; i < FUTURE_RECORDS; i++)
        send_and_delete(world);

    /* One follows when the clock is right again. All stay while this one is young. */
    world->machines[1].wall_shift_ms -= year_ms;
    world_run(world, ADOPT_CLOCK_MS);
    send_and_delete(world);
    world_run(world, 2 * RETENTION_MS / 3);
    ck_assert_uint_eq(test_state(world, 1).delete_log_count, FUTURE_RECORDS + 1);

    /* They go together, and only a younger record is left. */
    send_and_delete(world);
    world_run(world, RETENTION_MS / 2);
    ck_assert_uint_eq(test_state(world, 1).delete_log_count, 1);
    world_free(world);
}
END_TEST

static bool send_once(struct world *world)
{
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, 1, &call, 0, test_append("c", "x", "no-1"), 1000), OK);
    test_wait(world, &call, 1000);
    ck_assert_int_eq(call.call.err, OK);
    bool is_duplicate = call.call.result->appends[0].duplicate;
    test_call_done(&call);
    return is_duplicate;
}

/* A shorter window forgets older sends. A longer one keeps those that are still known. */
START_TEST(the_window_of_retries_changes_at_runtime)
{
    struct world_options options;
    struct world *world = one(4, &options);
    ck_assert(!send_once(world));
    world_run(world, 60000);
    ck_assert(send_once(world));
    options.node.dedup_window_ms = 8000;
    tune(world, 1, &options);
    world_run(world, 30000);
    ck_assert_uint_eq(test_state(world, 1).dedup_rows, 0);
    ck_assert(!send_once(world));
    options.node.dedup_window_ms = 24 * 3600000ull;
    tune(world, 1, &options);
    world_run(world, 60000);
    ck_assert(send_once(world));
    world_free(world);
}
END_TEST

static enum err append_err(struct world *world, node_id id)
{
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, id, &call, 0, test_append("c", "x", NULL), 5000), OK);
    test_wait(world, &call, 6000);
    enum err err = call.call.err;
    test_call_done(&call);
    return err;
}

/* The Raft core also uses the current limit for the disks of a majority. */
START_TEST(limits_of_free_space_change_at_runtime)
{
    struct world_options options;
    world_options_init(&options, 3, 5);
    options.node.disk_soft_free_bytes = 100ull << 20;
    options.node.balance = false;
    struct world *world = world_new(&options);
    for (node_id id = 1; id <= 3; id++) {
        memdisk_set_space(world->machines[id].disk, 500ull << 20, 1ull << 40);
        test_start(world, id);
    }
    node_id leader = world_elect(world, 0);
    world_run(world, 3000);
    ck_assert_int_eq(append_err(world, leader), OK);
    options.node.disk_soft_free_bytes = 600ull << 20;
    tune(world, leader, &options); /* the other nodes' 500 MiB are below this limit */
    ck_assert_int_eq(append_err(world, leader), ERR_DISK_FULL);
    struct node_alarm alarm;
    ck_assert(test_alarm(world, leader, NODE_ALARM_NOSPACE, &alarm));
    options.node.disk_soft_free_bytes = 100ull << 20;
    tune(world, leader, &options);
    ck_assert_int_eq(append_err(world, leader), OK);
    ck_assert(!test_alarm(world, leader, NODE_ALARM_NOSPACE, &alarm));
    /* The leader itself has enough space now. Only the limit for the majority applies. */
    memdisk_set_space(world->machines[leader].disk, 800ull << 20, 1ull << 40);
    options.node.disk_soft_free_bytes = 600ull << 20;
    tune(world, leader, &options);
    ck_assert(!test_alarm(world, leader, NODE_ALARM_NOSPACE, &alarm));
    ck_assert_int_eq(append_err(world, leader), ERR_DISK_FULL);
    world_free(world);
}
END_TEST

static uint32_t led_by(struct world *world, node_id id)
{
    uint32_t ret = 0;
    for (slot_id slot = 0; slot < 6; slot++)
        ret += world_leader(world, slot) == id;
    return ret;
}

START_TEST(balancing_is_switched_on_at_runtime)
{
    struct world_options options;
    world_options_init(&options, 3, 6);
    options.node.balance = false;
    options.node.slot_count = 6;
    struct world *world = world_new(&options);
    for (node_id id = 1; id <= 2; id++)
        test_start(world, id);
    world_run(world, 5000);
    test_start(world, 3);
    world_run(world, 20000);
    ck_assert_uint_eq(led_by(world, 3), 0);
    options.node.balance = true;
    for (node_id id = 1; id <= 3; id++)
        tune(world, id, &options);
    world_run(world, 20000);
    ck_assert_uint_ge(led_by(world, 3), 1);
    world_free(world);
}
END_TEST

static uint64_t checks_of(struct world *world)
{
    struct node_metrics metrics;
    node_get_metrics(world_node(world, 1), &metrics);
    return metrics.checks_ok_total;
}

START_TEST(the_interval_of_checks_changes_at_runtime)
{
    struct world_options options;
    struct world *world = one(7, &options);
    (void)test_send(world, 1, "payload");
    world_run(world, 60000);
    ck_assert_uint_eq(checks_of(world), 0);
    options.node.check_interval_ms = 10000;
    tune(world, 1, &options);
    world_run(world, 35000);
    ck_assert_uint_ge(checks_of(world), 2);
    options.node.check_interval_ms = 0;
    tune(world, 1, &options);
    uint64_t before = checks_of(world);
    world_run(world, 60000);
    ck_assert_uint_eq(checks_of(world), before);
    world_free(world);
}
END_TEST

Suite *suite_tune(void)
{
    return UNIT_SUITE("tune", 60, the_queue_limit_changes_at_runtime, log_retention_changes_at_runtime,
                      delete_log_retention_changes_at_runtime, the_window_of_retries_changes_at_runtime,
                      limits_of_free_space_change_at_runtime, balancing_is_switched_on_at_runtime,
                      the_interval_of_checks_changes_at_runtime,
                      a_delete_record_from_the_future_expires_with_a_later_one);
}
