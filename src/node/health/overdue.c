/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the most overdue item of each kind of background work. */
#include "node/health/overdue.h"

#include <stddef.h>

enum { MINUTE_MS = 60000, HOUR_MS = 60 * MINUTE_MS };

/* How long each kind of work may be due before it is reported as overdue. docs/reference/alerts.md has the same
 * table. */
static const int64_t allowed_ms[NODE_WORKS] = {
    [NODE_WORK_PURGE] = 0, /* a purge is due only at erasure.deadline, so it gets no extra time */
    [NODE_WORK_EXPIRY] = MINUTE_MS, [NODE_WORK_REPAIR] = HOUR_MS,     [NODE_WORK_JOB] = HOUR_MS,
    [NODE_WORK_RAFT_LOG] = HOUR_MS, [NODE_WORK_DELETE_LOG] = HOUR_MS, [NODE_WORK_CONSUMER] = HOUR_MS,
};

void owed_set(struct owed *owed, uint64_t now_ms, const char *blocked_by)
{
    if (owed->blocked_by == NULL)
        owed->since_ms = (int64_t)now_ms;
    owed->blocked_by = blocked_by;
}

void overdue_offer(struct node_metrics *ret, enum node_work work, int32_t slot, int64_t due_for_ms,
                   const char *blocked_by)
{
    if (due_for_ms <= allowed_ms[work])
        return;

    uint64_t overdue_ms = (uint64_t)(due_for_ms - allowed_ms[work]);
    if (overdue_ms > ret->overdue[work].ms) {
        ret->overdue[work] = (struct node_overdue){
            .ms = overdue_ms, .slot = slot, .blocked_by = blocked_by != NULL ? blocked_by : "running"};
    }
}

void overdue_offer_owed(struct node_metrics *ret, enum node_work work, int32_t slot, const struct owed *owed,
                        uint64_t now_ms)
{
    if (owed->blocked_by != NULL)
        overdue_offer(ret, work, slot, (int64_t)now_ms - owed->since_ms, owed->blocked_by);
}
