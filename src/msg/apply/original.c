/* SPDX-License-Identifier: Apache-2.0 */
/* Makes it safe to repeat an import: decides whether an imported message is new, was imported before, or conflicts with
 * what the channel has.
 *
 * An import adds only messages that come after the end of a channel. That end never moves back, not even with a delete.
 * So no message is stored twice or returns after its delete, however old it is, and no dedup row is needed.
 *
 * In an import from another system, the end is the channel's import position (struct import_position). A message whose
 * position is not after it is a duplicate. Any other message gets the next seq, and advances the import position.
 * Ordinary sends do not move it, so a later import can follow them. A forgotten channel has lost its import position,
 * so imports into its name are refused. If a send uses the name again, all earlier times count as already imported.
 *
 * In a copy of a Lethe channel, the end is the last seq. For a message at or below it, the result depends on what the
 * channel has at that seq:
 * - The same message: a duplicate.
 * - A later version: a duplicate with `edited`.
 * - A deleted message: a duplicate with `deleted`; but SEQ_TAKEN if the new message is later than the channel's last
 *   timestamp.
 * - Another message: SEQ_TAKEN.
 * - A skipped seq: SEQ_SKIPPED. It is unknown whether a forgotten channel or a history lost in a restore has used the
 *   seq, so the message is neither stored nor reported as a duplicate.
 *
 * A hole adds seqs to the deleted ranges, and never removes a message. It needs no delete record, because no replica,
 * reader or backup has had its messages. The imported message of a blocked user also becomes a hole. */
#include "msg/apply/state.h"

const struct command_original *original_of(const struct command_part *part, uint32_t message)
{
    static const struct command_original none;
    return part->originals == NULL ? &none : &part->originals[message];
}

enum err original_check_time(const struct command_original *original, uint64_t last_ms, uint64_t now_ms,
                             struct msg_append_result *ret)
{
    if (original->timestamp_ms > now_ms)
        *ret = (struct msg_append_result){.err = ERR_TIMESTAMP_IN_FUTURE, .timestamp_ms = now_ms};
    else if (original->timestamp_ms != 0 && original->timestamp_ms < last_ms)
        *ret = (struct msg_append_result){.err = ERR_TIMESTAMP_TOO_EARLY, .timestamp_ms = last_ms};
    return ret->err;
}

bool original_is_new(const struct command_original *original, const struct dedup_hit *hit)
{
    /* Without an original seq, it is a second message only if it is imported (it has an import position), and its
     * payload differs from that of the first. */
    if (original->seq == 0)
        return original->import_position.count != 0 && hit->has_other_payload;

    /* The caller has already checked that the channel has not used the original seq. So this is a second message. But
     * if the first one was deleted or edited, this could be its removed text under another seq. Accept it then only if
     * it has a later timestamp. */
    if (hit->deleted || hit->edited)
        return original->timestamp_ms > hit->row.timestamp_ms;
    return true;
}

struct command_original original_hole_at_next_seq(const struct head *head, uint64_t seq_base, uint64_t timestamp_ms)
{
    uint64_t seq = (head->last_seq == 0 ? seq_base : head->last_seq) + 1;
    return (struct command_original){.timestamp_ms = timestamp_ms, .seq = seq, .end_seq = seq};
}

bool original_position_refuses(const struct head *head, bool is_forgotten, const struct command_original *original,
                               uint64_t now_ms, struct msg_append_result *ret)
{
    if (original->import_position.count == 0)
        return false;

    /* No import position may be in the future. The other two tests decide whether the message is new. They are only for
     * messages without an original seq, because original_seq_refuses decides that for the others. */
    if (original->import_position.time_ms > now_ms)
        *ret = (struct msg_append_result){.err = ERR_TIMESTAMP_IN_FUTURE, .timestamp_ms = now_ms};
    else if (original->seq == 0 && is_forgotten)
        /* The message could be a deleted one. It has no seq of its own to report, so the refusal names the first seq of
         * the forgotten channel. */
        *ret = (struct msg_append_result){.err = ERR_SEQ_SKIPPED, .seq = 1};
    else if (original->seq == 0 && !import_position_is_after(original->import_position, head->row.import_position))
        /* The message was imported before. Without a seq, it is unknown whether it was deleted or edited since. If it
         * was, this command may have put the removed text into the Raft log again. So set `edited` to be safe: that
         * flag makes append_apply request a purge, which removes the text from the log. */
        *ret = (struct msg_append_result){.duplicate = true, .edited = true};
    return ret->err != OK || ret->duplicate;
}

