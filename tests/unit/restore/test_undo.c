/* SPDX-License-Identifier: Apache-2.0 */
/* Draws histories of requests, takes back a random choice of them, and compares the result with what a user expects.
 *
 * The model knows messages and requests, and nothing of delete records or the index of users. Each request notes for each
 * message, also for a deleted one, whether it asks for its delete. Then:
 *
 * - No message may return that a request outside the undo has asked for.
 * - Every other message must return if a backup has it, except in the cases of doubt that docs/guides/undo.md lists.
 * - Every message that does not return is listed.
 *
 * The result of an undo continues as the next cluster. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "msg/jobs.h"
#include "past.h"

enum { CHANNELS = 5, USERS = 4, STEPS = 170, MESSAGES_MAX = 600, REQUESTS_MAX = 250, SOURCES_MAX = 24 };
enum { HOUR_MS = 3600 * 1000 };
enum { UNDOS = 12, EPOCHS = 2, NO_USER = USERS };

/* What a request says about a message. */
enum stance { IGNORES, MAY_ASK, ASKS };

struct request {
    enum { PLAIN, EXPIRY, JOB } kind;
    bool erases;
    uint32_t channel;    /* not of a job */
    uint64_t indexes[2]; /* not of a job: its records; 0: none */
    struct bytes asked;  /* of a plain request that has deleted nothing: what it asks for, and why. Otherwise empty */
    struct bytes reason;
    const struct request *twin; /* an equal or wider request whose record stands for it; NULL: none */

    /* Of a job: */
    struct bytes id;
    struct selection selection;
    uint32_t user;
    bool is_held[SLOTS];
    uint64_t began[SLOTS], ended[SLOTS]; /* log indexes; ended 0: running */

    bool is_named; /* in the current undo */
};

struct message {
    uint32_t channel, user;
    uint64_t seq, timestamp_ms;
    struct bytes payload;
    uint64_t stored_index, version_index;
    uint64_t removed_index; /* 0: it exists */
    const struct request *remover;
    const struct request *forgetter; /* the job that has forgotten its channel; NULL: none */
    uint64_t forgotten_index;
    bool has_lost_name;            /* since then, the name was forgotten again, or used for an older message */
    uint8_t stances[REQUESTS_MAX]; /* of the requests that are not jobs */
};

struct run {
    struct rng rng;
    struct past *past;
    struct arena arena;
    struct channel channels[CHANNELS];
    struct message messages[MESSAGES_MAX];
    struct request requests[REQUESTS_MAX];
    struct source sources[SOURCES_MAX];
    uint32_t messages_count, requests_count, sources_count, serial;
    bool is_last_epoch;
    uint64_t floors[SLOTS];
    uint64_t forgotten_seqs[CHANNELS];         /* the last seq of each name when it was last forgotten */
    struct msg_delete_request trims[CHANNELS]; /* the last request by number or time, which an application repeats */
};

#define EACH_MESSAGE(run, one)                                                                                         \
    for (struct message *one = (run)->messages; one < (run)->messages + (run)->messages_count; one++)
#define EACH_REQUEST(run, one)                                                                                         \
    for (struct request *one = (run)->requests; one < (run)->requests + (run)->requests_count; one++)

/* How often the undos have met the cases that the test is about. */
static struct {
    uint32_t returned, returned_beside_job, recalled, recalled_in_use, expiries, twins, replaced, refused, in_doubt;
    uint32_t reasons[MSG_KEPT_NO_SOURCE + 1];
} met;

static bool one_in(struct run *run, uint64_t n)
{
    return rng_below(&run->rng, n) == 0;
}

static uint32_t below(struct run *run, uint64_t n)
{
    return (uint32_t)rng_below(&run->rng, n);
}

static struct bytes name_of(struct run *run, uint32_t user)
{
    return user == NO_USER ? BYTES_NONE : past_text(run->past, "user-%u.", user);
}

static uint32_t slot_at(const struct run *run, uint32_t c)
{
    return slot_of(run->channels[c]);
}

static uint64_t last_index(const struct run *run, uint32_t slot)
{
    return run->past->logs[slot].last.index;
}

static struct msg_page page_now(struct run *run, uint32_t c)
{
    return state_page(&run->past->now, run->channels[c], &run->arena);
}

static const struct msg_message *find_seq(const struct msg_page *page, uint64_t seq)
{
    for (uint32_t i = 0; i < page->messages_count; i++)
        if (page->messages[i].seq == seq)
            return &page->messages[i];
    return NULL;
}

static struct message *any_message(struct run *run, uint32_t c)
{
    struct message *ret = NULL;
    uint32_t seen = 0;
    EACH_MESSAGE (run, one)
        if (one->channel == c && one_in(run, ++seen))
            ret = one;
    return ret;
}

static struct request *new_request(struct run *run, struct request request)
{
    ck_assert_uint_lt(run->requests_count, REQUESTS_MAX);
    run->requests[run->requests_count] = request;
    return &run->requests[run->requests_count++];
}

