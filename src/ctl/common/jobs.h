/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: operations that run on a node as jobs (/v1/jobs). Thread: main. */
#ifndef CTL_JOBS_H
#define CTL_JOBS_H

#include "ctl/common/command.h"

/* Starts a job by sending a request, and shows its progress until it ends. Frees `body`, which may be NULL. *ret_job
 * must be NULL at first. It is set to the ended job, which the caller frees. With --no-wait, only prints the job's
 * id, and *ret_job stays NULL.
 * Returns the exit codes of ctl_job_follow, or CTL_NOT_YET if the servers stop answering after the job has started. */
int ctl_job_run(struct ctl *ctl, enum client_method method, const char *path, json_t *body, json_t **ret_job);
/* Polls the job at the URL path `path`, and shows its progress until it ends. Then sets *ret_job to the job, which the
 * caller frees. Returns CTL_OK if the job is done, and CTL_REFUSED if it has ended otherwise, such as by failing.
 * *ret_job is left unchanged if a request fails, or if --wait runs out (CTL_NOT_YET). Prints errors. */
int ctl_job_follow(struct ctl *ctl, const char *path, json_t **ret_job);
/* Converts the "progress" of a running job, a fraction from 0 to 1, to percent. Returns 0 if the job is not running or
 * reports no progress. Callers should not display 0, because it need not mean that nothing was done: a delete job
 * reports no progress while a node is down, although the other nodes delete the messages. */
int ctl_job_percent(const json_t *job);

/* Appends " since TIME" and " before TIME", if the job deletes only the messages of such a period. */
void ctl_append_period(const json_t *job, struct buf *out);

int ctl_run_job_list(struct ctl *ctl);

int ctl_run_job_show(struct ctl *ctl);

int ctl_run_job_cancel(struct ctl *ctl);

/* If the job is a check, the exit code is the one that `check` would give. */
int ctl_run_job_wait(struct ctl *ctl);

#endif
