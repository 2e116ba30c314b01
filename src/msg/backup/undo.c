/* SPDX-License-Identifier: Apache-2.0 */
/* Brings deleted messages back during a restore. The operator names the deletes to take back, and the messages are
 * copied from a backup that is older than those deletes. No other code brings a deleted message back.
 *
 * A restore reads its sources newest first. The first source that has a deleted message is the one from which the
 * message may return. The message returns only if all of the following is certain. Otherwise it stays deleted (is
 * *kept*), and the reason is reported.
 *
 * 1. All deletes and jobs since the source was made are known.
 * 2. The first of these deletes that covers the message, and so has removed it, is undone (undo_ids.c).
 * 3. No delete or job that remains in force covers the message too (undo_requests.c).
 * 4. The message was not edited after the source was made.
 * 5. If an undone job has forgotten the channel, no later request has asked to delete the message.
 *
 * The *successor* of a forgotten channel is the channel that has its name in the restored store. */
#include <stdlib.h>

#include "msg/backup/undoing.h"
#include "store/forgotten.h"

struct undo *undo_new(const struct msg_undo *wanted, uint32_t slot)
{
    struct undo *undo = alloc(sizeof(*undo));
    *undo = (struct undo){.wanted = wanted,
                          .named_jobs = map_new(),
                          .first_undone_index = UINT64_MAX,
                          .channels_tail = &undo->channels,
                          .by_number = map_new(),
                          .by_sender = map_new(),
                          .by_reason = map_new()};
    arena_init(&undo->arena);
    arena_init(&undo->jobs_arena);

    for (size_t i = 0; i < wanted->deletes_count; i++)
        if (wanted->deletes[i].slot == slot)
            ranges_add(&undo->named_indexes, wanted->deletes[i].log_index, wanted->deletes[i].log_index);

    /* If the operator has named a job twice, the last item wins. */
    for (size_t i = 0; i < wanted->jobs_count; i++)
        map_put(undo->named_jobs, wanted->jobs[i], (void *)&wanted->jobs[i]);
    return undo;
}

void undo_free(struct undo *undo)
{
    if (undo == NULL)
        return;
    for (struct undone_channel *channel = undo->channels; channel != NULL; channel = channel->next) {
        later_records_done(&channel->later);
        ranges_done(&channel->judged_seqs);
    }
    ranges_done(&undo->named_indexes);
    ranges_done(&undo->undone_indexes);
    map_free(undo->named_jobs, NULL);
    map_free(undo->by_number, NULL);
    map_free(undo->by_sender, NULL);
    map_free(undo->by_reason, NULL);
    buf_done(&undo->key);
    arena_done(&undo->jobs_arena);
    arena_done(&undo->arena);
    free(undo);
}

/* ---- a channel that an undone job has forgotten ------------------------------------------------------ */

/* Adds an empty successor for a forgotten channel. old_channel: that channel in the current source. The successor does
 * not get the old retention limits, because they may have been lifted since. */
static struct listed_channel *add_successor(struct msg_merge *merge, const struct undone_channel *channel,
                                            const struct listed_channel *old_channel)
{
    /* The successor needs a new number, because the records that stay in the delete log use the old one for a forgotten
     * channel. A channel number has the format of a message id, and contains the log index at which the channel was
     * created. Treat the successor as created at the index at which the old channel was forgotten. */
    uint64_t index = channel->forgotten.index;
    const struct row_channel row = {.log_index = index,
                                    .created_ms = old_channel->row.created_ms,
                                    .number = message_id_of(/* slot */ 0, index, /* position */ 0)};
    return catalog_add_channel(merge->decider, old_channel->name, &row);
}

/* Prepares channel->successor to take back the messages of the forgotten channel of the same name. A message can return
 * only to a seq that counts as deleted, so this function marks the old seqs that way. old_channel is the forgotten
 * channel, as the current source has it.
 *
 * For example, the forgotten channel had the seqs 1 to 100. Its successor began at 101, and lists 1 to 100 both as
 * deleted and as skipped. This function takes them off the list of skipped seqs, except for those that the forgotten
 * channel had skipped too. */
