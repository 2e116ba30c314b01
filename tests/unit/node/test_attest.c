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

enum { SLOTS = 4, NODES = 3, PURGE_MS = 120 * 1000 };

struct rig {
    struct world *world;
    struct certificate_key *key;
    char *folder;
    const char *job;
    bool blocks;    /* the job does */
    node_id leader; /* of slot 0 */
};

static struct rig rig_of(uint32_t nodes)
{
    struct rig rig = {.folder = unit_temp_dir(), .job = "delete-1"};
    char path[4096];
    struct world_options options;
    snprintf(path, sizeof(path), "%s/key", rig.folder);
    ck_assert_int_eq(certificate_key_open(path, &rig.key, NULL), OK);
    world_options_init(&options, nodes, 11);
    options.node.slot_count = SLOTS;
    if (nodes > NODES) { /* slots can move, and slowly */
        options.has_handshakes = true;
        options.node.replica_count = NODES;
        options.node.catchup_chunk_rows = 1;
        options.node.catchup_bytes_per_s = 1000;
    }
    options.key = rig.key;
    rig.world = test_world_of(&options, &rig.leader);
    world_run(rig.world, 2000);
    return rig;
}

static struct rig rig_new(void)
{
    return rig_of(NODES);
}

static void rig_free(struct rig *rig)
{
    world_free(rig->world);
    certificate_key_free(rig->key);
    free(rig->folder);
}

/* Proposes a step of the job in a slot. */
static void start_step(struct rig *rig, struct test_call *call, slot_id slot, enum delete_job_step step, bool erases)
{
    struct command command = {.kind = COMMAND_DELETE_JOB,
                              .delete_job = {.step = (uint8_t)step, .job = bytes_of_string(rig->job)}};
    if (step == DELETE_JOB_BEGIN) {
        command.delete_job.selection.from_uid = bytes_of_string("u1");
        command.delete_job.origin.reason = bytes_of_string("request 17");
        command.delete_job.erases = erases;
        command.delete_job.blocks = rig->blocks;
    } else if (step == DELETE_JOB_UNBLOCK) {
        command.delete_job.job = BYTES_NONE;
        command.delete_job.selection.from_uid = bytes_of_string("u1");
    }
    ck_assert_int_eq(test_call_command(rig->world, rig->leader, call, slot, command_encode(&command), 9000), OK);
}

static void step_in(struct rig *rig, slot_id slot, enum delete_job_step step, bool erases)
{
    struct test_call call;
    start_step(rig, &call, slot, step, erases);
    test_wait(rig->world, &call, 9000);
    ck_assert_msg(call.call.err == OK, "%s", call.call.why.text);
    test_call_done(&call);
}

static void step_everywhere(struct rig *rig, enum delete_job_step step, bool erases)
{
    for (slot_id slot = 0; slot < SLOTS; slot++)
        step_in(rig, slot, step, erases);
}

/* Asks a node for its part. */
static struct certificate_part ask(struct rig *rig, node_id node, struct arena *arena)
{
    struct test_call call;
    struct certificate_part part;
    ck_assert_int_eq(test_call_job(rig->world, node, &call, node, NODE_JOB_ASK_ATTEST, rig->job, 5000), OK);
    test_wait(rig->world, &call, 5000);
    ck_assert_msg(call.call.err == OK, "%s", call.call.why.text);
    ck_assert(node_attested_decode(blob_bytes(call.call.answer), arena, &part));
    test_call_done(&call);
    return part;
}

/* Returns the slots for which a node signs, one bit for each. */
static unsigned signed_slots(struct rig *rig, node_id node)
{
    struct arena arena;
    unsigned ret = 0;
    arena_init(&arena);
    struct certificate_part part = ask(rig, node, &arena);
    for (uint32_t i = 0; i < part.statement.slots_count; i++)
        ret |= 1u << part.statement.slots[i].slot;
    arena_done(&arena);
    return ret;
}

