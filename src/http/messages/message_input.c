/* SPDX-License-Identifier: Apache-2.0 */
/* Parses and validates one message of a send, a batch, an import or an edit, and explains why an append was refused
 * (message_input.h). */
#include "http/messages/message_input.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/utf8.h"
#include "http/request/access.h"
#include "http/request/json_fields.h"
#include "http/request/route.h"
#include "text/base64.h"
#include "text/jwrite.h"
#include "text/jwrite.h"
#include "http/messages/payload.h"
#include "sys/random.h"
#include "text/number.h"
#include "text/times.h"
#include "text/units.h"
#include "text/words.h"
#include "wire/level.h"

enum { LEASE_DEFAULT_S = 60 };

/* Stores an error in item, and returns it. The printf format has a %s for name, and may then have a PRIu64 for
 * number and one for limit. */
static enum err fail_item(struct request *req, struct message_input *item, enum err err, const char *format,
                          const char *name, uint64_t number, uint64_t limit)
{
    item->why = arena_zero(&req->arena, sizeof(*item->why));
    item->err = err;
    return why_set(item->why, err, format, name, number, limit);
}

/* Stores the error "'<name>' must be <wanted>" in item, and returns it. */
static enum err fail_must_be(struct request *req, struct message_input *item, const char *name, const char *wanted)
{
    item->why = arena_zero(&req->arena, sizeof(*item->why));
    item->err = ERR_BAD_PARAMETER;
    return why_set(item->why, ERR_BAD_PARAMETER, "'%s' must be %s", name, wanted);
}

static enum err fail_with_why(struct request *req, struct message_input *item, const struct why *why)
{
    item->why = arena_alloc(&req->arena, sizeof(*item->why));
    *item->why = *why;
    item->err = why->err;
    return why->err;
}

/* Fails the item if text, the value of the member `name`, has more than max bytes or a control character. */
static enum err check_text(struct request *req, struct message_input *item, const char *name, struct bytes text,
                           size_t max)
{
    if (text.len > max)
        return fail_item(req, item, ERR_BAD_PARAMETER,
                         "'%s' has %" PRIu64 " bytes, but at most %" PRIu64 " are allowed", name, text.len, max);
    if (utf8_has_control(text))
        return fail_must_be(req, item, name, "a string without control characters");
    return OK;
}

/* Reads an optional string member of at most max bytes without control characters. */
static enum err read_text_member(struct request *req, struct message_input *item, const struct jvalue *object,
                                 const char *name, size_t max, struct bytes *ret)
{
    const struct jvalue *value = json_fields_find(object, name);
    if (value == NULL)
        return OK;
    if (value->kind != JVALUE_STRING)
        return fail_must_be(req, item, name, "a string");
    *ret = value->string;
    return check_text(req, item, name, value->string, max);
}

/* Reads the optional member client_msg_no, which must not be empty. */
static enum err read_client_msg_no(struct request *req, struct message_input *item, const struct jvalue *object)
{
    struct bytes *text = &item->message.client_msg_no;
    enum err err = read_text_member(req, item, object, "client_msg_no", MESSAGE_CLIENT_MSG_NO_MAX_BYTES, text);
    if (err == OK && text->len == 0 && json_fields_find(object, "client_msg_no") != NULL)
        return fail_must_be(req, item, "client_msg_no", "a string of 1 to 128 bytes");
    return err;
}

/* The largest message must fit into a command: nothing checks the size of a single send's command at run time, and an
 * oversized command would abort the process. */
static_assert(HTTP_MESSAGE_MAX_BYTES + MESSAGE_FROM_UID_MAX_BYTES + MESSAGE_CLIENT_MSG_NO_MAX_BYTES +
                      MESSAGE_TOPIC_MAX_BYTES + CHANNEL_ID_MAX_BYTES + 2 * HTTP_MESSAGE_OVERHEAD_BYTES <=
                  HTTP_COMMAND_MAX_BYTES,
              "the largest message fits into a log entry");

static enum err check_payload_size(struct request *req, struct message_input *item)
{
    uint64_t max = HTTP_TUNED(req->http, max_message_bytes);
    if (item->message.payload.len > max)
        return fail_item(req, item, ERR_TOO_LARGE,
                         "'%s' has %" PRIu64 " bytes, but 'http.max_message_bytes' is %" PRIu64, "payload",
                         item->message.payload.len, max);
    return OK;
}

