/* SPDX-License-Identifier: Apache-2.0 */
/* Writes messages as JSON (payload.h). Every read uses this, so for speed, fixed text and numbers go directly into
 * reserved space of the buffer. */
#include "http/messages/payload.h"

#include "base/json_text.h"
#include "text/base64.h"
#include "text/jwrite.h"

static const char *const encoding_names[] = {
    [PAYLOAD_BASE64] = "base64",
    [PAYLOAD_UTF8] = "utf8",
    [PAYLOAD_JSON] = "json",
};

bool payload_encoding_parse(struct bytes name, uint8_t *ret)
{
    for (size_t i = 0; i < ARRAY_LEN(encoding_names); i++) {
        if (bytes_is_equal(name, bytes_of_string(encoding_names[i]))) {
            *ret = (uint8_t)i;
            return true;
        }
    }
    return false;
}

bool payload_is_same(const struct message_body *message, uint8_t encoding, struct bytes payload)
{
    if (message->payload_encoding != encoding)
        return false;
    return encoding == PAYLOAD_JSON ? json_text_is_same(message->payload, payload)
                                    : bytes_is_equal(message->payload, payload);
}

static const char *const state_names[MESSAGE_STATES] = {
    [MESSAGE_COMPLETE] = "complete",
    [MESSAGE_OPEN] = "open",
    [MESSAGE_STOPPED] = "stopped",
    [MESSAGE_ABANDONED] = "abandoned",
};

bool payload_state_parse(struct bytes name, uint8_t *ret)
{
    for (*ret = 0; *ret < MESSAGE_STATES; ++*ret)
        if (bytes_is_equal(name, bytes_of_string(state_names[*ret])))
            return true;
    return false;
}

void payload_write_state(struct buf *buf, uint8_t state)
{
    jwrite_member_text(buf, "state", state_names[state]);
}

#define APPEND_LITERAL(buf, literal) buf_append(buf, literal, sizeof(literal) - 1)

enum { FIXED_MAX_BYTES = 192 }; /* maximum size of names and numbers between two strings of a message */

/* Writes those of the members `topic`, `setting` and `header` that are set. Few messages have any. */
static void write_wukong_members(struct buf *buf, const struct message_body *body)
{
    if (body->topic.len != 0)
        jwrite_member_string(buf, "topic", body->topic);
    if (body->setting != 0)
        jwrite_member_u64(buf, "setting", body->setting);
    if (body->header[WUKONG_RED_DOT] != 0)
        buf_printf(buf, ",\"header\":{\"red_dot\":%u}", body->header[WUKONG_RED_DOT]);
}

void payload_write_message(struct buf *buf, const struct msg_message *message)
{
    /* LITERAL_PUT and digits_put do not grow the buffer, so each group of them needs FIXED_MAX_BYTES reserved. This
     * first reservation is larger: it estimates the whole message, so that the buffer usually grows only once. */
    size_t estimate = 3 * FIXED_MAX_BYTES + message->body.from_uid.len + message->body.client_msg_no.len +
                      message->body.topic.len + base64_encoded_len(message->body.payload.len);
    if (!buf_try_reserve(buf, estimate)) {
        APPEND_LITERAL(buf, "{}"); /* it is never sent (request_lacks_memory), but callers may add members */
        return;
    }

    uint8_t *at = buf->data + buf->len;
    at = LITERAL_PUT(at, "{\"message_seq\":");
    at = digits_put(at, message->seq);
    at = LITERAL_PUT(at, ",\"message_id\":\"");
    at = digits_put(at, message->message_id);
    at = LITERAL_PUT(at, "\",\"client_msg_no\":");
    buf->len = (size_t)(at - buf->data);

    jwrite_string(buf, message->body.client_msg_no);
    APPEND_LITERAL(buf, ",\"from_uid\":");
    jwrite_string(buf, message->body.from_uid);
    write_wukong_members(buf, &message->body);
    if (message->body.state != MESSAGE_COMPLETE)
        payload_write_state(buf, message->body.state);
    if (message->body.question_seq != 0)
        jwrite_member_u64(buf, "question_seq", message->body.question_seq);

    buf_reserve(buf, FIXED_MAX_BYTES);
    at = buf->data + buf->len;
    at = LITERAL_PUT(at, ",\"timestamp\":");
    at = digits_put(at, message->timestamp_ms);
    if (message->body.edits != 0) {
        at = LITERAL_PUT(at, ",\"version\":");
        at = digits_put(at, message_version(&message->body));
        at = LITERAL_PUT(at, ",\"edited_at\":");
        at = digits_put(at, message->body.edited_ms);
    }
    if (message->body.expire_s != 0 && message->body.state != MESSAGE_ABANDONED) {
        at = LITERAL_PUT(at, ",\"expires_at\":");
        at = digits_put(at, message_expires_ms(&message->body, message->timestamp_ms));
    }
    at = LITERAL_PUT(at, ",\"payload\":");
    buf->len = (size_t)(at - buf->data);

    switch (message->body.payload_encoding) {
    case PAYLOAD_JSON: /* it was parsed as JSON when the message was received */
        buf_append_bytes(buf, message->body.payload);
        APPEND_LITERAL(buf, ",\"payload_encoding\":\"json\"}");
        break;
    case PAYLOAD_UTF8:
        jwrite_string(buf, message->body.payload);
        APPEND_LITERAL(buf, ",\"payload_encoding\":\"utf8\"}");
        break;
    default: /* PAYLOAD_BASE64 */
        buf_put_u8(buf, '"');
        base64_append(buf, message->body.payload);
        APPEND_LITERAL(buf, "\",\"payload_encoding\":\"base64\"}");
        break;
    }
}

void payload_write_messages(struct buf *buf, const char *name, const struct msg_message *messages, uint32_t count)
{
    jwrite_key(buf, name);
    buf_put_u8(buf, '[');
    for (uint32_t i = 0; i < count; i++) {
        if (i > 0)
            buf_put_u8(buf, ',');
        payload_write_message(buf, &messages[i]);
    }
    buf_put_u8(buf, ']');
}
