/* SPDX-License-Identifier: Apache-2.0 */
/* Forwards calls to another node, usually the slot's leader, and receives forwarded calls. A call travels as a
 * request and its result as a response (wire/call.h). query.c does the same for reads.
 *
 * A request is never resent blindly: if the link breaks before the response, the outcome is unknown. A command that
 * the other node has refused was certainly not applied. If the refusal names another leader, the call is sent there,
 * at most FORWARD_HOPS_MAX times in all.
 *
 * A request that arrives here becomes a call of this node, with this node's limits.
 *
 * A link can stall, and deliver a request long after its client has given up and gone on. The request could then delete
 * or replace what came later. So a call that changes something carries its send time, and is refused if it arrives
 * late (time/late.h). If it was for a leader, its sender starts it again while the client still waits. */
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/origin.h"
#include "node/calls/admin_codec.h"
#include "node/calls/state.h"
#include "node/limits.h"
#include "node/time/late.h"
#include "sys/log.h"
#include "wire/call.h"
#include "wire/command.h"
#include "wire/limits.h"
#include "wire/level.h"

enum {
    FORWARD_HOPS_MAX = 3,
    FAULT_LOG_MS = 100 /* least time between two log lines about failed calls */
};
static_assert((int)FORWARD_HOPS_MAX <= (int)WIRE_HOPS_MAX, "the other node must accept it");

/* ---- requests to other nodes ----------------------------------------------------------------- */

static bool is_changing_question(struct bytes question)
{
    struct reader reader = reader_of(question);
    uint8_t what = reader_u8(&reader);
    return what == NODE_QUESTION_CANCEL || what == NODE_QUESTION_COMPACT || what == NODE_QUESTION_CLEAR_ALARM;
}

/* Whether the call must not be carried out if it arrives late. */
static bool needs_send_time(const struct node_call *call)
{
    switch (call->kind) {
    case NODE_CALL_COMMAND:
        return command_kind_of(blob_bytes(call->command)) != COMMAND_APPEND; /* an append destroys nothing */
    case NODE_CALL_QUESTION:
        return call->command != NULL && is_changing_question(blob_bytes(call->command));
    case NODE_CALL_TRANSFER:
    case NODE_CALL_COMPACT:
    case NODE_CALL_FULL_SYNC:
    case NODE_CALL_COLLECT:
    case NODE_CALL_MEMBER:
        return true;
    case NODE_CALL_ANNOUNCE: /* its table has a revision */
    case NODE_CALL_READ:
    case NODE_CALL_REPLICAS:
    case NODE_CALL_SLOT:
    case NODE_CALL_CHECK:
    case NODE_CALL_PLACEMENT:
    case NODE_CALL_GONE:
    case NODE_CALL_KINDS:
        break;
    }
    return false;
}

bool forward_call(struct group *group, struct node_call *call, node_id to)
{
    /* Forwarding a command that this node has already proposed could apply it twice */
    assert(call->kind != NODE_CALL_COMMAND || call->priv.stage != WAITER_PROPOSED);
    struct node *node = group->node;
    if (call->priv.hops >= FORWARD_HOPS_MAX || call->deadline_ms <= node->now_ms)
        return false;

    struct buf body = BUF_INIT;
    uint64_t left_ms = call->deadline_ms - node->now_ms;
    bool is_command = call->kind == NODE_CALL_COMMAND;
    enum call_kind kind = CALL_COMMAND;
    if (call->kind == NODE_CALL_READ) {
        kind = CALL_QUERY;
        query_encode_request(&body, call, node_level_is_reached(group->node, WIRE_LEVEL_3));
    } else if (!is_command) {
        kind = CALL_ADMIN;
        admin_encode_request(&body, call);
    }

    /* `id` pairs the response with this request. request_id and trace_id identify the client's request in logs. */
    struct call_request request = {.id = ++node->calls->last_request_id,
                                   .kind = kind,
                                   .hops = (uint8_t)(call->priv.hops + 1),
                                   .slot = call->slot,
                                   .deadline_ms = left_ms > UINT32_MAX ? UINT32_MAX : (uint32_t)left_ms,
                                   .sent_ms = needs_send_time(call) ? late_send_time(node) : 0,
                                   .body = is_command ? blob_bytes(call->command) : buf_bytes(&body),
                                   .request_id = bytes_of_string(node_origin_id(call)),
                                   .trace_id = bytes_of_string(node_origin_trace(call))};
    bool did_send = node->world.send_request(node->world.arg, to, &request);
    buf_done(&body);
    if (!did_send)
        return false;

    call->priv.hops++;
    call->priv.id = request.id;
    call->priv.forwarded_to = to;
    waiter_set_stage(node, call, WAITER_FORWARDED);
    list_append(&node->calls->forwarded, &call->priv.link);
    (void)map_put_u64(node->calls->forwarded_by_id, request.id, call);
    return true;
}

