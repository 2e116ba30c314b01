/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the request target. The path is split before it is decoded, so "a%2Fb" is one segment.
 * Nothing is normalised: "." and ".." are names like any other. Thread: any. */
#ifndef HTTP_PATH_H
#define HTTP_PATH_H

#include "base/arena.h"
#include "base/why.h"
#include "http/request/limits.h"

struct path {
    struct bytes raw;                         /* without the query; borrowed */
    struct bytes query;                       /* after the '?'; empty if there is none */
    struct bytes segments[HTTP_MAX_SEGMENTS]; /* decoded; may hold any byte, including NUL */
    uint32_t count;
};

/* Returns the path and query of an absolute target, "http://host:port/path?query", which proxies
 * send (RFC 9112, 3.2.2). Other targets, and those without a host, are returned unchanged. */
struct bytes path_origin_form(struct bytes target);
/* Splits a target that begins with '/'. Decoded segments are borrowed from target or in arena.
 * Errors: ERR_BAD_REQUEST  an invalid percent escape, no '/' at the start, or a '#'
 *         ERR_NO_ROUTE     more segments than any route has */
MUST_USE enum err path_parse(struct bytes target, struct arena *arena, struct path *ret, struct why *why);
/* Decodes %XX, and '+' as a space if plus_is_space. *ret borrows from raw or is in arena. Returns false for an invalid
 * escape. */
bool path_decode(struct bytes raw, bool plus_is_space, struct arena *arena, struct bytes *ret);

#endif
