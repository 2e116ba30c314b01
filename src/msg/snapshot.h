/* SPDX-License-Identifier: Apache-2.0 */
/* The rows of a slot in a backup or a journal, and how a restore builds a slot from them.
 *
 * A backup has the rows of a full copy (install.h). A journal has the same rows without messages: an edited message is a
 * row with only its edit, and the delete log and the dedup rows have only what concerns requested deletes.
 * `rows` are encoded as in a chunk (wire/chunk.h). Rows from a file are not trusted.
 * All functions can return ERR_CORRUPT and ERR_DISK_FAILED. Thread: each object is used by one thread at a time. */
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

/* Takes a snapshot of the store, which keeps removed rows in its files. Close it soon, and before the store.
 * Errors: ERR_UNREADY  an install is replacing the slot */
MUST_USE enum err msg_snapshot_open(struct msg *msg, uint32_t slot, bool is_journal, struct msg_snapshot **ret,
                                    struct why *why);
void msg_snapshot_close(struct msg_snapshot *snapshot); /* NULL is allowed */
const struct msg_snapshot_info *msg_snapshot_info(const struct msg_snapshot *snapshot);
/* Returns the next rows: about 256 KiB or one large row, possibly none. They are valid until the next call.
 * *ret_is_last: no more rows follow. The last call for a backup fails if the rows do not match the digest of the slot. */
MUST_USE enum err msg_snapshot_next(struct msg_snapshot *snapshot, struct bytes *ret_rows, bool *ret_is_last,
                                    struct why *why);

/* ---- one slot of a journal, in memory (journal.c) -------------------------------------------------- */
struct msg_journal;

struct msg_journal *msg_journal_new(uint32_t slot, uint64_t applied_index);
void msg_journal_free(struct msg_journal *journal); /* NULL is allowed */
/* Adds a copy of the next rows. */
MUST_USE enum err msg_journal_add(struct msg_journal *journal, struct bytes rows, struct why *why);

/* ---- building a slot (merge.c) ---------------------------------------------------------------------
 * msg_merge_begin, then msg_merge_add for all rows of the source with messages, if there is one, then msg_merge_end. */
struct msg_merge;

struct msg_merge_options {
    struct store *store; /* borrowed; it must have no state of the slot */
    uint32_t slot;
    const struct msg_journal *journal; /* borrowed; may be NULL. No message is written that it knows as deleted */
    bool journal_decides;              /* the journal is the newer source, and supplies all state except messages */
    uint64_t seq_margin;               /* raises the seq base; below 2^61 */
};

struct msg_merge_counts {
    uint64_t messages, channels; /* written */
    uint64_t dropped;            /* messages that the journal knows as deleted or edited */
};

/* The caller frees *ret, also after an error. */
MUST_USE enum err msg_merge_begin(const struct msg_merge_options *options, struct msg_merge **ret, struct why *why);
/* Writes the rows that are kept, without a log: they are durable after store_flush. */
MUST_USE enum err msg_merge_add(struct msg_merge *merge, struct bytes rows, struct why *why);
/* Writes the channels and the applied position, which must be above all log indexes in the rows.
 * Errors: ERR_BAD_PARAMETER  the margin would raise a seq above the maximum */
MUST_USE enum err msg_merge_end(struct msg_merge *merge, struct raft_pos applied, struct msg_merge_counts *ret,
                                struct why *why);
void msg_merge_free(struct msg_merge *merge); /* NULL is allowed */

/* ---- state that belongs in every slot (spread.c) ---------------------------------------------------- */
struct msg_spread_result {
    uint64_t seq_base;       /* of all slots */
    uint32_t jobs_cancelled; /* they had ended in some slots and not begun in others, so their selection is unknown */
};

/* Gives all slots of a restored store the same jobs, blocks, retention rules and seq base. It may raise the applied index
 * of a slot. known_ms: for each slot, the time of the source that decided; 0: it had none. */
MUST_USE enum err msg_spread(struct store *store, const uint64_t *known_ms, uint64_t now_ms,
                             struct msg_spread_result *ret, struct why *why);

#endif
