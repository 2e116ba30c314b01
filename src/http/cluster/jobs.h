/* SPDX-License-Identifier: Apache-2.0 */
/* Functions for handlers that start a job or ask another node. Thread: the request's. */
#ifndef HTTP_JOBS_H
#define HTTP_JOBS_H

#include "http/request/request.h"

struct jvalue;

/* Sets the header Location of the reply. */
void jobs_set_location(struct request *req, const char *id);
/* Replies with 202 and the job's location. */
void jobs_accept(struct request *req, const char *id);
/* If the body's "node" is another node, starts the job there and replies. Returns false if the job
 * must be started on this node, or if *ret_err and why have an error. */
bool jobs_begin_elsewhere(struct request *req, const struct jvalue *body, enum node_job_ask what, struct bytes text,
                          enum err *ret_err, struct why *why);
/* Initialises call as a question to another node. */
void jobs_prepare_ask(struct request *req, struct node_call *call, node_id node, enum node_job_ask what,
                      struct bytes text);

#endif
