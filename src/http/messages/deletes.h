/* SPDX-License-Identifier: Apache-2.0 */
/* The parser of `before`, shared by deletes in one channel (deletes.c) and by selectors (selector.c). Thread: the
 * request's. */
#ifndef HTTP_DELETES_H
#define HTTP_DELETES_H

#include "http/request/request.h"

/* Parses `before`, a time or a duration before now, into milliseconds since 1970.
 * Errors: ERR_BAD_PARAMETER; ERR_UNREADY it is a duration, and the cluster's clock is not trusted now (node_ago_ms) */
MUST_USE enum err deletes_read_before(const struct request *req, struct bytes text, uint64_t *ret_ms, struct why *why);

#endif
