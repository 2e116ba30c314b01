/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Builds a slot of a restored store from a backup or a replica (the "source", which has the messages), and from a
 * journal if there is one.
 *
 * The newer of the two "decides": it supplies the channels, the delete log, user rows, jobs and the values of the slot.
 * A message is written only if the journal does not list it as deleted, so a dropped message never reaches a file.
 *
 * The deleted ranges are rebuilt, not copied. Every seq without a written message becomes part of a deleted range, and
 * the running totals count only written messages. So the rows of a channel are consistent, whichever messages are
 * dropped or missing.
 *
 * Memory grows with the channels of the slot and with the journal, but not with the messages.
 */
#include <stdlib.h>

#include "msg/snapshot/rows.h"
#include "store/forgotten.h"
#include "store/jobs.h"
#include "store/ttl.h"

enum { BATCH_BYTES = 1 << 20 };

struct merged_channel {
    struct merged_channel *next;
    struct channel name;
    bool has_row;
    struct row_channel row; /* from the journal if it decides, otherwise from the source */
    /* The channel in the journal. NULL: the journal lacks the channel, or does not decide. */
    const struct journal_channel *journaled;
    uint64_t seen_seq;        /* of the last message in the source, written or not */
    struct row_channel older; /* some fields of the source's channel row, if the journal decides */
    /* Of the written messages: */
    uint64_t count, edited_count, last_seq, last_timestamp_ms;
    struct totals totals;
    struct row_channel gaps; /* only the fields that row_channel_note_deleted_range sets */
};

struct msg_merge {
    struct msg_merge_options options;
    struct store_batch *batch; /* owned */
    struct row_stream stream;  /* owned; of the source with messages */
    struct arena arena;        /* owned; the channels */
    struct map *by_name;       /* owned; name_key_of -> struct merged_channel */
    struct merged_channel *channels;
    struct map *dedup_ids; /* owned; of the dedup rows that were taken from the journal */
    struct slot_state state;
    struct hash128 digest;
    struct msg_merge_counts counts;
};

static void add_hash(struct msg_merge *merge, struct hash128 hash)
{
    merge->digest = hash128_add(merge->digest, hash);
}

static enum err write_if_full(struct msg_merge *merge, struct why *why)
{
    bool is_full = store_batch_bytes(merge->batch) >= BATCH_BYTES;
    return is_full ? store_write_applied(merge->options.store, merge->batch, why) : OK;
}

static struct merged_channel *channel_of(struct msg_merge *merge, struct channel name)
{
    if (merge->channels != NULL && channel_is_equal(merge->channels->name, name))
        return merge->channels; /* the messages of a channel are consecutive */
    struct name_key space;
    struct bytes key = name_key_of(name, &space);
    struct merged_channel *channel = map_find(merge->by_name, key);
    if (channel != NULL)
        return channel;
    channel = arena_alloc(&merge->arena, sizeof(*channel));
    *channel = (struct merged_channel){merge->channels, .name = {name.type, arena_copy(&merge->arena, name.id)}};
    map_put(merge->by_name, key, channel);
    return merge->channels = channel;
}

/* ---- messages -------------------------------------------------------------------------------------- */

/* Writes the deleted range between the last written message and next_seq, unless it is empty. */
static void put_gap(struct msg_merge *merge, struct merged_channel *channel, uint64_t next_seq)
{
    const struct row_deleted gap = {channel->last_seq + 1, next_seq - 1, channel->totals, channel->totals};
    if (gap.start > gap.end)
        return;
    store_put_deleted(merge->batch, merge->options.slot, channel->name, &gap);
    row_channel_note_deleted_range(&channel->gaps, &gap);
    add_hash(merge, row_deleted_hash(merge->options.slot, channel->name, &gap));
}

