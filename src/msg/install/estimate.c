/* SPDX-License-Identifier: Apache-2.0 */
/* Estimates how much a delta and a full install of a slot would send, so that the leader can choose between them. This
 * takes a few seeks per channel, which is little compared with the transfer. Payload bytes come from the running totals
 * in the message rows. They are exact unless the messages since the base were edited, or have more than
 * DELETED_RANGES_MAX deleted ranges between them. The other bytes of a row are estimated by a constant. */
#include "msg/install/installing.h"

enum {
    MESSAGE_OVERHEAD_BYTES = 110,
    DEDUP_ROW_BYTES = 110,
    CHANNEL_ROW_BYTES = 110,
    DELETED_RANGE_BYTES = 110,
    RECORD_BYTES = 120,
    RANGE_BYTES = 6,
    VALUES_BYTES = 200,
    DELETED_RANGES_MAX = 1000, /* deleted ranges that are read per channel */
    CHANNELS_PER_ITERATOR = 4096
};

struct estimate {
    struct msg_source *source;
    uint64_t base;
    struct msg_source_estimate *ret;
    struct view view; /* borrows the snapshot of the source */
};

/* Adds `count` rows of `each` bytes to an estimate. */
static void add(uint64_t *bytes, uint64_t *rows, uint64_t count, uint64_t each)
{
    *bytes += count * each;
    *rows += count;
}

/* Counts the visible messages from seq first on, and their payload bytes. */
static enum err measure_suffix(struct estimate *estimate, uint64_t first, uint64_t *ret_count, uint64_t *ret_bytes,
                               struct why *why)
{
    struct view *view = &estimate->view;
    struct row_message row;
    enum err err =
        store_get_message(view->store, view->snapshot, view->slot, view->channel, first, &view->scratch, &row);
    if (err != OK)
        return source_fault(estimate->source, err, "messages", why);

    /* The running totals before the first message are its own, minus its payload as it was before any edit. */
    uint64_t count = view->last_seq - first + 1;
    uint64_t bytes = view->totals.bytes - (row.totals.bytes - row.body.payload.len + row.edit.excess.bytes);

    /* The totals include deleted messages, so subtract these. */
    if (view->row.deleted_count > 0) {
        struct store_iter *iter = rows_iter_deleted(view_rows(view), first, MSG_SEQ_MAX, false);
        for (int i = 0; i < DELETED_RANGES_MAX && store_iter_next(iter); i++) {
            const struct row_deleted *deleted_range = store_iter_deleted_row(iter);
            count -= deleted_range->end - deleted_range->start + 1;
            bytes -= deleted_range->at_end.bytes - deleted_range->before_start.bytes;
        }
        err = store_iter_done(iter);
    }

    *ret_count = count;
    *ret_bytes = bytes;
    return err == OK ? OK : source_fault(estimate->source, err, "deleted ranges", why);
}

/* Adds the rows of one channel to the estimates of a full install and of a delta. */
static enum err add_channel(struct estimate *estimate, struct channel channel, const struct row_channel *row,
                            struct why *why)
{
    struct msg_source_estimate *ret = estimate->ret;
    struct view *view = &estimate->view;
    enum err err = view_load_row(view, channel, row, why);
    if (err != OK)
        return err;

    /* A full install sends all messages, the channel row and the deleted ranges. No row has the number of ranges, so
     * estimate it by the number of deletes. */
    uint64_t deleted_ranges = MIN(row->delete_version, row->deleted_count);
    add(&ret->full_bytes, &ret->full_rows, view->last_seq - row->deleted_count,
        MESSAGE_OVERHEAD_BYTES + channel.id.len);
    ret->full_bytes += view->totals.bytes - row->deleted_bytes;
    add(&ret->full_bytes, &ret->full_rows, 1 + deleted_ranges, CHANNEL_ROW_BYTES + channel.id.len);
    if (!ret->delta_possible)
        return OK;

    /* A delta sends the messages that were stored after the base, and the channel row if the channel has changed. */
    uint64_t first, below, count = 0, bytes = 0;
    err = source_find_suffix(estimate->source, view_rows(view), estimate->base, MSG_SEQ_MAX, &first, &below, why);
    if (err == OK && first != 0)
        err = measure_suffix(estimate, first, &count, &bytes, why);
    if (err != OK)
        return err;

