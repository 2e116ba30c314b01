/* SPDX-License-Identifier: Apache-2.0 */
/* POST /v1/channels/{channel_type}/{channel_id}/messages: sends one message with one command, and replies when the
 * command is applied. message_input.c parses the message. */
#include "http/messages/send.h"

#include <string.h>

#include "base/utf8.h"
#include "http/messages/grow.h"
#include "http/messages/handlers.h"
#include "http/messages/message_input.h"
#include "text/jwrite.h"
#include "http/request/reply.h"
#include "http/request/route.h"
#include "text/words.h"

/* Sets Location to the new message: the request's path up to "/messages", and the seq. */
static void set_location(struct request *req, uint64_t seq)
{
    char buffer[DIGITS_SIZE];
    const char *digits = digits_of(seq, buffer);
    size_t len = req->path.raw.len;
    while (req->path.raw.data[len - 1] != '/')
        len--;
    len += strlen("messages");
    char *location = arena_alloc(&req->arena, len + 1 + DIGITS_SIZE);
    memcpy(location, req->path.raw.data, len);
    location[len] = '/';
    memcpy(location + len + 1, digits, strlen(digits) + 1);
    req->location = location;
}

/* Replies that the message was not stored, for the reason that the command's result gives. */
static void reply_refusal(struct request *req, const struct send *send, const struct msg_append_result *result)
{
    struct why why;
    message_input_explain(&send->item, result, /* in_batch */ false, &why);
    /* The channel's last seq is not the expected one. If the client has stated that seq as an ETag in If-Match, replace
     * the explanation by one about that header. */
    if (result->err == ERR_SEQ_MISMATCH && send->if_match.kind == ETAG_EXACT)
        etag_mismatch(result->last_seq, &why);

    reply_problem_begin(req, result->err, &why);
    if (result->err == ERR_SEQ_MISMATCH)
        jwrite_member_u64(&req->out, "last_seq", result->last_seq);
    reply_problem_end(req);
}

/* 201 for a new message, and 200 for the retry of one that is already stored. */
void send_reply(struct request *req, const struct msg_append_result *result)
{
    const struct send *send = req->state;
    if (result->err != OK) {
        reply_refusal(req, send, result);
        return;
    }

    buf_put_u8(&req->out, '{');
    message_input_write_result(&req->out, &send->item, /* with_channel */ true, result);
    buf_put_u8(&req->out, '}');
    set_location(req, result->seq);
    if (req->route->takes_if_match)
        etag_set_sent(req, &send->if_match, result);
    reply_send(req, result->duplicate ? 200 : 201, MEDIA_JSON);
}

static void append_or_reply(struct request *req);

/* Runs when the command has ended. A send with the client_msg_no of an open message stops that with its payload, and
 * then counts as a retry. */
static void reply_after_append(struct request *req)
{
    const struct send *send = req->state;
    struct msg_result *result = req->call.result;
    reply_set_applied_header(req, req->call.applied_index);
    if (reply_calls_error(req))
        return;

    assert(result != NULL && result->appends_count == 1);
    const struct msg_append_result *append = &result->appends[0];
    if (append->err == ERR_MESSAGE_OPEN)
        grow_stop_by_send(req, append->seq, &send->item.message, append_or_reply);
    else
        send->on_result(req, append);
    msg_result_free(result);
}

/* Parses the message of the request. A JSON body has all fields of the message. A raw body
 * (application/octet-stream) is only the payload, and the other fields are query parameters. */
static enum err read_item(struct request *req, struct message_input *item, struct why *why)
{
    if (req->body_form == BODY_IS_RAW) {
        enum err err = message_input_read_raw(req, item);
        if (err != OK)
            *why = *item->why;
        return err;
    }

    /* The route accepts parameters such as `from_uid` in the query, for use with a raw body. With a JSON body they
     * would be silently ignored, so refuse them. route->members lists the names that belong in the body. */
    for (uint32_t i = 0; i < req->query.count; i++) {
        struct bytes name = req->query.items[i].name;
        if (words_has(req->route->members, name))
            return why_set(why, ERR_BAD_PARAMETER, "'%.*s' is only allowed in the query if the body is not JSON",
                           (int)name.len, (const char *)name.data);
    }