/* Makes the certificate of all nodes that are up, and verifies it. */
static struct certificate certify(struct rig *rig, struct arena *arena)
{
    struct certificate_part parts[NODES + 1];
    struct certificate certificate = {.parts = parts, .issuer = 1}, ret;
    struct why why = {.text = ""};
    struct buf document = BUF_INIT;
    for (node_id node = 1; node <= rig->world->nodes; node++) {
        if (machine_is_live(&rig->world->machines[node])) {
            parts[certificate.parts_count] = ask(rig, node, arena);
            certificate.parts_count += parts[certificate.parts_count].statement.slots_count > 0;
        }
    }
    ck_assert_uint_gt(certificate.parts_count, 0);
    ck_assert_int_eq(certificate_write(&certificate, rig->key, &document, NULL), OK);
    struct bytes copy = arena_copy(arena, buf_bytes(&document));
    buf_done(&document);
    ck_assert_msg(certificate_verify(copy, arena, &ret, &why) == OK, "%s", why.text);
    return ret;
}

START_TEST(nodes_sign_a_job_when_all_have_purged_it)
{
    struct rig rig = rig_new();
    struct arena arena;
    arena_init(&arena);
    node_id follower = node_after(rig.leader, NODES);
    ck_assert_uint_eq(signed_slots(&rig, rig.leader), 0);
    ck_assert_uint_eq(test_send(rig.world, rig.leader, "text"), 1);
    step_in(&rig, 0, DELETE_JOB_BEGIN, true);
    world_run(rig.world, PURGE_MS);
    ck_assert_uint_eq(signed_slots(&rig, follower), 1);
    world_crash(rig.world, follower, MEMDISK_KEEP_ALL);
    world_run(rig.world, 5000);
    step_everywhere(&rig, DELETE_JOB_BEGIN, true); /* repeated in slot 0 */
    world_run(rig.world, PURGE_MS);
    ck_assert_uint_eq(signed_slots(&rig, rig.leader), 1);
    test_start(rig.world, follower);
    world_run(rig.world, PURGE_MS);
    struct certificate found = certify(&rig, &arena);
    const struct certificate_statement *statement = &found.parts[1].statement;
    ck_assert_uint_eq(statement->slots_count, SLOTS);
    ck_assert_uint_eq(statement->slots[0].messages, 1);
    ck_assert_uint_eq(statement->slots[3].purged_from.count, NODES);
    ck_assert_uint_ge(statement->slots[0].purged_ms, statement->slots[0].ended_ms);
    ck_assert(bytes_is_equal(statement->job->origin.reason, bytes_of_string("request 17")));
    arena_done(&arena);
    rig_free(&rig);
}
END_TEST

static void send_named(struct rig *rig, bool is_retry)
{
    struct test_call call;
    ck_assert_int_eq(test_call_command(rig->world, rig->leader, &call, 0, test_append("c", "text", "n1"), 9000), OK);
    test_wait(rig->world, &call, 9000);
    ck_assert_int_eq(call.call.err, OK);
    const struct msg_append_result *result = &call.call.result->appends[0];
    ck_assert(result->seq == 1 && result->last_seq == 1 && result->duplicate == is_retry &&
              result->deleted == is_retry);
    test_call_done(&call);
}

static struct rig rig_with_erased_message(void)
{
    struct rig rig = rig_new();
    send_named(&rig, false);
    step_everywhere(&rig, DELETE_JOB_BEGIN, true);
    world_run(rig.world, PURGE_MS);
    rig.leader = world_elect(rig.world, 0);
    return rig;
}

START_TEST(the_loop_does_not_wait_for_the_rows_of_the_certificate_of_a_job)
{
    struct rig rig = rig_with_erased_message();
    node_id follower = node_after(rig.leader, NODES);
    struct machine *machine = &rig.world->machines[follower];
    struct test_call call;
    machine_slow_reads(machine, 0, UINT32_MAX);
    machine->are_reads_stalled = true;
    uint64_t bypassed = memdisk_bypassed(machine->disk);
    ck_assert_int_eq(test_call_job(rig.world, rig.leader, &call, follower, NODE_JOB_ASK_ATTEST, rig.job, 5000), OK);
    world_run(rig.world, 100);
    ck_assert_uint_eq(test_send(rig.world, rig.leader, "text"), 2);
    machine->are_reads_stalled = false;
    test_wait(rig.world, &call, 5000);
    ck_assert_msg(call.call.err == OK, "%s", call.call.why.text);
    ck_assert_uint_eq(memdisk_bypassed(machine->disk), bypassed);
    test_call_done(&call);
    rig_free(&rig);
}
END_TEST

