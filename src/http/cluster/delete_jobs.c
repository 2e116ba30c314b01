/* SPDX-License-Identifier: Apache-2.0 */
/* Begins, shows, certifies and cancels one delete job (delete_jobs.h, job_view.h). Polls if the client waits for the
 * purge or for consumers. */
#include "http/cluster/delete_jobs.h"

#include <stdio.h>

#include "http/cluster/delete_job_parts.h"
#include "http/cluster/handlers.h"
#include "http/cluster/jobs.h"
#include "http/request/certificate.h"
#include "http/request/confirmations.h"
#include "http/request/reply.h"
#include "http/request/slot_commands.h"
#include "sys/clock.h"

enum { SHOWN_SLOTS_MAX = 64, FIRST_PAUSE_MS = 50, LONGEST_PAUSE_MS = 500 };

/* ---- beginning a job -------------------------------------------------------------------------- */

struct beginning {
    struct job_reading reading; /* must be the first member */
    struct command command;
    delete_job_begun *next;
    void *outer; /* req->state of the caller */
    bool is_repeated;
};

static void end_beginning(struct request *req)
{
    const struct beginning *beginning = req->state;
    req->state = beginning->outer;
    beginning->next(req, beginning->is_repeated);
}

/* Handles the result of DELETE_JOB_SPREAD, and ignores an error. Slot 0 then keeps its hint that the job may be
 * incomplete. Lists check that hint against all slots, so the client need not know. */
static void spread_noted(struct request *req)
{
    node_call_free_result(&req->call);
    end_beginning(req);
}

/* Sends a command to slot 0, with a full request timeout of its own. */
static void send_to_slot_0(struct request *req, const struct command *command, request_handler *next)
{
    req->timed_from_ms = clock_mono_ms();
    request_prepare_command(req, &req->call, 0, command_encode(command));
    request_wait_calls(req, &req->call, 1, next);
}

/* Tells slot 0 that all slots have the job. */
static void begun_everywhere(struct request *req)
{
    const struct beginning *beginning = req->state;
    const struct command spread = {.kind = COMMAND_DELETE_JOB,
                                   .delete_job = {.step = DELETE_JOB_SPREAD, .job = beginning->command.delete_job.job}};
    send_to_slot_0(req, &spread, spread_noted);
}

static void begun_in_slot_0(struct request *req)
{
    struct beginning *beginning = req->state;
    if (slot_commands_check_busy(&req->call) != OK) {
        reply_call_error(req, &req->call);
        return;
    }

    /* The other slots get the start time from slot 0, so that all parts of the job have the same one. */
    beginning->command.delete_job.began_ms = req->call.result->job.began_ms;
    node_call_free_result(&req->call);
    slot_commands_send(req, &beginning->command, 1, begun_everywhere);
}

/* Sends the command to slot 0. The memory for the other slots is reserved first, so that a request that lacks it is
 * refused before it has changed anything. */
static void begin_in_slot_0(struct request *req)
{
    const struct beginning *beginning = req->state;
    struct why why = {.err = OK};
    enum err err = slot_commands_reserve(req, &beginning->command, &why);
    if (err == OK)
        send_to_slot_0(req, &beginning->command, begun_in_slot_0);
    else
        reply_problem(req, err, &why);
}

/* Begins the job unless all slots already have it. A retry should not write the selector's names into the Raft logs
 * again. */
static void begin_unless_known(struct request *req)
{
    struct beginning *beginning = req->state;
    beginning->is_repeated = job_sum_slots(&beginning->reading.sums[0]) > 0;
    if (job_sum_slots(&beginning->reading.sums[0]) == beginning->reading.scan.end)
        end_beginning(req);
    else
        begin_in_slot_0(req);
}

void delete_jobs_begin(struct request *req, const struct command *command, bool may_be_known, delete_job_begun *next)
{
    struct beginning *beginning = arena_alloc(&req->arena, sizeof(*beginning));
    *beginning = (struct beginning){.reading = {.ids = &beginning->command.delete_job.job, .count = 1},
                                    .command = *command,
                                    .next = next,
                                    .outer = req->state};
    req->state = beginning;

    if (may_be_known)
        job_parts_read(req, begin_unless_known);
    else
        begin_in_slot_0(req);
}

