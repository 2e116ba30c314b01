/* SPDX-License-Identifier: Apache-2.0 */
/* Changes the record of the copies outside the cluster (base/outside.h). Private to this directory.
 * Thread: the request's. */
#ifndef HTTP_OUTSIDE_H
#define HTTP_OUTSIDE_H

#include "base/outside.h"
#include "http/request/json_fields.h"

/* Checks that the cluster_id in the body is that of this cluster, so that what a client knows about the copies of
 * another cluster does not count. Errors: ERR_BAD_PARAMETER, ERR_CONFLICT, and those of a node that is no member */
MUST_USE enum err outside_check_cluster_id(struct request *req, const struct jvalue *body, struct why *why);
/* Sends the change to slot 0 with req->call, and then runs next. Replies with an error instead if the cluster's feature
 * level has no such record. */
void outside_send(struct request *req, const struct outside_change *change, request_handler *next);

/* Reads the member `place`, which may be absent, as struct outside has it. Errors: ERR_BAD_PARAMETER */
MUST_USE enum err outside_parse_place(const struct jvalue *body, uint64_t *ret, struct why *why);

#endif
