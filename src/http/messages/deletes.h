/* SPDX-License-Identifier: Apache-2.0 */
/* The parser of `since` and `before`, shared by deletes in one channel (deletes.c) and by selectors (selector.c).
 * Thread: the request's. */
#ifndef HTTP_DELETES_H
#define HTTP_DELETES_H

#include "http/request/request.h"
#include "text/jvalue.h"

/* Reads the members `since` and `before` of a body as milliseconds since 1970. Each is a time, or a duration before now.
 * The result is 0 only for a member that is absent.
 * Errors: ERR_BAD_PARAMETER; ERR_UNREADY one is a duration, and deletes lag (node_hiding) */
MUST_USE enum err deletes_read_times(const struct request *req, const struct jvalue *body, uint64_t *ret_since_ms,
                                     uint64_t *ret_before_ms, struct why *why);

#endif
