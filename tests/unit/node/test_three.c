/* SPDX-License-Identifier: Apache-2.0 */
/* Three nodes in one process. Packets are encoded by src/wire. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "helpers.h"
#include "node/limits.h"
#include "node/calls/admin_codec.h"
#include "node/driver.h"
#include "node/state/node_state.h"
#include "sys/log.h"
#include "wire/call.h"

Suite *suite_three(void);

static void expect_equal(struct world *world)
{
    struct msg_slot_state first = test_state(world, 1);
    for (node_id id = 2; id <= 3; id++) {
        struct msg_slot_state state = test_state(world, id);
        ck_assert_uint_eq(state.applied_index, first.applied_index);
        ck_assert(hash128_is_equal(state.digest, first.digest));
    }
}

START_TEST(three_nodes_replicate)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    for (int i = 1; i <= 50; i++)
        ck_assert_uint_eq(test_send(world, leader, "x"), (uint64_t)i);
    world_run(world, 1000);
    expect_equal(world);
    struct node_slot view;
    ck_assert(node_get_slot(world_node(world, leader), 0, &view));
    ck_assert_uint_eq(view.replicas_count, 3);
    for (int i = 0; i < 3; i++) {
        ck_assert_int_eq(view.replicas[i].state, NODE_REPLICATE);
        ck_assert_uint_eq(view.replicas[i].lag, 0);
    }
    ck_assert(test_is_safe_to_stop(world, leader));
    world_free(world);
}
END_TEST

static uint64_t tail_bytes(struct world *world, node_id id)
{
    struct node_metrics metrics;
    node_get_metrics(world_node(world, id), &metrics);
    return metrics.tail_bytes;
}

/* Log entries stay in memory while a member that answers lacks them, but not for one that is silent. */
START_TEST(shared_entries_leave_memory)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    (void)test_send(world, leader, "x");
    world_run(world, 1000);
    for (node_id id = 1; id <= 3; id++)
        ck_assert_uint_eq(tail_bytes(world, id), 0);
    node_id follower = node_after(leader, 3);
    world_cut(world, leader, follower, true);
    (void)test_send(world, leader, "y");
    world_run(world, 200);
    ck_assert_uint_gt(tail_bytes(world, leader), 0);
    world_run(world, 10000);
    ck_assert_uint_eq(tail_bytes(world, leader), 0);
    world_cut(world, leader, follower, false);
    world_run(world, 2000);
    expect_equal(world);
    world_free(world);
}
END_TEST

static void send_from(struct world *world, node_id from, const char *text)
{
    struct test_call call;
    struct blob *command = test_append("c", text, NULL);
    ck_assert_int_eq(test_call_command(world, from, &call, 0, command, 1000), OK);
    call.call.request_id = text;
    call.call.trace_id = "4bf92f3577b34da6a3ce929d0e0e4736";
    world_settle(world, NULL);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
}

/* The leader logs the request id and the trace id that the client sent to another node. */
START_TEST(forwarded_calls_carry_their_request_id)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    node_id follower = node_after(leader, 3);
    FILE *file = tmpfile();
    ck_assert_ptr_nonnull(file);
    log_set_fd(fileno(file));
    log_set(LOG_LEVEL_DEBUG, LOG_FORMAT_TEXT);
    send_from(world, follower, "my-4711");
    log_set(LOG_LEVEL_INFO, LOG_FORMAT_TEXT);
    log_set_fd(2);
    static char text[65536];
    rewind(file);
    text[fread(text, 1, sizeof(text) - 1, file)] = '\0';
    ck_assert_int_eq(fclose(file), 0);
    char wanted[200];
    (void)snprintf(wanted, sizeof(wanted),
                   "a call from another node slot=0 peer=%u result=ok request_id=my-4711 "
                   "trace_id=4bf92f3577b34da6a3ce929d0e0e4736\n",
                   (unsigned)follower);
    ck_assert_msg(strstr(text, wanted) != NULL, "%s", text);
    world_free(world);
}
END_TEST

