/* SPDX-License-Identifier: Apache-2.0 */
#include "http/server/inflight.h"

#include "http/request/limits.h"
#include "http/server/server.h"

void inflight_set(struct exchange *ex, uint64_t bytes)
{
    if (bytes == ex->held_bytes)
        return;
    /* The difference may be negative; unsigned arithmetic wraps around to the right sum. */
    atomic_fetch_add(&ex->req.http->inflight_bytes, bytes - ex->held_bytes);
    atomic_fetch_add(&ex->address->bytes, bytes - ex->held_bytes);
    ex->held_bytes = bytes;
}

/* Raises the part of a request in the sum from `held` to `bytes`, if the limit allows it. One request may be as large
 * as the whole if it `can_be_alone`. *ret_others: what the others use. */
static bool raise_sum(atomic_uint_fast64_t *sum, uint64_t held, uint64_t bytes, uint64_t max, bool can_be_alone,
                      uint64_t *ret_others)
{
    uint64_t used = atomic_load(sum);
    do {
        *ret_others = used - held;
        bool fits = *ret_others < max && bytes <= max - *ret_others;
        if (!fits && !(can_be_alone && *ret_others == 0))
            return false;
    } while (!atomic_compare_exchange_weak(sum, &used, *ret_others + (MAX(bytes, held))));
    return true;
}

enum err inflight_take(struct exchange *ex, uint64_t bytes, struct why *why)
{
    uint64_t max = HTTP_TUNED(ex->req.http, max_inflight_bytes), others;
    uint64_t extra = route_is_for_operators(ex->req.route) ? HTTP_OPERATOR_BYTES : 0;
    uint64_t held = ex->held_bytes;
    bool is_all = !raise_sum(&ex->req.http->inflight_bytes, held, bytes, max + extra, false, &others);
    if (!is_all && raise_sum(&ex->address->bytes, held, bytes, address_share(max) + extra, true, &others)) {
        ex->held_bytes = MAX(bytes, held);
        return OK;
    }
    if (!is_all && bytes > held)
        atomic_fetch_sub(&ex->req.http->inflight_bytes, bytes - held);
    return why_set(why, ERR_BUSY, "%s use %llu of the %llu bytes allowed by 'http.max_inflight_bytes'%s; retry later",
                   is_all ? "requests and replies" : "requests and replies of this client address",
                   (unsigned long long)others, (unsigned long long)max,
                   is_all ? "" : ", and the last quarter is for others");
}
