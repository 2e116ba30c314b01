/* SPDX-License-Identifier: Apache-2.0 */
/* Nodes sign what a slot has recorded: that all nodes have purged what a job deleted. They sign nothing earlier. */
#include <stdio.h>
#include <stdlib.h>

#include "certificate/certificate.h"
#include "helpers.h"
#include "msg/jobs.h"
#include "node/erasure/erasure.h"
#include "node/limits.h"
#include "node/state/node_state.h"

Suite *suite_attest(void);

enum { SLOTS = 4, REPLICAS = 3, NODES_WITH_SPARE = REPLICAS + 1 };

/* Sets of slots, with one bit for each. */
enum { NO_SLOT = 0, SLOT_0 = 1 << 0, ALL_SLOTS = (1 << SLOTS) - 1 };

/* Simulated times. */
enum {
    STEP_MS = 10,
    ONE_TICK_MS = 100,
    START_MS = 2000,                     /* all slots of a new cluster have a leader */
    SETTLE_MS = 5000,                    /* the nodes have adapted to a start, a crash, or a change of members */
    CALL_MS = 9000,                      /* a call may have to wait for an election */
    PURGE_MS = 2 * NODE_PURGE_DROPPED_MS /* any urgent purge has ended, and is proven */
};

/* ---- the cluster ------------------------------------------------------------------------------ */

struct rig {
    struct world *world;
    struct certificate_key *key;
    char *folder;
    struct arena arena; /* for certificates */
    const char *job;    /* the id of the job that the functions below work on */
    node_id leader;     /* of slot 0 */
};

static void rig_init(struct rig *rig, struct world_options *options)
{
    *rig = (struct rig){.folder = unit_temp_dir(), .job = "delete-1"};
    arena_init(&rig->arena);

    char path[4096];
    snprintf(path, sizeof(path), "%s/key", rig->folder);
    ck_assert_int_eq(certificate_key_open(path, &rig->key, NULL), OK);

    options->key = rig->key;
    options->node.slot_count = SLOTS;
    rig->world = test_world_of(options, &rig->leader);
    world_run(rig->world, START_MS);
}

/* Each node has all slots. */
static void start_three_nodes(struct rig *rig)
{
    struct world_options options;
    world_options_init(&options, REPLICAS, /* seed */ 11);
    rig_init(rig, &options);
}

/* Each slot has three replicas, so it can move. It does so slowly. */
static void start_four_nodes(struct rig *rig)
{
    struct world_options options;
    world_options_init(&options, NODES_WITH_SPARE, /* seed */ 11);
    options.has_handshakes = true;
    options.node.replica_count = REPLICAS;
    options.node.catchup_chunk_rows = 1;
    options.node.catchup_bytes_per_s = 1000;
    rig_init(rig, &options);
    world_run(rig->world, SETTLE_MS);
}

static void rig_done(struct rig *rig)
{
    world_free(rig->world);
    certificate_key_free(rig->key);
    arena_done(&rig->arena);
    free(rig->folder);
}

static node_id follower_of(const struct rig *rig)
{
    return node_after(rig->leader, REPLICAS);
}

static struct group *slot_0_at(struct rig *rig, node_id id)
{
    return &world_node(rig->world, id)->groups[0];
}

/* Runs a command that must succeed. Free the result with test_call_done. */
static void call_command(struct rig *rig, struct test_call *call, slot_id slot, struct blob *command)
{
    ck_assert_int_eq(test_call_command(rig->world, rig->leader, call, slot, command, CALL_MS), OK);
    test_wait_ok(rig->world, call, CALL_MS);
}

static void commit(struct rig *rig, slot_id slot, struct blob *command)
{
    struct test_call call;
    call_command(rig, &call, slot, command);
    test_call_done(&call);
}

/* ---- a job that deletes the messages of user u1 ----------------------------------------------- */

static const struct command_delete_job BEGIN_DELETE = {.step = DELETE_JOB_BEGIN};
static const struct command_delete_job BEGIN_ERASURE = {.step = DELETE_JOB_BEGIN, .erases = true};
static const struct command_delete_job BEGIN_BLOCKING_ERASURE = {
    .step = DELETE_JOB_BEGIN, .erases = true, .blocks = true};
static const struct command_delete_job END_JOB = {.step = DELETE_JOB_END};
static const struct command_delete_job CANCEL_JOB = {.step = DELETE_JOB_CANCEL};
static const struct command_delete_job UNBLOCK_USER = {.step = DELETE_JOB_UNBLOCK};

static const char REASON[] = "request 17";

/* Completes one of the steps above. */
static struct blob *encode_step(const struct rig *rig, struct command_delete_job step)
{
    if (step.step != DELETE_JOB_UNBLOCK)
        step.job = bytes_of_string(rig->job);
    if (step.step == DELETE_JOB_BEGIN || step.step == DELETE_JOB_UNBLOCK)
        step.selection.from_uid = bytes_of_string("u1");
    if (step.step == DELETE_JOB_BEGIN)
        step.origin.reason = bytes_of_string(REASON);
    return command_encode(&(struct command){.kind = COMMAND_DELETE_JOB, .delete_job = step});
}

static void step_in_slot_0(struct rig *rig, struct command_delete_job step)
{
    commit(rig, /* slot */ 0, encode_step(rig, step));
}

static void step_everywhere(struct rig *rig, struct command_delete_job step)
{
    for (slot_id slot = 0; slot < SLOTS; slot++)
        commit(rig, slot, encode_step(rig, step));
}

/* ---- certificates ----------------------------------------------------------------------------- */

/* Asks `signer` for its part of the job's certificate, through node `at`. */
static void start_asking(struct rig *rig, struct test_call *call, node_id at, node_id signer)
{
    ck_assert_int_eq(test_call_job(rig->world, at, call, signer, NODE_QUESTION_ATTEST, rig->job, TEST_CALL_MS), OK);
}

static struct certificate_part part_of(struct rig *rig, node_id signer)
{
    struct test_call call;
    start_asking(rig, &call, signer, signer);
    test_wait_ok(rig->world, &call, TEST_CALL_MS);

