/* SPDX-License-Identifier: Apache-2.0 */
/* The connections of an event loop. Opens and frees them in the callbacks of the library, enforces their deadlines, and
 * closes some to make room for new ones (capacity.h). */
#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>

#include "base/alloc.h"
#include "http/server/library.h"
#include "http/server/server.h"
#include "sys/log.h"

void connection_set_deadline(struct exchange *ex, uint64_t timeout_ms)
{
    struct connection *connection = connection_of(ex);
    connection->deadline_ms = timeout_ms == 0 ? 0 : connection->loop->now_ms + timeout_ms;
}

void connection_extend_deadline(struct exchange *ex, uint64_t bytes, uint64_t timeout_ms)
{
    struct connection *connection = connection_of(ex);

    /* Add the time that the slowest allowed client would need for these bytes: at 1 KiB/s, 2 KiB add two seconds. The
     * minimum speed is higher while all capacity is in use, so that slow clients make room sooner. */
    bool is_full = capacity_is_full(connection->loop->http, connection->exchange.listener);
    uint64_t min_bytes_per_s = is_full ? HTTP_MIN_BYTES_PER_S_FULL : HTTP_MIN_BYTES_PER_S;
    uint64_t earned_ms = bytes * 1000 / min_bytes_per_s;

    uint64_t latest_ms = connection->loop->now_ms + timeout_ms;
    if (connection->deadline_ms == 0) /* it had no deadline */
        connection->deadline_ms = latest_ms;
    else
        connection->deadline_ms = MIN(connection->deadline_ms + earned_ms, latest_ms);
}

/* A link that is in no list counts as empty, so this does nothing for a connection that is not idle. */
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

    /* The list of idle connections serves to free capacity for a new client. Connections in the lobby and those in the
     * capacity for operators do not belong there: they are closed after one request. */
    if (connection->capacity.kind != CAPACITY_CLIENT)
        return;
    /* A connection leaves the list when the headers of a request are complete. If the request has ended before that, it
     * is still there, and must not be added twice. */
    connection_end_idle(connection);
    connection->idle_since_ms = loop->now_ms;
    list_append(&loop->idle, &connection->idle_link);
    atomic_fetch_add(&loop->idle_count, 1);
}

static void remove_from_lobby(struct connection *connection)
{
    if (list_is_empty(&connection->lobby_link))
        return;
    list_remove(&connection->lobby_link);
    connection->loop->lobbies[connection->capacity.listener].count--;
}

/* Frees the connection's capacity and shuts down its socket. The library notices this in its next run, and frees the
 * connection. */
static void disconnect(struct connection *connection)
{
    connection_end_idle(connection);
    remove_from_lobby(connection);
    connection->deadline_ms = 0;
    if (connection->is_closing)
        return;

    connection->is_closing = true;
    acceptor_release(connection->loop, &connection->capacity);
    shutdown(connection->fd, SHUT_RDWR);
}

void connection_evict_idle(struct loop *loop)
{
    LIST_EACH (item, &loop->idle) {
        struct connection *connection = CONTAINER_OF(item, struct connection, idle_link);

        /* The list begins with the longest idle connection, so all later ones are too recent as well. */
        if (loop->now_ms < connection->idle_since_ms + HTTP_MIN_IDLE_MS)
            return;
        if (capacity_is_exceeded(loop->http, &connection->capacity))
            disconnect(connection);
    }
}

/* Lets `connection` leave the lobby although no capacity is free: closes the longest idle connection whose capacity it
 * can use, and takes that over. Returns false if there is none. */
static bool replace_idle(struct connection *connection)
{
    struct loop *loop = connection->loop;
    LIST_EACH (item, &loop->idle) {
        struct connection *idle = CONTAINER_OF(item, struct connection, idle_link);
        /* Spare a connection that was used a moment ago. All later ones are more recent. */
        if (loop->now_ms < idle->idle_since_ms + HTTP_MIN_IDLE_MS)
            return false;
        if (capacity_can_swap(loop->http, &connection->capacity, &idle->capacity)) {
            /* Go beyond the limit, and then close the idle connection. In the opposite order, another thread could take
             * the freed capacity. */
            capacity_force(loop->http, &connection->capacity);
            disconnect(idle);
            return true;
        }
    }
    return false;
}

/* Logs, and counts for the metrics, that a connection in the lobby got no capacity. */
static void report_refusal(const struct connection *connection)
{
    log_every(1000, LOG_LEVEL_WARN, "http", "too many connections, refused a new one", "client=%s", connection->remote);
    atomic_fetch_add(&connection->loop->http->shared.refused_connections, 1);
}

enum err connection_leave_lobby(struct connection *connection, struct why *why)
{
    struct http *http = connection->loop->http;
    const struct exchange *ex = &connection->exchange;

