/* SPDX-License-Identifier: Apache-2.0 */
/* status, tail, health: output and exit codes. */
#include "base/check.h"
#include "probe.h"
#include "unit_server.h"

#include <stdio.h>
#include <string.h>

#define NODES(state)                                                                                                   \
    "\"nodes\":[{\"id\":1,\"state\":\"" state "\",\"http_address\":\"%URL%\",\"slot_count\":1,"                        \
    "\"leader_count\":1,\"last_contact_ms\":7,\"version\":\"9.8\",\"report\":{\"ready\":true}}]"
#define COPIES                                                                                                         \
    "\"copies\":{\"up_count\":1,\"wanted_count\":1},\"last_backup\":{\"ended_at\":86400000,\"age_ms\":7260000},"       \
    "\"last_full_backup\":{\"ended_at\":82800000,\"age_ms\":10860000},"
#define CLUSTER(healthy, summary)                                                                                      \
    {"GET /v1/cluster",                                                                                                \
     "{\"cluster_name\":\"c\",\"version\":\"9\"," COPIES NODES(                                                        \
         "up") ",\"slot_count\":1,\"health\":{\"healthy\":" healthy ",\"summary\":\"" summary "\"}}"}
#define WELL CLUSTER("true", "All is well.")
#define UNWELL CLUSTER("false", "Something is wrong.")
#define READY {"GET /readyz", "ok"}
#define NO_ALARMS {"GET /v1/alarms", "{\"alarms\":[]}"}
#define SLOTS                                                                                                          \
    {"GET /v1/slots ", "{\"slots\":[{\"slot\":0,\"leader\":1,\"view\":\"leader\","                                     \
                       "\"log_count\":1234,\"log_bytes\":2048,\"delete_log_count\":5,"                                 \
                       "\"channel_count\":3,\"replicas\":[{\"node\":1,\"match_index\":7,"                              \
                       "\"state\":\"replicate\"}]}]}"}

#define BEHIND                                                                                                         \
    {"GET /v1/slots ", "{\"slots\":[{\"slot\":0,\"leader\":1,\"view\":\"leader\","                                     \
                       "\"replicas\":[{\"node\":2,\"state\":\"probe\"}]}]}"}

