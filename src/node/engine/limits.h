/* SPDX-License-Identifier: Apache-2.0 */
/* All limits and times of the module that are not options, and what happens at each. */
#ifndef NODE_LIMITS_H
#define NODE_LIMITS_H

enum {
    /* a turn of the loop */
    NODE_TICKS_MAX = 3,             /* per turn; after a longer pause the other ticks are skipped */
    NODE_TAKES_MAX = 8,             /* updates of one group per turn; the others wait for the next one */
    NODE_SECOND_MS = 1000,          /* interval of housekeeping */
    NODE_OUTAGE_MS = 3000,          /* slots without a majority for this long are logged */
    NODE_COMMIT_REPORT_MS = 10,     /* a commit that no entry reports to the followers gets its own packet */
    NODE_HELD_MAX = 4096,           /* packets of a group that wait for the disk; more are dropped */
    NODE_FILL_ENTRIES_MAX = 1024,   /* entries of one APPEND */
    NODE_TAIL_MAX_BYTES = 64 << 20, /* log tails of all groups; applied entries are evicted */
    NODE_PEER_SILENT_MS = 2000,     /* a node not heard from for this long is down */

    /* the disk thread */
    NODE_BATCH_SOFT_BYTES = 8 << 20,  /* batch being filled; no more updates are taken */
    NODE_APPLY_SOFT_BYTES = 64 << 20, /* entries to be applied; likewise */
    NODE_LAZY_SYNC_MS = 1000,         /* a write that nothing waits for is synced after this time */
    NODE_DISK_SLOW_MS = 1500,         /* a job takes longer: the node hands over all leaderships */
    NODE_DISK_CALM_MS = 10000,        /* no slow job for this long: the node is no longer the last choice to lead */
    NODE_SPACE_WAIT_MS = 2000,   /* a follower with a full disk refuses appends while none commits for this long, */
    NODE_SPACE_NEEDED_MS = 5000, /* and then accepts them for this long */

    /* reads of rows before they are needed */
    NODE_READS_SLOW_MS = 1000, /* after a lookup that would have waited, new entries are looked at for this long, */
    NODE_LOOKS_MAX = 4096,     /* unless so many looks have not ended */
    NODE_READ_HUNG_MS = 10000, /* one read of a read thread takes longer: the node hands over all leaderships */
    NODE_READ_LATE_MS = 2000,  /* work waits longer for the read threads: the alarm slow_disk, and nothing else */
    NODE_READ_CALM_MS = 30000, /* the alarm ends after this time without such work */
    NODE_RACE_QUICK_MS = 500,  /* a follower is quick if it applies a parked entry in this time, */
    NODE_RACE_QUICK_TICKS = 3, /* plus these, until it reports that in the reply to a heartbeat */
    NODE_RACE_FACTOR = 3,      /* its leader has lost the race if it takes this many times as long, */
    NODE_RACES_LOST_MAX = 3,   /* and after so many it is the last choice to lead, until the alarm ends */
    NODE_LOOK_ENTRIES = 256,   /* parked entries of a slot whose rows are read at the same time */
    NODE_LOOK_SHARES = 32,     /* read threads that divide the messages of one command */
    NODE_CHUNK_SHARES = 8,     /* likewise the rows of one chunk of a delta */
    NODE_LOOK_ROUNDS = 3,      /* rows are read so often for a look; then it ends even if they are not in memory */
    NODE_PARKINGS_MAX = 3,     /* an entry was parked so often: the disk thread waits for its rows */

    /* calls */
    NODE_QUEUE_MAX_CALLS = 16384, /* not yet taken by the loop; more get QUEUE_FULL */
    NODE_ADMIT_MIN = 256,         /* lower bound of the limit for commands under way */
    NODE_ADMIT_TARGET_MS = 100,   /* the limit shrinks if more than one in NODE_ADMIT_LATE_ONE_OF takes longer */
    NODE_ADMIT_LATE_ONE_OF = 16,
    NODE_OPEN_MAX_BYTES = 256 << 20,   /* commands of open calls; more get BUSY */
    NODE_LEADERLESS_MS = 1000,         /* a call waits this long for the next leader */
    NODE_LEADERLESS_MAX = 4096,        /* calls that wait for a leader; more are refused */
    NODE_FORWARD_GRACE_MS = 500,       /* for the response of a node that no longer leads */
    NODE_QUERY_PATIENCE_MS = 1000,     /* without a response, a read is sent to another member */
    NODE_QUERIES_MAX = 4096,           /* open reads for other nodes; more get BUSY */
    NODE_QUERIES_MAX_BYTES = 16 << 20, /* their requests; likewise */
    NODE_ADMIN_MARGIN_MS = 100,        /* parts of a call to all members end this much before it */
    NODE_REPLICAS_WAIT_MS = 1000,      /* then the leader answers for a member that is silent */

