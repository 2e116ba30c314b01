/* SPDX-License-Identifier: Apache-2.0 */
/* Wakes clients that wait on this node for changes that only other nodes can see.
 *
 * Normally a node sees the changes of a slot in its own replica. It then *follows* the slot: the replica is readable,
 * and gets new entries from a leader.
 *
 * A subscription names the last log index that the subscriber has heard of, and is repeated every second. The
 * subscriber accepts only notifications that continue from this index. So after a lost frame, a restart, a new leader
 * or a moved slot, the next subscription asks for what is missing.
 *
 * A replica that follows the slot answers every subscription, even if nothing has changed. While no answer comes,
 * the node also subscribes at the other replicas, one after the other. So it need not know why a node is silent.
 *
 * The node at which this node subscribes to a slot is the *publisher*, and the replica that it also asks while the
 * publisher is silent is the *fallback*. A change is the hash of a channel with the log index of an entry that has
 * changed it. A subscription keeps the latest changes in a ring buffer. */
#include "node/notifications/subscriptions.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "msg/msg.h"
#include "node/limits.h"
#include "node/notifications/notifications.h"
#include "node/state/node_state.h"
#include "wire/frame.h"
#include "wire/limits.h"
#include "wire/notification.h"

enum { FRAME_SLOTS = 128 };
static_assert(FRAME_SLOTS * (NOTIFICATION_CHANGES_MAX + 2) * 20 <= WIRE_NOTIFICATION_MAX_BYTES,
              "the notification must fit into a frame");

/* This node's subscription to one slot. */
struct subscription {
    atomic_uint_fast64_t wanted_until_ms; /* readers want notifications until this time. Thread: any */
    bool is_active;                       /* readers wait, and this node does not follow the slot */
    node_id publisher;                    /* the node that should send the notifications; 0: none */
    node_id fallback;                     /* another replica, asked until `publisher` answers; 0: none */
    uint64_t silent_since_ms;             /* when the last answer came, or the wait for one began */
    /* The loop changes these under the lock. Other nodes have reported the slot's changes up to the log index
     * heard_index. `ring` has all changes of the entries in (complete_after, heard_index]. */
    raft_index complete_after, heard_index;
    struct wire_change *ring; /* owned; change n is at n % NOTIFICATION_CHANGES_MAX. NULL until the first change */
    uint64_t added_count;     /* number of changes that were ever added to the ring */
};

/* Another node that has subscribed here. */
struct subscriber {
    node_id id;
    uint64_t until_ms; /* the subscription ends at this time, unless it is renewed */
    struct subscribed_slot {
        slot_id slot;
        raft_index notified_index; /* the subscriber knows the changes up to this log index */
        bool is_answer_attempted;  /* notify_subscriber has handled the slot since the subscription arrived */
    } *slots;                      /* owned */
    uint32_t slots_count;
};

struct subscriptions {
    struct mutex lock;
    struct subscription *slots;       /* owned; by slot */
    atomic_bool is_renewal_requested; /* subscribe in the next turn */
    uint64_t renewed_ms;
    struct subscriber subscribers[NODE_MEMBERS_MAX];
    uint32_t subscribers_count;
};

void subscriptions_new(struct node *node)
{
    node->subscriptions = alloc_zero(sizeof(*node->subscriptions));
    mutex_init(&node->subscriptions->lock);
    node->subscriptions->slots = alloc_array(node->groups_count, sizeof(*node->subscriptions->slots));
}

void subscriptions_free(struct node *node)
{
    struct subscriptions *all = node->subscriptions;
    for (uint32_t i = 0; i < node->groups_count; i++)
        free(all->slots[i].ring);
    for (uint32_t i = 0; i < all->subscribers_count; i++)
        free(all->subscribers[i].slots);

    mutex_done(&all->lock);
    free(all->slots);
    free(all);
}

/* Sends a NOTIFICATION frame, which carries either a subscription or notifications, unless it has no slots. Empties
 * *notification. If the frame is lost, the next subscription asks again. */
static void send_and_clear(struct node *node, node_id to, struct wire_notification *notification)
{
    struct buf body = BUF_INIT;
    if (notification->slots_count == 0)
        return;

    notification_encode(&body, notification);
    if (!node->world.send_frame(node->world.arg, to, FRAME_NOTIFICATION, buf_bytes(&body)))
        STAT_ADD(node, packets_dropped_total, 1);
    buf_done(&body);
    notification->slots_count = 0;
}

static bool follows(const struct group *group)
{
    return replica_may(group, REPLICA_READ) && node_peer_is_up(group->node, group->leader);
}

/* ---- this node subscribes -------------------------------------------------------------------- */

