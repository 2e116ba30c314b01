/* SPDX-License-Identifier: Apache-2.0 */
/* The two limits of free disk space, and the ballast file. */
#include <stdio.h>

#include "helpers.h"
#include "memdisk_internal.h"
#include "node/disk/space.h"
#include "node/health/alarm.h"
#include "node/limits.h"
#include "node/state/node_state.h"

Suite *suite_space(void);

#define MIB ((uint64_t)1 << 20)

static struct world *world_of(uint32_t nodes, uint64_t seed)
{
    struct world_options options;
    world_options_init(&options, nodes, seed);
    options.node.disk_soft_free_bytes = 100 * MIB;
    options.node.disk_hard_free_bytes = 20 * MIB;
    options.node.disk_ballast_bytes = 60 * MIB;
    options.node.balance = false;
    struct world *world = world_new(&options);
    for (node_id id = 1; id <= nodes; id++) {
        memdisk_set_space(world->machines[id].disk, 600 * MIB, 1000 * MIB);
        test_start(world, id);
    }
    world_run(world, 2000);
    return world;
}

/* Sets the free space, as if other programs had used the rest. */
static void leave(struct world *world, node_id id, uint64_t free_bytes)
{
    memdisk_set_free(world->machines[id].disk, free_bytes);
}

static uint64_t free_of(struct world *world, node_id id)
{
    return memdisk_free_bytes(world->machines[id].disk);
}

static enum err command_err(struct world *world, node_id id, struct blob *command)
{
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, id, &call, 0, command, 5000), OK);
    test_wait(world, &call, 6000);
    enum err err = call.call.err;
    test_call_done(&call);
    return err;
}

static bool has_alarm(struct world *world, node_id id, const char *word)
{
    struct node_alarm alarms[NODE_ALARM_KINDS];
    uint32_t count = node_get_alarms(world_node(world, id), alarms);
    for (uint32_t i = 0; i < count; i++)
        if (alarms[i].kind == NODE_ALARM_NOSPACE)
            return word != NULL && strstr(alarms[i].detail, word) != NULL;
    return word == NULL;
}

static raft_index last_of(struct world *world, node_id id)
{
    struct raft_status status;
    ck_assert(node_group_status(world_node(world, id), 0, &status));
    return status.last.index;
}

START_TEST(a_full_disk_frees_its_ballast)
{
    struct world *world = world_of(1, 1);
    (void)world_elect(world, 0);
    ck_assert_uint_eq(world->machines[1].ballast_bytes, 60 * MIB);
    ck_assert_int_eq(command_err(world, 1, test_append("c", "x", NULL)), OK);
    ck_assert(has_alarm(world, 1, NULL));

    leave(world, 1, 50 * MIB); /* only below the soft limit */
    world_run(world, 2000);
    ck_assert_uint_eq(world->machines[1].ballast_bytes, 60 * MIB);
    ck_assert(has_alarm(world, 1, "storage.soft_free_bytes"));

    leave(world, 1, 0); /* without the ballast, every write would fail */
    world_run(world, 2000);
    ck_assert_uint_eq(world->machines[1].ballast_bytes, 0);
    ck_assert_uint_eq(free_of(world, 1), 60 * MIB);
    ck_assert(has_alarm(world, 1, "storage.hard_free_bytes"));
    ck_assert_int_eq(command_err(world, 1, test_append("c", "x", NULL)), ERR_DISK_FULL);
    ck_assert_int_eq(command_err(world, 1, test_delete("c", 1, 1)), OK);
    world_free(world);
}
END_TEST

static enum err consumer_err(struct world *world, const char *name, uint64_t since_index, enum consumer_action action)
{
    const struct command command = {
        .kind = COMMAND_CONSUMER,
        .consumer = {.stated.name = bytes_of_string(name), .since_index = since_index, .action = action}};
    return command_err(world, 1, command_encode(&command));
}

static enum err job_err(struct world *world, const char *id)
{
    const struct command command = {.kind = COMMAND_DELETE_JOB,
                                    .delete_job = {.step = DELETE_JOB_BEGIN,
                                                   .job = bytes_of_string(id),
                                                   .selection.channel_prefix = bytes_of_string("c")}};
    return command_err(world, 1, command_encode(&command));
}

