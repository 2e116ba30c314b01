/* SPDX-License-Identifier: Apache-2.0 */
/* Applies three small commands. RAISE_FLOOR removes old delete records and ended jobs. SET_RETENTION stores the limits
 * of a channel in its row. MEMBERS stores the member table in slot 0, if the command expects the current revision. */
#include <string.h>

#include "msg/apply/expiry.h"
#include "msg/apply/jobs.h"
#include "msg/apply/proof.h"

static void floor_fields(struct codec *codec, struct floor *floor)
{
    CODEC_NUMBERS(codec, &floor->index, &floor->requested, &floor->kept_count);
    codec_check(codec, floor->requested <= floor->index);
}

bool floor_decode(struct bytes value, struct floor *ret)
{
    struct codec codec = codec_reader(value, NULL);
    *ret = (struct floor){0};
    if (value.len != 0)
        floor_fields(&codec, ret);
    return codec_is_done(&codec);
}

void floor_encode(struct floor floor, struct buf *out)
{
    struct codec codec = codec_writer(out);
    if (floor.index != 0)
        floor_fields(&codec, &floor);
}

static void put_floor(struct msg *msg, struct slot *slot, struct floor floor)
{
    /* A floor that goes back would promise delete records that are gone. */
    assert(floor.index >= slot->state.floor.index);
    assert(floor.requested >= slot->state.floor.requested);
    assert(floor.requested <= floor.index); /* floor_decode requires it */

    struct buf buf = BUF_INIT;
    floor_encode(slot->state.floor, &buf);
    slot_digest_sub(slot, msg_slot_value_hash(slot->id, STORE_SLOT_FLOOR, buf_bytes(&buf)));

    buf_clear(&buf);
    floor_encode(floor, &buf);
    slot_digest_add(slot, msg_slot_value_hash(slot->id, STORE_SLOT_FLOOR, buf_bytes(&buf)));
    store_put_slot_value(msg->batch, slot->id, STORE_SLOT_FLOOR, buf_bytes(&buf));
    buf_done(&buf);

    slot->state.floor = floor;
}

struct floor floor_raised(struct floor old, const struct command_raise_floor *command, uint64_t index)
{
    uint64_t floor_index = MIN(command->floor, index); /* later records do not exist yet */
    /* If keeps_from is not 0, the records of requested deletes must stay from that log index on, so their floor stops
     * just below it. Neither floor ever goes back. */
    uint64_t requested_index = command->keeps_from == 0 ? floor_index : MIN(floor_index, command->keeps_from - 1);
    return (struct floor){MAX(old.index, floor_index), MAX(old.requested, requested_index), old.kept_count};
}

bool floor_removes(struct floor floor, const struct row_delete_record *record)
{
    /* An edit with `erase` counts as requested. Its record is needed to remove the old payload from all files, and to
     * certify that. */
    bool is_requested = delete_is_requested(&record->origin) || record->origin.erases;
    return record->log_index <= (is_requested ? floor.requested : floor.index);
}

uint64_t floor_skip_removed(struct floor floor, uint64_t index)
{
    /* If no record is kept below floor.index, all up to there are gone. Otherwise only those up to floor.requested
     * are. */
    return MAX(index, floor.kept_count == 0 ? floor.index : floor.requested);
}

struct range floor_passed_range(struct floor old, struct floor raised, int which)
{
    if (which == FLOOR_RANGE_KEPT)
        return (struct range){old.requested + 1, MIN(raised.requested, old.index)};
    return (struct range){old.index + 1, raised.index};
}

/* Lowers *last to the record with which those between the two floors reach WORK_FLOOR_BYTES. */
static enum err limit_records(struct msg *msg, uint32_t slot, struct floor old, struct floor raised, uint64_t *last)
{
    enum err err = OK;
    uint64_t bytes = 0;
    for (int which = 0; err == OK && which < FLOOR_RANGES; which++) {
        struct range range = floor_passed_range(old, raised, which);
        struct store_iter *iter = store_iter_delete_log(msg->store, msg->snapshot, slot, /* channel */ NULL,
                                                        range.start, MIN(range.end, *last));
        while (bytes < WORK_FLOOR_BYTES && store_iter_next(iter)) {
            bytes += store_delete_record_bytes(store_iter_delete_record(iter));
            if (bytes >= WORK_FLOOR_BYTES)
                *last = store_iter_number(iter);
        }
        err = store_iter_done(iter);
    }
    return err;
}

