/* SPDX-License-Identifier: Apache-2.0 */
/* A replica loses a row without a checksum error. No erasure is proven while a replica has its messages. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "certificate/certificate.h"
#include "helpers.h"
#include "memdisk_internal.h"
#include "msg/jobs.h"
#include "node/health/fail.h"
#include "node/state/node_state.h"
#include "store/internal.h"
#include "store/raw.h"

Suite *suite_lost_row(void);

enum { NODES = 3, STEP_MS = 50, SETTLE_MS = 3000, PROOF_MS = 120000 };
enum erasure { OF_USER, OF_PREFIX, OF_MESSAGE, ERASURES };

static struct blob *encode_erasure(enum erasure erasure)
{
    if (erasure == OF_MESSAGE)
        return test_erase("room", 5);

    struct command command = {
        .kind = COMMAND_DELETE_JOB,
        .delete_job = {.step = DELETE_JOB_BEGIN, .job = bytes_of_string("delete-1"), .erases = true}};
    if (erasure == OF_USER)
        command.delete_job.selection.from_uid = bytes_of_string("ann");
    else
        command.delete_job.selection =
            (struct selection){.channel_prefix = bytes_of_string("dm-"), .forget_channels = true};
    return command_encode(&command);
}

/* Ann has the odd seqs of "room", and all of "dm-ann", "dm-ann-2" and "anna". Three deletes are not purged yet. */
static struct world *fill(struct world *world)
{
    node_id leader = world_elect(world, 0);
    for (int seq = 1; seq <= 5; seq++)
        test_commit(world, leader, 0, test_append_as(seq % 2 == 1 ? "ann" : "bob", "room"));
    test_commit(world, leader, 0, test_append_as("ann", "dm-ann"));
    test_commit(world, leader, 0, test_append_as("ann", "dm-ann-2"));
    test_commit(world, leader, 0, test_append_as("ann", "anna"));
    test_commit(world, leader, 0, test_append_as("bob", "other"));

    test_commit(world, leader, 0, test_delete("room", 1, 1));
    test_commit(world, leader, 0, test_delete("dm-ann-2", 1, 1));
    test_commit(world, leader, 0, test_delete("other", 1, 1));
    world_run(world, SETTLE_MS);
    return world;
}

static struct world *world_with_messages(void)
{
    return fill(test_world(NODES, NULL));
}

/* Copies the key of a family's row with this number. False: there are not so many. */
static bool find_key(const struct memdisk *disk, enum store_family family, uint64_t number, struct store_key *ret)
{
    for (struct memtable_node *node = disk->tables[family].head[0]; node != NULL; node = node->next[0]) {
        if (memtable_visible(node, disk->seq) == NULL || number-- > 0)
            continue;
        ret->len = (uint32_t)memtable_key(node).len;
        memcpy(ret->data, memtable_key(node).data, ret->len);
        return true;
    }
    return false;
}

static void lose_row(struct world *world, node_id id, enum store_family family, const struct store_key *key)
{
    struct machine *machine = &world->machines[id];
    world_stop(world, id);
    ck_assert_int_eq(machine_open_store(machine, true, NULL), OK);
    struct store_batch *batch = store_batch_new(machine->store);
    store_batch_remove(batch, family, key);
    ck_assert_int_eq(store_write(machine->store, batch, true, NULL), OK);
    store_batch_free(batch);
    store_close(machine->store);
    machine->store = NULL;

    test_start(world, id);
    world_run(world, SETTLE_MS);
}

static void make_leader(struct world *world, node_id id)
{
    struct test_call call;
    ck_assert_int_eq(test_call_transfer(world, world_elect(world, 0), &call, 0, id, TEST_CALL_MS), OK);
    test_wait_ok(world, &call, TEST_CALL_MS);
    test_call_done(&call);
}

