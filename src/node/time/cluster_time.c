/* SPDX-License-Identifier: Apache-2.0 */
/* Computes the cluster time. It is kept as an offset to the boot clock (state/clock.h), and so are the wall clocks of
 * the members, which exchange them about once a second.
 *
 * 1. The time follows the median of the clocks while a majority of the members agrees with that median. A node that
 *    has seen no such majority since its start proposes nothing.
 * 2. A clock *step* (a change of more than TIME_STEP_MS) is followed only when it has lasted for TIME_FRESH_MS.
 *    Replies can be that old, so two clocks that are wrong one after the other could look like a majority. While a
 *    forward step is pending, the node proposes nothing: its machine may have been suspended, and messages with the
 *    old time would expire early. For the same reason, a step back by more than TIME_JUMP_MS behind the trusted time
 *    (rule 4) stays pending until an operator clears the alarm clock_jumped.
 * 3. Data expires only while a majority confirms the time.
 * 4. The *brake*: nothing expires while the time is more than TIME_JUMP_MS ahead of the *trusted time*. That advances
 *    only with the boot clock, so steps add up. A node takes over the latest trusted time of the members that reply.
 *    The current time becomes the trusted time in three cases:
 *    - The cluster is new. A restored one begins with the time of its sources.
 *    - An operator clears the alarm clock_jumped.
 *    - The cluster may have been off, for at most TIME_OFF_MS: this node has just started, it was not braked when it
 *      stopped, and no member has a later trusted time.
 * 5. A slot's leader proposes its writes and its expiry. So a node that has lacked the clocks of a majority for
 *    TIME_LACK_MS leads only if no other node can.
 *
 * An alarm is raised whenever one of these rules delays writes or expiry. Only the trusted time is stored.
 *
 * The time is *confirmed* while a majority agrees with it, and no step is pending. It is *known*, so that the node may
 * timestamp writes, if it has been confirmed at least once, and no forward step is pending. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/disk/disk.h"
#include "node/health/alarm.h"
#include "node/health/health.h"
#include "node/state/node_state.h"
#include "node/time/cluster_time.h"
#include "sys/log.h"
#include "wire/frame.h"

enum {
    TIME_STEP_MS = 5000, /* clocks that differ by at most this much agree */
    TIME_HOUR_MS = 3600000,
    TIME_DAY_MS = 24 * TIME_HOUR_MS,
    TIME_JUMP_MS = TIME_HOUR_MS,
    TIME_OFF_MS = 7 * TIME_DAY_MS,
    TIME_DRIFT_DIVISOR = 1000, /* the boot clock may be slow by one part in this many */
    /* The interval at which clocks are exchanged. The frames also serve as pings (health/health.c). With a round number
     * they could miss every pause of a peer that pauses regularly, as under a quota of processor time. */
    TIME_ASK_MS = 1137,
    TIME_ASK_FIRST_MS = 100, /* the same interval until a majority has agreed for the first time */
    TIME_FRESH_MS = 10000,   /* older replies are ignored */
    TIME_TRIP_MAX_MS = 2000, /* replies with a longer round trip are ignored */
    TIME_LACK_MS = 2000,     /* rule 5; a start or a pause must not move leaders */
    TIME_STORE_MS = 60000    /* the trusted time is stored when it has changed by this much */
};
#define TIME_MAX_MS 253402300799999ull /* end of the year 9999 */

/* The state of the rules. Their result is node->clock. All offsets are a Unix time minus the boot clock of this
 * node. */
