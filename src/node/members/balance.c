/* SPDX-License-Identifier: Apache-2.0 */
/* Spreads the leaders of all slots evenly over the nodes. balance_plan computes the moves, and has two callers:
 *
 *   - balance_each_second: each second, a node transfers a few of the slots that it leads
 *   - node_plan_leaders: an operator asks for a plan for all slots
 *
 * The leadership of a slot moves only to a node that leads at least two slots fewer, so no move is ever reversed.
 *
 * A node transfers slots only to peers that can lead at once: they are well, have been up for a while, are near the
 * end of the log, and have free disk space. Such a peer can still lose its election, for example because it cannot reach a
 * majority, and the slot accepts no writes meanwhile. After such a failure the peer is offered only one slot, after
 * a delay that doubles each time.
 *
 * The planning functions identify a node by its index in plan->nodes. */
#include "node/members/balance.h"

#include "node/disk/space.h"
#include "node/health/health.h"
#include "node/limits.h"
#include "node/members/state.h"
#include "sys/log.h"

enum {
    MOVES_MAX = 4,        /* leadership transfers that this node starts per second */
    LAG_MAX = 64,         /* a peer that lacks more entries is not offered the slot */
    UP_MS = 3000,         /* a peer must be up for this long before it is offered a slot */
    RETRY_MS = 20000,     /* the first delay after a failed transfer */
    RETRY_MAX_MS = 600000 /* the longest delay */
};

/* ---- the plan: no side effects --------------------------------------------------------------- */

/* Returns the index in plan->nodes of the slot's candidate that has capacity left, and would lead the fewest slots
 * after the moves planned so far. Returns BALANCE_NO_NODE if there is none. */
static uint8_t find_candidate(const struct balance_slot *slot, const uint32_t *capacity,
                              const struct node_leader_plan *plan)
{
    uint8_t best = BALANCE_NO_NODE;
    for (uint8_t i = 0; i < slot->candidates_count; i++) {
        uint8_t node = slot->candidates[i];
        if (capacity[node] == 0)
            continue;
        if (best == BALANCE_NO_NODE || plan->nodes[node].after < plan->nodes[best].after)
            best = node;
    }
    return best;
}

void balance_plan(struct balance_slot *slots, uint32_t slots_count, uint32_t *capacity, uint32_t moves_max,
                  struct node_leader_plan *plan)
{
    while (plan->moves_count < moves_max) {
        /* Find the move with the greatest gain: how many more slots the old leader leads than the new one. The gain
         * must exceed 1. For nodes that lead 5 and 3 slots, a move gives 4 and 4; for 4 and 3, it would only swap. */
        uint32_t best_slot = 0, best_gain = 0;
        uint8_t best_to = BALANCE_NO_NODE;
        for (uint32_t i = 0; i < slots_count; i++) {
            if (slots[i].leader == BALANCE_NO_NODE)
                continue;
            uint8_t to = find_candidate(&slots[i], capacity, plan);
            uint32_t leader_slots_count = plan->nodes[slots[i].leader].after;
            if (to == BALANCE_NO_NODE || leader_slots_count <= plan->nodes[to].after + 1)
                continue;

            /* Without the term, the first few slots would take all moves, and keep interrupting the same clients. */
            uint32_t gain = leader_slots_count - plan->nodes[to].after;
            if (gain > best_gain || (gain == best_gain && slots[i].term < slots[best_slot].term)) {
                best_slot = i;
                best_to = to;
                best_gain = gain;
            }
        }
        if (best_to == BALANCE_NO_NODE)
            return;

        struct node_leader_count *from = &plan->nodes[slots[best_slot].leader];
        struct node_leader_count *to = &plan->nodes[best_to];
        assert(from->after >= to->after + 2);
        assert(capacity[best_to] > 0);
        plan->moves[plan->moves_count++] =
            (struct node_leader_move){.slot = best_slot, .from = from->node, .to = to->node};
        from->after--;
        to->after++;
        capacity[best_to]--;
        slots[best_slot].leader = BALANCE_NO_NODE; /* later rounds skip the slot, so it moves only once */
    }
}

static uint8_t find_node_index(const struct node_leader_plan *plan, node_id id)
{
    for (uint32_t i = 0; i < plan->nodes_count; i++)
        if (plan->nodes[i].node == id)
            return (uint8_t)i;
    return BALANCE_NO_NODE;
}

static void count_slot_for(uint8_t node, struct node_leader_plan *plan)
{
    if (node != BALANCE_NO_NODE) {
        plan->nodes[node].before++;
        plan->nodes[node].after++;
    }
}

/* Sets the slot's leader, and counts the slot for that node in the plan. The plan must already list all nodes. */
static void set_and_count_leader(struct balance_slot *slot, node_id leader, struct node_leader_plan *plan)
{
    slot->leader = find_node_index(plan, leader);
    count_slot_for(slot->leader, plan);
}

