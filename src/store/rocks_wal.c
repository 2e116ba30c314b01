/* SPDX-License-Identifier: Apache-2.0 */
/* Detects at startup whether RocksDB's write-ahead log has lost batches. For that, it numbers them.
 *
 * One batch can change both column families. RocksDB flushes them to disk at different times, and after a crash it
 * replays the log to complete them. But RocksDB reports no error if a file of the log is missing or truncated. One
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
 * The database is consistent if both column families have marker 0 and one other marker, with the same number.
 *
 * The numbers also show which records of the log continue the tables (rocks_wal_files.c). */
#include <inttypes.h>

#include "store/internal.h"
#include "store/rocks.h"

static void marker_key(struct rocks_key *ret, uint64_t number)
{
    struct store_key key;
    key_batch_marker(&key, number);
    rocks_key(ret, STORE_DEFAULT, key_bytes(&key));
}

void rocks_mark_batch(struct rocks *rocks, rocksdb_writebatch_t *batch, uint64_t number)
{
    struct rocks_key previous, current;
    marker_key(&previous, number - 1);
    marker_key(&current, number);

    for (enum rocks_column_family cf = 0; cf < ROCKS_COLUMN_FAMILIES; cf++) {
        /* Remove the previous marker with SingleDelete: RocksDB then drops both the marker and the delete when it
         * flushes them. An ordinary delete would leave a tombstone for each batch in the tables.
         *
         * Batch 1 has no marker to remove. It adds marker 0, which stays as proof that the first batch was not lost. */
        if (number > 1)
            rocksdb_writebatch_singledelete_cf(batch, rocks->handles[cf], (const char *)previous.data, previous.len);
        else
            rocksdb_writebatch_put_cf(batch, rocks->handles[cf], (const char *)previous.data, previous.len, "", 0);
        rocksdb_writebatch_put_cf(batch, rocks->handles[cf], (const char *)current.data, current.len, "", 0);
    }
}

uint64_t rocks_batch_number(struct bytes batch)
{
    /* A batch ends with the key of its marker (rocks_mark_batch), and one byte for the length of the empty value.
     * All markers have keys of the same length, so marker 0 serves to measure it. */
    struct rocks_key marker;
    marker_key(&marker, 0);
    if (batch.len <= marker.len)
        return 0;

    /* The family of a marker is STORE_DEFAULT. */
    const uint8_t *key = batch.data + batch.len - 1 - marker.len;
    uint64_t number;
    bool is_marker = key[0] == STORE_DEFAULT && key_batch_marker_parse(bytes_of(key + 1, marker.len - 1), &number);
    return is_marker ? number : 0;
}

/* The markers of one column family. A number is 0 if there is no such marker. */
struct markers {
    uint64_t count;
    uint64_t lowest, highest;
};

/* Counts the batch markers of a column family, and notes the numbers of the first and of the last. */
static enum err read_markers(struct rocks *rocks, enum rocks_column_family cf, struct markers *ret)
{
    struct rocks_key first, end;
    marker_key(&first, 0);
    marker_key(&end, UINT64_MAX);
    rocksdb_readoptions_t *options = rocks_scan_options_new(/* snapshot */ NULL);
    rocksdb_readoptions_set_iterate_upper_bound(options, (const char *)end.data, end.len);
    rocksdb_iterator_t *rows = rocksdb_create_iterator_cf(rocks->db, options, rocks->handles[cf]);

    enum err err = OK;
    *ret = (struct markers){0};
    rocksdb_iter_seek(rows, (const char *)first.data, first.len);
    for (; err == OK && rocksdb_iter_valid(rows); rocksdb_iter_next(rows)) {
        size_t len;
        const char *key = rocksdb_iter_key(rows, &len);

        /* The markers come in ascending order, so each is the highest so far. The parser takes the key without its
         * family. */
        if (!key_batch_marker_parse(bytes_of(key + 1, len - 1), &ret->highest))
            err = ERR_CORRUPT;
        if (ret->count == 0)
            ret->lowest = ret->highest;
        ret->count++;
    }

    char *error = NULL;
    rocksdb_iter_get_error(rows, &error);
    rocksdb_iter_destroy(rows);
    rocksdb_readoptions_destroy(options);
    return error == NULL ? err : rocks_convert_read_error(rocks, error);
}

/* Returns whether a column family lacks a batch before its last one. Without a gap, it has marker 0 and one other. */
static bool has_gap(const struct markers *markers)
{
    if (markers->count == 0) /* a new database */
        return false;
    return markers->count != 2 || markers->lowest != 0;
}

enum err rocks_read_last_batches(struct rocks *rocks, uint64_t ret[ROCKS_COLUMN_FAMILIES], struct why *why)
{
    struct markers markers[ROCKS_COLUMN_FAMILIES];
    for (enum rocks_column_family cf = 0; cf < ROCKS_COLUMN_FAMILIES; cf++) {
        const char *name = rocks_column_family_names[cf];
        enum err err = read_markers(rocks, cf, &markers[cf]);
        if (err == ERR_CORRUPT)
            return why_set(why, ERR_LOG_TOO_SHORT, "a table of column family '%s' is damaged; " STORE_RESYNC_TEXT,
                           name);
        if (err != OK)
            return why_set(why, err, "cannot read column family '%s'", name);
        if (has_gap(&markers[cf]))
            return why_set(why, ERR_LOG_TOO_SHORT,
                           STORE_LOST_WAL_TEXT "column family '%s' has a gap; " STORE_RESYNC_TEXT, name);
        ret[cf] = markers[cf].highest;
    }
    return OK;
}

enum err rocks_common_last_batch(const uint64_t last_batches[ROCKS_COLUMN_FAMILIES], uint64_t *ret_number,
                                 struct why *why)
{
    /* Every batch leaves a marker in both column families, so both must end with the same batch. The messages are
     * in ROCKS_DEFAULT. */
    uint64_t of_messages = last_batches[ROCKS_DEFAULT], of_delete_log = last_batches[ROCKS_DELETE_LOG];
    if (of_messages != of_delete_log)
        return why_set(why, ERR_LOG_TOO_SHORT,
                       STORE_LOST_WAL_TEXT "messages end at batch %" PRIu64 ", the delete log at %" PRIu64
                                           "; " STORE_RESYNC_TEXT,
                       of_messages, of_delete_log);
    *ret_number = of_messages;
    return OK;
}

enum err rocks_read_last_batch(struct engine *engine, uint64_t *ret_number, struct why *why)
{
    uint64_t last_batches[ROCKS_COLUMN_FAMILIES];
    enum err err = rocks_read_last_batches(rocks_of(engine), last_batches, why);
    return err == OK ? rocks_common_last_batch(last_batches, ret_number, why) : err;
}
