/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the tokens of requests, and writes the audit log and the access log. */
#include "http/request/access.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/utf8.h"
#include "http/request/internal/exchange.h"
#include "http/request/reply.h"
#include "http/request/route.h"
#include "sys/clock.h"
#include "sys/log.h"
#include "wire/level.h"

enum err access_init(struct access *access, const char *path, const char *secret, struct why *why)
{
    mutex_init(&access->lock);
    access->tokens = NULL;
    access->path = path != NULL && path[0] != '\0' ? alloc_string(path) : NULL;
    access->has_tokens = access->path != NULL || secret != NULL;
    if (access->path != NULL)
        return tokens_load(access->path, &access->tokens, why);
    return secret == NULL ? OK : tokens_of_secret(secret, &access->tokens, why);
}

void access_done(struct access *access)
{
    tokens_free(access->tokens);
    free(access->path);
    mutex_done(&access->lock);
}

enum err access_reload(struct access *access, struct why *why)
{
    struct tokens *fresh = NULL;
    if (access->path == NULL)
        return OK;

    /* Load the file before taking the lock, which every request needs for its token. */
    enum err err = tokens_load(access->path, &fresh, why);
    if (err != OK)
        return err;
    uint32_t count = tokens_count(fresh);

    mutex_lock(&access->lock);
    struct tokens *old = access->tokens;
    access->tokens = fresh;
    atomic_fetch_add(&access->version, 1);
    mutex_unlock(&access->lock);

    tokens_free(old);
    log_info("http", "reloaded the tokens", "count=%u", count);
    return OK;
}

/* ---- authentication -------------------------------------------------------------------------- */

/* Sets req->caller to copies of the token's name and grants, because a reload may free the token during the request. */
static void copy_caller(struct request *req, const struct token *token)
{
    size_t size = token->grants_count * sizeof(*token->grants);
    struct bytes copy = arena_copy(&req->arena, bytes_of(token->grants, size));

    /* The copy is new memory of the arena, so it may be written although arena_copy returns it as const. */
    struct token_grant *grants = (struct token_grant *)(uintptr_t)copy.data;
    for (uint32_t i = 0; i < token->grants_count; i++)
        grants[i].prefix = arena_copy(&req->arena, grants[i].prefix);
    req->caller.name = arena_string(&req->arena, bytes_of_string(token->name));
    req->caller.grants = grants;
    req->caller.grants_count = token->grants_count;
}

/* Returns whether the token is known, and if so sets req->caller. Also records the version of the token set, so that
 * access_is_outdated notices a reload. */
static bool authenticate_caller(struct request *req, struct bytes token)
{
    struct access *access = req->http->access;
    uint8_t hash[TOKEN_HASH_BYTES];
    if (token.len < TOKEN_MIN_BYTES || token.len > TOKEN_MAX_BYTES)
        return false;
    token_hash(token, hash);

    mutex_lock(&access->lock);
    exchange_of(req)->tokens_version = atomic_load(&access->version);
    const struct token *found = tokens_find(access->tokens, hash);
    if (found != NULL)
        copy_caller(req, found);
    mutex_unlock(&access->lock);
    return found != NULL;
}

unsigned access_token_roles(struct request *req)
{
    const char *header = req->headers.authorization;
    /* Look up the token, unless access_check has already done that. This sets req->caller. */
    bool is_known = req->caller.name != NULL;
    if (!is_known && header != NULL && !req->headers.has_two_authorizations)
        is_known = authenticate_caller(req, token_of_header(header));

    unsigned roles = 0;
    for (uint32_t i = 0; is_known && i < req->caller.grants_count; i++)
        roles |= req->caller.grants[i].role;
    return roles;
}

/* Returns ERR_UNAUTHORIZED with the reason, and notes what the reply's WWW-Authenticate header must say. `required`
 * has the roles that the route needs; header is the Authorization header, or NULL. */
static enum err refuse_unauthorized(struct request *req, unsigned required, const char *header, struct why *why)
{
    const char *roles = token_role_names(required & ROLES_ALL, &req->arena);
    exchange_of(req)->wants_token = true;
    if (header == NULL)
        return why_set(why, ERR_UNAUTHORIZED,
                       "this route needs a token with the role %s; send 'Authorization: Bearer TOKEN'", roles);

