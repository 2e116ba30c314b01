/* SPDX-License-Identifier: Apache-2.0 */
/* Elects the leader, and makes a leader step down when it no longer hears from a majority. See Ongaro's thesis on
 * elections (3.4), pre-votes (9.6) and CheckQuorum (6.2).
 *
 * A node first sends PREVOTE requests, which change nothing, and starts an election only if a majority would vote
 * for it. VOTE requests are sent, and the node's own vote counts, only once the new term and that vote are durable
 * (R3, R4). */
#include "raft/internal.h"

/* Whether the configuration allows this node to campaign. A voter may campaign. So may a former voter whose removal
 * is not committed yet (thesis 4.2.2). For example, A and B are the voters, and only A has the entry that removes A.
 * B still needs A's vote, but A refuses B's shorter log. So only A can win. */
static bool is_eligible(const struct raft *raft)
{
    if (member_is_voter(member_config(raft), raft->self))
        return true;

    uint32_t count = raft->configs_count;
    if (count < 2)
        return false;
    const struct raft_config_at *current = &raft->configs[count - 1], *previous = &raft->configs[count - 2];
    return current->pos.index > raft->commit && member_is_voter(&previous->config, raft->self);
}

/* Whether this quarantined replica must campaign, which it normally does not.
 *
 * A voter refuses a candidate whose log is older than its own. So if only quarantined replicas have the newest
 * entries, no healthy candidate can win. After refusing REFUSALS such pre-votes, this replica campaigns itself. As
 * leader it sends its log to the healthy candidate, and hands the leadership over. That is safe: only its rows are
 * damaged, not its log. */
static bool must_campaign_quarantined(const struct raft *raft)
{
    enum { REFUSALS = 5 };
    return raft->refused_prevotes_count >= REFUSALS;
}

/* Whether this node is willing to begin a campaign of its own now, according to the last call of raft_may_lead. A node that leads only
 * as a last resort (RAFT_LEAD_LAST) waits until it has had no leader for twice election_ticks. By then the election
 * timers of all other nodes have run out. It still completes a transfer that has begun, and then hands the slot on:
 * its refusal would leave the slot without a leader until a timeout. */
static bool is_willing(const struct raft *raft)
{
    if (raft->may_lead != RAFT_LEAD_LAST)
        return raft->may_lead == RAFT_LEAD_YES;
    return raft->tick - raft->leader_tick > 2 * (uint64_t)raft->options.election_ticks;
}

bool election_is_fit(const struct raft *raft)
{
    if (raft->self == 0 || !is_eligible(raft))
        return false;
    if (raft->may_lead == RAFT_LEAD_NO)
        return false;
    if (raft->installing || raft->amnesia || raft->suspect)
        return false;
    if (raft->quarantined && !must_campaign_quarantined(raft))
        return false;
    return raft->log.durable == raft->log.last;
}

static int ballot_of(const void *arg, node_id voter)
{
    const struct raft *raft = arg;
    for (uint32_t i = 0; i < raft->ballots_count; i++)
        if (raft->ballots[i].voter == voter)
            return raft->ballots[i].answer;
    return 0;
}

/* Sends a PREVOTE or VOTE request to a voter, unless the voter is this node. */
static void request_vote(struct raft *raft, node_id voter)
{
    bool pre = raft->role == RAFT_CANDIDATE_PRE;
    if (voter == raft->self)
        return;

    struct raft_packet *packet = out_packet(raft, pre ? RAFT_PREVOTE : RAFT_VOTE, voter);

    packet->number = raft->campaign;
    packet->pos = raft_log_last(&raft->log);
    if (raft->campaign_transfer)
        packet->flags |= RAFT_TRANSFER;

    /* A PREVOTE names the term that the election would have. It changes no state, so it need not wait for a write to
     * disk. */
    if (pre) {
        packet->term = raft->term + 1;
        packet->wait_seq = 0;
    }
}

/* Sends one request to each voter, including the old voters of a joint configuration. */
static void request_votes(struct raft *raft)
{
    const struct raft_config *config = member_config(raft);
    for (uint8_t i = 0; i < config->voters_count; i++)
        request_vote(raft, config->voters[i]);

    for (uint8_t i = 0; i < config->voters_old_count; i++) {
        bool asked = false;
        for (uint8_t j = 0; j < config->voters_count; j++)
            asked |= config->voters[j] == config->voters_old[i];
        if (!asked)
            request_vote(raft, config->voters_old[i]);
    }
}