static void mark_old_seqs_deleted(struct msg_merge *merge, const struct undone_channel *channel,
                                  const struct listed_channel *old_channel)
{
    struct listed_channel *successor = channel->successor;
    struct row_channel *row = &successor->row;
    uint64_t last_seq = channel->forgotten.last_seq;
    if (row->last_seq == 0) {
        /* The successor has never had a message. Make it look like the forgotten channel with all messages deleted. */
        row->last_seq = last_seq;
        row->last_timestamp_ms = MAX(old_channel->row.last_timestamp_ms, channel->forgotten.time_ms);

        /* A repeated bulk import must not bring deleted messages back, so imports ignore the messages up to a channel's
         * import_position. The forgotten channel's position is lost. In its place, use the time at which the channel
         * was forgotten. `count` is 1 because 0 would mean that no position is set. */
        row->import_position = (struct import_position){.time_ms = channel->forgotten.time_ms, .count = 1};
        ranges_add(&successor->deleted, 1, last_seq);
    }

    /* Rebuild the successor's list of skipped seqs. Above last_seq, the list stays as it is. Both loops ignore invalid
     * ranges (start > end). */
    struct ranges skipped = {0};
    for (uint32_t i = 0; i < skipped_count(row->skipped); i++) {
        struct range range = skipped_at(row->skipped, i);
        if (range.start <= range.end && range.end > last_seq)
            ranges_add(&skipped, MAX(range.start, last_seq + 1), range.end);
    }

    /* Up to last_seq, list only what the forgotten channel had skipped. If the list gets full, the remaining ranges
     * count as ordinary deleted seqs. */
    for (uint32_t i = 0; i < skipped_count(old_channel->row.skipped) && skipped.count < SKIPPED_RANGES_MAX; i++) {
        struct range range = skipped_at(old_channel->row.skipped, i);
        if (range.start <= range.end && range.end <= last_seq)
            ranges_add(&skipped, range.start, range.end);
    }

    struct bytes encoded = skipped_encode(&skipped);
    row->skipped = arena_copy(&merge->arena, encoded);
    free((void *)encoded.data);
    ranges_done(&skipped);
}

/* Sets channel->successor_first_ms to the time of the successor's first message, or to UINT64_MAX if it has none. A
 * returning message must not be later, because times ascend with seqs. The successor's messages are all from newer
 * sources, and so are already written. */
static enum err read_successor_first_ms(struct msg_merge *merge, struct undone_channel *channel, struct why *why)
{
    struct store_iter *iter =
        store_iter_messages(merge->options.store, /* snapshot */ NULL, merge->options.slot, channel->name,
                            channel->forgotten.last_seq + 1, MSG_SEQ_MAX, /* descending */ false);
    channel->successor_first_ms = store_iter_next(iter) ? store_iter_message(iter)->timestamp_ms : UINT64_MAX;
    return merge_check_read(merge, store_iter_done(iter), why);
}

/* Decides whether a message of a forgotten channel may return. It must not if a client has asked to delete it after the
 * channel was forgotten.
 *
 * The delete log does not show such a request, because a record would reveal the forgotten name. So this function
 * checks the seal of the name (store/forgotten.h). */
static enum err check_forgotten_name(struct msg_merge *merge, const struct undone_channel *channel,
                                     const struct backup_row *message, bool *ret_may_return, struct why *why)
{
    struct pseudonym id_memory;
    struct forgotten row; /* all zero if the name has no row */
    enum err err = store_get_forgotten(merge->options.store, /* snapshot */ NULL, merge->options.slot,
                                       pseudonym_of(channel->name, merge->state.name_key, &id_memory), &row);

    uint64_t seq = message->decoded.number;
    bool is_sealed = seq <= row.sealed_seq || message->decoded.message.timestamp_ms < row.sealed_ms;

    /* Two more conditions must hold. First, the undo must take back the forgetting of this channel
     * (forgotten.index != 0).
     *
     * Second, no later channel with the same name may have been forgotten too. Deletes in such a channel could cover
     * this message, and their records can no longer be found by name. row.last_seq comes from the channel that was
     * forgotten last, so it must equal this channel's last seq. */
    bool is_last_forgotten = channel->forgotten.index != 0 && row.last_seq == channel->forgotten.last_seq;
    *ret_may_return = is_last_forgotten && !is_sealed;
    return merge_check_read(merge, err, why);
}

