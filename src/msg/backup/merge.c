/* SPDX-License-Identifier: Apache-2.0 */
/* Builds a slot of a restored store from its sources, which come one after the other, the newest first.
 *
 * The first source is the "decider": it says what exists. All its rows are copied, except those about the nodes of
 * the old cluster. Each later source supplies only rows that exist according to the decider, but that the decider
 * lacks: messages in exactly that version, and the rows that a differential backup leaves out. So a deleted message
 * or a replaced text never reaches a file.
 *
 * Rows are copied as they are, with their running totals, so the order of the sources does not matter for them.
 * channels.c then checks each channel. Memory grows with the channels, deleted ranges and edits of the slot, but not
 * with the messages. */
#include <stdlib.h>

#include "msg/backup/merging.h"
#include "store/jobs.h"
#include "store/ttl.h"

enum { BATCH_BYTES = 1 << 20 };

enum err merge_write(struct msg_merge *merge, struct why *why)
{
    merge->result.needs_purge |= store_batch_has_removals(merge->batch);
    return store_write(merge->options.store, merge->batch, false, why);
}

enum err merge_write_if_full(struct msg_merge *merge, struct why *why)
{
    return store_batch_bytes(merge->batch) >= BATCH_BYTES ? merge_write(merge, why) : OK;
}

enum err merge_fault(const struct msg_merge *merge, enum err err, struct why *why)
{
    if (err == OK)
        return OK;
    return why_set(why, ERR_DISK_FAILED, "cannot read the restored rows of slot %u: %s", merge->options.slot,
                   err_sentence(err));
}

struct generation *merge_find_generation(struct msg_merge *merge, uint64_t id)
{
    for (uint32_t i = 0; i < merge->state.generations_count; i++)
        if (merge->state.generations[i].id == id)
            return &merge->state.generations[i];
    return NULL;
}

struct merged_channel *merged_of(struct msg_merge *merge, struct listed_channel *channel)
{
    if (channel->merged != NULL)
        return channel->merged;

    /* At first, all messages that exist are missing. */
    channel->merged = arena_zero(&merge->arena, sizeof(*channel->merged));
    if (channel->existing.count > 0) {
        ranges_add(&channel->merged->missing, 1, channel->row.last_seq);
        ranges_subtract(&channel->merged->missing, &channel->deleted);
    }
    return channel->merged;
}

/* ---- writing rows ---------------------------------------------------------------------------------- */

/* Writes a message, and its rows in the ttl index and in the index of edited messages. */
static void put_message(struct msg_merge *merge, const struct backup_row *row)
{
    const struct store_row *is = &row->is;
    store_batch_put_raw(merge->batch, STORE_MESSAGES, row->raw.key, row->raw.value);
    store_put_ttl(merge->batch, is->slot, is->channel, is->number, &is->message);
    if (is->message.edit.log_index != 0)
        store_put_edit(merge->batch, is->slot, is->channel, is->number, &is->message.edit);

    merge_add_hash(merge, row->hash);
    merge->result.messages++;
}

/* Writes a row other than a message or a channel. A dedup row is dropped if its generation has expired. */
static void put_row(struct msg_merge *merge, const struct backup_row *row)
{
    const struct store_row *is = &row->is;
    struct hash128 hash = row_hash(is);
    assert(is->family != STORE_MESSAGES);
    assert(is->family != STORE_CHANNELS);
    /* An older source must not bring back the name of a forgotten channel. */
    assert(merge->source == merge->decider || is->channel.id.len == 0 ||
           catalog_find(merge->decider, is->channel) != NULL);

    if (is->family == STORE_DEDUP) {
        struct generation *generation = merge_find_generation(merge, is->number);
        if (generation == NULL)
            return;
        generation->rows++;
        generation->digest = hash128_add(generation->digest, hash);
    }

    merge_add_hash(merge, hash);
    if (is->family == STORE_DELETE_LOG) {
        store_put_delete_record(merge->batch, is->slot, &is->record); /* also writes its index rows */
        merge->state.delete_records++;
        merge->state.floor.kept_count += is->number <= merge->state.floor.index;
    } else if (is->family == STORE_USERS && is->kind == STORE_USERS_JOB) {
        store_put_delete_job(merge->batch, is->slot, NULL, &is->delete_job); /* likewise */
    } else {
        store_batch_put_raw(merge->batch, is->family, row->raw.key, row->raw.value);
    }
}

