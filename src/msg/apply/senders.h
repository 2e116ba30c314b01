/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg: removes the user rows of senders who have no message left in a channel (senders.c). The
 * functions that read return the errors of the store. Thread: as state.h; those without a struct msg: any. */
#ifndef MSG_APPLY_SENDERS_H
#define MSG_APPLY_SENDERS_H

#include "msg/apply/state.h"

/* Limits on the messages that a channel has received since the leader read it. Above them, a command does not read
 * these messages, and changes no row. All replicas must use the same values. */
enum { SENDERS_TAIL_MAX = 10000, SENDERS_TAIL_MAX_BYTES = 16 << 20 };

/* Whether the row of this user stays as long as the channel, because the channel's id contains the name. */
bool sender_is_in_id(struct channel channel, struct bytes from_uid);
/* Computes which idle user rows of a channel may be removed: those whose idle_index is at most *ret (0: none).
 *
 * A row is needed until the deletes of the user's messages have (1) left the delete log, and (2) been purged on all
 * nodes. Any delete in the channel before the row's idle_index can be one of them.
 * `state` must belong to the same snapshot as `rows`. */
MUST_USE enum err senders_find_removable(struct channel_rows rows, const struct slot_state *state, uint64_t *ret);

/* Applies DROP_SENDERS. */
MUST_USE enum err drop_senders_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why);
/* Reads the rows that drop_senders_apply would read. */
MUST_USE enum err drop_senders_check(struct msg *reader, struct slot *slot, const struct command_drop_senders *command,
                                     struct why *why);

#endif
