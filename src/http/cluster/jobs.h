/* SPDX-License-Identifier: Apache-2.0 */
/* Helpers for handlers that start a job, on this node or on another. Implemented in jobs.c and node_jobs.c.
 * Thread: the request's. */
#ifndef HTTP_JOBS_H
#define HTTP_JOBS_H

#include "http/request/request.h"

struct jvalue;

/* Sets the Location header of the reply to /v1/jobs/<id>. */
void jobs_set_location(struct request *req, const char *id);
/* Replies with 202 Accepted, the id of a job that has begun, and its Location. */
void jobs_reply_accepted(struct request *req, const char *id);
/* If the body's "node" names another node, asks that node to start the job (`what` and `text` are as for
 * jobs_prepare_ask), and returns true; this function then also takes care of the reply. Returns false if the caller
 * must start the job on this node. Also returns false if "node" is invalid, with the error in *ret_err and why. */
bool jobs_begin_elsewhere(struct request *req, const struct jvalue *body, enum node_question what, struct bytes text,
                          enum err *ret_err, struct why *why);
/* Initialises call as a JOB call, which asks `node` to start, show, or cancel a job, or for anything else that enum
 * node_question lists. `text` is the argument of `what`, such as the id of a job. */
void jobs_prepare_ask(struct request *req, struct node_call *call, node_id node, enum node_question what,
                      struct bytes text);

/* Returns whether id is "delete-" followed by DELETE_JOBS_DIGITS hex digits in lower case. */
bool jobs_is_delete_job_id(struct bytes id);

#endif
