/* SPDX-License-Identifier: Apache-2.0 */
/* A node of a cluster: the public header for src/http and cmd/lethed. Code that runs the loop uses driver.h.
 * Thread: any, except where a comment says otherwise. */
#ifndef NODE_H
#define NODE_H

#include "base/blob.h"
#include "base/heap.h"
#include "base/list.h"
#include "base/timing.h"
#include "config/options.h"
#include "msg/types.h"
#include "node/membership.h"
#include "node/replica_state.h"
#include "node/work.h"
#include "raft/types.h"

struct node;
struct certificate_key;
struct msg_result;

/* Value of a field that this node does not know. Only fields whose comment names it can have it. */
#define NODE_UNKNOWN UINT64_MAX

struct node_member {
    node_id id; /* in node_options: the id to use while the data directory is empty; 0: derive it from the names */
    char name[NAME_SIZE];
    char address[NODE_ADDRESS_MAX_BYTES];      /* host:port of its peer listener */
    char http_address[NODE_ADDRESS_MAX_BYTES]; /* host:port; "": unknown */
};

struct node_options {
    /* One field for each option that config/options.h marks as NODE. Their strings are borrowed until node_stop. */
    CONFIG_TABLE(CONFIG_FIELD, CONFIG_SKIP, CONFIG_SKIP)
    node_id id; /* set by the node: see node_self */
    /* 'cluster.members': this node and the others; borrowed for the call. members_count 0: a cluster of one node */
    const struct node_member *members;
    uint32_t members_count;
    char listen[NODE_ADDRESS_MAX_BYTES];       /* host:port for other nodes; "": none */
    char http_address[NODE_ADDRESS_MAX_BYTES]; /* host:port; reported to other nodes */
    bool trusts_network;                       /* see struct net_options */
    /* Memory limit for each buffer of log entries: entries that wait to be written, to be sent to a peer or to be
     * applied, and the newest entries that are kept in memory. The commands of open calls may use twice as much;
     * further commands get BUSY. */
    uint64_t buffer_bytes;
    uint32_t read_threads_max;   /* at least 2 */
    uint32_t store_threads;      /* threads for flushes and compactions */
    uint32_t catchup_chunk_rows; /* rows per catch-up chunk; 0: as many as fit. Only tests set it */
    /* How long this node keeps a replica after its slot has moved to other nodes; 10 s by default */
    uint64_t leave_delay_ms;
    uint32_t feature_level; /* wire_feature_level(); tests use others */
    /* For tests: all members begin the same cluster at once, without connecting first */
    bool trusts_founders;
};

/* Sets the defaults, which are those of lethed. */
void node_options_init(struct node_options *options);

/* Opens the store and starts the threads of the node. Thread: main. Errors: those of store_open;
 * why says what to do. */
MUST_USE enum err node_start(const struct node_options *options, struct node **ret_node, struct why *why);
/* Makes the node the last choice as a leader, because node_stop will follow. It still serves calls. Thread: any */
void node_announce_stop(struct node *node);
/* Refuses new calls (ERR_STOPPING), hands over all leaderships, waits at most timeout_ms until open
 * calls have ended, and frees the node. Thread: main */
void node_stop(struct node *node, uint32_t timeout_ms);
/* Reads the TLS files again, for new connections. After an error, the old ones stay in use. Thread: main
 * Errors: ERR_BAD_CONFIG, ERR_NOT_FOUND, ERR_IO  why names the file */
MUST_USE enum err node_reload(struct node *node, struct why *why);
/* Changes the options that config/options.h marks as RELOAD to the values in `options`, from the next turn of the loop
 * on.
 * Errors: ERR_BAD_CONFIG  submit_max_commands or submit_max_bytes is 0; nothing was changed */
MUST_USE enum err node_tune(struct node *node, const struct node_options *options, struct why *why);
/* Sets a function that is called, on any thread, when a node cannot continue, for example after a
 * failed write. The process must then end with a non-zero code. Call it before node_start. */
