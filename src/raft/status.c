/* SPDX-License-Identifier: Apache-2.0 */
/* Lets the rest of the node read the state of Raft: who leads, how far the log is committed, and how far each peer
 * is. */
#include <string.h>

#include "raft/internal.h"

enum raft_role raft_role(const struct raft *raft)
{
    return raft->role;
}

raft_term raft_current_term(const struct raft *raft)
{
    return raft->term;
}

raft_term raft_term_at(const struct raft *raft, raft_index index)
{
    return raft_log_term(&raft->log, index);
}

/* Callback for quorum_majority_vote. Returns -1 (a no) if the voter is low on disk space, else 1 (a yes). */
static int space_ballot_of(const void *arg, node_id voter)
{
    const struct raft *raft = arg;
    uint32_t free_mb = raft->disk_free_mb;
    if (voter != raft->self) {
        const struct progress *p = member_peer(raft, voter);
        if (p == NULL || !p->has_reported_disk)
            return 1; /* a peer has enough space until it reports otherwise */
        free_mb = p->disk_free_mb;
    }
    return free_mb < raft->options.disk_low_mb ? -1 : 1;
}

bool raft_is_disk_low(const struct raft *raft)
{
    const struct raft_config *config = member_config(raft);
    return raft->role == RAFT_LEADER &&
           quorum_majority_vote(config->voters, config->voters_count, space_ballot_of, raft) == QUORUM_LOST;
}

struct storing_poll {
    const struct raft *raft;
    uint32_t full_mb;
};

static bool is_full_voter(const struct progress *p, uint32_t full_mb)
{
    return !p->learner && p->has_reported_disk && p->disk_free_mb < full_mb;
}

/* Callback for quorum_vote. Returns -1 if the voter is full, silent, or does not count for a commit, else 1. */
static int storing_ballot_of(const void *arg, node_id voter)
{
    const struct storing_poll *poll = arg;
    const struct progress *p = member_peer(poll->raft, voter);
    if (p == NULL) /* the leader itself */
        return 1;
    bool is_silent = poll->raft->tick - p->heard_tick >= poll->raft->options.election_ticks;
    return is_silent || p->amnesia || p->forgot || is_full_voter(p, poll->full_mb) ? -1 : 1;
}

bool raft_needs_full_disk(const struct raft *raft, uint32_t full_mb)
{
    const struct storing_poll poll = {raft, full_mb};
    for (uint32_t i = 0; raft->role == RAFT_LEADER && i < raft->peers_count; i++)
        if (is_full_voter(&raft->peers[i], full_mb))
            return quorum_vote(member_config(raft), storing_ballot_of, &poll) == QUORUM_LOST;
    return false;
}

bool raft_is_fit(const struct raft *raft)
{
    return !raft->amnesia && !raft->quarantined;
}

bool raft_is_voter(const struct raft *raft, node_id id)
{
    return member_is_voter(member_config(raft), id);
}

/* Whether the peer has sent something within the last election timeout. p->active alone is not enough, because the
 * leader clears it each time it checks for a majority. A peer whose `boot` is 0 has never replied. */
static bool is_active(const struct raft *raft, const struct progress *p)
{
    return p->active || (p->boot != 0 && raft->tick - p->heard_tick < raft->options.election_ticks);
}

raft_index raft_shared_index(const struct raft *raft)
{
    raft_index ret = raft->log.last;
    if (raft->role != RAFT_LEADER)
        return ret;

    for (uint32_t i = 0; i < raft->peers_count; i++) {
        const struct progress *p = &raft->peers[i];
        if (is_active(raft, p) && p->match < ret)
            ret = p->match;
    }
    return ret;
}

static void fill_peer(const struct raft *raft, const struct progress *p, struct raft_progress_status *ret)
{
    uint64_t silent_ticks = raft->tick - p->heard_tick;
    *ret = (struct raft_progress_status){.peer = p->peer,
                                         .state = p->state,
                                         .active = is_active(raft, p),
                                         .learner = p->learner,
                                         .unheard = p->boot == 0,
                                         .match = p->match,
                                         .next = p->next,
                                         .applied = p->applied,
                                         .inflight_packets = p->inflight_count,
                                         .inflight_bytes = p->inflight_bytes,
                                         .silent_ticks = (uint32_t)MIN(silent_ticks, UINT32_MAX),
                                         .has_reported_disk = p->has_reported_disk,
                                         .disk_free_mb = p->disk_free_mb,
                                         .round_ticks = p->round_ticks,
                                         .amnesia = p->amnesia || p->forgot,
                                         .damaged = p->damaged,
                                         .may_lead = transfer_may_lead(p),
                                         .install_session = p->install_offered ? p->install.session : 0};
}

/* Sets the fields of the status that only a leader has. It can serve linearizable reads (read_ready) once it has
 * committed an entry of its term. */
static void fill_leader(const struct raft *raft, struct raft_status *ret)
{
    ret->read_ready = replicate_has_own_term_commit(raft);
    ret->transferring = raft->transfer_to != 0;
    ret->peers_count = raft->peers_count;
    for (uint32_t i = 0; i < raft->peers_count; i++)
        fill_peer(raft, &raft->peers[i], &ret->peers[i]);
}

void raft_status(const struct raft *raft, struct raft_status *ret)
{
    uint64_t up_to_date_tick = state_up_to_date_tick(raft); /* 0: unknown */
    memset(ret, 0, offsetof(struct raft_status, peers));    /* fill_leader sets peers */

    ret->slot = raft->options.slot;
    ret->self = raft->self;
    ret->leader = raft->leader;
    ret->vote = raft->vote;
    ret->term = raft->term;
    ret->role = raft->role;
    ret->amnesia = raft->amnesia;
    ret->installing = raft->installing;
    ret->quarantined = raft->quarantined;
    ret->may_lead = raft->may_lead == RAFT_LEAD_YES;

    ret->commit = raft->commit;
    ret->applied = raft->applied;
    ret->verified = raft->verified;
    ret->durable = raft->log.durable;
    ret->base = raft->log.base;
    ret->last = raft_log_last(&raft->log);
    ret->seq = raft->seq;
    ret->durable_seq = raft->durable_seq;

    ret->config = *member_config(raft);
    ret->config_pos = member_config_pos(raft);
    ret->config_pending = member_config_pos(raft).index > raft->commit;
    ret->uncommitted_bytes = raft_log_bytes(&raft->log, raft->commit, raft->log.last);
    ret->stale_ticks = up_to_date_tick == 0 ? UINT64_MAX : raft->tick - up_to_date_tick;
    ret->install = raft->install;

    if (raft->role == RAFT_LEADER)
        fill_leader(raft, ret);
}
