/* SPDX-License-Identifier: Apache-2.0 */
/* Encoding of Raft packets. A PACKETS or HEARTBEATS frame has many packets, of different slots.
 *
 * Only fields other than 0 are encoded: a heartbeat takes 16 to 32 bytes. The fields wait_seq and bytes_max of
 * struct raft_packet are never encoded. After decoding, first and last are the range of the entries, which begins
 * after pos (first > last: no entries). Thread: any, one at a time per struct. */
#ifndef WIRE_PACKET_H
#define WIRE_PACKET_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/why.h"
#include "raft/types.h"
#include "wire/frame.h"

/* ---- encoding ------------------------------------------------------------------------------- */

struct packet_out {
    struct buf *buf;                   /* borrowed */
    size_t frame_offset, count_offset; /* in buf: of the frame's header, and of its number of packets */
    uint32_t body_max_bytes, packets_count, entries_count;
};

/* Begins a frame in buf. kind: FRAME_PACKETS or FRAME_HEARTBEATS. Do not write to buf until packet_out_end. */
void packet_out_begin(struct packet_out *out, struct buf *buf, enum frame_kind kind);
/* Encodes a packet into the frame that packet_out_begin has begun. Returns false if the packet does not fit: call
 * packet_out_end, and add the packet to a new frame. A new FRAME_PACKETS has room for a packet whose entries have
 * COMMAND_MAX_BYTES of payload. A new FRAME_HEARTBEATS has room for a packet without entries.
 *
 * Asserts that the packet is valid. In particular, its log entries must follow packet->pos without a gap, their terms
 * must not decrease, and a CONFIG entry must have a payload or a config. */
MUST_USE bool packet_out_add(struct packet_out *out, const struct raft_packet *packet);
/* Completes the frame, which may be empty. */
void packet_out_end(struct packet_out *out);

/* Returns an upper bound for the encoded size of the packet. */
size_t packet_max_bytes(const struct raft_packet *packet);

/* ---- decoding ------------------------------------------------------------------------------- */

/* The packets of a frame, with everything they point to. To keep a payload after packet_in_done, take a reference
 * (blob_ref); to keep a configuration, copy it. */
struct packet_in {
    struct raft_packet *packets; /* in arena */
    uint32_t packets_count;
    struct arena arena; /* owned */
};

/* Decodes all packets in the body of a received frame. *ret does not borrow from body; free it with packet_in_done.
 * Errors: ERR_BAD_FORMAT    invalid data: close the connection
 *         ERR_WRONG_FORMAT  a CONFIG entry has an unknown version */
MUST_USE enum err packet_in_decode(struct bytes body, struct packet_in *ret, struct why *why);
/* Frees the decoded packets. `in` may be all zero. */
void packet_in_done(struct packet_in *in);

#endif
