/* SPDX-License-Identifier: Apache-2.0 */
/* A cluster of one node on a simulated disk: writes, reads, deletes and restarts. */
#include "helpers.h"
#include "node/disk/background.h"
#include "node/disk/disk.h"
#include "node/members/placement.h"
#include "node/members/state.h"

Suite *suite_single(void);

START_TEST(a_single_node_leads_at_once)
{
    struct world_options options;
    world_options_init(&options, 1, 3);
    options.node.slot_count = 64;
    struct world *world = world_new(&options);
    test_start(world, 1);
    world_settle(world, NULL); /* time does not advance */
    struct node_cluster cluster;
    node_get_cluster(world_node(world, 1), &cluster);
    ck_assert_uint_eq(cluster.slots_with_leader, 64);
    ck_assert(test_is_ready(&cluster));
    ck_assert_uint_eq(cluster.peers_count, 1);
    ck_assert(cluster.peers[0].self);
    ck_assert_uint_eq(cluster.peers[0].leaders, 64);
    ck_assert(!test_is_safe_to_stop(world, 1));
    world_free(world);
}
END_TEST

START_TEST(a_single_node_appends_reads_and_deletes)
{
    struct world *world = test_world(1, NULL);
    for (uint64_t i = 1; i <= 5; i++)
        ck_assert_uint_eq(test_send(world, 1, "hello"), i);
    struct test_call call;
    ck_assert_int_eq(test_call_read(world, 1, &call, 0, NODE_LINEARIZABLE, 0, 1000), OK);
    world_settle(world, NULL);
    ck_assert(call.is_done);
    ck_assert_int_eq(call.call.err, OK);
    ck_assert_uint_eq(call.call.leader, 1);
    ck_assert_uint_ge(call.call.applied_index, 6); /* the empty entry and five messages */
    test_call_done(&call);
    ck_assert_uint_eq(test_count(world, 1), 5);

    ck_assert_int_eq(test_call_command(world, 1, &call, 0, test_delete("c", 2, 3), 1000), OK);
    world_settle(world, NULL);
    ck_assert_int_eq(call.call.err, OK);
    ck_assert_uint_eq(call.call.result->deleted.deleted_count, 2);
    test_call_done(&call);
    ck_assert_uint_eq(test_count(world, 1), 3);
    world_free(world);
}
END_TEST

static void count_call(void *arg, const struct node_notification *notifications, uint32_t count)
{
    *(int *)arg += count > 0 && notifications[0].through > notifications[0].after;
}

/* Listeners are called at most once per turn, after the entries are visible in the store. */
START_TEST(listeners_learn_what_was_applied)
{
    struct world *world = test_world(1, NULL);
    struct node *node = world_node(world, 1);
    int calls = 0;
    node_set_listener(node, count_call, &calls);
    uint64_t before = node_applied_index(node, 0);
    ck_assert_uint_eq(before, test_state(world, 1).applied_index);
    (void)test_send(world, 1, "new");
    ck_assert_int_ge(calls, 1);
    ck_assert_uint_eq(node_applied_index(node, 0), before + 1);
    ck_assert_uint_eq(test_state(world, 1).applied_index, before + 1);
    ck_assert_uint_eq(node_applied_index(node, 1u << 20), 0);
    int seen = calls;
    world_run(world, 300); /* nothing is applied, so nothing is reported */
    ck_assert_int_eq(calls, seen);
    node_set_listener(node, NULL, NULL);
    (void)test_send(world, 1, "unheard");
    ck_assert_int_eq(calls, seen);
    world_stop(world, 1);
    test_start(world, 1); /* known since the start */
    ck_assert_uint_eq(node_applied_index(world_node(world, 1), 0), test_state(world, 1).applied_index);
    world_free(world);
}
END_TEST

