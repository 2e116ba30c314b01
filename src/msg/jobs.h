/* SPDX-License-Identifier: Apache-2.0 */
/* The queries with which the leader of a slot runs its delete jobs, removes old ones, and proves deletes
 * (apply/proof.c).
 * Thread: any. */
#ifndef MSG_JOBS_H
#define MSG_JOBS_H

#include "msg/msg.h"

/* Reads the job that began at log_index. With counts_deletes, also counts the deletes that the job has made so far.
 * Strings are in arena.
 * Errors: ERR_NOT_FOUND no job began there, or it has ended; ERR_CORRUPT, ERR_DISK_FAILED */
MUST_USE enum err msg_get_running_job(struct msg *msg, uint32_t slot, uint64_t log_index, bool counts_deletes,
                                      struct arena *arena, struct msg_delete_job *ret, struct why *why);

/* A limit on the user names of all running jobs in a node's memory. Each slot limits the names of its own jobs
 * (RUNNING_NAMES_MAX_BYTES), and slots that run the same job share its names. That is enough only while all slots
 * run the same jobs. If they have drifted apart, this limit applies. */
enum { MSG_JOB_USERS_MAX_BYTES = 4 << 20 };
/* Returns whether the leader must refuse the `encoded` command to save memory. That is so if the command begins a job
 * for several users, and the user names of the running jobs already take MSG_JOB_USERS_MAX_BYTES on this node. Ask
 * before proposing the command: nodes can differ in their answers, but must all apply it alike. */
bool msg_lacks_memory_for(struct msg *msg, struct bytes encoded);

/* Returns the MARK_VOID marks for a page of the slot's cancelled and held erasures that have last changed after the log
 * index *after. Advances *after past them. Errors: those of the store */
MUST_USE enum err msg_list_voids(struct msg *msg, uint32_t slot, uint64_t *after, struct arena *arena,
                                 struct marks *ret);

/* Returns the extension (marks.h) with which the job's marks cover the times up to last_ms. */
struct mark msg_extend_marks(const struct msg_delete_job *job, uint64_t last_ms);
/* Sets *ret_ms to the latest timestamp among the messages that a search has found, or to 0. A damaged message counts
 * as UINT64_MAX. Errors: ERR_DISK_FAILED */
MUST_USE enum err msg_find_latest_time(struct msg *msg, uint32_t slot, const struct msg_selected *found,
                                       uint64_t *ret_ms, struct why *why);

/* Returns whether a job with `erase` is running in some slot of this node. */
bool msg_has_running_erasure(struct msg *msg);

/* Finds the log index to which the floor should rise to remove old jobs. It looks at a limited number of the ended jobs
 * whose last change is in (floor, max_index], in the order of these changes. A job is old if that change was before
 * cutoff_ms. The search stops at the first job that has changed between cutoff_ms and now_ms.
 * Sets *ret to the changed_index of the last old job; 0: there is none. Errors: those of the store */
MUST_USE enum err msg_find_old_jobs(struct msg *msg, uint32_t slot, uint64_t floor, uint64_t max_index,
                                    uint64_t cutoff_ms, uint64_t now_ms, uint64_t *ret);

/* Finds the first ended job whose last change is in (floor, max_index], and is not recorded as purged everywhere. Sets
 * *ret to the log index of that change, or to 0. Errors: those of the store */
MUST_USE enum err msg_find_unpurged_job(struct msg *msg, uint32_t slot, uint64_t floor, uint64_t max_index,
                                        uint64_t *ret);

struct msg_awaited_query {
    uint32_t slot;
    uint64_t floor, max_index;   /* the search covers (floor, max_index] */
    uint64_t no_records_through; /* no delete record is at or below this log index */
    struct msg_period recent;    /* a proof of this period is recent */
};
struct msg_awaited {
    uint64_t index; /* 0: there is none */
    bool is_proven;
};
/* Finds where the removal of old delete records and ended jobs must stop. Once the purge of an ended job, or of a
 * delete or edit with `erase`, is proven, a client can fetch a signed certificate for it. That needs the job's row or
 * the delete record, so these are *awaited* until some time after the proof. Sets *ret to the first awaited log entry
 * in (query->floor, query->max_index]. It may read all delete records in that range. Errors: those of the store */
