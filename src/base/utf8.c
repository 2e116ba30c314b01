/* SPDX-License-Identifier: Apache-2.0 */
/* Validates and repairs UTF-8, and escapes characters that are unsafe on a terminal. */
#include "base/utf8.h"

#include <string.h>

/* Whether `second` may follow `first` at the start of a code point. It must be a continuation byte, 0x80 to 0xbf.
 * Some first bytes allow only a part of that range (RFC 3629, section 4). */
static bool is_valid_second(uint8_t first, uint8_t second)
{
    switch (first) {
    case 0xe0: /* a lower one is an overlong encoding */
        return second >= 0xa0 && second <= 0xbf;
    case 0xed: /* a higher one is a surrogate */
        return second >= 0x80 && second <= 0x9f;
    case 0xf0: /* a lower one is an overlong encoding */
        return second >= 0x90 && second <= 0xbf;
    case 0xf4: /* a higher one is above U+10FFFF */
        return second >= 0x80 && second <= 0x8f;
    default:
        return second >= 0x80 && second <= 0xbf;
    }
}

/* Returns the length in bytes of the code point at `at`, or 0 if it is invalid. `left` is the number of bytes that
 * may be read, at least 1. */
static size_t code_point_len(const uint8_t *at, size_t left)
{
    uint8_t first = at[0];
    if (first < 0x80)
        return 1;

    /* Only 0xc2 to 0xf4 can begin a sequence. 0x80 to 0xbf are continuation bytes, 0xc0 and 0xc1 would begin an
     * overlong encoding, and 0xf5 or more a code point above U+10FFFF. */
    if (first < 0xc2 || first > 0xf4)
        return 0;

    size_t len = 2;
    if (first >= 0xf0)
        len = 4;
    else if (first >= 0xe0)
        len = 3;

    if (left < len || !is_valid_second(first, at[1]))
        return 0;
    for (size_t i = 2; i < len; i++)
        if ((at[i] & 0xc0) != 0x80) /* not a continuation byte */
            return 0;
    return len;
}

bool utf8_is_valid(struct bytes bytes)
{
    size_t i = 0;
    while (i < bytes.len) {
        /* Most text is ASCII, whose bytes have no high bit: check eight bytes at once. */
        uint64_t word;
        if (bytes.len - i >= sizeof(word)) {
            memcpy(&word, bytes.data + i, sizeof(word));
            if ((word & 0x8080808080808080ull) == 0) {
                i += sizeof(word);
                continue;
            }
        }

        size_t len = code_point_len(bytes.data + i, bytes.len - i);
        if (len == 0)
            return false;
        i += len;
    }
    return true;
}

void utf8_repair(uint8_t *data, size_t len)
{
    size_t i = 0;
    while (i < len) {
        size_t valid_len = code_point_len(data + i, len - i);
        if (valid_len == 0)
            data[i++] = '?';
        else
            i += valid_len;
    }
}

bool utf8_has_control(struct bytes bytes)
{
    /* Go on after a control character, because an invalid byte later in the text makes the result false. */
    bool found = false;
    size_t i = 0;
    while (i < bytes.len) {
        size_t len = code_point_len(bytes.data + i, bytes.len - i);
        if (len == 0)
            return false;
        uint8_t first = bytes.data[i];

        /* The C1 controls, U+0080 to U+009F, are encoded as 0xc2 and a byte below 0xa0. */
        if (first < 0x20 || first == 0x7f || (first == 0xc2 && bytes.data[i + 1] < 0xa0))
            found = true;
        i += len;
    }
    return found;
}

/* Whether a code point can make a terminal show something other than the text. */
static bool is_unsafe(uint32_t code)
{
    bool is_control = code < 0x20 || (code >= 0x7f && code < 0xa0);
    bool is_separator = code == 0x2028 || code == 0x2029; /* of lines and paragraphs */
    bool is_direction_mark = code == 0x61c || code == 0x200e || code == 0x200f;
    bool sets_direction = (code >= 0x202a && code <= 0x202e) || (code >= 0x2066 && code <= 0x2069);
    return is_control || is_separator || is_direction_mark || sets_direction;
}

size_t utf8_decode(struct bytes text, uint32_t *ret_code)
{
    size_t len = code_point_len(text.data, text.len);
    if (len == 0) {
        *ret_code = 0xfffd; /* the replacement character */
        return 1;
    }

    uint32_t code = len == 1 ? text.data[0] : text.data[0] & (0x7fu >> len);
    for (size_t i = 1; i < len; i++)
        code = code << 6 | (text.data[i] & 0x3fu);
    *ret_code = code;
    return len;
}

size_t utf8_next(struct bytes text, uint32_t *ret_unsafe_code)
{
    uint32_t code;
    size_t len = utf8_decode(text, &code);
    bool is_invalid = len == 1 && code == 0xfffd;
    *ret_unsafe_code = is_invalid || is_unsafe(code) ? code : UTF8_SAFE;
    return len;
}

void utf8_append_escaped(struct buf *out, struct bytes text)
{
    for (size_t i = 0, len; i < text.len; i += len) {
        uint32_t unsafe_code;
        len = utf8_next(bytes_of(text.data + i, text.len - i), &unsafe_code);

        /* Tabs and line ends are control characters, so utf8_next reports them as unsafe. They are kept anyway. A CR
         * without an LF is escaped, because the text after it would overwrite the line. */
        bool is_line_end = unsafe_code == '\n' || (unsafe_code == '\r' && i + 1 < text.len && text.data[i + 1] == '\n');
        if (unsafe_code == UTF8_SAFE || unsafe_code == '\t' || is_line_end)
            buf_append(out, text.data + i, len);
        else
            buf_printf(out, "\\u%04x", (unsigned)unsafe_code);
    }
}

struct bytes utf8_skip_bom(struct bytes text)
{
    const struct bytes mark = bytes_of_string("\xef\xbb\xbf");
    return bytes_has_prefix(text, mark) ? bytes_of(text.data + mark.len, text.len - mark.len) : text;
}