START_TEST(consumers_and_jobs_do_not_fill_the_disk)
{
    struct world *world = world_of(1, 1);
    (void)world_elect(world, 0);
    ck_assert_int_eq(consumer_err(world, "old", 0, CONSUMER_CREATE), OK);
    raft_index since = last_of(world, 1);

    leave(world, 1, 50 * MIB);
    world_run(world, 2000);
    ck_assert_int_eq(consumer_err(world, "new", 0, CONSUMER_CREATE), ERR_DISK_FULL);
    ck_assert_int_eq(consumer_err(world, "old", since, CONSUMER_CONFIRM), OK);
    ck_assert_int_eq(job_err(world, "first"), OK);

    leave(world, 1, 10 * MIB);
    world_run(world, 2000);
    ck_assert_int_eq(consumer_err(world, "old", since, CONSUMER_CONFIRM), ERR_DISK_FULL);
    ck_assert_int_eq(job_err(world, "second"), ERR_DISK_FULL);
    ck_assert_int_eq(consumer_err(world, "old", 0, CONSUMER_REMOVE), OK);
    world_free(world);
}
END_TEST

/* The space that the ballast freed is not used for appends. */
START_TEST(the_ballast_is_made_again_when_there_is_space)
{
    struct world *world = world_of(1, 2);
    (void)world_elect(world, 0);
    leave(world, 1, 10 * MIB);
    world_run(world, 2000);
    ck_assert_uint_eq(free_of(world, 1), 70 * MIB);
    leave(world, 1, 159 * MIB); /* 99 MiB without the space for the ballast */
    world_run(world, 2000);
    ck_assert_uint_eq(world->machines[1].ballast_bytes, 0);
    ck_assert_int_eq(command_err(world, 1, test_append("c", "x", NULL)), ERR_DISK_FULL);
    ck_assert(has_alarm(world, 1, "storage.soft_free_bytes"));
    leave(world, 1, 160 * MIB);
    world_run(world, 2000);
    ck_assert_uint_eq(world->machines[1].ballast_bytes, 60 * MIB);
    ck_assert_uint_eq(free_of(world, 1), 100 * MIB);
    ck_assert(has_alarm(world, 1, NULL));
    ck_assert_int_eq(command_err(world, 1, test_append("c", "x", NULL)), OK);
    world_free(world);
}
END_TEST

/* A disk that is too small for the ballast works without it. */
START_TEST(a_small_disk_has_no_ballast)
{
    struct world *world = world_of(1, 3);
    world_stop(world, 1);
    leave(world, 1, 0);
    struct why why;
    memdisk_set_space(world->machines[1].disk, 150 * MIB, 150 * MIB);
    ck_assert_int_eq(world_start(world, 1, &why), OK);
    (void)world_elect(world, 0);
    world_run(world, 2000);
    ck_assert_int_eq(command_err(world, 1, test_append("c", "x", NULL)), OK);
    ck_assert(has_alarm(world, 1, NULL));
    world_free(world);
}
END_TEST

static node_id other_than(node_id a, node_id b)
{
    for (node_id id = 1;; id++)
        if (id != a && id != b)
            return id;
}

/* The others continue without it, also with deletes. Later it catches up. */
START_TEST(a_full_follower_refuses_appends)
{
    struct world *world = world_of(3, 4);
    node_id leader = world_elect(world, 0);
    node_id full = other_than(leader, leader);
    ck_assert_int_eq(command_err(world, leader, test_append("c", "x", NULL)), OK);
    world_run(world, 1000);
    leave(world, full, 5 * MIB);
    world_run(world, 2000);
    raft_index before = last_of(world, full);
    for (int i = 0; i < 8; i++) { /* longer than it would wait if it were needed */
        ck_assert_int_eq(command_err(world, leader, test_append("c", "x", NULL)), OK);
        world_run(world, 1000);
    }
    ck_assert_uint_eq(last_of(world, full), before);
    ck_assert_uint_ge(last_of(world, leader), before + 8);
    leave(world, full, 600 * MIB);
    world_run(world, 3000);
    ck_assert_uint_eq(last_of(world, full), last_of(world, leader));
    world_free(world);
}
END_TEST

