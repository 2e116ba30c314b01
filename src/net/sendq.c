/* SPDX-License-Identifier: Apache-2.0 */
/* The send queue of a connection between two nodes (sendq.h).
 *
 * The queue has two lanes, urgent and bulk, and each encodes its frames into a buffer. The last frame in the buffer is
 * open while packets can still be added to it. Sealing completes that frame and moves the buffer to the lane's list of
 * sealed frames, from which it is passed to libevent without a copy. */
#include "net/sendq.h"

#include <event2/buffer.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "net/limits.h"

static void lane_init(struct net_sendq_lane *lane, enum frame_kind packets_kind, size_t max_bytes)
{
    *lane = (struct net_sendq_lane){.packets_kind = packets_kind, .max_bytes = max_bytes};
    buf_init(&lane->buf);
    lane->tail_link = &lane->first_sealed;
}

void net_sendq_init(struct net_sendq *sendq, size_t urgent_max_bytes, size_t bulk_max_bytes)
{
    lane_init(&sendq->lanes[NET_URGENT], FRAME_HEARTBEATS, urgent_max_bytes);
    lane_init(&sendq->lanes[NET_BULK], FRAME_PACKETS, bulk_max_bytes);
}

void net_sendq_clear(struct net_sendq *sendq)
{
    for (unsigned i = 0; i < NET_LANES; i++) {
        struct net_sendq_lane *lane = &sendq->lanes[i];
        while (lane->first_sealed != NULL) {
            struct net_sealed *sealed = lane->first_sealed;
            lane->first_sealed = sealed->next;
            free(sealed->data);
            free(sealed);
        }

        lane->tail_link = &lane->first_sealed;
        lane->sealed_bytes = 0;
        lane->has_open_frame = false;
        buf_done(&lane->buf);
    }
}

void net_sendq_done(struct net_sendq *sendq)
{
    net_sendq_clear(sendq);
}

size_t net_sendq_bytes(const struct net_sendq *sendq, enum net_lane lane)
{
    return sendq->lanes[lane].sealed_bytes + sendq->lanes[lane].buf.len;
}

/* Completes the frame to which packets are being added, if there is one. */
static void lane_end_frame(struct net_sendq_lane *lane)
{
    if (lane->has_open_frame) {
        packet_out_end(&lane->open_frame);
        lane->has_open_frame = false;
    }
}

/* Moves the frames in the lane's buffer to the end of its list of sealed frames. */
static void lane_seal(struct net_sendq_lane *lane)
{
    lane_end_frame(lane);
    if (lane->buf.len == 0)
        return;

    struct net_sealed *sealed = alloc_zero(sizeof(*sealed));
    size_t capacity = lane->buf.capacity;
    sealed->data = buf_take(&lane->buf, &sealed->len);

    /* If these frames have to wait behind others, and much of their buffer is unused, shrink it to save memory. */
    if (lane->first_sealed != NULL && capacity - sealed->len > sealed->len / 4)
        sealed->data = alloc_resize(sealed->data, sealed->len, sizeof(*sealed->data));

    lane->sealed_bytes += sealed->len;
    *lane->tail_link = sealed;
    lane->tail_link = &sealed->next;
}

/* Returns whether new_bytes more fit within the lane's limit. bytes_in_link have left the queue but are not sent
 * yet; they count towards the limit too. */
static bool lane_has_space(const struct net_sendq_lane *lane, size_t new_bytes, size_t bytes_in_link)
{
    size_t used = lane->sealed_bytes + lane->buf.len + bytes_in_link;
    return used < lane->max_bytes && new_bytes <= lane->max_bytes - used;
}

bool net_sendq_add_packet(struct net_sendq *sendq, enum net_lane lane_index, const struct raft_packet *packet,
                          size_t bytes_in_link)
{
    struct net_sendq_lane *lane = &sendq->lanes[lane_index];
    if (!lane_has_space(lane, packet_max_bytes(packet) + FRAME_HEADER_BYTES, bytes_in_link))
        return false;

    /* Add the packet to the open frame, if it fits. Seal the buffer at NET_FRAME_SOFT_BYTES: a sealed buffer is sent as
     * a whole, so a large one would delay urgent frames. */
    if (lane->has_open_frame && packet_out_add(&lane->open_frame, packet)) {
        if (lane->buf.len >= NET_FRAME_SOFT_BYTES)
            lane_seal(lane);
        return true;
    }

    /* Otherwise begin a new frame; lane_seal leaves the buffer empty for it. If the packet does not even fit into an
     * empty frame, it is too large. */
    lane_seal(lane);
    buf_reserve(&lane->buf, packet_max_bytes(packet) + FRAME_HEADER_BYTES);
    packet_out_begin(&lane->open_frame, &lane->buf, lane->packets_kind);
    if (!packet_out_add(&lane->open_frame, packet)) {
        buf_clear(&lane->buf); /* discard the header of the empty frame */
        return false;
    }

    lane->has_open_frame = true;
    if (lane->buf.len >= NET_FRAME_SOFT_BYTES)
        lane_seal(lane);
    return true;
}

bool net_sendq_add_frame(struct net_sendq *sendq, enum net_lane lane_index, uint8_t kind, struct bytes body,
                         size_t bytes_in_link)
{
    struct net_sendq_lane *lane = &sendq->lanes[lane_index];
    if (!lane_has_space(lane, body.len + FRAME_HEADER_BYTES, bytes_in_link))
        return false;

    lane_end_frame(lane); /* the new frame goes behind the open frame of packets, so that one must end first */
    frame_encode(&lane->buf, (enum frame_kind)kind, body);
    if (lane->buf.len >= NET_FRAME_SOFT_BYTES)
        lane_seal(lane);
    return true;
}

void net_sendq_seal(struct net_sendq *sendq)
{
    for (unsigned i = 0; i < NET_LANES; i++)
        lane_seal(&sendq->lanes[i]);
}

bool net_sendq_has_sealed(const struct net_sendq *sendq)
{
    return sendq->lanes[NET_URGENT].first_sealed != NULL || sendq->lanes[NET_BULK].first_sealed != NULL;
}

/* Frees the memory that lane_move_first has handed to libevent. libevent calls it when it has written or discarded
 * the data. */
static void free_moved(const void *data, size_t len, void *arg)
{
    (void)data, (void)len;
    free(arg);
}

/* Moves the first buffer in the lane's list of sealed frames to `out`, which will free it. Returns its size. */
static size_t lane_move_first(struct net_sendq_lane *lane, struct evbuffer *out)
{
    struct net_sealed *sealed = lane->first_sealed;
    lane->first_sealed = sealed->next;
    if (lane->first_sealed == NULL)
        lane->tail_link = &lane->first_sealed;
    size_t len = sealed->len;
    lane->sealed_bytes -= len;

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
        struct net_sendq_lane *lane = &sendq->lanes[NET_URGENT];
        if (lane->first_sealed == NULL)
            lane = &sendq->lanes[NET_BULK];
        if (lane->first_sealed == NULL)
            break;
        moved_bytes += lane_move_first(lane, out);
    }
    return moved_bytes;
}
