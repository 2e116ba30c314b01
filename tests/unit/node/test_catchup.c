/* SPDX-License-Identifier: Apache-2.0 */
/* A replica returns after its log entries were removed on the others: it gets a delta or a full
 * copy, also when nodes crash or links break meanwhile. */
#include <stdio.h>
#include <stdlib.h>

#include "helpers.h"
#include "node/catchup/catchup.h"
#include "node/checks/state.h"
#include "node/disk/disk.h"
#include "node/erasure/erasure.h"
#include "node/limits.h"
#include "node/state/node_state.h"
#include "wire/chunk.h"
#include "wire/frame.h"

Suite *suite_catchup(void);

/* Creates three nodes that keep only a few log entries. */
static struct world *short_world(uint64_t seed, uint32_t chunk_rows, node_id *ret_leader)
{
    struct world_options options;
    world_options_init(&options, 3, seed);
    options.node.log_keep_applied = 8;
    options.node.log_keep_hours = 0;
    options.node.log_min_keep = 8;
    options.node.catchup_chunk_rows = chunk_rows;
    struct world *world = test_world_of(&options, ret_leader);
    return world;
}

static uint64_t delete_range(struct world *world, node_id id, uint64_t start, uint64_t end)
{
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, id, &call, 0, test_delete("c", start, end), 5000), OK);
    test_wait(world, &call, 2000);
    ck_assert_msg(call.call.err == OK, "%s: %s", err_slug(call.call.err), call.call.why.text);
    uint64_t index = call.call.result->log_index;
    test_call_done(&call);
    return index;
}

static void send_many(struct world *world, node_id id, int count)
{
    for (int i = 0; i < count; i++)
        (void)test_send(world, id, "some payload that is worth a row of its own");
}

static void expect_equal(struct world *world)
{
    struct msg_slot_state first = test_state(world, 1);
    for (node_id id = 1; id <= 3; id++) {
        struct msg_slot_state state = test_state(world, id);
        ck_assert_uint_eq(state.applied_index, first.applied_index);
        ck_assert(hash128_is_equal(state.digest, first.digest));
        ck_assert_uint_eq(state.floor, first.floor);
        struct msg_check check;
        struct why why = {0};
        enum err err = msg_recompute(node_msg(world_node(world, id)), 0, &check, &why);
        ck_assert_msg(err == OK, "%s", why.text);
        ck_assert_msg(hash128_is_equal(check.stored, check.recomputed), "node %d", (int)id);
        ck_assert_msg(check.is_consistent, "node %d: %s", (int)id, check.inconsistency);
    }
}

static uint64_t catchups(struct world *world, enum node_catchup_mode mode)
{
    uint64_t ret = 0;
    for (node_id id = 1; id <= 3; id++) {
        if (world_node(world, id) == NULL)
            continue;
        struct node_metrics metrics;
        node_get_metrics(world_node(world, id), &metrics);
        for (int reason = 0; reason < NODE_CATCHUP_REASONS; reason++)
            ret += metrics.catchups[mode][reason];
    }
    return ret;
}

static struct node_metrics metrics_of(struct world *world, node_id id)
{
    struct node_metrics metrics;
    node_get_metrics(world_node(world, id), &metrics);
    return metrics;
}

static struct node_slot view_of(struct world *world, node_id id)
{
    struct node_slot view;
    ck_assert(node_get_slot(world_node(world, id), 0, &view));
    return view;
}

/* The original case: messages are deleted while a node is down. */
START_TEST(a_node_that_was_down_shows_no_deleted_message)
{
    node_id leader;
    struct world *world = short_world(7, 0, &leader);
    send_many(world, leader, 1000);
    world_run(world, 2000);
    node_id away = node_after(leader, 3);
    world_crash(world, away, MEMDISK_KEEP_ALL);
    uint64_t index = delete_range(world, leader, 100, 200);
    send_many(world, leader, 30);
    (void)delete_range(world, leader, 1001, 1030);
    world_run(world, 5000);
    ck_assert_uint_gt(view_of(world, leader).first_index, index);
    test_start(world, away);
    world_run(world, 3000);
    ck_assert_uint_eq(test_count(world, away), 899);
    expect_equal(world);
    ck_assert_uint_eq(catchups(world, NODE_BY_DELTA), 1);
    ck_assert_uint_eq(catchups(world, NODE_BY_FULL), 0);
    struct node_metrics metrics = metrics_of(world, away);
    ck_assert_uint_eq(metrics.recoveries_total, 1);
    ck_assert_uint_eq(metrics.full_syncs_total, 0);
    ck_assert_uint_eq(view_of(world, leader).replicas[1].lag, 0);
    /* After the catch-up it continues with the log, also after a restart. */
    send_many(world, leader, 3);
    world_run(world, 1000);
    ck_assert_uint_eq(test_count(world, away), 902);
    world_crash(world, away, MEMDISK_KEEP_ALL);
    test_start(world, away);
    world_run(world, 2000);
    expect_equal(world);
    ck_assert_uint_eq(test_count(world, away), 902);
    world_free(world);
}
END_TEST

/* ---- lost frames -------------------------------------------------------------------------------- */

struct tap {
    int chunks_left;  /* number of ROWS frames that are delivered; -1: all */
    bool stops_all;   /* afterwards all frames of the session are lost, including FETCH */
    struct buf first; /* body of the first ROWS frame */
    node_id first_from, first_to;
    int seen;
};

static bool tap_drop(const struct parcel *parcel, void *arg)
{
    struct tap *tap = arg;
    if (parcel->kind != PARCEL_INSTALL)
        return false;
    struct bytes body = parcel_body(parcel);
    bool is_rows = body.data[0] == CHUNK_ROWS;
    if (is_rows && tap->first.len == 0) {
        buf_append_bytes(&tap->first, body);
        tap->first_from = parcel->from;
        tap->first_to = parcel->to;
    }
    tap->seen += is_rows;
    if (tap->chunks_left == 0)
        return tap->stops_all || is_rows || body.data[0] == CHUNK_END;
    tap->chunks_left -= is_rows && tap->chunks_left > 0;
    return false;
}

/* Takes a member down, deletes many messages, and removes the log entries that it needs. Returns
 * the member. */
static node_id leave_behind(struct world *world, node_id leader, int before, int after)
{
    node_id away = node_after(leader, 3);
    send_many(world, leader, before);
    world_run(world, 2000);
    world_crash(world, away, MEMDISK_KEEP_ALL);
    if (before > 10)
        (void)delete_range(world, leader, 2, (uint64_t)before / 2);
    send_many(world, leader, after);
    (void)delete_range(world, leader, (uint64_t)before + 2, (uint64_t)before + 3);
    world_run(world, 5000);
    return away;
}

static struct test_call order(struct world *world, node_id id, enum node_call_kind kind, node_id to, bool force,
                              uint64_t ms)
{
    struct test_call call;
    ck_assert_int_eq(test_call_admin(world, id, &call, 0, kind, to, force, 5000), OK);
    test_wait(world, &call, ms);
    return call;
}