struct cluster_time {
    bool was_ever_confirmed;        /* rule 1: a majority has agreed at least once since the start */
    int64_t step_offset_ms;         /* rule 2: the offset that the majority reported last */
    uint64_t step_since_ms;         /* rule 2: boot clock when the pending step began; 0: none is pending */
    bool refuses_step;              /* rule 2: the pending step waits for an operator */
    uint64_t trusted_ms, stored_ms; /* rule 4: the trusted time, and its value on disk; 0: none */
    uint64_t started_with_ms;       /* rule 4: stored_ms at the start */
    uint64_t advanced_ms;           /* rule 4: boot clock when trusted_ms last advanced; 0: not since the start */
    uint64_t confirmed_ms;          /* rule 4: boot clock when a majority first agreed */
    bool is_braked;
    /* Rule 4: a node has watched the clocks since the trusted time, so the cluster was not just off. That is stored while
     * the node is braked. */
    bool is_watched, is_stored_as_watched;
    uint64_t lack_since_ms; /* rule 5: boot clock when the node first found that it lacks the time; 0: it has it */
    /* Times of the boot clock. asked_ms: when the members' clocks were last requested. joined_ms: since when this
     * process has been in a cluster */
    uint64_t asked_ms, joined_ms;
};

/* Summary of the clocks that the members have reported recently. */
struct poll {
    /* number of members that count towards the majority, and of those that have replied, with this node */
    uint32_t members_count, heard_count;
    int64_t median_offset_ms; /* the median offset; this node's own offset if no majority agrees */
    bool is_agreed;           /* a majority of the members is near the median */
    uint64_t trusted_ms;      /* the latest trusted time among the members that have replied */
};

static uint64_t boot_now(const struct node *node)
{
    return node->world.boot_ms(node->world.arg);
}

/* Returns the offset of a wall clock that showed wall_ms when the boot clock showed boot_ms. The limit TIME_MAX_MS
 * keeps a wrong clock from causing an overflow. */
static int64_t offset_of(uint64_t wall_ms, uint64_t boot_ms)
{
    return (int64_t)(MIN(wall_ms, TIME_MAX_MS)) - (int64_t)boot_ms;
}

static int64_t own_offset(const struct node *node)
{
    return offset_of(node->world.wall_ms(node->world.arg), boot_now(node));
}

static bool is_same_time(int64_t a, int64_t b)
{
    return llabs(a - b) <= TIME_STEP_MS;
}

/* ---- the members' clocks --------------------------------------------------------------------- */

static bool has_recent_clock(const struct node *node, const struct peer *peer, uint64_t within_ms)
{
    return peer->clock_heard_ms != 0 && boot_now(node) - peer->clock_heard_ms < within_ms;
}

/* Sends this node's wall clock to the peer in a CLOCK frame, together with its trusted time, the times of the last
 * backups, and its health.
 *
 * A frame can ask, answer, or both. A node asks by putting its boot clock into asked_ms. The answer echoes that value
 * in answered_ms, from which the asker learns the round trip. Pass answered_ms 0 to ask without answering. */
static void send_clock(struct node *node, const struct peer *peer, uint64_t answered_ms)
{
    /* An answer also asks back if this node lacks a recent clock of the peer. */
    bool asks = answered_ms == 0 || !has_recent_clock(node, peer, TIME_FRESH_MS);
    struct frame_clock clock = {.asked_ms = asks ? boot_now(node) : 0,
                                .last_backup_ms = node_last_backup_ms(node, NODE_BACKUP_ANY),
                                .last_full_backup_ms = node_last_backup_ms(node, NODE_BACKUP_FULL),
                                .answered_ms = answered_ms,
                                .wall_ms = node->world.wall_ms(node->world.arg),
                                .trusted_ms = node->time->trusted_ms};
    health_send(node, peer->member.id, &clock);

    struct buf body = BUF_INIT;
    frame_put_clock(&body, &clock);
    /* If the frame is lost, the next exchange repeats the request. */
    (void)node->world.send_frame(node->world.arg, peer->member.id, FRAME_CLOCK, buf_bytes(&body));
    buf_done(&body);
}

