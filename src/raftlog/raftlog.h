/* SPDX-License-Identifier: Apache-2.0 */
/* The Raft log of all slots: entries, and term, vote and commit index of each slot. One write and one sync store
 * the new data of all slots. README.md has the format. Thread: any; a batch belongs to one thread at a time. */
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

/* Takes ownership of files, also on failure. owner: a random number of the data directory. An empty log of another owner counts as none.
 * Errors: ERR_NOT_FOUND  there are no files, and creates is false
 *         ERR_WRONG_FORMAT  a newer version has written a file
 *         ERR_WRONG_IDENTITY  a file has another owner
 *         ERR_DISK_FAILED, ERR_DISK_FULL, ERR_IO */
MUST_USE enum err raftlog_open(struct log_files *files, uint32_t slot_count, uint64_t owner, bool creates,
                               bool read_only, struct raftlog **ret, struct why *why);
void raftlog_close(struct raftlog *log); /* NULL is allowed */
/* Places in the log. A later write has a higher one. */
struct raftlog_places {
    uint64_t synced, end;
    /* The end of the last synced part that could not be read when the log was opened. 0: none; UINT64_MAX: unknown */
    uint64_t damaged_to;
};
void raftlog_get_places(struct raftlog *log, struct raftlog_places *ret);
/* Deletes files that are not part of the log: spare, unfinished and damaged ones. Call it when the log is
 * complete, because otherwise they may be needed to repair it. */
MUST_USE enum err raftlog_sweep(struct raftlog *log, struct why *why);

/* ---- writes --------------------------------------------------------------------------------- */
struct raftlog_batch {
    struct buf records; /* owned */
    uint32_t count;
};
void raftlog_batch_done(struct raftlog_batch *batch);
void raftlog_batch_clear(struct raftlog_batch *batch);

/* An entry replaces the one with the same index and all after it. */
void raftlog_put_entry(struct raftlog_batch *batch, uint32_t slot, const struct raftlog_entry *entry);
void raftlog_put_state(struct raftlog_batch *batch, uint32_t slot, const struct raftlog_state *state);
void raftlog_put_cut(struct raftlog_batch *batch, uint32_t slot, uint64_t from); /* removes [from, last] */
/* Removes the entries up to index, which must be in the log, and have this term. */
void raftlog_put_base(struct raftlog_batch *batch, uint32_t slot, uint64_t index, uint64_t term);
/* Removes all entries. The next one is index + 1. */
void raftlog_put_reset(struct raftlog_batch *batch, uint32_t slot, uint64_t index, uint64_t term);

/* Writes the batch atomically, and empties it, also on failure. With sync, this write and all earlier ones are
 * durable when it returns; the batch may be empty then.
 * Errors: ERR_DISK_FAILED, ERR_DISK_FULL  the result is unknown: write nothing more */
MUST_USE enum err raftlog_write(struct raftlog *log, struct raftlog_batch *batch, bool sync, struct why *why);

/* Writes the slot's entries in the oldest file again, into the newest one, so that the old file can be deleted. A damaged
 * entry is lost then. Does nothing if the disk is full, or if moves have written more than the other writes.
 * Errors: as raftlog_write */
MUST_USE enum err raftlog_move(struct raftlog *log, uint32_t slot, struct why *why);

/* Removes the bytes of removed entries from the disk: begins a new file, and for each old file writes its remaining
 * entries again and deletes it. Ends early if the disk is full, or when it has written as much as 16 files hold. The next
 * call continues with the oldest file.
 * Errors: as raftlog_write */
MUST_USE enum err raftlog_renew(struct raftlog *log, struct why *why);
/* A renewal pauses after it has read 16 files, so that other writes need not wait for all of them. Continue it until
 * raftlog_is_renewing returns false.
 * Errors: as raftlog_write */
MUST_USE enum err raftlog_continue_renewal(struct raftlog *log, struct why *why);
bool raftlog_is_renewing(struct raftlog *log); /* waits for a write that is under way */

/* Applies a batch in memory only, for a log that is opened read-only. The batch must not have entries. */
void raftlog_pretend(struct raftlog *log, struct raftlog_batch *batch);

/* ---- reads ---------------------------------------------------------------------------------- */
void raftlog_get_bounds(struct raftlog *log, uint32_t slot, struct raftlog_bounds *ret);
void raftlog_get_state(struct raftlog *log, uint32_t slot, struct raftlog_state *ret);
/* Returns the first entry after this index that is lost, or 0. The entries before and after it can be read. */
uint64_t raftlog_find_lost(struct raftlog *log, uint32_t slot, uint64_t after);
/* Replaces the contents of buf, to which ret->payload points.
 * Errors: ERR_NOT_FOUND  the log does not have the entry
 *         ERR_CORRUPT    it is damaged or lost
 *         ERR_DISK_FAILED */
MUST_USE enum err raftlog_read(struct raftlog *log, uint32_t slot, uint64_t index, struct buf *buf,
                               struct raftlog_entry *ret);

/* ---- size ----------------------------------------------------------------------------------- */
uint64_t raftlog_bytes(struct raftlog *log);       /* of all files */
uint64_t raftlog_index_bytes(struct raftlog *log); /* in memory */
/* Files are numbered in the order in which they become a part of the log. A file that is used again gets a new number,
 * but it still has old bytes. So its first number counts for *ret_oldest, also while it waits for that use. */
void raftlog_get_files(struct raftlog *log, uint32_t *ret_oldest, uint32_t *ret_newest);
/* Returns the slot's last entry in the oldest file. The file is deleted when no slot has entries in it. Returns 0
 * if the slot has no entry there, or if the files are not much larger than entries_bytes, the size of all entries. */
uint64_t raftlog_oldest(struct raftlog *log, uint32_t slot, uint64_t entries_bytes);

#endif
