/* SPDX-License-Identifier: Apache-2.0 */
/* The files of RocksDB's write-ahead log, db/NUMBER.log, while the database is closed. Only rocks_wal_bytes may also be
 * called while it is open.
 *
 * RocksDB's wiki describes the format, in "Write Ahead Log File Format". A file is a sequence of blocks. Each batch is one
 * record, which is divided into fragments so that none crosses the end of a block. RocksDB verifies their checksums; this
 * file only finds where a batch ends. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "store/internal.h"
#include "store/rocks.h"
#include "sys/file.h"

enum {
    BLOCK_BYTES = 32768,
    HEADER_BYTES = 7 /* of a fragment: le32 checksum, le16 length, u8 enum fragment_type */
};

enum fragment_type { FRAGMENT_WHOLE = 1, FRAGMENT_FIRST, FRAGMENT_MIDDLE, FRAGMENT_LAST };

static int compare_numbers(const void *a, const void *b)
{
    unsigned long long left = strtoull(*(char *const *)a, NULL, 10), right = strtoull(*(char *const *)b, NULL, 10);
    return (left > right) - (left < right);
}

/* Lists the paths of the files, oldest first. */
static enum err list_files(const char *db_path, struct file_names *ret, struct why *why)
{
    enum err err = file_list(db_path, ret, why);
    if (err != OK)
        return err;

    if (ret->count > 0)
        qsort(ret->items, ret->count, sizeof(*ret->items), compare_numbers);

    size_t count = 0;
    for (size_t i = 0; i < ret->count; i++) {
        char *name = ret->items[i];
        size_t digits = strspn(name, "0123456789");
        if (digits > 0 && strcmp(name + digits, ".log") == 0)
            ret->items[count++] = store_path_in(db_path, name);
        free(name);
    }
    ret->count = count;
    return OK;
}

uint64_t rocks_wal_bytes(const struct rocks *rocks)
{
    struct file_names files = {0};
    if (list_files(rocks->path, &files, NULL) != OK)
        return 0;

    uint64_t sum = 0;
    for (size_t i = 0; i < files.count; i++) {
        uint64_t bytes;
        if (file_size(files.items[i], &bytes, NULL) == OK) /* the file may have been removed meanwhile */
            sum += bytes;
    }
    file_names_done(&files);
    return sum;
}

/* ---- a start on a nearly full disk -------------------------------------------------------------- */

static enum err sync_file(const char *path, struct why *why)
{
    int fd;
    enum err err = file_open(path, O_RDONLY, 0, &fd, why);
    if (err != OK)
        return err;

    err = file_sync_data(fd, why);
    (void)close(fd);
    return err;
}

enum err rocks_prepare_recovery(struct rocks *rocks, struct why *why)
{
    /* When RocksDB opens a database, it writes the rows of the write-ahead log to tables. With their indexes and
     * filters, these can be larger than the log. */
    if (rocks_has_space(rocks, 2 * rocks_wal_bytes(rocks)))
        return OK;

    /* The rows must stay in the old files. RocksDB syncs only the files that it has written itself, so a power cut
     * could lose the end of an old file and keep later batches that were synced. */
    struct file_names files = {0};
    enum err err = list_files(rocks->path, &files, why);
    for (size_t i = 0; err == OK && i < files.count; i++)
        err = sync_file(files.items[i], why);
    file_names_done(&files);
    return err == OK ? rocks_options_keep_wal(&rocks->options, why) : err;
}

/* ---- what follows a batch ----------------------------------------------------------------------- */

/* Reads the records of one file, from its beginning. */
struct wal_reader {
    int fd;
    uint64_t offset;   /* of the next fragment */
    struct buf record; /* the last one that was read */
};

/* Appends the next fragment to reader->record. Errors: ERR_NOT_FOUND  no whole fragment follows; and as file_pread */
static enum err read_fragment(struct wal_reader *reader, enum fragment_type *ret_type, struct why *why)
{
    /* The end of a block is padding if no header fits there. */
    uint64_t left_in_block = BLOCK_BYTES - reader->offset % BLOCK_BYTES;
    if (left_in_block < HEADER_BYTES) {
        reader->offset += left_in_block;
        left_in_block = BLOCK_BYTES;
    }

