/* SPDX-License-Identifier: Apache-2.0 */
/* Asks the slots for their parts of delete jobs, and adds them up (delete_job_parts.h). */
#include "http/cluster/delete_job_parts.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/job_names.h"
#include "http/request/access.h"
#include "sys/clock.h"
#include "wire/level.h"

/* ---- reading ---------------------------------------------------------------------------------- */

const struct consumer_progress *job_parts_consumer_progress(struct job_reading *reading, uint32_t slot)
{
    struct request *req = reading->req;
    const struct consumers *consumers = reading->consumers;

    /* reading->progress is a table with a column for each consumer, and a row for each of the consecutive slots that
     * the scan reads at the same time. Later slots use the rows again. */
    if (reading->progress == NULL)
        reading->progress =
            arena_alloc(&req->arena, HTTP_LIST_SLOTS_AT_ONCE * consumers->count * sizeof(*reading->progress));

    uint32_t row = slot % HTTP_LIST_SLOTS_AT_ONCE;
    struct consumer_progress *progress = &reading->progress[row * consumers->count];
    for (uint32_t i = 0; i < consumers->count; i++)
        progress[i] = consumer_progress_in(&consumers->items[i], node_history(http_node(req->http)), slot);
    return progress;
}

/* Called by the scan for each slot: builds the query for the slot's parts of the jobs in reading->asked_ids. */
static void build_parts_query(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    struct job_reading *reading = (struct job_reading *)scan;
    (void)limit;
    *ret = (struct msg_query){
        .kind = MSG_QUERY_DELETE_JOBS,
        .jobs = {
            .slot = slot, .list = MSG_JOBS_WITH_IDS, .ids = reading->asked_ids, .ids_count = reading->asked_count}};
    ret->jobs.is_level_3 = node_level_is_reached(http_node(reading->req->http), WIRE_LEVEL_3);
    ret->jobs.skips_damaged = reading->skips_damaged;
    /* Given how far each consumer has come, the slot also answers whether its parts are confirmed. */
    if (reading->consumers != NULL) {
        ret->jobs.consumers = job_parts_consumer_progress(reading, slot);
        ret->jobs.consumers_count = reading->consumers->count;
    }
}

uint32_t job_sum_finished_count(const struct job_sum *job)
{
    return job->parts_by_state[DELETE_JOB_DONE] + job->parts_by_state[DELETE_JOB_HELD];
}

uint32_t job_sum_parts_count(const struct job_sum *job)
{
    return job->parts_by_state[DELETE_JOB_RUNNING] + job_sum_finished_count(job) +
           job->parts_by_state[DELETE_JOB_CANCELLED];
}

/* Returns whether `part`, which is not counted in job yet, should become job->sample. */
static bool knows_more_than_sample(const struct job_sum *job, const struct msg_delete_job *part)
{
    if (job_sum_parts_count(job) == 0) /* there is no sample yet */
        return true;

    /* A part drops the selector's user and channel names when it ends, so prefer a running part. */
    if (part->state == DELETE_JOB_RUNNING && job->parts_by_state[DELETE_JOB_RUNNING] == 0)
        return true;

    /* If the job names one channel, the parts in all other slots are marked is_elsewhere. Prefer the part in the
     * channel's own slot: once all have ended, only it knows which consumers the job concerns. */
    return job->sample.is_elsewhere && !part->is_elsewhere;
}

static void add_part(struct request *req, struct job_sum *job, const struct msg_delete_job *part)
{
    assert(part->state < DELETE_JOB_STATES);

    if (knows_more_than_sample(job, part)) {
        /* The part's strings are freed with the slot's answer, so copy them. */
        job->sample = *part;
        job->sample.recorded_channel_id = arena_copy(request_scratch(req), part->recorded_channel_id);
        job->sample.job = arena_copy(request_scratch(req), part->job);
        fields_keep(request_scratch(req), delete_origin_fields(&job->sample.origin));
        fields_keep(request_scratch(req), selection_fields(&job->sample.selection));
    }

    job->parts_by_state[part->state]++;
    if (delete_job_is_finished(part->state)) {
        job->unapplied_count += !part->is_applied_everywhere;
        job->unpurged_count += !part->is_purged_everywhere;
        job->unconfirmed_count += !part->is_confirmed;
    }
    if (part->slot == 0)
        job->slot_0_index = part->log_index;
    job->left_channels += part->left_channels;
    job->may_have_left_more |= !part->knows_left_channels;
    job->is_past_beginning |= part->is_past_beginning;
    job->blocks |= part->blocks;
    job->has_old_part |= part->is_old;
    job->deletes += part->deletes;
    job->messages += part->messages;
    job->held_messages += part->held_messages;
    job->ended_ms = MAX(job->ended_ms, part->ended_ms);
}

