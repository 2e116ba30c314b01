/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps a node working while its disk fills up. The node first refuses new messages. It accepts deletes for as long as
 * possible, and never refuses reads.
 *
 * The disk thread measures the free space once a second. A measurement yields two values, enum space_level and enum
 * space_reserve (space.h). The arrays level_refusals and reserve_refusals say what the node refuses for each value.
 * Any value can follow any other.
 *
 * The *ballast* is a file that only takes up space. The node releases (removes) it when the free space falls below the
 * hard limit, storage.hard_free_bytes, so that deletes can continue. The released space does not count when the free
 * space is compared with the limits. So releasing or creating the ballast never moves the node across a limit.
 *
 * One second of requests can fill a disk. So between two measurements, the node accepts log entries only up to a
 * fraction of the free space, called the *share*. It measures again as soon as half of the share is used.
 *
 * Another program can take all free space at any moment, also that of the ballast. So each measurement *preallocates*
 * space in the files of the Raft log and of the write-ahead log, and a disk batch that would write beyond that space
 * waits for another measurement (space_fits). On a full disk the rest of it serves the elections, without which reads
 * would stop. When it is used up too, the disk batches wait for free space. The promise file is overwritten in place,
 * and needs none.
 *
 * None of this is needed to keep the node alive: a write that does meet a full disk waits until there is space
 * (space_pause). But all disk batches wait with it, and so do reads of entries that are not applied yet. That happens
 * after a failed flush, because tables cannot be preallocated. So a purge that is only meant to make room waits until
 * the free space is *steady*.
 *
 * The free space is *low* below the soft limit, storage.soft_free_bytes, and the disk is *full* below the hard limit. A
 * node that has used up its reserve (space.h) is *exhausted*, and refuses deletes too. */
#include <stdlib.h>

#include "base/alloc.h"
#include "base/hash.h"
#include "node/disk/disk.h"
#include "node/disk/space.h"
#include "node/health/alarm.h"
#include "node/limits.h"
#include "node/state/clock.h"
#include "node/state/node_state.h"
#include "sys/log.h"
#include "wire/command.h"

enum {
    RESERVE_MAX_BYTES = 1 << 20,
    RESERVE_DIVISOR = 8,      /* the reserve is the free space divided by this number, up to RESERVE_MAX_BYTES */
    LOG_MS = 60000,           /* interval of the log lines about a lasting condition */
    BALLAST_RETRY_MS = 10000, /* an attempt to create the ballast that fails takes all that a quota allows */
    /* The share is the free space divided by this number. It is small because each entry is also written to the
     * write-ahead log and to a table, and because the entries of the previous share may not be on the disk yet. */
    SHARE_DIVISOR = 32,
    PREALLOCATED_BYTES = 512 << 10,   /* at least. A busy node preallocates twice what it wrote since the last time, */
    PREALLOCATED_MAX_BYTES = 8 << 20, /* up to this size, or what a single batch needs */
    ROWS_FACTOR = 2,                  /* the rows of an entry are larger than the entry */
    STEADY_MS = 5000,                 /* the free space is steady if it has not jumped for this long, */
    JUMP_DIVISOR = 8,                 /* by more than this fraction of what was free after the last jump, */
    JUMP_MIN_BYTES = 1 << 20,         /* and by more than this */
    NOTICE_MS = 2500,                 /* in this time, all nodes on a disk measure it and report the result */
    FULL_MB = 1,                      /* a full node reports no more, because its leaders may have other limits */
    LOST_BYTES = 64 << 10,            /* with less free space, the reserve is lost */
    BATCH_MARGIN_BYTES = 32 << 10,    /* for what a disk batch writes beyond the size of its entries and rows */
};

enum refusal {
    /* As a leader: */
    WORK_APPENDS = 1,  /* commands that store messages, and new consumers; see also space_refuses_appends */
    WORK_REQUESTS = 2, /* new delete jobs, and confirmations of consumers: clients can repeat these without end */
    WORK_DELETES = 4,  /* all other commands, unless they free space (frees_space) */
    /* As a follower: */
    WORK_REPLICATION = 8,     /* installs, and appends that can commit without this node */
    WORK_NEEDED_ENTRIES = 16, /* also appends that cannot commit without this node (is_needed_for_commit) */
    WORK_DELETE_ENTRIES = 32, /* extends WORK_REPLICATION to the commands of WORK_DELETES */
    /* In any role: */
    WORK_UPKEEP = 64, /* the node's own writes that can wait (space_refuses_upkeep) */
};

static const unsigned level_refusals[SPACE_LEVELS] = {
    [SPACE_LOW] = WORK_APPENDS,
    [SPACE_FULL] = WORK_APPENDS | WORK_REQUESTS | WORK_REPLICATION,
    [SPACE_SPENT] = WORK_APPENDS | WORK_REQUESTS | WORK_REPLICATION | WORK_NEEDED_ENTRIES,
};

