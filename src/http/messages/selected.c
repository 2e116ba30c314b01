/* SPDX-License-Identifier: Apache-2.0 */
/* Begins the job that deletes the messages that a selector matches (deletion.h).
 *
 * The job begins with one command in every slot. The slots' leaders then delete the messages (src/node/jobs), and any
 * node can report the job (http/cluster/delete_jobs.c). A selector with an own prefix begins the two jobs of a case. */
#include "http/messages/deletion.h"

#include <stdio.h>
#include <string.h>

#include "base/job_names.h"
#include "certificate/certificate.h"
#include "http/cluster/jobs.h"
#include "http/cluster/delete_jobs.h"
#include "http/messages/delete_reply.h"
#include "http/messages/handlers.h"
#include "http/messages/unmatched.h"
#include "http/request/access.h"
#include "http/request/confirmations.h"
#include "http/request/reply.h"
#include "sys/clock.h"
#include "text/jwrite.h"
#include "wire/command.h"
#include "wire/level.h"

/* An erasure first counts the messages that match, but does not wait for that longer than this. */
enum { COUNT_MAX_MS = 1000 };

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
        jwrite_member_string(&req->out, "own_channels_job_id", deletion->job_ids[PROOF_OWN_CHANNELS]);
    jwrite_member_text(&req->out, "salt", deletion->salt);
    jwrite_member_bool(&req->out, "repeated", deletion->is_repeated);
    delete_reply_write_purged(&req->out, /* is_new */ !deletion->is_repeated);

    unmatched_write(&deletion->selector, &req->out);

    /* Only the reply to an erasure has the count. It is null if counting took too long or a slot failed. */
    if (deletion->count.is_valid)
        jwrite_member_u64(&req->out, "matching_message_count", deletion->count.walk.messages);
    else if (deletion->commands[PROOF_USER].delete_job.erases)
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

static void begin_job(struct request *req);

/* Runs when all slots have begun a job. Slot 0 learns that only after the last one, so that it keeps listing a case of
 * which only the first job has begun. */
static void on_job_begun(struct request *req, struct delete_job_start start)
{
    struct deletion *deletion = req->state;
    deletion->is_repeated |= start.is_repeated;
    deletion->has_sent |= start.has_sent;
    deletion->refusal = NULL;
    /* This request has not found what the job has deleted since. */
    if (start.is_repeated || start.unmatched_users.len > 0)
        deletion->selector.unmatched_users = start.unmatched_users;
    if (deletion->beginning == PROOF_USER) {
        delete_jobs_record_spread(req, deletion->job_ids, deletion->has_sent ? deletion->jobs_count : 0,
                                  deletion->next);
        return;
    }
    req->is_partly_applied = true; /* if the second job is refused, the first still runs */
    deletion->beginning = PROOF_USER;
    begin_job(req);
}

/* Sends the command that begins a job to all slots. The job's id depends on the salt, so the job can already exist only
 * if the client has brought its own salt. */
static void begin_in_slots(struct request *req)
{
    struct deletion *deletion = req->state;
    req->timeout_start_ms = clock_mono_ms(); /* counting must not use up the request's timeout */
    delete_jobs_begin(req, &deletion->commands[deletion->beginning], /* may_be_retry */ deletion->has_client_salt,
                      deletion->refusal, on_job_begun);
}

/* Runs when the consumers were read. Records in the job those whose filters exclude all its channels, and who therefore
 * need not confirm its deletes. Then begins the job. */
static void exclude_consumers_and_begin(struct request *req)
{
    struct deletion *deletion = req->state;
    confirmations_set_foreign(req, &deletion->commands[deletion->beginning].delete_job.selection);
    begin_in_slots(req);
}

/* Begins the job deletion->beginning in all slots. */
static void begin_job(struct request *req)
{
    struct deletion *deletion = req->state;
    struct command *command = &deletion->commands[deletion->beginning];

    /* It is not part of the id, because a retry finds fewer messages. The first job of a case has it too, so that a
     * retry can pass it on to the second. */
    if (node_level_is_reached(http_node(req->http), WIRE_LEVEL_2))
        command->delete_job.selection.unmatched_users = deletion->selector.unmatched_users;
    if (node_level_is_reached(http_node(req->http), WIRE_LEVEL_3))
        job_names_hide(&deletion->selector.selection, deletion->selector.own_prefix,
                       /* has_token */ req->caller.name != NULL, &command->delete_job.selection,
                       &command->delete_job.origin, &req->arena);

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
    struct command_delete_job *user = &deletion->commands[PROOF_USER].delete_job;
    struct command_delete_job *own = &deletion->commands[PROOF_OWN_CHANNELS].delete_job;
    deletion->commands[PROOF_OWN_CHANNELS] = deletion->commands[PROOF_USER];
    own->blocks = false;
    own->selection = selector_own_channels(&deletion->selector);
    own->selection.forget_channels = true;

    struct buf hashes = BUF_INIT;
    buf_append_bytes(&hashes, hash_command(req, deletion->salt, &deletion->commands[PROOF_USER]));
    buf_append_bytes(&hashes, hash_command(req, deletion->salt, &deletion->commands[PROOF_OWN_CHANNELS]));
    struct bytes hash = certificate_hash_salted(deletion->salt, buf_bytes(&hashes), &req->arena);
    user->selection.case_id = own->selection.case_id = bytes_of(hash.data, SELECTION_CASE_DIGITS);
    buf_done(&hashes);
}

