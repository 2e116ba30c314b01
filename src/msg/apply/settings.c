/* SPDX-License-Identifier: Apache-2.0 */
/* RAISE_FLOOR removes old delete records, and user deletions that have ended. SET_RETENTION stores the limits of a channel in its row. MEMBERS
 * stores the table of the cluster's members as a value of slot 0, if it is based on the current revision. */
#include <string.h>

#include "msg/apply/expiry.h"
#include "msg/apply/users.h"

enum err floor_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why)
{
    uint64_t floor = entry->command->raise_floor.floor;
    if (floor > entry->index)
        floor = entry->index; /* later records do not exist yet */
    uint64_t removed = 0;
    if (floor > slot->state.floor) {
        enum err err = msg_apply_flush(msg, why); /* records may be in the open batch */
        if (err != OK)
            return err;
        struct user_deletions jobs;
        err = user_deletions_read(msg->store, NULL, slot->id, &msg->arena, &jobs, why);
        if (err != OK)
            return err;
        struct store_iter *iter = store_iter_delete_log(msg->store, NULL, slot->id, NULL, 0, floor);
        struct hash128 gone = {0};
        struct map *counted = map_new();
        while (store_iter_next(iter)) {
            const struct row_delete_record *record = store_iter_delete_record(iter);
            gone = hash128_add(gone, row_delete_record_hash(slot->id, record));
            store_remove_delete_record(msg->batch, slot->id, record);
            user_deletions_count(msg, slot, &jobs, record, counted);
            removed++;
        }
        err = store_iter_done(iter);
        if (err != OK)
            why_set(why, err, "cannot read the delete log of slot %u", slot->id);
        else
            err = user_deletions_collect(msg->store, msg->batch, slot->id, floor, slot->jobs, &gone, why);
        if (err == OK)
            user_deletions_put_counts(msg, slot, &jobs, counted, entry->index);
        map_free(counted, NULL);
        if (err != OK) {
            store_batch_clear(msg->batch); /* nothing else is in it */
            return err;
        }
        slot_sub(slot, gone);
        slot_put_index(msg, slot, STORE_SLOT_FLOOR, &slot->state.floor, floor);
        slot->state.delete_records -= removed;
        slot->state_changed = true;
    }
    if (entry->result != NULL) {
        entry->result->floor = slot->state.floor;
        entry->result->removed = removed;
    }
    return OK;
}

enum err retention_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why)
{
    const struct command_set_retention *set = &entry->command->set_retention;
    struct head *head;
    enum err err = head_get(msg, slot, set->channel, &head, why);
    if (err != OK)
        return err;
    bool none = set->max_age_ms == 0 && set->max_messages == 0 && set->max_bytes == 0;
    if (!head->exists && none)
        return OK;
    if (!head->exists)
        head->row.created_ms = entry->command->time_ms;
    struct buf buf = BUF_INIT;
    buf_put_le64(&buf, set->max_age_ms);
    buf_put_le64(&buf, set->max_messages);
    buf_put_le64(&buf, set->max_bytes);
    static_assert(MSG_RETENTION_BYTES == 24, "three le64");
    memcpy(head->retention, buf.data, MSG_RETENTION_BYTES);
    buf_done(&buf);
    head->row.retention = none ? BYTES_NONE : bytes_of(head->retention, MSG_RETENTION_BYTES);
    head_put_row(msg, slot, head, entry->index);
    if (!none)
        expiry_look_again(msg, slot->id, head->channel);
    return OK;
}

void retention_decode(struct bytes stored, struct msg_channel *ret)
{
    if (stored.len == MSG_RETENTION_BYTES) {
        struct reader reader = reader_of(stored);
        ret->retention_max_age_ms = reader_le64(&reader);
        ret->retention_max_messages = reader_le64(&reader);
        ret->retention_max_bytes = reader_le64(&reader);
    }
}

enum err members_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why)
{
    (void)why;
    const struct command_members *command = &entry->command->members;
    bool fits = slot->id == 0 && command->expected_revision == slot->state.members_revision;
    if (fits) {
        struct buf buf = BUF_INIT;
        buf_put_le64(&buf, slot->state.members_revision + 1);
        buf_append_bytes(&buf, command->table);
        struct hash128 hash = slot_value_hash(slot->id, STORE_SLOT_MEMBERS, buf_bytes(&buf));
        slot_sub(slot, slot->state.members_hash);
        slot_add(slot, hash);
        store_put_slot_value(msg->batch, slot->id, STORE_SLOT_MEMBERS, buf_bytes(&buf));
        buf_done(&buf);
        slot->state.members_hash = hash;
        slot->state.members_revision++;
    }
    if (entry->result != NULL) {
        entry->result->members_err = fits ? OK : ERR_CONFLICT;
        entry->result->members_revision = slot->state.members_revision;
    }
    return OK;
}
