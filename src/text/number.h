/* SPDX-License-Identifier: Apache-2.0 */
/* Reads numbers. Thread: any. */
#ifndef TEXT_NUMBER_H
#define TEXT_NUMBER_H

#include "base/bytes.h"

/* Parses a decimal number without sign or leading zeros. Returns false, and leaves *ret unchanged,
 * if text is anything else or the number is larger than max. */
bool number_parse(struct bytes text, uint64_t max, uint64_t *ret);

/* Parses two such numbers with a hyphen between them, as in the id of a delete: "3-17". */
bool number_parse_pair(struct bytes text, uint64_t max, uint64_t *ret_first, uint64_t *ret_second);

/* Parses a number of bytes, with an optional unit: "512", "8MiB", "512M" (the same unit), "1.5 GB" (10^9). Drops a
 * part of a byte. Returns false if text is anything else, or means more than max bytes. */
bool number_parse_size(struct bytes text, uint64_t max, uint64_t *ret);

/* The value of a hexadecimal digit in either case; -1 for another byte. */
static inline int number_hex_digit(uint8_t c)
{
    if (c >= '0' && c <= '9')
        return c - '0';
    c |= 0x20; /* turns an upper-case ASCII letter into lower case */
    return c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
}

#endif
