/* SPDX-License-Identifier: Apache-2.0 */
/* The codec functions for single values. Integers wider than a byte are stored as varints (buf.h). */
#include "base/codec.h"

#include <string.h>

enum { SLUG_MAX_BYTES = 64 };

void codec_u64(struct codec *codec, uint64_t *value, uint64_t max)
{
    if (!codec_is_reading(codec)) {
        buf_put_varint(codec->out, *value);
        return;
    }

    uint64_t number = reader_varint(&codec->in);
    codec_check(codec, number <= max);
    *value = codec->in.failed ? 0 : number;
}

/* The narrower types use a copy, because *value may be uninitialized when reading, and may be const when writing. */
void codec_u32(struct codec *codec, uint32_t *value, uint32_t max)
{
    uint64_t number = codec_is_reading(codec) ? 0 : *value;
    codec_u64(codec, &number, max);
    if (codec_is_reading(codec))
        *value = (uint32_t)number;
}

void codec_u16(struct codec *codec, uint16_t *value, uint16_t max)
{
    uint64_t number = codec_is_reading(codec) ? 0 : *value;
    codec_u64(codec, &number, max);
    if (codec_is_reading(codec))
        *value = (uint16_t)number;
}

void codec_u8(struct codec *codec, uint8_t *value, uint8_t max)
{
    if (!codec_is_reading(codec)) {
        buf_put_u8(codec->out, *value);
        return;
    }

    uint8_t number = reader_u8(&codec->in);
    codec_check(codec, number <= max);
    *value = codec->in.failed ? 0 : number;
}

/* Stored as one byte. */
void codec_bool(struct codec *codec, bool *value)
{
    uint8_t number = codec_is_reading(codec) ? 0 : *value;
    codec_u8(codec, &number, /* max */ 1);
    if (codec_is_reading(codec))
        *value = number;
}

void codec_numbers(struct codec *codec, uint64_t *const *values, size_t count)
{
    for (size_t i = 0; i < count; i++)
        codec_u64(codec, values[i], UINT64_MAX);
}

/* A hash is stored as 16 fixed bytes, because varints of random numbers would be longer. */
void codec_hash(struct codec *codec, struct hash128 *value)
{
    if (!codec_is_reading(codec)) {
        buf_put_le64(codec->out, value->low);
        buf_put_le64(codec->out, value->high);
        return;
    }

    value->low = reader_le64(&codec->in);
    value->high = reader_le64(&codec->in);
}

void codec_fixed(struct codec *codec, void *value, size_t size)
{
    if (!codec_is_reading(codec)) {
        buf_append(codec->out, value, size);
        return;
    }

    struct bytes bytes = reader_bytes(&codec->in, size);
    if (codec->in.failed)
        memset(value, 0, size);
    else
        memcpy(value, bytes.data, size);
}

void codec_rest(struct codec *codec, struct bytes *value)
{
    if (!codec_is_reading(codec))
        buf_append_bytes(codec->out, *value);
    else
        *value = reader_bytes(&codec->in, reader_left(&codec->in));
}

void codec_block(struct codec *codec, struct bytes *value, size_t max)
{
    if (!codec_is_reading(codec)) {
        buf_put_block(codec->out, *value);
        return;
    }

    struct bytes block = reader_block(&codec->in);
    codec_check(codec, block.len <= max);
    *value = codec->in.failed ? BYTES_NONE : block;
}

void codec_string(struct codec *codec, char *value, size_t size)
{
    struct bytes block = codec_is_reading(codec) ? BYTES_NONE : bytes_of_string(value);
    codec_block(codec, &block, size - 1);
    if (!codec_is_reading(codec))
        return;

    /* A NUL inside would cut the string short, so it is refused. */
    bool has_nul = block.len > 0 && memchr(block.data, '\0', block.len) != NULL;
    codec_check(codec, !has_nul);
    if (block.len > 0 && !has_nul)
        memcpy(value, block.data, block.len);
    value[has_nul ? 0 : block.len] = '\0';
}

void codec_err(struct codec *codec, enum err *value)
{
    char slug[SLUG_MAX_BYTES + 1] = "";
    if (!codec_is_reading(codec)) {
        buf_put_block(codec->out, *value == OK ? BYTES_NONE : bytes_of_string(err_slug(*value)));
        return;
    }

    codec_string(codec, slug, sizeof(slug));
    if (slug[0] == '\0') {
        *value = OK;
        return;
    }

    /* A newer node may reply with a slug that this build does not know. This node then cannot tell whether its request
     * was applied, which is what ERR_OUTCOME_UNKNOWN means.
     *
     * err_from_slug does not fail for an unknown slug, but returns ERR_INTERNAL. So convert its result back: only a
     * known slug comes out the same. */
    enum err err = err_from_slug(slug);
    bool is_known = err != OK && strcmp(err_slug(err), slug) == 0; /* a writer never sends "ok" */
    *value = is_known ? err : ERR_OUTCOME_UNKNOWN;
}

void codec_channel(struct codec *codec, struct channel *value, bool may_be_none)
{
    codec_u8(codec, &value->type, UINT8_MAX);
    codec_block(codec, &value->id, CHANNEL_ID_MAX_BYTES);
    if (!codec_is_reading(codec) || codec->in.failed)
        return;

    bool is_none = may_be_none && value->id.len == 0;
    if (!is_none)
        codec_check(codec, channel_check(*value, NULL) == OK);
}

void codec_trace(struct codec *codec, struct channel_trace *value)
{
    CODEC_NUMBERS(codec, &value->number);
    codec_bool(codec, &value->is_last);
    codec_block(codec, &value->token_prefix, CHANNEL_ID_MAX_BYTES);
    codec_block(codec, &value->foreign_consumers, FOREIGN_CONSUMERS_MAX_BYTES);
}

void codec_count(struct codec *codec, uint32_t *count, uint32_t max)
{
    codec_u32(codec, count, max);

    /* Each element takes at least one byte. So a short input cannot cause a large allocation. */
    if (codec_is_reading(codec) && *count > reader_left(&codec->in)) {
        codec_check(codec, /* is_valid */ false);
        *count = 0;
    }
}

/* Each range is stored as two varints: the distance from the end of the previous range to its start, and the distance
 * from its start to its end. For example, 5-7 and 10-10 become 5, 2, 3, 0. */
void codec_ranges(struct codec *codec, const struct range **ranges, uint32_t *count, uint32_t max)
{
    codec_count(codec, count, max);

    bool is_reading = codec_is_reading(codec);
    struct range *decoded = is_reading ? arena_zero(codec->arena, *count * sizeof(*decoded)) : NULL;

    uint64_t previous_end = 0;
    for (uint32_t i = 0; i < *count && !codec->in.failed; i++) {
        uint64_t gap = 0, width = 0;
        if (!is_reading) {
            gap = (*ranges)[i].start - previous_end;
            width = (*ranges)[i].end - (*ranges)[i].start;
        }
        CODEC_NUMBERS(codec, &gap, &width); /* writes the two numbers, or reads them */

        /* When reading, refuse a range that ends above UINT64_MAX, or overlaps the previous one. A range includes its
         * end, so a gap of 0 is an overlap. */
        bool ascends = i == 0 || gap > 0;
        bool overflows = gap > UINT64_MAX - previous_end || width > UINT64_MAX - previous_end - gap;
        codec_check(codec, ascends && !overflows);
        if (is_reading)
            decoded[i] = (struct range){previous_end + gap, previous_end + gap + width};
        previous_end += gap + width;
    }

    if (is_reading)
        *ranges = decoded;
}
