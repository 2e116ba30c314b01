/* SPDX-License-Identifier: Apache-2.0 */
/* The table of a node's jobs. A job is *open* while it is queued or running. Its progress is counted in parts, such as
 * slots.
 *
 * The table is an array of at most NODE_JOBS_MAX jobs, oldest first, under one lock. The static functions expect
 * that their caller holds the lock. When the array is full, a new job replaces the oldest job that has ended. */
#include "node/jobs/jobs.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "node/health/overdue.h"
#include "node/limits.h"
#include "sys/thread.h"

struct job_record {
    struct node_job view; /* the job as clients see it; view.items is owned */
    uint32_t items_capacity;
    int64_t target; /* see jobs_add */
    uint64_t parts_total, parts_done;
    uint64_t previous_parts_done; /* parts_done at the last call of jobs_get_overdue */
    uint64_t last_progress_ms;    /* when that function first saw this number (monotonic); 0: it has not seen the job */
};

struct jobs {
    struct mutex lock;
    _Atomic node_id self;
    uint64_t boot, created_count; /* for ids: the node's start counter, and the number of jobs since this start */
    struct job_record records[NODE_JOBS_MAX]; /* oldest first */
    uint32_t count;
};

struct jobs *jobs_new(node_id self, uint64_t boot)
{
    struct jobs *jobs = alloc_zero(sizeof(*jobs));
    mutex_init(&jobs->lock);
    jobs->self = self;
    jobs->boot = boot;
    return jobs;
}

void jobs_set_self(struct jobs *jobs, node_id self)
{
    jobs->self = self;
}

void jobs_free(struct jobs *jobs)
{
    if (jobs == NULL)
        return;
    for (uint32_t i = 0; i < jobs->count; i++)
        free(jobs->records[i].view.items);
    mutex_done(&jobs->lock);
    free(jobs);
}

const char *node_job_kind_slug(enum node_job_kind kind)
{
    static const char *const slugs[NODE_JOB_KINDS] = {
#define X(symbol, slug) slug,
        NODE_JOB_KIND_TABLE(X)
#undef X
    };
    assert(kind < NODE_JOB_KINDS);
    return slugs[kind];
}

const char *node_job_state_slug(enum node_job_state state)
{
    static const char *const slugs[NODE_JOB_STATES] = {
#define X(symbol, slug) slug,
        NODE_JOB_STATE_TABLE(X)
#undef X
    };
    assert(state < NODE_JOB_STATES);
    return slugs[state];
}

static bool is_open(const struct job_record *job)
{
    return job->view.state == NODE_JOB_QUEUED || job->view.state == NODE_JOB_RUNNING;
}

static struct job_record *find_open_of_kind(struct jobs *jobs, enum node_job_kind kind)
{
    for (uint32_t i = 0; i < jobs->count; i++)
        if (jobs->records[i].view.kind == kind && is_open(&jobs->records[i]))
            return &jobs->records[i];
    return NULL;
}

static struct job_record *find_by_id(struct jobs *jobs, struct bytes id)
{
    for (uint32_t i = 0; i < jobs->count; i++)
        if (bytes_is_equal(bytes_of_string(jobs->records[i].view.id), id))
            return &jobs->records[i];
    return NULL;
}

static struct job_record *find_open_by_id(struct jobs *jobs, const char *id)
{
    struct job_record *job = find_by_id(jobs, bytes_of_string(id));
    return job != NULL && is_open(job) ? job : NULL;
}

/* If the table is full, drops the oldest job that has ended. Returns false if all jobs are open. */
static bool make_room(struct jobs *jobs)
{
    if (jobs->count < NODE_JOBS_MAX)
        return true;
    for (uint32_t i = 0; i < jobs->count; i++) {
        if (!is_open(&jobs->records[i])) {
            free(jobs->records[i].view.items);
            memmove(&jobs->records[i], &jobs->records[i + 1], (jobs->count - i - 1) * sizeof(struct job_record));
            jobs->count--;
            return true;
        }
    }
    return false;
}

