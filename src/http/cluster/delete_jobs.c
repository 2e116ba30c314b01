/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP handlers that begin, show, certify and cancel one delete job (delete_jobs.h, job_view.h). A client may ask
 * to wait until the job is purged, or confirmed by consumers. The handlers then poll the job's state.
 *
 * A part is *open* until all replicas have applied the log entry that ends the part or, if the client waits for the
 * purge, until the part is purged.
 *
 * To show a job, the handlers run in this order: on_job_read, on_consumers_read, on_replicas_answered if there are open
 * parts, and reply_with_job. */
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
#include "wire/level.h"

enum { SHOWN_SLOTS_MAX = 64, FIRST_PAUSE_MS = 50, LONGEST_PAUSE_MS = 500 };

/* ---- beginning a job -------------------------------------------------------------------------- */

/* The state of delete_jobs_begin, in req->state. */
struct beginning {
    struct job_reading reading; /* must be the first member */
    struct command command;
    const struct why *refusal;
    delete_job_begun *next;
    void *caller_state; /* req->state of the caller */
    bool is_repeated, has_sent;
};

static void return_to_caller(struct request *req)
{
    const struct beginning *beginning = req->state;
    req->state = beginning->caller_state;
    beginning->next(req, (struct delete_job_start){beginning->is_repeated, beginning->has_sent,
                                                   beginning->command.delete_job.selection.unmatched_users});
}

/* Sends a command to slot 0, with a full request timeout of its own. */
static void send_to_slot_0(struct request *req, const struct command *command, request_handler *next)
{
    req->timeout_start_ms = clock_mono_ms();
    request_prepare_command(req, &req->call, /* slot */ 0, command_encode(command));
    request_wait_calls(req, &req->call, 1, next);
}

/* Runs when slot 0 has answered the command that begins the job, and sends that command to the other slots. Replies
 * with an error instead if the call has failed, or if slot 0 has refused because too many jobs are running. */
static void on_begun_in_slot_0(struct request *req)
{
    struct beginning *beginning = req->state;
    if (slot_commands_fail_if_busy(&req->call) != OK) {
        reply_call_error(req, &req->call);
        return;
    }

    /* The other slots get these from slot 0, so that all parts of the job have the same, also after a retry. */
    beginning->command.delete_job.selection.unmatched_users =
        arena_copy(&req->arena, req->call.result->job.unmatched_users);
    beginning->command.delete_job.began_ms = req->call.result->job.began_ms;
    beginning->command.delete_job.marks_index = req->call.result->log_index;
    node_call_free_result(&req->call);
    beginning->has_sent = true;
    slot_commands_send(req, &beginning->command, /* first_slot */ 1, return_to_caller);
}

/* Sends the command to slot 0. The memory for the other slots is reserved first, so that a request that lacks it is
 * refused before it has changed anything. */
static void begin_in_slot_0(struct request *req)
{
    const struct beginning *beginning = req->state;
    if (beginning->refusal != NULL && !beginning->is_repeated) {
        reply_problem(req, beginning->refusal->err, beginning->refusal);
        return;
    }

    struct why why = {.err = OK};
    enum err err = slot_commands_reserve(req, &beginning->command, &why);
    if (err == OK)
        send_to_slot_0(req, &beginning->command, on_begun_in_slot_0);
    else
        reply_problem(req, err, &why);
}

/* Runs when the job of a possible retry has been read. Begins the job unless all slots already have it. The command
 * contains user and channel names, and a late retry should not write them into the Raft logs again after they were
 * purged. */
static void begin_unless_in_all_slots(struct request *req)
{
    struct beginning *beginning = req->state;
    beginning->is_repeated = job_sum_parts_count(&beginning->reading.sums[0]) > 0;
    req->is_partly_applied |= beginning->is_repeated;
    if (job_sum_parts_count(&beginning->reading.sums[0]) < node_slot_count(http_node(req->http))) {
        begin_in_slot_0(req);
        return;
    }
    beginning->command.delete_job.selection.unmatched_users =
        arena_copy(&req->arena, beginning->reading.sums[0].sample.selection.unmatched_users);
    return_to_caller(req);
}