/* Returns whether the caller may see the job. A token that is limited to some channels sees only jobs that it has
 * started itself, within its channels, and that do not block a user. */
static bool may_client_see_job(struct request *req, const struct msg_delete_job *part)
{
    if (access_is_unlimited(req))
        return true;

    if (!delete_is_by(&part->origin, bytes_of_string(req->caller.name)) || part->blocks)
        return false;

    /* A part that has ended has dropped ("withheld") its channel names, so they cannot be checked. */
    if ((part->selection.withheld & (SELECTION_CHANNEL_ID | SELECTION_CHANNEL_PREFIX)) != 0)
        return true;
    return access_check_selection(req, &part->selection, /* why */ NULL) == OK;
}

static bool is_unreleased(const struct job_reading *reading, const struct msg_delete_job *part)
{
    if (reading->consumers == NULL || !part->erases || !delete_job_is_finished(part->state))
        return false;
    uint64_t history = node_history(http_node(reading->req->http));
    return msg_job_index_to_save(part) >
           outside_released_index(&reading->consumers->outside, history, reading->scan.slot);
}

void job_parts_note_failure(struct job_reading *reading, enum err err, const struct why *why)
{
    if (reading->is_reading_partners && reading->unreadable_slots_count > 0) /* probably the same slot again */
        return;
    if (reading->unreadable_slots_count++ > 0)
        return;
    reading->failed_call = *slot_scan_call(&reading->scan);
    reading->failed_call.err = err;
    reading->failed_call.why = *why;
}

/* Called by the scan when a slot has answered: adds its parts to reading->sums, or to reading->partner_sums. */
static enum err add_slot_parts(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct job_reading *reading = (struct job_reading *)scan;
    const struct bytes *ids = reading->is_reading_partners ? reading->partner_ids : reading->ids;
    struct job_sum *sums = reading->is_reading_partners ? reading->partner_sums : reading->sums;
    struct msg_answer answer;
    struct arena arena = request_new_arena(req);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    if (err != OK)
        job_parts_note_failure(reading, err, why);

    /* Match the parts in the answer with the ids. Both are in the same order, but the answer omits the jobs that
     * this slot does not have. */
    for (uint32_t i = 0, next_part = 0; err == OK && i < reading->ids_count; i++) {
        if (next_part == answer.delete_jobs.count || !bytes_is_equal(answer.delete_jobs.items[next_part].job, ids[i])) {
            sums[i].is_missing_in_a_slot = true;
            continue;
        }
        const struct msg_delete_job *part = &answer.delete_jobs.items[next_part++];
        sums[i].has_damaged_part |= part->is_damaged;
        if (part->is_damaged || !may_client_see_job(req, part))
            continue;
        add_part(req, &sums[i], part);
        sums[i].unreleased_count += is_unreleased(reading, part);
        if (reading->on_part != NULL)
            reading->on_part(reading, i, part);
    }

    arena_done(&arena);
    return OK;
}

/* Asks all slots for the jobs in `ids`, which has reading->ids_count items. Empty ones are left out. */
static void scan_slots(struct request *req, const struct bytes *ids, request_handler *next)
{
    struct job_reading *reading = req->state;
    reading->asked_count = 0;
    for (uint32_t i = 0; i < reading->ids_count; i++)
        if (ids[i].len > 0)
            reading->asked_ids[reading->asked_count++] = ids[i];
    if (reading->asked_count == 0) {
        next(req);
        return;
    }

    const struct slot_scan scan = {.end_slot = node_slot_count(http_node(req->http)),
                                   .consistency = NODE_LINEARIZABLE,
                                   .items_left = 1,
                                   .build_query = build_parts_query,
                                   .visit = add_slot_parts,
                                   .finish = next,
                                   .visits_failed_slots = true};
    slot_scan_restart(req, &reading->scan, scan);
}

static void read_partners(struct request *req)
{
    struct job_reading *reading = req->state;
    reading->is_reading_partners = true;
    req->timeout_start_ms = clock_mono_ms();
    scan_slots(req, reading->partner_ids, reading->next);
}

static void on_named_jobs_read(struct request *req)
{
    struct job_reading *reading = req->state;
    reading->partner_ids[0] = reading->given_partner_id;
    job_partners_find(req, read_partners);
}

