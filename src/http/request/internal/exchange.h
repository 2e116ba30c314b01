/* SPDX-License-Identifier: Apache-2.0 */
/* A request with the state that its handlers do not see. The functions of request/ note here what a handler wants,
 * and the server acts on it. Thread: the connection's. */
#ifndef HTTP_EXCHANGE_H
#define HTTP_EXCHANGE_H

#include "http/request/internal/address_limits.h"
#include "http/request/internal/mailbox.h"
#include "http/request/request.h"

enum { EXCHANGE_MAGIC = 0x52455121 };

/* Kinds of mailbox items. */
enum { MAIL_ANSWERED, MAIL_WORKED, MAIL_ACCEPTED };

enum request_stage {
    REQUEST_NEW,
    REQUEST_BODY,
    REQUEST_DISCARD,
    REQUEST_WAITING,
    REQUEST_AWAY, /* its handler runs, or has run, on another thread than the event loop */
    REQUEST_REPLIED
};

enum { EXCHANGE_ANSWERS_MAX = 2 };

/* An answer from this node's store; see exchange_read_ahead. */
struct local_answer {
    struct msg_answer answer;
    struct why why;
    enum err err;
};

struct exchange {
    enum request_stage stage;
    const char *allow; /* methods of the path, for 405 and OPTIONS; otherwise NULL */
    bool is_head, is_pretty, must_close;
    bool has_written;                                         /* or may have: only its handlers can tell */
    bool wants_token, has_bad_token;                          /* for the header WWW-Authenticate */
    unsigned tokens_version;                                  /* of the tokens that were checked */
    struct kept *kept;                                        /* in arena; answers of other nodes, kept until the end */
    uint64_t kept_bytes, held_bytes;                          /* held: see server/inflight.h */
    uint64_t received_bytes, max_discarded_bytes, sent_bytes; /* of the bodies */

    /* waiting */
    bool waits; /* set by the request_wait functions, cleared before `next` runs */
    request_handler *next;
    atomic_uint open_calls;
    uint64_t wake_ms;                         /* or waiting until this time */
    uint64_t unseen_ms;                       /* request_wait_seen: when it was called first; 0: it was not */
    bool watches;                             /* also resume when one of the interests has changed */
    const struct request_interest *interests; /* borrowed */
    uint32_t interests_count;
    struct request_interest own_interest; /* of request_wait_applied */
    struct waiter *waiters;               /* these four belong to server/watch.c */
    uint64_t watch_bytes;
    struct heap_node deadline;
    struct list due_link;
    uint64_t away_ms; /* when a worker was given the request, then when the handler began there */
    bool needs_disk;  /* the next handler, or the next part of a stream, must run on a thread that may wait */
    bool is_away;     /* it runs on such a thread now */
    struct local_answer *answers; /* in arena: of the queries of req.call, for the next handler alone; or NULL */
    struct list wake_link;
    struct mailbox_item done; /* sent when all calls have ended, or a worker has */

    /* a reply of unknown length: see request_stream */
    request_stream_more *stream_more; /* NULL: the reply is req.out */
    bool has_part;                    /* a worker has called stream_more, which returned: */
    enum stream_next part_next;
    struct blob *part_answer; /* owned; memory of the current part, like `part` */
    size_t streamed;          /* bytes of req.out that were passed to the library */

    struct request req; /* everything from req.arena on stays for the next request */
    struct arena part;  /* what `more` of a stream read; released when it returns. Or request_scratch */
    struct buf body_buf;

    /* set by the server when the connection opens */
    unsigned magic;
    int listener;
    struct address *address; /* a reference */
    struct mailbox *mailbox; /* of the event loop */
    const uint64_t *turn_ms; /* when the current turn of the event loop began */
};

static inline struct exchange *exchange_of(const struct request *req)
{
    return CONTAINER_OF((struct request *)(uintptr_t)req, struct exchange, req);
}

void exchange_init(struct exchange *ex, struct http_shared *http); /* ex must be all zero */
void exchange_done(struct exchange *ex);
/* Prepares for a new request on this connection. */
void exchange_begin(struct exchange *ex, const char *target);
/* Frees memory that an idle connection should not keep. */
void exchange_end(struct exchange *ex);
/* Makes the request own the answers of other nodes. */
void exchange_keep_answers(struct exchange *ex);
/* Call this on the event loop when the calls have ended. Answers the queries of a single small READ from memory, for
 * request_answer. If that is not possible, and the next handler will read this node's store, sets needs_disk. */
void exchange_read_ahead(struct exchange *ex);
/* Returns the bytes in use for the body, the handler and the reply. */
uint64_t exchange_memory(const struct exchange *ex);
/* Frees everything except the reply and what the logs need. Call it when the reply is complete. */
void exchange_forget(struct exchange *ex);
/* Frees what a stream needed to write its current part. */
void exchange_end_part(struct exchange *ex);
/* Counts a waiting sync or stream. Returns false if there are too many, in all or from this address. */
bool exchange_count_reader(struct exchange *ex);
/* Returns a request to its loop. After that, it may end at any time. Thread: a worker's, or as request_end_call */
void exchange_give_back(struct exchange *ex, uint32_t kind);

#endif