void delete_jobs_begin(struct request *req, const struct command *command, bool may_be_retry, const struct why *refusal,
                       delete_job_begun *next)
{
    struct beginning *beginning = arena_alloc(&req->arena, sizeof(*beginning));
    *beginning = (struct beginning){
        .reading = {.ids = &beginning->command.delete_job.job, .ids_count = 1, .skips_partners = true},
        .command = *command,
        .refusal = refusal,
        .next = next,
        .caller_state = req->state};
    req->state = beginning;

    const struct command_delete_job *job = &command->delete_job;
    if (job->erases && selection_leaves_marks(&job->selection) &&
        node_level_is_reached(http_node(req->http), WIRE_LEVEL_2))
        beginning->command.flags |= COMMAND_MARKED;

    if (may_be_retry)
        job_parts_read(req, begin_unless_in_all_slots);
    else
        begin_in_slot_0(req);
}

/* ---- one step for several jobs ---------------------------------------------------------------- */

struct job_steps {
    struct command command;
    const struct bytes *ids;
    uint32_t left_count;
    request_handler *next;
    void *caller_state;
};

static void send_next_step(struct request *req);

/* An error is ignored: slot 0 then keeps the job among those that may have failed, but a list of jobs asks all slots
 * before it shows one as failed. */
static void on_spread_recorded(struct request *req)
{
    node_call_free_result(&req->call);
    send_next_step(req);
}

static void send_next_step(struct request *req)
{
    struct job_steps *steps = req->state;
    if (steps->left_count == 0) {
        req->state = steps->caller_state;
        steps->next(req);
        return;
    }

    steps->command.delete_job.job = steps->ids[--steps->left_count];
    if (steps->command.delete_job.step == DELETE_JOB_SPREAD)
        send_to_slot_0(req, &steps->command, on_spread_recorded);
    else
        slot_commands_send(req, &steps->command, /* first_slot */ 0, send_next_step);
}

static void send_steps(struct request *req, enum delete_job_step step, const struct bytes *ids, uint32_t count,
                       request_handler *next)
{
    struct job_steps *steps = arena_alloc(&req->arena, sizeof(*steps));
    *steps = (struct job_steps){{.kind = COMMAND_DELETE_JOB, .delete_job.step = step}, ids, count, next, req->state};
    req->state = steps;
    send_next_step(req);
}

void delete_jobs_record_spread(struct request *req, const struct bytes *ids, uint32_t count, request_handler *next)
{
    send_steps(req, DELETE_JOB_SPREAD, ids, count, next);
}

void delete_jobs_send_cancel(struct request *req, const struct bytes *ids, uint32_t count, request_handler *next)
{
    send_steps(req, DELETE_JOB_CANCEL, ids, count, next);
}

/* ---- reading one job -------------------------------------------------------------------------- */

/* What the client waits for: nothing, the purge on all nodes, or the confirmation by all consumers. */
enum job_wait { WAIT_NONE, WAIT_PURGED, WAIT_CONFIRMED };

/* The part of a slot that has not ended yet, or that not all replicas have applied or purged. */
struct open_part {
    uint32_t slot;
    bool has_ended;
    bool is_applied_everywhere; /* if true, only the purge is missing */
    uint64_t awaited_index;     /* log index of the job's end; before that, of its latest delete or of its beginning */
    enum purge_scope scope;
};