enum err jobs_add(struct jobs *jobs, enum node_job_kind kind, int64_t target, uint64_t total, uint64_t wall_now_ms,
                  char *ret_id, struct why *why)
{
    enum err err = OK;
    mutex_lock(&jobs->lock);
    const struct job_record *same = find_open_of_kind(jobs, kind);
    if (same != NULL) {
        err = why_set(why, ERR_CONFLICT, "job '%s' is of the same kind (%s) and has not ended", same->view.id,
                      node_job_kind_slug(kind));
    } else if (!make_room(jobs)) {
        err = why_set(why, ERR_BUSY, "%d jobs are queued or running: wait for one to end, or cancel it", NODE_JOBS_MAX);
    } else {
        struct job_record *job = &jobs->records[jobs->count++];
        *job = (struct job_record){.target = target, .parts_total = total}; /* view.state is 0, NODE_JOB_QUEUED */
        job->view.kind = kind;
        job->view.slot = kind == NODE_JOB_CHECK ? target : JOBS_NO_SLOT;
        job->view.created_ms = wall_now_ms;

        (void)snprintf(job->view.id, sizeof(job->view.id), "%" PRIu64 "-%" PRIu64 "-%" PRIu64, (uint64_t)jobs->self,
                       jobs->boot, ++jobs->created_count);
        memcpy(ret_id, job->view.id, NODE_JOB_ID_BYTES);
    }
    mutex_unlock(&jobs->lock);
    return err;
}

bool jobs_begin(struct jobs *jobs, enum node_job_kind kind, uint64_t wall_now_ms, char *ret_id, int64_t *ret_target)
{
    mutex_lock(&jobs->lock);
    struct job_record *job = find_open_of_kind(jobs, kind);
    bool is_queued = job != NULL && job->view.state == NODE_JOB_QUEUED;
    if (is_queued) {
        job->view.state = NODE_JOB_RUNNING;
        job->view.started_ms = wall_now_ms;
        memcpy(ret_id, job->view.id, NODE_JOB_ID_BYTES);
        *ret_target = job->target;
    }
    mutex_unlock(&jobs->lock);
    return is_queued;
}

void jobs_set_progress(struct jobs *jobs, const char *id, uint64_t done)
{
    mutex_lock(&jobs->lock);
    struct job_record *job = find_open_by_id(jobs, id);
    if (job != NULL && done > job->parts_done && done <= job->parts_total)
        job->parts_done = done;
    mutex_unlock(&jobs->lock);
}

void jobs_get_overdue(struct jobs *jobs, uint64_t now_ms, struct node_metrics *ret)
{
    mutex_lock(&jobs->lock);
    for (struct job_record *job = jobs->records; job < jobs->records + jobs->count; job++) {
        if (!is_open(job))
            continue;

        /* The time without progress starts when this function first sees the job, and again whenever more parts are
         * done than at the previous call. */
        if (job->last_progress_ms == 0 || job->parts_done != job->previous_parts_done) {
            job->previous_parts_done = job->parts_done;
            job->last_progress_ms = now_ms;
        }
        overdue_offer(ret, NODE_WORK_JOB, (int32_t)job->view.slot, (int64_t)(now_ms - job->last_progress_ms),
                      "no_progress");
    }
    mutex_unlock(&jobs->lock);
}

void jobs_add_item(struct jobs *jobs, const char *id, const struct node_job_item *item)
{
    mutex_lock(&jobs->lock);
    struct job_record *job = find_open_by_id(jobs, id);
    if (job != NULL && job->view.items_count == NODE_JOB_ITEMS_MAX) {
        job->view.items_left_out++;
    } else if (job != NULL) {
        job->view.items =
            alloc_grow(job->view.items, job->view.items_count, &job->items_capacity, sizeof(struct node_job_item));
        job->view.items[job->view.items_count++] = *item;
    }
    mutex_unlock(&jobs->lock);
}

bool jobs_is_cancelled(struct jobs *jobs, const char *id)
{
    mutex_lock(&jobs->lock);
    const struct job_record *job = find_by_id(jobs, bytes_of_string(id));

    /* A job that is no longer in the table has ended, and its work must stop too. */
    bool ret = job == NULL || job->view.state == NODE_JOB_CANCELLED;
    mutex_unlock(&jobs->lock);
    return ret;
}

void jobs_end(struct jobs *jobs, const char *id, enum node_job_state state, const char *text, uint64_t wall_now_ms)
{
    mutex_lock(&jobs->lock);
    struct job_record *job = find_open_by_id(jobs, id);
    if (job != NULL) {
        job->view.state = state;
        job->view.ended_ms = wall_now_ms;
        if (text != NULL)
            (void)snprintf(job->view.text, sizeof(job->view.text), "%s", text);
    }
    mutex_unlock(&jobs->lock);
}

/* ---- what clients see ------------------------------------------------------------------------ */

