/* SPDX-License-Identifier: Apache-2.0 */
/* State of one peer on the leader: up to where its log matches, what to send next, and what is in flight. It exists while
 * the peer is a member and this node leads. */
#ifndef RAFT_PROGRESS_H
#define RAFT_PROGRESS_H

#include "raft/raft.h"

struct inflight { /* an APPEND that is not acknowledged yet */
    raft_index first, last;
    uint64_t bytes;
};

struct progress {
    node_id peer;
    uint64_t session;    /* index of the configuration that added the peer (R20) */
    uint64_t boot;       /* highest start counter of the peer; 0: unknown */
    uint64_t match_boot; /* start counter of the peer when it acknowledged match */
    uint8_t state;       /* enum raft_progress_state */
    bool learner;        /* not a voter */
    bool active;         /* sent something since the last CheckQuorum */
    bool probe_sent;     /* PROBE: waiting for the reply */
    bool unfilled;       /* sent a range of unknown size: wait for raft_filled */
    bool amnesia;        /* the peer is in amnesia: it does not count (R19) */
    bool damaged;        /* the peer is quarantined: it counts, but cannot lead */
    bool unable;         /* likewise, because its disk is slow or it is stopping */
    bool forgot;         /* it lacks entries that it acknowledged, and does not know it yet */
    bool is_applying;    /* it has committed entries that it has not applied yet */
    bool needs_install;  /* list it in update.installs until an install is offered */
    bool ordered;        /* only a full install is sufficient */
    bool offered;        /* `install` was offered */
    bool accepted;       /* and the peer has accepted it */
    raft_index match, next, applied;
    raft_index sent_commit;
    raft_index forgot_to; /* last entry that it had acknowledged */
    uint64_t read_number; /* highest read round that it has confirmed */
    uint64_t heard_tick, retry_tick;
    uint64_t confirmed_tick; /* when the last heartbeat was sent that the peer has answered */
    uint64_t peer_tick;      /* its own time in its last heartbeat reply; 0: none since its start */
    uint64_t marker;         /* session of its unfinished install; 0: none */
    uint64_t settled;        /* session of the last successful install */
    uint32_t failures;       /* number of failed installs since the last success */
    uint32_t disk_free_mb;
    uint32_t unfilled_beats; /* heartbeat replies since `unfilled` */
    struct raft_install install;
    /* catch-up rounds (thesis 4.2.1) */
    raft_index round_end;
    uint64_t round_tick;
    uint32_t round_ticks; /* duration of the last round; UINT32_MAX: none yet */

    struct inflight *inflights; /* owned; a ring buffer */
    uint32_t inflight_first, inflight_count, inflight_capacity;
    uint64_t inflight_bytes;
};

void progress_init(struct progress *p, node_id peer, uint64_t session, raft_index last, uint64_t tick);
void progress_done(struct progress *p);

/* Change the state, and clear the window of APPENDs in flight. */
void progress_probe(struct progress *p);
void progress_replicate(struct progress *p);

/* Handles an acknowledgement up to index. Returns whether match has increased. */
bool progress_ack(struct progress *p, raft_index index);
/* Handles a refused APPEND after the entry `at`. hint: last entry up to which the logs can be equal. base: start of the
 * leader's log. Returns false if the refusal is outdated. */
bool progress_refuse(struct progress *p, raft_index at, raft_index hint, raft_index base);

bool progress_window_full(const struct progress *p, const struct raft_options *options);
/* Records an APPEND with the entries from first to last. */
void progress_sent(struct progress *p, raft_index first, raft_index last, uint64_t bytes);
/* See raft_filled. */
void progress_filled(struct progress *p, raft_index last, uint32_t count, uint32_t bytes);

/* Ends a catch-up round if the peer has all entries that existed at its start. */
void progress_round(struct progress *p, raft_index last, uint64_t tick);

void progress_check(const struct progress *p, const struct raft_options *options);

#endif
