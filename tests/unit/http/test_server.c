/* SPDX-License-Identifier: Apache-2.0 */
/* The server over a socket, with a simulated node: errors of the cluster, waiting, stopping, and
 * requests that try to mislead the parser. (tests/system/api uses a real daemon.) */
#include <microhttpd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client.h"
#include "fake_node.h"
#include "http/http.h"
#include "http/request/delete_parts.h"
#include "http/server/server.h"
#include "msg/feed_cursor.h"
#include "suites.h"
#include "sys/clock.h"
#include "sys/thread.h"
#include "text/base64.h"

#define JSON "Content-Type: application/json\r\n"
#define MESSAGES "/v1/channels/2/room/messages"

static struct node *node;
static struct http *http;
static struct client client;

static void start(void)
{
    struct http_options options;
    struct why why;
    node = fake_node_new();
    http_options_init(&options);
    options.listen = "127.0.0.1:0";
    client_set_options(&options);
    options.max_connections = 100;
    ck_assert_int_eq(http_start(&options, node, &http, &why), OK);
    client_open(&client, http_address(http));
}

static void stop(void)
{
    client_close(&client);
    http_stop(http, 1000);
    fake_node_free(node);
}

static int ask(const char *method, const char *target, const char *headers, const char *body)
{
    return client_ask(&client, method, target, headers, body);
}

static int post(const char *target, const char *body)
{
    return ask("POST", target, JSON, body);
}

START_TEST(sends_reads_deletes)
{
    start();
    ck_assert_int_eq(post(MESSAGES, "{\"payload\":\"hi\",\"client_msg_no\":\"1\"}"), 201);
    ck_assert(client_has(&client, "\"message_seq\":1,"));
    ck_assert(client_has(&client, "Location: " MESSAGES "/1\r\n"));
    ck_assert_int_eq(post(MESSAGES, "{\"payload\":\"hi\",\"client_msg_no\":\"1\"}"), 200);
    ck_assert(client_has(&client, "\"duplicate\":true"));
    ck_assert_int_eq(post(MESSAGES, "{\"payload\":\"hi!\",\"client_msg_no\":\"1\"}"), 422);
    ck_assert_int_eq(post(MESSAGES, "{\"payload\":\"hi\",\"expected_last_seq\":7}"), 412);
    ck_assert(client_has(&client, "\"last_seq\":1"));
    ck_assert_int_eq(ask("GET", MESSAGES "/1", NULL, NULL), 200);
    ck_assert_int_eq(ask("HEAD", MESSAGES "/1", NULL, NULL), 200);
    ck_assert_int_eq(ask("GET", MESSAGES "/1", "Accept: application/octet-stream\r\n", NULL), 200);
    ck_assert_str_eq(client.body, "hi");
    ck_assert_int_eq(ask("DELETE", MESSAGES "?start_seq=1&end_seq=1", NULL, NULL), 200);
    ck_assert_int_eq(ask("GET", MESSAGES "/1", NULL, NULL), 410);
    ck_assert_int_eq(post(MESSAGES, "{\"payload\":\"hi\",\"client_msg_no\":\"1\"}"), 200);
    ck_assert(client_has(&client, "\"is_deleted\":true"));
    stop();
}
END_TEST

/* The linker sends calls of MHD_add_response_header here. */
enum MHD_Result __real_MHD_add_response_header(struct MHD_Response *response, const char *name, const char *value);
enum MHD_Result __wrap_MHD_add_response_header(struct MHD_Response *response, const char *name, const char *value);
static const char *_Atomic refused_header;

enum MHD_Result __wrap_MHD_add_response_header(struct MHD_Response *response, const char *name, const char *value)
{
    const char *refused = refused_header;
    return refused != NULL && strcmp(name, refused) == 0 ? MHD_NO
                                                         : __real_MHD_add_response_header(response, name, value);
}

START_TEST(a_reply_that_lacks_a_header_is_not_sent)
{
    static const char *const names[] = {"Content-Type", "Lethe-Applied-Index", "ETag"};
    start();
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        ck_assert_int_eq(ask("GET", MESSAGES, NULL, NULL), 200);
        ck_assert_msg(client_has(&client, names[i]), "no %s", names[i]);
        refused_header = names[i];
        ck_assert_int_eq(ask("GET", MESSAGES, NULL, NULL), 0);
        refused_header = NULL;
        client_close(&client);
        client_open(&client, http_address(http));
    }
    stop();
}
END_TEST

/* The request itself may select newer messages by now. */
START_TEST(delete_of_unknown_outcome_names_its_ranges)
{
    start();
    ck_assert_int_eq(post(MESSAGES, "{\"payload\":\"\"}"), 201);
    fake_node_fail(node, NODE_CALL_COMMAND, ERR_OUTCOME_UNKNOWN, 0);
    ck_assert_int_eq(post("/v1/channels/2/room/deletes", "{\"keep\":0}"), 504);
    ck_assert(client_has(&client, "\"ranges\":[{\"start_seq\":1,\"end_seq\":1}]"));

    static const char wide[] = "{\"channel_type\":2,\"channel_id\":\"room\",\"start_msg_seq\":1,\"end_msg_seq\":99}";
    ck_assert_int_eq(post("/messages/deleteRange", wide), 504);
    ck_assert(client_has(&client, "delete the seqs 1 to 1\""));
    stop();
}
END_TEST

/* The node may delete the ranges of a request in several steps. */
START_TEST(deletes_in_parts)
{
    static const char body[] = "{\"seqs\":[1,3,5,7]}";
    start();
    for (int i = 0; i < 8; i++)
        ck_assert_int_eq(post(MESSAGES, "{\"payload\":\"\"}"), 201);
    fake_node_cut_deletes(node, 2);
    ck_assert_int_eq(post("/v1/channels/2/room/deletes", body), 504);
    ck_assert(client_has(&client, "\"ranges\":[{\"start_seq\":5,\"end_seq\":5},{\"start_seq\":7,\"end_seq\":7}]"));
    ck_assert(client_has(&client, "a part of the messages is deleted"));
    fake_node_fail(node, NODE_CALL_COMMAND, OK, 0);
    fake_node_cut_deletes(node, 9);
    ck_assert_int_eq(post("/v1/channels/2/room/deletes", body), 200);
    ck_assert(client_has(&client, "\"start_seq\":1,\"end_seq\":7,"));
    ck_assert(client_has(&client, "\"ranges\":[{\"start_seq\":1,\"end_seq\":1},{\"start_seq\":3,\"end_seq\":3},{"
                                  "\"start_seq\":5,\"end_seq\":5},{\"start_seq\":7,\"end_seq\":7}],\"deleted_count\":2,"
                                  "\"already_deleted_count\":2,"));
    ck_assert(client_has(&client, "-14\",\"delete_ids\":[\""));
    stop();
}
END_TEST

