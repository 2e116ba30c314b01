/* SPDX-License-Identifier: Apache-2.0 */
/* The main entry points. This file creates and frees the Raft state, and handles timer ticks, finished disk writes and
 * incoming packets. The term of every packet is checked here (thesis 3.3) before a recv_* function gets the packet. */
#include "raft/raft.h"

#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "raft/internal.h"

void raft_options_init(struct raft_options *options, slot_id slot, node_id self, uint64_t boot)
{
    *options = (struct raft_options){.slot = slot,
                                     .self = self,
                                     .boot = boot,
                                     /* A simple hash, so that each replica gets its own random timeouts. */
                                     .seed = (uint64_t)slot * 0x9e3779b97f4a7c15u + self * 31 + boot,
                                     .heartbeat_ticks = 3,
                                     .election_ticks = 15,
                                     .append_max_bytes = 256 * 1024,
                                     .append_max_entries = 1024,
                                     .inflight_max_packets = 64,
                                     .inflight_max_bytes = 4 * 1024 * 1024,
                                     .uncommitted_max_bytes = 8 * 1024 * 1024,
                                     .entry_max_bytes = 8 * 1024 * 1024,
                                     .apply_max_bytes = 4 * 1024 * 1024,
                                     .unapplied_max_bytes = 64 * 1024 * 1024,
                                     .unapplied_max_entries = 100000,
                                     .disk_low_mb = 1024};
}

static void load_configs(struct raft *raft, const struct raft_boot *boot)
{
    assert(boot->configs_count > 0);
    for (uint32_t i = 0; i < boot->configs_count; i++)
        member_push_config(raft, boot->configs[i].pos, &boot->configs[i].config);
    member_compact(raft, raft->log.base.index); /* of those up to the base, only the newest is needed */
    raft->config_changed = false; /* member_push_config has set it, but the driver knows these configurations already */
}

/* Checks at the start whether the disk has lost something that this node had acknowledged to others.
 *
 * If the state loaded from the log is behind boot->promised_*, or the log is damaged, the node starts in amnesia
 * (R19). */
static void detect_amnesia(struct raft *raft, const struct raft_boot *boot)
{
    struct raft_pos last = raft_log_last(&raft->log), promised = boot->promised_last;
    bool vote_differs = boot->promised_vote != 0 && raft->vote != boot->promised_vote;
    bool lost_term_or_vote = boot->promised_term > raft->term || (boot->promised_term == raft->term && vote_differs);
    bool lost_entries = raft_pos_is_before(last, promised);
    if (!(lost_term_or_vote || lost_entries || boot->suspect_log))
        return;

    raft->amnesia = true;
    raft->suspect = boot->suspect_log;

    /* If entries were lost, amnesia lasts at least until the log reaches the promised entry again. */
    raft->promised = lost_entries ? promised : (struct raft_pos){0};

    /* Restore a lost term or vote from the promise file. */
    if (lost_term_or_vote) {
        raft->term = boot->promised_term;
        state_set_vote(raft, boot->promised_vote);
    }
}

struct raft *raft_new(const struct raft_options *options, const struct raft_boot *boot)
{
    assert(options->self != 0 && options->boot != 0);
    assert(options->heartbeat_ticks > 0 && options->election_ticks > options->heartbeat_ticks);
    assert(options->inflight_max_packets > 0 && options->append_max_entries > 0);
    assert(boot->last >= boot->base.index);

    struct raft *raft = alloc_zero(sizeof(*raft));
    raft->options = *options;
    raft->self = options->self;
    raft->rng = rng_of(options->seed);
    raft->tick = 1;
    raft->may_lead = RAFT_LEAD_YES;
    raft->disk_free_mb = UINT32_MAX; /* plenty, until the driver reports the real value */

    /* Load the state that was on disk. */
    raft->term = boot->term;
    raft->vote = boot->vote;
    raft_log_init(&raft->log, boot);

