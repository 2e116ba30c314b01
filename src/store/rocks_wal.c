/* SPDX-License-Identifier: Apache-2.0 */
/* Numbers the batches, so that a start can tell whether the write-ahead log has lost some.
 *
 * RocksDB flushes each column family by itself. Only the write-ahead log keeps a batch whole that has rows of both, such
 * as a delete with its record. But RocksDB opens a database without an error if a file of that log is missing or cut. One
 * column family can then have batches that the other lacks, or both can lack batches in the middle.
 *
 * So in each column family, batch n adds a *batch marker* with the number n, and removes marker n - 1:
 *
 *   batches that a column family has    its markers
 *   1 to 9                              9
 *   1 to 6                              6
 *   1 to 3, and 7 to 9                  3 and 9, because batch 4 would have removed marker 3
 *   7 to 9                              9, but not the marker 0, which batch 1 adds and no batch removes
 *
 * The database is consistent if both column families have marker 0 and one other marker, with the same number. */
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "store/internal.h"
#include "store/rocks.h"
#include "sys/file.h"

/* ---- batch markers ------------------------------------------------------------------------------ */

static void marker_key(struct rocks_key *ret, uint64_t number)
{
    struct store_key key;
    key_batch_marker(&key, number);
    rocks_key(ret, STORE_DEFAULT, key_bytes(&key));
}

void rocks_mark_batch(struct rocks *rocks, rocksdb_writebatch_t *batch, uint64_t number)
{
    struct rocks_key previous, own;
    marker_key(&previous, number - 1);
    marker_key(&own, number);

    for (enum rocks_column_family cf = 0; cf < ROCKS_COLUMN_FAMILIES; cf++) {
        /* A single delete vanishes together with its row in a flush. An ordinary one would leave a tombstone for each
         * batch in the tables. */
        if (number > 1)
            rocksdb_writebatch_singledelete_cf(batch, rocks->handles[cf], (const char *)previous.data, previous.len);
        else
            rocksdb_writebatch_put_cf(batch, rocks->handles[cf], (const char *)previous.data, previous.len, "", 0);
        rocksdb_writebatch_put_cf(batch, rocks->handles[cf], (const char *)own.data, own.len, "", 0);
    }
}

/* The markers of one column family. */
struct markers {
    uint64_t count;
    uint64_t lowest, highest; /* 0 if there are none */
};

static enum err read_markers(struct rocks *rocks, enum rocks_column_family cf, struct markers *ret)
{
    struct rocks_key first, end;
    marker_key(&first, 0);
    marker_key(&end, UINT64_MAX);
    rocksdb_readoptions_t *options = rocks_scan_options_new(NULL);
    rocksdb_readoptions_set_iterate_upper_bound(options, (const char *)end.data, end.len);
    rocksdb_iterator_t *rows = rocksdb_create_iterator_cf(rocks->db, options, rocks->handles[cf]);

    enum err err = OK;
    *ret = (struct markers){0};
    rocksdb_iter_seek(rows, (const char *)first.data, first.len);
    for (; err == OK && rocksdb_iter_valid(rows); rocksdb_iter_next(rows)) {
        size_t len;
        const char *key = rocksdb_iter_key(rows, &len);
        if (!key_batch_marker_parse(bytes_of(key + 1, len - 1), &ret->highest))
            err = ERR_CORRUPT;
        if (ret->count++ == 0)
            ret->lowest = ret->highest;
    }

    char *error = NULL;
    rocksdb_iter_get_error(rows, &error);
    rocksdb_iter_destroy(rows);
    rocksdb_readoptions_destroy(options);
    return error == NULL ? err : rocks_read_error(rocks, error);
}

static bool has_gap(const struct markers *markers)
{
    if (markers->count == 0) /* a new database */
        return false;
    return markers->count != 2 || markers->lowest != 0;
}

enum err rocks_read_last_batch(struct engine *engine, uint64_t *ret_number, struct why *why)
{
    struct markers markers[ROCKS_COLUMN_FAMILIES];
    for (enum rocks_column_family cf = 0; cf < ROCKS_COLUMN_FAMILIES; cf++) {
        const char *name = rocks_column_family_names[cf];
        enum err err = read_markers(rocks_of(engine), cf, &markers[cf]);
        if (err == ERR_CORRUPT)
            return why_set(why, ERR_LOG_TOO_SHORT, "a table of column family '%s' is damaged; " STORE_RESYNC, name);
        if (err != OK)
            return why_set(why, err, "cannot read column family '%s'", name);
        if (has_gap(&markers[cf]))
            return why_set(why, ERR_LOG_TOO_SHORT, STORE_LOST_WAL "column family '%s' has a gap; " STORE_RESYNC, name);
    }

    uint64_t of_messages = markers[ROCKS_DEFAULT].highest, of_delete_log = markers[ROCKS_DELETE_LOG].highest;
    if (of_messages != of_delete_log)
        return why_set(why, ERR_LOG_TOO_SHORT,
                       STORE_LOST_WAL "messages end at batch %" PRIu64 ", the delete log at %" PRIu64 "; " STORE_RESYNC,
                       of_messages, of_delete_log);
    *ret_number = of_messages;
    return OK;
}

/* ---- the files of the write-ahead log ----------------------------------------------------------- */

static bool is_wal_file(const char *name)
{
    const char *dot = strrchr(name, '.');
    return dot != NULL && strcmp(dot, ".log") == 0;
}

uint64_t rocks_wal_bytes(const struct rocks *rocks)
{
    struct file_names names = {0};
    if (file_list(rocks->path, &names, NULL) != OK)
        return 0;

    uint64_t sum = 0;
    for (size_t i = 0; i < names.count; i++) {
        if (!is_wal_file(names.items[i]))
            continue;
        uint64_t bytes;
        char *path = store_path_in(rocks->path, names.items[i]);
        if (file_size(path, &bytes, NULL) == OK) /* the file may have been removed meanwhile */
            sum += bytes;
        free(path);
    }
    file_names_done(&names);
    return sum;
}

static enum err sync_file(const char *dir, const char *name, struct why *why)
{
    int fd;
    char *path = store_path_in(dir, name);
    enum err err = file_open(path, O_RDONLY, 0, &fd, why);
    free(path);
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
     * could lose the end of an old file and keep later batches. */
    struct file_names names = {0};
    enum err err = file_list(rocks->path, &names, why);
    for (size_t i = 0; err == OK && i < names.count; i++)
        if (is_wal_file(names.items[i]))
            err = sync_file(rocks->path, names.items[i], why);
    file_names_done(&names);
    return err == OK ? rocks_options_keep_wal(&rocks->options, why) : err;
}