void time_receive(struct node *node, node_id from, const struct frame_clock *clock)
{
    struct peer *peer = node_find_peer(node, from);
    uint64_t boot_ms = boot_now(node), round_trip_ms = boot_ms - clock->answered_ms;
    if (peer == NULL || from == node->options.id)
        return;

    health_receive(node, from, clock);

    bool is_answer = clock->answered_ms != 0;
    bool is_timely = clock->answered_ms <= boot_ms && round_trip_ms <= TIME_TRIP_MAX_MS;

    /* A peer that was paused answers several pings at once. Only the first counts, so that a pause is one sample. */
    if (is_answer && clock->answered_ms >= peer->round_trip_ended_ms && clock->answered_ms <= boot_ms) {
        peer->round_trips_ms[1] = peer->round_trips_ms[0];
        peer->round_trips_ms[0] = round_trip_ms;
        peer->round_trip_ended_ms = boot_ms;
    }

    /* A late answer is too imprecise to use. Do not reply to a request in the same frame either: the reply would ask
     * again for the clock that is still missing, and on a slow link the two nodes would reply to each other forever. */
    if (is_answer && !is_timely)
        return;

    /* Store the peer's clock as an offset, assuming that the peer read it halfway through the round trip. */
    if (is_answer) {
        peer->clock_offset_ms = offset_of(clock->wall_ms, boot_ms - round_trip_ms / 2);
        peer->trusted_ms = MIN(clock->trusted_ms, TIME_MAX_MS);
        peer->clock_heard_ms = boot_ms;
    }

    if (clock->asked_ms != 0)
        send_clock(node, peer, clock->asked_ms);
}

static int compare_offsets(const void *a, const void *b)
{
    int64_t left = *(const int64_t *)a, right = *(const int64_t *)b;
    return (left > right) - (left < right);
}

/* Returns whether the peer counts towards the majority even while it does not reply. Nodes that have never
 * connected and leaving nodes do not, so that their absence cannot stop the time. */
static bool counts_while_silent(const struct peer *peer)
{
    return !peer->is_awaited && peer->state != MEMBERS_LEAVING;
}

/* Summarizes the recent clocks, beginning with this node's own: their median, whether a majority of the members agrees
 * with it (rule 1), and the latest trusted time. If no majority agrees, this node's clock replaces the median. */
static struct poll summarize_clocks(const struct node *node)
{
    int64_t clocks[NODE_MEMBERS_MAX + 1] = {own_offset(node)};
    struct poll ret = {.members_count = 1, .heard_count = 1, .trusted_ms = node->time->trusted_ms};
    for (uint32_t i = 0; i < node->peers_count; i++) {
        const struct peer *peer = &node->peers[i];
        if (peer->member.id == node->options.id)
            continue;

        if (has_recent_clock(node, peer, TIME_FRESH_MS)) {
            clocks[ret.heard_count++] = peer->clock_offset_ms;
            ret.trusted_ms = MAX(ret.trusted_ms, peer->trusted_ms);
            ret.members_count++;
        } else if (counts_while_silent(peer)) {
            ret.members_count++;
        }
    }

    qsort(clocks, ret.heard_count, sizeof(clocks[0]), compare_offsets);
    ret.median_offset_ms = clocks[ret.heard_count / 2];
    uint32_t agreeing = 0;
    for (uint32_t i = 0; i < ret.heard_count; i++)
        agreeing += is_same_time(clocks[i], ret.median_offset_ms);

    ret.is_agreed = agreeing * 2 > ret.members_count;
    if (!ret.is_agreed)
        ret.median_offset_ms = own_offset(node);
    return ret;
}

/* ---- the rules ------------------------------------------------------------------------------- */

/* Returns the trusted time as of now, but no later than the cluster time; 0: there is none. */
static uint64_t trusted_now(const struct node *node)
{
    const struct cluster_time *time = node->time;
    uint64_t passed_ms = time->advanced_ms == 0 ? 0 : boot_now(node) - time->advanced_ms;
    return MIN(time->trusted_ms + passed_ms, node_time_ms(node));
}

