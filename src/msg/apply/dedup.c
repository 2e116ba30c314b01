/* SPDX-License-Identifier: Apache-2.0 */
/* Recognizes a message that a client sends again, for example after a timeout, so that it is stored only once. This
 * works for a message with a client_msg_no.
 *
 * The *id* of a dedup row is the hash in its key (row_dedup_id). Deleting the message does not remove its dedup row. A
 * retry of a deleted message therefore stores nothing, and its result is `duplicate` and `deleted`. The row must reveal
 * nothing about a deleted payload, so the payload of a retry is compared with the stored message instead. After a
 * delete or an edit, any payload counts as a retry.
 *
 * New rows belong to the newest generation, and a lookup searches all live generations, newest first. The command
 * DEDUP_GENERATION starts a new generation. It also drops each generation whose successor started at least one dedup
 * window ago, because all its rows are then older than the window.
 *
 * msg->fresh holds the rows that are only in the open batch, so that an early retry does not force a write of the
 * batch. */
#include <string.h>

#include "base/json_text.h"
#include "msg/apply/state.h"

/* A dedup row that is only in the open batch, with the hash of its message's payload. */
struct fresh_dedup {
    struct row_dedup row;
    struct hash128 payload_hash;
    uint64_t payload_bytes;
};

/* Returns the hash by which the payload of a retry is compared with the first one. For a message in the open batch,
 * msg->fresh has only this hash. Stored payloads are compared in the same way, because replicas write their batches at
 * different times, and must still get the same result. */
static struct hash128 payload_hash(struct bytes payload)
{
    return hash128_of(payload, MSG_KEY_REQUEST);
}

void dedup_find_in_batch(const struct msg *msg, const struct message_body *message, struct dedup_hit *hit)
{
    const struct fresh_dedup *fresh =
        msg->fresh == NULL ? NULL : map_find(msg->fresh, bytes_of(&hit->id, sizeof(hit->id)));
    if (fresh == NULL)
        return;

    hit->found = true;
    hit->row = fresh->row;
    hit->payload_bytes = fresh->payload_bytes;
    hit->has_other_payload = !hash128_is_equal(fresh->payload_hash, payload_hash(message->payload));
}

/* Adds a dedup row to the newest generation, and updates the digest and the caches of ids. */
static void put_row(struct msg *msg, struct slot *slot, struct channel channel, struct hash128 id,
                    const struct row_dedup *row)
{
    struct generation *newest = &slot->state.generations[slot->state.generations_count - 1];
    struct hash128 hash = row_dedup_hash(slot->id, newest->id, channel, id, row);

    /* Cache the id before counting the row: dedup_ids_add creates a generation's cache only while newest->rows is 0. */
    dedup_ids_add(msg, slot, id);
    newest->rows++;
    newest->digest = hash128_add(newest->digest, hash);
    slot->state_changed = true;
    slot_digest_add(slot, hash);

    store_put_dedup(msg->batch, slot->id, newest->id, channel, id, row);
    absent_remove(msg, id);
    /* The caches of ids (msg->absent and slot->ids) must not hide the row from a retry. */
    assert_in_tests(!absent_has(msg, id));
    assert_in_tests(!dedup_ids_lack(msg, slot, slot->state.generations_count - 1, id));
}

void dedup_put(struct msg *msg, struct slot *slot, struct channel channel, struct hash128 id, struct bytes payload,
               const struct row_dedup *row)
{
    assert(row->log_index > slot->applied.index); /* its entry is being applied now */
    put_row(msg, slot, channel, id, row);

    if (msg->fresh == NULL)
        msg->fresh = map_new();
    struct fresh_dedup *fresh = arena_alloc(&msg->fresh_arena, sizeof(*fresh));
    *fresh = (struct fresh_dedup){*row, payload_hash(payload), payload.len};
    void *old = map_put(msg->fresh, bytes_of(&id, sizeof(id)), fresh);
    assert(old == NULL); /* otherwise a retry was stored as a new message */
}

void dedup_clear_fresh(struct msg *msg)
{
    map_free(msg->fresh, NULL);
    msg->fresh = NULL;
    arena_clear(&msg->fresh_arena);
}

