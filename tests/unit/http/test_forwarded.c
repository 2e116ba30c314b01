/* SPDX-License-Identifier: Apache-2.0 */
/* Every route that reads gives the same reply if another node reads for this one, except for
 * `served_by`. The store of the simulated node refuses reads here, so a handler that bypasses the
 * other node fails. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "client.h"
#include "fake_node.h"
#include "http/http.h"
#include "suites.h"

#define JSON "Content-Type: application/json\r\n"
#define CHANNEL "/v1/channels/2/room"
#define MESSAGES CHANNEL "/messages"

static struct node *node;
static struct http *http;
static struct client client;

static int ask(const char *method, const char *target, const char *headers, const char *body)
{
    return client_ask(&client, method, target, headers, body);
}

static void start(void)
{
    struct http_options options;
    struct why why;
    node = fake_node_new();
    http_options_init(&options);
    options.listen = "127.0.0.1:0";
    client_set_options(&options);
    ck_assert_int_eq(http_start(&options, node, &http, &why), OK);
    client_open(&client, http_address(http));
    for (int i = 0; i < 9; i++) {
        char body[96];
        snprintf(body, sizeof(body), "{\"payload\":\"hi\",\"client_msg_no\":\"n%d\",\"from_uid\":\"u\"}", i);
        ck_assert_int_eq(ask("POST", MESSAGES, JSON, body), 201);
    }
    ck_assert_int_eq(ask("DELETE", MESSAGES "?start_seq=2&end_seq=3&reason=r", NULL, NULL), 200);
}

static void stop(void)
{
    client_close(&client);
    http_stop(http, 1000);
    fake_node_free(node);
}

/* Removes the parts in which two equal replies may differ. */
static void cut(char *text, const char *from, const char *to)
{
    for (char *at = strstr(text, from); at != NULL; at = strstr(at + 1, from)) {
        char *end = strstr(at + strlen(from), to);
        ck_assert_ptr_nonnull(end);
        memmove(at + strlen(from), end, strlen(end) + 1);
    }
}

/* Removes the chunk lengths, because chunks may end anywhere. */
static void join_chunks(char *text)
{
    if (strstr(text, "Transfer-Encoding: chunked") == NULL)
        return;
    char *to = strstr(text, "\r\n\r\n") + 4;
    for (const char *at = to;;) {
        char *data;
        size_t len = strtoul(at, &data, 16);
        if (len == 0)
            break;
        memmove(to, data + 2, len);
        to += len;
        at = data + 2 + len + 2;
    }
    *to = '\0';
}

static char *reply_text(void)
{
    char *text = strdup(client.reply);
    ck_assert_ptr_nonnull(text);
    join_chunks(text);
    cut(text, "X-Request-Id: ", "\r\n");
    cut(text, "Date: ", "\r\n");
    cut(text, "\"request_id\":\"", "\"");
    cut(text, "\"served_by\":", ",");
    return text;
}

START_TEST(all_reading_routes)
{
    static const struct {
        const char *method, *target, *headers, *body;
    } rows[] = {
        {"GET", MESSAGES, NULL, NULL},
        {"GET", MESSAGES "?after_seq=0&limit=3", NULL, NULL},
        {"GET", MESSAGES "?after_seq=4&before_seq=5", NULL, NULL},
        {"GET", MESSAGES "?seqs=1,2,9", NULL, NULL},
        {"GET", MESSAGES "?client_msg_no=n4", NULL, NULL},
        {"GET", MESSAGES "?after_seq=0&min_index=5", NULL, NULL},
        {"GET", MESSAGES "/1", NULL, NULL},
        {"GET", MESSAGES "/2", NULL, NULL},
        {"GET", MESSAGES "/99", NULL, NULL},
        {"GET", MESSAGES "/4", "Accept: application/octet-stream\r\n", NULL},
        {"GET", CHANNEL, NULL, NULL},
        {"GET", CHANNEL "/retention", NULL, NULL},
        {"GET", CHANNEL "/deletes", NULL, NULL},
        {"GET", "/v1/channels", NULL, NULL},
        {"GET", "/v1/channels?limit=1&channel_prefix=r", NULL, NULL},
        {"GET", "/v1/deletes", NULL, NULL},
        {"GET", "/v1/deletes?limit=1", "Accept: text/csv\r\n", NULL},
        {"GET", MESSAGES ":export", NULL, NULL},
        {"GET", MESSAGES ":export?start_seq=3&end_seq=7", NULL, NULL},
        {"POST", "/v1/messages:count", JSON, "{\"from_uid\":\"u\"}"},
        {"POST", "/v1/messages:export", JSON, "{\"from_uid\":\"u\"}"},
        {"POST", "/v1/messages:delete", JSON, "{\"from_uid\":\"u\",\"channel_type\":2,\"dry_run\":true}"},
        {"DELETE", MESSAGES "?start_seq=4&end_seq=5&dry_run=true", NULL, NULL},
        {"DELETE", MESSAGES "?start_seq=4&end_seq=99&dry_run=true", NULL, NULL}, /* after the last message */
        {"POST", CHANNEL "/deletes", JSON, "{\"keep\":2,\"dry_run\":true}"},
        {"POST", CHANNEL "/deletes", JSON, "{\"before\":0,\"dry_run\":true}"},
        {"POST", CHANNEL "/deletes", JSON, "{\"keep\":0,\"dry_run\":true}"},
        {"DELETE", MESSAGES "?start_seq=4&end_seq=5", "If-Match: \"9-9\"\r\n", NULL},
        {"POST", "/channel/messagesync", JSON,
         "{\"channel_id\":\"room\",\"channel_type\":2,\"pull_mode\":1,\"limit\":3}"},
        {"GET", "/channel/max_message_seq?channel_id=room&channel_type=2", NULL, NULL},
    };
    start();
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        fake_node_read_elsewhere(node, 0);
        int status = ask(rows[i].method, rows[i].target, rows[i].headers, rows[i].body);
        char *here = reply_text();
        ck_assert_msg(status == 200 || (status >= 404 && status < 500), "%s: %s", rows[i].target, client.reply);
        fake_node_read_elsewhere(node, 2);
        (void)ask(rows[i].method, rows[i].target, rows[i].headers, rows[i].body);
        ck_assert(!client_has(&client, "\"served_by\":1"));
        char *there = reply_text();
        ck_assert_msg(strcmp(here, there) == 0, "%s %s\n%s\n%s", rows[i].method, rows[i].target, here, there);
        free(here);
        free(there);
    }
    stop();
}
END_TEST

