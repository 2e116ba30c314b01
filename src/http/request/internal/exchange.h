/* SPDX-License-Identifier: Apache-2.0 */
/* The server's state for a request, which handlers do not see. The functions of request/ record here what a handler
 * waits for. Thread: the connection's. */
#ifndef HTTP_EXCHANGE_H
#define HTTP_EXCHANGE_H

#include "http/request/internal/address_limits.h"
#include "http/request/internal/mailbox.h"
#include "http/request/request.h"
#include "sys/account.h"

enum { EXCHANGE_MAGIC = 0x52455121 };

/* Kinds of mailbox items: all calls of a request have ended; a pool's thread is done with it; a new connection. */
enum { MAIL_ANSWERED, MAIL_WORKED, MAIL_ACCEPTED };

enum request_stage {
    REQUEST_NEW,       /* its header block has not been checked yet */
    REQUEST_BODY,      /* its body is being collected */
    REQUEST_DISCARD,   /* it was refused, and its body is read and thrown away */
    REQUEST_WAITING,   /* a handler waits for calls, for a change or for a time */
    REQUEST_ON_WORKER, /* its handler runs, or has run, on another thread than the event loop */
    REQUEST_REPLIED    /* its reply or stream is being sent */
};

/* Who has sent a request. This decides which connections and memory it can use. */
enum caller_kind {
    CALLER_CLIENT,
    CALLER_OPERATOR, /* its token has the role `admin` or `metrics` */
    CALLER_ANONYMOUS /* it has no valid token */
};

enum { EXCHANGE_ANSWERS_MAX = 2 };

/* An answer from this node's store; see exchange_try_cache. */
struct local_answer {
    struct msg_answer answer;
    struct why why;
    enum err err;
};

struct exchange {
    enum request_stage stage;
    enum caller_kind caller_kind; /* set once, when the header block has been read */
    struct bytes static_body;     /* the body of the reply in place of req.out, if it is not empty */
    const char *allow;            /* methods of the path, for 405 and OPTIONS; otherwise NULL */
    bool is_head, is_pretty, must_close;
    /* A call that may change data was started. The server must then not replace the reply by a 503, because the write
     * may have happened. */
    bool has_written;
    uint32_t abandoned_calls;        /* how many of req.calls the node has refused because the client had hung up */
    bool is_exempt;                  /* the budget refuses nothing; server/exchange.c decides that */
    bool wants_token, has_bad_token; /* for the header WWW-Authenticate */
    unsigned tokens_version;         /* access->version when the token was checked */
    struct remote_answer *remote_answers;                     /* in `answers`; those of other nodes */
    uint64_t received_bytes, max_discarded_bytes, sent_bytes; /* of the bodies */

    /* memory, in bytes */
    uint64_t remote_answers_bytes; /* charged for the answers of other nodes to READ calls */
    uint64_t new_answers_bytes;    /* the part of it that has arrived during this wait */
    uint64_t wait_bytes;           /* charged until this wait ends: for commands, interests and other answers */
    uint64_t reserved_bytes;       /* see request_reserve */
    uint64_t refused_bytes;        /* the total that the budget last asked for in vain; a stream waits for that much */

    /* waiting */
    bool wants_to_wait; /* set by the request_wait functions, cleared before next_handler runs */
    request_handler *next_handler;
    atomic_uint open_calls;
    /* monotonic time at which the wait ends; 0: the request waits for calls */
    uint64_t wake_ms;
    uint64_t first_poll_ms;                   /* time of the first request_poll_again; 0: none */
    bool wakes_on_change;                     /* the wait also ends when a channel or slot in `interests` changes */
    const struct request_interest *interests; /* borrowed */
    uint32_t interests_count;
    struct request_interest own_interest; /* storage for request_wait_applied */
    struct waiter *waiters;               /* these three belong to server/watch.c */
    struct heap_node deadline;
    struct list due_link;
    uint64_t worker_since_ms; /* when the request was queued for a pool; later, when its thread began */
    bool needs_disk;          /* the next handler, or the next part of a stream, must run on a disk-read thread */
    bool is_on_worker;        /* the handler is running on a thread of either pool now */
    /* in `answers`: those that exchange_try_cache has read for req.call, valid only for the next handler; or NULL */
    struct local_answer *cached_answers;
    struct list wake_link;
    struct mailbox_item mail; /* sent to the loop when all calls have ended, or a pool's thread is done */