static void add_candidate(struct balance_slot *slot, uint8_t node)
{
    if (node != BALANCE_NO_NODE && slot->candidates_count < ARRAY_LEN(slot->candidates))
        slot->candidates[slot->candidates_count++] = node;
}

void balance_add_slot(struct balance_slot *slot, const struct node_slot *view, struct node_leader_plan *plan)
{
    slot->term = view->term;
    set_and_count_leader(slot, view->leader, plan);
    for (uint32_t i = 0; i < view->voters_count; i++)
        add_candidate(slot, find_node_index(plan, view->voters[i]));
}

/* ---- automatic balancing: loop --------------------------------------------------------------- */

static bool is_backoff_over(const struct node *node, const struct peer_notes *notes)
{
    return notes->transfer_failed_ms == 0 || node->now_ms - notes->transfer_failed_ms >= notes->transfer_backoff_ms;
}

/* Records that a leadership transfer to the peer has failed, and doubles the delay before the next attempt. */
static void back_off_after_failure(const struct node *node, struct peer_notes *notes)
{
    /* A failure during the delay comes from a transfer that was started before it. That does not double it again. */
    if (is_backoff_over(node, notes)) {
        uint64_t wait_ms = MAX(2 * notes->transfer_backoff_ms, RETRY_MS);
        notes->transfer_backoff_ms = MIN(wait_ms, RETRY_MAX_MS);
    }
    notes->transfer_failed_ms = node->now_ms;
}

/* Finds out how the transfers that this node has started have ended, so that a peer that fails to take over is not
 * offered another slot at once. slot->handed_to is the target of a slot's transfer, or 0 if there is none. */
static void check_transfer_results(struct node *node)
{
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct group *group = &node->groups[i];
        struct slot_membership *slot = membership_of(group);
        struct raft_status status;
        if (slot->handed_to == 0)
            continue;

        raft_status(group->raft, &status);

        /* The result is not known yet if this node still leads and Raft is still transferring, or if this node has
         * stepped down and its replica has not heard from the next leader. */
        bool awaits_leader = group->leader == 0 && atomic_load(&group->holds);
        bool is_in_progress = group->role == RAFT_LEADER ? status.transferring : awaits_leader;
        if (is_in_progress)
            continue;

        /* If this node still leads, the peer has failed to take over. If the peer leads, its earlier failures are
         * forgotten. If a third node leads, nothing is recorded. */
        const struct peer *peer = node_find_peer(node, slot->handed_to);
        if (peer != NULL) {
            struct peer_notes *notes = notes_of(node, peer);
            if (group->role == RAFT_LEADER)
                back_off_after_failure(node, notes);
            else if (group->leader == slot->handed_to)
                notes->transfer_failed_ms = notes->transfer_backoff_ms = 0;
        }
        slot->handed_to = 0;
    }
}

/* Whether data from the peer has arrived for UP_MS without a break, and still does. */
static bool is_steadily_up(const struct node *node, const struct peer *peer)
{
    return node_peer_is_up(node, peer->member.id) && peer->contact_ms - peer->up_ms >= UP_MS;
}

/* Returns how many slots may be transferred to the peer now. */
static uint32_t capacity_of(const struct node *node, const struct peer *peer)
{
    const struct peer_notes *notes = notes_of(node, peer);
    if (peer->member.id == node->options.id || !table_may_lead(node, peer->member.id))
        return 0;
    if (!is_steadily_up(node, peer) || !health_is_well(node, peer->member.id) || !is_backoff_over(node, notes))
        return 0;

    /* A transfer that ends too late leaves the slot without a leader, which is worse than an uneven spread. */
    if (!health_can_transfer(node, peer))
        return 0;

    /* If the last transfer to the peer has failed, it gets one slot as a trial. Otherwise there is no limit. */
    return notes->transfer_backoff_ms != 0 ? 1 : UINT32_MAX;
}

/* Whether this leader is sending a copy of the slot. Another leader would have to begin it again. */
static bool is_sending_copy(const struct raft_status *status)
{
    for (uint32_t i = 0; i < status->peers_count; i++)
        if (status->peers[i].state == RAFT_PROGRESS_FULL && status->peers[i].active)
            return true;
    return false;
}

/* Adds the peers that could lead the slot at once to its candidates. If the disk of a peer is nearly full, sets its
 * capacity to 0: balance_plan then gives that peer no slot, even where it is a candidate. This node must lead the
 * slot. */
