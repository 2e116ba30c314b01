/* SPDX-License-Identifier: Apache-2.0 */
/* Lists delete jobs, newest first, in pages.
 *
 * Each slot records only its own part of a job, so the state of a job is known only after asking all slots. The cluster
 * can keep hundreds of thousands of jobs, so a page is filled in rounds of two steps:
 *
 * 1. Get candidates, which are jobs that may belong on the page, from the slots' indexes of jobs.
 * 2. Ask all slots for their parts of these candidates, and list those that match the client's filter. */
#include <stdlib.h>

#include "http/cluster/delete_job_parts.h"
#include "http/request/access.h"
#include "http/request/confirmations.h"
#include "http/request/reply.h"
#include "sys/clock.h"

/* A page ends early after this many rounds, or after this many candidates. */
enum { ROUNDS_MAX = 200, EXAMINED_MAX = 1000 };

struct job_candidate {
    struct msg_job_sort_key sort_key;
    struct bytes id; /* in the arena */
};

struct delete_job_listing {
    struct job_reading reading; /* must be the first member. Step 1 uses its `scan` too */
    struct job_list *list;
    enum msg_jobs_list jobs_index; /* which of its lists of jobs each slot takes the candidates from */
    struct consumers consumers;
    bool has_consumers;                                  /* false: slot 0 could not be read */
    uint32_t rounds_count, examined_count, listed_count; /* of this page: rounds, candidates, and listed jobs */

    /* The state of the current round. The candidates are sorted, highest sort key first. No job is missing from them
     * between list->resume_below and `horizon`, the lowest sort key that the round covers. Below the horizon, some may
     * be. */
    struct job_candidate candidates[2 * MSG_JOBS_PAGE_MAX];
    uint32_t candidates_count;
    bool has_horizon; /* false: they are complete to the end of the list */
    struct msg_job_sort_key horizon;
    struct bytes ids[MSG_JOBS_PAGE_MAX];
};

static const char damaged_text[] = "the record of a job is damaged";

static void begin_round(struct request *req);

/* Records why the list may lack jobs. Only the first reason is kept. */
static void mark_list_incomplete(struct request *req, struct delete_job_listing *listing, const char *reason)
{
    if (listing->list->incomplete_reason == NULL)
        listing->list->incomplete_reason = arena_string(&req->arena, bytes_of_string(reason));
}

/* ---- step 1: candidates ----------------------------------------------------------------------- */

/* Called by the scan of step 1 for each slot: builds the query for a page of that slot's candidates. */
static void build_candidates_query(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    struct delete_job_listing *listing = (struct delete_job_listing *)scan;
    struct request *req = listing->reading.req;
    (void)limit; /* add_candidates limits the size of a round */
    *ret =
        (struct msg_query){.kind = MSG_QUERY_DELETE_JOBS,
                           .jobs = {.slot = slot, .list = listing->jobs_index, .below = listing->list->resume_below}};
    ret->jobs.skips_damaged = true;

    /* A token that is limited to some channels sees only the jobs that it has started. */
    if (!access_is_unlimited(req))
        ret->jobs.operator_name = bytes_of_string(req->caller.name);

    /* The list of "open" jobs includes those that a consumer has not confirmed yet. To find them, the slot must know
     * how far the consumers are. */
    if (listing->jobs_index == MSG_JOBS_OPEN) {
        ret->jobs.consumers = job_parts_consumer_progress(&listing->reading, slot);
        ret->jobs.consumers_count = listing->consumers.count;
        ret->jobs.has_released_index = !outside_is_empty(&listing->consumers.outside);
        ret->jobs.released_index =
            outside_released_index(&listing->consumers.outside, node_history(http_node(req->http)), slot);
    }
}

/* Notes that candidates below this sort key may be missing from this round. The horizon is the highest such key. */
static void raise_horizon(struct delete_job_listing *listing, struct msg_job_sort_key sort_key)
{
    if (!listing->has_horizon || msg_job_sort_key_is_below(listing->horizon, sort_key))
        listing->horizon = sort_key;
    listing->has_horizon = true;
}