/* Sets *ret to the payload's encoding. encoding_name is the member 'payload_encoding', or NULL. Without it, the type of
 * the payload decides. A number, a boolean or null is then refused: it is more often a missing pair of quotes or an
 * unset variable than a message. */
static enum err read_encoding(struct request *req, struct message_input *item, const struct jvalue *encoding_name,
                              const struct jvalue *payload, uint8_t *ret)
{
    if (encoding_name != NULL) {
        if (encoding_name->kind != JVALUE_STRING || !payload_encoding_parse(encoding_name->string, ret))
            return fail_must_be(req, item, "payload_encoding", "\"utf8\", \"json\" or \"base64\"");
        if (*ret != PAYLOAD_JSON && payload->kind != JVALUE_STRING)
            return fail_must_be(req, item, "payload", "a string with this 'payload_encoding'");
    } else if (payload->kind == JVALUE_STRING) {
        *ret = PAYLOAD_UTF8;
    } else if (payload->kind == JVALUE_OBJECT || payload->kind == JVALUE_ARRAY) {
        *ret = PAYLOAD_JSON;
    } else {
        return fail_must_be(req, item, "payload",
                            "a string, an object or an array. For other JSON values, set "
                            "'payload_encoding' to \"json\"");
    }
    return OK;
}

/* Sets the item's payload from its text in JSON or base64. The payload is no longer than the text, and overwrites it,
 * so that a batch needs no further copy of its body. */
static enum err decode_payload(struct request *req, struct message_input *item, struct bytes text)
{
    struct arena *scratch = request_scratch(req);
    struct bytes payload;
    if (!arena_reserve(scratch, text.len))
        return fail_with_why(req, item, &scratch->budget->refusal);

    /* An export escapes line ends. Its import must give the same bytes again, to be a duplicate and to fit. */
    bool is_valid = true;
    if (item->message.payload_encoding == PAYLOAD_JSON)
        payload = jwrite_unescape_line_ends(jvalue_compact(text, scratch), scratch);
    else
        is_valid = base64_decode(text, scratch, &payload);
    if (is_valid)
        item->message.payload = bytes_of(memcpy((uint8_t *)text.data, payload.data, payload.len), payload.len);

    arena_clear(scratch);
    return is_valid ? OK : fail_must_be(req, item, "payload", "valid base64 (RFC 4648, padded)");
}

/* Reads the member `payload`, and decodes it into the bytes that are stored. */
static enum err read_payload(struct request *req, struct message_input *item, const struct jvalue *object)
{
    const struct jvalue *payload = jvalue_find(object, "payload");
    if (payload == NULL)
        return fail_item(req, item, ERR_BAD_PARAMETER, "'%s' is missing", "payload", /* number */ 0, /* limit */ 0);

    uint8_t *encoding = &item->message.payload_encoding;
    enum err err = read_encoding(req, item, json_fields_find(object, "payload_encoding"), payload, encoding);
    if (err != OK)
        return err;

    if (*encoding == PAYLOAD_UTF8)
        item->message.payload = payload->string;
    else
        err = decode_payload(req, item, *encoding == PAYLOAD_JSON ? payload->raw : payload->string);
    return err == OK ? check_payload_size(req, item) : err;
}

static enum err read_expected_last_seq(struct request *req, struct message_input *item, const struct jvalue *object)
{
    const struct jvalue *value = json_fields_find(object, "expected_last_seq");
    if (value == NULL)
        return OK;
    if (value->kind != JVALUE_NUMBER || !value->is_integer || value->integer < 0)
        return fail_must_be(req, item, "expected_last_seq", "a whole number from 0 to 2^63-1");
    item->has_expected_last_seq = true;
    item->expected_last_seq = (uint64_t)value->integer;
    return OK;
}

/* Parses a number of seconds, or a duration of whole seconds. Returns 0 if the text is invalid. */
static uint32_t parse_seconds(struct bytes text, uint32_t max)
{
    uint64_t seconds = 0, ms;
    if (times_parse_duration(text, max * UINT64_C(1000), &ms))
        return ms % 1000 == 0 ? (uint32_t)(ms / 1000) : 0;
    return number_parse(text, max, &seconds) ? (uint32_t)seconds : 0;
}

/* Parses `ttl`, the message's time to live. */
static enum err parse_ttl(struct request *req, struct message_input *item, struct bytes text)
{
    item->message.expire_s = parse_seconds(text, UINT32_MAX);
    if (item->message.expire_s != 0)
        return OK;

