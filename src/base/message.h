/* SPDX-License-Identifier: Apache-2.0 */
/* The body of a message: what its sender gives. The log command, the stored row and the answer to a query all
 * contain this struct. Thread: any. */
#ifndef BASE_MESSAGE_H
#define BASE_MESSAGE_H

#include "base/fields.h"

enum {
    MESSAGE_PAYLOAD_MAX_BYTES = 8 * 1024 * 1024,
    MESSAGE_FROM_UID_MAX_BYTES = 255,
    MESSAGE_CLIENT_MSG_NO_MAX_BYTES = 128,
    MESSAGE_TOPIC_MAX_BYTES = 255,
    MESSAGE_SALT_BYTES = 16,
    MESSAGE_VERSION_MAX = INT32_MAX
};

enum payload_encoding { PAYLOAD_BASE64 = 0, PAYLOAD_UTF8 = 1, PAYLOAD_JSON = 2 };

struct message_body {
    struct bytes payload; /* bytes, or compact UTF-8 JSON */
    struct bytes from_uid, client_msg_no, topic;
    uint8_t salt[MESSAGE_SALT_BYTES]; /* random, so that a hash reveals nothing about a deleted message */
    uint8_t payload_encoding;         /* enum payload_encoding of the request, used in replies */
    uint8_t header[3];                /* WuKongIM: no_persist, red_dot, sync_once */
    uint8_t setting;
    uint32_t expire_s;  /* the ttl, from the timestamp on; 0: none */
    uint32_t edits;     /* its version is one more */
    uint64_t edited_ms; /* time of the last edit; 0: none */
};

/* The place of a message in the history that it is imported from. A channel keeps the highest one (msg/apply/original.c). */
struct import_mark {
    uint64_t time_ms; /* the latest time of the history up to this message; 0: none had a time */
    uint64_t count;   /* of the messages since that time was reached, including this one; 0: there is no mark */
};

static inline bool import_mark_is_after(struct import_mark a, struct import_mark b)
{
    return a.time_ms != b.time_ms ? a.time_ms > b.time_ms : a.count > b.count;
}

static inline uint64_t message_version(const struct message_body *body)
{
    return (uint64_t)body->edits + 1;
}

/* When the ttl of a message ends. It must have one. */
static inline uint64_t message_expires_ms(const struct message_body *body, uint64_t timestamp_ms)
{
    return timestamp_ms + body->expire_s * UINT64_C(1000);
}

static inline struct fields message_fields(const struct message_body *body)
{
    static const struct field table[] = {
        {"salt", FIELD_ARRAY, FIELD_AT(message_body, salt), 0},
        {"from_uid", FIELD_BYTES, FIELD_AT(message_body, from_uid), MESSAGE_FROM_UID_MAX_BYTES},
        {"client_msg_no", FIELD_BYTES, FIELD_AT(message_body, client_msg_no), MESSAGE_CLIENT_MSG_NO_MAX_BYTES},
        {"encoding", FIELD_NUMBER, FIELD_AT(message_body, payload_encoding), PAYLOAD_JSON},
        {"payload", FIELD_BYTES, FIELD_AT(message_body, payload), MESSAGE_PAYLOAD_MAX_BYTES},
        {"topic", FIELD_BYTES, FIELD_AT(message_body, topic), MESSAGE_TOPIC_MAX_BYTES},
        {"header", FIELD_ARRAY, FIELD_AT(message_body, header), 0},
        {"setting", FIELD_NUMBER, FIELD_AT(message_body, setting), UINT8_MAX},
        {"expire", FIELD_NUMBER, FIELD_AT(message_body, expire_s), UINT32_MAX},
        {"edits", FIELD_NUMBER, FIELD_AT(message_body, edits), MESSAGE_VERSION_MAX - 1},
        {"edited_at", FIELD_NUMBER, FIELD_AT(message_body, edited_ms), INT64_MAX},
    };
    return (struct fields){table, ARRAY_LEN(table), (void *)body};
}

#endif
