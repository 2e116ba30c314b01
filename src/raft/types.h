/* SPDX-License-Identifier: Apache-2.0 */
/* Types of src/raft that src/wire and src/node use too. A slot has one Raft group; a position is a term and an index.
 * An install brings a replica up to date with rows instead of log entries: either those that changed since its last
 * index (delta) or all rows (full). */
#ifndef RAFT_TYPES_H
#define RAFT_TYPES_H

#include <stdbool.h>
#include <stdint.h>

struct blob;

typedef uint64_t node_id; /* 1 to 65535, never reused; 0: none */
typedef uint64_t raft_index;
typedef uint64_t raft_term;
typedef uint32_t slot_id;

enum { RAFT_MEMBERS_MAX = 7 };

struct raft_pos {
    raft_term term;
    raft_index index;
};

/* A joint configuration has voters_old. learners_next: old voters that become learners at the end of the joint
 * configuration. All arrays are ascending. */
struct raft_config {
    node_id voters[RAFT_MEMBERS_MAX], voters_old[RAFT_MEMBERS_MAX];
    node_id learners[RAFT_MEMBERS_MAX], learners_next[RAFT_MEMBERS_MAX];
    uint8_t voters_count, voters_old_count, learners_count, learners_next_count;
};

enum raft_entry_kind { RAFT_ENTRY_EMPTY = 1, RAFT_ENTRY_DATA = 2, RAFT_ENTRY_CONFIG = 3 };

struct raft_entry {
    struct raft_pos pos;
    uint8_t kind;                     /* enum raft_entry_kind */
    uint32_t size_bytes;              /* of the payload */
    struct blob *payload;             /* owned by the driver; may be NULL */
    const struct raft_config *config; /* only CONFIG; borrowed */
};

enum raft_install_kind { RAFT_INSTALL_NONE = 0, RAFT_DELTA = 1, RAFT_FULL = 2 };

struct raft_install {
    uint64_t session; /* start counter and number of the sender: unique */
    uint8_t kind;     /* enum raft_install_kind */
    raft_index base;  /* delta: applied index of the receiver */
    struct raft_pos target, config_pos;
    struct raft_config config;
};

enum raft_packet_kind {
    RAFT_PREVOTE = 1,
    RAFT_PREVOTE_REPLY,
    RAFT_VOTE,
    RAFT_VOTE_REPLY,
    RAFT_APPEND,
    RAFT_APPEND_REPLY,
    RAFT_HEARTBEAT,
    RAFT_HEARTBEAT_REPLY,
    RAFT_INSTALL,
    RAFT_INSTALL_REPLY,
    RAFT_TAKE_OVER,
    RAFT_READ,
    RAFT_READ_REPLY,
    RAFT_PACKET_KINDS /* one more than the last */
};

enum raft_packet_flag {
    RAFT_REFUSED = 1,
    RAFT_TRANSFER = 2,
    RAFT_INSTALLING = 4,
    RAFT_AMNESIA = 8,
    RAFT_FORGOT = 16,      /* from the leader: your log lacks `hint`, which you acknowledged */
    RAFT_ORDERED = 32,     /* INSTALL: accept it although your log has the target */
    RAFT_UNCONFIRMED = 64, /* HEARTBEAT: no majority has replied lately: another node may lead */
    RAFT_DAMAGED = 128,    /* the sender is quarantined: it cannot lead */
    RAFT_UNABLE = 256,     /* the sender is no successor (raft_may_lead) */
    RAFT_FLAGS_ALL = 511
};

struct raft_packet {
    slot_id slot;
    node_id from, to;
    uint64_t from_boot, to_boot; /* start counters; to_boot: in replies and heartbeats */
    uint8_t kind;
    uint16_t flags;
    raft_term term;            /* of the sender; PREVOTE and its positive reply: the requested term */
    struct raft_pos pos, hint; /* pos: entry before the first (APPEND), last entry (VOTE),
                                    acknowledged or refused entry (APPEND_REPLY) */
    /* commit: of the sender. READ_REPLY: the read index. HEARTBEAT_REPLY, refusal of an APPEND: the last entry that
     * the sender is about to apply; 0: none. */
    raft_index commit, applied;
    uint64_t number; /* HEARTBEAT: read round; votes: campaign; READ: tag; APPEND: session of the peer */
    /* HEARTBEAT, HEARTBEAT_REPLY: the time of the sender, in ticks since its start, and the last time that it received
     * from the other node; 0: none. So each side knows how old the other one's knowledge is, even if packets are late. */
    uint64_t tick, echo;
    raft_index first, last;            /* APPEND, outgoing: entries that the driver adds; first > last: none */
    const struct raft_entry *entries;  /* APPEND, received: the entries */
    uint32_t entries_count, bytes_max; /* bytes_max, outgoing: limit of the payloads */
    struct raft_install install;
    uint32_t disk_free_mb;
    uint64_t wait_seq; /* outgoing: send it when this ticket is durable */
};

#endif