START_TEST(a_delete_that_races_with_a_forget_succeeds)
{
    start();
    ck_assert_int_eq(post(MESSAGES, "{\"payload\":\"\"}"), 201);
    fake_node_forget_before_deletes(node); /* between the read and the command */
    ck_assert_int_eq(post("/v1/channels/2/room/deletes", "{\"seqs\":[1],\"clamp\":true}"), 200);
    ck_assert(client_has(&client, "\"deleted_count\":0,") && client_has(&client, "\"last_seq\":0,"));
    stop();
}
END_TEST

/* Between the commands, requests of others have their turn. */
START_TEST(deletes_of_many_seqs_are_several_commands)
{
    enum { MESSAGES_EACH = 1000, BATCHES = 3 };
    struct buf body = BUF_INIT;
    start();
    buf_append_string(&body, "{\"messages\":[{\"payload\":\"\"}");
    for (int i = 1; i < MESSAGES_EACH; i++)
        buf_append_string(&body, ",{\"payload\":\"\"}");
    buf_append_string(&body, "]}");
    for (int i = 0; i < BATCHES; i++)
        ck_assert_int_eq(post(MESSAGES ":batch", buf_string(&body)), 200);
    uint64_t commands = fake_node_commands(node);
    buf_clear(&body);
    buf_append_string(&body, "{\"seqs\":[1");
    for (int seq = 3; seq < BATCHES * MESSAGES_EACH; seq += 2)
        buf_printf(&body, ",%d", seq);
    buf_append_string(&body, "]}");
    ck_assert_int_eq(post("/v1/channels/2/room/deletes", buf_string(&body)), 200);
    ck_assert(client_has(&client, "\"deleted_count\":1500,"));
    ck_assert_uint_eq(fake_node_commands(node), commands + 2);
    buf_done(&body);
    stop();
}
END_TEST

/* Only deletes that may read many deleted intervals leave the event loop, and then wait for other long work. */
START_TEST(most_deletes_are_short)
{
    const struct range few[] = {{1, 1}, {5, 100}}, wide[] = {{1, 1}, {5, 5000}};
    struct msg_delete_request request = {.form = MSG_DELETE_RANGES, .ranges = few, .ranges_count = 2};
    ck_assert(!delete_parts_is_long(&request));
    request.ranges = wide;
    ck_assert(delete_parts_is_long(&request));
    request.form = MSG_DELETE_KEEP;
    request.ranges_count = 0;
    ck_assert(delete_parts_is_long(&request));
}
END_TEST

START_TEST(errors_have_their_status)
{
    static const struct {
        enum err err;
        int status;
        bool retry;
    } rows[] = {{ERR_NO_LEADER, 503, true},        {ERR_PROVEN_LOST, 503, true}, {ERR_STOPPING, 503, true},
                {ERR_OUTCOME_UNKNOWN, 504, false}, {ERR_DISK_FULL, 507, false},  {ERR_CORRUPT, 500, false},
                {ERR_UNREADY, 503, true},          {ERR_QUEUE_FULL, 503, true}};
    start();
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        fake_node_fail(node, NODE_CALL_COMMAND, rows[i].err, 0);
        ck_assert_int_eq(post(MESSAGES, "{\"payload\":\"\"}"), rows[i].status);
        ck_assert_int_eq(client_has(&client, "Retry-After: "), rows[i].retry);
        ck_assert_int_eq(client_has(&client, "told to fail"), rows[i].status != 500);
        ck_assert_int_eq(post("/v1/messages:batch", "{\"messages\":[{\"channel_type\":1,\"channel_id\":\"a\","
                                                    "\"payload\":\"\"},{\"channel_type\":1,\"channel_id\":\"b\","
                                                    "\"payload\":\"\"}]}"),
                         rows[i].status);
    }
    fake_node_fail(node, NODE_CALL_COMMAND, OK, 0);
    fake_node_refuse(node, ERR_QUEUE_FULL);
    ck_assert_int_eq(post(MESSAGES, "{\"payload\":\"\"}"), 503);
    ck_assert(client_has(&client, "\"code\":\"queue_full\""));
    ck_assert(client_has(&client, "Retry-After: 1"));
    /* The body is refused without being parsed. The connection can still be used. */
    ck_assert_int_eq(post(MESSAGES, "no JSON at all"), 503);
    ck_assert_int_eq(post("/message/send", "no JSON at all"), 503);
    ck_assert_uint_eq(fake_node_refused_early(node), 3);
    ck_assert_int_eq(ask("GET", MESSAGES, NULL, NULL), 503);
    ck_assert_uint_eq(fake_node_commands(node), 0);
    stop();
}
END_TEST

/* Only the leader knows all replicas. If it does not answer, nothing is invented. */
START_TEST(slots_show_the_leaders_view)
{
    start();
    ck_assert_int_eq(ask("GET", "/v1/slots/3", NULL, NULL), 200);
    ck_assert(client_has(&client, "\"view\":\"leader\""));
    ck_assert(!client_has(&client, "\"lag_count\":77"));
    fake_node_set_slot_leader(node, 2);
    ck_assert_int_eq(ask("GET", "/v1/slots/3", NULL, NULL), 200);
    ck_assert(client_has(&client, "\"slot\":3,\"leader\":2,"));
    ck_assert(client_has(&client, "\"view\":\"leader\""));
    ck_assert(client_has(&client, "\"node\":7,"));
    ck_assert(client_has(&client, "\"lag_count\":77"));
    ck_assert_int_eq(ask("GET", "/v1/slots/3/local", NULL, NULL), 200);
    ck_assert(client_has(&client, "\"view\":\"local\""));
    ck_assert(!client_has(&client, "\"lag_count\":77"));
    ck_assert_int_eq(ask("GET", "/v1/slots", NULL, NULL), 200);
    ck_assert(client_has(&client, "\"lag_count\":77"));
    ck_assert(client_has(&client, "\"slot\":15,"));
    ck_assert(!client_has(&client, "\"view\":\"local\""));
    fake_node_fail(node, NODE_CALL_SLOT, ERR_NO_LEADER, 0);
    ck_assert_int_eq(ask("GET", "/v1/slots/3", NULL, NULL), 200);
    ck_assert(client_has(&client, "\"view\":\"local\""));
    ck_assert_int_eq(ask("GET", "/v1/slots", NULL, NULL), 200);
    ck_assert(!client_has(&client, "\"view\":\"leader\""));
    stop();
}
END_TEST

START_TEST(checks_conditions)
{
    start();
    ck_assert_int_eq(post(MESSAGES, "{\"payload\":\"\"}"), 201);
    ck_assert_int_eq(ask("GET", "/v1/channels/2/room", NULL, NULL), 200);
    ck_assert(client_has(&client, "ETag: \"1-0\"\r\n"));
    ck_assert_int_eq(ask("GET", "/v1/channels/2/room", "If-None-Match: \"1-0\"\r\n", NULL), 304);
    ck_assert_int_eq(ask("POST", MESSAGES, JSON "If-Match: \"0-0\"\r\n", "{\"payload\":\"\"}"), 412);
    ck_assert_int_eq(ask("POST", MESSAGES, JSON "If-Match: \"1-0\"\r\n", "{\"payload\":\"\"}"), 201);
    ck_assert_int_eq(ask("POST", "/v1/channels/2/room/deletes", JSON "If-Match: \"1-0\"\r\n", "{\"keep\":0}"), 412);
    ck_assert_int_eq(ask("POST", "/v1/channels/2/room/deletes", JSON "If-Match: \"2-0\"\r\n", "{\"keep\":0}"), 200);
    ck_assert_int_eq(ask("POST", MESSAGES ":batch", JSON "If-Match: \"2-1\"\r\n", "{\"messages\":[]}"), 400);
    ck_assert_int_eq(ask("GET", MESSAGES "?min_index=99", NULL, NULL), 503);
    stop();
}
END_TEST

