/* SPDX-License-Identifier: Apache-2.0 */
/* GET /v1/erasures: lists the open erasures, with what each waits for. An erasure is a job or a single delete, and is
 * open until all nodes have purged it, all consumers have confirmed it, and no copy outside the cluster keeps its
 * certificate back (base/outside.h). The list has no names of channels or users.
 *
 * A page is made in three steps:
 *
 * 1. The jobs, newest first. The list of jobs finds them, and their parts are then read.
 * 2. If there are no more jobs: the single deletes, slot by slot.
 * 3. The leader of each slot in which one of them is not purged asks the replicas how far they are. */
#include <inttypes.h>
#include <stdio.h>

#include "http/cluster/delete_job_parts.h"
#include "http/cluster/handlers.h"
#include "http/cluster/jobs.h"
#include "http/request/access.h"
#include "http/request/confirmations.h"
#include "http/request/reply.h"
#include "sys/clock.h"

static_assert(CONSUMERS_MAX <= 64, "a set of consumers is a uint64_t");

/* The meaning of cursor.numbers. The next page begins with the jobs below a sort key, or if CURSOR_IS_PAST_JOBS, with
 * the deletes of a slot after a log index. */
enum { CURSOR_IS_PAST_JOBS, CURSOR_JOB_MAJOR, CURSOR_JOB_MINOR, CURSOR_SLOT, CURSOR_SINCE_INDEX };

#define STILL_DELETING UINT64_MAX /* in place of the log index at which a job ends in a slot */

struct erasure {
    const char *id, *detail;
    bool is_job, is_applied, is_purged, is_held, may_delete_more;
    bool is_unsaved; /* no backup of the schedule knows of all of it */
    uint64_t began_ms, messages;
    uint64_t since_ms, before_ms; /* the period of a job; 0: open at that end */
    struct bytes operator_name, reason;
    uint64_t lagging_consumers; /* bit i: consumer i has not confirmed it */

    /* The slots in which it is not purged, with the log index that their replicas must purge */
    struct unpurged {
        uint32_t slot;
        uint64_t index;
    } *unpurged;
    uint32_t unpurged_count, unpurged_capacity;

    /* The nodes that have not purged it, with what keeps them from it; "": nothing */
    struct late_node {
        node_id node;
        const char *blocked_by;
    } *late;
    uint32_t late_count, late_capacity;
};

/* The state of the request, in req->state except while the list of jobs runs. All of it is in the request's arena. */
struct erasure_page {
    struct job_reading reading; /* must be the first member. Step 2 uses its `scan` too */
    struct job_list jobs;
    struct bytes job_ids[MSG_JOBS_PAGE_MAX];
    struct consumers consumers;
    struct erasure items[MSG_JOBS_PAGE_MAX];
    uint32_t count, limit;
    struct cursor next;
    bool has_more;
    const char *unknown; /* why the page may lack something; NULL: it does not */

    uint64_t *slot_indexes; /* step 3: for each slot, the highest log index that an item waits for; 0: none */
    uint32_t next_slot;
    struct node_call calls[HTTP_LIST_SLOTS_AT_ONCE];
};

static void note_unknown(struct request *req, struct erasure_page *page, const char *reason)
{
    if (page->unknown == NULL && reason != NULL)
        page->unknown = arena_string(&req->arena, bytes_of_string(reason));
}

static void add_unpurged(struct request *req, struct erasure *item, uint32_t slot, uint64_t index)
{
    if (item->unpurged_count == item->unpurged_capacity)
        item->unpurged = arena_grow(&req->arena, item->unpurged, item->unpurged_count, &item->unpurged_capacity,
                                    sizeof(*item->unpurged));
    item->unpurged[item->unpurged_count++] = (struct unpurged){slot, index};
}

static uint64_t confirmed_by(struct request *req, const struct consumer_state *consumer, uint32_t slot)
{
    return consumer_confirmed(&consumer->stated, node_history(http_node(req->http)), slot);
}

