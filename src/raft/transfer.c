/* SPDX-License-Identifier: Apache-2.0 */
/* Hands the leadership of a Raft group to another node, the target (thesis 3.10). The leader accepts no new entries,
 * waits until the target has the whole log, and sends TAKE_OVER, which makes the target start an election. The leader
 * gives up after an election timeout, which for the last choice counts from the target's last progress. If it must not
 * lead any more (RAFT_LEAD_NO, quarantine, removal), it then steps down. Otherwise it continues to lead. */
#include "raft/internal.h"

void transfer_cancel(struct raft *raft)
{
    /* The timeout of the transfer is what makes a leaving leader step down, so that transfer must continue. */
    if (raft->leaving)
        return;

    raft->transfer_to = 0;
    raft->take_over_sent = false;
    raft->transfer_elapsed = 0;
}

/* Starts a transfer of the leadership to node `to`. Sends that node the entries that it lacks, or TAKE_OVER if it
 * has all of them. */
static void begin_transfer(struct raft *raft, node_id to)
{
    raft->transfer_to = to;
    raft->take_over_sent = false;
    raft->transfer_elapsed = 0;
    raft->replicate_wanted = true;
    transfer_advance(raft);
}

void transfer_advance(struct raft *raft)
{
    if (raft->role != RAFT_LEADER || raft->transfer_to == 0 || raft->take_over_sent)
        return;

    /* The target needs the whole log first. Otherwise the voters that have more entries would refuse it. */
    const struct progress *p = member_peer(raft, raft->transfer_to);
    if (p == NULL || p->match < raft->log.last)
        return;

    raft->take_over_sent = true;
    out_packet(raft, RAFT_TAKE_OVER, raft->transfer_to);
}

/* The last choice may be too slow to send its log within the timeout. If it then accepted new entries again, it would
 * never hand over. So its timeout counts from the target's last progress. */
void transfer_note_progress(struct raft *raft, const struct progress *p)
{
    if (raft->may_lead == RAFT_LEAD_LAST && raft->transfer_to == p->peer)
        raft->transfer_elapsed = 0;
}

/* Returns the best target of a transfer, or 0 if there is none. That is the peer with the most entries among those that
 * may lead, have replied lately, are being sent entries normally, and have the log up to at least min_match. */
static node_id find_heir(const struct raft *raft, raft_index min_match)
{
    const struct progress *best = NULL;
    for (uint32_t i = 0; i < raft->peers_count; i++) {
        const struct progress *p = &raft->peers[i];
        bool is_active = raft->tick - p->heard_tick < raft->options.election_ticks;
        bool keeps_up = p->state == RAFT_REPLICATE && p->match >= min_match;
        if (!transfer_may_lead(p) || !is_active || !keeps_up)
            continue;
        if (best == NULL || p->match > best->match)
            best = p;
    }
    return best == NULL ? 0 : best->peer;
}

/* Hands over the leadership of a node that leads only as a last resort (RAFT_LEAD_LAST). Proposals are refused
 * during a transfer, so only a voter that has all committed entries is chosen. */
static void hand_over_if_possible(struct raft *raft)
{
    node_id heir = find_heir(raft, raft->commit);
    if (heir != 0)
        begin_transfer(raft, heir);
}

/* Returns a voter that may lead, and whose log is still being probed, or 0. A new leader has only such peers. */
static node_id find_probed_voter(const struct raft *raft)
{
    for (uint32_t i = 0; i < raft->peers_count; i++) {
        const struct progress *p = &raft->peers[i];
        if (transfer_may_lead(p) && p->state == RAFT_PROBE && raft->tick - p->heard_tick < raft->options.election_ticks)
            return p->peer;
    }
    return 0;
}

/* Whether the target has become unwilling, and has not begun an election: it has still replied in this term more than
 * a tick after the transfer began. */
static bool has_declined(const struct raft *raft, const struct progress *target)
{
    return target->unable && raft->tick - target->heard_tick + 1 < raft->transfer_elapsed;
}