    char form[160];
    snprintf(form, sizeof(form), "1 to 4294967295 whole seconds, as a number or a duration like \"24h\"%s",
             units_explain_duration(text));
    return fail_must_be(req, item, "ttl", form);
}

static enum err check_level(const struct request *req, struct why *why)
{
    if (node_level_is_reached(http_node(req->http), WIRE_LEVEL_3))
        return OK;
    return why_set(why, ERR_CONFLICT, "open messages need a finished upgrade: run 'lethectl upgrade finalize'");
}

/* Reads the optional members `state`, `lease` and `question_seq`. A send can begin an open message. An import keeps the
 * state of a message, but one that was exported while it was open has no writer here, and is stored as stopped. */
static enum err read_state(struct request *req, struct message_input *item, const struct jvalue *object,
                           struct why *why)
{
    struct message_body *message = &item->message;
    const struct jvalue *state = json_fields_find(object, "state"), *lease = json_fields_find(object, "lease");
    if (state != NULL && (state->kind != JVALUE_STRING || !payload_state_parse(state->string, &message->state)))
        return why_set(why, ERR_BAD_PARAMETER, "'state' must be \"open\", \"complete\", \"stopped\" or \"abandoned\"");

    enum err err = json_fields_number(object, "question_seq", 1, HTTP_MAX_INTEGER, &message->question_seq, NULL, why);
    if (err == OK && message->state != MESSAGE_OPEN && (lease != NULL || message->question_seq != 0))
        err = why_set(why, ERR_BAD_PARAMETER, "'lease' and 'question_seq' need \"state\":\"open\"");
    if (err == OK && message->state != MESSAGE_COMPLETE)
        err = check_level(req, why);
    if (err != OK || message->state == MESSAGE_COMPLETE)
        return err;

    if (command_original_is_import(&item->original)) {
        message->state = message->state == MESSAGE_OPEN ? MESSAGE_STOPPED : message->state;
        message->question_seq = 0;
        message->expire_s = message->state == MESSAGE_ABANDONED ? 1 : message->expire_s;
        return OK;
    }
    if (message->state != MESSAGE_OPEN || req->route->message_members != NULL)
        return why_set(why, ERR_BAD_PARAMETER,
                       "'state' can only be \"open\", in a send of one message, or be imported");
    if (message->payload_encoding != PAYLOAD_UTF8)
        return why_set(why, ERR_BAD_PARAMETER, "the 'payload' of an open message must be a text, such as \"\"");

    message->lease_s = LEASE_DEFAULT_S;
    if (lease != NULL)
        message->lease_s =
            parse_seconds(lease->kind == JVALUE_STRING ? lease->string : lease->raw, MESSAGE_LEASE_MAX_S);
    if (message->lease_s == 0)
        return why_set(why, ERR_BAD_PARAMETER,
                       "'lease' must be 1 to %d whole seconds, as a number or a duration like \"15s\"",
                       MESSAGE_LEASE_MAX_S);
    return OK;
}

/* Reads the channel that a message of a batch names, checks the caller's access to it, and sets item->slot. */
static enum err read_channel(struct request *req, struct message_input *item, const struct jvalue *object)
{
    const struct jvalue *type = json_fields_find(object, "channel_type");
    const struct jvalue *id = json_fields_find(object, "channel_id");
    bool is_integer = type != NULL && type->kind == JVALUE_NUMBER && type->is_integer;
    if (!is_integer || type->integer < 0 || type->integer > UINT8_MAX)
        return fail_must_be(req, item, "channel_type", "a whole number from 0 to 255");
    if (id == NULL || id->kind != JVALUE_STRING)
        return fail_must_be(req, item, "channel_id", "a string");

    item->channel = (struct channel){(uint8_t)type->integer, id->string};
    struct why why;
    enum err err = channel_check(item->channel, &why);
    if (err == OK)
        err = access_check_channel(req, item->channel, &why);
    if (err != OK)
        return fail_with_why(req, item, &why);

    item->slot = channel_slot(item->channel, node_slot_count(http_node(req->http)));
    return OK;
}

/* Parses milliseconds since 1970. A value that looks like seconds is refused: retention by age would delete such a
 * message at once. name is for the error. */
static enum err parse_time(const char *name, struct bytes text, uint64_t *ret_ms, struct why *why)
{
    if (times_parse_ms(text, ret_ms) && *ret_ms != 0)
        return OK;
    return why_set(why, ERR_BAD_PARAMETER,
                   "'%s' must be a whole number of milliseconds since 1970, with 12 to 15 digits", name);
}