    struct certificate_part part;
    ck_assert(node_attested_decode(blob_bytes(call.call.answer), &rig->arena, &part));
    test_call_done(&call);
    return part;
}

static unsigned signed_slots(struct rig *rig, node_id signer)
{
    struct certificate_part part = part_of(rig, signer);
    unsigned ret = NO_SLOT;
    for (uint32_t i = 0; i < part.statement.slots_count; i++)
        ret |= 1u << part.statement.slots[i].slot;
    return ret;
}

/* Makes the certificate of all nodes that are up, and verifies it. */
static struct certificate certify(struct rig *rig)
{
    struct certificate_part parts[NODES_WITH_SPARE];
    struct certificate certificate = {.parts = parts, .issuer = 1};
    for (node_id id = 1; id <= rig->world->nodes; id++) {
        if (!machine_is_live(&rig->world->machines[id]))
            continue;
        struct certificate_part part = part_of(rig, id);
        if (part.statement.slots_count > 0)
            parts[certificate.parts_count++] = part;
    }
    ck_assert_uint_gt(certificate.parts_count, 0);

    struct buf document = BUF_INIT;
    ck_assert_int_eq(certificate_write(&certificate, rig->key, &document, NULL), OK);
    struct bytes copy = arena_copy(&rig->arena, buf_bytes(&document));
    buf_done(&document);

    struct certificate verified;
    struct why why = {.text = ""};
    ck_assert_msg(certificate_verify(copy, &rig->arena, &verified, &why) == OK, "%s", why.text);
    return verified;
}

static uint64_t certified_purge_ms(struct rig *rig)
{
    struct certificate certificate = certify(rig);
    return certificate_sum(&certificate).purged_ms;
}

static void expect_same_signatures(struct rig *rig, const struct certificate *first)
{
    struct certificate again = certify(rig);
    for (int i = 0; i < REPLICAS; i++)
        ck_assert_mem_eq(again.parts[i].signature, first->parts[i].signature, CERTIFICATE_SIGNATURE_BYTES);
}

/* ---- when nodes sign -------------------------------------------------------------------------- */

START_TEST(nodes_sign_a_job_when_all_have_purged_it)
{
    struct rig rig;
    start_three_nodes(&rig);
    node_id follower = follower_of(&rig);
    ck_assert_uint_eq(signed_slots(&rig, rig.leader), NO_SLOT);

    /* The job erases a message in slot 0 while all nodes are up. */
    ck_assert_uint_eq(test_send(rig.world, rig.leader, "text"), 1);
    step_in_slot_0(&rig, BEGIN_ERASURE);
    world_run(rig.world, PURGE_MS);
    ck_assert_uint_eq(signed_slots(&rig, follower), SLOT_0);

    /* It reaches the other slots while a node is down. Its repetition in slot 0 changes nothing. */
    world_crash(rig.world, follower, MEMDISK_KEEP_ALL);
    world_run(rig.world, SETTLE_MS);
    step_everywhere(&rig, BEGIN_ERASURE);
    world_run(rig.world, PURGE_MS);
    ck_assert_uint_eq(signed_slots(&rig, rig.leader), SLOT_0);

    /* The node returns, and purges too. */
    test_start(rig.world, follower);
    world_run(rig.world, PURGE_MS);

    struct certificate certificate = certify(&rig);
    const struct certificate_statement *statement = &certificate.parts[1].statement;
    ck_assert_uint_eq(statement->slots_count, SLOTS);
    ck_assert_uint_eq(statement->slots[0].messages, 1);
    ck_assert_uint_eq(statement->slots[SLOTS - 1].purged_from.count, REPLICAS);
    ck_assert_uint_ge(statement->slots[0].purged_ms, statement->slots[0].ended_ms);
    ck_assert(bytes_is_equal(statement->job->origin.reason, bytes_of_string(REASON)));
    rig_done(&rig);
}
END_TEST

START_TEST(nodes_sign_a_job_when_they_have_purged_all_slots)
{
    struct rig rig;
    start_three_nodes(&rig);

    /* The job deletes nothing. But messages that were deleted earlier can be the user's, too. */
    step_everywhere(&rig, BEGIN_DELETE);
    world_run(rig.world, PURGE_MS);
    ck_assert_uint_eq(signed_slots(&rig, 1), NO_SLOT);

    /* A shorter deadline makes the routine purge due. */
    struct node_options options = rig.world->options.node;
    options.erase_deadline_ms = PURGE_MS / 2;
    for (node_id id = 1; id <= REPLICAS; id++)
        ck_assert_int_eq(node_tune(world_node(rig.world, id), &options, NULL), OK);
    world_run(rig.world, PURGE_MS);

    ck_assert_uint_eq(certify(&rig).parts_count, REPLICAS);
    rig_done(&rig);
}
END_TEST

START_TEST(a_cancelled_job_is_not_signed)
{
    struct rig rig;
    start_three_nodes(&rig);

    /* In slot 0 the cancel follows at once, before the job can end. */
    struct test_call begin;
    struct blob *command = encode_step(&rig, BEGIN_ERASURE);
    ck_assert_int_eq(test_call_command(rig.world, rig.leader, &begin, /* slot */ 0, command, CALL_MS), OK);
    step_in_slot_0(&rig, CANCEL_JOB);
    test_call_done(&begin);

    step_everywhere(&rig, BEGIN_ERASURE);
    world_run(rig.world, PURGE_MS);

    ck_assert_uint_eq(signed_slots(&rig, rig.leader), ALL_SLOTS & ~SLOT_0);
    rig_done(&rig);
}
END_TEST

/* ---- the rows of a certificate ---------------------------------------------------------------- */

/* Sends the first message of channel "c", with a client_msg_no. So each further call is a retry. */
static struct msg_append_result send_first_message(struct rig *rig)
{
    struct test_call call;
    call_command(rig, &call, /* slot */ 0, test_append("c", "text", /* client_msg_no */ "n1"));
    struct msg_append_result result = call.call.result->appends[0];
    test_call_done(&call);