/* Searches the store for the dedup row ret->id, in the newest generation first. Sets ret->found and ret->row. */
static enum err find_stored(struct msg *msg, struct slot *slot, struct channel channel, struct dedup_hit *ret,
                            struct why *why)
{
    for (uint32_t i = slot->state.generations_count; i-- > 0;) {
        if (slot->state.generations[i].rows == 0 || dedup_ids_lack(msg, slot, i, ret->id))
            continue;

        enum err err = store_get_dedup(msg->store, msg->snapshot, slot->id, slot->state.generations[i].id, channel,
                                       ret->id, &ret->row);
        if (err == OK) {
            ret->found = true;
            return OK;
        }
        if (err != ERR_NOT_FOUND)
            return why_set(why, err, "cannot read a dedup row of slot %u", slot->id);
    }
    return OK;
}

/* As find_stored, for the dedup rows of forgotten channels. FORGET moves these to the placeholder CHANNEL_FORGOTTEN, so
 * that their keys have no name. */
static enum err find_forgotten(struct msg *msg, struct slot *slot, struct dedup_hit *ret, struct why *why)
{
    /* If even the oldest generation began after the last FORGET, all moved rows have expired. */
    if (slot->state.last_forget_index <= slot->state.generations[0].id)
        return OK;

    /* Only an empty channel can be forgotten, so the message of such a row is deleted. */
    enum err err = find_stored(msg, slot, CHANNEL_FORGOTTEN, ret, why);
    ret->deleted = ret->found;
    return err;
}

static enum err look_up_whether_deleted(struct msg *msg, struct head *head, struct dedup_hit *hit, struct why *why)
{
    assert(hit->found);

    /* The search below sees only the store. If the channel's last delete is still in the open batch, write the batch
     * first. */
    if (head->deleted_batch_no == msg->batch_no) {
        enum err err = msg_apply_flush(msg, why);
        if (err != OK)
            return err;
    }

    struct row_deleted unused_range = {0};
    enum err err = rows_find_deleted_range(head_rows(msg, head), hit->row.seq, &unused_range);
    hit->deleted = err == OK;
    if (err != OK && err != ERR_NOT_FOUND)
        return why_set(why, err, "cannot read a deleted range of slot %u", head->slot);
    return OK;
}

static enum err read_first(struct msg *msg, const struct head *head, const struct dedup_hit *hit,
                           struct row_message *ret, struct why *why)
{
    enum err err =
        store_get_message(msg->store, msg->snapshot, head->slot, head->channel, hit->row.seq, &msg->value, ret);
    if (err != OK)
        return why_set(why, err == ERR_NOT_FOUND ? ERR_CORRUPT : err,
                       "cannot read the message of a dedup row of slot %u", head->slot);
    return OK;
}

/* Compares the payload of a possible retry with that of the first message. Sets hit->edited if that message was
 * edited, and otherwise hit->has_other_payload if the payloads differ: the sender has reused the client_msg_no. The
 * first message must be in the store, and not deleted. */
static enum err compare_payload(struct msg *msg, const struct head *head, struct bytes payload, struct dedup_hit *hit,
                                struct why *why)
{
    assert(hit->found);
    assert(!hit->deleted);

    struct row_message first;
    enum err err = read_first(msg, head, hit, &first, why);
    if (err != OK)
        return err;

    hit->payload_bytes = first.body.payload.len;
    if (first.body.state == MESSAGE_ABANDONED) { /* its delete follows */
        hit->deleted = true;
        return OK;
    }
    hit->edited = first.edit.log_index != 0;
    hit->has_other_payload = !hit->edited && !hash128_is_equal(payload_hash(first.body.payload), payload_hash(payload));
    return OK;
}

enum err dedup_find(struct msg *msg, struct slot *slot, struct head *head, const struct message_body *message,
                    struct dedup_hit *ret, struct why *why)
{
    *ret = (struct dedup_hit){.id = row_dedup_id(head->channel, message->from_uid, message->client_msg_no)};
    dedup_find_in_batch(msg, message, ret);
    if (ret->found)
        /* dedup_find_in_batch has already compared the payloads. The first message was not deleted or edited: it is
         * still in the open batch, and a delete or an edit would have written that batch to the store first. */
        return OK;

    if (absent_has(msg, ret->id))
        return OK;

    /* If the store has no dedup row, the channel may have been forgotten in the meantime. */
    enum err err = find_stored(msg, slot, head->channel, ret, why);
    if (err == OK && ret->found)
        err = look_up_whether_deleted(msg, head, ret, why);
    else if (err == OK)
        err = find_forgotten(msg, slot, ret, why);
    if (err == OK && ret->found && !ret->deleted && !has_compared_too_much(msg))
        err = compare_payload(msg, head, message->payload, ret, why);

    if (err == OK && !ret->found)
        absent_add(msg, ret->id);
    return err;
}

