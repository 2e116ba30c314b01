/* SPDX-License-Identifier: Apache-2.0 */
/* Maps errors to HTTP statuses, and writes replies and problem bodies into the request (reply.h). The server sends
 * them when the handler has returned. */
#include "http/request/reply.h"

#include <stdio.h>
#include <string.h>

#include "text/jtree.h"
#include "text/jwrite.h"
#include "http/request/internal/exchange.h"
#include "http/request/route.h"
#include "sys/log.h"

/* Lists every error, so that the compiler reports a new one without a status. */
int reply_status_of(enum err err)
{
    switch (err) {
    case OK:
        return 200;
    case ERR_BAD_REQUEST:
    case ERR_BAD_JSON:
    case ERR_BAD_PARAMETER:
    case ERR_BAD_CHANNEL:
    case ERR_BAD_POSITION:
    case ERR_BAD_CONFIG:
    case ERR_BAD_FORMAT:
        return 400;
    case ERR_UNAUTHORIZED:
        return 401;
    case ERR_FORBIDDEN:
    case ERR_USER_BLOCKED:
    case ERR_ERASED:
        return 403;
    case ERR_NO_ROUTE:
    case ERR_NOT_FOUND:
    case ERR_SEQ_NOT_FOUND:
    case ERR_COLLECTED:
        return 404;
    case ERR_METHOD_NOT_ALLOWED:
        return 405;
    case ERR_NOT_ACCEPTABLE:
        return 406;
    case ERR_CONFLICT:
    case ERR_MESSAGE_OPEN:
    case ERR_MESSAGE_CLOSED:
    case ERR_OFFSET_MISMATCH:
    case ERR_SEQ_TAKEN:
    case ERR_SEQ_SKIPPED:
        return 409;
    case ERR_SEQ_DELETED:
    case ERR_UNKNOWN_HISTORY:
        return 410;
    case ERR_SEQ_MISMATCH:
    case ERR_CHANNEL_EMPTY:
    case ERR_VERSION_MISMATCH:
    case ERR_NEEDS_MAINTENANCE:
        return 412;
    case ERR_TOO_LARGE:
        return 413;
    case ERR_UNSUPPORTED_MEDIA:
        return 415;
    case ERR_BAD_RANGE:
    case ERR_END_BEYOND_LAST:
    case ERR_CLIENT_MSG_NO_REUSED:
    case ERR_TIMESTAMP_TOO_EARLY:
    case ERR_TIMESTAMP_IN_FUTURE:
    case ERR_BATCH_FAILED:
        return 422;
    case ERR_HELD:
        return 423;
    case ERR_HEADERS_TOO_LARGE:
        return 431;
    case ERR_INTERNAL:
    case ERR_CORRUPT:
    case ERR_DISK_FAILED:
    case ERR_REOPEN:
    case ERR_WRONG_IDENTITY:
    case ERR_WRONG_FORMAT:
    case ERR_LOG_TOO_SHORT:
    case ERR_LOCKED:
    case ERR_IO:
    case ERR_CLOSED:
    case ERR_INTERRUPTED:
    case ERR_TIMEOUT:
    case ERR_WOULD_WAIT:
        return 500;
    case ERR_NOT_SUPPORTED:
        return 501;
    case ERR_NO_LEADER:
    case ERR_NOT_LEADER:
    case ERR_BUSY:
    case ERR_QUEUE_FULL:
    case ERR_TRANSFERRING:
    case ERR_CONFIG_PENDING:
    case ERR_IGNORED:
    case ERR_STARTING:
    case ERR_STOPPING:
    case ERR_REMOVED:
    case ERR_NEW_DIRECTORY:
    case ERR_OLD_DIRECTORY:
    case ERR_REPLACED:
    case ERR_TOO_STALE:
    case ERR_PROVEN_LOST:
    case ERR_UNREADY:
        return 503;
    case ERR_OUTCOME_UNKNOWN:
        return 504;
    case ERR_DISK_FULL:
        return 507;
    case ERR_COUNT:
        break;
    }
    assert(!"an error without a status");
    return 500;
}

enum err reply_public_error(enum err err)
{
    return err_kind(err) == ERR_KIND_BROKEN ? ERR_INTERNAL : err;
}

