/* SPDX-License-Identifier: Apache-2.0 */
/* Tells a caller about a legal hold. Every caller may learn that a channel is held, but only an admin learns the
 * name of the hold. Thread: the request's. */
#ifndef HTTP_HELD_H
#define HTTP_HELD_H

#include "http/request/request.h"

/* Writes the member "hold" with the name of a hold, if the caller may see it. */
void held_write_name(const struct request *req, struct buf *out, struct bytes hold);
/* Begins the reply to a request that `hold` has refused, like reply_problem_begin. outcome says what the request has
 * changed, such as "nothing was deleted". */
void held_problem_begin(struct request *req, struct bytes hold, const char *outcome);
/* Like held_problem_begin, and ends the reply. */
void held_problem(struct request *req, struct bytes hold, const char *outcome);

#endif