void node_subscribe(struct node *node, uint32_t slot, uint64_t until_ms)
{
    /* Raise wanted_until_ms, unless it is later than until_ms already. Retry if another thread has changed it
     * meanwhile. Raise it by NODE_SUBSCRIPTION_MS more than needed, so that the next callers can return without writing
     * to this shared variable. */
    atomic_uint_fast64_t *wanted = &node->subscriptions->slots[slot].wanted_until_ms;
    uint64_t old_until_ms = atomic_load(wanted);
    do {
        if (old_until_ms > until_ms)
            return;
    } while (!atomic_compare_exchange_weak(wanted, &old_until_ms, until_ms + NODE_SUBSCRIPTION_MS));

    /* The loop would notice a new subscription only at its next tick. Wake it now if the old one had expired, and the
     * reader depends on other nodes because the replica here cannot be read. */
    bool had_expired = old_until_ms <= node_now_us(node) / 1000;
    if (had_expired && !replica_may(node_group(node, slot), REPLICA_READ)) {
        atomic_store(&node->subscriptions->is_renewal_requested, true);
        node->world.wake(node->world.arg);
    }
}

/* Returns the next fallback: the replica with the next higher id after the current fallback, wrapping around. Skips
 * this node, the publisher and nodes that are down. Returns 0 if none is left. */
static node_id next_fallback(const struct group *group, const struct subscription *subscription)
{
    node_id first = 0;
    for (uint8_t i = 0; i < group->replica_set.count; i++) {
        node_id id = group->replica_set.ids[i]; /* the slot's replicas, in ascending order */
        if (id == group->node->options.id || id == subscription->publisher || !node_peer_is_up(group->node, id))
            continue;
        if (id > subscription->fallback)
            return id;
        if (first == 0)
            first = id;
    }
    return first;
}

/* Decides for each slot's subscription whether it is active, to which nodes it goes, and after which log index it
 * starts. It is active while readers wait for the slot and this node does not follow it. Returns whether a publisher or
 * a fallback has changed. */
static bool update_subscriptions(struct node *node)
{
    bool have_targets_changed = false;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct group *group = &node->groups[i];
        struct subscription *subscription = &node->subscriptions->slots[i];

        bool was_active = subscription->is_active;
        subscription->is_active = atomic_load(&subscription->wanted_until_ms) > node->now_ms && !follows(group);

        node_id publisher = subscription->is_active ? group_node_to_ask(group) : 0;
        have_targets_changed |= publisher != subscription->publisher;
        subscription->publisher = publisher;

        /* Measure how long an active subscription goes without an answer. Each time that the silence reaches the limit,
         * choose the next replica as the fallback. */
        if (!subscription->is_active || !was_active) {
            subscription->fallback = 0;
            subscription->silent_since_ms = node->now_ms;
        } else if (node->now_ms - subscription->silent_since_ms >= NODE_SUBSCRIPTION_SILENT_MS) {
            subscription->fallback = next_fallback(group, subscription);
            subscription->silent_since_ms = node->now_ms;
            have_targets_changed = true;
        }

        /* The subscription asks for the changes after heard_index. If this node has a readable replica, the entries up
         * to group->applied have already woken the readers, so skip those entries.
         *
         * The ring must hold every change after the log index complete_after. The skipped changes will never reach the
         * ring, so raise complete_after too. */
        if (subscription->is_active && replica_may(group, REPLICA_READ) && subscription->heard_index < group->applied) {
            mutex_lock(&node->subscriptions->lock);
            subscription->complete_after = subscription->heard_index = group->applied;
            mutex_unlock(&node->subscriptions->lock);
        }
    }
    return have_targets_changed;
}

/* Sends each peer one subscription, for all slots of which that peer is the publisher or the fallback. A subscription
 * has the format of a notification. For each slot it has an empty range at heard_index, which asks for the changes
 * after that index. */
static void send_subscriptions(struct node *node)
{
    struct wire_slot_notification *slots = arena_alloc(&node->scratch, node->groups_count * sizeof(*slots));
    node->subscriptions->renewed_ms = node->now_ms;

    for (uint32_t p = 0; p < node->peers_count; p++) {
        struct wire_notification notification = {.is_subscription = true, .slots = slots};
        for (slot_id i = 0; i < node->groups_count; i++) {
            const struct subscription *subscription = &node->subscriptions->slots[i];
            if (subscription->publisher == node->peers[p].member.id ||
                subscription->fallback == node->peers[p].member.id)
                slots[notification.slots_count++] = (struct wire_slot_notification){
                    .slot = i, .after = subscription->heard_index, .through = subscription->heard_index};
        }
        send_and_clear(node, node->peers[p].member.id, &notification);
    }
}

