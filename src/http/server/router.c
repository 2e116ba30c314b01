/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the route of a request in the table of routes.c, and checks the token, path, query and headers against it,
 * before the handler runs (router.h). */
#include "http/server/router.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/utf8.h"
#include "http/request/access.h"
#include "http/request/media_type.h"
#include "sys/random.h"
#include "text/number.h"
#include "text/words.h"

#define CHANNEL_HINT                                                                                                   \
    "; the path of a channel is /v1/channels/{channel_type}/{channel_id}, as in /v1/channels/2/room/messages"
#define SLASH_HINT "; a '/' in an id must be sent as %2F"
#define CUT_HINT "; a '#' or '?' in an id must be sent as %23 or %3F"

/* Returns whether a segment of the path matches `part` (len bytes), the corresponding segment of a route's pattern.
 * A literal must be equal. "{name}" matches anything. "{name}suffix" matches non-empty text followed by suffix. For
 * a placeholder, sets *name to its name and *value to the text that it matched. */
static bool segment_matches(const char *part, size_t len, struct bytes segment, struct bytes *name, struct bytes *value)
{
    if (len == 0 || part[0] != '{')
        return segment.len == len && memcmp(segment.data, part, len) == 0;

    *name = bytes_of(part + 1, (size_t)((const char *)memchr(part, '}', len) - part) - 1);
    const char *suffix = part + name->len + strlen("{}");
    size_t suffix_len = len - name->len - strlen("{}");

    /* For example, "{id}:cancel" matches "42:cancel" with the value "42", but does not match ":cancel". */
    if (segment.len <= suffix_len && suffix_len > 0)
        return false;
    *value = bytes_of(segment.data, segment.len - suffix_len);
    return suffix_len == 0 || memcmp(segment.data + value->len, suffix, suffix_len) == 0;
}

/* Returns whether path matches pattern, the path of a route, such as "/v1/slots/{slot}". It has two uses:
 * - To search for the route, pass NULL for on_placeholder and all later arguments.
 * - To parse the values in a path whose route is known, pass on_placeholder, which is called for each {placeholder}.
 *   If it fails, this function stops with the error in *ret_err. It still returns true, because an invalid value does
 *   not make it another route. */
static bool path_matches(const char *pattern, const struct path *path,
                         enum err (*on_placeholder)(struct request *req, struct bytes name, struct bytes value,
                                                    struct why *why),
                         struct request *req, enum err *ret_err, struct why *why)
{
    const char *at = pattern + 1; /* after the leading '/' */
    for (uint32_t i = 0; i < path->count; i++) {
        size_t len = strcspn(at, "/");
        struct bytes name = BYTES_NONE, value = BYTES_NONE;
        if (!segment_matches(at, len, path->segments[i], &name, &value))
            return false;
        if (name.len > 0 && on_placeholder != NULL) {
            *ret_err = on_placeholder(req, name, value, why);
            if (*ret_err != OK)
                return true;
        }

        /* The path and the pattern must end together. */
        at += len;
        bool is_last = i + 1 == path->count;
        if (is_last || *at == '\0')
            return is_last && *at == '\0';
        at++;
    }
    return false;
}

const struct route *routes_find_path(const struct path *path)
{
    for (uint32_t i = 0; i < routes_count; i++)
        if (path_matches(routes[i].path, path, /* on_placeholder */ NULL, NULL, NULL, NULL))
            return &routes[i];
    return NULL;
}

const struct route *routes_find_method(const struct route *path_route, const char *method)
{
    for (uint32_t i = 0; i < routes_count; i++)
        if (strcmp(routes[i].path, path_route->path) == 0 && strcmp(routes[i].method, method) == 0)
            return &routes[i];
    return NULL;
}

const char *routes_allowed_methods(const struct route *path_route, struct arena *arena)
{
    char text[64] = "";
    size_t len = 0;
    for (uint32_t i = 0; i < routes_count; i++) {
        if (strcmp(routes[i].path, path_route->path) != 0)
            continue;
        bool is_get = strcmp(routes[i].method, "GET") == 0;
        len += (size_t)snprintf(text + len, sizeof(text) - len, "%s, %s", routes[i].method, is_get ? "HEAD, " : "");
    }

    snprintf(text + len, sizeof(text) - len, "OPTIONS");
    return arena_string(arena, bytes_of_string(text));
}

static enum err bad_number(const char *name, uint64_t min, uint64_t max, struct why *why)
{
    return why_set(why, ERR_BAD_PARAMETER, "'%s' in the path must be a whole number from %" PRIu64 " to %" PRIu64, name,
                   min, max);
}

