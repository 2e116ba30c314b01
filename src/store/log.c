/* SPDX-License-Identifier: Apache-2.0 */
/* The store's functions for the Raft log. The log files (src/raftlog) hold the entries and hard states, but the Raft
 * configurations are rows.
 *
 * After a crash the database can be behind the log, and the missing entries are applied again. It can also be ahead,
 * because the rows of an install become durable before the log is reset. So at startup, reconcile_log adjusts each
 * slot's log to the applied position.
 *
 * store->log is NULL if a read-only store has no Raft log. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "store/internal.h"

void store_put_hard_state(struct store_batch *batch, uint32_t slot, const struct raftlog_state *state)
{
    raftlog_put_state(&batch->log, slot, state);
}

void store_put_entry(struct store_batch *batch, uint32_t slot, const struct raftlog_entry *entry)
{
    raftlog_put_entry(&batch->log, slot, entry);
}

void store_truncate_suffix(struct store_batch *batch, uint32_t slot, uint64_t from)
{
    raftlog_put_cut(&batch->log, slot, from);
}

void store_compact_prefix(struct store_batch *batch, uint32_t slot, uint64_t through, uint64_t through_term)
{
    raftlog_put_base(&batch->log, slot, through, through_term);
}

void store_reset_log(struct store_batch *batch, uint32_t slot, uint64_t index, uint64_t term)
{
    raftlog_put_reset(&batch->log, slot, index, term);
}

void store_put_config(struct store_batch *batch, uint32_t slot, uint64_t index, uint64_t term, struct bytes config)
{
    struct store_key key;
    key_config(&key, slot, index);
    record_config_encode(&batch->value, key_bytes(&key), term, config);
    store_batch_put(batch, STORE_SLOTS, &key);
}

void store_remove_config(struct store_batch *batch, uint32_t slot, uint64_t index)
{
    struct store_key key;
    key_config(&key, slot, index);
    store_batch_remove(batch, STORE_SLOTS, &key);
}

void store_put_slot_value(struct store_batch *batch, uint32_t slot, enum store_slot_key which, struct bytes value)
{
    struct store_key key;
    key_slot_value(&key, slot, (uint8_t)which);
    if (value.len == 0) {
        store_batch_remove(batch, STORE_SLOTS, &key);
        return;
    }
    record_opaque_encode(&batch->value, STORE_SLOTS, key_bytes(&key), value);
    store_batch_put(batch, STORE_SLOTS, &key);
}

/* ---- reads ---------------------------------------------------------------------------------------- */
enum err store_get_hard_state(struct store *store, uint32_t slot, struct raftlog_state *ret)
{
    struct raftlog_bounds bounds = {0};
    if (store->log != NULL)
        raftlog_get_bounds(store->log, slot, &bounds);
    if (!bounds.has_state)
        return ERR_NOT_FOUND;
    raftlog_get_state(store->log, slot, ret);
    return OK;
}

enum err store_get_entry(struct store *store, uint32_t slot, uint64_t index, struct store_value *value,
                         struct raftlog_entry *ret)
{
    return store->log == NULL ? ERR_NOT_FOUND : raftlog_read(store->log, slot, index, &value->raw, ret);
}

enum err store_log_bounds(struct store *store, uint32_t slot, uint64_t *ret_base_index, uint64_t *ret_base_term,
                          uint64_t *ret_last)
{
    struct raftlog_bounds bounds = {0};
    if (store->log != NULL)
        raftlog_get_bounds(store->log, slot, &bounds);
    *ret_base_index = bounds.base;
    *ret_base_term = bounds.base_term;

    /* Entries must be applied in order, so the usable log ends before the first lost entry above applied_index. */
    mutex_lock(&store->applied_lock);
    uint64_t applied_index = store->applied[slot].index;
    mutex_unlock(&store->applied_lock);
    uint64_t lost_index = store->log == NULL ? 0 : raftlog_find_lost(store->log, slot, applied_index);
    *ret_last = lost_index == 0 ? bounds.last : lost_index - 1;
    return OK;
}

uint64_t store_log_end(struct store *store, uint32_t slot)
{
    struct raftlog_bounds bounds = {0};
    if (store->log != NULL)
        raftlog_get_bounds(store->log, slot, &bounds);
    return bounds.last;
}

