/* SPDX-License-Identifier: Apache-2.0 */
/* NOTIFICATION frames: subscriptions to slots, and the change notifications that answer them. A node without a readable
 * replica of a slot uses them to learn which of its waiting readers must read again. Thread: any. */
#ifndef WIRE_NOTIFICATION_H
#define WIRE_NOTIFICATION_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/why.h"
#include "raft/types.h"

enum { NOTIFICATION_CHANGES_MAX = 256 }; /* per slot and frame */

struct wire_change {
    uint64_t channel; /* channel_hash */
    raft_index index;
};

/* The changes in a slot's log entries (after, through]. In a subscription, `after` and `through` are equal: the last
 * log index that the subscriber knows. */
struct wire_slot_notification {
    slot_id slot;
    raft_index after, through;
    bool is_listed;                    /* `changes` is complete; if false, any channel may have changed */
    const struct wire_change *changes; /* in log order */
    uint32_t changes_count;
};

struct wire_notification {
    bool is_subscription; /* a subscription, which replaces the sender's previous one; if false, a notification */
    const struct wire_slot_notification *slots;
    uint32_t slots_count; /* at most SLOTS_MAX */
};

/* Appends the body of a NOTIFICATION frame. */
void notification_encode(struct buf *body, const struct wire_notification *notification);
/* The arrays are allocated in arena. Errors: ERR_BAD_FORMAT  invalid data: close the connection */
MUST_USE enum err notification_decode(struct bytes body, struct arena *arena, struct wire_notification *ret,
                                      struct why *why);

#endif
