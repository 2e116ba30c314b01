/* SPDX-License-Identifier: Apache-2.0 */
/* Queries about the messages of a selection and about the jobs that delete them, and their answers. A part of types.h. */
#ifndef MSG_USER_TYPES_H
#define MSG_USER_TYPES_H

#include "base/channel.h"
#include "base/delete_origin.h"
#include "base/ranges.h"
#include "base/selection.h"

struct msg_message;

/* What to return for each channel with selected messages. Counts are always returned. */
enum { MSG_USER_ROWS_MAX = 100000 /* messages that one answer looks at */ };
enum msg_user_wants { MSG_USER_COUNTS, MSG_USER_MESSAGES, MSG_USER_RANGES };

struct msg_user_query {
    uint32_t slot;
    struct selection selection; /* passes selection_check */
    uint8_t wants;              /* enum msg_user_wants */
    bool skips_damaged;         /* leave out rows that cannot be read; not sent to other nodes */
    uint32_t rows_max;          /* messages to look at, also those that are not selected; 0: 2,000 */
    uint32_t limit;             /* selected messages; 0: no limit */
    uint64_t max_bytes;         /* MESSAGES: size of the answer; 0: MSG_PAGE_MAX_BYTES */
    uint64_t below_index;       /* only messages of earlier log entries; 0: all */
    struct channel next;        /* where to continue: of the previous answer; no id: from the beginning */
    uint64_t next_seq;
};

struct msg_user_channel {
    struct channel channel;
    uint64_t count, bytes;              /* messages in this answer, and their payload bytes */
    const struct msg_message *messages; /* MESSAGES: `count` of them */
    const struct range *ranges;         /* RANGES: their seqs, at most DELETE_RANGES_MAX ranges */
    uint32_t ranges_count;
};

struct msg_user {
    const struct msg_user_channel *channels; /* those with selected messages; by type and id */
    uint32_t channels_count;
    bool is_blocked;     /* COUNTS of one user: later messages of the user are refused */
    bool has_damage;     /* skips_damaged has left out rows */
    bool more;           /* also if this answer has no channels */
    struct channel next; /* with more. The next answer can begin with the last channel of this one */
    uint64_t next_seq;
    uint64_t applied_index;
};

/* A job that deletes the messages of a selection, in one slot. */
struct msg_user_deletion {
    uint32_t slot;
    uint64_t log_index; /* the job covers the messages of earlier log entries */
    uint8_t state;      /* 0: running, 1: done, 2: cancelled */
    struct bytes job;
    struct selection selection; /* as in struct row_user_deletion */
    bool blocks, erases;
    struct delete_origin origin;
    uint64_t began_ms, ended_ms; /* ended_ms 0: running */
    /* So far: its deletes, their messages, the last delete. Running jobs have them only if the query names the job */
    uint64_t deletes, messages, last_index;
    uint64_t changed_index; /* as in struct row_user_deletion */
};

struct msg_user_deletions {
    const struct msg_user_deletion *items; /* in the order in which they began */
    uint32_t count;
    uint64_t applied_index;
};

#endif
