/* SPDX-License-Identifier: Apache-2.0 */
/* A node whose replica must not be read lets another member serve the read. The result is up to
 * date, arrives within the deadline, or is a refusal, but never an unknown outcome. */
#include <stdlib.h>
#include <string.h>

#include "node/limits.h"
#include "cached.h"
#include "helpers.h"
#include "msg/remote.h"
#include "node/calls/admin_codec.h"
#include "node/state/node_state.h"
#include "wire/call.h"
#include "wire/frame.h"

Suite *suite_query(void);

static bool drop_installs(const struct parcel *parcel, void *arg)
{
    (void)arg;
    return parcel->kind == PARCEL_INSTALL;
}

static void delete_range(struct world *world, node_id id, uint64_t start, uint64_t end)
{
    struct test_call call;
    ck_assert_int_eq(test_call_command(world, id, &call, 0, test_delete("c", start, end), 5000), OK);
    test_wait(world, &call, 2000);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
}

static void send_many(struct world *world, node_id id, int count)
{
    for (int i = 0; i < count; i++)
        (void)test_send(world, id, "a payload");
}

/* Creates three nodes. *ret_away receives a copy whose chunks are all lost. Channel c has
 * messages 1-80. Of these, 2-30 and 62-63 are deleted, but that node does not know of the latter
 * delete. */
static struct world *installing_world(node_id *ret_leader, node_id *ret_away)
{
    struct world_options options;
    world_options_init(&options, 3, 31);
    options.node.log_keep_applied = 8;
    options.node.log_keep_hours = 0;
    options.node.log_min_keep = 8;
    struct world *world = world_new(&options);
    for (node_id id = 1; id <= 3; id++)
        test_start(world, id);
    node_id leader = *ret_leader = world_elect(world, 0);
    node_id away = *ret_away = node_after(leader, 3);
    send_many(world, leader, 60);
    delete_range(world, leader, 2, 30);
    world_run(world, 2000);
    world_crash(world, away, MEMDISK_KEEP_ALL);
    send_many(world, leader, 20);
    delete_range(world, leader, 62, 63);
    world_run(world, 5000);
    world_drop_if(world, drop_installs, NULL);
    test_start(world, away);
    world_run(world, 1000);
    struct node_slot view;
    ck_assert(node_get_slot(world_node(world, away), 0, &view));
    ck_assert(view.installing);
    return world;
}

static struct msg_query page_query(void)
{
    return (struct msg_query){.kind = MSG_QUERY_PAGE, .page = {.channel = test_channel("c"), .limit = 1000}};
}

static struct node_metrics metrics_of(struct world *world, node_id id)
{
    struct node_metrics metrics;
    node_get_metrics(world_node(world, id), &metrics);
    return metrics;
}

/* Encodes an answer, to compare it with others. */
static void answer_bytes(struct world *world, node_id id, const struct test_call *call, struct buf *ret)
{
    struct arena arena;
    struct msg_answer answer;
    arena_init(&arena);
    (void)!node_answer(world_node(world, id), &call->call, 0, &arena, &answer, NULL);
    msg_encode_answer(ret, call->call.read.queries[0].kind, &answer);
    arena_done(&arena);
}

static void expect_same(struct world *world, node_id leader, node_id away, const struct msg_query *query,
                        enum node_consistency consistency)
{
    node_id ids[] = {leader, away};
    struct buf answers[2] = {BUF_INIT, BUF_INIT};
    for (int i = 0; i < 2; i++) {
        struct test_call call;
        ck_assert_int_eq(test_call_query(world, ids[i], &call, 0, consistency, query, 1000), OK);
        test_wait(world, &call, 1100);
        ck_assert_msg(call.call.err == OK, "kind %d at %d: %s: %s", query->kind, (int)ids[i], err_slug(call.call.err),
                      call.call.why.text);
        ck_assert_uint_eq(call.call.served_by, leader);
        ck_assert_uint_eq(call.call.leader, leader);
        ck_assert_int_eq(call.call.answer != NULL, ids[i] == away);
        answer_bytes(world, ids[i], &call, &answers[i]);
        test_call_done(&call);
    }
    ck_assert_msg(bytes_is_equal(buf_bytes(&answers[0]), buf_bytes(&answers[1])), "kind %d", query->kind);
    ck_assert_uint_gt(answers[0].len, 0);
    buf_done(&answers[0]);
    buf_done(&answers[1]);
}

