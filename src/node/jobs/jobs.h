/* SPDX-License-Identifier: Apache-2.0 */
/* The table of a node's checks and compactions. The table only records their state. The module that carries out a job
 * starts it with jobs_begin, reports what it has done, and polls jobs_is_cancelled. The table is in memory: a restart
 * empties it. node.h has what clients see of a job. Thread: any, unless a comment says otherwise. */
#ifndef NODE_JOBS_H
#define NODE_JOBS_H

#include "base/buf.h"
#include "base/why.h"
#include "node/node.h"

struct jobs;

enum { JOBS_NO_SLOT = -1 }; /* the slot of a job that is not about one single slot */

/* boot counts the starts of this node. Job ids are "<node>-<boot>-<number>", which is unique in the cluster, across
 * restarts too. */
struct jobs *jobs_new(node_id self, uint64_t boot);

/* Changes the node id in the ids of later jobs. A node that replaces another learns its id only after it has
 * started. */
void jobs_set_self(struct jobs *jobs, node_id self);
void jobs_free(struct jobs *jobs);

/* Queues a job that consists of `total` parts. Fills ret_id (NODE_JOB_ID_BYTES). target says what the job works
 * on. For a check, it is a slot, or JOBS_NO_SLOT for all slots. For a compaction of the store, it is an
 * enum store_family, or STORE_FAMILIES for all.
 * Errors: ERR_CONFLICT  a job of this kind is queued or running; why names it
 *         ERR_BUSY      NODE_JOBS_MAX jobs are queued or running */
MUST_USE enum err jobs_add(struct jobs *jobs, enum node_job_kind kind, int64_t target, uint64_t total,
                           uint64_t wall_now_ms, char *ret_id, struct why *why);
/* Marks the queued job of this kind as running. Returns false if there is none. Copies its id to ret_id
 * (NODE_JOB_ID_BYTES), and sets *ret_target to what it works on, such as a slot, as given to jobs_add. */
bool jobs_begin(struct jobs *jobs, enum node_job_kind kind, uint64_t wall_now_ms, char *ret_id, int64_t *ret_target);

/* Records that `done` parts of the job are done. Does nothing if the job has ended, or if the progress would go
 * backwards or exceed the job's total. */
void jobs_set_progress(struct jobs *jobs, const char *id, uint64_t done);
/* Adds a copy of one result to the job. Beyond NODE_JOB_ITEMS_MAX, results are only counted. Does nothing if the job
 * has ended. */
void jobs_add_item(struct jobs *jobs, const char *id, const struct node_job_item *item);
/* Ends the job, unless it has ended already. state: DONE, FAILED (text says why) or CANCELLED */
void jobs_end(struct jobs *jobs, const char *id, enum node_job_state state, const char *text, uint64_t wall_now_ms);

/* Lets the metrics show a job that is stuck. For each queued or running job, passes the time since its last progress
 * to overdue_offer, which keeps the worst case in *ret. now_ms is monotonic time. */
void jobs_get_overdue(struct jobs *jobs, uint64_t now_ms, struct node_metrics *ret);

/* Returns whether the work for this job must stop: the job was cancelled, or is no longer in the table. */
bool jobs_is_cancelled(struct jobs *jobs, const char *id);

/* Copies the job with its items to *ret and `arena`. Returns false if the table has no such job. */
bool jobs_get(struct jobs *jobs, struct bytes id, uint64_t wall_now_ms, struct arena *arena, struct node_job *ret);
/* Sets *ret to all jobs, newest first and without their items, and returns their number. */
uint32_t jobs_list(struct jobs *jobs, uint64_t wall_now_ms, struct arena *arena, struct node_job **ret);
/* Ends the job as cancelled. Its work stops when its module next calls jobs_is_cancelled.
 * Errors: ERR_NOT_FOUND; ERR_CONFLICT  the job has ended */
MUST_USE enum err jobs_cancel(struct jobs *jobs, struct bytes id, uint64_t wall_now_ms, struct why *why);
/* Explains why this table has no job `id`. Sets why to ERR_NOT_FOUND, with a text that names the node that owns the
 * job, or else the ids that this node has. */
void jobs_why_absent(struct jobs *jobs, struct bytes id, struct why *why);

enum { JOBS_REQUEST_TEXT_MAX = 255 };
/* Gets or cancels the job with the id `text`, and appends it to out as jobs_encode does. For NODE_QUESTION_COMPACT,
 * starts a compaction of the family `text` (empty: all), and appends its id. text has at most JOBS_REQUEST_TEXT_MAX
 * bytes. Thread: loop */
MUST_USE enum err jobs_answer(struct node *node, enum node_question ask, struct bytes text, struct buf *out,
                              struct why *why);

/* Appends the encoding of job to buf, for node_job_answer_decode. */
void jobs_encode(struct buf *buf, const struct node_job *job);

#endif
