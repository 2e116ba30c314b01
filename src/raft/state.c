/* SPDX-License-Identifier: Apache-2.0 */
/* All changes of role, term, vote and commit index, with everything that must change with them. */
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "raft/internal.h"

static void set_role(struct raft *raft, enum raft_role role)
{
    if (raft->role != role)
        raft->role_changed = true;
    raft->role = role;
}

/* Records which node leads; 0: unknown. If that is a change, the reads that were forwarded to the previous leader
 * fail. */
void state_set_leader(struct raft *raft, node_id leader)
{
    /* Both count what has gone wrong in elections since the last leader. */
    if (leader != 0)
        raft->refused_prevotes_count = raft->election_doublings = 0;

    if (raft->leader == leader)
        return;

    raft->leader = leader;
    raft->leader_changed = true;
    read_refuse_forwards(raft);
}

void state_set_vote(struct raft *raft, node_id vote)
{
    raft->vote = vote;
    raft->hard_dirty = true;
}

/* Restarts the election timer, with a random timeout of one to two times election_ticks. */
void state_reset_timer(struct raft *raft)
{
    raft->election_elapsed = 0;
    raft->election_timeout =
        raft->options.election_ticks + (uint32_t)rng_below(&raft->rng, raft->options.election_ticks);
    if (raft->pinned_timeout != 0)
        raft->election_timeout = raft->pinned_timeout;
}

/* Enters a new term, in which this node has not voted yet. Only the committed entries are known to be in the log of
 * that term's leader. */
static void set_term(struct raft *raft, raft_term term)
{
    assert(term > raft->term);
    raft->term = term;
    raft->vote = 0;
    raft->hard_dirty = true;
    raft->verified = raft->commit;
}

/* When a leader steps down: frees its records of the peers, ends a transfer of the leadership, cancels pending
 * replication, and fails the reads that wait on it. */
static void drop_leadership(struct raft *raft)
{
    for (uint32_t i = 0; i < raft->peers_count; i++)
        progress_done(&raft->peers[i]);
    free(raft->peers);
    raft->peers = NULL;
    raft->peers_count = 0;

    raft->transfer_to = 0;
    raft->take_over_sent = raft->leaving = false;
    raft->replicate_wanted = raft->installs_due = raft->owes_commit = raft->must_send_commit = false;
    raft->leader_tick = raft->tick; /* the time without a leader counts from now */

    read_refuse_all(raft);
    state_reset_timer(raft);
}

/* Makes this node a follower of `leader` (0: unknown), and enters `term` if that is higher. Ends this node's
 * campaign or leadership. */
void state_become_follower(struct raft *raft, raft_term term, node_id leader)
{
    bool was_leader = raft->role == RAFT_LEADER;

    /* A leader computes up_to_date_tick on demand from its peers' replies, but a follower keeps it in this field. So
     * store it before the role changes. */
    raft->up_to_date_tick = state_up_to_date_tick(raft);

    if (term > raft->term)
        set_term(raft, term);
    set_role(raft, RAFT_FOLLOWER);
    raft->ballots_count = 0;
    raft->campaign_transfer = false;
    if (was_leader)
        drop_leadership(raft);
    state_set_leader(raft, leader);
}

/* Begins a campaign: a pre-vote if is_prevote, else an election in a new term. The caller sends the requests. */
void state_become_candidate(struct raft *raft, bool is_prevote)
{
    assert(raft->role != RAFT_LEADER);

    state_set_leader(raft, /* unknown */ 0);
    raft->ballots_count = 0;
    raft->campaign++;

    /* A pre-vote changes neither the term nor the vote (R7, thesis 9.6). */
    if (!is_prevote) {
        set_term(raft, raft->term + 1);
        state_set_vote(raft, raft->self);
    }

    set_role(raft, is_prevote ? RAFT_CANDIDATE_PRE : RAFT_CANDIDATE);
    state_reset_timer(raft);
}

/* Makes this node the leader, and appends an empty entry. Committing that entry also commits all earlier ones, and
 * is required for reads and changes of the configuration (thesis 6.4, 4.1). */
