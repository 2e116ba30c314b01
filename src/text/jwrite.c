/* SPDX-License-Identifier: Apache-2.0 */
/* Appends JSON strings, numbers and object members directly to a buffer, without building a tree. */
#include "text/jwrite.h"

#include <string.h>

#include "base/utf8.h"

static const char hex_digits[] = "0123456789abcdef";

/* Returns whether the byte can stand in a JSON string without an escape. */
static bool is_plain(uint8_t c)
{
    return c >= 0x20 && c != '"' && c != '\\' && c != 0x7f;
}

enum { ESCAPE_BYTES = 6 }; /* of \uXXXX */

/* The letters of the short escapes; 0: the byte has none. */
static const uint8_t escape_letters[256] = {
    ['"'] = '"', ['\\'] = '\\', ['\b'] = 'b', ['\f'] = 'f', ['\n'] = 'n', ['\r'] = 'r', ['\t'] = 't'};

/* Appends the escape for a byte: a backslash and a letter if JSON has one for it, and otherwise \u00XX. */
static void put_escape(struct buf *buf, uint8_t c)
{
    if (escape_letters[c] != 0) {
        uint8_t *to = buf_extend(buf, 2);
        to[0] = '\\';
        to[1] = escape_letters[c];
        return;
    }

    uint8_t *to = buf_extend(buf, ESCAPE_BYTES);
    memcpy(to, "\\u00", 4);
    to[4] = (uint8_t)hex_digits[c >> 4];
    to[5] = (uint8_t)hex_digits[c & 15];
}

#define EACH_BYTE(value) (0x0101010101010101ull * (value))

/* Returns a value other than 0 if one of the eight bytes of word is below n, which is at most 0x80. jvalue.c explains
 * the trick. */
static inline uint64_t any_byte_below(uint64_t word, uint8_t n)
{
    return (word - EACH_BYTE(n)) & ~word & EACH_BYTE(0x80);
}

/* Returns a value other than 0 if one of the eight bytes of word is c. The XOR turns such a byte into 0. */
static inline uint64_t any_byte_equal(uint64_t word, uint8_t c)
{
    return any_byte_below(word ^ EACH_BYTE(c), 1);
}

/* Returns whether one of the eight bytes of word needs an escape: a quote, a backslash or a control character. */
static bool has_non_plain_byte(uint64_t word)
{
    uint64_t controls = any_byte_below(word, 0x20) | any_byte_equal(word, 0x7f);
    return (any_byte_equal(word, '"') | any_byte_equal(word, '\\') | controls) != 0;
}

/* Returns the number of leading bytes that need no escape. */
static size_t plain_len(struct bytes text)
{
    /* Test eight bytes at a time, and then find the exact position byte by byte. */
    size_t i = 0;
    uint64_t word;
    while (text.len - i >= sizeof(word)) {
        memcpy(&word, text.data + i, sizeof(word));
        if (has_non_plain_byte(word))
            break;
        i += sizeof(word);
    }

    while (i < text.len && is_plain(text.data[i]))
        i++;
    return i;
}

/* Makes room for the first escape of text, and for its other bytes. If the buffer must grow, it grows for all escapes
 * at once. Returns false if its budget refuses that. */
static bool reserve_for_escapes(struct buf *buf, struct bytes text)
{
    enum { FOLLOWING_BYTES = 1024 }; /* so that the rest of a reply does not move a large buffer again */
    if (buf->capacity - buf->len >= text.len + ESCAPE_BYTES)
        return true;

    size_t len = text.len;
    for (size_t i = 0; i < text.len; i++)
        if (!is_plain(text.data[i]))
            len += escape_letters[text.data[i]] != 0 ? 1 : ESCAPE_BYTES - 1;
    return buf_try_reserve(buf, len + FOLLOWING_BYTES);
}