void node_on_fatal(void (*on_fatal)(enum err err, const char *text, void *arg), void *arg);

/* ---- one slot and its replicas, as this node knows them -------------------------------------- */
enum node_progress { NODE_PROBE, NODE_REPLICATE, NODE_DELTA, NODE_FULL, NODE_DOWN };
/* Result of the last comparison of digests. A member that has not answered lately is unchecked. */
enum node_checked { NODE_UNCHECKED, NODE_CHECKED_OK, NODE_DIVERGED };

struct node_replica {
    node_id node;
    bool leader, learner;
    /* The replica has not replied since this leader was elected: match_index, applied_index and lag are unknown, and
     * 0 */
    bool unheard;
    /* Set by the leader: without this replica, no majority of the voters is known to be up and current */
    bool is_needed;
    uint8_t state;   /* enum node_progress */
    uint8_t checked; /* enum node_checked; the leader is OK if a majority has its digest */
    raft_index checked_index;
    raft_index match_index, applied_index; /* as last reported */
    uint64_t lag;                          /* entries that the leader has and this replica has not */
    /* DELTA, FULL: progress of the transfer */
    uint64_t transfer_bytes, transfer_rows, transfer_total_bytes; /* total: estimated */
    uint64_t transfer_eta_ms;                                     /* 0: unknown */
};

enum node_catchup_mode { NODE_BY_LOG, NODE_BY_DELTA, NODE_BY_FULL, NODE_CATCHUP_MODES };

/* Why a replica needed to catch up. */
#define NODE_CATCHUP_REASON_TABLE(X) /* symbol, slug */                                                                \
    X(BEHIND, "behind")              /* it was down, or its next log entry was removed */                              \
    X(FLOOR, "floor")                /* the delete log no longer has all deletes that it missed */                     \
    X(SIZE, "size")                  /* a delta would be too large */                                                  \
    X(OPERATOR, "operator")          /* requested by an operator */                                                    \
    X(DIVERGED, "diverged")          /* a majority had another digest */                                               \
    X(REFUSED, "refused")            /* it could not apply a delta, or had another digest after it */

enum node_catchup_reason {
#define X(symbol, slug) NODE_WHY_##symbol,
    NODE_CATCHUP_REASON_TABLE(X)
#undef X
        NODE_CATCHUP_REASONS
};
const char *node_catchup_reason_slug(enum node_catchup_reason reason); /* static string */
const char *node_catchup_mode_slug(enum node_catchup_mode mode);       /* likewise */

struct node_slot {
    uint32_t slot;
    node_id leader;
    uint8_t role; /* enum raft_role */
    raft_term term;
    raft_index commit_index, applied_index, first_index, last_index;
    uint64_t log_count, log_bytes;
    bool has_counts;           /* the store could be read, so the next fields up to digest are valid */
    uint64_t delete_log_floor; /* records of deletes up to this log index were removed */
    uint64_t delete_log_count, channels;
    struct hash128 digest; /* at digest_index */
    raft_index digest_index;
    uint8_t state; /* enum replica_state */
    bool holds;    /* this node has a replica */
    /* See "The states of a replica" in README.md */
    bool amnesia, installing, quarantined;
    bool leaving;  /* this replica will be removed, because the slot has moved to other nodes */
    bool diverged; /* a majority has another digest than this replica */
    /* Leader: the replicas differ and no state has a majority; appends are refused */
    bool undecided;
    bool replaying;        /* the replica is still applying the log that it had at startup */
    bool read_only;        /* writes are refused because of damaged data */
    bool uncopyable;       /* this is the only copy, and damaged rows prevent copying it to other nodes */
    bool refuses_appends;  /* leader: it refuses sends, or has long been unable to apply its entries */
    bool under_replicated; /* the slot has no leader, or a replica is missing, down or behind */
    /* `leader` is 0 only because leadership is being transferred. The slot counts as having a leader */
    bool in_handover;
    /* Number of nodes that should have a replica, by the member table. Until all have one, voters_count is lower. */
    uint32_t wanted_count;
    uint64_t install_bytes, install_rows; /* installing: received so far */
    /* The nodes with a replica: from the Raft configuration or, if this node has no replica, from the member table */
    uint32_t voters_count, learners_count;
    node_id voters[RAFT_MEMBERS_MAX], learners[RAFT_MEMBERS_MAX];
    uint32_t replicas_count; /* a node that does not lead the slot lists only its own replica */
    struct node_replica replicas[RAFT_MEMBERS_MAX * 2];
};

