/* SPDX-License-Identifier: Apache-2.0 */
/* Errors tell whether a request was sent, and an append is never sent twice. */
#include "client/client.h"
#include "suites.h"
#include "unit_server.h"

#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#define OK_REPLY "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 2\r\n\r\nok"
#define NODE_ERROR(status) "HTTP/1.1 " #status " X\r\nContent-Length: 15\r\n\r\n{\"code\":\"busy\"}"
#define PROXY_ERROR(status) "HTTP/1.1 " #status " X\r\nContent-Length: 2\r\n\r\nno"
#define BUSY_REPLY NODE_ERROR(503)
#define UNREACHABLE "http://127.0.0.1:1"

static char last_request[4096];

static const char *answer_ok(const char *request, void *arg)
{
    (void)arg;
    snprintf(last_request, sizeof(last_request), "%s", request);
    return OK_REPLY;
}

static const char *answer_busy(const char *request, void *arg)
{
    (void)request;
    (void)arg;
    return BUSY_REPLY;
}

static const char *hang_up(const char *request, void *arg)
{
    (void)request;
    (void)arg;
    return NULL;
}

/* Replies to the first request of a connection, and closes it on the second. */
static const char *answer_once(const char *request, void *arg)
{
    unsigned *count = arg;
    (void)request;
    return (*count)++ == 0 ? OK_REPLY : NULL;
}

static struct client *client_of(const char *first, const char *second)
{
    const char *servers[] = {first, second};
    const struct client_options options = {
        .servers = servers, .servers_count = second != NULL ? 2 : 1, .timeout_ms = 3000, .token = "secret"};
    return client_new(&options);
}

static const struct client_request get = {.method = CLIENT_GET, .path = "/x", .may_repeat = true};

static struct client_request post(bool may_repeat)
{
    return (struct client_request){.method = CLIENT_POST,
                                   .path = "/v1/channels/2/a%2Fb/messages?x=1",
                                   .content_type = "application/json",
                                   .body = bytes_of_string("{\"payload\":\"hi\"}"),
                                   .may_repeat = may_repeat};
}

START_TEST(test_request_and_reply)
{
    struct unit_server *server = unit_server_start(answer_ok, NULL);
    struct client *client = client_of(unit_server_url(server), NULL);
    struct client_reply reply;
    client_reply_init(&reply);
    const struct client_request request = post(false);
    ck_assert_int_eq(client_call(client, &request, &reply, NULL), OK);
    ck_assert_int_eq(reply.status, 200);
    ck_assert_str_eq(buf_string(&reply.body), "ok");
    ck_assert_ptr_nonnull(strstr(last_request, "POST /v1/channels/2/a%2Fb/messages?x=1 HTTP/1.1"));
    ck_assert_ptr_nonnull(strstr(last_request, "Content-Length: 16\r\n"));
    ck_assert_ptr_nonnull(strstr(last_request, "Content-Type: application/json\r\n"));
    ck_assert_ptr_nonnull(strstr(last_request, "Authorization: Bearer secret\r\n"));
    ck_assert_ptr_null(strstr(last_request, "Expect"));
    ck_assert_ptr_nonnull(strstr(last_request, "{\"payload\":\"hi\"}"));
    ck_assert_int_eq(client_call(client, &get, &reply, NULL), OK);
    ck_assert_ptr_nonnull(strstr(last_request, "GET /x HTTP/1.1"));
    ck_assert_ptr_null(strstr(last_request, "Content-Length"));
    client_reply_done(&reply);
    client_free(client);
    unit_server_stop(server);
}
END_TEST

START_TEST(test_dots_stay_in_the_path)
{
    struct unit_server *server = unit_server_start(answer_ok, NULL);
    struct client *client = client_of(unit_server_url(server), NULL);
    struct client_reply reply;
    client_reply_init(&reply);
    const struct client_request request = {.method = CLIENT_GET, .path = "/v1/channels/2/../x"};
    ck_assert_int_eq(client_call(client, &request, &reply, NULL), OK);
    ck_assert_ptr_nonnull(strstr(last_request, "GET /v1/channels/2/../x HTTP/1.1"));
    client_reply_done(&reply);
    client_free(client);
    unit_server_stop(server);
}
END_TEST

/* Users can give long values. The server refuses those that are too long. */
START_TEST(test_long_path)
{
    struct unit_server *server = unit_server_start(answer_ok, NULL);
    struct client *client = client_of(unit_server_url(server), NULL);
    struct client_reply reply;
    char path[10000] = "/";
    client_reply_init(&reply);
    memset(path + 1, 'x', sizeof(path) - 2);
    const struct client_request request = {.method = CLIENT_GET, .path = path};
    ck_assert_int_eq(client_call(client, &request, &reply, NULL), OK);
    ck_assert_ptr_nonnull(strstr(last_request, "GET /xxx"));
    client_reply_done(&reply);
    client_free(client);
    unit_server_stop(server);
}
END_TEST