void jwrite_string(struct buf *buf, struct bytes text)
{
    buf_reserve(buf, text.len + 2); /* with both quotes; escapes grow the buffer as needed */
    buf->data[buf->len++] = '"';

    /* Copy each run of bytes that need no escape at once, and escape the byte that ends it. */
    for (;;) {
        size_t plain = plain_len(text);
        buf_append(buf, text.data, plain);
        if (plain == text.len || !reserve_for_escapes(buf, bytes_of(text.data + plain, text.len - plain)))
            break;
        put_escape(buf, text.data[plain]);
        text = bytes_of(text.data + plain + 1, text.len - plain - 1);
    }

    buf_put_u8(buf, '"');
}

/* The numbers 00 to 99, so that digits_of needs one division for two digits. */
static const char pairs[] = "00010203040506070809101112131415161718192021222324"
                            "25262728293031323334353637383940414243444546474849"
                            "50515253545556575859606162636465666768697071727374"
                            "75767778798081828384858687888990919293949596979899";

const char *digits_of(uint64_t value, char buffer[DIGITS_SIZE])
{
    /* Write from the end of the buffer, the lowest digits first, two at a time. The two digits of n are at
     * pairs + 2 * n. */
    char *at = buffer + DIGITS_SIZE - 1;
    *at = '\0';
    while (value >= 100) {
        at -= 2;
        memcpy(at, pairs + value % 100 * 2, 2);
        value /= 100;
    }

    if (value >= 10) {
        at -= 2;
        memcpy(at, pairs + value * 2, 2);
    } else {
        *--at = (char)('0' + value);
    }
    return at;
}

uint8_t *digits_put(uint8_t *to, uint64_t value)
{
    char buffer[DIGITS_SIZE];
    const char *digits = digits_of(value, buffer);
    size_t len = (size_t)(buffer + DIGITS_SIZE - 1 - digits); /* the digits end at the NUL in the last byte */
    memcpy(to, digits, len);
    return to + len;
}

void jwrite_u64(struct buf *buf, uint64_t value)
{
    buf_reserve(buf, DIGITS_SIZE);
    buf->len = (size_t)(digits_put(buf->data + buf->len, value) - buf->data);
}

void jwrite_comma(struct buf *buf)
{
    if (buf->len == 0)
        return;
    uint8_t last = buf->data[buf->len - 1];
    if (last != '{' && last != '[' && last != ':' && last != '\n')
        buf_put_u8(buf, ',');
}

void jwrite_key(struct buf *buf, const char *name)
{
    size_t len = strlen(name);
    jwrite_comma(buf);

    /* The three more bytes are the quotes and the colon. */
    uint8_t *to = buf_extend(buf, len + 3);
    to[0] = '"';
    memcpy(to + 1, name, len);
    to[len + 1] = '"';
    to[len + 2] = ':';
}

void jwrite_member_string(struct buf *buf, const char *name, struct bytes text)
{
    jwrite_key(buf, name);
    jwrite_string(buf, text);
}

/* Repairs invalid UTF-8, because an error message may quote a request that is cut in the middle of a character. */
void jwrite_member_text(struct buf *buf, const char *name, const char *text)
{
    size_t start = buf->len;
    struct bytes bytes = bytes_of_string(text);
    jwrite_member_string(buf, name, bytes);
    if (!utf8_is_valid(bytes))
        utf8_repair(buf->data + start, buf->len - start);
}

void jwrite_member_bytes(struct buf *buf, const char *name, struct bytes bytes)
{
    jwrite_key(buf, name);
    buf_put_u8(buf, '"');
    for (size_t i = 0; i < bytes.len; i++)
        if (bytes.data[i] < 0x80 && is_plain(bytes.data[i]))
            buf_put_u8(buf, bytes.data[i]);
        else
            put_escape(buf, bytes.data[i]);
    buf_put_u8(buf, '"');
}

void jwrite_member_u64(struct buf *buf, const char *name, uint64_t value)
{
    jwrite_key(buf, name);
    jwrite_u64(buf, value);
}

void jwrite_member_bool(struct buf *buf, const char *name, bool value)
{
    jwrite_key(buf, name);
    buf_append_string(buf, value ? "true" : "false");
}

void jwrite_member_null(struct buf *buf, const char *name)
{
    jwrite_key(buf, name);
    buf_append_string(buf, "null");
}

