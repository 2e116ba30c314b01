/* SPDX-License-Identifier: Apache-2.0 */
/* Selects the rows of a delta, on the sender.
 *
 * The receiver has applied the log up to index A, the base. The snapshot of the sender is at index T, the target. After
 * the slot values, a delta sends what has changed in between:
 *
 * 1. STEP_RECORDS: the delete records in (A, T].
 * 2. STEP_CHANGES: for each changed channel, in key order:
 *      PART_DELETED_RANGES  each deleted range that contains a seq deleted in (A, T], a new hole or a new skipped seq
 *      PART_MESSAGES        the older messages edited after A; then those stored after A, each with its dedup row
 *      PART_DEDUP_ROW       only if a chunk has ended between a message and its dedup row: that row
 *      PART_ROW             the channel row
 *      PART_DEDUP_SCAN      A dedup row's key is computed from its message. So if a message stored after A may have
 *                           been deleted, PART_MESSAGES sends no dedup rows, and this part finds them by a scan.
 * 3. STEP_CHANGED_USERS: the proofs, delete jobs and user rows written after A, found by a scan (receiver_needs).
 *
 * A channel has changed if its row or its last message was written after A. Testing this takes one seek per channel.
 *
 * The delete records say which seqs were deleted since A. Their start seqs are sorted, so that each deleted range is
 * looked up only once. At most CHANGES_WINDOW of these seqs, the *window*, are kept at a time. */
#include <stdlib.h>
#include <string.h>

#include "msg/install/installing.h"
#include "msg/apply/users.h"

/* An iterator is closed after CHANNELS_PER_ITERATOR channels or ROWS_PER_ITERATOR rows, so that none stays open for
 * long. */
enum { CHANGES_WINDOW = 65536, CHANNELS_PER_ITERATOR = 4096, ROWS_PER_ITERATOR = 100000 };

/* load_delta_limits in sender.c says why the base must not be lower. */
static void assert_delta_is_possible(const struct msg_install_sender *sender)
{
    assert(sender->kind == MSG_INSTALL_DELTA);
    assert(sender->base >= sender->state.floor.index);
    assert(sender->base >= sender->state.last_forget_index);
    assert(sender->base <= sender->applied.index);
}

/* STEP_RECORDS: adds the delete records above the base, until the chunk is full. The cursor's `number` is the log index
 * of the last record that was sent. */
enum err sender_add_records(struct chunk_writer *writer, struct why *why)
{
    struct msg_install_sender *sender = writer->sender;
    uint64_t after_index = MAX(writer->at.number, sender->base);
    assert_delta_is_possible(sender);

    struct store_iter *iter = store_iter_delete_log(sender->store, sender->snapshot, sender->slot, /* channel */ NULL,
                                                    after_index + 1, UINT64_MAX);
    while (store_iter_next(iter)) {
        struct store_row row = {.family = STORE_DELETE_LOG,
                                .slot = sender->slot,
                                .number = store_iter_number(iter),
                                .record = *store_iter_delete_record(iter)};
        if (!sender_add_row(writer, &row))
            break;
        writer->at.number = row.number;
    }

    enum err err = store_iter_done(iter);
    return err == OK ? OK : sender_fault(sender, err, "delete log", why);
}

/* ---- changes of a channel -------------------------------------------------------------------- */
static struct channel_rows rows_of(const struct msg_install_sender *sender, struct channel channel,
                                   const struct row_channel *row)
{
    return (struct channel_rows){sender->store, sender->snapshot, sender->slot, channel, row};
}

/* Finds the last message at or before seq, and sets *ret_seq to its seq, or to 0 if there is none. *ret_is_new
 * says whether the message was stored after the log index `base`; its id contains the log index. */
static enum err probe_message(struct msg_install_sender *sender, struct channel_rows rows, uint64_t base, uint64_t seq,
                              uint64_t *ret_seq, bool *ret_is_new, struct why *why)
{
    struct found_message found;
    enum err err = rows_find_at_or_before(rows, seq, &sender->value, &found);
    *ret_seq = 0;
    *ret_is_new = false;
    if (err == ERR_NOT_FOUND)
        return OK;
    if (err != OK)
        return sender_fault(sender, err, "messages", why);

    assert_in_tests(found.seq <= seq);
    *ret_seq = found.seq;
    *ret_is_new = message_id_log_index(found.message_id) > base;
    return OK;
}

