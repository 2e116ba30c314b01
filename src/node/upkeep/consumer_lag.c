/* SPDX-License-Identifier: Apache-2.0 */
/* The leader of a slot measures how long its consumers leave deletes unconfirmed. It only reports this: no work of a node
 * waits for a consumer. */
#include "node/engine/limits.h"
#include "node/upkeep/state.h"

static void read_consumers(struct node *node, slot_id slot, uint64_t unused)
{
    struct arena arena;
    (void)unused;
    arena_init(&arena);
    enum err err = msg_list_consumers(node->msg, slot, true, &arena, &(struct msg_consumers){0}, NULL);
    (void)err; /* the look meets it again */
    arena_done(&arena);
}

void consumer_lag_second(struct group *group)
{
    struct node *node = group->node;
    struct slot_upkeep *upkeep = upkeep_of(group);
    if (group->role != RAFT_LEADER) {
        upkeep->unconfirmed_since_ms = 0;
        return;
    }
    if (node->now_ms - upkeep->consumers_ms < NODE_CONSUMERS_LOOK_MS ||
        !reads_pass(&upkeep->consumers_gate, group, read_consumers, 0)) {
        return;
    }
    upkeep->consumers_ms = node->now_ms;
    struct arena arena;
    struct msg_consumers found = {0};
    struct why why = {0};
    arena_init(&arena);
    enum err err = msg_list_consumers(node->msg, group->slot, true, &arena, &found, &why);
    if (err == ERR_CORRUPT)
        damage_found(node, group->slot);
    else if (err != OK)
        node_fail(node, err, why.text);
    else
        upkeep->unconfirmed_since_ms = 0;
    for (uint32_t i = 0; err == OK && i < found.count; i++) {
        uint64_t since_ms = found.items[i].pending_since_ms;
        if (since_ms != 0 && (upkeep->unconfirmed_since_ms == 0 || since_ms < upkeep->unconfirmed_since_ms))
            upkeep->unconfirmed_since_ms = since_ms;
    }
    arena_done(&arena);
}

void consumer_lag_offer(const struct group *group, struct node_metrics *ret)
{
    uint64_t since_ms = upkeep_of(group)->unconfirmed_since_ms;
    if (since_ms == 0)
        return;
    int64_t lag_ms = (int64_t)(node_time_ms(group->node) - since_ms);
    overdue_offer(ret, NODE_WORK_CONSUMER, (int32_t)group->slot, lag_ms, "unconfirmed");
    if (lag_ms > 0)
        ret->consumer_lag_s = MAX(ret->consumer_lag_s, (uint64_t)lag_ms / 1000);
}
