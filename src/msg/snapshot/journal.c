/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Holds one slot of a journal in memory, with an index of its deleted ranges and edits. A restore (merge.c) uses it to
 * decide whether a message of the backup was deleted or edited later.
 */
#include <stdlib.h>

#include "msg/snapshot/rows.h"
#include "store/forgotten.h"

struct msg_journal *msg_journal_new(uint32_t slot, uint64_t applied_index)
{
    struct msg_journal *journal = alloc_zero(sizeof(*journal));
    journal->applied_index = applied_index;
    journal->channels = map_new();
    journal->stream.slot = slot;
    arena_init(&journal->arena);
    return journal;
}

void msg_journal_free(struct msg_journal *journal)
{
    if (journal == NULL)
        return;
    buf_done(&journal->rows);
    map_free(journal->channels, NULL);
    arena_done(&journal->arena);
    row_stream_done(&journal->stream);
    free(journal);
}

static struct journal_channel *channel_of(struct msg_journal *journal, struct channel name)
{
    struct name_key space;
    struct bytes key = name_key_of(name, &space);
    struct journal_channel *channel = map_find(journal->channels, key);
    if (channel == NULL) {
        channel = arena_alloc(&journal->arena, sizeof(*channel));
        *channel = (struct journal_channel){.created_index = UINT64_MAX};
        map_put(journal->channels, key, channel);
    }
    return channel;
}

static enum err index_row(void *arg, const struct store_row *row, const struct chunk_row *raw, struct why *why)
{
    struct msg_journal *journal = arg;
    (void)raw;
    (void)why;
    if (row->family == STORE_CHANNELS) {
        channel_of(journal, row->channel)->created_index = message_id_log_index(row->channel_row.number);
    } else if (row->family == STORE_MESSAGES) {
        struct journal_channel *at = channel_of(journal, row->channel);
        if (at->edits_count == at->edits_capacity)
            at->edits =
                arena_grow(&journal->arena, at->edits, at->edits_count, &at->edits_capacity, sizeof(*at->edits));
        at->edits[at->edits_count++] = (struct journal_edit){row->number, row->message.edit.log_index};
    } else if (row->family == STORE_DELETED && !channel_is_pseudonym(row->channel)) {
        struct journal_channel *at = channel_of(journal, row->channel);
        if (at->deleted_count == at->deleted_capacity)
            at->deleted = arena_grow(&journal->arena, at->deleted, at->deleted_count, &at->deleted_capacity,
                                     sizeof(*at->deleted));
        at->deleted[at->deleted_count++] = (struct range){row->deleted.start, row->deleted.end};
    }
    return OK;
}

enum err msg_journal_add(struct msg_journal *journal, struct bytes rows, struct why *why)
{
    buf_append_bytes(&journal->rows, rows);
    return row_stream_visit(&journal->stream, rows, index_row, journal, why);
}

const struct journal_channel *journal_find(const struct msg_journal *journal, struct channel channel, uint64_t index)
{
    struct name_key space;
    const struct journal_channel *found = map_find(journal->channels, name_key_of(channel, &space));
    return found != NULL && found->created_index <= index ? found : NULL;
}

static int compare_with_range(const void *seq, const void *range)
{
    uint64_t wanted = *(const uint64_t *)seq;
    return (wanted > ((const struct range *)range)->end) - (wanted < ((const struct range *)range)->start);
}

bool journal_is_deleted(const struct journal_channel *channel, uint64_t seq)
{
    return channel->deleted_count > 0 && bsearch(&seq, channel->deleted, channel->deleted_count,
                                                 sizeof(*channel->deleted), compare_with_range) != NULL;
}

static int compare_with_edit(const void *seq, const void *edit)
{
    uint64_t wanted = *(const uint64_t *)seq, found = ((const struct journal_edit *)edit)->seq;
    return (wanted > found) - (wanted < found);
}

uint64_t journal_last_edit(const struct journal_channel *channel, uint64_t seq)
{
    if (channel->edits_count == 0)
        return 0;
    const struct journal_edit *edit =
        bsearch(&seq, channel->edits, channel->edits_count, sizeof(*edit), compare_with_edit);
    return edit == NULL ? 0 : edit->log_index;
}
