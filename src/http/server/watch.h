/* SPDX-License-Identifier: Apache-2.0 */
/* The readers of one event loop that wait for changes. Thread: the loop's, except for watch_notify. */
#ifndef HTTP_WATCH_H
#define HTTP_WATCH_H

#include "http/request/internal/exchange.h"

struct watch {
    struct http_shared *http; /* borrowed */
    struct list readers;      /* by wake_link */
    struct heap deadlines;    /* of all readers */
    unsigned tokens_version;  /* at the last walk */
    uint64_t walked_ms;
    atomic_bool has_due;
    struct mutex lock;  /* protects the following, and due_link of the readers */
    struct map *topics; /* owned; what readers wait for */
    struct list *slots; /* owned; the topics of each slot */
    struct list due;    /* readers that have news */
};

void watch_init(struct watch *watch, struct http_shared *http);
void watch_done(struct watch *watch); /* it must be empty */
/* Waits as described by ex->interests and wake_ms. */
void watch_add(struct watch *watch, struct exchange *ex);
/* Ends the wait of a reader in the next walk. */
void watch_hurry(struct watch *watch, struct exchange *ex);
static inline bool watch_has(const struct exchange *ex)
{
    return ex->deadline.place != 0;
}
bool watch_is_empty(const struct watch *watch);
/* Reports applied entries. Returns true if the loop must be woken. Thread: the node's */
bool watch_notify(struct watch *watch, const struct node_news *news, uint32_t count);
/* Calls on_due for each reader that has news, an outdated token or no time left, and for all of them if the server is
 * stopping. */
void watch_walk(struct watch *watch, uint64_t now_ms, void (*on_due)(struct exchange *ex));
/* Returns the earlier of next_ms (0: never) and the time of the next walk. */
uint64_t watch_next_ms(struct watch *watch, uint64_t next_ms);

#endif