/* The state of a request for one job, in req->state. */
struct job_request {
    struct job_reading reading;                   /* must be the first member */
    struct open_part open_parts[SHOWN_SLOTS_MAX]; /* further open parts are left out */
    uint32_t open_parts_count;
    struct job_sum whole; /* with its partner */
    /* In the arena; for the job and its partner, and each slot: the last log index that consumers must confirm */
    uint64_t *indexes_to_confirm[2];
    uint64_t *indexes_to_save[2]; /* likewise, the last log index that a backup must have */
    struct confirmations confirmations;
    bool wants_certificate; /* reply with the certificate, not with the job */
    bool wants_whole_proof; /* with the certificate of its partner */
    enum job_wait wait_for;
    uint64_t wait_until_ms, next_pause_ms; /* the end of the wait, and the pause before the next poll */
    bool has_reread_job;                   /* see on_replicas_answered */
};

/* Called by job_parts_read for the job's part in the slot reading->scan.slot. Collects what later handlers need in
 * order to say whom the job waits for: the log index that consumers must confirm in this slot, and, if the part is
 * open, an entry in job->open_parts. */
static void collect_awaited_indexes(struct job_reading *reading, uint32_t at, const struct msg_delete_job *part)
{
    struct job_request *job = (struct job_request *)reading; /* `reading` is its first member */
    (void)at;
    job->indexes_to_confirm[reading->is_reading_partners][reading->scan.slot] = msg_job_index_to_confirm(part);
    job->indexes_to_save[reading->is_reading_partners][reading->scan.slot] = msg_job_index_to_save(part);

    bool is_open = job->wait_for == WAIT_PURGED ? !part->is_purged_everywhere : !part->is_applied_everywhere;
    if (!is_open || part->state == DELETE_JOB_CANCELLED)
        return;
    if (job->open_parts_count >= SHOWN_SLOTS_MAX) /* the reply describes only this many slots */
        return;
    for (uint32_t i = 0; reading->is_reading_partners && i < job->open_parts_count; i++)
        if (job->open_parts[i].slot == reading->scan.slot) /* and each of them once */
            return;

    bool has_ended = delete_job_is_finished(part->state);
    uint64_t awaited_index = has_ended ? part->ended_index : MAX(part->log_index, part->last_index);
    job->open_parts[job->open_parts_count++] = (struct open_part){.slot = reading->scan.slot,
                                                                  .has_ended = has_ended,
                                                                  .is_applied_everywhere = part->is_applied_everywhere,
                                                                  .awaited_index = awaited_index,
                                                                  .scope = purge_scope_of(part->erases)};
}

/* Sets req->state to a new struct job_request for the job that the path names. */
static struct job_request *new_job_request(struct request *req)
{
    struct job_request *job = req->state = arena_zero(&req->arena, sizeof(*job));
    job->reading = (struct job_reading){.ids = &req->name, .ids_count = 1, .on_part = collect_awaited_indexes};
    size_t indexes_size = node_slot_count(http_node(req->http)) * sizeof(uint64_t);
    for (uint32_t i = 0; i < ARRAY_LEN(job->indexes_to_save); i++) {
        job->indexes_to_confirm[i] = arena_zero(&req->arena, indexes_size);
        job->indexes_to_save[i] = arena_zero(&req->arena, indexes_size);
    }
    return job;
}

static const struct job_sum *sum_of(const struct job_request *job)
{
    return &job->whole;
}

/* Call it first after each read of the job. If the job was not found, replies with an error and returns true. */
static bool reply_if_missing(struct request *req, struct job_request *job)
{
    job->whole = job_sum_join(&job->reading, &job->reading.sums[0], &job->reading.partner_sums[0]);
    bool lacks_partner = job->whole.sample.selection.case_id.len > 0 && !job->whole.has_partner;
    if (job_sum_is_visible(&job->reading, sum_of(job)) && !(job->wants_whole_proof && lacks_partner))
        return false;

    /* A slot that could not be read may have the job. */
    if (job->reading.unreadable_slots_count > 0) {
        reply_call_error(req, &job->reading.failed_call);
        return true;
    }

    /* Each slot removes its record of an old job at its own time. The job counts as missing from the first removal on,
     * so some slots may still have it. */
    struct why why;
    uint32_t slots = node_slot_count(http_node(req->http)), slots_with_job = job_sum_parts_count(&job->reading.sums[0]);
    if (slots_with_job == slots)
        why_set(&why, ERR_NOT_FOUND, "the erasure '%.*s' has expired", (int)req->name.len,
                (const char *)req->name.data);
    else if (slots_with_job > 0)
        why_set(&why, ERR_NOT_FOUND,
                "job '%.*s' has expired in %u of %u slots; if you still need a certificate, begin a new job",
                (int)req->name.len, (const char *)req->name.data, slots - slots_with_job, slots);
    else
        why_set(&why, ERR_NOT_FOUND, "there is no job '%.*s'; the records of old ones expire", (int)req->name.len,
                (const char *)req->name.data);
    reply_problem(req, ERR_NOT_FOUND, &why);
    return true;
}

