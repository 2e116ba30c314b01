/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and verifies frames.
 *
 * The length of a frame must be used before the checksum can be verified, because the checksum covers the body. So
 * each kind has a maximum length, and the buffer grows with the received data, not with the announced length. At
 * worst, a wrong length stalls the connection until it times out. */
#include "wire/frame.h"

#include <string.h>

#include "base/crc.h"
#include "wire/limits.h"

static const uint32_t FRAME_MAGIC = 0x4854454c; /* "LETH" */

enum { OFFSET_KIND = 5, OFFSET_LENGTH = 8, OFFSET_CRC = 12 };
enum { IDLE_BUFFER_MAX_BYTES = 1024 * 1024 }; /* a reader frees a larger buffer when it has parsed all of it */

uint32_t frame_max_bytes(uint8_t kind)
{
    switch (kind) {
    case FRAME_HELLO:
    case FRAME_HELLO_REPLY:
        return WIRE_HELLO_MAX_BYTES;
    case FRAME_HEARTBEATS:
        return WIRE_HEARTBEATS_MAX_BYTES;
    case FRAME_PACKETS:
    case FRAME_REQUEST:
    case FRAME_RESPONSE:
    case FRAME_INSTALL:
        return WIRE_BODY_MAX_BYTES;
    case FRAME_DIGESTS:
        return WIRE_DIGESTS_MAX_BYTES;
    case FRAME_NOTIFICATION:
        return WIRE_NOTIFICATION_MAX_BYTES;
    case FRAME_PING:
    case FRAME_PONG:
        return WIRE_PING_MAX_BYTES;
    case FRAME_CLOCK:
        return WIRE_CLOCK_MAX_BYTES;
    default:
        return 0;
    }
}

/* Returns the checksum of the frame that begins at `frame`. It covers all bytes except the checksum itself. */
static uint32_t checksum_of(const uint8_t *frame, size_t body_len)
{
    uint32_t crc = crc32c(bytes_of(frame, OFFSET_CRC));
    return crc32c_more(crc, bytes_of(frame + FRAME_HEADER_BYTES, body_len));
}

size_t frame_begin(struct buf *buf, enum frame_kind kind)
{
    size_t begin = buf->len;
    buf_put_le32(buf, FRAME_MAGIC);

    /* A HELLO gets the oldest version, so that every supported peer can read it. */
    bool is_hello = kind == FRAME_HELLO || kind == FRAME_HELLO_REPLY;
    buf_put_u8(buf, is_hello ? WIRE_VERSION_MIN : WIRE_VERSION_MAX);
    buf_put_u8(buf, (uint8_t)kind);

    /* The flags are 0. frame_end fills in the length and the checksum. */
    buf_put_le16(buf, 0);
    buf_put_le32(buf, 0);
    buf_put_le32(buf, 0);
    return begin;
}

void frame_end(struct buf *buf, size_t begin)
{
    assert(begin + FRAME_HEADER_BYTES <= buf->len);
    size_t len = buf->len - begin - FRAME_HEADER_BYTES;
    assert(len <= frame_max_bytes(buf->data[begin + OFFSET_KIND]));
    buf_set_le32(buf, begin + OFFSET_LENGTH, (uint32_t)len);
    buf_set_le32(buf, begin + OFFSET_CRC, checksum_of(buf->data + begin, len));
}

void frame_encode(struct buf *buf, enum frame_kind kind, struct bytes body)
{
    buf_reserve(buf, FRAME_HEADER_BYTES + body.len);
    size_t begin = frame_begin(buf, kind);
    buf_append_bytes(buf, body);
    frame_end(buf, begin);
}

/* Appends a PING frame, or the PONG that answers one by repeating its number. */
void frame_encode_ping(struct buf *buf, bool is_pong, uint64_t number)
{
    size_t begin = frame_begin(buf, is_pong ? FRAME_PONG : FRAME_PING);
    buf_put_le64(buf, number);
    frame_end(buf, begin);
}

enum err frame_decode_ping(struct bytes body, uint64_t *ret_number, struct why *why)
{
    struct reader reader = reader_of(body);
    uint64_t number = reader_le64(&reader);
    if (!reader_is_done(&reader))
        return why_set(why, ERR_BAD_FORMAT, "a ping has %zu bytes: must be 8", body.len);
    *ret_number = number;
    return OK;
}

