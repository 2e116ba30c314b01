/* SPDX-License-Identifier: Apache-2.0 */
/* Limits: refused calls, unknown outcomes, and faults that stop the node. */
#include <stdlib.h>

#include "base/alloc.h"
#include "cached.h"
#include "helpers.h"
#include "node/health/alarm.h"
#include "node/members/state.h"
#include "node/state/node_state.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"

Suite *suite_limits(void);

START_TEST(a_full_queue_refuses_commands)
{
    struct world_options options;
    world_options_init(&options, 1, 5);
    options.node.submit_max_commands = 4;
    struct world *world = test_world_of(&options, NULL);
    struct test_call calls[5];
    for (int i = 0; i < 4; i++)
        ck_assert_int_eq(test_call_command(world, 1, &calls[i], 0, test_append("c", "x", NULL), 1000), OK);
    ck_assert_int_eq(test_call_command(world, 1, &calls[4], 0, test_append("c", "x", NULL), 1000), ERR_QUEUE_FULL);
    ck_assert(node_refuses_command(world_node(world, 1)));
    world_settle(world, NULL);
    ck_assert(!node_refuses_command(world_node(world, 1)));
    for (int i = 0; i < 4; i++) {
        ck_assert_int_eq(calls[i].call.err, OK);
        test_call_done(&calls[i]);
    }
    ck_assert(!calls[4].is_done);
    ck_assert_uint_eq(test_count(world, 1), 4);
    world_free(world);
}
END_TEST

/* Without this limit, more clients would mean ever longer waits for all. Reads continue. */
START_TEST(commands_in_progress_count_towards_the_limit)
{
    struct world_options options;
    world_options_init(&options, 1, 5);
    options.node.submit_max_commands = 4;
    struct world *world = test_world_of(&options, NULL);
    world_settle(world, NULL);
    world->machines[1].is_disk_stalled = true;
    struct test_call calls[6];
    for (int i = 0; i < 4; i++) {
        ck_assert_int_eq(test_call_command(world, 1, &calls[i], 0, test_append("c", "x", NULL), 60000), OK);
        world_run(world, 10);
        ck_assert(!calls[i].is_done);
    }
    for (int i = 4; i < 6; i++)
        ck_assert_int_eq(test_call_command(world, 1, &calls[i], 0, test_append("c", "x", NULL), 60000), ERR_QUEUE_FULL);
    world->machines[1].is_disk_stalled = false;
    world_settle(world, NULL);
    for (int i = 0; i < 4; i++) {
        ck_assert_int_eq(calls[i].call.err, OK);
        test_call_done(&calls[i]);
    }
    /* Each answer releases one place, and refused calls have not used any. */
    for (int i = 0; i < 4; i++)
        ck_assert_int_eq(test_call_command(world, 1, &calls[i], 0, test_append("c", "x", NULL), 60000), OK);
    world_settle(world, NULL);
    for (int i = 0; i < 4; i++)
        test_call_done(&calls[i]);
    ck_assert_uint_eq(test_count(world, 1), 8);
    world_free(world);
}
END_TEST

/* 600 clients connect at once. Returns how many are refused within a second. */
static uint32_t refused_of(struct world *world, bool is_slow)
{
    enum { CLIENTS = 600 };
    struct test_call *calls = alloc_array(CLIENTS, sizeof(*calls));
    bool *is_open = alloc_array(CLIENTS, sizeof(*is_open));
    uint32_t refused = 0;
    for (int step = 0; step < 100; step++) {
        for (int i = 0; i < CLIENTS; i++) {
            if (is_open[i] && calls[i].is_done) {
                ck_assert_int_eq(calls[i].call.err, OK);
                test_call_done(&calls[i]);
                is_open[i] = false;
            }
            if (!is_open[i]) {
                enum err err = test_call_command(world, 1, &calls[i], 0, test_append("c", "x", NULL), 60000);
                ck_assert(err == OK || err == ERR_QUEUE_FULL);
                is_open[i] = err == OK;
                refused += err != OK;
            }
        }
        world->machines[1].is_disk_stalled = is_slow && step % 16 != 0;
        world_run(world, 10);
    }
    world->machines[1].is_disk_stalled = false;
    world_settle(world, NULL);
    for (int i = 0; i < CLIENTS; i++)
        if (is_open[i])
            test_call_done(&calls[i]);
    free(calls);
    free(is_open);
    return refused;
}

START_TEST(fewer_commands_are_accepted_while_they_take_long)
{
    struct world_options options;
    world_options_init(&options, 1, 5);
    options.node.submit_max_commands = 1024;
    struct world *world = test_world_of(&options, NULL);
    world_settle(world, NULL);
    ck_assert_uint_eq(refused_of(world, false), 0);
    ck_assert_uint_gt(refused_of(world, true), 0);
    (void)refused_of(world, false); /* the limit increases again step by step */
    ck_assert_uint_eq(refused_of(world, false), 0);
    world_free(world);
}
END_TEST