const char *reply_media_type(enum media media)
{
    static const char *const types[] = {
        [MEDIA_NONE] = NULL,
        [MEDIA_JSON] = "application/json",
        [MEDIA_NDJSON] = "application/x-ndjson; charset=utf-8",
        [MEDIA_TEXT] = "text/plain; charset=utf-8",
        [MEDIA_CSV] = "text/csv; charset=utf-8",
        [MEDIA_RAW] = "application/octet-stream",
        [MEDIA_EVENTS] = "text/event-stream; charset=utf-8",
        [MEDIA_HTML] = "text/html; charset=utf-8",
        [MEDIA_CSS] = "text/css; charset=utf-8",
        [MEDIA_SCRIPT] = "text/javascript; charset=utf-8",
        [MEDIA_SVG] = "image/svg+xml",
        [MEDIA_METRICS] = "text/plain; version=0.0.4; charset=utf-8",
        [MEDIA_PROBLEM] = "application/problem+json",
    };
    return types[media];
}

void reply_send(struct request *req, int status, enum media media)
{
    assert(req->status == 0);
    req->status = status;
    req->media = media;
}

void reply_static(struct request *req, enum media media, struct bytes body)
{
    exchange_of(req)->static_body = body;
    reply_send(req, 200, media);
}

void reply_json_take(struct request *req, int status, json_t *body)
{
    jtree_append_take(&req->out, body);
    reply_send(req, status, MEDIA_JSON);
}

void reply_header(struct request *req, const char *name, const char *value)
{
    assert(req->extra_headers_count < REQUEST_EXTRA_HEADERS_MAX);
    req->extra_headers[req->extra_headers_count].name = name;
    req->extra_headers[req->extra_headers_count++].value = value;
}

void reply_set_applied_header(struct request *req, uint64_t applied_index)
{
    req->has_applied_index = true;
    req->applied_index = applied_index;
}

const char *reply_detail(enum err err, const struct why *why)
{
    if (err_kind(err) == ERR_KIND_BROKEN)
        return "internal error; search the server's log for this request id";
    if (why != NULL && why->err == err && why->text[0] != '\0')
        return why->text;
    return err_sentence(err);
}

void reply_note_item_error(struct request *req, enum err err)
{
    if (req->item_err == OK && reply_status_of(err) >= 500)
        req->item_err = err;
}

void reply_problem_members(struct buf *buf, enum err err, const struct why *why)
{
    enum err shown = reply_public_error(err); /* hides the kind of an internal error */
    jwrite_key(buf, "type");
    buf_append_string(buf, "\"urn:lethe:problem:");
    buf_append_string(buf, err_slug(shown));
    buf_put_u8(buf, '"');
    jwrite_member_text(buf, "title", err_sentence(shown));
    jwrite_member_u64(buf, "status", (uint64_t)reply_status_of(err));
    jwrite_member_text(buf, "detail", reply_detail(err, why));
    jwrite_member_text(buf, "code", err_slug(shown));
}

/* reply_problem_members already produces these fields, but as JSON text. Parse that text, instead of listing the fields
 * a second time. */
json_t *reply_add_problem(json_t *object, enum err err, const struct why *why)
{
    struct buf text = BUF_INIT;
    json_t *problem = NULL;
    buf_put_u8(&text, '{');
    reply_problem_members(&text, err, why);
    buf_put_u8(&text, '}');

    enum err parsed = jtree_parse(buf_bytes(&text), &problem, NULL);
    assert(parsed == OK);
    json_object_update_new(object, problem); /* frees problem */
    buf_done(&text);
    return object;
}

/* Returns whether the route writes its errors in a format of its own, and not as RFC 9457 problems. */
static bool has_own_error_format(const struct request *req)
{
    return req->route != NULL && req->route->write_problem != NULL;
}