/* Fills job->confirmations with the consumers that the job concerns, and whether each has confirmed it. Call it in the
 * handler that follows confirmations_read_consumers. */
static enum err update_confirmations(struct request *req, struct job_request *job, struct why *why)
{
    const struct job_sum *sums[] = {&job->reading.sums[0], &job->reading.partner_sums[0]};
    uint32_t slots = node_slot_count(http_node(req->http)), count = job->whole.has_partner ? 2 : 1;
    struct confirmable deletes[ARRAY_LEN(sums)];
    for (uint32_t i = 0; i < count; i++) {
        bool may_delete_more = sums[i]->parts_by_state[DELETE_JOB_RUNNING] > 0 || job_sum_parts_count(sums[i]) < slots;
        deletes[i] = (struct confirmable){.selection = msg_job_channels(&sums[i]->sample),
                                          .indexes = job->indexes_to_confirm[i],
                                          .indexes_to_save = job->indexes_to_save[i],
                                          .slots_count = slots,
                                          .is_incomplete = may_delete_more};
    }
    return confirmations_compute(req, deletes, count, &job->confirmations, why);
}

/* ---- showing ---------------------------------------------------------------------------------- */

/* Describes an open part for the reply, and returns the number of items written. items[0] says that the slot is still
 * running. One item for each replica follows, which says whether it has applied the job's deletes so far.
 *
 * `call` has asked the slot's leader how far each replica is. If the call has failed, there is only items[0], with the
 * error as its reason. */
static uint32_t fill_part_items(const struct open_part *part, const struct node_call *call, struct node_job_item *items)
{
    uint32_t count = 1;
    items[0] = (struct node_job_item){.slot = part->slot, .result = "running"};
    if (call->err != OK) {
        snprintf(items[0].reason, sizeof(items[0].reason), "%s", err_slug(call->err));
        return count;
    }

    for (uint32_t i = 0; i < call->admin->items_count; i++) {
        const struct node_admin_item *replica = &call->admin->items[i];

        bool is_pending = replica->unheard || replica->applied < part->awaited_index;
        struct node_job_item *item = &items[count++];
        *item = (struct node_job_item){
            .slot = part->slot, .node = replica->node, .result = is_pending ? "pending" : "applied"};
        if (is_pending)
            snprintf(item->reason, sizeof(item->reason), "%s", replica->skipped_reason);
    }
    return count;
}

/* Appends the nodes that have not purged an open part, with the reasons, as in "node 2 (node_down), node 3 (iterator)".
 * req->calls[i] has returned up to which log index each replica of job->open_parts[i] has purged. */
static void append_unpurged_nodes(struct request *req, const struct job_request *job, struct buf *out)
{
    struct node_set listed = {0};
    for (uint32_t i = 0; i < job->open_parts_count; i++) {
        const struct node_call *call = &req->calls[i];
        if (call->err != OK)
            continue;

        for (uint32_t k = 0; k < call->admin->items_count; k++) {
            const struct node_admin_item *replica = &call->admin->items[k];

            bool has_purged = replica->purged[job->open_parts[i].scope] >= job->open_parts[i].awaited_index;
            if (has_purged)
                continue;

            /* A node has replicas of many slots, but is listed once: when adding it makes the set grow. */
            uint32_t listed_before = listed.count;
            node_set_add(&listed, (uint32_t)replica->node);
            if (listed.count > listed_before)
                buf_printf(out, "%snode %u (%s)", listed_before == 0 ? "" : ", ", (unsigned)replica->node,
                           replica->skipped_reason[0] != '\0' ? replica->skipped_reason : "not purged yet");
        }
    }
}