static enum err read_channel_type(struct request *req, struct bytes value, struct why *why)
{
    uint64_t number = 0;
    if (!number_parse(value, UINT8_MAX, &number))
        return why_set(why, ERR_BAD_CHANNEL, "'channel_type' must be a whole number from 0 to 255" CHANNEL_HINT);
    req->channel.type = (uint8_t)number;
    return OK;
}

/* Reads {channel_id}, and finds the channel's slot. {channel_type} comes earlier in the path, so it is already set. */
static enum err read_channel_id(struct request *req, struct bytes value, struct why *why)
{
    req->channel.id = value;
    req->slot = 0; /* stays 0 if the channel is invalid */
    enum err err = channel_check(req->channel, why);
    if (err != OK)
        return err;

    req->has_channel_in_path = true;
    req->slot = channel_slot(req->channel, node_slot_count(http_node(req->http)));
    return OK;
}

static enum err read_message_seq(struct request *req, struct bytes value, struct why *why)
{
    if (!number_parse(value, HTTP_MAX_INTEGER, &req->number) || req->number == 0)
        return bad_number("message_seq", 1, HTTP_MAX_INTEGER, why);
    return OK;
}

/* Reads {slot} into req->slot. Text that is not a number is a bad request; a slot that this cluster does not have is
 * "not found". */
static enum err read_slot(struct request *req, struct bytes value, struct why *why)
{
    uint64_t number = 0;
    uint32_t count = node_slot_count(http_node(req->http));
    if (!number_parse(value, HTTP_MAX_INTEGER, &number))
        return bad_number("slot", 0, SLOTS_MAX - 1, why);
    if (number >= count)
        return why_set(why, ERR_NOT_FOUND, "there is no slot %" PRIu64 "; slots are numbered from 0 to %u", number,
                       count - 1);
    req->slot = (uint32_t)number;
    return OK;
}

/* Reads {node_id}. Any number is accepted here; the handler replies 404 if no node has that id. */
static enum err read_node_id(struct request *req, struct bytes value, struct why *why)
{
    if (!number_parse(value, HTTP_MAX_INTEGER, &req->number))
        return bad_number("node_id", 1, UINT16_MAX, why);
    return OK;
}

/* Reads the value of the placeholder `name`, such as the id of a job, into req->name. Control characters are
 * refused, so a NUL cannot cut the value short where it is used as a C string. */
static enum err read_name(struct request *req, struct bytes name, struct bytes value, struct why *why)
{
    if (!utf8_is_valid(value) || utf8_has_control(value))
        return why_set(why, ERR_BAD_PARAMETER, "'%.*s' in the path must be UTF-8 without control characters",
                       (int)name.len, (const char *)name.data);
    req->name = value;
    return OK;
}

/* Reads {from_uid}, with the same rules as for the sender of a message. */
static enum err read_from_uid(struct request *req, struct bytes value, struct why *why)
{
    if (value.len > MESSAGE_FROM_UID_MAX_BYTES)
        return why_set(why, ERR_BAD_PARAMETER, "'from_uid' in the path has %zu bytes, but must have 1 to %d", value.len,
                       MESSAGE_FROM_UID_MAX_BYTES);
    return read_name(req, bytes_of_string("from_uid"), value, why);
}

/* Parses the value of one {placeholder} into req. An empty value is refused: it usually comes from an unset variable in
 * the client's script. */
static enum err read_placeholder(struct request *req, struct bytes name, struct bytes value, struct why *why)
{
    static const struct {
        const char *name;
        enum err (*read)(struct request *req, struct bytes value, struct why *why);
    } rows[] = {{"channel_type", read_channel_type}, {"channel_id", read_channel_id},
                {"message_seq", read_message_seq},   {"slot", read_slot},
                {"from_uid", read_from_uid},         {"node_id", read_node_id}};

    if (value.len == 0)
        return why_set(why, ERR_BAD_PARAMETER, "'%.*s' in the path is empty", (int)name.len, (const char *)name.data);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        if (bytes_is_equal(name, bytes_of_string(rows[i].name)))
            return rows[i].read(req, value, why);
    /* The value of any other placeholder, such as {job_id} or {rule}, goes into req->name as text. */
    return read_name(req, name, value, why);
}

/* Sets channel, slot, number and name of req from its path. */
static enum err read_placeholders(struct request *req, const struct route *route, struct why *why)
{
    enum err err = OK;
    bool fits = path_matches(route->path, &req->path, read_placeholder, req, &err, why);
    assert(fits);
    return err;
}

