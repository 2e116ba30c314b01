/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg: the index of users (users.c). Thread: as state.h. */
#ifndef MSG_USERS_H
#define MSG_USERS_H

#include "msg/apply/jobs.h"

/* Creates the cache of the (channel, user) pairs that have a user row. Each pair takes 8 of the `bytes`. */
struct user_filter *user_filter_new(const struct store *store, uint64_t bytes);
/* Call it before each log entry that appends messages. It keeps the cache msg->known_users small: once its rows are in
 * the store, they are dropped from it, and msg->user_filter only remembers that they exist. */
void users_trim_cache(struct msg *msg);
void users_clear_caches(struct msg *msg); /* call it after user rows were removed or installed */
/* Removes one pair from the caches, and keeps the others. Call it when an entry that is not an append changes the
 * pair's row. That entry must have written the open batch before its first change. */
void users_uncache_pair(struct msg *msg, uint32_t slot, struct channel channel, struct bytes from_uid);
/* Prepares for user_update_row: makes sure that the caches know whether the sender has a user row in the channel of
 * `head`, and reads the row if they do not. May write the open batch. */
MUST_USE enum err user_look_up(struct msg *msg, struct slot *slot, const struct head *head, struct bytes from_uid,
                               struct why *why);
/* Records in the index of users that from_uid has written in the channel of `head`. The entry at log index `index` has
 * just stored the user's message `seq`. Usually the user row exists already, and nothing is written.
 * Call user_look_up first: this function uses only the caches, and does not read the store. */
void user_update_row(struct msg *msg, struct slot *slot, struct head *head, struct bytes from_uid, uint64_t seq,
                     uint64_t index);
bool user_is_blocked(const struct slot *slot, struct bytes from_uid);
/* Notes that a job runs, so that new messages of its users write their rows again. Call it in the order in which the
 * jobs began. */
void users_begin_job(struct msg *msg, struct slot *slot, const struct row_delete_job *row);
/* Whether a running job would have selected a message of this part, if it had been stored before the job began. */
bool running_job_selects(const struct slot *slot, const struct command_part *part, uint64_t time_ms);
void users_end_job(struct msg *msg, struct slot *slot, uint64_t log_index); /* log_index: of the job's BEGIN */
void users_free_jobs(struct msg *msg, struct slot *slot);                   /* call it before the slot is freed */

struct user_row {
    struct bytes from_uid;
    struct channel channel;
    struct row_user_channel row;
};
struct user_rows {
    struct user_row *items;
    uint32_t count, capacity;
    bool has_more; /* rows after `last` were not examined */
    struct user_row last;
};
/* Reads the rows that a selection's users have in its channels into lookup.arena. It begins after the key of `after`
 * (all zero: at the first row), and examines at most WORK_JOB_USER_ROWS. */
MUST_USE enum err user_rows_read(struct job_lookup lookup, const struct selection *selection,
                                 const struct user_row *after, struct user_rows *ret, struct why *why);
/* Removes those of a finished job's rows that were last written before begin_index, the log index of its BEGIN.
 * Follows the entry's COMMAND_KEEPS_NAMED. */
void user_rows_remove(struct msg *msg, struct slot *slot, const struct entry *entry, const struct user_rows *rows,
                      uint64_t begin_index);

#endif
