/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and verifies the records and segment headers of the Raft log. README.md has the format. */
#include <string.h>

#include "base/crc.h"
#include "raftlog/internal.h"

enum {
    LENGTH_AT = 4,                    /* offset of the body's length in a record */
    CHAIN_AT = RECORD_HEAD_BYTES + 8, /* offset of the chain in a START record */
    ALIGN = 8                         /* records begin at multiples of this */
};

static uint32_t align(size_t size)
{
    return (uint32_t)((size + ALIGN - 1) & ~(size_t)(ALIGN - 1));
}

/* ---- writing -------------------------------------------------------------------------------- */
/* Appends a record's header, and returns its offset. The fields that are 0 here are filled in later: the length by
 * end_record, the checksum and the tag by record_finish, and `cuts` by raftlog.c. entry_kind is the kind of the Raft
 * entry, or 0 in any other record. */
static size_t put_head(struct buf *records, enum record_kind kind, uint8_t entry_kind, uint32_t slot)
{
    size_t at = records->len;
    buf_put_le32(records, 0); /* checksum */
    buf_put_le32(records, 0); /* length */
    buf_put_u8(records, (uint8_t)kind);
    buf_put_u8(records, entry_kind);
    buf_put_le16(records, (uint16_t)slot);
    buf_put_le32(records, 0); /* tag */
    buf_put_le32(records, 0); /* cuts */
    return at;
}

/* Finishes the record at offset `at`: sets its length, and pads it to a multiple of ALIGN. */
static void end_record(struct buf *records, size_t at)
{
    static const uint8_t zeros[ALIGN];
    size_t size = records->len - at;
    buf_set_le32(records, at + LENGTH_AT, (uint32_t)(size - RECORD_HEAD_BYTES));
    buf_append(records, zeros, align(size) - size);
}

/* Begins a record in the batch, and returns its offset, for end_record. An empty batch first gets its START record,
 * whose body record_finish fills in. */
static size_t begin_record(struct raftlog_batch *batch, enum record_kind kind, uint8_t entry_kind, uint32_t slot)
{
    if (batch->records.len == 0) {
        size_t at = put_head(&batch->records, RECORD_START, /* entry_kind */ 0, /* slot */ 0);
        buf_put_le64(&batch->records, 0); /* the file offset up to which the log is synced */
        buf_put_le32(&batch->records, 0); /* chain */
        end_record(&batch->records, at);
    }

    batch->count++;
    return put_head(&batch->records, kind, entry_kind, slot);
}

/* Appends a record whose body is `count` 64-bit numbers. */
static void put_numbers(struct raftlog_batch *batch, enum record_kind kind, uint32_t slot, const uint64_t *numbers,
                        unsigned count)
{
    size_t at = begin_record(batch, kind, /* entry_kind */ 0, slot);
    for (unsigned i = 0; i < count; i++)
        buf_put_le64(&batch->records, numbers[i]);
    end_record(&batch->records, at);
}

/* Appends a record that holds a Raft entry. kind is RECORD_ENTRY, or RECORD_MOVED for a copy. */
static void put_entry(struct raftlog_batch *batch, enum record_kind kind, uint32_t slot,
                      const struct raftlog_entry *entry)
{
    buf_reserve(&batch->records, entry->payload.len + 64); /* 64: enough for header, index, term and padding */
    size_t at = begin_record(batch, kind, entry->kind, slot);
    buf_put_le64(&batch->records, entry->index);
    buf_put_le64(&batch->records, entry->term);
    buf_append_bytes(&batch->records, entry->payload);
    end_record(&batch->records, at);
}

void raftlog_put_entry(struct raftlog_batch *batch, uint32_t slot, const struct raftlog_entry *entry)
{
    put_entry(batch, RECORD_ENTRY, slot, entry);
}

void record_put_moved(struct raftlog_batch *batch, uint32_t slot, const struct raftlog_entry *entry)
{
    put_entry(batch, RECORD_MOVED, slot, entry);
}

void raftlog_put_state(struct raftlog_batch *batch, uint32_t slot, const struct raftlog_state *state)
{
    put_numbers(batch, RECORD_STATE, slot, (const uint64_t[]){state->term, state->vote, state->commit}, 3);
}

void raftlog_put_cut(struct raftlog_batch *batch, uint32_t slot, uint64_t from)
{
    put_numbers(batch, RECORD_CUT, slot, &from, 1);
}

void raftlog_put_base(struct raftlog_batch *batch, uint32_t slot, uint64_t index, uint64_t term)
{
    put_numbers(batch, RECORD_BASE, slot, (const uint64_t[]){index, term}, 2);
}

void raftlog_put_reset(struct raftlog_batch *batch, uint32_t slot, uint64_t index, uint64_t term)
{
    put_numbers(batch, RECORD_RESET, slot, (const uint64_t[]){index, term}, 2);
}

