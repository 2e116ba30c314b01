/* SPDX-License-Identifier: Apache-2.0 */
/* Grants memory to the budgets of requests, out of the memory for all of them. Which memory that is depends on the
 * caller (enum caller_kind):
 *
 *   client     `http.max_inflight_bytes`
 *   operator   HTTP_OPERATOR_BYTES for all operators, whatever others use; beyond that, as a client
 *   anonymous  HTTP_ANONYMOUS_BYTES for all of them. They use nothing of the other two
 *
 * The first HTTP_KEPT_BYTES of a budget belong to the connection, and count in none of these.
 *
 * Thread: the one that has the request. */
#ifndef HTTP_INFLIGHT_H
#define HTTP_INFLIGHT_H

#include "http/request/internal/exchange.h"

/* Returns the most bytes that this request can be granted. */
uint64_t inflight_request_max(const struct exchange *ex);
/* The function `extend` of an exchange's budget. It refuses nothing once the request may have changed data, because the
 * client must then learn the outcome.
 * Errors: ERR_TOO_LARGE  total_bytes is above inflight_request_max
 *         ERR_BUSY       other requests leave too little */
MUST_USE enum err inflight_extend(struct budget *budget, uint64_t total_bytes, struct why *why);
/* Before a wait, grants the memory that the request needs for it. This is for a request that may have changed data. It
 * keeps that until its reply. Errors: ERR_OUTCOME_UNKNOWN in place of those of inflight_extend */
MUST_USE enum err inflight_cover_wait(struct exchange *ex, struct why *why);
/* Sets the granted memory to what the request uses or has reserved, and forgets a refusal. Call it when the request has
 * freed what it can, before each wait and at its end. */
void inflight_settle(struct exchange *ex);

#endif