/* A power cut removes the rows that are not synced. The replica has their entries, and needs time to apply them. */
START_TEST(a_replica_applies_its_log_before_it_gets_rows)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    node_id away = node_after(leader, 3);
    world_run(world, 3000); /* a node syncs rows several times after its start, and then every ten seconds */
    world->machines[away].is_background_stalled = true; /* or a flush would save the rows */
    send_many(world, leader, 300);
    world_run(world, 3000);
    world_crash(world, away, 0);
    world->machines[away].is_background_stalled = false;
    uint64_t index = delete_range(world, leader, 100, 200);
    send_many(world, leader, 3);
    struct test_call call = order(world, leader, NODE_CALL_COMPACT, 0, false, 5000);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
    world_run(world, 1000);
    ck_assert_uint_gt(view_of(world, leader).first_index, index);
    test_start(world, away);
    ck_assert_uint_lt(test_state(world, away).applied_index, 300); /* the crash has lost some */
    world->machines[away].is_disk_stalled = true;
    world_run(world, 1000);
    world->machines[away].is_disk_stalled = false;
    world_run(world, 3000);
    expect_equal(world);
    ck_assert_uint_eq(catchups(world, NODE_BY_FULL), 0);
    ck_assert_uint_eq(catchups(world, NODE_BY_DELTA), 1);
    world_free(world);
}
END_TEST

/* Stops a follower, and returns it. It misses 100 messages, which then leave the log. */
static node_id leave_follower_behind(struct world *world, node_id leader)
{
    node_id away = node_after(leader, 3);
    world_crash(world, away, MEMDISK_KEEP_ALL);
    send_many(world, leader, 100);
    world_run(world, 5000);
    return away;
}

START_TEST(a_chunk_that_is_slow_to_read_is_sent)
{
    node_id leader;
    struct world *world = short_world(7, /* chunk_rows: default */ 0, &leader);
    node_id away = leave_follower_behind(world, leader);

    /* The receiver repeats its FETCH during each background task of the leader. */
    world->machines[leader].is_background_stalled = true;
    test_start(world, away);
    for (int job = 0; job < 20; job++) {
        world_run(world, 2 * NODE_CATCHUP_REFETCH_MS);
        (void)machine_background(&world->machines[leader]);
    }
    ck_assert_uint_gt(metrics_of(world, leader).catchup_sent_bytes_total, 0);
    ck_assert_uint_eq(test_count(world, away), 100);
    world_free(world);
}
END_TEST

START_TEST(a_receiver_whose_read_hangs_loses_its_session)
{
    node_id leader;
    struct world *world = short_world(7, /* chunk_rows */ 10, &leader);
    send_many(world, leader, 500); /* with so much in common the leader sends a delta, whose chunks are prefetched */
    world_run(world, 2000);
    node_id away = leave_follower_behind(world, leader);

    /* The prefetch for the first chunk never ends. The leader must not keep its snapshot, which blocks purges. */
    test_start(world, away);
    world->machines[away].are_reads_stalled = true;
    world_run(world, NODE_READ_HUNG_MS + 2 * NODE_CATCHUP_IDLE_MS);
    ck_assert_uint_gt(metrics_of(world, leader).catchup_sent_bytes_total, 0);
    ck_assert_uint_gt(metrics_of(world, leader).catchup_failed_total, 0);

    world->machines[away].are_reads_stalled = false;
    world_run(world, 6 * NODE_CATCHUP_IDLE_MS);
    expect_equal(world);
    world_free(world);
}
END_TEST

START_TEST(a_chunk_that_is_slow_to_merge_ends_neither_node_nor_session)
{
    node_id leader;
    struct world *world = short_world(7, /* chunk_rows */ 10, &leader);
    node_id away = leave_follower_behind(world, leader);

    /* Let the leader work in steps, until its first chunk is on the way. */
    world->machines[leader].is_background_stalled = true;
    test_start(world, away);
    for (int job = 0; job < 100 && metrics_of(world, leader).catchup_sent_bytes_total == 0; job++) {
        world_run(world, 100);
        (void)machine_background(&world->machines[leader]);
    }
    world->machines[leader].is_background_stalled = false;

    /* The receiver's disk batch takes longer than a disk may hang, but reads a row each second. */
    world->machines[away].is_disk_stalled = true;
    for (int ms = 0; ms < 2 * NODE_DISK_STUCK_MS; ms += 1000) {
        atomic_fetch_add(&world_node(world, away)->disk->batch_reads, 2);
        world_run(world, 1000);
        ck_assert_int_eq(world->machines[away].fatal, OK);
    }
    ck_assert_uint_eq(metrics_of(world, leader).catchup_failed_total, 0);

    world->machines[away].is_disk_stalled = false;
    world_run(world, 5000);
    expect_equal(world);
    world_free(world);
}
END_TEST

START_TEST(a_replica_below_the_floor_gets_a_full_install)
{
    node_id leader;
    struct world *world = short_world(8, 0, &leader);
    node_id away = leave_behind(world, leader, 100, 20);
    node_id healthy_follower = third_node(leader, away);
    /* An operator collects records that one member has not applied. */
    struct test_call call = order(world, healthy_follower, NODE_CALL_COLLECT, 0, true, 2000);
    ck_assert_int_eq(call.call.err, OK);
    ck_assert_uint_eq(call.call.admin->floor_before, 0);
    ck_assert_uint_gt(call.call.admin->floor_after, 100);
    test_call_done(&call);
    test_start(world, away);
    world_run(world, 4000);
    expect_equal(world);
    ck_assert_uint_eq(catchups(world, NODE_BY_DELTA), 0);
    ck_assert_uint_eq(catchups(world, NODE_BY_FULL), 1);
    ck_assert_uint_eq(metrics_of(world, leader).catchups[NODE_BY_FULL][NODE_WHY_FLOOR], 1);
    ck_assert_uint_eq(metrics_of(world, away).full_syncs_total, 1);
    ck_assert_uint_eq(test_count(world, away), 120 - 49 - 2);
    world_free(world);
}
END_TEST

/* Age alone removes no records: every member must have applied them (as with gc_grace in
 * Cassandra). */
START_TEST(delete_records_stay_until_every_member_has_applied_them)
{
    struct world_options options;
    world_options_init(&options, 3, 9);
    options.node.log_keep_applied = 8;
    options.node.log_keep_hours = 0;
    options.node.log_min_keep = 8;
    options.node.delete_log_retention_ms = 1000;
    node_id leader;
    struct world *world = test_world_of(&options, &leader);
    node_id away = leave_behind(world, leader, 60, 20);
    world_run(world, 60000);
    ck_assert_uint_eq(test_state(world, leader).floor, 0);
    ck_assert_uint_eq(test_state(world, leader).delete_log_count, 2);
    struct test_call call = order(world, leader, NODE_CALL_COLLECT, 0, false, 2000);
    ck_assert_int_eq(call.call.err, OK);
    ck_assert_uint_eq(call.call.admin->floor_after, 0);
    ck_assert_uint_eq(call.call.admin->held_by_count, 1);
    ck_assert_uint_eq(call.call.admin->held_by[0], away);
    test_call_done(&call);
    test_start(world, away);
    world_run(world, 30000);
    expect_equal(world);
    ck_assert_uint_gt(test_state(world, away).floor, 60);
    ck_assert_uint_eq(test_state(world, away).delete_log_count, 0);
    ck_assert_uint_eq(catchups(world, NODE_BY_DELTA), 1);
    ck_assert_uint_eq(catchups(world, NODE_BY_FULL), 0);
    world_free(world);
}
END_TEST

