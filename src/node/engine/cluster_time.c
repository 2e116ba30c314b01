/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster time is the boot clock, which never jumps, plus an offset. Once a second the members exchange their
 * wall clocks, and each node takes the median, if a majority of the members agrees with it within TIME_STEP_MS. If
 * there is one node, or no majority agrees, the earliest clock that is not behind the time known so far is the best
 * one. If a majority does not answer, the offset stays as it is.
 *
 * A node that belongs to no cluster yet does not judge clocks: it would bring a time of its own into the cluster that adds it.
 * For the same reason, it then waits up to TIME_FRESH_MS for all members.
 * Nodes of a new cluster have no time known so far. For them the time is unknown until a majority agrees. A machine that
 * starts cannot tell how long it was off. Until a majority agrees, or a member tells the time, nothing gets older by that, and
 * there is a time for new messages only if all clocks that answer show it.
 *
 * The boot clock stands still while a virtual machine is frozen, but does not run ahead. So if no majority agrees, and
 * two members have made the same steps, the later of their times is the right one.
 *
 * A small difference is corrected gradually. A large one is a step:
 *
 *   - It counts only after TIME_FRESH_MS. Answers of other nodes can be that old, so two clocks that are wrong one after
 *     the other could look like a majority. A node whose time is behind follows at once if another member has the new time:
 *     its machine was frozen, and messages with its timestamps would expire early. A single node waits for TIME_WAIT_MS before it accepts an earlier time,
 *     because a machine without a clock battery starts in 1970, and is corrected soon.
 *   - It does not change the age of anything: node_ago_ms subtracts the last steps. Otherwise, messages that were stored
 *     with a slow clock would expire when the clock is corrected.
 *
 * After a pause of its process or machine, a node may be wrong until it has made a step. Until then, only what is old by
 * its own time and by the clocks of the majority counts as old, and nothing is known while these were not heard.
 *
 * The time is stored once a minute, with the boot clock, so a new process continues with the same time. After a start of
 * the machine it is unknown how long it was off: up to TIME_GAP_MS count as time that has passed, more as a step. A node
 * that starts also learns the time from the members that know it. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/engine/alarm.h"
#include "node/engine/cluster_time.h"
#include "node/engine/disk.h"
#include "node/engine/engine.h"
#include "node/engine/group.h"
#include "sys/log.h"
#include "wire/frame.h"

enum {
    TIME_STEP_MS = 5000,      /* larger differences are steps */
    TIME_WAIT_MS = 3600000,   /* until a single node goes back */
    TIME_GAP_MS = 86400000,   /* longest time that a machine is believed to have been off */
    TIME_ASK_MS = 1000,       /* interval at which clocks are exchanged */
    TIME_ASK_FIRST_MS = 100,  /* likewise, until the time is known */
    TIME_FRESH_MS = 10000,    /* older answers do not count */
    TIME_RECENT_MS = 3000,    /* a member that is up answers more often */
    TIME_TRIP_MAX_MS = 2000,  /* slower answers do not count either */
    TIME_STORE_MS = 60000,    /* interval at which the time is stored */
    TIME_CORRECTION_PART = 4, /* of a small difference, per second */
};
#define TIME_LAST_MS 253402300799999ull /* end of the year 9999 */

struct cluster_time {
    /* Cluster time less the boot clock. Thread: any reads */
    atomic_int_fast64_t offset_ms;
    /* The last step, and by how much steps have moved the time ahead in total. Thread: any reads */
    atomic_uint_fast64_t step_ms, skipped_ms;
    uint64_t steps; /* their number */
    /* By how much the time may be ahead of what a majority of the clocks says. Thread: any reads */
    atomic_uint_fast64_t doubt_ms;

    /* There is a time to compare clocks with: stored, learned from a member, or agreed. Thread: any reads */
    atomic_bool has_basis;
    /* That was since the machine started, so its boot clock continues it. Thread: any reads */
    atomic_bool is_same_boot;
    /* If not: no clock disputes the time. Thread: any reads */
    atomic_bool has_guess;

    bool is_known;       /* a majority of the members has told its clock since the start */
    bool is_last_stored; /* the node is stopping */
    uint64_t started_ms, asked_ms, judged_ms, stored_ms;
    int64_t start_ms;  /* until the time is known: the stored offset, or that of a member that knows it */
    int64_t before_ms; /* the offset before the last step */

