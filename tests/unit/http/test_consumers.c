/* SPDX-License-Identifier: Apache-2.0 */
/* The stored cursor of a consumer whose slots differ. */
#include <string.h>

#include "client.h"
#include "fake_node.h"
#include "http/http.h"
#include "msg/feed_cursor.h"
#include "suites.h"
#include "text/base64.h"

static struct client client;
static const struct msg_consumer search = {.state = {.stated.name = {(const uint8_t *)"search", 6}, .since_index = 1}};

/* Asks for it, or with a body, confirms it. Only slot 3 has it. Returns the status. */
static int ask(const struct msg_consumer *part, const char *body)
{
    struct node *node = fake_node_new();
    struct http_options options;
    struct http *http;
    struct why why;
    fake_node_set_consumer(node, 3, part);
    http_options_init(&options);
    options.listen = "127.0.0.1:0";
    client_set_options(&options);
    ck_assert_int_eq(http_start(&options, node, &http, &why), OK);
    client_open(&client, http_address(http));
    const char *headers = body == NULL ? NULL : "Content-Type: application/json\r\n";
    if (body != NULL) /* its entry gives the slots a log index */
        ck_assert_int_eq(client_ask(&client, "POST", "/v1/channels/2/a/messages", headers, "{\"payload\":\"hi\"}"),
                         201);
    int status = client_ask(&client, body == NULL ? "GET" : "PUT", "/v1/consumers/search", headers, body);
    client_close(&client);
    http_stop(http, 1000);
    fake_node_free(node);
    return status;
}

static struct feed_cursor stored_cursor(const struct msg_consumer *part, const char *body, struct arena *arena)
{
    struct why why;
    ck_assert_int_eq(ask(part, body), 200);
    const char *text = strstr(client.body, "\"cursor\":\"");
    ck_assert_ptr_nonnull(text);
    text += strlen("\"cursor\":\"");
    struct bytes encoded;
    struct feed_cursor cursor;
    ck_assert(base64url_decode(bytes_of(text, strcspn(text, "\"")), arena, &encoded));
    ck_assert_int_eq(feed_cursor_decode(encoded, FAKE_SLOTS, arena, &cursor, &why), OK);
    return cursor;
}

START_TEST(a_consumer_drops_what_it_has_not_confirmed)
{
    struct arena arena;
    arena_init(&arena);
    struct feed_cursor cursor = stored_cursor(&search, NULL, &arena);
    ck_assert_uint_eq(cursor.ancestor, cursor.cluster);
    for (uint32_t slot = 0; slot < FAKE_SLOTS; slot++)
        ck_assert(cursor.slots[slot].is_restored && cursor.slots[slot].index == 0);
    arena_done(&arena);
}
END_TEST

START_TEST(a_worker_confirms_only_its_slots_and_its_consumer)
{
    struct arena arena;
    struct buf encoded = BUF_INIT, body = BUF_INIT;
    arena_init(&arena);
    struct feed_cursor cursor = feed_cursor_new(7, (struct feed_filter){.type = -1}, FAKE_SLOTS, &arena);
    cursor.origin = stored_cursor(&search, NULL, &arena).origin;
    cursor.slots[3] = (struct feed_slot){.index = 1, .is_included = true};
    feed_cursor_encode(&encoded, &cursor);
    buf_append_string(&body, "{\"cursor\":\"");
    base64url_append(&body, buf_bytes(&encoded));
    buf_append_string(&body, "\"}");
    struct msg_consumer created_again = search;
    created_again.state.since_index++;
    ck_assert_int_eq(ask(&created_again, buf_string(&body)), 409);
    cursor = stored_cursor(&search, buf_string(&body), &arena);
    for (uint32_t slot = 0; slot < FAKE_SLOTS; slot++) {
        ck_assert_uint_eq(feed_cursor_get(&cursor, slot).ancestor, slot == 3 ? 0 : cursor.cluster);
        ck_assert_uint_eq(cursor.slots[slot].index, slot == 3);
    }
    buf_done(&encoded);
    buf_done(&body);
    arena_done(&arena);
}
END_TEST

Suite *suite_consumers(void)
{
    return UNIT_SUITE("consumers", 60, a_consumer_drops_what_it_has_not_confirmed,
                      a_worker_confirms_only_its_slots_and_its_consumer);
}