enum err dedup_compare_values(struct msg *msg, const struct head *head, const struct message_body *message,
                              struct dedup_hit *hit, struct why *why)
{
    if (!hit->has_other_payload || message->payload_encoding != PAYLOAD_JSON || has_compared_too_much(msg))
        return OK;

    struct row_message first;
    bool is_in_batch = msg->fresh != NULL && map_find(msg->fresh, bytes_of(&hit->id, sizeof(hit->id))) != NULL;
    enum err err = is_in_batch ? msg_apply_flush(msg, why) : OK;
    if (err == OK)
        err = read_first(msg, head, hit, &first, why);
    if (err == OK && first.body.payload_encoding == PAYLOAD_JSON)
        hit->has_other_payload = !json_text_is_same(first.body.payload, message->payload);
    return err;
}

/* Writes the slot's list of generations. old_hash is the hash of the list before it changed. */
static void put_generations(struct msg *msg, struct slot *slot, struct hash128 old_hash)
{
    if (slot->state.has_generations_row)
        slot_digest_sub(slot, old_hash);
    slot->state.has_generations_row = true;

    struct bytes value = slot_encode_generations(&slot->state, &msg->arena);
    slot_digest_add(slot, slot_value_hash(slot->id, STORE_SLOT_GENERATIONS, value));
    store_put_slot_value(msg->batch, slot->id, STORE_SLOT_GENERATIONS, value);
    slot->state_changed = true;
}

/* Drops each generation that ended at before_ms or earlier. A generation ends when the next one starts, so the
 * newest is never dropped. Returns the number of dedup rows removed. The caller must store the shortened list. */
static uint64_t drop_generations(struct msg *msg, struct slot *slot, uint64_t before_ms)
{
    uint64_t removed_rows = 0;
    uint32_t drop_count = 0;

    /* Dropped rows must leave the slot's digest; each generation keeps the sum of their hashes, so they need not be
     * read. */
    while (drop_count + 1 < slot->state.generations_count &&
           slot->state.generations[drop_count + 1].started_ms <= before_ms) {
        const struct generation *old = &slot->state.generations[drop_count++];
        if (old->rows != 0) {
            store_remove_dedup_generation(msg->batch, slot->id, old->id);
            slot_digest_sub(slot, old->digest);
            removed_rows += old->rows;
        }
    }

    dedup_ids_drop(msg, slot, drop_count);
    slot->state.generations_count -= drop_count;
    memmove(slot->state.generations, slot->state.generations + drop_count,
            slot->state.generations_count * sizeof(slot->state.generations[0]));
    return removed_rows;
}

enum err dedup_apply_generation(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why)
{
    /* Write the open batch first, because it and msg->fresh may have rows of a generation that is about to be dropped.
     * New generations are rare, so the cost does not matter. */
    enum err err = msg_apply_flush(msg, why);
    if (err != OK)
        return err;
    assert(msg->fresh == NULL);

    struct hash128 old_hash =
        slot_value_hash(slot->id, STORE_SLOT_GENERATIONS, slot_encode_generations(&slot->state, &msg->arena));

    uint64_t time_ms = entry->command->time_ms;
    uint64_t window_ms = entry->command->dedup_generation.window_ms;
    uint64_t removed_rows = 0;
    if (time_ms >= window_ms)
        removed_rows = drop_generations(msg, slot, time_ms - window_ms);

    /* The keys of the removed rows contain channel names, and stay in the store's files until a purge. */
    if (removed_rows > 0)
        store_put_purge_marker(msg->batch, slot->id, STORE_SLOT_EXPIRED,
                               (struct row_purge_marker){entry->index, time_ms});

    /* Start the new generation, if the list has room. Otherwise new rows keep going into the current generation. That
     * is harmless: the rows of that generation just expire later. */
    if (slot->state.generations_count < MSG_GENERATIONS_MAX) {
        /* The new generation must not inherit the cached ids of a dropped one. */
        assert(slot->ids[slot->state.generations_count] == NULL);
        slot->state.generations[slot->state.generations_count++] =
            (struct generation){.id = entry->index, .started_ms = time_ms};
    }

    /* No generation can have started in the future. Correct start times that came from a clock that was ahead. */
    for (uint32_t i = 0; i < slot->state.generations_count; i++)
        slot->state.generations[i].started_ms = MIN(slot->state.generations[i].started_ms, time_ms);

    put_generations(msg, slot, old_hash);
    if (entry->result != NULL)
        entry->result->removed = removed_rows;
    return OK;
}
