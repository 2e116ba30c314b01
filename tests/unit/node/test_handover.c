/* SPDX-License-Identifier: Apache-2.0 */
/* Transfers of leadership: what clients notice, which node may lead, and balancing. */
#include <stdio.h>

#include "helpers.h"
#include "node/disk/background.h"
#include "node/disk/disk.h"
#include "node/limits.h"
#include "node/members/state.h"
#include "node/state/node_state.h"
#include "store/engine.h"
#include "wire/call.h"

Suite *suite_handover(void);

static struct world *world_of(uint64_t seed, uint32_t slots, bool balance)
{
    struct world_options options;
    world_options_init(&options, 3, seed);
    options.node.slot_count = slots;
    options.node.balance = balance;
    struct world *world = world_new(&options);
    for (node_id id = 1; id <= 3; id++)
        test_start(world, id);
    return world;
}

static node_id elected(struct world *world)
{
    node_id leader = world_elect(world, 0);
    ck_assert_uint_ne(leader, 0);
    (void)test_send(world, leader, "first");
    world_run(world, 500);
    return leader;
}

static void expect_ok(struct world *world, struct test_call *call, uint64_t ms)
{
    test_wait(world, call, ms);
    ck_assert_msg(call->call.err == OK, "%s: %s", err_slug(call->call.err), call->call.why.text);
    test_call_done(call);
}

/* Commands and reads at every node during a transfer of leadership. All of them succeed. */
START_TEST(calls_succeed_during_a_transfer)
{
    struct world *world = world_of(1, 1, false);
    node_id leader = elected(world);
    for (int round = 0; round < 6; round++) {
        struct test_call transfer, sends[3], reads[3];
        node_id to = node_after(leader, 3);
        ck_assert_int_eq(test_call_transfer(world, leader, &transfer, 0, to, 5000), OK);
        for (node_id id = 1; id <= 3; id++) {
            ck_assert_int_eq(
                test_call_command(world, id, &sends[id - 1], 0, test_append("c", "in between", NULL), 5000), OK);
            ck_assert_int_eq(test_call_read(world, id, &reads[id - 1], 0, NODE_LINEARIZABLE, 0, 5000), OK);
        }
        for (int i = 0; i < 3; i++) {
            expect_ok(world, &sends[i], 2000);
            expect_ok(world, &reads[i], 2000);
        }
        expect_ok(world, &transfer, 2000);
        leader = to;
        ck_assert_uint_eq(world_leader(world, 0), leader);
    }
    world_run(world, 500);
    ck_assert_uint_eq(test_count(world, leader), 1 + 6 * 3);
    world_free(world);
}
END_TEST

static bool has_client_left;

static bool is_abandoned(void *arg)
{
    (void)arg;
    return has_client_left;
}

/* Starts a delete of the first message, for a client that is still there. */
static void start_delete(struct world *world, node_id id, struct test_call *call)
{
    has_client_left = false;
    *call = (struct test_call){
        .call = {.kind = NODE_CALL_COMMAND, .command = test_delete("c", 1, 1), .is_abandoned = is_abandoned}};
    ck_assert_int_eq(test_call_start(world, id, call, 5000), OK);
    machine_turn(&world->machines[id]);
    ck_assert(!call->is_done);
}

static void expect_deleted_unless_abandoned(struct world *world, struct test_call *call)
{
    test_wait(world, call, 2000);
    ck_assert_int_eq(call->call.err, has_client_left ? ERR_BAD_REQUEST : OK);
    test_call_done(call);
    world_run(world, 500);
    ck_assert_uint_eq(test_count(world, world_leader(world, 0)), has_client_left ? 1 : 0);
}

/* The delete waits at a leader that is handing over. */
START_TEST(an_abandoned_call_does_not_start_again)
{
    for (int leaves = 0; leaves <= 1; leaves++) {
        struct world *world = world_of(1, 1, false);
        node_id leader = elected(world);
        struct test_call transfer, call;
        ck_assert_int_eq(test_call_transfer(world, leader, &transfer, 0, node_after(leader, 3), 5000), OK);
        start_delete(world, leader, &call);

        has_client_left = leaves;
        expect_deleted_unless_abandoned(world, &call);
        expect_ok(world, &transfer, 2000);
        world_free(world);
    }
}
END_TEST

/* A follower has forwarded the delete to a node that refuses it, and names another leader. */
START_TEST(an_abandoned_call_does_not_follow_a_refusal)
{
    for (int leaves = 0; leaves <= 1; leaves++) {
        struct world *world = world_of(1, 1, false);
        node_id leader = elected(world), follower = node_after(leader, 3);
        struct test_call call;
        start_delete(world, follower, &call);
        world_drop_link(world, follower, leader);

        has_client_left = leaves;
        const struct call_response refusal = {
            .id = call.call.priv.id, .err = ERR_NOT_LEADER, .leader = third_node(leader, follower)};
        node_receive_response(world_node(world, follower), leader, &refusal);
        expect_deleted_unless_abandoned(world, &call);
        world_free(world);
    }
}
END_TEST

/* The command and the new leader's request for votes reach the old leader in the same turn. */
START_TEST(a_command_succeeds_in_the_turn_in_which_the_leader_steps_down)
{
    struct world *world = world_of(1, 1, false);
    node_id leader = elected(world), to = node_after(leader, 3);
    struct test_call transfer, send;
    ck_assert_int_eq(test_call_transfer(world, leader, &transfer, 0, to, 5000), OK);
    machine_turn(&world->machines[leader]);
    world->machines[leader].is_paused = true;
    world_run(world, 50);
    world->machines[leader].is_paused = false;
    ck_assert_uint_gt(link_deliver(world, to, leader, -1, 100, false), 0);
    ck_assert_int_ne(raft_role(node_group_raft(world_node(world, leader), 0)), RAFT_LEADER);
    ck_assert_int_eq(test_call_command(world, leader, &send, 0, test_append("c", "x", NULL), 5000), OK);
    expect_ok(world, &send, 2000);
    expect_ok(world, &transfer, 2000);
    world_free(world);
}
END_TEST