enum err sender_find_first_new(struct msg_install_sender *sender, struct channel_rows rows, uint64_t base,
                               uint64_t last_seq, uint64_t *ret_first_new_seq, uint64_t *ret_last_old_seq,
                               struct why *why)
{
    uint64_t found_seq, high = 0, low = 0, last_old_seq = 0, step = 1;
    bool is_new = false;
    enum err err = probe_message(sender, rows, base, last_seq, &high, &is_new, why);
    if (err != OK)
        return err;

    /* If even the last message is not above the base, the channel has no new messages. */
    if (!is_new) {
        *ret_first_new_seq = 0;
        *ret_last_old_seq = high;
        return OK;
    }

    /* Within a channel, seqs are in log order, so search for the boundary between old and new messages. Those with a
     * seq
     * <= low are old, and those with a seq >= high are new. Usually few are new, so step back from the end by 1, 2, 4,
     * ... seqs. Once a probe finds no new message, switch to a binary search. */
    bool is_doubling = true;
    while (low + 1 < high) {
        uint64_t probe_seq = low + (high - low) / 2;
        if (is_doubling && high - low > step) {
            probe_seq = high - step;
            step *= 2;
        }

        /* probe_seq may be deleted. The probe then finds the nearest message below it, at found_seq. */
        err = probe_message(sender, rows, base, probe_seq, &found_seq, &is_new, why);
        if (err != OK)
            return err;
        if (is_new) {
            high = found_seq;
        } else {
            is_doubling = false;
            low = probe_seq;
            last_old_seq = found_seq;
        }
    }

    assert_in_tests(last_old_seq < high);
    *ret_first_new_seq = high;
    *ret_last_old_seq = last_old_seq;
    return OK;
}

/* Sorts changes->starts, removes duplicates, and keeps only the lowest CHANGES_WINDOW seqs. Sets has_more_starts if
 * that leaves some out. */
static void sort_and_trim_window(struct delta_changes *changes)
{
    if (changes->starts_count > 1)
        qsort(changes->starts, changes->starts_count, sizeof(uint64_t), compare_u64s);

    uint32_t kept_count = 0;
    for (uint32_t i = 0; i < changes->starts_count; i++)
        if (kept_count == 0 || changes->starts[i] != changes->starts[kept_count - 1])
            changes->starts[kept_count++] = changes->starts[i];

    if (kept_count > CHANGES_WINDOW) {
        kept_count = CHANGES_WINDOW;
        changes->has_more_starts = true;
    }
    changes->starts_count = kept_count;
}

/* Adds the first seq of a deleted range to changes->starts. Ignores a seq up to window_after, whose range has been sent
 * already. The array has room for twice CHANGES_WINDOW seqs, so that it is trimmed only when it is full, and not after
 * each seq. */
static void add_to_window(struct delta_changes *changes, uint64_t start)
{
    if (start <= changes->window_after)
        return;
    if (changes->starts == NULL)
        changes->starts = alloc_array(2 * CHANGES_WINDOW, sizeof(uint64_t));
    if (changes->starts_count == 2 * CHANGES_WINDOW)
        sort_and_trim_window(changes);
    changes->starts[changes->starts_count++] = start;
}

/* Adds to the window the first seq of each hole and of each range of skipped seqs that was created after the base.
 *
 * These have no delete records, but they are only ever created at the end of a channel. So the new ones lie after
 * last_old_seq, the last message that was stored up to the base. This simply takes all deleted ranges after that
 * message, except those up to window_after, which have been sent. Sending a range that the receiver already has does no
 * harm. */
static enum err add_starts_of_holes(struct msg_install_sender *sender, struct channel_rows rows, struct why *why)
{
    struct delta_changes *changes = &sender->changes;
    struct store_iter *iter = rows_iter_deleted(rows, MAX(changes->last_old_seq, changes->window_after) + 1,
                                                MSG_SEQ_MAX, /* descending */ false);

    /* Read one more than fits into the window, so that sort_and_trim_window notices that more follow. */
    for (uint32_t count = 0; count <= CHANGES_WINDOW && store_iter_next(iter); count++)
        add_to_window(changes, store_iter_deleted_row(iter)->start);
    enum err err = store_iter_done(iter);
    return err == OK ? OK : sender_fault(sender, err, "deleted ranges", why);
}

