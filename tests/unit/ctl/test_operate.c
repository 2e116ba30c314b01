/* SPDX-License-Identifier: Apache-2.0 */
/* replicas, deletes, audit, check, jobs, log, full-sync: requests, output and exit codes. */
#include "probe.h"

#include <string.h>

#define CLUSTER                                                                                                        \
    {                                                                                                                  \
        "GET /v1/cluster",                                                                                             \
        "{\"cluster_name\":\"c\",\"version\":\"1\",\"nodes\":["                                                        \
        "{\"id\":1,\"state\":\"up\",\"http_address\":\"%URL%\",\"slot_count\":2,\"leader_count\":1},"                  \
        "{\"id\":2,\"state\":\"down\",\"http_address\":\"127.0.0.1:1\",\"slot_count\":2}],"                            \
        "\"slot_count\":2,\"led_slot_count\":2,\"under_replicated_slot_count\":1}",                                    \
    }
#define SLOTS                                                                                                          \
    {"GET /v1/slots ", "{\"slots\":[{\"slot\":0,\"leader\":1,\"view\":\"leader\","                                     \
                       "\"replicas\":[{\"node\":1,\"role\":\"leader\",\"state\":\"replicate\",\"match_"                \
                       "index\":90,\"applied_index\":90,\"lag_count\":0},{\"node\":2,\"role\":\"follower\",\"state\":" \
                       "\"delta\",\"lag_count\":80,"                                                                   \
                       "\"match_index\":10,\"applied_index\":10,\"checked\":\"ok\",\"transfer\":{"                     \
                       "\"bytes\":512,\"total_bytes\":2048,\"eta_ms\":12000}},"                                        \
                       "{\"node\":3,\"role\":\"follower\",\"state\":\"down\",\"match_index\":null,"                    \
                       "\"applied_index\":null,\"lag_count\":null}]},"                                                 \
                       "{\"slot\":1,\"leader\":2,\"view\":\"local\",\"replicas\":[{\"node\":1}]}]}"}

static bool has(const char *text, const char *part)
{
    return strstr(text, part) != NULL;
}

START_TEST(test_replicas)
{
    struct probe probe = {.rows = {CLUSTER, SLOTS}};
    ck_assert_int_eq(PROBE(&probe, "replica", "list"), CTL_OK);
    ck_assert(probe_said(&probe, "   0     1  leader    replicating          90       90    0"));
    ck_assert(probe_said(&probe, "   0     3  follower  down                  -        -    -"));
    ck_assert(probe_said(&probe, "25 % of 2.0 KiB (512 B), 12 s left"));
    ck_assert(probe_said(&probe, "   1     2  leader    no answer"));
    struct probe lagging = {.rows = {CLUSTER, SLOTS}};
    ck_assert_int_eq(PROBE(&lagging, "replica", "list", "--lagging", "-o", "json"), CTL_OK);
    ck_assert(has(lagging.out, "\"node\": 2,") && !has(lagging.out, "\"node\": 1,"));
    struct probe level = {.rows = {CLUSTER, SLOTS}};
    ck_assert_int_eq(PROBE(&level, "replica", "list", "--slot", "2"), CTL_REFUSED);
    ck_assert(probe_told(&level, "there is no slot 2: the cluster has slots 0 to 1"));
}
END_TEST

#define RECORD(id, at)                                                                                                 \
    "{\"delete_id\":\"" id "\",\"channel_type\":2,\"channel_id\":\"a,\\\"b\",\"start_seq\":1,"                         \
    "\"end_seq\":9,\"ranges\":[{\"start_seq\":1,\"end_seq\":4},{\"start_seq\":9,\"end_seq\":9}],\"deleted_count\":5,"  \
    "\"deleted_at\":" at ","                                                                                           \
    "\"log_index\":7,\"operator\":\"=cmd\",\"reason\":\"r\"}"

START_TEST(test_deletes_of_several_pages)
{
    struct probe probe = {.rows = {{"GET /v1/deletes?slot=3&operator=al&since=-1h&limit=1000&cursor=NEXT ",
                                    "{\"deletes\":[" RECORD("3-9", "2000") "],\"floor\":4,\"more\":false}"},
                                   {"GET /v1/deletes?",
                                    "{\"deletes\":[" RECORD("3-7", "1000") "],\"floor\":4,"
                                                                           "\"more\":true,\"next_cursor\":\"NEXT\"}"}}};
    ck_assert_int_eq(PROBE(&probe, "delete-log", "list", "--slot", "3", "--operator", "al", "--since", "-1h"), CTL_OK);
    ck_assert(probe_said(&probe, "3-7") && probe_said(&probe, "3-9"));
}
END_TEST

