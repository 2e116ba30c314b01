/* SPDX-License-Identifier: Apache-2.0 */
/* All limits and intervals of the module that are not options. */
#ifndef NODE_LIMITS_H
#define NODE_LIMITS_H

#include <stdint.h>

#include "base/check.h"

enum {
    /* a turn of the loop */
    NODE_TICKS_MAX = 3,           /* ticks per turn; after a longer pause the other ticks are skipped */
    NODE_UPDATES_MAX = 8,         /* times per turn that ready.c collects a core's output; the rest waits a turn */
    NODE_SECOND_MS = 1000,        /* interval at which the *_second functions do their periodic work */
    NODE_OUTAGE_MS = 3000,        /* slots without a majority for this long are logged */
    NODE_COMMIT_REPORT_MS = 10,   /* if no entry carries a new commit index within this time, a separate packet does */
    NODE_HELD_MAX = 4096,         /* packets of a group that wait for the disk; more are dropped */
    NODE_FILL_ENTRIES_MAX = 1024, /* most log entries that one APPEND packet carries */
    NODE_PEER_SILENT_MS = 2000,   /* a node not heard from for this long is down */

    /* the disk thread */
    NODE_BATCH_SOFT_BYTES = 8 << 20, /* once the next disk batch writes this much, output of the cores must wait */
    NODE_LAZY_SYNC_MS = 1000,        /* a write that nothing waits for is synced after this time */
    NODE_DISK_SLOW_MS = 1500,        /* if a batch takes longer, the disk hangs */
    NODE_DISK_CALM_MS = 10000,       /* the alarm slow_disk ends when no work has been late for this long */
    /* A follower with a full disk refuses new entries (space.c). If the slot then commits nothing for this long, the
     * majority evidently needs this follower, which then accepts entries again. */
    NODE_SPACE_WAIT_MS = 2000,
    NODE_SPACE_NEEDED_MS = 5000, /* how long that follower then accepts entries */

    /* prefetching rows, and detecting slow reads */
    NODE_READS_SLOW_MS = 1000,   /* new entries are prefetched for this long after a lookup has missed the cache */
    NODE_PREFETCHES_MAX = 4096,  /* with this many prefetches running, new entries are not prefetched */
    NODE_READ_HUNG_MS = 10000,   /* if one read takes longer, the node gives up all leaderships */
    NODE_READ_LATE_MS = 2000,    /* if work waits longer for the read threads, the alarm slow_disk is raised */
    NODE_PREFETCH_ENTRIES = 256, /* parked entries of a slot whose rows are read at the same time */
    NODE_PREFETCH_SHARES = 32,   /* the prefetch of one command is split among at most this many read threads */
    NODE_CHUNK_SHARES = 8,       /* the prefetch for one chunk of a delta is split among at most this many threads */
    NODE_PREFETCH_ROUNDS = 3, /* times that a prefetch reads the rows that are still not in memory; then it gives up */
    NODE_PARKINGS_MAX = 3,    /* after an entry was parked this often, the disk thread blocks to read its rows */

    /* subscriptions (notifications/subscriptions.c) */
    NODE_SUBSCRIBE_EVERY_MS = 1000,     /* interval at which a subscription is renewed, in case a frame was lost */
    NODE_SUBSCRIPTION_SILENT_MS = 2500, /* without an answer for this long, another replica is asked too */
    /* a subscription ends this long after its last renewal, or after the last reader has stopped waiting */
    NODE_SUBSCRIPTION_MS = 3000,

    /* calls */
    NODE_QUEUE_MAX_CALLS = 16384,      /* calls that the loop has not taken yet; more get QUEUE_FULL */
    NODE_ADMIT_MIN = 256,              /* lower bound of the adaptive limit for commands in progress */
    NODE_ADMIT_TARGET_MS = 100,        /* target latency of a command; slower commands are late (calls/admission.c) */
    NODE_ADMIT_LATE_ONE_OF = 16,       /* the adaptive limit shrinks if more than one in this many commands is late */
    NODE_LEADERLESS_MS = 1000,         /* a call waits this long for the next leader */
    NODE_LEADERLESS_MAX = 4096,        /* calls that wait for a leader; more are refused */
    NODE_FORWARD_GRACE_MS = 500,       /* a forwarded call waits this long for a former leader that has fallen silent */
    NODE_QUERY_PATIENCE_MS = 1000,     /* after this time without a response, a read is sent to another member */
    NODE_QUERIES_MAX = 4096,           /* open reads for other nodes; more get BUSY */
    NODE_QUERIES_MAX_BYTES = 16 << 20, /* total size of the requests of those reads; more get BUSY */
    /* in a call to all members, each member's request times out this much before the whole call */
    NODE_ADMIN_MARGIN_MS = 100,
    NODE_REPLICAS_WAIT_MS = 1000, /* NODE_CALL_REPLICAS waits this long for a member, then uses its last report */