void reply_problem_begin(struct request *req, enum err err, const struct why *why)
{
    assert(err != OK);

    /* A refusal would promise that nothing was applied. */
    struct why unfinished;
    if (req->is_partly_applied && err_kind(err) == ERR_KIND_REFUSED) {
        err = why_set(&unfinished, ERR_OUTCOME_UNKNOWN, "%s", reply_detail(err, why));
        why = &unfinished;
    }

    /* The client gets only a general text for an internal error, so the cause must go into the log. */
    if (err_kind(err) == ERR_KIND_BROKEN)
        log_every(/* ms */ 100, LOG_LEVEL_ERROR, "http", "internal error in a request",
                  "route=%s code=%s why=%s " ORIGIN_FIELDS, req->route == NULL ? "-" : req->route->name, err_slug(err),
                  LOG_QUOTED(why == NULL ? "" : why->text), ORIGIN_ARGS(req->id, req->trace));

    buf_clear(&req->out);
    buf_put_u8(&req->out, '{');
    int status = reply_status_of(err);
    req->err = err;
    if (status == 503 && req->retry_after == NULL)
        req->retry_after = "1"; /* second */

    /* The routes of WuKongIM use its error format. */
    if (has_own_error_format(req)) {
        status = req->route->write_problem(&req->out, err, why);
        req->own_format_len = req->out.len;
        reply_send(req, status, MEDIA_JSON);
        return;
    }

    reply_problem_members(&req->out, err, why);
    jwrite_member_text(&req->out, "request_id", req->id);
    reply_send(req, status, MEDIA_PROBLEM);
}

void reply_problem_end(struct request *req)
{
    if (has_own_error_format(req))
        req->out.len = req->own_format_len;
    buf_put_u8(&req->out, '}');
}

void reply_problem(struct request *req, enum err err, const struct why *why)
{
    reply_problem_begin(req, err, why);
    reply_problem_end(req);
}

void reply_instead(struct request *req, enum err err, const struct why *why)
{
    buf_done(&req->out);
    req->status = 0; /* no reply is set */

    req->location = NULL;
    req->etag[0] = '\0';
    req->has_applied_index = false;
    req->extra_headers_count = 0;

    reply_problem(req, err, why);
}

void reply_call_error(struct request *req, const struct node_call *call)
{
    assert(call->err != OK);

    /* Round up to whole seconds, so that the client does not come back too early. */
    if (call->retry_after_ms > 0) {
        enum { SECONDS_TEXT_SIZE = 16 };
        char *text = arena_alloc(&req->arena, SECONDS_TEXT_SIZE);
        snprintf(text, SECONDS_TEXT_SIZE, "%u", (call->retry_after_ms + 999) / 1000);
        req->retry_after = text;
    }

    reply_problem_begin(req, call->err, &call->why);
    jwrite_member_u64(&req->out, "slot", call->slot);
    if (call->leader != 0)
        jwrite_member_u64(&req->out, "leader", call->leader);
    reply_problem_end(req);
}

bool reply_calls_error(struct request *req)
{
    for (uint32_t i = 0; i < req->calls_count; i++) {
        if (req->calls[i].err != OK) {
            reply_call_error(req, &req->calls[i]);
            return true;
        }
    }
    return false;
}

bool reply_etag_matches(const char *header, const char *tag)
{
    const char *at = header;

    /* If-None-Match uses the weak comparison, which ignores the prefix "W/" on both sides. */
    if (strncmp(tag, "W/", 2) == 0)
        tag += 2;
    size_t tag_len = strlen(tag);

    /* The header is a list of tags, separated by commas. '*' matches any tag. */
    while (*at != '\0') {
        at += strspn(at, " \t,");
        if (*at == '*')
            return true;
        if (strncmp(at, "W/", 2) == 0)
            at += 2;

        size_t item_len = strcspn(at, ",");
        size_t trimmed_len = item_len;
        while (trimmed_len > 0 && (at[trimmed_len - 1] == ' ' || at[trimmed_len - 1] == '\t'))
            trimmed_len--;
        if (trimmed_len == tag_len && memcmp(at, tag, tag_len) == 0)
            return true;
        at += item_len;
    }
    return false;
}

bool reply_if_unchanged(struct request *req)
{
    if (req->headers.if_none_match == NULL || req->etag[0] == '\0' ||
        !reply_etag_matches(req->headers.if_none_match, req->etag))
        return false;

    buf_clear(&req->out);
    reply_send(req, 304, MEDIA_NONE);
    return true;
}

const char *reply_loggable_why(enum err err, const char *text)
{
    return reply_status_of(err) >= 500 ? text : "-";
}
