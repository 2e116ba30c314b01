/* SPDX-License-Identifier: Apache-2.0 */
/* The files of a Raft log on a disk in memory. They are small, so that tests begin new ones often. */
#include "base/alloc.h"
#include "memdisk_internal.h"
#include "raftlog/files.h"

enum { FIRST_BYTES = 4096, BLOCK_BYTES = 128 };

struct memory_files {
    struct raftlog_files files;
    struct memdisk *disk; /* borrowed */
};

struct raftlog_file {
    struct memdisk *disk; /* borrowed */
    struct memlog *log;
};

static struct memdisk *disk_of(struct raftlog_files *files)
{
    return CONTAINER_OF(files, struct memory_files, files)->disk;
}

/* ---- functions that need the lock -------------------------------------------------------------- */
static struct memlog *find(const struct memdisk *disk, uint32_t number)
{
    for (uint32_t i = 0; i < disk->logs_count; i++)
        if (disk->logs[i]->number == number)
            return disk->logs[i];
    return NULL;
}

static struct memlog *add(struct memdisk *disk, uint32_t number)
{
    struct memlog *log = alloc_zero(sizeof(*log));
    log->number = number;
    disk->logs = alloc_grow(disk->logs, disk->logs_count, &disk->logs_capacity, sizeof(*disk->logs));
    disk->logs[disk->logs_count++] = log;
    return log;
}

static void free_log(struct memlog *log)
{
    buf_done(&log->now);
    buf_done(&log->synced);
    free(log);
}

static void settle(struct memlog *log, size_t keep)
{
    if (log->dirty_to <= log->dirty_from)
        return;
    size_t kept = log->dirty_from + keep;
    memcpy(log->synced.data + log->dirty_from, log->now.data + log->dirty_from, keep);
    memcpy(log->now.data + kept, log->synced.data + kept, log->dirty_to - kept);
    log->dirty_from = log->dirty_to = 0;
}

void memlog_crash(struct memdisk *disk, unsigned keep)
{
    for (uint32_t i = 0; i < disk->logs_count; i++) {
        struct memlog *log = disk->logs[i];
        settle(log, (log->dirty_to - log->dirty_from) * keep / 100);
    }
}

void memlog_reorder(struct memdisk *disk)
{
    for (uint32_t i = 0; i < disk->logs_count; i++) {
        struct memlog *log = disk->logs[i];
        for (size_t at = log->dirty_from; at < log->dirty_to; at++)
            if (at / BLOCK_BYTES % 2 == 0)
                log->now.data[at] = log->synced.data[at];
    }
}

void memlog_wipe(struct memdisk *disk)
{
    for (uint32_t i = 0; i < disk->logs_count; i++)
        free_log(disk->logs[i]);
    disk->logs_count = 0;
}

void memlog_copy(struct memdisk *to, const struct memdisk *from)
{
    for (uint32_t i = 0; i < from->logs_count; i++) {
        struct memlog *log = add(to, from->logs[i]->number);
        buf_append_bytes(&log->now, buf_bytes(&from->logs[i]->now));
        buf_append_bytes(&log->synced, buf_bytes(&from->logs[i]->now));
        log->end = from->logs[i]->end;
    }
    to->last_log = from->last_log;
    to->secrets = from->secrets;
}

bool memdisk_flip_log(struct memdisk *disk, uint64_t back, unsigned bit)
{
    mutex_lock(&disk->lock);
    struct memlog *log = find(disk, disk->last_log);
    bool done = log != NULL && back < log->end;
    if (done) {
        size_t at = log->end - 1 - (size_t)back;
        log->now.data[at] ^= (uint8_t)(1u << bit % 8);
        log->synced.data[at] = log->now.data[at];
    }
    mutex_unlock(&disk->lock);
    return done;
}

uint64_t memdisk_log_end(struct memdisk *disk)
{
    mutex_lock(&disk->lock);
    const struct memlog *log = find(disk, disk->last_log);
    uint64_t end = log == NULL ? 0 : log->end;
    mutex_unlock(&disk->lock);
    return end;
}

/* ---- files --------------------------------------------------------------------------------------- */
static enum err memory_list(struct raftlog_files *files, struct buf *ret, struct why *why)
{
    (void)why;
    struct memdisk *disk = disk_of(files);
    mutex_lock(&disk->lock);
    for (uint32_t i = 0; i < disk->logs_count; i++)
        buf_append(ret, &disk->logs[i]->number, sizeof(uint32_t));
    mutex_unlock(&disk->lock);
    return OK;
}

static enum err memory_open(struct raftlog_files *files, uint32_t number, bool creates, struct raftlog_file **ret,
                            uint64_t *ret_bytes, struct why *why)
{
    (void)why;
    struct memdisk *disk = disk_of(files);
    mutex_lock(&disk->lock);
    struct memlog *log = find(disk, number);
    assert((log == NULL) == creates);
    log = creates ? add(disk, number) : log;
    *ret = alloc(sizeof(**ret));
    **ret = (struct raftlog_file){disk, log};
    *ret_bytes = log->now.len;
    mutex_unlock(&disk->lock);
    return OK;
}