/* Returns whether id has the form of the id of a delete job. */
static bool looks_like_job_id(const char *id)
{
    enum { JOB_ID_DIGITS = 16 };
    size_t prefix_len = strlen(DELETE_JOBS_PREFIX);
    return strlen(id) == prefix_len + JOB_ID_DIGITS && strncmp(id, DELETE_JOBS_PREFIX, prefix_len) == 0;
}

void request_set_id(struct request *req)
{
    static const char hex[] = "0123456789abcdef";
    const char *parent = req->headers.traceparent;
    req->trace[0] = '\0';

    /* A repeated or invalid traceparent is ignored. */
    if (parent != NULL && !req->headers.has_two_traceparents)
        (void)origin_read_traceparent(bytes_of_string(parent), req->trace);

    const char *id = req->headers.request_id;
    /* Use the client's id if it is valid and does not look like the id of a delete job. A job finds the records of its
     * own deletes by its id, and would count this request's deletes among them. */
    if (id != NULL && origin_is_request_id(bytes_of_string(id)) && !looks_like_job_id(id)) {
        memcpy(req->id, id, strlen(id) + 1);
        return;
    }

    /* Make a random id of 16 hex digits. */
    uint8_t random[8];
    random_salt(random, sizeof(random));
    for (size_t i = 0; i < sizeof(random); i++) {
        req->id[2 * i] = hex[random[i] >> 4];
        req->id[2 * i + 1] = hex[random[i] & 15];
    }
    req->id[2 * sizeof(random)] = '\0';
}

/* Returns a hint to append to the error for an unknown path or method, or "". The hints are for likely mistakes in
 * paths of the form /v1/NOUN/NAME... */
static const char *route_hint(const char *method, const struct path *path)
{
    if (path->count < 3 || !bytes_is_equal(path->segments[0], bytes_of_string("v1")))
        return "";

    struct bytes noun = path->segments[1];
    /* Clients may expect /v1/users/NAME, but the API has no such routes. */
    if (bytes_is_equal(noun, bytes_of_string("users")))
        return "; to count, export or delete the messages of a user, POST {\"from_uid\":NAME} to /v1/messages:count, "
               "/v1/messages:export or /v1/messages:delete; a delete with \"block\":true also blocks the user";

    /* /v1/blocks/NAME is the path of a blocked user. If exactly this path fails, the method is wrong: the client
     * probably tried to create a block there. If the path is longer, NAME probably has an unescaped '/'. */
    if (bytes_is_equal(noun, bytes_of_string("blocks")))
        return path->count == 3 ? "; a delete with \"block\":true blocks a user" : SLASH_HINT;
    if (!bytes_is_equal(noun, bytes_of_string("channels")))
        return "";

    bool is_delete_of_channel = path->count == 4 && strcmp(method, "DELETE") == 0;
    return is_delete_of_channel ? ROUTE_CLEAR_HINT CUT_HINT : CHANNEL_HINT SLASH_HINT;
}

enum err request_find_route(struct request *req, const char *method, struct why *why)
{
    req->target = path_origin_form(req->target);
    enum err err = path_parse(req->target, &req->arena, &req->path, why);
    if (err != OK)
        return err;

    /* The table has one route per path and method. Find any route with this path, and then the one for the method. */
    const struct route *path_route = routes_find_path(&req->path);
    if (path_route == NULL)
        return why_set(why, ERR_NO_ROUTE, "unknown path%s", route_hint(method, &req->path));

    struct exchange *ex = exchange_of(req);
    ex->is_head = strcmp(method, "HEAD") == 0;
    req->route = routes_find_method(path_route, ex->is_head ? "GET" : method);
    if (req->route != NULL)
        return OK;

    /* No route has this method. Both the error and the reply to OPTIONS list the path's methods in the header Allow. */
    ex->allow = routes_allowed_methods(path_route, &req->arena);
    if (strcmp(method, "OPTIONS") != 0)
        return why_set(why, ERR_METHOD_NOT_ALLOWED, "this path only allows %s%s", ex->allow,
                       route_hint(method, &req->path));

    /* If the path names a channel, the reply to OPTIONS tells which node leads its slot, so parse the placeholders.
     * Ignore invalid values: if a browser's CORS preflight failed, the web page would not see why. The actual request
     * will get the error. */
    (void)read_placeholders(req, path_route, /* why */ NULL);
    return OK;
}

/* Call this when query_parse has failed and has set why. Replaces the message by a better one if the client put a
 * member of the JSON body into the query. `allowed` lists the valid parameters, separated by spaces. Always returns
 * ERR_BAD_PARAMETER. */
static enum err explain_query_error(struct request *req, const char *allowed, struct why *why)
{
    struct buf names = BUF_INIT;
    struct query query = {.count = 0};
    struct why ignored;

