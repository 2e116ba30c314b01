/* SPDX-License-Identifier: Apache-2.0 */
/* Limits the memory that HTTP requests and replies use together to `http.max_inflight_bytes` (inflight.h). One atomic
 * sum counts the bytes of the whole server, and each client address has another. There are two further budgets: one for
 * operators, and one for requests without a valid token.
 *
 * The size of a piece of a streamed reply is known only when it is written, so it is counted without a check. An
 * address can thus exceed its share. That excess does not count against the other addresses.
 *
 * Terms: An exchange is a request together with the server's state for it. An operator is a caller with the role
 * `admin` or `metrics`. The share of an address is the part of a limit that one client address may use. The excess
 * of an address is what it uses above its share. Memory is only counted here, not allocated. */
#include "http/request/internal/inflight.h"

#include <inttypes.h>

#include "http/request/limits.h"

/* Recomputes by how much the request's address exceeds its share, and applies the change to the server's total for all
 * addresses. Call it after changing address->bytes.
 *
 * If another thread changes address->bytes meanwhile, the stored excess may be outdated, so the loop repeats. */
static void update_excess(struct exchange *ex)
{
    struct address *address = ex->address;
    uint64_t share = address_share(HTTP_TUNED(ex->req.http, max_inflight_bytes));
    uint64_t bytes;
    do {
        bytes = atomic_load(&address->bytes);
        uint64_t excess = bytes - MIN(bytes, share);
        uint64_t old = atomic_exchange(&address->excess_bytes, excess);
        if (excess != old)
            atomic_fetch_add(&ex->req.http->excess_bytes, excess - old); /* wraps around to subtract */
    } while (atomic_load(&address->bytes) != bytes);
}

/* Adds to the sums of the server and of the address. The difference may be negative; unsigned arithmetic wraps around
 * to the right sum. */
static void add_to_shared(struct exchange *ex, uint64_t difference)
{
    atomic_fetch_add(&ex->address->bytes, difference);
    update_excess(ex);
    atomic_fetch_add(&ex->req.http->inflight_bytes, difference);
}

void inflight_set(struct exchange *ex, uint64_t bytes)
{
    /* The difference may be negative; unsigned arithmetic wraps around to the right sums. */
    uint64_t difference = bytes - ex->counted_bytes;
    if (difference == 0)
        return;
    ex->counted_bytes = bytes;

    /* Requests without a valid token count only in a budget of their own. */
    if (ex->caller_kind == CALLER_ANONYMOUS) {
        atomic_fetch_add(&ex->req.http->anonymous_bytes, difference);
        return;
    }

    /* All others count in the sums of the server and of their address. Operators count in their own budget as well. */
    if (ex->caller_kind == CALLER_OPERATOR)
        atomic_fetch_add(&ex->req.http->operator_bytes, difference);
    add_to_shared(ex, difference);
}

/* Lets one request use more of a budget of `max` bytes. *sum is what all requests use of that budget, and includes
 * counted_bytes for this request. The request now needs `bytes` in total.
 *
 * If that fits, raises *sum by the difference and returns true. It never lowers *sum. If it does not fit, or the other
 * requests have used up the budget, returns false and leaves *sum unchanged. With may_exceed_if_alone, any amount fits
 * as long as no other request uses the budget.
 *
 * *ret_others_bytes is what the other requests use, for the caller's error message. */
static bool raise_sum(atomic_uint_fast64_t *sum, uint64_t counted_bytes, uint64_t bytes, uint64_t max,
                      bool may_exceed_if_alone, uint64_t *ret_others_bytes)
{
    uint64_t own_bytes = MAX(bytes, counted_bytes);
    uint64_t total = atomic_load(sum), others_bytes;
    do {
        others_bytes = total - counted_bytes;
        *ret_others_bytes = others_bytes;
        bool fits = others_bytes < max && bytes <= max - others_bytes;
        bool is_exempt = may_exceed_if_alone && others_bytes == 0;
        if (!fits && !is_exempt)
            return false;
    } while (!atomic_compare_exchange_weak(sum, &total, others_bytes + own_bytes));
    return true;
}

