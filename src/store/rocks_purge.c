/* SPDX-License-Identifier: Apache-2.0 */
/* Removes the bytes of deleted messages from the files of RocksDB (store_purge).
 *
 * A deleted row stays in its table until a compaction rewrites the table together with the delete. Nothing limits
 * the time until that happens, so a purge forces it:
 *
 *   1. Wait until no snapshot is older than the deletes, because a compaction keeps the rows that a snapshot can see.
 *   2. Flush all memtables, so that the write-ahead log can be removed. This also drops the old versions of a replaced
 *      row that has never been in a table, so such a row needs no compaction.
 *   3. Compact all tables that may have keys of the ranges into the last level, one range after the other.
 *      Compacting one range can copy rows of the next range to a new table. So the file number that separates old
 *      tables from new ones is taken for each range just before its compaction. A new number alone does not prove that
 *      a table is clean, because automatic compactions copy rows too: see compact_to_last_level.
 *   4. Make RocksDB begin a new MANIFEST, because the old one has the first and last keys of the old tables.
 *   5. Check that the database has no old table with such keys, and that no old MANIFEST or write-ahead log exists, nor
 *      any table that was replaced before the end of step 3. Files are numbered in the order in which they are created. */
#include <stdlib.h>
#include <string.h>

#include "base/map.h"
#include "store/internal.h"
#include "store/rocks.h"
#include "sys/file.h"

static const char kept_by_log[] = "write_ahead_log", kept_by_iterator[] = "iterator";

/* Two ranges are merged if at most this many bytes lie between them. A compaction rewrites whole tables, so a gap
 * smaller than a table costs nothing extra. */
enum { GAP_MAX_BYTES = 2 << 20 };

static int compare_starts(const void *a, const void *b)
{
    const struct store_purge_range *left = a, *right = b;
    return bytes_compare(left->start, right->start);
}

/* Sorts the ranges, and merges those that are close together. With many deletes, a range can grow to a whole slot. */
static void merge_ranges(struct rocks *rocks, struct store_purge *purge)
{
    uint32_t count = 1;
    if (purge->ranges_count == 0)
        return;
    qsort(purge->ranges, purge->ranges_count, sizeof(*purge->ranges), compare_starts);
    for (uint32_t i = 1; i < purge->ranges_count; i++) {
        struct store_purge_range *last = &purge->ranges[count - 1], next = purge->ranges[i];
        if (bytes_compare(last->end, next.start) < 0 &&
            rocks_bytes_between(rocks, last->end, next.start) > GAP_MAX_BYTES) {
            purge->ranges[count++] = next;
            continue;
        }
        bool is_longer = bytes_compare(next.end, last->end) > 0;
        free((void *)next.start.data);
        free((void *)(is_longer ? last->end : next.end).data);
        last->end = is_longer ? next.end : last->end;
        last->is_replaced_row = false;
    }
    purge->ranges_count = count;
}

/* Drops the ranges of replaced rows whose versions are all in the active memtable. The next flush writes only the newest
 * version, if no snapshot sees an older one. The order of the two tests matters: versions move from the active memtable
 * to an immutable one, and from there to a table. */
static void drop_unflushed_rows(struct rocks *rocks, struct store_purge *purge)
{
    uint32_t count = 0;
    if (rocks_property(rocks, "rocksdb.num-immutable-mem-table") > 0)
        return;
    for (uint32_t i = 0; i < purge->ranges_count; i++) {
        struct store_purge_range range = purge->ranges[i];
        if (!range.is_replaced_row || !rocks_is_only_in_memory(rocks, range.start)) {
            purge->ranges[count++] = range;
            continue;
        }
        free((void *)range.start.data);
        free((void *)range.end.data);
    }
    purge->ranges_count = count;
}

/* Returns whether `name` consists of prefix, a number <= newest, and suffix. Stores the number in *ret_number. */
static bool is_old(const char *name, const char *prefix, const char *suffix, uint64_t newest, uint64_t *ret_number)
{
    char *end;
    if (strncmp(name, prefix, strlen(prefix)) != 0)
        return false;
    name += strlen(prefix);
    *ret_number = strtoull(name, &end, 10);
    return end != name && strcmp(end, suffix) == 0 && *ret_number <= newest;
}

