/* SPDX-License-Identifier: Apache-2.0 */
/* State of the files in this folder; no other folder includes this header. Thread: loop, unless a
 * comment says otherwise. */
#ifndef NODE_CALLS_STATE_H
#define NODE_CALLS_STATE_H

#include <stdatomic.h>

#include "base/map.h"
#include "node/calls/calls.h"
#include "node/engine/engine.h"
#include "sys/queue.h"

/* node->calls */
struct calls {
    call_handler *const *table; /* borrowed */
    struct group_calls *groups; /* owned array, by slot */

    /* Owned: started by other threads, not taken by the loop yet. Thread: any pushes */
    struct queue *queue;
    struct queue_batch taken;

    /* admission.c */
    atomic_uint_fast64_t under_way, window; /* Thread: any reads and adds; the loop sets window */
    uint64_t answered, late;                /* since the last tick */

    /* waiter.c: every open call is in deadlines, and in exactly one list */
    struct heap deadlines;
    uint64_t open_count, open_bytes; /* open_bytes: of their commands */
    struct list pending;             /* calls that wait for other nodes, or for another folder */

    uint32_t leaderless_count; /* leaderless.c: in the lists of all groups */

    struct list checking; /* checked.c: struct group_calls that may have unchecked calls */
    struct list fetching; /* checked.c: other calls than commands whose rows are being read */

    /* forward.c: calls that other nodes carry out */
    struct list forwarded;
    struct map *forwarded_by_id; /* owned */
    uint64_t last_request_id;

    /* query.c: reads for other nodes */
    uint32_t queries_open;
    uint64_t queries_bytes; /* of their requests */

    /* read.c */
    struct list asking; /* struct group_calls: reads_new is not empty */
    uint64_t read_tag;
};

/* group->calls: the calls of one slot */
struct group_calls {
    struct group *group;
    struct list asking;        /* in calls.asking */
    struct list checking;      /* in calls.checking */
    struct list unchecked;     /* commands whose rows are being read, and those behind them */
    struct list commands;      /* proposed here, by log index */
    struct list reads_new;     /* the core has not been asked for a read index yet */
    struct list reads_asked;   /* by tag (call->priv.id) */
    struct list reads_waiting; /* for an index to be applied (call->priv.index), ascending */
    struct list leaderless;    /* for the next leader */
    struct list transfers;     /* for another node to lead */
};

/* ---- admission.c ----------------------------------------------------------------------------- */
/* Counts a COMMAND as under way until admission_release. False: there are too many. Thread: any, as
 * the next two */
bool admission_take(struct node *node, struct node_call *call);
bool admission_is_full(const struct node *node);
void admission_release(struct node *node, struct node_call *call);
void admission_note(struct node *node, const struct node_call *call); /* it is answered */
void admission_tick(struct node *node);

/* ---- waiter.c -------------------------------------------------------------------------------- */
void waiter_add(struct list *list, struct node_call *call);                   /* by call->priv.index, ascending */
void waiter_hurry(struct node *node, struct node_call *call, uint64_t by_ms); /* its deadline is by_ms at most */
void waiter_end_all(struct node *node);                                       /* the node stops */

/* ---- checked.c ------------------------------------------------------------------------------- */
/* Whether the command may be proposed now. Otherwise the call has ended, or it waits and is started again. */
bool checked_allows(struct group *group, struct node_call *call);
void checked_forget(struct node_call *call); /* it waits no longer */

/* ---- leaderless.c ---------------------------------------------------------------------------- */
/* Between two leaders, calls wait for the next one. True: the call waits; false: it must be
 * refused. leaderless_wait: this node knows no leader. leaderless_refused: the node it was sent to
 * did not lead; it was not proposed there. */
bool leaderless_wait(struct group *group, struct node_call *call);
bool leaderless_refused(struct group *group, struct node_call *call);
void leaderless_retry(struct group *group); /* starts those that wait again */

/* ---- forward.c ------------------------------------------------------------------------------- */
/* No response is expected any more */
void forward_forget(struct node *node, const struct node_call *call);
void forward_leader_changed(struct group *group);

/* ---- query.c: reads that another node carries out -------------------------------------------- */
/* The replica here may not be read: asks another member, or refuses the call. The call may be in a
 * list. */
void query_elsewhere(struct group *group, struct node_call *call);
void query_encode_request(struct buf *buf, const struct node_call *call);
void query_response(struct group *group, struct node_call *call, const struct call_response *response);
void query_receive(struct node *node, node_id from, const struct call_request *request);
/* The node that was asked will not answer; text says why: asks another one. */
void query_lost(struct group *group, struct node_call *call, const char *text);
void query_tick(struct node *node);
void query_leader_changed(struct group *group, struct node_call *call);

/* ---- read.c ---------------------------------------------------------------------------------- */
#define READ_DAMAGED "a requested message is damaged on this node: send the request to another one"
#define READ_UNREADY "this replica is being brought up to date: send the request to another node"
#define READ_NO_REPLICA "this node has no replica of the slot: send the request to another one"
#define SLOT_HALTED "a damaged row stops this slot, and no other node has it: stop the node, and use 'lethed restore'"

/* ---- store_reads.c --------------------------------------------------------------------------- */
bool query_is_of_slot(const struct node *node, const struct msg_query *query, uint32_t slot);

#endif