    /* a reply of unknown length: see request_stream */
    request_stream_more *stream_more; /* NULL: the reply is req.out */
    bool has_part;                    /* a pool's thread has called stream_more; part_next is the result */
    enum stream_next part_next;
    struct blob *part_answer; /* owned; another node's answer for the current part of the stream */
    size_t streamed;          /* bytes of req.out that were passed to libmicrohttpd */

    struct request req;   /* everything from req.arena on stays for the next request */
    struct arena scratch; /* memory for the current part of a stream; in other requests, for request_scratch */
    struct arena answers; /* for request_answer */
    struct buf body_buf;
    struct budget budget; /* of all the arenas and buffers */

    /* set by the server when the connection opens */
    unsigned magic;
    int listener;
    enum account account;    /* of the client. All are trusted if the node has tokens, or trusts its network */
    struct address *address; /* usage of the client's address; holds a reference */
    struct mailbox *mailbox; /* of the event loop */
    const uint64_t *turn_ms; /* when the current turn of the event loop began */
};

static inline struct exchange *exchange_of(const struct request *req)
{
    return CONTAINER_OF((struct request *)(uintptr_t)req, struct exchange, req);
}

void exchange_init(struct exchange *ex, struct http_shared *http); /* ex must be all zero */
void exchange_done(struct exchange *ex);
/* Prepares for a new request on this connection. `target` is the URL in its request line, and is copied. */
void exchange_begin(struct exchange *ex, const char *target);
/* Cleans up after a request. Runs the handler's cleanup function, req.on_end, and frees large buffers. Small ones are
 * kept for the connection's next request. */
void exchange_end(struct exchange *ex);
/* Takes ownership of the answers that other nodes sent for the READ calls, until the request ends. */
void exchange_keep_remote_answers(struct exchange *ex);
/* Frees the answer that another node has sent for a READ call, if there is one. Answers normally stay until the request
 * ends; a request that reads many times calls this so that they do not pile up. */
void exchange_free_answer(struct exchange *ex, struct node_call *call);
/* Decides whether the request's next handler can stay on the event loop. Call it there when the calls have ended.
 *
 * A handler that reads this node's store may have to wait for the disk, so this function sets ex->needs_disk, which
 * sends the handler to a disk-read thread. But small queries are first tried on the cache, which is what RocksDB has in
 * memory. If that answers them all, the handler stays on the event loop, and gets the results from
 * ex->cached_answers. */
void exchange_try_cache(struct exchange *ex);
/* Frees all answers to the request's queries. */
void exchange_free_answers(struct exchange *ex);
/* Charges the budget for the answer of a call that has just ended. Drops the answer of a READ, and fails the call, if
 * it is refused or postponed (request_is_postponed). Thread: the node's loop, while the request waits */
void exchange_charge_answer(struct exchange *ex, struct node_call *call);
/* Charges the budget for memory that is in use until the next wait has ended. */
void exchange_charge_wait(struct exchange *ex, uint64_t bytes);
/* Call this before a handler or the next part of a stream. */
void exchange_end_wait(struct exchange *ex);
/* Frees the request's memory, except for the reply and what the access log and the audit log need. Call it when the
 * reply is complete. */
void exchange_free_all_but_reply(struct exchange *ex);
/* Frees what a stream needed to write its current part. */
void exchange_end_part(struct exchange *ex);
/* Counts the request as a reader until exchange_end. Returns false if there are too many, in total or from this
 * address. */
bool exchange_count_reader(struct exchange *ex);
/* Passes a request back to its event loop, as a mailbox item of the kind MAIL_ANSWERED or MAIL_WORKED. The request may
 * be freed at any time afterwards. Thread: a pool's, or the one that ends the last call */
void exchange_give_back(struct exchange *ex, uint32_t kind);

#endif
