/* SPDX-License-Identifier: Apache-2.0 */
/* Clients that are too slow, never finish or never read are disconnected at absolute deadlines.
 * Many busy connections do not block the server (see the epoll fault of libmicrohttpd in loop.c).
 */
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/alloc.h"
#include "client.h"
#include "fake_node.h"
#include "http/http.h"
#include "http/request/limits.h"
#include "http/server/server.h"
#include "suites.h"
#include "sys/clock.h"

static struct node *node;
static struct http *http;

static void start_with(uint32_t timeout_ms, uint32_t reply_timeout_ms, uint32_t max_connections)
{
    struct http_options options;
    struct why why;
    node = fake_node_new();
    http_options_init(&options);
    options.listen = "127.0.0.1:0";
    options.max_connections = max_connections;
    options.threads = 1; /* otherwise another event loop might answer */
    options.request_timeout_ms = timeout_ms < 1000 ? 1000 : timeout_ms;
    options.header_timeout_ms = options.body_timeout_ms = timeout_ms;
    options.idle_timeout_ms = timeout_ms;
    options.reply_timeout_ms = reply_timeout_ms;
    ck_assert_int_eq(http_start(&options, node, &http, &why), OK);
}

static void start(uint32_t timeout_ms, uint32_t max_connections)
{
    start_with(timeout_ms, timeout_ms, max_connections);
}

static void wait_for_readers(uint32_t count, uint64_t at_most_ms)
{
    uint64_t end_ms = clock_mono_ms() + at_most_ms;
    while (http->shared.readers_count != count && clock_mono_ms() < end_ms)
        usleep(10000);
    ck_assert_uint_eq(http->shared.readers_count, count);
}

static void stop(void)
{
    http_stop(http, 1000);
    fake_node_free(node);
}

/* Sends text, and then one byte at a time. The server must close the connection, well before its default deadline. */
static void drip(const char *text)
{
    struct client client;
    char byte;
    start(600, 100);
    uint64_t started_ms = clock_mono_ms();
    client_open(&client, http_address(http));
    client_send(&client, text, strlen(text));
    struct pollfd poller = {.fd = client.fd, .events = POLLIN};
    for (int i = 0; poll(&poller, 1, 50) == 0; i++) {
        ck_assert_int_lt(i, 160);
        client_send(&client, "x", 1);
    }
    ck_assert_int_le(recv(client.fd, &byte, 1, 0), 0);
    ck_assert_uint_ge(clock_mono_ms() - started_ms, 500);
    client_close(&client);
    stop();
}

START_TEST(slow_header)
{
    drip("GET /livez HTTP/1.1\r\nHost: ");
}
END_TEST

START_TEST(slow_body)
{
    drip("POST /v1/channels/1/a/messages HTTP/1.1\r\nHost: x\r\nContent-Type: "
         "application/octet-stream\r\nContent-Length: "
         "900\r\n\r\n");
}
END_TEST

static uint64_t count_received_bytes(void)
{
    struct node_metrics metrics;
    node_get_metrics(http_node(&http->shared), &metrics);
    return metrics.client_received_bytes;
}

/* Sends a body at about 6 KB/s for two seconds. Returns the status of the reply; 0: none. */
static int send_steadily(uint32_t max_connections)
{
    enum { PARTS = 60, PART = 200 };
    struct client client;
    char head[200], part[PART];
    unit_clock_stop();
    start(400, max_connections);
    memset(part, 'a', sizeof(part));
    client_open(&client, http_address(http));
    int len = snprintf(head, sizeof(head),
                       "POST /v1/channels/1/a/messages HTTP/1.1\r\nHost: x\r\n"
                       "Content-Type: application/octet-stream\r\nContent-Length: %d\r\n\r\n",
                       PARTS * PART);
    client_send(&client, head, (size_t)len);
    struct pollfd poller = {.fd = client.fd, .events = POLLIN};
    for (unsigned i = 1; i <= PARTS; i++) {
        client_send(&client, part, PART);
        unit_wait_for(count_received_bytes() >= i * PART || poll(&poller, 1, 0) == 1);
        unit_clock_add(30);
    }
    client_read(&client, UNIT_WAIT_MS);
    client_close(&client);
    unit_clock_run();
    stop();
    return client.status;
}