/* Starts the erasure, and repeats it as a client would if the damage makes it fail. */
static void erase(struct world *world, enum erasure erasure)
{
    for (int attempt = 0;; attempt++) {
        struct test_call call;
        ck_assert_int_lt(attempt, 10);
        ck_assert_int_eq(
            test_call_command(world, world_elect(world, 0), &call, 0, encode_erasure(erasure), TEST_CALL_MS), OK);
        test_wait(world, &call, 2 * TEST_CALL_MS);
        bool has_begun = call.call.err == OK && call.call.result->deleted.err == OK;
        test_call_done(&call);
        if (has_begun)
            return;
        world_drop_if(world, NULL, NULL); /* only a repair helps */
        world_run(world, SETTLE_MS);
    }
}

/* Whether some node would sign a certificate. */
static bool is_proven(struct world *world, enum erasure erasure)
{
    bool ret = false;
    for (node_id id = 1; id <= NODES; id++) {
        struct msg *msg = node_msg(world_node(world, id));
        struct msg_slot_state state;
        struct msg_delete_jobs running;
        struct arena arena;
        arena_init(&arena);
        bool is_read =
            msg_get_slot_state(msg, 0, &state, NULL) == OK &&
            msg_list_delete_jobs(msg, &(struct msg_jobs_query){.list = MSG_JOBS_RUNNING}, &arena, &running, NULL) == OK;
        ret |= is_read && (erasure == OF_MESSAGE || running.count == 0) && state.erase != 0 &&
               state.proven.erased >= state.erase;
        arena_done(&arena);
    }
    return ret;
}

struct search {
    enum erasure erasure;
    const struct store_key *lost; /* its bytes are gone, whatever the disk of the test remembers */
    uint32_t found;
};

static void count_if_erased(struct bytes key, uint64_t version, void *arg)
{
    struct search *search = arg;
    struct channel channel;
    uint64_t seq;
    (void)version;
    ck_assert(store_message_key_parse(key, &channel, &seq));

    bool is_room = channel_is_equal(channel, test_channel("room"));
    bool covers[] = {[OF_USER] = is_room ? seq % 2 == 1 : !channel_is_equal(channel, test_channel("other")),
                     [OF_PREFIX] = bytes_has_prefix(channel.id, bytes_of_string("dm-")),
                     [OF_MESSAGE] = is_room && (seq == 1 || seq == 5)};
    search->found += covers[search->erasure] && (search->lost == NULL || !bytes_is_equal(key, key_bytes(search->lost)));
}

/* Counts the erased messages in the files of a node, whether they can be read or not. */
static uint32_t count_erased(struct memdisk *disk, enum erasure erasure, const struct store_key *lost)
{
    struct search search = {.erasure = erasure, .lost = lost};
    struct store_key key;
    for (uint64_t i = 0; find_key(disk, STORE_MESSAGES, i, &key); i++)
        count_if_erased(key_bytes(&key), 0, &search);
    memdisk_visit_leftovers(disk, count_if_erased, &search);
    return search.found;
}

static bool has_channel(struct world *world, node_id id, const char *name)
{
    struct store_value value;
    store_value_init(&value);
    enum err err =
        store_get_channel(world->machines[id].store, NULL, 0, test_channel(name), &value, &(struct row_channel){0});
    store_value_done(&value);
    return err == OK;
}

static void expect_true_proof(struct world *world, enum erasure erasure, const struct store_key *lost, const char *what)
{
    for (uint64_t waited_ms = 0; !is_proven(world, erasure); waited_ms += STEP_MS) {
        ck_assert_msg(waited_ms < PROOF_MS, "%s: no proof", what);
        world_run(world, STEP_MS);
    }

    for (node_id id = 1; id <= NODES; id++) {
        uint32_t left = count_erased(world->machines[id].disk, erasure, lost);
        ck_assert_msg(left == 0, "%s: node %u has %u erased messages", what, (unsigned)id, left);
        bool has_name = has_channel(world, id, "dm-ann") || has_channel(world, id, "dm-ann-2");
        ck_assert_msg(erasure == OF_MESSAGE || !has_name, "%s: node %u has her channel", what, (unsigned)id);
    }
}

