/* SPDX-License-Identifier: Apache-2.0 */
/* Handles the requests that only one particular node can answer. They ask that node to show or cancel a job, to compact
 * its store, to report its state (report.h), to clear an alarm, or to sign a statement for a certificate of erasure
 * (erasure/attest.c).
 *
 * A request for another node is forwarded directly to that node, at most once, as a CALL_ADMIN request. No slot needs
 * to have a leader.
 *
 * Request: u8 kind (enum node_question), then a text with a length prefix: an id, the name of a family of rows, or
 * the kind of an alarm. Response: what jobs_answer, node_report_encode or attest writes. */
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "node/calls/calls.h"
#include "node/disk/disk.h"
#include "node/health/alarm.h"
#include "node/internal.h"
#include "node/report.h"
#include "node/state/node_state.h"

static void finish(struct node *node, struct node_call *call, enum err err, struct bytes answer, const struct why *why)
{
    if (err == OK)
        call->answer = blob_copy(answer);
    bool has_error_detail = err != OK && why->err != OK;
    waiter_finish(node, call, err, has_error_detail ? why->text : NULL);
}

/* The write that makes the clearing of a saved alarm durable. The call waits for it, but may time out first. */
struct clearing {
    struct disk_task task;
    struct node *node;
    enum err err; /* the call's result: of the clearing, or of a failed write */
    struct why why;
};

/* Thread: disk. A failure is reported to the operator, and does not stop the node. */
static enum err save_clearing(struct disk_task *task, struct store_batch *batch, struct why *why)
{
    (void)batch;
    (void)why;
    struct clearing *clearing = CONTAINER_OF(task, struct clearing, task);
    struct why failure = {.err = OK};
    enum err err = alarm_save(clearing->node, &failure);
    if (err != OK) {
        clearing->err = err;
        clearing->why = failure;
    }
    return OK;
}

static void free_clearing(struct disk_task *task)
{
    free(CONTAINER_OF(task, struct clearing, task));
}

static void on_clearing_saved(struct disk_task *task)
{
    struct clearing *clearing = CONTAINER_OF(task, struct clearing, task);
    struct node_call *call = waiter_find_pending(clearing->node, NODE_CALL_QUESTION, (uintptr_t)clearing);
    if (call != NULL)
        finish(clearing->node, call, clearing->err, BYTES_NONE, &clearing->why);
    free_clearing(task);
}

/* Clears an alarm, and ends the call when a restart can no longer bring the alarm back. */
static void clear_alarm(struct node *node, struct node_call *call, struct bytes slug)
{
    enum node_alarm_kind kind = 0;
    while (kind < NODE_ALARM_KINDS && !bytes_is_equal(slug, bytes_of_string(node_alarm_slug(kind))))
        kind++;
    if (kind == NODE_ALARM_KINDS) {
        waiter_finish(node, call, ERR_NOT_FOUND, "unknown kind of alarm");
        return;
    }

    /* An alarm that is not raised waits for the disk too, because an earlier clearing may not be durable yet. The kinds
     * that are never saved do not wait: the disk may be their very cause. */
    struct why why = {.err = OK};
    enum err err = node_clear_alarm(node, kind, &why);
    if (err == ERR_CONFLICT || !alarm_is_kept(kind)) {
        finish(node, call, err, BYTES_NONE, &why);
        return;
    }

    struct clearing *clearing = alloc_zero(sizeof(*clearing));
    clearing->task = (struct disk_task){.run = save_clearing, .done = on_clearing_saved, .forget = free_clearing};
    clearing->node = node;
    clearing->err = err;
    clearing->why = why;
    call->priv.id = (uintptr_t)clearing;
    waiter_pend(node, call);
    disk_add_task(node, NODE_DISK_WRITE, &clearing->task);
    disk_want_sync(node);
}

/* Carries out a request for a report, or about a job. Appends the response to out. */
static enum err dispatch_request(struct node *node, uint8_t kind, struct bytes text, struct buf *out, struct why *why)
{
    if (kind == NODE_QUESTION_REPORT) {
        struct node_report report;
        node_get_report(node, &node->scratch, &report);
        node_report_encode(out, &report);
        return OK;
    }

    return jobs_answer(node, (enum node_question)kind, text, out, why);
}

/* Decodes a request that is for this node, carries it out, and ends the call with the answer. */
static void answer_request(struct group *group, struct node_call *call)
{
    struct node *node = group->node;
    struct reader reader = reader_of(blob_bytes(call->command));
    uint8_t kind = reader_u8(&reader);
    struct bytes text = reader_block(&reader);

    bool is_well_formed = reader_is_done(&reader) && text.len <= JOBS_REQUEST_TEXT_MAX;

    if (is_well_formed && kind == NODE_QUESTION_CLEAR_ALARM) {
        clear_alarm(node, call, text);
        return;
    }
    if (is_well_formed && kind == NODE_QUESTION_ATTEST && !attest_ensure_rows(group, call, text))
        return;

    struct buf out = BUF_INIT;
    struct why why = {.err = OK};
    enum err err;
    if (!is_well_formed)
        err = ERR_BAD_FORMAT;
    else if (kind == NODE_QUESTION_ATTEST)
        err = attest(node, text, &out, &why);
    else if (kind < NODE_QUESTIONS)
        err = dispatch_request(node, kind, text, &out, &why);
    else
        err = ERR_NOT_SUPPORTED;

    finish(node, call, err, buf_bytes(&out), &why);
    buf_done(&out);
}

void node_request_call(struct group *group, struct node_call *call)
{
    struct node *node = group->node;
    char text[160];

    if (call->priv.is_remote || call->question.node == 0 || call->question.node == node->options.id) {
        answer_request(group, call);
        return;
    }

    if (node_find_peer(node, call->question.node) == NULL) {
        (void)snprintf(text, sizeof(text), "there is no node %" PRIu64 " in this cluster: GET /v1/cluster lists them",
                       call->question.node);
        waiter_finish(node, call, ERR_NOT_FOUND, text);
        return;
    }
    if (!forward_call(group, call, call->question.node)) {
        (void)snprintf(text, sizeof(text), "cannot reach node %" PRIu64 " from here: retry, or send the request to it",
                       call->question.node);
        waiter_finish(node, call, ERR_BUSY, text);
    }
}