/* A command from another node is stored on all replicas, so it is checked first. */
/* Sends the member table of node `to` back to it, with a higher revision, and with `from` as one more member. */
static void announce_self(struct world *world, node_id to, node_id from)
{
    struct members table = *node_members(world_node(world, to));
    struct members_row rows[4];
    memcpy(rows, table.rows, 3 * sizeof(*rows));
    rows[3] = (struct members_row){.id = from, .state = rows[0].state, .name = "stranger", .address = "stranger:1"};
    table.rows = rows;
    table.rows_count = 4;
    struct buf encoded = BUF_INIT, command = BUF_INIT, body = BUF_INIT;
    members_encode(&encoded, &table);
    buf_put_le64(&command, table.revision + 1);
    buf_put_varint(&command, 0);
    buf_put_block(&command, buf_bytes(&encoded));
    buf_put_block(&command, BYTES_NONE);
    struct node_call call = {.kind = NODE_CALL_ANNOUNCE, .command = blob_copy(buf_bytes(&command))};
    admin_encode_request(&body, &call);
    node_receive_request(world_node(world, to), from,
                         &(struct call_request){.kind = CALL_ADMIN, .deadline_ms = 1000, .body = buf_bytes(&body)});
    world_run(world, 10);
    blob_unref(call.command);
    buf_done(&encoded);
    buf_done(&command);
    buf_done(&body);
}

START_TEST(only_members_are_served)
{
    enum { STRANGER = 4 };
    node_id leader;
    struct world_options options;
    world_options_init(&options, STRANGER, 10);
    options.founders = 3;
    struct world *world = test_world_of(&options, &leader);
    struct node *node = world_node(world, leader);
    struct blob *command = test_append("c", "never", NULL);
    struct call_request request = {.kind = CALL_COMMAND, .deadline_ms = 1000, .body = blob_bytes(command)};
    node_receive_request(node, STRANGER, &request);
    node_receive(node, &(struct raft_packet){.kind = RAFT_APPEND, .from = STRANGER, .to = leader, .term = 1000});
    world_run(world, 100);
    ck_assert_uint_eq(test_send(world, leader, "x"), 1);
    ck_assert_uint_lt(test_state(world, leader).applied_term, 1000);
    for (node_id id = 1; id <= 3; id++) {
        announce_self(world, id, STRANGER);
        ck_assert_ptr_null(node_find_peer(world_node(world, id), STRANGER));
    }
    world_cut(world, 0, leader, true);
    world_run(world, 10000);
    announce_self(world, leader, STRANGER); /* now no member could bring this table */
    ck_assert_ptr_nonnull(node_find_peer(node, STRANGER));
    blob_unref(command);
    world_free(world);
}
END_TEST

START_TEST(invalid_commands_of_a_peer_are_refused)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    struct blob *command = test_append("c", "never", NULL);
    struct bytes whole = blob_bytes(command);
    command->data[whole.len - 1] ^= 1;
    const struct bytes bodies[] = {whole, bytes_of(whole.data, whole.len - 1), bytes_of(whole.data, 5),
                                   bytes_of_string("nonsense"), BYTES_NONE};
    ck_assert_uint_eq(test_send(world, leader, "x"), 1);
    uint64_t applied = test_state(world, leader).applied_index;
    for (size_t i = 0; i < ARRAY_LEN(bodies); i++) {
        struct call_request request = {
            .id = 1000 + i, .kind = CALL_COMMAND, .hops = 1, .deadline_ms = 1000, .body = bodies[i]};
        node_receive_request(world_node(world, leader), node_after(leader, 3), &request);
        world_run(world, 50);
        ck_assert_uint_eq(test_state(world, leader).applied_index, applied);
    }
    ck_assert_uint_eq(test_send(world, leader, "x"), 2);
    world_run(world, 1000);
    expect_equal(world);
    blob_unref(command);
    world_free(world);
}
END_TEST

START_TEST(a_follower_reads_and_forwards_commands)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    (void)test_send(world, leader, "x");
    node_id follower = node_after(leader, 3);
    struct test_call call;
    ck_assert_int_eq(test_call_read(world, follower, &call, 0, NODE_LINEARIZABLE, 0, 2000), OK);
    test_wait(world, &call, 1000);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
    ck_assert_uint_eq(test_count(world, follower), 1);
    ck_assert_int_eq(test_call_command(world, follower, &call, 0, test_append("c", "y", NULL), 1000), OK);
    world_settle(world, NULL);
    ck_assert(call.is_done);
    ck_assert_int_eq(call.call.err, OK);
    ck_assert_uint_eq(call.call.result->appends_count, 1);
    ck_assert_uint_eq(call.call.result->appends[0].seq, 2);
    ck_assert_uint_eq(call.call.served_by, leader);
    ck_assert_uint_ge(call.call.applied_index, call.call.result->log_index);
    test_call_done(&call);
    ck_assert_int_eq(test_call_command(world, follower, &call, 0, test_delete("c", 1, 1), 1000), OK);
    world_settle(world, NULL);
    ck_assert_int_eq(call.call.err, OK);
    ck_assert_uint_eq(call.call.result->deleted.deleted_count, 1);
    ck_assert_uint_eq(call.call.result->deleted.ranges_count, 1);
    ck_assert_uint_eq(call.call.result->deleted.ranges[0].end, 1);
    test_call_done(&call);
    /* The request is delivered, but the answer is lost, so the outcome is unknown. */
    world_cut(world, leader, follower, true);
    ck_assert_int_eq(test_call_command(world, follower, &call, 0, test_append("c", "z", NULL), 500), OK);
    test_wait(world, &call, 1000);
    ck_assert_int_eq(call.call.err, ERR_OUTCOME_UNKNOWN);
    test_call_done(&call);
    ck_assert_uint_eq(test_count(world, leader), 2);
    world_free(world);
}
END_TEST