    /* What the clocks say, if it differs from the time, and since when; 0: it does not */
    int64_t said_ms;
    uint64_t said_since_ms;
    int64_t ahead_ms; /* of the clocks of a majority, until a step is made; negative: behind */
    int64_t wrong_ms; /* reported error of this node's clock; 0: none */
};

static uint64_t boot_now(const struct node *node)
{
    return node->world.boot_ms(node->world.arg);
}

/* The offset that this wall clock stands for. */
static int64_t offset_of(uint64_t wall_ms, uint64_t boot_ms)
{
    return (int64_t)(MIN(wall_ms, TIME_LAST_MS)) - (int64_t)boot_ms;
}

static int64_t own_offset(const struct node *node)
{
    return offset_of(node->world.wall_ms(node->world.arg), boot_now(node));
}

static bool is_near(int64_t a, int64_t b)
{
    return llabs(a - b) <= TIME_STEP_MS;
}

static uint64_t at_offset(const struct node *node, int64_t offset_ms)
{
    int64_t now_ms = (int64_t)boot_now(node) + offset_ms;
    return now_ms > 0 ? (uint64_t)now_ms : 0;
}

uint64_t node_time_ms(const struct node *node)
{
    return at_offset(node, atomic_load(&node->time->offset_ms));
}

struct ages time_ages(const struct node *node)
{
    uint64_t now_ms = atomic_load(&node->time->has_basis) ? node_time_ms(node) : 0,
             doubt_ms = atomic_load(&node->time->doubt_ms);
    struct ages ret = {.now_ms = now_ms > doubt_ms ? now_ms - doubt_ms : 0};
    ret.skipped_ms = MUTANT(steps_make_old) ? 0 : atomic_load(&node->time->skipped_ms);
    ret.step_ms = atomic_load(&node->time->step_ms);
    return ret;
}

uint64_t node_ago_ms(const struct node *node, uint64_t age_ms)
{
    struct ages ages = time_ages(node);
    return ages_ago_ms(&ages, age_ms);
}

uint64_t node_skipped_ms(const struct node *node)
{
    return time_ages(node).skipped_ms;
}

/* ---- the members' clocks --------------------------------------------------------------------- */

static void send_clock(struct node *node, struct peer *peer, uint64_t answered_ms, bool asks)
{
    struct frame_clock clock = {.asked_ms = asks ? boot_now(node) : 0,
                                .answered_ms = answered_ms,
                                .wall_ms = node->world.wall_ms(node->world.arg),
                                .time_ms = node->time->is_known ? node_time_ms(node) : 0,
                                .steps = node->time->steps,
                                .step_ms = atomic_load(&node->time->step_ms),
                                .skipped_ms = atomic_load(&node->time->skipped_ms)};
    struct buf body = BUF_INIT;
    frame_put_clock(&body, &clock);
    /* Lost: the next round asks again */
    (void)node->world.send_frame(node->world.arg, peer->member.id, FRAME_CLOCK, buf_bytes(&body));
    buf_done(&body);
}

static bool is_fresh(const struct peer *peer, uint64_t boot_ms, uint64_t for_ms)
{
    return peer->clock_heard_ms != 0 && boot_ms - peer->clock_heard_ms < for_ms;
}

static void ask_all(struct node *node)
{
    uint64_t boot_ms = boot_now(node);
    for (uint32_t i = 0; i < node->peers_count; i++) {
        struct peer *peer = &node->peers[i];
        if (peer->member.id != node->options.id && !is_fresh(peer, boot_ms, TIME_ASK_MS))
            send_clock(node, peer, 0, true);
    }
}

static void set_basis(struct cluster_time *time)
{
    atomic_store(&time->has_basis, true);
    atomic_store(&time->is_same_boot, true);
}

/* Takes the steps that this node has missed, also those before it was added. A step back counts only with its time: a later
 * time with less of it skipped would make everything older. */
static void learn_steps(struct cluster_time *time, const struct frame_clock *clock, const struct peer *peer)
{
    if (clock->steps <= time->steps)
        return;
    if (clock->skipped_ms <= atomic_load(&time->skipped_ms) && !MUTANT(step_back_without_time)) {
        if (!peer->knows_time)
            return;
        atomic_store(&time->offset_ms, MIN(atomic_load(&time->offset_ms), peer->time_ms));
    }
    time->steps = clock->steps;
    atomic_store(&time->step_ms, clock->step_ms);
    atomic_store(&time->skipped_ms, clock->skipped_ms);
    time->stored_ms = 0;
}

