/* SPDX-License-Identifier: Apache-2.0 */
/* All limits and times of the module. */
#ifndef NET_LIMITS_H
#define NET_LIMITS_H

enum {
    NET_MEMBERS_MAX = 64, /* asserted by net_set_members */
    NET_ADDRESS_MAX_BYTES = 256,
    NET_SOFTWARE_MAX_BYTES = 31, /* version of the build, as peers report it */
    NET_CLUSTER_ID_MAX_BYTES = 128,
    NET_ZONE_MAX_BYTES = 64,
    NET_NONCE_BYTES = 16,  /* random number of one start of a node */
    NET_ADDRESSES_MAX = 8, /* per host name; others are ignored */

    /* ---- send queue of a link ---- */
    NET_BULK_MAX_BYTES = 64 * 1024 * 1024,    /* above: packets are dropped; Raft sends again */
    NET_URGENT_MAX_BYTES = 8 * 1024 * 1024,   /* likewise; about 100,000 heartbeats */
    NET_INSTALL_MAX_BYTES = 12 * 1024 * 1024, /* link for installs; their sender waits for credits */
    NET_FRAME_SOFT_BYTES = 256 * 1024,        /* a frame takes no more packets from here on */
    NET_AHEAD_BYTES = 256 * 1024,             /* buffered in front of the socket, plus one frame */
    NET_UNSENT_BYTES = 128 * 1024,            /* unsent bytes in the kernel: TCP_NOTSENT_LOWAT */
    NET_ANSWER_MAX_BYTES = 64 * 1024,         /* waiting PONGs; above, the link is closed */

    /* ---- reading ---- */
    NET_READ_BYTES = 256 * 1024,    /* per link and event, so that no link starves others */
    NET_STRANGER_READ_BYTES = 8192, /* before the HELLO was accepted */

    /* ---- accepted connections ---- */
    NET_STRANGERS_MAX = 64, /* before their HELLO; a new one replaces the oldest */
    NET_BACKLOG = 128,

    /* ---- times ---- */
    NET_CHECK_MS = 250,          /* interval of checks of all links */
    NET_HANDSHAKE_MS = 3000,     /* to connect and exchange HELLOs */
    NET_PING_MS = 1000,          /* interval of pings, sent by the connecting side */
    NET_SILENT_MS = 5000,        /* nothing received or written: the link is closed */
    NET_GOODBYE_MS = 1000,       /* to send a refusal */
    NET_INSTALL_IDLE_MS = 30000, /* an install link without frames is closed */
    NET_BACKOFF_MIN_MS = 50,
    NET_BACKOFF_MAX_MS = 2000,
    NET_STEADY_MS = 5000,      /* a link open for this long resets the back-off */
    NET_ACCEPT_PAUSE_MS = 100, /* after accept(2) failed */
    NET_COMPLAIN_MS = 30000    /* between log lines about the same unreachable peer */
};

#endif
