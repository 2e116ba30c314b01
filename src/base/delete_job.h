/* SPDX-License-Identifier: Apache-2.0 */
/* What rows, answers and the HTTP API share of a delete job: a job that deletes the messages of a selection. */
#ifndef BASE_DELETE_JOB_H
#define BASE_DELETE_JOB_H

#include "base/hash.h"

/* The state of a job in one slot. msg/apply/jobs.c says how commands change it. */
enum delete_job_state {
    DELETE_JOB_RUNNING,
    DELETE_JOB_DONE, /* nothing that it selects is left. Only this state gets a certificate */
    DELETE_JOB_CANCELLED,
    DELETE_JOB_HELD /* it has deleted the rest, but a legal hold keeps some messages or channels */
};
enum { DELETE_JOB_STATES = DELETE_JOB_HELD + 1 };

/* Whether a job has done all that it could. */
static inline bool delete_job_is_finished(uint8_t state)
{
    return state == DELETE_JOB_DONE || state == DELETE_JOB_HELD;
}

/* Orders jobs that began in the same millisecond. The value is stored, and must not change. */
static inline uint64_t job_id_hash(struct bytes id)
{
    return hash64_of(id, 0);
}

#endif
