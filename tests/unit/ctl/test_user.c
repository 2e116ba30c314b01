/* SPDX-License-Identifier: Apache-2.0 */
/* user: requests, output and exit codes. */
#include "probe.h"
#include "sys/file.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define COUNTS "\"messages\":12,\"channels\":3,\"bytes\":4567"
#define JOB "user-0123456789abcdef"
#define BEGUN {"DELETE /v1/users/a%2Fb/messages", "{\"id\":\"" JOB "\"}", 202, 0, "Location: /v1/jobs/" JOB "\r\n"}

START_TEST(test_show_and_unblock)
{
    struct probe probe = {.rows = {{"GET /v1/users/a%2Fb ", "{\"from_uid\":\"a/b\"," COUNTS ",\"blocked\":true}"},
                                   {"DELETE /v1/users/a%2Fb/block ", "{\"from_uid\":\"a/b\",\"blocked\":false}"}}};
    ck_assert_int_eq(PROBE(&probe, "user", "show", "a/b"), CTL_OK);
    ck_assert_str_eq(probe.out, "12 messages of a/b in 3 channels, 4.5 KiB; new messages are refused\n");
    ck_assert_int_eq(PROBE(&probe, "user", "show", "a/b", "-o", "ndjson"), CTL_OK);
    ck_assert_str_eq(probe.out, "{\"from_uid\":\"a/b\"," COUNTS ",\"blocked\":true}\n");
    ck_assert_int_eq(PROBE(&probe, "user", "unblock", "a/b"), CTL_OK);
    ck_assert_str_eq(probe.out, "messages of a/b are accepted\n");
}
END_TEST

START_TEST(test_delete_asks_first)
{
    struct probe probe = {.rows = {{"DELETE /v1/users/a%2Fb/messages?before=-1h&channel_type=2&"
                                    "channel_prefix=team-&dry_run=1 ",
                                    "{\"dry_run\":true," COUNTS "}"},
                                   BEGUN}};
#define FILTERS "--before=-1h", "--channel-type=2", "--channel-prefix=team-"
    ck_assert_int_eq(PROBE(&probe, "user", "delete", "a/b", FILTERS, "--block"), CTL_NOT_CONFIRMED);
    ck_assert(probe_told(&probe, "would delete 12 messages of a/b in 3 channels, 4.5 KiB, and refuse"));
    ck_assert(probe_told(&probe, "nodes that are down"));
    ck_assert_int_eq(PROBE(&probe, "user", "delete", "a/b", FILTERS, "--dry-run", "--yes"), CTL_OK);
    ck_assert_str_eq(probe.out, "would delete 12 messages of a/b in 3 channels, 4.5 KiB\n");
    const char *first = strstr(probe.requests, "DELETE ");
    ck_assert(first != NULL && strstr(first, "team- HTTP") == NULL);
    ck_assert_int_eq(PROBE(&probe, "user", "delete", "a/b", FILTERS, "--yes", "--no-wait", "--erase", "--block",
                           "--reason", "a b", "--operator", "me"),
                     CTL_OK);
    ck_assert(probe_sent(&probe, "channel_prefix=team-&reason=a%20b&operator=me&erase=1&block=1 "));
    ck_assert_str_eq(probe.out, JOB "\n");
#undef FILTERS
}
END_TEST

START_TEST(test_delete_waits_for_nodes)
{
#define RUNNING                                                                                                        \
    "{\"id\":\"" JOB "\",\"kind\":\"delete_user\",\"state\":\"running\",\"progress\":0.5,"                             \
    "\"node\":null,\"items\":[{\"slot\":1,\"nodes\":[{\"node\":1,\"result\":\"applied\","                              \
    "\"reason\":null},{\"node\":2,\"result\":\"pending\",\"reason\":null},"                                            \
    "{\"node\":3,\"result\":\"pending\",\"reason\":\"node_down\"}]},"                                                  \
    "{\"slot\":2,\"nodes\":[{\"node\":3,\"result\":\"pending\",\"reason\":\"node_down\"}]}]}"
    struct probe probe = {
        .rows = {BEGUN,
                 {"GET /v1/jobs/" JOB " ", RUNNING, 200, 1},
                 {"GET /v1/jobs/" JOB " ", "{\"id\":\"" JOB "\",\"state\":\"done\",\"messages\":12}"}}};
    ck_assert_int_eq(PROBE(&probe, "user", "delete", "a/b", "--yes"), CTL_OK);
    ck_assert(!probe_sent(&probe, "dry_run"));
    ck_assert_msg(probe_told(&probe, "delete_user " JOB ": running 50 %; waits for node 3 (node_down)\n"), "%s",
                  probe.err);
    ck_assert(probe_said(&probe, "deleted 12 messages of a/b on all nodes\n"));
    ck_assert(probe_said(&probe, "lethectl certificate get " JOB "\n"));
    struct probe late = {.rows = {BEGUN, {"GET /v1/jobs/" JOB " ", RUNNING}}};
    ck_assert_int_eq(PROBE(&late, "user", "delete", "a/b", "--yes", "--wait=100ms"), CTL_NOT_YET);
    ck_assert(probe_told(&late, "lethectl job wait " JOB));
#undef RUNNING
}
END_TEST

