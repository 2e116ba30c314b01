/* SPDX-License-Identifier: Apache-2.0 */
/* node, upgrade, leader, alarm: requests, and that changes need confirmation. */
#include "probe.h"
#include "sys/file.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define PLACEMENT(done, settled)                                                                                       \
    "{\"revision\":2,\"replica_count\":3,\"done\":" done ",\"slot_count\":4,\"settled_slot_count\":" settled           \
    ",\"nodes\":[{\"id\":4,\"state\":\"active\",\"zone\":\"z\",\"old_slot_count\":0,"                                  \
    "\"new_slot_count\":3}],\"moves\":[{\"slot\":1,\"from_nodes\":[1,2,3],\"to_nodes\":[1,2,4]}]}"
#define REFUSED {"", "{\"code\":\"conflict\",\"detail\":\"a change is under way\"}", 409}

START_TEST(test_node_changes)
{
    static const struct {
        const char *words[8], *line, *body;
    } rows[] = {{{"node", "add", "4@h:11110"},
                 "POST /v1/admin/nodes HTTP",
                 "{\"name\":\"4\",\"address\":\"h:11110\",\"dry_run\":false}"},
                {{"node", "add", "4@[::1]:1"},
                 "POST /v1/admin/nodes HTTP",
                 "{\"name\":\"4\",\"address\":\"[::1]:1\",\"dry_run\":false}"},
                {{"node", "replace", "3", "4@h:11110"},
                 "POST /v1/admin/nodes HTTP",
                 "{\"name\":\"4\",\"address\":\"h:11110\",\"replaces\":3,\"dry_run\":false}"},
                {{"node", "drain", "3"}, "POST /v1/admin/nodes/3:drain HTTP", "{\"dry_run\":false}"},
                {{"node", "undrain", "3"}, "POST /v1/admin/nodes/3:undrain HTTP", "{\"dry_run\":false}"},
                {{"node", "remove", "3"}, "DELETE /v1/admin/nodes/3 HTTP", ""}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        const char *words[10] = {NULL};
        size_t count = 0;
        while (rows[i].words[count] != NULL) {
            words[count] = rows[i].words[count];
            count++;
        }
        /* Without --yes, the plan is shown and nothing changes. */
        struct probe asked = {.rows = {{"POST /v1/admin/nodes", PLACEMENT("false", "3")},
                                       {"DELETE /v1/admin/nodes", PLACEMENT("false", "3")}}};
        ck_assert_msg(probe_run(&asked, words) == CTL_NOT_CONFIRMED, "%zu", i);
        ck_assert(probe_told(&asked, "   4  -     active  z                0      3"));
        ck_assert(probe_sent(&asked, "\"dry_run\":true}") || probe_sent(&asked, "?dry_run=true "));
        ck_assert(!probe_sent(&asked, "\"dry_run\":false}") && !probe_sent(&asked, "DELETE /v1/admin/nodes/3 HTTP"));
        words[count] = "--yes";
        struct probe done = {.rows = {{"POST /v1/admin/nodes", PLACEMENT("true", "4"), 202},
                                      {"DELETE /v1/admin/nodes", PLACEMENT("true", "4"), 202}}};
        ck_assert_msg(probe_run(&done, words) == CTL_OK, "%zu: %s", i, done.err);
        ck_assert_msg(probe_sent(&done, rows[i].line) && probe_sent(&done, rows[i].body), "%zu sent %s", i,
                      done.requests);
        ck_assert_str_eq(done.out, "done: 1 slot moved\n");
        words[count + 1] = "--no-wait";
        struct probe once = {.rows = {{"POST /v1/admin/nodes", PLACEMENT("false", "3"), 202},
                                      {"DELETE /v1/admin/nodes", PLACEMENT("false", "3"), 202}}};
        ck_assert_int_eq(probe_run(&once, words), CTL_OK);
        ck_assert(!probe_sent(&once, "GET /v1/jobs") && !probe_sent(&once, "GET /v1/admin"));
        struct probe refused = {.rows = {REFUSED}};
        ck_assert_int_eq(probe_run(&refused, words), CTL_REFUSED);
        ck_assert(probe_told(&refused, "409 conflict: a change is under way"));
    }
}
END_TEST