void forward_stop_waiting(struct node *node, const struct node_call *call)
{
    (void)map_remove_u64(node->calls->forwarded_by_id, call->priv.id);
}

void forward_lost(struct node *node, node_id peer)
{
    LIST_EACH (item, &node->calls->forwarded) {
        struct node_call *call = CALL_OF(item);
        if (call->priv.forwarded_to != peer)
            continue;
        if (call->kind == NODE_CALL_READ) {
            query_ask_another(node_group(node, call->slot), call, "the link to it broke");
        } else {
            waiter_finish(node, call, ERR_OUTCOME_UNKNOWN,
                          call->kind == NODE_CALL_QUESTION ? "the link to that node broke before it answered"
                                                           : "the link to the leader broke before it answered");
        }
    }
}

/* Whether the call is for the node that it was sent to, whoever leads. The answer of another would be taken for its. */
static bool is_for_one_node(const struct node_call *call)
{
    return call->kind == NODE_CALL_QUESTION || call->kind == NODE_CALL_ANNOUNCE;
}

/* Returns how long a call waits for a former leader. One that was heard just now has handed the slot over, and will
 * answer, however busy it is. One that was replaced by an election has been silent for longer. */
static uint64_t grace_ms_of(const struct node *node, node_id former)
{
    const struct peer *peer = node_find_peer(node, former);
    bool was_just_heard = peer != NULL && node->now_ms - peer->contact_ms < NODE_SECOND_MS;
    return was_just_heard ? NODE_PEER_SILENT_MS : NODE_FORWARD_GRACE_MS;
}

/* Called when the slot has a new leader. Handles the calls that still wait for a response from a former leader, which
 * either answers soon or is cut off and never answers. A read is simply sent again, to the new leader. Any other call
 * may already have had an effect, and must not be repeated. Its deadline is shortened, so that its client does not wait
 * long in vain. */
void forward_leader_changed(struct group *group)
{
    struct node *node = group->node;
    node_id leader = atomic_load(&group->holds) ? group->leader : group->reported_leader;
    LIST_EACH (item, &node->calls->forwarded) { /* a read that is sent again moves to the end of the list */
        struct node_call *call = CALL_OF(item);
        if (call->slot != group->slot || call->priv.forwarded_to == leader)
            continue;
        if (is_for_one_node(call))
            continue;

        if (call->kind == NODE_CALL_READ)
            query_leader_changed(group, call);
        else
            waiter_shorten_deadline(node, call, node->now_ms + grace_ms_of(node, call->priv.forwarded_to));
    }
}

void forward_end(struct node *node, enum node_call_kind kind)
{
    struct list *item = node->calls->forwarded.next;
    while (item != &node->calls->forwarded) {
        struct node_call *call = CALL_OF(item);
        if (call->kind == kind) {
            waiter_finish(node, call, ERR_STOPPING, NULL);
            item = node->calls->forwarded.next; /* start again: on_done may have ended other calls in the list */
        } else {
            item = item->next;
        }
    }
}

/* Ends a call that this node has forwarded, with the result or the error text of the other node's response. err is the
 * outcome to report: normally response->err, but the caller may have translated it for the client. */
static void finish_with_response(struct node *node, struct node_call *call, const struct call_response *response,
                                 enum err err)
{
    call->served_by = response->served_by;
    call->applied_index = response->applied_index;
    if (err == OK && call->kind == NODE_CALL_TRANSFER)
        call->transfer.to = response->leader; /* the new leader */
    if (err == OK && !node_call_decode_result(response->result, call))
        err = ERR_OUTCOME_UNKNOWN; /* carried out, but the result cannot be decoded */

    /* The text of the error in the response has no terminating NUL. */
    char text[256];
    size_t len = response->text.len < sizeof(text) ? response->text.len : sizeof(text) - 1;
    if (len > 0)
        memcpy(text, response->text.data, len);
    text[len] = 0;
    waiter_finish(node, call, err, len == 0 ? NULL : text);
}

