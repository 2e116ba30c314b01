/* SPDX-License-Identifier: Apache-2.0 */
/* struct view: the state of one channel in one snapshot of the store. Every query starts with one.
 *
 * Opening it reads the channel row, the last message row and, if messages were ever deleted, the deleted interval
 * that starts at 1. Counts and bytes are differences of running totals. */

#include "msg/query/view.h"

enum err view_fault(const struct view *view, enum err err, const char *what, uint64_t seq, struct why *why)
{
    if (err == ERR_NOT_FOUND)
        err = ERR_CORRUPT; /* a row that must be there */
    return why_set(why, err, "cannot read %s at seq %" PRIu64 " of channel %u/'%.*s' in slot %u", what, seq,
                   view->channel.type, (int)view->channel.id.len, (const char *)view->channel.id.data, view->slot);
}

static enum err load_first(struct view *view, struct why *why)
{
    view->first_seq = view->last_seq == 0 ? 0 : 1;
    if (view->row.deleted_count == 0 || view->last_seq == 0)
        return OK;
    struct row_deleted interval;
    enum err err = store_find_deleted_before(view->store, view->snapshot, view->slot, view->channel, 1, &interval);
    if (err == ERR_NOT_FOUND)
        return OK;
    if (err != OK)
        return view_fault(view, err, "the first deleted interval", 1, why);
    view->first_seq = interval.end >= view->last_seq ? 0 : interval.end + 1;
    return OK;
}

/* Reads the newest message with an iterator, which does not copy it. */
static enum err load_last(struct view *view, struct why *why)
{
    view->last_seq = view->row.last_seq;
    view->last_timestamp_ms = view->row.last_timestamp_ms;
    view->totals = view->row.totals_at_last;
    struct store_iter *iter = store_iter_messages(view->store, view->snapshot, view->slot, view->channel,
                                                  view->row.last_seq + 1, MSG_SEQ_MAX, true);
    if (view->row.deleted_count > 0)
        store_iter_expect_removed(iter);
    if (store_iter_next(iter)) {
        const struct row_message *row = store_iter_message(iter);
        view->last_seq = store_iter_seq(iter);
        view->last_timestamp_ms = row->timestamp_ms;
        view->totals = row->totals;
    }
    enum err err = store_iter_done(iter);
    return err == OK ? OK : view_fault(view, err, "the last message", MSG_SEQ_MAX, why);
}

enum err view_load_row(struct view *view, struct channel channel, const struct row_channel *row, struct why *why)
{
    view->channel = channel;
    view->exists = true;
    view->row = *row;
    return view_load_bounds(view, why);
}

enum err view_load_readable(struct view *view, struct why *why)
{
    uint64_t readable = 0, damaged = MSG_SEQ_MAX;
    view->last_seq = view->row.last_seq;
    view->last_timestamp_ms = view->row.last_timestamp_ms;
    view->totals = view->row.totals_at_last;
    while (damaged - readable > 1) {
        uint64_t middle = readable + (damaged - readable) / 2, seq;
        struct row_message row;
        enum err err = store_find_message_before(view->store, view->snapshot, view->slot, view->channel, middle,
                                                 &view->scrap, &seq, &row);
        if (err == ERR_CORRUPT) {
            damaged = middle;
            continue;
        }
        if (err != OK && err != ERR_NOT_FOUND)
            return view_fault(view, err, "a message", middle, why);
        readable = middle;
        if (err == OK && seq > view->last_seq) {
            view->last_seq = seq;
            view->last_timestamp_ms = row.timestamp_ms;
            view->totals = row.totals;
        }
    }
    return load_first(view, why);
}

enum err view_move(struct view *view, struct channel channel, struct why *why)
{
    view->channel = channel;
    view->exists = false;
    view->row = (struct row_channel){0};
    view->first_seq = view->last_seq = view->last_timestamp_ms = 0;
    view->totals = (struct totals){0};
    enum err err = store_get_channel(view->store, view->snapshot, view->slot, channel, &view->value, &view->row);
    if (err == ERR_NOT_FOUND)
        return OK;
    if (err != OK)
        return view_fault(view, err, "the channel row", 0, why);
    view->exists = true;
    return OK;
}

enum err view_load_bounds(struct view *view, struct why *why)
{
    if (!view->exists)
        return OK;
    enum err err = load_last(view, why);
    return err == OK ? load_first(view, why) : err;
}

enum err view_open(struct msg *msg, struct channel channel, struct view *ret, struct why *why)
{
    enum err err = view_open_row(msg, channel, ret, why);
    if (err != OK)
        return err;
    err = view_load_bounds(ret, why);
    if (err != OK)
        view_close(ret);
    return err;
}

enum err view_open_slot(struct msg *msg, uint32_t slot, struct view *ret, struct why *why)
{
    *ret = (struct view){.store = msg->store, .snapshot = store_snapshot_new(msg->store), .slot = slot};
    store_value_init(&ret->value);
    store_value_init(&ret->scrap);
    enum err err = store_get_applied(ret->store, ret->snapshot, slot, &ret->applied);
    if (err == OK)
        return OK;
    view_close(ret);
    return why_set(why, err, "cannot read the applied index of slot %u", slot);
}

