/* SPDX-License-Identifier: Apache-2.0 */
/* APPEND and HEARTBEAT on a follower (thesis 3.5), and their replies on the leader.
 *
 * The log up to `verified` equals that of the leader of this term. Entries above it may come from an older leader, so
 * they are neither acknowledged nor committed. An acknowledgement is sent when its entries are durable (R2).
 *
 * Labels such as R2 name the safety rules in src/raft/README.md. */
#include "raft/internal.h"

/* If the driver has not called raft_filled after this many heartbeat replies, the leader probes the peer again. */
enum { UNFILLED_BEATS_MAX = 5 };

/* Whether the entries of an APPEND are consecutive, and have valid terms, kinds and configurations. */
static bool has_valid_entries(const struct raft_packet *packet)
{
    raft_term term = packet->pos.term;
    for (uint32_t i = 0; i < packet->entries_count; i++) {
        const struct raft_entry *entry = &packet->entries[i];
        if (entry->pos.index != packet->pos.index + 1 + i)
            return false;
        if (entry->pos.term < term || entry->pos.term > packet->term)
            return false;
        if (entry->kind < RAFT_ENTRY_EMPTY || entry->kind > RAFT_ENTRY_CONFIG)
            return false;
        if (entry->kind == RAFT_ENTRY_CONFIG && (entry->config == NULL || !member_is_valid(entry->config)))
            return false;
        term = entry->pos.term;
    }
    return packet->pos.term <= packet->term;
}

/* Returns the last entry that this node is about to apply, or 0. Replies carry this index, so that the leader delays
 * an install until the node has applied its own log (install.c). */
static raft_index applying_to(const struct raft *raft)
{
    raft_index last = MIN(raft->commit, raft->log.durable);
    bool can_apply = !raft->installing && !raft->suspect && !raft->quarantined;
    return can_apply && last > raft->applied ? last : 0;
}

/* Acknowledges the log up to index. The reply is sent once those entries are durable. */
static void ack(struct raft *raft, const struct raft_packet *request, raft_index index)
{
    struct raft_packet *reply = out_reply(raft, RAFT_APPEND_REPLY, request);
    reply->pos = (struct raft_pos){raft_log_term(&raft->log, index), index};
    reply->wait_seq = out_ticket_of(raft, index);
}

/* Refuses an APPEND. hint is the last entry at which this log can match the leader's. */
static void refuse(struct raft *raft, const struct raft_packet *request, struct raft_pos hint)
{
    struct raft_packet *reply = out_reply(raft, RAFT_APPEND_REPLY, request);
    reply->flags |= RAFT_REFUSED;
    reply->commit = applying_to(raft);
    reply->pos = request->pos;
    reply->hint = hint;
    if (raft->suspect)
        reply->flags |= RAFT_INSTALLING; /* with install.session 0, this flag asks the leader for a full install */
}

bool raft_has_backlog(const struct raft *raft)
{
    return raft_log_bytes(&raft->log, raft->log.floor, raft->commit) >= raft->options.unapplied_max_bytes;
}

/* Whether this follower is so far behind with applying that it accepts no new entries. Only committed entries count
 * towards the limit: uncommitted entries cannot be applied, and may need later entries to become committed. */
static bool is_overloaded(const struct raft *raft)
{
    raft_index unapplied = raft->commit - raft->log.floor;
    return unapplied >= raft->options.unapplied_max_entries || raft_has_backlog(raft);
}

/* Removes the uncommitted entries from `from` on, and their configurations. */
static void truncate(struct raft *raft, raft_index from)
{
    assert(from > raft->commit);
    assert(from > raft->verified);
    out_truncate(raft, from);
    raft_log_truncate(&raft->log, from);
    member_truncate(raft, from);
    if (raft->verified >= from)
        raft->verified = from - 1;
}

/* Appends one of the leader's entries to the log, and lists it for writing. */
static void take_entry(struct raft *raft, const struct raft_entry *entry)
{
    raft_log_append(&raft->log, entry->pos.term, entry->size_bytes);
    out_entry(raft, entry);
    if (entry->kind == RAFT_ENTRY_CONFIG)
        member_push(raft, entry->pos, entry->config);
}

/* Skips entries that the log has, truncates the log at the first entry with another term, and appends the rest
 * (R17E). Returns the last index that now matches the leader's log. */
