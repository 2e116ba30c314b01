/* SPDX-License-Identifier: Apache-2.0 */
/* Changes of the cluster's nodes: adding, draining, removing and replacing them. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "helpers.h"
#include "node/limits.h"
#include "node/members/state.h"
#include "node/state/node_state.h"
#include "wire/command.h"

Suite *suite_member(void);

enum { SLOTS = 4, CHANGE_MS = 60000 };
enum { SETTLE_MS = 5000 }; /* the nodes have connected, and each slot has a leader that is up */

/* Starts `founders` of `nodes`. They create the cluster, with at most three replicas of each
 * slot. */
static struct world *member_world(uint32_t nodes, uint32_t founders, uint64_t seed)
{
    struct world_options options;
    world_options_init(&options, nodes, seed);
    options.founders = founders;
    options.has_handshakes = true;
    options.node.slot_count = SLOTS;
    options.node.replica_count = 3;
    options.node.log_keep_applied = 8;
    options.node.log_keep_hours = 0;
    options.node.log_min_keep = 8;
    struct world *world = test_world_of(&options, NULL);
    for (slot_id slot = 0; slot < SLOTS; slot++)
        ck_assert_uint_ne(world_elect(world, slot), 0);
    world_run(world, 5000); /* all nodes have connected to each other */
    return world;
}

/* The first node that is up and was not removed from the cluster. */
static node_id first_up(struct world *world)
{
    for (node_id id = 1;; id++) {
        struct node_cluster cluster;
        if (world_node(world, id) == NULL)
            continue;
        node_get_cluster(world_node(world, id), &cluster);
        if (cluster.rejection == OK)
            return id;
    }
}

static struct node_placement *ask(struct world *world, node_id id)
{
    struct test_call call;
    struct node_member_change question = {.what = NODE_MEMBER_CHANGE_KINDS};
    ck_assert_int_eq(test_call_member(world, id, &call, &question, 5000), OK);
    test_wait(world, &call, 6000);
    struct node_placement *ret = NULL;
    if (call.call.err == OK)
        ret = node_placement_decode(blob_bytes(call.call.answer));
    test_call_done(&call);
    return ret;
}

struct watch {
    struct world *world;
    uint64_t revision;
};

static bool is_through(void *arg)
{
    struct watch *watch = arg;
    struct node_placement *placement = ask(watch->world, first_up(watch->world));
    bool ret = placement != NULL && placement->settled == SLOTS;
    for (uint32_t i = 0; ret && i < placement->nodes_count; i++)
        ret = placement->nodes[i].state != NODE_PLACED_LEAVING;
    free(placement);
    return ret;
}

static void wait_through(struct world *world)
{
    struct watch watch = {.world = world};
    for (uint64_t ms = 0; ms < CHANGE_MS && !is_through(&watch); ms += 1000)
        world_run(world, 1000);
    ck_assert_msg(is_through(&watch), "the change did not end");
    world_run(world, 3000);
}

static enum err change(struct world *world, node_id at, struct node_member_change what, const char *text)
{
    struct test_call call;
    ck_assert_int_eq(test_call_member(world, at, &call, &what, 5000), OK);
    test_wait(world, &call, 6000);
    enum err err = call.call.err;
    if (text != NULL)
        ck_assert_msg(strstr(call.call.why.text, text) != NULL, "%s", call.call.why.text);
    else
        ck_assert_msg(err == OK, "%s: %s", err_slug(err), call.call.why.text);
    test_call_done(&call);
    return err;
}

static struct node_member_change adding(node_id id, node_id replaces)
{
    struct node_member_change ret = {.what = NODE_MEMBER_ADD, .id = id, .replaces = replaces};
    snprintf(ret.name, sizeof(ret.name), "%u", (unsigned)id);
    (void)snprintf(ret.address, sizeof(ret.address), "node%u:11110", (unsigned)id);
    return ret;
}

/* Raises the number of replicas above the number of nodes, so that a new node gets every slot. */
static void give_every_node_all_slots(struct world *world)
{
    (void)change(world, 1, (struct node_member_change){.what = NODE_MEMBER_PLAN, .id = 1, .replica_count = 5}, NULL);
    wait_through(world);
}

static struct node_member_change doing(enum node_member_what what, node_id id)
{
    return (struct node_member_change){.what = what, .id = id};
}

static struct node_member_change cancelling(uint64_t revision)
{
    return (struct node_member_change){.what = NODE_MEMBER_CANCEL, .id = 1, .revision = revision};
}

static uint64_t send_to(struct world *world, node_id id, slot_id slot, const char *text)
{
    /* Name of a channel in this slot. */
    char name[16];
    for (int i = 0;; i++) {
        (void)snprintf(name, sizeof(name), "c%d", i);
        if (channel_slot(test_channel(name), SLOTS) == slot)
            break;
    }
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, id, &call, slot, test_append(name, text, NULL), 5000), OK);
    test_wait(world, &call, 6000);
    ck_assert_msg(call.call.err == OK, "%s: %s", err_slug(call.call.err), call.call.why.text);
    uint64_t seq = call.call.result->appends[0].seq;
    test_call_done(&call);
    return seq;
}

static void fill(struct world *world, node_id id, int count)
{
    for (int i = 0; i < count; i++)
        for (slot_id slot = 0; slot < SLOTS; slot++)
            (void)send_to(world, id, slot, "text");
}

/* Returns the voters of the slot from its leader's configuration. Checks that their states equal
 * the leader's. */
static uint32_t expect_slot(struct world *world, slot_id slot, node_id absent)
{
    node_id leader = world_elect(world, slot);
    ck_assert_uint_ne(leader, 0);
    struct raft_status status;
    ck_assert(node_group_status(world_node(world, leader), slot, &status));
    ck_assert_uint_eq(status.config.voters_old_count, 0);
    ck_assert_uint_eq(status.config.learners_count, 0);
    struct msg_slot_state first;
    struct why why = {0};
    ck_assert_int_eq(msg_get_slot_state(node_msg(world_node(world, leader)), slot, &first, &why), OK);
    for (uint8_t i = 0; i < status.config.voters_count; i++) {
        node_id id = status.config.voters[i];
        ck_assert_uint_ne(id, absent);
        struct msg_slot_state state;
        ck_assert_int_eq(msg_get_slot_state(node_msg(world_node(world, id)), slot, &state, &why), OK);
        ck_assert_uint_eq(state.applied_index, first.applied_index);
        ck_assert(hash128_is_equal(state.digest, first.digest));
    }
    return status.config.voters_count;
}

static uint32_t held(struct world *world, node_id id)
{
    uint32_t ret = 0;
    for (slot_id slot = 0; slot < SLOTS; slot++) {
        struct node_slot view;
        ck_assert(node_get_slot(world_node(world, id), slot, &view));
        ret += view.holds;
    }
    return ret;
}

START_TEST(a_new_node_gets_its_share_of_slots)
{
    struct world *world = member_world(4, 3, 1);
    fill(world, 1, 40);
    (void)change(world, 2, adding(4, 0), NULL);
    test_start(world, 4);
    wait_through(world);
    uint32_t sum = 0;
    for (node_id id = 1; id <= 4; id++) {
        ck_assert_uint_eq(held(world, id), 3);
        sum += held(world, id);
    }
    ck_assert_uint_eq(sum, 3 * SLOTS);
    fill(world, 4, 5); /* it forwards sends for slots that it does not hold */
    world_run(world, 3000);
    for (slot_id slot = 0; slot < SLOTS; slot++)
        ck_assert_uint_eq(expect_slot(world, slot, 0), 3);
    (void)change(world, 3, doing(NODE_MEMBER_REMOVE, 1), NULL);
    wait_through(world);
    for (slot_id slot = 0; slot < SLOTS; slot++)
        ck_assert_uint_eq(expect_slot(world, slot, 1), 3);
    ck_assert_uint_eq(held(world, 4), SLOTS);
    world_free(world);
}
END_TEST

/* Each node crashes and returns while slots move. */
START_TEST(moves_continue_after_crashes)
{
    struct world *world = member_world(5, 3, (uint64_t)_i + 10);
    fill(world, 1, 30);
    test_start(world, 4);
    test_start(world, 5);
    (void)change(world, 1, adding(4, 0), NULL);
    (void)change(world, 2, adding(5, 0), NULL); /* two changes at once */
    for (int round = 0; round < 6; round++) {
        node_id victim = (node_id)(1 + (round + _i) % 5);
        world_run(world, 700);
        world_crash(world, victim, 0);
        world_run(world, 1300);
        test_start(world, victim);
        world_run(world, 4000);
    }
    wait_through(world);
    fill(world, 5, 3);
    world_run(world, 3000);
    uint32_t sum = 0;
    for (node_id id = 1; id <= 5; id++) {
        ck_assert_uint_ge(held(world, id), 2);
        ck_assert_uint_le(held(world, id), 3);
        sum += held(world, id);
    }
    ck_assert_uint_eq(sum, 3 * SLOTS);
    for (slot_id slot = 0; slot < SLOTS; slot++)
        ck_assert_uint_eq(expect_slot(world, slot, 0), 3);
    world_free(world);
}
END_TEST

