/* SPDX-License-Identifier: Apache-2.0 */
/* Checks this node's replica of a slot for rows that are damaged or contradict each other. The entry point,
 * msg_recompute, reads all rows of the slot in one snapshot.
 *
 * It recomputes the digest. Reading a row checks its CRC. It also checks each channel from seq 1 on:
 *   - every seq is a message row or inside a deleted range;
 *   - the running totals (struct totals) continue from each message or deleted range to the next;
 *   - deleted ranges neither overlap nor touch;
 *   - timestamps and message ids do not decrease;
 *   - the counts of the channel row are correct;
 *   - the index of edited messages lists exactly the edited messages;
 *   - the sender of each message has a row for the channel in the index of users.
 *
 * A row that cannot be read ends the check with an error. Any other inconsistency is reported in `inconsistency`, and
 * the check continues, so that the caller gets both the digest and the first inconsistency. */
#include "msg/apply/users.h"
#include "store/forgotten.h"
#include "store/jobs.h"
#include "store/marks.h"
#include "store/proofs.h"
#include "store/raw.h"
#include "store/ttl.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum { USER_CACHE_SIZE = 1024 };

struct row_check {
    struct store *store;             /* borrowed */
    struct store_snapshot *snapshot; /* borrowed */
    uint32_t slot;
    struct row_applied applied;
    struct store_value value; /* owned */
    struct msg_check *ret;
    msg_on_check_progress *on_progress; /* may be NULL */
    void *arg;
    uint64_t bytes, reported_bytes;
    uint64_t edited_messages;         /* messages with an edit */
    uint64_t expected_seq_index_rows; /* the number of rows that the index from seqs to delete records must have */
    /* cache: hashes of the (channel, user) pairs that were found in the index of users */
    uint64_t checked_pairs[USER_CACHE_SIZE];
};

/* The check reports its progress after every PROGRESS_BYTES. Each row counts ROW_OVERHEAD_BYTES more than its
 * contents. */
enum { PROGRESS_BYTES = 256 * 1024, ROW_OVERHEAD_BYTES = 100 };

/* The state of the check of one channel, which visits its messages and deleted ranges in seq order. */
struct channel_check_walk {
    struct channel channel;
    uint8_t id[CHANNEL_ID_MAX_BYTES];
    struct row_channel channel_row;
    bool has_channel_row;
    struct store_iter *deleted_ranges; /* owned */
    bool has_next_deleted_range;
    struct row_deleted next_deleted_range;
    uint64_t next_seq; /* the seq that must follow */
    struct totals totals;
    uint64_t last_timestamp_ms, last_message_id;
    uint64_t deleted_count, deleted_bytes, previous_range_end;
    /* the deleted ranges that the channel row should cache; only row_channel_note_deleted_range sets its fields */
    struct row_channel expected_row;
    struct store_iter *edits; /* owned; NULL: no message had an edit so far */
    uint64_t edited_count;
    bool has_reached_channel_last_seq; /* the walk has reached last_seq of the channel row */
};

/* Marks the slot as inconsistent. Only the text of the first inconsistency is kept. It is logged, so it must not
 * name a channel. */
static void PRINTF_LIKE(2, 3) report_inconsistency(struct row_check *check, const char *format, ...)
{
    check->ret->is_consistent = false;
    if (check->ret->inconsistency[0] != '\0')
        return;

    va_list args;
    va_start(args, format);
    char text[96];
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);

    snprintf(check->ret->inconsistency, sizeof(check->ret->inconsistency), "slot %u: %s", check->slot, text);
}

static void add_to_digest(struct row_check *check, struct hash128 hash)
{
    check->ret->recomputed = hash128_add(check->ret->recomputed, hash);
}

/* May call on_progress, which may wait or end the check. */
static enum err count_row_as_read(struct row_check *check, size_t content_bytes, struct why *why)
{
    check->bytes += content_bytes + ROW_OVERHEAD_BYTES;
    if (check->on_progress == NULL || check->bytes - check->reported_bytes < PROGRESS_BYTES)
        return OK;

    check->reported_bytes = check->bytes;
    if (!check->on_progress(check->bytes, check->arg))
        return why_set(why, ERR_INTERRUPTED, "the check of slot %u was ended", check->slot);
    return OK;
}

static bool totals_is_equal(struct totals a, struct totals b)
{
    return a.bytes == b.bytes && hash128_is_equal(a.digest, b.digest);
}

