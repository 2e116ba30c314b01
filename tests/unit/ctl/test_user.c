/* SPDX-License-Identifier: Apache-2.0 */
/* user: requests, output and exit codes. */
#include "probe.h"
#include "sys/file.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define COUNTS "\"message_count\":12,\"channel_count\":3,\"bytes\":4567"
#define JOB "delete-0123456789abcdef"
#define BEGUN {"POST /v1/messages:delete ", "{\"id\":\"" JOB "\"}", 202, 0, "Location: /v1/jobs/" JOB "\r\n"}

START_TEST(test_count_and_unblock)
{
    struct probe probe = {.rows = {{"POST /v1/messages:count ", "{" COUNTS ",\"blocked\":true}"},
                                   {"DELETE /v1/blocks/a%2Fb ", "{\"from_uid\":\"a/b\",\"blocked\":false}"}}};
    ck_assert_int_eq(PROBE(&probe, "messages", "count", "--from-uid", "a/b"), CTL_OK);
    ck_assert_str_eq(probe.out, "12 messages of a/b in 3 channels, 4.5 KiB; new messages are refused\n");
    ck_assert_int_eq(PROBE(&probe, "messages", "count", "--from-uid", "a/b", "-o", "ndjson"), CTL_OK);
    ck_assert_str_eq(probe.out, "{" COUNTS ",\"blocked\":true}\n");
    ck_assert_int_eq(PROBE(&probe, "user", "unblock", "a/b"), CTL_OK);
    ck_assert_str_eq(probe.out, "messages of a/b are accepted\n");
}
END_TEST

START_TEST(test_a_limit_takes_a_size)
{
    struct probe probe = {.rows = {{"PUT /v1/channels/2/a/retention ", "{}"}}};
    ck_assert_int_eq(PROBE(&probe, "retention", "limit", "2/a", "--max-size", "1GiB", "--yes"), CTL_OK);
    ck_assert(probe_sent(&probe, "{\"max_bytes\":1073741824}"));
}
END_TEST

START_TEST(test_delete_waits_for_nodes)
{
#define RUNNING                                                                                                        \
    "{\"id\":\"" JOB "\",\"kind\":\"delete_messages\",\"state\":\"running\",\"progress\":0.5,"                         \
    "\"message_count\":12,\"node\":null,\"items\":[{\"slot\":1,\"nodes\":[{\"node\":1,\"result\":\"applied\","         \
    "\"reason\":null},{\"node\":2,\"result\":\"pending\",\"reason\":null},"                                            \
    "{\"node\":3,\"result\":\"pending\",\"reason\":\"node_down\"}]},"                                                  \
    "{\"slot\":2,\"nodes\":[{\"node\":3,\"result\":\"pending\",\"reason\":\"node_down\"}]}]}"
    struct probe probe = {
        .rows = {BEGUN,
                 {"GET /v1/jobs/" JOB " ", RUNNING, 200, 1},
                 {"GET /v1/jobs/" JOB " ", "{\"id\":\"" JOB "\",\"state\":\"done\",\"message_count\":12}"}}};
    ck_assert_int_eq(PROBE(&probe, "messages", "delete", "--from-uid", "a/b", "--yes"), CTL_OK);
    ck_assert(!probe_sent(&probe, "dry_run"));
    ck_assert_msg(probe_told(&probe, "delete messages " JOB
                                     ": running 50 %, 12 messages deleted; waits for node 3 (it is down)\n"),
                  "%s", probe.err);
    ck_assert(probe_said(&probe, "deleted 12 messages of a/b on all nodes\n"));
    ck_assert(probe_said(&probe, "lethectl certificate get " JOB "\n"));
    struct probe late = {.rows = {BEGUN, {"GET /v1/jobs/" JOB " ", RUNNING}}};
    ck_assert_int_eq(PROBE(&late, "messages", "delete", "--from-uid", "a/b", "--yes", "--wait=100ms"), CTL_NOT_YET);
    ck_assert(probe_told(&late, "lethectl job wait " JOB));
#undef RUNNING
}
END_TEST

/* The exit code never says that nothing was changed when a job may have begun. */
START_TEST(test_delete_with_unknown_outcome)
{
    struct probe partial = {.rows = {{"POST /v1/messages:delete ", "{\"code\":\"outcome_unknown\"}", 504}}};
    ck_assert_int_eq(PROBE(&partial, "messages", "delete", "--from-uid", "a/b", "--yes"), CTL_UNKNOWN);
    ck_assert(probe_told(&partial, "repeat the command"));
    struct probe gone = {.rows = {BEGUN, {"GET /v1/jobs/", "{\"code\":\"x\"}", 500}}};
    ck_assert_int_eq(PROBE(&gone, "messages", "delete", "--from-uid", "a/b", "--yes"), CTL_NOT_YET);
    ck_assert(probe_told(&gone, "lethectl job wait " JOB));
    struct probe silent = {.rows = {BEGUN, {"GET /v1/jobs/", NULL}}};
    ck_assert_int_eq(PROBE(&silent, "messages", "delete", "--from-uid", "a/b", "--yes"), CTL_NOT_YET);
    ck_assert(probe_told(&silent, "lethectl job wait " JOB));
}
END_TEST

