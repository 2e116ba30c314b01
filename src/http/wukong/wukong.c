/* SPDX-License-Identifier: Apache-2.0 */
/* Translates between the formats of WuKongIM and Lethe's: errors, channel ids and messages (wukong.h). Also has its
 * health route.
 *
 * A channel of the type WUKONG_PERSON is the conversation of two users. WuKongIM's clients name it by the other user's
 * uid, and Lethe stores it as "uid1@uid2". */
#include "http/wukong/wukong.h"

#include <string.h>

#include "base/crc.h"
#include "http/request/access.h"
#include "text/base64.h"
#include "http/request/json_fields.h"
#include "http/request/reply.h"
#include "http/request/route.h"
#include "http/wukong/handlers.h"
#include "node/report.h"
#include "text/jtree.h"
#include "text/jwrite.h"
#include "text/words.h"

#define SYSTEM_UID "____system"

int wukong_write_problem(struct buf *out, enum err err, const struct why *why)
{
    int status = reply_status_of(err);
    enum err_kind kind = err_kind(err);

    /* The request is invalid, or conflicts with what is stored. */
    bool is_client_error = kind == ERR_KIND_INPUT || kind == ERR_KIND_STATE;
    bool keeps_status = status == 401 || status == 403 || status == 405 || status == 406;
    if (is_client_error && !keeps_status)
        status = 400;

    jwrite_member_text(out, "msg", reply_detail(err, why));
    jwrite_member_u64(out, "status", (uint64_t)status);
    return status;
}

/* Returns whether an unsupported member is null, or has the empty value of its type. */
static bool is_unused(const struct jvalue *member)
{
    if (member->kind == JVALUE_NULL)
        return true;
    if (words_has("subscribers", member->key))
        return member->kind == JVALUE_ARRAY && member->count == 0;
    if (words_has("tag_key stream_no event_summary_mode", member->key))
        return member->kind == JVALUE_STRING && member->string.len == 0;
    return member->kind == JVALUE_NUMBER && member->is_integer && member->integer == 0;
}

enum err wukong_check_members(const struct request *req, const struct jvalue *object, const char *allowed,
                              struct why *why)
{
    static const char unsupported[] = WUKONG_UNSUPPORTED_IN_SEND " " WUKONG_UNSUPPORTED_IN_HEADER;
    for (const struct jvalue *member = object->first; member != NULL; member = member->next)
        if (words_has(unsupported, member->key) && !is_unused(member))
            return why_set(why, ERR_BAD_PARAMETER,
                           "'%.*s' is not supported: every message is stored whole, for all readers of its channel",
                           (int)member->key.len, (const char *)member->key.data);
    return json_fields_check(req, object, allowed, why);
}

enum err wukong_parse(struct request *req, const struct jvalue **ret, struct why *why)
{
    enum err err = jvalue_parse(req->body, /* node_depth */ 2, &req->arena, ret, why);
    if (err == OK && (*ret)->kind != JVALUE_OBJECT)
        err = why_set(why, ERR_BAD_JSON, "the body must be a JSON object");
    return err == OK ? wukong_check_members(req, *ret, req->route->members, why) : err;
}

/* ---- channels ----------------------------------------------------------------------------------- */
/* For an id "uid@other" or "other@uid", returns "other". Empty for any other id. */
static struct bytes other_uid(struct bytes id, struct bytes uid)
{
    if (uid.len == 0 || id.len <= uid.len + 1)
        return BYTES_NONE;

    size_t other_len = id.len - uid.len - 1;
    if (memcmp(id.data, uid.data, uid.len) == 0 && id.data[uid.len] == '@')
        return bytes_of(id.data + uid.len + 1, other_len);
    if (memcmp(id.data + other_len + 1, uid.data, uid.len) == 0 && id.data[other_len] == '@')
        return bytes_of(id.data, other_len);
    return BYTES_NONE;
}

/* Returns whether the uid a comes before b in the id "uid1@uid2": the larger CRC-32 first, and then the larger name. */
static bool goes_first(struct bytes a, struct bytes b)
{
    uint32_t crc_a = crc32_ieee(a), crc_b = crc32_ieee(b);
    if (crc_a != crc_b)
        return crc_a > crc_b;

    size_t len = MIN(a.len, b.len);
    int order = len == 0 ? 0 : memcmp(a.data, b.data, len);
    if (order != 0)
        return order > 0;
    return a.len >= b.len;
}