enum err store_log_last(struct store *store, uint32_t slot, uint64_t *ret_index, uint64_t *ret_term)
{
    struct store_value value;
    struct raftlog_entry entry;
    uint64_t base;
    enum err err = store_log_bounds(store, slot, &base, /* ret_base_term */ ret_term, /* ret_last */ ret_index);
    if (err != OK || *ret_index == base)
        return err;

    /* The log is not empty, so the term is that of its last entry, not that of its base. */
    store_value_init(&value);
    err = store_get_entry(store, slot, *ret_index, &value, &entry);
    if (err == OK)
        *ret_term = entry.term;
    store_value_done(&value);
    return err;
}

uint64_t store_log_oldest(struct store *store, uint32_t slot, uint64_t entries_bytes)
{
    return raftlog_last_in_oldest_file(store->log, slot, entries_bytes);
}

enum err store_move_log(struct store *store, uint32_t slot, struct why *why)
{
    return raftlog_move(store->log, slot, why);
}

enum err store_renew_log(struct store *store, bool begins, bool *ret_has_more, struct why *why)
{
    enum err err = begins ? raftlog_renew(store->log, why) : raftlog_continue_renewal(store->log, why);
    *ret_has_more = store_is_renewing_log(store);
    return err;
}

bool store_is_renewing_log(struct store *store)
{
    return raftlog_is_renewing(store->log);
}

void store_get_log_files(struct store *store, uint32_t *ret_oldest, uint32_t *ret_newest)
{
    raftlog_get_generations(store->log, ret_oldest, ret_newest);
}

bool store_has_damaged_log(const struct store *store)
{
    struct raftlog_file_offsets offsets = {0};
    if (store->log != NULL)
        raftlog_get_file_offsets(store->log, &offsets);
    return offsets.damaged_to != 0; /* where the damage ends; 0: there is none */
}

/* ---- opening -------------------------------------------------------------------------------------- */
/* What makes a slot's log agree with its applied position. */
enum log_repair {
    REPAIR_NONE,
    REPAIR_TRIM, /* remove the applied entries, because one of them is lost */
    REPAIR_RESET /* remove all entries, because the log ends before that position or has a different entry there */
};

/* Checks that the slot's log agrees with the last entry that was applied to the database. That entry is known to be
 * committed, so in a conflict the log is wrong. On success, sets *ret to the repair that the log needs.
 *
 * The applied position must not be before the log's base. */
static enum err choose_repair(struct store *store, uint32_t slot, const struct raftlog_bounds *bounds,
                              enum log_repair *ret)
{
    const struct row_applied *applied = &store->applied[slot];
    if (applied->index > bounds->last) { /* the log ends too early */
        *ret = REPAIR_RESET;
        return OK;
    }
    if (applied->index == bounds->base) { /* the log begins just after the applied entry */
        *ret = bounds->base_term == applied->term ? REPAIR_NONE : REPAIR_RESET;
        return OK;
    }

    uint64_t first_lost = raftlog_find_lost(store->log, slot, /* after */ 0);
    bool has_lost_applied = first_lost != 0 && first_lost <= applied->index;

    /* The log has an entry at the applied index. Its term shows whether it is the entry that was applied. */
    struct store_value value;
    struct raftlog_entry entry;
    store_value_init(&value);
    enum err err = store_get_entry(store, slot, applied->index, &value, &entry);
    if (err == ERR_CORRUPT) /* this entry is itself lost */
        *ret = REPAIR_TRIM;
    else if (err == OK && entry.term == applied->term)
        *ret = has_lost_applied ? REPAIR_TRIM : REPAIR_NONE;
    else
        *ret = REPAIR_RESET;
    store_value_done(&value);
    return err == ERR_CORRUPT ? OK : err;
}

/* Checks at startup that the slot's log agrees with its applied position. If it does not, adds a repair to the batch.
 * Fails if an entry that is still to be applied is lost, unless accepts_loss is set. */
static enum err reconcile_log(struct store *store, uint32_t slot, bool accepts_loss, struct store_batch *batch,
                              struct why *why)
{
    const struct row_applied *applied = &store->applied[slot];
    struct raftlog_bounds bounds;
    enum log_repair repair = REPAIR_NONE;