static void put_message(struct msg_merge *merge, struct merged_channel *channel, uint64_t seq, struct row_message row)
{
    uint32_t slot = merge->options.slot;
    struct hash128 hash = row_message_hash(slot, channel->name, seq, &row);
    put_gap(merge, channel, seq);
    channel->totals.bytes += row.body.payload.len;
    channel->totals.digest = hash128_add(channel->totals.digest, hash);
    row.totals = channel->totals;
    row.edit.excess = (struct totals){0}; /* the new totals count the message as it is now */
    store_put_message(merge->batch, slot, channel->name, seq, &row);
    store_put_ttl(merge->batch, slot, channel->name, seq, &row);
    if (row.edit.log_index != 0)
        store_put_edit(merge->batch, slot, channel->name, seq, &row.edit);
    add_hash(merge, hash);
    channel->count++;
    channel->edited_count += row.edit.log_index != 0;
    channel->last_seq = seq;
    channel->last_timestamp_ms = row.timestamp_ms;
    merge->counts.messages++;
}

/* Returns whether the journal shows that a message was deleted or edited, or its channel forgotten. It consults the
 * journal even if the source seems to be newer. An old copy of a data directory that has run alone can have a higher
 * term, and so look newer than it is. *ret: the channel in the journal, or NULL. */
static bool is_gone(const struct msg_merge *merge, const struct store_row *row, const struct journal_channel **ret)
{
    const struct msg_journal *journal = merge->options.journal;
    uint64_t stored_index = message_id_log_index(row->message.message_id);
    *ret = NULL;
    if (journal == NULL)
        return false;
    *ret = journal_find(journal, row->channel, stored_index);
    if (*ret == NULL)
        return merge->options.journal_decides || stored_index <= journal->applied_index;
    return journal_is_deleted(*ret, row->number) || journal_last_edit(*ret, row->number) > row->message.edit.log_index;
}

static enum err take_message(struct msg_merge *merge, const struct store_row *row, struct why *why)
{
    const struct journal_channel *journaled;
    if (row->number == 0 || row->number > MSG_SEQ_MAX)
        return why_set(why, ERR_CORRUPT, "a message of slot %u has an invalid seq", row->slot);
    bool is_dropped = is_gone(merge, row, &journaled);
    merge->counts.dropped += is_dropped;
    if (is_dropped && journaled == NULL)
        return OK; /* the channel was forgotten, so do not keep its name */
    struct merged_channel *channel = channel_of(merge, row->channel);
    channel->seen_seq = row->number;
    if (!is_dropped)
        put_message(merge, channel, row->number, row->message);
    return OK;
}

/* ---- other rows ------------------------------------------------------------------------------------ */

static void put_row(struct msg_merge *merge, const struct store_row *row, const struct chunk_row *raw)
{
    add_hash(merge, row_hash(row));
    if (row->family == STORE_DELETE_LOG) {
        store_put_delete_record(merge->batch, row->slot, &row->record); /* also writes its index rows */
        merge->state.delete_records++;
    } else if (row->family == STORE_USERS && row->kind == STORE_USERS_JOB) {
        store_put_delete_job(merge->batch, row->slot, NULL, &row->delete_job); /* likewise */
    } else {
        store_batch_put_raw(merge->batch, row->family, raw->key, raw->value);
    }
}

/* Writes a dedup row, unless its generation has expired according to the one that decides (journal or source). */
static void put_dedup(struct msg_merge *merge, const struct store_row *row, const struct chunk_row *raw)
{
    for (uint32_t i = 0; i < merge->state.generations_count; i++) {
        struct generation *generation = &merge->state.generations[i];
        if (generation->id == row->number) {
            generation->rows++;
            generation->digest = hash128_add(generation->digest, row_hash(row));
            put_row(merge, row, raw);
            return;
        }
    }
}

/* Copies a slot value (enum store_slot_key) to the new slot. The values about the old cluster's nodes are dropped.
 * msg_merge_end writes STATE and SEQ_BASE. */
static enum err take_value(struct msg_merge *merge, const struct store_row *row, const struct chunk_row *raw,
                           struct why *why)
{
    uint64_t key = row->number;
    struct reader reader = reader_of(row->small);
    bool is_about_nodes =
        key == STORE_SLOT_MEMBERS || key == STORE_SLOT_APPLIED_EVERYWHERE || key == STORE_SLOT_PURGED_EVERYWHERE;
    if (key == STORE_SLOT_FLOOR && !floor_decode(row->small, &merge->state.floor))
        return why_set(why, ERR_CORRUPT, "malformed floor of slot %u", row->slot);
    if (key == STORE_SLOT_SEQ_BASE)
        merge->state.seq_base = reader_le64(&reader);
    else if (key != STORE_SLOT_STATE && !is_about_nodes)
        put_row(merge, row, raw);
    return key == STORE_SLOT_GENERATIONS ? slot_decode_generations(row->slot, row->small, &merge->state, why) : OK;
}