void node_receive_response(struct node *node, node_id from, const struct call_response *response)
{
    ASSERT_THREAD(&node->loop);
    struct node_call *call = map_find_u64(node->calls->forwarded_by_id, response->id);
    if (call == NULL || call->priv.forwarded_to != from)
        return; /* the call has ended, or another node was asked */

    timing_merge(&call->timing, response->spent_us, node_now_us(node));
    if (call->kind == NODE_CALL_READ) {
        query_response(node_group(node, call->slot), call, response);
        return;
    }

    enum err err = response->err;
    bool is_for_leader = !is_for_one_node(call) && !call->priv.is_part; /* each part of a fan-out has its own node */

    bool names_third_node = response->leader != 0 && response->leader != from && response->leader != node->options.id;
    if (is_for_leader && err_kind(err) == ERR_KIND_REFUSED && names_third_node) {
        if (route_end_if_abandoned(node, call))
            return;
        forward_stop_waiting(node, call);
        list_remove(&call->priv.link);
        if (forward_call(node_group(node, call->slot), call, response->leader))
            return;
    }

    /* The call was not sent on: no other leader was named, or the sending failed. If the refusal is only temporary, let
     * the call wait here and start again. ERR_CONFIG_PENDING means that the slot is changing its members. */
    bool does_not_lead = err == ERR_NO_LEADER || err == ERR_NOT_LEADER || err == ERR_TRANSFERRING;
    bool starts_or_stops = err == ERR_STARTING || err == ERR_STOPPING;
    bool may_succeed_soon = does_not_lead || starts_or_stops || err == ERR_CONFIG_PENDING;
    if (is_for_leader && may_succeed_soon) {
        forward_stop_waiting(node, call);
        list_remove(&call->priv.link); /* does nothing if the call was removed above */
        if (leaderless_wait_to_retry(node_group(node, call->slot), call))
            return;
    }

    if (is_for_leader && starts_or_stops)
        err = ERR_NO_LEADER; /* the client must not think that this node is starting or stopping */

    finish_with_response(node, call, response, err);
}

/* ---- requests from other nodes --------------------------------------------------------------- */

/* A call that this node carries out for another node, which has sent the request with this id. */
struct remote_call {
    struct node_call call;
    struct node *node;
    node_id from;
    uint64_t id;
    char request_id[ORIGIN_ID_MAX_BYTES + 1], trace_id[ORIGIN_TRACE_BYTES + 1];
};

/* Sends the response for a call from the node `to` that has ended or was refused. id: the id of its request. */
static void send_response_for(struct node *node, node_id to, uint64_t id, const struct node_call *call)
{
    struct buf encoded = BUF_INIT;
    node_call_encode_result(&encoded, call);
    struct call_response response = {.id = id,
                                     .err = call->err,
                                     .leader = call->leader,
                                     .served_by = call->served_by,
                                     .applied_index = call->applied_index,
                                     .text = call->err == OK ? BYTES_NONE : bytes_of_string(call->why.text),
                                     .result = buf_bytes(&encoded)};
    memcpy(response.spent_us, call->timing.spent_us, sizeof(response.spent_us));

    /* If the response cannot be sent, the other node ends its call at the deadline or when the link breaks. */
    if (!node->world.send_response(node->world.arg, to, &response))
        STAT_ADD(node, packets_dropped_total, 1);
    buf_done(&encoded);
}

/* Logs a forwarded call with the id of the client's request: failures of this node as errors, most admin calls that
 * change something at level info, and other calls at level debug. */
static void log_remote_call(const struct remote_call *remote)
{
    const struct node_call *call = &remote->call;
    bool is_admin_change = call->kind == NODE_CALL_TRANSFER || call->kind == NODE_CALL_FULL_SYNC ||
                           call->kind == NODE_CALL_COMPACT || call->kind == NODE_CALL_COLLECT ||
                           call->kind == NODE_CALL_MEMBER;
    bool is_fault = err_kind(call->err) == ERR_KIND_BROKEN;

    if (is_fault) {
        log_every(FAULT_LOG_MS, LOG_LEVEL_ERROR, "node", "a call from another node failed",
                  "slot=%u peer=%" PRIu64 " code=%s why=%s " ORIGIN_FIELDS, call->slot, remote->from,
                  err_slug(call->err), LOG_QUOTED(call->why.text), ORIGIN_ARGS(remote->request_id, remote->trace_id));
    } else if (is_admin_change) {
        log_info("node", "an admin request from another node", "slot=%u peer=%" PRIu64 " result=%s " ORIGIN_FIELDS,
                 call->slot, remote->from, err_slug(call->err), ORIGIN_ARGS(remote->request_id, remote->trace_id));
    } else {
        log_debug("node", "a call from another node", "slot=%u peer=%" PRIu64 " result=%s " ORIGIN_FIELDS, call->slot,
                  remote->from, err_slug(call->err), ORIGIN_ARGS(remote->request_id, remote->trace_id));
    }
}

