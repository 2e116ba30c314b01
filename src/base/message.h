/* SPDX-License-Identifier: Apache-2.0 */
/* The body of a message: the fields that its sender supplies. The log command, the stored row and the answer to a
 * query all contain this struct. Thread: any. */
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

/* Level 3. An *open* message grows, until it is closed with one of the other states (msg/apply/grow.c). */
enum message_state {
    MESSAGE_COMPLETE, /* also every message that was never open */
    MESSAGE_OPEN,
    MESSAGE_STOPPED,
    MESSAGE_ABANDONED, /* it has lost its writer, and has expired */
    MESSAGE_STATES
};
enum { MESSAGE_LEASE_MAX_S = 3600, CHANNEL_OPEN_MAX = 256 /* open messages of one channel */ };

/* The indexes of WuKongIM's flags in message_body.header. */
enum { WUKONG_NO_PERSIST, WUKONG_RED_DOT, WUKONG_SYNC_ONCE };

struct message_body {
    struct bytes payload; /* bytes, or compact UTF-8 JSON */
    struct bytes from_uid, client_msg_no, topic;
    uint8_t salt[MESSAGE_SALT_BYTES]; /* random, so that a hash reveals nothing about a deleted message */
    uint8_t payload_encoding;         /* enum payload_encoding in which the payload was sent; replies use the same */
    /* three flags from the API of WuKongIM: no_persist, red_dot, sync_once. Only red_dot can be set */
    uint8_t header[3];
    uint8_t setting;
    uint32_t expire_s;  /* time to live, counted from the message's timestamp; 0: none */
    uint32_t edits;     /* number of edits; the message's version is edits + 1 */
    uint64_t edited_ms; /* time of the last edit; 0: none */
    /* Level 3. The earliest time at which it can have been sent, if that is at least MESSAGE_AHEAD_MS before its
     * timestamp; otherwise 0. If the timestamp turns out to be in the future, its age counts from here. */
    uint64_t sent_ms;
    uint8_t state;         /* enum message_state. The next two fields are 0 unless the message is open */
    uint32_t lease_s;      /* it is abandoned after this long without a sign of its writer */
    uint64_t question_seq; /* it is deleted together with this message; 0: with none */
};
enum { MESSAGE_AHEAD_MS = 60000 };

/* Where a message stands among the messages of its channel in the input of an import. A channel stores the highest
 * import position that it has imported, so that a repeated import skips the messages up to there
 * (msg/apply/original.c). */
struct import_position {
    uint64_t time_ms; /* the highest timestamp of the channel up to this message; 0: no message had one */
    uint64_t count;   /* messages since time_ms first appeared, including this one; 0: no position is set */
};

static inline bool import_position_is_after(struct import_position a, struct import_position b)
{
    return a.time_ms != b.time_ms ? a.time_ms > b.time_ms : a.count > b.count;
}

static inline uint64_t message_version(const struct message_body *body)
{
    return (uint64_t)body->edits + 1;
}

/* Returns the time at which a message expires. body->expire_s must not be 0. For an abandoned message, whose expire_s is
 * 1, that time has passed by any clock. */
static inline uint64_t message_expires_ms(const struct message_body *body, uint64_t timestamp_ms)
{
    return (body->state == MESSAGE_ABANDONED ? 0 : timestamp_ms) + body->expire_s * UINT64_C(1000);
}

/* Returns the table of the body's members (fields.h). Their order is part of the stored format. */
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
        {"sent_at", FIELD_NUMBER, FIELD_AT(message_body, sent_ms), INT64_MAX},
        {"state", FIELD_NUMBER, FIELD_AT(message_body, state), MESSAGE_STATES - 1},
        {"lease", FIELD_NUMBER, FIELD_AT(message_body, lease_s), MESSAGE_LEASE_MAX_S},
        {"question_seq", FIELD_NUMBER, FIELD_AT(message_body, question_seq), INT64_MAX},
    };
    return (struct fields){table, ARRAY_LEN(table), (void *)body};
}

#endif