/* Finds where messages of a channel were deleted since the base, so that the deleted ranges there can be sent. For
 * example, deletes of the seqs 5-9 and 20-30 put 5 and 20 into changes->starts, the window.
 *
 * Skips the seqs up to `after`, so that a later call can fetch those that did not fit. Also records the highest seq
 * deleted since the base in changes->max_deleted_seq. */
static enum err load_window(struct msg_install_sender *sender, struct channel_rows rows, uint64_t after,
                            struct why *why)
{
    struct delta_changes *changes = &sender->changes;
    changes->starts_count = 0;
    changes->has_more_starts = false;
    changes->window_after = after;

    enum err err = changes->has_deleted_ranges ? add_starts_of_holes(sender, rows, why) : OK;
    if (err != OK)
        return err;

    struct store_iter *iter = store_iter_delete_log(sender->store, sender->snapshot, sender->slot, &rows.channel,
                                                    sender->base + 1, UINT64_MAX);
    while (store_iter_next(iter)) {
        const struct row_delete_record *record = store_iter_delete_record(iter);
        if (delete_is_edit(&record->origin)) /* the delete log also records edits, which delete nothing */
            continue;
        for (uint32_t i = 0; i < record->ranges_count; i++) {
            add_to_window(changes, record->ranges[i].start);
            if (record->ranges[i].end > changes->max_deleted_seq)
                changes->max_deleted_seq = record->ranges[i].end;
        }
    }

    sort_and_trim_window(changes);
    err = store_iter_done(iter);
    return err == OK ? OK : sender_fault(sender, err, "delete log", why);
}

/* Finds what has changed in a channel since the base, and caches it in sender->changes. Does nothing if the cache
 * already describes this channel, as when the channel spans several chunks. */
static enum err load_changes(struct msg_install_sender *sender, struct channel channel, const struct row_channel *row,
                             struct why *why)
{
    struct delta_changes *changes = &sender->changes;
    struct channel loaded = {changes->channel_type, bytes_of(changes->id, changes->id_len)};
    if (changes->is_loaded && channel_is_equal(loaded, channel))
        return OK;

    changes->is_loaded = false; /* stays false if a read below fails */
    changes->max_deleted_seq = 0;
    changes->starts_count = 0;
    changes->has_more_starts = false;
    changes->window_after = 0;
    changes->has_deleted_ranges = row->deleted_count > 0;

    enum err err =
        sender_find_first_new(sender, rows_of(sender, channel, row), sender->base, /* last_seq */ MSG_SEQ_MAX,
                              &changes->first_new_seq, &changes->last_old_seq, why);

    /* Each delete writes the channel row. So there can be new deletes only if that row was written after the base. */
    if (err == OK && row->log_index > sender->base)
        err = load_window(sender, rows_of(sender, channel, row), /* after */ 0, why);
    if (err != OK)
        return err;

    changes->channel_type = channel.type;
    changes->id_len = (uint32_t)channel.id.len;
    memcpy(changes->id, channel.id.data, channel.id.len);
    changes->is_loaded = true;
    return OK;
}

/* Whether the channel's new dedup rows must be found by a scan. Normally each new message gives the key of its dedup
 * row. But that row outlives a deleted message, so a scan is needed if a delete has reached beyond the old messages. */
static bool needs_dedup_scan(const struct delta_changes *changes)
{
    return changes->max_deleted_seq > changes->last_old_seq;
}

/* ---- parts of a channel ---------------------------------------------------------------------------- */
/* Adds the channel's changed deleted ranges to the chunk, until the chunk is full. For each seq of the window, the
 * stored range that contains it is sent.
 *
 * Several deletes can share a range: deletes of 3-5 and 6-9 are stored as 3-9. To send that range only once,
 * writer->at.number remembers the last seq that was sent, here 9. */
static enum err add_ranges_of_window(struct chunk_writer *writer, struct channel_rows rows, struct why *why)
{
    struct msg_install_sender *sender = writer->sender;
    const struct delta_changes *changes = &sender->changes;

