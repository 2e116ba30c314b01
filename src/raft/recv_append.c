/* SPDX-License-Identifier: Apache-2.0 */
/* Handles APPENDs and HEARTBEATs on a follower, and the replies to both on the leader (thesis 3.5).
 *
 * The log up to `verified` equals that of the leader of this term. Entries above it may come from an older leader, so
 * they are neither acknowledged nor committed. An acknowledgement is sent when its entries are durable (R2). */
#include "raft/internal.h"

/* If the driver has not called raft_filled after this many heartbeat replies, the leader probes the peer again. */
enum { SIZE_WAIT_HEARTBEATS_MAX = 5 };

/* Whether the entries of an APPEND have consecutive indexes, valid kinds and configurations, and terms that neither
 * decrease nor exceed the sender's. */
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

/* Returns the last entry that this node can apply and has not applied yet, or 0. Replies carry this index. A delta
 * install sends the rows changed since this node's applied index, so the leader delays it while that index can still
 * grow (install.c). */
static raft_index last_to_apply(const struct raft *raft)
{
    raft_index last = MIN(raft->commit, raft->log.durable);
    bool can_apply = !raft->installing && !raft->suspect && !raft->quarantined;
    return can_apply && last > raft->applied ? last : 0;
}

/* Acknowledges the log up to index. The reply is sent once those entries are durable. */
static void acknowledge(struct raft *raft, const struct raft_packet *request, raft_index index)
{
    struct raft_packet *reply = out_reply(raft, RAFT_APPEND_REPLY, request);
    reply->pos = (struct raft_pos){raft_log_term(&raft->log, index), index};
    reply->wait_seq = out_ticket_of(raft, index);
}

/* Refuses an APPEND. hint is the last entry at which this log can match the leader's. */
static void refuse_append(struct raft *raft, const struct raft_packet *request, struct raft_pos hint)
{
    struct raft_packet *reply = out_reply(raft, RAFT_APPEND_REPLY, request);
    reply->flags |= RAFT_REFUSED;
    reply->commit = last_to_apply(raft);
    reply->pos = request->pos;
    reply->hint = hint;
    if (raft->suspect)
        reply->flags |= RAFT_INSTALLING; /* with install.session 0, this flag asks the leader for a full install */
}

uint64_t raft_backlog_bytes(const struct raft *raft)
{
    return raft_log_bytes(&raft->log, raft->log.floor, raft->commit);
}

bool raft_has_backlog(const struct raft *raft)
{
    return raft_backlog_bytes(raft) >= raft->options.unapplied_max_bytes;
}

/* Whether this follower is so far behind with applying that it accepts no new entries. Only committed entries count
 * towards the limit: uncommitted entries cannot be applied, and may need later entries to become committed. */
static bool is_overloaded(const struct raft *raft)
{
    raft_index unapplied_count = raft->commit - raft->log.floor;
    return unapplied_count >= raft->options.unapplied_max_entries || raft_has_backlog(raft);
}

/* Removes the uncommitted entries from `from` on, because they conflict with the leader's log: from the disk, from
 * the log in memory, and from the list of configurations. */
static void truncate(struct raft *raft, raft_index from)
{
    assert(from > raft->commit);
    assert(from > raft->verified);
    out_truncate(raft, from);
    raft_log_truncate(&raft->log, from);
    member_truncate(raft, from);
    if (raft->verified >= from) /* a safeguard: the assertion above excludes this case */
        raft->verified = from - 1;
}

/* Appends one of the leader's entries to the log, and lists it for writing. */
static void append_entry(struct raft *raft, const struct raft_entry *entry)
{
    raft_log_append(&raft->log, entry->pos.term, entry->size_bytes);
    out_entry(raft, entry);
    if (entry->kind == RAFT_ENTRY_CONFIG)
        member_push_config(raft, entry->pos, entry->config);
}

/* Adds the entries of an APPEND to the log. Skips entries that the log has, truncates the log at the first entry
 * with another term, and appends the rest (R17E). A follower that is too far behind with applying (overloaded) leaves
 * its log unchanged. Returns the last index that now matches the leader's log. */
