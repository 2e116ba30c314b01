/* SPDX-License-Identifier: Apache-2.0 */
/* A storage engine on a disk in memory. A batch is a list of operations in one buffer. Each
 * written row gets a sequence number, and readers see everything up to the number at which they
 * began. An iterator points to a node that its reader can see. This node has a version at or
 * below the reader's number, so it is not removed while the iterator is open. */
#include "base/alloc.h"
#include "base/hash.h"
#include "memdisk_internal.h"
#include "store/jobs.h"
#include "store/layout.h"
#include "store/raw.h"
#include "store/record.h"

enum operation { OPERATION_PUT = 1, OPERATION_DELETE = 2, OPERATION_DELETE_RANGE = 3 };

struct memory {
    struct engine engine;
    struct memdisk *disk; /* borrowed */
    bool is_open;
};

struct memory_batch {
    struct buf operations; /* owned */
};

struct memory_snapshot {
    struct memdisk_pin pin;
};

struct memory_iter {
    struct engine_iter iter;
    struct engine *engine;
    struct memdisk *disk;
    const struct memtable *table;
    struct memtable_node *node;
    struct bytes lower, upper;
    struct memdisk_pin pin;
    enum store_family family;
    enum err err;
};

static struct memdisk *disk_of(struct engine *engine)
{
    return CONTAINER_OF(engine, struct memory, engine)->disk;
}

/* ---- batches ----------------------------------------------------------------------------------- */
static struct buf *operations_of(struct engine_batch *batch)
{
    return &((struct memory_batch *)(void *)batch)->operations;
}

static struct engine_batch *memory_batch_new(struct engine *engine)
{
    (void)engine;
    return alloc_zero(sizeof(struct memory_batch));
}

static void memory_batch_free(struct engine_batch *batch)
{
    buf_done(operations_of(batch));
    free(batch);
}

static void memory_batch_clear(struct engine_batch *batch)
{
    buf_clear(operations_of(batch));
}

static void add(struct engine_batch *batch, enum operation operation, enum store_family family, struct bytes key,
                struct bytes value)
{
    struct buf *buf = operations_of(batch);
    buf_put_u8(buf, (uint8_t)operation);
    buf_put_u8(buf, (uint8_t)family);
    buf_put_block(buf, key);
    buf_put_block(buf, value);
}

static void memory_batch_put(struct engine *engine, struct engine_batch *batch, enum store_family family,
                             struct bytes key, struct bytes value)
{
    (void)engine;
    add(batch, OPERATION_PUT, family, key, value);
}

static void memory_batch_delete(struct engine *engine, struct engine_batch *batch, enum store_family family,
                                struct bytes key)
{
    (void)engine;
    add(batch, OPERATION_DELETE, family, key, BYTES_NONE);
}

static void memory_batch_delete_range(struct engine *engine, struct engine_batch *batch, enum store_family family,
                                      struct bytes start, struct bytes end)
{
    (void)engine;
    add(batch, OPERATION_DELETE_RANGE, family, start, end);
}

static void note_change(struct memdisk *disk, struct memtable *table, struct memtable_node *node)
{
    size_t end = disk->changes_start + disk->changes_count;
    if (end == disk->changes_capacity && disk->changes_start > disk->changes_capacity / 2) {
        memmove(disk->changes, disk->changes + disk->changes_start, disk->changes_count * sizeof(*disk->changes));
        disk->changes_start = 0;
        end = disk->changes_count;
    }
    if (end == disk->changes_capacity) {
        disk->changes_capacity = disk->changes_capacity == 0 ? 256 : disk->changes_capacity * 2;
        disk->changes = alloc_resize(disk->changes, disk->changes_capacity, sizeof(*disk->changes));
    }
    disk->changes[end] = (struct change){table, node, disk->seq};
    disk->changes_count++;
}

uint64_t memdisk_message_version(const struct memdisk *disk, struct bytes key)
{
    const struct memtable_node *node = memtable_find(&disk->tables[STORE_MESSAGES], key);
    const struct version *found =
        node != NULL && bytes_is_equal(memtable_key(node), key) ? memtable_visible(node, disk->seq) : NULL;
    struct store_row row;
    if (found == NULL)
        return 0;
    return store_row_decode(STORE_MESSAGES, key, bytes_of(found->data, found->len), NULL, &row) == OK
               ? message_version(&row.message.body)
               : UINT64_MAX;
}

