/* SPDX-License-Identifier: Apache-2.0 */
/* Lists, measures, preallocates and truncates the files of RocksDB's write-ahead log, db/NUMBER.log. The database must
 * not be open for writing, except for rocks_wal_bytes and rocks_wal_preallocate.
 *
 * Each batch is one record (rocks_records.h).
 *
 * After a power cut, the unsynced part of the log can have *holes*: a file or its end is missing, or a page has zeros,
 * or even a block of a removed file. RocksDB reads past many of these, which gives a state that never existed. So it
 * must see the log only up to the first hole. That is the first place without an intact record that continues the
 * tables and the records before it.
 *
 * A file that ends within a record has no hole: a kill or a full disk leaves that too, and RocksDB drops the record. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/alloc.h"
#include "store/internal.h"
#include "store/rocks.h"
#include "store/rocks_records.h"
#include "sys/file.h"

static int compare_numbers(const void *a, const void *b)
{
    uint64_t left = strtoull(*(char *const *)a, NULL, 10), right = strtoull(*(char *const *)b, NULL, 10);
    return (left > right) - (left < right);
}

/* Lists the paths of the write-ahead log's files, oldest first. */
static enum err list_files(const char *db_path, struct file_names *ret, struct why *why)
{
    enum err err = file_list(db_path, ret, why);
    if (err != OK)
        return err;

    if (ret->count > 0)
        qsort(ret->items, ret->count, sizeof(*ret->items), compare_numbers);

    /* Keep only the names NUMBER.log, and turn them into paths. */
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
    if (list_files(rocks->db_dir, &files, NULL) != OK)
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

/* ---- space for the next writes ------------------------------------------------------------------ */

/* Updates rocks->wal. Listing the files is slow in a large database. But RocksDB begins a new file only with a new
 * memtable, and that changes the number of the super version. */
static void find_current_file(struct rocks *rocks)
{
    uint64_t super_version = rocks_property_sum(rocks, "rocksdb.current-super-version-number");
    if (rocks->wal.path != NULL && super_version == rocks->wal.super_version)
        return;

    struct file_names files = {0};
    char *path = NULL;
    if (list_files(rocks->db_dir, &files, NULL) == OK && files.count > 0)
        path = alloc_string(files.items[files.count - 1]);
    file_names_done(&files);

    if (path == NULL || rocks->wal.path == NULL || strcmp(path, rocks->wal.path) != 0)
        rocks->wal.allocated_to = 0;
    free(rocks->wal.path);
    rocks->wal.path = path;
    rocks->wal.super_version = super_version;
}

/* RocksDB's own preallocation (allow_fallocate) is no substitute: it allocates only when the last allocation is used
 * up, and does not tell how much is left. */
static enum err allocate(struct rocks *rocks, uint64_t bytes, uint64_t *ret_bytes, struct why *why)
{
    uint64_t size;
    *ret_bytes = 0;
    find_current_file(rocks);
    if (rocks->wal.path == NULL || file_size(rocks->wal.path, &size, NULL) != OK)
        return OK;

    /* Allocate twice as much as needed, so that most calls have nothing to do. */
    struct file_disk disk;
    enum err err = OK;
    bool needs_more = rocks->wal.allocated_to < size + bytes && file_disk_of(rocks->dir, &disk, NULL) == OK;
    if (needs_more && disk.free_bytes > STORE_START_FREE_BYTES) {
        uint64_t allocated_to = 0;
        err = file_allocate_ahead(rocks->wal.path, MIN(2 * bytes, disk.free_bytes - STORE_START_FREE_BYTES),
                                  &allocated_to, why);
        rocks->wal.allocated_to = MAX(rocks->wal.allocated_to, allocated_to);
    }
    rocks->wal.is_short = err == ERR_DISK_FULL || (needs_more && disk.free_bytes < STORE_START_FREE_BYTES + bytes);
    *ret_bytes = rocks->wal.allocated_to > size ? MIN(rocks->wal.allocated_to - size, bytes) : 0;
    return err == ERR_DISK_FULL ? err : OK; /* otherwise the file is gone, or the file system cannot do this */
}

enum err rocks_wal_preallocate(struct engine *engine, uint64_t bytes, uint64_t *ret_bytes, struct why *why)
{
    struct rocks *rocks = rocks_of(engine);
    mutex_lock(&rocks->write_lock);
    rocks->wal.wanted_bytes = bytes;
    enum err err = allocate(rocks, bytes, ret_bytes, why);
    mutex_unlock(&rocks->write_lock);
    return err;
}

void rocks_wal_follow_flush(struct rocks *rocks)
{
    uint64_t bytes;
    if (rocks->wal.wanted_bytes != 0) /* the next rocks_wal_preallocate reports a lack of space */
        (void)allocate(rocks, rocks->wal.wanted_bytes, &bytes, /* why */ NULL);
}

enum err rocks_wal_claim(struct rocks *rocks, uint64_t batch_bytes, struct why *why)
{
    enum { MARKERS_BYTES = 256 };
    uint64_t size,
        bytes = batch_bytes + RECORDS_HEADER_BYTES * (batch_bytes / (RECORDS_BLOCK_BYTES / 2)) + MARKERS_BYTES;
    if (!rocks->wal.is_short)
        return OK;