static raft_index merge_entries(struct raft *raft, const struct raft_packet *packet)
{
    raft_index matched_index = packet->pos.index;
    bool overloaded = is_overloaded(raft);

    for (uint32_t i = 0; i < packet->entries_count; i++) {
        const struct raft_entry *entry = &packet->entries[i];

        /* Keep an entry that the log already has. A late APPEND must not remove the entries that follow it. */
        if (entry->pos.index <= raft->log.last && raft_log_term(&raft->log, entry->pos.index) == entry->pos.term) {
            matched_index = entry->pos.index;
            continue;
        }

        if (overloaded)
            return matched_index;
        if (entry->pos.index <= raft->log.last)
            truncate(raft, entry->pos.index);
        append_entry(raft, entry);
        matched_index = entry->pos.index;
    }
    return matched_index;
}

/* Adopts the leader's commit index, but only as far as this log is known to equal the leader's (R17F). */
static void follow_commit(struct raft *raft, raft_index commit)
{
    state_set_commit(raft, MIN(commit, raft->verified));
}

/* Enters amnesia if the leader reports, with RAFT_FORGOT, that this log lacks the entry packet->hint, which this
 * node had acknowledged (R19). raft->promised keeps that entry, because amnesia lasts until the log has it again. */
static void enter_amnesia_if_told(struct raft *raft, const struct raft_packet *packet)
{
    if (!(packet->flags & RAFT_FORGOT) || packet->hint.index <= raft->log.durable)
        return;
    if (raft->amnesia && packet->hint.index <= raft->promised.index)
        return; /* this node knows of the loss already */

    raft->amnesia = true;
    raft->promised = packet->hint;
    raft->hard_dirty = true; /* forces a write, which stores `promised` for the next start */
}