/* With too many records, the oldest are removed although a member needs them. This member gets a
 * full copy. */
START_TEST(too_many_delete_records_raise_the_floor)
{
    struct world_options options;
    world_options_init(&options, 3, 10);
    options.node.log_keep_applied = 8;
    options.node.log_keep_hours = 0;
    options.node.log_min_keep = 8;
    options.node.delete_log_max_records = 4;
    node_id leader;
    struct world *world = test_world_of(&options, &leader);
    node_id away = leave_behind(world, leader, 60, 20);
    for (uint64_t seq = 40; seq < 50; seq++)
        (void)delete_range(world, leader, seq, seq);
    world_run(world, 15000);
    ck_assert_uint_eq(test_state(world, leader).above_floor_count, 4);
    ck_assert_uint_gt(test_state(world, leader).floor, 60);
    test_start(world, away);
    world_run(world, 5000);
    expect_equal(world);
    ck_assert_uint_eq(catchups(world, NODE_BY_FULL), 1);
    world_free(world);
}
END_TEST

START_TEST(an_operator_compacts_the_log)
{
    node_id leader;
    struct world *world = test_world(3, &leader); /* keeps all records by default */
    send_many(world, leader, 50);
    world_run(world, 100); /* all have applied the last one */
    node_id asked = node_after(leader, 3), third = third_node(leader, asked);
    struct test_call call = order(world, asked, NODE_CALL_COMPACT, 0, false, 3000);
    ck_assert_int_eq(call.call.err, OK);
    ck_assert_uint_eq(call.call.admin->items_count, 3);
    for (int i = 0; i < 3; i++) {
        const struct node_admin_item *item = &call.call.admin->items[i];
        ck_assert_uint_eq(item->first_before, 1);
        ck_assert_uint_gt(item->first_after, 50);
        ck_assert_uint_ge(item->applied + 1, item->first_after);
        ck_assert_str_eq(item->skipped_reason, "");
    }
    test_call_done(&call);
    call = order(world, asked, NODE_CALL_COMPACT, 0, false, 3000);
    ck_assert_str_eq(call.call.admin->items[0].skipped_reason, "nothing_to_do");
    test_call_done(&call);
    world_crash(world, third, MEMDISK_KEEP_ALL);
    send_many(world, leader, 20);
    world_run(world, 3000);
    struct node_slot view = view_of(world, leader);
    ck_assert_int_eq(test_call_admin(world, leader, &call, 0, NODE_CALL_COMPACT, 0, false, 5000), OK);
    call.call.compact.keep = 5;
    test_wait(world, &call, 5000);
    ck_assert_int_eq(call.call.err, OK);
    for (int i = 0; i < 3; i++) {
        const struct node_admin_item *item = &call.call.admin->items[i];
        if (item->node == third)
            ck_assert_str_eq(item->skipped_reason, "node_down");
        else if (item->node == leader)
            ck_assert_uint_eq(item->first_after, view.applied_index - 5 + 1);
    }
    test_call_done(&call);
    test_start(world, third);
    world_run(world, 4000);
    expect_equal(world);
    ck_assert_uint_eq(catchups(world, NODE_BY_DELTA), 1);
    world_free(world);
}
END_TEST

/* A full copy may have deleted messages that were purged here before. */
START_TEST(a_replica_with_older_rows_purges_them_again)
{
    enum { LATER_INDEX = 1000000 }; /* its rows were newer than those of the leader */
    node_id leader;
    struct world *world = short_world(12, 0, &leader);
    send_many(world, leader, 40);
    world_run(world, 2000);
    node_id peer = node_after(leader, 3);
    struct machine *machine = &world->machines[peer];
    world_stop(world, peer);
    ck_assert_int_eq(machine_open_store(machine, false, NULL), OK);
    struct store_batch *batch = store_batch_new(machine->store);
    store_put_purged(batch, 0, STORE_SLOT_PURGED, (struct row_purge_marker){LATER_INDEX, 1});
    ck_assert_int_eq(store_write(machine->store, batch, true, NULL), OK);
    store_batch_free(batch);
    store_close(machine->store);
    machine->store = NULL;
    test_start(world, peer);
    world_run(world, 2000);
    struct test_call call = order(world, peer, NODE_CALL_FULL_SYNC, peer, false, 2000);
    ck_assert_msg(call.call.err == OK, "%s", call.call.why.text);
    test_call_done(&call);
    world_run(world, 3000);
    expect_equal(world);
    call = order(world, leader, NODE_CALL_REPLICAS, 0, false, 1000);
    for (uint32_t i = 0; i < call.call.admin->items_count; i++)
        ck_assert_uint_lt(call.call.admin->items[i].purged[PURGE_ERASURES], LATER_INDEX);
    test_call_done(&call);
    world_free(world);
}
END_TEST

/* The replica cannot purge before the copy has ended, and must not hide that. */
START_TEST(a_copy_that_stalls_makes_purge_and_repair_overdue)
{
    node_id leader;
    struct world_options options;
    world_options_init(&options, 3, 11);
    options.node.erase_deadline_ms = 600000;
    struct world *world = test_world_of(&options, &leader);
    node_id peer = node_after(leader, 3);
    struct tap tap = {.chunks_left = 0};
    struct node_metrics metrics;
    send_many(world, leader, 40);
    (void)delete_range(world, leader, 1, 1);
    world_run(world, 2000);
    world_drop_if(world, tap_drop, &tap);
    struct test_call call = order(world, peer, NODE_CALL_FULL_SYNC, peer, false, 2000);
    test_call_done(&call);
    world_run(world, 5000);
    for (node_id id = 1; id <= 3; id++)
        if (id != peer)
            world_stop(world, id);
    world_run(world, 3700000);
    for (node_id id = 1; id <= 3; id++)
        if (id != peer)
            test_start(world, id);
    node_get_metrics(world_node(world, peer), &metrics);
    ck_assert_pstr_eq(metrics.overdue[NODE_WORK_PURGE].blocked_by, "installing");
    ck_assert_uint_gt(metrics.overdue[NODE_WORK_REPAIR].ms, 0);
    world_drop_if(world, NULL, NULL);
    world_run(world, 60000);
    node_get_metrics(world_node(world, peer), &metrics);
    ck_assert_uint_eq(metrics.overdue[NODE_WORK_PURGE].ms + metrics.overdue[NODE_WORK_REPAIR].ms, 0);
    buf_done(&tap.first);
    world_free(world);
}
END_TEST

