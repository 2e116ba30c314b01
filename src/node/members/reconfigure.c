/* SPDX-License-Identifier: Apache-2.0 */
/* Moves the replicas of slots between nodes, for example after a node has joined the cluster. The slot's leader changes
 * the Raft configuration to match the member table, one step at a time:
 *
 *   1. It adds new nodes as learners. They are brought up to date by log or install. From then on the slot keeps the
 *      records of deletes that they need.
 *   2. When all of them have caught up, the voters become those of the table; a change of several voters goes through a
 *      joint configuration. A majority of the new voters must be up and near the end of the log, so a slot never
 *      depends on replicas that lag.
 *
 * A voter with damaged rows cannot lead. If no new voter can, the leader stays a voter until one of them is repaired.
 * If the damaged voter is one of two, it becomes a learner during the repair, because it acknowledges no entries while
 * its rows are replaced.
 *
 * A node begins no move while it counts MOVES_MAX moves among the lower-numbered slots that it leads. Higher-numbered
 * slots are not counted, so more than MOVES_MAX slots can move at a time. A node that is draining or leaving the
 * cluster transfers its leaderships.
 *
 * A *move* begins when a learner is added, and counts while that learner is up and catching up. */
#include <string.h>

#include "node/members/state.h"
#include "sys/log.h"
#include "wire/config.h"

enum {
    MOVES_MAX = 4,    /* a move does not begin while this many lower-numbered slots are moving */
    MOVE_LAG_MAX = 64 /* a peer that lacks more entries has not caught up */
};

static void add_id(node_id *ids, uint8_t *count, node_id id)
{
    if (*count == RAFT_MEMBERS_MAX || wire_ids_have(ids, *count, id))
        return;
    uint8_t at = (*count)++;
    for (; at > 0 && ids[at - 1] > id; at--)
        ids[at] = ids[at - 1];
    ids[at] = id;
}

/* Whether the table records the node's incarnation. Until it does, the node must not become a voter, because another
 * data directory could vote under its id. */
static bool has_recorded_incarnation(const struct node *node, node_id id)
{
    const struct members_row *row = members_find(&node->membership->table, id);
    return row != NULL && row->incarnation != 0;
}

/* Whether the replica on node `id` has caught up: it is up, and has stored and applied nearly the whole log. `status`
 * is that of this node, which leads the slot, and whose own replica always counts. */
static bool has_caught_up(const struct group *group, const struct raft_status *status, node_id id)
{
    if (id == status->self)
        return true;

    /* The peer must answer, must not have amnesia, and must be receiving new entries normally. */
    const struct raft_progress_status *peer = group_find_progress(status, id);
    if (peer == NULL || !peer->active || peer->amnesia || peer->state != RAFT_REPLICATE)
        return false;

    /* The leader knows the peer's applied index only from the peer's last packet. In a busy slot, that number is behind
     * even if the peer keeps up. So expect only what the leader had applied two seconds ago (applied_seconds_ago[2]).
     * If that is not known yet (0), expect all committed entries. */
    raft_index applied_before = membership_of(group)->applied_seconds_ago[2];
    raft_index expected = applied_before == 0 ? status->commit : applied_before;
    bool has_stored = peer->match + MOVE_LAG_MAX >= status->last.index;
    bool has_applied = peer->applied + MOVE_LAG_MAX >= expected;
    return has_stored && has_applied;
}

static bool is_damaged(const struct raft_status *status, node_id id)
{
    const struct raft_progress_status *peer = group_find_progress(status, id);
    return peer != NULL && peer->damaged;
}

static bool may_become_voter(const struct group *group, const struct raft_status *status, node_id id)
{
    return has_caught_up(group, status, id) && !is_damaged(status, id) && has_recorded_incarnation(group->node, id);
}

static bool is_same_config(const struct raft_config *config, const struct raft_config *target)
{
    return config->voters_count == target->voters_count && config->learners_count == target->learners_count &&
           memcmp(config->voters, target->voters, sizeof(config->voters[0]) * config->voters_count) == 0 &&
           memcmp(config->learners, target->learners, sizeof(config->learners[0]) * config->learners_count) == 0;
}

/* Whether the node is in the slot's configuration already, or is up and so can be added to it. */
static bool is_in_config_or_up(const struct group *group, const struct raft_config *config, node_id id)
{
    return wire_ids_have(config->voters, config->voters_count, id) ||
           wire_ids_have(config->learners, config->learners_count, id) || node_peer_is_up(group->node, id);
}

/* Whether the slot counts against MOVES_MAX: a learner in the configuration `target` is up, and is still catching up.
 * A slot that only waits for a node that is down must not keep the others from moving. */
static bool is_copying(const struct group *group, const struct raft_status *status, const struct raft_config *target)
{
    for (uint8_t i = 0; i < target->learners_count; i++)
        if (node_peer_is_up(group->node, target->learners[i]) && !has_caught_up(group, status, target->learners[i]))
            return true;
    return false;
}