static raft_index merge_entries(struct raft *raft, const struct raft_packet *packet)
{
    raft_index end = packet->pos.index;
    bool busy = is_overloaded(raft);

    for (uint32_t i = 0; i < packet->entries_count; i++) {
        const struct raft_entry *entry = &packet->entries[i];

        /* Keep an entry that the log already has. A late APPEND must not remove the entries that follow it. */
        if (entry->pos.index <= raft->log.last && raft_log_term(&raft->log, entry->pos.index) == entry->pos.term) {
            end = entry->pos.index;
            continue;
        }

        if (busy)
            return end;
        if (entry->pos.index <= raft->log.last)
            truncate(raft, entry->pos.index);
        take_entry(raft, entry);
        end = entry->pos.index;
    }
    return end;
}

/* Adopts the leader's commit index, but only as far as this log is known to equal the leader's (R17F). */
static void follow_commit(struct raft *raft, raft_index commit)
{
    state_set_commit(raft, MIN(commit, raft->verified));
}

/* Enters amnesia (no votes, not counted in majorities) if the leader reports that this log lacks an entry that this
 * node had acknowledged (R19). */
static void hear_forgot(struct raft *raft, const struct raft_packet *packet)
{
    if (!(packet->flags & RAFT_FORGOT) || packet->hint.index <= raft->log.durable)
        return;
    if (raft->amnesia && packet->hint.index <= raft->promised.index)
        return;

    raft->amnesia = true;
    raft->promised = packet->hint;
    raft->hard_dirty = true; /* forces a write, which stores `promised` for the next start */
}

/* Whether an install has ended, and the driver has not yet taken the update that stores its result. */
static bool is_install_unwritten(const struct raft *raft)
{
    return raft->out[raft->filling].installed;
}

/* Whether the log has an entry with the index and the term of pos. The base of the log counts as an entry. */
static bool has_entry(const struct raft_log *log, struct raft_pos pos)
{
    if (pos.index > log->last)
        return false;
    if (pos.term == 0) /* only the position before the first entry has no term */
        return pos.index == 0;
    return raft_log_term(log, pos.index) == pos.term;
}

enum err recv_append(struct raft *raft, const struct raft_packet *packet)
{
    if (!has_valid_entries(packet) || is_install_unwritten(raft))
        return ERR_IGNORED;

    state_hear_leader(raft, packet);
    hear_forgot(raft, packet);

    /* Nothing is appended during an install (R17B), or to a damaged log. */
    if (raft->installing || raft->suspect) {
        refuse(raft, packet, raft_log_last(&raft->log));
        return OK;
    }

    /* Committed entries are the same in the leader's log, and are never changed (R17C). The reply tells the leader
     * to continue after them. */
    raft_index before = packet->pos.index;
    if (before < raft->commit) {
        ack(raft, packet, raft->commit);
        return OK;
    }
    /* Refuse unless this log has the entry before the new ones, with the term that the leader names (R17D). If it
     * has, the two logs are equal up to that entry (thesis 3.5). */
    if (!has_entry(&raft->log, packet->pos)) {
        refuse(raft, packet, raft_log_find_hint(&raft->log, before, packet->pos.term));
        return OK;
    }
    if (before > raft->log.last || before < raft->log.floor)
        return ERR_IGNORED; /* a safeguard: the checks above exclude this case */

    raft_index end = merge_entries(raft, packet);
    if (end > raft->verified)
        raft->verified = end;
    follow_commit(raft, packet->commit);
    state_check_amnesia(raft);
    /* Send no reply if entries were left out because of overload. The leader tries again after a heartbeat. */
    if (end == before + packet->entries_count)
        ack(raft, packet, raft->verified);
    return OK;
}

enum err recv_heartbeat(struct raft *raft, const struct raft_packet *packet)
{
    state_hear_leader(raft, packet);
    hear_forgot(raft, packet);
    if (!raft->installing && !raft->suspect) {
        follow_commit(raft, packet->commit);
        state_hear_commit(raft, packet);
    }

    struct raft_packet *reply = out_reply(raft, RAFT_HEARTBEAT_REPLY, packet);
    reply->commit = applying_to(raft);
    reply->tick = raft->tick;
    reply->echo = packet->tick;
    return OK;
}