static enum err set_read_error(const struct row_check *check, enum err err, const char *what, struct why *why)
{
    return why_set(why, err, "cannot read the %s of slot %u", what, check->slot);
}

/* Returns the result of a loop over rows: the error of its body (err) if there is one, otherwise that of its
 * iterator (iter_err). `what` names the rows in the text of the iterator's error. */
static enum err loop_or_iter_error(const struct row_check *check, enum err err, enum err iter_err, const char *what,
                                   struct why *why)
{
    if (err != OK)
        return err;
    return iter_err == OK ? OK : set_read_error(check, iter_err, what, why);
}

/* If the walk is exactly at last_seq of the channel row, compares its running totals with those in that row. */
static void check_totals_if_at_channel_last_seq(struct row_check *check, struct channel_check_walk *walk)
{
    if (walk->next_seq - 1 != walk->channel_row.last_seq)
        return;
    walk->has_reached_channel_last_seq = true;
    if (!totals_is_equal(walk->totals, walk->channel_row.totals_at_last))
        report_inconsistency(check, "totals of the channel row at %" PRIu64, walk->channel_row.last_seq);
}

static void read_next_deleted_range(struct channel_check_walk *walk)
{
    walk->has_next_deleted_range = walk->deleted_ranges != NULL && store_iter_next(walk->deleted_ranges);
    if (walk->has_next_deleted_range)
        walk->next_deleted_range = *store_iter_deleted_row(walk->deleted_ranges);
}

/* Begins the check of a channel, at seq 1. After success, call end_walk. */
static enum err begin_walk(struct row_check *check, struct channel_check_walk *walk, struct channel channel,
                           struct why *why)
{
    *walk = (struct channel_check_walk){.next_seq = 1};

    /* The caller's id points into an iterator, which moves on during the walk. */
    memcpy(walk->id, channel.id.data, channel.id.len);
    walk->channel = (struct channel){channel.type, bytes_of(walk->id, channel.id.len)};

    enum err err =
        store_get_channel(check->store, check->snapshot, check->slot, walk->channel, &check->value, &walk->channel_row);
    if (err == ERR_NOT_FOUND) {
        report_inconsistency(check, "rows without a channel row");
        walk->channel_row = (struct row_channel){0};
    } else if (err != OK) {
        return set_read_error(check, err, "channels", why);
    }
    walk->has_channel_row = err == OK;

    /* Skipped seqs are stored as deleted ranges, so deleted_count must include them. */
    uint64_t skipped_seqs = skipped_in(walk->channel_row.skipped, (struct range){1, MSG_SEQ_MAX});
    if (skipped_seqs > walk->channel_row.deleted_count)
        report_inconsistency(check, "%" PRIu64 " skipped seqs", skipped_seqs);
    /* These slices point into check->value, which is reused. */
    walk->channel_row.retention = walk->channel_row.skipped = walk->channel_row.open = BYTES_NONE;

    walk->deleted_ranges = store_iter_deleted(check->store, check->snapshot, check->slot, walk->channel, 1, MSG_SEQ_MAX,
                                              /* descending */ false);
    read_next_deleted_range(walk);

    /* Sending a message does not update the channel row. So the row's totals are valid only at the row's own last_seq,
     * and the walk compares them when it reaches that seq. If last_seq is 0, the walk is there already. */
    check_totals_if_at_channel_last_seq(check, walk);
    return OK;
}

/* Checks walk->next_deleted_range against the seqs before it, moves the walk past it, and reads the following range. */
static void walk_deleted_range(struct row_check *check, struct channel_check_walk *walk)
{
    const struct row_deleted *deleted_range = &walk->next_deleted_range;
    /* The range must begin exactly at next_seq. It must not follow another range directly, because the two would have
     * been merged. */
    if (deleted_range->start > deleted_range->end || deleted_range->start < walk->next_seq) {
        report_inconsistency(check, "deleted range %" PRIu64 "-%" PRIu64 " overlaps", deleted_range->start,
                             deleted_range->end);
    } else if (deleted_range->start > walk->next_seq) {
        report_inconsistency(check, "hole from %" PRIu64 " to deleted range %" PRIu64, walk->next_seq,
                             deleted_range->start);
    } else if (deleted_range->start > 1 && deleted_range->start == walk->previous_range_end + 1) {
        report_inconsistency(check, "deleted range %" PRIu64 " touches the one before", deleted_range->start);
    }

    if (!totals_is_equal(deleted_range->before_start, walk->totals))
        report_inconsistency(check, "totals before deleted range %" PRIu64, deleted_range->start);

    /* Recompute what the channel row should say about deleted ranges. end_walk compares it with the stored row. */
    row_channel_note_deleted_range(&walk->expected_row, deleted_range);
    walk->deleted_count += deleted_range->end - deleted_range->start + 1;
    walk->deleted_bytes += deleted_range->at_end.bytes - deleted_range->before_start.bytes;
    walk->totals = deleted_range->at_end;
    walk->previous_range_end = deleted_range->end;
    walk->next_seq = deleted_range->end + 1;

    check_totals_if_at_channel_last_seq(check, walk);
    read_next_deleted_range(walk);
}

