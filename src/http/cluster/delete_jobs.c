/* SPDX-License-Identifier: Apache-2.0 */
/* The provider (job_view.h) for jobs that delete by a selector (delete_jobs.h). Reads each slot's part of a job,
 * adds the parts up to one view, and polls if the client waits for the purge or for consumers. */
#include "http/cluster/delete_jobs.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "http/cluster/job_view.h"
#include "http/cluster/jobs.h"
#include "http/request/access.h"
#include "http/request/confirmations.h"
#include "http/request/reply.h"
#include "http/request/slot_commands.h"
#include "http/request/slot_scan.h"
#include "sys/clock.h"

enum { LISTED_MAX = 100, SHOWN_SLOTS_MAX = 64, FIRST_PAUSE_MS = 50, LONGEST_PAUSE_MS = 2000 };

/* One job, with the totals of its parts in all slots. */
struct job {
    struct msg_delete_job
        first; /* the first part that was found, or the first running one; its strings are in the arena */
    uint32_t parts[DELETE_JOB_STATES]; /* number of slots by the state of their part */
    uint64_t deletes, messages, began_ms, ended_ms;
};

/* A slot that has not finished its part. */
struct open_part {
    uint32_t slot;
    uint64_t index; /* log index of the job's latest delete in the slot, or of the entry that began the job */
};

struct job_reading {
    struct slot_scan scan; /* must be the first member */
    struct bytes id;       /* the job to read; empty: all jobs */
    struct job *jobs;      /* in the arena, in the order in which they were found */
    uint32_t count, capacity, last;
    struct open_part open[SHOWN_SLOTS_MAX]; /* only if id is set */
    uint32_t open_count;
    uint32_t unread;          /* slots that could not be read */
    struct node_call fault;   /* the call of the first such slot */
    struct job_list *list;    /* only if id is empty */
    delete_job_handler *next; /* for delete_jobs_read_confirmations */
    /* Only if id is set: */
    uint64_t *indexes; /* in the arena; for each slot, the last log index that consumers must confirm */
    struct confirmations confirmations;
    uint64_t until_ms, pause_ms; /* end of `wait` (0: no wait), and the pause before the next poll */
    bool waits_for_purge;        /* wait_for=purged; otherwise the wait is for the consumers */
    bool is_purged;              /* on all nodes */
    const char *unpurged;        /* in the arena: why the job is not purged yet, or NULL */
    /* For delete_jobs_continue: */
    const struct command *begin;
    request_handler *begun;
};

/* ---- reading ---------------------------------------------------------------------------------- */
static void ask(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    const struct job_reading *jobs = (const struct job_reading *)scan;
    (void)limit;
    *ret = (struct msg_query){
        .kind = MSG_QUERY_DELETE_JOBS, .slot = slot, .names = &jobs->id, .names_count = jobs->id.len > 0};
}

static void grow_jobs(struct request *req, struct job_reading *jobs)
{
    uint32_t capacity = 2 * jobs->capacity + 4;
    struct job *grown = arena_alloc(&req->arena, capacity * sizeof(*grown));
    if (jobs->count > 0)
        memcpy(grown, jobs->jobs, jobs->count * sizeof(*grown));
    jobs->jobs = grown;
    jobs->capacity = capacity;
}

/* Returns the job that a part belongs to, and adds the job if it is new. Most slots list the same jobs in the same
 * order, so the search begins after the previous match. */
static struct job *find(struct request *req, struct job_reading *jobs, const struct msg_delete_job *part)
{
    for (uint32_t i = 0; i < jobs->count; i++) {
        uint32_t at = (jobs->last + 1 + i) % jobs->count;
        if (bytes_is_equal(jobs->jobs[at].first.job, part->job)) {
            jobs->last = at;
            return &jobs->jobs[at];
        }
    }
    if (jobs->count == jobs->capacity)
        grow_jobs(req, jobs);
    jobs->last = jobs->count++;
    struct job *job = &jobs->jobs[jobs->last];
    *job = (struct job){.first = *part, .began_ms = part->began_ms};
    job->first.job = arena_copy(&req->arena, part->job);
    fields_keep(&req->arena, delete_origin_fields(&job->first.origin));
    fields_keep(&req->arena, selection_fields(&job->first.selection));
    return job;
}