/* Returns "uid1@uid2", which is the same for both users. */
static struct bytes conversation_id(struct bytes uid, struct bytes peer, struct arena *arena)
{
    struct bytes first = goes_first(uid, peer) ? uid : peer;
    struct bytes second = first.data == uid.data ? peer : uid; /* the other one */

    uint8_t *text = arena_alloc(arena, first.len + 1 + second.len);
    memcpy(text, first.data, first.len);
    text[first.len] = '@';
    memcpy(text + first.len + 1, second.data, second.len);
    return bytes_of(text, first.len + 1 + second.len);
}

static bool has_at_sign(struct bytes text)
{
    return text.len > 0 && memchr(text.data, '@', text.len) != NULL;
}

/* Checks that id is "uid1@uid2" as conversation_id builds it. Any other id would silently match no conversation. */
static enum err check_stored_id(struct bytes id, struct why *why)
{
    const uint8_t *at = memchr(id.data, '@', id.len);
    if (at == NULL)
        return why_set(why, ERR_BAD_PARAMETER, "'login_uid' is needed for 'channel_type' 1");

    struct bytes first = bytes_of(id.data, (size_t)(at - id.data)), second = bytes_of(at + 1, id.len - first.len - 1);
    if (first.len == 0 || second.len == 0 || has_at_sign(second))
        return why_set(why, ERR_BAD_CHANNEL, "without 'login_uid', 'channel_id' must be two uids with one '@' between");
    if (!goes_first(first, second))
        return why_set(why, ERR_BAD_CHANNEL, "this conversation is stored with its two uids in the other order");
    return OK;
}

/* Replaces *id, the client's name for a conversation of two persons, by the stored one. */
static enum err find_conversation(struct bytes uid, struct bytes *id, struct arena *arena, struct why *why)
{
    if (uid.len == 0)
        return check_stored_id(*id, why);

    /* "a@b" and "c" would share their conversation with "a" and "b@c". */
    if (has_at_sign(uid) || has_at_sign(*id))
        return why_set(why, ERR_BAD_CHANNEL, "for 'channel_type' 1, the uid and 'channel_id' must not contain '@'");
    *id = conversation_id(uid, *id, arena);
    return OK;
}

/* Sets req->channel and req->slot from WuKongIM's name of a channel, and checks the caller's access. uid is the user
 * for whom the client acts; it may be empty. has_login: the request has a login_uid, even if empty or null. */
static enum err set_channel(struct request *req, uint64_t type, struct bytes uid, bool has_login, struct bytes id,
                            struct why *why)
{
    /* Otherwise an application's unset variable would let its user name the conversation of any two others. */
    if (type == WUKONG_PERSON && has_login && uid.len == 0)
        return why_set(why, ERR_BAD_PARAMETER, "'login_uid' must not be empty or null for 'channel_type' 1");

    req->channel = (struct channel){(uint8_t)type, id};
    enum err err = OK;
    if (type == WUKONG_PERSON && id.len > 0)
        err = find_conversation(uid, &req->channel.id, &req->arena, why);
    if (err == OK)
        err = channel_check(req->channel, why);
    if (err != OK)
        return err;
    req->slot = channel_slot(req->channel, node_slot_count(http_node(req->http)));
    return access_check_channel(req, req->channel, why);
}

enum err wukong_read_body_channel(struct request *req, const struct jvalue *object, struct bytes uid, struct why *why)
{
    uint64_t type = 0;
    struct bytes id = BYTES_NONE;
    const struct jvalue *given = jvalue_find(object, "channel_type");
    if (given == NULL || given->kind == JVALUE_NULL)
        return why_set(why, ERR_BAD_PARAMETER, "'channel_type' is needed");

    enum err err = json_fields_number(object, "channel_type", 0, UINT8_MAX, &type, /* ret_has */ NULL, why);
    if (err == OK)
        err = json_fields_string(object, "channel_id", CHANNEL_ID_MAX_BYTES, &id, why);
    return err == OK ? set_channel(req, type, uid, jvalue_find(object, "login_uid") != NULL, id, why) : err;
}