/* A full follower still accepts deletes: here it is needed for the majority. */
START_TEST(a_full_follower_accepts_deletes)
{
    struct world *world = world_of(3, 5);
    node_id leader = world_elect(world, 0);
    node_id full = other_than(leader, leader);
    ck_assert_int_eq(command_err(world, leader, test_append("c", "x", NULL)), OK);
    world_run(world, 3000); /* nothing is left to write */
    world_crash(world, other_than(leader, full), MEMDISK_KEEP_ALL);
    leave(world, full, 0);
    world_run(world, 2000);
    uint64_t began_ms = world->now_us / 1000;
    ck_assert_int_eq(command_err(world, leader, test_delete("c", 1, 1)), OK);
    ck_assert_uint_lt(world->now_us / 1000 - began_ms, 1000);
    world_free(world);
}
END_TEST

static bool shows_refusal(struct world *world, node_id leader)
{
    struct node_slot view;
    ck_assert(node_get_slot(world_node(world, leader), 0, &view));
    return view.refuses_appends;
}

/* One follower has only free_bytes, and a hard limit of hard_bytes. Then the other one dies. */
static void lose_follower_beside_full_one(uint64_t free_bytes, uint64_t hard_bytes)
{
    struct world *world = world_of(3, 5);
    node_id leader = world_elect(world, 0), full = other_than(leader, leader), dead = other_than(leader, full);
    struct node_options options = world_node(world, full)->options;
    options.disk_hard_free_bytes = hard_bytes;
    options.disk_soft_free_bytes = 5 * hard_bytes;
    ck_assert_int_eq(node_tune(world_node(world, full), &options, NULL), OK);
    leave(world, full, free_bytes);
    world_run(world, 3000);
    ck_assert(has_alarm(world, full, NODE_HARD_LIMIT_OPTION));
    ck_assert_int_eq(command_err(world, leader, test_append("c", "x", NULL)), OK);
    world_run(world, 1000);
    ck_assert(!shows_refusal(world, leader));
    ck_assert(!test_is_safe_to_stop(world, dead));
    ck_assert(test_is_safe_to_stop(world, full));

    world_crash(world, dead, MEMDISK_KEEP_ALL);
    world_run(world, 2000);
    ck_assert(shows_refusal(world, leader));
    struct test_call call;
    char words[64];
    (void)snprintf(words, sizeof(words), "the disk of node %u is full", (unsigned)full);
    ck_assert_int_eq(test_call_command(world, leader, &call, 0, test_append("c", "x", NULL), 5000), OK);
    test_wait(world, &call, 10);
    ck_assert_int_eq(call.call.err, ERR_DISK_FULL);
    ck_assert_ptr_nonnull(strstr(call.call.why.text, words));
    test_call_done(&call);

    test_start(world, dead);
    world_run(world, 3000);
    ck_assert(!shows_refusal(world, leader));
    ck_assert_int_eq(command_err(world, leader, test_append("c", "x", NULL)), OK);
    world_free(world);
}

START_TEST(sends_that_need_a_full_disk_are_refused_at_once)
{
    lose_follower_beside_full_one(5 * MIB, 20 * MIB);
    lose_follower_beside_full_one(500 * MIB, 900 * MIB); /* by the limits of the leader, it has much space */
}
END_TEST

START_TEST(a_nearly_full_follower_still_makes_a_majority)
{
    struct world *world = world_of(3, 5);
    node_id leader = world_elect(world, 0), low = other_than(leader, leader);
    leave(world, low, 50 * MIB);
    world_crash(world, other_than(leader, low), MEMDISK_KEEP_ALL);
    world_run(world, 3000);
    ck_assert(has_alarm(world, low, "soft_free_bytes") && !has_alarm(world, low, NODE_HARD_LIMIT_OPTION));
    ck_assert(!shows_refusal(world, leader));
    ck_assert_int_eq(command_err(world, leader, test_append("c", "x", NULL)), OK);
    world_free(world);
}
END_TEST

/* The followers answer heartbeats, and report enough space, but their disks hang. */
START_TEST(a_slot_that_stores_nothing_shows_it_whatever_the_cause)
{
    struct world *world = world_of(3, 5);
    node_id leader = world_elect(world, 0);
    world_run(world, 10000);
    for (node_id id = 1; id <= 3; id++)
        world->machines[id].is_disk_stalled = id != leader;
    ck_assert(!shows_refusal(world, leader));
    ck_assert_int_eq(command_err(world, leader, test_append("c", "x", NULL)), ERR_OUTCOME_UNKNOWN);
    ck_assert(shows_refusal(world, leader));

    for (node_id id = 1; id <= 3; id++)
        world->machines[id].is_disk_stalled = false;
    world_run(world, 1000);
    ck_assert(!shows_refusal(world, leader));
    world_free(world);
}
END_TEST

