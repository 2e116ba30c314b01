/* SPDX-License-Identifier: Apache-2.0 */
/* The mailbox of an event loop (mailbox.h): a lock-free stack, reversed when it is taken, and an eventfd. */
#include "http/request/internal/mailbox.h"

#include <errno.h>
#include <stddef.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/check.h"

enum err mailbox_init(struct mailbox *mailbox, struct why *why)
{
    atomic_init(&mailbox->newest, NULL);
    atomic_init(&mailbox->is_asleep, false);
    mailbox->fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    if (mailbox->fd < 0)
        return why_set(why, ERR_IO, "cannot create an event descriptor: %s", strerror(errno));
    return OK;
}

void mailbox_done(struct mailbox *mailbox)
{
    if (mailbox->fd >= 0)
        close(mailbox->fd);
    mailbox->fd = -1;
}

void mailbox_wake(struct mailbox *mailbox)
{
    uint64_t one = 1;
    /* The write can only fail if the counter is full, after 2^64 writes. */
    ssize_t written = write(mailbox->fd, &one, sizeof(one));
    assert(written == (ssize_t)sizeof(one));
}

void mailbox_add(struct mailbox *mailbox, struct mailbox_item *item)
{
    struct mailbox_item *newest = atomic_load_explicit(&mailbox->newest, memory_order_relaxed);
    do
        item->next = newest;
    while (!atomic_compare_exchange_weak(&mailbox->newest, &newest, item));
}

/* No wake-up can be lost. The producer adds items and then checks whether the owner sleeps. The owner announces its
 * sleep and then checks for items. With sequentially consistent atomics, at least one of them sees the other. */
void mailbox_wake_if_needed(struct mailbox *mailbox)
{
    if (!mailbox_is_empty(mailbox) && atomic_exchange(&mailbox->is_asleep, false))
        mailbox_wake(mailbox);
}

void mailbox_push(struct mailbox *mailbox, struct mailbox_item *item)
{
    mailbox_add(mailbox, item);
    mailbox_wake_if_needed(mailbox);
}

struct mailbox_item *mailbox_take(struct mailbox *mailbox)
{
    if (mailbox_is_empty(mailbox))
        return NULL;

    /* The stack has the newest item first, so reverse it. */
    struct mailbox_item *at = atomic_exchange(&mailbox->newest, NULL), *ret = NULL;
    while (at != NULL) {
        struct mailbox_item *older = at->next;
        at->next = ret;
        ret = at;
        at = older;
    }
    return ret;
}

bool mailbox_is_empty(const struct mailbox *mailbox)
{
    return atomic_load((_Atomic(struct mailbox_item *) *)(uintptr_t)&mailbox->newest) == NULL;
}

bool mailbox_fall_asleep(struct mailbox *mailbox)
{
    atomic_store(&mailbox->is_asleep, true);
    if (mailbox_is_empty(mailbox))
        return true;
    mailbox_mark_awake(mailbox);
    return false;
}

void mailbox_mark_awake(struct mailbox *mailbox)
{
    atomic_store_explicit(&mailbox->is_asleep, false, memory_order_relaxed);
}
