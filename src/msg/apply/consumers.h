/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg: the value CONSUMERS of a slot. */
#ifndef MSG_APPLY_CONSUMERS_H
#define MSG_APPLY_CONSUMERS_H

#include "msg/apply/state.h"

struct consumers {
    struct consumer_state *items; /* in the arena, with room for one more; ascending by name */
    uint32_t count;
    uint64_t run_after, run_last; /* the entries after run_after, through run_last, all changed only this value */
    struct bytes stored;          /* in the arena; empty: the slot has never had a consumer */
};

/* snapshot NULL: the newest rows. Errors: ERR_CORRUPT, ERR_DISK_FAILED. Thread: any */
MUST_USE enum err consumers_read(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                 struct arena *arena, struct consumers *ret, struct why *why);
MUST_USE enum err consumer_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why);

#endif