START_TEST(a_cluster_survives_the_loss_of_its_leader)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    for (int i = 0; i < 10; i++)
        (void)test_send(world, leader, "x");
    world_crash(world, leader, 0);
    node_id next = world_elect(world, 0);
    ck_assert_uint_ne(next, 0);
    ck_assert_uint_ne(next, leader);
    ck_assert_uint_eq(test_send(world, next, "y"), 11); /* acknowledged writes are there */
    test_start(world, leader);
    world_run(world, 5000);
    ck_assert_uint_ne(world_leader(world, 0), 0);
    expect_equal(world);
    ck_assert_uint_eq(test_count(world, leader), 11);
    world_free(world);
}
END_TEST

START_TEST(old_entries_for_a_late_peer_come_from_the_disk)
{
    enum { NODES = 3, MISSED = 50, PAYLOAD_BYTES = 20000, CATCH_UP_MS = 5000 };
    static char payload[PAYLOAD_BYTES + 1];
    memset(payload, 'x', PAYLOAD_BYTES);
    node_id leader;
    struct world *world = test_world(NODES, &leader);
    node_id late = node_after(leader, NODES), third = third_node(leader, late);

    world_crash(world, late, /* unsynced batches that survive */ 0);
    for (int i = 0; i < MISSED; i++)
        (void)test_send(world, leader, payload);
    world_run(world, 2 * NODE_LAZY_SYNC_MS);

    /* After a restart, the others have none of these entries in memory. */
    world_crash(world, leader, 0);
    world_crash(world, third, 0);
    for (node_id id = 1; id <= NODES; id++)
        test_start(world, id);
    node_id next = world_elect(world, /* slot */ 0);
    ck_assert_uint_ne(next, 0);
    ck_assert_uint_ne(next, late);
    world_run(world, CATCH_UP_MS);

    expect_equal(world);
    ck_assert_uint_eq(test_count(world, late), MISSED);
    world_free(world);
}
END_TEST

/* The next leader other than `old`, which is isolated. */
static node_id next_leader(struct world *world, node_id old)
{
    node_id next = 0;
    for (int i = 0; i < 100 && (next == 0 || next == old); i++) {
        world_run(world, 100);
        next = world_leader(world, 0);
    }
    ck_assert_uint_ne(next, 0);
    ck_assert_uint_ne(next, old);
    return next;
}

START_TEST(a_command_that_another_leader_replaced_is_refused)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    world_cut(world, leader, 0, true);
    world_cut(world, 0, leader, true);
    struct test_call lost, doubt;
    ck_assert_int_eq(test_call_command(world, leader, &lost, 0, test_append("c", "lost", NULL), 60000), OK);
    ck_assert_int_eq(test_call_command(world, leader, &doubt, 0, test_append("c", "doubt", NULL), 1000), OK);
    world_run(world, 1500);
    ck_assert(doubt.is_done);
    ck_assert_int_eq(doubt.call.err, ERR_OUTCOME_UNKNOWN);
    test_call_done(&doubt);
    node_id next = next_leader(world, leader);
    for (int i = 0; i < 5; i++)
        (void)test_send(world, next, "kept");
    ck_assert(!lost.is_done);
    world_cut(world, 0, 0, false);
    test_wait(world, &lost, 10000);
    ck_assert_int_eq(lost.call.err, ERR_PROVEN_LOST);
    test_call_done(&lost);
    world_run(world, 2000);
    expect_equal(world);
    ck_assert_uint_eq(test_count(world, leader), 5);
    world_free(world);
}
END_TEST