static int compare_highest_first(const void *a, const void *b)
{
    const struct job_candidate *one = a, *other = b;
    return msg_job_sort_key_is_below(one->sort_key, other->sort_key) -
           msg_job_sort_key_is_below(other->sort_key, one->sort_key);
}

/* Merges the jobs that one slot has offered in step 1 into listing->candidates. The candidates stay sorted, highest
 * sort key first. The array has room for two pages during the merge, but at most one page (MSG_JOBS_PAGE_MAX) is
 * kept. */
static void add_candidates(struct request *req, struct delete_job_listing *listing, const struct msg_delete_jobs *page)
{
    /* Several slots can offer the same job. Add only those that are new. */
    uint32_t old_count = listing->candidates_count;
    for (uint32_t i = 0; i < MIN(page->count, (uint32_t)MSG_JOBS_PAGE_MAX); i++) {
        struct job_candidate candidate = {.sort_key = msg_job_sort_key_of(listing->jobs_index, &page->items[i])};
        if (bsearch(&candidate, listing->candidates, old_count, sizeof(candidate), compare_highest_first) != NULL)
            continue;
        candidate.id = arena_copy(&req->arena, page->items[i].job);
        listing->candidates[listing->candidates_count++] = candidate;
    }
    qsort(listing->candidates, listing->candidates_count, sizeof(*listing->candidates), compare_highest_first);

    /* Suppose that this slot has sent the sort keys 90 to 70, and has more jobs, while another slot has sent 60. To
     * list 60 now would skip a job that this slot has at 65. So the round must not go below 70, where this page
     * ends. */
    if (page->more)
        raise_horizon(listing, page->last);

    /* If there are too many candidates for one round, it ends at the last one that fits. */
    if (listing->candidates_count > MSG_JOBS_PAGE_MAX) {
        raise_horizon(listing, listing->candidates[MSG_JOBS_PAGE_MAX - 1].sort_key);
        listing->candidates_count = MSG_JOBS_PAGE_MAX;
    }
    if (!listing->has_horizon)
        return;

    /* Drop the candidates below the horizon. A later round finds them again. */
    while (listing->candidates_count > 0 &&
           msg_job_sort_key_is_below(listing->candidates[listing->candidates_count - 1].sort_key, listing->horizon))
        listing->candidates_count--;
}

/* Called by the scan of step 1 when a slot has answered: adds its candidates to those of the round. A slot that
 * cannot be read does not fail the request; the reply then says that the list may lack jobs. */
static enum err add_slot_candidates(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct delete_job_listing *listing = (struct delete_job_listing *)scan;
    struct msg_answer answer;
    struct arena arena = request_new_arena(req);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    if (err == OK)
        add_candidates(req, listing, &answer.delete_jobs);
    if (err != OK || answer.delete_jobs.has_damaged)
        mark_list_incomplete(req, listing, err != OK ? why->text : damaged_text);
    arena_done(&arena);
    return OK;
}

/* ---- step 2: the jobs ------------------------------------------------------------------------- */

/* Returns whether all slots have finished the job, and all consumers that it concerns have confirmed it. */
static bool is_confirmed(const struct delete_job_listing *listing, const struct job_sum *job)
{
    return job_sum_finished_count(job) == job_sum_all_parts_count(&listing->reading, job) &&
           job->unconfirmed_count == 0;
}

/* Describes a job for the list. The caller owns ret->details. Returns false if the job must be left out: its record has
 * expired, the client's token may not see it, or its state is unknown, because a slot could not be read. */
