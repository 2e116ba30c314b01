/* SPDX-License-Identifier: Apache-2.0 */
/* Enforces `http.max_inflight_bytes` (inflight.h) with two atomic sums: one for the server, and one for each client
 * address.
 *
 * The size of a part of a stream is known only when it is written, and many are written at once. So an address can exceed
 * its share. That excess does not count against the other addresses. */
#include "http/server/inflight.h"

#include "http/request/limits.h"
#include "http/server/server.h"

/* Repeats if another thread has changed the address meanwhile, so that no old value stays. */
static void update_excess(struct exchange *ex)
{
    struct address *address = ex->address;
    uint64_t share = address_share(HTTP_TUNED(ex->req.http, max_inflight_bytes)), bytes;
    do {
        bytes = atomic_load(&address->bytes);
        uint64_t excess = bytes - MIN(bytes, share), old = atomic_exchange(&address->excess_bytes, excess);
        if (excess != old)
            atomic_fetch_add(&ex->req.http->excess_bytes, excess - old);
    } while (atomic_load(&address->bytes) != bytes);
}

void inflight_set(struct exchange *ex, uint64_t bytes)
{
    if (bytes == ex->held_bytes)
        return;
    /* The difference may be negative; unsigned arithmetic wraps around to the right sum. */
    atomic_fetch_add(&ex->address->bytes, bytes - ex->held_bytes);
    update_excess(ex);
    atomic_fetch_add(&ex->req.http->inflight_bytes, bytes - ex->held_bytes);
    ex->held_bytes = bytes;
}

/* Raises the amount that one request contributes to *sum from `held` to `bytes`. Returns false if the sum would exceed
 * max, unless can_be_alone is set and no other request contributes. *ret_others is the amount of all other requests. */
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
    uint64_t held = ex->held_bytes, excess = atomic_load(&ex->req.http->excess_bytes);
    bool is_all = !raise_sum(&ex->req.http->inflight_bytes, held, bytes, max + extra + excess, false, &others);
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
