/* SPDX-License-Identifier: Apache-2.0 */
/* Reads how far erasures are, and decides their state (erasure.h). */
#include "http/cluster/erasure.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/job_names.h"
#include "http/cluster/delete_job_parts.h"
#include "http/request/confirmations.h"
#include "sys/clock.h"

#define STILL_DELETING UINT64_MAX /* in place of the log index at which a job ends in a slot */

/* req->state during a step. A request that waits uses it again and again, so that it does not grow. */
struct erasure_work {
    struct job_reading reading; /* must be the first member */
    struct bytes job_ids[MSG_JOBS_PAGE_MAX];
    struct erasure_set *set;
    request_handler *next;
    void *caller_state;

    uint64_t *slot_indexes; /* for each slot, the highest log index that an item waits for; 0: none */
    uint32_t next_slot;
    struct node_call calls[HTTP_LIST_SLOTS_AT_ONCE];
};

bool erasure_is_certifiable(const struct erasure *item)
{
    return item->is_purged && !item->is_unsaved && !item->has_old_data && item->obstacle == NULL;
}

enum erasure_state erasure_state_of(const struct erasure *item)
{
    if (item->is_cancelled)
        return ERASURE_CANCELLED;
    if (item->is_held)
        return ERASURE_HELD;
    if (!erasure_is_certifiable(item))
        return ERASURE_OPEN;
    if (item->left_channels > 0)
        return ERASURE_INCOMPLETE;
    if ((item->lagging_consumers[0] | item->lagging_consumers[1]) != 0)
        return ERASURE_OPEN;
    return item->is_outdated ? ERASURE_OUTDATED : ERASURE_CLOSED;
}

bool erasure_was_never_closed(struct request *req, const struct erasure_set *set, const struct erasure *item)
{
    uint64_t lagging = item->lagging_consumers[0] | item->lagging_consumers[1];
    bool ret = !item->is_purged ||
               (item->is_unsaved && outside_has_backup(&set->consumers.outside, node_history(http_node(req->http))));
    for (uint32_t i = 0; i < set->consumers.count; i++)
        ret |= (lagging >> i & 1) != 0 && set->consumers.items[i].created_ms <= item->ended_ms;
    return ret && set->unknown == NULL;
}

void erasures_note_unknown(struct request *req, struct erasure_set *set, const char *reason)
{
    if (set->unknown == NULL && reason != NULL)
        set->unknown = arena_string(&req->arena, bytes_of_string(reason));
}

static struct erasure_work *begin_step(struct request *req, struct erasure_set *set, request_handler *next)
{
    if (set->work == NULL)
        set->work = arena_zero(&req->arena, sizeof(*set->work));
    set->work->set = set;
    set->work->next = next;
    set->work->caller_state = req->state;
    req->state = set->work;
    req->timeout_start_ms = clock_mono_ms();
    return set->work;
}

static void return_to_caller(struct request *req)
{
    const struct erasure_work *work = req->state;
    req->state = work->caller_state;
    work->next(req);
}

/* ---- consumers and backups -------------------------------------------------------------------- */

static void on_consumers_read(struct request *req)
{
    struct erasure_set *set = ((struct erasure_work *)req->state)->set;
    struct msg_answer answer;
    struct why why = req->call.why;
    enum err err = req->call.err != OK ? req->call.err : request_answer(req, &req->call, /* query */ 0, &answer, &why);
    if (err == OK) {
        set->consumers = answer.consumers;
    } else {
        why_set(&set->consumers_error, err, "the consumers cannot be read from slot 0: %s", why.text);
        erasures_note_unknown(req, set, set->consumers_error.text);
    }
    return_to_caller(req);
}

void erasures_read_consumers(struct request *req, struct erasure_set *set, request_handler *next)
{
    begin_step(req, set, next);
    request_free_answers(req);
    set->consumers = (struct consumers){.count = 0};
    set->consumers_error.err = OK;
    set->unknown = NULL;
    confirmations_read_consumers(req, on_consumers_read);
}