START_TEST(every_kind_of_query_is_answered_by_the_leader)
{
    node_id leader, away;
    struct world *world = installing_world(&leader, &away);
    (void)test_send(world, leader, "the newest");
    struct channel c = test_channel("c");
    uint64_t seqs[] = {81, 1, 62, 70};
    struct bytes name = bytes_of_string("x");
    struct range ranges[] = {{60, 70}, {75, 75}};
    struct msg_query queries[] = {
        page_query(),
        {.kind = MSG_QUERY_MESSAGE, .channel = c, .number = 81},
        {.kind = MSG_QUERY_MESSAGE, .channel = c, .number = 62},  /* deleted */
        {.kind = MSG_QUERY_MESSAGE, .channel = c, .number = 900}, /* does not exist */
        {.kind = MSG_QUERY_SEQS, .channel = c, .seqs = seqs, .seqs_count = 4},
        {.kind = MSG_QUERY_CLIENT_MSG_NO, .channel = c, .names = &name, .names_count = 1},
        {.kind = MSG_QUERY_CHANNEL, .channel = c},
        {.kind = MSG_QUERY_CHANNEL, .channel = test_channel("nothing")},
        {.kind = MSG_QUERY_CHANNELS, .channels = {.type = -1, .limit = 10}},
        {.kind = MSG_QUERY_DELETES, .deletes = {.limit = 10}},
        {.kind = MSG_QUERY_DELETES, .deletes = {.channel = &c, .limit = 1}},
        {.kind = MSG_QUERY_DELETE, .number = 1}, /* no delete */
        {.kind = MSG_QUERY_PREVIEW, .preview = {.channel = c, .ranges = ranges, .ranges_count = 2, .clamp = true}},
        {.kind = MSG_QUERY_PREVIEW, .preview = {.channel = c, .form = MSG_DELETE_KEEP, .keep = 3}},
        {.kind = MSG_QUERY_PREVIEW, /* beyond the end */
         .preview = {.channel = c, .form = MSG_DELETE_RANGES, .ranges = &(struct range){1, 900}, .ranges_count = 1}},
    };
    uint64_t own = metrics_of(world, away).reads_forwarded_total; /* for its metrics, the node has read slot 0 */
    for (size_t i = 0; i < ARRAY_LEN(queries); i++) {
        expect_same(world, leader, away, &queries[i], NODE_LINEARIZABLE);
        expect_same(world, leader, away, &queries[i], NODE_LEADER);
    }
    ck_assert_uint_eq(metrics_of(world, away).reads_forwarded_total, own + 2 * ARRAY_LEN(queries));
    ck_assert_uint_eq(metrics_of(world, leader).reads_for_others_total, own + 2 * ARRAY_LEN(queries));
    world_free(world);
}
END_TEST

START_TEST(a_forwarded_read_shows_the_newest_state)
{
    node_id leader, away;
    struct world *world = installing_world(&leader, &away);
    struct msg_query query = page_query();
    for (int i = 0; i < 3; i++) {
        uint64_t seq = test_send(world, leader, "newer");
        struct test_call call;
        struct arena arena;
        struct msg_answer answer;
        arena_init(&arena);
        ck_assert_int_eq(test_call_query(world, away, &call, 0, NODE_LINEARIZABLE, &query, 1000), OK);
        test_wait(world, &call, 1100);
        ck_assert_int_eq(node_answer(world_node(world, away), &call.call, 0, &arena, &answer, NULL), OK);
        ck_assert_uint_eq(answer.page.last_seq, seq);
        ck_assert_uint_eq(answer.page.messages[answer.page.messages_count - 1].seq, seq);
        ck_assert_uint_eq(answer.page.applied_index, call.call.applied_index);
        ck_assert_uint_eq(answer.page.deleted_count, 2);
        test_call_done(&call);
        arena_done(&arena);
    }
    world_free(world);
}
END_TEST