static void delete_from(struct world *world, node_id from, uint64_t start, uint64_t end)
{
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, from, &call, 0, test_delete("c", start, end), 1000), OK);
    test_wait(world, &call, 1000);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
}

/* Calls wait at an isolated leader, and messages of the next leader get their indexes. Only the
 * next leader counts these messages, once. All nodes count deletes. */
START_TEST(replaced_commands_are_counted_once)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    world_cut(world, leader, 0, true);
    world_cut(world, 0, leader, true);
    struct test_call lost[4];
    for (int i = 0; i < 4; i++)
        ck_assert_int_eq(test_call_command(world, leader, &lost[i], 0, test_append("c", "lost", NULL), 60000), OK);
    node_id next = next_leader(world, leader);
    (void)test_send(world, next, "kept");
    (void)test_send(world, next, "kept");
    delete_from(world, next, 1, 1);
    delete_from(world, next, 1, 2);
    world_cut(world, 0, 0, false);
    for (int i = 0; i < 4; i++) {
        test_wait(world, &lost[i], 10000);
        ck_assert_int_eq(lost[i].call.err, ERR_PROVEN_LOST);
        test_call_done(&lost[i]);
    }
    world_run(world, 2000);
    uint64_t appended = 0;
    for (node_id id = 1; id <= 3; id++) {
        struct node_metrics metrics;
        node_get_metrics(world_node(world, id), &metrics);
        appended += metrics.appended_messages_total;
        ck_assert_uint_eq(metrics.deletes_total, 2);
        ck_assert_uint_eq(metrics.range_deletes_total, 1); /* deletes of more than one seq */
        ck_assert_uint_eq(metrics.deleted_messages_total, 2);
    }
    ck_assert_uint_eq(appended, 2);
    world_free(world);
}
END_TEST

START_TEST(a_follower_that_is_cut_off_serves_only_local_reads)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    (void)test_send(world, leader, "x");
    world_run(world, 1000);
    node_id follower = node_after(leader, 3);
    world_cut(world, follower, 0, true);
    world_cut(world, 0, follower, true);
    world_run(world, 1000);
    struct test_call call;
    /* A linearizable read waits for the leader until its deadline. */
    ck_assert_int_eq(test_call_read(world, follower, &call, 0, NODE_LINEARIZABLE, 0, 500), OK);
    test_wait(world, &call, 1000);
    ck_assert_int_eq(call.call.err, ERR_NO_LEADER);
    test_call_done(&call);
    /* A local read reports how old its data is, and is refused if that is more than requested. */
    ck_assert_int_eq(test_call_read(world, follower, &call, 0, NODE_LOCAL, 0, 500), OK);
    test_wait(world, &call, 100);
    ck_assert_int_eq(call.call.err, OK);
    ck_assert_uint_ge(call.call.read.staleness_ms, 1000);
    test_call_done(&call);
    ck_assert_int_eq(test_call_read(world, follower, &call, 0, NODE_LOCAL, 0, 500), OK);
    call.call.read.max_staleness_ms = 300;
    test_wait(world, &call, 100);
    ck_assert_int_eq(call.call.err, ERR_TOO_STALE);
    test_call_done(&call);
    /* An index that is never reached: the read times out and returns no old data. */
    ck_assert_int_eq(test_call_read(world, follower, &call, 0, NODE_LOCAL, 1000, 300), OK);
    test_wait(world, &call, 1000);
    ck_assert_int_eq(call.call.err, ERR_TOO_STALE);
    test_call_done(&call);
    world_free(world);
}
END_TEST

static uint64_t staleness(struct world *world, node_id id)
{
    struct test_call call;
    ck_assert_int_eq(test_call_read(world, id, &call, 0, NODE_LOCAL, 0, 500), OK);
    test_wait(world, &call, 100);
    ck_assert_int_eq(call.call.err, OK);
    uint64_t ret = call.call.read.staleness_ms;
    test_call_done(&call);
    return ret;
}

START_TEST(a_node_that_heard_no_leader_serves_no_local_read)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    (void)test_send(world, leader, "x");
    world_run(world, 1000);
    ck_assert_uint_eq(staleness(world, leader), 0);
    node_id follower = node_after(leader, 3);
    ck_assert_uint_le(staleness(world, follower), 700); /* two heartbeats */
    world_crash(world, follower, 0);
    world_cut(world, follower, 0, true);
    world_cut(world, 0, follower, true);
    test_start(world, follower);
    world_run(world, 100);
    struct test_call call;
    ck_assert_int_eq(test_call_read(world, follower, &call, 0, NODE_LOCAL, 0, 500), OK);
    test_wait(world, &call, 100);
    ck_assert_int_eq(call.call.err, ERR_TOO_STALE);
    test_call_done(&call);
    world_cut(world, follower, 0, false);
    world_cut(world, 0, follower, false);
    world_run(world, 3000);
    ck_assert_uint_le(staleness(world, follower), 700);
    world_free(world);
}
END_TEST

