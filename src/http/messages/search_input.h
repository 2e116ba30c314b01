/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the request of a search for words. Thread: the request's. */
#ifndef HTTP_SEARCH_INPUT_H
#define HTTP_SEARCH_INPUT_H

#include "http/request/request.h"

struct search_input {
    struct msg_places_query scope;  /* of all slots; its channels are sorted by slot, and none is there twice */
    struct msg_search_query wanted; /* without what depends on the progress of the search */
    uint64_t max_scanned;           /* in messages */
    uint64_t cursor_scope;
    enum node_consistency consistency;
};

/* Parses the body and the query, and checks that the caller may read all channels of the search. *ret must be zeroed;
 * its strings are borrowed from the request. No error has a word of the search in its text.
 * Errors: ERR_BAD_PARAMETER, ERR_BAD_CHANNEL, ERR_FORBIDDEN, and those of json_fields_parse and deletes_read_times */
MUST_USE enum err search_input_read(struct request *req, struct search_input *ret, struct why *why);
/* Appends the cursor with which the search continues at `next`. */
void search_input_append_cursor(const struct search_input *input, const struct msg_place *next, struct buf *out);

#endif
