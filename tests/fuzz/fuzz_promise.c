/* SPDX-License-Identifier: Apache-2.0 */
/* The promise file: a valid one is changed by the input, then opened. The first byte chooses the
 * number of slots, and whether the header and the records get correct checksums. Each change is
 * two bytes for the offset, one for the length, and the new bytes. A length of 0 cuts the file
 * there. The file is refused with a reason, or can be written and read again. */
#include "tests/fuzz/fuzz.h"

#include <stdlib.h>

#include "base/crc.h"
#include "store/internal.h"
#include "memdisk.h"

enum { HEAD_BYTES = 4096, COPY_BYTES = 1024, HEAD_USED = 24, RECORD_USED = 16 + PAGE_SLOTS * 32 };

static void demand(bool holds)
{
    if (!holds)
        abort();
}

static void edit(struct buf *file, struct reader *input)
{
    while (reader_left(input) >= 3) {
        size_t at = reader_le16(input);
        size_t len = reader_u8(input);
        if (len == 0) {
            file->len = at < file->len ? at : file->len;
            continue;
        }
        len = len < reader_left(input) ? len : reader_left(input);
        struct bytes bytes = reader_bytes(input, len);
        at = file->len == 0 ? 0 : at % file->len;
        len = len < file->len - at ? len : file->len - at;
        if (len > 0)
            memcpy(file->data + at, bytes.data, len);
    }
}

static void put_crc(uint8_t *at, uint32_t crc)
{
    for (int i = 0; i < 4; i++)
        at[i] = (uint8_t)(crc >> (8 * i));
}

/* Corrects the checksums of the header and of each record. */
static void seal(struct buf *file)
{
    if (file->len < HEAD_BYTES)
        return;
    put_crc(file->data + HEAD_USED, crc32c(bytes_of(file->data, HEAD_USED)));
    uint32_t bound = crc32c(bytes_of(file->data + 16, 8));
    for (size_t at = HEAD_BYTES; at + COPY_BYTES <= file->len; at += COPY_BYTES)
        put_crc(file->data + at + RECORD_USED, crc32c_more(bound, bytes_of(file->data + at, RECORD_USED)));
}

static void open_again(struct engine *engine, const struct promise_row *first)
{
    struct promise *promise = NULL;
    struct promise_row row;
    demand(promise_open(engine, NULL, &promise, NULL) == OK);
    promise_get(promise, 0, &row);
    demand(memcmp(&row, first, sizeof(row)) == 0);
    promise_close(promise);
}

static void probe(struct engine *engine)
{
    struct promise *promise = NULL;
    struct promise_row row;
    struct why why = {.err = OK};
    enum err err = promise_open(engine, NULL, &promise, &why);
    demand(err == OK || ((err == ERR_LOG_TOO_SHORT || err == ERR_WRONG_FORMAT) && why.err == err));
    if (err != OK)
        return;
    (void)promise_is_empty(promise);
    promise_get(promise, 0, &row);
    row.term++;
    promise_set(promise, 0, &row);
    err = promise_write(promise, NULL);
    demand(err == OK || err == ERR_CORRUPT); /* ERR_CORRUPT: the record numbers are used up */
    demand(promise_sync(promise, NULL) == OK);
    promise_close(promise);
    if (err == OK)
        open_again(engine, &row);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;
    uint32_t slots = 1 + data[0] % 33;
    struct store_identity identity = {.format = STORE_FORMAT,
                                      .cluster_id = "fuzzed",
                                      .node_id = 3,
                                      .incarnation = 0x1122334455667788,
                                      .slot_count = slots};
    struct memdisk *disk = memdisk_new();
    struct engine *engine = memdisk_engine(disk);
    struct buf file = BUF_INIT;
    struct reader input = reader_of(bytes_of(data + 1, size - 1));
    demand(promise_create(engine, &identity, NULL) == OK);
    demand(engine->ops->open_promise(engine, SIZE_MAX, &file, NULL) == OK);
    edit(&file, &input);
    if (data[0] & 0x80)
        seal(&file);
    demand(engine->ops->replace_promise(engine, buf_bytes(&file), NULL) == OK);
    probe(engine);
    buf_done(&file);
    engine->ops->close(engine);
    memdisk_free(disk);
    return 0;
}