/* No majority confirms that it still leads: another node may. */
START_TEST(a_leader_that_is_cut_off_serves_no_fresh_local_reads)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    (void)test_send(world, leader, "x");
    world_cut(world, leader, 0, true);
    world_cut(world, 0, leader, true);
    world_run(world, 1300);
    ck_assert_uint_ge(staleness(world, leader), 1200);
    world_run(world, 3000); /* it has stepped down */
    ck_assert_uint_ge(staleness(world, leader), 4200);
    world_free(world);
}
END_TEST

START_TEST(a_read_with_min_index_waits_for_that_write)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    node_id follower = node_after(leader, 3);
    world_cut(world, leader, follower, true);
    (void)test_send(world, leader, "x");
    uint64_t index = test_state(world, leader).applied_index;
    struct test_call call;
    ck_assert_int_eq(test_call_read(world, follower, &call, 0, NODE_LOCAL, index, 5000), OK);
    world_run(world, 300);
    ck_assert(!call.is_done);
    world_cut(world, 0, 0, false);
    test_wait(world, &call, 5000);
    ck_assert_int_eq(call.call.err, OK);
    ck_assert_uint_ge(call.call.applied_index, index);
    ck_assert_uint_eq(test_count(world, follower), 1);
    test_call_done(&call);
    world_free(world);
}
END_TEST

START_TEST(a_node_with_a_slow_disk_loses_leadership)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    (void)test_send(world, leader, "x");
    world->machines[leader].is_disk_stalled = true;
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, leader, &call, 0, test_append("c", "y", NULL), 60000), OK);
    world_run(world, 8000);
    node_id next = world_leader(world, 0);
    ck_assert_uint_ne(next, 0);
    ck_assert_uint_ne(next, leader);
    (void)test_send(world, next, "z");
    world->machines[leader].is_disk_stalled = false;
    world_run(world, 3000);
    ck_assert(call.is_done);
    expect_equal(world);
    test_call_done(&call);
    world_free(world);
}
END_TEST

START_TEST(a_leader_that_stops_hands_over)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    (void)test_send(world, leader, "x");
    world_run(world, 500);
    uint64_t began_ms = world->now_us / 1000;
    world_stop(world, leader);
    node_id next = world_elect(world, 0);
    ck_assert_uint_ne(next, 0);
    ck_assert_uint_lt(world->now_us / 1000 - began_ms, 1000); /* no election timeout */
    ck_assert_uint_eq(test_send(world, next, "y"), 2);
    world_free(world);
}
END_TEST

static bool knows_no_leader(void *node)
{
    return ((struct node *)node)->groups[0].leader == 0;
}

/* The leader dies, and a command waits at each follower for the election. Both followers stall at their n-th reading of
 * the clock, for longer than a turn may take. Returns false if the commands were done before that reading. */
static bool elect_with_stall(uint64_t n)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    node_id followers[2] = {node_after(leader, 3), node_after(node_after(leader, 3), 3)};
    (void)test_send(world, leader, "x");
    world_run(world, 500);
    world_crash(world, leader, MEMDISK_KEEP_ALL);
    world_report_gone(world, leader);

    /* Until the followers have noticed the loss, they would forward the commands instead of keeping them. */
    world_cut(world, 0, 0, true);
    ck_assert(world_run_until(world, 5000, knows_no_leader, world_node(world, followers[0])));
    ck_assert(world_run_until(world, 5000, knows_no_leader, world_node(world, followers[1])));
    world_cut(world, 0, 0, false);

    struct test_call calls[2];
    for (int i = 0; i < 2; i++) {
        world->machines[followers[i]].readings_until_stall = n;
        world->machines[followers[i]].stall_us = 150000;
        ck_assert_int_eq(test_call_command(world, followers[i], &calls[i], 0, test_append("c", "y", NULL), 5000), OK);
    }

    bool has_stalled = false;
    for (int i = 0; i < 2; i++) {
        test_wait(world, &calls[i], 5100);
        ck_assert_int_eq(calls[i].call.err, OK);
        test_call_done(&calls[i]);
        has_stalled |= world->machines[followers[i]].readings_until_stall == 0;
    }
    world_free(world);
    return has_stalled;
}

