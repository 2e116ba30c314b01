/* SPDX-License-Identifier: Apache-2.0 */
/* The limits on connections, and the atomic counters of the capacity in use (capacity.h). */
#include "http/server/capacity.h"

#include "http/request/limits.h"
#include "http/server/server.h"

/* Returns the listener's capacity for clients. The admin listener has a small fixed number. */
static uint32_t client_limit(struct http *http, int listener)
{
    return listener == LISTENER_ADMIN ? HTTP_OPERATOR_CONNECTIONS : atomic_load(&http->shared.connection_limit);
}

/* Returns how much of the capacity for clients one address may use: a fixed share, or
 * `http.max_connections_per_address` if that is set (not 0) and lower. */
static uint32_t address_limit(struct http *http)
{
    uint32_t option = HTTP_TUNED(&http->shared, max_connections_per_address);
    uint32_t share = (uint32_t)address_share(client_limit(http, LISTENER_MAIN));
    return option == 0 ? share : MIN(option, share);
}

/* Returns the size of a listener's lobby. It holds at least two connections for each loop, so that capacity_lobby_share
 * is not 0. */
static uint32_t lobby_limit(struct http *http, int listener)
{
    uint32_t least = MAX((uint32_t)HTTP_LOBBY_MIN, 2 * http->loops_count);
    return MAX(client_limit(http, listener) / HTTP_LOBBY_DIVISOR, least);
}

static atomic_uint *listener_counter(struct http *http, const struct capacity *capacity)
{
    return &http->listeners[capacity->listener].capacity_used[capacity->kind];
}

/* Returns the counter in which the client's address counts this connection. Returns NULL for an operator, and for a
 * client at the admin listener, which are not limited by address. */
static atomic_uint *address_counter(const struct capacity *capacity)
{
    if (capacity->kind == CAPACITY_LOBBY)
        return &capacity->address->in_lobby;
    if (capacity->kind == CAPACITY_CLIENT && capacity->listener == LISTENER_MAIN)
        return &capacity->address->connections;
    return NULL;
}

static bool increment_if_below(atomic_uint *count, uint32_t limit)
{
    unsigned before = atomic_load(count);
    while (before < limit)
        if (atomic_compare_exchange_weak(count, &before, before + 1))
            return true;
    return false;
}

/* Takes capacity for a client or an operator, if some is free. */
static bool try_occupy(struct http *http, const struct capacity *capacity)
{
    uint32_t limit =
        capacity->kind == CAPACITY_CLIENT ? client_limit(http, capacity->listener) : HTTP_OPERATOR_CONNECTIONS;
    atomic_uint *address_count = address_counter(capacity);

    /* Count the connection for the address first, and undo that if the listener is full. */
    if (address_count != NULL && !increment_if_below(address_count, address_limit(http)))
        return false;
    if (increment_if_below(listener_counter(http, capacity), limit))
        return true;
    if (address_count != NULL)
        atomic_fetch_sub(address_count, 1);
    return false;
}

/* Counts a connection regardless of the limits. */
static void occupy_beyond_limits(struct http *http, const struct capacity *capacity)
{
    atomic_uint *address_count = address_counter(capacity);
    if (address_count != NULL)
        atomic_fetch_add(address_count, 1);
    atomic_fetch_add(listener_counter(http, capacity), 1);
}

struct capacity capacity_take(struct http *http, int listener, struct address *address)
{
    struct capacity capacity = {CAPACITY_CLIENT, listener, address};
    if (try_occupy(http, &capacity))
        return capacity;
    capacity.kind = CAPACITY_LOBBY;
    occupy_beyond_limits(http, &capacity);
    return capacity;
}

void capacity_release(struct http *http, const struct capacity *capacity)
{
    atomic_uint *address_count = address_counter(capacity);
    if (address_count != NULL)
        atomic_fetch_sub(address_count, 1);
    atomic_fetch_sub(listener_counter(http, capacity), 1);

    /* The first loop does not accept while the lobby is full, so tell it that there is room again. */
    if (capacity->kind == CAPACITY_LOBBY && atomic_load(&http->listeners[capacity->listener].is_full))
        mailbox_wake(&http->loops[0].mailbox);
}

bool capacity_move(struct http *http, struct capacity *capacity, enum capacity_kind kind)
{
    assert(capacity->kind == CAPACITY_LOBBY && kind != CAPACITY_LOBBY);
    const struct capacity new_capacity = {kind, capacity->listener, capacity->address};
    if (!try_occupy(http, &new_capacity))
        return false;

    capacity_release(http, capacity);
    *capacity = new_capacity;
    return true;
}

bool capacity_can_swap(struct http *http, const struct capacity *waiting, const struct capacity *taken)
{
    if (taken->listener != waiting->listener)
        return false;

    /* A swap within one address does not change its count, and the admin listener has no limit for each address. */
    if (taken->address == waiting->address || waiting->listener == LISTENER_ADMIN)
        return true;
    return atomic_load(&waiting->address->connections) < address_limit(http);
}

void capacity_force(struct http *http, struct capacity *capacity)
{
    assert(capacity->kind == CAPACITY_LOBBY);
    capacity_release(http, capacity);
    capacity->kind = CAPACITY_CLIENT;
    occupy_beyond_limits(http, capacity);
}

bool capacity_is_exceeded(struct http *http, const struct capacity *capacity)
{
    const atomic_uint *address_count = address_counter(capacity);
    return atomic_load(listener_counter(http, capacity)) > client_limit(http, capacity->listener) ||
           (address_count != NULL && atomic_load(address_count) > address_limit(http));
}

bool capacity_is_full(struct http *http, int listener)
{
    return atomic_load(&http->listeners[listener].capacity_used[CAPACITY_CLIENT]) >= client_limit(http, listener);
}

bool capacity_lobby_is_full(struct http *http, int listener)
{
    return atomic_load(&http->listeners[listener].capacity_used[CAPACITY_LOBBY]) >= lobby_limit(http, listener);
}

uint32_t capacity_lobby_share(struct http *http, int listener)
{
    return lobby_limit(http, listener) / 2 / http->loops_count;
}