/* The wait ends when the other replica has applied the delete. */
START_TEST(delete_status_waits_for_replicas)
{
    start();
    fake_node_set_follower(node, 1);
    ck_assert_int_eq(post(MESSAGES, "{\"payload\":\"\"}"), 201);
    ck_assert_int_eq(post("/v1/channels/2/room/deletes", "{\"keep\":0}"), 200);
    ck_assert(client_has(&client, "\"applied_nodes\":[1],\"pending_nodes\":[2]"));
    char id[64] = "", target[128];
    ck_assert_int_eq(sscanf(client.body, "{\"delete_id\":\"%63[^\"]", id), 1);
    snprintf(target, sizeof(target), "/v1/deletes/%s?wait_for=applied&wait=200ms", id);
    uint64_t before_ms = clock_mono_ms();
    ck_assert_int_eq(ask("GET", target, NULL, NULL), 200);
    ck_assert_uint_ge(clock_mono_ms() - before_ms, 190);
    ck_assert(client_has(&client, "\"applied_everywhere\":false"));
    ck_assert(client_has(&client, "\"state\":\"pending\",\"blocked_by\":[]"));
    fake_node_set_follower(node, 2);
    snprintf(target, sizeof(target), "/v1/deletes/%s?wait_for=applied", id);
    ck_assert_int_eq(ask("GET", target, NULL, NULL), 200);
    ck_assert(client_has(&client, "\"applied_everywhere\":true"));
    ck_assert(client_has(&client, "\"purged_everywhere\":false"));
    fake_node_silence_follower(node); /* it may have purged */
    ck_assert_int_eq(ask("GET", target, NULL, NULL), 200);
    ck_assert(client_has(&client, "\"node\":2,\"state\":\"unknown\""));
    ck_assert(client_has(&client, "\"applied_everywhere\":true"));
    stop();
}
END_TEST

#define BALANCE "/v1/admin/leaders:balance"

/* The plan is the node's; its moves are carried out and reported one by one. */
START_TEST(balances_leaders)
{
    start();
    ck_assert_int_eq(post(BALANCE, "{\"dry_run\":true}"), 200);
    ck_assert(client_has(&client, "\"moves\":[],\"leaders_before\":{\"1\":16},\"leaders_after\":{\"1\":16}"));
    fake_node_set_follower(node, 1);
    ck_assert_int_eq(post(BALANCE, "{\"dry_run\":true}"), 200);
    ck_assert(client_has(&client, "{\"dry_run\":true,\"moves\":[{\"slot\":0,\"from\":1,\"to\":2},"));
    ck_assert(client_has(&client, "\"leaders_before\":{\"1\":16,\"2\":0},\"leaders_after\":{\"1\":8,\"2\":8}"));
    ck_assert(!client_has(&client, "done"));
    ck_assert_int_eq(ask("POST", BALANCE, NULL, NULL), 200);
    ck_assert(client_has(&client, "{\"slot\":14,\"from\":1,\"to\":2,\"done\":true}],"));
    ck_assert(client_has(&client, "\"leaders_after\":{\"1\":8,\"2\":8}"));
    fake_node_fail(node, NODE_CALL_TRANSFER, ERR_BUSY, 0);
    ck_assert_int_eq(post(BALANCE, "{}"), 200);
    ck_assert(client_has(&client, "\"done\":false,\"type\":\"urn:lethe:problem:busy\""));
    ck_assert(client_has(&client, "\"leaders_after\":{\"1\":16,\"2\":0}"));
    ck_assert_int_eq(post(BALANCE, "{\"dry_run\":1}"), 400);
    ck_assert_int_eq(post(BALANCE, "[]"), 400);
    stop();
}
END_TEST

START_TEST(readyz_warns_of_a_full_disk)
{
    static const char warning[] =
        "warning: appends are refused in 3 of 16 slots because the disk is nearly full: see /v1/alarms\n";
    start();
    ck_assert_int_eq(ask("GET", "/readyz?verbose", NULL, NULL), 200);
    ck_assert(!client_has(&client, "warning"));
    fake_node_set_full(node, 3);
    ck_assert_int_eq(ask("GET", "/readyz?verbose", NULL, NULL), 200);
    ck_assert(client_has(&client, warning));
    stop();
}
END_TEST

START_TEST(readyz_fails_while_the_log_is_applied)
{
    start();
    fake_node_set_replaying(node, 3);
    ck_assert_int_eq(ask("GET", "/readyz", NULL, NULL), 503);
    ck_assert(client_has(&client, "still being applied in 3 of 16 slots"));
    ck_assert_int_eq(ask("GET", "/health", NULL, NULL), 503);
    ck_assert_int_eq(ask("GET", "/readyz?exclude=store", NULL, NULL), 200);
    stop();
}
END_TEST

START_TEST(safe_to_stop_does_not_rely_on_an_earlier_check)
{
    enum { RESTART_WAIT_MS = 10000 };
    const char request[] = "GET /readyz?maintenance=1 HTTP/1.1\r\nHost: x\r\n\r\n";
    unit_clock_stop();
    start();
    (void)http_begin_restart_check(http);
    http_end_restart_check(http, &(struct why){.err = OK});

    /* The check that the request asks for never ends. */
    client_send(&client, request, strlen(request));
    unit_wait_for(http_begin_restart_check(http));
    unit_clock_add(RESTART_WAIT_MS);

    ck_assert(client_read(&client, UNIT_WAIT_MS));
    ck_assert_msg(client_has(&client, "it is not known whether this node could start again"), "%s", client.reply);
    unit_clock_run();
    stop();
}
END_TEST

/* Its replicas may lack deletes, which a restore would then undo. */
START_TEST(a_node_that_is_cut_off_sends_no_backup)
{
    start();
    fake_node_cut_off(node);
    ck_assert_int_eq(ask("GET", MESSAGES "?consistency=local", NULL, NULL), 200);

    ck_assert_int_eq(ask("GET", "/v1/admin/backup?slot=0", NULL, NULL), 503);
    ck_assert_msg(client_has(&client, "this node is cut off"), "%s", client.reply);
    stop();
}
END_TEST

