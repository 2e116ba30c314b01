/* SPDX-License-Identifier: Apache-2.0 */
/* Logs outages: one error when slots have lost their majority, with the nodes that are down, and one message when all
 * slots have a majority again. */
#include "node/internal.h"
#include "node/limits.h"
#include "node/state/node_state.h"
#include "sys/log.h"

/* Returns whether this node has a replica of the slot, the slot has no leader, and too few voters are up to elect
 * one. */
static bool has_lost_majority(const struct group *group)
{
    const struct node *node = group->node;
    struct raft_status status;
    uint32_t voters_up = 0;
    if (group->leader != 0 || !atomic_load(&group->holds))
        return false;

    raft_status(group->raft, &status);
    for (uint8_t i = 0; i < status.config.voters_count; i++)
        voters_up += node_peer_is_up(node, status.config.voters[i]);
    return voters_up <= status.config.voters_count / 2u;
}

void outage_log_changes(struct node *node)
{
    struct outage *outage = &node->driver->outage;
    uint32_t lost_slots = 0;
    for (uint32_t i = 0; i < node->groups_count; i++)
        lost_slots += has_lost_majority(&node->groups[i]);

    if (lost_slots == 0) {
        if (outage->is_logged) {
            log_info("node", "all slots on this node have a majority again", "outage_s=%" PRIu64,
                     (node->now_ms - outage->since_ms) / 1000);
        }
        *outage = (struct outage){0};
        return;
    }

    /* Log each outage once, and only if it lasts: a short one is normal when nodes restart. */
    if (outage->since_ms == 0)
        outage->since_ms = node->now_ms;
    if (outage->is_logged || node->now_ms - outage->since_ms < NODE_OUTAGE_MS)
        return;

    char down[128];
    peers_list_down(node, node->now_ms, down, sizeof(down));
    outage->is_logged = true;
    log_error("node", "slots have lost their majority: they refuse requests until more nodes are up",
              "slots=%u down=%s", lost_slots, LOG_QUOTED(down));
}
