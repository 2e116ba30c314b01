/* SPDX-License-Identifier: Apache-2.0 */
/* Reads each slot's part of delete jobs, and adds the parts up (delete_job_parts.h). */
#include "http/cluster/delete_job_parts.h"

#include <inttypes.h>
#include <stdio.h>

#include "http/request/access.h"

/* ---- reading ---------------------------------------------------------------------------------- */

const struct consumer_progress *job_parts_progress(struct job_reading *reading, uint32_t slot)
{
    struct request *req = reading->req;
    const struct consumers *consumers = reading->consumers;

    /* The buffer has a place for each slot of one group of the scan, and all groups share it. */
    if (reading->progress == NULL)
        reading->progress =
            arena_alloc(&req->arena, (HTTP_LIST_SLOTS_AT_ONCE * consumers->count + 1) * sizeof(*reading->progress));

    struct consumer_progress *progress = &reading->progress[slot % HTTP_LIST_SLOTS_AT_ONCE * consumers->count];
    for (uint32_t i = 0; i < consumers->count; i++)
        progress[i] = consumer_progress_in(&consumers->items[i], node_history(http_node(req->http)), slot);
    return progress;
}

/* Builds the query for one slot's parts (slot_scan.ask). */
static void ask(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    struct job_reading *reading = (struct job_reading *)scan;
    (void)limit;
    *ret = (struct msg_query){
        .kind = MSG_QUERY_DELETE_JOBS,
        .jobs = {.slot = slot, .list = MSG_JOBS_WITH_IDS, .ids = reading->ids, .ids_count = reading->count}};
    if (reading->consumers != NULL) {
        ret->jobs.consumers = job_parts_progress(reading, slot);
        ret->jobs.consumers_count = reading->consumers->count;
    }
}

uint32_t job_sum_finished(const struct job_sum *job)
{
    return job->parts[DELETE_JOB_DONE] + job->parts[DELETE_JOB_HELD];
}

uint32_t job_sum_slots(const struct job_sum *job)
{
    return job->parts[DELETE_JOB_RUNNING] + job_sum_finished(job) + job->parts[DELETE_JOB_CANCELLED];
}

/* Adds one slot's part to the totals of its job. */
static void add_part(struct request *req, struct job_sum *job, const struct msg_delete_job *part)
{
    assert(part->state < DELETE_JOB_STATES);
    /* Keep the part that knows most in job->first. A part drops the selector's user and channel names when it ends,
     * so prefer a running part. Once all have ended, only the slot of the job's channel id knows which consumers the
     * job concerns. */
    bool has_more_names = part->state == DELETE_JOB_RUNNING && job->parts[DELETE_JOB_RUNNING] == 0;
    bool knows_consumers = job->first.is_elsewhere && !part->is_elsewhere;
    if (job_sum_slots(job) == 0 || has_more_names || knows_consumers) {
        job->first = *part;
        job->first.recorded_channel_id = arena_copy(request_scratch(req), part->recorded_channel_id);
        job->first.job = arena_copy(request_scratch(req), part->job);
        fields_keep(request_scratch(req), delete_origin_fields(&job->first.origin));
        fields_keep(request_scratch(req), selection_fields(&job->first.selection));
    }

    job->parts[part->state]++;
    if (delete_job_is_finished(part->state)) {
        job->unapplied += !part->is_applied_everywhere;
        job->unpurged += !part->is_purged_everywhere;
        job->unconfirmed += !part->is_confirmed;
    }
    job->has_old_part |= part->is_old;
    job->deletes += part->deletes;
    job->messages += part->messages;
    job->held_messages += part->held_messages;
    job->ended_ms = MAX(job->ended_ms, part->ended_ms);
}

/* Returns whether the caller may see the job. A token that is limited to some channels sees only jobs that it has
 * started itself, within its channels, and that do not block a user. */
static bool is_visible(struct request *req, const struct msg_delete_job *part)
{
    if (access_is_unlimited(req))
        return true;

    if (!bytes_is_equal(part->origin.operator_name, bytes_of_string(req->caller.name)) || part->blocks)
        return false;

    /* A part that has ended has dropped its channel names, so they cannot be checked. */
    if ((part->selection.withheld & (SELECTION_CHANNEL_ID | SELECTION_CHANNEL_PREFIX)) != 0)
        return true;
    return access_check_selection(req, &part->selection, NULL) == OK;
}