static uint64_t saved_index(struct request *req, const struct erasure_page *page, uint32_t slot)
{
    return outside_saved_index(&page->consumers.outside, node_history(http_node(req->http)), slot);
}

static uint64_t released_index(struct request *req, const struct erasure_page *page, uint32_t slot)
{
    return outside_released_index(&page->consumers.outside, node_history(http_node(req->http)), slot);
}

/* Returns the set of consumers that have not confirmed a slot up to `index`. */
static uint64_t consumers_before(struct request *req, const struct consumers *consumers, uint32_t slot, uint64_t index)
{
    uint64_t ret = 0;
    for (uint32_t i = 0; i < consumers->count; i++)
        ret |= (uint64_t)(confirmed_by(req, &consumers->items[i], slot) < index) << i;
    return ret;
}

/* Returns the set of consumers that must confirm a delete in these channels. */
static uint64_t consumers_of(const struct consumers *consumers, struct selection channels)
{
    uint64_t ret = 0;
    for (uint32_t i = 0; i < consumers->count; i++) {
        const struct consumer_state *consumer = &consumers->items[i];
        ret |= (uint64_t)consumer_is_concerned(consumer_filter(&consumer->stated), consumer_id(consumer), &channels)
               << i;
    }
    return ret;
}

/* ---- the reply -------------------------------------------------------------------------------- */

static json_t *copy_json(const char *copy, const char *detail)
{
    return JTREE_OBJECT({"copy", jtree_text(copy)}, {"detail", jtree_text(detail)});
}

static json_t *waits_for_json(struct request *req, const struct erasure_page *page, const struct erasure *item)
{
    json_t *ret = json_array();
    for (uint32_t i = 0; i < item->late_count; i++) {
        json_t *blocked_by = json_array();
        if (item->late[i].blocked_by[0] != '\0')
            json_array_append_new(blocked_by, jtree_text(item->late[i].blocked_by));
        json_array_append_new(ret, JTREE_OBJECT({"node", jtree_u64(item->late[i].node)}, {"blocked_by", blocked_by}));
    }

    for (uint32_t i = 0; i < page->consumers.count; i++) {
        const struct consumer *consumer = &page->consumers.items[i].stated;
        struct selection filter = consumer_filter(consumer);
        if ((item->lagging_consumers >> i & 1) != 0 && access_check_selection(req, &filter, /* why */ NULL) == OK)
            json_array_append_new(ret, JTREE_OBJECT({"consumer", jtree_bytes(consumer->name)}));
    }

    /* A backup is of no use to a job that is still deleting, and the schedule makes one for each item that asks. */
    if (item->is_unsaved && !item->may_delete_more)
        json_array_append_new(ret, copy_json("backup", CONFIRMATIONS_AWAITS_BACKUP));
    if (page->consumers.outside.has_old_data)
        json_array_append_new(ret, copy_json("old_data", CONFIRMATIONS_AWAITS_OLD_DATA));
    return ret;
}

static json_t *erasure_json(struct request *req, const struct erasure_page *page, const struct erasure *item)
{
    bool is_confirmed = item->lagging_consumers == 0 && !item->may_delete_more;
    return JTREE_OBJECT({"id", jtree_text(item->id)}, {"kind", jtree_text(item->is_job ? "job" : "delete")},
                        {"started_at", jtree_u64(item->began_ms)}, {"operator", jtree_bytes(item->operator_name)},
                        {"reason", jtree_bytes(item->reason)}, {"message_count", jtree_u64(item->messages)},
                        {"applied_everywhere", json_boolean(item->is_applied)},
                        {"purged_everywhere", json_boolean(item->is_purged)},
                        {"confirmed_everywhere", json_boolean(is_confirmed)},
                        {"waits_for", waits_for_json(req, page, item)}, {"held", item->is_held ? json_true() : NULL},
                        {"since_timestamp", item->since_ms != 0 ? jtree_u64(item->since_ms) : NULL},
                        {"before_timestamp", item->before_ms != 0 ? jtree_u64(item->before_ms) : NULL},
                        {"detail", item->detail != NULL ? jtree_text(item->detail) : NULL});
}

