/* SPDX-License-Identifier: Apache-2.0 */
/* Which consumers have confirmed a delete, or the deletes of a job in all slots. Thread: the request's. */
#ifndef HTTP_CONFIRMATIONS_H
#define HTTP_CONFIRMATIONS_H

#include "http/request/request.h"

struct json_t;

/* Begins as zeros. */
struct confirmations {
    struct confirmation {
        char name[CONSUMER_NAME_MAX_BYTES + 1];
        uint32_t slots;     /* in which it has confirmed, or has nothing to confirm */
        bool is_concerned;  /* in any slot; otherwise it is not shown */
    } items[CONSUMERS_MAX]; /* those that the caller may see */
    uint32_t count, slots;
    bool has_pending; /* also among those that it may not see */
};

/* Adds the consumers of a slot that read channels of the selection. They must confirm the log up to index. */
void confirmations_add(struct request *req, struct confirmations *sum, const struct msg_consumers *consumers,
                       const struct selection *selection, uint64_t index);
/* Makes all of them pending: not all deletes are known. */
void confirmations_doubt(struct confirmations *sum);
/* Returns an object with the members `consumers` and `confirmed_everywhere`. */
struct json_t *confirmations_json(const struct confirmations *sum);
/* Appends these members to an object that has others. */
void confirmations_write(struct buf *out, const struct confirmations *sum);
/* Reads the parameter `timeout` of a request that waits for a delete or a job. *ret_until_ms is a monotonic time.
 * Errors: ERR_BAD_PARAMETER */
MUST_USE enum err confirmations_read_timeout(const struct request *req, uint64_t *ret_until_ms, struct why *why);

#endif
