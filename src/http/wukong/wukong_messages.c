/* SPDX-License-Identifier: Apache-2.0 */
/* Imitates the HTTP routes with which WuKongIM, another chat server, sends, reads and deletes messages, so that its
 * clients can use Lethe. Three differences are intended: a send is answered only after its commit, a page has the flag
 * `more` only if more messages exist, and a read sees every write that was acknowledged before.
 *
 * Terms: A slot is a shard of the channels, with its own Raft log. A seq is the number of a message in its channel.
 * A sync is WuKongIM's request for a page of messages. The preview of a delete is a read that finds the ranges which
 * it would delete. A forgotten channel is an empty one that was removed together with its name. An undo is a restore
 * that takes back chosen deletes. The id of a conversation of two users depends on the acting user, so
 * wukong_read_body_channel is told which JSON member names that user. */
#include <inttypes.h>
#include <string.h>

#include "http/request/access.h"
#include "http/request/json_fields.h"
#include "text/base64.h"
#include "http/wukong/handlers.h"
#include "text/jwrite.h"
#include "http/request/delete_parts.h"
#include "http/request/reply.h"
#include "http/wukong/wukong.h"
#include "sys/random.h"
#include "wire/command.h"

/* Starts a linearizable READ of the request's slot, and runs next when it has ended. */
static void start_read(struct request *req, request_handler *next)
{
    request_prepare_read(req, &req->call, req->slot, NODE_LINEARIZABLE);
    request_wait_calls(req, &req->call, /* count */ 1, next);
}

/* ---- POST /message/send ---------------------------------------------------------------------------- */
/* Reads the flags of the optional member `header` into message->header. */
static enum err read_header_flags(const struct jvalue *object, struct message_body *message, struct why *why)
{
    static const char *const names[] = {
        [WUKONG_NO_PERSIST] = "no_persist", [WUKONG_RED_DOT] = "red_dot", [WUKONG_SYNC_ONCE] = "sync_once"};
    const struct jvalue *header = jvalue_find(object, "header");
    if (header == NULL || header->kind == JVALUE_NULL)
        return OK;
    if (header->kind != JVALUE_OBJECT)
        return why_set(why, ERR_BAD_PARAMETER, "'header' must be an object");

    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        uint64_t value = 0;
        enum err err = json_fields_number(header, names[i], 0, UINT8_MAX, &value, /* ret_has */ NULL, why);
        if (err != OK)
            return err;
        message->header[i] = (uint8_t)value;
    }
    return OK;
}

/* Returns the error for the member `name`, which would restrict who gets a message. */
static enum err refuse_audience(const char *name, struct why *why)
{
    return why_set(why, ERR_BAD_PARAMETER,
                   "'%s' is not supported: every message is stored for all readers of its channel", name);
}

/* Refuses a message that is not meant for the channel's history. A WuKongIM client says so with the flag no_persist or
 * sync_once, or with a list of recipients in `subscribers`. Lethe would store such a message and show it to every
 * reader, against the sender's wish. */
static enum err check_is_for_all_readers(const struct jvalue *object, const struct message_body *message,
                                         struct why *why)
{
    const struct jvalue *list = jvalue_find(object, "subscribers");
    bool is_absent = list == NULL || list->kind == JVALUE_NULL;
    bool is_empty = !is_absent && list->kind == JVALUE_ARRAY && list->count == 0;

    if (message->header[WUKONG_NO_PERSIST] != 0)
        return refuse_audience("no_persist", why);
    if (message->header[WUKONG_SYNC_ONCE] != 0)
        return refuse_audience("sync_once", why);
    if (!is_absent && !is_empty)
        return refuse_audience("subscribers", why);
    return OK;
}

