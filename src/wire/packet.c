/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and decodes Raft packets (packet.h). A packet has a fixed part (slot, kind, a mask of 16 bits, from, to,
 * from_boot, term), then the optional fields whose bits are set in the mask, in the order of these bits. The mask
 * does not depend on the kind, so src/raft can use more fields without a change here.
 *
 * An entry stores its term as the difference from the previous term, which cannot be negative. Its index is implied. */
#include "wire/packet.h"

#include "base/blob.h"
#include "base/codec.h"
#include "wire/config.h"
#include "wire/limits.h"

enum packet_field {
    FIELD_FLAGS = 1,
    FIELD_TO_BOOT = 2,
    FIELD_POS = 4,
    FIELD_HINT = 8,
    FIELD_COMMIT = 16,
    FIELD_APPLIED = 32,
    FIELD_NUMBER = 64,
    FIELD_DISK_FREE = 128,
    FIELD_SESSION = 256, /* install.session */
    FIELD_INSTALL = 512, /* the other members of `install` */
    FIELD_ENTRIES = 1024,
    FIELD_TICK = 2048,
    FIELD_ALL = 4095
};

enum {
    PACKET_BYTES_MIN = 7, /* slot, kind, mask, from, to, from_boot, term */
    VARINT_MAX = 10,
    /* The most bytes of a packet without its entries. */
    PACKET_HEAD_BYTES_MAX = 3 + 21 * VARINT_MAX + 2 + 3 + WIRE_CONFIG_MAX_BYTES,

    /* The most bytes of an entry without its payload: kind, increase of the term, length of the payload. */
    ENTRY_HEAD_BYTES_MAX = 1 + VARINT_MAX + 5
};

/* Log indexes are below this limit, because a message id has only so many bits for the index. */
static const raft_index INDEX_LIMIT = (raft_index)1 << MESSAGE_ID_INDEX_BITS;

/* ---- fields --------------------------------------------------------------------------------- */

static bool is_pos_set(struct raft_pos pos)
{
    return pos.term != 0 || pos.index != 0;
}

static bool is_config_set(const struct raft_config *config)
{
    return config->voters_count > 0 || config->voters_old_count > 0 || config->learners_count > 0 ||
           config->learners_next_count > 0;
}

/* Whether any member of the install other than its session is set. The session has its own bit in the mask, because
 * replies carry it alone. */
static bool is_install_set(const struct raft_install *install)
{
    return install->kind != RAFT_INSTALL_NONE || install->base != 0 || is_pos_set(install->target) ||
           is_pos_set(install->config_pos) || is_config_set(&install->config);
}

/* Returns the mask of the optional fields that are not zero, and so must be encoded. */
static uint16_t field_mask_of(const struct raft_packet *packet)
{
    uint16_t ret = 0;
    ret |= packet->flags != 0 ? FIELD_FLAGS : 0;
    ret |= packet->to_boot != 0 ? FIELD_TO_BOOT : 0;
    ret |= is_pos_set(packet->pos) ? FIELD_POS : 0;
    ret |= is_pos_set(packet->hint) ? FIELD_HINT : 0;
    ret |= packet->commit != 0 ? FIELD_COMMIT : 0;
    ret |= packet->applied != 0 ? FIELD_APPLIED : 0;
    ret |= packet->number != 0 ? FIELD_NUMBER : 0;
    ret |= packet->disk_free_mb != 0 ? FIELD_DISK_FREE : 0;
    ret |= packet->install.session != 0 ? FIELD_SESSION : 0;
    ret |= is_install_set(&packet->install) ? FIELD_INSTALL : 0;
    ret |= packet->entries_count != 0 ? FIELD_ENTRIES : 0;
    ret |= (packet->tick != 0 || packet->echo != 0) ? FIELD_TICK : 0;
    return ret;
}

/* The state of encoding or decoding the packets of one frame. */
struct packet_codec {
    struct codec codec;
    uint32_t entries_left; /* entries that the frame may still contain */
    enum err config_err;   /* of the last configuration that was read */
};

static void pos_fields(struct codec *codec, struct raft_pos *pos)
{
    CODEC_NUMBERS(codec, &pos->term, &pos->index);
}

/* Decodes a configuration, unless the codec has already failed. Keeps the error, so that packet_in_decode can tell
 * an unknown version from damage. */
