/* SPDX-License-Identifier: Apache-2.0 */
/* Internal state of the HTTP server, shared by the files of this directory. Thread: the event loop's, unless stated
 * otherwise. */
#ifndef HTTP_SERVER_H
#define HTTP_SERVER_H

#include <sys/socket.h>

#include "http/request/access.h"
#include "http/server/cors.h"
#include "http/server/listen.h"
#include "http/server/capacity.h"
#include "http/server/router.h"
#include "http/server/tls.h"
#include "http/server/watch.h"
#include "http/server/worker.h"
#include "sys/thread.h"

struct MHD_Connection;
struct MHD_Daemon;

enum { HTTP_MAGIC = 0x48545450, CONNECTION_MAGIC = 0x434f4e4e };

/* Says which of a loop's descriptors an epoll event is about. */
enum poll_tag { TAG_FIRST_DAEMON, TAG_OTHER_DAEMONS, TAG_MAILBOX, TAG_LISTENER, TAG_ADMIN_LISTENER };

/* A new connection on its way from the accepting loop to the loop that will serve it. */
struct accepted {
    struct mailbox_item item;
    struct list link; /* in loop->opening */
    int fd;           /* owned until it is passed to the library */
    struct sockaddr_storage address;
    socklen_t address_len;
    enum account account;     /* see struct exchange */
    struct capacity capacity; /* holds a reference to its address */
    struct daemon *daemon;    /* the daemon that will serve the connection; NULL: not chosen yet */
};

/* A listening socket. Thread: the first loop's, except for the atomic fields. */
struct listen_socket {
    int fd; /* owned; -1: closed */
    bool is_watched;
    atomic_bool is_full;                       /* not accepting; whoever leaves its lobby must wake the first loop */
    atomic_uint capacity_used[CAPACITY_KINDS]; /* in use */
};

/* An instance of the library, with some of the connections of a loop. */
struct daemon {
    struct loop *loop;         /* borrowed */
    struct MHD_Daemon *handle; /* owned */
    struct list link, scheduled_link;
    uint32_t connections_count;
};

struct connection {
    unsigned magic;
    struct list link;              /* in loop->connections, except while its request waits in loop->watch */
    struct list idle_link;         /* in loop->idle while waiting for the headers of the next request */
    struct list lobby_link;        /* in loop->lobbies while it is in the lobby */
    uint64_t idle_since_ms;        /* in the lobby: when the connection was opened */
    struct loop *loop;             /* borrowed */
    struct daemon *daemon;         /* borrowed */
    struct MHD_Connection *handle; /* borrowed */
    int fd;                        /* borrowed from the library */
    uint64_t deadline_ms;          /* monotonic time at which the connection is closed; 0: never */
    uint64_t paused_timeout_ms;    /* on a worker: the time that was left until the deadline; 0: no deadline */
    char remote[LISTEN_REMOTE_SIZE];
    struct capacity capacity;
    bool is_closing;       /* no longer counted; the library is about to close it */
    bool is_in_hangups_fd; /* the loop watches the socket for a disconnect */
    bool has_hung_up;
    struct exchange exchange;
};

struct loop {
    struct http *http; /* borrowed */
    /* All daemons of the loop, and those that are scheduled to run. daemon.c explains why there are several */
    struct list daemons, scheduled_daemons;
    struct thread thread;
    int poll_fd;    /* owned; -1: none */
    int daemons_fd; /* owned; epoll descriptor for all daemons but the first */
    int hangups_fd; /* owned; epoll descriptor that reports disconnects of waiting readers */
    struct mailbox mailbox;
    uint64_t now_ms; /* monotonic time; updated at the start of each turn and after epoll_wait */
    uint64_t next_timeout_check_ms, polled_ms;
    uint64_t next_trim_ms;             /* when connection_trim_lobbies can close the next connection; 0: it need not */
    struct list connections, sleepers; /* sleepers: requests that wait until their wake_ms */
    struct list idle;                  /* clients' connections without a request, longest idle first */
    atomic_uint idle_count;            /* read by the accepting loop */
    struct {
        struct list connections; /* oldest first */
        uint32_t count;
    } lobbies[LISTENERS]; /* this loop's part of the lobby of each listener */
    struct watch watch;
    /* Requests that have calls to start, oldest first. The list's items are the `mail` fields of their exchanges. */
    struct mailbox_item *start_queue, **start_queue_tail;
    uint32_t start_queue_count;
    struct list opening;           /* connections passed to the library, which has not reported them as started yet */
    atomic_uint connections_count; /* assigned to this loop; read by the accepting loop */
    atomic_uint requests;          /* requests that have begun and not ended */
    struct http_stats *stats;      /* in http->shared */
};

