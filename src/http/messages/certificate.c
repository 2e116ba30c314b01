/* SPDX-License-Identifier: Apache-2.0 */
/* Collects the signed statements of the nodes for a delete or a job, assembles and verifies the certificate, and
 * retries while the client's `wait` lasts. The format is in src/certificate. */
#include "http/messages/certificate.h"

#include <stdlib.h>
#include <string.h>

#include "certificate/certificate.h"
#include "http/cluster/delete_jobs.h"
#include "http/messages/handlers.h"
#include "http/request/reply.h"
#include "sys/clock.h"

enum {
    POLL_MS = 250,
    /* Extra time to retry when the nodes disagree: they apply a change of replicas at slightly different times. */
    DISAGREE_MS = 3000
};

/* Lists the replicas that did not sign, as in "node 2 (node_down), node 3 (iterator)". */
static void list_unsigned(const struct node_admin *members, struct buf *out)
{
    for (uint32_t i = 0; i < members->items_count; i++) {
        const struct node_admin_item *item = &members->items[i];
        const char *reason = item->skipped_reason[0] != '\0' ? item->skipped_reason : "not purged yet";
        if (!item->attested.is_signed)
            buf_printf(out, "%snode %u (%s)", out->len == 0 ? "" : ", ", (unsigned)item->node, reason);
    }
}

static int compare_parts(const void *a, const void *b)
{
    const struct certificate_part *one = a, *two = b;
    return one->statement.node < two->statement.node ? -1 : 1;
}

static struct certificate_part *parts_of(struct request *req, const struct msg_delete_record *record,
                                         const char *cluster, const struct node_admin *members)
{
    struct certificate_part *parts = arena_zero(&req->arena, members->items_count * sizeof(*parts));
    struct certificate_slot *slot = arena_zero(&req->arena, sizeof(*slot));
    slot->slot = record->slot;
    for (uint32_t i = 0; i < members->items_count; i++) {
        const struct node_admin_item *item = &members->items[i];
        const struct node_attested *attested = &item->attested;
        certificate_add_replica(&slot->replicas, item->node);
        parts[i].statement =
            (struct certificate_statement){.cluster = cluster,
                                           .node = item->node,
                                           .incarnation = attested->incarnation,
                                           .build = arena_string(&req->arena, bytes_of_string(attested->build)),
                                           .purged_ms = item->purged_ms,
                                           .record = record,
                                           .slots = slot,
                                           .slots_count = 1};
        memcpy(parts[i].public_key, attested->public_key, sizeof(parts[i].public_key));
        memcpy(parts[i].signature, attested->signature, sizeof(parts[i].signature));
    }
    return parts;
}