    ck_assert_uint_eq(result.seq, 1);
    ck_assert_uint_eq(result.last_seq, 1);
    return result;
}

static void begin_to_erase_a_message(struct rig *rig)
{
    struct msg_append_result sent = send_first_message(rig);
    ck_assert(!sent.duplicate);
    ck_assert(!sent.deleted);
    step_everywhere(rig, BEGIN_ERASURE);
}

/* Returns the machine of a follower. */
static struct machine *start_with_purged_job(struct rig *rig)
{
    start_three_nodes(rig);
    begin_to_erase_a_message(rig);
    world_run(rig->world, PURGE_MS);
    rig->leader = world_elect(rig->world, /* slot */ 0);
    return &rig->world->machines[follower_of(rig)];
}

static void empty_cache(struct machine *machine)
{
    machine_slow_reads(machine, /* ms */ 0, /* loses a block at every n-th read */ UINT32_MAX);
}

/* Asks a node whose rows are not in memory, and whose read threads are stalled. */
static void start_asking_cold_node(struct rig *rig, struct test_call *call, struct machine *signer)
{
    empty_cache(signer);
    signer->are_reads_stalled = true;
    start_asking(rig, call, rig->leader, signer->id);
}

/* The read threads load the rows, but these leave the cache before the loop's next turn. */
static void prefetch_in_vain(struct machine *machine)
{
    machine->are_reads_stalled = false;
    while (machine_background(machine))
        continue;
    empty_cache(machine);
}

/* Counts the reads for which the node's loop has waited. */
static uint64_t waits_of_loop(struct machine *machine)
{
    return memdisk_bypassed(machine->disk);
}

START_TEST(the_loop_does_not_wait_for_the_rows_of_the_certificate_of_a_job)
{
    struct rig rig;
    struct machine *signer = start_with_purged_job(&rig);
    uint64_t waits = waits_of_loop(signer);

    struct test_call call;
    start_asking_cold_node(&rig, &call, signer);
    world_run(rig.world, ONE_TICK_MS);

    /* Sends go on meanwhile. */
    ck_assert_uint_eq(test_send(rig.world, rig.leader, "text"), 2);

    signer->are_reads_stalled = false;
    test_wait_ok(rig.world, &call, TEST_CALL_MS);
    ck_assert_uint_eq(waits_of_loop(signer), waits);
    test_call_done(&call);
    rig_done(&rig);
}
END_TEST

START_TEST(the_rows_of_the_certificate_of_a_job_are_read_again)
{
    struct rig rig;
    struct machine *signer = start_with_purged_job(&rig);
    struct test_call call;
    start_asking_cold_node(&rig, &call, signer);
    world_run(rig.world, /* ms */ 1);

    prefetch_in_vain(signer);
    uint64_t waits = waits_of_loop(signer);

    test_wait_ok(rig.world, &call, TEST_CALL_MS);
    ck_assert_uint_eq(waits_of_loop(signer), waits);
    test_call_done(&call);
    rig_done(&rig);
}
END_TEST

START_TEST(a_job_gets_its_certificate_if_the_rows_never_stay_in_the_cache)
{
    struct rig rig;
    struct machine *signer = start_with_purged_job(&rig);
    struct test_call call;
    start_asking_cold_node(&rig, &call, signer);

    for (int round = 0; round < 2 * NODE_PREFETCH_ROUNDS; round++) {
        world_run(rig.world, STEP_MS);
        prefetch_in_vain(signer);
        signer->are_reads_stalled = true;
    }

    /* The read threads are still stalled, so the loop has read the rows itself. */
    test_wait_ok(rig.world, &call, CALL_MS);

    signer->are_reads_stalled = false;
    test_call_done(&call);
    rig_done(&rig);
}
END_TEST

/* A part without the slot would say that the job is not purged there yet, and the client would wait for that. */
START_TEST(a_node_that_cannot_read_a_job_reports_the_error)
{
    struct rig rig;
    struct machine *signer = start_with_purged_job(&rig);
    ck_assert_uint_eq(signed_slots(&rig, signer->id), ALL_SLOTS);

    /* The block with the rows of jobs goes bad. */
    ck_assert(memdisk_spoil(signer->disk, STORE_USERS, /* first row */ 0, memdisk_rows(signer->disk, STORE_USERS)));
    struct test_call call;
    start_asking(&rig, &call, signer->id, signer->id);
    test_wait(rig.world, &call, TEST_CALL_MS);

    ck_assert_int_eq(call.call.err, ERR_CORRUPT);
    test_call_done(&call);
    rig_done(&rig);
}
END_TEST

/* Erases with a new job. Returns how many reads the leader's loop then needs to sign for that job, and to look for
 * something to purge. */
static unsigned count_reads_after_job(struct rig *rig, const char *job)
{
    struct node *node = world_node(rig->world, rig->leader);
    rig->job = job;
    step_everywhere(rig, BEGIN_ERASURE);
    world_run(rig->world, 2 * NODE_PURGE_WAIT_MS);

    atomic_uint reads = 0;
    store_count_reads(&reads);

    struct buf part = BUF_INIT;
    struct why why = {0};
    ck_assert_msg(attest(node, bytes_of_string(job), &part, &why) == OK, "%s", why.text);
    buf_done(&part);

    for (slot_id slot = 0; slot < SLOTS; slot++)
        purge_request_reread(&node->groups[slot]);
    node->now_ms += NODE_SECOND_MS; /* the purge looks once a second */
    purge_tick(node);
    node->now_ms -= NODE_SECOND_MS;

    store_count_reads(NULL);
    return reads;
}

START_TEST(ended_jobs_cost_the_loop_nothing)
{
    enum { JOBS = 50 };
    struct rig rig;
    start_three_nodes(&rig);
    unsigned reads_before = count_reads_after_job(&rig, "delete-1");

    char name[32];
    rig.job = name;
    for (int i = 0; i < JOBS; i++) {
        snprintf(name, sizeof(name), "delete-old-%d", i);
        step_everywhere(&rig, BEGIN_DELETE);
    }

    /* Less than one more read for each job. */
    ck_assert_uint_lt(count_reads_after_job(&rig, "delete-2"), reads_before + JOBS);
    rig_done(&rig);
}
END_TEST

