/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg: the index of users, and the delete jobs (users.c). The index has one "user row" for each
 * pair of a user and a channel in which that user has written. A delete job deletes the messages
 * that match a selector.
 * Thread: as state.h. */
#ifndef MSG_USERS_H
#define MSG_USERS_H

#include "msg/job_index.h"
#include "msg/apply/state.h"

/* Creates the cache of the (channel, user) pairs that have a user row. Each pair takes 8 of the `bytes`. */
struct user_filter *user_filter_new(const struct store *store, uint64_t bytes);
/* Call it before each append. Drops the cached user rows if all of them have been written to the store. */
void users_begin_entry(struct msg *msg);
void users_forget(struct msg *msg); /* clears the caches; call it after user rows were removed or installed */
/* Reads the user row that user_wrote will need. May write the open batch. */
MUST_USE enum err user_look_up(struct msg *msg, struct slot *slot, const struct head *head, struct bytes from_uid,
                               struct why *why);
/* Writes the user row, if necessary, after a message of the user was added to the open batch. */
void user_wrote(struct msg *msg, struct slot *slot, const struct head *head, struct bytes from_uid, uint64_t seq,
                uint64_t index);
bool user_is_blocked(const struct slot *slot, struct bytes from_uid);
MUST_USE enum err users_load(struct msg *msg, struct slot *slot, struct why *why);
MUST_USE enum err delete_job_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why);
/* Reads the row of the job that began at log_index into arena. Errors: also ERR_NOT_FOUND */
MUST_USE enum err delete_job_read(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                  uint64_t log_index, struct arena *arena, struct row_delete_job *ret, struct why *why);
void delete_job_keep(struct arena *arena, struct row_delete_job *row); /* copies its strings to arena */
/* Clears the user and channel names in *row, which is of an ended job. The name of a blocked user stays. */
void delete_job_withhold(struct row_delete_job *row);
struct job_rows {
    struct row_delete_job *rows; /* in the order in which they began */
    uint32_t count;
};
/* Reads all jobs of a slot. */
MUST_USE enum err delete_jobs_read(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                   struct arena *arena, struct job_rows *ret, struct why *why);
/* Reads the rows of the jobs that match filter. If the job index (job_index.h) covers the slot, no other row is read.
 * Thread: any, with a snapshot */
MUST_USE enum err delete_jobs_find(const struct msg *msg, const struct store_snapshot *snapshot, uint32_t slot,
                                   struct job_filter filter, struct arena *arena, struct job_rows *ret,
                                   struct why *why);
/* Returns a filter for the jobs that the command changes. */
struct job_filter delete_job_filter(const struct command_delete_job *command);
/*
 * Removes the user rows of the job's users, for the selected channels in which they have written nothing since the job
 * began. *ret_gone: the sum of the hashes of the removed rows.
 */
MUST_USE enum err user_channels_remove(struct store *store, struct store_batch *batch, uint32_t slot,
                                       const struct row_delete_job *row, struct hash128 *ret_gone, struct why *why);
/* Removes the jobs that have ended, block no user, and whose row last changed at log index `floor` or earlier. Also
 * removes them from index (may be NULL). Returns the sum of the hashes of the removed rows. */
struct hash128 delete_jobs_collect(struct store_batch *batch, uint32_t slot, uint64_t floor,
                                   const struct job_rows *jobs, struct job_index *index);

/* Returns the log index up to which the counts in the row of a running job include the job's deletes. Later deletes
 * must be counted from the delete log. The arguments are the fields of that row. */
static inline uint64_t delete_job_counted(uint64_t log_index, uint64_t last_index)
{
    return last_index != 0 ? last_index : log_index;
}
/*
 * Adds a delete record that is about to be removed to the counts of its job, if the job is running. `jobs` must contain
 * all running jobs. `counted` collects the changed rows, and delete_jobs_put_counts writes them.
 */
void delete_jobs_count(struct msg *msg, const struct slot *slot, const struct job_rows *jobs,
                       const struct row_delete_record *record, struct map *counted);
void delete_jobs_put_counts(struct msg *msg, struct slot *slot, const struct job_rows *jobs, const struct map *counted,
                            uint64_t index);

#endif