/* The command reaches each node in the same turn as the packet that tells it the new leader. */
START_TEST(a_command_succeeds_in_the_turn_in_which_the_leader_becomes_known)
{
    struct world *world = world_of(1, 1, false);
    node_id leader = elected(world), to = node_after(leader, 3);
    struct test_call transfer, sends[3];
    bool is_sent[3] = {false};
    ck_assert_int_eq(test_call_transfer(world, leader, &transfer, 0, to, 5000), OK);
    for (unsigned step = 0; step < 60; step++) {
        node_id id = step % 3 + 1;
        node_id first_peer = node_after(id, 3), second_peer = third_node(id, first_peer);
        (void)link_deliver(world, first_peer, id, -1, 100, false);
        (void)link_deliver(world, second_peer, id, -1, 100, false);
        struct raft_status status;
        raft_status(node_group_raft(world_node(world, id), 0), &status);
        if (status.leader == to && !is_sent[id - 1]) {
            ck_assert_int_eq(test_call_command(world, id, &sends[id - 1], 0, test_append("c", "x", NULL), 5000), OK);
            is_sent[id - 1] = true;
        }
        do
            machine_turn(&world->machines[id]);
        while (machine_disk(&world->machines[id], false));
    }
    for (int i = 0; i < 3; i++) {
        ck_assert(is_sent[i]);
        expect_ok(world, &sends[i], 2000);
    }
    expect_ok(world, &transfer, 2000);
    world_free(world);
}
END_TEST

/* The transfer would take longer to time out than a command waits. */
START_TEST(a_command_succeeds_if_the_target_of_a_transfer_stops)
{
    struct world *world = world_of(1, 1, false);
    node_id leader = elected(world), to = node_after(leader, 3);
    struct test_call transfer, send;
    world->machines[to].is_paused = true;
    ck_assert_int_eq(test_call_transfer(world, leader, &transfer, 0, to, 2000), OK);
    world_run(world, 10);
    world_crash(world, to, MEMDISK_KEEP_ALL);
    world_report_gone(world, to);
    ck_assert_int_eq(test_call_command(world, leader, &send, 0, test_append("c", "x", NULL), 5000), OK);
    expect_ok(world, &send, 500);
    test_wait(world, &transfer, 3000);
    ck_assert_int_ne(transfer.call.err, OK);
    test_call_done(&transfer);
    world_free(world);
}
END_TEST

/* The follower learns of the next leader a second before the response of the former one arrives. */
START_TEST(a_forwarded_command_outlasts_a_handover)
{
    struct world *world = world_of(1, 1, false);
    node_id leader = elected(world), to = node_after(leader, 3), follower = node_after(to, 3);
    struct test_call transfer, send;
    world->delay_ms[leader][follower] = 1000;
    ck_assert_int_eq(test_call_command(world, follower, &send, 0, test_append("c", "x", NULL), 5000), OK);
    world_run(world, 10);
    ck_assert_int_eq(test_call_transfer(world, leader, &transfer, 0, to, 2000), OK);
    expect_ok(world, &transfer, 100);
    expect_ok(world, &send, 1500);
    world_free(world);
}
END_TEST

/* Calls at the other nodes are served by the next leader. */
START_TEST(calls_succeed_while_the_leader_drains)
{
    struct world *world = world_of(2, 1, false);
    node_id leader = elected(world);
    struct test_call send;
    node_drain(world_node(world, leader));
    node_id other = node_after(leader, 3);
    ck_assert_int_eq(test_call_command(world, other, &send, 0, test_append("c", "x", NULL), 5000), OK);
    expect_ok(world, &send, 3000);
    ck_assert_uint_ne(world_leader(world, 0), leader);
    /* A drained node does not become leader again, although the others would vote for it. */
    node_id now = world_leader(world, 0);
    struct test_call back;
    ck_assert_int_eq(test_call_transfer(world, now, &back, 0, leader, 3000), OK);
    world_run(world, 4000);
    ck_assert(back.is_done);
    test_call_done(&back);
    ck_assert_uint_ne(world_leader(world, 0), leader);
    raft_campaign(node_group_raft(world_node(world, leader), 0));
    node_group_touch(world_node(world, leader), 0);
    world_run(world, 4000);
    ck_assert_uint_ne(world_leader(world, 0), leader);
    ck_assert_uint_ne(world_leader(world, 0), 0);
    world_free(world);
}
END_TEST

START_TEST(a_node_with_a_slow_disk_stops_beside_writes)
{
    struct world *world = world_of(3, 1, false);
    node_id leader = elected(world), slow = node_after(leader, 3);
    struct node *node = world_node(world, slow);
    world->machines[slow].slow_ms = 200;

    /* The steps of a stop, each after 2 seconds of writes. */
    bool has_stopped = false;
    for (int i = 0; i < 150; i++) {
        struct test_call send;
        ck_assert_int_eq(test_call_command(world, leader, &send, 0, test_append("c", "x", NULL), 5000), OK);
        expect_ok(world, &send, 1000);
        world_run(world, 40);

        if (i == 50)
            node_drain(node);
        if (i == 100) {
            ck_assert(node_is_drained(node));
            node_end_calls(node);
        }
        has_stopped |= i >= 100 && node_is_idle(node);
    }
    ck_assert(has_stopped);
    world_free(world);
}
END_TEST

/* Makes four nodes. Sets the slot of the channel "c", and the node that has no replica of it. */
static struct world *world_with_outsider(slot_id *ret_slot, node_id *ret_outsider)
{
    enum { NODES = 4, SLOTS = 4, SETTLE_MS = 5300 };
    struct world_options options;
    world_options_init(&options, NODES, /* seed */ 1);
    options.node.slot_count = SLOTS;
    options.node.replica_count = 3;
    struct world *world = test_world_of(&options, NULL);
    world_run(world, SETTLE_MS);