/* Takes the time from a member that knows it, and has missed no step. Without it, a node that has just started and reaches one member could not
 * tell which of the two clocks is wrong. That member is running, so a difference from its time is a step, also for a node
 * that is new or whose machine was off. */
static void learn_time(struct node *node, const struct frame_clock *clock, struct peer *peer)
{
    struct cluster_time *time = node->time;
    bool has_own = atomic_load(&time->is_same_boot) && clock->steps == time->steps && !MUTANT(earlier_time_wins);
    learn_steps(time, clock, peer);
    if (!time->is_known && peer->knows_time && clock->steps == time->steps && !MUTANT(start_with_own_time)) {
        time->start_ms = has_own ? MAX(time->start_ms, peer->time_ms) : peer->time_ms;
        if (!MUTANT(learned_time_has_no_steps))
            set_basis(time);
        atomic_store(&time->offset_ms, time->start_ms);
    }
}

void time_receive(struct node *node, node_id from, const struct frame_clock *clock)
{
    struct peer *peer = node_find_peer(node, from);
    uint64_t boot_ms = boot_now(node);
    if (peer == NULL || from == node->options.id)
        return;
    uint64_t trip_ms = boot_ms - clock->answered_ms;
    if (clock->answered_ms != 0 && clock->answered_ms <= boot_ms && trip_ms <= TIME_TRIP_MAX_MS) {
        peer->clock_ms = offset_of(clock->wall_ms, boot_ms - trip_ms / 2);
        peer->clock_heard_ms = boot_ms;
        /* A member that has learned a step, but has not made it, has a time from before that step. */
        bool lacks_step = clock->time_ms + TIME_STEP_MS < clock->step_ms && !MUTANT(time_before_step_counts);
        peer->knows_time = clock->time_ms != 0 && !lacks_step;
        peer->time_ms = offset_of(clock->time_ms, boot_ms - trip_ms / 2);
        peer->time_steps = clock->steps;
        learn_time(node, clock, peer);
    }
    if (clock->asked_ms != 0)
        send_clock(node, peer, clock->asked_ms, !is_fresh(peer, boot_ms, TIME_ASK_MS));
}

static int compare(const void *a, const void *b)
{
    int64_t left = *(const int64_t *)a, right = *(const int64_t *)b;
    return (left > right) - (left < right);
}

/* Fills ret with the clocks of the members that have answered within for_ms, and of this node, in ascending order. */
static uint32_t find_clocks(const struct node *node, uint64_t for_ms, int64_t ret[NODE_MEMBERS_MAX])
{
    uint64_t boot_ms = boot_now(node);
    uint32_t count = 0;
    for (uint32_t i = 0; i < node->peers_count; i++) {
        const struct peer *peer = &node->peers[i];
        if (peer->member.id == node->options.id)
            ret[count++] = own_offset(node);
        else if (is_fresh(peer, boot_ms, for_ms))
            ret[count++] = peer->clock_ms;
    }
    qsort(ret, count, sizeof(ret[0]), compare);
    return count;
}

/* Whether a majority of the members, and more than one, agrees with the median. clocks: ascending */
static bool do_agree(const struct node *node, const int64_t *clocks, uint32_t count)
{
    uint32_t agreeing = 0;
    for (uint32_t i = 0; i < count; i++)
        agreeing += is_near(clocks[i], clocks[count / 2]);
    return agreeing > 1 && (agreeing * 2 > node->peers_count || MUTANT(minority_moves_time));
}

/* Every member that is up has told its clock. */
static bool has_all_clocks(const struct node *node)
{
    uint64_t boot_ms = boot_now(node);
    for (uint32_t i = 0; i < node->peers_count; i++) {
        const struct peer *peer = &node->peers[i];
        if (peer->member.id != node->options.id && node_peer_is_up(node, peer->member.id) &&
            !is_fresh(peer, boot_ms, TIME_FRESH_MS)) {
            return false;
        }
    }
    return true;
}

/* After a start of the machine: every clock that was heard shows the time. */
static bool is_undisputed(const struct node *node)
{
    int64_t clocks[NODE_MEMBERS_MAX], offset_ms = atomic_load(&node->time->offset_ms);
    uint32_t count = find_clocks(node, TIME_FRESH_MS, clocks);
    if (count == 0 || !atomic_load(&node->time->has_basis))
        return false;
    return (is_near(clocks[0], offset_ms) && is_near(clocks[count - 1], offset_ms)) || MUTANT(time_off_is_guessed);
}