static void memory_close(struct raftlog_file *file)
{
    free(file);
}

static enum err memory_remove(struct raftlog_files *files, uint32_t number, struct why *why)
{
    (void)why;
    struct memdisk *disk = disk_of(files);
    mutex_lock(&disk->lock);
    struct memlog *log = find(disk, number);
    uint32_t at = 0;
    while (disk->logs[at] != log)
        at++;
    disk->logs[at] = disk->logs[--disk->logs_count];
    free_log(log);
    mutex_unlock(&disk->lock);
    return OK;
}

static enum err memory_read(struct raftlog_file *file, void *ret_data, size_t len, uint64_t offset, struct why *why)
{
    struct memdisk *disk = file->disk;
    mutex_lock(&disk->lock);
    if (disk->clock_us != NULL)
        *disk->clock_us += disk->log_read_us;
    if (memdisk_is_due(&disk->fail_read_in))
        disk->reads_fail = true;
    enum err err = OK;
    if (disk->reads_fail)
        err = why_set(why, ERR_DISK_FAILED, "a test made this read fail");
    else if (offset + len > file->log->now.len)
        err = why_set(why, ERR_CORRUPT, "the file is shorter");
    else
        memcpy(ret_data, file->log->now.data + offset, len);
    mutex_unlock(&disk->lock);
    return err;
}

static void copy_in(struct memlog *log, struct bytes bytes, size_t offset)
{
    assert(offset + bytes.len <= log->now.len);
    memcpy(log->now.data + offset, bytes.data, bytes.len);
    if (log->dirty_to == log->dirty_from)
        log->dirty_from = log->dirty_to = offset;
    log->dirty_from = offset < log->dirty_from ? offset : log->dirty_from;
    log->dirty_to = offset + bytes.len > log->dirty_to ? offset + bytes.len : log->dirty_to;
    log->end = offset + bytes.len;
}

static enum err memory_write(struct raftlog_file *file, struct bytes bytes, uint64_t offset, bool sync, struct why *why)
{
    struct memdisk *disk = file->disk;
    mutex_lock(&disk->lock);
    bool is_first = !disk->writes_fail;
    enum err err = memdisk_begin_write(disk, sync, why);
    bool is_there = err == OK || (is_first && disk->free_bytes > 0 && disk->fail_outcome == MEMDISK_PRESENT);
    if (is_there && bytes.len > 0) {
        copy_in(file->log, bytes, (size_t)offset);
        disk->last_log = file->log->number;
    }
    if (err == OK && sync)
        settle(file->log, file->log->dirty_to - file->log->dirty_from);
    mutex_unlock(&disk->lock);
    return err;
}

static enum err memory_extend(struct raftlog_file *file, uint64_t bytes, struct why *why)
{
    mutex_lock(&file->disk->lock);
    size_t more = (size_t)bytes - file->log->now.len;
    bool fits = more <= file->disk->free_bytes;
    if (fits) {
        memset(buf_extend(&file->log->now, more), 0, more);
        memset(buf_extend(&file->log->synced, more), 0, more);
    }
    mutex_unlock(&file->disk->lock);
    return fits ? OK : why_set(why, ERR_DISK_FULL, "no space for a file of the Raft log");
}

uint64_t memlog_secret(uint32_t n)
{
    return n * UINT64_C(0x9e3779b97f4a7c15);
}

static bool memory_has_space(struct raftlog_files *files, uint64_t bytes)
{
    (void)files, (void)bytes;
    return true; /* it shares its space with no other files */
}

static uint64_t memory_new_secret(struct raftlog_files *files)
{
    struct memdisk *disk = disk_of(files);
    mutex_lock(&disk->lock);
    uint32_t n = ++disk->secrets;
    mutex_unlock(&disk->lock);
    return memlog_secret(n);
}

static void memory_free(struct raftlog_files *files)
{
    free(CONTAINER_OF(files, struct memory_files, files));
}

static const struct raftlog_files_ops memory_ops = {
    .list = memory_list,
    .open = memory_open,
    .close = memory_close,
    .remove = memory_remove,
    .read = memory_read,
    .write = memory_write,
    .extend = memory_extend,
    .has_space = memory_has_space,
    .new_secret = memory_new_secret,
    .free = memory_free,
};

struct raftlog_files *memlog_files(struct memdisk *disk)
{
    struct memory_files *files = alloc_zero(sizeof(*files));
    files->files = (struct raftlog_files){.ops = &memory_ops,
                                          .first_file_bytes = FIRST_BYTES,
                                          .max_file_bytes = MEMLOG_MOST_BYTES,
                                          .block_bytes = BLOCK_BYTES};
    files->disk = disk;
    return &files->files;
}
