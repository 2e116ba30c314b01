/* SPDX-License-Identifier: Apache-2.0 */
/* Which consumers have confirmed a delete, or the deletes of a job in all slots. Thread: the request's. */
#ifndef HTTP_CONFIRMATIONS_H
#define HTTP_CONFIRMATIONS_H

#include "http/request/request.h"

struct json_t;

/* The deletes that consumers must confirm. */
struct confirmable {
    struct selection selection; /* of their channels */
    const uint64_t *indexes;    /* the last log index to confirm, for each slot from first_slot on */
    uint32_t first_slot, slots_count;
    bool is_incomplete; /* more deletes may follow, so no consumer has confirmed all */
};

/* The consumers that may have had the messages, ascending by name. */
struct confirmations {
    struct confirmation {
        char name[CONSUMER_NAME_MAX_BYTES + 1];
        bool is_confirmed;
        bool is_visible; /* to the caller */
    } items[CONSUMERS_MAX];
    uint32_t count;
    bool is_known;     /* false: slot 0 could not be read */
    bool is_confirmed; /* they are known, and all have confirmed */
};

/* Reads the consumers from slot 0 with req->call, and then runs next. */
void confirmations_ask(struct request *req, request_handler *next);
/* Call this in `next`. Errors: those of the read; *ret is then filled too, as not known */
enum err confirmations_take(struct request *req, const struct confirmable *deletes, struct confirmations *ret,
                            struct why *why);
/* Returns an object with the members `consumers` and `confirmed_everywhere`. */
struct json_t *confirmations_json(const struct confirmations *sum);
/* Appends these members to an object that has others. */
void confirmations_write(struct buf *out, const struct confirmations *sum);
/* Reads `wait` of a request for a delete, a job or a certificate. needs_state: it is only allowed with `wait_for`.
 * *ret_until_ms is a monotonic time. Errors: ERR_BAD_PARAMETER */
MUST_USE enum err confirmations_read_wait(const struct request *req, bool needs_state, uint64_t *ret_until_ms,
                                          struct why *why);

#endif
