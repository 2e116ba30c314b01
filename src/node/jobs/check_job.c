/* SPDX-License-Identifier: Apache-2.0 */
/* The job that checks whether all replicas have the same data, for one slot or all slots (node_start_check). It asks
 * each slot's leader to do the check (checks/check_slot.c). A slot without a leader is tried up to NODE_CHECK_TRIES
 * times. At the end every slot has a result: "ok", "diverged", or "unchecked" with a reason.
 *
 * The job checks one slot at a time. A node has only one thread for checks, so the snapshot of a second slot would
 * only wait, and delay purges.
 *
 * A node also starts this job periodically, when it leads a slot that has not been checked for check_interval_ms.
 * Each replica remembers its last check, so a change of leader skips no slot. The periodic job also includes the
 * node's other slots whose interval is half over, so that they are checked together and not in many small jobs. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "node/calls/calls.h"
#include "node/jobs/check_job.h"
#include "node/jobs/jobs.h"
#include "node/limits.h"
#include "node/state/node_state.h"
#include "sys/log.h"

/* Checks one slot, and then takes the next one. */
struct slot_checker {
    struct node_call call;
    struct node *node;
    bool has_slot; /* the slot is call.slot */
    bool is_call_pending;
    uint32_t tries;
    uint64_t retry_at_ms; /* 0: no retry is due */
};

struct check_job {
    char id[NODE_JOB_ID_BYTES];
    bool is_periodic;             /* a periodic job: only the slots that this node leads */
    uint32_t next_slot, end_slot; /* the slots in [next_slot, end_slot) are not begun yet */
    uint32_t done_count;
    struct slot_checker checker;
};

struct check_jobs {
    struct check_job *job;       /* owned: the running job; NULL: none */
    atomic_bool must_poll_queue; /* a job may be queued: the loop must look in the table of jobs. Thread: any */
    bool is_queued_job_periodic; /* false if a client has queued it */
    bool has_work;               /* the running job may have something to do */
    uint64_t interval_ms;        /* the value of check_interval_ms that earliest_job_ms was computed from */
    uint64_t earliest_job_ms;    /* no periodic job begins before this time */
};

/* ---- one slot -------------------------------------------------------------------------------- */

static const char *const result_slugs[] = {
    [NODE_UNCHECKED] = "unchecked", [NODE_CHECKED_OK] = "ok", [NODE_DIVERGED] = "diverged"};

static void checker_answered(struct node_call *call, void *arg)
{
    struct slot_checker *checker = arg;
    (void)call;
    assert(checker->is_call_pending);

    checker->is_call_pending = false;
    checker->node->check_jobs->has_work = true;
    checker->node->world.wake(checker->node->world.arg);
}

static void start_check_call(struct node *node, struct slot_checker *checker)
{
    assert(checker->has_slot && !checker->is_call_pending);

    /* Reset the call, except for its slot. A check reads slowly, at a rate derived from check_interval_ms, so the
     * deadline allows at least that long. */
    slot_id slot = checker->call.slot;
    checker->call =
        (struct node_call){.kind = NODE_CALL_CHECK,
                           .slot = slot,
                           .deadline_ms = node->now_ms + MAX(NODE_CHECK_SLOT_MS, node->options.check_interval_ms),
                           .on_done = checker_answered,
                           .arg = checker,
                           .priv.started_us = node_now_us(node)};

    checker->is_call_pending = true;
    checker->tries++;
    route_call(node, &checker->call);
}

/* Adds the result of the checker's call to the job, as clients see it: one item for the slot, and one for each node
 * that has a replica. If the call has failed, adds only the slot's item, as "unchecked" with the error. */
static void report_result(struct node *node, const struct check_job *job, struct slot_checker *checker)
{
    struct node_job_item slot_item = {.slot = checker->call.slot, .result = "ok"};
    if (checker->call.err != OK) {
        slot_item.result = "unchecked";
        (void)snprintf(slot_item.reason, sizeof(slot_item.reason), "%s", err_slug(checker->call.err));
        jobs_add_item(node->job_table, job->id, &slot_item);
        return;
    }

    /* The slot gets the worst result of its replicas. call.admin has their answers. */
    const struct node_admin *admin = checker->call.admin;
    uint32_t counts[ARRAY_LEN(result_slugs)] = {0};
    for (uint32_t i = 0; i < admin->items_count; i++)
        counts[admin->items[i].checked]++;
    if (counts[NODE_DIVERGED] > 0)
        slot_item.result = "diverged";
    else if (counts[NODE_UNCHECKED] > 0)
        slot_item.result = "unchecked";
    jobs_add_item(node->job_table, job->id, &slot_item);

    for (uint32_t i = 0; i < admin->items_count; i++) {
        const struct node_admin_item *answer = &admin->items[i];
        struct node_job_item item = {
            .slot = slot_item.slot, .node = answer->node, .result = result_slugs[answer->checked]};
        (void)snprintf(item.reason, sizeof(item.reason), "%s", answer->skipped_reason);
        jobs_add_item(node->job_table, job->id, &item);
    }
}