/* Sets channel->successor to the channel that has the name now, or to a new one, and prepares it to take the
 * messages of the forgotten channel. */
static enum err prepare_successor(struct msg_merge *merge, struct undone_channel *channel,
                                  const struct listed_channel *old_channel, struct why *why)
{
    channel->successor = catalog_find(merge->decider, old_channel->name);
    if (channel->successor == NULL)
        channel->successor = add_successor(merge, channel, old_channel);
    mark_old_seqs_deleted(merge, channel, old_channel);
    return read_successor_first_ms(merge, channel, why);
}

/* Finds the channel of the restored store into which a deleted message returns. Normally this is the channel from which
 * it was deleted. Sets *ret to NULL if no channel can take the message. */
static enum err find_or_create_target(struct msg_merge *merge, struct undone_channel *channel,
                                      const struct backup_row *message, struct listed_channel **ret, struct why *why)
{
    struct listed_channel *target = catalog_find(merge->decider, message->decoded.channel);
    enum err err = OK;

    /* The message's channel was forgotten if its name is now unused, or belongs to a newer channel, which has another
     * number. The message can then return only into the successor, which is created if necessary. */
    if (target == NULL || target->row.number != channel->number) {
        bool may_return = false;
        err = check_forgotten_name(merge, channel, message, &may_return, why);
        if (err == OK && may_return && channel->successor == NULL)
            err = prepare_successor(merge, channel, /* old_channel */ message->listed, why);

        /* A new channel continues the seqs of the forgotten one: if that ended at 100, the successor begins at 101. The
         * message keeps its old seq, so it comes before the successor's own messages. Times must not decrease within a
         * channel, so the message must not be newer than the first of them. */
        bool is_in_order = message->decoded.message.timestamp_ms <= channel->successor_first_ms;
        target = may_return && is_in_order ? channel->successor : NULL;
    }

    /* A message can return only to a seq that is deleted. In a successor, prepare_successor has marked the forgotten
     * channel's seqs as deleted for this purpose. */
    bool is_deleted = target != NULL && ranges_has(&target->deleted, /* seq */ message->decoded.number);
    *ret = is_deleted ? target : NULL;
    return err;
}

/* ---- the messages of a source ---------------------------------------------------------------------- */

/* Sets *ret to the entry in which the undo tracks the messages of the user `name` in a channel. Creates the entry if
 * there is none. `name` is empty for messages without a sender. */
static enum err find_or_add_sender(struct msg_merge *merge, const struct undone_channel *channel, struct bytes name,
                                   struct sender **ret, struct why *why)
{
    struct undo *undo = merge->undo;
    if (name.len > MESSAGE_FROM_UID_MAX_BYTES)
        return why_set(why, ERR_CORRUPT, "a name in slot %u is too long", merge->options.slot);

    buf_clear(&undo->key);
    buf_put_le64(&undo->key, channel->number);
    buf_append_bytes(&undo->key, name);
    *ret = map_find(undo->by_sender, buf_bytes(&undo->key));
    if (*ret != NULL)
        return OK;

    struct sender *sender = arena_alloc(&undo->arena, sizeof(*sender));
    *sender = (struct sender){.next = undo->senders,
                              .name = arena_copy(&undo->arena, name),
                              .channel = channel->name,
                              .user_row.log_index = NO_USER_ROW};
    undo->senders = sender;
    map_put(undo->by_sender, buf_bytes(&undo->key), sender);
    *ret = sender;
    if (name.len == 0)
        return OK;