static enum err take_channel(struct msg_merge *merge, const struct store_row *row, struct why *why)
{
    const struct msg_journal *journal = merge->options.journal;
    uint32_t slot_count = store_identity(merge->options.store)->slot_count;
    if (channel_check(row->channel, NULL) != OK || channel_slot(row->channel, slot_count) != row->slot ||
        row->channel_row.last_seq > MSG_SEQ_MAX || row->channel_row.retention.len > MSG_RETENTION_BYTES)
        return why_set(why, ERR_CORRUPT, "a channel of slot %u is invalid", row->slot);
    struct merged_channel *channel = channel_of(merge, row->channel);
    channel->has_row = true;
    channel->row = row->channel_row;
    channel->row.retention = arena_copy(&merge->arena, channel->row.retention);
    channel->row.skipped = arena_copy(&merge->arena, channel->row.skipped);
    if (merge->options.journal_decides)
        channel->journaled = journal_find(journal, row->channel, UINT64_MAX);
    return OK;
}

/* Copies a row other than a message from the one that decides (journal or source). */
static enum err take_decided(struct msg_merge *merge, const struct store_row *row, const struct chunk_row *raw,
                             struct why *why)
{
    if (row->family == STORE_SLOTS)
        return take_value(merge, row, raw, why);
    if (row->family == STORE_CHANNELS)
        return take_channel(merge, row, why);
    if (row->family == STORE_USERS && row->kind == STORE_USERS_PROOF)
        return OK; /* it is about the nodes of the old cluster */
    if (row->family == STORE_DEDUP)
        put_dedup(merge, row, raw);
    else if (row->family != STORE_DELETED || channel_is_pseudonym(row->channel))
        put_row(merge, row, raw);
    return OK;
}

static struct bytes dedup_key(const struct store_row *row)
{
    return bytes_of(&row->dedup_id, sizeof(row->dedup_id));
}

/*
 * Returns whether a dedup row of the journal must be kept because its message was deleted or edited, so that a retry
 * stores nothing. The row of a message that was merely lost is dropped, so that the message can be sent again.
 */
static bool stops_retry(const struct msg_journal *journal, const struct store_row *row)
{
    if (channel_is_equal(row->channel, CHANNEL_FORGOTTEN))
        return true;
    const struct journal_channel *channel = journal_find(journal, row->channel, row->dedup.log_index);
    return channel != NULL &&
           (journal_is_deleted(channel, row->dedup.seq) || journal_last_edit(channel, row->dedup.seq) != 0);
}

static enum err take_from_journal(void *arg, const struct store_row *row, const struct chunk_row *raw, struct why *why)
{
    struct msg_merge *merge = arg;
    if (row->family == STORE_MESSAGES)
        return OK; /* in a journal, such a row only records an edit */
    if (row->family == STORE_DEDUP && !stops_retry(merge->options.journal, row))
        return OK;
    if (row->family == STORE_DEDUP)
        map_put(merge->dedup_ids, dedup_key(row), merge);
    enum err err = take_decided(merge, row, raw, why);
    return err == OK ? write_if_full(merge, why) : err;
}

/* If the journal decides, this copies from the source the rows that a journal omits: dedup rows, and the delete records
 * of expiries and edits. These rows contain a channel name, so they are copied only if the channel still exists in the
 * journal. */