    *ret_slot = channel_slot(test_channel("c"), SLOTS);
    *ret_outsider = 1;
    while (atomic_load(&world_node(world, *ret_outsider)->groups[*ret_slot].holds))
        ++*ret_outsider;
    return world;
}

/* A node that starts or stops refuses all calls. The sender must not take another answer for its report. */
START_TEST(no_other_node_answers_a_refused_announcement)
{
    slot_id slot;
    node_id unused;
    struct world *world = world_with_outsider(&slot, &unused);
    struct node *sender = world_node(world, world_leader(world, 0));
    const struct report *report = &sender->membership->reports[0];

    node_drain(world_node(world, report->node));
    world_run(world, 100);
    uint64_t heard_ms = report->heard_ms;
    world_run(world, 3000);
    ck_assert_uint_eq(report->heard_ms, heard_ms);
    world_free(world);
}
END_TEST

START_TEST(a_call_without_a_replica_ends_soon_after_an_election)
{
    slot_id slot;
    node_id asking;
    struct world *world = world_with_outsider(&slot, &asking);
    world->machines[world_leader(world, slot)].is_paused = true;

    struct test_call send;
    ck_assert_int_eq(test_call_command(world, asking, &send, slot, test_append("c", "x", NULL), 60000), OK);
    test_wait(world, &send, 10000);
    ck_assert_int_eq(send.call.err, ERR_OUTCOME_UNKNOWN);
    test_call_done(&send);
    world_free(world);
}
END_TEST

/* A command that is forwarded to a node which has just ended would have an unknown outcome. */
START_TEST(a_node_without_a_replica_does_not_ask_a_leader_that_has_stopped)
{
    slot_id slot;
    node_id asking;
    struct world *world = world_with_outsider(&slot, &asking);

    /* The asking node has neither a new announcement, nor has it seen the link break. */
    node_id stopped = world_leader(world, slot);
    world_stop(world, stopped);
    world_run(world, 10);
    ck_assert_uint_eq(world_node(world, asking)->groups[slot].reported_leader, stopped);
    ck_assert(node_peer_is_up(world_node(world, asking), stopped));

    struct test_call send;
    ck_assert_int_eq(test_call_command(world, asking, &send, slot, test_append("c", "x", NULL), 5000), OK);
    expect_ok(world, &send, 500);
    world_free(world);
}
END_TEST

/* Without a leader, a call ends after a second or at its own deadline and was certainly not
 * applied. Later calls are refused at once. */
START_TEST(a_call_waits_a_bounded_time_for_a_leader)
{
    struct world *world = world_of(3, 1, false);
    node_id leader = elected(world);
    for (node_id id = 1; id <= 3; id++) {
        if (id != leader) {
            world_crash(world, id, MEMDISK_KEEP_ALL);
            world_report_gone(world, id);
        }
    }
    struct raft_status status;
    do {
        world_run(world, 10);
        ck_assert(node_group_status(world_node(world, leader), 0, &status));
    } while (status.leader != 0);
    struct test_call shortly, calls[2];
    ck_assert_int_eq(test_call_command(world, leader, &shortly, 0, test_append("c", "x", NULL), 200), OK);
    ck_assert_int_eq(test_call_command(world, leader, &calls[0], 0, test_append("c", "x", NULL), 5000), OK);
    ck_assert_int_eq(test_call_read(world, leader, &calls[1], 0, NODE_LINEARIZABLE, 0, 5000), OK);
    world_settle(world, NULL);
    ck_assert(!shortly.is_done && !calls[0].is_done && !calls[1].is_done);
    world_run(world, 300);
    ck_assert(shortly.is_done && !calls[0].is_done);
    ck_assert_int_eq(shortly.call.err, ERR_NO_LEADER);
    world_run(world, 900);
    for (int i = 0; i < 2; i++) {
        ck_assert(calls[i].is_done);
        ck_assert_int_eq(calls[i].call.err, ERR_NO_LEADER);
        test_call_done(&calls[i]);
    }
    test_call_done(&shortly);
    ck_assert_int_eq(test_call_command(world, leader, &calls[0], 0, test_append("c", "x", NULL), 5000), OK);
    world_settle(world, NULL);
    ck_assert(calls[0].is_done);
    ck_assert_int_eq(calls[0].call.err, ERR_NO_LEADER);
    test_call_done(&calls[0]);
    struct node_metrics metrics;
    node_get_metrics(world_node(world, leader), &metrics);
    ck_assert_uint_eq(metrics.outcome_unknown_total, 0);
    world_free(world);
}
END_TEST

/* A command waits at a leader that cannot commit, and another leader is elected. The node that
 * forwarded the command waits at most another half second, and reports an unknown outcome. */
START_TEST(a_call_at_an_old_leader_ends_soon_after_an_election)
{
    struct world *world = world_of(4, 1, false);
    node_id leader = elected(world);
    node_id asked = node_after(leader, 3), third = third_node(leader, asked);
    world_cut(world, leader, third, true); /* it receives packets of `asked`, but cannot send to any other node */
    world_cut(world, third, leader, true);
    world_cut(world, leader, asked, true);
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, asked, &call, 0, test_append("c", "in doubt", NULL), 60000), OK);
    uint64_t began_ms = world->now_us / 1000;
    test_wait(world, &call, 8000);
    ck_assert_int_eq(call.call.err, ERR_OUTCOME_UNKNOWN);
    ck_assert_uint_lt(world->now_us / 1000 - began_ms, 6000);
    test_call_done(&call);
    world_free(world);
}
END_TEST

