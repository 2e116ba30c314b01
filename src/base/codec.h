/* SPDX-License-Identifier: Apache-2.0 */
/* Writes and reads binary records with one description for both directions.
 *
 * A function per struct visits its fields in order. With codec_writer() each call appends the value to a
 * buffer; with codec_reader() it fills the value in:
 *
 *     static void point_fields(struct codec *codec, struct point *point)
 *     {
 *         codec_u32(codec, &point->x, POINT_MAX);
 *         codec_u32(codec, &point->y, POINT_MAX);
 *     }
 *
 * Reading trusts nothing. If bytes are missing or a value is above its limit, the codec fails: this value and all
 * later ones are 0 or empty. Call codec_is_done() once, after the last field. An array is allocated only if the
 * remaining input is long enough for its elements.
 *
 * Writing does not modify the value, so a const struct may be passed with a cast. Only reading checks the limits; a
 * caller that writes must keep to them. Not thread-safe. */
#ifndef BASE_CODEC_H
#define BASE_CODEC_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/channel.h"
#include "base/hash.h"
#include "base/ranges.h"

struct codec {
    struct buf *out; /* NULL: reading */
    struct reader in;
    struct arena *arena; /* reading: holds arrays; blocks borrow from the input */
};

static inline struct codec codec_writer(struct buf *out)
{
    return (struct codec){.out = out};
}

static inline struct codec codec_reader(struct bytes in, struct arena *arena)
{
    return (struct codec){.in = reader_of(in), .arena = arena};
}

static inline bool codec_is_reading(const struct codec *codec)
{
    return codec->out == NULL;
}

/* After reading: whether all bytes were consumed and every value was valid. */
static inline bool codec_is_done(const struct codec *codec)
{
    return reader_is_done(&codec->in);
}

/* Makes reading fail unless is_valid. Has no effect when writing. */
static inline void codec_check(struct codec *codec, bool is_valid)
{
    codec->in.failed |= codec_is_reading(codec) && !is_valid;
}

void codec_u8(struct codec *codec, uint8_t *value, uint8_t max);
void codec_bool(struct codec *codec, bool *value);
void codec_u16(struct codec *codec, uint16_t *value, uint16_t max);
void codec_u32(struct codec *codec, uint32_t *value, uint32_t max);
void codec_u64(struct codec *codec, uint64_t *value, uint64_t max);
/* Writes or reads uint64_t values that have no limit: CODEC_NUMBERS(codec, &page->first_seq, &page->last_seq). */
#define CODEC_NUMBERS(codec, ...)                                                                                      \
    codec_numbers(codec, (uint64_t *const[]){__VA_ARGS__},                                                             \
                  sizeof((uint64_t *const[]){__VA_ARGS__}) / sizeof(uint64_t *))
/* Implements CODEC_NUMBERS. */
void codec_numbers(struct codec *codec, uint64_t *const *values, size_t count);
/* Writes or reads a variable of an enum whose values are below `count`, as one byte. */
#define CODEC_ENUM(codec, value, count)                                                                                \
    do {                                                                                                               \
        uint8_t byte_ = (uint8_t)(value);                                                                              \
        codec_u8(codec, &byte_, (count) - 1);                                                                          \
        if (codec_is_reading(codec))                                                                                   \
            (value) = byte_;                                                                                           \
    } while (0)
void codec_hash(struct codec *codec, struct hash128 *value);
/* Exactly size bytes, without a length. */
void codec_fixed(struct codec *codec, void *value, size_t size);
/* A byte string of at most max bytes, preceded by its length. Reading borrows it from the input. */
void codec_block(struct codec *codec, struct bytes *value, size_t max);
/* All bytes that are left, without a length. Borrows from the input. */
void codec_rest(struct codec *codec, struct bytes *value);
/* Writes or reads the C string in `value`, an array of `size` bytes. Reading fails if the string and its final NUL do
 * not fit into the array, or if the string has a NUL inside. */
void codec_string(struct codec *codec, char *value, size_t size);
/* An error code, stored as its slug. OK is stored as an empty string. An unknown slug is read as
 * ERR_OUTCOME_UNKNOWN. */
void codec_err(struct codec *codec, enum err *value);
/* The type and id of a channel. With may_be_none, an empty id is accepted and means no channel. */
void codec_channel(struct codec *codec, struct channel *value, bool may_be_none);
/* What identifies a forgotten channel in place of its name. In a record, it follows the channel only if the channel's
 * id is empty. */
void codec_trace(struct codec *codec, struct channel_trace *value);
/* Writes or reads an array of at most `max` ranges, which must ascend and not overlap. Reading allocates the array in
 * the codec's arena. */
void codec_ranges(struct codec *codec, const struct range **ranges, uint32_t *count, uint32_t max);

/* The number of elements that follow, each of at least one byte. */
void codec_count(struct codec *codec, uint32_t *count, uint32_t max);
/* An array of `count` elements: fields(codec, element) visits each. Reading allocates it in the arena. */
#define CODEC_ARRAY(codec, items, count, max, fields)                                                                  \
    do {                                                                                                               \
        codec_count(codec, &(count), max);                                                                             \
        if (codec_is_reading(codec)) {                                                                                 \
            (items) = arena_zero((codec)->arena, (count) * sizeof(*(items)));                                          \
        }                                                                                                              \
        for (uint32_t at_ = 0; at_ < (count) && !(codec)->in.failed; at_++) {                                          \
            fields(codec, (void *)&(items)[at_]);                                                                      \
        }                                                                                                              \
    } while (0)

#endif
