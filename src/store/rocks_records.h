/* SPDX-License-Identifier: Apache-2.0 */
/* The files of RocksDB that consist of records: those of the write-ahead log, and the MANIFEST. Thread: any.
 *
 * RocksDB's wiki describes the format, in "Write Ahead Log File Format". A file is a sequence of blocks. Each record is
 * divided into fragments so that none crosses the end of a block. */
#ifndef STORE_ROCKS_RECORDS_H
#define STORE_ROCKS_RECORDS_H

#include "base/buf.h"
#include "base/why.h"

enum {
    RECORDS_BLOCK_BYTES = 32768,
    RECORDS_HEADER_BYTES = 7 /* of a fragment: le32 checksum, le16 length, u8 type */
};

/* Reads the records of one file, from its beginning. */
struct rocks_records {
    int fd;
    uint64_t offset;   /* of the next fragment */
    struct buf record; /* the last one that was read */
    bool is_at_end;    /* a read has met the end of the file */
};

/* Reads the next record into reader->record. Errors: ERR_NOT_FOUND if no intact one follows, and as in sys/file.h */
MUST_USE enum err rocks_records_read(struct rocks_records *reader, struct why *why);

/* Replaces a record in `file`, the contents of a file, with one of the same length. It was read from `offset`. */
void rocks_records_replace(struct buf *file, uint64_t offset, struct bytes record);

#endif