    raftlog_get_bounds(store->log, slot, &bounds);

    uint64_t lost_index = raftlog_find_lost(store->log, slot, applied->index);
    if (lost_index != 0 && !accepts_loss)
        return why_set(why, ERR_LOG_TOO_SHORT,
                       "slot %u: entry %" PRIu64 " of the Raft log is damaged; " STORE_RESYNC_TEXT, slot, lost_index);

    if (applied->index < bounds.base || applied->index == 0) {
        /* The log has no applied entry to compare. Either the slot has applied nothing yet, or an unfinished install
         * has removed its rows and set the applied position back.
         *
         * Keep the log, unless it is so damaged that its base is unknown. raftlog_get_bounds reports an unknown base
         * with base_term 0. (A log that begins at index 1 has base 0 and base_term 0, and is fine.) */
        bool has_lost_base = bounds.base > 0 && bounds.base_term == 0;
        repair = has_lost_base ? REPAIR_RESET : REPAIR_NONE;
    } else {
        enum err err = choose_repair(store, slot, &bounds, &repair);
        if (err != OK)
            return why_set(why, err, "cannot read the Raft log of slot %u", slot);
    }

    if (repair == REPAIR_RESET)
        store_reset_log(batch, slot, applied->index, applied->term);
    else if (repair == REPAIR_TRIM)
        store_compact_prefix(batch, slot, applied->index, applied->term);
    return OK;
}

/* At startup, repairs each slot's log that disagrees with the slot's applied position, as it may after a crash. A
 * read-only store is repaired only in memory. */
static enum err reconcile_logs(struct store *store, bool accepts_loss, bool is_read_only, struct why *why)
{
    struct store_batch *batch = store_batch_new(store);
    enum err err = OK;
    for (uint32_t slot = 0; err == OK && slot < store->identity.slot_count; slot++)
        err = reconcile_log(store, slot, accepts_loss, batch, why);

    if (err == OK && is_read_only)
        raftlog_apply_in_memory(store->log, &batch->log);
    else if (err == OK && store_batch_count(batch) > 0)
        err = store_write(store, batch, /* sync */ true, why);
    store_batch_free(batch);
    return err;
}

/* Returns whether any slot has ever stored an entry or a hard state. */
static bool was_log_used(struct store *store)
{
    for (uint32_t slot = 0; slot < store->identity.slot_count; slot++) {
        struct raftlog_bounds bounds;
        raftlog_get_bounds(store->log, slot, &bounds);
        if (bounds.has_state || bounds.last > 0)
            return true;
    }
    return false;
}

enum err store_open_log(struct store *store, const struct store_options *options, struct why *why)
{
    struct engine *engine = store->engine;
    /* A missing log normally means lost data. An empty one may be created only for a new database, or if the caller
     * accepts the loss. */
    bool may_be_missing = store->identity.created || options->accept_short_log;
    enum err err =
        raftlog_open(engine->ops->log_files(engine), store->identity.slot_count, store->identity.incarnation,
                     /* creates */ may_be_missing && !options->read_only, options->read_only, &store->log, why);

    /* A read-only store can do without a Raft log. */
    if (err == ERR_NOT_FOUND && options->read_only)
        return OK;
    if (err == ERR_NOT_FOUND)
        return why_set(why, ERR_LOG_TOO_SHORT, "the Raft log of '%s' is missing; " STORE_RESYNC_TEXT, engine->name);

    /* If the database had to be created, this should be a new node, with a Raft log that was never used. A used log, or
     * one with another database's identity (ERR_WRONG_IDENTITY), shows that the node had a database and lost it. */
    if (store->identity.created) {
        bool was_used = err == ERR_WRONG_IDENTITY || (err == OK && was_log_used(store));
        if (was_used)
            return why_set(why, ERR_LOG_TOO_SHORT,
                           "the disk has lost data: there is a Raft log, but no database; " STORE_RESYNC_TEXT);
    }
    if (err != OK)
        return err;

    /* A read-only store takes no part in Raft, so it can use whatever is left of a damaged log. */
    bool accepts_loss = options->accept_short_log || options->read_only;
    return reconcile_logs(store, accepts_loss, options->read_only, why);
}