void jwrite_member_u64_if_known(struct buf *buf, const char *name, bool is_known, uint64_t value)
{
    if (is_known)
        jwrite_member_u64(buf, name, value);
    else
        jwrite_member_null(buf, name);
}

void jwrite_member_digits(struct buf *buf, const char *name, uint64_t value)
{
    jwrite_key(buf, name);
    buf_put_u8(buf, '"');
    jwrite_u64(buf, value);
    buf_put_u8(buf, '"');
}

void jwrite_texts(struct buf *buf, struct fields fields)
{
    for (uint32_t i = 0; i < fields.count; i++)
        jwrite_member_string(buf, fields.table[i].name, *fields_bytes(fields, i));
}

static const struct {
    const char *raw, *escape;
} line_ends[] = {{"\xc2\x85", "\\u0085"}, {"\xe2\x80\xa8", "\\u2028"}, {"\xe2\x80\xa9", "\\u2029"}};

/* Returns the offset of the first `wanted` in text from the offset `at` on, or text.len. */
static size_t find_from(struct bytes text, size_t at, struct bytes wanted)
{
    for (const uint8_t *first; at < text.len && (first = memchr(text.data + at, wanted.data[0], text.len - at)); at++) {
        at = (size_t)(first - text.data);
        if (bytes_has_prefix(bytes_of(first, text.len - at), wanted))
            return at;
    }
    return text.len;
}

void jwrite_escape_line_ends(struct buf *buf, size_t start)
{
    for (size_t i = 0; i < ARRAY_LEN(line_ends); i++) {
        struct bytes raw = bytes_of_string(line_ends[i].raw);
        size_t growth = 0;
        for (size_t at = start; (at = find_from(buf_bytes(buf), at, raw)) < buf->len; at += raw.len)
            growth += ESCAPE_BYTES - raw.len;
        if (growth == 0 || !buf_try_reserve(buf, growth))
            continue;

        /* Move the text to the end of its new space, and copy it back with escapes until the gap is closed. */
        size_t len = buf->len - start;
        buf_extend(buf, growth);
        memmove(buf->data + start + growth, buf->data + start, len);
        for (size_t to = start, from = start + growth; to < from;) {
            size_t plain = find_from(buf_bytes(buf), from, raw) - from;
            memmove(buf->data + to, buf->data + from, plain);
            memcpy(buf->data + to + plain, line_ends[i].escape, ESCAPE_BYTES);
            to += plain + ESCAPE_BYTES;
            from += plain + raw.len;
        }
    }
}

/* Returns the line end whose escape is at the beginning of text, or no bytes. text has at least two bytes. */
static struct bytes escaped_line_end(struct bytes text)
{
    for (size_t i = 0; text.data[1] == 'u' && i < ARRAY_LEN(line_ends); i++)
        if (bytes_has_prefix(text, bytes_of(line_ends[i].escape, ESCAPE_BYTES)))
            return bytes_of_string(line_ends[i].raw);
    return BYTES_NONE;
}

struct bytes jwrite_unescape_line_ends(struct bytes json, struct arena *arena)
{
    uint8_t *copy = NULL;
    size_t from = 0, to = 0;

    /* The step of 2 passes over the second half of an escaped backslash. */
    for (size_t at = 0; (at = find_from(json, at, bytes_of("\\", 1))) < json.len; at += 2) {
        struct bytes raw = escaped_line_end(bytes_of(json.data + at, json.len - at));
        if (raw.len == 0)
            continue;
        if (copy == NULL && !arena_reserve(arena, json.len))
            break;
        if (copy == NULL)
            copy = arena_alloc(arena, json.len);
        memcpy(copy + to, json.data + from, at - from);
        memcpy(copy + to + at - from, raw.data, raw.len);
        to += at - from + raw.len;
        from = at + ESCAPE_BYTES;
    }
    if (copy == NULL)
        return json;

    memcpy(copy + to, json.data + from, json.len - from);
    return bytes_of(copy, to + json.len - from);
}