    /* The window has only seqs above window_after. If the cursor were below that, ranges would be missed. */
    assert(changes->window_after <= writer->at.number);
    for (uint32_t i = 0; i < changes->starts_count; i++) {
        uint64_t start = changes->starts[i];
        if (start <= writer->at.number)
            continue; /* inside the deleted range that was just sent */

        struct store_row row = {.family = STORE_DELETED, .slot = sender->slot, .channel = rows.channel};
        enum err err = rows_find_deleted_range(rows, start, &row.deleted);
        if (err == ERR_NOT_FOUND)
            err = ERR_CORRUPT; /* a delete record without its deleted range */
        if (err != OK)
            return sender_fault(sender, err, "deleted ranges", why);
        assert_in_tests(row.deleted.start <= start);
        assert_in_tests(row.deleted.end >= start);

        row.number = row.deleted.start;
        if (!sender_add_row(writer, &row))
            return OK;
        writer->at.number = row.deleted.end;
    }
    return OK;
}

/* Adds the channel's deleted ranges that have changed since the base, until the chunk is full. */
static enum err add_deleted_ranges(struct chunk_writer *writer, struct channel_rows rows, struct why *why)
{
    struct delta_changes *changes = &writer->sender->changes;
    for (;;) {
        enum err err = OK;
        if (changes->window_after > writer->at.number) {
            /* The window is ahead of the cursor, because the receiver has requested an earlier chunk again. */
            err = load_window(writer->sender, rows, writer->at.number, why);
        }
        if (err == OK)
            err = add_ranges_of_window(writer, rows, why);
        if (err != OK || writer->is_full || !changes->has_more_starts)
            return err;

        /* Not all start seqs have fit into the window. Load those after the last range that was sent. */
        err = load_window(writer->sender, rows, writer->at.number, why);
        if (err != OK)
            return err;
    }
}

/* Adds the dedup row of a message, if it has one. If the row does not fit, writer->is_full tells the caller. */
static enum err add_dedup_row(struct chunk_writer *writer, struct channel channel, const struct row_message *row,
                              struct why *why)
{
    struct msg_install_sender *sender = writer->sender;

    /* Find the generation that has the dedup row: the last one that began before the message was stored. They are
     * listed oldest first. The loop leaves the result at generations[i - 1]. If i is 0, that generation has expired. */
    uint64_t stored_index = message_id_log_index(row->message_id);
    uint32_t i = sender->state.generations_count;
    while (i > 0 && sender->state.generations[i - 1].id >= stored_index)
        i--;
    if (row->body.client_msg_no.len == 0 || i == 0)
        return OK; /* the message never had a dedup row, or the row has expired */

    struct store_row dedup_row = {.family = STORE_DEDUP,
                                  .slot = sender->slot,
                                  .channel = channel,
                                  .number = sender->state.generations[i - 1].id,
                                  .dedup_id = row_dedup_id(channel, row->body.from_uid, row->body.client_msg_no)};
    enum err err = store_get_dedup(sender->store, sender->snapshot, sender->slot, dedup_row.number, channel,
                                   dedup_row.dedup_id, &dedup_row.dedup);
    if (err != OK && err != ERR_NOT_FOUND)
        return sender_fault(sender, err, "dedup rows", why);

    /* An import can store two messages with the same sender and client_msg_no. Both lead to one dedup row, which must
     * be sent only once. So send it only with the message to which it points. */
    bool is_of_this_message = err == OK && message_id_of(sender->slot, dedup_row.dedup.log_index,
                                                         dedup_row.dedup.position) == row->message_id;
    if (is_of_this_message)
        (void)sender_add_row(writer, &dedup_row);
    return OK;
}

/* PART_DEDUP_ROW: adds the dedup row of the message at seq writer->at.number. Then returns the cursor to PART_MESSAGES,
 * which continues after that seq. */
static enum err add_pending_dedup_row(struct chunk_writer *writer, struct channel channel, struct why *why)
{
    struct msg_install_sender *sender = writer->sender;
    struct row_message row;
    enum err err = store_get_message(sender->store, sender->snapshot, sender->slot, channel, writer->at.number,
                                     &sender->value, &row);
    if (err != OK)
        return sender_fault(sender, err, "messages", why);

    err = add_dedup_row(writer, channel, &row, why);
    if (err == OK && !writer->is_full)
        writer->at.part = PART_MESSAGES;
    return err;
}

/* Adds the messages that the receiver already has (up to last_old_seq), but that were edited after the base, until the
 * chunk is full. writer->at.number is the seq of the last message that was sent. */