    exchange_of(req)->has_bad_token = true;
    if (req->headers.has_two_authorizations)
        return why_set(why, ERR_UNAUTHORIZED, "'Authorization' must not be repeated");
    if (token_of_header(header).len == 0)
        return why_set(why, ERR_UNAUTHORIZED, "'Authorization' must be 'Bearer' followed by a token");
    return why_set(why, ERR_UNAUTHORIZED, "unknown token");
}

/* ---- authorization --------------------------------------------------------------------------- */

static bool has_channel_in_path(const struct route *route)
{
    return strstr(route->path, "{channel_id}") != NULL;
}

/* Returns whether this grant allows the route, as far as that can be decided before the channel is known. A grant
 * that is limited to some channels is enough if the channel is checked later, or if no channel matters. */
static bool grant_allows_route(const struct route *route, unsigned required, const struct token_grant *grant)
{
    if ((grant->role & required) == 0)
        return false;
    return !grant->is_limited || has_channel_in_path(route) || (required & (ACCESS_NO_CHANNEL | ACCESS_IN_BODY)) != 0;
}

/* Returns whether a route that only admins may use was requested at the main listener, although the node has a
 * separate one for admins (`http.admin_listen`). */
static bool is_on_wrong_listener(const struct request *req, unsigned required)
{
    bool has_admin_listener = req->http->options.admin_listen[0] != '\0';
    bool is_only_for_admins = (required & (ROLES_ALL | ACCESS_OPEN)) == ROLE_ADMIN;
    return has_admin_listener && is_only_for_admins && exchange_of(req)->listener != LISTENER_ADMIN;
}

bool access_is_open_to(const struct request *req)
{
    return !req->http->access->has_tokens && exchange_of(req)->account == ACCOUNT_TRUSTED;
}

static enum err refuse_account(const struct request *req, struct why *why)
{
    return why_set(why, ERR_FORBIDDEN,
                   "this node has no tokens, so it serves only its own account and root%s: use one of them, as with "
                   "sudo, or create a token with 'lethed token' and set 'auth.tokens_file'",
                   exchange_of(req)->account == ACCOUNT_UNKNOWN ? ", and it cannot find out yours" : "");
}

/* Decides whether the request may use its route, and sets req->caller from its token. `required` is a bit mask of what
 * the route requires: ROLE_ bits, of which the token needs any one, and ACCESS_ flags. */
static enum err check_caller(struct request *req, unsigned required, struct why *why)
{
    if (is_on_wrong_listener(req, required))
        return why_set(why, ERR_FORBIDDEN, "this route is served only at 'http.admin_listen'");

    if (access_is_open_to(req) || (required & ACCESS_OPEN) != 0)
        return OK;
    if (!req->http->access->has_tokens) {
        /* The metrics have no names, so a Prometheus of this machine may read them under its own account. */
        bool may_read_metrics = (required & ROLE_METRICS) != 0 && exchange_of(req)->account == ACCOUNT_OTHER;
        return may_read_metrics ? OK : refuse_account(req, why);
    }

    const char *header = req->headers.authorization;
    if (header == NULL || req->headers.has_two_authorizations || !authenticate_caller(req, token_of_header(header)))
        return refuse_unauthorized(req, required, header, why);

    /* One grant that allows the route is enough. has_role only chooses the error message. */
    bool has_role = false;
    for (uint32_t i = 0; i < req->caller.grants_count; i++) {
        if (grant_allows_route(req->route, required, &req->caller.grants[i]))
            return OK;
        has_role = has_role || (req->caller.grants[i].role & required) != 0;
    }

    if (has_role)
        return why_set(why, ERR_FORBIDDEN,
                       "the token '%s' is limited to some channels, but this route concerns all channels",
                       req->caller.name);
    return why_set(why, ERR_FORBIDDEN, "the token '%s' does not have the role %s", req->caller.name,
                   token_role_names(required & ROLES_ALL, &req->arena));
}

