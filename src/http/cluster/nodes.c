/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP routes with which an operator adds, drains and removes nodes, and sees or changes which nodes hold which
 * data. A change is answered with 202 once it is stored. The data moves afterwards, and the change is complete when all
 * slots are settled. */
#include <inttypes.h>
#include <stdlib.h>

#include "http/request/json_fields.h"
#include "http/cluster/handlers.h"
#include "http/cluster/jobs.h"
#include "text/jtree.h"
#include "http/cluster/node_operations.h"
#include "http/request/reply.h"

static const char *state_name(const struct node_placed *node)
{
    switch (node->state) {
    case NODE_PLACED_DRAINING:
        return "draining";
    case NODE_PLACED_LEAVING:
        return "leaving";
    default:
        return "active";
    }
}

static json_t *placed_node_json(const struct node_placed *node)
{
    return JTREE_OBJECT({"id", jtree_u64(node->id)}, {"name", jtree_text(node->name)},
                        {"state", jtree_text(state_name(node))}, {"zone", jtree_text(node->zone)},
                        {"old_slot_count", jtree_u64(node->slots_before)},
                        {"new_slot_count", jtree_u64(node->slots_after)});
}

/* Returns the placement as JSON: its totals, each node, and the slots that a change moves. `job` is the id of the
 * latest operation, or NULL. */
static json_t *placement_json(const struct node_placement *placement, const char *job)
{
    json_t *nodes = json_array(), *moves = json_array();
    for (uint32_t i = 0; i < placement->nodes_count; i++)
        json_array_append_new(nodes, placed_node_json(&placement->nodes[i]));
    for (uint32_t i = 0; i < placement->moves_count; i++) {
        const struct node_move *move = &placement->moves[i];
        json_array_append_new(moves, JTREE_OBJECT({"slot", jtree_u64(move->slot)},
                                                  {"from_nodes", jtree_u64s(move->from, move->from_count)},
                                                  {"to_nodes", jtree_u64s(move->to, move->to_count)}));
    }
    return JTREE_OBJECT(
        {"revision", jtree_u64(placement->revision)}, {"replica_count", jtree_u64(placement->replica_count)},
        {"up_replica_count", jtree_u64(placement->replicas_up)},
        {"done", json_boolean(placement->settled == placement->slots)}, {"job", jtree_nonempty(job)},
        {"feature_level", jtree_u64(placement->feature_level)}, {"slot_count", jtree_u64(placement->slots)},
        {"settled_slot_count", jtree_u64(placement->settled)}, {"nodes", nodes}, {"moves", moves});
}

/* Replies with the placement that req->call has returned. The status is 202 if the request has started a change. While
 * that change runs, the header Location names its job, so that the client can follow it. */
static void reply_with_placement(struct request *req, int status)
{
    struct node_placement *placement = node_operations_take_placement_or_reply(req);
    if (placement == NULL)
        return;

    const struct node_operation *operation = &placement->operation;
    const char *job = operation->state == NODE_OPERATION_NONE ? NULL : node_operations_id(req, operation->revision);
    if (status == 202 && operation->state == NODE_OPERATION_RUNNING)
        jobs_set_location(req, job);

    reply_json_take(req, status, placement_json(placement, job));
    free(placement);
}

/* Runs when a call that changes nothing has ended: a read of the placement, or a dry run. */
static void on_placement_answered(struct request *req)
{
    reply_with_placement(req, 200);
}

/* Runs when the leader of slot 0 has answered a change of the members, and replies. The client's next request should
 * see the change. So while this node's member table lacks it, this handler runs again after a short delay. After two
 * seconds it replies anyway. */
static void on_change_answered(struct request *req)
{
    struct node_cluster *cluster = req->state;
    node_get_cluster(http_node(req->http), cluster);
    bool is_behind = req->call.err == OK && cluster->revision < node_operations_answered_revision(req);
    if (is_behind && request_poll_again(req, on_change_answered))
        return;
    reply_with_placement(req, 202);
}

/* Sends a change of the members to the leader of slot 0. */
static void send_change(struct request *req, const struct node_member_change *change)
{
    request_prepare_call(req, &req->call, NODE_CALL_MEMBER, /* slot */ 0);
    req->call.command = node_member_encode(change);
    req->state = arena_alloc(&req->arena, sizeof(struct node_cluster)); /* a buffer for on_change_answered */
    request_wait_calls(req, &req->call, 1, change->dry_run ? on_placement_answered : on_change_answered);
}

