/* SPDX-License-Identifier: Apache-2.0 */
/* Lists delete jobs, newest first, in pages. The cluster can keep hundreds of thousands, so the list works in rounds:
 *
 *   1. The slots offer candidates from an index. Unfinished and held jobs can be in any slot. For other lists slot 0
 *      is enough, because every job begins there.
 *   2. All slots are asked for their parts of the candidates. These decide whether a job is listed. */
#include <stdlib.h>

#include "http/cluster/delete_job_parts.h"
#include "http/request/access.h"
#include "http/request/confirmations.h"
#include "http/request/reply.h"
#include "sys/clock.h"

/* A page ends early after this many rounds, or after this many candidates. */
enum { ROUNDS_MAX = 200, EXAMINED_MAX = 1000 };

struct job_candidate {
    struct msg_job_place place;
    struct bytes id; /* in the arena */
};

struct delete_job_listing {
    struct job_reading reading; /* must be the first member. Step 1 uses its `scan` too */
    struct job_list *list;
    enum msg_jobs_list source;
    struct consumers consumers;
    bool has_consumers;                /* false: slot 0 could not be read */
    uint32_t rounds, examined, listed; /* totals for this page: rounds, candidates, and jobs in the reply */

    /* The state of the current round. The candidates are sorted, highest place first. No job is missing from them
     * between list->below and `horizon`. Below the horizon, some may be. */
    struct job_candidate candidates[2 * MSG_JOBS_PAGE_MAX];
    uint32_t count;
    bool has_horizon; /* false: they are complete to the end of the list */
    struct msg_job_place horizon;
    struct bytes ids[MSG_JOBS_PAGE_MAX];
};

static void begin_round(struct request *req);

/* Records why the list may lack jobs. Only the first reason is kept. */
static void note_unknown(struct request *req, struct delete_job_listing *listing, const char *why)
{
    if (listing->list->unknown == NULL)
        listing->list->unknown = arena_string(&req->arena, bytes_of_string(why));
}

/* ---- step 1: candidates ----------------------------------------------------------------------- */

/* Builds the query for one slot's candidates (slot_scan.ask). */
static void ask(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    struct delete_job_listing *listing = (struct delete_job_listing *)scan;
    struct request *req = listing->reading.req;
    (void)limit;
    *ret = (struct msg_query){.kind = MSG_QUERY_DELETE_JOBS,
                              .jobs = {.slot = slot, .list = listing->source, .below = listing->list->below}};

    /* A token that is limited to some channels sees only the jobs that it has started. */
    if (!access_is_unlimited(req))
        ret->jobs.operator_name = bytes_of_string(req->caller.name);
    if (listing->source == MSG_JOBS_OPEN) {
        ret->jobs.consumers = job_parts_progress(&listing->reading, slot);
        ret->jobs.consumers_count = listing->consumers.count;
    }
}

/* Notes that candidates below `place` may be missing from this round. */
static void raise_horizon(struct delete_job_listing *listing, struct msg_job_place place)
{
    if (!listing->has_horizon || msg_job_place_is_below(listing->horizon, place))
        listing->horizon = place;
    listing->has_horizon = true;
}

static int highest_first(const void *a, const void *b)
{
    const struct job_candidate *one = a, *other = b;
    return msg_job_place_is_below(one->place, other->place) - msg_job_place_is_below(other->place, one->place);
}

/* Merges one slot's page into the candidates, and keeps the highest. */
static void add_candidates(struct request *req, struct delete_job_listing *listing, const struct msg_delete_jobs *page)
{
    /* Several slots can offer the same job. Add only those that are new. */
    uint32_t sorted = listing->count;
    for (uint32_t i = 0; i < MIN(page->count, (uint32_t)MSG_JOBS_PAGE_MAX); i++) {
        struct job_candidate candidate = {.place = msg_job_place_of(listing->source, &page->items[i])};
        if (bsearch(&candidate, listing->candidates, sorted, sizeof(candidate), highest_first) != NULL)
            continue;
        candidate.id = arena_copy(&req->arena, page->items[i].job);
        listing->candidates[listing->count++] = candidate;
    }
    qsort(listing->candidates, listing->count, sizeof(*listing->candidates), highest_first);

    /* The horizon rises if this slot has more jobs than its page, or if the candidates exceed one page. */
    if (page->more)
        raise_horizon(listing, page->last);
    if (listing->count > MSG_JOBS_PAGE_MAX) {
        raise_horizon(listing, listing->candidates[MSG_JOBS_PAGE_MAX - 1].place);
        listing->count = MSG_JOBS_PAGE_MAX;
    }
    if (!listing->has_horizon)
        return;

    /* Drop the candidates below the horizon. A later round finds them again. */
    while (listing->count > 0 &&
           msg_job_place_is_below(listing->candidates[listing->count - 1].place, listing->horizon))
        listing->count--;
}

/* Takes one slot's candidates (slot_scan.visit). A slot that cannot be read does not fail the request. */
static enum err visit(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct delete_job_listing *listing = (struct delete_job_listing *)scan;
    const struct node_call *call = slot_scan_call(scan);
    if (call->err != OK) {
        note_unknown(req, listing, call->why.text);
        return OK;
    }

    struct msg_answer answer;
    struct arena arena;
    arena_init(&arena);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    if (err == OK)
        add_candidates(req, listing, &answer.delete_jobs);
    arena_done(&arena);
    return err;
}

