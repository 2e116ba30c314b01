/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the route of a request, and checks the request against it. Thread: the request's. */
#ifndef HTTP_ROUTER_H
#define HTTP_ROUTER_H

#include "http/request/internal/exchange.h"
#include "http/request/route.h"

/* Returns the first route with this path, whatever its method, or NULL. */
const struct route *routes_find_path(const struct path *path);
/* Returns the route with the same path and this method, or NULL. */
const struct route *routes_find_method(const struct route *path_route, const char *method);
/* Returns the methods of a path, for example "GET, HEAD, OPTIONS", in arena. */
const char *routes_allowed_methods(const struct route *path_route, struct arena *arena);
/* Sets req->id, which names the request in logs and errors, from the header X-Request-Id, or to a random id. Sets
 * req->trace from the header traceparent (W3C Trace Context). */
void request_set_id(struct request *req);
/* Parses the URL's path into req->path, and sets req->route to the route for that path and `method`. For OPTIONS,
 * the route stays NULL.
 * Errors: those of path_parse, ERR_NO_ROUTE, ERR_METHOD_NOT_ALLOWED */
enum err request_find_route(struct request *req, const char *method, struct why *why);
/* Reads target, method and headers: finds the route, checks access, and parses the path and the query. Everything that
 * can be checked without the body is checked here. After an error, the fields read so far are set. */
MUST_USE enum err request_read_header_block(struct request *req, const char *method, struct why *why);
/* Call this when the body is complete. Sets req->body. If the body is empty, checks that the route allows that;
 * request_read_header_block has checked the type of any other body. */
MUST_USE enum err request_read_body(struct request *req, struct why *why);
/* Writes the id of this node's cluster into text, as the header Lethe-Cluster has it, and returns text. */
const char *request_cluster_id(const struct request *req, char text[NODE_IDENTITY_SIZE]);

#endif