static void take_omitted(struct msg_merge *merge, const struct store_row *row, const struct chunk_row *raw)
{
    const struct msg_journal *journal = merge->options.journal;
    if (row->family == STORE_CHANNELS && journal_find(journal, row->channel, row->channel_row.log_index) != NULL)
        channel_of(merge, row->channel)->older =
            (struct row_channel){.last_seq = row->channel_row.last_seq,
                                 .last_timestamp_ms = row->channel_row.last_timestamp_ms,
                                 .import_position = row->channel_row.import_position};
    bool is_dedup = row->family == STORE_DEDUP && map_find(merge->dedup_ids, dedup_key(row)) == NULL;
    bool is_record = row->family == STORE_DELETE_LOG && !delete_is_requested(&row->record.origin) &&
                     row->number > merge->state.floor.index && row->channel.id.len > 0;
    if (!is_dedup && !is_record)
        return;
    uint64_t index = is_dedup ? row->dedup.log_index : row->number;
    if (journal_find(journal, row->channel, index) == NULL)
        return;
    if (is_dedup)
        put_dedup(merge, row, raw);
    else
        put_row(merge, row, raw);
}

static enum err take_from_source(void *arg, const struct store_row *row, const struct chunk_row *raw, struct why *why)
{
    struct msg_merge *merge = arg;
    enum err err = OK;
    if (row->family == STORE_MESSAGES)
        err = take_message(merge, row, why);
    else if (merge->options.journal_decides)
        take_omitted(merge, row, raw);
    else
        err = take_decided(merge, row, raw, why);
    return err == OK ? write_if_full(merge, why) : err;
}

/* ---- channels -------------------------------------------------------------------------------------- */

/*
 * Adds to *skipped the seqs of lost messages: those sent after the source was taken, and not deleted according to the
 * journal.
 */
static void add_lost(const struct merged_channel *channel, struct ranges *skipped)
{
    const struct journal_channel *journaled = channel->journaled;
    uint64_t from = channel->seen_seq + 1;
    for (uint32_t i = 0; i <= journaled->deleted_count && skipped->count < SKIPPED_RANGES_MAX; i++) {
        bool is_last = i == journaled->deleted_count;
        uint64_t to = is_last ? channel->row.last_seq : MIN(journaled->deleted[i].start - 1, channel->row.last_seq);
        if (from <= to)
            ranges_add(skipped, from, to);
        if (!is_last)
            from = MAX(from, MIN(journaled->deleted[i].end, MSG_SEQ_MAX) + 1);
    }
}

/* Returns the new value of row_channel.skipped. The caller frees its data. */
static struct bytes encode_skipped(const struct merged_channel *channel, struct range margin)
{
    struct ranges skipped;
    ranges_init(&skipped);
    for (uint32_t i = 0; i < skipped_count(channel->row.skipped); i++) {
        struct range range = skipped_at(channel->row.skipped, i);
        if (range.start >= 1 && range.start <= range.end && range.end < margin.start)
            ranges_add(&skipped, range.start, range.end);
    }
    if (channel->journaled != NULL)
        add_lost(channel, &skipped);
    if (margin.start <= margin.end)
        ranges_add(&skipped, margin.start, margin.end);
    struct bytes ret = skipped_encode(&skipped);
    ranges_done(&skipped);
    return ret;
}

/* Returns whether the restore loses messages that were imported after the source was taken, and they may be imported
 * again. The caller then moves the import position back. That is safe only if no message after the source's last seq
 * was deleted or edited. */
static bool has_lost_import(const struct merged_channel *channel)
{
    const struct journal_channel *journaled = channel->journaled;
    uint64_t last_seq = MAX(channel->older.last_seq, channel->seen_seq);
    if (journaled == NULL || !import_position_is_after(channel->row.import_position, channel->older.import_position))
        return false;
    return (journaled->deleted_count == 0 || journaled->deleted[journaled->deleted_count - 1].end <= last_seq) &&
           (journaled->edits_count == 0 || journaled->edits[journaled->edits_count - 1].seq <= last_seq);
}

/* Writes the channel row, with a last seq above every seq that the old cluster may have used. The old cluster may have
 * continued after the last known seq, so the margin (the new seq base) is added to it. A channel that has used no seq
 * stays at 0, because its first message will skip the margin anyway. */