    const struct jvalue *value = NULL;
    enum err err = jvalue_parse(req->body, /* node_depth */ 1, &req->arena, &value, why);
    if (err == OK && value->kind == JVALUE_ARRAY)
        return why_set(
            why, ERR_BAD_PARAMETER,
            "the body must be a JSON object; send several messages to messages:batch, as {\"messages\":[...]}");
    if (err == OK) {
        err = message_input_read_json(req, value, /* with_channel */ false, item);
        if (err != OK)
            *why = *item->why;
    }
    return err;
}

/* Uses the header Idempotency-Key, if there is one, as the client_msg_no. Quotes around it are optional: the
 * header's specification has them, but most clients do not. */
static enum err read_idempotency_key(const struct request *req, struct bytes *client_msg_no, struct why *why)
{
    if (req->headers.idempotency_key == NULL)
        return OK;
    struct bytes key = bytes_of_string(req->headers.idempotency_key);
    if (key.len >= 2 && key.data[0] == '"' && key.data[key.len - 1] == '"')
        key = bytes_of(key.data + 1, key.len - 2);

    if (key.len == 0 || key.len > MESSAGE_CLIENT_MSG_NO_MAX_BYTES || !utf8_is_valid(key) || utf8_has_control(key))
        return why_set(why, ERR_BAD_PARAMETER,
                       "'Idempotency-Key' must have 1 to %d bytes of UTF-8 without control characters",
                       MESSAGE_CLIENT_MSG_NO_MAX_BYTES);
    if (client_msg_no->len > 0 && !bytes_is_equal(*client_msg_no, key))
        return why_set(why, ERR_BAD_PARAMETER, "'Idempotency-Key' is the 'client_msg_no', so they must not differ");

    *client_msg_no = key;
    return OK;
}

/* Sends the command that appends the message. After an error nothing was sent, and the caller must reply.
 *
 * The client's conditions (expected_last_seq and If-Match) go into the command, and are checked when it is applied. So
 * no other write can come between the check and the append. Checking them here would also refuse the retry of a
 * successful send, because the first try has raised the channel's last seq. */
static enum err start_append(struct request *req, struct send *send, struct why *why)
{
    struct message_input *item = &send->item;
    if (item->erased != MSG_NOT_ERASED)
        return ERR_ERASED;

    struct command_part part = {.channel = item->channel,
                                .has_expected_last_seq = item->has_expected_last_seq,
                                .expected_last_seq = item->expected_last_seq,
                                .messages = &item->message,
                                .originals = message_input_has_original(item) ? &item->original : NULL,
                                .messages_count = 1};
    enum err err = etag_add_condition(&send->if_match, &part, why);
    if (err != OK)
        return err;

    struct command command = {.kind = COMMAND_APPEND,
                              .flags = etag_append_flags(req, &send->if_match),
                              .append = {.parts = &part, .parts_count = 1}};
    if (item->message.question_seq != 0)
        command.flags |= COMMAND_YIELDS;
    erased_check_stamp(&send->erased, &command);
    request_date_append(req, &command);
    request_prepare_command(req, &req->call, req->slot, command_encode(&command));
    request_wait_calls(req, &req->call, 1, reply_after_append);
    return OK;
}

static void append_or_reply(struct request *req)
{
    struct why why = {.err = OK};
    enum err err = start_append(req, req->state, &why);
    if (err != OK)
        reply_problem(req, err, &why);
}

void send_submit(struct request *req, struct send *send)
{
    send->erased.items = &send->item;
    send->erased.count = 1;
    send->erased.next = append_or_reply;
    erased_check_start(req, &send->erased);
}

/* Handles a send: parses the message and its headers, and submits the command. reply_after_append replies. */
void send_run(struct request *req)
{
    struct why why = {.err = OK};
    struct send *send = req->state = arena_alloc(&req->arena, sizeof(*send));
    enum err err = read_item(req, &send->item, &why);
    if (err == OK)
        err = read_idempotency_key(req, &send->item.message.client_msg_no, &why);
    if (err == OK)
        err = etag_parse_if_match(req, &send->if_match, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    send->on_result = send_reply;
    send_submit(req, send);
}
