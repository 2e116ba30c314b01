/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the cluster time from node->clock. */
#include "node/state/node_state.h"

/* Returns the boot clock plus offset_ms, or 0 if that is negative. So TIME_NO_OFFSET gives 0. */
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
    return at_offset(node, atomic_load(&node->clock.offset_ms) - (int64_t)atomic_load(&node->clock.untrusted_ms));
}

uint64_t node_ago_ms(const struct node *node, uint64_t age_ms)
{
    uint64_t now_ms = at_offset(node, atomic_load(&node->clock.expiry_offset_ms));
    return now_ms > age_ms ? now_ms - age_ms : 0;
}

bool time_is_known(const struct node *node)
{
    return atomic_load(&node->clock.is_known);
}

bool time_is_lacking(const struct node *node)
{
    return node->clock.is_lacking;
}

bool time_is_trusted(const struct node *node)
{
    return atomic_load(&node->clock.expiry_offset_ms) != TIME_NO_OFFSET;
}