/* Whether replica->lag is a number of entries that can be shown. It is not for a replica that has nothing, and needs a
 * copy of the slot: a restore skips log indexes, so the log need not have begun at 1. */
static inline bool node_is_lag_known(const struct node_slot *slot, const struct node_replica *replica)
{
    bool needs_first_copy = replica->match_index == 0 && replica->applied_index == 0 && slot->first_index > 1;
    return !replica->unheard && !needs_first_copy;
}

/* Returns `replica_state` for the API, a static string: the name of slot->state, unless the replica is about to be
 * removed, does not exist on this node, or has lost log entries (amnesia). */
static inline const char *node_slot_state_slug(const struct node_slot *slot)
{
    if (slot->leaving)
        return replica_state_slug(REPLICA_REMOVING);
    if (!slot->holds && slot->state != REPLICA_REMOVED)
        return "none";
    return slot->amnesia ? "amnesia" : replica_state_slug(slot->state);
}

/* ---- calls: commands and reads --------------------------------------------------------------- */
enum node_call_kind {
    /* A command for the state machine of the slot; ends when it is applied here */
    NODE_CALL_COMMAND,
    NODE_CALL_READ,     /* ends when this node's store may be read at the requested consistency */
    NODE_CALL_TRANSFER, /* hands the leadership of the slot to another node */
    /* For operators. Any node accepts them. */
    NODE_CALL_COMPACT, /* removes applied entries from the Raft log on every member */
    /* Requests a full copy for a replica; does not wait for the copy */
    NODE_CALL_FULL_SYNC,
    NODE_CALL_COLLECT,  /* removes old records from the delete log, as far as that is allowed */
    NODE_CALL_REPLICAS, /* returns the applied index of each member */
    NODE_CALL_SLOT,     /* the slot as its leader sees it: admin->slot */
    /* Every member computes its digest from stored rows; used by node_start_check */
    NODE_CALL_CHECK,
    /* The next two calls concern the whole cluster. slot must be 0, because the leader of slot 0 carries them out.
     * Decode their answer with node_placement_decode. */
    NODE_CALL_MEMBER,    /* changes the nodes of the cluster; command is from node_member_encode */
    NODE_CALL_PLACEMENT, /* returns which nodes hold each slot now, and which ones should */
    NODE_CALL_ANNOUNCE,  /* between nodes: announces the member table and the leaders */
    /* Asks one node about its jobs, alarms, report or purges (enum node_question). slot must be 0 */
    NODE_CALL_QUESTION,
    NODE_CALL_GONE, /* between nodes: asks the leader whether a node may remove its replica */
    NODE_CALL_KINDS
};

/* Values of skipped_reason for a node that does not hold the slot. NODE_FORMER_REPLICA: its files may still have rows
 * of the slot. NODE_NO_REPLICA: they have none. */
#define NODE_FORMER_REPLICA "former_replica"
#define NODE_NO_REPLICA "no_replica"