/* Asks for the feed from a cursor of the cluster with this history. */
static void ask_feed_of(uint64_t history)
{
    struct arena arena;
    struct buf encoded = BUF_INIT, target = BUF_INIT;
    arena_init(&arena);
    struct feed_cursor cursor =
        feed_cursor_new(history, (struct feed_filter){.type = CHANNEL_TYPE_ANY}, FAKE_SLOTS, &arena);
    cursor.slots[0].is_included = true;
    feed_cursor_encode(&encoded, &cursor);
    buf_append_string(&target, "/v1/changes?cursor=");
    base64url_append(&target, buf_bytes(&encoded));

    (void)ask("GET", buf_string(&target), NULL, NULL);
    buf_done(&target);
    buf_done(&encoded);
    arena_done(&arena);
}

START_TEST(a_cursor_from_before_a_restore_is_refused)
{
    start();
    fake_node_fail(node, NODE_CALL_READ, ERR_NO_LEADER, 0); /* a feed that is accepted ends at its first read */

    ask_feed_of(node_history(node));
    ck_assert_msg(client_has(&client, "\"code\":\"no_leader\""), "%s", client.reply);
    ask_feed_of(node_history(node) + 1);
    ck_assert_msg(client_has(&client, "\"code\":\"unknown_history\""), "%s", client.reply);
    stop();
}
END_TEST

START_TEST(admin_requests)
{
    start();
    fake_node_set_follower(node, 1);
    ck_assert_int_eq(post(MESSAGES, "{\"payload\":\"\"}"), 201);
    ck_assert_int_eq(post("/v1/admin/log:compact", "{\"slot\":3,\"through_index\":7,\"keep\":1}"), 200);
    ck_assert(client_has(&client, "{\"items\":[{\"slot\":3,\"node\":1,\"first_index_before\":1,"
                                  "\"first_index_after\":7,\"applied_index\":1,"
                                  "\"skipped_reason\":null},"));
    ck_assert(client_has(&client, "\"skipped_reason\":\"transfer\"}],\"failed\":[]}"));
    ck_assert_int_eq(ask("POST", "/v1/admin/log:compact", NULL, NULL), 200);
    ck_assert(client_has(&client, "{\"slot\":15,\"node\":2,"));
    ck_assert_int_eq(post("/v1/admin/log:compact", "{\"through_index\":7}"), 400);
    ck_assert_int_eq(post("/v1/admin/log:compact", "{\"slot\":3,\"through_index\":0}"), 400);
    ck_assert_int_eq(post("/v1/admin/delete-log:collect", "{\"slot\":2,\"force_floor\":true}"), 200);
    ck_assert_str_eq(client.body, "{\"items\":[{\"slot\":2,\"floor_before\":1,\"floor_after\":1,"
                                  "\"removed_count\":1,\"held_by\":[]}],\"failed\":[]}\n");
    ck_assert_int_eq(ask("POST", "/v1/admin/delete-log:collect", NULL, NULL), 200);
    ck_assert(client_has(&client, "\"held_by\":[2]},{\"slot\":15,"));
    ck_assert_int_eq(post("/v1/admin/delete-log:collect", "{\"slot\":16}"), 400);
    ck_assert_int_eq(post("/v1/admin/delete-log:collect", "{\"force_floor\":\"yes\"}"), 400);
    ck_assert_int_eq(post("/v1/admin/slots/3:full-sync", "{\"node\":2}"), 202);
    ck_assert_str_eq(client.body, "{\"slot\":3,\"node\":2,\"accepted\":true}\n");
    ck_assert_int_eq(post("/v1/admin/slots/3:full-sync", "{}"), 400);
    stop();
}
END_TEST

START_TEST(names_the_nodes_without_a_report)
{
    static const char *const paths[] = {"/v1/cluster?reports=true", "/v1/alarms", "/v1/jobs"};
    start();
    fake_node_set_follower(node, 1);
    for (size_t i = 0; i < ARRAY_LEN(paths); i++) {
        ck_assert_int_eq(ask("GET", paths[i], NULL, NULL), 200);
        ck_assert(client_has(&client, "\"unreachable\":[]"));
    }
    ck_assert(client_has(&client, "\"kind\":\"compaction\",\"state\":\"running\",\"node\":2,"));
    fake_node_fail(node, NODE_CALL_QUESTION, ERR_OUTCOME_UNKNOWN, 0);
    for (size_t i = 0; i < ARRAY_LEN(paths); i++) {
        ck_assert_int_eq(ask("GET", paths[i], NULL, NULL), 200);
        ck_assert(client_has(&client, "\"unreachable\":[{\"node\":2,\"detail\":\"no answer in time\"}]"));
    }
    stop();
}
END_TEST

START_TEST(lists_jobs)
{
    start();
    fake_node_fail(node, NODE_CALL_PLACEMENT, ERR_NO_LEADER, 0);
    ck_assert_int_eq(ask("GET", "/v1/jobs", NULL, NULL), 200);
    ck_assert_str_eq(
        client.body,
        "{\"jobs\":[],\"more\":false,\"next_cursor\":null,\"unknown\":\"told to fail\",\"unreachable\":[]}\n");
    ck_assert_int_eq(post("/v1/admin/checks", "{\"slot\":16}"), 404);
    ck_assert_int_eq(post("/v1/admin/checks", "{\"slot\":1.5}"), 400);
    ck_assert_int_eq(post("/v1/admin/checks", "{}"), 202);
    ck_assert_str_eq(client.body, "{\"id\":\"1-7-1\"}\n");
    ck_assert(client_has(&client, "Location: /v1/jobs/1-7-1\r\n"));
    ck_assert_int_eq(post("/v1/admin/checks", "{}"), 409);
    ck_assert(client_has(&client, "1-7-1"));
    ck_assert_int_eq(ask("GET", "/v1/jobs/1-7-1", NULL, NULL), 200);
    ck_assert(client_has(&client, "\"state\":\"running\",\"node\":1,\"slot\":null,"
                                  "\"progress\":0.0,\"eta_ms\":null,\"cancellable\":true,"));
    ck_assert(client_has(&client, "{\"slot\":1,\"result\":\"diverged\",\"reason\":null,\"nodes\":["
                                  "{\"node\":1,\"result\":\"ok\",\"reason\":null},{\"node\":2,"
                                  "\"result\":\"diverged\",\"reason\":\"the rows do not add up\"}"
                                  "]}]}"));
    ck_assert_int_eq(ask("POST", "/v1/jobs/1-7-1:cancel", NULL, NULL), 200);
    ck_assert(client_has(&client, "\"state\":\"cancelled\""));
    ck_assert_int_eq(ask("POST", "/v1/jobs/1-7-1:cancel", NULL, NULL), 409);
    ck_assert_int_eq(ask("GET", "/v1/jobs/1-6-1", NULL, NULL), 404);
    ck_assert_int_eq(ask("GET", "/v1/jobs", NULL, NULL), 200);
    ck_assert(client_has(&client, "\"item_count\":5}],\"more\":false,\"next_cursor\":null,"
                                  "\"unknown\":\"told to fail\",\"unreachable\":[]}"));
    stop();
}
END_TEST