/* Adds one slot's parts to reading->sums (slot_scan.visit). A slot that cannot be read is only counted. */
static enum err visit(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct job_reading *reading = (struct job_reading *)scan;
    const struct node_call *call = slot_scan_call(scan);
    if (call->err != OK) {
        if (reading->unread == 0)
            reading->fault = *call;
        reading->unread++;
        return OK;
    }

    struct msg_answer answer;
    struct arena arena;
    arena_init(&arena);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    /* The answer has the jobs that the slot knows, in the order of the ids. */
    for (uint32_t i = 0, found = 0; err == OK && i < reading->count && found < answer.delete_jobs.count; i++) {
        const struct msg_delete_job *part = &answer.delete_jobs.items[found];
        if (!bytes_is_equal(part->job, reading->ids[i]))
            continue;
        found++;
        if (!is_visible(req, part))
            continue;
        add_part(req, &reading->sums[i], part);
        if (reading->on_part != NULL)
            reading->on_part(reading, part);
    }

    arena_done(&arena);
    return err;
}

void job_parts_read(struct request *req, request_handler *next)
{
    struct job_reading *reading = req->state;
    assert(reading->count >= 1 && reading->count <= MSG_JOBS_PAGE_MAX);
    reading->req = req;
    reading->unread = 0;

    /* A request that waits reads its job many times, and must not keep the names each time. */
    arena_done(request_scratch(req));
    reading->sums = arena_zero(request_scratch(req), reading->count * sizeof(*reading->sums));

    const struct slot_scan scan = {.end = node_slot_count(http_node(req->http)),
                                   .consistency = NODE_LINEARIZABLE,
                                   .left = 1,
                                   .ask = ask,
                                   .visit = visit,
                                   .finish = next,
                                   .takes_errors = true};
    slot_scan_restart(req, &reading->scan, scan);
}

/* ---- what the parts add up to ----------------------------------------------------------------- */

static bool is_in_all_slots(const struct job_reading *reading, const struct job_sum *job)
{
    return job_sum_slots(job) == reading->scan.end;
}

/* Returns whether the job is so old that slots may have removed their records of it. */
static bool is_old(const struct job_reading *reading, const struct job_sum *job)
{
    return job->has_old_part || job->first.began_ms < node_kept_from_ms(http_node(reading->req->http));
}

/* Hides a job that has expired in some slots. Each slot removes its record of an old job at a slightly different
 * time, and meanwhile the job would be shown as failed. */
bool job_sum_exists(const struct job_reading *reading, const struct job_sum *job)
{
    if (job_sum_slots(job) == 0)
        return false;

    if (reading->unread > 0 || is_in_all_slots(reading, job)) /* no record is known to be missing */
        return true;
    if (job->parts[DELETE_JOB_RUNNING] > 0 || job->first.blocks) /* a running or blocking part does not expire */
        return true;

    /* The missing records of an old job have expired. A held job is still shown, because held parts expire later. */
    return job->parts[DELETE_JOB_HELD] > 0 || !is_old(reading, job);
}

/* Returns whether the request that began the job in slot 0 may still be on its way to the other slots. */
static bool may_be_beginning(const struct job_reading *reading, const struct job_sum *job)
{
    struct http_shared *http = reading->req->http;
    return node_time_ms(http_node(http)) < job->first.began_ms + HTTP_TUNED(http, request_timeout_ms);
}

bool job_sum_is_unknown(const struct job_reading *reading, const struct job_sum *job)
{
    return reading->unread > 0 && job->parts[DELETE_JOB_RUNNING] == 0 && job->unapplied == 0;
}

enum node_job_state job_sum_state(const struct job_reading *reading, const struct job_sum *job)
{
    if (job->parts[DELETE_JOB_RUNNING] > 0 || reading->unread > 0)
        return NODE_JOB_RUNNING;
    if (job->parts[DELETE_JOB_CANCELLED] > 0)
        return NODE_JOB_CANCELLED;

    if (job->parts[DELETE_JOB_HELD] > 0 && is_old(reading, job)) /* the other parts may have expired */
        return NODE_JOB_HELD;
    if (!is_in_all_slots(reading, job))
        return may_be_beginning(reading, job) ? NODE_JOB_RUNNING : NODE_JOB_FAILED;

    if (job->parts[DELETE_JOB_HELD] > 0) /* it will never be complete, so its caller need not wait for a node */
        return NODE_JOB_HELD;
    return job->unapplied > 0 ? NODE_JOB_RUNNING : NODE_JOB_DONE;
}