static enum err put_channel(struct msg_merge *merge, struct merged_channel *channel, struct why *why)
{
    uint32_t slot = merge->options.slot;
    struct row_channel row = channel->row;
    uint64_t known_seq = MAX(row.last_seq, channel->seen_seq);
    uint64_t margin = merge->state.seq_base;
    if (!channel->has_row)
        return why_set(why, ERR_CORRUPT, "slot %u has messages without a channel", slot);
    row.last_seq = known_seq == 0 ? 0 : known_seq + margin;
    if (row.last_seq > MSG_SEQ_MAX)
        return why_set(why, ERR_BAD_PARAMETER, "the margin would raise a seq of slot %u above the maximum", slot);
    put_gap(merge, channel, row.last_seq + 1);
    if (has_lost_import(channel)) {
        row.import_position = channel->older.import_position;
        row.last_timestamp_ms = channel->older.last_timestamp_ms;
    }
    row.last_timestamp_ms = MAX(row.last_timestamp_ms, channel->last_timestamp_ms);
    row.totals_at_last = channel->totals;
    row.deleted_count = row.last_seq - channel->count;
    row.deleted_bytes = 0;
    /* an unfinished FORGET must start again: the source may have added rows with the channel's name */
    row.forgotten = (struct forget_progress){0};
    row.first_deleted_end = channel->gaps.first_deleted_end;
    row.longest_deleted = channel->gaps.longest_deleted;
    row.edited_count = channel->edited_count;
    row.skipped = encode_skipped(channel, (struct range){known_seq + 1, row.last_seq});
    store_put_channel(merge->batch, slot, channel->name, &row);
    add_hash(merge, row_channel_hash(slot, channel->name, &row));
    free((void *)row.skipped.data);
    merge->state.channels++;
    return write_if_full(merge, why);
}

/* ---- the slot -------------------------------------------------------------------------------------- */

enum err msg_merge_begin(const struct msg_merge_options *options, struct msg_merge **ret, struct why *why)
{
    struct msg_merge *merge = *ret = alloc_zero(sizeof(*merge));
    merge->options = *options;
    merge->batch = store_batch_new(options->store);
    merge->stream.slot = options->slot;
    arena_init(&merge->arena);
    merge->by_name = map_new();
    merge->dedup_ids = map_new();
    merge->state.generations_count = 1; /* only generation 0, unless the slot has STORE_SLOT_GENERATIONS */
    if (!options->journal_decides)
        return OK;
    struct row_stream stream = {.slot = options->slot};
    enum err err = row_stream_visit(&stream, buf_bytes(&options->journal->rows), take_from_journal, merge, why);
    row_stream_done(&stream);
    return err;
}

enum err msg_merge_add(struct msg_merge *merge, struct bytes rows, struct why *why)
{
    return row_stream_visit(&merge->stream, rows, take_from_source, merge, why);
}

enum err msg_merge_end(struct msg_merge *merge, struct raft_pos applied, struct msg_merge_counts *ret, struct why *why)
{
    uint32_t slot = merge->options.slot;
    if (merge->state.seq_base > SEQ_BASE_MAX - merge->options.seq_margin)
        return why_set(why, ERR_BAD_PARAMETER, "the margin would raise a seq of slot %u above the maximum", slot);
    merge->state.seq_base += merge->options.seq_margin;
    enum err err = OK;
    for (struct merged_channel *channel = merge->channels; err == OK && channel != NULL; channel = channel->next)
        err = put_channel(merge, channel, why);
    if (err != OK)
        return err;
    struct buf base = BUF_INIT;
    buf_put_le64(&base, merge->state.seq_base);
    store_put_slot_value(merge->batch, slot, STORE_SLOT_SEQ_BASE, buf_bytes(&base));
    add_hash(merge, msg_slot_value_hash(slot, STORE_SLOT_SEQ_BASE, buf_bytes(&base)));
    buf_done(&base);
    store_put_slot_value(merge->batch, slot, STORE_SLOT_STATE, slot_encode_counts(&merge->state, &merge->arena));
    store_put_applied(merge->batch, slot, &(struct row_applied){applied.index, applied.term, merge->digest});
    merge->counts.channels = merge->state.channels;
    *ret = merge->counts;
    return store_write_applied(merge->options.store, merge->batch, why);
}

void msg_merge_free(struct msg_merge *merge)
{
    if (merge == NULL)
        return;
    store_batch_free(merge->batch);
    row_stream_done(&merge->stream);
    arena_done(&merge->arena);
    map_free(merge->by_name, NULL);
    map_free(merge->dedup_ids, NULL);
    free(merge);
}