/* A full copy removes a row that no other replica has. */
START_TEST(an_operator_requests_a_full_install)
{
    node_id leader;
    struct world *world = short_world(11, 3, &leader);
    send_many(world, leader, 40);
    world_run(world, 2000);
    node_id peer = node_after(leader, 3);
    struct store_batch *batch = store_batch_new(node_store(world_node(world, peer)));
    struct row_message row = {.message_id = 1, .timestamp_ms = 1, .body.payload = bytes_of_string("z")};
    store_put_message(batch, 0, test_channel("foreign"), 1, &row);
    ck_assert_int_eq(store_write(node_store(world_node(world, peer)), batch, false, NULL), OK);
    store_batch_free(batch);
    struct test_call call = order(world, peer, NODE_CALL_FULL_SYNC, peer, false, 2000);
    ck_assert_msg(call.call.err == OK, "%s", call.call.why.text);
    test_call_done(&call);
    world_run(world, 3000);
    expect_equal(world);
    ck_assert_uint_eq(metrics_of(world, leader).catchups[NODE_BY_FULL][NODE_WHY_OPERATOR], 1);
    ck_assert_uint_eq(memdisk_rows(world->machines[peer].disk, STORE_MESSAGES),
                      memdisk_rows(world->machines[leader].disk, STORE_MESSAGES));
    call = order(world, peer, NODE_CALL_FULL_SYNC, leader, false, 2000);
    ck_assert_int_eq(call.call.err, ERR_CONFLICT);
    test_call_done(&call);
    call = order(world, leader, NODE_CALL_FULL_SYNC, 9, false, 2000);
    ck_assert_int_eq(call.call.err, ERR_NOT_FOUND);
    test_call_done(&call);
    world_free(world);
}
END_TEST

/* Crashes each side after each chunk, with and without loss of unsynced data. */
START_TEST(an_install_survives_a_crash_at_each_chunk)
{
    int chunk = _i % 8, who = _i / 8 % 2, kind = _i / 16 % 2;
    int64_t keep = _i / 32 == 0 ? MEMDISK_KEEP_ALL : 0;
    node_id leader;
    struct world *world = short_world(100 + (uint64_t)_i, 3, &leader);
    node_id away = leave_behind(world, leader, 60, 20);
    if (kind == 1) {
        struct test_call call = order(world, leader, NODE_CALL_COLLECT, 0, true, 2000);
        test_call_done(&call);
    }
    struct tap tap = {.chunks_left = chunk, .stops_all = true};
    world_drop_if(world, tap_drop, &tap);
    test_start(world, away);
    world_run(world, 2000);
    ck_assert_int_ge(tap.seen, chunk);
    struct raft_status status;
    ck_assert(node_group_status(world_node(world, away), 0, &status));
    ck_assert(status.installing);
    node_id victim = who == 0 ? away : leader;
    world_crash(world, victim, keep);
    world_run(world, 1000);
    tap.chunks_left = -1;
    test_start(world, victim);
    ck_assert_uint_ne(world_elect(world, 0), 0);
    world_run(world, 15000);
    expect_equal(world);
    ck_assert_uint_eq(test_count(world, away), 80 - 29 - 2);
    ck_assert(!view_of(world, away).installing);
    send_many(world, world_leader(world, 0), 3);
    world_run(world, 1000);
    expect_equal(world);
    buf_done(&tap.first);
    world_free(world);
}
END_TEST

/* A link breaks and loses its chunks. The same catch-up continues. */
START_TEST(lost_chunks_are_sent_again)
{
    node_id leader;
    struct world *world = short_world(12, 3, &leader);
    node_id away = leave_behind(world, leader, 60, 20);
    struct tap tap = {.chunks_left = 2};
    world_drop_if(world, tap_drop, &tap);
    test_start(world, away);
    world_run(world, 3000);
    ck_assert(view_of(world, away).installing);
    ck_assert_uint_gt(view_of(world, away).install_rows, 0);
    tap.chunks_left = -1;
    world_run(world, 3000);
    expect_equal(world);
    ck_assert_uint_eq(catchups(world, NODE_BY_DELTA), 1);
    ck_assert_uint_eq(metrics_of(world, leader).catchup_failed_total, 0);
    buf_done(&tap.first);
    world_free(world);
}
END_TEST

/* A chunk takes longer than the receiver waits before it asks again, and longer than the sender
 * waits for a frame. Each chunk is still sent only once. */
START_TEST(chunks_on_a_slow_link_are_sent_once)
{
    node_id leader;
    struct world *world = short_world(21, 10, &leader);
    node_id away = leave_behind(world, leader, 60, 20);
    struct tap tap = {.chunks_left = -1};
    world_drop_if(world, tap_drop, &tap);
    world->slow_installs_ms = 12000;
    test_start(world, away);
    world_run(world, 11000);
    ck_assert(view_of(world, away).installing);
    world_run(world, 60000);
    expect_equal(world);
    ck_assert_uint_eq(catchups(world, NODE_BY_DELTA), 1);
    ck_assert_uint_eq(metrics_of(world, leader).catchup_failed_total, 0);
    ck_assert_int_eq(tap.seen, 3);
    buf_done(&tap.first);
    world_free(world);
}
END_TEST

/* Deletes, appends and log compaction during a catch-up: log entries after its target are kept. */
START_TEST(writes_continue_during_an_install)
{
    node_id leader;
    struct world *world = short_world(13, 3, &leader);
    node_id away = leave_behind(world, leader, 60, 20);
    struct tap tap = {.chunks_left = 2};
    world_drop_if(world, tap_drop, &tap);
    test_start(world, away);
    world_run(world, 1000);
    raft_index target = view_of(world, leader).applied_index;
    send_many(world, leader, 60);
    (void)delete_range(world, leader, 40, 100);
    (void)delete_range(world, leader, 1, 1);
    world_run(world, 2000);
    struct node_slot view = view_of(world, leader);
    ck_assert_uint_le(view.first_index, target + 1);
    node_id healthy_follower = third_node(leader, away);
    ck_assert_int_eq(view.replicas[away < healthy_follower ? 1 : 2].node, away);
    ck_assert_int_eq(view.replicas[away < healthy_follower ? 1 : 2].state, NODE_DELTA);
    struct test_call call = order(world, leader, NODE_CALL_COMPACT, 0, false, 4000);
    ck_assert_int_eq(call.call.err, OK);
    for (uint32_t i = 0; i < call.call.admin->items_count; i++) {
        const struct node_admin_item *item = &call.call.admin->items[i];
        if (item->node == leader) {
            ck_assert_str_eq(item->skipped_reason, "transfer");
            ck_assert_uint_le(item->first_after, target + 1);
        } else if (item->node == away) {
            ck_assert_str_eq(item->skipped_reason, "installing");
        }
    }
    test_call_done(&call);
    tap.chunks_left = -1;
    world_run(world, 3000);
    expect_equal(world);
    ck_assert_uint_eq(catchups(world, NODE_BY_DELTA), 1);
    ck_assert_uint_eq(catchups(world, NODE_BY_FULL), 0);
    ck_assert_uint_eq(test_count(world, away), 140 - 29 - 61 - 1);
    world_run(world, 15000); /* until the log entries are no longer kept */
    ck_assert_uint_gt(view_of(world, leader).first_index, target + 1);
    buf_done(&tap.first);
    world_free(world);
}
END_TEST

