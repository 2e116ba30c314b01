/* SPDX-License-Identifier: Apache-2.0 */
/* Lists items of several slots: asks a group of slots at a time, and reads them in order, in pieces,
 * until the page is full. Allocated in the request's arena. */
#ifndef HTTP_SLOT_SCAN_H
#define HTTP_SLOT_SCAN_H

#include "http/request/cursor.h"
#include "http/request/request.h"

struct slot_scan {
    uint32_t at, end;          /* slots that remain to be visited */
    uint32_t group, group_end; /* the slots that were asked */
    enum node_consistency consistency;
    uint64_t left;             /* items that still fit on the page */
    bool more;                 /* visit has not reached the end of its slot. At the end: the list has more items */
    struct node_call *calls;   /* in arena; calls of the current group */
    struct msg_query *queries; /* in arena; their queries */
    /* Sets the query for at most limit items of a slot. For slot `at` it continues where the list
     * stopped, for later slots it starts at the beginning. */
    void (*ask)(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret);
    /* Adds the next items of slot `at`. An error ends the request. */
    enum err (*visit)(struct request *req, struct slot_scan *scan, struct why *why);
    request_handler *finish; /* writes the end of the reply */
    bool takes_errors;       /* visit runs also for slots whose call failed; otherwise the request ends */
    bool is_unbounded;       /* it may take long: each piece has the whole timeout, and a stop of the server ends it */
};

/* Returns the result of slot `at` in the arena, limited to the items that still fit. If another node ran
 * the query, the result may have more items. */
MUST_USE enum err slot_scan_answer(struct request *req, struct slot_scan *scan, struct arena *arena,
                                   struct msg_answer *ret, struct why *why);
const struct node_call *slot_scan_call(const struct slot_scan *scan); /* the call for slot `at` */

/* req->state must begin with the struct slot_scan. */
void slot_scan_start(struct request *req);
/* Reads the parameters limit and consistency. */
MUST_USE enum err slot_scan_parse(struct request *req, struct slot_scan *scan, struct why *why);
/* Ends the page and sends it. In JSON, the caller has closed the list. next is used only if the list has more items. */
void slot_scan_reply(struct request *req, const struct slot_scan *scan, const struct cursor *next);

#endif
