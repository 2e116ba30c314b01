/* SPDX-License-Identifier: Apache-2.0 */
/* The entry points of src/node/members. This file creates and frees the module's state, and runs its periodic work. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/limits.h"
#include "node/members/state.h"

enum err members_boot(struct node *node, struct why *why)
{
    struct membership *membership = alloc_zero(sizeof(*membership));
    node->membership = membership;

    node->may_be_former_replica = members_may_be_former_replica;
    membership->slots = alloc_array(node->groups_count, sizeof(struct slot_membership));

    /* bootstrap_boot reads which cluster this node belongs to, if any. table_boot needs that to set up the member
     * table. */
    enum err err = bootstrap_boot(node, why);
    if (err == OK)
        err = table_boot(node, why);
    if (err == OK)
        err = restored_boot(node, why);
    if (err == OK)
        err = rejection_boot(node);
    return err;
}

void members_start(struct node *node)
{
    node->membership->started_ms = node->now_ms;
    node->membership->growth.was_blank = members_is_blank(node);

    table_update_peers(node);
    for (uint32_t i = 0; i < node->groups_count; i++)
        members_config_changed(&node->groups[i]);

    /* If this node is a slot's only voter, it can serve without any other node. But its data directory may be an old
     * copy from before the cluster grew, and the node would then serve outdated data. So it refuses requests for a
     * while, in which any members that the copy does not list can connect. grow_tick ends the wait. The wait is
     * pointless if every slot needs other voters, or if this node does not listen for peers.
     *
     * A restored node that lists no other node waits in the same way before it begins a cluster (restored.c). */
    bool could_serve_old_data = restored_is_alone(node);
    for (uint32_t i = 0; i < node->groups_count; i++)
        could_serve_old_data |= group_is_only_voter(&node->groups[i]);
    bool must_wait_for_peers = could_serve_old_data && node->options.listen[0] != '\0';
    node->membership->growth.is_startup_wait_over = !must_wait_for_peers;

    rejection_update(node);
    replace_alarm_if_replacing(node);
}

void members_free(struct node *node)
{
    struct membership *membership = node->membership;
    if (membership == NULL)
        return;

    announce_free(membership);
    offer_clear(&membership->offer);
    members_done(&membership->first);
    members_done(&membership->table);
    free(membership->slots);
    free(membership);
}

void members_tick(struct node *node)
{
    table_tick(node);
    bootstrap_tick(node);
    grow_tick(node);
    restored_tick(node);
}

bool members_is_leaving(const struct node *node)
{
    const struct members_row *self = members_find(&node->membership->table, node->options.id);
    return self != NULL && self->state == MEMBERS_LEAVING;
}

/* Records for the metrics since when an operation has been stuck: slots are moving or a leaving node purges, but the
 * number of settled slots is the same as a second ago. Only the leader of slot 0 knows that number. */
static void track_stuck_operation(struct node *node)
{
    struct membership *membership = node->membership;
    uint32_t settled_count = announce_count_settled(node);
    bool is_moving = settled_count < node->groups_count && members_may_move(&membership->table);
    bool is_stuck = (is_moving || announce_awaits_purge(node)) && settled_count == membership->previous_settled_count;
    bool is_leader = node->groups[0].role == RAFT_LEADER;

    owed_set(&membership->stuck_operation, node->now_ms, is_leader && is_stuck ? "moving" : NULL);
    membership->previous_settled_count = settled_count;
}

void members_get_overdue(const struct node *node, struct node_metrics *ret)
{
    const struct membership *membership = node->membership;

    /* After a slot has moved away, its replica here is *stale*: it gets no updates, and so keeps messages that were
     * deleted meanwhile. It must leave the disk within the deadline for erasures, plus the usual delay between the
     * removal of a replica and its purge. */
    int64_t allowed_ms = (int64_t)node->options.erase_deadline_ms + NODE_PURGE_DROPPED_MS;
    if (announce_awaits_purge(node))
        overdue_offer_owed(ret, NODE_WORK_JOB, /* slot */ 0, &membership->stuck_operation, node->now_ms);
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct slot_membership *slot = &membership->slots[i];

        /* A change of the members is stuck while no further slot becomes settled. stuck_operation says whether that is
         * so, and since when. Report this delay for each slot that the change still waits for. */
        if (slot->settled_revision != membership->table.revision)
            overdue_offer_owed(ret, NODE_WORK_JOB, (int32_t)i, &membership->stuck_operation, node->now_ms);

        /* Report by how much the purge of a stale replica is late. The value is negative while there is still time. */
        bool is_stale = slot->stale.blocked_by != NULL;
        if (is_stale) {
            int64_t due_for_ms = (int64_t)node->now_ms - slot->stale.since_ms - allowed_ms;
            overdue_offer(ret, NODE_WORK_PURGE, (int32_t)i, due_for_ms, slot->stale.blocked_by);
        }
    }
}

void members_each_second(struct node *node)
{
    track_stuck_operation(node);
    balance_each_second(node);
    change_each_second(node);
    grow_each_second(node);
    replace_each_second(node);
    reconfigure_each_second(node);
    announce_each_second(node);
    removal_each_second(node);
}
