/* SPDX-License-Identifier: Apache-2.0 */
/* Jobs that delete the messages that a selector matches, named "delete-<16 hex digits>". Every slot stores its part of
 * such a job in its replicated state, so any node can report the job, even after a restart. Thread: the request's. */
#ifndef HTTP_DELETE_JOBS_H
#define HTTP_DELETE_JOBS_H

#include "http/request/request.h"

enum { DELETE_JOBS_DIGITS = 16 };

struct command;
/* Sends the command that begins a job (DELETE_JOB_BEGIN) to slot 0, which may refuse it, and then to the other slots. Then
 * runs next, or replies with an error. may_be_known: the request may be a retry, which sends nothing if all slots have the
 * job. The strings of command must live as long as the request. Uses req->state. */
void delete_jobs_begin(struct request *req, const struct command *command, bool may_be_known, request_handler *next);
/* Asks each node of the cluster for its signed statement for the certificate of erasure of the job req->name. next
 * finds the answers in req->calls. */
void delete_jobs_ask_nodes(struct request *req, const struct node_cluster *cluster, request_handler *next);
/* Returns why a call of delete_jobs_ask_nodes has failed. The text lives as long as the call. */
const char *delete_jobs_why_unsigned(struct request *req, const struct node_call *call);
struct confirmations;
typedef void delete_job_handler(struct request *req, const struct confirmations *confirmations);
/* Finds out which consumers have confirmed the job req->name, and passes that to next, in the request's arena.
 * Replies with an error instead if the consumers cannot be read, or if there is no such job that the caller may see.
 * Uses req->state. */
void delete_jobs_read_confirmations(struct request *req, delete_job_handler *next);

#endif
