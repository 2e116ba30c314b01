/* SPDX-License-Identifier: Apache-2.0 */
/* Checks that the rows of one slot in a backup or a data directory agree with each other, and keeps in memory which
 * messages exist.
 *
 * The number and the hash of a channel's messages can be computed without reading the messages. Start with the totals
 * in the channel's row, which cover all messages as they were first stored. Subtract the totals of each deleted range,
 * and add the difference that each edit has made (struct row_edit). */
#include <stdlib.h>

#include "msg/apply/state.h"
#include "msg/backup/rows.h"
#include "store/forgotten.h"

struct msg_catalog *msg_catalog_new(struct backup_scope scope)
{
    struct msg_catalog *catalog = alloc_zero(sizeof(*catalog));
    catalog->scope = scope;
    catalog->by_name = map_new();
    arena_init(&catalog->arena);
    return catalog;
}

void msg_catalog_free(struct msg_catalog *catalog)
{
    if (catalog == NULL)
        return;
    for (struct listed_channel *channel = catalog->channels; channel != NULL; channel = channel->next)
        ranges_done(&channel->deleted);
    map_free(catalog->by_name, /* free_value */ NULL);
    arena_done(&catalog->arena);
    buf_done(&catalog->last_key);
    buf_done(&catalog->decode_memory);
    free(catalog);
}

/* ---- what exists ----------------------------------------------------------------------------------- */

struct listed_channel *catalog_find(struct msg_catalog *catalog, struct channel name)
{
    struct name_key space;
    if (name.id.len == 0)
        return NULL;

    /* The rows of a channel are consecutive, so the last result is usually the right one. */
    if (catalog->last_found == NULL || !channel_is_equal(catalog->last_found->name, name))
        catalog->last_found = map_find(catalog->by_name, name_key_of(name, &space));
    return catalog->last_found;
}

/* Adds a copy of a channel that the catalog does not have. All its seqs count as existing messages, until its deleted
 * ranges are subtracted. */
static void add_channel(struct msg_catalog *catalog, struct channel name, const struct row_channel *row)
{
    struct name_key space;
    struct listed_channel *channel = arena_alloc(&catalog->arena, sizeof(*channel));

    *channel = (struct listed_channel){.next = catalog->channels,
                                       .name = {name.type, arena_copy(&catalog->arena, name.id)},
                                       .row = *row,
                                       .existing = {.count = row->last_seq, .hash = row->totals_at_last.digest}};
    channel->row.retention = arena_copy(&catalog->arena, row->retention);
    channel->row.skipped = arena_copy(&catalog->arena, row->skipped);
    channel->row.open = arena_copy(&catalog->arena, row->open);

    const void *old = map_put(catalog->by_name, name_key_of(name, &space), channel);
    assert_in_tests(old == NULL);
    catalog->channels = channel;
}

bool listed_has_message(const struct listed_channel *channel, uint64_t seq)
{
    return seq >= 1 && seq <= channel->row.last_seq && !ranges_has(&channel->deleted, seq);
}

static int compare_seq_with_edit(const void *seq, const void *edit)
{
    return compare_u64s(seq, &((const struct listed_edit *)edit)->seq);
}

bool listed_is_replaced_after(const struct listed_channel *channel, uint64_t seq, uint64_t log_index)
{
    if (channel->edits_count == 0)
        return false;
    const struct listed_edit *edit =
        bsearch(&seq, channel->edits, channel->edits_count, sizeof(*edit), compare_seq_with_edit);
    return edit != NULL && edit->log_index > log_index && !edit->is_growth;
}

uint64_t listed_last_edit_index(const struct listed_channel *channel, uint64_t seq)
{
    if (channel->edits_count == 0)
        return 0;
    const struct listed_edit *edit =
        bsearch(&seq, channel->edits, channel->edits_count, sizeof(*edit), compare_seq_with_edit);
    return edit == NULL ? 0 : edit->log_index;
}

/* ---- rows: each function adds a row to the catalog, or returns false if it contradicts earlier rows ---- */