/* A leader stops proposing deletes when the reserve is used up. A follower accepts them up to twice the reserve,
 * because some are already in flight. The space that is left after that lets the node answer reads, vote and
 * restart. */
static const unsigned reserve_refusals[RESERVE_STATES] = {
    [RESERVE_IN_USE] = WORK_UPKEEP,
    [RESERVE_EXHAUSTED] = WORK_UPKEEP | WORK_DELETES,
    [RESERVE_OVERDRAWN] = WORK_UPKEEP | WORK_DELETES | WORK_DELETE_ENTRIES,
    [RESERVE_LOST] = WORK_UPKEEP | WORK_DELETES | WORK_DELETE_ENTRIES,
};

enum ballast_state {
    BALLAST_ABSENT,      /* it is created if at least the soft limit would still be free afterwards */
    BALLAST_PRESENT,     /* it is released when less than the hard limit is free */
    BALLAST_RELEASED,    /* as ABSENT, but the space that it freed does not count in spare_bytes */
    BALLAST_UNSUPPORTED, /* creating it has failed for another reason than a full disk; it is not tried again */
};

struct space {
    /* Thread: disk, after space_new */
    enum ballast_state ballast;
    uint64_t ballast_retry_us; /* when to try again to create a ballast that should have fitted; 0: none */
    bool uses_reserve;         /* the last measurement was not RESERVE_UNUSED */
    /* Set when the reserve comes into use: the measured written_bytes at that time, and the size of the reserve. */
    uint64_t written_before_reserve, reserve_bytes;

    uint64_t pause_text_hash; /* of the error that space_pause has logged last */

    atomic_bool has_paused; /* see space_notice_pause */

    /* The last measurement. The loop writes these fields, and any thread may read the atomic ones. */
    _Atomic enum space_level level;
    enum space_reserve reserve;
    atomic_uint_fast64_t table_bytes;
    atomic_uint free_mb;
    uint64_t writable_bytes;                /* free or preallocated */
    uint64_t share_bytes, share_used_bytes; /* the share, and the bytes of log entries accepted since the measurement */
    uint64_t jumped_ms, jumped_to_bytes;    /* the last jump of the free space (space_is_steady) */
    uint64_t hand_over_ms;                  /* the node keeps its leaderships until then */

    /* What the last measurement has tried to preallocate, and what batches have used of it since */
    uint64_t planned_bytes, spent_bytes;
};

/* Returns whether the last measurement makes this node refuse `what`. */
static bool refuses(const struct node *node, enum refusal what)
{
    unsigned refusals = level_refusals[atomic_load(&node->space->level)] | reserve_refusals[node->space->reserve];
    return (refusals & what) != 0;
}

/* The hard limit in MiB, the unit in which members report their free space. Thread: loop */
static uint64_t hard_limit_mb(const struct node *node)
{
    return node->options.disk_hard_free_bytes >> 20;
}

/* A peer that reports less free space than this has a full disk. */
static uint32_t peer_full_mb(const struct node *node)
{
    return (uint32_t)MIN(MAX(hard_limit_mb(node), (uint64_t)FULL_MB + 1), (uint64_t)UINT32_MAX);
}

/* Tells the store how much space its compactions must leave free. While the ballast exists, that is the hard limit,
 * because going below it would release the ballast. Without a ballast it is half as much, because only a compaction can
 * then free the space of deleted messages. */
static void limit_compactions(struct node *node, uint64_t hard_bytes)
{
    store_keep_free(node->store, node->space->ballast == BALLAST_PRESENT ? hard_bytes : hard_bytes / 2);
}

static enum ballast_state ballast_at_start(const struct node_boot *boot)
{
    if (boot->has_ballast)
        return BALLAST_PRESENT;
    return boot->owes_ballast ? BALLAST_RELEASED : BALLAST_ABSENT;
}

void space_new(struct node *node, const struct node_boot *boot)
{
    node->space = alloc_zero(sizeof(*node->space));
    node->space->ballast = ballast_at_start(boot);

    /* Until the first measurement, the share is small and fixed, and the node reports unlimited free space. */
    node->space->share_bytes = RESERVE_MAX_BYTES;
    node->space->planned_bytes = PREALLOCATED_BYTES;
    atomic_init(&node->space->free_mb, UINT32_MAX);
    /* A compaction may begin before the first measurement. */
    limit_compactions(node, node->options.disk_hard_free_bytes);
}

void space_free(struct node *node)
{
    free(node->space);
}

bool space_is_low(const struct node *node)
{
    enum space_level level = atomic_load_explicit(&node->space->level, memory_order_relaxed);
    return (level_refusals[level] & WORK_APPENDS) != 0;
}

bool space_refuses_replication(const struct node *node)
{
    return refuses(node, WORK_REPLICATION);
}

bool space_refuses_upkeep(const struct node *node)
{
    return refuses(node, WORK_UPKEEP);
}