bool original_must_be_withheld(const struct slot *slot, const struct head *head, uint64_t seq_base,
                               const struct command_original *original, const struct original_found *found)
{
    /* With an original seq, original_look_up has found out what has become of the message here. With only an import
     * position, that is unknown, so withhold every message that may have been imported before. */
    if (original->seq != 0)
        return found->result.deleted || found->result.edited;
    if (original->import_position.count == 0)
        return false;

    /* Only the name of a forgotten channel gives a new channel another seq base than that of the slot. */
    bool is_forgotten = head->last_seq == 0 && seq_base != slot->state.seq_base;
    return is_forgotten || !import_position_is_after(original->import_position, head->row.import_position);
}

/* Reads the deleted range that contains seq. *ret is zero if seq is not deleted. */
static enum err read_deleted_range(struct msg *msg, const struct head *head, uint64_t seq, struct row_deleted *ret,
                                   struct why *why)
{
    enum err err = rows_find_deleted_range(head_rows(msg, head), seq, ret);
    if (err == ERR_NOT_FOUND)
        *ret = (struct row_deleted){0};
    else if (err != OK)
        return why_set(why, err, "cannot read a deleted range of slot %u", head->slot);
    return OK;
}

/* Compares an imported hole (the seqs hole->seq to hole->end_seq) with the channel. *ret must be zero.
 * - If one of these seqs has a message, ret->result refuses the hole, and names the first such seq.
 * - If all are deleted already, ret->result reports a duplicate.
 * - Otherwise ret->result stays zero. ret->tail is then the deleted range at the channel's end, which the caller will
 *   extend with the hole, or zero if there is none. */
static enum err look_up_hole(struct msg *msg, const struct head *head, const struct command_original *hole,
                             struct original_found *ret, struct why *why)
{
    /* The hole begins after the channel's last seq, so only ret->tail is needed. row.last_seq is the last seq as of the
     * latest write of the channel row, and every delete writes that row. If a message was appended since, it still
     * exists, so the channel does not end with a deleted range. */
    if (hole->seq > head->last_seq) {
        if (head->row.last_seq < head->last_seq)
            return OK;
        return read_deleted_range(msg, head, head->last_seq, &ret->tail, why);
    }

    /* The hole begins at a seq that the channel has used. It must not cover a message. For example, with the seqs 5-8
     * deleted, the hole 6-8 is a duplicate. The hole 6-12 extends that range if 8 is the last seq, and is otherwise
     * refused because of the message 9. */
    enum err err = read_deleted_range(msg, head, hole->seq, &ret->tail, why);
    /* tail.end is 0 if hole->seq is not deleted. That seq is then itself the first one with a message. */
    if (ret->tail.end < MIN(hole->end_seq, head->last_seq))
        ret->result = (struct msg_append_result){.err = ERR_SEQ_TAKEN, .seq = MAX(hole->seq, ret->tail.end + 1)};
    else if (hole->end_seq <= head->last_seq)
        ret->result = (struct msg_append_result){.seq = hole->end_seq, .duplicate = true};
    return err;
}

/* Compares an imported message with what the channel has at its original seq, and sets the result (see the top of
 * this file). */
static enum err compare_with_stored(struct msg *msg, const struct head *head, const struct message_body *message,
                                    const struct command_original *original, struct msg_append_result *ret,
                                    struct why *why)
{
    struct row_message row;
    if (has_compared_too_much(msg)) { /* the message may be a deleted one, so the leader must withhold it */
        *ret = (struct msg_append_result){.err = ERR_TOO_LARGE, .seq = original->seq, .deleted = true};
        return OK;
    }

    /* Find the message, or the deleted range that has its seq. The seqs 1 to first_deleted_end are known to be deleted,
     * and need no read. */
    struct row_deleted deleted_range = {.end = head->row.first_deleted_end};
    enum err message_err = ERR_NOT_FOUND;
    if (original->seq > deleted_range.end) { /* try the message first: searching for a deleted range costs much more */
        message_err = store_get_message(msg->store, msg->snapshot, head->slot, head->channel, original->seq,
                                        /* buffer */ &msg->value, &row);
        if (message_err == ERR_NOT_FOUND) {
            enum err range_err = read_deleted_range(msg, head, original->seq, &deleted_range, why);
            if (range_err != OK)
                return range_err;
        }
    }

    /* The message at this seq is deleted, and cannot be compared. Assume that the imported message is a duplicate of
     * it, unless the imported timestamp is later than any that the channel has ever had. */
    if (original->seq <= deleted_range.end) {
        *ret = (struct msg_append_result){.seq = original->seq, .duplicate = true, .deleted = true};
        if (original->timestamp_ms > head->last_timestamp_ms)
            *ret = (struct msg_append_result){.err = ERR_SEQ_TAKEN, .seq = original->seq, .deleted = true};
        return OK;
    }