static bool has_new_learner(const struct raft_config *config, const struct raft_config *target)
{
    for (uint8_t i = 0; i < target->learners_count; i++)
        if (!wire_ids_have(config->learners, config->learners_count, target->learners[i]))
            return true;
    return false;
}

/* Whether node `id` must become a learner for a while: it has damaged rows, and it and this leader are the only two
 * voters. As a voter, it would block all commits during its repair. */
static bool must_give_up_vote(const struct raft_status *status, node_id id)
{
    const struct raft_config *config = &status->config;
    if (config->voters_count != 2 || !is_damaged(status, id))
        return false;
    return wire_ids_have(config->voters, 2, id) && wire_ids_have(config->voters, 2, status->self);
}

/* Sets *ret to the configuration of step 1: the present voters stay (with one exception, below), and the other nodes of
 * the replica set become learners. A node that is down is not newly added. Returns how many of those other nodes, added
 * or not, are not ready to vote yet. */
static uint32_t make_learner_config(const struct group *group, const struct raft_status *status,
                                    struct raft_config *ret)
{
    const struct raft_config *config = &status->config;
    *ret = (struct raft_config){.voters_count = config->voters_count};
    memcpy(ret->voters, config->voters, sizeof(ret->voters));

    uint32_t unready_count = 0;
    for (uint8_t i = 0; i < group->replica_set.count; i++) {
        node_id id = group->replica_set.ids[i];

        if (must_give_up_vote(status, id)) {
            ret->voters[0] = status->self;
            ret->voters[1] = 0; /* clears the unused element */
            ret->voters_count = 1;
        }
        if (wire_ids_have(ret->voters, ret->voters_count, id))
            continue;

        unready_count += !may_become_voter(group, status, id);
        if (is_in_config_or_up(group, config, id))
            add_id(ret->learners, &ret->learners_count, id);
    }
    return unready_count;
}

/* Sets *ret to the configuration that the member table asks for: the nodes of `replica_set` as voters, and no learners.
 * Keeps this node as a voter if the rows of all those voters are damaged, because none of them could lead. */
static void make_final_config(const struct raft_status *status, const struct members_replica_set *replica_set,
                              struct raft_config *ret)
{
    bool can_lead = false;
    *ret = (struct raft_config){0};
    for (uint8_t i = 0; i < replica_set->count; i++) {
        add_id(ret->voters, &ret->voters_count, replica_set->ids[i]);
        can_lead |= !is_damaged(status, replica_set->ids[i]);
    }

    if (!can_lead)
        add_id(ret->voters, &ret->voters_count, status->self);
}

struct config_step {
    struct raft_config config; /* the configuration to propose */
    bool is_copying;           /* the slot is moving, and counts against MOVES_MAX */
    bool adds_learner;         /* a move begins with this step */
};

/* Computes the configuration that the slot's leader should propose next, in ret->config. Returns false if no change
 * is needed or possible now. Always sets ret->is_copying and ret->adds_learner, with which the caller limits the
 * number of slots that move at a time. */
static bool plan_next_step(const struct group *group, const struct raft_status *status, struct config_step *ret)
{
    assert(!status->config_pending);              /* one change at a time */
    assert(status->config.voters_old_count == 0); /* not a joint configuration */
    const struct raft_config *config = &status->config;
    const struct members_replica_set *replica_set = &group->replica_set;

    /* Step 1: the nodes that should become voters must first be learners. If the slot has exactly that configuration
     * already, go on to step 2. */
    struct raft_config target;
    uint32_t unready_count = make_learner_config(group, status, &target);
    *ret = (struct config_step){.config = target,
                                .is_copying = is_copying(group, status, &target),
                                .adds_learner = has_new_learner(config, &target)};
    if (!is_same_config(config, &target))
        return true;

    /* Step 2: the nodes of the replica set become the voters. Wait until all new ones are ready to vote, and a majority
     * of them have caught up. */
    uint32_t caught_up_count = 0;
    for (uint8_t i = 0; i < replica_set->count; i++)
        caught_up_count += has_caught_up(group, status, replica_set->ids[i]);
    if (unready_count > 0 || caught_up_count <= replica_set->count / 2u)
        return false;
    make_final_config(status, replica_set, &ret->config);
    return !is_same_config(config, &ret->config);
}

/* Whether this node leads the slot and can change its configuration now. Raft requires that the leader has committed an
 * entry of its own term (read_ready), and that no other change is under way. The member table must also have a replica
 * set for the slot. */
static bool may_change_config(const struct group *group, const struct raft_status *status)
{
    bool is_established = status->role == RAFT_LEADER && status->read_ready && !status->transferring;
    bool is_changing = status->config_pending || status->config.voters_old_count > 0;
    return is_established && !is_changing && group->replica_set.count > 0;
}