/* Steps of reads that the loop makes for a look of the purge, and for the certificate of the newest job. */
static unsigned count_reads_of_loop(struct rig *rig)
{
    struct node *node = world_node(rig->world, rig->leader);
    struct bytes job = bytes_of_string(rig->job);
    step_everywhere(rig, DELETE_JOB_BEGIN, true);
    world_run(rig->world, 20000);
    struct buf out = BUF_INIT;
    struct why why = {0};
    atomic_uint reads = 0;
    store_count_reads(&reads);
    ck_assert_msg(attest(node, job, &out, &why) == OK, "%s", why.text);
    for (slot_id slot = 0; slot < SLOTS; slot++)
        purge_request_reread(&node->groups[slot]);
    node->now_ms += NODE_SECOND_MS;
    purge_tick(node);
    node->now_ms -= NODE_SECOND_MS;
    store_count_reads(NULL);
    buf_done(&out);
    return reads;
}

START_TEST(ended_jobs_cost_the_loop_nothing)
{
    enum { JOBS = 50 };
    char name[32];
    struct rig rig = rig_new();
    unsigned before = count_reads_of_loop(&rig);
    rig.job = name;
    for (int i = 0; i < JOBS; i++) {
        snprintf(name, sizeof(name), "delete-old-%d", i);
        step_everywhere(&rig, DELETE_JOB_BEGIN, false);
    }
    rig.job = "delete-2";
    ck_assert_uint_lt(count_reads_of_loop(&rig), before + JOBS);
    rig_free(&rig);
}
END_TEST

START_TEST(the_rows_of_the_certificate_of_a_job_are_read_again)
{
    struct rig rig = rig_with_erased_message();
    node_id follower = node_after(rig.leader, NODES);
    struct machine *machine = &rig.world->machines[follower];
    struct test_call call;
    machine_slow_reads(machine, 0, UINT32_MAX);
    machine->are_reads_stalled = true;
    ck_assert_int_eq(test_call_job(rig.world, rig.leader, &call, follower, NODE_JOB_ASK_ATTEST, rig.job, 5000), OK);
    world_run(rig.world, 1);
    machine->are_reads_stalled = false;
    while (machine_background(machine))
        continue;
    machine_slow_reads(machine, 0, UINT32_MAX); /* the rows leave the cache before the loop's next turn */
    uint64_t bypassed = memdisk_bypassed(machine->disk);
    test_wait(rig.world, &call, 5000);
    ck_assert_msg(call.call.err == OK, "%s", call.call.why.text);
    ck_assert_uint_eq(memdisk_bypassed(machine->disk), bypassed);
    test_call_done(&call);
    rig_free(&rig);
}
END_TEST

START_TEST(a_job_gets_its_certificate_if_the_rows_never_stay_in_the_cache)
{
    struct rig rig = rig_with_erased_message();
    node_id follower = node_after(rig.leader, NODES);
    struct machine *machine = &rig.world->machines[follower];
    struct test_call call;
    machine_slow_reads(machine, 0, UINT32_MAX);
    machine->are_reads_stalled = true;
    ck_assert_int_eq(test_call_job(rig.world, rig.leader, &call, follower, NODE_JOB_ASK_ATTEST, rig.job, 5000), OK);
    for (int round = 0; round < 2 * NODE_PREFETCH_ROUNDS; round++) {
        world_run(rig.world, 10);
        machine->are_reads_stalled = false;
        while (machine_background(machine))
            continue;
        machine_slow_reads(machine, 0, UINT32_MAX); /* the rows leave the cache before the loop's next turn */
        machine->are_reads_stalled = true;
    }
    test_wait(rig.world, &call, 9000);
    ck_assert_msg(call.call.err == OK, "%s", call.call.why.text);
    machine->are_reads_stalled = false;
    test_call_done(&call);
    rig_free(&rig);
}
END_TEST

