/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the framing of stream events for tail.c and feed.c, as Server-Sent Events or NDJSON (events.h). */
#include "http/messages/events.h"

#include "http/request/reply.h"
#include "sys/log.h"

void events_start(struct request *req, request_stream_more *more, void *state)
{
    reply_header(req, "X-Accel-Buffering", "no"); /* for nginx */
    request_stream(req, req->accepts, more, state);
}

void events_write_retry(struct request *req)
{
    if (req->accepts == MEDIA_EVENTS)
        buf_append_string(&req->out, "retry: 1000\n\n");
}

/* Writes text between two fixed strings, or nothing at all if text is empty. */
static void write_unless_empty(struct buf *out, const char *before, struct bytes text, const char *after)
{
    if (text.len == 0)
        return;
    buf_append_string(out, before);
    buf_append_bytes(out, text);
    buf_append_string(out, after);
}

struct buf *event_begin(struct request *req, const char *name, struct bytes id)
{
    struct buf *out = &req->out;
    if (req->accepts == MEDIA_EVENTS) {
        write_unless_empty(out, "id: ", id, "\n");
        write_unless_empty(out, "event: ", bytes_of_string(name), "\ndata: ");
    } else {
        write_unless_empty(out, "{\"event\":\"", bytes_of_string(name), "\",");
        write_unless_empty(out, "\"id\":\"", id, "\",");
        buf_append_string(out, "\"data\":");
    }
    return out;
}

void event_end(struct request *req)
{
    buf_append_string(&req->out, req->accepts == MEDIA_EVENTS ? "\n\n" : "}\n");
}

enum stream_next events_fail(struct request *req, enum err err, const struct why *why)
{
    if (err_kind(err) == ERR_KIND_REFUSED) /* temporary, such as a busy server or a missing leader */
        return STREAM_ENDS;
    log_every(/* ms */ 100, LOG_LEVEL_ERROR, "http", "a stream of events failed", "code=%s why=%s " ORIGIN_FIELDS,
              err_slug(err), LOG_QUOTED(reply_loggable_why(err, why->text)), ORIGIN_ARGS(req->id, req->trace));
    return STREAM_BREAKS;
}