START_TEST(a_single_node_continues_after_a_stop)
{
    struct world *world = test_world(1, NULL);
    for (int i = 0; i < 20; i++)
        (void)test_send(world, 1, "before");
    struct msg_slot_state before = test_state(world, 1);
    world_stop(world, 1);
    test_start(world, 1);
    ck_assert_uint_eq(world_elect(world, 0), 1);
    ck_assert_uint_eq(test_count(world, 1), 20);
    ck_assert_uint_eq(test_send(world, 1, "after"), 21);
    struct msg_slot_state after = test_state(world, 1);
    ck_assert_uint_gt(after.applied_index, before.applied_index);
    ck_assert_uint_gt(after.applied_term, before.applied_term);
    world_free(world);
}
END_TEST

START_TEST(answered_writes_survive_a_power_cut)
{
    struct world *world = test_world(1, NULL);
    for (int round = 0; round < 10; round++) {
        for (int i = 0; i < 5; i++)
            (void)test_send(world, 1, "promised");
        world_crash(world, 1, 0); /* nothing unsynced survives, so all applies are lost */
        test_start(world, 1);
        ck_assert_uint_eq(world_elect(world, 0), 1);
        world_settle(world, NULL);
        ck_assert_uint_eq(test_count(world, 1), (uint32_t)(round + 1) * 5);
    }
    struct msg_check check;
    ck_assert_int_eq(msg_recompute(node_msg(world_node(world, 1)), 0, &check, NULL), OK);
    ck_assert(hash128_is_equal(check.stored, check.recomputed));
    ck_assert(check.is_consistent);
    world_free(world);
}
END_TEST

START_TEST(a_write_is_answered_before_later_writes_are_synced)
{
    /* Applies of one job are reported before its sync begins. */
    struct world *world = test_world(1, NULL);
    struct test_call first, second;
    world->machines[1].is_disk_stalled = true;
    ck_assert_int_eq(test_call_command(world, 1, &first, 0, test_append("c", "1", NULL), 9000), OK);
    world_settle(world, NULL);
    ck_assert_int_eq(test_call_command(world, 1, &second, 0, test_append("c", "2", NULL), 9000), OK);
    world_settle(world, NULL);
    ck_assert(!first.is_done);
    ck_assert(machine_disk(&world->machines[1], false)); /* writes the first entry, which is alone in this job */
    world_settle(world, NULL);
    ck_assert(!first.is_done);
    ck_assert(machine_disk(&world->machines[1], false)); /* applies the first entry */
    world_settle(world, NULL);
    ck_assert(first.is_done);
    ck_assert(!second.is_done);
    ck_assert_uint_gt(memdisk_unsynced_batches(world->machines[1].disk), 0);
    world->machines[1].is_disk_stalled = false;
    world_settle(world, NULL);
    ck_assert(second.is_done);
    test_call_done(&first);
    test_call_done(&second);
    world_free(world);
}
END_TEST

START_TEST(applied_rows_become_durable_without_new_writes)
{
    struct world *world = test_world(1, NULL);
    struct node_slot view;
    (void)test_send(world, 1, "x");
    ck_assert_uint_gt(memdisk_unsynced_batches(world->machines[1].disk), 0);
    world_run(world, 30000);
    ck_assert(node_get_slot(world_node(world, 1), 0, &view));
    ck_assert_uint_eq(view.applied_index, view.last_index);
    ck_assert_uint_eq(view.digest_index, view.applied_index);
    ck_assert_uint_eq(memdisk_unsynced_batches(world->machines[1].disk), 0);
    uint64_t syncs = memdisk_syncs(world->machines[1].disk);
    world_run(world, 30000);
    ck_assert_uint_le(memdisk_syncs(world->machines[1].disk), syncs + 4); /* only the time, every 10 s */
    world_free(world);
}
END_TEST

START_TEST(the_log_is_compacted)
{
    struct world_options options;
    world_options_init(&options, 1, 5);
    options.node.log_keep_applied = 20;
    options.node.log_keep_hours = 0;
    options.node.log_min_keep = 10;
    struct world *world = test_world_of(&options, NULL);
    for (int i = 0; i < 200; i++)
        (void)test_send(world, 1, "kept in the state, not in the log");
    world_run(world, 5000);
    struct node_slot view;
    ck_assert(node_get_slot(world_node(world, 1), 0, &view));
    ck_assert_uint_eq(view.log_count, 20);
    ck_assert_uint_eq(view.first_index, view.applied_index - 19);
    world_crash(world, 1, 0);
    test_start(world, 1);
    ck_assert_uint_eq(world_elect(world, 0), 1);
    ck_assert_uint_eq(test_count(world, 1), 200);
    ck_assert_uint_eq(test_send(world, 1, "after"), 201);
    world_free(world);
}
END_TEST