/* A body that keeps arriving is served, however long it takes. While all connections are in use, a slow
 * one has to make room. */
START_TEST(steady_body)
{
    ck_assert_int_eq(send_steadily(100), 201);
    ck_assert_int_eq(send_steadily(1), 0);
}
END_TEST

/* A client that sends large bodies must leave processor time for others. */
START_TEST(pauses_in_a_large_body)
{
    enum { BYTES = 7 << 20, STEPS = BYTES / (256 * 1024) };
    uint64_t least_ms = UINT64_MAX;
    char *body = alloc_zero(BYTES + 1);
    memset(body, 'x', BYTES);
    start(30000, 100);
    for (int i = 0; i < 5; i++) {
        struct client client;
        client_open(&client, http_address(http));
        uint64_t began_ms = clock_mono_ms();
        ck_assert_int_eq(
            client_ask(&client, "POST", "/v1/channels/1/a/messages", "Content-Type: application/json\r\n", body), 400);
        uint64_t took_ms = clock_mono_ms() - began_ms;
        least_ms = took_ms < least_ms ? took_ms : least_ms;
        client_close(&client);
    }
    ck_assert_uint_ge(least_ms, STEPS - 1);

    struct node_metrics metrics;
    node_get_metrics(http_node(&http->shared), &metrics);
    ck_assert_uint_eq(metrics.client_received_bytes, 5 * BYTES);
    ck_assert_uint_gt(metrics.client_sent_bytes, 0);
    free(body);
    stop();
}
END_TEST

START_TEST(idle_connection)
{
    struct client client;
    unit_clock_stop();
    start(400, 100);
    client_open(&client, http_address(http));
    ck_assert_int_eq(client_ask(&client, "GET", "/livez", NULL, NULL), 200);
    unit_clock_run();
    uint64_t started_ms = clock_mono_ms();
    ck_assert(!client_read(&client, 60000));
    ck_assert_uint_le(clock_mono_ms() - started_ms, 30000);
    client_close(&client);
    stop();
}
END_TEST

/* The deadlines of a new connection start when it is accepted, even if the server was idle for
 * long. */
START_TEST(connects_after_a_long_pause)
{
    struct client client;
    unit_clock_stop();
    start(600, 100);
    usleep(100000); /* the event loop falls asleep */
    unit_clock_add(1000);
    client_open(&client, http_address(http));
    unit_wait_for(http->loops[0].idle_count == 1);
    unit_clock_add(350); /* longer than the interval at which deadlines are checked */
    usleep(350000);
    ck_assert_int_eq(client_ask(&client, "GET", "/livez", NULL, NULL), 200);
    unit_clock_run();
    client_close(&client);
    stop();
}
END_TEST

/* A client that requests a lot and reads nothing. */
START_TEST(unread_reply)
{
    struct client client;
    char chunk[65536];
    start(500, 100);
    client_open(&client, http_address(http));
    int small = 4096, one = 1;
    setsockopt(client.fd, SOL_SOCKET, SO_RCVBUF, &small, sizeof(small));
    /* If the kernel gives up before the server does, it sends no reset. A keepalive probe provokes one. */
    setsockopt(client.fd, SOL_SOCKET, SO_KEEPALIVE, &one, sizeof(one));
    setsockopt(client.fd, IPPROTO_TCP, TCP_KEEPIDLE, &one, sizeof(one));
    for (int i = 0; i < 200; i++)
        client_send(&client, "GET /openapi.json HTTP/1.1\r\nHost: x\r\n\r\n", 40);
    (void)client_receive(&client, chunk, 1, UNIT_WAIT_MS); /* the server has accepted it */
    unit_wait_for(http->shared.connections_count == 0);
    size_t got = 0;
    for (;;) {
        ssize_t len = recv(client.fd, chunk, sizeof(chunk), 0);
        if (len <= 0)
            break; /* disconnected before all 200 replies were sent */
        got += (size_t)len;
    }
    ck_assert_uint_lt(got, 100 * 80000);
    client_close(&client);
    stop();
}
END_TEST