static void raise_jump_alarm(struct node *node, int64_t step_ms)
{
    uint64_t size_ms = (uint64_t)llabs(step_ms);
    bool has_days = size_ms >= 2 * (uint64_t)TIME_DAY_MS;
    uint64_t unit_ms = has_days ? TIME_DAY_MS : 60000;
    log_warn("node", "the time has jumped, nothing expires until the alarm is cleared", "ahead_ms=%" PRId64, step_ms);
    alarm_raise(node, NODE_ALARM_CLOCK_JUMPED,
                "nothing expires, because the %s by %" PRIu64
                " %s: correct the clocks if they are wrong, otherwise run "
                "'lethectl alarm clear %" PRIu64 "-clock_jumped'",
                step_ms > 0 ? "time has jumped ahead" : "clocks have jumped back", (size_ms + unit_ms / 2) / unit_ms,
                has_days ? "days" : "minutes", (uint64_t)node->options.id);
}

/* Whether a time is so early that it needs an operator (rule 2). Soon after a start, the clocks may take back what the
 * node has accepted as the time for which it was off: NTP corrects a wrong hardware clock then. */
static bool is_far_back(const struct node *node, int64_t offset_ms)
{
    const struct cluster_time *time = node->time;
    uint64_t earliest_ms = trusted_now(node);
    if (time->started_with_ms != 0 && boot_now(node) - time->confirmed_ms < TIME_HOUR_MS)
        earliest_ms = MIN(earliest_ms, time->started_with_ms);
    return (int64_t)boot_now(node) + offset_ms + TIME_JUMP_MS < (int64_t)earliest_ms;
}

static void set_refuses_step(struct node *node, bool refuses_step, int64_t step_ms)
{
    struct cluster_time *time = node->time;
    if (refuses_step && !time->refuses_step)
        raise_jump_alarm(node, step_ms);
    else if (!refuses_step && time->refuses_step && !time->is_braked)
        alarm_end(node, NODE_ALARM_CLOCK_JUMPED);
    time->refuses_step = refuses_step;
}

/* Adjusts the offset by rules 1 and 2, and decides whether the time is known. Returns whether it is confirmed. */
static bool follow_majority(struct node *node, const struct poll *poll)
{
    struct cluster_time *time = node->time;
    int64_t offset_ms = atomic_load(&node->clock.offset_ms);
    int64_t ahead_ms = poll->median_offset_ms - offset_ms; /* how far the poll is ahead of this node's time */

    /* Rule 2: measure how long the majority has reported the same step. A different step begins the wait again. */
    bool is_step = poll->is_agreed && time->was_ever_confirmed && !is_same_time(ahead_ms, 0);
    if (!is_step)
        time->step_since_ms = 0;
    else if (time->step_since_ms == 0 || !is_same_time(poll->median_offset_ms, time->step_offset_ms))
        time->step_since_ms = boot_now(node);
    time->step_offset_ms = poll->median_offset_ms;
    bool is_step_pending = is_step && boot_now(node) - time->step_since_ms < TIME_FRESH_MS;
    set_refuses_step(node, is_step && !is_step_pending && is_far_back(node, poll->median_offset_ms), ahead_ms);
    bool is_confirmed = poll->is_agreed && !is_step_pending && !time->refuses_step;

    if (!time->was_ever_confirmed) {
        /* No majority had agreed before this poll, so the node has timestamped nothing yet, and may change its time
         * freely. Without a majority, median_offset_ms is this node's own clock. */
        atomic_store(&node->clock.offset_ms, poll->median_offset_ms);
    } else if (is_confirmed && is_step) {
        log_warn("node", "the clocks of a majority have jumped, following them", "step_ms=%" PRId64, ahead_ms);
        atomic_store(&node->clock.offset_ms, poll->median_offset_ms);
    } else if (is_confirmed) {
        /* Correct only half of a small difference, to smooth errors of measurement. */
        atomic_store(&node->clock.offset_ms, offset_ms + ahead_ms / 2);
    }
    if (is_confirmed && !time->was_ever_confirmed)
        time->confirmed_ms = boot_now(node);
    time->was_ever_confirmed |= is_confirmed;

    /* While a forward step is pending, this node's time may be behind, so it must not timestamp commands. */
    bool is_behind = is_step_pending && ahead_ms > 0;
    atomic_store(&node->clock.is_known, time->was_ever_confirmed && !is_behind);
    return is_confirmed;
}