/* The exit code never says that nothing was changed when a job may have begun. */
START_TEST(test_delete_with_unknown_outcome)
{
    struct probe partial = {.rows = {{"DELETE /v1/users/a%2Fb/messages", "{\"code\":\"outcome_unknown\"}", 504}}};
    ck_assert_int_eq(PROBE(&partial, "user", "delete", "a/b", "--yes"), CTL_UNKNOWN);
    ck_assert(probe_told(&partial, "repeat the command"));
    struct probe gone = {.rows = {BEGUN, {"GET /v1/jobs/", "{\"code\":\"x\"}", 500}}};
    ck_assert_int_eq(PROBE(&gone, "user", "delete", "a/b", "--yes"), CTL_NOT_YET);
    ck_assert(probe_told(&gone, "lethectl job wait " JOB));
    struct probe silent = {.rows = {BEGUN, {"GET /v1/jobs/", NULL}}};
    ck_assert_int_eq(PROBE(&silent, "user", "delete", "a/b", "--yes"), CTL_NOT_YET);
    ck_assert(probe_told(&silent, "lethectl job wait " JOB));
}
END_TEST

#define LINE(text, cursor)                                                                                             \
    "{\"message_seq\":1,\"payload\":\"" text "\",\"channel_id\":\"c\",\"cursor\":\"" cursor "\"}"                      \
    "\n"
#define WRITTEN(text) "{\"message_seq\":1,\"payload\":\"" text "\",\"channel_id\":\"c\"}\n"
#define EXPORT "GET /v1/users/ann/messages:export"
#define TOTALS(count) "{\"done\":true,\"messages\":" count ",\"channels\":1}\n"

/* After a reply that ends early, in a line or between two, the export continues after the last complete line. */
START_TEST(test_export_continues)
{
    char *dir = unit_temp_dir();
    char path[600];
    struct buf got = BUF_INIT;
    snprintf(path, sizeof(path), "%s/out", dir);
    struct probe probe = {.rows = {{EXPORT " ", LINE("one", "c1") "{\"message_seq\":1,\"payl"},
                                   {EXPORT "?cursor=c1 ", NULL, 0, 1},
                                   {EXPORT "?cursor=c1 ", "{\"code\":\"no_leader\"}", 503, 1},
                                   {EXPORT "?cursor=c1 ", LINE("two", "c2")},
                                   {EXPORT "?cursor=c2 ", LINE("three", "c3") TOTALS("3")}}};
    ck_assert_msg(PROBE(&probe, "user", "export", "ann", "--file", path) == CTL_OK, "%s", probe.err);
    ck_assert_str_eq(probe.out, "");
    ck_assert_int_eq(file_read(path, 1000, &got, NULL), OK);
    ck_assert_str_eq(buf_string(&got), WRITTEN("one") WRITTEN("two") WRITTEN("three"));
    buf_done(&got);
    free(dir);
}
END_TEST

START_TEST(test_export_reports_what_is_missing)
{
    static const struct {
        const char *later; /* the reply after the first message */
        int status, code;
    } rows[] = {{"", 0, CTL_UNREACHABLE},
                {"{\"code\":\"forbidden\"}", 403, CTL_REFUSED},
                {TOTALS("2"), 0, CTL_REFUSED},
                {"nonsense\n", 0, CTL_REFUSED},
                {"{\"message_seq\":1}\n", 0, CTL_REFUSED}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct probe probe = {
            .rows = {{EXPORT " ", LINE("one", "c1")}, {EXPORT "?cursor=c1 ", rows[i].later, rows[i].status}}};
        int code = PROBE(&probe, "user", "export", "ann", "--timeout", rows[i].code == CTL_UNREACHABLE ? "2s" : "30s");
        ck_assert_msg(code == rows[i].code, "%zu: %d %s", i, code, probe.err);
        ck_assert_str_eq(probe.out, WRITTEN("one"));
        ck_assert(probe_told(&probe, "the export is incomplete: it has 1 messages"));
    }
    struct probe none = {.rows = {{EXPORT, NULL}}};
    ck_assert_int_eq(PROBE(&none, "user", "export", "ann"), CTL_UNREACHABLE);
    ck_assert_int_eq(PROBE(&none, "user", "export", "ann", "--file", "/nonexistent/x"), CTL_LOCAL);
}
END_TEST

START_TEST(test_export_to_a_full_disk)
{
    struct probe probe = {.rows = {{EXPORT " ", LINE("one", "c1") TOTALS("1")}}};
    ck_assert_int_eq(PROBE(&probe, "user", "export", "ann", "--file", "/dev/full"), CTL_LOCAL);
}
END_TEST

Suite *suite_user(void)
{
    return UNIT_SUITE("user", 60, test_show_and_unblock, test_delete_asks_first, test_delete_waits_for_nodes,
                      test_delete_with_unknown_outcome, test_export_continues, test_export_reports_what_is_missing,
                      test_export_to_a_full_disk);
}
