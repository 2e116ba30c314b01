/* SPDX-License-Identifier: Apache-2.0 */
/* Collects the reports of all nodes (reports.h). */
#include "http/cluster/reports.h"

#include <stdio.h>

#include "http/cluster/jobs.h"
#include "sys/clock.h"

/* The state of reports_collect, in req->state. */
struct collection {
    struct reports reports;
    reports_handler *next;
};

/* Returns why the node `peer` cannot be asked for its report, or NULL if it can. The text lives as long as the
 * request. */
static const char *reason_not_to_ask(struct request *req, const struct node_cluster *cluster,
                                     const struct node_peer *peer)
{
    /* is_stalled is about this node, not the peer: its loop has made no progress for seconds. Every call goes through
     * that loop, and so might hang. */
    if (cluster->is_stalled)
        return "not asked, because the node that replies is stalled";
    if (peer->up)
        return NULL;

    char text[sizeof(peer->refusal) + sizeof(peer->address) + 64];
    if (peer->refusal[0] != '\0')
        (void)snprintf(text, sizeof(text), "no connection to it: %s", peer->refusal);
    else
        (void)snprintf(text, sizeof(text), "no answer at %s", peer->address);
    return arena_string(&req->arena, bytes_of_string(text));
}

/* Decodes one node's answer into ret->report, or sets ret->failure. */
static void take_answer(struct request *req, struct node_call *call, struct reported *ret)
{
    if (call->err == ERR_OUTCOME_UNKNOWN)
        ret->failure = "no answer in time";
    else if (call->err != OK)
        ret->failure = call->why.text;
    else if (!node_report_decode(blob_bytes(call->answer), &req->arena, &ret->report))
        ret->failure = "it runs another version, and its answer cannot be read";
    node_call_free_result(call);
}

/* Runs when all calls for reports have ended. Stores each answer with the node that was asked, and runs the caller's
 * handler. */
static void on_reports_answered(struct request *req)
{
    struct collection *collection = req->state;
    struct reports *reports = &collection->reports;
    for (uint32_t i = 0; i < req->calls_count; i++)
        for (uint32_t node_index = 0; node_index < reports->count; node_index++)
            if (reports->nodes[node_index].node == req->calls[i].question.node)
                take_answer(req, &req->calls[i], &reports->nodes[node_index]);
    collection->next(req, reports);
}

void reports_collect(struct request *req, reports_handler *next, void *arg)
{
    struct node *node = http_node(req->http);
    struct node_cluster *cluster = arena_alloc(&req->arena, sizeof(*cluster));
    node_get_cluster(node, cluster);

    struct collection *collection = arena_alloc(&req->arena, sizeof(*collection));
    req->state = collection;
    struct reported *nodes = arena_zero(&req->arena, cluster->peers_count * sizeof(*nodes));
    struct node_call *calls = arena_alloc(&req->arena, cluster->peers_count * sizeof(*calls));
    uint32_t calls_count = 0;
    *collection = (struct collection){
        .reports = {.cluster = cluster, .nodes = nodes, .count = cluster->peers_count, .arg = arg}, .next = next};

    /* Prepare a call for each node that can be reached. This node's own report needs none. */
    for (uint32_t i = 0; i < cluster->peers_count; i++) {
        const struct node_peer *peer = &cluster->peers[i];
        nodes[i].node = peer->id;
        if (peer->self) {
            node_get_report(node, &req->arena, &nodes[i].report);
            continue;
        }

        nodes[i].failure = reason_not_to_ask(req, cluster, peer);
        if (nodes[i].failure != NULL)
            continue;

        jobs_prepare_ask(req, &calls[calls_count], peer->id, NODE_QUESTION_REPORT, /* text */ BYTES_NONE);

        /* By default a call ends at the request's deadline, which may be near. Give the node the full time to
         * answer. */
        calls[calls_count++].deadline_ms = clock_mono_ms() + REPORTS_WAIT_MS;
    }

    if (calls_count == 0)
        next(req, &collection->reports);
    else
        request_wait_calls(req, calls, calls_count, on_reports_answered);
}

json_t *reports_unreachable_json(const struct reports *reports)
{
    json_t *list = json_array();
    for (uint32_t i = 0; i < reports->count; i++) {
        const struct reported *reported = &reports->nodes[i];
        if (reported->failure != NULL)
            json_array_append_new(
                list, JTREE_OBJECT({"node", jtree_u64(reported->node)}, {"detail", jtree_text(reported->failure)}));
    }
    return list;
}
