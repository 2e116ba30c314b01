/* SPDX-License-Identifier: Apache-2.0 */
/* A load generator for the systems that Lethe is compared with. It opens connections to their
 * own protocols and keeps `window` operations in progress on each. One thread, libevent.
 *
 * A system provides a few functions. Operations on one connection must end in the order in which
 * they began. Servers are trusted: there is no protection against invalid replies. */
#ifndef BENCH_PEERS_PEER_H
#define BENCH_PEERS_PEER_H

#include <event2/buffer.h>
#include <event2/bufferevent.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum op { OP_PUT, OP_POINT, OP_PAGE, OP_DELETE, OP_RECENT };

struct bench {
    const struct system *system;
    enum op op;
    bool serializable; /* etcd: reads without a quorum */
    bool wait;         /* Redis: WAIT for two replicas after each write */
    unsigned clients, window, keys, first_key, page;
    size_t size;
    unsigned streams;                   /* NATS: the clients are spread over this many streams */
    unsigned batch;                     /* PostgreSQL: messages in each write */
    const char *statements, *sentences; /* PostgreSQL: files */
    char ranges[256];                   /* PostgreSQL: the file of ranges for deletes and pages; empty: none */
    unsigned long_rooms;                /* PostgreSQL: use this many rooms of equal length; 0: the ordinary ones */
    uint64_t start_us, measure_us, end_us, random;
    uint64_t limit, begun; /* limit 0: stop after a time */
    uint64_t refused;      /* answered, but not executed; included in the results */
    char *payload, *payload_base64;
    struct event_base *base;
};

struct peer {
    struct bench *bench;
    struct bufferevent *link;
    int stage; /* for the system: progress of its greeting */
    unsigned index, under_way;
    uint64_t *begun_us; /* ring buffer of size `window` */
    unsigned oldest;
    uint64_t sequence;
};

struct system {
    const char *name;
    /* Called when the connection is open, and again for each input, until it returns true
     * because the greeting is complete. */
    bool (*greet)(struct peer *peer, struct evbuffer *in);
    void (*begin)(struct peer *peer, struct evbuffer *out);
    /* Removes complete replies from `in`. Returns the number of operations that ended. */
    unsigned (*take)(struct peer *peer, struct evbuffer *in);
    /* May be NULL. Called for each run, before the clock starts. */
    void (*prepare)(const struct bench *bench);
};

extern const struct system etcd_system, redis_system, nats_system, amqp_system, postgresql_system;

/* Ends the program, because a reply of the server makes the results useless. */
void fail(const char *format, ...) __attribute__((noreturn, format(printf, 1, 2)));
uint64_t next_random(struct bench *bench);
/* The next key for writes, a random one for reads. */
uint64_t next_key(struct peer *peer);

#endif