    /* An unfinished install or disk damage can leave the stored applied index beyond the end of the log. In that case,
     * lower it to the log's last index. raft_log_init has already put that index in log.floor. */
    bool is_applied_beyond_log = boot->applied > boot->last;
    raft->applied = is_applied_beyond_log ? raft->log.floor : boot->applied;
    raft->handed = raft->applied;

    /* The entries up to log.floor (those compacted or applied) are committed, even if the stored commit index is
     * lower (R8). */
    raft->commit = MIN(boot->commit, boot->last);
    if (raft->commit < raft->log.floor)
        raft->commit = raft->log.floor;
    raft->verified = raft->commit; /* every leader has the committed entries */

    load_configs(raft, boot);

    /* Find out what keeps this replica from leading or voting. */
    raft->quarantined = boot->quarantined;
    if (boot->install.kind != RAFT_INSTALL_NONE) {
        raft->installing = true;
        raft->install = boot->install;
    }
    detect_amnesia(raft, boot);

    /* If no install explains why the log lacks applied entries, the rows or the log are damaged. */
    if (is_applied_beyond_log && !raft->installing)
        raft->amnesia = raft->suspect = true;

    state_reset_timer(raft);
    return raft;
}

void raft_free(struct raft *raft)
{
    if (raft == NULL)
        return;
    for (uint32_t i = 0; i < raft->peers_count; i++)
        progress_done(&raft->peers[i]);
    free(raft->peers);
    free(raft->configs);
    raft_log_done(&raft->log);
    read_free_arrays(raft);
    out_free_arrays(&raft->out[0]);
    out_free_arrays(&raft->out[1]);
    free(raft);
}

/* ---- time ------------------------------------------------------------------------------------------ */
static void tick_once(struct raft *raft)
{
    raft->tick++;
    if (raft->reads.forwards_count > 0)
        read_tick(raft);

    if (raft->role != RAFT_LEADER) {
        election_tick(raft);
        return;
    }

    /* Each of these steps can end the leadership. */
    transfer_tick(raft);
    if (raft->role == RAFT_LEADER)
        election_check_quorum(raft);
    if (raft->role == RAFT_LEADER)
        replicate_tick(raft);
}

void raft_tick(struct raft *raft, unsigned ticks)
{
    for (unsigned i = 0; i < ticks; i++)
        tick_once(raft);
}

void raft_slept(struct raft *raft, uint64_t ticks)
{
    raft->tick += ticks;
}

void raft_campaign(struct raft *raft)
{
    if (raft->role != RAFT_LEADER)
        election_start(raft, /* pre */ true, /* transfer */ false);
}

void raft_forget_leader(struct raft *raft)
{
    if (raft->role == RAFT_LEADER || raft->leader == 0)
        return;

    state_set_leader(raft, 0);

    /* Shorten the timeout to a few ticks. Their number is random, so that the followers do not all campaign at once
     * (thesis 3.4). */
    uint32_t soon_ticks = 1 + (uint32_t)rng_below(&raft->rng, raft->options.election_ticks / 3);
    if (raft->election_timeout > raft->election_elapsed + soon_ticks)
        raft->election_timeout = raft->election_elapsed + soon_ticks;
}

void raft_pin_timeout(struct raft *raft, uint32_t ticks)
{
    raft->pinned_timeout = ticks;
    if (ticks != 0)
        raft->election_timeout = ticks;
}

/* ---- completions -------------------------------------------------------------------------------------- */
void raft_persisted(struct raft *raft, uint64_t seq)
{
    assert(seq <= raft->seq);
    if (seq <= raft->durable_seq)
        return;

    raft->durable_seq = seq;
    raft_log_persisted(&raft->log, seq);

    /* This node's own vote and its own entries count only once they are durable (R4). */
    election_count_own_vote(raft);
    if (replicate_advance_commit(raft))
        member_after_commit(raft);

    /* Amnesia ends when the lost entries are durable again, which this write may have achieved. */
    state_try_end_amnesia(raft);
}