START_TEST(local_reads_are_refused_during_an_install)
{
    node_id leader, installing;
    struct world *world = installing_world(&leader, &installing);

    struct msg_query query = page_query();
    struct test_call call;
    ck_assert_int_eq(test_call_query(world, installing, &call, /* slot */ 0, NODE_LOCAL, &query, TEST_QUICK_MS), OK);
    test_wait(world, &call, TEST_QUICK_MS);

    /* The client learns why, and when to try again. */
    ck_assert_int_eq(call.call.err, ERR_UNREADY);
    ck_assert_ptr_nonnull(strstr(call.call.why.text, "being brought up to date"));
    ck_assert_uint_gt(call.call.retry_after_ms, 0);
    test_call_done(&call);
    world_free(world);
}
END_TEST

/* The leader cannot be reached, so another follower asks it. */
START_TEST(another_member_answers_when_the_leader_is_unreachable)
{
    node_id leader, away;
    struct world *world = installing_world(&leader, &away);
    node_id other = third_node(leader, away);
    struct msg_query query = page_query();
    struct test_call call;
    world_cut(world, away, leader, true);
    ck_assert_int_eq(test_call_query(world, away, &call, 0, NODE_LINEARIZABLE, &query, 3000), OK);
    test_wait(world, &call, 1300); /* the request was lost: after a second another node is asked */
    ck_assert_msg(call.call.err == OK, "%s", call.call.why.text);
    ck_assert_uint_eq(call.call.served_by, other);
    test_call_done(&call);
    world_cut(world, away, leader, false);
    /* The node receives the request, and then its link breaks. */
    world->machines[leader].is_background_stalled = true;
    ck_assert_int_eq(test_call_query(world, away, &call, 0, NODE_LINEARIZABLE, &query, 2000), OK);
    world_settle(world, NULL);
    ck_assert(!call.is_done);
    node_peer_down(world_node(world, away), leader, false);
    test_wait(world, &call, 1100);
    ck_assert_msg(call.call.err == OK, "%s", call.call.why.text);
    ck_assert_uint_eq(call.call.served_by, other);
    test_call_done(&call);
    world_free(world);
}
END_TEST

/* The read ends by its deadline with a refusal, because nothing was written. */
START_TEST(a_read_that_no_member_can_answer_is_refused)
{
    node_id leader, away;
    struct world *world = installing_world(&leader, &away);
    struct msg_query query = page_query();
    struct test_call call;
    world->machines[leader].is_background_stalled = true;
    ck_assert_int_eq(test_call_query(world, away, &call, 0, NODE_LINEARIZABLE, &query, 700), OK);
    test_wait(world, &call, 800);
    ck_assert_int_eq(err_kind(call.call.err), ERR_KIND_REFUSED);
    test_call_done(&call);
    world->machines[leader].is_background_stalled = false;
    world_cut(world, away, 0, true);
    ck_assert_int_eq(test_call_query(world, away, &call, 0, NODE_LINEARIZABLE, &query, 700), OK);
    test_wait(world, &call, 800);
    ck_assert_int_eq(err_kind(call.call.err), ERR_KIND_REFUSED);
    test_call_done(&call);
    ck_assert_uint_eq(metrics_of(world, away).outcome_unknown_total, 0);
    world_free(world);
}
END_TEST

