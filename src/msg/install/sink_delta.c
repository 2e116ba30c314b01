/* SPDX-License-Identifier: Apache-2.0 */
/* Merges the rows of a delta with those of the receiver.
 *
 * A row replaces an existing one only if its log index is higher. A deleted message is never restored. The digest
 * is always the sum over the rows in the store, so a row that exists already does not change it. Therefore rows of
 * an earlier, unfinished delta and rows above the base that the receiver applied itself do no harm.
 *
 * Rows are read from the store only, so the open batch is written first if it changes what is read (intervals
 * before messages). A source must send each key once; otherwise the digest differs at the end.
 *
 * A received interval replaces all existing intervals inside it and the messages between them. The digest of the
 * messages in such a gap is the difference between the totals of its last message row and those at its start,
 * plus the excess of its edited messages.
 * Existing intervals are replaced in steps of INTERVALS_PER_STEP to keep batches small. After each step, the store
 * has one valid interval for the part that is done. */
#include <string.h>

#include "msg/install/installing.h"
#include "msg/apply/users.h"
#include "store/ttl.h"

enum { INTERVALS_PER_STEP = 10000, RECORDS_PER_STEP = 1000 };

/* ---- small values ---------------------------------------------------------------------------------- */
/* Removes the delete records at or below the floor, like RAISE_FLOOR. */
static enum err collect(struct msg_sink *sink, uint64_t floor, struct why *why)
{
    uint32_t count;
    do {
        struct store_iter *iter = store_iter_delete_log(sink->store, NULL, sink->slot, NULL, 0, floor);
        count = 0;
        while (count < RECORDS_PER_STEP && store_iter_next(iter)) {
            const struct row_delete_record *record = store_iter_delete_record(iter);
            sink_sub(sink, row_delete_record_hash(sink->slot, record));
            sink->run.state.delete_records--;
            store_remove_delete_record(sink->batch, sink->slot, record);
            count++;
        }
        enum err err = store_iter_done(iter);
        if (err != OK)
            return sink_fault(sink, err, "delete log", why);
        if (count == RECORDS_PER_STEP) {
            err = sink_write(sink, why);
            if (err != OK)
                return err;
        }
    } while (count == RECORDS_PER_STEP);
    struct hash128 gone = {0};
    enum err err = user_deletions_collect(sink->store, sink->batch, sink->slot, floor, NULL, &gone, why);
    sink_sub(sink, gone);
    return err;
}

static enum err merge_floor(struct msg_sink *sink, struct bytes value, struct why *why)
{
    struct reader reader = reader_of(value);
    uint64_t floor = reader_le64(&reader);
    if (!reader_is_done(&reader) || floor < sink->run.state.floor)
        return why_set(why, ERR_CORRUPT, "a floor of slot %u that is malformed or below the current one", sink->slot);
    if (floor > sink->run.state.floor) {
        enum err err = collect(sink, floor, why);
        if (err != OK)
            return err;
    }
    sink->run.state.floor = floor;
    return OK;
}

static enum err merge_generations(struct msg_sink *sink, struct bytes value, struct why *why)
{
    struct slot_state old = sink->run.state;
    enum err err = sink_set_generations(sink, value, why);
    if (err != OK)
        return err;
    for (uint32_t i = 0; i < old.generations_count; i++) {
        const struct generation *generation = &old.generations[i];
        if (sink_find_generation(sink, generation->id) == NULL && generation->rows != 0) {
            store_remove_dedup_generation(sink->batch, sink->slot, generation->id);
            sink_sub(sink, generation->digest);
        }
    }
    return OK;
}

static enum err merge_value(struct msg_sink *sink, const struct store_row *row, const struct chunk_row *raw,
                            struct why *why)
{
    enum store_slot_key key = (enum store_slot_key)row->number;
    enum err err = OK;
    if (key == STORE_SLOT_FLOOR)
        err = merge_floor(sink, row->small, why);
    else if (key == STORE_SLOT_GENERATIONS)
        err = merge_generations(sink, row->small, why);
    if (err != OK)
        return err;
    struct bytes old;
    err = store_get_slot_value(sink->store, NULL, sink->slot, key, &sink->value, &old);
    if (err == OK)
        sink_sub(sink, msg_slot_value_hash(sink->slot, key, old));
    else if (err != ERR_NOT_FOUND)
        return sink_fault(sink, err, "small values", why);
    sink_add(sink, msg_slot_value_hash(sink->slot, key, row->small));
    store_batch_put_raw(sink->batch, row->family, raw->key, raw->value);
    return OK;
}

