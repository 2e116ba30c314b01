/* SPDX-License-Identifier: Apache-2.0 */
/* Limits on connections, changes of options, and the admin listener. */
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/alloc.h"
#include "client.h"
#include "fake_node.h"
#include "http/http.h"
#include "http/request/internal/address_limits.h"
#include "http/server/server.h"
#include "suites.h"
#include "sys/clock.h"
#include "sys/thread.h"

#define JSON "Content-Type: application/json\r\n"
#define MESSAGES "/v1/channels/2/room/messages"

static struct node *node;
static struct http *http;
static struct http_options options;

static void start(void)
{
    struct why why = {0};
    node = fake_node_new();
    ck_assert_msg(http_start(&options, node, &http, &why) == OK, "%s", why.text);
}

static void stop(void)
{
    http_stop(http, 1000);
    fake_node_free(node);
}

static void set_options(void)
{
    http_options_init(&options);
    options.listen = "127.0.0.1:0";
}

/* ---- connections per address ----------------------------------------------------------------- */
static struct address_key key_of(const char *text)
{
    struct sockaddr_in v4 = {.sin_family = AF_INET};
    struct sockaddr_in6 v6 = {.sin6_family = AF_INET6};
    if (inet_pton(AF_INET, text, &v4.sin_addr) == 1)
        return address_key_of((struct sockaddr *)&v4);
    ck_assert_int_eq(inet_pton(AF_INET6, text, &v6.sin6_addr), 1);
    return address_key_of((struct sockaddr *)&v6);
}

static bool is_one(const char *a, const char *b)
{
    struct address_key left = key_of(a), right = key_of(b);
    return memcmp(&left, &right, sizeof(left)) == 0;
}

START_TEST(addresses)
{
    struct address_limits limits;
    ck_assert(is_one("10.0.0.1", "::ffff:10.0.0.1"));
    ck_assert(!is_one("10.0.0.1", "10.0.0.2"));
    ck_assert(!is_one("10.0.0.1", "::a00:1"));
    ck_assert(is_one("2001:db8:1:2::1", "2001:db8:1:2:ffff::9"));
    ck_assert(!is_one("2001:db8:1:2::1", "2001:db8:1:3::1"));
    address_limits_init(&limits);
    struct address *first = address_limits_acquire(&limits, key_of("10.0.0.1"));
    ck_assert_ptr_eq(address_limits_acquire(&limits, key_of("10.0.0.1")), first);
    struct address *second = address_limits_acquire(&limits, key_of("10.0.0.2"));
    ck_assert_ptr_ne(second, first);
    address_limits_release(&limits, first);
    address_limits_release(&limits, second);
    ck_assert_uint_eq(map_count(limits.addresses), 1);
    address_limits_release(&limits, first);
    ck_assert_uint_eq(map_count(limits.addresses), 0); /* unused addresses are forgotten */
    address_limits_done(&limits);
}
END_TEST

/* Loopback loses no packets, so the test looks at the socket of the server. */
START_TEST(a_client_without_network_is_given_up_in_time)
{
    struct client client;
    unsigned longest_ms = 0;
    set_options();
    start();
    client_open(&client, http_address(http));
    ck_assert_int_eq(client_ask(&client, "GET", "/livez", NULL, NULL), 200);
    for (int fd = 0; fd < 1024; fd++) {
        unsigned ms = 0;
        if (getsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &ms, &(socklen_t){sizeof(ms)}) == 0)
            longest_ms = MAX(longest_ms, ms);
    }
    ck_assert_uint_eq(longest_ms, options.reply_timeout_ms);
    client_close(&client);
    stop();
}
END_TEST

