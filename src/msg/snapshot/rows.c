/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Helpers that reading and restoring snapshots share: decoding rows, checking that their keys ascend (so that no key
 * comes twice), and hashing them.
 */
#include "msg/snapshot/rows.h"

#include <string.h>

static bool follows(struct row_stream *stream, const struct chunk_row *raw)
{
    uint8_t step = step_of_family((enum store_family)raw->family);
    bool ret = step > stream->step || (step == stream->step && bytes_compare(raw->key, buf_bytes(&stream->key)) > 0);
    stream->step = step;
    buf_clear(&stream->key);
    buf_append_bytes(&stream->key, raw->key);
    return ret;
}

enum err row_stream_visit(struct row_stream *stream, struct bytes rows, row_visitor *visit, void *arg, struct why *why)
{
    struct reader reader = reader_of(rows);
    struct chunk_row raw;
    while (chunk_row_next(&reader, &raw)) {
        struct store_row row;
        enum err err = store_row_decode((enum store_family)raw.family, raw.key, raw.value, &stream->ranges, &row);
        if (err != OK)
            return why_set(why, err, "cannot decode a row of slot %u: %s", stream->slot, err_sentence(err));
        if (row.channel.id.len > CHANNEL_ID_MAX_BYTES || row.from_uid.len > MESSAGE_FROM_UID_MAX_BYTES)
            return why_set(why, ERR_CORRUPT, "a name in slot %u is too long", stream->slot);
        if (row.slot != stream->slot || !follows(stream, &raw))
            return why_set(why, ERR_CORRUPT, "a row of slot %u is out of order", stream->slot);
        err = visit(arg, &row, &raw, why);
        if (err != OK)
            return err;
    }
    return reader.failed ? why_set(why, ERR_CORRUPT, "a row of slot %u is truncated", stream->slot) : OK;
}

void row_stream_done(struct row_stream *stream)
{
    buf_done(&stream->key);
    buf_done(&stream->ranges);
}

struct hash128 row_hash(const struct store_row *row)
{
    switch (row->family) {
    case STORE_SLOTS:
        return msg_slot_value_hash(row->slot, (enum store_slot_key)row->number, row->small);
    case STORE_MESSAGES:
        return row_message_hash(row->slot, row->channel, row->number, &row->message);
    case STORE_CHANNELS:
        return row_channel_hash(row->slot, row->channel, &row->channel_row);
    case STORE_DELETED:
        return row_deleted_hash(row->slot, row->channel, &row->deleted);
    case STORE_DELETE_LOG:
        return row_delete_record_hash(row->slot, &row->record);
    case STORE_DEDUP:
        return row_dedup_hash(row->slot, row->number, row->channel, row->dedup_id, &row->dedup);
    case STORE_USERS:
        return user_row_hash(row);
    case STORE_DEFAULT:
    case STORE_FAMILIES:
        break;
    }
    assert(!"store_row_decode returns no other family");
    return (struct hash128){0};
}

struct bytes name_key_of(struct channel channel, struct name_key *space)
{
    assert(channel.id.len > 0 && channel.id.len <= CHANNEL_ID_MAX_BYTES);
    space->data[0] = channel.type;
    memcpy(space->data + 1, channel.id.data, channel.id.len);
    return bytes_of(space->data, 1 + channel.id.len);
}