/* Result for one member. */
struct node_admin_item {
    node_id node;
    raft_index first_before, first_after; /* COMPACT: first log index before and after; 0: no answer */
    raft_index applied;                   /* REPLICAS: as last reported; CHECK: index of the digest */
    /* REPLICAS: for each enum purge_scope, the log index up to which the member has purged it; 0: unknown */
    raft_index purged[PURGE_SCOPES];
    bool unheard;          /* the member has never replied to this leader: applied is unknown, and 0 */
    bool is_former;        /* REPLICAS, on the leader: the node was no member when the call began */
    bool is_silent;        /* REPLICAS: the member did not answer this call, so purged is unknown */
    uint8_t checked;       /* CHECK: enum node_checked */
    struct hash128 digest; /* CHECK: computed from the rows; if they are damaged, the stored digest */
    /* Why the member did not complete its part; "": it did. COMPACT: node_down, no_answer, transfer,
     * installing, nothing_to_do. REPLICAS: node_down, no_answer, installing, or what a running
     * purge waits for. CHECK: why the member is not ok */
    char skipped_reason[64];
};

struct node_admin {
    /* COMPACT, REPLICAS, CHECK. One more item than a slot can have members, so that at least one former replica fits */
    struct node_admin_item items[RAFT_MEMBERS_MAX * 2 + 1];
    uint32_t items_count;
    raft_index floor_before, floor_after; /* COLLECT: the log index up to which the delete log is removed */
    uint64_t removed;                     /* COLLECT: records removed on the leader */
    /* COLLECT: members that have not applied all old records */
    node_id held_by[RAFT_MEMBERS_MAX * 2];
    uint32_t held_by_count;
    bool has_slot;
    struct node_slot slot; /* SLOT */
};

/* A request that has been under way for longer is late: its client may have given up, and made a newer request. */
enum { NODE_LATE_MS = 2000 };

/* How up to date the rows of a READ call must be. calls/read.c has the details. */
enum node_consistency {
    NODE_LINEARIZABLE, /* sees every write and delete that was acknowledged before the call */
    /* A leader answers without asking a majority, so the rows may be stale if it has just been replaced. On a follower,
     * the read is linearizable. */
    NODE_LEADER,
    /* Asks no other node if node_is_current is true. Otherwise the read is linearizable. It is never forwarded. */
    NODE_LOCAL
};

/* The node's own state for an open call. Callers leave it 0. */
struct node_call_private {
    struct list link; /* in the list of its stage */
    struct heap_node deadline;
    uint8_t stage; /* enum waiter_stage */
    uint8_t hops;  /* how often it was forwarded */
    node_id forwarded_to;
    uint64_t id; /* matches a reply to this call: the id of a forwarded request, or of a request for a read index */
    uint64_t index, term; /* of the log entry that the call waits for */
    uint64_t started_us;
    uint64_t leader_wait_until_ms; /* end of the wait for a leader; 0: the call has not waited yet */
    struct prefetch *prefetch;     /* owned; the running prefetch of the call's rows */
    uint8_t prefetch_rounds;       /* prefetches so far (checked_ensure_rows) */
    bool is_checked;               /* a prefetch of its rows has ended */
    bool is_admitted;              /* counts towards submit_max_commands */
    bool is_remote;                /* from another node */
    bool is_part;                  /* one member's part of a call to all members: concerns only the local replica */
    node_id node_to_avoid;         /* READ: the last node that failed to answer; 0: none */
    uint64_t asked_ms;             /* READ: when it was sent to another node; CHECK: when it reached this replica */
};

/* A request to the node. The caller sets the fields before `err`; all others must be 0. In each union, use only the
 * member that belongs to the call's kind. */
