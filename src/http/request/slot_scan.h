/* SPDX-License-Identifier: Apache-2.0 */
/* Builds one page of a list that spans several slots. Each round starts READ calls for several slots, and then reads
 * these slots in order, a limited number of items at a time, until the page is full. The caller allocates struct
 * slot_scan in the request's arena, and supplies the callbacks. To visit every slot, it sets items_left to 1, and never
 * lowers it. */
#ifndef HTTP_SLOT_SCAN_H
#define HTTP_SLOT_SCAN_H

#include "http/request/cursor.h"
#include "http/request/request.h"

struct slot_scan {
    uint32_t slot, end_slot;         /* `slot` is being visited; the scan ends before end_slot */
    uint32_t round_start, round_end; /* the current round has the slots from round_start to round_end - 1 */
    enum node_consistency consistency;
    uint64_t items_left; /* items that still fit on the page; the scan ends early if `visit` lowers it to 0 */
    /* `visit` sets this if scan->slot has more items. When `finish` runs, it means that the list has another page. */
    bool has_more_items;
    struct node_call *calls;   /* in arena; calls of the current round */
    struct msg_query *queries; /* in arena; their queries */
    uint32_t capacity;         /* of `calls` and `queries`, which every round uses again */
    /* Sets the query for at most limit items of a slot. For scan->slot it continues where the list stopped, for later
     * slots it starts at the beginning. */
    void (*build_query)(struct slot_scan *scan, uint32_t slot, uint32_t limit, struct msg_query *ret);
    /* Gets the next items of scan->slot with slot_scan_answer, and adds them to the page. It must copy what it keeps of
     * them. An error ends the request. */
    enum err (*visit)(struct request *req, struct slot_scan *scan, struct why *why);
    request_handler *finish;  /* writes the end of the reply */
    bool visits_failed_slots; /* call visit even for a slot whose call failed, instead of ending the request */
    /* the scan may take long: the timeout restarts after each visit, and a shutdown ends the scan */
    bool is_unbounded;
};

/* Gets the next items of scan->slot, allocated in arena, at most as many as still fit on the page. If another node ran
 * the query, it used an earlier limit, so the answer may have more items than fit. */
MUST_USE enum err slot_scan_answer(struct request *req, struct slot_scan *scan, struct arena *arena,
                                   struct msg_answer *ret, struct why *why);
const struct node_call *slot_scan_call(const struct slot_scan *scan); /* the call for scan->slot */

/* Starts the READ calls for one round of slots, from scan->slot on. When they have ended, the scan visits these slots,
 * and goes on with further rounds by itself. At the end it runs scan->finish. req->state must point to the struct
 * slot_scan, or to a struct that begins with it. */
void slot_scan_start(struct request *req);
/* Replaces *scan, which has ended or is zeroed, by `next`, and starts it. The arrays of calls and queries are used
 * again, so a request that scans many times does not grow. */
void slot_scan_restart(struct request *req, struct slot_scan *scan, struct slot_scan next);
/* Reads the URL parameters `limit` and `consistency` into scan. */
MUST_USE enum err slot_scan_parse(struct request *req, struct slot_scan *scan, struct why *why);
/* Sends the page that the caller has written to req->out. If the list has another page (scan->has_more_items), adds the
 * cursor `next`, with which the client can ask for it. For JSON, the caller must have closed the array of items, but
 * not the object around it. */
void slot_scan_reply(struct request *req, const struct slot_scan *scan, const struct cursor *next);

#endif