enum err view_open_row(struct msg *msg, struct channel channel, struct view *ret, struct why *why)
{
    enum err err = view_open_slot(msg, channel_slot(channel, msg->slot_count), ret, why);
    if (err != OK)
        return err;
    err = view_move(ret, channel, why);
    if (err != OK)
        view_close(ret);
    return err;
}

void view_close(struct view *view)
{
    store_value_done(&view->value);
    store_value_done(&view->scrap);
    store_snapshot_free(view->store, view->snapshot);
    view->snapshot = NULL;
}

enum err view_find_interval(struct view *view, uint64_t seq, bool *ret_found, struct range *ret, struct why *why)
{
    *ret_found = false;
    if (view->row.deleted_count == 0)
        return OK;
    struct row_deleted interval;
    enum err err = store_find_deleted_before(view->store, view->snapshot, view->slot, view->channel, seq, &interval);
    if (err == ERR_NOT_FOUND)
        return OK;
    if (err != OK)
        return view_fault(view, err, "a deleted interval", seq, why);
    if (interval.end >= seq) {
        *ret_found = true;
        *ret = (struct range){interval.start, interval.end};
    }
    return OK;
}

enum err view_last_before(struct view *view, uint64_t from, uint64_t to, uint64_t time_ms, uint64_t *ret_seq,
                          struct why *why)
{
    uint64_t low = from, high = to, found = 0;
    while (low <= high && high != 0) {
        uint64_t middle = low + (high - low) / 2;
        uint64_t seq;
        struct row_message row;
        enum err err = store_find_message_before(view->store, view->snapshot, view->slot, view->channel, middle,
                                                 &view->scrap, &seq, &row);
        if (err != OK && err != ERR_NOT_FOUND)
            return view_fault(view, err, "a message", middle, why);
        if (err == ERR_NOT_FOUND || seq < low) {
            low = middle + 1; /* all of [low, middle] are deleted */
        } else if (row.timestamp_ms < time_ms) {
            found = seq;
            low = middle + 1;
        } else {
            high = seq - 1;
        }
    }
    *ret_seq = found;
    return OK;
}

enum err view_find_newest(struct view *view, uint64_t number, uint64_t *ret_seq, struct why *why)
{
    uint64_t high = view->last_seq, left = number;
    struct store_iter *iter =
        store_iter_deleted(view->store, view->snapshot, view->slot, view->channel, 1, view->last_seq, true);
    while (store_iter_next(iter)) {
        const struct row_deleted *interval = store_iter_deleted_row(iter);
        uint64_t visible = high - interval->end;
        if (visible >= left)
            break;
        left -= visible;
        high = interval->start - 1;
    }
    enum err err = store_iter_done(iter);
    *ret_seq = high - left + 1;
    return err == OK ? OK : view_fault(view, err, "deleted intervals", high, why);
}

void view_channel(const struct view *view, struct arena *arena, struct msg_channel *ret)
{
    *ret = (struct msg_channel){
        .channel = {view->channel.type, arena_copy(arena, view->channel.id)},
        .slot = view->slot,
        .first_seq = view->first_seq,
        .last_seq = view->last_seq,
        .message_count = view->last_seq - view->row.deleted_count,
        .deleted_count = view->row.deleted_count - skipped_in(view->row.skipped, (struct range){1, MSG_SEQ_MAX}),
        .bytes = view->totals.bytes - view->row.deleted_bytes,
        .last_timestamp_ms = view->last_timestamp_ms,
        .delete_version = view->row.delete_version,
        .created_ms = view->row.created_ms,
        .import_mark = view->row.import_mark,
        .applied_index = view->applied.index,
    };
    retention_decode(view->row.retention, ret);
    uint32_t count = skipped_count(view->row.skipped);
    ret->skipped_count = MIN(count, DELETE_RANGES_MAX);
    struct range *skipped = arena_alloc(arena, ret->skipped_count * sizeof(*skipped));
    for (uint32_t i = 0; i < ret->skipped_count; i++)
        skipped[i] = skipped_at(view->row.skipped, i);
    ret->skipped = skipped;
}

void message_copy(struct arena *arena, uint64_t seq, const struct row_message *row, struct msg_message *ret)
{
    *ret = (struct msg_message){seq, row->message_id, row->timestamp_ms, row->body};
    fields_keep(arena, message_fields(&ret->body));
}

uint64_t message_bytes(const struct row_message *row)
{
    enum { OVERHEAD_BYTES = 64 };
    return fields_len(message_fields(&row->body)) + OVERHEAD_BYTES;
}

void reverse_messages(struct msg_message *items, uint32_t count)
{
    for (uint32_t i = 0, k = count; i + 1 < k--; i++) {
        struct msg_message swap = items[i];
        items[i] = items[k];
        items[k] = swap;
    }
}