/* Notes the messages that the last entry of the channel's slot has removed. */
static void note_removed(struct run *run, uint32_t c, const struct request *remover)
{
    const struct msg_page page = page_now(run, c);
    EACH_MESSAGE (run, one) {
        if (one->channel == c && one->removed_index == 0 && find_seq(&page, one->seq) == NULL) {
            one->removed_index = last_index(run, slot_at(run, c));
            one->remover = remover;
        }
    }
}

static void lose_name(struct run *run, uint32_t c)
{
    EACH_MESSAGE (run, one)
        one->has_lost_name |= one->channel == c && one->forgetter != NULL;
}

/* ---- sends and edits ----------------------------------------------------------------------------------- */

static void draw_send(struct run *run, uint32_t c)
{
    run->past->time_ms += below(run, 3) * HOUR_MS;
    uint32_t user = one_in(run, 12) ? NO_USER : below(run, USERS);
    bool is_old = page_now(run, c).last_seq == 0 && one_in(run, 6);
    const struct message_body body = {past_text(run->past, "text %u", run->serial++), .from_uid = name_of(run, user)};
    const struct command_original original = {.timestamp_ms = is_old ? 1 : 0};
    const struct command_part part = {run->channels[c], .messages = &body, .originals = &original, .messages_count = 1};
    const struct msg_append_result sent =
        past_apply(run->past, slot_at(run, c), (struct command){COMMAND_APPEND, .append = {&part, 1}}).appends[0];
    if (sent.err != OK)
        return;

    if (is_old)
        lose_name(run, c);
    ck_assert_uint_lt(run->messages_count, MESSAGES_MAX);
    run->messages[run->messages_count++] = (struct message){
        c, user, sent.seq, sent.timestamp_ms, body.payload, sent.log_index, .version_index = sent.log_index};
}

static void draw_edit(struct run *run, uint32_t c)
{
    struct message *message = any_message(run, c);
    if (message == NULL || message->removed_index != 0)
        return;

    const struct msg_page page = page_now(run, c);
    const struct command_edit edit = {run->channels[c], message->seq,
                                      message_version(&find_seq(&page, message->seq)->body),
                                      .payload = past_text(run->past, "edited text %u", run->serial++)};
    if (past_apply(run->past, slot_at(run, c), (struct command){COMMAND_EDIT, .edit = edit}).edited.err != OK)
        return;
    message->payload = edit.payload;
    message->version_index = last_index(run, slot_at(run, c));
}

static void draw_limit(struct run *run, uint32_t c)
{
    const struct command_set_retention limits = {run->channels[c], .max_messages = below(run, 2) * 1000};
    (void)past_apply(run->past, slot_at(run, c), (struct command){COMMAND_SET_RETENTION, .set_retention = limits});
}

/* ---- deletes in one channel ---------------------------------------------------------------------------- */

/* seqs: NULL if the command has only its demand. */
static struct msg_delete_result apply_delete(struct run *run, struct request *request, const struct range *seqs,
                                             struct delete_origin origin)
{
    uint32_t c = request->channel;
    const struct command command = {COMMAND_DELETE, COMMAND_CLAMP | (request->erases ? COMMAND_ERASE : 0),
                                    .delete_ = {run->channels[c], seqs, seqs != NULL, .origin = origin}};
    const struct msg_delete_result ret = past_apply(run->past, slot_at(run, c), command).deleted;
    note_removed(run, c, request);
    if (ret.logged)
        request->indexes[request->indexes[0] != 0] = last_index(run, slot_at(run, c));
    return ret;
}

/* A request without a record of its own must be the repetition of one that has deleted nothing either. */
static void find_twin(struct run *run, struct request *request)
{
    EACH_REQUEST (run, one) {
        bool has_record = one->kind == PLAIN && one->indexes[0] > run->floors[slot_at(run, one->channel)];
        if (has_record && !one->erases && one->channel == request->channel &&
            bytes_is_equal(one->asked, request->asked))
            request->twin = one;
    }
    ck_assert_msg(request->twin != NULL, "a request has left no record");
    met.twins++;
}

/* Carries out a request as the HTTP API does, but with each range as a part of its own. */
static void carry_out(struct run *run, struct request *request, const struct msg_delete_request *asked)
{
    struct msg_delete_result preview;
    ck_assert_ok(msg_preview_delete(run->past->now.msg, asked, &run->arena, &preview, NULL, why));
    struct delete_origin origin = {bytes_of_string("request"), bytes_of_string("op"), request->reason,
                                   .demand = preview.demand};

    for (uint32_t i = 0; i < MAX(preview.ranges_count, preview.demand.last_seq != 0); i++) {
        const struct msg_delete_result result =
            apply_delete(run, request, preview.ranges_count > 0 ? &preview.ranges[i] : NULL, origin);
        origin.previous_index = request->indexes[0];
        if (i == 0 && result.deleted_count == 0)
            request->asked = past_text(run->past, "%u-%u %u %u %.*s", (unsigned)preview.start_seq,
                                       (unsigned)preview.end_seq, (unsigned)preview.demand.last_seq,
                                       (unsigned)((preview.demand.before_ms + HOUR_MS - 1) / HOUR_MS),
                                       (int)request->reason.len, (const char *)request->reason.data);
        if (!result.logged && preview.last_seq > 0)
            find_twin(run, request);
    }
}