/* Advances the trusted time by what has passed on the boot clock. After a step back it waits for the time instead, so
 * that a prompt correction of that step is no jump. */
static void advance_trusted(struct node *node, uint64_t now_ms)
{
    struct cluster_time *time = node->time;
    if (time->advanced_ms == 0)
        return;

    uint64_t boot_ms = boot_now(node), passed_ms = boot_ms - time->advanced_ms;
    time->advanced_ms = boot_ms;
    if (time->trusted_ms < now_ms)
        time->trusted_ms = MIN(now_ms, time->trusted_ms + passed_ms + passed_ms / TIME_DRIFT_DIVISOR);
}

/* Sets or releases the brake (rule 4). Call it only while a majority confirms the time. */
static void update_brake(struct node *node, const struct poll *poll)
{
    struct cluster_time *time = node->time;
    uint64_t now_ms = node_time_ms(node);
    time->is_watched |= poll->trusted_ms > time->trusted_ms;
    advance_trusted(node, now_ms);

    /* A trusted time in the future would weaken the brake. */
    time->trusted_ms = MIN(MAX(time->trusted_ms, poll->trusted_ms), now_ms + TIME_JUMP_MS);
    if (time->trusted_ms == 0 || (!time->is_watched && now_ms <= time->trusted_ms + TIME_OFF_MS))
        time->trusted_ms = MAX(time->trusted_ms, now_ms);

    bool has_jumped = now_ms > time->trusted_ms + TIME_JUMP_MS;
    if (has_jumped && !time->is_braked)
        raise_jump_alarm(node, (int64_t)(now_ms - time->trusted_ms));
    else if (!has_jumped && time->is_braked)
        alarm_end(node, NODE_ALARM_CLOCK_JUMPED);

    time->is_braked = has_jumped;
    if (!has_jumped) {
        time->is_watched = true;
        time->advanced_ms = boot_now(node);
    }
}

/* Whether a node that has just started should wait before it judges a time that is far ahead (rule 4). A silent member
 * may have a later trusted time. A member that has one may be waiting likewise, and then find that the cluster was
 * off. */
static bool awaits_other_members(const struct node *node, const struct poll *poll)
{
    const struct cluster_time *time = node->time;
    if (time->is_watched || poll->trusted_ms == 0 || node_time_ms(node) <= poll->trusted_ms + TIME_JUMP_MS)
        return false;

    uint64_t waited_ms = boot_now(node) - time->confirmed_ms;
    if (poll->trusted_ms > time->trusted_ms)
        return waited_ms < 2 * TIME_FRESH_MS;
    return poll->heard_count < poll->members_count && waited_ms < TIME_FRESH_MS;
}

/* Sets node->clock.is_lacking while this node has been without the time of a majority for TIME_LACK_MS (rule 5), and
 * reports each change to the Raft groups. */
static void update_is_lacking(struct node *node, const struct poll *poll)
{
    struct cluster_time *time = node->time;
    if (poll->is_agreed && time_is_known(node))
        time->lack_since_ms = 0;
    else if (time->lack_since_ms == 0)
        time->lack_since_ms = boot_now(node);

    bool is_lacking = time->lack_since_ms != 0 && boot_now(node) - time->lack_since_ms > TIME_LACK_MS;
    if (is_lacking == node->clock.is_lacking)
        return;

    node->clock.is_lacking = is_lacking;
    disk_report(node);
}

/* Stores the trusted time if it has changed by TIME_STORE_MS, so that the brake also works after a restart. A byte
 * follows it while the brake must hold however short the jump was. 0.1.0 ignores that byte. */