static enum err parse_new_node(struct request *req, struct node_member_change *change, struct why *why)
{
    const struct jvalue *body = NULL;
    uint64_t replaced_node_id = 0;
    enum err err = json_fields_parse(req, &body, why);

    if (err == OK)
        err = json_fields_text(body, "name", change->name, sizeof(change->name), why);
    if (err == OK && !name_is_valid(bytes_of_string(change->name)))
        err = why_set(why, ERR_BAD_PARAMETER, "'name' is needed: the 'node.name' of the new node, " NAME_RULE);
    if (err == OK)
        err = json_fields_number(body, "replaces", 1, CLUSTER_NODE_ID_MAX, &replaced_node_id, /* ret_has */ NULL, why);

    if (err == OK)
        err = json_fields_text(body, "address", change->address, sizeof(change->address), why);
    if (err == OK && change->address[0] == '\0')
        err = why_set(why, ERR_BAD_PARAMETER,
                      "'address' is needed: the host:port at which the new node listens for other nodes");

    if (err == OK)
        err = json_fields_bool(body, "dry_run", &change->dry_run, why);

    change->replaces = (node_id)replaced_node_id;
    return err;
}

/* POST /v1/admin/nodes: adds a node to the cluster, possibly in place of another. */
void nodes_add_run(struct request *req)
{
    struct node_member_change change = {.what = NODE_MEMBER_ADD};
    struct why why = {.err = OK};
    enum err err = parse_new_node(req, &change, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    else
        send_change(req, &change);
}

/* Parses and starts a request to change the cluster, other than adding a node. req->number is the id of the node to
 * drain, undrain or remove. */
static void parse_and_send_change(struct request *req, enum node_member_what what)
{
    struct node_member_change change = {.what = what, .id = (node_id)req->number};
    struct why why = {.err = OK};
    const struct jvalue *body = NULL;
    uint64_t replica_count = 0;

    enum err err = json_fields_parse(req, &body, &why);

    /* NODE_MEMBER_PLAN assigns the slots to the nodes again, optionally with a new number of replicas for each slot. */
    if (err == OK && what == NODE_MEMBER_PLAN)
        err = json_fields_number(body, "replica_count", 1, RAFT_MEMBERS_MAX, &replica_count, /* ret_has */ NULL, &why);
    change.replica_count = (uint8_t)replica_count;

    /* The route that removes a node takes dry_run in the query, and the others take it in the body. */
    if (err == OK)
        err = json_fields_bool(body, "dry_run", &change.dry_run, &why);
    if (err == OK && query_has(&req->query, "dry_run"))
        err = query_bool(&req->query, "dry_run", &change.dry_run, &why);
    if (err == OK && (req->number == 0 || req->number > CLUSTER_NODE_ID_MAX))
        err = why_set(&why, ERR_NOT_FOUND, "there is no node %" PRIu64, req->number);

    if (err != OK)
        reply_problem(req, err, &why);
    else
        send_change(req, &change);
}

void nodes_drain_run(struct request *req)
{
    parse_and_send_change(req, NODE_MEMBER_DRAIN);
}

void nodes_undrain_run(struct request *req)
{
    parse_and_send_change(req, NODE_MEMBER_UNDRAIN);
}

void nodes_remove_run(struct request *req)
{
    parse_and_send_change(req, NODE_MEMBER_REMOVE);
}

/* GET /v1/admin/placement */
void placement_run(struct request *req)
{
    node_operations_fetch_placement(req, on_placement_answered);
}

/* Starts a change of the whole cluster. Every change must name a valid node, so this node's id is a placeholder. */
static void send_cluster_change(struct request *req, enum node_member_what what)
{
    req->number = node_self(http_node(req->http));
    parse_and_send_change(req, what);
}

/* POST /v1/admin/upgrade:finalize: raises the feature level of the cluster, which then refuses older builds. */
void upgrade_finalize_run(struct request *req)
{
    send_cluster_change(req, NODE_MEMBER_FINALIZE);
}

/* POST /v1/admin/placement: assigns the slots to the nodes again, possibly with another number of replicas. */
void placement_plan_run(struct request *req)
{
    send_cluster_change(req, NODE_MEMBER_PLAN);
}