/* Decodes the member `payload` from base64 into message->payload, and checks its size. */
static enum err read_payload(struct request *req, const struct jvalue *object, struct message_body *message,
                             struct why *why)
{
    const struct jvalue *payload = jvalue_find(object, "payload");
    uint64_t max = HTTP_TUNED(req->http, max_message_bytes);
    if (payload == NULL || payload->kind != JVALUE_STRING ||
        !base64_decode(payload->string, &req->arena, &message->payload))
        return why_set(why, ERR_BAD_PARAMETER, "'payload' must be valid base64");
    if (message->payload.len > max)
        return why_set(why, ERR_TOO_LARGE, "'payload' has %zu bytes, but 'http.max_message_bytes' is %" PRIu64,
                       message->payload.len, max);
    return OK;
}

/* Parses the body of a send into *message, and sets req->channel and req->slot. */
static enum err read_message(struct request *req, struct message_body *message, struct why *why)
{
    const struct jvalue *object = NULL;
    uint64_t expire = 0, setting = 0;
    enum err err = wukong_parse(req, &object, why);
    if (err == OK)
        err = wukong_read_body_channel(req, object, "from_uid", why);
    if (err == OK)
        err = read_header_flags(object, message, why);
    if (err == OK)
        err = check_is_for_all_readers(object, message, why);
    if (err == OK)
        err = json_fields_string(object, "from_uid", MESSAGE_FROM_UID_MAX_BYTES, &message->from_uid, why);
    if (err == OK)
        err =
            json_fields_string(object, "client_msg_no", MESSAGE_CLIENT_MSG_NO_MAX_BYTES, &message->client_msg_no, why);
    if (err == OK)
        err = json_fields_string(object, "topic", MESSAGE_TOPIC_MAX_BYTES, &message->topic, why);
    if (err == OK)
        err = json_fields_number(object, "expire", 0, UINT32_MAX, &expire, /* ret_has */ NULL, why);
    if (err == OK)
        err = json_fields_number(object, "setting", 0, UINT8_MAX, &setting, /* ret_has */ NULL, why);
    if (err == OK)
        err = read_payload(req, object, message, why);

    message->expire_s = (uint32_t)expire;
    message->setting = (uint8_t)setting;
    return err;
}

/* The second step of POST /message/send: replies with the id and seq of the new message, or with the error. There
 * are two kinds of error: the write through Raft (req->call) has failed, or the write was applied but has refused
 * the message (append->err), for example because the sender is blocked. */
static void reply_after_send(struct request *req)
{
    const struct message_body *message = req->state;
    struct msg_result *result = req->call.result;
    reply_set_applied_header(req, req->call.applied_index);
    if (reply_calls_error(req))
        return;

    assert(result != NULL && result->appends_count == 1);
    const struct msg_append_result *append = &result->appends[0];
    if (append->err != OK) {
        reply_problem(req, append->err, /* why */ NULL);
    } else {
        struct buf *out = &req->out;
        buf_append_string(out, "{\"status\":200,\"data\":{");
        jwrite_member_u64(out, "message_id", append->message_id);
        jwrite_member_digits(out, "message_idstr", append->message_id);
        jwrite_member_u64(out, "message_seq", append->seq);
        jwrite_member_string(out, "client_msg_no", message->client_msg_no);
        buf_append_string(out, "}}");
        reply_send(req, 200, MEDIA_JSON);
    }

    msg_result_free(result);
}