/* ---- rows with a log index -------------------------------------------------------------------------- */
static enum err merge_record(struct msg_sink *sink, const struct store_row *row, struct why *why)
{
    struct row_delete_record own;
    enum err err = store_get_delete_record(sink->store, NULL, sink->slot, row->number, &sink->value, &own);
    if (err == OK)
        return OK;
    if (err != ERR_NOT_FOUND)
        return sink_fault(sink, err, "delete log", why);
    sink->run.state.delete_records++;
    sink_add(sink, row_delete_record_hash(sink->slot, &row->record));
    store_put_delete_record(sink->batch, sink->slot, &row->record);
    return OK;
}

static enum err merge_channel(struct msg_sink *sink, const struct store_row *row, const struct chunk_row *raw,
                              struct why *why)
{
    struct row_channel own;
    enum err err = store_get_channel(sink->store, NULL, sink->slot, row->channel, &sink->value, &own);
    if (err == OK) {
        if (own.log_index >= row->channel_row.log_index)
            return OK;
        sink_sub(sink, row_channel_hash(sink->slot, row->channel, &own));
    } else if (err == ERR_NOT_FOUND) {
        sink->run.state.channels++;
    } else {
        return sink_fault(sink, err, "channels", why);
    }
    sink_add(sink, row_channel_hash(sink->slot, row->channel, &row->channel_row));
    store_batch_put_raw(sink->batch, row->family, raw->key, raw->value);
    return OK;
}

static enum err merge_dedup(struct msg_sink *sink, const struct store_row *row, const struct chunk_row *raw,
                            struct why *why)
{
    struct generation *generation = sink_find_generation(sink, row->number);
    if (generation == NULL) {
        return why_set(why, ERR_CORRUPT, "a dedup row of the dropped generation %" PRIu64 " of slot %u", row->number,
                       sink->slot);
    }
    struct row_dedup own;
    enum err err = store_get_dedup(sink->store, NULL, sink->slot, row->number, row->channel, row->dedup_id, &own);
    if (err == OK) {
        if (own.log_index >= row->dedup.log_index)
            return OK;
        struct hash128 old = row_dedup_hash(sink->slot, row->number, row->channel, row->dedup_id, &own);
        generation->rows--;
        generation->digest = hash128_sub(generation->digest, old);
        sink_sub(sink, old);
    } else if (err != ERR_NOT_FOUND) {
        return sink_fault(sink, err, "dedup rows", why);
    }
    struct hash128 hash = row_dedup_hash(sink->slot, row->number, row->channel, row->dedup_id, &row->dedup);
    generation->rows++;
    generation->digest = hash128_add(generation->digest, hash);
    sink_add(sink, hash);
    store_batch_put_raw(sink->batch, row->family, raw->key, raw->value);
    return OK;
}

/* ---- intervals --------------------------------------------------------------------------------------- */
/* Subtracts the messages of [from, to] from the digest. No existing interval overlaps this range. Sets *first
 * (if it is 0) and *last to the range of message rows to remove; leaves them unchanged if there are none. */
static enum err drop_gap(struct msg_sink *sink, struct channel channel, uint64_t from, uint64_t to,
                         struct totals before, uint64_t *first, uint64_t *last, struct why *why)
{
    uint64_t seq;
    struct row_message row;
    if (from > to)
        return OK;
    enum err err = store_find_message_before(sink->store, NULL, sink->slot, channel, to, &sink->value, &seq, &row);
    if (err == ERR_NOT_FOUND || (err == OK && seq < from))
        return OK;
    if (err != OK)
        return sink_fault(sink, err, "messages", why);
    sink_sub(sink, hash128_sub(row.totals.digest, before.digest));
    *first = *first == 0 ? from : *first;
    *last = seq;
    return OK;
}

static enum err drop_edits(struct msg_sink *sink, struct channel channel, uint64_t from, uint64_t to, struct why *why)
{
    struct store_iter *iter = store_iter_edits(sink->store, NULL, sink->slot, channel, from, to);
    while (store_iter_next(iter)) {
        sink_sub(sink, store_iter_edit(iter)->excess.digest);
        store_remove_edit(sink->batch, sink->slot, channel, store_iter_seq(iter));
    }
    enum err err = store_iter_done(iter);
    return err == OK ? OK : sink_fault(sink, err, "index of edited messages", why);
}

/* Removes one step of the existing intervals inside fence, and the messages between them. The part of the fence
 * that is done ends at *ret_end, with the totals *ret_at_end. */