/* ---- messages -------------------------------------------------------------------------------------- */

/* Writes a message that exists according to the deciding source. */
static void supply_message(struct msg_merge *merge, struct listed_channel *channel, const struct backup_row *row)
{
    uint64_t seq = row->is.number;
    assert(listed_has_message(channel, seq));                                 /* it is not deleted */
    assert(row->is.message.edit.log_index == listed_last_edit(channel, seq)); /* its text is not replaced */
    assert_in_tests(!ranges_has(&channel->merged->found, seq));
    assert_in_tests(channel->merged->written.count < channel->existing.count);

    ranges_add(&channel->merged->found, seq, seq);
    message_sum_add(&channel->merged->written, row->hash);
    put_message(merge, row);
}

/* Writes a message of the current source if the slot still lacks it in this version, or if an undo brings it back. */
static enum err take_message(struct msg_merge *merge, const struct backup_row *row, struct why *why)
{
    uint64_t seq = row->is.number;
    struct listed_channel *channel = catalog_find(merge->decider, row->is.channel);
    struct merged_channel *merged = channel == NULL ? NULL : merged_of(merge, channel);
    bool is_missing = merged != NULL && ranges_has(&merged->missing, seq);
    if (is_missing && listed_last_edit(channel, seq) == row->is.message.edit.log_index) {
        supply_message(merge, channel, row);
        return OK;
    }

    if (merge->undo == NULL || merge->source == merge->decider)
        return OK;
    enum err err = undo_admit(merge, row, &channel, why);
    if (err == OK && channel != NULL) {
        merged_of(merge, channel)->has_returned = true;
        put_message(merge, row);
    }
    return err;
}

/* Adds to `revoked` the messages of a channel that the current source knows as deleted or edited, although the decider
 * has them. channels.c removes them later. There are none unless the decider only seemed to be the newest source: an
 * old copy of a data directory that has run alone has a higher term, and a slot that a backup repeats is newer than at
 * its first attempt. */
static void revoke_messages(struct msg_merge *merge, struct listed_channel *channel)
{
    assert(merge->source != merge->decider);
    struct merged_channel *merged = merged_of(merge, channel);
    const struct listed_channel *other = catalog_find(merge->source, channel->name);

    struct ranges gone = {0};
    if (other != NULL)
        ranges_add_all(&gone, other->deleted.items, other->deleted.count);
    else if (message_id_log_index(channel->row.number) <= merge->source->scope.index) /* it was forgotten */
        ranges_add(&gone, 1, channel->row.last_seq);
    ranges_subtract(&gone, &channel->deleted);
    for (size_t i = 0; i < gone.count && gone.items[i].start <= channel->row.last_seq; i++)
        ranges_add(&merged->revoked, gone.items[i].start, gone.items[i].end);
    ranges_done(&gone);

    for (uint32_t i = 0; other != NULL && i < other->edits_count; i++) {
        uint64_t seq = other->edits[i].seq;
        if (listed_has_message(channel, seq) && other->edits[i].log_index > listed_last_edit(channel, seq)) {
            ranges_add(&merged->revoked, seq, seq);
            ranges_add(&merged->replaced, seq, seq);
        }
    }
}

/* ---- the catalog of the deciding source -------------------------------------------------------------- */

/* Copies a slot value (enum store_slot_key) to the new slot. The values about the old cluster's nodes are dropped.
 * msg_merge_end writes STATE, SEQ_BASE and FLOOR. */
static enum err take_value(struct msg_merge *merge, const struct backup_row *row, struct why *why)
{
    uint32_t slot = merge->options.slot;
    uint64_t key = row->is.number;
    struct bytes value = row->is.small;
    struct reader reader = reader_of(value);