static enum err find_newest(struct rocks *rocks, const char *prefix, const char *suffix, uint64_t *ret, struct why *why)
{
    struct file_names names = {0};
    uint64_t number;
    enum err err = file_list(rocks->path, &names, why);
    *ret = 0;
    for (size_t i = 0; i < names.count; i++)
        if (is_old(names.items[i], prefix, suffix, UINT64_MAX, &number))
            *ret = MAX(number, *ret);
    file_names_done(&names);
    return err;
}

/* Returns whether live table i overlaps the range and is older than the range's compaction. */
static bool is_unpurged(const rocksdb_livefiles_t *files, int i, const struct store_purge_range *range)
{
    size_t first_len, last_len;
    const char *first = rocksdb_livefiles_smallestkey(files, i, &first_len);
    const char *last = rocksdb_livefiles_largestkey(files, i, &last_len);
    return rocks_table_number(rocksdb_livefiles_name(files, i)) <= range->table &&
           bytes_compare(bytes_of(last, last_len), range->start) >= 0 &&
           bytes_compare(bytes_of(first, first_len), range->end) < 0;
}

/* An *anchor* of a range is the first or last key of a table in the last level. These are the nearest ones, or empty. */
struct anchors {
    struct bytes before, within, after;
};

static void offer_anchor(struct rocks *rocks, const struct store_purge_range *range, struct bytes key,
                         struct anchors *nearest)
{
    if (bytes_compare(key, range->start) < 0) {
        if (bytes_compare(key, nearest->before) > 0)
            nearest->before = key;
    } else if (bytes_compare(key, range->end) >= 0) {
        if (nearest->after.len == 0 || bytes_compare(key, nearest->after) < 0)
            nearest->after = key;
    } else if (nearest->within.len == 0 && rocks_has_row(rocks, key)) { /* the purge would drop a removed one */
        nearest->within = key;
    }
}

static struct bytes cheapest_anchor(struct rocks *rocks, const struct store_purge_range *range, struct anchors nearest)
{
    if (nearest.within.len > 0)
        return nearest.within;
    if (nearest.before.len == 0 || nearest.after.len == 0)
        return nearest.before.len > 0 ? nearest.before : nearest.after;
    uint64_t bytes_before = rocks_bytes_between(rocks, nearest.before, range->start);
    return bytes_before <= rocks_bytes_between(rocks, range->end, nearest.after) ? nearest.before : nearest.after;
}

/* Sets *ret to the anchor that widens the range least. It is empty if the last level has no key outside the range. */
static void find_anchor(struct rocks *rocks, const struct store_purge_range *range, struct buf *ret)
{
    const rocksdb_livefiles_t *files = rocksdb_livefiles(rocks->db);
    int last_level = rocksdb_options_get_num_levels(rocks->options.db) - 1;
    struct anchors nearest = {0};
    for (int i = 0; i < rocksdb_livefiles_count(files); i++) {
        if (rocksdb_livefiles_level(files, i) != last_level)
            continue;
        size_t first_len, last_len;
        const char *first = rocksdb_livefiles_smallestkey(files, i, &first_len);
        const char *last = rocksdb_livefiles_largestkey(files, i, &last_len);
        offer_anchor(rocks, range, bytes_of(first, first_len), &nearest);
        offer_anchor(rocks, range, bytes_of(last, last_len), &nearest);
    }
    buf_clear(ret);
    buf_append_bytes(ret, cheapest_anchor(rocks, range, nearest));
    rocksdb_livefiles_destroy(files);
}

static enum err compact_with_anchor(struct rocks *rocks, const struct store_purge_range *range, struct bytes anchor,
                                    struct why *why)
{
    bool is_before = anchor.len > 0 && bytes_compare(anchor, range->start) < 0;
    bool is_after = bytes_compare(anchor, range->end) > 0;
    return rocks_compact_keys(rocks, is_before ? anchor : range->start, is_after ? anchor : range->end,
                              ROCKS_REWRITE_ALL, why);
}

/* Moves all rows and deletes of the range through all levels. Rows only move down, so each delete meets its row,
 * whatever other compactions do meanwhile. Then rewrites the range in the last level, which drops both.
 *
 * That includes the tables that have just arrived there, because their age says nothing about their contents. An automatic
 * compaction keeps rows for the snapshots that existed when it began, and RocksDB moves some tables down unchanged.
 *
 * RocksDB by itself stops at the lowest level that has a key of the range when it begins. An automatic compaction can
 * then move a row below that level, where its delete never arrives. So the range is widened to include an anchor. If
 * the anchor has left the last level, it may have done so before RocksDB looked, and the compaction is repeated. */