static void put_health(struct buf *body, const struct frame_health *health)
{
    assert(health->links_count <= FRAME_LINKS_MAX);
    buf_put_le64(body, health->process);
    buf_put_u8(body, health->fitness);
    buf_put_u8(body, health->is_serving);
    buf_put_le16(body, health->syncs_ms);
    buf_put_le16(body, health->reads_ms);
    buf_put_le16(body, health->waited_ms);
    buf_put_le16(body, health->pauses_ms);
    for (size_t kind = 0; kind < FRAME_WORK_KINDS; kind++) {
        buf_put_le16(body, health->work[kind].at_least);
        buf_put_le16(body, health->work[kind].at_most);
    }
    buf_put_u8(body, health->links_count);
    for (uint8_t i = 0; i < health->links_count; i++) {
        buf_put_le16(body, health->links[i].to);
        buf_put_le16(body, health->links[i].pings.at_least_ms);
        buf_put_le16(body, health->links[i].pings.at_most_ms);
        buf_put_le16(body, health->links[i].distance_ms);
    }
}

/* Returns false if there are too many links. */
static bool read_health(struct reader *reader, struct frame_health *ret)
{
    ret->process = reader_le64(reader);
    ret->fitness = reader_u8(reader);
    ret->is_serving = reader_u8(reader) != 0;
    ret->syncs_ms = reader_le16(reader);
    ret->reads_ms = reader_le16(reader);
    ret->waited_ms = reader_le16(reader);
    ret->pauses_ms = reader_le16(reader);
    for (size_t kind = 0; kind < FRAME_WORK_KINDS; kind++) {
        ret->work[kind].at_least = reader_le16(reader);
        ret->work[kind].at_most = reader_le16(reader);
    }
    ret->links_count = reader_u8(reader);
    if (ret->links_count > FRAME_LINKS_MAX)
        return false;

    for (uint8_t i = 0; i < ret->links_count; i++) {
        ret->links[i].to = reader_le16(reader);
        ret->links[i].pings.at_least_ms = reader_le16(reader);
        ret->links[i].pings.at_most_ms = reader_le16(reader);
        ret->links[i].distance_ms = reader_le16(reader);
    }
    return true;
}

void frame_put_clock(struct buf *body, const struct frame_clock *clock)
{
    buf_put_le64(body, clock->asked_ms);
    buf_put_le64(body, clock->answered_ms);
    buf_put_le64(body, clock->wall_ms);
    buf_put_le64(body, clock->expiry_ms);
    buf_put_le64(body, clock->last_backup_ms);
    buf_put_le64(body, clock->last_full_backup_ms);
    put_health(body, &clock->health);
    if (clock->floor_ms != 0)
        buf_put_le64(body, clock->floor_ms);
}

enum err frame_decode_clock(struct bytes body, struct frame_clock *ret, struct why *why)
{
    struct reader reader = reader_of(body);
    ret->asked_ms = reader_le64(&reader);
    ret->answered_ms = reader_le64(&reader);
    ret->wall_ms = reader_le64(&reader);
    ret->expiry_ms = reader_le64(&reader);
    ret->last_backup_ms = reader_le64(&reader);
    ret->last_full_backup_ms = reader_le64(&reader);

    bool is_valid = read_health(&reader, &ret->health), has_floor = reader_left(&reader) > 0;
    ret->floor_ms = has_floor ? reader_le64(&reader) : 0;
    if (!is_valid || !reader_is_done(&reader) || has_floor != (ret->floor_ms != 0))
        return why_set(why, ERR_BAD_FORMAT, "a clock of %zu bytes is malformed", body.len);
    return OK;
}

void frame_reader_init(struct frame_reader *reader)
{
    *reader = (struct frame_reader){.buf = BUF_INIT};
}

void frame_reader_done(struct frame_reader *reader)
{
    buf_done(&reader->buf);
    frame_reader_init(reader);
}

void frame_reader_trust(struct frame_reader *reader)
{
    reader->is_handshake_done = true;
}

void frame_reader_feed(struct frame_reader *reader, struct bytes bytes)
{
    if (reader->failed || bytes.len == 0)
        return;

    /* Remove the bytes that have been parsed. */
    size_t unparsed_bytes = reader->buf.len - reader->at;
    if (unparsed_bytes == 0 && reader->buf.capacity > IDLE_BUFFER_MAX_BYTES) {
        buf_done(&reader->buf); /* release the memory of a large frame */
    } else if (reader->at > 0) {
        memmove(reader->buf.data, reader->buf.data + reader->at, unparsed_bytes);
        reader->buf.len = unparsed_bytes;
    }
    reader->at = 0;

    buf_append_bytes(&reader->buf, bytes);
}

