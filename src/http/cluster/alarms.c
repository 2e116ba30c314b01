/* SPDX-License-Identifier: Apache-2.0 */
/* Lets an operator list and clear alarms (/v1/alarms), and writes their metrics. The node that reports an alarm is its
 * owner, and the alarm's id begins with the owner's id. The operator can send these requests to any node. The list also
 * shows background work that is overdue. */
#include <inttypes.h>
#include <stdio.h>

#include "http/cluster/handlers.h"
#include "text/jtree.h"
#include "http/cluster/jobs.h"
#include "http/cluster/metrics.h"
#include "http/cluster/reports.h"
#include "http/request/json_fields.h"
#include "http/request/reply.h"
#include "text/number.h"

/* Returns the id "<node>-<name>". */
static json_t *id_json(node_id node, const char *name)
{
    char text[64];
    (void)snprintf(text, sizeof(text), "%" PRIu64 "-%s", node, name);
    return jtree_text(text);
}

static json_t *alarm_json(node_id node, const struct node_alarm *alarm)
{
    const char *kind = node_alarm_slug((enum node_alarm_kind)alarm->kind);
    json_t *slots = json_array();
    for (uint32_t i = 0; i < alarm->slots_count; i++)
        json_array_append_new(slots, jtree_u64(alarm->slots[i]));
    return JTREE_OBJECT({"id", id_json(node, kind)}, {"kind", jtree_text(kind)}, {"node", jtree_u64(node)},
                        {"active", json_boolean(alarm->active)}, {"raised_at", jtree_u64(alarm->since_ms)},
                        {"last", jtree_u64(alarm->last_ms)}, {"count", jtree_u64(alarm->count)},
                        {"diverged_slots", slots}, {"detail", jtree_text(alarm->detail)});
}

static const char *const work_names[NODE_WORKS] = {
    [NODE_WORK_PURGE] = "purge",      [NODE_WORK_EXPIRY] = "expiry",     [NODE_WORK_REPAIR] = "repair",
    [NODE_WORK_JOB] = "job",          [NODE_WORK_RAFT_LOG] = "raft_log", [NODE_WORK_DELETE_LOG] = "delete_log",
    [NODE_WORK_CONSUMER] = "consumer"};

/* Returns, as JSON, the most overdue item of one kind of background work on a node. A negative slot means that the
 * item belongs to no slot. */
static json_t *overdue_json(node_id node, const char *work, const struct node_overdue *item)
{
    json_t *blocked_by = json_array();
    json_array_append_new(blocked_by, jtree_text(item->blocked_by));

    return JTREE_OBJECT({"id", id_json(node, work)}, {"work", jtree_text(work)}, {"node", jtree_u64(node)},
                        {"slot", jtree_u64_if_known(item->slot >= 0, (uint64_t)item->slot)},
                        {"overdue_ms", jtree_u64(item->ms)}, {"blocked_by", blocked_by});
}

void metrics_write_overdue(struct buf *out, const char *prefix, const struct node_metrics *metrics)
{
    metrics_head(out, prefix, "background_overdue_seconds", "gauge",
                 "How late this kind of background work is, such as purges; 0 if it is on time. "
                 "blocked_by gives the reason, such as replica_behind.");
    for (int work = 0; work < NODE_WORKS; work++) {
        const struct node_overdue *item = &metrics->overdue[work];
        buf_printf(out, "%sbackground_overdue_seconds{work=\"%s\",blocked_by=\"%s\"} %" PRIu64 "\n", prefix,
                   work_names[work], item->ms == 0 ? "" : item->blocked_by, (item->ms + 999) / 1000 /* rounded up */);
    }
}

/* Runs when the reports of all nodes have been collected. Replies with their alarms and overdue work, and with the
 * nodes that gave no report. The list has only one page, so "more" is false. */