/* Requests for a job go to its node, and new jobs to the node that is named. */
START_TEST(jobs_of_other_nodes)
{
    start();
    ck_assert_int_eq(ask("GET", "/v1/jobs/3-1-1", NULL, NULL), 200);
    ck_assert(client_has(&client, "{\"id\":\"3-1-1\",\"kind\":\"compaction\",\"state\":\"running\","
                                  "\"node\":3,\"slot\":null,\"progress\":0.25,"));
    ck_assert(client_has(&client, "{\"slot\":null,\"family\":\"messages\",\"result\":\"ok\","));
    ck_assert_int_eq(post("/v1/jobs/3-1-1:cancel", ""), 200);
    ck_assert(client_has(&client, "\"state\":\"cancelled\""));
    ck_assert_int_eq(post("/v1/admin/compactions", "{\"node\":3,\"family\":\"messages\"}"), 202);
    ck_assert_str_eq(client.body, "{\"id\":\"3-1-1\"}\n");
    ck_assert(client_has(&client, "Location: /v1/jobs/3-1-1\r\n"));
    ck_assert_int_eq(post("/v1/admin/compactions", "{\"node\":1}"), 202);
    ck_assert_str_eq(client.body, "{\"id\":\"1-7-1\"}\n");
    ck_assert_int_eq(post("/v1/admin/compactions", "{\"node\":0}"), 400);
    ck_assert_int_eq(post("/v1/admin/compactions", "{\"node\":\"all\"}"), 400);
    fake_node_fail(node, NODE_CALL_QUESTION, ERR_BUSY, 0);
    ck_assert_int_eq(ask("GET", "/v1/jobs/3-1-1", NULL, NULL), 503);
    fake_node_fail(node, NODE_CALL_QUESTION, ERR_NOT_FOUND, 0);
    ck_assert_int_eq(post("/v1/admin/compactions", "{\"node\":9}"), 404);
    stop();
}
END_TEST

START_TEST(operations_on_nodes)
{
    start();
    ck_assert_int_eq(post("/v1/admin/nodes", "{\"name\":\"7\",\"address\":\"h:1\"}"), 202);
    ck_assert(client_has(&client, "Location: /v1/jobs/members-3\r\n"));
    ck_assert_str_eq(client.body,
                     "{\"revision\":3,\"replica_count\":3,\"up_replica_count\":3,\"done\":false,\"job\":\"members-3\","
                     "\"feature_level\":4,\"slot_count\":4,"
                     "\"settled_slot_count\":2,\"nodes\":[{\"id\":7,\"name\":\"seven\",\"state\":\"draining\","
                     "\"zone\":\"rack-1\",\"old_slot_count\":4,\"new_slot_count\":3}],\"moves\":[{"
                     "\"slot\":2,\"from_nodes\":[7],\"to_nodes\":[8]}]}\n");
    ck_assert_int_eq(post("/v1/admin/nodes", "{\"name\":\"7\",\"address\":\"h:1\",\"dry_run\":true}"), 200);
    static const char *const bad[] = {"{\"address\":\"h:1\"}",
                                      "{\"name\":\"7\"}",
                                      "{\"name\":7,\"address\":\"h:1\"}",
                                      "{\"name\":\"a.b\",\"address\":\"h:1\"}",
                                      "{\"name\":\"7\",\"address\":5}",
                                      "{\"name\":\"7\",\"address\":\"h:1\\n\"}",
                                      "{\"name\":\"7\",\"address\":\"h:1\",\"dry_run\":1}",
                                      "{\"name\":\"7\",\"address\":\"h:1\",\"zone\":\"rack-1\"}"};
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        ck_assert_msg(post("/v1/admin/nodes", bad[i]) == 400, "%s", bad[i]);
    ck_assert_int_eq(post("/v1/admin/nodes/3:undrain", ""), 202);
    ck_assert_int_eq(post("/v1/admin/nodes/3:drain", "{\"dry_run\":true}"), 200);
    ck_assert_int_eq(post("/v1/admin/nodes/3:undrain", "{\"dry_run\":1}"), 400);
    ck_assert_int_eq(post("/v1/admin/nodes/0:undrain", ""), 404);
    ck_assert_int_eq(post("/v1/admin/nodes/x:undrain", ""), 400);
    ck_assert_int_eq(ask("DELETE", "/v1/admin/nodes/3", NULL, NULL), 202);
    ck_assert_int_eq(ask("DELETE", "/v1/admin/nodes/3?dry_run=1", NULL, NULL), 200);
    ck_assert_int_eq(ask("GET", "/v1/admin/placement", NULL, NULL), 200);
    ck_assert(client_has(&client, "\"done\":false,\"job\":\"members-3\",\"feature_level\":4"));
    ck_assert_int_eq(post("/v1/admin/placement", "{\"dry_run\":true}"), 200);
    ck_assert_int_eq(post("/v1/admin/upgrade:finalize", ""), 202);
    ck_assert_int_eq(post("/v1/admin/upgrade:finalize", "{\"dry_run\":true}"), 200);
    ck_assert_int_eq(ask("GET", "/v1/jobs/members-3", NULL, NULL), 200);
    ck_assert(client_has(&client, "{\"id\":\"members-3\",\"kind\":\"drain_node\",\"state\":"
                                  "\"running\",\"node\":null,\"slot\":null,"
                                  "\"progress\":0.25,\"eta_ms\":"));
    ck_assert(client_has(&client, "\"cancellable\":true,\"created_at\":1000"));
    ck_assert(client_has(&client, "\"member\":7,\"left_out_count\":0,\"items\":[]}"));
    ck_assert_int_eq(ask("GET", "/v1/jobs/members-4", NULL, NULL), 404);
    ck_assert_int_eq(ask("GET", "/v1/jobs/members-", NULL, NULL), 404);
    ck_assert_int_eq(ask("GET", "/v1/jobs/members-3x", NULL, NULL), 404);
    ck_assert_int_eq(post("/v1/jobs/members-3:cancel", ""), 200);
    ck_assert_int_eq(ask("GET", "/v1/jobs", NULL, NULL), 200);
    ck_assert(client_has(&client, "{\"jobs\":[{\"id\":\"members-3\""));
    fake_node_fail(node, NODE_CALL_MEMBER, ERR_CONFLICT, 0);
    ck_assert_int_eq(ask("DELETE", "/v1/admin/nodes/3", NULL, NULL), 409);
    ck_assert_int_eq(post("/v1/jobs/members-3:cancel", ""), 409);
    fake_node_fail(node, NODE_CALL_PLACEMENT, ERR_REMOVED, 0);
    ck_assert_int_eq(ask("GET", "/v1/jobs", NULL, NULL), 200); /* jobs of this node */
    ck_assert(!client_has(&client, "members-3"));
    ck_assert_int_eq(ask("GET", "/v1/jobs/members-3", NULL, NULL), 503);
    ck_assert_int_eq(ask("GET", "/v1/admin/placement", NULL, NULL), 503);
    stop();
}
END_TEST

/* If a request for one slot fails, so does the reply. If it is for all slots, the failed ones are
 * listed. */