static bool is_worth_a_retry(enum err err)
{
    if (err == OK || err == ERR_STOPPING)
        return false;
    return err == ERR_NO_LEADER || err == ERR_NOT_LEADER || err == ERR_OUTCOME_UNKNOWN ||
           err_kind(err) == ERR_KIND_REFUSED;
}

/* Processes the result of the checker's call: schedules a retry, or reports the slot and makes the checker available
 * for the next one. */
static void process_result(struct node *node, struct check_job *job, struct slot_checker *checker)
{
    assert(checker->has_slot && !checker->is_call_pending);
    if (is_worth_a_retry(checker->call.err) && checker->tries < NODE_CHECK_TRIES) {
        checker->retry_at_ms = node->now_ms + NODE_SECOND_MS;
        return;
    }

    report_result(node, job, checker);
    free(checker->call.admin);
    checker->has_slot = false;
    job->done_count++;
    jobs_set_progress(node->job_table, job->id, job->done_count);
}

/* ---- the job --------------------------------------------------------------------------------- */

static bool leads_slot_unchecked_for(const struct group *group, uint64_t for_ms)
{
    if (group->role != RAFT_LEADER)
        return false;
    return group->last_check_ms == 0 || group->node->now_ms - group->last_check_ms >= for_ms;
}

/* Assigns the next slot that needs a check to the checker. Returns false if there is none. */
static bool assign_next_slot(struct node *node, struct check_job *job, struct slot_checker *checker)
{
    while (job->next_slot < job->end_slot) {
        slot_id slot = job->next_slot++;

        if (job->is_periodic && !leads_slot_unchecked_for(&node->groups[slot], node->options.check_interval_ms / 2)) {
            job->done_count++;
            jobs_set_progress(node->job_table, job->id, job->done_count);
            continue;
        }

        /* Count the slot as checked now, so that a check that fails is not repeated before the next interval. */
        if (job->is_periodic)
            node->groups[slot].last_check_ms = node->now_ms;

        *checker = (struct slot_checker){.node = node, .has_slot = true};
        checker->call.slot = slot;
        return true;
    }
    return false;
}

/* Collects the checker's result if it has one, and starts its next call if one is due: a retry for the same slot, or
 * the check of the next slot. If the job is cancelled, the checker waits for its pending call and then stays idle. */
static void continue_checker(struct node *node, struct check_job *job, struct slot_checker *checker, bool is_cancelled)
{
    if (checker->is_call_pending)
        return;

    /* A checker with a slot and no pending call either waits for a retry (retry_at_ms is set) or has a new result. */
    bool has_result = checker->has_slot && checker->retry_at_ms == 0;
    if (has_result)
        process_result(node, job, checker);

    if (is_cancelled) {
        checker->has_slot = false;
        return;
    }

    if (checker->has_slot) {
        if (checker->retry_at_ms <= node->now_ms) {
            checker->retry_at_ms = 0;
            start_check_call(node, checker);
        }
        return;
    }

    if (assign_next_slot(node, job, checker))
        start_check_call(node, checker);
}

/* Starts the check that is queued in the table of jobs, if there is one. A job with a negative slot checks all
 * slots. */
static void start_queued_job(struct node *node)
{
    struct check_jobs *checks = node->check_jobs;
    char id[NODE_JOB_ID_BYTES];
    int64_t slot = JOBS_NO_SLOT;

    if (!atomic_exchange(&checks->must_poll_queue, false))
        return;

    /* If the queued job was cancelled, jobs_begin fails. is_queued_job_periodic must be cleared in that case too, or
     * the next job that a client queues would count as periodic. */
    bool is_periodic = checks->is_queued_job_periodic;
    checks->is_queued_job_periodic = false;
    if (!jobs_begin(node->job_table, NODE_JOB_CHECK, node_time_ms(node), id, &slot))
        return;

    struct check_job *job = alloc_zero(sizeof(*job));
    memcpy(job->id, id, sizeof(job->id));
    job->next_slot = slot < 0 ? 0 : (uint32_t)slot;
    job->end_slot = slot < 0 ? node->groups_count : (uint32_t)slot + 1;
    job->is_periodic = is_periodic;

    checks->job = job;
    checks->has_work = true;
    log_info("node", "consistency check started", "job=%s slots=%u own=%d", job->id, job->end_slot - job->next_slot,
             job->is_periodic);
}