/* Refuses a timestamp such as 202601010000, which would be stored as 1976. A message with a seq is from an export, and
 * keeps the time that it had. */
static enum err check_time_is_no_date(const struct command_original *original, struct why *why)
{
    if (original->seq != 0 || !times_may_be_date(original->timestamp_ms))
        return OK;
    return why_set(why, ERR_BAD_PARAMETER,
                   "'timestamp' looks like a date, but must be milliseconds since 1970, like 1767225600000");
}

/* Reads an optional member with milliseconds since 1970. */
static enum err read_time_member(const struct jvalue *object, const char *name, uint64_t *ret_ms, struct why *why)
{
    const struct jvalue *value = json_fields_find(object, name);
    return value == NULL ? OK : parse_time(name, value->raw, ret_ms, why);
}

/* Reads the optional members `version`, `edited_at` and `expires_at`, which an imported message keeps from its export,
 * and checks them against its timestamp. The caller has already read `timestamp` into item->original, and `ttl` into
 * expire_s. A time or ttl of 0 means that the member is absent. */
static enum err read_edit_and_expiry(struct request *req, struct message_input *item, const struct jvalue *object,
                                     struct why *why)
{
    struct message_body *message = &item->message;
    uint64_t version = 1, expires_ms = 0, sent_ms = item->original.timestamp_ms;
    enum err err = json_fields_number(object, "version", 1, MESSAGE_VERSION_MAX, &version, /* ret_has */ NULL, why);
    if (err == OK)
        err = read_time_member(object, "edited_at", &message->edited_ms, why);
    if (err == OK)
        err = read_time_member(object, "expires_at", &expires_ms, why);
    if (err != OK)
        return err;

    message->edits = (uint32_t)(version - 1); /* a message that was never edited has version 1 */
    if ((version > 1) != (message->edited_ms != 0))
        return why_set(why, ERR_BAD_PARAMETER, "'edited_at' and a 'version' above 1 must be given together");
    if (version > 1 && (sent_ms == 0 || message->edited_ms < sent_ms))
        return why_set(why, ERR_BAD_PARAMETER, "'edited_at' needs a 'timestamp' that is not after it");
    if (version > 1 && message->edited_ms > node_time_ms(http_node(req->http)))
        return why_set(why, ERR_TIMESTAMP_IN_FUTURE, "'edited_at' is in the future");

    if (expires_ms == 0)
        return OK;

    /* A message stores its expiry as whole seconds after its timestamp. */
    uint64_t ttl_ms = expires_ms - sent_ms; /* meaningful only if is_after_send */
    bool has_ttl = message->expire_s != 0;
    bool is_after_send = sent_ms != 0 && expires_ms > sent_ms;
    bool fits_seconds = ttl_ms % 1000 == 0 && ttl_ms / 1000 <= UINT32_MAX;
    if (has_ttl || !is_after_send || !fits_seconds)
        return why_set(
            why, ERR_BAD_PARAMETER,
            "'expires_at' must be 1 to 4294967295 whole seconds after 'timestamp', and cannot be used with 'ttl'");
    message->expire_s = (uint32_t)(ttl_ms / 1000);
    return OK;
}

/* Reads the optional member `import_position`, an object with exactly the members `timestamp` and `count`. *ret must be
 * zeroed. */
static enum err read_import_position(struct request *req, const struct jvalue *object, struct import_position *ret,
                                     struct why *why)
{
    const struct jvalue *value = json_fields_find(object, "import_position");
    bool has_time = false;
    if (value == NULL)
        return OK;

    /* The parser of the body has left nested objects as text, so replace `value` with its parsed form. */
    enum err err = jvalue_parse(value->raw, /* node_depth */ 1, &req->arena, &value, why);
    if (err == OK && value->kind == JVALUE_OBJECT)
        err = json_fields_number(value, "timestamp", 0, INT64_MAX, &ret->time_ms, &has_time, why);
    if (err == OK && value->kind == JVALUE_OBJECT)
        err = json_fields_number(value, "count", 1, ORIGINAL_SEQ_MAX, &ret->count, /* ret_has */ NULL, why);
    /* A missing 'count' leaves ret->count at 0. value->count is the number of members in the JSON object. */
    if (err == OK && (!has_time || ret->count == 0 || value->count != 2))
        err = why_set(why, ERR_BAD_PARAMETER, "'import_position' must be an object with 'timestamp' and 'count'");
    return err;
}