/* Handles POST /message/send: appends one message to its channel, and replies after the commit. */
void wukong_send_run(struct request *req)
{
    struct why why = {.err = OK};
    struct message_body *message = req->state = arena_zero(&req->arena, sizeof(*message));
    enum err err = read_message(req, message, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    /* The salt goes into the message's hash. Without it, someone could test guesses of a deleted text against a hash
     * that remains. */
    random_salt(message->salt, sizeof(message->salt));

    struct command_part part = {.channel = req->channel, .messages = message, .messages_count = 1};
    struct command command = {.kind = COMMAND_APPEND, .append = {.parts = &part, .parts_count = 1}};
    err = command_check(&command, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    request_prepare_command(req, &req->call, req->slot, command_encode(&command));
    request_wait_calls(req, &req->call, /* count */ 1, reply_after_send);
}

/* ---- POST /channel/messagesync ------------------------------------------------------------------------ */
enum { PULL_DOWN, PULL_UP }; /* pull_mode: towards older or towards newer messages */

struct sync_state {
    uint64_t start_seq, end_seq; /* as in the request */
    bool pulls_up, has_empty_range;
    struct msg_page_query query;
};

/* Replies to a sync. The reply lists the messages in ascending order. reversed: the array `messages` is in
 * descending order. start_seq and end_seq are the bounds of the request, which the reply repeats. */
static void reply_sync(struct request *req, uint64_t start_seq, uint64_t end_seq, bool more,
                       const struct msg_message *messages, uint32_t count, bool reversed)
{
    struct buf *out = &req->out;
    buf_put_u8(out, '{');
    jwrite_member_u64(out, "start_message_seq", start_seq);
    jwrite_member_u64(out, "end_message_seq", end_seq);
    jwrite_member_u64(out, "more", more);

    buf_append_string(out, ",\"messages\":[");
    for (uint32_t i = 0; i < count; i++) {
        if (i > 0)
            buf_put_u8(out, ',');
        wukong_write_message(req, &messages[reversed ? count - 1 - i : i]);
    }
    buf_append_string(out, "]}");
    reply_send(req, 200, MEDIA_JSON);
}

/* The second step of POST /channel/messagesync: replies with the page of messages that was read. */
static void reply_after_sync_read(struct request *req)
{
    const struct sync_state *state = req->state;
    struct msg_answer answer = {.err = OK};
    struct why why = {.err = OK};
    if (reply_calls_error(req))
        return;

    /* If the client's range is empty, such as from seq 5 to before seq 5, the read has fetched no messages, only the
     * log index for the header below. `answer` then stays an empty page. */
    enum err err = state->has_empty_range ? OK : request_answer(req, &req->call, /* query */ 0, &answer, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    struct msg_page page = answer.page;
    /* A header tells the client how recent the data is, as an index in the slot's log. */
    reply_set_applied_header(req, state->has_empty_range ? req->call.applied_index : page.applied_index);
    reply_sync(req, state->start_seq, state->end_seq, page.more, page.messages, page.messages_count,
               state->query.descending);
}

/* Converts the bounds of a sync into state->query. A sync includes its start but not its end. The query includes both
 * of its bounds. In both, 0 means no bound. For example:
 *   up, start 5, end 8     the seqs 5, 6, 7
 *   down, start 8, end 5   the seqs 8, 7, 6
 *   start 0, end 0         the newest messages, in either mode */
static void set_query_range(struct sync_state *state)
{
    struct msg_page_query *query = &state->query;
    uint64_t start = state->start_seq, end = state->end_seq;
    if (start == 0 && end == 0) {
        query->newest = true;
    } else if (state->pulls_up) {
        query->from_seq = start == 0 ? 1 : start;
        query->to_seq = end == 0 ? 0 : end - 1;
        state->has_empty_range = end != 0 && query->from_seq > query->to_seq;
    } else {
        query->descending = true;
        query->from_seq = end + 1;
        query->to_seq = start;
        state->has_empty_range = start != 0 && query->from_seq > query->to_seq;
    }
}

/* Handles POST /channel/messagesync: reads a page of a channel's messages. */
void wukong_sync_run(struct request *req)
{
    const struct jvalue *object = NULL;
    struct why why = {.err = OK};
    struct sync_state *state = req->state = arena_zero(&req->arena, sizeof(*state));
    uint64_t limit = 0, mode = 0;
    enum err err = wukong_parse(req, &object, &why);
    if (err == OK)
        err = wukong_read_body_channel(req, object, "login_uid", &why);
    if (err == OK)
        err = json_fields_number(object, "start_message_seq", 0, HTTP_MAX_INTEGER - 1, &state->start_seq,
                                 /* ret_has */ NULL, &why);
    if (err == OK)
        err = json_fields_number(object, "end_message_seq", 0, HTTP_MAX_INTEGER - 1, &state->end_seq,
                                 /* ret_has */ NULL, &why);
    if (err == OK)
        err = json_fields_number(object, "limit", 0, HTTP_MAX_INTEGER, &limit, /* ret_has */ NULL, &why);
    if (err == OK)
        err = json_fields_number(object, "pull_mode", PULL_DOWN, PULL_UP, &mode, /* ret_has */ NULL, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    /* Build the query. "Up" pages towards newer messages, and "down" towards older ones. */
    state->pulls_up = mode == PULL_UP;
    state->query.channel = req->channel;
    if (limit == 0)
        limit = WUKONG_DEFAULT_LIMIT;
    state->query.limit = (uint32_t)MIN(limit, WUKONG_MAX_LIMIT);
    set_query_range(state);

    /* Add the query to the read, unless set_query_range found that the bounds enclose no seq. The read starts in either
     * case, because the reply reports how far the slot's log is applied. */
    if (!state->has_empty_range)
        request_ask(req, MSG_QUERY_PAGE)->page = state->query;
    start_read(req, reply_after_sync_read);
}

/* ---- the end of a channel ---------------------------------------------------------------------------------- */
/* Runs when the channel's state was read. Replies with its last seq. */
static void reply_max_seq(struct request *req)
{
    struct msg_answer answer;
    struct why why = {.err = OK};
    if (reply_calls_error(req))
        return;

    enum err err = request_answer(req, &req->call, /* query */ 0, &answer, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    buf_put_u8(&req->out, '{');
    jwrite_member_u64(&req->out, "message_seq", answer.channel.last_seq);
    buf_put_u8(&req->out, '}');
    reply_send(req, 200, MEDIA_JSON);
}

/* Handles the request for the last seq of a channel. */
void wukong_max_seq_run(struct request *req)
{
    struct why why = {.err = OK};
    enum err err = wukong_read_query_channel(req, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }
    request_ask(req, MSG_QUERY_CHANNEL);
    start_read(req, reply_max_seq);
}

/* ---- POST /messages/deleteRange ----------------------------------------------------------------------------- */
struct range_state {
    struct range range;
    struct delete_parts deletion;
};

/* Replies that a delete of the seqs from start to end has succeeded, and has removed count messages. */
static void reply_deleted(struct request *req, uint64_t count, uint64_t start, uint64_t end)
{
    struct buf *out = &req->out;
    buf_append_string(out, "{\"status\":200,\"data\":{");
    jwrite_member_u64(out, "deleted_count", count);
    jwrite_member_u64(out, "start_message_seq", start);
    jwrite_member_u64(out, "end_message_seq", end);
    buf_append_string(out, "}}");
    reply_send(req, 200, MEDIA_JSON);
}

/* The last step of POST /messages/deleteRange: replies with what was deleted. */
static void reply_after_delete(struct request *req)
{
    struct msg_result *result = req->call.result;
    reply_set_applied_header(req, req->call.applied_index);
    if (reply_calls_error(req))
        return;

    assert(result != NULL);
    if (result->deleted.err == ERR_HELD) {
        /* A legal hold forbids deletes in this channel. These two calls write the error reply. */
        delete_parts_held_begin(req, req->delete_parts, result->deleted.hold);
        reply_problem_end(req);
    } else {
        reply_deleted(req, result->deleted.deleted_count, result->deleted.start_seq, result->deleted.end_seq);
    }
    msg_result_free(result);
}

/* Replies after a delete in a forgotten channel was recorded. No message was deleted. */
static void reply_after_forgotten(struct request *req)
{
    const struct range_state *state = req->state;
    if (reply_calls_error(req))
        return;
    msg_result_free(req->call.result);
    reply_deleted(req, /* count */ 0, state->range.start, state->range.end);
}

/* The second step of POST /messages/deleteRange: deletes the ranges that the preview has found. If there is nothing to
 * do, replies at once. */
static void continue_after_preview(struct request *req)
{
    struct range_state *state = req->state;
    struct msg_answer answer;
    struct why why = {.err = OK};
    if (reply_calls_error(req))
        return;

    enum err err = request_answer(req, &req->call, /* query */ 0, &answer, &why);
    struct msg_delete_result preview = answer.preview; /* valid only if err is OK */
    if (err == OK && preview.err != OK)
        err = preview.err;
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    /* preview.demand is set only if the whole channel was removed earlier (forgotten). It holds the seqs that the
     * client wants deleted. Those messages are gone, but an operator could still bring them back from a backup. To
     * prevent that, send a delete that removes nothing and only records these seqs. */
    if (preview.demand.last_seq != 0) {
        state->deletion.origin.demand = preview.demand;
        delete_parts_send(req, &state->deletion, reply_after_forgotten);
        return;
    }
    /* The preview has found nothing to delete, for example because the whole range is after the last message. (`logged`
     * says whether the delete would be recorded.) */
    if (!preview.logged || preview.ranges_count == 0) {
        reply_deleted(req, /* count */ 0, state->range.start, state->range.end);
        return;
    }

    state->deletion.ranges = preview.ranges;
    state->deletion.ranges_count = preview.ranges_count;
    delete_parts_send(req, &state->deletion, reply_after_delete);
}

/* Reads the first or last seq of a range to delete. The JSON member has two spellings, `name` and `alias`. If both are
 * present, they must be equal. *ret must be 0 on entry. A missing member leaves it 0, which is refused because seqs
 * begin at 1. */
static enum err read_bound(const struct jvalue *object, const char *name, const char *alias, uint64_t *ret,
                           struct why *why)
{
    uint64_t alias_value = 0;
    enum err err = json_fields_number(object, name, 0, HTTP_MAX_INTEGER, ret, /* ret_has */ NULL, why);
    if (err == OK)
        err = json_fields_number(object, alias, 0, HTTP_MAX_INTEGER, &alias_value, /* ret_has */ NULL, why);
    if (err != OK)
        return err;

    if (jvalue_find(object, name) == NULL)
        *ret = alias_value;
    else if (jvalue_find(object, alias) != NULL && alias_value != *ret)
        return why_set(why, ERR_BAD_PARAMETER, "'%s' is %" PRIu64 ", but '%s' is %" PRIu64, name, *ret, alias,
                       alias_value);

    if (*ret == 0)
        return why_set(why, ERR_BAD_PARAMETER, "'%s' must be a whole number above 0", name);
    return OK;
}

/* Handles POST /messages/deleteRange, which deletes a range of seqs in one channel. This first step parses the request
 * and starts a preview, to learn what there is to delete. continue_after_preview then deletes it. */
void wukong_delete_range_run(struct request *req)
{
    const struct jvalue *object = NULL;
    struct why why = {.err = OK};
    struct range_state *state = req->state = arena_zero(&req->arena, sizeof(*state));
    enum err err = wukong_parse(req, &object, &why);
    if (err == OK)
        err = wukong_read_body_channel(req, object, "login_uid", &why);

    /* The record of the delete names the user login_uid as the one who asked for it. */
    if (err == OK)
        err = json_fields_string(object, "login_uid", MESSAGE_FROM_UID_MAX_BYTES, &state->deletion.origin.operator_name,
                                 &why);
    if (err == OK)
        err = read_bound(object, "start_msg_seq", "start_message_seq", &state->range.start, &why);
    if (err == OK)
        err = read_bound(object, "end_msg_seq", "end_message_seq", &state->range.end, &why);
    if (err == OK && state->range.start > state->range.end)
        err = why_set(&why, ERR_BAD_RANGE,
                      "'start_msg_seq' is %" PRIu64 ", but must not be above 'end_msg_seq', which is %" PRIu64,
                      state->range.start, state->range.end);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    /* request_ask adds a query to the read that starts below; fill it in. The client's range may end after the
     * channel's last message, and `clamp` cuts it there. */
    struct msg_delete_request *preview = &request_ask(req, MSG_QUERY_PREVIEW)->preview;
    *preview = (struct msg_delete_request){
        .channel = req->channel, .form = MSG_DELETE_RANGES, .ranges = &state->range, .ranges_count = 1, .clamp = true};
    /* The preview of a large range is slow, so is_long moves it from the event loop to a worker thread. */
    req->is_long = delete_parts_is_long(preview);
    start_read(req, continue_after_preview);
}