bool job_sum_is_cancellable(const struct job_reading *reading, const struct job_sum *job)
{
    return job->parts[DELETE_JOB_RUNNING] > 0 || reading->unread > 0 || job_sum_state(reading, job) == NODE_JOB_FAILED;
}

bool job_sum_is_purged(const struct job_reading *reading, const struct job_sum *job)
{
    return job_sum_finished(job) == reading->scan.end && job->unpurged == 0;
}

const char *job_sum_describe_held(const struct job_reading *reading, const struct job_sum *job)
{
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
static const char *detail_of(const struct job_reading *reading, const struct job_sum *job)
{
    char text[sizeof(reading->fault.why.text) + 128];
    if (reading->unread > 0)
        snprintf(text, sizeof(text), "%u %s slot %u: %s", reading->unread,
                 reading->unread == 1 ? "slot cannot be read, namely" : "slots cannot be read, such as",
                 reading->fault.slot, reading->fault.why.text);
    else if (job_sum_state(reading, job) == NODE_JOB_HELD)
        return job_sum_describe_held(reading, job);
    else if (!is_in_all_slots(reading, job))
        snprintf(text, sizeof(text),
                 "there is no record of the job in %u of %u slots: it did not begin there, or the record "
                 "has expired",
                 reading->scan.end - job_sum_slots(job), reading->scan.end);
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

/* Returns a name as JSON. Returns JSON null if the name was removed when the job ended, and NULL, which omits the
 * member, if there never was one. */
static json_t *name_json(struct bytes name, bool is_withheld)
{
    if (name.len > 0)
        return jtree_bytes(name);
    return is_withheld ? json_null() : NULL;
}

/* Returns the JSON members that only a delete job has: its selector, its counts and its origin. */
static json_t *details_of(const struct job_sum *job)
{
    const struct selection *selected = &job->first.selection;
    bool has_users = selected->from_uid.len > 0 || (selected->withheld & SELECTION_FROM_UID) != 0;
    struct fields given = delete_origin_given(&job->first.origin);
    json_t *ret = JTREE_OBJECT(
        {selection_count_users(selected) > 1 ? "from_uids" : "from_uid", has_users ? users_json(selected) : NULL},
        {"message_count", jtree_u64(job->messages)}, {"held_message_count", jtree_u64(job->held_messages)},
        {"delete_count", jtree_u64(job->deletes)},
        {"before_timestamp", selected->before_ms != 0 ? jtree_u64(selected->before_ms) : NULL},
        {"channel_type", type_filter_is_set(selected->channel_type)
                             ? jtree_u64((uint64_t)type_filter_get(selected->channel_type))
                             : NULL},
        {"channel_id", name_json(selected->channel_id, selected->withheld & SELECTION_CHANNEL_ID)},
        {"channel_prefix", name_json(selected->channel_prefix, selected->withheld & SELECTION_CHANNEL_PREFIX)},
        {"forget_channels", selected->forget_channels ? json_true() : NULL});

    for (uint32_t i = 0; i < given.count; i++)
        json_object_set_new(ret, given.table[i].name, jtree_bytes(*fields_bytes(given, i)));
    return ret;
}

struct job_view job_sum_view(const struct job_reading *reading, const struct job_sum *job)
{
    enum node_job_state state = job_sum_state(reading, job);
    json_t *details = details_of(job);
    /* Clients take this member to mean "everything is gone", which is false for a held job. */
    bool is_gone = state == NODE_JOB_DONE && job_sum_is_purged(reading, job);
    json_object_set_new(details, "purged_everywhere", json_boolean(is_gone));

    /* A held job counts as finished in all slots, also in those whose record has expired. */
    uint32_t finished = state == NODE_JOB_HELD ? reading->scan.end : job_sum_finished(job);
    return (struct job_view){.id = arena_string(&reading->req->arena, job->first.job),
                             .kind = "delete_messages",
                             .state = state,
                             .cancel = job_sum_is_cancellable(reading, job) ? JOB_CANCEL_ALLOWED : JOB_CANCEL_REFUSED,
                             .slot = -1,
                             .done = finished - job->unapplied,
                             .total = reading->scan.end,
                             .created_ms = job->first.began_ms,
                             .started_ms = job->first.began_ms,
                             .ended_ms = state == NODE_JOB_RUNNING ? 0 : job->ended_ms,
                             .detail = detail_of(reading, job),
                             .details = details,
                             .items_count =
                                 state == NODE_JOB_RUNNING ? job->parts[DELETE_JOB_RUNNING] + job->unapplied : 0};
}