START_TEST(test_status)
{
    struct probe well = {.rows = {WELL, SLOTS, NO_ALARMS}};
    ck_assert_int_eq(PROBE(&well, "status"), CTL_OK);
    ck_assert_ptr_eq(strstr(well.out, "All is well.\n\ncluster   c, version 9, at "), well.out);
    ck_assert(probe_said(&well, "slots     1\nreplicas  1 of 1 up in every slot\n"
                                "backup    2 h 1 m ago, at 1970-01-02T00:00:00.000Z\n"
                                "          last full backup 3 h 1 m ago, at 1970-01-01T23:00:00.000Z\n"
                                "logs      1,234 entries in 2.0 KiB; 5 delete records; 3 channels\n"
                                "alarms    none\n"));
    ck_assert(probe_said(&well, "   1  -     yes    up         1        1    0  9.8"));
    struct probe behind = {.rows = {UNWELL, BEHIND, NO_ALARMS}};
    ck_assert_int_eq(PROBE(&behind, "status"), CTL_REFUSED);
    ck_assert(probe_said(&behind, "Something is wrong.\n") && probe_said(&behind, "   0     2  -     connecting"));
    ck_assert_int_eq(PROBE(&behind, "status", "-o", "json"), CTL_REFUSED);
    ck_assert(probe_said(&behind, "\"healthy\": false,") &&
              probe_said(&behind, "\"summary\": \"Something is wrong.\""));
    /* The replicas of a node that is down are not listed one by one. */
    struct probe down = {.rows = {{"GET /v1/cluster", "{\"unreachable\":[{\"node\":2}]}"}, BEHIND, NO_ALARMS}};
    ck_assert_int_eq(PROBE(&down, "status"), CTL_REFUSED);
    ck_assert(!probe_said(&down, "connecting"));
    /* Only the leader of a slot knows how far its replicas are behind. */
    struct probe unknown = {.rows = {UNWELL,
                                     NO_ALARMS,
                                     {"GET /v1/slots ", "{\"slots\":[{\"slot\":0,\"leader\":0,\"view\":\"local\","
                                                        "\"replicas\":[{\"node\":1,\"lag_count\":0}]}]}"}}};
    ck_assert_int_eq(PROBE(&unknown, "status"), CTL_REFUSED);
    ck_assert(probe_said(&unknown, "   1  -     yes    up         1        1    -  9.8"));
    /* The server knows the alarms, also if this token may not list them. */
    struct probe unlisted = {.rows = {WELL, SLOTS, {"GET /v1/alarms", "{}", 500}}};
    ck_assert_int_eq(PROBE(&unlisted, "status"), CTL_OK);
    ck_assert(probe_said(&unlisted, "alarms    unknown: status 500\n"));
    /* A list that is incomplete does not prove that there is nothing. */
    struct probe partial = {.rows = {UNWELL,
                                     SLOTS,
                                     {"GET /v1/alarms", "{\"alarms\":[],\"unreachable\":[{\"node\":2}]}"},
                                     {"GET /v1/jobs", "{\"jobs\":[],\"unknown\":\"no leader\"}"}}};
    ck_assert_int_eq(PROBE(&partial, "status"), CTL_REFUSED);
    ck_assert(probe_said(&partial, "jobs      unknown: no leader\noverdue   none on the nodes that answer\n"));
    struct probe alarmed = {
        .rows = {UNWELL,
                 SLOTS,
                 {"GET /v1/alarms", "{\"alarms\":[{\"id\":\"1-nospace\",\"kind\":\"nospace\",\"node\":1,"
                                    "\"detail\":\"2 % free\"}]}"},
                 {"GET /v1/jobs", "{\"jobs\":[{\"id\":\"1-2\",\"kind\":\"check\",\"state\":"
                                  "\"running\",\"node\":null,\"progress\":0.25},{\"id\":\"1-1\",\"state\":"
                                  "\"done\"}]}"}}};
    ck_assert_int_eq(PROBE(&alarmed, "status"), CTL_REFUSED);
    ck_assert(probe_said(&alarmed, "alarms    nospace 1-nospace, node 1: 2 % free\n"
                                   "jobs      check 1-2, 25 %\n"));
    static const char overdue[] = "{\"alarms\":[],\"overdue\":[{\"id\":\"1-purge\",\"work\":\"purge\",\"node\":1,"
                                  "\"slot\":3,\"overdue_ms\":5000,\"blocked_by\":[\"snapshot\"]}]}";
    struct probe late = {.rows = {WELL, SLOTS, {"GET /v1/alarms", overdue}}};
    ck_assert_int_eq(PROBE(&late, "status"), CTL_OK);
    ck_assert(probe_said(&late, "overdue   purge, node 1, slot 3: 5"));
    ck_assert(probe_said(&late, " late; a backup, export or check still reads its old files (blocked by snapshot)\n"));
    /* A problem is shown whole: what to do is at its end. */
    struct probe unready = {
        .rows = {{"GET /v1/cluster", "{\"nodes\":[{\"id\":1,\"report\":{\"ready\":false,\"detail\":\"node 2 is a "
                                     "member of this cluster, but the data "
                                     "directory of this node is from a time before that, and so it may lack messages "
                                     "that were acknowledged: replace this node (lethectl node replace)\"}}]}"},
                 SLOTS,
                 NO_ALARMS}};
    ck_assert_int_eq(PROBE(&unready, "status"), CTL_REFUSED);
    ck_assert(probe_said(&unready, "node 1: node 2 is a member") &&
              probe_said(&unready, "replace this node (lethectl node replace)\n"));
}
END_TEST

