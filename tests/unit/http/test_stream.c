/* SPDX-License-Identifier: Apache-2.0 */
/* Streams of messages with a simulated node: what shares a command, errors of the cluster, deadlines, memory, and
 * stopping. (tests/api/test_stream.py uses a real daemon.) */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/buf.h"
#include "client.h"
#include "fake_node.h"
#include "http/http.h"
#include "http/server/server.h"
#include "suites.h"
#include "sys/clock.h"

#define LINE "{\"channel_type\":2,\"channel_id\":\"room\",\"payload\":\"hi\"}\n"

enum { TIMEOUT_MS = 500, BODY_BYTES = 256 * 1024, WAIT_MS = 30000 };

static struct node *node;
static struct http *http;

static void start_with(uint32_t timeout_ms)
{
    struct http_options options;
    struct why why;
    node = fake_node_new();
    http_options_init(&options);
    options.listen = "127.0.0.1:0";
    client_set_options(&options);
    options.threads = 1;
    options.body_timeout_ms = options.reply_timeout_ms = options.idle_timeout_ms = timeout_ms;
    options.max_message_bytes = options.max_body_bytes = options.max_inflight_bytes = BODY_BYTES;
    ck_assert_int_eq(http_start(&options, node, &http, &why), OK);
}

static void start(void)
{
    start_with(WAIT_MS);
}

static void stop(void)
{
    http_stop(http, 1000);
    fake_node_free(node);
}

static void open_stream(struct client *client)
{
    client_open(client, http_address(http));
    ck_assert_int_eq(
        client_ask(client, "POST", "/v1/messages:stream", "Connection: Upgrade\r\nUpgrade: ndjson\r\n", NULL), 101);
}

static void send_text(struct client *client, const char *text)
{
    client_send(client, text, strlen(text));
}

/* Reads lines until their number is count, or until the end. Returns their number. The text is in client->reply. */
static int read_lines(struct client *client, int count)
{
    size_t len = 0;
    int lines = 0;
    client->reply[0] = '\0';
    while (lines < count) {
        ssize_t got = client_receive(client, client->reply + len, sizeof(client->reply) - 1 - len, WAIT_MS);
        if (got <= 0)
            break;
        for (size_t end = len + (size_t)got; len < end; len++)
            lines += client->reply[len] == '\n';
        client->reply[len] = '\0';
    }
    return lines;
}

static void expect_last(struct client *client, const char *text)
{
    ck_assert_int_eq(read_lines(client, 99), 1); /* up to the end of the connection */
    ck_assert_str_eq(client->reply, text);
    client_close(client);
}

START_TEST(lines_that_arrive_together_share_a_command)
{
    enum { LINES = 300 };
    struct client client;
    struct buf lines = BUF_INIT;
    start();
    open_stream(&client);
    for (int i = 0; i < LINES; i++)
        buf_append_string(&lines, LINE);
    client_send(&client, lines.data, lines.len);
    ck_assert_int_eq(read_lines(&client, LINES), LINES);
    ck_assert(client_has(&client, "\"message_seq\":300,"));
    ck_assert_uint_lt(fake_node_commands(node), LINES / 10);
    buf_done(&lines);
    client_close(&client);
    stop();
}
END_TEST

/* Each stream has one message in progress. Those of a turn have one command, although the channels differ. */
START_TEST(streams_share_commands)
{
    enum { STREAMS = 40, ROUNDS = 20 };
    struct client *clients = alloc_array(STREAMS, sizeof(*clients));
    char line[100], seq[40];
    start();
    for (int i = 0; i < STREAMS; i++)
        open_stream(&clients[i]);
    for (int round = 0; round < ROUNDS; round++) {
        for (int i = 0; i < STREAMS; i++) {
            snprintf(line, sizeof(line), "{\"channel_type\":%d,\"channel_id\":\"room\",\"payload\":\"\"}\n", i);
            send_text(&clients[i], line);
        }
        snprintf(seq, sizeof(seq), "\"message_seq\":%d,", round + 1);
        for (int i = 0; i < STREAMS; i++) {
            ck_assert_int_eq(read_lines(&clients[i], 1), 1);
            snprintf(line, sizeof(line), "\"channel_type\":%d,", i);
            ck_assert(client_has(&clients[i], line));
            ck_assert(client_has(&clients[i], seq));
        }
    }
    ck_assert_uint_lt(fake_node_commands(node), STREAMS * ROUNDS * 3 / 4);
    for (int i = 0; i < STREAMS; i++)
        client_close(&clients[i]);
    free(clients);
    stop();
}
END_TEST

