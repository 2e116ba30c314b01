/* SPDX-License-Identifier: Apache-2.0 */
/* The Raft log of all slots. A batch collects the changes for one atomic write. README.md has the format. Thread: any;
 * a batch belongs to one thread at a time. */
#ifndef RAFTLOG_RAFTLOG_H
#define RAFTLOG_RAFTLOG_H

#include "base/buf.h"
#include "base/why.h"
#include "raftlog/files.h"

struct raftlog;

struct raftlog_entry {
    uint64_t index, term;
    uint8_t kind;         /* enum raft_entry_kind; this module does not interpret it */
    struct bytes payload; /* borrowed */
};

/* Raft's persistent state of a slot, besides its entries. */
struct raftlog_state {
    uint64_t term, vote, commit;
};

/* The log of a slot has the entries base + 1 to last. Some may be lost (raftlog_find_lost). If so many are lost that
 * the base is unknown, base_term is 0. */
struct raftlog_bounds {
    uint64_t base, base_term, last;
    bool has_state;
};

/* Loads the log, or with `creates` makes one if there is none. Takes ownership of files, also on failure.
 * read_only: opens the files only for reading; the caller must not write to the log.
 * owner: a random number that identifies the data directory. An empty log of another owner is treated as missing.
 * Errors: ERR_NOT_FOUND  there are no files, and creates is false
 *         ERR_WRONG_FORMAT  a newer version has written a file
 *         ERR_WRONG_IDENTITY  a file has another owner
 *         ERR_DISK_FAILED, ERR_DISK_FULL, ERR_IO */
MUST_USE enum err raftlog_open(struct raftlog_files *files, uint32_t slot_count, uint64_t owner, bool creates,
                               bool read_only, struct raftlog **ret, struct why *why);
void raftlog_close(struct raftlog *log); /* NULL is allowed */
/* File offsets in the log. A later write has a higher one. */
struct raftlog_file_offsets {
    uint64_t synced, end; /* up to where the log is synced; where the next write goes */
    /* Where the damage ends, if data that had been synced could not be read when the log was opened. 0: no damage;
     * UINT64_MAX: damage at an unknown file offset. */
    uint64_t damaged_to;
};
void raftlog_get_file_offsets(struct raftlog *log, struct raftlog_file_offsets *ret);
/* Deletes the files that raftlog_open found not to be part of the log: spare, unfinished and damaged ones. Call it
 * only after checking that the log lacks nothing, because a repair may need those files. */
MUST_USE enum err raftlog_delete_stray_files(struct raftlog *log, struct why *why);

/* ---- writes --------------------------------------------------------------------------------- */
struct raftlog_batch {
    struct buf records; /* owned */
    uint32_t count;
};
void raftlog_batch_done(struct raftlog_batch *batch);
void raftlog_batch_clear(struct raftlog_batch *batch);

/* Adds an entry to the batch. It replaces the slot's entry with the same index, and all later ones. */
void raftlog_put_entry(struct raftlog_batch *batch, uint32_t slot, const struct raftlog_entry *entry);
void raftlog_put_state(struct raftlog_batch *batch, uint32_t slot, const struct raftlog_state *state);
void raftlog_put_cut(struct raftlog_batch *batch, uint32_t slot, uint64_t from); /* removes [from, last] */
/* Removes the entries up to index. The entry at index must be in the log, and have this term. */
void raftlog_put_base(struct raftlog_batch *batch, uint32_t slot, uint64_t index, uint64_t term);
/* Removes all entries of the slot. Its next entry will have index + 1. */
void raftlog_put_reset(struct raftlog_batch *batch, uint32_t slot, uint64_t index, uint64_t term);

/* Writes the batch atomically, and empties it. With sync, this write and all earlier ones are durable when it returns.
 * To sync without writing, pass an empty batch.
 * Errors: ERR_DISK_FULL    there is no space for the next file; the log and the batch are unchanged
 *         ERR_DISK_FAILED  the result is unknown: write nothing more */
