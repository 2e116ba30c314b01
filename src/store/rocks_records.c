/* SPDX-License-Identifier: Apache-2.0 */
/* Reads and replaces records (rocks_records.h). */
#include "store/rocks_records.h"

#include <string.h>

#include "base/crc.h"
#include "sys/file.h"

enum fragment_type { FRAGMENT_WHOLE = 1, FRAGMENT_FIRST, FRAGMENT_MIDDLE, FRAGMENT_LAST };

/* The end of a block is padding if no header fits there. */
static uint64_t skip_padding(uint64_t offset)
{
    uint64_t left_in_block = RECORDS_BLOCK_BYTES - offset % RECORDS_BLOCK_BYTES;
    return left_in_block < RECORDS_HEADER_BYTES ? offset + left_in_block : offset;
}

/* Returns the checksum in the header of a fragment: a CRC32C, which RocksDB rotates and offsets. */
static uint32_t checksum_of(uint8_t type, struct bytes contents)
{
    uint32_t crc = crc32c_more(crc32c(bytes_of(&type, 1)), contents);
    return (crc >> 15 | crc << 17) + UINT32_C(0xa282ead8);
}

/* Appends the next fragment to reader->record. *ret_type says which part of its record it is. Returns ERR_NOT_FOUND if
 * no intact fragment follows. */
static enum err read_fragment(struct rocks_records *reader, enum fragment_type *ret_type, struct why *why)
{
    reader->offset = skip_padding(reader->offset);
    uint64_t left_in_block = RECORDS_BLOCK_BYTES - reader->offset % RECORDS_BLOCK_BYTES;

    uint8_t raw[RECORDS_HEADER_BYTES];
    size_t got;
    enum err err = file_pread(reader->fd, raw, sizeof(raw), reader->offset, &got, why);
    if (err != OK)
        return err;

    reader->is_at_end = got < sizeof(raw);
    struct reader header = reader_of(bytes_of(raw, got));
    uint32_t checksum = reader_le32(&header);
    size_t len = reader_le16(&header);
    uint8_t type = reader_u8(&header);
    bool is_known_type = type >= FRAGMENT_WHOLE && type <= FRAGMENT_LAST;
    bool fits_block = RECORDS_HEADER_BYTES + len <= left_in_block;
    if (header.failed || !is_known_type || !fits_block)
        return ERR_NOT_FOUND;

    uint8_t contents[RECORDS_BLOCK_BYTES];
    err = file_pread(reader->fd, contents, len, reader->offset + RECORDS_HEADER_BYTES, &got, why);
    if (err != OK)
        return err;
    reader->is_at_end = got < len;
    if (reader->is_at_end || checksum != checksum_of(type, bytes_of(contents, len)))
        return ERR_NOT_FOUND;

    buf_append(&reader->record, contents, len);
    reader->offset += RECORDS_HEADER_BYTES + len;
    *ret_type = type;
    return OK;
}

enum err rocks_records_read(struct rocks_records *reader, struct why *why)
{
    buf_clear(&reader->record);
    for (bool is_first = true;; is_first = false) {
        enum fragment_type type;
        enum err err = read_fragment(reader, &type, why);
        if (err != OK)
            return err;
        if (is_first != (type == FRAGMENT_WHOLE || type == FRAGMENT_FIRST))
            return ERR_NOT_FOUND;
        if (type == FRAGMENT_WHOLE || type == FRAGMENT_LAST)
            return OK;
    }
}

void rocks_records_replace(struct buf *file, uint64_t offset, struct bytes record)
{
    for (struct reader rest = reader_of(record); reader_left(&rest) > 0;) {
        offset = skip_padding(offset);
        assert(offset + RECORDS_HEADER_BYTES <= file->len);
        uint8_t *header = file->data + offset;
        struct bytes contents = reader_bytes(&rest, (size_t)header[4] | (size_t)header[5] << 8);
        offset += RECORDS_HEADER_BYTES + contents.len;
        assert(!rest.failed && offset <= file->len);

        uint32_t checksum = checksum_of(header[6], contents);
        for (size_t i = 0; i < sizeof(checksum); i++)
            header[i] = (uint8_t)(checksum >> 8 * i);
        memcpy(header + RECORDS_HEADER_BYTES, contents.data, contents.len);
    }
}