void state_become_leader(struct raft *raft)
{
    assert(raft->role == RAFT_CANDIDATE);
    /* The term and this node's own vote are durable: their last write, hard_state_seq, has finished. */
    assert(!raft->hard_dirty && raft->hard_state_seq <= raft->durable_seq);

    set_role(raft, RAFT_LEADER);
    raft->ballots_count = 0;
    raft->campaign_transfer = false;
    state_set_leader(raft, raft->self);

    raft->verified = raft->log.last;
    raft->heartbeat_elapsed = raft->installs_elapsed = raft->check_elapsed = 0;
    raft->transfer_to = 0;
    raft->take_over_sent = raft->leaving = false;
    member_rebuild_peers(raft);

    struct raft_entry empty = {.kind = RAFT_ENTRY_EMPTY};
    replicate_append(raft, &empty, 1);

    /* A quarantined node must not stay the leader. It sends the missing entries to the last candidate that it has
     * refused, and then hands the leadership to that one (must_campaign_quarantined in election.c). */
    if (raft->quarantined)
        transfer_leave_to(raft, raft->last_refused_candidate);
    else if (raft->may_lead == RAFT_LEAD_NO) /* it has only completed a transfer */
        transfer_leave(raft);
}

void state_hear_leader(struct raft *raft, const struct raft_packet *packet)
{
    if (raft->role != RAFT_FOLLOWER || raft->leader != packet->from)
        state_become_follower(raft, raft->term, packet->from);
    raft->leader_boot = packet->from_boot;
    raft->leader_tick = raft->tick;
    state_reset_timer(raft);
}

bool state_leader_is_fresh(const struct raft *raft)
{
    if (raft->role == RAFT_LEADER)
        return true;
    return raft->leader != 0 && raft->tick - raft->leader_tick < raft->options.election_ticks;
}

/* On a follower, state_hear_commit keeps the value in raft->up_to_date_tick. A new leader still uses that value until
 * it has applied an entry of its own term, because it may not have applied all that earlier leaders have committed.
 * From then on it counts as up to date whenever a majority confirms its leadership. */
uint64_t state_up_to_date_tick(const struct raft *raft)
{
    if (raft->role != RAFT_LEADER || raft_log_term(&raft->log, raft->applied) != raft->term)
        return raft->up_to_date_tick;
    return replicate_confirmed_tick(raft);
}

/* A follower needs to know how stale its data can be. For that, it sends its tick in each heartbeat reply, and the
 * leader returns that tick in the next heartbeat, as `echo`.
 *
 * For example, a heartbeat with echo 100 and commit index 7 was sent after this node's tick 100. So once entry 7 is
 * applied, this node has everything that was committed at tick 100, and up_to_date_tick becomes 100. */
void state_hear_commit(struct raft *raft, const struct raft_packet *heartbeat)
{
    uint64_t tick = heartbeat->echo;
    if (heartbeat->to_boot != raft->options.boot)
        return; /* the tick is from before a restart of this node */
    if (heartbeat->flags & RAFT_UNCONFIRMED)
        return; /* the sender is not sure that its commit index is the latest */
    if (tick <= raft->up_to_date_tick || tick > raft->tick)
        return; /* the tick is no news, or lies in the future */

    /* If the commit index is not applied yet, save it and the tick in awaited_*. state_applied sets up_to_date_tick
     * when it reaches that index. Do not replace an index that is already awaited: if each heartbeat raised it, a
     * replica that always lags a little would never reach it. */
    if (raft->applied >= heartbeat->commit) {
        raft->up_to_date_tick = tick;
        raft->awaited_tick = 0;
    } else if (raft->awaited_tick == 0) { /* no index is awaited yet */
        raft->awaited_tick = tick;
        raft->awaited_index = heartbeat->commit;
    }
}

void state_applied(struct raft *raft)
{
    if (raft->awaited_tick == 0 || raft->applied < raft->awaited_index)
        return;
    raft->up_to_date_tick = raft->awaited_tick;
    raft->awaited_tick = 0;
}

/* Raises the commit index. A lower value is ignored. */
void state_set_commit(struct raft *raft, raft_index commit)
{
    if (commit <= raft->commit)
        return;
    assert(commit <= raft->log.last);
    raft->commit = commit;
    state_try_end_amnesia(raft);
}

/* Ends amnesia if the log again has everything that this node may have acknowledged (R19). */
void state_try_end_amnesia(struct raft *raft)
{
    if (!raft->amnesia || raft->suspect || raft->leader == 0)
        return;

    /* An entry of the current term must be committed, and durable on this node. The log before that entry then has
     * everything that earlier leaders have committed. */
    if (raft_log_term(&raft->log, raft->commit) != raft->term || raft->log.durable < raft->commit)
        return;

    /* The lost entries must be durable again, and must come from the leader's log. */
    if (raft->log.durable < raft->promised.index || raft->verified < raft->promised.index)
        return;

    /* The term and the vote must be durable again too, or a restart would bring the amnesia back. */
    if (raft->hard_dirty || raft->hard_state_seq > raft->durable_seq)
        return;

    raft->amnesia = false;
}
