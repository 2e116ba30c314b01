/* SPDX-License-Identifier: Apache-2.0 */
/* The connections of an event loop. Opens and frees them in the callbacks of libmicrohttpd ("the library"), enforces
 * their deadlines, and closes idle ones when the server is at its connection limit. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>

#include "base/alloc.h"
#include "http/server/library.h"
#include "http/server/server.h"
#include "sys/log.h"

void connection_set_deadline(struct exchange *ex, uint64_t timeout_ms)
{
    struct connection *connection = connection_with(ex);
    connection->deadline_ms = timeout_ms == 0 ? 0 : connection->loop->now_ms + timeout_ms;
}

void connection_extend_deadline(struct exchange *ex, uint64_t bytes, uint64_t timeout_ms)
{
    struct connection *connection = connection_with(ex);
    uint64_t last_ms = connection->loop->now_ms + timeout_ms;
    uint64_t least_per_s = acceptor_is_full(connection->loop->http, connection->exchange.listener)
                               ? HTTP_MIN_BYTES_PER_S_FULL
                               : HTTP_MIN_BYTES_PER_S;
    uint64_t later_ms = connection->deadline_ms + bytes * 1000 / least_per_s;
    connection->deadline_ms = connection->deadline_ms == 0 || later_ms > last_ms ? last_ms : later_ms;
}

void connection_end_idle(struct connection *connection)
{
    if (list_is_empty(&connection->idle_link))
        return;
    list_remove(&connection->idle_link);
    atomic_fetch_sub(&connection->loop->idle_count, 1);
}

void connection_become_idle(struct connection *connection)
{
    struct loop *loop = connection->loop;
    connection_end_idle(connection); /* still in the list if the headers were never complete */
    connection->idle_since_ms = loop->now_ms;
    list_append(&loop->idle, &connection->idle_link);
    atomic_fetch_add(&loop->idle_count, 1);
}

/* Shuts down the socket. The library notices this in its next run, and frees the connection. */
static void disconnect(struct connection *connection)
{
    connection_end_idle(connection);
    connection->deadline_ms = 0;
    if (connection->is_closing)
        return;
    connection->is_closing = true;
    acceptor_release(connection->loop, connection->exchange.listener, connection->exchange.address);
    shutdown(connection->fd, SHUT_RDWR);
}

void connection_evict_idle(struct loop *loop)
{
    LIST_EACH (item, &loop->idle) {
        struct connection *connection = CONTAINER_OF(item, struct connection, idle_link);
        if (loop->now_ms < connection->idle_since_ms + HTTP_MIN_IDLE_MS)
            return;
        if (acceptor_is_crowded(loop->http, connection->exchange.listener, connection->exchange.address))
            disconnect(connection);
    }
}

static void end_abandoned(struct connection *connection)
{
    disconnect(connection);
    watch_hurry(&connection->loop->watch, &connection->exchange);
}

/* The library does not poll a suspended connection, so without this a reader whose client is gone would stay open. */
void connection_watch_client(struct connection *connection)
{
    struct epoll_event event = {.events = EPOLLRDHUP | EPOLLONESHOT, .data.ptr = connection};
    if (connection->has_hung_up)
        end_abandoned(connection);
    else if (!connection->is_watched) /* if epoll_ctl fails, the reader's next wait tries again */
        connection->is_watched = epoll_ctl(connection->loop->hangups_fd, EPOLL_CTL_ADD, connection->fd, &event) == 0;
}

static void close_abandoned(struct loop *loop)
{
    struct epoll_event events[128];
    for (int count; (count = epoll_wait(loop->hangups_fd, events, ARRAY_LEN(events), 0)) > 0;) {
        for (int i = 0; i < count; i++) {
            struct connection *connection = events[i].data.ptr;
            connection->has_hung_up = true;
            if (watch_has(&connection->exchange))
                end_abandoned(connection);
        }
    }
}

void connection_close_late(struct loop *loop)
{
    close_abandoned(loop);
    for (struct list *item = loop->connections.next; item != &loop->connections; item = item->next) {
        struct connection *connection = CONTAINER_OF(item, struct connection, link);
        if (connection->deadline_ms == 0 || loop->now_ms < connection->deadline_ms)
            continue;
        stats_add(&loop->stats->timeouts, 1);
        disconnect(connection);
    }
}