/* Reads the optional members `topic`, `setting` and `header`, which the export of a message has if it was sent with them
 * through the route of WuKongIM. */
static enum err read_wukong_members(struct request *req, const struct jvalue *object, struct message_body *message,
                                    struct why *why)
{
    uint64_t setting = 0, red_dot = 0;
    enum err err = json_fields_string(object, "topic", MESSAGE_TOPIC_MAX_BYTES, &message->topic, why);
    if (err == OK)
        err = json_fields_number(object, "setting", 0, UINT8_MAX, &setting, /* ret_has */ NULL, why);
    message->setting = (uint8_t)setting;

    const struct jvalue *header = json_fields_find(object, "header");
    if (err != OK || header == NULL)
        return err;

    /* The parser of the body has left nested objects as text. */
    err = jvalue_parse(header->raw, /* node_depth */ 1, &req->arena, &header, why);
    if (err == OK && header->kind != JVALUE_OBJECT)
        err = why_set(why, ERR_BAD_PARAMETER, "'header' must be an object");
    if (err == OK)
        err = json_fields_check(req, header, "red_dot", why);
    if (err == OK)
        err = json_fields_number(header, "red_dot", 0, UINT8_MAX, &red_dot, /* ret_has */ NULL, why);
    message->header[WUKONG_RED_DOT] = (uint8_t)red_dot;
    return err;
}

/* Reads the channel that an imported message had before. One that the token may not write to counts as none, because
 * the result would tell whom another tenant has erased. */
static enum err read_original_channel(struct request *req, struct message_input *item, const struct jvalue *object,
                                      struct why *why)
{
    uint64_t type = 0;
    bool has_type = false;
    struct channel channel = {0};
    enum err err = json_fields_number(object, "original_channel_type", 0, UINT8_MAX, &type, &has_type, why);
    if (err == OK)
        err = json_fields_string(object, "original_channel_id", CHANNEL_ID_MAX_BYTES, &channel.id, why);
    if (err != OK || (!has_type && channel.id.len == 0))
        return err;

    channel.type = (uint8_t)type;
    if (!has_type || channel_check(channel, /* why */ NULL) != OK || !command_original_is_import(&item->original))
        return why_set(
            why, ERR_BAD_PARAMETER,
            "'original_channel_type' and 'original_channel_id' must name the channel of an imported message");
    if (access_check_channel(req, channel, /* why */ NULL) == OK)
        item->original_channel = (struct channel){channel.type, arena_copy(&req->arena, channel.id)};
    return OK;
}

/* Reads the optional members with which an imported message keeps its times, version, seq and other stored fields, and
 * its import position. An ordinary send has none of them. */
static enum err read_import_members(struct request *req, struct message_input *item, const struct jvalue *object)
{
    struct command_original *original = &item->original;
    struct why why;
    enum err err = read_time_member(object, "timestamp", &original->timestamp_ms, &why);
    if (err == OK)
        err = read_edit_and_expiry(req, item, object, &why);
    if (err == OK)
        err = read_wukong_members(req, object, &item->message, &why);
    if (err == OK)
        err = json_fields_number(object, "message_seq", 1, ORIGINAL_SEQ_MAX, &original->seq, /* ret_has */ NULL, &why);
    if (err == OK)
        err = check_time_is_no_date(original, &why);
    if (err == OK)
        err = read_import_position(req, object, &original->import_position, &why);
    if (err == OK)
        err = json_fields_bool(object, "adjust_timestamp", &original->may_be_raised, &why);
    if (err == OK)
        err = read_original_channel(req, item, object, &why);
    if (err == OK)
        err = json_fields_bool(object, "recovered", &item->is_recovered, &why);

    if (err == OK && original->may_be_raised && (original->import_position.count == 0 || original->seq != 0))
        err =
            why_set(&why, ERR_BAD_PARAMETER, "'adjust_timestamp' needs 'import_position', and excludes 'message_seq'");
    if (err == OK && command_original_is_import(original) && item->has_expected_last_seq)
        err = why_set(&why, ERR_BAD_PARAMETER,
                      "'expected_last_seq' cannot be used with 'message_seq' or 'import_position'");

