/* SPDX-License-Identifier: Apache-2.0 */
/* The consistency of a read: parses its parameters, starts the READ call, and reports in the reply how fresh the
 * data is. Thread: the request's. */
#ifndef HTTP_READ_OPTIONS_H
#define HTTP_READ_OPTIONS_H

#include "http/request/request.h"

struct read_options {
    enum node_consistency consistency;
    uint64_t min_index, max_staleness_ms;
    request_handler *on_done; /* the caller's next handler */
    /* A wait for min_index is a series of short calls (read_options.c). true: the current call is the last one, and may
     * last until the request's deadline. */
    bool is_last_call;
};

/* Reads consistency, max_staleness and min_index. Errors: ERR_BAD_PARAMETER */
MUST_USE enum err read_options_parse(struct request *req, struct read_options *ret, struct why *why);
/* Starts a READ of the request's slot and runs next when it is done. req->state must be options, or
 * a struct that begins with it. */
void read_options_start(struct request *req, struct read_options *options, request_handler *next);
/* For the handler that runs after the READ in req->call, whose first query must be MSG_QUERY_CHANNEL. Stores the
 * answer, the channel's state, in *ret. Also sets the reply header Lethe-Applied-Index, which tells the client how
 * fresh the data is. If the read has failed, replies with the error and returns false. */
bool read_options_channel(struct request *req, struct msg_channel *ret);
/* Writes the member "read" of a JSON reply, which tells the client who served the READ in req->call, and how fresh
 * its data is. applied_index is the last log entry that the data reflects. */
void read_options_write(struct request *req, const struct read_options *options, uint64_t applied_index);

#endif