static void note_leftover(struct memdisk *disk, enum store_family family, struct bytes key, uint64_t version)
{
    disk->leftovers =
        alloc_grow(disk->leftovers, disk->leftovers_count, &disk->leftovers_capacity, sizeof(*disk->leftovers));
    disk->leftovers[disk->leftovers_count++] =
        (struct leftover){family, bytes_of(alloc_copy(key.data, key.len), key.len), disk->seq, version};
}

/* Whether this write to the family `users` leaves the name of a user behind. */
static bool leaves_name(const struct memdisk *disk, struct bytes key, struct bytes value, bool is_delete)
{
    const struct memtable_node *node = memtable_find(&disk->tables[STORE_USERS], key);
    struct row_delete_job job;
    struct store_key first, end;
    if (node == NULL || !bytes_is_equal(memtable_key(node), key) || memtable_visible(node, disk->seq) == NULL)
        return false;
    if (!is_delete) {
        uint64_t log_index;
        return key_delete_job_parse(key, &log_index) && record_delete_job_decode(key, value, &job) == OK &&
               job.state != DELETE_JOB_RUNNING;
    }
    uint32_t slot = (uint32_t)key.data[0] << 8 | key.data[1];
    key_user(&first, slot, BYTES_NONE);
    key_job_index(&end, slot, JOB_INDEX_BLOCKING + 1);
    return bytes_compare(key, key_bytes(&first)) >= 0 && bytes_compare(key, key_bytes(&end)) < 0;
}

/* Whether this write to the family `slots` replaces rules, holds, or the progress of an install. They can have
 * names. */
static bool leaves_value(const struct memdisk *disk, struct bytes key)
{
    const struct memtable_node *node = memtable_find(&disk->tables[STORE_SLOTS], key);
    if (node == NULL || !bytes_is_equal(memtable_key(node), key) || memtable_visible(node, disk->seq) == NULL)
        return false;

    struct store_key rules, sink;
    uint32_t slot = key.len < 3 ? 0 : (uint32_t)key.data[1] << 8 | key.data[2];
    key_slot_value(&rules, slot, STORE_SLOT_RULES);
    key_slot_value(&sink, slot, STORE_SLOT_SINK);
    return bytes_is_equal(key, key_bytes(&rules)) || bytes_is_equal(key, key_bytes(&sink));
}

static void write_row(struct memdisk *disk, struct memtable *table, struct bytes key, struct bytes value,
                      bool is_delete)
{
    uint64_t old = table == &disk->tables[STORE_MESSAGES] ? memdisk_message_version(disk, key) : 0;
    bool has_name = table == &disk->tables[STORE_USERS] && leaves_name(disk, key, value, is_delete);
    bool has_value = table == &disk->tables[STORE_SLOTS] && leaves_value(disk, key);
    note_change(disk, table, memtable_put(table, key, ++disk->seq, value, is_delete));
    if (has_value)
        note_leftover(disk, STORE_SLOTS, key, 0);
    if (old != 0)
        note_leftover(disk, STORE_MESSAGES, key, old);
    if (has_name)
        note_leftover(disk, STORE_USERS, key, 0);
}

static void delete_row(struct memdisk *disk, struct memtable *table, struct bytes key)
{
    struct memtable_node *node = memtable_find(table, key);
    if (node != NULL && bytes_is_equal(memtable_key(node), key) && memtable_visible(node, disk->seq) != NULL)
        write_row(disk, table, key, BYTES_NONE, true);
}

/* ---- a bad block ------------------------------------------------------------------------------- */
/* Newer tables say that everything in [start, end) is removed: gets end there. Scans read all tables. */
static void note_covered(struct memdisk *disk, const struct memtable *table, struct bytes start, struct bytes end)
{
    if (disk->bad.is_there && table == &disk->tables[disk->bad.family]) {
        buf_put_block(&disk->bad.covered, start);
        buf_put_block(&disk->bad.covered, end);
    }
}

static bool is_covered(const struct bad_block *bad, struct bytes key)
{
    struct reader reader = reader_of(buf_bytes(&bad->covered));
    while (reader_left(&reader) > 0) {
        struct bytes start = reader_block(&reader), end = reader_block(&reader);
        if (bytes_compare(key, start) >= 0 && bytes_compare(key, end) < 0)
            return true;
    }
    return false;
}

/* Does the block have keys in [from, to]? */
static bool is_in_block(const struct bad_block *bad, enum store_family family, struct bytes from, struct bytes to)
{
    return bad->is_there && bad->family == family && bytes_compare(to, buf_bytes(&bad->first)) >= 0 &&
           bytes_compare(from, buf_bytes(&bad->last)) <= 0;
}

