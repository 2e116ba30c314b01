/* SPDX-License-Identifier: Apache-2.0 */
/* The leader's record of a peer (struct progress) is in one of these states.
 *
 * PROBE: the leader does not know how far the logs match. It sends one APPEND, and the next only after a reply to
 * that APPEND or to a heartbeat.
 *
 * REPLICATE: APPENDs are sent without waiting, up to a limit of packets and bytes in flight (the window).
 *
 * DELTA and FULL: the peer needs an install, or one is running. No APPENDs are sent. */
#include "raft/progress.h"

#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/check.h"

enum { INFLIGHT_MIN = 8 };

/* Creates the leader's record of a peer. `last` is the last index of the leader's log, and tick is the current time.
 * The first probe assumes that the peer has the whole log. */
void progress_init(struct progress *p, node_id peer, uint64_t record_id, raft_index last, uint64_t tick)
{
    memset(p, 0, sizeof(*p));
    p->peer = peer;
    p->record_id = record_id;
    p->state = RAFT_PROBE;
    p->next = last + 1;

    /* The peer's silence is measured from now. */
    p->heard_tick = p->confirmed_tick = tick;

    /* A leader steps down if too few peers are active. A new peer has had no time to reply, so it starts as active. */
    p->active = true;

    /* Start the first catch-up round. */
    p->round_goal_index = last;
    p->round_start_tick = tick;
    p->round_ticks = UINT32_MAX;
}

void progress_done(struct progress *p)
{
    free(p->inflights);
    memset(p, 0, sizeof(*p));
}

/* Returns APPEND number i of those in flight; 0 is the oldest. They are in a ring whose capacity is a power of two. */
static struct inflight *inflight_at(const struct progress *p, uint32_t i)
{
    return &p->inflights[(p->inflight_first + i) & (p->inflight_capacity - 1)];
}

/* Empties the list of APPENDs in flight, when the peer enters a new state. */
static void clear_window(struct progress *p)
{
    p->inflight_first = p->inflight_count = 0;
    p->inflight_bytes = 0;
    p->awaits_append_size = false;
}

void progress_probe(struct progress *p)
{
    clear_window(p);
    p->state = RAFT_PROBE;
    p->probe_sent = false;
    if (p->next <= p->match)
        p->next = p->match + 1;
}

void progress_replicate(struct progress *p)
{
    clear_window(p);
    p->state = RAFT_REPLICATE;
    p->probe_sent = false;
    p->next = p->match + 1;
}

/* Removes the APPENDs that end at or below index from those in flight, because the peer has acknowledged them. */
static void drop_acknowledged(struct progress *p, raft_index index)
{
    while (p->inflight_count > 0 && inflight_at(p, 0)->last <= index) {
        p->inflight_bytes -= inflight_at(p, 0)->bytes;
        p->inflight_first = (p->inflight_first + 1) & (p->inflight_capacity - 1);
        p->inflight_count--;
    }

    /* With nothing in flight, there is no APPEND whose size the leader must wait for. */
    if (p->inflight_count == 0)
        p->awaits_append_size = false;
}

bool progress_ack(struct progress *p, raft_index index)
{
    drop_acknowledged(p, index);
    if (index <= p->match)
        return false;

    p->match = index;
    if (p->next <= index)
        p->next = index + 1;
    return true;
}

bool progress_handle_refusal(struct progress *p, raft_index refused_index, raft_index hint, raft_index base)
{
    /* In REPLICATE, a refusal means that an APPEND was lost or the logs differ. */
    if (p->state == RAFT_REPLICATE) {
        if (refused_index <= p->match)
            return false; /* the peer has acknowledged that entry since */

        /* Normally, go back to the first entry that the peer has not acknowledged. But if the leader has already
         * removed that entry from its log, going back so far would force an install. In that case use the hint, if it
         * lies between match and the refused entry. For example, the peer has acknowledged entry 10, the leader's log
         * begins at 21, and the hint says that the peer may have all entries up to 25: try entry 26. */
        p->next = p->match + 1;
        bool is_next_compacted = p->match < base;
        if (is_next_compacted && hint > p->match && hint < refused_index)
            p->next = hint + 1;
        progress_probe(p);
        return true;
    }

    if (p->state != RAFT_PROBE || refused_index != p->next - 1)
        return false; /* not a reply to the last probe */

    /* In PROBE, the peer has refused the last probe, so try an earlier place. The next probe begins after the hint,
     * with two limits: it begins at least one entry earlier than the refused probe, but never repeats entries that the
     * peer has acknowledged. */
    raft_index old_next = p->next;
    raft_index max_previous_index = refused_index > 0 ? refused_index - 1 : 0;
    raft_index next = MIN(hint, max_previous_index) + 1;
    p->next = MAX(next, p->match + 1);

    /* If `next` has not moved, the same probe would be refused again at once. Count it as sent, which delays it until
     * the next heartbeat reply. */
    p->probe_sent = p->next == old_next;
    p->awaits_append_size = false; /* the size of a refused APPEND does not matter */
    return true;
}

