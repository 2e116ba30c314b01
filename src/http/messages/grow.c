/* SPDX-License-Identifier: Apache-2.0 */
/* POST .../messages/{seq}:append and :close, for open messages (msg/apply/grow.c).
 *
 * Usually one command does all. The message is read only in three cases. A final payload must be compared with the text.
 * A node that has not heard of level 3 needs an open message as proof that all nodes know these commands.
 * And the leader refuses a message that is not open without saying why, so the read finds the reason: the message may
 * be deleted, or closed, perhaps by an earlier attempt of this request. */
#include "http/messages/grow.h"

#include <inttypes.h>
#include <string.h>

#include "http/messages/handlers.h"
#include "http/messages/message_input.h"
#include "http/messages/payload.h"
#include "http/request/access.h"
#include "http/request/held.h"
#include "http/request/json_fields.h"
#include "http/request/reply.h"
#include "http/request/route.h"
#include "text/jwrite.h"
#include "wire/level.h"

enum {
    COMMANDS_MAX = 4, /* of one request; a final payload is tried again if the text has grown since it was read */
    /* Each append costs a round of Raft, and writes the whole row again. So a longer text gets longer pauses. */
    PAUSE_MIN_MS = 200,
    PAUSE_MAX_MS = 900,
    BYTES_PER_PAUSE_MS = 256
};

struct growing {
    struct command command;
    bool has_offset, has_payload; /* what the client has given */
    uint32_t commands_count;
    request_handler *after_send; /* set by grow_stop_by_send */
    void *send_state;
};

static void read_message(struct request *req);

/* Hands the request back to the send, if it is one. */
static bool resume_send(struct request *req)
{
    const struct growing *growth = req->state;
    if (growth->after_send == NULL)
        return false;
    req->state = growth->send_state;
    growth->after_send(req);
    return true;
}

