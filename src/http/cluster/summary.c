/* SPDX-License-Identifier: Apache-2.0 */
/* Builds the summary of the cluster (summary.h). It begins with what clients notice, and goes on with a clause for each
 * cause: "Serving. Node 3 is down; one more failure stops 64 slots." A fault that follows from an earlier clause is
 * left out, such as the missing replicas of a node that is down. */
#include "http/cluster/summary.h"

#include <inttypes.h>
#include <string.h>

static void count_need(struct slot_census *census, node_id node)
{
    uint32_t at = 0;
    while (at < census->needs_count && census->needs[at].node != node)
        at++;
    if (at == ARRAY_LEN(census->needs)) /* the ids come from other nodes */
        return;

    census->needs[at].node = node;
    census->needs[at].slots++;
    census->needs_count = MAX(census->needs_count, at + 1);
}

/* Returns the node's alarm of this kind, if it has reported one that is active, or that is not. Otherwise NULL. */
static const struct node_alarm *find_alarm(const struct reported *reported, enum node_alarm_kind kind, bool is_active)
{
    for (uint32_t i = 0; reported->failure == NULL && i < reported->report.alarms_count; i++)
        if (reported->report.alarms[i].kind == kind && reported->report.alarms[i].active == is_active)
            return &reported->report.alarms[i];
    return NULL;
}

enum disk { DISK_FULL, DISK_NEARLY_FULL, DISK_FREE };

static enum disk disk_of(const struct reported *reported)
{
    const struct node_alarm *alarm = find_alarm(reported, NODE_ALARM_NOSPACE, /* is_active */ true);
    if (alarm == NULL)
        return DISK_FREE;
    return strstr(alarm->detail, NODE_HARD_LIMIT_OPTION) != NULL ? DISK_FULL : DISK_NEARLY_FULL;
}

typedef bool voter_test(const struct reported *reported, const struct node_replica *replica);

static bool is_silent(const struct reported *reported, const struct node_replica *replica)
{
    (void)replica;
    return reported->failure != NULL;
}

/* A new leader has not heard from its followers yet, which is no sign that they are down. */
static bool cannot_store(const struct reported *reported, const struct node_replica *replica)
{
    bool awaits_copy = replica->state == NODE_DELTA || replica->state == NODE_FULL;
    bool is_cut_off = replica->state == NODE_DOWN && !replica->unheard;
    return is_silent(reported, replica) || awaits_copy || is_cut_off || disk_of(reported) == DISK_FULL;
}

/* Whether the slot has a majority without the voters for which `is_missing` holds. */
static bool has_majority_without(const struct reports *reports, const struct node_slot *slot, voter_test *is_missing)
{
    uint32_t voters = 0, missing = 0;
    for (const struct node_replica *replica = slot->replicas; replica < slot->replicas + slot->replicas_count;
         replica++) {
        voters += !replica->learner;
        for (uint32_t i = 0; !replica->learner && i < reports->count; i++)
            missing += reports->nodes[i].node == replica->node && is_missing(&reports->nodes[i], replica);
    }
    return missing == 0 || 2 * missing < voters;
}

void summary_count_slot(struct slot_census *census, const struct reports *reports, const struct node_slot *slot,
                        bool is_leader_view)
{
    census->total++;

    /* A leader that has lost its majority stays the leader for a few seconds, but commits nothing. */
    if (!is_leader_view || !has_majority_without(reports, slot, is_silent)) {
        bool has_leader = slot->leader != 0 || slot->in_handover;
        census->silent += has_leader;
        census->leaderless += !has_leader;
        return;
    }

    bool stores = !slot->refuses_appends && has_majority_without(reports, slot, cannot_store);
    if (slot->refuses_appends && slot->applied_index >= slot->last_index)
        census->refusing++;
    else if (!stores)
        census->stuck++;
    census->under_replicated += slot->under_replicated;
    for (uint32_t i = 0; stores && slot->under_replicated && i < slot->replicas_count; i++)
        if (slot->replicas[i].is_needed && slot->replicas[i].state != NODE_DOWN)
            count_need(census, slot->replicas[i].node);
}

/* ---- nodes ------------------------------------------------------------------------------------ */

/* A node is in the first of these conditions that applies. */
enum condition { DOWN, SILENT, DEGRADED, UNREADY, READY, CONDITIONS };