START_TEST(an_install_survives_a_change_of_leader)
{
    node_id leader;
    struct world *world = short_world(14, 3, &leader);
    node_id away = leave_behind(world, leader, 60, 20);
    struct tap tap = {.chunks_left = 2};
    world_drop_if(world, tap_drop, &tap);
    test_start(world, away);
    world_run(world, 1000);
    ck_assert(view_of(world, away).installing);
    node_id other = third_node(leader, away);
    struct test_call call;
    ck_assert_int_eq(test_call_transfer(world, leader, &call, 0, other, 3000), OK);
    test_wait(world, &call, 3000);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
    /* A node that receives a copy must not become leader. */
    ck_assert_int_eq(test_call_transfer(world, other, &call, 0, away, 2000), OK);
    test_wait(world, &call, 3000);
    ck_assert_int_ne(call.call.err, OK);
    test_call_done(&call);
    tap.chunks_left = -1;
    world_run(world, 1000);
    /* A chunk from the old leader arrives late, with and without another catch-up in progress. */
    uint64_t refused = metrics_of(world, away).refused_chunks_total;
    ck_assert_int_eq(
        node_receive_frame(world_node(world, away), tap.first_from, FRAME_INSTALL, buf_bytes(&tap.first), NULL), OK);
    ck_assert_uint_eq(metrics_of(world, away).refused_chunks_total, refused + 1);
    world_run(world, 15000);
    expect_equal(world);
    ck_assert_uint_eq(test_count(world, away), 80 - 29 - 2);
    buf_done(&tap.first);
    world_free(world);
}
END_TEST

/* A chunk of an ended session arrives during the next one, even with the expected number. */
START_TEST(a_chunk_of_an_ended_install_is_refused)
{
    node_id leader;
    struct world *world = short_world(15, 3, &leader);
    node_id away = leave_behind(world, leader, 60, 20);
    struct tap tap = {.chunks_left = 0, .stops_all = false};
    world_drop_if(world, tap_drop, &tap);
    test_start(world, away);
    world_run(world, 1000);
    ck_assert_uint_gt(tap.first.len, 0);
    struct buf late_frame = tap.first;
    /* The leader stops. The next one begins another session, and its frames are lost too. */
    world_crash(world, leader, MEMDISK_KEEP_ALL);
    tap = (struct tap){.chunks_left = 0};
    world_run(world, 6000);
    test_start(world, leader);
    ck_assert_uint_ne(world_elect(world, 0), 0);
    world_run(world, 4000);
    ck_assert_uint_gt(tap.first.len, 0);
    ck_assert(view_of(world, away).installing);
    uint64_t rows = view_of(world, away).install_rows;
    uint64_t refused = metrics_of(world, away).refused_chunks_total;
    ck_assert_int_eq(node_receive_frame(world_node(world, away), leader, FRAME_INSTALL, buf_bytes(&late_frame), NULL),
                     OK);
    ck_assert_int_eq(
        node_receive_frame(world_node(world, away), tap.first_from, FRAME_INSTALL, buf_bytes(&late_frame), NULL), OK);
    world_run(world, 100);
    ck_assert_uint_eq(view_of(world, away).install_rows, rows);
    ck_assert_uint_ge(metrics_of(world, away).refused_chunks_total, refused + 2);
    /* A chunk with a flipped byte is not accepted either. */
    struct buf damaged = BUF_INIT;
    buf_append_bytes(&damaged, buf_bytes(&tap.first));
    damaged.data[damaged.len - 1] ^= 1;
    refused = metrics_of(world, away).refused_chunks_total;
    ck_assert_int_eq(
        node_receive_frame(world_node(world, away), tap.first_from, FRAME_INSTALL, buf_bytes(&damaged), NULL), OK);
    ck_assert_uint_eq(metrics_of(world, away).refused_chunks_total, refused + 1);
    tap.chunks_left = -1;
    world_run(world, 15000);
    expect_equal(world);
    ck_assert_uint_eq(test_count(world, away), 80 - 29 - 2);
    buf_done(&damaged);
    buf_done(&late_frame);
    buf_done(&tap.first);
    world_free(world);
}
END_TEST

/* Drops the END frames of an install, and keeps the body of the first one in the buffer `arg`. */
static bool take_end(const struct parcel *parcel, void *arg)
{
    struct buf *end = arg;
    if (parcel->kind != PARCEL_INSTALL || parcel_body(parcel).data[0] != CHUNK_END)
        return false;
    if (end->len == 0)
        buf_append_bytes(end, parcel_body(parcel));
    return true;
}

/* END also comes between the check of the rows and the turn that ends the install. A receiver that is not idle
 * afterwards would never remove its replica when the slot moves away. */
START_TEST(a_repeated_end_of_an_install_leaves_no_work)
{
    node_id leader;
    struct world *world = short_world(15, 3, &leader);
    node_id away = leave_behind(world, leader, 60, 20);
    struct buf end = BUF_INIT;
    world_drop_if(world, take_end, &end);
    test_start(world, away);
    world_run(world, 2000);
    ck_assert_uint_gt(end.len, 0);
    ck_assert(view_of(world, away).installing);
    struct machine *machine = &world->machines[away];
    do {
        ck_assert_int_eq(node_receive_frame(machine->node, leader, FRAME_INSTALL, buf_bytes(&end), NULL), OK);
        machine_turn(machine);
    } while (machine_disk(machine, false));
    world_run(world, 3000);
    expect_equal(world);
    ck_assert_uint_eq(metrics_of(world, away).recoveries_total, 1);
    ck_assert(receiver_is_idle(node_group(machine->node, 0)));
    buf_done(&end);
    world_free(world);
}
END_TEST

/* The next catch-up succeeds. */
START_TEST(an_install_that_meets_a_limit_fails)
{
    node_id leader;
    struct world *world = short_world(16, 3, &leader);
    node_id away = leave_behind(world, leader, 60, 20);
    struct tap tap = {.chunks_left = 2, .stops_all = true};
    world_drop_if(world, tap_drop, &tap);
    test_start(world, away);
    world_run(world, 9000);
    ck_assert(view_of(world, away).installing);
    ck_assert_uint_eq(metrics_of(world, leader).catchup_failed_total, 0);
    /* From now on only FETCH is lost; STOP is delivered. */
    tap.stops_all = false;
    world_cut(world, away, leader, true);
    world_run(world, 4000);
    ck_assert_uint_ge(metrics_of(world, leader).catchup_failed_total, 1);
    ck_assert(view_of(world, away).installing);
    struct test_call call;
    ck_assert_int_eq(test_call_read(world, away, &call, 0, NODE_LOCAL, 0, 500), OK);
    world_settle(world, NULL);
    ck_assert_int_eq(call.call.err, ERR_UNREADY);
    test_call_done(&call);
    world_cut(world, 0, 0, false);
    tap.chunks_left = -1;
    ck_assert_uint_ne(world_elect(world, 0), 0);
    world_run(world, 30000);
    expect_equal(world);
    ck_assert_uint_eq(test_count(world, away), 80 - 29 - 2);
    buf_done(&tap.first);
    world_free(world);
}
END_TEST