static enum err absorb(struct msg_sink *sink, struct channel channel, const struct row_deleted *fence,
                       uint64_t *ret_end, struct totals *ret_at_end, struct why *why)
{
    struct store_iter *iter =
        store_iter_deleted(sink->store, NULL, sink->slot, channel, fence->start, fence->end, false);
    uint64_t next = fence->start, first = 0, last = 0;
    struct totals before = fence->before_start;
    uint32_t count = 0;
    enum err err = OK;
    while (err == OK && count < INTERVALS_PER_STEP && store_iter_next(iter)) {
        const struct row_deleted *own = store_iter_deleted_row(iter);
        if (own->start < fence->start || own->end > fence->end) {
            err = why_set(why, ERR_CORRUPT,
                          "slot %u: the interval %" PRIu64 "-%" PRIu64 " is not inside %" PRIu64 "-%" PRIu64,
                          sink->slot, own->start, own->end, fence->start, fence->end);
            break;
        }
        err = drop_gap(sink, channel, next, own->start - 1, before, &first, &last, why);
        sink_sub(sink, row_deleted_hash(sink->slot, channel, own));
        store_remove_deleted(sink->batch, sink->slot, channel, &own->start, 1);
        next = own->end + 1;
        before = own->at_end;
        count++;
    }
    enum err done = store_iter_done(iter);
    if (err == OK && done != OK)
        err = sink_fault(sink, done, "deleted intervals", why);
    *ret_end = next - 1;
    *ret_at_end = before;
    if (err == OK && count < INTERVALS_PER_STEP) {
        err = drop_gap(sink, channel, next, fence->end, before, &first, &last, why);
        *ret_end = fence->end;
        *ret_at_end = fence->at_end;
    }
    if (err != OK || last == 0)
        return err;
    store_remove_messages(sink->batch, sink->slot, channel, first, last);
    return drop_edits(sink, channel, first, last, why);
}

static enum err merge_interval(struct msg_sink *sink, const struct store_row *row, const struct chunk_row *raw,
                               struct why *why)
{
    const struct row_deleted *fence = &row->deleted;
    if (fence->start != row->number || fence->start == 0 || fence->end < fence->start)
        return why_set(why, ERR_CORRUPT, "invalid interval in slot %u", sink->slot);
    sink_channel_leave(sink);
    for (;;) {
        struct row_deleted done = *fence;
        enum err err = absorb(sink, row->channel, fence, &done.end, &done.at_end, why);
        if (err != OK)
            return err;
        sink->has_intervals = true;
        sink_add(sink, row_deleted_hash(sink->slot, row->channel, &done));
        if (done.end == fence->end) {
            store_batch_put_raw(sink->batch, row->family, raw->key, raw->value);
            return OK;
        }
        store_put_deleted(sink->batch, sink->slot, row->channel, &done);
        err = sink_write(sink, why);
        if (err != OK)
            return err;
    }
}

/* ---- messages ------------------------------------------------------------------------------------------ */
void sink_channel_leave(struct msg_sink *sink)
{
    if (sink->channel.intervals != NULL) {
        /* next_interval has reported an error already. */
        enum err err = store_iter_done(sink->channel.intervals);
        (void)err;
        sink->channel.intervals = NULL;
    }
    sink->channel.is_loaded = false;
}

static enum err next_interval(struct msg_sink *sink, struct why *why)
{
    struct sink_channel *channel = &sink->channel;
    channel->has_interval = store_iter_next(channel->intervals);
    if (channel->has_interval) {
        channel->interval = *store_iter_deleted_row(channel->intervals);
        return OK;
    }
    struct store_iter *iter = channel->intervals;
    channel->intervals = NULL;
    enum err err = store_iter_done(iter);
    return err == OK ? OK : sink_fault(sink, err, "deleted intervals", why);
}

/* Loads the last seq and the intervals of the channel, before its message `seq` is merged. */
static enum err load_channel(struct msg_sink *sink, struct channel channel, uint64_t seq, struct why *why)
{
    struct sink_channel *own = &sink->channel;
    struct channel loaded = {own->type, bytes_of(own->id, own->id_len)};
    if (own->is_loaded && channel_is_equal(loaded, channel))
        return OK;
    enum err err = OK;
    if (sink->has_intervals) {
        err = sink_write(sink, why);
        if (err != OK)
            return err;
    }
    sink_channel_leave(sink);
    own->type = channel.type;
    own->id_len = (uint32_t)channel.id.len;
    memcpy(own->id, channel.id.data, channel.id.len);
    struct row_message row;
    err = store_find_message_before(sink->store, NULL, sink->slot, channel, MSG_SEQ_MAX, &sink->value, &own->last_seq,
                                    &row);
    if (err == ERR_NOT_FOUND)
        own->last_seq = 0;
    else if (err != OK)
        return sink_fault(sink, err, "messages", why);
    own->intervals = store_iter_deleted(sink->store, NULL, sink->slot, channel, seq, MSG_SEQ_MAX, false);
    err = next_interval(sink, why);
    own->is_loaded = err == OK;
    return err;
}

