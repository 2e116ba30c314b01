/* SPDX-License-Identifier: Apache-2.0 */
/* Functions for the code that runs the loop of a node: node/real/ in the daemon, and the simulator.
 *
 * The node does all I/O through struct node_world (world.h), so it is deterministic: the same world, store, calls
 * and packets give the same behaviour. In each iteration, pass everything that has arrived to the node
 * (node_disk_done, node_receive, node_submit, ...), and then call node_turn. Begin the next iteration when
 * world.wake is called, or at node_next_deadline_ms.
 *
 * Thread: the loop's thread, unless a comment says otherwise. */
#ifndef NODE_DRIVER_H
#define NODE_DRIVER_H

#include "node/node.h"
#include "node/world.h"
#include "raft/raft.h"

struct store;
struct msg;

struct node_boot {
    bool has_ballast;  /* the ballast file (world.set_ballast) exists and has the configured size */
    bool owes_ballast; /* the ballast file was removed so that the store could be opened */
    /* Options for the Raft cores, except slot, self, boot and seed; NULL: the defaults. Borrowed for node_new. */
    const struct raft_options *limits;
};

/* Creates a node on an open store: reads the state of its groups and checks their logs. Copies world and options,
 * and borrows store and msg until node_free. Sends nothing. A new cluster's initial state is synced to disk.
 * `boot` has the settings for starting the Raft groups.
 * Errors: ERR_BAD_CONFIG, ERR_CORRUPT, ERR_DISK_FAILED, ERR_LOG_TOO_SHORT, ERR_WRONG_FORMAT */
MUST_USE enum err node_new(const struct node_options *options, const struct node_world *world, struct store *store,
                           struct msg *msg, const struct node_boot *boot, struct node **ret_node, struct why *why);
/* Restores the alarms from the text that was saved before the restart. Call it before the loop starts.
 * Errors: ERR_BAD_FORMAT   the alarms before the malformed line are restored */
MUST_USE enum err node_recall_alarms(struct node *node, struct bytes text, struct why *why);
/* Ends open calls with an error, and frees the node. No disk batch or background task may be running. */
void node_free(struct node *node);

/* ---- a turn ---------------------------------------------------------------------------------- */
/* One turn: takes calls from the queue, advances the timers, and carries out the updates of the cores. */
void node_turn(struct node *node);
/* Calls the listener of node_set_listener if calls have ended or entries were applied. Call it before the loop waits
 * for events or for the disk. */
void node_notify_listener(struct node *node);
/* Returns when node_turn must run at the latest, in milliseconds of the monotonic clock. It may be in the past. */
uint64_t node_next_deadline_ms(const struct node *node);
/* Delivers a Raft packet from a node that has passed the handshake. Borrows the packet until it returns, and takes
 * references to its payloads. */
void node_receive(struct node *node, const struct raft_packet *packet);
/* Reports that the connection to a node broke. is_gone: the node's process has ended, so the slots that it led elect
 * a new leader at once. */
void node_peer_down(struct node *node, node_id id, bool is_gone);
/* What a node reported about itself in the handshake; "" and 0: unknown. */
struct node_peer_hello {
    const char *http_address, *version, *zone;
    uint64_t incarnation;
    uint32_t feature_level;
    bool is_blank;            /* it belongs to no cluster yet */
    struct cluster_part part; /* what a restore has written into its data directory */
};
/* Reports that the connections to and from a node work. Borrows hello until it returns. */
void node_peer_up(struct node *node, node_id id, const struct node_peer_hello *hello);
/* Result of world.probe. */
struct node_found {
    bool is_answered, speaks; /* is_answered: a node answered. speaks: the two have a protocol version in common */
    bool accepts;             /* its 'cluster.members' names this node */
    node_id node;
    char name[NAME_SIZE];
    uint64_t incarnation;
    uint32_t feature_level, slot_count;
    struct cluster_identity identity; /* none if the node is blank */
    struct cluster_standing standing;
    struct cluster_part part;
    const char *zone;              /* borrowed for the call; "": none */
    const char *cluster_id, *text; /* text: why there was no answer; borrowed for the call */
};
/* Delivers the result of world.probe, with the `number` that the node has passed to it. */
void node_found(struct node *node, uint64_t number, const struct node_found *found);
/* Checks a connecting node against the member table. Call it before you pass on anything from that node.
 * has_identity: the node's data directory belongs to this cluster. Such a node is accepted even if the table here
 * does not list it: this table is then out of date, and the node will send the newer one.
 * Errors: ERR_REMOVED         it was removed permanently
 *         ERR_NEW_DIRECTORY   it has another data directory than before
 *         ERR_WRONG_FORMAT    its feature level is too low: its build is too old
 *         ERR_WRONG_IDENTITY  it is not a member */