START_TEST(test_unreachable_server)
{
    struct client *client = client_of(UNREACHABLE, NULL);
    struct client_reply reply;
    struct why why = {0};
    client_reply_init(&reply);
    const struct client_request request = post(false);
    ck_assert_int_eq(client_call(client, &request, &reply, &why), ERR_IO);
    ck_assert_ptr_nonnull(strstr(why.text, UNREACHABLE));
    client_reply_done(&reply);
    client_free(client);
}
END_TEST

START_TEST(test_next_server)
{
    struct unit_server *good = unit_server_start(answer_ok, NULL);
    struct unit_server *busy = unit_server_start(answer_busy, NULL);
    struct client_reply reply;
    client_reply_init(&reply);
    const struct client_request request = post(false);

    struct client *client = client_of(UNREACHABLE, unit_server_url(good));
    ck_assert_int_eq(client_call(client, &request, &reply, NULL), OK);
    ck_assert_int_eq(reply.status, 200);
    client_free(client);

    client = client_of(unit_server_url(busy), unit_server_url(good));
    ck_assert_int_eq(client_call(client, &request, &reply, NULL), OK);
    ck_assert_int_eq(reply.status, 200);
    ck_assert_str_eq(reply.server, unit_server_url(good));
    client_free(client);

    client = client_of(unit_server_url(good), unit_server_url(busy));
    struct client_request only = post(false);
    only.only_one_server = true;
    only.server = 1;
    ck_assert_int_eq(client_call(client, &only, &reply, NULL), OK);
    ck_assert_int_eq(reply.status, 503);
    client_free(client);

    client_reply_done(&reply);
    unit_server_stop(good);
    unit_server_stop(busy);
}
END_TEST

/* Counts the writes in the unsigned at arg. */
static const char *answer_degraded(const char *request, void *arg)
{
    *(atomic_uint *)arg += strncmp(request, "POST ", 5) == 0;
    return "HTTP/1.1 200 OK\r\nLethe-Degraded: true\r\nContent-Length: 2\r\n\r\nok";
}

START_TEST(test_degraded_server_comes_last)
{
    atomic_uint writes = 0;
    struct unit_server *degraded = unit_server_start(answer_degraded, &writes);
    struct unit_server *good = unit_server_start(answer_ok, NULL), *busy = unit_server_start(answer_busy, NULL);
    const char *const others[] = {unit_server_url(good), unit_server_url(busy), UNREACHABLE};
    const struct client_request request = post(false);
    struct client_reply reply;
    client_reply_init(&reply);

    for (unsigned i = 0; i < 3; i++) {
        struct client *client = client_of(unit_server_url(degraded), others[i]);
        ck_assert_int_eq(client_call(client, &request, &reply, NULL), OK);
        ck_assert_int_eq(reply.status, 200);
        ck_assert_uint_eq(writes, i); /* only if the other server cannot do it */
        client_free(client);
    }

    client_reply_done(&reply);
    unit_server_stop(degraded);
    unit_server_stop(good);
    unit_server_stop(busy);
}
END_TEST

/* If no server does it, the caller learns why from each of them. */
START_TEST(test_faults_of_all_servers)
{
    struct unit_server *busy = unit_server_start(answer_busy, NULL);
    struct unit_server *rude = unit_server_start(hang_up, NULL);
    struct client_reply reply;
    client_reply_init(&reply);
    const char *const orders[][2] = {{unit_server_url(busy), UNREACHABLE}, {UNREACHABLE, unit_server_url(busy)}};
    for (size_t i = 0; i < 2; i++) {
        const struct client_request request = post(false);
        struct client *client = client_of(orders[i][0], orders[i][1]);
        ck_assert_int_eq(client_call(client, &request, &reply, NULL), OK);
        ck_assert_int_eq(reply.status, 503);
        ck_assert_str_eq(buf_string(&reply.body), "{\"code\":\"busy\"}");
        const char *first = strstr(buf_string(&reply.faults), orders[i][0]);
        ck_assert(first != NULL && strstr(first, "\n") < strstr(first, orders[i][1]));
        ck_assert_ptr_nonnull(strstr(first, ": 503 busy: \n"));
        client_free(client);
    }
    /* A write that may have been applied is not refused, whatever the next server says. */
    struct client_request request = post(true);
    struct client *client = client_of(unit_server_url(rude), unit_server_url(busy));
    ck_assert_int_eq(client_call(client, &request, &reply, NULL), ERR_OUTCOME_UNKNOWN);
    client_free(client);
    client_reply_done(&reply);
    unit_server_stop(busy);
    unit_server_stop(rude);
}
END_TEST