static uint64_t count_later(const struct msg_page *page, uint64_t seq)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < page->messages_count; i++)
        count += page->messages[i].seq > seq;
    return count;
}

/* before, after: the channel before and after the request. last_seq: the last one that its name has used. */
static enum stance stance_of(const struct msg_delete_request *asked, const struct message *message, uint64_t last_seq,
                             const struct msg_page *before, const struct msg_page *after)
{
    if (find_seq(after, message->seq) != NULL)
        return IGNORES;

    /* An erase by number or time also purges all in front. The seal of a forgotten channel begins at seq 1. */
    bool is_in_front = count_later(after, message->seq) == after->messages_count;
    enum stance otherwise = asked->erase && is_in_front && asked->form != MSG_DELETE_RANGES ? MAY_ASK : IGNORES;
    switch ((enum msg_delete_form)asked->form) {
    case MSG_DELETE_RANGES:
        for (uint32_t i = 0; i < asked->ranges_count; i++) {
            if (asked->ranges[i].start <= message->seq && message->seq <= asked->ranges[i].end)
                return ASKS;
            if (before->last_seq == 0 && message->seq <= asked->ranges[i].end)
                otherwise = MAY_ASK;
        }
        return otherwise;
    case MSG_DELETE_KEEP:
        return message->seq + asked->keep <= last_seq ? ASKS : otherwise;
    case MSG_DELETE_BEFORE:
        if (message->has_lost_name) /* its name may have been used for an older message, so that the times fall */
            return MAY_ASK;
        if (message->timestamp_ms < asked->before_ms)
            return ASKS;
        return message->timestamp_ms < asked->before_ms + HOUR_MS ? MAY_ASK : otherwise;
    }
    return IGNORES;
}

/* A record may vanish only for that of a request with the same reason, which asks for the same messages or more. */
static void find_replaced(struct run *run, const struct request *request)
{
    uint32_t slot = slot_at(run, request->channel);
    EACH_REQUEST (run, old) {
        struct msg_delete_record record;
        if (old->channel != request->channel || old->indexes[0] <= run->floors[slot] ||
            msg_get_delete(run->past->now.msg, slot, old->indexes[0], &run->arena, &record, NULL) == OK)
            continue;

        ck_assert(!old->erases && bytes_is_equal(old->reason, request->reason));
        EACH_MESSAGE (run, one) {
            ck_assert(one->remover != old);
            ck_assert_msg(one->stances[old - run->requests] != ASKS || one->stances[request - run->requests] != IGNORES,
                          "a request has replaced one that asks for more");
        }
        old->twin = request;
        old->indexes[0] = 0;
        met.replaced++;
    }
}

static void request_delete(struct run *run, uint32_t c, struct msg_delete_request asked)
{
    struct bytes reason =
        past_text(run->past, "%s in cluster %u", one_in(run, 5) ? "other" : "why", run->past->cluster.id[0]);
    struct request *request = new_request(run, (struct request){PLAIN, asked.erase, c, .reason = reason});
    if (asked.ranges_count > 1) /* so that no other request shares the record of only one part */
        request->reason = past_text(run->past, "reason %u", run->serial++);

    const struct msg_page before = page_now(run, c);
    asked.channel = run->channels[c];
    asked.clamp = true;
    carry_out(run, request, &asked);

    const struct msg_page after = page_now(run, c);
    uint64_t last_seq = MAX(before.last_seq, run->forgotten_seqs[c]);
    EACH_MESSAGE (run, one)
        if (one->channel == c)
            one->stances[request - run->requests] = (uint8_t)stance_of(&asked, one, last_seq, &before, &after);
    find_replaced(run, request);
}

static void draw_delete(struct run *run, uint32_t c)
{
    const struct message *message = any_message(run, c);
    if (message == NULL)
        return;

    uint64_t seq = message->seq;
    const struct range ranges[] = {{seq, seq + below(run, 3)}, {seq + 4, seq + 5}};
    const struct msg_delete_request forms[] = {
        {.form = MSG_DELETE_RANGES, .ranges = ranges, .ranges_count = 1},
        {.form = MSG_DELETE_RANGES, .ranges = ranges, .ranges_count = 2},
        {.form = MSG_DELETE_KEEP, .keep = below(run, 8)},
        {.form = MSG_DELETE_BEFORE, .before_ms = message->timestamp_ms + below(run, 2)},
        {.form = MSG_DELETE_KEEP, .keep = 0},
    };
    struct msg_delete_request asked = forms[below(run, ARRAY_LEN(forms))];
    asked.erase = one_in(run, 8);
    bool is_retried = one_in(run, 6) && asked.ranges_count < 2;
    for (int tries = is_retried ? 3 : 1; tries > 0; tries--)
        request_delete(run, c, asked);

    if (asked.form == MSG_DELETE_KEEP || asked.form == MSG_DELETE_BEFORE) {
        run->trims[c] = asked;
    } else if (run->trims[c].keep + run->trims[c].before_ms != 0 && one_in(run, 2)) {
        run->trims[c].before_ms += run->trims[c].form == MSG_DELETE_BEFORE ? HOUR_MS : 0;
        request_delete(run, c, run->trims[c]);
    }
}