/* Returns a text such as "waits for node 2 (node_down)", in the request's arena. Returns NULL if no node is known to
 * lack the purge. */
static const char *describe_unpurged(struct request *req, const struct job_request *job)
{
    struct buf text = BUF_INIT;
    buf_append_string(&text, "waits for ");
    size_t prefix_len = text.len;
    append_unpurged_nodes(req, job, &text);

    const char *ret = text.len == prefix_len ? NULL : arena_string(&req->arena, buf_bytes(&text));
    buf_done(&text);
    return ret;
}

/* Frees the results of the REPLICAS calls, of which req->calls has one for each open part. */
static void free_replica_answers(struct request *req, const struct job_request *job)
{
    for (uint32_t i = 0; i < job->open_parts_count; i++)
        node_call_free_result(&req->calls[i]);
}

/* A held job never gets a certificate, because a legal hold has kept some of what it was to delete. */
static bool wants_certificate_of_held_job(const struct job_request *job)
{
    return job->wants_certificate && job_sum_state(&job->reading, sum_of(job)) == NODE_JOB_HELD;
}

/* Replies with the certificate, or says why there is none. req->calls has the progress of the replicas of each open
 * part; these results are freed here. */
static void reply_with_certificate(struct request *req, const struct job_request *job)
{
    const struct job_sum *sum = sum_of(job);
    enum node_job_state state = job_sum_state(&job->reading, sum);
    const char *unpurged_text = describe_unpurged(req, job); /* needs the answers, so before they are freed */
    struct why why;
    free_replica_answers(req, job);

    if (job->reading.unreadable_slots_count > 0) {
        reply_call_error(req, &job->reading.failed_call);
        return;
    }
    if (wants_certificate_of_held_job(job)) {
        why_set(&why, ERR_HELD, "%s", job_sum_describe_held(&job->reading, sum));
        reply_problem(req, ERR_HELD, &why);
        return;
    }
    if (job_sum_is_purged(&job->reading, sum)) {
        uint32_t count = job->wants_whole_proof && sum->has_partner ? 2 : 1;
        bool is_second = count == 2 && job_sum_is_of_own_channels(sum);
        struct certificate_subject subjects[2];
        subjects[is_second] = (struct certificate_subject){.id = req->name};
        subjects[!is_second] = (struct certificate_subject){.id = job->reading.partner_ids[0], .part = 1};
        certificate_reply(req, subjects, count, &job->confirmations);
        return;
    }

    /* There is no certificate. Tell the client whether it is worth waiting for one. If unpurged_text is NULL, no node
     * is known to be behind, but some slot has yet to record that all its replicas have purged. */
    if (state == NODE_JOB_CANCELLED || state == NODE_JOB_FAILED)
        why_set(&why, ERR_CONFLICT, "the job %s, so it gets no certificate",
                state == NODE_JOB_CANCELLED ? "was cancelled" : "did not begin in all slots");
    else if (job_sum_finished_count(sum) < job_sum_all_parts_count(&job->reading, sum))
        why_set(&why, ERR_CONFLICT, "the job is still deleting");
    else
        why_set(&why, ERR_CONFLICT, "the purge %s", unpurged_text == NULL ? "is not recorded yet" : unpurged_text);
    reply_problem(req, ERR_CONFLICT, &why);
}

/* Sets view->items, the list that tells the client which slots and replicas a running job waits for. A job in any other
 * state gets an empty list. */