/* The disk of a node is lost. Fails with LETHE_MUTANT=any_incarnation. */
START_TEST(a_wiped_node_is_refused_and_replaced)
{
    struct world *world = member_world(4, 3, 3);
    fill(world, 1, 20);
    world_crash(world, 3, MEMDISK_KEEP_ALL);
    world_wipe(world, 3);
    test_start(world, 3);
    world_run(world, 10000);
    for (slot_id slot = 0; slot < SLOTS; slot++) {
        struct raft_status status;
        ck_assert(node_group_status(world_node(world, 3), slot, &status));
        ck_assert_uint_eq(status.applied, 0);
        ck_assert_uint_eq(status.leader, 0);
    }
    (void)change(world, 1, adding(3, 0), "\"replaces\":3");
    test_start(world, 4);
    (void)change(world, 2, adding(4, 3), NULL); /* in one step, because node 3 is lost */
    wait_through(world);
    ck_assert_uint_eq(held(world, 4), SLOTS);
    for (slot_id slot = 0; slot < SLOTS; slot++)
        ck_assert_uint_eq(expect_slot(world, slot, 3), 3);
    world_free(world);
}
END_TEST

/* A node was removed while it was down, and returns with all its data. It must neither vote nor
 * serve. Fails with LETHE_MUTANT=any_incarnation. */
/* Node 4 receives only responses, except from the node at arg. */
static bool is_notification_for_4(const struct parcel *parcel, void *arg)
{
    return parcel->to == 4 && parcel->kind != PARCEL_RESPONSE && parcel->from != *(node_id *)arg;
}

/* A new node learns the leaders up to a tick before it has stored the identity of the cluster. A page needs that for
 * its position. */
START_TEST(a_new_node_forwards_no_read_before_it_knows_its_cluster)
{
    struct world *world = member_world(4, 3, 1);
    struct msg_query query = {.kind = MSG_QUERY_CHANNEL, .channel = test_channel("c")};
    slot_id slot = channel_slot(query.channel, SLOTS);
    node_id heard = 0;
    world_drop_if(world, is_notification_for_4, &heard);
    world_run(world, 50); /* its ticks are between those of the others */
    test_start(world, 4);
    (void)change(world, 1, adding(4, 0), NULL);
    heard = world_leader(world, 0);
    enum err err = ERR_UNREADY;
    for (unsigned ms = 0; err == ERR_UNREADY && ms < CHANGE_MS; ms++) {
        struct test_call call;
        world_run(world, 1);
        bool is_blank = node_history(world_node(world, 4)) == 0;
        ck_assert_int_eq(test_call_query(world, 4, &call, slot, NODE_LINEARIZABLE, &query, 1000), OK);
        test_wait(world, &call, 1100);
        err = call.call.err;
        ck_assert(!is_blank || err == ERR_UNREADY);
        test_call_done(&call);
    }
    ck_assert_int_eq(err, OK);
    world_free(world);
}
END_TEST

START_TEST(a_removed_node_cannot_return)
{
    struct world *world = member_world(3, 3, 4);
    fill(world, 1, 20);
    world_crash(world, 3, MEMDISK_KEEP_ALL);
    world_run(world, 5000);
    (void)change(world, 1, doing(NODE_MEMBER_REMOVE, 3), NULL);
    wait_through(world);
    struct raft_status before, after;
    node_id leader = world_elect(world, 0);
    ck_assert(node_group_status(world_node(world, leader), 0, &before));
    test_start(world, 3);
    world_run(world, 10000);
    ck_assert(node_group_status(world_node(world, leader), 0, &after));
    ck_assert_uint_eq(after.term, before.term);
    ck_assert_uint_eq(after.config.voters_count, 2);
    struct node_cluster cluster;
    node_get_cluster(world_node(world, 3), &cluster);
    ck_assert_int_eq(cluster.rejection, ERR_REMOVED);
    struct test_call call;
    ck_assert_int_eq(test_call_read(world, 3, &call, 0, NODE_LOCAL, 0, 1000), ERR_REMOVED);
    world_crash(world, 3, MEMDISK_KEEP_ALL);
    world_cut(world, 0, 3, true); /* after another start it knows from its own data that it was
                                   * removed */
    test_start(world, 3);
    ck_assert_int_eq(test_call_read(world, 3, &call, 0, NODE_LOCAL, 0, 1000), ERR_REMOVED);
    world_cut(world, 0, 3, false);
    (void)change(world, 1, adding(3, 0), "cannot be reused");
    world_free(world);
}
END_TEST

static enum err rejection_of(struct world *world, node_id id)
{
    struct node_cluster cluster;
    node_get_cluster(world_node(world, id), &cluster);
    return cluster.rejection;
}

/* The cluster may have been lost since the node has stored its tombstone. Its replicas are then all that is left. */
START_TEST(a_removed_node_keeps_its_replicas_until_the_cluster_answers)
{
    struct world *world = member_world(3, 3, 4);
    fill(world, 1, 20);
    world_crash(world, 3, MEMDISK_KEEP_ALL);
    world_run(world, 5000);
    (void)change(world, 1, doing(NODE_MEMBER_REMOVE, 3), NULL);
    wait_through(world);
    test_start(world, 3);
    for (unsigned ms = 0; ms < CHANGE_MS && rejection_of(world, 3) != ERR_REMOVED; ms++)
        world_run(world, 1);
    world_run(world, 50); /* enough for the tombstone, but replicas are removed only once a second */
    world_crash(world, 3, MEMDISK_KEEP_ALL);

    world_cut(world, 0, 3, true);
    world_cut(world, 3, 0, true);
    test_start(world, 3);
    world_run(world, 10000);
    ck_assert_int_eq(rejection_of(world, 3), ERR_REMOVED);
    ck_assert_uint_gt(test_state(world, 3).channels_count, 0);

    world_cut(world, 0, 3, false);
    world_cut(world, 3, 0, false);
    world_run(world, 10000);
    struct node_slot slot;
    ck_assert(node_get_slot(world_node(world, 3), 0, &slot));
    ck_assert_int_eq(slot.state, REPLICA_REMOVED);
    world_free(world);
}
END_TEST

START_TEST(a_member_that_is_up_keeps_its_name)
{
    struct world *world = member_world(3, 3, 4);
    struct node_member_change namesake = adding(3, 3);
    namesake.id = 0;
    fill(world, 1, 1);
    world_run(world, 3000);
    (void)change(world, 1, namesake, "is a member, and is up");
    world_free(world);
}
END_TEST

/* All founders start again with empty disks. Node 4 was added later, and has data. */
static struct world *world_without_founders(bool is_cut)
{
    struct world *world = member_world(4, 3, 3);
    test_start(world, 4);
    (void)change(world, 1, adding(4, 0), NULL);
    wait_through(world);
    for (node_id id = 1; id <= 3; id++) {
        world_crash(world, id, MEMDISK_KEEP_ALL);
        world_wipe(world, id);
        world_cut(world, 4, id, is_cut);
    }
    test_start(world, 1);
    test_start(world, 2);
    world_run(world, 1000);
    test_start(world, 3);
    return world;
}

static void expect_notice(struct world *world, node_id id, const char *text)
{
    struct node_cluster cluster;
    node_get_cluster(world_node(world, id), &cluster);
    ck_assert_msg(strstr(cluster.notice, text) != NULL && !test_is_ready(&cluster), "node %u: %s", (unsigned)id,
                  cluster.notice);
}

static void expect_dispute(struct world *world, node_id id, const char *text)
{
    struct node_alarm alarm;
    struct test_call call;
    ck_assert(test_alarm(world, id, NODE_ALARM_OTHER_CLUSTER, &alarm));
    expect_notice(world, id, text);
    ck_assert_int_eq(test_call_command(world, id, &call, 0, test_append("c", "x", NULL), 5000), ERR_UNREADY);
}

START_TEST(empty_nodes_that_a_member_calls_begin_no_cluster)
{
    struct world *world = world_without_founders(false);
    world_run(world, 5000);
    world_crash(world, 4, MEMDISK_KEEP_ALL);
    world_run(world, 20000);
    for (node_id id = 1; id <= 3; id++) {
        ck_assert(cluster_identity_is_none(node_identity(world_node(world, id))));
        expect_notice(world, id, "node 4 has data");
    }
    world_free(world);
}
END_TEST

START_TEST(a_cluster_that_is_called_when_it_has_just_begun_refuses_writes)
{
    struct world *world = world_without_founders(true);
    world_run(world, 2000);
    ck_assert(!cluster_identity_is_none(node_identity(world_node(world, 1))));
    world_cut(world, 0, 0, false);
    for (node_id id = 1; id <= 3; id++)
        node_peer_inbound(world_node(world, id), 4, "4", node_identity(world_node(world, 4)),
                          (struct cluster_standing){.is_living = true});
    world_run(world, 20000);
    world_stop(world, 2);
    test_start(world, 2);
    world_run(world, 5000);
    for (node_id id = 1; id <= 3; id++)
        expect_dispute(world, id, "node 4 has data");
    world_free(world);
}
END_TEST

