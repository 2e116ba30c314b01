/* SPDX-License-Identifier: Apache-2.0 */
/* Admin routes that compact Raft logs or remove old records from delete logs ("collect"), in one slot or in all, a few
 * slots at a time. If a slot fails, the others continue, and `failed` in the reply lists it with its error. Also the
 * routes that force a full copy of a slot and that show the configuration. */
#include <stdlib.h>

#include "http/request/json_fields.h"
#include "http/cluster/handlers.h"
#include "text/jtree.h"
#include "http/request/reply.h"

/* The error of one slot. */
struct fault {
    uint32_t slot;
    enum err err;
    struct why why;
};

/* The state of a request that compacts or collects. */
struct slot_operation {
    enum node_call_kind kind;
    void (*write)(struct buf *out, uint32_t slot, const struct node_admin *admin);
    uint64_t through_index, keep; /* for COMPACT */
    bool force_floor;             /* for COLLECT */
    bool is_one_slot;
    uint32_t at, end;
    struct fault *faults; /* in arena */
    uint32_t faults_count;
};

static void write_compacted(struct buf *out, uint32_t slot, const struct node_admin *admin)
{
    for (uint32_t i = 0; i < admin->items_count; i++) {
        const struct node_admin_item *item = &admin->items[i];
        bool has_answered = item->first_before != 0;
        jtree_append_take(out, JTREE_OBJECT({"slot", jtree_u64(slot)}, {"node", jtree_u64(item->node)},
                                            {"first_index_before", jtree_known(has_answered, item->first_before)},
                                            {"first_index_after", jtree_known(has_answered, item->first_after)},
                                            {"applied_index", jtree_known(has_answered, item->applied)},
                                            {"skipped_reason", jtree_nonempty(item->skipped_reason)}));
    }
}

static void write_collected(struct buf *out, uint32_t slot, const struct node_admin *admin)
{
    jtree_append_take(out, JTREE_OBJECT({"slot", jtree_u64(slot)}, {"floor_before", jtree_u64(admin->floor_before)},
                                        {"floor_after", jtree_u64(admin->floor_after)},
                                        {"removed_count", jtree_u64(admin->removed)},
                                        {"held_by", jtree_u64s(admin->held_by, admin->held_by_count)}));
}

static void finish(struct request *req)
{
    const struct slot_operation *order = req->state;
    struct buf *out = &req->out;
    buf_append_string(out, "],\"failed\":[");
    for (uint32_t i = 0; i < order->faults_count; i++) {
        const struct fault *fault = &order->faults[i];
        json_t *json = JTREE_OBJECT({"slot", jtree_u64(fault->slot)});
        jtree_append_take(out, reply_add_problem(json, fault->err, &fault->why));
    }
    buf_append_string(out, "]}");
    reply_send(req, 200, MEDIA_JSON);
}

static void order_some(struct request *req);

/* Writes the results of the last batch of slots, and then starts the next batch or replies. */
static void some_done(struct request *req)
{
    struct slot_operation *order = req->state;
    if (order->is_one_slot && reply_calls_error(req))
        return;

    for (uint32_t i = 0; i < req->calls_count; i++) {
        struct node_call *call = &req->calls[i];
        if (call->err != OK) {
            order->faults[order->faults_count++] =
                (struct fault){.slot = call->slot, .err = call->err, .why = call->why};
            continue;
        }
        assert(call->admin != NULL);
        order->write(&req->out, call->slot, call->admin);
        free(call->admin);
    }

    if (order->at == order->end)
        finish(req);
    else
        order_some(req);
}

/* Starts the calls for the next batch of slots. */
static void order_some(struct request *req)
{
    struct slot_operation *order = req->state;
    uint32_t count = order->end - order->at;
    if (count > HTTP_OPERATION_SLOTS_AT_ONCE)
        count = HTTP_OPERATION_SLOTS_AT_ONCE;

    struct node_call *calls = arena_alloc(&req->arena, count * sizeof(*calls));
    for (uint32_t i = 0; i < count; i++) {
        request_prepare_call(req, &calls[i], order->kind, order->at + i);
        if (order->kind == NODE_CALL_COMPACT) {
            calls[i].compact.through_index = order->through_index;
            calls[i].compact.keep = order->keep;
        } else {
            calls[i].collect.force_floor = order->force_floor;
        }
    }

    order->at += count;
    request_wait_calls(req, calls, count, some_done);
}