static enum err add_edited_messages(struct chunk_writer *writer, struct channel channel, struct why *why)
{
    struct msg_install_sender *sender = writer->sender;
    struct store_iter *iter = store_iter_edits(sender->store, sender->snapshot, sender->slot, channel,
                                               writer->at.number + 1, sender->changes.last_old_seq);
    enum err err = OK;
    while (err == OK && !writer->is_full && store_iter_next(iter)) {
        struct store_row row = {
            .family = STORE_MESSAGES, .slot = sender->slot, .channel = channel, .number = store_iter_number(iter)};
        if (store_iter_edit(iter)->log_index <= sender->base)
            continue;

        err = store_get_message(sender->store, sender->snapshot, sender->slot, channel, row.number, &sender->value,
                                &row.message);
        if (err == OK && sender_add_row(writer, &row))
            writer->at.number = row.number;
    }

    enum err iter_err = store_iter_done(iter);
    err = err == OK ? iter_err : err;
    return err == OK ? OK : sender_fault(sender, err, "edited messages", why);
}

/* Adds the messages that were stored after the base. Each is followed by its dedup row, unless PART_DEDUP_SCAN will
 * send the dedup rows of this channel. */
static enum err add_new_messages(struct chunk_writer *writer, struct channel channel, struct why *why)
{
    struct msg_install_sender *sender = writer->sender;
    const struct delta_changes *changes = &sender->changes;
    if (changes->first_new_seq == 0) /* no new messages */
        return OK;

    /* Begin at the first new message, or after the last one that an earlier chunk has sent. */
    uint64_t from = writer->at.number >= changes->first_new_seq ? writer->at.number + 1 : changes->first_new_seq;
    struct store_iter *iter = store_iter_messages(sender->store, sender->snapshot, sender->slot, channel, from,
                                                  MSG_SEQ_MAX, /* descending */ false);
    enum err err = OK;
    while (err == OK && !writer->is_full && store_iter_next(iter)) {
        struct store_row row = {.family = STORE_MESSAGES,
                                .slot = sender->slot,
                                .channel = channel,
                                .number = store_iter_number(iter),
                                .message = *store_iter_message(iter)};
        assert_in_tests(message_id_log_index(row.message.message_id) > sender->base);
        if (!sender_add_row(writer, &row))
            break;
        writer->at.number = row.number;

        if (!needs_dedup_scan(changes)) {
            err = add_dedup_row(writer, channel, &row.message, why);
            writer->at.part = writer->is_full ? PART_DEDUP_ROW : PART_MESSAGES;
        }
    }

    enum err iter_err = store_iter_done(iter);
    if (err == OK && iter_err != OK)
        return sender_fault(sender, iter_err, "messages", why);
    return err;
}

/* Whether the receiver needs a row that a scan has found. Normally it needs those above the base. The row is of the
 * family STORE_DEDUP or STORE_USERS. */
static bool receiver_needs(const struct msg_install_sender *sender, const struct store_row *row)
{
    if (row->family == STORE_DEDUP)
        return row->dedup.log_index > sender->base;
    if (row->kind == STORE_USERS_PROOF)
        return row->proof.log_index > sender->base;
    if (row->kind == STORE_USERS_JOB)
        return row->delete_job.changed_index > sender->base;
    if (row->kind == STORE_USERS_MARK)
        return row->mark.log_index > sender->base;

    /* This is a user row. User rows can be removed when a delete job ends, and by the command DROP_SENDERS. If either
     * has happened after the base, the delta cannot say which rows are gone, because that would keep the users' names.
     * The receiver then removes all its user rows, and so needs the unchanged ones too. */
    bool may_have_removed_rows =
        sender->job_changed_index > sender->base || sender->state.senders_dropped_index > sender->base;
    return may_have_removed_rows || user_row_changed_index(&row->user_channel) > sender->base;
}

/* Reads the rows of `range` from the cursor on, and adds those that the receiver needs. `what` names them in an error.
 * It stops after ROWS_PER_ITERATOR rows, and sets *ret_hit_read_limit. */
static enum err scan_rows(struct chunk_writer *writer, struct store_raw_range range, const char *what,
                          bool *ret_hit_read_limit, struct why *why)
{
    struct msg_install_sender *sender = writer->sender;
    range.slot = sender->slot;
    range.after = bytes_of(writer->at.key, writer->at.key_len);
    struct store_raw *iter = store_raw_open(sender->store, sender->snapshot, &range);

    enum err err = OK;
    uint32_t rows_read = 0;
    while (rows_read < ROWS_PER_ITERATOR && store_raw_next(iter)) {
        struct store_row row;
        rows_read++;
        err = store_row_decode(range.family, store_raw_key(iter), store_raw_value(iter), /* extra */ NULL, &row);
        if (err != OK)
            break;

        if (receiver_needs(sender, &row) &&
            !sender_add(writer, range.family, store_raw_key(iter), store_raw_value(iter)))
            break;
        cursor_set_key(&writer->at, store_raw_key(iter));
    }

    *ret_hit_read_limit = rows_read == ROWS_PER_ITERATOR;
    enum err iter_err = store_raw_done(iter);
    err = err == OK ? iter_err : err;
    return err == OK ? OK : sender_fault(sender, err, what, why);
}

