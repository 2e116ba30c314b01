/* SPDX-License-Identifier: Apache-2.0 */
/* Requests and exit codes of commands, with a scripted server. */
#include "ctl/common/command.h"
#include "probe.h"
#include "suites.h"
#include "sys/file.h"
#include "unit_server.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

struct script {
    const char *reply; /* body of every reply */
    int status;
    char requests[16384]; /* all requests */
    char text[4096];
};

static const char *answer(const char *request, void *arg)
{
    struct script *script = arg;
    size_t len = strlen(script->requests);
    snprintf(script->requests + len, sizeof(script->requests) - len, "%s\n", request);
    if (script->reply == NULL)
        return NULL;
    snprintf(script->text, sizeof(script->text),
             "HTTP/1.1 %d X\r\nContent-Type: application/json\r\nContent-Length: %zu\r\n\r\n%s", script->status,
             strlen(script->reply), script->reply);
    return script->text;
}

#define WORDS(...) ((char *[]){(char *)"lethectl", __VA_ARGS__, NULL})

/* Runs a command line without input, and discards its output. */
static int run(const char *server, char **words)
{
    int argc = 0, null = open("/dev/null", O_RDWR);
    ck_assert_int_ge(null, 0);
    dup2(null, STDIN_FILENO);
    dup2(null, STDOUT_FILENO);
    dup2(null, STDERR_FILENO);
    while (words[argc] != NULL)
        argc++;
    setenv("LETHE_SERVER", server, 1);
    return ctl_main(argc, words);
}

static int run_against(struct script *script, char **words)
{
    struct unit_server *server = unit_server_start(answer, script);
    int code = run(unit_server_url(server), words);
    unit_server_stop(server);
    return code;
}

