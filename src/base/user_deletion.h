/* SPDX-License-Identifier: Apache-2.0 */
/* The state that a job which deletes the messages of a selection has in one slot. Rows, answers and the HTTP API share
 * it. The table `next_states` in msg/apply/users.c says how commands change it. */
#ifndef BASE_USER_DELETION_H
#define BASE_USER_DELETION_H

enum user_deletion_state { USER_DELETION_RUNNING, USER_DELETION_DONE, USER_DELETION_CANCELLED };
enum { USER_DELETION_STATES = USER_DELETION_CANCELLED + 1 };

#endif