bool space_is_lost(const struct node *node)
{
    return node->space->reserve == RESERVE_LOST;
}

bool space_is_steady(const struct node *node)
{
    return node->now_ms - node->space->jumped_ms >= STEADY_MS;
}

static bool is_writable(const struct space *space, uint64_t bytes)
{
    return space->reserve == RESERVE_UNUSED || bytes + BATCH_MARGIN_BYTES <= space->writable_bytes;
}

static bool is_planned(const struct space *space, uint64_t bytes)
{
    return space->spent_bytes + ROWS_FACTOR * bytes + BATCH_MARGIN_BYTES <= space->planned_bytes;
}

bool space_fits(const struct node *node, uint64_t bytes)
{
    return is_planned(node->space, bytes) && is_writable(node->space, bytes);
}

bool space_needs_measurement(const struct node *node, uint64_t bytes)
{
    return !is_planned(node->space, bytes) && is_writable(node->space, bytes);
}

uint64_t space_plan(const struct node *node, uint64_t waiting_bytes)
{
    uint64_t usual_bytes = MIN(2 * node->space->spent_bytes, (uint64_t)PREALLOCATED_MAX_BYTES);
    return MAX(usual_bytes, (uint64_t)PREALLOCATED_BYTES) + 2 * ROWS_FACTOR * waiting_bytes;
}

void space_spend(struct node *node, uint64_t bytes)
{
    node->space->spent_bytes += ROWS_FACTOR * bytes;
}

/* ---- what a leader refuses: loop ------------------------------------------------------------- */

bool space_refuses_appends(const struct group *group)
{
    if (group->role != RAFT_LEADER)
        return false;

    /* An append that no majority can store would wait until its deadline, and hold up the deletes behind it. */
    if (raft_needs_full_disk(group->raft, peer_full_mb(group->node)))
        return true;
    return space_is_low(group->node) || raft_is_disk_low(group->raft);
}

bool space_is_peer_full(const struct node *node, const struct raft_progress_status *peer)
{
    return peer->has_reported_disk && peer->disk_free_mb < peer_full_mb(node);
}

/* Whether a command can free space on this node: RAISE_FLOOR removes old delete records, and MEMBERS can move slots to
 * other nodes. */
static bool frees_space(uint8_t kind)
{
    return kind == COMMAND_RAISE_FLOOR || kind == COMMAND_MEMBERS;
}

static bool is_measured_voter(const struct raft_progress_status *peer)
{
    return !peer->learner && peer->has_reported_disk;
}

/* Whether a voter refuses deletes, as far as its leader can tell. */
static bool voter_refuses_deletes(const struct node *node, const struct raft_status *status,
                                  const struct raft_progress_status *peer)
{
    /* A voter reports 0 MiB only when it has exhausted its reserve (usable_mb). */
    if (peer->disk_free_mb == 0)
        return true;

    /* A follower with a full disk refuses an append. It must then also refuse the deletes after that append, because a
     * log can have no gap. It writes nothing, and so never reports 0 MiB. Recognize such a follower by its log, which
     * ends (peer->match) before the commit index. A new leader knows the commit index only once read_ready is set. */
    bool is_full = peer->disk_free_mb <= hard_limit_mb(node);
    bool lacks_committed = status->read_ready && peer->match < status->commit;
    return is_full && lacks_committed;
}

/* Returns whether at least half of the slot's voters refuse deletes for lack of disk space. Called on the leader. Only
 * followers are examined, because the caller checks the leader's own disk.
 *
 * If the result is true, a delete could not reach a majority, and the leader must not add it to the Raft log. Entries
 * commit in order, so the stuck delete would block all later entries. After an election that would even stop reads,
 * because a new leader serves none until an entry of its own has committed. */
static bool are_half_exhausted(const struct group *group)
{
    struct raft_status status;
    raft_status(group->raft, &status);

    uint32_t exhausted = 0;
    for (uint32_t i = 0; i < status.peers_count; i++) {
        const struct raft_progress_status *peer = &status.peers[i];
        if (is_measured_voter(peer) && voter_refuses_deletes(group->node, &status, peer))
            exhausted++;
    }

    return exhausted * 2 >= status.config.voters_count;
}

bool space_is_exhausted_for(const struct group *group, uint8_t kind)
{
    if (!space_refuses_appends(group))
        return false;
    if (frees_space(kind)) /* only after a compaction; until then it takes space */
        return space_is_lost(group->node);
    return refuses(group->node, WORK_DELETES) || are_half_exhausted(group);
}