START_TEST(a_leader_without_the_time_shows_that_it_refuses_sends)
{
    struct world *world = world_of(3, 5);
    for (node_id id = 1; id <= 3; id++) {
        world_crash(world, id, MEMDISK_KEEP_ALL);
        world->machines[id].wall_shift_ms = (int64_t)id * 3600000;
    }
    test_start(world, 1);
    test_start(world, 2);
    node_id leader = world_elect(world, 0);
    world_run(world, 3000);
    ck_assert_int_eq(command_err(world, leader, test_append("c", "x", NULL)), ERR_NO_LEADER);
    ck_assert(shows_refusal(world, leader));
    world_free(world);
}
END_TEST

/* The ballast is used up: on the leader, or on a follower that it needs. */
static void fill_with_deletes(bool is_leader_full)
{
    struct world *world = world_of(is_leader_full ? 1 : 3, 5);
    node_id leader = world_elect(world, 0), full = is_leader_full ? leader : other_than(leader, leader);
    ck_assert_int_eq(command_err(world, leader, test_append("c", "x", NULL)), OK);
    world_run(world, 3000);
    if (!is_leader_full)
        world_crash(world, other_than(leader, full), MEMDISK_KEEP_ALL);
    for (int i = 0; i < 2; i++) {
        leave(world, full, MIB / 4);
        world_run(world, 2000);
    }
    enum err err = OK;
    unsigned deletes = 0;
    for (; err == OK && deletes < 10000; deletes++) {
        err = command_err(world, leader, test_delete("c", 1, 1));
        world_run(world, 20);
    }
    ck_assert_uint_gt(deletes, 10);
    ck_assert_int_eq(err, is_leader_full ? ERR_DISK_FULL : ERR_OUTCOME_UNKNOWN);
    ck_assert_ptr_nonnull(world_node(world, full));
    ck_assert_uint_gt(free_of(world, full), MIB / 16);
    leave(world, full, 50 * MIB);
    world_run(world, 5000);
    ck_assert_int_eq(command_err(world, leader, test_delete("c", 1, 1)), OK);
    world_free(world);
}

START_TEST(deletes_leave_the_last_bytes)
{
    fill_with_deletes(true);
    fill_with_deletes(false);
}
END_TEST

/* They all arrive between two regular looks at the free space. */
START_TEST(a_burst_does_not_fill_the_disk)
{
    enum { CALLS = 100, RANGES = 500 };
    static struct range ranges[RANGES];
    static struct test_call calls[CALLS];
    struct world *world = world_of(1, 6);
    (void)world_elect(world, 0);
    ck_assert_int_eq(command_err(world, 1, test_append("c", "x", NULL)), OK);
    for (int i = 0; i < 2; i++) {
        leave(world, 1, MIB / 4);
        world_run(world, 2000);
    }
    for (uint64_t i = 0; i < RANGES; i++)
        ranges[i] = (struct range){1 + (i << 32), 1 + (i << 32)};
    struct command command = {.kind = COMMAND_DELETE,
                              .flags = COMMAND_CLAMP,
                              .delete_ = {.channel = test_channel("c"), .ranges = ranges, .ranges_count = RANGES}};
    for (int i = 0; i < CALLS; i++)
        ck_assert_int_eq(test_call_command(world, 1, &calls[i], 0, command_encode(&command), 5000), OK);
    for (int i = 0; i < CALLS; i++) {
        test_wait(world, &calls[i], 6000);
        ck_assert(calls[i].call.err == OK || calls[i].call.err == ERR_DISK_FULL); /* they wait for a look */
        test_call_done(&calls[i]);
    }
    ck_assert_uint_gt(free_of(world, 1), MIB / 8);
    world_free(world);
}
END_TEST

