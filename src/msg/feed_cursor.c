/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and decodes the cursor of GET /v1/changes.
 *
 * Format (v is a varint): u8 version, le64 cluster, le64 filter, v origin, v slot count, the slots, the scan, le32
 * CRC32C.
 *
 * The slots are a list of varints. An even value n stands for n / 2 slots that are not included. An odd value is one
 * included slot: its log index is given as the difference from that of the previous included slot, with the sign in bit
 * 1 and the magnitude in the higher bits. The scan is u8 phase and, unless the phase is 0, u8 missed_records, v slot,
 * v target, v last_item, the position, and v last_forget_index. */
#include "msg/feed.h"

#include "base/crc.h"
#include "msg/remote.h"

enum { VERSION = 0xf1, CRC_BYTES = 4 };
enum { SLOT_INCLUDED = 1, SLOT_INDEX_IS_LOWER = 2 }; /* the two low bits of the varint of an included slot */
#define INDEX_MAX (((uint64_t)1 << MESSAGE_ID_INDEX_BITS) - 1)
#define ITEM_MAX (((uint64_t)1 << 63) - 1)

uint64_t feed_filter_hash(struct feed_filter filter)
{
    /* The type is -1 for all types, so 1 is added to make it unsigned. */
    return hash64_of_pair((uint64_t)filter.type + 1, filter.prefix);
}

bool feed_filter_matches(struct feed_filter filter, struct channel channel)
{
    if (filter.type >= 0 && filter.type != channel.type)
        return false;
    if (channel.id.len < filter.prefix.len)
        return false;
    return bytes_is_equal(bytes_of(channel.id.data, filter.prefix.len), filter.prefix);
}

struct feed_cursor feed_cursor_new(uint64_t cluster, struct feed_filter filter, uint32_t slot_count,
                                   struct arena *arena)
{
    return (struct feed_cursor){.cluster = cluster,
                                .filter = feed_filter_hash(filter),
                                .slot_count = slot_count,
                                .slots = arena_zero(arena, slot_count * sizeof(struct feed_slot))};
}

static uint64_t index_before_hidden(const struct feed_slot *slot)
{
    return slot->hidden_index == 0 ? slot->index : MIN(slot->index, slot->hidden_index - 1);
}

/* Encodes the cursor's log index for each slot. For example, the slots (100, excluded, excluded, 97) become three
 * varints that mean "+100", "skip 2" and "-3". */
static void write_slots(struct buf *buf, const struct feed_cursor *cursor)
{
    uint64_t previous_index = 0, excluded_count = 0;
    for (uint32_t i = 0; i < cursor->slot_count; i++) {
        const struct feed_slot *slot = &cursor->slots[i];
        if (!slot->is_included) {
            excluded_count++;
            continue;
        }

        if (excluded_count > 0)
            buf_put_varint(buf, excluded_count << 1);
        uint64_t index = index_before_hidden(slot);
        if (index >= previous_index)
            buf_put_varint(buf, (index - previous_index) << 2 | SLOT_INCLUDED);
        else
            buf_put_varint(buf, (previous_index - index) << 2 | SLOT_INDEX_IS_LOWER | SLOT_INCLUDED);
        previous_index = index;
        excluded_count = 0;
    }

    if (excluded_count > 0)
        buf_put_varint(buf, excluded_count << 1);
}

/* Reads what write_slots has written. Invalid input makes the codec fail. */
static void read_slots(struct codec *codec, struct feed_cursor *cursor)
{
    uint64_t previous_index = 0;
    for (uint64_t i = 0; i < cursor->slot_count && !codec->in.failed;) {
        uint64_t word = reader_varint(&codec->in);

        if ((word & SLOT_INCLUDED) == 0) {
            codec_check(codec, word != 0 && (word >> 1) <= cursor->slot_count - i);
            i += word >> 1;
            continue;
        }

        uint64_t distance = word >> 2;
        previous_index = (word & SLOT_INDEX_IS_LOWER) != 0 ? previous_index - distance : previous_index + distance;
        codec_check(codec, previous_index <= INDEX_MAX);
        cursor->slots[i++] = (struct feed_slot){.index = previous_index, .is_included = true};
    }
}

/* Level 3. If the reader has passed hidden messages, the cursor ends with how far it has come beyond its index in each
 * slot. Its consumer confirms that. Without this part, it only confirms less. */
static void write_passed(struct buf *buf, const struct feed_cursor *cursor, size_t max_len)
{
    size_t start = buf->len;
    bool has_any = false;
    for (uint32_t i = 0; cursor->has_level_3 && i < cursor->slot_count; i++) {
        const struct feed_slot *slot = &cursor->slots[i];
        uint64_t distance = slot->is_included ? MAX(slot->index, slot->passed_index) - index_before_hidden(slot) : 0;
        buf_put_varint(buf, distance);
        has_any |= distance != 0;
    }
    if (!has_any || buf->len > max_len)
        buf->len = start;
}

static void read_passed(struct codec *codec, struct feed_cursor *cursor)
{
    cursor->has_level_3 = reader_left(&codec->in) > 0;
    for (uint32_t i = 0; cursor->has_level_3 && i < cursor->slot_count; i++) {
        struct feed_slot *slot = &cursor->slots[i];
        uint64_t distance = reader_varint(&codec->in);
        codec_check(codec, distance <= (slot->is_included ? INDEX_MAX - slot->index : 0));
        slot->passed_index = slot->index + distance;
    }
}