/* Moves to the next row of the index of edited messages, and returns whether it describes this edit. */
static bool next_edit_matches(struct store_iter *edits, uint64_t seq, const struct row_edit *edit)
{
    if (!store_iter_next(edits) || store_iter_number(edits) != seq)
        return false;
    const struct row_edit *indexed = store_iter_edit(edits);
    return indexed->log_index == edit->log_index && totals_is_equal(indexed->excess, edit->excess) &&
           indexed->is_growth == edit->is_growth && indexed->open_from == edit->open_from;
}

/* Checks that the index of edited messages lists this one, and corrects the sums of the walk for the changed
 * payload. */
static void walk_edit(struct row_check *check, struct channel_check_walk *walk, uint64_t seq,
                      const struct row_edit *edit)
{
    /* The index is in seq order too, so its next row must be that of this message. */
    if (walk->edits == NULL)
        walk->edits = store_iter_edits(check->store, check->snapshot, check->slot, walk->channel, 1, MSG_SEQ_MAX);
    if (!next_edit_matches(walk->edits, seq, edit))
        report_inconsistency(check, "the index lacks the edit of message %" PRIu64, seq);
    /* An edit also writes the channel row, so the row cannot be older than the edit. */
    if (edit->log_index > walk->channel_row.log_index)
        report_inconsistency(check, "the edit of message %" PRIu64 " is above the channel row", seq);

    /* Running totals count the message as it was first stored, but walk_message is about to add the edited message. So
     * subtract the excess. */
    walk->totals.bytes -= edit->excess.bytes;
    walk->totals.digest = hash128_sub(walk->totals.digest, edit->excess.digest);

    /* deleted_bytes of the channel row accounts for edits too (replace_payload in apply/edit.c). */
    walk->deleted_bytes -= edit->excess.bytes;
    walk->edited_count++;
    check->edited_messages++;
}

/* Checks a message against the seqs before it, and moves the walk past it. hash: its row_message_hash. */
static void walk_message(struct row_check *check, struct channel_check_walk *walk, uint64_t seq,
                         const struct row_message *row, struct hash128 hash)
{
    /* Each seq before this message must be an earlier message, or be in a deleted range. */
    while (walk->has_next_deleted_range && walk->next_deleted_range.start <= seq)
        walk_deleted_range(check, walk);
    if (seq < walk->next_seq) {
        report_inconsistency(check, "message %" PRIu64 " lies inside a deleted range", seq);
        return;
    }
    if (seq > walk->next_seq)
        report_inconsistency(check, "hole from %" PRIu64 " to %" PRIu64, walk->next_seq, seq);

    /* The totals so far plus this message must give the running totals in its row. */
    if (row->edit.log_index != 0)
        walk_edit(check, walk, seq, &row->edit);
    walk->totals.bytes += row->body.payload.len;
    walk->totals.digest = hash128_add(walk->totals.digest, hash);
    if (!totals_is_equal(walk->totals, row->totals)) {
        report_inconsistency(check, "totals do not continue at %" PRIu64, seq);
        walk->totals = row->totals; /* so that the later messages do not all fail too */
    }

    if (row->timestamp_ms < walk->last_timestamp_ms || row->message_id <= walk->last_message_id)
        report_inconsistency(check, "timestamp or id falls at %" PRIu64, seq);

    if (message_id_slot(row->message_id) != check->slot || message_id_log_index(row->message_id) > check->applied.index)
        report_inconsistency(check, "message %" PRIu64 " is above the applied index", seq);

    walk->last_timestamp_ms = row->timestamp_ms;
    walk->last_message_id = row->message_id;
    walk->next_seq = seq + 1;
    check_totals_if_at_channel_last_seq(check, walk);
}

/* Finishes the check of a channel after its last message: compares the channel row with what the walk has counted.
 * Closes the iterators of the walk. */
