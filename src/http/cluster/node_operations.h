/* SPDX-License-Identifier: Apache-2.0 */
/* Operations on the cluster's nodes, shown as jobs. Thread: the request's. */
#ifndef HTTP_NODE_OPERATIONS_H
#define HTTP_NODE_OPERATIONS_H

#include "http/request/request.h"

#define NODE_OPERATION_PREFIX "members-"

/* Returns the id of the operation with this revision, in the request's arena. */
const char *node_operations_id(struct request *req, uint64_t revision);
/* Starts a PLACEMENT call, and runs next when it has ended. */
void node_operations_ask(struct request *req, request_handler *next);
/* Takes the answer of a PLACEMENT or MEMBER call. The caller frees it with free(). Replies with a problem and returns
 * NULL if the call has failed or its answer is invalid. */
struct node_placement *node_operations_take(struct request *req);
/* The revision of the member table in such an answer, which stays in the request. */
uint64_t node_operations_revision(const struct request *req);

#endif
