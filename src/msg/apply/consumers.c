/* SPDX-License-Identifier: Apache-2.0 */
/* Applies CONSUMER, the command that creates a consumer, moves its cursor, or removes it. Also applies
 * OUTSIDE, whose record is part of the same value.
 *
 * All consumers are stored in one slot value of slot 0, so the digest, installs and backups cover them. The value stays
 * when the last consumer is removed, because a delta cannot remove a slot value. No other state depends on the
 * consumers: delete records and messages are removed even if a consumer has not read them.
 *
 * `stated` is a consumer as a client's request describes it. A stored consumer has a member `stated` too, with what the
 * earlier requests have said. */
#include <string.h>

#include "msg/apply/state.h"

enum err consumers_read(struct store *store, uint32_t slot, struct arena *arena, struct consumers *ret,
                        struct bytes *ret_stored, struct why *why)
{
    struct store_value value;
    struct bytes bytes;
    *ret = (struct consumers){.count = 0};

    store_value_init(&value);
    enum err err = store_get_slot_value(store, /* snapshot */ NULL, slot, STORE_SLOT_CONSUMERS, &value, &bytes);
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
    return consumers_read(msg->store, /* slot */ 0, arena, ret, &stored, why);
}

/* Raises each log index of the stored cursor to that in `stated`. Never lowers an index, because confirmations can
 * arrive in any order. */
static void move_cursor(struct consumer *stored, const struct consumer *stated, struct arena *arena)
{
    assert(stored->cluster == stated->cluster); /* log indexes cannot be compared across a restore */
    uint32_t count = MAX(stored->slots_count, stated->slots_count);
    uint64_t *indexes = arena_alloc(arena, count * sizeof(*indexes));
    uint64_t *resume_indexes = arena_alloc(arena, count * sizeof(*indexes));
    for (uint32_t slot = 0; slot < count; slot++) {
        resume_indexes[slot] = MAX(consumer_resume_index(stored, slot), consumer_resume_index(stated, slot));
        uint64_t old = consumer_confirmed(stored, stored->cluster, slot);
        indexes[slot] = MAX(old, consumer_confirmed(stated, stated->cluster, slot));
    }
    stored->indexes = indexes;
    stored->resume_indexes = resume_indexes;
    stored->slots_count = count;
}

static struct consumer_state *insert_consumer(struct consumers *consumers, uint32_t at, struct arena *arena)
{
    assert(at <= consumers->count);
    assert(consumers->count < CONSUMERS_MAX); /* a longer list could not be read again */
    struct consumer_state *items = arena_zero(arena, (consumers->count + 1) * sizeof(*items));

    for (uint32_t i = 0; i < at; i++)
        items[i] = consumers->items[i];
    for (uint32_t i = at; i < consumers->count; i++)
        items[i + 1] = consumers->items[i];
    consumers->items = items;
    consumers->count++;
    return &items[at];
}

/* Returns whether a limit forbids another consumer. The cluster has at most CONSUMERS_MAX. An access token that is
 * restricted to some channels (COMMAND_LIMITED) may also own at most LIMITED_CONSUMERS_MAX of them. */
static bool is_full(const struct consumers *consumers, const struct command *command)
{
    if (consumers->count == CONSUMERS_MAX)
        return true;
    if ((command->flags & COMMAND_LIMITED) == 0)
        return false;

    uint32_t owned = 0;
    for (uint32_t i = 0; i < consumers->count; i++)
        owned += bytes_is_equal(consumers->items[i].stated.owner, command->consumer.stated.owner);
    return owned >= LIMITED_CONSUMERS_MAX;
}

/* Creates a consumer, moves its cursor or removes it, in the list in memory. Returns CONSUMER_ACCEPTED, or why the
 * command is refused. */
static enum consumer_outcome change_consumers(struct consumers *consumers, const struct entry *entry,
                                              struct arena *arena)
{
    const struct command_consumer *command = &entry->command->consumer;
    struct consumer stated = command->stated;
    uint64_t time_ms = entry->command->time_ms;

    /* The list is sorted by name. `at` becomes the index of this consumer, or the index where it belongs. */
    uint32_t at = 0;
    while (at < consumers->count && bytes_compare(consumers->items[at].stated.name, stated.name) < 0)
        at++;
    bool exists = at < consumers->count && bytes_is_equal(consumers->items[at].stated.name, stated.name);
    struct consumer_state *item = exists ? &consumers->items[at] : NULL;

