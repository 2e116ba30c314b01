/* SPDX-License-Identifier: Apache-2.0 */
/* A disk in memory for unit tests, simulators and fuzzers. It survives the store that uses it,
 * loses unsynced writes in a crash, and fails when a test requests it. Nothing is random.
 *
 * Crash, wipe and damage it only while no store is open on it. Clones and faults are possible at
 * any time. Thread: any. */
#ifndef TESTS_LIB_MEMDISK_H
#define TESTS_LIB_MEMDISK_H

#include "store/engine.h"

struct memdisk;

struct memdisk *memdisk_new(void);
void memdisk_free(struct memdisk *disk); /* may be NULL; no store may be open on it */
/* Like store_open, but on this disk instead of options->dir. Only one store at a time:
 * ERR_LOCKED. */
MUST_USE enum err memdisk_open_store(struct memdisk *disk, const struct store_options *options,
                                     struct store **ret_store, struct why *why);
/* An engine for store_open_on and promise_open. The disk must outlive it. */
struct engine *memdisk_engine(struct memdisk *disk);

/* A copy of its current contents, like a copied folder. Everything in it is synced. */
struct memdisk *memdisk_clone(struct memdisk *disk);
void memdisk_wipe(struct memdisk *disk);          /* removes everything */
void memdisk_wipe_database(struct memdisk *disk); /* keeps the promise file */
void memdisk_wipe_promise(struct memdisk *disk);  /* keeps the database */
/* Replaces the promise file by that of another disk. With an older clone this gives a store that has lost the end of
 * its Raft log. The database gets the other's number of batches, or the store would refuse to open because of its rows. */
void memdisk_take_promise(struct memdisk *disk, struct memdisk *from);

/* ---- crashes -------------------------------------------------------------------------------- */
enum { MEMDISK_KEEP_ALL = -1 };
/* Number of batches that a power cut can remove. */
uint32_t memdisk_unsynced_batches(struct memdisk *disk);
/* A power cut: the first `keep` unsynced batches survive, but no unsynced data of the promise
 * file. MEMDISK_KEEP_ALL: as after a kill of the process, nothing is lost. */
void memdisk_crash(struct memdisk *disk, int64_t keep);
/* Of the batches since the last flush, only the first `keep` remain, even if later ones were synced. */
void memdisk_cut_wal(struct memdisk *disk, uint32_t keep);
/* Number of flushes and synced writes. Only these change what memdisk_get_durable returns. */
uint64_t memdisk_syncs(struct memdisk *disk);
/* Returns the value of a row after a power cut now, without unsynced batches. False: there is none. */
bool memdisk_get_durable(struct memdisk *disk, enum store_family family, struct bytes key, struct buf *ret);
/* Half of the unsynced data of the promise file survives a power cut. */
void memdisk_tear_promise(struct memdisk *disk);

/* ---- faults --------------------------------------------------------------------------------- */
enum memdisk_outcome {
    MEMDISK_ABSENT, /* the failed batch is missing after the next open */
    MEMDISK_PRESENT /* the failed batch is there nevertheless */
};
/* The n-th write from now on (1: the next; 0: none) fails, and all later ones until the next
 * open. */
void memdisk_fail_write(struct memdisk *disk, uint64_t n, enum memdisk_outcome outcome);
/* The same, but counts only synced writes and flushes. The failed batch is like an unsynced one. */
void memdisk_fail_sync(struct memdisk *disk, uint64_t n, enum memdisk_outcome outcome);
/* The n-th read from now on (a get, or a step of an iterator) fails, and all later ones until
 * the next open. 0: none. */
void memdisk_fail_read(struct memdisk *disk, uint64_t n);
/* The n-th write or sync of the promise file from now on fails. 0: none. */
void memdisk_fail_promise(struct memdisk *disk, uint64_t n);
/* Sets the space that store_stats reports. Writes do not change it. Without a free byte every write fails,
 * and a file of the Raft log is made only if it fits. Default: 1 TiB, all free. */
