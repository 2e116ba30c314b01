/* SPDX-License-Identifier: Apache-2.0 */
/* The purge of an erasure beside the deletes of other channels, with more channels and deletes than a scenario of the
 * simulator can have. */
#include <stdio.h>

#include "helpers.h"
#include "msg/jobs.h"
#include "node/erasure/purge_state.h"
#include "node/limits.h"
#include "node/state/node_state.h"
#include "store/internal.h"
#include "store/rows.h"

Suite *suite_erasure(void);

enum {
    NODE = 1,                           /* the only one */
    SLOT = 0,                           /* likewise */
    PURGE_MS = 5 * NODE_PURGE_GATHER_MS /* a purge that is due has ended, and is proven */
};

/* Returns the log index of the command. */
static raft_index commit(struct world *world, struct blob *command)
{
    return test_commit(world, NODE, SLOT, command);
}

/* Sends a message, and deletes it without an erasure. Returns the log index of the delete. */
static raft_index send_and_delete(struct world *world, const char *user, const char *channel, uint64_t seq)
{
    commit(world, test_append_as(user, channel));
    return commit(world, test_delete(channel, seq, seq));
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
    memdisk_visit_leftovers(world->machines[NODE].disk, count_leftover, &count);
    return count;
}

/* Returns a node on which a delete of bob waits for the routine purge. ret_index, its log index, may be NULL. */
static struct world *world_with_other_delete(raft_index *ret_index)
{
    struct world *world = test_world(/* nodes */ 1, NULL);
    raft_index index = send_and_delete(world, "bob", "other", /* seq */ 1);
    if (ret_index != NULL)
        *ret_index = index;
    return world;
}

/* Erases a new message of ann, and waits for its purge. Returns the log index of the erasure. */
static raft_index erase_and_purge(struct world *world)
{
    commit(world, test_append_as("ann", "own"));
    raft_index index = commit(world, test_erase("own", /* seq */ 1));
    world_run(world, PURGE_MS);
    return index;
}

static void run_routine_purge(struct world *world)
{
    world_node(world, NODE)->options.erase_deadline_ms = NODE_SECOND_MS;
    world_run(world, PURGE_MS);
}

static struct msg_proof proof_of(struct world *world, raft_index index)
{
    const struct msg_query query = {.kind = MSG_QUERY_DELETE, .number = index};
    struct msg_answer answer;
    struct arena arena;
    arena_init(&arena);
    ck_assert_int_eq(node_ask(world_node(world, NODE), &query, &arena, &answer, NULL), OK);
    arena_done(&arena);
    return answer.proof;
}

START_TEST(only_an_erasure_is_proven_by_the_purge_of_erasures)
{
    raft_index other_delete;
    struct world *world = world_with_other_delete(&other_delete);

    raft_index erasure = erase_and_purge(world);

    ck_assert(proof_of(world, erasure).is_purged);
    ck_assert(!proof_of(world, other_delete).is_purged);
    ck_assert_uint_eq(count_leftovers(world), 1);
    world_free(world);
}
END_TEST

START_TEST(the_routine_purge_keeps_the_time_of_an_earlier_erasure)
{
    raft_index other_delete;
    struct world *world = world_with_other_delete(&other_delete);
    raft_index erasure = erase_and_purge(world);
    uint64_t erased_ms = proof_of(world, erasure).purged_ms;

    run_routine_purge(world);

    ck_assert(proof_of(world, other_delete).is_purged);
    ck_assert_uint_gt(proof_of(world, other_delete).purged_ms, erased_ms);
    ck_assert_uint_eq(proof_of(world, erasure).purged_ms, erased_ms);
    world_free(world);
}
END_TEST

START_TEST(the_metrics_count_other_deletes_after_the_purge_of_an_erasure)
{
    struct world *world = world_with_other_delete(NULL);
    world_run(world, PURGE_MS);
    struct node_metrics before = test_metrics(world, NODE);
    ck_assert_uint_eq(before.unpurged_deletes, 1);

    (void)erase_and_purge(world);

    /* The erasure counts too, until the routine purge has passed it. */
    struct node_metrics after = test_metrics(world, NODE);
    ck_assert_uint_eq(after.unpurged_deletes, 2);
    ck_assert_uint_eq(after.unpurged_since_s, before.unpurged_since_s);

    run_routine_purge(world);
    ck_assert_uint_eq(test_metrics(world, NODE).unpurged_deletes, 0);
    world_free(world);
}
END_TEST