bool certificate_read_wait(struct request *req)
{
    struct why why = {.err = OK};
    if (req->certificate_until_ms != 0)
        return true;
    enum err err = confirmations_read_wait(req, false, &req->certificate_until_ms, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    return err == OK;
}

/* Restarts the request with `run` after a pause. Replies with ERR_CONFLICT instead once `wait` plus grace_ms is
 * over. */
static void try_again(struct request *req, request_handler *run, uint64_t grace_ms, const struct why *why)
{
    uint64_t now_ms = clock_mono_ms(), until_ms = req->certificate_until_ms + grace_ms;
    buf_clear(&req->out);
    if (now_ms >= until_ms || http_is_stopping(req->http)) {
        reply_problem(req, ERR_CONFLICT, why);
        return;
    }
    req->timed_from_ms = MIN(now_ms + POLL_MS, until_ms); /* each attempt has the whole timeout */
    request_wait_until(req, req->timed_from_ms, run);
}

static void issue(struct request *req, const struct certificate *certificate)
{
    struct certificate checked;
    struct why why = {.err = OK}, fault = {.err = OK};
    certificate_write(certificate, node_key(http_node(req->http)), &req->out);
    if (certificate_verify(buf_bytes(&req->out), &req->arena, &checked, &fault) == OK) {
        reply_send(req, 200, MEDIA_JSON);
        return;
    }
    why_set(&why, ERR_CONFLICT, "the nodes disagree, as they do while replicas move: %s", fault.text);
    try_again(req, certificate->parts[0].statement.job != NULL ? job_certificate_run : delete_certificate_run,
              DISAGREE_MS, &why);
}

/* Counts all consumers, including those that the caller's token may not see. */
static void count_consumers(struct certificate *certificate, const struct confirmations *found)
{
    for (uint32_t i = 0; i < found->count; i++)
        certificate->consumers_confirmed += found->items[i].is_confirmed;
    certificate->consumers_pending = found->count - certificate->consumers_confirmed;
}

/* Assembles the certificate from the nodes' signed statements, and replies with it. */
static void reply_parts(struct request *req, struct certificate_part *parts, uint32_t count,
                        const struct node_cluster *cluster, const struct confirmations *confirmations)
{
    struct node *node = http_node(req->http);
    struct certificate *certificate = arena_zero(&req->arena, sizeof(*certificate));
    qsort(parts, count, sizeof(*parts), compare_parts);
    certificate->parts = parts;
    certificate->parts_count = count;
    /* Use this node's list of removed nodes. If another node has signed a different list, the verification in issue()
     * fails. */
    for (uint32_t i = 0; i < count; i++) {
        parts[i].statement.removed = cluster->removed;
        parts[i].statement.removed_count = cluster->removed_count;
    }
    count_consumers(certificate, confirmations);
    certificate->issuer = node_self(node);
    issue(req, certificate);
}

void certificate_reply(struct request *req, const struct msg_delete_record *record,
                       const struct confirmations *confirmations, const struct node_admin *members)
{
    struct buf missing = BUF_INIT;
    list_unsigned(members, &missing);
    if (missing.len > 0) {
        struct why why;
        why_set(&why, ERR_CONFLICT, "not all replicas have purged the delete: %s", buf_string(&missing));
        try_again(req, delete_certificate_run, 0, &why);
        buf_done(&missing);
        return;
    }
    struct node_cluster *cluster = arena_alloc(&req->arena, sizeof(*cluster));
    node_get_cluster(http_node(req->http), cluster);
    struct certificate_part *parts = parts_of(req, record, cluster->identity, members);
    reply_parts(req, parts, members->items_count, cluster, confirmations);
}

/* ---- delete jobs ------------------------------------------------------------------------------- */

struct job_certificate {
    struct node_cluster cluster;
    const struct confirmations *confirmations;
};

static void refuse_job(struct request *req, const struct buf *missing, bool is_unknown)
{
    struct why why;
    if (is_unknown)
        why_set(&why, ERR_NOT_FOUND, "no job that deletes messages has this id, or it has expired");
    else
        why_set(&why, ERR_CONFLICT, "not all nodes can sign the certificate: %s", buf_string((struct buf *)missing));
    if (is_unknown || strstr(why.text, "(cancelled)") != NULL)
        reply_problem(req, why.err, &why);
    else
        try_again(req, job_certificate_run, 0, &why);
}

/* Collects the answers of the nodes: each has sent its signed statement, or the reason why it cannot sign. */
static void job_answered(struct request *req)
{
    const struct job_certificate *state = req->state;
    struct certificate_part *parts = arena_zero(&req->arena, req->calls_count * sizeof(*parts));
    uint32_t count = 0, unknown = 0, refused = 0;
    struct buf missing = BUF_INIT;
    for (uint32_t i = 0; i < req->calls_count; i++) {
        struct node_call *call = &req->calls[i];
        struct certificate_part *part = &parts[count];
        if (call->err == OK && !node_attested_decode(blob_bytes(call->answer), &req->arena, part))
            call->err = ERR_NOT_SUPPORTED;
        node_call_free_result(call);
        count += call->err == OK && part->statement.slots_count > 0;
        unknown += call->err == ERR_NOT_FOUND;
        refused += call->err == ERR_CONFLICT;
        if (call->err != OK)
            buf_printf(&missing, "%snode %u (%s)", missing.len == 0 ? "" : ", ", (unsigned)call->job.node,
                       delete_jobs_why_unsigned(req, call));
    }
    if (missing.len == 0 && count > 0)
        reply_parts(req, parts, count, &state->cluster, state->confirmations);
    else
        refuse_job(req, &missing, unknown > 0 && count == 0 && refused == 0);
    buf_done(&missing);
}

static void ask_for_job(struct request *req, const struct confirmations *confirmations)
{
    struct job_certificate *state = req->state = arena_alloc(&req->arena, sizeof(*state));
    struct node_cluster *cluster = &state->cluster;
    state->confirmations = confirmations;
    node_get_cluster(http_node(req->http), cluster);
    delete_jobs_ask_nodes(req, cluster, job_answered);
}

void job_certificate_run(struct request *req)
{
    req->queries_count = 0; /* drop the queries of an earlier attempt (try_again) */
    if (certificate_read_wait(req))
        delete_jobs_read_confirmations(req, ask_for_job);
}
