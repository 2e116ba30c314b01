/* SPDX-License-Identifier: Apache-2.0 */
/* Jobs that delete the messages that a selector matches, named "delete-<16 hex digits>". Every slot stores its part of
 * such a job in its replicated state, so any node can report the job, even after a restart. Thread: the request's. */
#ifndef HTTP_DELETE_JOBS_H
#define HTTP_DELETE_JOBS_H

#include "http/request/request.h"

enum { DELETE_JOBS_DIGITS = 16 };

struct command;
/* The handler that runs after delete_jobs_begin. is_repeated is true if an earlier request has begun the job, at
 * least in some slots. unmatched_users is what the job has stored, which is then that of the earlier request. */
typedef void delete_job_begun(struct request *req, bool is_repeated, struct bytes unmatched_users);
/* Sends the command that begins a job (DELETE_JOB_BEGIN) to slot 0, which may refuse it, and then to the other slots.
 * Then runs `next` with the caller's req->state, or replies with an error. With may_be_retry, it first looks the job
 * up, and sends nothing if all slots already have it. Unless `refusal` is NULL, it only continues a job that has begun,
 * and otherwise replies with that error. It and the strings of command must live as long as the request. */
void delete_jobs_begin(struct request *req, const struct command *command, bool may_be_retry, const struct why *refusal,
                       delete_job_begun *next);

#endif