    ret->delta_bytes += bytes;
    add(&ret->delta_bytes, &ret->delta_rows, count, MESSAGE_OVERHEAD_BYTES + channel.id.len);
    if (first != 0 || row->log_index > estimate->base)
        add(&ret->delta_bytes, &ret->delta_rows, 1, CHANNEL_ROW_BYTES + channel.id.len);
    return OK;
}

static enum err add_channels(struct estimate *estimate, struct why *why)
{
    struct msg_source *source = estimate->source;
    struct install_cursor after = {0};

    /* Open a new iterator after every CHANNELS_PER_ITERATOR channels, so that none stays open for long. */
    uint32_t seen;
    enum err err = OK;
    do {
        struct store_iter *iter =
            store_iter_channels(source->store, source->snapshot, source->slot, -1, BYTES_NONE, cursor_channel(&after));
        seen = 0;
        while (err == OK && seen < CHANNELS_PER_ITERATOR && store_iter_next(iter)) {
            struct channel channel = store_iter_channel(iter);
            seen++;
            cursor_set_channel(&after, channel);
            err = add_channel(estimate, channel, store_iter_channel_row(iter), why);
        }

        enum err done = store_iter_done(iter);
        if (err == OK && done != OK)
            err = source_fault(source, done, "channels", why);
    } while (err == OK && seen == CHANNELS_PER_ITERATOR);
    return err;
}

/* Adds the delete records since the base, and the deleted ranges that a delta sends with them. */
static enum err add_records(struct estimate *estimate, struct why *why)
{
    struct msg_source *source = estimate->source;
    struct msg_source_estimate *ret = estimate->ret;
    add(&ret->full_bytes, &ret->full_rows, source->state.delete_records, RECORD_BYTES);
    if (!ret->delta_possible)
        return OK;

    struct store_iter *iter =
        store_iter_delete_log(source->store, source->snapshot, source->slot, NULL, estimate->base + 1, UINT64_MAX);
    while (store_iter_next(iter)) {
        const struct row_delete_record *record = store_iter_delete_record(iter);
        add(&ret->delta_bytes, &ret->delta_rows, 1, RECORD_BYTES + (uint64_t)record->ranges_count * RANGE_BYTES);
        add(&ret->delta_bytes, &ret->delta_rows, record->ranges_count, DELETED_RANGE_BYTES);
    }

    enum err err = store_iter_done(iter);
    return err == OK ? OK : source_fault(source, err, "delete log", why);
}

/* Adds the dedup rows. A delta sends at most one per message. */
static void add_dedup(struct estimate *estimate, uint64_t messages)
{
    const struct slot_state *state = &estimate->source->state;
    struct msg_source_estimate *ret = estimate->ret;
    uint64_t rows = 0;
    for (uint32_t i = 0; i < state->generations_count; i++)
        rows += state->generations[i].rows;

    add(&ret->full_bytes, &ret->full_rows, rows, DEDUP_ROW_BYTES);
    if (ret->delta_possible)
        add(&ret->delta_bytes, &ret->delta_rows, MIN(rows, messages), DEDUP_ROW_BYTES);
}

enum err msg_source_estimate(struct msg_source *source, uint64_t base, struct msg_source_estimate *ret, struct why *why)
{
    struct msg_source_estimate result = {.full_bytes = VALUES_BYTES, .delta_bytes = VALUES_BYTES};
    result.delta_possible = base >= source->first_base && base <= source->applied.index;

    struct estimate estimate = {.source = source, .base = base, .ret = &result};
    estimate.view.store = source->store;
    estimate.view.snapshot = source->snapshot;
    estimate.view.slot = source->slot;
    store_value_init(&estimate.view.value);
    store_value_init(&estimate.view.scratch);

    enum err err = add_channels(&estimate, why);
    uint64_t messages = result.delta_rows;
    if (err == OK)
        err = add_records(&estimate, why);

    store_value_done(&estimate.view.value);
    store_value_done(&estimate.view.scratch);
    if (err != OK)
        return err;

    add_dedup(&estimate, messages);
    if (!result.delta_possible)
        result.delta_bytes = result.delta_rows = UINT64_MAX;
    *ret = result;
    return OK;
}