/* Starts the operation in all slots, or with is_one_slot only in slot order->at. */
static void start(struct request *req, struct slot_operation *order)
{
    uint32_t slots = node_slot_count(http_node(req->http));
    order->end = order->is_one_slot ? order->at + 1 : slots;
    order->faults = arena_alloc(&req->arena, (order->end - order->at) * sizeof(*order->faults));

    req->state = order;
    buf_append_string(&req->out, "{\"items\":[");
    order_some(req);
}

void compact_log_run(struct request *req)
{
    struct why why = {.err = OK};
    const struct jvalue *body = NULL;
    struct slot_operation *order = arena_zero(&req->arena, sizeof(*order));
    order->kind = NODE_CALL_COMPACT;
    order->write = write_compacted;

    uint64_t slot = 0, slots = node_slot_count(http_node(req->http));
    enum err err = json_fields_parse(req, &body, &why);
    if (err == OK)
        err = json_fields_number(body, "through_index", 1, HTTP_MAX_INTEGER, &order->through_index, NULL, &why);
    if (err == OK)
        err = json_fields_number(body, "keep", 0, HTTP_MAX_INTEGER, &order->keep, NULL, &why);
    if (err == OK)
        err = json_fields_number(body, "slot", 0, slots - 1, &slot, &order->is_one_slot, &why);
    if (err == OK && order->through_index != 0 && !order->is_one_slot)
        err = why_set(&why, ERR_BAD_PARAMETER, "'through_index' needs 'slot': each slot has its own log");
    order->at = (uint32_t)slot;

    if (err != OK)
        reply_problem(req, err, &why);
    else
        start(req, order);
}

void collect_delete_log_run(struct request *req)
{
    struct why why = {.err = OK};
    const struct jvalue *body = NULL;
    uint32_t slots = node_slot_count(http_node(req->http));
    struct slot_operation *order = arena_zero(&req->arena, sizeof(*order));
    order->kind = NODE_CALL_COLLECT;
    order->write = write_collected;

    uint64_t slot = 0;
    enum err err = json_fields_parse(req, &body, &why);
    if (err == OK)
        err = json_fields_bool(body, "force_floor", &order->force_floor, &why);
    if (err == OK)
        err = json_fields_number(body, "slot", 0, slots - 1, &slot, &order->is_one_slot, &why);
    order->at = (uint32_t)slot;

    if (err != OK)
        reply_problem(req, err, &why);
    else
        start(req, order);
}

/* ---- full copy of a slot --------------------------------------------------------------------- */
static void full_sync_done(struct request *req)
{
    if (reply_calls_error(req))
        return;
    reply_json_take(req, 202,
                    JTREE_OBJECT({"slot", jtree_u64(req->slot)}, {"node", jtree_u64(req->call.full_sync.node)},
                                 {"accepted", json_true()}));
}

void full_sync_run(struct request *req)
{
    struct why why = {.err = OK};
    const struct jvalue *body = NULL;
    uint64_t to = 0;
    bool has_node = false;

    enum err err = json_fields_parse(req, &body, &why);
    if (err == OK)
        err = json_fields_number(body, "node", 1, UINT16_MAX, &to, &has_node, &why);
    if (err == OK && !has_node)
        err = why_set(&why, ERR_BAD_PARAMETER, "'node' is needed");
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    request_prepare_call(req, &req->call, NODE_CALL_FULL_SYNC, req->slot);
    req->call.full_sync.node = (node_id)to;
    request_wait_calls(req, &req->call, 1, full_sync_done);
}

/* ---- configuration ----------------------------------------------------------------------------------- */
void config_run(struct request *req)
{
    json_t *values = json_array();

    /* A reload replaces the values, and frees the old ones. */
    mutex_lock(&req->http->config_lock);
    for (uint32_t i = 0; i < req->http->options.config_count; i++) {
        const struct http_config_value *value = &req->http->options.config[i];
        json_t *later = value->after_restart == NULL ? NULL : jtree_text(value->after_restart);
        json_array_append_new(values, JTREE_OBJECT({"key", jtree_text(value->key)}, {"value", jtree_text(value->value)},
                                                   {"source", jtree_text(value->source)},
                                                   {"reloadable", json_boolean(value->is_reloadable)},
                                                   {"after_restart", later}));
    }
    mutex_unlock(&req->http->config_lock);

    if (json_array_size(values) == 0) {
        json_decref(values);
        struct why why;
        why_set(&why, ERR_NOT_SUPPORTED, "the configuration is not available");
        reply_problem(req, ERR_NOT_SUPPORTED, &why);
        return;
    }
    reply_json_take(req, 200, JTREE_OBJECT({"values", values}));
}