void raft_applied(struct raft *raft, raft_index index)
{
    /* An install replaces the applied state, and resets `handed`. So ignore a report during an install, and a late
     * one for entries that no longer count as handed out. */
    if (raft->installing || index > raft->handed)
        return;
    if (index > raft->applied) {
        raft->applied = index;
        raft_log_raise_floor(&raft->log, index);
        state_applied(raft);
    }
}

void raft_compacted(struct raft *raft, raft_index to)
{
    /* Entries may be removed only if they are applied, and the changed rows are on disk (R12). This module can check
     * only the first condition. */
    assert(to <= raft->applied);
    if (to <= raft->log.base.index)
        return;
    raft_log_compact(&raft->log, to);
    member_compact(raft, to);
}

/* ---- packets --------------------------------------------------------------------------------------------- */
static bool is_reply(enum raft_packet_kind kind)
{
    return kind == RAFT_PREVOTE_REPLY || kind == RAFT_VOTE_REPLY || kind == RAFT_APPEND_REPLY ||
           kind == RAFT_HEARTBEAT_REPLY || kind == RAFT_INSTALL_REPLY || kind == RAFT_READ_REPLY;
}

static bool is_leader_only(enum raft_packet_kind kind)
{
    return kind == RAFT_APPEND || kind == RAFT_HEARTBEAT || kind == RAFT_INSTALL || kind == RAFT_TAKE_OVER;
}

/* Whether a packet must be ignored because it is misaddressed, replies to an earlier run of this process, or is a
 * reply from a non-member (R20). A READ_REPLY may come from a non-member, because the leader may not be in this
 * node's configuration yet. recv_read_reply accepts it only if it matches a pending read. */
static bool is_misdirected(const struct raft *raft, const struct raft_packet *packet)
{
    if (packet->slot != raft->options.slot || packet->to != raft->self)
        return true;
    if (packet->from == 0 || packet->from == raft->self)
        return true;

    if (!is_reply(packet->kind))
        return false;

    if (packet->to_boot != raft->options.boot)
        return true;
    return packet->kind != RAFT_READ_REPLY && !member_is_member(member_config(raft), packet->from);
}

/* Refuses a packet of an older term, so that its sender learns the current one (R17A). */
static enum err answer_old_term(struct raft *raft, const struct raft_packet *packet)
{
    static const uint8_t replies[RAFT_PACKET_KINDS] = {[RAFT_PREVOTE] = RAFT_PREVOTE_REPLY,
                                                       [RAFT_VOTE] = RAFT_VOTE_REPLY,
                                                       [RAFT_APPEND] = RAFT_APPEND_REPLY,
                                                       [RAFT_HEARTBEAT] = RAFT_HEARTBEAT_REPLY,
                                                       [RAFT_INSTALL] = RAFT_INSTALL_REPLY};

    /* The table has the requests that ask for a vote or keep a follower up to date. Other outdated packets,
     * such as replies, are dropped. A node in amnesia does not answer vote requests at all (R19). */
    uint8_t kind = replies[packet->kind];
    if (kind == 0)
        return ERR_IGNORED;
    if (raft->amnesia && (packet->kind == RAFT_PREVOTE || packet->kind == RAFT_VOTE))
        return ERR_IGNORED;

    struct raft_packet *reply = out_reply(raft, kind, packet);
    reply->flags |= RAFT_REFUSED;
    reply->pos = packet->pos;
    reply->install.session = packet->install.session;
    return OK;
}

/* Handles the term of an incoming packet, which is not lower than this node's. A higher term normally makes this node a
 * follower in that term. Returns whether the caller should go on to handle the packet. That is false only for some vote
 * and pre-vote requests, which must not even change the term. */