/* Whether an install has ended, and the driver has not yet taken the update that stores its result. */
static bool is_install_unwritten(const struct raft *raft)
{
    return raft->out[raft->filling].install_ends;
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

/* On a follower, handles an APPEND: adds its entries if they continue this log, and acknowledges or refuses it. */
enum err recv_append(struct raft *raft, const struct raft_packet *packet)
{
    /* The end of an install changes the log. Accept no entries until the driver has taken the update that stores this
     * change. The leader will send them again. */
    if (!has_valid_entries(packet) || is_install_unwritten(raft))
        return ERR_IGNORED;

    state_hear_leader(raft, packet);
    enter_amnesia_if_told(raft, packet);

    /* Nothing is appended during an install (R17B), or to a damaged log. */
    if (raft->installing || raft->suspect) {
        refuse_append(raft, packet, raft_log_last(&raft->log));
        return OK;
    }

    /* If the APPEND begins among this node's committed entries, skip it: those equal the leader's, and never change
     * (R17C). The reply tells the leader to continue after them. */
    raft_index before = packet->pos.index;
    if (before < raft->commit) {
        acknowledge(raft, packet, raft->commit);
        return OK;
    }
    /* Refuse unless this log has the entry before the new ones, with the term that the leader names (R17D). If it
     * has, the two logs are equal up to that entry (thesis 3.5). */
    if (!has_entry(&raft->log, packet->pos)) {
        refuse_append(raft, packet, raft_log_find_hint(&raft->log, before, packet->pos.term));
        return OK;
    }
    if (before > raft->log.last || before < raft->log.floor)
        return ERR_IGNORED; /* a safeguard: the checks above exclude this (floor is the last applied entry) */

    raft_index matched_index = merge_entries(raft, packet);
    if (matched_index > raft->verified)
        raft->verified = matched_index;
    follow_commit(raft, packet->commit);
    state_try_end_amnesia(raft);

    /* merge_entries leaves out new entries if this node is too far behind with applying. Such an APPEND gets no reply,
     * and the leader sends the entries again after a heartbeat. */
    if (matched_index == before + packet->entries_count)
        acknowledge(raft, packet, raft->verified);
    return OK;
}

/* On a follower, handles a HEARTBEAT: restarts the election timer, adopts the commit index, and replies. */
enum err recv_heartbeat(struct raft *raft, const struct raft_packet *packet)
{
    state_hear_leader(raft, packet);
    enter_amnesia_if_told(raft, packet);

    /* A node that cannot apply entries ignores the commit index. */
    if (!raft->installing && !raft->suspect) {
        follow_commit(raft, packet->commit);
        state_hear_commit(raft, packet);
    }

    struct raft_packet *reply = out_reply(raft, RAFT_HEARTBEAT_REPLY, packet);
    reply->commit = last_to_apply(raft);
    reply->tick = raft->tick;
    reply->echo = packet->tick;
    return OK;
}

/* ---- replies, on the leader ------------------------------------------------------------------------ */
/* On the leader, detects from the start counter in a reply that the peer has restarted, and resets what the leader knew
 * of the old process. The peer's very first reply initializes the same fields. */
static void reset_if_peer_restarted(struct raft *raft, struct progress *p, const struct raft_packet *packet)
{
    if (p->boot == packet->from_boot)
        return;

    bool restarted = p->boot != 0;
    p->boot = packet->from_boot;
    p->applied = packet->applied;
    p->peer_tick = 0; /* the peer's clock restarts with its process */

    /* The new process may not know of an install that the old one accepted, so the leader must repeat its offer. */
    p->install_accepted = false;

    /* After an install has succeeded, the leader keeps its id, in order to ignore delayed replies that say "still
     * installing". If the peer says so after a restart, the install really is unfinished. So forget the id. */
    p->finished_install_id = 0;

    /* The APPENDs in flight were lost in the restart, so probe the peer again. */
    if (restarted && (p->state == RAFT_REPLICATE || p->state == RAFT_PROBE)) {
        /* Normally resume after match. But if the leader has compacted the entry after match, going back there would
         * force an install. In that case probe at the current `next`: the peer may have stored more entries than it has
         * acknowledged. */
        if (p->match >= raft->log.base.index)
            p->next = p->match + 1;
        progress_probe(p);
        raft->replicate_wanted = true;
    }
}

/* On the leader, handles a reply which shows that no install is running on the peer. If the reply is to a heartbeat,
 * also corrects what the leader has planned on the assumption that one is running. */
static void handle_peer_not_installing(struct raft *raft, struct progress *p, const struct raft_packet *packet)
{
    p->unfinished_install_id = 0;
    if (packet->kind != RAFT_HEARTBEAT_REPLY)
        return;

    /* If the peer had accepted an install, that install has ended, and the reply with the result may be lost. Count the
     * offer as unanswered: the leader then repeats it, and the peer replies again. */
    p->install_accepted = false;

    /* The leader may have planned an install only because the peer was in the middle of an earlier one, and so accepted
     * no entries. Now it accepts them again, so cancel the plan if the log can bring the peer up to date. */
    bool is_next_uncompacted = p->next - 1 >= raft->log.base.index;
    if (p->needs_install && !p->must_install_full && is_next_uncompacted) {
        p->needs_install = false;
        progress_probe(p);
    }
}

/* Handles a reply with RAFT_INSTALLING. It carries the session of the peer's unfinished install, or 0 to ask for a full
 * one. Such a peer accepts no entries, so this asks the driver for an install, unless one is planned or offered. */
static void handle_peer_installing(struct raft *raft, struct progress *p, const struct raft_packet *packet)
{
    p->unfinished_install_id = packet->install.session;

    /* A late reply can still report the install that has just succeeded. That must not start another one. */
    bool is_late_reply = p->unfinished_install_id != 0 && p->unfinished_install_id == p->finished_install_id;
    if (!p->install_offered && !p->needs_install && !is_late_reply)
        replicate_need_install(raft, p, /* must_be_full */ p->unfinished_install_id == 0);
}

/* Records what the flags of a reply say about the peer's health and its install. */
static void handle_reply_flags(struct raft *raft, struct progress *p, const struct raft_packet *packet)
{
    p->amnesia = packet->flags & RAFT_AMNESIA;
    p->damaged = packet->flags & RAFT_DAMAGED;
    p->unable = packet->flags & RAFT_UNABLE;
    if (p->amnesia)
        p->forgot = false; /* the peer now knows that it has lost entries */

    if (packet->flags & RAFT_INSTALLING)
        handle_peer_installing(raft, p, packet);
    else
        handle_peer_not_installing(raft, p, packet);
}

struct progress *recv_from_peer(struct raft *raft, const struct raft_packet *packet)
{
    if (raft->role != RAFT_LEADER)
        return NULL;

    /* Ignore a late reply from before the peer's last restart. */
    struct progress *p = member_peer(raft, packet->from);
    if (p == NULL || packet->from_boot < p->boot)
        return NULL;
    reset_if_peer_restarted(raft, p, packet);

    p->active = true;
    p->heard_tick = raft->tick;
    p->has_reported_disk = true;
    p->disk_free_mb = packet->disk_free_mb;
    if (packet->applied > p->applied)
        p->applied = packet->applied;

    /* A delta waits while the peer is still applying its log (install.c). */
    p->is_applying = packet->commit > packet->applied;

    /* The reply may show that the peer has regained the entries that it had lost. */
    bool had_lost_entries = p->amnesia || p->forgot;
    handle_reply_flags(raft, p, packet);
    bool has_recovered = had_lost_entries && !p->amnesia && !p->forgot;
    if (has_recovered)
        replicate_advance_commit(raft); /* its entries count towards a majority again */
    return p;
}

/* On the leader, handles a refused APPEND. The peer lacks the entry packet->pos, which the APPEND was to follow. So
 * this moves `next` back. packet->hint is the last entry of the peer's log that may still match the leader's. */
static void handle_refusal(struct raft *raft, struct progress *p, const struct raft_packet *packet)
{
    /* Detect a peer whose disk has lost data: the peer has acknowledged an entry, has restarted, and now lacks that
     * entry. Only the answer to the latest probe counts, because other refusals may be outdated. Such a peer no longer
     * counts towards a majority (R19), and its acknowledgements are void. */
    bool answers_probe = p->state == RAFT_PROBE && packet->pos.index == p->next - 1;
    bool was_acknowledged = packet->pos.index <= p->match && p->match > 0;
    bool has_restarted = p->boot > p->match_boot;
    if (answers_probe && was_acknowledged && has_restarted) {
        p->forgot = !p->amnesia; /* a peer in amnesia knows of the loss already */
        p->forgot_to = p->match;
        p->match = 0;
    }

    /* Find the last index at which the two logs may match. Start at the peer's hint, and skip back over the leader's
     * entries with a higher term than the hint's, which the peer cannot have. If the hint is before the leader's base,
     * there are no terms to compare, so use it unchanged. `next` then points to a compacted entry, and the next attempt
     * to send asks for an install. */
    struct raft_pos own = raft_log_find_hint(&raft->log, packet->hint.index, packet->hint.term);
    raft_index may_match_index = packet->hint.index < raft->log.base.index ? packet->hint.index : own.index;

    /* Move `next` back and send again, unless the refusal is outdated. */
    if (progress_handle_refusal(p, packet->pos.index, may_match_index, raft->log.base.index))
        raft->replicate_wanted = true;
}

/* On the leader, handles a peer's acknowledgement of the entries up to index. Resumes streaming if a probe has
 * succeeded, or if the peer no longer needs an install. Then advances the commit index. */
static void handle_ack(struct raft *raft, struct progress *p, raft_index index)
{
    bool match_grew = progress_ack(p, index);

    /* Unless the reply is outdated, `match` now equals index. handle_refusal needs the peer's start counter with it. */
    if (index >= p->match)
        p->match_boot = p->boot;

    /* A probe has succeeded if the peer acknowledges at least `match`. A lower index is from an outdated reply. */
    bool probe_succeeded = p->state == RAFT_PROBE && (match_grew || index == p->match);

    /* A peer normally waits for an install because the entries that it lacks are compacted. A late acknowledgement can
     * show that it has them after all, so that the install can be canceled. */
    bool awaits_install = p->state == RAFT_PROGRESS_DELTA || p->state == RAFT_PROGRESS_FULL;
    bool caught_up = awaits_install && match_grew && !p->must_install_full && p->match >= raft->log.base.index;
    if (caught_up) {
        p->install_offered = p->install_accepted = p->needs_install = false;
        p->failures = 0;
    }
    if (probe_succeeded || caught_up)
        progress_replicate(p);
    raft->replicate_wanted = true;

    progress_time_catch_up(p, raft->log.last, raft->tick);

    if (match_grew) {
        replicate_advance_commit(raft);
        transfer_note_progress(raft, p);
    }
}

/* On the leader, handles the acknowledgement or refusal of an APPEND. */
enum err recv_append_reply(struct raft *raft, const struct raft_packet *packet)
{
    struct progress *p = recv_from_peer(raft, packet);
    if (p == NULL || packet->number != p->record_id)
        return ERR_IGNORED;

    /* A peer that waits for an install refuses every APPEND, so its refusal says nothing about its log. */
    if (packet->flags & RAFT_REFUSED) {
        if (!(packet->flags & RAFT_INSTALLING))
            handle_refusal(raft, p, packet);
        return OK;
    }

    /* No valid reply acknowledges an entry that the leader does not have. */
    if (packet->pos.index > raft->log.last)
        return ERR_IGNORED;
    handle_ack(raft, p, packet->pos.index);
    return OK;
}

/* Sends an APPEND without entries that follows the last entry sent. The peer acknowledges it if all entries have
 * arrived, and refuses it if some were lost. */
static void ask_for_acknowledgement(struct raft *raft, const struct progress *p)
{
    raft_index last_sent = p->next - 1;
    struct raft_packet *packet = out_packet(raft, RAFT_APPEND, p->peer);
    packet->number = p->record_id;
    packet->pos = (struct raft_pos){raft_log_term(&raft->log, last_sent), last_sent};
    packet->commit = raft->commit;
    packet->first = p->next;
    packet->last = last_sent; /* first > last: no entries */
}

/* Restarts replication to a peer that has answered a heartbeat, in case APPENDs or their replies were lost. */
static void resume_replication(struct raft *raft, struct progress *p)
{
    if (p->state == RAFT_REPLICATE && p->awaits_append_size) {
        /* Sending is paused until the driver has read the last APPEND's entries from disk, and reported their size.
         * Wait for some heartbeats, because the disk may be slow. If there is still no report, start again with a probe
         * after the last acknowledged entry. */
        if (++p->size_wait_heartbeats < SIZE_WAIT_HEARTBEATS_MAX)
            return;
        p->next = p->match + 1;
        progress_probe(p);
        raft->replicate_wanted = true;
        return;
    }

    p->size_wait_heartbeats = 0;
    if (p->state == RAFT_PROBE) {
        p->probe_sent = false; /* allows another probe */
        raft->replicate_wanted = true;
    } else if (p->state == RAFT_REPLICATE && p->next - 1 < raft->log.base.index) {
        /* The next entry to send is compacted. The next attempt to replicate notices that, and asks for an install. */
        raft->replicate_wanted = true;
    } else if (p->state == RAFT_REPLICATE && p->match + 1 < p->next) {
        /* Some entries were sent, and are not acknowledged. */
        ask_for_acknowledgement(raft, p);
        raft->replicate_wanted = true;
    }
}

/* On the leader, handles the reply to a heartbeat: notes that the peer follows this leader, resumes replication to
 * it, and counts the reply for waiting reads. */
enum err recv_heartbeat_reply(struct raft *raft, const struct raft_packet *packet)
{
    struct progress *p = recv_from_peer(raft, packet);
    if (p == NULL)
        return ERR_IGNORED;

    p->peer_tick = packet->tick;

    /* `echo` is the time on this leader's clock at which it sent the heartbeat. Record that the peer still followed
     * this leader then. The current time would be wrong, because the reply may have been delayed. */
    if (packet->echo > p->confirmed_tick && packet->echo <= raft->tick)
        p->confirmed_tick = packet->echo;

    resume_replication(raft, p);

    /* The reply repeats the number of a round of reads (read.c). Count it for that round, unless the peer has lost
     * entries (R19). */
    bool is_new_round = packet->number > p->answered_read_round && packet->number <= raft->reads.last_number;
    if (is_new_round && !(p->amnesia || p->forgot)) {
        p->answered_read_round = packet->number;
        read_advance(raft);
    }
    return OK;
}