/* A tail that is not read is disconnected and releases its capacity. A tail that is read may last longer than
 * `reply_timeout`. */
START_TEST(unread_tail)
{
    enum { PAYLOAD = 1000000, COUNT = 12 };
    static const char tail[] = "GET /v1/channels/1/a/messages:tail?after_seq=0 HTTP/1.1\r\nHost: x\r\n\r\n";
    struct client client, lazy;
    char *body = alloc(PAYLOAD + 1), chunk[65536];
    memset(body, 'a', PAYLOAD);
    body[PAYLOAD] = '\0';
    start_with(60000, 4000, 4); /* two readers at most */
    client_open(&client, http_address(http));
    for (int i = 0; i < COUNT; i++)
        ck_assert_int_eq(client_ask(&client, "POST", "/v1/channels/1/a/messages",
                                    "Content-Type: application/octet-stream\r\n", body),
                         201);
    client_close(&client);
    client_open(&client, http_address(http));
    client_send(&client, tail, sizeof(tail) - 1);
    uint64_t got = 0;
    while (got < (uint64_t)PAYLOAD * COUNT) {
        ssize_t len = client_receive(&client, chunk, sizeof(chunk), 60000);
        ck_assert_int_gt(len, 0);
        got += (size_t)len;
    }
    while (client_receive(&client, chunk, sizeof(chunk), 100) > 0)
        continue;
    client_open(&lazy, http_address(http));
    client_send(&lazy, tail, sizeof(tail) - 1);
    ck_assert_int_gt(client_receive(&lazy, chunk, 1, 60000), 0);
    wait_for_readers(1, 60000); /* meanwhile, the first tail is quiet for longer than `reply_timeout` */
    struct client sender;
    client_open(&sender, http_address(http));
    ck_assert_int_eq(
        client_ask(&sender, "POST", "/v1/channels/1/a/messages", "Content-Type: application/octet-stream\r\n", "new"),
        201);
    client_close(&sender);
    ck_assert_int_gt(client_receive(&client, chunk, sizeof(chunk), 60000), 0);
    got = 0;
    for (ssize_t len; (len = recv(lazy.fd, chunk, sizeof(chunk), 0)) > 0;)
        got += (size_t)len;
    ck_assert_uint_lt(got, (uint64_t)PAYLOAD * COUNT); /* disconnected; this is what the kernel had buffered */
    client_open(&sender, http_address(http));          /* the capacity is free again */
    ck_assert_int_eq(client_ask(&sender, "POST", "/v1/channels:sync?wait=10ms", "Content-Type: application/json\r\n",
                                "{\"channels\":[]}"),
                     200);
    client_close(&sender);
    client_close(&client);
    client_close(&lazy);
    free(body);
    stop();
}
END_TEST

/* A client disconnects while its call is open. The answer is freed. */
START_TEST(client_disconnects)
{
    static const char request[] = "POST /v1/channels/1/a/messages HTTP/1.1\r\nHost: x\r\n"
                                  "Content-Type: application/json\r\nContent-Length: 14\r\n\r\n{\"payload\":\"\"}";
    start(30000, 100);
    fake_node_delay(node, 20);
    for (int i = 0; i < 20; i++) {
        struct client client;
        client_open(&client, http_address(http));
        client_send(&client, request, sizeof(request) - 1);
        client_close(&client);
    }
    struct client client;
    client_open(&client, http_address(http));
    ck_assert_int_eq(client_ask(&client, "GET", "/livez", NULL, NULL), 200);
    client_close(&client);
    stop();
}
END_TEST