void record_put_bounds(struct raftlog_batch *batch, uint32_t slot, const struct raftlog_bounds *bounds)
{
    put_numbers(batch, RECORD_BOUNDS, slot, (const uint64_t[]){bounds->base, bounds->base_term, bounds->last}, 3);
}

void record_put_seal(struct raftlog_batch *batch)
{
    put_numbers(batch, RECORD_SEAL, /* slot */ 0, /* numbers */ NULL, /* count */ 0);
}

void record_put_end(struct raftlog_batch *batch)
{
    size_t at = begin_record(batch, RECORD_END, /* entry_kind */ 0, /* slot */ 0);
    buf_put_le32(&batch->records, 0); /* record_finish fills in the checksum of the whole write */
    end_record(&batch->records, at);
}

void raftlog_batch_done(struct raftlog_batch *batch)
{
    buf_done(&batch->records);
}

void raftlog_batch_clear(struct raftlog_batch *batch)
{
    buf_clear(&batch->records);
    batch->count = 0;
}

/* ---- checksums ------------------------------------------------------------------------------ */
/* Computes the checksum of a record. README.md, "Finding the end of the log", says why it includes the file offset and
 * the secret. */
static uint32_t checksum(struct bytes record, uint64_t file_offset, uint64_t secret)
{
    /* The checksum begins with the file offset (8 bytes) and the high half of the secret (4 bytes), little-endian. */
    uint8_t bytes[12];
    for (unsigned i = 0; i < 8; i++)
        bytes[i] = (uint8_t)(file_offset >> 8 * i);
    for (unsigned i = 0; i < 4; i++)
        bytes[8 + i] = (uint8_t)(secret >> (32 + 8 * i));

    /* The record's own checksum, in its first 4 bytes, is left out. */
    return crc32c_more(crc32c(bytes_of(bytes, sizeof(bytes))), bytes_of(record.data + 4, record.len - 4));
}

static uint32_t le32_at(const uint8_t *at)
{
    return (uint32_t)at[0] | (uint32_t)at[1] << 8 | (uint32_t)at[2] << 16 | (uint32_t)at[3] << 24;
}

static uint32_t length_at(const uint8_t *head)
{
    return le32_at(head + LENGTH_AT);
}

uint32_t record_size(const uint8_t head[RECORD_HEAD_BYTES])
{
    return align((size_t)RECORD_HEAD_BYTES + length_at(head));
}

/* Whether a header has a known kind, and a body length that is possible for that kind. */
static bool has_valid_kind_and_length(const uint8_t head[RECORD_HEAD_BYTES])
{
    static const uint8_t lengths[RECORD_KINDS] = {
        [RECORD_START] = 12, [RECORD_STATE] = 24,  [RECORD_CUT] = 8, [RECORD_BASE] = 16,
        [RECORD_RESET] = 16, [RECORD_BOUNDS] = 24, [RECORD_END] = 4};

    uint8_t kind = head[RECORD_KIND_AT];
    if (kind == RECORD_ENTRY || kind == RECORD_MOVED)
        return length_at(head) >= 16; /* index and term, then the payload */
    return kind != 0 && kind < RECORD_KINDS && length_at(head) == lengths[kind];
}

uint32_t record_extend_write_crc(uint32_t write_crc, uint32_t crc)
{
    uint8_t bytes[4] = {(uint8_t)crc, (uint8_t)(crc >> 8), (uint8_t)(crc >> 16), (uint8_t)(crc >> 24)};
    return crc32c_more(write_crc, bytes_of(bytes, sizeof(bytes)));
}

uint32_t record_finish(struct raftlog_batch *batch, uint64_t file_offset, uint64_t secret, uint64_t durable,
                       uint32_t chain)
{
    struct buf *records = &batch->records;

    /* The batch begins with its START record. Store `durable` (in two halves) and `chain` in that record's body. */
    buf_set_le32(records, RECORD_HEAD_BYTES, (uint32_t)durable);
    buf_set_le32(records, RECORD_HEAD_BYTES + 4, (uint32_t)(durable >> 32));
    buf_set_le32(records, CHAIN_AT, chain);

    /* Give each record its tag and its checksum (crc). write_crc combines these checksums. The END record stores it in
     * its body, so that a reader can check that all records belong to the same write. */
    uint32_t crc = 0, write_crc = 0;
    for (size_t at = 0; at < records->len;) {
        const uint8_t *head = records->data + at;
        if (head[RECORD_KIND_AT] == RECORD_END)
            buf_set_le32(records, at + RECORD_HEAD_BYTES, write_crc);

        struct bytes record = bytes_of(head, (size_t)RECORD_HEAD_BYTES + length_at(head));
        buf_set_le32(records, at + RECORD_TAG_AT, (uint32_t)secret);
        crc = checksum(record, file_offset + at, secret);
        buf_set_le32(records, at, crc);

        write_crc = record_extend_write_crc(write_crc, crc);
        at += record_size(head);
    }
    return crc;
}

