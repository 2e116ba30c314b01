/* SPDX-License-Identifier: Apache-2.0 */
/* Functions for the code that runs the loop of a node: node/real/ in the daemon, and the simulator.
 * The node does all I/O with the functions of struct node_world (world.h). With the same world, store,
 * calls and packets, it does the same again.
 *
 * In each iteration, pass everything that has arrived to the node (node_disk_done, node_receive,
 * node_submit, ...), and then call node_turn. Begin the next iteration when world.wake is called, or
 * at node_next_deadline_ms.
 *
 * Thread: the loop, which is one thread, unless a comment says otherwise. */
#ifndef NODE_DRIVER_H
#define NODE_DRIVER_H

#include "node/node.h"
#include "node/world.h"
#include "raft/raft.h"

struct store;
struct msg;

struct node_boot {
    bool has_ballast;  /* the ballast file exists and has the size of the options */
    bool owes_ballast; /* it was removed so that the store could be opened */
    /* Options of the Raft cores, from heartbeat_ticks on; NULL: the defaults. Borrowed for node_new. */
    const struct raft_options *limits;
};

/* Makes a node on an open store: reads the state of its groups and checks their logs. Copies world
 * and options, borrows store and msg until node_free. Sends nothing, and writes only the first
 * configurations (synced). Errors: ERR_BAD_CONFIG, ERR_CORRUPT, ERR_DISK_FAILED, ERR_LOG_TOO_SHORT,
 * ERR_WRONG_FORMAT */
MUST_USE enum err node_new(const struct node_options *options, const struct node_world *world, struct store *store,
                           struct msg *msg, const struct node_boot *boot, struct node **ret_node, struct why *why);
/* Restores the alarms that world.save_alarms saved. Call it before the first turn.
 * Errors: ERR_BAD_FORMAT  some may be restored */
MUST_USE enum err node_recall_alarms(struct node *node, struct bytes text, struct why *why);
/* Ends open calls with an error, and frees the node. No job may be running. */
void node_free(struct node *node);

/* ---- a turn ---------------------------------------------------------------------------------- */
/* One turn: takes calls from the queue, advances the timers, and carries out the updates of all
 * Raft groups. */
void node_turn(struct node *node);
/* Calls the function of node_on_news if there is news. Call it before the loop waits for events or for the disk. */
void node_report_news(struct node *node);
/* When node_turn must run at the latest, in mono_us / 1000; may be in the past. */
uint64_t node_next_deadline_ms(const struct node *node);
/* A packet from a node whose identity was verified. Borrowed for the call; takes references to the
 * payloads. */
void node_receive(struct node *node, const struct raft_packet *packet);
/* The connection to a node broke. is_gone: its process has ended, so the slots that it led elect a
 * new leader at once. */
void node_peer_down(struct node *node, node_id peer, bool is_gone);
/* What a node reported about itself; "" and 0: unknown. */
struct node_peer_hello {
    const char *http_address, *version, *zone;
    uint64_t incarnation;
    uint32_t feature_level;
    bool is_blank; /* its data directory is empty */
};
/* The connections in both directions work. Borrows hello for the call. */
void node_peer_up(struct node *node, node_id peer, const struct node_peer_hello *hello);
/* Result of world.probe. */
struct node_found {
    bool is_answered, speaks; /* speaks: it has a protocol version in common with this node */
    bool accepts;             /* its 'cluster.members' names this node */
    node_id node;
    char name[NAME_SIZE];
    uint64_t incarnation;
    uint32_t feature_level, slot_count;
    struct cluster_identity identity; /* none: its data directory is empty */
    const char *cluster_id, *text;    /* text: why there was no answer; borrowed for the call */
};
void node_found(struct node *node, uint64_t number, const struct node_found *found);
/* Checks a node that connects against the member table. Call it before you pass on anything from that node.
 * has_identity: its data directory belongs to this cluster. If the table here lacks the node, it is older, and the node
 * brings the new one.
 * Errors: ERR_REMOVED         it was removed permanently
 *         ERR_NEW_DIRECTORY   it has another data directory than before
 *         ERR_WRONG_FORMAT    its feature level is too low: its build is too old
 *         ERR_WRONG_IDENTITY  it is not a member */
MUST_USE enum err node_admits(const struct node *node, node_id peer, uint64_t incarnation, uint32_t feature_level,
                              bool has_identity, struct why *why);
/* A node with an empty data directory has the name of this member, and is refused with ERR_NEW_DIRECTORY. Sets why to
 * what happens next, or to what its replacement waits for. */
void node_explain_blank(const struct node *node, node_id member, struct why *why);
/* A handshake failed: the other node refused this one (is_by_peer), or this one refused the other.
 * If this node was refused, it may have been removed (ERR_REMOVED), have another data directory than
 * before (ERR_NEW_DIRECTORY), or an older copy of it (ERR_OLD_DIRECTORY). */
void node_peer_refused(struct node *node, node_id peer, bool is_by_peer, enum err err, const char *text);
/* A node with data has connected because its member table names this node. Call it before anything from that node is
 * passed on, also if the handshake is refused. Not for probes. */