static enum err end_walk(struct row_check *check, struct channel_check_walk *walk, struct why *why)
{
    /* Deleted ranges can follow the last message. */
    while (walk->has_next_deleted_range)
        walk_deleted_range(check, walk);

    if (walk->has_channel_row && !walk->has_reached_channel_last_seq) {
        report_inconsistency(check, "rows end at %" PRIu64 ", the channel row says %" PRIu64, walk->next_seq - 1,
                             walk->channel_row.last_seq);
    }
    if (walk->deleted_count != walk->channel_row.deleted_count ||
        walk->deleted_bytes != walk->channel_row.deleted_bytes) {
        report_inconsistency(check, "%" PRIu64 " seqs in deleted ranges, the channel row says %" PRIu64,
                             walk->deleted_count, walk->channel_row.deleted_count);
    }

    struct range stored = walk->channel_row.longest_deleted, found = walk->expected_row.longest_deleted;
    bool has_same_longest = found.start == stored.start && found.end == stored.end;
    if (walk->expected_row.first_deleted_end != walk->channel_row.first_deleted_end || !has_same_longest)
        report_inconsistency(check, "the channel row names other deleted ranges");

    if (walk->channel_row.log_index > check->applied.index)
        report_inconsistency(check, "the channel row is above the applied index");
    if (walk->edited_count != walk->channel_row.edited_count) {
        report_inconsistency(check, "%" PRIu64 " edited messages, the channel row says %" PRIu64, walk->edited_count,
                             walk->channel_row.edited_count);
    }

    enum err err = store_iter_done(walk->deleted_ranges), edits_err = store_iter_done(walk->edits);
    walk->deleted_ranges = walk->edits = NULL;
    if (edits_err != OK)
        return set_read_error(check, edits_err, "index of edited messages", why);
    return err == OK ? OK : set_read_error(check, err, "deleted ranges", why);
}

/* Checks that message `seq` can be found by its sender, from_uid. For that, the sender needs a user row for this
 * channel, with a first_seq at or before seq. The row must not be marked as idle. */
static enum err check_sender_row(struct row_check *check, struct channel channel, uint64_t seq, struct bytes from_uid,
                                 struct why *why)
{
    if (from_uid.len == 0) /* a message without a sender needs no user row */
        return OK;

    /* The messages come in seq order, so a row that is valid for a user's first message is valid for the later ones. */
    uint64_t hash = hash64_of(from_uid, hash64_of(channel.id, channel.type));
    if (check->checked_pairs[hash % USER_CACHE_SIZE] == hash)
        return OK;

    struct row_user_channel row = {0};
    enum err err = store_get_user_channel(check->store, check->snapshot, check->slot, from_uid, channel, &row);
    if (err != OK && err != ERR_NOT_FOUND)
        return set_read_error(check, err, "users", why);

    if (err == ERR_NOT_FOUND || row.first_seq > seq)
        report_inconsistency(check, "the user of message %" PRIu64 " has no row for it", seq);
    else if (row.is_idle)
        report_inconsistency(check, "the user of message %" PRIu64 " is marked as idle", seq);
    check->checked_pairs[hash % USER_CACHE_SIZE] = hash;
    return OK;
}

/* Checks that a message with a ttl has its row in the ttl index. Otherwise it would never expire. */
static enum err check_ttl(struct row_check *check, struct channel channel, uint64_t seq, const struct row_message *row,
                          struct why *why)
{
    enum err err = store_find_ttl(check->store, check->snapshot, check->slot, channel, seq, row);
    if (err == ERR_NOT_FOUND)
        report_inconsistency(check, "message %" PRIu64 " is not in the index of ttls", seq);
    return err == OK || err == ERR_NOT_FOUND ? OK : set_read_error(check, err, "index of ttls", why);
}

/* The state of check_ttls. A visitor can only stop the visit, so it leaves its error here. */
struct ttl_scan {
    struct row_check *check;
    enum err err;
    struct why *why;
};

/* The visitor of check_ttls. The store has verified the row by reading it, so this only reports the progress. */
static bool count_ttl_row(void *arg, const struct row_ttl *row)
{
    struct ttl_scan *scan = arg;
    (void)row;
    scan->err = count_row_as_read(scan->check, /* content_bytes */ 0, scan->why);
    return scan->err == OK;
}