void job_parts_read(struct request *req, request_handler *next)
{
    struct job_reading *reading = req->state;
    uint32_t count = reading->ids_count;
    assert(count >= 1 && count <= MSG_JOBS_PAGE_MAX);
    reading->req = req;
    reading->next = next;
    reading->unreadable_slots_count = 0;
    reading->is_reading_partners = false;

    /* Free the sums of the previous read, with their strings. A request that waits reads its job many times, and
     * must not grow each time. */
    arena_done(request_scratch(req)); /* leaves the arena empty and usable */
    reading->sums = arena_zero(request_scratch(req), count * sizeof(*reading->sums));
    reading->partner_sums = arena_zero(request_scratch(req), count * sizeof(*reading->partner_sums));
    reading->partner_ids = arena_zero(request_scratch(req), count * sizeof(*reading->partner_ids));
    reading->asked_ids = arena_zero(request_scratch(req), count * sizeof(*reading->asked_ids));
    scan_slots(req, reading->ids, reading->skips_partners ? next : on_named_jobs_read);
}

/* ---- what the parts add up to ----------------------------------------------------------------- */

uint32_t job_sum_all_parts_count(const struct job_reading *reading, const struct job_sum *job)
{
    return node_slot_count(http_node(reading->req->http)) * (job->has_partner ? 2 : 1);
}

bool job_sum_is_of_own_channels(const struct job_sum *job)
{
    const struct selection *selection = &job->sample.selection;
    return selection->case_id.len > 0 && selection->from_uid.len == 0 &&
           (selection->withheld & SELECTION_FROM_UID) == 0;
}

struct job_sum job_sum_join(const struct job_reading *reading, const struct job_sum *job, const struct job_sum *partner)
{
    struct job_sum ret = *job;
    if (job->sample.selection.case_id.len == 0 ||
        (job_sum_may_have_expired(reading, job) && !job_sum_is_visible(reading, partner)))
        return ret;

    ret.has_partner = true;
    for (uint32_t state = 0; state < DELETE_JOB_STATES; state++)
        ret.parts_by_state[state] += partner->parts_by_state[state];
    ret.unapplied_count += partner->unapplied_count;
    ret.unpurged_count += partner->unpurged_count;
    ret.unconfirmed_count += partner->unconfirmed_count;
    ret.unreleased_count += partner->unreleased_count;
    ret.partner_messages = partner->messages;
    ret.held_messages += partner->held_messages;
    ret.ended_ms = MAX(ret.ended_ms, partner->ended_ms);
    ret.has_old_part |= partner->has_old_part;
    ret.is_past_beginning |= partner->is_past_beginning;
    ret.blocks |= partner->blocks;
    return ret;
}

static bool is_in_all_slots(const struct job_reading *reading, const struct job_sum *job)
{
    return job_sum_parts_count(job) == job_sum_all_parts_count(reading, job);
}

bool job_sum_may_have_expired(const struct job_reading *reading, const struct job_sum *job)
{
    return job->has_old_part || job->sample.began_ms < node_kept_from_ms(http_node(reading->req->http));
}

/* A slot can lack a job for two reasons. If the job never began there, clients must see it, as failed. If the slot's
 * record has expired, the job must not look failed, so it is hidden, although other slots still have their records. */
bool job_sum_is_visible(const struct job_reading *reading, const struct job_sum *job)
{
    if (job_sum_parts_count(job) == 0) /* parts that the token may not see were not counted */
        return false;

    if (reading->unreadable_slots_count > 0 || is_in_all_slots(reading, job)) /* no record is known to be missing */
        return true;

    /* A job that still deletes, or still blocks a user from sending, is shown however old it is. */
    if (job->parts_by_state[DELETE_JOB_RUNNING] > 0 || job->sample.blocks)
        return true;

    /* A recent job cannot have expired, so it has not begun everywhere, and is shown. An old job is shown only if it
     * has held parts, which slots keep longer than the others. */
    return job->parts_by_state[DELETE_JOB_HELD] > 0 || !job_sum_may_have_expired(reading, job);
}

/* Returns whether the request that began the job may still be running. It begins the job in slot 0 first, so other
 * slots may lack the job until that request has timed out. */
static bool may_be_beginning(const struct job_reading *reading, const struct job_sum *job)
{
    struct http_shared *http = reading->req->http;
    return node_time_ms(http_node(http)) < job->sample.began_ms + HTTP_TUNED(http, request_timeout_ms);
}

bool job_sum_is_state_unknown(const struct job_reading *reading, const struct job_sum *job)
{
    return reading->unreadable_slots_count > 0 && job->parts_by_state[DELETE_JOB_RUNNING] == 0 &&
           job->unapplied_count == 0;
}

