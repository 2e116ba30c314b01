/* SPDX-License-Identifier: Apache-2.0 */
/* The queries with which the leader of a slot runs its delete jobs, and removes old ones. Thread: any. */
#ifndef MSG_JOBS_H
#define MSG_JOBS_H

#include "msg/msg.h"

/* Reads the job that began at log_index. With counts_deletes, also counts the deletes that the job has made so far.
 * Strings are in arena.
 * Errors: ERR_NOT_FOUND no job began there, or it has ended; ERR_CORRUPT, ERR_DISK_FAILED */
MUST_USE enum err msg_get_running_job(struct msg *msg, uint32_t slot, uint64_t log_index, bool counts_deletes,
                                      struct arena *arena, struct msg_delete_job *ret, struct why *why);

/* Returns the highest log index, up to max_index, at which a job ended before before_ms; 0: none. Raising the floor of
 * requested deletes to this index removes the job. Jobs that block a user, or did so after their end, do not count.
 * Reads only memory. */
uint64_t msg_last_job_end(struct msg *msg, uint32_t slot, uint64_t before_ms, uint64_t max_index);

#endif