    switch (key) {
    case STORE_SLOT_MEMBERS:
    case STORE_SLOT_APPLIED_EVERYWHERE:
    case STORE_SLOT_PURGED_EVERYWHERE:
    case STORE_SLOT_ERASED_EVERYWHERE:
    case STORE_SLOT_STATE:
        return OK;
    case STORE_SLOT_FLOOR:
        if (!floor_decode(value, &merge->state.floor))
            return why_set(why, ERR_CORRUPT, "malformed floor of slot %u", slot);
        merge->state.floor.kept_count = 0; /* put_row counts the records that are really there */
        return OK;
    case STORE_SLOT_SEQ_BASE:
        merge->state.seq_base = reader_le64(&reader);
        return OK;
    case STORE_SLOT_NAME_KEY:
        merge->state.name_key = reader_le64(&reader);
        put_row(merge, row);
        return OK;
    case STORE_SLOT_GENERATIONS:
        put_row(merge, row);
        return slot_decode_generations(slot, value, &merge->state, why);
    default:
        put_row(merge, row);
        return OK;
    }
}

/* Copies a row of the decider's catalog. Channel rows are written at the end, by channels.c. */
static enum err take_decided(struct msg_merge *merge, const struct backup_row *row, struct why *why)
{
    assert(!merge->decider->is_complete); /* what exists does not change once messages are written */
    if (row->is.family == STORE_SLOTS)
        return take_value(merge, row, why);

    bool is_about_nodes = row->is.family == STORE_USERS && row->is.kind == STORE_USERS_PROOF;
    if (row->is.family != STORE_CHANNELS && !is_about_nodes)
        put_row(merge, row);
    return OK;
}

/* ---- the rows that a differential backup leaves out (read.c) ------------------------------------------ */

/* Copies a dedup row of an older source, if the decider has left it out: it is old, and its message is unchanged. */
static enum err take_dedup_row(struct msg_merge *merge, const struct backup_row *row, struct why *why)
{
    const struct store_row *is = &row->is;
    const struct listed_channel *channel = catalog_find(merge->decider, is->channel);
    struct row_dedup stored;
    bool is_unchanged =
        channel != NULL && listed_has_message(channel, is->dedup.seq) && listed_last_edit(channel, is->dedup.seq) == 0;
    if (is->dedup.log_index > merge->complete_after || !is_unchanged)
        return OK;

    /* Several sources can have the row, and the digest must count it only once. */
    enum err err = ERR_NOT_FOUND;
    if (merge->may_repeat_rows)
        err = store_get_dedup(merge->options.store, NULL, is->slot, is->number, is->channel, is->dedup_id, &stored);
    if (err != ERR_NOT_FOUND)
        return merge_fault(merge, err, why);

    put_row(merge, row);
    merge->has_supplied_rows = true;
    return OK;
}

/* Whether the decider has the channel that the current source has under this name, and not a later one. */
static bool is_same_channel(struct msg_merge *merge, struct channel name)
{
    const struct listed_channel *now = catalog_find(merge->decider, name), *then = catalog_find(merge->source, name);
    return now != NULL && then != NULL && now->row.number == then->row.number;
}

/* Copies a delete record of an older source, if the decider has left it out and the floor has not passed it. */
static enum err take_record(struct msg_merge *merge, const struct backup_row *row, struct why *why)
{
    const struct store_row *is = &row->is;
    if (is->number > merge->complete_after || floor_removes(merge->state.floor, &is->record))
        return OK;

    struct row_delete_record stored;
    enum err err = store_get_delete_record(merge->options.store, NULL, is->slot, is->number, &merge->value, &stored);
    if (err != ERR_NOT_FOUND)
        return merge_fault(merge, err, why);

    /* If the channel was forgotten after this source, a newer source has the record without the name. */
    if (is->channel.id.len == 0 || is_same_channel(merge, is->channel))
        put_row(merge, row);
    return OK;
}

