/* SPDX-License-Identifier: Apache-2.0 */
/* Connections between the nodes of a cluster. Each node connects to every other node and sends on that connection; it
 * receives on the connections that the others make.
 *
 * Thread: the one that runs options.loop, unless a function says otherwise; before that loop starts and after it has
 * ended, any one thread. Callbacks run in the loop's thread, and never inside a function below, except on_peer_down
 * inside net_set_members and net_set_identity. */
#ifndef NET_NET_H
#define NET_NET_H

#include "base/bytes.h"
#include "base/name.h"
#include "base/why.h"
#include "net/limits.h"
#include "raft/types.h"
#include "wire/identity.h"

struct net;
struct net_loop;

/* The two priorities of a send queue.
 * URGENT: heartbeats, votes and their replies. They overtake everything in BULK.
 * BULK: Raft appends, operations that are forwarded to another node, and digests. */
enum net_priority { NET_URGENT, NET_BULK, NET_PRIORITIES };

struct net_member {
    node_id id;
    char name[NAME_SIZE];
    char address[NET_ADDRESS_MAX_BYTES]; /* host:port of its peer listener */
    /* Both are from earlier handshakes, and 0 if unknown. A peer with another incarnation or a lower boot is
     * refused. */
    uint64_t incarnation, boot;
    bool is_removed; /* removed from the cluster: connections with this id are refused */
    /* Being removed. If another member has the same name, a lookup by name prefers that one (members_find_named). */
    bool is_leaving;
    bool has_nonce; /* `nonce` is known for the start number `boot` */
    uint8_t nonce[NET_NONCE_BYTES];
};

/* Which data directory a peer uses, and how often it has started with that directory. From the peer's HELLO. */
struct net_identity {
    node_id id;
    uint64_t incarnation, boot;
    uint32_t feature_level; /* of its build */
    uint8_t nonce[NET_NONCE_BYTES];
};

struct net_peer_info {
    node_id id;
    uint64_t incarnation, boot;
    uint32_t feature_level;   /* of its build */
    uint16_t version;         /* protocol version in use */
    bool is_blank;            /* its data directory belongs to no cluster yet */
    struct cluster_part part; /* what a restore has written into that directory */
    char peer_address[NET_ADDRESS_MAX_BYTES], http_address[NET_ADDRESS_MAX_BYTES];
    char software[NET_SOFTWARE_MAX_BYTES + 1], zone[NET_ZONE_MAX_BYTES + 1]; /* "": unknown */
};

struct net_events {
    /* Receives packets in order. packet is valid during the call; to keep a payload, take a reference. */
    void (*on_packet)(const struct raft_packet *packet, void *arg);
    /* Receives the body of a frame that is no handshake, ping or packet, valid during the call. After an error the
     * connection is closed. */
    enum err (*on_frame)(node_id from, uint8_t kind, struct bytes body, struct why *why, void *arg);
    /* Called during a valid handshake if the peer is new or has restarted. The callback must store *peer
     * durably, so that it can be passed in struct net_member after this node restarts. An error refuses the
     * handshake. Must not call functions of this module. NULL: the values are kept in memory only. */
    enum err (*on_peer_learn)(const struct net_identity *peer, struct why *why, void *arg);
    /* Connections in both directions are open. Calls of on_peer_up and on_peer_down alternate. Packets may arrive
     * before on_peer_up. info is valid during the call. */
    void (*on_peer_up)(const struct net_peer_info *info, void *arg);
    /* A connection broke. is_gone: the peer closed it, so its process has probably ended. Otherwise the peer was
     * silent, sent invalid data or was removed. Unsent data is lost. */
    void (*on_peer_down)(node_id peer, bool is_gone, void *arg);
    /* A handshake with a member was refused, by the peer if is_by_peer, else by this node. text is valid during
     * the call. Must not call functions of this module. May be NULL. */
    void (*on_peer_refused)(node_id peer, bool is_by_peer, enum err err, const char *text, void *arg);
    /* Called when this node has connected to the address of a member, and a relative of its cluster has answered
     * (cluster_identity_is_relative). Must not call functions of this module. May be NULL. */
    void (*on_relative)(node_id peer, const struct cluster_identity *identity, struct cluster_standing standing,
                        void *arg);
    /* Returns this node's standing, for a HELLO. Must not call functions of this module. May be NULL. */
    struct cluster_standing (*get_standing)(void *arg);
    /* Called when a node that belongs to a cluster connects and regards this node as a member. A blank node thus learns
     * that it must not create a new cluster. The handshake may still be refused. If that node is not a member here, the
     * call is repeated several times a second while it stays connected. Must not call functions of this module. May be
     * NULL. */
    void (*on_contacted)(node_id from, const char *name, const struct cluster_identity *identity,
                         struct cluster_standing standing, void *arg);
    /* Called when this node refuses a blank node because the member with its name is known to have a different data
     * directory. May replace the text of `why`. Must not call functions of this module. May be NULL. */
    void (*on_blank)(node_id member, bool is_restored, struct why *why, void *arg);
    void *arg; /* borrowed */
};