static void delete_rows(struct memdisk *disk, struct memtable *table, struct bytes start, struct bytes end)
{
    struct memtable_node *node = memtable_find(table, start);
    note_covered(disk, table, start, end);
    for (; node != NULL && bytes_compare(memtable_key(node), end) < 0; node = node->next[0])
        if (memtable_visible(node, disk->seq) != NULL)
            write_row(disk, table, memtable_key(node), BYTES_NONE, true);
}

void memdisk_apply(struct memdisk *disk, struct bytes operations)
{
    struct reader reader = reader_of(operations);
    while (reader_left(&reader) > 0) {
        enum operation operation = reader_u8(&reader);
        struct memtable *table = &disk->tables[reader_u8(&reader)];
        struct bytes key = reader_block(&reader);
        struct bytes value = reader_block(&reader);
        assert(!reader.failed);
        switch (operation) {
        case OPERATION_PUT:
            write_row(disk, table, key, value, false);
            break;
        case OPERATION_DELETE:
            delete_row(disk, table, key);
            break;
        case OPERATION_DELETE_RANGE:
            delete_rows(disk, table, key, value);
            break;
        }
    }
}

static void note_batch(struct memdisk *disk, bool sync)
{
    disk->batch_ends =
        alloc_grow(disk->batch_ends, disk->batches_count, &disk->batches_capacity, sizeof(*disk->batch_ends));
    disk->batch_ends[disk->batches_count++] = disk->seq;
    if (sync) {
        disk->synced_count = disk->batches_count;
        disk->syncs++;
    }
}

enum err memdisk_begin_write(struct memdisk *disk, bool sync, struct why *why)
{
    if (disk->writes_fail)
        return why_set(why, ERR_DISK_FAILED, "an earlier write failed: open the store anew");
    if (disk->is_stopped)
        return why_set(why, ERR_REOPEN, "a compaction met a bad block");
    if (disk->free_bytes == 0) {
        disk->writes_fail = true;
        return why_set(why, ERR_DISK_FAILED, "no space left on the disk in memory");
    }
    bool fails = memdisk_is_due(&disk->fail_write_in);
    if (sync)
        fails = memdisk_is_due(&disk->fail_sync_in) || fails;
    if (fails) {
        disk->writes_fail = true;
        return why_set(why, ERR_DISK_FAILED, "a test made this write fail");
    }
    return OK;
}

static enum err write_locked(struct memdisk *disk, struct bytes operations, bool sync, struct why *why)
{
    bool is_first = !disk->writes_fail;
    enum err err = memdisk_begin_write(disk, sync, why);
    if (err == ERR_DISK_FAILED && is_first && disk->free_bytes > 0 && disk->fail_outcome == MEMDISK_PRESENT)
        buf_append_bytes(&disk->doubtful, operations);
    if (err != OK)
        return err;
    memdisk_apply(disk, operations);
    note_batch(disk, sync);
    return OK;
}

static enum err memory_write(struct engine *engine, struct engine_batch *batch, bool sync, struct why *why)
{
    struct memdisk *disk = disk_of(engine);
    mutex_lock(&disk->lock);
    enum err err = write_locked(disk, buf_bytes(operations_of(batch)), sync, why);
    if (err == OK && sync)
        atomic_store(&engine->synced_batch, disk->flushed_batches + disk->batches_count);
    mutex_unlock(&disk->lock);
    return err;
}

static enum err memory_read_last_batch(struct engine *engine, uint64_t *ret_number, struct why *why)
{
    (void)why;
    *ret_number = disk_of(engine)->flushed_batches + disk_of(engine)->batches_count;
    return OK;
}

/* ---- reads ------------------------------------------------------------------------------------- */
static struct engine_snapshot *memory_snapshot_new(struct engine *engine)
{
    struct memdisk *disk = disk_of(engine);
    struct memory_snapshot *snapshot = alloc(sizeof(*snapshot));
    mutex_lock(&disk->lock);
    memdisk_pin(disk, &snapshot->pin, disk->seq);
    mutex_unlock(&disk->lock);
    return (struct engine_snapshot *)(void *)snapshot;
}

static void memory_snapshot_free(struct engine *engine, struct engine_snapshot *snapshot)
{
    struct memdisk *disk = disk_of(engine);
    mutex_lock(&disk->lock);
    memdisk_unpin(disk, &((struct memory_snapshot *)(void *)snapshot)->pin);
    mutex_unlock(&disk->lock);
    free(snapshot);
}

