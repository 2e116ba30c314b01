/* SPDX-License-Identifier: Apache-2.0 */
/* One turn of the node's event loop, and the shutdown of a node. A turn has a fixed order: new calls, then timers,
 * then the output of the Raft cores (ready.c), then one job for the disk thread. Packets are delivered before the turn,
 * so that after a pause a follower hears from its leader before its election timer advances. */
#include "node/disk/disk.h"
#include "node/disk/reads.h"
#include "node/health/fail.h"
#include "node/internal.h"
#include "node/limits.h"
#include "node/notifications/subscriptions.h"
#include "node/state/node_state.h"
#include "node/time/cluster_time.h"
#include "node/time/last_backup.h"

/* Advances the Raft timers of all groups by n ticks. A group whose timeouts must not fire only gets older. */
static void node_tick(struct node *node, unsigned n)
{
    for (uint32_t i = 0; i < node->groups_count; i++) {
        if (!members_may_tick(&node->groups[i])) {
            raft_slept(node->groups[i].raft, n);
            continue;
        }
        raft_tick(node->groups[i].raft, n);
        group_dirty(&node->groups[i]);
    }
}

/* Does the work that is due once a second. */
static void node_second(struct node *node)
{
    node->driver->second_ms = node->now_ms;
    peers_second(node);
    disk_want_upkeep(node);
    upkeep_second(node);
    delete_jobs_second(node);
    proofs_second(node);
    checks_second(node);
    check_job_second(node);
    members_second(node);
    outage_second(node);
}

/* Tells the Raft cores for how many ticks the machine was suspended since the last call. The monotonic clock stands
 * still during a suspension, and boot_ms does not. The replicas grow out of date meanwhile. */
static void count_suspension(struct node *node, uint64_t boot_ms)
{
    int64_t suspended_ms = (int64_t)(boot_ms - node->now_ms);
    int64_t ticks = (suspended_ms - node->suspended_ms) / (int64_t)node->options.tick_ms;
    if (ticks <= 0)
        return;

    node->suspended_ms = suspended_ms;
    for (uint32_t i = 0; i < node->groups_count; i++)
        raft_slept(node->groups[i].raft, (uint64_t)ticks);
}

void node_wake(struct node *node)
{
    uint64_t boot_ms = node->world.boot_ms(node->world.arg); /* first, so that a delay is not taken for a suspension */
    node->now_ms = node_now_us(node) / 1000;
    count_suspension(node, boot_ms);

    /* After a pause, all missed ticks at once would make the election timers expire. So skip all but the last few. */
    uint64_t due = (node->now_ms - node->driver->ticked_ms) / node->options.tick_ms;
    if (due <= NODE_TICKS_MAX)
        return;
    uint64_t skipped = due - NODE_TICKS_MAX;
    node->driver->ticked_ms += skipped * node->options.tick_ms;
    disk_overslept(node, skipped * node->options.tick_ms);
    for (uint32_t i = 0; i < node->groups_count; i++)
        raft_slept(node->groups[i].raft, skipped);
}

/* Runs the ticks that are due, and the work that is done at each tick or once a second. */
static void node_time(struct node *node)
{
    uint64_t due = (node->now_ms - node->driver->ticked_ms) / node->options.tick_ms;
    if (due == 0)
        return;

    node->driver->ticked_ms += due * node->options.tick_ms;
    node_tick(node, (unsigned)due);

    disk_watch(node);
    flush_tick(node);
    calls_tick(node);
    catchup_tick(node);
    members_tick(node);
    purge_tick(node);

    if (node->now_ms - node->driver->second_ms >= NODE_SECOND_MS)
        node_second(node);
}

void node_turn(struct node *node)
{
    ASSERT_THREAD(&node->loop);
    if (node->is_failed)
        return;

    node_wake(node);
    if (atomic_load_explicit(&node->read_failed, memory_order_relaxed)) {
        node_fail(node, ERR_DISK_FAILED, "the disk failed a read");
        return;
    }

    if (atomic_load_explicit(&node->draining, memory_order_relaxed) && !node->was_drained) {
        node->was_drained = true;
        route_drain(node);
        checks_end(node);
    }

    /* Update the options and the cluster time before any call starts. Calls may have waited for the time to be
     * known. */
    tune_take(node);
    if (time_turn(node))
        route_retry_all(node);
    if (node->is_failed)
        return;

    /* Start the new calls, and those whose rows have been read. read_ask comes last, so that all new reads of a
     * group share one read index. */
    last_backup_turn(node);
    reads_turn(node);
    checked_turn(node);
    if (calls_take(node))
        members_note_write(node);
    compaction_turn(node);
    damage_run(node);
    check_job_turn(node);
    read_ask(node);

    uint64_t ticked_ms = node->driver->ticked_ms;
    node_time(node);
    if (node->is_failed) /* disk_watch has found that the disk hangs */
        return;

    /* Background work proposes its commands before ready_run, so that they are written in this turn. */
    calls_expire(node);
    catchup_run(node);
    expiry_turn(node);
    delete_jobs_turn(node);
    sender_sweep_turn(node);
    ready_report_commits(node);
    ready_run(node);
    if (node->is_failed)
        return;

    /* Other threads get a new copy of the state at each tick, and at once after a change of leader or readiness. */
    bool has_ticked = node->driver->ticked_ms != ticked_ms;
    if (has_ticked || node->view_due) {
        node->view_due = false;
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

    /* If a core has output left, the next turn is due at once. But with a full disk job, that turn could do nothing. */
    if (!list_is_empty(&node->dirty) && !disk_is_full(node))
        return 0;

    uint64_t next_ms = node->driver->ticked_ms + node->options.tick_ms;
    uint64_t commits_ms = ready_commits_ms(node);
    next_ms = MIN(commits_ms, next_ms);
    uint64_t call_ms = calls_next_deadline_ms(node);
    return MIN(call_ms, next_ms);
}

/* ---- stopping -------------------------------------------------------------------------------- */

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
    if (!node->was_drained)
        return false;

    bool has_open_calls = calls_next_deadline_ms(node) != UINT64_MAX;
    if (has_open_calls || !list_is_empty(&node->dirty) || !node_is_idle(node))
        return false;

    /* Stay until the transfers of leadership have ended. Otherwise these slots would need an election. */
    for (uint32_t i = 0; i < node->groups_count; i++) {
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
