/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and decodes the chunks of an install (chunk.h). Each is the body of an INSTALL frame: a u8 kind, the varints
 * slot, session and term, and then the fields of that kind.
 *
 * A chunk's checksum is the CRC32C of session, term, number, row count, slot (le64, le64, le64, le32, le32), cursor
 * and encoded rows. So the receiver writes exactly the rows that the sender read at this cursor. It refuses a chunk
 * of another session or with a wrong cursor. */
#include "wire/chunk.h"

#include <inttypes.h>

#include "base/channel.h"
#include "base/codec.h"
#include "base/crc.h"
#include "wire/config.h"
#include "wire/frame.h"

/* The most bytes that the other fields of a chunk add to one row. */
enum { HEAD_MAX_BYTES = 8192 };

/* Returns the largest value that a row may have, so that a chunk with this one row still fits into a frame. */
size_t chunk_max_value_bytes(void)
{
    return WIRE_BODY_MAX_BYTES - HEAD_MAX_BYTES - WIRE_ROW_KEY_MAX_BYTES;
}

static void put_le(uint8_t *at, uint64_t value, size_t len)
{
    for (size_t i = 0; i < len; i++)
        at[i] = (uint8_t)(value >> (8 * i));
}

static uint32_t checksum_of(const struct chunk *chunk)
{
    uint8_t head[32];
    put_le(head, chunk->session, 8);
    put_le(head + 8, chunk->term, 8);
    put_le(head + 16, chunk->rows.number, 8);
    put_le(head + 24, chunk->rows.count, 4);
    put_le(head + 28, chunk->slot, 4);

    uint32_t crc = crc32c(bytes_of(head, sizeof(head)));
    crc = crc32c_more(crc, chunk->rows.cursor);
    return crc32c_more(crc, chunk->rows.rows);
}

/* ---- fields ---------------------------------------------------------------------------------- */

static void row_fields(struct codec *codec, struct chunk_row *row)
{
    codec_u8(codec, &row->family, UINT8_MAX);
    codec_block(codec, &row->key, WIRE_ROW_KEY_MAX_BYTES);
    codec_block(codec, &row->value, chunk_max_value_bytes());
}

static void fetch_fields(struct codec *codec, struct chunk_fetch *fetch)
{
    CODEC_NUMBERS(codec, &fetch->number);
    codec_u32(codec, &fetch->credits, WIRE_CREDITS_MAX);
    codec_block(codec, &fetch->cursor, WIRE_CURSOR_MAX_BYTES);
}

/* Writes or reads a ROWS chunk. The encoded rows fill the rest of the frame. */
static void rows_fields(struct codec *codec, struct chunk_rows *rows)
{
    CODEC_NUMBERS(codec, &rows->number);
    codec_u32(codec, &rows->crc32c, UINT32_MAX);
    codec_block(codec, &rows->cursor, WIRE_CURSOR_MAX_BYTES);
    codec_count(codec, &rows->count, WIRE_CHUNK_ROWS_MAX);

    if (!codec_is_reading(codec)) {
        codec_rest(codec, &rows->rows);
        return;
    }

    /* A reader leaves the rows encoded in rows->rows, and the receiver decodes them later with chunk_row_next. The loop
     * only validates them: an invalid row makes the codec fail. */
    rows->rows = bytes_of(codec->in.at, reader_left(&codec->in));
    struct chunk_row row;
    for (uint32_t i = 0; i < rows->count && !codec->in.failed; i++)
        row_fields(codec, &row);
}

/* Writes or reads a Raft configuration, as a block that holds its encoding of wire/config.h. */
static void config_field(struct codec *codec, struct raft_config *config)
{
    struct buf encoded = BUF_INIT;
    if (!codec_is_reading(codec))
        wire_config_encode(&encoded, config);

    /* A writer writes `bytes`. A reader makes it point to the block in its input. */
    struct bytes bytes = buf_bytes(&encoded);
    codec_block(codec, &bytes, WIRE_CONFIG_MAX_BYTES);
    if (codec_is_reading(codec))
        codec_check(codec, wire_config_decode(bytes, config, NULL) == OK);
    buf_done(&encoded);
}

static void end_fields(struct codec *codec, struct chunk_end *end)
{
    CODEC_NUMBERS(codec, &end->number, &end->target.term, &end->target.index, &end->config_pos.term,
                  &end->config_pos.index);
    config_field(codec, &end->config);

    codec_hash(codec, &end->digest);
    codec_u8(codec, &end->counts_count, WIRE_COUNTS_MAX);
    for (uint8_t i = 0; i < end->counts_count; i++)
        CODEC_NUMBERS(codec, &end->counts[i]);
}

