/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg/snapshot: the state of a merge, which merge.c, channels.c and undo.c share. Thread: as
 * msg/snapshot.h. */
#ifndef MSG_SNAPSHOT_MERGING_H
#define MSG_SNAPSHOT_MERGING_H

#include "msg/apply/state.h"
#include "msg/snapshot/rows.h"

/* What a merge has written of a channel of the deciding source. */
struct merged_channel {
    struct message_sum written;
    struct ranges missing; /* the seqs of existing messages that no earlier source has supplied */
    struct ranges found;   /* those of them that the current source has supplied */
    /* The seqs of existing messages that another source knows as deleted or edited, and of these the edited ones. See
     * revoke_messages. */
    struct ranges revoked, replaced;
    bool has_returned; /* an undo has written messages into its deleted ranges */
};

struct msg_merge {
    struct msg_merge_options options;
    struct store_batch *batch;   /* owned */
    struct store_value value;    /* owned */
    struct msg_catalog *decider; /* owned; NULL: there was no source yet */
    struct msg_catalog *source;  /* the current one; owned, unless it is the decider */
    struct arena arena;          /* owned; the merged channels */
    /* The dedup rows and delete records that a differential decider leaves out are all written above this log index. */
    uint64_t complete_after;
    /* Whether any source has supplied dedup rows, and whether one before the current source has. */
    bool has_supplied_rows, may_repeat_rows;
    struct slot_state state;
    struct hash128 digest;
    struct msg_merge_result result;
    struct undo *undo; /* owned; NULL: the slot has no delete to take back */
};

static inline void merge_add_hash(struct msg_merge *merge, struct hash128 hash)
{
    merge->digest = hash128_add(merge->digest, hash);
}

static inline void merge_sub_hash(struct msg_merge *merge, struct hash128 hash)
{
    merge->digest = hash128_sub(merge->digest, hash);
}

/* ---- merge.c --------------------------------------------------------------------------------------- */
/* Writes the open batch, so that reads see its rows. */
MUST_USE enum err merge_write(struct msg_merge *merge, struct why *why);
MUST_USE enum err merge_write_if_full(struct msg_merge *merge, struct why *why);
/* Sets err and why for a failed read of the new store, unless err is OK. */
enum err merge_fault(const struct msg_merge *merge, enum err err, struct why *why);
struct generation *merge_find_generation(struct msg_merge *merge, uint64_t id); /* NULL: it has expired */
/* Returns channel->merged, and creates it at the first call. Call it only when the channel's catalog is complete. */
struct merged_channel *merged_of(struct msg_merge *merge, struct listed_channel *channel);

/* ---- channels.c ------------------------------------------------------------------------------------ */
/* Checks and writes all channels. Errors: as msg_merge_end */
MUST_USE enum err channels_finish(struct msg_merge *merge, struct why *why);

/* ---- undo.c ---------------------------------------------------------------------------------------- */
/* Removes the delete or job of options.undo from the rows of the deciding source, and sets merge->undo if it has
 * deleted something in this slot. All other functions need merge->undo. */
MUST_USE enum err undo_begin(struct msg_merge *merge, struct why *why);
/* Finds the seqs that the current source may return. */
MUST_USE enum err undo_begin_source(struct msg_merge *merge, struct why *why);
/* Sets *ret to the channel into which a message of the current source returns, or to NULL if it does not. */
MUST_USE enum err undo_admit(struct msg_merge *merge, const struct snapshot_row *message, struct listed_channel **ret,
                             struct why *why);
/* Errors: ERR_CONFLICT  the delete log does not reach back to this source */
MUST_USE enum err undo_end_source(struct msg_merge *merge, bool is_whole, struct why *why);
bool undo_needs_source(const struct undo *undo);
/* Writes the user rows of the messages that have returned, and reports and cancels the jobs that have not seen them. */
MUST_USE enum err undo_end(struct msg_merge *merge, struct why *why);
void undo_free(struct undo *undo); /* NULL is allowed */

#endif