bool progress_window_full(const struct progress *p, const struct raft_options *options)
{
    return p->inflight_count >= options->inflight_max_packets || p->inflight_bytes >= options->inflight_max_bytes;
}

void progress_sent(struct progress *p, raft_index first, raft_index last, uint64_t bytes)
{
    assert(p->state == RAFT_REPLICATE && first == p->next && last >= first);

    if (p->inflight_count == p->inflight_capacity) {
        uint32_t capacity = p->inflight_capacity == 0 ? INFLIGHT_MIN : p->inflight_capacity * 2;
        struct inflight *bigger = alloc_array(capacity, sizeof(*bigger));
        for (uint32_t i = 0; i < p->inflight_count; i++)
            bigger[i] = *inflight_at(p, i);
        free(p->inflights);
        p->inflights = bigger;
        p->inflight_capacity = capacity;
        p->inflight_first = 0;
    }

    p->inflight_count++;
    *inflight_at(p, p->inflight_count - 1) = (struct inflight){first, last, bytes};
    p->inflight_bytes += bytes;
    p->next = last + 1;
}

/* Removes the APPENDs from number i on from those in flight. The APPEND before them was sent with fewer entries than
 * planned, so they follow a gap, and the peer will refuse them. */
static void drop_window_from(struct progress *p, uint32_t i)
{
    for (uint32_t j = i; j < p->inflight_count; j++)
        p->inflight_bytes -= inflight_at(p, j)->bytes;
    p->inflight_count = i;
}

void progress_filled(struct progress *p, raft_index last, uint32_t count, uint32_t bytes)
{
    p->awaits_append_size = false;
    if (p->state != RAFT_REPLICATE)
        return; /* only this state records APPENDs in flight */

    /* Find the APPEND by its first entry, and replace the planned range and size with the real ones. */
    raft_index first = last + 1 - count;
    for (uint32_t i = p->inflight_count; i-- > 0;) {
        struct inflight *append = inflight_at(p, i);
        if (append->first != first)
            continue;

        /* The driver never sends more entries than planned. If it reports more, the report is about an older APPEND
         * that began at the same entry, and that the leader has given up since. */
        if (last > append->last)
            return;

        bool is_short = last < append->last;
        p->inflight_bytes += bytes;
        p->inflight_bytes -= append->bytes;
        append->bytes = bytes;
        append->last = last;

        /* If the driver has sent fewer entries than planned, the peer's log would have a gap before the later APPENDs.
         * Remove those from the window, and continue sending at the first entry that was left out. */
        if (is_short) {
            uint32_t kept_count = count == 0 ? i : i + 1; /* an APPEND without entries is not in flight either */
            drop_window_from(p, kept_count);
            p->next = MAX(last, p->match) + 1;
        }
        return;
    }
}

/* The next round has `last`, the leader's last index, as its goal. */
void progress_time_catch_up(struct progress *p, raft_index last, uint64_t tick)
{
    if (p->match < p->round_goal_index)
        return;

    uint64_t ticks = tick - p->round_start_tick;
    p->round_ticks = (uint32_t)MIN(ticks, UINT32_MAX - 1); /* UINT32_MAX means that nothing was measured */
    p->round_goal_index = last;
    p->round_start_tick = tick;
}

/* For tests: asserts the invariants of the record. */
void progress_check(const struct progress *p, const struct raft_options *options)
{
    assert(p->next > p->match);
    assert(p->inflight_count <= options->inflight_max_packets);
    if (p->state != RAFT_REPLICATE)
        assert(p->inflight_count == 0 && p->inflight_bytes == 0);

    /* The APPENDs in flight ascend without overlap, and their sizes add up to inflight_bytes. */
    uint64_t bytes = 0;
    raft_index previous_last = 0;
    for (uint32_t i = 0; i < p->inflight_count; i++) {
        const struct inflight *append = inflight_at(p, i);
        assert(append->first > previous_last && append->last >= append->first && append->last < p->next);
        previous_last = append->last;
        bytes += append->bytes;
    }
    assert(bytes == p->inflight_bytes);

    if (p->install_offered) {
        assert(p->state == RAFT_PROGRESS_DELTA || p->state == RAFT_PROGRESS_FULL);
        assert(!p->needs_install);
    }
}