START_TEST(a_single_node_that_meets_its_copy_refuses_writes)
{
    struct world *world = member_world(1, 1, 1);
    node_peer_inbound(world_node(world, 1), 1, "b", node_identity(world_node(world, 1)),
                      (struct cluster_standing){.is_living = true});
    world_run(world, 5000);
    expect_dispute(world, 1, "copies of one data directory");
    world_free(world);
}
END_TEST

/* The caller claims to be an unknown member, a copy of the node, a node of another cluster, or one of a successor. */
START_TEST(a_caller_stops_a_single_node_only_while_it_calls)
{
    struct world *world = member_world(1, 1, 1);
    struct cluster_identity identity = *node_identity(world_node(world, 1));
    struct test_call call;
    struct node_alarm alarm;
    identity.id[sizeof(identity.id) - 1] ^= _i == 2;
    if (_i == 3)
        identity = cluster_identity_after_restore(&identity, &(struct cluster_identity){.id = {8}});
    for (int restarts = 0; restarts < 2; restarts++) {
        for (int i = 0; i < 10; i++) {
            node_peer_inbound(world_node(world, 1), _i == 1 ? 1 : 9, "b", &identity,
                              (struct cluster_standing){.is_living = true});
            world_run(world, 3000);
            ck_assert_int_eq(test_call_command(world, 1, &call, 0, test_append("c", "x", NULL), 5000),
                             _i == 0 ? ERR_OLD_DIRECTORY : ERR_UNREADY);
        }
        if (restarts) {
            world_stop(world, 1);
            test_start(world, 1);
        }
        world_run(world, restarts ? 4000 : 8000);
        ck_assert(!test_alarm(world, 1, NODE_ALARM_OTHER_CLUSTER, &alarm));
        ck_assert_uint_gt(test_send(world, 1, "text"), 0);
    }
    world_free(world);
}
END_TEST

START_TEST(a_successor_that_only_calls_stops_nothing)
{
    struct world *world = member_world(3, 3, 1);
    const struct cluster_identity successor =
        cluster_identity_after_restore(node_identity(world_node(world, 1)), &(struct cluster_identity){.id = {8}});
    for (node_id id = 2; id <= 3; id++)
        node_peer_inbound(world_node(world, id), 1, "1", &successor, (struct cluster_standing){.is_living = true});
    world_run(world, 5000);
    for (node_id id = 1; id <= 3; id++)
        ck_assert_uint_gt(send_to(world, id, 0, "text"), 0);
    world_free(world);
}
END_TEST

static uint8_t count_replicas_up(struct world *world)
{
    struct node_placement *placement = ask(world, first_up(world));
    ck_assert_ptr_nonnull(placement);
    uint8_t ret = placement->replicas_up;
    free(placement);
    return ret;
}

static void set_replicas(struct world *world, uint8_t count)
{
    struct node_member_change plan = doing(NODE_MEMBER_PLAN, 1);
    plan.replica_count = count;
    (void)change(world, first_up(world), plan, NULL);
    wait_through(world);
}

START_TEST(fewer_replicas_drop_those_of_a_node_that_is_down)
{
    struct world *world = member_world(5, 5, 1);
    node_id down = (node_id)_i, next = node_after(down, 5);
    set_replicas(world, 5);
    world_crash(world, down, MEMDISK_KEEP_ALL);
    world_run(world, 10000);
    ck_assert_uint_eq(count_replicas_up(world), 4);
    set_replicas(world, 3);
    ck_assert_uint_eq(count_replicas_up(world), 3);
    ck_assert_uint_eq(node_get_copies(world_node(world, next)).up, 3);
    world_crash(world, next, MEMDISK_KEEP_ALL);
    world_run(world, 10000);
    ck_assert_uint_eq(count_replicas_up(world), 2);
    for (slot_id slot = 0; slot < SLOTS; slot++)
        ck_assert_uint_gt(send_to(world, first_up(world), slot, "text"), 0);
    world_free(world);
}
END_TEST

/* Returns whether the status of a delete in the slot waits for the node because it may return. */
static bool may_return(struct world *world, slot_id slot, node_id id)
{
    struct test_call call;
    bool ret = false;
    ck_assert_int_eq(test_call_admin(world, 1, &call, slot, NODE_CALL_REPLICAS, 0, false, 9000), OK);
    test_wait(world, &call, 9000);
    ck_assert_int_eq(call.call.err, OK);
    for (const struct node_admin_item *item = call.call.admin->items;
         item < call.call.admin->items + call.call.admin->items_count; item++) {
        ret |= item->node == id && item->unheard && strcmp(item->skipped_reason, "may_return") == 0;
    }
    test_call_done(&call);
    return ret;
}

START_TEST(a_leaving_member_counts_for_deletes_until_it_is_removed)
{
    enum { OLD = 3, NEW = 4, SLOT = 0, LOOK_EVERY_MS = 50, LOOKS_MAX = 1000 };
    bool keeps_name = _i == 1;
    struct world *world = member_world(/* nodes */ 4, /* founders */ 3, /* seed */ 3);
    world_crash(world, OLD, MEMDISK_KEEP_ALL);
    world_run(world, 2 * SETTLE_MS);

    /* A new node replaces the one that is down. */
    struct node_member_change replacement = adding(NEW, /* replaces */ OLD);
    if (keeps_name) {
        world->machines[OLD].is_away = true;
        world_rename(world, NEW, OLD);
        (void)snprintf(replacement.name, sizeof(replacement.name), "%d", OLD);
    }
    (void)change(world, 1, replacement, /* error text */ NULL);
    test_start(world, NEW);

    /* For a while the old node has no replica, but could still return with its rows. */
    uint32_t times_awaited = 0;
    for (int i = 0; i < LOOKS_MAX && members_is_live(members_find(world_table(world), OLD)); i++) {
        world_run(world, LOOK_EVERY_MS);
        times_awaited += may_return(world, SLOT, OLD);
    }
    ck_assert_uint_gt(times_awaited, 0);

    wait_through(world);
    ck_assert(!may_return(world, SLOT, OLD));
    world_free(world);
}
END_TEST

/* The operator has replaced node 3 under its name, but the old data directory runs. */
START_TEST(a_leaving_node_is_not_ready_while_another_member_has_its_name)
{
    struct world *world = member_world(4, 3, 3);
    struct node_member_change namesake = adding(4, 3);
    strcpy(namesake.name, "3");
    world_crash(world, 3, MEMDISK_KEEP_ALL);
    world_run(world, 10000);
    (void)change(world, 1, namesake, NULL);
    test_start(world, 3);
    world_run(world, 10000);
    expect_notice(world, 3, "is being replaced by that of node 4");
    (void)change(world, 1, cancelling(world_table(world)->operation.revision), NULL);
    wait_through(world);
    struct node_cluster cluster;
    node_get_cluster(world_node(world, 3), &cluster);
    ck_assert(test_is_ready(&cluster) && !cluster.readiness.is_joining);
    world_free(world);
}
END_TEST

START_TEST(impossible_changes_are_refused)
{
    struct world *world = member_world(5, 3, 5);
    struct node_member_change bad = adding(4, 0);
    (void)snprintf(bad.address, sizeof(bad.address), "nowhere");
    ck_assert_int_eq(change(world, 1, bad, "host:port"), ERR_BAD_PARAMETER);
    ck_assert_int_eq(change(world, 1, adding(2, 0), "a member already"), ERR_CONFLICT);
    ck_assert_int_eq(change(world, 1, doing(NODE_MEMBER_REMOVE, 9), "no node 9"), ERR_NOT_FOUND);
    ck_assert_int_eq(change(world, 1, doing(NODE_MEMBER_UNDRAIN, 2), "not draining"), ERR_CONFLICT);
    struct node_member_change dry = adding(4, 0);
    dry.dry_run = true;
    ck_assert_int_eq(change(world, 1, dry, NULL), OK);
    struct node_placement *placement = ask(world, 1);
    ck_assert_uint_eq(placement->nodes_count, 3);
    uint64_t revision = placement->revision;
    free(placement);
    (void)change(world, 1, adding(4, 0), NULL);
    bad = adding(5, 0);
    (void)snprintf(bad.address, sizeof(bad.address), "node4:11110");
    ck_assert_int_eq(change(world, 1, bad, "has the address"), ERR_CONFLICT);
    /* Node 4 is not up, so its slots cannot move there, and no other change may begin. */
    world_run(world, 3000);
    ck_assert_int_eq(change(world, 1, doing(NODE_MEMBER_DRAIN, 2), "in progress"), ERR_CONFLICT);
    /* removing node 4 is still possible */
    (void)change(world, 1, doing(NODE_MEMBER_REMOVE, 4), NULL);
    wait_through(world);
    placement = ask(world, 1);
    ck_assert_uint_eq(placement->nodes_count, 3);
    ck_assert_uint_gt(placement->revision, revision);
    free(placement);
    world_crash(world, 3, MEMDISK_KEEP_ALL);
    world_run(world, 5000);
    ck_assert_int_eq(change(world, 1, doing(NODE_MEMBER_REMOVE, 2), "replicas up"), ERR_CONFLICT);
    world_free(world);
}
END_TEST