START_TEST(connections_per_address_are_limited)
{
    struct client clients[4];
    unit_clock_stop(); /* no connection is idle for long enough to be replaced */
    set_options();
    options.max_connections_per_address = 3;
    start();
    for (int i = 0; i < 3; i++) {
        client_open(&clients[i], http_address(http));
        ck_assert_int_eq(client_ask(&clients[i], "GET", "/livez", NULL, NULL), 200);
    }
    client_open(&clients[3], http_address(http));
    ck_assert_int_eq(client_ask(&clients[3], "GET", MESSAGES, NULL, NULL), 503);
    ck_assert(client_has(&clients[3], "that one client address can have"));
    ck_assert(client_has(&clients[3], "Retry-After: 1\r\n"));
    client_close(&clients[3]);
    client_open(&clients[3], http_address(http));
    ck_assert_int_eq(client_ask(&clients[3], "GET", "/livez", NULL, NULL), 200);
    client_close(&clients[3]);
    client_close(&clients[0]);
    unit_wait_for(http->shared.connections_count == 2);
    unit_wait_for(http->listeners[LISTENER_MAIN].capacity_used[CAPACITY_CLIENT] == 2);
    client_open(&clients[0], http_address(http));
    ck_assert_int_eq(client_ask(&clients[0], "GET", MESSAGES, NULL, NULL), 200);
    ck_assert_int_eq(client_ask(&clients[1], "GET", "/metrics", NULL, NULL), 200);
    ck_assert(client_has(&clients[1], "\nlethe_http_connections_refused_total "));
    ck_assert(!client_has(&clients[1], "\nlethe_http_connections_refused_total 0\n"));
    for (int i = 0; i < 3; i++)
        client_close(&clients[i]);
    unit_clock_run();
    stop();
}
END_TEST

/* ---- all connections in use ------------------------------------------------------------------ */
static void send_text(struct client *client, const char *text)
{
    client_send(client, text, strlen(text));
}

/* It has a reply, or is closed. */
static bool is_readable(const struct client *client)
{
    struct pollfd poller = {.fd = client->fd, .events = POLLIN};
    return poll(&poller, 1, 0) == 1;
}

static unsigned count_readable(const struct client *clients, unsigned count)
{
    unsigned ret = 0;
    for (unsigned i = 0; i < count; i++)
        ret += is_readable(&clients[i]);
    return ret;
}

static unsigned count_idle(void)
{
    unsigned ret = 0;
    for (uint32_t i = 0; i < http->loops_count; i++)
        ret += http->loops[i].idle_count;
    return ret;
}

static unsigned count_requests(void)
{
    unsigned ret = 0;
    for (uint32_t i = 0; i < http->loops_count; i++)
        ret += http->loops[i].requests;
    return ret;
}

/* The longest idle connection of an event loop makes room for a new one, at each listener by itself. */
START_TEST(idle_connections_make_room)
{
    enum { LIMIT = 8, IDLE = 6 }; /* all that one address can have */
    struct client idle[IDLE], client, admin;
    unit_clock_stop();
    set_options();
    options.max_connections = LIMIT;
    options.admin_listen = "127.0.0.1:0";
    start();
    client_open(&admin, http_admin_address(http));
    for (int i = 0; i < IDLE; i++) {
        client_open(&idle[i], http_address(http));
        send_text(&idle[i], i % 2 == 0 ? "" : "GET /livez HTTP/1.1\r\nHost: x\r\n");
        unit_wait_for(count_idle() == (unsigned)i + 2);
        unit_clock_add(2);
    }
    unit_clock_add(1500);
    client_open(&client, http_address(http));
    ck_assert_int_eq(client_ask(&client, "GET", MESSAGES, NULL, NULL), 200);
    ck_assert(!client_has(&client, "Connection: close"));
    unit_wait_for(count_readable(idle, IDLE) == 1);
    ck_assert_uint_eq(count_readable(idle, 2), 1);
    client_close(&client);
    ck_assert_int_eq(client_ask(&admin, "GET", "/v1/cluster", NULL, NULL), 200);
    for (int i = 0; i < IDLE; i++)
        client_close(&idle[i]);
    unit_clock_run();
    client_close(&admin);
    stop();
}
END_TEST

/* If no connection is idle, new ones are only served for health, metrics and administration. */
START_TEST(operators_have_connections_of_their_own)
{
    enum { LIMIT = 4 };
    struct client busy[LIMIT], client;
    unit_clock_stop();
    set_options();
    options.max_connections = LIMIT;
    start();
    for (int i = 0; i < LIMIT; i++) {
        client_open(&busy[i], http_address(http));
        send_text(&busy[i], "POST " MESSAGES " HTTP/1.1\r\nHost: x\r\n" JSON "Content-Length: 9\r\n\r\n");
    }
    unit_wait_for(count_requests() + count_readable(busy, LIMIT) == LIMIT); /* some exceed the share of an address */
    unit_clock_add(1500);
    static const char *const served[] = {"/livez", "/readyz", "/metrics", "/v1/admin/placement", "/v1/cluster"};
    for (size_t i = 0; i < ARRAY_LEN(served); i++) {
        client_open(&client, http_address(http));
        ck_assert_int_eq(client_ask(&client, "GET", served[i], NULL, NULL), 200);
        client_close(&client);
    }
    client_open(&client, http_address(http));
    ck_assert_int_eq(client_ask(&client, "GET", MESSAGES, NULL, NULL), 503);
    ck_assert(client_has(&client, "are in use; retry later"));
    ck_assert(client_has(&client, "Retry-After: 1\r\n"));
    ck_assert(client_has(&client, "Connection: close\r\n"));
    client_close(&client);
    client_close(&busy[0]);
    unit_wait_for(http->listeners[LISTENER_MAIN].capacity_used[CAPACITY_CLIENT] < address_share(LIMIT));
    client_open(&client, http_address(http));
    ck_assert_int_eq(client_ask(&client, "GET", MESSAGES, NULL, NULL), 200);
    client_close(&client);
    for (int i = 1; i < LIMIT; i++)
        client_close(&busy[i]);
    unit_clock_run();
    stop();
}
END_TEST

