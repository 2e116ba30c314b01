/* SPDX-License-Identifier: Apache-2.0 */
/* Authentication and authorization. The route table states which roles allow a route, and where the route names its
 * channel. Without tokens, a trusted account may do everything. Thread: the request's. */
#ifndef HTTP_ACCESS_H
#define HTTP_ACCESS_H

#include <stdatomic.h>

#include "base/delete_origin.h"
#include "base/selection.h"
#include "http/request/request.h"
#include "http/request/tokens.h"
#include "sys/thread.h"

/* Flags of a route, combined with its roles. A route without a channel in its path concerns all channels, so it refuses
 * limited tokens, unless ACCESS_NO_CHANNEL or ACCESS_IN_BODY is set. */
enum {
    ACCESS_OPEN = 32,       /* allowed without a token: health and public information */
    ACCESS_NO_CHANNEL = 64, /* the reply does not depend on channels */
    ACCESS_IN_BODY = 128,   /* the handler checks the channels, with the functions below */
    ACCESS_ANY_HOST = 256   /* exempt from the Host check (server/browser.h): health checks and static files */
};

/* The tokens in use. */
struct access {
    struct mutex lock;
    struct tokens *tokens; /* owned, protected by lock; NULL unless has_tokens */
    bool has_tokens;       /* never changes */
    char *path;            /* owned; NULL: no tokens file */
    atomic_uint version;   /* counts replacements of tokens */
    /* For the access log's rate limit: the current second, the lines in that second, and the lines that were skipped
     * since the last one that was written. Thread: any */
    atomic_uint_fast64_t line_second, lines, lines_left_out;
};

/* Loads the tokens file, or else makes `secret` the only token. Both may be NULL. Call access_done even after an error. */
MUST_USE enum err access_init(struct access *access, const char *path, const char *secret, struct why *why);
void access_done(struct access *access);
/* Reads the tokens file again. After an error, the tokens in use stay. Thread: any */
MUST_USE enum err access_reload(struct access *access, struct why *why);

/* Identifies the caller and checks that it has a role for the route. Sets req->caller.
 * Errors: ERR_UNAUTHORIZED  no token, or an unknown one
 *         ERR_FORBIDDEN     the token does not allow the route, or the caller's account is not trusted */
MUST_USE enum err access_check(struct request *req, struct why *why);
/* Like access_check, but requires this role instead of the route's. For handlers whose role depends on the request. */
MUST_USE enum err access_check_role(struct request *req, unsigned role, struct why *why);
/* Checks that the caller's role covers this channel. Errors: ERR_FORBIDDEN */
MUST_USE enum err access_check_channel(struct request *req, struct channel channel, struct why *why);
/* Checks that the caller also has `role` for the channel in the path. Errors: ERR_FORBIDDEN */
MUST_USE enum err access_check_channel_role(struct request *req, unsigned role, struct why *why);
/* Checks that the caller has `role` for channel. member is the JSON member of the body that requires this role; the
 * error names it.
 * Errors: ERR_FORBIDDEN */
MUST_USE enum err access_check_member(struct request *req, struct channel channel, const char *member, unsigned role,
                                      struct why *why);
/* Checks that one of the caller's grants covers all channels that the selection can match. Errors: ERR_FORBIDDEN */
MUST_USE enum err access_check_selection(struct request *req, const struct selection *selection, struct why *why);
/* Returns whether that is so for one of these roles, in place of the route's. */
bool access_has_role_for(const struct request *req, unsigned roles, const struct selection *selection);
/* For a delete job that a limited token starts: sets selection->token_prefix to the channel prefix of the grant that
 * covers the selection. */
void access_set_token_prefix(const struct request *req, struct selection *selection);
/* Sets the field `operator` of a delete to the name of the caller's token, if there is one. A name in the request
 * cannot be trusted, so it only follows that of the token: "ops:maria". It is cut if both do not fit. Call this once. */
void access_set_operator(struct request *req, struct delete_origin *origin);
/* Returns the roles of the request's token, whatever the route; 0 if it has no valid token. The node must have
 * tokens. */
unsigned access_token_roles(struct request *req);
/* Returns whether the caller may do everything without a token: the node has no tokens, and trusts the caller's
 * account. */
bool access_is_open_to(const struct request *req);
/* Returns whether the caller has this role for all channels. */
bool access_has_role_everywhere(const struct request *req, unsigned role);
/* Returns whether the caller has one of the route's roles for all channels. */
bool access_is_unlimited(const struct request *req);
/* Checks the token of a long poll or stream again, if the tokens file was reloaded since the last check.
 * Errors: as access_check */
MUST_USE enum err access_check_again(struct request *req, struct why *why);
/* Returns whether the tokens were replaced since the request was checked. */
bool access_is_outdated(const struct request *req);
/* Returns what a log shows in place of req->name, the name of a hold, a rule or a consumer: "#" and 16 bits of its
 * SHA-256. That tells a few such names apart, and is too little to identify a person whom the name mentions. */
enum { ACCESS_TAG_SIZE = sizeof("#0000") };
const char *access_name_tag(const struct request *req, char ret_text[ACCESS_TAG_SIZE]);
/* Call this when a request has ended. Writes one line to the audit log for each delete, export and admin request,
 * whatever its result. Admin requests that only read are logged only if they were denied, or with the option `log.audit_reads`.
 * A denied request of any route also causes a rate-limited warning. remote is the client's address. */
void access_audit(const struct request *req, const char *remote);
/* Writes one line to the access log for a request that has ended, if the option `log.access` is set. remote is the
 * client's address. */
void access_log(const struct request *req, const char *remote);

#endif