static void reply_with_page(struct request *req, const struct erasure_page *page)
{
    json_t *list = json_array();
    for (uint32_t i = 0; i < page->count; i++)
        json_array_append_new(list, erasure_json(req, page, &page->items[i]));

    struct buf cursor = BUF_INIT;
    cursor_append(&cursor, &page->next);
    json_t *root = JTREE_OBJECT({"erasures", list}, {"more", json_boolean(page->has_more)},
                                {"next_cursor", page->has_more ? jtree_bytes(buf_bytes(&cursor)) : json_null()},
                                {"unknown", page->unknown != NULL ? jtree_text(page->unknown) : json_null()});
    buf_done(&cursor);
    reply_json_take(req, 200, root);
}

/* ---- step 3: the nodes that have not purged --------------------------------------------------- */

/* A node has replicas of many slots, but is listed once, with the first reason that it has given. */
static void add_late_node(struct request *req, struct erasure *item, const struct node_admin_item *replica)
{
    uint32_t at = 0;
    while (at < item->late_count && item->late[at].node != replica->node)
        at++;
    if (at == item->late_count) {
        if (item->late_count == item->late_capacity)
            item->late =
                arena_grow(&req->arena, item->late, item->late_count, &item->late_capacity, sizeof(*item->late));
        item->late[item->late_count++] = (struct late_node){replica->node, ""};
    }
    if (item->late[at].blocked_by[0] == '\0' && replica->skipped_reason[0] != '\0')
        item->late[at].blocked_by = arena_string(&req->arena, bytes_of_string(replica->skipped_reason));
}

/* `call` has asked the replicas of a slot. Adds those to the item that have not purged its part in that slot. */
static void add_late_replicas(struct request *req, struct erasure *item, const struct node_call *call)
{
    for (uint32_t i = 0; i < item->unpurged_count; i++) {
        if (item->unpurged[i].slot != call->slot)
            continue;
        for (uint32_t k = 0; k < call->admin->items_count; k++)
            if (call->admin->items[k].purged[PURGE_ERASURES] < item->unpurged[i].index)
                add_late_node(req, item, &call->admin->items[k]);
    }
}

static void ask_replicas(struct request *req);

static void on_replicas_answered(struct request *req)
{
    struct erasure_page *page = req->state;
    for (struct node_call *call = req->calls; call < req->calls + req->calls_count; call++) {
        if (call->err != OK)
            note_unknown(req, page, call->why.text);
        for (uint32_t i = 0; call->err == OK && i < page->count; i++)
            add_late_replicas(req, &page->items[i], call);
        node_call_free_result(call);
    }
    ask_replicas(req);
}

/* Asks the next round of slots. After the last one, replies. */
static void ask_replicas(struct request *req)
{
    struct erasure_page *page = req->state;
    uint32_t count = 0;
    req->timeout_start_ms = clock_mono_ms();
    for (; page->next_slot < node_slot_count(http_node(req->http)) && count < ARRAY_LEN(page->calls);
         page->next_slot++) {
        uint64_t index = page->slot_indexes[page->next_slot];
        if (index == 0)
            continue;

        request_prepare_call(req, &page->calls[count], NODE_CALL_REPLICAS, page->next_slot);
        page->calls[count++].replicas.delete_index = index == STILL_DELETING ? 0 : index;
    }

    if (count > 0)
        request_wait_calls(req, page->calls, count, on_replicas_answered);
    else
        reply_with_page(req, page);
}

static void find_late_nodes(struct request *req)
{
    struct erasure_page *page = req->state;
    page->slot_indexes = arena_zero(&req->arena, node_slot_count(http_node(req->http)) * sizeof(uint64_t));
    for (const struct erasure *item = page->items; item < page->items + page->count; item++)
        for (const struct unpurged *part = item->unpurged; part < item->unpurged + item->unpurged_count; part++)
            page->slot_indexes[part->slot] = MAX(page->slot_indexes[part->slot], part->index);
    ask_replicas(req);
}

