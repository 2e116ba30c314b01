/* SPDX-License-Identifier: Apache-2.0 */
/* The purge of an erasure beside the deletes of other channels, with more channels and deletes than a scenario of the
 * simulator can have. */
#include <stdio.h>

#include "helpers.h"
#include "msg/jobs.h"
#include "node/erasure/purge_state.h"
#include "node/state/node_state.h"
#include "store/internal.h"
#include "store/rows.h"

Suite *suite_erasure(void);

enum { PURGE_MS = 10000 };

/* Returns the log index of the command. */
static raft_index run_command(struct world *world, struct blob *command)
{
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, 1, &call, 0, command, 5000), OK);
    test_wait(world, &call, 5000);
    ck_assert_msg(call.call.err == OK, "%s", call.call.why.text);
    raft_index ret = call.call.result->log_index;
    test_call_done(&call);
    return ret;
}

static void send_as(struct world *world, const char *user, const char *channel)
{
    struct message_body message = {
        .from_uid = bytes_of_string(user), .payload = bytes_of_string("text"), .payload_encoding = PAYLOAD_UTF8};
    struct command_part part = {.channel = test_channel(channel), .messages = &message, .messages_count = 1};
    run_command(world, command_encode(&(struct command){COMMAND_APPEND, .append = {.parts = &part, .parts_count = 1}}));
}

static raft_index erase_message(struct world *world, const char *channel, uint64_t seq)
{
    const struct command command = {
        .kind = COMMAND_DELETE,
        .flags = COMMAND_ERASE,
        .delete_ = {.channel = test_channel(channel), .ranges = &(struct range){seq, seq}, .ranges_count = 1}};
    return run_command(world, command_encode(&command));
}

static void count_leftover(struct bytes key, uint64_t version, void *count)
{
    (void)key, (void)version;
    ++*(uint32_t *)count;
}

/* Returns how many deleted messages the tables have. */
static uint32_t count_leftovers(struct world *world)
{
    uint32_t count = 0;
    memdisk_visit_leftovers(world->machines[1].disk, count_leftover, &count);
    return count;
}

/* Returns a node that has one pending delete of another user, and its log index. */
static struct world *world_with_other_delete(raft_index *ret_index)
{
    struct world *world = test_world(1, NULL);
    send_as(world, "bob", "other");
    *ret_index = run_command(world, test_delete("other", 1, 1));
    return world;
}

static struct msg_proof proof_of(struct world *world, raft_index index)
{
    const struct msg_query query = {.kind = MSG_QUERY_DELETE, .number = index};
    struct msg_answer answer;
    struct arena arena;
    arena_init(&arena);
    ck_assert_int_eq(node_ask(world_node(world, 1), &query, &arena, &answer, NULL), OK);
    arena_done(&arena);
    return answer.proof;
}

START_TEST(only_an_erasure_is_proven_by_the_purge_of_erasures)
{
    raft_index other;
    struct world *world = world_with_other_delete(&other);
    send_as(world, "ann", "own");
    raft_index erasure = erase_message(world, "own", 1);
    world_run(world, PURGE_MS);

    struct msg_proof proof = proof_of(world, erasure);
    ck_assert(proof.is_purged);
    ck_assert(!proof_of(world, other).is_purged);
    ck_assert_uint_eq(count_leftovers(world), 1);

    /* The routine purge proves the other delete, and leaves the time of the erasure as it is. */
    world_node(world, 1)->options.erase_deadline_ms = 1000;
    world_run(world, PURGE_MS);
    ck_assert(proof_of(world, other).is_purged);
    ck_assert_uint_gt(proof_of(world, other).purged_ms, proof.purged_ms);
    ck_assert_uint_eq(proof_of(world, erasure).purged_ms, proof.purged_ms);
    world_free(world);
}
END_TEST