START_TEST(a_turn_may_run_out_of_time_anywhere_in_an_election)
{
    uint64_t n = 1;
    while (elect_with_stall(n))
        n++;
    ck_assert_uint_gt(n, 10);
}
END_TEST

START_TEST(an_operator_transfers_a_leadership)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    (void)test_send(world, leader, "x");
    struct test_call call;
    node_id to = node_after(leader, 3);
    ck_assert_int_eq(test_call_transfer(world, leader, &call, 0, to, 3000), OK);
    test_wait(world, &call, 3000);
    ck_assert_int_eq(call.call.err, OK);
    ck_assert_uint_eq(call.call.leader, to);
    test_call_done(&call);
    ck_assert_uint_eq(test_send(world, to, "y"), 2);
    /* A follower forwards the request to the leader. */
    ck_assert_int_eq(test_call_transfer(world, leader, &call, 0, leader, 3000), OK);
    test_wait(world, &call, 3000);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
    ck_assert_uint_eq(world_elect(world, 0), leader);
    world_free(world);
}
END_TEST

START_TEST(a_node_that_returns_learns_the_leader_at_once)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    node_id away = node_after(leader, 3);
    for (int i = 0; i < 3; i++) { /* at different times between two heartbeats */
        world_crash(world, away, MEMDISK_KEEP_ALL);
        world_run(world, 1000);
        test_start(world, away);
        world_run(world, 10);
        struct node_slot view;
        ck_assert(node_get_slot(world_node(world, away), 0, &view));
        ck_assert_uint_eq(view.leader, leader);
    }
    world_free(world);
}
END_TEST

START_TEST(a_follower_campaigns_soon_after_its_leader_ended)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    (void)test_send(world, leader, "x");
    world_run(world, 500);
    uint64_t began_ms = world->now_us / 1000;
    world_crash(world, leader, 0);
    world_report_gone(world, leader);
    node_id next = world_elect(world, 0);
    ck_assert_uint_ne(next, 0);
    ck_assert_uint_lt(world->now_us / 1000 - began_ms, 1400); /* below an election timeout */
    ck_assert_uint_eq(test_send(world, next, "y"), 2);
    world_free(world);
}
END_TEST

START_TEST(a_peer_gets_a_copy_instead_of_a_damaged_entry)
{
    enum { NODES = 3, MISSED = 5, DAMAGED_BYTES = 600, FLIP_EVERY = 20, SETTLE_MS = 3 * NODE_LAZY_SYNC_MS };
    node_id leader;
    struct world *world = test_world(NODES, &leader);
    node_id behind = node_after(leader, NODES);
    world_run(world, SETTLE_MS);
    world_crash(world, behind, MEMDISK_KEEP_ALL);
    for (int i = 0; i < MISSED; i++)
        (void)test_send(world, leader, "x");

    /* The entries that the peer has missed are damaged on the leader's disk, and leave its memory. */
    for (uint64_t back = 0; back < DAMAGED_BYTES; back += FLIP_EVERY)
        (void)memdisk_flip_log(world->machines[leader].disk, back, /* bit */ 1);
    world_run(world, SETTLE_MS);
    struct group *group = node_group(world_node(world, leader), /* slot */ 0);
    tail_evict(&group->tail, group->applied);

    test_start(world, behind);
    world_run(world, NODE_CATCHUP_IDLE_MS);

    /* The peer's log begins after these entries, so it has got rows in their place. */
    ck_assert_int_eq(world->machines[leader].fatal, OK);
    ck_assert_uint_ge(node_group(world_node(world, behind), /* slot */ 0)->base.index, MISSED);
    world_free(world);
}
END_TEST

/* A log entry that is not applied yet is damaged. The node does not vote or count towards a
 * majority until it has received a full copy (R19). */