enum err access_check(struct request *req, struct why *why)
{
    return check_caller(req, req->route->access, why);
}

enum err access_check_role(struct request *req, unsigned role, struct why *why)
{
    return check_caller(req, role, why);
}

/* Returns a grant of the caller that gives one of the roles for all channels of this type whose ids begin with
 * prefix, or NULL. With CHANNEL_TYPE_ANY, only a grant that is not limited is found. */
static const struct token_grant *find_grant(const struct request *req, unsigned roles, int type, struct bytes prefix)
{
    for (uint32_t i = 0; i < req->caller.grants_count; i++) {
        const struct token_grant *grant = &req->caller.grants[i];
        if ((grant->role & roles) == 0)
            continue;
        if (!grant->is_limited || (grant->type == type && bytes_has_prefix(prefix, grant->prefix)))
            return grant;
    }
    return NULL;
}

/* Returns whether the caller has one of the roles for all channels of this type whose ids begin with prefix. On a
 * node without a tokens file, a trusted account has. */
static bool is_allowed(const struct request *req, unsigned roles, int type, struct bytes prefix)
{
    return find_grant(req, roles, type, prefix) != NULL || access_is_open_to(req);
}

enum err access_check_channel_role(struct request *req, unsigned role, struct why *why)
{
    if (is_allowed(req, role, req->channel.type, req->channel.id))
        return OK;
    return why_set(why, ERR_FORBIDDEN, "the token '%s' does not have the role %s for this channel",
                   req->caller.name == NULL ? "" : req->caller.name, token_role_names(role, &req->arena));
}

enum err access_check_channel(struct request *req, struct channel channel, struct why *why)
{
    if (is_allowed(req, req->route->access, channel.type, channel.id))
        return OK;
    return why_set(why, ERR_FORBIDDEN, "the token '%s' does not allow access to this channel",
                   req->caller.name == NULL ? "" : req->caller.name);
}

enum err access_check_member(struct request *req, struct channel channel, const char *member, unsigned role,
                             struct why *why)
{
    if (is_allowed(req, role, channel.type, channel.id))
        return OK;
    return why_set(why, ERR_FORBIDDEN, "'%s' needs the role %s for this channel, which the token '%s' does not have",
                   member, token_role_names(role, &req->arena), req->caller.name);
}

bool access_has_role_for(const struct request *req, unsigned roles, const struct selection *selection)
{
    struct bytes prefix = selection->channel_id.len > 0 ? selection->channel_id : selection->channel_prefix;
    return is_allowed(req, roles, type_filter_get(selection->channel_type), prefix);
}

enum err access_check_selection(struct request *req, const struct selection *selection, struct why *why)
{
    if (access_has_role_for(req, req->route->access, selection))
        return OK;
    return why_set(why, ERR_FORBIDDEN,
                   "the token '%s' is limited to some channels: name their type, and a prefix or an id among them",
                   req->caller.name == NULL ? "" : req->caller.name);
}

void access_set_token_prefix(const struct request *req, struct selection *selection)
{
    struct bytes prefix = selection->channel_id.len > 0 ? selection->channel_id : selection->channel_prefix;
    const struct token_grant *grant =
        find_grant(req, req->route->access, type_filter_get(selection->channel_type), prefix);

    /* A prefix that equals the selected channel id would preserve that name after the job has erased it. */
    if (grant != NULL && grant->is_limited && !bytes_is_equal(grant->prefix, selection->channel_id))
        selection->token_prefix = grant->prefix;
}

void access_set_operator(struct request *req, struct delete_origin *origin)
{
    if (req->caller.name == NULL)
        return;

    /* A node of level 1 finds the jobs and deletes of a token only by its bare name. */
    struct bytes given = origin->operator_name;
    origin->operator_name = bytes_of_string(req->caller.name);
    if (given.len == 0 || bytes_is_equal(given, origin->operator_name) ||
        !node_level_is_reached(http_node(req->http), WIRE_LEVEL_2))
        return;

    given.len = MIN(given.len, DELETE_TEXT_MAX_BYTES - origin->operator_name.len - 1);
    while (!utf8_is_valid(given)) /* the cut has split a character */
        given.len--;

    struct buf both = BUF_INIT;
    buf_printf(&both, "%s%c", req->caller.name, DELETE_OPERATOR_SEPARATOR);
    buf_append_bytes(&both, given);
    origin->operator_name = arena_copy(&req->arena, buf_bytes(&both));
    buf_done(&both);
}

