/* SPDX-License-Identifier: Apache-2.0 */
/* Handles the calls (struct node_call) of clients, operators and other nodes: routes each call, tracks what it waits
 * for, and ends it. A call belongs to its caller again when on_done runs. Private to the module.
 *
 * Thread: loop, unless a comment says otherwise. */
#ifndef NODE_CALLS_H
#define NODE_CALLS_H

#include "node/disk/reads.h"
#include "node/node.h"
#include "node/state/group.h"

struct call_request;
struct call_response;
struct command;

/* Carries out a call: either ends it, or adds it to a list in which it waits. */
typedef void call_handler(struct group *group, struct node_call *call);

/* Creates node->calls; node->groups must exist. table is borrowed, and has a handler for each enum node_call_kind. */
void calls_new(struct node *node, call_handler *const *table);
void calls_free(struct node *node);   /* call calls_end first */
void calls_take(struct node *node);   /* starts the calls that other threads have queued */
void checked_turn(struct node *node); /* resumes the calls whose rows were prefetched; call it after reads_turn */
/* Does the periodic work for calls, such as retrying those that wait for a leader. Call it at each Raft tick. */
void calls_tick(struct node *node);
void calls_expire(struct node *node);                     /* ends the calls whose deadline has passed */
uint64_t calls_next_deadline_ms(const struct node *node); /* UINT64_MAX: no call is open */
void calls_end(struct node *node);                        /* ends all open and queued calls, and refuses later ones */
/* Applies changed limits for calls. Call it after node->options has changed. */
void calls_follow_options(struct node *node, const struct node_options *before);
void calls_get_open(const struct node *node, struct node_metrics *ret); /* sets ret->open_calls */
/* Sets ret->submit_queue_depth. Thread: any */
void calls_get_queue(const struct node *node, struct node_metrics *ret);

/* The text of ERR_UNREADY for a call to a halted replica. */
#define SLOT_HALTED "a damaged row stops this slot, and no other node has it: stop the node, and use 'lethed restore'"

/* ---- route.c --------------------------------------------------------------------------------- */
/* Starts a new call: begins to track its deadline, and runs the handler for its kind (route_dispatch). Refuses the call
 * if the node is stopping or the deadline has passed. call must live until on_done. */
void route_call(struct node *node, struct node_call *call);
/* Ends the call and returns true if its caller has given up. The call must be open, and must have had no effect yet. */
bool route_end_if_abandoned(struct node *node, struct node_call *call);
/* Calls route_end_if_abandoned, and otherwise runs the handler for the kind of the call. */
void route_dispatch(struct group *group, struct node_call *call);
/* Routes a call that only the slot's leader can carry out. Returns false if this node leads: the caller continues.
 * Returns true if the call was forwarded, waits for the next leader, or was refused. */
bool route_to_leader(struct group *group, struct node_call *call);
/* Restarts a call at the next tick, because this leader cannot carry it out yet. The call must have had no effect. Ends
 * it with err and text if it may not wait, or has waited too long (leaderless.c). */
void route_postpone_or_fail(struct group *group, struct node_call *call, enum err err, const char *text);
/* Carries out NODE_CALL_COMMAND: the leader proposes the command, and other nodes forward it to the leader. */
void route_command(struct group *group, struct node_call *call);
/* Whether this node leads the slot, and refuses every send for a reason that can last. Overload is none. */
bool route_refuses_sends(const struct group *group);
/* Carries out NODE_CALL_TRANSFER: hands the leadership of the slot to another node. */
void route_transfer(struct group *group, struct node_call *call);
/* Proposes a command that the leader creates itself, such as a delete for retention. Sets *ret_pos to its position
 * in the log.
 * Errors: ERR_BUSY   the cluster time is unknown, or disk space is short: try again later
 *         and those of command_check and raft_propose */
enum err route_propose_own(struct group *group, const struct command *command, struct raft_pos *ret_pos);
/* Restarts the calls that wait for a leader, and those of route_postpone_or_fail. */
void route_retry_all(struct node *node);
/* Returns the best next leader: the most up-to-date voter that is up and may lead. Returns 0 if there is none. */
node_id route_choose_successor(const struct group *group);
void route_drain(struct node *node); /* before this node stops: transfers its leaderships to other nodes */
/* Lets the waiting and forwarded calls of the slot follow its new leader. */
void route_leader_changed(struct group *group);

/* ---- waiter.c: open calls -------------------------------------------------------------------- */
enum waiter_stage {
    WAITER_NEW,        /* the call has had no effect yet */
    WAITER_LEADERLESS, /* no effect yet; waits for a leader (leaderless.c) */
    WAITER_UNCHECKED,  /* no effect yet; waits until its rows are prefetched */
    WAITER_PROPOSED,   /* in the log; from here on, a timeout means that the outcome is unknown */
    WAITER_FORWARDED,  /* sent to another node; after a timeout the outcome is unknown, except for reads */
    WAITER_ASKED,      /* a read waits for its read index */
    WAITER_APPLYING,   /* a read waits until that index is applied */
    WAITER_TRANSFER,   /* a leadership transfer waits until its target leads */
    WAITER_PENDING     /* waits for other nodes, or for code outside calls/ */
};