static void store_trusted(struct node *node)
{
    struct cluster_time *time = node->time;
    bool is_watched = time->is_watched && (time->is_braked || time->advanced_ms == 0);
    if (llabs((int64_t)time->trusted_ms - (int64_t)time->stored_ms) < TIME_STORE_MS &&
        is_watched == time->is_stored_as_watched)
        return;
    if (space_refuses_upkeep(node)) /* a restart then finds an old time, as if the node had been down */
        return;

    struct buf value = BUF_INIT;
    buf_put_le64(&value, time->trusted_ms);
    if (is_watched)
        buf_put_u8(&value, 1);

    store_put_slot_value(disk_write_batch(node), /* slot */ 0, STORE_SLOT_TIME, buf_bytes(&value));
    disk_want_sync(node);
    buf_done(&value);

    time->stored_ms = time->trusted_ms;
    time->is_stored_as_watched = is_watched;
}

/* Raises or ends two alarms: clock_unconfirmed while no majority confirms the time, and clock_wrong while this
 * node's own wall clock differs from it. */
static void update_alarms(struct node *node, const struct poll *poll, bool is_confirmed)
{
    const char *effect = time_is_known(node) ? "nothing expires" : "writes are refused and nothing expires";
    if (is_confirmed || node->time->refuses_step) {
        alarm_end(node, NODE_ALARM_CLOCK_UNCONFIRMED);
    } else if (poll->is_agreed) {
        /* A majority agrees, but not for long enough yet, for example after a step (rule 2). */
        alarm_hold(node, NODE_ALARM_CLOCK_UNCONFIRMED,
                   "%s until the clocks have been steady for %d s: if this lasts, check NTP on all nodes", effect,
                   TIME_FRESH_MS / 1000);
    } else if (poll->heard_count * 2 > poll->members_count) {
        alarm_hold(node, NODE_ALARM_CLOCK_UNCONFIRMED,
                   "%s until the clocks of %u of the %u nodes agree within %d s; %u can be reached: correct their "
                   "clocks",
                   effect, poll->members_count / 2 + 1, poll->members_count, TIME_STEP_MS / 1000, poll->heard_count);
    } else {
        alarm_hold(node, NODE_ALARM_CLOCK_UNCONFIRMED,
                   "only %u of the %u nodes can be reached, so %s: start or reconnect the others. Remove lost ones, or "
                   "see 'lethed restore' if slots have no majority without them",
                   poll->heard_count, poll->members_count, effect);
    }

    /* Compare this node's own clock with the majority, or without a majority with the time that it uses. */
    int64_t reference_offset_ms = poll->is_agreed ? poll->median_offset_ms : atomic_load(&node->clock.offset_ms);
    int64_t error_ms = own_offset(node) - reference_offset_ms;
    if (is_same_time(error_ms, 0)) {
        alarm_end(node, NODE_ALARM_CLOCK_WRONG);
    } else {
        int64_t error_s = llabs(error_ms) / 1000;
        if (!alarm_is_raised(node, NODE_ALARM_CLOCK_WRONG))
            log_warn("node", "the clock of this node is wrong, using cluster time", "ahead_ms=%" PRId64, error_ms);
        alarm_hold(node, NODE_ALARM_CLOCK_WRONG,
                   "the clock of this node is %" PRId64 " s %s cluster time, which is used instead: correct the clock, "
                   "for example with NTP",
                   error_s, error_ms > 0 ? "ahead of" : "behind");
    }
}

/* Applies all rules to the latest clocks of the members, and publishes the result in node->clock. */
static void apply_rules(struct node *node)
{
    struct cluster_time *time = node->time;
    struct poll poll = summarize_clocks(node);
    bool is_confirmed = follow_majority(node, &poll);

    /* The brake needs a trusted time to notice a jump. A newly added node has none, and must learn it from an older
     * member. So if no trusted time is known and some members have not replied, wait for them before confirming the
     * time. The wait ends TIME_FRESH_MS after this node has started or joined. */
    bool may_learn_trusted = poll.trusted_ms == 0 && poll.heard_count < poll.members_count;
    if (may_learn_trusted && boot_now(node) - time->joined_ms < TIME_FRESH_MS)
        is_confirmed = false;

    if (is_confirmed && awaits_other_members(node, &poll))
        is_confirmed = false;

    if (is_confirmed)
        update_brake(node, &poll);

    /* Expiry reads the time through an offset of its own. TIME_NO_OFFSET there means that nothing may expire. */
    bool may_expire = is_confirmed && !time->is_braked;
    atomic_store(&node->clock.expiry_offset_ms, may_expire ? atomic_load(&node->clock.offset_ms) : TIME_NO_OFFSET);

    uint64_t trusted_ms = trusted_now(node), ahead_ms = node_time_ms(node) - trusted_ms;
    atomic_store(&node->clock.untrusted_ms, trusted_ms != 0 && ahead_ms > TIME_JUMP_MS ? ahead_ms : 0);

    update_is_lacking(node, &poll);
    store_trusted(node);
    update_alarms(node, &poll, is_confirmed);
}