bool access_has_role_everywhere(const struct request *req, unsigned role)
{
    return is_allowed(req, role, CHANNEL_TYPE_ANY, BYTES_NONE);
}

bool access_is_unlimited(const struct request *req)
{
    return is_allowed(req, req->route->access, CHANNEL_TYPE_ANY, BYTES_NONE);
}

bool access_is_outdated(const struct request *req)
{
    return req->caller.name != NULL && exchange_of(req)->tokens_version != atomic_load(&req->http->access->version);
}

enum err access_check_again(struct request *req, struct why *why)
{
    if (!access_is_outdated(req))
        return OK;

    bool is_about_one_channel = req->channel.id.len > 0;
    enum err err = access_check(req, why);
    if (err == OK && is_about_one_channel)
        err = access_check_channel(req, req->channel, why);
    return err;
}

/* ---- audit log ------------------------------------------------------------------------------- */

static bool is_export(const struct request *req)
{
    return req->route != NULL && (req->route->exports || (req->route->may_begin_export && req->headers.begins_export));
}

/* Returns whether the request belongs in the audit log (see access_audit). */
static bool is_audited(const struct request *req)
{
    unsigned roles = req->route == NULL ? 0 : req->route->access & ROLES_ALL;

    if (is_export(req))
        return true;

    /* Of the other routes, only those that need `delete` or `admin`, and accept no other role, are audited. */
    if (roles == 0 || (roles & ~(unsigned)(ROLE_DELETE | ROLE_ADMIN)) != 0)
        return false;

    bool is_denied = req->status == 401 || req->status == 403;
    return is_denied || strcmp(req->route->method, "GET") != 0 || HTTP_TUNED(req->http, audit_reads);
}

const char *access_name_tag(const struct request *req, char ret_text[ACCESS_TAG_SIZE])
{
    uint8_t hash[TOKEN_HASH_BYTES];
    token_hash(req->name, hash);
    snprintf(ret_text, ACCESS_TAG_SIZE, "#%02x%02x", hash[0], hash[1]);
    return ret_text;
}

/* Appends what a log may show of the value of a placeholder, such as "{slot}". Returns false if that is nothing. */
static bool append_loggable_value(const struct request *req, struct bytes placeholder, struct buf *out)
{
    enum shown { NUMBER, SLOT, ID, TAG };
    static const struct {
        const char *placeholder;
        enum shown shown;
    } rows[] = {{"{message_seq}", NUMBER}, {"{node_id}", NUMBER}, {"{slot}", SLOT},
                {"{job_id}", ID},          {"{delete_id}", ID},   {"{alarm_id}", ID},
                {"{hold}", TAG},           {"{rule}", TAG},       {"{name}", TAG}};
    char tag[ACCESS_TAG_SIZE];

    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        if (!bytes_is_equal(placeholder, bytes_of_string(rows[i].placeholder)))
            continue;
        if (rows[i].shown == NUMBER || rows[i].shown == SLOT)
            buf_printf(out, "%" PRIu64, rows[i].shown == SLOT ? req->slot : req->number);
        else
            buf_append_bytes(out, rows[i].shown == ID ? req->name : bytes_of_string(access_name_tag(req, tag)));
        return true;
    }
    return false;
}

/* Returns the request's path for a log line, in ret_text.
 *
 * No erasure reaches a log, so this is the route's pattern, and never the text that the client has sent. Values that
 * name no channel and no user are filled in, but only if the request has succeeded: otherwise they could be anything.
 * A path that matches no route becomes "-". */