static bool describe_job(const struct delete_job_listing *listing, const struct job_sum *job, struct job_view *ret)
{
    const struct job_reading *reading = &listing->reading;
    if (!job_sum_is_visible(reading, job) || job_sum_is_state_unknown(reading, job))
        return false;

    /* list->add applies the filter. The filter "open" also selects a job that has ended but is not yet purged and
     * confirmed, unless the job was cancelled. */
    *ret = job_sum_view(reading, job);
    bool is_settled = job_sum_is_purged(reading, job) && listing->has_consumers && is_confirmed(listing, job) &&
                      job->unreleased_count == 0;
    ret->awaits_purge_or_confirmation = ret->state != NODE_JOB_CANCELLED && !is_settled;

    /* If the consumers could not be read, it is unknown whether they have confirmed the job. */
    json_object_set_new(ret->details, "confirmed_everywhere",
                        listing->has_consumers ? json_boolean(is_confirmed(listing, job)) : json_null());
    return true;
}

/* Returns whether the client's filter selects the job without its partner. The job is then among the candidates. */
static bool is_selected_alone(const struct delete_job_listing *listing, const struct job_sum *job)
{
    struct job_view view;
    if (!describe_job(listing, job, &view))
        return false;
    json_decref(view.details);
    return job_list_selects(listing->list, &view);
}

/* Called for each candidate after step 2. Adds the job to the page if it matches the client's filter.
 *
 * One or both jobs of a case can be candidates, but the case is listed once: in the place of the user's job if that is
 * certain to be one, and otherwise in the place of its partner. */
static void list_job_if_selected(struct request *req, struct delete_job_listing *listing, uint32_t at)
{
    const struct job_sum *job = &listing->reading.sums[at], *partner = &listing->reading.partner_sums[at];
    if (job->has_damaged_part || partner->has_damaged_part) {
        mark_list_incomplete(req, listing, damaged_text);
        return;
    }

    struct job_sum whole = job_sum_join(&listing->reading, job, partner);
    if (whole.has_partner && job_sum_parts_count(partner) > 0) {
        bool is_of_user = !job_sum_is_of_own_channels(job);
        if (is_selected_alone(listing, is_of_user ? job : partner) != is_of_user)
            return;
        if (!is_of_user)
            whole = job_sum_join(&listing->reading, /* job */ partner, /* partner */ job);
    }

    struct job_view view;
    if (describe_job(listing, &whole, &view) && listing->list->add(req, listing->list, &view))
        listing->listed_count++;
}

/* Ends a round that has examined the first examined_count candidates. Then begins another round, or ends the page by
 * calling list->next.
 *
 * A round begins only while the page has room. So if it has candidates, examined_count is at least 1. */
static void end_round(struct request *req, struct delete_job_listing *listing, uint32_t examined_count)
{
    struct job_list *list = listing->list;
    listing->rounds_count++;
    listing->examined_count += examined_count;

    /* Record where the next round, or the client's next page, begins:
     * - If the page became full before all candidates were examined: below the last examined candidate.
     * - Otherwise, if the round covered only the jobs down to a horizon: below that horizon.
     * - Otherwise all jobs have been examined. has_more is false, and resume_below has no meaning. */
    bool has_candidates_left = examined_count < listing->candidates_count;
    list->has_more = has_candidates_left || listing->has_horizon;
    list->resume_below = has_candidates_left ? listing->candidates[examined_count - 1].sort_key : listing->horizon;

    bool is_page_done = !list->has_more || listing->listed_count == list->limit;
    bool has_reached_work_limit = listing->rounds_count == ROUNDS_MAX || listing->examined_count >= EXAMINED_MAX;
    bool has_failed = list->incomplete_reason != NULL;
    if (is_page_done || has_reached_work_limit || has_failed)
        list->next(req, list);
    else
        request_yield(req, begin_round);
}

/* Runs when the parts of the candidates have been read. Adds jobs to the page until it is full. */
static void on_parts_read(struct request *req)
{
    struct delete_job_listing *listing = req->state;
    uint32_t examined_count = 0;
    if (listing->reading.unreadable_slots_count > 0)
        mark_list_incomplete(req, listing, listing->reading.failed_call.why.text);

    while (examined_count < listing->candidates_count && listing->listed_count < listing->list->limit)
        list_job_if_selected(req, listing, examined_count++);
    end_round(req, listing, examined_count);
}