static void set_view_items(struct request *req, const struct job_request *job, struct job_view *view)
{
    /* A part needs one item for its slot, and one for each replica that the leader's answer can have. */
    size_t items_max = job->open_parts_count * (1 + ARRAY_LEN(req->calls->admin->items));
    struct node_job_item *items = arena_alloc(&req->arena, items_max * sizeof(*items));
    uint32_t shown_parts_count = 0;
    for (uint32_t i = 0; i < job->open_parts_count && view->state == NODE_JOB_RUNNING; i++) {
        /* A part that is open only because it is not purged yet does not keep the job running. */
        if (!job->open_parts[i].is_applied_everywhere) {
            view->items_len += fill_part_items(&job->open_parts[i], &req->calls[i], items + view->items_len);
            shown_parts_count++;
        }
    }
    view->items = items;

    /* The list shows at most SHOWN_SLOTS_MAX slots, so tell the client how many are left out. view->items_count is not
     * the length of the array: the caller has set it to the number of all slots that the job waits for. */
    view->items_left_out = view->items_count - shown_parts_count;
}

/* Sends the final reply: the job, or its certificate if the client has asked for that. req->calls has the progress of
 * the replicas of each open part; these results are freed here. */
static void reply_with_job(struct request *req, const struct job_request *job)
{
    if (job->wants_certificate) {
        reply_with_certificate(req, job);
        return;
    }

    /* If the job's state depends on a slot that could not be read, reply with that slot's error. */
    if (job_sum_is_state_unknown(&job->reading, sum_of(job))) {
        free_replica_answers(req, job);
        reply_call_error(req, &job->reading.failed_call);
        return;
    }

    struct job_view view = job_sum_view(&job->reading, sum_of(job));
    set_view_items(req, job, &view);

    /* When a job is done, its messages are deleted, but their bytes may still be in files. If the client has waited for
     * the purge, name the nodes that have not purged yet. */
    if (job->wait_for == WAIT_PURGED && view.state == NODE_JOB_DONE)
        view.detail = describe_unpurged(req, job);
    json_object_update_new(view.details, confirmations_json(&job->confirmations));

    free_replica_answers(req, job);
    job_reply(req, &view);
}

static void on_job_read(struct request *req);

/* Reads the job from all slots again, with a full request timeout. */
static void read_again(struct request *req)
{
    struct job_request *job = req->state;
    job->open_parts_count = 0; /* the read collects them again */
    req->timeout_start_ms = clock_mono_ms();
    job_parts_read(req, on_job_read);
}

/* When the job was read, some of its parts were still open. Since then, req->calls[i] has fetched the progress of the
 * replicas of job->open_parts[i].
 *
 * Returns true if each of these parts was only waiting for its replicas, and all replicas have now done their work. The
 * caller then reads the job again, to reply with the newer state. */
static bool have_replicas_caught_up(const struct request *req, const struct job_request *job)
{
    for (uint32_t i = 0; i < job->open_parts_count; i++) {
        const struct node_call *call = &req->calls[i];
        if (call->err != OK || !job->open_parts[i].has_ended)
            return false;

        for (uint32_t k = 0; k < call->admin->items_count; k++) {
            const struct node_admin_item *replica = &call->admin->items[k];

            /* Replicas first apply the log up to the part's end, and then purge up to it. Check the step that the part
             * was waiting for. */
            raft_index reached_index =
                job->open_parts[i].is_applied_everywhere ? replica->purged[job->open_parts[i].scope] : replica->applied;
            if (reached_index < job->open_parts[i].awaited_index)
                return false;
        }
    }
    return true;
}

/* Runs when the leader of each open part's slot has said how far its replicas have applied and purged. Replies, unless
 * that shows that the job has advanced since it was read. */
static void on_replicas_answered(struct request *req)
{
    struct job_request *job = req->state;
    if (job->has_reread_job || !have_replicas_caught_up(req, job)) {
        reply_with_job(req, job);
        return;
    }

    /* The calls that have just ended also had each leader record in its slot that all replicas have caught up. So a new
     * read can show the job as done or purged. Read again only once, so that the request cannot loop. */
    job->has_reread_job = true;
    free_replica_answers(req, job);
    read_again(req);
}

