/* SPDX-License-Identifier: Apache-2.0 */
/* The growing byte buffer and the bounds-checked reader on which all binary formats are built. */
#include "base/buf.h"

#include <endian.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"

enum { BUF_CAPACITY_MIN = 64, BUF_DOUBLED_MAX = 1024 * 1024 };

void buf_init(struct buf *buf)
{
    *buf = BUF_INIT;
}

void buf_done(struct buf *buf)
{
    free(buf_take(buf, &(size_t){0}));
}

void buf_clear(struct buf *buf)
{
    buf->len = 0;
}

/* Returns by how much the capacity grows if extra_bytes do not fit. */
static size_t growth_for(const struct buf *buf, size_t extra_bytes)
{
    size_t needed_bytes;
    bool is_impossible = __builtin_add_overflow(buf->len, extra_bytes, &needed_bytes) || needed_bytes > PTRDIFF_MAX;
    assert(!is_impossible);

    /* Doubling the capacity keeps the average cost of an append constant, but could waste half of a budget. So a large
     * buffer that has one grows by less. */
    size_t step = MAX(buf->capacity, (size_t)BUF_CAPACITY_MIN);
    if (buf->budget != NULL)
        step = MAX(MIN(step, (size_t)BUF_DOUBLED_MAX), step / 8);
    return MAX(step, needed_bytes - buf->capacity);
}

static void grow(struct buf *buf, size_t extra_bytes)
{
    size_t growth = growth_for(buf, extra_bytes);
    budget_charge(buf->budget, growth);
    buf->capacity += growth;
    buf->data = alloc_resize(buf->data, buf->capacity, 1);
}

void buf_reserve(struct buf *buf, size_t extra_bytes)
{
    if (extra_bytes > buf->capacity - buf->len)
        grow(buf, extra_bytes);
}

bool buf_try_reserve(struct buf *buf, size_t extra_bytes)
{
    if (extra_bytes > buf->capacity - buf->len && budget_reserve(buf->budget, growth_for(buf, extra_bytes)))
        grow(buf, extra_bytes);
    return !budget_has_refused(buf->budget);
}

void buf_shrink(struct buf *buf)
{
    budget_refund(buf->budget, buf->capacity - buf->len);
    buf->capacity = buf->len;
    buf->data = alloc_resize(buf->data, buf->capacity, 1);
}

uint8_t *buf_extend(struct buf *buf, size_t len)
{
    buf_reserve(buf, len);
    uint8_t *ret = buf->len == 0 ? buf->data : buf->data + buf->len; /* no arithmetic on NULL */
    buf->len += len;
    return ret;
}

void buf_append(struct buf *buf, const void *data, size_t len)
{
    if (len > 0)
        memcpy(buf_extend(buf, len), data, len);
}

void buf_append_bytes(struct buf *buf, struct bytes bytes)
{
    buf_append(buf, bytes.data, bytes.len);
}

void buf_append_string(struct buf *buf, const char *text)
{
    buf_append(buf, text, strlen(text));
}

void buf_printf(struct buf *buf, const char *format, ...)
{
    /* The text may have to be formatted twice, and vsnprintf consumes its arguments. */
    va_list args;
    va_start(args, format);
    va_list args_copy;
    va_copy(args_copy, args);

    /* First try the free space, with enough room for a short text. */
    buf_reserve(buf, BUF_CAPACITY_MIN);
    size_t space = buf->capacity - buf->len;
    int len = vsnprintf((char *)buf->data + buf->len, space, format, args);
    va_end(args);
    assert(len >= 0);

    /* If the text did not fit, format it again. vsnprintf needs one more byte for the NUL. */
    if ((size_t)len >= space) {
        buf_reserve(buf, (size_t)len + 1);
        vsnprintf((char *)buf->data + buf->len, (size_t)len + 1, format, args_copy);
    }
    va_end(args_copy);
    buf->len += (size_t)len;
}

struct bytes buf_bytes(const struct buf *buf)
{
    return bytes_of(buf->data, buf->len);
}

const char *buf_string(struct buf *buf)
{
    buf_reserve(buf, 1);
    buf->data[buf->len] = '\0';
    return (const char *)buf->data;
}

uint8_t *buf_take(struct buf *buf, size_t *ret_len)
{
    uint8_t *ret = buf->data;
    *ret_len = buf->len;
    budget_refund(buf->budget, buf->capacity);
    *buf = (struct buf){.budget = buf->budget};
    return ret;
}

