/* SPDX-License-Identifier: Apache-2.0 */
/* Logs one line for each slow or failed request, which names the cause (docs/guides/slow.md). Thread: any. */
#ifndef HTTP_SLOW_LOG_H
#define HTTP_SLOW_LOG_H

#include "http/request/request.h"

/* Ends the request's timing, and logs the request if it was slow or has failed. Call it once: when the reply is ready,
 * or when the connection has ended without one. */
void slow_log_request(struct request *req, uint64_t now_us);
/* Logs a stream that was cut because the server stops. Streams log their other errors themselves. */
void slow_log_stopped_stream(const struct request *req, uint64_t now_us);

#endif