/* CSV has one heading. --limit counts records. */
START_TEST(test_lines_of_several_pages)
{
#define HEADING "delete_id,reason\r\n"
    struct probe csv = {
        .rows = {{"GET /v1/deletes?limit=3 ", HEADING "3-7,\"a\nb\"\r\n", 200, 0, "Lethe-Next-Cursor: NEXT\r\n"},
                 {"GET /v1/deletes?limit=2&cursor=NEXT ", HEADING "3-8,\"\"\r\n3-9,\"\"\r\n", 200, 0,
                  "Lethe-Next-Cursor: LATER\r\n"}}};
    ck_assert_int_eq(PROBE(&csv, "delete-log", "list", "-o", "csv", "-n", "3"), CTL_OK);
    ck_assert(probe_sent(&csv, "Accept: text/csv"));
    ck_assert_str_eq(csv.out, HEADING "3-7,\"a\nb\"\r\n3-8,\"\"\r\n3-9,\"\"\r\n");
#undef HEADING
    struct probe lines = {
        .rows = {{"GET /v1/channels?limit=1000 ",
                  "{\"channels\":[{\"channel_id\":\"a\"}],\"more\":true,\"next_cursor\":\"N\"}"},
                 {"GET /v1/channels?limit=1000&cursor=N ", "{\"channels\":[{\"channel_id\":\"b\"}]}"}}};
    ck_assert_int_eq(PROBE(&lines, "channel", "list", "-o", "ndjson"), CTL_OK);
    ck_assert_str_eq(lines.out, "{\"channel_id\":\"a\"}\n{\"channel_id\":\"b\"}\n");
}
END_TEST

START_TEST(test_waits_for_a_delete)
{
    const char *pending = "{\"delete_id\":\"3-7\",\"replicas\":[{\"node\":1,\"state\":\"applied\"},"
                          "{\"node\":2,\"state\":\"pending\",\"blocked_by\":[\"node_down\"]}],"
                          "\"applied_everywhere\":false}";
    const char *applied = "{\"delete_id\":\"3-7\",\"replicas\":[{\"node\":1,\"state\":\"applied\"},"
                          "{\"node\":2,\"state\":\"unknown\"}],\"applied_everywhere\":true}";
    struct probe probe = {
        .rows = {{"GET /v1/deletes/3-7 ", pending}, {"GET /v1/deletes/3-7?wait_for=applied&wait=", applied}}};
    ck_assert_int_eq(PROBE(&probe, "delete-log", "show", "3-7", "--wait=20s"), CTL_OK);
    ck_assert(probe_told(&probe, "delete 3-7: applied on 1 of 2 replicas"));
    ck_assert(probe_said(&probe, "applied on all replicas"));
    struct probe late = {.rows = {{"GET /v1/deletes/3-7", pending}}};
    ck_assert_int_eq(PROBE(&late, "delete-log", "show", "3-7", "--wait=150ms"), CTL_NOT_YET);
    ck_assert(probe_said(&late, "delete 3-7: applied on 1 of 2 replicas\n"));
    ck_assert(probe_said(&late, "   2  pending  it is down"));
    struct probe now = {.rows = {{"GET /v1/deletes/3-7", pending}}};
    ck_assert_int_eq(PROBE(&now, "delete-log", "show", "3-7"), CTL_OK);
    ck_assert_int_eq(PROBE(&now, "delete-log", "show", "--wait"), CTL_USAGE);
    ck_assert_int_eq(PROBE(&now, "delete-log", "list", "2/a", "--slot", "1"), CTL_USAGE);
}
END_TEST

