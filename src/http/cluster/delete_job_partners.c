/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the partners of jobs (delete_job_parts.h). Their ids depend on the salt, which no node has. But both jobs begin
 * in slot 0, that for the own channels first, and usually within a few log entries. So the search begins beside the
 * known job in that slot's list of jobs, and moves away from it. */
#include "http/cluster/delete_job_parts.h"

/* The list only descends. So the search for a later job goes through windows of the log, each wider than the last. */
enum { FIRST_WINDOW_ENTRIES = MSG_JOBS_PAGE_MAX, WINDOW_GROWTH = 4 };

static bool lacks_partner(const struct job_reading *reading, uint32_t at)
{
    const struct job_sum *job = &reading->sums[at];
    return job->sample.selection.case_id.len > 0 && job->slot_0_index > 0 && reading->partner_ids[at].len == 0;
}

/* Begins the search for the first job from `at` on that lacks its partner. Returns false if there is none. */
static bool begin_search(struct job_reading *reading, uint32_t at)
{
    while (at < reading->ids_count && !lacks_partner(reading, at))
        at++;
    if (at == reading->ids_count)
        return false;

    uint64_t index = reading->sums[at].slot_0_index;
    if (job_sum_is_of_own_channels(&reading->sums[at]))
        reading->search = (struct partner_search){.at = at, .low = index, .high = index + FIRST_WINDOW_ENTRIES};
    else
        reading->search = (struct partner_search){.at = at, .low = 0, .high = index};
    reading->search.below = reading->search.high;
    return true;
}

/* Moves the search past a page that lacks the partner. Returns false if there is nothing more to search. */
static bool advance_search(struct job_reading *reading, const struct msg_delete_jobs *page)
{
    struct partner_search *search = &reading->search;
    const struct job_sum *job = &reading->sums[search->at];
    if (job->has_old_part) /* a block keeps any number of jobs whose partners have expired */
        return false;
    if (page->more && page->last.major > search->low) {
        search->below = page->last.major;
        return true;
    }
    if (!job_sum_is_of_own_channels(job) || search->high > page->applied_index)
        return false;

    uint64_t entries = (search->high - search->low) * WINDOW_GROWTH;
    search->low = search->high - 1;
    search->below = search->high = search->low + entries;
    return true;
}

static void build_query(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    const struct job_reading *reading = (const struct job_reading *)scan;
    (void)limit;
    *ret = (struct msg_query){
        .kind = MSG_QUERY_DELETE_JOBS,
        .jobs = {.slot = slot, .list = MSG_JOBS_NEWEST, .below = {reading->search.below, 0}, .skips_damaged = true}};
}

/* A page can have the partners of other jobs too. */
static void take_partners(struct job_reading *reading, const struct msg_delete_jobs *page)
{
    for (uint32_t at = 0; at < reading->ids_count; at++) {
        for (uint32_t i = 0; i < page->count && lacks_partner(reading, at); i++) {
            const struct msg_delete_job *found = &page->items[i];
            if (bytes_is_equal(found->selection.case_id, reading->sums[at].sample.selection.case_id) &&
                !bytes_is_equal(found->job, reading->ids[at]))
                reading->partner_ids[at] = arena_copy(request_scratch(reading->req), found->job);
        }
    }
}

static enum err search_page(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct job_reading *reading = (struct job_reading *)scan;
    struct msg_answer answer;
    struct arena arena = request_new_arena(req);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    if (err == OK) {
        uint32_t at = reading->search.at;
        take_partners(reading, &answer.delete_jobs);
        scan->has_more_items = (lacks_partner(reading, at) && advance_search(reading, &answer.delete_jobs)) ||
                               begin_search(reading, at + 1);
    } else {
        job_parts_note_failure(reading, err, why);
        scan->has_more_items = false;
    }
    arena_done(&arena);
    return OK;
}

void job_partners_find(struct request *req, request_handler *next)
{
    struct job_reading *reading = req->state;
    if (!begin_search(reading, 0)) {
        next(req);
        return;
    }
    slot_scan_restart(req, &reading->scan,
                      (struct slot_scan){.end_slot = 1,
                                         .consistency = NODE_LINEARIZABLE,
                                         .items_left = 1,
                                         .build_query = build_query,
                                         .visit = search_page,
                                         .finish = next,
                                         .visits_failed_slots = true,
                                         .is_unbounded = true});
}