START_TEST(a_draining_node_leads_nothing)
{
    struct world *world = member_world(4, 4, 7);
    (void)change(world, 1, doing(NODE_MEMBER_DRAIN, 1), NULL);
    wait_through(world);
    ck_assert_uint_eq(held(world, 1), 0);
    (void)change(world, 2, doing(NODE_MEMBER_DRAIN, 2),
                 NULL); /* all nodes are needed: the drained one keeps its slots */
    wait_through(world);
    ck_assert_uint_eq(held(world, 2), SLOTS);
    for (slot_id slot = 0; slot < SLOTS; slot++) {
        ck_assert_uint_eq(expect_slot(world, slot, 1), 3);
        ck_assert_uint_ne(world_leader(world, slot), 2);
    }
    (void)change(world, 1, doing(NODE_MEMBER_UNDRAIN, 1), NULL);
    wait_through(world);
    ck_assert_uint_eq(held(world, 1), SLOTS);
    world_free(world);
}
END_TEST

static raft_index floor_of(struct world *world, slot_id slot)
{
    struct msg_slot_state state;
    ck_assert_int_eq(msg_get_slot_state(node_msg(world_node(world, 1)), slot, &state, NULL), OK);
    return state.floor;
}

START_TEST(a_member_that_is_down_keeps_delete_records_until_it_is_removed)
{
    enum { ADDED = 4, MESSAGES = 20, COLLECT_MS = 3 * NODE_COLLECT_INTERVAL_MS };
    slot_id slot = channel_slot(test_channel("c"), SLOTS);
    struct world_options options;
    world_options_init(&options, /* nodes */ 4, /* seed */ 8);
    options.founders = 3;
    options.has_handshakes = true;
    options.node.slot_count = SLOTS;
    options.node.replica_count = 5; /* so that the added node gets every slot */
    options.node.delete_log_retention_ms = NODE_SECOND_MS;
    struct world *world = test_world_of(&options, NULL);

    /* A node is added, and then goes down. */
    test_start(world, ADDED);
    ck_assert_uint_ne(world_elect(world, slot), 0);
    world_run(world, SETTLE_MS);
    (void)change(world, 1, adding(ADDED, /* replaces */ 0), /* error text */ NULL);
    wait_through(world);
    world_crash(world, ADDED, MEMDISK_KEEP_ALL);
    world_run(world, SETTLE_MS);

    /* The record of a delete that it misses stays beyond its retention. */
    for (int i = 0; i < MESSAGES; i++)
        (void)test_commit(world, 1, slot, test_append("c", "text", NULL));
    raft_index delete_index = test_commit(world, 1, slot, test_delete("c", 5, 9));
    world_run(world, COLLECT_MS);
    ck_assert_uint_lt(floor_of(world, slot), delete_index);

    (void)change(world, 1, doing(NODE_MEMBER_REMOVE, ADDED), /* error text */ NULL);
    wait_through(world);
    world_run(world, COLLECT_MS);

    ck_assert_uint_ge(floor_of(world, slot), delete_index);
    world_free(world);
}
END_TEST

/* ---- changes as jobs ----------------------------------------------------------------------------- */

static struct node_operation order_of(struct world *world)
{
    struct node_placement *placement = ask(world, first_up(world));
    ck_assert_ptr_nonnull(placement);
    struct node_operation ret = placement->operation;
    free(placement);
    return ret;
}

static struct members table_of(struct world *world, node_id id)
{
    struct members ret;
    members_copy(node_members(world_node(world, id)), &ret);
    return ret;
}

static bool has_same_replica_sets(const struct members *a, const struct members *b)
{
    bool ret = a->replica_sets_count == b->replica_sets_count;
    for (uint32_t i = 0; ret && i < a->replica_sets_count; i++)
        ret = a->replica_sets[i].count == b->replica_sets[i].count &&
              memcmp(a->replica_sets[i].ids, b->replica_sets[i].ids,
                     a->replica_sets[i].count * sizeof(a->replica_sets[i].ids[0])) == 0;
    return ret;
}

START_TEST(a_change_survives_leaders_and_can_be_cancelled)
{
    struct world *world = member_world(4, 3, 31);
    fill(world, 1, 3);
    ck_assert_uint_eq(order_of(world).state, NODE_OPERATION_NONE);
    struct members before = table_of(world, 1);
    (void)change(world, 1, adding(4, 0), NULL); /* node 4 is not up, so this change cannot end */
    world_run(world, 5000);
    struct node_operation operation = order_of(world);
    ck_assert_uint_eq(operation.state, NODE_OPERATION_RUNNING);
    ck_assert_uint_eq(operation.what, NODE_MEMBER_ADD);
    ck_assert_uint_eq(operation.node, 4);
    ck_assert_uint_gt(operation.moves, 0);
    ck_assert_uint_eq(operation.moves_settled, 0);
    node_id leader = world_elect(world, 0);
    world_crash(world, leader, MEMDISK_KEEP_ALL);
    world_run(world, 6000);
    ck_assert_uint_ne(world_elect(world, 0), 0);
    world_run(world, 3000);
    ck_assert_uint_eq(order_of(world).revision, operation.revision);
    test_start(world, leader);
    world_run(world, 5000);
    ck_assert_int_eq(change(world, 2, cancelling(operation.revision + 1), "there is no job"), ERR_NOT_FOUND);
    struct node_member_change dry = cancelling(operation.revision);
    dry.dry_run = true;
    (void)change(world, 2, dry, NULL);
    ck_assert_uint_eq(order_of(world).state, NODE_OPERATION_RUNNING);
    (void)change(world, 2, cancelling(operation.revision), NULL);
    wait_through(world);
    struct members after = table_of(world, 1);
    ck_assert(has_same_replica_sets(&before, &after));
    ck_assert_uint_eq(members_find(&after, 4)->state, MEMBERS_REMOVED);
    operation = order_of(world);
    ck_assert_uint_eq(operation.state, NODE_OPERATION_CANCELLED);
    ck_assert_uint_ne(operation.ended_ms, 0);
    ck_assert_int_eq(change(world, 2, cancelling(operation.revision), "has ended"), ERR_CONFLICT);
    members_done(&before);
    members_done(&after);
    world_free(world);
}
END_TEST

START_TEST(a_cancelled_removal_keeps_the_node)
{
    struct world *world = member_world(4, 4, 32);
    fill(world, 1, 20);
    struct members before = table_of(world, 1);
    (void)change(world, 1, doing(NODE_MEMBER_REMOVE, 4), NULL);
    world_run(world, 100);
    ck_assert_uint_eq(order_of(world).state, NODE_OPERATION_RUNNING);
    (void)change(world, 2, cancelling(order_of(world).revision), NULL);
    wait_through(world);
    struct members after = table_of(world, 1);
    ck_assert(has_same_replica_sets(&before, &after));
    ck_assert_uint_eq(members_find(&after, 4)->state, MEMBERS_ACTIVE);
    (void)change(world, 1, doing(NODE_MEMBER_REMOVE, 4), NULL);
    wait_through(world);
    world_run(world, 3000);
    ck_assert_uint_eq(order_of(world).state, NODE_OPERATION_DONE);
    (void)send_to(world, 1, 2, "still there");
    members_done(&before);
    members_done(&after);
    world_free(world);
}
END_TEST

/* ---- versions -------------------------------------------------------------------------------------- */

static uint32_t level_of(struct world *world, node_id id)
{
    struct node_cluster cluster;
    node_get_cluster(world_node(world, id), &cluster);
    return cluster.feature_level;
}

static void start_at(struct world *world, node_id id, uint32_t level)
{
    world_crash(world, id, MEMDISK_KEEP_ALL);
    world->machines[id].level = level;
    test_start(world, id);
    world_run(world, 8000);
}

static struct world *world_at_level(uint32_t level, uint64_t seed)
{
    struct world_options options;
    world_options_init(&options, 3, seed);
    options.has_handshakes = true;
    options.node.slot_count = SLOTS;
    options.node.feature_level = level;
    struct world *world = test_world_of(&options, NULL);
    for (slot_id slot = 0; slot < SLOTS; slot++)
        ck_assert_uint_ne(world_elect(world, slot), 0);
    world_run(world, 5000);
    return world;
}