/* Returns ERR_BUSY with a text that says who uses the memory. remark is added to the first sentence. */
static enum err refuse_shared(const char *who, uint64_t used, uint64_t max, const char *remark, struct why *why)
{
    return why_set(why, ERR_BUSY,
                   "%s use %" PRIu64 " of the %" PRIu64 " bytes allowed by 'http.max_inflight_bytes'%s; retry later",
                   who, used, max, remark);
}

/* Raises the memory that is counted for a client's request to a total of `bytes`. That must fit into two limits: the
 * server's budget, `http.max_inflight_bytes`, and the share of the client's address. Returns ERR_BUSY, and counts
 * nothing, if it does not. */
static enum err raise_in_shared_budget(struct exchange *ex, uint64_t bytes, struct why *why)
{
    struct http_shared *http = ex->req.http;
    uint64_t max = HTTP_TUNED(http, max_inflight_bytes);
    uint64_t counted_bytes = ex->counted_bytes, others_bytes;

    /* First, the server's budget. What an address uses above its share must not reduce the memory for other addresses,
     * so the budget grows by that excess. For example, max is 100, and an address with a share of 75 uses 90. The
     * budget is then 115, which still leaves 25 for the others. */
    uint64_t excess = atomic_load(&http->excess_bytes);
    if (!raise_sum(&http->inflight_bytes, counted_bytes, bytes, max + excess, /* may_exceed_if_alone */ false,
                   &others_bytes))
        return refuse_shared("requests and replies", others_bytes, max, /* end of the message */ "", why);

    /* Second, the share of the address: three quarters of the budget, so that it cannot lock out the others. If no
     * other request of the address uses memory, this one may exceed the share. Otherwise a very large request could
     * never be served. */
    if (!raise_sum(&ex->address->bytes, counted_bytes, bytes, address_share(max), /* may_exceed_if_alone */ true,
                   &others_bytes)) {
        if (bytes > counted_bytes) /* undo the reservation above */
            atomic_fetch_sub(&http->inflight_bytes, bytes - counted_bytes);
        return refuse_shared("requests and replies of this client address", others_bytes, max,
                             ", and the last quarter is for others", why);
    }
    return OK;
}

/* inflight_raise_to for a request without a valid token. All such requests share one small budget. */
static enum err raise_for_anonymous(struct exchange *ex, uint64_t bytes, struct why *why)
{
    uint64_t others_bytes;
    if (raise_sum(&ex->req.http->anonymous_bytes, ex->counted_bytes, bytes, HTTP_ANONYMOUS_BYTES,
                  /* may_exceed_if_alone */ false, &others_bytes))
        return OK;
    return why_set(why, ERR_BUSY, "requests without a token use %" PRIu64 " of their %d bytes; retry later",
                   others_bytes, HTTP_ANONYMOUS_BYTES);
}

/* Raises the memory that is counted for an operator's request to a total of `bytes`. Returns ERR_BUSY if that fits into
 * neither the operators' budget nor the one shared with clients. An operator's memory always counts in the sums of both
 * budgets, whichever has allowed it. */
static enum err raise_for_operator(struct exchange *ex, uint64_t bytes, struct why *why)
{
    uint64_t others_bytes, added_bytes = MAX(bytes, ex->counted_bytes) - ex->counted_bytes;

    /* If it fits into the operators' budget, the shared limits do not apply. */
    if (raise_sum(&ex->req.http->operator_bytes, ex->counted_bytes, bytes, HTTP_OPERATOR_BYTES,
                  /* may_exceed_if_alone */ false, &others_bytes)) {
        add_to_shared(ex, added_bytes);
        return OK;
    }

    /* Beyond that budget, an operator competes with the clients. */
    enum err err = raise_in_shared_budget(ex, bytes, why);
    if (err == OK)
        atomic_fetch_add(&ex->req.http->operator_bytes, added_bytes);
    return err;
}

enum err inflight_raise_to(struct exchange *ex, uint64_t bytes, struct why *why)
{
    enum err err;
    if (ex->caller_kind == CALLER_ANONYMOUS)
        err = raise_for_anonymous(ex, bytes, why);
    else if (ex->caller_kind == CALLER_OPERATOR)
        err = raise_for_operator(ex, bytes, why);
    else
        err = raise_in_shared_budget(ex, bytes, why);

    if (err == OK)
        ex->counted_bytes = MAX(bytes, ex->counted_bytes);
    return err;
}