MUST_USE enum err node_admits(const struct node *node, node_id peer, uint64_t incarnation, uint32_t feature_level,
                              bool has_identity, struct why *why);
/* Explains the refusal (ERR_NEW_DIRECTORY) of a node that has this member's name but an empty or a restored data
 * directory. Sets why to what happens next, or to what the operator must do. */
void node_explain_blank(const struct node *node, node_id member, bool is_restored, struct why *why);
/* Reports a failed handshake: the other node refused this one (is_by_peer), or this one refused the other. If this
 * node was refused, it may have been removed (ERR_REMOVED), have another data directory than before
 * (ERR_NEW_DIRECTORY), or have an older copy of its directory (ERR_OLD_DIRECTORY). */
void node_peer_refused(struct node *node, node_id peer, bool is_by_peer, enum err err, const char *text);
/* Reports that this node has connected to the address of the member `peer`, and that a relative of its cluster has
 * answered there (cluster_identity_is_relative). Repeat the call every few seconds while that is so. */
void node_met_relative(struct node *node, node_id peer, const struct cluster_identity *identity,
                       struct cluster_standing standing);
/* Returns what this node says about its cluster in a handshake. If a cluster meets one that was restored from it, these
 * standings decide which of the two must stop. */
struct cluster_standing node_standing(const struct node *node);
/* Tells this node that the node `from` has connected, and claims that both belong to the cluster `identity`. This node
 * may learn from the claim that its own data directory is old, or was lost.
 *
 * The network code must call this before it delivers anything from `from`, and even if it refuses the handshake. While
 * a non-member stays connected, repeat the call every few seconds, because the claim expires. Do not call this for a
 * node that has no cluster yet, or that only asks who is there (a probe). */
void node_peer_inbound(struct node *node, node_id from, const char *name, const struct cluster_identity *identity,
                       struct cluster_standing standing);
/* Returns whether the stored member table has more than one node, or `otherwise` if the store has no readable table. */
bool node_has_peers(struct store *store, bool otherwise);
/* As node_call_start, but from the loop and without the queue: for calls from other nodes. */
MUST_USE enum err node_submit(struct node *node, struct node_call *call, struct why *why);
/* Delivers the body of an INSTALL, DIGESTS, CLOCK or NOTIFICATION frame from a node that has passed the handshake.
 * Borrows the body until it returns.
 * Errors: ERR_BAD_FORMAT   the frame is malformed: close the link */
MUST_USE enum err node_receive_frame(struct node *node, node_id from, uint8_t kind, struct bytes body, struct why *why);
/* Delivers a call from another node. The answer is sent with world.send_response. Borrows request for the call. */
void node_receive_request(struct node *node, node_id from, const struct call_request *request);
/* Delivers the answer to a call that this node has forwarded. Keeps no pointer to response. */
void node_receive_response(struct node *node, node_id from, const struct call_response *response);

enum { NODE_DISK_STUCK_MS = 30000 };     /* if a disk batch makes no progress for longer, the process exits */
enum { NODE_BACKLOG_STUCK_MS = 900000 }; /* the same while the batch may be waiting for a compaction */
/* Returns whether the batch is short enough to run on the loop's thread: it has few bytes, and does not install rows,
 * read entries from the Raft log, or rewrite the log's files. */
bool node_disk_is_short(const struct node_disk_batch *batch);

/* ---- the disk thread ------------------------------------------------------------------------- */
/* Runs the next part of the batch. Returns true if there are more: call it again. After each call, have the loop
 * call node_disk_done(node, batch), in the same order. Thread: disk, or one other thread that takes its place */
bool node_disk_run(struct node_disk_batch *batch);
/* Processes the result of the next part of the batch. Returns true after the last part; the batch then belongs to the
 * node again. */