static bool purge_takes_deleted_ranges(struct node *node, raft_index target)
{
    struct store_purge purge = {0};
    struct purge_part part = {.target = target, .scope = PURGE_ALL};
    purge_add_keys(node->store, node->msg, &part, /* max */ 100, &purge);

    bool ret = false;
    for (uint32_t i = 0; i < purge.ranges_count; i++)
        ret |= purge.ranges[i].start.data[0] == STORE_DELETED;
    store_purge_done(&purge);
    return ret;
}

START_TEST(too_many_range_tombstones_start_the_routine_purge)
{
    raft_index other;
    struct world *world = world_with_other_delete(&other);
    world_run(world, PURGE_MS);
    ck_assert_uint_eq(count_leftovers(world), 1);
    ck_assert(!purge_takes_deleted_ranges(world_node(world, 1), other));

    struct store *store = world_node(world, 1)->store;
    atomic_store(&store->engine->table_tombstones, store->table_tombstones_max + 1);
    ck_assert(purge_takes_deleted_ranges(world_node(world, 1), other));
    world_run(world, PURGE_MS);
    ck_assert_uint_eq(count_leftovers(world), 0);
    world_free(world);
}
END_TEST

/* In each channel, ann has deleted one message. The job by prefix is for older messages, and so forgets no channel. */
START_TEST(an_erasure_with_too_many_channels_takes_the_whole_slot)
{
    bool is_by_user = _i % 2 == 0, has_too_many = _i / 2 == 1;
    int channels = (is_by_user ? JOB_USER_CHANNELS_MAX : JOB_LIST_MAX) + has_too_many;
    struct world *world = world_with_other_delete(&(raft_index){0});
    for (int i = 0; i < channels; i++) {
        char name[32];
        (void)snprintf(name, sizeof(name), "room-%d", i);
        send_as(world, "ann", name);
        send_as(world, "bob", name);
        run_command(world, test_delete(name, 1, 1));
    }

    struct command job = {COMMAND_DELETE_JOB,
                          .delete_job = {.step = DELETE_JOB_BEGIN, .job = bytes_of_string("job-1"), .erases = true}};
    if (is_by_user)
        job.delete_job.selection.from_uid = bytes_of_string("ann");
    else
        job.delete_job.selection =
            (struct selection){.channel_prefix = bytes_of_string("room-"), .before_ms = 1, .forget_channels = true};
    raft_index began = run_command(world, command_encode(&job));
    world_run(world, PURGE_MS);

    ck_assert_uint_gt(test_state(world, 1).proven.erased, began);
    ck_assert_uint_eq(count_leftovers(world), has_too_many ? 0 : 1);
    world_free(world);
}
END_TEST

START_TEST(an_erasure_searches_a_channel_with_many_deletes_whole)
{
    enum { DELETES = 300 };
    struct world *world = world_with_other_delete(&(raft_index){0});
    for (uint64_t seq = 1; seq <= DELETES; seq++) {
        send_as(world, "ann", "own");
        run_command(world, test_delete("own", seq, seq));
    }

    raft_index erasure = erase_message(world, "own", 1);
    world_run(world, PURGE_MS);
    ck_assert(proof_of(world, erasure).is_purged);
    ck_assert_uint_eq(count_leftovers(world), 1);
    world_free(world);
}
END_TEST

Suite *suite_erasure(void)
{
    Suite *suite = suite_create("erasure");
    TCase *tests = tcase_create("erasure");
    tcase_add_test(tests, only_an_erasure_is_proven_by_the_purge_of_erasures);
    tcase_add_loop_test(tests, an_erasure_with_too_many_channels_takes_the_whole_slot, 0, 4);
    tcase_add_test(tests, an_erasure_searches_a_channel_with_many_deletes_whole);
    tcase_add_test(tests, too_many_range_tombstones_start_the_routine_purge);
    tcase_set_timeout(tests, 60);
    suite_add_tcase(suite, tests);
    return suite;
}
