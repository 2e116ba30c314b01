/* SPDX-License-Identifier: Apache-2.0 */
/* One TCP connection, with or without TLS: reads and writes frames, sends pings, and closes the connection if the
 * handshake is slow or the other side is silent. The owner of the link (peer.c, listen.c or probe.c) handles the
 * frames, including the HELLO.
 * Thread: loop. Private to the module. */
#ifndef NET_LINK_H
#define NET_LINK_H

#include "base/list.h"
#include "net/address.h"
#include "net/net.h"
#include "net/sendq.h"
#include "wire/frame.h"
#include "wire/hello.h"

struct bufferevent;
struct net_peer;
struct net_outlet;

enum net_link_state {
    NET_LINK_CONNECTING, /* not connected yet, or TLS handshake not finished */
    NET_LINK_GREETING,   /* waiting for the HELLO or its reply */
    NET_LINK_OPEN,
    NET_LINK_ENDING /* a refusal was written; the link is closed once it is sent */
};

enum net_close {
    NET_CLOSE_GONE,    /* the other side closed it */
    NET_CLOSE_FAILED,  /* a network error */
    NET_CLOSE_SILENT,  /* no data or no handshake in time */
    NET_CLOSE_GARBAGE, /* invalid data */
    NET_CLOSE_REFUSED, /* handshake refused by either side */
    NET_CLOSE_OURS     /* closed by this node: replaced, idle, removed, or stopping */
};

struct net_link {
    unsigned magic;
    struct list item; /* in net->links */
    struct net *net;
    const struct net_link_owner *owner;
    struct bufferevent *bev;        /* owned */
    struct ssl_st *session;         /* borrowed from bev; NULL: plain */
    struct evbuffer *direct_output; /* owned; data on its way to the socket, bypassing bev */
    struct frame_reader reader;
    enum net_link_state state;
    bool is_outgoing;          /* this node made the connection, so it sends the frames and pings */
    bool is_in_callback;       /* a callback of this link is running */
    bool is_closed;            /* free the link when that callback returns */
    bool was_opened;           /* the handshake has succeeded: the link is or was NET_LINK_OPEN */
    bool is_in_connect_call;   /* bufferevent_socket_connect is running */
    enum hello_lane lane;      /* on an inbound link, set after the HELLO */
    struct net_peer *peer;     /* borrowed; NULL: unknown */
    struct net_outlet *outlet; /* borrowed; if is_outgoing */
    void *arg;                 /* for the owner */
    /* When the link was created (if ENDING: refused), last showed activity, and last sent a ping. */
    uint64_t wait_began_ms, heard_ms, pinged_ms;
    /* Bytes passed to the socket or its buffer, and how many of them had been written at the last net_link_check. */
    uint64_t submitted_bytes, written_bytes_at_last_check;
    char remote[NET_ADDRESS_TEXT_SIZE];
};

struct net_link_owner {
    void (*on_connected)(struct net_link *link); /* the connection and any TLS handshake are complete */
    /* Receives all frames except PING and PONG. After an error the link is closed (NET_CLOSE_GARBAGE). */
    enum err (*on_frame)(struct net_link *link, const struct frame *frame, struct why *why);
    void (*on_writable)(struct net_link *link); /* the output buffer has room for more frames */
    /* The last callback; the link is freed after it. net_link_free does not call it. */
    void (*on_closed)(struct net_link *link, enum net_close cause, const struct why *why);
};

/* Creates a link, and starts to connect it. The owner's on_connected or on_closed reports the result later.
 * Errors: ERR_IO if the attempt fails at once */
MUST_USE enum err net_link_connect(struct net *net, const struct net_link_owner *owner,
                                   const struct net_address *address, struct net_link **ret_link, struct why *why);
/* Creates a link from an accepted socket, and takes ownership of fd. */
struct net_link *net_link_accept_take(struct net *net, const struct net_link_owner *owner, int fd,
                                      const struct sockaddr *remote, socklen_t remote_len);
/* Closes the link without on_closed. May be called from the owner's callbacks. link may be NULL. */
void net_link_free(struct net_link *link);
/* Closes the link, calls on_closed, and frees the link as soon as none of its callbacks is running. */
void net_link_close(struct net_link *link, enum net_close cause, const struct why *why);
/* Closes the link if the certificate of the other side is revoked. Returns true if it closed the link. */
bool net_link_close_if_revoked(struct net_link *link);

/* Checks that the other side is a process of this account or of root, unless the node uses TLS or trusts its network.
 * Call it for the first frame, before anything in it is believed.
 * Errors: ERR_FORBIDDEN
 *         ERR_CLOSED     the other side has closed its socket, which then has no owner */
MUST_USE enum err net_link_check_account(const struct net_link *link, struct why *why);
/* Makes the link OPEN, so that it accepts frames of all kinds. Call it after the handshake, when link->peer is set. */
void net_link_open(struct net_link *link);
/* Writes a whole encoded frame, behind the data that already waits in the link's output buffer. */
void net_link_write(struct net_link *link, struct bytes bytes);
/* Writes a last frame, such as a refusal, and makes the link ENDING. The link is closed when the other side closes
 * it, or after NET_GOODBYE_MS. */
void net_link_write_last(struct net_link *link, struct bytes bytes);
/* Moves complete frames from the send queue to the socket, as far as the socket and the
 * output buffer have room. The owner calls it again from on_writable for the rest. */
void net_link_pump(struct net_link *link, struct net_sendq *sendq);
size_t net_link_waiting_bytes(const struct net_link *link); /* in the output buffer, not yet in the kernel */
/* Whether the kernel of the other side has acknowledged everything that was written. */
bool net_link_is_drained(const struct net_link *link);
/* Sends a ping if one is due, and closes the link after a timeout. Call it every NET_CHECK_MS. pause_ms is how long
 * this process was suspended since the last call; that time does not count towards timeouts. */
void net_link_check(struct net_link *link, uint64_t now_ms, uint64_t pause_ms);

#endif