static char *certificate_path(void)
{
    char *dir = unit_temp_dir(), *path;
    ck_assert_int_gt(asprintf(&path, "%s/ann.json", dir), 0);
    free(dir);
    return path;
}

START_TEST(erase_asks_first)
{
    struct probe probe = {.rows = {{"POST /v1/messages:delete ", "{\"dry_run\":true," COUNTS "}"}}};
    char *path = certificate_path();
    ck_assert_int_eq(PROBE(&probe, "erase", "a/b", "--block", "--file", path), CTL_NOT_CONFIRMED);
    ck_assert(probe_told(&probe, "would delete 12 messages of a/b in 3 channels, 4.5 KiB, and refuse"));
    ck_assert(!probe_sent(&probe, "salt"));
    ck_assert_int_eq(PROBE(&probe, "erase", "a/b", "--dry-run", "--yes"), CTL_OK);
    ck_assert_str_eq(probe.out, "would delete 12 messages of a/b in 3 channels, 4.5 KiB\n");
    ck_assert_int_eq(PROBE(&probe, "erase", "a/b", "--yes"), CTL_USAGE);
    ck_assert_int_eq(PROBE(&probe, "erase", "a/b", "--yes", "--file", path, "--before=-1h"), CTL_USAGE);
    ck_assert_int_eq(PROBE(&probe, "erase", "a/b", "--yes", "--file", "LICENSE"), CTL_LOCAL_ERROR);
    ck_assert_int_eq(PROBE(&probe, "erase", "a/b", "--yes", "--file", "/nonexistent/x"), CTL_LOCAL_ERROR);
    ck_assert(!probe_sent(&probe, "salt"));
    ck_assert_int_eq(PROBE(&probe, "erase", "a/b", "--yes", "--file", path, "--keys", "/nonexistent/x"),
                     CTL_LOCAL_ERROR);
    ck_assert(!probe_sent(&probe, "salt"));
    free(path);
}
END_TEST

#define ERASE "erase", "ann", "--channel-type=0", "--channel-prefix=room-", "--yes", "--file", path
#define ERASURES "POST /v1/erasures?"
#define SALT "00112233445566778899aabbccddeeff"

/* Returns the path of a certificate whose salt is that of erasure_reply. */
static char *path_with_salt(void)
{
    char *path = certificate_path(), salt_path[600];
    snprintf(salt_path, sizeof(salt_path), "%s.salt", path);
    ck_assert_int_eq(file_write_atomic(salt_path, bytes_of_string(SALT "\n"), 0600, NULL), OK);
    return path;
}

static const char *erasure_reply(struct buf *out, const char *members)
{
    struct buf document = BUF_INIT;
    ck_assert_int_eq(file_read("tests/fuzz/corpus/certificate/valid_job", 1 << 20, &document, NULL), OK);
    buf_clear(out);
    buf_printf(out, "{\"id\":\"" JOB "\",\"summary\":\"so it is\",%s,\"certificate\":%s}", members,
               buf_string(&document));
    buf_done(&document);
    return buf_string(out);
}

START_TEST(erase_continues_its_job)
{
    struct buf salt = BUF_INIT, salt_path = BUF_INIT;
    char *path = certificate_path();
    struct probe unknown = {
        .rows = {{ERASURES, "{\"code\":\"outcome_unknown\"}", 504, 1}, {ERASURES, "{\"code\":\"forbidden\"}", 403}}};
    ck_assert_int_eq(PROBE(&unknown, ERASE), CTL_UNKNOWN);
    ck_assert(probe_told(&unknown, "repeat this command"));
    buf_printf(&salt_path, "%s.salt", path);
    ck_assert_int_eq(file_read(buf_string(&salt_path), 100, &salt, NULL), OK);
    salt.len--;
    ck_assert(probe_sent(&unknown, buf_string(&salt)));

    struct probe probe = {.rows = {{ERASURES, "{\"state\":\"open\",\"resume\":true,\"summary\":\"node 3 (disk)\"}"}}};
    ck_assert_int_eq(PROBE(&probe, ERASE, "--wait=1ms"), CTL_NOT_YET);
    ck_assert(probe_sent(&probe, buf_string(&salt)) && probe_sent(&probe, "resume=true") &&
              probe_told(&probe, "node 3 (its disk is too full") && !file_is_there(path));

    /* Neither an election, a lost reply nor a node of the last release ends the wait. */
    struct probe electing = {.rows = {{ERASURES, "{\"code\":\"no_leader\"}", .status = 503, .times = 2},
                                      {ERASURES, NULL, 0, 1},
                                      {ERASURES, "{\"code\":\"method_not_allowed\"}", .status = 405, .times = 1},
                                      probe.rows[0]}};
    ck_assert_int_eq(PROBE(&electing, ERASE, "--wait=1ms"), CTL_NOT_YET);
    ck_assert(probe_told(&electing, "OPEN: node 3"));

    struct probe asked = {.rows = {{"POST /v1/messages:delete ", "{" COUNTS "}"}}};
    ck_assert_int_eq(PROBE(&asked, "erase", "ann", "--file", path), CTL_NOT_CONFIRMED);
    ck_assert(probe_told(&asked, "keeps the messages that came after") && probe_told(&asked, "at most 12 messages"));
    buf_done(&salt);
    buf_done(&salt_path);
    free(path);
}
END_TEST