/* Copies a job of an older source, if the decider has left it out and it has not expired. */
static enum err take_job(struct msg_merge *merge, const struct backup_row *row, struct why *why)
{
    const struct row_delete_job *job = &row->is.delete_job;
    const struct floor floor = merge->state.floor;
    if (!backup_leaves_out_jobs(merge->decider->scope.since, floor) || backup_has_job(merge->complete_after, job))
        return OK;
    if (!job->blocks && job->changed_index <= floor.requested) /* it has expired since */
        return OK;

    struct row_delete_job stored;
    enum err err =
        store_get_delete_job(merge->options.store, NULL, row->is.slot, job->log_index, &merge->value, &stored);
    if (err != ERR_NOT_FOUND)
        return merge_fault(merge, err, why);

    /* The block may have been lifted after this source, and so long ago that the job has expired. */
    if (job->blocks && merge->source->scope.index < floor.requested)
        merge->result.lacks_old_records = true;
    else
        put_row(merge, row);
    return OK;
}

/* ---- sources --------------------------------------------------------------------------------------- */

/* Handles one row of the current source. A row_visitor. */
static enum err take_row(void *arg, const struct backup_row *row, struct why *why)
{
    struct msg_merge *merge = arg;
    enum err err = OK;
    if (row->is_edit)
        return OK; /* put_message writes the index of edited messages */

    if (row->is.family == STORE_MESSAGES)
        err = take_message(merge, row, why);
    else if (merge->source == merge->decider)
        err = take_decided(merge, row, why);
    else if (row->is.family == STORE_DEDUP)
        err = take_dedup_row(merge, row, why);
    else if (row->is.family == STORE_DELETE_LOG)
        err = take_record(merge, row, why);
    else if (row->is.family == STORE_USERS && row->is.kind == STORE_USERS_JOB)
        err = take_job(merge, row, why);
    return err == OK ? merge_write_if_full(merge, why) : err;
}

void msg_merge_begin_source(struct msg_merge *merge, struct backup_scope scope)
{
    assert(merge->source == NULL);
    assert(scope.slot == merge->options.slot);
    merge->source = msg_catalog_new(scope);
    if (merge->decider == NULL) {
        merge->decider = merge->source;
        merge->complete_after = scope.since;
    }
}

enum err msg_merge_add(struct msg_merge *merge, struct bytes rows, struct why *why)
{
    assert(merge->source != NULL);
    return catalog_visit(merge->source, rows, take_row, merge, why);
}

bool msg_merge_has_catalog(const struct msg_merge *merge)
{
    return merge->source->is_complete;
}

/* Ends a source other than the decider. is_whole: it has given all its rows. has_catalog: it has given at least all
 * rows but the messages. */
static void end_supplier(struct msg_merge *merge, bool is_whole, bool has_catalog)
{
    const struct backup_scope *scope = &merge->source->scope;
    for (struct listed_channel *channel = merge->decider->channels; channel != NULL; channel = channel->next)
        if (channel->existing.count > 0 && (is_whole || merge->source->is_complete))
            revoke_messages(merge, channel);

    merge->may_repeat_rows = merge->has_supplied_rows;

    /* The source has the old rows from its own `since` on. They help only if no gap lies between it and the newer
     * sources. */
    if (has_catalog && scope->index >= merge->complete_after)
        merge->complete_after = MIN(merge->complete_after, scope->since);
    msg_catalog_free(merge->source);
}

enum err msg_merge_end_source(struct msg_merge *merge, const struct backup_counts *counts, struct why *why)
{
    assert(merge->source != NULL);
    const struct backup_scope scope = merge->source->scope;
    enum err err = counts == NULL ? OK : msg_catalog_end(merge->source, *counts, why);
    bool is_whole = counts != NULL && err == OK;
    bool broke_off_in_messages = counts == NULL && merge->source->is_complete;

    for (struct listed_channel *channel = merge->decider->channels; channel != NULL; channel = channel->next) {
        struct merged_channel *merged = merged_of(merge, channel);
        ranges_subtract(&merged->missing, &merged->found);
        ranges_done(&merged->found);
    }

    if (merge->source != merge->decider)
        end_supplier(merge, is_whole, is_whole || broke_off_in_messages);
    merge->source = NULL;

