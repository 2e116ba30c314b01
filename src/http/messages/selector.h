/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the selector of a request that counts, exports or deletes messages in many channels. Thread: the request's. */
#ifndef HTTP_SELECTOR_H
#define HTTP_SELECTOR_H

#include "base/selection.h"
#include "http/request/json_fields.h"

/* Matches the messages of `selection`, and all messages in the own channels of its user. */
struct selector {
    struct selection selection;
    struct bytes own_prefix; /* the ids of the user's own channels begin so; empty: there are none */
    struct type_filter own_channel_type;
    const struct jvalue *list;    /* the member from_uids, or NULL */
    bool accounts_for_users;      /* with a list or own channels, a total does not show whether a name has matched */
    struct bytes unmatched_users; /* as in struct selection; see unmatched.h */
};

/* Returns the selection of all messages in the own channels. It is valid only if there is an own_prefix. */
static inline struct selection selector_own_channels(const struct selector *selector)
{
    return (struct selection){.channel_type = selector->own_channel_type, .channel_prefix = selector->own_prefix};
}

/* Parses the body into *ret_body, and reads a selector from its members. Checks that the caller's token allows all
 * channels that can match. *ret must be zeroed; its strings are borrowed from the request.
 * Errors: ERR_BAD_PARAMETER, ERR_BAD_CHANNEL, ERR_FORBIDDEN, and those of json_fields_parse */
MUST_USE enum err selector_of_body(struct request *req, const struct jvalue **ret_body, struct selector *ret,
                                   struct why *why);

#endif
