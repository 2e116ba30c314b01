/* SPDX-License-Identifier: Apache-2.0 */
/* Sends the leader's log entries to the other members in APPEND packets, and commits the entries that a majority has
 * (thesis 3.5 and 10.2). APPENDs do not wait for the leader's own disk (thesis 10.2.1).
 *
 * An event, such as a new entry, only sets replicate_wanted. APPENDs are created when the driver takes the next update,
 * so that many events share one packet. An APPEND names a range of indexes, and the driver adds the entries.
 * raft_filled in raft.h says how the size of applied entries becomes known. */
#include "raft/internal.h"

uint64_t replicate_match(const struct raft *raft, node_id voter)
{
    if (voter == raft->self)
        return raft->log.durable;
    const struct progress *p = member_peer(raft, voter);
    if (p == NULL || p->amnesia || p->forgot)
        return 0;
    return p->match;
}

static uint64_t match_of(const void *arg, node_id voter)
{
    return replicate_match(arg, voter);
}

/* Advances the commit index to what a majority has, and returns whether it moved. Only entries of the current term
 * are committed by counting replicas; older ones are committed with them (thesis 3.6.2). */
bool replicate_advance_commit(struct raft *raft)
{
    if (raft->role != RAFT_LEADER)
        return false;

    raft_index index = quorum_index(member_config(raft), match_of, raft);
    if (index > raft->log.last)
        index = raft->log.last;
    if (index <= raft->commit)
        return false;
    if (raft_log_term(&raft->log, index) != raft->term)
        return false;

    state_set_commit(raft, index);

    /* The followers and waiting reads depend on the commit index. */
    raft->replicate_wanted = true;
    read_advance(raft);
    return true;
}

/* Whether an entry of the current term is committed. Only then does a new leader know that its commit index covers
 * everything that earlier leaders have committed. */
bool replicate_has_own_term_commit(const struct raft *raft)
{
    return raft_log_term(&raft->log, raft->commit) == raft->term;
}

void replicate_append(struct raft *raft, struct raft_entry *entries, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        struct raft_entry *entry = &entries[i];
        entry->pos = (struct raft_pos){raft->term, raft->log.last + 1};
        raft_log_append(&raft->log, raft->term, entry->size_bytes);
        out_entry(raft, entry);
        if (entry->kind == RAFT_ENTRY_CONFIG)
            member_push_config(raft, entry->pos, entry->config);
    }

    raft->verified = raft->log.last; /* how far this log equals the leader's, which is this node */
    raft->replicate_wanted = true;
}

/* Callback for quorum_index. Returns when this leader sent the newest heartbeat that the voter has answered. Returns 0
 * if the voter has not replied yet, and so its start counter is unknown. */
static uint64_t confirmed_tick_of(const void *arg, node_id voter)
{
    const struct raft *raft = arg;
    if (voter == raft->self)
        return raft->tick;
    const struct progress *p = member_peer(raft, voter);
    return p == NULL || p->boot == 0 ? 0 : p->confirmed_tick;
}

/* Returns the last tick at which a majority followed this leader. A confirmation within the last two heartbeat
 * intervals counts as now: the election timeout is longer, so those voters cannot have elected another leader since. */
uint64_t replicate_confirmed_tick(const struct raft *raft)
{
    uint64_t tick = quorum_index(member_config(raft), confirmed_tick_of, raft);
    bool is_recent = tick != 0 && raft->tick - tick <= 2 * (uint64_t)raft->options.heartbeat_ticks;
    return is_recent ? raft->tick : tick;
}

/* ---- one peer ---------------------------------------------------------------------------------- */
/* If the peer has lost entries that it had acknowledged, and does not know yet, tells it so in the packet. The hint
 * names the last entry that it had acknowledged. */
static void flag_if_peer_forgot(struct raft_packet *packet, const struct progress *p, raft_term term)
{
    if (!p->forgot)
        return;
    packet->flags |= RAFT_FORGOT;
    packet->hint = (struct raft_pos){term, p->forgot_to};
}

/* Sends the peer an APPEND for the entries from first to last; first > last: none. The driver adds the entries: the
 * first one, and then as many as fit into bytes_max. */
static void send_append(struct raft *raft, struct progress *p, raft_index first, raft_index last, uint32_t bytes_max)
{
    struct raft_packet *packet = out_packet(raft, RAFT_APPEND, p->peer);
    packet->number = p->record_id;
    packet->pos =
        (struct raft_pos){raft_log_term(&raft->log, first - 1), first - 1}; /* the peer must have this entry */
    packet->commit = raft->commit;
    packet->first = first;
    packet->last = last;
    packet->bytes_max = bytes_max;
    flag_if_peer_forgot(packet, p, raft->term);
    p->sent_commit = raft->commit;
}

/* Chooses the entries of an APPEND that begins at `first`, and returns the index of the last one. They have at most
 * `budget` bytes, unless the first alone is larger. Stores their size in *ret_bytes.
 *
 * The sizes of applied entries (those up to log.floor) are unknown here. If `first` is such an entry, this limits only
 * the number of entries, and the driver later sends as many of them as fit. *ret_is_size_known is then false, and
 * *ret_bytes is the whole budget, as an estimate. */
