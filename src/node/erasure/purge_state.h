/* SPDX-License-Identifier: Apache-2.0 */
/* The purge state of one slot, shared by the files purge*.c. erasure.h says what each file does. A *pass* is one run
 * of the purge, over one or more slots. A slot's *purged index* is the log index up to which it is purged. Thread: loop. */
#ifndef NODE_PURGE_STATE_H
#define NODE_PURGE_STATE_H

#include "node/disk/reads.h"
#include "node/erasure/erasure.h"
#include "node/health/overdue.h"
#include "node/state/node_state.h"

enum purged_index_state {
    PURGED_UNREAD,  /* not yet read from the store; purged_index_load ends this state */
    PURGED_CURRENT, /* the files have no rows other than those of the present replica */
    PURGED_DROPPED, /* they may have rows of a removed or replaced replica; a pass makes the state CURRENT again */
};

/* How far the slot is purged (purged_index.c). */
struct purged_index {
    enum purged_index_state state;
    raft_index index;    /* the deletes up to this log index are purged; DROPPED: 0 */
    uint64_t dropped_ms; /* DROPPED: the monotonic time since which this process knows the state */
};

/* What a slot has to purge (purge_due.c). All zeros: nothing is known yet. The flags are independent of each other. */
struct purge_due {
    uint64_t since_ms;  /* cluster time of the oldest delete or marker that is not purged; 0: there is none */
    uint64_t known_ms;  /* monotonic time at which this process first set since_ms */
    bool is_urgent;     /* a delete or a job has asked for an immediate purge */
    bool is_undated;    /* the oldest delete or marker may be much older than since_ms */
    bool is_read;       /* the delete log was read, and no delete was applied since */
    raft_index read_at; /* the applied index when the purge marker was last read */
};

struct purge_count {
    uint64_t deletes, messages, bytes;
};

/* The deletes of a slot that are not purged, for the metrics (purge_counts.c). */
struct purge_counts {
    struct purge_count taken, left; /* the deletes in the current pass, and all others */
    bool is_counting;               /* false: all other fields are zero */
    /* "Old" deletes are those up to log index old_end, which were applied before the counting began. They are counted
     * by reading their records, which is done up to log index `counted` so far. */
    raft_index counted, old_end;
    bool has_old; /* some old deletes are not purged, and the size of their messages is unknown */
};

struct purge_slot {
    struct purged_index purged;

    struct purge_due due;
    bool has_read_marker; /* the purge marker was read at least once since the process started */
    struct owed install;  /* set while an install postpones the purge */
    struct purge_counts counts;
    /* The prefetches (disk/reads.h) of the rows that purge_due.c and purge_counts.c read. */
    struct reads_gate due_gate, counts_gate;

    const struct purge_part *part; /* the slot's part in the current pass; NULL: the pass does not purge the slot */
    raft_index log_to;             /* the current pass removes the Raft log up to this entry, even if `part` is NULL */
};

/* ---- purge.c ---------------------------------------------------------------------------------- */
struct purge_slot *purge_slot_of(const struct group *group); /* does not load the purged index */
bool purge_is_saving(const struct node *node); /* whether the disk thread is writing the purged indexes of a pass */

/* ---- purged_index.c --------------------------------------------------------------------------- */
/* Returns the slot's purged index, and reads it from the store at the first call. */
const struct purged_index *purged_index_load(struct group *group);
/* Adds to the disk's batch that the slot was purged up to `index` at time_ms. */
void purged_index_save(struct group *group, raft_index index, uint64_t time_ms);
/* Adds a marker with the current time to the disk's batch; see store_put_purge_marker. */
void purge_put_marker(struct group *group, enum store_slot_key kind, raft_index index);

/* ---- purge_due.c ------------------------------------------------------------------------------ */
/* Brings slot->due up to date. If the rows for that are not in memory, only starts a prefetch. Errors: ERR_CORRUPT,
 * ERR_DISK_FAILED */
MUST_USE enum err purge_due_read(struct group *group, struct purge_slot *slot);
/* Notes that a delete or a purge marker with the cluster time time_ms is not purged yet. */
void purge_due_add(const struct node *node, struct purge_due *due, uint64_t time_ms);
bool purge_is_due(const struct node *node, const struct purge_slot *slot);
/* Reports the slot's pending purge to *ret, which keeps the most overdue work (health/overdue.h). */
void purge_offer_overdue(const struct group *group, struct node_metrics *ret);

/* ---- purge_counts.c --------------------------------------------------------------------------- */
/* Counts some of the deletes that were applied before the counting began. Reads at most *max records, and subtracts
 * their number from *max. Errors: as purge_due_read */
MUST_USE enum err purge_counts_read(struct group *group, struct purge_slot *slot, uint64_t *max);
/* Records that the pass which begins now covers the deletes counted so far. */
void purge_counts_begin_pass(struct purge_counts *counts);
/* Drops the counts of the pass's deletes if they are purged. Otherwise they count as pending again. */
void purge_counts_end_pass(struct purge_counts *counts, bool is_purged);

#endif