START_TEST(the_log_is_compacted_above_a_size)
{
    struct world_options options;
    world_options_init(&options, 1, 5);
    options.node.log_max_bytes = 64 * 1024;
    struct world *world = test_world_of(&options, NULL);
    char payload[1001];
    memset(payload, 'x', 1000);
    payload[1000] = 0;
    for (int i = 0; i < 500; i++) {
        (void)test_send(world, 1, payload);
        if (i % 10 == 0)
            world_run(world, 500);
    }
    world_run(world, 5000);
    struct node_slot view;
    ck_assert(node_get_slot(world_node(world, 1), 0, &view));
    ck_assert_uint_le(view.log_bytes, options.node.log_max_bytes);
    ck_assert_uint_lt(view.log_count, 80); /* also if these are few entries */
    ck_assert_uint_eq(test_count(world, 1), 500);
    world_free(world);
}
END_TEST

START_TEST(retries_are_forgotten_after_their_window)
{
    struct world_options options;
    world_options_init(&options, 1, 5);
    options.node.dedup_window_ms = 8000;
    struct world *world = test_world_of(&options, NULL);
    world_run(world, 20000);
    ck_assert_uint_eq(test_state(world, 1).dedup_generations, 0); /* nothing to expire */
    struct test_call call;
    for (int i = 0; i < 2; i++) { /* the second one is a retry */
        ck_assert_int_eq(test_call_command(world, 1, &call, 0, test_append("c", "x", "no-1"), 1000), OK);
        test_wait(world, &call, 100);
        ck_assert_int_eq(call.call.err, OK);
        ck_assert_int_eq(call.call.result->appends[0].duplicate, i == 1);
        test_call_done(&call);
    }
    ck_assert_uint_eq(test_state(world, 1).dedup_rows, 1);
    world_run(world, 30000);
    ck_assert_uint_eq(test_state(world, 1).dedup_rows, 0); /* the window has ended */
    struct msg_slot_state quiet = test_state(world, 1);
    world_run(world, 30000);
    ck_assert_uint_eq(test_state(world, 1).applied_index, quiet.applied_index);
    world_free(world);
}
END_TEST

/* Runs the node until it has a job that applies entries. */
static bool is_next_apply_short(struct machine *machine)
{
    for (int i = 0; i < 20; i++) {
        node_turn(machine->node);
        if (machine->batch != NULL && node_disk_next(machine->batch) == NODE_DISK_APPLY)
            return node_disk_is_short(machine->batch);
        (void)machine_disk(machine, false);
    }
    ck_abort_msg("no entry is applied");
    return false;
}

/* The size of these entries is unknown until they are read, so the loop must not wait for them. */
START_TEST(a_job_that_reads_the_log_is_not_short)
{
    struct world *world = test_world(1, NULL);
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, 1, &call, 0, test_append("c", "x", NULL), 1000), OK);
    ck_assert(is_next_apply_short(&world->machines[1]));
    world_settle(world, NULL);
    test_call_done(&call);
    world_crash(world, 1, 0);
    test_start(world, 1);
    ck_assert(!is_next_apply_short(&world->machines[1]));
    world_free(world);
}
END_TEST

START_TEST(a_node_is_not_ready_before_it_has_applied_its_log)
{
    struct world *world = test_world(1, NULL);
    struct node_cluster cluster = {0};
    (void)test_send(world, 1, "x");
    world_run(world, 3000);
    (void)test_send(world, 1, "y"); /* the stored commit index is below it */
    world_crash(world, 1, 0);
    test_start(world, 1);
    world->machines[1].slow_ms = 150;
    for (int ms = 0; !test_is_ready(&cluster); ms += 10) {
        ck_assert_int_lt(ms, 5000);
        world_run(world, 10);
        node_get_cluster(world_node(world, 1), &cluster);
    }
    ck_assert_uint_eq(test_count(world, 1), 2);
    world_free(world);
}
END_TEST