START_TEST(a_node_with_a_damaged_log_has_no_vote)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    node_id lossy = node_after(leader, 3), third = third_node(leader, lossy);
    world_run(world, 3000);
    world->machines[lossy].is_disk_stalled = true;
    for (int i = 0; i < 10; i++)
        (void)test_send(world, leader, "x");
    for (int i = 0; i < 3; i++) { /* the first entry alone, then the others, without applying them */
        ck_assert(machine_disk(&world->machines[lossy], false));
        world_settle(world, NULL);
    }
    world_crash(world, lossy, MEMDISK_KEEP_ALL);
    world->machines[lossy].is_disk_stalled = false;
    ck_assert(memdisk_flip_log(world->machines[lossy].disk, 250, 1));
    world_crash(world, third, MEMDISK_KEEP_ALL);
    world_crash(world, leader, MEMDISK_KEEP_ALL);
    test_start(world, lossy);
    test_start(world, third);
    struct node_slot view;
    ck_assert(node_get_slot(world_node(world, lossy), 0, &view));
    ck_assert(view.amnesia);
    /* This node and the third one must not form a majority. */
    ck_assert_uint_eq(world_elect(world, 0), 0);
    struct test_call call;
    ck_assert_int_eq(test_call_read(world, lossy, &call, 0, NODE_LOCAL, 0, 500), OK);
    world_settle(world, NULL);
    ck_assert_int_eq(call.call.err, ERR_UNREADY);
    test_call_done(&call);
    struct node_cluster cluster;
    node_get_cluster(world_node(world, lossy), &cluster);
    ck_assert_uint_eq(cluster.slots_under_replicated, 1);
    test_start(world, leader);
    node_id next = world_elect(world, 0);
    ck_assert_uint_ne(next, 0);
    ck_assert_uint_ne(next, lossy);
    ck_assert_uint_eq(test_send(world, next, "y"), 11);
    /* A leader that was elected without it sends it a full copy. */
    world_run(world, 5000);
    ck_assert(node_get_slot(world_node(world, lossy), 0, &view));
    ck_assert(!view.amnesia);
    expect_equal(world);
    ck_assert_int_eq(test_call_read(world, lossy, &call, 0, NODE_LOCAL, 0, 500), OK);
    world_settle(world, NULL);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
    world_free(world);
}
END_TEST

START_TEST(the_same_seed_gives_the_same_run)
{
    uint64_t figures[2][3];
    for (int run = 0; run < 2; run++) {
        node_id leader;
        struct world *world = test_world(3, &leader);
        for (int i = 0; i < 20; i++)
            (void)test_send(world, leader, "x");
        world_crash(world, leader, 0);
        node_id next = world_elect(world, 0);
        (void)test_send(world, next, "y");
        figures[run][0] = leader * 10 + next;
        figures[run][1] = world->now_us;
        figures[run][2] = test_state(world, next).digest.low;
        world_free(world);
    }
    for (int i = 0; i < 3; i++)
        ck_assert_uint_eq(figures[0][i], figures[1][i]);
}
END_TEST

/* Random crashes, cut links and lost packets. */
START_TEST(answered_writes_survive_random_faults)
{
    struct rng rng = rng_of((uint64_t)_i + 100);
    node_id leader;
    struct world *world = test_world(3, &leader);
    uint32_t answered = 0, doubted = 0;
    for (int step = 0; step < 150; step++) {
        node_id id = 1 + rng_below(&rng, 3);
        switch (rng_below(&rng, 10)) {
        case 0:
            if (world_node(world, id) != NULL)
                world_crash(world, id, (int64_t)rng_below(&rng, 3));
            break;
        case 1:
        case 2:
            if (world_node(world, id) == NULL)
                test_start(world, id);
            break;
        case 3:
            world_cut(world, id, 1 + rng_below(&rng, 3), rng_below(&rng, 2) == 0);
            break;
        case 4:
            world_cut(world, 0, 0, false);
            for (node_id n = 1; n <= 3; n++)
                world->machines[n].is_disk_stalled = false;
            break;
        case 5:
            world->machines[id].is_disk_stalled = rng_below(&rng, 2) == 0;
            break;
        default:
            world_run(world, rng_below(&rng, 1000));
            break;
        }
        leader = world_leader(world, 0);
        if (leader == 0)
            continue;
        struct test_call call;
        ck_assert_int_eq(test_call_command(world, leader, &call, 0, test_append("c", "x", NULL), 2000), OK);
        test_wait(world, &call, 2100);
        answered += call.call.err == OK;
        doubted += call.call.err == ERR_OUTCOME_UNKNOWN;
        test_call_done(&call);
    }
    world_cut(world, 0, 0, false);
    for (node_id id = 1; id <= 3; id++) {
        world->machines[id].is_disk_stalled = false;
        if (world->machines[id].fatal != OK) /* its disk was stalled for too long */
            world_crash(world, id, MEMDISK_KEEP_ALL);
        if (world_node(world, id) == NULL)
            test_start(world, id);
    }
    ck_assert_uint_ne(world_elect(world, 0), 0);
    world_run(world, 10000);
    expect_equal(world);
    ck_assert_uint_ge(test_count(world, 1), answered);
    ck_assert_uint_le(test_count(world, 1), answered + doubted);
    ck_assert_uint_gt(answered, 0);
    world_free(world);
}
END_TEST

