/* SPDX-License-Identifier: Apache-2.0 */
/* Notifies other threads that calls have ended or that slots have applied entries. Each slot also publishes its
 * applied index. The listener of node_set_listener is called once for everything that has happened since the loop last
 * waited. */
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
    /* owned; two per slot, local and remote (place_of): 1 + the index of its item in `notifications`; 0: none */
    uint32_t *places;
};

void notifications_new(struct node *node)
{
    node->notifier = alloc_zero(sizeof(*node->notifier));
    mutex_init(&node->notifier->lock);
    node->notifier->notifications = alloc_array(2 * (size_t)node->groups_count, sizeof(*node->notifier->notifications));
    node->notifier->places = alloc_array(2 * (size_t)node->groups_count, sizeof(*node->notifier->places));
}

void notifications_free(struct node *node)
{
    mutex_done(&node->notifier->lock);
    free(node->notifier->notifications);
    free(node->notifier->places);
    free(node->notifier);
}

/* Returns the item of `places` for the slot and origin (local or remote) of a notification. */
static uint32_t *place_of(struct notifier *notifier, struct node_notification notification)
{
    return &notifier->places[2 * notification.slot + notification.is_remote];
}

void notifications_add(struct node *node, struct node_notification notification)
{
    struct notifier *notifier = node->notifier;
    uint32_t *place = place_of(notifier, notification);
    if (*place == 0) {
        notifier->notifications[notifier->notifications_count++] = notification;
        *place = notifier->notifications_count;
    }

    /* Merge the range into the one that is already queued for the slot. */
    struct node_notification *queued = &notifier->notifications[*place - 1];
    queued->after = MIN(queued->after, notification.after);
    queued->through = notification.through;
}

void notifications_applied(struct group *group)
{
    uint64_t before = atomic_exchange(&group->published_applied, group->applied);
    notifications_add(group->node, (struct node_notification){group->slot, before, .through = group->applied});
}

void notifications_installed(struct group *group)
{
    atomic_store(&group->published_applied, group->applied);
    notifications_add(group->node, (struct node_notification){group->slot, .after = 0, .through = group->applied});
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

    mutex_lock(&notifier->lock);
    if (notifier->on_notification != NULL)
        notifier->on_notification(notifier->arg, notifier->notifications, notifier->notifications_count);
    mutex_unlock(&notifier->lock);

    notifier->has_ended_call = false;
    while (notifier->notifications_count > 0)
        *place_of(notifier, notifier->notifications[--notifier->notifications_count]) = 0;
}

bool node_visit_changed(struct node *node, struct node_notification notification, msg_on_changed *on_changed, void *arg)
{
    return notification.is_remote ? subscriptions_visit(node, notification, on_changed, arg)
                                  : msg_visit_changed(node->msg, notification.slot, notification.after,
                                                      notification.through, on_changed, arg);
}

/* Callback for node_visit_changed: sets the channel hash at arg to 0 if that channel has changed. */
static void clear_if_changed(void *arg, uint64_t channel, uint64_t index)
{
    uint64_t *wanted = arg;
    (void)index;
    if (*wanted == channel)
        *wanted = 0;
}

/* Returns whether the entries of `notification` may have changed the channel. channel 0 stands for any channel. */
static bool may_have(struct node *node, struct node_notification notification, uint64_t channel)
{
    return notification.through > notification.after &&
           (channel == 0 || !node_visit_changed(node, notification, clear_if_changed, &channel) || channel == 0);
}

bool node_has_changed(struct node *node, uint32_t slot, uint64_t channel, uint64_t index)
{
    if (may_have(node, (struct node_notification){slot, index, .through = node_applied_index(node, slot)}, channel))
        return true;

    /* If the replica here cannot be read, the changes that another node has reported count too. */
    return !replica_may(node_group(node, slot), REPLICA_READ) &&
           may_have(node, (struct node_notification){slot, index, subscriptions_heard(node, slot), .is_remote = true},
                    channel);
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
    return slot >= node->groups_count
               ? 0
               : atomic_load_explicit(&node->groups[slot].published_applied, memory_order_acquire);
}