START_TEST(test_newest_deletes)
{
    struct probe probe = {
        .rows = {{"GET /v1/deletes?", "{\"deletes\":[" RECORD("1-5", "3000") "," RECORD("2-5", "1000") "," RECORD(
                                          "3-5", "2000") "],"
                                                         "\"more\":false}"}}};
    ck_assert_int_eq(PROBE(&probe, "delete-log", "list"), CTL_OK);
    ck_assert_ptr_nonnull(strstr(probe.out, "2-5"));
    ck_assert(strstr(probe.out, "2-5") < strstr(probe.out, "3-5") &&
              strstr(probe.out, "3-5") < strstr(probe.out, "1-5"));
    ck_assert(probe_said(&probe, "1-4 9  "));
    ck_assert_int_eq(PROBE(&probe, "delete-log", "list", "-n", "2", "-o", "json"), CTL_OK);
    ck_assert(!probe_said(&probe, "2-5") && probe_said(&probe, "1-5"));
    ck_assert(probe_told(&probe, "older deletes are not shown"));
}
END_TEST

#define CHECK_JOB "\"id\":\"j-1\",\"kind\":\"check\""
#define STARTED {"POST /v1/admin/checks", "{\"id\":\"j-1\"}", 202, 0, "Location: /v1/jobs/j-1\r\n"}
#define RUNNING                                                                                                        \
    {"GET /v1/jobs/j-1",                                                                                               \
     "{\"id\":\"j-1\",\"kind\":\"check\",\"state\":\"running\","                                                       \
     "\"progress\":0.5,\"eta_ms\":3000}",                                                                              \
     200, 1}

START_TEST(test_check)
{
    static const struct {
        const char *job;
        int code;
    } rows[] = {{"{" CHECK_JOB ",\"state\":\"done\",\"items\":[{\"slot\":0,\"result\":\"ok\"}]}", CTL_OK},
                {"{" CHECK_JOB ",\"state\":\"done\",\"items\":[{\"slot\":0,\"result\":\"ok\"},"
                 "{\"slot\":1,\"result\":\"unchecked\",\"reason\":\"node_down\",\"nodes\":["
                 "{\"node\":1,\"result\":\"ok\"},{\"node\":3,\"result\":\"unchecked\"}]}]}",
                 CTL_UNPROVEN},
                {"{" CHECK_JOB ",\"state\":\"done\",\"items\":[{\"slot\":0,\"result\":\"diverged\","
                 "\"nodes\":[3]}]}",
                 CTL_REFUSED},
                {"{" CHECK_JOB ",\"state\":\"done\",\"items\":[]}", CTL_UNPROVEN},
                {"{" CHECK_JOB ",\"state\":\"done\",\"left_out_count\":1,\"items\":[{\"slot\":0,"
                 "\"result\":\"ok\"}]}",
                 CTL_UNPROVEN},
                {"{" CHECK_JOB ",\"state\":\"failed\",\"error\":\"the disk\"}", CTL_REFUSED},
                {"{" CHECK_JOB ",\"state\":\"cancelled\"}", CTL_REFUSED}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct probe probe = {.rows = {STARTED, RUNNING, {"GET /v1/jobs/j-1", rows[i].job}}};
        ck_assert_msg(PROBE(&probe, "check") == rows[i].code, "%zu", i);
        ck_assert(probe_told(&probe, "check j-1: running 50 %, 3 s left"));
        ck_assert_msg(i != 1 || probe_said(&probe, "   1  unchecked  node 3 unchecked  it is down"), "%s", probe.out);

        /* A script that waits for the check separately gets the same verdict. */
        ck_assert_msg(PROBE(&probe, "job", "wait", "j-1") == rows[i].code, "job wait: %zu", i);
        ck_assert_msg(PROBE(&probe, "job", "wait", "j-1", "-o", "json") == rows[i].code, "job wait -o json: %zu", i);
    }

    struct probe only = {.rows = {STARTED}};
    ck_assert_int_eq(PROBE(&only, "check", "--no-wait", "--slot", "4"), CTL_OK);
    ck_assert_str_eq(only.out, "j-1\n");
    ck_assert(probe_sent(&only, "{\"slot\":4}") && !probe_sent(&only, "GET"));
    struct probe slow = {.rows = {STARTED, {"GET /v1/jobs/j-1", "{\"state\":\"running\"}"}}};
    ck_assert_int_eq(PROBE(&slow, "check", "--wait=300ms"), CTL_NOT_YET);
}
END_TEST