/* A write after a read works as usual. */
START_TEST(writes_after_a_read)
{
    start();
    fake_node_read_elsewhere(node, 2);
    ck_assert_int_eq(ask("POST", CHANNEL "/deletes", JSON, "{\"keep\":2}"), 200);
    ck_assert(client_has(&client, "\"deleted_count\":5"));
    ck_assert_int_eq(ask("GET", MESSAGES "/4", NULL, NULL), 410);
    ck_assert_int_eq(ask("GET", CHANNEL, NULL, NULL), 200);
    char headers[128];
    const char *tag = strstr(client.reply, "ETag: ");
    ck_assert_ptr_nonnull(tag);
    snprintf(headers, sizeof(headers), JSON "If-Match: %.*s\r\n", (int)strcspn(tag + 6, "\r"), tag + 6);
    ck_assert_int_eq(ask("POST", MESSAGES, headers, "{\"payload\":\"\"}"), 201);
    ck_assert_int_eq(ask("POST", MESSAGES, headers, "{\"payload\":\"\"}"), 412);
    stop();
}
END_TEST

START_TEST(reports_the_serving_node)
{
    start();
    fake_node_read_elsewhere(node, 2);
    ck_assert_int_eq(ask("GET", MESSAGES, NULL, NULL), 200);
    ck_assert(client_has(&client, "\"served_by\":2,"));
    ck_assert_int_eq(ask("GET", MESSAGES "?consistency=local", NULL, NULL), 503);
    ck_assert(client_has(&client, "\"code\":\"unready\""));
    ck_assert(client_has(&client, "being brought up to date"));
    ck_assert_int_eq(ask("GET", "/v1/channels?consistency=local", NULL, NULL), 503);
    ck_assert_int_eq(ask("GET", MESSAGES ":tail?consistency=local", NULL, NULL), 503);
    fake_node_read_elsewhere(node, 0);
    ck_assert_int_eq(ask("GET", MESSAGES, NULL, NULL), 200);
    ck_assert(client_has(&client, "\"served_by\":1,"));
    stop();
}
END_TEST

/* A sync waits for a message that another node reads. */
START_TEST(sync_waits_through_another_node)
{
    struct client other;
    start();
    fake_node_read_elsewhere(node, 2);
    client_open(&other, http_address(http));
    client_begin_sync(&other, NULL);
    ck_assert(!client_read(&other, 700));
    ck_assert_int_eq(ask("POST", MESSAGES, JSON, "{\"payload\":\"\"}"), 201);
    ck_assert(client_read(&other, 3000));
    ck_assert_int_eq(other.status, 200);
    ck_assert(client_has(&other, "\"message_seq\":10,"));
    client_close(&other);
    stop();
}
END_TEST

/* The replica has a new message, but may lack its delete, and no leader confirms it. */
static void send_to_stale_replica(void)
{
    fake_node_set_stale(node, true);
    fake_node_fail(node, NODE_CALL_READ, ERR_NO_LEADER, 0);
    ck_assert_int_eq(ask("POST", MESSAGES, JSON, "{\"payload\":\"secret\"}"), 201);
}

START_TEST(a_waiting_sync_gets_no_message_from_a_stale_replica)
{
    struct client other;
    start();
    client_open(&other, http_address(http));
    client_begin_sync(&other, NULL);
    ck_assert(!client_read(&other, 700));
    send_to_stale_replica();
    ck_assert(client_read(&other, UNIT_WAIT_MS));
    ck_assert(client_has(&other, "no_leader"));
    ck_assert(!client_has(&other, "secret"));
    client_close(&other);
    stop();
}
END_TEST

START_TEST(an_open_tail_gets_no_message_from_a_stale_replica)
{
    struct client other;
    start();
    client_open(&other, http_address(http));
    const char request[] = "GET " MESSAGES ":tail HTTP/1.1\r\nHost: x\r\n\r\n";
    struct buf seen = BUF_INIT;
    client_send(&other, request, strlen(request));
    client_receive_until(&other, &seen, "has_leader");
    send_to_stale_replica();
    client_receive_until(&other, &seen, "\r\n0\r\n\r\n"); /* the end of the stream */
    buf_done(&seen);
    client_close(&other);
    stop();
}
END_TEST

Suite *suite_forwarded(void)
{
    return UNIT_SUITE("forwarded", 60, all_reading_routes, writes_after_a_read, reports_the_serving_node,
                      sync_waits_through_another_node, a_waiting_sync_gets_no_message_from_a_stale_replica,
                      an_open_tail_gets_no_message_from_a_stale_replica);
}
