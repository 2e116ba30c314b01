/* SPDX-License-Identifier: Apache-2.0 */
/* A strict parser of decimal numbers, for text from outside the process. */
#include "text/number.h"

#include "base/check.h"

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

bool number_parse_size(struct bytes text, uint64_t max, uint64_t *ret)
{
    /* Each unit is 2 to the power of `shift` bytes. */
    static const struct {
        const char *name;
        unsigned shift;
    } units[] = {{"", 0}, {"B", 0}, {"KiB", 10}, {"MiB", 20}, {"GiB", 30}, {"TiB", 40}};

    size_t digits = 0;
    while (digits < text.len && text.data[digits] >= '0' && text.data[digits] <= '9')
        digits++;
    if (digits == 0)
        return false;

    /* The limit is converted to the unit (max >> shift), so that count << shift cannot exceed max or overflow. */
    struct bytes unit = bytes_of(text.data + digits, text.len - digits);
    for (size_t i = 0; i < ARRAY_LEN(units); i++) {
        uint64_t count = 0;
        if (bytes_is_equal(unit, bytes_of_string(units[i].name)) &&
            number_parse(bytes_of(text.data, digits), max >> units[i].shift, &count)) {
            *ret = count << units[i].shift;
            return true;
        }
    }
    return false;
}