static void reply_grown(struct request *req, uint64_t length, bool is_duplicate)
{
    const struct growing *growth = req->state;
    buf_put_u8(&req->out, '{');
    jwrite_member_u64(&req->out, "message_seq", growth->command.grow.seq);
    jwrite_member_u64(&req->out, "length", length);
    jwrite_member_bool(&req->out, "duplicate", is_duplicate);
    if (growth->command.kind == COMMAND_GROW)
        jwrite_member_u64(&req->out, "pause_ms", MIN(PAUSE_MIN_MS + length / BYTES_PER_PAUSE_MS, PAUSE_MAX_MS));
    buf_put_u8(&req->out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

static void refuse_offset(struct request *req, uint64_t length)
{
    const struct growing *growth = req->state;
    struct why why;
    why_set(&why, ERR_OFFSET_MISMATCH,
            "the text at the offset %" PRIu64 " does not continue the message, which has %" PRIu64 " bytes",
            growth->command.grow.offset, length);
    reply_problem_begin(req, why.err, &why);
    jwrite_member_u64(&req->out, "length", length);
    reply_problem_end(req);
}

static void on_applied(struct request *req)
{
    const struct growing *growth = req->state;
    struct msg_result *result = req->call.result;
    if (req->call.err == ERR_MESSAGE_CLOSED) {
        read_message(req);
        return;
    }
    reply_set_applied_header(req, req->call.applied_index);
    if (reply_calls_error(req))
        return;

    const struct msg_edit_result grown = result->edited;
    if (grown.err == ERR_HELD)
        held_problem(req, result->deleted.hold, "the text of the message was not replaced");
    msg_result_free(result);
    if (grown.err == ERR_HELD)
        return;

    if (grown.err == ERR_OFFSET_MISMATCH && growth->has_offset)
        refuse_offset(req, grown.length);
    else if (grown.err == ERR_USER_BLOCKED)
        reply_problem(req, grown.err, /* why */ NULL);
    else if (grown.err != OK)
        read_message(req);
    else if (!resume_send(req))
        reply_grown(req, grown.length, grown.duplicate);
}

static void send_command(struct request *req)
{
    struct growing *growth = req->state;
    struct why why;
    if (++growth->commands_count > COMMANDS_MAX) {
        reply_problem(req, why_set(&why, ERR_BUSY, "the message changes too fast: try again"), &why);
        return;
    }
    request_prepare_command(req, &req->call, req->slot, command_encode(&growth->command));
    request_wait_calls(req, &req->call, 1, on_applied);
}

static bool contains(struct bytes whole, struct bytes text)
{
    return text.len == 0 || (whole.len >= text.len && memmem(whole.data, whole.len, text.data, text.len) != NULL);
}

static bool has_string_with(const struct jvalue *root, struct bytes text)
{
    const struct jvalue *pending[JVALUE_MAX_DEPTH + 2] = {root}; /* for each level, the next value */
    for (uint32_t levels = 1; levels > 0;) {
        const struct jvalue *value = pending[--levels];
        if (value->kind == JVALUE_STRING && contains(value->string, text))
            return true;
        if (value->next != NULL)
            pending[levels++] = value->next;
        if (value->first != NULL)
            pending[levels++] = value->first;
    }
    return false;
}

/* Whether the final payload has all of `text`, so that nothing is destroyed. JSON that is too large to search has not. */
static bool payload_keeps(struct request *req, const struct command_grow *grow, struct bytes text)
{
    if (grow->payload_encoding != PAYLOAD_JSON || text.len == 0)
        return contains(grow->text, text);

    const struct jvalue *root;
    struct arena arena = request_new_arena(req);
    bool ret = jvalue_parse(grow->text, JVALUE_MAX_DEPTH - 1, &arena, &root, /* why */ NULL) == OK &&
               has_string_with(root, text);
    arena_done(&arena);
    return ret;
}

/* Sends the CLOSE with a final payload for a message that has this text. */
static void close_with_payload(struct request *req, struct bytes text)
{
    struct growing *growth = req->state;
    struct command_grow *grow = &growth->command.grow;
    struct why why = {.err = OK};
    if (growth->has_offset && grow->offset != text.len) {
        refuse_offset(req, text.len);
        return;
    }

    /* Whether the payload has the text says something about that text, so only a reader may find out. */
    enum err err = access_check_channel_role(req, ROLE_READ, &why);
    grow->offset = text.len;
    grow->form = payload_keeps(req, grow, text) ? GROW_WRAPS : GROW_REPLACES;
    if (err == OK && grow->form == GROW_REPLACES)
        err = access_check_channel_role(req, ROLE_DELETE, &why);
    grow->origin.request_id = bytes_of_string(req->id);
    access_set_operator(req, &grow->origin);
    if (err == OK)
        send_command(req);
    else
        reply_problem(req, err, &why);
}

/* Whether the request is a close whose outcome the message already has. */
static bool is_repeated_close(const struct growing *growth, const struct message_body *message)
{
    const struct command_grow *grow = &growth->command.grow;
    struct bytes payload = message->payload;
    if (growth->command.kind != COMMAND_CLOSE || message->state != grow->state)
        return false;
    if (growth->has_payload)
        return payload_is_same(message, grow->payload_encoding, grow->text);
    return !growth->has_offset || (grow->offset + grow->text.len == payload.len &&
                                   bytes_is_equal(bytes_of(payload.data + grow->offset, grow->text.len), grow->text));
}

static void on_read(struct request *req)
{
    const struct growing *growth = req->state;
    struct why why = {.err = OK};
    struct msg_answer answer;
    if (reply_calls_error(req))
        return;

    enum err err = request_answer(req, &req->call, /* query */ 0, &answer, &why);
    const struct message_body *message = &answer.message.body;
    if (err == OK && message->state == MESSAGE_OPEN) {
        if (growth->has_payload)
            close_with_payload(req, message->payload);
        else
            send_command(req);
        return;
    }
    if (err == OK && resume_send(req))
        return;

    reply_set_applied_header(req, req->call.applied_index);
    if (err != OK) {
        reply_problem(req, err, &why);
    } else if (is_repeated_close(growth, message)) {
        reply_grown(req, message->payload.len, /* is_duplicate */ true);
    } else {
        reply_problem_begin(req, ERR_MESSAGE_CLOSED, /* why */ NULL);
        payload_write_state(&req->out, message->state);
        reply_problem_end(req);
    }
}

static void read_message(struct request *req)
{
    const struct growing *growth = req->state;
    req->queries_count = 0;
    request_ask(req, MSG_QUERY_MESSAGE)->number = growth->command.grow.seq;
    request_prepare_read(req, &req->call, req->slot, NODE_LINEARIZABLE);
    request_wait_calls(req, &req->call, 1, on_read);
}

static struct growing *new_growth(struct request *req, enum command_kind kind, uint64_t seq)
{
    struct growing *growth = arena_zero(&req->arena, sizeof(*growth));
    growth->command = (struct command){.kind = (uint8_t)kind, .grow = {.channel = req->channel, .seq = seq}};
    growth->send_state = req->state;
    req->state = growth;
    return growth;
}

static void set_payload(struct growing *growth, const struct message_body *message)
{
    struct command_grow *grow = &growth->command.grow;
    growth->has_payload = true;
    grow->text = message->payload;
    grow->payload_encoding = message->payload_encoding;
    memcpy(grow->salt, message->salt, sizeof(grow->salt));
}

void grow_stop_by_send(struct request *req, uint64_t seq, const struct message_body *message, request_handler *next)
{
    struct growing *growth = new_growth(req, COMMAND_CLOSE, seq);
    growth->command.grow.state = MESSAGE_STOPPED;
    growth->after_send = next;
    set_payload(growth, message);
    read_message(req);
}

/* Reads `offset` and `text`. */
static enum err read_text(struct request *req, const struct jvalue *body, struct growing *growth, struct why *why)
{
    struct command_grow *grow = &growth->command.grow;
    const struct jvalue *text = json_fields_find(body, "text");
    uint64_t max_bytes = HTTP_TUNED(req->http, max_message_bytes);
    enum err err = json_fields_number(body, "offset", 0, HTTP_MAX_INTEGER, &grow->offset, &growth->has_offset, why);
    if (err != OK)
        return err;
    if (text != NULL && text->kind != JVALUE_STRING)
        return why_set(why, ERR_BAD_PARAMETER, "'text' must be a string");
    if (!growth->has_offset && (text != NULL || grow->state == MESSAGE_COMPLETE))
        return why_set(why, ERR_BAD_PARAMETER, "'offset' is missing: it is the length of the text so far, in bytes");

    grow->text = text != NULL ? text->string : BYTES_NONE;
    grow->form = growth->has_offset ? GROW_AT_OFFSET : GROW_NOTHING;
    if (grow->offset + grow->text.len > max_bytes)
        return why_set(why, ERR_TOO_LARGE,
                       "the message would have %" PRIu64 " bytes, but 'http.max_message_bytes' is %" PRIu64,
                       grow->offset + grow->text.len, max_bytes);
    return OK;
}

static enum err read_state(struct request *req, const struct jvalue *body, uint8_t *ret, struct why *why)
{
    const struct jvalue *state = json_fields_find(body, "state");
    if (state != NULL &&
        (state->kind != JVALUE_STRING || !payload_state_parse(state->string, ret) || *ret == MESSAGE_OPEN))
        return why_set(why, ERR_BAD_PARAMETER, "'state' must be \"complete\", \"stopped\" or \"abandoned\"");
    return *ret == MESSAGE_ABANDONED ? access_check_channel_role(req, ROLE_DELETE, why) : OK;
}

static enum err read_final_payload(struct request *req, const struct jvalue *body, struct growing *growth,
                                   struct why *why)
{
    struct message_input input;
    if (jvalue_find(body, "payload") == NULL && jvalue_find(body, "payload_encoding") == NULL)
        return OK;
    if (jvalue_find(body, "text") != NULL)
        return why_set(why, ERR_BAD_PARAMETER, "'text' and 'payload' cannot be used together");
    if (message_input_read_payload(req, body, &input) != OK) {
        *why = *input.why;
        return input.err;
    }
    set_payload(growth, &input.message);
    return OK;
}

static void start(struct request *req, enum command_kind kind)
{
    struct why why = {.err = OK};
    const struct jvalue *body = NULL;
    struct growing *growth = new_growth(req, kind, req->number);

    /* The reply says whether a text equals the stored one, so the role for writing is not enough. */
    enum err err = access_check_channel_role(req, ROLE_READ, &why);
    if (err == OK)
        err = jvalue_parse(req->body, /* node_depth */ 1, &req->arena, &body, &why);
    if (err == OK && body->kind != JVALUE_OBJECT)
        err = why_set(&why, ERR_BAD_PARAMETER, "the body must be a JSON object");
    if (err == OK)
        err = json_fields_check(req, body, req->route->members, &why);
    if (err == OK)
        err = read_state(req, body, &growth->command.grow.state, &why);
    if (err == OK)
        err = read_text(req, body, growth, &why);
    if (err == OK)
        err = read_final_payload(req, body, growth, &why);

    if (err != OK)
        reply_problem(req, err, &why);
    else if (growth->has_payload || !node_level_is_reached(http_node(req->http), WIRE_LEVEL_3))
        read_message(req);
    else
        send_command(req);
}

void append_run(struct request *req)
{
    start(req, COMMAND_GROW);
}

void close_run(struct request *req)
{
    start(req, COMMAND_CLOSE);
}
