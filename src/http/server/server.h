/* SPDX-License-Identifier: Apache-2.0 */
/* Internal state of the server, shared by the files of this folder. Thread: the event loop's, unless stated otherwise. */
#ifndef HTTP_SERVER_H
#define HTTP_SERVER_H

#include <sys/socket.h>

#include "http/request/access.h"
#include "http/server/cors.h"
#include "http/server/listen.h"
#include "http/server/router.h"
#include "http/server/tls.h"
#include "http/server/watch.h"
#include "http/server/worker.h"
#include "sys/thread.h"

struct MHD_Connection;
struct MHD_Daemon;

enum { HTTP_MAGIC = 0x48545450, CONNECTION_MAGIC = 0x434f4e4e };

/* Event sources of a loop's epoll descriptor. */
enum source { SOURCE_DAEMON, SOURCE_DAEMONS, SOURCE_MAILBOX, SOURCE_LISTENER, SOURCE_ADMIN_LISTENER };

/* A new connection on its way from the accepting loop to the loop that will serve it. */
struct accepted {
    struct mailbox_item item;
    struct list link; /* in loop->opening */
    int fd;           /* owned, until the library has it */
    struct sockaddr_storage address;
    socklen_t address_len;
    struct address *client; /* a reference */
    struct daemon *daemon;  /* that counts it; NULL: none yet */
    int listener;           /* index in http->listeners */
    bool is_extra;          /* see struct connection */
};

/* A listening socket. Thread: the first loop's, except for the atomic fields. */
struct listener {
    int fd; /* owned; -1: closed */
    bool is_watched;
    atomic_bool is_full; /* wake the first loop when a connection ends */
};

/* An instance of the library, with some of the connections of a loop. */
struct daemon {
    struct loop *loop;         /* borrowed */
    struct MHD_Daemon *handle; /* owned */
    struct list link, busy_link;
    uint32_t connections_count;
};

struct connection {
    unsigned magic;
    struct list link;      /* in loop->connections, unless it waits in loop->watch */
    struct list idle_link; /* in loop->idle, until the head of a request is complete */
    uint64_t idle_since_ms;
    struct loop *loop;             /* borrowed */
    struct daemon *daemon;         /* borrowed */
    struct MHD_Connection *handle; /* borrowed */
    int fd;                        /* borrowed from the library */
    uint64_t deadline_ms;          /* 0: none */
    uint64_t left_ms;              /* of the deadline, when the request went to a worker */
    char remote[LISTEN_REMOTE_SIZE];
    bool is_extra;   /* accepted when all places were taken: only for health and operators, unless one is free now */
    bool is_closing; /* no longer counted; the library is about to close it */
    bool is_watched; /* by loop->hangups_fd */
    bool has_hung_up;
    struct exchange exchange;
};

struct loop {
    struct http *http;                 /* borrowed */
    struct list daemons, busy_daemons; /* see daemon.c */
    struct thread thread;
    int poll_fd;    /* owned; -1: none */
    int daemons_fd; /* likewise; epoll of all daemons but the first */
    int hangups_fd; /* likewise; epoll of the sockets of readers */
    struct mailbox mailbox;
    uint64_t now_ms; /* when this turn began, or when its wait ended */
    uint64_t next_sweep_ms, polled_ms;
    struct list connections, sleepers; /* sleepers: requests that wait for a time */
    struct list idle;                  /* connections without a request, longest idle first */
    atomic_uint idle_count;            /* read by the accepting loop */
    struct watch watch;
    /* Connections whose requests have calls to start, oldest first, linked through `done`. */
    struct mailbox_item *to_start, **to_start_end;
    uint32_t to_start_count;
    struct list opening;           /* given to the library, which has not started them yet */
    atomic_uint connections_count; /* assigned to this loop; read by the accepting loop */
    atomic_uint requests;          /* requests that have begun and not ended */
    struct http_stats *stats;      /* in http->shared */
};

struct http {
    unsigned magic;
    struct http_shared shared;
    char prefix[HTTP_PREFIX_MAX_BYTES + 1];
    char address[LISTEN_ADDRESS_SIZE], admin_address[LISTEN_ADDRESS_SIZE];
    uint8_t stats_of_route[STATS_ROUTES_MAX]; /* index of the counters of each route */
    struct access access;
    struct cors cors;
    struct tls *tls; /* owned; NULL: plain HTTP */
    struct loop *loops;
    uint32_t loops_count;
    struct worker worker;  /* for large bodies, which need only the processor */
    struct worker readers; /* for reads that can wait for the disk */
    atomic_bool has_closed_listeners, must_end;
    uint64_t end_ms; /* what is still open then is closed; set before must_end */
    struct address_limits address_limits;

    struct listener listeners[LISTENERS];
    uint64_t accept_again_ms; /* do not accept before this time, after the system ran out of a resource */
};

static inline struct connection *connection_with(struct exchange *ex)
{
    return CONTAINER_OF(ex, struct connection, exchange);
}

static inline struct loop *loop_of(struct exchange *ex)
{
    return connection_with(ex)->loop;
}

