/* SPDX-License-Identifier: Apache-2.0 */
/* Creates the state of the checks, runs their periodic work, and reports overdue repairs. */
#include <stdlib.h>

#include "base/alloc.h"
#include "node/checks/state.h"
#include "node/disk/space.h"
#include "node/limits.h"
#include "node/upkeep/self_check.h"

struct checks *checks_new(uint32_t slots)
{
    struct checks *checks = alloc_zero(sizeof(*checks));
    checks->slots = alloc_array(slots, sizeof(struct slot_checks));
    return checks;
}

void checks_free(struct node *node)
{
    for (uint32_t i = 0; i < node->groups_count; i++) {
        check_slot_free(&node->groups[i]);
        free(node->checks->slots[i].comparison);
    }
    free(node->checks->slots);
    free(node->checks);
    node->checks = NULL;
}

void checks_each_second(struct node *node)
{
    damage_each_second(node);
    digest_each_second(node);
    for (uint32_t i = 0; i < node->groups_count; i++)
        check_slot_each_second(&node->groups[i]);
}

void checks_on_rows_replaced(struct group *group)
{
    struct slot_checks *checks = checks_of(group);
    checks->damage_check_ms = 0; /* the next damaged row may start a check at once */

    /* A damaged SST file would cause one install after another (receive_question in digest.c). */
    if (group->node->has_damaged_table)
        checks->hide_quarantine_until_ms = group->node->now_ms + NODE_DAMAGED_COPY_MS;

    atomic_store(&group->is_damaged, false);
    digest_discard_states(group);
    check_slot_discard_result(group);
    self_check_on_rows_replaced(group);
}

/* Whether the replica has wrong rows, an unfinished copy, or a log that has lost entries. */
static bool needs_repair(const struct group *group)
{
    if (replica_is_halted(group) || atomic_load(&group->is_diverged))
        return true;

    bool is_copying = !replica_is_complete(group) && !replica_is_removed(group);
    if (is_copying)
        return true;

    /* Lost log entries matter only while this node is meant to have a replica of the slot (`holds`). */
    struct raft_status status;
    raft_status(group->raft, &status);
    return status.amnesia && group->holds;
}

/* Returns what the repair waits for, as a label for the metrics. */
static const char *repair_blocked_by(const struct group *group)
{
    if (group_is_only_voter(group))
        return "only_copy";
    if (space_is_low(group->node))
        return "disk";
    if (group->state == REPLICA_INSTALLING)
        return "installing";
    return "no_source";
}

void checks_get_overdue(const struct node *node, struct node_metrics *ret)
{
    for (uint32_t i = 0; i < node->groups_count; i++) {
        const struct group *group = &node->groups[i];
        struct slot_checks *checks = checks_of(group);

        owed_set(&checks->repair, node->now_ms, needs_repair(group) ? repair_blocked_by(group) : NULL);
        overdue_offer_owed(ret, NODE_WORK_REPAIR, (int32_t)i, &checks->repair, node->now_ms);
    }
}