/* The oldest ones are closed, long before their time to send a head is over. */
START_TEST(silent_connections_cannot_fill_the_lobby)
{
    enum { COUNT = 1 + HTTP_LOBBY_MIN };
    struct client *silent = alloc_array(COUNT + 1, sizeof(*silent)), *probe = &silent[COUNT];
    unit_clock_stop();
    set_options();
    options.max_connections = 1;
    start();
    for (int i = 0; i < COUNT; i++) {
        client_open(&silent[i], http_address(http));
        unit_wait_for(http->shared.connections_count == (unsigned)i + 1);
    }
    client_open(probe, http_address(http));
    send_text(probe, "GET /livez HTTP/1.1\r\nHost: x\r\n\r\n");
    ck_assert_uint_eq(count_readable(silent, COUNT), 0);
    for (int i = 0; i < 20 && !client_read(probe, 200); i++)
        unit_clock_add(HTTP_LOBBY_GRACE_MS);
    ck_assert_int_eq(probe->status, 200);
    ck_assert(client_has(probe, "Connection: close\r\n"));
    ck_assert(!is_readable(&silent[0])); /* it counts as a client */
    for (int i = 0; i <= COUNT; i++)
        client_close(&silent[i]);
    free(silent);
    unit_clock_run();
    stop();
}
END_TEST

START_TEST(a_full_lobby_loses_connections_after_their_grace)
{
    struct client client, *silent = alloc_array(HTTP_LOBBY_MIN, sizeof(*silent));
    unit_clock_stop();
    set_options();
    options.max_connections = options.threads = 1;
    start();
    client_open(&client, http_address(http));
    ck_assert_int_eq(client_ask(&client, "GET", "/livez", NULL, NULL), 200);
    for (int i = 0; i < HTTP_LOBBY_MIN; i++)
        client_open(&silent[i], http_address(http));
    unit_wait_for(http->shared.connections_count == 1 + HTTP_LOBBY_MIN);

    /* After three replies, the only event loop has made a whole turn at the new time. That is done twice, because it
     * may have taken in the last connections only during the first one. */
    for (int round = 0; round < 2; round++) {
        unit_clock_add(HTTP_LOBBY_GRACE_MS);
        for (int i = 0; i < 3; i++)
            ck_assert_int_eq(client_ask(&client, "GET", "/livez", NULL, NULL), 200);
    }
    ck_assert_uint_gt(count_readable(silent, HTTP_LOBBY_MIN), 0);

    for (int i = 0; i < HTTP_LOBBY_MIN; i++)
        client_close(&silent[i]);
    free(silent);
    client_close(&client);
    unit_clock_run();
    stop();
}
END_TEST

static int ask_from(const char *source, const char *method, const char *target, const char *body)
{
    struct client client;
    client_open_from(&client, http_address(http), source);
    bool is_json = body != NULL && body[0] == '{';
    int status =
        client_ask(&client, method, target, is_json ? JSON : "Content-Type: application/octet-stream\r\n", body);
    client_close(&client);
    return status;
}

