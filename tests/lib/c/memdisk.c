/* SPDX-License-Identifier: Apache-2.0 */
/* A disk in memory. Every row keeps its older versions until the next flush, and `changes` lists
 * all writes in order. A crash undoes them from the end of the list. Read from the
 * start, the list shows which old versions can be freed: those that are flushed and that no reader
 * needs. This costs one step per written row. */
#include "memdisk_internal.h"

#include "base/alloc.h"
#include "store/layout.h"

struct memdisk *memdisk_new(void)
{
    struct memdisk *disk = alloc_zero(sizeof(*disk));
    mutex_init(&disk->lock);
    for (int i = 0; i < STORE_FAMILIES; i++)
        memtable_init(&disk->tables[i], (uint64_t)i);
    list_init(&disk->pins);
    disk->free_bytes = disk->total_bytes = (uint64_t)1 << 40;
    return disk;
}

static void clear_bad(struct memdisk *disk)
{
    buf_done(&disk->bad.first);
    buf_done(&disk->bad.last);
    buf_done(&disk->bad.covered);
    disk->bad = (struct bad_block){0};
}

/* Forgets the removals after the row `seq`. */
static void drop_leftovers(struct memdisk *disk, uint64_t seq)
{
    while (disk->leftovers_count > 0 && disk->leftovers[disk->leftovers_count - 1].seq > seq)
        free((void *)disk->leftovers[--disk->leftovers_count].key.data);
}

void memdisk_free(struct memdisk *disk)
{
    if (disk == NULL)
        return;
    assert(!disk->is_open);
    for (int i = 0; i < STORE_FAMILIES; i++)
        memtable_done(&disk->tables[i]);
    free(disk->changes);
    free(disk->batch_ends);
    drop_leftovers(disk, 0);
    free(disk->leftovers);
    buf_done(&disk->doubtful);
    buf_done(&disk->promise.now);
    buf_done(&disk->promise.synced);
    clear_bad(disk);
    memlog_wipe(disk);
    free(disk->logs);
    mutex_done(&disk->lock);
    free(disk);
}

/* ---- functions that need the lock -------------------------------------------------------------- */
void memdisk_pin(struct memdisk *disk, struct memdisk_pin *pin, uint64_t seq)
{
    pin->seq = seq;
    struct list *after = disk->pins.previous;
    while (after != &disk->pins && CONTAINER_OF(after, struct memdisk_pin, link)->seq > seq)
        after = after->previous;
    list_append(after->next, &pin->link);
}

void memdisk_unpin(struct memdisk *disk, struct memdisk_pin *pin)
{
    list_remove(&pin->link);
    memdisk_settle(disk);
}

void memdisk_settle(struct memdisk *disk)
{
    uint64_t needed = disk->flushed_seq;
    struct list *first = list_first(&disk->pins);
    if (first != NULL && CONTAINER_OF(first, struct memdisk_pin, link)->seq < needed)
        needed = CONTAINER_OF(first, struct memdisk_pin, link)->seq;
    while (disk->changes_count > 0 && disk->changes[disk->changes_start].seq <= needed) {
        struct change *change = &disk->changes[disk->changes_start++];
        disk->changes_count--;
        memtable_prune(change->table, change->node, change->seq);
    }
    if (disk->changes_count == 0)
        disk->changes_start = 0;
}

void memdisk_mark_flushed(struct memdisk *disk)
{
    disk->flushed_seq = disk->seq;
    disk->syncs++;
    disk->flushed_batches += disk->batches_count;
    disk->batches_count = disk->synced_count = 0;
    memdisk_settle(disk);
}

bool memdisk_is_due(uint64_t *fail_in)
{
    return *fail_in > 0 && --*fail_in == 0;
}

