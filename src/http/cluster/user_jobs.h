/* SPDX-License-Identifier: Apache-2.0 */
/* Jobs that delete the messages of a selection, named "user-<16 hex digits>". Every slot has its part of such a job in its
 * replicated state. Any node can therefore report them, also after a restart. Thread: the request's. */
#ifndef HTTP_USER_JOBS_H
#define HTTP_USER_JOBS_H

#include "http/request/request.h"

enum { USER_JOBS_DIGITS = 16 };

void user_jobs_name(char ret_id[NODE_JOB_ID_BYTES]); /* makes an id for a new job */
/* Runs next if the caller may see the job req->name. Otherwise replies as if there were no such job. Uses req->state. */
void user_jobs_check_access(struct request *req, request_handler *next);

#endif