/* All nodes are below the soft mark, but the others have room for deletes. */
START_TEST(a_leader_that_refuses_deletes_hands_over)
{
    struct world *world = world_of(3, 7);
    node_id leader = world_elect(world, 0);
    ck_assert_int_eq(command_err(world, leader, test_append("c", "x", NULL)), OK);
    for (node_id id = 1; id <= 3; id++)
        leave(world, id, 50 * MIB);
    world_run(world, 3000);
    leader = world_elect(world, 0);
    node_id other = other_than(leader, leader);
    for (int i = 0; i < 2; i++) {
        leave(world, leader, MIB / 4);
        world_run(world, 2000);
    }
    for (int i = 0; i < 1000; i++) {
        (void)command_err(world, other, test_delete("c", 1, 1));
        world_run(world, 20);
    }
    ck_assert_int_eq(command_err(world, other, test_delete("c", 1, 1)), OK);
    world_free(world);
}
END_TEST

static void fill(struct world *world, node_id id)
{
    for (int i = 0; i < 2; i++) { /* the second time takes the space of the ballast */
        leave(world, id, MIB / 2);
        world_run(world, 2000);
    }
}

static enum err delete_until_refused(struct world *world, node_id id)
{
    enum err err = OK;
    for (int i = 0; err == OK && i < 2000; i++) {
        err = command_err(world, id, test_delete("c", 1, 1));
        world_run(world, 20);
    }
    return err;
}

START_TEST(a_leader_with_room_refuses_what_the_others_cannot_take)
{
    struct world *world = world_of(3, 7);
    node_id leader = world_elect(world, 0);
    ck_assert_int_eq(command_err(world, leader, test_append("c", "x", NULL)), OK);
    for (int i = 0; i < 2; i++) {
        for (node_id id = 1; id <= 3; id++)
            if (id != leader)
                leave(world, id, MIB / 2);
        world_run(world, 2000);
    }
    ck_assert_int_eq(delete_until_refused(world, leader), ERR_DISK_FULL);
    world_free(world);
}
END_TEST

START_TEST(one_full_voter_of_two_is_enough_to_refuse)
{
    struct world *world = world_of(2, 7);
    node_id leader = world_elect(world, 0);
    ck_assert_int_eq(command_err(world, leader, test_append("c", "x", NULL)), OK);
    node_id follower = node_after(leader, 2);
    fill(world, follower);
    ck_assert_int_eq(command_err(world, leader, test_append("c", "y", NULL)), ERR_DISK_FULL);
    ck_assert_int_eq(command_err(world, leader, test_delete("c", 1, 1)), OK);
    ck_assert_int_eq(delete_until_refused(world, leader), ERR_DISK_FULL);
    world_free(world);
}
END_TEST

START_TEST(a_full_follower_that_is_behind_takes_no_deletes)
{
    struct world *world = world_of(3, 7);
    node_id leader = world_elect(world, 0);
    node_id first = other_than(leader, leader);
    fill(world, first);
    ck_assert_int_eq(command_err(world, leader, test_append("c", "x", NULL)), OK);
    fill(world, other_than(leader, first));
    ck_assert_int_eq(command_err(world, leader, test_delete("c", 1, 1)), OK);
    ck_assert_int_eq(delete_until_refused(world, leader), ERR_DISK_FULL);
    world_free(world);
}
END_TEST

/* Only one node has room. As the leader, it would log deletes that never commit. */
START_TEST(a_leader_stays_if_no_majority_has_room)
{
    struct world *world = world_of(3, 7);
    node_id leader = world_elect(world, 0);
    ck_assert_int_eq(command_err(world, leader, test_append("c", "x", NULL)), OK);
    for (node_id id = 1; id <= 3; id++)
        leave(world, id, 50 * MIB);
    world_run(world, 3000);
    leader = world_elect(world, 0);
    for (int i = 0; i < 2; i++) {
        leave(world, leader, MIB / 4);
        leave(world, other_than(leader, leader), MIB / 2);
        world_run(world, 2000);
    }
    for (int i = 0; i < 2000; i++) {
        enum err err = command_err(world, leader, test_delete("c", 1, 1));
        ck_assert(err == OK || err == ERR_DISK_FULL);
        world_run(world, 20);
    }
    ck_assert_int_eq(command_err(world, leader, test_delete("c", 1, 1)), ERR_DISK_FULL);
    ck_assert_uint_eq(world_elect(world, 0), leader);
    world_free(world);
}
END_TEST

/* Appends were proposed before the leader knew that it needs the full disk, followed by a delete. The follower accepts
 * them. */
