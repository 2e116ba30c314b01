/* SPDX-License-Identifier: Apache-2.0 */
/* Calls of clients, operators and other nodes: where each goes, what it waits for, how it ends. A
 * call (struct node_call) belongs to its caller again when on_done runs. Private to the module.
 * Thread: loop, unless a comment says otherwise. */
#ifndef NODE_CALLS_H
#define NODE_CALLS_H

#include "node/engine/group.h"
#include "node/engine/reads.h"
#include "node/node.h"

struct call_request;
struct call_response;
struct command;

/* Carries a call out: ends it, or files it where it waits. */
typedef void call_handler(struct group *group, struct node_call *call);

/* table: a handler per enum node_call_kind, borrowed; most handlers are in the folders above this one.
 * Needs node->groups. */
void calls_new(struct node *node, call_handler *const *table);
void calls_free(struct node *node);   /* after calls_end */
void calls_take(struct node *node);   /* begins the calls that other threads have started */
void checked_turn(struct node *node); /* proposes the commands whose rows were read; after reads_turn */
void calls_tick(struct node *node);
void calls_expire(struct node *node);                     /* ends the calls whose deadline has passed */
uint64_t calls_next_deadline_ms(const struct node *node); /* UINT64_MAX: no call is open */
void calls_end(struct node *node);                        /* answers all open calls, and all that still come */
void calls_follow_options(struct node *node, const struct node_options *before); /* node->options changed */
void calls_get_open(const struct node *node, struct node_metrics *ret);          /* open_calls */
/* submit_queue_depth. Thread: any */
void calls_get_queue(const struct node *node, struct node_metrics *ret);

/* ---- route.c --------------------------------------------------------------------------------- */
/* Begins call, which must live until on_done. */
void route_call(struct node *node, struct node_call *call);
void route_again(struct group *group, struct node_call *call); /* nothing was done for it yet */
/* Sends a call that only the leader can carry out to that node. False: this node leads. True: it
 * was sent, waits for the next leader, or was refused. */
bool route_to_leader(struct group *group, struct node_call *call);
void route_command(struct group *group, struct node_call *call);  /* NODE_CALL_COMMAND */
void route_transfer(struct group *group, struct node_call *call); /* NODE_CALL_TRANSFER */
/* Proposes a command that this leader makes itself, such as a retention delete. *ret_pos is its
 * place in the log.
 * Errors: ERR_BUSY  also while the node does not know the time, or the disks have no room; try again later
 *         as raft_propose */
enum err route_propose_own(struct group *group, const struct command *command, struct raft_pos *ret_pos);
void route_retry_all(struct node *node); /* calls may have waited for the time, or for space_has_share */
/* Of the voters that can lead, the one whose log is longest; 0: none is up. */
node_id route_successor(const struct group *group);
void route_drain(struct node *node); /* hands all leaderships over */
void route_leader_changed(struct group *group);

/* ---- waiter.c: open calls -------------------------------------------------------------------- */
enum waiter_stage {
    WAITER_NEW,        /* nothing was done */
    WAITER_LEADERLESS, /* likewise: it waits for a leader */
    WAITER_UNCHECKED,  /* likewise: it waits until its rows are read */
    WAITER_PROPOSED,   /* from here on, only the log tells whether the command is applied */
    WAITER_FORWARDED,  /* likewise */
    WAITER_ASKED,      /* a read waits for its read index */
    WAITER_APPLYING,   /* a read waits until that index is applied */
    WAITER_TRANSFER,
    WAITER_PENDING /* it waits for another folder, or for other nodes */
};

/* Opens a call that this folder did not begin. */
void waiter_open(struct node *node, struct node_call *call);
/* Ends the call, and removes it from its list. text: the error's description; NULL: the usual
 * one. */
void waiter_finish(struct node *node, struct node_call *call, enum err err, const char *text);
/* The command of call is in the log at call->priv.index and call->priv.term. */
void waiter_add_command(struct group *group, struct node_call *call);
/* Commands of this node that wait to be applied, by index. NULL: there is none; none after call. */
struct node_call *waiter_first_command(const struct group *group);
struct node_call *waiter_next_command(const struct group *group, const struct node_call *call);
void waiter_pend(struct node *node, struct node_call *call);
struct node_call *waiter_find_pending(const struct node *node, enum node_call_kind kind, uint64_t id);
void waiter_end_list(struct node *node, struct list *list); /* the node stops */
#define WAITER_OF(item) CONTAINER_OF(item, struct node_call, priv.link)

/* ---- checked.c ------------------------------------------------------------------------------- */
/* Whether the loop can carry out the call without waiting for what `read` reads. Otherwise a read thread reads it, and
 * the call is then started again. After NODE_LOOK_ROUNDS such reads, it returns true in any case. */
bool checked_has_rows(struct group *group, struct node_call *call, reads_function *read, uint64_t arg);

/* ---- forward.c ------------------------------------------------------------------------------- */
/* Sends call to node to. False: nothing was sent, and call is unchanged. */
bool forward_call(struct group *group, struct node_call *call, node_id to);
void forward_receive(struct node *node, node_id from, const struct call_request *request);
void forward_lost(struct node *node, node_id peer); /* the link to peer broke */
/* Ends those of that kind: the node stops */
void forward_end(struct node *node, enum node_call_kind kind);

/* ---- fan_out.c ------------------------------------------------------------------------------- */
/* Asks every member of the slot for its part of call (priv.is_part). on_all takes admin, which has one
 * item per member, and ends call; NULL: call ends with admin. */
typedef void fan_out_done(struct group *group, struct node_call *call, struct node_admin *admin);
void fan_out(struct group *group, struct node_call *call, fan_out_done *on_all);

/* ---- read.c ---------------------------------------------------------------------------------- */
void read_start(struct group *group, struct node_call *call); /* NODE_CALL_READ */
void read_ask(struct node *node);                             /* asks the core for the reads of this turn */
void read_done(struct group *group, const struct raft_read_done *done);
void read_applied(struct group *group); /* group->applied has changed */
void read_leave(struct group *group);   /* the replica here may not be read any more */

/* For ORIGIN_ARGS; never NULL. */
static inline const char *node_origin_id(const struct node_call *call)
{
    return call->request_id == NULL ? "" : call->request_id;
}
static inline const char *node_origin_trace(const struct node_call *call)
{
    return call->trace_id == NULL ? "" : call->trace_id;
}

#endif