START_TEST(erase_saves_the_certificate_before_the_verdict)
{
    struct buf reply = BUF_INIT;
    char *path = path_with_salt();
    struct probe probe = {
        .rows = {{ERASURES, erasure_reply(&reply, "\"state\":\"open\",\"resume\":true,\"stalled\":true")}}};
    ck_assert_int_eq(PROBE(&probe, ERASE), CTL_NOT_YET);
    ck_assert(probe_sent(&probe, "resume=false") && file_is_there(path));
    ck_assert_int_eq(PROBE(&probe, ERASE, "--reason=another"), CTL_LOCAL_ERROR); /* it replaces no certificate */

    probe = (struct probe){
        .rows = {{ERASURES, erasure_reply(&reply, "\"state\":\"closed\",\"resume\":true,\"newer_message_count\":12")}}};
    ck_assert_msg(PROBE(&probe, ERASE) == CTL_OK, "%s", probe.err);
    ck_assert(probe_sent(&probe, "resume=true"));
    ck_assert_msg(probe_told(&probe, "after the erasure began, and remain: 12 messages; they may be"), "%s", probe.err);
    ck_assert(probe_said(&probe, "Whose:       ann\n"));
    ck_assert_str_eq(strstr(probe.out, "VALID"), "VALID: 2,514 messages were erased from all nodes.\n");
    ck_assert_int_eq(
        PROBE(&probe, "certificate", "verify", path, "--channel-type=0", "--channel-prefix=room-", "--from-uid", "bob"),
        CTL_REFUSED);
    ck_assert_int_eq(PROBE(&probe, ERASE), CTL_LOCAL_ERROR);
    buf_done(&reply);
    free(path);
}
END_TEST

START_TEST(erase_succeeds_only_if_the_erasure_is_closed)
{
    static const char *const states[] = {"outdated", "incomplete", "cancelled", "held", "of_a_later_version"};
    struct buf reply = BUF_INIT;
    for (size_t i = 0; i < ARRAY_LEN(states); i++) {
        char *path = path_with_salt(), members[64];
        snprintf(members, sizeof(members), "\"state\":\"%s\"", states[i]);
        struct probe probe = {.rows = {{ERASURES, erasure_reply(&reply, members)}}};
        ck_assert_msg(PROBE(&probe, ERASE) == CTL_REFUSED, "%s", states[i]);
        ck_assert(i != 0 || !file_is_there(path));
        free(path);
    }
    buf_done(&reply);
}
END_TEST

#define LINE(text, cursor)                                                                                             \
    "{\"message_seq\":1,\"payload\":\"" text "\",\"channel_id\":\"c\",\"cursor\":\"" cursor "\"}"                      \
    "\n"
#define WRITTEN(text) "{\"message_seq\":1,\"payload\":\"" text "\",\"channel_id\":\"c\"}\n"
#define EXPORT "POST /v1/messages:export"
#define TOTALS(count) "{\"done\":true,\"message_count\":" count ",\"channel_count\":1}\n"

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
    ck_assert_msg(PROBE(&probe, "messages", "export", "--from-uid", "ann", "--file", path) == CTL_OK, "%s", probe.err);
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
        int code = PROBE(&probe, "messages", "export", "--from-uid", "ann", "--timeout",
                         rows[i].code == CTL_UNREACHABLE ? "2s" : "30s");
        ck_assert_msg(code == rows[i].code, "%zu: %d %s", i, code, probe.err);
        ck_assert_str_eq(probe.out, WRITTEN("one"));
        ck_assert(probe_told(&probe, "the export is incomplete: it has 1 message\n"));
    }
    struct probe none = {.rows = {{EXPORT, NULL}}};
    ck_assert_int_eq(PROBE(&none, "messages", "export", "--from-uid", "ann"), CTL_UNREACHABLE);
    ck_assert_int_eq(PROBE(&none, "messages", "export", "--from-uid", "ann", "--file", "/nonexistent/x"),
                     CTL_LOCAL_ERROR);
}
END_TEST

START_TEST(test_export_to_a_full_disk)
{
    struct probe probe = {.rows = {{EXPORT " ", LINE("one", "c1") TOTALS("1")}}};
    ck_assert_int_eq(PROBE(&probe, "messages", "export", "--from-uid", "ann", "--file", "/dev/full"), CTL_LOCAL_ERROR);
}
END_TEST

Suite *suite_user(void)
{
    return UNIT_SUITE("user", 60, test_count_and_unblock, test_a_limit_takes_a_size, erase_asks_first,
                      erase_continues_its_job, erase_saves_the_certificate_before_the_verdict,
                      erase_succeeds_only_if_the_erasure_is_closed, test_delete_waits_for_nodes,
                      test_delete_with_unknown_outcome, test_export_continues, test_export_reports_what_is_missing,
                      test_export_to_a_full_disk);
}