static void add(struct request *req, struct job_reading *jobs, const struct msg_delete_job *part)
{
    struct job *job = find(req, jobs, part);
    assert(part->state < DELETE_JOB_STATES);
    job->parts[part->state]++;
    job->deletes += part->deletes;
    job->messages += part->messages;
    /* a part drops the selector's user and channel names when it ends, so take them from a running part */
    if (job->first.state != DELETE_JOB_RUNNING && part->state == DELETE_JOB_RUNNING) {
        job->first.state = DELETE_JOB_RUNNING;
        job->first.selection = part->selection;
        fields_keep(&req->arena, selection_fields(&job->first.selection));
    }
    if (part->began_ms < job->began_ms)
        job->began_ms = part->began_ms;
    if (part->ended_ms > job->ended_ms)
        job->ended_ms = part->ended_ms;
    if (jobs->id.len > 0 && part->state == DELETE_JOB_RUNNING && jobs->open_count < SHOWN_SLOTS_MAX)
        jobs->open[jobs->open_count++] =
            (struct open_part){part->slot, part->last_index > 0 ? part->last_index : part->log_index};
}

/* Returns whether the caller may see the job. A token that is limited to some channels sees only jobs that it has
 * started itself, within its channels, and that do not block a user. */
static bool is_visible(struct request *req, const struct msg_delete_job *part)
{
    if (access_is_unlimited(req))
        return true;
    bool has_channels = (part->selection.withheld & (SELECTION_CHANNEL_ID | SELECTION_CHANNEL_PREFIX)) == 0;
    return bytes_is_equal(part->origin.operator_name, bytes_of_string(req->caller.name)) && !part->blocks &&
           (!has_channels || access_check_selection(req, &part->selection, NULL) == OK);
}

static enum err visit(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct job_reading *jobs = (struct job_reading *)scan;
    const struct node_call *call = slot_scan_call(scan);
    if (call->err != OK) {
        if (jobs->unread++ == 0)
            jobs->fault = *call;
        return OK;
    }
    struct msg_answer answer;
    struct arena arena;
    arena_init(&arena);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    for (uint32_t i = 0; err == OK && i < answer.delete_jobs.count; i++) {
        const struct msg_delete_job *part = &answer.delete_jobs.items[i];
        if (!is_visible(req, part))
            continue;
        add(req, jobs, part);
        /* Consumers must also confirm the entry that began the job, even if the job deleted nothing in this slot. That
         * covers messages of the user that other requests deleted shortly before the job. */
        if (jobs->indexes != NULL)
            jobs->indexes[scan->at] = MAX(part->log_index, part->last_index);
    }
    arena_done(&arena);
    return err;
}

static struct job_reading *prepare(struct request *req, struct bytes id, request_handler *finish)
{
    struct job_reading *jobs = req->state = arena_zero(&req->arena, sizeof(*jobs));
    jobs->scan = (struct slot_scan){.end = node_slot_count(http_node(req->http)),
                                    .consistency = NODE_LINEARIZABLE,
                                    .left = 1,
                                    .ask = ask,
                                    .visit = visit,
                                    .finish = finish,
                                    .takes_errors = true};
    jobs->id = id;
    if (id.len > 0)
        jobs->indexes = arena_zero(&req->arena, jobs->scan.end * sizeof(*jobs->indexes));
    req->is_long = true; /* counting the deletes of a running job reads the delete log */
    return jobs;
}

static void read_jobs(struct request *req, struct bytes id, struct job_list *list, request_handler *finish)
{
    prepare(req, id, finish)->list = list;
    slot_scan_start(req);
}

/* ---- views ------------------------------------------------------------------------------------ */
static uint32_t parts_known(const struct job *job)
{
    return job->parts[DELETE_JOB_RUNNING] + job->parts[DELETE_JOB_DONE] + job->parts[DELETE_JOB_CANCELLED];
}