START_TEST(a_command_that_meets_its_deadline_has_an_unknown_outcome)
{
    struct world *world = test_world(1, NULL);
    world->machines[1].is_disk_stalled = true;
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, 1, &call, 0, test_append("c", "x", NULL), 500), OK);
    world_run(world, 490);
    ck_assert(!call.is_done);
    world_run(world, 100);
    ck_assert(call.is_done);
    ck_assert_int_eq(call.call.err, ERR_OUTCOME_UNKNOWN);
    test_call_done(&call);
    world->machines[1].is_disk_stalled = false;
    world_settle(world, NULL);
    ck_assert_uint_eq(test_count(world, 1), 1); /* it was applied after all */
    struct node_metrics metrics;
    node_get_metrics(world_node(world, 1), &metrics);
    ck_assert_uint_eq(metrics.outcome_unknown_total, 1);
    world_free(world);
}
END_TEST

START_TEST(a_call_after_its_deadline_is_refused)
{
    struct world *world = test_world(1, NULL);
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, 1, &call, 0, test_append("c", "x", NULL), 0), OK);
    world_settle(world, NULL);
    ck_assert_int_eq(call.call.err, ERR_BUSY);
    test_call_done(&call);
    ck_assert_uint_eq(test_count(world, 1), 0);
    world_free(world);
}
END_TEST

START_TEST(too_many_uncommitted_bytes_are_refused)
{
    struct world *world = test_world(1, NULL);
    static char payload[1000001];
    memset(payload, 'x', 1000000);
    world->machines[1].is_disk_stalled = true;
    struct test_call calls[12];
    uint32_t refused = 0;
    for (int i = 0; i < 12; i++) {
        ck_assert_int_eq(test_call_command(world, 1, &calls[i], 0, test_append("c", payload, NULL), 60000), OK);
        world_settle(world, NULL);
        refused += calls[i].is_done && calls[i].call.err == ERR_BUSY;
    }
    ck_assert_uint_ge(refused, 3); /* 8 MiB per slot */
    world->machines[1].is_disk_stalled = false;
    world_run(world, 100);
    for (int i = 0; i < 12; i++)
        test_call_done(&calls[i]);
    ck_assert_uint_eq(test_count(world, 1), 0 + 8); /* a page has at most 8 MiB */
    struct raft_status status;
    ck_assert(node_group_status(world_node(world, 1), 0, &status));
    ck_assert_uint_eq(status.uncommitted_bytes, 0);
    world_free(world);
}
END_TEST

START_TEST(a_full_disk_refuses_appends_and_takes_deletes)
{
    struct world *world = test_world(1, NULL);
    (void)test_send(world, 1, "x");
    memdisk_set_space(world->machines[1].disk, 3 << 20, 1ull << 40);
    world_run(world, 2500);
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, 1, &call, 0, test_append("c", "y", NULL), 1000), OK);
    test_wait(world, &call, 1000);
    ck_assert_int_eq(call.call.err, ERR_DISK_FULL);
    ck_assert_str_eq(call.call.why.text, "free some disk space, or enlarge the disk: appends need 512 MiB of free "
                                         "space (storage.soft_free_bytes), and node 1 has 3 MiB");
    struct node_cluster cluster;
    node_get_cluster(world_node(world, 1), &cluster);
    ck_assert_uint_eq(cluster.slots_full, cluster.slots_total);
    test_call_done(&call);
    struct node_alarm alarm;
    ck_assert(test_alarm(world, 1, NODE_ALARM_NOSPACE, &alarm));
    ck_assert(alarm.active);
    ck_assert_int_eq(node_clear_alarm(world_node(world, 1), NODE_ALARM_NOSPACE, NULL), ERR_CONFLICT);
    ck_assert_int_eq(test_call_command(world, 1, &call, 0, test_delete("c", 1, 1), 1000), OK);
    world_settle(world, NULL);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
    memdisk_set_space(world->machines[1].disk, 1ull << 39, 1ull << 40);
    world_run(world, 2500);
    ck_assert_uint_eq(test_send(world, 1, "z"), 2);
    ck_assert(!test_alarm(world, 1, NODE_ALARM_NOSPACE, &alarm));
    ck_assert_int_eq(node_clear_alarm(world_node(world, 1), NODE_ALARM_NOSPACE, NULL), ERR_NOT_FOUND);
    world_free(world);
}
END_TEST

START_TEST(a_failed_sync_stops_the_node)
{
    struct world *world = test_world(1, NULL);
    (void)test_send(world, 1, "x");
    memdisk_fail_sync(world->machines[1].disk, 1, MEMDISK_PRESENT);
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, 1, &call, 0, test_append("c", "y", NULL), 1000), OK);
    world_run(world, 5000);
    ck_assert_int_eq(world->machines[1].fatal, ERR_DISK_FAILED);
    ck_assert(!call.is_done || call.call.err == ERR_OUTCOME_UNKNOWN); /* R18, I38 */
    world_crash(world, 1, MEMDISK_KEEP_ALL);
    ck_assert(call.is_done);
    ck_assert_int_eq(call.call.err, ERR_OUTCOME_UNKNOWN);
    test_call_done(&call);
    test_start(world, 1);
    ck_assert_uint_eq(world_elect(world, 0), 1);
    world_settle(world, NULL);
    ck_assert_uint_eq(test_count(world, 1), 2); /* the entry was stored after all */
    world_free(world);
}
END_TEST