    /* The seq is in use and not deleted, so a missing row means damage. */
    if (message_err != OK)
        return why_set(why, message_err == ERR_NOT_FOUND ? ERR_CORRUPT : message_err,
                       "cannot read message %" PRIu64 " in slot %u", original->seq, head->slot);

    msg->compared_bytes += row.body.payload.len;

    /* The seq has a stored message. The imported message is a duplicate if its time (if given), fields and payload all
     * match. The payloads cannot be compared if the stored message is a later version, or if the leader has withheld
     * the imported one. */
    bool has_grown = row.edit.is_growth && message->state == MESSAGE_STOPPED; /* it may have been exported open */
    bool is_edited = row.body.edits > message->edits || (has_grown && message->edits == 0);
    bool has_same_payload = original->is_withheld || bytes_is_equal(row.body.payload, message->payload);
    bool is_same_version = row.body.edits == message->edits && has_same_payload;
    bool has_same_time = original->timestamp_ms == 0 || original->timestamp_ms == row.timestamp_ms;
    bool has_same_fields = bytes_is_equal(row.body.from_uid, message->from_uid) &&
                           bytes_is_equal(row.body.client_msg_no, message->client_msg_no) &&
                           row.body.expire_s == message->expire_s;
    bool is_same = has_same_time && has_same_fields && (is_edited || is_same_version);

    *ret = (struct msg_append_result){.err = ERR_SEQ_TAKEN, .seq = original->seq, .edited = is_edited};
    if (is_same)
        *ret = (struct msg_append_result){.seq = original->seq,
                                          .message_id = row.message_id,
                                          .timestamp_ms = row.timestamp_ms,
                                          .log_index = message_id_log_index(row.message_id),
                                          .duplicate = true,
                                          .edited = is_edited};
    return OK;
}

enum err original_look_up(struct msg *msg, const struct head *head, uint64_t seq_base,
                          const struct message_body *message, const struct command_original *original,
                          struct original_found *ret, struct why *why)
{
    uint64_t seq = original->seq;
    bool is_hole = original->end_seq != 0;
    *ret = (struct original_found){0};

    /* A message from another system has no original seq, so there is no stored message to compare it with. The caller
     * recognizes duplicates by their import position. */
    if (seq == 0)
        return OK;

    if (original->is_erased && seq <= (head->last_seq == 0 ? seq_base : head->last_seq)) {
        ret->result = (struct msg_append_result){.seq = seq, .duplicate = true};
        return OK;
    }

    /* Refuse a seq that the channel has skipped:
     * - A new channel (last_seq 0) skips all seqs up to seq_base.
     * - An existing channel lists its skipped seqs in row.skipped. It treats them as deleted, so they conflict only
     *   with a message, and not with a hole. */
    bool is_skipped = seq <= seq_base;
    if (head->last_seq != 0)
        is_skipped = !is_hole && skipped_in(head->row.skipped, (struct range){seq, seq}) > 0;
    if (is_skipped) {
        /* An earlier channel with this name may have had this message, and deleted it. Deleted text must not reach the
         * disk again, so set `deleted`, which tells the leader to keep the payload out of the Raft log. */
        ret->result = (struct msg_append_result){.err = ERR_SEQ_SKIPPED, .seq = seq, .deleted = !is_hole};
        return OK;
    }

    /* A message with a seq after the last one is new, and needs no read. */
    if (!is_hole && seq > head->last_seq)
        return OK;

    /* The lookups below read the store, and do not see the open batch. So write the batch first if it may change what
     * they read: the channel's deleted ranges for a hole, or any row of the channel for a message. */
    bool needs_flush = is_hole ? head->deleted_batch_no == msg->batch_no : head_is_changed_in_batch(msg, head);
    enum err err = needs_flush ? msg_apply_flush(msg, why) : OK;
    if (err != OK)
        return err;

    if (is_hole)
        return look_up_hole(msg, head, original, ret, why);
    return compare_with_stored(msg, head, message, original, &ret->result, why);
}

bool original_seq_refuses(const struct command_original *original, const struct original_found *found,
                          struct msg_append_result *refusal, struct msg_append_result *ret)
{
    if (original->seq == 0)
        return false;

    if (found->result.err != OK && refusal->err == OK)
        *refusal = found->result;

    /* A result with seq 0 is empty: every duplicate or refusal here names a seq. The message gets its own result if it
     * has one. Otherwise it gets the refusal of an earlier message. If that is empty too, the message is not
     * refused. */
    *ret = found->result.seq != 0 ? found->result : *refusal;
    return ret->seq != 0;
}