bool node_disk_done(struct node *node, struct node_disk_batch *batch);
/* Gives up a running batch because the simulated process dies. Only node_free may follow. */
void node_disk_abandon(struct node *node, struct node_disk_batch *batch);
/* The parts of a disk batch (disk/disk.c). node_disk_next returns the part that the next node_disk_run will run. */
enum node_disk_part { NODE_DISK_INSTALL, NODE_DISK_APPLY, NODE_DISK_WRITE, NODE_DISK_UPKEEP, NODE_DISK_PARTS };
enum node_disk_part node_disk_next(const struct node_disk_batch *batch);

/* ---- the background threads ------------------------------------------------------------------ */
/* A *worker* is a thread that runs one background task at a time. Separate workers keep a flush from waiting for a
 * check, which can take minutes. READ is the first of the NODE_READ_WORKERS read threads, which share one queue. They
 * prefetch rows, and serve reads for other nodes. A task goes to the lowest free one. */
enum { NODE_READ_WORKERS = 64 };
enum node_background_worker {
    NODE_BACKGROUND_CATCHUP,
    NODE_BACKGROUND_CHECK,
    NODE_BACKGROUND_COMPACTION,
    NODE_BACKGROUND_FLUSH,
    NODE_BACKGROUND_READ,
    NODE_BACKGROUND_WORKERS = NODE_BACKGROUND_READ + NODE_READ_WORKERS
};
enum node_background_worker node_background_worker(const struct node_background_task *task);
/* Runs the task. Thread: background, or any single one */
void node_background_run(struct node_background_task *task);
/* Tells the node that a worker has run the task. The task belongs to the node again, and the node may submit the next
 * task during this call. */
void node_background_done(struct node *node, struct node_background_task *task);
/* As node_disk_abandon, for a background task. */
void node_background_abandon(struct node *node, struct node_background_task *task);

/* ---- stopping -------------------------------------------------------------------------------- */
/* Refuses new calls from now on. The next turn hands over all leaderships. Thread: any */
void node_drain(struct node *node);
/* Returns whether a node that drains (node_drain) is no longer needed: no call is open, no Raft core has output
 * left, and no transfer of leadership is under way. Also true after the node has failed. */
bool node_is_drained(const struct node *node);
/* Ends all open calls: with ERR_STOPPING if they were certainly not applied, else with ERR_OUTCOME_UNKNOWN.
 * From now on the node accepts no entries and no installs, so it becomes idle (node_is_idle), and can then stop. */
void node_end_calls(struct node *node);

/* ---- for implementations of struct node_world ------------------------------------------------ */
/* The calling thread becomes the loop's thread, until node_release_loop. */
void node_claim_loop(struct node *node);
void node_release_loop(struct node *node);
void *node_world_arg(const struct node *node); /* the `arg` of the world that was passed to node_new */
/* Returns the identity of the cluster that the data directory belongs to. The identity is empty while the node is
 * blank; the node then does not vote or serve yet. Valid until the next turn. */
const struct cluster_identity *node_identity(const struct node *node);
/* Returns what a restore has written into the data directory. It never changes. */
const struct cluster_part *node_part(const struct node *node);
const struct members *node_members(const struct node *node); /* the current member table; valid until the next turn */
/* Returns the address of a node: the one in this node's 'cluster.members', else the one in the member
 * table. The two may differ if the network translates addresses. Valid until the next turn. */
const char *node_address_of(const struct node *node, const struct members_row *row);

/* ---- for tests ------------------------------------------------------------------------------- */
/* Copies the state of the slot's Raft core to *ret. Returns false if there is no such slot. */
bool node_group_status(const struct node *node, slot_id slot, struct raft_status *ret);
/* After you change the returned Raft core, call node_group_touch, so that the node carries out the core's output and
 * publishes its state. */
struct raft *node_group_raft(struct node *node, slot_id slot);
void node_group_touch(struct node *node, slot_id slot);
struct store *node_store(struct node *node);
struct msg *node_msg(struct node *node);
bool node_is_idle(const struct node *node);   /* no disk batch or background task is running or due */
bool node_is_failed(const struct node *node); /* world.fatal was called */

#endif