START_TEST(test_jobs)
{
    struct probe probe = {.rows = {CLUSTER,
                                   {"GET /v1/jobs ", "{\"jobs\":[{\"id\":\"1-2-3\",\"kind\":\"check\","
                                                     "\"state\":\"done\",\"progress\":1}],"
                                                     "\"unreachable\":[{\"node\":2,\"detail\":\"no answer\"}]}"},
                                   {"POST /v1/jobs/1-2-3:cancel", "{\"id\":\"1-2-3\",\"state\":\"cancelled\"}"},
                                   {"GET /v1/jobs/no", "{\"code\":\"not_found\",\"detail\":\"there is none\"}", 404},
                                   {"GET /v1/jobs/1-2-3", "{\"id\":\"1-2-3\",\"state\":\"done\",\"progress\":1}"}}};
    ck_assert_int_eq(PROBE(&probe, "job", "list"), CTL_UNREACHABLE); /* of node 2 */
    ck_assert(probe_told(&probe, "node 2 is left out: no answer"));
    ck_assert(probe_said(&probe, "1-2-3  check  done          -"));
    ck_assert_int_eq(PROBE(&probe, "job", "show", "1-2-3"), CTL_OK);
    ck_assert_int_eq(PROBE(&probe, "job", "wait", "1-2-3"), CTL_OK);
    ck_assert_int_eq(PROBE(&probe, "job", "show", "no"), CTL_REFUSED);
    ck_assert(probe_told(&probe, "404 not_found: there is none"));
    ck_assert_int_eq(PROBE(&probe, "job", "cancel", "1-2-3"), CTL_NOT_CONFIRMED);
    ck_assert(!probe_sent(&probe, "POST"));
    ck_assert_int_eq(PROBE(&probe, "job", "cancel", "1-2-3", "--yes"), CTL_OK);
}
END_TEST

START_TEST(an_election_does_not_end_the_wait_for_a_job)
{
    struct probe probe = {.rows = {{"GET /v1/jobs/j", "{\"code\":\"no_leader\"}", .status = 503, .times = 1},
                                   {"GET /v1/jobs/j", "{\"id\":\"j\",\"state\":\"running\"}", .times = 1},
                                   {"GET /v1/jobs/j", "{\"code\":\"no_leader\"}", .status = 503, .times = 2},
                                   {"GET /v1/jobs/j", "{\"id\":\"j\",\"state\":\"done\"}"}}};
    ck_assert_int_eq(PROBE(&probe, "job", "wait", "j"), CTL_OK);
    ck_assert(!probe_told(&probe, "no_leader"));
}
END_TEST

START_TEST(test_plain_words)
{
    struct probe probe = {
        .rows = {{"GET /v1/jobs/d ",
                  "{\"id\":\"d\",\"kind\":\"delete_messages\",\"state\":\"running\",\"progress\":0,\"message_count\":4,"
                  "\"items\":[{\"slot\":7,\"result\":\"running\",\"nodes\":[{\"node\":1,\"result\":\"applied\"},"
                  "{\"node\":3,\"result\":\"pending\",\"reason\":\"node_down\"}]}]}"},
                 {"GET /v1/jobs/c ",
                  "{\"id\":\"c\",\"kind\":\"compaction\",\"state\":\"done\",\"progress\":1,\"items\":"
                  "[{\"family\":\"users\",\"bytes_before\":2048,\"bytes_after\":512,\"result\":\"ok\"}]}"},
                 {"GET /v1/deletes/3-7/certificate",
                  "{\"code\":\"conflict\",\"detail\":\"node 1 (write_ahead_log), node 2 (new_code) (disk\"}", 409},
                 {"POST /v1/admin/log:compact",
                  "{\"items\":[{\"slot\":0,\"node\":1,\"first_index_before\":1,\"first_index_after\":9},"
                  "{\"slot\":1,\"node\":1,\"first_index_before\":1,\"first_index_after\":3},"
                  "{\"slot\":0,\"node\":3,\"skipped_reason\":\"node_down\"},"
                  "{\"slot\":1,\"node\":3,\"skipped_reason\":\"node_down\"}]}"}}};
    ck_assert_int_eq(PROBE(&probe, "job", "show", "d"), CTL_OK);
    ck_assert_str_eq(probe.out, "delete messages d: running, 4 messages deleted; waits for node 3 (it is down)\n"
                                "SLOT  RESULT   NODES                        REASON\n"
                                "   7  running  node 3 pending (it is down)  -\n");
    ck_assert_int_eq(PROBE(&probe, "job", "show", "c"), CTL_OK);
    ck_assert_str_eq(probe.out, "compaction c: done\n"
                                "DATA   SIZE BEFORE  AFTER  RESULT\n"
                                "users      2.0 KiB  512 B  ok\n");
    ck_assert_int_eq(PROBE(&probe, "certificate", "get", "3-7"), CTL_REFUSED);
    ck_assert(probe_told(&probe, "node 1 (it is replacing its write-ahead log), node 2 (new_code) (disk\n"));
    ck_assert_int_eq(PROBE(&probe, "raft-log", "compact", "--all", "--yes"), CTL_OK);
    ck_assert_str_eq(probe.out,
                     "removed 10 entries from the Raft logs of 1 node; skipped logs of node 3 (it is down)\n");
}
END_TEST