static void wait_for_held(uint32_t count)
{
    for (int i = 0; i < 3000 && fake_node_held(node) < count; i++)
        usleep(10000);
    ck_assert_uint_eq(fake_node_held(node), count);
}

static int ask_once(const char *method, const char *target, const char *headers, const char *body)
{
    struct client client;
    client_open(&client, http_address(http));
    int status = client_ask(&client, method, target, headers, body);
    client_close(&client);
    return status;
}

/* While a request is worked on, its event loop answers others. */
static void work_beside(const char *method, const char *target, const char *body)
{
    struct client client;
    char head[200];
    int len = snprintf(head, sizeof(head),
                       "%s %s HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"
                       "Content-Length: %zu\r\n\r\n",
                       method, target, strlen(body));
    fake_node_hold(node, true);
    client_open(&client, http_address(http));
    client_send(&client, head, (size_t)len);
    client_send(&client, body, strlen(body));
    wait_for_held(1);
    ck_assert_int_eq(ask_once("GET", "/livez", NULL, NULL), 200);
    fake_node_hold(node, false);
    ck_assert(client_read(&client, UNIT_WAIT_MS));
    ck_assert_int_eq(client.status, 200);
    client_close(&client);
}

START_TEST(long_work)
{
    static const char sync[] = "{\"login_uid\":\"u\",\"channel_id\":\"a\",\"channel_type\":1}";
    char large[HTTP_LONG_BODY_BYTES + 100];
    start(30000, 100);
    ck_assert_int_eq(ask_once("POST", "/v1/channels/1/a/messages", "Content-Type: application/octet-stream\r\n", "x"),
                     201);
    (void)snprintf(large, sizeof(large), "%-*s", HTTP_LONG_BODY_BYTES + 1, sync);
    work_beside("POST", "/channel/messagesync", large);
    work_beside("GET", "/v1/channels/1/a/messages?limit=1000", "");
    work_beside("POST", "/v1/messages:export", "{\"from_uid\":\"u\"}");
    work_beside("POST", "/v1/channels/1/a/deletes", "{\"keep\":0}");
    stop();
}
END_TEST

START_TEST(event_loops_do_not_wait_for_the_disk)
{
    start(30000, 100);
    ck_assert_int_eq(ask_once("POST", "/v1/channels/1/a/messages", "Content-Type: application/octet-stream\r\n", "x"),
                     201);
    work_beside("GET", "/v1/channels/1/a/messages?limit=1", "");
    work_beside("GET", "/v1/channels/1/a/messages/1", "");
    work_beside("GET", "/v1/channels/1/a", "");
    work_beside("GET", "/v1/channels", "");
    work_beside("GET", "/v1/deletes", "");
    work_beside("GET", "/metrics", "");
    work_beside("GET", "/v1/slots", "");
    work_beside("GET", "/v1/slots/3/local", "");
    work_beside("POST", "/v1/channels/1/a/deletes", "{\"seqs\":[1],\"dry_run\":true}");
    stop();
}
END_TEST

START_TEST(reads_wait_for_the_disk_at_the_same_time)
{
    static const char request[] = "GET /v1/channels/1/a/messages?limit=1 HTTP/1.1\r\nHost: x\r\n\r\n";
    struct client clients[HTTP_READ_THREADS];
    char large[HTTP_LONG_BODY_BYTES + 2];
    start(30000, 100);
    fake_node_hold(node, true);
    for (size_t i = 0; i < ARRAY_LEN(clients); i++) {
        client_open(&clients[i], http_address(http));
        client_send(&clients[i], request, sizeof(request) - 1);
    }
    wait_for_held(ARRAY_LEN(clients));
    (void)snprintf(large, sizeof(large), "%-*s", HTTP_LONG_BODY_BYTES + 1, "x");
    ck_assert_int_eq(ask_once("POST", "/v1/channels/1/b/messages", "Content-Type: application/octet-stream\r\n", large),
                     201);
    fake_node_hold(node, false);
    for (size_t i = 0; i < ARRAY_LEN(clients); i++) {
        ck_assert(client_read(&clients[i], 30000));
        ck_assert_int_eq(clients[i].status, 200);
        client_close(&clients[i]);
    }
    stop();
}
END_TEST