enum err floor_limit(struct msg *msg, uint32_t slot, struct floor old, struct floor *floor, struct why *why)
{
    uint64_t last = floor->index;
    enum err err = jobs_limit_floor((struct job_lookup){msg->store, msg->snapshot, slot, /* arena */ NULL},
                                    old.requested, &floor->requested);
    if (err == OK)
        err = proofs_limit_floor(msg->store, msg->snapshot, slot, old.requested, &floor->requested);
    if (err == OK)
        err = limit_records(msg, slot, old, *floor, &last);

    floor->index = MAX(old.index, last);
    floor->requested = MIN(floor->requested, last);
    return err == OK ? OK : why_set(why, err, "cannot read the delete log of slot %u", slot);
}

enum err floor_read_jobs(struct msg *msg, uint32_t slot, struct floor old, struct floor raised,
                         struct expired_jobs *ret_expired, struct job_rows *ret_running, struct why *why)
{
    const struct job_lookup lookup = {msg->store, msg->snapshot, slot, &msg->arena};
    enum err err = jobs_find_expired(lookup, old.requested, raised.requested, ret_expired, why);
    return err == OK ? jobs_find(lookup, jobs_all_of(JOB_INDEX_RUNNING), ret_running, why) : err;
}

/* Discards the oldest part of the slot's delete log: removes the delete records, proofs and ended jobs between the
 * slot's current floor and the new `floor`, and stores the new floor. Adds the number of removed records to
 * *removed_count. The caller sets floor.kept_count to the slot's current count; this function computes the new
 * count. It stops below `floor` if that is too much work. */
static enum err raise_floor(struct msg *msg, struct slot *slot, struct floor floor, const struct entry *entry,
                            uint64_t *removed_count, struct why *why)
{
    struct expired_jobs expired;
    struct job_rows running;
    enum err err = msg_apply_flush(msg, why); /* records may be in the open batch */
    if (err == OK)
        err = floor_limit(msg, slot->id, slot->state.floor, &floor, why);
    if (err == OK)
        err = floor_read_jobs(msg, slot->id, slot->state.floor, floor, &expired, &running, why);
    if (err != OK)
        return err;

    struct hash128 removed_hash = {0};
    struct map *changed_jobs = map_new();
    for (int which = 0; err == OK && which < FLOOR_RANGES; which++) {
        struct range range = floor_passed_range(slot->state.floor, floor, which);
        struct store_iter *iter = store_iter_delete_log(msg->store, /* snapshot */ NULL, slot->id, /* channel */ NULL,
                                                        range.start, range.end);
        while (store_iter_next(iter)) {
            const struct row_delete_record *record = store_iter_delete_record(iter);
            if (!floor_removes(floor, record)) {
                floor.kept_count++;
                continue;
            }

            assert_in_tests(which != FLOOR_RANGE_KEPT || floor.kept_count > 0);
            removed_hash = hash128_add(removed_hash, row_delete_record_hash(slot->id, record));
            store_remove_delete_record(msg->batch, slot->id, record);

            if (delete_is_requested(&record->origin))
                jobs_count_record(msg, &running, record, changed_jobs);
            if (which == FLOOR_RANGE_KEPT) /* an earlier floor has kept this record */
                floor.kept_count--;
            ++*removed_count;
        }
        err = store_iter_done(iter);
    }

    /* The jobs are written after the last step that can fail, because writing a job changes the slot's digest, and
     * entry_discard below would not undo that change. */
    struct hash128 proofs_hash = {0};
    if (err == OK)
        err = proofs_remove_old(msg->store, msg->batch, slot->id, floor.requested, &proofs_hash, /* why */ NULL);
    if (err == OK) {
        removed_hash = hash128_add(removed_hash, proofs_hash);
        removed_hash = hash128_add(removed_hash, jobs_remove(msg->batch, slot->id, &expired.removed));
        jobs_renew(msg, slot, &expired.renewed, entry);
        jobs_put_counts(msg, slot, &running, changed_jobs, entry);
    }
    map_free(changed_jobs, NULL);

    if (err != OK) {
        entry_discard(msg);
        return why_set(why, err, "cannot read the delete log of slot %u", slot->id);
    }

    slot_digest_sub(slot, removed_hash);
    put_floor(msg, slot, floor);
    assert_in_tests(*removed_count + floor.kept_count <= slot->state.delete_records);
    slot->state.delete_records -= *removed_count;
    slot->state_changed = true;
    return OK;
}