    /* If the channel already has a message at `message_seq`, the reply tells whether the two are equal. That reveals
     * stored data, so the client needs the role `read`. */
    if (err == OK && original->seq != 0)
        err = access_check_member(req, item->channel, "message_seq", ROLE_READ, &why);
    return err == OK ? OK : fail_with_why(req, item, &why);
}

/* A hole with the member `expired_before` stands for messages that its source has only hidden, by a clock that may be wrong.
 * A hole can never be filled, so this cluster must be sure that the time has come. */
static enum err check_expired_by(struct request *req, const struct jvalue *object, struct why *why)
{
    uint64_t expired_ms = 0;
    enum err err = read_time_member(object, "expired_before", &expired_ms, why);
    if (err != OK || expired_ms < node_trusted_ms(http_node(req->http)) + MESSAGE_AHEAD_MS)
        return err;
    return why_set(
        why, ERR_TIMESTAMP_IN_FUTURE,
        "'expired_before' has not come here, so the export may lack messages: export again with right clocks, "
        "or wait until the alarm clock_jumped of this cluster ends");
}

/* Parses an item of an import that is a hole, such as {"deleted_range":{"start_seq":3,"end_seq":5}}. `object` is the
 * whole item. `hole` is its member 'deleted_range' or, for seqs that were never used, 'skipped_range'. The client needs
 * the role `delete` for either. */
static enum err read_hole(struct request *req, struct message_input *item, const struct jvalue *object,
                          const struct jvalue *hole, struct why *why)
{
    struct command_original *original = &item->original;
    const char *name = arena_string(&req->arena, hole->key);
    original->is_skipped = strcmp(name, "skipped_range") == 0;

    /* Refuse members that make sense only for a message, such as a payload. */
    for (const struct jvalue *member = object->first; member != NULL; member = member->next)
        if (member != hole && member->kind != JVALUE_NULL &&
            !words_has("channel_type channel_id timestamp import_position expired_before", member->key))
            return why_set(why, ERR_BAD_PARAMETER, "'%s' and '%.*s' cannot be used together", name,
                           (int)member->key.len, (const char *)member->key.data);

    /* The parser of the body has left nested objects as text, so parse the range now. A missing seq stays 0. */
    const struct jvalue *range = NULL;
    enum err err = jvalue_parse(hole->raw, /* node_depth */ 1, &req->arena, &range, why);
    if (err == OK && range->kind == JVALUE_OBJECT)
        err = json_fields_number(range, "start_seq", 1, ORIGINAL_SEQ_MAX, &original->seq, /* ret_has */ NULL, why);
    if (err == OK && range->kind == JVALUE_OBJECT)
        err = json_fields_number(range, "end_seq", 1, ORIGINAL_SEQ_MAX, &original->end_seq, /* ret_has */ NULL, why);
    /* The object must have both seqs, and no third member. */
    if (err == OK && (original->seq == 0 || original->end_seq == 0 || range->count != 2))
        err = why_set(why, ERR_BAD_PARAMETER, "'%s' must be an object with 'start_seq' and 'end_seq'", name);
    if (err == OK && original->seq > original->end_seq)
        err = why_set(why, ERR_BAD_RANGE, "the range starts at %" PRIu64 ", but ends at %" PRIu64, original->seq,
                      original->end_seq);

    if (err == OK)
        err = read_time_member(object, "timestamp", &original->timestamp_ms, why);
    if (err == OK)
        err = read_import_position(req, object, &original->import_position, why);
    if (err == OK)
        err = check_expired_by(req, object, why);
    return err == OK ? access_check_member(req, item->channel, name, ROLE_DELETE, why) : err;
}

/* Clears item, and gives it the channel of the request's path and a random salt. A hash of the message can remain
 * stored after the message is deleted. The salt goes into that hash, so that nobody can find the deleted text by
 * hashing guesses. */
static void init_item(struct request *req, struct message_input *item)
{
    memset(item, 0, sizeof(*item));
    item->channel = req->channel;
    item->slot = req->slot;
    random_salt(item->message.salt, sizeof(item->message.salt));
}

enum err message_input_read_json(struct request *req, const struct jvalue *value, bool with_channel,
                                 struct message_input *item)
{
    init_item(req, item);
    if (value->kind != JVALUE_OBJECT)
        return fail_must_be(req, item, "message", "a JSON object");

    /* Refuse unknown members. The route lists the allowed ones: in message_members if its body has an array of
     * messages, and in members if the body is the message itself. */
    const struct route *route = req->route;
    struct why why;
    const char *members = route->message_members != NULL ? route->message_members : route->members;
    enum err err = json_fields_check(req, value, members, &why);