/* Validates the header of a received frame. len is the length that it announces for the body. */
static enum err check_header(const struct frame_reader *reader, const struct frame *frame, uint32_t magic, uint32_t len,
                             struct why *why)
{
    if (magic != FRAME_MAGIC)
        return why_set(why, ERR_BAD_FORMAT, "not a frame (magic %08x)", magic);
    if (frame->version < WIRE_VERSION_MIN || frame->version > WIRE_VERSION_MAX)
        return why_set(why, ERR_WRONG_FORMAT, "a frame has version %u: must be %d to %d", frame->version,
                       WIRE_VERSION_MIN, WIRE_VERSION_MAX);

    uint32_t max = frame_max_bytes(frame->kind);
    if (max == 0)
        return why_set(why, ERR_WRONG_FORMAT, "a frame of unknown kind %u", frame->kind);
    if (frame->flags != 0)
        return why_set(why, ERR_WRONG_FORMAT, "a frame with unknown flags %#x", frame->flags);

    if (!reader->is_handshake_done && frame->kind != FRAME_HELLO && frame->kind != FRAME_HELLO_REPLY)
        return why_set(why, ERR_BAD_FORMAT, "a frame of kind %u before the handshake", frame->kind);
    if (len > max)
        return why_set(why, ERR_BAD_FORMAT, "a frame has %u bytes: at most %u are allowed", len, max);
    return OK;
}

/* Parses the frame at reader->at. Unless it fails, there are three outcomes:
 * - The frame is complete: sets *ret to it and *ret_has to true, and moves past it.
 * - It has not fully arrived: sets *ret_has to false.
 * - Its body is larger than reader->skip_above_bytes: sets *ret_has to false, and reader->bytes_to_skip to the size of
 *   the frame. The caller discards these bytes. */
static enum err read_frame(struct frame_reader *reader, struct frame *ret, bool *ret_has, struct why *why)
{
    size_t unparsed_len = reader->buf.len - reader->at;
    if (unparsed_len < FRAME_HEADER_BYTES) {
        *ret_has = false;
        return OK;
    }

    struct bytes unparsed = bytes_of(reader->buf.data + reader->at, unparsed_len);
    struct reader input = reader_of(unparsed);
    uint32_t magic = reader_le32(&input);
    struct frame frame = {0};
    frame.version = reader_u8(&input);
    frame.kind = reader_u8(&input);
    frame.flags = reader_le16(&input);
    uint32_t body_len = reader_le32(&input);
    uint32_t crc = reader_le32(&input);

    enum err err = check_header(reader, &frame, magic, body_len, why);
    if (err != OK) {
        reader->failed = true;
        return err;
    }

    /* A peer that is not yet in this node's member table is admitted only to deliver a newer table. So skip its frames
     * that are too large for that. For all other peers, skip_above_bytes is 0. */
    if (reader->skip_above_bytes != 0 && body_len > reader->skip_above_bytes)
        reader->bytes_to_skip = FRAME_HEADER_BYTES + (size_t)body_len;
    bool is_skipped = reader->bytes_to_skip > 0;
    bool is_complete = unparsed.len - FRAME_HEADER_BYTES >= body_len;
    if (is_skipped || !is_complete) {
        *ret_has = false;
        return OK;
    }

    if (checksum_of(unparsed.data, body_len) != crc) {
        reader->failed = true;
        return why_set(why, ERR_BAD_FORMAT, "a frame of kind %u fails its checksum", frame.kind);
    }

    frame.body = reader_bytes(&input, body_len);
    reader->at += FRAME_HEADER_BYTES + body_len;
    *ret = frame;
    *ret_has = true;
    return OK;
}

enum err frame_reader_next(struct frame_reader *reader, struct frame *ret, bool *ret_has, struct why *why)
{
    if (reader->failed)
        return why_set(why, ERR_BAD_FORMAT, "invalid data was received before");

    /* Normally this loop runs once. It repeats to discard a frame above skip_above_bytes, whose remaining bytes later
     * calls discard.
     *
     * Whenever read_frame returns a frame or an error, bytes_to_skip is 0, so the loop ends. */
    enum err err;
    do {
        size_t skipped = MIN(reader->bytes_to_skip, reader->buf.len - reader->at);
        reader->at += skipped;
        reader->bytes_to_skip -= skipped;
        err = read_frame(reader, ret, ret_has, why);
    } while (reader->bytes_to_skip > 0 && reader->at < reader->buf.len);
    return err;
}