static enum node_job_state state_of(const struct job_reading *jobs, const struct job *job)
{
    return job->parts[DELETE_JOB_RUNNING] > 0 || jobs->unread > 0 ? NODE_JOB_RUNNING
           : job->parts[DELETE_JOB_CANCELLED] > 0                 ? NODE_JOB_CANCELLED
           : parts_known(job) < jobs->scan.end                    ? NODE_JOB_FAILED /* detail_of says why */
                                                                  : NODE_JOB_DONE;
}

/* Drops old jobs whose records have expired in some slots; they would otherwise be shown as failed. A slot removes
 * its record only when it applies a later delete, so some slots keep it much longer than others. The records of a
 * job that blocks a user do not expire. */
static void drop_expired(struct request *req, struct job_reading *jobs)
{
    if (jobs->unread > 0)
        return;
    struct node_cluster *cluster = alloc(sizeof(*cluster));
    uint32_t kept = 0;
    node_get_cluster(http_node(req->http), cluster);
    for (uint32_t i = 0; i < jobs->count; i++) {
        const struct job *job = &jobs->jobs[i];
        if (job->parts[DELETE_JOB_RUNNING] > 0 || parts_known(job) == jobs->scan.end || job->first.blocks ||
            job->began_ms >= cluster->kept_from_ms)
            jobs->jobs[kept++] = *job;
    }
    jobs->count = kept;
    free(cluster);
}

/* Returns why the job's state is incomplete, or NULL: slots cannot be read, or have no record of the job. The latter
 * happens if the request that began the job did not reach a slot, or if the record has expired. */
static const char *detail_of(struct request *req, const struct job_reading *jobs, const struct job *job)
{
    uint32_t known = parts_known(job);
    char text[sizeof(jobs->fault.why.text) + 128];
    if (jobs->unread > 0)
        snprintf(text, sizeof(text), "%u %s slot %u: %s", jobs->unread,
                 jobs->unread == 1 ? "slot cannot be read, namely" : "slots cannot be read, such as", jobs->fault.slot,
                 jobs->fault.why.text);
    else if (known < jobs->scan.end)
        snprintf(text, sizeof(text),
                 "there is no record of the job in %u of %u slots: it did not begin there, or the record "
                 "has expired",
                 jobs->scan.end - known, jobs->scan.end);
    else
        return NULL;
    return arena_string(&req->arena, bytes_of_string(text));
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
    return name.len > 0 ? jtree_bytes(name) : is_withheld ? json_null() : NULL;
}

