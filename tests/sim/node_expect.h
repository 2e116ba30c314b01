/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_NODE_EXPECT_H
#define SIM_NODE_EXPECT_H

#include "node_sim.h"

enum { CONVERGE_TICKS = 900 }; /* for commands that end all faults */

/* Records a failed expectation. Returns STEP_FAILED. */
enum step step_fail(struct world *world, const char *format, ...) PRINTF_LIKE(2, 3);
enum step verb_expect(struct world *world, const struct words *words);
enum step verb_serve(struct world *world, const struct words *words);
/* Ends all faults, then waits without a request until everything that is due is done. */
enum step verb_quiet(struct world *world, const struct words *words);
/* Ends all faults, then fills all disks: appends must be refused, deletes and reads answered. */
enum step verb_serve_full(struct world *world, const struct words *words);
/* Starts nodes that are down, and restarts those that failed or are draining. False: one does not start. */
bool world_restart_all(struct world *world);
/* rolling [down=MS] [kill=1]: all faults end. Then each member is restarted as soon as all are ready. (node_rolling.c) */
enum step verb_rolling(struct world *world, const struct words *words);
enum step expect_ready(struct world *world, const struct words *words); /* expect ready N [no] */
/* sick N|all ...: all faults end, and then one lasts for a while. (node_sick.c) */
enum step verb_sick(struct world *world, const struct words *words);
/* hot network|cpu|disk ...: all faults end, and then one channel exhausts that on equal machines. (node_sick.c) */
enum step verb_hot(struct world *world, const struct words *words);
/* expect degraded N CAUSE, with a cause of node_cause_slug */
enum step expect_degraded(struct world *world, struct machine *machine, const struct words *words);
/* expect sender N channel user active|idle|none: the user's row in N's own store. (node_senders.c) */
enum step expect_sender(struct world *world, struct machine *machine, const struct words *words);
bool world_heal_all(struct world *world); /* ends all faults, and starts all nodes; false: one does not start */
/* Ends all faults, then checks that a consistency check finds a new one. */
enum step verb_audit(struct world *world, const struct words *words);
/* Waits until all replicas are at the same index with the same digest. */
enum step wait_all_equal(struct world *world, uint64_t within_ticks);
/* Ends all faults, restarts stopped nodes, and expects all nodes to answer and become equal. */
enum step world_converge(struct world *world, uint64_t within_ticks);
/* Ends all faults, then lets weeks pass: no certificate keeps an old delete record for ever. */
enum step verb_outlast(struct world *world, const struct words *words);
/* Whether the slot has a job or an erasure without a proof. (node_progress.c) */
bool lacks_proof(struct machine *machine, slot_id slot);
/* I54, and says why. A record that a certificate can keep counts only up to due_to[slot]. (node_progress.c) */
bool keeps_old_delete_records(struct world *world, const raft_index due_to[WORLD_SLOTS_MAX], struct why *why);

#endif
