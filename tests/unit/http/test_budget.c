/* SPDX-License-Identifier: Apache-2.0 */
/* The memory of requests: how it is divided, and what a request does when it gets none. */
#include <stdio.h>
#include <string.h>

#include "base/alloc.h"
#include "client.h"
#include "fake_node.h"
#include "http/messages/payload.h"
#include "http/request/internal/inflight.h"
#include "http/server/server.h"
#include "suites.h"

#define JSON "Content-Type: application/json\r\n"
#define MESSAGES "/v1/channels/2/room/messages"
#define UPLOAD "POST " MESSAGES ":batch HTTP/1.1\r\nHost: x\r\n" JSON

enum { KIB = 1024, MIB = 1024 * KIB, ALL_BYTES = 32 * MIB, SMALL_BYTES = HTTP_SMALL_REQUEST_BYTES };

static struct node *node;
static struct http *http;
static struct client client;

static void start(void)
{
    struct http_options options;
    node = fake_node_new();
    http_options_init(&options);
    options.listen = "127.0.0.1:0";
    options.max_inflight_bytes = ALL_BYTES;
    client_set_options(&options);
    ck_assert_int_eq(http_start(&options, node, &http, NULL), OK);
    client_open(&client, http_address(http));
}

/* Also checks that all memory has been returned. */
static void stop(void)
{
    client_close(&client);
    unit_wait_for(http->shared.inflight_bytes + http->shared.operator_bytes + http->shared.anonymous_bytes == 0);
    http_stop(http, 1000);
    fake_node_free(node);
}

/* ---- the division, with requests that have no connection ------------------------------------------------ */
static struct exchange *new_request(struct address *address, enum caller_kind kind)
{
    struct exchange *ex = alloc_zero(sizeof(*ex));
    exchange_init(ex, &http->shared);
    ex->address = address;
    ex->caller_kind = kind;
    ex->stage = REQUEST_BODY;
    return ex;
}

static void end_request(struct exchange *ex)
{
    exchange_end(ex);
    exchange_done(ex);
    free(ex);
}

/* Returns whether a new request would get this much. */
static enum err try_request(struct address *address, enum caller_kind kind, uint64_t bytes)
{
    struct exchange *ex = new_request(address, kind);
    enum err err = request_reserve(&ex->req, bytes, NULL);
    end_request(ex);
    return err;
}

/* Returns a request that has `bytes` beyond the memory of its connection. */
static struct exchange *holding(struct address *address, enum caller_kind kind, uint64_t bytes)
{
    struct exchange *ex = new_request(address, kind);
    ck_assert_int_eq(request_reserve(&ex->req, HTTP_KEPT_BYTES + bytes, NULL), OK);
    return ex;
}

START_TEST(a_request_beyond_its_budget_is_too_large)
{
    struct address address = {0};
    start();
    ck_assert_int_eq(try_request(&address, CALLER_CLIENT, HTTP_BUDGET_BYTES), OK);
    ck_assert_int_eq(try_request(&address, CALLER_CLIENT, HTTP_BUDGET_BYTES + 1), ERR_TOO_LARGE);
    stop();
}
END_TEST

