/* SPDX-License-Identifier: Apache-2.0 */
/* Imported messages, and the holes between them (struct command_original).
 *
 * An import adds only what comes after the end of a channel. That end never goes back, and no delete moves it. So nothing is
 * stored twice or returns after its delete, at any age and without a dedup row.
 *
 * For the history of another system, the end is the import mark of the channel row. A message whose mark is not after it is
 * a duplicate. Any other one gets the next seq, and its mark becomes that of the channel. Ordinary sends do not move the
 * mark, so a later export can follow them. A forgotten channel has lost its mark: its name takes no import, and if a send
 * uses the name again, all earlier times count as imported.
 *
 * For the copy of a channel of Lethe, the end is the last seq. A message whose seq is not above it has this result:
 *
 *   it has the same message   a duplicate
 *   it has a later version    a duplicate that is edited
 *   it is deleted             a duplicate that is deleted
 *   it has another message    SEQ_TAKEN. So does a deleted seq, if the new message is later than all that the channel had
 *   it is skipped             SEQ_SKIPPED. A forgotten channel or a lost history may have used it, but need not have.
 *                             So the message is neither stored nor called known.
 *
 * A hole adds seqs to the deleted intervals, and never removes a message. It has no delete record: no replica, reader or
 * backup has had its messages. The imported message of a blocked user becomes a hole, too. */
#include "msg/apply/state.h"

const struct command_original *original_of(const struct command_part *part, uint32_t message)
{
    static const struct command_original none;
    return part->originals == NULL ? &none : &part->originals[message];
}

enum err original_check_time(const struct command_original *original, uint64_t last_ms, uint64_t now_ms,
                             struct msg_append_result *ret)
{
    if (original->timestamp_ms > now_ms && !MUTANT(original_in_future))
        *ret = (struct msg_append_result){.err = ERR_TIMESTAMP_IN_FUTURE, .timestamp_ms = now_ms};
    else if (original->timestamp_ms != 0 && original->timestamp_ms < last_ms && !MUTANT(original_time_falls))
        *ret = (struct msg_append_result){.err = ERR_TIMESTAMP_TOO_EARLY, .timestamp_ms = last_ms};
    return ret->err;
}

bool original_is_new(const struct command_original *original, const struct dedup_hit *hit)
{
    if (original->seq == 0)
        return original->mark.count != 0 && hit->reused;
    return original->timestamp_ms > hit->row.timestamp_ms || (!hit->deleted && !hit->edited);
}

struct command_original original_hole(const struct head *head, uint64_t seq_base, uint64_t timestamp_ms)
{
    uint64_t seq = (head->last_seq == 0 ? seq_base : head->last_seq) + 1;
    return (struct command_original){.timestamp_ms = timestamp_ms, .seq = seq, .end_seq = seq};
}

bool original_mark_refuses(const struct head *head, bool is_forgotten, const struct command_original *original,
                           uint64_t now_ms, struct msg_append_result *ret)
{
    if (original->mark.count == 0)
        return false;
    if (original->mark.time_ms > now_ms)
        *ret = (struct msg_append_result){.err = ERR_TIMESTAMP_IN_FUTURE, .timestamp_ms = now_ms};
    else if (original->seq == 0 && is_forgotten && !MUTANT(import_fills_forgotten))
        *ret = (struct msg_append_result){.err = ERR_SEQ_SKIPPED, .seq = 1};
    else if (original->seq == 0 && !import_mark_is_after(original->mark, head->row.import_mark) &&
             !MUTANT(import_ignores_mark))
        *ret = (struct msg_append_result){.duplicate = true, .edited = true}; /* its text may be one that is gone */
    return ret->err != OK || ret->duplicate;
}

/* ret->end is below seq if no interval has it. */
static enum err read_interval(struct msg *msg, const struct head *head, uint64_t seq, struct row_deleted *ret,
                              struct why *why)
{
    enum err err = head->row.deleted_count == 0
                       ? ERR_NOT_FOUND
                       : store_find_deleted_before(msg->store, msg->snapshot, head->slot, head->channel, seq, ret);
    if (err == ERR_NOT_FOUND)
        *ret = (struct row_deleted){0};
    else if (err != OK)
        return why_set(why, err, "cannot read a deleted interval of slot %u", head->slot);
    return OK;
}

static enum err look_up_hole(struct msg *msg, const struct head *head, const struct command_original *hole,
                             struct original_found *ret, struct why *why)
{
    if (hole->seq > head->last_seq) /* only a write of the channel row ends a channel with an interval */
        return head->row.last_seq < head->last_seq ? OK : read_interval(msg, head, head->last_seq, &ret->tail, why);
    enum err err = read_interval(msg, head, hole->seq, &ret->tail, why);
    if (ret->tail.end < MIN(hole->end_seq, head->last_seq) && !MUTANT(hole_hides_messages))
        ret->result = (struct msg_append_result){.err = ERR_SEQ_TAKEN, .seq = MAX(hole->seq, ret->tail.end + 1)};
    else if (hole->end_seq <= head->last_seq)
        ret->result = (struct msg_append_result){.seq = hole->end_seq, .duplicate = true};
    return err;
}