static void assert_loop_reads_nothing(struct world *world, enum node_call_kind kind)
{
    struct machine *machine = &world->machines[1];
    struct test_call call;
    machine_slow_reads(machine, 0, UINT32_MAX);
    uint64_t before = memdisk_bypassed(machine->disk);
    ck_assert_int_eq(test_call_admin(world, 1, &call, 0, kind, 0, false, 5000), OK);
    test_wait(world, &call, 5000);
    ck_assert_int_eq(call.call.err, OK);
    ck_assert(kind == NODE_CALL_SLOT ? call.call.admin->slot.has_counts : !call.call.admin->items[0].unheard);
    ck_assert_uint_eq(memdisk_bypassed(machine->disk), before);
    test_call_done(&call);
}

static void run_command(struct world *world, struct blob *command)
{
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, 1, &call, 0, command, 5000), OK);
    test_wait(world, &call, 5000);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
}

/* For the status of a slot or a delete, and for the count of unpurged deletes after a start. */
START_TEST(the_loop_does_not_wait_for_tables)
{
    struct world_options options;
    world_options_init(&options, 1, 1);
    options.node.erase_deadline_ms = 60000;
    struct world *world = test_world_of(&options, NULL);
    struct machine *machine = &world->machines[1];
    for (uint64_t seq = 1; seq <= 30; seq++) {
        (void)test_send(world, 1, "x");
        run_command(world, test_delete("c", seq, seq));
    }
    world_stop(world, 1);
    test_start(world, 1);
    machine_slow_reads(machine, 0, UINT32_MAX);
    world_run(world, 10000);
    ck_assert_uint_le(memdisk_bypassed(machine->disk), 2); /* the purged and the erased index, once */
    world_run(world, options.node.erase_deadline_ms);      /* the status reads more after a purge */
    assert_loop_reads_nothing(world, NODE_CALL_SLOT);
    assert_loop_reads_nothing(world, NODE_CALL_REPLICAS);
    machine_slow_reads(machine, 0, UINT32_MAX);
    machine->are_reads_stalled = true;
    struct test_call call;
    ck_assert_int_eq(test_call_admin(world, 1, &call, 0, NODE_CALL_SLOT, 0, false, 1000), OK);
    test_wait(world, &call, 2000);
    ck_assert_int_eq(call.call.err, ERR_BUSY);
    test_call_done(&call);
    machine->are_reads_stalled = false;
    world_run(world, 1000);
    world_free(world);
}
END_TEST

/* The rows leave the cache between the read thread and the next look of the loop. */
START_TEST(periodic_work_has_its_rows_read_again)
{
    struct world_options options;
    world_options_init(&options, 1, 1);
    struct world *world = test_world_of(&options, NULL);
    struct machine *machine = &world->machines[1];
    (void)test_send(world, 1, "x");
    world_run(world, 2000);
    run_command(world, test_delete("c", 1, 1));
    uint64_t bypassed = memdisk_bypassed(machine->disk), waits = memdisk_waits(machine->disk);
    machine_slow_reads(machine, 0, UINT32_MAX);
    while (memdisk_waits(machine->disk) == waits)
        ck_assert(world_run(world, 100));
    machine_slow_reads(machine, 0, UINT32_MAX);
    world_run(world, 5000);
    ck_assert_uint_eq(memdisk_bypassed(machine->disk), bypassed);
    world_free(world);
}
END_TEST

/* Returns a table for node 1 that lacks this node, or that has one slot too many. */
static struct members flawed_table(const struct node *node, bool has_more_slots)
{
    struct members table = {.revision = 100, .replica_count = 1};
    struct members_row *row = members_insert(&table, has_more_slots ? 1 : 2);
    row->state = MEMBERS_ACTIVE;
    strcpy(row->name, node->options.name);
    strcpy(row->address, "a:1");
    ck_assert(placement_plan(&table, node->groups_count + has_more_slots));
    return table;
}

