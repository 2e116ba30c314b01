/* SPDX-License-Identifier: Apache-2.0 */
/* The receiver's side of an install, and the leader's handling of the receiver's replies.
 *
 * During an install the node keeps its term, vote and log, so it votes and replies to heartbeats. It does not start
 * elections, acknowledge entries, apply or serve reads. The install marker is durable before the node accepts the
 * offer, and so before the first row changes. At the end, one write replaces the log's base, the configuration and the
 * applied index. Each reply is sent only after the marker or that write is durable (R14).
 *
 * A repeated or late offer must not start a finished install again. The sessions of a leader increase, so an offer
 * is ignored if its session is not higher than the last one in this term. */
#include "raft/internal.h"

/* Whether the log is known to contain the leader's entry at target, so that no install is needed. */
static bool has_target(const struct raft *raft, struct raft_pos target)
{
    if (target.index <= raft->commit)
        return true; /* committed entries are the same on all nodes */
    return target.index <= raft->verified && raft_log_term(&raft->log, target.index) == target.term;
}

/* Adds an INSTALL_REPLY about this session to the next update. */
static struct raft_packet *add_install_reply(struct raft *raft, const struct raft_packet *packet, uint64_t session)
{
    struct raft_packet *reply = out_reply(raft, RAFT_INSTALL_REPLY, packet);
    reply->install.session = session;
    return reply;
}

/* Tells the leader that this log already has the target of the offer, so that no install is needed. */
static void ack_target(struct raft *raft, const struct raft_packet *packet)
{
    struct raft_packet *reply = add_install_reply(raft, packet, packet->install.session);
    reply->pos = packet->install.target;
    reply->wait_seq = out_ticket_of(raft, packet->install.target.index);
}

static void refuse_offer(struct raft *raft, const struct raft_packet *packet)
{
    struct raft_packet *reply = add_install_reply(raft, packet, packet->install.session);
    reply->flags |= RAFT_REFUSED;

    /* The offer may be refused because its target is too old. A later target must be committed on the leader. But a
     * new leader may be unable to commit without this node, which acknowledges nothing during an install. So tell it
     * what this node knows to be committed. */
    reply->commit = raft->amnesia ? 0 : raft->commit;
}

/* Whether this node can start the offered install. The install must not take the replica back to an older state, unless
 * the replica's log is damaged (suspect). A delta also needs rows that it can build on. */
static bool is_acceptable(const struct raft *raft, const struct raft_install *offer)
{
    if (!raft->suspect && offer->target.index < raft->applied)
        return false; /* applied entries cannot be undone: the leader must first apply more */
    if (!raft->suspect && offer->target.index < raft->log.base.index)
        return false; /* the node has acknowledged the entries up to its base, and must not go back */

    if (offer->kind == RAFT_FULL)
        return true;

    /* A delta changes the existing rows, so they must be intact, and must have reached the delta's base. */
    if (raft->suspect || raft->quarantined || offer->base > raft->applied)
        return false;
    if (!raft->installing)
        return true;

    /* Another install is unfinished. If that is a full install, it has removed the rows that the offered delta needs.
     * If it is a delta, some rows may already have reached its target, so the offered target must not be older. */
    return raft->install.kind == RAFT_DELTA && offer->target.index >= raft->install.target.index;
}

/* Begins or resumes the offered install. The reply is sent once the install marker is durable. */
static void accept_offer(struct raft *raft, const struct raft_packet *packet)
{
    struct outbox *out = &raft->out[raft->filling];
    raft->installing = true;
    raft->install = packet->install;

    raft->install_last_term = raft->term;
    raft->install_last_session = packet->install.session;

    /* The next update, whose ticket is raft->seq + 1, makes the driver store the marker and fetch the rows. */
    raft->driver_knows_install = true;
    out->install_begins = true;
    out->install = packet->install;

    /* Because raft->installing is set, the reply gets the flag RAFT_INSTALLING, which the leader takes as a yes. */
    struct raft_packet *reply = add_install_reply(raft, packet, packet->install.session);
    reply->wait_seq = raft->seq + 1;
}

/* Whether the fields of an INSTALL packet are consistent. */
static bool is_valid_offer(const struct raft_packet *packet)
{
    const struct raft_install *offer = &packet->install;
    if (offer->kind != RAFT_DELTA && offer->kind != RAFT_FULL)
        return false;
    if (offer->session == 0)
        return false;
    if (offer->target.index == 0 || offer->target.term == 0 || offer->target.term > packet->term)
        return false;
    if (offer->kind == RAFT_DELTA && offer->base > offer->target.index)
        return false;
    return offer->config_pos.index <= offer->target.index && member_is_valid(&offer->config);
}

/* On a follower, handles the leader's offer of an install. Normally the node accepts it, and the install begins. But
 * the offer may also be repeated, unnecessary, late or unusable; the cases are checked in that order. */
enum err recv_install(struct raft *raft, const struct raft_packet *packet)
{
    const struct raft_install *offer = &packet->install;
    struct outbox *out = &raft->out[raft->filling];

    /* An update has room for only one install. So ignore the offer if the next update already reports the start
     * or the end of one. The leader will repeat the offer. */
    if (!is_valid_offer(packet) || out->install_ends || out->install_begins)
        return ERR_IGNORED;

    state_hear_leader(raft, packet);