START_TEST(a_failed_read_during_apply_stops_the_node)
{
    struct world *world = test_world(1, NULL);
    (void)test_send(world, 1, "x");
    (void)test_send(world, 1, "y");
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, 1, &call, 0, test_delete("c", 1, 1), 1000), OK);
    machine_turn(&world->machines[1]);
    memdisk_fail_read(world->machines[1].disk, 1); /* after the reads before it is logged */
    world_run(world, 2000);
    ck_assert_int_ne(world->machines[1].fatal, OK);
    world_crash(world, 1, MEMDISK_KEEP_ALL);
    ck_assert_int_eq(call.call.err, ERR_OUTCOME_UNKNOWN);
    test_call_done(&call);
    world_free(world);
}
END_TEST

/* The client gets an error, and the node stops: RocksDB is not reliable after a failed read. */
START_TEST(a_failed_read_for_a_client_stops_the_node)
{
    struct world *world = test_world(1, NULL);
    (void)test_send(world, 1, "x");
    struct msg_page_query query = {.channel = test_channel("c"), .limit = 10};
    struct arena arena;
    arena_init(&arena);
    struct msg_page page;
    ck_assert_int_eq(test_page(world_node(world, 1), &query, &arena, &page), OK);
    cached_evict(world->machines[1].msg);
    memdisk_fail_read(world->machines[1].disk, 1);
    ck_assert_int_eq(test_page(world_node(world, 1), &query, &arena, &page), ERR_DISK_FAILED);
    world_run(world, 200);
    ck_assert_int_eq(world->machines[1].fatal, ERR_DISK_FAILED);
    arena_done(&arena);
    world_free(world);
}
END_TEST

START_TEST(a_disk_that_hangs_stops_the_node)
{
    struct world *world = test_world(1, NULL);
    world->machines[1].is_disk_stalled = true;
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, 1, &call, 0, test_append("c", "x", NULL), 60000), OK);
    world_run(world, 29000);
    ck_assert_int_eq(world->machines[1].fatal, OK);
    struct node_alarm alarm;
    ck_assert(test_alarm(world, 1, NODE_ALARM_SLOW_DISK, &alarm));
    world_run(world, 2000);
    ck_assert_int_eq(world->machines[1].fatal, ERR_DISK_FAILED);
    world_crash(world, 1, 0);
    ck_assert_int_eq(call.call.err, ERR_OUTCOME_UNKNOWN);
    test_call_done(&call);
    world_free(world);
}
END_TEST

/* Returns one node whose write has waited for a compaction for longer than a disk may hang. */
static struct world *world_behind_a_compaction(struct test_call *call)
{
    struct world *world = test_world(1, NULL);
    world->machines[1].is_disk_stalled = true;
    memdisk_set_backlogged(world->machines[1].disk, true);
    ck_assert_int_eq(test_call_command(world, 1, call, 0, test_append("c", "x", NULL), 60000), OK);
    world_run(world, 3 * NODE_DISK_STUCK_MS);
    return world;
}

/* Expects that the node stops after this time, give or take a second. */
static void expect_stop_after(struct world *world, uint64_t ms)
{
    world_run(world, ms - 1000);
    ck_assert_int_eq(world->machines[1].fatal, OK);
    world_run(world, 2000);
    ck_assert_int_eq(world->machines[1].fatal, ERR_DISK_FAILED);
    world_crash(world, 1, 0);
}

START_TEST(a_wait_for_a_compaction_does_not_count_as_a_hang)
{
    struct test_call call;
    struct world *world = world_behind_a_compaction(&call);
    memdisk_set_backlogged(world->machines[1].disk, false);
    expect_stop_after(world, NODE_DISK_STUCK_MS);
    test_call_done(&call);
    world_free(world);
}
END_TEST

START_TEST(a_compaction_that_hangs_stops_the_node)
{
    struct test_call call;
    struct world *world = world_behind_a_compaction(&call);
    expect_stop_after(world, NODE_BACKLOG_STUCK_MS - 3 * NODE_DISK_STUCK_MS);
    test_call_done(&call);
    world_free(world);
}
END_TEST

enum { SLOW_ENTRIES = 300, SLOW_READ_US = 150000 };
static uint64_t step_began_us;

static void check_turn(struct machine *machine)
{
    if (machine->id != 1)
        return;
    ck_assert_uint_lt(machine->mono_us - step_began_us, 5000000);
    step_began_us = machine->mono_us;
}

static void check_part(struct machine *machine, enum node_disk_part part)
{
    (void)part;
    check_turn(machine);
}

static void ignore_packet(struct machine *machine, const struct raft_packet *packet)
{
    (void)machine;
    (void)packet;
}

static void refuse_failure(struct machine *machine, enum err err, const char *text)
{
    ck_abort_msg("node %u: %s: %s", (unsigned)machine->id, err_slug(err), text);
}

/* Starts node 1, and fails the test if a turn or a part of a disk batch takes more than a few seconds. */
static void run_with_slow_log(struct world *world)
{
    static const struct world_observer observer = {
        .turned = check_turn, .disk_ran = check_part, .sent = ignore_packet, .failed = refuse_failure};
    struct machine *machine = &world->machines[1];
    test_start(world, 1);
    memdisk_time_log_reads(machine->disk, &machine->mono_us, SLOW_READ_US);
    step_began_us = machine->mono_us;
    world->observer = &observer;
    ck_assert_msg(world_run(world, 30000), "%s", world->error);
}