static void read_config(struct packet_codec *frame, struct bytes encoded, struct raft_config *ret)
{
    if (!frame->codec.in.failed) {
        frame->config_err = wire_config_decode(encoded, ret, NULL);
        codec_check(&frame->codec, frame->config_err == OK);
    }
}

static void install_fields(struct packet_codec *frame, struct raft_install *install)
{
    struct codec *codec = &frame->codec;
    codec_u8(codec, &install->kind, /* max */ RAFT_FULL);
    CODEC_NUMBERS(codec, &install->base);
    pos_fields(codec, &install->target);
    pos_fields(codec, &install->config_pos);

    /* An empty configuration is left out. A reader overwrites this flag from the input. */
    bool is_config_present = is_config_set(&install->config);
    codec_bool(codec, &is_config_present);
    if (!is_config_present)
        return;

    /* The configuration is nested as a block of bytes. A writer encodes it, and then writes the block. A reader reads
     * the block into `bytes`, and then decodes it. */
    struct buf encoded = BUF_INIT;
    if (!codec_is_reading(codec))
        wire_config_encode(&encoded, &install->config);
    struct bytes bytes = buf_bytes(&encoded);
    codec_block(codec, &bytes, WIRE_CONFIG_MAX_BYTES);
    if (codec_is_reading(codec))
        read_config(frame, bytes, &install->config);
    buf_done(&encoded);
}

static void write_entry(struct codec *codec, const struct raft_entry *entry, raft_term previous_term)
{
    assert(entry->kind >= RAFT_ENTRY_EMPTY && entry->kind <= RAFT_ENTRY_CONFIG);
    assert(entry->pos.term >= previous_term && entry->pos.term > 0);
    assert(entry->pos.index < INDEX_LIMIT);

    buf_put_u8(codec->out, entry->kind);
    buf_put_varint(codec->out, entry->pos.term - previous_term);
    if (entry->payload != NULL) {
        buf_put_block(codec->out, blob_bytes(entry->payload));
        return;
    }
    if (entry->kind != RAFT_ENTRY_CONFIG) {
        buf_put_block(codec->out, BYTES_NONE);
        return;
    }

    /* This CONFIG entry has its Raft configuration only as a struct. Encode the struct, and write it as the payload. */
    assert(entry->config != NULL);
    struct blob *payload = wire_config_blob(entry->config);
    buf_put_block(codec->out, blob_bytes(payload));
    blob_unref(payload);
}

/* Decodes one log entry into *ret. Its position is computed from previous_pos, that of the previous entry. *ret gets a
 * copy of the payload, which packet_in_done releases. An invalid entry makes the codec fail. */
static void read_entry(struct packet_codec *frame, struct raft_pos previous_pos, struct raft_entry *ret)
{
    struct codec *codec = &frame->codec;
    struct bytes payload;
    uint64_t term_increase;

    codec_u8(codec, &ret->kind, /* max */ RAFT_ENTRY_CONFIG);
    codec_u64(codec, &term_increase, /* max */ UINT64_MAX - previous_pos.term); /* the sum must not overflow */
    codec_block(codec, &payload, COMMAND_MAX_BYTES);
    ret->pos = (struct raft_pos){previous_pos.term + term_increase, previous_pos.index + 1};
    codec_check(codec, ret->kind >= RAFT_ENTRY_EMPTY && ret->pos.term > 0); /* EMPTY is the lowest kind */

    /* The payload of a CONFIG entry is an encoded Raft configuration. The entry gets the decoded form too. */
    if (ret->kind == RAFT_ENTRY_CONFIG) {
        struct raft_config *config = arena_zero(codec->arena, sizeof(*config));
        read_config(frame, payload, config);
        ret->config = config;
    }

    if (codec->in.failed || payload.len == 0)
        return;
    ret->payload = blob_copy(payload);
    ret->size_bytes = (uint32_t)payload.len;
}

/* Writes or reads the log entries that a leader sends in a packet. packet->pos is the position just before the first of
 * them. */
