/* SPDX-License-Identifier: Apache-2.0 */
/* The tokens file: which token may do what. It has only hashes of tokens, one per line:
 *
 *     # name     roles                              hash
 *     backoffice read,delete@2/room-                sha256:9f86d081884c7d659a2feaa0c55ad015...
 *
 * A role alone covers all channels. After an '@' it is limited to the channels that begin with
 * "type/id", percent-encoded where necessary.
 *
 * Consumers and jobs belong to the name of a token. So that a token can be rotated, its name may have several lines,
 * one for each secret. They must have the same roles.
 *
 * A set of tokens never changes after it is loaded. Thread: any. */
#ifndef HTTP_TOKENS_H
#define HTTP_TOKENS_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/channel.h"
#include "base/why.h"

enum {
    ROLE_READ = 1,
    ROLE_WRITE = 2,
    ROLE_DELETE = 4,
    ROLE_ADMIN = 8,
    ROLE_METRICS = 16,
    ROLES_ALL = 31,
    ROLES_COUNT = 5
};

enum {
    TOKENS_MAX = 1024,
    TOKENS_FILE_MAX_BYTES = 1024 * 1024,
    TOKEN_NAME_MAX_BYTES = 64,
    TOKEN_GRANTS_MAX = 32,
    TOKEN_MIN_BYTES = 16, /* minimum length; shorter tokens are refused without a lookup */
    TOKEN_MAX_BYTES = 512,
    TOKEN_HASH_BYTES = 32,
    TOKEN_TEXT_SIZE = 64 /* size of a generated token, including its NUL */
};

/* A *grant*: one role of a token, for all channels or for those whose id has a prefix. */
struct token_grant {
    uint8_t role;
    bool is_limited; /* applies only to channels with this type and prefix */
    uint8_t type;
    struct bytes prefix; /* of the channel id */
};

struct token {
    const char *name;
    const struct token_grant *grants;
    uint32_t grants_count;
    uint8_t hash[TOKEN_HASH_BYTES];
    unsigned line; /* its number in the file, from 1 on */
};

struct tokens;

/* Returns "read", "write" etc. for a single role. Static string. */
const char *token_role_name(unsigned role);
/* Returns the names of all roles in a set, like "read or admin", in arena. */
const char *token_role_names(unsigned roles, struct arena *arena);

/* Reads a complete file. The caller frees *ret_tokens with tokens_free.
 * Errors: ERR_BAD_CONFIG  why has file:line and the reason; a file without tokens is an error too
 *         ERR_NOT_FOUND, ERR_IO, ERR_TOO_LARGE  the file cannot be read */
MUST_USE enum err tokens_load(const char *path, struct tokens **ret_tokens, struct why *why);
/* Parses the text of a tokens file. The caller frees *ret_tokens with tokens_free. path is only used in errors.
 * Errors: ERR_BAD_CONFIG  a line is invalid, or there is no token */
MUST_USE enum err tokens_parse(const char *path, struct bytes text, struct tokens **ret_tokens, struct why *why);
/* Makes a set with one token, "admin", which has all roles and this secret. The caller frees it with tokens_free.
 * Errors: ERR_BAD_PARAMETER  as token_make_line */
MUST_USE enum err tokens_of_secret(const char *secret, struct tokens **ret_tokens, struct why *why);
void tokens_free(struct tokens *tokens); /* tokens may be NULL */
uint32_t tokens_count(const struct tokens *tokens);

/* Returns the token of an Authorization header, "Bearer xyz", borrowed from it. Empty for any other form. */
struct bytes token_of_header(const char *header);
/* SHA-256. */
void token_hash(struct bytes token, uint8_t ret_hash[TOKEN_HASH_BYTES]);
/* Returns the token with this hash, borrowed from tokens, or NULL. The time does not depend on how
 * much of a hash matches. */
const struct token *tokens_find(const struct tokens *tokens, const uint8_t hash[TOKEN_HASH_BYTES]);

/* Generates a token of 256 random bits in ret_token, and appends its line for the tokens file to `line`.
 * Errors: ERR_BAD_PARAMETER  the name or the roles are invalid */
MUST_USE enum err token_make(const char *name, const char *roles, char ret_token[TOKEN_TEXT_SIZE], struct buf *line,
                             struct why *why);
/* Formats a line for the tokens file, "NAME ROLES sha256:HASH", and appends it to `line`. token is the secret that
 * clients will send; only its hash is written.
 * Errors: ERR_BAD_PARAMETER the name or the roles are invalid, or the token is too short or has invalid characters */
MUST_USE enum err token_make_line(const char *name, const char *roles, struct bytes token, struct buf *line,
                                  struct why *why);
/* Revokes the old secrets of the token `name`, after a line with a new secret was added to the tokens file. text is the
 * contents of that file. Copies it to `kept`, but leaves out all lines with this name except the last. path is only
 * used in errors.
 * Errors: ERR_BAD_CONFIG as tokens_parse; ERR_BAD_PARAMETER if no token has this name */
MUST_USE enum err tokens_drop_old_secrets(const char *path, struct bytes text, const char *name, struct buf *kept,
                                          struct why *why);

#endif
