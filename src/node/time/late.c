/* SPDX-License-Identifier: Apache-2.0 */
/* Implements late.h. */
#include "node/time/late.h"

#include "node/state/node_state.h"

uint64_t late_send_time(const struct node *node)
{
    return node->world.wall_ms(node->world.arg);
}

bool late_has_expired(const struct node *node, node_id from, uint64_t sent_ms)
{
    const struct peer *peer = node_find_peer(node, from);
    if (sent_ms == 0)
        return false;

    /* The link may have stalled before the first exchange of clocks. The date must then agree with this node's clock. */
    if (peer == NULL || peer->clock_heard_ms == 0) {
        uint64_t now_ms = node->world.wall_ms(node->world.arg);
        return MAX(now_ms, sent_ms) - MIN(now_ms, sent_ms) > NODE_LATE_MS;
    }

    uint64_t their_now_ms = node->world.boot_ms(node->world.arg) + (uint64_t)peer->clock_offset_ms;
    return their_now_ms > sent_ms && their_now_ms - sent_ms > NODE_LATE_MS;
}