static void count_leaders(struct world *world, uint32_t slots, uint32_t counts[4])
{
    memset(counts, 0, 4 * sizeof(uint32_t));
    for (slot_id slot = 0; slot < slots; slot++)
        counts[world_leader(world, slot)]++;
}

/* One node leads all slots. Then the others are started. */
static struct world *lopsided(uint64_t seed, bool balance)
{
    struct world *world = world_of(seed, 12, balance);
    world_run(world, 5000);
    world_crash(world, 3, MEMDISK_KEEP_ALL);
    world_report_gone(world, 3);
    world_run(world, 5000);
    uint32_t counts[4];
    count_leaders(world, 12, counts);
    ck_assert_uint_eq(counts[0] + counts[3], 0);
    test_start(world, 3);
    return world;
}

START_TEST(leaders_are_spread_evenly)
{
    struct world *world = lopsided(5, true);
    uint32_t counts[4];
    world_run(world, 2500); /* a node that has just returned does not become leader yet */
    count_leaders(world, 12, counts);
    ck_assert_uint_eq(counts[3], 0);
    world_run(world, 20000);
    count_leaders(world, 12, counts);
    for (node_id id = 1; id <= 3; id++)
        ck_assert_msg(counts[id] >= 3 && counts[id] <= 5, "node %d leads %u", (int)id, counts[id]);
    /* Once balanced, leaders do not move any more. */
    uint64_t changes = 0, later = 0;
    struct node_metrics metrics;
    for (node_id id = 1; id <= 3; id++) {
        node_get_metrics(world_node(world, id), &metrics);
        changes += metrics.leader_changes_total;
    }
    world_run(world, 20000);
    for (node_id id = 1; id <= 3; id++) {
        node_get_metrics(world_node(world, id), &metrics);
        later += metrics.leader_changes_total;
    }
    ck_assert_uint_eq(later, changes);
    world_free(world);
}
END_TEST

/* It may still answer its clients for some seconds. */
START_TEST(a_node_that_will_stop_gets_no_slot)
{
    struct world *world = lopsided(5, true);
    uint32_t counts[4];
    node_announce_stop(world_node(world, 3));
    for (int second = 0; second < 20; second++) {
        world_run(world, 1000);
        count_leaders(world, 12, counts);
        ck_assert_uint_eq(counts[3], 0);
    }
    (void)test_send(world, 3, "still served");
    world_free(world);
}
END_TEST

/* The target of a transfer begins to stop after delay_ms, and ends as soon as it is drained, or if !ends, never. */
static void stop_target_after(uint64_t delay_ms, bool ends)
{
    enum { SYNC_MS = 35, STEP_MS = 10, SENDS = 20, SEND_EACH_MS = 100 };
    struct world *world = world_of(delay_ms, 1, false);
    node_id leader = elected(world), target = leader % 3 + 1;
    for (node_id id = 1; id <= 3; id++)
        world->machines[id].slow_ms = SYNC_MS;
    world->delay_ms[leader][target] = STEP_MS;
    ck_assert(balance_hand_over(&world_node(world, leader)->groups[0], target));
    machine_turn(&world->machines[leader]);

    struct test_call sends[SENDS];
    for (uint64_t ms = 0; ms < (uint64_t)SENDS * SEND_EACH_MS; ms += STEP_MS) {
        if (ms == delay_ms)
            node_drain(world_node(world, target));
        if (ms % SEND_EACH_MS == 0) {
            struct blob *command = test_append("c", "x", NULL);
            ck_assert_int_eq(test_call_command(world, leader, &sends[ms / SEND_EACH_MS], 0, command, 5000), OK);
        }
        world_run(world, STEP_MS);
        if (ends && world_node(world, target) != NULL && node_is_drained(world_node(world, target))) {
            world_run(world, 50); /* as lethed, which lingers to send its last packets */
            world_stop(world, target);
            world_report_gone(world, target);
        }
    }

    for (size_t i = 0; i < SENDS; i++)
        expect_ok(world, &sends[i], 5000);
    ck_assert_uint_ne(world_leader(world, 0), target);
    ck_assert(!ends || world_node(world, target) == NULL);
    world_free(world);
}

/* The stop meets the target before TAKE_OVER, as a candidate, and as a leader that has heard no one yet. */
START_TEST(no_send_fails_whenever_the_target_of_a_transfer_stops)
{
    for (uint64_t delay_ms = 0; delay_ms <= 300; delay_ms += 20) {
        stop_target_after(delay_ms, /* ends */ true);
        stop_target_after(delay_ms, /* ends */ false);
    }
}
END_TEST

START_TEST(leaders_stay_when_balancing_is_off)
{
    struct world *world = lopsided(5, false);
    uint32_t counts[4];
    world_run(world, 20000);
    count_leaders(world, 12, counts);
    ck_assert_uint_eq(counts[3], 0);
    world_free(world);
}
END_TEST

struct sparse {
    struct world *world;
    node_id from;
};

/* Only the packets of every fourth tick are delivered. */
static bool drop_most(const struct parcel *parcel, void *arg)
{
    const struct sparse *sparse = arg;
    return parcel->from == sparse->from && sparse->world->now_us / 1000 / 100 % 4 != 0;
}

/* A peer that answers a heartbeat only now and then always counts as up, not only when the
 * CheckQuorum window happens to contain an answer. A peer that has stopped soon counts as down,
 * and remains so. */
