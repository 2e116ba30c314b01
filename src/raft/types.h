/* SPDX-License-Identifier: Apache-2.0 */
/* Types of src/raft that src/wire and src/node use too. */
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

/* A *log position*: the term and the index of an entry. (0, 0) is the position before the first entry. */
struct raft_pos {
    raft_term term;
    raft_index index;
};

/* Whether a log that ends at `one` is less up-to-date than a log that ends at `other` (thesis 3.6.1). */
static inline bool raft_pos_is_before(struct raft_pos one, struct raft_pos other)
{
    return one.term < other.term || (one.term == other.term && one.index < other.index);
}

/* The members of a group; all arrays are ascending. The configuration is joint (thesis 4.3) if voters_old is not
 * empty. learners_next then lists the old voters that become learners when the joint configuration ends. */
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
    uint64_t session; /* unique id of the install, made of the sender's start counter and a sequence number */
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
    RAFT_TAKE_OVER, /* TimeoutNow in the thesis: the receiver starts an election at once */
    RAFT_READ,
    RAFT_READ_REPLY,
    RAFT_PACKET_KINDS /* the highest kind plus 1 */
};

enum raft_packet_flag {
    RAFT_REFUSED = 1,
    RAFT_TRANSFER = 2,     /* VOTE: the leader has asked for this election */
    RAFT_INSTALLING = 4,   /* the sender receives an install, or needs one */
    RAFT_AMNESIA = 8,      /* the sender has lost entries or votes */
    RAFT_FORGOT = 16,      /* from the leader: the receiver's log lacks `hint`, which it had acknowledged */
    RAFT_ORDERED = 32,     /* INSTALL: the receiver must accept even if its log has the target */
    RAFT_UNCONFIRMED = 64, /* HEARTBEAT: the leadership is unconfirmed, so `commit` may be out of date */
    RAFT_DAMAGED = 128,    /* the sender is quarantined: it cannot lead */
    RAFT_UNABLE = 256,     /* the sender does not want the leadership (raft_may_lead) */
    RAFT_FLAGS_ALL = 511
};

struct raft_packet {
    slot_id slot;
    node_id from, to;
    uint64_t from_boot, to_boot; /* start counters of both nodes; to_boot only in replies and heartbeats */
    uint8_t kind;
    uint16_t flags;
    raft_term term; /* the sender's term; in a PREVOTE and its granting reply, the term of the planned election */
    /* pos is the entry before the first one sent (APPEND), the last entry (PREVOTE, VOTE), or the acknowledged or
     * refused entry (APPEND_REPLY). In a refusal, hint is the last entry at which the two logs can match; see also
     * RAFT_FORGOT. */
    struct raft_pos pos, hint;
    /* `commit` is the sender's commit index, with two exceptions. In a READ_REPLY it is the read index. In a
     * HEARTBEAT_REPLY or a refusal of an APPEND it is the last entry that the sender is about to apply, or 0. */
    raft_index commit, applied;
    /* Repeated in the reply, to match it with its request. HEARTBEAT: the number of the round of heartbeats that
     * confirms reads (read.c). PREVOTE, VOTE: the number of the campaign. READ: the number of the read. APPEND: the
     * id of the leader's record of the peer (record_id in progress.h). */
    uint64_t number;
    /* In HEARTBEAT and HEARTBEAT_REPLY: `tick` is the sender's clock, in ticks since its start. `echo` repeats the
     * last `tick` that the sender has received from the other node, or is 0. The echo shows the receiver, on its own
     * clock, the earliest time at which the packet can have been sent. */
    uint64_t tick, echo;
    raft_index first, last;           /* APPEND, outgoing: entries that the driver adds; first > last: none */
    const struct raft_entry *entries; /* APPEND, received: the entries */
    /* bytes_max: for an outgoing APPEND, the most payload bytes that the driver may add */
    uint32_t entries_count, bytes_max;
    struct raft_install install;
    uint32_t disk_free_mb;
    uint64_t wait_seq; /* outgoing: send the packet only once the write with this ticket is durable */
};

#endif
