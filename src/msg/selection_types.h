/* SPDX-License-Identifier: Apache-2.0 */
/* The part of types.h for deletes across channels: the query for the messages of a selection (base/selection.h), and
 * the state of the jobs that delete them. */
#ifndef MSG_SELECTION_TYPES_H
#define MSG_SELECTION_TYPES_H

#include "base/channel.h"
#include "base/consumer.h"
#include "base/delete_origin.h"
#include "base/ranges.h"
#include "base/retention.h"
#include "base/selection.h"
#include "base/delete_job.h"

struct msg_message;

enum { MSG_SELECTED_ROWS_MAX = 100000 /* messages that one query may examine */ };

/* Which details to return for each channel with selected messages. Counts are always returned. */
enum msg_selection_wants {
    MSG_SELECTED_COUNTS,
    MSG_SELECTED_MESSAGES,
    MSG_SELECTED_RANGES,
    /* Level 2. Also lists, with the count 0, the empty channels that a job must forget (selection_forgets) */
    MSG_SELECTED_LEFTOVERS
};

struct msg_selection_query {
    uint32_t slot;
    struct selection selection; /* passes selection_check */
    uint8_t wants;              /* enum msg_selection_wants */
    bool skips_damaged;         /* leave out rows that cannot be read; not sent to other nodes */
    uint32_t rows_max;          /* limit on the messages to examine, selected or not; 0: 2,000 */
    uint32_t limit;             /* limit on the selected messages; 0: none */
    uint64_t max_bytes;         /* for MSG_SELECTED_MESSAGES: size limit of the answer; 0: MSG_PAGE_MAX_BYTES */
    uint64_t below_index;       /* only messages of earlier log entries; 0: all */
    uint64_t searched_index;    /* for MSG_SELECTED_LEFTOVERS: only empty channels that no later entry has changed */
    struct channel next;        /* `next` of the previous answer, with next_seq; no id: from the beginning */
    uint64_t next_seq;
    bool hides_expired;   /* level 3: for a read. A delete, and whatever plans or checks one, must find all messages */
    struct hiding hiding; /* see struct msg_query */
};

struct msg_selected_channel {
    struct channel channel;
    uint64_t count, bytes;              /* messages in this answer, and their payload bytes */
    const struct msg_message *messages; /* MESSAGES: `count` of them */
    const struct range *ranges;         /* RANGES: their seqs, at most DELETE_RANGES_MAX ranges */
    uint32_t ranges_count;
    bool is_held; /* a legal hold covers the channel. It then has no `ranges` */
};

struct msg_selected {
    const struct msg_selected_channel *channels; /* those with selected messages; by type and id */
    uint32_t channels_count;
    bool is_blocked; /* set only for MSG_SELECTED_COUNTS of a single user: new messages of that user are refused */
    /* set only for MSG_SELECTED_COUNTS with forget_channels: the selected empty channels that a legal hold keeps */
    uint64_t held_empty_channels;
    uint64_t hidden_count; /* selected messages that hides_expired has left out */
    bool has_damage;       /* skips_damaged has left out rows */
    bool has_undated;      /* a job has left out messages that may be in its period; not sent to other nodes */
    bool more;             /* can be set even if this answer has no channels */
    struct channel next;   /* with `more`: where to continue; can be the last of `channels` */
    uint64_t next_seq;
    uint64_t applied_index;
};

/* The result of a DELETE_JOB command with the step BEGIN. */
struct msg_job_result {
    bool is_busy;                 /* the job has not begun, because too many run (RUNNING_JOBS_MAX) */
    uint64_t began_ms;            /* of the job; for a repeated command, that of the first */
    struct bytes unmatched_users; /* of the job's selection; likewise that of the first */
    /* After an unfinished END: the last user row that it has examined. Not sent to other nodes */
    struct bytes last_user;
    struct channel last_channel;
};

/* A job that deletes the messages of a selection, in one slot. */
struct msg_delete_job {
    uint32_t slot;
    uint64_t log_index; /* the job covers the messages of earlier log entries */
    uint8_t state;      /* enum delete_job_state */
    struct bytes job;
    struct selection selection; /* as in struct row_delete_job */
    bool blocks, has_blocked, erases;
    struct delete_origin origin;
    uint64_t began_ms, ended_ms; /* ended_ms 0: running */
    /* The number of its deletes and deleted messages so far, and the log index of its last delete. */
    uint64_t deletes, messages, last_index;
    uint64_t ended_index, changed_index, held_messages; /* as in struct row_delete_job */
    /* Whether the job has ended, and the slot has recorded that all nodes have applied that, or purged it. */
    bool is_applied_everywhere, is_purged_everywhere;
    bool is_confirmed; /* by all consumers of the query that it concerns */
    bool is_old;       /* it has ended so long ago that only a block or a legal hold keeps it */
    /* Of an ended job that had a channel id: */
    bool is_elsewhere;                /* the id belongs to another slot */
    struct bytes recorded_channel_id; /* the id, while a delete record of the job has it; otherwise empty */
    bool is_damaged;                  /* only `job` is set besides */
    /* Of a finished job that forgets all channels with a prefix: those that existed when it began, and still did at its
     * end, because they had got a new message. A node that answers for another one says this only at level 3. */
    bool knows_left_channels;
    uint64_t left_channels;
    /* Only in slot 0, and of a job that began at level 3: all slots have begun it and its partner, or it was cancelled. */
    bool is_past_beginning;
};

