/* SPDX-License-Identifier: Apache-2.0 */
/* One turn of the loop, and the shutdown of a node. A turn has a fixed order: new calls, then timers, then the updates
 * of the Raft cores (ready.c), then one disk batch. Packets are delivered before the turn, so that after a pause a
 * follower hears from its leader before its election timer advances.
 *
 * Functions of other files that end in _turn, _tick or _second do the work of their part of the node that is due in
 * each turn, at each tick, or once a second. */
#include "node/disk/disk.h"
#include "node/disk/reads.h"
#include "node/health/fail.h"
#include "node/health/health.h"
#include "node/internal.h"
#include "node/limits.h"
#include "node/notifications/subscriptions.h"
#include "node/state/node_state.h"
#include "node/time/cluster_time.h"
#include "node/time/last_backup.h"

/* Advances the Raft timers of all groups by this many ticks. Some groups must not start an election, for example
 * because their replica is being removed. Their cores only learn that the time has passed (raft_slept). */
static void tick_groups(struct node *node, unsigned ticks)
{
    for (uint32_t i = 0; i < node->groups_count; i++) {
        if (!members_may_tick(&node->groups[i])) {
            raft_slept(node->groups[i].raft, ticks);
            continue;
        }
        raft_tick(node->groups[i].raft, ticks);
        group_mark_dirty(&node->groups[i]);
    }
}

static void run_work_of_each_second(struct node *node)
{
    node->driver->last_each_second_ms = node->now_ms;
    if (health_each_second(node))
        disk_report(node);
    disk_want_upkeep(node);
    upkeep_each_second(node);
    delete_jobs_each_second(node);
    proofs_each_second(node);
    checks_each_second(node);
    check_job_each_second(node);
    members_each_second(node);
    outage_log_changes(node);
}

/* Tells the Raft cores for how many ticks the machine was suspended since the last report. Each core counts the ticks
 * since its replica was last up to date. Without this report, a replica would still seem fresh after an hour of sleep.
 *
 * The monotonic clock (node->now_ms) stands still during a suspension, while boot_ms, the time since the machine
 * booted, keeps running. So the difference between the two clocks is the total time of all suspensions. */
static void report_suspension(struct node *node, uint64_t boot_ms)
{
    int64_t total_suspended_ms = (int64_t)(boot_ms - node->now_ms);
    int64_t unreported_ms = total_suspended_ms - node->suspended_ms;
    int64_t ticks = unreported_ms / (int64_t)node->options.tick_ms;
    if (ticks <= 0)
        return;

    node->suspended_ms = total_suspended_ms;
    for (uint32_t i = 0; i < node->groups_count; i++)
        raft_slept(node->groups[i].raft, (uint64_t)ticks);
}

void node_update_clock(struct node *node)
{
    /* report_suspension compares the two clocks. Read the boot clock first: in the other order, a delay between the two
     * readings would look like a suspension. */
    uint64_t boot_ms = node->world.boot_ms(node->world.arg);
    node->now_ms = node_now_us(node) / 1000;
    report_suspension(node, boot_ms);

    /* If only the process was paused, as by SIGSTOP, now_ms has jumped and many ticks are due. Running them all would
     * start elections although the leaders may be well. So skip all but NODE_TICKS_MAX of the ticks. */
    uint64_t due_ticks = (node->now_ms - node->driver->last_tick_ms) / node->options.tick_ms;
    if (due_ticks <= NODE_TICKS_MAX)
        return;
    uint64_t skipped_ticks = due_ticks - NODE_TICKS_MAX;
    node->driver->last_tick_ms += skipped_ticks * node->options.tick_ms;

    /* The pause was not the disk's fault, so do not count it towards the duration of the running disk batch. */
    disk_discount_pause(node, skipped_ticks * node->options.tick_ms);

    /* The replicas may have missed writes during the pause, and must not serve reads as if they were up to date.
     * raft_slept tells a core how much time has passed, without advancing its election timer. */
    for (uint32_t i = 0; i < node->groups_count; i++)
        raft_slept(node->groups[i].raft, skipped_ticks);
}

static uint64_t next_tick_ms(const struct node *node)
{
    return node->driver->last_tick_ms + node->options.tick_ms;
}

/* Runs the ticks that are due, and the work that is done at each tick or once a second. */
static void run_due_ticks(struct node *node)
{
    uint64_t due_ticks = (node->now_ms - node->driver->last_tick_ms) / node->options.tick_ms;
    if (due_ticks == 0)
        return;

    node->driver->last_tick_ms += due_ticks * node->options.tick_ms;
    tick_groups(node, (unsigned)due_ticks);
    node->backlog_bytes = 0;
    for (uint32_t i = 0; i < node->groups_count; i++)
        node->backlog_bytes += raft_backlog_bytes(node->groups[i].raft);

    disk_watch(node);
    flush_tick(node);
    calls_tick(node);
    catchup_tick(node);
    members_tick(node);
    purge_tick(node);

    if (node->now_ms - node->driver->last_each_second_ms >= NODE_SECOND_MS)
        run_work_of_each_second(node);
}

