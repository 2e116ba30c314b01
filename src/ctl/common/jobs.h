/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: operations that run on a node as jobs (/v1/jobs). Thread: main. */
#ifndef CTL_JOBS_H
#define CTL_JOBS_H

#include "ctl/common/command.h"

/* Starts a job with a request, whose JSON body may be NULL, and is freed. With --no-wait, prints its id and leaves *ret_job
 * NULL; otherwise follows it like ctl_job_follow. CTL_NOT_YET, with a message, if no server answers any more. */
int ctl_job_run(struct ctl *ctl, enum client_method method, const char *path, json_t *body, json_t **ret_job);
/* Shows the progress of the job at path until it ends, for at most --wait if given (then CTL_NOT_YET).
 * *ret_job is the ended job, which the caller frees. CTL_REFUSED, with a message, if the job failed or
 * was cancelled. */
int ctl_job_follow(struct ctl *ctl, const char *path, json_t **ret_job);

int ctl_run_job_list(struct ctl *ctl);
int ctl_run_job_show(struct ctl *ctl);
int ctl_run_job_cancel(struct ctl *ctl);
int ctl_run_job_wait(struct ctl *ctl);

#endif