/* Their work takes longer than a turn of the event loop, and their lines more than the memory for requests. */
START_TEST(many_streams_take_turns)
{
    enum { STREAMS = 40, LINES = 400 };
    struct client *clients = alloc_array(STREAMS, sizeof(*clients));
    struct buf lines = BUF_INIT;
    start();
    for (int i = 0; i < LINES; i++)
        buf_append_string(&lines, LINE);
    for (int i = 0; i < STREAMS; i++)
        open_stream(&clients[i]);
    for (int round = 0; round < 2; round++) {
        for (int i = 0; i < STREAMS; i++)
            client_send(&clients[i], lines.data, lines.len);
        for (int i = 0; i < STREAMS; i++)
            ck_assert_int_eq(read_lines(&clients[i], LINES), LINES);
    }
    for (int i = 0; i < STREAMS; i++)
        client_close(&clients[i]);
    buf_done(&lines);
    free(clients);
    stop();
}
END_TEST

START_TEST(each_line_has_its_error)
{
    struct client client;
    start();
    open_stream(&client);
    fake_node_fail(node, NODE_CALL_COMMAND, ERR_NO_LEADER, 0);
    send_text(&client, LINE "{}\n");
    ck_assert_int_eq(read_lines(&client, 2), 2);
    ck_assert(client_has(&client, "\"code\":\"no_leader\""));
    ck_assert(client_has(&client, "\"code\":\"bad_parameter\""));
    fake_node_fail(node, NODE_CALL_COMMAND, ERR_OUTCOME_UNKNOWN, 0);
    send_text(&client, LINE);
    ck_assert_int_eq(read_lines(&client, 1), 1);
    ck_assert(client_has(&client, "\"status\":504"));
    fake_node_fail(node, NODE_CALL_COMMAND, OK, 0);
    fake_node_refuse(node, ERR_QUEUE_FULL);
    send_text(&client, LINE);
    ck_assert_int_eq(read_lines(&client, 1), 1);
    ck_assert(client_has(&client, "\"code\":\"queue_full\""));
    fake_node_refuse(node, OK);
    send_text(&client, LINE);
    ck_assert_int_eq(read_lines(&client, 1), 1);
    ck_assert(client_has(&client, "\"status\":201"));
    client_close(&client);
    stop();
}
END_TEST

/* Returns when the only event loop has read what was sent before. */
static void wait_for_loop(void)
{
    struct client other;
    client_open(&other, http_address(http));
    ck_assert_int_eq(client_ask(&other, "GET", "/livez", NULL, NULL), 200);
    client_close(&other);
}

/* Blank lines keep a stream open. A quiet one ends, with its last line. */
START_TEST(quiet_streams_end)
{
    struct client client;
    unit_clock_stop();
    start_with(TIMEOUT_MS);
    open_stream(&client);
    for (int i = 0; i < 8; i++) {
        send_text(&client, "\n");
        wait_for_loop();
        unit_clock_add(TIMEOUT_MS / 4);
    }
    send_text(&client, LINE);
    ck_assert_int_eq(read_lines(&client, 1), 1);
    unit_clock_run();
    expect_last(&client, "{\"done\":true,\"ok\":1,\"failed\":0}\n");
    stop();
}
END_TEST

START_TEST(half_lines_have_a_deadline)
{
    struct client client;
    unit_clock_stop();
    start_with(TIMEOUT_MS);
    open_stream(&client);
    send_text(&client, "{\"channel_type\":2,");
    wait_for_loop();
    unit_clock_run();
    ck_assert_int_eq(read_lines(&client, 1), 0);
    client_close(&client);
    stop();
}
END_TEST

/* Sends lines until the server reads no more. */
static void send_unread(struct client *client)
{
    char lines[100 * sizeof(LINE)] = "";
    struct pollfd poller = {.fd = client->fd, .events = POLLOUT};
    struct timeval timeout = {.tv_usec = 200000};
    ck_assert_int_eq(setsockopt(client->fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof(timeout)), 0);
    for (size_t i = 0; i < 100; i++)
        memcpy(lines + i * strlen(LINE), LINE, sizeof(LINE));
    while (poll(&poller, 1, 200) == 1 && (poller.revents & POLLHUP) == 0)
        client_send(client, lines, strlen(lines));
}

