/* SPDX-License-Identifier: Apache-2.0 */
/* POST /v1/erasures: begins an erasure or finds it by its salt, waits for it, and gives the verdict.
 *
 * The request *looks* at the erasure again and again: it reads the consumers and the jobs. When only consumers can be
 * missing, it gets the certificate. Before a verdict, it *checks* what is left. Whatever fails in these steps keeps the
 * erasure open, so no verdict rests on something that could not be read. */
#include "base/user_list.h"
#include "http/cluster/delete_jobs.h"
#include "http/cluster/erasure.h"
#include "http/messages/deletion.h"
#include "http/messages/handlers.h"
#include "http/messages/leftovers.h"
#include "http/messages/unmatched.h"
#include "http/request/certificate.h"
#include "http/request/reply.h"
#include "sys/clock.h"
#include "text/jwrite.h"
#include "wire/level.h"

enum { FIRST_PAUSE_MS = 25, LONGEST_PAUSE_MS = 500, PAUSE_AFTER_FAILURE_MS = 2000, DAY_MS = 24 * 3600 * 1000 };

static const char unchecked_text[] = "it could not be checked what is left: ";

struct erase_request {
    struct deletion deletion; /* must be the first member. The check uses its `count` */
    struct erasure_set set;
    struct erasure erasure;
    struct leftovers leftovers;
    uint64_t wait_until_ms, pause_ms;
    bool has_read_marks, has_marks; /* of its job. They outlive the records */
    bool has_tried_begin, has_sent_cancel, has_seen_cancel;
    /* The caller has begun the erasure, or has seen it wait. Otherwise it may have used an old salt for a new one. */
    bool is_callers_own;
    struct bytes certificate; /* in request_scratch; empty: there is none */
    bool is_checked;
};

static void look(struct request *req);

/* ---- the reply -------------------------------------------------------------------------------- */

static uint64_t newer_own_channels(const struct erase_request *state)
{
    uint64_t all = state->leftovers.own_channels;
    return all - MIN(all, state->erasure.left_channels);
}

static void write_check(struct request *req, const struct erase_request *state, struct buf *out)
{
    const struct deletion *deletion = &state->deletion;
    jwrite_member_u64(out, "newer_message_count", deletion->count.walk.messages);
    if (deletion->selector.own_prefix.len > 0) {
        jwrite_member_u64(out, "newer_own_channel_count", newer_own_channels(state));
        jwrite_member_u64(out, "own_channels_left_count", state->erasure.left_channels);
    }
    if (deletion->commands[PROOF_USER].delete_job.blocks)
        jwrite_member_bool(out, "blocked", !deletion->count.does_a_slot_lack_block);
    leftovers_write(req, &state->leftovers, out);
}