/* Lets time pass until the request is answered. */
static int ask_late(const char *method, const char *target)
{
    struct client client;
    char head[200];
    int len = snprintf(head, sizeof(head), "%s %s HTTP/1.1\r\nHost: x\r\n\r\n", method, target);
    client_open(&client, http_address(http));
    client_send(&client, head, (size_t)len);
    struct pollfd poller = {.fd = client.fd, .events = POLLIN};
    for (int i = 0; i < 600 && poll(&poller, 1, 50) == 0; i++)
        unit_clock_add(2000);
    ck_assert(client_read(&client, UNIT_WAIT_MS));
    int status = client.status;
    ck_assert(client_has(&client, "threads that read from the disk"));
    client_close(&client);
    return status;
}

static void hang_readers(struct client clients[HTTP_READ_THREADS])
{
    static const char request[] = "GET /v1/channels/1/a/messages?limit=1 HTTP/1.1\r\nHost: x\r\n\r\n";
    __atomic_store_n(&http->shared.options.request_timeout_ms, 5000, __ATOMIC_RELAXED); /* see HTTP_TUNED */
    fake_node_hold(node, true);
    for (size_t i = 0; i < HTTP_READ_THREADS; i++) {
        client_open(&clients[i], http_address(http));
        client_send(&clients[i], request, sizeof(request) - 1);
    }
    wait_for_held(HTTP_READ_THREADS);
}

static void release_readers(struct client clients[HTTP_READ_THREADS])
{
    fake_node_hold(node, false);
    for (size_t i = 0; i < HTTP_READ_THREADS; i++) {
        ck_assert(client_read(&clients[i], UNIT_WAIT_MS));
        ck_assert_int_eq(clients[i].status, 200);
        client_close(&clients[i]);
    }
}

START_TEST(requests_do_not_wait_for_ever_behind_reads_that_hang)
{
    struct client clients[HTTP_READ_THREADS];
    unit_clock_stop();
    start(3600000, 100);
    hang_readers(clients);
    uint64_t all = (1u << HTTP_READ_THREADS) - 1;
    ck_assert_uint_eq(fake_node_watched() & all, all);
    ck_assert_int_eq(ask_late("GET", "/v1/channels/1/a/messages?limit=1"), 503);
    ck_assert_int_eq(ask_late("GET", "/metrics"), 503);
    ck_assert_int_eq(ask_late("DELETE", "/v1/channels/1/a/messages/1?erase=1"), 503);
    ck_assert_uint_eq(fake_node_commands(node), 0);
    fake_node_set_slow(node, true);
    ck_assert_int_eq(ask_once("GET", "/metrics", NULL, NULL), 200);
    ck_assert_int_eq(ask_once("GET", "/v1/slots", NULL, NULL), 200);
    release_readers(clients);
    unit_clock_run();
    stop();
}
END_TEST

#define CLEAR(channel)                                                                                                 \
    "POST /v1/channels/" channel "/deletes HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"                  \
    "Content-Length: 10\r\n\r\n{\"keep\":0}"