/* ---- replicas that move ----------------------------------------------------------------------- */

static void change_members(struct rig *rig, struct node_member_change change)
{
    struct test_call call;
    ck_assert_int_eq(test_call_member(rig->world, rig->leader, &call, &change, TEST_CALL_MS), OK);
    test_wait_ok(rig->world, &call, TEST_CALL_MS);
    test_call_done(&call);
}

static void drain(struct rig *rig, node_id id)
{
    change_members(rig, (struct node_member_change){.what = NODE_MEMBER_DRAIN, .id = id});
}

static node_id node_without_slot_0(struct rig *rig)
{
    node_id id = 1;
    while (slot_0_at(rig, id)->holds)
        id++;
    return id;
}

static node_id follower_of_slot_0(struct rig *rig)
{
    node_id id = 1;
    while (id == rig->leader || !slot_0_at(rig, id)->holds)
        id++;
    return id;
}

/* Begins to move slot 0 to the node that lacks it. The log is shortened first, so that this takes a full copy. */
static void move_slot_0(struct rig *rig)
{
    struct test_call call = {.call = {.kind = NODE_CALL_COMPACT, .slot = 0}};
    ck_assert_int_eq(test_call_start(rig->world, rig->leader, &call, CALL_MS), OK);
    test_wait_ok(rig->world, &call, CALL_MS);
    test_call_done(&call);

    drain(rig, follower_of_slot_0(rig));
}

static bool is_installing(void *group)
{
    return ((struct group *)group)->state == REPLICA_INSTALLING;
}

static bool is_removing(void *group)
{
    return ((struct group *)group)->state == REPLICA_REMOVING;
}

START_TEST(no_node_signs_while_one_has_a_cancelled_copy)
{
    enum { MESSAGES = 300, COPY_REMAINS_MS = 8000 };
    struct rig rig;
    start_four_nodes(&rig);
    struct group *copy = slot_0_at(&rig, node_without_slot_0(&rig));
    for (int i = 0; i < MESSAGES; i++)
        (void)test_send(rig.world, rig.leader, "text");

    /* A move is cancelled during its copy. */
    move_slot_0(&rig);
    uint64_t revision = node_members(world_node(rig.world, rig.leader))->operation.revision;
    ck_assert(world_run_until(rig.world, 4 * SETTLE_MS, is_installing, copy));
    world_run(rig.world, ONE_TICK_MS);
    change_members(&rig, (struct node_member_change){.what = NODE_MEMBER_CANCEL, .id = 1, .revision = revision});

    /* The copy has messages, but applies no entry. So it does not learn of the erasure. */
    step_everywhere(&rig, BEGIN_ERASURE);
    world_run(rig.world, COPY_REMAINS_MS);
    ck_assert_int_eq(copy->state, REPLICA_INSTALLING);
    ck_assert_uint_eq(copy->applied, 0);

    for (node_id id = 1; id <= NODES_WITH_SPARE; id++)
        ck_assert_uint_eq(signed_slots(&rig, id) & SLOT_0, NO_SLOT);

    /* There is a certificate when the copy is removed and purged. */
    world_run(rig.world, PURGE_MS);
    (void)certify(&rig);
    rig_done(&rig);
}
END_TEST

/* Whether the node's index of users has u1. */
static bool knows_u1(struct rig *rig, node_id id)
{
    struct row_user_channel row;
    struct store *store = world_node(rig->world, id)->store;
    return store_get_user_channel(store, /* snapshot */ NULL, /* slot */ 0, bytes_of_string("u1"), test_channel("c"),
                                  &row) == OK;
}

START_TEST(a_first_copy_that_begins_again_leaves_no_erased_user)
{
    enum { OTHER_USERS = 100, COPY_MS = 300 * NODE_SECOND_MS };
    struct rig rig;
    start_four_nodes(&rig);
    node_id receiver = node_without_slot_0(&rig);
    commit(&rig, /* slot */ 0, test_append_as("u1", "c"));
    for (int i = 0; i < OTHER_USERS; i++) { /* they follow u1 in the copy */
        char user[16];
        snprintf(user, sizeof(user), "v%03d", i);
        commit(&rig, /* slot */ 0, test_append_as(user, "c"));
    }

    /* A new replica crashes during its first copy. It has the name of u1, and has never applied an entry. */
    move_slot_0(&rig);
    for (int ms = 0; ms < COPY_MS && !knows_u1(&rig, receiver); ms += STEP_MS)
        world_run(rig.world, STEP_MS);
    ck_assert_uint_eq(slot_0_at(&rig, receiver)->applied, 0);
    world_crash(rig.world, receiver, MEMDISK_KEEP_ALL);
    world_run(rig.world, 3 * NODE_CATCHUP_IDLE_MS); /* the sender gives up */

    /* The others erase u1 meanwhile. */
    step_in_slot_0(&rig, BEGIN_ERASURE);
    commit(&rig, /* slot */ 0, test_delete("c", 1, 1));
    step_in_slot_0(&rig, END_JOB);
    raft_index ended = test_state(rig.world, rig.leader).applied_index;
    ck_assert(!knows_u1(&rig, rig.leader));
    world_run(rig.world, 3 * NODE_PURGE_WAIT_MS);

    /* The replica returns, gets a second copy, and reports the erasure as purged. */
    test_start(rig.world, receiver);
    ck_assert(knows_u1(&rig, receiver));
    struct group *group = slot_0_at(&rig, receiver);
    for (int ms = 0; ms < 2 * COPY_MS && purge_done_through(group, PURGE_ERASURES) < ended; ms += NODE_SECOND_MS)
        world_run(rig.world, NODE_SECOND_MS);
    ck_assert_uint_ge(purge_done_through(group, PURGE_ERASURES), ended);

    /* The name from the first copy has left its rows and its files. */
    ck_assert(!knows_u1(&rig, receiver));
    ck_assert_uint_eq(test_state(rig.world, receiver).floor, 0); /* a floor would make it purge the whole slot */
    ck_assert_uint_eq(memdisk_count_old_names(rig.world->machines[receiver].disk, /* slot */ 0), 0);
    rig_done(&rig);
}
END_TEST

