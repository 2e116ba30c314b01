/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Applies PROOF, which records in the slot what its leader has learned from all nodes: up to which log index they have
 * applied the log, and up to which they have purged its deletes.
 *
 * Both facts stay true: a replica that is added later gets its rows from one that has applied and purged that far. So the
 * values never go back, and whoever reads them need not ask any other node.
 */
#include "msg/apply/state.h"

static void raise_to(struct msg *msg, struct slot *slot, enum store_slot_key key, uint64_t *recorded, uint64_t index)
{
    if (index > *recorded)
        slot_put_index(msg, slot, key, recorded, index);
}

void proof_apply(struct msg *msg, struct slot *slot, const struct entry *entry)
{
    const struct command_proof *command = &entry->command->proof;
    struct msg_proven *proven = &slot->state.proven;
    if (command->applied < entry->index) { /* no leader can know more */
        raise_to(msg, slot, STORE_SLOT_APPLIED_EVERYWHERE, &proven->applied, command->applied);
        raise_to(msg, slot, STORE_SLOT_PURGED_EVERYWHERE, &proven->purged, command->purged);
    }
    if (entry->result != NULL)
        entry->result->proven = *proven;
}