    /* catch-up */
    NODE_CATCHUP_OUT_MAX = 2,       /* sessions sent at the same time; others wait */
    NODE_CATCHUP_NEEDS_MAX = 256,   /* peers that wait for a session; the core reports others again later */
    NODE_CATCHUP_CREDITS = 4,       /* chunks on their way to one receiver */
    NODE_CATCHUP_REFETCH_MS = 1000, /* without a chunk, the receiver fetches again */
    NODE_CATCHUP_IDLE_MS = 10000,   /* without a fetch, the session ends */
    NODE_CATCHUP_PIN_MS = 3600000,  /* a session holds a snapshot and the log; it ends after this time */
    NODE_CATCHUP_KEEP_MS = 10000,   /* the log is kept this long after a session, so that the peer can read it */

    /* checks */
    NODE_DIGESTS_KEPT = 16,                /* applied states kept per group, for comparison */
    NODE_DIGEST_STRIDE = 1024,             /* each replica keeps its state at multiples of this index */
    NODE_DIGEST_ROUNDS = 3,                /* comparisons without an answer until a member counts as unchecked */
    NODE_CHECK_SLOTS = 4,                  /* checked at the same time */
    NODE_CHECK_TRIES = 10,                 /* for a slot without a leader, one per second */
    NODE_CHECK_WAIT_MS = 10000,            /* a replica that has not applied the command by then is behind */
    NODE_CHECK_SLOT_MS = 24 * 3600 * 1000, /* the check of a slot ends by then, or after check_interval_ms if longer */
    NODE_CHECK_FIRST_MS = 3600 * 1000,     /* first check after a start; then check_interval_ms counts */
    NODE_CHECK_PAUSE_US = 50000,           /* longest pause of a paced read, so that it can be cancelled */
    NODE_CHECK_UNCACHED_MS = 600 * 1000,   /* the store's cache is emptied for a check at most once in this time */
    NODE_RECHECK_MS = 10 * 1000,           /* a damaged row is still there after a check: time until the next check, */
    NODE_RECHECK_MAX_MS = 600 * 1000,      /* doubled each time up to this */
    NODE_DAMAGED_COPY_MS = 600000, /* a node with a damaged table asks for a copy of a slot at most this often */

    /* upkeep and jobs */
    NODE_FLUSH_MS = 600 * 1000,        /* the rows of an applied entry are durable after this time */
    NODE_MARKS_MAX = 64,               /* positions of a group's log with a known age and size */
    NODE_COMPACT_MIN_ENTRIES = 1024,   /* fewer log entries are not removed */
    NODE_COMPACT_MAX_ENTRIES = 200000, /* removed in one step */
    NODE_COMPACT_GROUPS = 64,          /* slots looked at per second */
    NODE_CONSUMERS_LOOK_MS = 10000,    /* interval at which a leader measures the lag of consumers */
    NODE_COLLECT_LOOK_MS = 10000,      /* interval at which a leader looks for old delete records */
    NODE_COLLECT_MAX_RECORDS = 10000,  /* read each time */
    NODE_PURGE_WAIT_MS = 10000,        /* a purge waits this long for members to receive log entries */
    NODE_PURGE_RETRY_MS = 500,         /* and looks again after this time whether old files are gone */
    NODE_PURGE_PAUSE_MS = 60000,       /* after an error */
    NODE_PURGE_DROPPED_MS = 60000,     /* the messages of a removed replica are purged after this time */
    NODE_PURGE_RANGES_MAX = 100000,    /* ranges of keys in a pass; a slot with more than its share is purged whole */
    NODE_PURGE_COUNT_MAX = 5000,       /* delete records that are read per second after a start */
    NODE_USER_FORGETS = 500,           /* channels that a job forgets in one step */
    NODE_USER_DELETES = 1000,          /* messages of a user that are deleted in one step, and */
    NODE_USER_ROWS = 20000             /* messages of all users that are read for it */
};

#endif