struct node_call {
    enum node_call_kind kind;
    uint32_t slot;
    /* COMMAND, MEMBER, ANNOUNCE, QUESTION: node_call_start takes the caller's reference, also on failure */
    struct blob *command;
    uint64_t deadline_ms; /* clock_mono_ms: the call ends at this time or earlier */
    /* for logs (base/origin.h); borrowed until on_done; NULL: none */
    const char *request_id, *trace_id;
    void (*on_done)(struct node_call *call, void *arg); /* called once, on the loop; must not block */
    /* Optional. Asked on the loop whenever the call starts or starts again, and so has had no effect; must not block.
     * true ends the call with ERR_BAD_REQUEST. */
    bool (*is_abandoned)(void *arg);
    void *arg;
    union {
        struct {
            enum node_consistency consistency;
            uint64_t min_index;        /* wait until this index is applied */
            uint64_t max_staleness_ms; /* NODE_LOCAL: ERR_TOO_STALE if the replica may lag by more; 0: no limit */
            /* At most MSG_QUERIES_MAX; borrowed until on_done. If this node's replica is not readable, another
             * member answers these queries; a call without queries then ends with ERR_UNREADY. */
            const struct msg_query *queries;
            uint32_t queries_count;
            /* Set before on_done: the rows include every write that was acknowledged at least this long ago. 0: the
             * read is linearizable */
            uint64_t staleness_ms;
        } read;
        struct {
            node_id to; /* the new leader; 0: the node chooses one, and sets this */
        } transfer;
        struct {
            raft_index through_index; /* the last entry to remove; 0: no limit */
            uint64_t keep;            /* this many of the newest entries stay in any case */
        } compact;
        struct {
            bool force_floor; /* also remove records that some members have not applied */
        } collect;
        struct {
            raft_index delete_index; /* if not 0, former replicas are asked too, and the result is recorded */
            bool is_patient;         /* wait for slow members until the deadline. Not sent to other nodes */
        } replicas;
        struct {
            uint64_t index, term; /* the log entry at which digests are computed; set by the leader */
        } check;
        struct {
            node_id node; /* the node that has the replica or is asked; QUESTION: 0 means this node */
        } full_sync, question, gone;
    };

    /* set before on_done */
    enum err err; /* an error of kind REFUSED: certainly not applied. ERR_OUTCOME_UNKNOWN: possibly applied */
    struct why why;
    /* served_by: the node that carried the call out; for a READ, the node whose store is read; after an error, this
     * node. applied_index: the slot's applied index on that node, which includes the effect of the call */
    node_id served_by;
    uint64_t applied_index;
    node_id leader;                /* as last known; 0: none */
    uint32_t retry_after_ms;       /* if refused: when to try again; 0: default */
    struct timing timing;          /* where its time has gone, also on other nodes */
    union {                        /* owned by the caller; NULL after an error */
        struct msg_result *result; /* COMMAND; msg_result_free */
        struct node_admin *admin;  /* COMPACT, COLLECT, REPLICAS, SLOT, CHECK; free */
        /* MEMBER, PLACEMENT, ANNOUNCE, QUESTION, GONE, and a READ that another node carried out; blob_unref */
        struct blob *answer;
    };

    struct node_call_private priv;
};

/* Frees the result, admin or answer of a call of any kind, and sets it to NULL. */
void node_call_free_result(struct node_call *call);
/* Starts call, which must live until on_done. After an error, on_done is not called, and nothing
 * was applied.
 * Errors: ERR_BAD_PARAMETER, ERR_QUEUE_FULL, ERR_STOPPING
 *         ERR_UNREADY  the call is a write, and this node or another one may have the wrong data directory
 *         ERR_REMOVED, ERR_NEW_DIRECTORY, ERR_OLD_DIRECTORY, ERR_REPLACED  the cluster does not accept this node */
MUST_USE enum err node_call_start(struct node *node, struct node_call *call, struct why *why);

/* ---- reads ----------------------------------------------------------------------------------- */
/* Returns the id of the cluster's current history (msg/changes.h), which changes with each restore. Returns 0 while
 * the node is in no cluster; no read succeeds until then. */
uint64_t node_history(const struct node *node);
/* Returns whether the replica here was up to date a moment ago (calls/read.c). If not, it may have missed a delete, so
 * the caller must make a READ call before it returns any message. */
bool node_is_current(struct node *node, uint32_t slot);
/* Answers a query from this node's own store, which may be out of date. Returns ret->err. Errors: those of the
 * query; ERR_UNREADY  the replica here is being replaced, or there is none */
MUST_USE enum err node_ask(struct node *node, const struct msg_query *query, struct arena *arena,
                           struct msg_answer *ret, struct why *why);
/* As node_ask, but never blocks on the disk.
 * Errors: also ERR_WOULD_WAIT   the rows are not in memory: call node_ask on a thread that may block */
