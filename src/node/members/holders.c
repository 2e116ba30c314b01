/* SPDX-License-Identifier: Apache-2.0 */
/* Compares the nodes that should hold a slot with those that do. The member table gives the slot's *place*, which are
 * its voters, and the learners of all slots. The slot's Raft configuration says which nodes hold it now. */
#include <string.h>

#include "node/calls/calls.h"
#include "node/members/state.h"
#include "wire/config.h"

static struct members_place place_of(const struct node *node, slot_id slot)
{
    const struct members *table = &node->membership->table;
    return slot < table->places_count ? table->places[slot] : (struct members_place){0};
}

uint8_t table_learners(const struct node *node, node_id *ids)
{
    const struct members *table = &node->membership->table;
    uint8_t count = 0;
    for (uint32_t i = 0; i < table->rows_count && count < RAFT_MEMBERS_MAX; i++) {
        const struct members_row *row = &table->rows[i];
        if (row->learner && row->state == MEMBERS_ACTIVE)
            ids[count++] = row->id;
    }
    return count;
}

/* Whether several members that are not removed have the row's name, and one of them is among the slot's nodes (`place`)
 * or is a learner of all slots. */
static bool shares_place(const struct members *table, const struct members_row *row, const struct members_place *place)
{
    uint32_t count = 0;
    bool is_placed = false;
    for (uint32_t i = 0; i < table->rows_count; i++) {
        const struct members_row *one = &table->rows[i];
        if (members_is_live(one) && strcmp(one->name, row->name) == 0) {
            count++;
            is_placed |= one->learner || members_has(place, one->id);
        }
    }
    return count > 1 && is_placed;
}

bool members_may_be_former_replica(const struct group *group, node_id id)
{
    return group->node->membership->table.operation.state != MEMBERS_OPERATION_NONE && !members_may_return(group, id);
}

bool members_may_return(const struct group *group, node_id id)
{
    const struct members *table = &group->node->membership->table;
    const struct members_operation *operation = &table->operation;
    const struct members_row *row = members_find(table, id);
    if (!members_is_live(row))
        return false;
    for (uint32_t i = 0; i < operation->moves_count && row->state == MEMBERS_LEAVING; i++)
        if (operation->moves[i].slot == group->slot && members_has(&operation->moves[i].from, id))
            return true;
    return shares_place(table, row, &group->place) ||
           (operation->state == MEMBERS_OPERATION_CANCELLED && members_has(&group->place, id));
}

void members_config_changed(struct group *group)
{
    struct node *node = group->node;
    struct raft_status status;
    raft_status(group->raft, &status);
    const struct raft_config *config = &status.config;
    const struct members *table = &node->membership->table;
    node_id self = node->options.id;
    bool is_member = wire_ids_have(config->voters, config->voters_count, self) ||
                     wire_ids_have(config->voters_old, config->voters_old_count, self) ||
                     wire_ids_have(config->learners, config->learners_count, self);
    group->place = place_of(node, group->slot);
    const struct members_row *row = members_find(table, self);
    bool is_learner = row != NULL && row->learner && row->state == MEMBERS_ACTIVE;
    bool is_wanted = members_has(&group->place, self) || is_learner || table->revision == 0;
    /* The configuration alone is not enough: a replica that was removed from it may never receive the entry with the
     * new configuration. */
    bool holds = is_member && is_wanted && !replica_is_removed(group);
    if (holds != atomic_load(&group->holds)) {
        atomic_store(&group->holds, holds);
        group_touch(group);
    }
    if (!holds && group->role != RAFT_LEADER)
        read_leave(group);
}

/* Returns false while a running change of the members adds a learner that has not caught up in this slot. After the
 * change, a learner that is down does not keep the slot from counting as settled (table_is_settled). */
static bool new_learner_is_ready(const struct group *group, const struct raft_status *status)
{
    const struct node *node = group->node;
    const struct members *table = &node->membership->table;
    const struct members_operation *operation = &table->operation;
    const struct members_row *row = members_find(table, operation->node);
    if (operation->state != MEMBERS_OPERATION_RUNNING || operation->what != NODE_MEMBER_ADD || row == NULL ||
        !row->learner) {
        return true;
    }
    for (uint32_t i = 0; i < status->peers_count; i++) {
        const struct raft_progress_status *peer = &status->peers[i];
        if (peer->peer == row->id)
            return peer_is_complete(group, status, peer);
    }
    return false;
}

bool table_is_settled(const struct group *group)
{
    const struct node *node = group->node;
    struct raft_status status;
    raft_status(group->raft, &status);
    const struct raft_config *config = &status.config;
    struct members_place place = place_of(node, group->slot);
    node_id learners[RAFT_MEMBERS_MAX];
    uint8_t count = table_learners(node, learners);
    return !status.config_pending && config->voters_old_count == 0 && new_learner_is_ready(group, &status) &&
           config->voters_count == place.count &&
           memcmp(config->voters, place.ids, place.count * sizeof(node_id)) == 0 && config->learners_count == count &&
           memcmp(config->learners, learners, count * sizeof(node_id)) == 0;
}