/* Writes or reads a chunk: the fields that all kinds have, and then those of its kind. */
static void chunk_fields(struct codec *codec, struct chunk *chunk)
{
    codec_u8(codec, &chunk->kind, /* max */ CHUNK_STOP);
    codec_u32(codec, &chunk->slot, SLOTS_MAX - 1);
    CODEC_NUMBERS(codec, &chunk->session, &chunk->term);

    switch ((enum chunk_kind)chunk->kind) {
    case CHUNK_FETCH:
        fetch_fields(codec, &chunk->fetch);
        return;
    case CHUNK_ROWS:
        rows_fields(codec, &chunk->rows);
        return;
    case CHUNK_END:
        end_fields(codec, &chunk->end);
        return;
    case CHUNK_STOP:
        codec_err(codec, &chunk->stop);
        codec_check(codec, chunk->stop != OK);
        return;
    }

    /* Only an unknown kind gets here. */
    codec_check(codec, false);
}

void chunk_encode(struct buf *buf, const struct chunk *chunk)
{
    size_t begin = frame_begin(buf, FRAME_INSTALL);
    struct codec codec = codec_writer(buf);
    chunk_fields(&codec, (struct chunk *)chunk);
    frame_end(buf, begin);
}

/* ---- building -------------------------------------------------------------------------------- */

/* Begins to build the ROWS chunks of an install. The first chunk gets this number. */
void chunk_out_init(struct chunk_out *out, slot_id slot, uint64_t session, raft_term term, uint64_t number)
{
    *out = (struct chunk_out){.rows = BUF_INIT};
    out->head.kind = CHUNK_ROWS;
    out->head.slot = slot;
    out->head.session = session;
    out->head.term = term;
    out->head.rows.number = number;
}

bool chunk_out_add(struct chunk_out *out, const struct chunk_row *row)
{
    assert(row->key.len <= WIRE_ROW_KEY_MAX_BYTES && row->value.len <= chunk_max_value_bytes());

    /* An encoded row has one byte for the family, and a varint length of at most 10 bytes before key and value each. */
    size_t max_row_bytes = 1 + 10 + row->key.len + 10 + row->value.len;
    bool is_full = out->head.rows.count == WIRE_CHUNK_ROWS_MAX || out->rows.len + max_row_bytes > WIRE_CHUNK_SOFT_BYTES;
    if (is_full && !chunk_out_is_empty(out))
        return false;

    struct codec codec = codec_writer(&out->rows);
    row_fields(&codec, (struct chunk_row *)row);
    out->head.rows.count++;
    return true;
}

bool chunk_out_is_empty(const struct chunk_out *out)
{
    return out->head.rows.count == 0;
}

void chunk_out_end(struct chunk_out *out, struct bytes cursor, struct buf *buf)
{
    struct chunk_rows *fields = &out->head.rows;
    fields->cursor = cursor;
    fields->rows = buf_bytes(&out->rows);
    fields->crc32c = checksum_of(&out->head);
    chunk_encode(buf, &out->head);

    /* Begin the next chunk, which is empty and has the next number. */
    buf_clear(&out->rows);
    *fields = (struct chunk_rows){.number = fields->number + 1};
}

void chunk_out_done(struct chunk_out *out)
{
    buf_done(&out->rows);
}

/* ---- reading --------------------------------------------------------------------------------- */

bool chunk_row_next(struct reader *rows, struct chunk_row *ret)
{
    if (rows->failed || reader_left(rows) == 0)
        return false;

    /* row_fields needs a codec, so wrap a copy of the reader in one. Afterwards, copy the advanced reader back. */
    struct codec codec = {.in = *rows};
    struct chunk_row row;
    row_fields(&codec, &row);
    *rows = codec.in;

    if (rows->failed)
        return false;
    *ret = row;
    return true;
}

enum err chunk_decode(struct bytes body, struct chunk *ret, struct why *why)
{
    struct codec codec = codec_reader(body, /* arena */ NULL);
    struct chunk chunk = {0};
    chunk_fields(&codec, &chunk);
    if (!codec_is_done(&codec))
        return why_set(why, ERR_BAD_FORMAT, "an invalid INSTALL frame of kind %u", chunk.kind);

    if (chunk.kind == CHUNK_ROWS && chunk.rows.crc32c != checksum_of(&chunk))
        return why_set(why, ERR_CORRUPT, "chunk %" PRIu64 " of session %" PRIu64 " has a bad checksum",
                       chunk.rows.number, chunk.session);

    *ret = chunk;
    return OK;
}