static enum err compare(struct msg *msg, const struct head *head, const struct message_body *message,
                        const struct command_original *original, struct msg_append_result *ret, struct why *why)
{
    struct row_message row;
    struct row_deleted interval = {.end = head->first_deleted_end};
    enum err err = ERR_NOT_FOUND;
    if (original->seq > interval.end) /* first the message: a search for an interval costs much more */
        err = store_get_message(msg->store, msg->snapshot, head->slot, head->channel, original->seq, &msg->value, &row);
    enum err searched = err == ERR_NOT_FOUND && original->seq > interval.end
                            ? read_interval(msg, head, original->seq, &interval, why)
                            : OK;
    if (searched != OK)
        return searched;
    if (original->seq <= interval.end) {
        *ret = (struct msg_append_result){
            .seq = original->seq, .duplicate = true, .deleted = !MUTANT(import_leaves_no_mark)};
        if (original->timestamp_ms > head->last_timestamp_ms && !MUTANT(new_message_is_deleted))
            *ret = (struct msg_append_result){.err = ERR_SEQ_TAKEN, .seq = original->seq, .deleted = ret->deleted};
        return OK;
    }
    if (err != OK)
        return why_set(why, err == ERR_NOT_FOUND ? ERR_CORRUPT : err, "cannot read message %" PRIu64 " in slot %u",
                       original->seq, head->slot);
    bool is_edited = row.body.edits > message->edits;
    bool is_same =
        (original->timestamp_ms == 0 || original->timestamp_ms == row.timestamp_ms) &&
        bytes_is_equal(row.body.from_uid, message->from_uid) &&
        bytes_is_equal(row.body.client_msg_no, message->client_msg_no) && row.body.expire_s == message->expire_s &&
        (is_edited || (row.body.edits == message->edits && bytes_is_equal(row.body.payload, message->payload)));
    *ret = (struct msg_append_result){.err = ERR_SEQ_TAKEN, .seq = original->seq, .edited = is_edited};
    if (is_same || MUTANT(other_message_is_known))
        *ret = (struct msg_append_result){.seq = original->seq,
                                          .message_id = row.message_id,
                                          .timestamp_ms = row.timestamp_ms,
                                          .log_index = message_id_log_index(row.message_id),
                                          .duplicate = true,
                                          .edited = is_edited && !MUTANT(import_leaves_no_mark)};
    return OK;
}

/* Notes a time that is too early, if a deleted or replaced text may have had it. The channel row has the last timestamp
 * at the last delete or edit. The times of skipped seqs are unknown. */
static void look_up_time(const struct head *head, const struct command_original *original,
                         struct msg_append_result *ret)
{
    const struct row_channel *row = &head->row;
    bool may_be_gone = (row->deleted_count > 0 || row->edited_count > 0) &&
                       (original->timestamp_ms <= row->last_timestamp_ms || row->skipped.len > 0);
    if (may_be_gone && original_check_time(original, head->last_timestamp_ms, UINT64_MAX, ret) != OK)
        ret->deleted = true;
}

enum err original_look_up(struct msg *msg, const struct head *head, uint64_t seq_base,
                          const struct message_body *message, const struct command_original *original,
                          struct original_found *ret, struct why *why)
{
    uint64_t seq = original->seq;
    bool is_hole = original->end_seq != 0;
    *ret = (struct original_found){0};
    if (seq == 0) {
        if (original->mark.count == 0)
            look_up_time(head, original, &ret->result);
        return OK;
    }
    if (head->last_seq == 0 ? seq <= seq_base : !is_hole && skipped_in(head->row.skipped, (struct range){seq, seq})) {
        ret->result = (struct msg_append_result){.err = ERR_SEQ_SKIPPED, .seq = seq, .deleted = !is_hole};
        return OK;
    }
    if (!is_hole && seq > head->last_seq)
        return OK;
    bool is_in_batch = is_hole ? head->deleted_batch_no == msg->batch_no : head_is_changed(msg, head);
    enum err err = is_in_batch ? msg_apply_flush(msg, why) : OK;
    if (err != OK || is_hole)
        return err == OK ? look_up_hole(msg, head, original, ret, why) : err;
    return compare(msg, head, message, original, &ret->result, why);
}

bool original_is_settled(const struct command_original *original, const struct original_found *found,
                         struct msg_append_result *refusal, struct msg_append_result *ret)
{
    if (original->seq == 0)
        return false;
    if (found->result.err != OK && refusal->err == OK && !MUTANT(import_joins_others))
        *refusal = found->result;
    *ret = found->result.seq != 0 ? found->result : *refusal;
    return ret->seq != 0;
}