START_TEST(an_upgrade_is_finalized_when_all_nodes_are_new)
{
    struct world *world = world_at_level(1, 33);
    struct node_member_change finalize = doing(NODE_MEMBER_FINALIZE, 1);
    ck_assert_uint_eq(level_of(world, 1), 1);
    ck_assert_int_eq(change(world, 1, finalize, "there is nothing to finalize"), ERR_CONFLICT);
    start_at(world, 1, 2);
    ck_assert_int_eq(change(world, 1, finalize, "upgrade every node first"), ERR_CONFLICT);
    start_at(world, 2, 2);
    world_crash(world, 3, MEMDISK_KEEP_ALL);
    world_run(world, 5000);
    ck_assert_int_eq(change(world, 2, finalize, "node 3 supports only level 1"), ERR_CONFLICT);
    world->machines[3].level = 2;
    test_start(world, 3);
    world_run(world, 8000);
    ck_assert_uint_eq(level_of(world, 1), 1); /* an older build can return until the upgrade is finalized */
    start_at(world, 3, 1);
    start_at(world, 3, 2);
    world_crash(world, 3, MEMDISK_KEEP_ALL);
    world_run(world, 3000);
    (void)change(world, 1, finalize, NULL);
    world_run(world, 3000);
    ck_assert_uint_eq(level_of(world, 2), 2);
    /* Node 3 was down. The others refuse its old build. */
    world->machines[3].level = 1;
    test_start(world, 3);
    world_run(world, 8000);
    struct node_cluster cluster;
    node_get_cluster(world_node(world, 3), &cluster);
    ck_assert_uint_eq(cluster.feature_level, 1);
    ck_assert_msg(strstr(cluster.peers[0].refusal, "feature level 1") != NULL, "%s", cluster.peers[0].refusal);
    start_at(world, 3, 2);
    ck_assert_uint_eq(level_of(world, 3), 2);
    /* A node that knows of the upgrade refuses to start with an older build. */
    world_crash(world, 3, MEMDISK_KEEP_ALL);
    world->machines[3].level = 1;
    struct why why = {0};
    ck_assert_int_eq(world_start(world, 3, &why), ERR_WRONG_FORMAT);
    ck_assert_msg(strstr(why.text, "start a newer build") != NULL, "%s", why.text);
    world_run(world, 8000); /* until other nodes lead its slots */
    (void)send_to(world, 1, 2, "continues");
    world_free(world);
}
END_TEST

START_TEST(a_node_without_a_replica_passes_a_compaction_on)
{
    struct world *world = member_world(4, 4, 37);
    fill(world, 1, 20);
    world_run(world, 3000);
    uint32_t strange = 0;
    for (slot_id slot = 0; slot < SLOTS; slot++) {
        struct node_slot view;
        struct test_call call;
        ck_assert(node_get_slot(world_node(world, 4), slot, &view));
        strange += !view.holds;
        ck_assert_int_eq(test_call_admin(world, 4, &call, slot, NODE_CALL_COMPACT, 0, false, 5000), OK);
        test_wait(world, &call, 6000);
        ck_assert_int_eq(call.call.err, OK);
        ck_assert_uint_eq(call.call.admin->items_count, 3);
        for (uint32_t i = 0; i < 3; i++) {
            const struct node_admin_item *item = &call.call.admin->items[i];
            ck_assert_uint_gt(item->first_after, 1);
            ck_assert(members_has(&node_members(world_node(world, 1))->replica_sets[slot], item->node));
        }
        test_call_done(&call);
    }
    ck_assert_uint_gt(strange, 0);
    world_free(world);
}
END_TEST

/* Node 4 never starts, and a slot that was to move to it loses another node. The replicas stay
 * where they are. */
START_TEST(a_change_that_cannot_finish_can_be_cancelled)
{
    struct world *world = member_world(4, 3, 43);
    fill(world, 1, 2);
    (void)change(world, 1, adding(4, 0), NULL);
    world_run(world, 3000);
    struct members table = table_of(world, 1);
    node_id gone = 0; /* shares a slot with node 4 */
    for (slot_id slot = 0; slot < SLOTS && gone == 0; slot++) {
        for (node_id id = 2; id <= 3; id++)
            if (members_has(&table.replica_sets[slot], 4) && members_has(&table.replica_sets[slot], id))
                gone = id;
    }
    ck_assert_uint_ne(gone, 0);
    members_done(&table);
    world_crash(world, gone, MEMDISK_KEEP_ALL);
    world_run(world, 8000);
    for (slot_id slot = 0; slot < SLOTS; slot++)
        ck_assert_uint_ne(world_elect(world, slot), 0);
    struct node_operation operation = order_of(world);
    ck_assert_uint_eq(operation.state, NODE_OPERATION_RUNNING);
    (void)change(world, 1, cancelling(operation.revision), NULL);
    wait_through(world);
    ck_assert_uint_eq(order_of(world).state, NODE_OPERATION_CANCELLED);
    world_free(world);
}
END_TEST

static uint32_t count_moving(struct world *world, enum node_work work)
{
    uint32_t ret = 0;
    for (node_id id = 1; id <= 4; id++) {
        struct node_metrics metrics;
        if (world_node(world, id) == NULL)
            continue;
        node_get_metrics(world_node(world, id), &metrics);
        ret += metrics.overdue[work].ms > 0 && strcmp(metrics.overdue[work].blocked_by, "moving") == 0;
    }
    return ret;
}

/* Node 4 was down while its slots moved away. It keeps its old replicas as long as these slots wait for node 5. */
START_TEST(a_change_that_stalls_is_overdue)
{
    struct world *world = member_world(5, 4, 43);
    fill(world, 1, 2);
    world_stop(world, 4);
    world_run(world, 10000);
    (void)change(world, 1, doing(NODE_MEMBER_DRAIN, 4), NULL);
    wait_through(world);
    test_start(world, 5);
    (void)change(world, 1, adding(5, 0), NULL);
    world_stop(world, 5);
    world->options.node.erase_deadline_ms = 60000;
    test_start(world, 4);
    world_run(world, 3 * 60000);
    ck_assert_uint_eq(count_moving(world, NODE_WORK_PURGE), 1);
    ck_assert_uint_eq(count_moving(world, NODE_WORK_JOB), 0);
    world_run(world, 59 * 60000);
    ck_assert_uint_eq(count_moving(world, NODE_WORK_JOB), 1);
    test_start(world, 5);
    wait_through(world);
    world_run(world, 30000);
    ck_assert_uint_eq(count_moving(world, NODE_WORK_PURGE) + count_moving(world, NODE_WORK_JOB), 0);
    world_free(world);
}
END_TEST

/* Node 1 is down, and some slots have moved from it to node 4. They cannot move back. */
START_TEST(a_cancel_that_stalls_is_overdue)
{
    struct world *world = member_world(4, 3, 44);
    fill(world, 2, 2);
    world_stop(world, 1);
    world_run(world, 10000);
    test_start(world, 4);
    (void)change(world, 2, adding(4, 1), NULL);
    for (int ms = 0; order_of(world).moves_settled == 0; ms += 10) {
        ck_assert_int_lt(ms, CHANGE_MS);
        world_run(world, 10);
    }
    (void)change(world, 2, cancelling(order_of(world).revision), NULL);
    world_run(world, 62 * 60000);
    ck_assert_uint_eq(order_of(world).state, NODE_OPERATION_CANCELLED);
    ck_assert_uint_eq(count_moving(world, NODE_WORK_JOB), 1);
    test_start(world, 1);
    wait_through(world);
    ck_assert_uint_eq(count_moving(world, NODE_WORK_JOB), 0);
    world_free(world);
}
END_TEST

static struct raft_status status_of(struct world *world, node_id id, slot_id slot)
{
    struct raft_status status;
    ck_assert(node_group_status(world_node(world, id), slot, &status));
    return status;
}

static enum replica_state state_of(struct world *world, node_id id, slot_id slot)
{
    struct node_slot view;
    ck_assert(node_get_slot(world_node(world, id), slot, &view));
    return view.state;
}

static void expect_removed(struct world *world, node_id id, slot_id slot)
{
    struct raft_status status = status_of(world, id, slot);
    ck_assert_int_eq(state_of(world, id, slot), REPLICA_REMOVED);
    ck_assert_uint_eq(status.last.index, status.base.index);
    ck_assert(!status.amnesia);
}

static void crash_before_the_log_is_reset(struct world *world, node_id id, slot_id slot)
{
    struct machine *machine = &world->machines[id];
    for (int ms = 0; machine->node->groups[slot].state != REPLICA_REMOVING; ms++) {
        ck_assert_int_lt(ms, CHANGE_MS);
        machine->slow_ms = 5;
        world_run(world, 1);
    }
    machine->slow_ms = 0;
    memdisk_fail_write(machine->disk, 2, MEMDISK_ABSENT);
    world_run(world, 1000);
    world_crash(world, id, 0);
    test_start(world, id);
    world_settle(world, NULL);
    ck_assert_int_eq(state_of(world, id, slot), REPLICA_REMOVED);
    ck_assert_uint_gt(status_of(world, id, slot).last.index, status_of(world, id, slot).base.index);
}

