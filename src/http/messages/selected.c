/* SPDX-License-Identifier: Apache-2.0 */
/* Counts the messages that a selector matches, and begins the job that deletes them.
 *
 * The job begins with one command in every slot. The slots' leaders then delete the messages (src/node/jobs), and any
 * node can report the job (http/cluster/delete_jobs.c). A selector with an own prefix begins the two jobs of a case. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/job_names.h"
#include "certificate/certificate.h"
#include "http/cluster/jobs.h"
#include "http/cluster/delete_jobs.h"
#include "http/messages/delete_reply.h"
#include "http/messages/handlers.h"
#include "http/messages/selector.h"
#include "http/messages/selection_walk.h"
#include "http/messages/unmatched.h"
#include "http/request/access.h"
#include "http/request/confirmations.h"
#include "http/request/reply.h"
#include "http/request/slot_scan.h"
#include "sys/clock.h"
#include "text/jwrite.h"
#include "wire/command.h"
#include "wire/level.h"

/* ---- counts ----------------------------------------------------------------------------------- */
enum { EXAMPLES_MAX = 10 };

/* What one pass of the walk has found. */
struct pass_counts {
    uint64_t messages, channels;
    struct channel examples[EXAMPLES_MAX]; /* the first channels; ids in the arena */
};

struct count_state {
    struct slot_scan scan; /* must be the first member */
    struct selection_walk walk;
    struct selector selector; /* only for the reply to a count or a dry run */
    uint64_t bytes, held_messages, held_empty_channels;
    bool is_user_blocked, dry_run;
    bool shows_block, shows_empty_channels;
    struct pass_counts others, own;
    request_handler *finish; /* runs after the last pass */
};

/* Callback of the slot scan. Sets *ret to the query that counts the selected messages in `slot`. */
static void build_count_query(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    const struct count_state *state = (const struct count_state *)scan;
    (void)limit; /* the answer is a count */
    *ret = (struct msg_query){.kind = MSG_QUERY_SELECTED, .slot = slot, .selected = state->walk.query};
    ret->selected.slot = slot;

    /* A large slot takes several queries, so walk.query has the channel and seq at which scan->slot continues. Later
     * slots start at the beginning. */
    if (slot != scan->slot) {
        ret->selected.next = (struct channel){0};
        ret->selected.next_seq = 0;
    }
}

/* Adds the matching messages of one channel to the counts. The first EXAMPLES_MAX channels are also kept, to be shown
 * as examples in the reply. */
static void count_channel(struct request *req, struct count_state *state, const struct msg_selected_channel *found)
{
    if (!selection_walk_takes(&state->walk, found->channel))
        return;
    if (found->is_held) {
        state->held_messages += found->count;
        if (state->dry_run) /* a dry run counts only what the job would delete */
            return;
    }

    /* A channel can span two answers. It is new, and added to walk.channels, only in the first. */
    struct channel channel = found->channel;
    struct pass_counts *pass = state->walk.is_in_own_channels ? &state->own : &state->others;
    bool is_new = selection_walk_count_channel(&state->walk, channel);
    pass->channels += is_new;
    if (is_new && pass->channels <= EXAMPLES_MAX)
        pass->examples[pass->channels - 1] = (struct channel){channel.type, arena_copy(&req->arena, channel.id)};
    pass->messages += found->count;
    state->walk.messages += found->count;
    state->bytes += found->bytes;
}

/* Adds one answer of a slot to the counts. */
static enum err add_counts(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct count_state *state = (struct count_state *)scan;
    struct msg_answer answer;
    struct arena arena = request_new_arena(req);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    if (err == OK) {
        const struct msg_selected *found = &answer.selected;
        for (uint32_t i = 0; i < found->channels_count; i++)
            count_channel(req, state, &found->channels[i]);
        state->held_empty_channels += found->held_empty_channels;
        state->is_user_blocked |= found->is_blocked;

        scan->has_more_items = found->more;
        selection_walk_advance(&state->walk, found);
    }
    arena_done(&arena);
    return err;
}

/* Writes the member "example_channels": the first few channels that have matching messages. */
static void write_examples(const struct pass_counts *pass, struct buf *out)
{
    jwrite_key(out, "example_channels");
    buf_put_u8(out, '[');
    for (uint32_t i = 0; i < MIN(pass->channels, EXAMPLES_MAX); i++) {
        buf_append_string(out, i == 0 ? "{" : ",{");
        jwrite_member_u64(out, "channel_type", pass->examples[i].type);
        jwrite_member_string(out, "channel_id", pass->examples[i].id);
        buf_put_u8(out, '}');
    }
    buf_put_u8(out, ']');
}