static void count_in_slot_0(struct bytes key, uint64_t version, void *count)
{
    (void)version;
    *(uint32_t *)count += key.data[0] == 0 && key.data[1] == 0; /* a key begins with its slot */
}

/* Counts the removed messages of slot 0 that are still in the node's files. */
static uint32_t count_leftovers(struct rig *rig, node_id id)
{
    uint32_t count = 0;
    memdisk_visit_leftovers(rig->world->machines[id].disk, count_in_slot_0, &count);
    return count;
}

enum { NOT_LISTED = 0 };

/* Returns what the status of the delete with this index in slot 0 says about node `id`. Its field `node` may be
 * NOT_LISTED. */
static struct node_admin_item status_of(struct rig *rig, node_id at, raft_index index, node_id id)
{
    struct test_call call = {.call = {.kind = NODE_CALL_REPLICAS, .replicas.delete_index = index}};
    ck_assert_int_eq(test_call_start(rig->world, at, &call, CALL_MS), OK);
    test_wait_ok(rig->world, &call, CALL_MS);

    struct node_admin_item ret = {.node = NOT_LISTED};
    for (uint32_t i = 0; i < call.call.admin->items_count; i++)
        if (call.call.admin->items[i].node == id)
            ret = call.call.admin->items[i];
    test_call_done(&call);
    return ret;
}

START_TEST(a_former_replica_counts_for_deletes_until_it_has_purged)
{
    struct rig rig;
    start_four_nodes(&rig);
    (void)test_send(rig.world, rig.leader, "text");
    const struct members_replica_set before = slot_0_at(&rig, rig.leader)->replica_set;
    node_id stranger = node_without_slot_0(&rig);

    /* Slot 0 loses one of its replicas. */
    change_members(&rig, (struct node_member_change){.what = NODE_MEMBER_PLAN, .id = 1, .replica_count = REPLICAS - 1});
    world_run(rig.world, SETTLE_MS);
    const struct members_replica_set *after = &world_table(rig.world)->replica_sets[0];
    ck_assert(!members_has(after, stranger));
    node_id stays = after->ids[0], former = 1;
    while (!members_has(&before, former) || members_has(after, former))
        former++;
    raft_index index = slot_0_at(&rig, stays)->applied;

    /* The status of a delete lists that node as not purged, and leaves out the node that never had the slot. */
    struct node_admin_item status = status_of(&rig, stays, index, former);
    ck_assert_str_eq(status.skipped_reason, NODE_FORMER_REPLICA);
    ck_assert_uint_ge(status.applied, index);
    ck_assert_uint_lt(status.purged[PURGE_ERASURES], index);
    ck_assert_uint_eq(status_of(&rig, stays, index, stranger).node, NOT_LISTED);

    /* It also lists the node while that is down. */
    world_crash(rig.world, former, MEMDISK_KEEP_ALL);
    ck_assert(status_of(&rig, stays, index, former).is_silent);

    /* As soon as the node is no longer listed, its files are clean. */
    test_start(rig.world, former);
    world_run(rig.world, SETTLE_MS);
    for (int ms = 0; ms < PURGE_MS && status_of(&rig, stays, index, former).node != NOT_LISTED; ms += ONE_TICK_MS)
        world_run(rig.world, ONE_TICK_MS);
    ck_assert_uint_eq(count_leftovers(&rig, former), 0);
    ck_assert_int_eq(slot_0_at(&rig, former)->state, REPLICA_REMOVED);
    ck_assert_uint_eq(status_of(&rig, stays, index, former).node, NOT_LISTED);
    rig_done(&rig);
}
END_TEST

START_TEST(a_certificate_needs_no_particular_node)
{
    struct rig rig;
    start_four_nodes(&rig);
    step_everywhere(&rig, BEGIN_ERASURE);
    world_run(rig.world, PURGE_MS);
    uint64_t purged_ms = certified_purge_ms(&rig);

    /* Each node is down once. */
    for (node_id id = 1; id <= NODES_WITH_SPARE; id++) {
        world_crash(rig.world, id, MEMDISK_KEEP_ALL);
        world_run(rig.world, SETTLE_MS);
        ck_assert_uint_eq(certified_purge_ms(&rig), purged_ms);
        test_start(rig.world, id);
        world_run(rig.world, SETTLE_MS);
    }

    /* One is drained. So the others also sign for slots that they did not have at the time of the purge. */
    rig.leader = world_elect(rig.world, /* slot */ 0);
    node_id drained = follower_of(&rig);
    drain(&rig, drained);
    world_run(rig.world, PURGE_MS);

    ck_assert_uint_eq(signed_slots(&rig, drained), NO_SLOT);
    struct certificate later = certify(&rig);
    ck_assert_uint_eq(later.parts_count, REPLICAS);
    ck_assert_uint_eq(certificate_sum(&later).purged_ms, purged_ms);
    rig_done(&rig);
}
END_TEST

START_TEST(a_replica_is_purged_after_its_rows_are_removed)
{
    enum { SLOW_WRITE_MS = 20 };
    struct rig rig;
    start_four_nodes(&rig);
    node_id leaving = follower_of_slot_0(&rig);
    struct machine *machine = &rig.world->machines[leaving];
    struct group *group = slot_0_at(&rig, leaving);

    /* Slot 0 has a message, and the other slots wait for the routine purge. */
    (void)test_send(rig.world, rig.leader, "text");
    for (slot_id slot = 1; slot < SLOTS; slot++)
        commit(&rig, slot, encode_step(&rig, BEGIN_DELETE));
    world_run(rig.world, 2 * SETTLE_MS);

    /* That purge becomes due while the removal of slot 0 waits for the disk. */
    machine->slow_ms = SLOW_WRITE_MS;
    drain(&rig, leaving);
    ck_assert(world_run_until(rig.world, PURGE_MS, is_removing, group));
    machine->is_disk_stalled = true;
    machine->node->options.erase_deadline_ms = NODE_SECOND_MS;
    world_run(rig.world, SETTLE_MS);
    ck_assert_int_eq(group->state, REPLICA_REMOVING);

    machine->is_disk_stalled = false;
    world_run(rig.world, PURGE_MS);

    /* The node reports slot 0 as purged, and that is true. */
    ck_assert_ptr_null(purge_find_leftover(group));
    ck_assert_uint_eq(count_leftovers(&rig, leaving), 0);
    rig_done(&rig);
}
END_TEST