START_TEST(a_peer_that_answers_rarely_counts_as_up)
{
    struct world *world = world_of(6, 1, false);
    node_id leader = elected(world);
    node_id quiet = node_after(leader, 3);
    struct raft_status status;
    struct sparse sparse = {world, quiet};
    world_drop_if(world, drop_most, &sparse);
    world_run(world, 1000);
    for (int i = 0; i < 1000; i++) {
        world_run(world, 10);
        ck_assert(node_group_status(world_node(world, leader), 0, &status));
        ck_assert_uint_eq(status.peers_count, 2);
        for (uint32_t p = 0; p < 2; p++)
            ck_assert_msg(status.peers[p].active, "peer %d, step %d", (int)status.peers[p].peer, i);
    }
    world_crash(world, quiet, MEMDISK_KEEP_ALL);
    world_run(world, 3500);
    for (int i = 0; i < 300; i++) {
        world_run(world, 10);
        ck_assert(node_group_status(world_node(world, leader), 0, &status));
        for (uint32_t p = 0; p < 2; p++)
            ck_assert_int_eq(status.peers[p].active, status.peers[p].peer != quiet);
    }
    world_free(world);
}
END_TEST

static void read_once(struct node_background_task *task)
{
    ck_assert_int_eq(store_get_applied(task->node->store, NULL, 0, &(struct row_applied){0}), OK);
}

static void do_nothing(struct node_background_task *task)
{
    (void)task;
}

/* The simulated reads take no time, so the test says when one begins and ends. */
static void read_for(struct world *world, node_id id, uint64_t ms)
{
    node_watch_read_thread(world_node(world, id), NODE_READ_THREADS_MAX - 1);
    engine_end_read();
    engine_begin_read();
    store_count_reads(NULL); /* all nodes run on this thread */
    world_run(world, ms);
}

START_TEST(a_read_that_hangs_on_a_thread_of_the_server_is_noticed)
{
    struct world *world = world_of(23, 1, false);
    node_id leader = elected(world);
    struct node_alarm alarm;
    node_watch_read_thread(world_node(world, leader), 0); /* long work without reads */
    store_count_reads(NULL);
    world_run(world, 2 * NODE_READ_HUNG_MS);
    ck_assert(!test_alarm(world, leader, NODE_ALARM_SLOW_DISK, &alarm));
    for (int i = 0; i < 4; i++)
        read_for(world, leader, NODE_READ_HUNG_MS / 2);
    ck_assert(test_alarm(world, leader, NODE_ALARM_SLOW_DISK, &alarm));
    ck_assert_uint_eq(world_leader(world, 0), leader);
    read_for(world, leader, NODE_READ_HUNG_MS + 2000);
    ck_assert_uint_ne(elected(world), leader);
    world_free(world);
}
END_TEST

START_TEST(a_leader_whose_reads_are_slow_reports_it_and_leads_on)
{
    struct world *world = world_of(23, 1, false);
    node_id leader = elected(world);
    struct node_alarm alarm;
    struct raft_status before, after;
    struct node_background_task task = {
        .worker = NODE_BACKGROUND_READ, .run = read_once, .done = do_nothing, .forget = do_nothing};
    ck_assert(node_group_status(world_node(world, leader), 0, &before));
    world->machines[leader].are_reads_stalled = true;
    background_submit(world_node(world, leader), &task);
    for (int i = 0; i < 64; i++) { /* one task with reads of 400 ms */
        world_run(world, 400);
        node_background_run(&task);
    }
    world->machines[leader].are_reads_stalled = false;
    ck_assert(node_group_status(world_node(world, leader), 0, &after));
    ck_assert(after.role == RAFT_LEADER && after.term == before.term);
    ck_assert(test_alarm(world, leader, NODE_ALARM_SLOW_DISK, &alarm));
    world_run(world, 31000);
    ck_assert(!test_alarm(world, leader, NODE_ALARM_SLOW_DISK, &alarm));
    world_free(world);
}
END_TEST

/* The reads of one follower hang. After 1 second it has only not applied an entry. After 12 it has noticed them, and
 * the other follower has applied no more than it. */
START_TEST(a_node_whose_reads_hang_is_no_successor)
{
    for (unsigned i = 0; i < 4; i++) {
        struct world *world = world_of(23, 1, false);
        node_id leader = elected(world), follower = node_after(leader, 3);
        node_id hung = i % 2 == 0 ? follower : third_node(leader, follower), other = third_node(leader, hung);
        struct test_call call;
        struct node_background_task task = {
            .worker = NODE_BACKGROUND_READ, .run = do_nothing, .done = do_nothing, .forget = do_nothing};
        world->machines[hung].are_reads_stalled = true;
        if (i < 2) {
            (void)test_send(world, leader, "x");
            world_run(world, 1000);
            machine_slow_reads(&world->machines[hung], 0, 1000);
            ck_assert_int_eq(test_call_command(world, leader, &call, 0, test_append("cold", "x", NULL), 1000), OK);
            test_wait(world, &call, 1000);
            test_call_done(&call);
        } else {
            background_submit(world_node(world, hung), &task);
        }
        world_run(world, i < 2 ? 1000 : 12000);
        ck_assert(disk_is_parked(node_group(world_node(world, hung), 0)) == (i < 2));
        ck_assert_int_eq(test_call_transfer(world, leader, &call, 0, 0, 3000), OK);
        test_wait(world, &call, 4000);
        ck_assert_int_eq(call.call.err, OK);
        ck_assert_msg(world_elect(world, 0) == other, "case %u", i);
        test_call_done(&call);
        world_free(world);
    }
}
END_TEST

/* Heartbeats still arrive, but nothing commits. The node hands leadership over before clients
 * time out. It does not lead while the disk is slow, and may lead again afterwards. */