static enum err compact_to_last_level(struct rocks *rocks, const struct store_purge_range *range, struct why *why)
{
    struct buf anchor = BUF_INIT, used = BUF_INIT;
    enum err err;
    find_anchor(rocks, range, &anchor);
    do {
        err = compact_with_anchor(rocks, range, buf_bytes(&anchor), why);
        if (err != OK || (anchor.len > 0 && rocks_has_row(rocks, buf_bytes(&anchor))))
            break;
        buf_clear(&used);
        buf_append_bytes(&used, buf_bytes(&anchor));
        find_anchor(rocks, range, &anchor);
    } while (!bytes_is_equal(buf_bytes(&anchor), buf_bytes(&used)));
    buf_done(&anchor);
    buf_done(&used);
    return err;
}

/* Rewrites the old tables whose first and last keys enclose the range, but that have no key in it, oldest first.
 * RocksDB skips them when it compacts the range, but the purge sees only their first and last keys, and so cannot prove
 * that they are clean. Compacting a table's first key forces its rewrite. */
static enum err rewrite_others(struct rocks *rocks, const struct store_purge_range *range, struct why *why)
{
    enum err err = OK;
    uint64_t last = 0;
    bool is_found;
    do {
        const rocksdb_livefiles_t *files = rocksdb_livefiles(rocks->db);
        int next = -1;
        uint64_t number = UINT64_MAX;
        for (int i = 0; i < rocksdb_livefiles_count(files); i++) {
            uint64_t at = rocks_table_number(rocksdb_livefiles_name(files, i));
            if (at > last && at < number && is_unpurged(files, i, range)) {
                next = i;
                number = at;
            }
        }
        is_found = next >= 0;
        if (is_found) {
            size_t len;
            const char *first = rocksdb_livefiles_smallestkey(files, next, &len);
            err = rocks_compact_keys(rocks, bytes_of(first, len), bytes_of(first, len), ROCKS_REWRITE_OLD, why);
            last = number;
        }
        rocksdb_livefiles_destroy(files);
    } while (is_found && err == OK);
    return err;
}

/* Forces a flush even if the memtables are empty, by first deleting a key that no row has. */
static enum err flush_anyway(struct rocks *rocks, struct why *why)
{
    const struct engine_ops *ops = rocks->engine.ops;
    struct engine_batch *batch = ops->batch_new(&rocks->engine);
    ops->batch_delete(&rocks->engine, batch, STORE_DEFAULT, BYTES_NONE);
    enum err err = ops->write(&rocks->engine, batch, ENGINE_UNLOGGED, why);
    ops->batch_free(batch);
    return err == OK ? rocks_flush_if_space(rocks, why) : err;
}

/* Makes RocksDB begin a MANIFEST that lists none of the old tables. A new MANIFEST starts with the tables from
 * before the flush or compaction that created it, so one more flush is needed after the last compaction. */
static enum err renew_manifest(struct rocks *rocks, struct store_purge *purge, struct why *why)
{
    enum err err = find_newest(rocks, "MANIFEST-", "", &purge->manifest, why);
    return err == OK ? flush_anyway(rocks, why) : err;
}

/* Makes RocksDB delete old table files that nothing reads any more. If a table's last reader was a lookup, not an
 * iterator, RocksDB deletes the file only after the next flush or compaction, and an idle node has none. So this
 * function forces a flush, at the 1st, 2nd, 4th, 8th, ... call. */
static enum err remove_unused(struct rocks *rocks, struct store_purge *purge, struct why *why)
{
    if (rocks_property(rocks, "rocksdb.num-live-versions") > 1)
        return OK;
    uint64_t seen = ++purge->unused_seen;
    return (seen & (seen - 1)) == 0 ? flush_anyway(rocks, why) : OK;
}