/* Loop 1: the slot returns before that. */
START_TEST(a_removal_that_a_crash_interrupts_is_repeated)
{
    struct world *world = member_world(4, 3, 1);
    fill(world, 1, 5);
    test_start(world, 4);
    (void)change(world, 1, adding(4, 0), NULL);
    wait_through(world);
    world_run(world, 30000);
    slot_id slot = 0;
    while (state_of(world, 3, slot) != REPLICA_NORMAL)
        slot++;
    (void)change(world, 1, doing(NODE_MEMBER_DRAIN, 3), NULL);
    crash_before_the_log_is_reset(world, 3, slot);
    if (_i == 0) {
        world_run(world, 30000);
        expect_removed(world, 3, slot);
    }
    (void)change(world, 1, doing(NODE_MEMBER_UNDRAIN, 3), NULL);
    wait_through(world);
    (void)change(world, 1, doing(NODE_MEMBER_REMOVE, 4), NULL);
    wait_through(world);
    ck_assert_uint_eq(held(world, 3), SLOTS);
    for (slot = 0; slot < SLOTS; slot++)
        ck_assert_uint_eq(expect_slot(world, slot, 4), 3);
    world_free(world);
}
END_TEST

static bool is_append_of(const struct parcel *parcel, void *arg)
{
    return parcel->kind == RAFT_APPEND && parcel->slot == *(slot_id *)arg;
}

/* The last entries of a leader reach no other node. One of them is a configuration, whose index is higher than that of
 * the configuration without this node. */
START_TEST(a_configuration_that_was_never_committed_does_not_keep_a_replica)
{
    enum { LOST = 20 };
    struct world *world = member_world(4, 3, 1);
    slot_id slot = 1;
    while (world_leader(world, slot) == world_leader(world, 0))
        slot++;
    node_id old = world_leader(world, slot), other = world_leader(world, 0);
    struct test_call calls[LOST];
    world_drop_if(world, is_append_of, &slot);
    for (int i = 0; i < LOST; i++) {
        struct blob *command = command_encode(&(struct command){.kind = COMMAND_RAISE_FLOOR, .raise_floor.floor = 1});
        ck_assert_int_eq(test_call_command(world, old, &calls[i], slot, command, 1000), OK);
    }
    test_start(world, 4);
    (void)change(world, other, adding(4, 0), NULL);
    world_run(world, 3000);
    ck_assert_uint_gt(status_of(world, old, slot).config_pos.index, LOST);
    world_crash(world, old, MEMDISK_KEEP_ALL);
    for (int i = 0; i < LOST; i++)
        test_call_done(&calls[i]);
    world_drop_if(world, NULL, NULL);
    wait_through(world);
    (void)change(world, other, doing(NODE_MEMBER_DRAIN, old), NULL);
    wait_through(world);
    test_start(world, old);
    world_run(world, CHANGE_MS);
    expect_removed(world, old, slot);
    world_free(world);
}
END_TEST

static const struct node_operation *earlier_of(struct node_placement *placement, uint64_t revision)
{
    for (uint32_t i = 0; i < placement->earlier_count; i++)
        if (placement->earlier[i].revision == revision)
            return &placement->earlier[i];
    return NULL;
}

/* Two nodes are added at once. Both changes are listed, the first one cannot be cancelled
 * because the second depends on it, and both end. */
START_TEST(two_changes_in_a_row_both_finish)
{
    struct world *world = member_world(5, 3, 47);
    fill(world, 1, 2);
    (void)change(world, 1, adding(4, 0), NULL);
    world_run(world, 1000);
    uint64_t first = order_of(world).revision;
    (void)change(world, 1, adding(5, 0), NULL);
    world_run(world, 1000);
    uint64_t second = order_of(world).revision;
    ck_assert_uint_ne(first, second);
    struct node_placement *placement = ask(world, 2);
    ck_assert_ptr_nonnull(earlier_of(placement, first));
    ck_assert_uint_eq(earlier_of(placement, first)->state, NODE_OPERATION_RUNNING);
    ck_assert_uint_eq(earlier_of(placement, first)->node, 4);
    free(placement);
    ck_assert_int_eq(change(world, 1, cancelling(first), "has started after"), ERR_CONFLICT);
    test_start(world, 4);
    test_start(world, 5);
    wait_through(world);
    placement = ask(world, 2);
    ck_assert_uint_eq(placement->operation.state, NODE_OPERATION_DONE);
    ck_assert_uint_eq(earlier_of(placement, first)->state, NODE_OPERATION_DONE);
    ck_assert_uint_ne(earlier_of(placement, first)->ended_ms, 0);
    free(placement);
    ck_assert_int_eq(change(world, 1, cancelling(first), "has ended"), ERR_CONFLICT);
    world_free(world);
}
END_TEST

START_TEST(adding_a_node_finishes_when_it_has_its_slots)
{
    struct world *world = member_world(4, 3, 53);
    give_every_node_all_slots(world);
    fill(world, 1, 200);
    (void)change(world, 1, adding(4, 0), NULL);
    world_run(world, 10000);
    struct node_operation operation = order_of(world);
    ck_assert_uint_eq(operation.state, NODE_OPERATION_RUNNING); /* it is down */
    ck_assert_uint_eq(operation.moves, SLOTS);
    test_start(world, 4);
    /* Its row cannot be written: the slot's membership has the node, but it has no data. */
    world_run(world, 200);
    world->machines[4].is_disk_stalled = true;
    world_run(world, 8000);
    ck_assert_uint_eq(order_of(world).state, NODE_OPERATION_RUNNING);
    world->machines[4].is_disk_stalled = false;
    for (int i = 0; i < 600 && order_of(world).state == NODE_OPERATION_RUNNING; i++)
        world_run(world, 100);
    ck_assert_uint_eq(order_of(world).state, NODE_OPERATION_DONE);
    for (slot_id slot = 0; slot < SLOTS; slot++) {
        struct msg_slot_state there, here;
        struct why why = {0};
        ck_assert_int_eq(msg_get_slot_state(node_msg(world_node(world, 4)), slot, &there, &why), OK);
        ck_assert_int_eq(msg_get_slot_state(node_msg(world_node(world, 1)), slot, &here, &why), OK);
        ck_assert_uint_ge(there.applied_index + 64, here.applied_index);
        ck_assert_uint_gt(there.applied_index, 40);
    }
    world_free(world);
}
END_TEST

/* Sends about 600 commands per second to slot 0, for one second. */
static void send_many(struct world *world)
{
    enum { TOGETHER = 16, PAUSE_MS = 25 };
    for (int ms = 0; ms < 1000; ms += PAUSE_MS) {
        struct test_call calls[TOGETHER];
        for (int i = 0; i < TOGETHER; i++)
            ck_assert_int_eq(test_call_command(world, 1, &calls[i], 0, test_append("busy", "text", NULL), 5000), OK);
        for (int i = 0; i < TOGETHER; i++) {
            test_wait(world, &calls[i], 6000);
            ck_assert_int_eq(calls[i].call.err, OK);
            test_call_done(&calls[i]);
        }
        world_run(world, PAUSE_MS);
    }
}

/* What the leader knows of the applied index of a replica is always a little old. */
START_TEST(a_busy_slot_gets_a_new_voter)
{
    struct world *world = member_world(4, 3, 61);
    give_every_node_all_slots(world);
    fill(world, 1, 20);
    (void)change(world, 1, adding(4, 0), NULL);
    test_start(world, 4);
    int seconds = 0;
    for (; seconds < 60 && order_of(world).state == NODE_OPERATION_RUNNING; seconds++)
        send_many(world);
    ck_assert_msg(seconds < 12, "%d s", seconds);
    world_free(world);
}
END_TEST

START_TEST(a_new_node_that_is_down_does_not_delay_another)
{
    enum { MANY = 32 };
    struct world_options options;
    world_options_init(&options, 5, 62);
    options.founders = 3;
    options.has_handshakes = true;
    options.node.slot_count = MANY;
    options.node.replica_count = 3;
    struct world *world = test_world_of(&options, NULL);
    for (slot_id slot = 0; slot < MANY; slot++)
        ck_assert_uint_ne(world_elect(world, slot), 0);
    world_run(world, 5000);
    (void)change(world, 1, adding(4, 0), NULL);
    world_run(world, 3000);
    (void)change(world, 1, adding(5, 0), NULL);
    test_start(world, 5);
    world_run(world, 30000);
    struct members table = table_of(world, 1);
    uint32_t due = 0, there = 0;
    for (slot_id slot = 0; slot < MANY; slot++) {
        struct node_slot view;
        bool is_due = members_has(&table.replica_sets[slot], 5) && !members_has(&table.replica_sets[slot], 4);
        ck_assert(node_get_slot(world_node(world, 5), slot, &view));
        due += is_due;
        there += is_due && view.holds;
    }
    ck_assert_uint_gt(due, 0);
    ck_assert_uint_eq(there, due);
    members_done(&table);
    world_free(world);
}
END_TEST

START_TEST(the_stored_table_tells_whether_a_node_has_peers)
{
    struct world *world = member_world(2, 2, 62);
    world_run(world, 5000);
    ck_assert(node_has_peers(world->machines[1].store, false));
    world_free(world);
    world = member_world(2, 1, 63);
    world_run(world, 5000);
    ck_assert(!node_has_peers(world->machines[1].store, true));
    world_free(world);
}
END_TEST