START_TEST(a_table_that_no_leader_can_have_made_is_ignored)
{
    struct world *world = test_world(1, NULL);
    struct node *node = world_node(world, 1);
    for (int has_more_slots = 0; has_more_slots < 2; has_more_slots++) {
        struct members table = flawed_table(node, has_more_slots);
        table_adopt(node, &table);
        ck_assert_uint_eq(node_members(node)->revision, 0);
    }
    world_free(world);
}
END_TEST

START_TEST(a_node_does_not_start_with_such_a_table_on_its_disk)
{
    for (int has_more_slots = 0; has_more_slots < 2; has_more_slots++) {
        struct world *world = test_world(1, NULL);
        struct node *node = world_node(world, 1);
        struct members table = flawed_table(node, has_more_slots);
        table_put(disk_write_batch(node), &table);
        disk_want_sync(node);
        members_done(&table);
        (void)test_send(world, 1, "writes the batch");
        world_stop(world, 1);
        struct why fault = {0};
        ck_assert_int_eq(world_start(world, 1, &fault), ERR_CORRUPT);
        ck_assert_msg(strstr(fault.text, has_more_slots ? "more slots" : "lacks this node") != NULL, "%s", fault.text);
        world_free(world);
    }
}
END_TEST

START_TEST(a_lost_marker_of_a_removal_is_an_error)
{
    struct world *world = test_world(1, NULL);
    struct node *node = world_node(world, 1);
    struct why fault = {0};
    replica_enter(&node->groups[0], REPLICA_REMOVING);
    ck_assert_int_eq(node->boot_again(&node->groups[0], &fault), ERR_CORRUPT);
    ck_assert_msg(strstr(fault.text, "lost the marker") != NULL, "%s", fault.text);
    world_free(world);
}
END_TEST

struct late_work {
    struct node *node;
    struct node_background_task task;
    bool is_forgotten;
};

static void must_not_run(struct node_background_task *task)
{
    (void)task;
    ck_abort_msg("a task of a freed node has run");
}

static void note_forgotten(struct node_background_task *task)
{
    CONTAINER_OF(task, struct late_work, task)->is_forgotten = true;
}

static void submit_late_work(struct node_call *call, void *arg)
{
    struct late_work *work = arg;
    node_call_free_result(call);
    work->task = (struct node_background_task){
        .worker = NODE_BACKGROUND_READ, .run = must_not_run, .done = must_not_run, .forget = note_forgotten};
    background_submit(work->node, &work->task);
}

/* Its workers have stopped by then, and the task would outlive the node. */
START_TEST(a_node_that_is_freed_starts_no_background_task)
{
    enum { CALL_MS = 1000 };
    struct world *world = test_world(1, NULL);
    struct late_work work = {.node = world_node(world, 1)};
    struct node_call call = {.kind = NODE_CALL_READ,
                             .deadline_ms = machine_now_ms(&world->machines[1]) + CALL_MS,
                             .on_done = submit_late_work,
                             .arg = &work};
    ck_assert_int_eq(node_call_start(work.node, &call, NULL), OK);

    /* Freeing the node ends the call, whose callback submits the task. */
    world_crash(world, 1, MEMDISK_KEEP_ALL);

    ck_assert(work.is_forgotten);
    world_free(world);
}
END_TEST

Suite *suite_single(void)
{
    return UNIT_SUITE(
        "single", 60, a_single_node_leads_at_once, a_single_node_appends_reads_and_deletes,
        listeners_learn_what_was_applied, a_single_node_continues_after_a_stop, answered_writes_survive_a_power_cut,
        a_write_is_answered_before_later_writes_are_synced, applied_rows_become_durable_without_new_writes,
        the_log_is_compacted, the_log_is_compacted_above_a_size, retries_are_forgotten_after_their_window,
        the_loop_does_not_wait_for_tables, periodic_work_has_its_rows_read_again, a_job_that_reads_the_log_is_not_short,
        a_node_is_not_ready_before_it_has_applied_its_log, a_table_that_no_leader_can_have_made_is_ignored,
        a_node_does_not_start_with_such_a_table_on_its_disk, a_lost_marker_of_a_removal_is_an_error,
        a_node_that_is_freed_starts_no_background_task);
}