struct http {
    unsigned magic;
    struct http_shared shared;
    char prefix[HTTP_PREFIX_MAX_BYTES + 1];
    char address[LISTEN_ADDRESS_SIZE], admin_address[LISTEN_ADDRESS_SIZE];
    uint8_t stats_of_route[STATS_ROUTES_MAX]; /* for each route, its index in http_stats.routes */
    struct access access;
    struct accounts *accounts; /* owned, used by the first loop; NULL: the account of a client does not matter */
    struct cors cors;
    struct tls *tls; /* owned; NULL: plain HTTP */
    struct loop *loops;
    uint32_t loops_count;
    struct worker_pool cpu_workers;  /* threads for CPU-bound work on large bodies */
    struct worker_pool read_threads; /* threads for reads that may wait for the disk */
    atomic_bool has_closed_listeners, must_end;
    uint64_t stop_deadline_ms; /* remaining connections are closed at this time; set before must_end */
    struct address_limits address_limits;

    struct listen_socket listeners[LISTENERS];
    uint64_t accept_again_ms; /* do not accept before this time, after the system ran out of a resource */
};

static inline struct connection *connection_of(struct exchange *ex)
{
    return CONTAINER_OF(ex, struct connection, exchange);
}

static inline struct loop *loop_of(struct exchange *ex)
{
    return connection_of(ex)->loop;
}

/* ---- loop.c ---------------------------------------------------------------------------------- */
/* Creates the descriptors and the first daemon of a loop. Call loop_close even after an error.
 * Errors: ERR_IO no descriptor is available, or the library does not start */
MUST_USE enum err loop_open(struct http *http, struct loop *loop, struct why *why);
void loop_run(void *loop);          /* thread function; returns when the server stops and nothing is open */
void loop_close(struct loop *loop); /* call after the loop's thread has ended, or if it never ran */

/* ---- daemon.c -------------------------------------------------------------------------------- */
/* Starts one more daemon for the loop. Errors: ERR_IO */
MUST_USE enum err daemon_start(struct loop *loop, struct why *why);
void daemons_stop(struct loop *loop);
/* Returns the daemon for a new connection. Starts another one if all are full. */
struct daemon *daemon_choose(struct loop *loop);
/* Schedules the daemon to run in this turn or the next. Call it after a connection was added, resumed or closed. */
void daemon_schedule(struct daemon *daemon);
/* Schedules the daemons that have events on their sockets. Call it when daemons_fd is readable. */
void daemons_schedule_ready(struct loop *loop);
/* Runs the scheduled daemons. Those that have more to do stay in loop->scheduled_daemons. */
void daemons_run(struct loop *loop);

/* ---- connection.c ---------------------------------------------------------------------------- */
/* Starts to serve a new connection that already has its capacity. Takes ownership of accepted. */
void connection_add(struct loop *loop, struct accepted *accepted);
/* Frees a connection that was accepted but never served, and subtracts it from the connection counts. Does not close
 * its socket. accepted can be NULL. */
void connection_free_unserved(struct loop *loop, struct accepted *accepted);
/* Sets the deadline, at which the connection is closed, to timeout_ms from now. 0 removes the deadline. */
void connection_set_deadline(struct exchange *ex, uint64_t timeout_ms);
/* Extends the deadline in proportion to the bytes that were received or sent, to at most timeout_ms from now. A
 * client that stops is disconnected after timeout_ms, and one below HTTP_MIN_BYTES_PER_S somewhat later. */
void connection_extend_deadline(struct exchange *ex, uint64_t bytes, uint64_t timeout_ms);
/* These mark the start and the end of the time between requests. An idle connection may be closed to make room for a
 * new connection. */
void connection_become_idle(struct connection *connection);
void connection_end_idle(struct connection *connection);
/* Closes idle connections, longest idle first, while their listener or client address is above its limit. */
void connection_evict_idle(struct loop *loop);
/* Moves a connection from the lobby (capacity.h) to capacity with which its request can be served. Call it when a valid
 * header block has arrived. A health check may stay in the lobby. Errors: ERR_BUSY if no capacity is free */