/* ---- loop.c ---------------------------------------------------------------------------------- */
/* Errors: ERR_IO  no descriptor is available, or the library does not start. Call loop_close even
 *          after an error. */
MUST_USE enum err loop_open(struct http *http, struct loop *loop, struct why *why);
void loop_run(void *loop);          /* thread function; returns when the server stops and nothing is open */
void loop_close(struct loop *loop); /* call after the loop's thread has ended, or if it never ran */

/* ---- daemon.c -------------------------------------------------------------------------------- */
/* Starts one more daemon for the loop. Errors: ERR_IO */
MUST_USE enum err daemon_start(struct loop *loop, struct why *why);
void daemons_stop(struct loop *loop);
struct daemon *daemon_choose(struct loop *loop); /* for a new connection */
/* Makes the daemon run in this turn or the next. Call it after a connection was added, resumed or closed. */
void daemon_mark(struct daemon *daemon);
void daemons_mark_ready(struct loop *loop); /* call when daemons_fd is readable */
/* Runs the marked daemons. Those that have more to do stay in loop->busy_daemons. */
void daemons_run(struct loop *loop);

/* ---- connection.c ---------------------------------------------------------------------------- */
/* Serves a new connection, which must be counted already. Takes ownership of accepted. */
void connection_add(struct loop *loop, struct accepted *accepted);
/* Uncounts and frees a connection that was never served. Does not close its socket. accepted can be NULL. */
void connection_forget(struct loop *loop, struct accepted *accepted);
/* Closes the connection after this time, unless the deadline changes. 0: never */
void connection_set_deadline(struct exchange *ex, uint64_t timeout_ms);
/* Moves the deadline when bytes arrive or leave. It is never further away than timeout_ms, so a
 * client that stops is disconnected after that time, and a client that is too slow soon as well. */
void connection_extend_deadline(struct exchange *ex, uint64_t bytes, uint64_t timeout_ms);
/* Between requests a connection is idle, and can be closed to make room for others. */
void connection_become_idle(struct connection *connection);
void connection_end_idle(struct connection *connection);
/* While a listener has more connections than places, or an address more than its share, the longest idle ones end. */
void connection_make_room(struct loop *loop);
/* Call it when a reader begins to wait: its wait then ends if the client is gone. */
void connection_watch_client(struct connection *connection);
void connection_close_late(struct loop *loop); /* also readers whose client is gone */

/* ---- suspend.c ------------------------------------------------------------------------------- */
/* The request waits, for calls or for a time (wake_ms). Its connection must be suspended. */
void suspend_wait(struct exchange *ex);
/* Starts the calls of the request with those of others, at the latest at the end of the turn. Its connection must be suspended. */
void suspend_for_calls(struct exchange *ex);
/* The request waits as request_wait_changes has noted. Its connection must be suspended. */
void suspend_for_changes(struct exchange *ex);
/* Suspends the connection and gives the request to a worker. The deadline of a stream stands still meanwhile: it is for
 * the client. */
void suspend_for_worker(struct exchange *ex);
/* Starts all planned calls together, so that the node wakes up only once for them. */
void suspend_start_calls(struct loop *loop);
void suspend_end(struct exchange *ex); /* continues a request whose wait is over */
void suspend_wake(struct loop *loop);  /* ends the waits whose time has come */
/* Returns when the loop must run again: for the next sleeping request or the next sweep. 0: never */
uint64_t suspend_next_ms(const struct loop *loop);
/* Runs the next handler of a request, or writes the next part of a stream. Thread: a worker's */
void suspend_work(struct exchange *ex, uint32_t thread);
void suspend_read(struct exchange *ex, uint32_t thread); /* the same on a reader, which the node watches */
/* Answers the requests of all loops that have waited for a reader for `http.request_timeout`. */
void suspend_refuse_late(struct loop *loop);

/* ---- response.c ------------------------------------------------------------------------------ */
/* Writes the next part of a stream. While memory is short, the stream waits. Thread: the loop's or a worker's */
enum stream_next response_write_part(struct exchange *ex);
void response_indent(struct exchange *ex); /* if the client wants it. Thread: as above */
/* Counts bytes of ex->req.out that were passed on, and moves the deadline. */
bool request_is_always_served(const struct request *req);
/* Whether the request can get 503 now. One that changed something cannot; its reply is small. */
bool request_can_be_refused(const struct request *req);

/* ---- acceptor.c: called by the first loop ---------------------------------------------------- */
void acceptor_update(struct loop *loop);                     /* call once per turn */
void acceptor_accept(struct loop *loop, enum source source); /* call when a listener is readable */
/* Returns the earlier of next_ms (0: never) and the time when accepting can resume. */
uint64_t acceptor_next_ms(const struct loop *loop, uint64_t next_ms);
/* Returns whether a listener has more connections than places, or more from this address than its share. Idle ones
 * then make room. Thread: any */
bool acceptor_is_crowded(struct http *http, int listener, const struct address *address);
/* Returns whether all places of a listener are taken. Thread: any */
bool acceptor_is_full(struct http *http, int listener);
/* Uncounts a connection that ended or could not be opened. Thread: any loop. */
void acceptor_release(struct loop *loop, int listener, struct address *address);

#endif