/* A ttl removes one message. A limit removes the oldest ones, and means all that are older too. */
static void draw_expiry(struct run *run, uint32_t c)
{
    const struct msg_page page = page_now(run, c);
    if (page.messages_count == 0)
        return;

    bool is_ttl = one_in(run, 2);
    uint64_t seq = page.messages[below(run, page.messages_count)].seq;
    struct request *request = new_request(run, (struct request){EXPIRY, .channel = c});
    const struct delete_origin origin = {.operator_name = bytes_of_string(DELETE_OPERATOR_RETENTION),
                                         .reason = bytes_of_string(is_ttl ? DELETE_REASON_TTL : "max_age")};
    (void)apply_delete(run, request, &(struct range){is_ttl ? seq : page.messages[0].seq, seq}, origin);
    EACH_MESSAGE (run, one)
        if (one->channel == c && (is_ttl ? one->seq == seq : one->seq <= seq))
            one->stances[request - run->requests] = ASKS;
}

static void draw_floor(struct run *run, uint32_t c)
{
    uint32_t slot = slot_at(run, c);
    uint64_t base = run->past->logs[slot].base.index;
    if (!one_in(run, 3))
        return;

    uint64_t floor = base + (last_index(run, slot) - base) / 2;
    (void)past_apply(run->past, slot, (struct command){COMMAND_RAISE_FLOOR, .raise_floor.floor = floor});
    run->floors[slot] = MAX(run->floors[slot], floor);
}

/* ---- jobs ---------------------------------------------------------------------------------------------- */

static void draw_job_begin(struct run *run, uint32_t c)
{
    struct request *job = new_request(run, (struct request){JOB, .erases = one_in(run, 3)});
    struct selection *selection = &job->selection;
    const struct message *message = any_message(run, c);
    job->id = past_text(run->past, "job-%u", run->serial++);
    job->user = one_in(run, 3) ? NO_USER : below(run, USERS);
    selection->from_uid = name_of(run, job->user);
    selection->forget_channels = one_in(run, job->user == NO_USER ? 2 : 5);
    if (job->user == NO_USER || one_in(run, 5)) {
        if (one_in(run, 2))
            selection->channel_id = run->channels[c].id;
        else
            selection->channel_prefix = bytes_of(run->channels[c].id.data, strlen("team0"));
    }
    if (message != NULL && one_in(run, 6))
        selection->before_ms = message->timestamp_ms + 1;

    const struct command_delete_job begin = {DELETE_JOB_BEGIN, job->id, .selection = *selection, .erases = job->erases,
                                             .blocks = job->user != NO_USER && one_in(run, 12)};
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        (void)past_apply(run->past, slot, (struct command){COMMAND_DELETE_JOB, .delete_job = begin});
        job->began[slot] = last_index(run, slot);
    }
}

static uint32_t number_of(const struct run *run, struct channel channel)
{
    uint32_t c = 0;
    while (!channel_is_equal(run->channels[c], channel))
        c++;
    return c;
}

/* The three steps of a job in a slot, as in node/jobs/delete_job.c. */
static void job_delete(struct run *run, const struct request *job, uint32_t slot)
{
    const struct msg_selection_query query = {slot, job->selection, MSG_SELECTED_RANGES,
                                              .below_index = job->began[slot]};
    struct msg_selected found;
    ck_assert_ok(msg_get_selected(run->past->now.msg, &query, &run->arena, &found, why));
    for (const struct msg_selected_channel *one = found.channels; one != found.channels + found.channels_count; one++) {
        const struct command_delete delete_ = {one->channel, one->ranges, one->ranges_count,
                                               .origin = {job->id, .erases = job->erases}};
        (void)past_apply(run->past, slot, (struct command){COMMAND_DELETE, .delete_ = delete_});
        note_removed(run, number_of(run, one->channel), job);
    }
}