MUST_USE enum err node_try_ask(struct node *node, const struct msg_query *query, struct arena *arena,
                               struct msg_answer *ret, struct why *why);
/* Registers the calling thread for the detection of a slow disk (NODE_ALARM_SLOW_DISK). A thread that may block on
 * reads of the store calls this before each piece of work, with its own number below NODE_READ_THREADS_MAX. */
enum { NODE_READ_THREADS_MAX = 64 };
void node_watch_read_thread(struct node *node, uint32_t number);
/* Answers call->read.queries[at] after a READ call has ended with OK: reads this node's store, or decodes call->answer
 * if another node did the read. The result may borrow from call->answer. Returns ret->err.
 * Errors: those of the query;
 *         ERR_UNREADY  the replica here is being replaced, or the other node's answer is malformed: repeat the call */
MUST_USE enum err node_answer(struct node *node, const struct node_call *call, uint32_t at, struct arena *arena,
                              struct msg_answer *ret, struct why *why);

struct msg_backup;
struct backup_head;
/* Starts a backup of one slot from this node's store. `head` is the backup's header. The caller sets head->slot and
 * head->since: 0 for a full backup, or a log index to get only the changes after it. This function fills in the fields
 * that describe the cluster and the log position.
 * The caller must first do a linearizable read of the slot, so that the store has every acknowledged write. It closes
 * *ret with msg_backup_close.
 * Errors: as node_ask */
MUST_USE enum err node_open_backup(struct node *node, struct backup_head *head, struct msg_backup **ret,
                                   struct why *why);
/* As msg_backup_next, but also reports damaged rows and disk failures to the node. */
MUST_USE enum err node_read_backup(struct node *node, uint32_t slot, struct msg_backup *backup, struct bytes *ret_rows,
                                   bool *ret_is_last, struct why *why);

/* ---- waiting for new data -------------------------------------------------------------------- */
/* The applied index of the slot, as reads of this node's store see it. 0: there is no such slot.
 * Takes no lock. */
uint64_t node_applied_index(struct node *node, uint32_t slot);
/* A change notification: the slot has applied the entries in (after, through]. After an install, `after` is 0. */
struct node_notification {
    uint32_t slot;
    uint64_t after, through;
    bool is_remote; /* another node has applied them: see node_subscribe */
};
typedef void node_listener(void *arg, const struct node_notification *notifications, uint32_t count);
/* Sets a function that the loop calls before it waits, if calls have ended or entries were applied. The listener can
 * thus wake its own threads once for many calls. The function must not block. NULL removes it. When node_set_listener
 * returns, the previous function is no longer running. */
void node_set_listener(struct node *node, node_listener *on_notification, void *arg);
/* Calls on_changed for each channel that the entries of `notification` have changed. Returns false if the node no
 * longer remembers which channels these were; any channel may then have changed. */
bool node_visit_changed(struct node *node, struct node_notification notification, msg_on_changed *on_changed,
                        void *arg);
/* Declares that a reader waits for changes of the slot until until_ms (clock_mono_ms). If this node cannot read the
 * slot, it subscribes to notifications from another node for that time. slot must exist. */
void node_subscribe(struct node *node, uint32_t slot, uint64_t until_ms);
/* Returns whether, by the notifications so far, the channel may have changed after the log index. Reads only memory.
 * channel: a channel_hash; 0: any entry counts. slot must exist. */
bool node_has_changed(struct node *node, uint32_t slot, uint64_t channel, uint64_t index);

/* ---- the state of the node and the cluster: a copy, at most one tick old --------------------- */
struct node_peer {
    node_id id;
    char name[NAME_SIZE];
    char address[NODE_ADDRESS_MAX_BYTES], http_address[NODE_ADDRESS_MAX_BYTES];
    char version[32];
    char zone[NODE_ZONE_MAX_BYTES + 1];
    char refusal[256]; /* why connections between it and this node are refused; "": they are not */
    bool up, self, draining, leaving;
    bool has_joined;          /* its addition is neither running nor cancelled */
    uint64_t incarnation;     /* random number that identifies its data directory; 0: unknown */
    uint32_t feature_level;   /* 0: unknown */
    uint64_t last_contact_ms; /* time since its last packet; NODE_UNKNOWN: none since this node started */
    uint32_t slots, leaders;  /* number of slots in which it is a voter, and number that it leads */
};

