/* SPDX-License-Identifier: Apache-2.0 */
/* A node cannot tell a pause from a wrong clock. So two times follow the clocks of the majority with restraint.
 *
 * - Data is deleted by the *expiry time*. It runs at most CATCH_UP_RATE times as fast as the boot clock, and is never
 *   later than the clocks.
 * - The cluster time never goes below the *floor*, so that clocks which are behind give no message an early end. The
 *   floor is the expiry time, unless that lags. Then it runs with the boot clock, so that clocks which were far ahead
 *   can be corrected at once. While the clocks are behind the floor, it runs a little slower, until they have caught up.
 *
 * While the clocks are far ahead of the floor, the true time can be anywhere between them. Whatever happened then is only
 * known to precede the end of that state, so the node remembers it (unsure_ms).
 *
 * A start continues from the stored values, and a restore from the date of its sources. A node takes over the latest
 * expiry time of the members, so it is enough that one of them has stayed up. */
#include "node/time/expiry_time.h"

#include "node/disk/disk.h"
#include "node/health/alarm.h"
#include "node/state/node_state.h"
#include "sys/log.h"
#include "wire/level.h"

enum {
    MINUTE_MS = 60000,
    HOUR_MS = 60 * MINUTE_MS,
    DAY_MS = 24 * HOUR_MS,
    CATCH_UP_RATE = 10,
    /* Of one gap between two looks at the clocks, as after a suspension, only this much counts at that rate. */
    CATCH_UP_GAP_MAX_MS = HOUR_MS,
    FLOOR_SLOWDOWN_DIVISOR = 10,        /* a floor that is ahead of the clocks loses one part in this many */
    FLOOR_BEHIND_MAX_MS = 12 * HOUR_MS, /* behind the expiry time: more than that gains in an hour, less than a day */
    LEARN_MS = 10000,                   /* after its start, a node takes over the floor of others for this long */
    STORE_INTERVAL_MS = 10000,          /* as in upkeep/current.c, so that the two writes share an fsync */
    SYNC_CHANGE_MS = MINUTE_MS          /* a larger change of the floor is stored at once, and synced */
};

/* The value is the floor. From level 3 on, the expiry time and unsure_ms follow. 0.2.0 may have left one more byte
 * instead. */
enum err expiry_time_load(struct node *node, struct expiry_time *time, struct why *why)
{
    struct store_value value;
    struct bytes bytes;
    store_value_init(&value);
    enum err err =
        store_get_slot_value(node->store, /* snapshot */ NULL, /* slot */ 0, STORE_SLOT_TIME, &value, &bytes);
    if (err == OK) {
        struct reader reader = reader_of(bytes);
        uint64_t floor_ms = reader_le64(&reader);
        uint64_t expiry_ms = reader_left(&reader) >= sizeof(expiry_ms) ? reader_le64(&reader) : floor_ms;
        time->bounds = (struct time_bounds){MIN(expiry_ms, TIME_MAX_MS), MIN(floor_ms, TIME_MAX_MS)};
        time->unsure_ms = reader_left(&reader) >= sizeof(time->unsure_ms) ? reader_le64(&reader) : TIME_MAX_MS;
        time->stored_floor_ms = time->bounds.floor_ms;
        time->advanced_ms = node->world.boot_ms(node->world.arg);
    }
    store_value_done(&value);

    if (err == OK || err == ERR_NOT_FOUND)
        return OK;
    return why_set(why, err, "cannot read the time at which this node last ran");
}

static void store_if_due(struct node *node, struct expiry_time *time)
{
    uint64_t floor_ms = time->bounds.floor_ms;
    bool has_jumped = MAX(floor_ms, time->stored_floor_ms) - MIN(floor_ms, time->stored_floor_ms) >= SYNC_CHANGE_MS;
    if (!has_jumped && node->now_ms / STORE_INTERVAL_MS == time->stored_at_ms / STORE_INTERVAL_MS)
        return;
    if (space_refuses_upkeep(node)) /* a restart then finds an old time, as if the node had been down */
        return;

    struct buf value = BUF_INIT;
    buf_put_le64(&value, floor_ms);
    if (node_level_is_reached(node, WIRE_LEVEL_3)) {
        buf_put_le64(&value, time->bounds.expiry_ms);
        buf_put_le64(&value, time->unsure_ms);
    }
    store_put_slot_value(disk_write_batch(node), /* slot */ 0, STORE_SLOT_TIME, buf_bytes(&value));
    if (has_jumped)
        disk_want_sync(node);
    buf_done(&value);

    time->stored_floor_ms = floor_ms;
    time->stored_at_ms = node->now_ms;
}