START_TEST(a_full_follower_accepts_appends_that_need_it)
{
    struct world *world = world_of(3, 6);
    node_id leader = world_elect(world, 0);
    node_id full = other_than(leader, leader);
    ck_assert_int_eq(command_err(world, leader, test_append("c", "x", NULL)), OK);
    world_run(world, 3000); /* nothing is left to write */
    leave(world, full, 0);
    world_run(world, 2000);
    world_crash(world, other_than(leader, full), MEMDISK_KEEP_ALL); /* the leader does not know that yet */
    struct test_call append, delete;
    ck_assert_int_eq(test_call_command(world, leader, &append, 0, test_append("c", "y", NULL), 15000), OK);
    ck_assert_int_eq(test_call_command(world, leader, &delete, 0, test_delete("c", 1, 1), 15000), OK);
    world_run(world, 1500);
    ck_assert(!delete.is_done);
    test_wait(world, &delete, 8000);
    ck_assert_int_eq(delete.call.err, OK);
    test_wait(world, &append, 1000);
    ck_assert_int_eq(append.call.err, OK);
    test_call_done(&append);
    test_call_done(&delete);

    leave(world, full, 5 * MIB); /* the space of the ballast is used up too, so it accepts
                                  * nothing */
    test_start(world, other_than(leader, full));
    world_run(world, 6000); /* it was needed until then */
    world_crash(world, other_than(leader, full), MEMDISK_KEEP_ALL);
    ck_assert_int_eq(test_call_command(world, leader, &append, 0, test_append("c", "z", NULL), 10000), OK);
    test_wait(world, &append, 11000);
    ck_assert_int_eq(append.call.err, ERR_OUTCOME_UNKNOWN);
    test_call_done(&append);
    world_free(world);
}
END_TEST

static enum err read_err(struct world *world, node_id id)
{
    const struct msg_query query = {.kind = MSG_QUERY_CHANNEL, .channel = test_channel("c")};
    struct test_call call;
    ck_assert_int_eq(test_call_query(world, id, &call, 0, NODE_LINEARIZABLE, &query, 1000), OK);
    test_wait(world, &call, 1100);
    enum err err = call.call.err;
    test_call_done(&call);
    return err;
}

/* Returns a cluster with one message, and with half a MiB free on each disk. */
static struct world *filled_world(uint32_t nodes)
{
    struct world *world = world_of(nodes, 8);
    ck_assert_int_eq(command_err(world, world_elect(world, 0), test_append("c", "x", NULL)), OK);
    for (node_id id = 1; id <= nodes; id++)
        leave(world, id, 50 * MIB);
    world_run(world, 2000);
    for (node_id id = 1; id <= nodes; id++)
        fill(world, id);
    world_run(world, 5000);
    return world;
}

/* A leader hands over to a node that does not answer. A command that waits for the handover, and is larger than the
 * share, must not make it measure the free space again and again. */
START_TEST(refused_entries_take_no_space)
{
    enum { RANGES = 1000 };
    static struct range ranges[RANGES];
    struct world *world = filled_world(2);
    node_id leader = world_elect(world, 0), other = other_than(leader, leader);
    leave(world, 1, MIB / 8);
    leave(world, 2, MIB / 8);
    world_run(world, 2000);

    for (uint64_t i = 0; i < RANGES; i++)
        ranges[i] = (struct range){1 + (i << 40), 1 + (i << 40)};
    struct command command = {.kind = COMMAND_DELETE,
                              .flags = COMMAND_CLAMP,
                              .delete_ = {.channel = test_channel("c"), .ranges = ranges, .ranges_count = RANGES}};
    struct test_call transfer, delete;
    world_cut(world, leader, other, true);
    ck_assert_int_eq(test_call_transfer(world, leader, &transfer, 0, other, 1000), OK);
    ck_assert_int_eq(test_call_command(world, leader, &delete, 0, command_encode(&command), 1000), OK);
    ck_assert(world_settle(world, NULL)); /* fails if the node never comes to rest */
    ck_assert(!transfer.is_done && !delete.is_done);

    world_run(world, 2000);
    test_call_done(&transfer);
    test_call_done(&delete);
    world_free(world);
}
END_TEST

START_TEST(timers_leave_the_reserve_to_deletes)
{
    struct world *world = filled_world(1);
    uint64_t written_bytes = store_get_sizes(world->machines[1].store).written_bytes;
    world_run(world, 150000);
    ck_assert_uint_eq(store_get_sizes(world->machines[1].store).written_bytes, written_bytes);
    ck_assert_int_eq(command_err(world, 1, test_delete("c", 1, 1)), OK);
    world_free(world);
}
END_TEST