static void reply_with_erasure(struct request *req)
{
    struct erase_request *state = req->state;
    const struct erasure *erasure = &state->erasure;
    const struct outside *outside = &state->set.consumers.outside;
    struct buf *out = &req->out;
    erasure_write_unclosed(req, &state->set, erasure, out);
    if (erasure->partner_id.len > 0)
        jwrite_member_string(out, "own_channels_job_id", erasure->partner_id);
    jwrite_member_bool(out, "repeated", state->deletion.is_repeated);
    jwrite_member_bool(out, "resume", state->is_callers_own);

    state->deletion.selector.unmatched_users = erasure->unmatched_users;
    unmatched_write(&state->deletion.selector, out);
    if (state->is_checked)
        write_check(req, state, out);

    if (state->certificate.len > 0) {
        jwrite_member_bool(out, "nothing_matched",
                           erasure->messages == 0 || user_list_count_unmatched(erasure->unmatched_users) > 0);
        /* The schedule removes old backups after its daily full one. */
        jwrite_member_u64_if_known(out, "backups_gone_at", outside->has_schedule,
                                   erasure->ended_ms + (outside->kept_days + 1ull) * DAY_MS);
        jwrite_key(out, "certificate");
        buf_append_bytes(out, state->certificate);
    }
    buf_put_u8(out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

/* Looks again after a pause, and returns true, unless the time is up. */
static bool look_again(struct request *req, uint64_t pause_ms)
{
    const struct erase_request *state = req->state;
    uint64_t now_ms = clock_mono_ms();
    if (now_ms >= state->wait_until_ms || http_is_stopping(req->http))
        return false;
    request_wait_until(req, MIN(now_ms + pause_ms, state->wait_until_ms), look);
    return true;
}

static void keep_open(struct request *req, const char *what, const struct why *failure)
{
    struct erase_request *state = req->state;
    if (look_again(req, PAUSE_AFTER_FAILURE_MS))
        return;

    struct why why;
    why_set(&why, failure->err, "%s%s", what, failure->text);
    state->erasure.obstacle = arena_string(&req->arena, bytes_of_string(why.text));
    reply_with_erasure(req);
}

/* ---- the certificate and the check ------------------------------------------------------------ */

static void on_leftovers_found(struct request *req)
{
    struct erase_request *state = req->state;
    const struct deletion *deletion = &state->deletion;
    if (state->leftovers.failure.err != OK) {
        keep_open(req, unchecked_text, &state->leftovers.failure);
        return;
    }

    /* If the job cannot tell the old own channels from new ones, all that were there at its end count as old. */
    if (state->erasure.may_have_left_more)
        state->erasure.left_channels = MAX(state->erasure.left_channels, state->leftovers.early_own_channels);

    bool lacks_block = deletion->commands[PROOF_USER].delete_job.blocks && deletion->count.does_a_slot_lack_block;
    bool has_newer = deletion->count.walk.messages > 0 || newer_own_channels(state) > 0;
    state->erasure.is_outdated = !state->is_callers_own && (has_newer || lacks_block);
    state->is_checked = true;
    reply_with_erasure(req);
}

/* The jobs have deleted all older messages, so those that match now are newer. */
static void on_newer_counted(struct request *req)
{
    struct erase_request *state = req->state;
    struct deletion *deletion = &state->deletion;
    if (deletion->count.is_valid)
        leftovers_find(req, &deletion->selector, &state->set.consumers, state->erasure.ended_ms, &state->leftovers,
                       on_leftovers_found);
    else
        keep_open(req, unchecked_text, &deletion->count.failure);
}

static void on_certificate_issued(struct request *req, const struct why *failure)
{
    struct erase_request *state = req->state;
    if (failure != NULL) {
        keep_open(req, "", failure);
        return;
    }

    state->certificate = arena_copy(request_scratch(req), buf_bytes(&req->out));
    buf_clear(&req->out);
    if (erasure_state_of(&state->erasure) == ERASURE_OPEN && !erasure_is_stalled(req, &state->set, &state->erasure))
        reply_with_erasure(req);
    else
        selected_count_try(req, &state->deletion.count, &state->deletion.selector, UINT64_MAX, on_newer_counted);
}

static void certify(struct request *req)
{
    const struct erase_request *state = req->state;
    struct certificate_subject subjects[PROOF_CERTIFICATES_MAX];
    for (uint32_t i = 0; i < state->deletion.jobs_count; i++) {
        uint64_t concerned = state->erasure.concerned_consumers[i], lagging = state->erasure.lagging_consumers[i];
        subjects[i] = (struct certificate_subject){.id = state->deletion.job_ids[i],
                                                   .consumers_confirmed = __builtin_popcountll(concerned & ~lagging),
                                                   .consumers_pending = __builtin_popcountll(lagging)};
    }
    certificate_issue(req, subjects, state->deletion.jobs_count, on_certificate_issued);
}

/* ---- looking ---------------------------------------------------------------------------------- */

static void on_begun(struct request *req)
{
    struct erase_request *state = req->state;
    state->is_callers_own |= !state->deletion.is_repeated;
    look(req);
}

/* Looks again in any case, because the marks may be those of a job that another request has just begun. */
static void on_marks_read(struct request *req)
{
    struct erase_request *state = req->state;
    struct why why = {.err = OK};
    struct msg_answer answer;
    if (reply_calls_error(req))
        return;

    enum err err = request_answer(req, &req->call, /* at */ 0, &answer, &why);
    if (err == OK && answer.erased.len != 1)
        err = why_set(&why, ERR_UNREADY, "slot 0 has not said whether the salt is new");
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }
    state->has_read_marks = true;
    state->has_marks = answer.erased.data[0] != MSG_NOT_ERASED;
    request_free_answers(req);
    look(req);
}

/* Asks whether a job with this id has ever covered a message that the request selects. */
static void read_marks(struct request *req)
{
    const struct erase_request *state = req->state;
    const struct selection *selection = &state->deletion.commands[PROOF_USER].delete_job.selection;
    struct bytes users = selection->from_uid, name = selection->channel_id;
    if (name.len == 0)
        name = selection->channel_prefix.len > 0 ? selection->channel_prefix : bytes_of_string("any");

    struct msg_written *message = arena_zero(&req->arena, sizeof(*message));
    *message = (struct msg_written){{(uint8_t)type_filter_get(selection->channel_type), name}, .was_here = true};
    (void)selection_next_user(&users, &message->from_uid);
    struct msg_query *query = arena_zero(&req->arena, sizeof(*query));
    *query = (struct msg_query){MSG_QUERY_ERASED_BY_JOB,
                                .erased = {message, .count = 1, .job_hash = job_id_hash(bytes_of_string(req->job))}};
    request_prepare_read(req, &req->call, /* slot */ 0, NODE_LINEARIZABLE);
    req->call.read.queries = query;
    req->call.read.queries_count = 1;
    request_wait_calls(req, &req->call, 1, on_marks_read);
}

/* Begins the jobs in the slots that lack them. Where a record has expired, a job would begin anew, and erase whoever
 * has the name now. */
static void begin(struct request *req)
{
    struct erase_request *state = req->state;
    bool is_unknown = !state->erasure.has_begun;
    if (is_unknown && !state->has_read_marks && node_level_is_reached(http_node(req->http), WIRE_LEVEL_3)) {
        read_marks(req);
        return;
    }

    struct why why;
    if (is_unknown && state->has_marks && state->set.unknown != NULL) {
        why_set(&why, ERR_UNREADY, "%s", state->set.unknown);
        reply_problem(req, why.err, &why);
        return;
    }
    if (state->erasure.may_have_expired || (is_unknown && state->has_marks)) {
        why_set(&why, ERR_CONFLICT,
                "this request has changed nothing, because its salt is that of an old erasure, whose record has "
                "expired; a new erasure needs a new salt");
        reply_problem(req, why.err, &why);
        return;
    }
    state->has_tried_begin = true;
    req->timeout_start_ms = clock_mono_ms();
    deletion_begin(req, on_begun);
}

static void on_jobs_read(struct request *req)
{
    struct erase_request *state = req->state;
    struct erasure *erasure = &state->erasure;
    enum erasure_state now = erasure_state_of(erasure);
    if (!state->has_tried_begin)
        state->deletion.is_repeated |= erasure->has_begun;

    if (erasure->is_half_cancelled && !state->has_sent_cancel) {
        state->has_sent_cancel = true;
        delete_jobs_send_cancel(req, state->deletion.job_ids, state->deletion.jobs_count, look);
        return;
    }

    /* The slots are read at different moments, so jobs that another request begins meanwhile can look cancelled. */
    if (now == ERASURE_CANCELLED && !state->has_seen_cancel) {
        state->has_seen_cancel = true;
        look(req);
        return;
    }

    bool is_stopped = now == ERASURE_CANCELLED || now == ERASURE_HELD || erasure->is_half_cancelled;
    if (!is_stopped && (!erasure->has_begun || erasure->lacks_parts) && !state->has_tried_begin) {
        begin(req);
        return;
    }

    state->is_callers_own |= now == ERASURE_OPEN && erasure_was_never_closed(req, &state->set, erasure);
    if (now == ERASURE_OPEN && look_again(req, state->pause_ms))
        state->pause_ms = MIN(state->pause_ms * 3 / 2, (uint64_t)LONGEST_PAUSE_MS);
    else if (erasure_is_certifiable(erasure))
        certify(req);
    else
        erasures_find_late_nodes(req, &state->set, reply_with_erasure);
}

static void on_consumers_read(struct request *req)
{
    struct erase_request *state = req->state;
    erasures_read_jobs(req, &state->set, on_jobs_read);
}

static void look(struct request *req)
{
    struct erase_request *state = req->state;
    state->certificate = BYTES_NONE;
    erasures_read_consumers(req, &state->set, on_consumers_read);
}

void erase_run(struct request *req)
{
    struct why why = {.err = OK};
    struct erase_request *state = req->state = arena_zero(&req->arena, sizeof(*state));
    struct deletion *deletion = &state->deletion;
    enum err err = confirmations_parse_wait(req, /* needs_wait_for */ false, &state->wait_until_ms, &why);
    if (err == OK)
        err = query_bool(&req->query, "resume", &state->is_callers_own, &why);
    if (err == OK)
        err = deletion_read(req, deletion, /* is_erasure */ true, &why);
    if (err == OK && !deletion->commands[PROOF_USER].delete_job.erases)
        err = why_set(&why, ERR_BAD_PARAMETER, "'erase' must be true or absent");
    if (err == OK && !deletion->has_client_salt)
        err = why_set(&why, ERR_BAD_PARAMETER,
                      "the body needs a 'salt' of %d random hex digits; save it first, because only the same salt "
                      "continues this erasure, and shows whom its certificate is for",
                      CERTIFICATE_SALT_DIGITS);
    if (err != OK) {
        req->job[0] = '\0';
        reply_problem(req, err, &why);
        return;
    }

    state->erasure = (struct erasure){.id = req->job, .partner_id = deletion->job_ids[PROOF_OWN_CHANNELS]};
    state->set = (struct erasure_set){.items = &state->erasure, .count = 1};
    state->pause_ms = FIRST_PAUSE_MS;
    look(req);
}
