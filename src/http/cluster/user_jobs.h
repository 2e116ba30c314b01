/* SPDX-License-Identifier: Apache-2.0 */
/* Jobs that delete the messages of a selection, named "user-<16 hex digits>". Every slot has its part of such a job in its
 * replicated state. Any node can therefore report them, also after a restart. Thread: the request's. */
#ifndef HTTP_USER_JOBS_H
#define HTTP_USER_JOBS_H

#include "http/request/request.h"

enum { USER_JOBS_DIGITS = 16 };

void user_jobs_name(char ret_id[NODE_JOB_ID_BYTES]); /* makes an id for a new job */
struct confirmations;
typedef void user_job_handler(struct request *req, const struct confirmations *confirmations);
/* Runs next with the consumers of the job req->name, which are in the request's arena. Replies with an error instead if
 * they cannot be read, or if there is no such job that the caller may see. Uses req->state. */
void user_jobs_read_confirmations(struct request *req, user_job_handler *next);

#endif
