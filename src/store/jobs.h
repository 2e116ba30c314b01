/* SPDX-License-Identifier: Apache-2.0 */
/* The rows of delete jobs, and their indexes. A slot keeps every job for weeks, so no lookup may read all of them.
 * The indexes are derived from the rows: they are written with them, and are in no digest, install or backup.
 * Thread: as store.h. */
#ifndef STORE_JOBS_H
#define STORE_JOBS_H

#include "store/store.h"

/* Each index lists some of a slot's jobs. Entries with the same name or number are in the order in which the jobs
 * began. */
enum job_index {
    JOB_INDEX_BLOCKING = 1, /* jobs that block a user, by the name of the user */
    JOB_INDEX_ID,           /* all jobs, by job_id_hash */
    JOB_INDEX_RUNNING,      /* running jobs */
    JOB_INDEX_ENDED,        /* ended jobs, by changed_index */
    JOB_INDEX_PARTIAL,      /* jobs with is_partial */
    JOB_INDEX_HELD,         /* jobs that a legal hold has stopped */
    JOB_INDEX_VOID,         /* level 2: jobs with has_marks that were cancelled or held, by changed_index */
    JOB_INDEX_LAST = JOB_INDEX_VOID
};

/* A part of one index. Entries are ordered by name and number. Use the functions below. */
struct job_range {
    enum job_index index;
    enum { JOB_RANGE_WHOLE, JOB_RANGE_AT, JOB_RANGE_AFTER } extent;
    struct bytes name; /* at most MESSAGE_FROM_UID_MAX_BYTES */
    uint64_t number;
};

static inline struct job_range jobs_all_of(enum job_index index)
{
    return (struct job_range){.index = index, .extent = JOB_RANGE_WHOLE};
}
static inline struct job_range jobs_with_id_hash(uint64_t id_hash)
{
    return (struct job_range){JOB_INDEX_ID, JOB_RANGE_AT, .number = id_hash};
}
/* The jobs that block this user. */
static inline struct job_range jobs_blocking(struct bytes from_uid)
{
    return (struct job_range){JOB_INDEX_BLOCKING, JOB_RANGE_AT, .name = from_uid};
}
/* The jobs that block the users whose names sort after this one. */
static inline struct job_range jobs_blocking_after(struct bytes from_uid)
{
    return (struct job_range){JOB_INDEX_BLOCKING, JOB_RANGE_AFTER, .name = from_uid};
}
/* The ended jobs with a changed_index above this one. */
static inline struct job_range jobs_changed_after(uint64_t log_index)
{
    return (struct job_range){JOB_INDEX_ENDED, JOB_RANGE_AFTER, .number = log_index};
}

struct job_entry {
    uint64_t log_index;         /* the key of the job's row */
    struct bytes name;          /* BLOCKING: the user. Valid during the visit */
    uint64_t number;            /* ENDED, VOID: the job's changed_index. ID: id_hash */
    uint64_t began_ms, id_hash; /* these two let a list sort jobs without reading their rows */
    bool erases;
};

/* Writes the row of a job, and updates the indexes. old: the row that it replaces, or NULL. If this lifts a block, it
 * also writes the purge marker STORE_SLOT_NAMES_REMOVED. */
void store_put_delete_job(struct store_batch *batch, uint32_t slot, const struct row_delete_job *old,
                          const struct row_delete_job *row);
void store_remove_delete_job(struct store_batch *batch, uint32_t slot, const struct row_delete_job *row);
/* Returns how many index entries a job has. */
uint32_t store_count_job_entries(const struct row_delete_job *row);

typedef bool store_job_visitor(void *arg, const struct job_entry *entry); /* returns false to stop */
/* Lists the jobs that `range` selects from one index, for example jobs_blocking(user). Calls visit with the index entry
 * of each job, in the order of the index, until visit returns false.
 * Errors: ERR_CORRUPT, ERR_DISK_FAILED, ERR_WOULD_WAIT */
MUST_USE enum err store_visit_jobs(struct store *store, const struct store_snapshot *snapshot, uint32_t slot,
                                   struct job_range range, store_job_visitor *visit, void *arg);

/* The slot's delete jobs, oldest first. */
struct store_iter *store_iter_delete_jobs(struct store *store, const struct store_snapshot *snapshot, uint32_t slot);
/* The jobs that began before this log index, newest first. */
struct store_iter *store_iter_delete_jobs_before(struct store *store, const struct store_snapshot *snapshot,
                                                 uint32_t slot, uint64_t log_index);

/* Adds the rows of recently ended jobs to `purge`. When a job ends, its row is rewritten without the names of users and
 * channels. But the old version, with the names, stays in the files until the row is purged.
 *
 * Jobs that last changed at or before the log index purged_index are skipped, because earlier purges have covered them.
 * If many jobs are added, the indexes of the jobs are added too.
 * Errors: as store_visit_jobs */
MUST_USE enum err store_purge_add_jobs(struct store *store, struct store_purge *purge, uint32_t slot,
                                       uint64_t purged_index);
/* Adds to a purge the keys that have the names of users: the index of users, and JOB_INDEX_BLOCKING. A purge needs
 * them after the marker STORE_SLOT_NAMES_REMOVED. The marker cannot say which keys were removed, because it must not
 * contain a name itself. */
void store_purge_add_names(struct store_purge *purge, uint32_t slot);

#endif
