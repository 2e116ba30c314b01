/* SPDX-License-Identifier: Apache-2.0 */
/* Starts, gets, lists and cancels the jobs in this node's table (jobs.h), for its own clients and other nodes. */
#include <string.h>

#include "node/jobs/jobs.h"
#include "node/state/node_state.h"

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

/* Starts to compact the family of rows (enum store_family) that `text` names, or all rows if it is empty. Appends
 * the id of the job to out. */
static enum err start_compaction(struct node *node, struct bytes text, struct buf *out, struct why *why)
{
    char family[JOBS_REQUEST_TEXT_MAX + 1] = "";
    char id[NODE_JOB_ID_BYTES];
    assert(text.len <= JOBS_REQUEST_TEXT_MAX);
    if (text.len > 0)
        memcpy(family, text.data, text.len);

    enum err err = node_start_compaction(node, text.len == 0 ? NULL : family, id, why);
    if (err == OK)
        buf_append_string(out, id);
    return err;
}

enum err jobs_answer(struct node *node, enum node_question ask, struct bytes text, struct buf *out, struct why *why)
{
    if (ask == NODE_QUESTION_COMPACT)
        return start_compaction(node, text, out, why);

    /* A request to cancel is answered like a request to get, with the job's new state. */
    struct node_job job;
    enum err err = ask == NODE_QUESTION_CANCEL ? node_cancel_job(node, text, why) : OK;
    if (err == OK)
        err = node_get_job(node, text, &node->scratch, &job, why);
    if (err == OK)
        jobs_encode(out, &job);
    return err;
}
