/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg/backup: the part of a merge that keeps later erasures in force. erased.c judges the
 * messages, and filter.c handles all other rows. Thread: as msg/backup.h. */
#ifndef MSG_BACKUP_FILTER_H
#define MSG_BACKUP_FILTER_H

#include "msg/backup/later.h"
#include "msg/backup/merging.h"

struct merge_filter {
    struct msg_filter_options options;
    struct later_slot *later; /* borrowed */
    /* Borrowed; the newest later backup. NULL unless options.kind is MSG_FILTER_BY_BACKUPS. */
    const struct later_source *newest;
    uint64_t index;     /* of the decider; 0: the slot has none */
    bool has_gap;       /* no later backup has the changes of some log indexes between the two */
    bool lacks_records; /* for that reason, or because they have expired, the record of an erasure may be missing */
    struct marks_reader marks;

    /* The erasure jobs that may cover a message of the decider. In the arena of the merge, like the next rows. */
    const struct later_job **jobs;
    uint32_t jobs_count, jobs_capacity;
    bool has_running_job;

    /* The rows with a name that is gone in the newest backup. They wait until it is known whether a message with that
     * name is restored. */
    struct waiting_row *waiting, **waiting_tail;
    struct map *waiting_keys; /* owned; a set: their families and keys */
    struct map *senders;      /* owned; a set: user_key_of the restored messages whose user rows may be waiting */
};

enum verdict {
    VERDICT_KEEP,
    VERDICT_ERASED,
    VERDICT_MAYBE_ERASED, /* by a job whose names are unknown */
    VERDICT_UNKNOWN       /* the later backups cannot show whether it was erased */
};

/* ---- erased.c -------------------------------------------------------------------------------------- */
void erased_select_jobs(struct msg_merge *merge); /* fills filter->jobs */
/* Whether a channel of the decider was removed afterwards. Its name may be in use again. */
bool erased_is_forgotten(const struct merge_filter *filter, const struct listed_channel *channel);
/* Whether an erasure has named this seq, or the newest backup lacks it for another reason. */
bool erased_names_seq(const struct merge_filter *filter, const struct listed_channel *channel, uint64_t seq);
bool erased_lacks_seq(const struct merge_filter *filter, const struct listed_channel *channel, uint64_t seq);
/* Errors: ERR_DISK_FAILED */
MUST_USE enum err erased_judge(struct merge_filter *filter, const struct listed_channel *channel,
                               const struct store_row *message, enum verdict *ret, struct why *why);

/* ---- filter.c -------------------------------------------------------------------------------------- */
/* Sets *ret_keeps to whether a message of the decider may be written, and counts it in the result if not. */
MUST_USE enum err filter_message(struct msg_merge *merge, struct listed_channel *channel, const struct store_row *row,
                                 bool *ret_keeps, struct why *why);
/* Returns whether the filter takes care of a row other than a message or a channel, which the caller then leaves. */
bool filter_takes_row(struct msg_merge *merge, const struct backup_row *row);
/* Call it after the last source, and before channels_finish. Writes the rows that have waited, and those that pass from
 * the later backups into the result. Errors: ERR_DISK_FAILED, ERR_DISK_FULL */
MUST_USE enum err filter_finish(struct msg_merge *merge, struct why *why);
void filter_free(struct merge_filter *filter); /* NULL is allowed */

#endif