/* ---- crashes ----------------------------------------------------------------------------------- */
static void undo_to(struct memdisk *disk, uint64_t seq)
{
    while (disk->changes_count > 0) {
        struct change *change = &disk->changes[disk->changes_start + disk->changes_count - 1];
        if (change->seq <= seq)
            break;
        memtable_undo(change->table, change->node);
        disk->changes_count--;
    }
    drop_leftovers(disk, seq);
    disk->seq = seq;
}

void memfile_settle(struct memfile *file, bool keep)
{
    struct buf *from = keep ? &file->now : &file->synced;
    struct buf *to = keep ? &file->synced : &file->now;
    buf_clear(to);
    buf_append_bytes(to, buf_bytes(from));
}

/* The seq of the last row, if the write-ahead log had only its first `count` batches. */
static uint64_t seq_after(const struct memdisk *disk, uint32_t count)
{
    return count == 0 ? disk->flushed_seq : disk->batch_ends[count - 1];
}

uint32_t memdisk_unsynced_batches(struct memdisk *disk)
{
    mutex_lock(&disk->lock);
    uint32_t count = disk->batches_count - disk->synced_count;
    mutex_unlock(&disk->lock);
    return count;
}

/* Keeps up to `count` batches of the write-ahead log, and writes them to a table as the next start would. A failed
 * write with an unknown result comes last. */
static void recover(struct memdisk *disk, uint64_t count)
{
    assert(!disk->is_open && list_is_empty(&disk->pins));
    if (count < disk->batches_count) {
        disk->batches_count = (uint32_t)count;
        buf_clear(&disk->bad.covered); /* a removal may be among what is lost */
        undo_to(disk, seq_after(disk, disk->batches_count));
    } else {
        memdisk_apply(disk, buf_bytes(&disk->doubtful));
    }
    buf_clear(&disk->doubtful);
    memdisk_mark_flushed(disk);
}

void memdisk_cut_wal(struct memdisk *disk, uint32_t keep)
{
    mutex_lock(&disk->lock);
    recover(disk, keep);
    mutex_unlock(&disk->lock);
}

void memdisk_crash(struct memdisk *disk, int64_t keep)
{
    mutex_lock(&disk->lock);
    bool is_kill = keep == MEMDISK_KEEP_ALL;
    unsigned part = (unsigned)(disk->seq % 3);
    if (!is_kill && disk->seq % 2 == 0)
        memlog_reorder(disk);
    recover(disk, is_kill ? disk->batches_count : disk->synced_count + (uint64_t)keep);
    memlog_crash(disk, is_kill ? 100 : part * 50);
    memfile_settle(&disk->promise, is_kill);
    mutex_unlock(&disk->lock);
}

uint64_t memdisk_syncs(struct memdisk *disk)
{
    mutex_lock(&disk->lock);
    uint64_t syncs = disk->syncs;
    mutex_unlock(&disk->lock);
    return syncs;
}

bool memdisk_get_durable(struct memdisk *disk, enum store_family family, struct bytes key, struct buf *ret)
{
    mutex_lock(&disk->lock);
    const struct memtable_node *node = memtable_find(&disk->tables[family], key);
    const struct version *version = NULL;
    if (node != NULL && bytes_is_equal(memtable_key(node), key))
        version = node->newest;
    while (version != NULL && version->seq > seq_after(disk, disk->synced_count))
        version = version->older;
    bool is_there = version != NULL && !version->is_delete;
    buf_clear(ret);
    if (is_there)
        buf_append(ret, version->data, version->len);
    mutex_unlock(&disk->lock);
    return is_there;
}

void memdisk_tear_promise(struct memdisk *disk)
{
    mutex_lock(&disk->lock);
    struct memfile *file = &disk->promise;
    /* Half of each changed part of the file reached the disk. */
    for (size_t i = 0; i < file->now.len && i < file->synced.len;) {
        size_t run = 0;
        while (i + run < file->now.len && i + run < file->synced.len &&
               file->now.data[i + run] != file->synced.data[i + run])
            run++;
        memcpy(file->synced.data + i, file->now.data + i, (run + 1) / 2);
        i += run + 1;
    }
    mutex_unlock(&disk->lock);
}

