/* SPDX-License-Identifier: Apache-2.0 */
/* Estimates the sizes of a full install and of a delta, so that the leader can choose between them.
 *
 * Payload bytes come from the running totals in the message rows. They are exact unless the messages since the base
 * were edited, or have more than DELETED_RANGES_MAX deleted ranges between them. The other bytes of a row are estimated
 * by a constant. */
#include "msg/install/installing.h"

/* The estimated sizes of rows, without payloads and channel ids. RANGE_BYTES is for each range of a delete record, and
 * VALUES_BYTES for all slot values together. */
enum {
    MESSAGE_OVERHEAD_BYTES = 110,
    DEDUP_ROW_BYTES = 110,
    CHANNEL_ROW_BYTES = 110,
    DELETED_RANGE_BYTES = 110,
    RECORD_BYTES = 120,
    RANGE_BYTES = 6,
    VALUES_BYTES = 200,
    DELETED_RANGES_MAX = 1000,   /* deleted ranges that are read per channel */
    CHANNELS_PER_ITERATOR = 4096 /* so that no iterator stays open for long */
};

struct estimate {
    struct msg_install_sender *sender;
    uint64_t base;
    struct msg_install_sender_estimate *result;
    struct view view; /* borrows the snapshot of the sender */
};

static void add_rows(uint64_t *bytes, uint64_t *rows, uint64_t count, uint64_t bytes_each)
{
    *bytes += count * bytes_each;
    *rows += count;
}

/* Counts the visible messages of the channel in estimate->view from seq `first` on, and their payload bytes. The
 * message `first` must be visible, so no deleted range reaches across it. */
static enum err measure_messages_from(struct estimate *estimate, uint64_t first, uint64_t *ret_count,
                                      uint64_t *ret_bytes, struct why *why)
{
    struct view *view = &estimate->view;
    struct row_message row;
    enum err err =
        store_get_message(view->store, view->snapshot, view->slot, view->channel, first, &view->scratch, &row);
    if (err != OK)
        return sender_fault(estimate->sender, err, "messages", why);

    /* The difference of two running totals gives the bytes without reading every message. The total in `row` includes
     * the message `first` itself, with the size that it had before any edit. Subtract that size to get the total before
     * `first`. */
    uint64_t unedited_payload_bytes = row.body.payload.len - row.edit.excess.bytes;
    uint64_t bytes_before_first = row.totals.bytes - unedited_payload_bytes;
    uint64_t bytes = view->totals.bytes - bytes_before_first;
    uint64_t count = view->last_seq - first + 1;

    /* Both numbers still include deleted messages. Subtract the deleted ranges, each of which stores the running totals
     * at its two ends. An estimate need not be exact, so stop after DELETED_RANGES_MAX ranges. */
    if (view->row.deleted_count > 0) {
        struct store_iter *iter = rows_iter_deleted(view_rows(view), first, MSG_SEQ_MAX, /* descending */ false);
        for (int i = 0; i < DELETED_RANGES_MAX && store_iter_next(iter); i++) {
            const struct row_deleted *deleted_range = store_iter_deleted_row(iter);
            count -= deleted_range->end - deleted_range->start + 1;
            bytes -= deleted_range->at_end.bytes - deleted_range->before_start.bytes;
        }
        err = store_iter_done(iter);
    }

    *ret_count = count;
    *ret_bytes = bytes;
    return err == OK ? OK : sender_fault(estimate->sender, err, "deleted ranges", why);
}

/* Adds the rows of one channel to the estimates of a full install and of a delta. */
static enum err add_channel(struct estimate *estimate, struct channel channel, const struct row_channel *row,
                            struct why *why)
{
    struct msg_install_sender_estimate *result = estimate->result;
    struct view *view = &estimate->view;
    enum err err = view_move_with_row(view, channel, row, why);
    if (err != OK)
        return err;

    /* A full install sends the visible messages, the channel row and the deleted ranges. The number of ranges is not
     * stored. Assume one for each delete, but not more than there are deleted messages. Assume also that a range is as
     * large as the channel row. */
    uint64_t ranges_count = MIN(row->delete_version, row->deleted_count);
    add_rows(&result->full_bytes, &result->full_rows, /* visible messages */ view->last_seq - row->deleted_count,
             MESSAGE_OVERHEAD_BYTES + channel.id.len);
    result->full_bytes += view->totals.bytes - row->deleted_bytes;
    add_rows(&result->full_bytes, &result->full_rows, 1 + ranges_count, CHANNEL_ROW_BYTES + channel.id.len);
    if (!result->delta_possible)
        return OK;

    /* A delta sends the messages that were stored after the base. */
    uint64_t first_new_seq, unused_last_old_seq, count = 0, bytes = 0;
    err = sender_find_first_new(estimate->sender, view_rows(view), estimate->base, MSG_SEQ_MAX, &first_new_seq,
                                &unused_last_old_seq, why);
    if (err == OK && first_new_seq != 0)
        err = measure_messages_from(estimate, first_new_seq, &count, &bytes, why);
    if (err != OK)
        return err;

