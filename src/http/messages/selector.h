/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the selector of a request that counts, exports or deletes messages in many channels. Thread: the request's. */
#ifndef HTTP_SELECTOR_H
#define HTTP_SELECTOR_H

#include "base/selection.h"
#include "http/request/json_fields.h"

/* Parses the body into *ret_body, and reads a selector from its members. Checks that the caller's token allows all
 * channels that can match. *ret must be zeroed; its strings are borrowed from the request.
 * Errors: ERR_BAD_PARAMETER, ERR_BAD_CHANNEL, ERR_FORBIDDEN, and those of json_fields_parse */
MUST_USE enum err selector_of_body(struct request *req, const struct jvalue **ret_body, struct selection *ret,
                                   struct why *why);

#endif