START_TEST(a_replica_serves_no_reads_during_an_install)
{
    node_id leader;
    struct world *world = short_world(17, 3, &leader);
    node_id away = leave_behind(world, leader, 60, 20);
    struct tap tap = {.chunks_left = 2};
    world_drop_if(world, tap_drop, &tap);
    test_start(world, away);
    world_run(world, 1000);
    enum node_consistency all[] = {NODE_LINEARIZABLE, NODE_LEADER, NODE_LOCAL};
    struct test_call call;
    for (size_t i = 0; i < ARRAY_LEN(all); i++) {
        ck_assert_int_eq(test_call_read(world, away, &call, 0, all[i], 0, 1000), OK);
        test_wait(world, &call, 1100);
        ck_assert_int_eq(call.call.err, ERR_UNREADY);
        ck_assert_uint_gt(call.call.retry_after_ms, 0);
        test_call_done(&call);
    }
    /* A read that was accepted just before the catch-up does not show incomplete data either. */
    struct arena arena;
    arena_init(&arena);
    struct msg_page page;
    struct msg_page_query query = {.channel = test_channel("c"), .limit = 10};
    struct node *node = world_node(world, away);
    ck_assert_int_eq(test_page(node, &query, &arena, &page), ERR_UNREADY);
    /* The node still forwards writes. */
    ck_assert_int_eq(test_call_command(world, away, &call, 0, test_append("c", "y", NULL), 1000), OK);
    test_wait(world, &call, 1100);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
    tap.chunks_left = -1;
    world_run(world, 3000);
    ck_assert_int_eq(test_page(node, &query, &arena, &page), OK);
    ck_assert_int_eq(test_call_read(world, away, &call, 0, NODE_LINEARIZABLE, 0, 1000), OK);
    test_wait(world, &call, 1100);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
    expect_equal(world);
    buf_done(&tap.first);
    arena_done(&arena);
    world_free(world);
}
END_TEST

START_TEST(a_replica_catches_up_while_appends_continue)
{
    node_id leader;
    struct world *world = short_world(18, 3, &leader);
    for (int round = 0; round < 4; round++) {
        node_id away = leave_behind(world, leader, 30, 15);
        test_start(world, away);
        for (int i = 0; i < 100; i++) {
            (void)test_send(world, leader, "continues");
            world_run(world, 20);
        }
        world_run(world, 1500);
        expect_equal(world);
    }
    /* After a catch-up, the next one may need only the log. */
    ck_assert_uint_ge(catchups(world, NODE_BY_DELTA) + catchups(world, NODE_BY_FULL), 2);
    world_free(world);
}
END_TEST

/* ---- digests -------------------------------------------------------------------------------------- */

/* Changes the state at the same index: a row is missing, and the digest matches the rows. */
static void plant_divergence(struct world *world, node_id id)
{
    struct machine *machine = &world->machines[id];
    ck_assert_int_eq(machine_open_store(machine, false, NULL), OK);
    struct store *store = machine->store;
    struct row_applied applied;
    ck_assert_int_eq(store_get_applied(store, NULL, 0, &applied), OK);
    applied.digest.low ^= 1;
    struct store_batch *batch = store_batch_new(store);
    store_remove_messages(batch, 0, test_channel("c"), 5, 5);
    store_put_applied(batch, 0, &applied);
    ck_assert_int_eq(store_write(store, batch, true, NULL), OK);
    store_batch_free(batch);
    store_close(store);
    machine->store = NULL;
}

static const struct node_replica *replica_of(const struct node_slot *view, node_id id)
{
    for (uint32_t i = 0; i < view->replicas_count; i++)
        if (view->replicas[i].node == id)
            return &view->replicas[i];
    ck_abort_msg("no such replica");
    return NULL;
}

START_TEST(a_replica_that_differs_from_the_majority_is_repaired)
{
    node_id leader;
    struct world *world = short_world(20, 0, &leader);
    send_many(world, leader, 30);
    world_run(world, 4000);
    for (node_id id = 1; id <= 3; id++) {
        struct node_metrics metrics = metrics_of(world, id);
        ck_assert_uint_eq(metrics.digests_different_total, 0);
    }
    struct node_slot view = view_of(world, leader);
    for (node_id id = 1; id <= 3; id++)
        ck_assert_int_eq(replica_of(&view, id)->checked, NODE_CHECKED_OK);
    node_id bad = node_after(leader, 3);
    world_crash(world, bad, MEMDISK_KEEP_ALL);
    plant_divergence(world, bad);
    struct tap tap = {.chunks_left = 0};
    world_drop_if(world, tap_drop, &tap);
    test_start(world, bad);
    send_many(world, leader, 3);
    world_run(world, 5000);
    /* The difference is found, reported, and the replica does not serve. It cannot be repaired
     * yet. */
    view = view_of(world, leader);
    ck_assert_int_eq(replica_of(&view, bad)->checked == NODE_CHECKED_OK, false);
    ck_assert_uint_ge(metrics_of(world, leader).digests_different_total, 1);
    ck_assert(view_of(world, bad).diverged);
    struct node_alarm alarm;
    ck_assert(test_alarm(world, bad, NODE_ALARM_DIVERGED, &alarm));
    ck_assert(alarm.active);
    ck_assert_uint_eq(alarm.slots_count, 1);
    ck_assert_int_eq(node_clear_alarm(world_node(world, bad), NODE_ALARM_DIVERGED, NULL), ERR_CONFLICT);
    ck_assert(!test_alarm(world, leader, NODE_ALARM_DIVERGED, &alarm));
    struct test_call call;
    ck_assert_int_eq(test_call_read(world, bad, &call, 0, NODE_LOCAL, 0, 500), OK);
    world_settle(world, NULL);
    ck_assert_int_eq(call.call.err, ERR_UNREADY);
    test_call_done(&call);
    send_many(world, leader, 3); /* the slot still accepts appends */
    tap.chunks_left = -1;
    world_run(world, 5000);
    expect_equal(world);
    ck_assert(!view_of(world, bad).diverged);
    ck_assert(!view_of(world, bad).quarantined);
    /* The replica is repaired; the metrics still report the difference. */
    ck_assert(test_alarm(world, bad, NODE_ALARM_DIVERGED, &alarm));
    ck_assert(!alarm.active);
    ck_assert_int_eq(node_clear_alarm(world_node(world, bad), NODE_ALARM_DIVERGED, NULL), OK);
    ck_assert(!test_alarm(world, bad, NODE_ALARM_DIVERGED, &alarm));
    ck_assert_uint_eq(metrics_of(world, leader).catchups[NODE_BY_FULL][NODE_WHY_DIVERGED], 1);
    world_run(world, 3000);
    view = view_of(world, leader);
    ck_assert_int_eq(replica_of(&view, bad)->checked, NODE_CHECKED_OK);
    buf_done(&tap.first);
    world_free(world);
}
END_TEST