static uint64_t seq_of(const struct memdisk *disk, const struct engine_snapshot *snapshot)
{
    return snapshot == NULL ? disk->seq : ((const struct memory_snapshot *)(const void *)snapshot)->pin.seq;
}

static bool read_fails(struct memdisk *disk)
{
    if (memdisk_is_due(&disk->fail_read_in))
        disk->reads_fail = true;
    return disk->reads_fail;
}

void memdisk_set_cache(struct memdisk *disk, uint32_t n, uint64_t seed)
{
    mutex_lock(&disk->lock);
    disk->evicts_every = n;
    disk->cached = 0;
    disk->reads = seed;
    mutex_unlock(&disk->lock);
}

void memdisk_time_file_reads(struct memdisk *disk, uint64_t us)
{
    mutex_lock(&disk->lock);
    disk->file_read_us = us;
    mutex_unlock(&disk->lock);
}

void memdisk_bypass_cache(struct memdisk *disk, bool bypasses)
{
    mutex_lock(&disk->lock);
    disk->bypasses_cache = bypasses;
    mutex_unlock(&disk->lock);
}

uint64_t memdisk_rewritten_ranges(struct memdisk *disk)
{
    mutex_lock(&disk->lock);
    uint64_t count = disk->rewritten_ranges;
    mutex_unlock(&disk->lock);
    return count;
}

uint64_t memdisk_waits(struct memdisk *disk)
{
    mutex_lock(&disk->lock);
    uint64_t waits = disk->waits;
    mutex_unlock(&disk->lock);
    return waits;
}

uint64_t memdisk_bypassed(struct memdisk *disk)
{
    mutex_lock(&disk->lock);
    uint64_t bypassed = disk->bypassed;
    mutex_unlock(&disk->lock);
    return bypassed;
}

/* The hash of a key chooses one of 64 blocks. */
static bool would_wait(struct engine *engine, enum store_family family, struct bytes key)
{
    struct memdisk *disk = disk_of(engine);
    engine_end_read();
    if (disk->evicts_every == 0)
        return false;
    uint64_t block = (uint64_t)1 << hash64_of(key, family) % 64;
    if (disk->bypasses_cache && engine_no_wait_section() == 0) {
        disk->bypassed += (disk->cached & block) == 0;
        return false;
    }
    if (++disk->reads % disk->evicts_every == 0)
        disk->cached &= ~((uint64_t)1 << hash64_of(BYTES_NONE, disk->reads) % 64);
    if ((disk->cached & block) != 0)
        return false;
    if (engine_no_wait_section() != 0)
        return true;
    disk->cached |= block;
    disk->waits++;
    engine->file_reads++;
    engine->file_reads_us += disk->file_read_us;
    return false;
}

/* A bad block is never in the cache. */
static enum err read_bad_block(struct memdisk *disk)
{
    if (disk->evicts_every != 0 && engine_no_wait_section() != 0)
        return engine_would_wait();
    disk->bad.is_known = true;
    return ERR_CORRUPT;
}

static enum err memory_get(struct engine *engine, const struct engine_snapshot *snapshot, enum store_family family,
                           struct bytes key, struct buf *ret)
{
    struct memdisk *disk = disk_of(engine);
    enum err err = ERR_NOT_FOUND;
    mutex_lock(&disk->lock);
    struct memtable_node *node = memtable_find(&disk->tables[family], key);
    const struct version *version = NULL;
    if (read_fails(disk))
        err = ERR_DISK_FAILED;
    else if (would_wait(engine, family, key))
        err = engine_would_wait();
    else if (node != NULL && bytes_is_equal(memtable_key(node), key))
        version = memtable_visible(node, seq_of(disk, snapshot));
    if (err == ERR_NOT_FOUND && is_in_block(&disk->bad, family, key, key) &&
        (version == NULL || version->seq <= disk->bad.seq) && !is_covered(&disk->bad, key)) {
        err = read_bad_block(disk);
    } else if (version != NULL) {
        buf_clear(ret);
        buf_append(ret, version->data, version->len);
        err = OK;
    }
    mutex_unlock(&disk->lock);
    return err;
}

static struct memory_iter *iter_of(struct engine_iter *iter)
{
    return CONTAINER_OF(iter, struct memory_iter, iter);
}

static struct engine_iter *memory_iter_new(struct engine *engine, const struct engine_snapshot *snapshot,
                                           enum store_family family, struct bytes lower, struct bytes upper,
                                           bool is_scan)
{
    (void)is_scan;
    struct memdisk *disk = disk_of(engine);
    struct memory_iter *it = alloc_zero(sizeof(*it));
    it->engine = engine;
    it->disk = disk;
    it->table = &disk->tables[family];
    it->family = family;
    it->lower = lower;
    it->upper = upper;
    mutex_lock(&disk->lock);
    memdisk_pin(disk, &it->pin, seq_of(disk, snapshot));
    mutex_unlock(&disk->lock);
    return &it->iter;
}

