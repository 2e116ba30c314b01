/* SPDX-License-Identifier: Apache-2.0 */
/* The origin of a request, which every node that handles it writes to its log: the request id, and the
 * client's trace id (W3C Trace Context). Thread: any. */
#ifndef BASE_ORIGIN_H
#define BASE_ORIGIN_H

#include "base/bytes.h"

enum { ORIGIN_ID_MAX_BYTES = 64, ORIGIN_TRACE_BYTES = 32 };

/* Format and arguments for the last fields of a log line. id and trace are strings, "" if unknown. */
#define ORIGIN_FIELDS "request_id=%s%s%s"
#define ORIGIN_ARGS(id, trace) (id)[0] == '\0' ? "-" : (id), (trace)[0] == '\0' ? "" : " trace_id=", (trace)

/* Whether text is a valid request id: 1 to 64 characters of A-Z, a-z, 0-9, '.', '_' and '-'. */
bool origin_is_request_id(struct bytes text);
/* Whether text is a valid trace id: 32 lower-case hex digits that are not all 0. */
bool origin_is_trace(struct bytes text);
/* Copies the trace id of a `traceparent` header. Returns false, and "", if the header is invalid; the
 * specification says to ignore it then. Accepts later versions of the header. */
bool origin_read_traceparent(struct bytes header, char ret_trace[ORIGIN_TRACE_BYTES + 1]);

#endif
