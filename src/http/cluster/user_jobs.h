/* SPDX-License-Identifier: Apache-2.0 */
/* Jobs that delete the messages of a user or a selector, named "user-<16 hex digits>". Every slot stores its part of
 * such a job in its replicated state, so any node can report the job, even after a restart. Thread: the request's. */
#ifndef HTTP_USER_JOBS_H
#define HTTP_USER_JOBS_H

#include "http/request/request.h"

enum { USER_JOBS_DIGITS = 16 };

struct command;
/* Sends the command that begins a job (USER_DELETION_BEGIN) to all slots, unless all of them have that job already.
 * Then runs next, or replies with an error. command must live as long as the request. Uses req->state. */
void user_jobs_continue(struct request *req, const struct command *command, request_handler *next);
/* Asks each node of the cluster for its signed statement for the certificate of erasure of the job req->name. next
 * finds the answers in req->calls. */
void user_jobs_ask_nodes(struct request *req, const struct node_cluster *cluster, request_handler *next);
/* Returns why a call of user_jobs_ask_nodes has failed. The text lives as long as the call. */
const char *user_jobs_why_unsigned(struct request *req, const struct node_call *call);
struct confirmations;
typedef void user_job_handler(struct request *req, const struct confirmations *confirmations);
/* Finds out which consumers have confirmed the job req->name, and passes that to next, in the request's arena.
 * Replies with an error instead if the consumers cannot be read, or if there is no such job that the caller may see.
 * Uses req->state. */
void user_jobs_read_confirmations(struct request *req, user_job_handler *next);

#endif