static const char *loggable_path(const struct request *req, char ret_text[LOG_QUOTE_SIZE])
{
    if (req->route == NULL)
        return "-";
    if (req->status == 0 || req->status >= 400)
        return req->route->path;

    struct buf path = BUF_INIT;
    for (const char *at = req->route->path; *at != '\0';) {
        struct bytes part = bytes_of(at, *at == '{' ? strcspn(at, "}") + 1 : strcspn(at, "{"));
        if (*at != '{' || !append_loggable_value(req, part, &path))
            buf_append_bytes(&path, part);
        at += part.len;
    }
    snprintf(ret_text, LOG_QUOTE_SIZE, "%s", buf_string(&path));
    buf_done(&path);
    return ret_text;
}

/* Logs a warning, at most once a second, if the request was refused with 401 or 403. */
static void log_refusal(const struct request *req, const char *remote)
{
    if (req->status == 401 || req->status == 403)
        log_every(1000, LOG_LEVEL_WARN, "http", "refused a request",
                  "token=%s route=%s code=%s " ORIGIN_FIELDS " client=%s",
                  req->caller.name == NULL ? "-" : req->caller.name, req->route == NULL ? "-" : req->route->name,
                  err_slug(req->err), ORIGIN_ARGS(req->id, req->trace), remote);
}

void access_audit(const struct request *req, const char *remote)
{
    char path[LOG_QUOTE_SIZE];
    log_refusal(req, remote);
    if (!is_audited(req))
        return;

    /* status 0: the client disconnected before the reply, so the result is unknown */
    const char *result = req->status == 0 ? "unknown" : err_slug(req->err);
    log_info("audit", is_export(req) ? "export" : "delete or admin request",
             "operator=%s method=%s path=%s%s%s%s status=%d result=%s " ORIGIN_FIELDS " client=%s",
             req->caller.name == NULL ? "-" : req->caller.name, req->route->method,
             LOG_QUOTED(loggable_path(req, path)), req->job[0] == '\0' ? "" : " job=", req->job,
             req->audit_fields == NULL ? "" : req->audit_fields, req->status, result, ORIGIN_ARGS(req->id, req->trace),
             remote);
}

/* ---- access log ------------------------------------------------------------------------------ */

/* Returns whether the access log may get another line: it has at most HTTP_ACCESS_LINES_MAX per second. If so, sets
 * *ret_left_out to the number of lines skipped since the last one that was written. The limit is not exact: when a
 * new second begins, event loops that run at the same time may write a few more. */
static bool admit_log_line(struct access *access, uint64_t now_us, uint64_t *ret_left_out)
{
    uint64_t second = now_us / 1000000, counted_second = atomic_load(&access->line_second);

    /* Only the first thread that sees a new second restarts the count. */
    if (counted_second != second && atomic_compare_exchange_strong(&access->line_second, &counted_second, second))
        atomic_store(&access->lines, 0);

    if (atomic_fetch_add(&access->lines, 1) >= HTTP_ACCESS_LINES_MAX) {
        atomic_fetch_add(&access->lines_left_out, 1);
        return false;
    }
    *ret_left_out = atomic_exchange(&access->lines_left_out, 0);
    return true;
}

void access_log(const struct request *req, const char *remote)
{
    char path[LOG_QUOTE_SIZE];
    uint64_t left_out = 0;
    if (!HTTP_TUNED(req->http, log_access) || !log_is_on(LOG_LEVEL_INFO, "access"))
        return;
    uint64_t now_us = clock_mono_us();
    if (!admit_log_line(req->http->access, now_us, &left_out))
        return;

    /* A HEAD request uses the route of GET. A request that matches no route is logged with "-". */
    const char *method = "-";
    if (req->route != NULL)
        method = exchange_of(req)->is_head ? "HEAD" : req->route->method;
    log_write(LOG_LEVEL_INFO, "access", left_out, "request",
              " token=%s method=%s path=%s status=%d code=%s bytes=%" PRIu64 " us=%" PRIu64 " " ORIGIN_FIELDS
              " client=%s",
              req->caller.name == NULL ? "-" : req->caller.name, method, LOG_QUOTED(loggable_path(req, path)),
              req->status, err_slug(req->err), exchange_of(req)->sent_bytes, now_us - req->started_us,
              ORIGIN_ARGS(req->id, req->trace), remote);
}