enum err wukong_read_query_channel(struct request *req, struct why *why)
{
    uint64_t type = 0;
    struct bytes uid = BYTES_NONE, id = BYTES_NONE;
    if (!query_has(&req->query, "channel_type"))
        return why_set(why, ERR_BAD_PARAMETER, "'channel_type' is needed");

    enum err err = query_number(&req->query, "channel_type", 0, UINT8_MAX, &type, why);
    if (err == OK)
        err = query_text(&req->query, "channel_id", CHANNEL_ID_MAX_BYTES, &id, why);
    if (err == OK)
        err = query_text(&req->query, "login_uid", MESSAGE_FROM_UID_MAX_BYTES, &uid, why);
    return err == OK ? set_channel(req, type, uid, query_has(&req->query, "login_uid"), id, why) : err;
}

/* ---- messages ----------------------------------------------------------------------------------- */
struct bytes wukong_sender(const struct message_body *message)
{
    return message->from_uid.len > 0 ? message->from_uid : bytes_of_string(SYSTEM_UID);
}

/* Returns the channel id to show. In a conversation of two persons it is the receiver of the message. */
static struct bytes receiver_or_channel_id(const struct request *req, const struct msg_message *message)
{
    if (req->channel.type != WUKONG_PERSON)
        return req->channel.id;
    struct bytes peer = other_uid(req->channel.id, wukong_sender(&message->body));
    return peer.len == 0 ? req->channel.id : peer;
}

void wukong_write_client_msg_no(struct buf *out, const struct message_body *message, uint64_t message_id)
{
    if (message->client_msg_no.len > 0)
        jwrite_member_string(out, "client_msg_no", message->client_msg_no);
    else
        jwrite_member_digits(out, "client_msg_no", message_id);
}

void wukong_write_message(struct request *req, const struct msg_message *message)
{
    struct buf *out = &req->out;
    if (!buf_try_reserve(out, base64_encoded_len(message->body.payload.len)))
        return;

    buf_append_string(out, "{\"header\":{");
    jwrite_member_u64(out, "no_persist", message->body.header[WUKONG_NO_PERSIST]);
    jwrite_member_u64(out, "red_dot", message->body.header[WUKONG_RED_DOT]);
    jwrite_member_u64(out, "sync_once", message->body.header[WUKONG_SYNC_ONCE]);
    buf_put_u8(out, '}');

    jwrite_member_u64(out, "setting", message->body.setting);
    jwrite_member_u64(out, "message_id", message->message_id);
    jwrite_member_digits(out, "message_idstr", message->message_id);
    wukong_write_client_msg_no(out, &message->body, message->message_id);
    jwrite_member_u64(out, "message_seq", message->seq);
    bool is_from_system = bytes_is_equal(message->body.from_uid, bytes_of_string(SYSTEM_UID));
    jwrite_member_string(out, "from_uid", is_from_system ? BYTES_NONE : message->body.from_uid);
    jwrite_member_string(out, "channel_id", receiver_or_channel_id(req, message));
    jwrite_member_u64(out, "channel_type", req->channel.type);
    if (message->body.topic.len > 0)
        jwrite_member_string(out, "topic", message->body.topic);
    jwrite_member_u64(out, "expire", message->body.expire_s);
    jwrite_member_u64(out, "timestamp", message->timestamp_ms / 1000);

    jwrite_key(out, "payload");
    buf_put_u8(out, '"');
    base64_append(out, message->body.payload);
    buf_append_string(out, "\"}");
}

/* Handles GET /health: succeeds if GET /readyz does. */
void wukong_health_run(struct request *req)
{
    struct node_cluster *cluster = arena_alloc(&req->arena, sizeof(*cluster));
    struct why why = {.err = OK};
    node_get_cluster(http_node(req->http), cluster);
    cluster->draining |= http_is_stopping(req->http);

    struct node_ready_result checks[NODE_READY_CHECKS];
    node_check_ready(cluster, checks);
    for (size_t i = 0; i < NODE_READY_CHECKS; i++) {
        if (checks[i].err != OK) {
            reply_problem(req, why_set(&why, ERR_UNREADY, "this node is not ready; see GET /readyz?verbose"), &why);
            return;
        }
    }

    reply_json_take(req, 200, JTREE_OBJECT({"status", jtree_text("ok")}));
}