START_TEST(a_request_that_has_written_is_not_refused)
{
    static const char request[] = CLEAR("1/b");
    struct client clients[HTTP_READ_THREADS], writer;
    unit_clock_stop();
    start(3600000, 100);
    ck_assert_int_eq(ask_once("POST", "/v1/channels/1/b/messages", "Content-Type: application/octet-stream\r\n", "x"),
                     201);
    fake_node_stall_command();
    client_open(&writer, http_address(http));
    client_send(&writer, request, sizeof(request) - 1);
    for (int i = 0; i < UNIT_WAIT_MS && fake_node_stalled() == NULL; i++)
        usleep(1000);
    ck_assert_ptr_nonnull(fake_node_stalled());
    hang_readers(clients);
    fake_node_end_call(fake_node_stalled());
    for (int i = 0; i < 2; i++) /* the second has certainly waited for less time than the delete */
        ck_assert_int_eq(ask_late("GET", "/metrics"), 503);
    release_readers(clients);
    ck_assert(client_read(&writer, UNIT_WAIT_MS));
    ck_assert_int_eq(writer.status, 200);
    ck_assert(client_has(&writer, "delete_id"));
    client_close(&writer);
    unit_clock_run();
    stop();
}
END_TEST

START_TEST(a_slot_without_counts_has_one_applied_index)
{
    struct client client;
    start(3600000, 100);
    ck_assert_int_eq(ask_once("POST", "/v1/channels/1/b/messages", "Content-Type: application/octet-stream\r\n", "x"),
                     201);
    fake_node_set_slow(node, true);
    fake_node_hold(node, true);

    client_open(&client, http_address(http));
    ck_assert_int_eq(client_ask(&client, "GET", "/v1/slots/3/local", NULL, NULL), 200);
    ck_assert(client_has(&client, "\"digest_index\":null") &&
              client_has(&client, "\"applied_index\":1,\"first_index\""));
    ck_assert(client_has(&client, "Lethe-Applied-Index: 1\r\n"));
    client_close(&client);

    fake_node_hold(node, false);
    stop();
}
END_TEST

START_TEST(pending_deletes_are_left_out_while_they_are_unknown)
{
    struct client client;
    start(3600000, 100);
    for (int i = 0; i < 2; i++)
        ck_assert_int_eq(
            ask_once("POST", "/v1/channels/1/b/messages", "Content-Type: application/octet-stream\r\n", "x"), 201);
    fake_node_set_follower(node, 1);
    fake_node_set_slow(node, true);
    client_open(&client, http_address(http));
    for (int holds = 0; holds < 2; holds++) {
        fake_node_hold(node, holds);
        ck_assert_int_eq(client_ask(&client, "GET", "/metrics", NULL, NULL), 200);
        ck_assert(client_has(&client, "deletes_pending{replica=\"2\"}") == !holds);
    }
    fake_node_hold(node, false);
    client_close(&client);
    stop();
}
END_TEST

START_TEST(pending_deletes_of_one_node_do_not_hide_those_of_another)
{
    struct client client;
    start(3600000, 100);
    for (int i = 0; i < 2; i++)
        ck_assert_int_eq(
            ask_once("POST", "/v1/channels/1/b/messages", "Content-Type: application/octet-stream\r\n", "x"), 201);
    fake_node_set_follower(node, 1);
    fake_node_set_pending_deletes(node, 5000);

    client_open(&client, http_address(http));
    ck_assert_int_eq(client_ask(&client, "GET", "/metrics", NULL, NULL), 200);
    ck_assert(client_has(&client, "deletes_pending{replica=\"2\"} 1000\n"));
    ck_assert(client_has(&client, "deletes_pending{replica=\"3\"} 1000\n"));
    client_close(&client);
    stop();
}
END_TEST

/* Reads from a stream until a part has the text. */
static void receive_text(struct client *client, const char *text)
{
    char part[4096] = "";
    while (strstr(part, text) == NULL) {
        ssize_t len = client_receive(client, part, sizeof(part) - 1, 30000);
        ck_assert_int_gt(len, 0);
        part[len] = '\0';
    }
}

