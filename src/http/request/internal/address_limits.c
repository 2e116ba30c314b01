/* SPDX-License-Identifier: Apache-2.0 */
/* All event loops share one table of client addresses. Its entries are reference-counted. */
#include "http/request/internal/address_limits.h"

#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"

void address_limits_init(struct address_limits *limits)
{
    mutex_init(&limits->lock);
    limits->addresses = map_new();
}

void address_limits_done(struct address_limits *limits)
{
    map_free(limits->addresses, free);
    mutex_done(&limits->lock);
}

struct address_key address_key_of(const struct sockaddr *address)
{
    struct address_key ret = {{0}};
    if (address->sa_family == AF_INET) {
        ret.bytes[0] = 4; /* the IP version */
        memcpy(ret.bytes + 1, &((const struct sockaddr_in *)(const void *)address)->sin_addr, 4);
    } else if (address->sa_family == AF_INET6) {
        const struct in6_addr *v6 = &((const struct sockaddr_in6 *)(const void *)address)->sin6_addr;
        if (IN6_IS_ADDR_V4MAPPED(v6)) {
            /* An IPv6 listener sees an IPv4 client as ::ffff:a.b.c.d. It counts as that IPv4 address. */
            ret.bytes[0] = 4;
            memcpy(ret.bytes + 1, v6->s6_addr + 12, 4);
        } else {
            ret.bytes[0] = 6;
            memcpy(ret.bytes + 1, v6->s6_addr, 8);
        }
    }
    return ret;
}

struct address *address_limits_acquire(struct address_limits *limits, struct address_key key)
{
    struct bytes bytes = bytes_of(key.bytes, sizeof(key.bytes));
    mutex_lock(&limits->lock);
    struct address *address = map_find(limits->addresses, bytes);
    if (address == NULL) {
        address = alloc_zero(sizeof(*address));
        address->key = key;
        map_put(limits->addresses, bytes, address);
    }
    address->references++;
    mutex_unlock(&limits->lock);
    return address;
}

void address_limits_release(struct address_limits *limits, struct address *address)
{
    mutex_lock(&limits->lock);
    if (--address->references == 0) {
        assert(atomic_load(&address->connections) == 0 && atomic_load(&address->in_lobby) == 0 &&
               atomic_load(&address->readers) == 0 && atomic_load(&address->bytes) == 0);
        map_remove(limits->addresses, bytes_of(address->key.bytes, sizeof(address->key.bytes)));
        free(address);
    }
    mutex_unlock(&limits->lock);
}

uint64_t address_share(uint64_t max)
{
    return max - max / 4;
}
