/* SPDX-License-Identifier: Apache-2.0 */
/* Measures the free space on the disk, and decides what a node refuses when space runs out. space.c has the rules.
 * Private to the module. Thread: loop, unless a comment says otherwise. */
#ifndef NODE_SPACE_H
#define NODE_SPACE_H

#include "node/driver.h"

struct group;
struct raft_progress_status;

/* The soft and the hard limit are the options storage.soft_free_bytes and storage.hard_free_bytes. */
enum space_level {
    SPACE_ENOUGH,
    SPACE_LOW,   /* spare_bytes is below the soft limit */
    SPACE_FULL,  /* spare_bytes is below the hard limit */
    SPACE_SPENT, /* free_bytes is below the hard limit too: the space of the ballast file is used up */
    SPACE_LEVELS
};

/* The *reserve* is what a node may still write once the disk is too full for a flush of the store (store_has_space): an
 * eighth of the free space at that time, at most 1 MiB. The state is UNUSED at SPACE_ENOUGH, and while the ballast file
 * exists. Otherwise it does not depend on the level. */
enum space_reserve {
    RESERVE_UNUSED,
    RESERVE_IN_USE,    /* the disk has no space to flush the store's rows from memory to a table */
    RESERVE_EXHAUSTED, /* since then, the store has written more than the reserve */
    RESERVE_OVERDRAWN, /* it has written more than twice the reserve */
    RESERVE_LOST,      /* next to nothing is free, whatever the store has written: another program has taken it */
    RESERVE_STATES
};

struct space_measurement {
    uint64_t total_bytes, free_bytes; /* of the disk. A store in memory has no size: both are 0 */
    uint64_t spare_bytes;             /* free_bytes without the space of a released ballast file */
    uint64_t table_bytes;             /* the size of the store's tables */
    uint64_t written_bytes;           /* to the store, since the start */
    uint64_t planned_bytes;           /* what the node has tried to preallocate */
    uint64_t preallocated_bytes;      /* what the logs can still take if nothing is free (store_preallocate) */
    enum space_level level;
    enum space_reserve reserve;
};

void space_new(struct node *node, const struct node_boot *boot);
void space_free(struct node *node);
/* Applies a change of the limits in node->options. */
void space_follow_options(struct node *node, const struct node_options *before);

/* Measures the free space, creates or releases the ballast file, and tells the store how much space its compactions
 * must leave free. Also preallocates planned_bytes (space_plan) for the logs.
 * Errors: ERR_DISK_FAILED. Thread: disk */
MUST_USE enum err space_measure(struct node *node, uint64_t planned_bytes, struct space_measurement *ret,
                                struct why *why);
/* Acts on a measurement: stores it, updates the alarm, reports the free space to the Raft cores, and hands over
 * leadership if space is low. Also begins a new share (space_has_share). Returns true if the old share was used up:
 * writes may have waited for the new one, and the caller must retry them. */
bool space_update(struct node *node, const struct space_measurement *measured);

/* The store_pause of the disk batches; `arg` is the node. Releases the ballast, and sleeps. Thread: disk */
bool space_pause(void *arg, const char *text);
/* Returns whether the running disk batch has paused since the last call. No measurement comes while it waits, so this
 * acts as if one had found no free space. */
bool space_notice_pause(struct node *node);

bool space_is_low(const struct node *node); /* whether the level is SPACE_LOW or worse. Thread: any */
/* Returns the space that this node can still use, in MiB, as it reports it to other members. None is left once the
 * reserve is exhausted. Until then it is 1 MiB on a full disk, and otherwise spare_bytes, but no less. Thread: any */
uint32_t space_free_mb(const struct node *node);
uint64_t space_table_bytes(const struct node *node);       /* as last measured. Thread: any */
uint32_t space_low_mb(const struct node_options *options); /* the soft limit in MiB, rounded up */

/* Whether this node leads the slot, and refuses appends because its disk or most disks of the slot are low, or because
 * the majority would need a node whose disk is full. */
bool space_refuses_appends(const struct group *group);
bool space_is_peer_full(const struct node *node, const struct raft_progress_status *peer); /* by its last reply */
/* Sets why to the error for space_refuses_appends: which disks are low, and what to do. */
void space_explain(const struct group *group, struct why *why);
/* Whether this node leads the slot, and refuses a client's encoded command for lack of space. */
bool space_refuses(const struct group *group, struct bytes encoded);
/* Whether this node leads the slot, and space is so short that it refuses commands of this kind even if they store
 * no message, such as deletes. */
bool space_is_exhausted_for(const struct group *group, uint8_t kind);
/* Limits a Raft packet to what this node can store as a follower. Returns packet unchanged, or a shortened copy
 * stored in *shortened, or NULL if nothing can be accepted. */
const struct raft_packet *space_admit(struct group *group, const struct raft_packet *packet,
                                      struct raft_packet *shortened);

/* Whether this node, as a follower, refuses some of its leaders' entries, and so may fall behind. */
bool space_refuses_replication(const struct node *node);
/* Whether this node leaves out the writes of its own that can wait. A timer that writes must ask this first. */
bool space_refuses_upkeep(const struct node *node);
/* Whether a disk batch that writes this many bytes may run. If not, it must wait for a later measurement. */
bool space_fits(const struct node *node, uint64_t bytes);
/* Whether such a batch waits only because too little is preallocated, so that the measurement is due at once. */
bool space_needs_measurement(const struct node *node, uint64_t bytes);
/* Returns what the next measurement should preallocate, if a batch of waiting_bytes, or none (0), waits for it. */
uint64_t space_plan(const struct node *node, uint64_t waiting_bytes);
void space_spend(struct node *node, uint64_t bytes); /* records that a batch of this size is submitted */
/* Whether the free space has hardly changed for some seconds, so that it will probably last for a flush. */
bool space_is_steady(const struct node *node);
/* Whether the reserve is lost. Every disk batch must then end with a measurement, for space_fits. */
bool space_is_lost(const struct node *node);

/* Returns whether some of the share (space.c) is left. If not, new entries must wait for the next measurement. */
bool space_has_share(const struct node *node);
/* Subtracts an accepted log entry from the share, and asks for a measurement once half of the share is used. Do not
 * call it for a refused entry: that entry is retried after each measurement, and so would cause measurements without
 * end. */
void space_use_share(struct node *node, uint64_t bytes);

#endif
