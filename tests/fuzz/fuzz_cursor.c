/* SPDX-License-Identifier: Apache-2.0 */
/* Cursors of lists. The first byte chooses a string as sent by a client, bytes with a correct
 * checksum (so that the code after it is reached), or a cursor made by the server. */
#include "tests/fuzz/fuzz.h"

#include <stdlib.h>

#include "base/crc.h"
#include "text/base64.h"
#include "http/request/cursor.h"
#include "msg/feed_cursor.h"

static void demand(bool holds)
{
    if (!holds)
        abort();
}

static void same(const struct cursor *a, const struct cursor *b)
{
    demand(a->scope == b->scope && bytes_is_equal(a->name, b->name));
    for (int i = 0; i < CURSOR_NUMBERS; i++)
        demand(a->numbers[i] == b->numbers[i]);
}

/* A cursor is accepted only for its own list, and has the same meaning after encoding it again. */
static bool probe(struct bytes text, uint64_t scope, struct arena *arena, struct cursor *ret)
{
    struct cursor again;
    struct why why = {.err = OK};
    struct buf buf = BUF_INIT;
    enum err err = cursor_parse(text, scope, arena, ret, &why);
    demand(err == OK || (err == ERR_BAD_PARAMETER && why.err == err));
    if (err != OK)
        return false;
    demand(ret->scope == scope);
    demand(cursor_parse(text, scope + 1, arena, &again, NULL) == ERR_BAD_PARAMETER);
    cursor_append(&buf, ret);
    demand(cursor_parse(buf_bytes(&buf), scope, arena, &again, NULL) == OK);
    same(ret, &again);
    buf_done(&buf);
    return true;
}

static void probe_sealed(struct bytes raw, struct arena *arena)
{
    struct buf sealed = BUF_INIT, text = BUF_INIT;
    struct cursor cursor;
    struct reader reader = reader_of(raw);
    (void)reader_u8(&reader);
    uint64_t scope = reader_le64(&reader);
    buf_append_bytes(&sealed, raw);
    buf_put_le32(&sealed, crc32c(raw));
    base64url_append(&text, buf_bytes(&sealed));
    probe(buf_bytes(&text), scope, arena, &cursor);
    buf_done(&sealed);
    buf_done(&text);
}

static void probe_made(struct bytes bytes, struct arena *arena)
{
    struct reader reader = reader_of(bytes);
    struct cursor cursor = {.scope = reader_le64(&reader)}, again;
    struct buf text = BUF_INIT;
    for (int i = 0; i < CURSOR_NUMBERS; i++)
        cursor.numbers[i] = reader_varint(&reader);
    if (reader.failed)
        return;
    cursor.name = reader_bytes(&reader, reader_left(&reader));
    cursor_append(&text, &cursor);
    demand(probe(buf_bytes(&text), cursor.scope, arena, &again));
    same(&cursor, &again);
    text.data[text.len / 2] ^= 1; /* a changed letter must never lead to another place in the
                                   * list */
    demand(!probe(buf_bytes(&text), cursor.scope, arena, &again));
    buf_done(&text);
}

/* The same bytes as the slots and the scan of a feed's cursor. */
static void probe_feed(struct bytes bytes, struct arena *arena)
{
    enum { SLOTS = 4, HEAD_BYTES = 13 };
    struct buf raw = BUF_INIT, first = BUF_INIT, second = BUF_INIT;
    struct feed_cursor cursor = {.cluster = 1, .slot_count = SLOTS};
    cursor.slots = arena_zero(arena, SLOTS * sizeof(*cursor.slots));
    feed_cursor_encode(&raw, &cursor);
    raw.len = HEAD_BYTES;
    buf_append_bytes(&raw, bytes);
    buf_put_le32(&raw, crc32c(buf_bytes(&raw)));
    if (feed_cursor_decode(buf_bytes(&raw), SLOTS, arena, &cursor, NULL) == OK) {
        feed_cursor_encode(&first, &cursor);
        demand(feed_cursor_decode(buf_bytes(&first), SLOTS, arena, &cursor, NULL) == OK);
        feed_cursor_encode(&second, &cursor);
        demand(bytes_is_equal(buf_bytes(&first), buf_bytes(&second)));
    }
    buf_done(&raw);
    buf_done(&first);
    buf_done(&second);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct arena arena;
    struct cursor cursor;
    if (size == 0)
        return 0;
    struct bytes bytes = bytes_of(data + 1, size - 1);
    arena_init(&arena);
    if (data[0] % 3 == 0)
        probe(bytes, data[0], &arena, &cursor);
    else if (data[0] % 3 == 1)
        probe_sealed(bytes, &arena);
    else
        probe_made(bytes, &arena);
    probe_feed(bytes, &arena);
    arena_done(&arena);
    return 0;
}