START_TEST(test_node_usage)
{
    static const char *const members[] = {"4",     "@h:1",      "4@h",     "4@:1",      "4@h:0",
                                          "4@h:x", "4@h:65536", "a.b@h:1", "10.0.0.4:1"};
    struct probe probe = {.rows = {REFUSED}};
    for (size_t i = 0; i < sizeof(members) / sizeof(members[0]); i++)
        ck_assert_msg(PROBE(&probe, "node", "add", members[i], "--yes") == CTL_USAGE, "%s", members[i]);
    ck_assert_int_eq(PROBE(&probe, "node", "drain", "x/", "--yes"), CTL_USAGE);
    ck_assert_int_eq(PROBE(&probe, "node"), CTL_USAGE);
    ck_assert_str_eq(probe.requests, "");
    struct probe named = {
        .rows = {{"GET /v1/admin/placement", "{\"nodes\":[{\"id\":5,\"name\":\"b\",\"state\":\"active\"},"
                                             "{\"id\":7,\"name\":\"b\",\"state\":\"leaving\"}]}"},
                 {"POST /v1/admin/slots/3:transfer-leader", "{}"},
                 {"POST /v1/admin/slots/3:full-sync", "{}"},
                 {"POST /v1/admin/nodes", PLACEMENT("true", "4"), 202}}};
    ck_assert_int_eq(PROBE(&named, "leader", "transfer", "3", "--to", "b"), CTL_OK);
    ck_assert(probe_sent(&named, "{\"to\":5}"));
    ck_assert_int_eq(PROBE(&named, "full-sync", "3", "b", "--yes"), CTL_OK);
    ck_assert(probe_sent(&named, "{\"node\":5}"));
    ck_assert_int_eq(PROBE(&named, "node", "replace", "b", "b.lethe:1", "--yes"), CTL_OK);
    ck_assert(probe_sent(&named, "{\"name\":\"b\",\"address\":\"b.lethe:1\",\"replaces\":5,"));
    ck_assert_int_eq(PROBE(&named, "node", "drain", "c", "--yes"), CTL_USAGE);
}
END_TEST

/* The job of a change is followed to its end, or until --wait. */
START_TEST(test_node_job)
{
#define JOB(state, progress)                                                                                           \
    "{\"id\":\"members-5\",\"kind\":\"drain_node\",\"state\":\"" state "\",\"progress\":" progress                     \
    ",\"eta_ms\":61000,\"started_at\":1000,\"ended_at\":13500}"
    struct probe probe = {
        .rows = {{"POST /v1/admin/nodes", PLACEMENT("false", "3"), 202, 0, "Location: /v1/jobs/members-5\r\n"},
                 {"GET /v1/jobs/members-5", JOB("running", "0.25"), 200, 1},
                 {"GET /v1/jobs/members-5", JOB("done", "1")}}};
    ck_assert_int_eq(PROBE(&probe, "node", "drain", "3", "--yes"), CTL_OK);
    ck_assert_msg(probe_told(&probe, "drain node members-5: running 25 %, 1 m 1 s left"), "%s", probe.err);
    ck_assert_str_eq(probe.out, "done: 1 slot moved in 12 s\n");
    struct probe cancelled = {
        .rows = {{"POST /v1/admin/nodes", PLACEMENT("false", "3"), 202, 0, "Location: /v1/jobs/members-5\r\n"},
                 {"GET /v1/jobs/members-5", JOB("cancelled", "0")}}};
    ck_assert_int_eq(PROBE(&cancelled, "node", "drain", "3", "--yes"), CTL_REFUSED);
    ck_assert(probe_told(&cancelled, "job members-5 cancelled"));
    struct probe late = {
        .rows = {{"POST /v1/admin/nodes", PLACEMENT("false", "3"), 202, 0, "Location: /v1/jobs/members-5\r\n"},
                 {"GET /v1/jobs/members-5", JOB("running", "0.25")}}};
    ck_assert_int_eq(PROBE(&late, "node", "drain", "3", "--yes", "--wait=100ms"), CTL_NOT_YET);
#undef JOB
}
END_TEST

START_TEST(test_a_removed_node_still_has_messages)
{
    static const char reminder[] = "The disk of the removed node may still have messages";
    struct probe probe = {.rows = {{"POST /v1/admin/nodes", PLACEMENT("true", "4"), 202},
                                   {"DELETE /v1/admin/nodes", PLACEMENT("true", "4"), 202}}};
    ck_assert_int_eq(PROBE(&probe, "node", "remove", "3", "--yes"), CTL_OK);
    ck_assert(probe_told(&probe, reminder));
    ck_assert_int_eq(PROBE(&probe, "node", "replace", "3", "4@h:11110", "--yes"), CTL_OK);
    ck_assert(probe_told(&probe, reminder));
    ck_assert_int_eq(PROBE(&probe, "node", "remove", "3", "--dry-run"), CTL_OK);
    ck_assert(!probe_told(&probe, reminder));
}
END_TEST

