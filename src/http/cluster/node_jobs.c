/* SPDX-License-Identifier: Apache-2.0 */
/* Shows, cancels and lists the jobs that run on one node (job_view.h): consistency checks and compactions. Also has
 * the routes that start them.
 *
 * The owner of a job is the node that runs it, and whose id begins the job's id. Other nodes forward requests for the
 * job to it. */
#include "http/cluster/handlers.h"
#include "http/cluster/job_view.h"
#include "http/cluster/jobs.h"
#include "http/cluster/reports.h"
#include "http/request/json_fields.h"
#include "http/request/reply.h"

/* Returns a node's job in the form that clients see, without its items. The view borrows the job's strings. */
static struct job_view view_of(node_id owner, const struct node_job *job)
{
    return (struct job_view){.id = job->id,
                             .kind = node_job_kind_slug((enum node_job_kind)job->kind),
                             .state = (enum node_job_state)job->state,
                             .node = owner,
                             .slot = job->slot,
                             .done = job->progress,
                             .total = NODE_JOB_PROGRESS_MAX,
                             .eta_ms = job->eta_ms,
                             .created_ms = job->created_ms,
                             .started_ms = job->started_ms,
                             .ended_ms = job->ended_ms,
                             .detail = job->text,
                             .items_count = job->items_count};
}

static void reply_with_job(struct request *req, node_id owner, const struct node_job *job)
{
    struct job_view view = view_of(owner, job);
    view.items = job->items;
    view.items_len = job->items_count;
    view.items_left_out = job->items_left_out;
    job_reply(req, &view);
}

/* ---- jobs of other nodes --------------------------------------------------------------------- */

/* Returns whether `node` is a node other than this one. 0 stands for an id that names no node; this node then
 * answers. */
static bool is_other_node(const struct request *req, node_id node)
{
    return node != 0 && node != node_self(http_node(req->http));
}

void jobs_prepare_ask(struct request *req, struct node_call *call, node_id node, enum node_question what,
                      struct bytes text)
{
    request_prepare_call(req, call, NODE_CALL_QUESTION, /* slot */ 0);
    call->question.node = node;
    call->command = node_question_encode(what, text);
}

/* Sends a request about a job to its owner, and runs next when the answer or an error is in req->call. */
static void ask_owner(struct request *req, node_id owner, enum node_question what, struct bytes text,
                      request_handler *next)
{
    jobs_prepare_ask(req, &req->call, owner, what, text);
    request_wait_calls(req, &req->call, 1, next);
}

/* Takes the other node's answer, which is valid until the request ends. If the call has failed, replies with its
 * error and returns false. */
static bool take_answer_or_reply_error(struct request *req, struct bytes *ret_answer)
{
    if (reply_calls_error(req))
        return false;
    *ret_answer = arena_copy(&req->arena, blob_bytes(req->call.answer));
    node_call_free_result(&req->call);
    return true;
}

/* Runs when the owner has answered a request to show or cancel a job. Replies with the job that it has returned. */
static void on_owner_returned_job(struct request *req)
{
    struct why why = {.err = OK};
    struct bytes answer;
    struct node_job job;
    if (!take_answer_or_reply_error(req, &answer))
        return;

    if (node_job_answer_decode(answer, &req->arena, &job)) {
        reply_with_job(req, req->call.question.node, &job);
        return;
    }

    why_set(&why, ERR_NOT_SUPPORTED, "node %u runs another version, and its answer cannot be read",
            (unsigned)req->call.question.node);
    reply_problem(req, ERR_NOT_SUPPORTED, &why);
}

/* Runs when another node has answered a request to start a job. The answer is the id of the new job. */
static void on_owner_began(struct request *req)
{
    struct bytes id;
    if (take_answer_or_reply_error(req, &id))
        jobs_reply_accepted(req, arena_string(&req->arena, id));
}