static enum condition condition_of(const struct reports *reports, uint32_t index)
{
    const struct reported *reported = &reports->nodes[index];
    if (reported->failure != NULL)
        return reports->cluster->peers[index].up ? SILENT : DOWN;
    if (find_alarm(reported, NODE_ALARM_DEGRADED, /* is_active */ true) != NULL)
        return DEGRADED;
    return reported->report.readiness.err == OK ? READY : UNREADY;
}

/* Returns what precedes item `index` of a list with `count` items, as in "1, 2 and 3". */
static const char *list_separator(uint32_t index, uint32_t count)
{
    if (index == 0)
        return "";
    return index + 1 == count ? " and " : ", ";
}

/* Appends the nodes in a condition, of which there are `count`: "node 3" or "nodes 2 and 3". */
static void append_nodes(struct buf *out, const struct reports *reports, enum condition condition, uint32_t count)
{
    buf_append_string(out, count == 1 ? "node " : "nodes ");
    for (uint32_t i = 0, listed = 0; i < reports->count; i++)
        if (condition_of(reports, i) == condition)
            buf_printf(out, "%s%" PRIu64, list_separator(listed++, count), reports->nodes[i].node);
}

/* ---- clauses ---------------------------------------------------------------------------------- */

static struct buf *begin_clause(struct buf *clauses)
{
    buf_append_string(clauses, clauses->len > 0 ? "; " : "");
    return clauses;
}

static const char *plural_s(uint32_t count)
{
    return count == 1 ? "" : "s";
}

/* A node that reaches no majority, or has a fault itself such as a cut link, cannot tell whether the nodes that it does
 * not reach are down. */
static bool may_be_at_fault(const struct reports *reports, uint32_t down_count)
{
    for (uint32_t i = 0; i < reports->count; i++)
        if (reports->nodes[i].node == reports->cluster->self && condition_of(reports, i) == DEGRADED)
            return true;
    return 2 * down_count >= reports->count;
}

/* counts: the number of nodes in each condition. */
static void add_node_clauses(struct buf *clauses, const struct reports *reports, const uint32_t *counts,
                             const struct slot_census *slots)
{
    static const char *const predicates[READY][2] = {[DOWN] = {"is down", "are down"},
                                                     [SILENT] = {"does not answer", "do not answer"},
                                                     [DEGRADED] = {"is degraded", "are degraded"},
                                                     [UNREADY] = {"is not ready", "are not ready"}};

    for (enum condition condition = DOWN; condition < READY; condition++) {
        uint32_t count = counts[condition];
        bool only_lacks_leaders = condition == UNREADY && slots->leaderless > 0 && counts[DOWN] > 0;
        if (count == 0 || only_lacks_leaders)
            continue;

        bool may_be_cut_off = condition == DOWN && may_be_at_fault(reports, count);
        begin_clause(clauses);
        if (may_be_cut_off)
            buf_printf(clauses, "node %" PRIu64 " cannot reach ", reports->cluster->self);
        append_nodes(clauses, reports, condition, count);
        if (!may_be_cut_off)
            buf_printf(clauses, " %s", predicates[condition][count > 1]);
    }
}

static void add_disk_clause(struct buf *clauses, const struct reports *reports, enum disk disk)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < reports->count; i++)
        count += disk_of(&reports->nodes[i]) == disk;
    if (count == 0)
        return;

    buf_printf(begin_clause(clauses), "the disk%s of node%s ", plural_s(count), plural_s(count));
    for (uint32_t i = 0, listed = 0; i < reports->count; i++)
        if (disk_of(&reports->nodes[i]) == disk)
            buf_printf(clauses, "%s%" PRIu64, list_separator(listed++, count), reports->nodes[i].node);
    buf_printf(clauses, " %s %s", count == 1 ? "is" : "are", disk == DISK_FULL ? "full" : "nearly full");
}

/* Adds a clause with the kinds of alarms whose cause lasts (is_active) or has ended, if there are any. The alarms
 * `degraded` and `nospace` are left out, because their clauses name the nodes. So is `clock_jumped`, which is no fault:
 * it follows each pause and restore, and ends by itself. */
static void add_alarm_clause(struct buf *clauses, const struct reports *reports, bool is_active)
{
    const char *slugs[NODE_ALARM_KINDS];
    uint32_t count = 0;
    for (enum node_alarm_kind kind = 0; kind < NODE_ALARM_KINDS; kind++) {
        bool is_raised = false;
        for (uint32_t i = 0; i < reports->count; i++)
            is_raised |= find_alarm(&reports->nodes[i], kind, is_active) != NULL;
        if (is_raised && kind != NODE_ALARM_DEGRADED && kind != NODE_ALARM_NOSPACE && kind != NODE_ALARM_CLOCK_JUMPED)
            slugs[count++] = node_alarm_slug(kind);
    }
    if (count == 0)
        return;

    buf_printf(begin_clause(clauses), "the alarm%s ", plural_s(count));
    for (uint32_t i = 0; i < count; i++)
        buf_printf(clauses, "%s%s", list_separator(i, count), slugs[i]);
    if (is_active)
        buf_append_string(clauses, count == 1 ? " is raised" : " are raised");
    else
        buf_append_string(clauses, count == 1 ? " waits to be cleared" : " wait to be cleared");
}

