/* SPDX-License-Identifier: Apache-2.0 */
/* Jobs, leaders and alarms of a node, for operators. Part of node.h. Thread: any. */
#ifndef NODE_OPERATIONS_H
#define NODE_OPERATIONS_H

#include "node/node.h"

/* ---- jobs: work that takes longer than a request --------------------------------------------- */
/* Each node keeps its last NODE_JOBS_MAX jobs in memory. Only one job of each kind can be queued or running. */
#define NODE_JOB_KIND_TABLE(X)  /* symbol, slug */                                                                     \
    X(CHECK, "check")           /* compares the rows of all replicas: node_start_check */                              \
    X(COMPACTION, "compaction") /* rewrites the files of the store: node_start_compaction */

#define NODE_JOB_STATE_TABLE(X) /* symbol, slug */                                                                     \
    X(QUEUED, "queued")                                                                                                \
    X(RUNNING, "running")                                                                                              \
    X(DONE, "done")     /* the items have the results */                                                               \
    X(FAILED, "failed") /* text says why */                                                                            \
    X(CANCELLED, "cancelled")                                                                                          \
    X(HELD, "held") /* only delete jobs: a legal hold keeps a part of what it selects */

#define X(symbol, slug) NODE_JOB_##symbol,
enum node_job_kind { NODE_JOB_KIND_TABLE(X) NODE_JOB_KINDS };
enum node_job_state { NODE_JOB_STATE_TABLE(X) NODE_JOB_STATES };
#undef X
const char *node_job_kind_slug(enum node_job_kind kind); /* both return a static string */
const char *node_job_state_slug(enum node_job_state state);

enum {
    NODE_JOBS_MAX = 32,
    NODE_JOB_ID_BYTES = 64, /* with its NUL */
    NODE_JOB_ITEMS_MAX = 65536,
    NODE_JOB_PROGRESS_MAX = 1000000
};

/* Result of one part of a job. Items of one slot are adjacent; the first one is for the whole slot
 * and has node 0. */
struct node_job_item {
    uint32_t slot;
    node_id node;       /* 0: the whole slot */
    const char *result; /* static string: "ok", "diverged", "unchecked" ... */
    char reason[96];    /* may be "" */
    /* COMPACTION: the family of rows, a static string; slot and node are 0 */
    const char *family;
    uint64_t before_bytes, after_bytes;
};

struct node_job {
    char id[NODE_JOB_ID_BYTES];
    uint8_t kind, state;
    int64_t slot;                              /* -1: all */
    uint32_t progress;                         /* 0 to NODE_JOB_PROGRESS_MAX */
    uint64_t created_ms, started_ms, ended_ms; /* wall clock; 0: not yet */
    uint64_t eta_ms;                           /* running: estimated time until it ends; 0: unknown */
    char text[192];                            /* FAILED: why */
    struct node_job_item *items;
    uint32_t items_count, items_left_out; /* items_left_out: items dropped because of NODE_JOB_ITEMS_MAX */
};

/* Starts a check of one slot, or of all (-1): every replica computes its digest from
 * the stored rows at the same log index. The job's items have, for each slot and replica, "ok",
 * "diverged", or "unchecked" with the reason. Fills ret_id (NODE_JOB_ID_BYTES).
 * Errors: ERR_NOT_FOUND  there is no such slot
 *         ERR_CONFLICT   a check is queued or running
 *         ERR_BUSY (too many jobs), ERR_STOPPING */
MUST_USE enum err node_start_check(struct node *node, int64_t slot, char *ret_id, struct why *why);
/* Starts to rewrite the files of one family of this node's store, or of all (NULL), to reclaim disk space.
 * Writes the id of the job to ret_id (NODE_JOB_ID_BYTES). The job's status lists each finished family, with its size
 * before and after. A cancelled job ends after the current family.
 * Errors: ERR_BAD_PARAMETER  there is no such family
 *         ERR_CONFLICT       a compaction is queued or running
 *         ERR_BUSY (too many jobs), ERR_STOPPING */