bool time_is_known(const struct node *node)
{
    /* The first is nearly always true, and this is asked for each command. */
    return node->time->is_known ||
           (has_all_clocks(node) && (atomic_load(&node->time->is_same_boot) || is_undisputed(node)));
}

bool time_awaits_majority(const struct node *node)
{
    return !atomic_load(&node->time->is_same_boot) && !atomic_load(&node->time->has_guess) &&
           !MUTANT(time_without_majority);
}

/* ---- the time -------------------------------------------------------------------------------- */

/* clocks: ascending. Returns the earliest that is not behind the time, else the latest. */
static int64_t most_plausible(const int64_t *clocks, uint32_t count, int64_t offset_ms)
{
    for (uint32_t i = 0; i < count; i++)
        if (clocks[i] >= offset_ms - TIME_STEP_MS)
            return clocks[i];
    return clocks[count - 1];
}

/* Whether the clocks have said this for long enough. */
static bool has_lasted(struct node *node, int64_t offset_ms, uint64_t for_ms)
{
    struct cluster_time *time = node->time;
    uint64_t boot_ms = boot_now(node);
    if (time->said_since_ms == 0 || !is_near(offset_ms, time->said_ms)) {
        time->said_ms = offset_ms;
        time->said_since_ms = boot_ms;
    }
    return boot_ms - time->said_since_ms >= for_ms || MUTANT(majority_at_once);
}

/* The member has just told its time, and has made the same steps as this node. */
static bool has_same_steps(const struct node *node, const struct peer *peer, uint64_t for_ms)
{
    return peer->knows_time && is_fresh(peer, boot_now(node), for_ms) && peer->time_steps == node->time->steps;
}

/* Another member has this time already. Then this machine did not run for a while: that time has passed. */
static bool is_known_to_others(const struct node *node, int64_t offset_ms)
{
    for (uint32_t i = 0; i < node->peers_count; i++) {
        const struct peer *peer = &node->peers[i];
        if (has_same_steps(node, peer, TIME_FRESH_MS) && is_near(peer->time_ms, offset_ms))
            return true;
    }
    return false;
}

static void make_step(struct node *node, int64_t to_ms)
{
    struct cluster_time *time = node->time;
    int64_t from_ms = atomic_load(&time->offset_ms), by_ms = to_ms - from_ms;
    bool was_off = !atomic_load(&time->is_same_boot) && by_ms > 0 && by_ms <= TIME_GAP_MS;
    if (atomic_load(&time->has_basis) && !was_off && !is_known_to_others(node, to_ms)) {
        int64_t skipped_ms = (int64_t)atomic_load(&time->skipped_ms) + by_ms;
        atomic_store(&time->skipped_ms, skipped_ms > 0 ? (uint64_t)skipped_ms : 0);
        atomic_store(&time->step_ms, at_offset(node, to_ms));
        time->steps++;
        log_warn("node", "the clock has jumped: this does not change the age of messages", "step_ms=%" PRId64, by_ms);
    }
    time->before_ms = from_ms;
    time->ahead_ms = 0;
    time->stored_ms = 0; /* store it in this turn */
    atomic_store(&time->offset_ms, to_ms);
}

/* How long a step must last before it is made. */
static uint64_t wait_of(const struct node *node, int64_t to_ms, bool is_agreed)
{
    const struct cluster_time *time = node->time;
    bool is_back = to_ms < atomic_load(&time->offset_ms);
    bool was_frozen = !is_back && is_known_to_others(node, to_ms) && !MUTANT(frozen_time_waits);
    if (is_agreed)
        return time->is_known && !was_frozen ? TIME_FRESH_MS : 0;
    return is_back && atomic_load(&time->has_basis) && !is_near(to_ms, time->before_ms) ? TIME_WAIT_MS : 0;
}

/* If the clocks cannot tell whether this machine was frozen, the time of a member that has kept running does. */
static void follow_later_time(struct node *node)
{
    struct cluster_time *time = node->time;
    int64_t clocks[NODE_MEMBERS_MAX];
    if (do_agree(node, clocks, find_clocks(node, TIME_RECENT_MS, clocks)) || MUTANT(frozen_time_stays))
        return;
    for (uint32_t i = 0; i < node->peers_count; i++) {
        const struct peer *peer = &node->peers[i];
        if (has_same_steps(node, peer, TIME_RECENT_MS) &&
            peer->time_ms > atomic_load(&time->offset_ms) + TIME_STEP_MS) {
            atomic_store(&time->offset_ms, peer->time_ms);
            time->stored_ms = 0;
        }
    }
}