static void wipe_database(struct memdisk *disk)
{
    assert(!disk->is_open);
    for (int i = 0; i < STORE_FAMILIES; i++)
        memtable_done(&disk->tables[i]);
    drop_leftovers(disk, 0);
    disk->seq = disk->flushed_seq = 0;
    disk->changes_start = disk->changes_count = 0;
    disk->flushed_batches = disk->batches_count = disk->synced_count = 0;
    disk->has_database = false;
    buf_clear(&disk->doubtful);
    clear_bad(disk);
    memlog_wipe(disk);
}

void memdisk_wipe_database(struct memdisk *disk)
{
    mutex_lock(&disk->lock);
    wipe_database(disk);
    mutex_unlock(&disk->lock);
}

void memdisk_wipe_promise(struct memdisk *disk)
{
    mutex_lock(&disk->lock);
    disk->promise.is_there = false;
    buf_clear(&disk->promise.now);
    buf_clear(&disk->promise.synced);
    mutex_unlock(&disk->lock);
}

void memdisk_wipe(struct memdisk *disk)
{
    memdisk_wipe_database(disk);
    memdisk_wipe_promise(disk);
}

static void copy_file(struct memfile *to, const struct memfile *from)
{
    to->is_there = from->is_there;
    buf_append_bytes(&to->now, buf_bytes(&from->now));
    buf_append_bytes(&to->synced, buf_bytes(&from->now));
}

struct memdisk *memdisk_clone(struct memdisk *disk)
{
    struct memdisk *copy = memdisk_new();
    mutex_lock(&disk->lock);
    for (int i = 0; i < STORE_FAMILIES; i++) {
        const struct memtable_node *node = disk->tables[i].head[0];
        for (; node != NULL; node = node->next[0]) {
            const struct version *version = memtable_visible(node, disk->seq);
            if (version != NULL)
                memtable_put(&copy->tables[i], memtable_key(node), ++copy->seq, bytes_of(version->data, version->len),
                             false);
        }
    }
    copy->flushed_seq = copy->seq;
    copy->flushed_batches = disk->flushed_batches + disk->batches_count;
    copy->has_database = disk->has_database;
    copy_file(&copy->promise, &disk->promise);
    memlog_copy(copy, disk);
    copy->free_bytes = disk->free_bytes;
    copy->total_bytes = disk->total_bytes;
    mutex_unlock(&disk->lock);
    return copy;
}

void memdisk_take_promise(struct memdisk *disk, struct memdisk *from)
{
    memdisk_wipe_promise(disk);
    mutex_lock(&from->lock);
    copy_file(&disk->promise, &from->promise);
    disk->flushed_batches = MAX(disk->flushed_batches, from->flushed_batches + from->batches_count);
    mutex_unlock(&from->lock);
}

/* ---- faults ------------------------------------------------------------------------------------ */
void memdisk_fail_write(struct memdisk *disk, uint64_t n, enum memdisk_outcome outcome)
{
    mutex_lock(&disk->lock);
    disk->fail_write_in = n;
    disk->fail_outcome = outcome;
    mutex_unlock(&disk->lock);
}

void memdisk_fail_sync(struct memdisk *disk, uint64_t n, enum memdisk_outcome outcome)
{
    mutex_lock(&disk->lock);
    disk->fail_sync_in = n;
    disk->fail_outcome = outcome;
    mutex_unlock(&disk->lock);
}

void memdisk_fail_read(struct memdisk *disk, uint64_t n)
{
    mutex_lock(&disk->lock);
    disk->fail_read_in = n;
    mutex_unlock(&disk->lock);
}