static void entries_fields(struct packet_codec *frame, struct raft_packet *packet)
{
    struct codec *codec = &frame->codec;
    uint32_t count = packet->entries_count;
    codec_count(codec, &count, MIN(frame->entries_left, WIRE_PACKET_ENTRIES_MAX));

    /* A packet without entries omits the whole list, so a count of 0 is invalid. Also, the index of the last entry,
     * pos.index + count, must be below INDEX_LIMIT. */
    codec_check(codec, count > 0 && packet->pos.index <= INDEX_LIMIT - 1 - count);

    struct raft_pos previous_pos = packet->pos;
    if (!codec_is_reading(codec)) {
        for (uint32_t i = 0; i < count; i++) {
            assert(packet->entries[i].pos.index == previous_pos.index + 1);
            write_entry(codec, &packet->entries[i], previous_pos.term);
            previous_pos = packet->entries[i].pos;
        }
        return;
    }

    /* Only a reader gets here. codec_count has set `count` from the input. */
    if (codec->in.failed)
        return;
    struct raft_entry *entries = arena_zero(codec->arena, count * sizeof(*entries));

    /* Attach the entries before they are read, so that packet_in_done releases their payloads after a failure too. */
    packet->entries = entries;
    packet->entries_count = count;
    frame->entries_left -= count;

    for (uint32_t i = 0; i < count && !codec->in.failed; i++) {
        read_entry(frame, previous_pos, &entries[i]);
        previous_pos = entries[i].pos;
    }
}

/* Writes or reads one packet. A writer computes the mask of optional fields, and a reader gets it from the input.
 * struct raft_packet describes the fields. */
static void packet_fields(struct packet_codec *frame, struct raft_packet *packet)
{
    struct codec *codec = &frame->codec;
    uint16_t mask = codec_is_reading(codec) ? 0 : field_mask_of(packet);

    /* All packets have these fields. */
    codec_u32(codec, &packet->slot, SLOTS_MAX - 1);
    codec_u8(codec, &packet->kind, RAFT_PACKET_KINDS - 1);
    codec_u16(codec, &mask, FIELD_ALL);
    codec_u64(codec, &packet->from, WIRE_NODE_ID_MAX);
    codec_u64(codec, &packet->to, WIRE_NODE_ID_MAX);
    codec_check(codec, packet->kind != 0 && packet->from != 0 && packet->to != 0); /* kinds and ids begin at 1 */
    CODEC_NUMBERS(codec, &packet->from_boot, &packet->term);

    if (mask & FIELD_FLAGS)
        codec_u16(codec, &packet->flags, RAFT_FLAGS_ALL);
    if (mask & FIELD_TO_BOOT)
        CODEC_NUMBERS(codec, &packet->to_boot);
    if (mask & FIELD_POS)
        pos_fields(codec, &packet->pos);
    if (mask & FIELD_HINT)
        pos_fields(codec, &packet->hint);
    if (mask & FIELD_COMMIT)
        CODEC_NUMBERS(codec, &packet->commit);
    if (mask & FIELD_APPLIED)
        CODEC_NUMBERS(codec, &packet->applied);
    if (mask & FIELD_NUMBER)
        CODEC_NUMBERS(codec, &packet->number);
    if (mask & FIELD_DISK_FREE)
        codec_u32(codec, &packet->disk_free_mb, UINT32_MAX);
    if (mask & FIELD_SESSION)
        CODEC_NUMBERS(codec, &packet->install.session);
    if (mask & FIELD_INSTALL)
        install_fields(frame, &packet->install);
    if (mask & FIELD_ENTRIES)
        entries_fields(frame, packet);
    if (mask & FIELD_TICK)
        CODEC_NUMBERS(codec, &packet->tick, &packet->echo);
}

/* ---- encoding ------------------------------------------------------------------------------- */

size_t packet_max_bytes(const struct raft_packet *packet)
{
    size_t ret = PACKET_HEAD_BYTES_MAX;
    for (uint32_t i = 0; i < packet->entries_count; i++) {
        const struct raft_entry *entry = &packet->entries[i];
        ret += ENTRY_HEAD_BYTES_MAX;
        if (entry->payload != NULL)
            ret += entry->payload->len;
        else if (entry->config != NULL) /* the encoded configuration will be the payload */
            ret += WIRE_CONFIG_MAX_BYTES;
    }
    return ret;
}

