/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the header block of a request, and makes the checks of RFC 9112 that libmicrohttpd leaves out. A proxy in front
 * of the server may read a malformed header block differently, so that the body of one request becomes the next request
 * ("request smuggling"). Thread: the connection's. */
#ifndef HTTP_HEADER_BLOCK_H
#define HTTP_HEADER_BLOCK_H

#include "http/request/internal/exchange.h"

/* Returns whether the loaded library can refuse malformed lines itself, with MHD_OPTION_STRICT_FOR_CLIENT.
 * Thread: any */
bool header_block_library_is_strict(void);

/* Reads the headers into ex->req.headers. Sets ex->must_close if a proxy might disagree with this server about where
 * the request ends.
 * Errors: ERR_BAD_REQUEST    a malformed header block, or an invalid Host, Content-Length or Transfer-Encoding
 *         ERR_NOT_SUPPORTED  the body has an unknown transfer coding
 * After an error it is unknown where the next request begins: the connection must be closed. */
MUST_USE enum err header_block_read(struct exchange *ex, const char *method, const char *version, struct why *why);

#endif