START_TEST(test_status_shows_an_open_upgrade)
{
#define LEVELS(cluster, first, second)                                                                                 \
    "{\"feature_level\":" cluster ",\"nodes\":[{\"id\":1,\"feature_level\":" first                                     \
    "},{\"id\":2,\"feature_level\":" second "}]}"
    static const struct {
        const char *cluster;
        const char *line; /* NULL: none */
    } rows[] = {{LEVELS("1", "1", "1"), NULL},
                {LEVELS("0", "1", "1"), NULL},
                {LEVELS("1", "2", "1"), "upgrade   not finalized: the new version runs on 1 of 2 nodes\n"},
                {LEVELS("1", "2", "2"), "run 'lethectl upgrade finalize'\n"}};
#undef LEVELS

    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct probe probe = {.rows = {{"GET /v1/cluster", rows[i].cluster}, SLOTS, NO_ALARMS}};
        bool is_open = rows[i].line != NULL;
        ck_assert_int_eq(PROBE(&probe, "status"), CTL_REFUSED); /* the nodes have sent no reports */
        ck_assert_msg(is_open ? probe_said(&probe, rows[i].line) : !probe_said(&probe, "upgrade"), "%s", probe.out);
        ck_assert_int_eq(PROBE(&probe, "status", "-o", "json"), CTL_REFUSED);
        ck_assert(probe_said(&probe, is_open ? "\"upgrade_finalized\": false" : "\"upgrade_finalized\": true"));
    }
}
END_TEST

START_TEST(test_watch)
{
    struct probe probe = {.rows = {WELL, SLOTS, NO_ALARMS}};
    ck_assert_int_eq(PROBE(&probe, "status", "--watch=100ms", "--count", "3"), CTL_OK);
    const char *second = strstr(probe.out + 1, "\n\ncluster ");
    ck_assert(second != NULL && strstr(second + 2, "\n\ncluster ") != NULL);
    ck_assert(!probe_said(&probe, "\033")); /* not a terminal */
    ck_assert_int_eq(PROBE(&probe, "status", "5s"), CTL_USAGE);
    ck_assert_int_eq(PROBE(&probe, "status", "--watch=50ms"), CTL_USAGE);
}
END_TEST

/* Gaps are shown where they are: deleted, damaged, and seqs that were never used. */
START_TEST(test_get)
{
#define MESSAGE(seq) "{\"message_seq\":" seq ",\"timestamp\":1,\"payload\":\"m" seq "\",\"payload_encoding\":\"utf8\"}"
    const char *first = "{\"messages\":[" MESSAGE("1") "," MESSAGE(
        "4") "],\"deleted\":[{\"start_seq\":2,\"end_seq\":3}],\"first_seq\":1,\"last_seq\":30,"
             "\"more\":false}";
    const char *second =
        "{\"messages\":[" MESSAGE("20") "],\"deleted\":[],\"damaged\":[{"
                                        "\"start_seq\":21,\"end_seq\":21}],\"first_seq\":1,\"last_seq\":30,"
                                        "\"more\":false}";
    struct probe probe = {.rows = {{"GET /v1/channels/2/a/messages?limit=10000&start_seq=1&end_seq=5 ", first},
                                   {"GET /v1/channels/2/a/messages?limit=9998&start_seq=18&end_seq=40 ", second}}};
    ck_assert_int_eq(PROBE(&probe, "get", "2/a", "1-5", "18-40"), CTL_OK);
    static const char *const rows[] = {
        "    1  1970-01-01T00:00:00.001Z        m1\n",        "  2-3  -                         -     (deleted)\n",
        "    4  1970-01-01T00:00:00.001Z        m4\n",        "    5  -                         -     (skipped)\n",
        "18-19  -                         -     (skipped)\n", "   20  1970-01-01T00:00:00.001Z        m20\n",
        "   21  -                         -     (damaged)\n", "22-30  -                         -     (skipped)\n"};
    const char *at = probe.out;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        at = strstr(at, rows[i]);
        ck_assert_msg(at != NULL, "%s is not in its place: %s", rows[i], probe.out);
    }
    ck_assert_int_eq(PROBE(&probe, "get", "2/a", "1-5", "18-40", "-o", "ndjson"), CTL_OK);
    ck_assert_str_eq(probe.out, MESSAGE("1") "\n" MESSAGE("4") "\n" MESSAGE("20") "\n");
    struct probe one = {
        .rows = {{"GET /v1/channels/2/a/messages/4 ", MESSAGE("4")},
                 {"GET /v1/channels/2/a/messages/2 ", "{\"code\":\"seq_deleted\",\"detail\":\"d\"}", 404}}};
    ck_assert_int_eq(PROBE(&one, "get", "2/a", "4", "-o", "ndjson"), CTL_OK);
    ck_assert_str_eq(one.out, MESSAGE("4") "\n");
    ck_assert_int_eq(PROBE(&one, "get", "2/a", "2"), CTL_REFUSED);
}
END_TEST

