/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the range tombstones of a table. RocksDB's C API does not show them, so this code parses the file itself.
 *
 * The format is RocksDB's BlockBasedTable in the version that rocks_options.c selects. The file ends with a footer,
 * which points to the metaindex block. If the table has range tombstones, that block points to the block that lists
 * them. Neither block is compressed, and their keys are stored whole.
 *
 * A handle is the offset and the size of a block, as two varints. */
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/hash.h"
#include "store/internal.h"
#include "store/rocks.h"
#include "sys/file.h"

enum {
    HANDLES_BYTES = 40, /* the handles of two blocks, with padding */
    FOOTER_BYTES = 1 + HANDLES_BYTES + 4 + 8,
    LE32_BYTES = 4,        /* of each number in the array at the end of a block */
    TRAILER_BYTES = 1 + 4, /* after each block: its compression and its checksum */
    KEY_SUFFIX_BYTES = 8   /* after each key: le64 sequence number << 8 | type */
};
static const uint64_t table_magic = UINT64_C(0x88e241b785f4cff7);

struct table_file {
    int fd;
    uint64_t bytes;
    struct buf buffer; /* the result of the last read */
};

/* Reads `len` bytes at `offset` into file->buffer. Returns ERR_CORRUPT if the file does not have them. */
static enum err read_at(struct table_file *file, uint64_t offset, uint64_t len, struct why *why)
{
    size_t got;
    if (len > file->bytes || offset > file->bytes - len)
        return ERR_CORRUPT;

    buf_clear(&file->buffer);
    enum err err = file_pread(file->fd, buf_extend(&file->buffer, len), len, offset, &got, why);
    return err == OK && got != len ? ERR_CORRUPT : err;
}

/* Reads and verifies the block that `handle` points to, and sets *ret_entries to a reader of its entries. That
 * reader is valid until the next read of the file. Returns ERR_CORRUPT, without setting `why`, if the block is
 * invalid. */
static enum err read_block(struct table_file *file, struct bytes handle, struct reader *ret_entries, struct why *why)
{
    struct reader handle_reader = reader_of(handle);
    uint64_t offset = reader_varint(&handle_reader);
    uint64_t len = reader_varint(&handle_reader);
    if (handle_reader.failed || len < LE32_BYTES || len > file->bytes) /* even an empty block has a le32 count */
        return ERR_CORRUPT;

    enum err err = read_at(file, offset, len + TRAILER_BYTES, why);
    if (err != OK)
        return err;

    /* The buffer now holds:
     *   the block (`len` bytes): entries | one le32 for each offset | le32 offsets_count
     *   the trailer:             u8 compression | le32 checksum (the low half of the block's hash)
     *
     * `end` reads the last three fields. The offsets are an index into the entries. Only their number is needed here,
     * to find where the entries end. */
    struct reader end = reader_of(bytes_of(file->buffer.data + len - LE32_BYTES, LE32_BYTES + TRAILER_BYTES));
    uint64_t offsets_count = reader_le32(&end);
    uint64_t array_bytes = LE32_BYTES * (offsets_count + 1); /* with the count itself */
    bool is_compressed = reader_u8(&end) != 0;
    bool is_intact = reader_le32(&end) == (uint32_t)hash64_of(bytes_of(file->buffer.data, len), /* seed */ 0);

    if (is_compressed || !is_intact || array_bytes > len)
        return ERR_CORRUPT;
    *ret_entries = reader_of(bytes_of(file->buffer.data, len - array_bytes));
    return OK;
}

/* Reads the next key and value of a block. Returns false at the end of the block, and after an error. reader_is_done
 * tells which. */
static bool next_entry(struct reader *entries, struct bytes *ret_key, struct bytes *ret_value)
{
    if (entries->failed || reader_left(entries) == 0)
        return false;

    uint64_t shared_len = reader_varint(entries);
    uint64_t key_len = reader_varint(entries);
    uint64_t value_len = reader_varint(entries);
    *ret_key = reader_bytes(entries, key_len);
    *ret_value = reader_bytes(entries, value_len);

    /* The format lets a key omit the first shared_len bytes, which equal those of the key before it. These blocks
     * store whole keys, so any other length than 0 is an error. */
    entries->failed |= shared_len != 0;
    return !entries->failed;
}

/* Checks the footer, and reads the block that lists the table's other blocks by name. */
static enum err read_metaindex(struct table_file *file, struct reader *ret_entries, struct why *why)
{
    /* If the file is shorter than a footer, the offset wraps around, and read_at returns ERR_CORRUPT. */
    enum err err = read_at(file, file->bytes - FOOTER_BYTES, FOOTER_BYTES, why);
    if (err != OK)
        return err;

    struct reader footer = reader_of(buf_bytes(&file->buffer));
    uint8_t checksum_type = reader_u8(&footer);
    struct bytes handles = reader_bytes(&footer, HANDLES_BYTES);
    uint32_t format = reader_le32(&footer);
    if (checksum_type != ROCKS_XXH3_CHECKSUM || format != ROCKS_TABLE_FORMAT || reader_le64(&footer) != table_magic)
        return ERR_CORRUPT;

    /* The first of the two handles is that of the metaindex block. `handles` points into file->buffer, but
     * read_block parses the handle before it overwrites that buffer. */
    return read_block(file, handles, ret_entries, why);
}

/* Reads the block of range tombstones. Leaves *ret_entries empty if the table has none. */
static enum err read_tombstones(struct table_file *file, struct reader *ret_entries, struct why *why)
{
    /* Look the block up by its name in the metaindex block. *ret_entries serves as the reader of that list too, so it
     * is used up, and thus empty, if the name is not there. */
    struct bytes name, handle;
    enum err err = read_metaindex(file, ret_entries, why);
    if (err != OK)
        return err;

    while (next_entry(ret_entries, &name, &handle))
        if (bytes_is_equal(name, bytes_of_string("rocksdb.range_del")))
            return read_block(file, handle, ret_entries, why);
    return reader_is_done(ret_entries) ? OK : ERR_CORRUPT;
}

/* Calls `visit` for each entry of the block of range tombstones. The key of an entry is the start of the range,
 * followed by le64 (sequence number << 8 | type). Its value is the end of the range. */
static enum err visit_entries(struct reader *entries, rocks_tombstone_visitor *visit, void *arg)
{
    struct bytes key, end;
    while (next_entry(entries, &key, &end)) {
        if (key.len < KEY_SUFFIX_BYTES)
            return ERR_CORRUPT;
        struct reader parts = reader_of(key);
        struct bytes start = reader_bytes(&parts, key.len - KEY_SUFFIX_BYTES);
        visit(arg, start, end, reader_le64(&parts) >> 8);
    }
    return reader_is_done(entries) ? OK : ERR_CORRUPT;
}

enum err rocks_visit_range_tombstones(const char *path, uint64_t bytes, rocks_tombstone_visitor *visit, void *arg,
                                      struct why *why)
{
    struct table_file file = {.bytes = bytes, .buffer = BUF_INIT};
    struct reader entries;
    enum err err = file_open(path, O_RDONLY, /* mode */ 0, &file.fd, why);
    if (err != OK)
        return err;

    err = read_tombstones(&file, &entries, why);
    if (err == OK)
        err = visit_entries(&entries, visit, arg);

    close(file.fd);
    buf_done(&file.buffer);
    return err == ERR_CORRUPT ? why_set(why, err, "cannot read the range tombstones of '%s'", path) : err;
}