MUST_USE enum err node_start_compaction(struct node *node, const char *family, char *ret_id, struct why *why);
/* Copies a job to *ret; its items are allocated in arena.
 * Errors: ERR_NOT_FOUND   why names the node that has the job, or describes the jobs of this node */
MUST_USE enum err node_get_job(struct node *node, struct bytes id, struct arena *arena, struct node_job *ret,
                               struct why *why);
/* Lists this node's jobs, newest first, without items (but with items_count). Returns the number of jobs. */
uint32_t node_list_jobs(struct node *node, struct arena *arena, struct node_job **ret);
/* Cancels a job: its state becomes CANCELLED at once. Parts that are running may end later; their results are not
 * reported.
 * Errors: ERR_NOT_FOUND, ERR_CONFLICT  it has ended */
MUST_USE enum err node_cancel_job(struct node *node, struct bytes id, struct why *why);

/* ---- jobs of other nodes: NODE_CALL_QUESTION (job_requests.c) ------------------------------------- */
/* Set call.question.node to the node, and call.command to the result of node_question_encode. Errors besides
 * those above: ERR_NOT_FOUND (there is no such node), ERR_BUSY (it cannot be reached),
 * ERR_BAD_FORMAT, ERR_NOT_SUPPORTED (its build does not know the request) */
enum node_question {
    NODE_QUESTION_GET,         /* text: id of the job. Decode the answer with node_job_answer_decode */
    NODE_QUESTION_CANCEL,      /* text and answer as for GET */
    NODE_QUESTION_COMPACT,     /* text: a family of rows, "": all. Answer: id of the new job */
    NODE_QUESTION_ATTEST,      /* text: id of a delete or a delete job. Decode the answer with node_attested_decode */
    NODE_QUESTION_REPORT,      /* no text. Decode the answer with node_report_decode (report.h) */
    NODE_QUESTION_CLEAR_ALARM, /* text: the alarm's slug. As node_clear_alarm, but ends when that is durable */
    NODE_QUESTIONS
};
/* Encodes a request for call.command. The caller owns the returned reference. */
struct blob *node_question_encode(enum node_question what, struct bytes text);
/* Decodes a job; its items and strings are allocated in arena. Returns false if the answer is malformed or from a
 * newer build. */
bool node_job_answer_decode(struct bytes answer, struct arena *arena, struct node_job *ret);
struct certificate_part;
/* Decodes the `answer` of a node that was asked for its signed statement for a certificate of erasure. *ret points
 * into arena. If the node had nothing to sign, ret->statement.slots_count is 0.
 *
 * The signature also covers two fields that are not sent: statement.record (the delete) and statement.removed (the
 * nodes that were removed from the cluster). The caller fills in its own values before it verifies the signature.
 * Returns false if the answer is malformed or from a newer build. */
bool node_attested_decode(struct bytes answer, struct arena *arena, struct certificate_part *ret);
/* Returns the node that runs the job with this id, or 0 if the id is malformed. */
node_id node_job_owner(struct bytes id);

/* ---- leaders --------------------------------------------------------------------------------- */
struct node_leader_move {
    uint32_t slot;
    node_id from, to;
};
struct node_leader_count {
    node_id node;
    uint32_t before, after; /* slots that it leads: now, and after all moves */
};
/* Moves that spread the leaders of all slots evenly over the nodes that are up. */
struct node_leader_plan {
    uint32_t nodes_count, moves_count;
    struct node_leader_count nodes[NODE_MEMBERS_MAX];
    struct node_leader_move *moves; /* at most one per slot */
};
/* Plans which leaderships should move to which nodes, so that the leaders are spread evenly. The caller carries out
 * each move with NODE_CALL_TRANSFER. ret->moves is allocated in arena. */
void node_plan_leaders(struct node *node, struct arena *arena, struct node_leader_plan *ret);

/* ---- copies of the data ---------------------------------------------------------------------- */
struct node_copies {
    /* Copies that each slot should have: the number of replicas, or of nodes if that is lower. Nodes of
     * 'cluster.members' count before they are added. */
    uint32_t wanted;
    uint32_t up; /* voting replicas on nodes that are up, in the slot that has the fewest */
};
struct node_copies node_get_copies(struct node *node);

