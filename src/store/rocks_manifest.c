/* SPDX-License-Identifier: Apache-2.0 */
/* The MANIFEST has the first and the last key of each table. A key ends with a sequence number and a type. If a
 * compaction of RocksDB 9.10 or 9.11 begins a table within a range tombstone, the first key can get the type 26, which
 * RocksDB 7.8 refuses (RocksDB's issue 14101).
 *
 * That type only makes the key sort before all rows with the same name and sequence number. The type of a range
 * tombstone does that too, because higher types sort first, and all rows of Lethe have lower ones. RocksDB 7.8 gives
 * such a table that type. So this file puts it in, and no table has to be rewritten. */
#include "store/rocks_manifest.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "store/internal.h"
#include "store/rocks_records.h"
#include "sys/file.h"
#include "sys/log.h"

enum { TYPE_RANGE_TOMBSTONE = 15, TYPE_UNPORTABLE = 26, KEY_END_BYTES = 8 /* u8 type, le56 sequence number */ };

/* A record is a sequence of tags, each with its values (RocksDB's db/version_edit.cc). These are the tags that can come
 * before a table. */
enum tag {
    TAG_LOG_NUMBER = 2,
    TAG_NEXT_FILE_NUMBER = 3,
    TAG_LAST_SEQUENCE = 4,
    TAG_REMOVED_TABLE = 6,
    TAG_PREVIOUS_LOG_NUMBER = 9,
    TAG_MIN_LOG_NUMBER = 10,
    TAG_TABLE = 103,
    TAG_MAX_COLUMN_FAMILY = 203
};
enum { LAST_FIELD_OF_TABLE = 1 };

static void skip_numbers(struct reader *reader, int count)
{
    while (count-- > 0)
        (void)reader_varint(reader);
}

/* Reads the values of TAG_TABLE, and returns the first key. */
static struct bytes read_table(struct reader *reader)
{
    skip_numbers(reader, 3); /* level, file number, size */
    struct bytes first_key = reader_block(reader);
    (void)reader_block(reader); /* last key */
    skip_numbers(reader, 2);    /* lowest and highest sequence number */
    while (reader_varint(reader) != LAST_FIELD_OF_TABLE && !reader->failed)
        (void)reader_block(reader);
    return first_key;
}

/* Returns whether it has changed the record. */
static bool replace_types(struct buf *record)
{
    bool is_changed = false;
    for (struct reader reader = reader_of(buf_bytes(record)); !reader.failed;) {
        switch (reader_varint(&reader)) {
        case TAG_LOG_NUMBER:
        case TAG_NEXT_FILE_NUMBER:
        case TAG_LAST_SEQUENCE:
        case TAG_PREVIOUS_LOG_NUMBER:
        case TAG_MIN_LOG_NUMBER:
        case TAG_MAX_COLUMN_FAMILY:
            skip_numbers(&reader, 1);
            break;
        case TAG_REMOVED_TABLE:
            skip_numbers(&reader, 2);
            break;
        case TAG_TABLE: {
            struct bytes key = read_table(&reader);
            if (!reader.failed && key.len >= KEY_END_BYTES && key.data[key.len - KEY_END_BYTES] == TYPE_UNPORTABLE) {
                record->data[key.data + key.len - KEY_END_BYTES - record->data] = TYPE_RANGE_TOMBSTONE;
                is_changed = true;
            }
            break;
        }
        default:
            return is_changed;
        }
    }
    return is_changed;
}

/* Sets *ret_file to the new contents of the MANIFEST, unless it needs no change. A record that is damaged or
 * unfinished stays as it is, and so does all after it. */
static enum err make_contents(const char *path, struct buf *ret_file, struct why *why)
{
    enum { MANIFEST_MAX_BYTES = 1 << 30 };
    struct rocks_records reader = {.record = BUF_INIT};
    enum err err = file_open(path, O_RDONLY, 0, &reader.fd, why);
    if (err != OK)
        return err;

    for (uint64_t offset = 0; err == OK; offset = reader.offset) {
        err = rocks_records_read(&reader, why);
        if (err != OK || !replace_types(&reader.record))
            continue;
        if (ret_file->len == 0)
            err = file_read(path, MANIFEST_MAX_BYTES, ret_file, why);
        if (err == OK)
            rocks_records_replace(ret_file, offset, buf_bytes(&reader.record));
    }

    buf_done(&reader.record);
    (void)close(reader.fd);
    return err == ERR_NOT_FOUND ? OK : err;
}

/* Like file_write_atomic, but with another temporary name. */
static enum err replace_file(const char *db_dir, const char *path, struct bytes contents, struct why *why)
{
    int fd;
    char *temporary = store_path_in(db_dir, ROCKS_MANIFEST_TEMPORARY);
    enum err err = file_open(temporary, O_WRONLY | O_CREAT | O_TRUNC, 0644, &fd, why);
    if (err == OK) {
        err = file_pwrite(fd, contents, /* offset */ 0, why);
        if (err == OK)
            err = file_sync_data(fd, why);
        (void)close(fd);
    }

    if (err == OK)
        err = file_rename(temporary, path, why);
    if (err != OK)
        (void)unlink(temporary);
    free(temporary);
    return err == OK ? file_sync_dir(db_dir, why) : err;
}

/* Returns the path of the MANIFEST, which the caller frees. NULL: there is none, and RocksDB will say why. */
static char *find_manifest(const char *db_dir)
{
    enum { CURRENT_MAX_BYTES = 64 };
    static const char prefix[] = "MANIFEST-";
    struct buf name = BUF_INIT;
    char *ret = NULL, *current = store_path_in(db_dir, "CURRENT");
    if (file_read(current, CURRENT_MAX_BYTES, &name, NULL) == OK &&
        strncmp(buf_string(&name), prefix, strlen(prefix)) == 0) {
        name.len = strlen(prefix) + strspn(buf_string(&name) + strlen(prefix), "0123456789");
        ret = store_path_in(db_dir, buf_string(&name));
    }
    free(current);
    buf_done(&name);
    return ret;
}

void rocks_make_manifest_portable(const char *dir)
{
    int lock_fd = -1; /* a copy of a data directory may have no lock file */
    if (store_lock(dir, &lock_fd, NULL) == ERR_LOCKED)
        return;

    struct why why = {0};
    struct buf contents = BUF_INIT;
    char *db_dir = store_path_in(dir, "db"), *path = find_manifest(db_dir);
    enum err err = path == NULL ? OK : make_contents(path, &contents, &why);
    if (err == OK && contents.len > 0)
        err = replace_file(db_dir, path, buf_bytes(&contents), &why);
    if (err != OK)
        log_warn("store", "cannot prepare the MANIFEST for older versions of RocksDB", "detail=%s",
                 LOG_QUOTED(why.text));

    buf_done(&contents);
    free(path);
    free(db_dir);
    if (lock_fd >= 0)
        (void)close(lock_fd);
}
