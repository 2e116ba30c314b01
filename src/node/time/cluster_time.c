/* SPDX-License-Identifier: Apache-2.0 */
/* Computes the cluster time. It is kept as an offset to the boot clock (state/clock.h), and so are the wall clocks of
 * the members, which exchange them about once a second.
 *
 * 1. The time follows the median of the clocks while a majority of the members agrees with that median. A node that
 *    has seen no such majority since its start proposes nothing.
 * 2. A clock *step* (a change of more than TIME_STEP_MS) is followed only when it has lasted for TIME_FRESH_MS.
 *    Replies can be that old, so two clocks that are wrong one after the other could look like a majority. While a
 *    forward step is pending, the node proposes nothing: its machine may have been suspended, and messages with the
 *    old time would expire early.
 * 3. Data is deleted by age only while a majority confirms the time.
 * 4. Hiding can be undone, and deleting cannot. So reads hide expired messages by the cluster time (node_hiding), while
 *    deletes go by the expiry time, which follows it slowly. The cluster time never goes below a floor. expiry_time.c
 *    has both.
 * 5. A slot's leader proposes its writes and its expiry. So a node that has lacked the clocks of a majority for
 *    TIME_LACK_MS leads only if no other node can.
 *
 * An alarm is raised whenever one of these rules delays writes or expiry.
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
#include "node/time/expiry_time.h"
#include "sys/log.h"
#include "wire/frame.h"
#include "wire/level.h"

enum {
    /* The interval at which clocks are exchanged. The frames also serve as pings (health/health.c). With a round number
     * they could miss every pause of a peer that pauses regularly, as under a quota of processor time. */
    TIME_ASK_MS = 1137,
    TIME_ASK_FIRST_MS = 100, /* the same interval until a majority has agreed for the first time */
    TIME_FRESH_MS = 10000,   /* older replies are ignored */
    TIME_TRIP_MAX_MS = 2000, /* replies with a longer round trip are ignored */
    TIME_LACK_MS = 2000      /* rule 5; a start or a pause must not move leaders */
};

/* The state of the rules. Their result is node->clock. All offsets are a Unix time minus the boot clock of this
 * node. */
struct cluster_time {
    bool was_ever_confirmed;   /* rule 1: a majority has agreed at least once since the start */
    int64_t offset_ms;         /* rule 1: of the clocks that the node follows */
    int64_t step_offset_ms;    /* rule 2: the offset that the majority reported last */
    uint64_t step_since_ms;    /* rule 2: boot clock when the pending step began; 0: none is pending */
    struct expiry_time expiry; /* rule 4 */
    /* Rule 4: the offset of this node's own clock in the last turn, and the boot clock at its last step */
    int64_t own_offset_ms;
    uint64_t own_step_ms;
    uint64_t lack_since_ms; /* rule 5: boot clock when the node first found that it lacks the time; 0: it has it */
    /* Times of the boot clock. asked_ms: when the members' clocks were last requested. joined_ms: since when this
     * process has been in a cluster */
    uint64_t asked_ms, joined_ms;
};