    find_current_file(rocks);
    if (rocks->wal.path == NULL || file_size(rocks->wal.path, &size, NULL) != OK ||
        size + bytes <= rocks->wal.allocated_to)
        return OK;
    enum err err = file_allocate_ahead(rocks->wal.path, bytes, &rocks->wal.allocated_to, why);
    return err == ERR_DISK_FULL ? err : OK;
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
     * filters, the tables can be larger than the log, so allow twice its size. */
    uint64_t wal_bytes = rocks_wal_bytes(rocks);
    if (rocks_has_space(rocks, 2 * wal_bytes))
        return OK;

    /* There is no space for these tables, so rocks_options_keep_wal tells RocksDB to keep the log files instead. The
     * previous process may have left their ends unsynced, and RocksDB will sync only its new files. So sync the old
     * ones now. Otherwise a power cut could lose old batches and keep newer ones. */
    struct file_names files = {0};
    enum err err = list_files(rocks->db_dir, &files, why);
    for (size_t i = 0; err == OK && i < files.count; i++)
        err = sync_file(files.items[i], why);
    file_names_done(&files);
    return err == OK ? rocks_options_keep_wal(&rocks->options, wal_bytes, why) : err;
}

/* ---- the first hole ----------------------------------------------------------------------------- */

/* How far the tables and the records read so far have brought the database. */
struct wal_position {
    uint64_t *last_batches; /* of each column family */
    uint64_t next_sequence; /* RocksDB's number for the next change */
};

/* Returns whether `record` is the one that follows *position, and if so advances that. */
static bool advance(struct wal_position *position, struct bytes record)
{
    struct reader header = reader_of(record);
    uint64_t sequence = reader_le64(&header);
    uint32_t changes = reader_le32(&header);
    if (header.failed)
        return false;

    /* Two kinds of records have no marker: an empty one that RocksDB may write when it opens a database, and those of
     * tools such as ldb. */
    uint64_t number = rocks_batch_number(record);
    bool is_empty = changes == 0 && reader_is_done(&header);
    bool follows = number == 0 && (is_empty || sequence == position->next_sequence);

    /* The column families are flushed at different times, so the tables of one may have this batch already. */
    for (enum rocks_column_family cf = 0; cf < ROCKS_COLUMN_FAMILIES; cf++) {
        if (number == position->last_batches[cf] + 1) {
            position->last_batches[cf] = number;
            follows = true;
        }
    }

    if (follows)
        position->next_sequence = MAX(position->next_sequence, sequence + changes);
    return follows;
}

/* Advances *position through the log file at `path`, and sets *ret_bytes to the offset at which that ends. */
static enum err measure_kept_prefix(const char *path, struct wal_position *position, uint64_t *ret_bytes,
                                    bool *ret_has_hole, struct why *why)
{
    struct rocks_records reader = {.record = BUF_INIT};
    enum err err = file_open(path, O_RDONLY, 0, &reader.fd, why);
    if (err != OK)
        return err;

    *ret_bytes = 0;
    while ((err = rocks_records_read(&reader, why)) == OK && advance(position, buf_bytes(&reader.record)))
        *ret_bytes = reader.offset;
    *ret_has_hole = !reader.is_at_end;

    buf_done(&reader.record);
    (void)close(reader.fd);
    return err == ERR_NOT_FOUND ? OK : err; /* ERR_NOT_FOUND: no intact record follows */
}

enum err rocks_plan_cut(struct rocks *rocks, struct rocks_wal_cut *ret, struct why *why)
{
    *ret = (struct rocks_wal_cut){0};
    enum err err = rocks_read_last_batches(rocks, ret->last_batches, why);
    if (err == OK)
        err = list_files(rocks->db_dir, &ret->files, why);
    if (err != OK)
        return err;

    /* A crash can leave older files, whose rows are all in tables. RocksDB ignores them. */
    uint64_t first_needed = rocks_property(rocks, "rocksdb.min-log-number-to-keep");
    struct wal_position position = {ret->last_batches, rocksdb_get_latest_sequence_number(rocks->db) + 1};
    ret->kept_bytes = alloc_array(ret->files.count + 1, sizeof(*ret->kept_bytes));