/* Large messages end a page early: get continues until it has as many as asked, and shows them in order. */
START_TEST(test_get_continues)
{
    const char *newest = "{\"messages\":[" MESSAGE("8") "," MESSAGE(
        "9") "],\"first_seq\":1,\"last_seq\":9,\"more\":true,\"next_cursor\":\"c1\"}";
    const char *older =
        "{\"messages\":[" MESSAGE("5") "],\"deleted\":[{\"start_seq\":6,\"end_seq\":7}],\"first_seq\":1,\"last_seq\":9,"
                                       "\"more\":true,\"next_cursor\":\"c2\"}";
    struct probe probe = {.rows = {{"GET /v1/channels/2/a/messages?limit=3 ", newest},
                                   {"GET /v1/channels/2/a/messages?limit=1&cursor=c1 ", older}}};
    ck_assert_int_eq(PROBE(&probe, "get", "2/a", "-n", "3", "-o", "ndjson"), CTL_OK);
    ck_assert_str_eq(probe.out, MESSAGE("5") "\n" MESSAGE("8") "\n" MESSAGE("9") "\n");
    ck_assert_int_eq(PROBE(&probe, "get", "2/a", "-n", "3"), CTL_OK);
    ck_assert_ptr_nonnull(strstr(probe.out, "3 messages shown"));
    ck_assert_ptr_null(strstr(probe.out, "skipped"));
#undef MESSAGE
}
END_TEST

START_TEST(test_get_of_an_emptied_channel)
{
    struct probe probe = {
        .rows = {{"GET /v1/channels/2/a/messages", "{\"messages\":[],\"first_seq\":0,\"last_seq\":1000001}"}}};
    ck_assert_int_eq(PROBE(&probe, "get", "2/a"), CTL_OK);
    ck_assert_ptr_nonnull(strstr(probe.out, "0 messages shown; the channel is empty, and its last seq is 1000001\n"));
}
END_TEST

START_TEST(test_tail)
{
    const char *page = "{\"messages\":[{\"message_seq\":2,\"timestamp\":1,\"from_uid\":\"v\",\"payload\":\"ho\","
                       "\"payload_encoding\":\"utf8\"},{\"message_seq\":8,\"timestamp\":1,\"from_uid\":"
                       "\"u\\u001b\","
                       "\"payload\":\"hi\\u0007\",\"payload_encoding\":\"utf8\"}],"
                       "\"deleted\":[{\"start_seq\":3,\"end_seq\":7}],\"last_seq\":8,"
                       "\"more\":true}";
    struct probe probe = {.rows = {{"GET /v1/channels/2/a/messages?limit=10 ", page}}};
    ck_assert_int_eq(PROBE(&probe, "tail", "2/a"), CTL_OK);
    ck_assert_str_eq(probe.out, "       2  1970-01-01T00:00:00.001Z  v             ho\n"
                                "     3-7  (deleted)\n"
                                "       8  1970-01-01T00:00:00.001Z  u?            hi?\n");
    ck_assert_int_eq(PROBE(&probe, "tail", "a"), CTL_USAGE);
    ck_assert_int_eq(PROBE(&probe, "tail", "2/a", "-n", "20000"), CTL_USAGE);
}
END_TEST

#define EMPTY "{\"messages\":[],\"deleted\":[],\"last_seq\":4,\"more\":false}"

#define EVENT(kind, id, data) "{\"event\":\"" kind "\",\"id\":\"" id "\",\"data\":{" data "}}\n"

