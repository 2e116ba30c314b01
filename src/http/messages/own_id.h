/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the seq of a message that a request names by the application's own id, its client_msg_no. The request then goes
 * on like one that names this seq. Thread: the request's. */
#ifndef HTTP_OWN_ID_H
#define HTTP_OWN_ID_H

#include "http/request/read_options.h"
#include "text/jvalue.h"

/* Names the newest message that has all of these. */
struct own_id {
    struct bytes client_msg_no; /* empty: the request names no id */
    struct bytes from_uid;      /* empty: any */
    uint64_t sent_before_ms;    /* 0: at any time */
    uint64_t max_scanned;
};

/* Reads the parameters of the URL, which must have an id. Errors: ERR_BAD_PARAMETER */
MUST_USE enum err own_id_read_query(const struct request *req, struct own_id *ret, struct why *why);
/* Reads the members of a body, which need not have an id. Errors: ERR_BAD_PARAMETER */
MUST_USE enum err own_id_read_body(const struct request *req, const struct jvalue *body, struct own_id *ret,
                                   struct why *why);

/* `message` is NULL if it was deleted or has expired. */
typedef void own_id_handler(struct request *req, const struct msg_message *message);
/* Waits for the search. Then sets req->number to the seq and runs next, with the caller's req->state. Replies by itself
 * if no message has the id, or if the search cannot end. options: NULL for a linearizable read. */
void own_id_find(struct request *req, const struct own_id *id, const struct read_options *options,
                 own_id_handler *next);

#endif