void check_job_turn(struct node *node)
{
    struct check_jobs *checks = node->check_jobs;
    if (checks->job == NULL)
        start_queued_job(node);

    /* has_work is set when the job starts, when a call ends, and once a second for retries. */
    struct check_job *job = checks->job;
    if (job == NULL || !checks->has_work)
        return;

    checks->has_work = false;

    bool is_cancelled = jobs_is_cancelled(node->job_table, job->id);
    continue_checker(node, job, &job->checker, is_cancelled);
    if (job->checker.has_slot)
        return;

    /* If a client has cancelled the job, jobs_end leaves its state at "cancelled". */
    jobs_end(node->job_table, job->id, NODE_JOB_DONE, /* error text */ NULL, node_time_ms(node));
    log_info("node", "consistency check ended", "job=%s slots=%u cancelled=%d", job->id, job->done_count, is_cancelled);
    free(job);
    checks->job = NULL;
}

static void queue_periodic(struct node *node)
{
    struct check_jobs *checks = node->check_jobs;
    uint64_t interval_ms = node->options.check_interval_ms;

    /* At startup, and when an operator changes the interval, restart the wait for the next job. */
    if (interval_ms != checks->interval_ms) {
        checks->interval_ms = interval_ms;
        checks->earliest_job_ms = 0;
    }
    if (interval_ms == 0)
        return;

    /* Wait at least min_gap_ms before the first job, and between two jobs. Slots become due at different times, so
     * there would otherwise be many small jobs. */
    uint64_t min_gap_ms = MIN(interval_ms, (uint64_t)NODE_CHECK_FIRST_MS);
    if (checks->earliest_job_ms == 0)
        checks->earliest_job_ms = node->now_ms + min_gap_ms;
    if (node->now_ms < checks->earliest_job_ms)
        return;

    if (checks->job != NULL || atomic_load_explicit(&node->draining, memory_order_relaxed))
        return;

    bool has_due_slot = false;
    for (uint32_t i = 0; i < node->groups_count && !has_due_slot; i++)
        has_due_slot = leads_slot_unchecked_for(&node->groups[i], interval_ms);
    if (!has_due_slot)
        return;

    checks->earliest_job_ms = node->now_ms + min_gap_ms;
    char id[NODE_JOB_ID_BYTES];
    /* This fails if another check is queued or running. The next attempt is then made after min_gap_ms. */
    enum err err = jobs_add(node->job_table, NODE_JOB_CHECK, /* all slots */ JOBS_NO_SLOT,
                            /* total */ node->groups_count, node_time_ms(node), id, /* why */ NULL);
    if (err == OK) {
        checks->is_queued_job_periodic = true;
        atomic_store(&checks->must_poll_queue, true);
    }
}

void check_job_each_second(struct node *node)
{
    node->check_jobs->has_work = true;
    queue_periodic(node);
}

struct check_jobs *check_jobs_new(void)
{
    return alloc_zero(sizeof(struct check_jobs));
}

void check_jobs_free(struct check_jobs *checks)
{
    struct check_job *job = checks->job;
    if (job != NULL && job->checker.has_slot) {
        assert(!job->checker.is_call_pending);
        free(job->checker.call.admin); /* answers that process_result has not freed yet, or NULL */
    }

    free(job);
    free(checks);
}

/* ---- node.h: any thread ---------------------------------------------------------------------- */

enum err node_start_check(struct node *node, int64_t slot, char *ret_id, struct why *why)
{
    if (slot >= (int64_t)node->groups_count) {
        return why_set(why, ERR_NOT_FOUND, "there is no slot %" PRId64 ": the last one is %u", slot,
                       node->groups_count - 1);
    }
    if (atomic_load_explicit(&node->draining, memory_order_relaxed))
        return why_set(why, ERR_STOPPING, "%s", err_sentence(ERR_STOPPING));

    enum err err = jobs_add(node->job_table, NODE_JOB_CHECK, slot, /* total */ slot < 0 ? node->groups_count : 1,
                            node_time_ms(node), ret_id, why);
    if (err == OK) {
        atomic_store(&node->check_jobs->must_poll_queue, true);
        node->world.wake(node->world.arg);
    }
    return err;
}
