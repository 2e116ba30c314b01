/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: generates the load. Workers (threads with an event loop) own connections; each connection
 * has one request in progress. By default the next request follows the reply. At a fixed rate, requests have
 * scheduled times, and latency is measured from the scheduled time. So a stall of the server also counts for the
 * requests that it has delayed. */
#ifndef LOAD_LOAD_H
#define LOAD_LOAD_H

#include "base/list.h"
#include "load/chat.h"
#include "load/histogram.h"
#include "load/journal.h"
#include "load/options.h"

#include <stdatomic.h>
#include <sys/socket.h>

struct event;
struct event_base;
struct leaders;
struct load;
struct worker;
struct tls;
struct tls_session;

enum load_request_kind { LOAD_APPEND, LOAD_PAGE, LOAD_POINT, LOAD_DELETE };

/* What must be remembered about a request to evaluate its reply. */
struct load_request {
    enum load_request_kind kind;
    uint32_t channel, messages;
    uint64_t first_number;       /* LOAD_APPEND: number of the first message */
    uint64_t start_seq, end_seq; /* LOAD_DELETE: the range, both ends inclusive */
    bool is_repeatable;          /* repeating it does no harm */
    bool is_in_doubt;            /* an earlier attempt may have been applied: it got no reply, or status 500 or 504 */
};

enum connection_state { CONNECTION_CLOSED, CONNECTION_OPENING, CONNECTION_IDLE, CONNECTION_BUSY };

/* A socket to a target. While no client uses it, it waits in its worker's list for that target. */
struct link {
    size_t target;
    int fd;                                 /* owned */
    struct tls_session *session;            /* owned; NULL: plain */
    struct event *read_event, *write_event; /* owned */
    struct connection *user;                /* borrowed; NULL: the link is in worker->unused_links */
    struct list item;
};

struct connection {
    struct worker *worker; /* borrowed */
    uint32_t client;       /* index of this client among all clients of the run */
    enum connection_state state;
    struct link *link;     /* owned; NULL in the state CLOSED */
    size_t home;           /* the target for requests whose leader is unknown */
    size_t target;         /* the target of the current request */
    struct buf channel_id; /* owned; the channel in the path of the current request, or empty */
    struct buf out, in;    /* owned */
    size_t sent;
    struct load_request request;
    bool has_request; /* out holds a request without a reply */
    bool is_finished; /* no further requests */
    bool is_aside;    /* at a fixed rate: waits in worker->idle for the next scheduled request */
    uint64_t next_number;
    uint64_t planned_us, started_us, not_before_us;
    /* during the preload: the channel being filled, and the number of messages sent to it */
    uint64_t fill_channel, fill_done;
    struct rng *rng;            /* borrowed: the worker's */
    struct buf *body, *payload; /* borrowed: buffers of the worker */
};

struct load_counts {
    uint64_t requests, messages, deleted, refused, unknown, failed, broken, duplicates, unsent;
    struct histogram latency; /* microseconds; of successful requests */
};

struct load_target {
    struct sockaddr_storage address;
    socklen_t address_len;
    char host[280]; /* for the Host header */
    bool is_tls;
    char name[256]; /* host name that the server's certificate must have */
};

/* One run of the load generator. The preload, which stores the messages that a workload reads or deletes, is a
 * separate run. */
struct load {
    const struct bench_options *options; /* borrowed */
    const struct journal_head *head;     /* borrowed; describes the run: its id, and its channels */
    struct journal *journal;             /* borrowed; NULL: none */
    bool is_preload;
    struct chat chat;                  /* owned; used only by the workload `chat` */
    atomic_uint_fast64_t next_message; /* number of the next chat message */
    struct load_target *targets;       /* owned */
    struct tls *tls;                   /* owned; NULL: no target uses TLS */
    size_t targets_count;
    struct leaders *leaders;                /* owned by load_run; NULL: with one target, or with --no-hints */
    struct buf encoded_prefix;              /* owned; the prefix of channel ids, percent-encoded */
    atomic_uint_fast64_t *last_seqs;        /* borrowed; highest acknowledged seq of each channel */
    atomic_uint_fast64_t next_range, taken; /* taken: requests started, for --count */
    struct worker *workers;                 /* owned */
    /* Start of the warm-up, start of the measurement, and the time after which no request starts. end_us is 0 if the
     * run has no time limit. */
    uint64_t start_us, measure_us, end_us;
    atomic_bool is_stopping;
    atomic_uint_fast64_t progress_requests, progress_messages, progress_faults, progress_latency_us;
    atomic_flag has_sample;
    char sample[512]; /* the first unsuccessful reply */
};

MUST_USE enum err load_init(struct load *load, const struct bench_options *options, const struct journal_head *head,
                            struct journal *journal, atomic_uint_fast64_t *last_seqs, bool is_preload, struct why *why);
/* Runs the load to its end, or until *is_interrupted is set by a signal. *ret_counts is the sum over
 * all workers, *ret_seconds the measured time. next_numbers has a counter per client, which continues
 * from run to run. */
MUST_USE enum err load_run(struct load *load, uint64_t *next_numbers, const volatile int *is_interrupted,
                           struct load_counts *ret_counts, double *ret_seconds, struct why *why);
void load_done(struct load *load);

/* ---- request.c ---------------------------------------------------------------------------------- */

/* Writes the next request to connection->out, and chooses connection->target for it. False if this client has none
 * left. */
bool load_next_request(struct load *load, struct connection *connection);
/* load_take_answer evaluates the reply to the connection's request; status 0 means that none arrived. It appends the
 * events for the run's journal (journal.h) to `lines`, and adds to *ret_messages and *ret_duplicates. */
enum load_outcome { LOAD_GOOD, LOAD_REFUSED, LOAD_UNKNOWN, LOAD_FAILED };
enum load_outcome load_take_answer(struct load *load, struct connection *connection, int status, struct bytes body,
                                   struct buf *lines, uint64_t *ret_messages, uint64_t *ret_duplicates);

#endif