enum { NODE_IDENTITY_SIZE = 17, NODE_REMOVED_MAX = 1024 };

/* Why a node is degraded, or only slower than the others (health/verdict.c). */
enum node_cause {
    NODE_WELL,
    NODE_FAR, /* its pings are slow, but have never been faster, and it has a zone. That is no fault */
    NODE_SLOW_SYNCS,
    NODE_SLOW_READS,
    NODE_SLOW_PINGS, /* its network or its processor is slow, or it freezes repeatedly */
    NODE_PAUSES,     /* its loop often stands still, too briefly for the pings to show it */
    NODE_HUNG_DISK,
    NODE_SLOW_LINK,
    NODE_CUT_LINK,
    NODE_CAUSES
};
const char *node_cause_slug(enum node_cause cause); /* static text */

struct node_verdict {
    enum node_cause cause;
    uint32_t own_ms, others_ms; /* the delay that is the cause, and the one with which it was compared */
    node_id peer, third;        /* for a link: its other end, and a node that reaches both ends well */
    uint32_t cut_links;         /* how many links are cut, whatever the cause is */
};

/* Returns whether clients should ask other nodes: this one is slow, and the others can do without it. Takes no lock. */
bool node_is_avoided(const struct node *node);
/* Counts the bytes of bodies to and from clients, for the metrics and as work of this node. Takes no lock. */
void node_count_traffic(struct node *node, uint64_t sent_bytes, uint64_t received_bytes);

/* The replicas of this node are up to date if it is not joining, and no slot is behind. */
struct node_readiness {
    bool is_joining; /* the node is not a member yet, or the job that adds it has not ended */
    /* Number of slots whose replica here is missing, incomplete or out of date, and the first such slot */
    uint32_t slots_behind, first_behind;
    uint32_t slots_unled; /* slots for which this node knows no leader, although another node may */
};

struct node_cluster {
    char cluster_id[65];
    char identity[NODE_IDENTITY_SIZE]; /* 16 hex digits, random, new after a restore; "": in no cluster yet */
    node_id self;
    uint64_t incarnation, boot;
    uint32_t slots_total;
    uint32_t slots_with_leader;      /* including those whose leadership is being transferred */
    uint32_t slots_replaying;        /* slots whose replica here is still applying the log that it had at startup */
    uint32_t slots_under_replicated; /* without a leader, or a replica is missing, down or behind */
    uint32_t slots_read_only;        /* slots led by this node that refuse writes because of damaged data */
    uint32_t first_read_only;        /* the first such slot */
    uint32_t slots_halted;           /* those of them that answer no reads either */
    /* Slots led by this node whose only copy is too damaged to be copied to other nodes, and the first such slot */
    uint32_t slots_uncopyable, first_uncopyable;
    uint32_t slots_full; /* slots led by this node that refuse appends for lack of disk space */
    bool is_stalled;     /* the loop has not run, or a disk batch has not ended, for several seconds */
    char down[128];      /* ids of the nodes that are down, like "2, 3 (has lost its data)"; or "none" */
    struct node_readiness readiness;
    char avoided[NODE_NOTICE_MAX_BYTES]; /* the reason for node_is_avoided; "": it is not */
    bool draining;
    /* Why the cluster does not accept this node, which then refuses all requests: ERR_REMOVED,
     * ERR_NEW_DIRECTORY, ERR_OLD_DIRECTORY or ERR_REPLACED. ERR_STARTING: not known yet. OK: it accepts the node */
    enum err rejection;
    /* Why this node is not ready: it belongs to no cluster yet, or other nodes of 'cluster.members' belong to another
     * one. "": neither */
    char notice[NODE_NOTICE_MAX_BYTES];
    uint64_t revision;      /* revision of the member table; 0: the table has never changed */
    uint32_t feature_level; /* the level that the cluster uses */
    /* From struct outside, as of some seconds ago. schedule_changed_ms is 0 if there is no schedule. */
    uint64_t schedule_changed_ms;
    bool has_old_data;
    uint32_t replica_count; /* replicas of each slot, if there are enough nodes */
    uint32_t peers_count;
    struct node_peer peers[NODE_MEMBERS_MAX];
    uint32_t removed_count;
    node_id removed[NODE_REMOVED_MAX]; /* nodes that were removed permanently */
};