/* Moves to node, or to the next one in this direction that the reader sees. from: where the
 * search began. */
static void settle_on(struct memory_iter *it, struct bytes from, struct memtable_node *node, bool forward)
{
    const struct version *version = NULL;
    if (read_fails(it->disk))
        it->err = ERR_DISK_FAILED;
    else if (it->err == OK && would_wait(it->engine, it->family, from))
        it->err = engine_would_wait();
    if (it->err != OK)
        node = NULL;
    for (; node != NULL; node = forward ? node->next[0] : node->previous) {
        struct bytes key = memtable_key(node);
        it->disk->steps++;
        if (forward ? bytes_compare(key, it->upper) >= 0 : bytes_compare(key, it->lower) < 0) {
            node = NULL;
            break;
        }
        version = memtable_visible(node, it->pin.seq);
        if (version != NULL)
            break;
    }
    struct bytes to = node != NULL ? memtable_key(node) : forward ? it->upper : it->lower;
    struct bad_block *bad = &it->disk->bad;
    if (it->err == OK && is_in_block(bad, it->family, forward ? from : to, forward ? to : from)) {
        it->err = read_bad_block(it->disk);
        node = NULL;
    }
    it->node = node;
    it->iter.valid = node != NULL;
    if (node != NULL) {
        it->iter.key = memtable_key(node);
        it->iter.value = bytes_of(version->data, version->len);
    }
}

static void memory_iter_seek(struct engine_iter *iter, struct bytes key)
{
    struct memory_iter *it = iter_of(iter);
    if (bytes_compare(key, it->lower) < 0)
        key = it->lower;
    mutex_lock(&it->disk->lock);
    settle_on(it, key, memtable_find(it->table, key), true);
    mutex_unlock(&it->disk->lock);
}

static void memory_iter_first(struct engine_iter *iter)
{
    memory_iter_seek(iter, iter_of(iter)->lower);
}

static void memory_iter_last(struct engine_iter *iter)
{
    struct memory_iter *it = iter_of(iter);
    mutex_lock(&it->disk->lock);
    struct memtable_node *node = memtable_find(it->table, it->upper);
    settle_on(it, it->upper, node == NULL ? it->table->last : node->previous, false);
    mutex_unlock(&it->disk->lock);
}

static void memory_iter_seek_before(struct engine_iter *iter, struct bytes key)
{
    struct memory_iter *it = iter_of(iter);
    if (bytes_compare(key, it->upper) >= 0) {
        memory_iter_last(iter);
        return;
    }
    mutex_lock(&it->disk->lock);
    settle_on(it, key, memtable_find_before(it->table, key), false);
    mutex_unlock(&it->disk->lock);
}

static void memory_iter_next(struct engine_iter *iter)
{
    struct memory_iter *it = iter_of(iter);
    assert(it->iter.valid);
    mutex_lock(&it->disk->lock);
    settle_on(it, memtable_key(it->node), it->node->next[0], true);
    mutex_unlock(&it->disk->lock);
}

static void memory_iter_prev(struct engine_iter *iter)
{
    struct memory_iter *it = iter_of(iter);
    assert(it->iter.valid);
    mutex_lock(&it->disk->lock);
    settle_on(it, memtable_key(it->node), it->node->previous, false);
    mutex_unlock(&it->disk->lock);
}

static enum err memory_iter_close(struct engine_iter *iter)
{
    struct memory_iter *it = iter_of(iter);
    mutex_lock(&it->disk->lock);
    memdisk_unpin(it->disk, &it->pin);
    mutex_unlock(&it->disk->lock);
    enum err err = it->err;
    free(it);
    return err;
}

/* ---- the whole --------------------------------------------------------------------------------- */
/* One that nothing waits for may never end. */
static enum err memory_flush(struct engine *engine, bool wait, struct why *why)
{
    struct memdisk *disk = disk_of(engine);
    mutex_lock(&disk->lock);
    enum err err = wait ? memdisk_begin_write(disk, true, why) : OK;
    if (err == OK && wait)
        memdisk_mark_flushed(disk);
    mutex_unlock(&disk->lock);
    return err;
}