    /* The leader has repeated the offer of the running install, so repeat the reply. But if this node has restarted
     * during the install, the driver is no longer fetching rows. Then accept the offer again, which makes the driver
     * continue after the last stored row. */
    if (raft->installing && raft->install.session == offer->session) {
        if (!raft->driver_knows_install) {
            accept_offer(raft, packet);
            return OK;
        }
        struct raft_packet *reply = add_install_reply(raft, packet, offer->session);
        reply->wait_seq = raft->seq; /* the marker is written with this ticket or an earlier one */
        return OK;
    }

    /* An offer is late if this node has already accepted it, or a newer one of the same leader. It must not start an
     * install, even if it is marked as ordered. But the node still acknowledges it if the log has its target. */
    bool is_late = raft->install_last_term == raft->term && offer->session <= raft->install_last_session;
    bool is_ordered = (packet->flags & RAFT_ORDERED) && !is_late;

    /* A log that has the target needs no install, unless one is unfinished or ordered, or the replica is damaged. */
    bool needs_rows = raft->installing || raft->suspect || raft->quarantined || is_ordered;
    if (!needs_rows && has_target(raft, offer->target)) {
        ack_target(raft, packet);
        return OK;
    }

    if (is_late)
        return ERR_IGNORED;
    if (!is_acceptable(raft, offer)) {
        refuse_offer(raft, packet);
        return OK;
    }
    accept_offer(raft, packet);
    return OK;
}

/* Ends a successful install. The rows now reflect the log up to the target, so this moves the log's base, the
 * configuration, and the applied and commit indexes there. The next update makes the driver store the result. */
static void finish_install(struct raft *raft)
{
    struct outbox *out = &raft->out[raft->filling];
    struct raft_pos target = raft->install.target;

    /* raft_log_install empties the log if the log lacks the target entry, or if the install has set the rows back to an
     * older state. In that case, cancel the log writes that still wait in the next update, because they refer to the
     * discarded entries. */
    if (!raft_log_survives(&raft->log, target)) {
        out->entries_count = 0;
        out->truncate_from = 0;
    }

    /* A suspect replica accepts a target below entries that it has acknowledged, and may drop them here. Its amnesia
     * must last until it has them again (R19). */
    struct raft_pos last = raft_log_last(&raft->log);
    if (raft->suspect && raft_pos_is_before(target, last) && raft_pos_is_before(raft->promised, last))
        raft->promised = last;
    raft->hard_dirty |= raft->suspect; /* so its amnesia also lasts until the end of the install is durable */

    raft_log_install(&raft->log, target);
    member_install(raft, &raft->install);
    out->install_ends = true;
    out->install = raft->install;

    raft->applied = raft->handed = target.index;

    /* Restore the order target <= commit <= verified <= log.last. `commit` and `verified` can be too low, because the
     * target is a committed entry of the leader. They can be too high if the log was emptied. */
    if (raft->commit < target.index)
        raft->commit = target.index;
    if (raft->commit > raft->log.last) /* a damaged log was discarded, including committed entries */
        raft->commit = raft->log.last;
    if (raft->verified < raft->commit || raft->verified > raft->log.last)
        raft->verified = raft->commit;

    /* Only a full install repairs damage. */
    if (raft->install.kind == RAFT_FULL)
        raft->suspect = raft->quarantined = false;
    raft->installing = false;
}

void raft_install_received(struct raft *raft, uint64_t session, bool ok)
{
    if (!raft->installing || raft->install.session != session)
        return;
    if (ok)
        finish_install(raft);

    if (raft->leader == 0)
        return; /* the next leader will offer an install again */

    /* Tell the leader the result. */
    struct raft_packet *reply = out_packet(raft, RAFT_INSTALL_REPLY, raft->leader);
    reply->install.session = session;
    reply->to_boot = raft->leader_boot;
    reply->flags |= out_unfit_flags(raft);

    if (!ok) {
        /* This attempt has failed (REFUSED), and the node still needs an install (INSTALLING). */
        reply->flags |= RAFT_REFUSED | RAFT_INSTALLING;
        reply->hint = raft->install.target; /* the target that was not reached */
        return;
    }

    /* The next update writes the result. Report the success only when that is durable (R14). */
    reply->pos = raft->install.target;
    reply->wait_seq = raft->seq + 1;
}

/* On the leader, handles the peer's refusal, acceptance or completion of the offered install. */
enum err recv_install_reply(struct raft *raft, const struct raft_packet *packet)
{
    struct progress *p = recv_from_peer(raft, packet);
    if (p == NULL || !p->install_offered || packet->install.session != p->install.session)
        return ERR_IGNORED;

    if (packet->flags & RAFT_REFUSED) {
        /* The peer has refused the install, or could not finish it. After a failed delta, the next attempt is a full
         * install, unless the delta merely began too late in the log. For example, the leader offered the changes since
         * entry 100 (install.base), but a restart has set the peer back to entry 90 (p->applied). A delta since entry
         * 90 can still succeed. */
        bool had_reached_base = p->install.base <= p->applied;
        if (p->install.kind == RAFT_DELTA && had_reached_base)
            p->must_install_full = true;
        install_fail(raft, p);

        /* The peer may have refused because it has already applied entries beyond the target. This can happen after an
         * election: the new leader offers only what it knows to be committed, and the peer may know of later commits.
         * Adopt the peer's commit index, so that the next offer can have a later target. */
        state_set_commit(raft, MIN(packet->commit, raft->log.last));
        return OK;
    }

    /* The peer has accepted the offer, and is fetching the rows. */
    if (packet->flags & RAFT_INSTALLING) {
        p->install_accepted = true;
        return OK;
    }

    /* The peer has finished the install, or its log already had the target. */
    if (packet->pos.index == p->install.target.index)
        install_succeed(raft, p, packet->pos.index);
    return OK;
}