static raft_index plan_append(const struct raft *raft, raft_index first, uint32_t budget, uint64_t *ret_bytes,
                              bool *ret_is_size_known)
{
    raft_index last = raft->log.last;
    if (last - first >= raft->options.append_max_entries)
        last = first + raft->options.append_max_entries - 1;

    *ret_is_size_known = first > raft->log.floor;
    *ret_bytes = budget;
    if (*ret_is_size_known) {
        last = raft_log_fit(&raft->log, first, last, budget);
        *ret_bytes = raft_log_bytes(&raft->log, /* after */ first - 1, last);
    }
    return last;
}

/* Returns the most payload bytes that the peer's next APPEND may have. */
static uint32_t budget_of(const struct raft *raft, const struct progress *p)
{
    uint64_t left_bytes = raft->options.inflight_max_bytes - p->inflight_bytes;
    return (uint32_t)MIN(left_bytes, raft->options.append_max_bytes);
}

/* Sends a probe, unless the previous one is still unanswered. */
static void send_probe(struct raft *raft, struct progress *p)
{
    if (p->probe_sent)
        return;
    p->probe_sent = true;

    uint64_t unused_bytes;
    bool unused_is_known;
    uint32_t budget = raft->options.append_max_bytes;
    raft_index last = raft->log.last;
    if (p->next <= last) /* otherwise there are no entries to send, and the APPEND is empty */
        last = plan_append(raft, p->next, budget, &unused_bytes, &unused_is_known);
    send_append(raft, p, p->next, last, budget);
}

/* Sends new entries to a peer in the state RAFT_REPLICATE, until all are sent or the window is full. If an APPEND's
 * size is unknown, sending pauses until the driver reports it. If only the commit index is new, sends that alone. */
static void stream_entries(struct raft *raft, struct progress *p)
{
    while (p->next <= raft->log.last && !p->awaits_append_size && !progress_window_full(p, &raft->options)) {
        uint64_t bytes;
        bool is_size_known;
        uint32_t budget = budget_of(raft, p);
        raft_index first = p->next, last = plan_append(raft, first, budget, &bytes, &is_size_known);
        send_append(raft, p, first, last, budget);
        progress_sent(p, first, last, bytes); /* advances p->next */
        p->awaits_append_size = !is_size_known;
    }

    /* Each APPEND also carries the commit index. Stop if the peer was sent the latest one, or if sending must wait. */
    if (p->sent_commit >= raft->commit || p->awaits_append_size || progress_window_full(p, &raft->options))
        return;

    /* The peer lacks only the new commit index, so send it in an APPEND without entries (last < first). The option
     * lazy_commit postpones that packet, because new entries may soon carry the index anyway. */
    if (!raft->options.lazy_commit || raft->must_send_commit)
        send_append(raft, p, p->next, p->next - 1, /* bytes_max */ 0);
    else
        raft->owes_commit = true;
}

/* Sends the peer what its state allows, or requests an install if its next entry is compacted. */
static void replicate_peer(struct raft *raft, struct progress *p)
{
    if (p->state != RAFT_PROBE && p->state != RAFT_REPLICATE)
        return;

    /* An APPEND needs the term of the entry before its first one. The log knows no terms below its base. */
    if (p->next - 1 < raft->log.base.index) {
        replicate_need_install(raft, p, /* must_be_full */ false);
        return;
    }

    if (p->state == RAFT_PROBE)
        send_probe(raft, p);
    else
        stream_entries(raft, p);
}

/* Creates the APPENDs that are due for all peers. Called when the driver takes an update. */
void replicate_all(struct raft *raft)
{
    /* The loop sets owes_commit again if necessary. */
    raft->replicate_wanted = raft->owes_commit = false;
    if (raft->role == RAFT_LEADER)
        for (uint32_t i = 0; i < raft->peers_count; i++)
            replicate_peer(raft, &raft->peers[i]);

    /* A request to send the commit index even without entries holds for only one update. */
    raft->must_send_commit = false;
}

bool raft_owes_commit(const struct raft *raft)
{
    return raft->owes_commit;
}

void raft_send_commit(struct raft *raft)
{
    if (raft->owes_commit)
        raft->must_send_commit = raft->replicate_wanted = true;
}

void replicate_need_install(struct raft *raft, struct progress *p, bool must_be_full)
{
    p->must_install_full |= must_be_full;

    /* An install begins with an offer to the peer. If one has begun already, wait for its result. */
    if (p->install_offered)
        return;

    progress_probe(p); /* only to drop the record of APPENDs in flight; the state is set below */
    p->state = p->must_install_full ? RAFT_PROGRESS_FULL : RAFT_PROGRESS_DELTA;

    p->needs_install = true;
    raft->installs_due = true;
}