/* The erased text without its client_msg_no, and with a condition that fails. */
static void send_refused(struct rig *rig, slot_id slot)
{
    char name[16];
    unsigned number = 0;
    do
        snprintf(name, sizeof(name), "c%u", number++);
    while (channel_slot(test_channel(name), SLOTS) != slot);
    const struct message_body message = {.from_uid = bytes_of_string("u1"), .payload = bytes_of_string("text")};
    const struct command_part part = {.channel = test_channel(name),
                                      .has_expected_last_seq = true,
                                      .expected_last_seq = 99,
                                      .messages = &message,
                                      .messages_count = 1};
    struct blob *command = command_encode(&(struct command){.kind = COMMAND_APPEND, .append = {&part, 1}});
    struct test_call call;
    ck_assert_int_eq(test_call_command(rig->world, rig->leader, &call, slot, command, 9000), OK);
    test_wait(rig->world, &call, 9000);
    ck_assert_int_eq(call.call.err, OK);
    ck_assert_int_eq(call.call.result->appends[0].err, ERR_SEQ_MISMATCH);
    test_call_done(&call);
}

static void change_members(struct rig *rig, struct node_member_change change)
{
    struct test_call call;
    ck_assert_int_eq(test_call_member(rig->world, rig->leader, &call, &change, 5000), OK);
    test_wait(rig->world, &call, 6000);
    ck_assert_msg(call.call.err == OK, "%s", call.call.why.text);
    test_call_done(&call);
}

/* Drains a node, so that slot 0 moves to the receiver. The log is shortened first, so it takes a full copy. */
static void move_slot_0(struct rig *rig, node_id receiver)
{
    struct test_call call;
    ck_assert_int_eq(test_call_admin(rig->world, rig->leader, &call, 0, NODE_CALL_COMPACT, 0, false, 9000), OK);
    test_wait(rig->world, &call, 9000);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
    node_id drained = 1;
    while (drained == receiver || drained == rig->leader)
        drained++;
    change_members(rig, (struct node_member_change){.what = NODE_MEMBER_DRAIN, .id = drained});
}

/* The copy has messages and has applied no entry. It learns of no delete. */
static struct rig rig_with_cancelled_copy(node_id *ret_receiver)
{
    struct rig rig = rig_of(NODES + 1);
    node_id receiver = 1;
    world_run(rig.world, 5000);
    while (world_node(rig.world, receiver)->groups[0].holds)
        receiver++;
    const struct node *node = world_node(rig.world, receiver);
    for (int i = 0; i < 300; i++)
        (void)test_send(rig.world, rig.leader, "text");
    move_slot_0(&rig, receiver);
    uint64_t revision = node_members(world_node(rig.world, rig.leader))->operation.revision;
    for (int i = 0; i < 1000 && node->groups[0].state != REPLICA_INSTALLING; i++)
        world_run(rig.world, 20);
    world_run(rig.world, 100);
    change_members(&rig, (struct node_member_change){.what = NODE_MEMBER_CANCEL, .id = 1, .revision = revision});
    step_everywhere(&rig, DELETE_JOB_BEGIN, true);
    world_run(rig.world, 8000);
    ck_assert(node->groups[0].state == REPLICA_INSTALLING && node->groups[0].applied == 0);
    *ret_receiver = receiver;
    return rig;
}

START_TEST(no_node_signs_while_one_has_a_cancelled_copy)
{
    node_id receiver;
    struct rig rig = rig_with_cancelled_copy(&receiver);
    struct arena arena;
    arena_init(&arena);
    for (node_id id = 1; id <= NODES + 1; id++)
        ck_assert_uint_eq(signed_slots(&rig, id) & 1, 0);
    world_run(rig.world, PURGE_MS);
    (void)certify(&rig, &arena);
    arena_done(&arena);
    rig_free(&rig);
}
END_TEST

static void run_in_slot_0(struct rig *rig, struct blob *command)
{
    struct test_call call;
    ck_assert_int_eq(test_call_command(rig->world, rig->leader, &call, 0, command, 9000), OK);
    test_wait(rig->world, &call, 9000);
    ck_assert_msg(call.call.err == OK, "%s", call.call.why.text);
    test_call_done(&call);
}

static void send_as(struct rig *rig, const char *uid)
{
    struct message_body body = {
        .from_uid = bytes_of_string(uid), .payload = bytes_of_string("text"), .payload_encoding = PAYLOAD_UTF8};
    struct command_part part = {.channel = test_channel("c"), .messages = &body, .messages_count = 1};
    struct command command = {.kind = COMMAND_APPEND, .append = {.parts = &part, .parts_count = 1}};
    run_in_slot_0(rig, command_encode(&command));
}