/* Returns a selection with all that the slot knows about the channels of a job, for consumer_is_concerned. An ended job
 * has lost its channel id, but one of its delete records may still have it. */
static inline struct selection msg_job_channels(const struct msg_delete_job *job)
{
    struct selection ret = job->selection;
    if (job->recorded_channel_id.len > 0)
        ret.channel_id = job->recorded_channel_id;
    return ret;
}

/* Returns the log index that a consumer must confirm in the job's slot, if the job concerns that consumer; 0: none.
 * It must confirm the entry that began the job, even if the job has deleted nothing in this slot. That covers
 * selected messages that other requests deleted shortly before the job. */
static inline uint64_t msg_job_index_to_confirm(const struct msg_delete_job *job)
{
    return job->is_elsewhere ? 0 : MAX(job->log_index, job->last_index);
}

/* Returns the log index up to which a backup must have the job's slot, so that a restore from it keeps the job's effects.
 * That is the end of the job, also in a slot without its messages: a restore cancels a job that some slot lacks, and
 * the block and the marks are in every slot. */
static inline uint64_t msg_job_index_to_save(const struct msg_delete_job *job)
{
    return delete_job_is_finished(job->state) ? job->ended_index : UINT64_MAX;
}

/* The sort key of a job in a list. Lists descend, by `major` and then by `minor`. */
struct msg_job_sort_key {
    uint64_t major, minor;
};

static inline bool msg_job_sort_key_is_below(struct msg_job_sort_key one, struct msg_job_sort_key other)
{
    return one.major < other.major || (one.major == other.major && one.minor < other.minor);
}

/* Which jobs a query returns. The lists from NEWEST on come in pages. Only WITH_IDS counts the deletes of jobs that
 * have not finished. */
enum msg_jobs_list {
    MSG_JOBS_WITH_IDS,
    MSG_JOBS_RUNNING,   /* all running jobs, in the order in which they began */
    MSG_JOBS_NEWEST,    /* all jobs, in the order of this slot's log */
    MSG_JOBS_UNAPPLIED, /* running jobs, and done ones that not all replicas have applied */
    MSG_JOBS_PARTIAL,   /* jobs that some slot may lack; only slot 0 has them */
    MSG_JOBS_OPEN,      /* the last two, and done jobs that are not purged everywhere or not confirmed */
    MSG_JOBS_HELD,      /* jobs that a legal hold has stopped in this slot */
    MSG_JOBS_AWAITED,   /* running jobs, those whose end has no proof or a recent one, and open erasures */
    MSG_JOBS_LAST = MSG_JOBS_AWAITED
};

enum { MSG_JOBS_PAGE_MAX = 100 };

/* The times from first_ms through last_ms. Empty if first_ms is the greater one. */
struct msg_period {
    uint64_t first_ms, last_ms;
};

static inline bool msg_period_has(struct msg_period period, uint64_t time_ms)
{
    return time_ms >= period.first_ms && time_ms <= period.last_ms;
}

struct msg_jobs_query {
    uint32_t slot;
    uint8_t list;            /* enum msg_jobs_list */
    const struct bytes *ids; /* WITH_IDS; at most MSG_JOBS_PAGE_MAX, each of at most DELETE_TEXT_MAX_BYTES */
    uint32_t ids_count;
    const struct consumer_progress *consumers; /* for is_confirmed; at most CONSUMERS_MAX */
    uint32_t consumers_count;
    bool has_released_index;  /* OPEN, AWAITED; level 2: an erasure that has ended after released_index is open too */
    uint64_t released_index;  /* outside_released_index */
    struct msg_period recent; /* AWAITED: a proof of this period is recent. The node that answers sets it */
    bool skips_damaged;       /* a damaged job does not fail the query: see msg_delete_jobs.has_damaged */
    bool is_level_3;          /* the cluster has reached that level */
    bool is_remote;           /* another node has sent the query */
    /* For lists in pages: */
    struct bytes operator_name;    /* only the jobs of this operator; empty: of all */
    struct msg_job_sort_key below; /* only the jobs below this sort key */
};

/* Returns the sort key of a job in a list that comes in pages. Except in NEWEST, it is the same in all slots. */
static inline struct msg_job_sort_key msg_job_sort_key_of(uint8_t list, const struct msg_delete_job *job)
{
    if (list == MSG_JOBS_NEWEST)
        return (struct msg_job_sort_key){job->log_index, 0};
    return (struct msg_job_sort_key){job->began_ms, job_id_hash(job->job)};
}

struct msg_delete_jobs {
    const struct msg_delete_job *items;
    uint32_t count;               /* of a page: at most MSG_JOBS_PAGE_MAX */
    bool more;                    /* the page has ended early. This can be set even if it has no jobs */
    struct msg_job_sort_key last; /* with `more`: the list continues below this sort key */
    bool has_damaged;             /* damaged jobs are left out. WITH_IDS has an item with is_damaged for each */
    uint64_t applied_index;
};

enum { MSG_BLOCKS_PAGE_MAX = 1000 };

/* A page of the users that a slot blocks. */
struct msg_blocks {
    const struct bytes *users; /* ascending */
    uint32_t count;
    bool more;
};

#endif