START_TEST(test_log)
{
    struct probe probe = {
        .rows = {{"POST /v1/admin/log:compact", "{\"items\":[{\"slot\":3,\"node\":1,\"first_index_before\":1,"
                                                "\"first_index_after\":9,\"applied_index\":8,\"skipped_reason\":null}],"
                                                "\"failed\":[]}"},
                 {"POST /v1/admin/delete-log:collect",
                  "{\"items\":[{\"slot\":0,\"floor_before\":1,\"floor_after\":1,\"removed_count\":0,"
                  "\"held_by\":[2,3]},{\"slot\":1,\"floor_before\":4,\"floor_after\":4,"
                  "\"held_by\":[]}]}"},
                 {"POST /v1/admin/slots/3:full-sync", "{\"slot\":3,\"node\":2,\"accepted\":true}"}}};
    ck_assert_int_eq(PROBE(&probe, "raft-log", "compact", "--slot", "3"), CTL_NOT_CONFIRMED);
    ck_assert_int_eq(PROBE(&probe, "raft-log", "compact", "--yes"), CTL_USAGE);
    ck_assert_int_eq(PROBE(&probe, "raft-log", "compact", "--all", "--through-index", "4", "--yes"), CTL_USAGE);
    ck_assert_int_eq(PROBE(&probe, "delete-log", "collect", "--all", "--force-floor"), CTL_NOT_CONFIRMED);
    ck_assert_int_eq(PROBE(&probe, "full-sync", "3", "2"), CTL_NOT_CONFIRMED);
    ck_assert_int_eq(PROBE(&probe, "full-sync", "3", "x/", "--yes"), CTL_USAGE);
    ck_assert_str_eq(probe.requests, "");
    ck_assert_int_eq(
        PROBE(&probe, "raft-log", "compact", "--slot", "3", "--keep", "7", "--through-index", "8", "--yes"), CTL_OK);
    ck_assert(probe_sent(&probe, "{\"slot\":3,\"keep\":7,\"through_index\":8}"));
    ck_assert(probe_said(&probe, "   3     1        8           9        8  -"));
    probe.rows[0].body = "{\"items\":[{\"slot\":0,\"node\":1,\"skipped_reason\":\"nothing_to_do\"}],"
                         "\"failed\":[{\"slot\":1,\"code\":\"no_leader\"}]}";
    ck_assert_int_eq(PROBE(&probe, "raft-log", "compact", "--all", "--yes"), CTL_REFUSED);
    ck_assert(probe_said(&probe, "removed 0 entries from the Raft logs\n"));
    ck_assert(probe_told(&probe, "slot 1 has failed: no_leader\n"));
    ck_assert_int_eq(PROBE(&probe, "delete-log", "collect", "--all"), CTL_OK);
    ck_assert(probe_sent(&probe, "{\"force_floor\":false}"));
    ck_assert(probe_said(&probe, "   0        0            1  2, 3\n"));
    ck_assert_int_eq(PROBE(&probe, "full-sync", "3", "2", "--yes"), CTL_OK);
    ck_assert(probe_sent(&probe, "{\"node\":2}"));
}
END_TEST

Suite *suite_operate(void)
{
    return UNIT_SUITE("operate", 60, test_replicas, test_deletes_of_several_pages, test_lines_of_several_pages,
                      test_waits_for_a_delete, test_newest_deletes, test_check, test_jobs,
                      an_election_does_not_end_the_wait_for_a_job, test_plain_words, test_log);
}
