/* SPDX-License-Identifier: Apache-2.0 */
/* Any web page can make a browser send requests to a node that the browser can reach. A node with
 * tokens refuses them, because the page has no token. A node without tokens needs these rules:
 *
 * - A request that may change something must not come from a page of another origin.
 * - The name in `Host` must be one that a stranger cannot register. Otherwise a page could give its
 *   own name the node's address, and would be of the same origin ("DNS rebinding").
 *
 * `http.cors_origins` allows further origins and their names. Thread: the request's. */
#ifndef HTTP_BROWSER_H
#define HTTP_BROWSER_H

#include "http/request/request.h"

/* Refuses a request that a web page of another site may have made a browser send. Call it when the headers were read.
 * Errors: ERR_FORBIDDEN */
MUST_USE enum err browser_check(const struct http *http, const struct request *req, struct why *why);

#endif
