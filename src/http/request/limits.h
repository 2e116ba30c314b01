/* SPDX-License-Identifier: Apache-2.0 */
/* Fixed limits of everything that clients can make grow. Configurable limits are in http.h. */
#ifndef HTTP_LIMITS_H
#define HTTP_LIMITS_H

#include <stdint.h>

enum {
    HTTP_MAX_THREADS = 128,
    HTTP_READ_THREADS = 8, /* for each event loop: so many of its reads can wait for the disk at the same time */
    HTTP_MAX_CONNECTIONS = 65536,
    HTTP_DAEMON_CONNECTIONS = 128, /* of one instance of the library, which needs up to three descriptors */
    HTTP_OTHER_DESCRIPTORS = 1024, /* file descriptors that the process needs for other purposes */
    HTTP_STARTED_TOGETHER = 32,    /* requests whose calls are started together */
    HTTP_ACCEPTS_PER_TURN = 64,    /* new connections accepted before existing ones are served again */
    /* Memory for the request line, the headers and one read of the body. The library clears it
     * after every request. */
    HTTP_CONNECTION_MEMORY_BYTES = 24 * 1024,

    HTTP_UNSENT_BYTES = 128 * 1024, /* per connection, in the kernel */

    HTTP_MAX_TARGET_BYTES = 16 * 1024, /* path and query */
    HTTP_MAX_SEGMENTS = 8,             /* per path */
    HTTP_MAX_PARAMETERS = 24,          /* per query */
    /* If a request is refused, up to this much of its body is still read, so that the client sees
     * the reply. After that the connection is closed. */
    HTTP_MAX_DISCARDED_BYTES = 64 * 1024 * 1024,
    HTTP_MAX_STRANGER_BYTES = 64 * 1024, /* the same for clients without a valid token */

    HTTP_BATCH_MAX_MESSAGES = 1024,
    HTTP_COMMAND_MAX_BYTES = 8 * 1024 * 1024, /* maximum size of a log entry, as in wire/limits.h */
    /* The largest `http.max_message_bytes`. In JSON with base64, such a payload still fits into a request, so
     * that an export can be imported again. */
    HTTP_MESSAGE_MAX_BYTES = 4 * 1024 * 1024,
    HTTP_MESSAGE_OVERHEAD_BYTES = 64, /* added to a command per message, besides its strings */

    /* Waiting syncs and streams leave this many connections for other requests, or half of them if that is less. */
    HTTP_OTHER_CONNECTIONS = 2000,
    /* How long a client can ask to wait. With `http.request_timeout`, the reply still starts before proxies
     * give up, usually after 60 s. */
    HTTP_MAX_WAIT_MS = 45 * 1000,

    /* A list or page ends when its reply has this size. What remains has `more` and `next_cursor`. */
    HTTP_REPLY_MAX_BYTES = 1024 * 1024,
    HTTP_TURN_MS = 4,                 /* then long work waits for the next turn of its event loop */
    HTTP_AWAY_MS = 50,                /* likewise on a worker,  so that others have their turn */
    HTTP_LONG_BODY_BYTES = 64 * 1024, /* work on a larger body leaves the event loop */
    HTTP_PIECE_ITEMS = 100,           /* items of a list that are read at once */
    HTTP_SEARCH_PIECES = 5,           /* of a search by client_msg_no; each one reads up to 2,000 messages */

    HTTP_PAGE_DEFAULT_MESSAGES = 50,
    HTTP_PAGE_MAX_SEQS = 1000,    /* in the parameter `seqs` */
    HTTP_FORWARDED_POLL_MS = 250, /* interval of polls at another node */
    HTTP_DELETED_AT_ONCE = 1000,  /* ranges of one command */
    HTTP_LIST_DEFAULT_ITEMS = 100,
    HTTP_LIST_MAX_ITEMS = 10000,
    HTTP_LIST_SLOTS_AT_ONCE = 64,      /* slots that a list reads at the same time */
    HTTP_OPERATION_SLOTS_AT_ONCE = 16, /* slots that an admin request works on at the same time */
    /* Slots that get a command for all slots at the same time: far fewer than `limits.submit_queue` */
    HTTP_COMMAND_SLOTS_AT_ONCE = 128,

    HTTP_PREFIX_MAX_BYTES = 63,     /* prefix of metric names */
    HTTP_SCRAPE_MAX_DELETES = 1000, /* delete records counted per scrape, on the event loop */

    HTTP_ACCESS_LINES_MAX = 1000, /* lines of the access log per second */

    HTTP_KEPT_BYTES = 16 * 1024, /* the most that an idle connection keeps of each buffer */
    /* For health, metrics and administration alone, when clients have taken all connections and all memory. */
    HTTP_OPERATOR_CONNECTIONS = 64,
    HTTP_OPERATOR_BYTES = 64 * 1024 * 1024,
    HTTP_IDLE_LEAST_MS = 1000, /* a connection does not make room for others before it was idle for this time */
    /* Clients that send a body or read a reply more slowly than this are disconnected, after the timeout of
     * that step. */
    HTTP_MIN_BYTES_PER_S = 1024,
    HTTP_MIN_BYTES_PER_S_FULL = 16 * 1024, /* the same while all connections are in use */
    HTTP_MEMORY_PAUSE_MS = 20,             /* how long a stream waits for memory before it looks again */
};

/* Largest sequence number, and largest integer in requests and replies. */
#define HTTP_MAX_INTEGER ((uint64_t)INT64_MAX)

#define USER_JOBS_PREFIX "user-" /* and 16 hex digits: the id of a job that deletes */

#endif