void buf_put_u8(struct buf *buf, uint8_t value)
{
    *buf_extend(buf, 1) = value;
}

/* Defines buf_put_le16, buf_put_le32 and buf_put_le64. `order` converts a value from the byte order of the host. */
#define PUT(name, type, order)                                                                                         \
    void buf_put_##name(struct buf *buf, type value)                                                                   \
    {                                                                                                                  \
        type ordered = order(value);                                                                                   \
        memcpy(buf_extend(buf, sizeof(ordered)), &ordered, sizeof(ordered));                                           \
    }
PUT(le16, uint16_t, htole16)
PUT(le32, uint32_t, htole32)
PUT(le64, uint64_t, htole64)
#undef PUT

void buf_put_varint(struct buf *buf, uint64_t value)
{
    while (value >= 0x80) {
        buf_put_u8(buf, (uint8_t)(value | 0x80));
        value >>= 7;
    }
    buf_put_u8(buf, (uint8_t)value);
}

void buf_put_block(struct buf *buf, struct bytes bytes)
{
    buf_put_varint(buf, bytes.len);
    buf_append_bytes(buf, bytes);
}

void buf_set_le32(struct buf *buf, size_t offset, uint32_t value)
{
    assert(offset + sizeof(value) <= buf->len);
    value = htole32(value);
    memcpy(buf->data + offset, &value, sizeof(value));
}

struct reader reader_of(struct bytes bytes)
{
    return (struct reader){bytes.data, bytes.data == NULL ? NULL : bytes.data + bytes.len, false};
}

size_t reader_left(const struct reader *reader)
{
    return reader->failed ? 0 : (size_t)(reader->end - reader->at);
}

bool reader_is_done(const struct reader *reader)
{
    return !reader->failed && reader->at == reader->end;
}

struct bytes reader_bytes(struct reader *reader, size_t len)
{
    if (reader_left(reader) < len || reader->failed) {
        reader->failed = true;
        return BYTES_NONE;
    }

    struct bytes ret = bytes_of(reader->at, len);
    if (len > 0) /* `at` is NULL for an empty input, and C allows no arithmetic on NULL */
        reader->at += len;
    return ret;
}

uint8_t reader_u8(struct reader *reader)
{
    struct bytes one = reader_bytes(reader, 1);
    return one.len == 0 ? 0 : one.data[0];
}

/* Defines reader_le16 and the other readers of integers with a fixed size. `order` converts a value to the byte
 * order of the host. */
#define GET(name, type, order)                                                                                         \
    type reader_##name(struct reader *reader)                                                                          \
    {                                                                                                                  \
        type value = 0;                                                                                                \
        struct bytes raw = reader_bytes(reader, sizeof(value));                                                        \
        if (raw.len > 0)                                                                                               \
            memcpy(&value, raw.data, sizeof(value));                                                                   \
        return order(value);                                                                                           \
    }
GET(le16, uint16_t, le16toh)
GET(le32, uint32_t, le32toh)
GET(le64, uint64_t, le64toh)
GET(be16, uint16_t, be16toh)
GET(be64, uint64_t, be64toh)
#undef GET

uint64_t reader_varint(struct reader *reader)
{
    enum { BYTES_MAX = 10 };
    const uint8_t *at = reader->at;
    size_t left = reader_left(reader);
    uint64_t value = 0;

    for (size_t i = 0; i < MIN(left, (size_t)BYTES_MAX); i++) {
        value |= (uint64_t)(at[i] & 0x7f) << 7 * i;
        if (at[i] >= 0x80)
            continue;

        /* This is the last byte. Refuse a needless zero at the end, so that each number has only one encoding. Also
         * refuse more than 64 bits: nine bytes hold 63, so a tenth byte may add only one. */
        bool is_padded = i > 0 && at[i] == 0;
        bool overflows = i == BYTES_MAX - 1 && at[i] > 1;
        if (is_padded || overflows)
            break;
        reader->at = at + i + 1;
        return value;
    }

    reader->failed = true;
    return 0;
}

struct bytes reader_block(struct reader *reader)
{
    uint64_t len = reader_varint(reader);
    if (len > reader_left(reader)) {
        reader->failed = true;
        return BYTES_NONE;
    }
    return reader_bytes(reader, (size_t)len);
}