void node_called(struct node *node, node_id from, const char *name, const struct cluster_identity *identity);
/* Whether the stored member table has more than one node. `otherwise` if the store has no readable table. */
bool node_has_peers(struct store *store, bool otherwise);
/* As node_call_start, but from the loop and without the queue: for calls from other nodes. */
MUST_USE enum err node_submit(struct node *node, struct node_call *call, struct why *why);
/* The body of an INSTALL, DIGESTS or CLOCK frame from a node whose identity was verified. Borrowed for the
 * call. Errors: ERR_BAD_FORMAT  malformed: close the link */
MUST_USE enum err node_receive_frame(struct node *node, node_id from, uint8_t kind, struct bytes body, struct why *why);
/* A call from another node. world.send_response gets the answer. Borrows request for the call. */
void node_receive_request(struct node *node, node_id from, const struct call_request *request);
void node_receive_response(struct node *node, node_id from, const struct call_response *response);

enum { NODE_DISK_STUCK_MS = 30000 }; /* a job takes longer: the process ends */
/* Whether the loop may wait for the job: it has few bytes, and no part that reads or copies a lot. */
bool node_disk_is_short(const struct node_disk_job *job);

/* ---- the disk thread ------------------------------------------------------------------------- */
/* Runs the next part of the job. Returns true if there are more: call it again. After each call,
 * the world calls node_disk_done(node, job) on the loop, in the same order. Thread: disk, or any
 * single one */
bool node_disk_run(struct node_disk_job *job);
/* True: that was the last part; the job belongs to the node again. */
bool node_disk_done(struct node *node, struct node_disk_job *job);
/* The simulated process dies before the job is done. Only node_free may follow. */
void node_disk_abandon(struct node *node, struct node_disk_job *job);
/* Returns the part that the next node_disk_run will run, for tests that make writes fail. */
enum node_disk_part { NODE_DISK_INSTALL, NODE_DISK_APPLY, NODE_DISK_WRITE, NODE_DISK_CARE, NODE_DISK_PARTS };
enum node_disk_part node_disk_next(const struct node_disk_job *job);

/* ---- the background threads ------------------------------------------------------------------ */
/* Each lane runs one job at a time. So a flush does not wait for a check, which can take minutes. READ is the first of
 * many lanes with one queue: for the rows of entries, and for reads of other nodes. The lowest free one is used. */
enum { NODE_READ_LANES = 64 };
enum node_background_lane {
    NODE_BACKGROUND_CATCHUP,
    NODE_BACKGROUND_CHECK,
    NODE_BACKGROUND_COMPACTION,
    NODE_BACKGROUND_FLUSH,
    NODE_BACKGROUND_READ,
    NODE_BACKGROUND_LANES = NODE_BACKGROUND_READ + NODE_READ_LANES
};
enum node_background_lane node_background_lane(const struct node_background_job *job);
/* Runs the job. Thread: background, or any single one */
void node_background_run(struct node_background_job *job);
/* The job has run and belongs to the node again, which may submit the next one from this call. */
void node_background_done(struct node *node, struct node_background_job *job);
/* As node_disk_abandon. */
void node_background_abandon(struct node *node, struct node_background_job *job);

/* ---- stopping -------------------------------------------------------------------------------- */
/* Refuses new calls from now on. The next turn hands over all leaderships. Thread: any */
void node_drain(struct node *node);
/* Whether no call is open, no job is running, and there is nothing to write. */
bool node_is_drained(const struct node *node);
/* Ends all open calls: with ERR_DRAINING if they were certainly not applied, else with
 * ERR_OUTCOME_UNKNOWN. */
void node_end_calls(struct node *node);

/* ---- for worlds ------------------------------------------------------------------------------ */
/* The calling thread becomes the loop's thread, until node_release_loop. */
void node_claim_loop(struct node *node);
void node_release_loop(struct node *node);
void *node_world_arg(const struct node *node);
/* Returns the cluster that the data directory belongs to. None: the directory is empty, and the node
 * does not vote or serve yet. Valid until the next turn. */
const struct cluster_identity *node_identity(const struct node *node);
const struct members *node_members(const struct node *node); /* the current member table; valid until the next turn */
/* Returns the address of a node: the one in this node's 'cluster.members', else the one in the member
 * table. The two may differ if the network translates addresses. Valid until the next turn. */
const char *node_address_of(const struct node *node, const struct members_row *row);

/* ---- for tests ------------------------------------------------------------------------------- */
bool node_group_status(const struct node *node, slot_id slot, struct raft_status *ret);
/* After you change the returned Raft core, call node_group_touch. */
struct raft *node_group_raft(struct node *node, slot_id slot);
void node_group_touch(struct node *node, slot_id slot);
struct store *node_store(struct node *node);
struct msg *node_msg(struct node *node);
bool node_is_idle(const struct node *node);   /* no job is running or due */
bool node_is_failed(const struct node *node); /* world.fatal was called */

#endif
