/* SPDX-License-Identifier: Apache-2.0 */
/* Private declarations of the net module: struct net, its peers and their outgoing connections, and the functions that
 * the module's files call in each other.
 * Thread: loop, except for atomic members and those guarded by a lock. */
#ifndef NET_INNER_H
#define NET_INNER_H

#include <stdatomic.h>

#include "net/link.h"
#include "net/loop.h"
#include "net/net.h"
#include "net/tls.h"
#include "sys/log.h"
#include "sys/thread.h"
#include "wire/hello.h"

struct event_base;
struct evconnlistener;

struct event_base *net_loop_base(struct net_loop *loop); /* borrowed */
/* Tells the loop that a socket may have more data, so that the loop polls again before its next turn (at most POLLS_MAX
 * times, see loop.c).
 * Thread: loop */
void net_loop_poll_again(struct net_loop *loop);

/* A number that the loop writes, and that any thread may read for the status. */
typedef atomic_uint_fast64_t net_count;
#define COUNT(counter, more) atomic_fetch_add_explicit(&(counter), (more), memory_order_relaxed)
#define COUNT_SET(counter, value) atomic_store_explicit(&(counter), (value), memory_order_relaxed)
#define COUNT_GET(counter) atomic_load_explicit(&(counter), memory_order_relaxed)

/* ---- peer.c: connections to and from a peer ------------------------------------------------------ */

enum net_outlet_state {
    NET_OUTLET_OFF,        /* only for the install connection: closed, because there is nothing to send */
    NET_OUTLET_BACKOFF,    /* waits for the timer before the next attempt */
    NET_OUTLET_RESOLVING,  /* resolving the host name */
    NET_OUTLET_CONNECTING, /* connecting and exchanging HELLOs */
    NET_OUTLET_OPEN
};

/* An outlet reconnects whenever its link breaks. */
struct net_outlet {
    struct net_peer *peer;
    enum hello_lane lane;
    enum net_outlet_state state;
    struct net_link *link;     /* owned; only while NET_OUTLET_CONNECTING or NET_OUTLET_OPEN */
    struct net_lookup *lookup; /* only while NET_OUTLET_RESOLVING */
    struct net_addresses addresses;
    unsigned address_index; /* index of the address being tried */
    struct net_timer timer;
    uint64_t backoff_ms;         /* upper limit of the delay before the next attempt to connect */
    uint64_t opened_ms, used_ms; /* when the link was opened, and when it last had something to send */
    uint64_t next_warning_ms;    /* no failure to connect is logged before this time */
    bool is_refused; /* either side refused the last handshake, so a HELLO from the peer does not end the back-off */
    uint64_t peer_boot_at_open; /* the start counter in the peer's HELLO on this link */
    struct net_sendq sendq;
};

enum { NET_OUTLETS = HELLO_LANES - 1 };

/* Returns the index of a lane in the arrays `outlets` and `inbound` of a peer. The numbers of the lanes begin at 1. */
static inline unsigned index_of_lane(enum hello_lane lane)
{
    return lane - HELLO_LANE_MAIN;
}

struct net_peer {
    struct net *net;
    node_id id;
    char name[NAME_SIZE];
    bool is_leaving;
    struct net_addresses last_resolved;  /* the result of the last successful lookup of `address` */
    char address[NET_ADDRESS_MAX_BYTES]; /* changed under net->lock */
    struct net_outlet outlets[NET_OUTLETS];
    struct net_link *inbound[NET_OUTLETS]; /* owned; accepted connections, at index_of_lane */
    struct net_peer_info info;             /* from the last HELLO; strings under net->lock */
    bool has_nonce;
    uint8_t nonce[HELLO_NONCE_BYTES];
    bool is_up;
    bool is_newer; /* not yet in this node's member table (net_add_newer_peer), so not reported as up */
    struct log_gate lost_link_log_gate; /* limits the warnings about lost links from this peer */
    atomic_bool status_up, status_can_send, status_can_receive;
    net_count heard_ms, round_trip_us, incarnation, boot, sent_bytes, received_bytes, sent_packets, received_packets,
        dropped, waiting_bytes, connects, garbage;
};

/* Creates a peer that is not connected yet (see net_peer_start). */
struct net_peer *net_peer_new(struct net *net, const struct net_member *member, bool is_newer);
/* Closes the peer's links without callbacks, and frees the peer. */
void net_peer_free(struct net_peer *peer);
/* Updates the peer from its member table entry. Reconnects at once if the entry has another address or another data
 * directory. */
void net_peer_update(struct net_peer *peer, const struct net_member *member);
/* Begins to connect to the peer, as soon as the loop runs. */
void net_peer_start(struct net_peer *peer);
/* Forgets how the peer has identified itself, closes all connections with the peer, and reconnects. Called when the
 * earlier handshakes are outdated: the peer has another data directory, or this node has a new identity. */
void net_peer_reset(struct net_peer *peer);
/* Attaches an inbound link with a valid HELLO to the peer, and sends the reply. Replaces the previous link of that
 * lane. Also reconnects this node's own links to the peer if needed, and reports the peer as down or up. `version` is
 * the protocol version that the link will use. */
