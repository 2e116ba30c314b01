/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Private header of src/msg: an in-memory index of the delete jobs of each slot. It gives the log indexes of the job
 * rows that a lookup needs, so that the lookup does not read all jobs. A job "blocks" if it refuses new messages of its
 * user.
 *
 * The index covers the slots that slot_open has loaded, as of the last applied entry. So it can be ahead of a snapshot,
 * but only by committed entries. Thread: the apply thread changes it, any thread reads.
 */
#ifndef MSG_JOB_INDEX_H
#define MSG_JOB_INDEX_H

#include "base/arena.h"
#include "store/rows.h"

struct job_index;

/* The zero value selects all jobs. */
struct job_filter {
    enum { JOBS_ALL, JOBS_WITH_ID, JOBS_BLOCKING, JOBS_DUE } kind;
    struct bytes name; /* WITH_ID: the id. BLOCKING: the user */
    /* DUE: selects the jobs that raising the delete log's floor to this log index affects: running jobs, and the ended
     * jobs that it removes */
    uint64_t floor;
};

bool job_filter_has(struct job_filter filter, const struct row_delete_job *row);

struct job_index *job_index_new(uint32_t slot_count);
void job_index_free(struct job_index *index);
/* Removes the jobs of a slot. job_index_select then returns NULL for the slot until job_index_complete is called. */
void job_index_clear(struct job_index *index, uint32_t slot);
void job_index_complete(struct job_index *index, uint32_t slot);
/* Adds or updates a job. old: its previous row; NULL: the job is new. */
void job_index_put(struct job_index *index, uint32_t slot, const struct row_delete_job *old,
                   const struct row_delete_job *row);
/* Removes a job, which must not block. */
void job_index_remove(struct job_index *index, uint32_t slot, const struct row_delete_job *row);

/* The jobs that one operator has begun. */
struct job_counts {
    int64_t running;
    int64_t kept; /* all that have a row, running or ended */
};
struct job_counts job_index_count(struct job_index *index, uint32_t slot, struct bytes operator_name);
/* As msg_last_job_end in jobs.h. */
uint64_t job_index_last_end(struct job_index *index, uint32_t slot, uint64_t before_ms, uint64_t max_index);

uint64_t job_index_find(struct job_index *index, uint32_t slot, struct bytes job); /* returns its log index; 0: none */
bool job_index_has_blocks(const struct job_index *index); /* false: no slot has blocked anyone */
bool job_index_blocks(struct job_index *index, uint32_t slot, struct bytes from_uid);

/* Returns the ascending log indexes of the selected jobs, in arena. NULL: the caller must read all rows. */
uint64_t *job_index_select(struct job_index *index, uint32_t slot, struct job_filter filter, struct arena *arena,
                           uint32_t *ret_count);

#endif
