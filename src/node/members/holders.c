/* SPDX-License-Identifier: Apache-2.0 */
/* Compares a slot's replica set, which the member table assigns, with its Raft configuration. */
#include <string.h>

#include "node/calls/calls.h"
#include "node/members/state.h"
#include "wire/config.h"

/* Returns the slot's replica set, or an empty set if the table does not have the slot. */
static struct members_replica_set replica_set_of(const struct node *node, slot_id slot)
{
    const struct members *table = &node->membership->table;
    return slot < table->replica_sets_count ? table->replica_sets[slot] : (struct members_replica_set){0};
}

struct members_replica_set members_voters(const struct group *group)
{
    if (!atomic_load(&group->holds) && group->role != RAFT_LEADER)
        return group->reported_voters;

    struct raft_status status;
    raft_status(group->raft, &status);
    struct members_replica_set ret = {.count = status.config.voters_count};
    memcpy(ret.ids, status.config.voters, sizeof(ret.ids));
    return ret;
}

/* Whether `row` is the old or the new member of an unfinished replacement under one name, and the replica set lists
 * either of the two. Only during such a replacement do several live members have the same name (replace.c). */
static bool replica_set_lists_replacement(const struct members *table, const struct members_row *row,
                                          const struct members_replica_set *replica_set)
{
    uint32_t same_name_count = 0;
    bool is_placed = false;
    for (uint32_t i = 0; i < table->rows_count; i++) {
        const struct members_row *other = &table->rows[i];
        if (members_is_live(other) && strcmp(other->name, row->name) == 0) {
            same_name_count++;
            is_placed |= members_has(replica_set, other->id);
        }
    }
    return same_name_count > 1 && is_placed;
}

bool members_may_be_former_replica(const struct group *group, node_id id)
{
    /* The table does not record who held a slot in the past. So once there has been any operation, every node counts as
     * a possible former replica, except one that can still get the slot back. */
    bool may_have_moved = group->node->membership->table.operation.state != MEMBERS_OPERATION_NONE;
    return may_have_moved && !members_may_return(group, id);
}

/* Whether node `id` held the slot before the operation, and the operation moves the slot. */
static bool held_before_move(const struct members_operation *operation, slot_id slot, node_id id)
{
    for (uint32_t i = 0; i < operation->moves_count; i++)
        if (operation->moves[i].slot == slot)
            return members_has(&operation->moves[i].from, id);
    return false;
}

bool members_may_return(const struct group *group, node_id id)
{
    const struct members *table = &group->node->membership->table;
    const struct members_operation *operation = &table->operation;
    const struct members_row *row = members_find(table, id);
    if (!members_is_live(row))
        return false;

    /* The member is being removed. If an operator cancels that, the slot moves back to the member. */
    if (row->state == MEMBERS_LEAVING && held_before_move(operation, group->slot, id))
        return true;

    /* The member is being replaced under its name, or replaces another. The slot can still end up with either one. */
    if (replica_set_lists_replacement(table, row, &group->replica_set))
        return true;

    /* A cancelled operation may be moving the slot back to the member. */
    return operation->state == MEMBERS_OPERATION_CANCELLED && members_has(&group->replica_set, id);
}

/* Whether the member table wants this node to hold the slot. Always true for the initial table (revision 0), so that
 * the slot's Raft configuration alone decides. */
static bool is_assigned_here(const struct group *group)
{
    const struct members *table = &group->node->membership->table;
    node_id self = group->node->options.id;
    if (table->revision == 0)
        return true;
    return members_has(&group->replica_set, self);
}

void members_config_changed(struct group *group)
{
    struct node *node = group->node;
    struct raft_status status;
    raft_status(group->raft, &status);
    const struct raft_config *config = &status.config;
    node_id self = node->options.id;
    bool is_in_config = wire_ids_have(config->voters, config->voters_count, self) ||
                        wire_ids_have(config->voters_old, config->voters_old_count, self) ||
                        wire_ids_have(config->learners, config->learners_count, self);

    /* The table is a plan. It says where the slot is only if nothing is moving. */
    group->replica_set = replica_set_of(node, group->slot);
    if (!members_is_blank(node) && !members_may_move(&node->membership->table))
        group->reported_voters = group->replica_set;

    /* When the leader removes this node from the slot, this node may never receive the log entry that says so.
     * is_in_config then stays true for ever. So also require that the member table assigns the slot to this node. */
    bool holds = is_in_config && is_assigned_here(group) && !replica_is_removed(group);
    holds &= !node->membership->is_removal_confirmed; /* its table may be from before the removal */
    if (holds != atomic_load(&group->holds)) {
        atomic_store(&group->holds, holds);
        group_mark_stats_stale(group);
    }

    /* A replica that has left the slot gets no more entries. Clients' reads that wait for it to catch up must be
     * answered by another node. A leader still advances its own log, so its reads stay. */
    if (!holds && group->role != RAFT_LEADER)
        read_redirect_all(group);
}

static bool are_same_ids(const node_id *a, uint8_t a_count, const node_id *b, uint8_t b_count)
{
    return a_count == b_count && memcmp(a, b, a_count * sizeof(node_id)) == 0;
}

bool table_slot_is_settled(const struct group *group)
{
    const struct node *node = group->node;
    struct raft_status status;
    raft_status(group->raft, &status);
    const struct raft_config *config = &status.config;
    bool is_joint = config->voters_old_count > 0; /* between the old voters and the new ones */
    bool is_changing = status.config_pending || is_joint;
    if (is_changing || config->learners_count > 0)
        return false;

    struct members_replica_set replica_set = replica_set_of(node, group->slot);
    return are_same_ids(config->voters, config->voters_count, replica_set.ids, replica_set.count);
}