void node_get_cluster(struct node *node, struct node_cluster *ret);
uint32_t node_slot_count(const struct node *node);
/* Returns the cluster time before which delete records and jobs may have expired. */
uint64_t node_kept_from_ms(const struct node *node);
/* Returns this node's id. The id can change once, when a node with an empty data directory joins a cluster. */
node_id node_self(const struct node *node);
uint64_t node_lag_threshold(const struct node *node); /* the option cluster.replica_lag_threshold */
/* Returns the key with which this node signs certificates of erasure. Thread: any */
const struct certificate_key *node_key(const struct node *node);

/* Returns the cluster time in milliseconds since 1970. node, msg and http use only this time, not the wall clock.
 * Thread: any */
uint64_t node_time_ms(const struct node *node);
/* Returns a time that has surely come: the cluster time, or after a jump ahead the floor (time/expiry_time.c). A restore
 * continues from the dates of its sources, so they have this time. Thread: any */
uint64_t node_trusted_ms(const struct node *node);
/* Returns the expiry time minus age_ms, as the cutoff for everything that is deleted by age. Returns 0 if no majority
 * confirms the time. Thread: any */
uint64_t node_ago_ms(const struct node *node, uint64_t age_ms);
/* Returns the time by which reads hide expired messages: the cluster time or, while no majority confirms that, the
 * latest time that it may be. Thread: any */
struct hiding node_hiding(const struct node *node);
uint32_t node_feature_level(const struct node *node); /* the level of this build */
/* Whether this node knows that the cluster uses this feature level (wire/level.h), or a higher one. Thread: any */
bool node_level_is_reached(const struct node *node, uint32_t level);
/* Copies the status of a slot, including its counts: the fields after has_counts, which come from stored rows. Returns
 * false if there is no such slot. May block on a disk read. */
bool node_get_slot(struct node *node, uint32_t slot, struct node_slot *ret);
/* As node_get_slot, but never blocks: has_counts is false if the counts are not in memory. */
bool node_try_get_slot(struct node *node, uint32_t slot, struct node_slot *ret);
/* Copies the part of a slot's status that needs no read of the store. The slot's counts and its digest are left out, so
 * ret->has_counts is false. Returns false if there is no such slot. */
bool node_get_slot_without_counts(struct node *node, uint32_t slot, struct node_slot *ret);
/* Whether this node has a replica of the slot but knows no leader, and no leadership transfer is under way. Does not
 * read the store. */
bool node_lacks_leader(struct node *node, uint32_t slot);
/* Whether a COMMAND would be refused with ERR_QUEUE_FULL now. If so, counts it as refused. */
bool node_refuses_command(struct node *node);

/* For the metrics: counts the deletes that a lagging replica of the slot has not applied yet. `applied` is that
 * replica's applied index. Counting stops at max. *ret_oldest_ms is the time of the oldest of these deletes, or 0.
 * Errors: ERR_WOULD_WAIT  may_wait is false, and the rows would have to be read from the disk */
MUST_USE enum err node_count_deletes(struct node *node, uint32_t slot, raft_index applied, uint64_t max, bool may_wait,
                                     uint64_t *ret_count, uint64_t *ret_oldest_ms, struct why *why);

#include "node/metrics.h"
#include "node/operations.h"

#endif