START_TEST(an_erasure_forgets_the_channels_that_are_named_after_its_user)
{
    struct world *world = world_with_messages();
    ck_assert_uint_eq(count_erased(world->machines[1].disk, OF_USER, NULL), 6);
    erase(world, OF_USER);
    expect_true_proof(world, OF_USER, NULL, "no loss");
    ck_assert(has_channel(world, 1, "room"));
    ck_assert(has_channel(world, 1, "anna"));
    world_free(world);
}
END_TEST

/* The user 7 has written in two channels with that number, and Bob too in one. Both are left empty. */
START_TEST(an_erasure_forgets_no_shared_channel_for_its_name)
{
    node_id leader;
    struct world *world = test_world(NODES, &leader);
    test_commit(world, leader, 0, test_append_as("7", "room-7"));
    test_commit(world, leader, 0, test_append_as("bob", "room-7"));
    test_commit(world, leader, 0, test_delete("room-7", 2, 2));
    test_commit(world, leader, 0, test_append_as("7", "dm-7"));

    const struct selection selection = {.from_uid = bytes_of_string("7"), .has_level_3 = true};
    const struct command begin = {
        COMMAND_DELETE_JOB, .delete_job = {DELETE_JOB_BEGIN, bytes_of_string("delete-1"), selection, .erases = true}};
    test_commit(world, leader, 0, command_encode(&begin));
    expect_true_proof(world, OF_USER, NULL, "the witness agrees");
    ck_assert(has_channel(world, 1, "room-7"));
    ck_assert(!has_channel(world, 1, "dm-7"));
    world_free(world);
}
END_TEST

static uint32_t count_leftovers(struct world *world, raft_index searched_index)
{
    const struct msg_selection_query query = {.selection.from_uid = bytes_of_string("cy"),
                                              .wants = MSG_SELECTED_LEFTOVERS,
                                              .below_index = UINT32_MAX,
                                              .searched_index = searched_index};
    struct arena arena;
    struct msg_selected found;
    arena_init(&arena);
    ck_assert_int_eq(msg_get_selected(world_node(world, 1)->msg, &query, &arena, &found, NULL), OK);
    arena_done(&arena);
    return found.channels_count;
}

/* Otherwise a channel that others keep filling and emptying would look like a lost row. */
START_TEST(the_witness_ignores_a_channel_that_was_emptied_after_the_search)
{
    node_id leader;
    struct world *world = test_world(NODES, &leader);
    test_commit(world, leader, 0, test_append_as("cy", "dm-cy"));
    world_run(world, SETTLE_MS);
    raft_index before = world_node(world, 1)->groups[0].applied;
    test_commit(world, leader, 0, test_delete("dm-cy", 1, 1));
    world_run(world, SETTLE_MS);

    ck_assert_uint_eq(count_leftovers(world, before), 0);
    ck_assert_uint_eq(count_leftovers(world, world_node(world, 1)->groups[0].applied), 1);
    world_free(world);
}
END_TEST

static bool is_digest(const struct parcel *parcel, void *arg)
{
    (void)arg;
    return parcel->kind == PARCEL_DIGESTS;
}

/* _i: the kind of erasure, and whether node 1, which loses the row, leads. The replicas are compared only after they
 * have purged. Otherwise the repair would come first. */
START_TEST(no_lost_row_makes_a_proof_false)
{
    enum erasure erasure = _i / 2;
    node_id leader = _i % 2 == 0 ? 1 : 2;
    uint32_t tried = 0;
    for (enum store_family family = STORE_MESSAGES; family < STORE_FAMILIES; family++) {
        for (uint64_t row = 0;; row++, tried++) {
            struct world *world = world_with_messages();
            struct store_key key;
            if (!find_key(world->machines[1].disk, family, row, &key)) {
                world_free(world);
                break;
            }

            char what[64];
            (void)snprintf(what, sizeof(what), "family %d, row %u", family, (unsigned)row);
            world_drop_if(world, is_digest, NULL);
            lose_row(world, 1, family, &key);
            make_leader(world, leader);
            erase(world, erasure);
            world_run(world, 2 * SETTLE_MS);
            world_drop_if(world, NULL, NULL);
            expect_true_proof(world, erasure, family == STORE_MESSAGES ? &key : NULL, what);
            world_free(world);
        }
    }
    ck_assert_uint_ge(tried, 25);
}
END_TEST