    /* A request for an existing consumer must name the same channel type and prefix as the stored consumer. It must
     * also come from the consumer's owner, the access token that created it. The owners are not compared if either is
     * empty, as for a request that needed no token. */
    if (exists) {
        enum consumer_outcome outcome = consumer_check_same(&item->stated, &stated);
        if (outcome != CONSUMER_ACCEPTED)
            return outcome;
        /* A request without a token must not erase the owner. */
        if (item->stated.owner.len > 0)
            stated.owner = item->stated.owner;
    }

    /* A restore changes the cluster's id, and makes the log indexes in older cursors meaningless. */
    bool has_valid_cursor = exists && item->stated.cluster == stated.cluster;

    switch (command->action) {
    case CONSUMER_CREATE:
        if (has_valid_cursor) /* the request was repeated */
            break;
        if (!exists && is_full(consumers, entry->command))
            return CONSUMER_TOO_MANY;
        if (!exists)
            item = insert_consumer(consumers, at, arena);
        /* The consumer is new, or starts afresh after a restore. */
        *item = (struct consumer_state){
            .stated = stated, .since_index = entry->index, .created_ms = time_ms, .updated_ms = time_ms};
        break;
    case CONSUMER_CONFIRM:
        /* Refuse a cursor from before a restore. Also refuse one from a removed consumer of the same name: that
         * consumer was created at another log index (since_index). */
        if (!has_valid_cursor || item->since_index != command->since_index)
            return CONSUMER_OTHER_CURSOR;
        move_cursor(&item->stated, &stated, arena);
        item->stated.owner = stated.owner; /* a consumer without an owner gets one */
        item->updated_ms = time_ms;
        break;
    case CONSUMER_REMOVE:
        if (exists) {
            consumers->count--;
            memmove(item, item + 1, (consumers->count - at) * sizeof(*item));
        }
        break;
    }
    return CONSUMER_ACCEPTED;
}

static enum err read_value(struct msg *msg, const struct slot *slot, struct consumers *ret, struct bytes *ret_stored,
                           struct why *why)
{
    enum err err = slot->is_touched ? msg_apply_flush(msg, why) : OK; /* the value may be in the open batch */
    return err == OK ? consumers_read(msg->store, slot->id, &msg->arena, ret, ret_stored, why) : err;
}

static void replace_value(struct msg *msg, struct slot *slot, struct bytes stored, struct consumers *consumers)
{
    struct buf buf = BUF_INIT;
    struct codec codec = codec_writer(&buf);
    consumers_fields(&codec, consumers);
    slot_digest_sub(slot, msg_slot_value_hash(slot->id, STORE_SLOT_CONSUMERS, stored));
    slot_digest_add(slot, msg_slot_value_hash(slot->id, STORE_SLOT_CONSUMERS, buf_bytes(&buf)));
    store_put_slot_value(msg->batch, slot->id, STORE_SLOT_CONSUMERS, buf_bytes(&buf));
    buf_done(&buf);
}

enum err outside_change_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why)
{
    struct consumers consumers;
    struct bytes stored;
    enum err err = read_value(msg, slot, &consumers, &stored, why);
    if (err != OK)
        return err;

    outside_apply(&consumers.outside, &entry->command->outside, entry->command->time_ms, &msg->arena);
    replace_value(msg, slot, stored, &consumers);
    return OK;
}

enum err consumer_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why)
{
    struct consumers consumers;
    struct bytes stored;
    enum err err = read_value(msg, slot, &consumers, &stored, why);
    if (err != OK)
        return err;

    enum consumer_outcome outcome = change_consumers(&consumers, entry, &msg->arena);
    if (entry->result != NULL)
        entry->result->consumer_outcome = outcome;

    /* Remember the latest run of consecutive CONSUMER entries in the log. For the entries 11 to 13, run_after is 10 and
     * run_last is 13. Refused commands count too, because they are also in the log.
     *
     * The HTTP handler needs this to prevent an endless loop: moving a cursor to index 10 adds entry 11, the consumer
     * then moves its cursor to 11, which adds entry 12, and so on. So the handler sends no command if the cursor would
     * move only over this run. */
    if (consumers.run_last + 1 != entry->index)
        consumers.run_after = entry->index - 1;
    consumers.run_last = entry->index;

    replace_value(msg, slot, stored, &consumers);

    /* A consumer can contain a channel's name, which may be personal data. The store's files still have the old list
     * with the removed consumer, so request a purge. Otherwise the name could outlive a forgotten channel. */
    if (entry->command->consumer.action == CONSUMER_REMOVE)
        store_put_purge_marker(msg->batch, slot->id, STORE_SLOT_VALUES_REPLACED,
                               (struct row_purge_marker){entry->index, entry->command->time_ms});
    return OK;
}
