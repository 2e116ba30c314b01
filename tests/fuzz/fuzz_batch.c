/* SPDX-License-Identifier: Apache-2.0 */
/* The body of a batch, one message per line (src/http/messages/batch.c). The first byte chooses messages
 * that name their channel, an atomic batch, and the slots' answers. The node is simulated: it stores a
 * message under a sequence number that is its checksum, so a result of another message is noticed.
 *
 * Each line gets its own result, in order. The same messages as one JSON array get the same answers. A body
 * that is refused stores nothing, and the error names a line. */
#include "tests/fuzz/fuzz.h"

#include <jansson.h>
#include <stdlib.h>

#include "base/crc.h"
#include "http/request/access.h"
#include "http/messages/erased.h"
#include "http/messages/handlers.h"
#include "http/http.h"
#include "http/request/reply.h"
#include "http/request/route.h"
#include "wire/command.h"

enum { SLOTS = 3, BIT_CHANNELS = 1, BIT_ATOMIC = 2, BIT_SLOT_FAILS = 4, BIT_DUPLICATES = 8 };

static uint8_t drawn;
static request_handler *next_handler;

static void demand(bool holds)
{
    if (!holds)
        abort();
}

/* ---- functions that src/http calls ----------------------------------------------------------------- */
uint32_t node_slot_count(const struct node *node)
{
    (void)node;
    return SLOTS;
}

/* The token of this request may not access channels that begin with an x. */
enum err access_check_channel(struct request *req, struct channel channel, struct why *why)
{
    (void)req;
    return channel.id.data[0] == 'x' ? why_set(why, ERR_FORBIDDEN, "not allowed with this token") : OK;
}

/* It has every role for the other channels. */
enum err access_check_member(struct request *req, struct channel channel, const char *member, unsigned role,
                             struct why *why)
{
    (void)member, (void)role;
    return access_check_channel(req, channel, why);
}

bool access_has_role_everywhere(const struct request *req, unsigned role)
{
    (void)req, (void)role;
    return false;
}

void request_prepare_command(struct request *req, struct node_call *call, uint32_t slot, struct blob *command)
{
    (void)req;
    *call = (struct node_call){.kind = NODE_CALL_COMMAND, .slot = slot, .command = command};
}

void request_date_append(const struct request *req, struct command *append)
{
    (void)req, (void)append;
}

void request_wait_calls(struct request *req, struct node_call *calls, uint32_t count, request_handler *next)
{
    demand(count > 0 && req->status == 0 && next_handler == NULL);
    req->calls = calls;
    req->calls_count = count;
    next_handler = next;
}

/* Nobody has been erased. */
void erased_check_start(struct request *req, struct erased_check *check)
{
    check->next(req);
}

void erased_check_make_holes(const struct erased_check *check)
{
    (void)check;
}

void erased_check_stamp(const struct erased_check *check, struct command *append)
{
    (void)check, (void)append;
}

/* The request has no budget. */
enum err request_reserve(struct request *req, uint64_t bytes, struct why *why)
{
    (void)req, (void)bytes, (void)why;
    return OK;
}

bool request_lacks_memory(const struct request *req)
{
    (void)req;
    return false;
}

struct arena *request_scratch(struct request *req)
{
    static struct arena scratch;
    (void)req;
    return &scratch;
}

void request_free_body(struct request *req)
{
    req->body = BYTES_NONE;
}

/* ---- node ------------------------------------------------------------------------------------------ */
static uint64_t seq_of(struct bytes payload, struct bytes client_msg_no)
{
    return 1 + (uint64_t)crc32c_more(crc32c(payload), client_msg_no);
}

static void store(const struct command *command, struct msg_result *result)
{
    uint32_t at = 0;
    for (uint32_t i = 0; i < command->append.parts_count; i++) {
        const struct command_part *part = &command->append.parts[i];
        for (uint32_t k = 0; k < part->messages_count; k++) {
            const struct message_body *message = &part->messages[k];
            uint64_t seq = seq_of(message->payload, message->client_msg_no);
            bool fails = part->has_expected_last_seq && part->expected_last_seq % 2 == 1;
            result->appends[at++] =
                (struct msg_append_result){.err = fails ? ERR_SEQ_MISMATCH : OK,
                                           .seq = seq,
                                           .duplicate = (drawn & BIT_DUPLICATES) != 0 && message->client_msg_no.len > 0,
                                           .last_seq = 8};
        }
    }
}

