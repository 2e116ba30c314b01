/* SPDX-License-Identifier: Apache-2.0 */
/* Computes rate limits from the size of the store, and makes background tasks keep to them. */
#include "node/disk/rates.h"

#include "node/disk/space.h"
#include "node/limits.h"
#include "node/state/node_state.h"

enum {
    CHECK_MIN_BYTES_PER_S = 8 << 20,
    COPY_MIN_BYTES_PER_S = 32 << 20,
    COMPRESSION = 4, /* assumed ratio of the size of rows to the size of their SST files */
    HOUR_MS = 3600 * 1000,
    DAY_MS = 24 * HOUR_MS,
    BURST_US = 1000000 /* a task that has fallen behind may exceed its rate to make up for at most this much time */
};

/* Returns the bytes of rows per second that are needed to read the store within within_ms, but at least `least`. */
static uint64_t rate_for(uint64_t store_bytes, uint64_t within_ms, uint64_t least)
{
    /* store_bytes is the compressed size, so the rows are about COMPRESSION times as large. The rate is rounded up, and
     * limited so that the product cannot overflow. */
    uint64_t per_ms = MIN(store_bytes / within_ms + 1, UINT32_MAX);
    return MAX(per_ms * COMPRESSION * 1000, least);
}

uint64_t rate_for_check(uint64_t store_bytes, uint64_t interval_ms)
{
    return rate_for(store_bytes, interval_ms == 0 ? DAY_MS : interval_ms, CHECK_MIN_BYTES_PER_S);
}

uint64_t rate_for_copy(uint64_t store_bytes, uint32_t slots)
{
    /* The whole store should be copied within a day. A store with few slots is copied faster: the copy of one slot
     * should take at most an hour, because purges wait for its snapshot. Up to NODE_CATCHUP_OUT_MAX copies share the
     * rate. For example, with 2 copies at a time, 16 slots should take at most 8 hours. */
    uint64_t all_slots_ms = (uint64_t)HOUR_MS * MAX(slots, 1) / NODE_CATCHUP_OUT_MAX;
    return rate_for(store_bytes, MIN(all_slots_ms, DAY_MS), COPY_MIN_BYTES_PER_S);
}

uint64_t rate_of_checks(const struct node *node)
{
    return rate_for_check(space_table_bytes(node), TUNED(node, check_interval_ms));
}

uint64_t rate_of_copies(const struct node *node)
{
    if (node->options.catchup_bytes_per_s != 0)
        return node->options.catchup_bytes_per_s;

    uint32_t slots = 0;
    for (uint32_t i = 0; i < node->groups_count; i++)
        slots += atomic_load_explicit(&node->groups[i].holds, memory_order_relaxed);
    return rate_for_copy(space_table_bytes(node), slots);
}

void pace_add(const struct node *node, struct pace *pace, uint64_t bytes, uint64_t rate)
{
    uint64_t now_us = node_now_us(node);
    if (pace->due_us == 0) /* the first read */
        pace->due_us = now_us;
    else if (pace->due_us + BURST_US < now_us) /* the task has fallen further behind than it may make up for */
        pace->due_us = now_us - BURST_US;

    /* The task may read again when the time that these bytes take at this rate has passed. */
    pace->due_us += bytes * 1000000 / rate;
}

bool pace_wait(const struct node *node, const struct pace *pace)
{
    uint64_t now_us = node_now_us(node);
    if (now_us >= pace->due_us)
        return false;

    return node->world.pause_us(node->world.arg, MIN(pace->due_us - now_us, NODE_CHECK_PAUSE_US));
}
