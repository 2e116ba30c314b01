/* SPDX-License-Identifier: Apache-2.0 */
/* The states of a delete job, and the hash of its id. */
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

/* Whether a job has deleted all that it may. That is not so for a cancelled job. */
static inline bool delete_job_is_finished(uint8_t state)
{
    return state == DELETE_JOB_DONE || state == DELETE_JOB_HELD;
}

/* Returns the hash by which a slot finds a job, and orders jobs that began in the same millisecond. The value is
 * stored, and must not change. */
static inline uint64_t job_id_hash(struct bytes id)
{
    return hash64_of(id, 0);
}

#endif
