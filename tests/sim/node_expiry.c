/* SPDX-License-Identifier: Apache-2.0 */
/* I40: after all faults have ended, the limits of channels hold within bounded time, without any request. */
#include <stdint.h>

#include "node_expect.h"
#include "node_witness.h"

enum { EXPIRY_MS = 25000, SLACK = 64 /* a limit may be exceeded by one part of these */ };

/* Lowers *before_ms to the time before which messages are too old now. It falls when the clocks are set back. */
static void lower_to_limit(struct world *world, slot_id slot, const struct witness_channel *channel,
                           uint64_t *before_ms)
{
    uint64_t age_ms = channel->limits.max_age_ms;
    node_id leader = world_leader(world, slot);
    if (leader == 0)
        return;
    uint64_t ago_ms = age_ms == 0 ? 0 : node_ago_ms(world_node(world, leader), age_ms);
    ago_ms = ago_ms > age_ms / SLACK ? ago_ms - age_ms / SLACK : 0;
    *before_ms = ago_ms < *before_ms ? ago_ms : *before_ms;
}

static bool exceeds_limit(const struct witness_channel *channel, uint64_t before_ms)
{
    uint64_t count = 0, max = channel->limits.max_messages;
    for (uint64_t i = 0; i < channel->last_seq; i++) {
        if (channel->messages[i].delete_index != 0)
            continue;
        if (channel->messages[i].timestamp_ms < before_ms)
            return true;
        count++;
    }
    return max != 0 && count > max + max / SLACK;
}

enum step wait_expired(struct world *world)
{
    uint64_t before_ms[WORLD_SLOTS_MAX][WITNESS_CHANNELS_MAX];
    for (uint64_t waited_ms = 0;; waited_ms += world->options.node.tick_ms) {
        const struct witness_channel *late = NULL;
        for (slot_id slot = 0; slot < world->slots; slot++) {
            const struct witness_slot *at = &world->sim->witness->slots[slot];
            for (uint32_t i = 0; i < WITNESS_CHANNELS_MAX; i++) {
                if (waited_ms == 0)
                    before_ms[slot][i] = UINT64_MAX;
                if (i >= at->channels_count || world_is_stuck(world, slot))
                    continue;
                lower_to_limit(world, slot, &at->channels[i], &before_ms[slot][i]);
                if (exceeds_limit(&at->channels[i], before_ms[slot][i]))
                    late = &at->channels[i];
            }
        }
        if (late == NULL)
            return STEP_OK;
        if (waited_ms >= EXPIRY_MS)
            return step_fail(world, "I40: channel %.*s still exceeds a limit", (int)late->name.id.len,
                             (const char *)late->name.id.data);
        if (!world_run(world, world->options.node.tick_ms))
            return STEP_FAILED;
    }
}
