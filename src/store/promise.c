/* SPDX-License-Identifier: Apache-2.0 */
/* Reads and writes the promise file, with which a starting node detects that its disk has lost acknowledged data.
 *
 * A Raft log that has lost its last writes still has valid checksums, and just looks shorter. But a node that forgets
 * acknowledged entries or its vote violates Raft. So this separate file stores each slot's promise. Each start compares
 * the log with the promises. RocksDB's write-ahead log can lose its end in the same way, so the file also has the
 * number of the last batch that was synced to that log.
 *
 * The file has a header, and one page for every 16 slots. A page has three copies in the file. Each copy holds one
 * numbered version of the page, called a record. A write always goes to the copy that has neither the newest nor
 * the last synced record, so a torn write damages neither: the last synced record survives a power cut, and the
 * newest survives a kill. At startup, the record with a correct CRC and the highest number is used.
 *
 *   header, 4096 bytes: "LETHEPRM", le32 version, le32 slot count, le64 incarnation,
 *                       le32 CRC32C of everything before it, zeros
 *   cover, at 3072: le64 boot id, le64 file offset, u8 was behind, le32 CRC32C as below (struct promise_cover)
 *   synced batch, at 3584: le64 number, le32 CRC32C as below
 *   copy, 1024 bytes, at 4096 + (page * 3 + copy) * 1024:
 *                       le32 magic, le32 page, le64 number, 16 x (le64 term, vote, last index, last
 *                       term), le32 CRC32C of the incarnation and everything before it, zeros
 *
 * The caller first syncs a batch of log writes, then calls promise_write, and then sends its vote or
 * acknowledgement. If a promise is lower than the previous one, it is written and synced before the batch. So the
 * file never promises more than the log contains. If the file is damaged, nothing shows that the log is complete, so
 * the error is the same as for a log that has lost its end: ERR_LOG_TOO_SHORT.
 *
 * A power cut can lose the promises that are not synced yet, and a loss in the log could then go unnoticed. The cover
 * has what the next start needs to judge that risk: see struct promise_cover and detect_hidden_loss. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/crc.h"
#include "store/internal.h"
#include "sys/failpoint.h"

enum { HEAD_BYTES = 4096, COVER_AT = 3072, COVER_BYTES = 17, COPY_BYTES = 1024, COPIES = 3, FILE_VERSION = 1 };
enum { SYNCED_BATCH_AT = 3584, SYNCED_BATCH_BYTES = 8 };
enum { RECORD_HEAD_BYTES = 16, ROW_BYTES = 32, CRC_BYTES = 4 };
enum { RECORD_USED_BYTES = RECORD_HEAD_BYTES + PAGE_SLOTS * ROW_BYTES + CRC_BYTES };
#define HEAD_MAGIC "LETHEPRM"
enum { HEAD_MAGIC_BYTES = sizeof(HEAD_MAGIC) - 1 };
#define RECORD_MAGIC 0x4d4f5250u

/* Normal use never reaches this limit. It keeps a wrong number in the file from wrapping around to 0. */
#define RECORD_NUMBER_MAX (UINT64_MAX / 2)

struct page {
    uint64_t record_numbers[COPIES];  /* of the record in each copy; 0: no valid record */
    uint8_t newest_copy, synced_copy; /* of the newest record and of the last synced record */
    bool is_dirty;                    /* rows differ from the newest record */
};

struct promise {
    struct mutex lock;     /* guards all fields below; not held during a sync */
    struct engine *engine; /* borrowed */
    uint64_t incarnation;
    uint32_t slot_count, pages_count;
    struct promise_row *rows; /* owned; indexed by slot, and padded to a multiple of PAGE_SLOTS */
    struct page *pages;       /* owned */
    bool has_dirty_pages, has_unsynced_writes;
    struct promise_cover cover;
    uint64_t synced_batch;
    struct buf write_buffer;
};

static uint32_t pages_of(uint32_t slot_count)
{
    return (slot_count + PAGE_SLOTS - 1) / PAGE_SLOTS;
}

static uint64_t copy_offset(uint32_t page, uint32_t copy)
{
    return HEAD_BYTES + ((uint64_t)page * COPIES + copy) * COPY_BYTES;
}

/* Returns the checksum of a part of the file. It includes the incarnation, so a record of another data directory is
 * invalid. */
