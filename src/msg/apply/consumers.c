/* SPDX-License-Identifier: Apache-2.0 */
/* CONSUMER creates a consumer, moves its cursor, or removes it. All consumers of a slot are one value, so they are in
 * the digest, in installs and in backups. The value stays when the last one is removed: a delta cannot remove a value.
 *
 * Nothing else depends on this value. A consumer that is gone keeps no record and no message. */
#include "msg/apply/consumers.h"

#include <string.h>

static void consumers_fields(struct codec *codec, struct consumers *consumers)
{
    CODEC_NUMBERS(codec, &consumers->run_after, &consumers->run_last);
    codec_count(codec, &consumers->count, CONSUMERS_MAX);
    if (codec_is_reading(codec))
        consumers->items = arena_zero(codec->arena, (consumers->count + 1) * sizeof(*consumers->items));
    for (uint32_t i = 0; i < consumers->count; i++) {
        struct consumer_state *item = &consumers->items[i];
        consumer_state_fields(codec, item);
        codec_check(codec, i == 0 || bytes_compare(item[-1].stated.name, item->stated.name) < 0);
    }
}

enum err consumers_read(struct store *store, const struct store_snapshot *snapshot, uint32_t slot, struct arena *arena,
                        struct consumers *ret, struct why *why)
{
    struct store_value value;
    struct bytes bytes;
    *ret = (struct consumers){.count = 0};
    store_value_init(&value);
    enum err err = store_get_slot_value(store, snapshot, slot, STORE_SLOT_CONSUMERS, &value, &bytes);
    if (err == OK)
        ret->stored = arena_copy(arena, bytes);
    store_value_done(&value);
    if (err == ERR_NOT_FOUND)
        return OK;
    if (err != OK)
        return why_set(why, err, "cannot read the consumers of slot %u", slot);
    struct codec codec = codec_reader(ret->stored, arena);
    consumers_fields(&codec, ret);
    return codec_is_done(&codec) ? OK : why_set(why, ERR_CORRUPT, "slot %u has a damaged 'consumers' value", slot);
}

static enum err load(struct msg *msg, struct slot *slot, struct consumers *ret, struct why *why)
{
    enum err err = slot->is_touched ? msg_apply_flush(msg, why) : OK; /* the value may be in the open batch */
    if (err == OK)
        err = consumers_read(msg->store, NULL, slot->id, &msg->arena, ret, why);
    if (err == OK && ret->items == NULL)
        ret->items = arena_zero(&msg->arena, sizeof(*ret->items));
    return err;
}

static void save(struct msg *msg, struct slot *slot, struct consumers *consumers)
{
    struct buf buf = BUF_INIT;
    struct codec codec = codec_writer(&buf);
    consumers_fields(&codec, consumers);
    slot_sub(slot, msg_slot_value_hash(slot->id, STORE_SLOT_CONSUMERS, consumers->stored));
    slot_add(slot, msg_slot_value_hash(slot->id, STORE_SLOT_CONSUMERS, buf_bytes(&buf)));
    store_put_slot_value(msg->batch, slot->id, STORE_SLOT_CONSUMERS, buf_bytes(&buf));
    buf_done(&buf);
}

/* A cursor that goes back changes nothing: requests of workers and retries arrive in any order. */
static void move_cursor(struct consumer_state *item, const struct consumer *stated, uint64_t time_ms)
{
    if (stated->index == 0 || (stated->index <= item->stated.index && !MUTANT(consumer_goes_back)))
        return;
    item->stated.index = stated->index;
    item->updated_ms = time_ms;
}

/* Returns the result for the client. */
static enum err change(struct consumers *consumers, const struct entry *entry)
{
    const struct command_consumer *command = &entry->command->consumer;
    const struct consumer *stated = &command->stated;
    uint32_t at = 0;
    while (at < consumers->count && bytes_compare(consumers->items[at].stated.name, stated->name) < 0)
        at++;
    struct consumer_state *item = &consumers->items[at];
    bool exists = at < consumers->count && bytes_is_equal(item->stated.name, stated->name);
    enum err err = exists ? consumer_check_same(&item->stated, stated) : OK;
    if (err != OK || (command->removes && !exists))
        return err;
    if (command->since_index != 0 && (!exists || item->since_index != command->since_index) &&
        !MUTANT(consumer_any_life))
        return ERR_NOT_FOUND;
    if (command->removes) {
        memmove(item, item + 1, (--consumers->count - at) * sizeof(*item));
        return OK;
    }
    if (stated->index >= entry->index && !MUTANT(consumer_in_future))
        return ERR_BAD_PARAMETER;
    if (!exists && consumers->count == CONSUMERS_MAX)
        return ERR_TOO_LARGE;
    if (!exists) {
        uint64_t time_ms = entry->command->time_ms;
        memmove(item + 1, item, (consumers->count++ - at) * sizeof(*item));
        *item = (struct consumer_state){
            .stated = *stated, .since_index = entry->index, .created_ms = time_ms, .updated_ms = time_ms};
    }
    if (item->stated.owner.len == 0)
        item->stated.owner = stated->owner;
    move_cursor(item, stated, entry->command->time_ms);
    return OK;
}

/* A confirmation is an entry, so it moves the feed's cursor, and would cause the next confirmation. But such entries have
 * nothing for a consumer: one that has applied all before them has applied them too. */
static void skip_run(struct consumers *consumers, uint64_t index)
{
    if (consumers->run_last + 1 != index && !MUTANT(consumer_skips_entries))
        consumers->run_after = index - 1;
    consumers->run_last = index;
    for (uint32_t i = 0; i < consumers->count; i++) {
        uint64_t confirmed = consumers->items[i].stated.index;
        if (confirmed > 0 && confirmed >= consumers->run_after && confirmed < index)
            consumers->items[i].stated.index = index;
    }
}

enum err consumer_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why)
{
    struct consumers consumers;
    enum err err = load(msg, slot, &consumers, why);
    if (err != OK)
        return err;
    enum err result = change(&consumers, entry);
    if (entry->result != NULL)
        entry->result->consumer_err = result;
    skip_run(&consumers, entry->index);
    save(msg, slot, &consumers);
    return OK;
}
