/* SPDX-License-Identifier: Apache-2.0 */
/* The state that a job which deletes the messages of a selection has in one slot. Rows, answers and the HTTP API share
 * it. The table `next_states` in msg/apply/users.c says how commands change it. */
#ifndef BASE_DELETE_JOB_H
#define BASE_DELETE_JOB_H

enum delete_job_state { DELETE_JOB_RUNNING, DELETE_JOB_DONE, DELETE_JOB_CANCELLED };
enum { DELETE_JOB_STATES = DELETE_JOB_CANCELLED + 1 };

#endif
