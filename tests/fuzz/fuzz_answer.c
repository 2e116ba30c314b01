/* SPDX-License-Identifier: Apache-2.0 */
/* Replies about jobs and members between nodes. The first byte chooses a job, the placement of
 * slots or a change of the members. Accepted input can be printed as src/http does it, and
 * encodes to the same bytes. */
#include "tests/fuzz/fuzz.h"

#include <stdlib.h>
#include <string.h>

#include "base/arena.h"
#include "node/jobs/jobs.h"
#include "node/report.h"
#include "node/members/placement.h"
#include "wire/limits.h"

static void demand(bool holds)
{
    if (!holds)
        abort();
}

/* Strings from a newer build may be longer than the buffer. They are cut. */
static bool is_full(const char *text, size_t size)
{
    demand(strnlen(text, size) < size);
    return strlen(text) == size - 1;
}

static bool probe_items(const struct node_job *job)
{
    bool is_cut = false;
    for (uint32_t i = 0; i < job->items_count; i++) {
        const struct node_job_item *item = &job->items[i];
        demand(item->slot < SLOTS_MAX && item->node <= WIRE_NODE_ID_MAX && item->result != NULL);
        demand(item->family != NULL || job->kind != NODE_JOB_COMPACTION);
        is_cut |= is_full(item->reason, sizeof(item->reason));
    }
    return is_cut;
}

static void probe_job(struct bytes bytes)
{
    struct arena arena;
    struct node_job job = {.progress = 42}, again;
    struct buf first = BUF_INIT, second = BUF_INIT;
    arena_init(&arena);
    if (node_job_answer_decode(bytes, &arena, &job)) {
        demand(job.kind < NODE_JOB_KINDS && job.state < NODE_JOB_STATES);
        demand(job.progress <= NODE_JOB_PROGRESS_MAX && job.items_count <= NODE_JOB_ITEMS_MAX);
        demand(node_job_owner(bytes_of_string(job.id)) <= WIRE_NODE_ID_MAX);
        bool is_cut = probe_items(&job);
        is_cut |= is_full(job.id, sizeof(job.id));
        is_cut |= is_full(job.text, sizeof(job.text));
        jobs_encode(&first, &job);
        demand(is_cut || bytes_is_equal(buf_bytes(&first), bytes));
        demand(node_job_answer_decode(buf_bytes(&first), &arena, &again));
        jobs_encode(&second, &again);
        demand(bytes_is_equal(buf_bytes(&first), buf_bytes(&second)));
    } else {
        demand(job.progress == 42 && job.items == NULL);
    }
    buf_done(&first);
    buf_done(&second);
    arena_done(&arena);
}

static void probe_placement(struct bytes bytes)
{
    struct node_placement *placement = node_placement_decode(bytes);
    if (placement == NULL)
        return;
    demand(placement->nodes_count <= NODE_MEMBERS_MAX && placement->moves_count <= SLOTS_MAX);
    demand(placement->earlier_count <= NODE_OPERATIONS_EARLIER_MAX);
    demand(placement->operation.state <= NODE_OPERATION_CANCELLED &&
           placement->operation.what < NODE_MEMBER_CHANGE_KINDS);
    for (uint32_t i = 0; i < placement->nodes_count; i++)
        (void)is_full(placement->nodes[i].zone, sizeof(placement->nodes[i].zone));
    for (uint32_t i = 0; i < placement->moves_count; i++) {
        const struct node_move *move = &placement->moves[i];
        demand(move->from_count <= RAFT_MEMBERS_MAX && move->to_count <= RAFT_MEMBERS_MAX);
    }
    free(placement);
}

static void probe_change(struct bytes bytes)
{
    struct node_member_change change;
    if (!placement_read_change(bytes, &change))
        return;
    demand(change.what < NODE_MEMBER_CHANGE_KINDS && (change.id > 0 || change.what == NODE_MEMBER_ADD) &&
           change.id <= WIRE_NODE_ID_MAX);
    struct blob *again = node_member_encode(&change);
    demand(bytes_is_equal(blob_bytes(again), bytes));
    blob_unref(again);
}

static void probe_report(struct bytes bytes)
{
    struct arena arena;
    struct node_report report;
    arena_init(&arena);
    if (node_report_decode(bytes, &arena, &report)) {
        demand(report.alarms_count <= NODE_ALARM_KINDS && report.jobs_count <= NODE_JOBS_MAX);
        for (uint32_t i = 0; i < report.alarms_count; i++)
            demand(report.alarms[i].kind < NODE_ALARM_KINDS && report.alarms[i].slots_count <= NODE_ALARM_SLOTS_MAX);
        for (size_t work = 0; work < NODE_WORKS; work++)
            demand(report.overdue[work].ms == 0 || report.overdue[work].blocked_by != NULL);
    }
    arena_done(&arena);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;
    struct bytes bytes = bytes_of(data + 1, size - 1);
    if (data[0] % 4 == 0)
        probe_job(bytes);
    else if (data[0] % 4 == 1)
        probe_placement(bytes);
    else if (data[0] % 4 == 2)
        probe_change(bytes);
    else
        probe_report(bytes);
    return 0;
}
