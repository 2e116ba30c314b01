/* SPDX-License-Identifier: Apache-2.0 */
/* Counts the messages of a user (`from_uid`) or of a selector, and begins the job that deletes them. Also lists and
 * removes blocks, which keep a user from sending.
 *
 * The job begins with one command in every slot. The slots' leaders then delete the messages (src/node/erasure), and
 * any node can report the job (http/cluster/user_jobs.c). */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "certificate/certificate.h"
#include "http/cluster/jobs.h"
#include "http/cluster/user_jobs.h"
#include "http/messages/handlers.h"
#include "http/messages/selector.h"
#include "http/messages/user_walk.h"
#include "http/request/access.h"
#include "http/request/reply.h"
#include "http/request/slot_commands.h"
#include "http/request/slot_scan.h"
#include "text/jwrite.h"

/* ---- counts ----------------------------------------------------------------------------------- */
enum { EXAMPLES_MAX = 10 };

struct count_state {
    struct slot_scan scan; /* must be the first member */
    struct user_walk walk;
    uint64_t bytes;
    bool is_blocked, dry_run;
    struct channel examples[EXAMPLES_MAX]; /* the first channels; in the arena */
};

static void ask(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    const struct count_state *state = (const struct count_state *)scan;
    (void)limit; /* the answer is a count */
    *ret = (struct msg_query){.kind = MSG_QUERY_USER, .slot = slot, .user = state->walk.query};
    ret->user.slot = slot;
    if (slot != scan->at) {
        ret->user.next = (struct channel){0};
        ret->user.next_seq = 0;
    }
}

static enum err visit(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct count_state *state = (struct count_state *)scan;
    struct msg_answer answer;
    struct arena arena;
    arena_init(&arena);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    if (err == OK) {
        const struct msg_user *found = &answer.user;
        for (uint32_t i = 0; i < found->channels_count; i++) {
            struct channel channel = found->channels[i].channel;
            if (user_walk_enter(&state->walk, channel) && state->walk.channels <= EXAMPLES_MAX)
                state->examples[state->walk.channels - 1] =
                    (struct channel){channel.type, arena_copy(&req->arena, channel.id)};
            state->walk.messages += found->channels[i].count;
            state->bytes += found->channels[i].bytes;
        }
        state->is_blocked |= found->is_blocked;
        scan->more = found->more;
        user_walk_pass(&state->walk, found);
    }
    arena_done(&arena);
    return err;
}

static void write_examples(const struct count_state *state, struct buf *out)
{
    jwrite_key(out, "example_channels");
    buf_put_u8(out, '[');
    for (uint32_t i = 0; i < MIN(state->walk.channels, EXAMPLES_MAX); i++) {
        buf_append_string(out, i == 0 ? "{" : ",{");
        jwrite_member_u64(out, "channel_type", state->examples[i].type);
        jwrite_member_string(out, "channel_id", state->examples[i].id);
        buf_put_u8(out, '}');
    }
    buf_put_u8(out, ']');
}

