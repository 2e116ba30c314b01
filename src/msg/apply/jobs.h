/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg: the delete jobs of a slot (jobs.c). The functions that read return the errors of the
 * store. Thread: as state.h; those that take a snapshot: any. */
#ifndef MSG_APPLY_JOBS_H
#define MSG_APPLY_JOBS_H

#include "msg/apply/state.h"
#include "store/jobs.h"

struct job_rows {
    struct row_delete_job *rows; /* in an arena, with their strings */
    uint32_t count, capacity;
};

/* The ended jobs that a rising floor passes, without those that block a user. */
struct expired_jobs {
    struct job_rows removed;
    struct job_rows renewed; /* those with awaits_lift */
};

/* Where rows are read. All members are borrowed. */
struct job_lookup {
    struct store *store;
    const struct store_snapshot *snapshot; /* NULL: the newest rows; then no other thread may change them */
    uint32_t slot;
    struct arena *arena; /* for the results */
};

/* Reads the row of the job that began at log_index. Errors: also ERR_NOT_FOUND */
MUST_USE enum err jobs_read_one(struct job_lookup lookup, uint64_t log_index, struct row_delete_job *ret,
                                struct why *why);
/* Reads the jobs that a part of an index lists, in its order. */
MUST_USE enum err jobs_find(struct job_lookup lookup, struct job_range range, struct job_rows *ret, struct why *why);
/* Sets *ret to a list with the one job that has this id, or to an empty list. Rows from another node or a backup may
 * repeat an id: the first wins. */
MUST_USE enum err jobs_find_id(struct job_lookup lookup, struct bytes id, struct job_rows *ret, struct why *why);
/* Ended jobs expire together with the old records of the delete log. When the floor rises from old_floor to `floor`,
 * this finds the ended jobs whose rows last changed between these two log indexes. It divides them into those that the
 * caller must remove (ret->removed), and those that it must keep longer (ret->renewed). A job that still blocks a
 * user is in neither list. */
MUST_USE enum err jobs_find_expired(struct job_lookup lookup, uint64_t old_floor, uint64_t floor,
                                    struct expired_jobs *ret, struct why *why);
/* Lowers *floor until it passes at most WORK_FLOOR_JOBS ended jobs after old_floor, or only the jobs that one entry has
 * changed. */
MUST_USE enum err jobs_limit_floor(struct job_lookup lookup, uint64_t old_floor, uint64_t *floor);
/* Postpones the expiry of `jobs`, which a legal hold kept from finishing. Their rows must stay as a reminder to repeat
 * them after the hold is lifted. A job expires by the age of its row's last change, so this writes each row again,
 * with the index and time of `entry`, the log entry that is being applied. */
void jobs_renew(struct msg *msg, struct slot *slot, const struct job_rows *jobs, const struct entry *entry);
/* Removes the rows of these jobs, and returns the sum of their hashes. */
struct hash128 jobs_remove(struct store_batch *batch, uint32_t slot, const struct job_rows *jobs);
void job_copy_strings(struct arena *arena, struct row_delete_job *row); /* *row then points to the copies */
/* Clears the user and channel names in *row, which is of an ended job. The name of a blocked user stays. */
void job_withhold_names(struct row_delete_job *row);

/* Loads what a slot keeps of its jobs in memory: the running ones, and the blocked users. */
MUST_USE enum err jobs_load(struct msg *msg, struct slot *slot, struct why *why);
/* Only reads the rows that jobs_load needs, to bring them into the store's cache and to find damage. */
MUST_USE enum err jobs_check_load(struct msg *reader, uint32_t slot, struct why *why);
/* Applies DELETE_JOB. */
MUST_USE enum err job_apply(struct msg *msg, struct slot *slot, const struct entry *entry, struct why *why);
/* Reads the rows that job_apply would read. */
MUST_USE enum err job_check(struct msg *reader, uint32_t slot, const struct command *whole, struct why *why);

/* Returns the log index up to which the counts in the row of a running job include the job's deletes. Later deletes
 * must be counted from the delete log. The arguments are the fields of that row. */
static inline uint64_t job_counted_index(uint64_t log_index, uint64_t last_index)
{
    return last_index != 0 ? last_index : log_index;
}
/* Call it for each record that is about to be removed from the delete log, so that no job loses its progress.
 *
 * The progress of a running job is the counts in its row, plus its newer records in the delete log. So if one of the
 * `running` jobs has written `record`, the record's counts must move into the job's row. The updated rows collect in
 * changed_jobs, by the job's log index, until jobs_put_counts stores them. */
void jobs_count_record(struct msg *msg, const struct job_rows *running, const struct row_delete_record *record,
                       struct map *changed_jobs);
/* Writes the job rows that jobs_count_record has collected in changed_jobs. */
void jobs_put_counts(struct msg *msg, struct slot *slot, const struct job_rows *running, const struct map *changed_jobs,
                     const struct entry *entry);

#endif