START_TEST(a_node_without_a_free_byte_reads_and_recovers)
{
    for (uint32_t nodes = 1; nodes <= 3; nodes += 2) {
        struct world *world = filled_world(nodes);
        for (node_id id = 1; id <= nodes; id++)
            leave(world, id, 0);
        world_run(world, 150000);
        for (node_id id = 1; id <= nodes; id++) {
            ck_assert_int_eq(command_err(world, id, test_delete("c", 1, 1)), ERR_DISK_FULL);
            ck_assert_int_eq(read_err(world, id), OK);
        }

        for (node_id id = 1; id <= nodes; id++)
            leave(world, id, 600 * MIB);
        world_run(world, 3000);
        ck_assert_int_eq(command_err(world, 1, test_append("c", "y", NULL)), OK);
        world_free(world);
    }
}
END_TEST

/* The simulated disk has no preallocated space, so not even a vote can be stored. */
START_TEST(an_election_waits_for_space)
{
    struct world *world = filled_world(3);
    node_id leader = world_elect(world, 0), other = other_than(leader, leader), third = other_than(leader, other);
    leave(world, other, 0);
    leave(world, third, 0);
    world_run(world, 2000);
    world_crash(world, leader, MEMDISK_KEEP_ALL);
    world_run(world, 60000);
    ck_assert(machine_is_live(&world->machines[other]) && machine_is_live(&world->machines[third]));
    ck_assert_uint_eq(world_leader(world, 0), 0);

    leave(world, other, 600 * MIB);
    leave(world, third, 600 * MIB);
    world_run(world, 10000);
    ck_assert_int_eq(command_err(world, other, test_append("c", "y", NULL)), OK);
    world_free(world);
}
END_TEST

/* The others notice later. If they were given the leadership meanwhile, they could not store their votes. */
START_TEST(a_leader_stays_when_a_shared_disk_fills_at_once)
{
    struct world *world = world_of(3, 4);
    node_id leader = world_elect(world, 0);
    world_run(world, 2000);
    leave(world, leader, MIB);
    world_run(world, 1500);
    ck_assert(has_alarm(world, leader, "hard_free_bytes"));
    for (node_id id = 1; id <= 3; id++)
        if (id != leader)
            leave(world, id, MIB);
    world_run(world, 10000);
    ck_assert_uint_eq(world_leader(world, 0), leader);
    world_free(world);
}
END_TEST

START_TEST(a_full_follower_that_is_behind_answers_reads)
{
    struct world *world = world_of(3, 4);
    node_id leader = world_elect(world, 0), full = other_than(leader, leader);
    fill(world, full);
    ck_assert_int_eq(command_err(world, leader, test_append("c", "x", NULL)), OK);
    ck_assert_int_eq(read_err(world, full), OK);

    /* Only the node itself can answer a local read. It says at once that it cannot. */
    struct test_call call;
    world_run(world, 6000);
    ck_assert_int_eq(test_call_read(world, full, &call, 0, NODE_LOCAL, /* min_index */ 0, 5000), OK);
    test_wait(world, &call, 1000);
    ck_assert_int_eq(call.call.err, ERR_UNREADY);
    test_call_done(&call);
    world_free(world);
}
END_TEST

START_TEST(a_follower_without_free_space_stores_what_a_new_leader_needs)
{
    enum { NODES = 3, NOTICE_MS = 2000, ELECTION_MS = 5000, LAST_BYTES = 1000 };
    struct world *world = world_of(NODES, 4);
    for (node_id id = 1; id <= NODES; id++)
        world->machines[id].disk->can_preallocate = true;
    world_run(world, NOTICE_MS);
    node_id leader = world_elect(world, 0), behind = other_than(leader, leader);

    /* One follower misses a message. Then only preallocated space is left on all disks. */
    world_cut(world, /* all */ 0, behind, /* is_cut */ true);
    ck_assert_int_eq(command_err(world, leader, test_append("c", "x", NULL)), OK);
    for (node_id id = 1; id <= NODES; id++) {
        fill(world, id);
        leave(world, id, LAST_BYTES);
    }
    world_run(world, NOTICE_MS);
    leader = world_leader(world, 0);
    node_id third = other_than(leader, behind);
    ck_assert_uint_lt(last_of(world, behind), last_of(world, third));

    /* The next leader serves reads only when that follower has the message too. */
    world_crash(world, leader, MEMDISK_KEEP_ALL);
    world_cut(world, /* all */ 0, behind, /* is_cut */ false);
    world_run(world, ELECTION_MS + NODE_SPACE_WAIT_MS);

    ck_assert_int_eq(read_err(world, third), OK);
    world_free(world);
}
END_TEST