static uint64_t memory_family_bytes(struct engine *engine, enum store_family family)
{
    struct memdisk *disk = disk_of(engine);
    mutex_lock(&disk->lock);
    uint64_t bytes = disk->tables[family].bytes;
    mutex_unlock(&disk->lock);
    return bytes;
}

/* New tables leave the reserve free. */
static enum err begin_rewrite(struct engine *engine, struct why *why)
{
    struct memdisk *disk = disk_of(engine);
    mutex_lock(&disk->lock);
    bool fits = disk->free_bytes > atomic_load(&engine->reserve_bytes);
    if (fits)
        disk->rewritten_with_bytes = disk->free_bytes;
    mutex_unlock(&disk->lock);
    return fits ? OK : why_set(why, ERR_DISK_FULL, "no space for new tables");
}

/* A compaction only flushes, because nothing is stored twice. */
static enum err memory_compact(struct engine *engine, enum store_family family, struct why *why)
{
    (void)family;
    enum err err = begin_rewrite(engine, why);
    return err == OK ? memory_flush(engine, true, why) : err;
}

static bool is_in_range(const struct leftover *leftover, const struct store_purge_range *range)
{
    struct buf key = BUF_INIT;
    buf_put_u8(&key, (uint8_t)leftover->family);
    buf_append_bytes(&key, leftover->key);
    bool ret = bytes_compare(buf_bytes(&key), range->start) >= 0 && bytes_compare(buf_bytes(&key), range->end) < 0;
    buf_done(&key);
    return ret;
}

/* Forgets the leftovers of a range that were removed up to the row `seq`. Returns whether there were any. */
static bool clean_range(struct memdisk *disk, const struct store_purge_range *range, uint64_t seq)
{
    uint32_t kept = 0, count = disk->leftovers_count;
    for (uint32_t i = 0; i < count; i++) {
        struct leftover *leftover = &disk->leftovers[i];
        if (leftover->seq > seq || !is_in_range(leftover, range))
            disk->leftovers[kept++] = *leftover;
        else
            free((void *)leftover->key.data);
    }
    disk->leftovers_count = kept;
    return kept < count;
}

enum { PURGE_STEPS_MAX = 100 };

/* Returns what store_purge reports. A purge that takes steps pauses after each range that it rewrites, or after several
 * if it has many. All steps remove only what was there at the first call, which is the least that store_purge
 * promises. But as in RocksDB, each waits for the snapshots that are older than its own. */
static const char *clean_ranges(struct memdisk *disk, struct store_purge *purge)
{
    struct list *first = list_first(&disk->pins);
    if (CONTAINER_OF(first, struct memdisk_pin, link)->seq < seq_of(disk, purge->snapshot))
        return "snapshot";

    memdisk_mark_flushed(disk);
    for (uint32_t rewritten = 0; purge->clean_count < purge->ranges_count; purge->clean_count++) {
        if (purge->takes_steps && rewritten > purge->ranges_count / PURGE_STEPS_MAX)
            return STORE_PURGE_PAUSED;
        bool is_rewritten = clean_range(disk, &purge->ranges[purge->clean_count], purge->snapshot_sequence);
        rewritten += is_rewritten;
        disk->rewritten_ranges += is_rewritten;
    }
    purge->is_rewritten = true;
    return NULL;
}

static enum err memory_purge(struct engine *engine, struct store_purge *purge, const char **ret_kept, struct why *why)
{
    struct memdisk *disk = disk_of(engine);
    enum err err = begin_rewrite(engine, why);
    if (err != OK)
        return err;

    purge->engine = engine;
    if (purge->snapshot == NULL)
        purge->snapshot = memory_snapshot_new(engine);

    mutex_lock(&disk->lock);
    bool is_damaged = disk->bad.is_there && disk->bad.is_known;
    if (!purge->is_planned)
        purge->snapshot_sequence = seq_of(disk, purge->snapshot);
    purge->is_planned = true;
    *ret_kept = is_damaged ? NULL : clean_ranges(disk, purge);
    mutex_unlock(&disk->lock);

    if (*ret_kept == NULL || (strcmp(*ret_kept, STORE_PURGE_PAUSED) == 0 && !purge->keeps_snapshot))
        store_purge_free_snapshot(purge);
    return is_damaged ? why_set(why, ERR_CORRUPT, "a table of messages is damaged") : OK;
}

static bool memory_has_damage(struct engine *engine)
{
    struct memdisk *disk = disk_of(engine);
    mutex_lock(&disk->lock);
    bool is_known = disk->bad.is_there && disk->bad.is_known;
    mutex_unlock(&disk->lock);
    return is_known;
}

