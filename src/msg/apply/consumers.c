/* SPDX-License-Identifier: Apache-2.0 */
/* CONSUMER creates a consumer, moves its cursor, or removes it. All consumers are one value of slot 0, so they are in
 * the digest, in installs and in backups. The value stays when the last one is removed: a delta cannot remove a value.
 *
 * Nothing else depends on this value. A consumer that is gone keeps no record and no message. */
#include <string.h>

#include "msg/apply/state.h"

/* *ret_stored is the encoded value, in arena; empty: there has never been a consumer. */
static enum err read_value(struct store *store, uint32_t slot, struct arena *arena, struct consumers *ret,
                           struct bytes *ret_stored, struct why *why)
{
    struct store_value value;
    struct bytes bytes;
    *ret = (struct consumers){.count = 0};
    store_value_init(&value);
    enum err err = store_get_slot_value(store, NULL, slot, STORE_SLOT_CONSUMERS, &value, &bytes);
    *ret_stored = err == OK ? arena_copy(arena, bytes) : BYTES_NONE;
    store_value_done(&value);
    if (err == ERR_NOT_FOUND)
        return OK;
    if (err != OK)
        return why_set(why, err, "cannot read the consumers");
    struct codec codec = codec_reader(*ret_stored, arena);
    consumers_fields(&codec, ret);
    return codec_is_done(&codec) ? OK : why_set(why, ERR_CORRUPT, "slot %u has a damaged 'consumers' value", slot);
}

enum err msg_list_consumers(struct msg *msg, struct arena *arena, struct consumers *ret, struct why *why)
{
    struct bytes stored;
    return read_value(msg->store, 0, arena, ret, &stored, why);
}

/* No index goes back: requests of workers and retries arrive in any order. */
static void move_cursor(struct consumer *stored, const struct consumer *stated, struct arena *arena)
{
    uint32_t count = MAX(stored->slots_count, stated->slots_count);
    uint64_t *indexes = arena_alloc(arena, count * sizeof(*indexes));
    for (uint32_t slot = 0; slot < count; slot++) {
        uint64_t old = MUTANT(consumer_goes_back) ? 0 : consumer_confirmed(stored, stored->cluster, slot);
        indexes[slot] = MAX(old, consumer_confirmed(stated, stated->cluster, slot));
    }
    stored->indexes = indexes;
    stored->slots_count = count;
}

static struct consumer_state *insert(struct consumers *consumers, uint32_t at, struct arena *arena)
{
    struct consumer_state *items = arena_zero(arena, (consumers->count + 1) * sizeof(*items));
    for (uint32_t i = 0; i < consumers->count; i++)
        items[i + (i >= at)] = consumers->items[i];
    consumers->items = items;
    consumers->count++;
    return &items[at];
}

/* Returns the result for the client. */
static enum err change(struct consumers *consumers, const struct entry *entry, struct arena *arena)
{
    const struct command_consumer *command = &entry->command->consumer;
    struct consumer stated = command->stated;
    uint64_t time_ms = entry->command->time_ms;
    uint32_t at = 0;
    while (at < consumers->count && bytes_compare(consumers->items[at].stated.name, stated.name) < 0)
        at++;
    bool exists = at < consumers->count && bytes_is_equal(consumers->items[at].stated.name, stated.name);
    struct consumer_state *item = exists ? &consumers->items[at] : NULL;
    enum err err = exists ? consumer_check_same(&item->stated, &stated) : OK;
    if (err != OK || (command->removes && !exists))
        return err;
    if (command->removes) {
        memmove(item, item + 1, (--consumers->count - at) * sizeof(*item));
        return OK;
    }
    if (exists && item->stated.owner.len > 0)
        stated.owner = item->stated.owner;
    bool has_begun = exists && (item->stated.cluster == stated.cluster || MUTANT(consumer_never_restarts));
    if (command->since_index != 0) {
        if (!has_begun || (item->since_index != command->since_index && !MUTANT(consumer_any_life)))
            return ERR_NOT_FOUND;
        move_cursor(&item->stated, &stated, arena);
        item->stated.owner = stated.owner;
        item->updated_ms = time_ms;
    } else if (!has_begun) {
        if (!exists && consumers->count == CONSUMERS_MAX)
            return ERR_TOO_LARGE;
        item = exists ? item : insert(consumers, at, arena);
        *item = (struct consumer_state){stated, entry->index, .created_ms = time_ms, .updated_ms = time_ms};
    }
    return OK;
}

enum err consumer_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why)
{
    struct consumers consumers;
    struct bytes stored;
    enum err err = slot->is_touched ? msg_apply_flush(msg, why) : OK; /* the value may be in the open batch */
    if (err == OK)
        err = read_value(msg->store, slot->id, &msg->arena, &consumers, &stored, why);
    if (err != OK)
        return err;
    enum err result = change(&consumers, entry, &msg->arena);
    if (entry->result != NULL)
        entry->result->consumer_err = result;
    if (consumers.run_last + 1 != entry->index && !MUTANT(consumer_skips_entries))
        consumers.run_after = entry->index - 1;
    consumers.run_last = entry->index;

    struct buf buf = BUF_INIT;
    struct codec codec = codec_writer(&buf);
    consumers_fields(&codec, &consumers);
    slot_sub(slot, msg_slot_value_hash(slot->id, STORE_SLOT_CONSUMERS, stored));
    slot_add(slot, msg_slot_value_hash(slot->id, STORE_SLOT_CONSUMERS, buf_bytes(&buf)));
    store_put_slot_value(msg->batch, slot->id, STORE_SLOT_CONSUMERS, buf_bytes(&buf));
    buf_done(&buf);
    return OK;
}