/* Counts the ranges of this family that a routine purge up to `target` would search, either the spots or the others. */
static uint32_t count_ranges(struct node *node, raft_index target, enum store_family family, bool are_spots)
{
    struct store_purge purge = {0};
    struct purge_part part = {.target = target, .scope = PURGE_ALL};
    purge_add_keys(node->store, node->msg, &part, /* max */ 100, &purge);

    uint32_t count = 0;
    for (uint32_t i = 0; i < purge.ranges_count; i++)
        count += purge.ranges[i].start.data[0] == family && purge.ranges[i].is_spot == are_spots;
    store_purge_done(&purge);
    return count;
}

START_TEST(small_deletes_are_spots_unless_a_retention_limit_made_them)
{
    const struct {
        const char *operator_name, *reason;
        uint64_t count;
        bool is_spot;
    } cases[] = {{"tester", "", POINT_DELETES_MAX - 1, true},
                 {"tester", "", POINT_DELETES_MAX, false},
                 {DELETE_OPERATOR_RETENTION, DELETE_REASON_TTL, 1, true},
                 {DELETE_OPERATOR_RETENTION, "max_age", 1, false}};
    struct world *world = test_world(/* nodes */ 1, NULL);
    for (uint64_t i = 0; i < cases[_i].count; i++)
        commit(world, test_append_as("bob", "room"));
    const struct command command = {.kind = COMMAND_DELETE,
                                    .delete_ = {.channel = test_channel("room"),
                                                .ranges = &(struct range){1, cases[_i].count},
                                                .ranges_count = 1,
                                                .origin.operator_name = bytes_of_string(cases[_i].operator_name),
                                                .origin.reason = bytes_of_string(cases[_i].reason)}};

    raft_index index = commit(world, command_encode(&command));

    ck_assert_uint_eq(count_ranges(world_node(world, NODE), index, STORE_MESSAGES, cases[_i].is_spot), 1);
    world_free(world);
}
END_TEST

/* The delete is purged as a spot before its channel is forgotten, so only its tombstone has to go. _i: with `erase`. */
START_TEST(a_forgotten_channel_takes_the_tombstones_of_earlier_spots)
{
    raft_index spot;
    struct world *world = world_with_other_delete(&spot);
    struct node *node = world_node(world, NODE);
    run_routine_purge(world);
    ck_assert(proof_of(world, spot).is_purged);

    struct purge_part part = {.before = *purged_index_load(&node->groups[SLOT]),
                              .scope = _i == 1 ? PURGE_ERASURES : PURGE_ALL};
    const struct bytes user = bytes_of_string("bob");
    const struct command forget = {
        .kind = COMMAND_FORGET,
        .flags = _i == 1 ? COMMAND_ERASE : 0,
        .forget = {.channel = test_channel("other"), .planned_at = spot, .users = &user, .users_count = 1}};
    part.target = commit(world, command_encode(&forget));

    struct store_purge purge = {0}, tombstone = {0};
    purge_add_keys(node->store, node->msg, &part, /* max */ 100, &purge);
    store_purge_add_messages(&tombstone, SLOT, test_channel("other"), (struct range){1, 1});
    bool is_taken = false;
    for (const struct store_purge_range *range = purge.ranges; range < purge.ranges + purge.ranges_count; range++)
        is_taken |= !range->is_spot && bytes_compare(range->start, tombstone.ranges[0].start) <= 0 &&
                    bytes_compare(range->end, tombstone.ranges[0].end) >= 0;
    ck_assert(is_taken);
    store_purge_done(&purge);
    store_purge_done(&tombstone);
    world_free(world);
}
END_TEST