static uint32_t crc_with_incarnation(uint64_t incarnation, struct bytes covered)
{
    uint8_t encoded[8];
    for (int i = 0; i < 8; i++)
        encoded[i] = (uint8_t)(incarnation >> (8 * i));
    return crc32c_more(crc32c(bytes_of(encoded, sizeof(encoded))), covered);
}

/* Appends a record: the version `number` of a page, which has PAGE_SLOTS rows. */
static void encode_record(struct buf *buf, uint64_t incarnation, uint32_t page, uint64_t number,
                          const struct promise_row *rows)
{
    size_t start = buf->len;
    buf_put_le32(buf, RECORD_MAGIC);
    buf_put_le32(buf, page);
    buf_put_le64(buf, number);

    for (uint32_t i = 0; i < PAGE_SLOTS; i++) {
        buf_put_le64(buf, rows[i].term);
        buf_put_le64(buf, rows[i].vote);
        buf_put_le64(buf, rows[i].last_index);
        buf_put_le64(buf, rows[i].last_term);
    }

    struct bytes checksummed = bytes_of(buf->data + start, buf->len - start);
    buf_put_le32(buf, crc_with_incarnation(incarnation, checksummed));
}

/* Decodes the record in one copy of a page into `rows` (may be NULL), and returns the record's number. Returns 0
 * and leaves `rows` unchanged if the record is invalid. */
static uint64_t decode_record(struct bytes copy, uint64_t incarnation, uint32_t page, struct promise_row *rows)
{
    struct reader reader = reader_of(copy);
    struct bytes checksummed = bytes_of(copy.data, RECORD_USED_BYTES - CRC_BYTES);
    struct reader crc_reader = reader_of(bytes_of(copy.data + checksummed.len, CRC_BYTES));
    uint32_t magic = reader_le32(&reader);
    uint32_t stored_page = reader_le32(&reader);
    if (magic != RECORD_MAGIC || stored_page != page)
        return 0;
    if (reader_le32(&crc_reader) != crc_with_incarnation(incarnation, checksummed))
        return 0;

    uint64_t number = reader_le64(&reader);
    if (number > RECORD_NUMBER_MAX)
        return 0;

    for (uint32_t i = 0; rows != NULL && i < PAGE_SLOTS; i++) {
        rows[i].term = reader_le64(&reader);
        rows[i].vote = reader_le64(&reader);
        rows[i].last_index = reader_le64(&reader);
        rows[i].last_term = reader_le64(&reader);
    }
    return number;
}

static void pad_with_zeros(struct buf *buf, size_t len)
{
    assert(buf->len <= len);
    size_t more = len - buf->len;
    memset(buf_extend(buf, more), 0, more);
}

/* Writes the header of a new promise file to `buf`, which must be empty. */
static void encode_head(struct buf *buf, const struct store_identity *identity)
{
    buf_append(buf, HEAD_MAGIC, HEAD_MAGIC_BYTES);
    buf_put_le32(buf, FILE_VERSION);
    buf_put_le32(buf, identity->slot_count);
    buf_put_le64(buf, identity->incarnation);
    buf_put_le32(buf, crc32c(buf_bytes(buf)));
    pad_with_zeros(buf, HEAD_BYTES);
}

struct promise_head {
    uint32_t slot_count;
    uint64_t incarnation;
};

/* Decodes and verifies the header, and checks that the file is long enough for all its pages. */
static enum err decode_head(struct bytes file, struct promise_head *ret, struct why *why)
{
    struct reader reader = reader_of(file);
    struct bytes magic = reader_bytes(&reader, HEAD_MAGIC_BYTES);
    uint32_t version = reader_le32(&reader);
    ret->slot_count = reader_le32(&reader);
    ret->incarnation = reader_le64(&reader);
    struct bytes checksummed = bytes_of(file.data, (size_t)(reader.at - file.data));
    uint32_t crc = reader_le32(&reader);

    if (reader.failed || !bytes_is_equal(magic, bytes_of(HEAD_MAGIC, HEAD_MAGIC_BYTES)) || crc != crc32c(checksummed))
        return why_set(why, ERR_LOG_TOO_SHORT, "the header of the promise file is damaged; " STORE_RESYNC_TEXT);
    if (version != FILE_VERSION)
        return why_set(why, ERR_WRONG_FORMAT,
                       "the promise file has format %u, this version knows %d: run the version "
                       "that wrote it",
                       version, FILE_VERSION);

