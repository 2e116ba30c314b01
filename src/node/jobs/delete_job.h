/* SPDX-License-Identifier: Apache-2.0 */
/* The jobs that delete the messages of a selector. They are rows of the slots, not of the table in jobs.h, so they
 * survive restarts. Thread: loop. */
#ifndef NODE_DELETE_JOB_H
#define NODE_DELETE_JOB_H

#include "node/node.h"

struct group;

struct delete_jobs_work *delete_jobs_new(uint32_t slots);

/* No lookup may be queued or running. */
void delete_jobs_free(struct delete_jobs_work *work, uint32_t slots);
/* Call it once a second: makes the next turn check all slots for work. */
void delete_jobs_each_second(struct node *node);
/* Reports the running jobs of a slot that this node leads to *ret, which keeps the most overdue one. */
void delete_jobs_get_overdue(const struct group *group, struct node_metrics *ret);
/* Drives the delete jobs. Call it in each turn. It starts the next background search for something to delete, and
 * proposes the END command of finished jobs. */
void delete_jobs_turn(struct node *node);
/* Keeps the leader's lists of running jobs up to date. Call it when a DELETE_JOB command, which begins or ends a
 * job, was applied at `index`. encoded is the command, or NULL if it is no longer in memory. */
void delete_job_changed(struct group *group, raft_index index, const struct blob *encoded,
                        const struct msg_result *result);

#endif