static json_t *details_of(const struct job *job)
{
    const struct selection *selected = &job->first.selection;
    bool has_users = selected->from_uid.len > 0 || (selected->withheld & SELECTION_FROM_UID) != 0;
    struct fields given = delete_origin_given(&job->first.origin);
    json_t *ret = JTREE_OBJECT(
        {selection_count_users(selected) > 1 ? "from_uids" : "from_uid", has_users ? users_json(selected) : NULL},
        {"messages", jtree_u64(job->messages)}, {"deletes", jtree_u64(job->deletes)},
        {"before", selected->before_ms != 0 ? jtree_u64(selected->before_ms) : NULL},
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

static struct job_view view_of(struct request *req, const struct job_reading *jobs, const struct job *job)
{
    enum node_job_state state = state_of(jobs, job);
    return (struct job_view){.id = arena_string(&req->arena, job->first.job),
                             .kind = "delete_messages",
                             .state = state,
                             .slot = -1,
                             .done = job->parts[DELETE_JOB_DONE],
                             .total = jobs->scan.end,
                             .created_ms = job->began_ms,
                             .started_ms = job->began_ms,
                             .ended_ms = state == NODE_JOB_RUNNING ? 0 : job->ended_ms,
                             .detail = detail_of(req, jobs, job),
                             .details = details_of(job),
                             .items_count = job->parts[DELETE_JOB_RUNNING]};
}

static int newest_first(const void *a, const void *b)
{
    const struct job *x = a, *y = b;
    return x->began_ms == y->began_ms ? bytes_compare(x->first.job, y->first.job) : x->began_ms > y->began_ms ? -1 : 1;
}

static void add_to_list(struct request *req)
{
    struct job_reading *jobs = req->state;
    drop_expired(req, jobs);
    if (jobs->count > 0)
        qsort(jobs->jobs, jobs->count, sizeof(*jobs->jobs), newest_first);
    for (uint32_t i = 0; i < jobs->count && i < LISTED_MAX; i++) {
        struct job_view view = view_of(req, jobs, &jobs->jobs[i]);
        job_list_add(req, &view);
    }
    jobs->list->has_more |= jobs->count > LISTED_MAX;
    if (jobs->unread > 0)
        jobs->list->unknown = jobs->fault.why.text;
    job_list_continue(req, jobs->list);
}

void delete_jobs_list(struct request *req, struct job_list *list)
{
    read_jobs(req, BYTES_NONE, list, add_to_list);
}

/* ---- a single job ----------------------------------------------------------------------------- */
/* If the job was not found, replies with an error and returns true. */
static bool is_missing(struct request *req, struct job_reading *jobs)
{
    drop_expired(req, jobs);
    if (jobs->count > 0)
        return false;
    if (jobs->unread > 0) {
        reply_call_error(req, &jobs->fault);
        return true;
    }
    struct why why;
    why_set(&why, ERR_NOT_FOUND, "there is no job '%.*s'; the records of old ones expire", (int)req->name.len,
            (const char *)req->name.data);
    reply_problem(req, ERR_NOT_FOUND, &why);
    return true;
}

static enum err take_confirmations(struct request *req, struct job_reading *jobs, struct why *why)
{
    const struct job *job = &jobs->jobs[0];
    const struct confirmable deletes = {.selection = job->first.selection,
                                        .indexes = jobs->indexes,
                                        .slots_count = jobs->scan.end,
                                        .is_incomplete =
                                            job->parts[DELETE_JOB_RUNNING] > 0 || parts_known(job) < jobs->scan.end};
    return confirmations_take(req, &deletes, &jobs->confirmations, why);
}

static void confirmations_read(struct request *req)
{
    struct job_reading *jobs = req->state;
    struct why why = {.err = OK};
    enum err err = take_confirmations(req, jobs, &why);
    if (err == OK)
        jobs->next(req, &jobs->confirmations);
    else
        reply_problem(req, err, &why);
}

static void job_found(struct request *req)
{
    if (!is_missing(req, req->state))
        confirmations_ask(req, confirmations_read);
}

void delete_jobs_read_confirmations(struct request *req, delete_job_handler *next)
{
    prepare(req, req->name, job_found)->next = next;
    slot_scan_start(req);
}

/* Sends the BEGIN command, unless all slots have the job already: a retry should not write the selector's names into
 * the Raft logs again. */
static void begin_unless_known(struct request *req)
{
    const struct job_reading *jobs = req->state;
    if (jobs->count > 0 && parts_known(&jobs->jobs[0]) == jobs->scan.end)
        jobs->begun(req);
    else
        slot_commands_send(req, jobs->begin, jobs->begun);
}

void delete_jobs_continue(struct request *req, const struct command *command, request_handler *next)
{
    struct job_reading *jobs = prepare(req, command->delete_job.job, begin_unless_known);
    jobs->begin = command;
    jobs->begun = next;
    slot_scan_start(req);
}

static bool is_down(struct request *req, node_id id)
{
    struct node_cluster *cluster = arena_alloc(&req->arena, sizeof(*cluster));
    node_get_cluster(http_node(req->http), cluster);
    for (uint32_t i = 0; i < cluster->peers_count; i++)
        if (cluster->peers[i].id == id)
            return !cluster->peers[i].up;
    return true;
}

/* ERR_BUSY means that the node cannot be reached, or is too slow. */
const char *delete_jobs_why_unsigned(struct request *req, const struct node_call *call)
{
    return call->err == ERR_BUSY && is_down(req, call->job.node) ? "node_down"
           : call->err == ERR_BUSY || call->err == ERR_CONFLICT  ? call->why.text
           : call->err == ERR_OUTCOME_UNKNOWN                    ? "no_answer"
                                                                 : err_slug(call->err);
}

void delete_jobs_ask_nodes(struct request *req, const struct node_cluster *cluster, request_handler *next)
{
    struct node_call *calls = arena_alloc(&req->arena, cluster->peers_count * sizeof(*calls));
    for (uint32_t i = 0; i < cluster->peers_count; i++)
        jobs_prepare_ask(req, &calls[i], cluster->peers[i].id, NODE_JOB_ASK_ATTEST, req->name);
    request_wait_calls(req, calls, cluster->peers_count, next);
}

/* Fills items with one item for the slot, and one for each replica that says whether it has applied the job's
 * deletes so far. Returns the number of items. Frees the call's answer. */
static uint32_t fill_items(const struct open_part *part, struct node_call *call, struct node_job_item *items)
{
    uint32_t count = 1;
    items[0] = (struct node_job_item){.slot = part->slot, .result = "running"};
    if (call->err != OK)
        snprintf(items[0].reason, sizeof(items[0].reason), "%s", err_slug(call->err));
    for (uint32_t i = 0; call->err == OK && i < call->admin->items_count; i++) {
        const struct node_admin_item *replica = &call->admin->items[i];
        bool is_pending = replica->unheard || replica->applied < part->index;
        struct node_job_item *item = &items[count++];
        *item = (struct node_job_item){
            .slot = part->slot, .node = replica->node, .result = is_pending ? "pending" : "applied"};
        if (is_pending)
            snprintf(item->reason, sizeof(item->reason), "%s", replica->skipped_reason);
    }
    node_call_free_result(call);
    return count;
}

static void show(struct request *req)
{
    const struct job_reading *jobs = req->state;
    struct job_view view = view_of(req, jobs, &jobs->jobs[0]);
    size_t most = jobs->open_count * (1 + ARRAY_LEN(req->calls->admin->items));
    struct node_job_item *items = arena_alloc(&req->arena, most * sizeof(*items));
    for (uint32_t i = 0; i < jobs->open_count; i++)
        view.items_len += fill_items(&jobs->open[i], &req->calls[i], items + view.items_len);
    view.items = items;
    view.items_left_out = view.items_count - jobs->open_count;
    json_object_update_new(view.details, confirmations_json(&jobs->confirmations));
    if (jobs->waits_for_purge)
        json_object_set_new(view.details, "purged_everywhere", json_boolean(jobs->is_purged));
    view.detail = jobs->unpurged != NULL ? jobs->unpurged : view.detail;
    job_reply(req, &view);
}

static void job_read(struct request *req);

static void read_again(struct request *req)
{
    const struct job_reading *last = req->state;
    struct job_reading *jobs = prepare(req, req->name, job_read);
    jobs->until_ms = last->until_ms;
    jobs->waits_for_purge = last->waits_for_purge;
    jobs->pause_ms = MIN(2 * last->pause_ms, LONGEST_PAUSE_MS); /* back off: each poll reads all slots */
    slot_scan_start(req);
}

/* Schedules another poll of the job after a pause, and returns true. Returns false if the time of `wait` is over. */
static bool waits(struct request *req, const struct job_reading *jobs)
{
    uint64_t now_ms = clock_mono_ms();
    if (now_ms >= jobs->until_ms || http_is_stopping(req->http))
        return false;
    request_wait_until(req, MIN(now_ms + jobs->pause_ms, jobs->until_ms), read_again);
    return true;
}

/* Finds out whether all nodes have purged the job, from their answers to delete_jobs_ask_nodes. A node signs its
 * statement only after it has purged the job's messages. */
static void nodes_answered(struct request *req)
{
    struct job_reading *jobs = req->state;
    for (struct node_call *call = req->calls; call < req->calls + req->calls_count; call++) {
        char text[sizeof(call->why.text) + 64];
        if (call->err != OK && jobs->unpurged == NULL) {
            snprintf(text, sizeof(text), "waits for node %u (%s)", (unsigned)call->job.node,
                     delete_jobs_why_unsigned(req, call));
            jobs->unpurged = arena_string(&req->arena, bytes_of_string(text));
        }
        node_call_free_result(call);
    }
    jobs->is_purged = jobs->unpurged == NULL;
    if (jobs->is_purged || !waits(req, jobs))
        show(req);
}

static void consumers_read(struct request *req)
{
    struct job_reading *jobs = req->state;
    enum node_job_state state = state_of(jobs, &jobs->jobs[0]);
    (void)take_confirmations(req, jobs, NULL); /* after an error, the reply has confirmed_everywhere: null */
    req->timed_from_ms = clock_mono_ms();
    if (jobs->waits_for_purge && state == NODE_JOB_DONE) {
        struct node_cluster *cluster = arena_alloc(&req->arena, sizeof(*cluster));
        node_get_cluster(http_node(req->http), cluster);
        delete_jobs_ask_nodes(req, cluster, nodes_answered);
        return;
    }
    bool may_come = jobs->waits_for_purge ? state == NODE_JOB_RUNNING
                                          : !jobs->confirmations.is_confirmed && state != NODE_JOB_FAILED;
    if (may_come && waits(req, jobs))
        return;
    if (jobs->open_count == 0) {
        show(req);
        return;
    }
    struct node_call *calls = arena_alloc(&req->arena, jobs->open_count * sizeof(*calls));
    for (uint32_t i = 0; i < jobs->open_count; i++)
        request_prepare_call(req, &calls[i], NODE_CALL_REPLICAS, jobs->open[i].slot);
    request_wait_calls(req, calls, jobs->open_count, show);
}

static void job_read(struct request *req)
{
    if (!is_missing(req, req->state))
        confirmations_ask(req, consumers_read);
}

static void read_and_show(struct request *req)
{
    read_jobs(req, req->name, NULL, job_read);
}

void delete_jobs_show(struct request *req, uint64_t number)
{
    struct why why = {.err = OK};
    struct bytes wait;
    struct job_reading *jobs = prepare(req, req->name, job_read);
    bool has_wait = query_find(&req->query, "wait_for", &wait);
    (void)number;
    jobs->waits_for_purge = has_wait && bytes_is_equal(wait, bytes_of_string("purged"));
    enum err err = has_wait && !jobs->waits_for_purge && !bytes_is_equal(wait, bytes_of_string("confirmed"))
                       ? why_set(&why, ERR_BAD_PARAMETER, "'wait_for' must be 'purged' or 'confirmed'")
                       : confirmations_read_wait(req, true, &jobs->until_ms, &why);
    jobs->until_ms = has_wait ? jobs->until_ms : 0;
    jobs->pause_ms = FIRST_PAUSE_MS;
    if (err == OK)
        slot_scan_start(req);
    else
        reply_problem(req, err, &why);
}

static void cancel(struct request *req)
{
    struct job_reading *jobs = req->state;
    if (is_missing(req, jobs))
        return;
    enum node_job_state state = state_of(jobs, &jobs->jobs[0]);
    if (state != NODE_JOB_RUNNING) {
        struct why why;
        why_set(&why, ERR_CONFLICT, "job '%.*s' has ended: it is %s", (int)req->name.len, (const char *)req->name.data,
                node_job_state_slug(state));
        reply_problem(req, ERR_CONFLICT, &why);
        return;
    }
    struct command *command = arena_zero(&req->arena, sizeof(*command));
    command->kind = COMMAND_DELETE_JOB;
    command->delete_job.step = DELETE_JOB_CANCEL;
    command->delete_job.job = req->name;
    slot_commands_send(req, command, read_and_show);
}

void delete_jobs_cancel(struct request *req, uint64_t number)
{
    (void)number;
    read_jobs(req, req->name, NULL, cancel);
}