static struct certificate_key *new_key(void)
{
    struct certificate_key *key;
    char *folder = unit_temp_dir(), path[4096];
    (void)snprintf(path, sizeof(path), "%s/key", folder);
    ck_assert_int_eq(certificate_key_open(path, &key, NULL), OK);
    free(folder);
    return key;
}

static struct world *world_with_key(uint32_t nodes, struct certificate_key *key)
{
    struct world_options options;
    world_options_init(&options, nodes, /* seed */ 1);
    options.key = key;
    return fill(test_world_of(&options, NULL));
}

static bool signs_now(struct world *world, const char *id)
{
    struct test_call call;
    struct certificate_part part;
    struct arena arena;
    arena_init(&arena);
    ck_assert_int_eq(test_call_job(world, 1, &call, 1, NODE_QUESTION_ATTEST, id, TEST_CALL_MS), OK);
    test_wait(world, &call, TEST_CALL_MS);
    bool ret = call.call.err == OK && node_attested_decode(blob_bytes(call.call.answer), &arena, &part) &&
               part.statement.slots_count > 0;
    test_call_done(&call);
    arena_done(&arena);
    return ret;
}

/* Whether node 1 signs for the job or the delete, if it is asked again as the API does. */
static bool signs(struct world *world, const char *id)
{
    (void)signs_now(world, id);
    world_run(world, SETTLE_MS);
    return signs_now(world, id);
}

/* Erases on a single node that has lost this row, or none if it is NULL. Returns whether the node signs. */
static bool erase_alone(struct world *world, enum erasure erasure, enum store_family family,
                        const struct store_key *row)
{
    char id[32] = "delete-1";
    if (row != NULL)
        lose_row(world, 1, family, row);

    struct test_call call;
    ck_assert_int_eq(test_call_command(world, 1, &call, 0, encode_erasure(erasure), TEST_CALL_MS), OK);
    test_wait(world, &call, 2 * TEST_CALL_MS);
    if (erasure == OF_MESSAGE && call.call.err == OK)
        (void)snprintf(id, sizeof(id), "0-%" PRIu64, call.call.result->log_index);
    test_call_done(&call);

    world_run(world, 4 * SETTLE_MS);
    ck_assert(erasure == OF_MESSAGE || msg_has_running_erasure(world_node(world, 1)->msg) == (row != NULL));
    return signs(world, id);
}

/* _i: the kind of erasure. A job does not even end, so that it goes on after a restore. */
START_TEST(a_single_node_signs_nothing_after_a_lost_row)
{
    static const enum store_family families[] = {STORE_MESSAGES, STORE_CHANNELS, STORE_USERS};
    struct certificate_key *key = new_key();
    uint32_t tried = 0;
    for (size_t i = 0; i < ARRAY_LEN(families); i++) {
        bool has_row = true;
        for (uint64_t row = 0; has_row; row++, tried++) {
            struct world *world = world_with_key(1, key);
            struct store_key lost;
            has_row = find_key(world->machines[1].disk, families[i], row, &lost);

            /* The loss of the very message that a delete removes leaves nothing wrong behind. */
            struct channel channel;
            uint64_t seq = 0;
            bool is_healed = _i == OF_MESSAGE && has_row && families[i] == STORE_MESSAGES &&
                             store_message_key_parse(key_bytes(&lost), &channel, &seq) && seq == 5;
            ck_assert_msg(erase_alone(world, _i, families[i], has_row ? &lost : NULL) == (!has_row || is_healed),
                          "family %d, row %u", families[i], (unsigned)row);
            world_free(world);
        }
    }
    ck_assert_uint_ge(tried, 20);
    certificate_key_free(key);
}
END_TEST