static void reply_with_alarms(struct request *req, const struct reports *reports)
{
    json_t *raised = json_array(), *overdue = json_array();
    for (uint32_t at = 0; at < reports->count; at++) {
        const struct reported *reported = &reports->nodes[at];
        if (reported->failure != NULL)
            continue;

        for (uint32_t i = 0; i < reported->report.alarms_count; i++)
            json_array_append_new(raised, alarm_json(reported->node, &reported->report.alarms[i]));
        for (int work = 0; work < NODE_WORKS; work++)
            if (reported->report.overdue[work].ms != 0) /* 0: not overdue */
                json_array_append_new(overdue,
                                      overdue_json(reported->node, work_names[work], &reported->report.overdue[work]));
    }

    reply_json_take(req, 200,
                    JTREE_OBJECT({"alarms", raised}, {"overdue", overdue}, {"more", json_false()},
                                 {"unreachable", reports_unreachable_json(reports)}));
}

/* GET /v1/alarms */
void alarms_run(struct request *req)
{
    reports_collect(req, reply_with_alarms, /* arg */ NULL);
}

/* Parses the alarm id "<node>-<kind>", such as "2-slow_disk". Node ids begin at 1. */
static enum err parse_alarm_id(struct request *req, node_id *ret_node, enum node_alarm_kind *ret_kind, struct why *why)
{
    struct bytes text = req->name;
    size_t dash = 0;
    while (dash < text.len && text.data[dash] != '-')
        dash++;
    if (dash == text.len || !number_parse(bytes_of(text.data, dash), CLUSTER_NODE_ID_MAX, ret_node) || *ret_node == 0)
        return why_set(why, ERR_NOT_FOUND, "an alarm id must have the form <node>-<kind>");

    struct bytes slug = bytes_of(text.data + dash + 1, text.len - dash - 1);
    for (int kind = 0; kind < NODE_ALARM_KINDS; kind++) {
        if (bytes_is_equal(slug, bytes_of_string(node_alarm_slug((enum node_alarm_kind)kind)))) {
            *ret_kind = (enum node_alarm_kind)kind;
            return OK;
        }
    }
    return why_set(why, ERR_NOT_FOUND, "unknown kind of alarm");
}

static void on_cleared(struct request *req)
{
    if (reply_calls_error(req))
        return;
    node_call_free_result(&req->call);
    reply_json_take(req, 200, JTREE_OBJECT({"id", jtree_bytes(req->name)}, {"cleared", json_true()}));
}

/* POST /v1/alarms/{alarm_id}:clear: clears an alarm whose cause no longer exists. */
void alarm_clear_run(struct request *req)
{
    struct why why = {.err = OK};
    node_id owner = 0;
    enum node_alarm_kind kind = NODE_ALARM_NOSPACE; /* parse_alarm_id overwrites it */
    const struct jvalue *body = NULL;               /* must be an object or absent; no members are defined */

    enum err err = json_fields_parse(req, &body, &why);
    if (err == OK)
        err = parse_alarm_id(req, &owner, &kind, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    /* Only the node that raised an alarm can clear it. */
    jobs_prepare_ask(req, &req->call, owner, NODE_QUESTION_CLEAR_ALARM, bytes_of_string(node_alarm_slug(kind)));
    request_wait_calls(req, &req->call, 1, on_cleared);
}

bool metrics_is_disk_slow(struct request *req)
{
    struct node_alarm alarms[NODE_ALARM_KINDS];
    uint32_t count = node_get_alarms(http_node(req->http), alarms);
    for (uint32_t i = 0; i < count; i++)
        if (alarms[i].kind == NODE_ALARM_SLOW_DISK)
            return true;
    return false;
}

void metrics_write_alarms(struct request *req, const char *prefix)
{
    struct node_alarm *alarms = arena_alloc(&req->arena, NODE_ALARM_KINDS * sizeof(*alarms));
    uint32_t count = node_get_alarms(http_node(req->http), alarms);

    metrics_head(&req->out, prefix, "alarms", "gauge", "1 while an alarm of this kind is raised.");
    for (int kind = 0; kind < NODE_ALARM_KINDS; kind++) {
        bool is_raised = false;
        for (uint32_t i = 0; i < count; i++)
            is_raised |= alarms[i].kind == kind;
        buf_printf(&req->out, "%salarms{kind=\"%s\"} %d\n", prefix, node_alarm_slug((enum node_alarm_kind)kind),
                   is_raised);
    }
}