    /* Parse the query again, with the names of the body's members allowed. If that succeeds, one of them was the
     * fault. */
    buf_printf(&names, "%s %s", allowed, req->route->members == NULL ? "" : req->route->members);
    bool has_body_member = query_parse(req->path.query, buf_string(&names), &req->arena, &query, &ignored) == OK;
    buf_done(&names);

    for (uint32_t i = 0; has_body_member && i < query.count; i++)
        if (!words_has(allowed, query.items[i].name))
            return why_set(why, ERR_BAD_PARAMETER, "'%.*s' belongs in the JSON body, not in the query",
                           (int)query.items[i].name.len, (const char *)query.items[i].name.data);
    return ERR_BAD_PARAMETER;
}

/* Parses the query into req->query. It may have the route's parameters, and `pretty`. */
static enum err read_query(struct request *req, struct why *why)
{
    static const char always_allowed[] = "pretty";
    char allowed[512];
    const char *parameters = req->route->parameters == NULL ? "" : req->route->parameters;
    if (req->path.query.len == 0)
        return OK;

    int len = snprintf(allowed, sizeof(allowed), "%s %s", always_allowed, parameters);
    assert(len > 0 && (size_t)len < sizeof(allowed));
    enum err err = query_parse(req->path.query, allowed, &req->arena, &req->query, why);
    if (err != OK)
        return explain_query_error(req, allowed, why);
    return query_bool(&req->query, "pretty", &exchange_of(req)->is_pretty, why);
}

/* Returns whether the route accepts a body of this form. */
static bool takes_form(const struct route *route, enum body_form form)
{
    if (form == BODY_IS_JSON)
        return (route->takes & TAKES_JSON) != 0;
    if (form == BODY_IS_NDJSON)
        return (route->takes & TAKES_NDJSON) != 0;
    return form == BODY_IS_RAW && (route->takes & TAKES_RAW) != 0;
}

/* Checks the size, encoding and type of the body by its headers, before it is read. Sets req->body_form. */
static enum err check_body_headers(struct request *req, struct why *why)
{
    const struct request_headers *headers = &req->headers;
    uint64_t max = HTTP_TUNED(req->http, max_body_bytes);
    uint8_t takes = req->route->takes;
    if (!headers->has_transfer_encoding && headers->content_length == 0) /* there is no body */
        return OK;

    if (takes == TAKES_NONE)
        return why_set(why, ERR_UNSUPPORTED_MEDIA, "this route does not accept a body");
    if (headers->content_length > max)
        return why_set(why, ERR_TOO_LARGE, "the body has %" PRIu64 " bytes, but 'http.max_body_bytes' is %" PRIu64,
                       headers->content_length, max);
    if (headers->content_encoding != NULL)
        return why_set(why, ERR_UNSUPPORTED_MEDIA,
                       "'Content-Encoding' is '%.80s', but compressed bodies are not supported",
                       headers->content_encoding);

    bool is_known_type = media_type_of_body(headers->content_type, &req->body_form);
    if (is_known_type && takes_form(req->route, req->body_form))
        return OK;

    const char *type = headers->content_type == NULL ? "" : headers->content_type;
    return why_set(why, ERR_UNSUPPORTED_MEDIA,
                   "'Content-Type' is '%.80s': for JSON in UTF-8, send 'Content-Type: application/json'%s%s", type,
                   (takes & TAKES_NDJSON) != 0 ? "; for lines of JSON, application/x-ndjson" : "",
                   (takes & TAKES_RAW) != 0 ? "; if the whole body is the payload, application/octet-stream" : "");
}

/* A client sends a condition such as If-Match, or an Idempotency-Key, to guard against a conflicting or repeated write.
 * Refuses such a header if the route does not support it, so that the client does not rely on it in vain. A GET writes
 * nothing, so it always passes. */
static enum err check_guard_headers(const struct request *req, struct why *why)
{
    const struct route *route = req->route;
    if (strcmp(route->method, "GET") == 0)
        return OK;

    if (req->headers.if_match != NULL && !route->takes_if_match)
        return why_set(
            why, ERR_BAD_PARAMETER,
            "this route does not take 'If-Match': it is for sends to one channel, edits, and deletes of ranges");
    if (req->headers.if_none_match != NULL)
        return why_set(why, ERR_BAD_PARAMETER,
                       "'If-None-Match' is only for GET; to send only to a new channel, set 'expected_last_seq' to 0");
    if (req->headers.has_if_unmodified_since)
        return why_set(why, ERR_BAD_PARAMETER, "'If-Unmodified-Since' is not supported: use 'If-Match'");

