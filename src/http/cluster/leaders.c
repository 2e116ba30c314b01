/* SPDX-License-Identifier: Apache-2.0 */
/* POST /v1/admin/leaders:balance spreads the leaders evenly over the nodes. node_plan_leaders makes the plan. Unless
 * the request is a dry run, the transfers are then made, at most HTTP_OPERATION_SLOTS_AT_ONCE at a time. */
#include <inttypes.h>
#include <stdio.h>

#include "http/request/json_fields.h"
#include "http/cluster/handlers.h"
#include "text/jtree.h"
#include "http/request/reply.h"

struct result {
    enum err err;
    struct why why;
};

/* The state of the request, in req->state. */
struct balance {
    bool is_dry_run;
    struct node_leader_plan plan;
    struct result *results; /* in arena, one for each move of the plan */
    uint32_t started_count; /* number of moves that were started */
};

/* Returns one move of the plan as JSON, with its error if it has failed. A dry run omits "done". */
static json_t *move_json(const struct balance *balance, uint32_t move_index)
{
    const struct node_leader_move *move = &balance->plan.moves[move_index];
    const struct result *result = &balance->results[move_index];
    json_t *json =
        JTREE_OBJECT({"slot", jtree_u64(move->slot)}, {"from", jtree_u64(move->from)}, {"to", jtree_u64(move->to)},
                     {"done", balance->is_dry_run ? NULL : json_boolean(result->err == OK)});
    return result->err == OK ? json : reply_add_problem(json, result->err, &result->why);
}

/* Replies with the moves, and with the number of slots that each node leads before and after them. */
static void reply_with_moves(struct request *req)
{
    const struct balance *balance = req->state;
    json_t *moves = json_array(), *before = json_object(), *after = json_object();
    for (uint32_t i = 0; i < balance->plan.moves_count; i++) {
        if (balance->results[i].err != OK)
            reply_note_item_error(req, balance->results[i].err);
        json_array_append_new(moves, move_json(balance, i));
    }

    for (uint32_t i = 0; i < balance->plan.nodes_count; i++) {
        const struct node_leader_count *count = &balance->plan.nodes[i];
        char node[24];
        snprintf(node, sizeof(node), "%" PRIu64, count->node);
        json_object_set_new(before, node, jtree_u64(count->before));
        json_object_set_new(after, node, jtree_u64(count->after));
    }

    reply_json_take(req, 200,
                    JTREE_OBJECT({"dry_run", json_boolean(balance->is_dry_run)}, {"moves", moves},
                                 {"leaders_before", before}, {"leaders_after", after}));
}

/* Takes a move that has failed out of the plan's counts: the old leader keeps the slot. */
static void uncount_failed_move(struct node_leader_plan *plan, const struct node_leader_move *move)
{
    for (uint32_t i = 0; i < plan->nodes_count; i++) {
        struct node_leader_count *count = &plan->nodes[i];
        if (count->node == move->from)
            count->after++;
        if (count->node == move->to)
            count->after--;
    }
}

static void start_batch(struct request *req);

/* Runs when the calls of a batch of moves have ended. Records their results, and then starts the next batch or
 * replies. */
static void on_batch_done(struct request *req)
{
    struct balance *balance = req->state;
    for (uint32_t i = 0; i < req->calls_count; i++) {
        /* This batch is the last calls_count of the moves started so far. */
        uint32_t move_index = balance->started_count - req->calls_count + i;
        balance->results[move_index] = (struct result){req->calls[i].err, req->calls[i].why};
        req->is_partly_applied |= req->calls[i].err == OK;

        if (req->calls[i].err != OK)
            uncount_failed_move(&balance->plan, &balance->plan.moves[move_index]);
    }

    if (balance->started_count == balance->plan.moves_count)
        reply_with_moves(req);
    else
        start_batch(req);
}

/* Starts the next moves of the plan, all at once. on_batch_done runs when they have ended. */
static void start_batch(struct request *req)
{
    struct balance *balance = req->state;
    uint32_t count = balance->plan.moves_count - balance->started_count;
    if (count > HTTP_OPERATION_SLOTS_AT_ONCE)
        count = HTTP_OPERATION_SLOTS_AT_ONCE;

    struct node_call *calls = arena_alloc(&req->arena, count * sizeof(*calls));
    for (uint32_t i = 0; i < count; i++) {
        const struct node_leader_move *move = &balance->plan.moves[balance->started_count + i];
        request_prepare_call(req, &calls[i], NODE_CALL_TRANSFER, move->slot);
        calls[i].transfer.to = move->to;
    }

    balance->started_count += count;
    request_wait_calls(req, calls, count, on_batch_done);
}

/* Handles POST /v1/admin/leaders:balance: plans the moves, and starts the first batch. A dry run only shows the
 * plan. */
void leaders_balance_run(struct request *req)
{
    struct why why = {.err = OK};
    const struct jvalue *body = NULL;
    struct balance *balance = req->state = arena_zero(&req->arena, sizeof(*balance));

    enum err err = json_fields_parse(req, &body, &why);
    if (err == OK)
        err = json_fields_bool(body, "dry_run", &balance->is_dry_run, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    struct node_leader_plan *plan = &balance->plan;
    node_plan_leaders(http_node(req->http), &req->arena, plan);
    balance->results = arena_zero(&req->arena, plan->moves_count * sizeof(struct result));

    if (balance->is_dry_run || plan->moves_count == 0)
        reply_with_moves(req);
    else
        start_batch(req);
}