/* Fills *ret with the job as clients see it. The remaining time is extrapolated from the parts done so far. */
static void fill_view(const struct job_record *job, uint64_t wall_now_ms, struct node_job *ret)
{
    *ret = job->view;

    if (job->view.state == NODE_JOB_DONE)
        ret->progress = NODE_JOB_PROGRESS_MAX;
    else if (job->parts_total == 0)
        ret->progress = 0;
    else
        ret->progress = (uint32_t)(job->parts_done * NODE_JOB_PROGRESS_MAX / job->parts_total);

    bool can_estimate = job->parts_done > 0 && wall_now_ms > job->view.started_ms;
    if (job->view.state == NODE_JOB_RUNNING && can_estimate) {
        uint64_t spent_ms = wall_now_ms - job->view.started_ms;
        ret->eta_ms = spent_ms * (job->parts_total - job->parts_done) / job->parts_done;
    }
}

bool jobs_get(struct jobs *jobs, struct bytes id, uint64_t wall_now_ms, struct arena *arena, struct node_job *ret)
{
    mutex_lock(&jobs->lock);
    const struct job_record *job = find_by_id(jobs, id);
    if (job != NULL) {
        fill_view(job, wall_now_ms, ret);

        /* Copy the items, because the job can change or be dropped once the lock is released. */
        size_t size = job->view.items_count * sizeof(struct node_job_item);
        ret->items = arena_alloc(arena, size);
        if (size > 0)
            memcpy(ret->items, job->view.items, size);
    }
    mutex_unlock(&jobs->lock);
    return job != NULL;
}

uint32_t jobs_list(struct jobs *jobs, uint64_t wall_now_ms, struct arena *arena, struct node_job **ret)
{
    mutex_lock(&jobs->lock);
    uint32_t count = jobs->count;
    *ret = arena_alloc(arena, count * sizeof(struct node_job));

    for (uint32_t i = 0; i < count; i++) {
        struct node_job *job = &(*ret)[count - 1 - i];
        fill_view(&jobs->records[i], wall_now_ms, job);
        job->items = NULL;
    }
    mutex_unlock(&jobs->lock);
    return count;
}

void jobs_why_absent(struct jobs *jobs, struct bytes id, struct why *why)
{
    /* The id comes from a client: it has no NUL, and can have any length. */
    char text[NODE_JOB_ID_BYTES];
    size_t len = MIN(id.len, sizeof(text) - 1);
    if (len > 0)
        memcpy(text, id.data, len);
    text[len] = '\0';

    /* An id is "<node>-<boot>-<number>", where boot counts the starts of the node. If the id names another node, the
     * client has asked the wrong one. */
    uint64_t node = 0, boot = 0, number = 0;
    int parsed_count = sscanf(text, "%" SCNu64 "-%" SCNu64 "-%" SCNu64, &node, &boot, &number);
    if (parsed_count == 3 && node != jobs->self) {
        (void)why_set(why, ERR_NOT_FOUND, "job '%s' belongs to node %" PRIu64 ": ask that node", text, node);
        return;
    }

    mutex_lock(&jobs->lock);
    if (jobs->count == 0) {
        (void)why_set(why, ERR_NOT_FOUND, "there is no job '%s': node %" PRIu64 " has had no jobs since it started",
                      text, (uint64_t)jobs->self);
    } else {
        (void)why_set(why, ERR_NOT_FOUND, "there is no job '%s': node %" PRIu64 " has the jobs '%s' to '%s'", text,
                      (uint64_t)jobs->self, jobs->records[0].view.id, jobs->records[jobs->count - 1].view.id);
    }
    mutex_unlock(&jobs->lock);
}

enum err jobs_cancel(struct jobs *jobs, struct bytes id, uint64_t wall_now_ms, struct why *why)
{
    enum err err = OK;
    mutex_lock(&jobs->lock);
    struct job_record *job = find_by_id(jobs, id);
    if (job == NULL) {
        err = ERR_NOT_FOUND;
    } else if (!is_open(job)) {
        err = why_set(why, ERR_CONFLICT, "job '%s' has ended: it is %s", job->view.id,
                      node_job_state_slug((enum node_job_state)job->view.state));
    } else {
        job->view.state = NODE_JOB_CANCELLED;
        job->view.ended_ms = wall_now_ms;
    }
    mutex_unlock(&jobs->lock);

    /* jobs_why_absent takes the lock itself. */
    if (err == ERR_NOT_FOUND)
        jobs_why_absent(jobs, id, why);
    return err;
}