/* Whether a leader that refuses appends also refuses this command, which is a DELETE_JOB or a CONSUMER command. */
static bool refuses_job_or_consumer(struct node *node, struct bytes encoded)
{
    struct command command;
    if (command_decode(encoded, &node->scratch, &command, NULL) != OK)
        return false; /* lack of space is not what is wrong with it */
    /* Only new jobs are refused. One that has begun may always end. */
    if (command.kind == COMMAND_DELETE_JOB)
        return command.delete_job.step == DELETE_JOB_BEGIN && refuses(node, WORK_REQUESTS);
    /* A new consumer takes up space permanently, so it is refused whenever appends are. */
    if (command.consumer.action == CONSUMER_CREATE)
        return true;
    /* A client can confirm its progress without end, and each confirmation is a log entry. */
    if (command.consumer.action == CONSUMER_CONFIRM)
        return refuses(node, WORK_REQUESTS);
    /* CONSUMER_REMOVE cannot fill the disk, because repeating it needs a CONSUMER_CREATE. */
    return false;
}

bool space_refuses(const struct group *group, struct bytes encoded)
{
    /* Appends are refused first. So a leader that still accepts them accepts everything. */
    if (!space_refuses_appends(group))
        return false;

    uint8_t kind = command_kind_of(encoded);
    if (space_is_exhausted_for(group, kind))
        return true;

    /* Space is short, but not exhausted. Refuse only what stores messages, or could fill the disk in another way. */
    if (kind == COMMAND_CONSUMER || kind == COMMAND_DELETE_JOB)
        return refuses_job_or_consumer(group->node, encoded);
    return command_stores_payloads(kind) || kind == COMMAND_MARKS;
}

static void append_node_space(struct buf *out, node_id id, uint32_t free_mb)
{
    buf_printf(out, "%snode %" PRIu64 " has %u MiB", out->len > 0 ? ", " : "", id, free_mb);
}

void space_explain(const struct group *group, struct why *why)
{
    uint32_t low_mb = space_low_mb(&group->node->options);
    struct buf nodes = BUF_INIT;
    struct raft_status status;
    raft_status(group->raft, &status);

    /* List the voters whose disks are low, beginning with this node. */
    if (space_is_low(group->node))
        append_node_space(&nodes, status.self, atomic_load(&group->node->space->free_mb));
    for (uint32_t i = 0; i < status.peers_count; i++) {
        const struct raft_progress_status *peer = &status.peers[i];
        if (is_measured_voter(peer) && space_is_peer_full(group->node, peer))
            buf_printf(&nodes, "%sthe disk of node %" PRIu64 " is full", nodes.len > 0 ? ", " : "", peer->peer);
        else if (is_measured_voter(peer) && peer->disk_free_mb < low_mb)
            append_node_space(&nodes, peer->peer, peer->disk_free_mb);
    }

    (void)why_set(why, ERR_DISK_FULL,
                  "free some disk space, or enlarge the disk: appends need %u MiB of free space "
                  "(storage.soft_free_bytes), and %s",
                  low_mb, buf_string(&nodes));
    buf_done(&nodes);
}

/* ---- the share, the limits and the last measurement ------------------------------------------ */

bool space_has_share(const struct node *node)
{
    return node->space->share_used_bytes <= node->space->share_bytes;
}

void space_use_share(struct node *node, uint64_t bytes)
{
    struct space *space = node->space;
    space->share_used_bytes += bytes;
    if (space->share_used_bytes > space->share_bytes / 2)
        disk_want_upkeep(node);
}

uint64_t space_table_bytes(const struct node *node)
{
    return atomic_load_explicit(&node->space->table_bytes, memory_order_relaxed);
}

uint32_t space_free_mb(const struct node *node)
{
    uint32_t mb = atomic_load_explicit(&node->space->free_mb, memory_order_relaxed);
    return atomic_load(&node->space->level) >= SPACE_FULL ? MIN(mb, (uint32_t)FULL_MB) : mb;
}

uint32_t space_low_mb(const struct node_options *options)
{
    uint64_t mb = (options->disk_soft_free_bytes + (1 << 20) - 1) >> 20;
    return (uint32_t)MIN(mb, (uint64_t)UINT32_MAX);
}

void space_follow_options(struct node *node, const struct node_options *before)
{
    const struct node_options *now = &node->options;
    if (now->disk_soft_free_bytes == before->disk_soft_free_bytes &&
        now->disk_hard_free_bytes == before->disk_hard_free_bytes) {
        return;
    }

    /* The Raft cores compare the free space of the voters with the soft limit. Also measure again at once. */
    for (uint32_t i = 0; i < node->groups_count; i++)
        raft_set_disk_low(node->groups[i].raft, space_low_mb(now));
    disk_want_upkeep(node);
}

/* ---- measuring: disk thread ------------------------------------------------------------------ */

/* Fills in the sizes of *ret from the store. spare_bytes is the value that is compared with the limits: the space that
 * would be free if the ballast had not been released.
 *
 * With a quota, the file system reports space that the node cannot have. So nothing counts as free if it has refused to
 * preallocate (is_refused), and nothing as spare if it has refused to take back the ballast. */