/* Removes the connection with this socket from loop->opening. Returns NULL if there is none. */
static struct accepted *take_opening(struct loop *loop, int fd)
{
    for (struct list *item = loop->opening.next; item != &loop->opening; item = item->next) {
        struct accepted *accepted = CONTAINER_OF(item, struct accepted, link);
        if (accepted->fd == fd) {
            list_remove(item);
            return accepted;
        }
    }
    return NULL;
}

void connection_forget(struct loop *loop, struct accepted *accepted)
{
    if (accepted == NULL)
        return;
    if (accepted->daemon != NULL)
        accepted->daemon->connections_count--;
    acceptor_release(loop, accepted->listener, accepted->client);
    address_limits_release(&loop->http->address_limits, accepted->client);
    free(accepted);
}

static void open_connection(struct loop *loop, struct MHD_Connection *handle, void **socket_context)
{
    struct connection *connection = alloc_zero(sizeof(*connection));
    connection->magic = CONNECTION_MAGIC;
    connection->loop = loop;
    connection->fd = MHD_get_connection_info(handle, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
    struct accepted *accepted = take_opening(loop, connection->fd);
    assert(accepted != NULL); /* the library has no listener of its own */
    connection->exchange.address = accepted->client;
    connection->exchange.listener = accepted->listener;
    connection->is_extra = accepted->is_extra;
    connection->daemon = accepted->daemon;
    free(accepted);
    listen_print_remote(MHD_get_connection_info(handle, MHD_CONNECTION_INFO_CLIENT_ADDRESS)->client_addr,
                        connection->remote);
    connection->handle = handle;
    exchange_init(&connection->exchange, &loop->http->shared);
    connection->exchange.mailbox = &loop->mailbox;
    connection->exchange.turn_ms = &loop->now_ms;
    connection_set_deadline(&connection->exchange, loop->http->shared.options.header_timeout_ms);
    list_append(&loop->connections, &connection->link);
    list_init(&connection->idle_link);
    connection_become_idle(connection);
    *socket_context = connection;
}

void connection_on_change(void *cls, struct MHD_Connection *handle, void **socket_context,
                          enum MHD_ConnectionNotificationCode what)
{
    struct loop *loop = cls;
    if (what == MHD_CONNECTION_NOTIFY_STARTED) {
        open_connection(loop, handle, socket_context);
        return;
    }
    struct connection *connection;
    CAST_OBJ(connection, *socket_context, CONNECTION_MAGIC);
    *socket_context = NULL;
    connection_end_idle(connection);
    list_remove(&connection->link);
    connection->daemon->connections_count--;
    if (connection->is_watched) /* can fail only for a closed socket, which epoll has removed already */
        (void)epoll_ctl(loop->hangups_fd, EPOLL_CTL_DEL, connection->fd, NULL);
    exchange_done(&connection->exchange);
    if (!connection->is_closing)
        acceptor_release(loop, connection->exchange.listener, connection->exchange.address);
    address_limits_release(&loop->http->address_limits, connection->exchange.address);
    connection->magic = 0;
    free(connection);
}

/* The library calls connection_on_change during MHD_add_connection, or later, or never if it fails and closes the
 * socket. Such a late failure is noticed when the descriptor number is reused: loop->opening then still has it. */
void connection_add(struct loop *loop, struct accepted *accepted)
{
    accepted->daemon = daemon_choose(loop);
    accepted->daemon->connections_count++;
    daemon_schedule(accepted->daemon);
    struct accepted copy = *accepted; /* open_connection frees accepted */
    connection_forget(loop, take_opening(loop, copy.fd));
    list_append(&loop->opening, &accepted->link);
    if (MHD_add_connection(copy.daemon->handle, copy.fd, (struct sockaddr *)&copy.address, copy.address_len) !=
        MHD_YES) {
        log_every(1000, LOG_LEVEL_WARN, "http", "cannot add a new connection", "detail=%s", strerror(errno));
        connection_forget(loop, take_opening(loop, copy.fd));
    }
    if (copy.is_extra)
        connection_evict_idle(loop);
}