START_TEST(a_leader_that_differs_hands_over)
{
    node_id leader;
    struct world *world = short_world(21, 0, &leader);
    send_many(world, leader, 30);
    world_run(world, 3000);
    world_crash(world, leader, MEMDISK_KEEP_ALL);
    plant_divergence(world, leader);
    test_start(world, leader);
    struct tap tap = {.chunks_left = 0};
    world_drop_if(world, tap_drop, &tap);
    ck_assert_uint_ne(world_elect(world, 0), 0);
    raft_campaign(node_group_raft(world_node(world, leader), 0));
    node_group_touch(world_node(world, leader), 0);
    world_run(world, 10000);
    node_id next = world_elect(world, 0);
    ck_assert_uint_ne(next, leader);
    tap.chunks_left = -1;
    world_run(world, 10000);
    expect_equal(world);
    ck_assert_uint_eq(catchups(world, NODE_BY_FULL), 1);
    buf_done(&tap.first);
    world_free(world);
}
END_TEST

static bool drop_take_over(const struct parcel *parcel, void *arg)
{
    return parcel->kind == RAFT_TAKE_OVER || tap_drop(parcel, arg);
}

/* It finds its rows wrong while it sends a copy, and its handover takes long. */
START_TEST(a_quarantined_leader_sends_no_rows)
{
    node_id leader;
    struct world *world = short_world(25, 3, &leader);
    node_id away = leave_behind(world, leader, 100, 30);
    struct tap tap = {.chunks_left = 1};
    world_drop_if(world, drop_take_over, &tap);
    test_start(world, away);
    while (tap.seen == 0)
        world_run(world, 10);
    world_run(world, 900); /* the lost chunks are fetched again after a second */
    digest_quarantine_damaged(node_group(world_node(world, leader), 0), "a test");
    tap.seen = 0;
    world_run(world, 400);
    ck_assert_uint_eq(world_leader(world, 0), leader);
    ck_assert_int_eq(view_of(world, leader).state, REPLICA_QUARANTINED);
    ck_assert_int_eq(tap.seen, 0);
    tap.chunks_left = -1;
    world_run(world, 20000);
    ck_assert_int_eq(view_of(world, leader).state, REPLICA_NORMAL);
    expect_equal(world);
    buf_done(&tap.first);
    world_free(world);
}
END_TEST

/* A delta keeps the old rows, so it repairs nothing. */
START_TEST(a_quarantine_outlasts_a_delta)
{
    node_id leader;
    struct world *world = short_world(26, 3, &leader);
    node_id away = leave_behind(world, leader, 300, 15);
    struct tap tap = {.chunks_left = 1};
    world_drop_if(world, tap_drop, &tap);
    test_start(world, away);
    world_run(world, 2000);
    struct raft_status status;
    raft_status(node_group_raft(world_node(world, away), 0), &status);
    ck_assert(status.installing && status.install.kind == RAFT_DELTA);
    digest_quarantine_damaged(node_group(world_node(world, away), 0), "a test");
    tap.chunks_left = -1;
    world_run(world, 20000);
    ck_assert_uint_eq(catchups(world, NODE_BY_FULL), 1);
    ck_assert_int_eq(view_of(world, away).state, REPLICA_NORMAL);
    expect_equal(world);
    buf_done(&tap.first);
    world_free(world);
}
END_TEST

/* Asks node id how many of the three replicas have applied index. */
static uint32_t count_applied(struct world *world, node_id id, uint64_t index)
{
    struct test_call call = order(world, id, NODE_CALL_REPLICAS, 0, false, 1000);
    uint32_t applied = 0;
    ck_assert_int_eq(call.call.err, OK);
    ck_assert_uint_eq(call.call.admin->items_count, 3);
    for (uint32_t i = 0; i < call.call.admin->items_count; i++)
        applied += call.call.admin->items[i].applied >= index;
    test_call_done(&call);
    return applied;
}

/* Before its rows are durable, and before the followers report to the leader. */
START_TEST(every_node_knows_at_once_who_has_applied_a_delete)
{
    node_id leader;
    struct world *world = short_world(24, 0, &leader);
    send_many(world, leader, 30);
    world_run(world, 4000);
    uint64_t index = delete_range(world, leader, 1, 3);
    ck_assert_uint_ge(count_applied(world, leader, index), 1);
    world_run(world, 50);
    for (node_id id = 1; id <= 3; id++)
        ck_assert_uint_eq(count_applied(world, id, index), 3);
    world_free(world);
}
END_TEST

START_TEST(a_replica_that_is_down_is_reported_as_unchecked)
{
    node_id leader;
    struct world *world = short_world(22, 0, &leader);
    send_many(world, leader, 30);
    world_run(world, 4000);
    node_id away = node_after(leader, 3), healthy_follower = third_node(leader, away);
    struct node_slot view = view_of(world, leader);
    ck_assert_int_eq(replica_of(&view, away)->checked, NODE_CHECKED_OK);
    world_crash(world, away, MEMDISK_KEEP_ALL);
    world_run(world, 6000);
    view = view_of(world, leader);
    ck_assert_int_eq(replica_of(&view, away)->checked, NODE_UNCHECKED);
    ck_assert_int_eq(replica_of(&view, healthy_follower)->checked, NODE_CHECKED_OK);
    ck_assert_int_eq(replica_of(&view, leader)->checked, NODE_CHECKED_OK);
    uint64_t index = delete_range(world, leader, 1, 3);
    world_run(world, 2000);
    ck_assert_uint_eq(count_applied(world, leader, index), 2);
    ck_assert_uint_eq(count_applied(world, healthy_follower, index), 2);
    /* A follower has no status of other replicas, so it asks the leader. */
    view = view_of(world, healthy_follower);
    ck_assert_uint_lt(view.replicas_count, 3);
    struct test_call call = order(world, healthy_follower, NODE_CALL_SLOT, 0, false, 1000);
    ck_assert_int_eq(call.call.err, OK);
    ck_assert(call.call.admin->has_slot);
    struct node_slot own = view_of(world, leader);
    const struct node_slot *told = &call.call.admin->slot;
    ck_assert_uint_eq(told->replicas_count, 3);
    ck_assert_int_eq(replica_of(told, away)->state, NODE_DOWN);
    ck_assert(replica_of(told, leader)->leader);
    ck_assert_uint_eq(told->last_index, own.last_index);
    ck_assert_uint_eq(told->delete_log_count, own.delete_log_count);
    ck_assert(hash128_is_equal(told->digest, own.digest));
    ck_assert_uint_eq(told->digest_index, own.digest_index);
    for (uint32_t i = 0; i < 3; i++) {
        ck_assert_uint_eq(told->replicas[i].match_index, own.replicas[i].match_index);
        ck_assert_uint_eq(told->replicas[i].lag, own.replicas[i].lag);
        ck_assert_int_eq(told->replicas[i].checked, own.replicas[i].checked);
    }
    test_call_done(&call);
    test_start(world, away);
    world_run(world, 5000);
    /* it missed one delete, for which the log was sufficient */
    ck_assert_uint_eq(catchups(world, NODE_BY_LOG), 1);
    ck_assert_uint_eq(catchups(world, NODE_BY_DELTA), 0);
    ck_assert_uint_eq(count_applied(world, leader, index), 3);
    world_free(world);
}
END_TEST