static void origin_and_count_fields(struct codec *codec, struct feed_cursor *cursor)
{
    codec_u64(codec, &cursor->origin, UINT64_MAX);
    codec_u32(codec, &cursor->slot_count, SLOTS_MAX);
}

void feed_scan_fields(struct codec *codec, struct feed_scan *scan)
{
    codec_u8(codec, &scan->phase, /* max: the last phase */ FEED_NUMBERS);
    if (scan->phase == FEED_NO_SCAN)
        return;

    codec_bool(codec, &scan->missed_records);
    codec_u32(codec, &scan->slot, SLOTS_MAX - 1);
    codec_u64(codec, &scan->target, INDEX_MAX);
    codec_u64(codec, &scan->last_item, ITEM_MAX);
    msg_position_fields(codec, &scan->position);
    codec_u64(codec, &scan->last_forget_index, INDEX_MAX);
}

void feed_cursor_encode(struct buf *buf, const struct feed_cursor *cursor)
{
    struct codec codec = codec_writer(buf);
    struct feed_cursor copy = *cursor; /* the *_fields functions also decode, and so take no const pointer */
    size_t start = buf->len;
    if (copy.scan.phase != FEED_NO_SCAN && copy.scan.slot < copy.slot_count &&
        copy.slots[copy.scan.slot].hidden_index != 0)
        copy.scan = (struct feed_scan){.phase = FEED_NO_SCAN}; /* it has passed hidden messages */

    buf_put_u8(buf, VERSION);
    buf_put_le64(buf, cursor->cluster);
    buf_put_le64(buf, cursor->filter);
    origin_and_count_fields(&codec, &copy);
    write_slots(buf, cursor);
    feed_scan_fields(&codec, &copy.scan);
    write_passed(buf, cursor, start + FEED_CURSOR_MAX_BYTES - CRC_BYTES);

    buf_put_le32(buf, crc32c(bytes_of(buf->data + start, buf->len - start)));
}

/* Whether the cursor's scan, if it has one, is in an included slot and does not lead back to an earlier log index. */
static bool has_valid_scan(const struct feed_cursor *cursor)
{
    const struct feed_scan *scan = &cursor->scan;
    if (scan->phase == FEED_NO_SCAN)
        return true;
    if (scan->slot >= cursor->slot_count)
        return false;

    const struct feed_slot *slot = &cursor->slots[scan->slot];
    return slot->is_included && scan->target >= slot->index;
}

enum err feed_cursor_decode(struct bytes encoded, uint32_t slot_count, struct arena *arena, struct feed_cursor *ret,
                            struct why *why)
{
    /* The first byte is the version of the format. No version below VERSION has ever existed. */
    if (encoded.len <= CRC_BYTES || encoded.len > FEED_CURSOR_MAX_BYTES || encoded.data[0] < VERSION)
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' must be a cursor of GET /v1/changes");

    /* Check the CRC before the exact version, so that a damaged first byte is not reported as a newer version. */
    struct bytes body = bytes_of(encoded.data, encoded.len - CRC_BYTES);
    struct reader crc = reader_of(bytes_of(body.data + body.len, CRC_BYTES));
    if (reader_le32(&crc) != crc32c(body))
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' is damaged");
    if (encoded.data[0] != VERSION)
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' was made by a newer version");

    struct codec codec = codec_reader(bytes_of(body.data + 1, body.len - 1), arena);
    struct feed_cursor cursor = {.cluster = reader_le64(&codec.in)};
    cursor.filter = reader_le64(&codec.in);
    origin_and_count_fields(&codec, &cursor);
    if (!codec.in.failed && cursor.slot_count != slot_count)
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' is of a cluster with %u slots; this one has %u",
                       cursor.slot_count, slot_count);

    cursor.slots = arena_zero(arena, slot_count * sizeof(*cursor.slots));
    read_slots(&codec, &cursor);
    feed_scan_fields(&codec, &cursor.scan);
    read_passed(&codec, &cursor);
    if (!codec_is_done(&codec) || cursor.cluster == 0 || !has_valid_scan(&cursor))
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' is damaged");

    *ret = cursor;
    return OK;
}

struct feed_progress feed_cursor_get(const struct feed_cursor *cursor, uint32_t slot)
{
    return (struct feed_progress){.index = cursor->slots[slot].index,
                                  .scan = cursor->scan.slot == slot ? cursor->scan : (struct feed_scan){0}};
}

void feed_cursor_set(struct feed_cursor *cursor, uint32_t slot, const struct feed_progress *progress)
{
    cursor->slots[slot].index = progress->index;
    cursor->slots[slot].is_included = true;
    /* Store this slot's scan if it is under way, or clear it if it has just finished. If neither, the stored scan
     * belongs to another slot, and stays. */
    if (progress->scan.phase != FEED_NO_SCAN || cursor->scan.slot == slot)
        cursor->scan = progress->scan;
}

void feed_cursor_note_hidden(struct feed_cursor *cursor, uint32_t slot, uint64_t hidden_index)
{
    uint64_t *noted = &cursor->slots[slot].hidden_index;
    if (hidden_index != 0 && (*noted == 0 || hidden_index < *noted))
        *noted = hidden_index;
}

void feed_cursor_go_back(struct feed_cursor *cursor, uint32_t slot)
{
    struct feed_slot *at = &cursor->slots[slot];
    at->passed_index = MAX(at->passed_index, at->index);
    at->index = index_before_hidden(at);
    at->hidden_index = 0;
}
