/* SPDX-License-Identifier: Apache-2.0 */
/* The routes about users, with messages in several slots. An answer of the simulated node has at most two messages. */
#include <stdio.h>
#include <string.h>

#include "client.h"
#include "fake_node.h"
#include "http/http.h"
#include "http/server/server.h"
#include "suites.h"
#include "sys/clock.h"

#define JSON "Content-Type: application/json\r\n"
#define ANN "/v1/blocks/ann%20%2F%C3%A9"
#define UID "ann /\xc3\xa9"

static struct node *node;
static struct http *http;
static struct client client;

static int ask(const char *method, const char *target)
{
    return client_ask(&client, method, target, NULL, NULL);
}

/* Sends a selector for Ann to /v1/messages:VERB. `more` has further members, each with a comma before it. */
static int ask_ann(const char *verb, const char *more)
{
    char target[256], body[256];
    snprintf(target, sizeof(target), "/v1/messages:%s", verb);
    snprintf(body, sizeof(body), "{\"from_uid\":\"" UID "\"%s}", more);
    return client_ask(&client, "POST", target, JSON, body);
}

/* Ann has one message in room0 (type 1), two in room1 (type 2), and so on up to room4 (type 5). */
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
    for (int room = 0; room < 5; room++) {
        for (int i = 0; i <= 2 * room + 1; i++) {
            char target[64], body[96];
            snprintf(target, sizeof(target), "/v1/channels/%d/room%d/messages", room + 1, room);
            snprintf(body, sizeof(body), "{\"payload\":\"hi\",\"from_uid\":\"%s\"}", i % 2 == 0 ? UID : "bob");
            ck_assert_int_eq(client_ask(&client, "POST", target, JSON, body), 201);
        }
    }
}

static void stop(void)
{
    client_close(&client);
    http_stop(http, 1000);
    fake_node_free(node);
}

START_TEST(counts)
{
    static const struct {
        const char *members, *reply;
    } rows[] = {
        {"", "\"message_count\":15,\"channel_count\":5,\"bytes\":30,"},
        {",\"channel_type\":3", "\"message_count\":3,\"channel_count\":1,\"bytes\":6,"},
        {",\"channel_type\":3,\"channel_prefix\":\"room1\"", "\"message_count\":0,\"channel_count\":0,"},
        {",\"channel_prefix\":\"room4\"", "\"message_count\":5,\"channel_count\":1,"},
        {",\"before\":\"-0s\"", "\"message_count\":15,"},
        /* These times are 0, which would select all messages. */
        {",\"before\":\"1970-01-01T00:00:00Z\"", "\"message_count\":0,"},
        {",\"before\":0", "\"message_count\":0,"},
    };
    start();
    uint64_t sent_ms = clock_wall_ms();
    while (clock_wall_ms() <= sent_ms) /* `before` excludes the messages of this millisecond */
        continue;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        ck_assert_int_eq(ask_ann("count", rows[i].members), 200);
        ck_assert_msg(client_has(&client, rows[i].reply), "%s: %s", rows[i].members, client.body);
    }
    fake_node_fail_slot(node, 7, ERR_NO_LEADER);
    ck_assert_int_eq(ask_ann("count", ""), 503);
    ck_assert(client_has(&client, "\"slot\":7"));
    stop();
}
END_TEST

START_TEST(refuses_bad_requests)
{
    static const struct {
        const char *members, *detail;
    } rows[] = {
        {",\"before\":\"soon\"", "'before'"},    {",\"channel_type\":256", "from 0 to 255"},
        {",\"block\":\"yes\"", "'block'"},       {",\"dryrun\":true", "did you mean 'dry_run'"},
        {",\"reason\":\"\\u0001\"", "'reason'"},
    };
    start();
    uint64_t before = fake_node_commands(node);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        ck_assert_msg(ask_ann("delete", rows[i].members) == 400, "%s: %s", rows[i].members, client.reply);
        ck_assert_msg(client_has(&client, rows[i].detail), "%s: %s", rows[i].members, client.body);
    }
    ck_assert_int_eq(ask_ann("export?cursor=x", ""), 400);
    ck_assert_int_eq(ask("DELETE", "/v1/blocks/a%00"), 400);
    ck_assert_int_eq(ask("DELETE", "/v1/blocks/%ff"), 400);
    ck_assert_uint_eq(fake_node_commands(node), before);
    stop();
}
END_TEST

/* Copies the id of the job, and writes the path of the job. */
static void take_job(char job[64])
{
    const char *id = strstr(client.body, "\"id\":\"delete-");
    ck_assert_msg(id != NULL, "%s", client.reply);
    snprintf(job, 64, "/v1/jobs/%.23s", id + 6);
}

