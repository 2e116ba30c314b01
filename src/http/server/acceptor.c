/* SPDX-License-Identifier: Apache-2.0 */
/* Accepts the HTTP server's new connections. Only the first event loop listens. It passes each connection to the loop
 * that has the fewest connections.
 *
 * While the lobby (capacity.h) of a listener is full, or after accept() has failed for lack of descriptors or memory,
 * the loop stops listening for a moment, and new clients wait in the kernel's queue. */
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "base/alloc.h"
#include "http/server/server.h"
#include "sys/log.h"

enum { ACCEPT_PAUSE_MS = 100 };

void acceptor_release(struct loop *loop, const struct capacity *capacity)
{
    atomic_fetch_sub(&loop->connections_count, 1);
    atomic_fetch_sub(&loop->http->shared.connections_count, 1);
    capacity_release(loop->http, capacity);
}

/* Adds a listener to the loop's epoll descriptor, or removes it. */
static void watch_listener(struct loop *loop, int listener_index, bool watch)
{
    struct listen_socket *listener = &loop->http->listeners[listener_index];
    struct epoll_event event = {.events = EPOLLIN, .data.u64 = TAG_LISTENER + (uint64_t)listener_index};
    if (listener->fd < 0 || listener->is_watched == watch)
        return;

    if (epoll_ctl(loop->poll_fd, watch ? EPOLL_CTL_ADD : EPOLL_CTL_DEL, listener->fd, &event) != 0)
        log_every(1000, LOG_LEVEL_WARN, "http", "cannot watch a listening socket", "detail=%s", strerror(errno));
    else
        listener->is_watched = watch;
}

static void watch_listeners(struct loop *loop, bool watch)
{
    for (int i = 0; i < LISTENERS; i++)
        watch_listener(loop, i, watch);
}

/* Returns whether the listener may accept another connection. Any new connection may end up in the lobby, so the lobby
 * must have room. If it has none, sets listener->is_full. That asks the thread that next frees capacity
 * (capacity_release) to wake the accepting loop. */
static bool can_accept(struct http *http, int listener_index)
{
    struct listen_socket *listener = &http->listeners[listener_index];
    if (!capacity_lobby_is_full(http, listener_index))
        return true;

    /* Another thread may have left the lobby just before the flag was set, and would then wake nobody. So check the
     * lobby once more after setting it. */
    atomic_store(&listener->is_full, true);
    if (capacity_lobby_is_full(http, listener_index))
        return false;
    atomic_store(&listener->is_full, false);
    return true;
}

/* Returns the loop that will serve a new connection: the one with the fewest connections. For a connection in the
 * lobby, returns the loop with the most idle connections instead, so that it can close one to make room. */
static struct loop *choose_loop(struct http *http, bool is_in_lobby)
{
    struct loop *best = &http->loops[0];
    for (uint32_t i = 1; i < http->loops_count; i++) {
        struct loop *loop = &http->loops[i];
        bool is_better;
        if (is_in_lobby)
            is_better = atomic_load(&loop->idle_count) > atomic_load(&best->idle_count);
        else
            is_better = atomic_load(&loop->connections_count) < atomic_load(&best->connections_count);
        if (is_better)
            best = loop;
    }
    return best;
}

/* Handles an error of accept(). Returns whether the caller should try the next connection. */
static bool handle_accept_error(struct loop *loop, int error_number)
{
    struct http *http = loop->http;

    /* The system is short of descriptors or memory. The listener would stay readable, so stop watching it for a
     * moment. */
    if (error_number == EMFILE || error_number == ENFILE || error_number == ENOBUFS || error_number == ENOMEM) {
        log_every(1000, LOG_LEVEL_WARN, "http", "cannot accept connections, retrying shortly",
                  "detail=%s connections=%u", strerror(error_number), http->shared.connections_count);
        http->accept_again_ms = loop->now_ms + ACCEPT_PAUSE_MS;
        watch_listeners(loop, /* watch */ false);
    }

    /* Go on if only this attempt has failed. Stop after any other error, including EAGAIN (no client is waiting). */
    return error_number == ECONNABORTED || error_number == EINTR || error_number == EPROTO;
}

/* Limits the kernel's buffers for a new connection. They would grow to several MB for a client that sends without
 * reading, and a container counts them as the node's memory. The n-th open connection gets 1/n of what the first gets,
 * so few clients have large windows, and many have a small sum. */