START_TEST(large_requests_and_one_address_leave_memory_for_others)
{
    struct address greedy = {0}, second = {0}, third = {0};
    start();

    /* The large requests of one address have its three quarters. */
    struct exchange *held[] = {holding(&greedy, CALLER_CLIENT, 12 * MIB), holding(&greedy, CALLER_CLIENT, 12 * MIB),
                               NULL};
    ck_assert_int_eq(try_request(&greedy, CALLER_CLIENT, SMALL_BYTES + 1), ERR_BUSY);
    ck_assert_int_eq(try_request(&greedy, CALLER_CLIENT, SMALL_BYTES), OK);

    /* Even if its small requests take all that they may, another address gets memory for a large one. */
    struct exchange *small[8];
    for (size_t i = 0; i < ARRAY_LEN(small); i++)
        small[i] = holding(&greedy, CALLER_CLIENT, 256 * KIB);
    ck_assert_int_eq(try_request(&greedy, CALLER_CLIENT, HTTP_KEPT_BYTES + 1), ERR_BUSY);
    held[2] = holding(&second, CALLER_CLIENT, 4 * MIB);

    /* The rest is for small requests. */
    ck_assert_int_eq(try_request(&third, CALLER_CLIENT, SMALL_BYTES + 1), ERR_BUSY);
    ck_assert_int_eq(try_request(&third, CALLER_CLIENT, SMALL_BYTES), OK);

    for (size_t i = 0; i < ARRAY_LEN(held); i++)
        end_request(held[i]);
    for (size_t i = 0; i < ARRAY_LEN(small); i++)
        end_request(small[i]);
    ck_assert_uint_eq(greedy.bytes + second.bytes + third.bytes, 0);
    stop();
}
END_TEST

START_TEST(each_kind_of_caller_has_its_own_memory)
{
    struct address address = {0};
    start();

    /* Requests without a token have taken theirs. */
    struct exchange *anonymous = holding(&address, CALLER_ANONYMOUS, HTTP_ANONYMOUS_BYTES);
    ck_assert_int_eq(try_request(&address, CALLER_ANONYMOUS, SMALL_BYTES), ERR_BUSY);
    ck_assert_int_eq(try_request(&address, CALLER_CLIENT, HTTP_BUDGET_BYTES), OK);

    /* Clients have taken theirs too. */
    http->shared.inflight_bytes += ALL_BYTES;
    ck_assert_int_eq(try_request(&address, CALLER_CLIENT, SMALL_BYTES), ERR_BUSY);
    ck_assert_int_eq(try_request(&address, CALLER_OPERATOR, SMALL_BYTES), OK);
    ck_assert_int_eq(client_ask(&client, "GET", "/metrics", NULL, NULL), 200);
    ck_assert_int_eq(client_ask(&client, "GET", "/readyz", NULL, NULL), 200);
    ck_assert_int_eq(client_ask(&client, "POST", "/v1/admin/log:compact", JSON, "{}"), 200);

    /* A short send needs only the memory of its connection. */
    ck_assert_int_eq(client_ask(&client, "POST", MESSAGES, JSON, "{\"payload\":\"hi\"}"), 201);
    http->shared.inflight_bytes -= ALL_BYTES;
    end_request(anonymous);
    stop();
}
END_TEST

/* A handler that grows by a megabyte, and then waits. */
static void grow_and_wait(struct request *req)
{
    arena_alloc(&req->arena, MIB);
    request_yield(req, grow_and_wait);
}

START_TEST(a_request_that_has_written_cannot_grow_without_limit)
{
    struct address address = {0};
    start();
    struct exchange *ex = new_request(&address, CALLER_CLIENT);
    ex->has_written = true;

    for (int i = 0; i <= HTTP_BUDGET_BYTES / MIB && ex->req.status == 0; i++)
        response_run_handler(ex, grow_and_wait);

    ck_assert_int_eq(ex->req.status, 504);
    end_request(ex);
    stop();
}
END_TEST

START_TEST(a_stream_drops_a_part_that_has_lacked_memory)
{
    static const uint8_t large[MIB];
    struct address address = {0};
    start();
    struct exchange *ex = new_request(&address, CALLER_CLIENT);
    struct request *stream = &ex->req;
    ck_assert_int_eq(request_admit_reader(stream, NULL), OK);
    http->shared.inflight_bytes += ALL_BYTES;

    /* A short message fits into the memory of the connection. */
    payload_write_message(&stream->out, &(struct msg_message){.seq = 1, .body.payload = bytes_of(large, 1)});
    ck_assert(request_finish_lines(stream, /* start */ 0));
    size_t complete_len = stream->out.len;

    payload_write_message(&stream->out, &(struct msg_message){.seq = 2, .body.payload = bytes_of(large, MIB)});
    ck_assert(!request_finish_lines(stream, complete_len));
    ck_assert_uint_eq(stream->out.len, complete_len);

    http->shared.inflight_bytes -= ALL_BYTES;
    end_request(ex);
    stop();
}
END_TEST