enum err floor_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why)
{
    struct floor old = slot->state.floor;
    struct floor floor = floor_raised(old, &entry->command->raise_floor, entry->index);
    uint64_t removed_count = 0;
    enum err err = OK;
    if (floor.index > old.index || floor.requested > old.requested)
        err = raise_floor(msg, slot, floor, entry, &removed_count, why);

    if (err == OK && entry->result != NULL) {
        const struct floor reached = slot->state.floor;
        entry->result->floor = reached.index;
        entry->result->is_unfinished = reached.index < floor.index || reached.requested < floor.requested;
        entry->result->removed = removed_count;
    }
    return err;
}

/* Whether the channel's limits may have been set or removed after read_index, although its row does not say so: the row
 * did not exist all that time, and the slot has had a change that no row records. */
static bool may_have_missed_change(const struct slot *slot, const struct head *head, uint64_t read_index)
{
    bool has_same_row = head->exists && message_id_log_index(head->row.number) <= read_index;
    return !has_same_row && MAX(slot->state.limits_removed_index, slot->state.last_forget_index) > read_index;
}

static enum err refuse_as_overtaken(const struct entry *entry)
{
    if (entry->result != NULL)
        entry->result->deleted.err = ERR_BUSY;
    return OK;
}

enum err retention_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why)
{
    const struct command_set_retention *set = &entry->command->set_retention;
    struct head *head;
    enum err err = head_get(msg, slot, set->channel, &head, why);
    if (err != OK)
        return err;

    /* The override was set after this request had read the channel. The request counts as the earlier of the two, and
     * so its limits are replaced already. */
    if (set->spares_override && head->exists && own_limits(&head->row).overrides)
        return OK;

    /* The same holds for any limits that were set after the request had read the channel. But an override cannot count
     * as the earlier of the two, because the other request might then have been refused. */
    bool is_ordered = (entry->command->flags & COMMAND_ORDERED) != 0;
    if (is_ordered && head->exists && own_limits_index(&head->row) > set->read_index)
        return set->limits.overrides && !own_limits(&head->row).overrides ? refuse_as_overtaken(entry) : OK;

    /* Removing the limits of a channel that does not exist must not create it. Setting a limit does create it, in
     * head_put_row. */
    bool has_limits = !channel_limits_are_none(&set->limits);
    if (!head->exists && !has_limits) {
        if (is_ordered)
            slot_put_index(msg, slot, STORE_SLOT_LIMITS_REMOVED, &slot->state.limits_removed_index, entry->index);
        return OK;
    }

    if (is_ordered && may_have_missed_change(slot, head, set->read_index))
        return refuse_as_overtaken(entry);

    if (!head->exists)
        head->row.created_ms = entry->command->time_ms;

    /* The head keeps the encoded limits, and its row points to them. */
    struct buf buf = BUF_INIT;
    struct codec codec = codec_writer(&buf);
    channel_limits_fields(&codec, (struct channel_limits *)&set->limits);
    if (is_ordered)
        buf_put_varint(&buf, entry->index);
    assert(buf.len <= sizeof(head->retention));
    memcpy(head->retention, buf.data, buf.len);
    head->row.retention = has_limits || is_ordered ? bytes_of(head->retention, buf.len) : BYTES_NONE;
    buf_done(&buf);

    head_put_row(msg, slot, head, entry->index);
    expiry_request_check(msg, slot->id, head->channel); /* the new limits, or a rule again, may be exceeded already */
    return OK;
}

enum err members_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why)
{
    (void)why;
    const struct command_members *command = &entry->command->members;
    bool is_accepted = slot->id == 0 && command->expected_revision == slot->state.members_revision;
    if (is_accepted) {
        /* The stored value is the new revision, followed by the table. */
        struct buf buf = BUF_INIT;
        buf_put_le64(&buf, slot->state.members_revision + 1);
        buf_append_bytes(&buf, command->table);
        struct hash128 hash = slot_value_hash(slot->id, STORE_SLOT_MEMBERS, buf_bytes(&buf));
        slot_digest_sub(slot, slot->state.members_hash);
        slot_digest_add(slot, hash);
        store_put_slot_value(msg->batch, slot->id, STORE_SLOT_MEMBERS, buf_bytes(&buf));
        buf_done(&buf);
        slot->state.members_hash = hash;
        slot->state.members_revision++;
    }

    if (entry->result != NULL) {
        entry->result->members_err = is_accepted ? OK : ERR_CONFLICT;
        entry->result->members_revision = slot->state.members_revision;
    }
    return OK;
}
