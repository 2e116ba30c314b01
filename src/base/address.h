/* SPDX-License-Identifier: Apache-2.0 */
/* Parses network addresses: "host:port", or "[host]:port" for IPv6. Thread: any. */
#ifndef BASE_ADDRESS_H
#define BASE_ADDRESS_H

#include "base/bytes.h"
#include "base/why.h"

/* Both texts borrow from the parsed one. */
struct host_port {
    struct bytes host;         /* without brackets */
    struct bytes written_host; /* with them, if it has any: what stands before ":port" */
    uint16_t port;             /* 0 also if it was left out */
};

/* What an address may have besides a host and a port from 1 to 65535. */
enum { ADDRESS_PORT_0 = 1, ADDRESS_NO_PORT = 2, ADDRESS_NO_HOST = 4 };

/* `allowed` is a set of the flags above. The host is not checked, because only a lookup can tell whether it exists.
 * Errors: ERR_BAD_PARAMETER, and *ret is unchanged */
MUST_USE enum err address_parse(struct bytes text, unsigned allowed, struct host_port *ret, struct why *why);

/* Splits a text that has been checked or formatted before. An invalid one gives an empty host and the port 0. */
struct host_port address_of(const char *text);

/* Returns whether the host is in brackets, or has only digits and dots. */
bool address_is_numeric(struct host_port address);

#endif