    /* Try the capacity for clients first. If none is free, an operator can use that for operators. The last resort is
     * to close an idle connection. */
    bool has_capacity = capacity_move(http, &connection->capacity, CAPACITY_CLIENT);
    if (!has_capacity && request_is_health_check(&ex->req)) /* it is answered from the lobby */
        return OK;
    if (!has_capacity && ex->caller_kind == CALLER_OPERATOR)
        has_capacity = capacity_move(http, &connection->capacity, CAPACITY_OPERATOR);
    if (has_capacity || replace_idle(connection)) {
        remove_from_lobby(connection);
        return OK;
    }

    report_refusal(connection);
    if (capacity_is_full(http, ex->listener))
        return why_set(why, ERR_BUSY, "all connections are in use; retry later");
    return why_set(why, ERR_BUSY, "all connections that one client address can have are in use; retry later");
}

/* Chooses the connection to close when a lobby is too full: the oldest one of the address that has the most there.
 * So a client that floods the lobby loses its own connections, and not those of a health check with a slow network. */
static struct connection *choose_to_close(struct list *lobby)
{
    struct connection *chosen = NULL;
    unsigned highest_count = 0;
    LIST_EACH (item, lobby) {
        struct connection *connection = CONTAINER_OF(item, struct connection, lobby_link);
        /* The list is sorted oldest first, so this connection is newer than `chosen`. Skip it if both have the same
         * address. Without this test, it would win if another thread had just raised that address's count. */
        if (chosen != NULL && connection->capacity.address == chosen->capacity.address)
            continue;
        unsigned count = atomic_load(&connection->capacity.address->in_lobby);
        if (chosen == NULL || count > highest_count) {
            chosen = connection;
            highest_count = count;
        }
    }
    return chosen;
}

void connection_trim_lobbies(struct loop *loop)
{
    /* An earlier call may have found a connection too young to close, and set this timer to wait for it. */
    if (loop->now_ms < loop->next_trim_ms)
        return;
    loop->next_trim_ms = 0; /* no timer */

    for (int i = 0; i < LISTENERS; i++) {
        while (loop->lobbies[i].count > capacity_lobby_share(loop->http, i)) {
            struct connection *connection = choose_to_close(&loop->lobbies[i].connections);

            /* A new connection gets HTTP_LOBBY_GRACE_MS to send its headers. If the chosen one is younger, set the
             * timer to the end of that time, unless another lobby has set an earlier one. */
            uint64_t opened_ms = connection->idle_since_ms; /* in a lobby, it has been idle since it was opened */
            uint64_t due_ms = opened_ms + HTTP_LOBBY_GRACE_MS;
            if (loop->now_ms < due_ms) {
                if (loop->next_trim_ms == 0 || due_ms < loop->next_trim_ms)
                    loop->next_trim_ms = due_ms;
                break;
            }
            report_refusal(connection);
            disconnect(connection);
        }
    }
}

bool connection_is_abandoned(const struct connection *connection)
{
    struct pollfd client = {.fd = connection->fd, .events = POLLRDHUP}; /* a reset is always reported */
    int count;
    do
        count = poll(&client, 1, /* timeout */ 0);
    while (count < 0 && errno == EINTR);
    return count != 0;
}

/* Closes the connection of a waiting reader whose client has disconnected, and ends its wait. */
static void end_abandoned(struct connection *connection)
{
    disconnect(connection);
    watch_mark_due(&connection->loop->watch, &connection->exchange);
}

/* A waiting reader's connection is suspended, and the library does not notice if its client disconnects. So add the
 * socket to the loop's own epoll descriptor, hangups_fd, where it stays for later waits. If that has already reported a
 * disconnect between two waits (has_hung_up), end this wait at once. */
void connection_watch_client(struct connection *connection)
{
    struct epoll_event event = {.events = EPOLLRDHUP | EPOLLONESHOT, .data.ptr = connection};
    if (connection->has_hung_up)
        end_abandoned(connection);
    else if (!connection->is_in_hangups_fd) /* if epoll_ctl fails, the reader's next wait tries again */
        connection->is_in_hangups_fd =
            epoll_ctl(connection->loop->hangups_fd, EPOLL_CTL_ADD, connection->fd, &event) == 0;
}

/* Closes the connections of readers whose clients have disconnected. A reader that is not waiting at this moment is
 * only marked, and is closed when it next begins to wait. */
