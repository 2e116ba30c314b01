/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the names of a selector that match no message. A total would hide them among the messages of the other names,
 * or of the user's own channels. Thread: the request's. */
#ifndef HTTP_UNMATCHED_H
#define HTTP_UNMATCHED_H

#include "http/messages/selector.h"

/* Sets selector->unmatched_users if selector->accounts_for_users, and then runs `next` with the caller's req->state.
 * With may_give_up, it stays empty if a slot fails or the search takes seconds. Without, a failure ends the request. */
void unmatched_find(struct request *req, struct selector *selector, bool may_give_up, request_handler *next);
/* Writes the member "unmatched_from_uids", if selector->accounts_for_users. */
void unmatched_write(const struct selector *selector, struct buf *out);
/* Refuses a list with a name that has stray characters, unless a message has shown that a sender is really spelt so.
 * Errors: ERR_BAD_PARAMETER */
MUST_USE enum err unmatched_check_strays(const struct selector *selector, struct why *why);

#endif