/* ---- heartbeats ----------------------------------------------------------------------------------- */
/* Sends each peer a heartbeat, which shows that this node still leads, and carries its commit index. That index may be
 * beyond the peer's log. This is safe, because a follower commits only entries that it has compared with the leader's
 * log (R17F). */
void replicate_heartbeats(struct raft *raft)
{
    raft->heartbeat_elapsed = 0;

    /* A follower considers itself up to date once it has applied a heartbeat's commit index. That is right only if no
     * other leader has committed more. So set RAFT_UNCONFIRMED unless all of this holds:
     * - This leader has committed an entry of its own term, and with it those of all earlier leaders.
     * - A majority has replied lately; replicate_confirmed_tick then returns the current tick.
     * - This leader has told no other node to take over. */
    bool is_confirmed =
        replicate_has_own_term_commit(raft) && replicate_confirmed_tick(raft) == raft->tick && !raft->take_over_sent;

    for (uint32_t i = 0; i < raft->peers_count; i++) {
        struct progress *p = &raft->peers[i];
        struct raft_packet *packet = out_packet(raft, RAFT_HEARTBEAT, p->peer);

        /* struct raft_packet explains number, tick and echo. A tick from before a restart is useless, so to_boot says
         * from which start of the peer the echo comes. */
        packet->number = raft->reads.round_number;
        packet->to_boot = p->boot;
        packet->tick = raft->tick;
        packet->echo = p->peer_tick;

        packet->commit = raft->commit;
        if (!is_confirmed)
            packet->flags |= RAFT_UNCONFIRMED;
        flag_if_peer_forgot(packet, p, raft->term);
    }
}

/* Once per heartbeat interval, reminds the driver of the peers that need an install, and repeats the offers of
 * installs that peers have not answered. This has its own timer, because reads trigger early heartbeats and so reset
 * the heartbeat timer. */
static void tick_installs(struct raft *raft)
{
    if (++raft->installs_elapsed < raft->options.heartbeat_ticks)
        return;
    raft->installs_elapsed = 0;
    for (uint32_t i = 0; i < raft->peers_count; i++) {
        struct progress *p = &raft->peers[i];
        if (p->needs_install && !p->install_offered)
            raft->installs_due = true;
        if (p->install_offered && !p->install_accepted)
            install_send_offer(raft, p); /* the offer may have been lost */
    }
}

void replicate_tick(struct raft *raft)
{
    if (++raft->heartbeat_elapsed >= raft->options.heartbeat_ticks)
        replicate_heartbeats(raft);
    tick_installs(raft);
}

enum err raft_propose(struct raft *raft, struct raft_entry *entries, uint32_t count, struct raft_pos *ret_first)
{
    if (raft->role != RAFT_LEADER)
        return ERR_NOT_LEADER;
    if (raft->transfer_to != 0)
        return ERR_TRANSFERRING;
    if (count == 0)
        return ERR_IGNORED;

    uint64_t bytes = 0;
    for (uint32_t i = 0; i < count; i++) {
        assert(entries[i].kind == RAFT_ENTRY_DATA || entries[i].kind == RAFT_ENTRY_EMPTY);
        if (entries[i].size_bytes > raft->options.entry_max_bytes)
            return ERR_TOO_LARGE;
        bytes += entries[i].size_bytes;
    }
    /* Refuse the proposal if too many bytes would be waiting for their commit. But accept it if none are waiting now.
     * Otherwise a proposal larger than the limit could never succeed. Entries without a payload always pass. */
    uint64_t uncommitted_bytes = raft_log_bytes(&raft->log, raft->commit, raft->log.last);
    if (bytes > 0 && uncommitted_bytes > 0 && uncommitted_bytes + bytes > raft->options.uncommitted_max_bytes)
        return ERR_BUSY;

    replicate_append(raft, entries, count);
    *ret_first = entries[0].pos;
    return OK;
}

void raft_filled(struct raft *raft, node_id to, raft_index last, uint32_t count, uint32_t bytes)
{
    struct progress *p = member_peer(raft, to);
    if (p == NULL)
        return;

    bool was_paused = p->awaits_append_size;
    progress_filled(p, last, count, bytes);

    /* Continue if sending was waiting for this report, or if entries remain, as far as the window allows. */
    bool has_more = was_paused || p->next <= raft->log.last;
    if (has_more && !progress_window_full(p, &raft->options))
        raft->replicate_wanted = true;
}

void raft_unreachable(struct raft *raft, node_id peer)
{
    struct progress *p = member_peer(raft, peer);

    /* A transfer of the leadership blocks proposals. Do not let them wait for a peer that cannot be reached. */
    if (raft->transfer_to == peer)
        transfer_cancel(raft);

    if (p == NULL || p->state != RAFT_REPLICATE)
        return;

    /* The unacknowledged APPENDs may be lost. Start again after `match`, one packet at a time. */
    p->next = p->match + 1;
    progress_probe(p);
}

void raft_reachable(struct raft *raft, node_id peer)
{
    if (raft->role == RAFT_LEADER && member_peer(raft, peer) != NULL)
        replicate_heartbeats(raft);
}
