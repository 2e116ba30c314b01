/* SPDX-License-Identifier: Apache-2.0 */
/* Limits, buffer sizes and timeouts of the connections between nodes. Times are in milliseconds. The limits of the
 * frame formats are in wire/limits.h. */
#ifndef NET_LIMITS_H
#define NET_LIMITS_H

enum {
    NET_MEMBERS_MAX = 64, /* asserted by net_set_members */
    NET_ADDRESS_MAX_BYTES = 256,
    NET_SOFTWARE_MAX_BYTES = 31, /* version of the build, as peers report it */
    NET_CLUSTER_ID_MAX_BYTES = 128,
    NET_ZONE_MAX_BYTES = 64,
    NET_NONCE_BYTES = 16,  /* see greet.c */
    NET_ADDRESSES_MAX = 8, /* addresses used per host name; further ones are ignored */

    /* ---- send queue of a link ---- */
    NET_BULK_MAX_BYTES = 64 * 1024 * 1024,    /* beyond this, packets are dropped, and Raft sends them again */
    NET_URGENT_MAX_BYTES = 8 * 1024 * 1024,   /* the same for urgent packets; about 100,000 heartbeats */
    NET_INSTALL_MAX_BYTES = 12 * 1024 * 1024, /* the same for installs, which also have flow control (wire/chunk.h) */
    NET_FRAME_SOFT_BYTES = 256 * 1024,        /* no more packets are added to a frame of this size */
    /* At most this much, plus one frame, is passed to libevent. The rest stays in the send queue, where urgent frames
     * can overtake it. */
    NET_AHEAD_BYTES = 256 * 1024,
    NET_UNSENT_BYTES = 128 * 1024,    /* unsent bytes in the kernel: TCP_NOTSENT_LOWAT */
    NET_ANSWER_MAX_BYTES = 64 * 1024, /* a link with more unsent PONGs than this is closed */

    /* ---- reading ---- */
    NET_READ_BYTES = 256 * 1024,   /* read from one link at a time, so that no link starves others */
    NET_PENDING_READ_BYTES = 8192, /* the same, until the link's handshake (HELLO) is accepted */

    /* ---- accepted connections ---- */
    NET_PENDING_MAX = 64, /* connections that await their HELLO; a new one replaces the oldest */
    NET_BACKLOG = 128,

    /* ---- nodes that are not members here (net_add_newer_peer) ---- */
    NET_NEWER_MAX = 8, /* connected at the same time; one is enough to bring the member table */
    /* Their largest frame, and the size of the send queue for them. It is enough for the largest member table. */
    NET_NEWER_MAX_BYTES = 576 * 1024,

    /* ---- times ---- */
    NET_CHECK_MS = 250,          /* interval of checks of all links */
    NET_HANDSHAKE_MS = 3000,     /* to connect and exchange HELLOs */
    NET_PING_MS = 1000,          /* interval of pings, sent by the connecting side */
    NET_SILENT_MS = 5000,        /* a link without activity for this long is closed */
    NET_GOODBYE_MS = 1000,       /* time allowed for sending a refusal before closing */
    NET_INSTALL_IDLE_MS = 30000, /* an install link that has sent nothing for this long is closed */
    NET_BACKOFF_MIN_MS = 50,
    NET_BACKOFF_MAX_MS = 2000,
    NET_STEADY_MS = 5000,      /* a link open for this long resets the back-off */
    NET_ACCEPT_PAUSE_MS = 100, /* pause after accept(2) has failed */
    NET_WARN_MS = 30000,       /* between log lines about the same unreachable peer */
    NET_LOG_EVERY_MS = 1000    /* least time between other log lines that may repeat */
};

#endif