/* PART_DEDUP_SCAN: adds to the chunk the channel's dedup rows that the receiver lacks. It does nothing unless
 * needs_dedup_scan. */
static enum err scan_dedup_rows(struct chunk_writer *writer, struct channel channel, struct why *why)
{
    const struct msg_install_sender *sender = writer->sender;
    const struct slot_state *state = &sender->state;
    if (!needs_dedup_scan(&sender->changes))
        return OK;

    for (uint32_t i = 0; i < state->generations_count; i++) {
        uint64_t id = state->generations[i].id;
        /* Skip a generation that has no rows above the base, or that earlier chunks have sent. If the next one has id
         * 101, this one has rows up to log index 100, and a receiver with base 100 has them all. */
        bool is_before_base = i + 1 < state->generations_count && state->generations[i + 1].id <= sender->base + 1;
        bool is_sent = id < writer->at.generation;
        if (is_before_base || is_sent || state->generations[i].rows == 0)
            continue;

        /* When the cursor enters a generation, clear its key, so that the scan starts at the first row. */
        if (id != writer->at.generation) {
            writer->at.generation = id;
            writer->at.key_len = 0;
        }

        bool may_have_more_rows = true;
        while (may_have_more_rows && !writer->is_full) {
            enum err err = scan_rows(
                writer, (struct store_raw_range){.family = STORE_DEDUP, .channel = &channel, .generation = id},
                "dedup rows", &may_have_more_rows, why);
            if (err != OK)
                return err;
        }
        if (writer->is_full)
            return OK;
    }
    return OK;
}

static void enter_part(struct install_cursor *at, enum install_part part)
{
    at->part = (uint8_t)part;
    at->number = at->generation = 0;
    at->key_len = 0;
}

/* Adds the rows of the part at which the cursor stands. If they all fit into the chunk, it moves the cursor to the next
 * part. */
static enum err add_part(struct chunk_writer *writer, struct channel_rows rows, struct why *why)
{
    assert(writer->sender->changes.is_loaded);
    const struct row_channel *row = rows.row;
    enum install_part next_part = PART_END;
    enum err err = OK;

    switch ((enum install_part)writer->at.part) {
    case PART_DELETED_RANGES:
        err = add_deleted_ranges(writer, rows, why);
        next_part = PART_MESSAGES;
        break;
    case PART_DEDUP_ROW:
        return add_pending_dedup_row(writer, rows.channel, why);
    case PART_MESSAGES:
        /* Each edit writes the channel row, so there are new edits only if that row is above the base. */
        if (row->edited_count > 0 && row->log_index > writer->sender->base)
            err = add_edited_messages(writer, rows.channel, why);
        if (err == OK && !writer->is_full)
            err = add_new_messages(writer, rows.channel, why);
        next_part = PART_ROW;
        break;
    case PART_ROW:
        /* If the row does not fit, is_full keeps the cursor in this part. */
        (void)sender_add_row(
            writer, &(struct store_row){
                        .family = STORE_CHANNELS, .slot = rows.slot, .channel = rows.channel, .channel_row = *row});
        next_part = PART_DEDUP_SCAN;
        break;
    case PART_DEDUP_SCAN:
        err = scan_dedup_rows(writer, rows.channel, why);
        break;
    case PART_END:
        break;
    }

    if (err == OK && !writer->is_full)
        enter_part(&writer->at, next_part);
    return err;
}

/* Adds rows of the channel at the cursor until the chunk is full. */
static enum err add_channel(struct chunk_writer *writer, const struct row_channel *row, struct why *why)
{
    struct channel channel = cursor_channel(&writer->at);
    enum err err = load_changes(writer->sender, channel, row, why);
    while (err == OK && !writer->is_full && writer->at.part != PART_END)
        err = add_part(writer, rows_of(writer->sender, channel, row), why);
    return err;
}

