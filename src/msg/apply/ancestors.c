/* SPDX-License-Identifier: Apache-2.0 */
/* The histories that a slot descends from (msg/changes.h). Only a restore changes them.
 * Format of the value ANCESTORS: for each one, oldest first, le64 history, and the shared, known and restored index. */
#include "msg/apply/state.h"

enum { ANCESTOR_BYTES = 32 };

/* *ret is empty if the slot was never restored. */
static enum err read_value(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                           struct store_value *value, struct bytes *ret, struct why *why)
{
    enum err err = store_get_slot_value(store, snapshot, slot, STORE_SLOT_ANCESTORS, value, ret);
    if (err == ERR_NOT_FOUND) {
        *ret = BYTES_NONE;
        return OK;
    }
    if (err == OK && (ret->len % ANCESTOR_BYTES != 0 || ret->len > (size_t)MSG_HISTORIES_MAX * ANCESTOR_BYTES))
        err = ERR_CORRUPT;
    return err == OK ? OK : why_set(why, err, "cannot read the earlier histories of slot %u", slot);
}

static enum err read_all(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                         struct msg_ancestors *ret, struct why *why)
{
    struct store_value value;
    struct bytes bytes = BYTES_NONE;
    store_value_init(&value);
    enum err err = read_value(store, snapshot, slot, &value, &bytes, why);
    struct reader reader = reader_of(bytes);
    ret->count = err == OK ? (uint32_t)(bytes.len / ANCESTOR_BYTES) : 0;
    for (uint32_t i = 0; i < ret->count; i++) {
        ret->items[i].history = reader_le64(&reader);
        ret->items[i].shared_index = reader_le64(&reader);
        ret->items[i].known_index = reader_le64(&reader);
        ret->items[i].restored_index = reader_le64(&reader);
    }
    store_value_done(&value);
    return err;
}

enum err msg_get_ancestors(struct msg *msg, uint32_t slot, struct msg_ancestors *ret, struct why *why)
{
    return read_all(msg->store, NULL, slot, ret, why);
}

enum err ancestor_find(struct store *store, const struct store_snapshot *snapshot, uint32_t slot, uint64_t history,
                       struct msg_ancestor *ret, struct why *why)
{
    struct msg_ancestors all;
    enum err err = read_all(store, snapshot, slot, &all, why);
    for (uint32_t i = 0; i < all.count; i++) {
        if (all.items[i].history == history) {
            *ret = all.items[i];
            return OK;
        }
    }
    return err == OK ? ERR_UNKNOWN_HISTORY : err;
}

enum err ancestors_put(struct msg *msg, struct slot *slot, const struct msg_ancestors *ancestors, struct why *why)
{
    struct bytes old;
    enum err err = read_value(msg->store, NULL, slot->id, &msg->value, &old, why);
    if (err != OK)
        return err;
    struct buf buf = BUF_INIT;
    for (uint32_t i = 0; i < ancestors->count; i++) {
        buf_put_le64(&buf, ancestors->items[i].history);
        buf_put_le64(&buf, ancestors->items[i].shared_index);
        buf_put_le64(&buf, ancestors->items[i].known_index);
        buf_put_le64(&buf, ancestors->items[i].restored_index);
    }
    slot_sub(slot, msg_slot_value_hash(slot->id, STORE_SLOT_ANCESTORS, old));
    slot_add(slot, msg_slot_value_hash(slot->id, STORE_SLOT_ANCESTORS, buf_bytes(&buf)));
    store_put_slot_value(msg->batch, slot->id, STORE_SLOT_ANCESTORS, buf_bytes(&buf));
    buf_done(&buf);
    return OK;
}