/* Reads the whole ttl index, to also find damage in the rows of messages that are already deleted. */
static enum err check_ttls(struct row_check *check, struct why *why)
{
    struct ttl_scan scan = {.check = check, .why = why};
    enum err iter_err = store_visit_ttls(check->store, check->snapshot, check->slot, /* channel */ NULL,
                                         /* from_ms */ 0, count_ttl_row, &scan);
    return loop_or_iter_error(check, scan.err, iter_err, "index of ttls", why);
}

/* Checks all messages of the slot, channel by channel, and adds them to the digest. */
static enum err check_messages(struct row_check *check, struct why *why)
{
    struct channel_check_walk walk = {0};
    bool is_walking = false;
    enum err err = OK;
    struct store_iter *iter = store_iter_slot_messages(check->store, check->snapshot, check->slot);
    while (err == OK && store_iter_next(iter)) {
        struct channel channel = store_iter_channel(iter);

        /* The rows of a channel are consecutive, so another channel ends the current walk. */
        if (is_walking && !channel_is_equal(channel, walk.channel)) {
            is_walking = false;
            err = end_walk(check, &walk, why);
            if (err != OK)
                break;
        }
        if (!is_walking) {
            err = begin_walk(check, &walk, channel, why);
            if (err != OK)
                break;
            is_walking = true;
        }

        const struct row_message *row = store_iter_message(iter);
        struct hash128 hash = row_message_hash(check->slot, walk.channel, store_iter_number(iter), row);
        add_to_digest(check, hash);
        check->ret->messages++;
        walk_message(check, &walk, store_iter_number(iter), row, hash);

        err = check_sender_row(check, walk.channel, store_iter_number(iter), row->body.from_uid, why);
        if (err == OK && row->body.expire_s != 0)
            err = check_ttl(check, walk.channel, store_iter_number(iter), row, why);
        if (err == OK)
            err = count_row_as_read(check, row->body.payload.len, why);
    }

    /* End the last channel's walk. Do so after an error too, to close its iterators. */
    if (is_walking) {
        enum err end_err = end_walk(check, &walk, why);
        if (err == OK)
            err = end_err;
    }
    enum err iter_err = store_iter_done(iter);
    return loop_or_iter_error(check, err, iter_err, "messages", why);
}

/* Runs the walk for the channel if it has no message row. check_messages finds channels by their messages, and so
 * misses such a channel. */
static enum err walk_channel_if_empty(struct row_check *check, struct channel channel, struct why *why)
{
    uint64_t seq;
    struct row_message row;
    enum err err = store_find_message_at_or_before(check->store, check->snapshot, check->slot, channel, MSG_SEQ_MAX,
                                                   &check->value, &seq, &row);
    if (err == OK)
        return OK;
    if (err != ERR_NOT_FOUND)
        return set_read_error(check, err, "messages", why);

    struct channel_check_walk walk;
    err = begin_walk(check, &walk, channel, why);
    return err == OK ? end_walk(check, &walk, why) : err;
}

/* Adds the channel rows to the digest. Also checks the channels that have no messages; check_messages has already
 * checked all others. */
static enum err check_channels(struct row_check *check, struct why *why)
{
    enum err err = OK;
    struct store_iter *iter = store_iter_channels(check->store, check->snapshot, check->slot, CHANNEL_TYPE_ANY,
                                                  /* prefix */ BYTES_NONE, /* after */ (struct channel){0});
    while (err == OK && store_iter_next(iter)) {
        struct channel channel = store_iter_channel(iter);
        add_to_digest(check, row_channel_hash(check->slot, channel, store_iter_channel_row(iter)));
        check->ret->channels++;
        err = walk_channel_if_empty(check, channel, why);
        if (err == OK)
            err = count_row_as_read(check, /* content_bytes */ 0, why);
    }

    enum err iter_err = store_iter_done(iter);
    return loop_or_iter_error(check, err, iter_err, "channels", why);
}

static enum err check_has_channel(struct row_check *check, struct channel channel, struct why *why)
{
    struct row_channel row;
    enum err err = store_get_channel(check->store, check->snapshot, check->slot, channel, &check->value, &row);
    if (err == ERR_NOT_FOUND)
        report_inconsistency(check, "a deleted range without a channel row");
    return err == OK || err == ERR_NOT_FOUND ? OK : set_read_error(check, err, "channels", why);
}

/* Adds all deleted ranges to the digest, and checks that each has a channel row. The walks have checked their seqs
 * and totals. */
