/* SPDX-License-Identifier: Apache-2.0 */
/* Which cursors a consumer may confirm, and what its confirmation needs. */
#include <stdio.h>
#include <string.h>

#include "client.h"
#include "fake_node.h"
#include "http/http.h"
#include "msg/feed_cursor.h"
#include "suites.h"
#include "text/base64.h"

enum { CLUSTER = 7 }; /* of the fake node */

static struct client client;
static struct node *node;
static struct http *http;
static struct arena arena;

static void set_consumer(uint64_t cluster, uint64_t since_index)
{
    const struct consumer stated = {.name = bytes_of_string("search"), .cluster = cluster};
    fake_node_set_consumer(node, &(struct consumer_state){stated, .since_index = since_index});
}

/* All slots then have the log index 1. */
static void start(void)
{
    struct http_options options;
    struct why why;
    arena_init(&arena);
    node = fake_node_new();
    http_options_init(&options);
    options.listen = "127.0.0.1:0";
    client_set_options(&options);
    ck_assert_int_eq(http_start(&options, node, &http, &why), OK);
    client_open(&client, http_address(http));
    ck_assert_int_eq(client_ask(&client, "POST", "/v1/channels/2/a/messages", "Content-Type: application/json\r\n",
                                "{\"payload\":\"hi\"}"),
                     201);
}

static void stop(void)
{
    client_close(&client);
    http_stop(http, 1000);
    fake_node_free(node);
    arena_done(&arena);
}

static struct feed_cursor stored_cursor(void)
{
    ck_assert_int_eq(client_ask(&client, "GET", "/v1/consumers/search", NULL, NULL), 200);
    const char *text = strstr(client.body, "\"cursor\":\"");
    ck_assert_ptr_nonnull(text);
    text += strlen("\"cursor\":\"");
    struct bytes encoded;
    struct feed_cursor cursor;
    ck_assert(base64url_decode(bytes_of(text, strcspn(text, "\"")), &arena, &encoded));
    ck_assert_int_eq(feed_cursor_decode(encoded, FAKE_SLOTS, &arena, &cursor, NULL), OK);
    return cursor;
}

/* Confirms this index in all slots. Returns the status. */
static int confirm(struct feed_cursor cursor, uint64_t index)
{
    struct buf encoded = BUF_INIT, body = BUF_INIT;
    for (uint32_t slot = 0; slot < FAKE_SLOTS; slot++)
        cursor.slots[slot].index = index;
    feed_cursor_encode(&encoded, &cursor);
    buf_append_string(&body, "{\"cursor\":\"");
    base64url_append(&body, buf_bytes(&encoded));
    buf_append_string(&body, "\"}");
    int status =
        client_ask(&client, "PUT", "/v1/consumers/search", "Content-Type: application/json\r\n", buf_string(&body));
    buf_done(&encoded);
    buf_done(&body);
    return status;
}

START_TEST(a_confirmation_is_one_command_from_the_stored_cursor)
{
    start();
    set_consumer(CLUSTER, 1);
    struct feed_cursor cursor = stored_cursor();
    uint64_t commands = fake_node_commands(node);
    ck_assert_int_eq(confirm(cursor, 1000), 400);
    ck_assert_int_eq(confirm(cursor, 1), 200);
    set_consumer(CLUSTER, 2); /* it was removed, and created again */
    ck_assert_int_eq(confirm(cursor, 1), 409);
    ck_assert_uint_eq(fake_node_commands(node), commands + 1);
    stop();
}
END_TEST

START_TEST(a_restored_consumer_must_start_again)
{
    start();
    set_consumer(CLUSTER + 1, 1);
    struct feed_cursor cursor = stored_cursor();
    ck_assert_uint_eq(cursor.cluster, CLUSTER + 1); /* the feed refuses it */
    ck_assert_int_eq(confirm(cursor, 1), 410);
    cursor.cluster = CLUSTER;
    ck_assert_int_eq(confirm(cursor, 1), 409);
    cursor.origin = FEED_FROM_START;
    ck_assert_int_eq(confirm(cursor, 1), 200);
    stop();
}
END_TEST

START_TEST(a_delete_has_a_state_without_slot_0)
{
    char path[64];
    start();
    ck_assert_int_eq(client_ask(&client, "DELETE", "/v1/channels/2/a/messages?start_seq=1&end_seq=1", NULL, NULL), 200);
    const char *id = strstr(client.body, "\"delete_id\":\"") + strlen("\"delete_id\":\"");
    ck_assert_int_ne(id[0], '0');
    (void)snprintf(path, sizeof(path), "/v1/deletes/%.*s", (int)strcspn(id, "\""), id);
    fake_node_fail_slot(node, 0, ERR_NO_LEADER);
    ck_assert_int_eq(client_ask(&client, "GET", path, NULL, NULL), 200);
    ck_assert_ptr_nonnull(strstr(client.body, "\"confirmed_everywhere\":null"));
    stop();
}
END_TEST

Suite *suite_consumers(void)
{
    return UNIT_SUITE("consumers", 60, a_confirmation_is_one_command_from_the_stored_cursor,
                      a_restored_consumer_must_start_again, a_delete_has_a_state_without_slot_0);
}
