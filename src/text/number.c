/* SPDX-License-Identifier: Apache-2.0 */
/* A strict parser of decimal numbers, for text from outside the process. */
#include "text/number.h"

#include <string.h>

#include "base/check.h"
#include "text/lines.h"

bool number_parse(struct bytes text, uint64_t max, uint64_t *ret)
{
    enum { DIGITS_MAX = 20 }; /* of UINT64_MAX */
    if (text.len == 0 || text.len > DIGITS_MAX)
        return false;
    if (text.len > 1 && text.data[0] == '0')
        return false;

    uint64_t value = 0;
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] < '0' || text.data[i] > '9')
            return false;
        uint64_t digit = (uint64_t)(text.data[i] - '0');
        if (__builtin_mul_overflow(value, 10, &value) || __builtin_add_overflow(value, digit, &value))
            return false;
    }

    if (value > max)
        return false;
    *ret = value;
    return true;
}

bool number_parse_pair(struct bytes text, uint64_t max, uint64_t *ret_first, uint64_t *ret_second)
{
    size_t at = 0;
    while (at < text.len && text.data[at] != '-')
        at++;

    return at < text.len && number_parse(bytes_of(text.data, at), max, ret_first) &&
           number_parse(bytes_of(text.data + at + 1, text.len - at - 1), max, ret_second);
}

/* The bytes of a unit, or 0 if there is no such unit. As in GNU's tools, MB counts in thousands, and M and MiB in 1,024s. */
static uint64_t find_unit_bytes(struct bytes name)
{
    char unit[sizeof("mib")] = "";
    if (name.len >= sizeof(unit))
        return 0;
    for (size_t i = 0; i < name.len; i++)
        unit[i] = (char)(name.data[i] | 0x20); /* lower case */
    if (name.len == 0 || strcmp(unit, "b") == 0)
        return 1;

    static const char prefixes[] = "kmgt";
    const char *prefix = strchr(prefixes, unit[0]), *rest = unit + 1;
    bool is_decimal = strcmp(rest, "b") == 0;
    bool is_binary = rest[0] == '\0' || strcmp(rest, "i") == 0 || strcmp(rest, "ib") == 0;
    bool may_be_bits = is_decimal && name.data[0] < 'a' && name.data[1] == 'b'; /* as in Mb */
    if (prefix == NULL || may_be_bits || !(is_decimal || is_binary))
        return 0;

    uint64_t bytes = 1;
    for (const char *step = prefixes; step <= prefix; step++)
        bytes *= is_decimal ? 1000 : 1024;
    return bytes;
}

static struct bytes consume_digits(struct bytes *text)
{
    size_t len = 0;
    while (len < text->len && text->data[len] >= '0' && text->data[len] <= '9')
        len++;
    struct bytes digits = bytes_of(text->data, len);
    *text = bytes_of(text->data + len, text->len - len);
    return digits;
}

bool number_parse_size(struct bytes text, uint64_t max, uint64_t *ret)
{
    uint64_t whole = 0, hundredths = 0, size = 0;
    text = lines_trim(text);
    if (text.len == 0 || !number_parse(consume_digits(&text), UINT64_MAX, &whole))
        return false;

    bool has_fraction = text.len > 0 && text.data[0] == '.';
    if (has_fraction) {
        text = bytes_of(text.data + 1, text.len - 1);
        struct bytes digits = consume_digits(&text);
        if (digits.len == 0 || digits.len > 2) /* in many countries, 1.500 is 1500 */
            return false;
        hundredths = (uint64_t)(digits.data[0] - '0') * 10 + (digits.len == 2 ? (uint64_t)(digits.data[1] - '0') : 0);
    }

    uint64_t unit = find_unit_bytes(lines_trim(text));
    if (unit == 0 || (has_fraction && unit == 1) || __builtin_mul_overflow(whole, unit, &size) ||
        __builtin_add_overflow(size, hundredths * unit / 100, &size) || size > max)
        return false;
    *ret = size;
    return true;
}