START_TEST(test_usage)
{
    static const char *const rows[][4] = {{"nothing", NULL},
                                          {"send", "2/a", NULL},
                                          {"send", "a", "b", NULL},
                                          {"get", "2/a", "0", NULL},
                                          {"get", "2/a", "--reason", "x"},
                                          {"get", "2/a", "--raw", NULL},
                                          {"check", "--wait", "--no-wait", NULL},
                                          {"replica", "list", "--min-lag=5", NULL},
                                          {"delete", "2/a", NULL},
                                          {"delete", "2/a", "5-4", "--yes"},
                                          {"delete", "2/a", "1-2", "--all"},
                                          {"slot", "list", "x", NULL},
                                          {"leader", "steal", "3", NULL},
                                          {"export", NULL},
                                          {"export", "--all", "--channel-prefix", ""},
                                          {"export", "2/a", "--channel-prefix", "b"},
                                          {"export", "2/a", "--channel-type", "3"},
                                          {"export", "2/a", "-f", "x"},
                                          {"job", "show", "", NULL},
                                          {"hold", "set", "", "--reason=r"},
                                          {"channel", "list", "--server", ""},
                                          {"channel", "list", "-o", "xml"},
                                          {"-q", NULL},
                                          {"-q", "nothing", NULL},
                                          {"--reason", "channel", "list", NULL},
                                          {"--nothing", "channel", "list", NULL},
                                          {"-s", NULL},
                                          {"channel", "list", "--timeout", "0"},
                                          {"channel", "list", "--timeout", "25h"},
                                          {"channel", "list", "--token", "a\nb"},
                                          {"help", "nothing", NULL}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        ck_assert_msg(run("127.0.0.1:1", WORDS((char *)rows[i][0], (char *)rows[i][1], (char *)rows[i][2],
                                               (char *)rows[i][3])) == CTL_USAGE,
                      "%zu", i);
    ck_assert_int_eq(run("127.0.0.1:1", WORDS("get", "2/a", "1", "--raw", "-o", "json")), CTL_USAGE);
    ck_assert_int_eq(run("127.0.0.1:1", WORDS("tail", "2/a", "-f", "--after-seq=1", "--limit=1")), CTL_USAGE);
    ck_assert_int_eq(run("127.0.0.1:1", WORDS("help", "delete")), CTL_OK);
    ck_assert_int_eq(run("127.0.0.1:1", WORDS("help")), CTL_OK);
}
END_TEST

/* Flags of all commands may precede the command. */
START_TEST(test_leading_flags)
{
    struct script script = {.reply = "{\"message_seq\":1,\"message_id\":\"5\"}", .status = 201};
    ck_assert_int_eq(run_against(&script, WORDS("-q", "--timeout", "3s", "--output=json", "send", "2/a", "--from-uid",
                                                "u1", "-o", "table", "hi")),
                     CTL_OK);
    ck_assert_ptr_nonnull(strstr(script.requests, "POST /v1/channels/2/a/messages HTTP/1.1"));
    ck_assert_ptr_nonnull(strstr(script.requests, "\"payload\":\"hi\""));
    ck_assert_ptr_nonnull(strstr(script.requests, "\"u1\""));
    ck_assert_int_eq(run("127.0.0.1:1", WORDS("-q", "channel", "list")), CTL_UNREACHABLE);
    ck_assert_int_eq(run("x:y:z", WORDS("-s", "127.0.0.1:1", "channel", "list")), CTL_UNREACHABLE);
    ck_assert_int_eq(run("127.0.0.1:1", WORDS("-s", "127.0.0.1:1", "channel", "list", "-h")), CTL_OK);
    ck_assert_int_eq(run("127.0.0.1:1", WORDS("node", "--help")), CTL_OK);
    ck_assert_int_eq(run("127.0.0.1:1", WORDS("nothing", "--help")), CTL_USAGE);
}
END_TEST

START_TEST(test_exit_codes)
{
    struct script script = {.reply = "{\"message_seq\":1,\"message_id\":\"5\"}", .status = 201};
    ck_assert_int_eq(run_against(&script, WORDS("send", "2/a", "hi")), CTL_OK);
    ck_assert_ptr_nonnull(strstr(script.requests, "POST /v1/channels/2/a/messages HTTP/1.1"));
    ck_assert_ptr_nonnull(strstr(script.requests, "{\"payload\":\"hi\",\"payload_encoding\":\"utf8\"}"));
    script = (struct script){.reply = "{\"code\":\"bad_channel\"}", .status = 400};
    ck_assert_int_eq(run_against(&script, WORDS("send", "2/a", "hi")), CTL_REFUSED);
    script = (struct script){.reply = "{\"code\":\"outcome_unknown\"}", .status = 504};
    ck_assert_int_eq(run_against(&script, WORDS("send", "2/a", "hi")), CTL_UNKNOWN);
    script = (struct script){.reply = NULL};
    ck_assert_int_eq(run_against(&script, WORDS("send", "2/a", "hi")), CTL_UNKNOWN);
    ck_assert_int_eq(run("127.0.0.1:1", WORDS("send", "2/a", "hi")), CTL_UNREACHABLE);
}
END_TEST

START_TEST(test_health)
{
    struct script script = {.reply = "ok", .status = 200};
    ck_assert_int_eq(run_against(&script, WORDS("health")), CTL_OK);
    ck_assert_ptr_nonnull(strstr(script.requests, "GET /livez HTTP/1.1"));
    script = (struct script){.reply = "{\"code\":\"starting\"}", .status = 503};
    ck_assert_int_eq(run_against(&script, WORDS("health", "--ready", "--timeout", "2s")), CTL_REFUSED);
    ck_assert_ptr_nonnull(strstr(script.requests, "GET /readyz HTTP/1.1"));
    ck_assert_ptr_null(strstr(script.requests, "/livez"));
    ck_assert_int_eq(run("127.0.0.1:1", WORDS("health")), CTL_UNREACHABLE);
    ck_assert_int_eq(run("127.0.0.1:1", WORDS("health", "now")), CTL_USAGE);
}
END_TEST

/* One unreachable server is enough for an error. */
START_TEST(test_health_of_several)
{
    struct script script = {.reply = "ok", .status = 200};
    struct unit_server *server = unit_server_start(answer, &script);
    char both[200];
    snprintf(both, sizeof(both), "127.0.0.1:1,%s", unit_server_url(server));
    ck_assert_int_eq(run(both, WORDS("health")), CTL_UNREACHABLE);
    ck_assert_ptr_nonnull(strstr(script.requests, "GET /livez HTTP/1.1"));
    unit_server_stop(server);
}
END_TEST

START_TEST(test_delete_asks_before_it_sends)
{
    const char *reply =
        "{\"deleted_count\":3,\"start_seq\":2,\"end_seq\":4,\"ranges\":[{\"start_seq\":2,\"end_seq\":4}],"
        "\"delete_id\":\"1-2\"}";
    struct script script = {.reply = reply, .status = 200};
    ck_assert_int_eq(run_against(&script, WORDS("delete", "2/a", "2-4")), CTL_NOT_CONFIRMED);
    ck_assert_ptr_nonnull(strstr(script.requests, "\"ranges\":[{\"start_seq\":2,\"end_seq\":4}],\"dry_run\":true"));
    ck_assert_ptr_null(strstr(script.requests, "\"dry_run\":false"));
    ck_assert_ptr_null(strstr(strstr(script.requests, "POST ") + 1, "POST "));
    script = (struct script){.reply = reply, .status = 200};
    ck_assert_int_eq(run_against(&script, WORDS("delete", "2/a", "2-4", "9", "--yes", "--reason", "why \"x\"")),
                     CTL_OK);
    ck_assert_ptr_nonnull(
        strstr(script.requests,
               "{\"ranges\":[{\"start_seq\":2,\"end_seq\":4},{\"start_seq\":9,\"end_seq\":9}],\"dry_run\":true}"));
    ck_assert_ptr_nonnull(
        strstr(script.requests, "{\"ranges\":[{\"start_seq\":2,\"end_seq\":4}],\"reason\":\"why \\\"x\\\"\"}"));
    script = (struct script){.reply = reply, .status = 200};
    ck_assert_int_eq(run_against(&script, WORDS("delete", "2/a", "--keep", "5", "--dry-run")), CTL_OK);
    ck_assert_ptr_nonnull(strstr(script.requests, "{\"keep\":5,\"dry_run\":true}"));
}
END_TEST

START_TEST(test_delete_takes_many_seqs)
{
    struct probe probe = {.rows = {{"POST /v1/channels/2/a/deletes", "{\"ranges\":[],\"deleted_count\":0}"}}};
    ck_assert_int_eq(PROBE(&probe, "delete", "2/a", "1", "3", "5", "7", "9", "11", "13", "15", "17", "--dry-run"),
                     CTL_OK);
    ck_assert(probe_sent(&probe, "{\"start_seq\":17,\"end_seq\":17}]"));
}
END_TEST

START_TEST(test_long_deletes_have_several_ids)
{
    struct probe probe = {
        .rows = {{"POST /v1/channels/2/a/deletes", "{\"ranges\":[{\"start_seq\":1,\"end_seq\":3}],\"deleted_count\":3}",
                  .times = 1},
                 {"POST /v1/channels/2/a/deletes", "{\"deleted_count\":3,\"start_seq\":1,\"end_seq\":3,"
                                                   "\"delete_id\":\"1-9\",\"delete_ids\":[\"1-7\",\"1-8\",\"1-9\"]}"}}};
    ck_assert_int_eq(PROBE(&probe, "delete", "2/a", "--all", "--yes"), CTL_OK);
    ck_assert(probe_said(&probe, "deleted 3 messages of 2/a, seq 1 to 3, 3 deletes from 1-7 to 1-9\n"));
}
END_TEST

/* Whatever the selection, the ranges of the dry run are deleted, also when the request is repeated. */
START_TEST(test_delete_never_takes_newer_messages)
{
    static struct probe probe;
    static const char *const forms[][2] = {
        {"--all", "{\"keep\":0,"}, {"--keep=5", "{\"keep\":5,"}, {"--before=-1h", "{\"before\":\"-1h\","}};
    for (size_t i = 0; i < ARRAY_LEN(forms); i++) {
        probe = (struct probe){
            .rows = {{"POST /v1/channels/2/a/deletes",
                      "{\"ranges\":[{\"start_seq\":1,\"end_seq\":3}],\"deleted_count\":3}", .times = 1},
                     {"POST /v1/channels/2/a/deletes", "{\"code\":\"outcome_unknown\"}", 504, 1},
                     {"POST /v1/channels/2/a/deletes", "{\"deleted_count\":0,\"already_deleted_count\":3}"}}};
        ck_assert_int_eq(PROBE(&probe, "delete", "2/a", forms[i][0], "--yes"), CTL_OK);
        ck_assert(probe_sent(&probe, forms[i][1]));

        /* Both attempts have only the ranges. */
        const char *body = "{\"ranges\":[{\"start_seq\":1,\"end_seq\":3}]}";
        const char *first = strstr(probe.requests, body);
        ck_assert(first != NULL && strstr(first + 1, body) != NULL);
        ck_assert(strstr(first, forms[i][1]) == NULL);
    }
}
END_TEST

/* Only an erasure follows a dry run that has found no message, and only if that has ranges. */
START_TEST(test_delete_sends_nothing_in_vain)
{
    static struct probe probe;
    static const char gone[] = "{\"ranges\":[{\"start_seq\":1,\"end_seq\":3}],\"deleted_count\":0}";
    static const char erasure[] = "{\"ranges\":[{\"start_seq\":1,\"end_seq\":3}],\"erase\":true}";

    probe = (struct probe){.rows = {{"POST /v1/channels/2/a/deletes", gone, .times = 1}}};
    ck_assert_int_eq(PROBE(&probe, "delete", "2/a", "1-3"), CTL_OK);

    probe = (struct probe){.rows = {{"POST /v1/channels/2/a/deletes", "{\"ranges\":[]}", .times = 1}}};
    ck_assert_int_eq(PROBE(&probe, "delete", "2/a", "--all", "--erase"), CTL_OK);

    probe = (struct probe){.rows = {{"POST /v1/channels/2/a/deletes", gone}}};
    ck_assert_int_eq(PROBE(&probe, "delete", "2/a", "--all", "--erase", "--yes"), CTL_OK);
    ck_assert(probe_sent(&probe, erasure));

    ck_assert_int_eq(PROBE(&probe, "delete", "2/a", "1-3", "--keep=1", "--yes"), CTL_USAGE);
}
END_TEST

START_TEST(test_import)
{
    char *dir = unit_temp_dir();
    char path[600];
    snprintf(path, sizeof(path), "%s/in", dir);
    const char *lines = "{\"channel_type\":2,\"channel_id\":\"a\",\"payload\":\"x\"}\n\n"
                        "{\"channel_type\":2,\"channel_id\":\"a\",\"payload\":\"y\"}\n";
    ck_assert_int_eq(file_write_atomic(path, bytes_of_string(lines), 0600, NULL), OK);
    struct script script = {.reply = "{\"status\":201,\"message_seq\":1}\n"
                                     "{\"status\":200,\"message_seq\":2,\"duplicate\":true}\n"
                                     "{\"done\":true,\"ok_count\":2,\"failed_count\":0}\n",
                            .status = 200};
    ck_assert_int_eq(run_against(&script, WORDS("import", path)), CTL_OK);
    ck_assert_ptr_nonnull(strstr(script.requests, "POST /v1/messages:batch HTTP/1.1"));
    ck_assert_ptr_nonnull(strstr(
        script.requests, "\"x\",\"adjust_timestamp\":true,\"import_position\":{\"timestamp\":0,\"count\":1}}\n{"));
    ck_assert_ptr_nonnull(strstr(
        script.requests, "\"y\",\"adjust_timestamp\":true,\"import_position\":{\"timestamp\":0,\"count\":2}}\n"));

    /* Exported messages without a client_msg_no, and numbers that exceed a double. */
    lines = "{\"channel_type\":2,\"channel_id\":\"a\",\"client_msg_no\":\"\",\"payload\":{\"client_msg_no\":\"\","
            "\"n\":1e400}}\n"
            "{\"channel_type\":2,\"channel_id\":\"a\",\"message_seq\":7,\"message_id\":\"9\",\"timestamp\":5,"
            "\"client_msg_no\":\"\",\"payload\":1.10}\n";
    ck_assert_int_eq(file_write_atomic(path, bytes_of_string(lines), 0600, NULL), OK);
    script.requests[0] = '\0';
    ck_assert_int_eq(run_against(&script, WORDS("import", path, "--channel", "2/b")), CTL_OK);
    ck_assert_ptr_nonnull(strstr(script.requests,
                                 "\n{\"payload\":{\"client_msg_no\":\"\",\"n\":1e400},\"original_channel_type\":2,"
                                 "\"original_channel_id\":\"a\",\"adjust_timestamp\""));
    ck_assert_ptr_nonnull(
        strstr(script.requests, "\n{\"message_seq\":7,\"timestamp\":5,\"payload\":1.10,\"original_channel_type\""));

    script = (struct script){.reply = "{\"status\":201,\"message_seq\":1}\n"
                                      "{\"status\":200,\"message_seq\":7,\"duplicate\":true,\"is_deleted\":true}\n",
                             .status = 200};
    ck_assert_int_eq(run_against(&script, WORDS("import", path)), CTL_REFUSED);
    script = (struct script){.reply = "{\"status\":201,\"message_seq\":1}\n"
                                      "{\"status\":422,\"code\":\"x\"}\n",
                             .status = 200};
    ck_assert_int_eq(run_against(&script, WORDS("import", path)), CTL_REFUSED);
    script = (struct script){.reply = "{\"code\":\"too_large\"}", .status = 413};
    ck_assert_int_eq(run_against(&script, WORDS("import", path)), CTL_REFUSED);
    ck_assert_int_eq(run("127.0.0.1:1", WORDS("import", "/nonexistent/x")), CTL_LOCAL_ERROR);
    free(dir);
}
END_TEST

START_TEST(test_export)
{
    char *dir = unit_temp_dir();
    char path[600];
    struct buf got = BUF_INIT;
    snprintf(path, sizeof(path), "%s/out", dir);
    struct script script = {.reply = "{\"messages\":[{\"message_seq\":4,\"payload\":\"x\"}],"
                                     "\"deleted\":[{\"start_seq\":2,\"end_seq\":3}],\"last_seq\":4,\"more\":false}",
                            .status = 200};
    ck_assert_int_eq(run_against(&script, WORDS("export", "2/a/b", "--file", path, "--quiet")), CTL_OK);
    ck_assert_ptr_nonnull(strstr(script.requests, "GET /v1/channels/2/a%2Fb/messages?start_seq=1&limit=1000 "));
    ck_assert_int_eq(file_read(path, 1000, &got, NULL), OK);
    ck_assert_str_eq(buf_string(&got),
                     "{\"channel_type\":2,\"channel_id\":\"a/b\",\"skipped_range\":{\"start_seq\":1,\"end_seq\":1}}\n"
                     "{\"channel_type\":2,\"channel_id\":\"a/b\",\"deleted_range\":{\"start_seq\":2,\"end_seq\":3}}\n"
                     "{\"channel_type\":2,\"channel_id\":\"a/b\","
                     "\"message_seq\":4,\"payload\":\"x\"}\n");
    buf_done(&got);
    free(dir);
}
END_TEST

Suite *suite_commands(void)
{
    return UNIT_SUITE("commands", 60, test_usage, test_leading_flags, test_exit_codes, test_health,
                      test_health_of_several, test_delete_asks_before_it_sends, test_delete_takes_many_seqs,
                      test_long_deletes_have_several_ids, test_delete_never_takes_newer_messages,
                      test_delete_sends_nothing_in_vain, test_import, test_export);
}