/* Asserts that the leader may safely propose the configuration `next`. */
static void assert_is_safe(const struct group *group, const struct raft_status *status, const struct raft_config *next)
{
    const struct raft_config *config = &status->config;
    uint32_t caught_up_count = 0;
    bool has_new_voter = false;
    for (uint8_t i = 0; i < next->voters_count; i++) {
        node_id id = next->voters[i];
        caught_up_count += has_caught_up(group, status, id);
        assert_in_tests(!wire_ids_have(next->learners, next->learners_count, id));
        if (id == status->self || wire_ids_have(config->voters, config->voters_count, id))
            continue;
        has_new_voter = true;
        assert(members_has(&group->replica_set, id));
        assert(has_recorded_incarnation(group->node, id));
        assert(has_caught_up(group, status, id));
    }

    if (has_new_voter)
        assert(caught_up_count > next->voters_count / 2u);
}

/* Proposes the slot's next configuration, if there is one. If Raft refuses it, the caller tries again a second later.
 * *moves_count is the number of moving slots that the caller has seen so far. It is incremented if this slot is moving
 * too, or begins to move. */
static void propose_next_config(struct group *group, const struct raft_status *status, uint32_t *moves_count)
{
    struct config_step step;
    bool has_step = plan_next_step(group, status, &step);

    /* is_copying includes the learners that this step would add. At the limit, only a step that adds a learner must
     * wait; the other steps of a move go on. */
    if (step.is_copying) {
        if (step.adds_learner && *moves_count >= MOVES_MAX)
            return;
        (*moves_count)++;
    }

    if (!has_step)
        return;
    assert_is_safe(group, status, &step.config);
    enum err err = raft_change_config(group->raft, &step.config);
    if (err == OK) {
        log_info("node", "changing the members of a slot", "slot=%" PRIu32 " voters=%u learners=%u revision=%" PRIu64,
                 group->slot, step.config.voters_count, step.config.learners_count,
                 group->node->membership->table.revision);

        group_mark_dirty(group);
        group_mark_stats_stale(group);
    }
}

/* Gives away the leadership of a slot, because this node is draining or leaving. Chooses the peer with the longest log
 * among those that can and should lead. If there is none, this node stays the leader. */
static void transfer_leadership(struct group *group, const struct raft_status *status)
{
    node_id best = 0;
    raft_index best_match_index = 0;
    for (uint32_t i = 0; i < status->peers_count; i++) {
        const struct raft_progress_status *peer = &status->peers[i];

        bool can_lead = peer->may_lead && has_caught_up(group, status, peer->peer);
        bool should_lead = table_may_lead(group->node, peer->peer) && balance_may_hand_over_to(group->node, peer->peer);
        if (!can_lead || !should_lead)
            continue;
        if (best == 0 || peer->match > best_match_index) {
            best = peer->peer;
            best_match_index = peer->match;
        }
    }
    if (best != 0)
        (void)balance_hand_over(group, best);
}

/* Updates group->reliance on the slot's leader. While a slot grows from one replica to several, the leader is the only
 * voter. It also has the only copy until a learner has caught up. */
static void update_reliance(struct group *group, const struct raft_status *status)
{
    bool has_only_copy = group_is_only_voter(group);
    for (uint32_t i = 0; i < status->peers_count; i++)
        has_only_copy &= !has_caught_up(group, status, status->peers[i].peer);

    /* The reliance is also set at each change of the configuration (state/group.c). Between such changes, it can change
     * only for a sole voter with learners, as these catch up or fall behind. */
    bool has_other_replicas = !group_is_alone(group);
    if (group_is_only_voter(group) && has_other_replicas)
        group->reliance = has_only_copy ? RELIANCE_ONLY_COPY : RELIANCE_ONLY_VOTER;

    group->is_uncopyable &= has_only_copy;
}

/* Shifts the slot's record of its applied index now, 1 s ago and 2 s ago, for has_caught_up. Called once a second. */
static void record_applied_index(struct group *group)
{
    struct slot_membership *slot = membership_of(group);
    slot->applied_seconds_ago[2] = slot->applied_seconds_ago[1];
    slot->applied_seconds_ago[1] = slot->applied_seconds_ago[0];
    slot->applied_seconds_ago[0] = group->applied;
}

void reconfigure_each_second(struct node *node)
{
    /* There is nothing to do until the member table has changed for the first time. */
    if (node->membership->table.revision == 0)
        return;

    bool may_lead = table_may_lead(node, node->options.id);
    uint32_t moves_count = 0;
    for (uint32_t i = 0; i < node->groups_count; i++) {
        struct group *group = &node->groups[i];
        record_applied_index(group);
        if (group->role != RAFT_LEADER)
            continue;

        struct raft_status status;
        raft_status(group->raft, &status);
        update_reliance(group, &status);
        if (!may_change_config(group, &status))
            continue;

        /* A node that is draining or leaving first tries to give its leadership away. If that transfer starts, it
         * leaves the change of the configuration to the next leader. */
        if (!may_lead && status.peers_count > 0) {
            transfer_leadership(group, &status);
            raft_status(group->raft, &status); /* refreshes status.transferring */
        }
        if (!status.transferring)
            propose_next_config(group, &status, &moves_count);
    }
}