/* ---- step 2: the jobs ------------------------------------------------------------------------- */

/* Returns whether all slots have finished the job, and all consumers that it concerns have confirmed it. */
static bool is_confirmed(const struct delete_job_listing *listing, const struct job_sum *job)
{
    return job_sum_finished(job) == listing->reading.scan.end && job->unconfirmed == 0;
}

/* Adds a job to the page if the filter selects it. */
static void offer(struct request *req, struct delete_job_listing *listing, const struct job_sum *job)
{
    const struct job_reading *reading = &listing->reading;
    if (!job_sum_exists(reading, job) || job_sum_is_unknown(reading, job))
        return;

    struct job_view view = job_sum_view(reading, job);
    bool is_settled = job_sum_is_purged(reading, job) && listing->has_consumers && is_confirmed(listing, job);
    view.is_unsettled = view.state != NODE_JOB_CANCELLED && !is_settled;
    json_object_set_new(view.details, "confirmed_everywhere",
                        listing->has_consumers ? json_boolean(is_confirmed(listing, job)) : json_null());

    if (job_list_add(req, listing->list, &view))
        listing->listed++;
}

/* Ends a round in which the first `examined` candidates were examined. Then ends the page, or begins another round. */
static void end_round(struct request *req, struct delete_job_listing *listing, uint32_t examined)
{
    struct job_list *list = listing->list;
    listing->rounds++;
    listing->examined += examined;

    /* Continue after the last candidate that was examined or, if all were, at the horizon. */
    list->has_more = examined < listing->count || listing->has_horizon;
    list->below = examined < listing->count ? listing->candidates[examined - 1].place : listing->horizon;

    bool is_page_done = !list->has_more || listing->listed == list->limit;
    bool is_spent = listing->rounds == ROUNDS_MAX || listing->examined >= EXAMINED_MAX;
    bool has_failed = list->unknown != NULL;
    if (is_page_done || is_spent || has_failed)
        job_list_continue(req, list);
    else
        request_yield(req, begin_round);
}

/* Runs when the parts of the candidates have been read. Adds jobs to the page until it is full. */
static void jobs_read(struct request *req)
{
    struct delete_job_listing *listing = req->state;
    uint32_t examined = 0;
    if (listing->reading.unread > 0)
        note_unknown(req, listing, listing->reading.fault.why.text);

    while (examined < listing->count && listing->listed < listing->list->limit)
        offer(req, listing, &listing->reading.sums[examined++]);
    end_round(req, listing, examined);
}

static void candidates_found(struct request *req)
{
    struct delete_job_listing *listing = req->state;
    if (listing->count == 0) {
        end_round(req, listing, 0);
        return;
    }

    for (uint32_t i = 0; i < listing->count; i++)
        listing->ids[i] = listing->candidates[i].id;
    listing->reading.ids = listing->ids;
    listing->reading.count = listing->count;

    req->timed_from_ms = clock_mono_ms();
    job_parts_read(req, jobs_read);
}

static void begin_round(struct request *req)
{
    struct delete_job_listing *listing = req->state;
    bool needs_all_slots = listing->source != MSG_JOBS_NEWEST && listing->source != MSG_JOBS_PARTIAL;
    listing->count = 0;
    listing->has_horizon = false;

    const struct slot_scan scan = {.end = needs_all_slots ? node_slot_count(http_node(req->http)) : 1,
                                   .consistency = NODE_LINEARIZABLE,
                                   .left = 1,
                                   .ask = ask,
                                   .visit = visit,
                                   .finish = candidates_found,
                                   .takes_errors = true,
                                   .is_unbounded = true};
    req->timed_from_ms = clock_mono_ms();
    slot_scan_restart(req, &listing->reading.scan, scan);
}

/* ---- the start -------------------------------------------------------------------------------- */

static void consumers_read(struct request *req)
{
    struct delete_job_listing *listing = req->state;
    struct why why = req->call.why;
    struct msg_answer answer;
    listing->has_consumers = req->call.err == OK && request_answer(req, &req->call, 0, &answer, &why) == OK;
    if (listing->has_consumers)
        listing->consumers = answer.consumers;
    else
        note_unknown(req, listing, why.text);
    begin_round(req);
}

/* Returns which of the slots' lists contains every job that the filter selects. */
static enum msg_jobs_list source_for(const struct job_list *list)
{
    if (list->filter == JOB_FILTER_OPEN)
        return MSG_JOBS_OPEN;
    if (list->filter == JOB_FILTER_STATE && list->state == NODE_JOB_RUNNING)
        return MSG_JOBS_UNAPPLIED;
    if (list->filter == JOB_FILTER_STATE && list->state == NODE_JOB_FAILED)
        return MSG_JOBS_PARTIAL;
    if (list->filter == JOB_FILTER_STATE && list->state == NODE_JOB_HELD)
        return MSG_JOBS_HELD;
    return MSG_JOBS_NEWEST;
}

void delete_jobs_list(struct request *req, struct job_list *list)
{
    if (list->filter == JOB_FILTER_STATE && list->state == NODE_JOB_QUEUED) { /* a delete job begins at once */
        job_list_continue(req, list);
        return;
    }

    struct delete_job_listing *listing = req->state = arena_zero(&req->arena, sizeof(*listing));
    listing->reading.req = req;
    listing->reading.consumers = &listing->consumers;
    listing->list = list;
    listing->source = source_for(list);
    confirmations_ask(req, consumers_read);
}
