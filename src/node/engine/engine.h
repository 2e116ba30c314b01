/* SPDX-License-Identifier: Apache-2.0 */
/* struct node: what all folders of this module share. Private to the module. Thread: loop, unless a
 * comment says otherwise. */
#ifndef NODE_ENGINE_H
#define NODE_ENGINE_H

#include <inttypes.h>
#include <stdatomic.h>

#include "base/arena.h"
#include "node/driver.h"
#include "node/engine/counters.h"
#include "node/engine/group.h"
#include "node/engine/peers.h"
#include "node/engine/replica.h"
#include "sys/thread.h"

struct node {
    struct node_options options; /* the loop changes the RELOAD ones; members is owned */
    struct node_world world;
    struct store *store; /* borrowed */
    struct msg *msg;     /* borrowed */
    struct thread_owner loop;
    bool is_unlisted; /* a cluster of one node that does not listen for others */

    uint64_t now_ms;      /* monotonic time of this turn */
    struct arena scratch; /* emptied at the end of each turn */

    struct group *groups; /* owned array, by slot */
    uint32_t groups_count;
    struct list dirty;       /* struct group.dirty: the core may have an update */
    struct list touched;     /* struct group.touched: changed since it was last published */
    struct list undurable;   /* struct group.undurable: durable_applied < applied */
    struct list commits_due; /* struct group.commit_due: followers may not know the commit index */
    uint64_t tail_bytes;     /* size of all groups' log tails */
    /* boot.c, for folders below it. Makes the core of a group again from what the store has, as a
     * start does. Nothing of the group may be with the disk thread or on its way there. */
    enum err (*boot_again)(struct group *group, struct why *why);

    /* stats.c, for folders below it. Shows other threads the groups that have changed. */
    void (*publish)(struct node *node);

    bool is_failed;   /* node_fail was called: nothing is sent or written any more */
    bool was_drained; /* leaderships were handed over: the node stops */
    bool is_ending;   /* open calls are answered, new ones are refused */
    bool view_due;    /* publish at the end of this turn */
    /* Thread: any */
    atomic_bool draining;          /* node_drain was called: new calls are refused */
    atomic_bool has_damaged_table; /* as store_has_damage, when the loop looked last */
    atomic_bool has_damage;        /* some group is_damaged */
    atomic_bool read_failed;       /* the disk failed a read */
    atomic_int rejection;          /* enum err: see node_rejection. Written by members/ */
    atomic_bool is_disputed;       /* grow.c: another node may have the right data, so writes are refused */
    struct stats stats;

    /* Owned. Each of these structs is visible only in the file or folder named here. */
    struct driver *driver;         /* internal.h */
    struct disk *disk;             /* engine/disk.h */
    struct space *space;           /* engine/space.c */
    struct cluster_time *time;     /* engine/cluster_time.c */
    struct background *background; /* engine/background.c */
    struct reads *reads;           /* engine/reads.c */
    struct listener *listener;     /* engine/news.c */
    struct alarms *alarms;         /* engine/alarm.c */
    struct calls *calls;           /* calls/ */
    struct catchup *catchup;       /* catchup/ */
    struct checks *checks;         /* checks/ */
    struct membership *membership; /* members/ */
    struct upkeep *upkeep;         /* upkeep/ */
    struct purge *purge;           /* erasure/, as the next one */
    struct user_deletions_work *user_deletions;
    struct jobs *job_table; /* jobs/. Thread: any, as the next two */
    struct compaction *compaction;
    atomic_uint_fast64_t history; /* node_history */

    /* Only the loop changes these, and it does so under view_lock. */
    struct mutex view_lock;
    struct peer peers[NODE_MEMBERS_MAX]; /* the nodes of the cluster, this one included */
    uint32_t peers_count;
    node_id removed[NODE_REMOVED_MAX]; /* nodes that were removed from the cluster */
    uint32_t removed_count;
    uint64_t revision_shown; /* of the member table */
    char identity_shown[NODE_IDENTITY_SIZE];
    struct cluster_identity cluster_shown;
    uint32_t replica_count_shown;       /* its replicas of each slot */
    uint32_t level_shown;               /* its feature level */
    char notice[NODE_NOTICE_MAX_BYTES]; /* why this node is not ready; "": see members_notice */
};

/* Reads a RELOAD option of config/options.h on another thread than the loop. */
#define TUNED(node, field) __atomic_load_n(&(node)->options.field, __ATOMIC_RELAXED)

static inline uint64_t node_now_us(const struct node *node)
{
    return node->world.mono_us(node->world.arg);
}

static inline struct group *node_group(struct node *node, slot_id slot)
{
    assert(slot < node->groups_count);
    return &node->groups[slot];
}

/* Ends a node that cannot continue: it sends and writes nothing more, and world.fatal is called.
 * (fail.c) */
void node_fail(struct node *node, enum err err, const char *text);
/* A read met a damaged row of slot: raises the alarm, and checks/ has the slot checked. Thread:
 * any */
void damage_found(struct node *node, slot_id slot);
/* Returns OK, or why the cluster does not accept this node: ERR_REMOVED, ERR_NEW_DIRECTORY,
 * ERR_OLD_DIRECTORY; ERR_STARTING while that is not known (members/grow.c). Thread: any */
enum err node_rejection(const struct node *node);

#endif