START_TEST(a_waiting_tail_leaves_its_loop_to_read_the_disk)
{
    static const char request[] = "GET /v1/channels/1/a/messages:tail?after_seq=0 HTTP/1.1\r\nHost: x\r\n\r\n";
    static const char json[] = "Content-Type: application/json\r\n";
    struct client client;
    start(30000, 100);
    ck_assert_int_eq(ask_once("POST", "/v1/channels/1/a/messages", json, "{\"payload\":\"first\"}"), 201);
    client_open(&client, http_address(http));
    client_send(&client, request, sizeof(request) - 1);
    receive_text(&client, "first");
    fake_node_hold(node, true);
    ck_assert_int_eq(ask_once("POST", "/v1/channels/1/a/messages", json, "{\"payload\":\"second\"}"), 201);
    wait_for_held(1);
    ck_assert_int_eq(ask_once("GET", "/livez", NULL, NULL), 200);
    fake_node_hold(node, false);
    receive_text(&client, "second");
    client_close(&client);
    stop();
}
END_TEST

/* A client disconnects while its request is worked on. */
START_TEST(client_leaves_long_work)
{
    static const char request[] = CLEAR("1/a");
    struct client client;
    start(30000, 100);
    fake_node_hold(node, true);
    client_open(&client, http_address(http));
    client_send(&client, request, sizeof(request) - 1);
    wait_for_held(1);
    client_close(&client);
    fake_node_hold(node, false);
    ck_assert_int_eq(ask_once("GET", "/livez", NULL, NULL), 200);
    stop();
}
END_TEST

/* The client hangs up while its delete reads the channel. It closes only its sending half, to see the request end. */
START_TEST(an_abandoned_delete_does_not_begin)
{
    static const char request[] = CLEAR("1/a");
    struct client client;
    start(30000, 100);
    ck_assert_int_eq(ask_once("POST", "/v1/channels/1/a/messages", "Content-Type: application/octet-stream\r\n", "x"),
                     201);
    fake_node_hold(node, true);
    client_open(&client, http_address(http));
    client_send(&client, request, sizeof(request) - 1);
    wait_for_held(1);

    ck_assert_int_eq(shutdown(client.fd, SHUT_WR), 0);
    fake_node_hold(node, false);

    ck_assert_int_ge(recv(client.fd, &(char){0}, 1, 0), 0);
    ck_assert_uint_eq(fake_node_commands(node), 1); /* the send */
    client_close(&client);
    stop();
}
END_TEST

/* Another request has changed the rules first. The client hangs up while they are read again. */
START_TEST(an_abandoned_rule_is_not_proposed_again)
{
    static const char request[] = "PUT /v1/retention/r HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"
                                  "Content-Length: 29\r\n\r\n{\"all\":true,\"max_messages\":1}";
    struct client client;
    struct node_call *proposal;
    start(30000, 100);
    fake_node_stall_command();
    client_open(&client, http_address(http));
    client_send(&client, request, sizeof(request) - 1);
    while ((proposal = fake_node_stalled()) == NULL)
        usleep(1000);
    proposal->result->has_set_rules = false;
    fake_node_hold(node, true);
    fake_node_end_call(proposal);
    wait_for_held(1);

    ck_assert_int_eq(shutdown(client.fd, SHUT_WR), 0);
    fake_node_hold(node, false);

    ck_assert_int_ge(recv(client.fd, &(char){0}, 1, 0), 0);
    ck_assert_uint_eq(fake_node_commands(node), 1);
    client_close(&client);
    stop();
}
END_TEST

/* The same, but the answer of slot 0 comes late, and the client still waits. */
START_TEST(a_late_rule_is_not_proposed_again)
{
    static const char request[] = "PUT /v1/retention/r HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"
                                  "Content-Length: 29\r\n\r\n{\"all\":true,\"max_messages\":1}";
    struct client client;
    struct node_call *proposal;
    unit_clock_stop();
    start(30000, 100);
    fake_node_stall_command();
    client_open(&client, http_address(http));
    client_send(&client, request, sizeof(request) - 1);
    while ((proposal = fake_node_stalled()) == NULL)
        usleep(1000);
    proposal->result->has_set_rules = false;
    unit_clock_add(NODE_LATE_MS + 1);
    fake_node_end_call(proposal);

    ck_assert(client_read(&client, UNIT_WAIT_MS));
    ck_assert_int_eq(client.status, 503);
    ck_assert_uint_eq(fake_node_commands(node), 1);
    unit_clock_run();
    client_close(&client);
    stop();
}
END_TEST

