/* SPDX-License-Identifier: Apache-2.0 */
/* The node's environment, its *world*: the functions that a node calls for clocks, random numbers, disk threads, and
 * connections to other nodes. The daemon implements them with threads and sockets (node/real/). Tests and simulators
 * use one thread and a seed (tests/lib/c/world.h), so that a run can be repeated.
 *
 * No function may be NULL. "Thread" is the thread from which the node calls the function. */
#ifndef NODE_WORLD_H
#define NODE_WORLD_H

#include "base/bytes.h"
#include "base/err.h"
#include "node/node.h"
#include "raft/types.h"
#include "wire/identity.h"
#include "wire/members.h"

struct certificate_key;
struct node_disk_batch;
struct node_background_task;
struct call_request;
struct call_response;

/* Packets have two priorities, so that heartbeats and votes (URGENT) do not queue behind entries (BULK). */
enum node_priority { NODE_PRIORITY_URGENT, NODE_PRIORITY_BULK };

struct node_link_stats {
    uint64_t sent_bytes, received_bytes, garbage, queued_bytes;
    uint64_t refused, certificates_refused, certificate_expiry_s;
};

struct node_world {
    void *arg; /* borrowed; the first argument of all functions */

    const struct certificate_key *key; /* signs certificates of erasure; borrowed; NULL: this node signs nothing */
    uint64_t (*mono_us)(void *arg);    /* monotonic. Thread: any */
    uint64_t (*boot_ms)(void *arg);    /* monotonic, and includes time in suspend. Thread: any */
    uint64_t (*wall_ms)(void *arg);    /* Unix time; may jump, may be wrong. Thread: any */
    uint64_t (*random_u64)(void *arg); /* Thread: loop */
    /* Causes a call of node_turn soon. Must be cheap if one is due already. Thread: any */
    void (*wake)(void *arg);

    /* Runs the batch with node_disk_run, on another thread or later, but not within this call. The next batch is
     * submitted when node_disk_done has been called for all parts of this batch (driver.h). Thread: loop */
    void (*disk_submit)(void *arg, struct node_disk_batch *batch);

    /* Sends packet, which is borrowed for the call. False: there is no link, or its buffer is full.
     * Thread: loop */
    bool (*send)(void *arg, node_id to, enum node_priority priority, const struct raft_packet *packet);
    /* Writes the packets that were sent in this turn to the connections. Thread: loop */
    void (*flush)(void *arg);

    /* Send a request to another node, and the response to a request (wire/call.h). Both are borrowed
     * for the call. False: certainly not sent. Thread: loop */
    bool (*send_request)(void *arg, node_id to, const struct call_request *request);
    bool (*send_response)(void *arg, node_id to, const struct call_response *response);

    /* Runs the task with node_background_run, on another thread or later, but not within this call. At most one task of
     * each worker (driver.h) is submitted at a time. Thread: loop */
    void (*background_submit)(void *arg, struct node_background_task *task);
    /* Sleeps, to limit how fast a background task reads. Returns false if this world cannot sleep during a task, as in
     * a simulation. Thread: background */
    bool (*pause_us)(void *arg, uint64_t us);
    /* Sends a frame of kind INSTALL, DIGESTS, CLOCK or NOTIFICATION; body is borrowed for the call. It may be lost,
     * delayed or duplicated. False: certainly not sent. Thread: loop */
    bool (*send_frame)(void *arg, node_id to, uint8_t kind, struct bytes body);
    /* Whether INSTALL frames to that node are still being sent, as on a slow link. Thread: loop */
    bool (*is_sending)(void *arg, node_id to);
    /* Whether so much is queued for that node that large frames should wait. Thread: loop */
    bool (*is_congested)(void *arg, node_id to);

    /* Finds out which node listens at address. The result is passed to node_found,
     * with the same number, also if no node answers. False: cannot connect. Thread: loop */
    bool (*probe)(void *arg, uint64_t number, const char *address);

    /* Sets the member table: keep connections to its live nodes, and refuse all others. The table is
     * borrowed for the call. Thread: loop */
    void (*set_members)(void *arg, const struct members *table);

    /* Returns the time at which data from this node last arrived, in mono_us / 1000; 0: never. Thread: loop */
    uint64_t (*heard_ms)(void *arg, node_id peer);

    /* Called when the data directory joins a cluster. The world must report this identity and node_self in
     * handshakes from now on, reconnect to all nodes, and forget their incarnations. A call of set_members follows.
     * Thread: loop */
    void (*set_identity)(void *arg, const struct cluster_identity *identity);

    /* Returns the CPU time that the process has used, and the bytes that it has made disks read or write. Thread: loop */
    void (*get_usage)(void *arg, uint64_t *ret_cpu_us, uint64_t *ret_disk_bytes);

    /* Returns counters of all connections. Thread: any */
    void (*link_stats)(void *arg, struct node_link_stats *ret);

    /* Saves the alarms that outlive a restart, replacing the earlier ones; text is borrowed for the
     * call. Thread: disk, or loop when the node fails */
    enum err (*save_alarms)(void *arg, struct bytes text, struct why *why);

    /* Creates the ballast file with this size, or removes it (0). Thread: disk
     * Errors: ERR_DISK_FULL  there is no space for it now
     *         others         the file system does not support it */
    enum err (*set_ballast)(void *arg, uint64_t bytes, struct why *why);

    /* Sleeps for a moment, because a write waits for disk space. Returns false if it must fail instead: the process is
     * stopping, or this world cannot sleep. Thread: disk */
    bool (*wait_for_space)(void *arg);

    /* Called once if the node cannot continue, for example after a failed write. The process must end.
     * The node does nothing after this call. Thread: loop */
    void (*fatal)(void *arg, enum err err, const char *text);
};

#endif