static void job_forget(struct run *run, const struct request *job, uint32_t slot)
{
    const struct msg_forgets_query query = {slot, job->selection, .below_index = job->began[slot]};
    struct msg_forgets plan;
    ck_assert_ok(msg_plan_forgets(run->past->now.msg, &query, &run->arena, &plan, why));
    for (uint32_t i = 0; i < plan.count; i++) {
        struct command command = {COMMAND_FORGET, .forget = plan.commands[i]};
        uint32_t c = number_of(run, command.forget.channel);
        uint64_t last_seq = page_now(run, c).last_seq;
        run->forgotten_seqs[c] = MAX(run->forgotten_seqs[c], last_seq);
        command.forget.origin = (struct delete_origin){job->id, .erases = job->erases};
        ck_assert(past_apply(run->past, slot, command).deleted.logged);

        if (last_seq > 0)
            lose_name(run, c);
        EACH_MESSAGE (run, one) {
            if (one->channel == c && one->forgetter == NULL) {
                one->forgetter = job;
                one->forgotten_index = last_index(run, slot);
            }
        }
    }
}

static void job_end(struct run *run, struct request *job, uint32_t slot, uint8_t step)
{
    (void)past_apply(run->past, slot, (struct command){COMMAND_DELETE_JOB, .delete_job = {step, .job = job->id}});
    job->ended[slot] = last_index(run, slot);
    job->is_held[slot] = step == DELETE_JOB_END_HELD;
}

/* Carries out the oldest running job, in most slots to its end. */
static void draw_job_work(struct run *run, uint32_t c)
{
    (void)c;
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        struct request *job = NULL;
        EACH_REQUEST (run, one)
            if (job == NULL && one->kind == JOB && one->ended[slot] == 0)
                job = one;
        if (job == NULL || one_in(run, 6))
            continue;

        if (one_in(run, 10) && run->is_last_epoch) { /* the next cluster would keep a held job */
            job_end(run, job, slot, DELETE_JOB_END_HELD);
            continue;
        }
        job_delete(run, job, slot);
        if (one_in(run, 6))
            continue;
        if (job->selection.forget_channels)
            job_forget(run, job, slot);
        job_end(run, job, slot, DELETE_JOB_END);
    }
}

/* ---- the history --------------------------------------------------------------------------------------- */

static void add_backup(struct run *run, bool is_full)
{
    const struct source *full = NULL;
    for (uint32_t i = 0; !is_full && i < run->sources_count; i++)
        if (run->sources[i].kind == FULL)
            full = &run->sources[i];
    run->sources[run->sources_count++] = past_backup(run->past, full);
}

static void draw_backup(struct run *run, uint32_t c)
{
    (void)c;
    if (run->sources_count < SOURCES_MAX - 1)
        add_backup(run, one_in(run, 4));
}

static void draw_history(struct run *run)
{
    static const struct {
        unsigned weight;
        void (*draw)(struct run *run, uint32_t channel);
    } kinds[] = {{60, draw_send}, {5, draw_edit},      {2, draw_limit},    {7, draw_delete}, {3, draw_expiry},
                 {1, draw_floor}, {4, draw_job_begin}, {7, draw_job_work}, {11, draw_backup}};
    for (unsigned step = 0; step < STEPS; step++) {
        uint32_t drawn = below(run, 100), kind = 0;
        for (; drawn >= kinds[kind].weight; kind++)
            drawn -= kinds[kind].weight;
        kinds[kind].draw(run, below(run, CHANNELS));
        arena_clear(&run->arena);
    }

    if (one_in(run, 5))
        run->sources[run->sources_count++] = past_directory(run->past);
    else
        add_backup(run, one_in(run, 5));
}

/* ---- what an undo must give ---------------------------------------------------------------------------- */

struct undo_case {
    const struct source *sources[SOURCES_MAX]; /* the newest first */
    uint32_t sources_count;
    bool has_all_sources;
    struct msg_delete_id deletes[REQUESTS_MAX];
    struct bytes jobs[REQUESTS_MAX];
    struct msg_undo undo;
    bool names_erasure;
    struct memrestore restore;
    struct state result;
};

static bool is_named(const struct request *request)
{
    return request->is_named || (request->twin != NULL && is_named(request->twin));
}

static enum stance job_stance(const struct run *run, const struct request *job, const struct message *message)
{
    const struct selection *selection = &job->selection;
    uint32_t slot = slot_at(run, message->channel);
    bool had_ended = job->ended[slot] != 0 && job->ended[slot] < message->removed_index && !job->is_held[slot];
    bool is_old_enough = selection->before_ms == 0 || message->timestamp_ms < selection->before_ms;
    if (had_ended || message->stored_index > job->began[slot] || !is_old_enough)
        return IGNORES;

    bool has_user = job->user == NO_USER || job->user == message->user;
    bool has_channel = selection_has_channel(selection, run->channels[message->channel]);
    if (has_user && has_channel)
        return ASKS;
    if (job->ended[slot] == 0)
        return IGNORES;