/* Whether the node's index of users has u1. */
static bool knows_u1(struct rig *rig, node_id id)
{
    struct row_user_channel row;
    struct store *store = world_node(rig->world, id)->store;
    return store_get_user_channel(store, NULL, 0, bytes_of_string("u1"), test_channel("c"), &row) == OK;
}

/* A new replica crashes during its first copy, and the others erase a user meanwhile. The second copy removes the rows
 * of the first, although the replica has never applied an entry. */
START_TEST(a_first_copy_that_begins_again_leaves_no_erased_user)
{
    struct rig rig = rig_of(NODES + 1);
    node_id receiver = 1;
    world_run(rig.world, 5000);
    while (world_node(rig.world, receiver)->groups[0].holds)
        receiver++;
    send_as(&rig, "u1");
    for (int i = 0; i < 100; i++) { /* these users follow u1 in the copy */
        char uid[16];
        snprintf(uid, sizeof(uid), "v%03d", i);
        send_as(&rig, uid);
    }
    move_slot_0(&rig, receiver);
    for (int i = 0; i < 30000 && !knows_u1(&rig, receiver); i++)
        world_run(rig.world, 10);
    ck_assert_uint_eq(world_node(rig.world, receiver)->groups[0].applied, 0);
    world_crash(rig.world, receiver, MEMDISK_KEEP_ALL);
    world_run(rig.world, 3 * NODE_CATCHUP_IDLE_MS); /* the sender gives up */

    step_in(&rig, 0, DELETE_JOB_BEGIN, true);
    run_in_slot_0(&rig, test_delete("c", 1, 1));
    step_in(&rig, 0, DELETE_JOB_END, true);
    raft_index ended = test_state(rig.world, rig.leader).applied_index;
    ck_assert(!knows_u1(&rig, rig.leader));
    world_run(rig.world, 30000);

    test_start(rig.world, receiver);
    ck_assert(knows_u1(&rig, receiver));
    struct group *group = &world_node(rig.world, receiver)->groups[0];
    for (int i = 0; i < 600 && purge_done_through(group, PURGE_ERASURES) < ended; i++)
        world_run(rig.world, 1000);
    ck_assert_uint_ge(purge_done_through(group, PURGE_ERASURES), ended);
    ck_assert(!knows_u1(&rig, receiver));
    ck_assert_uint_eq(test_state(rig.world, receiver).floor, 0); /* a floor would make it purge the whole slot */
    ck_assert_uint_eq(memdisk_count_old_names(rig.world->machines[receiver].disk, 0), 0);
    rig_free(&rig);
}
END_TEST

static void count_in_slot_0(struct bytes key, uint64_t version, void *arg)
{
    (void)version;
    *(uint32_t *)arg += key.data[0] == 0 && key.data[1] == 0;
}

/* Returns what the status of the delete with this index in slot 0 says about the node; node 0: it is not listed. */
static struct node_admin_item status_of(struct rig *rig, node_id at, raft_index index, node_id id)
{
    struct test_call call = {.call = {.kind = NODE_CALL_REPLICAS, .replicas.delete_index = index}};
    struct node_admin_item ret = {.node = 0};
    ck_assert_int_eq(test_call_start(rig->world, at, &call, 9000), OK);
    test_wait(rig->world, &call, 9000);
    ck_assert_int_eq(call.call.err, OK);
    for (uint32_t i = 0; i < call.call.admin->items_count; i++)
        ret = call.call.admin->items[i].node == id ? call.call.admin->items[i] : ret;
    test_call_done(&call);
    return ret;
}

