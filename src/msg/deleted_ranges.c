/* SPDX-License-Identifier: Apache-2.0 */
/* Searches a channel in which deletes have left gaps, for example for the last message at or before a given seq. The
 * cost of a search does not depend on how much was deleted.
 *
 * No search here uses an iterator to cross deleted seqs (README.md, "Deleted messages do not slow down reads"). Seqs
 * after last_seq of the channel row are never deleted, because each delete writes that row. */
#include "msg/inner.h"

enum { STEPS_MAX = 8 }; /* beyond this many iterator steps, a seek is faster */

struct store_iter *rows_iter_deleted(struct channel_rows rows, uint64_t from, uint64_t to, bool descending)
{
    /* No deleted range ends after last_seq of the channel row. If nothing is deleted, set `to` to 0: seqs begin at 1,
     * so the iterator then finds nothing. */
    to = rows.row->deleted_count == 0 ? 0 : MIN(to, rows.row->last_seq);
    struct store_iter *iter =
        store_iter_deleted(rows.store, rows.snapshot, rows.slot, rows.channel, MAX(from, 1), to, descending);
    store_iter_expect_deleted_range(iter, rows.row->longest_deleted);
    return iter;
}

enum err rows_find_deleted_range(struct channel_rows rows, uint64_t seq, struct row_deleted *ret)
{
    struct store_iter *iter = rows_iter_deleted(rows, seq, seq, /* descending */ true);
    bool is_found = store_iter_next(iter);
    if (is_found)
        *ret = *store_iter_deleted_row(iter);
    enum err err = store_iter_done(iter);
    return err == OK && !is_found ? ERR_NOT_FOUND : err;
}

static struct found_message found_of(uint64_t seq, const struct row_message *row)
{
    return (struct found_message){seq, row->message_id, row->timestamp_ms, row->totals};
}

static enum err read_message(struct channel_rows rows, uint64_t seq, struct store_value *value,
                             struct found_message *ret)
{
    struct row_message row;
    enum err err = store_get_message(rows.store, rows.snapshot, rows.slot, rows.channel, seq, value, &row);
    if (err == OK)
        *ret = found_of(seq, &row);
    return err;
}

enum err rows_find_newest(struct channel_rows rows, struct store_value *scratch, struct found_message *ret)
{
    uint64_t first_new_seq = rows.row->last_seq + 1;
    /* The messages from first_new_seq on are "new": none of them is deleted. A reverse iterator finds the last one. But
     * RocksDB then also looks for the row before that message, even outside the iterator's bounds. With two or more new
     * messages, it finds that row at once. With fewer, it may have to step over the tombstones of all deleted messages,
     * which is slow.
     *
     * So in a channel with deletes, first test whether a second new message exists. If not, read the first directly. */
    if (rows.row->deleted_count > 0) {
        enum err err = read_message(rows, first_new_seq + 1, scratch, ret);
        if (err == ERR_NOT_FOUND)
            return read_message(rows, first_new_seq, scratch, ret);

        /* ERR_CORRUPT also shows that the second message exists, which is all that matters here. */
        if (err != OK && err != ERR_CORRUPT)
            return err;
    }

    struct store_iter *iter = store_iter_messages(rows.store, rows.snapshot, rows.slot, rows.channel, first_new_seq,
                                                  MSG_SEQ_MAX, /* descending */ true);
    bool is_found = store_iter_next(iter);
    if (is_found)
        *ret = found_of(store_iter_number(iter), store_iter_message(iter));
    enum err err = store_iter_done(iter);
    return err == OK && !is_found ? ERR_NOT_FOUND : err;
}

enum err rows_find_at_or_before(struct channel_rows rows, uint64_t seq, struct store_value *scratch,
                                struct found_message *ret)
{
    const struct row_channel *row = rows.row;

    /* First try the messages that were sent after the channel row was written. None of them is deleted. So if seq has
     * no message, it lies beyond the end of the channel, and the newest message is the answer. Callers pass MSG_SEQ_MAX
     * to ask for the newest message, which needs no direct read. */
    enum err err = ERR_NOT_FOUND;
    if (seq > row->last_seq && seq < MSG_SEQ_MAX)
        err = read_message(rows, seq, scratch, ret);
    if (err == ERR_NOT_FOUND && seq > row->last_seq) {
        err = rows_find_newest(rows, scratch, ret);
        if (err == OK && ret->seq > seq)
            return ERR_CORRUPT; /* a later message exists, so the one at seq is missing */
    }
    if (err != ERR_NOT_FOUND)
        return err;

