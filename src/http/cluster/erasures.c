/* SPDX-License-Identifier: Apache-2.0 */
/* GET /v1/erasures: lists the open erasures, with what each waits for. The list has no names of channels or users.
 *
 * A page is made in three steps:
 *
 * 1. The jobs, newest first. The list of jobs finds them, and their parts are then read.
 * 2. If there are no more jobs: the single deletes, slot by slot.
 * 3. The leader of each slot in which one of them is not purged asks the replicas how far they are. */
#include "http/cluster/erasure.h"
#include "http/cluster/handlers.h"
#include "http/cluster/job_view.h"
#include "http/cluster/jobs.h"
#include "http/request/access.h"
#include "http/request/reply.h"
#include "http/request/slot_scan.h"
#include "sys/clock.h"

/* The meaning of cursor.numbers. The next page begins with the jobs below a sort key, or if CURSOR_IS_PAST_JOBS, with
 * the deletes of a slot after a log index. */
enum { CURSOR_IS_PAST_JOBS, CURSOR_JOB_MAJOR, CURSOR_JOB_MINOR, CURSOR_SLOT, CURSOR_SINCE_INDEX };

/* The state of the request, in req->state except while the list of jobs runs. All of it is in the request's arena. */
struct erasure_page {
    struct slot_scan scan; /* must be the first member; for step 2 */
    struct request *req;
    struct job_list jobs;
    struct erasure_set set;
    uint32_t limit;
    struct cursor next;
    bool has_more;
};

static void reply_with_page(struct request *req)
{
    const struct erasure_page *page = req->state;
    json_t *list = json_array();
    for (const struct erasure *item = page->set.items; item < page->set.items + page->set.count; item++)
        if (erasure_state_of(item) != ERASURE_CLOSED) /* it may have closed since it was found */
            json_array_append_new(list, erasure_json(req, &page->set, item));

    struct buf cursor = BUF_INIT;
    cursor_append(&cursor, &page->next);
    json_t *root = JTREE_OBJECT({"erasures", list}, {"more", json_boolean(page->has_more)},
                                {"next_cursor", page->has_more ? jtree_bytes(buf_bytes(&cursor)) : json_null()},
                                {"unknown", jtree_nonempty(page->set.unknown)});
    buf_done(&cursor);
    reply_json_take(req, 200, root);
}

static void find_late_nodes(struct request *req)
{
    struct erasure_page *page = req->state;
    erasures_find_late_nodes(req, &page->set, reply_with_page);
}

/* ---- step 2: single deletes ------------------------------------------------------------------- */

static void build_deletes_query(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    const struct erasure_page *page = (const struct erasure_page *)scan;
    const struct consumers *consumers = &page->set.consumers;
    struct request *req = page->req;
    uint64_t history = node_history(http_node(req->http));
    uint64_t confirmed_index = outside_released_index(&consumers->outside, history, slot);
    for (uint32_t i = 0; i < consumers->count; i++)
        confirmed_index = MIN(confirmed_index, consumer_confirmed(&consumers->items[i].stated, history, slot));

    *ret =
        (struct msg_query){.kind = MSG_QUERY_DELETES,
                           .deletes = {.slot = slot,
                                       .since_index = slot == scan->slot ? page->next.numbers[CURSOR_SINCE_INDEX] : 0,
                                       .limit = limit,
                                       .only_erasures = true,
                                       .only_open = true,
                                       .confirmed_index = confirmed_index}};

    /* A token that is limited to some channels sees only its own erasures, as it sees only its own jobs. */
    if (!access_is_unlimited(req))
        ret->deletes.operator_name = bytes_of_string(req->caller.name);
}

/* Adds the erasure of a delete record to the page, if it is open and belongs to no job. */
static void add_delete(struct request *req, struct erasure_page *page, const struct msg_deletes *found,
                       const struct msg_delete_record *record)
{
    struct erasure *item = &page->set.items[page->set.count];
    if (jobs_is_delete_job_id(record->origin.request_id))
        return;
    erasure_describe_delete(req, &page->set, page->scan.slot, found, record, item);
    page->set.count += erasure_state_of(item) != ERASURE_CLOSED;
}

/* Runs when scan->slot has answered. A slot that cannot be read does not fail the request. */
static enum err add_slot_deletes(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct erasure_page *page = (struct erasure_page *)scan;
    struct msg_answer answer;
    struct arena arena = request_new_arena(req);
    if (slot_scan_answer(req, scan, &arena, &answer, why) != OK) {
        erasures_note_unknown(req, &page->set, why->text);
        answer.deletes = (struct msg_deletes){.count = 0};
    }

    const struct msg_deletes *found = &answer.deletes;
    uint32_t taken = 0;
    while (taken < found->count && page->set.count < page->limit)
        add_delete(req, page, found, &found->records[taken++]);

    bool is_cut = taken < found->count;
    page->next.numbers[CURSOR_SINCE_INDEX] = is_cut ? found->records[taken - 1].log_index : found->next_index;
    scan->has_more_items = is_cut || found->more;
    scan->items_left = page->limit - page->set.count;
    arena_done(&arena);
    return OK;
}

