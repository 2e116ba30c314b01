/* SPDX-License-Identifier: Apache-2.0 */
/* What rows, answers and the HTTP API share of a delete job: a job that deletes the messages of a selection. */
#ifndef BASE_DELETE_JOB_H
#define BASE_DELETE_JOB_H

#include "base/hash.h"

/* The state of a job in one slot. msg/apply/jobs.c says how commands change it. */
enum delete_job_state { DELETE_JOB_RUNNING, DELETE_JOB_DONE, DELETE_JOB_CANCELLED };
enum { DELETE_JOB_STATES = DELETE_JOB_CANCELLED + 1 };

/* Orders jobs that began in the same millisecond. The value is stored, and must not change. */
static inline uint64_t job_id_hash(struct bytes id)
{
    return hash64_of(id, 0);
}

#endif