static void set_doubt(struct cluster_time *time, uint64_t boot_ms)
{
    uint64_t unheard_ms = time->judged_ms == 0 ? 0 : boot_ms - time->judged_ms;
    uint64_t doubt_ms = time->ahead_ms > 0 ? (uint64_t)time->ahead_ms : 0;
    if (unheard_ms > TIME_FRESH_MS && unheard_ms > doubt_ms)
        doubt_ms = unheard_ms;
    atomic_store(&time->doubt_ms, MUTANT(paused_is_right) ? 0 : doubt_ms);
}

static bool has_a_leader(const struct node *node)
{
    for (uint32_t i = 0; i < node->groups_count; i++)
        if (node->groups[i].leader != 0)
            return true;
    return false;
}

/* Too few clocks to believe a step. But a machine that has started was off, and a minority of the members can be the
 * majority of a slot: new messages need a time. Nothing gets older by it. */
static void guess_time(struct node *node, int64_t from_ms, int64_t to_ms)
{
    struct cluster_time *time = node->time;
    bool was_off =
        !atomic_load(&time->is_same_boot) && to_ms > from_ms && (to_ms - from_ms <= TIME_GAP_MS || has_a_leader(node));
    time->ahead_ms = was_off && !MUTANT(guess_makes_old) ? to_ms - from_ms : 0;
    if (was_off)
        set_doubt(time, time->judged_ms); /* before other threads see the time */
    atomic_store(&time->offset_ms, was_off ? to_ms : from_ms);
}

static void judge(struct node *node)
{
    struct cluster_time *time = node->time;
    if (atomic_load(&node->history) == 0 && !MUTANT(blank_has_time)) { /* it belongs to no cluster yet */
        time->started_ms = boot_now(node);
        return;
    }
    int64_t clocks[NODE_MEMBERS_MAX];
    uint32_t count = find_clocks(node, TIME_FRESH_MS, clocks);
    bool is_agreed = do_agree(node, clocks, count);
    bool needs_agreement = node->peers_count > 1 && !atomic_load(&time->is_same_boot) && !MUTANT(time_without_majority);
    bool has_majority = is_agreed || (count * 2 > node->peers_count && !needs_agreement);
    if (count == 0 || (!has_majority && time->is_known))
        return;
    int64_t offset_ms = time->is_known ? atomic_load(&time->offset_ms) : time->start_ms;
    if (!is_agreed && needs_agreement && !atomic_load(&time->has_basis))
        return;
    bool has_waited = boot_now(node) - time->started_ms >= TIME_FRESH_MS; /* a link may work in one direction */
    bool is_new = !atomic_load(&time->has_basis) && !MUTANT(new_nodes_agree_alone);
    bool has_heard = is_new ? count == node->peers_count : is_agreed || has_all_clocks(node);
    if (!time->is_known && !has_waited && !has_heard)
        return; /* the next member may know the time, or show which clock is wrong */
    int64_t to_ms = is_agreed ? clocks[count / 2] : most_plausible(clocks, count, offset_ms);
    if (MUTANT(own_clock_only))
        to_ms = own_offset(node);
    time->judged_ms = boot_now(node);
    time->ahead_ms = is_agreed && !is_near(to_ms, offset_ms) ? offset_ms - to_ms : 0;
    if (is_near(to_ms, offset_ms)) {
        time->said_since_ms = 0;
        atomic_store(&time->offset_ms, offset_ms + (to_ms - offset_ms) / TIME_CORRECTION_PART);
    } else if (!has_majority) {
        guess_time(node, offset_ms, to_ms);
    } else {
        atomic_store(&time->offset_ms, offset_ms);
        if (has_lasted(node, to_ms, wait_of(node, to_ms, is_agreed)))
            make_step(node, to_ms);
    }
    if (has_majority) {
        time->is_known = true;
        set_basis(time);
    }
}

