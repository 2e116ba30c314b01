/* SPDX-License-Identifier: Apache-2.0 */
#include "helpers.h"

#include <stdlib.h>

#include "node/report.h"

struct channel test_channel(const char *id)
{
    return (struct channel){.type = 2, .id = bytes_of_string(id)};
}

static struct blob *append_of(const char *channel, struct message_body message)
{
    struct command_part part = {.channel = test_channel(channel), .messages = &message, .messages_count = 1};
    struct command command = {.kind = COMMAND_APPEND, .append = {.parts = &part, .parts_count = 1}};
    return command_encode(&command);
}

struct blob *test_append(const char *channel, const char *payload, const char *client_msg_no)
{
    struct message_body message = {
        .from_uid = bytes_of_string("u1"), .payload = bytes_of_string(payload), .payload_encoding = PAYLOAD_UTF8};
    if (client_msg_no != NULL)
        message.client_msg_no = bytes_of_string(client_msg_no);
    return append_of(channel, message);
}

struct blob *test_append_as(const char *user, const char *channel)
{
    struct message_body message = {
        .from_uid = bytes_of_string(user), .payload = bytes_of_string("text"), .payload_encoding = PAYLOAD_UTF8};
    return append_of(channel, message);
}

struct blob *test_delete(const char *channel, uint64_t start, uint64_t end)
{
    struct range range = {start, end};
    struct command command = {.kind = COMMAND_DELETE,
                              .delete_ = {.channel = test_channel(channel),
                                          .ranges = &range,
                                          .ranges_count = 1,
                                          .origin.operator_name = bytes_of_string("tester")}};
    return command_encode(&command);
}

struct blob *test_erase(const char *channel, uint64_t seq)
{
    struct range range = {seq, seq};
    struct command command = {.kind = COMMAND_DELETE,
                              .flags = COMMAND_ERASE,
                              .delete_ = {.channel = test_channel(channel), .ranges = &range, .ranges_count = 1}};
    return command_encode(&command);
}

void test_start(struct world *world, node_id id)
{
    struct why why = {0};
    enum err err = world_start(world, id, &why);
    ck_assert_msg(err == OK, "node %u: %s: %s", (unsigned)id, err_slug(err), why.text);
}

struct world *test_world_of(const struct world_options *options, node_id *ret_leader)
{
    struct world *world = world_new(options);
    for (node_id id = 1; id <= world->founders; id++)
        test_start(world, id);

    node_id leader = world_elect(world, /* slot */ 0);
    ck_assert_uint_ne(leader, 0);
    if (ret_leader != NULL)
        *ret_leader = leader;
    return world;
}

struct world *test_world(uint32_t nodes, node_id *ret_leader)
{
    struct world_options options;
    world_options_init(&options, nodes, /* seed */ 7);
    return test_world_of(&options, ret_leader);
}

/* ---- calls ------------------------------------------------------------------------------------ */
static void on_done(struct node_call *call, void *arg)
{
    struct test_call *test = arg;
    assert(call == &test->call);
    assert(!test->is_done);
    test->is_done = true;
}

enum err test_call_start(struct world *world, node_id id, struct test_call *call, uint64_t timeout_ms)
{
    call->call.deadline_ms = machine_now_ms(&world->machines[id]) + timeout_ms;
    call->call.on_done = on_done;
    call->call.arg = call;
    return node_call_start(world_node(world, id), &call->call, NULL);
}

enum err test_call_command(struct world *world, node_id id, struct test_call *call, slot_id slot, struct blob *command,
                           uint64_t timeout_ms)
{
    *call = (struct test_call){.call = {.kind = NODE_CALL_COMMAND, .slot = slot, .command = command}};
    return test_call_start(world, id, call, timeout_ms);
}

enum err test_call_read(struct world *world, node_id id, struct test_call *call, slot_id slot,
                        enum node_consistency consistency, uint64_t min_index, uint64_t timeout_ms)
{
    *call = (struct test_call){
        .call = {.kind = NODE_CALL_READ, .slot = slot, .read.consistency = consistency, .read.min_index = min_index}};
    return test_call_start(world, id, call, timeout_ms);
}

enum err test_call_query(struct world *world, node_id id, struct test_call *call, slot_id slot,
                         enum node_consistency consistency, const struct msg_query *query, uint64_t timeout_ms)
{
    *call = (struct test_call){.call = {.kind = NODE_CALL_READ,
                                        .slot = slot,
                                        .read.consistency = consistency,
                                        .read.queries = query,
                                        .read.queries_count = 1}};
    return test_call_start(world, id, call, timeout_ms);
}

enum err test_call_transfer(struct world *world, node_id id, struct test_call *call, slot_id slot, node_id to,
                            uint64_t timeout_ms)
{
    *call = (struct test_call){.call = {.kind = NODE_CALL_TRANSFER, .slot = slot, .transfer.to = to}};
    return test_call_start(world, id, call, timeout_ms);
}

struct node_call test_admin(enum node_call_kind kind, slot_id slot, node_id to, bool force_floor)
{
    struct node_call call = {.kind = kind, .slot = slot};
    if (kind == NODE_CALL_TRANSFER)
        call.transfer.to = to;
    else if (kind == NODE_CALL_FULL_SYNC)
        call.full_sync.node = to;
    else if (kind == NODE_CALL_COLLECT)
        call.collect.force_floor = force_floor;
    return call;
}