/* A full backup counts as a backup of both kinds, and a differential one only as NODE_BACKUP_ANY. */
enum node_backup_kind { NODE_BACKUP_ANY, NODE_BACKUP_FULL, NODE_BACKUP_KINDS };

/* Records that a client has saved a complete backup that ended at ended_ms, or now if that is earlier. Returns this
 * time. node_last_backup_ms returns it, or that of a later backup, once it is durable: first on this node, and later on
 * all others. */
uint64_t node_record_backup(struct node *node, enum node_backup_kind kind, uint64_t ended_ms);
/* Returns the cluster time at which the last complete backup of this kind ended; 0: this cluster has had none. */
uint64_t node_last_backup_ms(const struct node *node, enum node_backup_kind kind);

/* ---- alarms (alarm.c) ------------------------------------------------------------------------ */
#define NODE_ALARM_TABLE(X) /* symbol, slug, stays until it is cleared */                                              \
    X(NOSPACE, "nospace", false)                                                                                       \
    X(CORRUPT, "corrupt", true)                                                                                        \
    X(DIVERGED, "diverged", true)                                                                                      \
    X(SLOW_DISK, "slow_disk", false)                                                                                   \
    X(DEGRADED, "degraded", false)                                                                                     \
    X(CLOCK_WRONG, "clock_wrong", false)                                                                               \
    X(CLOCK_UNCONFIRMED, "clock_unconfirmed", false)                                                                   \
    X(CLOCK_JUMPED, "clock_jumped", false)                                                                             \
    X(STALE_CREDENTIALS, "stale_credentials", false)                                                                   \
    X(OTHER_CLUSTER, "other_cluster", true)                                                                            \
    X(NODE_REPLACED, "node_replaced", true)                                                                            \
    X(CLUSTER_REPLACED, "cluster_replaced", true)                                                                      \
    X(ZONE_AT_RISK, "zone_at_risk", false)                                                                             \
    X(MISSING_NODES, "missing_nodes", false)

enum node_alarm_kind {
#define X(symbol, slug, is_kept) NODE_ALARM_##symbol,
    NODE_ALARM_TABLE(X)
#undef X
        NODE_ALARM_KINDS
};
enum { NODE_ALARM_SLOTS_MAX = 32, NODE_ALARM_DETAIL_BYTES = 512 };

struct node_alarm {
    uint8_t kind;               /* enum node_alarm_kind */
    bool active;                /* its cause exists now */
    uint64_t since_ms, last_ms; /* wall clock: first and last time since it was last cleared */
    uint64_t count;             /* how often it was raised */
    /* DIVERGED: the first NODE_ALARM_SLOTS_MAX slots whose replicas differ now */
    uint32_t slots[NODE_ALARM_SLOTS_MAX];
    uint32_t slots_count;
    char detail[NODE_ALARM_DETAIL_BYTES]; /* describes the latest occurrence in one line; never contains message data */
};
const char *node_alarm_slug(enum node_alarm_kind kind); /* static text */
/* The detail of NOSPACE names this option if, and only if, the disk is full, and not only nearly full. Its node then
 * stores no send, even as a follower. Other nodes rely on that, also those of other versions. */
#define NODE_HARD_LIMIT_OPTION "storage.hard_free_bytes"
/* Copies the raised alarms of this node, and returns their number. */
uint32_t node_get_alarms(struct node *node, struct node_alarm ret[NODE_ALARM_KINDS]);
/* Copies the most overdue item of each kind of background work. */
void node_get_overdue(struct node *node, struct node_overdue ret[NODE_WORKS]);
/* Clears an alarm whose cause no longer exists. Only clock_jumped and degraded can be cleared at any time.
 * Errors: ERR_NOT_FOUND  it is not raised
 *         ERR_CONFLICT   the cause still exists */
MUST_USE enum err node_clear_alarm(struct node *node, enum node_alarm_kind kind, struct why *why);
/* Raises the alarm stale_credentials with this detail. NULL ends it. Thread: any */
void node_set_stale_credentials(struct node *node, const char *detail);

#endif