    /* A message must stay deleted if a job that is not undone has deleted its sender's messages too. An ended job may
     * no longer have the names of its users. Load the user row, which can then prove that the job did not concern this
     * user (selects_sender in undo_requests.c). */
    struct row_user_channel row;
    enum err err = store_get_user_channel(merge->options.store, /* snapshot */ NULL, merge->options.slot, name,
                                          channel->name, &row);
    if (err == OK)
        sender->user_row = row;
    return err == ERR_NOT_FOUND ? OK : merge_check_read(merge, err, why);
}

/* Adds kept.count messages that stay deleted to the channel's report, channel->kept. Messages with the same reason and
 * the same cause share one item. cause_index: the log index of the delete or job that keeps them deleted, or 0 if the
 * reason involves neither. */
static void count_kept(struct undo *undo, struct undone_channel *channel, struct msg_kept kept, uint64_t cause_index)
{
    buf_clear(&undo->key);
    buf_put_le64(&undo->key, channel->number);
    buf_put_le64(&undo->key, cause_index);
    buf_put_u8(&undo->key, (uint8_t)kept.reason);
    struct kept_messages *item = map_find(undo->by_reason, buf_bytes(&undo->key));
    if (item != NULL) {
        item->kept.count += kept.count;
        return;
    }

    kept.job = arena_copy(&undo->arena, kept.job);
    item = arena_alloc(&undo->arena, sizeof(*item));
    *item = (struct kept_messages){.kept = kept};
    *channel->kept_tail = item;
    channel->kept_tail = &item->next;
    map_put(undo->by_reason, buf_bytes(&undo->key), item);
}

/* Notes that a message returns into `target`: for the report, for the sender's user row, and for the channel row.
 * `channel` is the one from which it was deleted; `target` is that channel or its successor. */
static void account_returned_message(struct undone_channel *channel, struct sender *sender,
                                     struct listed_channel *target, const struct backup_row *message)
{
    uint64_t seq = message->decoded.number;
    struct range *seqs = &channel->returned_seqs;
    if (channel->returned_count == 0)
        *seqs = (struct range){seq, seq};
    else
        *seqs = (struct range){MIN(seqs->start, seq), MAX(seqs->end, seq)};
    channel->returned_count++;

    /* The user row will need the sender's lowest seq, and the log index of the sender's newest message. */
    struct row_user_channel *row = &sender->returned;
    row->first_seq = row->first_seq == 0 ? seq : MIN(row->first_seq, seq);
    row->log_index = MAX(row->log_index, message_id_log_index(message->decoded.message.message_id));

    /* A channel's last_timestamp_ms must be at least the time of each of its messages, which now include this one. */
    target->row.last_timestamp_ms = MAX(target->row.last_timestamp_ms, message->decoded.message.timestamp_ms);
}

/* Decides whether a deleted message returns. removed_index is the log index of the undone record that has removed it.
 * If it returns, sets *ret to the channel into which the caller must write it. Otherwise *ret, which must be NULL at
 * the call, stays NULL, and the message is counted for the report with the reason why it stays deleted. */
