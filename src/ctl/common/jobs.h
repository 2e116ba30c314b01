/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: operations that run on a node as jobs (/v1/jobs). Thread: main. */
#ifndef CTL_JOBS_H
#define CTL_JOBS_H

#include "ctl/common/command.h"

/* Sends a request that starts a job, and frees its JSON body, which may be NULL. With --no-wait, prints the job's id
 * and leaves *ret_job NULL; otherwise follows the job like ctl_job_follow. If the job has started and then no server
 * answers, prints an error and returns CTL_NOT_YET. */
int ctl_job_run(struct ctl *ctl, enum client_method method, const char *path, json_t *body, json_t **ret_job);
/* Shows the progress of the job at path until it ends, and sets *ret_job to the ended job, which the caller frees.
 * Returns CTL_NOT_YET if --wait runs out first. Prints an error and returns CTL_REFUSED if the job failed or was
 * cancelled. */
int ctl_job_follow(struct ctl *ctl, const char *path, json_t **ret_job);
/* Returns how far a job is, in percent. Returns 0 if the job does not run, or has no progress to show. A delete job
 * shows no progress while a node is down, although the other nodes delete the messages. */
int ctl_job_percent(const json_t *job);

int ctl_run_job_list(struct ctl *ctl);
int ctl_run_job_show(struct ctl *ctl);
int ctl_run_job_cancel(struct ctl *ctl);
int ctl_run_job_wait(struct ctl *ctl);

#endif
