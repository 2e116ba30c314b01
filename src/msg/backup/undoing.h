/* SPDX-License-Identifier: Apache-2.0 */
/* Private header of src/msg/backup: the state of an undo in one slot. undo_ids.c finds the deletes that are taken
 * back. undo_requests.c finds the other requests that have asked for the same messages. undo.c brings the messages
 * back. Thread: as msg/backup.h. */
#ifndef MSG_BACKUP_UNDOING_H
#define MSG_BACKUP_UNDOING_H

#include "msg/apply/jobs.h"
#include "msg/backup/merging.h"

/* A *claim*: a range of seqs that one delete record covers. */
struct claim {
    struct range seqs;
    uint64_t log_index;
    bool is_undone, erases; /* erases: the delete is an erasure, which is final */
};

/* For each seq, the first record of some kind that covers it. */
struct claims {
    struct ranges seqs;  /* owned; of all items */
    struct claim *items; /* owned; they do not overlap, and ascend once all are added */
    uint32_t count, capacity;
};

/* The demand of a record that is not undone. */
struct later_demand {
    struct delete_demand demand;
    struct claim record; /* without seqs */
};

/* What the delete log says of a channel, from the log index of the current source on. */
struct later_records {
    struct claims removers;       /* all deletes. The first one of a seq has removed its message */
    struct claims not_undone;     /* the deletes that are not undone */
    struct ranges edited;         /* owned */
    struct later_demand *demands; /* owned; oldest first, without those that a later one includes */
    uint32_t demands_count, demands_capacity;
};

/* The messages of a channel that stay deleted for one reason. */
struct kept_messages {
    struct kept_messages *next;
    struct msg_kept kept; /* without its channel */
};

/* A channel in which a record is undone. It is known by its number, because the records of a forgotten channel have no
 * name. */
struct undone_channel {
    struct undone_channel *next;
    uint64_t number;        /* row_channel.number */
    struct channel name;    /* its id is empty until a record or a source has shown it */
    uint64_t deleted_count; /* the messages that the undone records have removed */
    /* The undone record that has forgotten the channel; index 0: none. */
    struct {
        uint64_t index, last_seq, time_ms;
    } forgotten;

    struct later_records later; /* valid during one source */

    /* Of a forgotten channel: the channel that has its name now, and takes its messages. */
    struct listed_channel *successor; /* borrowed; NULL: not yet known */
    uint64_t successor_first_ms;      /* a message with a later time would be out of order there */

    struct ranges judged_seqs; /* owned; the seqs that have returned or are in `kept` */
    uint64_t returned_count;
    struct range returned_seqs; /* the first and the last */
    struct kept_messages *kept, **kept_tail;
};

/* The log index of a user row that does not exist. It is above all real ones. */
#define NO_USER_ROW UINT64_MAX

/* A user who has written a message that an undone record has removed, in one channel. */
struct sender {
    struct sender *next;
    struct bytes name;
    struct channel channel;
    struct row_user_channel user_row; /* in the decider; log_index is NO_USER_ROW if it has none */
    uint32_t checked_at_survey;       /* the value of undo.survey_count for which may_be_selected is valid */
    bool may_be_selected;             /* some job may select this user in this channel */
    struct row_user_channel returned; /* covers the messages that have returned; first_seq 0: none has */
};

struct undo {
    struct arena arena; /* owned; the channels, the senders, and the values of the maps */

    /* What the operator has named. */
    const struct msg_undo *wanted; /* borrowed */
    struct ranges named_indexes;   /* owned; the log indexes of the deletes in this slot */
    struct map *named_jobs;        /* owned; id -> one of its copies in wanted->jobs */

    uint32_t survey_count;             /* how often undo_survey has run */
    uint64_t complete_after_at_survey; /* msg_merge.complete_after at the last time */
    struct ranges undone_indexes;      /* owned; the log indexes of all undone records that are written */
    uint64_t first_undone_index;       /* nothing is undone below this log index; UINT64_MAX: nothing in this slot is */
    struct undone_channel *channels, **channels_tail;
    struct map *by_number; /* owned; of the channels */

    /* The other jobs that are held, or had not ended by first_undone_index, in their own arena. */
    struct arena jobs_arena; /* owned */
    struct job_rows other_jobs;
    uint32_t other_jobs_survey_count; /* the value of survey_count for which they were read */

    struct sender *senders;
    struct map *by_sender; /* owned; the channel's number and the user's name -> struct sender */
    struct map *by_reason; /* owned; the channel's number, a reason and a log index -> struct kept_messages */
    struct buf key;        /* owned; of these two maps */

    bool has_later_records;  /* each channel's `later` is that of the current source */
    bool has_enough_sources; /* a whole full source from before first_undone_index was read */
    bool has_short_log;      /* a source was of no use, because the delete log is not complete since then */
};

/* ---- undo_ids.c ------------------------------------------------------------------------------------ */
/* Searches the delete records that have been restored so far for those that the operator wants undone. Adds their log
 * indexes to undo->undone_indexes, and their channels to undo->channels.
 * Errors: ERR_CONFLICT  the operator has named a delete or job that cannot be undone */
MUST_USE enum err undo_survey(struct msg_merge *merge, struct why *why);
/* Removes the undone records and jobs. Errors: ERR_NOT_FOUND  one that was named is not there */
MUST_USE enum err undo_remove(struct msg_merge *merge, struct why *why);

/* ---- undo_requests.c ------------------------------------------------------------------------------- */
/* Reads the delete records that are newer than the current source. They decide which of the source's messages may
 * return. Each channel that has undone deletes gets its records in channel->later. Call it only after all channels of
 * the source have been read into merge->source->channels, because the records of other channels are skipped. */
MUST_USE enum err undo_read_later_records(struct msg_merge *merge, struct why *why);
void later_records_done(struct later_records *later);
const struct claim *claims_find(const struct claims *claims, uint64_t seq); /* NULL: no record covers it */
/* Finds a record that is not undone, and has asked for a message too; NULL: there is none. removed_index: of the record
 * that has removed the message. */
const struct claim *undo_find_other_delete(const struct later_records *later, uint64_t seq, uint64_t timestamp_ms,
                                           uint64_t removed_index);
/* Finds a job that keeps a message deleted: one that is not undone, and that selects the message or may select it.
 * *ret_is_certain is false in the latter case. *ret is NULL if there is no such job, and is valid until the next
 * undo_survey. sender: the message's author, in which this function caches whether any job may select that user.
 * removed_index: the log index of the undone record that has removed the message. */
MUST_USE enum err undo_find_other_job(struct msg_merge *merge, const struct undone_channel *channel,
                                      struct sender *sender, const struct row_message *message, uint64_t removed_index,
                                      const struct row_delete_job **ret, bool *ret_is_certain, struct why *why);

#endif
