/* SPDX-License-Identifier: Apache-2.0 */
/* Fixed limits on the resources that clients can use. The configurable limits are in config/options.h. */
#ifndef HTTP_LIMITS_H
#define HTTP_LIMITS_H

#include <stdint.h>

enum {
    HTTP_MAX_THREADS = 128,
    HTTP_READ_THREADS = 8, /* threads per event loop for reads that may wait for the disk */
    HTTP_MAX_CONNECTIONS = 65536,
    /* Connections per instance of libmicrohttpd (server/daemon.c). Each instance needs up to three file descriptors of
     * its own. */
    HTTP_DAEMON_CONNECTIONS = 128,
    HTTP_OTHER_DESCRIPTORS = 1024, /* file descriptors that the process needs for other purposes */
    /* a loop starts the calls of its requests in batches of at most this many requests */
    HTTP_STARTED_TOGETHER = 32,
    HTTP_ACCEPTS_PER_TURN = 64, /* new connections accepted before existing ones are served again */
    /* Memory for the request line, the headers and one read of the body. libmicrohttpd clears it after every
     * request. */
    HTTP_CONNECTION_MEMORY_BYTES = 24 * 1024,

    HTTP_UNSENT_BYTES = 128 * 1024,     /* unsent data that the kernel may buffer for one connection */
    HTTP_RECEIVE_MIN_BYTES = 64 * 1024, /* the kernel's receive buffer of a connection */
    HTTP_RECEIVE_MAX_BYTES = 4 * 1024 * 1024,

    HTTP_MAX_TARGET_BYTES = 16 * 1024, /* path and query */
    HTTP_MAX_SEGMENTS = 8,             /* per path */
    HTTP_MAX_PARAMETERS = 24,          /* per query */
    /* If a request is refused, up to this much of its body is still read, so that the client sees
     * the reply. After that the connection is closed. */
    HTTP_MAX_DISCARDED_BYTES = 64 * 1024 * 1024,
    HTTP_MAX_ANONYMOUS_BYTES = 64 * 1024, /* the same for clients without a valid token */

    HTTP_BATCH_MAX_MESSAGES = 1024,
    HTTP_COMMAND_MAX_BYTES = 8 * 1024 * 1024, /* maximum size of a log entry, as in wire/limits.h */
    /* The largest `http.max_message_bytes`. In JSON with base64, such a payload still fits into a request, so
     * that an export can be imported again. */
    HTTP_MESSAGE_MAX_BYTES = 4 * 1024 * 1024,
    HTTP_MESSAGE_OVERHEAD_BYTES = 64, /* added to a command per message, besides its strings */

    /* Connections that long polls and streams cannot use, so that other requests still get some. At most half of the
     * connection limit is reserved. */
    HTTP_OTHER_CONNECTIONS = 2000,
    /* The longest `wait` that a client can ask for. Even with `http.request_timeout` added, the reply starts before
     * proxies give up, which they usually do after 60 s. */
    HTTP_MAX_WAIT_MS = 45 * 1000,

    /* A list or page ends when its reply reaches this size. The reply then has `more` and `next_cursor`. */
    HTTP_REPLY_MAX_BYTES = 1024 * 1024,
    HTTP_TURN_MS = 4,                 /* after this time, long work yields to the other requests of its event loop */
    HTTP_WORKER_YIELD_MS = 50,        /* after this time, long work on a pool's thread yields to other requests */
    HTTP_LONG_BODY_BYTES = 64 * 1024, /* a larger body is handled on a worker thread */
    HTTP_ITEMS_PER_QUERY = 100,       /* items of a list that are read at once */
    /* A request that searches by client_msg_no ends after this many reads. Each read scans up to 2,000 messages. */
    HTTP_SEARCH_STEPS = 5,

    HTTP_PAGE_DEFAULT_MESSAGES = 50,
    HTTP_PAGE_MAX_SEQS = 1000,   /* in the parameter `seqs` */
    HTTP_DELETED_AT_ONCE = 1000, /* ranges per delete command */
    HTTP_LIST_DEFAULT_ITEMS = 100,
    HTTP_LIST_MAX_ITEMS = 10000,
    HTTP_LIST_SLOTS_AT_ONCE = 64,      /* slots that a list reads at the same time */
    HTTP_OPERATION_SLOTS_AT_ONCE = 16, /* slots that an admin request works on at the same time */
    /* Commands in flight when one request writes to all slots. Far below `node.queue_max_commands`, so that the
     * request does not fill the node's queue. */
    HTTP_COMMAND_SLOTS_AT_ONCE = 128,
    /* The total size of these commands: large ones go to fewer slots. The limit must not be lower: each round of
     * commands waits for the work of earlier jobs, so with more rounds a request would last longer than its client
     * waits. */
    HTTP_COMMAND_BYTES_AT_ONCE = 4 * 1024 * 1024,

    HTTP_PREFIX_MAX_BYTES = 63, /* prefix of metric names */
    /* GET /metrics counts at most this many deletes for each node that has not applied them yet */
    HTTP_SCRAPE_MAX_DELETES = 1000,

    HTTP_ACCESS_LINES_MAX = 1000, /* lines of the access log per second */

    /* Memory that belongs to a connection: its request can always use it, and it is kept for the next one. */
    HTTP_KEPT_BYTES = 16 * 1024,
    /* The most memory for one request, for each MiB of `http.max_message_bytes`. It holds the largest body with its
     * commands, or two pages whose JSON has six bytes for each byte of payload. */
    HTTP_BUDGET_BYTES = 20 * 1024 * 1024,
    HTTP_SMALL_REQUEST_BYTES = 512 * 1024, /* requests that need more must leave memory for those that need less */
    /* When other nodes have sent this much for the calls of one wait, further answers are postponed (request.h). */
    HTTP_ANSWER_BYTES_AT_ONCE = 2 * 1024 * 1024,
    HTTP_INTEREST_BYTES = 120, /* what server/watch.c allocates for each channel or slot that a reader waits for */
    /* Connections and memory that only operators (enum caller_kind) can use, in addition to those of clients. */
    HTTP_OPERATOR_CONNECTIONS = 64,
    HTTP_OPERATOR_BYTES = 64 * 1024 * 1024,
    HTTP_ANONYMOUS_BYTES = 16 * 1024 * 1024, /* all the memory for requests without a token */
    /* The lobby of a listener (server/capacity.h) holds one connection for every HTTP_LOBBY_DIVISOR of its limit, and
     * at least HTTP_LOBBY_MIN. A connection is not closed to make room in its first HTTP_LOBBY_GRACE_MS. */
    HTTP_LOBBY_DIVISOR = 16,
    HTTP_LOBBY_MIN = 128,
    HTTP_LOBBY_GRACE_MS = 100,
    HTTP_MIN_IDLE_MS = 1000, /* only a connection that was idle this long is closed to make room for a new one */
    /* Clients that send a body or read a reply more slowly than this are disconnected, once they have used up the
     * body or reply timeout. */
    HTTP_MIN_BYTES_PER_S = 1024,
    HTTP_MIN_BYTES_PER_S_FULL = 16 * 1024, /* the same while all connections are in use */
    HTTP_MEMORY_PAUSE_MS = 20,             /* how long a stream pauses when memory is short */
};

/* Largest sequence number, and largest integer in requests and replies. */
#define HTTP_MAX_INTEGER ((uint64_t)INT64_MAX)

#define DELETE_JOBS_PREFIX "delete-" /* followed by 16 hex digits: the id of a job that deletes by a selector */

#endif
