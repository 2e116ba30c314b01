/* SPDX-License-Identifier: Apache-2.0 */
/* Damaged tables: finds the slots that need a damaged block, and removes the block. The engine
 * finds the blocks. */
#include "store/internal.h"

/* Reads the first and the last row of [start, end), or all its rows. */
static enum err read_range(struct store *store, enum store_family family, struct bytes start, struct bytes end,
                           bool all)
{
    const struct engine_ops *ops = store->engine->ops;
    struct engine_iter *iter = ops->iter_new(store->engine, NULL, family, start, end, true);
    ops->iter_first(iter);
    while (all && iter->valid)
        ops->iter_next(iter);
    if (!all)
        ops->iter_last(iter);
    return ops->iter_close(iter);
}

static bool is_readable(struct store *store, enum store_family family, uint8_t end)
{
    return read_range(store, family, BYTES_NONE, bytes_of(&end, 1), true) == OK;
}

/* An install does not replace the rows of `default`, and of `slots` only the applied positions. So
 * a block with others cannot be repaired. There are few. */
static bool is_repairable(struct store *store)
{
    return is_readable(store, STORE_DEFAULT, UINT8_MAX) && is_readable(store, STORE_SLOTS, KEY_APPLIED_FIRST);
}

bool store_has_damage(struct store *store)
{
    struct store_damage damage;
    return store->engine->ops->find_damage(store->engine, &damage);
}

bool store_find_damage(struct store *store, struct store_damage *ret, bool *ret_is_repairable)
{
    bool is_found = store->engine->ops->find_damage(store->engine, ret);
    *ret_is_repairable = is_found && !ret->is_untested && is_repairable(store);
    return is_found;
}

bool store_is_replaced_since(struct store *store, const struct store_damage *damage, uint32_t slot)
{
    return atomic_load(&store->replaced[slot]) >= damage->table;
}

/* Reads the first and the last row of the slot in each family, or all its rows. */
static enum err read_slot(struct store *store, uint32_t slot, bool all)
{
    struct store_key start, end;
    enum err err = OK;
    key_slot(&start, slot);
    key_slot(&end, slot);
    key_end_of_prefix(&end);
    for (int family = STORE_MESSAGES; err == OK && family < STORE_FAMILIES; family++)
        err = read_range(store, (enum store_family)family, key_bytes(&start), key_bytes(&end), all);
    return err;
}

/* Also true if that cannot be read. */
static bool has_rows_in(struct store *store, uint32_t slot, enum store_family family)
{
    const struct engine_ops *ops = store->engine->ops;
    struct store_key start, end;
    key_slot(&start, slot);
    key_slot(&end, slot);
    key_end_of_prefix(&end);
    struct engine_iter *iter = ops->iter_new(store->engine, NULL, family, key_bytes(&start), key_bytes(&end), true);
    ops->iter_first(iter);
    bool ret = iter->valid;
    return ops->iter_close(iter) != OK || ret;
}

/* A block contains consecutive rows. So if it has rows of several slots, it has the first or the
 * last row of each. Otherwise all its rows belong to one slot: the one in which it was found, if
 * that is known. */
enum err store_damaged_slots(struct store *store, const struct store_damage *damage, bool *ret)
{
    bool is_met = damage->met_slot < store->identity.slot_count;
    enum err err = OK;
    for (uint32_t slot = 0; err == OK && slot < store->identity.slot_count; slot++) {
        struct row_applied applied;
        store_last_applied(store, slot, &applied);
        if (store_is_replaced_since(store, damage, slot) || applied.index == 0)
            continue;
        /* All other rows belong to a channel. A forgotten one leaves its last seq among the deleted intervals. */
        bool has_rows = has_rows_in(store, slot, STORE_CHANNELS) || has_rows_in(store, slot, STORE_USERS) ||
                        has_rows_in(store, slot, STORE_DELETED);
        err = store_get_applied(store, NULL, slot, &applied);
        if (err == OK && has_rows)
            err = read_slot(store, slot, !is_met);
        ret[slot] = err == ERR_CORRUPT || (has_rows && slot == damage->met_slot);
        err = err == ERR_CORRUPT ? OK : err;
    }
    return err;
}

enum err store_cut_damage(struct store *store, const struct store_damage *damage, struct why *why)
{
    struct engine *engine = store->engine;
    assert(!damage->is_untested);
    /* The removal of the rows must be durable before the block is removed. */
    enum err err = engine->ops->flush(engine, true, why);
    return err == OK ? engine->ops->cut_damage(engine, damage, why) : err;
}