    bool is_count_valid = ret->slot_count > 0 && ret->slot_count <= SLOTS_MAX;
    /* The file must reach the offset at which one more page would begin. */
    bool has_all_pages = is_count_valid && file.len >= copy_offset(pages_of(ret->slot_count), 0);
    if (!has_all_pages)
        return why_set(why, ERR_LOG_TOO_SHORT, "the promise file is truncated to %zu bytes; " STORE_RESYNC_TEXT,
                       file.len);
    return OK;
}

static enum err check_head(const struct promise_head *head, const struct store_identity *identity, struct why *why)
{
    if (head->incarnation == identity->incarnation && head->slot_count == identity->slot_count)
        return OK;
    return why_set(why, ERR_WRONG_IDENTITY,
                   "the promise file belongs to another data directory "
                   "(incarnation %016" PRIx64 "): restore the file of this one",
                   head->incarnation);
}

enum err promise_create(struct engine *engine, const struct store_identity *identity, struct why *why)
{
    struct promise_row rows[PAGE_SLOTS] = {0};
    struct buf file = BUF_INIT;
    encode_head(&file, identity);

    /* The first copy of each page gets record 1, which promises nothing. The other two copies are zeros. */
    for (uint32_t page = 0; page < pages_of(identity->slot_count); page++) {
        encode_record(&file, identity->incarnation, page, 1, rows);
        pad_with_zeros(&file, copy_offset(page + 1, 0));
    }

    enum err err = engine->ops->replace_promise(engine, buf_bytes(&file), why);
    buf_done(&file);
    return err;
}

/* Loads the rows of a page from the newest valid record of its three copies. */
static enum err load_page(struct promise *promise, struct bytes file, uint32_t page_index, struct why *why)
{
    struct page *page = &promise->pages[page_index];
    for (uint32_t copy = 0; copy < COPIES; copy++) {
        struct bytes bytes = bytes_of(file.data + copy_offset(page_index, copy), COPY_BYTES);
        page->record_numbers[copy] = decode_record(bytes, promise->incarnation, page_index, /* rows */ NULL);
        if (page->record_numbers[copy] > page->record_numbers[page->newest_copy])
            page->newest_copy = (uint8_t)copy;
    }
    if (page->record_numbers[page->newest_copy] == 0) /* all three records are invalid */
        return why_set(why, ERR_LOG_TOO_SHORT, "the promise file is damaged for slots %u to %u; " STORE_RESYNC_TEXT,
                       page_index * PAGE_SLOTS, page_index * PAGE_SLOTS + PAGE_SLOTS - 1);

    /* The loop has read only the numbers. Now read the rows of the newest record. */
    (void)decode_record(bytes_of(file.data + copy_offset(page_index, page->newest_copy), COPY_BYTES),
                        promise->incarnation, page_index, &promise->rows[page_index * PAGE_SLOTS]);

    /* The record counts as synced, because load_file syncs the file before anything is written. */
    page->synced_copy = page->newest_copy;
    return OK;
}

/* Reads the cover from the file's header. Returns zeros if it was never written, or a power cut has torn it. */
static struct promise_cover decode_cover(struct bytes file, uint64_t incarnation)
{
    struct promise_cover cover;
    struct reader reader = reader_of(bytes_of(file.data + COVER_AT, COVER_BYTES + CRC_BYTES));
    cover.boot_id = reader_le64(&reader);
    cover.file_offset = reader_le64(&reader);
    cover.was_behind = reader_u8(&reader) != 0;

    uint32_t crc = crc_with_incarnation(incarnation, bytes_of(file.data + COVER_AT, COVER_BYTES));
    return reader_le32(&reader) == crc ? cover : (struct promise_cover){0};
}

struct promise_cover promise_get_cover(const struct promise *promise)
{
    return promise->cover;
}

enum err promise_write_cover(struct promise *promise, struct promise_cover cover, struct why *why)
{
    struct buf buf = BUF_INIT;
    buf_put_le64(&buf, cover.boot_id);
    buf_put_le64(&buf, cover.file_offset);
    buf_put_u8(&buf, cover.was_behind);
    buf_put_le32(&buf, crc_with_incarnation(promise->incarnation, buf_bytes(&buf)));

    promise->cover = cover;
    enum err err = promise->engine->ops->write_promise(promise->engine, buf_bytes(&buf), COVER_AT, why);
    buf_done(&buf);
    return err;
}

