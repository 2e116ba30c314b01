/* SPDX-License-Identifier: Apache-2.0 */
/* POST /v1/channels/{channel_type}/{channel_id}/messages: sends one message with one command. */
#include <string.h>

#include "http/messages/handlers.h"
#include "http/messages/message_input.h"
#include "text/jwrite.h"
#include "http/request/reply.h"
#include "http/messages/etag.h"
#include "http/request/route.h"
#include "text/words.h"

static void send_done(struct request *req);

static void send_item(struct request *req, struct message_input *item, const struct etag *etag)
{
    struct command_part part = {.channel = item->channel,
                                .has_expected_last_seq = item->has_expected_last_seq,
                                .expected_last_seq = item->expected_last_seq,
                                .has_expected_delete_version = etag->kind == ETAG_EXACT,
                                .expected_delete_version = etag->delete_version,
                                .messages = &item->message,
                                .originals = message_input_has_original(item) ? &item->original : NULL,
                                .messages_count = 1};
    struct command command = {.kind = COMMAND_APPEND, .append = {.parts = &part, .parts_count = 1}};
    request_prepare_command(req, &req->call, req->slot, command_encode(&command));
    request_wait_calls(req, &req->call, 1, send_done);
}

/* Sets Location to the new message: the request's path and the seq. */
static void set_location(struct request *req, uint64_t seq)
{
    char buffer[DIGITS_SIZE];
    const char *digits = digits_of(seq, buffer);
    size_t len = req->path.raw.len;
    char *location = arena_alloc(&req->arena, len + 1 + DIGITS_SIZE);
    memcpy(location, req->path.raw.data, len);
    location[len] = '/';
    memcpy(location + len + 1, digits, strlen(digits) + 1);
    req->location = location;
}

static void write_refusal(struct request *req, const struct msg_append_result *result)
{
    struct why why;
    message_input_explain(req->state, result, false, &why);
    if (result->err == ERR_SEQ_MISMATCH && req->headers.if_match != NULL)
        etag_mismatch(result->last_seq, &why);
    reply_problem_begin(req, result->err, &why);
    if (result->err == ERR_SEQ_MISMATCH)
        jwrite_member_u64(&req->out, "last_seq", result->last_seq);
    reply_problem_end(req);
}

static void send_done(struct request *req)
{
    struct message_input *item = req->state;
    struct msg_result *result = req->call.result;
    reply_set_applied(req, req->call.applied_index);
    if (reply_calls_error(req))
        return;
    assert(result != NULL && result->appends_count == 1);
    const struct msg_append_result *append = &result->appends[0];
    if (append->err != OK) {
        write_refusal(req, append);
    } else {
        buf_put_u8(&req->out, '{');
        message_input_write_result(&req->out, item, true, append);
        buf_put_u8(&req->out, '}');
        set_location(req, append->seq);
        reply_send(req, append->duplicate ? 200 : 201, MEDIA_JSON);
    }
    msg_result_free(result);
}

static enum err read_item(struct request *req, struct message_input *item, struct why *why)
{
    if (req->body_form == BODY_IS_RAW) {
        enum err err = message_input_read_raw(req, item);
        if (err != OK)
            *why = *item->why;
        return err;
    }
    for (uint32_t i = 0; i < req->query.count; i++) {
        struct bytes name = req->query.items[i].name;
        if (words_has(req->route->members, name))
            return why_set(why, ERR_BAD_PARAMETER, "'%.*s' is only allowed in the query if the body is not JSON",
                           (int)name.len, (const char *)name.data);
    }
    const struct jvalue *value = NULL;
    enum err err = jvalue_parse(req->body, 1, &req->arena, &value, why);
    if (err == OK) {
        err = message_input_read_json(req, value, false, item);
        if (err != OK)
            *why = *item->why;
    }
    return err;
}

/* The log entry has the condition, so that no other write can come in between, and so that a retry with a
 * known client_msg_no gets its first result. */
static enum err read_if_match(struct request *req, struct message_input *item, struct etag *etag, struct why *why)
{
    enum err err = etag_read(req, etag, why);
    if (err != OK || etag->kind != ETAG_EXACT)
        return err;
    if (item->has_expected_last_seq && item->expected_last_seq != etag->last_seq)
        return why_set(why, ERR_BAD_PARAMETER, "'expected_last_seq' is %llu, but 'If-Match' is the ETag for %llu",
                       (unsigned long long)item->expected_last_seq, (unsigned long long)etag->last_seq);
    item->has_expected_last_seq = true;
    item->expected_last_seq = etag->last_seq;
    return OK;
}

/* `If-Match: *` needs no condition in the log entry: a channel that has had a message never becomes new again. */
static void channel_read(struct request *req)
{
    struct msg_answer answer;
    struct why why = {.err = OK};
    if (reply_calls_error(req))
        return;
    enum err err = request_answer(req, &req->call, 0, &answer, &why);
    if (err == OK)
        err = etag_check(&(struct etag){.kind = ETAG_ANY}, &answer.channel, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    else
        send_item(req, req->state, &(struct etag){.kind = ETAG_NONE});
}

void send_run(struct request *req)
{
    struct why why = {.err = OK};
    struct message_input *item = req->state = arena_alloc(&req->arena, sizeof(*item));
    struct etag etag;
    enum err err = read_item(req, item, &why);
    if (err == OK)
        err = read_if_match(req, item, &etag, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
    } else if (etag.kind == ETAG_ANY) {
        request_ask(req, MSG_QUERY_CHANNEL);
        request_prepare_read(req, &req->call, req->slot, NODE_LINEARIZABLE);
        request_wait_calls(req, &req->call, 1, channel_read);
    } else {
        send_item(req, item, &etag);
    }
}
