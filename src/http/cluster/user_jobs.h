/* SPDX-License-Identifier: Apache-2.0 */
/* Jobs that delete the messages of a selection, named "user-<16 hex digits>". Every slot has its part of such a job in its
 * replicated state. Any node can therefore report them, also after a restart. Thread: the request's. */
#ifndef HTTP_USER_JOBS_H
#define HTTP_USER_JOBS_H

#include "http/request/request.h"

enum { USER_JOBS_DIGITS = 16 };

struct command;
/* Begins the job of a BEGIN command in all slots, unless they have it already. Then runs next, or replies with an error.
 * command must live as long as the request. Uses req->state. */
void user_jobs_continue(struct request *req, const struct command *command, request_handler *next);
/* Asks each node of the cluster for its part of the certificate of the job req->name. next finds the answers in req->calls. */
void user_jobs_ask_nodes(struct request *req, const struct node_cluster *cluster, request_handler *next);
/* Why such a call has failed. The text lives as long as the call. */
const char *user_jobs_why_unsigned(struct request *req, const struct node_call *call);
struct confirmations;
typedef void user_job_handler(struct request *req, const struct confirmations *confirmations);
/* Runs next with the consumers of the job req->name, which are in the request's arena. Replies with an error instead if
 * they cannot be read, or if there is no such job that the caller may see. Uses req->state. */
void user_jobs_read_confirmations(struct request *req, user_job_handler *next);

#endif
