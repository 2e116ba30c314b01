/* SPDX-License-Identifier: Apache-2.0 */
/* The send queue of a connection between two nodes (sendq.h).
 *
 * Each FIFO encodes its frames into a buffer. The last frame in the buffer is open while packets can still be added to
 * it. Sealing moves the buffer to the FIFO's list of sealed frames, from which it is passed to libevent without a
 * copy. */
#include "net/sendq.h"

#include <event2/buffer.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "net/limits.h"

static void fifo_init(struct net_fifo *fifo, enum frame_kind packets_kind, size_t max_bytes)
{
    *fifo = (struct net_fifo){.packets_kind = packets_kind, .max_bytes = max_bytes};
    buf_init(&fifo->buf);
    fifo->tail_link = &fifo->first_sealed;
}

void net_sendq_init(struct net_sendq *sendq, size_t urgent_max_bytes, size_t bulk_max_bytes)
{
    fifo_init(&sendq->fifos[NET_URGENT], FRAME_HEARTBEATS, urgent_max_bytes);
    fifo_init(&sendq->fifos[NET_BULK], FRAME_PACKETS, bulk_max_bytes);
}

void net_sendq_clear(struct net_sendq *sendq)
{
    for (unsigned i = 0; i < NET_PRIORITIES; i++) {
        struct net_fifo *fifo = &sendq->fifos[i];
        while (fifo->first_sealed != NULL) {
            struct net_sealed *sealed = fifo->first_sealed;
            fifo->first_sealed = sealed->next;
            free(sealed->data);
            free(sealed);
        }

        fifo->tail_link = &fifo->first_sealed;
        fifo->sealed_bytes = 0;
        fifo->has_open_frame = false;
        buf_done(&fifo->buf);
    }
}

void net_sendq_done(struct net_sendq *sendq)
{
    net_sendq_clear(sendq);
}

size_t net_sendq_bytes(const struct net_sendq *sendq, enum net_priority priority)
{
    return sendq->fifos[priority].sealed_bytes + sendq->fifos[priority].buf.len;
}

/* Completes the frame to which packets are being added, if there is one. */
static void fifo_end_frame(struct net_fifo *fifo)
{
    if (fifo->has_open_frame) {
        packet_out_end(&fifo->open_frame);
        fifo->has_open_frame = false;
    }
}

/* Moves the frames in the FIFO's buffer to the end of its list of sealed frames. */
static void fifo_seal(struct net_fifo *fifo)
{
    fifo_end_frame(fifo);
    if (fifo->buf.len == 0)
        return;

    struct net_sealed *sealed = alloc_zero(sizeof(*sealed));
    size_t capacity = fifo->buf.capacity;
    sealed->data = buf_take(&fifo->buf, &sealed->len);

    /* If these frames have to wait behind others, and much of their buffer is unused, shrink it to save memory. */
    if (fifo->first_sealed != NULL && capacity - sealed->len > sealed->len / 4)
        sealed->data = alloc_resize(sealed->data, sealed->len, sizeof(*sealed->data));

    fifo->sealed_bytes += sealed->len;
    *fifo->tail_link = sealed;
    fifo->tail_link = &sealed->next;
}

/* Returns whether new_bytes more fit within the FIFO's limit. */
static bool fifo_has_space(const struct net_fifo *fifo, size_t new_bytes, size_t bytes_in_link)
{
    size_t used = fifo->sealed_bytes + fifo->buf.len + bytes_in_link;
    return used < fifo->max_bytes && new_bytes <= fifo->max_bytes - used;
}

bool net_sendq_add_packet(struct net_sendq *sendq, enum net_priority priority, const struct raft_packet *packet,
                          size_t bytes_in_link)
{
    struct net_fifo *fifo = &sendq->fifos[priority];
    if (!fifo_has_space(fifo, packet_max_bytes(packet) + FRAME_HEADER_BYTES, bytes_in_link))
        return false;

    /* Add the packet to the open frame, if it fits. Seal the buffer at NET_FRAME_SOFT_BYTES: a sealed buffer is sent as
     * a whole, so a large one would delay urgent frames. */
    if (fifo->has_open_frame && packet_out_add(&fifo->open_frame, packet)) {
        if (fifo->buf.len >= NET_FRAME_SOFT_BYTES)
            fifo_seal(fifo);
        return true;
    }

    /* Otherwise begin a new frame; fifo_seal leaves the buffer empty for it. If the packet does not even fit into an
     * empty frame, it is too large. */
    fifo_seal(fifo);
    buf_reserve(&fifo->buf, packet_max_bytes(packet) + FRAME_HEADER_BYTES);
    packet_out_begin(&fifo->open_frame, &fifo->buf, fifo->packets_kind);
    if (!packet_out_add(&fifo->open_frame, packet)) {
        buf_clear(&fifo->buf); /* discard the header of the empty frame */
        return false;
    }

    fifo->has_open_frame = true;
    if (fifo->buf.len >= NET_FRAME_SOFT_BYTES)
        fifo_seal(fifo);
    return true;
}

bool net_sendq_add_frame(struct net_sendq *sendq, enum net_priority priority, uint8_t kind, struct bytes body,
                         size_t bytes_in_link)
{
    struct net_fifo *fifo = &sendq->fifos[priority];
    if (!fifo_has_space(fifo, body.len + FRAME_HEADER_BYTES, bytes_in_link))
        return false;

    fifo_end_frame(fifo); /* the new frame goes behind the open frame of packets, so that one must end first */
    frame_encode(&fifo->buf, (enum frame_kind)kind, body);
    if (fifo->buf.len >= NET_FRAME_SOFT_BYTES)
        fifo_seal(fifo);
    return true;
}

void net_sendq_seal(struct net_sendq *sendq)
{
    for (unsigned i = 0; i < NET_PRIORITIES; i++)
        fifo_seal(&sendq->fifos[i]);
}

bool net_sendq_has_sealed(const struct net_sendq *sendq)
{
    return sendq->fifos[NET_URGENT].first_sealed != NULL || sendq->fifos[NET_BULK].first_sealed != NULL;
}

/* Frees the memory that fifo_move_first has handed to libevent. libevent calls it when it has written or discarded
 * the data. */
static void free_moved(const void *data, size_t len, void *arg)
{
    (void)data, (void)len;
    free(arg);
}

/* Moves the first buffer in the FIFO's list of sealed frames to `out`, which will free it. Returns its size. */
static size_t fifo_move_first(struct net_fifo *fifo, struct evbuffer *out)
{
    struct net_sealed *sealed = fifo->first_sealed;
    fifo->first_sealed = sealed->next;
    if (fifo->first_sealed == NULL)
        fifo->tail_link = &fifo->first_sealed;
    size_t len = sealed->len;
    fifo->sealed_bytes -= len;

    int failed = evbuffer_add_reference(out, sealed->data, len, free_moved, sealed->data);
    assert(failed == 0);
    free(sealed);
    return len;
}

size_t net_sendq_move(struct net_sendq *sendq, struct evbuffer *out, size_t target_bytes)
{
    size_t moved_bytes = 0;
    size_t initial_bytes = evbuffer_get_length(out);
    while (initial_bytes + moved_bytes < target_bytes) {
        struct net_fifo *fifo = &sendq->fifos[NET_URGENT];
        if (fifo->first_sealed == NULL)
            fifo = &sendq->fifos[NET_BULK];
        if (fifo->first_sealed == NULL)
            break;
        moved_bytes += fifo_move_first(fifo, out);
    }
    return moved_bytes;
}
