/* SPDX-License-Identifier: Apache-2.0 */
/* Applies PROOF, which records how far all nodes have applied the log and purged it (struct msg_proven).
 *
 * These facts stay true: a replica that is added later gets its rows from one that has applied and purged that far. So
 * the values never go back, and whoever reads them need not ask any other node. Each rise of `erased` or `purged` also
 * leaves a row with its time, which is the `purged_at` of the deletes that it newly covers. */
#include "msg/apply/proof.h"

#include "msg/apply/state.h"
#include "msg/jobs.h"

/* Sets the slot value `key` and its copy *recorded to `index`, if that is higher. */
static void raise_to(struct msg *msg, struct slot *slot, enum store_slot_key key, uint64_t *recorded, uint64_t index)
{
    if (index > *recorded)
        slot_put_index(msg, slot, key, recorded, index);
}

/* Writes a proof: all nodes have purged the deletes of `scope` up to the log index purged_index. */
static void put_proof(struct msg *msg, struct slot *slot, const struct entry *entry, enum purge_scope scope,
                      uint64_t purged_index)
{
    assert(purged_index < entry->index);
    const struct row_proof row = {.scope = (uint8_t)scope,
                                  .purged = purged_index,
                                  .log_index = entry->index,
                                  .time_ms = entry->command->time_ms,
                                  .replicas = entry->command->proof.replicas};
    slot_digest_add(slot, row_proof_hash(slot->id, &row));
    store_put_proof(msg->batch, slot->id, &row);
}

void proof_apply(struct msg *msg, struct slot *slot, const struct entry *entry)
{
    const struct command_proof *command = &entry->command->proof;
    struct msg_proven *proven = &slot->state.proven;

    /* The leader collected the nodes' progress before it appended this entry. So a command which claims that the nodes
     * had already applied this entry is invalid, and is ignored. */
    if (command->applied < entry->index) {
        if (command->erased > proven->erased)
            put_proof(msg, slot, entry, PURGE_ERASURES, command->erased);
        if (command->purged > proven->purged)
            put_proof(msg, slot, entry, PURGE_ALL, command->purged);

        raise_to(msg, slot, STORE_SLOT_APPLIED_EVERYWHERE, &proven->applied, command->applied);
        raise_to(msg, slot, STORE_SLOT_ERASED_EVERYWHERE, &proven->erased, command->erased);
        raise_to(msg, slot, STORE_SLOT_PURGED_EVERYWHERE, &proven->purged, command->purged);
    }

    assert_in_tests(proven->purged <= proven->erased);
    assert_in_tests(proven->erased <= proven->applied);
    if (entry->result != NULL)
        entry->result->proven = *proven;
}

static bool copy_first_proof(void *ret, const struct row_proof *row)
{
    *(struct row_proof *)ret = *row;
    return false;
}

enum err proofs_find(struct store *store, const struct store_snapshot *snapshot, uint32_t slot, enum purge_scope scope,
                     uint64_t log_index, struct row_proof *ret)
{
    *ret = (struct row_proof){0};
    enum err err = store_visit_proofs(store, snapshot, slot, scope, log_index, copy_first_proof, ret);
    /* No entry has the log index 0, so that value means that the visitor was not called. */
    return err == OK && ret->log_index == 0 ? ERR_NOT_FOUND : err;
}

/* The state of proofs_remove_old. */
struct proof_removal {
    struct store_batch *batch;
    uint32_t slot;
    uint64_t floor;
    struct row_proof previous;   /* log_index 0: none */
    struct hash128 removed_hash; /* the sum of the hashes of the removed proofs */
};

/* Is called for the proofs up to the floor in order, and removes the one before each. So the last of them stays. */
static bool remove_previous(void *arg, const struct row_proof *row)
{
    struct proof_removal *removal = arg;
    if (row->log_index > removal->floor)
        return false;

    if (removal->previous.log_index != 0 && removal->batch != NULL) {
        removal->removed_hash = hash128_add(removal->removed_hash, row_proof_hash(removal->slot, &removal->previous));
        store_remove_proof(removal->batch, removal->slot, &removal->previous);
    }
    removal->previous = *row;
    return true;
}

enum err proofs_remove_old(struct store *store, struct store_batch *batch, uint32_t slot, uint64_t floor,
                           struct hash128 *ret_removed_hash, struct why *why)
{
    struct proof_removal removal = {.batch = batch, .slot = slot, .floor = floor};
    enum err err = OK;
    for (enum purge_scope scope = 0; err == OK && scope < PURGE_SCOPES; scope++) {
        removal.previous = (struct row_proof){0};
        err = store_visit_proofs(store, /* snapshot */ NULL, slot, scope, /* from the first */ 0, remove_previous,
                                 &removal);
    }

    *ret_removed_hash = removal.removed_hash;
    return err == OK ? OK : why_set(why, err, "cannot read the proofs of slot %u", slot);
}

struct proof_limit {
    uint64_t old_floor, floor, count;
};

static bool count_passed_proof(void *arg, const struct row_proof *row)
{
    struct proof_limit *limit = arg;
    if (row->log_index > limit->old_floor && ++limit->count == WORK_FLOOR_PROOFS)
        limit->floor = MIN(limit->floor, row->log_index);
    return row->log_index < limit->floor;
}

enum err proofs_limit_floor(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                            uint64_t old_floor, uint64_t *floor)
{
    enum err err = OK;
    for (enum purge_scope scope = 0; err == OK && scope < PURGE_SCOPES; scope++) {
        struct proof_limit limit = {.old_floor = old_floor, .floor = *floor};
        err = store_visit_proofs(store, snapshot, slot, scope, /* from the first */ 0, count_passed_proof, &limit);
        *floor = limit.floor;
    }
    return err;
}

enum err msg_get_proof(struct msg *msg, uint32_t slot, uint64_t log_index, enum purge_scope scope,
                       struct msg_proof *ret, struct why *why)
{
    struct store_snapshot *snapshot = store_snapshot_new(msg->store);
    struct slot_state state;
    struct row_proof row = {0};
    enum err err = slot_read_state(msg->store, snapshot, slot, &state, why);

    /* Each advance of the purge stores a proof, so a missing proof means corruption. For a delete that is not purged
     * yet, `row` stays zero. */
    if (err == OK && log_index <= proven_purged(state.proven, scope)) {
        err = proofs_find(msg->store, snapshot, slot, scope, log_index, &row);
        if (err != OK)
            err = why_set(why, err == ERR_NOT_FOUND ? ERR_CORRUPT : err, "cannot read a proof of slot %u", slot);
    }
    store_snapshot_free(msg->store, snapshot);

    if (err == OK)
        *ret = (struct msg_proof){.is_applied = log_index <= state.proven.applied,
                                  .is_purged = row.log_index != 0,
                                  .purged_ms = row.time_ms,
                                  .replicas = row.replicas};
    return err;
}
