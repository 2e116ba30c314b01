/* SPDX-License-Identifier: Apache-2.0 */
/* Implements lines.h. */
#include "text/lines.h"

#include <string.h>

#include "base/check.h"
#include "base/utf8.h"

static bool is_line_end(uint8_t c)
{
    return c == '\n' || c == '\r';
}

static bool is_blank(uint8_t c)
{
    return c == ' ' || c == '\t' || is_line_end(c);
}

struct bytes lines_take(struct bytes *text)
{
    if (text->len == 0)
        return BYTES_NONE;

    size_t len = 0;
    while (len < text->len && !is_line_end(text->data[len]))
        len++;
    struct bytes line = bytes_of(text->data, len), rest = bytes_of(text->data + len, text->len - len);

    size_t end_len = bytes_has_prefix(rest, bytes_of_string("\r\n")) ? 2 : MIN(rest.len, 1);
    *text = bytes_of(rest.data + end_len, rest.len - end_len);
    return utf8_skip_bom(line);
}

struct bytes lines_trim(struct bytes text)
{
    text = utf8_skip_bom(text);
    while (text.len > 0 && is_blank(text.data[0]))
        text = bytes_of(text.data + 1, text.len - 1);
    while (text.len > 0 && is_blank(text.data[text.len - 1]))
        text.len--;
    return text;
}

enum err lines_check_encoding(const char *name, struct bytes text, struct why *why)
{
    if (text.len == 0 || memchr(text.data, '\0', text.len) == NULL)
        return OK;
    return why_set(why, ERR_BAD_FORMAT, "%s has a zero byte: some of it may be in UTF-16; save it as UTF-8", name);
}

const char *lines_find_invisible(struct bytes text)
{
    /* UTF-8 sorts as its code points do, so each row is a range of encoded characters of one length. */
    static const struct {
        const char *first, *last, *name;
    } ranges[] = {
        {"\u00a0", "\u00a0", "a no-break space (U+00A0)"},
        {"\u00ad", "\u00ad", "an invisible hyphen (U+00AD)"},
        {"\u2000", "\u200a", "a typographic space (U+2000 to U+200A)"},
        {"\u200b", "\u200f", "an invisible character (U+200B to U+200F)"},
        {"\u2028", "\u202e", "an invisible character (U+2028 to U+202E)"},
        {"\u202f", "\u202f", "a narrow no-break space (U+202F)"},
        {"\u205f", "\u206f", "an invisible character (U+205F to U+206F)"},
        {"\u3000", "\u3000", "a wide space (U+3000)"},
        {"\ufeff", "\ufeff", "an invisible byte order mark (U+FEFF)"},
    };

    for (size_t at = 0; at < text.len; at++) {
        for (size_t i = 0; text.data[at] >= 0x80 && i < ARRAY_LEN(ranges); i++) {
            size_t len = strlen(ranges[i].first);
            if (len <= text.len - at && memcmp(text.data + at, ranges[i].first, len) >= 0 &&
                memcmp(text.data + at, ranges[i].last, len) <= 0)
                return ranges[i].name;
        }
    }
    return NULL;
}