static bool record_channel(struct msg_catalog *catalog, const struct store_row *row)
{
    const struct backup_scope *scope = &catalog->scope;
    if (channel_check(row->channel, NULL) != OK || channel_slot(row->channel, scope->slot_count) != scope->slot)
        return false;
    if (row->channel_row.last_seq > MSG_SEQ_MAX || row->channel_row.retention.len > CHANNEL_LIMITS_MAX_BYTES)
        return false;
    if (row->channel_row.log_index > scope->index)
        return false;

    add_channel(catalog, row->channel, &row->channel_row);
    return true;
}

/* Adds a deleted range to its channel, and takes its messages out of the count and the hash of the existing ones.
 * Returns false if the channel is unknown, or if the range overlaps the previous one or exceeds the channel's seqs. */
static bool record_deleted_range(struct msg_catalog *catalog, const struct store_row *row)
{
    const struct row_deleted *range = &row->deleted;

    /* A forgotten channel leaves one deleted range behind, under its pseudonym. That range is valid, although the
     * catalog has no channel to add it to. */
    if (channel_is_pseudonym(row->channel))
        return true;

    struct listed_channel *channel = catalog_find(catalog, row->channel);
    if (channel == NULL || range->start > range->end)
        return false;
    if (range->start <= channel->last_deleted.end || range->end > channel->row.last_seq)
        return false;

    ranges_add(&channel->deleted, range->start, range->end);
    channel->last_deleted = *range;

    assert_in_tests(channel->existing.count > range->end - range->start);
    channel->existing.count -= range->end - range->start + 1;
    channel->existing.hash =
        hash128_sub(channel->existing.hash, hash128_sub(range->at_end.digest, range->before_start.digest));
    return true;
}

/* Adds a row of the index of edited messages to its channel, and corrects the hash of the existing messages by its
 * excess. Returns false if that message does not exist, or if the seqs do not ascend. */
static bool record_edit(struct msg_catalog *catalog, const struct store_row *row)
{
    struct listed_channel *channel = catalog_find(catalog, row->channel);
    if (channel == NULL || !listed_has_message(channel, row->number))
        return false;
    if (channel->edits_count > 0 && channel->edits[channel->edits_count - 1].seq >= row->number)
        return false;

    if (channel->edits_count == channel->edits_capacity)
        channel->edits = arena_grow(&catalog->arena, channel->edits, channel->edits_count, &channel->edits_capacity,
                                    sizeof(*channel->edits));
    channel->edits[channel->edits_count++] =
        (struct listed_edit){row->number, row->message.edit.log_index, row->message.edit.is_growth};
    channel->existing.hash = hash128_add(channel->existing.hash, row->message.edit.excess.digest);
    return true;
}

/* Checks a message against the catalog, and adds it to the count and hash of the messages that the source has supplied
 * for its channel. Sets row->hash. Returns false if the message contradicts the catalog. */
static bool record_message(struct msg_catalog *catalog, struct backup_row *row)
{
    assert(catalog->is_complete); /* check_channels has found all deletes and edits */
    const struct store_row *decoded = &row->decoded;
    struct listed_channel *channel = catalog_find(catalog, decoded->channel);

    /* The catalog must list the message's seq as existing, and must name the same last edit as the message does. */
    if (channel == NULL || !listed_has_message(channel, decoded->number))
        return false;
    if (listed_last_edit_index(channel, decoded->number) != decoded->message.edit.log_index)
        return false;

    if (message_id_log_index(decoded->message.message_id) > catalog->scope.index)
        return false;

    row->hash = row_message_hash(decoded->slot, decoded->channel, decoded->number, &decoded->message);
    message_sum_add(&channel->received, row->hash);
    return true;
}

/* Adds a row of any kind to the catalog. Returns false if it contradicts earlier rows or the scope of the source. */
static bool record_row(struct msg_catalog *catalog, struct backup_row *row)
{
    if (row->is_edit)
        return record_edit(catalog, &row->decoded);
    if (row->decoded.family == STORE_MESSAGES)
        return record_message(catalog, row);
    if (row->decoded.family == STORE_CHANNELS)
        return record_channel(catalog, &row->decoded);
    if (row->decoded.family == STORE_DELETED)
        return record_deleted_range(catalog, &row->decoded);
    if (row->decoded.family == STORE_DELETE_LOG)
        return row->decoded.number <= catalog->scope.index;
    return true;
}