/* _i: whether the node has others, whose repair is kept from beginning. */
START_TEST(a_replica_signs_nothing_while_it_knows_of_damage)
{
    struct certificate_key *key = new_key();
    struct world *world = world_with_key(_i == 0 ? 1 : NODES, key);
    erase(world, OF_USER);
    world_run(world, 4 * SETTLE_MS);
    ck_assert(signs(world, "delete-1"));

    world->machines[1].is_background_stalled = true;
    damage_found(world_node(world, 1), /* slot */ 0);
    ck_assert(!signs(world, "delete-1"));

    /* A check refutes the report. */
    world->machines[1].is_background_stalled = false;
    ck_assert(signs(world, "delete-1"));
    world_free(world);
    certificate_key_free(key);
}
END_TEST

/* Ann has written in more channels than one END handles. The leader lacks the row of one, which is empty, so the
 * witness finds nothing. The leader's first END stops one row later than that of the others. */
START_TEST(a_job_that_ends_in_parts_leaves_no_user_row)
{
    enum { CHANNELS = WORK_JOB_USER_ROWS + 100, AT_ONCE = 505 };
    static char names[AT_ONCE][16];
    static struct command_part parts[AT_ONCE];
    const struct message_body message = {.from_uid = bytes_of_string("ann"), .payload = bytes_of_string("text")};
    node_id leader;
    struct world *world = test_world(NODES, &leader);
    for (int first = 0; first < CHANNELS; first += AT_ONCE) {
        for (int i = 0; i < AT_ONCE; i++) {
            (void)snprintf(names[i], sizeof(names[i]), "c%05d", first + i);
            parts[i] = (struct command_part){test_channel(names[i]), .messages = &message, .messages_count = 1};
        }
        test_commit(world, leader, 0, command_encode(&(struct command){COMMAND_APPEND, .append = {parts, AT_ONCE}}));
    }
    test_commit(world, leader, 0, test_delete("c00000", 1, 1));
    world_run(world, SETTLE_MS);

    struct store_key key;
    ck_assert(find_key(world->machines[1].disk, STORE_USERS, 0, &key));
    lose_row(world, 1, STORE_USERS, &key);
    make_leader(world, 1);
    erase(world, OF_USER);
    expect_true_proof(world, OF_USER, NULL, "in parts");

    for (node_id id = 1; id <= NODES; id++) {
        struct store_iter *iter =
            store_iter_user_channels(world->machines[id].store, NULL, 0, message.from_uid, (struct channel){0});
        ck_assert_msg(!store_iter_next(iter), "node %u has her name", (unsigned)id);
        ck_assert_int_eq(store_iter_done(iter), OK);
    }
    world_free(world);
}
END_TEST

/* Sends ten messages a second through the leader, until the erasure at `index` is proven. */
static void send_until_proven(struct world *world, node_id leader, raft_index index)
{
    for (uint64_t began_us = world->now_us; test_state(world, leader).proven.erased < index;) {
        ck_assert_msg(world->now_us - began_us < PROOF_MS * 1000ull, "no proof");
        test_send(world, leader, "busy");
        world_run(world, 100);
    }
}

static const struct lag {
    uint32_t nodes;
    uint64_t disk_ms, link_ms; /* of the last node. Of five nodes, the fourth is half as slow */
    bool has_lost_row;
} lags[] = {{3, .disk_ms = 1000},
            {3, .disk_ms = 4000},
            {3, .link_ms = 800},
            {5, .disk_ms = 3000},
            {5, .link_ms = 1400},
            {3, .disk_ms = 1000, .has_lost_row = true},
            {5, .link_ms = 800, .has_lost_row = true}};