START_TEST(a_slow_log_is_applied_in_many_jobs)
{
    struct world *world = test_world(1, NULL);
    for (int i = 0; i < SLOW_ENTRIES; i++)
        test_send(world, 1, "x");
    world_crash(world, 1, 0);
    run_with_slow_log(world);
    ck_assert_uint_gt(test_state(world, 1).applied_index, SLOW_ENTRIES);
    world_free(world);
}
END_TEST

/* The status of a delete searches the entries that are not applied. */
START_TEST(a_slow_log_is_not_searched_to_its_end)
{
    struct world *world = test_world(1, NULL);
    struct machine *machine = &world->machines[1];
    struct test_call call;
    for (int i = 0; i < SLOW_ENTRIES; i++)
        test_send(world, 1, "x");
    world_crash(world, 1, 0);
    test_start(world, 1);
    memdisk_time_log_reads(machine->disk, &machine->mono_us, SLOW_READ_US);
    for (int i = 0; i < 10; i++) { /* it leads then */
        machine_turn(machine);
        (void)machine_disk(machine, false);
    }
    machine->is_disk_stalled = true;
    uint64_t began_us = machine->mono_us;
    ck_assert_int_eq(test_call_admin(world, 1, &call, 0, NODE_CALL_REPLICAS, 0, false, 9000), OK);
    world_settle(world, NULL);
    ck_assert_uint_lt(machine->mono_us - began_us, 5000000);
    ck_assert_msg(call.is_done && call.call.err == OK, "%s", call.call.why.text);
    test_call_done(&call);
    world_free(world);
}
END_TEST

START_TEST(a_slow_log_is_sent_in_many_turns)
{
    struct world *world = test_world(3, NULL);
    world_crash(world, 3, 0);
    node_id leader = world_elect(world, 0);
    for (int i = 0; i < SLOW_ENTRIES; i++)
        test_send(world, leader, "x");
    world_stop(world, 2);
    world_stop(world, 1);
    test_start(world, 3);
    run_with_slow_log(world);
    ck_assert_uint_gt(test_state(world, 3).applied_index, SLOW_ENTRIES);
    world_free(world);
}
END_TEST

START_TEST(slow_logs_are_sampled_in_many_turns)
{
    struct world_options options;
    world_options_init(&options, 1, 5);
    options.node.slot_count = 8;
    struct world *world = test_world_of(&options, NULL);
    for (int i = 0; i < SLOW_ENTRIES; i++) {
        char name[16];
        struct test_call call;
        snprintf(name, sizeof(name), "c%d", i);
        slot_id slot = channel_slot(test_channel(name), 8);
        ck_assert_int_eq(test_call_command(world, 1, &call, slot, test_append(name, "x", NULL), 5000), OK);
        test_wait(world, &call, 1000);
        test_call_done(&call);
    }
    world_stop(world, 1);
    run_with_slow_log(world);
    world_free(world);
}
END_TEST

/* Each file has a few entries of slot 0, which stay, and many of slot 1, which are removed. */
START_TEST(a_renewal_of_many_log_files_is_continued)
{
    struct world_options options;
    world_options_init(&options, 1, 5);
    options.node.slot_count = 2;
    struct world *world = test_world_of(&options, NULL);
    struct store *store = world->machines[1].store;
    struct test_call call;
    uint32_t oldest = 0, newest = 0, before;
    char name[16], payload[1000] = {0};
    memset(payload, 'x', sizeof(payload) - 1);
    for (int i = 0; newest - oldest < 50; i++) {
        snprintf(name, sizeof(name), "c%d", i % 10);
        slot_id slot = channel_slot(test_channel(name), 2);
        struct blob *command = test_append(name, slot == 0 ? "x" : payload, NULL);
        ck_assert_int_eq(test_call_command(world, 1, &call, slot, command, 5000), OK);
        test_wait(world, &call, 1000);
        test_call_done(&call);
        store_get_log_files(store, &oldest, &newest);
    }
    for (int i = 0; i < 2; i++) { /* the first renewal comes before the entries are removed */
        store_get_log_files(store, &oldest, &before);
        ck_assert_int_eq(test_call_admin(world, 1, &call, 1, NODE_CALL_COMPACT, 0, false, 9000), OK);
        test_wait(world, &call, 9000);
        ck_assert_int_eq(call.call.err, OK);
        test_call_done(&call);
    }
    store_get_log_files(store, &oldest, &newest);
    ck_assert_uint_gt(oldest, before);
    world_free(world);
}
END_TEST

START_TEST(a_draining_node_refuses_commands)
{
    struct world *world = test_world(1, NULL);
    node_drain(world_node(world, 1));
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, 1, &call, 0, test_append("c", "x", NULL), 1000), ERR_STOPPING);
    ck_assert_int_eq(test_call_read(world, 1, &call, 0, NODE_LOCAL, 0, 1000), ERR_STOPPING);
    world_stop(world, 1);
    world_free(world);
}
END_TEST