static uint32_t messages_of(const struct command *command)
{
    uint32_t ret = 0;
    for (uint32_t i = 0; i < command->append.parts_count; i++)
        ret += command->append.parts[i].messages_count;
    return ret;
}

static void answer(struct node_call *call, const struct request *req)
{
    struct arena arena;
    struct command command;
    arena_init(&arena);
    demand(command_decode(blob_bytes(call->command), &arena, &command, NULL) == OK);
    demand(command.kind == COMMAND_APPEND && messages_of(&command) > 0);
    for (uint32_t i = 0; i < command.append.parts_count; i++) {
        struct channel channel = command.append.parts[i].channel;
        demand(channel_slot(channel, SLOTS) == call->slot);
        demand((drawn & BIT_CHANNELS) != 0 || channel_is_equal(channel, req->channel));
    }
    if ((drawn & BIT_SLOT_FAILS) != 0 && call->slot == 1) {
        call->err = why_set(&call->why, ERR_NO_LEADER, "slot 1 has no leader");
    } else {
        call->result = msg_result_new(COMMAND_APPEND);
        call->result->appends_count = messages_of(&command);
        call->result->appends =
            arena_alloc(&call->result->arena, call->result->appends_count * sizeof(*call->result->appends));
        store(&command, call->result);
    }
    blob_unref(call->command);
    arena_done(&arena);
}

/* ---- requests -------------------------------------------------------------------------------------- */
/* Executes a request. Returns the number of calls to the node. */
static uint32_t run(struct request *req, struct bytes body, enum body_form form)
{
    static const struct route route = {.parameters = "atomic",
                                       .members = "messages",
                                       .message_members =
                                           "channel_type channel_id payload payload_encoding from_uid client_msg_no "
                                           "expected_last_seq"};
    static struct http_shared http = {.options.max_message_bytes = 200};
    struct why why;
    *req = (struct request){.body_form = form, .id = "fuzzed", .route = &route, .http = &http};
    req->accepts = form == BODY_IS_NDJSON ? MEDIA_NDJSON : MEDIA_JSON;
    req->channel = (struct channel){2, bytes_of_string("room")};
    req->slot = channel_slot(req->channel, SLOTS);
    next_handler = NULL;
    arena_init(&req->arena);
    req->body = arena_copy(&req->arena, body); /* the handler overwrites payloads */
    struct bytes query = bytes_of_string((drawn & BIT_ATOMIC) != 0 ? "atomic=true" : "");
    demand(query_parse(query, "atomic", &req->arena, &req->query, &why) == OK);
    if ((drawn & BIT_CHANNELS) != 0)
        batch_run(req);
    else
        batch_channel_run(req);
    for (uint32_t i = 0; i < req->calls_count; i++)
        answer(&req->calls[i], req);
    if (next_handler != NULL)
        next_handler(req);
    demand(req->status != 0);
    return req->calls_count;
}

static void done(struct request *req)
{
    buf_done(&req->out);
    arena_done(&req->arena);
}

/* ---- checks ---------------------------------------------------------------------------------------- */
/* Returns the next line that is not blank, without its line end. Returns false if there is none. */
static bool next_line(struct bytes *rest, struct bytes *ret)
{
    while (rest->len > 0) {
        const uint8_t *end = memchr(rest->data, '\n', rest->len);
        size_t len = end == NULL ? rest->len : (size_t)(end - rest->data);
        *ret = bytes_of(rest->data, len);
        len += end != NULL;
        *rest = bytes_of(rest->data + len, rest->len - len);
        for (size_t i = 0; i < ret->len; i++)
            if (strchr(" \t\r", ret->data[i]) == NULL || ret->data[i] == '\0')
                return true;
    }
    return false;
}

static json_t *json_of(struct bytes text)
{
    return json_loadb((const char *)text.data, text.len, JSON_DECODE_ANY | JSON_ALLOW_NUL, NULL);
}

static struct bytes text_of(const json_t *object, const char *name)
{
    const json_t *value = json_object_get(object, name);
    return value == NULL ? BYTES_NONE : bytes_of(json_string_value(value), json_string_length(value));
}