/* ---- replies, on the leader ------------------------------------------------------------------------ */
/* Handles a restart of the peer: packets in flight are lost. */
static void hear_boot(struct raft *raft, struct progress *p, const struct raft_packet *packet)
{
    if (p->boot == packet->from_boot)
        return;

    bool restarted = p->boot != 0;
    p->boot = packet->from_boot;
    p->accepted = false; /* the peer may have lost its record of the install: offer it again */
    p->settled = 0;      /* if the peer still reports an install, that install is unfinished */
    p->applied = packet->applied;
    p->peer_tick = 0;

    if (restarted && (p->state == RAFT_REPLICATE || p->state == RAFT_PROBE)) {
        /* Resume after match, unless those entries are compacted. The peer's log may be longer than match, so a
         * probe at `next` can still avoid an install. */
        if (p->match >= raft->log.base.index)
            p->next = p->match + 1;
        progress_probe(p);
        raft->replicate_wanted = true;
    }
}

/* Updates the peer's progress from the flags of its reply. Requests an install if the peer reports one that this
 * leader did not offer, or asks for one. */
static void hear_flags(struct raft *raft, struct progress *p, const struct raft_packet *packet)
{
    p->amnesia = packet->flags & RAFT_AMNESIA;
    p->damaged = packet->flags & RAFT_DAMAGED;
    p->unable = packet->flags & RAFT_UNABLE;
    if (p->amnesia)
        p->forgot = false; /* the peer now knows that it has lost entries */

    if (!(packet->flags & RAFT_INSTALLING)) {
        p->marker = 0;
        if (packet->kind != RAFT_HEARTBEAT_REPLY)
            return;
        p->accepted = false; /* the peer is not installing: repeat a pending offer, since a reply may be lost */
        if (p->needs_install && !p->ordered && p->next - 1 >= raft->log.base.index) {
            p->needs_install = false; /* the peer has ended an earlier install, so log entries are enough */
            progress_probe(p);
        }
        return;
    }

    /* A late reply can still report the install that has just succeeded. Without a session, the flag asks for a full
     * install. */
    p->marker = packet->install.session;
    bool is_settled = p->marker != 0 && p->marker == p->settled;
    if (!p->offered && !p->needs_install && !is_settled)
        replicate_need_install(raft, p, p->marker == 0);
}

struct progress *recv_from_peer(struct raft *raft, const struct raft_packet *packet)
{
    if (raft->role != RAFT_LEADER)
        return NULL;

    /* Ignore a late reply from before the peer's last restart. */
    struct progress *p = member_peer(raft, packet->from);
    if (p == NULL || packet->from_boot < p->boot)
        return NULL;
    hear_boot(raft, p, packet);

    p->active = true;
    p->heard_tick = raft->tick;
    p->has_reported_disk = true;
    p->disk_free_mb = packet->disk_free_mb;
    if (packet->applied > p->applied)
        p->applied = packet->applied;
    p->is_applying = packet->commit > packet->applied;

    bool had_lost_entries = p->amnesia || p->forgot;
    hear_flags(raft, p, packet);
    bool has_recovered = had_lost_entries && !p->amnesia && !p->forgot;
    if (!has_recovered)
        return p;
    replicate_advance_commit(raft);         /* the peer's acknowledged entries count again */
    return member_peer(raft, packet->from); /* the commit may have reallocated raft->peers */
}

/* Handles a refused APPEND. If the peer refuses an entry that it had acknowledged before a restart, it has lost
 * entries, and maybe votes, and no longer counts towards a majority (R19). */
static void hear_refusal(struct raft *raft, struct progress *p, const struct raft_packet *packet)
{
    bool answers_probe = p->state == RAFT_PROBE && packet->pos.index == p->next - 1;
    bool was_acknowledged = packet->pos.index <= p->match && p->match > 0;
    bool has_restarted = p->boot > p->match_boot;
    if (answers_probe && was_acknowledged && has_restarted) {
        p->forgot = !p->amnesia;
        p->forgot_to = p->match;
        p->match = 0;
    }

    /* Find the last entry of this log that can match the peer's hint. If the hint is below the base, use it as it
     * is: `next` then falls below the base too, and replicate_peer starts an install. */
    struct raft_pos hint = raft_log_find_hint(&raft->log, packet->hint.index, packet->hint.term);
    raft_index at = packet->hint.index < raft->log.base.index ? packet->hint.index : hint.index;
    if (progress_refuse(p, packet->pos.index, at, raft->log.base.index))
        raft->replicate_wanted = true;
}

