/* SPDX-License-Identifier: Apache-2.0 */
/* Decides whether this node is ready. A node is ready if no other node would serve better: it knows the leaders, and
 * its replicas are up to date, so that a rolling update may stop the next node. An election, or a slot without a
 * majority, affects all nodes alike, and so makes no node unready. The node uses only its own state, and sends no
 * request.
 *
 * The measure for a replica is its age: the time since it last had applied all committed entries. Unlike a number of
 * entries, the age does not grow with the load. It does grow while the replica has no leader, because this node
 * cannot tell whether the others have stopped or continue without it. */
#include <stdio.h>

#include "node/members/state.h"

/* A node becomes up to date when no replica is older than FRESH_TICKS, and stays so until one is older than
 * STALE_TICKS. STALE_TICKS is longer than several elections. */
enum { FRESH_TICKS = 30, STALE_TICKS = 150 };
enum { ELECTION_TICKS = 60 }; /* time allowed to notice the loss of a leader, elect the next one, and announce it */

/* Whether this node is no member yet, or the operation that adds it is still running. */
static bool is_joining(const struct node *node)
{
    const struct members *table = &node->membership->table;
    bool is_member = !members_is_blank(node) && members_is_live(members_find(table, node->options.id));
    return !is_member || operation_is_adding(table, node->options.id);
}

/* Returns whether another member with this node's name is replacing this one, and updates the notice for /readyz.
 * The two members cannot run at the same time, so the successor's slots lack a replica while this node runs. */
static bool follow_successor(struct node *node)
{
    const struct members *table = &node->membership->table;
    const struct members_row *successor = table_find_successor(table, members_find(table, node->options.id));
    bool is_superseded = successor != NULL;
    char text[NODE_NOTICE_MAX_BYTES] = "";
    if (is_superseded) {
        (void)snprintf(text, sizeof(text),
                       "this data directory is being replaced by that of node %u, which has the same name: start "
                       "this node with that one, or cancel the job",
                       (unsigned)successor->id);
    }

    /* Other files set the notice too, so clear it only if this function has set it. */
    if (is_superseded || node->membership->is_superseded)
        members_notice(node, text);
    node->membership->is_superseded = is_superseded;
    return is_superseded;
}

/* Whether this node reaches no majority of the cluster's nodes, itself included. */
static bool is_cut_off(const struct node *node)
{
    uint32_t up = 0;
    for (uint32_t i = 0; i < node->peers_count; i++)
        up += node_peer_is_up(node, node->peers[i].member.id);
    return up <= node->peers_count / 2;
}

/* Whether most voters of the slot are down, although this node reaches most of the cluster. In that case no node serves
 * the slot. */
static bool has_stopped(const struct group *group)
{
    struct raft_status status;
    raft_status(group->raft, &status);
    const node_id *voters = group->holds ? status.config.voters : group->place.ids;
    uint32_t count = group->holds ? status.config.voters_count : group->place.count;

    uint32_t up = 0;
    for (uint32_t i = 0; i < count; i++)
        up += node_peer_is_up(group->node, voters[i]);
    return up <= count / 2 && !is_cut_off(group->node);
}

/* Whether this node knows no leader of the slot, while another node may know one. */
static bool lacks_leader(struct group *group)
{
    const struct node *node = group->node;
    struct slot_membership *slot = membership_of(group);
    bool knows_leader = group->holds ? group->leader != 0 : node_peer_is_up(node, group->reported_leader);
    if (knows_leader) {
        slot->led_ms = node->now_ms;
        return false;
    }

    /* This node has never known a leader, or cannot tell what the others know. */
    if (slot->led_ms == 0 || is_cut_off(node))
        return true;

    /* An election affects all nodes alike. */
    if (node->now_ms - slot->led_ms <= ELECTION_TICKS * node->options.tick_ms)
        return false;

    /* If most voters are down, no other node knows a leader either. */
    if (group->holds)
        return !has_stopped(group);

    /* Without a replica, a node knows what the leader of slot 0 has announced. */
    return group->reported_leader != 0 && !has_stopped(&node->groups[0]);
}

/* Whether the slot keeps this node from being ready. Until the node has been ready once, every slot that it holds or
 * is assigned counts, because it may be a voter without knowing it yet. Afterwards, a slot that is moving here
 * counts only once this node votes in it. Otherwise removing one node would make all others unready. */
static bool is_behind(const struct group *group, uint64_t max_ticks)
{
    const struct node *node = group->node;
    bool was_up_to_date = node->membership->was_up_to_date;
    bool votes = raft_is_voter(group->raft, node->options.id);
    bool is_placed = members_has(&group->place, node->options.id);
    if (is_placed && !votes)
        return !was_up_to_date;

    /* A replica that is moving away counts until the leader confirms the move (remove_replica.c). An empty replica does
     * not count, because no such confirmation is ever requested for it. */
    bool is_moving_away = votes && group->last.index > 0 && !replica_is_leaving(group) && !replica_is_removed(group);
    bool may_be_needed = !was_up_to_date && (is_placed || is_moving_away);
    bool counts = group->holds || may_be_needed;
    if (!counts || group_is_only_voter(group))
        return false;

    struct raft_status status;
    raft_status(group->raft, &status);
    if (group->state != REPLICA_NORMAL || status.amnesia || status.installing)
        return true;

    /* No replica of a stopped slot is more recent than this one. */
    bool is_like_others = was_up_to_date && has_stopped(group);
    return status.stale_ticks > max_ticks && !is_like_others;
}

struct node_readiness members_readiness(struct node *node)
{
    struct membership *membership = node->membership;

    /* The two limits keep the result from changing back and forth. */
    uint64_t max_ticks = membership->is_up_to_date ? STALE_TICKS : FRESH_TICKS;
    struct node_readiness ret = {.is_joining = follow_successor(node) || is_joining(node)};
    for (slot_id slot = 0; slot < node->groups_count; slot++) {
        ret.slots_unled += lacks_leader(&node->groups[slot]);
        if (is_behind(&node->groups[slot], max_ticks)) {
            if (ret.slots_behind == 0)
                ret.first_behind = slot;
            ret.slots_behind++;
        }
    }

    membership->is_up_to_date = !ret.is_joining && ret.slots_behind == 0;
    membership->was_up_to_date |= membership->is_up_to_date;
    return ret;
}