/* Returns whether the client waits for a state that the job has not reached, and may still reach. */
static bool should_keep_waiting(const struct job_request *job)
{
    enum node_job_state state = job_sum_state(&job->reading, sum_of(job));
    if (state == NODE_JOB_FAILED || wants_certificate_of_held_job(job))
        return false;

    /* A cancelled job never counts as purged, but consumers can still confirm the deletes that it has made. */
    bool awaits_outside = job->wants_certificate && !confirmations_allow_certificate(&job->confirmations);
    if (job->wait_for == WAIT_PURGED)
        return state != NODE_JOB_CANCELLED && (awaits_outside || !job_sum_is_purged(&job->reading, sum_of(job)));
    return job->wait_for == WAIT_CONFIRMED && !job->confirmations.is_confirmed;
}

/* Runs when the job and the list of consumers have been read. If the client waits for a purge or a confirmation that
 * has not happened yet, and there is time left, reads the job again after a pause. Otherwise replies: at once if no
 * part is open, or else after asking which replicas the open parts wait for. */
static void on_consumers_read(struct request *req)
{
    struct job_request *job = req->state;
    uint64_t now_ms = clock_mono_ms();
    req->timeout_start_ms = now_ms; /* the calls below get a full timeout, however long the reads took */

    struct why why = {.err = OK};
    /* Find out which consumers have confirmed the job. That fails if they could not be read. A certificate must list
     * them, so its request then fails. A plain status is still sent, with "confirmed_everywhere": null. */
    if (update_confirmations(req, job, &why) != OK && job->wants_certificate) {
        reply_problem(req, why.err, &why);
        return;
    }

    if (should_keep_waiting(job) && now_ms < job->wait_until_ms && !http_is_stopping(req->http)) {
        uint64_t pause_ms = job->next_pause_ms;
        job->next_pause_ms = MIN(2 * pause_ms, LONGEST_PAUSE_MS); /* back off: each poll reads all slots */
        request_wait_until(req, MIN(now_ms + pause_ms, job->wait_until_ms), read_again);
        return;
    }

    if (job->open_parts_count == 0) {
        reply_with_job(req, job);
        return;
    }

    /* Ask how far the replicas of the open parts are, so that the reply can say what the job waits for. */
    struct node_call *calls = arena_alloc(&req->arena, job->open_parts_count * sizeof(*calls));
    for (uint32_t i = 0; i < job->open_parts_count; i++) {
        request_prepare_call(req, &calls[i], NODE_CALL_REPLICAS, job->open_parts[i].slot);

        /* For an ended part, also ask the leader to check whether all replicas have reached its end, and if so, to
         * record that in the slot. The next read of the job then shows it. 0 asks for no such check. */
        calls[i].replicas.delete_index = job->open_parts[i].has_ended ? job->open_parts[i].awaited_index : 0;
    }
    request_wait_calls(req, calls, job->open_parts_count, on_replicas_answered);
}

/* Runs when the job's parts have been read from all slots. If the job exists, goes on to read the consumers. */
static void on_job_read(struct request *req)
{
    if (!reply_if_missing(req, req->state))
        confirmations_read_consumers(req, on_consumers_read);
}

/* Parses the query parameters wait_for (the state to wait for) and wait (for how long). Both are optional, but wait
 * needs wait_for. */
static enum err parse_wait(struct request *req, struct job_request *job, struct why *why)
{
    struct bytes text;
    if (!query_find(&req->query, "wait_for", &text))
        job->wait_for = WAIT_NONE;
    else if (bytes_is_equal(text, bytes_of_string("purged")))
        job->wait_for = WAIT_PURGED;
    else if (bytes_is_equal(text, bytes_of_string("confirmed")))
        job->wait_for = WAIT_CONFIRMED;
    else
        return why_set(why, ERR_BAD_PARAMETER, "'wait_for' must be 'purged' or 'confirmed'");