/* Reports this node's own clock if the others do not share its time. */
static void report_own(struct node *node)
{
    struct cluster_time *time = node->time;
    int64_t error_ms = own_offset(node) - atomic_load(&time->offset_ms);
    if (is_near(error_ms, 0)) {
        if (time->wrong_ms != 0)
            alarm_end(node, NODE_ALARM_CLOCK_WRONG);
        time->wrong_ms = 0;
    } else if (time->wrong_ms == 0 || !is_near(error_ms, time->wrong_ms)) {
        time->wrong_ms = error_ms;
        alarm_raise(node, NODE_ALARM_CLOCK_WRONG,
                    "the clock of this node is %" PRId64 " ms %s cluster time, which is used "
                    "instead: correct the clock, for example with NTP",
                    (int64_t)llabs(error_ms), error_ms > 0 ? "ahead of" : "behind");
        log_warn("node", "the clock of this node differs from cluster time", "error_ms=%" PRId64, error_ms);
    }
}

static void store_time(struct node *node)
{
    struct buf value = BUF_INIT;
    buf_put_le64(&value, node_time_ms(node));
    buf_put_le64(&value, boot_now(node));
    buf_put_le64(&value, node->world.boot_id);
    buf_put_le64(&value, node->time->steps);
    buf_put_le64(&value, atomic_load(&node->time->step_ms));
    buf_put_le64(&value, atomic_load(&node->time->skipped_ms));
    store_put_slot_value(disk_batch(node), 0, STORE_SLOT_TIME, buf_bytes(&value));
    buf_done(&value);
}

bool time_turn(struct node *node)
{
    struct cluster_time *time = node->time;
    uint64_t boot_ms = boot_now(node);
    bool was_known = time->is_known;
    uint64_t ask_ms = was_known ? TIME_ASK_MS : TIME_ASK_FIRST_MS;
    if (time->asked_ms == 0 || boot_ms - time->asked_ms >= ask_ms) {
        time->asked_ms = boot_ms;
        ask_all(node);
    }
    if (!was_known || boot_ms - time->judged_ms >= TIME_ASK_MS) {
        if (was_known)
            follow_later_time(node);
        judge(node);
        report_own(node);
        atomic_store(&time->has_guess, !time->is_known && is_undisputed(node));
    }
    set_doubt(time, boot_now(node)); /* boot_ms can be before judged_ms */
    bool is_due = time->stored_ms == 0 || boot_ms - time->stored_ms >= TIME_STORE_MS;
    bool is_last = node->was_drained && !time->is_last_stored;
    if (time->is_known && (is_due || is_last)) {
        time->stored_ms = boot_ms;
        time->is_last_stored = node->was_drained;
        store_time(node);
    }
    return time->is_known && !was_known;
}

bool time_is_steady(const struct node *node)
{
    const struct cluster_time *time = node->time;
    bool is_doubted = time->ahead_ms != 0 || atomic_load(&time->doubt_ms) != 0;
    return node_time_ms(node) >= atomic_load(&time->step_ms) + TIME_WAIT_MS && (!is_doubted || MUTANT(paused_is_right));
}

/* ---- start and end --------------------------------------------------------------------------- */

void time_new(struct node *node)
{
    node->time = alloc_zero(sizeof(*node->time));
    node->time->started_ms = boot_now(node);
    node->time->start_ms = own_offset(node);
    atomic_store(&node->time->offset_ms, node->time->start_ms);
}

enum err time_boot(struct node *node, struct why *why)
{
    struct store_value value;
    struct bytes bytes;
    store_value_init(&value);
    enum err err = store_get_slot_value(node->store, NULL, 0, STORE_SLOT_TIME, &value, &bytes);
    if (err == OK) {
        struct cluster_time *time = node->time;
        struct reader reader = reader_of(bytes);
        uint64_t last_ms = reader_le64(&reader), last_boot_ms = reader_le64(&reader);
        uint64_t boot_id = reader_le64(&reader);
        time->steps = reader_le64(&reader);
        atomic_store(&time->step_ms, reader_le64(&reader));
        atomic_store(&time->skipped_ms, reader_le64(&reader));
        atomic_store(&time->has_basis, true);
        bool is_same_boot = boot_id != 0 && boot_id == node->world.boot_id;
        atomic_store(&time->is_same_boot, is_same_boot);
        time->start_ms = offset_of(last_ms, is_same_boot ? last_boot_ms : boot_now(node));
        atomic_store(&time->offset_ms, time->start_ms);
    }
    store_value_done(&value);
    return err == OK || err == ERR_NOT_FOUND ? OK
                                             : why_set(why, err, "cannot read the time at which this node ran last");
}

void time_free(struct node *node)
{
    free(node->time);
}