static void close_abandoned(struct loop *loop)
{
    /* epoll reports each socket only once (EPOLLONESHOT), so epoll_wait eventually returns 0. */
    struct epoll_event events[128];
    for (;;) {
        int count = epoll_wait(loop->hangups_fd, events, ARRAY_LEN(events), 0);
        if (count <= 0)
            return;

        for (int i = 0; i < count; i++) {
            struct connection *connection = events[i].data.ptr;
            connection->has_hung_up = true;
            bool is_waiting = watch_is_waiting(&connection->exchange);
            if (is_waiting)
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

/* Removes the connection with this socket from loop->opening, the list of those that the library has been given but
 * has not started yet, and returns it. Returns NULL if there is none. */
static struct accepted *remove_from_opening(struct loop *loop, int fd)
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

void connection_free_unserved(struct loop *loop, struct accepted *accepted)
{
    if (accepted == NULL)
        return;
    if (accepted->daemon != NULL)
        accepted->daemon->connections_count--;
    acceptor_release(loop, &accepted->capacity);
    address_limits_release(&loop->http->address_limits, accepted->capacity.address);
    free(accepted);
}

/* Creates the state for a connection that the library has started, and stores it in *socket_context. */
static void open_connection(struct loop *loop, struct MHD_Connection *handle, void **socket_context)
{
    struct connection *connection = alloc_zero(sizeof(*connection));
    connection->magic = CONNECTION_MAGIC;
    connection->loop = loop;
    connection->fd = MHD_get_connection_info(handle, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;

    /* The library knows only the socket, and not the capacity and the daemon that were chosen for it. */
    struct accepted *accepted = remove_from_opening(loop, connection->fd);
    assert(accepted != NULL); /* the library has no listener of its own */
    connection->exchange.address = accepted->capacity.address;
    connection->exchange.listener = accepted->capacity.listener;
    connection->exchange.account = accepted->account;
    connection->capacity = accepted->capacity;
    connection->daemon = accepted->daemon;
    free(accepted);

    listen_format_remote(MHD_get_connection_info(handle, MHD_CONNECTION_INFO_CLIENT_ADDRESS)->client_addr,
                         connection->remote);
    connection->handle = handle;
    exchange_init(&connection->exchange, &loop->http->shared);
    connection->exchange.mailbox = &loop->mailbox;
    connection->exchange.turn_ms = &loop->now_ms;
    connection_set_deadline(&connection->exchange, loop->http->shared.options.header_timeout_ms);

    /* Until its first request, the connection waits either in the list of idle connections or in that of its lobby. */
    list_append(&loop->connections, &connection->link);
    list_init(&connection->idle_link);
    list_init(&connection->lobby_link);
    connection_become_idle(connection); /* skips a connection in the lobby */
    if (connection->capacity.kind == CAPACITY_LOBBY) {
        connection->idle_since_ms = loop->now_ms;
        list_append(&loop->lobbies[connection->capacity.listener].connections, &connection->lobby_link);
        loop->lobbies[connection->capacity.listener].count++;
    }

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

    /* The library has closed the connection. */
    struct connection *connection;
    CAST_OBJ(connection, *socket_context, CONNECTION_MAGIC);
    *socket_context = NULL;

    connection_end_idle(connection);
    remove_from_lobby(connection);
    list_remove(&connection->link);
    connection->daemon->connections_count--;
    /* If the loop watches this socket for a disconnect, stop that. It fails only if the socket is already closed, and
     * epoll has then removed it by itself. */
    if (connection->is_in_hangups_fd)
        (void)epoll_ctl(loop->hangups_fd, EPOLL_CTL_DEL, connection->fd, NULL);

    exchange_done(&connection->exchange);

    /* If the server itself has ended the connection (is_closing), disconnect() has already released its capacity. */
    if (!connection->is_closing)
        acceptor_release(loop, &connection->capacity);

    address_limits_release(&loop->http->address_limits, connection->exchange.address);

    connection->magic = 0;
    free(connection);
}

void connection_add(struct loop *loop, struct accepted *accepted)
{
    accepted->daemon = daemon_choose(loop);
    accepted->daemon->connections_count++;
    daemon_schedule(accepted->daemon); /* it must run to begin serving the socket */

    struct accepted copy = *accepted; /* `accepted` may be freed during MHD_add_connection */

    /* The library will call open_connection for this socket, during MHD_add_connection or later. Leave `accepted` in
     * the list loop->opening, where open_connection looks it up by its descriptor.
     *
     * The list may still have a stale item with the same descriptor, if the library has failed and closed an earlier
     * socket without any callback. Free that item first. */
    connection_free_unserved(loop, remove_from_opening(loop, copy.fd));
    list_append(&loop->opening, &accepted->link);

    if (MHD_add_connection(copy.daemon->handle, copy.fd, (struct sockaddr *)&copy.address, copy.address_len) !=
        MHD_YES) {
        log_every(1000, LOG_LEVEL_WARN, "http", "cannot add a new connection", "detail=%s", strerror(errno));
        /* The library has closed the socket. Free `accepted`, unless open_connection has already done so. */
        connection_free_unserved(loop, remove_from_opening(loop, copy.fd));
    }
}
