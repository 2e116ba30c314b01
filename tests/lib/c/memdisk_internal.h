/* SPDX-License-Identifier: Apache-2.0 */
/* Internals of the disk in memory, for memengine.c (the storage engine), memdisk.c (crashes and
 * faults), and tests that damage single rows. */
#ifndef TESTS_LIB_MEMDISK_INTERNAL_H
#define TESTS_LIB_MEMDISK_INTERNAL_H

#include "base/list.h"
#include "memdisk.h"
#include "memtable.h"
#include "sys/thread.h"

/* A written version. It may have to be undone while it is not flushed. Older versions can be
 * freed when no reader needs them. */
struct change {
    struct memtable *table;
    struct memtable_node *node;
    uint64_t seq;
};

struct memfile {
    bool is_there;
    struct buf now, synced; /* current contents, and contents after a power cut */
};

enum { MEMLOG_MOST_BYTES = 16384 }; /* of a file of the Raft log, unless one write needs more */

/* A file of the Raft log. What was written from dirty_from to dirty_to is not synced. */
struct memlog {
    uint32_t number;
    struct buf now, synced;           /* of equal length */
    size_t dirty_from, dirty_to, end; /* end: of the last write */
};

/* A snapshot or iterator, which keeps the versions at seq. */
struct memdisk_pin {
    struct list link;
    uint64_t seq;
};

/* A block of a table that fails its checksum: rows of a family from first to last that were written up to seq. */
struct bad_block {
    bool is_there, is_known; /* known: a read has found it */
    enum store_family family;
    struct buf first, last; /* owned: keys */
    uint64_t seq;
    struct buf covered; /* owned: blocks of start and end of ranges that were removed since */
};

/* A removed or replaced message, or row with the name of a user, whose bytes remain on a real disk until it is purged. */
struct leftover {
    enum store_family family;
    struct bytes key; /* owned */
    uint64_t seq;     /* of the removal */
    uint64_t version; /* of the message */
};

/* The version of the message that has this key now: 0 if there is none, UINT64_MAX if its row is damaged. */
uint64_t memdisk_message_version(const struct memdisk *disk, struct bytes key);

struct memdisk {
    struct mutex lock; /* guards all below */
    struct memtable tables[STORE_FAMILIES];
    uint64_t seq, flushed_seq; /* of the last written row, and of the last one in a table */
    /* Writes in the order of seq, beginning at changes_start. Those up to flushed_seq are kept
     * only for readers. */
    struct change *changes;
    size_t changes_start, changes_count, changes_capacity;
    uint64_t flushed_batches; /* the number of the last batch in a table */
    uint64_t *batch_ends;     /* owned; for each batch in the write-ahead log, the seq of its last row */
    uint32_t batches_count, batches_capacity;
    uint32_t synced_count; /* so many of them survive a power cut */
    uint64_t syncs;
    struct list pins; /* of memdisk_pin, by seq */
    bool has_database, is_open, refuse_log;
    struct memfile promise;
    struct memlog **logs; /* owned; stay where they are while they are open */
    uint32_t logs_count, logs_capacity, last_log;
    uint32_t secrets; /* how many the log has drawn */

    uint64_t fail_write_in, fail_sync_in, fail_read_in, fail_promise_in; /* 0: no planned fault */
    uint64_t *clock_us, log_read_us;                                     /* memdisk_time_log_reads */
    enum memdisk_outcome fail_outcome;
    bool writes_fail, reads_fail, promise_fails;
    struct buf doubtful; /* rows of a failed batch that the next open will find */
    uint64_t free_bytes, total_bytes, table_bytes;
    bool can_preallocate;          /* false: as on a file system that cannot */
    uint64_t rewritten_with_bytes; /* free when tables were last rewritten; 0: never */
    uint64_t rewritten_ranges;     /* by all purges */
    struct leftover *leftovers;    /* owned, by seq */
    uint32_t leftovers_count, leftovers_capacity;
    struct bad_block bad;
    bool is_backlogged;
    uint32_t evicts_every; /* memdisk_set_cache */
    uint64_t file_read_us; /* memdisk_time_file_reads */
    uint64_t cached;       /* a bit for each block */
    uint64_t reads, waits, bypassed;
    _Atomic uint64_t steps; /* memdisk_steps */
    bool bypasses_cache;
    bool is_stopped; /* a compaction met the bad block: writes fail until the next open */
};

/* Needs the lock. Rows of a batch in the format of memengine.c. */
void memdisk_apply(struct memdisk *disk, struct bytes operations);
void memdisk_mark_flushed(struct memdisk *disk);
void memdisk_settle(struct memdisk *disk); /* frees versions that no reader needs */
void memdisk_pin(struct memdisk *disk, struct memdisk_pin *pin, uint64_t seq);
void memdisk_unpin(struct memdisk *disk, struct memdisk_pin *pin);
/* Decrements the counter. Returns true if this operation must fail. */
bool memdisk_is_due(uint64_t *fail_in);

/* memlog.c. A power cut keeps a part of what was not synced: of each file, `keep` percent. */
void memlog_crash(struct memdisk *disk, unsigned keep);
/* Before memlog_crash: the disk wrote in another order, so every second block lacks what was not synced. */
void memlog_reorder(struct memdisk *disk);
void memlog_wipe(struct memdisk *disk);
void memlog_copy(struct memdisk *to, const struct memdisk *from);
uint64_t memlog_secret(uint32_t n); /* the n-th secret of a log, from 1: runs can be repeated */
struct raftlog_files *memlog_files(struct memdisk *disk);
/* As each write to the disk, these may have to fail. Needs the lock. */
enum err memdisk_begin_write(struct memdisk *disk, bool sync, struct why *why);

/* Makes both contents equal: keeps the unsynced writes, or removes them. */
void memfile_settle(struct memfile *file, bool keep);

#endif
