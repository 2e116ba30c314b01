/* SPDX-License-Identifier: Apache-2.0 */
/* Jobs that delete the messages that a selector matches, named "delete-<16 hex digits>". Every slot stores its part of
 * such a job in its replicated state, so any node can report the job, even after a restart. Thread: the request's. */
#ifndef HTTP_DELETE_JOBS_H
#define HTTP_DELETE_JOBS_H

#include "http/request/request.h"

enum { DELETE_JOBS_DIGITS = 16 };

struct command;
/* What delete_jobs_begin has done. */
struct delete_job_start {
    bool is_repeated;             /* an earlier request has begun the job, at least in some slots */
    bool has_sent;                /* this one has sent it to the slots */
    struct bytes unmatched_users; /* as the job has stored them, so perhaps those of the earlier request */
};
typedef void delete_job_begun(struct request *req, struct delete_job_start start);
/* Sends the command that begins a job (DELETE_JOB_BEGIN) to slot 0, which may refuse it, and then to the other slots.
 * Then runs `next` with the caller's req->state, or replies with an error. With may_be_retry, it first looks the job
 * up, and sends nothing if all slots already have it. Unless `refusal` is NULL, it only continues a job that has begun,
 * and otherwise replies with that error. It and the strings of command must live as long as the request. */
void delete_jobs_begin(struct request *req, const struct command *command, bool may_be_retry, const struct why *refusal,
                       delete_job_begun *next);
/* Records in slot 0 that all slots have these jobs (DELETE_JOB_SPREAD). Until then, it lists each as one that some slot
 * may lack. Then runs `next` with the caller's req->state. `ids` must stay valid until then. */
void delete_jobs_record_spread(struct request *req, const struct bytes *ids, uint32_t count, request_handler *next);
/* Likewise, but cancels the jobs in all slots. Replies with an error if a slot fails. */
void delete_jobs_send_cancel(struct request *req, const struct bytes *ids, uint32_t count, request_handler *next);

#endif
