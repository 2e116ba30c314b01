/* SPDX-License-Identifier: Apache-2.0 */
/* Measures where the time of each call goes (base/timing.h). The step follows from the call's stage and, for a command
 * in the log, from how far the log is synced and committed.
 *
 * A node cannot tell whether a late answer was on its way or not yet sent. So a wait for other nodes counts as network
 * for as long as the recent pings to them have taken, and the rest counts against those nodes. */
#include "node/calls/state.h"
#include "node/disk/disk.h"

enum { NETWORK_LEAST_US = 2000 }; /* pings are timed in milliseconds, so shorter waits are not divided */

static uint64_t round_trip_us(const struct node *node, node_id id)
{
    const struct peer *peer = node_find_peer(node, id);
    return peer == NULL ? 0 : MIN(peer->round_trips_ms[0], peer->round_trips_ms[1]) * 1000;
}

/* Returns the round trip in which this node reaches a majority of the slot's voters. */
static uint64_t majority_round_trip_us(const struct group *group)
{
    struct raft_status status;
    uint64_t trips_us[ARRAY_LEN(status.config.voters)], ret = UINT64_MAX;
    raft_status(group->raft, &status);
    uint32_t count = status.config.voters_count;
    for (uint32_t i = 0; i < count; i++) {
        node_id id = status.config.voters[i];
        if (id == group->node->options.id)
            trips_us[i] = 0;
        else
            trips_us[i] = node_peer_is_up(group->node, id) ? round_trip_us(group->node, id) : UINT64_MAX;
    }

    for (uint32_t i = 0; i < count; i++) {
        uint32_t reached = 0;
        for (uint32_t k = 0; k < count; k++)
            reached += trips_us[k] <= trips_us[i];
        if (reached > count / 2)
            ret = MIN(ret, trips_us[i]);
    }
    return ret == UINT64_MAX ? 0 : ret;
}

/* Returns how much of the call's current step the network explains. */
static uint64_t network_us(const struct group *group, const struct node_call *call)
{
    if (call->priv.stage == WAITER_FORWARDED)
        return round_trip_us(group->node, call->priv.forwarded_to);
    if (call->timing.step == TIMING_REPLICATION)
        return majority_round_trip_us(group);

    /* A follower asks the leader for a read index, and the leader asks a majority. */
    return call->priv.stage == WAITER_ASKED ? 2 * round_trip_us(group->node, group->leader) : 0;
}

static void enter(const struct group *group, struct node_call *call, enum timing_step step, uint64_t now_us)
{
    if (now_us > call->timing.since_us + NETWORK_LEAST_US)
        timing_reassign(&call->timing, TIMING_NETWORK, network_us(group, call), now_us);
    timing_enter(&call->timing, step, now_us);
}

/* Returns the step of a call that waits until committed entries are applied. */
static enum timing_step step_of_applying(const struct group *group)
{
    return disk_is_parked(group) ? TIMING_DISK_READ : TIMING_DISK_WRITE;
}

static enum timing_step step_of_stage(const struct group *group, const struct node_call *call, enum waiter_stage stage)
{
    switch (stage) {
    case WAITER_NEW: /* the call begins again, which is a part of the wait that it had */
        return call->timing.step;
    case WAITER_LEADERLESS:
    case WAITER_FORWARDED:
    case WAITER_TRANSFER:
        return TIMING_LEADER;
    case WAITER_UNCHECKED:
        return TIMING_DISK_READ;
    case WAITER_PROPOSED:
        return TIMING_DISK_WRITE;
    case WAITER_ASKED:
        return group->role == RAFT_LEADER ? TIMING_REPLICATION : TIMING_LEADER;
    case WAITER_APPLYING:
        return step_of_applying(group);
    case WAITER_PENDING:
        break;
    }
    return TIMING_REPLICATION;
}

void waiter_set_stage(struct node *node, struct node_call *call, enum waiter_stage stage)
{
    const struct group *group = &node->groups[call->slot];
    enter(group, call, step_of_stage(group, call, stage), node_now_us(node));
    call->priv.stage = (uint8_t)stage;
}

void steps_end(struct node *node, struct node_call *call)
{
    enter(&node->groups[call->slot], call, TIMING_QUEUE, node_now_us(node));
}

void steps_follow_log(struct group *group)
{
    if (list_is_empty(&group->calls->commands) && list_is_empty(&group->calls->reads_waiting))
        return;

    struct raft_status status;
    raft_status(group->raft, &status);
    uint64_t now_us = node_now_us(group->node);
    enum timing_step applying = step_of_applying(group);

    /* The leader sends an entry while it syncs it. Until that sync has ended, the wait counts against its own disk. */
    LIST_EACH (item, &group->calls->commands) {
        struct node_call *call = CALL_OF(item);
        if (call->priv.index > MAX(group->commit, status.durable))
            break;
        enum timing_step step = call->priv.index <= group->commit ? applying : TIMING_REPLICATION;
        if (step != call->timing.step)
            enter(group, call, step, now_us);
    }

    LIST_EACH (item, &group->calls->reads_waiting)
        if (CALL_OF(item)->timing.step != applying)
            enter(group, CALL_OF(item), applying, now_us);
}