    uint8_t header[HEADER_BYTES];
    size_t got;
    enum err err = file_pread(reader->fd, header, sizeof(header), reader->offset, &got, why);
    if (err != OK)
        return err;
    if (got < sizeof(header))
        return ERR_NOT_FOUND;

    size_t len = header[4] | (size_t)header[5] << 8;
    *ret_type = header[6];
    if (*ret_type < FRAGMENT_WHOLE || *ret_type > FRAGMENT_LAST || HEADER_BYTES + len > left_in_block)
        return ERR_NOT_FOUND;

    err = file_pread(reader->fd, buf_extend(&reader->record, len), len, reader->offset + HEADER_BYTES, &got, why);
    reader->offset += HEADER_BYTES + len;
    return err == OK && got < len ? ERR_NOT_FOUND : err;
}

/* Errors: as read_fragment */
static enum err read_record(struct wal_reader *reader, struct why *why)
{
    buf_clear(&reader->record);
    for (;;) {
        enum fragment_type type;
        enum err err = read_fragment(reader, &type, why);
        if (err != OK || type == FRAGMENT_WHOLE || type == FRAGMENT_LAST)
            return err;
    }
}

/* The beginning of a file that has only batches up to a number. */
struct wal_prefix {
    uint64_t bytes;
    bool has_batch;
};

static enum err find_prefix(int fd, uint64_t last_batch, struct wal_prefix *ret, struct why *why)
{
    struct wal_reader reader = {.fd = fd, .record = BUF_INIT};
    enum err err;
    *ret = (struct wal_prefix){0};
    while ((err = read_record(&reader, why)) == OK) {
        /* RocksDB writes a record without a marker when it opens a database. */
        uint64_t number = rocks_batch_number(buf_bytes(&reader.record));
        if (number > last_batch)
            break;

        ret->bytes = reader.offset;
        ret->has_batch |= number != 0;
        if (number == last_batch)
            break;
    }
    buf_done(&reader.record);
    return err == ERR_NOT_FOUND ? OK : err;
}

static enum err truncate_file(int fd, const char *path, uint64_t bytes, struct why *why)
{
    if (ftruncate(fd, (off_t)bytes) != 0)
        return why_set(why, ERR_DISK_FAILED, "cannot truncate '%s': %s", path, strerror(errno));
    return file_sync_data(fd, why);
}

/* Finds the prefix of one file. Sets *ret_has_rest to whether bytes follow it, and with `cuts` removes them. */
static enum err examine_file(const char *path, uint64_t last_batch, bool cuts, struct wal_prefix *ret_prefix,
                             bool *ret_has_rest, struct why *why)
{
    int fd;
    uint64_t bytes;
    enum err err = file_size(path, &bytes, why);
    if (err == OK)
        err = file_open(path, cuts ? O_RDWR : O_RDONLY, 0, &fd, why);
    if (err != OK)
        return err;

    err = find_prefix(fd, last_batch, ret_prefix, why);
    *ret_has_rest = ret_prefix->bytes < bytes;
    if (err == OK && cuts && *ret_has_rest)
        err = truncate_file(fd, path, ret_prefix->bytes, why);
    (void)close(fd);
    return err;
}

enum err rocks_examine_wal(struct engine *engine, uint64_t last_batch, bool cuts, bool *ret_is_intact, struct why *why)
{
    struct file_names files = {0};
    enum err err = list_files(rocks_of(engine)->path, &files, why);

    /* RocksDB always has a file for the next batch, so someone else has removed it if there is none. */
    *ret_is_intact = files.count > 0;

    /* Go back from the newest file to the first one with a batch that stays. In this order, a crash between two cuts
     * only shortens the log. Older files are left alone: they may end with batches that an earlier start has skipped. */
    struct wal_prefix prefix = {0};
    for (size_t i = files.count; err == OK && i > 0 && !prefix.has_batch; i--) {
        bool has_rest = false;
        err = examine_file(files.items[i - 1], last_batch, cuts, &prefix, &has_rest, why);
        *ret_is_intact &= !has_rest;
    }
    file_names_done(&files);
    return err;
}
