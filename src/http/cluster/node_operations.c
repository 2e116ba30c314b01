/* SPDX-License-Identifier: Apache-2.0 */
/* Shows, cancels and lists the changes of the cluster's members as jobs (job_view.h).
 *
 * The member table stores the latest operation and a few earlier ones, so any node can report them, even after a
 * restart. An operation is identified by a revision of that table, and its job is named "members-<revision>". The
 * placement (struct node_placement) is the answer of the leader of slot 0 about the table, and includes the
 * operations. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "http/cluster/job_view.h"
#include "http/cluster/node_operations.h"
#include "http/request/reply.h"

const char *node_operations_id(struct request *req, uint64_t revision)
{
    char *id = arena_alloc(&req->arena, NODE_JOB_ID_BYTES);
    snprintf(id, NODE_JOB_ID_BYTES, NODE_OPERATION_PREFIX "%" PRIu64, revision);
    return id;
}

/* Returns the `kind` of the operation's job, as clients see it. */
static const char *kind_of(const struct node_operation *operation)
{
    switch ((enum node_member_what)operation->what) {
    case NODE_MEMBER_ADD:
        return operation->replaced != 0 ? "replace_node" : "add_node";
    case NODE_MEMBER_DRAIN:
        return "drain_node";
    case NODE_MEMBER_UNDRAIN:
        return "undrain_node";
    case NODE_MEMBER_REMOVE:
        return "remove_node";
    case NODE_MEMBER_PLAN:
    case NODE_MEMBER_CANCEL:
    case NODE_MEMBER_FINALIZE:
    case NODE_MEMBER_CHANGE_KINDS:
        break;
    }
    return "place_slots";
}

/* Returns a text about a node that is down and may hold up the operation, or NULL if all nodes are up. If several
 * are down, it prefers the node that the operation is about. */
static const char *describe_down_node(struct request *req, const struct node_operation *operation)
{
    struct node_cluster *cluster = arena_alloc(&req->arena, sizeof(*cluster));
    node_get_cluster(http_node(req->http), cluster);

    const struct node_peer *down = NULL;
    for (uint32_t i = 0; i < cluster->peers_count; i++) {
        const struct node_peer *peer = &cluster->peers[i];
        bool is_down = !peer->self && !peer->up;
        if (is_down && (down == NULL || peer->id == operation->node))
            down = peer;
    }
    if (down == NULL)
        return NULL;

    /* If connections with the node are refused for a known reason, give that reason. Otherwise give its address:
     * "no connection to node 3: check that it is running and reachable at <address>". */
    bool is_refused = down->refusal[0] != '\0';
    char text[sizeof(down->refusal) + 128];
    snprintf(text, sizeof(text), "no connection to node %" PRIu64 "%s: %s%s", down->id,
             down->id == operation->node ? "" : ", so operations that involve it are waiting",
             is_refused ? "" : "check that it is running and reachable at ",
             is_refused ? down->refusal : down->address);
    return arena_string(&req->arena, bytes_of_string(text));
}

/* Returns the operation in the form in which clients see a job. The caller owns view.details. */
static struct job_view view_of(struct request *req, const struct node_operation *operation)
{
    /* NODE_MEMBER_PLAN assigns the slots to the nodes again, and so is not about one member. */
    bool has_member = operation->what != NODE_MEMBER_PLAN;
    bool is_done = operation->state == NODE_OPERATION_DONE;

    /* An operation is done, cancelled or running. This view is complete for the first two; a running operation
     * overwrites the state and the progress below. */
    struct job_view view = {
        .id = node_operations_id(req, operation->revision),
        .kind = kind_of(operation),
        .state = is_done ? NODE_JOB_DONE : NODE_JOB_CANCELLED,
        .slot = JOB_ALL_SLOTS,
        .done = is_done ? 1 : 0,
        .total = 1,
        .created_ms = operation->started_ms,
        .started_ms = operation->started_ms,
        .ended_ms = operation->ended_ms,
        .details = JTREE_OBJECT({"member", has_member ? jtree_u64(operation->node) : NULL},
                                {"replaces", operation->replaced != 0 ? jtree_u64(operation->replaced) : NULL})};
    if (operation->state != NODE_OPERATION_RUNNING)
        return view;

    /* The progress of a running operation is the share of its slot moves that are complete. The estimate assumes
     * that the others will be as fast. */
    uint64_t now_ms = node_time_ms(http_node(req->http));
    view.state = NODE_JOB_RUNNING;
    view.detail = describe_down_node(req, operation);
    view.done = operation->moves_settled;
    view.total = operation->moves > 0 ? operation->moves : 1; /* the progress is divided by it */
    if (view.done > 0 && now_ms > view.started_ms) {
        uint64_t elapsed_ms = now_ms - view.started_ms, moves_left = view.total - view.done;
        view.eta_ms = elapsed_ms * moves_left / view.done;
    }
    return view;
}