static void read_sizes(struct node *node, bool is_refused, struct space_measurement *ret)
{
    struct store_sizes sizes = store_get_sizes(node->store);
    uint64_t released = node->space->ballast == BALLAST_RELEASED ? node->options.disk_ballast_bytes : 0;
    ret->total_bytes = sizes.disk_total_bytes;
    ret->table_bytes = sizes.live_sst_bytes;
    ret->written_bytes = sizes.written_bytes;
    ret->free_bytes = is_refused ? 0 : sizes.disk_free_bytes;
    bool owes_ballast = released > 0 && node->space->ballast_retry_us != 0;
    ret->spare_bytes = ret->free_bytes > released && !owes_ballast ? ret->free_bytes - released : 0;
}

/* Returns whether the node must write from its reserve, because the disk has no space left for a flush. */
static bool needs_reserve(struct node *node, const struct space_measurement *measured)
{
    if (measured->level == SPACE_ENOUGH)
        return false;
    /* The space of the ballast is used first. */
    if (node->space->ballast == BALLAST_PRESENT)
        return false;
    return measured->free_bytes == 0 || !store_has_space(node->store, /* bytes */ 0);
}

static enum space_reserve measure_reserve(struct node *node, const struct space_measurement *measured)
{
    struct space *space = node->space;
    if (!needs_reserve(node, measured)) {
        space->uses_reserve = false;
        return RESERVE_UNUSED;
    }

    /* When some space returns, the node takes a new reserve from it. */
    if (measured->free_bytes < LOST_BYTES) {
        space->uses_reserve = false;
        return RESERVE_LOST;
    }

    /* The space has just run out. Take a fraction of what is left as the reserve, and count the store's writes from now
     * on. */
    if (!space->uses_reserve) {
        space->uses_reserve = true;
        space->written_before_reserve = measured->written_bytes;
        space->reserve_bytes = MIN(measured->free_bytes / RESERVE_DIVISOR, (uint64_t)RESERVE_MAX_BYTES);
    }

    uint64_t used_bytes = measured->written_bytes - space->written_before_reserve;
    if (used_bytes > 2 * space->reserve_bytes)
        return RESERVE_OVERDRAWN;
    if (used_bytes > space->reserve_bytes)
        return RESERVE_EXHAUSTED;
    return RESERVE_IN_USE;
}

/* Removes the ballast file, so that deletes can use its space. After a failure, the next measurement tries again. */
static void release_ballast(struct node *node)
{
    struct why why;
    if (node->world.set_ballast(node->world.arg, 0, &why) == OK)
        node->space->ballast = BALLAST_RELEASED;
    else
        log_every(LOG_MS, LOG_LEVEL_ERROR, "node", "cannot remove the ballast file", "detail=%s", LOG_QUOTED(why.text));
}

/* Creates the ballast file. Gives up until the next restart if that fails for any reason but a full disk. */
static void create_ballast(struct node *node)
{
    struct why why;
    enum err err = node->world.set_ballast(node->world.arg, node->options.disk_ballast_bytes, &why);
    node->space->ballast_retry_us = err == ERR_DISK_FULL ? node_now_us(node) + BALLAST_RETRY_MS * UINT64_C(1000) : 0;
    if (err == OK) {
        node->space->ballast = BALLAST_PRESENT;
    } else if (err != ERR_DISK_FULL) {
        node->space->ballast = BALLAST_UNSUPPORTED;
        log_warn("node", "cannot create the ballast file, a full disk will stop deletes too", "detail=%s",
                 LOG_QUOTED(why.text));
    }
}

/* Releases the ballast if the disk is full, or creates it if there is enough space. Returns true if it has attempted
 * either: the caller must then measure the free space again. */
static bool adjust_ballast(struct node *node, const struct space_measurement *measured)
{
    enum ballast_state state = node->space->ballast;
    uint64_t size = node->options.disk_ballast_bytes;
    if (size == 0 || state == BALLAST_UNSUPPORTED)
        return false;

    if (state == BALLAST_PRESENT) {
        if (measured->free_bytes >= TUNED(node, disk_hard_free_bytes))
            return false;
        release_ballast(node);
        return true;
    }
    /* The ballast is absent. Create it only if it fits, and leaves the space that appends need. */
    if (measured->free_bytes <= size || measured->free_bytes - size < TUNED(node, disk_soft_free_bytes)) {
        node->space->ballast_retry_us = 0; /* the reported space explains the lack */
        return false;
    }
    if (node_now_us(node) < node->space->ballast_retry_us)
        return false;

    create_ballast(node);
    return true;
}

static enum space_level level_of(const struct space_measurement *measured, uint64_t soft_bytes, uint64_t hard_bytes)
{
    if (measured->free_bytes < hard_bytes)
        return SPACE_SPENT;
    if (measured->spare_bytes < hard_bytes)
        return SPACE_FULL;
    if (measured->spare_bytes < soft_bytes)
        return SPACE_LOW;
    return SPACE_ENOUGH;
}

enum err space_measure(struct node *node, uint64_t planned_bytes, struct space_measurement *ret, struct why *why)
{
    uint64_t soft_bytes = TUNED(node, disk_soft_free_bytes);
    uint64_t hard_bytes = TUNED(node, disk_hard_free_bytes);