START_TEST(a_leader_whose_disk_hangs_hands_over)
{
    struct world *world = world_of(23, 1, false);
    node_id slow = elected(world);
    struct node_alarm alarm;
    ck_assert(!test_alarm(world, slow, NODE_ALARM_SLOW_DISK, &alarm));
    world->machines[slow].is_disk_stalled = true;
    world_run(world, 4000);
    node_id next = world_elect(world, 0);
    ck_assert_uint_ne(next, 0);
    ck_assert_uint_ne(next, slow);
    ck_assert(test_alarm(world, slow, NODE_ALARM_SLOW_DISK, &alarm));
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, next, &call, 0, test_append("c", "x", NULL), 2000), OK);
    test_wait(world, &call, 2000);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);

    world->machines[slow].is_disk_stalled = false;
    world_run(world, 5000);
    /* the alarm stays active, because the disk may hang again */
    ck_assert(test_alarm(world, slow, NODE_ALARM_SLOW_DISK, &alarm));
    ck_assert_int_eq(test_call_transfer(world, next, &call, 0, slow, 1500), OK);
    test_wait(world, &call, 2500);
    ck_assert_uint_ne(world_elect(world, 0), slow);
    test_call_done(&call);
    world_run(world, 12000);
    ck_assert(!test_alarm(world, slow, NODE_ALARM_SLOW_DISK, &alarm));
    next = world_elect(world, 0);
    ck_assert_int_eq(test_call_transfer(world, next, &call, 0, slow, 3000), OK);
    test_wait(world, &call, 4000);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
    ck_assert_uint_eq(world_elect(world, 0), slow);
    world_free(world);
}
END_TEST

static bool drop_appends(const struct parcel *parcel, void *arg)
{
    (void)arg;
    return parcel->kind == RAFT_APPEND;
}

/* A new leader may not know yet which writes the previous one acknowledged. A read with
 * consistency "leader" waits until it does. */
START_TEST(a_new_leader_shows_everything_that_was_acknowledged)
{
    struct world *world = world_of(7, 1, false);
    node_id leader = elected(world);
    struct test_call send, read;
    world_run(world, 1000); /* so that the followers know themselves to be up to date */
    ck_assert_int_eq(test_call_command(world, leader, &send, 0, test_append("c", "x", NULL), 5000), OK);
    world_settle(world, NULL);
    ck_assert(send.is_done);
    ck_assert_int_eq(send.call.err, OK);
    world_drop_if(world, drop_appends, NULL);
    world_crash(world, leader, MEMDISK_KEEP_ALL);
    node_id next = world_elect(world, 0);
    ck_assert_uint_ne(next, 0);
    ck_assert_int_eq(test_call_read(world, next, &read, 0, NODE_LEADER, 0, 5000), OK);
    world_settle(world, NULL);
    world_drop_if(world, NULL, NULL);
    test_wait(world, &read, 4000);
    ck_assert_int_eq(read.call.err, OK);
    ck_assert_uint_ge(read.call.applied_index, send.call.result->log_index);
    test_call_done(&send);
    test_call_done(&read);
    world_free(world);
}
END_TEST

/* The node that received the request may learn of the new leader only after the end of the
 * transfer. */
START_TEST(the_answer_to_a_transfer_names_the_new_leader)
{
    struct world *world = world_of(21, 1, false);
    node_id leader = elected(world);
    node_id to = node_after(leader, 3), asker = node_after(to, 3);
    for (int round = 0; round < 2; round++) {
        struct test_call call;
        world_cut(world, to, asker, true);
        ck_assert_int_eq(test_call_transfer(world, asker, &call, 0, round == 0 ? to : 0, 5000), OK);
        test_wait(world, &call, 6000);
        ck_assert_int_eq(call.call.err, OK);
        ck_assert_uint_ne(call.call.leader, leader);
        ck_assert_uint_eq(call.call.leader, world_elect(world, 0));
        test_call_done(&call);
        world_cut(world, to, asker, false);
        world_run(world, 3000);
        leader = world_elect(world, 0);
        to = node_after(leader, 3);
        asker = node_after(to, 3);
    }
    world_free(world);
}
END_TEST

static uint32_t under_replicated(struct world *world, node_id id)
{
    struct node_cluster cluster;
    node_get_cluster(world_node(world, id), &cluster);
    uint32_t marked = 0;
    for (uint32_t i = 0; i < cluster.slots_total; i++) {
        struct node_slot slot;
        ck_assert(node_get_slot(world_node(world, id), i, &slot));
        marked += slot.under_replicated;
    }
    ck_assert_uint_eq(marked, cluster.slots_under_replicated);
    return cluster.slots_under_replicated;
}

/* Also for slots that it does not lead. */
START_TEST(every_node_counts_the_under_replicated_slots)
{
    struct world_options options;
    world_options_init(&options, 3, 22);
    options.node.slot_count = 6;
    options.node.balance = false;
    options.has_handshakes = true; /* followers detect each other by their links */
    node_id leader;
    struct world *world = test_world_of(&options, &leader);
    node_id gone = node_after(leader, 3), other = node_after(gone, 3);
    for (slot_id slot = 0; slot < 6; slot++) {
        struct test_call call;
        ck_assert_uint_ne(world_elect(world, slot), 0);
        ck_assert_int_eq(test_call_transfer(world, leader, &call, slot, leader, 5000), OK);
        test_wait(world, &call, 6000);
        test_call_done(&call);
    }
    world_run(world, 3000);
    ck_assert_uint_eq(under_replicated(world, leader), 0);
    ck_assert_uint_eq(under_replicated(world, other), 0);
    world_crash(world, gone, MEMDISK_KEEP_ALL);
    world_run(world, 4000);
    ck_assert_uint_eq(under_replicated(world, leader), 6);
    ck_assert_uint_eq(under_replicated(world, other), 6);
    test_start(world, gone);
    world_run(world, 4000);
    ck_assert_uint_eq(under_replicated(world, other), 0);
    world_crash(world, gone, MEMDISK_KEEP_ALL);
    world_crash(world, leader, MEMDISK_KEEP_ALL);
    world_run(world, 4000);
    struct test_call call;
    ck_assert_int_eq(test_call_read(world, other, &call, 0, NODE_LINEARIZABLE, 0, 500), OK);
    test_wait(world, &call, 1000);
    char down[64];
    snprintf(down, sizeof(down), "; nodes that are down: %u, %u", (unsigned)(gone < leader ? gone : leader),
             (unsigned)(gone < leader ? leader : gone));
    ck_assert_int_eq(call.call.err, ERR_NO_LEADER);
    ck_assert_msg(strstr(call.call.why.text, down) != NULL, "%s", call.call.why.text);
    test_call_done(&call);
    world_free(world);
}
END_TEST