enum err test_call_admin(struct world *world, node_id id, struct test_call *call, slot_id slot,
                         enum node_call_kind kind, node_id to, bool force_floor, uint64_t timeout_ms)
{
    *call = (struct test_call){.call = test_admin(kind, slot, to, force_floor)};
    return test_call_start(world, id, call, timeout_ms);
}

enum err test_call_member(struct world *world, node_id id, struct test_call *call,
                          const struct node_member_change *change, uint64_t timeout_ms)
{
    bool is_question = change->what == NODE_MEMBER_CHANGE_KINDS;
    *call = (struct test_call){.call = {.kind = is_question ? NODE_CALL_PLACEMENT : NODE_CALL_MEMBER,
                                        .command = is_question ? NULL : node_member_encode(change)}};
    return test_call_start(world, id, call, timeout_ms);
}

enum err test_call_job(struct world *world, node_id id, struct test_call *call, node_id to, enum node_question what,
                       const char *text, uint64_t timeout_ms)
{
    *call = (struct test_call){.call = {.kind = NODE_CALL_QUESTION,
                                        .question.node = to,
                                        .command = node_question_encode(what, bytes_of_string(text))}};
    return test_call_start(world, id, call, timeout_ms);
}

void test_call_done(struct test_call *call)
{
    assert(call->is_done);
    node_call_free_result(&call->call);
    *call = (struct test_call){0};
}

static bool is_done(void *arg)
{
    const struct test_call *call = arg;
    return call->is_done;
}

void test_wait(struct world *world, struct test_call *call, uint64_t ms)
{
    ck_assert_msg(world_run_until(world, ms, is_done, call), "no answer after %llu ms", LLU(ms));
}

void test_wait_ok(struct world *world, struct test_call *call, uint64_t ms)
{
    test_wait(world, call, ms);
    ck_assert_msg(call->call.err == OK, "%s: %s", err_slug(call->call.err), call->call.why.text);
}

raft_index test_commit(struct world *world, node_id id, slot_id slot, struct blob *command)
{
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, id, &call, slot, command, TEST_CALL_MS), OK);
    test_wait_ok(world, &call, TEST_QUICK_MS);

    raft_index index = call.call.result->log_index;
    test_call_done(&call);
    return index;
}

uint64_t test_send(struct world *world, node_id id, const char *payload)
{
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, id, &call, /* slot */ 0, test_append("c", payload, NULL), TEST_CALL_MS),
                     OK);
    test_wait_ok(world, &call, TEST_QUICK_MS);

    ck_assert_ptr_nonnull(call.call.result);
    ck_assert_uint_eq(call.call.result->appends_count, 1);
    ck_assert_int_eq(call.call.result->appends[0].err, OK);
    uint64_t seq = call.call.result->appends[0].seq;
    test_call_done(&call);
    return seq;
}

enum err test_page(struct node *node, const struct msg_page_query *query, struct arena *arena, struct msg_page *ret)
{
    struct msg_query asked = {.kind = MSG_QUERY_PAGE, .page = *query};
    struct msg_answer answer;
    enum err err = node_ask(node, &asked, arena, &answer, NULL);
    *ret = answer.page;
    return err;
}

uint32_t test_count(struct world *world, node_id id)
{
    uint32_t count = 0;
    struct msg_page_query query = {.channel = test_channel("c"), .limit = 10000};
    for (bool more = true; more;) {
        struct arena arena;
        struct msg_page page;
        arena_init(&arena);
        ck_assert_int_eq(test_page(world_node(world, id), &query, &arena, &page), OK);
        count += page.messages_count + (uint32_t)page.hidden_count; /* so that it falls only with a delete */
        query.from_seq = page.next_seq;
        more = page.more;
        arena_done(&arena);
    }
    return count;
}

struct msg_slot_state test_state(struct world *world, node_id id)
{
    struct msg_slot_state state;
    ck_assert_int_eq(msg_get_slot_state(node_msg(world_node(world, id)), 0, &state, NULL), OK);
    return state;
}

struct node_metrics test_metrics(struct world *world, node_id id)
{
    struct node_metrics metrics;
    node_get_metrics(world_node(world, id), &metrics);
    return metrics;
}

bool test_alarm(struct world *world, node_id id, enum node_alarm_kind kind, struct node_alarm *ret)
{
    struct node_alarm all[NODE_ALARM_KINDS];
    uint32_t count = node_get_alarms(world_node(world, id), all);
    for (uint32_t i = 0; i < count; i++) {
        if (all[i].kind == kind) {
            *ret = all[i];
            return true;
        }
    }
    return false;
}

bool test_is_ready(const struct node_cluster *cluster)
{
    struct node_ready_result checks[NODE_READY_CHECKS];
    node_check_ready(cluster, checks);
    for (size_t i = 0; i < NODE_READY_CHECKS; i++)
        if (checks[i].err != OK)
            return false;
    return true;
}

bool test_is_safe_to_stop(struct world *world, node_id id)
{
    for (slot_id slot = 0; slot < world->slots; slot++) {
        struct node_slot view;
        ck_assert(node_get_slot(world_node(world, world_leader(world, slot)), slot, &view));
        for (uint32_t i = 0; i < view.replicas_count; i++)
            if (view.replicas[i].node == id && view.replicas[i].is_needed)
                return false;
    }
    return true;
}