    *ret = (struct space_measurement){.level = SPACE_ENOUGH, .reserve = RESERVE_UNUSED, .planned_bytes = planned_bytes};
    enum err err = store_preallocate(node->store, planned_bytes, &ret->preallocated_bytes, why);
    bool is_refused = err == ERR_DISK_FULL;
    if (is_refused)
        log_every(LOG_MS, LOG_LEVEL_WARN, "node", "cannot preallocate disk space", "detail=%s", LOG_QUOTED(why->text));
    else if (err != OK)
        return err;

    read_sizes(node, is_refused, ret);
    if (ret->total_bytes == 0) { /* a store in memory */
        ret->spare_bytes = UINT64_MAX;
        return OK;
    }

    if (adjust_ballast(node, ret)) /* that changes the free space */
        read_sizes(node, is_refused, ret);

    limit_compactions(node, hard_bytes);
    ret->level = level_of(ret, soft_bytes, hard_bytes);
    ret->reserve = measure_reserve(node, ret);
    return OK;
}

bool space_pause(void *arg, const char *text)
{
    struct node *node = arg;
    uint64_t text_hash = hash64_of(bytes_of_string(text), 0);
    if (text_hash != node->space->pause_text_hash) /* the write is tried several times a second */
        log_warn("node", "writes wait for disk space", "detail=%s", LOG_QUOTED(text));
    node->space->pause_text_hash = text_hash;
    if (node->space->ballast == BALLAST_PRESENT)
        release_ballast(node);

    atomic_store(&node->space->has_paused, true);
    return node->world.wait_for_space(node->world.arg);
}

/* ---- acting on a measurement: loop ------------------------------------------------------------ */

/* Whether the peer is willing to lead, replies, and receives new entries as they come. */
static bool can_take_over(const struct raft_progress_status *peer)
{
    return peer->may_lead && peer->active && peer->state == RAFT_REPLICATE;
}

/* Returns the voter with the longest log among those that can lead and have more than threshold_mb free. Returns 0 if
 * there is none, or if a transfer or a change of the Raft configuration is under way. */
static node_id find_successor(const struct group *group, uint64_t threshold_mb)
{
    const struct raft_progress_status *best = NULL;
    struct raft_status status;
    raft_status(group->raft, &status);
    if (status.transferring || status.config_pending)
        return 0;

    for (uint32_t i = 0; i < status.peers_count; i++) {
        const struct raft_progress_status *peer = &status.peers[i];
        if (peer->peer == status.self || !can_take_over(peer))
            continue;
        if (peer->disk_free_mb <= threshold_mb)
            continue;
        if (best == NULL || peer->match > best->match)
            best = peer;
    }
    return best == NULL ? 0 : best->peer;
}

/* Whether the other voters with more free space than threshold_mb can commit without this leader. */
static bool others_can_commit(const struct group *group, uint64_t threshold_mb)
{
    struct raft_status status;
    raft_status(group->raft, &status);

    uint32_t voters = 1; /* this leader */
    uint32_t with_space = 0;
    for (uint32_t i = 0; i < status.peers_count; i++) {
        const struct raft_progress_status *peer = &status.peers[i];
        if (peer->peer == status.self || peer->learner)
            continue;
        voters++;
        if (peer->active && peer->disk_free_mb > threshold_mb)
            with_space++;
    }

    return with_space > voters / 2;
}

/* Returns the node that should lead the slot instead of this one, whose disk is low; 0: this node stays the leader. */
static node_id choose_leader(const struct group *group)
{
    const struct node *node = group->node;
    bool refuses_deletes = refuses(node, WORK_DELETES) && node->space->level >= SPACE_FULL;
    if (refuses_deletes) {
        /* Another leader could at least serve deletes if its free space is above the hard limit (plus a margin of
         * 1 MiB). But the deletes commit only if a majority of the voters has that much space. */
        uint64_t threshold_mb = hard_limit_mb(node) + 1;
        return others_can_commit(group, threshold_mb) ? find_successor(group, threshold_mb) : 0;
    }

    /* Otherwise a transfer is only for the sake of appends. It is useless if no majority of the voters has more than
     * the soft limit, because no leader could then accept them. */
    if (raft_is_disk_low(group->raft))
        return 0;
    return find_successor(group, space_low_mb(&node->options));
}

/* Transfers the leadership of this node's slots to other nodes, because its own disk is low. */
static void transfer_leaderships(struct node *node)
{
    uint32_t moved = 0;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct group *group = &node->groups[i];
        if (group->role != RAFT_LEADER)
            continue;
        node_id to = choose_leader(group);
        if (to != 0 && raft_transfer(group->raft, to) == OK) {
            group_mark_dirty(group);
            moved++;
        }
    }

    if (moved > 0)
        log_warn("node", "handing over leadership to nodes with free disk space", "slots=%" PRIu32, moved);
}