    /* An ended job has lost its names. What is left still tells it from other jobs, except in these cases. */
    bool was_forgotten = message->forgetter != NULL && message->forgotten_index < job->ended[slot];
    bool is_channel_unclear = has_channel || was_forgotten;
    bool had_own_job = false;
    for (const struct request *other = run->requests; other < run->requests + run->requests_count; other++)
        had_own_job |= other->kind == JOB && other->user == message->user;
    bool is_sender_unclear = has_user || had_own_job || message->forgetter != NULL;
    return is_channel_unclear && is_sender_unclear ? MAY_ASK : IGNORES;
}

/* The strongest stance of the requests that are not undone. */
static enum stance stance_of_others(const struct run *run, const struct message *message, bool *ret_has_later_job)
{
    enum stance ret = message->has_lost_name ? MAY_ASK : IGNORES;
    if (message->forgetter != NULL && !message->forgetter->is_named)
        ret = ASKS; /* the name of the channel is to be gone */

    uint32_t slot = slot_at(run, message->channel);
    for (const struct request *one = run->requests; one < run->requests + run->requests_count; one++) {
        if (is_named(one))
            continue;
        enum stance stance = one->kind == JOB ? job_stance(run, one, message) : message->stances[one - run->requests];
        ret = MAX(ret, stance);
        *ret_has_later_job |= one->kind == JOB && one->ended[slot] > message->removed_index;
    }
    return ret;
}

/* Whether a source has the last text of the message, and the sources after it leave no gap. */
static bool is_backed_up(const struct run *run, const struct undo_case *want, const struct message *message)
{
    uint32_t slot = slot_at(run, message->channel);
    uint64_t complete_after = want->sources[0]->slots[slot].since;
    for (uint32_t i = 1; i < want->sources_count; i++) {
        const struct holding *holding = &want->sources[i]->slots[slot];
        uint64_t index = holding->last.index;
        if (index < complete_after || index < run->floors[slot])
            return false;
        if (holding->since < message->version_index && message->version_index <= index &&
            index < message->removed_index)
            return true;
        complete_after = MIN(complete_after, holding->since);
    }
    return false;
}

/* Whether the operator can name the request: the delete log still has it. */
static bool has_id(const struct run *run, const struct request *request)
{
    for (uint32_t slot = 0; request->kind == JOB && slot < SLOTS; slot++)
        if (request->began[slot] <= run->floors[slot])
            return false;
    return request->kind == JOB || request->indexes[0] > run->floors[slot_at(run, request->channel)];
}

/* A mistake is a few requests, or all from some time on. */
static void draw_case(struct run *run, struct undo_case *want)
{
    want->has_all_sources = !one_in(run, 3);
    for (uint32_t i = run->sources_count; i-- > 0;)
        if (want->has_all_sources || want->sources_count == 0 || one_in(run, 2))
            want->sources[want->sources_count++] = &run->sources[i];

    uint32_t first = below(run, run->requests_count), rarity = 1 + below(run, 4);
    bool may_name_erasure = one_in(run, 10);
    want->undo = (struct msg_undo){want->deletes, 0, want->jobs, 0};
    EACH_REQUEST (run, one) {
        uint32_t number = (uint32_t)(one - run->requests);
        bool is_drawn = number == first || (number > first && one_in(run, rarity));
        one->is_named = is_drawn && has_id(run, one) && (!one->erases || may_name_erasure);
        if (!one->is_named)
            continue;

        want->names_erasure |= one->erases;
        uint64_t any_part = one->indexes[one->indexes[1] != 0 && one_in(run, 2)];
        if (one->kind == JOB)
            want->jobs[want->undo.jobs_count++] = one->id;
        else
            want->deletes[want->undo.deletes_count++] = (struct msg_delete_id){slot_at(run, one->channel), any_part};
    }
}

/* ---- the result ---------------------------------------------------------------------------------------- */

/* Checks a deleted message, and returns whether it is back. got: the channel in the result; empty if there is none. */
static bool check_deleted(struct run *run, const struct undo_case *want, const struct message *message,
                          const struct msg_page *got)
{
    const struct msg_message *back = find_seq(got, message->seq);
    bool has_later_job = false;
    enum stance stance = stance_of_others(run, message, &has_later_job);
    bool is_undone = message->remover->is_named;
    if (back == NULL) {
        ck_assert_msg(!is_undone || stance != IGNORES || !is_backed_up(run, want, message),
                      "seq %" PRIu64 " of channel %u has not returned", message->seq, message->channel);
        met.in_doubt += is_undone && stance == MAY_ASK;
        return false;
    }

    ck_assert_msg(is_undone, "seq %" PRIu64 " of channel %u is back, but its delete was not undone", message->seq,
                  message->channel);
    ck_assert_msg(stance != ASKS, "seq %" PRIu64 " of channel %u is back, but another request has asked for its delete",
                  message->seq, message->channel);
    ck_assert_msg(bytes_is_equal(back->body.payload, message->payload), "a replaced text is back");
    met.returned++;
    met.returned_beside_job += has_later_job;
    met.expiries += message->remover->kind == EXPIRY;
    met.recalled += message->forgetter != NULL;
    met.recalled_in_use += message->forgetter != NULL && page_now(run, message->channel).last_seq > 0;
    return true;
}

