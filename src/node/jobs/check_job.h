/* SPDX-License-Identifier: Apache-2.0 */
/* The job of node_start_check: the replicas of one slot, or of all slots, read their rows back. Thread: loop. */
#ifndef NODE_CHECK_JOB_H
#define NODE_CHECK_JOB_H

struct node;
struct check_jobs;

struct check_jobs *check_jobs_new(void);
void check_jobs_free(struct check_jobs *checks); /* all calls of the job must have ended */
void check_job_turn(struct node *node);          /* each turn: starts or continues the job */
void check_job_each_second(struct node *node);   /* each second: queues the periodic job when it is due */

#endif