/* Returns a delete of one message, a delete of a range, or an edit. Each number gives other seqs. */
static struct blob *delete_or_edit(int form, uint64_t number)
{
    uint64_t seq = 10 + 20 * number;
    if (form < 2)
        return test_delete("c", seq, form == 0 ? seq : seq + 9);
    return command_encode(&(struct command){
        .kind = COMMAND_EDIT,
        .edit = {.channel = test_channel("c"), .seq = seq, .expected_version = 1, .payload = bytes_of_string("y")}});
}

/* Returns the fewest reads that each of three nodes needs for one of several such commands. The minimum leaves out
 * periodic work. With is_cold, each command finds the store's cache empty. */
static uint64_t reads_for(struct world *world, node_id leader, int form, uint64_t *number, bool is_cold)
{
    uint64_t fewest = UINT64_MAX;
    for (int i = 0; i < 4; i++) {
        for (node_id id = 1; id <= 3; id++)
            machine_slow_reads(&world->machines[id], 0, is_cold ? UINT32_MAX : 0);
        uint64_t before = store_thread_reads();
        raft_index index = test_commit(world, leader, 0, delete_or_edit(form, (*number)++));
        world_run(world, 50);
        fewest = MIN(fewest, store_thread_reads() - before);
        for (node_id id = 1; id <= 3; id++)
            ck_assert_uint_ge(test_state(world, id).applied_index, index);
    }
    return fewest / 3;
}

START_TEST(deletes_and_edits_repeat_no_reads)
{
    for (int form = 0; form < 3; form++) {
        node_id leader;
        uint64_t number = 0;
        struct world *world = test_world(3, &leader);
        for (int i = 0; i < 300; i++)
            (void)test_send(world, leader, "x");
        /* With one deleted range, the channel row would say all, and the first delete would read less. */
        (void)test_commit(world, leader, 0, test_delete("c", 2, 2));
        (void)test_commit(world, leader, 0, test_delete("c", 4, 4));
        world_run(world, 2000);

        uint64_t once = reads_for(world, leader, form, &number, /* is_cold */ false);
        uint64_t cold = reads_for(world, leader, form, &number, /* is_cold */ true);
        uint64_t after_cold = reads_for(world, leader, form, &number, /* is_cold */ false);
        ck_assert_uint_gt(once, 0);
        ck_assert_uint_le(once, 4); /* up to two seeks for deleted ranges, and the messages at the edges */
        ck_assert_uint_eq(after_cold, once);

        /* A read thread fetches the rows, and applying finds them in memory. The few other reads are the one that has
         * missed, and that of the applied index. */
        ck_assert_uint_gt(cold, once);
        ck_assert_uint_le(cold, 2 * once + 3);
        world_free(world);
    }
}
END_TEST

Suite *suite_three(void)
{
    Suite *suite = UNIT_SUITE(
        "three", 60, three_nodes_replicate, shared_entries_leave_memory, a_follower_reads_and_forwards_commands,
        invalid_commands_of_a_peer_are_refused, forwarded_calls_carry_their_request_id,
        a_cluster_survives_the_loss_of_its_leader, old_entries_for_a_late_peer_come_from_the_disk,
        a_command_that_another_leader_replaced_is_refused, replaced_commands_are_counted_once,
        a_follower_that_is_cut_off_serves_only_local_reads, a_node_that_heard_no_leader_serves_no_local_read,
        a_leader_that_is_cut_off_serves_no_fresh_local_reads, a_read_with_min_index_waits_for_that_write,
        a_node_with_a_slow_disk_loses_leadership, a_leader_that_stops_hands_over, an_operator_transfers_a_leadership,
        a_follower_campaigns_soon_after_its_leader_ended, a_node_with_a_damaged_log_has_no_vote,
        a_peer_gets_a_copy_instead_of_a_damaged_entry, a_node_that_returns_learns_the_leader_at_once,
        the_same_seed_gives_the_same_run, only_members_are_served, a_turn_may_run_out_of_time_anywhere_in_an_election,
        deletes_and_edits_repeat_no_reads);
    TCase *random = tcase_create("random");
    tcase_set_timeout(random, 120);
    int count = (int)unit_rounds(20);
    tcase_add_loop_test(random, answered_writes_survive_random_faults, 0, count);
    suite_add_tcase(suite, random);
    return suite;
}