enum { CONNECTIONS_MAX = 1024, ROUNDS = 4 };

/* All connections have a request in progress at the same time, several times. */
static void busy(uint32_t count)
{
    struct client *clients = alloc_array(count, sizeof(*clients));
    static const char request[] = "GET /v1/channels/1/a/messages?limit=1 HTTP/1.1\r\nHost: x\r\n\r\n";
    start(30000, 2 * CONNECTIONS_MAX);
    for (uint32_t i = 0; i < count; i++)
        client_open(&clients[i], http_address(http));
    for (int round = 0; round < ROUNDS; round++) {
        for (uint32_t i = 0; i < count; i++)
            client_send(&clients[i], request, sizeof(request) - 1);
        for (uint32_t i = 0; i < count; i++) {
            ck_assert_msg(client_read(&clients[i], 20000), "connection %u of %u stalls", i, count);
            ck_assert_int_eq(clients[i].status, 200);
        }
    }
    for (uint32_t i = 0; i < count; i++)
        client_close(&clients[i]);
    free(clients);
    stop();
}

START_TEST(busy_128)
{
    busy(128);
}
END_TEST

START_TEST(busy_256)
{
    busy(256);
}
END_TEST

START_TEST(busy_512)
{
    busy(512);
}
END_TEST

START_TEST(busy_1024)
{
    busy(1024);
}
END_TEST

/* The deadline of a reply is for the client. While the server reads for a long time, it stands still. */
START_TEST(slow_reads_of_the_server_do_not_end_an_export)
{
    enum { TIMEOUT_MS = 300 };
    static const char request[] = "POST /v1/messages:export HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"
                                  "Content-Length: 18\r\n\r\n{\"from_uid\":\"ann\"}";
    struct client client;
    unit_clock_stop();
    start(TIMEOUT_MS, 10);
    client_open(&client, http_address(http));
    fake_node_hold(node, true);
    client_send(&client, request, sizeof(request) - 1);
    wait_for_held(1);
    unit_clock_add(4 * TIMEOUT_MS);
    ck_assert_int_eq(ask_once("GET", "/livez", NULL, NULL), 200); /* the loop looks at its deadlines */
    fake_node_hold(node, false);
    ck_assert(client_read(&client, UNIT_WAIT_MS));
    ck_assert_int_eq(client.status, 200);
    ck_assert(client_has(&client, "{\"done\":true,\"message_count\":0,\"channel_count\":0}"));
    unit_clock_run();
    client_close(&client);
    stop();
}
END_TEST

Suite *suite_slow(void)
{
    return UNIT_SUITE("slow", 120, slow_header, slow_body, steady_body, pauses_in_a_large_body, idle_connection,
                      connects_after_a_long_pause, unread_reply, unread_tail, client_disconnects, long_work,
                      event_loops_do_not_wait_for_the_disk, reads_wait_for_the_disk_at_the_same_time,
                      requests_do_not_wait_for_ever_behind_reads_that_hang, a_request_that_has_written_is_not_refused,
                      a_slot_without_counts_has_one_applied_index, pending_deletes_are_left_out_while_they_are_unknown,
                      pending_deletes_of_one_node_do_not_hide_those_of_another,
                      a_waiting_tail_leaves_its_loop_to_read_the_disk, client_leaves_long_work,
                      a_waiting_tail_leaves_its_loop_to_read_the_disk, an_abandoned_delete_does_not_begin,
                      an_abandoned_rule_is_not_proposed_again, a_late_rule_is_not_proposed_again,
                      slow_reads_of_the_server_do_not_end_an_export, busy_128, busy_256, busy_512, busy_1024);
}