START_TEST(begins_a_job_in_all_slots)
{
    char job[64], cancel[80], text[96];
    start();
    uint64_t before = fake_node_commands(node);
    ck_assert_int_eq(ask_ann("delete", ",\"reason\":\"gdpr\",\"block\":true,\"channel_prefix\":\"r\""), 202);
    take_job(job);
    snprintf(text, sizeof(text), "Location: %s\r\n", job);
    ck_assert(client_has(&client, text));
    ck_assert_uint_eq(fake_node_commands(node), before + FAKE_SLOTS + 1); /* slot 0 also learns that all have it */
    ck_assert_int_eq(ask("GET", job), 200);
    ck_assert(client_has(&client, "\"kind\":\"delete_messages\",\"state\":\"running\",\"node\":null,"));
    ck_assert(client_has(&client, "\"from_uid\":\"" UID "\","));
    ck_assert(client_has(&client, "\"channel_prefix\":\"r\",\"operator\":\"\",\"reason\":\"gdpr\","));
    ck_assert(client_has(&client, "\"progress\":0.0,") && client_has(&client, "\"item_count\":16,"));
    ck_assert(client_has(&client, "\"left_out_count\":0,\"items\":[{\"slot\":0,"));
    ck_assert_int_eq(ask_ann("count", ""), 200);
    ck_assert(client_has(&client, "\"blocked\":true"));
    ck_assert_int_eq(ask("DELETE", ANN), 200);
    ck_assert_str_eq(client.body, "{\"from_uid\":\"" UID "\",\"blocked\":false}\n");
    ck_assert_int_eq(ask_ann("count", ""), 200);
    ck_assert(client_has(&client, "\"blocked\":false"));
    snprintf(cancel, sizeof(cancel), "%s:cancel", job);
    ck_assert_int_eq(ask("POST", cancel), 200);
    ck_assert(client_has(&client, "\"state\":\"cancelled\""));
    ck_assert(client_has(&client, "\"from_uid\":null"));
    ck_assert_int_eq(ask("POST", cancel), 409);
    stop();
}
END_TEST

/* Sends a selector with 1,000 users, whose names have 60 KB. */
static int ask_many(const char *target)
{
    struct buf body = BUF_INIT;
    buf_append_string(&body, "{\"from_uids\":[");
    for (int i = 0; i < 1000; i++)
        buf_printf(&body, "%s\"%060d\"", i == 0 ? "" : ",", i);
    buf_append_string(&body, "]}");

    int status = client_ask(&client, "POST", target, JSON, buf_string(&body));
    buf_done(&body);
    return status;
}

/* Lets other requests use all memory that a large request could get, except for these bytes. */
static void leave_memory(uint64_t bytes)
{
    static uint64_t taken_bytes;
    uint64_t new_bytes = http->shared.options.max_inflight_bytes / 16 * 15 - bytes;
    atomic_fetch_add(&http->shared.inflight_bytes, new_bytes - taken_bytes);
    taken_bytes = new_bytes;
}

START_TEST(the_commands_of_a_job_count_as_memory_of_its_request)
{
    start();
    leave_memory(700000); /* enough for the body, but not for a copy for each of the 16 slots */
    uint64_t before = fake_node_commands(node);
    ck_assert_int_eq(ask_many("/v1/messages:delete"), 503);
    ck_assert(client_has(&client, "Retry-After:") && client_has(&client, "'http.max_inflight_bytes'"));
    ck_assert_uint_eq(fake_node_commands(node), before);

    ck_assert_int_eq(ask_ann("delete", ""), 202);
    leave_memory(2000000);
    ck_assert_int_eq(ask_many("/v1/messages:delete"), 202);
    stop();
}
END_TEST

/* Returns the number of slots that a job's reply has with this text. */
static int count_of(const char *text)
{
    int count = 0;
    for (const char *at = client.body; (at = strstr(at, text)) != NULL; at++)
        count++;
    return count;
}

START_TEST(a_job_that_waits_names_the_nodes)
{
    char job[64];
    start();
    fake_node_set_follower(node, 1);
    ck_assert_int_eq(ask_ann("delete", ""), 202);
    take_job(job);
    ck_assert_int_eq(ask("GET", job), 200);
    ck_assert_int_eq(count_of("{\"node\":1,\"result\":\"applied\",\"reason\":null}"), FAKE_SLOTS);
    ck_assert_int_eq(count_of("{\"node\":2,\"result\":\"pending\",\"reason\":null}"), FAKE_SLOTS);
    stop();
}
END_TEST

START_TEST(a_job_that_is_done_does_not_run_again)
{
    char job[64];
    start();
    ck_assert_int_eq(ask_ann("delete", ""), 202);
    take_job(job);
    fake_node_finish_jobs(node);
    ck_assert_int_eq(ask("GET", job), 200);
    ck_assert(client_has(&client, "\"state\":\"done\""));
    fake_node_fail_slot(node, 7, ERR_NO_LEADER);
    ck_assert_int_eq(ask("GET", job), 503);
    ck_assert_int_eq(ask("GET", "/v1/jobs"), 200);
    ck_assert(client_has(&client, "\"unknown\":\"told to fail\"") && !client_has(&client, "delete_messages"));
    stop();
}
END_TEST