/* Adds a change to the subscription's ring. The caller holds the lock. */
static void add_change(struct subscription *subscription, struct wire_change change)
{
    if (subscription->ring == NULL)
        subscription->ring = alloc_array(NOTIFICATION_CHANGES_MAX, sizeof(*subscription->ring));

    /* In a full ring, the change replaces the oldest one. The ring then has all changes only above the log index of the
     * replaced one. An unused element has the index 0. */
    struct wire_change *oldest = &subscription->ring[subscription->added_count % NOTIFICATION_CHANGES_MAX];
    subscription->complete_after = MAX(subscription->complete_after, oldest->index);
    *oldest = change;
    subscription->added_count++;
}

/* Handles another node's notification for one slot: records which channels it reports as changed, and has their
 * readers woken. */
static void receive_notification(struct node *node, node_id from, const struct wire_slot_notification *notification)
{
    struct subscription *subscription = &node->subscriptions->slots[notification->slot];
    raft_index heard_before = subscription->heard_index;

    /* Any answer ends the silence. If it comes from the publisher, the fallback is not needed. */
    subscription->silent_since_ms = node->now_ms;
    if (from == subscription->publisher)
        subscription->fallback = 0;

    /* The notification covers the log indexes (after, through]. It must bring something new, and leave no gap. */
    if (!subscription->is_active || notification->through <= heard_before)
        return;
    if (notification->after > heard_before) { /* a frame was lost: subscribe again */
        atomic_store(&node->subscriptions->is_renewal_requested, true);
        return;
    }

    mutex_lock(&node->subscriptions->lock);
    for (uint32_t i = 0; i < notification->changes_count; i++)
        if (notification->changes[i].index > heard_before)
            add_change(subscription, notification->changes[i]);

    /* Without a list, any channel may have changed. Record that the ring lacks changes up to `through`, so that all
     * readers of the slot are woken. */
    if (!notification->is_listed)
        subscription->complete_after = notification->through;
    subscription->heard_index = notification->through;
    mutex_unlock(&node->subscriptions->lock);

    const struct node_notification changed = {
        .slot = notification->slot, .after = heard_before, .through = notification->through, .is_remote = true};
    notifications_add(node, changed);
}

raft_index subscriptions_heard_index(struct node *node, slot_id slot)
{
    mutex_lock(&node->subscriptions->lock);
    raft_index ret = node->subscriptions->slots[slot].heard_index;
    mutex_unlock(&node->subscriptions->lock);
    return ret;
}

bool subscriptions_visit(struct node *node, struct node_notification notification, msg_on_changed *on_changed,
                         void *arg)
{
    const struct subscription *subscription = &node->subscriptions->slots[notification.slot];
    mutex_lock(&node->subscriptions->lock);

    bool is_known = subscription->complete_after <= notification.after;

    /* Visit the changes with log indexes in (after, through], from the newest to the oldest. */
    uint64_t count = MIN(subscription->added_count, (uint64_t)NOTIFICATION_CHANGES_MAX);
    for (uint64_t age = 0; is_known && age < count; age++) {
        struct wire_change change =
            subscription->ring[(subscription->added_count - 1 - age) % NOTIFICATION_CHANGES_MAX];
        if (change.index <= notification.after)
            break;
        if (change.index <= notification.through)
            on_changed(arg, change.channel, change.index);
    }

    mutex_unlock(&node->subscriptions->lock);
    return is_known;
}

/* ---- other nodes subscribe ------------------------------------------------------------------- */

/* Records the subscription of the node `from`, replacing its previous one. */
static void receive_subscription(struct node *node, node_id from, const struct wire_notification *notification)
{
    struct subscriptions *all = node->subscriptions;
    uint32_t at = 0;

    /* Find the node's item in the array, or else the first free one. */
    while (at < all->subscribers_count && all->subscribers[at].id != from)
        at++;
    if (at == NODE_MEMBERS_MAX)
        return; /* the array is full of former members; their subscriptions will expire */
    if (at == all->subscribers_count)
        all->subscribers_count++;
    else
        free(all->subscribers[at].slots);

    struct subscribed_slot *slots = alloc_array(notification->slots_count, sizeof(*slots));
    for (uint32_t i = 0; i < notification->slots_count; i++)
        slots[i] = (struct subscribed_slot){.slot = notification->slots[i].slot,
                                            .notified_index = notification->slots[i].through,
                                            .is_answer_attempted = false};
    all->subscribers[at] = (struct subscriber){.id = from,
                                               .until_ms = node->now_ms + NODE_SUBSCRIPTION_MS,
                                               .slots = slots,
                                               .slots_count = notification->slots_count};
}

struct change_list {
    struct wire_change changes[NOTIFICATION_CHANGES_MAX];
    uint32_t count; /* all changes, including those that did not fit into the array */
};