static enum err check_deleted_ranges(struct row_check *check, struct why *why)
{
    enum err err = OK;
    struct store_iter *iter = store_iter_slot_deleted(check->store, check->snapshot, check->slot);
    while (err == OK && store_iter_next(iter)) {
        struct channel channel = store_iter_channel(iter);
        add_to_digest(check, row_deleted_hash(check->slot, channel, store_iter_deleted_row(iter)));

        /* The deleted range of a forgotten channel stays under a pseudonym, and rightly has no channel row. */
        if (!channel_is_pseudonym(channel)) {
            check->ret->deleted_ranges++;
            err = check_has_channel(check, channel, why);
        }
        if (err == OK)
            err = count_row_as_read(check, /* content_bytes */ 0, why);
    }

    enum err iter_err = store_iter_done(iter);
    return loop_or_iter_error(check, err, iter_err, "deleted ranges", why);
}

/* Checks that the index which `iter` reads has expected_rows rows. `name` names the index in error texts. Closes
 * iter. */
static enum err check_index_row_count(struct row_check *check, struct store_iter *iter, uint64_t expected_rows,
                                      const char *name, struct why *why)
{
    enum err err = OK;
    uint64_t count = 0;
    while (err == OK && store_iter_next(iter)) {
        count++;
        err = count_row_as_read(check, /* content_bytes */ 0, why);
    }

    enum err iter_err = store_iter_done(iter);
    if (err == OK && iter_err == OK && count != expected_rows)
        report_inconsistency(check, "the %s has %" PRIu64 " rows, not %" PRIu64, name, count, expected_rows);
    return loop_or_iter_error(check, err, iter_err, name, why);
}

/* Adds the records of the delete log to the digest. Checks that no record is too old or too new to exist. */
static enum err check_delete_log(struct row_check *check, const struct slot_state *state, struct why *why)
{
    /* The slot stores the number of records at or below the floor. Count them again, to verify that number. */
    uint64_t kept_count = 0;
    enum err err = OK;
    struct store_iter *iter = store_iter_delete_log(check->store, check->snapshot, check->slot, /* channel */ NULL,
                                                    /* from */ 0, /* to */ UINT64_MAX);
    while (err == OK && store_iter_next(iter)) {
        const struct row_delete_record *record = store_iter_delete_record(iter);
        add_to_digest(check, row_delete_record_hash(check->slot, record));
        check->ret->delete_records++;
        kept_count += record->log_index <= state->floor.index;

        check->expected_seq_index_rows += store_count_delete_blocks(record);

        /* The record is wrong if it should have been removed already, or if its log entry has not been applied yet. */
        if (floor_removes(state->floor, record) || record->log_index > check->applied.index)
            report_inconsistency(check, "delete record %" PRIu64 " out of bounds", record->log_index);
        err = count_row_as_read(check, record->ranges_count * sizeof(*record->ranges), why);
    }

    enum err iter_err = store_iter_done(iter);
    if (err == OK && iter_err == OK && kept_count != state->floor.kept_count)
        report_inconsistency(check, "%" PRIu64 " delete records below the floor", kept_count);
    return loop_or_iter_error(check, err, iter_err, "delete log", why);
}

/* Reads all dedup rows of the slot, and adds their hashes to the digest.
 *
 * state->generations[i] says how many rows a generation should have, and what their hashes should sum to. This function
 * adds up the actual values in found[i], which must start at zero, so that the caller can compare the two. A row whose
 * generation is not in `state` should have been removed, and is reported as an inconsistency. */
static enum err sum_dedup(struct row_check *check, const struct slot_state *state,
                          struct generation found[MSG_GENERATIONS_MAX], struct why *why)
{
    enum err err = OK;
    struct store_iter *iter = store_iter_dedup(check->store, check->snapshot, check->slot);
    while (err == OK && store_iter_next(iter)) {
        uint64_t generation;
        struct hash128 id;
        const struct row_dedup *row = store_iter_dedup_row(iter, &generation, &id);
        struct channel channel = store_iter_channel(iter);
        struct hash128 hash = row_dedup_hash(check->slot, generation, channel, id, row);
        add_to_digest(check, hash);
        check->ret->dedup_rows++;

        uint32_t i = 0;
        while (i < state->generations_count && state->generations[i].id != generation)
            i++;
        if (i == state->generations_count) {
            report_inconsistency(check, "a dedup row of the dead generation %" PRIu64, generation);
            continue;
        }

        found[i].rows++;
        found[i].digest = hash128_add(found[i].digest, hash);
        err = count_row_as_read(check, /* content_bytes */ sizeof(id), why);
    }