START_TEST(failed_admin_requests)
{
    start();
    fake_node_fail(node, NODE_CALL_COMPACT, ERR_NO_LEADER, 0);
    ck_assert_int_eq(post("/v1/admin/log:compact", "{\"slot\":3}"), 503);
    ck_assert_int_eq(post("/v1/admin/log:compact", "{}"), 200);
    ck_assert(client_has(&client, "{\"items\":[],\"failed\":[{\"slot\":0,"));
    ck_assert(client_has(&client, "\"code\":\"no_leader\"},{\"slot\":1,"));
    fake_node_fail(node, NODE_CALL_FULL_SYNC, ERR_CONFLICT, 0);
    ck_assert_int_eq(post("/v1/admin/slots/3:full-sync", "{\"node\":1}"), 409);
    ck_assert_int_eq(ask("GET", "/v1/admin/config", NULL, NULL), 501);
    stop();
}
END_TEST

START_TEST(returns_the_configuration)
{
    static const struct http_config_value values[] = {{"node.name", "1", "flag", true, NULL},
                                                      {"auth.tokens_file", "hidden", "file", false, NULL}};
    struct http_options options;
    struct why why;
    node = fake_node_new();
    http_options_init(&options);
    options.listen = "127.0.0.1:0";
    client_set_options(&options);
    options.config = values;
    options.config_count = ARRAY_LEN(values);
    ck_assert_int_eq(http_start(&options, node, &http, &why), OK);
    client_open(&client, http_address(http));
    ck_assert_int_eq(ask("GET", "/v1/admin/config", NULL, NULL), 200);
    ck_assert_str_eq(client.body, "{\"values\":[{\"key\":\"node.name\",\"value\":\"1\",\"source\":"
                                  "\"flag\",\"reloadable\":true},{\"key\":"
                                  "\"auth.tokens_file\",\"value\":\"hidden\","
                                  "\"source\":\"file\",\"reloadable\":false}]}\n");
    stop();
}
END_TEST

/* ---- syncs that wait ------------------------------------------------------------------------------- */
static void send_later(void *arg)
{
    struct client other;
    (void)arg;
    usleep(150000);
    client_open(&other, http_address(http));
    ck_assert_int_eq(client_ask(&other, "POST", MESSAGES, JSON, "{\"payload\":\"\"}"), 201);
    client_close(&other);
}

START_TEST(waiting_sync_returns_a_message)
{
    struct thread sender = {.is_started = false};
    start();
    char body[256];
    client_sync_body(&client, NULL, body, sizeof(body));
    uint64_t before_ms = clock_mono_ms();
    ck_assert_int_eq(thread_start(&sender, "sender", send_later, NULL), OK);
    ck_assert_int_eq(post("/v1/channels:sync?wait=20s", body), 200);
    ck_assert_uint_ge(clock_mono_ms() - before_ms, 140);
    ck_assert_uint_le(clock_mono_ms() - before_ms, 15000);
    ck_assert(client_has(&client, "\"messages\":[{\"message_seq\":1,"));
    thread_join(&sender);
    client_sync_body(&client, NULL, body, sizeof(body));
    before_ms = clock_mono_ms();
    ck_assert_int_eq(post("/v1/channels:sync?wait=200ms", body), 200);
    ck_assert_uint_ge(clock_mono_ms() - before_ms, 190);
    ck_assert(client_has(&client, "\"channels\":[]"));
    stop();
}
END_TEST

/* ---- requests that try to mislead the parser ------------------------------------------------- */
START_TEST(raw_nul_in_the_target)
{
    static const char request[] = "DELETE /v1/channels/2/room\0x/messages HTTP/1.1\r\nHost: x\r\n\r\n";
    start();
    ck_assert_int_eq(post(MESSAGES, "{\"payload\":\"\"}"), 201);
    client_send(&client, request, sizeof(request) - 1);
    client_read(&client, UNIT_WAIT_MS);
    ck_assert_msg(client.status == 400 || client.status == 0, "%d", client.status);
    client_close(&client);
    client_open(&client, http_address(http));
    ck_assert_int_eq(ask("GET", MESSAGES "/1", NULL, NULL), 200);
    ck_assert_int_eq(ask("DELETE", "/v1/channels/2/room%00x/messages/1", NULL, NULL), 400);
    ck_assert_int_eq(ask("GET", MESSAGES "/1", NULL, NULL), 200);
    ck_assert_uint_eq(fake_node_commands(node), 1);
    stop();
}
END_TEST

START_TEST(two_lengths)
{
    static const char *const heads[] = {"Content-Length: 2\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
                                        "Content-Length: 14\r\nContent-Length: 0\r\n\r\n{\"payload\":\"\"}",
                                        "Content-Length: +14\r\n\r\n{\"payload\":\"\"}",
                                        "Content-Length: 14, 14\r\n\r\n{\"payload\":\"\"}"};
    start();
    for (size_t i = 0; i < ARRAY_LEN(heads); i++) {
        char request[512];
        int len = snprintf(request, sizeof(request), "POST " MESSAGES " HTTP/1.1\r\nHost: x\r\n" JSON "%s", heads[i]);
        client_send(&client, request, (size_t)len);
        client_read(&client, UNIT_WAIT_MS);
        ck_assert_msg(client.status == 400 || client.status == 0, "%d: %s", client.status, heads[i]);
        client_close(&client);
        client_open(&client, http_address(http));
    }
    ck_assert_uint_eq(fake_node_commands(node), 0);
    stop();
}
END_TEST

START_TEST(body_in_chunks)
{
    static const char head[] = "POST " MESSAGES " HTTP/1.1\r\nHost: x\r\n" JSON "Transfer-Encoding: chunked\r\n\r\n";
    static const char *const pieces[] = {"5\r\n{\"pay\r\n", "9\r\nload\":\"\"}\r\n", "0\r\n\r\n"};
    start();
    client_send(&client, head, sizeof(head) - 1);
    for (size_t i = 0; i < ARRAY_LEN(pieces); i++) {
        usleep(20000);
        client_send(&client, pieces[i], strlen(pieces[i]));
    }
    ck_assert(client_read(&client, UNIT_WAIT_MS));
    ck_assert_int_eq(client.status, 201);
    ck_assert(client_has(&client, "\r\nConnection: close\r\n"));
    stop();
}
END_TEST

START_TEST(large_bodies)
{
    size_t len = 9 * 1024 * 1024;
    char *body = malloc(len + 1), head[256];
    memset(body, 'a', len);
    body[len] = '\0';
    start();
    /* The body is refused because of its length. The client can send all of it and still read the
     * reply. */
    ck_assert_int_eq(ask("POST", MESSAGES, "Content-Type: application/octet-stream\r\n", body), 413);
    ck_assert(client_has(&client, "'http.max_body_bytes' is 8388608"));
    ck_assert_int_eq(post(MESSAGES, "{\"payload\":\"\"}"), 201);
    /* In chunks, the length is not known in advance. */
    snprintf(head, sizeof(head),
             "POST " MESSAGES " HTTP/1.1\r\nHost: x\r\nContent-Type: application/octet-stream\r\n"
             "Transfer-Encoding: chunked\r\n\r\n%zx\r\n",
             len);
    client_send(&client, head, strlen(head));
    client_send(&client, body, len);
    client_send(&client, "\r\n0\r\n\r\n", 7);
    ck_assert(client_read(&client, UNIT_WAIT_MS));
    ck_assert_int_eq(client.status, 413);
    client_close(&client);
    client_open(&client, http_address(http));
    body[1024 * 1024 + 1] = '\0';
    ck_assert_int_eq(ask("POST", MESSAGES, "Content-Type: application/octet-stream\r\n", body), 413);
    ck_assert(client_has(&client, "'http.max_message_bytes' is 1048576"));
    body[1024 * 1024] = '\0';
    ck_assert_int_eq(ask("POST", MESSAGES, "Content-Type: application/octet-stream\r\n", body), 201);
    free(body);
    stop();
}
END_TEST