    /* installs (catchup/). A session sends one install to one peer, which fetches it chunk by chunk. */
    NODE_CATCHUP_OUT_MAX = 2,     /* installs that this node sends at the same time; others wait */
    NODE_CATCHUP_NEEDS_MAX = 256, /* installs that may wait; further requests are dropped, and the core repeats them */
    NODE_CATCHUP_CREDITS = 4,     /* chunks in flight to one receiver */
    NODE_CATCHUP_REFETCH_MS = 1000,  /* after this time without a chunk, the receiver fetches again */
    NODE_CATCHUP_IDLE_MS = 10000,    /* after this time without a fetch, the session ends */
    NODE_CATCHUP_STALL_MS = 3600000, /* it also ends if the peer fetches the same chunk for this long */
    NODE_CATCHUP_KEEP_MS = 10000,    /* after a session, a peer that gets no closer for this long loses the log */

    /* checks */
    NODE_DIGESTS_KEPT = 16,    /* recent digests that each group keeps, to compare with other replicas */
    NODE_DIGEST_STRIDE = 1024, /* each replica keeps its digest at log indexes that are multiples of this */
    NODE_DIGEST_ROUNDS = 3,    /* a member counts as unchecked after this many unanswered digest comparisons */
    NODE_CHECK_TRIES = 10,     /* attempts, one per second, to start the check of a slot, e.g. while it has no leader */
    NODE_CHECK_WAIT_MS = 10000,            /* a replica that takes longer to apply the CHECK command counts as behind */
    NODE_CHECK_SLOT_MS = 24 * 3600 * 1000, /* time limit for the check of a slot, unless check_interval_ms is longer */
    NODE_CHECK_FIRST_MS = 3600 * 1000,   /* time from startup to the first check; later ones follow check_interval_ms */
    NODE_CHECK_PAUSE_US = 50000,         /* longest sleep of a rate-limited task, so that it can be cancelled soon */
    NODE_CHECK_UNCACHED_MS = 600 * 1000, /* the store's cache is emptied for a check at most once in this time */
    NODE_RECHECK_MS = 10 * 1000,         /* time until the next check if a row is still damaged after a check */
    NODE_RECHECK_MAX_MS = 600 * 1000,    /* that time doubles with each check, up to this limit */
    NODE_DAMAGED_COPY_MS = 600000,       /* a node with a damaged SST file requests a slot's copy at most this often */

    /* upkeep and jobs */
    NODE_LOG_SAMPLES_MAX = 64, /* (index, time, size) samples per group, to decide how much of its Raft log to keep */
    NODE_COMPACT_MIN_ENTRIES = 1024,    /* the log is compacted only if this many entries can be removed */
    NODE_COMPACT_MAX_ENTRIES = 200000,  /* most log entries that one compaction removes */
    NODE_COMPACT_GROUPS = 64,           /* slots per second that are considered for log compaction */
    NODE_DIGEST_GROUPS = 64,            /* slots per second whose digests are compared */
    NODE_CONSUMERS_INTERVAL_MS = 10000, /* interval at which a leader measures the lag of consumers */
    NODE_COLLECT_INTERVAL_MS = 10000,   /* interval at which a leader looks for old delete records */
    NODE_PROVEN_KEEP_MS = 604800000,    /* 7 days: time for a client to fetch a late certificate of erasure */
    NODE_PURGE_WAIT_MS = 10000,         /* a purge waits this long for members to receive log entries */
    NODE_PURGE_RETRY_MS = 500,          /* interval at which a purge checks whether old files are gone */
    NODE_PURGE_SNAPSHOT_MS = 50,        /* interval at which a purge checks whether older snapshots are closed */
    NODE_PURGE_GATHER_MS = 2000,        /* an urgent purge waits this long for erasures that are still running */
    NODE_PURGE_PRIORITY_MS = 10000,     /* longest time that a routine pass has priority over an urgent one */
    NODE_PURGE_LONG_WAIT_MS = 1000,     /* a longer wait for a snapshot shows a backup, a copy or a check */
    NODE_PURGE_PAUSE_MS = 60000,        /* pause after a purge has failed */
    NODE_PURGE_DROPPED_MS = 60000,      /* the messages of a removed replica are purged after this time */
    NODE_PURGE_UNDATED_MS = 60000,      /* deletes of unknown age are purged after this time */
    NODE_PURGE_AHEAD_MS = 60000,        /* a delete whose time is further in the future has an unknown age */
    NODE_PURGE_REREAD_SCANS = 64,       /* each slot rereads what it has to purge at least once in this many scans */
    /* Most key ranges that one purge lists, divided equally among its slots. For a slot that has more, all files with
     * keys of the slot are rewritten */
    NODE_PURGE_RANGES_MAX = 100000,
    /* delete records read per second after the node starts, to count those not yet purged */
    NODE_PURGE_COUNT_MAX = 5000,
    NODE_JOB_STEP_FORGETS = 500,  /* most channels that a delete job forgets in one step */
    NODE_JOB_STEP_DELETES = 1000, /* most messages that a delete job deletes in one step */
    NODE_JOB_STEP_ROWS = 20000    /* most rows that a delete job reads in one step to find those messages */
};

/* Returns how long a routine purge can wait for a snapshot and still meet its deadline. A session ends after that. */
static inline uint64_t node_snapshot_max_ms(uint64_t erase_deadline_ms)
{
    return MAX(erase_deadline_ms / 4, (uint64_t)NODE_CATCHUP_STALL_MS);
}

#endif
