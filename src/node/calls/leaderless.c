/* SPDX-License-Identifier: Apache-2.0 */
/* Lets calls wait while a slot is between two leaders.
 *
 * Leadership moves often: when a node stops, when leaders are balanced, or when an operator requests it. Instead of
 * being refused, a call waits for the next leader, for at most NODE_LEADERLESS_MS and never beyond its deadline. A call
 * that is in the Raft log never waits. A forwarded call waits on the node that it came from.
 *
 * If the slot has had no leader for longer, calls are refused at once, because this node may be cut off. */
#include "node/calls/state.h"
#include "node/limits.h"

/* Returns whether the slot will probably have a usable leader soon, so that a call should wait and not be refused.
 *
 * status.leader is the leader that the core knows now. group->leader is a copy that the loop updates a moment later, so
 * a difference means that the leader has just changed. In both, 0 means none. */
static bool is_between_leaders(const struct group *group)
{
    const struct node *node = group->node;
    struct raft_status status;
    raft_status(group->raft, &status);

    if (status.leader != 0 && status.leader != group->leader)
        return true; /* a new leader has just been elected */
    if (status.role == RAFT_LEADER)
        return status.transferring; /* this node leads, but may be handing over to another */
    if (status.leader != 0 && status.leader != node->options.id)
        return false; /* another node still leads */

    /* No node is known to lead. If the copy still names one, that leader was lost only a moment ago. */
    if (group->leader != 0)
        return true;

    /* Wait only if the leader was lost recently. The time is 0 if this node has never seen a leader. */
    return group->leader_changed_ms != 0 && node->now_ms - group->leader_changed_ms <= NODE_LEADERLESS_MS;
}

/* Adds the call to the group's calls that wait for a leader. Returns false if the call may not wait, for example
 * because NODE_LEADERLESS_MS have passed since it first had to wait. */
static bool try_to_wait(struct group *group, struct node_call *call)
{
    /* If no leader appears, a waiting call is refused. A command that is already proposed could still take effect after
     * that refusal, so it must never wait here. */
    assert(call->kind != NODE_CALL_COMMAND || call->priv.stage != WAITER_PROPOSED);
    struct node *node = group->node;

    /* A call may wait several times. Only the first time sets the limit. */
    if (call->priv.leader_wait_until_ms == 0)
        call->priv.leader_wait_until_ms = node->now_ms + NODE_LEADERLESS_MS;
    if (call->priv.is_remote)
        return false;
    if (node->is_ending || call->priv.leader_wait_until_ms <= node->now_ms)
        return false;
    if (node->calls->leaderless_count >= NODE_LEADERLESS_MAX)
        return false;

    waiter_set_stage(node, call, WAITER_LEADERLESS);
    node->calls->leaderless_count++;
    list_append(&group->calls->leaderless, &call->priv.link);
    return true;
}

bool leaderless_wait_if_leader_expected(struct group *group, struct node_call *call)
{
    return is_between_leaders(group) && try_to_wait(group, call);
}

bool leaderless_wait_to_retry(struct group *group, struct node_call *call)
{
    call->priv.hops = 0; /* no other node is working on the call, so it may be forwarded as often as a new one */
    return try_to_wait(group, call);
}

void leaderless_retry(struct group *group)
{
    struct node *node = group->node;

    /* Move the calls to another list first, because a restarted call may begin to wait again. */
    struct list to_restart;
    list_init(&to_restart);
    for (struct list *item = list_first(&group->calls->leaderless); item != NULL;
         item = list_first(&group->calls->leaderless)) {
        list_remove(item);
        list_append(&to_restart, item);
    }

    for (struct list *item = list_first(&to_restart); item != NULL; item = list_first(&to_restart)) {
        struct node_call *call = CALL_OF(item);
        assert(call->priv.stage == WAITER_LEADERLESS && node->calls->leaderless_count > 0);
        list_remove(item);
        node->calls->leaderless_count--;
        waiter_set_stage(node, call, WAITER_NEW);
        route_dispatch(group, call);
    }
}