/* Returns the set of consumers that have not confirmed a slot up to `index`. */
static uint64_t consumers_before(struct request *req, const struct consumers *consumers, uint32_t slot, uint64_t index)
{
    uint64_t ret = 0, history = node_history(http_node(req->http));
    for (uint32_t i = 0; i < consumers->count; i++)
        ret |= (uint64_t)(consumer_confirmed(&consumers->items[i].stated, history, slot) < index) << i;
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

static uint64_t saved_index(struct request *req, const struct erasure_set *set, uint32_t slot)
{
    return outside_saved_index(&set->consumers.outside, node_history(http_node(req->http)), slot);
}

/* ---- single deletes and jobs ------------------------------------------------------------------ */

static void add_unpurged(struct request *req, struct erasure *item, uint32_t slot, uint64_t index)
{
    if (item->unpurged_count == item->unpurged_capacity)
        item->unpurged = arena_grow(&req->arena, item->unpurged, item->unpurged_count, &item->unpurged_capacity,
                                    sizeof(*item->unpurged));
    item->unpurged[item->unpurged_count++] = (struct unpurged){slot, index};
}

void erasure_describe_delete(struct request *req, const struct erasure_set *set, uint32_t slot,
                             const struct msg_deletes *found, const struct msg_delete_record *record,
                             struct erasure *ret)
{
    uint64_t concerned = consumers_of(&set->consumers, selection_of_record(record->channel, record->trace));
    *ret = (struct erasure){
        .is_applied = record->log_index <= found->applied_everywhere,
        .is_purged = record->log_index <= found->erased_everywhere,
        .is_unsaved = record->log_index > saved_index(req, set, slot),
        .has_old_data = set->consumers.outside.has_old_data,
        .began_ms = record->deleted_at_ms,
        .ended_ms = record->deleted_at_ms,
        .messages = record->deleted_count,
        .concerned_consumers = {concerned},
        .lagging_consumers = {concerned & consumers_before(req, &set->consumers, slot, record->log_index)}};
    if (erasure_state_of(ret) == ERASURE_CLOSED) /* a list passes any number of these, and must not grow */
        return;

    char id[48];
    (void)snprintf(id, sizeof(id), "%u-%" PRIu64, slot, record->log_index);
    ret->id = arena_string(&req->arena, bytes_of_string(id));
    ret->operator_name = arena_copy(&req->arena, record->origin.operator_name);
    ret->reason = arena_copy(&req->arena, record->origin.reason);
    if (!ret->is_purged)
        add_unpurged(req, ret, slot, record->log_index);
}

/* Called for the part of a job in the slot reading->scan.slot. */
static void add_job_part(struct job_reading *reading, uint32_t at, const struct msg_delete_job *part)
{
    const struct erasure_set *set = ((struct erasure_work *)reading)->set;
    struct erasure *item = &set->items[at];
    uint32_t slot = reading->scan.slot;

    item->lagging_consumers[reading->is_reading_partners] |=
        consumers_before(reading->req, &set->consumers, slot, msg_job_index_to_confirm(part));
    item->is_unsaved |= msg_job_index_to_save(part) > saved_index(reading->req, set, slot);
    if (!part->is_purged_everywhere)
        add_unpurged(reading->req, item, slot,
                     delete_job_is_finished(part->state) ? part->ended_index : STILL_DELETING);
}

/* Sets what follows from the sum of both jobs. */
static void describe_progress(const struct job_reading *reading, const struct job_sum *whole, struct erasure *item)
{
    struct job_view view = job_sum_view(reading, whole);
    json_decref(view.details);

    item->may_delete_more = job_sum_finished_count(whole) < job_sum_all_parts_count(reading, whole);
    item->is_applied = !item->may_delete_more && whole->unapplied_count == 0;
    item->is_purged = view.state == NODE_JOB_DONE && job_sum_is_purged(reading, whole);
    item->is_held = view.state == NODE_JOB_HELD;
    item->is_cancelled = view.state == NODE_JOB_CANCELLED;
    item->is_half_cancelled =
        whole->parts_by_state[DELETE_JOB_CANCELLED] > 0 && whole->parts_by_state[DELETE_JOB_RUNNING] > 0;
    item->detail = view.detail;
    if (view.detail == NULL && whole->parts_by_state[DELETE_JOB_RUNNING] > 0)
        item->detail = "the job is still deleting";

    item->began_ms = whole->sample.began_ms;
    item->ended_ms = whole->ended_ms;
    item->messages = whole->messages + whole->partner_messages;
    item->held_messages = whole->held_messages;
    item->since_ms = whole->sample.selection.since_ms;
    item->before_ms = whole->sample.selection.before_ms;
    item->operator_name = arena_copy(
        &reading->req->arena, job_names_shown_origin(&whole->sample.selection, whole->sample.origin).operator_name);
    item->reason = arena_copy(&reading->req->arena, whole->sample.origin.reason);
    item->unmatched_users = arena_copy(&reading->req->arena, whole->sample.selection.unmatched_users);
}

static void describe_job(const struct erasure_work *work, uint32_t at)
{
    const struct job_reading *reading = &work->reading;
    const struct job_sum *jobs[] = {&reading->sums[at], &reading->partner_sums[at]};
    struct erasure *item = &work->set->items[at];
    bool has_first = job_sum_parts_count(jobs[0]) > 0;
    const struct job_sum whole = job_sum_join(reading, jobs[!has_first], jobs[has_first]);
    describe_progress(reading, &whole, item);

    uint32_t jobs_count = item->partner_id.len > 0 || whole.has_partner ? 2 : 1;
    item->has_begun = job_sum_parts_count(&whole) > 0;
    item->may_have_expired = item->has_begun && job_sum_may_have_expired(reading, &whole);
    for (uint32_t i = 0; i < jobs_count; i++) {
        item->lacks_parts |= jobs[i]->is_missing_in_a_slot;
        item->concerned_consumers[i] = consumers_of(&work->set->consumers, msg_job_channels(&jobs[i]->sample));
        if (item->may_delete_more) /* then no consumer can have confirmed all of it */
            item->lagging_consumers[i] = UINT64_MAX;
        item->lagging_consumers[i] &= item->concerned_consumers[i];

        if (job_sum_is_of_own_channels(jobs[i])) {
            item->left_channels = jobs[i]->left_channels;
            item->may_have_left_more = jobs[i]->may_have_left_more;
        }
    }
}

static void on_job_parts_read(struct request *req)
{
    const struct erasure_work *work = req->state;
    if (work->reading.unreadable_slots_count > 0)
        erasures_note_unknown(req, work->set, work->reading.failed_call.why.text);
    for (uint32_t i = 0; i < work->set->count; i++)
        describe_job(work, i);
    return_to_caller(req);
}

void erasures_read_jobs(struct request *req, struct erasure_set *set, request_handler *next)
{
    if (set->count == 0) {
        next(req);
        return;
    }

    struct erasure_work *work = begin_step(req, set, next);
    for (struct erasure *item = set->items; item < set->items + set->count; item++) {
        work->job_ids[item - set->items] = bytes_of_string(item->id);
        *item = (struct erasure){.id = item->id,
                                 .partner_id = item->partner_id,
                                 .is_job = true,
                                 .has_old_data = set->consumers.outside.has_old_data,
                                 .obstacle = set->consumers_error.err == OK ? NULL : set->unknown,
                                 .unpurged = item->unpurged,
                                 .unpurged_capacity = item->unpurged_capacity};
    }
    work->reading.ids = work->job_ids;
    work->reading.ids_count = set->count;
    work->reading.given_partner_id = set->items[0].partner_id;
    work->reading.on_part = add_job_part;
    job_parts_read(req, on_job_parts_read);
}

/* ---- the nodes that have not purged ----------------------------------------------------------- */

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
    struct erasure_work *work = req->state;
    for (struct node_call *call = req->calls; call < req->calls + req->calls_count; call++) {
        if (call->err != OK)
            erasures_note_unknown(req, work->set, call->why.text);
        for (uint32_t i = 0; call->err == OK && i < work->set->count; i++)
            add_late_replicas(req, &work->set->items[i], call);
        node_call_free_result(call);
    }
    ask_replicas(req);
}