/* Logs that the disk has become full, or is no longer full. `before` is the level of the previous measurement. The
 * texts say "as a follower" because only followers stop appending at this limit; a leader already stops at the soft
 * limit.
 *
 * A full disk also raises an alarm. report_low ends the alarm when the free space is above the soft limit again. */
static void report_full(struct node *node, const struct space_measurement *measured, enum space_level before)
{
    bool is_full = measured->level >= SPACE_FULL;
    bool was_full = before >= SPACE_FULL;
    if (is_full == was_full)
        return;

    if (!is_full) {
        log_info("node", "the disk is no longer full, accepting appends as a follower", "free_bytes=%" PRIu64,
                 measured->free_bytes);
        return;
    }

    log_warn("node", "the disk is full, accepting no appends as a follower",
             "free_bytes=%" PRIu64 " spare_bytes=%" PRIu64, measured->free_bytes, measured->spare_bytes);
    alarm_raise(node, NODE_ALARM_NOSPACE,
                "%" PRIu64 " MiB are free, less than the %" PRIu64 " MiB of " NODE_HARD_LIMIT_OPTION
                ": this node refuses appends, also as a "
                "follower; deletes use the space of the ballast file",
                measured->spare_bytes >> 20, hard_limit_mb(node));
}

/* Logs that the free space has crossed the soft limit. Ends the alarm above that limit, and raises it between the soft
 * and the hard limit. Below the hard limit, report_full raises it. before: the level of the previous measurement. */
static void report_low(struct node *node, const struct space_measurement *measured, enum space_level before)
{
    if (measured->level == before)
        return;

    if (measured->level == SPACE_ENOUGH) {
        log_info("node", "the disk has free space again, accepting appends", "free_bytes=%" PRIu64,
                 measured->free_bytes);
        alarm_end(node, NODE_ALARM_NOSPACE);
        return;
    }

    if (before == SPACE_ENOUGH)
        log_warn("node", "the disk is nearly full, refusing appends", "free_bytes=%" PRIu64, measured->free_bytes);
    if (measured->level == SPACE_LOW) {
        alarm_raise(node, NODE_ALARM_NOSPACE,
                    "%" PRIu64 " MiB are free, less than the %" PRIu64
                    " MiB of storage.soft_free_bytes: appends are refused",
                    measured->spare_bytes >> 20, node->options.disk_soft_free_bytes >> 20);
    }
}

/* Returns the space that the node can still use, for space_free_mb. */
static uint32_t usable_mb(const struct space_measurement *measured)
{
    if (measured->reserve >= RESERVE_EXHAUSTED)
        return 0;

    /* 0 tells the leader that this node refuses deletes (voter_refuses_deletes), so any other amount is at least 1. */
    uint64_t mb = MIN(measured->spare_bytes >> 20, (uint64_t)UINT32_MAX);
    return MAX((uint32_t)mb, 1u);
}

bool space_update(struct node *node, const struct space_measurement *measured)
{
    struct space *space = node->space;
    bool had_share_left = space_has_share(node);

    enum space_level before = atomic_exchange_explicit(&space->level, measured->level, memory_order_relaxed);
    atomic_store_explicit(&space->free_mb, usable_mb(measured), memory_order_relaxed);
    atomic_store_explicit(&space->table_bytes, measured->table_bytes, memory_order_relaxed);
    space->reserve = measured->reserve;
    space->writable_bytes = measured->free_bytes + measured->preallocated_bytes;
    space->planned_bytes = measured->planned_bytes;
    space->spent_bytes = 0;

    uint64_t change_bytes =
        MAX(space->jumped_to_bytes, measured->free_bytes) - MIN(space->jumped_to_bytes, measured->free_bytes);
    if (change_bytes > JUMP_MIN_BYTES && change_bytes > space->jumped_to_bytes / JUMP_DIVISOR) {
        space->jumped_ms = node->now_ms;
        space->jumped_to_bytes = measured->free_bytes;
    }

    /* Begin a new share. A store in memory has no limit. */
    space->share_bytes = measured->total_bytes == 0 ? UINT64_MAX : space->writable_bytes / SHARE_DIVISOR;
    space->share_used_bytes = 0;

    report_full(node, measured, before);
    report_low(node, measured, before);
    disk_report(node);

    /* If the disk has filled at once, other nodes may share it, and not have noticed yet. They could not finish the
     * elections, and reads would stop. */
    if (before == SPACE_ENOUGH && measured->level >= SPACE_FULL)
        space->hand_over_ms = node->now_ms + NOTICE_MS;
    if (measured->level != SPACE_ENOUGH && node->now_ms >= space->hand_over_ms)
        transfer_leaderships(node);
    return !had_share_left;
}

