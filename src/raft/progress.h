/* SPDX-License-Identifier: Apache-2.0 */
/* What the leader knows about one peer: how far the peer's log matches, what to send next, and what is in flight. The
 * record exists while the peer is a member and this node leads. Private to src/raft. */
#ifndef RAFT_PROGRESS_H
#define RAFT_PROGRESS_H

#include "raft/raft.h"

struct inflight { /* an APPEND that is not acknowledged yet */
    raft_index first, last;
    uint64_t bytes;
};

struct progress {
    node_id peer;
    /* The id of this record: the log index of the configuration when the record was created. Replies to APPENDs
     * repeat it, so that a reply from before the peer was removed and added again is ignored (R20). */
    uint64_t record_id;
    uint64_t boot;       /* highest start counter of the peer; 0: unknown */
    uint64_t match_boot; /* start counter of the peer when it acknowledged match */
    enum raft_progress_state state;
    bool learner;            /* not a voter */
    bool active;             /* sent something since the leader last checked for a majority (CheckQuorum) */
    bool probe_sent;         /* PROBE: waiting for the reply */
    bool awaits_append_size; /* the size of the last APPEND is unknown: send no more until raft_filled */
    bool amnesia;            /* the peer is in amnesia, and does not count towards a majority (R19) */
    bool damaged;            /* the peer is quarantined: it counts towards a majority, but cannot lead */
    bool unable;             /* the peer cannot lead, because its disk is slow or it is stopping */
    bool forgot;             /* the peer lacks entries that it acknowledged, and does not know that yet */
    bool is_applying;        /* the peer has committed entries that it has not applied yet */
    bool needs_install;      /* list the peer in update.installs until an install is offered */
    bool must_install_full;  /* even if entries or a delta would bring the peer up to date */
    bool install_offered;    /* `install` was offered, and has not ended */
    bool install_accepted;
    /* The last entry that the peer has acknowledged, the next one to send, and the last one that it has applied. */
    raft_index match, next, applied;
    raft_index sent_commit;          /* the commit index in the last APPEND */
    raft_index forgot_to;            /* with `forgot`: the last entry that the peer had acknowledged */
    uint64_t answered_read_round;    /* the last round of heartbeats (read.c) that the peer has answered */
    uint64_t heard_tick, retry_tick; /* when the peer last replied; the earliest time to request an install again */
    uint64_t confirmed_tick;         /* when the leader sent the newest heartbeat that the peer has answered */
    uint64_t peer_tick;              /* the peer's tick in its last heartbeat reply; 0: none since its start */
    uint64_t unfinished_install_id;  /* the install.session that the peer reports; 0: none */
    uint64_t finished_install_id;    /* install.session of the last successful install; 0: none */
    uint32_t failures;               /* number of failed installs since the last success */
    bool has_reported_disk;          /* the peer has replied, so disk_free_mb is known */
    uint32_t disk_free_mb;
    uint32_t size_wait_heartbeats; /* heartbeat replies since `awaits_append_size` was set */
    struct raft_install install;
    /* A catch-up round measures how long the peer takes to get all current entries (thesis 4.2.1). The running round
     * began at round_start_tick, and ends when match reaches round_goal_index. */
    raft_index round_goal_index;
    uint64_t round_start_tick;
    uint32_t round_ticks; /* duration of the last round; UINT32_MAX: none yet */

    struct inflight *inflights; /* owned; a ring buffer */
    uint32_t inflight_first, inflight_count, inflight_capacity;
    uint64_t inflight_bytes;
};

void progress_init(struct progress *p, node_id peer, uint64_t record_id, raft_index last, uint64_t tick);
void progress_done(struct progress *p);

/* Enters the state PROBE, and empties the list of APPENDs in flight. */
void progress_probe(struct progress *p);
/* Enters the state REPLICATE, and empties the list of APPENDs in flight. Sending continues after `match`. */
void progress_replicate(struct progress *p);

/* Handles an acknowledgement up to index. Returns whether match has increased. */
bool progress_ack(struct progress *p, raft_index index);
/* Moves `next` back after the peer has refused the APPEND whose previous entry is refused_index. hint is the last
 * index at which the two logs can match, and base is the base of the leader's log. Returns false if the refusal is
 * outdated. */
bool progress_handle_refusal(struct progress *p, raft_index refused_index, raft_index hint, raft_index base);

/* Whether the limit of packets or bytes in flight is reached, so that no more APPENDs may be sent. */
bool progress_window_full(const struct progress *p, const struct raft_options *options);
/* Records an APPEND with the entries from first to last. */
void progress_sent(struct progress *p, raft_index first, raft_index last, uint64_t bytes);
/* Corrects the record of an APPEND in flight, for which progress_sent has stored the planned entries. The driver has
 * really sent `count` entries, which end at `last` and have `bytes` of payload. If it could not read any, count is 0
 * and `last` is the entry before the first planned one. */
void progress_filled(struct progress *p, raft_index last, uint32_t count, uint32_t bytes);

/* Ends a catch-up round if the peer has all entries that existed at its start. */
void progress_time_catch_up(struct progress *p, raft_index last, uint64_t tick);

void progress_check(const struct progress *p, const struct raft_options *options);

#endif