/* ---- reading one job -------------------------------------------------------------------------- */

enum job_wait { WAIT_NONE, WAIT_PURGED, WAIT_CONFIRMED };

/* The part of a slot that has not ended yet, or that not all replicas have applied or purged. */
struct open_part {
    uint32_t slot;
    bool has_ended;
    bool is_applied_everywhere; /* if true, only the purge is missing */
    uint64_t index;             /* log index of the job's end; before that, of its latest delete or of its beginning */
    enum purge_scope scope;
};

struct one_job {
    struct job_reading reading; /* must be the first member */
    struct open_part open[SHOWN_SLOTS_MAX];
    uint32_t open_count;
    uint64_t *indexes; /* in the arena; for each slot, the last log index that consumers must confirm */
    struct confirmations confirmations;
    bool wants_certificate; /* reply with the certificate, not with the job */
    enum job_wait wait;
    uint64_t until_ms, pause_ms; /* the end of the wait, and the pause before the next poll */
    bool has_asked_replicas;
};

/* Records, for one slot's part, the log index that consumers must confirm, and whether the part is still open. */
static void note_part(struct job_reading *reading, const struct msg_delete_job *part)
{
    struct one_job *job = (struct one_job *)reading;
    job->indexes[reading->scan.at] = msg_job_index_to_confirm(part);

    bool is_reached = job->wait == WAIT_PURGED ? part->is_purged_everywhere : part->is_applied_everywhere;
    if (is_reached || part->state == DELETE_JOB_CANCELLED)
        return;
    if (job->open_count >= SHOWN_SLOTS_MAX)
        return;

    bool has_ended = delete_job_is_finished(part->state);
    uint64_t index = has_ended ? part->ended_index : MAX(part->log_index, part->last_index);
    job->open[job->open_count++] = (struct open_part){.slot = reading->scan.at,
                                                      .has_ended = has_ended,
                                                      .is_applied_everywhere = part->is_applied_everywhere,
                                                      .index = index,
                                                      .scope = purge_scope_of(part->erases)};
}

/* Sets req->state to a new struct one_job for the job that the path names. */
static struct one_job *prepare(struct request *req)
{
    struct one_job *job = req->state = arena_zero(&req->arena, sizeof(*job));
    job->reading = (struct job_reading){.ids = &req->name, .count = 1, .on_part = note_part};
    job->indexes = arena_zero(&req->arena, node_slot_count(http_node(req->http)) * sizeof(*job->indexes));
    return job;
}

static const struct job_sum *sum_of(const struct one_job *job)
{
    return &job->reading.sums[0];
}

/* If the job was not found, replies with an error and returns true. */
static bool is_missing(struct request *req, const struct one_job *job)
{
    if (job_sum_exists(&job->reading, sum_of(job)))
        return false;

    /* A slot that could not be read may have the job. */
    if (job->reading.unread > 0) {
        reply_call_error(req, &job->reading.fault);
        return true;
    }

    struct why why;
    uint32_t slots = job->reading.scan.end, left = job_sum_slots(sum_of(job));
    if (left > 0)
        why_set(&why, ERR_NOT_FOUND,
                "job '%.*s' has expired in %u of %u slots; if you still need a certificate, begin a new job",
                (int)req->name.len, (const char *)req->name.data, slots - left, slots);
    else
        why_set(&why, ERR_NOT_FOUND, "there is no job '%.*s'; the records of old ones expire", (int)req->name.len,
                (const char *)req->name.data);
    reply_problem(req, ERR_NOT_FOUND, &why);
    return true;
}

/* Fills job->confirmations with the consumers that the job concerns, and whether each has confirmed it. */
static enum err take_confirmations(struct request *req, struct one_job *job, struct why *why)
{
    const struct job_sum *sum = sum_of(job);
    uint32_t slots = job->reading.scan.end;
    bool may_delete_more = sum->parts[DELETE_JOB_RUNNING] > 0 || job_sum_slots(sum) < slots;
    const struct confirmable deletes = {.selection = msg_job_channels(&sum->first),
                                        .indexes = job->indexes,
                                        .slots_count = slots,
                                        .is_incomplete = may_delete_more};
    return confirmations_take(req, &deletes, &job->confirmations, why);
}

