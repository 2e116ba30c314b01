/* SPDX-License-Identifier: Apache-2.0 */
/* The send queue of a link. It has a FIFO for each priority: all URGENT frames are sent before BULK ones. Within a FIFO
 * the order does not change. Packets added between two calls of net_sendq_seal share a frame, up to
 * NET_FRAME_SOFT_BYTES.
 * Thread: loop. Private to the module. */
#ifndef NET_SENDQ_H
#define NET_SENDQ_H

#include "base/buf.h"
#include "net/net.h"
#include "wire/packet.h"

struct evbuffer;

/* One or more sealed frames. */
struct net_sealed {
    struct net_sealed *next;
    uint8_t *data; /* owned */
    size_t len;
};

struct net_fifo {
    enum frame_kind packets_kind; /* the kind of the frames into which this FIFO puts packets */
    size_t max_bytes;
    struct buf buf;               /* frames that are not sealed yet */
    struct packet_out open_frame; /* incomplete frame at the end of buf */
    bool has_open_frame;
    struct net_sealed *first_sealed, **tail_link; /* owned */
    size_t sealed_bytes;
};

struct net_sendq {
    struct net_fifo fifos[NET_PRIORITIES];
};

void net_sendq_init(struct net_sendq *sendq, size_t urgent_max_bytes, size_t bulk_max_bytes);
void net_sendq_clear(struct net_sendq *sendq); /* discards all frames; the queue can still be used */
void net_sendq_done(struct net_sendq *sendq);  /* frees the queue's memory */

/* Bytes in the FIFO, sealed or not. */
size_t net_sendq_bytes(const struct net_sendq *sendq, enum net_priority priority);

/* Adds a packet. Returns false if the FIFO is full, or the packet is larger than a frame. bytes_in_link is the amount
 * of data that has left the queue but is not sent yet; it counts towards the FIFO's limit. */
MUST_USE bool net_sendq_add_packet(struct net_sendq *sendq, enum net_priority priority,
                                   const struct raft_packet *packet, size_t bytes_in_link);
/* Adds a frame, like net_sendq_add_packet. Asserts that body is within frame_max_bytes(kind). */
MUST_USE bool net_sendq_add_frame(struct net_sendq *sendq, enum net_priority priority, uint8_t kind, struct bytes body,
                                  size_t bytes_in_link);

/* *Seals* all frames: completes them, so that no more packets are added to them and net_sendq_move can take them. */
void net_sendq_seal(struct net_sendq *sendq);
bool net_sendq_has_sealed(const struct net_sendq *sendq);
/* Moves sealed frames to out without a copy, urgent ones first, until out has target_bytes or more. Returns the number
 * of bytes moved. */
size_t net_sendq_move(struct net_sendq *sendq, struct evbuffer *out, size_t target_bytes);

#endif
