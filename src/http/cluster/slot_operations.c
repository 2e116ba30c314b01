/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP routes with which an administrator maintains slots, under /v1/admin:
 * - log:compact removes applied entries from Raft logs.
 * - delete-log:collect removes old records from delete logs.
 * - slots/{slot}:full-sync replaces one node's copy of a slot.
 * - config shows the node's options.
 *
 * The first two work on one slot, or on all slots, a few at a time. If a slot fails, the others continue, and `failed`
 * in the reply lists the slot with its error. */
#include <stdlib.h>

#include "http/request/json_fields.h"
#include "http/cluster/handlers.h"
#include "text/jtree.h"
#include "http/request/reply.h"

struct failure {
    uint32_t slot;
    enum err err;
    struct why why;
};

/* The state of a request that compacts or collects. */
struct slot_operation {
    enum node_call_kind kind;
    void (*write_result)(struct buf *out, uint32_t slot, const struct node_admin *admin); /* appends a slot's result */
    uint64_t through_index, keep;                                                         /* for COMPACT */
    bool force_floor;                                                                     /* for COLLECT */
    bool is_one_slot;
    uint32_t next_slot, end_slot; /* the slots from next_slot to end_slot - 1 have not been started */
    struct failure *failures;     /* in arena */
    uint32_t failures_count;
};

/* Appends the result of compacting one slot's Raft log to "items": one JSON object for each node of the slot. */
static void write_compacted(struct buf *out, uint32_t slot, const struct node_admin *admin)
{
    for (uint32_t i = 0; i < admin->items_count; i++) {
        const struct node_admin_item *item = &admin->items[i];
        bool has_answered = item->first_before != 0; /* 0: the node did not answer */
        jtree_append_take(out,
                          JTREE_OBJECT({"slot", jtree_u64(slot)}, {"node", jtree_u64(item->node)},
                                       {"first_index_before", jtree_u64_if_known(has_answered, item->first_before)},
                                       {"first_index_after", jtree_u64_if_known(has_answered, item->first_after)},
                                       {"applied_index", jtree_u64_if_known(has_answered, item->applied)},
                                       {"skipped_reason", jtree_nonempty(item->skipped_reason)}));
    }
}

/* Appends the result of collecting one slot's delete log to "items". held_by lists the nodes that have not applied
 * all old records. */
static void write_collected(struct buf *out, uint32_t slot, const struct node_admin *admin)
{
    jtree_append_take(out, JTREE_OBJECT({"slot", jtree_u64(slot)}, {"floor_before", jtree_u64(admin->floor_before)},
                                        {"floor_after", jtree_u64(admin->floor_after)},
                                        {"removed_count", jtree_u64(admin->removed)},
                                        {"held_by", jtree_u64s(admin->held_by, admin->held_by_count)}));
}

/* Closes the array "items" that start_operation has begun, adds the slots that have failed, and replies. */
static void finish_operation(struct request *req)
{
    const struct slot_operation *operation = req->state;
    struct buf *out = &req->out;
    buf_append_string(out, "],\"failed\":[");
    for (uint32_t i = 0; i < operation->failures_count; i++) {
        const struct failure *failure = &operation->failures[i];
        json_t *json = JTREE_OBJECT({"slot", jtree_u64(failure->slot)});
        reply_note_item_error(req, failure->err);
        jtree_append_take(out, reply_add_problem(json, failure->err, &failure->why));
    }
    buf_append_string(out, "]}");
    reply_send(req, 200, MEDIA_JSON);
}

static void start_batch(struct request *req);

/* Runs when the calls of a batch of slots have ended. Writes their results, and then starts the next batch or
 * replies. If the request is for one slot, that slot's error becomes the error of the request. */
static void on_batch_done(struct request *req)
{
    struct slot_operation *operation = req->state;
    if (operation->is_one_slot && reply_calls_error(req))
        return;

    for (uint32_t i = 0; i < req->calls_count; i++) {
        struct node_call *call = &req->calls[i];
        if (call->err != OK) {
            operation->failures[operation->failures_count++] =
                (struct failure){.slot = call->slot, .err = call->err, .why = call->why};
            continue;
        }

        assert(call->admin != NULL);
        operation->write_result(&req->out, call->slot, call->admin);
        free(call->admin);
        req->is_partly_applied = true;
    }

    if (operation->next_slot == operation->end_slot)
        finish_operation(req);
    else
        start_batch(req);
}

static void start_batch(struct request *req)
{
    struct slot_operation *operation = req->state;
    uint32_t count = operation->end_slot - operation->next_slot;
    if (count > HTTP_OPERATION_SLOTS_AT_ONCE)
        count = HTTP_OPERATION_SLOTS_AT_ONCE;

    struct node_call *calls = arena_alloc(&req->arena, count * sizeof(*calls));
    for (uint32_t i = 0; i < count; i++) {
        request_prepare_call(req, &calls[i], operation->kind, operation->next_slot + i);
        if (operation->kind == NODE_CALL_COMPACT) {
            calls[i].compact.through_index = operation->through_index;
            calls[i].compact.keep = operation->keep;
        } else {
            calls[i].collect.force_floor = operation->force_floor;
        }
    }

    operation->next_slot += count;
    request_wait_calls(req, calls, count, on_batch_done);
}

/* Starts the operation in all slots, or with is_one_slot only in operation->next_slot. */
static void start_operation(struct request *req, struct slot_operation *operation)
{
    uint32_t slots = node_slot_count(http_node(req->http));
    operation->end_slot = operation->is_one_slot ? operation->next_slot + 1 : slots;
    operation->failures =
        arena_alloc(&req->arena, (operation->end_slot - operation->next_slot) * sizeof(*operation->failures));

    req->state = operation;
    buf_append_string(&req->out, "{\"items\":[");
    start_batch(req);
}

