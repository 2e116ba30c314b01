/* SPDX-License-Identifier: Apache-2.0 */
/* Notifies other threads that calls have ended or that slots have applied log entries, so that they can wake the
 * clients that wait for that.
 *
 * A *notification* says that a slot has applied the entries with a log index in (after, through]. It is local if this
 * node has applied them, and remote if another node has reported them (subscriptions.c). Notifications are queued, at
 * most one local and one remote for each slot. The listener of node_set_listener is called once for everything that has
 * happened since the loop last waited. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/notifications/notifications.h"
#include "node/notifications/subscriptions.h"
#include "node/state/node_state.h"

struct notifier {
    struct mutex lock; /* held while on_notification runs, so that no call begins after node_set_listener(NULL) */
    node_listener *on_notification;
    void *arg;
    /* Collected since the listener was last called. Thread: loop */
    bool has_ended_call;
    struct node_notification *notifications; /* owned; at most one local and one remote item per slot */
    uint32_t notifications_count;
    /* owned; two per slot, local and remote (position_of): 1 + the index of its item in `notifications`; 0: none */
    uint32_t *positions;
};

void notifications_new(struct node *node)
{
    node->notifier = alloc_zero(sizeof(*node->notifier));
    mutex_init(&node->notifier->lock);

    size_t max = 2 * (size_t)node->groups_count; /* a local and a remote notification for each slot */
    node->notifier->notifications = alloc_array(max, sizeof(*node->notifier->notifications));
    node->notifier->positions = alloc_array(max, sizeof(*node->notifier->positions));
}

void notifications_free(struct node *node)
{
    mutex_done(&node->notifier->lock);
    free(node->notifier->notifications);
    free(node->notifier->positions);
    free(node->notifier);
}

static uint32_t *position_of(struct notifier *notifier, struct node_notification notification)
{
    return &notifier->positions[2 * notification.slot + notification.is_remote];
}

void notifications_add(struct node *node, struct node_notification notification)
{
    struct notifier *notifier = node->notifier;

    uint32_t *position = position_of(notifier, notification);
    if (*position == 0) {
        notifier->notifications[notifier->notifications_count++] = notification;
        *position = notifier->notifications_count;
    }

    /* Extend the queued range by the new one: (3, 5] and (5, 8] become (3, 8]. MIN is needed because a replica whose
     * rows were replaced reports all its entries again: (3, 5] and (0, 8] become (0, 8]. If the notification was
     * appended above, nothing changes here. */
    struct node_notification *queued = &notifier->notifications[*position - 1];
    queued->after = MIN(queued->after, notification.after);
    queued->through = notification.through;
}

void notifications_applied(struct group *group)
{
    uint64_t before = atomic_exchange(&group->published_applied, group->applied);
    notifications_add(group->node,
                      (struct node_notification){.slot = group->slot, .after = before, .through = group->applied});
}

void notifications_installed(struct group *group)
{
    atomic_store(&group->published_applied, group->applied);
    notifications_add(group->node,
                      (struct node_notification){.slot = group->slot, .after = 0, .through = group->applied});
}

void notifications_call_ended(struct node *node)
{
    node->notifier->has_ended_call = true;
}

void node_notify_listener(struct node *node)
{
    struct notifier *notifier = node->notifier;
    if (notifier->notifications_count == 0 && !notifier->has_ended_call)
        return;

    /* The lock keeps other threads from changing the listener. Only this thread uses the queue. */
    mutex_lock(&notifier->lock);
    if (notifier->on_notification != NULL)
        notifier->on_notification(notifier->arg, notifier->notifications, notifier->notifications_count);
    mutex_unlock(&notifier->lock);

    notifier->has_ended_call = false;
    for (uint32_t i = 0; i < notifier->notifications_count; i++)
        *position_of(notifier, notifier->notifications[i]) = 0;
    notifier->notifications_count = 0;
}

bool node_visit_changed(struct node *node, struct node_notification notification, msg_on_changed *on_changed, void *arg)
{
    if (notification.is_remote)
        return subscriptions_visit(node, notification, on_changed, arg);
    return msg_visit_changed(node->msg, notification.slot, notification.after, notification.through, on_changed, arg);
}

struct wanted_channel {
    uint64_t channel; /* a channel_hash */
    bool is_found;
};

static void match_channel(void *arg, uint64_t channel, uint64_t index)
{
    struct wanted_channel *wanted = arg;
    (void)index;
    if (wanted->channel == channel)
        wanted->is_found = true;
}

/* Returns whether the entries of `notification` may have changed the channel with this hash. That is assumed if
 * their changes are no longer known. The hash 0 stands for any channel. */
static bool may_have_changed(struct node *node, struct node_notification notification, uint64_t wanted_hash)
{
    if (notification.through <= notification.after)
        return false;
    if (wanted_hash == 0)
        return true;

    struct wanted_channel wanted = {.channel = wanted_hash};
    bool are_changes_known = node_visit_changed(node, notification, match_channel, &wanted);
    return wanted.is_found || !are_changes_known;
}

bool node_has_changed(struct node *node, uint32_t slot, uint64_t channel, uint64_t index)
{
    const struct node_notification local = {.slot = slot, .after = index, .through = node_applied_index(node, slot)};
    if (may_have_changed(node, local, channel))
        return true;
    if (replica_may(node_group(node, slot), REPLICA_READ))
        return false;

    /* The replica here cannot be read, so the changes that another node has reported count too. */
    const struct node_notification remote = {
        .slot = slot, .after = index, .through = subscriptions_heard_index(node, slot), .is_remote = true};
    return may_have_changed(node, remote, channel);
}

void node_set_listener(struct node *node, node_listener *on_notification, void *arg)
{
    struct notifier *notifier = node->notifier;
    mutex_lock(&notifier->lock);
    notifier->on_notification = on_notification;
    notifier->arg = arg;
    mutex_unlock(&notifier->lock);
}

uint64_t node_applied_index(struct node *node, uint32_t slot)
{
    if (slot >= node->groups_count)
        return 0;
    return atomic_load_explicit(&node->groups[slot].published_applied, memory_order_acquire);
}
