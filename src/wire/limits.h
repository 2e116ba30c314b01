/* SPDX-License-Identifier: Apache-2.0 */
/* Limits of all formats. Decoders check them before they allocate memory, and also compare each count with the number
 * of bytes left. Encoders assert them. */
#ifndef WIRE_LIMITS_H
#define WIRE_LIMITS_H

#include "base/ranges.h"

enum {
    /* Protocol versions that this build supports. */
    WIRE_VERSION_MAX = 1,
    WIRE_VERSION_MIN = 1,

    WIRE_NODE_ID_MAX = 65535,

    /* ---- commands ---- */
    COMMAND_MAX_BYTES = 8 * 1024 * 1024, /* header and body */

    /* ---- frames ---- */
    /* Enough for the largest entry plus the other fields of an APPEND packet. */
    WIRE_BODY_MAX_BYTES = COMMAND_MAX_BYTES + 1024 * 1024,
    WIRE_HELLO_MAX_BYTES = 4096, /* the largest frame accepted before the handshake */
    WIRE_HEARTBEATS_MAX_BYTES = 1024 * 1024,
    WIRE_DIGESTS_MAX_BYTES = 256 * 1024,
    WIRE_NOTIFICATION_MAX_BYTES = 1024 * 1024,
    WIRE_PING_MAX_BYTES = 64,
    WIRE_CLOCK_MAX_BYTES = 1024,

    /* ---- packets ---- */
    WIRE_PACKETS_MAX = 8192,        /* per frame: two for each slot */
    WIRE_PACKET_ENTRIES_MAX = 4096, /* per packet; src/raft sends at most 1,024 */
    WIRE_FRAME_ENTRIES_MAX = 65536, /* per frame */

    /* ---- calls ---- */
    WIRE_HOPS_MAX = 8,
    WIRE_WHY_MAX_BYTES = 255,

    /* ---- hello ---- */
    WIRE_CLUSTER_ID_MAX_BYTES = 128,
    WIRE_ADDRESS_MAX_BYTES = 512,
    WIRE_SOFTWARE_MAX_BYTES = 31,
    WIRE_ZONE_MAX_BYTES = 64,

    /* ---- installs ---- */
    WIRE_CURSOR_MAX_BYTES = 4096,
    WIRE_ROW_KEY_MAX_BYTES = 4096,
    WIRE_CHUNK_SOFT_BYTES = 256 * 1024, /* no more rows are added to a chunk of this size */
    WIRE_CHUNK_ROWS_MAX = 65536,
    WIRE_CREDITS_MAX = 64,
    WIRE_COUNTS_MAX = 32 /* row counts in an END, one per family */
};

#endif