/* Adds how many slots the failure of another node would stop, if any. */
static void add_risk_clause(struct buf *clauses, const struct slot_census *slots)
{
    uint32_t most = 0, fewest = UINT32_MAX;
    for (uint32_t i = 0; i < slots->needs_count; i++) {
        most = MAX(most, slots->needs[i].slots);
        fewest = MIN(fewest, slots->needs[i].slots);
    }
    if (most > 0)
        buf_printf(begin_clause(clauses), "one more failure stops %s%u slot%s", fewest < most ? "up to " : "", most,
                   plural_s(most));
}

/* Adds a clause for each fault. Adds none if, and only if, all nodes, slots and alarms are as they should be. */
static void add_faults(struct buf *clauses, const struct slot_census *slots, const struct reports *reports)
{
    uint32_t counts[CONDITIONS] = {0};
    for (uint32_t i = 0; i < reports->count; i++)
        counts[condition_of(reports, i)]++;
    add_node_clauses(clauses, reports, counts, slots);
    add_disk_clause(clauses, reports, DISK_FULL);
    add_disk_clause(clauses, reports, DISK_NEARLY_FULL);

    bool lacks_nodes = counts[DOWN] + counts[SILENT] > 0;
    if (slots->under_replicated > 0 && !lacks_nodes)
        buf_printf(begin_clause(clauses), "a replica is missing or behind in %u slot%s", slots->under_replicated,
                   plural_s(slots->under_replicated));

    add_alarm_clause(clauses, reports, /* is_active */ true);
    add_risk_clause(clauses, slots);
}

/* ---- the sentence ----------------------------------------------------------------------------- */

/* Appends what clients notice. Returns whether all slots serve. */
static bool append_service(struct buf *out, const struct slot_census *slots)
{
    if (slots->leaderless == slots->total)
        buf_append_string(out, "Not serving: no slot has a leader.");
    else if (slots->leaderless + slots->silent == slots->total)
        buf_append_string(out, "Not serving: no slot has a leader and a majority that answer.");
    else if (slots->silent > 0)
        buf_printf(out, "Partly serving: the leader or the majority does not answer in %u of %u slots.",
                   slots->leaderless + slots->silent, slots->total);
    else if (slots->leaderless > 0)
        buf_printf(out, "Partly serving: there is no leader in %u of %u slots.", slots->leaderless, slots->total);
    else if (slots->stuck > 0)
        buf_printf(out, "Partly serving: sends cannot be stored in %u of %u slots.", slots->stuck + slots->refusing,
                   slots->total);
    else if (slots->refusing > 0)
        buf_printf(out, "Partly serving: sends are refused in %u of %u slots.", slots->refusing, slots->total);
    else
        buf_append_string(out, "Serving.");
    return slots->total > 0 && slots->leaderless + slots->silent + slots->stuck + slots->refusing == 0;
}

json_t *summary_of_cluster(const struct slot_census *slots, const struct reports *reports)
{
    struct buf text = BUF_INIT, clauses = BUF_INIT;
    bool is_serving = append_service(&text, slots);
    add_faults(&clauses, slots, reports);

    bool is_healthy = is_serving && clauses.len == 0;
    if (is_healthy && reports->count == 1)
        buf_append_string(&clauses, "the only node is healthy");
    else if (is_healthy)
        buf_printf(&clauses, "all %u nodes are healthy", reports->count);

    /* Such an alarm reports a past event, so it does not count against the health. */
    add_alarm_clause(&clauses, reports, /* is_active */ false);

    if (clauses.len > 0) {
        clauses.data[0] -= 'a' - 'A'; /* each clause begins with a small letter */
        buf_printf(&text, " %s.", buf_string(&clauses));
    }
    json_t *ret = JTREE_OBJECT({"serving", json_boolean(is_serving)}, {"healthy", json_boolean(is_healthy)},
                               {"summary", jtree_text(buf_string(&text))});
    buf_done(&text);
    buf_done(&clauses);
    return ret;
}
