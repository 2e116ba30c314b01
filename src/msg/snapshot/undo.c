/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Takes back one delete or job in a merge. This is the only code that brings a deleted message back.
 *
 * A message of an older source returns if a record of that delete covers it, no other delete record (also of an edit)
 * has covered it since that source, and its sender is not blocked. So the delete log must be complete since that source.
 * Channels are known by their numbers here, because the records of a forgotten channel have no name.
 *
 * The records of the delete and the row of the job are removed. Otherwise they would prove an erasure that no longer
 * holds, and the job would run again. For the same reason, a later job that has not seen the messages is no longer done.
 */
#include <stdlib.h>

#include "msg/snapshot/merging.h"
#include "store/forgotten.h"
#include "store/jobs.h"

struct undone_channel {
    struct undone_channel *next;
    struct ranges deleted;    /* by the undone records */
    struct ranges returned;   /* so far */
    struct ranges returnable; /* from the current source */
    /* If the undone job has forgotten the channel: its last seq, and the time. Otherwise 0. */
    uint64_t forgotten_seq, forgotten_ms;
};

/* A user who has written a message of a channel that could return. */
struct sender {
    struct sender *next;
    struct bytes name;
    struct channel channel;
    bool is_blocked;
    struct row_user_channel row; /* covers the messages that have returned; first_seq 0: none has */
};

struct undo {
    struct arena arena; /* owned; the channels and senders */
    struct undone_channel *channels;
    struct map *by_number; /* owned; row_channel.number -> struct undone_channel */
    struct sender *senders;
    struct map *by_sender;            /* owned; the channel's number and the user's name -> struct sender */
    struct buf key;                   /* owned; of by_sender */
    uint64_t first_index, last_index; /* of the undone records */
    bool has_read_all;                /* a full source from before the first record was read */
    bool lacks_log; /* the delete log is not complete since the current source, which therefore returns nothing */
};

void undo_free(struct undo *undo)
{
    if (undo == NULL)
        return;
    for (struct undone_channel *channel = undo->channels; channel != NULL; channel = channel->next) {
        ranges_done(&channel->deleted);
        ranges_done(&channel->returned);
        ranges_done(&channel->returnable);
    }
    map_free(undo->by_number, NULL);
    map_free(undo->by_sender, NULL);
    buf_done(&undo->key);
    arena_done(&undo->arena);
    free(undo);
}

/* Returns the number of the channel of a record; 0: it is unknown. */
static uint64_t number_of(struct msg_merge *merge, const struct row_delete_record *record)
{
    const struct listed_channel *channel = catalog_find(merge->decider, record->channel);
    return channel == NULL ? record->trace.number : channel->row.number;
}

static enum err refuse_short_log(const struct msg_merge *merge, struct why *why)
{
    return why_set(
        why, ERR_CONFLICT,
        "the delete log of slot %u does not reach back to a source from before the delete, so the undo could "
        "bring back other deleted messages: add the backups in between, or restore only older files",
        merge->options.slot);
}

/* ---- removing the delete --------------------------------------------------------------------------- */

static void remove_record(struct msg_merge *merge, const struct row_delete_record *record)
{
    uint32_t slot = merge->options.slot;
    if (merge->undo == NULL) {
        merge->undo = alloc(sizeof(*merge->undo));
        *merge->undo = (struct undo){.by_number = map_new(), .by_sender = map_new(), .first_index = record->log_index};
        arena_init(&merge->undo->arena);
    }
    struct undo *undo = merge->undo;
    struct undone_channel *channel = map_find_u64(undo->by_number, number_of(merge, record));
    if (channel == NULL) {
        channel = arena_alloc(&undo->arena, sizeof(*channel));
        *channel = (struct undone_channel){.next = undo->channels};
        undo->channels = channel;
        map_put_u64(undo->by_number, number_of(merge, record), channel);
    }
    if (record->trace.is_last) {
        channel->forgotten_seq = MIN(record->ranges[record->ranges_count - 1].end, MSG_SEQ_MAX);
        channel->forgotten_ms = record->deleted_at_ms;
    } else {
        ranges_add_all(&channel->deleted, record->ranges, record->ranges_count);
    }
    assert_in_tests(record->log_index > undo->last_index);
    assert_in_tests(merge->state.delete_records > 0);
    undo->last_index = record->log_index;
    store_remove_delete_record(merge->batch, slot, record);
    merge_sub_hash(merge, row_delete_record_hash(slot, record));
    merge->state.delete_records--;
    merge->result.has_undone = true;
    merge->result.undone += record->deleted_count;
}

