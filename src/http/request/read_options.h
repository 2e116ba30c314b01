/* SPDX-License-Identifier: Apache-2.0 */
/* How fresh a read must be: the parameters, the call to the node, and what the reply reports. */
#ifndef HTTP_READ_OPTIONS_H
#define HTTP_READ_OPTIONS_H

#include "http/request/request.h"

struct read_options {
    enum node_consistency consistency;
    uint64_t min_index, max_staleness_ms;
    request_handler *next;
    bool is_whole; /* the call may use all the time that is left */
};

/* Reads consistency, max_staleness and min_index. Errors: ERR_BAD_PARAMETER */
MUST_USE enum err read_options_parse(struct request *req, struct read_options *ret, struct why *why);
/* Starts a READ of the request's slot and runs next when it is done. req->state must be options, or
 * a struct that begins with it. */
void read_options_start(struct request *req, struct read_options *options, request_handler *next);
/* Takes the result of a READ whose first query is MSG_QUERY_CHANNEL, and sets the reply's applied
 * index. Returns false if the read failed; the reply is then a problem. */
bool read_options_channel(struct request *req, struct msg_channel *ret);
/* Writes the member "read" of a reply. */
void read_options_write(struct request *req, const struct read_options *options, uint64_t applied_index);

#endif
