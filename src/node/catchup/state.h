/* SPDX-License-Identifier: Apache-2.0 */
/* Private state and functions of src/node/catchup. Thread: loop, unless a comment says otherwise. */
#ifndef NODE_CATCHUP_STATE_H
#define NODE_CATCHUP_STATE_H

#include "msg/install.h"
#include "node/catchup/catchup.h"
#include "wire/marker.h"
#include "node/limits.h"
#include "node/state/node_state.h"

/* The install that this replica is receiving (in REPLICA_INSTALLING), or else the last one that it received. */
struct receiver {
    bool is_marker_durable;    /* only then may chunks be fetched */
    bool has_stopped_fetching; /* the install has failed or lost its sender: wait for another offer */
    bool is_finishing;         /* all rows are written, and no more chunks are used. Stays set until the next install */
    bool has_marker;           /* the store has a marker for `install` */
    node_id sender;
    raft_term term;
    struct raft_install install;
    uint64_t next_to_write;   /* number of the chunk after the last written one */
    uint64_t next_to_receive; /* number of the chunk after the last received one */
    struct buf cursor;        /* where chunk next_to_write begins */
    uint64_t rows, bytes;
    uint64_t started_ms, last_fetch_ms;
    uint64_t last_progress_ms;
    uint32_t pending_ops;            /* tasks for the disk thread (struct sink_op) that are queued or running */
    struct store_batch *final_batch; /* owned: the last rows, written before the Raft core's next writes */
    bool has_end;                    /* the sender has sent everything; end is valid */
    struct chunk_end end;
    uint32_t consecutive_damaged_chunks;
};

struct slot_catchup {
    struct receiver receiver;
    struct msg_sink *sink;                   /* owned: writes the rows of the install. Thread: disk */
    node_id ordered_peer;                    /* the peer on which sender_order_install last forced a full install */
    enum node_catchup_reason ordered_reason; /* the reason for that install */
};

/* A peer that needs an install, and waits until the number of sessions is below the limit. */
struct waiting_need {
    slot_id slot;
    raft_term term;
    struct raft_need need;
};

struct catchup {
    void (*on_offer)(struct group *group, node_id peer);
    struct slot_catchup *slots; /* owned */

    /* sender.c */
    struct list sessions;                                /* struct session */
    struct list replays;                                 /* struct replay */
    struct waiting_need waiting[NODE_CATCHUP_NEEDS_MAX]; /* oldest first */
    uint32_t waiting_count;
    bool was_session_freed; /* since the last call of sender_run */
    uint64_t started_count; /* number of sessions since startup */
    int64_t tokens;         /* token bucket for the rate limit: bytes that may be sent now */
    uint64_t refilled_ms;   /* when tokens was last refilled */

    /* receiver.c */
    struct group *extra_credits_holder; /* the only slot that fetches several chunks at a time; NULL: none */
};

static inline struct slot_catchup *catchup_of(const struct group *group)
{
    return &group->node->catchup->slots[group->slot];
}

/* Sends a chunk in an INSTALL frame, which may be lost. The receiver also uses this function, for a FETCH. */
void catchup_send_chunk(struct node *node, node_id to, const struct chunk *chunk);

/* Handles a FETCH, a peer's request for chunks. Answers with STOP if there is no such session. */
void sender_handle_fetch(struct node *node, node_id from, const struct chunk *chunk);
/* Starts the installs that have waited, if a session has ended since the last call. */
void sender_run(struct node *node);
/* Refills the rate limit, ends the sessions that have timed out, and lets the others continue. */
void sender_tick(struct node *node);
void sender_free(struct node *node);

/* Handles a chunk from the sender: ROWS, END, or STOP with the error that has ended the install. `chunk` was decoded
 * from encoded_chunk, which is copied for the disk thread. */
void receiver_handle_chunk(struct node *node, node_id from, const struct chunk *chunk, struct bytes encoded_chunk);
/* Asks the sender again when nothing has arrived for a while, because chunks were lost or refused. Stops an install
 * whose sender is no longer the leader. */
void receiver_tick(struct node *node);
void receiver_free(struct slot_catchup *catchup);

#endif