/* One client address cannot take all capacity for connections and readers, however busy they are. */
START_TEST(one_address_leaves_connections)
{
    enum { LIMIT = 16 };
    static const char poll[] =
        "POST /v1/channels:sync?wait=30s HTTP/1.1\r\nHost: x\r\n" JSON "Content-Length: 15\r\n\r\n{\"channels\":[]}";
    struct client busy[LIMIT];
    set_options();
    options.max_connections = LIMIT;
    start();
    for (int i = 0; i < LIMIT; i++) {
        client_open(&busy[i], http_address(http));
        send_text(&busy[i],
                  i < LIMIT / 2 ? poll : "POST " MESSAGES " HTTP/1.1\r\nHost: x\r\n" JSON "Content-Length: 9\r\n\r\n");
    }
    unit_wait_for(http->shared.readers_count + count_readable(busy, LIMIT / 2) == LIMIT / 2);
    unit_wait_for(count_requests() + count_readable(busy, LIMIT) == LIMIT);
    ck_assert_int_eq(ask_from("127.0.0.1", "GET", MESSAGES, NULL), 503);
    ck_assert_int_eq(ask_from("127.0.0.1", "GET", "/readyz", NULL), 200);
    ck_assert_int_eq(ask_from("127.0.0.2", "GET", MESSAGES, NULL), 200);
    ck_assert_int_eq(ask_from("127.0.0.2", "POST", "/v1/channels:sync?wait=10ms", "{\"channels\":[]}"), 200);
    for (int i = 0; i < LIMIT; i++)
        client_close(&busy[i]);
    stop();
}
END_TEST

/* ---- options that change while the server runs ----------------------------------------------- */
START_TEST(request_limits_can_change)
{
    struct client client;
    static char body[5001];
    memset(body, 'a', sizeof(body) - 1);
    set_options();
    start();
    client_open(&client, http_address(http));
    ck_assert_int_eq(client_ask(&client, "POST", MESSAGES, "Content-Type: application/octet-stream\r\n", body), 201);
    options.max_message_bytes = 1000;
    http_tune(http, &options);
    ck_assert_int_eq(client_ask(&client, "POST", MESSAGES, "Content-Type: application/octet-stream\r\n", body), 413);
    ck_assert(client_has(&client, "'http.max_message_bytes' is 1000"));
    options.max_body_bytes = 2000;
    http_tune(http, &options);
    ck_assert_int_eq(client_ask(&client, "POST", MESSAGES, "Content-Type: application/octet-stream\r\n", body), 413);
    ck_assert(client_has(&client, "'http.max_body_bytes' is 2000"));
    http_options_init(&options);
    options.max_inflight_bytes = options.max_body_bytes;
    http_tune(http, &options);
    ck_assert_int_eq(client_ask(&client, "POST", MESSAGES, "Content-Type: application/octet-stream\r\n", body), 201);
    client_close(&client);
    stop();
}
END_TEST

/* Connections in use stay. */
START_TEST(connection_limits_can_change)
{
    struct client clients[4];
    unit_clock_stop();
    set_options();
    start();
    for (int i = 0; i < 2; i++) {
        client_open(&clients[i], http_address(http));
        ck_assert_int_eq(client_ask(&clients[i], "GET", "/livez", NULL, NULL), 200);
    }
    options.max_connections_per_address = 2; /* earlier connections count */
    http_tune(http, &options);
    client_open(&clients[2], http_address(http));
    ck_assert_int_eq(client_ask(&clients[2], "GET", MESSAGES, NULL, NULL), 503);
    client_close(&clients[2]);
    ck_assert_int_eq(client_ask(&clients[0], "GET", "/livez", NULL, NULL), 200);

    options.max_connections_per_address = 0;
    options.max_connections = 2;
    http_tune(http, &options);
    client_open(&clients[2], http_address(http)); /* the others were in use just now */
    ck_assert_int_eq(client_ask(&clients[2], "GET", MESSAGES, NULL, NULL), 503);
    client_close(&clients[2]);
    options.max_connections = 4;
    http_tune(http, &options);
    client_open(&clients[2], http_address(http));
    ck_assert_int_eq(client_ask(&clients[2], "GET", MESSAGES, NULL, NULL), 200);
    options.max_connections = 1; /* fewer than are open */
    http_tune(http, &options);
    for (int i = 0; i < 3; i++)
        ck_assert_int_eq(client_ask(&clients[i], "GET", MESSAGES, NULL, NULL), 200);
    for (int i = 0; i < 3; i++)
        client_close(&clients[i]);
    unit_clock_run();
    stop();
}
END_TEST

static void ask_all_the_time(void *arg)
{
    atomic_bool *must_end = arg;
    struct client *client = alloc_zero(sizeof(*client));
    client_open(client, http_address(http));
    while (!atomic_load(must_end)) {
        int status = client_ask(client, "POST", MESSAGES, JSON, "{\"payload\":\"\"}");
        assert(status == 201);
        status = client_ask(client, "GET", "/v1/admin/config", NULL, NULL);
        assert(status == 200);
        assert(client_has(client, "\"value\":\"first\"") != client_has(client, "\"value\":\"second\""));
    }
    client_close(client);
    free(client);
}