static struct msg_channel figures_of(struct run *run, const struct state *state, uint32_t c)
{
    struct msg_channel ret;
    ck_assert_ok(msg_get_channel(state->msg, run->channels[c], &run->arena, &ret, why));
    return ret;
}

static void check_channel(struct run *run, const struct undo_case *want, uint32_t c, uint64_t *undone,
                          uint64_t *returned)
{
    const struct msg_page got = state_page(&want->result, run->channels[c], &run->arena);
    uint64_t known = 0, missed = 0, listed = 0;
    EACH_MESSAGE (run, one) {
        if (one->channel != c)
            continue;
        if (one->removed_index == 0) {
            ck_assert(find_seq(&got, one->seq) != NULL || !want->has_all_sources);
            known += find_seq(&got, one->seq) != NULL;
            continue;
        }
        bool is_back = check_deleted(run, want, one, &got);
        known += is_back;
        missed += one->remover->is_named && !is_back && one->forgetter == NULL;
        *returned += is_back;
        *undone += one->remover->is_named;
    }
    ck_assert_uint_eq(got.messages_count, known);

    const struct restore_report *report = &want->restore.report;
    for (uint32_t i = 0; i < report->kept_count; i++)
        listed += channel_is_equal(report->kept[i].channel, run->channels[c]) ? report->kept[i].count : 0;
    ck_assert_msg(listed >= missed || !want->has_all_sources, "channel %u is not listed", c);
    ck_assert_msg(figures_of(run, &want->result, c).retention_max_messages ==
                      figures_of(run, &run->past->now, c).retention_max_messages,
                  "an old limit is back");
}

static struct msg_delete_jobs job_in(struct run *run, const struct state *state, uint32_t slot, struct bytes id)
{
    struct msg_delete_jobs ret;
    const struct msg_jobs_query query = {slot, MSG_JOBS_WITH_IDS, &id, .ids_count = 1};
    ck_assert_ok(msg_list_delete_jobs(state->msg, &query, &run->arena, &ret, why));
    return ret;
}

/* What is undone has left no record and no job. All other requests are as they were. */
static void check_requests(struct run *run, const struct undo_case *want)
{
    EACH_REQUEST (run, one) {
        for (uint32_t slot = 0; one->kind == JOB && slot < SLOTS; slot++) {
            const struct msg_delete_jobs old = job_in(run, &run->past->now, slot, one->id),
                                         got = job_in(run, &want->result, slot, one->id);
            ck_assert(!one->is_named || got.count == 0);
            if (!one->is_named && old.count == 1 && want->has_all_sources)
                ck_assert(got.count == 1 && got.items[0].state == old.items[0].state);
        }

        for (size_t i = 0; i < ARRAY_LEN(one->indexes) && one->indexes[i] > run->floors[slot_at(run, one->channel)];
             i++) {
            struct msg_delete_record record;
            enum err err = msg_get_delete(want->result.msg, slot_at(run, one->channel), one->indexes[i], &run->arena,
                                          &record, NULL);
            ck_assert(one->is_named ? err == ERR_NOT_FOUND : err == OK || !want->has_all_sources || !has_id(run, one));
        }
    }
}

static void check_result(struct run *run, struct undo_case *want)
{
    const struct restore_report *report = &want->restore.report;
    uint64_t undone = 0, returned = 0, listed = 0;
    want->result = state_open(memdisk_clone(want->restore.disk));
    for (uint32_t c = 0; c < CHANNELS; c++)
        check_channel(run, want, c, &undone, &returned);
    check_requests(run, want);
    state_close(&want->result);

    for (uint32_t i = 0; i < report->kept_count; i++) {
        listed += report->kept[i].count;
        met.reasons[report->kept[i].reason]++;
    }
    ck_assert_uint_eq(report->returned, returned);
    ck_assert_uint_eq(report->undone, returned + listed);
    ck_assert(report->undone == undone || !want->has_all_sources);
}

/* An undo may fail only if it names an erasure, if nothing may return, or if the sources with its ids are missing. */
static void check_refusal(struct run *run, const struct undo_case *want, enum err err)
{
    const char *text = want->restore.why.text;
    met.refused += want->names_erasure;
    if (strstr(text, "is an erasure") != NULL) {
        ck_assert(want->names_erasure && err == ERR_CONFLICT);
        return;
    }

    ck_assert_msg(err == ERR_NOT_FOUND, "%s", text);
    if (strstr(text, "brings no message back") == NULL) {
        ck_assert_msg(!want->has_all_sources, "%s", text);
        return;
    }
    EACH_MESSAGE (run, one)
        if (one->removed_index != 0 && !want->names_erasure)
            (void)check_deleted(run, want, one, &(struct msg_page){0});
}

