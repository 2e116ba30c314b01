/* SPDX-License-Identifier: Apache-2.0 */
/* Formats the events of tails and feeds as Server-Sent Events or as NDJSON, whichever the client accepts. Thread: the
 * request's. */
#ifndef HTTP_EVENTS_H
#define HTTP_EVENTS_H

#include "http/request/request.h"

enum { EVENTS_ALIVE_MS = 15000 }; /* a stream sends an event at least this often */

/* Begins a streamed reply, with the headers that keep proxies from buffering it. `more` is called to write each part
 * (see request_stream). */
void events_start(struct request *req, request_stream_more *more, void *state);
/* Writes the reconnection delay for a browser's EventSource. Call it before the first event. */
void events_write_retry(struct request *req);
/* Writes the start of an event to req->out, and returns that buffer. The caller appends one JSON object as the event's
 * data, and calls event_end. id is written without escaping; if it is empty, the event has no id. */
struct buf *event_begin(struct request *req, const char *name, struct bytes id);

/* Ends the event that event_begin has begun. */
void event_end(struct request *req);
/* Returns how a stream ends after an error: cleanly if the error is temporary, otherwise broken off and logged. The
 * client can continue with another request. */
enum stream_next events_fail(struct request *req, enum err err, const struct why *why);

#endif
