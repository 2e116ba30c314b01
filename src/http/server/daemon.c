/* SPDX-License-Identifier: Apache-2.0 */
/* The daemons of one event loop.
 *
 * To resume one connection, a daemon scans all its suspended connections. Every request that sends a message is
 * suspended and resumed once, and all waiting readers stay suspended, so one large daemon would be slow. Each daemon
 * therefore gets at most HTTP_DAEMON_CONNECTIONS connections, and a loop runs only the daemons that have work.
 *
 * The first daemon is registered directly in the loop's epoll descriptor, which saves a second epoll_wait. While
 * there are no others, it runs in every turn. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>

#include "base/alloc.h"
#include "http/server/header_block.h"
#include "http/server/library.h"
#include "http/server/server.h"
#include "sys/log.h"

/* Callback of libmicrohttpd for its own messages. Passes their first line to the debug log, without the values, which
 * can be parts of a request. */
static void on_library_log(void *cls, const char *format, va_list args)
{
    char text[256];
    (void)cls, (void)args;
    snprintf(text, sizeof(text), "%s", format);
    text[strcspn(text, "\r\n")] = '\0';
    log_every(1000, LOG_LEVEL_DEBUG, "http", "message of the HTTP library", "text=%s", LOG_QUOTED(text));
}

/* Starts an instance of libmicrohttpd without threads or a listening socket: the loop gives it connections and runs
 * it. Returns NULL if that fails. */
static struct MHD_Daemon *start_mhd_handle(struct loop *loop)
{
    bool has_tls = loop->http->tls != NULL;
    /* clang-format off */
    return MHD_start_daemon(
        MHD_USE_EPOLL | MHD_USE_NO_LISTEN_SOCKET | MHD_ALLOW_SUSPEND_RESUME | MHD_USE_ERROR_LOG |
            (has_tls ? MHD_USE_TLS : 0),
        /* port */ 0, /* no filter for clients */ NULL, NULL,
        exchange_on_request, loop,
        MHD_OPTION_EXTERNAL_LOGGER, on_library_log, NULL,
        MHD_OPTION_CONNECTION_LIMIT, (unsigned)HTTP_MAX_CONNECTIONS, /* the real limit is in capacity.c */
        MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t)HTTP_CONNECTION_MEMORY_BYTES,
        MHD_OPTION_URI_LOG_CALLBACK, exchange_on_target, loop,
        MHD_OPTION_UNESCAPE_CALLBACK, exchange_leave_escapes, NULL,
        MHD_OPTION_NOTIFY_COMPLETED, exchange_on_end, loop,
        MHD_OPTION_NOTIFY_CONNECTION, connection_on_change, loop,
        MHD_OPTION_STRICT_FOR_CLIENT, header_block_library_is_strict() ? 1 : 0,
        /* without TLS the list of options ends here */
        has_tls ? MHD_OPTION_HTTPS_CERT_CALLBACK : MHD_OPTION_END, tls_on_handshake,
        MHD_OPTION_HTTPS_PRIORITIES, TLS_PRIORITIES,
        MHD_OPTION_END);
    /* clang-format on */
}

/* Makes the loop wake up when a new daemon has events. Returns false if that fails.
 *
 * The first daemon goes into poll_fd, the epoll descriptor on which the loop sleeps, with the tag TAG_FIRST_DAEMON.
 * All others go into daemons_fd, an epoll descriptor nested in poll_fd, where each event points to its daemon. */
static bool watch_daemon(struct daemon *daemon)
{
    struct loop *loop = daemon->loop;
    int fd = MHD_get_daemon_info(daemon->handle, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd;
    bool is_first = list_is_empty(&loop->daemons);
    struct epoll_event event = {.events = EPOLLIN, .data.u64 = TAG_FIRST_DAEMON};
    if (!is_first)
        event.data.ptr = daemon;
    return epoll_ctl(is_first ? loop->poll_fd : loop->daemons_fd, EPOLL_CTL_ADD, fd, &event) == 0;
}

static void free_daemon(struct daemon *daemon)
{
    if (daemon->handle != NULL)
        MHD_stop_daemon(daemon->handle);
    free(daemon);
}

enum err daemon_start(struct loop *loop, struct why *why)
{
    struct daemon *daemon = alloc(sizeof(*daemon));
    *daemon = (struct daemon){.loop = loop, .handle = start_mhd_handle(loop)};
    list_init(&daemon->scheduled_link);
    if (daemon->handle == NULL || !watch_daemon(daemon)) {
        enum err err = why_set(why, ERR_IO, "cannot start the HTTP library: %s", strerror(errno));
        free_daemon(daemon);
        return err;
    }

    list_append(&loop->daemons, &daemon->link);
    return OK;
}

void daemons_stop(struct loop *loop)
{
    LIST_EACH (item, &loop->daemons)
        free_daemon(CONTAINER_OF(item, struct daemon, link));
    list_init(&loop->daemons);
}

struct daemon *daemon_choose(struct loop *loop)
{
    struct why why;
    LIST_EACH (item, &loop->daemons) {
        struct daemon *daemon = CONTAINER_OF(item, struct daemon, link);
        if (daemon->connections_count < HTTP_DAEMON_CONNECTIONS)
            return daemon;
    }

    /* All are full. A new daemon becomes the last in the list. If it cannot start, the last old one is overfilled. */
    if (daemon_start(loop, &why) != OK)
        log_every(1000, LOG_LEVEL_WARN, "http", "cannot add an instance of the HTTP library", "why=%s",
                  LOG_QUOTED(why.text));
    return CONTAINER_OF(loop->daemons.previous, struct daemon, link);
}

void daemon_schedule(struct daemon *daemon)
{
    if (list_is_empty(&daemon->scheduled_link))
        list_append(&daemon->loop->scheduled_daemons, &daemon->scheduled_link);
}

void daemons_schedule_ready(struct loop *loop)
{
    struct epoll_event events[HTTP_MAX_CONNECTIONS / HTTP_DAEMON_CONNECTIONS];
    int count = epoll_wait(loop->daemons_fd, events, ARRAY_LEN(events), 0);
    for (int i = 0; i < count; i++)
        daemon_schedule(events[i].data.ptr);
}

void daemons_run(struct loop *loop)
{
    /* If the loop has just one daemon, run it in every turn, whether or not an event has scheduled it. The list always
     * has a daemon, so it has exactly one if its first item is also its last. */
    bool has_one_daemon = loop->daemons.next == loop->daemons.previous;
    if (has_one_daemon)
        daemon_schedule(CONTAINER_OF(loop->daemons.next, struct daemon, link));
    if (list_is_empty(&loop->scheduled_daemons))
        return;

    /* Run only the daemons that are scheduled now. One that is scheduled again goes behind `last`, and runs in the
     * next turn. */
    struct list *last = loop->scheduled_daemons.previous;
    for (struct list *item = NULL; item != last;) {
        item = loop->scheduled_daemons.next;
        struct daemon *daemon = CONTAINER_OF(item, struct daemon, scheduled_link);
        MHD_UNSIGNED_LONG_LONG timeout = 0;
        list_remove(item);

        if (MHD_run(daemon->handle) != MHD_YES)
            log_every(1000, LOG_LEVEL_ERROR, "http", "the HTTP library reports an error");

        /* A timeout of 0 means that the daemon has more work at once. */
        if (MHD_get_timeout(daemon->handle, &timeout) == MHD_YES && timeout == 0)
            daemon_schedule(daemon);
    }
}
