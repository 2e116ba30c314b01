/* SPDX-License-Identifier: Apache-2.0 */
/* The purge state of one slot, shared by the files of the purge.
 * Thread: loop, unless a comment says otherwise. */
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

/* The slot's purged and erased index (purged_index.c). A replica is *dropped* if it was removed from this node, or
 * replaced by an older copy, while its rows may still be in the files. Both indexes are then 0. */
struct purged_index {
    enum purged_index_state state;
    raft_index deletes_through;  /* the purged index */
    raft_index erasures_through; /* the erased index; at least deletes_through */
    uint64_t dropped_ms;         /* DROPPED: the monotonic time since which this process knows the state */
    bool is_hastened;            /* DROPPED: the purge does not wait for more dropped replicas */
};

/* What a slot has to purge (purge_due.c). All zeros: nothing is known yet. The flags are independent of each other. */
struct purge_due {
    uint64_t oldest_unpurged_ms; /* cluster time of the oldest delete or marker that is not purged; 0: there is none */
    uint64_t noticed_ms;         /* monotonic time at which this process first set oldest_unpurged_ms */
    /* A cluster time before which this node has applied none of the deletes that are not purged; 0: unknown. It dates
     * the deletes whose records are gone. */
    uint64_t deletes_not_before_ms;
    bool is_urgent;               /* an erasure is not purged */
    bool has_unknown_age;         /* the oldest delete or marker may be much older than oldest_unpurged_ms */
    bool has_read_deletes;        /* the delete log was read, and purge_on_delete has not asked again */
    raft_index marker_read_index; /* the applied index when the purge marker was last read */
};

struct purge_count {
    uint64_t deletes, messages, bytes;
};

/* The deletes of a slot that are not purged, for the metrics (purge_counts.c). */
struct purge_counts {
    bool is_counting; /* false: all other fields are zero */
    /* "Old" deletes are those up to log index last_old_index, which were applied before the counting began. They are
     * counted by reading their records, which is done up to log index counted_index so far. The size of their messages
     * is unknown. */
    struct purge_count old, later;
    raft_index counted_index, last_old_index;
};

enum pass_kind { PASS_URGENT, PASS_ROUTINE, PASS_KINDS };

/* A pass's *part* for one slot: it purges the deletes of `scope` up to its *target*, the log index that the slot had
 * applied when the pass began. */
struct purge_part {
    slot_id slot;
    struct purged_index before; /* when the pass began */
    raft_index target;
    enum purge_scope scope;            /* purge_add_keys can widen it, on a background thread */
    struct purge_count later_at_start; /* purge_counts.later when the pass began */
};

struct purge_slot {
    struct purged_index purged;

    struct purge_due due;
    bool has_read_marker;     /* the purge marker was read at least once since the process started */
    struct owed install_wait; /* set while an install postpones the purge */
    struct purge_counts counts;
    /* The prefetches (disk/reads.h) of the rows that purge_due.c and purge_counts.c read. */
    struct reads_gate due_gate, counts_gate;

    const struct purge_part *parts[PASS_KINDS]; /* the slot's part in each pass; NULL: that pass does not purge it */
    raft_index shorten_to_index; /* a pass removes the Raft log up to this entry, even if the slot has no part in it */
};

/* ---- purge.c ---------------------------------------------------------------------------------- */
struct purge_slot *purge_slot_of(const struct group *group); /* does not load the purged index */
/* Returns how long the last routine pass took, with its waits; 0: this process has completed none. */
uint64_t purge_last_routine_ms(const struct node *node);
/* Whether the disk thread is writing the purged indexes of this pass. */
bool purge_is_saving(const struct node *node, enum pass_kind kind);

/* ---- purge_keys.c, erased_channels.c. Thread: any ---------------------------------------------- */
/* Adds the key ranges of the part's deletes to table_purge. Adds the whole slot instead if there are about `max` ranges
 * or more. Sets part->scope to PURGE_ALL if the ranges cover all deletes. */
void purge_add_keys(struct store *store, struct msg *msg, struct purge_part *part, uint32_t max,
                    struct store_purge *table_purge);

/* The channels that the erasures of a part cover. */
struct erased_channels {
    struct channel *items; /* owned; their ids are in `arena` */
    uint32_t count, capacity;
    struct map *names; /* owned; for erased_channels_has */
    struct arena arena;
};
/* Sets *ret to the channels that must be purged for the part's erasures. Returns false if the channels are not known
 * for certain, or are more than `max`. The caller always frees *ret with erased_channels_done. */
MUST_USE bool erased_channels_find(struct store *store, const struct purge_part *part, uint32_t max,
                                   struct erased_channels *ret);
/* Whether the slot has kept all rows that refer to these channels and their deletes. Call it after the last read of
 * such rows, because the node applies entries meanwhile. */
MUST_USE bool erased_channels_are_complete(struct msg *msg, const struct purge_part *part);
bool erased_channels_has(const struct erased_channels *channels, struct channel channel);
void erased_channels_done(struct erased_channels *channels);

/* ---- purged_index.c --------------------------------------------------------------------------- */
/* Returns the slot's purged and erased index, and reads them from the store at the first call. */
const struct purged_index *purged_index_load(struct group *group);
/* Stores that a pass has purged the slot up to part->target, and that the files were clean at time_ms. The row goes
 * into the next write of the disk thread. */
void purged_index_save(struct group *group, const struct purge_part *part, uint64_t time_ms);
/* Raises the slot's purged and erased index in memory. Call it when the write of purged_index_save is durable. */
void purged_index_advance(struct purged_index *purged, const struct purge_part *part);
/* Adds a purge marker of this kind, with the log index `index` and the current time, to the next write of the disk
 * thread; see store_put_purge_marker. */
void purge_put_marker(struct group *group, enum store_slot_key kind, raft_index index);

/* ---- purge_due.c ------------------------------------------------------------------------------ */
/* Finds out what the slot has to purge, from its delete log and its purge marker, and updates slot->due. Called once a
 * second. If the rows are not in memory, only starts a prefetch. Errors: ERR_CORRUPT, ERR_DISK_FAILED */
MUST_USE enum err purge_due_read(struct group *group, struct purge_slot *slot);
/* Notes that a delete or a purge marker with the cluster time time_ms is not purged yet. */
void purge_due_add(const struct node *node, struct purge_due *due, uint64_t time_ms);
/* Whether the slot needs a pass of this kind now. */
bool purge_is_due(const struct node *node, const struct purge_slot *slot, enum pass_kind kind);
/* For the metrics: computes by how much the slot's purge has missed erasure.deadline, and passes the delay to
 * overdue_offer. */
void purge_offer_overdue(const struct group *group, struct node_metrics *ret);

/* ---- purge_counts.c --------------------------------------------------------------------------- */
/* Counts some of the deletes that were applied before the counting began. Reads at most *records_left records, and
 * subtracts their number from *records_left. Errors: ERR_CORRUPT, ERR_DISK_FAILED */
MUST_USE enum err purge_counts_read(struct group *group, struct purge_slot *slot, uint64_t *records_left);
/* Called when a pass has purged a slot's deletes up to the log index part->target. Subtracts them from the slot's
 * counts of unpurged deletes. Call it only if all kinds of deletes were purged (PURGE_ALL), not just erasures. */
void purge_counts_subtract(struct purge_counts *counts, const struct purge_part *part);

/* Returns what a key range of this channel counts towards NODE_PURGE_RANGES_MAX. A long id takes more memory. */
static inline uint32_t purge_range_weight(struct channel channel)
{
    return 1 + (uint32_t)channel.id.len / 48;
}

#endif