    /* The message must be at or before row->last_seq, where seqs can be deleted. Two deleted ranges can be skipped
     * without a read, because the channel row has copies of them: the longest, and the one that begins at seq 1. */
    seq = MIN(seq, row->last_seq);
    bool is_in_longest = seq >= row->longest_deleted.start && seq <= row->longest_deleted.end;
    if (is_in_longest && seq > 0) /* a channel without deletes has the range 0 to 0 here */
        seq = row->longest_deleted.start - 1;
    if (seq <= row->first_deleted_end) /* all seqs from 1 to there are deleted */
        return ERR_NOT_FOUND;

    /* If seq is deleted, try the one before it. Most deleted ranges have only one seq, and reading a message is cheaper
     * than looking up the range. */
    err = read_message(rows, seq, scratch, ret);
    if (err == ERR_NOT_FOUND)
        err = read_message(rows, seq - 1, scratch, ret);
    if (err != ERR_NOT_FOUND)
        return err;

    /* Both seqs are deleted, so look up their deleted range. Adjacent ranges are always merged, so the seq before the
     * range must have a message. */
    struct row_deleted deleted_range;
    err = rows_find_deleted_range(rows, seq, &deleted_range);
    if (err == OK)
        err = read_message(rows, deleted_range.start - 1, scratch, ret);
    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

/* ---- testing ascending seqs with one iterator --------------------------------------------------- */
static void begin_pass(struct deleted_ranges *ret, struct channel_rows rows, struct store_iter *iter)
{
    *ret = (struct deleted_ranges){.iter = iter, .row_last_seq = rows.row->last_seq};
    ret->has_current = store_iter_next(ret->iter);
    if (ret->has_current)
        ret->current = *store_iter_deleted_row(ret->iter);
}

void deleted_ranges_open(struct deleted_ranges *ret, struct channel_rows rows, struct range range)
{
    begin_pass(ret, rows, rows_iter_deleted(rows, range.start, range.end, /* descending */ false));
}

void deleted_ranges_open_at_message(struct deleted_ranges *ret, struct channel_rows rows, struct range range)
{
    struct store_iter *iter = rows_iter_deleted(rows, range.start, range.end, /* descending */ false);
    store_iter_expect_message_at_start(iter);
    begin_pass(ret, rows, iter);
}

/* Called for seqs that have no message. Adjacent ranges are always merged, so one deleted range must cover them all. */
static void expect_deleted(struct deleted_ranges *deleted_ranges, uint64_t start, uint64_t end)
{
    start = MAX(start, 1);
    if (start > end || deleted_ranges->iter == NULL)
        return;

    bool is_deleted = deleted_ranges_has(deleted_ranges, start) && deleted_ranges->current.end >= end;
    deleted_ranges->has_lost_message |= !is_deleted;
}

bool deleted_ranges_next_message(struct deleted_ranges *deleted_ranges, struct store_iter *messages, uint64_t *seq)
{
    /* A seek pays only for a long deleted range. The iterator steps over a short one by itself. */
    if (deleted_ranges_has(deleted_ranges, *seq) && deleted_ranges->current.end - *seq >= STEPS_MAX)
        store_iter_seek(messages, deleted_ranges->current.end + 1);

    if (!store_iter_next(messages)) {
        expect_deleted(deleted_ranges, *seq, deleted_ranges->row_last_seq);
        return false;
    }

    uint64_t found_seq = store_iter_number(messages);
    expect_deleted(deleted_ranges, *seq, found_seq - 1);
    *seq = found_seq + 1;
    return true;
}

bool deleted_ranges_advance_to(struct deleted_ranges *deleted_ranges, uint64_t seq)
{
    for (uint32_t steps = 0; deleted_ranges->has_current && deleted_ranges->current.end < seq; steps++) {
        if (steps == STEPS_MAX)
            store_iter_seek(deleted_ranges->iter, seq);
        deleted_ranges->has_current = store_iter_next(deleted_ranges->iter);
        if (deleted_ranges->has_current)
            deleted_ranges->current = *store_iter_deleted_row(deleted_ranges->iter);
    }
    return deleted_ranges->has_current;
}

bool deleted_ranges_has(struct deleted_ranges *deleted_ranges, uint64_t seq)
{
    return deleted_ranges_advance_to(deleted_ranges, seq) && deleted_ranges->current.start <= seq;
}

enum err deleted_ranges_close(struct deleted_ranges *deleted_ranges)
{
    enum err err = store_iter_done(deleted_ranges->iter);
    if (err == OK && deleted_ranges->has_lost_message)
        err = ERR_NOT_FOUND;
    *deleted_ranges = (struct deleted_ranges){0};
    return err;
}
