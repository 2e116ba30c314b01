/* SPDX-License-Identifier: Apache-2.0 */
/* The limits on connections, and the atomic counters of the capacity in use (places.h). */
#include "http/server/places.h"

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

/* Returns the size of a listener's lobby. It holds at least two connections for each loop, so that places_lobby_share
 * is not 0. */
static uint32_t lobby_limit(struct http *http, int listener)
{
    uint32_t least = MAX((uint32_t)HTTP_LOBBY_MIN, 2 * http->loops_count);
    return MAX(client_limit(http, listener) / HTTP_LOBBY_DIVISOR, least);
}

/* Returns the listener's counter for this kind of capacity. */
static atomic_uint *listener_counter(struct http *http, const struct place *place)
{
    return &http->listeners[place->listener].places[place->kind];
}

/* Returns the counter in which the client's address counts this connection. Returns NULL for an operator, and for a
 * client at the admin listener, which are not limited by address. */
static atomic_uint *address_counter(const struct place *place)
{
    if (place->kind == PLACE_LOBBY)
        return &place->address->in_lobby;
    if (place->kind == PLACE_CLIENT && place->listener == LISTENER_MAIN)
        return &place->address->connections;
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
static bool try_occupy(struct http *http, const struct place *place)
{
    uint32_t limit = place->kind == PLACE_CLIENT ? client_limit(http, place->listener) : HTTP_OPERATOR_CONNECTIONS;
    atomic_uint *address_count = address_counter(place);

    /* Count the connection for the address first, and undo that if the listener is full. */
    if (address_count != NULL && !increment_if_below(address_count, address_limit(http)))
        return false;
    if (increment_if_below(listener_counter(http, place), limit))
        return true;
    if (address_count != NULL)
        atomic_fetch_sub(address_count, 1);
    return false;
}

/* Counts a connection regardless of the limits. */
static void occupy_beyond_limits(struct http *http, const struct place *place)
{
    atomic_uint *address_count = address_counter(place);
    if (address_count != NULL)
        atomic_fetch_add(address_count, 1);
    atomic_fetch_add(listener_counter(http, place), 1);
}

struct place places_enter(struct http *http, int listener, struct address *address)
{
    struct place place = {PLACE_CLIENT, listener, address};
    if (try_occupy(http, &place))
        return place;
    place.kind = PLACE_LOBBY;
    occupy_beyond_limits(http, &place);
    return place;
}

void places_leave(struct http *http, const struct place *place)
{
    atomic_uint *address_count = address_counter(place);
    if (address_count != NULL)
        atomic_fetch_sub(address_count, 1);
    atomic_fetch_sub(listener_counter(http, place), 1);

    /* The first loop does not accept while the lobby is full, so tell it that there is room again. */
    if (place->kind == PLACE_LOBBY && atomic_load(&http->listeners[place->listener].is_full))
        mailbox_wake(&http->loops[0].mailbox);
}

bool places_move(struct http *http, struct place *place, enum place_kind kind)
{
    assert(place->kind == PLACE_LOBBY && kind != PLACE_LOBBY);
    const struct place new_place = {kind, place->listener, place->address};
    if (!try_occupy(http, &new_place))
        return false;

    places_leave(http, place);
    *place = new_place;
    return true;
}

bool places_can_swap(struct http *http, const struct place *waiting, const struct place *taken)
{
    if (taken->listener != waiting->listener)
        return false;

    /* A swap within one address does not change its count, and the admin listener has no limit for each address. */
    if (taken->address == waiting->address || waiting->listener == LISTENER_ADMIN)
        return true;
    return atomic_load(&waiting->address->connections) < address_limit(http);
}

void places_force(struct http *http, struct place *place)
{
    assert(place->kind == PLACE_LOBBY);
    places_leave(http, place);
    place->kind = PLACE_CLIENT;
    occupy_beyond_limits(http, place);
}

bool places_are_exceeded(struct http *http, const struct place *place)
{
    const atomic_uint *address_count = address_counter(place);
    return atomic_load(listener_counter(http, place)) > client_limit(http, place->listener) ||
           (address_count != NULL && atomic_load(address_count) > address_limit(http));
}

bool places_are_full(struct http *http, int listener)
{
    return atomic_load(&http->listeners[listener].places[PLACE_CLIENT]) >= client_limit(http, listener);
}

bool places_lobby_is_full(struct http *http, int listener)
{
    return atomic_load(&http->listeners[listener].places[PLACE_LOBBY]) >= lobby_limit(http, listener);
}

uint32_t places_lobby_share(struct http *http, int listener)
{
    return lobby_limit(http, listener) / 2 / http->loops_count;
}
