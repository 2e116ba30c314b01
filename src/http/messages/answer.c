/* SPDX-License-Identifier: Apache-2.0 */
/* GET and POST .../messages:answer find the answer to a question, and begin it unless it exists.
 *
 * The answer is the first message after the question that has its sender and its name, and is not abandoned. The name
 * is its client_msg_no, so two writers that begin at once get one message. The name stays taken after the delete of
 * that message. So the default name then gets the seq of the deleted one: answer-7, answer-7-after-9. */
#include <inttypes.h>
#include <stdio.h>

#include "http/messages/handlers.h"
#include "http/messages/payload.h"
#include "http/messages/send.h"
#include "http/request/access.h"
#include "http/request/json_fields.h"
#include "http/request/position.h"
#include "http/request/reply.h"
#include "text/jwrite.h"

#define AFTER "-after-"

enum {
    FIRST_PAGE = 16, /* an answer usually follows its question closely */
    LATER_PAGE = 1000,
    PAGES_MAX = 1000,
    NAME_SIZE_MAX = 64 /* of a default name */
};

struct answering {
    struct send send; /* must be the first member. Its message has the question, the sender, and the name to try */
    struct bytes name;
    struct bytes later_name; /* how the names of later answers begin; empty if the client has chosen the name */
    bool resumes;
    struct msg_append_result tried; /* the result of the last begin; all zero before the first */

    /* The search. on_found gets the answer, or NULL. */
    uint32_t pages_count;
    bool has_question;
    struct msg_position position;
    void (*on_found)(struct request *req, const struct msg_message *answer);
};

/* ---- finding --------------------------------------------------------------------------------- */
static void read_page(struct request *req, uint64_t from_seq);

static bool is_answer(const struct answering *state, const struct message_body *message)
{
    bool has_later_name = state->later_name.len > 0 && bytes_has_prefix(message->client_msg_no, state->later_name);
    return bytes_is_equal(message->from_uid, state->send.item.message.from_uid) &&
           (has_later_name || bytes_is_equal(message->client_msg_no, state->name));
}