MUST_USE enum err msg_find_awaited(struct msg *msg, const struct msg_awaited_query *query, struct msg_awaited *ret);

/* How far the copies outside the cluster have come in one slot. */
struct copies_progress {
    uint64_t released_index;     /* outside_released_index */
    uint64_t doubtful_before_ms; /* an erasure from before this time counts as open anyway */
};
/* Finds the first erasure in (query->floor, query->max_index] that the copies have not passed: an ended job, or a
 * delete or edit with `erase`. Sets *ret to its log index, or to 0. Errors: those of the store */
MUST_USE enum err msg_find_open_erasure(struct msg *msg, const struct msg_awaited_query *query,
                                        const struct copies_progress *copies, uint64_t *ret);

/* Returns the number by which msg_kept_query.awaited_ids has a job's case, or 0 if it has none. */
static inline uint64_t job_case_hash(const struct selection *selection)
{
    return selection->case_id.len == 0 ? 0 : job_id_hash(selection->case_id);
}

struct map;
struct msg_kept_query {
    uint32_t slot;
    uint64_t floor, max_index;     /* the search is for a last change in (floor, max_index] */
    uint64_t polled_index;         /* the poll says nothing about jobs that have changed after this log index */
    const struct map *awaited_ids; /* job_id_hash and job_case_hash of each job that some slot awaits; NULL: none */
};
/* Finds the first ended job that this slot must keep for the sake of other slots. The certificate of a job needs the
 * job's row in every slot. So the leader polls all slots for the jobs whose certificates a client may still await
 * (node/upkeep/job_poll.c), and passes the result in `query`. Sets *ret to the log index of the job's last change, or
 * to 0 if no job must be kept. Errors: those of the store */
MUST_USE enum err msg_find_kept_job(struct msg *msg, const struct msg_kept_query *query, uint64_t *ret);

/* Sets *ret to the highest began_ms of the ended jobs whose last change is in (floor, max_index], or to 0.
 * Errors: those of the store */
MUST_USE enum err msg_find_latest_job_start(struct msg *msg, uint32_t slot, uint64_t floor, uint64_t max_index,
                                            uint64_t *ret);

/* Reports whether all nodes have applied a delete, and whether and when they have purged it from their files. log_index
 * (at least 1) is the entry of the delete, or the entry that ended a delete job. `scope` says whether it was an
 * erasure: see purge_scope_of.
 * Errors: those of the store */
MUST_USE enum err msg_get_proof(struct msg *msg, uint32_t slot, uint64_t log_index, enum purge_scope scope,
                                struct msg_proof *ret, struct why *why);

/* Returns whether the delete log has as many records as the slot's state says. It reads them all. */
bool msg_has_whole_delete_log(struct msg *msg, uint32_t slot);

/* What the slot has not recorded as proven yet: delete records, and ends of jobs. */
struct msg_unproven {
    struct msg_proven proven;
    /* The log index of the first such entry above proven.applied and .purged; 0: none. If its record may be gone,
     * `unpurged` is proven.purged + 1. */
    uint64_t unapplied, unpurged;
    uint64_t unerased;             /* proven.erased + 1 if an erasure waits for its proof; otherwise 0 */
    uint64_t job_waiting_since_ms; /* since when the first job that has changed above proven.applied waits; 0: none */
};
/* Finds where the leader must continue to prove deletes and ends of jobs. Errors: those of the store */
MUST_USE enum err msg_find_unproven(struct msg *msg, uint32_t slot, struct msg_unproven *ret);

#endif
