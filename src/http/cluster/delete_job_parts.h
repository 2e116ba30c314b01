/* SPDX-License-Identifier: Apache-2.0 */
/* Reads delete jobs from all slots. Each slot stores its own *part* of a job, and removes that record some time after
 * the end: the part expires. The parts add up to what clients see. Private to this directory. Thread: the request's. */
#ifndef HTTP_DELETE_JOB_PARTS_H
#define HTTP_DELETE_JOB_PARTS_H

#include "http/cluster/job_view.h"
#include "http/request/slot_scan.h"

/* One job, with the totals of its parts. */
struct job_sum {
    /* A copy of one part, which supplies what all parts have in common, such as the selector. It is the part that has
     * kept the most of that (knows_more_than_sample). Its strings are in request_scratch. */
    struct msg_delete_job sample;
    uint32_t parts_by_state[DELETE_JOB_STATES]; /* the number of slots, by the state of their part */
    /* The number of finished parts that are not applied everywhere, not purged everywhere, and not confirmed. */
    uint32_t unapplied_count, unpurged_count, unconfirmed_count;
    uint32_t unreleased_count; /* the finished parts of an erasure that wait for a backup, or for old data to go */
    uint64_t deletes, messages, held_messages, ended_ms;
    bool has_old_part;         /* some part is past its expiry time, and only a block or a legal hold keeps it */
    bool has_damaged_part;     /* only with skips_damaged. The sums lack that part */
    bool is_missing_in_a_slot; /* in one that has answered */
    uint64_t slot_0_index;     /* the log index at which it began in slot 0; 0: that slot lacks it */
    /* As in struct msg_delete_job. The count lacks the parts that do not know it. */
    uint64_t left_channels;
    bool may_have_left_more, is_past_beginning;
    bool blocks; /* in some slot */

    /* Only in the result of job_sum_join. `sample`, `deletes` and `messages` stay those of the first job. */
    bool has_partner;
    uint64_t partner_messages;
};

/* The state of job_parts_read. It must be the first member of req->state. The caller sets the fields from `ids` to
 * `on_part`.
 *
 * The two jobs of a case (base/selection.h) are each other's *partner*. Clients see them as one. */
struct job_reading {
    struct slot_scan scan;   /* must be the first member; job_parts_read sets it */
    const struct bytes *ids; /* 1 to MSG_JOBS_PAGE_MAX */
    uint32_t ids_count;
    bool skips_partners;               /* read only the named jobs */
    struct bytes given_partner_id;     /* with one id: that of its partner, if the caller knows it */
    const struct consumers *consumers; /* for job_sum.unconfirmed_count and unreleased_count; may be NULL */
    /* Called for each part that the caller's token may see; may be NULL. It is a part of the job ids[at] or, if
     * reading->is_reading_partners, of its partner. The part is valid during the call. */
    void (*on_part)(struct job_reading *reading, uint32_t at, const struct msg_delete_job *part);

    uint32_t unreadable_slots_count;
    struct node_call failed_call; /* the call of the first unreadable slot */
    struct job_sum *sums;         /* in request_scratch, until the next job_parts_read; one for each id */
    struct job_sum *partner_sums; /* likewise; without parts if there is no partner */
    struct bytes *partner_ids;    /* likewise; empty if none was found */
    bool is_reading_partners;
    struct bytes *asked_ids; /* in request_scratch; the ids of the current scan, without the empty ones */
    uint32_t asked_count;
    struct partner_search { /* delete_job_partners.c */
        uint32_t at;        /* the job whose partner is sought */
        uint64_t low, high; /* the log indexes of slot 0 that are being searched, without these two */
        uint64_t below;     /* the next page has the jobs below this log index */
    } search;
    request_handler *next;
    struct request *req;
    struct consumer_progress *progress; /* in the arena; see job_parts_consumer_progress. May be NULL */
    bool skips_damaged;                 /* set by the caller: a damaged part does not make its slot unreadable */
};

/* Asks all slots for their parts of some jobs and their partners, adds up the parts of each, and then runs `next`.
 * req->state must point to a struct job_reading: its `ids` name the jobs, and its `sums` get the results. A slot that
 * cannot be read does not fail the request, and is counted in unreadable_slots_count. */
void job_parts_read(struct request *req, request_handler *next);
/* Returns an array that says, for each of reading->consumers, which channels the consumer follows, and up to which log
 * index it has processed the deletes of `slot`. The caller sends the array with its query to that slot, which needs it
 * to tell whether the consumers have processed a job's deletes. The array is valid until the scan moves on to its next
 * round of slots. */
const struct consumer_progress *job_parts_consumer_progress(struct job_reading *reading, uint32_t slot);

/* For job_parts_read: fills reading->partner_ids from the list of jobs in slot 0, and then runs `next`. */
void job_partners_find(struct request *req, request_handler *next);
/* Counts the slot that the scan is visiting as unreadable. */
void job_parts_note_failure(struct job_reading *reading, enum err err, const struct why *why);

/* Returns the number of parts that the job should have: one in each slot, and as many for its partner. */
uint32_t job_sum_all_parts_count(const struct job_reading *reading, const struct job_sum *job);
/* Returns the sum of a job and its partner, to which all functions below apply. That is the job alone if it is not one
 * of a case, or if its partner has expired. A partner that has not begun counts as missing in all slots. */
struct job_sum job_sum_join(const struct job_reading *reading, const struct job_sum *job,
                            const struct job_sum *partner);
/* Whether this is the job of a case that erases the own channels. It begins before its partner, whose id is that of the
 * whole erasure. */
bool job_sum_is_of_own_channels(const struct job_sum *job);
/* Whether the job is so old that slots may have removed their records of it. */
bool job_sum_may_have_expired(const struct job_reading *reading, const struct job_sum *job);

uint32_t job_sum_parts_count(const struct job_sum *job);    /* the number of slots that have the job */
uint32_t job_sum_finished_count(const struct job_sum *job); /* the number of slots in which it is done or held */
/* Whether clients see the job. They do not if no slot has it, if their token does not allow it, or if it has expired in
 * some slots. */
bool job_sum_is_visible(const struct job_reading *reading, const struct job_sum *job);
/* Returns whether the job has ended in all slots that could be read, while other slots could not be read. Such a job is
 * not shown. Calling it "running" could contradict an earlier reply that called it "done". */
bool job_sum_is_state_unknown(const struct job_reading *reading, const struct job_sum *job);
/* Returns the state that clients see. A job is done only when all replicas of all slots have applied its end. It has
 * failed if it did not begin in all slots. */
enum node_job_state job_sum_state(const struct job_reading *reading, const struct job_sum *job);
/* Returns whether the job can be cancelled: a slot is still deleting, or may be because it could not be read. A failed
 * job, which has begun in only some slots, can be cancelled too, to take it off the list of open jobs. */
bool job_sum_is_cancellable(const struct job_reading *reading, const struct job_sum *job);
/* Whether every slot has finished its part, and every node has purged it. */
bool job_sum_is_purged(const struct job_reading *reading, const struct job_sum *job);
/* Returns a text that says what a legal hold has kept of the job's messages, and what the client can do. The text is
 * in the request's arena. */
const char *job_sum_describe_held(const struct job_reading *reading, const struct job_sum *job);
/* Converts the totals of a delete job into a job_view, the form in which the API shows all kinds of jobs. view.items,
 * the list of what the job waits for, is left for the caller to fill. The caller owns view.details. */
struct job_view job_sum_view(const struct job_reading *reading, const struct job_sum *job);

#endif