/* Reads the number of the last synced batch from the file's header. Returns 0 if it was never written, or a power
 * cut has torn it. */
static uint64_t decode_synced_batch(struct bytes file, uint64_t incarnation)
{
    struct reader reader = reader_of(bytes_of(file.data + SYNCED_BATCH_AT, SYNCED_BATCH_BYTES + CRC_BYTES));
    uint64_t number = reader_le64(&reader);
    uint32_t crc = crc_with_incarnation(incarnation, bytes_of(file.data + SYNCED_BATCH_AT, SYNCED_BATCH_BYTES));
    return reader_le32(&reader) == crc ? number : 0;
}

uint64_t promise_get_synced_batch(struct promise *promise)
{
    mutex_lock(&promise->lock);
    uint64_t number = promise->synced_batch;
    mutex_unlock(&promise->lock);
    return number;
}

enum err promise_write_synced_batch(struct promise *promise, uint64_t number, struct why *why)
{
    struct engine *engine = promise->engine;
    struct buf *encoded = &promise->write_buffer;
    mutex_lock(&promise->lock);
    promise->synced_batch = MAX(number, promise->synced_batch); /* another thread may have synced a later batch */
    promise->has_unsynced_writes = true;

    buf_clear(encoded);
    buf_put_le64(encoded, promise->synced_batch);
    buf_put_le32(encoded, crc_with_incarnation(promise->incarnation, buf_bytes(encoded)));
    enum err err = engine->ops->write_promise(engine, buf_bytes(encoded), SYNCED_BATCH_AT, why);
    mutex_unlock(&promise->lock);
    return err;
}

/* Takes over the header's values, and allocates the rows and pages for its number of slots. */
static void allocate_pages(struct promise *promise, const struct promise_head *head)
{
    promise->incarnation = head->incarnation;
    promise->slot_count = head->slot_count;
    promise->pages_count = pages_of(head->slot_count);
    promise->rows = alloc_array(promise->pages_count * PAGE_SLOTS, sizeof(*promise->rows));
    promise->pages = alloc_array(promise->pages_count, sizeof(*promise->pages));
}

/* Loads the promise file into *promise. Unless identity is NULL, checks that the file belongs to that data
 * directory. */
static enum err load_file(struct promise *promise, const struct store_identity *identity, struct why *why)
{
    enum { FILE_MAX_BYTES = HEAD_BYTES + SLOTS_MAX / PAGE_SLOTS * COPIES * COPY_BYTES };
    struct engine *engine = promise->engine;
    struct buf file = BUF_INIT;
    struct promise_head head;

    enum err err = engine->ops->open_promise(engine, FILE_MAX_BYTES, &file, why);
    if (err == OK)
        err = decode_head(buf_bytes(&file), &head, why);
    if (err == OK && identity != NULL)
        err = check_head(&head, identity, why);

    if (err == OK) {
        allocate_pages(promise, &head);
        promise->cover = decode_cover(buf_bytes(&file), head.incarnation);
        promise->synced_batch = decode_synced_batch(buf_bytes(&file), head.incarnation);
    }
    for (uint32_t i = 0; err == OK && i < promise->pages_count; i++)
        err = load_page(promise, buf_bytes(&file), i, why);

    /* If the previous process was killed, its newest records may not have reached the disk yet. Sync them before
     * write_page overwrites an older record, which may be the only durable one. */
    if (err == OK)
        err = engine->ops->sync_promise(engine, why);
    buf_done(&file);
    return err;
}

enum err promise_open(struct engine *engine, const struct store_identity *identity, struct promise **ret_promise,
                      struct why *why)
{
    struct promise *promise = alloc_zero(sizeof(*promise));
    mutex_init(&promise->lock);
    promise->engine = engine;

    enum err err = load_file(promise, identity, why);
    if (err != OK) {
        promise_close(promise);
        return err;
    }

    *ret_promise = promise;
    return OK;
}

bool promise_is_empty(const struct promise *promise)
{
    static const struct promise_row nothing;
    for (uint32_t slot = 0; slot < promise->slot_count; slot++)
        if (memcmp(&promise->rows[slot], &nothing, sizeof(nothing)) != 0)
            return false;
    return true;
}

void promise_close(struct promise *promise)
{
    if (promise == NULL)
        return;

    free(promise->rows);
    free(promise->pages);
    buf_done(&promise->write_buffer);
    mutex_done(&promise->lock);
    free(promise);
}