static void list_change(void *arg, uint64_t channel, uint64_t index)
{
    struct change_list *list = arg;
    if (list->count < NOTIFICATION_CHANGES_MAX)
        list->changes[list->count] = (struct wire_change){channel, index};
    list->count++;
}

/* Returns a notification of the channels that the slot's entries after the log index `after` have changed. Its list of
 * changes is in the node's scratch arena, which is emptied after each turn. */
static struct wire_slot_notification notification_after(struct group *group, raft_index after)
{
    struct wire_slot_notification ret = {.slot = group->slot, .after = after, .through = group->applied};
    struct change_list list;
    list.count = 0; /* the array needs no initial values */

    ret.is_listed = msg_visit_changed(group->node->msg, group->slot, after, group->applied, list_change, &list) &&
                    list.count <= NOTIFICATION_CHANGES_MAX;
    ret.changes_count = ret.is_listed ? list.count : 0;

    struct bytes changes = bytes_of(list.changes, ret.changes_count * sizeof(*ret.changes));
    ret.changes = (const void *)arena_copy(&group->node->scratch, changes).data;
    return ret;
}

/* Notifies a subscriber of the entries that its slots have applied since its last notification, in frames of up to
 * FRAME_SLOTS slots. */
static void notify_subscriber(struct node *node, struct subscriber *subscriber)
{
    struct wire_slot_notification slots[FRAME_SLOTS];
    struct wire_notification notification = {.slots = slots};
    for (uint32_t i = 0; i < subscriber->slots_count; i++) {
        struct subscribed_slot *subscribed = &subscriber->slots[i];
        struct group *group = node_group(node, subscribed->slot);
        if (group->applied > subscribed->notified_index && replica_may(group, REPLICA_READ)) {
            slots[notification.slots_count++] = notification_after(group, subscribed->notified_index);
            subscribed->notified_index = group->applied;
        } else if (!subscribed->is_answer_attempted && follows(group)) {
            /* Nothing has changed. But the subscriber repeats its subscription every second, and turns to another
             * replica if it gets no answer. So answer once, with an empty list of changes. If this node does not follow
             * the slot, it would miss changes, so it stays silent and lets the subscriber turn elsewhere. */
            slots[notification.slots_count++] = (struct wire_slot_notification){.slot = subscribed->slot,
                                                                                .after = subscribed->notified_index,
                                                                                .through = subscribed->notified_index,
                                                                                .is_listed = true};
        }
        subscribed->is_answer_attempted = true;

        if (notification.slots_count == FRAME_SLOTS)
            send_and_clear(node, subscriber->id, &notification);
    }

    send_and_clear(node, subscriber->id, &notification);
}

/* ---- both directions ------------------------------------------------------------------------- */

enum err subscriptions_receive(struct node *node, node_id from, struct bytes body, struct why *why)
{
    struct wire_notification notification;
    enum err err = notification_decode(body, &node->scratch, &notification, why);
    if (err != OK || notification.slots_count == 0)
        return err;
    for (uint32_t i = 0; i < notification.slots_count; i++)
        if (notification.slots[i].slot >= node->groups_count)
            return why_set(why, ERR_BAD_FORMAT, "there is no slot %u", notification.slots[i].slot);

    if (notification.is_subscription)
        receive_subscription(node, from, &notification);
    else
        for (uint32_t i = 0; i < notification.slots_count; i++)
            receive_notification(node, from, &notification.slots[i]);
    return OK;
}

void subscriptions_turn(struct node *node, bool has_ticked)
{
    struct subscriptions *all = node->subscriptions;

    /* Send the subscriptions at regular intervals, and at once if a renewal was requested for a new reader or after a
     * lost frame. Also send them if a timer tick finds that the recipient of a subscription has changed, for example
     * because the slot has a new leader. */
    bool was_requested = atomic_exchange(&all->is_renewal_requested, false);
    bool is_due = was_requested || node->now_ms - all->renewed_ms >= NODE_SUBSCRIBE_EVERY_MS;
    if (is_due || has_ticked) {
        bool have_targets_changed = update_subscriptions(node);
        if (is_due || have_targets_changed)
            send_subscriptions(node);
    }

    /* Notify the subscribers, and remove those that have not renewed their subscription. Go backwards, because the
     * last subscriber takes the place of a removed one. */
    for (uint32_t i = all->subscribers_count; i-- > 0;) {
        if (node->now_ms < all->subscribers[i].until_ms) {
            notify_subscriber(node, &all->subscribers[i]);
        } else {
            free(all->subscribers[i].slots);
            all->subscribers[i] = all->subscribers[--all->subscribers_count];
        }
    }
}