void net_peer_attach_inbound(struct net_peer *peer, struct net_link *link, const struct hello *hello, uint16_t version);
/* Called when a link that the peer made to this node has closed. Removes it from peer->inbound and logs the loss. If
 * it was the MAIN link, the peer is now down. */
void net_peer_detach_inbound(struct net_peer *peer, struct net_link *link, enum net_close cause, const struct why *why);
/* Passes a frame from an open inbound link to on_packet or on_frame (struct net_events). After an error the link
 * is closed. */
enum err net_peer_receive(struct net_peer *peer, struct net_link *link, const struct frame *frame, struct why *why);
struct net_outlet *net_peer_outlet(struct net_peer *peer, enum hello_lane lane);
/* Makes an outlet that is OFF or waits for its back-off connect now. After a refused handshake the back-off is not
 * cut short. */
void net_outlet_connect_now(struct net_outlet *outlet);

/* ---- greet.c: checks of handshakes --------------------------------------------------------------- */

/* Fills in this node's HELLO. Its strings point into `net`. `to` is NULL if the HELLO is to name no receiver. */
void net_fill_hello(const struct net *net, const struct net_peer *to, enum hello_lane lane, struct hello *ret);
/* Checks a HELLO received on `link`, and sets *ret_peer to its sender if that is known, even on failure. A refusal
 * is counted and returned as an error. `expected` is the peer that this node connected to, or NULL for an accepted
 * connection. */
MUST_USE enum err net_greet_check(struct net_link *link, const struct hello *hello, const struct net_peer *expected,
                                  struct net_peer **ret_peer, struct why *why);
/* Counts a refused handshake for net_get_status. Returns err, so that the caller can return the result. */
enum err net_count_refusal(struct net *net, enum net_refusal refusal, enum err err);
/* Returns whether the HELLO is from a relative of this node's cluster. With TLS, the node must have a TLS certificate
 * for its name. */
bool net_greet_is_relative(const struct net_link *link, const struct hello *hello);

/* ---- probe.c --------------------------------------------------------------------------------------- */

void net_probes_cancel(struct net *net); /* cancels all probes without calling on_done */

/* ---- listen.c -------------------------------------------------------------------------------------- */

/* Begins to accept connections from other nodes at the address `listen` (host:port), and sets net->port. */
MUST_USE enum err net_listen_start(struct net *net, const char *listen, struct why *why);
void net_listen_stop(struct net *net);

/* ---- net.c ------------------------------------------------------------------------------------------- */

struct net {
    struct net_loop *loop;
    node_id self;
    char name[NAME_SIZE];
    uint64_t incarnation, boot;
    uint8_t nonce[HELLO_NONCE_BYTES];
    uint8_t starts[HELLO_STARTS_MAX * HELLO_START_BYTES]; /* see struct hello */
    size_t starts_len;
    uint32_t feature_level, restored_level, slot_count;
    struct cluster_identity identity;
    struct cluster_part part;
    char *cluster_id, *peer_address, *http_address, *software, *zone; /* owned */
    struct net_tls *tls;                                              /* owned; NULL: no TLS */
    struct accounts *accounts; /* owned; NULL: the account of a peer does not matter */
    atomic_bool has_reloaded;  /* the TLS files were reloaded. Thread: any */
    struct net_events events;
    size_t bulk_max_bytes;
    uint64_t handshake_ms, ping_ms, silent_ms;
    struct evconnlistener *listener; /* owned */
    struct net_timer accept_timer, check_timer;
    uint16_t port;
    struct list probes;     /* probe.c */
    struct list links;      /* all links; owns those without a peer */
    uint32_t pending_count; /* accepted connections without a valid HELLO */
    uint64_t checked_ms;    /* when check_links last ran */
    uint64_t rng_state;     /* for random delays */
    struct mutex lock;
    /* The loop writes these under lock and reads them without. */
    struct net_peer *peers[NET_MEMBERS_MAX]; /* owned, ascending by id */
    uint32_t peers_count;
    struct net_removed {
        node_id id;
        char name[NAME_SIZE];
    } *removed; /* owned */
    uint32_t removed_count;
    net_count accepted, pending_evicted, garbage, timeouts, refused_by_peers;
    net_count refused_here[NET_REFUSALS];
};

struct net_peer *net_find_peer(const struct net *net, node_id id);
/* Adds a peer for the sender of a HELLO that belongs to this cluster, but is missing from this node's member table.
 * Returns NULL if there are too many peers, if the sender's address is too long, or if the sender has the name of a
 * removed member. */
struct net_peer *net_add_newer_peer(struct net *net, const struct hello *hello);
/* Whether the node was removed from the cluster. */
bool net_is_removed(const struct net *net, node_id id);
/* Tells the user of the module (on_peer_refused, which is optional) that a handshake with the peer was refused: by
 * the peer if is_by_peer, else by this node. */
void net_report_refused(struct net *net, node_id peer, bool is_by_peer, enum err err, const char *text);

#endif