/* Asks the next round of slots. After the last one, returns to the caller. */
static void ask_replicas(struct request *req)
{
    struct erasure_work *work = req->state;
    uint32_t count = 0;
    req->timeout_start_ms = clock_mono_ms();
    for (; work->next_slot < node_slot_count(http_node(req->http)) && count < ARRAY_LEN(work->calls);
         work->next_slot++) {
        uint64_t index = work->slot_indexes[work->next_slot];
        if (index == 0)
            continue;

        request_prepare_call(req, &work->calls[count], NODE_CALL_REPLICAS, work->next_slot);
        work->calls[count++].replicas.delete_index = index == STILL_DELETING ? 0 : index;
    }

    if (count > 0)
        request_wait_calls(req, work->calls, count, on_replicas_answered);
    else
        return_to_caller(req);
}

void erasures_find_late_nodes(struct request *req, struct erasure_set *set, request_handler *next)
{
    struct erasure_work *work = begin_step(req, set, next);
    work->slot_indexes = arena_zero(&req->arena, node_slot_count(http_node(req->http)) * sizeof(uint64_t));
    work->next_slot = 0;
    for (const struct erasure *item = set->items; item < set->items + set->count; item++)
        for (const struct unpurged *part = item->unpurged; part < item->unpurged + item->unpurged_count; part++)
            work->slot_indexes[part->slot] = MAX(work->slot_indexes[part->slot], part->index);
    ask_replicas(req);
}