/* ---- step 2: single deletes ------------------------------------------------------------------- */

static void build_deletes_query(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    const struct erasure_page *page = (const struct erasure_page *)scan;
    struct request *req = page->reading.req;
    uint64_t confirmed_index = released_index(req, page, slot);
    for (uint32_t i = 0; i < page->consumers.count; i++)
        confirmed_index = MIN(confirmed_index, confirmed_by(req, &page->consumers.items[i], slot));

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
    uint32_t slot = page->reading.scan.slot;
    bool is_purged = record->log_index <= found->erased_everywhere;
    uint64_t lagging = consumers_before(req, &page->consumers, slot, record->log_index) &
                       consumers_of(&page->consumers, selection_of_record(record->channel, record->trace));
    bool is_closed = is_purged && lagging == 0 && record->log_index <= released_index(req, page, slot);
    if (jobs_is_delete_job_id(record->origin.request_id) || is_closed)
        return;

    char id[48];
    (void)snprintf(id, sizeof(id), "%u-%" PRIu64, slot, record->log_index);
    struct erasure *item = &page->items[page->count++];
    *item = (struct erasure){.id = arena_string(&req->arena, bytes_of_string(id)),
                             .is_applied = record->log_index <= found->applied_everywhere,
                             .is_purged = is_purged,
                             .is_unsaved = record->log_index > saved_index(req, page, slot),
                             .began_ms = record->deleted_at_ms,
                             .messages = record->deleted_count,
                             .operator_name = arena_copy(&req->arena, record->origin.operator_name),
                             .reason = arena_copy(&req->arena, record->origin.reason),
                             .lagging_consumers = lagging};
    if (!is_purged)
        add_unpurged(req, item, slot, record->log_index);
}

/* Runs when scan->slot has answered. A slot that cannot be read does not fail the request. */
static enum err add_slot_deletes(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct erasure_page *page = (struct erasure_page *)scan;
    struct msg_answer answer;
    struct arena arena = request_new_arena(req);
    if (slot_scan_answer(req, scan, &arena, &answer, why) != OK) {
        note_unknown(req, page, why->text);
        answer.deletes = (struct msg_deletes){.count = 0};
    }

    const struct msg_deletes *found = &answer.deletes;
    uint32_t taken = 0;
    while (taken < found->count && page->count < page->limit)
        add_delete(req, page, found, &found->records[taken++]);

    bool is_cut = taken < found->count;
    page->next.numbers[CURSOR_SINCE_INDEX] = is_cut ? found->records[taken - 1].log_index : found->next_index;
    scan->has_more_items = is_cut || found->more;
    scan->items_left = page->limit - page->count;
    arena_done(&arena);
    return OK;
}

static void on_deletes_found(struct request *req)
{
    struct erasure_page *page = req->state;
    page->has_more = page->reading.scan.has_more_items;
    page->next.numbers[CURSOR_SLOT] = page->reading.scan.slot;
    find_late_nodes(req);
}

