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
    bool has_old_part;     /* some part is past its expiry time, and only a block or a legal hold keeps it */
    bool has_damaged_part; /* only with skips_damaged. The sums lack that part */
};

/* The state of job_parts_read. It must be the first member of req->state. The caller sets the fields from `ids` to
 * `on_part`. */
struct job_reading {
    struct slot_scan scan;   /* must be the first member; job_parts_read sets it */
    const struct bytes *ids; /* 1 to MSG_JOBS_PAGE_MAX */
    uint32_t ids_count;
    const struct consumers *consumers; /* for job_sum.unconfirmed_count and unreleased_count; may be NULL */
    /* Called for each part that the caller's token may see; may be NULL. The part is valid during the call. */
    void (*on_part)(struct job_reading *reading, const struct msg_delete_job *part);

    uint32_t unreadable_slots_count;
    struct node_call failed_call; /* the call of the first unreadable slot */
    struct job_sum *sums;         /* in request_scratch, until the next job_parts_read; one for each id */
    struct request *req;
    struct consumer_progress *progress; /* in the arena; see job_parts_consumer_progress. May be NULL */
    bool skips_damaged;                 /* set by the caller: a damaged part does not make its slot unreadable */
};

/* Asks all slots for their parts of some jobs, adds up the parts of each job, and then runs the handler `next`.
 * req->state must point to a struct job_reading: its `ids` name the jobs, and its `sums` get the results. A slot that
 * cannot be read does not fail the request, and is counted in unreadable_slots_count. */
void job_parts_read(struct request *req, request_handler *next);
/* Returns an array that says, for each of reading->consumers, which channels the consumer follows, and up to which log
 * index it has processed the deletes of `slot`. The caller sends the array with its query to that slot, which needs it
 * to tell whether the consumers have processed a job's deletes. The array is valid until the scan moves on to its next
 * round of slots. */
const struct consumer_progress *job_parts_consumer_progress(struct job_reading *reading, uint32_t slot);

/* Returns the number of slots in the cluster. Call it after job_parts_read. */
static inline uint32_t job_all_slots_count(const struct job_reading *reading)
{
    return reading->scan.end_slot;
}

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