/* Returns the restored disk, or NULL if there is none with all messages. */
static struct memdisk *check_undo(struct run *run)
{
    struct undo_case *want = arena_zero(&run->arena, sizeof(*want));
    draw_case(run, want);
    if (one_in(run, 8))
        past_compare_parts(run->past, want->sources, want->sources_count, &want->undo, &run->rng);
    enum err err = past_restore(run->past, want->sources, want->sources_count, &want->undo, &want->restore);
    if (err == OK) {
        ck_assert_msg(!want->names_erasure || !want->has_all_sources, "an erasure is not refused");
        EACH_REQUEST (run, one)
            one->is_named &= !one->erases;
        check_result(run, want);
    } else {
        check_refusal(run, want, err);
    }

    struct memdisk *ret = err == OK && want->has_all_sources ? memdisk_clone(want->restore.disk) : NULL;
    memrestore_done(&want->restore);
    arena_clear(&run->arena);
    return ret;
}

/* Begins a cluster. A restored one has messages, and jobs that the model no longer knows. */
static void begin_epoch(struct run *run, struct memdisk *restored, struct cluster_identity cluster)
{
    run->past = past_new(restored, cluster);
    run->messages_count = run->requests_count = run->sources_count = 0;
    memset(run->floors, 0, sizeof(run->floors));
    memset(run->forgotten_seqs, 0, sizeof(run->forgotten_seqs));
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        struct msg_delete_jobs running;
        const struct msg_jobs_query query = {slot, .list = MSG_JOBS_RUNNING};
        ck_assert_ok(msg_list_delete_jobs(run->past->now.msg, &query, &run->arena, &running, why));
        for (uint32_t i = 0; i < running.count; i++)
            job_end(run, &(struct request){.id = running.items[i].job}, slot, DELETE_JOB_CANCEL);
    }

    for (uint32_t c = 0; c < CHANNELS; c++) {
        char name[32];
        snprintf(name, sizeof(name), "team%u-room%u", c % 2, c);
        run->channels[c] = past_channel(run->past, name, c % SLOTS);

        const struct msg_page page = page_now(run, c);
        for (const struct msg_message *one = page.messages; one != page.messages + page.messages_count; one++) {
            uint32_t user = one->body.from_uid.len == 0 ? NO_USER : (uint32_t)(one->body.from_uid.data[5] - '0');
            uint64_t index = message_id_log_index(one->message_id);
            run->messages[run->messages_count++] = (struct message){c,
                                                                    user,
                                                                    one->seq,
                                                                    one->timestamp_ms,
                                                                    arena_copy(&run->past->arena, one->body.payload),
                                                                    index,
                                                                    .version_index = index};
        }
    }
}

static void run_seed(uint64_t seed)
{
    struct run *run = alloc_zero(sizeof(*run));
    struct memdisk *restored = NULL;
    struct cluster_identity cluster = {{1}, .began_ms = 1000};
    run->rng = rng_of(seed);
    arena_init(&run->arena);
    for (int epoch = 0; epoch < EPOCHS; epoch++, cluster.id[0]++) {
        run->is_last_epoch = epoch == EPOCHS - 1;
        begin_epoch(run, restored, cluster);
        draw_history(run);

        restored = NULL;
        for (int i = 0; i < UNDOS && run->requests_count > 0; i++) {
            struct memdisk *disk = check_undo(run);
            if (disk != NULL) {
                memdisk_free(restored);
                restored = disk;
            }
        }

        for (uint32_t i = 0; i < run->sources_count; i++)
            source_done(&run->sources[i]);
        cluster.began_ms = run->past->time_ms;
        past_free(run->past);
    }
    memdisk_free(restored);
    arena_done(&run->arena);
    free(run);
}

START_TEST(undos_match_the_requests)
{
    enum { SEEDS = 60 };
    const char *only = getenv("SEED");
    if (only != NULL)
        run_seed(strtoull(only, NULL, 10));
    for (uint64_t seed = 1; only == NULL && seed <= unit_rounds(SEEDS); seed++)
        run_seed(seed);

    bool has_met_all = met.returned > 0 && met.returned_beside_job > 0 && met.recalled > 0 && met.recalled_in_use > 0 &&
                       met.expiries > 0 && met.twins > 0 && met.replaced > 0 && met.refused > 0 && met.in_doubt > 0;
    for (size_t i = 0; i < ARRAY_LEN(met.reasons); i++)
        has_met_all &= met.reasons[i] > 0;
    bool is_full_run = only == NULL && unit_rounds(SEEDS) >= SEEDS; /* a shorter one may miss a rare case */
    ck_assert_msg(!is_full_run || has_met_all, "the histories leave out a case");
}
END_TEST

/* In this history a differential backup leaves out a note that a later one has replaced. Few histories have that. */
START_TEST(a_replaced_note_does_not_return)
{
    run_seed(123);
}
END_TEST

Suite *suite_undo(void)
{
    return UNIT_SUITE("undo", 120, undos_match_the_requests, a_replaced_note_does_not_return);
}