    enum err ended = merge_write(merge, why);
    if (ended == OK && merge->undo != NULL)
        ended = undo_end_source(merge, scope, is_whole, why);
    return ended != OK ? ended : err;
}

bool msg_merge_needs_source(const struct msg_merge *merge)
{
    if (merge->decider == NULL || merge->complete_after > 0)
        return true;

    for (const struct listed_channel *channel = merge->decider->channels; channel != NULL; channel = channel->next)
        if (channel->merged->missing.count > 0)
            return true;
    return merge->undo != NULL && undo_needs_source(merge->undo);
}

/* ---- the slot -------------------------------------------------------------------------------------- */

struct msg_merge *msg_merge_new(const struct msg_merge_options *options)
{
    assert(options->seq_margin <= SEQ_BASE_MAX);
    struct msg_merge *merge = alloc_zero(sizeof(*merge));
    merge->options = *options;
    merge->batch = store_batch_new(options->store);
    store_value_init(&merge->value);
    arena_init(&merge->arena);

    merge->state.generations_count = 1; /* only generation 0, unless the slot has STORE_SLOT_GENERATIONS */
    if (options->undo != NULL)
        merge->undo = undo_new(options->undo, options->slot);
    return merge;
}

/* Writes a slot value that belongs to the digest, and empties `value`. */
static void put_value(struct msg_merge *merge, enum store_slot_key key, struct buf *value)
{
    store_put_slot_value(merge->batch, merge->options.slot, key, buf_bytes(value));
    merge_add_hash(merge, msg_slot_value_hash(merge->options.slot, key, buf_bytes(value)));
    buf_clear(value);
}

enum err msg_merge_end(struct msg_merge *merge, struct raft_pos applied, struct msg_merge_result *ret, struct why *why)
{
    assert(merge->source == NULL);
    assert(merge->decider == NULL || applied.index > merge->decider->scope.index); /* message ids are not used again */
    uint32_t slot = merge->options.slot;

    if (merge->state.seq_base > SEQ_BASE_MAX - merge->options.seq_margin)
        return why_set(why, ERR_BAD_PARAMETER, "the margin would raise a seq of slot %u above the maximum", slot);

    merge->state.seq_base += merge->options.seq_margin;
    merge->result.lacks_old_records |= merge->complete_after > 0;

    enum err err = merge->undo == NULL ? OK : undo_end(merge, why);
    if (err == OK && merge->decider != NULL)
        err = channels_finish(merge, why);
    if (err != OK)
        return err;

    struct buf value = BUF_INIT;
    buf_put_le64(&value, merge->state.seq_base);
    put_value(merge, STORE_SLOT_SEQ_BASE, &value);
    floor_encode(merge->state.floor, &value);
    if (value.len > 0)
        put_value(merge, STORE_SLOT_FLOOR, &value);
    buf_done(&value);

    store_put_slot_value(merge->batch, slot, STORE_SLOT_STATE, slot_encode_counts(&merge->state, &merge->arena));
    store_put_applied(merge->batch, slot, &(struct row_applied){applied.index, applied.term, merge->digest});
    merge->result.channels = merge->state.channels;
    err = merge_write(merge, why);
    *ret = merge->result;
    return err;
}

static void free_merged(struct msg_catalog *decider)
{
    for (struct listed_channel *channel = decider->channels; channel != NULL; channel = channel->next) {
        if (channel->merged == NULL)
            continue;
        ranges_done(&channel->merged->missing);
        ranges_done(&channel->merged->found);
        ranges_done(&channel->merged->revoked);
        ranges_done(&channel->merged->replaced);
    }
}

void msg_merge_free(struct msg_merge *merge)
{
    if (merge == NULL)
        return;

    if (merge->decider != NULL)
        free_merged(merge->decider);
    if (merge->source != merge->decider)
        msg_catalog_free(merge->source);
    msg_catalog_free(merge->decider);
    undo_free(merge->undo);
    store_batch_free(merge->batch);
    store_value_done(&merge->value);
    arena_done(&merge->arena);
    free(merge);
}