/* Together, the answers are larger than the budget of a request. The first call is answered last. */
START_TEST(large_answers_of_many_slots_are_postponed)
{
    enum { CALLS = HTTP_BUDGET_BYTES / HTTP_ANSWER_BYTES_AT_ONCE + 1 };
    static const uint8_t answer[HTTP_ANSWER_BYTES_AT_ONCE];
    static struct node_call calls[CALLS];
    struct address address = {0};
    start();
    struct exchange *ex = new_request(&address, CALLER_CLIENT);
    ex->req.calls = calls;
    ex->req.calls_count = CALLS;

    for (int i = CALLS - 1; i >= 0; i--) {
        calls[i] = (struct node_call){.kind = NODE_CALL_READ, .answer = blob_copy(bytes_of(answer, sizeof(answer)))};
        exchange_charge_answer(ex, &calls[i]);
        ck_assert_int_eq(calls[i].err, i == CALLS - 1 || i == 0 ? OK : ERR_WOULD_WAIT);
    }
    ck_assert(!request_lacks_memory(&ex->req));

    exchange_keep_remote_answers(ex);
    end_request(ex);
    stop();
}
END_TEST

static atomic_int above_limit_count, granted_count;

static void take_whole_budget_often(void *arg)
{
    struct exchange *ex = new_request(arg, CALLER_CLIENT);
    for (int i = 0; i < 100000; i++) {
        granted_count += budget_reserve(&ex->budget, HTTP_BUDGET_BYTES);
        above_limit_count += http->shared.inflight_bytes > ALL_BYTES;
        inflight_settle(ex);
    }
    end_request(ex);
}

START_TEST(two_event_loops_do_not_take_the_same_memory)
{
    struct thread threads[2] = {0};
    struct address addresses[2] = {0};
    start();
    for (int i = 0; i < 2; i++)
        ck_assert_int_eq(thread_start(&threads[i], "taker", take_whole_budget_often, &addresses[i]), OK);
    for (int i = 0; i < 2; i++)
        thread_join(&threads[i]);

    ck_assert_int_eq(above_limit_count, 0);
    ck_assert_int_gt(granted_count, 0);
    stop();
}
END_TEST

/* ---- whole requests -------------------------------------------------------------------------------------- */
static void send_text(struct client *sender, const char *text)
{
    client_send(sender, text, strlen(text));
}

static void send_spaces(struct client *sender, size_t count)
{
    char *spaces = memset(alloc(count), ' ', count);
    client_send(sender, spaces, count);
    free(spaces);
}

START_TEST(an_upload_gets_its_memory_once_it_has_begun)
{
    static struct client large;
    start();

    /* The announcement of a large body holds only what has arrived. */
    client_open(&large, http_address(http));
    send_text(&large, UPLOAD "Content-Length: 8000000\r\n\r\n");
    send_spaces(&large, 64 * KIB);
    unit_wait_for(http->shared.inflight_bytes > 0);
    ck_assert_uint_lt(http->shared.inflight_bytes, SMALL_BYTES);

    /* Later it has all that it will need, and a body of unknown length finds too little left. */
    send_spaces(&large, 256 * KIB);
    unit_wait_for(http->shared.inflight_bytes > 2 * 8000000);
    send_text(&client, UPLOAD "Transfer-Encoding: chunked\r\n\r\n400000\r\n");
    send_spaces(&client, 4 * MIB);
    send_text(&client, "\r\n0\r\n\r\n");
    ck_assert(client_read(&client, UNIT_WAIT_MS));
    ck_assert_int_eq(client.status, 503);
    ck_assert(client_has(&client, "of the 33554432 bytes allowed by 'http.max_inflight_bytes'"));

    client_close(&large);
    stop();
}
END_TEST

