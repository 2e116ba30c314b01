/* SPDX-License-Identifier: Apache-2.0 */
/* The cursor of a follower that continues a full copy. The first byte chooses slot, kind and
 * size of the chunks. The rest is the cursor, which is made to belong to this copy. It is
 * refused, or the chunks contain only valid rows of that slot and the stream ends. */
#include "tests/fuzz/fuzz.h"

#include "base/alloc.h"
#include "msg/install/installing.h"
#include "tests/unit/msg/transfer.h"
#include "wire/frame.h"

enum { COMMANDS = 150, CHUNKS_MAX = 5000 };

/* Always creates the same rows. Both slots have deletes and channels that were deleted and used
 * again. */
static struct rig *filled(void)
{
    static struct pair pair;
    if (pair.leader.store == NULL) {
        pair_open(&pair, 7, false);
        pair_run(&pair, COMMANDS, false);
    }
    return &pair.leader;
}

static void take_over(struct bytes cursor, const struct msg_install_sender *sender, struct buf *ret)
{
    static struct install_cursor at;
    buf_append_bytes(ret, cursor);
    if (cursor_decode(cursor, &at, NULL) == OK && at.kind == sender->kind) {
        at.base = sender->base;
        at.target = sender->applied.index;
        cursor_encode(&at, ret);
    }
}

static void check_rows(const struct buf *frame, uint32_t slot, uint32_t max_rows)
{
    struct chunk chunk;
    struct chunk_row raw;
    struct store_row row;
    struct buf extra = BUF_INIT;
    struct bytes body = bytes_of(frame->data + FRAME_HEADER_BYTES, frame->len - FRAME_HEADER_BYTES);
    ck_assert_ok(chunk_decode(body, &chunk, why));
    ck_assert_uint_le(chunk.rows.count, max_rows);
    struct reader rows = reader_of(chunk.rows.rows);
    while (chunk_row_next(&rows, &raw)) {
        enum err err = store_row_decode((enum store_family)raw.family, raw.key, raw.value, &extra, &row);
        ck_assert_int_eq(err, OK);
        ck_assert_uint_eq(row.slot, slot);
    }
    buf_done(&extra);
}

/* Returns whether there are more chunks. Only the first cursor comes from the input. */
static bool fetch(struct msg_install_sender *sender, struct buf *cursor, uint32_t max_rows, bool is_first)
{
    struct chunk_out chunk;
    struct buf frame = BUF_INIT, next = BUF_INIT;
    struct why why = {.err = OK};
    bool done = false;
    chunk_out_init(&chunk, sender->slot, 7, 1, 0);
    enum err err = msg_install_sender_next(sender, buf_bytes(cursor), max_rows, 0, &chunk, &next, &done, &why);
    if (err == OK) {
        chunk_out_end(&chunk, buf_bytes(&next), &frame);
        check_rows(&frame, sender->slot, max_rows);
        buf_clear(cursor);
        buf_append_bytes(cursor, buf_bytes(&next));
    } else {
        ck_assert_msg(is_first && err == ERR_BAD_FORMAT && why.err == err, "%s", why.text);
    }
    chunk_out_done(&chunk);
    buf_done(&frame);
    buf_done(&next);
    return err == OK && !done;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct msg_install_sender *sender;
    struct buf cursor = BUF_INIT;
    if (size == 0)
        return 0;
    struct rig *rig = filled();
    bool is_delta = data[0] / 2 % 2 == 0;
    ck_assert_ok(msg_install_sender_open(rig->msg, data[0] % 2, &sender, why));
    uint64_t base = is_delta ? sender->first_base : 0;
    ck_assert_ok(msg_install_sender_start(sender, is_delta ? MSG_INSTALL_DELTA : MSG_INSTALL_FULL, base, why));
    take_over(bytes_of(data + 1, size - 1), sender, &cursor);
    uint32_t chunks = 0, max_rows = 1 + data[0] / 4;
    while (fetch(sender, &cursor, max_rows, chunks == 0))
        ck_assert_uint_lt(++chunks, CHUNKS_MAX);
    msg_install_sender_close(sender);
    buf_done(&cursor);
    return 0;
}