/* ---- showing ---------------------------------------------------------------------------------- */

/* Fills items with one item for the slot, and one for each replica that says whether it has applied the job's
 * deletes so far. Returns the number of items. */
static uint32_t fill_items(const struct open_part *part, const struct node_call *call, struct node_job_item *items)
{
    uint32_t count = 1;
    items[0] = (struct node_job_item){.slot = part->slot, .result = "running"};
    if (call->err != OK) {
        snprintf(items[0].reason, sizeof(items[0].reason), "%s", err_slug(call->err));
        return count;
    }

    for (uint32_t i = 0; i < call->admin->items_count; i++) {
        const struct node_admin_item *replica = &call->admin->items[i];
        bool is_pending = replica->unheard || replica->applied < part->index;
        struct node_job_item *item = &items[count++];
        *item = (struct node_job_item){
            .slot = part->slot, .node = replica->node, .result = is_pending ? "pending" : "applied"};
        if (is_pending)
            snprintf(item->reason, sizeof(item->reason), "%s", replica->skipped_reason);
    }
    return count;
}

/* Lists the nodes that have not purged a part, as in "node 2 (node_down), node 3 (iterator)". req->calls has the
 * answers for job->open. */
static void list_unpurged(struct request *req, const struct one_job *job, struct buf *out)
{
    struct node_set listed = {0};
    for (uint32_t i = 0; i < job->open_count; i++) {
        const struct node_call *call = &req->calls[i];
        if (call->err != OK)
            continue;

        for (uint32_t k = 0; k < call->admin->items_count; k++) {
            const struct node_admin_item *replica = &call->admin->items[k];

            /* The set grows only for a new node, so each node is listed once. */
            uint32_t count = listed.count;
            if (replica->purged[job->open[i].scope] < job->open[i].index)
                node_set_add(&listed, (uint32_t)replica->node);
            if (listed.count > count)
                buf_printf(out, "%snode %u (%s)", count == 0 ? "" : ", ", (unsigned)replica->node,
                           replica->skipped_reason[0] != '\0' ? replica->skipped_reason : "not purged yet");
        }
    }
}

/* Returns what the purge of a job waits for, or NULL if no node is known. The text is in the arena. */
static const char *describe_unpurged(struct request *req, const struct one_job *job)
{
    struct buf text = BUF_INIT;
    buf_append_string(&text, "waits for ");
    size_t empty = text.len;
    list_unpurged(req, job, &text);

    const char *ret = text.len == empty ? NULL : arena_string(&req->arena, buf_bytes(&text));
    buf_done(&text);
    return ret;
}

static void free_answers(struct request *req, const struct one_job *job)
{
    for (uint32_t i = 0; i < job->open_count; i++)
        node_call_free_result(&req->calls[i]);
}

/* Returns whether the client asks for the certificate of a job in which a legal hold has kept something. */
static bool is_refused_for_hold(const struct one_job *job)
{
    return job->wants_certificate && job_sum_state(&job->reading, sum_of(job)) == NODE_JOB_HELD;
}

/* Replies with the certificate, or says why there is none yet. req->calls has the answers for job->open. */
static void certify(struct request *req, const struct one_job *job)
{
    const struct job_sum *sum = sum_of(job);
    enum node_job_state state = job_sum_state(&job->reading, sum);
    const char *waits = describe_unpurged(req, job);
    struct why why;
    free_answers(req, job);

    if (job->reading.unread > 0) {
        reply_call_error(req, &job->reading.fault);
        return;
    }
    if (is_refused_for_hold(job)) {
        why_set(&why, ERR_HELD, "%s", job_sum_describe_held(&job->reading, sum));
        reply_problem(req, ERR_HELD, &why);
        return;
    }
    if (job_sum_is_purged(&job->reading, sum)) {
        certificate_reply(req, NULL, &job->confirmations);
        return;
    }

    /* There is no certificate. Tell the client whether it is worth waiting for one. */
    if (state == NODE_JOB_CANCELLED || state == NODE_JOB_FAILED)
        why_set(&why, ERR_CONFLICT, "the job %s, so it gets no certificate",
                state == NODE_JOB_CANCELLED ? "was cancelled" : "did not begin in all slots");
    else if (job_sum_finished(sum) < job->reading.scan.end)
        why_set(&why, ERR_CONFLICT, "the job is still deleting");
    else
        why_set(&why, ERR_CONFLICT, "the purge %s", waits == NULL ? "is not recorded yet" : waits);
    reply_problem(req, ERR_CONFLICT, &why);
}