/* Removes the records of a request, which begins at the log index `first`. Each later part names the one before. */
static enum err remove_parts(struct msg_merge *merge, uint64_t first, struct why *why)
{
    struct store_iter *iter =
        store_iter_delete_log(merge->options.store, NULL, merge->options.slot, NULL, first, UINT64_MAX);
    for (uint64_t previous = first; store_iter_next(iter);) {
        const struct row_delete_record *record = store_iter_delete_record(iter);
        if (record->log_index == first || record->origin.previous_index == previous) {
            remove_record(merge, record);
            previous = record->log_index;
        }
    }
    return merge_fault(merge, store_iter_done(iter), why);
}

static enum err remove_delete(struct msg_merge *merge, uint64_t index, struct why *why)
{
    uint32_t slot = merge->options.slot;
    struct row_delete_record record;
    uint64_t first = 0;
    enum err err;
    while ((err = store_get_delete_record(merge->options.store, NULL, slot, index, &merge->value, &record)) == OK) {
        if (!delete_is_requested(&record.origin))
            return why_set(why, ERR_CONFLICT, "%u-%" PRIu64 " is an edit or an expiry, which cannot be undone", slot,
                           index);
        first = index;
        index = record.origin.previous_index < index ? record.origin.previous_index : 0;
    }
    if (err != ERR_NOT_FOUND)
        return merge_fault(merge, err, why);
    return first == 0 ? OK : remove_parts(merge, first, why);
}

static enum err remove_job(struct msg_merge *merge, struct bytes id, struct why *why)
{
    uint32_t slot = merge->options.slot;
    struct range indexes = {0};
    struct store_iter *iter = store_iter_delete_jobs(merge->options.store, NULL, slot);
    while (store_iter_next(iter)) {
        const struct row_delete_job *job = store_iter_delete_job(iter);
        if (!bytes_is_equal(job->job, id))
            continue;
        indexes = (struct range){job->log_index, job->ended_index != 0 ? job->ended_index : UINT64_MAX};
        store_remove_delete_job(merge->batch, slot, job);
        merge_sub_hash(merge, row_delete_job_hash(slot, job));
        merge->result.has_undone = true;
    }
    enum err err = store_iter_done(iter);
    if (err != OK || !merge->result.has_undone)
        return merge_fault(merge, err, why);
    if (indexes.start < merge->state.floor.requested) /* some of its records may be gone */
        return refuse_short_log(merge, why);
    iter = store_iter_delete_log(merge->options.store, NULL, slot, NULL, indexes.start, indexes.end);
    while (store_iter_next(iter)) {
        const struct row_delete_record *record = store_iter_delete_record(iter);
        if (bytes_is_equal(record->origin.request_id, id) && delete_is_requested(&record->origin))
            remove_record(merge, record);
    }
    return merge_fault(merge, store_iter_done(iter), why);
}

enum err undo_begin(struct msg_merge *merge, struct why *why)
{
    assert(merge->undo == NULL);
    assert(store_batch_count(merge->batch) == 0); /* the reads below must see all rows of the deciding source */
    const struct msg_undo *wanted = merge->options.undo;
    enum err err = OK;
    if (wanted->job.len > 0)
        err = remove_job(merge, wanted->job, why);
    else if (wanted->slot == merge->options.slot)
        err = remove_delete(merge, wanted->index, why);
    if (err == OK && merge->undo != NULL && merge->undo->first_index <= merge->state.floor.index)
        return refuse_short_log(merge, why);
    return err == OK ? merge_write(merge, why) : err;
}

/* ---- the messages of a source ---------------------------------------------------------------------- */

bool undo_needs_source(const struct undo *undo)
{
    return !undo->has_read_all;
}