    /* Go on after a file that ends early. If that has lost a batch, no later record follows the position. */
    for (size_t i = 0; err == OK && i < ret->files.count; i++) {
        const char *path = ret->files.items[i];
        uint64_t file_bytes = 0;
        bool has_hole = false;
        err = file_size(path, &file_bytes, why);
        ret->kept_bytes[i] = file_bytes;
        if (err == OK && rocks_table_number(strrchr(path, '/')) >= first_needed)
            err = measure_kept_prefix(path, &position, &ret->kept_bytes[i], &has_hole, why);
        ret->has_hole |= has_hole;
        ret->removes_bytes |= ret->kept_bytes[i] < file_bytes;
    }
    return err;
}

void rocks_wal_cut_done(struct rocks_wal_cut *cut)
{
    file_names_done(&cut->files);
    free(cut->kept_bytes);
}

/* ---- making a cut ------------------------------------------------------------------------------- */

static enum err truncate_file(const char *path, uint64_t bytes, struct why *why)
{
    int fd;
    enum err err = file_open(path, O_RDWR, 0, &fd, why);
    if (err != OK)
        return err;

    if (ftruncate(fd, (off_t)bytes) != 0)
        err = why_set(why, ERR_DISK_FAILED, "cannot truncate '%s': %s", path, strerror(errno));
    else
        err = file_sync_data(fd, why);
    (void)close(fd);
    return err;
}

enum err rocks_make_cut(const struct rocks_wal_cut *cut, struct why *why)
{
    enum err err = OK;
    for (size_t i = 0; err == OK && i < cut->files.count; i++)
        err = truncate_file(cut->files.items[i], cut->kept_bytes[i], why);
    return err;
}

/* ---- reading without a cut ---------------------------------------------------------------------- */

/* Copies the first `bytes` of the file at `path` to the file `to`. */
static enum err copy_prefix(const char *path, uint64_t bytes, int to, struct why *why)
{
    int from;
    enum err err = file_open(path, O_RDONLY, 0, &from, why);
    if (err != OK)
        return err;

    uint8_t block[RECORDS_BLOCK_BYTES];
    for (uint64_t at = 0; err == OK && at < bytes; at += sizeof(block)) {
        size_t got;
        err = file_pread(from, block, MIN(bytes - at, sizeof(block)), at, &got, why);
        if (err == OK)
            err = file_pwrite(to, bytes_of(block, got), at, why);
    }
    (void)close(from);
    return err;
}

/* Makes the first `bytes` of the file at `path` appear in the preview's directory, under the same name. The copy is
 * only in memory. One on disk could be left behind by a crash, and would then keep messages that users have deleted. */
static enum err add_to_preview(struct rocks_wal_preview *preview, const char *path, uint64_t bytes, struct why *why)
{
    int copy = memfd_create("lethe-wal", MFD_CLOEXEC);
    if (copy < 0)
        return why_set(why, ERR_IO, "cannot create a file in memory: %s", strerror(errno));
    preview->fds[preview->fds_count++] = copy;

    enum err err = copy_prefix(path, bytes, copy, why);
    if (err != OK)
        return err;

    /* A copy in memory has no path. So a link points to the open descriptor, through /proc. */
    char target[32];
    (void)snprintf(target, sizeof(target), "/proc/self/fd/%d", copy);
    char *link = store_path_in(preview->dir, strrchr(path, '/') + 1);
    if (symlink(target, link) != 0)
        err = why_set(why, ERR_IO, "cannot create '%s': %s", link, strerror(errno));
    free(link);
    return err;
}

enum err rocks_preview_cut(const struct rocks_wal_cut *cut, struct rocks_wal_preview *ret, struct why *why)
{
    /* The preview is in /dev/shm, because the data directory must not change, and its disk may be full. Even
     * containers without a writable /tmp have /dev/shm. */
    char dir[] = "/dev/shm/lethe-wal-XXXXXX";
    *ret = (struct rocks_wal_preview){0};
    if (mkdtemp(dir) == NULL)
        return why_set(why, ERR_IO, "cannot create a directory in /dev/shm: %s", strerror(errno));

    ret->dir = alloc_string(dir);
    ret->fds = alloc_array(cut->files.count, sizeof(*ret->fds));
    enum err err = OK;
    for (size_t i = 0; err == OK && i < cut->files.count; i++)
        err = add_to_preview(ret, cut->files.items[i], cut->kept_bytes[i], why);
    return err;
}

enum err rocks_wal_preview_done(struct rocks_wal_preview *preview, struct why *why)
{
    enum err err = preview->dir == NULL ? OK : file_remove_tree(preview->dir, why);
    for (size_t i = 0; i < preview->fds_count; i++)
        (void)close(preview->fds[i]);
    free(preview->fds);
    free(preview->dir);
    return err;
}
