/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg: retention rules, the ttl index, and notifications. A notification tells the leader,
 * through msg_take_due, that a channel is *due*: it must be checked for expired messages.
 * Thread: the disk thread, except rules_read and own_limits. */
#ifndef MSG_APPLY_EXPIRY_H
#define MSG_APPLY_EXPIRY_H

#include "msg/apply/state.h"

/* Reads the retention rules and legal holds of a slot into arena. If the slot has none, *ret is empty. If snapshot is
 * NULL, reads the current state. */
MUST_USE enum err rules_read(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                             struct arena *arena, struct retention_rules *ret, struct why *why);
/* Reads the stored retention rules and legal holds into slot->rules. */
MUST_USE enum err rules_load(struct msg *msg, struct slot *slot, struct why *why);
void rules_apply(struct msg *msg, struct slot *slot, const struct entry *entry);
MUST_USE enum err drop_ttls_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why);
/* Brings the heads of the command's channels into the cache. names_absent_channel in msg.c needs them. */
MUST_USE enum err drop_ttls_cache_heads(struct msg *msg, struct slot *slot, const struct command_drop_ttls *drop,
                                        struct why *why);

/* Returns the retention limits that the channel row itself stores. */
struct channel_limits own_limits(const struct row_channel *row);
bool has_own_limits(const struct row_channel *row);
/* Returns the log index at which the channel's limits were last set or removed; 0: never, or before level 2. */
uint64_t own_limits_index(const struct row_channel *row);

/* Returns the limits that apply to a channel, from its own and from the rules of the slot. */
struct retention limits_in_force(const struct slot *slot, const struct head *head);

/* Makes sure that a new message will expire on time. Adds the message to the ttl index if it has a ttl, and tells the
 * retention scheduler if the channel may now need an earlier check. `head` must already include the message. */
void expiry_add_message(struct msg *msg, const struct slot *slot, const struct head *head, uint64_t seq,
                        const struct row_message *row);
/* The same for a stored message whose ttl has become shorter. Call head_begin_change first. */
void expiry_add_ttl(struct msg *msg, const struct slot *slot, struct head *head, uint64_t seq,
                    const struct row_message *row);
/* Stores the channel's idle gap, if a message or hole with this timestamp ends one. Call it before `head` includes that. */
void expiry_end_idleness(struct msg *msg, struct slot *slot, struct head *head, const struct entry *entry,
                         uint64_t timestamp_ms);
/* Notifies the leader that the channel is due for a check now. An empty id stands for all channels of the slot. */
void expiry_request_check(struct msg *msg, uint32_t slot, struct channel channel);
/* Passes the notifications of the open batch to msg_take_due. Call it after the batch was written. */
void expiry_publish(struct msg *msg);
void expiry_done(struct msg *msg);
struct lifetime lifetime_of(const struct retention_rules *rules, struct channel channel, const struct row_channel *row);

#endif
