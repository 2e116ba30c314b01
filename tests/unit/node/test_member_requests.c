/* SPDX-License-Identifier: Apache-2.0 */
/* What a request for a change of the members waits for. test_member.c tests the changes themselves. */
#include <stdio.h>
#include <stdlib.h>

#include "helpers.h"
#include "node/state/node_state.h"

Suite *suite_member_requests(void);

/* Nodes 1 to 3 are the cluster. Nodes 4 and 5 can be added. */
static struct world *three_of_five(void)
{
    struct world_options options;
    world_options_init(&options, 5, 48);
    options.founders = 3;
    options.has_handshakes = true;
    options.node.replica_count = 3;
    struct world *world = test_world_of(&options, NULL);
    world_run(world, 5000); /* the first member table is written */
    return world;
}

static struct node_member_change adding(node_id id)
{
    struct node_member_change ret = {.what = NODE_MEMBER_ADD, .id = id};
    (void)snprintf(ret.name, sizeof(ret.name), "%u", (unsigned)id);
    (void)snprintf(ret.address, sizeof(ret.address), "node%u:11110", (unsigned)id);
    return ret;
}

/* _i: the node that is asked, so one round asks the leader of slot 0 and two ask a follower */
START_TEST(a_change_waits_while_another_is_being_written)
{
    struct world *world = three_of_five();
    struct machine *leader = &world->machines[world_leader(world, 0)];
    const struct node_member_change first = adding(4), second = adding(5);
    struct test_call first_call, second_call;
    leader->is_disk_stalled = true;
    ck_assert_int_eq(test_call_member(world, leader->id, &first_call, &first, 5000), OK);
    world_run(world, 10);
    ck_assert_int_eq(test_call_member(world, (node_id)_i, &second_call, &second, 5000), OK);
    world_run(world, 200);
    ck_assert(!first_call.is_done);
    ck_assert_msg(!second_call.is_done, "%s", second_call.call.why.text);

    leader->is_disk_stalled = false;
    test_wait(world, &second_call, 1000);
    ck_assert_int_eq(first_call.call.err, OK);
    ck_assert_int_eq(second_call.call.err, OK);
    struct node_placement *placement = node_placement_decode(blob_bytes(second_call.call.answer));
    ck_assert_uint_eq(placement->nodes_count, 5);
    free(placement);
    test_call_done(&first_call);
    test_call_done(&second_call);
    world_free(world);
}
END_TEST

/* In a busy slot, some committed entry is nearly always still to be applied. */
START_TEST(a_change_does_not_wait_for_messages)
{
    struct world *world = three_of_five();
    struct machine *leader = &world->machines[world_leader(world, 0)];
    struct test_call send, plan;
    leader->is_disk_stalled = true;
    ck_assert_int_eq(test_call_command(world, leader->id, &send, 0, test_append("busy", "text", NULL), 5000), OK);
    world_run(world, 50);
    struct raft_status status;
    ck_assert(node_group_status(leader->node, 0, &status));
    ck_assert_uint_gt(status.commit, leader->node->groups[0].applied);

    struct node_member_change dry_run = adding(4);
    dry_run.dry_run = true;
    ck_assert_int_eq(test_call_member(world, leader->id, &plan, &dry_run, 5000), OK);
    world_run(world, 10);
    ck_assert(plan.is_done);
    ck_assert_int_eq(plan.call.err, OK);
    test_call_done(&plan);

    leader->is_disk_stalled = false;
    test_wait(world, &send, 1000);
    test_call_done(&send);
    world_free(world);
}
END_TEST

Suite *suite_member_requests(void)
{
    Suite *suite = suite_create("member_requests");
    TCase *tcase = tcase_create("member_requests");
    tcase_set_timeout(tcase, 60);
    tcase_add_loop_test(tcase, a_change_waits_while_another_is_being_written, 1, 4);
    tcase_add_test(tcase, a_change_does_not_wait_for_messages);
    suite_add_tcase(suite, tcase);
    return suite;
}
