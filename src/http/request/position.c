/* SPDX-License-Identifier: Apache-2.0 */
/* Converts positions to and from the opaque strings that clients get (position.h).
 *
 * Format: u8 version, le64 history, le32 hash of the channel, varints index and seq, then varints scan_seq,
 * scan_index and seen_index unless all three are 0, and le32 CRC-32C. */
#include "http/request/position.h"

#include "base/crc.h"
#include "base/hash.h"
#include "text/base64.h"

enum { POSITION_VERSION = 1, CRC_BYTES = 4 };

/* Returns the short hash by which a position is tied to its channel. The hash also covers the history, which differs
 * between clusters, so one precomputed table of hashes cannot reveal channel names in all of them. */
static uint32_t hash_channel(struct channel channel, uint64_t history)
{
    return (uint32_t)hash64_of_pair(history + channel.type, channel.id);
}

/* Returns whether any of the three fields is set that the format leaves out when all are 0. */
static bool needs_optional_fields(const struct msg_position *position)
{
    return position->scan_seq != 0 || position->scan_index != 0 || position->seen_index != 0;
}

void position_append(struct buf *buf, struct channel channel, const struct msg_position *whole)
{
    const struct msg_position packed = msg_position_pack(*whole), *position = &packed;
    struct buf raw = BUF_INIT;
    assert(position->history != 0);

    buf_put_u8(&raw, POSITION_VERSION);
    buf_put_le64(&raw, position->history);
    buf_put_le32(&raw, hash_channel(channel, position->history));
    buf_put_varint(&raw, position->index);
    buf_put_varint(&raw, position->seq);
    if (needs_optional_fields(position)) {
        buf_put_varint(&raw, position->scan_seq);
        buf_put_varint(&raw, position->scan_index);
        buf_put_varint(&raw, position->seen_index);
    }

    buf_put_le32(&raw, crc32c(buf_bytes(&raw)));
    base64url_append(buf, buf_bytes(&raw));
    buf_done(&raw);
}

/* Decodes a position from its binary form. raw must be longer than CRC_BYTES. */
static enum err decode(struct bytes raw, struct channel channel, struct msg_position *ret, struct why *why)
{
    struct reader crc = reader_of(bytes_of(raw.data + raw.len - CRC_BYTES, CRC_BYTES));
    raw.len -= CRC_BYTES;
    if (reader_le32(&crc) != crc32c(raw))
        return why_set(why, ERR_BAD_POSITION, "the position is damaged");

    struct reader reader = reader_of(raw);
    if (reader_u8(&reader) != POSITION_VERSION)
        return why_set(why, ERR_BAD_POSITION, "the position was made by another version");

    struct msg_position position = {.history = reader_le64(&reader)};
    uint32_t hash = reader_le32(&reader);
    position.index = reader_varint(&reader);
    position.seq = reader_varint(&reader);
    bool has_optional_fields = reader_left(&reader) > 0;
    if (has_optional_fields) {
        position.scan_seq = reader_varint(&reader);
        position.scan_index = reader_varint(&reader);
        position.seen_index = reader_varint(&reader);
    }

    /* Accept only what the encoder, position_append, can have written. It never writes a history of 0, nor optional
     * fields that are all 0. */
    if (!reader_is_done(&reader) || position.history == 0 || has_optional_fields != needs_optional_fields(&position) ||
        !msg_position_is_valid(&position))
        return why_set(why, ERR_BAD_POSITION, "the position is damaged");
    if (hash != hash_channel(channel, position.history))
        return why_set(why, ERR_BAD_POSITION, "the position is of another channel");

    *ret = msg_position_unpack(position);
    return OK;
}

enum err position_parse(struct bytes text, struct channel channel, struct msg_position *ret, struct why *why)
{
    struct arena arena;
    struct bytes raw;
    arena_init(&arena);

    enum err err;
    if (text.len <= POSITION_MAX_BYTES && base64url_decode(text, &arena, &raw) && raw.len > CRC_BYTES)
        err = decode(raw, channel, ret, why);
    else
        err = why_set(why, ERR_BAD_POSITION, "this is not a position: use one from a page or a sync");

    arena_done(&arena);
    return err;
}

enum err position_check(const struct msg_change *change, struct why *why)
{
    if (change->err != OK)
        return why_set(why, change->err,
                       "the position is from before a restore, or of another cluster: "
                       "drop the copy of this channel, and read it without a position");
    if (change->is_behind) /* the slot has not reached the position */
        return why_set(why, ERR_BAD_POSITION, "the position is ahead of the channel's slot");
    return OK;
}
