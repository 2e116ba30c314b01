/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the rows of a slot for a backup or a journal, and builds a slot from such rows in a restore.
 *
 * A backup has the rows of a full install (install.h). A journal has no messages: for an edited message it has only
 * the seq and the log index of the edit, and it has only the delete records and dedup rows that concern deletes
 * requested by clients. `rows` are encoded as in a chunk (wire/chunk.h). Rows from a file are not trusted. All
 * functions can return ERR_CORRUPT and ERR_DISK_FAILED. Thread: each object is used by one thread at a time.
 */
#ifndef MSG_SNAPSHOT_H
#define MSG_SNAPSHOT_H

#include "msg/msg.h"
#include "raft/types.h"

/* ---- reading a slot (read.c) ---------------------------------------------------------------------- */
struct msg_snapshot;

struct msg_snapshot_info {
    struct raft_pos applied;
    uint64_t messages, channels; /* returned so far */
};

/*
 * Takes a snapshot of the store. Close it soon, because it keeps removed rows on disk, and close it before the store.
 * Errors: ERR_UNREADY  an install is replacing the slot
 */
MUST_USE enum err msg_snapshot_open(struct msg *msg, uint32_t slot, bool is_journal, struct msg_snapshot **ret,
                                    struct why *why);
void msg_snapshot_close(struct msg_snapshot *snapshot); /* NULL is allowed */
const struct msg_snapshot_info *msg_snapshot_info(const struct msg_snapshot *snapshot);
/* Returns the next rows: about 256 KiB or one large row, possibly none. They are valid until the next call.
 * *ret_is_last: no more rows follow. The last call for a backup fails if the rows do not match the slot's digest. */
MUST_USE enum err msg_snapshot_next(struct msg_snapshot *snapshot, struct bytes *ret_rows, bool *ret_is_last,
                                    struct why *why);

/* ---- one slot of a journal, in memory (journal.c) -------------------------------------------------- */
struct msg_journal;

struct msg_journal *msg_journal_new(uint32_t slot, uint64_t applied_index);
void msg_journal_free(struct msg_journal *journal); /* NULL is allowed */
/* Adds a copy of the next rows. */
MUST_USE enum err msg_journal_add(struct msg_journal *journal, struct bytes rows, struct why *why);

/* ---- building a slot (merge.c) --------------------------------------------------------------------- */
/* Call msg_merge_begin, msg_merge_add for all rows of the backup or replica (if any), then msg_merge_end. */
struct msg_merge;

struct msg_merge_options {
    struct store *store; /* borrowed; it must have no state of the slot */
    uint32_t slot;
    const struct msg_journal *journal; /* borrowed; may be NULL. Messages that it lists as deleted are dropped */
    bool journal_decides; /* the journal is newer than the backup, so it supplies all state except messages */
    uint64_t seq_margin;  /* added to STORE_SLOT_SEQ_BASE, to skip seqs that were used after the backup; below 2^61 */
};

struct msg_merge_counts {
    uint64_t messages, channels; /* written */
    uint64_t dropped;            /* messages that the journal lists as deleted or edited */
};

/* The caller frees *ret, also after an error. */
MUST_USE enum err msg_merge_begin(const struct msg_merge_options *options, struct msg_merge **ret, struct why *why);
/*
 * Writes the rows that survive the merge. It bypasses the write-ahead log, so they are durable only after store_flush.
 */
MUST_USE enum err msg_merge_add(struct msg_merge *merge, struct bytes rows, struct why *why);
/* Writes the channels and the applied position, which must be above all log indexes in the rows.
 * Errors: ERR_BAD_PARAMETER  the margin would raise a seq above the maximum */
MUST_USE enum err msg_merge_end(struct msg_merge *merge, struct raft_pos applied, struct msg_merge_counts *ret,
                                struct why *why);
void msg_merge_free(struct msg_merge *merge); /* NULL is allowed */

/* ---- state that belongs in every slot (spread.c) ---------------------------------------------------- */
struct msg_spread_result {
    uint64_t seq_base; /* of all slots */
    /* jobs that had ended in some slots and not begun in others. An ended job no longer has its selector, so it cannot
     * continue */
    uint32_t jobs_cancelled;
};

/* Gives all slots of a restored store the same jobs, blocked users, retention rules and seq base. It may raise the
 * applied index of a slot. known_ms: for each slot, the time up to which the backup, journal or replica that supplied
 * its state was current; 0: the slot had no such source. */
MUST_USE enum err msg_spread(struct store *store, const uint64_t *known_ms, uint64_t now_ms,
                             struct msg_spread_result *ret, struct why *why);

#endif