    enum err iter_err = store_iter_done(iter);
    return loop_or_iter_error(check, err, iter_err, "dedup rows", why);
}

/* Checks that each dedup generation has exactly the rows that the slot's state says. */
static enum err check_dedup(struct row_check *check, const struct slot_state *state, struct why *why)
{
    struct generation found[MSG_GENERATIONS_MAX] = {0};
    enum err err = sum_dedup(check, state, found, why);
    if (err != OK)
        return err;

    for (uint32_t i = 0; i < state->generations_count; i++) {
        if (found[i].rows != state->generations[i].rows ||
            !hash128_is_equal(found[i].digest, state->generations[i].digest)) {
            report_inconsistency(check, "dedup generation %" PRIu64 " has other rows", state->generations[i].id);
        }
    }
    return OK;
}

static bool count_job_index_row(void *count, const struct job_entry *entry)
{
    (void)entry;
    ++*(uint64_t *)count;
    return true;
}

/* Adds the jobs to the digest, and checks that their indexes have the right number of rows. */
static enum err check_jobs(struct row_check *check, struct why *why)
{
    uint64_t expected_rows = 0, index_rows = 0;
    enum err err = OK;
    struct store_iter *iter = store_iter_delete_jobs(check->store, check->snapshot, check->slot);
    while (err == OK && store_iter_next(iter)) {
        add_to_digest(check, row_delete_job_hash(check->slot, store_iter_delete_job(iter)));
        expected_rows += store_count_job_entries(store_iter_delete_job(iter));
        err = count_row_as_read(check, /* content_bytes */ 0, why);
    }
    enum err iter_err = store_iter_done(iter);
    if (err != OK)
        return err;

    for (enum job_index index = JOB_INDEX_BLOCKING; iter_err == OK && index <= JOB_INDEX_LAST; index++)
        iter_err = store_visit_jobs(check->store, check->snapshot, check->slot, jobs_all_of(index), count_job_index_row,
                                    &index_rows);
    if (iter_err != OK)
        return set_read_error(check, iter_err, "delete jobs", why);
    if (index_rows != expected_rows)
        report_inconsistency(check, "the indexes of jobs have %" PRIu64 " rows, not %" PRIu64, index_rows,
                             expected_rows);
    return OK;
}

static bool add_proof_to_digest(void *arg, const struct row_proof *row)
{
    struct row_check *check = arg;
    add_to_digest(check, row_proof_hash(check->slot, row));
    return true;
}

static enum err sum_proofs(struct row_check *check, struct why *why)
{
    enum err err = OK;
    for (enum purge_scope scope = 0; err == OK && scope < PURGE_SCOPES; scope++)
        err = store_visit_proofs(check->store, check->snapshot, check->slot, scope, /* from */ 0, add_proof_to_digest,
                                 check);
    return err == OK ? OK : set_read_error(check, err, "proofs", why);
}

static bool add_mark_to_digest(void *arg, const struct row_mark *row)
{
    add_to_digest(arg, row_mark_hash(row));
    return true;
}

static enum err sum_marks(struct row_check *check, struct why *why)
{
    if (check->slot != 0)
        return OK;
    enum err err = store_visit_marks(check->store, check->snapshot, (struct hash128){0}, add_mark_to_digest, check);
    return err == OK ? OK : set_read_error(check, err, "marks", why);
}

/* Adds the rows of the index of users to the digest, and checks that none was written after the last applied entry. */
static enum err check_user_rows(struct row_check *check, struct why *why)
{
    enum err err = OK;
    struct store_iter *iter = store_iter_user_channels(check->store, check->snapshot, check->slot,
                                                       /* from_uid */ BYTES_NONE, /* after */ (struct channel){0});
    while (err == OK && store_iter_next(iter)) {
        struct bytes from_uid;
        const struct row_user_channel *row = store_iter_user_channel_row(iter, &from_uid);
        struct channel channel = store_iter_channel(iter);
        add_to_digest(check, row_user_channel_hash(check->slot, channel, from_uid, row));
        if (user_row_changed_index(row) > check->applied.index)
            report_inconsistency(check, "a row of a user is above the applied index");
        err = count_row_as_read(check, from_uid.len, why);
    }

    enum err iter_err = store_iter_done(iter);
    return loop_or_iter_error(check, err, iter_err, "users", why);
}

