/* SPDX-License-Identifier: Apache-2.0 */
/* Starts several nodes in one process. Each has a struct net with its event loop in a thread,
 * and they connect over loopback. Tests can also play a peer with a plain socket. Packets
 * contain a number that determines their payload, so that the receiver can check that all of
 * them arrive complete and in order. */
#ifndef TESTS_UNIT_NET_RIG_H
#define TESTS_UNIT_NET_RIG_H

#include "net/loop.h"
#include "net/net.h"
#include "sys/thread.h"
#include "wire/frame.h"
#include "wire/hello.h"

enum { RIG_NODES_MAX = 4, RIG_SLOTS = 64 };
#define RIG_NONSENSE "nonsense" /* the body of a frame that the owner of a net cannot decode */

/* What a node received from a peer. */
struct rig_seen {
    uint64_t next[NET_PRIORITIES]; /* packets received on each priority */
    uint64_t entries, bytes, frames, frame_bytes;
    unsigned ups, downs, gones;
    bool is_up;
    struct net_peer_info info;
};

struct raw;

struct rig {
    node_id id;
    char name[NAME_SIZE]; /* its id */
    struct net_options options;
    struct net_tls_files tls;
    char tls_texts[3][256];
    struct net_loop *loop;
    struct net *net;
    char address[64];
    struct mutex lock;
    struct cond changed;
    /* under lock */
    struct rig_seen from[RIG_NODES_MAX + 1];
    uint64_t faults; /* number of wrong packets */
    uint64_t turns;
};

/* Creates certificates for nodes 1 to 4. From then on all rigs use TLS, and plain sockets use
 * the certificate of node 2. Call this before a test. */
void rig_use_tls(void);
const char *rig_certificates(void); /* folder of the certificates; NULL: no TLS */
/* Sets ret to the files of a node. */
void rig_tls_files(struct net_tls_files *ret, char texts[3][256], const char *dir, node_id id);
/* Performs the TLS handshake on a connection without any data so far, with the certificate of
 * this node. NULL dir: without a certificate. Returns false if the handshake fails. */
bool raw_begin_tls(struct raw *raw, const char *dir, node_id id);

/* Sets default options, which can be changed before rig_start. */
void rig_init(struct rig *rig, node_id id);
void rig_start(struct rig *rig);
void rig_stop(struct rig *rig);
/* Makes all nodes members of each other. */
void rig_join(struct rig *rigs, unsigned count);
/* Sets its only member. address NULL: a removed one */
void rig_member(struct rig *rig, node_id id, const char *address);
void rig_identity(struct rig *rig, const struct cluster_identity *identity); /* net_set_identity */
/* Starts and joins count nodes, and waits until all are connected. */
void rig_cluster(struct rig *rigs, unsigned count);
void rig_stop_all(struct rig *rigs, unsigned count);

/* Runs fn(arg) in the loop's thread and waits for it. */
void rig_do(struct rig *rig, void (*fn)(void *arg), void *arg);
/* Waits until rig->changed is signalled. Returns false after deadline_ms. The caller holds
 * rig->lock. */
bool rig_wait_change(struct rig *rig, uint64_t deadline_ms);
/* Waits until check(rig, arg) returns true. Calls it under the lock. Fails the test after
 * timeout_ms. */
void rig_wait(struct rig *rig, bool (*check)(struct rig *rig, uint64_t arg), uint64_t arg, uint64_t timeout_ms);
void rig_wait_up(struct rig *rig, node_id peer, bool is_up);
void rig_wait_packets(struct rig *rig, node_id from, enum net_priority priority, uint64_t count);

/* A packet with this number. BULK packets have entries of payload_len bytes. Free it with
 * rig_packet_done. */
void rig_packet(struct raft_packet *ret, node_id from, node_id to, enum net_priority priority, uint64_t number,
                uint32_t entries, uint32_t payload_len);
void rig_packet_done(struct raft_packet *packet);
/* Sends packets number to number + count - 1, flushing after each `flush_every`. Returns how
 * many were accepted. Call this from the test's thread. */
uint64_t rig_send(struct rig *rig, node_id to, enum net_priority priority, uint64_t number, uint64_t count,
                  uint32_t entries, uint32_t payload_len, uint32_t flush_every);

/* ---- a peer controlled by the test ----------------------------------------------------------- */
struct raw {
    int fd;
    struct ssl_st *session; /* NULL: no TLS, or no data yet */
    bool is_ours;           /* opened by the test */
    struct frame_reader reader;
};

int raw_listen(char ret_address[64], int rcvbuf_bytes);
void raw_accept(int listen_fd, struct raw *raw);
void raw_connect(struct raw *raw, uint16_t port);
void raw_close(struct raw *raw);
void raw_send(struct raw *raw, struct bytes bytes);
/* Returns false if the connection was closed. Fails the test after UNIT_WAIT_MS without data. */
bool raw_frame(struct raw *raw, struct frame *ret);
bool raw_is_closed_within(struct raw *raw, uint64_t ms);
/* A valid HELLO of node `id`. */
void raw_hello_fill(struct hello *hello, node_id id, node_id to);
void raw_hello(struct raw *raw, const struct hello *hello);
/* Reads the reply; its strings are valid until the next frame. */
void raw_reply(struct raw *raw, struct hello_reply *ret);
/* Accepts a connection and completes the handshake as node `id`. */
void raw_welcome(struct raw *raw, node_id id);

struct net_status rig_status(struct rig *rig);
struct rig_seen rig_seen(struct rig *rig, node_id peer);

#endif