/* Sets *ret to whether an existing interval covers seq. Messages of a channel arrive in seq order. */
static enum err is_deleted(struct msg_sink *sink, uint64_t seq, bool *ret, struct why *why)
{
    const struct sink_channel *own = &sink->channel;
    while (own->has_interval && own->interval.end < seq) {
        enum err err = next_interval(sink, why);
        if (err != OK)
            return err;
    }
    *ret = own->has_interval && own->interval.start <= seq;
    return OK;
}

static uint64_t changed_index(const struct row_message *row)
{
    return MAX(message_id_log_index(row->message_id), row->edit.log_index);
}

static enum err merge_message(struct msg_sink *sink, const struct store_row *row, const struct chunk_row *raw,
                              struct why *why)
{
    bool deleted = false;
    enum err err = load_channel(sink, row->channel, row->number, why);
    if (err == OK)
        err = is_deleted(sink, row->number, &deleted, why);
    if (err != OK || deleted)
        return err;
    if (row->number <= sink->channel.last_seq) {
        struct row_message own;
        err = store_get_message(sink->store, NULL, sink->slot, row->channel, row->number, &sink->value, &own);
        if (err == OK) {
            if (changed_index(&own) >= changed_index(&row->message))
                return OK;
            sink_sub(sink, row_message_hash(sink->slot, row->channel, row->number, &own));
        } else if (err != ERR_NOT_FOUND) {
            return sink_fault(sink, err, "messages", why);
        }
    }
    sink_add(sink, row_message_hash(sink->slot, row->channel, row->number, &row->message));
    if (row->message.edit.log_index != 0)
        store_put_edit(sink->batch, sink->slot, row->channel, row->number, &row->message.edit);
    if (!MUTANT(delta_without_ttls))
        store_put_ttl(sink->batch, sink->slot, row->channel, row->number, &row->message);
    store_batch_put_raw(sink->batch, row->family, raw->key, raw->value);
    return OK;
}

/* ---- users --------------------------------------------------------------------------------------------- */
struct hash128 user_row_hash(const struct store_row *row)
{
    return row->from_uid.len == 0 ? row_user_deletion_hash(row->slot, &row->user_deletion)
                                  : row_user_channel_hash(row->slot, row->channel, row->from_uid, &row->user_channel);
}

/* The source has removed the channels of the user when the job ended. Only the receiver's own row has the name. */
static enum err remove_user_channels(struct msg_sink *sink, const struct row_user_deletion *own, struct why *why)
{
    struct hash128 gone;
    enum err err = sink_write(sink, why); /* rows in the batch would be removed again */
    if (err == OK)
        err = user_channels_remove(sink->store, sink->batch, sink->slot, own, &gone, why);
    if (err == OK) {
        sink_sub(sink, gone);
        err = sink_write(sink, why);
    }
    return err;
}

static enum err merge_user_deletion(struct msg_sink *sink, const struct store_row *row, const struct chunk_row *raw,
                                    struct why *why)
{
    struct row_user_deletion own;
    enum err err = store_get_user_deletion(sink->store, NULL, sink->slot, row->number, &sink->value, &own);
    if (err == OK && own.changed_index >= row->user_deletion.changed_index)
        return OK;
    if (err != OK && err != ERR_NOT_FOUND)
        return sink_fault(sink, err, "user deletions", why);
    if (err == OK && own.state == USER_DELETION_RUNNING && row->user_deletion.state == USER_DELETION_DONE) {
        err = remove_user_channels(sink, &own, why);
        if (err != OK)
            return err;
    }
    if (err == OK)
        sink_sub(sink, row_user_deletion_hash(sink->slot, &own));
    sink_add(sink, user_row_hash(row));
    store_batch_put_raw(sink->batch, row->family, raw->key, raw->value);
    return OK;
}

static enum err merge_user_channel(struct msg_sink *sink, const struct store_row *row, const struct chunk_row *raw,
                                   struct why *why)
{
    struct row_user_channel own;
    enum err err = store_get_user_channel(sink->store, NULL, sink->slot, row->from_uid, row->channel, &own);
    if (err == OK && own.log_index >= row->user_channel.log_index)
        return OK;
    if (err == OK)
        sink_sub(sink, row_user_channel_hash(sink->slot, row->channel, row->from_uid, &own));
    else if (err != ERR_NOT_FOUND)
        return sink_fault(sink, err, "channels of users", why);
    sink_add(sink, user_row_hash(row));
    store_batch_put_raw(sink->batch, row->family, raw->key, raw->value);
    return OK;
}

