/* SPDX-License-Identifier: Apache-2.0 */
/* PUT .../messages/{seq} and POST .../messages:edit: replaces the payload of a message.
 *
 * An edit is a command in the Raft log, and succeeds or fails when that command is applied. Even so, the handler first
 * reads the message with a linearizable read, and refuses an edit that is sure to fail. Suppose that a client retries
 * an edit after the message was deleted. Without the read, the command would write the deleted text to the disk again,
 * in the Raft log. The cluster could then not certify that the text is erased until after the next purge.
 *
 * An edit deletes the old payload, so it is recorded like a delete: with an id and an origin. */
#include <inttypes.h>
#include <string.h>

#include "http/messages/delete_reply.h"
#include "http/messages/etag.h"
#include "http/messages/handlers.h"
#include "http/messages/message_input.h"
#include "http/messages/own_id.h"
#include "http/messages/payload.h"
#include "http/request/access.h"
#include "http/request/held.h"
#include "http/request/json_fields.h"
#include "http/request/reply.h"
#include "text/jwrite.h"

struct edit_state {
    struct command command;
    bool has_expected_version; /* false: only If-Match names the version to replace */
    uint64_t message_id;
};

/* Parses the JSON body of an edit. Stores the new payload in input, the expected version and the origin in edit, and
 * "erase" in *ret_erases. The caller must check input->err too: an invalid payload is reported only there. */
static enum err read_json_body(struct request *req, struct message_input *input, struct command_edit *edit,
                               bool *ret_erases, struct why *why)
{
    /* These parameters belong in the JSON body. Only an edit with a raw body has them in the URL. */
    static const char *const members[] = {"expected_version", "erase", "reason", "operator"};
    const struct jvalue *body;
    for (size_t i = 0; i < ARRAY_LEN(members); i++)
        if (query_has(&req->query, members[i]))
            return why_set(why, ERR_BAD_PARAMETER, "'%s' is only allowed in the query if the body is not JSON",
                           members[i]);

    enum err err = jvalue_parse(req->body, /* depth of the tree */ 1, &req->arena, &body, why);
    if (err != OK)
        return err;
    if (message_input_read_json(req, body, /* with_channel */ false, input) != OK)
        return OK;

    err = json_fields_bool(body, "erase", ret_erases, why);
    if (err == OK)
        err = json_fields_texts(body, delete_origin_given(&edit->origin), why);
    if (err != OK)
        return err;

    /* The edit adds 1 to the version, so the highest version cannot be replaced. */
    return json_fields_number(body, "expected_version", 1, MESSAGE_VERSION_MAX - 1, &edit->expected_version,
                              /* ret_has */ NULL, why);
}

/* Builds the edit's command, state->command, from the request. A request has one of two forms. Either the body is JSON,
 * with the new payload and the parameters. Or the body is the raw payload, and the parameters are in the query. */
static enum err read_command(struct request *req, struct edit_state *state, struct why *why)
{
    struct command *command = &state->command;
    struct command_edit *edit = &command->edit;
    struct message_input input = {.err = OK};
    bool erases = false;
    enum err err = OK;
    if (req->body_form != BODY_IS_RAW)
        err = read_json_body(req, &input, edit, &erases, why);
    else if (message_input_read_raw(req, &input) == OK)
        err = query_number(&req->query, "expected_version", 1, MESSAGE_VERSION_MAX - 1, &edit->expected_version, why);

    if (input.err != OK) {
        *why = *input.why;
        return input.err;
    }
    if (err != OK)
        return err;

    /* An edit must name the version that it replaces, so that a late retry cannot bring a replaced payload back. */
    bool has_etag = req->headers.if_match != NULL && strcmp(req->headers.if_match, "*") != 0;
    state->has_expected_version = edit->expected_version != 0;
    if (!state->has_expected_version && !has_etag)
        return why_set(
            why, ERR_BAD_PARAMETER,
            "'expected_version' is missing: it is 1 if the message was never edited. Or send the ETag of the "
            "message as 'If-Match'");

    /* If the client sent only If-Match, the version is still 0, which command_check would refuse. Use 1 until
     * check_and_send_edit knows the real version. */
    edit->expected_version = MAX(edit->expected_version, 1);

    /* With a raw body, erase, operator and reason are in the query. With JSON, the query has none of them, and these
     * calls leave the values from the body unchanged. */
    err = query_bool(&req->query, "erase", &erases, why);
    if (err == OK)
        err = query_texts(&req->query, delete_origin_given(&edit->origin), why);
    if (err != OK)
        return err;

    command->kind = COMMAND_EDIT;
    command->flags = erases ? COMMAND_ERASE : 0;
    edit->channel = req->channel;
    edit->seq = 1; /* for command_check; read_message sets the real one */
    edit->payload = input.message.payload;
    edit->payload_encoding = input.message.payload_encoding;
    memcpy(edit->salt, input.message.salt, sizeof(edit->salt));
    edit->origin.request_id = bytes_of_string(req->id);
    access_set_operator(req, &edit->origin);
    return command_check(command, why);
}

/* Replies with err. version is the message's current one; only ERR_VERSION_MISMATCH reports it. */
static void refuse_edit(struct request *req, enum err err, uint64_t version)
{
    struct why why = {.err = OK};
    if (err == ERR_VERSION_MISMATCH)
        why_set(&why, err, "%s does not match: the version is %" PRIu64,
                req->headers.if_match != NULL ? "'If-Match' or 'expected_version'" : "'expected_version'", version);
    reply_problem_begin(req, err, &why);
    if (err == ERR_VERSION_MISMATCH)
        jwrite_member_u64(&req->out, "version", version);
    reply_problem_end(req);
}