/* Handles a peer's acknowledgement up to index: resumes streaming if the peer was probed or has caught up, and
 * advances the commit index and a transfer of leadership. */
static void hear_ack(struct raft *raft, struct progress *p, raft_index index)
{
    bool moved = progress_ack(p, index);
    if (index >= p->match) /* the restarted peer has confirmed `match` only if it acknowledges that much */
        p->match_boot = p->boot;

    /* A probe has succeeded if the peer acknowledges at least `match`. An install is unnecessary if the peer turns
     * out to have all entries up to the base. */
    bool probe_succeeded = p->state == RAFT_PROBE && (moved || index == p->match);
    bool awaits_install = p->state == RAFT_PROGRESS_DELTA || p->state == RAFT_PROGRESS_FULL;
    bool caught_up = awaits_install && moved && !p->ordered && p->match >= raft->log.base.index;
    if (caught_up) {
        p->offered = p->accepted = p->needs_install = false;
        p->failures = 0;
    }
    if (probe_succeeded || caught_up)
        progress_replicate(p);
    raft->replicate_wanted = true;
    progress_round(p, raft->log.last, raft->tick);

    if (moved) {
        replicate_advance_commit(raft);
        transfer_advance(raft);
    }
}

enum err recv_append_reply(struct raft *raft, const struct raft_packet *packet)
{
    struct progress *p = recv_from_peer(raft, packet);
    if (p == NULL || packet->number != p->session)
        return ERR_IGNORED;

    /* A peer that refuses because of an install says nothing about its log. hear_flags has handled that case. */
    if (packet->flags & RAFT_REFUSED) {
        if (!(packet->flags & RAFT_INSTALLING))
            hear_refusal(raft, p, packet);
        return OK;
    }

    if (packet->pos.index > raft->log.last)
        return ERR_IGNORED;
    hear_ack(raft, p, packet->pos.index);
    return OK;
}

/* Restarts replication to a peer that has answered a heartbeat, in case APPENDs or their replies were lost. If
 * entries are unacknowledged, sends an empty APPEND after the last of them, which the peer acknowledges or refuses. */
static void probe_again(struct raft *raft, struct progress *p)
{
    if (p->state == RAFT_REPLICATE && p->unfilled) {
        /* The driver may still be reading the entries from disk. Give up after some heartbeats. */
        if (++p->unfilled_beats < UNFILLED_BEATS_MAX)
            return;
        p->next = p->match + 1;
        progress_probe(p);
        raft->replicate_wanted = true;
        return;
    }

    p->unfilled_beats = 0;
    if (p->state == RAFT_PROBE) {
        p->probe_sent = false;
        raft->replicate_wanted = true;
    } else if (p->state == RAFT_REPLICATE && p->next - 1 < raft->log.base.index) {
        /* The lost entries were compacted: replicate_peer starts an install. */
        raft->replicate_wanted = true;
    } else if (p->state == RAFT_REPLICATE && p->match + 1 < p->next) {
        struct raft_packet *packet = out_packet(raft, RAFT_APPEND, p->peer);
        packet->number = p->session;
        packet->pos = (struct raft_pos){raft_log_term(&raft->log, p->next - 1), p->next - 1};
        packet->commit = raft->commit;
        packet->first = p->next;
        packet->last = p->next - 1;
        raft->replicate_wanted = true;
    }
}

enum err recv_heartbeat_reply(struct raft *raft, const struct raft_packet *packet)
{
    struct progress *p = recv_from_peer(raft, packet);
    if (p == NULL)
        return ERR_IGNORED;

    /* The echo is the tick at which this leader sent the heartbeat. The reply proves the leadership only for that
     * time, however late it arrives. */
    p->peer_tick = packet->tick;
    if (packet->echo > p->confirmed_tick && packet->echo <= raft->tick)
        p->confirmed_tick = packet->echo;

    probe_again(raft, p);

    /* The reply also counts for the round of heartbeats that confirms reads (read.c), unless the peer has lost
     * entries (R19). */
    bool is_new_round = packet->number > p->read_number && packet->number <= raft->reads.number;
    if (is_new_round && !(p->amnesia || p->forgot)) {
        p->read_number = packet->number;
        read_advance(raft);
    }
    return OK;
}