/* The rows have what it says. */
START_TEST(a_damaged_log_entry_that_is_applied_changes_nothing)
{
    struct world *world = test_world(1, NULL);
    world_run(world, 3000);
    struct memdisk *disk = world->machines[1].disk;
    uint64_t fifth = 0; /* a byte of this entry: after the start of its write, and its own header */
    for (int i = 0; i < 9; i++) {
        fifth = i == 4 ? memdisk_log_end(disk) + 70 : fifth;
        ck_assert_uint_eq(test_send(world, 1, "x"), i + 1);
    }
    world_stop(world, 1); /* after a crash, the rows would not be on the disk */
    ck_assert(memdisk_flip_log(disk, memdisk_log_end(disk) - fifth, 1));
    test_start(world, 1);
    world_run(world, 3000);
    ck_assert_uint_eq(test_send(world, 1, "x"), 10);
    world_free(world);
}
END_TEST

static void assert_listed(struct world *world, struct msg_page_query query, const char *messages, const char *damaged)
{
    struct arena arena;
    struct msg_page page;
    char text[200] = "";
    arena_init(&arena);
    ck_assert_int_eq(test_page(world_node(world, 1), &query, &arena, &page), OK);
    for (uint32_t i = 0; i < page.messages_count; i++) {
        size_t len = strlen(text);
        snprintf(text + len, sizeof(text) - len, "%llu ", (unsigned long long)page.messages[i].seq);
    }
    ck_assert_str_eq(text, messages);
    text[0] = '\0';
    for (uint32_t i = 0; i < page.damaged_count; i++) {
        size_t len = strlen(text);
        snprintf(text + len, sizeof(text) - len, "%llu-%llu ", (unsigned long long)page.damaged[i].start,
                 (unsigned long long)page.damaged[i].end);
    }
    ck_assert_str_eq(text, damaged);
    ck_assert(!page.more);
    arena_done(&arena);
}

/* No other node has them: a page lists what cannot be read, and has all other messages. */
START_TEST(a_single_node_lists_damaged_messages)
{
    struct world *world = test_world(1, NULL);
    for (int i = 0; i < 9; i++)
        (void)test_send(world, 1, "text");
    world_run(world, 3000);
    ck_assert(memdisk_flip(world->machines[1].disk, STORE_MESSAGES, 1, 12));
    ck_assert(memdisk_spoil(world->machines[1].disk, STORE_MESSAGES, 4, 3));
    cached_evict(world->machines[1].msg);
    struct msg_page_query query = {.channel = test_channel("c"), .limit = 10, .lists_damaged = true};
    assert_listed(world, query, "1 3 4 8 9 ", "2-2 5-7 ");
    query.descending = true;
    assert_listed(world, query, "9 8 4 3 1 ", "2-2 5-7 ");
    query.max_bytes = 1;
    query.from_seq = query.to_seq = 6;
    assert_listed(world, query, "", "6-6 ");
    struct node_alarm alarm;
    ck_assert(test_alarm(world, 1, NODE_ALARM_CORRUPT, &alarm));
    world_free(world);
}
END_TEST

static enum err delete_range(struct world *world, uint64_t start, uint64_t end)
{
    struct test_call call;
    enum err err = test_call_command(world, 1, &call, 0, test_delete("c", start, end), 1000);
    if (err == OK) {
        world_run(world, 100);
        err = call.call.err;
        test_call_done(&call);
    }
    return err;
}

/* Once it is in the log, it stops the slot, and no other node can repair that. */
START_TEST(a_single_node_refuses_a_delete_that_needs_a_damaged_row)
{
    struct world *world = test_world(1, NULL);
    for (int i = 0; i < 6; i++)
        (void)test_send(world, 1, "x");
    world_run(world, 3000);
    ck_assert(memdisk_spoil(world->machines[1].disk, STORE_MESSAGES, 1, 2)); /* seqs 2 and 3 */
    ck_assert_int_eq(delete_range(world, 2, 2), ERR_UNREADY);
    ck_assert_int_eq(delete_range(world, 5, 5), OK);
    ck_assert_int_eq(delete_range(world, 2, 3), OK);
    world_free(world);
}
END_TEST

/* The first entry after the crash needs a damaged row. The last one deletes message 5. */
START_TEST(a_halted_slot_answers_no_reads)
{
    struct world *world = test_world(1, NULL);
    struct machine *machine = &world->machines[1];
    for (int i = 0; i < 6; i++)
        (void)test_send(world, 1, "x");
    world_stop(world, 1);
    test_start(world, 1);
    world_run(world, 3000);
    ck_assert_int_eq(store_flush(machine->store, NULL), OK);
    machine->is_background_stalled = true; /* no further flush */
    ck_assert_int_eq(delete_range(world, 2, 2), OK);
    ck_assert_int_eq(delete_range(world, 5, 5), OK);
    world_crash(world, 1, 0);
    machine->is_background_stalled = false;
    ck_assert(memdisk_spoil(machine->disk, STORE_MESSAGES, 1, 2)); /* seqs 2 and 3 */
    test_start(world, 1);
    world_run(world, 3000);
    ck_assert_int_eq(machine->node->groups[0].state, REPLICA_HALTED);
    struct arena arena;
    struct msg_page page;
    struct msg_page_query query = {.channel = test_channel("c"), .from_seq = 5, .to_seq = 6, .limit = 10};
    arena_init(&arena);
    ck_assert_int_eq(test_page(machine->node, &query, &arena, &page), ERR_UNREADY);
    arena_done(&arena);

    /* Slot 0 has the member table, so that cannot change either. */
    struct test_call call;
    const struct node_member_change plan = {.what = NODE_MEMBER_PLAN, .id = 1, .replica_count = 2};
    ck_assert_int_eq(test_call_member(world, 1, &call, &plan, 5000), OK);
    test_wait(world, &call, 6000);
    ck_assert_int_eq(call.call.err, ERR_UNREADY);
    test_call_done(&call);

    /* An unknown member calls. The rest of the log will never be applied, so the node must not wait for that. */
    node_peer_inbound(machine->node, 9, "b", node_identity(machine->node),
                      (struct cluster_standing){.is_living = true});
    world_run(world, 3000);
    ck_assert_int_eq(node_rejection(machine->node), ERR_OLD_DIRECTORY);
    world_run(world, 10000);
    ck_assert_int_eq(node_rejection(machine->node), OK);
    world_free(world);
}
END_TEST

