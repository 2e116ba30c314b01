/* SPDX-License-Identifier: Apache-2.0 */
/* State and functions that the files in calls/ share. Code outside this directory uses calls.h.
 * Thread: loop, unless a comment says otherwise. */
#ifndef NODE_CALLS_STATE_H
#define NODE_CALLS_STATE_H

#include <stdatomic.h>

#include "base/map.h"
#include "node/calls/calls.h"
#include "node/state/node_state.h"
#include "sys/queue.h"

/* node->calls */
struct calls {
    call_handler *const *table; /* borrowed */
    struct group_calls *groups; /* owned array, by slot */

    /* Owned: calls that other threads have started and the loop has not taken yet. Any thread may push */
    struct queue *queue;
    struct queue_batch taken;

    /* admission.c */
    /* window is the adaptive limit for commands_in_progress. Thread: any; only the loop sets window */
    atomic_uint_fast64_t commands_in_progress, window;
    uint64_t commands_ended, commands_late; /* since the last tick; the late ones count in both */

    /* waiter.c: every open call is in deadlines, and in exactly one list */
    struct heap deadlines;
    uint64_t open_count, open_bytes; /* open_bytes: total size of their commands */
    struct list pending;             /* calls in the stage WAITER_PENDING */

    uint32_t leaderless_count; /* leaderless.c: calls that wait for a leader, in all groups */

    struct list groups_checking; /* checked.c: the struct group_calls that may have calls in `unchecked` */
    struct list fetching;        /* checked.c: calls that wait for a prefetch, and need not keep their order */

    /* forward.c: calls that other nodes carry out */
    struct list forwarded;
    struct map *forwarded_by_id; /* owned */
    uint64_t last_request_id;

    /* query.c: reads for other nodes */
    uint32_t queries_open;
    uint64_t queries_bytes;      /* total size of their requests */
    uint32_t queries_reading;    /* those that were given to read threads */
    struct list queries_waiting; /* see query_start_waiting */
    uint64_t queries_loop_us;    /* time that the loop has spent on reading for them since the last tick */

    /* read.c */
    struct list groups_with_new_reads; /* the struct group_calls whose reads_new is not empty */
    uint64_t last_read_tag;            /* the last tag: a number that identifies a request to a core for a read index */
};

/* group->calls: the calls of one slot */
struct group_calls {
    struct group *group;
    struct list new_reads_link; /* in calls.groups_with_new_reads */
    struct list checking_link;  /* in calls.groups_checking */
    struct list unchecked;      /* commands that wait for a prefetch, and the later commands behind them */
    struct list commands;       /* commands that this node has proposed, by log index */
    struct list reads_new;      /* reads for which no read index was requested yet */
    struct list reads_asked;    /* reads that wait for their read index, by tag (call->priv.id) */
    struct list reads_waiting;  /* reads that wait until call->priv.index is applied, by that index */
    struct list leaderless;     /* calls that wait for the next leader */
    struct list transfers;      /* transfers that wait until the chosen node leads */
    /* By channel_hash modulo their number: the log index of the last DELETE that this node has proposed */
    raft_index last_deletes[16];
};

/* ---- admission.c ----------------------------------------------------------------------------- */
/* Counts a COMMAND as in progress until admission_release. Returns false if the limit is reached. Any thread may
 * call this function and the next two. */
bool admission_try_admit(struct node *node, struct node_call *call);
bool admission_is_full(const struct node *node);
void admission_release(struct node *node, struct node_call *call);
/* Records whether a finished call was slow. */
void admission_note_latency(struct node *node, const struct node_call *call);
void admission_tick(struct node *node); /* adapts the limit to the latency since the last tick */

/* ---- waiter.c -------------------------------------------------------------------------------- */
/* Inserts the call into a list that is sorted by priv.index. */
void waiter_insert_sorted(struct list *list, struct node_call *call);
/* Shortens the call's deadline to by_ms, unless the deadline is earlier already. */
void waiter_shorten_deadline(struct node *node, struct node_call *call, uint64_t by_ms);
void waiter_end_all(struct node *node); /* ends all open calls because the node stops */

/* ---- steps.c --------------------------------------------------------------------------------- */
void steps_end(struct node *node, struct node_call *call); /* times the last step of a call that ends */

/* ---- checked.c ------------------------------------------------------------------------------- */
/* Returns true if the leader may propose the command now. Otherwise checked.c has taken over the call: it has refused
 * the call, or continues it when the check has ended. */
bool checked_allows(struct group *group, struct node_call *call);
void checked_release_prefetch(struct node_call *call);

/* ---- leaderless.c ---------------------------------------------------------------------------- */
/* Both functions put a call aside, and start it again at the next tick or when the slot gets a new leader. They return
 * false if the call cannot wait, for example because it has waited too long: the caller must then refuse it. The first
 * one also returns false unless the leader is changing or was lost only recently. The second one is for a call that a
 * supposed leader has refused without proposing it. */
bool leaderless_wait_if_leader_expected(struct group *group, struct node_call *call);
bool leaderless_wait_to_retry(struct group *group, struct node_call *call);
/* Restarts the group's calls that wait for a leader, for example at each tick and when the leader changes. */
void leaderless_retry(struct group *group);

/* ---- forward.c ------------------------------------------------------------------------------- */
/* Stops expecting a response for a forwarded call: one that still arrives is ignored. The call stays in its list. */
void forward_stop_waiting(struct node *node, const struct node_call *call);
void forward_leader_changed(struct group *group);

/* ---- query.c: reads that another node carries out -------------------------------------------- */
/* Sends a read to another member because the replica here is not readable, or refuses the read. Removes the call
 * from the list that it is in, if any. */
void query_forward_or_refuse(struct group *group, struct node_call *call);
/* Appends the body of the request for a forwarded read. */
void query_encode_request(struct buf *buf, const struct node_call *call, bool has_level_3);
/* Handles the response to a forwarded read: ends the call, asks another member, or waits for the next leader. */
void query_response(struct group *group, struct node_call *call, const struct call_response *response);
/* Starts to carry out a read that the node `from` has forwarded, or refuses it. */
void query_receive(struct node *node, node_id from, const struct call_request *request);
/* Sends a read to yet another member, because the node that was asked will not answer. If no member can be asked,
 * the read waits for the next leader, or is refused with `text` as the reason. */
void query_ask_another(struct group *group, struct node_call *call, const char *text);
void query_tick(struct node *node);
/* Gives waiting reads of other nodes to read threads, but leaves half of these for applying entries. A read also waits
 * while its link is congested, so that answers do not crowd out the packets of Raft. */
void query_start_waiting(struct node *node);
void query_free_waiting(struct node *node);
/* Called when the slot's leader changes while a forwarded read waits for its response. Sends the read to the new
 * leader, because the node that was asked may be down. */
void query_leader_changed(struct group *group, struct node_call *call);

/* ---- read.c ---------------------------------------------------------------------------------- */
#define READ_DAMAGED_TEXT "a requested message is damaged on this node: send the request to another one"
#define READ_UNREADY_TEXT "this replica is being brought up to date: send the request to another node"
#define READ_NO_REPLICA "this node has no replica of the slot: send the request to another one"

/* ---- store_reads.c --------------------------------------------------------------------------- */
/* Returns what a replica must be allowed to do in order to answer the query. */
enum replica_right query_needed_right(const struct msg_query *query);
/* Returns whether the slot exists, and the query reads its rows. */
bool query_is_of_slot(const struct node *node, const struct msg_query *query, uint32_t slot);

#endif