START_TEST(unread_answers_have_a_deadline)
{
    struct client client;
    unit_clock_stop();
    start_with(TIMEOUT_MS);
    open_stream(&client);
    unit_clock_run();
    send_unread(&client);
    unit_wait_for(http->shared.connections_count[LISTENER_MAIN] == 0 && http->shared.inflight_bytes == 0);
    client_close(&client);
    stop();
}
END_TEST

/* While other requests use all memory, a stream waits. */
START_TEST(streams_wait_for_memory)
{
    struct client client, greedy;
    char head[200], *body = alloc_zero(BODY_BYTES);
    start();
    open_stream(&client);
    client_open(&greedy, http_address(http));
    snprintf(head, sizeof(head),
             "POST /v1/channels/2/a/messages HTTP/1.1\r\nHost: x\r\nContent-Type: "
             "application/octet-stream\r\n"
             "Content-Length: %d\r\n\r\n",
             BODY_BYTES);
    send_text(&greedy, head);
    client_send(&greedy, body, BODY_BYTES - 10);
    while (http->shared.inflight_bytes < BODY_BYTES - 10)
        usleep(1000);
    send_text(&client, LINE);
    usleep(TIMEOUT_MS * 1000 / 2);
    ck_assert_uint_eq(fake_node_commands(node), 0);
    client_close(&greedy);
    ck_assert_int_eq(read_lines(&client, 1), 1);
    ck_assert(client_has(&client, "\"status\":201"));
    free(body);
    client_close(&client);
    stop();
}
END_TEST

/* A client that reads nothing does not prevent the end of the server. */
START_TEST(the_server_stops_with_open_streams)
{
    struct client quiet, unread;
    start();
    open_stream(&quiet);
    open_stream(&unread);
    send_unread(&unread);
    uint64_t started_ms = clock_mono_ms();
    http_stop(http, 100);
    ck_assert_uint_lt(clock_mono_ms() - started_ms, WAIT_MS / 2);
    ck_assert_int_eq(read_lines(&quiet, 99), 1);
    ck_assert(client_has(&quiet, "{\"done\":true,\"ok\":0,\"failed\":0,"));
    ck_assert(client_has(&quiet, "\"code\":\"draining\""));
    client_close(&quiet);
    client_close(&unread);
    fake_node_free(node);
}
END_TEST

START_TEST(messages_in_progress_are_answered_when_the_server_stops)
{
    struct client client;
    start();
    open_stream(&client);
    fake_node_delay(node, 300);
    uint64_t started = fake_node_started(node);
    send_text(&client, LINE);
    while (fake_node_started(node) == started)
        usleep(1000);
    http_stop(http, 100);
    ck_assert_int_eq(read_lines(&client, 99), 2);
    ck_assert(client_has(&client, "{\"status\":201,"));
    ck_assert(client_has(&client, "{\"done\":true,\"ok\":1,\"failed\":0,"));
    client_close(&client);
    fake_node_free(node);
}
END_TEST

static const TTest *const *all_tests(size_t *ret_count)
{
    static const TTest *tests[10];
    const TTest *const all[] = {lines_that_arrive_together_share_a_command,
                                streams_share_commands,
                                many_streams_take_turns,
                                each_line_has_its_error,
                                quiet_streams_end,
                                half_lines_have_a_deadline,
                                unread_answers_have_a_deadline,
                                streams_wait_for_memory,
                                the_server_stops_with_open_streams,
                                messages_in_progress_are_answered_when_the_server_stops};
    *ret_count = ARRAY_LEN(all);
    return memcpy(tests, all, sizeof(all));
}

Suite *suite_stream(void)
{
    size_t count = 0;
    const TTest *const *tests = all_tests(&count);
    return unit_suite_of("stream", 60, tests, count);
}

Suite *suite_stream_tls(void)
{
    size_t count = 0;
    const TTest *const *tests = all_tests(&count);
    return unit_suite_with("stream_tls", 60, client_use_tls, tests, count);
}