/* ---- what follows an erasure ------------------------------------------------------------------ */

/* Sends the erased text again, without its client_msg_no and with a condition that fails. */
static void send_refused(struct rig *rig, slot_id slot)
{
    enum { WRONG_SEQ = 99 };
    char name[16];
    unsigned number = 0;
    do
        snprintf(name, sizeof(name), "c%u", number++);
    while (channel_slot(test_channel(name), SLOTS) != slot);

    const struct message_body message = {.from_uid = bytes_of_string("u1"), .payload = bytes_of_string("text")};
    const struct command_part part = {.channel = test_channel(name),
                                      .has_expected_last_seq = true,
                                      .expected_last_seq = WRONG_SEQ,
                                      .messages = &message,
                                      .messages_count = 1};
    const struct command command = {.kind = COMMAND_APPEND, .append = {.parts = &part, .parts_count = 1}};

    struct test_call call;
    call_command(rig, &call, slot, command_encode(&command));
    ck_assert_int_eq(call.call.result->appends[0].err, ERR_SEQ_MISMATCH);
    test_call_done(&call);
}

START_TEST(retries_and_refusals_neither_delay_nor_change_a_certificate)
{
    enum { REFUSALS = 50, REFUSE_EVERY_MS = 200, RETRIES = 10 };
    struct rig rig;
    start_three_nodes(&rig);
    begin_to_erase_a_message(&rig);

    /* Refused sends keep coming during the purge. */
    for (slot_id i = 0; i < REFUSALS; i++) {
        send_refused(&rig, i % SLOTS);
        world_run(rig.world, REFUSE_EVERY_MS);
    }
    struct certificate first = certify(&rig);
    uint64_t purges = test_metrics(rig.world, rig.leader).purges_total;

    /* More of them follow, and retries of the erased send. */
    for (slot_id i = 0; i < RETRIES; i++) {
        send_refused(&rig, i % SLOTS);
        struct msg_append_result retried = send_first_message(&rig);
        ck_assert(retried.duplicate);
        ck_assert(retried.deleted);

        expect_same_signatures(&rig, &first);
        world_run(rig.world, SETTLE_MS);
    }

    /* Neither they nor the requests for the certificate have started a purge. */
    ck_assert_uint_eq(test_metrics(rig.world, rig.leader).purges_total, purges);
    rig_done(&rig);
}
END_TEST

START_TEST(the_end_of_a_block_does_not_change_a_certificate)
{
    struct rig rig;
    start_three_nodes(&rig);
    step_everywhere(&rig, BEGIN_BLOCKING_ERASURE);
    world_run(rig.world, PURGE_MS);
    struct certificate first = certify(&rig);
    ck_assert(first.parts[0].statement.job->has_blocked);

    step_everywhere(&rig, UNBLOCK_USER);

    expect_same_signatures(&rig, &first);
    rig_done(&rig);
}
END_TEST

START_TEST(a_change_after_the_end_does_not_delay_a_certificate)
{
    struct rig rig;
    start_three_nodes(&rig);

    /* The job deletes nothing and ends, but readers delay its purge. */
    struct store_snapshot *readers[REPLICAS + 1];
    for (node_id id = 1; id <= REPLICAS; id++)
        readers[id] = store_snapshot_new(world_node(rig.world, id)->store);
    step_in_slot_0(&rig, BEGIN_BLOCKING_ERASURE);
    world_run(rig.world, NODE_PURGE_WAIT_MS);
    ck_assert_uint_eq(signed_slots(&rig, rig.leader), NO_SLOT);

    /* It changes meanwhile, so the leader waits for the purge of this change too. */
    step_in_slot_0(&rig, UNBLOCK_USER);
    for (node_id id = 1; id <= REPLICAS; id++)
        store_snapshot_free(world_node(rig.world, id)->store, readers[id]);
    world_run(rig.world, PURGE_MS);

    ck_assert_uint_eq(signed_slots(&rig, rig.leader), SLOT_0);
    rig_done(&rig);
}
END_TEST

START_TEST(a_change_after_the_end_is_purged_at_once)
{
    struct rig rig;
    start_three_nodes(&rig);
    step_in_slot_0(&rig, BEGIN_BLOCKING_ERASURE);
    world_run(rig.world, PURGE_MS);
    ck_assert_uint_eq(signed_slots(&rig, rig.leader), SLOT_0);

    step_in_slot_0(&rig, UNBLOCK_USER);
    world_run(rig.world, PURGE_MS); /* much less than until the next routine purge */

    uint64_t unpurged_index;
    struct msg *msg = world_node(rig.world, rig.leader)->msg;
    ck_assert_int_eq(msg_find_unpurged_job(msg, /* slot */ 0, /* floor */ 0, UINT64_MAX, &unpurged_index), OK);
    ck_assert_uint_eq(unpurged_index, 0);
    rig_done(&rig);
}
END_TEST