static enum err judge_message(struct msg_merge *merge, struct undone_channel *channel, const struct backup_row *message,
                              uint64_t removed_index, struct listed_channel **ret, struct why *why)
{
    struct undo *undo = merge->undo;
    uint64_t seq = message->decoded.number;

    /* The message stays deleted if a delete that is not undone has asked for it too. */
    const struct claim *other =
        undo_find_other_delete(&channel->later, seq, message->decoded.message.timestamp_ms, removed_index);
    if (other != NULL) {
        const struct msg_kept kept = {.count = 1,
                                      .reason = MSG_KEPT_BY_DELETE,
                                      .delete_id = {merge->options.slot, other->log_index},
                                      .is_erasure = other->erases};
        count_kept(undo, channel, kept, other->log_index);
        return OK;
    }

    /* The message also stays deleted if a job that is not undone selects it, or may select it. */
    struct sender *sender = NULL;
    const struct row_delete_job *job = NULL;
    bool is_certain = false;
    enum err err = find_or_add_sender(merge, channel, message->decoded.message.body.from_uid, &sender, why);
    if (err == OK)
        err = undo_find_other_job(merge, channel, sender, &message->decoded.message, removed_index, &job, &is_certain,
                                  why);
    if (err != OK)
        return err;
    if (job != NULL) {
        const struct msg_kept kept = {.count = 1,
                                      .reason = is_certain ? MSG_KEPT_BY_JOB : MSG_KEPT_IN_DOUBT,
                                      .job = job->job,
                                      .is_erasure = job->erases};
        count_kept(undo, channel, kept, job->log_index);
        return OK;
    }

    /* If the message was edited after this source was made, the source has the old text, which must not return. */
    if (ranges_has(&channel->later.edited, seq)) {
        count_kept(undo, channel, (struct msg_kept){.count = 1, .reason = MSG_KEPT_EDITED}, /* cause_index */ 0);
        return OK;
    }

    /* The message returns if a channel can take it. That can fail if its channel was forgotten, and the name has been
     * used since. */
    err = find_or_create_target(merge, channel, message, ret, why);
    if (err == OK && *ret == NULL)
        count_kept(undo, channel, (struct msg_kept){.count = 1, .reason = MSG_KEPT_NAME_USED}, /* cause_index */ 0);
    else if (err == OK)
        account_returned_message(channel, sender, *ret, message);
    return err;
}

enum err undo_admit(struct msg_merge *merge, const struct backup_row *message, struct listed_channel **ret,
                    struct why *why)
{
    assert(merge->source != merge->decider);
    struct undo *undo = merge->undo;
    uint64_t seq = message->decoded.number;
    struct undone_channel *channel = map_find_u64(undo->by_number, message->listed->row.number);
    *ret = NULL;

    /* Ignore the message if nothing is undone in its channel, or if a newer source has already had it. */
    if (channel == NULL || ranges_has(&channel->judged_seqs, seq))
        return OK;

    /* All deletes since this source must be known, because any of them may cover the message too. Records can be
     * missing up to the floor, where they have expired, and up to complete_after, where a differential backup has left
     * them out. If the source is older than either, the message stays deleted, and the report says why. */
    bool has_short_log = merge->source->scope.index < MAX(merge->state.floor.index, merge->complete_after);
    undo->has_short_log |= has_short_log;
    if (has_short_log)
        return OK;

    /* Read the later records once for each source: undo_end_source clears the flag. */
    if (!undo->has_later_records) {
        undo->has_later_records = true;
        enum err err = undo_read_later_records(merge, why);
        if (err != OK)
            return err;
    }

    /* Only a message that an undone record has removed can return. */
    const struct claim *remover = claims_find(&channel->later.removers, seq);
    if (remover == NULL || !remover->is_undone)
        return OK;

    ranges_add(&channel->judged_seqs, seq, seq);
    return judge_message(merge, channel, message, remover->log_index, ret, why);
}

enum err undo_end_source(struct msg_merge *merge, struct backup_scope scope, bool is_whole, struct why *why)
{
    struct undo *undo = merge->undo;

    /* channel->later caches the delete records that were written after the current source was made. The next source is
     * older and needs more records, so drop the cache. */
    if (undo->has_later_records) {
        for (struct undone_channel *channel = undo->channels; channel != NULL; channel = channel->next)
            later_records_done(&channel->later);
        undo->has_later_records = false;
    }

    /* Search after the first source, and again whenever a source has added older records. All records above the log
     * index merge->complete_after are restored, so a change of that index means that there is more to search. */
    bool needs_survey = undo->survey_count == 0 || undo->complete_after_at_survey != merge->complete_after;
    enum err err = needs_survey ? undo_survey(merge, why) : OK;

    /* If a full source was read to its end, and is older than every delete to undo, still older sources cannot bring
     * more messages back. */
    bool has_all_from_start = is_whole && scope.since == 0;
    if (has_all_from_start && scope.index < undo->first_undone_index)
        undo->has_enough_sources = true;
    return err;
}