/* Chooses the salt, and completes the commands. req->job gets the id of the first, which is that of the whole. */
static void name_jobs(struct request *req, struct deletion *deletion)
{
    if (!deletion->has_client_salt) {
        char *salt = arena_alloc(&req->arena, CERTIFICATE_SALT_DIGITS + 1);
        certificate_make_salt(salt);
        deletion->salt = salt;
    }
    deletion->jobs_count = is_case(deletion) ? 2 : 1;
    if (is_case(deletion))
        prepare_case(req, deletion);

    for (uint32_t i = deletion->jobs_count; i-- > 0;) {
        complete_job_command(req, deletion->salt, &deletion->commands[i]);
        deletion->job_ids[i] = deletion->commands[i].delete_job.job;
    }
}

/* Runs when it is known which names match nothing, or when that search was given up. */
static void begin_after_names(struct request *req)
{
    struct deletion *deletion = req->state;
    struct why why = {.err = OK};
    if (unmatched_check_strays(&deletion->selector, &why) != OK)
        deletion->refusal = memcpy(arena_alloc(&req->arena, sizeof(why)), &why, sizeof(why));

    if (deletion->counts_first)
        selected_count_try(req, &deletion->count, &deletion->selector, clock_mono_ms() + COUNT_MAX_MS, begin_job);
    else
        begin_job(req);
}

void deletion_begin(struct request *req, request_handler *next)
{
    struct deletion *deletion = req->state;
    deletion->next = next;
    /* The job for the own channels comes first, so that it counts their messages as a dry run does. */
    deletion->beginning = is_case(deletion) ? PROOF_OWN_CHANNELS : PROOF_USER;
    unmatched_find(req, &deletion->selector, /* may_give_up */ true, begin_after_names);
}

enum err deletion_read(struct request *req, struct deletion *deletion, bool is_erasure, struct why *why)
{
    struct command *command = &deletion->commands[PROOF_USER];
    struct command_delete_job *job = &command->delete_job;
    command->kind = COMMAND_DELETE_JOB;
    job->step = DELETE_JOB_BEGIN;
    job->erases = is_erasure;
    /* job->job is the job's id, which complete_job_command computes later. Until then, command_check needs a
     * placeholder. */
    job->job = bytes_of_string(DELETE_JOBS_PREFIX);

    enum err err = read_body(req, job, &deletion->dry_run, why);
    access_set_operator(req, &job->origin);
    if (err == OK && job->blocks && !access_is_unlimited(req))
        err =
            why_set(why, ERR_FORBIDDEN, "the token '%s' is limited to some channels, but 'block' concerns all channels",
                    req->caller.name);
    if (err == OK)
        err = command_check(command, why);
    if (err == OK && is_case(deletion) && !node_level_is_reached(http_node(req->http), WIRE_LEVEL_2))
        err = why_set(why, ERR_CONFLICT, "'own_prefix' needs a finished upgrade: run 'lethectl upgrade finalize'");
    if (err == OK && !deletion->dry_run)
        name_jobs(req, deletion);
    return err;
}

/* Handles POST /v1/messages:delete. Builds the command that begins the delete job, and sends it to all slots. A dry run
 * only counts the matching messages. */
void selector_delete_run(struct request *req)
{
    struct why why = {.err = OK};
    struct deletion *deletion = req->state = arena_zero(&req->arena, sizeof(*deletion));
    enum err err = deletion_read(req, deletion, /* is_erasure */ false, &why);
    deletion->counts_first = deletion->commands[PROOF_USER].delete_job.erases;

    if (err != OK)
        reply_problem(req, err, &why);
    else if (deletion->dry_run)
        selected_count_reply(req, &deletion->selector, /* dry_run */ true);
    else
        deletion_begin(req, reply_job_begun);
}