/* Large answers: pages end earlier, and others are refused with a reason. */
START_TEST(answers_that_are_too_large_end_early)
{
    node_id leader, away;
    struct world *world = installing_world(&leader, &away);
    char *payload = malloc(1000001);
    ck_assert_ptr_nonnull(payload);
    memset(payload, 'p', 1000000);
    payload[1000000] = '\0';
    uint64_t seqs[10];
    for (int i = 0; i < 10; i++)
        seqs[i] = test_send(world, leader, payload);
    free(payload);
    struct msg_query pages[] = {
        page_query(),
        {.kind = MSG_QUERY_SEQS, .channel = test_channel("c"), .number = seqs[1], .seqs = seqs, .seqs_count = 10}};
    pages[0].page.from_seq = seqs[0];
    struct test_call call;
    ck_assert_int_eq(test_call_query(world, away, &call, 0, NODE_LINEARIZABLE, pages, 3000), OK);
    call.call.read.queries_count = 2;
    test_wait(world, &call, 3100);
    ck_assert_msg(call.call.err == OK, "%s", call.call.why.text);
    struct arena arena;
    arena_init(&arena);
    struct msg_answer answer;
    struct node *node = world_node(world, away);
    ck_assert_int_eq(node_answer(node, &call.call, 0, &arena, &answer, NULL), OK);
    ck_assert_uint_eq(answer.page.messages_count, 1);
    ck_assert(answer.page.more);
    ck_assert_uint_eq(answer.page.next_seq, seqs[1]);
    ck_assert_int_eq(node_answer(node, &call.call, 1, &arena, &answer, NULL), OK);
    ck_assert_uint_eq(answer.page.messages_count, 1);
    ck_assert(answer.page.more);
    ck_assert_uint_eq(answer.page.next_seq, seqs[2]);
    arena_done(&arena);
    test_call_done(&call);
    struct msg_query many[10];
    for (int i = 0; i < 10; i++)
        many[i] = (struct msg_query){.kind = MSG_QUERY_MESSAGE, .channel = test_channel("c"), .number = seqs[i]};
    ck_assert_int_eq(test_call_query(world, away, &call, 0, NODE_LINEARIZABLE, many, 3000), OK);
    call.call.read.queries_count = 10;
    test_wait(world, &call, 3100);
    ck_assert_int_eq(call.call.err, ERR_TOO_LARGE);
    ck_assert_ptr_nonnull(strstr(call.call.why.text, "read less"));
    test_call_done(&call);
    world_free(world);
}
END_TEST

/* Their number is limited, too. */
START_TEST(invalid_requests_of_a_peer_are_refused)
{
    node_id leader;
    struct world *world = test_world(3, &leader);
    struct node *node = world_node(world, leader);
    node_id other = node_after(leader, 3);
    struct msg_query query = page_query();
    struct buf body = BUF_INIT;
    buf_put_u8(&body, NODE_LINEARIZABLE);
    buf_put_varint(&body, 0);
    msg_encode_queries(&body, &query, 1);
    struct call_request request = {
        .id = 1, .kind = CALL_QUERY, .hops = 1, .deadline_ms = 1000, .body = buf_bytes(&body)};
    world->machines[leader].is_background_stalled = true;
    for (size_t len = 0; len < body.len; len++) {
        request.body.len = len;
        node_receive_request(node, other, &request);
    }
    request.body.len = body.len;
    body.data[0] = NODE_LOCAL; /* refused by the node that received it */
    node_receive_request(node, other, &request);
    world_settle(world, NULL);
    ck_assert_uint_eq(metrics_of(world, leader).reads_total, 0);
    body.data[0] = NODE_LINEARIZABLE;
    /* Each needs the background thread, which is blocked. */
    for (int i = 0; i < 5000; i++) {
        request.id = (uint64_t)i;
        node_receive_request(node, other, &request);
    }
    world_run(world, 200);
    ck_assert_uint_eq(metrics_of(world, leader).reads_total, 4096);
    world_run(world, 1500); /* by now all of them are too late, so none is read */
    world->machines[leader].is_background_stalled = false;
    world_run(world, 500);
    ck_assert_uint_eq(metrics_of(world, leader).reads_for_others_total, 0);
    node_receive_request(node, other, &request);
    world_run(world, 200);
    ck_assert_uint_eq(metrics_of(world, leader).reads_for_others_total, 1);
    buf_done(&body);
    world_free(world);
}
END_TEST