/* Reads the slot's state into *ret_state, and adds the replicated slot values to the digest. */
static enum err sum_slot_values(struct row_check *check, struct slot_state *ret_state, struct why *why)
{
    enum err err = slot_read_state(check->store, check->snapshot, check->slot, ret_state, why);
    for (size_t i = 0; err == OK && i < ARRAY_LEN(store_replicated_keys); i++) {
        enum store_slot_key key = store_replicated_keys[i];

        /* The counts in STORE_SLOT_STATE are not part of the digest. check_counts and check_dedup verify them
         * instead. */
        if (key == STORE_SLOT_STATE)
            continue;

        struct bytes bytes;
        err = store_get_slot_value(check->store, check->snapshot, check->slot, key, &check->value, &bytes);
        if (err == OK)
            add_to_digest(check, slot_value_hash(check->slot, key, bytes));
        else if (err == ERR_NOT_FOUND)
            err = OK;
        else
            set_read_error(check, err, "values", why);
    }
    return err;
}

/* Compares the counts in the slot's state with the numbers of rows that the check has found. */
static void check_counts(struct row_check *check, const struct slot_state *state)
{
    if (state->channels != check->ret->channels) {
        report_inconsistency(check, "%" PRIu64 " channels, the slot says %" PRIu64, check->ret->channels,
                             state->channels);
    }
    if (state->delete_records != check->ret->delete_records) {
        report_inconsistency(check, "%" PRIu64 " delete records, the slot says %" PRIu64, check->ret->delete_records,
                             state->delete_records);
    }
}

static enum err run_check(struct row_check *check, struct why *why)
{
    struct slot_state state;
    enum err err = store_get_applied(check->store, check->snapshot, check->slot, &check->applied);
    if (err != OK)
        return set_read_error(check, err, "applied index", why);

    check->ret->applied_index = check->applied.index;
    check->ret->stored = check->applied.digest;
    check->ret->is_consistent = true;

    err = sum_slot_values(check, &state, why);
    if (err == OK)
        err = check_messages(check, why);
    if (err == OK)
        err = check_channels(check, why);
    if (err == OK)
        err = check_deleted_ranges(check, why);
    if (err == OK)
        err = check_delete_log(check, &state, why);

    /* The digest does not cover indexes. Compare their sizes with the rows that were counted above. */
    if (err == OK)
        err = check_index_row_count(check, store_iter_delete_index(check->store, check->snapshot, check->slot),
                                    check->ret->delete_records, "index of the delete log", why);
    if (err == OK)
        err = check_index_row_count(check, store_iter_slot_edits(check->store, check->snapshot, check->slot),
                                    check->edited_messages, "index of edited messages", why);
    if (err == OK)
        err = check_index_row_count(check, store_iter_delete_blocks(check->store, check->snapshot, check->slot),
                                    check->expected_seq_index_rows, "index of deleted seqs", why);

    if (err == OK)
        err = check_dedup(check, &state, why);
    if (err == OK)
        err = check_jobs(check, why);
    if (err == OK)
        err = sum_proofs(check, why);
    if (err == OK)
        err = sum_marks(check, why);
    if (err == OK)
        err = check_user_rows(check, why);
    if (err == OK)
        err = check_ttls(check, why);

    if (err == OK)
        check_counts(check, &state);
    return err;
}

enum err msg_recompute(struct msg *msg, uint32_t slot, struct msg_check *ret, struct why *why)
{
    return msg_recompute_paced(msg, slot, /* snapshot */ NULL, /* on_progress */ NULL, /* arg */ NULL, ret, why);
}

enum err msg_recompute_paced(struct msg *msg, uint32_t slot, struct store_snapshot *snapshot,
                             msg_on_check_progress *on_progress, void *arg, struct msg_check *ret, struct why *why)
{
    struct msg_check result = {0};
    struct store_snapshot *new_snapshot = snapshot == NULL ? store_snapshot_new(msg->store) : NULL;
    struct row_check check = {.store = msg->store,
                              .snapshot = new_snapshot == NULL ? snapshot : new_snapshot,
                              .slot = slot,
                              .ret = &result,
                              .on_progress = on_progress,
                              .arg = arg};

    store_value_init(&check.value);
    enum err err = run_check(&check, why);
    store_value_done(&check.value);
    store_snapshot_free(msg->store, new_snapshot);

    /* After a damaged row, the caller still gets what was found up to there. */
    if (err == OK || err == ERR_CORRUPT)
        *ret = result;
    return err;
}
