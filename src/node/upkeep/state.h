/* SPDX-License-Identifier: Apache-2.0 */
/* Private state and functions of src/node/upkeep. Thread: loop. */
#ifndef NODE_UPKEEP_STATE_H
#define NODE_UPKEEP_STATE_H

#include "msg/jobs.h"
#include "node/disk/reads.h"
#include "node/health/overdue.h"
#include "node/state/node_state.h"
#include "node/upkeep/upkeep.h"

/* The time and the size that the Raft log had at one index. To keep the log within its limits of age and size,
 * log_retention.c compacts it up to such a sample. */
struct group_log_sample {
    raft_index index;
    uint64_t time_ms;
    uint64_t bytes; /* size of all entries up to index, counted from an arbitrary earlier point */
};

/* What a leader knows about the front of its delete log (delete_log_collection.c). */
struct removed_front {
    raft_term term;   /* the term for which `index` is known; 0: none */
    raft_index index; /* the delete log has no record up to this log index. At most the floor */

    /* The first search of a term. While is_searching, the background thread owns the fields after it. */
    bool is_searching;
    struct node_background_task task;
    slot_id slot;
    raft_term search_term;
    raft_index found;
};

struct slot_upkeep {
    /* log_retention.c */
    struct group_log_sample *samples; /* owned, by ascending index; NULL until the first sample */
    uint32_t samples_count;
    uint64_t log_bytes;          /* size of all entries, counted from the same point as the samples */
    raft_index compacting_index; /* the entries through this index are being removed; 0: none */
    raft_index damaged_index;    /* an applied entry that cannot be read; 0: none */
    struct list compact_calls;   /* COMPACT calls that wait for the disk */

    raft_index saved_commit; /* log_retention.c: the last commit index that was written */
    uint64_t current_ms;     /* when current.c last recorded that the replica is up to date; 0: not since the start */
    uint64_t generation_checked_ms; /* when dedup_generation.c last checked the slot */
    uint64_t future_since_ms; /* since when the newest dedup generation has been dated in the future; 0: it is not */
    uint64_t collected_ms;    /* when delete_log_collection.c last checked the slot */
    uint64_t kept_ms;         /* when it last kept old records for a certificate; 0: never */
    struct reads_gate generation_gate, collection_gate; /* prefetch the rows that these two checks read */
    struct removed_front front;

    struct owed raft_log, delete_log; /* since when the shortening of each log has been due, and what it waits for */
};

struct upkeep {
    struct slot_upkeep *slots; /* owned */
    uint32_t slots_count;
    struct flush *flush;               /* owned, flush.c */
    struct expiry *expiry;             /* owned, expiry.c */
    struct rule_copies *rule_copies;   /* owned, rule_copies.c */
    struct voiding *voidings;          /* owned; one for each slot */
    struct job_poll *job_poll;         /* owned, job_poll.c */
    struct consumer_lag *consumer_lag; /* owned, consumer_lag.c */
    struct self_check *self_check;     /* owned, self_check.c */
    struct copies *copies;             /* owned, copies.c */
    struct sender_sweep *sender_sweep; /* owned, sender_sweep.c */
    uint32_t next_slot;                /* the slot that upkeep_each_second handles next */
    uint64_t entries_bytes;            /* total size of the entries in the logs of all slots */
};

static inline struct slot_upkeep *upkeep_of(const struct group *group)
{
    return &group->node->upkeep->slots[group->slot];
}

bool upkeep_leads_any(const struct node *node); /* whether this node leads a slot */

/* Below, a function *_each_second does the periodic work of its file. A function *_offer reports the file's late work
 * to *ret, for the metrics (health/overdue.h). */

struct flush *flush_new(void);
void flush_free(struct flush *flush); /* no background work may be open */

struct expiry *expiry_new(uint32_t slots);
void expiry_free(struct expiry *expiry, uint32_t slots); /* no background work may be open */
void expiry_each_second(struct node *node);
void expiry_offer(const struct group *group, struct node_metrics *ret);

struct rule_copies *rule_copies_new(uint32_t slots);
void rule_copies_free(struct rule_copies *copies); /* no call may be open */
void rule_copies_each_second(struct node *node);
void rule_copies_offer(const struct node *node, struct node_metrics *ret);

/* void_marks.c. Returns the state of each slot, which the caller frees when no call is open. */
struct voiding *void_marks_new(uint32_t slots);
void void_marks_each_second(struct node *node);

struct job_poll *job_poll_new(uint32_t slots);
void job_poll_free(struct job_poll *poll); /* no call and no background work may be open */
void job_poll_each_second(struct node *node);
void job_poll_offer(const struct node *node, struct node_metrics *ret);
/* Requests a poll that covers the slot's ended jobs in (floor, last_old]. They must all be old, and none may be left at or
 * below `floor`. Errors: those of the store */
MUST_USE enum err job_poll_request(const struct group *group, raft_index floor, raft_index last_old);
/* Finds the first ended job in (floor, max_index] that some slot may await, as far as the last poll shows. Sets *ret to
 * the log index of its last change, or to 0. Errors: those of the store */
MUST_USE enum err job_poll_find_kept(const struct group *group, raft_index floor, raft_index max_index,
                                     raft_index *ret);

struct consumer_lag *consumer_lag_new(void);
void consumer_lag_free(struct consumer_lag *lag); /* no call and no background work may be open */
void consumer_lag_each_second(struct node *node);
void consumer_lag_offer(const struct node *node, struct node_metrics *ret);

struct copies *copies_new(void);
void copies_free(struct copies *copies);
void copies_add_sample(struct node *node, struct bytes encoded); /* slot 0's record now, from consumers_fields */
/* Finds what the copies had passed in the slot so long ago that a client has had time to fetch the certificate. */
struct copies_progress copies_get_progress(const struct node *node, slot_id slot);

struct sender_sweep *sender_sweep_new(uint32_t slots);
void sender_sweep_free(struct sender_sweep *sweep); /* no background work may be open */
void sender_sweep_each_second(struct node *node);

/* Periodic work for one slot. Each function is called at most once per second for a slot. time_ms is the cluster
 * time. */
void group_log_each_second(struct group *group, uint64_t time_ms);
void current_each_second(struct group *group, uint64_t time_ms);
void dedup_generation_each_second(struct group *group, uint64_t time_ms);
void delete_log_each_second(struct group *group);

#endif