/* PEM files for TLS between nodes. README.md describes the certificates. */
struct net_tls_files {
    const char *authority, *certificate, *key;
    const char *revoked; /* certificate revocation lists; NULL, "": none */
};

struct net_options {
    struct net_loop *loop; /* borrowed; must outlive the net */
    node_id self;
    const char *name;       /* this and all strings below are copied */
    const char *cluster_id; /* 1-128 bytes */
    /* The cluster identity, a random number. cluster_id, in contrast, is the configured name. All zero if the data
     * directory belongs to no cluster yet. */
    struct cluster_identity identity;
    struct cluster_part part; /* what a restore has written into the data directory */
    uint64_t incarnation;     /* of the data directory */
    uint64_t boot;            /* start counter; must be durable before net_start */
    /* One random nonce for each recent start of this node, NET_NONCE_BYTES each, the current start first. Peers use
     * them to detect an old copy of the data directory. They must be durable before net_start, which copies them. If
     * starts_count is 0, net_start makes a nonce. */
    const uint8_t *starts;
    uint32_t starts_count;
    uint32_t feature_level;
    uint32_t restored_level; /* while this node is blank, it refuses builds below this feature level */
    uint32_t slot_count;
    const char *listen;               /* host:port; port 0: any free port */
    const char *peer_address;         /* reported to peers: where this node listens; "": unknown */
    const char *http_address;         /* reported to peers; "": unknown */
    const char *software, *zone;      /* reported to peers; "": unknown */
    const struct net_member *members; /* borrowed for the call; may contain self */
    uint32_t members_count;
    const struct net_tls_files *tls; /* borrowed for the call; NULL: no TLS */
    /* Without TLS: take anyone for a node, and not only processes of this machine's own account or root. */
    bool trusts_network;
    struct net_events events;
    /* For tests; 0: the default of limits.h. */
    size_t bulk_max_bytes;
    uint64_t handshake_ms, ping_ms, silent_ms;
};

void net_options_init(struct net_options *options);

/* Listens, and connects to the members once the loop runs.
 * Errors: ERR_BAD_PARAMETER              invalid address or cluster id
 *         ERR_BAD_CONFIG, ERR_NOT_FOUND  a file named in options->tls cannot be used
 *         ERR_IO                         cannot listen on the address */
MUST_USE enum err net_start(const struct net_options *options, struct net **ret_net, struct why *why);
/* Closes all connections without callbacks. Unsent data is lost. Must not be called from a callback. net may be
 * NULL. */
void net_stop(struct net *net);
/* Reads the TLS files again, for new connections. Open connections are closed only if their certificate is now revoked.
 * Errors are those of net_start, and change nothing. Does nothing without TLS. Thread: any */
MUST_USE enum err net_reload(struct net *net, struct why *why);
uint16_t net_port(const struct net *net); /* port of the listener. Thread: any */

/* Call this when the member table has changed. It connects to new members, and disconnects from nodes that are no
 * longer members. It reconnects to a member that has a new address or a new data directory (`incarnation`). If a
 * member's `incarnation` or `boot` is 0, the value known so far is kept. Must not be called from on_peer_up or
 * on_peer_down: use net_post (loop.h). */
void net_set_members(struct net *net, const struct net_member *members, uint32_t count);

/* Sets the cluster that this node's data directory now belongs to, and this node's id in it. Forgets each peer's
 * incarnation, boot and nonce, and reconnects so that the peers learn the new cluster identity. A blank node uses
 * provisional ids for the members. If their real ids differ, call net_set_members next. Must not be called from a
 * callback. */
void net_set_identity(struct net *net, const struct cluster_identity *identity, node_id self);

/* Adds a packet to the send queue of the peer; net_flush sends it. Returns false, and counts the packet as
 * dropped, if there is no connection or the queue is full. wire/packet.h describes valid packets. */
MUST_USE bool net_send_packet(struct net *net, node_id to, enum net_priority priority,
                              const struct raft_packet *packet);