START_TEST(the_time_of_a_purge_survives_later_ones_and_a_restart)
{
    enum { LATER_JOBS = 100 };
    struct rig rig;
    start_three_nodes(&rig);
    const char *first_job = rig.job;
    step_everywhere(&rig, BEGIN_ERASURE);
    world_run(rig.world, PURGE_MS);
    struct certificate first = certify(&rig);

    /* Each later job has a purge of its own. */
    char name[32];
    rig.job = name;
    for (int i = 0; i < LATER_JOBS; i++) {
        snprintf(name, sizeof(name), "delete-later-%d", i);
        step_everywhere(&rig, BEGIN_ERASURE);
        world_run(rig.world, SETTLE_MS);
    }
    ck_assert_uint_gt(certified_purge_ms(&rig), certificate_sum(&first).purged_ms);

    world_crash(rig.world, follower_of(&rig), MEMDISK_KEEP_ALL);
    test_start(rig.world, follower_of(&rig));
    world_run(rig.world, PURGE_MS);

    /* The signatures cover the times. */
    rig.job = first_job;
    expect_same_signatures(&rig, &first);
    rig_done(&rig);
}
END_TEST

START_TEST(a_certificate_has_no_prefix_even_if_the_row_has)
{
    struct rig rig;
    struct command_delete_job begin = BEGIN_ERASURE;
    begin.selection.channel_prefix = bytes_of_string("acme/u1/");
    start_three_nodes(&rig);
    step_everywhere(&rig, begin);
    world_run(rig.world, PURGE_MS);

    const struct selection *certified = &certify(&rig).parts[0].statement.job->selection;
    ck_assert_uint_eq(certified->channel_prefix.len, 0);
    ck_assert_uint_eq(certified->withheld, SELECTION_FROM_UID | SELECTION_CHANNEL_PREFIX);
    rig_done(&rig);
}
END_TEST

static bool is_marked(struct rig *rig, uint64_t time_ms)
{
    const struct msg_written message = {test_channel("archive"), bytes_of_string("u1"), .time_ms = time_ms};
    struct msg_answer answer;
    ck_assert_int_eq(node_ask(world_node(rig->world, rig->leader),
                              &(struct msg_query){MSG_QUERY_ERASED, .erased = {&message, .count = 1}}, &rig->arena,
                              &answer, NULL),
                     OK);
    return answer.erased.data[0] != MSG_NOT_ERASED;
}

/* Returns the timestamp of a new message of the user in this slot. */
static uint64_t send_in_slot(struct rig *rig, slot_id slot)
{
    char name[] = "c0";
    while (channel_slot(test_channel(name), SLOTS) != slot)
        name[1]++;

    struct test_call call;
    call_command(rig, &call, slot, test_append_as("u1", name));
    uint64_t ret = call.call.result->appends[0].timestamp_ms;
    test_call_done(&call);
    world_run(rig->world, ONE_TICK_MS);
    return ret;
}

/* The user writes on while the job reaches one slot after the other. The last step of the beginning is lost. */
START_TEST(the_marks_cover_all_that_a_job_has_deleted)
{
    struct rig rig;
    struct test_call call;
    struct command begin = {COMMAND_DELETE_JOB, COMMAND_MARKED, .delete_job = BEGIN_ERASURE};
    begin.delete_job.job = bytes_of_string("delete-1");
    begin.delete_job.selection = (struct selection){.from_uid = bytes_of_string("u1"), .has_level_3 = true};
    start_three_nodes(&rig);

    call_command(&rig, &call, 0, command_encode(&begin));
    begin.delete_job.began_ms = call.call.result->job.began_ms;
    test_call_done(&call);
    world_run(rig.world, PURGE_MS);

    uint64_t deleted_ms[SLOTS], kept_ms = 0;
    for (slot_id slot = 1; slot < SLOTS; slot++) {
        deleted_ms[slot] = send_in_slot(&rig, slot);
        commit(&rig, slot, command_encode(&begin));
        world_run(rig.world, ONE_TICK_MS);
        kept_ms = send_in_slot(&rig, slot);
    }
    world_run(rig.world, PURGE_MS);

    struct certificate certificate = certify(&rig);
    ck_assert_uint_eq(certificate_sum(&certificate).messages, SLOTS - 1);
    for (slot_id slot = 1; slot < SLOTS; slot++)
        ck_assert(is_marked(&rig, deleted_ms[slot]));
    ck_assert(!is_marked(&rig, kept_ms));
    rig_done(&rig);
}
END_TEST

/* ---- how long an erasure stays ---------------------------------------------------------------- */

enum { RETENTION_MS = 60000, COLLECTED_MS = 3 * RETENTION_MS };
enum copy { BACKUP_IS_SAVED, SCHEDULE_ENDS, COPIES };

static void start_short_lived(struct rig *rig)
{
    struct world_options options;
    world_options_init(&options, REPLICAS, /* seed */ 11);
    options.node.delete_log_retention_ms = RETENTION_MS;
    rig_init(rig, &options);
}

static void change_outside(struct rig *rig, struct outside_change change)
{
    change.kept_days = 1;
    commit(rig, /* slot */ 0, command_encode(&(struct command){COMMAND_OUTSIDE, .outside = change}));
}

/* Saves a backup that has all of the slots in the set, and nothing of the others. */
static void save_backup(struct rig *rig, unsigned slots)
{
    uint64_t indexes[SLOTS] = {0};
    for (slot_id slot = 0; slot < SLOTS; slot++)
        if (slots & 1u << slot)
            indexes[slot] = world_node(rig->world, 1)->groups[slot].applied;
    const struct saved_slots saved = {node_history(world_node(rig->world, 1)), indexes, SLOTS};
    change_outside(rig, (struct outside_change){OUTSIDE_SAVED, .saved = saved});
}