/* Nodes 2 and 3 meet first, and their clocks differ. */
/* Each slot has replicas on three of five nodes. With one of them down, the other two must
 * continue to serve, regardless of the majority of all nodes. */
START_TEST(safe_to_stop_considers_each_slot)
{
    struct world *world = member_world(5, 5, 61);
    world_run(world, 5000);
    for (node_id id = 1; id <= 5; id++)
        ck_assert(test_is_safe_to_stop(world, id));
    struct members table = table_of(world, 1);
    node_id gone = table.replica_sets[1].ids[0];
    world_crash(world, gone, MEMDISK_KEEP_ALL);
    world_run(world, 8000);
    uint32_t unsafe = 0;
    for (node_id id = 1; id <= 5; id++) {
        bool shares = false;
        for (slot_id slot = 0; slot < SLOTS; slot++)
            shares |= members_has(&table.replica_sets[slot], gone) && members_has(&table.replica_sets[slot], id);
        if (id == gone)
            continue;
        ck_assert_msg(test_is_safe_to_stop(world, id) == !shares, "node %u, which %s a slot with node %u", (unsigned)id,
                      shares ? "shares" : "does not share", (unsigned)gone);
        unsafe += shares;
    }
    ck_assert_uint_ge(unsafe, 2);
    members_done(&table);
    world_free(world);
}
END_TEST

/* The cluster has begun with all data directories: a node that is down since then does not delay the first change. */
START_TEST(the_first_change_needs_no_node_that_is_down)
{
    struct world_options options;
    world_options_init(&options, 3, 38);
    options.has_handshakes = true;
    options.node.slot_count = SLOTS;
    struct world *world = world_new(&options);
    for (node_id id = 1; id <= 3; id++)
        test_start(world, id);
    world_run(world, 500);
    world_crash(world, 3, MEMDISK_KEEP_ALL);
    ck_assert_uint_ne(world_elect(world, 0), 0);
    world_run(world, 3000);
    (void)change(world, 1, doing(NODE_MEMBER_PLAN, 1), NULL);
    struct members table = table_of(world, 1);
    ck_assert_uint_ne(members_find(&table, 3)->incarnation, 0);
    members_done(&table);
    world_free(world);
}
END_TEST

START_TEST(a_node_is_asked_who_it_is_before_it_is_added)
{
    struct world_options options;
    world_options_init(&options, 5, 36);
    options.founders = 3;
    options.has_handshakes = options.has_probes = true;
    options.node.slot_count = SLOTS;
    options.node.replica_count = 3;
    options.node.feature_level = 2;
    struct world *world = test_world_of(&options, NULL);
    for (slot_id slot = 0; slot < SLOTS; slot++)
        ck_assert_uint_ne(world_elect(world, slot), 0);
    world_run(world, 5000);
    ck_assert_int_eq(change(world, 1, adding(4, 0),
                            "no node answers at 'node4:11110' (Connection "
                            "refused): start node 4 first"),
                     ERR_CONFLICT);
    test_start(world, 4);
    world->machines[4].cluster_id = "other";
    ck_assert_int_eq(change(world, 2, adding(4, 0), "belongs to cluster 'other', not to 'simulated'"), ERR_CONFLICT);
    world->machines[4].cluster_id = "simulated";
    struct node_member_change wrong = adding(5, 0);
    (void)snprintf(wrong.address, sizeof(wrong.address), "node4:1");
    ck_assert_int_eq(change(world, 3, wrong, "node 4 is at 'node4:1', not node 5"), ERR_CONFLICT);
    world_crash(world, 4, MEMDISK_KEEP_ALL);
    world->machines[4].level = 1;
    test_start(world, 4);
    ck_assert_int_eq(change(world, 1, adding(4, 0), "feature level 1"), ERR_CONFLICT);
    world_crash(world, 4, MEMDISK_KEEP_ALL);
    world->machines[4].level = 2;
    test_start(world, 4);
    wrong = adding(4, 0);
    /* an address of a node with data */
    (void)snprintf(wrong.address, sizeof(wrong.address), "node2:2");
    ck_assert_int_eq(change(world, 1, wrong, "node 2 is at"), ERR_CONFLICT);
    struct members before = table_of(world, 1);
    ck_assert_uint_eq(before.rows_count, 3);
    members_done(&before);
    struct node_member_change dry = adding(4, 0);
    dry.dry_run = true;
    (void)change(world, 2, dry, NULL);
    (void)change(world, 2, adding(4, 0), NULL);
    wait_through(world);
    world_free(world);
}
END_TEST

static bool is_clock_of_first(const struct parcel *parcel, void *arg)
{
    (void)arg;
    return parcel->kind == PARCEL_CLOCK && parcel->from == 1;
}

/* All clocks are a month ahead. The new nodes meet each other first, and get the member table before the expiry
 * time. */
START_TEST(new_nodes_learn_the_expiry_time)
{
    struct world *world = member_world(3, 1, 1);
    world_run(world, 2000);
    for (node_id id = 1; id <= 3; id++)
        world->machines[id].wall_shift_ms = 30 * INT64_C(86400000);
    world_run(world, 15000);
    world_cut(world, 1, 0, true);
    world_cut(world, 0, 1, true);
    for (node_id id = 2; id <= 3; id++) {
        (void)change(world, 1, adding(id, 0), NULL);
        test_start(world, id);
    }
    world_run(world, 15000);
    world_cut(world, 1, 0, false);
    world_cut(world, 0, 1, false);
    world_drop_if(world, is_clock_of_first, NULL);
    world_run(world, 5000);
    world_drop_if(world, NULL, NULL);
    world_run(world, 30000);
    for (node_id id = 1; id <= 3; id++)
        ck_assert_uint_lt(node_ago_ms(world_node(world, id), 0), world_true_ms(world) + 3600000);
    ck_assert_int_eq(node_clear_alarm(world_node(world, 3), NODE_ALARM_CLOCK_JUMPED, NULL), OK);
    world_run(world, 5000);
    for (node_id id = 1; id <= 3; id++)
        ck_assert(!node_hiding(world_node(world, id)).deletes_lag);
    world_free(world);
}
END_TEST

START_TEST(the_time_needs_no_node_that_never_connected)
{
    struct world *world = member_world(2, 1, 1);
    (void)change(world, 1, adding(2, 0), NULL);
    world_run(world, 30000);
    ck_assert_uint_ne(node_ago_ms(world_node(world, 1), 0), 0);
    world_free(world);
}
END_TEST

static bool is_append(const struct parcel *parcel, void *arg)
{
    (void)arg;
    return parcel->kind == RAFT_APPEND;
}

/* The node that was added dies before it has a vote, so the first one finds no majority of clocks after its restart. */
START_TEST(a_member_can_be_removed_without_a_time)
{
    struct world *world = member_world(2, 1, 1);
    (void)change(world, 1, adding(2, 0), NULL);
    world_drop_if(world, is_append, NULL);
    test_start(world, 2);
    world_run(world, 3000);
    world_stop(world, 2);
    world_stop(world, 1);
    test_start(world, 1);
    world_run(world, 15000);
    ck_assert_uint_eq(node_ago_ms(world_node(world, 1), 0), 0);
    (void)change(world, 1, doing(NODE_MEMBER_REMOVE, 2), NULL);
    wait_through(world);
    ck_assert_uint_ne(node_ago_ms(world_node(world, 1), 0), 0);
    world_free(world);
}
END_TEST

START_TEST(a_newer_table_is_relayed_after_a_pending_announcement)
{
    struct world *world = member_world(3, 3, 1);
    give_every_node_all_slots(world);
    node_id leader = world_elect(world, 0), follower = leader % 3 + 1;
    struct membership *membership = world_node(world, follower)->membership;
    ck_assert_uint_eq(membership->reports_count, 2);
    struct report *report = &membership->reports[0];
    ck_assert(!report->is_pending);

    /* Pretend that the answer to the last announcement arrives only after the table has changed again. */
    report->is_pending = true;
    (void)change(world, leader, doing(NODE_MEMBER_DRAIN, follower), NULL);
    wait_through(world);
    ck_assert_uint_lt(report->revision, membership->table.revision);
    report->is_pending = false;

    world_run(world, 2000);
    ck_assert_uint_eq(report->revision, membership->table.revision);
    world_free(world);
}
END_TEST

static bool is_append_to_node_3(const struct parcel *parcel, void *arg)
{
    (void)arg;
    return parcel->to == 3 && parcel->kind == RAFT_APPEND;
}