enum node_job_state job_sum_state(const struct job_reading *reading, const struct job_sum *job)
{
    /* A slot that could not be read may still be deleting. */
    if (job->parts_by_state[DELETE_JOB_RUNNING] > 0 || reading->unreadable_slots_count > 0)
        return NODE_JOB_RUNNING;
    if (job->parts_by_state[DELETE_JOB_CANCELLED] > 0)
        return NODE_JOB_CANCELLED;

    /* Held parts are kept longer than the others. So an old held job may be missing from the slots whose parts have
     * expired, and the next check must not take that for a failure. */
    bool is_held = job->parts_by_state[DELETE_JOB_HELD] > 0;
    if (is_held && job_sum_may_have_expired(reading, job))
        return NODE_JOB_HELD;

    /* Some slots lack the job. The request that creates it in each slot is either still at work, or has failed. A
     * cancel leaves no trace in those slots, nor in a part that has finished, except in slot 0. */
    if (!is_in_all_slots(reading, job)) {
        if (may_be_beginning(reading, job))
            return NODE_JOB_RUNNING;
        return job->is_past_beginning && !job_sum_may_have_expired(reading, job) ? NODE_JOB_CANCELLED : NODE_JOB_FAILED;
    }

    /* All parts have finished. The job counts as running until all replicas have applied that. A held job can never
     * become done, so it is reported at once. */
    if (is_held)
        return NODE_JOB_HELD;
    return job->unapplied_count > 0 ? NODE_JOB_RUNNING : NODE_JOB_DONE;
}

bool job_sum_is_cancellable(const struct job_reading *reading, const struct job_sum *job)
{
    enum node_job_state state = job_sum_state(reading, job);
    return job->parts_by_state[DELETE_JOB_RUNNING] > 0 || reading->unreadable_slots_count > 0 ||
           state == NODE_JOB_FAILED || (state == NODE_JOB_CANCELLED && job->blocks);
}

bool job_sum_is_purged(const struct job_reading *reading, const struct job_sum *job)
{
    return job_sum_finished_count(job) == job_sum_all_parts_count(reading, job) && job->unpurged_count == 0;
}

const char *job_sum_describe_held(const struct job_reading *reading, const struct job_sum *job)
{
    /* With the option forget_channels, a job also removes channels that are empty. So if a held job has no held
     * messages, the hold has prevented the removal of such channels. */
    char kept[64] = "empty channels that the job was to forget", text[256];
    if (job->held_messages > 0)
        snprintf(kept, sizeof(kept), "%" PRIu64 " of the selected messages", job->held_messages);
    snprintf(text, sizeof(text),
             "a legal hold has kept %s, so the job gets no certificate; begin a new job when no hold covers them",
             kept);
    return arena_string(&reading->req->arena, bytes_of_string(text));
}

/* Returns a text that says why the job is incomplete, or NULL. There are three reasons: slots cannot be read, a
 * legal hold has stopped the job, or slots have no record of it. A record is missing if the request that began the
 * job did not reach the slot, or if the record has expired. */
static const char *describe_incomplete(const struct job_reading *reading, const struct job_sum *job)
{
    char text[sizeof(reading->failed_call.why.text) + 128];
    uint32_t slots = node_slot_count(http_node(reading->req->http));
    if (reading->unreadable_slots_count > 0)
        snprintf(text, sizeof(text), "%u %s slot %u: %s", reading->unreadable_slots_count,
                 reading->unreadable_slots_count == 1 ? "slot cannot be read, namely" : "slots cannot be read, such as",
                 reading->failed_call.slot, reading->failed_call.why.text);
    else if (job_sum_state(reading, job) == NODE_JOB_HELD)
        return job_sum_describe_held(reading, job);
    else if (!is_in_all_slots(reading, job))
        snprintf(text, sizeof(text),
                 "there is no record of the job in %u of %u slots: it did not begin there, or the record "
                 "has expired",
                 MIN(job_sum_all_parts_count(reading, job) - job_sum_parts_count(job), slots), slots);
    else
        return NULL;
    return arena_string(&reading->req->arena, bytes_of_string(text));
}

/* Returns the selected users as JSON: null, one name, or a list of names. */
static json_t *users_json(const struct selection *selected)
{
    if (selection_count_users(selected) < 2)
        return selected->from_uid.len > 0 ? jtree_bytes(selected->from_uid) : json_null();

    json_t *list = json_array();
    for (struct bytes users = selected->from_uid, name; selection_next_user(&users, &name);)
        json_array_append_new(list, jtree_bytes(name));
    return list;
}

