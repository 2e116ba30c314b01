/* SPDX-License-Identifier: Apache-2.0 */
/* Handles an operator's request to replace the replica of a slot on one node by a full copy of the leader's data. The
 * slot's leader carries it out. */
#include "base/origin.h"
#include "node/calls/calls.h"
#include "node/catchup/state.h"
#include "sys/log.h"

void full_sync_call(struct group *group, struct node_call *call)
{
    struct node *node = group->node;

    if (route_to_leader(group, call))
        return;
    if (call->full_sync.node == node->options.id) {
        waiter_finish(node, call, ERR_CONFLICT, "this node leads the slot: transfer its leadership first");
        return;
    }

    /* Order the copy, if the receiving node is a member of the slot. The answer does not wait for the copy.
     *
     * The receiver will discard its own data first. So the order fails with ERR_BUSY unless a majority has all
     * committed entries even without the receiver. */
    struct raft_status status;
    raft_status(group->raft, &status);
    enum err err = ERR_NOT_FOUND;
    bool is_member = group_find_progress(&status, call->full_sync.node) != NULL;
    if (is_member)
        err = sender_order_install(group, call->full_sync.node, NODE_WHY_OPERATOR);
    if (err == OK) {
        group_mark_stats_stale(group);
        log_info("node", "full sync requested", "slot=%u peer=%" PRIu64 " " ORIGIN_FIELDS, group->slot,
                 call->full_sync.node, ORIGIN_ARGS(node_origin_id(call), node_origin_trace(call)));
    }

    if (err == ERR_NOT_FOUND)
        waiter_finish(node, call, err, "no such member of this slot");
    else if (err == ERR_BUSY)
        waiter_finish(node, call, err, "the other replicas do not have all committed entries yet");
    else if (err == ERR_IGNORED)
        waiter_finish(node, call, ERR_CONFLICT, "a sync of that replica is already running");
    else
        waiter_finish(node, call, err, NULL);
}