START_TEST(test_unknown_outcome)
{
    struct unit_server *rude = unit_server_start(hang_up, NULL);
    struct unit_server *good = unit_server_start(answer_ok, NULL);
    struct client_reply reply;
    client_reply_init(&reply);

    struct client *client = client_of(unit_server_url(rude), unit_server_url(good));
    struct client_request request = post(false);
    ck_assert_int_eq(client_call(client, &request, &reply, NULL), ERR_OUTCOME_UNKNOWN);
    ck_assert_uint_eq(unit_server_requests(rude), 2); /* a probe, and the write */
    ck_assert_uint_eq(unit_server_requests(good), 0);
    request = post(true);
    ck_assert_int_eq(client_call(client, &request, &reply, NULL), OK);
    ck_assert_uint_eq(unit_server_requests(good), 2);
    client_free(client);

    client = client_of(unit_server_url(rude), NULL);
    ck_assert_int_eq(client_call(client, &get, &reply, NULL), ERR_TIMEOUT);
    client_free(client);

    client_reply_done(&reply);
    unit_server_stop(rude);
    unit_server_stop(good);
}
END_TEST

START_TEST(test_append_is_not_repeated_on_a_dead_connection)
{
    unsigned count = 0;
    struct unit_server *server = unit_server_start(answer_once, &count);
    struct client *client = client_of(unit_server_url(server), NULL);
    struct client_reply reply;
    client_reply_init(&reply);
    const struct client_request request = post(false);
    ck_assert_int_eq(client_call(client, &request, &reply, NULL), OK);
    ck_assert_int_eq(client_call(client, &request, &reply, NULL), ERR_OUTCOME_UNKNOWN);
    ck_assert_uint_eq(unit_server_requests(server), 2);
    client_reply_done(&reply);
    client_free(client);
    unit_server_stop(server);
}
END_TEST

START_TEST(test_write_without_a_body_is_not_repeated_on_a_dead_connection)
{
    const enum client_method methods[] = {CLIENT_DELETE, CLIENT_POST, CLIENT_PUT};
    for (size_t i = 0; i < ARRAY_LEN(methods); i++) {
        unsigned count = 0;
        struct unit_server *server = unit_server_start(answer_once, &count);
        struct client *client = client_of(unit_server_url(server), NULL);
        struct client_reply reply;
        client_reply_init(&reply);

        const struct client_request request = {.method = methods[i], .path = "/x"};
        ck_assert_int_eq(client_call(client, &request, &reply, NULL), OK);
        ck_assert_int_eq(client_call(client, &request, &reply, NULL), ERR_OUTCOME_UNKNOWN);
        ck_assert_uint_eq(unit_server_requests(server), 2);

        client_reply_done(&reply);
        client_free(client);
        unit_server_stop(server);
    }
}
END_TEST

/* Closes the connection instead of replying to the second request, and replies to all others. */
static const char *hang_up_once(const char *request, void *arg)
{
    unsigned *count = arg;
    return (*count)++ == 1 ? NULL : answer_ok(request, NULL);
}

START_TEST(test_harmless_write_is_repeated_on_a_dead_connection)
{
    unsigned count = 0;
    struct unit_server *server = unit_server_start(hang_up_once, &count);
    struct client *client = client_of(unit_server_url(server), NULL);
    struct client_reply reply;
    client_reply_init(&reply);

    const struct client_request request = post(true);
    ck_assert_int_eq(client_call(client, &request, &reply, NULL), OK);
    ck_assert_int_eq(client_call(client, &request, &reply, NULL), OK);
    ck_assert_uint_eq(unit_server_requests(server), 3);
    ck_assert_ptr_nonnull(strstr(last_request, "{\"payload\":\"hi\"}"));

    client_reply_done(&reply);
    client_free(client);
    unit_server_stop(server);
}
END_TEST

/* Gives the replies of a list in turn. NULL closes the connection. */
static const char *answer_in_turn(const char *request, void *arg)
{
    const char ***next = arg;
    (void)request;
    return *(*next)++;
}

/* A 503 for the second copy of a write says nothing about the first copy. A read still gets the 503. */
START_TEST(test_refusal_after_a_lost_reply)
{
    const char *const losses[] = {"HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\n\r\n", NULL};
    for (size_t i = 0; i < ARRAY_LEN(losses); i++) {
        const char *replies[] = {OK_REPLY, losses[i], BUSY_REPLY, losses[i], BUSY_REPLY};
        const char **next = replies;
        struct unit_server *server = unit_server_start(answer_in_turn, &next);
        struct client *client = client_of(unit_server_url(server), NULL);
        struct client_reply reply;
        struct why why = {0};
        client_reply_init(&reply);

        const struct client_request request = post(true);
        ck_assert_int_eq(client_call(client, &request, &reply, NULL), OK);
        ck_assert_int_eq(client_call(client, &request, &reply, &why), ERR_OUTCOME_UNKNOWN);
        ck_assert_ptr_nonnull(strstr(why.text, "503 busy"));
        ck_assert_int_eq(client_call(client, &get, &reply, NULL), OK);
        ck_assert_int_eq(reply.status, 503);

        client_reply_done(&reply);
        client_free(client);
        unit_server_stop(server);
    }
}
END_TEST

