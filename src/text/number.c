/* SPDX-License-Identifier: Apache-2.0 */
/* A strict parser of decimal numbers, for text from outside the process. */
#include "text/number.h"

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
