/* SPDX-License-Identifier: Apache-2.0 */
/* Validates, orders and parses the names of nodes. */
#include "base/name.h"

#include "base/address.h"

#include <stdlib.h>
#include <string.h>

bool name_is_valid(struct bytes name)
{
    for (size_t i = 0; i < name.len; i++) {
        uint8_t c = name.data[i];
        bool is_letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
        bool is_digit = c >= '0' && c <= '9';
        if (!is_letter && !is_digit && c != '-' && c != '_')
            return false;
    }
    return name.len > 0 && name.len < NAME_SIZE;
}

uint64_t name_number(const char *name)
{
    enum { DIGITS_MAX = 5 }; /* of UINT16_MAX */
    size_t digits = strspn(name, "0123456789");
    bool is_number = name[digits] == '\0' && name[0] != '0';
    if (!is_number || digits > DIGITS_MAX)
        return 0;

    uint64_t number = strtoul(name, NULL, 10);
    return number <= UINT16_MAX ? number : 0;
}

int name_compare(const char *a, const char *b)
{
    /* name_number returns 0 for a name that is not a number. 0 - 1 wraps around, so such a name sorts last. */
    uint64_t left = name_number(a) - 1, right = name_number(b) - 1;
    if (left == right)
        return strcmp(a, b);
    return left < right ? -1 : 1;
}

enum err name_split_member(const char *text, char ret_name[NAME_SIZE], const char **ret_address, struct why *why)
{
    /* Without "NAME@", the name is the host name up to its first dot. An IP address gives no such name. */
    const char *at_sign = strchr(text, '@');
    struct bytes name = bytes_of(text, at_sign != NULL ? (size_t)(at_sign - text) : strcspn(text, ".:"));
    if (at_sign == NULL && address_is_numeric(address_of(text)))
        return why_set(why, ERR_BAD_PARAMETER, "'%.100s' has no host name, so it needs a name: NAME@HOST:PORT", text);
    if (!name_is_valid(name))
        return why_set(why, ERR_BAD_PARAMETER, "'%.100s': the name of a node must have " NAME_RULE, text);

    memcpy(ret_name, name.data, name.len);
    ret_name[name.len] = '\0';
    *ret_address = at_sign != NULL ? at_sign + 1 : text;
    return OK;
}
