/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and decodes the frames HELLO and HELLO_REPLY. This file checks only their form; net/greet.c decides whether
 * to accept the peer. */
#include "wire/hello.h"

#include "base/channel.h"
#include "base/utf8.h"
#include "wire/frame.h"
#include "wire/limits.h"

/* Returns whether the text is safe to print in logs and tables: valid UTF-8 without control characters, at most
 * `max` bytes. */
static bool is_printable(struct bytes text, size_t max)
{
    return text.len <= max && utf8_is_valid(text) && !utf8_has_control(text);
}

/* Whether the range of protocol versions, the lane, the node ids and the number of slots are within their limits. `to`
 * may be 0, for an unknown receiver. */
static bool has_valid_numbers(const struct hello *hello)
{
    if (hello->version_min == 0 || hello->version_min > hello->version_max)
        return false;
    if (hello->lane < HELLO_LANE_MAIN || hello->lane >= HELLO_LANES)
        return false;
    if (hello->node == 0 || hello->node > WIRE_NODE_ID_MAX || hello->to > WIRE_NODE_ID_MAX)
        return false;
    return hello->slot_count > 0 && hello->slot_count <= SLOTS_MAX;
}

/* Whether the names and other texts are valid. Only the sender's name and cluster_id must not be empty. */
static bool has_valid_texts(const struct hello *hello)
{
    if (!name_is_valid(bytes_of_string(hello->name)))
        return false;
    if (hello->to_name[0] != 0 && !name_is_valid(bytes_of_string(hello->to_name)))
        return false;
    if (hello->cluster_id.len == 0)
        return false;

    return is_printable(hello->cluster_id, WIRE_CLUSTER_ID_MAX_BYTES) &&
           is_printable(hello->peer_address, WIRE_ADDRESS_MAX_BYTES) &&
           is_printable(hello->http_address, WIRE_ADDRESS_MAX_BYTES) &&
           is_printable(hello->software, WIRE_SOFTWARE_MAX_BYTES) && is_printable(hello->zone, WIRE_ZONE_MAX_BYTES);
}

static bool is_valid_hello(const struct hello *hello)
{
    if (!has_valid_numbers(hello) || !has_valid_texts(hello))
        return false;
    return hello->starts.len <= HELLO_STARTS_MAX * HELLO_START_BYTES && hello->starts.len % HELLO_START_BYTES == 0;
}

static void hello_fields(struct codec *codec, struct hello *hello)
{
    codec_u16(codec, &hello->version_min, UINT16_MAX);
    codec_u16(codec, &hello->version_max, UINT16_MAX);
    codec_u8(codec, &hello->lane, HELLO_LANES - 1);

    CODEC_NUMBERS(codec, &hello->node, &hello->to, &hello->incarnation, &hello->boot);
    codec_fixed(codec, hello->nonce, sizeof(hello->nonce));
    codec_u32(codec, &hello->feature_level, UINT32_MAX);
    codec_u32(codec, &hello->slot_count, SLOTS_MAX);
    cluster_identity_fields(codec, &hello->identity);

    /* `identity` above is the cluster's random id, whereas cluster_id is its configured name. */
    codec_block(codec, &hello->cluster_id, WIRE_CLUSTER_ID_MAX_BYTES);
    codec_block(codec, &hello->peer_address, WIRE_ADDRESS_MAX_BYTES);
    codec_block(codec, &hello->http_address, WIRE_ADDRESS_MAX_BYTES);
    codec_block(codec, &hello->software, WIRE_SOFTWARE_MAX_BYTES);
    codec_block(codec, &hello->zone, WIRE_ZONE_MAX_BYTES);
    codec_block(codec, &hello->starts, HELLO_STARTS_MAX * HELLO_START_BYTES);

    codec_string(codec, hello->name, sizeof(hello->name));
    codec_string(codec, hello->to_name, sizeof(hello->to_name));

    codec_bool(codec, &hello->standing.is_stopped);
    codec_bool(codec, &hello->standing.is_alone);
    codec_bool(codec, &hello->standing.is_living);
    cluster_part_fields(codec, &hello->part);

    codec_check(codec, is_valid_hello(hello));
}

static void reply_fields(struct codec *codec, struct hello_reply *reply)
{
    codec_err(codec, &reply->err);
    codec_block(codec, &reply->text, WIRE_WHY_MAX_BYTES);
    codec_u16(codec, &reply->version, UINT16_MAX);
    hello_fields(codec, &reply->hello);
    codec_check(codec, (reply->err == OK) == (reply->version != 0)); /* only a refusal has no version */
}

void hello_encode(struct buf *buf, const struct hello *hello)
{
    assert(is_valid_hello(hello));
    size_t begin = frame_begin(buf, FRAME_HELLO);
    struct codec codec = codec_writer(buf);
    hello_fields(&codec, (struct hello *)hello);
    frame_end(buf, begin);
}

void hello_encode_reply(struct buf *buf, const struct hello_reply *reply)
{
    assert((reply->err == OK) == (reply->version != 0) && is_valid_hello(&reply->hello));

    struct hello_reply truncated = *reply;
    if (truncated.text.len > WIRE_WHY_MAX_BYTES)
        truncated.text.len = WIRE_WHY_MAX_BYTES;

    size_t begin = frame_begin(buf, FRAME_HELLO_REPLY);
    struct codec codec = codec_writer(buf);
    reply_fields(&codec, &truncated);
    frame_end(buf, begin);
}

/* Ignores bytes after the known fields, because a later version may append fields. */
enum err hello_decode(struct bytes body, struct hello *ret, struct why *why)
{
    struct codec codec = codec_reader(body, NULL);
    struct hello hello = {0};
    hello_fields(&codec, &hello);
    if (codec.in.failed)
        return why_set(why, ERR_BAD_FORMAT, "an invalid HELLO of %zu bytes", body.len);
    *ret = hello;
    return OK;
}

/* Ignores bytes after the known fields, because a later version may append fields. */
enum err hello_decode_reply(struct bytes body, struct hello_reply *ret, struct why *why)
{
    struct codec codec = codec_reader(body, NULL);
    struct hello_reply reply = {0};
    reply_fields(&codec, &reply);
    if (codec.in.failed)
        return why_set(why, ERR_BAD_FORMAT, "an invalid reply to a HELLO of %zu bytes", body.len);
    *ret = reply;
    return OK;
}

uint16_t hello_common_version(const struct hello *peer)
{
    uint16_t highest = MIN(peer->version_max, (uint16_t)WIRE_VERSION_MAX);
    if (highest < peer->version_min || highest < WIRE_VERSION_MIN)
        return 0;
    return highest;
}