static void memory_stop_compacting(struct engine *engine)
{
    (void)engine;
}

static void memory_count_write(struct engine *engine, uint64_t bytes, bool is_copy)
{
    (void)engine;
    (void)bytes;
    (void)is_copy;
}

static void memory_forget_cached(struct engine *engine)
{
    struct memdisk *disk = disk_of(engine);
    mutex_lock(&disk->lock);
    disk->cached = 0;
    mutex_unlock(&disk->lock);
}

static bool memory_is_backlogged(struct engine *engine)
{
    struct memdisk *disk = disk_of(engine);
    mutex_lock(&disk->lock);
    bool ret = disk->is_backlogged;
    mutex_unlock(&disk->lock);
    return ret;
}

static void memory_stats(struct engine *engine, bool visits_files, struct store_stats *ret)
{
    (void)visits_files;
    struct memdisk *disk = disk_of(engine);
    mutex_lock(&disk->lock);
    for (int i = 0; i < STORE_FAMILIES; i++) {
        ret->memtable_bytes += disk->tables[i].bytes;
        ret->estimated_keys += disk->tables[i].nodes;
    }
    ret->live_sst_bytes = disk->table_bytes;
    ret->disk_free_bytes = disk->free_bytes;
    ret->disk_total_bytes = disk->total_bytes;
    ret->background_errors = disk->writes_fail || disk->reads_fail || disk->is_stopped;
    mutex_unlock(&disk->lock);
}

static bool memory_has_space(struct engine *engine, uint64_t bytes)
{
    struct store_stats stats = {0};
    memory_stats(engine, false, &stats);
    return stats.disk_total_bytes == 0 || stats.disk_free_bytes >= atomic_load(&engine->reserve_bytes) + bytes;
}

static enum err memory_preallocate(struct engine *engine, uint64_t bytes, uint64_t *ret_bytes, struct why *why)
{
    (void)why;
    *ret_bytes = disk_of(engine)->can_preallocate ? bytes : 0;
    return OK;
}

static enum err memory_poll(struct engine *engine, struct why *why)
{
    struct store_stats stats = {0};
    memory_stats(engine, /* visits_files */ false, &stats);
    if (stats.background_errors == 0)
        return OK;

    struct memdisk *disk = disk_of(engine);
    mutex_lock(&disk->lock);
    enum err err = write_locked(disk, BYTES_NONE, /* sync */ false, why);
    mutex_unlock(&disk->lock);
    return err == OK ? why_set(why, ERR_DISK_FAILED, "a compaction cannot read") : err;
}

static enum err memory_check_wait(struct engine *engine, uint64_t *spacious_since_ms, struct why *why)
{
    (void)engine, (void)spacious_since_ms, (void)why;
    return OK;
}

static bool memory_take_error(struct engine *engine, struct why *ret)
{
    (void)engine, (void)ret;
    return false;
}

static void memory_close(struct engine *engine)
{
    struct memory *memory = CONTAINER_OF(engine, struct memory, engine);
    if (memory->is_open) {
        mutex_lock(&memory->disk->lock);
        assert(list_is_empty(&memory->disk->pins));
        memory->disk->is_open = false;
        mutex_unlock(&memory->disk->lock);
    }
    free(memory);
}

/* Decides now whether the failed write is there, like recovery from a log. */
static enum err open_locked(struct memdisk *disk, struct why *why)
{
    if (disk->is_open)
        return why_set(why, ERR_LOCKED, "another store is open on this disk in memory");
    if (disk->refuse_log)
        return why_set(why, ERR_LOG_TOO_SHORT, "the log of the disk in memory is damaged");
    disk->is_open = disk->has_database = true;
    disk->writes_fail = disk->reads_fail = disk->promise_fails = disk->is_stopped = false;
    if (disk->doubtful.len > 0) {
        memdisk_apply(disk, buf_bytes(&disk->doubtful));
        note_batch(disk, false);
        buf_clear(&disk->doubtful);
    }
    return OK;
}

static enum err memory_open(struct engine *engine, const struct store_options *options, bool create, struct why *why)
{
    struct memory *memory = CONTAINER_OF(engine, struct memory, engine);
    (void)options;
    (void)create;
    mutex_lock(&memory->disk->lock);
    enum err err = open_locked(memory->disk, why);
    mutex_unlock(&memory->disk->lock);
    memory->is_open = err == OK;
    return err;
}

static bool memory_has_database(struct engine *engine)
{
    return disk_of(engine)->has_database;
}

static struct raftlog_files *memory_log_files(struct engine *engine)
{
    return memlog_files(disk_of(engine));
}

