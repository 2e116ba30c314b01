/* SPDX-License-Identifier: Apache-2.0 */
/* A strict parser of decimal numbers, for text from outside the process. */
#include "text/number.h"

bool number_parse(struct bytes text, uint64_t max, uint64_t *ret)
{
    if (text.len == 0 || text.len > 20 || (text.len > 1 && text.data[0] == '0'))
        return false;
    uint64_t value = 0;
    for (size_t i = 0; i < text.len; i++)
        if (text.data[i] < '0' || text.data[i] > '9' || __builtin_mul_overflow(value, 10, &value) ||
            __builtin_add_overflow(value, (uint64_t)(text.data[i] - '0'), &value))
            return false;
    if (value > max)
        return false;
    *ret = value;
    return true;
}