/* Sends a node the request of a peer for a page of channel c. Returns whether it answers without a read thread. */
static bool is_answered_on_loop(struct world *world, node_id id, uint64_t from_seq, uint32_t limit)
{
    struct msg_query query = page_query();
    query.page.from_seq = from_seq;
    query.page.limit = limit;
    struct buf body = BUF_INIT;
    buf_put_u8(&body, NODE_LINEARIZABLE);
    buf_put_varint(&body, 0);
    msg_encode_queries(&body, &query, 1);
    struct call_request request = {.kind = CALL_QUERY, .hops = 1, .deadline_ms = 5000, .body = buf_bytes(&body)};

    uint64_t before = metrics_of(world, id).reads_for_others_total;
    world->machines[id].is_background_stalled = true;
    node_receive_request(world_node(world, id), node_after(id, 3), &request);
    world_run(world, 200);
    bool ret = metrics_of(world, id).reads_for_others_total > before;

    world->machines[id].is_background_stalled = false;
    world_run(world, 1000);
    ck_assert_uint_eq(metrics_of(world, id).reads_for_others_total, before + 1);
    buf_done(&body);
    return ret;
}

START_TEST(the_loop_reads_only_short_pages_from_memory)
{
    static char large[40 * 1024];
    memset(large, 'x', sizeof(large) - 1);
    node_id leader;
    struct world *world = test_world(3, &leader);
    send_many(world, leader, 10);
    (void)test_send(world, leader, large);
    (void)test_send(world, leader, large);

    ck_assert(is_answered_on_loop(world, leader, 1, 10));
    ck_assert(is_answered_on_loop(world, leader, 12, 100));
    ck_assert(!is_answered_on_loop(world, leader, 12, 101)); /* too many messages could follow */
    ck_assert(!is_answered_on_loop(world, leader, 11, 2));   /* too many bytes */

    static char huge[512 * 1024];
    memset(huge, 'x', sizeof(huge) - 1);
    (void)test_send(world, leader, huge);
    ck_assert(!is_answered_on_loop(world, leader, 13, 1)); /* a page has at least one message, however large */

    machine_slow_reads(&world->machines[leader], 5, 1);
    ck_assert(is_answered_on_loop(world, leader, 1, 10)); /* from the cache of the newest messages */
    cached_evict(world->machines[leader].msg);
    ck_assert(!is_answered_on_loop(world, leader, 1, 10));
    world_free(world);
}
END_TEST

START_TEST(a_read_for_another_node_waits_for_room_on_the_link)
{
    node_id leader, away;
    struct world *world = installing_world(&leader, &away);
    struct msg_query query = page_query();
    struct test_call call;

    uint64_t before = metrics_of(world, leader).reads_for_others_total;
    world->is_clogged[leader][away] = true;
    ck_assert_int_eq(test_call_query(world, away, &call, 0, NODE_LINEARIZABLE, &query, 5000), OK);
    world_run(world, NODE_QUERY_PATIENCE_MS / 4);
    ck_assert_uint_eq(metrics_of(world, leader).reads_for_others_total, before);

    world->is_clogged[leader][away] = false;
    test_wait(world, &call, NODE_QUERY_PATIENCE_MS / 4);
    ck_assert_int_eq(call.call.err, OK);
    test_call_done(&call);
    world_free(world);
}
END_TEST