/* Summary of the clocks that the members have reported recently. */
struct poll {
    /* number of members that count towards the majority, and of those that have replied, with this node */
    uint32_t members_count, heard_count;
    int64_t median_offset_ms;  /* the median offset; this node's own offset if no majority agrees */
    bool is_agreed;            /* a majority of the members is near the median */
    bool is_current;           /* that holds without the replies from before the last step of this node's clock */
    struct time_bounds bounds; /* the latest ones among the other members that have replied */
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

/* Sends this node's wall clock to the peer in a CLOCK frame, together with its expiry time and floor, the times of the last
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
                                .expiry_ms = node->time->expiry.bounds.expiry_ms};
    if (node_level_is_reached(node, WIRE_LEVEL_3))
        clock.floor_ms = node->time->expiry.bounds.floor_ms;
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
        peer->expiry_ms = MIN(clock->expiry_ms, TIME_MAX_MS);
        peer->floor_ms = MIN(clock->floor_ms, TIME_MAX_MS);
        peer->clock_heard_ms = boot_ms;
        peer->clock_asked_ms = clock->answered_ms;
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
 * with it (rule 1), and the latest bounds. If no majority agrees, this node's clock replaces the median. */
static struct poll summarize_clocks(const struct node *node)
{
    int64_t clocks[NODE_MEMBERS_MAX + 1] = {own_offset(node)};
    struct poll ret = {.members_count = 1, .heard_count = 1};
    for (uint32_t i = 0; i < node->peers_count; i++) {
        const struct peer *peer = &node->peers[i];
        if (peer->member.id == node->options.id)
            continue;

        if (has_recent_clock(node, peer, TIME_FRESH_MS)) {
            clocks[ret.heard_count++] = peer->clock_offset_ms;
            ret.bounds.expiry_ms = MAX(ret.bounds.expiry_ms, peer->expiry_ms);
            ret.bounds.floor_ms = MAX(ret.bounds.floor_ms, peer->floor_ms);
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

    /* If all machines were paused together, the old replies agree with each other, and this node's clock is right. */
    uint32_t current = is_same_time(own_offset(node), ret.median_offset_ms);
    for (const struct peer *peer = node->peers; peer < node->peers + node->peers_count; peer++)
        current += has_recent_clock(node, peer, TIME_FRESH_MS) && peer->clock_asked_ms >= node->time->own_step_ms &&
                   is_same_time(peer->clock_offset_ms, ret.median_offset_ms);
    ret.is_current = current * 2 > ret.members_count;
    return ret;
}

/* ---- the rules ------------------------------------------------------------------------------- */

/* Adjusts the offset by rules 1 and 2, and decides whether the time is known. Returns whether it is confirmed. */
static bool follow_majority(struct node *node, const struct poll *poll)
{
    struct cluster_time *time = node->time;
    int64_t ahead_ms = poll->median_offset_ms - time->offset_ms; /* how far the poll is ahead of this node's time */

    /* Rule 2: measure how long the majority has reported the same step. A different step begins the wait again. */
    bool is_step = poll->is_agreed && time->was_ever_confirmed && !is_same_time(ahead_ms, 0);
    if (!is_step)
        time->step_since_ms = 0;
    else if (time->step_since_ms == 0 || !is_same_time(poll->median_offset_ms, time->step_offset_ms))
        time->step_since_ms = boot_now(node);
    time->step_offset_ms = poll->median_offset_ms;
    bool is_step_pending = is_step && boot_now(node) - time->step_since_ms < TIME_FRESH_MS;
    bool is_confirmed = poll->is_agreed && !is_step_pending;

    if (!time->was_ever_confirmed) {
        /* No majority had agreed before this poll, so the node has timestamped nothing yet, and may change its time
         * freely. Without a majority, median_offset_ms is this node's own clock. */
        time->offset_ms = poll->median_offset_ms;
    } else if (is_confirmed && is_step) {
        log_warn("node", "the clocks of a majority have jumped, following them", "step_ms=%" PRId64, ahead_ms);
        time->offset_ms = poll->median_offset_ms;
    } else if (is_confirmed) {
        /* Correct only half of a small difference, to smooth errors of measurement. */
        time->offset_ms += ahead_ms / 2;
    }
    time->was_ever_confirmed |= is_confirmed;
    return is_confirmed;
}

static bool is_own_step_recent(const struct node *node)
{
    return node->time->own_step_ms != 0 && boot_now(node) - node->time->own_step_ms < TIME_ASK_MS;
}

/* Sets the cluster time, the expiry time and the floor in node->clock. They run with the boot clock from there. */
static void publish_times(struct node *node)
{
    const struct cluster_time *time = node->time;
    const struct expiry_time *expiry = &time->expiry;
    bool has_bounds = expiry->bounds.floor_ms != 0;
    int64_t floor_offset_ms = has_bounds ? offset_of(expiry->bounds.floor_ms, expiry->advanced_ms) : time->offset_ms;
    int64_t expiry_offset_ms = has_bounds ? offset_of(expiry->bounds.expiry_ms, expiry->advanced_ms) : time->offset_ms;

    atomic_store(&node->clock.offset_ms, MAX(time->offset_ms, floor_offset_ms));
    atomic_store(&node->clock.floor_offset_ms, floor_offset_ms);
    atomic_store(&node->clock.expiry_offset_ms, expiry_offset_ms);
    atomic_store(&node->clock.unsure_ms, expiry->unsure_ms);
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

/* Raises or ends two alarms: clock_unconfirmed while no majority confirms the time, and clock_wrong while this
 * node's own wall clock differs from it. */
static void update_alarms(struct node *node, const struct poll *poll, bool is_confirmed)
{
    const char *effect =
        time_is_known(node) ? "nothing is deleted by age" : "writes are refused and nothing is deleted by age";
    if (is_confirmed) {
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
    int64_t reference_offset_ms = poll->is_agreed ? poll->median_offset_ms : node->time->offset_ms;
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

/* Applies all rules to the latest clocks of the members, and publishes the result in node->clock. is_cleared: an
 * operator has just cleared the alarm clock_jumped. */
static void apply_rules(struct node *node, bool is_cleared)
{
    struct cluster_time *time = node->time;
    struct poll poll = summarize_clocks(node);
    bool is_confirmed = follow_majority(node, &poll);

    /* A newly added node has no expiry time, and must learn it from an older member. So if none is known and some
     * members have not replied, wait for them before confirming the time. The wait ends TIME_FRESH_MS after this node
     * has started or joined. */
    bool has_bounds = time->expiry.bounds.floor_ms != 0 || poll.bounds.expiry_ms != 0;
    bool may_learn_bounds = !has_bounds && poll.heard_count < poll.members_count;
    if (may_learn_bounds && boot_now(node) - time->joined_ms < TIME_FRESH_MS)
        is_confirmed = false;

    /* A step ahead of this node's clock may be the end of a pause, of which the replies of the members know nothing. */
    bool may_have_paused =
        is_own_step_recent(node) && !poll.is_current && time->own_offset_ms > time->offset_ms + TIME_STEP_MS;
    if (may_have_paused)
        is_confirmed = false;

    /* If the clocks have just changed, the operator may mean another time, and the alarm returns. */
    if (is_confirmed) {
        uint64_t boot_ms = boot_now(node), clocks_ms = (uint64_t)MAX((int64_t)boot_ms + time->offset_ms, 1);
        if (is_cleared && poll.is_current)
            expiry_time_confirm(&time->expiry, boot_ms, clocks_ms);
        else
            expiry_time_advance(&time->expiry, boot_ms, clocks_ms, poll.bounds);
        expiry_time_report(node, &time->expiry, clocks_ms);
    }

    /* The times come first: other threads use them as soon as they see the values below. */
    publish_times(node);
    bool is_step_pending = !is_confirmed && time->step_since_ms != 0;
    atomic_store(&node->clock.pending_offset_ms, is_step_pending ? time->step_offset_ms : TIME_NO_OFFSET);
    atomic_store(&node->clock.judged_offset_ms, is_confirmed && poll.is_current ? time->own_offset_ms : TIME_NO_OFFSET);
    atomic_store(&node->clock.is_confirmed, is_confirmed);

    /* While a forward step is pending, this node's time may be behind, so it must not timestamp commands. */
    bool is_behind = may_have_paused || (is_step_pending && time->step_offset_ms > time->offset_ms);
    atomic_store(&node->clock.is_known, time->was_ever_confirmed && !is_behind);

    update_is_lacking(node, &poll);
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

    /* Reads hide by this node's clock after its step, until a majority has judged that. So ask the members at once. */
    int64_t own_offset_ms = own_offset(node);
    if (!is_same_time(own_offset_ms, time->own_offset_ms)) {
        time->own_step_ms = boot_ms;
        for (uint32_t i = 0; i < node->peers_count; i++)
            node->peers[i].clock_asked_ms = 0; /* it can be of this very millisecond */
        time_exchange_soon(node);
    }
    time->own_offset_ms = own_offset_ms;
    bool awaits_judgment = is_own_step_recent(node) && atomic_load(&node->clock.judged_offset_ms) == TIME_NO_OFFSET;

    uint64_t interval_ms = time->was_ever_confirmed ? TIME_ASK_MS : TIME_ASK_FIRST_MS;
    bool is_due = time->asked_ms == 0 || boot_ms - time->asked_ms >= interval_ms;
    if (is_due) {
        time->asked_ms = boot_ms;
        for (uint32_t i = 0; i < node->peers_count; i++)
            if (node->peers[i].member.id != node->options.id)
                send_clock(node, &node->peers[i], /* answered_ms */ 0);
    }

    bool is_cleared = expiry_time_take_clearing(node, &time->expiry);

    /* A node that has not joined a cluster yet (history == 0) skips the rules: it would be a majority by itself, and
     * would trust its own, possibly wrong clock. It only advances joined_ms, which therefore stops at the time of
     * joining.
     *
     * A member normally applies the rules once per exchange of clocks. Before the time is first confirmed, it applies
     * them in every turn, because writes are waiting for that confirmation. */
    if (atomic_load(&node->history) == 0)
        time->joined_ms = boot_ms;
    else if (is_due || is_cleared || awaits_judgment || !time->was_ever_confirmed)
        apply_rules(node, is_cleared);

    return time_is_known(node) && !was_known;
}

/* ---- creating and freeing -------------------------------------------------------------------- */

void time_new(struct node *node)
{
    node->time = alloc_zero(sizeof(*node->time));
    node->time->joined_ms = boot_now(node);

    /* Until a majority has agreed, the node uses its own clock, and nothing expires. */
    node->time->offset_ms = node->time->own_offset_ms = own_offset(node);
    atomic_store(&node->clock.pending_offset_ms, TIME_NO_OFFSET);
    atomic_store(&node->clock.judged_offset_ms, TIME_NO_OFFSET);
    publish_times(node);
}

enum err time_boot(struct node *node, struct why *why)
{
    enum err err = expiry_time_load(node, &node->time->expiry, why);
    publish_times(node);
    return err;
}

void time_free(struct node *node)
{
    free(node->time);
}