static void on_page(struct request *req)
{
    struct answering *state = req->state;
    struct why why = {.err = OK};
    struct msg_answer read;
    if (reply_calls_error(req))
        return;
    enum err err = request_answer(req, &req->call, /* query */ 0, &read, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    const struct msg_page *page = &read.page;
    const struct msg_message *answer = NULL;
    for (const struct msg_message *one = page->messages; !answer && one != page->messages + page->messages_count;
         one++) {
        if (one->body.state == MESSAGE_ABANDONED) /* a legal hold keeps it */
            continue;
        if (one->seq == state->send.item.message.question_seq)
            state->has_question = true;
        else if (is_answer(state, &one->body))
            answer = one;
    }

    /* A sync from here reports each change since the first page, and each message that the last one has not had. */
    if (state->pages_count++ == 0)
        state->position = (struct msg_position){node_history(http_node(req->http)), .index = page->applied_index};
    state->position.seq = page->last_seq;
    state->position.seen_index = page->applied_index;
    msg_note_hidden(&state->position.hidden, page->hidden);
    reply_set_applied_header(req, page->applied_index);

    if (answer != NULL || !page->more)
        state->on_found(req, answer);
    else if (state->pages_count < PAGES_MAX)
        read_page(req, page->next_seq);
    else
        reply_problem(req, why_set(&why, ERR_TOO_LARGE, "too many messages follow the question"), &why);
}

static void read_page(struct request *req, uint64_t from_seq)
{
    const struct answering *state = req->state;
    request_free_answers(req);
    req->is_long = state->pages_count > 0;
    req->queries_count = 0;
    request_ask(req, MSG_QUERY_PAGE)->page = (struct msg_page_query){
        .channel = req->channel, .from_seq = from_seq, .limit = req->is_long ? LATER_PAGE : FIRST_PAGE};
    request_prepare_read(req, &req->call, req->slot, NODE_LINEARIZABLE);
    request_wait_calls(req, &req->call, 1, on_page);
}

static void find_answer(struct request *req)
{
    struct answering *state = req->state;
    state->pages_count = 0;
    state->has_question = false;
    read_page(req, state->send.item.message.question_seq);
}

/* Goes on with a request that was parsed into state->send.item.message, with this result. */
static void start(struct request *req, enum err err, struct why *why)
{
    struct answering *state = req->state;
    struct message_body *message = &state->send.item.message;
    if (err == OK && (message->question_seq == 0 || message->from_uid.len == 0))
        err = why_set(why, ERR_BAD_PARAMETER, "an answer needs 'question_seq' and 'from_uid'");
    if (err != OK) {
        reply_problem(req, err, why);
        return;
    }

    if (message->client_msg_no.len == 0) {
        char *text = arena_alloc(&req->arena, NAME_SIZE_MAX);
        snprintf(text, NAME_SIZE_MAX, "answer-%" PRIu64 AFTER, message->question_seq);
        state->later_name = bytes_of_string(text);
        message->client_msg_no = bytes_of(text, state->later_name.len - (sizeof(AFTER) - 1));
    }
    state->name = message->client_msg_no;
    find_answer(req);
}

static void reply_found(struct request *req, const struct msg_message *answer)
{
    const struct answering *state = req->state;
    struct buf *out = &req->out;
    buf_put_u8(out, '{');
    jwrite_member_bool(out, "has_question", state->has_question);
    if (answer != NULL) {
        jwrite_key(out, "message");
        payload_write_message(out, answer);
    }
    buf_append_string(out, ",\"position\":\"");
    position_append(out, req->channel, &state->position);
    buf_append_string(out, "\"}");
    reply_send(req, 200, MEDIA_JSON);
}

void answer_find_run(struct request *req)
{
    struct why why = {.err = OK};
    struct answering *state = req->state = arena_zero(&req->arena, sizeof(*state));
    struct message_body *message = &state->send.item.message;
    state->on_found = reply_found;

    enum err err = query_number(&req->query, "question_seq", 1, HTTP_MAX_INTEGER, &message->question_seq, &why);
    if (err == OK)
        err = query_text(&req->query, "from_uid", MESSAGE_FROM_UID_MAX_BYTES, &message->from_uid, &why);
    if (err == OK)
        err = query_text(&req->query, "client_msg_no", MESSAGE_CLIENT_MSG_NO_MAX_BYTES, &message->client_msg_no, &why);
    start(req, err, &why);
}

/* ---- beginning ------------------------------------------------------------------------------- */
/* An open answer with text has a writer. So may an empty one, but that may also be an earlier attempt of this request.
 * If two writers take it, the second append of text gets ERR_OFFSET_MISMATCH. */
static void reply_existing(struct request *req, const struct msg_message *answer)
{
    struct answering *state = req->state;
    struct why why;
    bool is_open = answer->body.state == MESSAGE_OPEN;
    if (is_open && (answer->body.payload.len > 0 || !state->resumes)) {
        why_set(&why, ERR_MESSAGE_OPEN, "another writer has begun this answer, as seq %" PRIu64, answer->seq);
        reply_problem(req, why.err, &why);
        return;
    }

    state->send.item.message.client_msg_no = answer->body.client_msg_no;
    send_reply(req, &(struct msg_append_result){.seq = answer->seq,
                                                .message_id = answer->message_id,
                                                .timestamp_ms = answer->timestamp_ms,
                                                .log_index = message_id_log_index(answer->message_id),
                                                .duplicate = !is_open});
}

static void begin_unless_found(struct request *req, const struct msg_message *answer)
{
    struct answering *state = req->state;
    struct msg_append_result *tried = &state->tried;
    struct message_body *message = &state->send.item.message;
    if (answer != NULL) {
        reply_existing(req, answer);
        return;
    }

    /* Without its question, the name of an erased channel must not even reach the Raft log. */
    if (!state->has_question) {
        tried->err = message->question_seq > state->position.seq ? ERR_SEQ_NOT_FOUND : ERR_SEQ_DELETED;
    } else if (tried->duplicate && state->later_name.len > 0) {
        char *text = arena_alloc(&req->arena, NAME_SIZE_MAX);
        snprintf(text, NAME_SIZE_MAX, "answer-%" PRIu64 AFTER "%" PRIu64, message->question_seq, tried->seq);
        message->client_msg_no = bytes_of_string(text);
        tried->duplicate = false;
    } else if (tried->duplicate && tried->seq <= message->question_seq) {
        tried->err = ERR_CLIENT_MSG_NO_REUSED;
    } else if (tried->duplicate) {
        tried->deleted = true; /* or abandoned */
    }

    if (tried->err != OK || tried->duplicate)
        send_reply(req, tried);
    else
        send_submit(req, &state->send);
}

/* If a message that is not deleted has the name, another writer may just have stored the answer. */
static void on_begun(struct request *req, const struct msg_append_result *result)
{
    struct answering *state = req->state;
    state->tried = *result;
    if (result->duplicate && result->deleted)
        begin_unless_found(req, /* answer */ NULL);
    else if (result->duplicate || result->err == ERR_CLIENT_MSG_NO_REUSED)
        find_answer(req);
    else
        send_reply(req, result);
}

void answer_begin_run(struct request *req)
{
    struct why why = {.err = OK};
    struct answering *state = req->state = arena_zero(&req->arena, sizeof(*state));
    const struct jvalue *body = NULL;
    state->on_found = begin_unless_found;
    state->send.on_result = on_begun;

    enum err err = access_check_channel_role(req, ROLE_READ, &why);
    if (err == OK)
        err = jvalue_parse(req->body, /* node_depth */ 1, &req->arena, &body, &why);
    if (err == OK && (err = message_input_read_json(req, body, /* with_channel */ false, &state->send.item)) != OK)
        why = *state->send.item.why;
    if (err == OK)
        err = json_fields_bool(body, "resume", &state->resumes, &why);
    if (err == OK && state->send.item.message.payload.len > 0)
        err = why_set(&why, ERR_BAD_PARAMETER, "an answer begins with the 'payload' \"\"");
    start(req, err, &why);
}
