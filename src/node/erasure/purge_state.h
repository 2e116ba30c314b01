/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the purge: what purge.c, purge_due.c and purge_counts.c share. Thread: loop. */
#ifndef NODE_PURGE_STATE_H
#define NODE_PURGE_STATE_H

#include "node/engine/engine.h"
#include "node/engine/overdue.h"
#include "node/engine/reads.h"
#include "node/erasure/erasure.h"

/* What a slot has to purge (purge_due.c). All zeros: nothing is known yet. */
struct purge_due {
    uint64_t since_ms;  /* time of the oldest delete or mark that is not purged; 0: there is none */
    uint64_t known_ms;  /* monotonic time since which this process knows of it */
    bool is_urgent;     /* a delete or a job has asked for an immediate purge */
    bool is_undated;    /* since_ms may be far too late */
    bool is_read;       /* no delete was applied since the store was read */
    raft_index read_at; /* the applied index when the mark was read */
    raft_index floor;   /* the delete log had no record up to this index */
};

struct purge_count {
    uint64_t deletes, messages, bytes;
};

/* The deletes of a slot that are not purged, for the metrics (purge_counts.c). */
struct purge_counts {
    struct purge_count taken, left; /* those of the current pass, and the others */
    /* Deletes up to old_end were applied before the counting began. Their records are read up to `counted`. */
    raft_index counted, old_end;
    bool is_counting;
    bool has_old; /* some of these deletes are not purged: the size of their messages is unknown */
};

struct purge_slot {
    /* The position: deletes up to its log index were purged at its time. It is loaded at its first use. */
    struct row_mark purged;
    bool is_loaded;
    bool is_dropped;        /* rows of a removed replica are not purged, */
    uint64_t dropped_ms;    /* and this process has known it since then (monotonic time) */
    raft_index times_floor; /* the times of the purges up to this index were removed */

    struct purge_due due;
    bool was_read;       /* this process has read the mark before */
    struct owed install; /* an install postpones the purge */
    struct purge_counts counts;
    struct reads_gate due_gate, counts_gate;

    bool is_taken;     /* the current pass purges the slot, */
    raft_index target; /* up to this index */
    raft_index log_to; /* the current pass removes the Raft log up to this entry */
};

/* ---- purge.c ---------------------------------------------------------------------------------- */
struct purge_slot *purge_slot_of(const struct group *group); /* does not load the position */
void purge_put_mark(struct group *group, enum store_slot_key kind, raft_index index);

/* ---- purge_due.c ------------------------------------------------------------------------------ */
/* Brings `due` up to date, unless its rows must first be read from the disk. Errors: ERR_CORRUPT, ERR_DISK_FAILED */
MUST_USE enum err purge_due_read(struct group *group, struct purge_slot *slot);
/* Notes that something from this time is not purged. */
void purge_due_add(const struct node *node, struct purge_due *due, uint64_t time_ms);
bool purge_is_due(const struct node *node, const struct purge_slot *slot);
void purge_offer_overdue(const struct group *group, struct node_metrics *ret);

/* ---- purge_counts.c --------------------------------------------------------------------------- */
/* Counts some of the old deletes. Reads at most *max records, and subtracts them. Errors: as purge_due_read */
MUST_USE enum err purge_counts_read(struct group *group, struct purge_slot *slot, uint64_t *max);
void purge_counts_begin_pass(struct purge_counts *counts);
void purge_counts_end_pass(struct purge_counts *counts, bool is_purged);

#endif