bool space_notice_pause(struct node *node)
{
    if (!atomic_exchange(&node->space->has_paused, false))
        return false;

    /* total_bytes is 0, so that no call waits for a share. Each is refused instead. */
    struct space_measurement none = {
        .table_bytes = space_table_bytes(node), .level = SPACE_SPENT, .reserve = RESERVE_LOST};
    (void)space_update(node, &none);
    return true;
}

/* ---- a follower without free space: loop ------------------------------------------------------ */

/* Whether a follower whose disk is full refuses this entry: always if it stores messages, and otherwise only once
 * the reserve is overdrawn (WORK_DELETE_ENTRIES). */
static bool is_refused(const struct node *node, const struct raft_entry *entry)
{
    if (entry->kind != RAFT_ENTRY_DATA || entry->payload == NULL)
        return false;
    uint8_t kind = command_kind_of(blob_bytes(entry->payload));
    if (command_stores_payloads(kind))
        return true;
    return refuses(node, WORK_DELETE_ENTRIES) && !frees_space(kind);
}

/* Returns how many entries at the beginning of the packet a follower with a full disk accepts. */
static uint32_t count_acceptable(const struct node *node, const struct raft_packet *packet)
{
    uint32_t count = 0;
    while (count < packet->entries_count && !is_refused(node, &packet->entries[count]))
        count++;
    return count;
}

static uint64_t entries_bytes(const struct raft_packet *packet)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < packet->entries_count; i++)
        bytes += packet->entries[i].size_bytes;
    return bytes;
}

/* Whether a full follower has space for the packet's entries, if they cannot commit without it.
 *
 * When a shared disk fills at once, its nodes notice that one after another, and the first one misses some entries. A
 * new leader may need it to store them before it can serve reads. They may take half of the preallocated space. */
static bool has_space_for_needed(const struct node *node, const struct raft_packet *packet)
{
    if (space_is_lost(node))
        return is_writable(node->space, entries_bytes(packet) + PREALLOCATED_BYTES / 2);
    return !refuses(node, WORK_NEEDED_ENTRIES);
}

/* Whether a full follower must accept entries after all, because the slot cannot commit them without it. last_refused
 * is the log index of the last entry that it would refuse; earlier ones may be committed already.
 *
 * Normally the other voters commit such an entry, and this follower catches up later. But their disks may be full too,
 * and deletes would then be stuck behind the entry. So the first call starts a timer. If the entry is still uncommitted
 * after NODE_SPACE_WAIT_MS, the follower accepts entries for NODE_SPACE_NEEDED_MS. */
static bool is_needed_for_commit(struct group *group, raft_index last_refused)
{
    uint64_t now_ms = group->node->now_ms;

    /* refused_index is 0 while no timer runs. The caller resets it when the entry commits. */
    if (group->refused_index == 0) {
        group->refused_index = last_refused;
        group->refused_ms = now_ms;
    } else if (now_ms - group->refused_ms >= NODE_SPACE_WAIT_MS) {
        group->accept_anyway_until_ms = now_ms + NODE_SPACE_NEEDED_MS;
    }
    return now_ms < group->accept_anyway_until_ms;
}

/* Keeps a follower whose disk is full from storing more messages: cuts the leader's packet off before the first entry
 * that the follower refuses, such as an append. Returns packet unchanged, or a shortened copy stored in *shortened, or
 * NULL if nothing can be accepted. */
static const struct raft_packet *limit_if_full(struct group *group, const struct raft_packet *packet,
                                               struct raft_packet *shortened)
{
    if (!refuses(group->node, WORK_REPLICATION)) {
        group->refused_index = 0;
        return packet;
    }
    /* Do not begin an install without space; the leader will repeat the offer. */
    if (packet->kind == RAFT_INSTALL && group->state != REPLICA_INSTALLING)
        return NULL;
    if (group->refused_index != 0 && packet->commit >= group->refused_index)
        group->refused_index = 0; /* the refused entry was committed without this replica */

    uint32_t acceptable_count = count_acceptable(group->node, packet);
    if (acceptable_count == packet->entries_count)
        return packet;

    /* The packet's entries begin at pos.index + 1. */
    raft_index last_refused = packet->pos.index + packet->entries_count;
    if (has_space_for_needed(group->node, packet) && is_needed_for_commit(group, last_refused))
        return packet;

    /* Accept only the entries before the refused one, because a log can have no gap. */
    if (acceptable_count == 0)
        return NULL;
    *shortened = *packet;
    shortened->entries_count = acceptable_count;
    return shortened;
}

const struct raft_packet *space_admit(struct group *group, const struct raft_packet *packet,
                                      struct raft_packet *shortened)
{
    const struct raft_packet *accepted = limit_if_full(group, packet, shortened);
    if (accepted == NULL)
        return NULL;

    uint64_t bytes = entries_bytes(accepted);
    if (bytes == 0)
        return accepted;

    /* If the share is used up, drop the packet. The leader sends its entries again. */
    if (!space_has_share(group->node))
        return NULL;

    space_use_share(group->node, bytes);
    return accepted;
}