/* The client gets an error. The alarm stays until an operator clears it. */
START_TEST(a_damaged_row_raises_an_alarm_that_survives_restarts)
{
    struct world *world = test_world(1, NULL);
    (void)test_send(world, 1, "first");
    (void)test_send(world, 1, "second");
    world_run(world, 3000);
    struct node_alarm alarm;
    ck_assert(!test_alarm(world, 1, NODE_ALARM_CORRUPT, &alarm));
    ck_assert(memdisk_flip(world->machines[1].disk, STORE_MESSAGES, 0, 12));
    cached_evict(world->machines[1].msg);
    struct arena arena;
    arena_init(&arena);
    struct msg_page page;
    struct channel channel = test_channel("c");
    struct msg_page_query query = {.channel = channel, .from_seq = 1, .to_seq = 2, .limit = 10};
    for (int i = 0; i < 2; i++)
        ck_assert_int_eq(test_page(world_node(world, 1), &query, &arena, &page), ERR_CORRUPT);
    arena_done(&arena);
    ck_assert(test_alarm(world, 1, NODE_ALARM_CORRUPT, &alarm));
    ck_assert_uint_eq(alarm.count, 2);
    ck_assert(!alarm.active);
    world_run(world, 2500);
    ck_assert_uint_gt(world->machines[1].alarms.len, 0);
    world_crash(world, 1, MEMDISK_KEEP_ALL);
    test_start(world, 1);
    ck_assert(test_alarm(world, 1, NODE_ALARM_CORRUPT, &alarm));
    ck_assert_uint_eq(alarm.count, 2);
    ck_assert_ptr_nonnull(strstr(alarm.detail, "slot 0"));
    ck_assert_int_eq(node_clear_alarm(world_node(world, 1), NODE_ALARM_CORRUPT, NULL), OK);
    ck_assert(!test_alarm(world, 1, NODE_ALARM_CORRUPT, &alarm));
    world_run(world, 2500);
    world_crash(world, 1, MEMDISK_KEEP_ALL);
    test_start(world, 1);
    ck_assert(!test_alarm(world, 1, NODE_ALARM_CORRUPT, &alarm));
    world_free(world);
}
END_TEST

START_TEST(a_cleared_alarm_stays_cleared_after_a_crash)
{
    struct world_options options;
    world_options_init(&options, /* nodes */ 3, /* seed */ 1);
    struct world *world = test_world_of(&options, NULL);
    alarm_raise(world_node(world, 1), NODE_ALARM_NODE_REPLACED, "replaced");
    world_run(world, 2500);

    struct test_call call;
    ck_assert_int_eq(test_call_job(world, 2, &call, /* to */ 1, NODE_QUESTION_CLEAR_ALARM, "node_replaced", 1000), OK);
    test_wait_ok(world, &call, 1000);
    test_call_done(&call);

    struct node_alarm alarm;
    world_crash(world, 1, MEMDISK_KEEP_ALL);
    test_start(world, 1);
    ck_assert(!test_alarm(world, 1, NODE_ALARM_NODE_REPLACED, &alarm));

    /* While the disk hangs, neither a clearing nor its retry claims that the alarm is gone. A removed node takes both. */
    alarm_raise(world_node(world, 1), NODE_ALARM_NODE_REPLACED, "replaced");
    world_run(world, 2500);
    rejection_set_removed(world_node(world, 1), "removed");
    world->machines[1].is_disk_stalled = true;
    for (int i = 0; i < 2; i++) {
        ck_assert_int_eq(test_call_job(world, 1, &call, 1, NODE_QUESTION_CLEAR_ALARM, "node_replaced", 500), OK);
        test_wait(world, &call, 1000);
        ck_assert_int_eq(call.call.err, ERR_OUTCOME_UNKNOWN);
        test_call_done(&call);
    }
    world_free(world);
}
END_TEST

