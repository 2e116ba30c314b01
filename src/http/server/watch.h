/* SPDX-License-Identifier: Apache-2.0 */
/* The readers of one event loop that wait for changes, such as tails and long polls. The node reports applied
 * entries with watch_notify, and the loop resumes the affected readers with watch_end_due_waits. Thread: the loop's,
 * except for watch_notify. */
#ifndef HTTP_WATCH_H
#define HTTP_WATCH_H

#include "http/request/internal/exchange.h"

struct watch {
    struct http_shared *http; /* borrowed */
    struct list readers;      /* all waiting exchanges, linked by wake_link */
    struct heap deadlines;    /* the wake_ms of all readers */
    /* version of the access tokens at the last watch_end_due_waits; if it changes, the readers' tokens are checked
     * again */
    unsigned tokens_version;
    uint64_t checked_ms;         /* when watch_end_due_waits last checked the deadlines and `due` */
    atomic_bool has_due;         /* `due` may have readers; can be read without the lock */
    struct mutex lock;           /* protects the following, and due_link of the readers */
    struct map *topics;          /* owned; a topic (watch.c) holds the readers that wait for one channel or one slot */
    struct list *topics_by_slot; /* owned; for each slot, its own topic and those of its channels */
    struct list due;             /* readers to resume in the next watch_end_due_waits */
};

/* Sets up the watch of one event loop, without readers. */
void watch_init(struct watch *watch, struct http_shared *http);
void watch_done(struct watch *watch); /* no reader may be waiting */
/* Adds a reader, which waits until a channel or slot in ex->interests changes, or until ex->wake_ms. */
void watch_add(struct watch *watch, struct exchange *ex);
/* Marks a reader as due: the next watch_end_due_waits ends its wait. */
void watch_mark_due(struct watch *watch, struct exchange *ex);
/* Whether ex is a waiting reader. Every such reader is in the heap of deadlines. */
static inline bool watch_is_waiting(const struct exchange *ex)
{
    return ex->deadline.position != 0;
}
bool watch_is_empty(const struct watch *watch);
/* The node calls this when it has applied log entries. Marks as due the readers that wait for the changed channels or
 * slots. Returns true if the caller must wake the event loop, which then resumes them. Thread: the node's */
bool watch_notify(struct watch *watch, const struct node_notification *notifications, uint32_t count);
/* Ends the wait of each reader whose data has changed, whose token must be checked again, or whose time is up, and
 * calls on_due for it. Ends all waits if the server is stopping. */
void watch_end_due_waits(struct watch *watch, uint64_t now_ms, void (*on_due)(struct exchange *ex));
/* Returns the earlier of next_ms (0: never) and the time when watch_end_due_waits must run next. */
uint64_t watch_next_ms(struct watch *watch, uint64_t next_ms);

#endif
