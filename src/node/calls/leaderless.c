/* SPDX-License-Identifier: Apache-2.0 */
/* Calls for a slot that has no leader at the moment. Leadership moves often: when a node stops,
 * when leaders are balanced, when an operator asks for it. Instead of being refused, a call waits
 * for the next leader, for at most NODE_LEADERLESS_MS and never after its deadline.
 *
 * Only a call that was certainly not proposed waits, so it can still be refused. A call from
 * another node waits there, not here. A slot that has been without a leader for longer refuses at
 * once: this node may be cut off. */
#include "node/calls/state.h"
#include "node/engine/limits.h"

/* The core may know more than group->leader, which changes when its update is taken. */
static bool is_between_leaders(const struct group *group)
{
    const struct node *node = group->node;
    struct raft_status status;
    raft_status(group->raft, &status);
    if (status.leader != 0 && status.leader != group->leader)
        return true; /* until the end of this turn */
    if (status.role == RAFT_LEADER)
        return status.transferring;
    if (status.leader != 0 && status.leader != node->options.id)
        return false;
    return group->leader != 0 ||
           (group->leader_since_ms != 0 && node->now_ms - group->leader_since_ms <= NODE_LEADERLESS_MS);
}

/* The time counts from the first time the call had to wait. */
static bool wait_longer(struct group *group, struct node_call *call)
{
    assert(call->kind != NODE_CALL_COMMAND || call->priv.stage != WAITER_PROPOSED); /* it may be refused later */
    struct node *node = group->node;
    if (call->priv.wait_until_ms == 0)
        call->priv.wait_until_ms = node->now_ms + NODE_LEADERLESS_MS;
    if (call->priv.is_remote || node->is_ending || call->priv.wait_until_ms <= node->now_ms ||
        node->calls->leaderless_count >= NODE_LEADERLESS_MAX) {
        return false;
    }
    call->priv.stage = WAITER_LEADERLESS;
    node->calls->leaderless_count++;
    list_append(&group->calls->leaderless, &call->priv.link);
    return true;
}

bool leaderless_wait(struct group *group, struct node_call *call)
{
    if (MUTANT(no_leader_no_wait))
        return false;
    return is_between_leaders(group) && wait_longer(group, call);
}

bool leaderless_refused(struct group *group, struct node_call *call)
{
    if (MUTANT(no_leader_no_wait))
        return false;
    call->priv.hops = 0; /* no other node has it */
    return wait_longer(group, call);
}

void leaderless_retry(struct group *group)
{
    struct node *node = group->node;
    struct list again;
    list_init(&again);
    for (struct list *item = list_first(&group->calls->leaderless); item != NULL;
         item = list_first(&group->calls->leaderless)) {
        list_remove(item);
        list_append(&again, item);
    }
    for (struct list *item = list_first(&again); item != NULL; item = list_first(&again)) {
        struct node_call *call = WAITER_OF(item);
        assert(call->priv.stage == WAITER_LEADERLESS && node->calls->leaderless_count > 0);
        list_remove(item);
        node->calls->leaderless_count--;
        call->priv.stage = WAITER_NEW;
        route_again(group, call);
    }
}