enum err undo_begin_source(struct msg_merge *merge, struct why *why)
{
    assert(merge->source != merge->decider);
    assert(store_batch_count(merge->batch) == 0); /* the search below must see all delete records */
    struct undo *undo = merge->undo;
    uint64_t index = merge->source->scope.index;
    if (undo->has_read_all || index >= undo->last_index)
        return OK;
    undo->lacks_log = index < MAX(merge->state.floor.index, merge->complete_after);
    if (undo->lacks_log)
        return OK;
    /* First collect in `returnable` what must not return, and then take the complement. */
    struct store_iter *iter =
        store_iter_delete_log(merge->options.store, NULL, merge->options.slot, NULL, index + 1, UINT64_MAX);
    while (store_iter_next(iter)) {
        const struct row_delete_record *other = store_iter_delete_record(iter);
        struct undone_channel *channel = map_find_u64(undo->by_number, number_of(merge, other));
        if (channel != NULL)
            ranges_add_all(&channel->returnable, other->ranges, other->ranges_count);
    }
    for (struct undone_channel *channel = undo->channels; channel != NULL; channel = channel->next) {
        struct ranges barred = channel->returnable;
        channel->returnable = (struct ranges){0};
        ranges_add_all(&channel->returnable, channel->deleted.items, channel->deleted.count);
        ranges_subtract(&channel->returnable, &barred);
        ranges_subtract(&channel->returnable, &channel->returned);
        ranges_done(&barred);
    }
    return merge_fault(merge, store_iter_done(iter), why);
}

enum err undo_end_source(struct msg_merge *merge, bool is_whole, struct why *why)
{
    struct undo *undo = merge->undo;
    const struct snapshot_scope *scope = &merge->source->scope;
    for (struct undone_channel *channel = undo->channels; channel != NULL; channel = channel->next)
        ranges_done(&channel->returnable);
    bool is_refused = undo->lacks_log && is_whole; /* a slot that has broken off may come again, and be newer */
    undo->lacks_log = false;
    undo->has_read_all |= is_whole && scope->since == 0 && scope->index < undo->first_index;
    return is_refused ? refuse_short_log(merge, why) : OK;
}

static bool note_block(void *is_blocked, const struct job_entry *entry)
{
    (void)entry;
    *(bool *)is_blocked = true;
    return false;
}

static enum err find_sender(struct msg_merge *merge, const struct snapshot_row *message, struct sender **ret,
                            struct why *why)
{
    struct undo *undo = merge->undo;
    struct bytes name = message->is.message.body.from_uid;
    if (name.len > MESSAGE_FROM_UID_MAX_BYTES)
        return why_set(why, ERR_CORRUPT, "a name in slot %u is too long", merge->options.slot);
    buf_clear(&undo->key);
    buf_put_le64(&undo->key, message->listed->row.number);
    buf_append_bytes(&undo->key, name);
    *ret = map_find(undo->by_sender, buf_bytes(&undo->key));
    if (*ret != NULL)
        return OK;
    struct sender *sender = *ret = arena_alloc(&undo->arena, sizeof(*sender));
    *sender = (struct sender){.next = undo->senders, .name = arena_copy(&undo->arena, name)};
    undo->senders = sender;
    map_put(undo->by_sender, buf_bytes(&undo->key), sender);
    if (name.len == 0)
        return OK;
    enum err err = store_visit_jobs(merge->options.store, NULL, merge->options.slot, jobs_blocking(name), note_block,
                                    &sender->is_blocked);
    return merge_fault(merge, err, why);
}

/* Adds a channel that the undone job has forgotten to the deciding catalog, with all its seqs deleted. *ret stays NULL if
 * the name was used and forgotten again later. What was imported into the channel after the older source is unknown, so
 * all earlier times count as imported, as for any forgotten name. */
static enum err recall_channel(struct msg_merge *merge, const struct listed_channel *old,
                               const struct undone_channel *undone, struct listed_channel **ret, struct why *why)
{
    struct pseudonym space;
    struct row_channel row = old->row;
    enum err err = store_get_forgotten(merge->options.store, NULL, merge->options.slot,
                                       pseudonym_of(old->name, merge->state.name_key, &space), &row.last_seq);
    if (err != OK || row.last_seq != undone->forgotten_seq)
        return merge_fault(merge, err, why);
    row.last_timestamp_ms = MAX(row.last_timestamp_ms, undone->forgotten_ms);
    row.import_position = (struct import_position){undone->forgotten_ms, 1};
    *ret = catalog_add_channel(merge->decider, old->name, &row);
    (*ret)->existing = (struct message_sum){0};
    ranges_add(&(*ret)->deleted, 1, row.last_seq);
    return OK;
}

