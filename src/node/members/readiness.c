/* SPDX-License-Identifier: Apache-2.0 */
/* Whether this node's replicas are up to date, so that a rolling update may stop the next node. The node decides this
 * from its own state, without a request to another one.
 *
 * The measure is the age of a replica: the time since it had applied everything that was committed. Unlike a number of
 * entries, it does not grow with the load. It does grow without a leader, because this node cannot tell whether the
 * others have stopped or continue without it. */
#include <stdio.h>

#include "node/members/state.h"
#include "wire/config.h"

/* A node is up to date from the first age on, and behind from the second, which is longer than several elections. */
enum { FRESH_TICKS = 30, STALE_TICKS = 150 };

static bool is_joining(const struct node *node)
{
    const struct members *table = &node->membership->table;
    bool ret = members_is_blank(node) || !members_is_live(members_find(table, node->options.id)) ||
               operation_is_adding(table, node->options.id);
    return ret && !MUTANT(ready_while_joining);
}

/* Whether the slots of this node's name belong to another data directory. They lack a replica while this one runs. */
static bool follow_successor(struct node *node)
{
    const struct members *table = &node->membership->table;
    const struct members_row *successor = table_find_successor(table, members_find(table, node->options.id));
    bool is_superseded = successor != NULL && !MUTANT(ready_while_replaced);
    char text[NODE_NOTICE_MAX_BYTES] = "";
    if (is_superseded) {
        (void)snprintf(text, sizeof(text),
                       "this data directory is being replaced by that of node %u, which has the same name: start "
                       "this node with that one, or cancel the job",
                       (unsigned)successor->id);
    }
    if (is_superseded || node->membership->is_superseded)
        members_notice(node, text);
    node->membership->is_superseded = is_superseded;
    return is_superseded;
}

/* Whether most voters of the slot are down, while this node reaches most of the cluster. Then it is not cut off, and
 * the slot must not take the nodes of all other slots out of service. */
static bool has_stopped(const struct node *node, const struct raft_config *config)
{
    uint32_t voters = 0, nodes = 0;
    for (uint32_t i = 0; i < node->peers_count; i++) {
        node_id id = node->peers[i].member.id;
        bool is_up = node_peer_is_up(node, id);
        nodes += is_up;
        voters += is_up && wire_ids_have(config->voters, config->voters_count, id);
    }
    return voters <= config->voters_count / 2u && nodes > node->peers_count / 2;
}

/* After a start, this node may have a vote that it does not know of, so it waits for all slots that it has or gets.
 * Later, a slot that moves here counts only when it votes: the removal of one node moves slots to all others. */
static bool is_behind(const struct group *group, uint64_t max_ticks)
{
    const struct node *node = group->node;
    bool has_arrived = node->membership->has_arrived;
    bool votes = raft_is_voter(group->raft, node->options.id);
    bool is_placed = members_has(&group->place, node->options.id);
    if (is_placed && !votes)
        return !has_arrived && !MUTANT(ready_while_joining);
    /* Until the leader confirms the move. It is not asked about an empty replica. */
    bool is_moving_away = votes && group->last.index > 0 && !replica_is_leaving(group) && !replica_is_removed(group);
    if (group_is_only_voter(group) || !(group->holds || (!has_arrived && (is_placed || is_moving_away))))
        return false;
    struct raft_status status;
    raft_status(group->raft, &status);
    if (group->state != REPLICA_NORMAL || status.amnesia || status.installing)
        return !MUTANT(ready_while_behind);
    return status.stale_ticks > max_ticks && !(has_arrived && has_stopped(node, &status.config)) &&
           !MUTANT(ready_while_behind);
}

struct node_readiness members_readiness(struct node *node)
{
    struct membership *membership = node->membership;
    uint64_t max_ticks = membership->is_up_to_date ? STALE_TICKS : FRESH_TICKS;
    struct node_readiness ret = {.is_joining = follow_successor(node) || is_joining(node)};
    for (slot_id slot = 0; slot < node->groups_count; slot++)
        if (is_behind(&node->groups[slot], max_ticks) && ret.slots_behind++ == 0)
            ret.first_behind = slot;
    membership->is_up_to_date = !ret.is_joining && ret.slots_behind == 0;
    membership->has_arrived |= membership->is_up_to_date;
    return ret;
}
