/* SPDX-License-Identifier: Apache-2.0 */
/* The state of this folder; no other folder includes it. Thread: loop. */
#ifndef NODE_UPKEEP_STATE_H
#define NODE_UPKEEP_STATE_H

#include "node/engine/engine.h"
#include "node/engine/overdue.h"
#include "node/engine/reads.h"
#include "node/upkeep/upkeep.h"

/* An index through which the log may be compacted, with the age and size of what is before it. */
struct log_mark {
    raft_index index;
    uint64_t time_ms;
    uint64_t bytes; /* of all entries up to index, counted from an arbitrary earlier point */
};

struct slot_upkeep {
    /* log_retention.c */
    struct log_mark *marks; /* owned, ascending; NULL: the log was not looked at yet */
    uint32_t marks_count;
    uint64_t log_bytes;    /* counted from the same point as the marks */
    raft_index compacting; /* the entries through this index are being removed; 0: none */
    raft_index damaged;    /* an applied entry that cannot be read; 0: none */
    struct list compacts;  /* COMPACT calls that wait for the disk */

    raft_index commit;      /* log_retention.c: the last commit index that was written */
    raft_index flushing;    /* flush.c: applied index when the running flush began; 0: none */
    uint64_t current_ms;    /* when current.c wrote its row; 0: not since the start */
    uint64_t generation_ms; /* last look of dedup_generation.c */
    uint64_t future_ms;     /* since when all its looks have found a generation in the future; 0: the last has not */
    uint64_t collected_ms;  /* last look of delete_log_collection.c */
    struct reads_gate generation_gate, collection_gate;

    struct owed raft_log, delete_log;
};

struct upkeep {
    struct slot_upkeep *slots; /* owned */
    uint32_t slots_count;
    struct flush *flush;               /* owned, flush.c */
    struct expiry *expiry;             /* owned, expiry.c */
    struct rule_copies *rule_copies;   /* owned, rule_copies.c */
    struct consumer_lag *consumer_lag; /* owned, consumer_lag.c */
    uint32_t next;                     /* slot that is looked at next */
    uint64_t entries_bytes;            /* of the logs of all slots */
};

static inline struct slot_upkeep *upkeep_of(const struct group *group)
{
    return &group->node->upkeep->slots[group->slot];
}

struct flush *flush_new(uint64_t now_ms);
void flush_free(struct flush *flush); /* no background work may be open */

struct expiry *expiry_new(uint32_t slots);
void expiry_free(struct expiry *expiry, uint32_t slots); /* no background work may be open */
void expiry_second(struct node *node);
void expiry_offer(const struct group *group, struct node_metrics *ret);

struct rule_copies *rule_copies_new(uint32_t slots);
void rule_copies_free(struct rule_copies *copies);                            /* no call may be open */
void rule_copies_set(struct node *node, const struct retention_rules *rules); /* as read from slot 0 */
void rule_copies_second(struct node *node);
void rule_copies_offer(const struct node *node, struct node_metrics *ret);

struct consumer_lag *consumer_lag_new(void);
void consumer_lag_free(struct consumer_lag *lag); /* no call and no background work may be open */
void consumer_lag_second(struct node *node);
void consumer_lag_offer(const struct node *node, struct node_metrics *ret);

/* Each looks at one slot, at most once per second. */
void raft_log_second(struct group *group, uint64_t now_ms);
void current_second(struct group *group, uint64_t time_ms); /* current.c; time_ms: the cluster time */
void dedup_generation_second(struct group *group, uint64_t now_ms);
void delete_log_second(struct group *group);

#endif