/* ---- random faults ----------------------------------------------------------------------------------- */

static bool random_drop(const struct parcel *parcel, void *arg)
{
    struct rng *rng = arg;
    return parcel->kind >= PARCEL_INSTALL && rng_below(rng, 10) == 0;
}

static void random_call(struct world *world, struct rng *rng, node_id leader)
{
    struct test_call call;
    static const char *const channels[] = {"c", "d", "e"};
    const char *channel = channels[rng_below(rng, 3)];
    uint64_t what = rng_below(rng, 12);
    enum err err;
    if (what < 3) {
        uint64_t start = 1 + rng_below(rng, 30);
        err = test_call_command(world, leader, &call, 0, test_delete(channel, start, start + rng_below(rng, 6)), 2000);
    } else if (what == 3) {
        err = test_call_admin(world, leader, &call, 0, NODE_CALL_COMPACT, 0, false, 2000);
    } else if (what == 4) {
        err = test_call_admin(world, leader, &call, 0, NODE_CALL_COLLECT, 0, rng_below(rng, 4) == 0, 2000);
    } else if (what == 5 && rng_below(rng, 4) == 0) {
        err = test_call_admin(world, leader, &call, 0, NODE_CALL_FULL_SYNC, node_after(leader, 3), false, 2000);
    } else {
        char number[24];
        (void)snprintf(number, sizeof(number), "n%u", (unsigned)rng_below(rng, 1000));
        err = test_call_command(world, leader, &call, 0,
                                test_append(channel, "x", rng_below(rng, 2) == 0 ? number : NULL), 2000);
    }
    ck_assert_int_eq(err, OK);
    test_wait(world, &call, 2100);
    test_call_done(&call);
}

static void random_fault(struct world *world, struct rng *rng)
{
    node_id id = 1 + rng_below(rng, 3);
    switch (rng_below(rng, 12)) {
    case 0:
        if (world_node(world, id) != NULL) {
            int64_t keep = rng_below(rng, 2) == 0 ? MEMDISK_KEEP_ALL : (int64_t)rng_below(rng, 3);
            world_crash(world, id, keep);
        }
        break;
    case 1:
    case 2:
        if (world_node(world, id) == NULL)
            test_start(world, id);
        break;
    case 3:
        world_cut(world, id, 1 + rng_below(rng, 3), rng_below(rng, 2) == 0);
        break;
    case 4:
    case 5:
        world_cut(world, 0, 0, false);
        for (node_id n = 1; n <= 3; n++) {
            world->machines[n].is_disk_stalled = false;
            world->machines[n].is_background_stalled = false;
        }
        break;
    case 6:
        world->machines[id].is_disk_stalled = rng_below(rng, 2) == 0;
        break;
    case 7:
        world->machines[id].is_background_stalled = rng_below(rng, 2) == 0;
        break;
    default:
        world_run(world, rng_below(rng, 1500));
        break;
    }
}

/* Random crashes, cut links, lost frames and stalled disks, with a log of 8 entries, a delete
 * log of 4 records and chunks of 3 rows. In the end all stored bytes are equal. */
START_TEST(replicas_are_equal_after_random_faults)
{
    struct rng rng = rng_of((uint64_t)_i + 1000);
    struct world_options options;
    world_options_init(&options, 3, (uint64_t)_i + 1000);
    options.node.log_keep_applied = options.node.log_min_keep = 8;
    options.node.log_keep_hours = 0;
    options.node.delete_log_max_records = 4;
    options.node.delete_log_retention_ms = 20000;
    options.node.dedup_window_ms = 40000;
    options.node.catchup_chunk_rows = 3;
    struct world *world = world_new(&options);
    for (node_id id = 1; id <= 3; id++)
        test_start(world, id);
    struct rng drops = rng_of((uint64_t)_i);
    world_drop_if(world, random_drop, &drops);
    for (int step = 0; step < 200; step++) {
        random_fault(world, &rng);
        for (node_id id = 1; id <= 3; id++) { /* its disk was stalled for too long */
            if (world->machines[id].fatal != OK && world_node(world, id) != NULL) {
                ck_assert_int_eq(world->machines[id].fatal, ERR_DISK_FAILED);
                world_crash(world, id, MEMDISK_KEEP_ALL);
            }
        }
        node_id leader = world_leader(world, 0);
        for (int i = 0; leader != 0 && i < 3 && world->machines[leader].fatal == OK; i++)
            random_call(world, &rng, leader);
    }
    world_drop_if(world, NULL, NULL);
    world_cut(world, 0, 0, false);
    for (node_id id = 1; id <= 3; id++) {
        world->machines[id].is_disk_stalled = false;
        world->machines[id].is_background_stalled = false;
        if (world->machines[id].fatal != OK)
            world_crash(world, id, MEMDISK_KEEP_ALL);
        if (world_node(world, id) == NULL)
            test_start(world, id);
    }
    ck_assert_uint_ne(world_elect(world, 0), 0);
    world_run(world, 60000);
    expect_equal(world);
    for (node_id id = 1; id <= 3; id++)
        ck_assert_uint_eq(metrics_of(world, id).digests_different_total, 0);
    world_free(world);
}
END_TEST

Suite *suite_catchup(void)
{
    Suite *suite = UNIT_SUITE(
        "catchup", 60, a_node_that_was_down_shows_no_deleted_message, a_replica_applies_its_log_before_it_gets_rows,
        a_replica_below_the_floor_gets_a_full_install, delete_records_stay_until_every_member_has_applied_them,
        too_many_delete_records_raise_the_floor, an_operator_compacts_the_log,
        a_replica_with_older_rows_purges_them_again, a_copy_that_stalls_makes_purge_and_repair_overdue,
        an_operator_requests_a_full_install, lost_chunks_are_sent_again, chunks_on_a_slow_link_are_sent_once,
        a_chunk_that_is_slow_to_read_is_sent, a_receiver_whose_read_hangs_loses_its_session,
        a_chunk_that_is_slow_to_merge_ends_neither_node_nor_session, writes_continue_during_an_install,
        an_install_survives_a_change_of_leader, a_chunk_of_an_ended_install_is_refused,
        a_repeated_end_of_an_install_leaves_no_work, an_install_that_meets_a_limit_fails,
        a_replica_serves_no_reads_during_an_install, a_replica_catches_up_while_appends_continue,
        a_replica_that_differs_from_the_majority_is_repaired, a_leader_that_differs_hands_over,
        a_quarantined_leader_sends_no_rows, a_quarantine_outlasts_a_delta,
        every_node_knows_at_once_who_has_applied_a_delete, a_replica_that_is_down_is_reported_as_unchecked);
    TCase *loops = tcase_create("loops");
    tcase_set_timeout(loops, 120);
    int count = (int)unit_rounds(20);
    tcase_add_loop_test(loops, an_install_survives_a_crash_at_each_chunk, 0, 64);
    tcase_add_loop_test(loops, replicas_are_equal_after_random_faults, 0, count);
    suite_add_tcase(suite, loops);
    return suite;
}