/* Begins step 2, which reads the candidates' parts from all slots. */
static void on_candidates_found(struct request *req)
{
    struct delete_job_listing *listing = req->state;
    if (listing->candidates_count == 0) {
        end_round(req, listing, /* examined_count */ 0);
        return;
    }

    for (uint32_t i = 0; i < listing->candidates_count; i++)
        listing->ids[i] = listing->candidates[i].id;
    listing->reading.ids = listing->ids;
    listing->reading.ids_count = listing->candidates_count;

    req->timeout_start_ms = clock_mono_ms();
    job_parts_read(req, on_parts_read);
}

/* Begins a round with step 1: asks all slots, or only slot 0, for candidates below list->resume_below. */
static void begin_round(struct request *req)
{
    struct delete_job_listing *listing = req->state;

    /* Every job is created in slot 0 first, and then in the other slots. So slot 0 is enough for the index of all jobs
     * (NEWEST), and for the index of jobs that some slot may lack (PARTIAL). The other indexes select jobs by the state
     * of their part, which differs from slot to slot. */
    bool needs_all_slots = listing->jobs_index != MSG_JOBS_NEWEST && listing->jobs_index != MSG_JOBS_PARTIAL;
    listing->candidates_count = 0;
    listing->has_horizon = false;

    const struct slot_scan scan = {.end_slot = needs_all_slots ? node_slot_count(http_node(req->http)) : 1,
                                   .consistency = NODE_LINEARIZABLE,
                                   .items_left = 1,
                                   .build_query = build_candidates_query,
                                   .visit = add_slot_candidates,
                                   .finish = on_candidates_found,
                                   .visits_failed_slots = true,
                                   .is_unbounded = true};
    req->timeout_start_ms = clock_mono_ms();
    slot_scan_restart(req, &listing->reading.scan, scan);
}

/* ---- the start -------------------------------------------------------------------------------- */

/* Runs when the consumers have been read from slot 0, and begins the first round. If that read has failed, the list
 * goes on without them, and says that it may be incomplete. */
static void on_consumers_read(struct request *req)
{
    struct delete_job_listing *listing = req->state;
    struct why why = req->call.why; /* the error of the call, or else that of request_answer */
    struct msg_answer answer;
    listing->has_consumers = req->call.err == OK && request_answer(req, &req->call, /* query */ 0, &answer, &why) == OK;
    if (listing->has_consumers)
        listing->consumers = answer.consumers;
    else
        mark_list_incomplete(req, listing, why.text);
    begin_round(req);
}

/* Chooses the index of jobs from which the slots offer candidates. It must have every job that the client's filter
 * selects. It may have other jobs too, because step 2 filters again.
 *
 * A job is "running" until all replicas have applied its end, so it is in UNAPPLIED. A job has "failed" if it did not
 * begin in all slots, so it is in PARTIAL. NEWEST has all jobs. */
static enum msg_jobs_list jobs_index_for(const struct job_list *list)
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

/* Adds a page of delete jobs to `list`. */
void delete_jobs_list(struct request *req, struct job_list *list)
{
    /* If the client asks for queued jobs, there is nothing to add: a delete job always begins at once. */
    if (list->filter == JOB_FILTER_STATE && list->state == NODE_JOB_QUEUED) {
        list->next(req, list);
        return;
    }

    struct delete_job_listing *listing = req->state = arena_zero(&req->arena, sizeof(*listing));
    listing->reading.req = req;
    listing->reading.skips_damaged = true;
    listing->reading.consumers = &listing->consumers;
    listing->list = list;
    listing->jobs_index = jobs_index_for(list);

    /* The reply says for each job whether all consumers have confirmed it. So fetch the consumers first. */
    confirmations_read_consumers(req, on_consumers_read);
}