    result->delta_bytes += bytes;
    add_rows(&result->delta_bytes, &result->delta_rows, count, MESSAGE_OVERHEAD_BYTES + channel.id.len);

    /* It also sends the channel row, if the channel has new messages or the row has changed since the base. */
    if (first_new_seq != 0 || row->log_index > estimate->base)
        add_rows(&result->delta_bytes, &result->delta_rows, 1, CHANNEL_ROW_BYTES + channel.id.len);
    return OK;
}

static enum err add_channels(struct estimate *estimate, struct why *why)
{
    struct msg_install_sender *sender = estimate->sender;
    struct install_cursor after = {0}; /* used only to hold a copy of the last channel's name */

    uint32_t channels_read;
    enum err err = OK;
    do {
        struct store_iter *iter = store_iter_channels(sender->store, sender->snapshot, sender->slot, CHANNEL_TYPE_ANY,
                                                      /* prefix */ BYTES_NONE, cursor_channel(&after));
        channels_read = 0;
        while (err == OK && channels_read < CHANNELS_PER_ITERATOR && store_iter_next(iter)) {
            struct channel channel = store_iter_channel(iter);
            channels_read++;
            cursor_set_channel(&after, channel);
            err = add_channel(estimate, channel, store_iter_channel_row(iter), why);
        }

        enum err iter_err = store_iter_done(iter);
        if (err == OK && iter_err != OK)
            err = sender_fault(sender, iter_err, "channels", why);
    } while (err == OK && channels_read == CHANNELS_PER_ITERATOR);
    return err;
}

/* Adds the delete log to both estimates. A full install sends all records. A delta sends the records after the base,
 * and about one deleted range for each range of seqs in them. */
static enum err add_records(struct estimate *estimate, struct why *why)
{
    struct msg_install_sender *sender = estimate->sender;
    struct msg_install_sender_estimate *result = estimate->result;
    add_rows(&result->full_bytes, &result->full_rows, sender->state.delete_records, RECORD_BYTES);
    if (!result->delta_possible)
        return OK;

    struct store_iter *iter = store_iter_delete_log(sender->store, sender->snapshot, sender->slot, /* channel */ NULL,
                                                    estimate->base + 1, UINT64_MAX);
    while (store_iter_next(iter)) {
        const struct row_delete_record *record = store_iter_delete_record(iter);
        add_rows(&result->delta_bytes, &result->delta_rows, 1,
                 RECORD_BYTES + (uint64_t)record->ranges_count * RANGE_BYTES);
        add_rows(&result->delta_bytes, &result->delta_rows, record->ranges_count, DELETED_RANGE_BYTES);
    }

    enum err err = store_iter_done(iter);
    return err == OK ? OK : sender_fault(sender, err, "delete log", why);
}

/* Adds the dedup rows. A delta sends at most one for each of its messages, of which there are at most messages_max. */
static void add_dedup(struct estimate *estimate, uint64_t messages_max)
{
    const struct slot_state *state = &estimate->sender->state;
    struct msg_install_sender_estimate *result = estimate->result;
    uint64_t rows = 0;
    for (uint32_t i = 0; i < state->generations_count; i++)
        rows += state->generations[i].rows;

    add_rows(&result->full_bytes, &result->full_rows, rows, DEDUP_ROW_BYTES);
    if (result->delta_possible)
        add_rows(&result->delta_bytes, &result->delta_rows, MIN(rows, messages_max), DEDUP_ROW_BYTES);
}

enum err msg_install_sender_estimate(struct msg_install_sender *sender, uint64_t base,
                                     struct msg_install_sender_estimate *ret, struct why *why)
{
    struct msg_install_sender_estimate result = {.full_bytes = VALUES_BYTES, .delta_bytes = VALUES_BYTES};
    result.delta_possible = base >= sender->first_base && base <= sender->applied.index;

    /* One view serves for all channels: add_channel moves it to each in turn. */
    struct estimate estimate = {.sender = sender, .base = base, .result = &result};
    estimate.view.store = sender->store;
    estimate.view.snapshot = sender->snapshot;
    estimate.view.slot = sender->slot;
    store_value_init(&estimate.view.value);
    store_value_init(&estimate.view.scratch);

    enum err err = add_channels(&estimate, why);

    /* add_dedup needs an upper limit on the messages in the delta. The rows counted so far are a close one: they are
     * the messages, plus one row for each changed channel. */
    uint64_t delta_messages_max = result.delta_rows;
    if (err == OK)
        err = add_records(&estimate, why);

    store_value_done(&estimate.view.value);
    store_value_done(&estimate.view.scratch);
    if (err != OK)
        return err;

    add_dedup(&estimate, delta_messages_max);
    if (!result.delta_possible)
        result.delta_bytes = result.delta_rows = UINT64_MAX; /* larger than any full install */
    *ret = result;
    return OK;
}