static void find_deletes(struct request *req)
{
    struct erasure_page *page = req->state;
    page->next.numbers[CURSOR_IS_PAST_JOBS] = 1;
    req->timeout_start_ms = clock_mono_ms();
    slot_scan_restart(req, &page->reading.scan,
                      (struct slot_scan){.slot = (uint32_t)page->next.numbers[CURSOR_SLOT],
                                         .end_slot = node_slot_count(http_node(req->http)),
                                         .consistency = NODE_LINEARIZABLE,
                                         .items_left = page->limit - page->count,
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

/* Called for the part of a listed job in the slot reading->scan.slot. */
static void add_job_part(struct job_reading *reading, const struct msg_delete_job *part)
{
    struct erasure_page *page = (struct erasure_page *)reading;
    struct erasure *item = page->items;
    while (!bytes_is_equal(page->job_ids[item - page->items], part->job))
        item++;

    item->lagging_consumers |=
        consumers_before(reading->req, &page->consumers, reading->scan.slot, msg_job_index_to_confirm(part));
    item->is_unsaved |= msg_job_index_to_save(part) > saved_index(reading->req, page, reading->scan.slot);
    if (!part->is_purged_everywhere)
        add_unpurged(reading->req, item, reading->scan.slot,
                     delete_job_is_finished(part->state) ? part->ended_index : STILL_DELETING);
}

static void describe_job(struct request *req, struct erasure_page *page, const struct job_sum *sum,
                         struct erasure *item)
{
    const struct job_reading *reading = &page->reading;
    struct job_view view = job_sum_view(reading, sum);
    json_decref(view.details);

    item->may_delete_more = job_sum_finished_count(sum) < job_all_slots_count(reading);
    item->is_applied = !item->may_delete_more && sum->unapplied_count == 0;
    item->is_purged = view.state == NODE_JOB_DONE && job_sum_is_purged(reading, sum);
    item->detail = view.detail == NULL && item->may_delete_more ? "the job is still deleting" : view.detail;
    item->began_ms = sum->sample.began_ms;
    item->is_held = view.state == NODE_JOB_HELD;
    item->messages = sum->messages;
    item->since_ms = sum->sample.selection.since_ms;
    item->before_ms = sum->sample.selection.before_ms;
    item->operator_name = arena_copy(&req->arena, sum->sample.origin.operator_name);
    item->reason = arena_copy(&req->arena, sum->sample.origin.reason);

    if (item->may_delete_more) /* then no consumer can have confirmed all of it */
        item->lagging_consumers = UINT64_MAX;
    item->lagging_consumers &= consumers_of(&page->consumers, msg_job_channels(&sum->sample));
}

static void on_job_parts_read(struct request *req)
{
    struct erasure_page *page = req->state;
    if (page->reading.unreadable_slots_count > 0)
        note_unknown(req, page, page->reading.failed_call.why.text);
    for (uint32_t i = 0; i < page->count; i++)
        describe_job(req, page, &page->reading.sums[i], &page->items[i]);
    end_jobs(req);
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

    page->job_ids[page->count] = bytes_of_string(job->id);
    page->items[page->count++] = (struct erasure){.id = job->id, .is_job = true};
    return true;
}

static void on_jobs_listed(struct request *req, struct job_list *list)
{
    struct erasure_page *page = req->state = page_of(list);
    note_unknown(req, page, list->incomplete_reason);
    if (page->count == 0) {
        end_jobs(req);
        return;
    }

    page->reading.ids = page->job_ids;
    page->reading.ids_count = page->count;
    page->reading.on_part = add_job_part;
    req->timeout_start_ms = clock_mono_ms();
    job_parts_read(req, on_job_parts_read);
}

/* ---- the start -------------------------------------------------------------------------------- */

/* Without the consumers, it is not known which erasures are open. So their error ends the request. */
static void on_consumers_read(struct request *req)
{
    struct erasure_page *page = req->state;
    struct why why = {.err = OK};
    struct msg_answer answer;
    if (reply_calls_error(req))
        return;
    if (request_answer(req, &req->call, /* query */ 0, &answer, &why) != OK) {
        reply_problem(req, why.err, &why);
        return;
    }

    const uint64_t *from = page->next.numbers;
    page->consumers = answer.consumers;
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
    uint64_t limit = ARRAY_LEN(page->items), scope = cursor_scope("erasures", (struct channel){0}, BYTES_NONE);
    enum err err = query_number(&req->query, "limit", 1, HTTP_LIST_MAX_ITEMS, &limit, why);
    page->limit = (uint32_t)MIN(limit, ARRAY_LEN(page->items));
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
    page->reading.req = req;

    enum err err = parse_query(req, page, &why);
    if (err == OK)
        confirmations_read_consumers(req, on_consumers_read);
    else
        reply_problem(req, err, &why);
}
