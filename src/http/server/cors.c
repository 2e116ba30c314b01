/* SPDX-License-Identifier: Apache-2.0 */
/* Chooses the CORS headers of a reply from the request's Origin and `http.cors_origins` (cors.h). */
#include "http/server/cors.h"

#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "http/request/internal/exchange.h"

/* Reply headers that scripts may read, in addition to those that are always allowed. */
static const char exposed_headers[] =
    "Allow, ETag, Lethe-Applied-Index, Lethe-Cluster, Lethe-Degraded, Lethe-Leader, Lethe-Message-Id, "
    "Lethe-Message-Version, Lethe-Next-Cursor, Lethe-Node, Lethe-Slot-Count, Lethe-Timestamp, Location, Retry-After, "
    "WWW-Authenticate, X-Request-Id";
/* Request headers that the server uses (on_header in header_block.c). */
static const char allowed_headers[] =
    "Accept, Authorization, Content-Type, Idempotency-Key, If-Match, If-None-Match, Last-Event-ID, Lethe-Cluster, "
    "Lethe-Export, Traceparent, X-Request-Id";

void cors_init(struct cors *cors, const char *const *origins, uint32_t count)
{
    *cors = (struct cors){.count = count};
    cors->origins = count == 0 ? NULL : alloc_array(count, sizeof(*cors->origins));
    for (uint32_t i = 0; i < count; i++) {
        cors->origins[i] = alloc_string(origins[i]);
        cors->is_any = cors->is_any || strcmp(origins[i], "*") == 0;
    }
}

void cors_done(struct cors *cors)
{
    for (uint32_t i = 0; i < cors->count; i++)
        free(cors->origins[i]);
    free(cors->origins);
    *cors = (struct cors){0};
}

/* Returns the value for Access-Control-Allow-Origin, or NULL if the request has no allowed origin. */
static const char *allowed_origin(const struct cors *cors, const struct request *req)
{
    const char *origin = req->headers.origin;
    if (origin == NULL || req->headers.has_two_origins)
        return NULL;
    if (cors->is_any)
        return "*";

    for (uint32_t i = 0; i < cors->count; i++)
        if (strcmp(cors->origins[i], origin) == 0)
            return cors->origins[i];
    return NULL;
}

bool cors_allows(const struct cors *cors, const struct request *req)
{
    return allowed_origin(cors, req) != NULL;
}

uint32_t cors_headers(const struct cors *cors, const struct request *req, struct cors_header ret[CORS_HEADERS_MAX])
{
    uint32_t count = 0;
    if (cors->count == 0) /* CORS is off: no origin is configured, not even "*" */
        return 0;
    if (!cors->is_any) /* Every reply needs Vary, so that a cache does not serve it to another origin. */
        ret[count++] = (struct cors_header){"Vary", "Origin"};

    const char *origin = allowed_origin(cors, req);
    if (origin == NULL)
        return count;
    ret[count++] = (struct cors_header){"Access-Control-Allow-Origin", origin};

    /* A preflight has no route. */
    bool is_options_reply = req->status == 204 && req->route == NULL && exchange_of(req)->allow != NULL;
    bool is_preflight = is_options_reply && req->headers.has_preflight_method;
    if (!is_preflight) {
        /* An ordinary reply only says which of its headers the page may read. */
        ret[count++] = (struct cors_header){"Access-Control-Expose-Headers", exposed_headers};
        return count;
    }

    ret[count++] = (struct cors_header){"Access-Control-Allow-Methods", exchange_of(req)->allow};
    ret[count++] = (struct cors_header){"Access-Control-Allow-Headers", allowed_headers};
    ret[count++] = (struct cors_header){"Access-Control-Max-Age", "600"}; /* seconds */
    return count;
}