enum err undo_admit(struct msg_merge *merge, const struct snapshot_row *message, struct listed_channel **ret,
                    struct why *why)
{
    uint64_t seq = message->is.number, number = message->listed->row.number;
    struct undone_channel *undone = map_find_u64(merge->undo->by_number, number);
    struct sender *sender = NULL;
    *ret = NULL;
    if (undone == NULL || !ranges_has(&undone->returnable, seq))
        return OK;
    enum err err = find_sender(merge, message, &sender, why);
    if (err != OK || sender->is_blocked)
        return err;
    struct listed_channel *channel = catalog_find(merge->decider, message->is.channel);
    if (channel == NULL && undone->forgotten_seq != 0)
        err = recall_channel(merge, message->listed, undone, &channel, why);
    if (channel == NULL || channel->row.number != number || !ranges_has(&channel->deleted, seq))
        return err; /* the channel was forgotten, and its name was used again */
    /* The message returns. Every other delete since its source is known. */
    assert(merge->source->scope.index >= merge->state.floor.index);
    assert(merge->source->scope.index >= merge->complete_after);
    assert(ranges_has(&undone->deleted, seq));
    assert_in_tests(!ranges_has(&undone->returned, seq));
    sender->channel = channel->name;
    sender->row.first_seq = sender->row.first_seq == 0 ? seq : MIN(sender->row.first_seq, seq);
    sender->row.log_index = MAX(sender->row.log_index, message_id_log_index(message->is.message.message_id));
    ranges_add(&undone->returned, seq, seq);
    merge->result.returned++;
    *ret = channel;
    return OK;
}

/* ---- the end --------------------------------------------------------------------------------------- */

/* A job may have removed the sender's row from the index of users, or a later message may have written a new one. */
static enum err put_sender(struct msg_merge *merge, const struct sender *sender, struct why *why)
{
    uint32_t slot = merge->options.slot;
    struct row_user_channel old, row = sender->row;
    enum err err = store_get_user_channel(merge->options.store, NULL, slot, sender->name, sender->channel, &old);
    if (err != OK && err != ERR_NOT_FOUND)
        return merge_fault(merge, err, why);
    if (err == OK) {
        merge_sub_hash(merge, row_user_channel_hash(slot, sender->channel, sender->name, &old));
        row = (struct row_user_channel){MAX(old.log_index, row.log_index), MIN(old.first_seq, row.first_seq)};
    }
    merge_add_hash(merge, row_user_channel_hash(slot, sender->channel, sender->name, &row));
    store_put_user_channel(merge->batch, slot, sender->name, sender->channel, &row);
    return merge_write_if_full(merge, why);
}

/* A job that is done gets a certificate, and a request with the same salt deletes nothing more. Both are wrong once
 * messages that it may select are back. Its names are gone, so it cannot run again. Its block stays. */
static void cancel_job(struct msg_merge *merge, const struct row_delete_job *done)
{
    uint32_t slot = merge->options.slot;
    struct row_delete_job cancelled = *done;
    cancelled.state = DELETE_JOB_CANCELLED;
    merge_sub_hash(merge, row_delete_job_hash(slot, done));
    merge_add_hash(merge, row_delete_job_hash(slot, &cancelled));
    store_put_delete_job(merge->batch, slot, done, &cancelled);
}

enum err undo_end(struct msg_merge *merge, struct why *why)
{
    enum err err = OK;
    for (const struct sender *sender = merge->undo->senders; err == OK && sender != NULL; sender = sender->next)
        if (sender->name.len > 0 && sender->row.first_seq != 0)
            err = put_sender(merge, sender, why);
    if (err != OK || merge->result.returned == 0)
        return err;
    /* A job that is still running begins its search again in the new cluster. */
    struct store_iter *iter = store_iter_delete_jobs(merge->options.store, NULL, merge->options.slot);
    while (store_iter_next(iter)) {
        const struct row_delete_job *job = store_iter_delete_job(iter);
        if (job->ended_index <= merge->undo->first_index)
            continue;
        merge->options.on_later_job(job, merge->options.arg);
        if (job->state == DELETE_JOB_DONE)
            cancel_job(merge, job);
    }
    return merge_fault(merge, store_iter_done(iter), why);
}