bool jobs_begin_elsewhere(struct request *req, const struct jvalue *body, enum node_question what, struct bytes text,
                          enum err *ret_err, struct why *why)
{
    uint64_t node = node_self(http_node(req->http));
    *ret_err = json_fields_number(body, "node", 1, CLUSTER_NODE_ID_MAX, &node, /* ret_has */ NULL, why);
    if (*ret_err != OK || !is_other_node(req, (node_id)node))
        return false;
    ask_owner(req, (node_id)node, what, text, on_owner_began);
    return true;
}

/* ---- the provider ---------------------------------------------------------------------------- */

void node_jobs_show(struct request *req, uint64_t owner)
{
    struct why why = {.err = OK};
    struct node *node = http_node(req->http);
    struct node_job job;

    if (is_other_node(req, owner))
        ask_owner(req, owner, NODE_QUESTION_GET, req->name, on_owner_returned_job);
    else if (node_get_job(node, req->name, &req->arena, &job, &why) != OK)
        reply_problem(req, why.err, &why);
    else
        reply_with_job(req, node_self(node), &job);
}

void node_jobs_cancel(struct request *req, uint64_t owner)
{
    struct why why = {.err = OK};

    if (is_other_node(req, owner))
        ask_owner(req, owner, NODE_QUESTION_CANCEL, req->name, on_owner_returned_job);
    else if (node_cancel_job(http_node(req->http), req->name, &why) != OK)
        reply_problem(req, why.err, &why);
    else
        node_jobs_show(req, owner);
}

/* Runs when the reports of all nodes have been collected, and adds their jobs to the list that the client has asked
 * for. */
static void list_reported_jobs(struct request *req, const struct reports *reports)
{
    struct job_list *list = reports->arg;
    list->reports = reports; /* for the unreachable nodes in the reply */
    for (uint32_t at = 0; at < reports->count; at++) {
        const struct reported *reported = &reports->nodes[at];
        if (reported->failure != NULL)
            continue;

        for (uint32_t i = 0; i < reported->report.jobs_count; i++) {
            struct job_view view = view_of(reported->node, &reported->report.jobs[i]);
            job_list_add(req, list, &view);
        }
    }
    job_list_continue(req, list);
}

void node_jobs_list(struct request *req, struct job_list *list)
{
    reports_collect(req, list_reported_jobs, list);
}

/* ---- starting jobs --------------------------------------------------------------------------- */

/* POST /v1/admin/checks: starts a job that compares the replicas of one slot, or of all slots. */
void check_run(struct request *req)
{
    struct why why = {.err = OK};
    const struct jvalue *body = NULL;
    struct node *node = http_node(req->http);
    uint64_t slot = 0;
    bool is_one_slot = false;
    char id[NODE_JOB_ID_BYTES];

    enum err err = json_fields_parse(req, &body, &why);
    if (err == OK)
        err = json_fields_number(body, "slot", 0, HTTP_MAX_INTEGER, &slot, &is_one_slot, &why);
    if (err == OK)
        err = node_start_check(node, is_one_slot ? (int64_t)slot : JOB_ALL_SLOTS, id, &why);

    if (err != OK)
        reply_problem(req, err, &why);
    else
        jobs_reply_accepted(req, id);
}

/* POST /v1/admin/compactions: starts a job that rewrites the files of a node's store, so that deleted data takes no
 * space. The body may name the node, and one family; the defaults are this node and all families. */
void compaction_run(struct request *req)
{
    struct why why = {.err = OK};
    const struct jvalue *body = NULL;
    struct bytes family = BYTES_NONE;
    char id[NODE_JOB_ID_BYTES];

    enum err err = json_fields_parse(req, &body, &why);
    if (err == OK)
        err = json_fields_name(body, "family", &family, &why);

    if (err == OK && jobs_begin_elsewhere(req, body, NODE_QUESTION_COMPACT, family, &err, &why))
        return;

    if (err == OK)
        err = node_start_compaction(http_node(req->http), family.len == 0 ? NULL : arena_string(&req->arena, family),
                                    id, &why);

    if (err != OK)
        reply_problem(req, err, &why);
    else
        jobs_reply_accepted(req, id);
}
