/* SPDX-License-Identifier: Apache-2.0 */
/* Counts connections. Each one has a place at its listener:
 *
 * - A client's place, of which there are `http.max_connections`. A new connection gets one if one is free, and its
 *   address has not reached its limit.
 * - Otherwise, a place in the lobby. There the connection can send the head of one request, and get a reply that needs
 *   no waiting: that of a health check, or an error. Any other request needs another place first.
 * - An operator's place, for one request of an operator (enum caller_kind) who came through the lobby.
 *
 * No one can keep a place in the lobby: when it fills up, connection.c closes connections in it. So the listener always
 * accepts again, whatever clients do, and they cannot take the places of operators.
 *
 * Thread: any. */
#ifndef HTTP_PLACES_H
#define HTTP_PLACES_H

#include "http/request/internal/address_limits.h"

struct http;

enum place_kind { PLACE_CLIENT, PLACE_LOBBY, PLACE_OPERATOR, PLACE_KINDS };

struct place {
    enum place_kind kind;
    int listener;            /* index in http->listeners */
    struct address *address; /* borrowed */
};

/* Gives a new connection a client's place, or else one in the lobby. Only one thread may call it, and only while
 * places_lobby_is_full is false. */
struct place places_enter(struct http *http, int listener, struct address *address);
/* Frees a place. */
void places_leave(struct http *http, const struct place *place);
/* Exchanges a place in the lobby for one of this kind. Returns false, and changes nothing, if none is free. */
bool places_move(struct http *http, struct place *place, enum place_kind kind);
/* Returns whether the connection with the lobby place `waiting` could use the client's place `taken`, if the
 * connection that has it were closed. */
bool places_can_swap(struct http *http, const struct place *waiting, const struct place *taken);
/* Exchanges a place in the lobby for a client's place, regardless of the limits. The caller frees another one. */
void places_force(struct http *http, struct place *place);
/* Returns whether the listener or the address of this client's place has more connections than its limit. That
 * happens after the limit was lowered. */
bool places_are_exceeded(struct http *http, const struct place *place);
/* Returns whether all places for clients are in use. */
bool places_are_full(struct http *http, int listener);
/* Returns whether the lobby is full, so that the listener cannot accept another connection. */
bool places_lobby_is_full(struct http *http, int listener);
/* Returns how many connections of the lobby one event loop may keep. All loops together keep at most half of the
 * lobby, so that it has room for new ones. */
uint32_t places_lobby_share(struct http *http, int listener);

#endif
