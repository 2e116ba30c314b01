/* SPDX-License-Identifier: Apache-2.0 */
/* Counts the memory of all requests: bodies as they arrive, what handlers read, and replies until the client has taken
 * them. Above the limit, requests get 503 and streams wait. The limit depends on the caller (enum caller_kind):
 *
 *   client     `http.max_inflight_bytes`
 *   operator   HTTP_OPERATOR_BYTES for all operators, whatever others use; beyond that, as a client
 *   anonymous  HTTP_ANONYMOUS_BYTES for all of them. They use nothing of the other two
 *
 * Thread: the request's. */
#ifndef HTTP_INFLIGHT_H
#define HTTP_INFLIGHT_H

#include "http/request/internal/exchange.h"

/* Sets the number of bytes that this request uses, regardless of the limit. 0: it has ended. */
void inflight_set(struct exchange *ex, uint64_t bytes);
/* Raises the memory that is counted for the request to `bytes`, if the limit allows that; never lowers it. With 0, only
 * checks whether any memory is left. After an error, nothing has changed.
 * Errors: ERR_BUSY  other requests leave too little */
MUST_USE enum err inflight_raise_to(struct exchange *ex, uint64_t bytes, struct why *why);

#endif
