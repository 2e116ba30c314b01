/* SPDX-License-Identifier: Apache-2.0 */
/* Gets, lists and cancels jobs, on this node or on another one. A job's id names the node that runs it, so any node
 * can send a NODE_CALL_JOB there as a CALL_ADMIN request. The request is forwarded at most once, and does not depend
 * on the leader of any slot.
 *
 * Request: u8 kind (enum node_job_ask), then a text with a length prefix (a job's id, or the name of a column family).
 * Response: the job as jobs_encode writes it, or the id of the job that was started, or the node's part of a
 * certificate of erasure. The same call fetches the report of a node, and clears one of its alarms. */
#include <stdio.h>
#include <string.h>

#include "node/engine/engine.h"
#include "node/internal.h"
#include "node/report.h"

enum { REQUEST_TEXT_MAX = 255 };

/* ---- node.h: any thread ---------------------------------------------------------------------- */

enum err node_get_job(struct node *node, struct bytes id, struct arena *arena, struct node_job *ret, struct why *why)
{
    if (jobs_get(node->job_table, id, node_time_ms(node), arena, ret))
        return OK;
    jobs_why_absent(node->job_table, id, why);
    return ERR_NOT_FOUND;
}

uint32_t node_list_jobs(struct node *node, struct arena *arena, struct node_job **ret)
{
    return jobs_list(node->job_table, node_time_ms(node), arena, ret);
}

enum err node_cancel_job(struct node *node, struct bytes id, struct why *why)
{
    return jobs_cancel(node->job_table, id, node_time_ms(node), why);
}

/* ---- requests of other nodes: loop ----------------------------------------------------------- */

static enum err start_compaction(struct node *node, struct bytes text, char *ret_id, struct why *why)
{
    char family[REQUEST_TEXT_MAX + 1] = "";
    memcpy(family, text.len == 0 ? (const uint8_t *)"" : text.data, text.len);
    return node_start_compaction(node, text.len == 0 ? NULL : family, ret_id, why);
}

static enum err clear_alarm(struct node *node, struct bytes slug, struct why *why)
{
    for (enum node_alarm_kind kind = 0; kind < NODE_ALARM_KINDS; kind++)
        if (bytes_is_equal(slug, bytes_of_string(node_alarm_slug(kind))))
            return node_clear_alarm(node, kind, why);
    return why_set(why, ERR_NOT_FOUND, "unknown kind of alarm");
}

static enum err carry_out(struct node *node, uint8_t kind, struct bytes text, struct buf *out, struct why *why)
{
    if (kind == NODE_JOB_ASK_CLEAR_ALARM)
        return clear_alarm(node, text, why);
    if (kind == NODE_JOB_ASK_REPORT) {
        struct node_report report;
        node_get_report(node, &node->scratch, &report);
        node_report_encode(out, &report);
        return OK;
    }
    if (kind == NODE_JOB_ASK_COMPACT) {
        char id[NODE_JOB_ID_BYTES];
        enum err err = start_compaction(node, text, id, why);
        if (err == OK)
            buf_append_string(out, id);
        return err;
    }
    struct node_job job;
    enum err err = kind == NODE_JOB_ASK_CANCEL ? node_cancel_job(node, text, why) : OK;
    if (err == OK)
        err = node_get_job(node, text, &node->scratch, &job, why);
    if (err == OK)
        jobs_encode(out, &job);
    return err;
}

static void answer(struct group *group, struct node_call *call)
{
    struct node *node = group->node;
    struct reader reader = reader_of(blob_bytes(call->command));
    uint8_t kind = reader_u8(&reader);
    struct bytes text = reader_block(&reader);
    struct buf out = BUF_INIT;
    struct why why = {.err = OK};
    enum err err = ERR_NOT_SUPPORTED;
    if (!reader_is_done(&reader) || text.len > REQUEST_TEXT_MAX)
        err = ERR_BAD_FORMAT;
    else if (kind == NODE_JOB_ASK_ATTEST && !attest_has_rows(group, call, text))
        return;
    else if (kind == NODE_JOB_ASK_ATTEST)
        err = attest(node, text, &out, &why);
    else if (kind < NODE_JOB_ASKS)
        err = carry_out(node, kind, text, &out, &why);
    if (err == OK)
        call->answer = blob_copy(buf_bytes(&out));
    buf_done(&out);
    waiter_finish(node, call, err, err == OK || why.err == OK ? NULL : why.text);
}

void jobs_request(struct group *group, struct node_call *call)
{
    struct node *node = group->node;
    char text[160];
    if (call->priv.is_remote || call->job.node == 0 || call->job.node == node->options.id) {
        answer(group, call);
        return;
    }
    if (node_find_peer(node, call->job.node) == NULL) {
        (void)snprintf(text, sizeof(text), "there is no node %" PRIu64 " in this cluster: GET /v1/cluster lists them",
                       (uint64_t)call->job.node);
        waiter_finish(node, call, ERR_NOT_FOUND, text);
        return;
    }
    if (!forward_call(group, call, call->job.node)) {
        (void)snprintf(text, sizeof(text), "cannot reach node %" PRIu64 " from here: retry, or send the request to it",
                       (uint64_t)call->job.node);
        waiter_finish(node, call, ERR_BUSY, text);
    }
}