MUST_USE enum err connection_leave_lobby(struct connection *connection, struct why *why);
/* Keeps room for new connections in the lobby of each listener. A loop may occupy only a part of a lobby
 * (capacity_lobby_share), and this function closes the connections that the loop has beyond that. Call it in each turn,
 * after the daemons have run. */
void connection_trim_lobbies(struct loop *loop);
/* Watches for a disconnect of the client, which then ends the wait. Call it when a reader begins to wait. */
void connection_watch_client(struct connection *connection);
/* Returns whether the client has closed the connection, or its sending half. Costs a system call. */
bool connection_is_abandoned(const struct connection *connection);
/* Closes connections that are past their deadline, and those whose waiting client has disconnected */
void connection_close_late(struct loop *loop);

/* ---- suspend.c ------------------------------------------------------------------------------- */
/* Starts the wait that the handler asked for: for calls, for changes, or until wake_ms. The connection must be
 * suspended. */
void suspend_wait(struct exchange *ex);
/* Queues the calls of the request. They are started together with those of other requests, at the latest at the end
 * of the turn. The connection must be suspended. */
void suspend_for_calls(struct exchange *ex);
/* Starts the wait for a change in a channel or slot that request_wait_changes has set up. The connection must be
 * suspended. */
void suspend_for_changes(struct exchange *ex);
/* Passes a request to one of the two pools, because its next step would hold up the event loop. The connection is
 * suspended until the pool returns the request. */
void suspend_for_worker(struct exchange *ex);
/* Starts all queued calls together, so that the node wakes up only once for them. */
void suspend_start_calls(struct loop *loop);
/* Resumes the connection of a request whose wait is over. The request continues when its daemon next runs. */
void suspend_resume(struct exchange *ex);
/* Resumes the requests in loop->sleepers whose wake_ms has come, or all of them at shutdown. */
void suspend_wake_sleepers(struct loop *loop);
/* Returns when the loop must run again: for the next sleeping request or the next check of deadlines. 0: never */
uint64_t suspend_next_ms(const struct loop *loop);
/* Continues a request on a worker thread: runs the handler that the request has set for its next step, or writes the
 * next part of its stream. thread: the worker's index. */
void suspend_run_on_worker(struct exchange *ex, uint32_t thread);
/* Like suspend_run_on_worker, but on a disk-read thread (http->read_threads). The node monitors these threads for
 * stalls. */
void suspend_run_on_read_thread(struct exchange *ex, uint32_t thread);
/* Replies 503 to every request, of any loop, that has waited `http.request_timeout` for a disk-read thread. */
void suspend_refuse_overdue(struct loop *loop);

/* ---- response.c ------------------------------------------------------------------------------ */
/* Replaces ex->req.out by the next part of a stream, which the route's callback ex->stream_more writes. Returns how the
 * stream goes on. Thread: the loop's or a worker's */
enum stream_next response_write_part(struct exchange *ex);

/* Runs a handler. If the request's budget has refused memory, replaces whatever the handler has prepared by that
 * refusal. Thread: the loop's or a worker's */
void response_run_handler(struct exchange *ex, request_handler *handler);
/* Returns whether the route is one for health checks, which is served even during shutdown. */
bool request_is_always_served(const struct request *req);
/* Returns whether the request is a health check that never waits, and has a small reply. No limit refuses it. */
bool request_is_health_check(const struct request *req);

/* ---- acceptor.c: called by the first loop ---------------------------------------------------- */
/* Resumes accepting once the lobby of a listener has room again. When the server stops, closes the listeners instead.
 * The first loop calls it once per turn. */
void acceptor_update(struct loop *loop);

/* Accepts up to HTTP_ACCEPTS_PER_TURN connections. Call it when epoll reports this listener as readable. */
void acceptor_accept(struct loop *loop, enum poll_tag tag);
/* Returns the earlier of next_ms (0: never) and the time when accepting can resume. */
uint64_t acceptor_next_ms(const struct loop *loop, uint64_t next_ms);
/* Subtracts a connection that ended, or could not be opened, from the connection counts. Thread: any loop. */
void acceptor_release(struct loop *loop, const struct capacity *capacity);

#endif