START_TEST(a_reply_has_its_memory_until_it_is_read)
{
    static char body[MIB + 32];
    snprintf(body, sizeof(body), "{\"payload\":\"%0*d\"}", MIB, 0);
    start();
    ck_assert_int_eq(client_ask(&client, "POST", MESSAGES, JSON, body), 201);

    send_text(&client, "GET " MESSAGES " HTTP/1.1\r\nHost: x\r\n\r\n");
    ck_assert_int_eq(client_receive(&client, body, 1, UNIT_WAIT_MS), 1);
    ck_assert_uint_gt(http->shared.inflight_bytes, MIB);
    stop();
}
END_TEST

/* Repeats a request with more and more free memory, so that it is refused at each of its allocations. A refusal must
 * change nothing. The first other reply must have the text `expected`. */
static void ask_with_rising_memory(const char *method, const char *target, const char *body, const char *expected)
{
    uint64_t commands_before = fake_node_commands(node), free_bytes = 0;
    for (;; free_bytes += 4 * KIB) {
        unit_wait_for(http->shared.inflight_bytes == 0);
        http->shared.inflight_bytes += ALL_BYTES - free_bytes;
        int status = client_ask(&client, method, target, body == NULL ? NULL : JSON, body);
        http->shared.inflight_bytes -= ALL_BYTES - free_bytes;
        if (status != 503)
            break;
        ck_assert(client_has(&client, "Retry-After: 1\r\n"));
        ck_assert_uint_eq(fake_node_commands(node), commands_before);
    }
    ck_assert_msg(free_bytes > 0, "%s was never refused", target);
    ck_assert_msg(client_has(&client, expected), "%s: %.300s", target, client.reply);
}

START_TEST(a_request_without_memory_changes_nothing_and_returns_no_part)
{
    struct buf send = BUF_INIT, batch = BUF_INIT;
    buf_append_string(&send, "{\"payload\":\"");
    for (int i = 0; i < 8000; i++)
        buf_append_string(&send, "a\\u0001");
    buf_append_string(&send, "the end\"}");
    buf_printf(&batch, "{\"messages\":[{\"payload\":\"short\"},%s]}", buf_string(&send));
    start();

    ask_with_rising_memory("POST", MESSAGES, buf_string(&send), "\"message_seq\":1,");
    ask_with_rising_memory("POST", MESSAGES ":batch", buf_string(&batch), "\"ok_count\":2,");
    for (node_id other_reader = 0; other_reader <= 2; other_reader += 2) {
        fake_node_read_elsewhere(node, other_reader);
        ask_with_rising_memory("GET", MESSAGES "/1?pretty=1", NULL, "the end");
        ask_with_rising_memory("GET", MESSAGES "?limit=1", NULL, "the end");
        ask_with_rising_memory("GET", "/v1/channels?include_first_message=1", NULL, "the end");
        ask_with_rising_memory("POST", "/v1/channels:sync",
                               "{\"channels\":[{\"channel_type\":2,\"channel_id\":\"room\"}]}", "the end");
        ask_with_rising_memory("POST", "/v1/messages:count", "{\"all\":true}", "\"message_count\":3,");
    }
    ask_with_rising_memory("POST", "/v1/messages:delete", "{\"all\":true,\"erase\":true}",
                           "\"matching_message_count\"");

    buf_done(&send);
    buf_done(&batch);
    stop();
}
END_TEST

Suite *suite_budget(void)
{
    return UNIT_SUITE("budget", 60, a_request_that_has_written_cannot_grow_without_limit,
                      a_request_beyond_its_budget_is_too_large, large_requests_and_one_address_leave_memory_for_others,
                      each_kind_of_caller_has_its_own_memory, two_event_loops_do_not_take_the_same_memory,
                      an_upload_gets_its_memory_once_it_has_begun, a_reply_has_its_memory_until_it_is_read,
                      a_request_without_memory_changes_nothing_and_returns_no_part,
                      a_stream_drops_a_part_that_has_lacked_memory, large_answers_of_many_slots_are_postponed);
}