/* Replies to a count, or to the dry run of a delete, when all slots are counted. */
static void reply_counts(struct request *req)
{
    const struct count_state *state = req->state;
    struct buf *out = &req->out;
    buf_put_u8(out, '{');
    if (state->dry_run)
        jwrite_member_bool(out, "dry_run", true);
    delete_reply_write_times(out, state->walk.query.selection.since_ms, state->walk.query.selection.before_ms);
    jwrite_member_u64(out, "message_count", state->walk.messages);
    jwrite_member_u64(out, "channel_count", state->walk.channels);
    jwrite_member_u64(out, "bytes", state->bytes);
    jwrite_member_u64(out, "held_message_count", state->held_messages);
    if (state->shows_empty_channels)
        jwrite_member_u64(out, "held_empty_channel_count", state->held_empty_channels);
    unmatched_write(&state->selector, out);
    write_examples(&state->others, out);
    if (state->walk.is_in_own_channels) {
        jwrite_key(out, "own_channels");
        buf_put_u8(out, '{');
        jwrite_member_u64(out, "message_count", state->own.messages);
        jwrite_member_u64(out, "channel_count", state->own.channels);
        write_examples(&state->own, out);
        buf_put_u8(out, '}');
    }
    if (state->shows_block)
        jwrite_member_bool(out, "blocked", state->is_user_blocked);
    buf_put_u8(out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

/* Runs when the scan has ended. Scans the slots again for the user's own channels, unless it was given up. */
static void end_pass(struct request *req)
{
    struct count_state *state = req->state;
    if (state->scan.has_more_items || !selection_walk_enter_own_channels(&state->walk)) {
        state->finish(req);
        return;
    }
    state->scan.slot = 0;
    slot_scan_start(req);
}

/* Sets up the scan that counts the selector's messages in all slots. The caller has zeroed *state, and req->state
 * must begin with it. */
static void prepare_count(struct request *req, struct count_state *state, const struct selector *selector)
{
    state->scan = (struct slot_scan){.end_slot = node_slot_count(http_node(req->http)),
                                     .consistency = NODE_LINEARIZABLE,
                                     .items_left = 1,
                                     .build_query = build_count_query,
                                     .visit = add_counts,
                                     .finish = end_pass,
                                     .is_unbounded = true};
    state->walk.query = (struct msg_selection_query){.selection = selector->selection, .wants = MSG_SELECTED_COUNTS};
    state->walk.own_channels = selector_own_channels(selector);
    req->is_long = true; /* counting reads every message of the matching channels */
}

/* A dry run is refused as its delete would be. */
static void count_after_names(struct request *req)
{
    const struct count_state *state = req->state;
    struct why why = {.err = OK};
    if (state->dry_run && unmatched_check_strays(&state->selector, &why) != OK)
        reply_problem(req, why.err, &why);
    else
        slot_scan_start(req);
}

/* Counts the selector's messages in all slots, and replies. dry_run: this is the dry run of a delete. */
static void start_count(struct request *req, const struct selector *selector, bool dry_run)
{
    struct count_state *state = req->state = arena_zero(&req->arena, sizeof(*state));
    prepare_count(req, state, selector);
    state->finish = reply_counts;
    state->dry_run = dry_run;

    /* If the selector names one user, the reply also says whether that user is blocked. A block concerns all channels,
     * so a limited token does not see it. */
    state->shows_block = selection_count_users(&selector->selection) == 1 && access_is_unlimited(req);

    /* With forget_channels, a delete also removes empty channels, except those that are held. A case does that with
     * the user's own channels. */
    state->walk.own_channels.forget_channels = dry_run && selector->own_prefix.len > 0;
    state->shows_empty_channels = selector->selection.forget_channels || state->walk.own_channels.forget_channels;
    state->selector = *selector;
    unmatched_find(req, &state->selector, /* may_give_up */ false, count_after_names);
}

/* Handles POST /v1/messages:count. */
void selector_count_run(struct request *req)
{
    struct why why = {.err = OK};
    struct selector selector = {0};
    const struct jvalue *body;
    enum err err = selector_of_body(req, &body, &selector, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    else
        start_count(req, &selector, /* dry_run */ false);
}

/* ---- deletes ---------------------------------------------------------------------------------- */
/* An erasure first counts the messages that match, but does not wait for that longer than this. */
enum { COUNT_MAX_MS = 1000 };

struct deletion {
    struct count_state count; /* must be the first member */
    uint64_t count_until_ms;  /* monotonic time */
    bool is_count_valid;      /* counting has begun, and was not given up */
    struct selector selector;
    struct command command;     /* the job for the selector's conditions */
    struct command own_command; /* in a case, the job for the user's own channels */
    struct command *beginning;  /* the one of the two that is being begun */
    bool is_repeated;           /* an earlier request has begun one of them */
    const struct why *refusal;  /* for stray characters in a name, or NULL */
    const char *salt;           /* in the arena; the names in the selector are hashed with it */
    bool has_client_salt, dry_run;
};

static struct bytes string_or_none(const struct jvalue *value)
{
    return value != NULL && value->kind == JVALUE_STRING ? value->string : BYTES_NONE;
}

/* Returns whether a member of the body is a duration before now, like "-30d". */
static bool is_relative(const struct jvalue *body, const char *name)
{
    return bytes_has_prefix(string_or_none(jvalue_find(body, name)), bytes_of_string("-"));
}

/* Validates and stores a salt that the client has chosen. A client does that to make retries safe: the job's id is a
 * hash of the salt and the parsed request, so a retry finds the same job.
 *
 * The selector's times must not be relative. "-30d" would mean a later time in the retry, which would then get another
 * id and begin a second job. */
static enum err accept_client_salt(struct request *req, struct bytes salt, const struct jvalue *body, struct why *why)
{
    struct deletion *deletion = req->state;
    if (is_relative(body, "since") || is_relative(body, "before"))
        return why_set(why, ERR_BAD_PARAMETER,
                       "with a 'salt', 'since' and 'before' must be absolute times, so that a retry continues the same "
                       "job: give a date, a time or milliseconds since 1970");
    if (!certificate_is_salt(salt))
        return why_set(why, ERR_BAD_PARAMETER, "'salt' must be %d random hex digits in lower case",
                       CERTIFICATE_SALT_DIGITS);
    deletion->salt = arena_string(&req->arena, salt);
    deletion->has_client_salt = true;
    return OK;
}

/* Reads the selector and the options of a delete into *ret. The selector and any salt also go into req->state. */
static enum err read_body(struct request *req, struct command_delete_job *ret, bool *ret_dry_run, struct why *why)
{
    struct selector *selector = &((struct deletion *)req->state)->selector;
    const struct jvalue *body;
    enum err err = selector_of_body(req, &body, selector, why);
    if (err == OK)
        err = json_fields_texts(body, delete_origin_given(&ret->origin), why); /* "operator" and "reason" */
    if (err == OK)
        err = json_fields_bool(body, "dry_run", ret_dry_run, why);
    if (err == OK)
        err = json_fields_bool(body, "erase", &ret->erases, why);
    if (err == OK)
        err = json_fields_bool(body, "block", &ret->blocks, why);
    if (err == OK)
        err = json_fields_bool(body, "forget_channels", &selector->selection.forget_channels, why);
    if (err != OK)
        return err;
    ret->selection = selector->selection;
    if (selector->own_prefix.len > 0 && !ret->erases && !*ret_dry_run)
        return why_set(why, ERR_BAD_PARAMETER, "'own_prefix' needs \"erase\":true");
    if (ret->selection.forget_channels && ret->selection.since_ms != 0)
        return why_set(why, ERR_BAD_PARAMETER,
                       "'forget_channels' cannot be combined with 'since', because it takes all empty channels");

    const struct jvalue *salt = jvalue_find(body, "salt");
    if (salt == NULL)
        return OK;
    return accept_client_salt(req, string_or_none(salt), body, why);
}

static bool is_case(const struct deletion *deletion)
{
    return deletion->selector.own_prefix.len > 0;
}

/* Replies with the job's id and salt, when all slots have begun the job. No node stores the salt, so the client must
 * keep it. */
static void reply_job_begun(struct request *req)
{
    const struct deletion *deletion = req->state;
    jobs_set_location(req, req->job);
    buf_put_u8(&req->out, '{');
    jwrite_member_text(&req->out, "id", req->job);
    if (is_case(deletion))
        jwrite_member_string(&req->out, "own_channels_job_id", deletion->own_command.delete_job.job);
    jwrite_member_text(&req->out, "salt", deletion->salt);
    jwrite_member_bool(&req->out, "repeated", deletion->is_repeated);
    delete_reply_write_purged(&req->out, /* is_new */ !deletion->is_repeated);

    unmatched_write(&deletion->selector, &req->out);

    /* Only the reply to an erasure has the count. It is null if counting took too long or a slot failed. */
    if (deletion->is_count_valid)
        jwrite_member_u64(&req->out, "matching_message_count", deletion->count.walk.messages);
    else if (deletion->command.delete_job.erases)
        jwrite_member_null(&req->out, "matching_message_count");
    buf_put_u8(&req->out, '}');
    reply_send(req, 202, MEDIA_JSON);
}

/* Returns the salted hash of a command, as hex digits in the request's arena. */
static struct bytes hash_command(struct request *req, const char *salt, const struct command *command)
{
    struct blob *encoded = command_encode(command);
    struct bytes hash = certificate_hash_salted(salt, blob_bytes(encoded), &req->arena);
    blob_unref(encoded);
    return hash;
}

/* Fills in the parts of a delete job's command that the server computes: the hash of the selector's names, the job's id
 * (also stored in req->job), and the token's channel prefix. The id is a hash of the salt and the command. So a
 * repeated request continues the same job, and a different request cannot. */
static void complete_job_command(struct request *req, const char *salt, struct command *command)
{
    struct command_delete_job *job = &command->delete_job;

    /* The user and channel names in the selector can be personal data, so the job may drop them when it ends. This hash
     * remains. With the salt, the client can use it to prove which names the job was about. */
    job->selection.names_hash = certificate_hash_names(salt, &job->selection, &req->arena);

    /* The id is a fixed prefix and the first hex digits of the command's salted hash. */
    struct bytes hash = hash_command(req, salt, command);
    (void)snprintf(req->job, sizeof(req->job), DELETE_JOBS_PREFIX "%.*s", DELETE_JOBS_DIGITS, (const char *)hash.data);
    job->job = arena_copy(&req->arena, bytes_of_string(req->job));

    /* The token's prefix is not part of the id. */
    access_set_token_prefix(req, &job->selection);
}

static void begin_job(struct request *req, struct command *command);

/* Runs when all slots have begun a job. is_repeated: an earlier request has begun the same job. */
static void on_job_begun(struct request *req, bool is_repeated, struct bytes unmatched_users)
{
    struct deletion *deletion = req->state;
    deletion->is_repeated |= is_repeated;
    deletion->refusal = NULL;
    if (is_repeated || unmatched_users.len > 0) /* this request has not found what the job has deleted since */
        deletion->selector.unmatched_users = unmatched_users;
    if (deletion->beginning == &deletion->command) {
        reply_job_begun(req);
        return;
    }
    req->is_partly_applied = true; /* if the second job is refused, the first still runs */
    begin_job(req, &deletion->command);
}

/* Sends the command that begins a job to all slots. The job's id depends on the salt, so the job can already exist only
 * if the client has brought its own salt. */
static void begin_in_slots(struct request *req)
{
    struct deletion *deletion = req->state;
    req->timeout_start_ms = clock_mono_ms(); /* counting must not use up the request's timeout */
    delete_jobs_begin(req, deletion->beginning, /* may_be_retry */ deletion->has_client_salt, deletion->refusal,
                      on_job_begun);
}

/* Runs when the consumers were read. Records in the job those whose filters exclude all its channels, and who therefore
 * need not confirm its deletes. Then begins the job. */
static void exclude_consumers_and_begin(struct request *req)
{
    struct deletion *deletion = req->state;
    confirmations_set_foreign(req, &deletion->beginning->delete_job.selection);
    begin_in_slots(req);
}

/* Gives a job its id, and begins it in all slots. */
static void begin_job(struct request *req, struct command *command)
{
    struct deletion *deletion = req->state;
    deletion->beginning = command;
    complete_job_command(req, deletion->salt, command);

    /* It is not part of the id, because a retry finds fewer messages. The first job of a case has it too, so that a
     * retry can pass it on to the second. */
    if (node_level_is_reached(http_node(req->http), WIRE_LEVEL_2))
        command->delete_job.selection.unmatched_users = deletion->selector.unmatched_users;
    if (node_level_is_reached(http_node(req->http), WIRE_LEVEL_3))
        job_names_hide(&deletion->selector.selection, /* has_token */ req->caller.name != NULL,
                       &command->delete_job.selection, &command->delete_job.origin, &req->arena);

    /* A job that drops its channel names at its end must first record which consumers it does not concern. */
    if (selection_loses_channel_names(&command->delete_job.selection))
        confirmations_read_consumers(req, exclude_consumers_and_begin);
    else
        begin_in_slots(req);
}

/* Makes the job for the user's own channels, and ties both jobs together by their case_id. That is a hash of the whole
 * request, so the certificates of two different requests never make a proof, even with the same salt. */
static void prepare_case(struct request *req, struct deletion *deletion)
{
    struct command_delete_job *user = &deletion->command.delete_job, *own = &deletion->own_command.delete_job;
    deletion->own_command = deletion->command;
    own->blocks = false;
    own->selection = selector_own_channels(&deletion->selector);
    own->selection.forget_channels = true;

    struct buf hashes = BUF_INIT;
    buf_append_bytes(&hashes, hash_command(req, deletion->salt, &deletion->command));
    buf_append_bytes(&hashes, hash_command(req, deletion->salt, &deletion->own_command));
    struct bytes hash = certificate_hash_salted(deletion->salt, buf_bytes(&hashes), &req->arena);
    user->selection.case_id = own->selection.case_id = bytes_of(hash.data, SELECTION_CASE_DIGITS);
    buf_done(&hashes);
}

/* Chooses the salt, and begins the only job, or the first of a case. That is the one for the own channels, so that it
 * counts their messages as a dry run does. */
static void begin_first_job(struct request *req)
{
    struct deletion *deletion = req->state;
    if (!deletion->has_client_salt) {
        char *salt = arena_alloc(&req->arena, CERTIFICATE_SALT_DIGITS + 1);
        certificate_make_salt(salt);
        deletion->salt = salt;
    }
    if (is_case(deletion))
        prepare_case(req, deletion);
    begin_job(req, is_case(deletion) ? &deletion->own_command : &deletion->command);
}

/* Callback of the slot scan that counts the messages before an erasure. Adds the next answer to the counts. The count
 * only informs the client, and must not delay or fail the erasure. So if the time is up or a slot has failed, this
 * clears is_count_valid and ends the scan without an error. */
static enum err add_counts_or_give_up(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct deletion *deletion = (struct deletion *)scan;
    bool can_count = clock_mono_ms() < deletion->count_until_ms && slot_scan_call(scan)->err == OK;
    deletion->is_count_valid = can_count && add_counts(req, scan, why) == OK;
    if (!deletion->is_count_valid) {
        /* A scan stops early when its page of results is full. Pretend that it is: no room, but more items. */
        scan->items_left = 0;
        scan->has_more_items = true;
    }
    return OK;
}

/* Begins an erasure. Its reply tells the client how many messages match, so they are counted first, for at most
 * COUNT_MAX_MS. */
static void count_and_begin(struct request *req, struct deletion *deletion)
{
    prepare_count(req, &deletion->count, &deletion->selector);
    deletion->count.scan.visit = add_counts_or_give_up;
    deletion->count.finish = begin_first_job;
    deletion->count.scan.visits_failed_slots = true; /* a slot that fails must not end the request */
    deletion->count_until_ms = clock_mono_ms() + COUNT_MAX_MS;
    slot_scan_start(req);
}

/* Runs when it is known which names match nothing, or when that search was given up. */
static void begin_after_names(struct request *req)
{
    struct deletion *deletion = req->state;
    struct why why = {.err = OK};
    if (unmatched_check_strays(&deletion->selector, &why) != OK)
        deletion->refusal = memcpy(arena_alloc(&req->arena, sizeof(why)), &why, sizeof(why));

    if (deletion->command.delete_job.erases)
        count_and_begin(req, deletion);
    else
        begin_first_job(req);
}

/* Handles POST /v1/messages:delete. Builds the command that begins the delete job, and sends it to all slots. A dry run
 * only counts the matching messages. */
void selector_delete_run(struct request *req)
{
    struct why why = {.err = OK};
    struct deletion *deletion = req->state = arena_zero(&req->arena, sizeof(*deletion));
    struct command_delete_job *job = &deletion->command.delete_job;
    deletion->command.kind = COMMAND_DELETE_JOB;
    job->step = DELETE_JOB_BEGIN;
    /* job->job is the job's id, which complete_job_command computes later. Until then, command_check needs a
     * placeholder. */
    job->job = bytes_of_string(DELETE_JOBS_PREFIX);

    enum err err = read_body(req, job, &deletion->dry_run, &why);
    access_set_operator(req, &job->origin);
    if (err == OK && job->blocks && !access_is_unlimited(req))
        err =
            why_set(&why, ERR_FORBIDDEN,
                    "the token '%s' is limited to some channels, but 'block' concerns all channels", req->caller.name);
    if (err == OK)
        err = command_check(&deletion->command, &why);
    if (err == OK && is_case(deletion) && !node_level_is_reached(http_node(req->http), WIRE_LEVEL_2))
        err = why_set(&why, ERR_CONFLICT, "'own_prefix' needs a finished upgrade: run 'lethectl upgrade finalize'");

    if (err != OK)
        reply_problem(req, err, &why);
    else if (deletion->dry_run)
        start_count(req, &deletion->selector, /* dry_run */ true);
    else
        unmatched_find(req, &deletion->selector, /* may_give_up */ true, begin_after_names);
}