/* Replies with the job. req->calls has the answers for job->open. */
static void show(struct request *req, const struct one_job *job)
{
    if (job->wants_certificate) {
        certify(req, job);
        return;
    }
    if (job_sum_is_unknown(&job->reading, sum_of(job))) {
        free_answers(req, job);
        reply_call_error(req, &job->reading.fault);
        return;
    }

    /* A running job gets items for each open part that is not applied everywhere. Parts beyond SHOWN_SLOTS_MAX are
     * only counted, as left out. */
    struct job_view view = job_sum_view(&job->reading, sum_of(job));
    size_t most = job->open_count * (1 + ARRAY_LEN(req->calls->admin->items));
    struct node_job_item *items = arena_alloc(&req->arena, most * sizeof(*items));
    view.items_left_out = view.items_count;
    for (uint32_t i = 0; i < job->open_count && view.state == NODE_JOB_RUNNING; i++) {
        if (!job->open[i].is_applied_everywhere) {
            view.items_len += fill_items(&job->open[i], &req->calls[i], items + view.items_len);
            view.items_left_out--;
        }
    }
    view.items = items;

    if (job->wait == WAIT_PURGED && view.state == NODE_JOB_DONE)
        view.detail = describe_unpurged(req, job);
    json_object_update_new(view.details, confirmations_json(&job->confirmations));

    free_answers(req, job);
    job_reply(req, &view);
}

static void job_read(struct request *req);

/* Reads the job from all slots again, with a full request timeout. */
static void read_again(struct request *req)
{
    struct one_job *job = req->state;
    job->open_count = 0;
    req->timed_from_ms = clock_mono_ms();
    job_parts_read(req, job_read);
}

/* Returns whether the answers in req->calls show that every replica has applied, or purged, every open part. The
 * leaders of the slots have then recorded that. */
static bool have_all_reached(const struct request *req, const struct one_job *job)
{
    for (uint32_t i = 0; i < job->open_count; i++) {
        const struct node_call *call = &req->calls[i];
        if (call->err != OK || !job->open[i].has_ended)
            return false;

        for (uint32_t k = 0; k < call->admin->items_count; k++) {
            const struct node_admin_item *replica = &call->admin->items[k];
            raft_index reached =
                job->open[i].is_applied_everywhere ? replica->purged[job->open[i].scope] : replica->applied;
            if (reached < job->open[i].index)
                return false;
        }
    }
    return true;
}

static void replicas_answered(struct request *req)
{
    struct one_job *job = req->state;
    if (job->has_asked_replicas || !have_all_reached(req, job)) {
        show(req, job);
        return;
    }

    /* The job was read before the leaders recorded that all replicas have caught up. Read it again, but only once. */
    job->has_asked_replicas = true;
    free_answers(req, job);
    read_again(req);
}

/* Returns whether the client waits for a state that the job has not reached, and may still reach. */
static bool is_awaited(const struct one_job *job)
{
    enum node_job_state state = job_sum_state(&job->reading, sum_of(job));
    if (state == NODE_JOB_FAILED || is_refused_for_hold(job))
        return false;

    if (job->wait == WAIT_PURGED)
        return state != NODE_JOB_CANCELLED && !job_sum_is_purged(&job->reading, sum_of(job));
    return job->wait == WAIT_CONFIRMED && !job->confirmations.is_confirmed;
}

/* Runs when the job and the consumers have been read. Polls again if the client still waits, and otherwise goes on
 * to the reply. */
