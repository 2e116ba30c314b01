/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg: rules, the index of ttls, and the changes that msg_take_due reports.
 * Thread: the apply thread, except rules_read and own_limits. */
#ifndef MSG_APPLY_EXPIRY_H
#define MSG_APPLY_EXPIRY_H

#include "msg/apply/state.h"

/* *ret is in arena. */
MUST_USE enum err rules_read(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                             struct arena *arena, struct retention_rules *ret, struct why *why);
void rules_apply(struct msg *msg, struct slot *slot, const struct entry *entry);
void drop_ttls_apply(struct msg *msg, const struct slot *slot, const struct entry *entry);

struct retention own_limits(const struct row_channel *row);
struct retention limits_in_force(const struct slot *slot, const struct head *head);

/* Call it when the head includes the new message. */
void expiry_add_message(struct msg *msg, const struct slot *slot, const struct head *head, uint64_t seq,
                        const struct row_message *row);
void expiry_look_again(struct msg *msg, uint32_t slot, struct channel channel);
void expiry_publish(struct msg *msg); /* the open batch is written */
void expiry_done(struct msg *msg);

#endif
