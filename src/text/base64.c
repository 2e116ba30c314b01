/* SPDX-License-Identifier: Apache-2.0 */
/* A table-driven base64 encoder and a strict decoder, for message payloads and cursors. */
#include "text/base64.h"

#include <pthread.h>
#include <string.h>

static const char standard_digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
static const char url_digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

enum { NOT_A_DIGIT = 0x80 };

/* Lookup tables, filled once. For decoding: the value of each character. For encoding: the two characters for each
 * value of 12 bits. */
static struct {
    uint8_t standard_values[256], url_values[256];
    uint8_t pairs[4096][2];
} tables;
static pthread_once_t tables_once = PTHREAD_ONCE_INIT;

static void fill_tables(void)
{
    memset(tables.standard_values, NOT_A_DIGIT, sizeof(tables.standard_values));
    memset(tables.url_values, NOT_A_DIGIT, sizeof(tables.url_values));

    for (int i = 0; i < 64; i++) {
        tables.standard_values[(uint8_t)standard_digits[i]] = (uint8_t)i;
        tables.url_values[(uint8_t)url_digits[i]] = (uint8_t)i;
    }

    for (int i = 0; i < 4096; i++) {
        tables.pairs[i][0] = (uint8_t)standard_digits[i >> 6];
        tables.pairs[i][1] = (uint8_t)standard_digits[i & 63];
    }
}

void base64_encode(struct bytes bytes, uint8_t *ret_text)
{
    pthread_once(&tables_once, fill_tables);

    /* Encode three bytes (24 bits) at a time. tables.pairs gives the two characters for each half of 12 bits. */
    const uint8_t *at = bytes.data;
    size_t left = bytes.len;
    while (left >= 3) {
        uint32_t bits = (uint32_t)at[0] << 16 | (uint32_t)at[1] << 8 | at[2];
        memcpy(ret_text, tables.pairs[bits >> 12], 2);
        memcpy(ret_text + 2, tables.pairs[bits & 4095], 2);
        ret_text += 4;
        at += 3;
        left -= 3;
    }
    if (left == 0)
        return;

    /* One or two bytes are left. Pad them to four characters. */
    uint32_t bits = (uint32_t)at[0] << 16;
    if (left == 2)
        bits |= (uint32_t)at[1] << 8;
    memcpy(ret_text, tables.pairs[bits >> 12], 2);
    ret_text[2] = left == 2 ? tables.pairs[bits & 4095][0] : '=';
    ret_text[3] = '=';
}

void base64_append(struct buf *buf, struct bytes bytes)
{
    base64_encode(bytes, buf_extend(buf, base64_encoded_len(bytes.len)));
}

/* Decodes base64 text that has no padding, into memory from arena. Returns false if the text is invalid. `values` maps
 * each character of the alphabet to its 6 bits, and any other character to NOT_A_DIGIT. */
static bool decode(struct bytes text, const uint8_t values[256], struct arena *arena, struct bytes *ret)
{
    size_t tail_len = text.len % 4;
    if (tail_len == 1) /* one character has too few bits for a byte */
        return false;

    /* Decode four characters at a time. NOT_A_DIGIT is a bit that no valid value has. So the values are ORed into
     * all_values, and one test at the end finds out whether any character was invalid. */
    size_t max_bytes = text.len / 4 * 3 + 3; /* the whole groups of four, and a partial one */
    uint8_t *out = arena_alloc(arena, max_bytes), *to = out;
    const uint8_t *at = text.data;
    uint8_t all_values = 0;
    for (size_t i = 0; i < text.len / 4; i++, at += 4) {
        uint8_t a = values[at[0]], b = values[at[1]], c = values[at[2]], d = values[at[3]];
        all_values |= a | b | c | d;
        uint32_t bits = (uint32_t)a << 18 | (uint32_t)b << 12 | (uint32_t)c << 6 | d;
        *to++ = (uint8_t)(bits >> 16);
        *to++ = (uint8_t)(bits >> 8);
        *to++ = (uint8_t)bits;
    }

    /* The last two or three characters give one or two bytes. The bits that are left over must be zero, so that the
     * same bytes have only one encoding. */
    if (tail_len >= 2) {
        uint8_t a = values[at[0]], b = values[at[1]], c = tail_len == 3 ? values[at[2]] : 0;
        all_values |= a | b | c;
        uint32_t bits = (uint32_t)a << 18 | (uint32_t)b << 12 | (uint32_t)c << 6;
        uint32_t unused_bits = tail_len == 3 ? 0xffu : 0xffffu;
        if ((bits & unused_bits) != 0)
            return false;
        *to++ = (uint8_t)(bits >> 16);
        if (tail_len == 3)
            *to++ = (uint8_t)(bits >> 8);
    }

    if ((all_values & NOT_A_DIGIT) != 0)
        return false;
    *ret = bytes_of(out, (size_t)(to - out));
    return true;
}

bool base64_decode(struct bytes text, struct arena *arena, struct bytes *ret)
{
    pthread_once(&tables_once, fill_tables);
    if (text.len % 4 != 0)
        return false;

    if (text.len > 0 && text.data[text.len - 1] == '=')
        text.len -= text.data[text.len - 2] == '=' ? 2 : 1;
    return decode(text, tables.standard_values, arena, ret);
}

void base64url_append(struct buf *buf, struct bytes bytes)
{
    size_t start = buf->len;
    base64_append(buf, bytes);

    /* Turn the standard encoding into that for URLs. */
    while (buf->len > start && buf->data[buf->len - 1] == '=')
        buf->len--;
    for (size_t i = start; i < buf->len; i++)
        if (buf->data[i] == '+')
            buf->data[i] = '-';
        else if (buf->data[i] == '/')
            buf->data[i] = '_';
}

bool base64url_decode(struct bytes text, struct arena *arena, struct bytes *ret)
{
    pthread_once(&tables_once, fill_tables);
    return decode(text, tables.url_values, arena, ret);
}