/* Another program takes all space between two measurements. A write without space would stop a simulated node. */
START_TEST(a_batch_beyond_the_preallocated_space_waits_for_a_measurement)
{
    static char payload[400 << 10];
    memset(payload, 'x', sizeof(payload) - 1);
    struct world *world = world_of(1, 1);
    (void)world_elect(world, 0);

    leave(world, 1, 0);
    ck_assert_int_eq(command_err(world, 1, test_append("c", payload, NULL)), OK);

    ck_assert_int_eq(world->machines[1].fatal, OK);
    ck_assert_uint_eq(world->machines[1].ballast_bytes, 0); /* the measurement has made the space */
    world_free(world);
}
END_TEST

START_TEST(a_node_whose_write_waits_for_space_refuses_sends_and_stays_up)
{
    struct world *world = world_of(1, 1);
    struct machine *machine = &world->machines[1];
    (void)world_elect(world, 0);

    /* The disk thread tries its write again and again, for longer than a disk may hang. So it measures nothing. */
    machine->is_disk_stalled = true;
    for (int ms = 0; ms < 2 * NODE_DISK_STUCK_MS; ms += NODE_SECOND_MS) {
        (void)space_pause(machine->node, "no space for a table");
        world_run(world, NODE_SECOND_MS);
        ck_assert_int_eq(command_err(world, 1, test_append("c", "x", NULL)), ERR_DISK_FULL);
    }
    ck_assert_int_eq(machine->fatal, OK);

    machine->is_disk_stalled = false;
    world_run(world, 3000);
    ck_assert_int_eq(command_err(world, 1, test_append("c", "x", NULL)), OK);
    world_free(world);
}
END_TEST

START_TEST(alarms_are_saved_when_space_returns)
{
    struct world *world = world_of(1, 1);
    alarm_raise(world_node(world, 1), NODE_ALARM_NODE_REPLACED, "replaced");
    leave(world, 1, 0); /* just after a measurement */
    alarm_save_if_changed(world_node(world, 1));
    leave(world, 1, 600 * MIB);
    world_run(world, 2500);

    struct node_alarm alarm;
    world_crash(world, 1, MEMDISK_KEEP_ALL);
    test_start(world, 1);
    ck_assert(test_alarm(world, 1, NODE_ALARM_NODE_REPLACED, &alarm));
    world_free(world);
}
END_TEST

Suite *suite_space(void)
{
    return UNIT_SUITE(
        "space", 60, a_full_disk_frees_its_ballast, the_ballast_is_made_again_when_there_is_space,
        a_small_disk_has_no_ballast, a_full_follower_refuses_appends, a_full_follower_accepts_deletes,
        sends_that_need_a_full_disk_are_refused_at_once, a_nearly_full_follower_still_makes_a_majority,
        a_slot_that_stores_nothing_shows_it_whatever_the_cause, a_leader_without_the_time_shows_that_it_refuses_sends,
        a_full_follower_accepts_appends_that_need_it, consumers_and_jobs_do_not_fill_the_disk,
        deletes_leave_the_last_bytes, a_burst_does_not_fill_the_disk, a_leader_that_refuses_deletes_hands_over,
        a_leader_stays_if_no_majority_has_room, a_leader_with_room_refuses_what_the_others_cannot_take,
        one_full_voter_of_two_is_enough_to_refuse, a_full_follower_that_is_behind_takes_no_deletes,
        timers_leave_the_reserve_to_deletes, a_node_without_a_free_byte_reads_and_recovers, an_election_waits_for_space,
        a_leader_stays_when_a_shared_disk_fills_at_once, refused_entries_take_no_space,
        a_full_follower_that_is_behind_answers_reads, a_follower_without_free_space_stores_what_a_new_leader_needs,
        a_batch_beyond_the_preallocated_space_waits_for_a_measurement,
        a_node_whose_write_waits_for_space_refuses_sends_and_stays_up, alarms_are_saved_when_space_returns);
}