/* Checks, by the counts in each channel row, that the catalog has all deleted ranges and edits of the channel. If one
 * were missing, a restore would take the deleted message or the replaced text from an older source. A differential
 * backup has only a part of the slot, so the slot's hash cannot reveal that. */
static enum err check_channels(const struct msg_catalog *catalog, struct why *why)
{
    for (const struct listed_channel *channel = catalog->channels; channel != NULL; channel = channel->next)
        if (ranges_size(&channel->deleted) != channel->row.deleted_count ||
            channel->edits_count != channel->row.edited_count)
            return why_set(why, ERR_CORRUPT,
                           "the deletes and edits of a channel of type %u in slot %u do not match its row",
                           channel->name.type, catalog->scope.slot);
    return OK;
}

/* Returns whether a row may follow the previous one, and remembers its key. Rows come family by family in ascending
 * order, except that the messages come last. The keys of a family ascend, so no key comes twice. */
static bool advance_in_order(struct msg_catalog *catalog, const struct chunk_row *raw)
{
    uint8_t rank = raw->family == STORE_MESSAGES ? STORE_FAMILIES : raw->family; /* above all families */
    bool is_in_order = rank > catalog->last_family_rank;
    if (rank == catalog->last_family_rank)
        is_in_order = bytes_compare(raw->key, buf_bytes(&catalog->last_key)) > 0;

    catalog->last_family_rank = rank;
    buf_clear(&catalog->last_key);
    buf_append_bytes(&catalog->last_key, raw->key);
    return is_in_order;
}

enum err catalog_visit(struct msg_catalog *catalog, struct bytes rows, row_visitor *visit, void *arg, struct why *why)
{
    uint32_t slot = catalog->scope.slot;
    struct reader reader = reader_of(rows);
    struct backup_row row;
    while (chunk_row_next(&reader, &row.raw)) {
        enum err err = backup_row_decode(&row, slot, &catalog->decode_memory, why);
        if (err != OK)
            return err;
        if (!advance_in_order(catalog, &row.raw))
            return why_set(why, ERR_CORRUPT, "a row of slot %u is out of order", slot);

        /* Messages come last. So at the first message, all channels, deleted ranges and edits are known, and can be
         * checked against each other. The family alone does not identify a message: a decoded edit has STORE_MESSAGES
         * too. */
        bool is_message = row.decoded.family == STORE_MESSAGES && !row.is_edit;
        if (is_message && !catalog->is_complete) {
            err = check_channels(catalog, why);
            if (err != OK)
                return err;
            catalog->is_complete = true;
        }

        if (!record_row(catalog, &row))
            return why_set(why, ERR_CORRUPT, "a row of slot %u contradicts the rows before it", slot);
        backup_row_count(&row.raw, &catalog->counts);

        err = visit == NULL ? OK : visit(arg, &row, why);
        if (err != OK)
            return err;
    }
    return reader.failed ? why_set(why, ERR_CORRUPT, "a row of slot %u is truncated", slot) : OK;
}

enum err msg_catalog_add(struct msg_catalog *catalog, struct bytes rows, struct why *why)
{
    return catalog_visit(catalog, rows, /* visit */ NULL, /* arg */ NULL, why);
}

enum err msg_catalog_end(const struct msg_catalog *catalog, struct backup_counts counts, struct why *why)
{
    const struct backup_counts *received = &catalog->counts;
    uint32_t slot = catalog->scope.slot;
    if (received->messages != counts.messages || received->channels != counts.channels || received->hash != counts.hash)
        return why_set(why, ERR_CORRUPT, "the rows of slot %u are not those that the node has sent", slot);

    /* catalog_visit checks the channels when it meets the first message. If there was none, check them now. */
    enum err err = catalog->is_complete ? OK : check_channels(catalog, why);
    if (err != OK)
        return err;

    /* A differential backup has only the messages after the log index `since`. In a full source, the messages that it
     * has supplied must be exactly those that its catalog lists (`existing`). */
    if (catalog->scope.since != 0)
        return OK;
    for (const struct listed_channel *channel = catalog->channels; channel != NULL; channel = channel->next)
        if (!message_sum_is_equal(channel->received, channel->existing))
            return why_set(why, ERR_CORRUPT, "the messages of a channel of type %u in slot %u do not match its totals",
                           channel->name.type, slot);
    return OK;
}