static enum err rewrite(struct rocks *rocks, struct store_purge *purge, struct why *why)
{
    uint64_t errors = rocks_background_errors(rocks);
    drop_unflushed_rows(rocks, purge);
    if (purge->ranges_count > 0)
        rocks_levels_begin_purge(rocks);
    enum err err = find_newest(rocks, "", ".log", &purge->log, why);
    if (err == OK)
        err = rocks_flush_if_space(rocks, why);
    if (err != OK)
        return err;
    merge_ranges(rocks, purge);
    for (uint32_t i = 0; err == OK && i < purge->ranges_count; i++) {
        struct store_purge_range *range = &purge->ranges[i];
        range->table = rocks_newest_table(&rocks->engine);
        err = compact_to_last_level(rocks, range, why);
        if (err == OK)
            err = rewrite_others(rocks, range, why);
    }
    if (err == OK)
        err = renew_manifest(rocks, purge, why);
    purge->is_rewritten = err == OK;
    return rocks_background_errors(rocks) == errors ? err : why_set(why, ERR_DISK_FAILED, "a compaction failed");
}

/* Returns a map from the number of each live table to its name. The caller frees it, before `files`. */
static struct map *index_tables(const rocksdb_livefiles_t *files)
{
    struct map *ret = map_new();
    for (int i = 0; i < rocksdb_livefiles_count(files); i++) {
        const char *name = rocksdb_livefiles_name(files, i);
        map_put_u64(ret, rocks_table_number(name), (void *)(uintptr_t)name);
    }
    return ret;
}

/* Returns whether a file of the database is not empty. The newest write-ahead log stays empty until the next logged
 * write. */
static bool has_bytes(const struct rocks *rocks, const char *name)
{
    uint64_t bytes = 0;
    char *path = store_path_in(rocks->path, name);
    bool ret = file_size(path, &bytes, NULL) == OK && bytes > 0; /* the file may be gone by now */
    free(path);
    return ret;
}

/* Returns the reason why files with purged rows still exist (see store_purge), or NULL if there are none. */
static const char *find_old_files(const struct rocks *rocks, struct store_purge *purge, const struct file_names *names)
{
    const rocksdb_livefiles_t *files = rocksdb_livefiles(rocks->db);
    struct map *live = index_tables(files);
    const char *kept = NULL;
    /* Any table from before the end of the compactions may be a copy of purged rows. Their MANIFEST is newer. */
    uint64_t number, newest = purge->ranges_count > 0 ? purge->manifest : 0;
    for (int i = 0; i < rocksdb_livefiles_count(files) && kept == NULL; i++) {
        for (uint32_t r = 0; r < purge->ranges_count; r++) {
            if (is_unpurged(files, i, &purge->ranges[r])) {
                purge->is_rewritten = false; /* the compaction was aborted, so the next call repeats it */
                kept = "compaction";
            }
        }
    }
    for (size_t i = 0; i < names->count && kept == NULL; i++)
        if (is_old(names->items[i], "", ".sst", newest, &number) && map_find_u64(live, number) == NULL)
            kept = kept_by_iterator;
        else if (is_old(names->items[i], "", ".log", purge->log, &number) && has_bytes(rocks, names->items[i]))
            kept = kept_by_log;
        else if (is_old(names->items[i], "MANIFEST-", "", purge->manifest, &number))
            kept = "manifest";
    map_free(live, NULL);
    rocksdb_livefiles_destroy(files);
    return kept;
}

enum err rocks_purge(struct engine *engine, struct store_purge *purge, const char **ret_kept, struct why *why)
{
    struct rocks *rocks = rocks_of(engine);
    struct file_names names = {0};
    *ret_kept = NULL;
    enum err err = rocks_check_damage(rocks, why);
    if (err != OK)
        return err;
    if (purge->change == 0)
        purge->change = rocksdb_get_latest_sequence_number(rocks->db);
    if (!purge->is_rewritten) {
        uint64_t oldest = rocks_property(rocks, "rocksdb.oldest-snapshot-sequence");
        if (oldest != 0 && oldest < purge->change) {
            *ret_kept = "snapshot";
            return OK;
        }
        err = rewrite(rocks, purge, why);
        if (err != OK)
            return err;
    }
    err = file_list(rocks->path, &names, why);
    if (err == OK)
        *ret_kept = find_old_files(rocks, purge, &names);
    file_names_done(&names);
    /* RocksDB does not sync its removals, and a power cut must not bring back the old files. */
    if (err == OK && *ret_kept == NULL)
        err = file_sync_dir(rocks->path, why);
    /* Rows written since the flush may keep the old write-ahead log alive, so flush again. */
    if (err == OK && *ret_kept == kept_by_log)
        err = rocks_flush_if_space(rocks, why);
    if (err == OK && *ret_kept == kept_by_iterator)
        err = remove_unused(rocks, purge, why);
    return err;
}