START_TEST(request_ids)
{
    start();
    ck_assert_int_eq(ask("GET", "/livez", "X-Request-Id: my-id_1.2\r\n", NULL), 200);
    ck_assert(client_has(&client, "X-Request-Id: my-id_1.2\r\n"));
    ck_assert_int_eq(ask("GET", "/nowhere", "X-Request-Id: bad id\r\n", NULL), 404);
    ck_assert(!client_has(&client, "bad id"));
    ck_assert(client_has(&client, "X-Request-Id: "));
    ck_assert_int_eq(ask("GET", "/livez",
                         "X-Request-Id: 0123456789012345678901234567890123456789012345678901234567"
                         "89012345\r\n",
                         NULL),
                     200);
    ck_assert(!client_has(&client, "0123456789"));
    stop();
}
END_TEST

/* ---- stopping ------------------------------------------------------------------------------------ */
static void stop_http(void *arg)
{
    (void)arg;
    http_stop(http, 10000);
}

/* An open call is answered before the server ends. New requests are refused meanwhile. */
START_TEST(stops_after_open_calls)
{
    struct thread stopper = {.is_started = false};
    struct client other;
    unit_clock_stop(); /* or the server would soon close the idle connection */
    start();
    client_open(&other, http_address(http));
    ck_assert_int_eq(client_ask(&other, "GET", "/livez", NULL, NULL), 200);
    fake_node_delay(node, 500);
    uint64_t started = fake_node_started(node);
    client_send(&client,
                "POST " MESSAGES " HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"
                "Content-Length: 14\r\n\r\n"
                "{\"payload\":\"\"}",
                strlen("POST " MESSAGES " HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"
                       "Content-Length: 14\r\n\r\n"
                       "{\"payload\":\"\"}"));
    unit_wait_for(fake_node_started(node) > started);
    ck_assert_int_eq(thread_start(&stopper, "stopper", stop_http, NULL), OK);
    unit_wait_for(http_is_stopping(&http->shared));
    ck_assert_int_eq(client_ask(&other, "GET", MESSAGES, NULL, NULL), 503);
    ck_assert(client_has(&other, "\"code\":\"stopping\""));
    unit_clock_run();
    ck_assert(client_read(&client, UNIT_WAIT_MS));
    ck_assert_int_eq(client.status, 201);
    thread_join(&stopper);
    client_close(&other);
    client_close(&client);
    fake_node_free(node);
}
END_TEST

/* The requests of one client arrive while the server stops, those of the other in a new connection. */
START_TEST(a_request_sent_before_the_stop_is_answered)
{
    static const char request[] = "GET " MESSAGES " HTTP/1.1\r\nHost: x\r\n\r\n";
    for (int i = 0; i < 20; i++) {
        struct client other;
        struct thread stopper = {.is_started = false};

        /* A stop waits only for connections that were used a moment ago. On a busy machine, that moment could pass. */
        unit_clock_stop();
        start();
        ck_assert_int_eq(ask("GET", "/livez", NULL, NULL), 200);
        client_open(&other, http_address(http));
        client_send(&other, request, sizeof(request) - 1);
        client_send(&client, request, sizeof(request) - 1);

        ck_assert_int_eq(thread_start(&stopper, "stopper", stop_http, NULL), OK);
        ck_assert(client_read(&client, UNIT_WAIT_MS));
        ck_assert(client_read(&other, UNIT_WAIT_MS));
        unit_clock_run();
        thread_join(&stopper);

        client_close(&other);
        client_close(&client);
        fake_node_free(node);
    }
}
END_TEST

/* Sends a head while the server stops, and the body later. Returns whether there was a reply. */
static bool is_answered_during_the_stop(void)
{
    static const char head[] = "POST " MESSAGES " HTTP/1.1\r\nHost: x\r\n" JSON "Content-Length: 14\r\n\r\n";
    struct thread stopper = {.is_started = false};
    start();
    ck_assert_int_eq(ask("GET", "/livez", NULL, NULL), 200);
    ck_assert_int_eq(thread_start(&stopper, "stopper", stop_http, NULL), OK);
    usleep(50000);
    client_send(&client, head, sizeof(head) - 1);
    usleep(50000);
    client_send(&client, "{\"payload\":\"\"}", 14);
    bool ret = client_read(&client, UNIT_WAIT_MS);
    thread_join(&stopper);
    client_close(&client);
    fake_node_free(node);
    return ret;
}

/* On a slow machine the head may come too late, but not always. */
START_TEST(a_body_that_arrives_during_the_stop_is_answered)
{
    int tries = 0;
    while (!is_answered_during_the_stop())
        ck_assert_int_lt(++tries, 20);
}
END_TEST

/* Two types, an encoding, and an absolute target are handled before anything is stored. */
START_TEST(contradictory_headers)
{
    static const char body[] = "{\"payload\":\"\"}";
    start();
    ck_assert_int_eq(ask("POST", MESSAGES, JSON "Content-Type: application/octet-stream\r\n", body), 400);
    ck_assert(client_has(&client, "'Content-Type' must not be repeated"));
    ck_assert_int_eq(ask("POST", MESSAGES, JSON JSON, body), 400);
    ck_assert_int_eq(ask("POST", MESSAGES, JSON "Content-Encoding: gzip\r\n", body), 415);
    ck_assert(client_has(&client, "'Content-Encoding' is 'gzip'"));
    ck_assert_int_eq(ask("POST", MESSAGES, JSON "Content-Encoding: br\r\nContent-Encoding: identity\r\n", body), 415);
    ck_assert_int_eq(ask("POST", MESSAGES "#x", JSON, body), 400);
    ck_assert_int_eq(ask("POST", "http:///v1/channels/2/room/messages", JSON, body), 400);
    ck_assert_uint_eq(fake_node_commands(node), 0);
    ck_assert_int_eq(ask("POST", MESSAGES, JSON "Content-Encoding: Identity\r\n", body), 201);
    ck_assert_int_eq(ask("GET", MESSAGES, "Content-Encoding: gzip\r\n", NULL), 200);
    ck_assert_int_eq(ask("POST", "http://proxied:80" MESSAGES, JSON, body), 201);
    ck_assert(client_has(&client, "Location: " MESSAGES "/2\r\n"));
    stop();
}
END_TEST