void expiry_time_advance(struct expiry_time *time, uint64_t boot_ms, uint64_t clocks_ms, struct time_bounds others)
{
    struct time_bounds *own = &time->bounds;
    if (own->floor_ms == 0) { /* this node is new, and perhaps the whole cluster */
        own->expiry_ms = others.expiry_ms != 0 ? others.expiry_ms : clocks_ms;
        own->floor_ms = others.floor_ms != 0 ? others.floor_ms : own->expiry_ms;
        time->advanced_ms = boot_ms;
        time->unsure_ms = TIME_MAX_MS;
    }
    if (time->learns_until_ms == 0)
        time->learns_until_ms = boot_ms + LEARN_MS;
    uint64_t passed_ms = boot_ms - time->advanced_ms;
    time->advanced_ms = boot_ms;

    bool are_clocks_behind = clocks_ms + TIME_STEP_MS < own->floor_ms;
    if (are_clocks_behind)
        own->floor_ms += passed_ms - passed_ms / FLOOR_SLOWDOWN_DIVISOR;
    else
        own->floor_ms = MIN(own->floor_ms + passed_ms, clocks_ms);

    /* By the node's own floor, because it does not know what has happened while it was off. */
    bool is_unsure = own->floor_ms + TIME_ALARM_MS <= clocks_ms;
    time->unsure_ms = is_unsure ? clocks_ms : MIN(time->unsure_ms, MAX(clocks_ms, own->floor_ms));

    /* Not at other times, or a floor that an operator has lowered would come back from the next member. */
    if (are_clocks_behind || boot_ms < time->learns_until_ms)
        own->floor_ms = MAX(own->floor_ms, others.floor_ms);

    uint64_t reach_ms = own->expiry_ms + passed_ms + (CATCH_UP_RATE - 1) * MIN(passed_ms, CATCH_UP_GAP_MAX_MS);
    reach_ms = MAX(reach_ms, MAX(own->floor_ms, others.expiry_ms));
    own->expiry_ms = MIN(reach_ms, clocks_ms);

    uint64_t behind_max_ms = own->expiry_ms + TIME_LAG_MS < clocks_ms ? FLOOR_BEHIND_MAX_MS : 0;
    if (own->floor_ms + behind_max_ms < own->expiry_ms)
        own->floor_ms = own->expiry_ms - behind_max_ms;
}

bool expiry_time_take_clearing(struct node *node, struct expiry_time *time)
{
    if (!time->has_alarm || alarm_is_raised(node, NODE_ALARM_CLOCK_JUMPED))
        return false;
    time->has_alarm = false;
    return true;
}

void expiry_time_confirm(struct expiry_time *time, uint64_t boot_ms, uint64_t clocks_ms)
{
    time->bounds = (struct time_bounds){clocks_ms, clocks_ms};
    time->unsure_ms = clocks_ms;
    time->advanced_ms = time->learns_until_ms = boot_ms;
}

/* A duration in the unit that suits it. */
struct amount {
    uint64_t count;
    const char *unit;
};

static struct amount amount_of(uint64_t ms)
{
    if (ms >= 2 * (uint64_t)DAY_MS)
        return (struct amount){(ms + DAY_MS / 2) / DAY_MS, "days"};
    if (ms >= 2 * (uint64_t)HOUR_MS)
        return (struct amount){(ms + HOUR_MS / 2) / HOUR_MS, "hours"};
    return (struct amount){(ms + MINUTE_MS / 2) / MINUTE_MS, "minutes"};
}

static void update_alarm(struct node *node, struct expiry_time *time, uint64_t clocks_ms)
{
    bool are_clocks_behind = clocks_ms < time->bounds.floor_ms;
    uint64_t lag_ms = MAX(clocks_ms, time->bounds.floor_ms) - time->bounds.expiry_ms;
    if (lag_ms < TIME_ALARM_MS) {
        if (time->has_alarm)
            alarm_end(node, NODE_ALARM_CLOCK_JUMPED);
        time->has_alarm = false;
        return;
    }

    if (!time->has_alarm)
        log_warn("node", "the time has jumped, expired messages are hidden but deleted late", "lag_ms=%" PRIu64,
                 lag_ms);
    else if (!alarm_is_raised(node, NODE_ALARM_CLOCK_JUMPED))
        return; /* it has just been cleared, which the next turn must notice */
    time->has_alarm = true;

    struct amount lag = amount_of(lag_ms);
    alarm_hold(node, NODE_ALARM_CLOCK_JUMPED,
               "expired messages are hidden, but deleted %" PRIu64 " %s late, because %s. This ends by itself. If the "
               "clocks are wrong, correct them; if they are right, 'lethectl alarm clear %" PRIu64
               "-clock_jumped' ends it now",
               lag.count, lag.unit,
               are_clocks_behind ? "the clocks have jumped back"
                                 : "the nodes were off, or the clocks have jumped ahead",
               (uint64_t)node->options.id);
}

void expiry_time_report(struct node *node, struct expiry_time *time, uint64_t clocks_ms)
{
    store_if_due(node, time);
    update_alarm(node, time, clocks_ms);
}