START_TEST(too_many_range_tombstones_start_the_routine_purge)
{
    raft_index other_delete;
    struct world *world = world_with_other_delete(&other_delete);
    struct node *node = world_node(world, NODE);
    world_run(world, PURGE_MS);
    ck_assert_uint_eq(count_leftovers(world), 1);
    ck_assert_uint_eq(count_ranges(node, other_delete, STORE_DELETED, /* are_spots */ false), 0);

    atomic_store(&node->store->engine->table_tombstones, node->store->table_tombstones_max + 1);

    ck_assert_uint_eq(count_ranges(node, other_delete, STORE_DELETED, /* are_spots */ false), 1);
    ck_assert_uint_eq(count_ranges(node, other_delete, STORE_MESSAGES, /* are_spots */ false), 1);
    world_run(world, PURGE_MS);
    ck_assert_uint_eq(count_leftovers(world), 0);
    world_free(world);
}
END_TEST

START_TEST(an_erasure_with_too_many_channels_takes_the_whole_slot)
{
    bool is_by_user = _i % 2 == 0, has_too_many = _i / 2 == 1;
    int channels_max = is_by_user ? JOB_USER_CHANNELS_MAX : JOB_LIST_MAX;
    int channels = has_too_many ? channels_max + 1 : channels_max;
    struct world *world = world_with_other_delete(NULL);

    /* In each channel, a message of ann is deleted already. */
    for (int i = 0; i < channels; i++) {
        char name[32];
        (void)snprintf(name, sizeof(name), "room-%d", i);
        commit(world, test_append_as("ann", name));
        commit(world, test_append_as("bob", name));
        commit(world, test_delete(name, 1, 1));
    }

    /* A job erases ann, or these channels. The latter is for older messages, and so forgets no channel. */
    const struct selection by_user = {.from_uid = bytes_of_string("ann")};
    const struct selection by_prefix = {
        .channel_prefix = bytes_of_string("room-"), .before_ms = 1, .forget_channels = true};
    const struct command job = {.kind = COMMAND_DELETE_JOB,
                                .delete_job = {.step = DELETE_JOB_BEGIN,
                                               .job = bytes_of_string("job-1"),
                                               .selection = is_by_user ? by_user : by_prefix,
                                               .erases = true}};
    raft_index began = commit(world, command_encode(&job));
    world_run(world, PURGE_MS);

    /* Only a purge of the whole slot removes the message in the other channel. */
    ck_assert_uint_gt(test_state(world, NODE).proven.erased, began);
    ck_assert_uint_eq(count_leftovers(world), has_too_many ? 0 : 1);
    world_free(world);
}
END_TEST

START_TEST(an_erasure_searches_a_channel_with_many_deletes_whole)
{
    enum { DELETES = 300 }; /* more than the purge lists for one channel */
    struct world *world = world_with_other_delete(NULL);
    for (uint64_t seq = 1; seq <= DELETES; seq++)
        (void)send_and_delete(world, "ann", "own", seq);

    raft_index erasure = commit(world, test_erase("own", /* seq */ 1));
    world_run(world, PURGE_MS);

    /* Only the message in the other channel is left. */
    ck_assert(proof_of(world, erasure).is_purged);
    ck_assert_uint_eq(count_leftovers(world), 1);
    world_free(world);
}
END_TEST

Suite *suite_erasure(void)
{
    Suite *suite = UNIT_SUITE("erasure", 60, only_an_erasure_is_proven_by_the_purge_of_erasures,
                              the_routine_purge_keeps_the_time_of_an_earlier_erasure,
                              the_metrics_count_other_deletes_after_the_purge_of_an_erasure,
                              too_many_range_tombstones_start_the_routine_purge,
                              an_erasure_searches_a_channel_with_many_deletes_whole);
    TCase *loops = tcase_create("loops");
    tcase_set_timeout(loops, 60);
    tcase_add_loop_test(loops, an_erasure_with_too_many_channels_takes_the_whole_slot, 0, 4);
    tcase_add_loop_test(loops, small_deletes_are_spots_unless_a_retention_limit_made_them, 0, 4);
    tcase_add_loop_test(loops, a_forgotten_channel_takes_the_tombstones_of_earlier_spots, 0, 2);
    suite_add_tcase(suite, loops);
    return suite;
}