/* Starts the work that has arrived since the last turn, above all new calls and those that waited for a disk read. */
static void start_new_work(struct node *node)
{
    last_backup_turn(node);

    reads_turn(node);
    checked_turn(node);

    /* Start the calls that other threads have queued. */
    calls_take(node);

    compaction_turn(node);
    damage_run(node);
    check_job_turn(node);

    /* A linearizable read must ask the leader up to which index it has to wait. That is done last, so that all new
     * reads of a group share one request. */
    read_request_indexes(node);
}

void node_turn(struct node *node)
{
    ASSERT_THREAD(&node->loop);
    if (node->is_failed)
        return;

    node_update_clock(node);
    health_note_turn(node, next_tick_ms(node));
    peers_turn(node);

    /* Any thread that reads the store may have met a disk failure. */
    if (atomic_load_explicit(&node->read_failed, memory_order_relaxed)) {
        node_fail(node, ERR_DISK_FAILED, "the disk failed a read");
        return;
    }

    if (atomic_load_explicit(&node->will_stop, memory_order_relaxed) && !node->has_announced_stop) {
        node->has_announced_stop = true;
        disk_report(node);
        time_exchange_soon(node);
    }
    if (atomic_load_explicit(&node->draining, memory_order_relaxed) && !node->has_begun_drain) {
        node->has_begun_drain = true;
        route_drain(node);
        time_exchange_soon(node); /* the health report in these frames makes the peers ask other nodes */
        checks_end(node);
    }

    /* Update the options and the cluster time before any call starts. If that time has just become known, restart the
     * calls that have waited for it. */
    tune_apply(node);
    bool has_time_become_known = time_turn(node);
    if (has_time_become_known)
        route_retry_all(node);
    if (node->is_failed)
        return;

    start_new_work(node);

    uint64_t ticked_before_ms = node->driver->last_tick_ms;
    run_due_ticks(node);
    if (node->is_failed) /* a tick stops the node if it finds that the disk hangs */
        return;

    /* End the calls that have timed out, and let background work propose its commands. */
    calls_expire(node);
    catchup_run(node);
    expiry_turn(node);
    delete_jobs_turn(node);
    sender_sweep_turn(node);

    /* Tell followers of new commit indexes. Then carry out the updates of the cores. */
    ready_report_commits(node);
    ready_run(node);
    if (node->is_failed)
        return;

    bool has_ticked = node->driver->last_tick_ms != ticked_before_ms;
    if (has_ticked || node->is_publish_due) {
        node->is_publish_due = false;
        stats_publish(node);
    }

    reads_turn(node); /* prefetch the rows of the entries that ready_run has added */
    subscriptions_turn(node, has_ticked);

    /* Start the writes and sends that this turn has collected. */
    disk_hand_over(node);
    node->world.flush(node->world.arg);
    arena_clear(&node->scratch);
}

uint64_t node_next_deadline_ms(const struct node *node)
{
    if (node->is_failed)
        return UINT64_MAX;

    /* If a core has output left, the next turn is due at once. The exception is when the next disk batch is full,
     * because a turn then takes no output. */
    if (!list_is_empty(&node->dirty) && !disk_batch_is_full(node))
        return 0;

    /* Otherwise wait for the earliest of: the next tick, the next look for a pause, the time to send a commit index to
     * followers, and the timeout of a call. */
    uint64_t next_ms = health_next_turn_ms(node, next_tick_ms(node));
    uint64_t commits_ms = ready_next_report_ms(node);
    next_ms = MIN(commits_ms, next_ms);
    uint64_t call_ms = calls_next_deadline_ms(node);
    return MIN(call_ms, next_ms);
}

/* ---- stopping -------------------------------------------------------------------------------- */

void node_announce_stop(struct node *node)
{
    atomic_store(&node->will_stop, true);
    node->world.wake(node->world.arg);
}

void node_drain(struct node *node)
{
    atomic_store(&node->draining, true);
    store_stop_compacting(node->store);
    node->world.wake(node->world.arg);
}

bool node_is_drained(const struct node *node)
{
    if (node->is_failed)
        return true;
    if (!node->has_begun_drain)
        return false;

    bool has_open_calls = calls_next_deadline_ms(node) != UINT64_MAX; /* every call has a deadline */
    if (has_open_calls || !list_is_empty(&node->dirty))
        return false;

    /* Stay until the transfers of leadership have ended, also those to this node. Otherwise these slots would need an
     * election. */
    for (uint32_t i = 0; i < node->groups_count; i++) {
        if (node->groups[i].role == RAFT_CANDIDATE)
            return false;
        if (node->groups[i].role == RAFT_LEADER && !group_is_alone(&node->groups[i])) {
            struct raft_status status;
            raft_status(node->groups[i].raft, &status);
            if (status.transferring)
                return false;
        }
    }
    return true;
}

void node_end_calls(struct node *node)
{
    node->is_ending = true;
    checks_end(node);
    calls_end(node);
}