/* Registers a call and its deadline. Does not begin to carry it out. */
void waiter_open(struct node *node, struct node_call *call);
/* Ends the call: removes it from its list, and calls on_done. text describes the error; NULL: err_sentence(err). */
void waiter_finish(struct node *node, struct node_call *call, enum err err, const char *text);
/* Records that the call waits for the log entry at call->priv.index and call->priv.term to be applied. */
void waiter_add_command(struct group *group, struct node_call *call);
/* Iterate over the calls that wait for their command to be applied, by log index. Both return NULL at the end. */
struct node_call *waiter_first_command(const struct group *group);
struct node_call *waiter_next_command(const struct group *group, const struct node_call *call);
/* Moves an open call to a stage, and times the step that it leaves (steps.c). */
void waiter_set_stage(struct node *node, struct node_call *call, enum waiter_stage stage);
/* Times the steps of the group's calls. Call it when its log was synced or committed, or its entries were parked. */
void steps_follow_log(struct group *group);
void waiter_pend(struct node *node, struct node_call *call); /* lets an open call wait in the stage WAITER_PENDING */
/* Returns the call of waiter_pend that has this kind and priv.id, or NULL if it has ended. */
struct node_call *waiter_find_pending(const struct node *node, enum node_call_kind kind, uint64_t id);
void waiter_end_list(struct node *node, struct list *list); /* ends all calls in the list because the node stops */
#define CALL_OF(item) CONTAINER_OF(item, struct node_call, priv.link)

/* ---- checked.c: calls that wait for a prefetch ----------------------------------------------- */
/* Returns true if the rows that `read` needs are in memory, so that the loop can carry out the call without
 * blocking. Otherwise a read thread runs `read`, and the call is then restarted. After NODE_PREFETCH_ROUNDS such
 * restarts, returns true in any case. */
bool checked_ensure_rows(struct group *group, struct node_call *call, reads_function *read, uint64_t arg);
/* Returns the call's command as it may enter the log: without the payloads that msg_withhold removes, such as those
 * of blocked users. The caller owns the reference. Returns NULL if the call first waits for rows, as with
 * checked_ensure_rows. */
struct blob *checked_payload(struct group *group, struct node_call *call);
/* Returns whether a command may be proposed now. Otherwise it is a GROW or a CLOSE, and waits for an earlier entry. */
bool checked_knows_deletes(struct group *group, struct node_call *call);
/* Returns the element of last_deletes for the channel of a command. */
raft_index *checked_last_delete(struct group *group, const struct blob *command);

/* ---- forward.c ------------------------------------------------------------------------------- */
/* Sends the call to the node `to`. Returns false if nothing was sent; the call is then unchanged. */
bool forward_call(struct group *group, struct node_call *call, node_id to);
/* Returns the node that has made this call, which can be this node. */
node_id forward_sender(const struct node *node, const struct node_call *call);
/* Starts a call for a request that the node `from` has forwarded. Sends the response when the call ends, or at once if
 * the request is refused. */
void forward_receive(struct node *node, node_id from, const struct call_request *request);
/* Handles a broken link: ends the calls that were forwarded to peer, and sends such reads to another member. */
void forward_lost(struct node *node, node_id peer);
/* Ends the forwarded calls of this kind with ERR_STOPPING, because the node stops. */
void forward_end(struct node *node, enum node_call_kind kind);

/* ---- fan_out.c ------------------------------------------------------------------------------- */
/* Called when all nodes of a fan_out have answered or failed. Takes ownership of admin, and must end the call. */
typedef void fan_out_done(struct group *group, struct node_call *call, struct node_admin *admin);
/* Makes every member of the slot carry out a copy of the call, and collects their answers in a struct node_admin, one
 * item per node. Then calls on_all. If on_all is NULL, the call ends with the answers as its result. Each copy has
 * priv.is_part set. */
void fan_out(struct group *group, struct node_call *call, fan_out_done *on_all);

/* ---- read.c ---------------------------------------------------------------------------------- */
/* Handles NODE_CALL_READ. Lets the call wait until this node's replica is as up to date as the client demands. If the
 * replica cannot be read, forwards the call to another node, or refuses it if it is a local read. */
void read_start(struct group *group, struct node_call *call);
void read_request_indexes(struct node *node); /* requests a read index for the new reads of each group */
/* Passes a read index from the Raft core, or its failure to get one, to the reads that have asked for it. */
void read_index_arrived(struct group *group, const struct raft_read_done *done);
/* Stores for each replica until when it counts as current, so that any thread can test this with node_is_current. */
void read_publish_current(struct node *node);
void read_on_applied(struct group *group); /* ends the reads that waited for group->applied to advance */
/* Forwards or refuses all waiting reads, because the replica is no longer readable. */
void read_redirect_all(struct group *group);

/* The ids of the client's request, for ORIGIN_ARGS in log lines. Never NULL. */
static inline const char *node_origin_id(const struct node_call *call)
{
    return call->request_id == NULL ? "" : call->request_id;
}
static inline const char *node_origin_trace(const struct node_call *call)
{
    return call->trace_id == NULL ? "" : call->trace_id;
}

/* Returns the period in which the proof of a purge counts as recent: its client may still fetch the certificate.
 * Thread: any */
struct msg_period query_recent_proofs(const struct node *node);
uint64_t query_proven_keep_ms(const struct node *node); /* how long a proof is recent */

#endif
