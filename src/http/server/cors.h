/* SPDX-License-Identifier: Apache-2.0 */
/* Cross-origin requests from browsers (Fetch standard, "CORS protocol"): which origins are allowed,
 * and the headers that allow them. Credentials of the browser are never used, because tokens are
 * sent in `Authorization`. The set never changes after cors_init. Thread: any. */
#ifndef HTTP_CORS_H
#define HTTP_CORS_H

#include <stdbool.h>
#include <stdint.h>

struct request;

enum { CORS_HEADERS_MAX = 6 };

struct cors {
    char **origins; /* owned */
    uint32_t count;
    bool is_any; /* "*" is in the list */
};

struct cors_header {
    const char *name, *value; /* borrowed from the request, or static strings */
};

/* Copies the allowed origins, the values of `http.cors_origins`, which must be valid. */
void cors_init(struct cors *cors, const char *const *origins, uint32_t count);
void cors_done(struct cors *cors);
/* Returns whether pages of the request's origin may send requests. */
bool cors_allows(const struct cors *cors, const struct request *req);
/* Fills ret with the CORS headers for the reply to req, and returns their number. Call it after the status is set. */
uint32_t cors_headers(const struct cors *cors, const struct request *req, struct cors_header ret[CORS_HEADERS_MAX]);

#endif
