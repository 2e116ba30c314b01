/* SPDX-License-Identifier: Apache-2.0 */
/* Counts connections. Each one takes one unit of its listener's capacity, of one of three kinds:
 *
 * - The capacity for clients, `http.max_connections`. A new connection uses it if some is free, and its address has not
 *   reached its limit.
 * - Otherwise, the lobby. There the connection can send the header block of one request, and get a reply that needs no
 *   waiting: that of a health check, or an error. For any other request, it must first leave the lobby.
 * - The capacity for operators. It serves one request of an operator (enum caller_kind) who came through the lobby.
 *
 * No one can stay in the lobby: when it fills up, connection.c closes connections in it. So the listener always accepts
 * again, whatever clients do, and they cannot take the capacity for operators.
 *
 * Thread: any. */
#ifndef HTTP_CAPACITY_H
#define HTTP_CAPACITY_H

#include "http/request/internal/address_limits.h"

struct http;

enum capacity_kind { CAPACITY_CLIENT, CAPACITY_LOBBY, CAPACITY_OPERATOR, CAPACITY_KINDS };

struct capacity {
    enum capacity_kind kind;
    int listener;            /* index in http->listeners */
    struct address *address; /* borrowed */
};

/* Gives a new connection capacity for clients, or else puts it into the lobby. Only one thread may call it, and only
 * while capacity_lobby_is_full is false. */
struct capacity capacity_take(struct http *http, int listener, struct address *address);
/* Frees a connection's capacity. */
void capacity_release(struct http *http, const struct capacity *capacity);
/* Moves a connection from the lobby to capacity of this kind. Returns false, and changes nothing, if none is free. */
bool capacity_move(struct http *http, struct capacity *capacity, enum capacity_kind kind);
/* Returns whether the connection `waiting` in the lobby could use the capacity of the client `taken`, if that were
 * closed. */
bool capacity_can_swap(struct http *http, const struct capacity *waiting, const struct capacity *taken);
/* Moves a connection from the lobby to the capacity for clients, regardless of the limits. The caller closes
 * another. */
void capacity_force(struct http *http, struct capacity *capacity);
/* Returns whether the listener or the address of this client has more connections than its limit. That happens after
 * the limit was lowered. */
bool capacity_is_exceeded(struct http *http, const struct capacity *capacity);
/* Returns whether all capacity for clients is in use. */
bool capacity_is_full(struct http *http, int listener);
/* Returns whether the lobby is full, so that the listener cannot accept another connection. */
bool capacity_lobby_is_full(struct http *http, int listener);
/* Returns how many connections of the lobby one event loop may keep. All loops together keep at most half of the
 * lobby, so that it has room for new ones. */
uint32_t capacity_lobby_share(struct http *http, int listener);

#endif