START_TEST(slots_without_a_leader)
{
    char job[64];
    start();
    fake_node_fail(node, NODE_CALL_COMMAND, ERR_NO_LEADER, 0); /* nothing was done */
    ck_assert_int_eq(ask_ann("delete", ""), 503);
    fake_node_fail(node, NODE_CALL_COMMAND, OK, 0);
    fake_node_fail_slot(node, 7, ERR_NO_LEADER);
    ck_assert_int_eq(ask_ann("delete", ""), 504);
    ck_assert(client_has(&client, "done in 15 of 16 slots, but not in slot 7: repeat"));
    ck_assert_int_eq(ask("DELETE", ANN), 504);
    /* The job of the failed request is in the list. It may also run in the slot that cannot be read. */
    ck_assert_int_eq(ask("GET", "/v1/jobs"), 200);
    ck_assert(client_has(&client, "\"unknown\":\"told to fail\""));
    take_job(job);
    ck_assert_int_eq(ask("GET", job), 200);
    ck_assert(client_has(&client, "1 slot cannot be read, namely slot 7: told to fail"));
    ck_assert_int_eq(ask("GET", "/v1/jobs/delete-0123456789abcdef"), 503);
    fake_node_fail_slot(node, 7, OK);
    ck_assert_int_eq(ask("GET", job), 200);
    ck_assert(client_has(&client, "no record of the job in 1 of 16 slots"));
    ck_assert(!client_has(&client, "\"state\":\"done\""));
    ck_assert_int_eq(ask("GET", "/v1/jobs/delete-0123456789abcdef"), 404);
    stop();
}
END_TEST

/* Continues the export after every line. Each reply has the lines that follow, and the same totals. */
START_TEST(the_retry_of_a_job_that_has_begun_gets_no_503)
{
    const char *salt = ",\"salt\":\"00112233445566778899aabbccddeeff\"";
    start();
    fake_node_fail_slot(node, 7, ERR_NO_LEADER);
    ck_assert_int_eq(ask_ann("delete", salt), 504);

    fake_node_fail(node, NODE_CALL_COMMAND, ERR_NO_LEADER, 0);
    ck_assert_int_eq(ask_ann("delete", salt), 504);
    ck_assert(client_has(&client, "\"code\":\"outcome_unknown\""));
    stop();
}
END_TEST

START_TEST(a_request_with_the_same_salt_names_the_same_job)
{
    const char *salt = ",\"salt\":\"00112233445566778899aabbccddeeff\"";
    char first[64], repeated[64], other[64];
    start();
    ck_assert_int_eq(ask_ann("delete", salt), 202);
    take_job(first);
    ck_assert_int_eq(ask_ann("delete", salt), 202);
    take_job(repeated);
    ck_assert_int_eq(ask_ann("delete", ""), 202);
    take_job(other);

    ck_assert_str_eq(repeated, first);
    ck_assert_str_ne(other, first);
    stop();
}
END_TEST

START_TEST(exports_can_be_resumed)
{
    char cursor[160] = "", target[256];
    start();
    for (int left = 15; left >= 0; left--) {
        snprintf(target, sizeof(target), "export%s%s", left == 15 ? "" : "?cursor=", cursor);
        ck_assert_int_eq(ask_ann(target, ""), 200);
        ck_assert_int_eq(count_of("{\"message_seq\":"), left);
        ck_assert(client_has(&client, "\n{\"done\":true,\"message_count\":15,\"channel_count\":5}\n"));
        const char *first = strstr(client.body, "\"cursor\":\"");
        if (left > 0)
            snprintf(cursor, sizeof(cursor), "%.*s", (int)strcspn(first + 10, "\""), first + 10);
    }
    snprintf(target, sizeof(target), "export?cursor=%s", cursor);
    ck_assert_int_eq(ask_ann(target, ",\"channel_type\":1"), 400); /* another selector */
    fake_node_fail_slot(node, 7, ERR_NO_LEADER);
    ck_assert_int_eq(ask_ann("export", ""), 503);
    stop();
}
END_TEST

START_TEST(a_running_job_has_no_certificate)
{
    char job[64], target[96];
    start();
    ck_assert_int_eq(ask_ann("delete", ""), 202);
    take_job(job);
    snprintf(target, sizeof(target), "%s/certificate", job);
    ck_assert_int_eq(ask("GET", target), 409);
    ck_assert_msg(client_has(&client, "the job is still deleting"), "%s", client.body);
    stop();
}
END_TEST

Suite *suite_users(void)
{
    return UNIT_SUITE("users", 60, counts, refuses_bad_requests, begins_a_job_in_all_slots,
                      the_commands_of_a_job_count_as_memory_of_its_request, a_job_that_waits_names_the_nodes,
                      a_job_that_is_done_does_not_run_again, slots_without_a_leader,
                      the_retry_of_a_job_that_has_begun_gets_no_503, exports_can_be_resumed,
                      a_running_job_has_no_certificate, a_request_with_the_same_salt_names_the_same_job);
}