/* Copies the ids of the client's request, so that the log lines of both nodes have them. */
static void copy_trace_ids(struct remote_call *remote, const struct call_request *request)
{
    /* call_decode_request has checked the lengths. The buffers were zeroed by forward_receive, so the copies end with
     * a NUL. */
    if (request->request_id.len > 0)
        memcpy(remote->request_id, request->request_id.data, request->request_id.len);
    if (request->trace_id.len > 0)
        memcpy(remote->trace_id, request->trace_id.data, request->trace_id.len);
    remote->call.request_id = remote->request_id;
    remote->call.trace_id = remote->trace_id;
}

static void remote_done(struct node_call *call, void *arg)
{
    struct remote_call *remote = arg;
    log_remote_call(remote);
    send_response_for(remote->node, remote->from, remote->id, call);
    node_call_free_result(call);
    free(remote);
}

/* Fills the call from the request. Returns false if the request is malformed.
 *
 * A command is decoded completely, because a malformed command in the log would halt the slot on every replica.
 * COMMAND_MEMBERS is rejected: it sets the list of members, which only the leader may do. A wrong list could stop all
 * nodes. */
static bool decode_request(struct node *node, const struct call_request *request, struct node_call *call)
{
    if (request->kind == CALL_COMMAND) {
        struct command command;
        enum err err = command_decode(request->body, &node->scratch, &command, NULL);
        if (err == OK && command.kind == COMMAND_MEMBERS)
            return false;
        if (err != OK)
            return false;

        call->kind = NODE_CALL_COMMAND;
        call->command = blob_copy(request->body);
        return true;
    }

    return admin_decode_request(request->body, call);
}

node_id forward_sender(const struct node *node, const struct node_call *call)
{
    return call->on_done == remote_done ? ((const struct remote_call *)call->arg)->from : node->options.id;
}

static bool is_announcement(const struct call_request *request)
{
    struct node_call call = {0};
    bool ret =
        request->kind == CALL_ADMIN && admin_decode_request(request->body, &call) && call.kind == NODE_CALL_ANNOUNCE;
    blob_unref(call.command);
    return ret;
}

static void refuse(struct node *node, node_id from, const struct call_request *request, enum err err)
{
    struct node_call refused = {.err = err};
    (void)why_set(&refused.why, err, "%s", err_sentence(err));
    send_response_for(node, from, request->id, &refused);
}

void forward_receive(struct node *node, node_id from, const struct call_request *request)
{
    /* The sender may have joined the cluster so recently that it is not in this node's list of members yet. From an
     * unknown sender, accept only an announcement, which is the request that brings a newer list. */
    if (node_find_peer(node, from) == NULL && !is_announcement(request)) {
        refuse(node, from, request, ERR_NO_LEADER); /* a temporary error, so that a new member retries */
        return;
    }

    if (request->kind == CALL_QUERY) {
        query_receive(node, from, request);
        return;
    }
    if (request->kind != CALL_COMMAND && request->kind != CALL_ADMIN) {
        refuse(node, from, request, ERR_NOT_SUPPORTED);
        return;
    }

    struct remote_call *remote = alloc_zero(sizeof(*remote));
    struct node_call *call = &remote->call;
    *remote = (struct remote_call){.node = node, .from = from, .id = request->id};
    call->slot = request->slot;
    call->deadline_ms = node->now_ms + request->deadline_ms; /* the request has the time that is left */
    call->priv.hops = request->hops;
    call->priv.is_remote = true;
    call->on_done = remote_done;
    call->arg = remote;
    copy_trace_ids(remote, request);

    struct why why = {0};
    enum err err;
    if (!decode_request(node, request, call)) {
        err = why_set(&why, ERR_BAD_FORMAT, "%s", err_sentence(ERR_BAD_FORMAT));
    } else if (late_has_expired(node, from, request->sent_ms)) {
        blob_unref(call->command);
        call->command = NULL;
        err = why_set(&why, ERR_NO_LEADER, "the request took too long from one node to another");
    } else {
        err = node_submit(node, call, &why);
    }
    if (err != OK) {
        call->err = err;
        call->why = why;
        log_remote_call(remote);
        send_response_for(node, from, request->id, call);
        free(remote);
    }
}