START_TEST(reads_for_other_nodes_take_turns)
{
    enum { READS = NODE_READ_WORKERS };
    node_id leader, away;
    struct world *world = installing_world(&leader, &away);
    struct machine *machine = &world->machines[leader];
    struct msg_query query = page_query();
    static struct test_call calls[READS];

    /* The leader gets a long read for each of its read threads, and none of them ends. */
    machine->is_background_stalled = true;
    for (int i = 0; i < READS; i++)
        ck_assert_int_eq(test_call_query(world, away, &calls[i], 0, NODE_LINEARIZABLE, &query, 5000), OK);
    world_run(world, 200);
    ck_assert_ptr_nonnull(machine->background[NODE_BACKGROUND_READ]);
    ck_assert_ptr_null(machine->background[NODE_BACKGROUND_WORKERS - 1]);

    /* Those that had to wait are answered too. */
    machine->is_background_stalled = false;
    for (int i = 0; i < READS; i++) {
        test_wait(world, &calls[i], 5000);
        ck_assert_int_eq(calls[i].call.err, OK);
        ck_assert_uint_eq(calls[i].call.served_by, leader);
        test_call_done(&calls[i]);
    }
    world_free(world);
}
END_TEST

/* The leader is paused while it serves the read. The next leader is asked as soon as it is
 * known. */
START_TEST(a_read_follows_a_change_of_leader)
{
    node_id leader, away;
    struct world *world = installing_world(&leader, &away);
    node_id other = third_node(leader, away);
    struct msg_query query = page_query();
    struct test_call call, transfer;
    world->machines[leader].is_background_stalled = true;
    ck_assert_int_eq(test_call_query(world, away, &call, 0, NODE_LINEARIZABLE, &query, 5000), OK);
    world_settle(world, NULL);
    ck_assert_int_eq(test_call_transfer(world, leader, &transfer, 0, other, 3000), OK);
    test_wait(world, &transfer, 3000);
    ck_assert_int_eq(transfer.call.err, OK);
    test_call_done(&transfer);
    test_wait(world, &call, 1000);
    ck_assert_msg(call.call.err == OK, "%s", call.call.why.text);
    ck_assert_uint_eq(call.call.served_by, other);
    test_call_done(&call);
    world_free(world);
}
END_TEST

/* Creates two nodes with one replica. They exchange no Raft packets, so only pings show that the other is alive. */
static struct world *world_without_shared_slot(void)
{
    enum { FOUNDING_MS = 5000 };
    struct world_options options;
    world_options_init(&options, /* nodes */ 2, /* seed */ 12);
    options.node.replica_count = 1;
    struct world *world = world_new(&options);
    test_start(world, 1);
    test_start(world, 2);
    world_run(world, FOUNDING_MS);
    return world;
}

START_TEST(nodes_that_share_no_slot_see_each_other_as_up)
{
    enum { WATCH_MS = 30000, STEP_MS = 10 };
    struct world *world = world_without_shared_slot();

    /* A node that seems down for a moment gets no forwarded calls, so clients would get ERR_NO_LEADER. */
    for (int ms = 0; ms < WATCH_MS; ms += STEP_MS) {
        world_run(world, STEP_MS);
        ck_assert(node_peer_is_up(world_node(world, 2), 1));
    }
    world_free(world);
}
END_TEST

static uint64_t hear_nothing(void *arg, node_id peer)
{
    (void)arg;
    (void)peer;
    return 0;
}

START_TEST(a_ping_after_a_silence_restarts_the_uptime)
{
    struct world *world = world_without_shared_slot();
    struct node *observer = world_node(world, 2);

    /* The pings stop, but the link stays open. */
    observer->world.heard_ms = hear_nothing;
    world_run(world, 2 * NODE_PEER_SILENT_MS);
    ck_assert(!node_peer_is_up(observer, 1));
    uint64_t silent_since_ms = node_find_peer(observer, 1)->contact_ms;

    /* The uptime decides when a node gets leaderships again. */
    observer->world.heard_ms = machine_heard_ms;
    world_run(world, NODE_PEER_SILENT_MS);
    ck_assert(node_peer_is_up(observer, 1));
    ck_assert_uint_gt(node_find_peer(observer, 1)->up_ms, silent_since_ms);
    world_free(world);
}
END_TEST

/* Streams read the store directly. A node without a replica must report that, instead of an
 * empty result. */