/* A job is open in one slot, or a single delete is. The certificate is there until some time after that has ended. */
START_TEST(an_open_erasure_never_expires)
{
    for (int round = 0; round < 2 * COPIES; round++) {
        enum copy copy = round / 2;
        bool is_job = round % 2 == 0;
        struct rig rig;
        char delete_id[32];
        start_short_lived(&rig);
        change_outside(&rig, (struct outside_change){.step = OUTSIDE_START_SCHEDULE});

        ck_assert_uint_eq(test_send(rig.world, rig.leader, "text"), 1);
        if (is_job) {
            step_everywhere(&rig, BEGIN_ERASURE);
        } else {
            (void)snprintf(delete_id, sizeof(delete_id), "0-%" PRIu64,
                           test_commit(rig.world, rig.leader, 0, test_erase("c", 1)));
            rig.job = delete_id;
        }
        world_run(rig.world, SETTLE_MS);
        save_backup(&rig, ALL_SLOTS & ~SLOT_0);
        world_run(rig.world, COLLECTED_MS);

        if (copy == BACKUP_IS_SAVED)
            save_backup(&rig, ALL_SLOTS);
        else
            change_outside(&rig, (struct outside_change){.step = OUTSIDE_END_SCHEDULE});
        world_run(rig.world, RETENTION_MS - 2 * NODE_CONSUMERS_INTERVAL_MS);
        ck_assert_msg(signed_slots(&rig, 1) == (is_job ? ALL_SLOTS : SLOT_0), "round %d", round);

        world_run(rig.world, COLLECTED_MS);
        ck_assert_msg(signed_slots(&rig, 1) == NO_SLOT, "round %d", round);
        rig_done(&rig);
    }
}
END_TEST

START_TEST(a_dead_consumer_keeps_no_record)
{
    static const uint64_t indexes[SLOTS];
    struct rig rig;
    start_short_lived(&rig);
    const struct consumer stated = {.name = bytes_of_string("search"),
                                    .cluster = node_history(world_node(rig.world, 1)),
                                    .indexes = indexes,
                                    .slots_count = SLOTS};
    commit(&rig, /* slot */ 0,
           command_encode(&(struct command){COMMAND_CONSUMER, .consumer = {CONSUMER_CREATE, stated}}));
    step_everywhere(&rig, BEGIN_ERASURE);
    world_run(rig.world, SETTLE_MS);
    ck_assert_uint_eq(signed_slots(&rig, 1), ALL_SLOTS);

    world_run(rig.world, COLLECTED_MS);
    ck_assert_uint_eq(signed_slots(&rig, 1), NO_SLOT);
    rig_done(&rig);
}
END_TEST

/* The backups have passed the first two jobs, but not the user's. */
START_TEST(the_jobs_of_a_case_stay_together)
{
    struct rig rig;
    struct command_delete_job other = BEGIN_ERASURE, own, user = BEGIN_ERASURE;
    other.selection.channel_prefix = bytes_of_string("own/");
    own = other;
    own.selection.case_id = user.selection.case_id = bytes_of_string("case");
    own.selection.token_prefix = own.selection.channel_prefix;
    start_short_lived(&rig);
    change_outside(&rig, (struct outside_change){.step = OUTSIDE_START_SCHEDULE});

    const struct command_delete_job *begins[] = {&other, &own, &user};
    static const char *const ids[] = {"delete-other", "delete-own", "delete-user"};
    for (size_t i = 0; i < ARRAY_LEN(ids); i++) {
        rig.job = ids[i];
        step_everywhere(&rig, *begins[i]);
        world_run(rig.world, SETTLE_MS);
        if (begins[i] != &user)
            save_backup(&rig, ALL_SLOTS);
    }
    world_run(rig.world, COLLECTED_MS);
    for (size_t i = 0; i < ARRAY_LEN(ids); i++) {
        rig.job = ids[i];
        ck_assert_uint_eq(signed_slots(&rig, 1), i == 0 ? NO_SLOT : ALL_SLOTS);
    }
    rig_done(&rig);
}
END_TEST

/* The erasure is closed while no node runs, as far as the nodes can tell. */
START_TEST(a_restart_does_not_shorten_the_time_to_fetch_a_certificate)
{
    struct rig rig;
    start_short_lived(&rig);
    change_outside(&rig, (struct outside_change){.step = OUTSIDE_START_SCHEDULE});
    step_everywhere(&rig, BEGIN_ERASURE);
    world_run(rig.world, SETTLE_MS);
    save_backup(&rig, ALL_SLOTS);

    for (node_id id = 1; id <= REPLICAS; id++)
        world_stop(rig.world, id);
    world_advance(rig.world, 2ull * 3600 * 1000000);
    for (node_id id = 1; id <= REPLICAS; id++)
        test_start(rig.world, id);
    world_run(rig.world, RETENTION_MS - NODE_CONSUMERS_INTERVAL_MS);
    ck_assert_uint_eq(signed_slots(&rig, 1), ALL_SLOTS);

    world_run(rig.world, /* until the expiry time has caught up */ 15 * 60000 + COLLECTED_MS);
    ck_assert_uint_eq(signed_slots(&rig, 1), NO_SLOT);
    rig_done(&rig);
}
END_TEST

Suite *suite_attest(void)
{
    return UNIT_SUITE(
        "attest", 60, nodes_sign_a_job_when_all_have_purged_it, nodes_sign_a_job_when_they_have_purged_all_slots,
        a_cancelled_job_is_not_signed, the_loop_does_not_wait_for_the_rows_of_the_certificate_of_a_job,
        the_rows_of_the_certificate_of_a_job_are_read_again,
        a_job_gets_its_certificate_if_the_rows_never_stay_in_the_cache, a_node_that_cannot_read_a_job_reports_the_error,
        ended_jobs_cost_the_loop_nothing, no_node_signs_while_one_has_a_cancelled_copy,
        a_first_copy_that_begins_again_leaves_no_erased_user, a_former_replica_counts_for_deletes_until_it_has_purged,
        a_certificate_needs_no_particular_node, a_replica_is_purged_after_its_rows_are_removed,
        retries_and_refusals_neither_delay_nor_change_a_certificate, the_end_of_a_block_does_not_change_a_certificate,
        a_change_after_the_end_does_not_delay_a_certificate, a_change_after_the_end_is_purged_at_once,
        the_time_of_a_purge_survives_later_ones_and_a_restart, a_certificate_has_no_prefix_even_if_the_row_has,
        the_marks_cover_all_that_a_job_has_deleted, an_open_erasure_never_expires, a_dead_consumer_keeps_no_record,
        the_jobs_of_a_case_stay_together, a_restart_does_not_shorten_the_time_to_fetch_a_certificate);
}
