/* SPDX-License-Identifier: Apache-2.0 */
/* The leader's side of an install. This file tracks the state; the driver sends the rows.
 *
 * A peer that needs an install is listed in raft_update.installs once per heartbeat interval, until the driver calls
 * raft_install_offer. An install succeeds when the peer acknowledges its target, or an entry of the leader's log. After
 * a failure the peer is probed again, and the delay before the next attempt doubles. */
#include "raft/internal.h"

enum { FAILURES_SHIFT_MAX = 5 }; /* how often the delay after a failure doubles */

void install_list_needs(struct raft *raft)
{
    raft->installs_due = false;
    if (raft->role != RAFT_LEADER)
        return;

    for (uint32_t i = 0; i < raft->peers_count; i++) {
        struct progress *p = &raft->peers[i];
        if (!p->needs_install || p->install_offered || raft->tick < p->retry_tick)
            continue;

        /* A delta has the rows that have changed since the peer's applied index. So wait until the peer has reported
         * that index: p->boot is 0 until its first reply. */
        if (p->boot == 0)
            continue;

        /* If the peer is still applying its own log, waiting makes the delta smaller. */
        if (p->is_applying && !p->must_install_full)
            continue;

        /* If the driver makes no offer, list the peer again after a heartbeat interval. */
        p->retry_tick = raft->tick + raft->options.heartbeat_ticks;
        out_install_need(raft, p);
    }
}

/* Sends the INSTALL packet that offers p->install to the peer. The rows follow separately, from the driver. */
void install_send_offer(struct raft *raft, struct progress *p)
{
    struct raft_packet *packet = out_packet(raft, RAFT_INSTALL, p->peer);
    packet->number = p->record_id;
    packet->commit = raft->commit;
    packet->install = p->install;
    if (p->must_install_full)
        packet->flags |= RAFT_ORDERED;
}

void raft_install_offer(struct raft *raft, node_id to, const struct raft_install *install)
{
    struct progress *p = member_peer(raft, to);
    if (p == NULL || !p->needs_install)
        return;

    assert(install->kind == RAFT_DELTA || install->kind == RAFT_FULL);
    assert(install->target.index <= raft->commit);

    progress_probe(p); /* only to drop the record of APPENDs in flight; the state is set below */
    p->install = *install;
    p->install_offered = true;
    p->install_accepted = p->needs_install = false;
    p->state = install->kind == RAFT_FULL ? RAFT_PROGRESS_FULL : RAFT_PROGRESS_DELTA;
    install_send_offer(raft, p);
}

/* Clears the record of the peer's install, after a success or a failure, and goes back to probing the peer. */
static void end_install(struct progress *p)
{
    p->install_offered = p->install_accepted = p->needs_install = false;
    p->install.kind = RAFT_INSTALL_NONE;
    progress_probe(p);
}

/* Records that the peer's install has succeeded, so that the peer has everything up to target_index. Replication
 * continues after that entry. */
void install_succeed(struct raft *raft, struct progress *p, raft_index target_index)
{
    /* A delayed reply from the peer may still report this install as running. Keep the install's id, so that such a
     * reply does not cause another install. */
    p->finished_install_id = p->install.session;
    p->must_install_full = false;
    p->failures = 0;
    p->unfinished_install_id = 0;

    p->match = target_index;
    p->next = target_index + 1;

    p->match_boot = p->boot;
    end_install(p);

    /* Have the next update send the entries after the target. The new `match` may also complete a majority. */
    raft->replicate_wanted = true;
    replicate_advance_commit(raft);
}

void install_fail(struct raft *raft, struct progress *p)
{
    uint32_t shift = MIN(p->failures, FAILURES_SHIFT_MAX);
    p->failures++;
    p->retry_tick = raft->tick + ((uint64_t)raft->options.heartbeat_ticks << shift);

    end_install(p);

    /* If the peer must get a full install in any case, ask for it again. Otherwise end_install has gone back to
     * probing, and the next probe shows whether the peer still needs an install. */
    if (p->must_install_full)
        replicate_need_install(raft, p, /* must_be_full */ true);
    else
        p->probe_sent = true; /* delays that probe until the peer answers a heartbeat */
}

void raft_install_failed(struct raft *raft, node_id to, uint64_t session)
{
    struct progress *p = member_peer(raft, to);
    if (p == NULL || !p->install_offered || p->install.session != session)
        return;
    install_fail(raft, p);
}

struct excluded_peer {
    const struct raft *raft;
    node_id peer;
};

/* Callback for quorum_index. Returns the voter's last durable entry, but 0 for the one peer that is left out. The
 * result of quorum_index is then the last entry that a majority has without this peer. */
static uint64_t match_without(const void *arg, node_id voter)
{
    const struct excluded_peer *excluded = arg;
    return voter == excluded->peer ? 0 : replicate_match(excluded->raft, voter);
}

/* Callback for quorum_index, whose result is then 0 if every quorum includes the peer. */
static uint64_t is_other_voter(const void *arg, node_id voter)
{
    const struct excluded_peer *excluded = arg;
    return voter != excluded->peer;
}

/* Whether the group can wait for a quarantined peer for ever. Such a peer applies nothing, so it accepts only a limited
 * number of entries. If every quorum includes it, the driver should take its vote away before the repair. But that
 * needs a change of the configuration, and none can begin until the peer has accepted the entries that are pending. */
static bool is_blocked_by(const struct raft *raft, const struct progress *p)
{
    const struct excluded_peer excluded = {raft, p->peer};
    return p->damaged && !member_can_change(raft) && quorum_index(member_config(raft), is_other_voter, &excluded) == 0;
}

enum err raft_order_install(struct raft *raft, node_id peer)
{
    if (raft->role != RAFT_LEADER)
        return ERR_NOT_LEADER;
    struct progress *p = member_peer(raft, peer);
    if (p == NULL || p->install_offered) /* an install runs from its offer on */
        return ERR_IGNORED;

    /* The peer acknowledges nothing during the install. So the other voters must form a majority that has all committed
     * entries, or the group could stop permanently. */
    struct excluded_peer excluded = {raft, peer};
    raft_index others_index = quorum_index(member_config(raft), match_without, &excluded);
    bool is_needed = others_index == 0 || others_index < raft->commit; /* 0: there is no majority without the peer */
    if (is_needed && !is_blocked_by(raft, p))
        return ERR_BUSY;

    replicate_need_install(raft, p, /* must_be_full */ true);
    return OK;
}