static void add_candidates(const struct group *group, const struct node_leader_plan *plan, struct balance_slot *slot,
                           uint32_t *capacity)
{
    uint32_t low_mb = space_low_mb(&group->node->options);
    struct raft_status status;
    raft_status(group->raft, &status);

    slot->term = status.term;

    /* No transfer should start during another one, or during a change of the Raft configuration. */
    bool is_busy = status.transferring || status.config_pending || is_sending_copy(&status);
    for (uint32_t i = 0; i < status.peers_count; i++) {
        const struct raft_progress_status *peer = &status.peers[i];
        uint8_t node_index = find_node_index(plan, peer->peer);
        bool is_disk_low = peer->has_reported_disk && peer->disk_free_mb < low_mb;
        if (node_index != BALANCE_NO_NODE && is_disk_low)
            capacity[node_index] = 0;

        /* The peer must be answering and receiving entries normally, and may lack at most LAG_MAX of them. */
        bool is_up_to_date =
            peer->active && peer->state == RAFT_REPLICATE && peer->match + LAG_MAX >= status.last.index;
        if (!is_busy && is_up_to_date && peer->may_lead)
            add_candidate(slot, node_index);
    }
}

bool balance_may_hand_over_to(const struct node *node, node_id id)
{
    const struct peer *peer = node_find_peer(node, id);
    return peer != NULL && is_backoff_over(node, notes_of(node, peer));
}

bool balance_hand_over(struct group *group, node_id to)
{
    assert(group->role == RAFT_LEADER);
    if (raft_transfer(group->raft, to) != OK)
        return false; /* the callers try again in a second */

    membership_of(group)->handed_to = to;
    group_mark_dirty(group);
    return true;
}

static void start_move(struct node *node, const struct node_leader_move *move)
{
    if (!balance_hand_over(&node->groups[move->slot], move->to))
        return;
    log_info("node", "handing over a slot to spread leaders evenly", "slot=%" PRIu32 " peer=%" PRIu64, move->slot,
             move->to);
}

/* Whether a peer that has capacity left leads at least two slots fewer than this node. */
static bool leads_too_many(const struct node *node, const struct node_leader_plan *plan, const uint32_t *capacity)
{
    uint8_t self = find_node_index(plan, node->options.id);
    if (self == BALANCE_NO_NODE)
        return false;

    for (uint32_t i = 0; i < plan->nodes_count; i++)
        if (capacity[i] > 0 && plan->nodes[self].before > plan->nodes[i].before + 1)
            return true;
    return false;
}

/* Counts a slot whose leader is unknown here for each other voter. The slot may well have a leader whose reports and
 * heartbeats are late, as on a full link, or it is about to get one. So no peer seems to lead fewer slots than it does,
 * and a move that this node plans is right whoever leads. */
static void count_for_other_voters(const struct group *group, struct node_leader_plan *plan)
{
    struct members_replica_set voters = members_voters(group);
    for (uint8_t i = 0; i < voters.count; i++)
        if (voters.ids[i] != group->node->options.id)
            count_slot_for(find_node_index(plan, voters.ids[i]), plan);
}

/* Sets the leader of each of `slots`, and counts in the plan how many slots each node leads. Returns false if the
 * counts are not reliable yet. */
static bool count_leaders(const struct node *node, struct balance_slot *slots, struct node_leader_plan *plan)
{
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct group *group = &node->groups[i];
        bool has_replica = atomic_load(&group->holds);

        /* Without a replica of the slot, this node learns the leader only from announcements. They end while slot 0
         * has no leader, and nodes that count from different pictures would undo each other's moves. */
        if (!has_replica && !announce_is_fresh(node))
            return false;

        node_id leader = has_replica ? group->leader : group->reported_leader;
        set_and_count_leader(&slots[i], leader, plan);
        if (leader == 0)
            count_for_other_voters(group, plan);
    }
    return true;
}

void balance_each_second(struct node *node)
{
    check_transfer_results(node);

    /* A node that is not well, or low on space, hands its slots over by other rules. */
    if (!node->options.balance || !health_is_well(node, node->options.id) || space_is_low(node))
        return;

    struct node_leader_move moves[MOVES_MAX];
    struct node_leader_plan plan = {.moves = moves};
    uint32_t capacity[NODE_MEMBERS_MAX];
    for (uint32_t i = 0; i < node->peers_count; i++) {
        plan.nodes[plan.nodes_count] = (struct node_leader_count){.node = node->peers[i].member.id};
        capacity[plan.nodes_count++] = capacity_of(node, &node->peers[i]);
    }

    struct balance_slot *slots = arena_zero(&node->scratch, node->groups_count * sizeof(*slots));
    if (!count_leaders(node, slots, &plan) || !leads_too_many(node, &plan, capacity))
        return;

    /* Only the slots that this node leads get candidates, because only a leader can start a transfer. */
    for (uint32_t i = 0; i < node->groups_count; i++)
        if (node->groups[i].role == RAFT_LEADER)
            add_candidates(&node->groups[i], &plan, &slots[i], capacity);

    balance_plan(slots, node->groups_count, capacity, MOVES_MAX, &plan);
    for (uint32_t i = 0; i < plan.moves_count; i++)
        start_move(node, &plan.moves[i]);
}