void memdisk_time_log_reads(struct memdisk *disk, uint64_t *clock_us, uint64_t us)
{
    mutex_lock(&disk->lock);
    disk->clock_us = clock_us;
    disk->log_read_us = us;
    mutex_unlock(&disk->lock);
}

void memdisk_fail_promise(struct memdisk *disk, uint64_t n)
{
    mutex_lock(&disk->lock);
    disk->fail_promise_in = n;
    mutex_unlock(&disk->lock);
}

void memdisk_set_space(struct memdisk *disk, uint64_t free_bytes, uint64_t total_bytes)
{
    mutex_lock(&disk->lock);
    disk->free_bytes = free_bytes;
    disk->total_bytes = total_bytes;
    mutex_unlock(&disk->lock);
}

void memdisk_set_table_bytes(struct memdisk *disk, uint64_t bytes)
{
    mutex_lock(&disk->lock);
    disk->table_bytes = bytes;
    mutex_unlock(&disk->lock);
}

void memdisk_set_backlogged(struct memdisk *disk, bool is_backlogged)
{
    mutex_lock(&disk->lock);
    disk->is_backlogged = is_backlogged;
    mutex_unlock(&disk->lock);
}

uint64_t memdisk_free_bytes(struct memdisk *disk)
{
    mutex_lock(&disk->lock);
    uint64_t free_bytes = disk->free_bytes;
    mutex_unlock(&disk->lock);
    return free_bytes;
}

void memdisk_set_free(struct memdisk *disk, uint64_t free_bytes)
{
    mutex_lock(&disk->lock);
    disk->free_bytes = free_bytes;
    mutex_unlock(&disk->lock);
}

void memdisk_refuse_log(struct memdisk *disk, bool refuse)
{
    mutex_lock(&disk->lock);
    disk->refuse_log = refuse;
    mutex_unlock(&disk->lock);
}

/* ---- damage ------------------------------------------------------------------------------------ */
static uint64_t count_rows(const struct memdisk *disk, enum store_family family)
{
    uint64_t count = 0;
    const struct memtable_node *node = disk->tables[family].head[0];
    for (; node != NULL; node = node->next[0])
        count += memtable_visible(node, disk->seq) != NULL;
    return count;
}

static struct memtable_node *row_at(const struct memdisk *disk, enum store_family family, uint64_t row)
{
    struct memtable_node *node = disk->tables[family].head[0];
    for (; node != NULL; node = node->next[0])
        if (memtable_visible(node, disk->seq) != NULL && row-- == 0)
            return node;
    return NULL;
}

uint64_t memdisk_steps(struct memdisk *disk)
{
    return disk->steps;
}

uint64_t memdisk_rows(struct memdisk *disk, enum store_family family)
{
    mutex_lock(&disk->lock);
    uint64_t count = count_rows(disk, family);
    mutex_unlock(&disk->lock);
    return count;
}

bool memdisk_flip(struct memdisk *disk, enum store_family family, uint64_t row, uint64_t bit)
{
    mutex_lock(&disk->lock);
    uint64_t count = count_rows(disk, family);
    if (count > 0) {
        struct version *version = row_at(disk, family, row % count)->newest;
        bit %= (uint64_t)version->len * 8;
        version->data[bit / 8] ^= (uint8_t)(1u << bit % 8);
    }
    mutex_unlock(&disk->lock);
    return count > 0;
}

/* The rows stay in the table, so that a block can be read again. What needs them fails before. */
bool memdisk_spoil(struct memdisk *disk, enum store_family family, uint64_t row, uint64_t rows)
{
    mutex_lock(&disk->lock);
    uint64_t count = count_rows(disk, family);
    bool done = count > 0 && rows > 0 && !disk->bad.is_there;
    if (done) {
        uint64_t first = row % count, last = first + rows > count ? count - 1 : first + rows - 1;
        disk->bad = (struct bad_block){.is_there = true, .family = family, .seq = disk->seq};
        buf_append_bytes(&disk->bad.first, memtable_key(row_at(disk, family, first)));
        buf_append_bytes(&disk->bad.last, memtable_key(row_at(disk, family, last)));
    }
    mutex_unlock(&disk->lock);
    return done;
}