static void on_deletes_found(struct request *req)
{
    struct erasure_page *page = req->state;
    page->has_more = page->scan.has_more_items;
    page->next.numbers[CURSOR_SLOT] = page->scan.slot;
    find_late_nodes(req);
}

static void find_deletes(struct request *req)
{
    struct erasure_page *page = req->state;
    page->next.numbers[CURSOR_IS_PAST_JOBS] = 1;
    req->timeout_start_ms = clock_mono_ms();
    slot_scan_restart(req, &page->scan,
                      (struct slot_scan){.slot = (uint32_t)page->next.numbers[CURSOR_SLOT],
                                         .end_slot = node_slot_count(http_node(req->http)),
                                         .consistency = NODE_LINEARIZABLE,
                                         .items_left = page->limit - page->set.count,
                                         .build_query = build_deletes_query,
                                         .visit = add_slot_deletes,
                                         .finish = on_deletes_found,
                                         .visits_failed_slots = true,
                                         .is_unbounded = true});
}

/* ---- step 1: jobs ----------------------------------------------------------------------------- */

static void end_jobs(struct request *req)
{
    struct erasure_page *page = req->state;
    page->has_more = page->jobs.has_more;
    page->next.numbers[CURSOR_JOB_MAJOR] = page->jobs.resume_below.major;
    page->next.numbers[CURSOR_JOB_MINOR] = page->jobs.resume_below.minor;
    if (page->has_more)
        find_late_nodes(req);
    else
        find_deletes(req);
}

static struct erasure_page *page_of(struct job_list *list)
{
    return CONTAINER_OF(list, struct erasure_page, jobs);
}

static bool add_job_if_erasure(struct request *req, struct job_list *list, const struct job_view *job)
{
    struct erasure_page *page = page_of(list);
    (void)req;
    json_decref(job->details);
    if (!job->is_erasure || !job_is_open(job))
        return false;

    page->set.items[page->set.count++] = (struct erasure){.id = job->id, .is_job = true};
    return true;
}

static void on_jobs_listed(struct request *req, struct job_list *list)
{
    struct erasure_page *page = req->state = page_of(list);
    erasures_note_unknown(req, &page->set, list->incomplete_reason);
    erasures_read_jobs(req, &page->set, end_jobs);
}

/* ---- the start -------------------------------------------------------------------------------- */

/* Without the consumers, it is not known which erasures are open. So their error ends the request. */
static void on_consumers_read(struct request *req)
{
    struct erasure_page *page = req->state;
    if (reply_calls_error(req))
        return;
    if (page->set.consumers_error.err != OK) {
        reply_problem(req, page->set.consumers_error.err, &page->set.consumers_error);
        return;
    }

    const uint64_t *from = page->next.numbers;
    page->jobs = (struct job_list){.filter = JOB_FILTER_OPEN,
                                   .limit = page->limit,
                                   .resume_below = {from[CURSOR_JOB_MAJOR], from[CURSOR_JOB_MINOR]},
                                   .add = add_job_if_erasure,
                                   .next = on_jobs_listed};
    if (from[CURSOR_IS_PAST_JOBS] != 0)
        find_deletes(req);
    else
        delete_jobs_list(req, &page->jobs);
}

static enum err parse_query(struct request *req, struct erasure_page *page, struct why *why)
{
    struct bytes cursor;
    uint64_t limit = (uint64_t)MSG_JOBS_PAGE_MAX, scope = cursor_scope("erasures", (struct channel){0}, BYTES_NONE);
    enum err err = query_number(&req->query, "limit", 1, HTTP_LIST_MAX_ITEMS, &limit, why);
    page->limit = (uint32_t)MIN(limit, (uint64_t)MSG_JOBS_PAGE_MAX);
    page->next = (struct cursor){scope, .numbers = {[CURSOR_JOB_MAJOR] = UINT64_MAX, [CURSOR_JOB_MINOR] = UINT64_MAX}};

    if (err == OK && query_find(&req->query, "cursor", &cursor))
        err = cursor_parse(cursor, scope, &req->arena, &page->next, why);
    if (err == OK && page->next.numbers[CURSOR_SLOT] >= node_slot_count(http_node(req->http)))
        err = why_set(why, ERR_BAD_PARAMETER, "'cursor' belongs to another list");
    return err;
}

void erasures_run(struct request *req)
{
    struct why why = {.err = OK};
    struct erasure_page *page = req->state = arena_zero(&req->arena, sizeof(*page));
    page->req = req;
    page->set.items = arena_zero(&req->arena, MSG_JOBS_PAGE_MAX * sizeof(*page->set.items));

    enum err err = parse_query(req, page, &why);
    if (err == OK)
        erasures_read_consumers(req, &page->set, on_consumers_read);
    else
        reply_problem(req, err, &why);
}
