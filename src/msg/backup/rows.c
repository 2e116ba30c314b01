/* SPDX-License-Identifier: Apache-2.0 */
/* Helpers that reading, checking and restoring backups share: decoding and counting rows, and sets of seqs. */
#include "msg/backup/rows.h"

#include <string.h>

enum err backup_row_decode(struct backup_row *row, uint32_t slot, struct buf *memory, struct why *why)
{
    const struct chunk_row *raw = &row->raw;
    enum err err;

    /* A backup has only one kind of row from the family STORE_INDEXES: the rows that list edited messages. */
    row->is_edit = raw->family == STORE_INDEXES;
    if (row->is_edit)
        err = store_edit_decode(slot, raw->key, raw->value, &row->decoded);
    else
        err = store_row_decode((enum store_family)raw->family, raw->key, raw->value, memory, &row->decoded);

    if (err != OK)
        return why_set(why, err, "cannot decode a row of slot %u: %s", slot, err_sentence(err));

    if (row->decoded.slot != slot)
        return why_set(why, ERR_CORRUPT, "slot %u has a row of slot %u", slot, row->decoded.slot);
    return OK;
}

void backup_row_count(const struct chunk_row *raw, struct backup_counts *counts)
{
    counts->messages += raw->family == STORE_MESSAGES;
    counts->channels += raw->family == STORE_CHANNELS;
    /* The row's key need not be hashed, because its value ends with a checksum that covers the key. */
    counts->hash += hash64_of(raw->value, /* hash key */ 0);
}

struct bytes name_key_of(struct channel channel, struct name_key *space)
{
    assert(channel.id.len > 0);
    assert(channel.id.len <= CHANNEL_ID_MAX_BYTES);
    space->data[0] = channel.type;
    memcpy(space->data + 1, channel.id.data, channel.id.len);
    return bytes_of(space->data, 1 + channel.id.len);
}

void ranges_subtract(struct ranges *ranges, const struct ranges *other)
{
    struct ranges rest = {0};
    size_t other_at = 0;
    for (size_t i = 0; i < ranges->count; i++) {
        /* Walk through the ranges of `other` that end before range.end. Keep the values before each such cut, and move
         * range.start past the cut. */
        struct range range = ranges->items[i];
        while (other_at < other->count && other->items[other_at].end < range.end) {
            struct range cut = other->items[other_at++];
            if (cut.start > range.start)
                ranges_add(&rest, range.start, cut.start - 1);
            range.start = MAX(range.start, cut.end + 1);
        }

        /* The next range of `other`, if any, reaches at least to range.end, so keep only the values before its start.
         * Do not advance other_at: the same range may also overlap ranges->items[i + 1]. */
        if (other_at == other->count)
            ranges_add(&rest, range.start, range.end);
        else if (other->items[other_at].start > range.start)
            ranges_add(&rest, range.start, MIN(range.end, other->items[other_at].start - 1));
    }

    ranges_done(ranges);
    *ranges = rest;
}

void ranges_add_all(struct ranges *ranges, const struct range *items, size_t count)
{
    for (size_t i = 0; i < count; i++)
        ranges_add(ranges, items[i].start, items[i].end);
}

uint64_t ranges_size(const struct ranges *ranges)
{
    uint64_t size = 0;
    for (size_t i = 0; i < ranges->count; i++)
        size += ranges->items[i].end - ranges->items[i].start + 1;
    return size;
}