MUST_USE enum err raftlog_write(struct raftlog *log, struct raftlog_batch *batch, bool sync, struct why *why);

/* Allocates the next file in advance if fewer than `bytes` fit into the current one, unless the disk is nearly full.
 * Sets *ret_bytes to how many of these bytes can then be written without any free space.
 * Errors: ERR_DISK_FULL  the file system has refused space that it reports as free; *ret_bytes is set
 *         otherwise as raftlog_write */
MUST_USE enum err raftlog_preallocate(struct raftlog *log, uint64_t bytes, uint64_t *ret_bytes, struct why *why);

/* Copies the slot's entries from the oldest file to the newest, so that the oldest file can be deleted. An entry
 * that turns out to be damaged is recorded as lost. Does nothing if the disk is full, or if moves have already
 * written more bytes than ordinary writes. Errors: as raftlog_write. */
MUST_USE enum err raftlog_move(struct raftlog *log, uint32_t slot, struct why *why);

/* Starts a renewal, which rewrites the log so that no file contains removed entries: begins a new file, copies the
 * remaining entries of each old file, and deletes that file. Ends early if the disk is full, or after writing as
 * much as 16 files hold; call it again for the rest.
 * Errors: as raftlog_write. */
MUST_USE enum err raftlog_renew(struct raftlog *log, struct why *why);
/* No call deletes more than about one file of the full size, so that other writes need not wait for many. A renewal
 * then pauses, and so does the removal of files that a write has emptied. Continue both until raftlog_is_renewing
 * returns false.
 * Errors: as raftlog_write */
MUST_USE enum err raftlog_continue_renewal(struct raftlog *log, struct why *why);
bool raftlog_is_renewing(struct raftlog *log); /* waits for a write that is under way */

/* Applies a batch in memory only, for a log that is opened read-only. The batch must not have entries. */
void raftlog_apply_in_memory(struct raftlog *log, struct raftlog_batch *batch);

/* ---- reads ---------------------------------------------------------------------------------- */
void raftlog_get_bounds(struct raftlog *log, uint32_t slot, struct raftlog_bounds *ret);
void raftlog_get_state(struct raftlog *log, uint32_t slot, struct raftlog_state *ret);
/* Returns the first entry after this index that is lost, or 0. */
uint64_t raftlog_find_lost(struct raftlog *log, uint32_t slot, uint64_t after);
/* Reads the slot's entry `index` into *ret. ret->payload points into buf, whose contents are replaced.
 * Errors: ERR_NOT_FOUND  the log does not have the entry
 *         ERR_CORRUPT    it is damaged or lost
 *         ERR_DISK_FAILED */
MUST_USE enum err raftlog_read(struct raftlog *log, uint32_t slot, uint64_t index, struct buf *buf,
                               struct raftlog_entry *ret);

/* ---- size ----------------------------------------------------------------------------------- */
uint64_t raftlog_bytes(struct raftlog *log);       /* total size of the files, without the one kept for reuse */
uint64_t raftlog_index_bytes(struct raftlog *log); /* memory that the index of the entries uses */
/* Returns the oldest and newest generation whose bytes may still be on disk, or 0 for both if there are no files.
 *
 * This tells the caller when removed entries are really gone: if they were removed while *ret_newest was 7, their bytes
 * are gone once *ret_oldest is above 7.
 *
 * A file that is reused, or kept for reuse, may still hold old bytes. If the file of generation 3 is reused as
 * generation 9, *ret_oldest therefore stays at most 3. */
void raftlog_get_generations(struct raftlog *log, uint32_t *ret_oldest, uint32_t *ret_newest);
/* Returns the index of the slot's last entry in the oldest file, so that the caller can free that file by compacting
 * or moving the slot's entries. Returns 0 if the slot has no entry there. Also returns 0 if there is little to gain:
 * the files are not much larger than entries_bytes, the size of the entries of all slots. */
uint64_t raftlog_last_in_oldest_file(struct raftlog *log, uint32_t slot, uint64_t entries_bytes);

#endif
