/* SPDX-License-Identifier: Apache-2.0 */
/* A lock-free queue through which other threads pass items to one event loop (the owner) and wake it. A push costs
 * one atomic exchange, and wakes the owner only if it sleeps. The owner watches `fd` with edge-triggered epoll and
 * never reads from it, because each write is an edge. Thread: any to pass items and to wake, otherwise the owner's. */
#ifndef HTTP_MAILBOX_H
#define HTTP_MAILBOX_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/why.h"

struct mailbox_item {
    struct mailbox_item *next; /* used by the mailbox */
    uint32_t kind;             /* defined by the user */
};

struct mailbox {
    _Atomic(struct mailbox_item *) newest;
    atomic_bool is_asleep;
    /* Number of items that other threads have yet to push. Each thread decrements it after its push. */
    atomic_uint expected_count;
    int fd; /* owned; -1: none */
};

/* Errors: ERR_IO  no file descriptor is available */
MUST_USE enum err mailbox_init(struct mailbox *mailbox, struct why *why);
void mailbox_done(struct mailbox *mailbox); /* does not free queued items */
/* Passes item to the owner of the mailbox. The caller must not use it afterwards. */
void mailbox_push(struct mailbox *mailbox, struct mailbox_item *item);
/* The two halves of mailbox_push, so that many items cost one wake-up. A sleeping owner does not see added items
 * until mailbox_wake_if_needed. */
void mailbox_add(struct mailbox *mailbox, struct mailbox_item *item);
void mailbox_wake_if_needed(struct mailbox *mailbox);
/* Ends the owner's current or next sleep, for example after setting a flag that it checks. */
void mailbox_wake(struct mailbox *mailbox);
/* Removes and returns all items, oldest first, or NULL. */
struct mailbox_item *mailbox_take(struct mailbox *mailbox);
bool mailbox_is_empty(const struct mailbox *mailbox);
/* Announces that the owner is about to wait for fd; call mailbox_mark_awake afterwards. Returns false if there are
 * items, in which case the owner must not block. */
bool mailbox_fall_asleep(struct mailbox *mailbox);

/* Announces that the owner no longer waits, so that other threads need not wake it. */
void mailbox_mark_awake(struct mailbox *mailbox);

#endif