static void consumers_read(struct request *req)
{
    struct one_job *job = req->state;
    uint64_t now_ms = clock_mono_ms();
    req->timed_from_ms = now_ms;

    struct why why = {.err = OK};
    /* Only a certificate needs the consumers. After an error, a reply with the job has confirmed_everywhere: null. */
    if (take_confirmations(req, job, &why) != OK && job->wants_certificate) {
        reply_problem(req, why.err, &why);
        return;
    }

    if (is_awaited(job) && now_ms < job->until_ms && !http_is_stopping(req->http)) {
        uint64_t pause_ms = job->pause_ms;
        job->pause_ms = MIN(2 * pause_ms, LONGEST_PAUSE_MS); /* back off: each poll reads all slots */
        request_wait_until(req, MIN(now_ms + pause_ms, job->until_ms), read_again);
        return;
    }

    if (job->open_count == 0) {
        show(req, job);
        return;
    }

    /* Ask how far the replicas of the open parts are, so that the reply can say what the job waits for. */
    struct node_call *calls = arena_alloc(&req->arena, job->open_count * sizeof(*calls));
    for (uint32_t i = 0; i < job->open_count; i++) {
        request_prepare_call(req, &calls[i], NODE_CALL_REPLICAS, job->open[i].slot);
        calls[i].replicas.delete_index = job->open[i].has_ended ? job->open[i].index : 0;
    }
    request_wait_calls(req, calls, job->open_count, replicas_answered);
}

static void job_read(struct request *req)
{
    if (!is_missing(req, req->state))
        confirmations_ask(req, consumers_read);
}

/* Parses the query parameters wait_for and wait. */
static enum err read_wait(struct request *req, struct one_job *job, struct why *why)
{
    struct bytes text;
    if (!query_find(&req->query, "wait_for", &text))
        job->wait = WAIT_NONE;
    else if (bytes_is_equal(text, bytes_of_string("purged")))
        job->wait = WAIT_PURGED;
    else if (bytes_is_equal(text, bytes_of_string("confirmed")))
        job->wait = WAIT_CONFIRMED;
    else
        return why_set(why, ERR_BAD_PARAMETER, "'wait_for' must be 'purged' or 'confirmed'");

    job->pause_ms = FIRST_PAUSE_MS;
    return confirmations_read_wait(req, true, &job->until_ms, why);
}

void delete_jobs_show(struct request *req, uint64_t number)
{
    struct why why = {.err = OK};
    (void)number;
    enum err err = read_wait(req, prepare(req), &why);
    if (err == OK)
        job_parts_read(req, job_read);
    else
        reply_problem(req, err, &why);
}

void job_certificate_run(struct request *req)
{
    struct why why = {.err = OK};
    struct one_job *job = prepare(req);
    job->wants_certificate = true;
    job->wait = WAIT_PURGED;
    job->pause_ms = FIRST_PAUSE_MS;

    enum err err = confirmations_read_wait(req, false, &job->until_ms, &why);
    if (err == OK && req->name.len > DELETE_TEXT_MAX_BYTES)
        err = why_set(&why, ERR_NOT_FOUND, "no job has an id of %zu bytes", req->name.len);

    if (err == OK)
        job_parts_read(req, job_read);
    else
        reply_problem(req, err, &why);
}

/* ---- cancelling ------------------------------------------------------------------------------- */

/* Reads the job again, so that the reply shows it as cancelled. */
static void cancelled(struct request *req)
{
    prepare(req);
    job_parts_read(req, job_read);
}

static void cancel(struct request *req)
{
    const struct one_job *job = req->state;
    if (is_missing(req, job))
        return;

    enum node_job_state state = job_sum_state(&job->reading, sum_of(job));
    if (!job_sum_is_cancellable(&job->reading, sum_of(job))) {
        struct why why;
        why_set(&why, ERR_CONFLICT, "job '%.*s' has nothing left to delete: it %s%s", (int)req->name.len,
                (const char *)req->name.data, state == NODE_JOB_RUNNING ? "only waits for a node" : "is ",
                state == NODE_JOB_RUNNING ? "" : node_job_state_slug(state));
        reply_problem(req, ERR_CONFLICT, &why);
        return;
    }

    struct command *command = arena_zero(&req->arena, sizeof(*command));
    command->kind = COMMAND_DELETE_JOB;
    command->delete_job.step = DELETE_JOB_CANCEL;
    command->delete_job.job = req->name;
    slot_commands_send(req, command, 0, cancelled);
}

void delete_jobs_cancel(struct request *req, uint64_t number)
{
    (void)number;
    prepare(req);
    job_parts_read(req, cancel);
}