    job->next_pause_ms = FIRST_PAUSE_MS;
    return confirmations_parse_wait(req, /* needs_wait_for */ true, &job->wait_until_ms, why);
}

void delete_jobs_show(struct request *req, uint64_t number)
{
    struct why why = {.err = OK};
    (void)number; /* the id of a delete job has no number; req->name is the id */
    enum err err = parse_wait(req, new_job_request(req), &why);
    if (err == OK)
        job_parts_read(req, on_job_read);
    else
        reply_problem(req, err, &why);
}

/* Reads the job, waits for its purge and its backup as long as the parameter `wait` allows, and replies with the
 * certificate of erasure. */
static void fetch_certificate(struct request *req, bool wants_whole_proof)
{
    struct why why = {.err = OK};
    struct job_request *job = new_job_request(req);
    job->wants_certificate = true;
    job->wants_whole_proof = wants_whole_proof;
    job->wait_for = WAIT_PURGED;
    job->next_pause_ms = FIRST_PAUSE_MS;

    enum err err = confirmations_parse_wait(req, /* needs_wait_for */ false, &job->wait_until_ms, &why);
    if (err == OK && req->name.len > DELETE_TEXT_MAX_BYTES) /* a query to the slots cannot carry a longer id */
        err = why_set(&why, ERR_NOT_FOUND, "no job has an id of %zu bytes", req->name.len);

    if (err == OK)
        job_parts_read(req, on_job_read);
    else
        reply_problem(req, err, &why);
}

/* GET /v1/jobs/{job_id}/certificate */
void job_certificate_run(struct request *req)
{
    fetch_certificate(req, /* wants_whole_proof */ false);
}

/* GET /v1/erasures/{job_id}/certificate */
void erasure_certificate_run(struct request *req)
{
    fetch_certificate(req, /* wants_whole_proof */ true);
}

/* ---- cancelling ------------------------------------------------------------------------------- */

/* Runs when all slots have cancelled the job. Reads the job again, so that the reply shows its new state. */
static void on_cancelled(struct request *req)
{
    new_job_request(req);
    job_parts_read(req, on_job_read);
}

/* Runs when the job to cancel has been read. Cancels it and its partner in all slots, or replies with the reason why
 * that is not possible. */
static void cancel_if_possible(struct request *req)
{
    struct job_request *job = req->state;
    if (reply_if_missing(req, job))
        return;

    enum node_job_state state = job_sum_state(&job->reading, sum_of(job));
    if (!job_sum_is_cancellable(&job->reading, sum_of(job))) {
        /* No slot is deleting. The job's state can still be "running", for example because some replica has not applied
         * the end yet. */
        struct why why;
        why_set(&why, ERR_CONFLICT, "job '%.*s' has nothing left to delete: it %s%s", (int)req->name.len,
                (const char *)req->name.data, state == NODE_JOB_RUNNING ? "only waits for a node" : "is ",
                state == NODE_JOB_RUNNING ? "" : node_job_state_slug(state));
        reply_problem(req, ERR_CONFLICT, &why);
        return;
    }

    /* A partner that was not found may still run. */
    if (job->whole.has_partner && job->reading.partner_ids[0].len == 0 && job->reading.unreadable_slots_count > 0) {
        reply_call_error(req, &job->reading.failed_call);
        return;
    }
    struct bytes *ids = arena_alloc(&req->arena, 2 * sizeof(*ids));
    ids[0] = req->name;
    ids[1] = arena_copy(&req->arena, job->reading.partner_ids[0]);
    delete_jobs_send_cancel(req, ids, ids[1].len > 0 ? 2 : 1, on_cancelled);
}

void delete_jobs_cancel(struct request *req, uint64_t number)
{
    (void)number; /* the id of a delete job has no number; req->name is the id */
    new_job_request(req);
    job_parts_read(req, cancel_if_possible);
}
