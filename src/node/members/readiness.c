/* SPDX-License-Identifier: Apache-2.0 */
/* Decides whether this node reports itself as ready at /readyz. A ready node knows the leaders and has up-to-date
 * replicas, so it can serve clients, and a rolling update may stop the next node. A problem that affects all nodes
 * alike, such as an election, makes no node unready, because no other node would serve clients better. The decision
 * uses only this node's own state.
 *
 * The measure for a replica is its age (raft_status.stale_ticks): the time since it last had applied all committed
 * entries. Unlike a number of entries, the age does not grow with the load. It does grow while the replica has no
 * leader, because this node cannot tell whether the others have stopped or continue without it. */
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

/* Returns whether this node is *superseded*: it runs with the old data directory of a member that a successor
 * (replace.c) has replaced. If so, tells the operator in the response to /readyz. */
static bool report_if_superseded(struct node *node)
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

    /* Other files set the text for /readyz too, so clear it only if this function has set it. */
    if (is_superseded || node->membership->has_superseded_notice)
        members_set_notice(node, text);
    node->membership->has_superseded_notice = is_superseded;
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

/* Whether the slot is unavailable on all nodes, because no majority of its voters is up. Returns false if this node
 * is cut off from most of the cluster: the voters may then only seem to be down. */
static bool slot_lacks_majority(const struct group *group)
{
    struct members_replica_set voters = members_voters(group);
    return !change_has_majority_up(group->node, &voters) && !is_cut_off(group->node);
}

/* Returns true if this node knows no leader of the slot, although other nodes may know one. This node is then unready,
 * because the others would serve clients better. Also updates leader_known_ms, the last time at which this node knew a
 * leader. */
static bool may_have_missed_leader(struct group *group)
{
    const struct node *node = group->node;
    struct slot_membership *slot = membership_of(group);

    /* A replica learns the leader from Raft. A node without a replica depends on the leader of slot 0, which
     * announces the leaders of all slots (reported_leader). */
    bool knows_leader = group->holds ? group->leader != 0 : node_peer_is_up(node, group->reported_leader);
    if (knows_leader) {
        slot->leader_known_ms = node->now_ms;
        return false;
    }

    /* If this node has known no leader since its start, or is cut off from most nodes, the others may well have one. */
    if (slot->leader_known_ms == 0 || is_cut_off(node))
        return true;

    /* An election may still be running, which affects all nodes alike. */
    if (node->now_ms - slot->leader_known_ms <= ELECTION_TICKS * node->options.tick_ms)
        return false;

    /* If most voters are up, they have probably elected a leader. Otherwise there is none to miss. */
    if (group->holds)
        return !slot_lacks_majority(group);

    /* The remaining cases are for a node without a replica. */
    if (group->reported_leader == 0)
        return false; /* all nodes were told that the slot has no leader */

    /* This node does not reach the announced leader, and may have missed the announcement of a new one. But if slot
     * 0 has no majority, there are no announcements, and so none to miss. */
    return !slot_lacks_majority(&node->groups[0]);
}

/* Whether this node's replica of the slot must be up to date before the node is ready. That is always so for a slot
 * that the node holds. From the node's start until it has first caught up, it is also so for a slot that is moving to
 * or from this node. */
static bool is_needed_here(const struct group *group)
{
    const struct node *node = group->node;
    if (group->holds)
        return true;
    if (node->membership->has_ever_caught_up)
        return false;

    /* This node is still catching up after its start. The slot may have been moving while the node was down, so the
     * other voters may count on this replica although group->holds is false. One case is a slot that is moving here. */
    bool is_placed = members_has(&group->replica_set, node->options.id);

    /* The other case is a slot that is moving away. This node may be needed as a voter until the leader confirms that
     * the replica can be removed (remove_replica.c). An empty replica has nothing to remove and never gets that
     * confirmation, so counting it would keep the node unready for ever. */
    bool votes = raft_is_voter(group->raft, node->options.id);
    bool is_empty = group->last.index == 0;
    bool is_move_confirmed = replica_is_leaving(group) || replica_is_removed(group);
    bool may_still_be_voter = votes && !is_empty && !is_move_confirmed;
    return is_placed || may_still_be_voter;
}

/* Whether the slot keeps this node from being ready, because its replica here is missing, incomplete or older than
 * max_age_ticks. */
static bool is_behind(const struct group *group, uint64_t max_age_ticks)
{
    const struct node *node = group->node;
    bool has_ever_caught_up = node->membership->has_ever_caught_up; /* at any time since this node started */

    /* The slot is assigned to this node, but this node is not one of its voters yet.
     * - Normally this node stays ready. When a node is removed, its slots move to all other nodes, and those must not
     *   all become unready at once.
     * - Just after a start, this node's list of voters may be outdated, and the slot may already need this node's vote.
     *   So the slot counts as behind until this node has caught up once. */
    bool is_moving_here =
        members_has(&group->replica_set, node->options.id) && !raft_is_voter(group->raft, node->options.id);
    if (is_moving_here)
        return !has_ever_caught_up;

    /* The only voter of a slot cannot be behind another one. */
    if (!is_needed_here(group) || group_is_only_voter(group))
        return false;

    /* The replica is damaged or incomplete. */
    struct raft_status status;
    raft_status(group->raft, &status);
    if (group->state != REPLICA_NORMAL || status.amnesia || status.installing)
        return true;

    /* While most voters of the slot are down, nothing is committed, and the replicas age on all nodes alike. So ignore
     * the age then, but only if this node has caught up since its start. Otherwise this node may still lack entries
     * that were committed while it was down. */
    bool is_old_on_all_nodes = has_ever_caught_up && slot_lacks_majority(group);
    return status.stale_ticks > max_age_ticks && !is_old_on_all_nodes;
}

struct node_readiness members_readiness(struct node *node)
{
    struct membership *membership = node->membership;

    uint64_t max_age_ticks = membership->is_up_to_date ? STALE_TICKS : FRESH_TICKS;

    /* is_joining stands for any node that is not a full member. That includes a superseded node. */
    struct node_readiness ret = {.is_joining = report_if_superseded(node) || is_joining(node)};
    for (slot_id slot = 0; slot < node->groups_count; slot++) {
        ret.slots_unled += may_have_missed_leader(&node->groups[slot]);
        if (is_behind(&node->groups[slot], max_age_ticks)) {
            if (ret.slots_behind == 0)
                ret.first_behind = slot;
            ret.slots_behind++;
        }
    }

    membership->is_up_to_date = !ret.is_joining && ret.slots_behind == 0;
    membership->has_ever_caught_up |= membership->is_up_to_date;
    return ret;
}
