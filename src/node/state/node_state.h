/* SPDX-License-Identifier: Apache-2.0 */
/* Defines struct node, the state that all directories of this module share. Private to the module.
 *
 * Thread: loop, unless a comment says otherwise. */
#ifndef NODE_STATE_H
#define NODE_STATE_H

#include <inttypes.h>
#include <stdatomic.h>

#include "base/arena.h"
#include "node/driver.h"
#include "node/state/clock.h"
#include "node/state/counters.h"
#include "node/state/group.h"
#include "node/state/peers.h"
#include "node/state/replica.h"
#include "sys/thread.h"

struct node {
    /* options.members is owned. The loop changes the options that are marked RELOAD in config/options.h */
    struct node_options options;
    struct node_world world;
    struct store *store; /* borrowed */
    struct msg *msg;     /* borrowed */
    struct thread_owner loop;
    bool has_no_member_list; /* 'cluster.members' is empty: the node is configured to run alone */
    bool is_restored;        /* a restore has made the data directory. Set before other threads start */

    uint64_t now_ms;      /* monotonic time of this turn */
    int64_t suspended_ms; /* total time that the machine was suspended, as last reported to the Raft cores */
    struct node_clock clock;
    struct arena scratch; /* emptied at the end of each turn */

    struct group *groups; /* owned array, by slot */
    uint32_t groups_count;
    struct list dirty;       /* groups whose core may have output to carry out */
    struct list stats_stale; /* groups that have changed since stats.c last copied them for other threads */
    struct list commits_due; /* groups whose followers may not know the commit index yet */
    uint64_t kept_bytes;     /* size of the payloads that group_keep_payload holds, in all groups */
    uint64_t backlog_bytes;  /* raft_backlog_bytes of all groups, at the last tick */
    uint64_t tail_bytes;     /* size of the log entries that all groups keep in memory (log_tail.h) */
    /* Set by boot.c, so that lower layers can call it. Creates a group's Raft core again from the store, as at startup.
     * No disk batch, running or being filled, may have work of the group. */
    enum err (*boot_again)(struct group *group, struct why *why);

    /* Set by stats.c, so that lower layers can call it. Publishes the groups that have changed to other threads. */
    void (*publish_groups)(struct node *node);

    bool is_failed;          /* node_fail was called: nothing is sent or written any more */
    bool has_announced_stop; /* it has told its cores and its peers of will_stop */
    bool has_begun_drain;    /* the node drains, and has begun to transfer its leaderships */
    bool is_ending;          /* node_end_calls was called: open calls are ended, new ones are refused */
    bool is_publish_due;     /* stats.c must copy the state for other threads at the end of this turn */
    /* Thread: any */
    atomic_bool will_stop;         /* node_announce_stop was called */
    atomic_bool draining;          /* node_drain was called: new calls are refused */
    atomic_bool has_damaged_table; /* an SST file is damaged: the latest result of store_has_damage */
    atomic_bool has_damage;        /* is_damaged is set in at least one group */
    atomic_bool purge_waits;       /* a purge waits for older RocksDB snapshots to close. Set by erasure/ */
    atomic_bool is_avoided;        /* see node_is_avoided. Written by health/ */
    atomic_bool read_failed;       /* the disk failed a read */
    atomic_int rejection;          /* enum err: see node_rejection. Written by members/ */
    /* members/grow.c: a node of 'cluster.members' has data of another cluster, so writes are refused */
    atomic_bool is_disputed;
    atomic_bool is_rival_serving; /* members/restored.c: the cluster for which this node has stopped still serves */
    struct stats stats;

    /* Owned. Each of these structs is visible only in the file or directory named here. */
    struct driver *driver;                /* internal.h */
    struct disk *disk;                    /* disk/disk.h */
    struct space *space;                  /* disk/space.c */
    struct cluster_time *time;            /* time/cluster_time.c */
    struct background *background;        /* disk/background.c */
    struct prefetcher *reads;             /* disk/reads.c */
    struct notifier *notifier;            /* notifications/notifications.c */
    struct alarms *alarms;                /* health/alarm.c */
    struct health *health;                /* health/health.c */
    struct last_backup *last_backup;      /* time/last_backup.c */
    struct calls *calls;                  /* calls/ */
    struct catchup *catchup;              /* catchup/ */
    struct checks *checks;                /* checks/ */
    struct membership *membership;        /* members/ */
    struct upkeep *upkeep;                /* upkeep/ */
    struct purge *purge;                  /* erasure/ */
    struct proofs *proofs;                /* erasure/ */
    struct subscriptions *subscriptions;  /* notifications/subscriptions.c */
    struct delete_jobs_work *delete_jobs; /* jobs/delete_job.c */
    struct jobs *job_table;               /* jobs/. Any thread may use this field and the next three */
    struct check_jobs *check_jobs;
    struct compaction *compaction;
    atomic_uint_fast64_t history; /* id of the cluster's history, new after each restore; 0: in no cluster yet */

    /* The remaining fields are for other threads. Only the loop changes them, under view_lock. */
    struct mutex view_lock;
    struct peer peers[NODE_MEMBERS_MAX]; /* the nodes of the cluster, this one included */
    uint32_t peers_count;
    node_id removed[NODE_REMOVED_MAX]; /* nodes that were removed from the cluster */
    uint32_t removed_count;
    /* Points to members_may_be_former_replica, so that calls/ can use it, although members/ is a higher layer */
    bool (*may_be_former_replica)(const struct group *group, node_id id);
    uint64_t published_revision; /* revision of the member table */
    char published_identity[NODE_IDENTITY_SIZE];
    struct cluster_identity published_cluster;
    uint32_t published_replica_count;   /* replicas per slot, by the member table */
    uint32_t published_unadded_count;   /* nodes of 'cluster.members' that the cluster has never had */
    _Atomic uint32_t published_level;   /* feature level, by the member table */
    char notice[NODE_NOTICE_MAX_BYTES]; /* why this node is not ready, or ""; see members_set_notice */
};

/* Reads a RELOAD option of config/options.h from a thread other than the loop. */
#define TUNED(node, field) __atomic_load_n(&(node)->options.field, __ATOMIC_RELAXED)

/* Reads the monotonic clock now. node->now_ms is an earlier reading of the same clock. */
static inline uint64_t node_now_us(const struct node *node)
{
    return node->world.mono_us(node->world.arg);
}

static inline struct group *node_group(struct node *node, slot_id slot)
{
    assert(slot < node->groups_count);
    return &node->groups[slot];
}

/* Returns OK, or why the cluster does not accept this node: ERR_REMOVED, ERR_NEW_DIRECTORY,
 * ERR_OLD_DIRECTORY, ERR_REPLACED; ERR_STARTING while that is not known (members/grow.c). Thread: any */
static inline enum err node_rejection(const struct node *node)
{
    return (enum err)atomic_load_explicit(&node->rejection, memory_order_relaxed);
}

#endif
