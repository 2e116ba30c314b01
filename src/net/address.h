/* SPDX-License-Identifier: Apache-2.0 */
/* Parses addresses such as "10.0.0.7:7101", "[::1]:7101", "node2:7101" and ":7101", and resolves host names.
 * Private to the module. */
#ifndef NET_ADDRESS_H
#define NET_ADDRESS_H

#include <stdbool.h>
#include <sys/socket.h>

#include "base/check.h"
#include "base/why.h"
#include "net/limits.h"

struct net_loop;

struct net_address {
    struct sockaddr_storage raw;
    socklen_t len;
};

struct net_addresses {
    struct net_address items[NET_ADDRESSES_MAX];
    unsigned count;
};

enum { NET_ADDRESS_TEXT_SIZE = 64 };

/* Formats an address as "127.0.0.1:7101" or "[::1]:7101". */
void net_address_format(const struct sockaddr *raw, socklen_t len, char ret_text[NET_ADDRESS_TEXT_SIZE]);

/* Parses an address to listen on. An empty host means all interfaces. Blocks while it resolves a host name.
 * Errors: ERR_BAD_PARAMETER  not host:port, or unknown host */
MUST_USE enum err net_address_of_listener(const char *text, struct net_address *ret, struct why *why);

/* Builds a fallback address for a peer whose DNS entry may be outdated. If the peer is configured as "node2:7101" and
 * has connected to this node from `remote`, "10.0.0.7:40312", the result is 10.0.0.7:7101. `remote` is a result of
 * net_address_format. Returns false if `configured` has a numeric host, because DNS cannot be at fault then. */
bool net_address_of_inbound(const char *remote, const char *configured, struct net_address *ret);

/* A running lookup of a host name. */
struct net_lookup;
typedef void net_on_addresses(const struct net_addresses *found, const struct why *why, void *arg);

/* Resolves `text`, which is host:port, without blocking. There are two outcomes:
 * - It returns NULL if the result is known at once: the host is numeric, or there is an error. *ret_err tells which,
 *   and *ret has the addresses if that is OK. on_done is not called.
 * - It returns a running lookup for a host name; ignore *ret and *ret_err then. Later the loop's thread calls
 *   on_done(found, NULL, arg), or on_done(NULL, why, arg) after a failure. The lookup then frees itself.
 * Thread: loop */
struct net_lookup *net_address_resolve(struct net_loop *loop, const char *text, net_on_addresses *on_done, void *arg,
                                       struct net_addresses *ret, enum err *ret_err, struct why *why);
/* Ends a lookup without a call of on_done. lookup may be NULL. Thread: loop */
void net_address_cancel(struct net_lookup *lookup);

#endif