/* Queues a frame that is not a Raft message for the peer `to`; net_flush sends it. `kind` (wire/frame.h) is REQUEST,
 * RESPONSE, DIGESTS, NOTIFICATION, CLOCK or INSTALL. Returns false, and drops the frame, if there is no connection or
 * the queue is full. */
MUST_USE bool net_send_frame(struct net *net, node_id to, uint8_t kind, struct bytes body);
/* Returns whether INSTALL frames for the peer are still queued, or not yet acknowledged by its kernel. Other frames do
 * not count. */
bool net_is_sending_install(const struct net *net, node_id to);
/* Returns whether the frames that are queued for the peer take more than a quarter of bulk_max_bytes. */
bool net_is_congested(const struct net *net, node_id to);
/* Sends everything added since the last call, in as few frames and writes as possible. */
void net_flush(struct net *net);
/* Result of net_probe. */
struct net_answer {
    node_id node;
    char name[NAME_SIZE];
    uint64_t incarnation;
    uint32_t feature_level, slot_count;
    struct cluster_identity identity; /* none if the node belongs to no cluster yet */
    struct cluster_standing standing;
    struct cluster_part part;
    bool speaks;      /* the node has a protocol version in common with this build */
    enum err refusal; /* why the node would refuse a link from this node; OK: it would accept */
    char cluster_id[NET_CLUSTER_ID_MAX_BYTES + 1], zone[NET_ZONE_MAX_BYTES + 1];
};
/* Receives the result of net_probe. If no node answered, `answer` is NULL and `why` has the reason. Both are valid
 * only during the call. Thread: loop */
typedef void net_on_probed(uint64_t number, const struct net_answer *answer, const struct why *why, void *arg);
/* Finds out which node listens at host:port. Returns at once, and calls on_done later, exactly once unless net_stop
 * comes first. `number` is only passed on to on_done, so that the caller can tell its probes apart. A probe takes the
 * time to resolve the host, plus up to NET_HANDSHAKE_MS for each of its addresses. */
void net_probe(struct net *net, const char *address, uint64_t number, net_on_probed *on_done, void *arg);
/* Time of the last data from the peer (clock_mono_ms), including pings; 0 if it is down. */
uint64_t net_heard_ms(const struct net *net, node_id id);
/* Whether there is a connection to send packets on. */
bool net_can_send(const struct net *net, node_id to);

/* ---- status. Thread: any ----------------------------------------------------------------------- */

/* Reasons to refuse a handshake. README.md explains them. */
enum net_refusal {
    NET_REFUSAL_VERSION,
    NET_REFUSAL_CLUSTER,
    NET_REFUSAL_SELF,
    NET_REFUSAL_WRONG_NODE,
    NET_REFUSAL_SLOT_COUNT,
    NET_REFUSAL_NO_MEMBER,
    NET_REFUSAL_REMOVED,
    NET_REFUSAL_INCARNATION,
    NET_REFUSAL_ROLLED_BACK,
    NET_REFUSAL_COPIED,
    NET_REFUSAL_UNSAVED,
    NET_REFUSAL_CERTIFICATE,
    NET_REFUSALS
};

struct net_peer_status {
    node_id id;
    bool is_up, can_send, can_receive;
    uint64_t heard_ms;          /* time of the last data (clock_mono_ms); 0: never */
    uint64_t round_trip_us;     /* of the last ping; 0: unknown */
    uint64_t incarnation, boot; /* from its last HELLO; 0: unknown */
    uint64_t sent_bytes, received_bytes, sent_packets, received_packets;
    uint64_t dropped;       /* packets and frames dropped because there was no connection or the queue was full */
    uint64_t waiting_bytes; /* in the send queue */
    uint64_t connects;      /* connections made to the peer */
    uint64_t garbage;       /* connections closed because of invalid data */
    char address[NET_ADDRESS_MAX_BYTES], http_address[NET_ADDRESS_MAX_BYTES];
};

struct net_status {
    struct net_peer_status peers[NET_MEMBERS_MAX]; /* ascending by id */
    uint32_t peers_count;
    uint64_t accepted, pending_evicted;  /* connections accepted, and those closed because too many awaited a HELLO */
    uint64_t garbage;                    /* connections closed because of invalid data */
    uint64_t timeouts;                   /* slow handshakes and silent connections */
    uint64_t refused_here[NET_REFUSALS]; /* handshakes refused by this node */
    uint64_t refused_by_peers;
    uint64_t certificate_expiry_s; /* when the TLS certificate expires, as Unix time; 0: no TLS */
};
/* Copies the state and the statistics of the module and of each peer. */
void net_get_status(struct net *net, struct net_status *ret);

#endif