    /* Repeating a PUT, or a POST that only reads (ROLE_READ), does no harm, so these ignore Idempotency-Key. On other
     * routes, the error says how to retry safely without the key. Routes that write messages (ROLE_WRITE) get a hint
     * about sends, and the rest get one about deletes. */
    bool is_repeatable = strcmp(route->method, "PUT") == 0 || (route->access & ROLE_READ) != 0;
    if (req->headers.idempotency_key != NULL && !route->takes_idempotency_key && !is_repeatable)
        return why_set(why, ERR_BAD_PARAMETER, "this route does not take 'Idempotency-Key'%s",
                       (route->access & ROLE_WRITE) != 0 ? ": give each message a 'client_msg_no'"
                                                         : "; a delete of given seqs can be repeated without one");
    return OK;
}

const char *request_cluster_id(const struct request *req, char text[NODE_IDENTITY_SIZE])
{
    /* The history is the id's bytes in little-endian order, and needs no lock. */
    uint64_t history = node_history(http_node(req->http));
    char *at = text;
    for (size_t i = 0; i < sizeof(history); i++, history >>= 8) {
        *at++ = "0123456789abcdef"[history >> 4 & 15];
        *at++ = "0123456789abcdef"[history & 15];
    }
    *at = '\0';
    return text;
}

enum err request_read_header_block(struct request *req, const char *method, struct why *why)
{
    /* Find the route first, because it decides the format of every error reply. If there is none, that error waits in
     * err: the two checks for a malformed header block take precedence. */
    enum err err = request_find_route(req, method, why);

    /* With two Content-Type headers, a proxy may have checked a different one than this server uses. */
    if (req->headers.has_two_types)
        return why_set(why, ERR_BAD_REQUEST, "'Content-Type' must not be repeated");
    if (req->target.len > HTTP_MAX_TARGET_BYTES)
        return why_set(why, ERR_HEADERS_TOO_LARGE, "the request target must have at most %d bytes",
                       HTTP_MAX_TARGET_BYTES);
    if (err != OK || req->route == NULL) /* OPTIONS has no route, and needs no further checks */
        return err;

    /* This comes before the token, which is that of the other cluster: after a 401, the client would give up. */
    char cluster[NODE_IDENTITY_SIZE];
    if (req->headers.cluster != NULL && strcmp(req->headers.cluster, request_cluster_id(req, cluster)) != 0)
        return why_set(why, ERR_NOT_LEADER, "this node is not in the cluster that 'Lethe-Cluster' names");

    err = access_check(req, why); /* before the query, the placeholders and the body are checked */
    if (err == OK)
        err = read_query(req, why);
    if (err == OK)
        err = read_placeholders(req, req->route, why);
    if (err == OK && req->channel.id.len > 0)
        err = access_check_channel(req, req->channel, why);
    if (err != OK)
        return err;

    req->accepts = media_type_choose(req->headers.accept, req->route->offers, ROUTE_OFFERS_MAX);
    if (req->accepts == MEDIA_NONE)
        return why_set(why, ERR_NOT_ACCEPTABLE, "'Accept' allows none of the media types of this route");

    err = check_guard_headers(req, why);
    return err == OK ? check_body_headers(req, why) : err;
}

enum err request_read_body(struct request *req, struct why *why)
{
    req->body = buf_bytes(&exchange_of(req)->body_buf);
    if (req->body.len > 0)
        return OK;

    uint8_t takes = req->route->takes;
    /* The body is empty. That is fine if the route takes no body, or an optional one. */
    if (takes == TAKES_NONE || (takes & TAKES_OPTIONAL) != 0) {
        req->body_form = BODY_IS_EMPTY;
        return OK;
    }

    /* The route requires a body. Zero bytes still count as one if Content-Type declares raw bytes (an empty message) or
     * NDJSON (no lines). They are never valid JSON. */
    enum body_form form;
    if (req->headers.content_type != NULL && media_type_of_body(req->headers.content_type, &form)) {
        req->body_form = form;
        bool has_length = req->headers.has_content_length || req->headers.has_transfer_encoding;
        if (form == BODY_IS_RAW && takes_form(req->route, form) && !has_length)
            return why_set(why, ERR_BAD_REQUEST, "the body is missing: for an empty payload, send 'Content-Length: 0'");
        if (form != BODY_IS_JSON && takes_form(req->route, form))
            return OK;
        if (form != BODY_IS_JSON)
            return why_set(why, ERR_UNSUPPORTED_MEDIA, "'Content-Type' is '%.80s', which this route does not accept",
                           req->headers.content_type);
    }
    return why_set(why, ERR_BAD_JSON, "the body must not be empty");
}