void memdisk_set_space(struct memdisk *disk, uint64_t free_bytes, uint64_t total_bytes);
void memdisk_set_table_bytes(struct memdisk *disk, uint64_t bytes);    /* likewise. Default: 0 */
void memdisk_set_backlogged(struct memdisk *disk, bool is_backlogged); /* the result of store_is_backlogged */
uint64_t memdisk_free_bytes(struct memdisk *disk);
void memdisk_set_free(struct memdisk *disk, uint64_t free_bytes); /* keeps the total */
/* The next opens report a damaged log: ERR_LOG_TOO_SHORT. */
void memdisk_refuse_log(struct memdisk *disk, bool refuse);

/* ---- slow reads ----------------------------------------------------------------------------- */
/* Gives the disk an empty cache of blocks. A read of a block that is not in it fails with ERR_WOULD_WAIT if the thread
 * must not wait (store_forbid_waiting), and otherwise loads the block. Every n-th read removes some block from the
 * cache; the seed says which. 0, the default: everything is in memory. */
void memdisk_set_cache(struct memdisk *disk, uint32_t n, uint64_t seed);
/* Sets the time that store_take_file_reads reports for each block that is loaded. No time passes. */
void memdisk_time_file_reads(struct memdisk *disk, uint64_t us);
/* While it is set, reads that may wait load no block: they are those of the test. */
void memdisk_bypass_cache(struct memdisk *disk, bool bypasses);
/* Each read of the Raft log adds `us` to *clock_us, which is borrowed. NULL ends that. */
void memdisk_time_log_reads(struct memdisk *disk, uint64_t *clock_us, uint64_t us);
uint64_t memdisk_waits(struct memdisk *disk); /* number of reads that have loaded a block */
/* Number of reads that would have loaded one without memdisk_bypass_cache: those of a test, or of a node's loop. */
uint64_t memdisk_bypassed(struct memdisk *disk);

/* ---- purging -------------------------------------------------------------------------------- */
/* Calls visit with the key of each removed or replaced message that no purge has removed from the files. visit must
 * not use the disk. */
typedef void memdisk_on_leftover(struct bytes key, uint64_t version, void *arg);
void memdisk_visit_leftovers(struct memdisk *disk, memdisk_on_leftover *visit, void *arg);
uint64_t memdisk_rewritten_ranges(struct memdisk *disk); /* counts those in which a purge has found something */
/* Counts the slot's removed user rows and blocks, and old rows of ended jobs, that no purge has removed from the files.
 * A row that has been stored again does not count. */
uint32_t memdisk_count_old_names(struct memdisk *disk, uint32_t slot);

/* ---- damage ---------------------------------------------------------------------------------- */
/* Rows that iterators have visited, with the one beyond their bounds. As in RocksDB, this includes removed rows, while an
 * older snapshot is open. */
uint64_t memdisk_steps(struct memdisk *disk);
uint64_t memdisk_rows(struct memdisk *disk, enum store_family family); /* rows that can be read */
/* Flips one bit in the value of row number `row % rows` of the family (in key order), at bit
 * `bit % bits`. Returns false if the family is empty. */
bool memdisk_flip(struct memdisk *disk, enum store_family family, uint64_t row, uint64_t bit);
/* A block of a table goes bad: `rows` rows of the family from this one on. Reads that need it fail with ERR_CORRUPT,
 * and so do reads near rows that are written there later. Allowed at any time; one at a time. False: no row, or
 * there is one. */
bool memdisk_spoil(struct memdisk *disk, enum store_family family, uint64_t row, uint64_t rows);
void memdisk_unspoil(struct memdisk *disk); /* the block can be read again */
/* The family is compacted. If that meets a bad block, all writes fail until the next open. */
void memdisk_compact(struct memdisk *disk, enum store_family family);
/* Flips a bit of the Raft log, so many bytes before its end. Returns false if the log is shorter. */
bool memdisk_flip_log(struct memdisk *disk, uint64_t back, unsigned bit);
uint64_t memdisk_log_end(struct memdisk *disk); /* offset of its end in its last file */
/* Stores the value of one row under the key of another one. Returns false if there are fewer
 * than two rows. */
bool memdisk_misplace(struct memdisk *disk, enum store_family family, uint64_t from, uint64_t to);
/* Flips a bit of the promise file. Returns false if there is no file. */
bool memdisk_flip_promise(struct memdisk *disk, uint64_t bit);

#endif
