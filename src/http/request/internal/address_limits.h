/* SPDX-License-Identifier: Apache-2.0 */
/* What each client address uses: connections, waiting readers and memory. One address gets at most three quarters of
 * each, so that one greedy client does not keep others out. IPv6 addresses are counted by their first 64 bits, because
 * one host can use all addresses with that prefix. Thread: any. */
#ifndef HTTP_ADDRESS_LIMITS_H
#define HTTP_ADDRESS_LIMITS_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/map.h"
#include "sys/thread.h"

struct sockaddr;

struct address_key {
    uint8_t bytes[9]; /* the IP version, then the IPv4 address or the first half of the IPv6 address */
};

/* The usage of one client address. Exists as long as a connection refers to it. */
struct address {
    struct address_key key;
    uint32_t references;     /* protected by the lock */
    atomic_uint connections; /* those that use capacity for clients at `http.listen` (server/capacity.h) */
    atomic_uint in_lobby, readers;
    atomic_uint_fast64_t bytes;
};

struct address_limits {
    struct mutex lock;
    struct map *addresses; /* owned, protected by lock; the values are owned too */
};

void address_limits_init(struct address_limits *limits);
void address_limits_done(struct address_limits *limits);

/* Returns the key under which a client's socket address is counted. All addresses other than IP share one key. */
struct address_key address_key_of(const struct sockaddr *address);
/* Returns the counters of a client address, with a new reference. For a new address, they start at zero. */
struct address *address_limits_acquire(struct address_limits *limits, struct address_key key);
/* Releases the reference. The caller must have subtracted what it has added to the counters. */
void address_limits_release(struct address_limits *limits, struct address *address);
/* Returns how much of max one address may use, at least 1. */
uint64_t address_share(uint64_t max);

#endif
