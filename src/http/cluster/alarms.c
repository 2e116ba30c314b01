/* SPDX-License-Identifier: Apache-2.0 */
/* The routes below /v1/alarms, and the metrics of alarms. Each node lists and clears only its own alarms; their ids
 * begin with the node's id. Overdue background work is listed together with them. */
#include <stdio.h>

#include "http/cluster/handlers.h"
#include "text/jtree.h"
#include "http/cluster/metrics.h"
#include "http/request/json_fields.h"
#include "http/request/reply.h"
#include "text/number.h"

/* Returns the id "<node>-<name>". */
static json_t *id_json(node_id node, const char *name)
{
    char text[64];
    (void)snprintf(text, sizeof(text), "%llu-%s", (unsigned long long)node, name);
    return jtree_text(text);
}

static json_t *alarm_json(node_id node, const struct node_alarm *alarm)
{
    const char *kind = node_alarm_slug((enum node_alarm_kind)alarm->kind);
    json_t *slots = json_array();
    for (uint32_t i = 0; i < alarm->slots_count; i++)
        json_array_append_new(slots, jtree_u64(alarm->slots[i]));
    return JTREE_OBJECT({"id", id_json(node, kind)}, {"kind", jtree_text(kind)}, {"node", jtree_u64(node)},
                        {"active", json_boolean(alarm->active)}, {"since", jtree_u64(alarm->since_ms)},
                        {"last", jtree_u64(alarm->last_ms)}, {"count", jtree_u64(alarm->count)}, {"slots", slots},
                        {"detail", jtree_text(alarm->detail)});
}

static const char *const work_names[NODE_WORKS] = {
    [NODE_WORK_PURGE] = "purge",      [NODE_WORK_EXPIRY] = "expiry",     [NODE_WORK_REPAIR] = "repair",
    [NODE_WORK_JOB] = "job",          [NODE_WORK_RAFT_LOG] = "raft_log", [NODE_WORK_DELETE_LOG] = "delete_log",
    [NODE_WORK_CONSUMER] = "consumer"};

static json_t *overdue_json(node_id node, const char *work, const struct node_overdue *item)
{
    return JTREE_OBJECT({"id", id_json(node, work)}, {"work", jtree_text(work)}, {"node", jtree_u64(node)},
                        {"slot", jtree_known(item->slot >= 0, (uint64_t)item->slot)},
                        {"overdue_ms", jtree_u64(item->ms)}, {"blocked_by", jtree_text(item->blocked_by)});
}

void metrics_write_overdue(struct buf *out, const char *prefix, const struct node_metrics *metrics)
{
    metrics_head(out, prefix, "background_overdue_seconds", "gauge",
                 "By how much the oldest item of this kind of background work is late; 0: none is.");
    for (int work = 0; work < NODE_WORKS; work++) {
        const struct node_overdue *item = &metrics->overdue[work];
        buf_printf(out, "%sbackground_overdue_seconds{work=\"%s\",blocked_by=\"%s\"} %llu\n", prefix, work_names[work],
                   item->ms == 0 ? "" : item->blocked_by, (unsigned long long)((item->ms + 999) / 1000));
    }
}

void alarms_run(struct request *req)
{
    struct node *node = http_node(req->http);
    struct node_alarm *alarms = arena_alloc(&req->arena, NODE_ALARM_KINDS * sizeof(*alarms));
    struct node_metrics *metrics = arena_alloc(&req->arena, sizeof(*metrics));
    uint32_t count = node_get_alarms(node, alarms);
    node_get_metrics(node, metrics);
    json_t *raised = json_array(), *overdue = json_array();
    for (uint32_t i = 0; i < count; i++)
        json_array_append_new(raised, alarm_json(node_self(node), &alarms[i]));
    for (int work = 0; work < NODE_WORKS; work++) {
        const struct node_overdue *item = &metrics->overdue[work];
        if (item->ms != 0)
            json_array_append_new(overdue, overdue_json(node_self(node), work_names[work], item));
    }
    reply_json_take(req, 200, JTREE_OBJECT({"alarms", raised}, {"overdue", overdue}, {"more", json_false()}));
}

/* Parses the alarm id "<node>-<kind>" of the path. Fails if the alarm belongs to another node. */
static enum err read_alarm_id(struct request *req, enum node_alarm_kind *ret_kind, struct why *why)
{
    struct bytes text = req->name;
    size_t dash = 0;
    uint64_t id = 0;
    while (dash < text.len && text.data[dash] != '-')
        dash++;
    if (dash == text.len || !number_parse(bytes_of(text.data, dash), UINT16_MAX, &id))
        return why_set(why, ERR_NOT_FOUND, "an alarm id must have the form <node>-<kind>");
    struct bytes slug = bytes_of(text.data + dash + 1, text.len - dash - 1);
    if (id != node_self(http_node(req->http)))
        return why_set(why, ERR_NOT_FOUND,
                       "this alarm belongs to node %llu, but this is node %llu; send the request to that node",
                       (unsigned long long)id, (unsigned long long)node_self(http_node(req->http)));
    for (int kind = 0; kind < NODE_ALARM_KINDS; kind++) {
        if (bytes_is_equal(slug, bytes_of_string(node_alarm_slug((enum node_alarm_kind)kind)))) {
            *ret_kind = (enum node_alarm_kind)kind;
            return OK;
        }
    }
    return why_set(why, ERR_NOT_FOUND, "unknown kind of alarm");
}

void alarm_clear_run(struct request *req)
{
    struct why why = {.err = OK};
    enum node_alarm_kind kind = NODE_ALARM_NOSPACE;
    const struct jvalue *body = NULL; /* must be an object or absent; no members are defined */
    enum err err = json_fields_parse(req, &body, &why);
    if (err == OK)
        err = read_alarm_id(req, &kind, &why);
    if (err == OK)
        err = node_clear_alarm(http_node(req->http), kind, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }
    reply_json_take(req, 200, JTREE_OBJECT({"id", jtree_bytes(req->name)}, {"cleared", json_true()}));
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
