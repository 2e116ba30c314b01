/* SPDX-License-Identifier: Apache-2.0 */
/* An HTTP server on libmicrohttpd (MHD) 0.9.75 or 1.0, with a few event loops that each serve their own connections.
 *
 * A loop is a thread with MHD daemons in external polling mode (daemon.c). It waits for their epoll descriptors and for
 * its mailbox. Then it runs MHD_run, which never blocks. A connection is only used by its loop, so it needs no lock.
 * When the node has finished the calls that a request waits for, the request returns through the mailbox. The loop
 * resumes the connection on its own thread, so MHD need not wake the loop. The first loop also accepts new connections
 * (acceptor.c).
 *
 * Properties of MHD that this code depends on:
 *
 * - Its internal polling hangs if one epoll_wait returns exactly 128 events: it waits again without a timeout.
 *   MHD_run uses timeout 0, so it cannot hang.
 * - It passes paths decoded and cut at a NUL. Only MHD_OPTION_URI_LOG_CALLBACK gets the undecoded target, so the
 *   server takes it from there and decodes it itself.
 * - A suspended connection has no timeout, and does not notice that the client disconnected. This is safe because every
 *   wait ends: a call has a deadline, and a sleep has a wake-up time.
 * - A daemon must not be stopped while a connection is suspended.
 * - After MHD_resume_connection, MHD reads from the socket before it runs the handler. If the client has disconnected,
 *   the handler never runs, so exchange_on_end must free the results of the calls.
 * - MHD_get_timeout must be called before waiting. It returns 0 if there is more to do at once.
 * - Its timeout only counts inactivity, so a client that sends one byte per minute could stay forever. Every
 *   connection therefore has an absolute deadline for its current stage. The loop shuts down sockets that miss it,
 *   and MHD then cleans up. A deadline is computed from loop->now_ms, the time that the loop read
 *   at the start of its current turn. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "http/server/server.h"
#include "sys/clock.h"

enum {
    TIMEOUT_CHECK_EVERY_MS = 250,
    EVENTS_MAX = 64,
    END_POLL_MS = 2,
    END_IDLE_MS = 200 /* at shutdown, how long a connection must have been idle; see has_active_client */
};

/* Takes back a request for which a pool has run a handler, or has written a part of its stream. */
static void continue_after_worker(struct exchange *ex)
{
    /* The connection's deadline was paused meanwhile. */
    connection_set_deadline(ex, connection_of(ex)->paused_timeout_ms);

    /* If a handler has asked for a wait, start that wait; the connection stays suspended. A stream (stage
     * REQUEST_REPLIED) is always resumed: MHD then calls read_stream, which sends the part or starts the stream's
     * wait. */
    bool has_run_handler = ex->stage == REQUEST_ON_WORKER;
    if (has_run_handler && ex->wants_to_wait)
        suspend_wait(ex);
    else
        suspend_resume(ex);
}

/* Handles what other threads have put into the mailbox: new connections, and requests that return from the node or from
 * a pool. */
static void handle_mail(struct loop *loop)
{
    struct mailbox_item *next = mailbox_take(&loop->mailbox);
    while (next != NULL) {
        struct mailbox_item *item = next;
        next = item->next; /* read it first: once the item is handled, it may be freed or queued again */
        if (item->kind == MAIL_ACCEPTED) {
            connection_add(loop, CONTAINER_OF(item, struct accepted, item));
            continue;
        }

        struct exchange *ex = CONTAINER_OF(item, struct exchange, mail);
        if (item->kind == MAIL_WORKED)
            continue_after_worker(ex);
        else /* all calls of the request have ended */
            suspend_resume(ex);
    }
}

/* Waits in epoll until next_ms (0: no limit). Then accepts new connections, and schedules the daemons that have socket
 * events, so that the next turn runs them. */