void time_exchange_soon(struct node *node)
{
    node->time->asked_ms = 0; /* time_turn takes 0 as due */
}

bool time_turn(struct node *node)
{
    struct cluster_time *time = node->time;
    uint64_t boot_ms = boot_now(node);
    bool was_known = time_is_known(node);

    uint64_t interval_ms = time->was_ever_confirmed ? TIME_ASK_MS : TIME_ASK_FIRST_MS;
    bool is_due = time->asked_ms == 0 || boot_ms - time->asked_ms >= interval_ms;
    if (is_due) {
        time->asked_ms = boot_ms;
        for (uint32_t i = 0; i < node->peers_count; i++)
            if (node->peers[i].member.id != node->options.id)
                send_clock(node, &node->peers[i], /* answered_ms */ 0);
    }

    /* An operator who clears the alarm accepts the time of the clocks (rules 2 and 4). */
    bool is_alarm_cleared = (time->is_braked || time->refuses_step) && !alarm_is_raised(node, NODE_ALARM_CLOCK_JUMPED);
    if (is_alarm_cleared) {
        if (time->refuses_step)
            atomic_store(&node->clock.offset_ms, time->step_offset_ms);
        time->is_braked = time->refuses_step = false;
        time->trusted_ms = node_time_ms(node);
    }

    /* A node that has not joined a cluster yet (history == 0) skips the rules: it would be a majority by itself, and
     * would trust its own, possibly wrong clock. It only advances joined_ms, which therefore stops at the time of
     * joining.
     *
     * A member normally applies the rules once per exchange of clocks. Before the time is first confirmed, it applies
     * them in every turn, because writes are waiting for that confirmation. */
    if (atomic_load(&node->history) == 0)
        time->joined_ms = boot_ms;
    else if (is_due || is_alarm_cleared || !time->was_ever_confirmed)
        apply_rules(node);

    return time_is_known(node) && !was_known;
}

/* ---- creating and freeing -------------------------------------------------------------------- */

void time_new(struct node *node)
{
    node->time = alloc_zero(sizeof(*node->time));
    node->time->joined_ms = boot_now(node);

    /* Until a majority has agreed, the node uses its own clock, and nothing expires. */
    atomic_store(&node->clock.offset_ms, own_offset(node));
    atomic_store(&node->clock.expiry_offset_ms, TIME_NO_OFFSET);
}

enum err time_boot(struct node *node, struct why *why)
{
    struct store_value value;
    struct bytes bytes;
    store_value_init(&value);
    enum err err =
        store_get_slot_value(node->store, /* snapshot */ NULL, /* slot */ 0, STORE_SLOT_TIME, &value, &bytes);
    if (err == OK) {
        struct reader reader = reader_of(bytes);
        uint64_t stored_ms = reader_le64(&reader);
        node->time->trusted_ms = node->time->stored_ms = node->time->started_with_ms = MIN(stored_ms, TIME_MAX_MS);
        node->time->is_watched = node->time->is_stored_as_watched = reader_left(&reader) > 0;
    }
    store_value_done(&value);

    if (err == OK || err == ERR_NOT_FOUND)
        return OK;
    return why_set(why, err, "cannot read the time at which this node last ran");
}

void time_free(struct node *node)
{
    free(node->time);
}