START_TEST(a_former_replica_counts_for_deletes_until_it_has_purged)
{
    struct rig rig = rig_of(NODES + 1);
    world_run(rig.world, 5000);
    (void)test_send(rig.world, rig.leader, "text");
    const struct members_replica_set before = world_node(rig.world, rig.leader)->groups[0].replica_set;
    change_members(&rig, (struct node_member_change){.what = NODE_MEMBER_PLAN, .id = 1, .replica_count = 2});
    world_run(rig.world, 5000);
    const struct members_replica_set *after = &world_table(rig.world)->replica_sets[0];
    node_id former = 1, stranger = 1, stays = after->ids[0];
    while (!members_has(&before, former) || members_has(after, former))
        former++;
    while (members_has(&before, stranger))
        stranger++;
    ck_assert(!members_has(after, stranger));
    raft_index index = world_node(rig.world, stays)->groups[0].applied;
    ck_assert_uint_eq(status_of(&rig, stays, index, stranger).node, 0);
    struct node_admin_item item = status_of(&rig, stays, index, former);
    ck_assert_str_eq(item.skipped_reason, NODE_FORMER_REPLICA);
    ck_assert(item.applied >= index && item.purged[PURGE_ERASURES] < index);

    world_crash(rig.world, former, MEMDISK_KEEP_ALL);
    ck_assert(status_of(&rig, stays, index, former).is_silent);
    test_start(rig.world, former);
    world_run(rig.world, 5000);
    for (int i = 0; i < PURGE_MS / 100 && status_of(&rig, stays, index, former).node != 0; i++)
        world_run(rig.world, 100);
    uint32_t left = 0;
    memdisk_visit_leftovers(rig.world->machines[former].disk, count_in_slot_0, &left);
    ck_assert_uint_eq(left, 0);
    ck_assert_int_eq(world_node(rig.world, former)->groups[0].state, REPLICA_REMOVED);
    ck_assert_uint_eq(status_of(&rig, stays, index, former).node, 0);
    rig_free(&rig);
}
END_TEST

/* Each node is down once, and then one is drained, so that a node signs which had no replica at the time. */
START_TEST(a_certificate_needs_no_particular_node)
{
    struct rig rig = rig_of(NODES + 1);
    struct arena arena;
    arena_init(&arena);
    world_run(rig.world, 5000);
    step_everywhere(&rig, DELETE_JOB_BEGIN, true);
    world_run(rig.world, PURGE_MS);
    struct certificate first = certify(&rig, &arena);
    uint64_t purged_ms = certificate_sum(&first).purged_ms;
    for (node_id id = 1; id <= NODES + 1; id++) {
        world_crash(rig.world, id, MEMDISK_KEEP_ALL);
        world_run(rig.world, 5000);
        struct certificate without = certify(&rig, &arena);
        ck_assert_uint_eq(certificate_sum(&without).purged_ms, purged_ms);
        test_start(rig.world, id);
        world_run(rig.world, 5000);
    }
    rig.leader = world_elect(rig.world, 0);
    node_id drained = node_after(rig.leader, NODES);
    change_members(&rig, (struct node_member_change){.what = NODE_MEMBER_DRAIN, .id = drained});
    world_run(rig.world, PURGE_MS);
    ck_assert_uint_eq(signed_slots(&rig, drained), 0);
    struct certificate later = certify(&rig, &arena);
    ck_assert_uint_eq(later.parts_count, NODES);
    ck_assert_uint_eq(certificate_sum(&later).purged_ms, purged_ms);
    arena_done(&arena);
    rig_free(&rig);
}
END_TEST

/* The purge of other slots becomes due while the removal of a replica waits for the disk. */
START_TEST(a_replica_is_purged_after_its_rows_are_removed)
{
    struct rig rig = rig_of(NODES + 1);
    node_id id = 1;
    world_run(rig.world, 5000);
    while (id == rig.leader || !world_node(rig.world, id)->groups[0].holds)
        id++;
    struct machine *machine = &rig.world->machines[id];
    struct group *group = &machine->node->groups[0];
    (void)test_send(rig.world, rig.leader, "text");
    for (slot_id slot = 1; slot < SLOTS; slot++)
        step_in(&rig, slot, DELETE_JOB_BEGIN, false);
    world_run(rig.world, 10000);
    machine->slow_ms = 20;
    change_members(&rig, (struct node_member_change){.what = NODE_MEMBER_DRAIN, .id = id});
    for (int i = 0; i < PURGE_MS / 10 && group->state != REPLICA_REMOVING; i++)
        world_run(rig.world, 10);
    machine->is_disk_stalled = true;
    machine->node->options.erase_deadline_ms = 1000;
    world_run(rig.world, 5000);
    ck_assert_int_eq(group->state, REPLICA_REMOVING);
    machine->is_disk_stalled = false;
    world_run(rig.world, PURGE_MS);
    ck_assert_ptr_null(purge_find_leftover(group));
    uint32_t left = 0;
    memdisk_visit_leftovers(machine->disk, count_in_slot_0, &left);
    ck_assert_uint_eq(left, 0);
    rig_free(&rig);
}
END_TEST

