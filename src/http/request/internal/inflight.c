/* SPDX-License-Identifier: Apache-2.0 */
/* Divides the memory for requests (inflight.h). Atomic sums count the memory granted by the whole server, and to each
 * client address.
 *
 * Neither one address nor large requests may lock out the others. So a request gets more memory only if the sums then
 * stay within these sixteenths of `http.max_inflight_bytes`:
 *
 *                     the request   its address   the server
 *   a small request        10            13           16
 *   a large request        10            12           15 */
#include "http/request/internal/inflight.h"

#include <inttypes.h>

#include "http/request/limits.h"
#include "http/request/route.h"
#include "http/request/tokens.h"

enum { REQUEST_SIXTEENTHS = 10, ADDRESS_SIXTEENTHS = 12, SERVER_SIXTEENTHS = 15, MIB = 1024 * 1024 };

static uint64_t sixteenth_bytes(const struct exchange *ex)
{
    return HTTP_TUNED(ex->req.http, max_inflight_bytes) / 16;
}

/* Returns whether an operator asks for a route of operators. Its reply can grow with the number of slots. */
static bool is_administration(const struct exchange *ex)
{
    const struct route *route = ex->req.route;
    return ex->caller_kind == CALLER_OPERATOR && route != NULL && (route->access & (ROLE_ADMIN | ROLE_METRICS)) != 0;
}

uint64_t inflight_request_max(const struct exchange *ex)
{
    if (is_administration(ex))
        return HTTP_OPERATOR_BYTES;
    uint64_t message_bytes = MAX(HTTP_TUNED(ex->req.http, max_message_bytes), MIB);
    return MIN(HTTP_BUDGET_BYTES / MIB * message_bytes, REQUEST_SIXTEENTHS * sixteenth_bytes(ex));
}

/* Adds to the sums of the server and of the address. A negative difference wraps around to the right sum. */
static void add_to_shared(struct exchange *ex, uint64_t difference)
{
    atomic_fetch_add(&ex->address->bytes, difference);
    atomic_fetch_add(&ex->req.http->inflight_bytes, difference);
}

/* Sets the granted memory, regardless of the limits. */
static void set_grant(struct exchange *ex, uint64_t bytes)
{
    uint64_t difference = bytes - ex->budget.granted_bytes;
    if (difference == 0)
        return;
    ex->budget.granted_bytes = bytes;

    if (ex->caller_kind == CALLER_ANONYMOUS) {
        atomic_fetch_add(&ex->req.http->anonymous_bytes, difference);
        return;
    }
    if (ex->caller_kind == CALLER_OPERATOR)
        atomic_fetch_add(&ex->req.http->operator_bytes, difference);
    add_to_shared(ex, difference);
}

void inflight_settle(struct exchange *ex)
{
    set_grant(ex, MAX(MAX(ex->budget.used_bytes, ex->reserved_bytes), HTTP_KEPT_BYTES));
    ex->budget.refusal.err = OK;
}

/* Adds bytes to *sum, unless that would then exceed max. */
static bool add_within(atomic_uint_fast64_t *sum, uint64_t bytes, uint64_t max)
{
    uint64_t total = atomic_load(sum);
    do {
        if (total + bytes > max)
            return false;
    } while (!atomic_compare_exchange_weak(sum, &total, total + bytes));
    return true;
}

static enum err refuse_shared(const struct exchange *ex, const char *who, uint64_t used_bytes, struct why *why)
{
    return why_set(why, ERR_BUSY,
                   "%s use %" PRIu64 " of the %" PRIu64 " bytes allowed by 'http.max_inflight_bytes', which leaves "
                   "too little for this one; retry later",
                   who, used_bytes, HTTP_TUNED(ex->req.http, max_inflight_bytes));
}

static enum err take_for_client(struct exchange *ex, uint64_t bytes, bool is_small, struct why *why)
{
    atomic_uint_fast64_t *of_address = &ex->address->bytes, *of_server = &ex->req.http->inflight_bytes;
    uint64_t sixteenth = sixteenth_bytes(ex), extra_bytes = is_small ? sixteenth : 0;

    if (!add_within(of_address, bytes, ADDRESS_SIXTEENTHS * sixteenth + extra_bytes))
        return refuse_shared(ex, "the requests of this client address", atomic_load(of_address), why);
    if (!add_within(of_server, bytes, SERVER_SIXTEENTHS * sixteenth + extra_bytes)) {
        atomic_fetch_sub(of_address, bytes);
        return refuse_shared(ex, "requests", atomic_load(of_server), why);
    }
    return OK;
}

/* An operator's memory counts in the sums of clients too, whichever limit has allowed it. So its large requests about
 * messages must keep to the limits of clients. */
static enum err take_for_operator(struct exchange *ex, uint64_t bytes, bool is_small, struct why *why)
{
    atomic_uint_fast64_t *of_operators = &ex->req.http->operator_bytes;
    if ((is_small || is_administration(ex)) && add_within(of_operators, bytes, HTTP_OPERATOR_BYTES)) {
        add_to_shared(ex, bytes);
        return OK;
    }

    enum err err = take_for_client(ex, bytes, is_small, why);
    if (err == OK)
        atomic_fetch_add(of_operators, bytes);
    return err;
}

/* Adds to the sums what the request lacks of total_bytes, if all limits allow it. */
static enum err take(struct exchange *ex, uint64_t total_bytes, struct why *why)
{
    if (total_bytes > inflight_request_max(ex))
        return why_set(why, ERR_TOO_LARGE,
                       "the request needs more than the %" PRIu64 " bytes of memory that one request may use on this "
                       "node: send or read less at a time",
                       inflight_request_max(ex));

    uint64_t bytes = total_bytes - ex->budget.granted_bytes;
    bool is_small = total_bytes <= HTTP_SMALL_REQUEST_BYTES;
    if (ex->caller_kind == CALLER_CLIENT)
        return take_for_client(ex, bytes, is_small, why);
    if (ex->caller_kind == CALLER_OPERATOR)
        return take_for_operator(ex, bytes, is_small, why);
    if (!add_within(&ex->req.http->anonymous_bytes, bytes, HTTP_ANONYMOUS_BYTES))
        return why_set(why, ERR_BUSY, "requests without a token use their %d bytes; retry later", HTTP_ANONYMOUS_BYTES);
    return OK;
}

enum err inflight_extend(struct budget *budget, uint64_t total_bytes, struct why *why)
{
    struct exchange *ex = CONTAINER_OF(budget, struct exchange, budget);

    /* The caller is unknown until the header block is read. Until then the library's limit on its size is enough.
     * Afterwards `admit` (server/exchange.c) asks for that memory again. */
    if (ex->stage == REQUEST_NEW || ex->has_written || ex->is_exempt)
        return OK;

    enum err err = take(ex, total_bytes, why);
    if (err == OK)
        budget->granted_bytes = total_bytes;
    else
        ex->refused_bytes = total_bytes;
    return err;
}

enum err inflight_cover_wait(struct exchange *ex, struct why *why)
{
    /* The margin lets a write in several parts finish on a busy server. */
    uint64_t total_bytes = MAX(ex->budget.used_bytes, ex->reserved_bytes);
    if (total_bytes <= ex->budget.granted_bytes + HTTP_KEPT_BYTES)
        return OK;

    struct why cause;
    if (take(ex, total_bytes, &cause) != OK)
        return why_set(why, ERR_OUTCOME_UNKNOWN, "a part of the request may be applied, but %s", cause.text);
    ex->budget.granted_bytes = total_bytes;
    return OK;
}
