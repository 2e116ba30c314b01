/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and decodes the cursors of paged lists (cursor.h). A cursor is base64url of: u8 version, le64 scope, the
 * position in the list (some varints, and a name with its length), and le32 CRC-32C. */
#include "http/request/cursor.h"

#include "base/crc.h"
#include "base/hash.h"
#include "text/base64.h"

enum { CURSOR_VERSION = 1, CRC_BYTES = 4 };
#define SCOPE_HASH_KEY 0x4c43555253000001ull

uint64_t cursor_scope(const char *list, struct channel channel, struct bytes parameters)
{
    uint64_t scope = hash64_of(bytes_of_string(list), SCOPE_HASH_KEY);

    /* The hash so far is the key of each next hash, so the scope depends on all parts. */
    if (channel.id.len > 0)
        scope = hash64_of_pair(scope + channel.type + 1, channel.id);
    return parameters.len == 0 ? scope : hash64_of(parameters, scope);
}

uint64_t cursor_scope_of_selection(const char *list, const struct selection *selection)
{
    uint64_t scope = hash64_of(bytes_of_string(list), SCOPE_HASH_KEY + selection->channel_type.encoded);
    scope = hash64_of(selection->channel_id, scope);
    scope = hash64_of(selection->channel_prefix, scope);
    return hash64_of(selection->from_uid, scope);
}

void cursor_append(struct buf *buf, const struct cursor *cursor)
{
    struct buf raw;
    buf_init(&raw);
    buf_put_u8(&raw, CURSOR_VERSION);
    buf_put_le64(&raw, cursor->scope);
    for (int i = 0; i < CURSOR_NUMBERS; i++)
        buf_put_varint(&raw, cursor->numbers[i]);
    buf_put_block(&raw, cursor->name);

    buf_put_le32(&raw, crc32c(buf_bytes(&raw)));
    base64url_append(buf, buf_bytes(&raw));
    buf_done(&raw);
}

enum err cursor_parse(struct bytes text, uint64_t scope, struct arena *arena, struct cursor *ret, struct why *why)
{
    struct bytes raw;
    if (!base64url_decode(text, arena, &raw) || raw.len <= CRC_BYTES)
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' must be a 'next_cursor' of this server");

    struct reader crc = reader_of(bytes_of(raw.data + raw.len - CRC_BYTES, CRC_BYTES));
    raw.len -= CRC_BYTES;
    if (reader_le32(&crc) != crc32c(raw))
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' is damaged");

    struct reader reader = reader_of(raw);
    if (reader_u8(&reader) != CURSOR_VERSION)
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' was made by another version; start the list again");

    struct cursor cursor = {.scope = reader_le64(&reader)};
    for (int i = 0; i < CURSOR_NUMBERS; i++)
        cursor.numbers[i] = reader_varint(&reader);
    cursor.name = reader_block(&reader);

    if (!reader_is_done(&reader))
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' is damaged");
    if (cursor.scope != scope)
        return why_set(why, ERR_BAD_PARAMETER, "'cursor' belongs to another list");

    *ret = cursor;
    return OK;
}