/* POST /v1/admin/log:compact: removes applied entries from Raft logs. The JSON body has three optional fields:
 * - slot: compact only this slot, instead of all slots.
 * - through_index: remove no entry after this index. Needs `slot`. If absent, operation->through_index is 0 (no limit).
 * - keep: leave at least this many of the newest entries. */
void compact_log_run(struct request *req)
{
    struct why why = {.err = OK};
    const struct jvalue *body = NULL;
    struct slot_operation *operation = arena_zero(&req->arena, sizeof(*operation));
    operation->kind = NODE_CALL_COMPACT;
    operation->write_result = write_compacted;

    uint64_t slot = 0, slots = node_slot_count(http_node(req->http));
    enum err err = json_fields_parse(req, &body, &why);
    if (err == OK)
        err = json_fields_number(body, "through_index", 1, HTTP_MAX_INTEGER, &operation->through_index,
                                 /* ret_has */ NULL, &why);
    if (err == OK)
        err = json_fields_number(body, "keep", 0, HTTP_MAX_INTEGER, &operation->keep, /* ret_has */ NULL, &why);
    if (err == OK)
        err = json_fields_number(body, "slot", 0, slots - 1, &slot, /* ret_has */ &operation->is_one_slot, &why);
    if (err == OK && operation->through_index != 0 && !operation->is_one_slot)
        err = why_set(&why, ERR_BAD_PARAMETER, "'through_index' needs 'slot': each slot has its own log");
    operation->next_slot = (uint32_t)slot; /* without "slot", all slots are visited from 0 on */

    if (err != OK)
        reply_problem(req, err, &why);
    else
        start_operation(req, operation);
}

/* POST /v1/admin/delete-log:collect: removes old records from the delete log of one slot, or of all. With
 * `force_floor`, it also removes records that some nodes have not applied. */
void collect_delete_log_run(struct request *req)
{
    struct why why = {.err = OK};
    const struct jvalue *body = NULL;
    uint32_t slots = node_slot_count(http_node(req->http));
    struct slot_operation *operation = arena_zero(&req->arena, sizeof(*operation));
    operation->kind = NODE_CALL_COLLECT;
    operation->write_result = write_collected;

    uint64_t slot = 0;
    enum err err = json_fields_parse(req, &body, &why);
    if (err == OK)
        err = json_fields_bool(body, "force_floor", &operation->force_floor, &why);
    if (err == OK)
        err = json_fields_number(body, "slot", 0, slots - 1, &slot, /* ret_has */ &operation->is_one_slot, &why);
    operation->next_slot = (uint32_t)slot; /* without "slot", all slots are visited from 0 on */

    if (err != OK)
        reply_problem(req, err, &why);
    else
        start_operation(req, operation);
}

/* ---- full sync of a slot --------------------------------------------------------------------- */

/* Runs when the request for a full install was accepted or has failed. It does not wait for the install, hence the
 * 202. */
static void on_full_sync_answered(struct request *req)
{
    if (reply_calls_error(req))
        return;
    reply_json_take(req, 202,
                    JTREE_OBJECT({"slot", jtree_u64(req->slot)}, {"node", jtree_u64(req->call.full_sync.node)},
                                 {"accepted", json_true()}));
}

/* POST /v1/admin/slots/{slot}:full-sync: has the replica on `node` replaced by a full install. */
void full_sync_run(struct request *req)
{
    struct why why = {.err = OK};
    const struct jvalue *body = NULL;
    uint64_t target = 0;
    bool has_node = false;

    enum err err = json_fields_parse(req, &body, &why);
    if (err == OK)
        err = json_fields_number(body, "node", 1, CLUSTER_NODE_ID_MAX, &target, &has_node, &why);
    if (err == OK && !has_node)
        err = why_set(&why, ERR_BAD_PARAMETER, "'node' is needed");
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    request_prepare_call(req, &req->call, NODE_CALL_FULL_SYNC, req->slot);
    req->call.full_sync.node = (node_id)target;
    request_wait_calls(req, &req->call, 1, on_full_sync_answered);
}

/* ---- configuration ----------------------------------------------------------------------------------- */

/* GET /v1/admin/config: replies with each option of this node, its value, and where that value comes from.
 * "after_restart" is a changed value that takes effect only at the next start. */
void config_run(struct request *req)
{
    json_t *values = json_array();

    /* Hold the lock, because a reload replaces the values and frees the old ones. */
    mutex_lock(&req->http->config_lock);
    for (uint32_t i = 0; i < req->http->options.config_count; i++) {
        const struct http_config_value *value = &req->http->options.config[i];
        json_t *after_restart = value->after_restart == NULL ? NULL : jtree_text(value->after_restart);
        json_array_append_new(values, JTREE_OBJECT({"key", jtree_text(value->key)}, {"value", jtree_text(value->value)},
                                                   {"source", jtree_text(value->source)},
                                                   {"reloadable", json_boolean(value->is_reloadable)},
                                                   {"after_restart", after_restart}));
    }
    mutex_unlock(&req->http->config_lock);

    /* There are no values if the HTTP server was started without options.config. lethed always sets it. */
    if (json_array_size(values) == 0) {
        json_decref(values);
        struct why why;
        why_set(&why, ERR_NOT_SUPPORTED, "the configuration is not available");
        reply_problem(req, ERR_NOT_SUPPORTED, &why);
        return;
    }
    reply_json_take(req, 200, JTREE_OBJECT({"values", values}));
}
