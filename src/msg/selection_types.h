/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The part of types.h for deletes across channels: the query for the messages of a selection (base/selection.h), and
 * the state of the jobs that delete them.
 */
#ifndef MSG_SELECTION_TYPES_H
#define MSG_SELECTION_TYPES_H

#include "base/channel.h"
#include "base/delete_origin.h"
#include "base/ranges.h"
#include "base/selection.h"
#include "base/delete_job.h"

struct msg_message;

/* Which details to return for each channel with selected messages. Counts are always returned. */
enum { MSG_SELECTED_ROWS_MAX = 100000 /* messages that one query may examine */ };
enum msg_selection_wants { MSG_SELECTED_COUNTS, MSG_SELECTED_MESSAGES, MSG_SELECTED_RANGES };

struct msg_selection_query {
    uint32_t slot;
    struct selection selection; /* passes selection_check */
    uint8_t wants;              /* enum msg_selection_wants */
    bool skips_damaged;         /* leave out rows that cannot be read; not sent to other nodes */
    uint32_t rows_max;          /* limit on the messages to examine, selected or not; 0: 2,000 */
    uint32_t limit;             /* limit on the selected messages; 0: none */
    uint64_t max_bytes;         /* for MSG_SELECTED_MESSAGES: size limit of the answer; 0: MSG_PAGE_MAX_BYTES */
    uint64_t below_index;       /* only messages of earlier log entries; 0: all */
    struct channel next;        /* `next` of the previous answer, with next_seq; no id: from the beginning */
    uint64_t next_seq;
};

struct msg_selected_channel {
    struct channel channel;
    uint64_t count, bytes;              /* messages in this answer, and their payload bytes */
    const struct msg_message *messages; /* MESSAGES: `count` of them */
    const struct range *ranges;         /* RANGES: their seqs, at most DELETE_RANGES_MAX ranges */
    uint32_t ranges_count;
};

struct msg_selected {
    const struct msg_selected_channel *channels; /* those with selected messages; by type and id */
    uint32_t channels_count;
    bool is_blocked;     /* set only for MSG_SELECTED_COUNTS of a single user: new messages of that user are refused */
    bool has_damage;     /* skips_damaged has left out rows */
    bool more;           /* can be set even if this answer has no channels */
    struct channel next; /* with `more`: where to continue; can be the last of `channels` */
    uint64_t next_seq;
    uint64_t applied_index;
};

/* The result of a DELETE_JOB command. Every value but the first is a reason why a job has not begun. */
enum job_outcome {
    JOB_ACCEPTED,
    JOB_TOO_MANY_RUNNING, /* its operator has LIMITED_RUNNING_JOBS_MAX running jobs */
    JOB_TOO_MANY_KEPT,    /* the slot keeps LIMITED_KEPT_JOBS_MAX jobs of its operator */
    JOB_OUTCOMES
};

/* A job that deletes the messages of a selection, in one slot. */
struct msg_delete_job {
    uint32_t slot;
    uint64_t log_index; /* the job covers the messages of earlier log entries */
    uint8_t state;      /* enum delete_job_state */
    struct bytes job;
    struct selection selection; /* as in struct row_delete_job */
    bool blocks, erases;
    struct delete_origin origin;
    uint64_t began_ms, ended_ms; /* ended_ms 0: running */
    /* The number of its deletes and deleted messages so far, and the log index of its last delete. */
    uint64_t deletes, messages, last_index;
    uint64_t changed_index; /* as in struct row_delete_job */
};

struct msg_delete_jobs {
    const struct msg_delete_job *items; /* in the order in which they began */
    uint32_t count;
    uint64_t applied_index;
};

#endif
