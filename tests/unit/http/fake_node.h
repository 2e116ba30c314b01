/* SPDX-License-Identifier: Apache-2.0 */
/* A simulated node for tests of src/http. It implements the functions of node/node.h in memory,
 * with one thread that answers calls as the real event loop does. It has one member, and no disk or
 * Raft. Tests can make calls fail, delay answers, and let another node read. */
#ifndef TESTS_HTTP_FAKE_NODE_H
#define TESTS_HTTP_FAKE_NODE_H

#include "node/node.h"

enum { FAKE_SLOTS = 16 };

struct node *fake_node_new(void);
void fake_node_free(struct node *node);
/* Makes all calls of this kind fail with err. OK ends this. leader: the leader that they report. */
void fake_node_fail(struct node *node, enum node_call_kind kind, enum err err, node_id leader);
/* From now on, only local reads succeed, as on a node that reaches no leader. */
void fake_node_cut_off(struct node *node);
/* Makes all calls for this slot fail with err. OK ends this. */
void fake_node_fail_slot(struct node *node, uint32_t slot, enum err err);
void fake_node_finish_jobs(struct node *node); /* all delete jobs are done, and purged everywhere */
/* Makes node_call_start itself fail. */
void fake_node_refuse(struct node *node, enum err err);
uint64_t fake_node_refused_early(struct node *node); /* number of sends refused before their body was read */
/* Delays all answers. */
void fake_node_delay(struct node *node, uint32_t delay_ms);
/* Makes each delete command delete only its first range, as the real node does with many. After `parts` of them, the
 * next command is refused. */
void fake_node_cut_deletes(struct node *node, uint32_t parts);
/* Each delete command finds its channel forgotten, although the read before it has found messages. */
void fake_node_forget_before_deletes(struct node *node);
/* Makes reads of this node's store wait until this ends, as if the disk hung and nothing were in memory. */
void fake_node_hold(struct node *node, bool holds);
uint32_t fake_node_held(struct node *node);               /* how many are waiting */
void fake_node_set_slow(struct node *node, bool is_slow); /* raises the alarm slow_disk */
uint64_t fake_node_watched(void); /* a bit for each reader that this process has given to node_watch_read_thread */
/* The next command is applied, but the test must end its call. It gets that from fake_node_stalled (NULL: not yet). */
void fake_node_stall_command(void);
struct node_call *fake_node_stalled(void);
void fake_node_end_call(struct node_call *call);
/* Adds a second replica that has applied up to this index; 0: none. */
void fake_node_set_follower(struct node *node, raft_index applied_index);
/* Adds a third replica. In each slot, both followers lack `count` deletes. */
void fake_node_set_pending_deletes(struct node *node, uint64_t count);
/* The follower no longer answers. The leader still knows what it has applied. */
void fake_node_silence_follower(struct node *node);
/* Sets the leader of all slots (default 1, this node). */
void fake_node_set_slot_leader(struct node *node, node_id leader);
/* Makes this node's store unreadable, so that node `id` reads for it. 0 ends this. */
void fake_node_read_elsewhere(struct node *node, node_id id);
/* Sets whether the replicas may have missed deletes (node_is_current). */
void fake_node_set_stale(struct node *node, bool is_stale);
/* Sets the only consumer, which no command changes. Its strings and indexes are borrowed. */
void fake_node_set_consumer(struct node *node, const struct consumer_state *consumer);
/* Sets the record of backups and old data, which no command changes. Its indexes are borrowed. */
void fake_node_set_outside(struct node *node, struct outside outside);
void fake_node_purge_deletes(struct node *node); /* all single deletes then count as purged everywhere */
void fake_node_set_replaying(struct node *node, uint32_t slots);
void fake_node_set_full(struct node *node, uint32_t slots);            /* refuse appends */
uint64_t fake_node_started(struct node *node);                         /* number of calls, also those in progress */
uint64_t fake_node_commands(struct node *node);                        /* number of commands that were applied */
void fake_node_add_channel(struct node *node, struct channel channel); /* without messages */
uint64_t fake_node_take_listed(struct node *node); /* channels that lists have read since the last call */

struct blob *fake_placement(void); /* fake_cluster.c: the answer of MEMBER and PLACEMENT calls */

#endif