START_TEST(a_damaged_alarm_file_is_refused)
{
    static const char *const texts[] = {"", "lethe-alarms 2\n", "lethe-alarms 1\nnonsense\n",
                                        "lethe-alarms 1\nnospace 1 2 3 it ends by itself\n",
                                        "lethe-alarms 1\ncorrupt 1 2 0 never\n"};
    struct world *world = test_world(1, NULL);
    struct node *node = world_node(world, 1);
    struct why why;
    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        ck_assert_int_eq(node_recall_alarms(node, bytes_of_string(texts[i]), &why), ERR_BAD_FORMAT);
    char *long_line = alloc_array(2000, 1);
    (void)snprintf(long_line, 2000, "lethe-alarms 1\ncorrupt 1 2 3 %01900d\n", 0);
    ck_assert_int_eq(node_recall_alarms(node, bytes_of_string(long_line), &why), ERR_BAD_FORMAT);
    free(long_line);
    struct node_alarm alarm;
    ck_assert(!test_alarm(world, 1, NODE_ALARM_CORRUPT, &alarm));
    ck_assert_int_eq(node_recall_alarms(node, bytes_of_string("lethe-alarms 1\ncorrupt 1 2 3 slot 4"), &why), OK);
    ck_assert(test_alarm(world, 1, NODE_ALARM_CORRUPT, &alarm));
    ck_assert_str_eq(alarm.detail, "slot 4");
    world_free(world);
}
END_TEST

START_TEST(impossible_options_are_refused)
{
    struct node_member members[8] = {{.id = 1}, {.id = 2}, {.id = 2}};
    struct node_options good, bad;
    node_options_init(&good);
    good.id = 1;
    good.members = members;
    good.members_count = 2;
    struct node *node = NULL;
    struct node_boot boot = {0};
    struct node_world world = {0};
    struct why why;
#define EXPECT_BAD(field, value)                                                                                       \
    bad = good;                                                                                                        \
    bad.field = value;                                                                                                 \
    ck_assert_int_eq(node_new(&bad, &world, NULL, NULL, &boot, &node, &why), ERR_BAD_CONFIG)
    EXPECT_BAD(slot_count, 0);
    EXPECT_BAD(slot_count, 4097);
    EXPECT_BAD(tick_ms, 0);
    EXPECT_BAD(submit_max_commands, 0);
    EXPECT_BAD(id, 3);            /* not among the members */
    EXPECT_BAD(members_count, 3); /* one is there twice */
    EXPECT_BAD(members_count, 8);
    members[1].id = 65536;
    EXPECT_BAD(members_count, 2);
    ck_assert_ptr_null(node);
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

static void set_free_mb(struct world *world, uint64_t free_mb)
{
    memdisk_set_space(world->machines[2].disk, free_mb << 20, 1ull << 40);
    memdisk_set_space(world->machines[3].disk, free_mb << 20, 1ull << 40);
    world_run(world, 3000);
}

/* Slots that refuse appends, as all nodes report them. */
static uint64_t slots_full(struct world *world)
{
    uint64_t ret = 0;
    for (node_id id = 1; id <= 3; id++) {
        struct node_metrics metrics;
        node_get_metrics(world->machines[id].node, &metrics);
        ret += metrics.slots_full;
    }
    return ret;
}

/* Appends continue, also through the old leader. */
START_TEST(a_leader_with_a_nearly_full_disk_hands_over)
{
    struct world_options options;
    world_options_init(&options, 3, 6);
    options.node.disk_soft_free_bytes = 100ull << 20;
    options.node.balance = true;
    struct world *world = world_new(&options);
    for (node_id id = 1; id <= 3; id++)
        test_start(world, id);
    set_free_mb(world, 600);
    node_id leader = world_elect(world, 0);
    ck_assert_int_eq(append_err(world, leader), OK);
    memdisk_set_space(world->machines[leader].disk, 50ull << 20, 1ull << 40);
    world_run(world, 5000);
    node_id next = world_elect(world, 0);
    ck_assert_uint_ne(next, leader);
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, leader, &call, 0, test_append("c", "x", NULL), 5000), OK);
    test_wait(world, &call, 6000);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
    ck_assert_uint_eq(slots_full(world), 0);
    set_free_mb(world, 50); /* no node has enough free space: one of them still leads, so that deletes
                      * work */
    world_run(world, 5000);
    leader = world_elect(world, 0);
    ck_assert_int_eq(append_err(world, leader), ERR_DISK_FULL);
    ck_assert_uint_eq(slots_full(world), node_slot_count(world->machines[1].node));
    ck_assert_int_eq(test_call_command(world, leader, &call, 0, test_delete("c", 1, 1), 5000), OK);
    test_wait(world, &call, 6000);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
    world_free(world);
}
END_TEST

START_TEST(a_node_with_a_nearly_full_disk_gets_no_leaderships)
{
    struct world_options options;
    world_options_init(&options, 3, 7);
    options.node.disk_soft_free_bytes = 100ull << 20;
    options.node.balance = true;
    options.node.slot_count = 6;
    struct world *world = world_new(&options);
    for (node_id id = 1; id <= 3; id++)
        test_start(world, id);
    set_free_mb(world, 600);
    memdisk_set_space(world->machines[2].disk, 50ull << 20, 1ull << 40);
    world_run(world, 20000);
    for (int round = 0; round < 10; round++) {
        for (slot_id slot = 0; slot < 6; slot++) {
            node_id leader = world_elect(world, slot);
            ck_assert_uint_ne(leader, 0);
            ck_assert_uint_ne(leader, 2);
        }
        world_run(world, 2000);
    }
    set_free_mb(world, 600); /* it has free space again and gets its share of the leaders */
    world_run(world, 20000);
    uint32_t led = 0;
    for (slot_id slot = 0; slot < 6; slot++)
        led += world_elect(world, slot) == 2;
    ck_assert_uint_ge(led, 1);
    world_free(world);
}
END_TEST