static void poll_descriptors(struct loop *loop, bool has_work_left, uint64_t next_ms)
{
    struct epoll_event events[EVENTS_MAX];
    uint64_t left_ms = next_ms > loop->now_ms ? next_ms - loop->now_ms : 0;
    int timeout_ms = next_ms == 0 ? -1 : (int)left_ms;
    /* Do not block if there is work. */
    if (has_work_left || !mailbox_fall_asleep(&loop->mailbox))
        timeout_ms = 0;

    int count = epoll_wait(loop->poll_fd, events, EVENTS_MAX, timeout_ms);
    mailbox_mark_awake(&loop->mailbox);
    loop->now_ms = clock_mono_ms(); /* the wait may have been long, and acceptor_accept sets deadlines */

    /* TAG_MAILBOX needs nothing here, because every turn empties the mailbox. */
    for (int i = 0; i < count; i++)
        if (events[i].data.u64 >= TAG_LISTENER)
            acceptor_accept(loop, (enum poll_tag)events[i].data.u64);
        else if (events[i].data.u64 == TAG_OTHER_DAEMONS)
            daemons_schedule_ready(loop);
        else if (events[i].data.u64 == TAG_FIRST_DAEMON)
            daemon_schedule(CONTAINER_OF(loop->daemons.next, struct daemon, link));
}

/* Ends a turn: sleeps until an event or the next timer. If a daemon still has work, only checks for events, such as new
 * connections, without sleeping. */
static void wait_for_work(struct loop *loop)
{
    /* A busy loop checks at most once per millisecond, which saves system calls. */
    bool has_work_left = !list_is_empty(&loop->scheduled_daemons);
    if (has_work_left && loop->polled_ms == loop->now_ms)
        return;
    loop->polled_ms = loop->now_ms;

    /* Find the earliest time at which a waiting request must wake up, or a surplus connection may be closed
     * (next_trim_ms); 0 means never. */
    uint64_t next_ms = watch_next_ms(&loop->watch, suspend_next_ms(loop));
    if (loop->next_trim_ms != 0 && (next_ms == 0 || loop->next_trim_ms < next_ms))
        next_ms = loop->next_trim_ms;

    /* At shutdown, the loop can end only when other threads have returned all its requests. Such a thread first wakes
     * the loop, and only then counts the request as returned. The loop could check the count between these two steps,
     * and go back to sleep with no one left to wake it. So it sleeps only briefly. */
    if (atomic_load(&loop->http->must_end))
        next_ms = loop->now_ms + END_POLL_MS;
    if (loop == &loop->http->loops[0]) /* the loop that accepts connections */
        next_ms = acceptor_next_ms(loop, next_ms);

    poll_descriptors(loop, has_work_left, next_ms);
}

/* For a shutdown: returns whether a client waits for a reply, or used its connection recently and may be sending the
 * next request. Closing the connection now would leave the client without a reply. Returns false once the time for
 * the shutdown is up. */
static bool has_active_client(const struct loop *loop)
{
    if (loop->now_ms >= loop->http->stop_deadline_ms)
        return false;
    if (atomic_load(&loop->requests) > 0)
        return true;
    if (list_is_empty(&loop->idle))
        return false;
    const struct connection *latest = CONTAINER_OF(loop->idle.previous, struct connection, idle_link);
    return loop->now_ms < latest->idle_since_ms + END_IDLE_MS;
}

/* Returns whether the loop can end. That requires that no request waits, because a daemon must not be stopped while
 * a connection is suspended. */
static bool can_end(struct loop *loop)
{
    if (!atomic_load(&loop->http->must_end))
        return false;

    /* A thread pushes the request into the mailbox before it decrements expected_count, so checking in the other order
     * could miss the request. */
    if (atomic_load(&loop->mailbox.expected_count) != 0 || !mailbox_is_empty(&loop->mailbox))
        return false;
    if (!list_is_empty(&loop->sleepers) || !watch_is_empty(&loop->watch))
        return false;
    return !has_active_client(loop);
}

