/* SPDX-License-Identifier: Apache-2.0 */
/* Stores for each replica the last time at which it was known to be up to date. A restore from this data directory
 * can then report up to which time its knowledge of deletes is complete. The log cannot show that: a slot without
 * new entries may be idle, or this node may be cut off. */
#include "node/disk/disk.h"
#include "node/state/clock.h"
#include "node/upkeep/state.h"

enum { CURRENT_INTERVAL_MS = 10000 };

void current_each_second(struct group *group, uint64_t time_ms)
{
    struct node *node = group->node;
    struct slot_upkeep *upkeep = upkeep_of(group);
    /* A record is due when the monotonic time has entered a new interval. So all slots are due together, and share
     * one fsync. */
    bool is_due =
        upkeep->current_ms == 0 || node->now_ms / CURRENT_INTERVAL_MS != upkeep->current_ms / CURRENT_INTERVAL_MS;
    if (!is_due || !time_is_known(node) || space_refuses_upkeep(node))
        return;

    if (replica_is_absent(group) || !replica_may(group, REPLICA_READ))
        return;

    /* stale_ticks counts the Raft ticks since the replica last had every committed entry. A replica that has been
     * out of touch for long keeps its old record. */
    struct raft_status status;
    raft_status(group->raft, &status);
    if (status.stale_ticks > CURRENT_INTERVAL_MS / node->options.tick_ms)
        return;

    /* Date the record back to when the replica last had every committed entry. stale_ticks counts only whole ticks, so
     * add 1: the stored time may be too early, but must not be too late. */
    uint64_t stale_ms = (status.stale_ticks + 1) * node->options.tick_ms;
    store_put_current(disk_write_batch(node), group->slot, (struct row_current){group->applied, time_ms - stale_ms});
    upkeep->current_ms = node->now_ms;
}