static uint64_t count_purges(const struct rig *rig)
{
    struct node_metrics metrics;
    node_get_metrics(world_node(rig->world, rig->leader), &metrics);
    return metrics.purges_total;
}

static void expect_same_times(struct rig *rig, const struct certificate *first, struct arena *arena)
{
    struct certificate again;
    again = certify(rig, arena);
    for (int i = 0; i < NODES; i++)
        ck_assert_mem_eq(again.parts[i].signature, first->parts[i].signature, CERTIFICATE_SIGNATURE_BYTES);
}

START_TEST(retries_and_refusals_neither_delay_nor_change_a_certificate)
{
    struct rig rig = rig_new();
    struct certificate first;
    struct arena arena;
    arena_init(&arena);
    send_named(&rig, false);
    step_everywhere(&rig, DELETE_JOB_BEGIN, true);
    for (slot_id i = 0; i < 50; i++) {
        send_refused(&rig, i % SLOTS);
        world_run(rig.world, 200);
    }
    first = certify(&rig, &arena);
    uint64_t purges = count_purges(&rig);
    for (slot_id i = 0; i < 10; i++) {
        send_refused(&rig, i % SLOTS);
        send_named(&rig, true);
        expect_same_times(&rig, &first, &arena);
        world_run(rig.world, 5000);
    }
    ck_assert_uint_eq(count_purges(&rig), purges); /* reading starts no work */
    arena_done(&arena);
    rig_free(&rig);
}
END_TEST

START_TEST(the_end_of_a_block_does_not_change_a_certificate)
{
    struct rig rig = rig_new();
    struct certificate first;
    struct arena arena;
    arena_init(&arena);
    rig.blocks = true;
    step_everywhere(&rig, DELETE_JOB_BEGIN, true);
    world_run(rig.world, PURGE_MS);
    first = certify(&rig, &arena);
    ck_assert(first.parts[0].statement.job->has_blocked);
    step_everywhere(&rig, DELETE_JOB_UNBLOCK, false);
    expect_same_times(&rig, &first, &arena);
    arena_done(&arena);
    rig_free(&rig);
}
END_TEST

/* A job that has deleted nothing in the slot changes after its end, while readers delay its purge. The leader then
 * waits for the purge of this change. */
START_TEST(a_change_after_the_end_does_not_delay_a_certificate)
{
    struct rig rig = rig_new();
    struct store_snapshot *readers[NODES + 1];
    rig.blocks = true;
    for (node_id id = 1; id <= NODES; id++)
        readers[id] = store_snapshot_new(world_node(rig.world, id)->store);
    step_in(&rig, 0, DELETE_JOB_BEGIN, true);
    world_run(rig.world, 10000);
    ck_assert_uint_eq(signed_slots(&rig, rig.leader), 0);
    step_in(&rig, 0, DELETE_JOB_UNBLOCK, false);
    for (node_id id = 1; id <= NODES; id++)
        store_snapshot_free(world_node(rig.world, id)->store, readers[id]);
    world_run(rig.world, PURGE_MS);
    ck_assert_uint_eq(signed_slots(&rig, rig.leader), 1);
    rig_free(&rig);
}
END_TEST

/* The job is already signed when its user is unblocked. That change does not wait for the next routine purge. */
START_TEST(a_change_after_the_end_is_purged_at_once)
{
    struct rig rig = rig_new();
    rig.blocks = true;
    step_in(&rig, 0, DELETE_JOB_BEGIN, true);
    world_run(rig.world, PURGE_MS);
    ck_assert_uint_eq(signed_slots(&rig, rig.leader), 1);

    step_in(&rig, 0, DELETE_JOB_UNBLOCK, false);
    world_run(rig.world, PURGE_MS);
    uint64_t unpurged_index;
    struct msg *msg = world_node(rig.world, rig.leader)->msg;
    ck_assert_int_eq(msg_find_unpurged_job(msg, /* slot */ 0, /* floor */ 0, UINT64_MAX, &unpurged_index), OK);
    ck_assert_uint_eq(unpurged_index, 0);
    rig_free(&rig);
}
END_TEST