static bool has_all_leaders(struct world *world, node_id id)
{
    static struct node_cluster cluster;
    node_get_cluster(world_node(world, id), &cluster);
    return cluster.slots_with_leader == cluster.slots_total;
}

static struct world *linked_world(uint32_t nodes, uint32_t slots, uint64_t disk_ms)
{
    struct world_options options;
    world_options_init(&options, nodes, 31);
    options.node.slot_count = slots;
    options.node.balance = false;
    options.has_handshakes = true;
    struct world *world = test_world_of(&options, NULL);
    world_run(world, 10000);
    for (node_id id = 1; id <= nodes; id++)
        world->machines[id].slow_ms = disk_ms;
    return world;
}

/* Starts a transfer to another voter of the slot, and returns that voter. */
static node_id hand_over(struct world *world, slot_id slot, uint32_t round, struct test_call *call)
{
    struct node_slot view;
    node_id leader = world_leader(world, slot);
    ck_assert(node_get_slot(world_node(world, leader), slot, &view));
    node_id to = view.voters[round % 3];
    to = to == leader ? view.voters[(round + 1) % 3] : to;
    ck_assert_int_eq(test_call_transfer(world, leader, call, slot, to, 5000), OK);
    return to;
}

/* With slow disks, a slot has no leader for more than a second. Of five nodes, two have no replica of it. */
START_TEST(a_handover_is_no_outage)
{
    for (uint32_t nodes = 3; nodes <= 5; nodes += 2) {
        struct world *world = linked_world(nodes, 5, 300);
        world->weather.delay_ms = 20;
        for (uint32_t round = 0; round < 15; round++) {
            struct test_call call;
            node_id to = hand_over(world, round % 5, round, &call);
            for (int step = 0; step < 800; step++) {
                world_run(world, 5);
                for (node_id id = 1; id <= nodes; id++) {
                    ck_assert_msg(has_all_leaders(world, id) && under_replicated(world, id) == 0,
                                  "node %llu of %u, round %u, after %d ms", LLU(id), nodes, round, step * 5);
                }
            }
            ck_assert_uint_eq(world_leader(world, round % 5), to);
            expect_ok(world, &call, 2000);
        }
        world_free(world);
    }
}
END_TEST

/* Returns the node that neither gives nor takes the leadership, once it has no leader. */
static node_id stop_in_handover(struct world *world, struct test_call *call)
{
    struct node_slot view = {0};
    node_id from = world_leader(world, 0), to = hand_over(world, 0, 0, call), third = third_node(from, to);
    for (int step = 0; step < 400 && !view.in_handover; step++) {
        world_run(world, 5);
        ck_assert(node_get_slot(world_node(world, third), 0, &view));
    }
    ck_assert(view.in_handover && view.leader == 0 && has_all_leaders(world, third));
    return third;
}

START_TEST(a_majority_that_is_lost_in_a_handover_is_reported_at_once)
{
    struct test_call call;
    struct world *world = linked_world(3, 1, 300);
    node_id third = stop_in_handover(world, &call);
    for (node_id id = node_after(third, 3); id != third; id = node_after(id, 3)) {
        world_crash(world, id, MEMDISK_KEEP_ALL);
        world_report_gone(world, id);
    }
    ck_assert(!has_all_leaders(world, third));
    test_call_done(&call);
    world_free(world);
}
END_TEST

START_TEST(a_handover_that_does_not_end_is_an_outage)
{
    struct test_call call;
    struct world *world = linked_world(3, 1, 300);
    node_id third = stop_in_handover(world, &call);
    for (node_id id = node_after(third, 3); id != third; id = node_after(id, 3))
        world->machines[id].is_disk_stalled = true;
    world->machines[third].is_disk_stalled = true;
    world_run(world, 5100);
    ck_assert(!has_all_leaders(world, third));
    test_call_done(&call);
    world_free(world);
}
END_TEST

/* Calls do not wait as long as this election takes. */
START_TEST(a_leader_that_dies_soon_after_a_handover_is_missed_at_once)
{
    struct test_call call;
    struct world *world = linked_world(3, 1, 0);
    node_id to = hand_over(world, 0, 0, &call);
    expect_ok(world, &call, 2000);
    world_run(world, 200);
    world_crash(world, to, MEMDISK_KEEP_ALL);
    world_report_gone(world, to);
    world_run(world, 100);
    ck_assert_uint_eq(world_leader(world, 0), 0);
    node_id survivor = node_after(to, 3);
    ck_assert(!has_all_leaders(world, survivor));
    world_free(world);
}
END_TEST

/* Runs the balancer once, and returns how many leaderships the node is then handing over. */
static uint32_t balance_once(struct node *node)
{
    node->options.balance = true;
    balance_each_second(node);
    node->options.balance = false;

    uint32_t ret = 0;
    for (slot_id slot = 0; slot < node->groups_count; slot++) {
        struct raft_status status;
        raft_status(node->groups[slot].raft, &status);
        ret += status.transferring;
    }
    return ret;
}