START_TEST(a_node_without_a_replica_refuses_instead_of_showing_nothing)
{
    struct world_options options;
    world_options_init(&options, 4, 12);
    options.node.slot_count = 4;
    options.node.replica_count = 3;
    struct world *world = world_new(&options);
    for (node_id id = 1; id <= 4; id++)
        test_start(world, id);
    slot_id slot = channel_slot(test_channel("c"), 4);
    node_id leader = world_elect(world, slot);
    ck_assert_uint_ne(leader, 0);
    world_run(world, 5000);
    struct msg_query query = page_query();
    uint32_t strangers = 0;
    for (node_id id = 1; id <= 4; id++) {
        struct node_slot view;
        struct arena arena;
        struct msg_answer answer;
        struct why why = {.err = OK};
        ck_assert(node_get_slot(world_node(world, id), slot, &view));
        arena_init(&arena);
        enum err err = node_ask(world_node(world, id), &query, &arena, &answer, &why);
        ck_assert_int_eq(err, view.holds ? OK : ERR_UNREADY);
        ck_assert_int_eq(answer.err, err);
        if (!view.holds) {
            strangers++;
            ck_assert_ptr_nonnull(strstr(why.text, "no replica"));
            ck_assert(bytes_is_equal(answer.text, bytes_of_string(why.text)));
            struct test_call call;
            ck_assert_int_eq(test_call_query(world, id, &call, slot, NODE_LEADER, &query, 1000), OK);
            test_wait(world, &call, 1100);
            ck_assert_msg(call.call.err == OK, "%s", call.call.why.text);
            ck_assert_uint_ne(call.call.served_by, id);
            test_call_done(&call);
        }
        arena_done(&arena);
    }
    ck_assert_uint_eq(strangers, 1);
    world_free(world);
}
END_TEST

START_TEST(a_forwarded_call_keeps_the_arguments_of_its_kind)
{
    static const struct node_call calls[] = {
        {.kind = NODE_CALL_TRANSFER, .transfer.to = 2},
        {.kind = NODE_CALL_COMPACT, .compact = {.through_index = 3, .keep = 4}},
        {.kind = NODE_CALL_FULL_SYNC, .full_sync.node = 5},
        {.kind = NODE_CALL_COLLECT, .collect.force_floor = true},
        {.kind = NODE_CALL_REPLICAS, .replicas = {6}},
        {.kind = NODE_CALL_CHECK, .check = {.index = 7, .term = 8}, .priv.is_part = true},
        {.kind = NODE_CALL_GONE, .gone.node = 9},
        {.kind = NODE_CALL_COMMAND},
        {.kind = NODE_CALL_READ}};
    for (size_t i = 0; i < ARRAY_LEN(calls); i++) {
        struct buf buf = BUF_INIT;
        struct node_call decoded;
        memset(&decoded, 0, sizeof(decoded));
        admin_encode_request(&buf, &calls[i]);
        bool is_admin = calls[i].kind != NODE_CALL_COMMAND && calls[i].kind != NODE_CALL_READ;
        ck_assert_int_eq(admin_decode_request(buf_bytes(&buf), &decoded), is_admin);
        ck_assert_mem_eq(&decoded, &calls[i], sizeof(decoded));
        buf_done(&buf);
    }
}
END_TEST

Suite *suite_query(void)
{
    return UNIT_SUITE("query", 30, every_kind_of_query_is_answered_by_the_leader,
                      a_forwarded_read_shows_the_newest_state, local_reads_are_refused_during_an_install,
                      another_member_answers_when_the_leader_is_unreachable,
                      a_read_that_no_member_can_answer_is_refused, answers_that_are_too_large_end_early,
                      invalid_requests_of_a_peer_are_refused, the_loop_reads_only_short_pages_from_memory,
                      reads_for_other_nodes_take_turns, a_read_for_another_node_waits_for_room_on_the_link,
                      a_read_follows_a_change_of_leader, a_node_without_a_replica_refuses_instead_of_showing_nothing,
                      nodes_that_share_no_slot_see_each_other_as_up, a_ping_after_a_silence_restarts_the_uptime,
                      a_forwarded_call_keeps_the_arguments_of_its_kind);
}