void memdisk_unspoil(struct memdisk *disk)
{
    mutex_lock(&disk->lock);
    clear_bad(disk);
    mutex_unlock(&disk->lock);
}

void memdisk_compact(struct memdisk *disk, enum store_family family)
{
    mutex_lock(&disk->lock);
    struct bad_block *bad = &disk->bad;
    if (bad->is_there && !bad->is_known && bad->family == family)
        disk->is_stopped = bad->is_known = true;
    mutex_unlock(&disk->lock);
}

void memdisk_visit_leftovers(struct memdisk *disk, memdisk_on_leftover *visit, void *arg)
{
    mutex_lock(&disk->lock);
    for (uint32_t i = 0; i < disk->leftovers_count; i++) {
        const struct leftover *leftover = &disk->leftovers[i];
        if (leftover->family != STORE_MESSAGES)
            continue;
        uint64_t now = memdisk_message_version(disk, leftover->key);
        if (now == 0 || (now > leftover->version && now != UINT64_MAX))
            visit(leftover->key, leftover->version, arg);
    }
    mutex_unlock(&disk->lock);
}

/* Whether a removed row of the family `users` has been written again, as by a full install. Its old copy then has no name
 * that the new one lacks. A job's row is different, because its value loses the name. */
static bool is_stored_again(const struct memdisk *disk, struct bytes key)
{
    uint64_t log_index;
    if (key_delete_job_parse(key, &log_index))
        return false;
    const struct memtable_node *node = memtable_find(&disk->tables[STORE_USERS], key);
    return node != NULL && bytes_is_equal(memtable_key(node), key) && memtable_visible(node, disk->seq) != NULL;
}

uint32_t memdisk_count_old_names(struct memdisk *disk, uint32_t slot)
{
    uint32_t count = 0;
    mutex_lock(&disk->lock);
    for (uint32_t i = 0; i < disk->leftovers_count; i++) {
        const struct leftover *leftover = &disk->leftovers[i];
        const uint8_t *at = leftover->key.data + (leftover->family == STORE_SLOTS); /* those keys begin with a kind */
        bool is_of_slot = ((uint32_t)at[0] << 8 | at[1]) == slot;
        count += leftover->family == STORE_USERS && is_of_slot && !is_stored_again(disk, leftover->key);
        count += leftover->family == STORE_SLOTS && is_of_slot;
    }
    mutex_unlock(&disk->lock);
    return count;
}

bool memdisk_misplace(struct memdisk *disk, enum store_family family, uint64_t from, uint64_t to)
{
    mutex_lock(&disk->lock);
    uint64_t count = count_rows(disk, family);
    bool done = count > 1 && from % count != to % count;
    if (done) {
        const struct version *version = row_at(disk, family, from % count)->newest;
        struct memtable_node *node = row_at(disk, family, to % count);
        struct version *copy = alloc_copy(version, sizeof(*version) + version->len);
        copy->seq = node->newest->seq;
        copy->older = node->newest->older;
        disk->tables[family].bytes += copy->len - (uint64_t)node->newest->len;
        free(node->newest);
        node->newest = copy;
    }
    mutex_unlock(&disk->lock);
    return done;
}

bool memdisk_flip_promise(struct memdisk *disk, uint64_t bit)
{
    mutex_lock(&disk->lock);
    bool is_there = disk->promise.is_there && disk->promise.now.len > 0;
    if (is_there) {
        bit %= disk->promise.now.len * 8;
        disk->promise.now.data[bit / 8] ^= (uint8_t)(1u << bit % 8);
        memfile_settle(&disk->promise, true);
    }
    mutex_unlock(&disk->lock);
    return is_there;
}