bool record_parse(struct bytes bytes, uint64_t file_offset, uint64_t secret, struct record *ret)
{
    if (bytes.len < RECORD_HEAD_BYTES)
        return false;

    uint8_t kind = bytes.data[RECORD_KIND_AT];
    uint32_t length = length_at(bytes.data);
    if (le32_at(bytes.data + RECORD_TAG_AT) != (uint32_t)secret)
        return false;
    if (!has_valid_kind_and_length(bytes.data) || length > bytes.len - RECORD_HEAD_BYTES)
        return false;

    struct bytes record = bytes_of(bytes.data, (size_t)RECORD_HEAD_BYTES + length);
    struct reader reader = reader_of(record);
    *ret = (struct record){.kind = kind,
                           .entry_kind = bytes.data[RECORD_ENTRY_KIND_AT],
                           .slot = (uint16_t)(bytes.data[RECORD_SLOT_AT] | bytes.data[RECORD_SLOT_AT + 1] << 8),
                           .crc = reader_le32(&reader),
                           .size = align(record.len),
                           .body = bytes_of(bytes.data + RECORD_HEAD_BYTES, length)};
    return ret->crc == checksum(record, file_offset, secret);
}

/* ---- the header of a segment ---------------------------------------------------------------- */
#define MAGIC "LETHELOG"

/* The size of each of the two copies of a segment's header, and offsets in a copy. */
enum { COPY_BYTES = SEGMENT_HEAD_BYTES / 2, COPY_CRC_AT = 24, COPY_OWNER_AT = 28 };
enum { MAGIC_BYTES = sizeof(MAGIC) - 1 };

void record_put_segment_header(struct buf *buf, uint32_t generation, uint64_t secret, uint32_t owner)
{
    /* The header is stored twice, because no record of the segment can be verified without its secret. */
    for (unsigned copy = 0; copy < 2; copy++) {
        size_t at = buf->len;
        buf_append(buf, MAGIC, MAGIC_BYTES);
        buf_put_le32(buf, RAFTLOG_VERSION);
        buf_put_le32(buf, generation);
        buf_put_le64(buf, secret);
        buf_put_le32(buf, crc32c(bytes_of(buf->data + at, COPY_CRC_AT)));
        buf_put_le32(buf, owner);
    }
}

/* Parses one of the two copies of a segment's header. Returns its generation, or 0 if the copy is invalid. */
static uint32_t parse_header_copy(const uint8_t *copy, uint64_t *ret_secret)
{
    struct reader reader = reader_of(bytes_of(copy, COPY_BYTES));
    struct bytes magic = reader_bytes(&reader, MAGIC_BYTES);
    uint32_t version = reader_le32(&reader), generation = reader_le32(&reader);
    *ret_secret = reader_le64(&reader);
    uint32_t crc = reader_le32(&reader);

    if (!bytes_is_equal(magic, bytes_of(MAGIC, MAGIC_BYTES)) || version != RAFTLOG_VERSION)
        return 0;
    return crc == crc32c(bytes_of(copy, COPY_CRC_AT)) ? generation : 0;
}

uint32_t record_get_version(const uint8_t head[SEGMENT_HEAD_BYTES])
{
    /* Use the first copy that is intact. */
    for (size_t at = 0; at < SEGMENT_HEAD_BYTES; at += COPY_BYTES) {
        struct reader reader = reader_of(bytes_of(head + at, COPY_BYTES));
        struct bytes magic = reader_bytes(&reader, MAGIC_BYTES);
        uint32_t version = reader_le32(&reader);
        (void)reader_bytes(&reader, 12); /* generation and secret */
        uint32_t crc = reader_le32(&reader);

        if (bytes_is_equal(magic, bytes_of(MAGIC, MAGIC_BYTES)) && crc == crc32c(bytes_of(head + at, COPY_CRC_AT)))
            return version;
    }
    return 0;
}

uint32_t record_get_owner(const uint8_t head[SEGMENT_HEAD_BYTES])
{
    uint32_t first = le32_at(head + COPY_OWNER_AT), second = le32_at(head + COPY_BYTES + COPY_OWNER_AT);
    return first == second ? first : 0;
}

uint32_t record_get_generation(const uint8_t head[SEGMENT_HEAD_BYTES], uint64_t *ret_secret, bool *ret_is_damaged)
{
    static const uint8_t zeros[COPY_BYTES];

    uint32_t generation = parse_header_copy(head, ret_secret);
    if (generation == 0)
        generation = parse_header_copy(head + COPY_BYTES, ret_secret);

    /* A file that is not in use has zeros instead of a header: it is new, or was cleared for reuse. If only one copy is
     * zero, a crash has interrupted the writing or clearing. Neither case is damage. */
    bool has_zero_copy = memcmp(head, zeros, COPY_BYTES) == 0 || memcmp(head + COPY_BYTES, zeros, COPY_BYTES) == 0;
    *ret_is_damaged = generation == 0 && !has_zero_copy;
    return generation;
}