    /* A client that sends 'message_id' is probably sending the lines of an export. Give it a hint. */
    if (err != OK && jvalue_find(value, "message_id") != NULL)
        why_set(&why, err,
                "unknown member 'message_id': the server sets it; to store an export, use 'lethectl import'");
    if (err != OK)
        return fail_with_why(req, item, &why);

    err = with_channel ? read_channel(req, item, value) : OK;
    if (err != OK)
        return err;

    /* An item of an import may be a hole instead of a message. */
    const struct jvalue *hole = json_fields_find(value, "deleted_range");
    if (hole == NULL)
        hole = json_fields_find(value, "skipped_range");
    if (hole != NULL)
        return read_hole(req, item, value, hole, &why) == OK ? OK : fail_with_why(req, item, &why);

    if (json_fields_find(value, "expired_before") != NULL) {
        why_set(&why, ERR_BAD_PARAMETER, "'expired_before' needs 'deleted_range'");
        return fail_with_why(req, item, &why);
    }

    err = read_payload(req, item, value);
    if (err == OK)
        err = read_text_member(req, item, value, "from_uid", MESSAGE_FROM_UID_MAX_BYTES, &item->message.from_uid);
    if (err == OK)
        err = read_client_msg_no(req, item, value);

    if (err == OK)
        err = read_expected_last_seq(req, item, value);
    const struct jvalue *ttl = json_fields_find(value, "ttl");
    if (err == OK && ttl != NULL) /* a JSON number is parsed from its raw text */
        err = parse_ttl(req, item, ttl->kind == JVALUE_STRING ? ttl->string : ttl->raw);
    if (err == OK)
        err = read_import_members(req, item, value);
    if (err == OK && read_state(req, item, value, &why) != OK)
        err = fail_with_why(req, item, &why);
    return err;
}

enum err message_input_read_payload(struct request *req, const struct jvalue *object, struct message_input *item)
{
    init_item(req, item);
    return read_payload(req, item, object);
}

enum err message_input_read_raw(struct request *req, struct message_input *item)
{
    init_item(req, item);
    /* Any error text must end up in item->why. The functions below write it there, through either `why` or `item`. */
    struct why *why = item->why = arena_zero(&req->arena, sizeof(*why));

    item->message.payload = req->body;
    /* The bytes are stored as they are. The encoding only says how JSON replies will show them. */
    item->message.payload_encoding = PAYLOAD_BASE64;
    enum err err = check_payload_size(req, item);
    if (err != OK)
        return err;

    err = query_text(&req->query, "from_uid", MESSAGE_FROM_UID_MAX_BYTES, &item->message.from_uid, why);
    if (err == OK)
        err = query_text(&req->query, "client_msg_no", MESSAGE_CLIENT_MSG_NO_MAX_BYTES, &item->message.client_msg_no,
                         why);
    if (err == OK)
        err = query_number(&req->query, "expected_last_seq", 0, HTTP_MAX_INTEGER, &item->expected_last_seq, why);
    struct bytes time;
    if (err == OK && query_find(&req->query, "timestamp", &time))
        err = parse_time("timestamp", time, &item->original.timestamp_ms, why);
    if (err == OK)
        err = check_time_is_no_date(&item->original, why);
    struct bytes ttl;
    if (err == OK && query_find(&req->query, "ttl", &ttl))
        err = parse_ttl(req, item, ttl);

    item->has_expected_last_seq = query_has(&req->query, "expected_last_seq");
    item->err = err;
    return err;
}

void message_input_explain(const struct message_input *item, const struct msg_append_result *result, bool in_batch,
                           struct why *ret_why)
{
    /* For an error about the timestamp, result->timestamp_ms is the bound that the message has violated. */
    uint64_t seq = result->seq, bound_ms = result->timestamp_ms, given_ms = item->original.timestamp_ms;

    /* An imported message can have two times: its timestamp and the time in its import position. Either can be the one
     * in the future, so report the later one. */
    if (result->err == ERR_TIMESTAMP_IN_FUTURE)
        given_ms = MAX(item->original.timestamp_ms, item->original.import_position.time_ms);

