/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and validates the cursors of an install. A cursor has all that the sender needs to continue with the next
 * chunk. The receiver sends a cursor back, possibly after a restart, so cursors are checked like any other input.
 *
 * The cursor is stored with the sink's progress. It has the number of a step and one count for each family, so a new
 * step or family changes a stored format. */
#include <string.h>

#include "msg/install/installing.h"

#include "base/codec.h"

/* 256 bytes are enough for all fields of a cursor other than the key and the channel id. */
static_assert(INSTALL_KEY_MAX_BYTES + CHANNEL_ID_MAX_BYTES + 256 <= WIRE_CURSOR_MAX_BYTES,
              "a cursor fits into its frame");

void cursor_set_key(struct install_cursor *cursor, struct bytes key)
{
    assert(key.len <= INSTALL_KEY_MAX_BYTES);
    if (key.len != 0)
        memcpy(cursor->key, key.data, key.len);
    cursor->key_len = (uint32_t)key.len;
}

void cursor_set_channel(struct install_cursor *cursor, struct channel channel)
{
    assert(channel.id.len <= CHANNEL_ID_MAX_BYTES);
    cursor->channel_type = channel.type;
    cursor->id_len = (uint32_t)channel.id.len;
    if (channel.id.len != 0)
        memcpy(cursor->id, channel.id.data, channel.id.len);
}

struct channel cursor_channel(const struct install_cursor *cursor)
{
    return (struct channel){cursor->channel_type, bytes_of(cursor->id, cursor->id_len)};
}

static void cursor_fields(struct codec *codec, struct install_cursor *cursor)
{
    struct bytes channel_id = bytes_of(cursor->id, cursor->id_len);
    struct bytes key = bytes_of(cursor->key, cursor->key_len);

    codec_u8(codec, &cursor->kind, MSG_INSTALL_FULL);
    codec_u8(codec, &cursor->step, STEP_DONE);
    codec_u8(codec, &cursor->part, PART_END);
    CODEC_NUMBERS(codec, &cursor->base, &cursor->target, &cursor->number, &cursor->generation);
    for (int i = 0; i < STORE_FAMILIES; i++)
        CODEC_NUMBERS(codec, &cursor->counts[i]);
    codec_u8(codec, &cursor->channel_type, UINT8_MAX);
    codec_block(codec, &channel_id, CHANNEL_ID_MAX_BYTES);
    codec_block(codec, &key, INSTALL_KEY_MAX_BYTES);

    /* channel_id and key now point into the input, so copy them. */
    if (codec_is_reading(codec)) {
        cursor_set_channel(cursor, (struct channel){cursor->channel_type, channel_id});
        cursor_set_key(cursor, key);
    }
}

/* Whether the cursor's step and part can occur in its kind of install. A cursor of a delta has a part only while it
 * is at a channel. */
static bool has_valid_step(const struct install_cursor *cursor)
{
    if (cursor->step == STEP_DONE || cursor->step == STEP_VALUES)
        return cursor->kind == MSG_INSTALL_DELTA || cursor->kind == MSG_INSTALL_FULL;
    if (cursor->step == STEP_RECORDS || cursor->step == STEP_CHANGES) {
        bool has_part = cursor->part != 0, has_channel = cursor->id_len != 0;
        return cursor->kind == MSG_INSTALL_DELTA && cursor->part <= PART_END && has_part == has_channel;
    }
    if (cursor->step == STEP_CHANGED_USERS)
        return cursor->kind == MSG_INSTALL_DELTA;
    return cursor->kind == MSG_INSTALL_FULL && cursor->step >= STEP_MESSAGES && cursor->step <= STEP_USERS;
}

void cursor_encode(const struct install_cursor *cursor, struct buf *ret)
{
    assert_in_tests(has_valid_step(cursor));
    struct codec codec = codec_writer(ret);
    buf_clear(ret);
    cursor_fields(&codec, (struct install_cursor *)cursor); /* writing does not change it */
}

enum err cursor_decode(struct bytes bytes, struct install_cursor *ret, struct why *why)
{
    struct codec codec = codec_reader(bytes, /* arena */ NULL);
    ret->id_len = ret->key_len = 0; /* cursor_fields reads these two before it sets them */
    cursor_fields(&codec, ret);
    if (!codec_is_done(&codec) || !has_valid_step(ret))
        return why_set(why, ERR_BAD_FORMAT, "malformed install cursor (%zu bytes)", bytes.len);
    return OK;
}

uint8_t step_of_family(enum store_family family)
{
    switch (family) {
    case STORE_SLOTS:
        return STEP_VALUES;
    case STORE_MESSAGES:
        return STEP_MESSAGES;
    case STORE_CHANNELS:
        return STEP_CHANNELS;
    case STORE_DELETED:
        return STEP_DELETED;
    case STORE_DELETE_LOG:
        return STEP_DELETE_LOG;
    case STORE_DEDUP:
        return STEP_DEDUP;
    case STORE_USERS:
        return STEP_USERS;
    case STORE_DEFAULT:
    case STORE_INDEXES:
    case STORE_FAMILIES:
    default:
        return 0;
    }
}