/* It has deleted nothing. But messages that were deleted earlier can be the user's, too. */
START_TEST(nodes_sign_a_job_when_they_have_purged_all_slots)
{
    struct rig rig = rig_new();
    struct certificate found;
    struct arena arena;
    arena_init(&arena);
    step_everywhere(&rig, DELETE_JOB_BEGIN, false);
    world_run(rig.world, PURGE_MS);
    ck_assert_uint_eq(signed_slots(&rig, 1), 0);
    struct node_options options = rig.world->options.node;
    options.erase_deadline_ms = 60 * 1000;
    for (node_id node = 1; node <= NODES; node++)
        ck_assert_int_eq(node_tune(world_node(rig.world, node), &options, NULL), OK);
    world_run(rig.world, PURGE_MS);
    found = certify(&rig, &arena);
    ck_assert_uint_eq(found.parts_count, NODES);
    arena_done(&arena);
    rig_free(&rig);
}
END_TEST

START_TEST(a_cancelled_job_is_not_signed)
{
    struct rig rig = rig_new();
    struct test_call begin;
    start_step(&rig, &begin, 0, DELETE_JOB_BEGIN, true);
    step_in(&rig, 0, DELETE_JOB_CANCEL, true);
    test_call_done(&begin);
    step_everywhere(&rig, DELETE_JOB_BEGIN, true);
    world_run(rig.world, PURGE_MS);
    ck_assert_uint_eq(signed_slots(&rig, rig.leader), 2 | 4 | 8);
    rig_free(&rig);
}
END_TEST

START_TEST(the_time_of_a_purge_survives_later_ones_and_a_restart)
{
    struct rig rig = rig_new();
    struct certificate first, second;
    struct arena arena;
    arena_init(&arena);
    step_everywhere(&rig, DELETE_JOB_BEGIN, true);
    world_run(rig.world, PURGE_MS);
    first = certify(&rig, &arena);
    char name[32];
    rig.job = name;
    for (int i = 0; i < 100; i++) {
        snprintf(name, sizeof(name), "delete-later-%d", i);
        step_everywhere(&rig, DELETE_JOB_BEGIN, true);
        world_run(rig.world, 5000);
    }
    second = certify(&rig, &arena);
    ck_assert_uint_gt(certificate_sum(&second).purged_ms, certificate_sum(&first).purged_ms);
    node_id restarted = node_after(rig.leader, NODES);
    world_crash(rig.world, restarted, MEMDISK_KEEP_ALL);
    test_start(rig.world, restarted);
    world_run(rig.world, PURGE_MS);
    rig.job = "delete-1";
    expect_same_times(&rig, &first, &arena);
    arena_done(&arena);
    rig_free(&rig);
}
END_TEST

Suite *suite_attest(void)
{
    return UNIT_SUITE(
        "attest", 60, nodes_sign_a_job_when_all_have_purged_it, nodes_sign_a_job_when_they_have_purged_all_slots,
        the_loop_does_not_wait_for_the_rows_of_the_certificate_of_a_job,
        the_rows_of_the_certificate_of_a_job_are_read_again, ended_jobs_cost_the_loop_nothing,
        a_job_gets_its_certificate_if_the_rows_never_stay_in_the_cache, no_node_signs_while_one_has_a_cancelled_copy,
        a_replica_is_purged_after_its_rows_are_removed, a_former_replica_counts_for_deletes_until_it_has_purged,
        a_first_copy_that_begins_again_leaves_no_erased_user, a_cancelled_job_is_not_signed,
        a_certificate_needs_no_particular_node, retries_and_refusals_neither_delay_nor_change_a_certificate,
        the_end_of_a_block_does_not_change_a_certificate, a_change_after_the_end_does_not_delay_a_certificate,
        a_change_after_the_end_is_purged_at_once, the_time_of_a_purge_survives_later_ones_and_a_restart);
}