/* As after a restore: each slot has one replica, and is to get two more. */
START_TEST(slots_that_wait_for_a_node_do_not_delay_others)
{
    enum { MANY_SLOTS = 24 };
    struct world_options options;
    world_options_init(&options, 3, /* seed */ 1);
    options.has_handshakes = true;
    options.node.slot_count = MANY_SLOTS;
    options.node.replica_count = 1;
    struct world *world = test_world_of(&options, NULL);
    world_run(world, SETTLE_MS);

    /* Node 3 is up, but gets no entries. */
    struct test_call call;
    world_drop_if(world, is_append_to_node_3, NULL);
    struct node_member_change change = {.what = NODE_MEMBER_PLAN, .id = 1, .replica_count = 3};
    ck_assert_int_eq(test_call_member(world, 1, &call, &change, TEST_CALL_MS), OK);
    test_wait_ok(world, &call, TEST_CALL_MS);
    test_call_done(&call);
    world_run(world, SETTLE_MS);
    struct node_slot view;
    ck_assert(node_get_slot_without_counts(world_node(world, 3), /* slot */ 0, &view));
    ck_assert_uint_eq(view.voters_count, 1);

    /* It fails. The other two still copy all their slots to each other. */
    world_crash(world, 3, MEMDISK_KEEP_ALL);
    world_run(world, CHANGE_MS);
    for (slot_id slot = 0; slot < MANY_SLOTS; slot++) {
        node_id leader = world_leader(world, slot);
        if (leader != 0)
            ck_assert_uint_gt(node_applied_index(world_node(world, third_node(leader, 3)), slot), 0);
    }
    world_free(world);
}
END_TEST

/* For example, node 1 reaches node 2 only through a proxy. */
START_TEST(the_options_of_a_node_say_where_it_reaches_a_member)
{
    struct world *world = member_world(3, 3, 1);
    world_stop(world, 1);
    (void)snprintf(world->members[1].address, sizeof(world->members[1].address), "proxy:7");
    test_start(world, 1);

    struct node *node = world_node(world, 1);
    const struct members_row *row = members_find(node_members(node), 2);
    ck_assert_str_ne(row->address, "proxy:7");
    ck_assert_str_eq(node_address_of(node, row), "proxy:7");
    world_free(world);
}
END_TEST

/* Node 2 starts on a copy of the volume of the single node 1. */
START_TEST(a_single_node_is_renamed_only_if_its_old_name_is_not_configured)
{
    struct world *world = member_world(2, 1, 1);
    struct machine *copy = &world->machines[2];
    struct why why = {0};
    world_stop(world, 1);
    memdisk_free(copy->disk);
    copy->disk = memdisk_clone(world->machines[1].disk);

    ck_assert_int_eq(world_start(world, 2, &why), ERR_WRONG_IDENTITY);
    ck_assert_msg(strstr(why.text, "belongs to node '1', but this is node '2'") != NULL, "%s", why.text);

    copy->is_alone = true;
    test_start(world, 2);
    ck_assert_str_eq(members_find(node_members(copy->node), 1)->name, "2");
    world_free(world);
}
END_TEST

/* Expects what the node says about an empty node 3, if that name was replaced `count` times, age_ms ago. The world has
 * too few machines to replace it so often, so the replacements are put into the table. */
static void expect_after_replacements(struct node *node, uint32_t count, uint64_t age_ms, const char *text)
{
    struct members *table = &node->membership->table;
    struct why why = {0};
    ck_assert_uint_eq(table->earlier_count, 0);
    while (table->earlier_count < count) {
        table->earlier[table->earlier_count++] = (struct members_operation){
            .state = MEMBERS_OPERATION_DONE, .node = 3, .replaced = 3, .started_ms = node_time_ms(node) - age_ms};
    }

    node_explain_blank(node, 3, /* is_restored */ false, &why);
    ck_assert_msg(strstr(why.text, text) != NULL, "%s", why.text);
    table->earlier_count = 0;
}

START_TEST(a_name_is_replaced_at_most_five_times_an_hour)
{
    enum { MINUTE_MS = 60000 };
    struct world *world = member_world(3, 3, 1);
    world_crash(world, 3, MEMDISK_KEEP_ALL);
    world_run(world, 2 * SETTLE_MS);
    struct node *leader = world_node(world, world_elect(world, 0));
    leader->options.auto_replace = true;

    expect_after_replacements(leader, 4, 59 * MINUTE_MS, "is about to be replaced");
    expect_after_replacements(leader, 5, 59 * MINUTE_MS, "that happened too often");
    expect_after_replacements(leader, 5, 61 * MINUTE_MS, "is about to be replaced");
    world_free(world);
}
END_TEST

/* Without the file, nothing shows whether the end of the log is lost, and a delete with it. */
START_TEST(the_only_voter_does_not_lead_without_its_promise_file)
{
    struct world *world = member_world(2, 1, 1);
    (void)send_to(world, 1, 0, "text");
    world_stop(world, 1);
    memdisk_wipe_promise(world->machines[1].disk);

    for (int starts = 0; starts < 2; starts++) { /* the second start finds a new file */
        test_start(world, 1);
        ck_assert_uint_eq(world_elect(world, 0), 0);
        world_crash(world, 1, MEMDISK_KEEP_ALL);
    }
    world_free(world);
}
END_TEST

Suite *suite_member(void)
{
    Suite *suite = suite_create("member");
    TCase *tcase = tcase_create("member");
    tcase_set_timeout(tcase, 120);
    tcase_add_test(tcase, a_new_node_gets_its_share_of_slots);
    tcase_add_loop_test(tcase, moves_continue_after_crashes, 0, 5);
    tcase_add_test(tcase, a_wiped_node_is_refused_and_replaced);
    tcase_add_test(tcase, a_new_node_forwards_no_read_before_it_knows_its_cluster);
    tcase_add_test(tcase, a_removed_node_cannot_return);
    tcase_add_test(tcase, a_removed_node_keeps_its_replicas_until_the_cluster_answers);
    tcase_add_test(tcase, a_member_that_is_up_keeps_its_name);
    tcase_add_test(tcase, empty_nodes_that_a_member_calls_begin_no_cluster);
    tcase_add_test(tcase, a_cluster_that_is_called_when_it_has_just_begun_refuses_writes);
    tcase_add_test(tcase, a_single_node_that_meets_its_copy_refuses_writes);
    tcase_add_loop_test(tcase, a_caller_stops_a_single_node_only_while_it_calls, 0, 4);
    tcase_add_loop_test(tcase, a_leaving_member_counts_for_deletes_until_it_is_removed, 0, 2);
    tcase_add_test(tcase, a_leaving_node_is_not_ready_while_another_member_has_its_name);
    tcase_add_test(tcase, a_successor_that_only_calls_stops_nothing);
    tcase_add_loop_test(tcase, fewer_replicas_drop_those_of_a_node_that_is_down, 1, 6);
    tcase_add_test(tcase, impossible_changes_are_refused);
    tcase_add_test(tcase, a_draining_node_leads_nothing);
    tcase_add_test(tcase, a_member_that_is_down_keeps_delete_records_until_it_is_removed);
    tcase_add_test(tcase, a_change_survives_leaders_and_can_be_cancelled);
    tcase_add_test(tcase, a_cancelled_removal_keeps_the_node);
    tcase_add_test(tcase, an_upgrade_is_finalized_when_all_nodes_are_new);
    tcase_add_test(tcase, a_node_without_a_replica_passes_a_compaction_on);
    tcase_add_test(tcase, a_change_that_cannot_finish_can_be_cancelled);
    tcase_add_test(tcase, a_change_that_stalls_is_overdue);
    tcase_add_test(tcase, a_cancel_that_stalls_is_overdue);
    tcase_add_loop_test(tcase, a_removal_that_a_crash_interrupts_is_repeated, 0, 2);
    tcase_add_test(tcase, a_configuration_that_was_never_committed_does_not_keep_a_replica);
    tcase_add_test(tcase, two_changes_in_a_row_both_finish);
    tcase_add_test(tcase, adding_a_node_finishes_when_it_has_its_slots);
    tcase_add_test(tcase, a_busy_slot_gets_a_new_voter);
    tcase_add_test(tcase, slots_that_wait_for_a_node_do_not_delay_others);
    tcase_add_test(tcase, a_new_node_that_is_down_does_not_delay_another);
    tcase_add_test(tcase, the_stored_table_tells_whether_a_node_has_peers);
    tcase_add_test(tcase, new_nodes_learn_the_expiry_time);
    tcase_add_test(tcase, the_time_needs_no_node_that_never_connected);
    tcase_add_test(tcase, a_member_can_be_removed_without_a_time);
    tcase_add_test(tcase, safe_to_stop_considers_each_slot);
    tcase_add_test(tcase, the_first_change_needs_no_node_that_is_down);
    tcase_add_test(tcase, a_node_is_asked_who_it_is_before_it_is_added);
    tcase_add_test(tcase, a_newer_table_is_relayed_after_a_pending_announcement);
    tcase_add_test(tcase, the_options_of_a_node_say_where_it_reaches_a_member);
    tcase_add_test(tcase, a_single_node_is_renamed_only_if_its_old_name_is_not_configured);
    tcase_add_test(tcase, a_name_is_replaced_at_most_five_times_an_hour);
    tcase_add_test(tcase, the_only_voter_does_not_lead_without_its_promise_file);
    suite_add_tcase(suite, tcase);
    return suite;
}