bool undo_needs_source(const struct undo *undo)
{
    return undo->undone_indexes.count > 0 && !undo->has_enough_sources;
}

/* ---- the end --------------------------------------------------------------------------------------- */

/* Writes the user row of a sender whose messages have returned to a channel. If the row still exists, it is extended to
 * cover these messages. If an undone job has removed it, it is created again. */
static enum err put_user_row(struct msg_merge *merge, const struct sender *sender, struct why *why)
{
    uint32_t slot = merge->options.slot;
    struct row_user_channel old, row = sender->returned; /* so far, `row` covers only the returned messages */
    enum err err =
        store_get_user_channel(merge->options.store, /* snapshot */ NULL, slot, sender->name, sender->channel, &old);
    if (err != OK && err != ERR_NOT_FOUND)
        return merge_check_read(merge, err, why);

    /* Merge the old row into the new one, which counts as last renewed at the later of their log indexes. An idle mark
     * is dropped, because the user has messages again. */
    if (err == OK) {
        merge_sub_hash(merge, row_user_channel_hash(slot, sender->channel, sender->name, &old));
        row.log_index = MAX(old.log_index, row.log_index);
        row.first_seq = MIN(old.first_seq, row.first_seq);
    }
    merge_add_hash(merge, row_user_channel_hash(slot, sender->channel, sender->name, &row));
    store_put_user_channel(merge->batch, slot, sender->name, sender->channel, &row);
    /* Write the batch now, because a later call may read this row from the store. That happens if the user gets
     * messages back from both a forgotten channel and its successor, which have the same name. */
    return merge_write(merge, why);
}

/* Reports the messages of a channel that have returned, and those that stay deleted. */
static void report_channel(struct msg_merge *merge, struct undone_channel *channel)
{
    const struct msg_merge_options *options = &merge->options;

    /* The deletes that are taken back had removed deleted_count messages. The merge has found and decided about those
     * in judged_seqs. Report the rest as still deleted. Either no source has these messages, or their source is too old
     * to use, because the delete log no longer lists all deletes since then (has_short_log). */
    uint64_t judged_count = ranges_size(&channel->judged_seqs);
    if (judged_count < channel->deleted_count) {
        const struct msg_kept unseen = {.count = channel->deleted_count - judged_count,
                                        .reason = merge->undo->has_short_log ? MSG_KEPT_SHORT_LOG : MSG_KEPT_NO_SOURCE};
        count_kept(merge->undo, channel, unseen, /* cause_index */ 0);
    }

    merge->result.undone += channel->deleted_count;
    merge->result.returned += channel->returned_count;
    if (channel->returned_count > 0)
        options->on_returned(channel->name, channel->returned_seqs, options->arg);
    for (struct kept_messages *at = channel->kept; at != NULL; at = at->next) {
        at->kept.channel = channel->name;
        options->on_kept(&at->kept, options->arg);
    }
}

enum err undo_end(struct msg_merge *merge, struct why *why)
{
    struct undo *undo = merge->undo;

    /* Normally undo_survey has already run, after each source that added records. But it is skipped for a source that
     * leaves a gap: for example, a source that ends at log index 180 when the newer sources begin at 200. So if the log
     * is still incomplete (complete_after > 0), search once more. */
    enum err err = merge->complete_after > 0 ? undo_survey(merge, why) : OK;
    if (err == OK)
        err = undo_remove(merge, why);

    /* Each user who has got a message back (returned.first_seq != 0) needs a user row. The entries with an empty name
     * stand for messages without a sender. */
    for (const struct sender *sender = undo->senders; err == OK && sender != NULL; sender = sender->next)
        if (sender->name.len > 0 && sender->returned.first_seq != 0)
            err = put_user_row(merge, sender, why);

    for (struct undone_channel *channel = undo->channels; err == OK && channel != NULL; channel = channel->next)
        report_channel(merge, channel);
    return err;
}
