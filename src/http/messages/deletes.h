/* SPDX-License-Identifier: Apache-2.0 */
/* What several kinds of delete requests share. Thread: the request's. */
#ifndef HTTP_DELETES_H
#define HTTP_DELETES_H

#include "http/request/request.h"

/* Reads `before`: a time, or a duration before now. 
 * Errors: ERR_BAD_PARAMETER; ERR_UNREADY  a duration, while nothing may expire */
MUST_USE enum err deletes_read_before(const struct request *req, struct bytes text, uint64_t *ret_ms, struct why *why);

#endif