/* Decodes the placement in the answer of a call; the caller frees it. Returns NULL if the call has failed, or its
 * answer is invalid. */
static struct node_placement *decode_placement(const struct node_call *call)
{
    if (call->err != OK || call->answer == NULL)
        return NULL;
    return node_placement_decode(blob_bytes(call->answer));
}

/* Like decode_placement, but frees the answer, and turns an invalid answer into an error of the call. */
static struct node_placement *take_placement(struct node_call *call)
{
    struct node_placement *placement = decode_placement(call);
    if (call->err == OK && placement == NULL)
        call->err = why_set(&call->why, ERR_OUTCOME_UNKNOWN, "the answer of the leader of slot 0 cannot be read");
    node_call_free_result(call);
    return placement;
}

struct node_placement *node_operations_take_placement_or_reply(struct request *req)
{
    struct node_placement *placement = take_placement(&req->call);
    if (placement == NULL)
        reply_call_error(req, &req->call);
    return placement;
}

uint64_t node_operations_answered_revision(const struct request *req)
{
    struct node_placement *placement = decode_placement(&req->call);
    uint64_t revision = placement == NULL ? 0 : placement->revision;
    free(placement);
    return revision;
}

/* Returns operation number `at` of a placement, counted from the newest, or NULL after the oldest. The newest is
 * placement->operation, if there is one, and the others are in placement->earlier. */
static const struct node_operation *operation_at(const struct node_placement *placement, uint32_t at)
{
    if (placement->operation.state != NODE_OPERATION_NONE) {
        if (at == 0)
            return &placement->operation;
        at--;
    }

    /* `earlier` has the oldest operation first. */
    if (at >= placement->earlier_count)
        return NULL;
    return &placement->earlier[placement->earlier_count - 1 - at];
}

/* Ends a request to show or to cancel an operation: in both cases, req->call has returned the placement. Replies with
 * the operation whose revision is req->number (from the job's id), or with 404 if the placement lacks it. */
static void reply_with_operation(struct request *req)
{
    struct node_placement *placement = node_operations_take_placement_or_reply(req);
    const struct node_operation *operation;
    if (placement == NULL)
        return;

    for (uint32_t i = 0; (operation = operation_at(placement, i)) != NULL; i++)
        if (operation->revision == req->number)
            break;

    if (operation != NULL) {
        struct job_view view = view_of(req, operation);
        job_reply(req, &view);
    } else {
        struct why why;
        why_set(&why, ERR_NOT_FOUND, "there is no job '%s'; only the latest operations on nodes are kept, see /v1/jobs",
                node_operations_id(req, req->number));
        reply_problem(req, ERR_NOT_FOUND, &why);
    }
    free(placement);
}

void node_operations_fetch_placement(struct request *req, request_handler *next)
{
    request_prepare_call(req, &req->call, NODE_CALL_PLACEMENT, /* slot */ 0);
    request_wait_calls(req, &req->call, 1, next);
}

void node_operations_show(struct request *req, uint64_t revision)
{
    req->number = revision;
    node_operations_fetch_placement(req, reply_with_operation);
}

void node_operations_cancel(struct request *req, uint64_t revision)
{
    /* A change must name a valid node. A cancellation is about none, so this node's id is a placeholder. */
    const struct node_member_change change = {
        .what = NODE_MEMBER_CANCEL, .id = node_self(http_node(req->http)), .revision = revision};

    request_prepare_call(req, &req->call, NODE_CALL_MEMBER, /* slot */ 0);
    req->call.command = node_member_encode(&change);
    req->number = revision;
    request_wait_calls(req, &req->call, 1, reply_with_operation);
}

/* Runs when req->call has returned the placement. Adds its operations to the list of jobs, and goes on with the
 * list. If the call has failed, for example because slot 0 has no leader, the reply says that the list is
 * incomplete. */
static void add_to_list(struct request *req)
{
    struct job_list *list = req->state;
    struct node_placement *placement = take_placement(&req->call);
    const struct node_operation *operation;
    if (placement == NULL)
        list->incomplete_reason = req->call.why.text;

    for (uint32_t i = 0; placement != NULL && (operation = operation_at(placement, i)) != NULL; i++) {
        struct job_view view = view_of(req, operation);
        job_list_add(req, list, &view);
    }

    free(placement);
    job_list_continue(req, list);
}

void node_operations_list(struct request *req, struct job_list *list)
{
    req->state = list;
    node_operations_fetch_placement(req, add_to_list);
}