/* ---- the promise file --------------------------------------------------------------------------- */
static bool memory_has_promise(struct engine *engine)
{
    return disk_of(engine)->promise.is_there;
}

static bool promise_fails(struct memdisk *disk)
{
    if (memdisk_is_due(&disk->fail_promise_in))
        disk->promise_fails = true;
    return disk->promise_fails;
}

static enum err promise_result(bool fails, struct why *why)
{
    return fails ? why_set(why, ERR_DISK_FAILED, "a test made this write fail") : OK;
}

static enum err memory_replace_promise(struct engine *engine, struct bytes bytes, struct why *why)
{
    struct memdisk *disk = disk_of(engine);
    mutex_lock(&disk->lock);
    bool fails = promise_fails(disk);
    if (!fails) {
        disk->promise.is_there = true;
        buf_clear(&disk->promise.now);
        buf_append_bytes(&disk->promise.now, bytes);
        memfile_settle(&disk->promise, true);
    }
    mutex_unlock(&disk->lock);
    return promise_result(fails, why);
}

static enum err memory_open_promise(struct engine *engine, size_t max_bytes, struct buf *ret, struct why *why)
{
    struct memdisk *disk = disk_of(engine);
    (void)max_bytes;
    (void)why;
    mutex_lock(&disk->lock);
    buf_append_bytes(ret, buf_bytes(&disk->promise.now));
    mutex_unlock(&disk->lock);
    return OK;
}

static enum err memory_write_promise(struct engine *engine, struct bytes bytes, uint64_t offset, struct why *why)
{
    struct memdisk *disk = disk_of(engine);
    mutex_lock(&disk->lock);
    assert(offset + bytes.len <= disk->promise.now.len);
    bool fails = promise_fails(disk);
    if (!fails)
        memcpy(disk->promise.now.data + offset, bytes.data, bytes.len);
    mutex_unlock(&disk->lock);
    return promise_result(fails, why);
}

static enum err memory_sync_promise(struct engine *engine, struct why *why)
{
    struct memdisk *disk = disk_of(engine);
    mutex_lock(&disk->lock);
    bool fails = promise_fails(disk);
    if (!fails)
        memfile_settle(&disk->promise, true);
    mutex_unlock(&disk->lock);
    return promise_result(fails, why);
}

static const struct engine_ops memory_ops = {
    .has_database = memory_has_database,
    .open = memory_open,
    .close = memory_close,
    .batch_new = memory_batch_new,
    .batch_free = memory_batch_free,
    .batch_clear = memory_batch_clear,
    .batch_put = memory_batch_put,
    .batch_delete = memory_batch_delete,
    .batch_delete_range = memory_batch_delete_range,
    .write = memory_write,
    .read_last_batch = memory_read_last_batch,
    .snapshot_new = memory_snapshot_new,
    .snapshot_free = memory_snapshot_free,
    .get = memory_get,
    .iter_new = memory_iter_new,
    .iter_seek = memory_iter_seek,
    .iter_seek_before = memory_iter_seek_before,
    .iter_first = memory_iter_first,
    .iter_last = memory_iter_last,
    .iter_next = memory_iter_next,
    .iter_prev = memory_iter_prev,
    .iter_close = memory_iter_close,
    .flush = memory_flush,
    .family_bytes = memory_family_bytes,
    .compact = memory_compact,
    .has_damage = memory_has_damage,
    .stop_compacting = memory_stop_compacting,
    .purge = memory_purge,
    .count_write = memory_count_write,
    .forget_cached = memory_forget_cached,
    .is_backlogged = memory_is_backlogged,
    .stats = memory_stats,
    .poll = memory_poll,
    .check_wait = memory_check_wait,
    .take_error = memory_take_error,
    .has_space = memory_has_space,
    .preallocate = memory_preallocate,
    .log_files = memory_log_files,
    .has_promise = memory_has_promise,
    .replace_promise = memory_replace_promise,
    .open_promise = memory_open_promise,
    .write_promise = memory_write_promise,
    .sync_promise = memory_sync_promise,
};

struct engine *memdisk_engine(struct memdisk *disk)
{
    struct memory *memory = alloc_zero(sizeof(*memory));
    memory->engine = (struct engine){.ops = &memory_ops, .name = "memory"};
    memory->disk = disk;
    return &memory->engine;
}

enum err memdisk_open_store(struct memdisk *disk, const struct store_options *options, struct store **ret_store,
                            struct why *why)
{
    return store_open_on(memdisk_engine(disk), options, ret_store, why);
}