/* A node that is up when its removal begins can be cut off before it has purged. */
START_TEST(test_a_running_node_is_not_said_to_have_purged)
{
    static const char cluster[] =
        "{\"nodes\":[{\"id\":3,\"state\":\"up\",\"last_contact_ms\":20,\"feature_level\":2}]}";
    struct probe probe = {
        .rows = {{"GET /v1/cluster", cluster}, {"DELETE /v1/admin/nodes", PLACEMENT("true", "4"), 202}}};
    ck_assert_int_eq(PROBE(&probe, "node", "remove", "3", "--yes"), CTL_OK);
    ck_assert(probe_told(&probe, "may still have messages"));
}
END_TEST

START_TEST(test_upgrade_finalize)
{
    struct probe probe = {.rows = {{"POST /v1/admin/upgrade:finalize", "{\"feature_level\":5}"}}};
    ck_assert_int_eq(PROBE(&probe, "upgrade", "finalize"), CTL_NOT_CONFIRMED);
    ck_assert(!probe_sent(&probe, "{\"dry_run\":false}"));
    ck_assert_int_eq(PROBE(&probe, "upgrade", "finalize", "--dry-run"), CTL_OK);
    ck_assert(probe_said(&probe, "feature level 5 would be enabled"));
    ck_assert(!probe_sent(&probe, "{\"dry_run\":false}"));
    ck_assert_int_eq(PROBE(&probe, "upgrade", "finalize", "--yes"), CTL_OK);
    ck_assert(probe_sent(&probe, "{\"dry_run\":false}"));
    ck_assert(probe_said(&probe, "feature level 5 is enabled"));
    struct probe refused = {.rows = {REFUSED}};
    ck_assert_int_eq(PROBE(&refused, "upgrade", "finalize", "--yes"), CTL_REFUSED);
}
END_TEST

START_TEST(test_leader_balance)
{
    struct probe probe = {.rows = {{"POST /v1/admin/leaders:balance",
                                    "{\"dry_run\":false,\"moves\":[{\"slot\":1,\"from\":2,\"to\":3,\"done\":true},"
                                    "{\"slot\":2,\"from\":2,\"to\":3,\"done\":false,\"detail\":\"timeout\"}]}"}}};
    ck_assert_int_eq(PROBE(&probe, "leader", "balance"), CTL_REFUSED);
    ck_assert(probe_said(&probe, "   1     2   3  done\n   2     2   3  timeout\n"));
    ck_assert(probe_sent(&probe, "{\"dry_run\":false}"));
    ck_assert_int_eq(PROBE(&probe, "leader", "balance", "-o", "json"), CTL_REFUSED);
    ck_assert(probe_said(&probe, "\"done\": false") && probe_told(&probe, "1 move failed"));

    struct probe plan = {.rows = {{"POST /v1/admin/leaders:balance",
                                   "{\"dry_run\":true,\"moves\":[{\"slot\":1,\"from\":2,\"to\":3}]}"}}};
    ck_assert_int_eq(PROBE(&plan, "leader", "balance", "--dry-run", "-o", "json"), CTL_OK);
    ck_assert(probe_sent(&plan, "{\"dry_run\":true}"));
}
END_TEST

START_TEST(test_alarms)
{
    struct probe none = {.rows = {{"GET /v1/alarms", "{\"alarms\":[]}"}}};
    ck_assert_int_eq(PROBE(&none, "alarm", "list"), CTL_OK);
    ck_assert_str_eq(none.out, "no alarms\n");
    struct probe partial = {
        .rows = {{"GET /v1/alarms", "{\"alarms\":[],\"unreachable\":[{\"node\":2,\"detail\":\"d\"}]}"}}};
    ck_assert_int_eq(PROBE(&partial, "alarm", "list"), CTL_UNREACHABLE);
    ck_assert(probe_told(&partial, "node 2 is left out: d") && !probe_said(&partial, "no alarms"));
    struct probe some = {.rows = {{"GET /v1/alarms", "{\"alarms\":[{\"id\":\"1-nospace\",\"kind\":"
                                                     "\"nospace\",\"node\":1}]}"},
                                  {"POST /v1/alarms/no:clear", "{\"code\":\"not_found\"}", 404},
                                  {"POST /v1/alarms/1-nospace:clear", "{}"}}};
    ck_assert_int_eq(PROBE(&some, "alarm", "list"), CTL_REFUSED);
    ck_assert(probe_said(&some, "1-nospace  nospace"));
    ck_assert_int_eq(PROBE(&some, "alarm", "clear", "1-nospace"), CTL_OK);
    ck_assert_int_eq(PROBE(&some, "alarm", "clear", "no"), CTL_REFUSED);
    ck_assert(probe_told(&some, "404 not_found"));
}
END_TEST

Suite *suite_admin(void)
{
    return UNIT_SUITE("admin", 60, test_node_changes, test_node_usage, test_node_job,
                      test_a_removed_node_still_has_messages, test_a_running_node_is_not_said_to_have_purged,
                      test_upgrade_finalize, test_leader_balance, test_alarms);
}
