/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the selector of a request that counts, exports or deletes messages in many channels. Thread: the request's. */
#ifndef HTTP_SELECTOR_H
#define HTTP_SELECTOR_H

#include "base/selection.h"
#include "http/request/json_fields.h"

/* Both functions also check that the caller's token allows all channels that can match. *ret must be zeros; it then
 * borrows from the request. Errors: ERR_BAD_PARAMETER, ERR_BAD_CHANNEL, ERR_FORBIDDEN */

/* From the user in the path, and the query. */
MUST_USE enum err selector_of_user(struct request *req, struct selection *ret, struct why *why);
/* From the members of the body, which json_fields_parse returns in *ret_body. Also has the errors of that function. */
MUST_USE enum err selector_of_body(struct request *req, const struct jvalue **ret_body, struct selection *ret,
                                   struct why *why);

#endif