START_TEST(appends_are_refused_when_a_majority_has_little_free_space)
{
    struct world_options options;
    world_options_init(&options, 3, 5);
    options.node.disk_soft_free_bytes = 100ull << 20;
    options.node.balance = false;
    node_id leader;
    struct world *world = test_world_of(&options, &leader);
    if (leader != 1) {
        struct test_call call;
        ck_assert_int_eq(test_call_transfer(world, leader, &call, 0, 1, 5000), OK);
        test_wait(world, &call, 6000);
        test_call_done(&call);
    }
    set_free_mb(world, 600);
    ck_assert_int_eq(append_err(world, 1), OK);
    set_free_mb(world, 50);
    ck_assert_int_eq(append_err(world, 1), ERR_DISK_FULL);
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, 1, &call, 0, test_delete("c", 1, 1), 5000), OK);
    test_wait(world, &call, 6000);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
    set_free_mb(world, 600);
    ck_assert_int_eq(append_err(world, 1), OK);
    /* less than a MiB must not be reported as unknown */
    memdisk_set_space(world->machines[2].disk, 1000, 1ull << 40);
    memdisk_set_space(world->machines[3].disk, 1000, 1ull << 40);
    world_run(world, 3000);
    ck_assert_int_eq(append_err(world, 1), ERR_DISK_FULL);
    world_free(world);
}
END_TEST

START_TEST(the_backlog_of_all_slots_is_limited)
{
    enum { SLOTS = 32, BUFFER_BYTES = 64 << 10, SENDS = 60, SLOW = 3, TICK_MS = 100 };
    static char payload[BUFFER_BYTES / 4];
    memset(payload, 'x', sizeof(payload) - 1);
    struct world_options options;
    world_options_init(&options, 3, 7);
    options.node.slot_count = SLOTS;
    options.node.buffer_bytes = BUFFER_BYTES;
    struct world *world = test_world_of(&options, NULL);
    world_run(world, 5000);

    /* One node cannot read, and so applies nothing. No slot gets enough to reach its own limit. */
    machine_slow_reads(&world->machines[SLOW], 5, 1);
    world->machines[SLOW].are_reads_stalled = true;
    static struct test_call calls[SENDS];
    for (int i = 0; i < SENDS; i++) {
        char name[16];
        snprintf(name, sizeof(name), "room-%d", i);
        slot_id slot = channel_slot(test_channel(name), SLOTS);
        ck_assert_int_eq(test_call_command(world, 1, &calls[i], slot, test_append(name, payload, NULL), TICK_MS), OK);
        world_run(world, TICK_MS);
    }
    ck_assert_uint_gt(world_node(world, SLOW)->backlog_bytes, 3 * BUFFER_BYTES);
    ck_assert_uint_lt(world_node(world, SLOW)->backlog_bytes, 4 * BUFFER_BYTES);

    /* When it can read again, it gets the entries that it has dropped. */
    machine_slow_reads(&world->machines[SLOW], 0, 0);
    world->machines[SLOW].are_reads_stalled = false;
    world_run(world, 20000);
    for (slot_id slot = 0; slot < SLOTS; slot++)
        ck_assert_uint_eq(node_applied_index(world_node(world, SLOW), slot),
                          node_applied_index(world_node(world, 1), slot));

    for (int i = 0; i < SENDS; i++)
        test_call_done(&calls[i]);
    world_free(world);
}
END_TEST

Suite *suite_limits(void)
{
    return UNIT_SUITE("limits", 60, the_backlog_of_all_slots_is_limited, a_full_queue_refuses_commands,
                      commands_in_progress_count_towards_the_limit, fewer_commands_are_accepted_while_they_take_long,
                      a_command_that_meets_its_deadline_has_an_unknown_outcome, a_call_after_its_deadline_is_refused,
                      too_many_uncommitted_bytes_are_refused, a_full_disk_refuses_appends_and_takes_deletes,
                      a_failed_sync_stops_the_node, a_failed_read_during_apply_stops_the_node,
                      a_failed_read_for_a_client_stops_the_node, a_disk_that_hangs_stops_the_node,
                      a_wait_for_a_compaction_does_not_count_as_a_hang, a_compaction_that_hangs_stops_the_node,
                      a_draining_node_refuses_commands, a_damaged_log_entry_that_is_applied_changes_nothing,
                      a_single_node_lists_damaged_messages, a_single_node_refuses_a_delete_that_needs_a_damaged_row,
                      a_damaged_row_raises_an_alarm_that_survives_restarts, a_cleared_alarm_stays_cleared_after_a_crash,
                      a_damaged_alarm_file_is_refused, impossible_options_are_refused,
                      appends_are_refused_when_a_majority_has_little_free_space,
                      a_leader_with_a_nearly_full_disk_hands_over, a_node_with_a_nearly_full_disk_gets_no_leaderships,
                      a_slow_log_is_applied_in_many_jobs, a_slow_log_is_sent_in_many_turns,
                      slow_logs_are_sampled_in_many_turns, a_slow_log_is_not_searched_to_its_end,
                      a_halted_slot_answers_no_reads, a_renewal_of_many_log_files_is_continued);
}
