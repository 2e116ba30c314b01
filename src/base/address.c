/* SPDX-License-Identifier: Apache-2.0 */
/* Implements address.h. */
#include "base/address.h"

#include <string.h>

#include "base/check.h"

enum { SHOWN_MAX_BYTES = 100 };

static bool is_digit(uint8_t c)
{
    return c >= '0' && c <= '9';
}

static bool is_in_brackets(struct bytes text)
{
    return text.len >= 2 && text.data[0] == '[' && text.data[text.len - 1] == ']';
}

static const uint8_t *find_last_colon(struct bytes text)
{
    return text.len == 0 ? NULL : memrchr(text.data, ':', text.len);
}

static bool parse_port(struct bytes text, uint16_t *ret)
{
    uint32_t port = 0;
    for (size_t i = 0; i < text.len; i++) {
        if (!is_digit(text.data[i]))
            return false;
        port = port * 10 + (uint32_t)(text.data[i] - '0');
        if (port > UINT16_MAX)
            return false;
    }
    *ret = (uint16_t)port;
    return text.len > 0;
}

enum err address_parse(struct bytes text, unsigned allowed, struct host_port *ret, struct why *why)
{
    const int shown_len = (int)MIN(text.len, SHOWN_MAX_BYTES);
    const char *shown = text.len == 0 ? "" : (const char *)text.data;
    const uint8_t *colon = is_in_brackets(text) ? NULL : find_last_colon(text);

    struct host_port address = {.written_host =
                                    colon == NULL ? text : bytes_of(text.data, (size_t)(colon - text.data))};
    address.host = address.written_host;
    if (is_in_brackets(address.host))
        address.host = bytes_of(address.host.data + 1, address.host.len - 2);
    else if (find_last_colon(address.host) != NULL)
        return why_set(why, ERR_BAD_PARAMETER, "'%.*s' is not host:port; an IPv6 address must have brackets", shown_len,
                       shown);

    if ((address.host.len == 0 && !(allowed & ADDRESS_NO_HOST)) || (colon == NULL && !(allowed & ADDRESS_NO_PORT)))
        return why_set(why, ERR_BAD_PARAMETER, "'%.*s' is not host:port", shown_len, shown);

    int lowest_port = allowed & ADDRESS_PORT_0 ? 0 : 1;
    if (colon != NULL && (!parse_port(bytes_of(colon + 1, text.len - address.written_host.len - 1), &address.port) ||
                          address.port < lowest_port))
        return why_set(why, ERR_BAD_PARAMETER, "the port of '%.*s' must be from %d to 65535", shown_len, shown,
                       lowest_port);

    *ret = address;
    return OK;
}

struct host_port address_of(const char *text)
{
    const unsigned any = ADDRESS_PORT_0 | ADDRESS_NO_PORT | ADDRESS_NO_HOST;
    struct host_port address;
    if (address_parse(bytes_of_string(text), any, &address, /* why */ NULL) != OK)
        return (struct host_port){.host = bytes_of(text, 0), .written_host = bytes_of(text, 0)};
    return address;
}

bool address_is_numeric(struct host_port address)
{
    if (is_in_brackets(address.written_host))
        return true;
    for (size_t i = 0; i < address.host.len; i++)
        if (!is_digit(address.host.data[i]) && address.host.data[i] != '.')
            return false;
    return address.host.len > 0;
}