static const char *answer_always(const char *request, void *arg)
{
    (void)request;
    return *(const char **)arg;
}

START_TEST(test_which_errors_settle_a_write)
{
    static const struct {
        const char *reply;
        bool settles_first, settles_retry;
    } cases[] = {{NODE_ERROR(400), true, true},   {NODE_ERROR(413), true, true},    {NODE_ERROR(415), true, true},
                 {NODE_ERROR(403), true, false},  {NODE_ERROR(409), true, false},   {NODE_ERROR(429), true, false},
                 {NODE_ERROR(507), true, false},  {PROXY_ERROR(302), true, false},  {PROXY_ERROR(403), true, false},
                 {PROXY_ERROR(413), true, false}, {PROXY_ERROR(503), false, false}, {PROXY_ERROR(520), false, false}};
    struct unit_server *rude = unit_server_start(hang_up, NULL), *good = unit_server_start(answer_ok, NULL);
    const struct client_request once = post(false), repeatable = post(true);
    struct client_reply reply;
    client_reply_init(&reply);

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const char *error = cases[i].reply;
        enum err after_loss = cases[i].settles_retry ? OK : ERR_OUTCOME_UNKNOWN;
        struct unit_server *server = unit_server_start(answer_always, &error);
        struct client *client = client_of(unit_server_url(server), unit_server_url(good));
        ck_assert_int_eq(client_call(client, &once, &reply, NULL), cases[i].settles_first ? OK : ERR_OUTCOME_UNKNOWN);
        ck_assert_uint_eq(unit_server_requests(good), 0);
        client_free(client);

        client = client_of(unit_server_url(rude), unit_server_url(server));
        ck_assert_int_eq(client_call(client, &repeatable, &reply, NULL), after_loss);
        ck_assert_int_eq(client_call(client, &get, &reply, NULL), OK);
        client_free(client);
        unit_server_stop(server);

        const char *replies[] = {PROXY_ERROR(502), error}, **next = replies;
        server = unit_server_start(answer_in_turn, &next);
        client = client_of(unit_server_url(server), NULL);
        ck_assert_int_eq(client_call(client, &repeatable, &reply, NULL), after_loss);
        client_free(client);
        unit_server_stop(server);
    }

    client_reply_done(&reply);
    unit_server_stop(rude);
    unit_server_stop(good);
}
END_TEST

/* Sends one valid chunk, and then an invalid one. */
static const char *answer_broken_stream(const char *request, void *arg)
{
    (void)request;
    (void)arg;
    return "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\npart\r\n?\r\n";
}

static bool collect(struct bytes data, void *arg)
{
    buf_append_bytes(arg, data);
    return true;
}

START_TEST(test_broken_stream_is_reported_after_a_refusal)
{
    struct unit_server *busy = unit_server_start(answer_busy, NULL);
    struct unit_server *broken = unit_server_start(answer_broken_stream, NULL);
    struct client *client = client_of(unit_server_url(busy), unit_server_url(broken));
    struct buf received = BUF_INIT;
    struct client_reply reply;
    client_reply_init(&reply);

    struct client_request request = get;
    request.on_data = collect;
    request.arg = &received;
    enum err err = client_call(client, &request, &reply, NULL);
    ck_assert_str_eq(buf_string(&received), "part");
    ck_assert_int_eq(err, ERR_TIMEOUT);
    ck_assert_int_eq(reply.status, 200);

    buf_done(&received);
    client_reply_done(&reply);
    client_free(client);
    unit_server_stop(busy);
    unit_server_stop(broken);
}
END_TEST

Suite *suite_client(void)
{
    return UNIT_SUITE("client", 20, test_request_and_reply, test_dots_stay_in_the_path, test_long_path,
                      test_unreachable_server, test_next_server, test_degraded_server_comes_last,
                      test_faults_of_all_servers, test_unknown_outcome,
                      test_append_is_not_repeated_on_a_dead_connection,
                      test_write_without_a_body_is_not_repeated_on_a_dead_connection,
                      test_harmless_write_is_repeated_on_a_dead_connection, test_refusal_after_a_lost_reply,
                      test_which_errors_settle_a_write, test_broken_stream_is_reported_after_a_refusal);
}