/* The follower never answers within a round. The second erasure is proven by another leader. */
START_TEST(a_slow_follower_only_delays_a_proof)
{
    const struct lag *lag = &lags[_i];
    node_id leader, slow = lag->nodes;
    struct world *world = test_world(lag->nodes, &leader);
    make_leader(world, 1);
    for (int seq = 1; seq <= 5; seq++)
        test_commit(world, 1, 0, test_append_as("ann", "room"));
    world_run(world, SETTLE_MS);
    if (lag->has_lost_row) {
        struct store_key key;
        ck_assert(find_key(world->machines[slow].disk, STORE_CHANNELS, 0, &key));
        lose_row(world, slow, STORE_CHANNELS, &key);
    }

    for (node_id id = slow, divisor = 1; id > lag->nodes / 2 + 1; id--, divisor++) {
        world->machines[id].slow_ms = lag->disk_ms / divisor;
        for (node_id other = 1; other <= lag->nodes; other++)
            world->delay_ms[id][other] = world->delay_ms[other][id] = lag->link_ms / divisor;
    }

    send_until_proven(world, 1, test_commit(world, 1, 0, test_erase("room", 1)));
    make_leader(world, 2);
    for (int i = 0; i < 200; i++) { /* until it knows the follower's log, a purge would cut that off */
        test_send(world, 2, "busy");
        world_run(world, 100);
    }
    send_until_proven(world, 2, test_commit(world, 2, 0, test_erase("room", 5)));

    for (node_id id = 1; id <= lag->nodes; id++)
        ck_assert_uint_eq(count_erased(world->machines[id].disk, OF_MESSAGE, NULL), 0);
    uint64_t repairs = test_metrics(world, 1).catchups[NODE_BY_FULL][NODE_WHY_DIVERGED] +
                       test_metrics(world, 2).catchups[NODE_BY_FULL][NODE_WHY_DIVERGED];
    ck_assert_uint_eq(repairs, lag->has_lost_row);
    world_free(world);
}
END_TEST

static bool is_digest_of_node_3(const struct parcel *parcel, void *arg)
{
    (void)arg;
    return parcel->kind == PARCEL_DIGESTS && parcel->from == 3;
}

START_TEST(a_proof_that_waits_for_digests_is_overdue)
{
    struct world *world = world_with_messages();
    make_leader(world, 1);
    world_drop_if(world, is_digest_of_node_3, NULL);
    erase(world, OF_MESSAGE);
    world_run(world, 30000);
    ck_assert_uint_eq(test_metrics(world, 1).overdue[NODE_WORK_PURGE].ms, 0);
    world_run(world, PROOF_MS);
    ck_assert(!is_proven(world, OF_MESSAGE));
    ck_assert_pstr_eq(test_metrics(world, 1).overdue[NODE_WORK_PURGE].blocked_by, "uncompared");

    world_drop_if(world, NULL, NULL);
    expect_true_proof(world, OF_MESSAGE, NULL, "with digests");
    world_run(world, SETTLE_MS);
    ck_assert_uint_eq(test_metrics(world, 1).overdue[NODE_WORK_PURGE].ms, 0);
    world_free(world);
}
END_TEST

Suite *suite_lost_row(void)
{
    Suite *suite = suite_create("lost_row");
    TCase *tcase = tcase_create("lost_row");
    tcase_set_timeout(tcase, 120);
    tcase_add_test(tcase, the_witness_ignores_a_channel_that_was_emptied_after_the_search);
    tcase_add_test(tcase, an_erasure_forgets_the_channels_that_are_named_after_its_user);
    tcase_add_loop_test(tcase, no_lost_row_makes_a_proof_false, 0, 2 * ERASURES);
    tcase_add_test(tcase, an_erasure_forgets_no_shared_channel_for_its_name);
    tcase_add_loop_test(tcase, a_single_node_signs_nothing_after_a_lost_row, 0, ERASURES);
    tcase_add_loop_test(tcase, a_replica_signs_nothing_while_it_knows_of_damage, 0, 2);
    tcase_add_test(tcase, a_job_that_ends_in_parts_leaves_no_user_row);
    tcase_add_loop_test(tcase, a_slow_follower_only_delays_a_proof, 0, ARRAY_LEN(lags));
    tcase_add_test(tcase, a_proof_that_waits_for_digests_is_overdue);
    suite_add_tcase(suite, tcase);
    return suite;
}