/* Checks that the result belongs to this line. */
static void judge_stored(struct bytes line, const json_t *result)
{
    json_t *message = json_of(line);
    if (message == NULL) /* a number that jansson cannot represent */
        return;
    struct bytes client_msg_no = text_of(message, "client_msg_no");
    demand(bytes_is_equal(client_msg_no, text_of(result, "client_msg_no")));
    struct bytes encoding = text_of(message, "payload_encoding");
    if (json_is_string(json_object_get(message, "payload")) &&
        (encoding.len == 0 || bytes_is_equal(encoding, bytes_of_string("utf8")))) {
        uint64_t seq = seq_of(text_of(message, "payload"), client_msg_no);
        demand((uint64_t)json_integer_value(json_object_get(result, "message_seq")) == seq);
    }
    json_decref(message);
}

static void judge_lines(struct bytes body, struct bytes reply)
{
    struct bytes line, shown;
    uint64_t ok = 0, failed = 0;
    while (next_line(&body, &line)) {
        demand(next_line(&reply, &shown));
        json_t *result = json_of(shown);
        uint64_t status = (uint64_t)json_integer_value(json_object_get(result, "status"));
        demand(status >= 200 && status < 600);
        if (status < 300) {
            judge_stored(line, result);
            ok++;
        } else {
            demand(text_of(result, "code").len > 0 && text_of(result, "detail").len > 0);
            failed++;
        }
        json_decref(result);
    }
    char end[96];
    snprintf(end, sizeof(end), "{\"done\":true,\"ok_count\":%llu,\"failed_count\":%llu}", (unsigned long long)ok,
             (unsigned long long)failed);
    demand(next_line(&reply, &shown) && bytes_is_equal(shown, bytes_of_string(end)));
    demand(!next_line(&reply, &shown));
}

/* Whether the body was refused before any message was read. Then nothing was stored, and the error names a
 * line. */
static bool is_unread(const struct request *req, uint32_t calls)
{
    if (req->media != MEDIA_PROBLEM || calls > 0)
        return false;
    json_t *problem = json_of(buf_bytes(&req->out));
    bool ret = json_object_get(problem, "index") == NULL;
    if (ret && req->err != ERR_TOO_LARGE) {
        demand(req->err == ERR_BAD_JSON);
        demand(strstr(json_string_value(json_object_get(problem, "detail")), "input line ") != NULL);
    }
    json_decref(problem);
    return ret;
}

/* The replies must be equal, except for commas instead of line ends. */
static void compare_replies(const struct request *lines, const struct request *array)
{
    static const char done_begin[] = "{\"done\":true";
    struct bytes line, rest = buf_bytes(&lines->out);
    struct buf expected = BUF_INIT;
    demand(array->status == lines->status && array->err == lines->err);
    if (lines->media == MEDIA_NDJSON) {
        buf_append_string(&expected, "{\"results\":[");
        for (uint32_t i = 0; next_line(&rest, &line) && rest.len > 0; i++) {
            buf_append_string(&expected, i > 0 ? "," : "");
            buf_append_bytes(&expected, line);
        }
        buf_append_string(&expected, "]");
        buf_append(&expected, line.data + strlen(done_begin), line.len - strlen(done_begin));
    } else {
        buf_append_bytes(&expected, rest);
    }
    demand(bytes_is_equal(buf_bytes(&array->out), buf_bytes(&expected)));
    buf_done(&expected);
}

static void run_as_array(struct bytes body, const struct request *lines)
{
    struct request array;
    struct bytes line;
    struct buf text = BUF_INIT;
    buf_append_string(&text, "{\"messages\":[");
    for (uint32_t i = 0; next_line(&body, &line); i++) {
        buf_append_string(&text, i > 0 ? "," : "");
        buf_append_bytes(&text, line);
    }
    buf_append_string(&text, "]}");
    uint32_t calls = run(&array, buf_bytes(&text), BODY_IS_JSON);
    /* otherwise: too deep by two levels */
    if (array.err != ERR_TOO_LARGE || !is_unread(&array, calls))
        compare_replies(lines, &array);
    buf_done(&text);
    done(&array);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct request req;
    if (size == 0)
        return 0;
    drawn = data[0];
    struct bytes body = bytes_of(data + 1, size - 1);
    uint32_t calls = run(&req, body, BODY_IS_NDJSON);
    if (req.media == MEDIA_NDJSON)
        judge_lines(body, buf_bytes(&req.out));
    if (!is_unread(&req, calls))
        run_as_array(body, &req);
    done(&req);
    return 0;
}