/* ---- from channel to channel ------------------------------------------------------------------------ */
/* Sets *ret to whether the channel row or the channel's last message was written after the base. */
static enum err check_changed(struct msg_install_sender *sender, struct channel channel, const struct row_channel *row,
                              bool *ret, struct why *why)
{
    uint64_t seq;
    if (row->log_index > sender->base) {
        *ret = true;
        return OK;
    }
    /* A send does not write the channel row, so test the last message too. */
    return probe_message(sender, rows_of(sender, channel, row), sender->base, MSG_SEQ_MAX, &seq, ret, why);
}

/* Adds the changed channels that follow the channel in *last_examined, and moves *last_examined along. It stops after
 * CHANNELS_PER_ITERATOR channels, and sets *ret_hit_read_limit. */
static enum err add_next_channels(struct chunk_writer *writer, struct install_cursor *last_examined,
                                  bool *ret_hit_read_limit, struct why *why)
{
    struct msg_install_sender *sender = writer->sender;
    struct store_iter *iter = store_iter_channels(sender->store, sender->snapshot, sender->slot, CHANNEL_TYPE_ANY,
                                                  BYTES_NONE, cursor_channel(last_examined));

    enum err err = OK;
    uint32_t channels_read = 0;
    while (err == OK && !writer->is_full && channels_read < CHANNELS_PER_ITERATOR && store_iter_next(iter)) {
        struct channel channel = store_iter_channel(iter);
        const struct row_channel *row = store_iter_channel_row(iter);
        bool has_changed = false;
        channels_read++;
        cursor_set_channel(last_examined, channel);

        err = check_changed(sender, channel, row, &has_changed, why);
        if (err == OK && has_changed) {
            cursor_set_channel(&writer->at, channel);
            enter_part(&writer->at, PART_DELETED_RANGES);
            err = add_channel(writer, row, why);
        }
    }

    *ret_hit_read_limit = channels_read == CHANNELS_PER_ITERATOR;
    enum err iter_err = store_iter_done(iter);
    if (err == OK && iter_err != OK)
        return sender_fault(sender, iter_err, "channels", why);
    return err;
}

/* Continues with the channel in which the previous chunk ended. */
static enum err continue_channel(struct chunk_writer *writer, struct why *why)
{
    struct msg_install_sender *sender = writer->sender;
    struct store_value value;
    struct row_channel row;
    store_value_init(&value);
    enum err err =
        store_get_channel(sender->store, sender->snapshot, sender->slot, cursor_channel(&writer->at), &value, &row);

    if (err == ERR_NOT_FOUND)
        err = why_set(why, ERR_BAD_FORMAT, "the cursor is at a channel that slot %u does not have", sender->slot);
    else if (err != OK)
        (void)sender_fault(sender, err, "channels", why);
    else
        err = add_channel(writer, &row, why);
    store_value_done(&value);
    return err;
}

/* STEP_CHANGES: adds the changed rows of one channel after another, from the cursor on, until the chunk is full. */
enum err sender_add_changes(struct chunk_writer *writer, struct why *why)
{
    assert_delta_is_possible(writer->sender);
    enum err err = OK;
    bool cursor_has_channel = writer->at.id_len != 0;
    bool last_chunk_ended_inside_channel = cursor_has_channel && writer->at.part != PART_END;
    if (last_chunk_ended_inside_channel)
        err = continue_channel(writer, why);

    /* Each call of add_next_channels examines a limited number of channels, and the next call must continue after them.
     * writer->at cannot say where, because it moves only to channels that have changed: a long run of unchanged ones
     * would be examined forever. So a second cursor holds the name of the last channel that was examined. */
    struct install_cursor last_examined;
    cursor_set_channel(&last_examined, cursor_channel(&writer->at));
    bool may_have_more_rows = true;
    while (err == OK && may_have_more_rows && !writer->is_full)
        err = add_next_channels(writer, &last_examined, &may_have_more_rows, why);
    return err;
}

/* ---- users ----------------------------------------------------------------------------------------- */
enum err sender_add_changed_users(struct chunk_writer *writer, struct why *why)
{
    enum err err = OK;
    bool may_have_more_rows = true;
    while (err == OK && may_have_more_rows && !writer->is_full)
        err = scan_rows(writer, (struct store_raw_range){.family = STORE_USERS}, "rows of users", &may_have_more_rows,
                        why);
    return err;
}