static void limit_socket_buffers(const struct http *http, int fd)
{
    uint64_t first_bytes = HTTP_TUNED(&http->shared, max_inflight_bytes) / 8;
    uint64_t share_bytes = first_bytes / (atomic_load(&http->shared.connections_count) + 1);
    share_bytes = MIN(MAX(share_bytes, HTTP_RECEIVE_MIN_BYTES), HTTP_RECEIVE_MAX_BYTES);

    int receive_bytes = (int)share_bytes / 2; /* Linux doubles it */
    int unsent_bytes = MIN((int)share_bytes / 4, HTTP_UNSENT_BYTES);
    (void)setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &receive_bytes, sizeof(receive_bytes));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &unsent_bytes, sizeof(unsent_bytes));
}

/* Limits how long sent data may stay unacknowledged. Otherwise the kernel needs 15 minutes to close a stream whose
 * client has lost its network. */
static void set_tcp_ack_timeout(const struct http *http, int fd)
{
    unsigned time_ms = (unsigned)http->shared.options.reply_timeout_ms;
    (void)setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &time_ms, sizeof(time_ms));
}

/* Accepts one connection on the listener with this index, and passes it to a loop. Returns whether the caller should
 * try to accept another. */
static bool accept_one(struct loop *loop, int listener_index)
{
    struct http *http = loop->http;
    struct accepted *accepted = alloc(sizeof(*accepted));
    *accepted = (struct accepted){.item = {.kind = MAIL_ACCEPTED}, .address_len = sizeof(accepted->address)};
    accepted->fd = accept4(http->listeners[listener_index].fd, (struct sockaddr *)&accepted->address,
                           &accepted->address_len, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (accepted->fd < 0) {
        int error_number = errno;
        free(accepted);
        return handle_accept_error(loop, error_number);
    }

    accepted->account = http->accounts == NULL ? ACCOUNT_TRUSTED : accounts_find_peer(http->accounts, accepted->fd);
    if (accepted->account == ACCOUNT_GONE) { /* a refusal would count a client that has given up as an intruder */
        close(accepted->fd);
        free(accepted);
        return true;
    }

    limit_socket_buffers(http, accepted->fd);
    set_tcp_ack_timeout(http, accepted->fd);

    /* Count the connection before it is passed on, so that the next one already sees it in the limits. */
    struct address_key key = address_key_of((struct sockaddr *)&accepted->address);
    accepted->capacity = capacity_take(http, listener_index, address_limits_acquire(&http->address_limits, key));
    atomic_fetch_add(&http->shared.connections_count, 1);
    struct loop *target = choose_loop(http, accepted->capacity.kind == CAPACITY_LOBBY);
    atomic_fetch_add(&target->connections_count, 1);

    if (target == loop)
        connection_add(loop, accepted);
    else
        mailbox_push(&target->mailbox, &accepted->item);
    return true;
}

void acceptor_accept(struct loop *loop, enum poll_tag tag)
{
    int listener_index = (int)tag - TAG_LISTENER;
    for (int i = 0; i < HTTP_ACCEPTS_PER_TURN; i++) {
        if (!can_accept(loop->http, listener_index)) {
            watch_listener(loop, listener_index, /* watch */ false);
            return;
        }
        if (!accept_one(loop, listener_index))
            return;
    }
}

/* Closes the listening sockets at shutdown. Clients that wait in the kernel's queue may already have sent a request,
 * and closing the socket would reset their connections. So first accept as many of them as there is room for. */
static void close_listeners(struct loop *loop)
{
    struct http *http = loop->http;
    for (int i = 0; i < LISTENERS; i++) {
        if (http->listeners[i].fd < 0)
            continue;
        while (can_accept(http, i) && accept_one(loop, i))
            continue;

        watch_listener(loop, i, /* watch */ false);
        close(http->listeners[i].fd);
        http->listeners[i].fd = -1;
    }
    atomic_store(&http->has_closed_listeners, true); /* tells other threads that no more connections will come */
}

void acceptor_update(struct loop *loop)
{
    struct http *http = loop->http;
    if (http_is_stopping(&http->shared)) {
        close_listeners(loop);
        return;
    }

    for (int i = 0; i < LISTENERS; i++) {
        bool is_pause_over = loop->now_ms >= http->accept_again_ms;
        if (!http->listeners[i].is_watched && is_pause_over && can_accept(http, i)) {
            atomic_store(&http->listeners[i].is_full, false);
            watch_listener(loop, i, /* watch */ true);
        }
    }
}

uint64_t acceptor_next_ms(const struct loop *loop, uint64_t next_ms)
{
    uint64_t again_ms = loop->http->accept_again_ms;
    if (again_ms <= loop->now_ms)
        return next_ms;
    return next_ms == 0 || next_ms > again_ms ? again_ms : next_ms;
}