void loop_run(void *arg)
{
    struct loop *loop = arg;
    /* When this thread wakes up, it must not take the CPU from the node's own loop, on which all requests depend. */
    thread_never_preempt();
    tls_use_in_thread(loop->http->tls);

    bool is_acceptor = loop == &loop->http->loops[0];
    do {
        loop->now_ms = clock_mono_ms();
        if (is_acceptor)
            acceptor_update(loop);

        /* Resume the requests whose wait is over: those that other threads have returned, the sleepers, and the readers
         * that have waited for new data. */
        handle_mail(loop);
        suspend_wake_sleepers(loop);
        watch_end_due_waits(&loop->watch, loop->now_ms, suspend_resume);

        /* Check the timeouts a few times per second, and in every turn at shutdown. */
        if (loop->now_ms >= loop->next_timeout_check_ms || http_is_stopping(&loop->http->shared)) {
            connection_close_late(loop);
            connection_evict_idle(loop);
            suspend_refuse_overdue(loop);
            loop->next_timeout_check_ms = loop->now_ms + TIMEOUT_CHECK_EVERY_MS;
        }

        /* Let MHD run the request handlers. They only queue their calls. Start these together afterwards, so that the
         * node's thread wakes up only once. */
        daemons_run(loop);
        suspend_start_calls(loop);
        connection_trim_lobbies(loop);

        if (can_end(loop))
            return;
        wait_for_work(loop);
    } while (true);
}

/* Makes the loop's epoll descriptor watch fd, and report its events with `tag`. Returns false if that fails. */
static bool add_descriptor(struct loop *loop, enum poll_tag tag, int fd, uint32_t events)
{
    struct epoll_event event = {.events = events, .data.u64 = tag};
    return epoll_ctl(loop->poll_fd, EPOLL_CTL_ADD, fd, &event) == 0;
}

enum err loop_open(struct http *http, struct loop *loop, struct why *why)
{
    loop->http = http;
    loop->stats = &http->shared.stats[loop - http->loops];
    list_init(&loop->connections);
    list_init(&loop->sleepers);
    list_init(&loop->idle);
    for (int i = 0; i < LISTENERS; i++)
        list_init(&loop->lobbies[i].connections);
    list_init(&loop->opening);
    list_init(&loop->daemons);
    list_init(&loop->scheduled_daemons);
    watch_init(&loop->watch, &http->shared);
    loop->start_queue_tail = &loop->start_queue; /* the tail pointer of an empty queue */

    /* Set all descriptors before the first return, because loop_close closes those that are not -1. */
    loop->mailbox.fd = -1;
    loop->poll_fd = epoll_create1(EPOLL_CLOEXEC);
    loop->daemons_fd = epoll_create1(EPOLL_CLOEXEC);
    loop->hangups_fd = epoll_create1(EPOLL_CLOEXEC);
    if (loop->poll_fd < 0 || loop->daemons_fd < 0 || loop->hangups_fd < 0)
        return why_set(why, ERR_IO, "cannot create an epoll descriptor: %s", strerror(errno));

    enum err err = mailbox_init(&loop->mailbox, why);
    if (err != OK)
        return err;

    /* Other threads wake the loop by writing to the mailbox's descriptor. No one reads it, so it stays readable, and
     * must be edge-triggered. hangups_fd is not added: connection.c checks it periodically. */
    if (!add_descriptor(loop, TAG_OTHER_DAEMONS, loop->daemons_fd, EPOLLIN) ||
        !add_descriptor(loop, TAG_MAILBOX, loop->mailbox.fd, EPOLLIN | EPOLLET))
        return why_set(why, ERR_IO, "cannot watch an event descriptor: %s", strerror(errno));

    return daemon_start(loop, why);
}

void loop_close(struct loop *loop)
{
    struct mailbox_item *next = mailbox_take(&loop->mailbox);
    while (next != NULL) { /* connections that were accepted after this loop had ended */
        assert(next->kind == MAIL_ACCEPTED);
        struct accepted *accepted = CONTAINER_OF(next, struct accepted, item);
        next = next->next;
        close(accepted->fd);
        connection_free_unserved(loop, accepted);
    }

    daemons_stop(loop);

    /* Free the connections that were passed to MHD, but that MHD never started to serve. Their sockets belong to MHD.
     * Clear `daemon`, or connection_free_unserved would decrement a counter in a daemon that was just freed. */
    while (!list_is_empty(&loop->opening)) {
        struct accepted *accepted = CONTAINER_OF(loop->opening.next, struct accepted, link);
        list_remove(&accepted->link);
        accepted->daemon = NULL;
        connection_free_unserved(loop, accepted);
    }

    mailbox_done(&loop->mailbox);
    watch_done(&loop->watch);
    const int fds[] = {loop->poll_fd, loop->daemons_fd, loop->hangups_fd};
    for (size_t i = 0; i < ARRAY_LEN(fds); i++)
        if (fds[i] >= 0)
            close(fds[i]);
}