void packet_out_begin(struct packet_out *out, struct buf *buf, enum frame_kind kind)
{
    assert(kind == FRAME_PACKETS || kind == FRAME_HEARTBEATS);
    *out = (struct packet_out){.buf = buf, .body_max_bytes = frame_max_bytes((uint8_t)kind)};
    out->frame_offset = frame_begin(buf, kind);
    out->count_offset = buf->len;

    /* packet_out_end fills in the number of packets. */
    buf_put_le16(buf, 0);
}

bool packet_out_add(struct packet_out *out, const struct raft_packet *packet)
{
    assert(packet->kind > 0 && packet->kind < RAFT_PACKET_KINDS);
    assert(packet->slot < SLOTS_MAX);
    assert(packet->from > 0 && packet->from <= WIRE_NODE_ID_MAX);
    assert(packet->to > 0 && packet->to <= WIRE_NODE_ID_MAX);
    assert(packet->entries_count <= WIRE_PACKET_ENTRIES_MAX);
    assert(packet->entries_count == 0 || packet->entries != NULL);

    size_t body_bytes = out->buf->len - out->frame_offset - FRAME_HEADER_BYTES;
    if (out->packets_count == WIRE_PACKETS_MAX || out->entries_count + packet->entries_count > WIRE_FRAME_ENTRIES_MAX)
        return false;
    if (body_bytes + packet_max_bytes(packet) > out->body_max_bytes)
        return false;

    /* Only a reader enforces entries_left. For this writer, the limit was checked above. */
    struct packet_codec frame = {.codec = codec_writer(out->buf), .entries_left = WIRE_FRAME_ENTRIES_MAX};
    packet_fields(&frame, (struct raft_packet *)packet);
    out->packets_count++;
    out->entries_count += packet->entries_count;
    return true;
}

void packet_out_end(struct packet_out *out)
{
    /* Fill in the number of packets, as two little-endian bytes, for which packet_out_begin has left space. */
    out->buf->data[out->count_offset] = (uint8_t)out->packets_count;
    out->buf->data[out->count_offset + 1] = (uint8_t)(out->packets_count >> 8);
    frame_end(out->buf, out->frame_offset);
    out->buf = NULL;
}

/* ---- decoding ------------------------------------------------------------------------------- */

void packet_in_done(struct packet_in *in)
{
    for (uint32_t i = 0; i < in->packets_count; i++)
        for (uint32_t k = 0; k < in->packets[i].entries_count; k++)
            blob_unref(in->packets[i].entries[k].payload);
    arena_done(&in->arena);
    *in = (struct packet_in){0};
}

enum err packet_in_decode(struct bytes body, struct packet_in *ret, struct why *why)
{
    struct packet_in in = {0};
    arena_init(&in.arena);
    struct packet_codec frame = {.codec = codec_reader(body, &in.arena), .entries_left = WIRE_FRAME_ENTRIES_MAX};
    struct codec *codec = &frame.codec;

    /* The body begins with the number of packets. Refuse more than the body can hold, so that a short frame cannot
     * cause a large allocation. */
    uint32_t count = reader_le16(&codec->in);
    codec_check(codec, count <= WIRE_PACKETS_MAX && count <= reader_left(&codec->in) / PACKET_BYTES_MIN);
    if (!codec->in.failed) {
        in.packets = arena_zero(&in.arena, count * sizeof(*in.packets));
        in.packets_count = count;
    }

    uint32_t read_count = 0; /* includes a packet that has failed, which the error then names */
    while (read_count < in.packets_count && !codec->in.failed) {
        struct raft_packet *packet = &in.packets[read_count++];
        packet_fields(&frame, packet);

        /* The indexes of the first and the last entry are not encoded, because the entries follow packet->pos. A packet
         * without entries gets the empty range from 1 to 0. */
        raft_index index_before = packet->entries_count > 0 ? packet->pos.index : 0;
        packet->first = index_before + 1;
        packet->last = index_before + packet->entries_count;
    }

    if (codec_is_done(codec)) {
        *ret = in;
        return OK;
    }

    packet_in_done(&in);

    /* An unknown version of a configuration must not be reported as damage. */
    if (frame.config_err == ERR_WRONG_FORMAT)
        return why_set(why, ERR_WRONG_FORMAT, "packet %u of %u has a configuration of an unknown version", read_count,
                       count);
    return why_set(why, ERR_BAD_FORMAT, "packet %u of %u is invalid", read_count, count);
}
