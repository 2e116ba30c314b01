/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg: the index of users, and the jobs that delete the messages of a selection (users.c).
 * Thread: as state.h. */
#ifndef MSG_USERS_H
#define MSG_USERS_H

#include "msg/apply/state.h"

struct user_marks *user_marks_new(const struct store *store, uint64_t bytes); /* 8 bytes for each pair */
/* Call it between entries: forgets rows that are in the store. */
void users_begin_entry(struct msg *msg);
void users_forget(struct msg *msg); /* rows of users were changed in another way */
/* Reads what user_wrote needs. May write the open batch. */
MUST_USE enum err user_look_up(struct msg *msg, struct slot *slot, const struct head *head, struct bytes from_uid,
                               struct why *why);
/* A message of the user is in the open batch. */
void user_wrote(struct msg *msg, struct slot *slot, const struct head *head, struct bytes from_uid, uint64_t seq,
                uint64_t index);
bool user_is_blocked(const struct slot *slot, struct bytes from_uid);
bool users_have_blocks(const struct msg *msg); /* false: user_is_known_blocked is false for all. Thread: any */
/* Whether the user is certainly blocked after the entries that are applied. Thread: any */
bool user_is_known_blocked(const struct msg *msg, uint32_t slot, struct bytes from_uid);
void users_forget_blocks(struct msg *msg, uint32_t slot);
MUST_USE enum err users_load(struct msg *msg, struct slot *slot, struct why *why);
MUST_USE enum err user_deletion_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why);
/* Reads the row of the job that began at log_index into arena. Errors: also ERR_NOT_FOUND */
MUST_USE enum err user_deletion_read(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                     uint64_t log_index, struct arena *arena, struct row_user_deletion *ret,
                                     struct why *why);
void user_deletion_keep(struct arena *arena, struct row_user_deletion *row); /* copies its strings to arena */
/* Removes the names from the row of an ended job, except that of a blocked user. */
void user_deletion_withhold(struct row_user_deletion *row);
struct user_deletions {
    struct row_user_deletion *rows; /* in the order in which they began */
    uint32_t count;
};
MUST_USE enum err user_deletions_read(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                      struct arena *arena, struct user_deletions *ret, struct why *why);
/* Removes the rows of channels in which a user of the job has written nothing since it began. *ret_gone: what they
 * added to the digest. */
MUST_USE enum err user_channels_remove(struct store *store, struct store_batch *batch, uint32_t slot,
                                       const struct row_user_deletion *row, struct hash128 *ret_gone, struct why *why);
/* Removes the rows of jobs that ended at floor or earlier, and their entries in jobs (of struct slot; may be NULL). Adds to *gone what they added to the digest. */
MUST_USE enum err user_deletions_collect(struct store *store, struct store_batch *batch, uint32_t slot, uint64_t floor,
                                         struct map *jobs, struct hash128 *gone, struct why *why);

/* The row of a running job has the counts of its deletes up to this log index. The delete log has the later ones. */
static inline uint64_t user_deletion_counted(uint64_t log_index, uint64_t last_index)
{
    return last_index != 0 ? last_index : log_index;
}
/* Adds a record that is about to be removed to the counts of its job, if that runs. jobs are all of the slot. counted
 * collects the changed rows, and user_deletions_put_counts writes them. */
void user_deletions_count(struct msg *msg, const struct slot *slot, const struct user_deletions *jobs,
                          const struct row_delete_record *record, struct map *counted);
void user_deletions_put_counts(struct msg *msg, struct slot *slot, const struct user_deletions *jobs,
                               const struct map *counted, uint64_t index);

#endif
