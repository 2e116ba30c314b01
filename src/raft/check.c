/* SPDX-License-Identifier: Apache-2.0 */
/* raft_check, which tests call to assert the invariants of one group. tests/sim checks the invariants that span
 * nodes and restarts. */
#include "raft/internal.h"

/* Asserts the order of the log's base and the applied, commit and last indexes, and of the tickets. */
static void check_indexes(const struct raft *raft)
{
    assert(raft->commit <= raft->log.last);
    assert(raft->commit >= raft->log.base.index);
    assert(raft->commit <= raft->verified || raft->role == RAFT_LEADER);
    assert(raft->verified <= raft->log.last);
    assert(raft->applied <= raft->handed);

    /* An unfinished install or a damaged log can leave the applied index outside the log. */
    if (!raft->installing && !raft->suspect) {
        assert(raft->log.base.index <= raft->applied);
        assert(raft->applied == raft->log.floor);
        assert(raft->handed <= raft->commit);
    }

    assert(raft->durable_seq <= raft->seq);
    assert(raft->hard_state_seq <= raft->seq);
    /* No entry is from a later term than the node's own, unless the node has lost state. */
    assert(raft_log_term(&raft->log, raft->log.last) <= raft->term || raft->log.last == 0 || raft->amnesia);
}

/* Asserts that the configurations are valid, and belong to ascending entries of the log. */
static void check_configs(const struct raft *raft)
{
    assert(raft->configs_count > 0);
    for (uint32_t i = 0; i < raft->configs_count; i++) {
        const struct raft_config_at *at = &raft->configs[i];

        /* The first configuration is the one in effect at the base, so its entry is not in the log. */
        if (i > 0) {
            assert(at->pos.index > raft->configs[i - 1].pos.index);
            assert(at->pos.index > raft->log.base.index);
            assert(at->pos.index <= raft->log.last);
            assert(raft_log_term(&raft->log, at->pos.index) == at->pos.term);
        }

        /* A node that has not received a configuration yet has an empty one. */
        assert(at->config.voters_count == 0 || member_is_valid(&at->config));
    }

    /* A leader runs one change at a time (R15), so the configuration before its last one is committed. A follower may
     * not know of that commit yet. */
    if (raft->role == RAFT_LEADER && raft->configs_count > 1)
        assert(raft->configs[raft->configs_count - 2].pos.index <= raft->commit);
}

/* Asserts that the node has only the state that its role allows. */
static void check_roles(const struct raft *raft)
{
    bool is_leader = raft->role == RAFT_LEADER;
    assert(is_leader == (raft->leader == raft->self));
    assert(is_leader == (raft->peers != NULL));

    if (raft->role != RAFT_FOLLOWER)
        assert(!raft->installing && !raft->amnesia && !raft->suspect);
    if (raft->role == RAFT_CANDIDATE) {
        assert(raft->vote == raft->self);
        assert(raft->leader == 0);
    }

    /* Only a leader transfers the leadership or queues reads. The other nodes forward their reads to the leader. */
    if (!is_leader) {
        assert(raft->transfer_to == 0);
        assert(raft->reads.running_count == 0 && raft->reads.gathering_count == 0);
    } else {
        assert(raft->reads.forwards_count == 0);
        assert(raft->vote == raft->self);
        assert(raft->verified == raft->log.last);
    }

    /* A leader that must step down (`leaving`) does so at the end of a transfer of the leadership. */
    if (raft->leaving)
        assert(raft->transfer_to != 0);

    /* A damaged log may lack entries that the node has acknowledged. */
    if (raft->suspect)
        assert(raft->amnesia);
}

/* Asserts that a leader has a valid progress record for each other voter, and none for a non-member. */
static void check_peers(const struct raft *raft)
{
    const struct raft_config *config = member_config(raft);
    for (uint32_t i = 0; i < raft->peers_count; i++) {
        const struct progress *p = &raft->peers[i];
        progress_check(p, &raft->options);
        assert(p->peer != raft->self && member_is_member(config, p->peer));
        assert(p->match <= raft->log.last && p->next <= raft->log.last + 1);
        assert(p->learner == !member_is_voter(config, p->peer));
    }

    if (raft->role != RAFT_LEADER)
        return;
    for (uint8_t i = 0; i < config->voters_count; i++)
        assert(config->voters[i] == raft->self || member_peer(raft, config->voters[i]) != NULL);
    for (uint8_t i = 0; i < config->voters_old_count; i++)
        assert(config->voters_old[i] == raft->self || member_peer(raft, config->voters_old[i]) != NULL);
}

void raft_check(const struct raft *raft)
{
    raft_log_check(&raft->log);
    check_indexes(raft);
    check_configs(raft);
    check_roles(raft);
    check_peers(raft);
}