/* Changes all options under constant load. Useful with the thread sanitizer. */
START_TEST(options_change_under_load)
{
    struct http_config_value first = {.key = "a", .value = "first", .source = "default"};
    struct http_config_value second = {.key = "a", .value = "second", .source = "file", .after_restart = "third"};
    struct thread threads[2] = {{0}};
    atomic_bool must_end = false;
    set_options();
    options.config = &first;
    options.config_count = 1;
    start();
    for (int i = 0; i < 2; i++)
        ck_assert_int_eq(thread_start(&threads[i], "asker", ask_all_the_time, &must_end), OK);
    for (uint32_t i = 0; i < 200; i++) {
        options.max_connections = 100 + i;
        options.max_connections_per_address = i % 2 == 0 ? 0 : 50;
        options.max_body_bytes = options.max_message_bytes = 10000 + i;
        options.max_inflight_bytes = 8ull * 1024 * 1024 + i;
        options.request_timeout_ms = 5000 + i;
        http_tune(http, &options);
        http_set_shown_config(http, i % 2 == 0 ? &second : &first, 1);
        usleep(1000);
    }
    atomic_store(&must_end, true);
    for (int i = 0; i < 2; i++)
        thread_join(&threads[i]);
    struct client client;
    http_set_shown_config(http, &second, 1);
    client_open(&client, http_address(http));
    ck_assert_int_eq(client_ask(&client, "GET", "/v1/admin/config", NULL, NULL), 200);
    ck_assert(client_has(&client, "{\"key\":\"a\",\"value\":\"second\",\"source\":\"file\","
                                  "\"reloadable\":false,\"after_restart\":\"third\"}"));
    client_close(&client);
    stop();
}
END_TEST

/* ---- admin listener -------------------------------------------------------------------------- */
START_TEST(admin_requests_need_the_admin_listener)
{
    struct client client, admin;
    set_options();
    options.admin_listen = "127.0.0.1:0";
    start();
    ck_assert_str_ne(http_admin_address(http), "");
    ck_assert_str_ne(http_admin_address(http), http_address(http));
    client_open(&client, http_address(http));
    client_open(&admin, http_admin_address(http));
    ck_assert_int_eq(client_ask(&client, "POST", "/v1/admin/log:compact", JSON, "{}"), 403);
    ck_assert(client_has(&client, "only at 'http.admin_listen'"));
    ck_assert_int_eq(client_ask(&client, "GET", "/v1/admin/config", NULL, NULL), 403);
    ck_assert_int_eq(client_ask(&client, "POST", MESSAGES, JSON, "{\"payload\":\"\"}"), 201);
    ck_assert_int_eq(client_ask(&client, "GET", "/v1/cluster", NULL, NULL), 200);
    ck_assert_int_eq(client_ask(&client, "GET", "/livez", NULL, NULL), 200);
    ck_assert_int_eq(client_ask(&admin, "POST", "/v1/admin/log:compact", JSON, "{}"), 200);
    ck_assert_int_eq(client_ask(&admin, "GET", MESSAGES "/1", NULL, NULL), 200);
    ck_assert_int_eq(client_ask(&admin, "GET", "/livez", NULL, NULL), 200);
    client_close(&client);
    client_close(&admin);
    stop();
}
END_TEST

START_TEST(refuses_bad_options)
{
    struct why why = {0};
    set_options();
    node = fake_node_new();
    options.admin_listen = "nonsense";
    ck_assert_int_eq(http_start(&options, node, &http, &why), ERR_BAD_CONFIG);
    ck_assert_msg(strstr(why.text, "'http.admin_listen' is 'nonsense'") != NULL, "%s", why.text);
    fake_node_free(node);
}
END_TEST

Suite *suite_acceptor(void)
{
    return UNIT_SUITE("acceptor", 60, addresses, a_client_without_network_is_given_up_in_time,
                      connections_per_address_are_limited, idle_connections_make_room,
                      operators_have_connections_of_their_own, one_address_leaves_connections,

                      silent_connections_cannot_fill_the_lobby, admin_requests_need_the_admin_listener,
                      refuses_bad_options, request_limits_can_change, connection_limits_can_change,
                      options_change_under_load, a_full_lobby_loses_connections_after_their_grace);
}