/* Returns a name of the selector as JSON. Returns JSON null if the name was removed when the job ended
 * (is_withheld), and NULL, which omits the member, if there never was one. */
static json_t *name_json(struct bytes name, bool is_withheld)
{
    if (name.len > 0)
        return jtree_bytes(name);
    return is_withheld ? json_null() : NULL;
}

/* Returns the JSON members that only a delete job has: its selector, its counts, and the operator and reason that the
 * client gave. */
static json_t *delete_details_json(const struct job_sum *job)
{
    const struct selection *selected = &job->sample.selection;

    bool has_users = selected->from_uid.len > 0 || (selected->withheld & SELECTION_FROM_UID) != 0;
    const struct delete_origin origin = job_names_shown_origin(selected, job->sample.origin);
    struct fields operator_and_reason = delete_origin_given(&origin);

    /* The row of a job from before feature level 3 can keep its prefix. */
    bool hides_prefix = (selected->withheld & SELECTION_CHANNEL_PREFIX) != 0 ||
                        (selected->channel_prefix.len > 0 && job->sample.state != DELETE_JOB_RUNNING);
    json_t *ret = JTREE_OBJECT(
        {selection_count_users(selected) > 1 ? "from_uids" : "from_uid", has_users ? users_json(selected) : NULL},
        {"message_count", jtree_u64(job->messages)}, {"held_message_count", jtree_u64(job->held_messages)},
        {"total_message_count", job->has_partner ? jtree_u64(job->messages + job->partner_messages) : NULL},
        {"delete_count", jtree_u64(job->deletes)},
        {"since_timestamp", selected->since_ms != 0 ? jtree_u64(selected->since_ms) : NULL},
        {"before_timestamp", selected->before_ms != 0 ? jtree_u64(selected->before_ms) : NULL},
        {"channel_type", type_filter_is_set(selected->channel_type)
                             ? jtree_u64((uint64_t)type_filter_get(selected->channel_type))
                             : NULL},
        {"channel_id", name_json(selected->channel_id, selected->withheld & SELECTION_CHANNEL_ID)},
        {"channel_prefix", name_json(hides_prefix ? BYTES_NONE : selected->channel_prefix, hides_prefix)},
        {"forget_channels", selected->forget_channels ? json_true() : NULL},
        {"case_id", selected->case_id.len > 0 ? jtree_bytes(selected->case_id) : NULL});

    for (uint32_t i = 0; i < operator_and_reason.count; i++)
        json_object_set_new(ret, operator_and_reason.table[i].name, jtree_bytes(*fields_bytes(operator_and_reason, i)));
    return ret;
}

struct job_view job_sum_view(const struct job_reading *reading, const struct job_sum *job)
{
    enum node_job_state state = job_sum_state(reading, job);
    json_t *details = delete_details_json(job);

    /* A held job can have purged all that it deleted, while the held messages remain. Clients take purged_everywhere to
     * mean "everything is gone", so it also requires the state "done". */
    bool is_gone = state == NODE_JOB_DONE && job_sum_is_purged(reading, job);
    json_object_set_new(details, "purged_everywhere", json_boolean(is_gone));

    /* The progress is `done` of `total` slots. A slot is done if its part has finished, and all its replicas have
     * applied that. A job in the state "held" counts as finished in all slots, even in those whose record of it has
     * expired. */
    uint32_t finished_slots_count =
        state == NODE_JOB_HELD ? job_sum_all_parts_count(reading, job) : job_sum_finished_count(job);

    /* For a running job, items_count tells the client how many slots are not done yet. */
    uint32_t awaited_slots_count = MIN(job->parts_by_state[DELETE_JOB_RUNNING] + job->unapplied_count,
                                       node_slot_count(http_node(reading->req->http)));
    return (struct job_view){.id = arena_string(&reading->req->arena, job->sample.job),
                             .kind = "delete_messages",
                             .state = state,
                             .cancel = job_sum_is_cancellable(reading, job) ? JOB_CANCEL_ALLOWED : JOB_CANCEL_REFUSED,
                             .is_erasure = job->sample.erases,
                             .slot = JOB_ALL_SLOTS,
                             .done = finished_slots_count - job->unapplied_count,
                             .total = job_sum_all_parts_count(reading, job),
                             .created_ms = job->sample.began_ms,
                             .started_ms = job->sample.began_ms,
                             .ended_ms = state == NODE_JOB_RUNNING ? 0 : job->ended_ms,
                             .detail = describe_incomplete(reading, job),
                             .details = details,
                             .items_count = state == NODE_JOB_RUNNING ? awaited_slots_count : 0};
}