    bool is_import_with_seq = item->original.seq != 0;
    *ret_why = (struct why){.err = OK};
    if (result->err == ERR_TIMESTAMP_TOO_EARLY)
        why_set(ret_why, result->err, "'timestamp' is %" PRIu64 ", but the last message of the channel has %" PRIu64,
                given_ms, bound_ms);
    else if (result->err == ERR_TIMESTAMP_IN_FUTURE)
        why_set(ret_why, result->err, "'timestamp' is %" PRIu64 ", but it is now %" PRIu64 " milliseconds since 1970",
                given_ms, bound_ms);
    else if (result->err == ERR_TOO_LARGE)
        why_set(ret_why, result->err, "the batch repeats too many large stored messages: send fewer at once");
    else if (result->err == ERR_BUSY)
        why_set(ret_why, result->err, "a job or a block has changed what may be stored here: send the message again");
    else if (result->err == ERR_SEQ_DELETED || result->err == ERR_SEQ_NOT_FOUND)
        why_set(ret_why, result->err, "the question %" PRIu64 " %s", item->message.question_seq,
                result->err == ERR_SEQ_DELETED ? "was deleted" : "does not exist");
    else if (result->err == ERR_CONFLICT)
        why_set(ret_why, result->err, "the channel has %d open messages, which is the limit", CHANNEL_OPEN_MAX);
    else if (result->err == ERR_MESSAGE_OPEN)
        why_set(ret_why, result->err, "the open message %" PRIu64 " has this client_msg_no", seq);
    else if (result->err == ERR_SEQ_TAKEN)
        why_set(ret_why, result->err, "the channel has or had another message at seq %" PRIu64, seq);
    else if (result->err == ERR_SEQ_SKIPPED && !is_import_with_seq)
        /* The client imports a message without a seq, and an earlier channel with this name was forgotten. Only that
         * channel's import position could tell whether the message was already imported and then deleted. The position
         * is gone, so the message was refused: a deleted message must not come back. */
        why_set(ret_why, result->err,
                "a forgotten channel had this name, and may have had this message: use another name");
    else if (result->err == ERR_SEQ_SKIPPED)
        why_set(ret_why, result->err,
                "seq %" PRIu64 " cannot be used: a restore skipped it, or a forgotten channel had it", seq);
    else if (result->err == ERR_SEQ_MISMATCH && is_import_with_seq)
        why_set(ret_why, result->err, "seq %" PRIu64 " is not the next one: the last seq after this batch is %" PRIu64,
                item->original.seq, result->last_seq);
    else if (result->err == ERR_SEQ_MISMATCH)
        why_set(ret_why, result->err, "'expected_last_seq' does not match: %s is %" PRIu64,
                in_batch ? "the last seq after this batch" : "the last seq", result->last_seq);
}

enum { RESULT_MAX_BYTES = 256 }; /* maximum size of a result without its strings */

void message_input_write_result(struct buf *buf, const struct message_input *item, bool with_channel,
                                const struct msg_append_result *result)
{
    if (with_channel) {
        jwrite_member_u64(buf, "channel_type", item->channel.type);
        jwrite_member_string(buf, "channel_id", item->channel.id);
    }

    /* Every send needs this, so for speed, fixed text and numbers go directly into reserved space of the buffer. */
    jwrite_comma(buf);
    buf_reserve(buf, RESULT_MAX_BYTES);
    uint8_t *at = buf->data + buf->len;
    at = LITERAL_PUT(at, "\"message_seq\":");
    at = digits_put(at, result->seq);
    at = LITERAL_PUT(at, ",\"message_id\":\"");
    at = digits_put(at, result->message_id);
    at = LITERAL_PUT(at, "\"");
    buf->len = (size_t)(at - buf->data);

    if (item->message.client_msg_no.len > 0)
        jwrite_member_string(buf, "client_msg_no", item->message.client_msg_no);

    buf_reserve(buf, RESULT_MAX_BYTES);
    at = buf->data + buf->len;
    at = LITERAL_PUT(at, ",\"timestamp\":");
    at = digits_put(at, result->timestamp_ms);
    at = result->duplicate ? LITERAL_PUT(at, ",\"duplicate\":true") : LITERAL_PUT(at, ",\"duplicate\":false");

    if (result->deleted)
        at = LITERAL_PUT(at, ",\"is_deleted\":true");
    at = LITERAL_PUT(at, ",\"slot\":");
    at = digits_put(at, item->slot);
    at = LITERAL_PUT(at, ",\"log_index\":");
    at = digits_put(at, result->log_index);
    buf->len = (size_t)(at - buf->data);
}