static bool accept_term(struct raft *raft, const struct raft_packet *packet)
{
    bool is_vote_request = packet->kind == RAFT_PREVOTE || packet->kind == RAFT_VOTE;

    /* A node in amnesia must not vote: it could vote twice in a term, or elect a node that lacks committed entries. */
    if (is_vote_request && raft->amnesia)
        return false;

    /* Ignore a candidate while this node still hears from a leader. Otherwise one node with a bad connection could
     * depose a working leader (thesis 4.2.3). The exception is an election that the leader itself has asked for
     * (RAFT_TRANSFER). */
    if (is_vote_request && state_leader_is_fresh(raft) && !(packet->flags & RAFT_TRANSFER))
        return false;

    /* An equal term changes nothing. A pre-vote only asks whether its sender could win the next term. The request and a
     * positive reply carry that term, but it has not begun, so it is not adopted (R7). */
    if (packet->term == raft->term || packet->kind == RAFT_PREVOTE)
        return true;
    if (packet->kind == RAFT_PREVOTE_REPLY && !(packet->flags & RAFT_REFUSED))
        return true;

    /* The packet has a higher term. The sender of a TAKE_OVER is giving up its leadership, and is not recorded as the
     * leader. */
    bool sender_leads = is_leader_only(packet->kind) && packet->kind != RAFT_TAKE_OVER;
    state_become_follower(raft, packet->term, sender_leads ? packet->from : 0);
    return true;
}

/* Passes a packet, whose term is already checked, to the handler for its kind. */
static enum err dispatch(struct raft *raft, const struct raft_packet *packet)
{
    switch ((enum raft_packet_kind)packet->kind) {
    case RAFT_PREVOTE:
    case RAFT_VOTE:
        return recv_vote(raft, packet);
    case RAFT_PREVOTE_REPLY:
    case RAFT_VOTE_REPLY:
        return recv_vote_reply(raft, packet);
    case RAFT_APPEND:
        return recv_append(raft, packet);
    case RAFT_APPEND_REPLY:
        return recv_append_reply(raft, packet);
    case RAFT_HEARTBEAT:
        return recv_heartbeat(raft, packet);
    case RAFT_HEARTBEAT_REPLY:
        return recv_heartbeat_reply(raft, packet);
    case RAFT_INSTALL:
        return recv_install(raft, packet);
    case RAFT_INSTALL_REPLY:
        return recv_install_reply(raft, packet);
    case RAFT_TAKE_OVER:
        return recv_take_over(raft, packet);
    case RAFT_READ:
        return recv_read(raft, packet);
    case RAFT_READ_REPLY:
        return recv_read_reply(raft, packet);
    case RAFT_PACKET_KINDS:
        break;
    }
    return ERR_IGNORED;
}

enum err raft_receive(struct raft *raft, const struct raft_packet *packet)
{
    if (packet->kind == 0 || packet->kind >= RAFT_PACKET_KINDS || is_misdirected(raft, packet))
        return ERR_IGNORED;

    if (packet->term < raft->term)
        return answer_old_term(raft, packet);
    if (!accept_term(raft, packet))
        return ERR_IGNORED;

    /* Ignore a packet that claims a second leader of this term: only a fault can cause it. */
    bool sender_leads = is_leader_only(packet->kind) && packet->term == raft->term;
    bool another_leads = raft->role == RAFT_LEADER || (raft->leader != 0 && raft->leader != packet->from);
    if (sender_leads && another_leads)
        return ERR_IGNORED;

    /* A handler holds a pointer to its sender's progress record, so it must not reallocate raft->peers. */
    const struct progress *peers = raft->peers;
    raft_index commit = raft->commit;
    enum err err = dispatch(raft, packet);
    assert(peers == NULL || raft->peers == NULL || raft->peers == peers);

    /* A commit can change the members, which does reallocate it. The transfer comes second, because its target also
     * needs the entry of that change. */
    if (raft->commit > commit)
        member_after_commit(raft);
    transfer_advance(raft);
    return err;
}
