/* SPDX-License-Identifier: Apache-2.0 */
/* The backups of all nodes. Thread: the request's. */
#ifndef HTTP_BACKUPS_H
#define HTTP_BACKUPS_H

#include "http/request/request.h"

/* Reads a node's list of backups into the arena of the request, and frees the answer. If the node did not answer,
 * call->err is set and the list is empty. */
struct node_backups backups_take_answer(struct request *req, struct node_call *call);

#endif
