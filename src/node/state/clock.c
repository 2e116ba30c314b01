/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the cluster time from node->clock. */
#include "node/state/node_state.h"

/* Returns the boot clock plus offset_ms, or 0 if that is negative. */
static uint64_t at_offset(const struct node *node, int64_t offset_ms)
{
    int64_t now_ms = (int64_t)node->world.boot_ms(node->world.arg) + offset_ms;
    return now_ms > 0 ? (uint64_t)now_ms : 0;
}

uint64_t node_time_ms(const struct node *node)
{
    return at_offset(node, atomic_load(&node->clock.offset_ms));
}

uint64_t node_trusted_ms(const struct node *node)
{
    int64_t offset_ms = atomic_load(&node->clock.offset_ms), floor_ms = atomic_load(&node->clock.floor_offset_ms);
    return at_offset(node, offset_ms - floor_ms < TIME_ALARM_MS ? offset_ms : floor_ms);
}

uint64_t time_of_expiry_ms(const struct node *node)
{
    return at_offset(node, atomic_load(&node->clock.expiry_offset_ms));
}

uint64_t node_ago_ms(const struct node *node, uint64_t age_ms)
{
    uint64_t now_ms = time_is_confirmed(node) ? time_of_expiry_ms(node) : 0;
    return now_ms > age_ms ? now_ms - age_ms : 0;
}

struct hiding node_hiding(const struct node *node)
{
    const struct node_clock *clock = &node->clock;
    int64_t judged_ms = atomic_load(&clock->judged_offset_ms), pending_ms = atomic_load(&clock->pending_offset_ms);
    int64_t offset_ms = atomic_load(&clock->offset_ms), boot_ms = (int64_t)node->world.boot_ms(node->world.arg);
    offset_ms = MAX(offset_ms, pending_ms);

    /* A machine that has just woken up answers reads before the loop has seen the step of its clock. */
    uint64_t wall_ms = node->world.wall_ms(node->world.arg);
    int64_t own_ms = (int64_t)MIN(wall_ms, INT64_MAX / 2) - boot_ms;
    if (own_ms > judged_ms + TIME_STEP_MS || own_ms + TIME_STEP_MS < judged_ms)
        offset_ms = MAX(offset_ms, own_ms);

    bool lags = offset_ms > atomic_load(&clock->expiry_offset_ms) + TIME_LAG_MS;
    uint64_t now_ms = (uint64_t)MAX(boot_ms + offset_ms, 1);
    return (struct hiding){.now_ms = now_ms,
                           .deletes_lag = lags || !time_is_confirmed(node),
                           .unsure_ms = time_is_known(node) ? atomic_load(&clock->unsure_ms) : now_ms};
}

bool time_is_known(const struct node *node)
{
    return atomic_load(&node->clock.is_known);
}

bool time_is_lacking(const struct node *node)
{
    return node->clock.is_lacking;
}

bool time_is_confirmed(const struct node *node)
{
    return atomic_load(&node->clock.is_confirmed);
}
