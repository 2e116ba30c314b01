/* SPDX-License-Identifier: Apache-2.0 */
/* The query with which the leader of a slot reads a delete job that it is running. Thread: any. */
#ifndef MSG_JOBS_H
#define MSG_JOBS_H

#include "msg/msg.h"

/* Reads the job that began at log_index. With counts_deletes, also counts the deletes that the job has made so far.
 * Strings are in arena.
 * Errors: ERR_NOT_FOUND no job began there, or it has ended; ERR_CORRUPT, ERR_DISK_FAILED */
MUST_USE enum err msg_get_running_job(struct msg *msg, uint32_t slot, uint64_t log_index, bool counts_deletes,
                                      struct arena *arena, struct msg_user_deletion *ret, struct why *why);

#endif