START_TEST(leaders_stay_while_that_of_another_slot_is_unknown)
{
    enum { NODES = 4, SLOTS = 4, SETTLE_MS = 5000 };
    struct world_options options;
    world_options_init(&options, NODES, /* seed */ 1);
    options.node.slot_count = SLOTS;
    options.node.replica_count = 3;
    options.node.balance = false;
    struct world *world = test_world_of(&options, NULL);
    world_run(world, SETTLE_MS);

    /* Node 1 leads two of its three slots, and has no replica of the fourth. Another node leads the third. */
    struct node *node = world_node(world, 1);
    struct group *fourth = NULL;
    uint32_t held = 0;
    for (slot_id slot = 0; slot < SLOTS; slot++) {
        if (!atomic_load(&node->groups[slot].holds)) {
            fourth = &node->groups[slot];
            continue;
        }
        struct members_replica_set voters = members_voters(&node->groups[slot]);
        node_id to = ++held <= 2 ? 1 : voters.ids[voters.ids[0] == 1];
        struct test_call transfer;
        ck_assert_int_eq(test_call_transfer(world, 1, &transfer, slot, to, SETTLE_MS), OK);
        expect_ok(world, &transfer, SETTLE_MS);
    }
    ck_assert_ptr_nonnull(fourth);
    world_run(world, SETTLE_MS);

    /* The fourth slot is announced without a leader. So no node is known to lead nothing, however long that lasts. */
    node_id leader = fourth->reported_leader;
    fourth->reported_leader = 0;
    fourth->handover_ms = 0;
    ck_assert_uint_eq(balance_once(node), 0);

    fourth->reported_leader = leader;
    ck_assert_uint_gt(balance_once(node), 0);
    world_free(world);
}
END_TEST

static uint64_t sum_of_led_terms(struct world *world)
{
    uint64_t ret = 0;
    for (slot_id slot = 0; slot < world->slots; slot++) {
        node_id leader = world_leader(world, slot);
        struct raft_status status;
        if (leader != 0) {
            node_group_status(world_node(world, leader), slot, &status);
            ret += status.term;
        }
    }
    return ret;
}

/* Without a leader of slot 0, no node learns who leads the slots that it lacks. */
START_TEST(leaders_stay_while_slot_0_has_no_majority)
{
    struct world_options options;
    world_options_init(&options, /* nodes */ 5, /* seed */ 1);
    options.node.slot_count = 16;
    options.node.replica_count = 3;
    options.node.balance = false;
    struct world *world = test_world_of(&options, NULL);
    world_run(world, 20000);

    const struct members_replica_set replicas = world_node(world, 1)->groups[0].replica_set;
    world_crash(world, replicas.ids[0], MEMDISK_KEEP_ALL);
    world_crash(world, replicas.ids[1], MEMDISK_KEEP_ALL);
    world_run(world, 20000);

    /* The last voter of slot 0 leads every slot that it can, which is too many. */
    struct node *last = world_node(world, replicas.ids[2]);
    for (slot_id slot = 0; slot < world->slots; slot++) {
        struct test_call transfer;
        if (atomic_load(&last->groups[slot].holds) && world_leader(world, slot) != 0) {
            ck_assert_int_eq(test_call_transfer(world, replicas.ids[2], &transfer, slot, replicas.ids[2], 5000), OK);
            expect_ok(world, &transfer, 5000);
        }
    }

    uint64_t terms = sum_of_led_terms(world);
    last->options.balance = true;
    world_run(world, 30000);
    ck_assert_uint_eq(sum_of_led_terms(world), terms);
    world_free(world);
}
END_TEST

START_TEST(an_old_refusal_does_not_explain_why_a_peer_is_down)
{
    struct world *world = world_of(1, 1, false);
    (void)elected(world);
    struct node *node = world_node(world, 1);
    struct node_cluster cluster;

    node_peer_refused(node, 2, /* is_by_peer */ false, ERR_WRONG_IDENTITY, "wrong id");
    node_get_cluster(node, &cluster);
    ck_assert_str_eq(cluster.peers[1].refusal, "wrong id");

    world_run(world, 2000);
    world_crash(world, 2, MEMDISK_KEEP_ALL);
    world_report_gone(world, 2);
    node_get_cluster(node, &cluster);
    ck_assert(!cluster.peers[1].up);
    ck_assert_str_eq(cluster.peers[1].refusal, "");
    world_free(world);
}
END_TEST

Suite *suite_handover(void)
{
    return UNIT_SUITE(
        "handover", 120, a_leader_whose_disk_hangs_hands_over, a_leader_whose_reads_are_slow_reports_it_and_leads_on,
        a_node_whose_reads_hang_is_no_successor, a_read_that_hangs_on_a_thread_of_the_server_is_noticed,
        the_answer_to_a_transfer_names_the_new_leader, every_node_counts_the_under_replicated_slots,
        an_abandoned_call_does_not_start_again, an_abandoned_call_does_not_follow_a_refusal,
        calls_succeed_during_a_transfer, a_command_succeeds_in_the_turn_in_which_the_leader_steps_down,
        a_command_succeeds_if_the_target_of_a_transfer_stops, calls_succeed_while_the_leader_drains,
        a_node_with_a_slow_disk_stops_beside_writes, a_node_without_a_replica_does_not_ask_a_leader_that_has_stopped,
        a_call_without_a_replica_ends_soon_after_an_election, no_other_node_answers_a_refused_announcement,
        a_call_waits_a_bounded_time_for_a_leader, a_new_leader_shows_everything_that_was_acknowledged,
        a_call_at_an_old_leader_ends_soon_after_an_election, leaders_are_spread_evenly,
        a_node_that_will_stop_gets_no_slot, a_forwarded_command_outlasts_a_handover,
        no_send_fails_whenever_the_target_of_a_transfer_stops, leaders_stay_when_balancing_is_off,
        leaders_stay_while_that_of_another_slot_is_unknown, leaders_stay_while_slot_0_has_no_majority,
        a_peer_that_answers_rarely_counts_as_up, an_old_refusal_does_not_explain_why_a_peer_is_down,
        a_handover_is_no_outage, a_majority_that_is_lost_in_a_handover_is_reported_at_once,
        a_handover_that_does_not_end_is_an_outage, a_leader_that_dies_soon_after_a_handover_is_missed_at_once,
        a_command_succeeds_in_the_turn_in_which_the_leader_becomes_known);
}