static void write_counts(struct request *req)
{
    const struct count_state *state = req->state;
    struct buf *out = &req->out;
    bool is_of_user = req->name.len > 0;
    buf_put_u8(out, '{');
    if (state->dry_run)
        jwrite_member_bool(out, "dry_run", true);
    else if (is_of_user)
        jwrite_member_string(out, "from_uid", req->name);
    jwrite_member_u64(out, "messages", state->walk.messages);
    jwrite_member_u64(out, "channels", state->walk.channels);
    jwrite_member_u64(out, "bytes", state->bytes);
    if (!is_of_user)
        write_examples(state, out);
    else if (!state->dry_run)
        jwrite_member_bool(out, "blocked", state->is_blocked);
    buf_put_u8(out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

static void count(struct request *req, const struct selection *selection, bool dry_run)
{
    struct count_state *state = req->state = arena_zero(&req->arena, sizeof(*state));
    state->scan = (struct slot_scan){.end = node_slot_count(http_node(req->http)),
                                     .consistency = NODE_LINEARIZABLE,
                                     .left = 1,
                                     .ask = ask,
                                     .visit = visit,
                                     .finish = write_counts,
                                     .is_unbounded = true};
    state->walk.query = (struct msg_user_query){.selection = *selection, .wants = MSG_USER_COUNTS};
    state->dry_run = dry_run;
    req->is_long = true; /* counting reads every message of the matching channels */
    slot_scan_start(req);
}

void user_run(struct request *req)
{
    count(req, &(struct selection){.from_uid = req->name}, false);
}

void selector_count_run(struct request *req)
{
    struct why why = {.err = OK};
    struct selection selection = {0};
    const struct jvalue *body;
    enum err err = selector_of_body(req, &body, &selection, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    else
        count(req, &selection, false);
}

/* ---- deletes ---------------------------------------------------------------------------------- */
typedef enum err job_reader(struct request *req, struct command_user_deletion *ret, bool *ret_dry_run, struct why *why);

/* Validates the client's salt, and stores it in req->salt. before is the text of 'before', if any. It must be an
 * absolute time: the job id is a hash of the salt and the request, so a relative time would give a retry another id. */
static enum err take_salt(struct request *req, struct bytes salt, struct bytes before, struct why *why)
{
    if (before.len > 0 && before.data[0] == '-')
        return why_set(why, ERR_BAD_PARAMETER,
                       "with a 'salt', 'before' must be an absolute time, so that a retry continues the same job: "
                       "give RFC 3339 or milliseconds since 1970");
    if (!certificate_is_salt(salt))
        return why_set(why, ERR_BAD_PARAMETER, "'salt' must be %d random hex digits in lower case",
                       CERTIFICATE_SALT_DIGITS);
    req->salt = arena_string(&req->arena, salt);
    return OK;
}

static enum err read_query(struct request *req, struct command_user_deletion *ret, bool *ret_dry_run, struct why *why)
{
    struct bytes salt, before;
    enum err err = query_texts(&req->query, delete_origin_given(&ret->origin), why);
    if (err == OK)
        err = query_bool(&req->query, "dry_run", ret_dry_run, why);
    if (err == OK)
        err = query_bool(&req->query, "erase", &ret->erases, why);
    if (err == OK)
        err = query_bool(&req->query, "block", &ret->blocks, why);
    if (err == OK)
        err = query_bool(&req->query, "forget_channels", &ret->selection.forget_channels, why);
    if (query_find(&req->query, "salt", &salt) && err == OK)
        err = take_salt(req, salt, query_find(&req->query, "before", &before) ? before : BYTES_NONE, why);
    return err == OK ? selector_of_user(req, &ret->selection, why) : err;
}

static struct bytes string_or_none(const struct jvalue *value)
{
    return value != NULL && value->kind == JVALUE_STRING ? value->string : BYTES_NONE;
}

static enum err read_body(struct request *req, struct command_user_deletion *ret, bool *ret_dry_run, struct why *why)
{
    const struct jvalue *body;
    enum err err = selector_of_body(req, &body, &ret->selection, why);
    if (err == OK)
        err = json_fields_texts(body, delete_origin_given(&ret->origin), why);
    if (err == OK)
        err = json_fields_bool(body, "dry_run", ret_dry_run, why);
    if (err == OK)
        err = json_fields_bool(body, "erase", &ret->erases, why);
    if (err == OK)
        err = json_fields_bool(body, "block", &ret->blocks, why);
    if (err == OK)
        err = json_fields_bool(body, "forget_channels", &ret->selection.forget_channels, why);
    const struct jvalue *salt = err == OK ? jvalue_find(body, "salt") : NULL;
    return salt == NULL ? err : take_salt(req, string_or_none(salt), string_or_none(jvalue_find(body, "before")), why);
}

/* Replies with the job's id and salt. No node stores the salt, so the client must keep it. */
static void begun(struct request *req)
{
    jobs_set_location(req, req->job);
    buf_put_u8(&req->out, '{');
    jwrite_member_text(&req->out, "id", req->job);
    jwrite_member_text(&req->out, "salt", req->salt);
    buf_put_u8(&req->out, '}');
    reply_send(req, 202, MEDIA_JSON);
}

/* Derives the job id from the salt and the command. So a repeated request continues the same job, and a different
 * request cannot. */
static void name_job(struct request *req, struct command *command)
{
    struct command_user_deletion *deletion = &command->user_deletion;
    deletion->selection.names_hash = certificate_hash_names(req->salt, &deletion->selection, &req->arena);
    struct blob *encoded = command_encode(command);
    struct bytes hash = certificate_hash_salted(req->salt, blob_bytes(encoded), &req->arena);
    blob_unref(encoded);
    (void)snprintf(req->job, sizeof(req->job), USER_JOBS_PREFIX "%.*s", USER_JOBS_DIGITS, (const char *)hash.data);
    deletion->job = bytes_of_string(req->job);
    /* set after the hash, so that the id does not depend on the kind of token */
    command->flags = access_is_unlimited(req) ? 0 : COMMAND_LIMITED;
    access_set_token_prefix(req, &deletion->selection);
}

static void begin_job(struct request *req, job_reader *read)
{
    struct why why = {.err = OK};
    bool dry_run = false;
    struct command *command = arena_zero(&req->arena, sizeof(*command));
    struct command_user_deletion *deletion = &command->user_deletion;
    command->kind = COMMAND_USER_DELETION;
    deletion->step = USER_DELETION_BEGIN;
    deletion->job = bytes_of_string(USER_JOBS_PREFIX); /* placeholder for command_check; name_job sets the id */
    enum err err = read(req, deletion, &dry_run, &why);
    access_set_operator(req, &deletion->origin);
    if (err == OK && deletion->blocks && !access_is_unlimited(req))
        err =
            why_set(&why, ERR_FORBIDDEN,
                    "the token '%s' is limited to some channels, but 'block' concerns all channels", req->caller.name);
    if (err == OK)
        err = command_check(command, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
    } else if (dry_run) {
        count(req, &deletion->selection, true);
    } else if (req->salt != NULL) {
        name_job(req, command);
        user_jobs_continue(req, command, begun);
    } else {
        char *salt = arena_alloc(&req->arena, CERTIFICATE_SALT_DIGITS + 1);
        certificate_make_salt(salt);
        req->salt = salt;
        name_job(req, command);
        slot_commands_send(req, command, begun);
    }
}

void user_delete_run(struct request *req)
{
    begin_job(req, read_query);
}

void selector_delete_run(struct request *req)
{
    begin_job(req, read_body);
}

/* ---- blocks ----------------------------------------------------------------------------------- */
struct blocks_state {
    struct slot_scan scan; /* must be the first member */
    struct bytes *users;   /* in the arena; ascending */
    uint32_t count, capacity;
};

static void ask_jobs(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret)
{
    (void)scan;
    (void)limit;
    *ret = (struct msg_query){.kind = MSG_QUERY_USER_DELETIONS, .slot = slot};
}

static int compare_names(const void *a, const void *b)
{
    return bytes_compare(*(const struct bytes *)a, *(const struct bytes *)b);
}

/* Adds the users that one slot blocks. Slots differ only while a block begins or ends, so most add nothing new. */
static enum err add_blocks(struct request *req, struct slot_scan *scan, struct why *why)
{
    struct blocks_state *state = (struct blocks_state *)scan;
    struct msg_answer answer;
    struct arena arena;
    uint32_t sorted = state->count;
    arena_init(&arena);
    enum err err = slot_scan_answer(req, scan, &arena, &answer, why);
    for (uint32_t i = 0; err == OK && i < answer.user_deletions.count; i++) {
        const struct msg_user_deletion *job = &answer.user_deletions.items[i];
        const struct bytes *name = &job->selection.from_uid;
        if (!job->blocks || (sorted > 0 && bsearch(name, state->users, sorted, sizeof(*name), compare_names) != NULL))
            continue;
        if (state->count == state->capacity)
            state->users = arena_grow(&req->arena, state->users, state->count, &state->capacity, sizeof(*name));
        state->users[state->count++] = arena_copy(&req->arena, *name);
    }
    if (state->count > sorted)
        qsort(state->users, state->count, sizeof(*state->users), compare_names);
    arena_done(&arena);
    scan->more = false;
    return err;
}

static void write_blocks(struct request *req)
{
    const struct blocks_state *state = req->state;
    buf_append_string(&req->out, "{\"blocks\":[");
    for (uint32_t i = 0; i < state->count; i++) {
        if (i > 0 && bytes_is_equal(state->users[i], state->users[i - 1]))
            continue; /* several jobs block this user */
        buf_append_string(&req->out, i == 0 ? "{" : ",{");
        jwrite_member_string(&req->out, "from_uid", state->users[i]);
        buf_put_u8(&req->out, '}');
    }
    buf_append_string(&req->out, "]}");
    reply_send(req, 200, MEDIA_JSON);
}

void blocks_run(struct request *req)
{
    struct blocks_state *state = req->state = arena_zero(&req->arena, sizeof(*state));
    state->scan = (struct slot_scan){.end = node_slot_count(http_node(req->http)),
                                     .consistency = NODE_LINEARIZABLE,
                                     .left = 1,
                                     .ask = ask_jobs,
                                     .visit = add_blocks,
                                     .finish = write_blocks};
    req->is_long = true;
    slot_scan_start(req);
}

static void unblocked(struct request *req)
{
    buf_put_u8(&req->out, '{');
    jwrite_member_string(&req->out, "from_uid", req->name);
    jwrite_member_bool(&req->out, "blocked", false);
    buf_put_u8(&req->out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

void user_unblock_run(struct request *req)
{
    struct command *command = arena_zero(&req->arena, sizeof(*command));
    command->kind = COMMAND_USER_DELETION;
    command->user_deletion.step = USER_DELETION_UNBLOCK;
    command->user_deletion.selection.from_uid = req->name;
    slot_commands_send(req, command, unblocked);
}
