/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the placement from the leader of slot 0. node_operations.c uses the placement to show membership changes as
 * jobs; nodes.c uses it too. Thread: the one that handles the request. */
#ifndef HTTP_NODE_OPERATIONS_H
#define HTTP_NODE_OPERATIONS_H

#include "http/request/request.h"

#define NODE_OPERATION_PREFIX "members-"

/* Returns the job id of an operation: "members-" and its revision of the member table. The string is in the request's
 * arena. */
const char *node_operations_id(struct request *req, uint64_t revision);
/* Asks the leader of slot 0 for the placement, and runs next when the answer or an error is in req->call. */
void node_operations_fetch_placement(struct request *req, request_handler *next);
/* Returns the placement that a finished PLACEMENT or MEMBER call (req->call) has answered. The caller frees it with
 * free(). Replies with a problem and returns NULL if the call has failed or its answer is invalid. */
struct node_placement *node_operations_take_placement_or_reply(struct request *req);
/* Returns the revision of the member table in the answer of req->call, or 0 if the answer is not a valid placement.
 * The answer stays in req->call. */
uint64_t node_operations_answered_revision(const struct request *req);

#endif