enum err sink_merge(struct msg_sink *sink, const struct store_row *row, const struct chunk_row *raw, struct why *why)
{
    switch (row->family) {
    case STORE_SLOTS:
        return merge_value(sink, row, raw, why);
    case STORE_MESSAGES:
        return merge_message(sink, row, raw, why);
    case STORE_CHANNELS:
        return merge_channel(sink, row, raw, why);
    case STORE_DELETED:
        return merge_interval(sink, row, raw, why);
    case STORE_DELETE_LOG:
        return merge_record(sink, row, why);
    case STORE_DEDUP:
        return merge_dedup(sink, row, raw, why);
    case STORE_USERS:
        return row->from_uid.len == 0 ? merge_user_deletion(sink, row, raw, why)
                                      : merge_user_channel(sink, row, raw, why);
    case STORE_DEFAULT:
    case STORE_FAMILIES:
    default:
        break;
    }
    return why_set(why, ERR_CORRUPT, "a row that does not belong to the state of a slot");
}

/* ---- reading ahead ------------------------------------------------------------------------------------- */
static enum err read_channel_at(struct store *store, const struct store_row *row, uint64_t seq,
                                struct store_value *value)
{
    struct store_iter *iter = store_iter_deleted(store, NULL, row->slot, row->channel, row->number, MSG_SEQ_MAX, false);
    (void)store_iter_next(iter);
    enum err err = store_iter_done(iter);
    struct row_message own;
    return err == OK ? store_find_message_before(store, NULL, row->slot, row->channel, seq, value, &seq, &own) : err;
}

static enum err read_edits(struct store *store, const struct store_row *row, struct store_value *value)
{
    if (row->family == STORE_MESSAGES)
        return store_get_message(store, NULL, row->slot, row->channel, row->number, value, &(struct row_message){0});
    struct store_iter *iter = store_iter_edits(store, NULL, row->slot, row->channel, row->number, row->deleted.end);
    while (store_iter_next(iter))
        continue;
    return store_iter_done(iter);
}

/* The first reads of sink_merge for the row. */
static enum err read_own(struct store *store, const struct store_row *row, struct store_value *value)
{
    struct store_row own;
    if (row->family == STORE_MESSAGES || row->family == STORE_DELETED)
        return read_channel_at(store, row, row->family == STORE_DELETED ? row->deleted.end : MSG_SEQ_MAX, value);
    if (row->family == STORE_CHANNELS)
        return store_get_channel(store, NULL, row->slot, row->channel, value, &own.channel_row);
    if (row->family == STORE_DELETE_LOG)
        return store_get_delete_record(store, NULL, row->slot, row->number, value, &own.record);
    if (row->family == STORE_DEDUP)
        return store_get_dedup(store, NULL, row->slot, row->number, row->channel, row->dedup_id, &own.dedup);
    if (row->family == STORE_USERS && row->from_uid.len > 0)
        return store_get_user_channel(store, NULL, row->slot, row->from_uid, row->channel, &own.user_channel);
    return OK;
}

void msg_sink_read_ahead(struct msg *msg, const struct chunk_rows *rows, uint32_t share, uint32_t shares)
{
    struct reader reader = reader_of(rows->rows);
    struct chunk_row raw;
    struct store_value value;
    struct buf extra = BUF_INIT;
    struct channel last = {0}; /* of the last message */
    uint64_t first = (uint64_t)rows->count * share / shares, end = (uint64_t)rows->count * (share + 1) / shares;
    enum err err = OK;
    store_value_init(&value);
    for (uint64_t i = 0; (err == OK || err == ERR_NOT_FOUND) && i < end && chunk_row_next(&reader, &raw); i++) {
        struct store_row row;
        if (i < first)
            continue;
        err = store_row_decode((enum store_family)raw.family, raw.key, raw.value, &extra, &row);
        if (err != OK || row.slot >= msg->slot_count)
            break;
        if (row.family == STORE_DELETED || (row.family == STORE_MESSAGES && row.message.edit.log_index != 0))
            err = read_edits(msg->store, &row, &value);
        if (row.family == STORE_MESSAGES && channel_is_equal(row.channel, last))
            continue;
        last = row.family == STORE_MESSAGES ? row.channel : last;
        err = read_own(msg->store, &row, &value);
    }
    store_value_done(&value);
    buf_done(&extra);
}
