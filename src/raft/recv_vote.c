/* SPDX-License-Identifier: Apache-2.0 */
/* Receives the packets of a Raft election: answers the PREVOTE and VOTE requests of other nodes, and counts the replies
 * to this node's own requests. See thesis 3.4, 3.6.1 and 9.6.
 *
 * raft.c has already compared the packet's term with this node's. It also drops requests while a leader is active
 * (thesis 4.2.3), unless that leader has asked for the election.
 *
 * Even a learner answers requests, because it may have been made a voter by a log entry that it has not received
 * yet. */
#include "raft/internal.h"

enum { GIVE_WAY_TICKS = 3 }; /* the least time that a node waits with its campaign after it has granted a pre-vote */

/* Whether a candidate's log, which ends at pos, is at least as up-to-date as this node's log. Entries that are not
 * durable yet count too. */
static bool is_log_up_to_date(const struct raft *raft, struct raft_pos pos)
{
    return !raft_pos_is_before(pos, raft_log_last(&raft->log));
}

static void send_vote_reply(struct raft *raft, const struct raft_packet *packet, bool yes)
{
    bool pre = packet->kind == RAFT_PREVOTE;
    struct raft_packet *reply = out_reply(raft, pre ? RAFT_PREVOTE_REPLY : RAFT_VOTE_REPLY, packet);
    if (!yes)
        reply->flags |= RAFT_REFUSED;

    /* A granted pre-vote repeats the term that the candidate plans to use. It changes no state here, so it need not
     * wait for a write to disk (R7). */
    if (pre && yes) {
        reply->term = packet->term;
        reply->wait_seq = 0;
    }
}

/* Delays this node's own campaign after it has granted a pre-vote to `other`. Otherwise two nodes could grant each
 * other's pre-votes, each would vote for itself, and there would be no leader for another election timeout. If
 * both have already sent pre-vote requests, the node with the lower id continues. */
static void give_way(struct raft *raft, node_id other)
{
    if (raft->role == RAFT_CANDIDATE_PRE && other < raft->self)
        state_become_follower(raft, raft->term, /* leader: unknown */ 0);
    raft->gives_way_until_tick = raft->tick + GIVE_WAY_TICKS;
}

/* Grants a pre-vote if the candidate's planned term is higher than this node's, and its log is up to date. */
static enum err recv_prevote(struct raft *raft, const struct raft_packet *packet)
{
    bool yes = packet->term > raft->term && is_log_up_to_date(raft, packet->pos);

    /* Count the refusal for must_campaign_quarantined in election.c. */
    if (raft->quarantined && !is_log_up_to_date(raft, packet->pos)) {
        raft->refused_prevotes_count++;
        raft->last_refused_candidate = packet->from;
    }

    if (yes)
        give_way(raft, packet->from);
    send_vote_reply(raft, packet, yes);
    return OK;
}

enum err recv_vote(struct raft *raft, const struct raft_packet *packet)
{
    if (raft->amnesia)
        return ERR_IGNORED; /* this node has lost state, and may already have voted in this term */
    if (packet->kind == RAFT_PREVOTE)
        return recv_prevote(raft, packet);

    /* Vote for at most one candidate in a term (thesis 3.4), and for no rival of a known leader of this term. The
     * chosen candidate gets the vote again if it repeats its request. */
    bool is_free_to_vote = raft->vote == 0 && (raft->leader == 0 || raft->leader == packet->from);
    bool may_vote = is_free_to_vote || raft->vote == packet->from;
    bool yes = may_vote && raft->role != RAFT_LEADER && is_log_up_to_date(raft, packet->pos);
    if (yes) {
        if (raft->vote != packet->from)
            state_set_vote(raft, packet->from);
        state_reset_timer(raft);
    }

    /* This only queues the reply. It is sent once the vote is durable (R1). */
    send_vote_reply(raft, packet, yes);
    return OK;
}

/* On a candidate, counts a voter's answer. Ignores replies to earlier campaigns (R20), and a yes from a node in
 * amnesia. */
enum err recv_vote_reply(struct raft *raft, const struct raft_packet *packet)
{
    bool is_prevote = packet->kind == RAFT_PREVOTE_REPLY;
    enum raft_role asking_role = is_prevote ? RAFT_CANDIDATE_PRE : RAFT_CANDIDATE;
    if (raft->role != asking_role)
        return ERR_IGNORED;
    if (packet->number != raft->campaign)
        return ERR_IGNORED;

    bool yes = !(packet->flags & RAFT_REFUSED);
    if (yes && packet->flags & RAFT_AMNESIA)
        return ERR_IGNORED;
    election_count(raft, packet->from, yes);
    return OK;
}
