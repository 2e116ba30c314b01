/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg/backup: the state of a merge, which merge.c, channels.c and the undo share. Thread: as
 * msg/backup.h. */
#ifndef MSG_BACKUP_MERGING_H
#define MSG_BACKUP_MERGING_H

#include "msg/apply/state.h"
#include "msg/backup/rows.h"

/* What a merge has written of a channel of the decider. */
struct merged_channel {
    struct message_sum written;
    struct ranges missing;        /* the seqs of existing messages that no earlier source has supplied */
    struct ranges newly_supplied; /* those of them that the current source has supplied */
    /* The seqs of existing messages that another source knows as deleted or edited, and of these the edited ones. See
     * revoke_messages. */
    struct ranges revoked, revoked_by_edit;
    bool has_undeleted_messages; /* an undo has written messages into its deleted ranges */
};

struct msg_merge {
    struct msg_merge_options options;
    struct store_batch *batch;   /* owned */
    struct store_value value;    /* owned */
    struct msg_catalog *decider; /* owned; NULL: there was no source yet */
    struct msg_catalog *source;  /* the current one; owned, unless it is the decider */
    struct arena arena;          /* owned; the merged channels */
    /* A differential backup leaves out old dedup rows, delete records and jobs. Those that last changed above this
     * log index are all written; 0: nothing is missing. */
    uint64_t complete_after;
    /* Whether any source after the decider has supplied dedup rows, and whether one before the current source has. */
    bool has_supplied_dedup_rows, may_repeat_dedup_rows;
    struct slot_state state;
    struct hash128 digest;
    struct msg_merge_result result;
    struct undo *undo; /* owned; NULL: the restore takes nothing back */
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
/* Writes the rows that merge->batch has collected to the new store, so that reads see them. It does not sync. */
MUST_USE enum err merge_write(struct msg_merge *merge, struct why *why);
MUST_USE enum err merge_write_if_full(struct msg_merge *merge, struct why *why);
/* Turns the error of a read of the new store into ERR_DISK_FAILED, and sets why. Returns OK if err is OK. */
enum err merge_check_read(const struct msg_merge *merge, enum err err, struct why *why);
/* Finds a dedup generation. NULL: it has expired. */
struct generation *merge_find_generation(struct msg_merge *merge, uint64_t id);
/* Returns channel->merged, and creates it at the first call. Call it only when the channel's catalog is complete. */
struct merged_channel *merged_of(struct msg_merge *merge, struct listed_channel *channel);

/* ---- channels.c ------------------------------------------------------------------------------------ */
/* Call it after the last source. Writes the row of each channel, reports the messages that no source has supplied, and
 * lets their senders send them again. Errors: as msg_merge_end */
MUST_USE enum err channels_finish(struct msg_merge *merge, struct why *why);

/* ---- undo.c ---------------------------------------------------------------------------------------- */
/* Creates the state of an undo in one slot. Borrows `wanted`. */
struct undo *undo_new(const struct msg_undo *wanted, uint32_t slot);
void undo_free(struct undo *undo); /* NULL is allowed */
/* Decides whether the undo brings back a message that the current source has, but the decider does not. Sets *ret to
 * the channel into which the caller must write it, or to NULL if it does not return. */
MUST_USE enum err undo_admit(struct msg_merge *merge, const struct backup_row *message, struct listed_channel **ret,
                             struct why *why);
/* Brings the undo up to date with the delete records and jobs that a source has supplied. Call it after each source,
 * when its rows are written. is_whole: the source has given all its rows.
 * Errors: ERR_CONFLICT  as msg_merge_end_source */
MUST_USE enum err undo_end_source(struct msg_merge *merge, struct backup_scope scope, bool is_whole, struct why *why);
/* Whether an older source could still have messages that the undo brings back. */
bool undo_needs_source(const struct undo *undo);
/* Removes the undone records and jobs, writes the user rows of the messages that have returned, and reports the result.
 * Errors: ERR_NOT_FOUND, ERR_CONFLICT  as msg_merge_end */
MUST_USE enum err undo_end(struct msg_merge *merge, struct why *why);

#endif