/* The reply has the last seq, so that the client can retry without another request. */
START_TEST(expected_last_seq_in_a_batch)
{
    start();
    ck_assert_int_eq(post(MESSAGES, "{\"payload\":\"\"}"), 201);
    ck_assert_int_eq(post(MESSAGES ":batch", "{\"messages\":[{\"payload\":\"\",\"expected_last_seq\":"
                                             "7},{\"payload\":\"\"}]}"),
                     200);
    ck_assert(client_has(&client, "the last seq after this batch is "));
    ck_assert(client_has(&client, "\"last_seq\":"));
    ck_assert(client_has(&client, "\"ok_count\":1,\"failed_count\":1"));
    stop();
}
END_TEST

/* Stops right after a reply, when the end of the call may still be running. */
START_TEST(stops_at_once)
{
    for (int i = 0; i < 150; i++) {
        start();
        ck_assert_int_eq(post(MESSAGES, "{\"payload\":\"\"}"), 201);
        client_close(&client);
        uint64_t before_ms = clock_mono_ms();
        http_stop(http, UNIT_WAIT_MS);
        ck_assert_uint_lt(clock_mono_ms() - before_ms, UNIT_WAIT_MS / 2);
        fake_node_free(node);
    }
}
END_TEST

START_TEST(refuses_bad_options)
{
    struct http_options options;
    struct http *never = NULL;
    struct why why;
    static const char *const listens[] = {
        "", "127.0.0.1", "127.0.0.1:", "127.0.0.1:x", ":5001", "127.0.0.1:70000", "no.such.host.invalid:1"};
    node = fake_node_new();
    http_options_init(&options);
    for (size_t i = 0; i < ARRAY_LEN(listens); i++) {
        options.listen = listens[i];
        ck_assert_int_eq(http_start(&options, node, &never, &why), ERR_BAD_CONFIG);
    }
    ck_assert_ptr_null(never);
    http_options_init(&options);
    options.listen = "127.0.0.1:0";
    client_set_options(&options);
    ck_assert_int_eq(http_start(&options, node, &http, &why), OK);
    options.listen = http_address(http);
    ck_assert_int_eq(http_start(&options, node, &never, &why), ERR_IO);
    http_stop(http, 100);
    http_stop(NULL, 0);
    fake_node_free(node);
}
END_TEST

/* Returns how many channels the list has read. Its page must have these two, and the second must be the last one. */
static uint64_t cost_of_list(const char *query, const char *first, const char *last)
{
    char text[128];
    snprintf(text, sizeof(text), "/v1/channels?%s", query);
    ck_assert_int_eq(ask("GET", text, NULL, NULL), 200);
    snprintf(text, sizeof(text), "{\"channels\":[{\"channel_type\":2,\"channel_id\":\"%s\"", first);
    ck_assert_msg(client_has(&client, text), "%.200s", client.body);
    const char *at = strstr(client.body, last);
    ck_assert(at != NULL && strstr(at, "channel_id") == NULL);
    return fake_node_take_listed(node);
}

START_TEST(lists_do_not_read_the_whole_store)
{
    start();
    for (unsigned i = 0; i < 10000; i++) {
        char id[16];
        snprintf(id, sizeof(id), "c%04u", i);
        fake_node_add_channel(node, (struct channel){2, bytes_of_string(id)});
    }
    ck_assert_uint_le(cost_of_list("limit=100", "c0000", "c0099"), 700);
    ck_assert_uint_eq(cost_of_list("channel_prefix=c77&order=recent&limit=10", "c7700", "c7709"), 100);
    fake_node_read_elsewhere(node, 2);
    ck_assert_uint_le(cost_of_list("channel_prefix=c5&limit=100", "c5000", "c5099"), 700);
    stop();
}
END_TEST

START_TEST(a_page_of_channels_reads_a_bounded_number)
{
    enum { COUNT = 24000, READ_MAX = 21000 };
    start();
    for (unsigned i = 0; i < COUNT; i++) {
        char id[16];
        snprintf(id, sizeof(id), "c%05u", i);
        fake_node_add_channel(node, (struct channel){2, bytes_of_string(id)});
    }
    ck_assert_int_eq(ask("GET", "/v1/channels?channel_prefix=c&order=recent", NULL, NULL), 400);
    ck_assert(client_has(&client, "at most 20000 channels"));
    ck_assert_uint_le(fake_node_take_listed(node), READ_MAX);
    ck_assert_int_eq(ask("GET", "/v1/channels?channel_prefix=c&include_empty=false", NULL, NULL), 200);
    ck_assert(client_has(&client, "{\"channels\":[],\"more\":true"));
    ck_assert_uint_le(fake_node_take_listed(node), READ_MAX);
    stop();
}
END_TEST

static const TTest *const *all_tests(size_t *ret_count)
{
    static const TTest *tests[40];
    const TTest *const rows[] = {sends_reads_deletes,
                                 a_reply_that_lacks_a_header_is_not_sent,
                                 deletes_in_parts,
                                 a_delete_that_races_with_a_forget_succeeds,
                                 deletes_of_many_seqs_are_several_commands,
                                 most_deletes_are_short,
                                 errors_have_their_status,
                                 delete_of_unknown_outcome_names_its_ranges,
                                 slots_show_the_leaders_view,
                                 checks_conditions,
                                 a_page_of_channels_reads_a_bounded_number,
                                 lists_do_not_read_the_whole_store,
                                 delete_status_waits_for_replicas,
                                 balances_leaders,
                                 admin_requests,
                                 operations_on_nodes,
                                 names_the_nodes_without_a_report,
                                 lists_jobs,
                                 jobs_of_other_nodes,
                                 failed_admin_requests,
                                 returns_the_configuration,
                                 waiting_sync_returns_a_message,
                                 raw_nul_in_the_target,
                                 two_lengths,
                                 body_in_chunks,
                                 large_bodies,
                                 request_ids,
                                 contradictory_headers,
                                 expected_last_seq_in_a_batch,
                                 stops_after_open_calls,
                                 a_request_sent_before_the_stop_is_answered,
                                 a_body_that_arrives_during_the_stop_is_answered,
                                 readyz_warns_of_a_full_disk,
                                 readyz_fails_while_the_log_is_applied,
                                 safe_to_stop_does_not_rely_on_an_earlier_check,
                                 a_node_that_is_cut_off_sends_no_backup,
                                 a_cursor_from_before_a_restore_is_refused,
                                 stops_at_once,
                                 refuses_bad_options};
    memcpy(tests, rows, sizeof(rows));
    *ret_count = ARRAY_LEN(rows);
    return tests;
}

Suite *suite_server(void)
{
    size_t count = 0;
    const TTest *const *tests = all_tests(&count);
    return unit_suite_of("server", 60, tests, count);
}

/* The same tests over TLS. */
Suite *suite_server_tls(void)
{
    size_t count = 0;
    const TTest *const *tests = all_tests(&count);
    return unit_suite_with("server_tls", 60, client_use_tls, tests, count);
}