void promise_get(const struct promise *promise, uint32_t slot, struct promise_row *ret)
{
    /* The cast removes const only to take the lock. */
    struct mutex *lock = &((struct promise *)(uintptr_t)promise)->lock;
    assert(slot < promise->slot_count);
    mutex_lock(lock);
    *ret = promise->rows[slot];
    mutex_unlock(lock);
}

static bool is_same_promise(const struct promise_row *a, const struct promise_row *b)
{
    return a->term == b->term && a->vote == b->vote && a->last_index == b->last_index && a->last_term == b->last_term;
}

void promise_set(struct promise *promise, uint32_t slot, const struct promise_row *row)
{
    assert(slot < promise->slot_count);
    mutex_lock(&promise->lock);
    struct promise_row *old = &promise->rows[slot];
    if (!is_same_promise(old, row)) {
        *old = *row;
        promise->pages[slot / PAGE_SLOTS].is_dirty = true;
        promise->has_dirty_pages = true;
    }
    mutex_unlock(&promise->lock);
}

bool promise_is_dirty(const struct promise *promise)
{
    /* The cast removes const only to take the lock. */
    struct mutex *lock = &((struct promise *)(uintptr_t)promise)->lock;
    mutex_lock(lock);
    bool is_dirty = promise->has_dirty_pages;
    mutex_unlock(lock);
    return is_dirty;
}

/* Writes the rows of a page as a new record, without a sync. The caller holds the lock. */
static enum err write_page(struct promise *promise, uint32_t page_index, struct why *why)
{
    struct page *page = &promise->pages[page_index];

    uint8_t copy = 0;
    while (copy == page->newest_copy || copy == page->synced_copy)
        copy++;
    assert(copy < COPIES); /* at most two of the three were skipped */

    uint64_t record_number = page->record_numbers[page->newest_copy] + 1;
    if (record_number > RECORD_NUMBER_MAX) /* decode_record would reject the record */
        return why_set(why, ERR_CORRUPT, "the promise file has an invalid number; " STORE_RESYNC_TEXT);

    buf_clear(&promise->write_buffer);
    encode_record(&promise->write_buffer, promise->incarnation, page_index, record_number,
                  &promise->rows[page_index * PAGE_SLOTS]);
    FAILPOINT("promise.page");
    enum err err = promise->engine->ops->write_promise(promise->engine, buf_bytes(&promise->write_buffer),
                                                       copy_offset(page_index, copy), why);
    if (err != OK)
        return err;

    page->record_numbers[copy] = record_number;
    page->newest_copy = copy;
    page->is_dirty = false;
    promise->has_unsynced_writes = true;
    return OK;
}

enum err promise_write(struct promise *promise, struct why *why)
{
    enum err err = OK;
    mutex_lock(&promise->lock);
    for (uint32_t i = 0; promise->has_dirty_pages && err == OK && i < promise->pages_count; i++)
        if (promise->pages[i].is_dirty)
            err = write_page(promise, i, why);
    if (err == OK)
        promise->has_dirty_pages = false;
    mutex_unlock(&promise->lock);
    return err;
}

enum err promise_sync(struct promise *promise, struct why *why)
{
    /* Copy the state of the pages, to know afterwards which records the sync has covered. */
    mutex_lock(&promise->lock);
    bool needs_sync = promise->has_unsynced_writes;
    promise->has_unsynced_writes = false;
    struct page *before = needs_sync ? alloc_copy(promise->pages, promise->pages_count * sizeof(*before)) : NULL;
    mutex_unlock(&promise->lock);
    if (!needs_sync)
        return OK;

    enum err err = promise->engine->ops->sync_promise(promise->engine, why);

    /* The record that was the newest of its page before the sync is now durable. Make its copy the synced_copy, which
     * write_page never overwrites. But the lock was released during the sync, so another thread may have put a new,
     * unsynced record there. In that case the old synced_copy still has a durable record, and stays. */
    mutex_lock(&promise->lock);
    for (uint32_t i = 0; err == OK && i < promise->pages_count; i++) {
        uint8_t copy = before[i].newest_copy;
        bool is_unchanged = promise->pages[i].record_numbers[copy] == before[i].record_numbers[copy];
        if (is_unchanged)
            promise->pages[i].synced_copy = copy;
    }
    mutex_unlock(&promise->lock);
    free(before);
    return err;
}