/* Replies to an edit that has succeeded, with the message's new version and ETag. "delete_id" identifies the delete of
 * the old payload. */
static void reply_edited(struct request *req, const struct msg_edit_result *result)
{
    const struct edit_state *state = req->state;
    struct msg_message edited = {.message_id = state->message_id};
    struct buf *out = &req->out;

    /* A message's ETag depends only on its id and its last edit, so `edited` needs no other fields. */
    edited.body.edits = (uint32_t)(result->version - 1);
    edited.body.edited_ms = result->edited_ms;
    etag_set_message(req, &edited, /* is_raw */ false);

    buf_put_u8(out, '{');
    jwrite_member_u64(out, "channel_type", req->channel.type);
    jwrite_member_string(out, "channel_id", req->channel.id);
    jwrite_member_u64(out, "message_seq", req->number);
    jwrite_member_u64(out, "version", result->version);
    jwrite_member_u64(out, "edited_at", result->edited_ms);
    jwrite_member_bool(out, "duplicate", result->duplicate);
    buf_printf(out, ",\"delete_id\":\"%u-%" PRIu64 "\"", req->slot, result->delete_index);
    delete_reply_write_purged(out, /* is_new */ !result->duplicate);
    jwrite_member_u64(out, "slot", req->slot);
    jwrite_member_u64(out, "log_index", result->delete_index);
    buf_put_u8(out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

static void reply_after_command(struct request *req)
{
    struct msg_result *result = req->call.result; /* NULL if the call has failed */
    reply_set_applied_header(req, req->call.applied_index);
    if (reply_calls_error(req))
        return;

    /* Deletes and edits share one field for the name of the legal hold that refused them: result->deleted.hold. */
    if (result->edited.err == ERR_HELD)
        held_problem(req, result->deleted.hold, "the message was not edited");
    else if (result->edited.err != OK)
        refuse_edit(req, result->edited.err, result->edited.version);
    else
        reply_edited(req, &result->edited);
    msg_result_free(result);
}

/* Continues after the message was read: refuses an edit that is sure to fail, or sends the command. */
static void check_and_send_edit(struct request *req)
{
    struct edit_state *state = req->state;
    struct command_edit *edit = &state->command.edit;
    struct msg_answer answer;
    struct why why = {.err = OK};
    if (reply_calls_error(req))
        return;

    enum err err = request_answer(req, &req->call, /* query */ 0, &answer, &why);
    /* A failed query may leave answer.applied_index at 0; the index at which the read call ended is used then. */
    reply_set_applied_header(req, answer.applied_index != 0 ? answer.applied_index : req->call.applied_index);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    if (answer.message.body.state == MESSAGE_OPEN) {
        refuse_edit(req, ERR_MESSAGE_OPEN, /* version */ 0);
        return;
    }

    uint64_t version = message_version(&answer.message.body);
    bool etag_matches = etag_matches_message(req, &answer.message); /* also true without If-Match */

    /* The command needs a version number, even if the client sent only If-Match. If the ETag matches, the client means
     * the current version. If not, the client may be retrying an edit that has succeeded and so changed the ETag. That
     * edit replaced version - 1, so assume this number. is_retry below tests the guess by comparing the payloads. */
    if (!state->has_expected_version)
        edit->expected_version = etag_matches ? version : version - 1;

    /* Normally an edit must replace the current version. A retry of the last edit is accepted too, and is answered as a
     * duplicate. It names the previous version, and brings the payload that the message already has. */
    bool is_retry = version > 1 && version == edit->expected_version + 1 &&
                    payload_is_same(&answer.message.body, edit->payload_encoding, edit->payload);
    if (is_retry) /* the replicas compare bytes */
        edit->payload = answer.message.body.payload;
    bool replaces_current = etag_matches && version == edit->expected_version && version < MESSAGE_VERSION_MAX;
    if (!replaces_current && !is_retry) {
        refuse_edit(req, ERR_VERSION_MISMATCH, version);
        return;
    }

    state->message_id = answer.message.message_id; /* for the ETag of the reply */
    request_prepare_command(req, &req->call, req->slot, command_encode(&state->command));
    request_wait_calls(req, &req->call, 1, reply_after_command);
}

/* Reads the message with the seq req->number. check_and_send_edit and reply_after_command follow. */
static void read_message(struct request *req, const struct msg_message *found)
{
    struct edit_state *state = req->state;
    (void)found;
    state->command.edit.seq = req->number;
    request_ask(req, MSG_QUERY_MESSAGE)->number = req->number;
    request_prepare_read(req, &req->call, req->slot, NODE_LINEARIZABLE);
    request_wait_calls(req, &req->call, 1, check_and_send_edit);
}

static enum err read_request(struct request *req, struct why *why)
{
    struct edit_state *state = req->state = arena_zero(&req->arena, sizeof(*state));

    /* An edit deletes one payload and writes another. The route has checked only the role for deleting. */
    enum err err = access_check_channel_role(req, ROLE_WRITE, why);
    return err == OK ? read_command(req, state, why) : err;
}

void edit_run(struct request *req)
{
    struct why why = {.err = OK};
    enum err err = read_request(req, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    else
        read_message(req, /* found */ NULL);
}

void edit_by_id_run(struct request *req)
{
    struct why why = {.err = OK};
    struct own_id id;
    enum err err = read_request(req, &why);
    if (err == OK)
        err = own_id_read_query(req, &id, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    else
        own_id_find(req, &id, /* options */ NULL, read_message);
}