void election_start(struct raft *raft, bool pre, bool transfer)
{
    if (!election_is_fit(raft))
        return; /* the election timer stays expired, so the next tick tries again */

    state_become_candidate(raft, pre);
    raft->campaign_transfer = transfer;
    request_votes(raft);
    /* This node's own pre-vote counts at once. Its real vote counts only when durable (election_count_own_vote). */
    if (pre)
        election_count(raft, raft->self, /* yes */ true);
}

static bool is_vote_durable(const struct raft *raft)
{
    return !raft->hard_dirty && raft->hard_state_seq <= raft->durable_seq;
}

/* Counts a candidate's vote for itself, if that vote is durable by now. */
void election_count_own_vote(struct raft *raft)
{
    if (raft->role == RAFT_CANDIDATE && is_vote_durable(raft))
        election_count(raft, raft->self, /* yes */ true);
}

void election_count(struct raft *raft, node_id voter, bool yes)
{
    bool has_answered = ballot_of(raft, voter) != 0;
    if (!member_is_voter(member_config(raft), voter) || has_answered)
        return;

    assert(raft->ballots_count < RAFT_BALLOTS_MAX);
    raft->ballots[raft->ballots_count++] = (struct ballot){voter, yes ? 1 : -1};

    switch (quorum_vote(member_config(raft), ballot_of, raft)) {
    case QUORUM_PENDING:
        return;
    case QUORUM_LOST:
        state_become_follower(raft, raft->term, /* leader */ 0);
        return;
    case QUORUM_WON:
        if (raft->role == RAFT_CANDIDATE_PRE)
            election_start(raft, /* pre */ false, /* transfer */ false);
        else
            state_become_leader(raft);
        return;
    }
}

static bool was_refused(const struct raft *raft)
{
    for (uint32_t i = 0; i < raft->ballots_count; i++)
        if (raft->ballots[i].answer < 0)
            return true;
    return false;
}

static uint32_t ticks_until_campaign(const struct raft *raft)
{
    if (raft->role == RAFT_CANDIDATE)
        return raft->election_timeout << raft->election_doublings;

    /* The last choice lets the other nodes go first, also after an election that has failed. */
    return raft->election_timeout + (raft->may_lead == RAFT_LEAD_LAST ? raft->options.election_ticks : 0);
}

/* Advances the election timer of a node that does not lead, and starts a pre-vote when the timer has run out.
 *
 * An election needs a sync on the candidate and then one on the voters, and each new election cancels the last. So that
 * a slow disk cannot prevent all of them, the timer stands still during this node's own sync, and a candidate whom the
 * voters have not answered in time waits twice as long in its next election. */
void election_tick(struct raft *raft)
{
    enum { DOUBLINGS_MAX = 3 };
    if (!is_vote_durable(raft) || ++raft->election_elapsed < ticks_until_campaign(raft))
        return;
    if (raft->role == RAFT_CANDIDATE && raft->may_lead == RAFT_LEAD_NO) /* it has failed to complete a transfer */
        state_become_follower(raft, raft->term, /* leader */ 0);
    if (raft->tick < raft->gives_way_until_tick || !is_willing(raft))
        return;

    if (raft->role == RAFT_CANDIDATE && !was_refused(raft) && raft->election_doublings < DOUBLINGS_MAX)
        raft->election_doublings++;
    election_start(raft, /* pre */ true, /* transfer */ false);
}

/* Callback for quorum_vote in CheckQuorum. Returns 1 if the leader has heard from the voter since the last check,
 * else -1. A voter that has lost entries counts as not heard. */
static int contact_ballot_of(const void *arg, node_id voter)
{
    const struct raft *raft = arg;
    if (voter == raft->self)
        return 1;
    const struct progress *p = member_peer(raft, voter);
    if (p == NULL || !p->active)
        return -1;
    return p->amnesia || p->forgot ? -1 : 1;
}

/* CheckQuorum, called on each tick of a leader. The leader steps down if it has not heard from a majority for an
 * election timeout, because it cannot commit. */
void election_check_quorum(struct raft *raft)
{
    if (++raft->check_elapsed < raft->options.election_ticks)
        return;
    raft->check_elapsed = 0;

    enum quorum_vote heard = quorum_vote(member_config(raft), contact_ballot_of, raft);
    for (uint32_t i = 0; i < raft->peers_count; i++)
        raft->peers[i].active = false;

    if (heard != QUORUM_WON)
        state_become_follower(raft, raft->term, /* leader */ 0);
}