/* The stream is resumed after its last event. No seq is shown twice, and incomplete lines are ignored. */
START_TEST(test_tail_streams)
{
    struct probe probe = {
        .rows = {{"GET /v1/channels/2/a/messages?limit=10", EMPTY},
                 {"GET /v1/channels/2/a/messages:tail?after_seq=4 ",
                  EVENT("message", "5-70", "\"message_seq\":5,\"payload\":\"x\"") EVENT(
                      "message", "5-70", "\"message_seq\":5,\"payload\":\"x\"") EVENT("head", "5-71", "\"last_seq\":5")
                      EVENT("delete", "5-72", "\"ranges\":[{\"start_seq\":2,\"end_seq\":3}]")
                          EVENT("head", "5-73", "\"last_seq\":5") "{\"event\":\"message\",\"id\":\"6-80\","
                                                                  "\"data\":{\"message_seq\":6,\"pay"},
                 {"GET /v1/channels/2/a/messages:tail ", "{\"code\":\"forbidden\",\"detail\":\"no more\"}", 403}}};
    ck_assert_int_eq(PROBE(&probe, "tail", "2/a", "-f", "-o", "ndjson"), CTL_REFUSED);
    ck_assert_str_eq(probe.out, "{\"message_seq\":5,\"payload\":\"x\"}\n"
                                "{\"ranges\":[{\"start_seq\":2,\"end_seq\":3}]}\n");
    ck_assert(probe_sent(&probe, "Accept: application/x-ndjson"));
    ck_assert(probe_sent(&probe, "\r\nLast-Event-ID: 5-73\r\n"));
    ck_assert(probe_told(&probe, "403 forbidden: no more"));
}
END_TEST

#define CURSOR(cursor, unavailable, caught_up)                                                                         \
    "{\"event\":\"cursor\",\"data\":{\"cursor\":\"" cursor "\",\"unavailable_slots\":[" unavailable                    \
    "],\"caught_up\":" caught_up "}}\n"

START_TEST(test_changes_leave_a_server_that_lacks_slots)
{
    struct probe probe = {.rows = {{"GET /v1/changes ", CURSOR("a", "1,3", "false") CURSOR("stayed", "", "true")},
                                   {"GET /v1/changes?cursor=a ", CURSOR("b", "", "true")}}};
    ck_assert_int_eq(PROBE(&probe, "changes"), CTL_OK);
    ck_assert_str_eq(probe.out, "cursor   b\n");
    ck_assert(probe_told(&probe, "cannot read 2 of the slots"));
}
END_TEST

START_TEST(test_exit_when_healthy)
{
    struct probe probe = {.rows = {{"GET /readyz", "{\"code\":\"starting\"}", 503, 2}, READY, WELL, SLOTS}};
    ck_assert_int_eq(PROBE(&probe, "health", "--wait=10s"), CTL_OK);
    ck_assert_str_eq(probe.out, "All is well.\n");
    ck_assert(probe_told(&probe, "503 starting"));
    struct probe unwell = {.rows = {READY, UNWELL}};
    ck_assert_int_eq(PROBE(&unwell, "health", "--wait=400ms"), CTL_NOT_YET);
    ck_assert(probe_told(&unwell, "timed out, not healthy: Something is wrong. 'lethectl status'"));
    struct probe unknown = {
        .rows = {READY, {"GET /v1/cluster", "{\"code\":\"forbidden\",\"detail\":\"not you\"}", 403}}};
    ck_assert_int_eq(PROBE(&unknown, "health", "--wait=400ms"), CTL_NOT_YET);
    ck_assert(probe_told(&unknown, "the state of the cluster is unknown: status 403: not you"));
    struct probe silent = {.rows = {{"GET /readyz", NULL}}};
    ck_assert_int_eq(PROBE(&silent, "health", "--wait=300ms"), CTL_NOT_YET);
}
END_TEST

Suite *suite_watching(void)
{
    return UNIT_SUITE("watching", 60, test_status, test_status_shows_an_open_upgrade, test_watch, test_get,
                      test_get_continues, test_get_of_an_emptied_channel, test_tail, test_tail_streams,
                      test_changes_leave_a_server_that_lacks_slots, test_exit_when_healthy);
}