void transfer_tick(struct raft *raft)
{
    if (raft->transfer_to == 0) {
        if (raft->may_lead == RAFT_LEAD_LAST)
            hand_over_if_possible(raft);
        return;
    }

    /* A target that has become unwilling ignores TAKE_OVER, and one that has never replied may be down. A leader that
     * must go would leave the group without one. */
    const struct progress *target = member_peer(raft, raft->transfer_to);
    bool is_doubtful = target != NULL && (target->unable || target->boot == 0);
    node_id heir = raft->leaving && is_doubtful ? find_heir(raft, /* min_match */ 0) : 0;
    if (heir != 0) {
        begin_transfer(raft, heir);
        return;
    }

    /* Any other leader accepts entries again, because calls wait for less than the timeout. */
    if (!raft->leaving && target != NULL && has_declined(raft, target)) {
        transfer_cancel(raft);
        return;
    }

    if (++raft->transfer_elapsed >= raft->options.election_ticks) {
        if (raft->leaving)
            state_become_follower(raft, raft->term, /* leader */ 0);
        else
            transfer_cancel(raft);
        return;
    }

    if (raft->transfer_elapsed % raft->options.heartbeat_ticks == 0) {
        raft->take_over_sent = false; /* send TAKE_OVER again, as it may be lost */
        transfer_advance(raft);
    }
}

bool transfer_may_lead(const struct progress *p)
{
    return !p->learner && !p->amnesia && !p->forgot && !p->damaged && !p->unable;
}

enum err raft_transfer(struct raft *raft, node_id to)
{
    if (raft->role != RAFT_LEADER)
        return ERR_NOT_LEADER;
    if (raft->transfer_to != 0)
        return ERR_TRANSFERRING;
    const struct progress *p = member_peer(raft, to);
    if (p == NULL || !transfer_may_lead(p))
        return ERR_IGNORED;
    begin_transfer(raft, to);
    return OK;
}

void transfer_leave(struct raft *raft)
{
    if (raft->role != RAFT_LEADER || raft->leaving)
        return;

    raft->leaving = true;
    if (raft->transfer_to != 0)
        return; /* the running transfer now ends the leadership, whether it succeeds or not */

    node_id heir = find_heir(raft, /* min_match */ 0);
    if (heir == 0 && !replicate_has_own_term_commit(raft))
        heir = find_probed_voter(raft);
    if (heir == 0)
        state_become_follower(raft, raft->term, /* leader */ 0);
    else
        begin_transfer(raft, heir);
}

void transfer_leave_to(struct raft *raft, node_id heir)
{
    raft->leaving = true;
    begin_transfer(raft, heir);
}

/* Gives up the leadership or the campaign if this node may no longer lead. But the campaign of a transfer has already
 * deposed the leader, and the others would wait for a timeout. So it goes on, and its winner hands the group on. */
static void leave_when_unfit(struct raft *raft)
{
    bool is_candidate = raft->role == RAFT_CANDIDATE_PRE || raft->role == RAFT_CANDIDATE;
    bool completes_transfer = raft->campaign_transfer && !raft->quarantined;
    if (raft->role == RAFT_LEADER && (raft->may_lead == RAFT_LEAD_NO || raft->quarantined))
        transfer_leave(raft);
    else if (is_candidate && !election_is_fit(raft) && !completes_transfer)
        state_become_follower(raft, raft->term, /* leader */ 0);
}

void raft_may_lead(struct raft *raft, enum raft_may_lead may_lead, uint32_t disk_free_mb)
{
    raft->may_lead = may_lead;
    raft->disk_free_mb = disk_free_mb;
    leave_when_unfit(raft);
}

void raft_set_disk_low(struct raft *raft, uint32_t disk_low_mb)
{
    raft->options.disk_low_mb = disk_low_mb;
}

void raft_quarantine(struct raft *raft, bool yes)
{
    raft->quarantined = yes;
    leave_when_unfit(raft);
}
