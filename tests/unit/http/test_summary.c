/* SPDX-License-Identifier: Apache-2.0 */
/* The sentence that says whether the cluster serves, and the verdict on its health. */
#include <string.h>

#include "http/cluster/summary.h"
#include "suites.h"

enum { NODES = 5 };

/* A cluster as a text. `nodes` has a letter for each: . ready, D down, S silent, G degraded, U not ready, F with a
 * full disk, N with a nearly full one, P with a past alarm. `slots` has one for each slot: . well, L leaderless, S with
 * a silent leader, R refusing sends, W with entries that have waited for long, M with a replica missing, or the digits
 * of the nodes that it needs for its majority in [ ]. In ( ) it has a letter for the replica of each node: . well,
 * c gets a copy, d is down for the leader, u is unheard. */
struct picture {
    const char *nodes, *slots;
    bool is_serving, is_healthy;
    const char *summary;
};

static void count_slots(const char *text, const struct reports *reports, struct slot_census *census)
{
    for (; *text != '\0'; text++) {
        char letter = *text;
        struct node_slot slot = {.leader = letter != 'L',
                                 .refuses_appends = strchr("RW", letter) != NULL,
                                 .last_index = letter == 'W',
                                 .under_replicated = strchr("M[", letter) != NULL};
        while (letter == '[' && *++text != ']')
            slot.replicas[slot.replicas_count++] =
                (struct node_replica){.node = (node_id)(*text - '0'), .state = NODE_REPLICATE, .is_needed = true};
        while (letter == '(' && *++text != ')') {
            struct node_replica *replica = &slot.replicas[slot.replicas_count++];
            *replica = (struct node_replica){.node = slot.replicas_count, .state = NODE_DOWN, .unheard = *text == 'u'};
            if (strchr(".c", *text) != NULL)
                replica->state = *text == 'c' ? NODE_FULL : NODE_REPLICATE;
        }
        summary_count_slot(census, reports, &slot, /* is_leader_view */ strchr("LS", letter) == NULL);
    }
}

static void check_summary(const struct picture *picture)
{
    static struct node_cluster cluster = {.self = 1};
    static struct node_alarm degraded = {.kind = NODE_ALARM_DEGRADED, .active = true},
                             low = {.kind = NODE_ALARM_NOSPACE, .active = true, .detail = "storage.soft_free_bytes"},
                             full = {.kind = NODE_ALARM_NOSPACE, .active = true, .detail = "storage.hard_free_bytes"},
                             past = {.kind = NODE_ALARM_NODE_REPLACED};
    struct reported nodes[NODES];
    struct reports reports = {.cluster = &cluster, .nodes = nodes, .count = (uint32_t)strlen(picture->nodes)};
    for (uint32_t i = 0; i < reports.count; i++) {
        char letter = picture->nodes[i];
        cluster.peers[i].up = letter != 'D';
        nodes[i] = (struct reported){.node = i + 1, .failure = strchr("DS", letter) != NULL ? "no answer" : NULL};
        nodes[i].report.readiness.err = strchr("UG", letter) != NULL ? ERR_UNREADY : OK;
        struct node_alarm *alarms['Z' + 1] = {['G'] = &degraded, ['F'] = &full, ['N'] = &low, ['P'] = &past};
        nodes[i].report.alarms = alarms[(int)letter];
        nodes[i].report.alarms_count = nodes[i].report.alarms != NULL;
    }

    struct slot_census census = {0};
    count_slots(picture->slots, &reports, &census);
    json_t *health = summary_of_cluster(&census, &reports);
    ck_assert_str_eq(jtree_get_text(health, "summary", ""), picture->summary);
    ck_assert_msg(jtree_get_bool(health, "serving", false) == picture->is_serving, "%s", picture->summary);
    ck_assert_msg(jtree_get_bool(health, "healthy", false) == picture->is_healthy, "%s", picture->summary);
    json_decref(health);
}

START_TEST(each_fault_has_one_clause)
{
    static const struct picture pictures[] = {
        {".", "..", true, true, "Serving. The only node is healthy."},
        {"...", "..", true, true, "Serving. All 3 nodes are healthy."},
        {"..P", "..", true, true, "Serving. All 3 nodes are healthy; the alarm node_replaced waits to be cleared."},
        {"..D", "[12][12]", true, false, "Serving. Node 3 is down; one more failure stops 2 slots."},
        {"....D", "[12][13].", true, false, "Serving. Node 5 is down; one more failure stops up to 2 slots."},
        {"....D", "MM", true, false, "Serving. Node 5 is down."},
        {"..S", "..", true, false, "Serving. Node 3 does not answer."},
        {".SS", ".S", false, false,
         "Partly serving: the leader or the majority does not answer in 1 of 2 slots. Nodes 2 and 3 do not answer."},
        {".DD", "[123]L", false, false,
         "Not serving: no slot has a leader and a majority that answer. Node 1 cannot reach nodes 2 and 3."},
        {"G.D", "..", true, false, "Serving. Node 1 cannot reach node 3; node 1 is degraded."},
        {".GD", "..", true, false, "Serving. Node 3 is down; node 2 is degraded."},
        {".GU", "..", true, false, "Serving. Node 2 is degraded; node 3 is not ready."},
        {"...", "MM.", true, false, "Serving. A replica is missing or behind in 2 slots."},
        {"..F", "(...)", true, false, "Serving. The disk of node 3 is full."},
        {".ND", "(..d)", true, false, "Serving. Node 3 is down; the disk of node 2 is nearly full."},
        {"FNF", "RR", false, false,
         "Partly serving: sends are refused in 2 of 2 slots. The disks of nodes 1 and 3 are full; the disk of node 2 "
         "is nearly full."},
        {".FD", "(..d).", false, false,
         "Partly serving: sends cannot be stored in 1 of 2 slots. Node 3 is down; the disk of node 2 is full."},
        {"..D", "(.cd)R.", false, false, "Partly serving: sends cannot be stored in 2 of 3 slots. Node 3 is down."},
        {"...", "(.dd).", false, false, "Partly serving: sends cannot be stored in 1 of 2 slots."},
        {"...", "W.", false, false, "Partly serving: sends cannot be stored in 1 of 2 slots."},
        {"...", "(.uu)", true, true, "Serving. All 3 nodes are healthy."},
        {"UUUDD", "L..", false, false, "Partly serving: there is no leader in 1 of 3 slots. Nodes 4 and 5 are down."},
        {"UDD", "LL", false, false, "Not serving: no slot has a leader. Node 1 cannot reach nodes 2 and 3."},
        {"UUU", "LL", false, false, "Not serving: no slot has a leader. Nodes 1, 2 and 3 are not ready."},
        {".", "", false, false, "Not serving: no slot has a leader."},
    };
    for (size_t i = 0; i < ARRAY_LEN(pictures); i++)
        check_summary(&pictures[i]);
}
END_TEST

Suite *suite_summary(void)
{
    return UNIT_SUITE("summary", 10, each_fault_has_one_clause);
}
